//! Records the start of this process in the history of its site, and obtains confirmation that it was not a
//! start from a backup.
//!
//! What must hold: a start is confirmed only by the other sites, by the operator, or by a confirmed process
//! of this site that is still running. Such a process proves that the site has not stopped as a whole, and so
//! cannot have been restored.

use crate::sites::buckets::{self, settings};
use crate::sites::channel::Channel;
use crate::sites::greeting::wait_for_start;
use crate::sites::group::{Group, record_change};
use crate::sites::history::{History, Verdict};
use crate::sites::history_record::{has_answered, is_confirmed, read, start, update};
use crate::sites::identities;
use crate::sites::link::Link;
use crate::sites::lww_map::{self, LwwMap, Now};
use buckets_engine::api::{ObjectError, heard_until_unix_ms};
use buckets_engine::core::Next;
use buckets_s3_core::server::Shared;
use futures::future::join_all;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_millis(200);
const IDLE_INTERVAL: Duration = Duration::from_secs(1);
/// How often a core greets the other sites while its process is unconfirmed. This is a fallback: the root
/// group's leader greets them immediately, but may not have finished.
const GREETING_INTERVAL: Duration = Duration::from_secs(20);
const GREETING_TIMEOUT: Duration = Duration::from_secs(3);
/// For this long after its start, a process tries to finish interrupted changes of bucket settings before it
/// talks to other sites. The limit keeps an unresponsive partition from blocking the process indefinitely.
const SETTINGS_PATIENCE_MS: u64 = 60_000;
/// A running site adds a history mark at this interval, unless another site is unreachable. These marks
/// reveal a restore even if no process has started since the backup was taken.
const MARK_INTERVAL_MS: u64 = 10 * 60_000;

pub(in crate::sites) fn keep_history(shared: &Rc<Shared>) {
    let weak = Rc::downgrade(shared);
    shared
        .store
        .confirm_site_with(Box::new(move || weak.upgrade().is_some_and(|shared| is_confirmed(&shared))));
    let mut greeted = shared.env.now();
    shared.start_worker("site history", Next::After(Duration::ZERO), async move |shared| {
        if shared.draining.get() {
            return Next::End;
        }
        let Some(started_unix_ms) = shared.store.started_unix_ms() else { return Next::After(INTERVAL) };
        let Some(group) = Group::from_shared(shared) else {
            if shared.store.state_at_start().is_some_and(|(records, _)| Group::stored(&records).is_none()) {
                shared.store.forget_state_at_start();
            }
            return Next::After(IDLE_INTERVAL);
        };
        shared
            .store
            .attempted("record the history of this site", step(shared, &group, started_unix_ms).await);
        if !is_confirmed(shared) && shared.env.now().since(greeted) >= GREETING_INTERVAL {
            // Errors are ignored here, because the status of each site shows why it does not respond.
            let greetings = group.others.iter().map(async |site| Channel::to(shared, site)?.greet().await);
            shared.env.timeout(GREETING_TIMEOUT, join_all(greetings)).await;
            greeted = shared.env.now();
        }
        Next::After(INTERVAL)
    });
}

async fn step(shared: &Shared, group: &Group, started_unix_ms: u64) -> Result<(), ObjectError> {
    let process = shared.store.process_id();
    let now = shared.env.unix_millis();
    let Some(start) = start(shared) else {
        if now.abs_diff(started_unix_ms) < SETTINGS_PATIENCE_MS {
            shared.store.finish_settings_at_start().await?;
        }
        stamp_former_changes(shared, group).await?;
        update(shared, |history| history.add_start(process, started_unix_ms, now)).await?;
        shared.store.forget_state_at_start();
        return Ok(());
    };
    let others = || group.others.iter().map(|site| site.number);
    let is_away = |site| Link::for_site(shared, site).away_since_unix_ms.is_some();
    // Wait for a response from every reachable site, because one site alone may never have seen the history
    // marks that a restore has lost.
    let have_answered = others().any(|site| has_answered(shared, site))
        && others().all(|site| has_answered(shared, site) || is_away(site));
    let change = |history: &mut History| {
        let is_due = history.marks.last().is_some_and(|last| now.abs_diff(last.unix_ms) >= MARK_INTERVAL_MS);
        if is_due && shared.store.leads_root() && !others().any(is_away) {
            history.add_mark(process, now);
        }
        if have_answered || start <= history.confirmed {
            history.confirmed = history.last_number();
        }
    };
    update(shared, change).await
}

