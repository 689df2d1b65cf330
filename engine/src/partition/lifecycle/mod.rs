//! Applies the lifecycle rules of buckets.
//!
//! What must hold:
//! - Every key that may have something to expire has an `ExpiryCheck` row (`a`) with the time of its next
//!   check. That time is at most a day after the expiry is due. Each write adds this row in its own batch.
//!   The check removes what is due and schedules the next check.
//! - Expiration uses the rules that the partition has recorded. A change of the rules is recorded only after
//!   all expirations under the previous rules have finished, so a rule has no effect after its removal was
//!   acknowledged.
//! - A version that is waiting for replication to another deployment is not removed until it has been copied.
//! - An object expires only after this site has received all changes to the object and to the rules that
//!   other sites made before the due time. A premature removal would be replicated to those sites too.
//! - The current time is the earlier of the partition's lock clock and the wall clock, or the wall clock
//!   alone if it has been steady for days. So a clock jump expires nothing.
//! - The lock clock loses time while the partition has no leader. Time that it lost before a write does not
//!   delay a rule with a number of days ([`write_lags`]), but does delay a rule with a date. The days
//!   of a rule are never measured by the wall clock alone.

mod class_changes;

use super::bucket::{OpenBucket, bucket_exists, open_bucket, state_of};
use super::events::may_wait_for_copy;
use super::lock_clock::Times;
use super::ops::multipart;
use super::proposal::Proposal;
use super::references::Versions;
use super::scan::{decoded, next_row, read_row, read_rows, visit_rows};
use super::transition::Actor;
use super::version::{FoundVersion, KeyTransaction, KeyView, current_objects};
use super::{clock_jumps, lock, lock_clock, write_lags};
use crate::api::{
    BucketSettings, Deletion, DocumentId, Epoch, Heard, ObjectError, REPLICATION_PENDING, REPLICATION_TO,
    TAGGING, VersionId, Versioning,
};
use crate::core::Core;
use crate::core::background::backlog::Work;
use crate::core::background::priority::Class;
use crate::core::background::workers::Next;
use crate::core::raft::groups::Lead;
use crate::net::message::Refusal;
use crate::records::lifecycle_rules::{Calendar, Lifecycle, Subject};
use crate::records::manifest::{Manifest, UploadRecord};
use crate::records::rows::{self, RowKind};
use crate::stats::counters::count;
use crate::times;
use buckets_index::WriteBatch;
use buckets_ring::id::{BucketId, GroupId, UploadId};
use bytes::{Bytes, BytesMut};
use futures::future::join_all;
use futures::{StreamExt, stream};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, Range};
use std::rc::Rc;
use std::time::Duration;

/// The maximum number of rows that are read at once, and of keys that are checked together. A client that
/// writes a key of such a batch has to wait until the whole batch is checked, including the pauses of that
/// background work.
const ROUND_ROWS_MAX: usize = 256;
/// The number of rows that are copied into one shared buffer.
const ROWS_PER_BUFFER: usize = 64;
/// Number of keys that are checked in parallel; each waits for the logs of its disks.
const KEYS_AT_ONCE: usize = 32;
/// Unversioned keys are checked together, but each log entry is limited to about this many rows, because
/// requests wait while a voter applies an entry.
const ENTRY_ROWS: usize = 64;
/// Number of latches that are taken or released before other tasks may run.
const LATCHES_PER_SLICE: usize = 16;
/// Number of versions of a key that are removed in one step.
const VERSIONS_AT_ONCE: usize = 100;
/// Number of versions of a key that are removed before its latch is released.
const VERSIONS_IN_A_ROW: usize = 10_000;
/// How many times a day a partition looks for keys that are due. The interval is at least
/// `times::ROUND_INTERVAL_MIN`.
const CHECKS_PER_DAY: u32 = 1440;

/// Once expirations are overdue by more than this many milliseconds, they run without pauses. Otherwise
/// objects might become due faster than they are removed.
const LATE_MS_MAX: u64 = 3_600_000;
/// The task name under which failures of lifecycle processing are reported.
const WORK: &str = "apply lifecycle rules";

fn check_interval(core: &Core) -> Duration {
    (Duration::from_millis(core.options.day_ms) / CHECKS_PER_DAY).max(times::ROUND_INTERVAL_MIN)
}

