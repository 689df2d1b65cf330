//! Rewrites the parts of a partition whose erasure code has changed.
//!
//! What must hold:
//! - A version does not change, except for the placement of its parts ([`rewrite_parts`]).
//! - The rewritten copy of a part must have all its chunks, because it must not be less redundant than the
//!   part that it replaces. So nothing is rewritten in a partition while one of its disks is out of service.
//! - A small part gets fewer data chunks, as if a client had written it. So its places, and not its number of
//!   chunks, show that it has the new code.
//! - The former places are released only when nothing is stored there. First the Raft group gets its new
//!   voters ([`crate::disks::replicas`]). Then all parts are rewritten, while writers that began earlier may
//!   still add parts with the former code. Then the topology refuses such parts
//!   ([`check_placement`](crate::partition::proposal::check_placement)), the partition records that its
//!   leaders must know this topology, and passes over all records continue until one finds no part with the
//!   former code. So no such part can remain, regardless of crashes.
//! - A part that cannot be read keeps the former code, but gets places of the new code
//!   ([`super::damaged_part`]). If that is impossible, its partition keeps the former places. All other parts
//!   are rewritten.
//! - No progress is stored on disk, because each part records how it is stored. Any leader can continue with
//!   the remaining parts.

use super::damaged_part::give_new_places;
use super::{check_disks, check_may_rewrite, rewrite_parts};
use crate::api::{ObjectError, Usage};
use crate::chunk::{Wanted, copy_part};
use crate::core::Core;
use crate::core::background::backlog::Work;
use crate::core::background::priority::{Class, Pacer, pause_after_failure};
use crate::core::led_partitions::RecodeWait;
use crate::core::raft::groups::{Lead, advance_members};
use crate::map::FormerCode;
use crate::marks::{self, Mark};
use crate::net::message::{EndedPhase, Refusal, root_op};
use crate::partition::moves;
use crate::partition::references::{self, OnDamage, Page};
use crate::partition::scan::next_row;
use crate::records::manifest::{BodyPart, ChunkOwner, GarbageRecord, Part};
use crate::records::rows::{self, RowKind};
use crate::stats::counters::count;
use crate::stats::report::work;
use crate::times;
use buckets_env::Instant;
use buckets_meta::parse_sums;
use buckets_ring::id::GroupId;
use buckets_ring::topology::RecodePhase;
use futures::{StreamExt, stream};
use std::collections::BTreeMap;
use std::ops::Bound;
use std::pin::pin;
use std::rc::Rc;

/// Number of batches of parts that one core rewrites in parallel. Each batch belongs to one record.
const AT_ONCE: usize = 4;
/// Maximum number of parts that one batch replaces. A batch replaces several parts, because the record of an
/// object with many parts is large.
const PARTS_AT_ONCE: usize = 8;
/// Maximum size of a batch of several parts, in bytes. The size is limited, because copies that wait too long
/// for their record are removed as abandoned.
const BATCH_BYTES: u64 = 64 << 20;
/// A batch of several parts contains no more bytes than the throttle permits in this many seconds. Otherwise
/// its copies could wait too long for their record, and be removed as abandoned.
const BATCH_SECONDS: u64 = 30;

/// A partition leader's progress in one phase of a change of the erasure code.
struct Progress {
    code: FormerCode,
    term: u64,
    /// The time by which all reachable nodes are assumed to know the topology. Writers that begin later use
    /// the new erasure code.
    known_since: Instant,
    next_pass: Instant,
    is_written: bool,
    /// Why the last pass could not rewrite all parts.
    failure: Option<Refusal>,
    /// Whether the last pass has left only parts that cannot be read.
    is_only_damage_left: bool,
    /// What the phase waits for, once all parts are written.
    wait: Option<RecodeWait>,
    /// When the last warning was logged that some objects cannot be rewritten.
    reported: Option<Instant>,
}