/// Whether this may be a restored site that has not yet merged the other sites' buckets and identities. While
/// this is true, a starting node does not create its declared buckets and identities, and so may not become
/// ready.
///
/// Missing objects do not count. The other sites push the objects and may be able to reach only nodes that
/// are ready, so waiting for objects could take forever.
pub(crate) fn may_lack_settings(shared: &Shared) -> bool {
    let history = read(shared);
    let has_taken_over = start(shared).is_some()
        && history
            .peers
            .values()
            .any(|peer| peer.ours.verdict == Verdict::CatchingUp && peer.ours.has_settings);
    shared.store.is_unconfirmed_site() && !has_taken_over
}

/// Confirms, at an operator's request, that none of this site's starts so far was from a backup.
pub(crate) async fn confirm(shared: &Shared) -> Result<(), ObjectError> {
    shared.store.check_may_be_site().await?;
    if Group::from_shared(shared).is_none() {
        return Err(ObjectError::Conflict(
            "this deployment is not a site, so there is nothing to confirm".to_owned(),
        ));
    }
    if read(shared).went_back() {
        let why =
            "another site has found that this one was restored from a backup: see `bucketsctl site status`";
        return Err(ObjectError::Conflict(why.to_owned()));
    }
    wait_for_start(shared).await.map_err(|_| ObjectError::SlowDown)?;
    update(shared, |history| history.confirmed = history.last_number()).await
}

/// Stamps the changes that were found on disk without stamps, using a time from before the shutdown. With the
/// current time, the last changes in a backup would win over everything that has happened since. Removals
/// need no such care, because they affect only the item that was known at the time.
async fn stamp_former_changes(shared: &Shared, group: &Group) -> Result<(), ObjectError> {
    let Some((records, former_buckets)) = shared.store.state_at_start() else { return Ok(()) };
    if Group::stored(&records).is_none_or(|former| former.id != group.id) {
        return Ok(());
    }
    let jobs = shared.store.jobs();
    let times =
        group.others.iter().map(|site| heard_until_unix_ms(&jobs, site.number).max(site.joined_unix_ms));
    let Some(unix_ms) = times.max().filter(|unix_ms| *unix_ms > 0) else { return Ok(()) };
    let then = Now { unix_ms, site: group.own.number };
    let mut all = BTreeMap::new();
    for name in identities::changed(shared, &records, None).await {
        if records.contains_key(&name)
            && let Ok((known, _)) = identities::current(&records, &name, then)
            && known != LwwMap::for_item(&records, &name)
        {
            all.insert(name, known);
        }
        shared.env.yield_if_needed().await;
    }
    for bucket in former_buckets.iter().filter(|bucket| bucket.settings.may_have_sites()) {
        let name = buckets::item_name(&bucket.name);
        if lww_map::is_damaged(&records, &name) {
            continue;
        }
        let before = LwwMap::for_item(&records, &name);
        let present = match settings::present_of(shared, Some(bucket)).await {
            // Skip the bucket: either a client has changed it since the start, or it cannot be read, which
            // the leader reports.
            Err(ObjectError::OperationAborted | ObjectError::NoSuchBucket | ObjectError::Internal(_)) => {
                continue;
            }
            present => present?,
        };
        if before.incoming.is_none() && !before.describes(present.as_ref()) {
            all.insert(name, buckets::with_former(before.noticed(present.as_ref(), then), &before));
        }
        shared.env.yield_if_needed().await;
    }
    let changes = all.into_iter().map(|(name, known)| {
        let change = record_change(&records, &lww_map::record_name(&name), Some(known.encode(&name)));
        (name, vec![change])
    });
    let mut errors = identities::commit(shared, changes.collect()).await.into_iter().map(|(_, error)| error);
    // Ignore two errors: another core has stamped the item first, or there is no room for the stamps, which
    // the leader reports.
    errors
        .find(|error| !matches!(error, ObjectError::OperationAborted | ObjectError::Conflict(_)))
        .map_or(Ok(()), Err)
}