/// Starts the worker that reports to operators how many checks are due in the partitions that this core
/// leads, and how fast objects expire.
pub(crate) fn measure_expirations(core: &Rc<Core>) {
    core.start_worker("lifecycle count", Next::at_once(), async |core| {
        let counting = async {
            let mut due = 0;
            for group in core.led_groups() {
                // A partition that cannot be read counts as 0 here, because its next leader will count it.
                due += count_due(core, group).await.unwrap_or(0);
            }
            due
        };
        let due = core.compute_as(Class::Search, counting).await;
        core.partitions.progress.objects_due.set(due);
        let counters = &core.counters;
        let expired =
            counters.objects_expired.get() + counters.versions_expired.get() + counters.uploads_expired.get();
        core.partitions.progress.expiration_rate.note(expired, core.env.now());
        Next::After(check_interval(core))
    });
}

async fn count_due(core: &Core, group: GroupId) -> Result<u64, Refusal> {
    let lead = core.lead(group)?;
    let now = lock_clock::expiry_unix_ms(core, &lead, group).await?;
    let Range { start, end } = rows::expiry_checks_before(now);
    let mut start = Bound::Included(start);
    let mut due = 0;
    // The rows are counted in pages, because an open scan pins the files that compactions have replaced, and
    // counting millions of rows takes minutes.
    loop {
        let mut scan = lead.view.scan(start, Bound::Excluded(end.clone()));
        let mut found = 0;
        let last = scan.find_map(|row, _| {
            found += 1;
            (found == ROUND_ROWS_MAX).then(|| Bytes::copy_from_slice(row))
        });
        let last = last.await.map_err(|error| core.index_refusal(group, &error))?;
        due += found as u64;
        let Some(last) = last else { return Ok(due) };
        start = Bound::Excluded(last);
        drop(scan);
        core.env.yield_if_needed().await;
    }
}

/// Starts the worker that applies the due lifecycle actions in the partitions that this core leads.
pub(crate) fn apply_rules(core: &Rc<Core>) {
    core.work_in_led_groups("lifecycle", check_interval(core), WORK, apply_in);
}

async fn apply_in(core: &Rc<Core>, group: GroupId) -> Result<(), Refusal> {
    // A full disk may refuse the row of the jumps, and expirations must still be able to free space.
    if let Err(refusal) = clock_jumps::store(core, group).await {
        core.note_failed_part(WORK, &group, &refusal);
    }
    let lead = core.lead(group)?;
    let Range { start, end } = rows::all_rules_changed();
    for (row, _) in read_rows(core, &lead, group, Bound::Included(start), &end, ROUND_ROWS_MAX).await? {
        let Some(bucket) = rows::parse_bucket(&row) else { continue };
        let search = schedule_checks(core, group, bucket);
        if let Err(refusal) = core.compute_as(Class::Maintenance(Work::Lifecycle), search).await {
            core.note_failed_part(WORK, &group, &refusal);
        }
    }
    check_due_keys(core, group).await
}

/// Returns the id of the bucket's rules as the partition has recorded it, and the bucket's versioning state.
/// Returns `None` if there are no rules or the bucket was removed.
async fn recorded_rules(
    core: &Rc<Core>,
    lead: &Lead,
    group: GroupId,
    bucket: BucketId,
) -> Result<Option<(DocumentId, Versioning)>, Refusal> {
    match bucket_exists(core, group, &lead.view, bucket).await {
        Ok(settings) => Ok(settings.lifecycle.map(|id| (id, settings.versioning))),
        Err(Refusal::Object(ObjectError::NoSuchBucket)) => Ok(None),
        Err(refusal) => Err(refusal),
    }
}