/// Starts the worker that rewrites parts with the new erasure code in the partitions that this core leads,
/// one partition at a time.
pub(crate) fn recode_parts(core: &Rc<Core>) {
    let mut all: BTreeMap<GroupId, Progress> = BTreeMap::new();
    core.work_every("recode", times::POLL, async move |core| {
        let recoding = &core.partitions.progress.recoding;
        let code_of = |group: GroupId| {
            let code = core.map.former_code(group.as_partition()?)?;
            // Skips a partition in the `Joining` phase, because its voters have to change first
            // ([`crate::disks::replicas`]).
            (code.phase != RecodePhase::Joining).then_some((group, code))
        };
        let led: Vec<(GroupId, FormerCode)> = core.led_groups().into_iter().filter_map(code_of).collect();
        all.retain(|group, _| led.iter().any(|(led, _)| led == group));
        recoding.borrow_mut().retain(|group, _| led.iter().any(|(led, _)| led == group));
        let waits = &core.partitions.progress.recode_waits;
        waits.borrow_mut().retain(|group, _| all.contains_key(group));
        for (group, code) in &led {
            if !recoding.borrow().contains_key(group)
                && let Ok(bytes) = stored_bytes(core, *group).await
            {
                recoding.borrow_mut().insert(*group, bytes);
            }
            // Checks the partition's former code again, because `led` may have been collected a long time
            // ago.
            if core.map.former_code(group.as_partition().unwrap_or_default()) != Some(*code) {
                continue;
            }
            let advanced = advance(core, *group, *code, &mut all).await;
            core.attempted(work::RECODE, group, advanced);
            match all.get(group).and_then(|progress| progress.wait) {
                Some(wait) => waits.borrow_mut().insert(*group, wait),
                None => waits.borrow_mut().remove(group),
            };
            report_damage(core, *group, all.get(group).is_some_and(|progress| progress.is_only_damage_left));
        }
    });
}

/// Reports the unreadable objects of a partition for `bucketsctl info`, if they are all that still blocks the
/// change of the erasure code in that partition.
fn report_damage(core: &Core, group: GroupId, is_only_damage_left: bool) {
    let unreadable =
        if is_only_damage_left { core.partitions.repairs.unreadable(&[group]) } else { Vec::new() };
    if unreadable.is_empty() {
        return core.failures.end_attempt(work::RECODE_DAMAGED, &group, core.env.now());
    }
    let names = unreadable.into_iter().map(|(bucket, what)| format!("{}/{what}", core.bucket_name(bucket)));
    core.failures.note_certain(
        work::RECODE_DAMAGED,
        &group,
        &names.collect::<Vec<_>>().join("; "),
        core.env.now(),
    );
}

/// Advances the current phase of a partition's change of erasure code, and finishes the phase if nothing is
/// left to do.
async fn advance(
    core: &Rc<Core>,
    group: GroupId,
    code: FormerCode,
    all: &mut BTreeMap<GroupId, Progress>,
) -> Result<(), Refusal> {
    let lead = core.lead(group)?;
    let is_ending = code.phase == RecodePhase::Ending;
    if !all.get(&group).is_some_and(|known| known.code == code && known.term == lead.term) {
        // The topology generation is recorded before the first pass. A pass finds all parts that were
        // committed before that. Later parts are accepted only by leaders that know this topology.
        moves::record_generation(core, &lead, group, core.map.generation() as u32).await?;
        let now = core.env.now();
        let known_since = now.after(times::TOPOLOGY_KNOWN_AFTER);
        let begun = Progress {
            code,
            term: lead.term,
            known_since,
            next_pass: now,
            is_written: false,
            failure: None,
            is_only_damage_left: false,
            wait: None,
            reported: None,
        };
        all.insert(group, begun);
    }
    let Some(progress) = all.get_mut(&group) else { return Ok(()) };
    if !progress.is_written {
        if core.env.now() < progress.next_pass {
            // The pause between two passes must not count as a success, so the failure of the last pass is
            // returned again.
            return progress.failure.clone().map_or(Ok(()), Err);
        }
        let began = core.env.now();
        let pass = write_again(core, group, code).await;
        // A pass reads all records of the partition, so a pass that could not rewrite everything is repeated
        // only after a pause.
        if matches!(pass, Err(Refusal::NoSpace) | Ok(Pass { failed: 1.., .. } | Pass { unreadable: 1.., .. }))
        {
            progress.next_pass = core.env.now().after(pause_after_failure(core.env.now().since(began)));
        }
        progress.failure = pass.as_ref().map_or_else(|refusal| Some(refusal.clone()), Pass::failure);
        progress.is_only_damage_left = matches!(pass, Ok(Pass { failed: 0, unreadable: 1.., .. }));
        let Pass { found, failed, unreadable, why } = pass?;
        if let Some(refusal) = why
            && progress
                .reported
                .is_none_or(|at| core.env.now().since(at) >= times::RECODE_FAILURE_LOG_INTERVAL)
        {
            progress.reported = Some(core.env.now());
            tracing::warn!(%group, objects = failed, %refusal, "some objects cannot be rewritten with the new erasure code yet");
        }
        progress.is_written = if is_ending { found == 0 } else { failed + unreadable == 0 };
        if !progress.is_written {
            return progress.failure.clone().map_or(Ok(()), Err);
        }
    }
    let partition = group.as_partition().unwrap_or_default();
    let is_over = if is_ending {
        let has_members = advance_members(core, group);
        progress.wait = has_members.then_some(RecodeWait::Readers);
        has_members && !has_garbage(core, group, code).await?
    } else {
        progress.wait = Some(RecodeWait::Uploads);
        core.env.now().since(progress.known_since)
            >= core.options.disk_sizes.long_wait(times::FIRST_STRIPE_TIMEOUT)
            && moves::have_writers_ended(core, partition, progress.known_since).await
    };
    if is_over {
        core.confirm_leader(group, lead.term).await?;
        let ended = EndedPhase::Recode { partition, since: code.since, phase: code.phase };
        core.ask_root(root_op::EndPhases(vec![ended])).await?;
    }
    Ok(())
}

