//! Repairs parts in the order that a hard disk requests. This is the leader's side of
//! [`crate::disks::repair_order`].
//!
//! What must hold: only the repair rows determine which parts are repaired. A requested order affects only
//! the timing of those repairs, and expires unless it is renewed.

use super::{kept_chunks, without_disks};
use crate::core::Core;
use crate::map::DiskIndex;
use crate::net::message::results::NextPage;
use crate::net::message::{Answer, Refusal, Request, TypedRequest, answer, request};
use crate::partition::ops::{list_intact, list_layer};
use crate::partition::rewrite::part_replacement;
use crate::partition::scan::read_repair;
use crate::times;
use buckets_ring::id::{GroupId, ObjectId};
use std::rc::Rc;

/// Sends a request to the leader of a partition. The known leader is tried first, then the other voters, which
/// reject the request unless they are the leader. `request` is called with the disk of the replica that is
/// asked.
pub(crate) async fn ask_leader_among_voters<Q: TypedRequest<Message = Request>>(
    core: &Rc<Core>,
    group: GroupId,
    request: impl Fn(DiskIndex) -> Q,
) -> Result<Q::Result, Refusal> {
    let leader = core.leading_core(group).map(|(_, disk)| disk);
    let mut voters = core.map.possible_voters(group);
    voters.retain(|voter| core.map.is_readable(*voter));
    voters.sort_by_key(|voter| Some(*voter) != leader);
    let mut failure = Refusal::NotLeader;
    for replica in voters {
        match ask_replica(core, group, replica, request(replica)).await {
            Err(Refusal::NotLeader) => {}
            answer @ (Ok(_) | Err(Refusal::Object(_))) => return answer,
            Err(refusal) => failure = refusal,
        }
    }
    Err(failure)
}

/// Sends a request to the replica of `group` on the disk `replica`, which may belong to any node.
pub(crate) async fn ask_replica<Q: TypedRequest<Message = Request>>(
    core: &Rc<Core>,
    group: GroupId,
    replica: DiskIndex,
    request: Q,
) -> Result<Q::Result, Refusal> {
    let to = core.map.core_of_replica(group, replica).ok_or(Refusal::NotLeader)?;
    // Even a local request needs a timeout, because the replica's disk may hang.
    core.env.timeout(times::REQUEST_TIMEOUT, core.ask_at(to, request)).await.ok_or(Refusal::Unknown)?
}

/// Serves a request about repairs or damage on the core of this node that has the replica of `group` on the
/// disk `replica`.
pub(crate) async fn serve_on_replica(
    core: &Rc<Core>,
    group: GroupId,
    replica: DiskIndex,
    request: Request,
) -> Answer {
    let there = core.map.own_core_of_replica(group, replica).ok_or(Refusal::NotLeader)?;
    core.call(there, async move |core| serve(core, request).await).await?
}

async fn serve(core: &Rc<Core>, request: Request) -> Answer {
    let repairs = &core.partitions.repairs;
    answer! { match request: Request in request {
        AwaitRepairRows { group } => {
            core.lead(group)?;
            Ok(!repairs.are_rows_coming(group, core.env.now()))
        },
        RepairNext { group, objects } => repair_next(core, group, objects).await,
        EndRepairOrder { group } => {
            core.lead(group)?;
            repairs.end_order(group);
            Ok(true)
        },
        CheckWithout { group, gone, from, .. } => {
            without_disks::check_page(core, group, &gone, from).await.map(NextPage)
        },
        CheckKeptChunks { group, disk, from, .. } => {
            kept_chunks::check_page(core, group, disk, from).await.map(NextPage)
        },
        IsAnyDamaged { group, objects, .. } => kept_chunks::is_any_damaged(core, group, &objects).await,
        MendPart { group, owner, former, part, .. } => {
            Box::pin(part_replacement::replace(core, group, &owner, former, part.part)).await
        },
        ListIntact { group, bucket, rows: Some(rows), after, max_keys, .. } => {
            Box::pin(list_layer::run_intact(core, group, (bucket, rows), after, max_keys)).await
        },
        ListIntact { group, bucket, rows: None, after, after_version, max_keys, .. } => {
            let after = after.map(|key| (key, after_version));
            Box::pin(list_intact::run(core, group, bucket, after, max_keys)).await
        },
    } else {
        _ => unreachable!("not a request about repairs or damage"),
    } }
}

/// Schedules `objects` as the next parts to repair. Fails with `Overloaded` if more urgent parts keep the
/// core busy, so that the other partitions in the disk's repair order do not wait for this one.
async fn repair_next(core: &Rc<Core>, group: GroupId, objects: Vec<ObjectId>) -> Result<bool, Refusal> {
    let repairs = &core.partitions.repairs;
    let lead = core.lead(group)?;
    let lost_chunks = core.map.lost_places(group.as_partition().unwrap_or_default());
    repairs.follow_order(group, lost_chunks, core.env.now());
    if objects.is_empty() {
        return Ok(true);
    }
    let mut found = Vec::new();
    for object in objects {
        found.extend(read_repair(core, &lead, group, object).await?.map(|record| (object, record.work)));
        core.env.yield_if_needed().await;
    }
    if core.env.timeout(times::POLL, repairs.until_named_have_begun(group)).await.is_none() {
        return if repairs.has_more_urgent(lost_chunks) { Err(Refusal::Overloaded) } else { Ok(false) };
    }
    repairs.name_next(group, found);
    Ok(true)
}

/// Holds back the repairs of a partition if a hard disk is about to request its parts in a specific order.
pub(super) fn expect_order(core: &Core, group: GroupId) {
    let partition = group.as_partition().unwrap_or_default();
    if core.options.hard_disks && core.map.is_ordered(partition, core.env.unix_millis()) {
        core.partitions.repairs.follow_order(group, core.map.lost_places(partition), core.env.now());
    }
}

/// Records that a page of repair rows is being added for a new disk. Only the first page holds back repairs,
/// so that in a long scan the parts found so far are repaired while the scan continues.
pub(super) fn note_listing(core: &Core, group: GroupId) {
    let repairs = &core.partitions.repairs;
    let now = core.env.now();
    if !repairs.are_rows_coming(group, now) {
        expect_order(core, group);
    }
    repairs.set_rows_coming(group, Some(now.after(times::REPAIR_ORDER_LEASE)));
}