/// Checks the keys that are due.
async fn check_due_keys(core: &Rc<Core>, group: GroupId) -> Result<(), Refusal> {
    let now = lock_clock::expiry_unix_ms(core, &core.lead(group)?, group).await?;
    let Range { start, end } = rows::expiry_checks_before(now);
    let mut start = Bound::Included(start);
    // The buckets whose check has failed, for example because their rules are unavailable. They are skipped
    // until the next round.
    let mut later = BTreeSet::new();
    let mut is_late = false;
    loop {
        let class = if is_late { Class::Clients } else { Class::Maintenance(Work::Lifecycle) };
        let checked = core.compute_as(class, check_next_keys(core, group, start, &end, &mut later));
        let Some(last) = checked.await? else { return Ok(()) };
        let late_ms = rows::time_of_expiry_check(&last).map_or(0, |due| now.saturating_sub(due));
        core.backlogs.report(Work::Lifecycle, late_ms as f64 / LATE_MS_MAX as f64, core.env.now());
        is_late = late_ms > LATE_MS_MAX;
        start = Bound::Excluded(last);
    }
}

/// Checks the next page of due keys. Returns the last row of the page, or `None` if no rows are left.
async fn check_next_keys(
    core: &Rc<Core>,
    group: GroupId,
    start: Bound<Bytes>,
    end: &Bytes,
    later: &mut BTreeSet<BucketId>,
) -> Result<Option<Bytes>, Refusal> {
    let lead = core.lead(group)?;
    let mut last = None;
    let mut of_buckets: BTreeMap<BucketId, Vec<Bytes>> = BTreeMap::new();
    // The copied rows share one buffer, to avoid an allocation for each row.
    let mut buffer = BytesMut::new();
    let visit = |row: &[u8], _: &[u8]| {
        if buffer.capacity() < row.len() {
            buffer.reserve(ROWS_PER_BUFFER * row.len());
        }
        buffer.extend_from_slice(row);
        let copy = buffer.split().freeze();
        if let Some((bucket, _)) = rows::parse_expiry_check(row) {
            of_buckets.entry(bucket).or_default().push(copy.clone());
        }
        last = Some(copy);
    };
    visit_rows(core, &lead, group, start, end, ROUND_ROWS_MAX, visit).await?;
    for (bucket, checks) in of_buckets {
        if later.contains(&bucket) {
            continue;
        }
        if let Err(refusal) = check_keys(core, &lead, group, bucket, checks).await {
            core.note_failed_part(WORK, &group, &refusal);
            later.insert(bucket);
        }
    }
    Ok(last)
}

/// Returns the time up to which this site has received all changes to a bucket from the other sites, in Unix
/// milliseconds. Times that were restored from a backup or lie in the future are not trusted, and count as 0.
fn heard_from_sites(core: &Core, bucket: BucketId, settings: &BucketSettings) -> u64 {
    if core.is_unconfirmed_site() {
        return 0;
    }
    let root = core.root.state.load();
    let is_bucket = |name: &str| root.buckets.get(name).is_some_and(|record| record.info.id == bucket);
    let others = settings.sites().into_iter().flat_map(|sites| &sites.others);
    let plausible_until_unix_ms = core.wall_unix_ms() + times::SITE_CLOCK_SKEW_MAX.as_millis() as u64;
    let heard = others.map(|site| Heard::for_site(&root.jobs, *site).earliest(is_bucket));
    heard.map(|unix_ms| if unix_ms > plausible_until_unix_ms { 0 } else { unix_ms }).min().unwrap_or(u64::MAX)
}