/// The result of one pass over all records of a partition.
#[derive(Default)]
struct Pass {
    /// Number of parts with the former erasure code, plus the number of damaged records.
    found: u64,
    /// Number of batches of parts whose rewrite has failed, plus the number of damaged records.
    failed: u64,
    /// The error of the first rewrite that failed.
    why: Option<Refusal>,
    /// Number of parts that keep the former places, because a repair has found them unreadable.
    unreadable: u64,
}

impl Pass {
    fn failure(&self) -> Option<Refusal> {
        let damaged = || ObjectError::Internal("the record of an object is damaged".into()).into();
        (self.failed > 0).then(|| self.why.clone().unwrap_or_else(damaged))
    }
}

/// Rewrites all parts of the partition that have the former erasure code.
async fn write_again(core: &Rc<Core>, group: GroupId, code: FormerCode) -> Result<Pass, Refusal> {
    check_disks(core, group)?;
    let mut pass = Pass::default();
    let mut left = stored_bytes(core, group).await?;
    let mut next = Some(references::first_page());
    while let Some(from) = next {
        let lead = core.lead(group)?;
        let is_former = |part: &Part| code.is_of(&part.placement);
        let Page { parts, bytes, damaged, next: following } =
            references::page(core, &lead, group, from, is_former, OnDamage::Skip).await?;
        // Damaged records count as found: they may refer to chunks in the former places, so these places must
        // not be released.
        pass.found += (parts.len() + damaged.len()) as u64;
        pass.failed += damaged.len() as u64;
        let mut of_records: Vec<(ChunkOwner, Vec<Part>)> = Vec::new();
        for (owner, part) in parts {
            if core.partitions.repairs.unreadable_attempts((group, part.object)) > 0 {
                wait_for_turn(core, group, code).await?;
                match Box::pin(give_new_places(core, group, &owner, &part)).await {
                    Ok(has_new_places) => pass.unreadable += u64::from(!has_new_places),
                    Err(refusal) => {
                        pass.failed += 1;
                        pass.why.get_or_insert(refusal);
                    }
                }
                continue;
            }
            match of_records.last_mut() {
                Some((last, parts)) if *last == owner && has_room(core, parts, &part) => parts.push(part),
                _ => of_records.push((owner, vec![part])),
            }
        }
        let written = stream::iter(of_records).map(async |(owner, parts)| {
            wait_for_turn(core, group, code).await?;
            let pacer = Pacer::begin(core, Class::Maintenance(Work::Rewrite));
            let written = write_parts(core, group, &owner, &parts, &pacer).await;
            pacer.pause().await;
            written
        });
        let mut written = pin!(written.buffer_unordered(AT_ONCE));
        let mut refusals = Vec::new();
        while let Some(written) = written.next().await {
            refusals.extend(written.err());
        }
        if !refusals.is_empty() {
            // Aborts the pass if no record can be rewritten at present. This is checked only after all
            // rewrites of the page have finished, because aborting earlier would cancel rewrites that hold
            // latches.
            wait_for_turn(core, group, code).await?;
        }
        for refusal in refusals {
            pass.failed += 1;
            pass.why.get_or_insert(refusal);
        }
        left = left.saturating_sub(bytes);
        core.partitions.progress.recoding.borrow_mut().insert(group, left);
        next = following;
    }
    Ok(pass)
}