/// Checks the due keys of one bucket. The rows in `checks` are deleted in the same term in which they were
/// read, so that rows written later are not affected.
async fn check_keys(
    core: &Rc<Core>,
    lead: &Lead,
    group: GroupId,
    bucket: BucketId,
    mut checks: Vec<Bytes>,
) -> Result<(), Refusal> {
    let Some((id, versioning)) = recorded_rules(core, lead, group, bucket).await? else {
        let mut batch = WriteBatch::new();
        checks.into_iter().for_each(|row| batch.delete(row));
        return core.propose(group, lead.term, batch).await.map(drop);
    };
    let heard = heard_from_sites(core, bucket, &state_of(core, &lead.view, group, bucket).await?.settings);
    checks.retain(|row| rows::time_of_expiry_check(row).is_none_or(|due| due <= heard));
    let rules = core.rules(bucket, id).await?;
    write_lags::load(core, lead, group).await?;
    let times = Times::read(core, lead, group).await?.until(heard);
    let mut of_keys: Vec<(&str, &Bytes)> = Vec::with_capacity(checks.len());
    for row in &checks {
        let key = rows::parse_expiry_check(row).and_then(|(_, key)| str::from_utf8(key).ok());
        of_keys.extend(key.map(|key| (key, row)));
    }
    // Sorting by key is cheap, because rows with the same due time are already in key order.
    of_keys.sort_by_key(|(key, _)| *key);
    core.env.yield_if_needed().await;
    let mut checks: Vec<KeyCheck<'_>> = Vec::with_capacity(of_keys.len());
    // A key that was written several times can have several rows.
    for rows in of_keys.chunk_by(|(key, _), (next, _)| key == next) {
        let key = KeyView::new(core, group, &lead.view, bucket, rows[0].0);
        checks.push(KeyCheck { key, rows, lead, id, rules: &rules, now: times.expiry, times });
    }
    if versioning == Versioning::Off && checks.len() > 1 && check_together(&checks).await.is_ok() {
        return Ok(());
    }
    // Fall back to checking each key separately, so that one damaged record does not block the other keys.
    let runs = stream::iter(&checks).map(async |check| {
        core.env.yield_if_needed().await;
        if let Err(refusal) = check.run().await {
            core.note_failed_part(WORK, &group, &refusal);
        }
    });
    runs.buffer_unordered(KEYS_AT_ONCE).collect::<()>().await;
    Ok(())
}

/// Checks several keys of a bucket that was never versioned, in key order, and combines their changes into a
/// few proposals. This is much faster than checking the keys one by one.
async fn check_together(checks: &[KeyCheck<'_>]) -> Result<(), Refusal> {
    let Some(first) = checks.first() else { return Ok(()) };
    let KeyView { core, group, bucket, .. } = first.key;
    let mut next = vec![None; checks.len()];
    for (check, next) in checks.iter().zip(&mut next) {
        if check.rules.aborts_uploads(check.key.key) {
            check.abort_due_uploads(next).await?;
        }
    }
    // The latches are acquired in key order, as in a client's batch delete, so that this check and such a
    // delete cannot deadlock.
    let mut latches = Vec::with_capacity(checks.len());
    for slice in checks.chunks(LATCHES_PER_SLICE) {
        for check in slice {
            let row = rows::object(bucket, check.key.key.as_bytes());
            latches.push(core.partitions.latches.lock(group, row).await);
        }
        core.env.yield_if_needed().await;
    }
    let open = first.open().await?;
    if open.settings.versioning != Versioning::Off {
        return Err(ObjectError::OperationAborted.into());
    }
    let keys: Vec<KeyView<'_>> = checks.iter().map(|check| check.key).collect();
    let current = current_objects(&keys, first.lead).await?;
    let mut proposal = Proposal::default();
    let mut expired = 0;
    let mut proposals = Vec::new();
    for ((check, next), current) in checks.iter().zip(&mut next).zip(current) {
        let key = check.key.under(check.lead, &latches);
        expired += u64::from(check.expire_current(&key, &open, current, &mut proposal, next).await?);
        check.schedule_next(&mut proposal, *next);
        // The garbage of many keys may exceed both the size of a log entry and the amount that a leader
        // accepts at once, so a large proposal is committed early.
        let is_large = proposal.bytes() >= core.limits.proposal_bytes;
        if is_large || proposal.batch.len() >= ENTRY_ROWS {
            proposals.push((std::mem::take(&mut proposal), std::mem::take(&mut expired)));
        }
        if is_large {
            first.commit_all(std::mem::take(&mut proposals)).await?;
        }
        core.env.yield_if_needed().await;
    }
    if !proposal.batch.is_empty() {
        proposals.push((proposal, expired));
    }
    first.commit_all(proposals).await?;
    drop(open);
    while !latches.is_empty() {
        latches.truncate(latches.len().saturating_sub(LATCHES_PER_SLICE));
        core.env.yield_if_needed().await;
    }
    Ok(())
}

/// The check of one key.
struct KeyCheck<'a> {
    key: KeyView<'a>,
    /// The `ExpiryCheck` rows that scheduled this check, as (object key, row) pairs.
    rows: &'a [(&'a str, &'a Bytes)],
    lead: &'a Lead,
    id: DocumentId,
    rules: &'a Lifecycle,
    /// The time against which expirations are checked, in Unix milliseconds.
    now: u64,
    times: Times,
}

fn subject<'a>(key: &'a str, version: &'a Manifest) -> Subject<'a> {
    let tagging =
        version.headers.iter().find(|(name, _)| name == TAGGING).map(|(_, tagging)| tagging.as_str());
    Subject { key, size: version.size, tagging, modified_unix_ms: version.modified_unix_ms }
}

fn note(next: &mut Option<u64>, at: u64) {
    *next = Some(next.map_or(at, |earlier| earlier.min(at)));
}

impl KeyCheck<'_> {
    /// Expires what is due and schedules the next check.
    async fn run(&self) -> Result<(), Refusal> {
        let KeyView { core, key, .. } = self.key;
        let mut next = None;
        if self.rules.aborts_uploads(key) {
            self.abort_due_uploads(&mut next).await?;
        }
        loop {
            let key = self.key.begin_in_background(self.lead).await;
            let open = self.open().await?;
            let mut proposal = Proposal::default();
            // During a migration, the key may have received only some of its versions so far, so nothing is
            // expired. The arrival of the last version schedules a new check.
            if open.settings.migration_source_with_keys().is_some()
                && open.settings.versioning != Versioning::Off
                && !key.is_covered(Epoch::PRESENT).await?
            {
                self.schedule_next(&mut proposal, next);
                return key.commit(&mut proposal).await;
            }
            let current = key.current().await?;
            let expired = self.expire_current(&key, &open, current, &mut proposal, &mut next).await?;
            if open.settings.versioning != Versioning::Off {
                if expired {
                    // The expired object has become a noncurrent version. Commit this first, so that the scan
                    // of noncurrent versions sees it.
                    key.commit(&mut proposal).await?;
                    count(&core.counters.objects_expired, 1);
                }
                if self.remove_noncurrent(&key, &open, &mut proposal, &mut next).await? {
                    // More versions have to be removed. The next iteration releases the latch and acquires it
                    // again.
                    continue;
                }
            }
            self.schedule_next(&mut proposal, next);
            key.commit(&mut proposal).await?;
            let is_new = expired && open.settings.versioning == Versioning::Off;
            count(&core.counters.objects_expired, u64::from(is_new));
            return Ok(());
        }
    }

    /// Returns the calendar that converts a lifecycle rule's number of days into a due time, for a write with
    /// this timestamp.
    fn calendar(&self, written_unix_ms: u64) -> Calendar {
        let KeyView { core, group, .. } = self.key;
        write_lags::calendar(core, self.lead, group, self.times, written_unix_ms)
    }

    /// Returns when the retention of a version ends, on the clock that is used for expirations. Returns 0 if
    /// the version has no active retention.
    async fn locked_until(&self, key: &KeyTransaction<'_>, version: &Manifest) -> Result<u64, Refusal> {
        let Some(retention) = version.lock.retention else { return Ok(0) };
        let times = Times::read(key.core, key.lead, key.group).await?;
        if times.for_retention(0) >= retention.until_unix_ms {
            return Ok(0);
        }
        let lag_ms = lock::retention_lag_ms(key, version).await?;
        let left_ms = retention.until_unix_ms.saturating_sub(times.for_retention(lag_ms));
        if left_ms == 0 {
            return Ok(0);
        }
        // Retention and expiration use different clocks, so the version may still be locked at the computed
        // time. The next check is therefore delayed by at least a day, or by the remaining retention if that
        // is shorter.
        let at_least = self.now + left_ms.min(key.core.options.day_ms);
        Ok(retention.until_unix_ms.saturating_sub(self.times.credit_ms(lag_ms)).max(at_least))
    }

    /// Replaces the rows that scheduled this check with a row for the next check, if there is one.
    fn schedule_next(&self, proposal: &mut Proposal, next: Option<u64>) {
        let KeyView { bucket, key, .. } = self.key;
        self.rows.iter().for_each(|(_, row)| proposal.batch.delete(Bytes::clone(row)));
        if let Some(at) = next {
            proposal.batch.put(rows::expiry_check(at, bucket, key.as_bytes()), Bytes::new());
        }
    }

    /// Opens the bucket for writing. Fails if its lifecycle rules have been replaced since the check began.
    async fn open(&self) -> Result<OpenBucket, Refusal> {
        let open = open_bucket(self.key.core, self.lead, self.key.group, self.key.bucket).await?;
        if open.settings.lifecycle == Some(self.id) {
            Ok(open)
        } else {
            Err(ObjectError::OperationAborted.into())
        }
    }

    /// Commits the proposals of different keys concurrently. Each comes with the number of objects that it
    /// expires. If one commit fails, this still waits for the rest, because their keys must stay latched
    /// until they finish.
    async fn commit_all(&self, proposals: Vec<(Proposal, u64)>) -> Result<(), Refusal> {
        let commits = proposals.into_iter().map(|(mut proposal, expired)| async move {
            proposal.commit(self.key.core, self.key.group, self.lead.term).await?;
            count(&self.key.core.counters.objects_expired, expired);
            Ok::<(), Refusal>(())
        });
        join_all(commits).await.into_iter().collect()
    }

    /// Aborts uploads that are due.
    async fn abort_due_uploads(&self, next: &mut Option<u64>) -> Result<(), Refusal> {
        let KeyView { core, group, bucket, key, .. } = self.key;
        let mut start = Bound::Included(rows::upload(bucket, key.as_bytes(), UploadId::from_bytes([0; 16])));
        let end = rows::after_uploads(bucket, key.as_bytes());
        loop {
            let uploads = read_rows(core, self.lead, group, start, &end, ROUND_ROWS_MAX).await?;
            let Some((last, _)) = uploads.last() else { return Ok(()) };
            start = Bound::Excluded(last.clone());
            for (row, record) in uploads {
                let begun = decoded(UploadRecord::decode(&record))?.initiated_unix_ms;
                let Some((_, upload)) = rows::parse_upload(&row) else { continue };
                match self.rules.upload_expires(key, begun, self.calendar(begun)) {
                    Some((at, _)) if at <= self.now => {
                        let _latch = core.partitions.latches.lock(group, row).await;
                        let _open = self.open().await?;
                        match multipart::remove(core, group, bucket, key, upload).await {
                            Ok(_) => count(&core.counters.uploads_expired, 1),
                            Err(Refusal::Object(ObjectError::NoSuchUpload)) => {}
                            Err(refusal) => return Err(refusal),
                        }
                    }
                    Some((at, _)) => note(next, at),
                    None => {}
                }
            }
        }
    }

    /// If the current object is due to expire, adds its expiration to the proposal, with the same effect as a
    /// DELETE by a client, and returns true. Otherwise adds its storage class transition, if one is due.
    async fn expire_current(
        &self,
        key: &KeyTransaction<'_>,
        open: &OpenBucket,
        current: Option<Manifest>,
        proposal: &mut Proposal,
        next: &mut Option<u64>,
    ) -> Result<bool, Refusal> {
        let Some(current) = current else { return Ok(false) };
        match self.rules.expires(&subject(key.key, &current), self.calendar(current.modified_unix_ms)) {
            Some((at, _)) if at <= self.now => {
                let transition = key.delete(open, Some(current), Actor::Rule).await?;
                key.apply(proposal, open, transition).await?;
                return Ok(true);
            }
            Some((at, _)) => note(next, at),
            None => {}
        }
        self.transition(key, proposal, FoundVersion { manifest: current, is_current: true }, None, next)?;
        Ok(false)
    }

    /// Removes noncurrent versions that are due, and a delete marker without older versions. Returns true if there is
    /// more to remove.
    async fn remove_noncurrent(
        &self,
        key: &KeyTransaction<'_>,
        open: &OpenBucket,
        proposal: &mut Proposal,
        next: &mut Option<u64>,
    ) -> Result<bool, Refusal> {
        let KeyView { core, group, .. } = self.key;
        // The modification time of the next newer version. The version that is scanned next has been
        // noncurrent since that time.
        let mut newer_written = key.current().await?.map(|current| current.modified_unix_ms);
        let ends_versions = self.rules.ends_versions();
        if newer_written.is_some() && !ends_versions {
            return Ok(false);
        }
        let mut newest = None;
        let mut newer = 0;
        let mut kept = 0;
        let mut removed = 0;
        let mut due = Vec::new();
        let mut scan = key.scan_noncurrent();
        while let Some((_, record)) = next_row(core, group, &mut scan).await? {
            let version = decoded(Manifest::decode(&record))?;
            let Some(replaced) = newer_written.replace(version.modified_unix_ms) else {
                newest = Some(version);
                continue;
            };
            if !ends_versions {
                return Ok(false);
            }
            let subject = subject(key.key, &version);
            // Delete markers do not count among the newest versions to keep.
            let is_marker = version.is_delete_marker();
            let newer_ones = if is_marker { u32::MAX } else { newer };
            let at = self.rules.noncurrent_expires(&subject, replaced, newer_ones, self.calendar(replaced));
            newer += u32::from(!is_marker);
            let locked_until = self.locked_until(key, &version).await?;
            let due_before = due.len();
            match at.map(|at| at.max(locked_until)) {
                // A version under legal hold needs no next check here, because removing the hold schedules
                // one.
                _ if version.lock.legal_hold == Some(true) => kept += 1,
                Some(at) if at <= self.now => {
                    if self.waits_for_copy(&version).await {
                        note(next, self.now + core.options.day_ms);
                        kept += 1;
                    } else {
                        due.push(version.version())
                    }
                }
                Some(at) => {
                    note(next, at);
                    kept += 1;
                }
                None => kept += 1,
            }
            if due.len() == due_before {
                let version = FoundVersion { manifest: version, is_current: false };
                self.transition(key, proposal, version, Some((replaced, newer_ones)), next)?;
                if proposal.bytes() >= core.limits.proposal_bytes {
                    key.commit(proposal).await?;
                }
            }
            if due.len() == VERSIONS_AT_ONCE {
                removed += due.len();
                self.remove(key, open, proposal, &due).await?;
                due.clear();
                if removed >= VERSIONS_IN_A_ROW {
                    return Ok(true);
                }
            }
            core.env.yield_if_needed().await;
        }
        drop(scan);
        self.remove(key, open, proposal, &due).await?;
        // The key's newest delete marker (`newest`) can expire only if no older version is kept. `newest` is
        // set only if the key has no current version.
        if kept != 0 {
            return Ok(false);
        }
        let Some(marker) = newest else { return Ok(false) };
        match self.rules.marker_expires(&subject(key.key, &marker), self.calendar(marker.modified_unix_ms)) {
            Some(at) if at <= self.now => self.remove(key, open, proposal, &[marker.version()]).await?,
            Some(at) => note(next, at),
            None => {}
        }
        Ok(false)
    }

    /// Whether a version may still be waiting for replication to another deployment. The status header alone
    /// is not enough, because it stays pending if replication was abandoned, for example after the rule was
    /// removed.
    async fn waits_for_copy(&self, version: &Manifest) -> bool {
        let KeyView { core, group, .. } = self.key;
        for (name, value) in &version.headers {
            if value == REPLICATION_PENDING
                && let Some(target) = name.strip_prefix(REPLICATION_TO)
                && may_wait_for_copy(core, group, target, version.modified_unix_ms).await
            {
                return true;
            }
        }
        false
    }

    async fn remove(
        &self,
        key: &KeyTransaction<'_>,
        open: &OpenBucket,
        proposal: &mut Proposal,
        due: &[VersionId],
    ) -> Result<(), Refusal> {
        let deletion = Deletion { key: key.key.to_owned(), ..Deletion::default() };
        let removals: Vec<_> = due.iter().map(|id| (*id, &deletion)).collect();
        let mut rest = &removals[..];
        while !rest.is_empty() {
            let removed = key.remove(proposal, open, rest, Actor::Rule).await?;
            key.commit(proposal).await?;
            rest = &rest[removed.len()..];
            let gone = removed.iter().filter(|removed| removed.is_ok()).count();
            count(&key.core.counters.versions_expired, gone as u64);
            // A failed removal, for example of a version that turns out to be locked, fails the whole check.
            // The key thus keeps its newest delete marker, and is checked again later.
            removed.into_iter().try_for_each(|removed| removed.map(drop))?;
        }
        Ok(())
    }
}