/// Returns whether the batch `parts` has room for the part `next`.
fn has_room(core: &Core, parts: &[Part], next: &Part) -> bool {
    let limit = core.map.throttle().unwrap_or(u64::MAX);
    let bytes: u64 = parts.iter().chain([next]).map(|part| part.size).sum();
    parts.len() < PARTS_AT_ONCE && bytes <= BATCH_BYTES.min(limit.saturating_mul(BATCH_SECONDS))
}

/// Rewrites `parts`, which belong to one record, with the current erasure code.
pub(in crate::partition) async fn write_parts(
    core: &Rc<Core>,
    group: GroupId,
    owner: &ChunkOwner,
    parts: &[Part],
    pacer: &Pacer<'_>,
) -> Result<(), Refusal> {
    let coding = core.map.disks_for(group.as_partition().unwrap_or_default()).coding;
    let bytes_of = |part: &Part| part.size.div_ceil(u64::from(coding.k())) * u64::from(coding.n());
    // The bytes are charged to the write limit before the first await, so that the rewrite of another record
    // cannot use the same allowance.
    let mut unwritten: u64 = parts.iter().map(bytes_of).sum();
    core.map.write_limit.take(unwritten);
    let write = async |run: &[Part]| {
        let copy = copy_part(core, &run[0], [owner; 2], &[], Wanted::All, pacer).await;
        copy.inspect(|copy| unwritten -= bytes_of(copy)).map(BodyPart::Own)
    };
    let used = rewrite_parts(core, group, owner, parts.chunks(1), write).await;
    core.map.write_limit.give_back(unwritten);
    marks::reach(Mark::PartIsRecoded);
    count(&core.counters.bytes_recoded, used?.iter().filter_map(BodyPart::own).map(|part| part.size).sum());
    Ok(())
}

/// Waits while data moves are paused or throttled. Fails if the partition's former code is no longer `code`,
/// or if this core may not rewrite parts at present.
async fn wait_for_turn(core: &Rc<Core>, group: GroupId, code: FormerCode) -> Result<(), Refusal> {
    loop {
        if core.map.former_code(group.as_partition().unwrap_or_default()) != Some(code) {
            return Err(Refusal::NotLeader);
        }
        check_may_rewrite(core, group)?;
        if !core.map.topology().throttle.paused && core.map.may_write(core.env.now()) {
            return Ok(());
        }
        core.env.sleep(times::POLL_FAST).await;
    }
}

/// Whether chunks with the former code still have to be removed.
async fn has_garbage(core: &Rc<Core>, group: GroupId, code: FormerCode) -> Result<bool, Refusal> {
    let lead = core.lead(group)?;
    let garbage = rows::all_garbage();
    let mut scan = lead.view.scan(Bound::Included(garbage.start), Bound::Excluded(garbage.end));
    while let Some((_, record)) = next_row(core, group, &mut scan).await? {
        // A damaged row is skipped, because neither the row nor its chunks are ever removed.
        let Ok(record) = GarbageRecord::decode(&record) else { continue };
        if record.parts.iter().filter_map(BodyPart::own).any(|part| code.is_of(&part.placement)) {
            return Ok(true);
        }
        core.env.yield_if_needed().await;
    }
    Ok(false)
}

/// Returns the total size of all versions in a partition, in bytes.
async fn stored_bytes(core: &Rc<Core>, group: GroupId) -> Result<u64, Refusal> {
    let Lead { view, .. } = core.lead(group)?;
    let start = Bound::Included(RowKind::Usage.start());
    let mut scan = view.scan(start, Bound::Excluded(rows::after_usages()));
    let mut bytes = 0;
    while let Some((_, sums)) = next_row(core, group, &mut scan).await? {
        bytes += parse_sums(&sums).map(Usage::from).unwrap_or_default().bytes;
        core.env.yield_if_needed().await;
    }
    Ok(bytes)
}