/// Schedules a check of every key of a bucket that its new rules may apply to.
async fn schedule_checks(core: &Rc<Core>, group: GroupId, bucket: BucketId) -> Result<(), Refusal> {
    let row = rows::rules_changed(bucket);
    loop {
        let lead = core.lead(group)?;
        let id = match bucket_exists(core, group, &lead.view, bucket).await {
            Ok(BucketSettings { lifecycle: Some(id), .. }) => id,
            // The rules were removed, and the `RulesChanged` row was deleted in the same batch.
            Ok(_) => return Ok(()),
            Err(Refusal::Object(ObjectError::NoSuchBucket)) => {
                let mut batch = WriteBatch::new();
                batch.delete(row);
                return core.propose(group, lead.term, batch).await.map(drop);
            }
            Err(refusal) => return Err(refusal),
        };
        let rules = core.rules(bucket, id).await?;
        // A change of settings holds this latch until all writes that use the previous settings have
        // finished. Acquiring the latch therefore ensures that the scan sees those writes.
        let _latch = core.partitions.latches.lock(group, rows::bucket_state(bucket)).await;
        let settings = state_of(core, &lead.view, group, bucket).await?.settings;
        if settings.lifecycle != Some(id) {
            continue;
        }
        let Some(from) = read_row(core, &lead.view, group, &row).await? else { return Ok(()) };
        let (keys, next) = next_keys(core, &lead, group, bucket, settings.versioning, from).await?;
        let now = lock_clock::expiry_unix_ms(core, &lead, group).await?;
        let mut batch = WriteBatch::new();
        for key in keys.iter().filter(|key| rules.concerns(key)) {
            batch.put(rows::expiry_check(now, bucket, key.as_bytes()), Bytes::new());
            core.env.yield_if_needed().await;
        }
        let is_last = next.is_none();
        match next {
            Some(next) => batch.put(row.clone(), next),
            None => batch.delete(row.clone()),
        }
        core.propose(group, lead.term, batch).await?;
        if is_last {
            return Ok(());
        }
    }
}

/// Returns the next page of a bucket's keys, and the row to continue from, which is `None` at the end. Keys
/// with uploads come first, then keys with versions.
async fn next_keys(
    core: &Rc<Core>,
    lead: &Lead,
    group: GroupId,
    bucket: BucketId,
    versioning: Versioning,
    from: Bytes,
) -> Result<(Vec<String>, Option<Bytes>), Refusal> {
    let versions = rows::bucket_start(RowKind::Version, bucket);
    let mut keys: Vec<String> = Vec::new();
    let mut add = |key: &[u8]| keys.extend(str::from_utf8(key).map(str::to_owned));
    if from < versions {
        let end = RowKind::Upload.in_bucket(bucket).end;
        let found = read_rows(core, lead, group, Bound::Included(from), &end, ROUND_ROWS_MAX).await?;
        let found: Vec<_> = found.iter().filter_map(|(row, _)| rows::parse_upload(row)).collect();
        found.iter().for_each(|(key, _)| add(key));
        let next = found.last().map_or(versions, |(key, _)| rows::after_uploads(bucket, key));
        keys.dedup();
        return Ok((keys, Some(next)));
    }
    if versioning == Versioning::Off {
        // An unversioned bucket has only current objects, so their records need not be decoded.
        let start = Bound::Excluded(rows::object_at(&from));
        let end = RowKind::Object.in_bucket(bucket).end;
        let found = read_rows(core, lead, group, start, &end, ROUND_ROWS_MAX).await?;
        let found: Vec<_> = found.iter().filter_map(|(row, _)| rows::parse_object(row)).collect();
        found.iter().for_each(|key| add(key));
        let last = if found.len() == ROUND_ROWS_MAX { found.last() } else { None };
        return Ok((keys, last.map(|key| rows::after_versions(bucket, key))));
    }
    let mut walk = Versions::of_bucket(&lead.view, bucket, from);
    for _ in 0..ROUND_ROWS_MAX {
        let next = walk.next().await.map_err(|error| core.index_refusal(group, &error))?;
        let Some(version) = next else { return Ok((keys, None)) };
        let Some((key, _)) = rows::parse_version(&version.row) else {
            return Err(ObjectError::Internal("the row of a version is damaged".into()).into());
        };
        walk.seek(rows::after_versions(bucket, &key));
        add(&key);
        core.env.yield_if_needed().await;
    }
    let next = keys.last().map(|key| rows::after_versions(bucket, key.as_bytes()));
    Ok((keys, next))
}
