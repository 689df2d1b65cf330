//! Moves bodies to the location that their storage class specifies: between sets, to tiers and back, and from
//! the server that a bucket is migrated from.
//!
//! What must hold:
//! - A `ToMove` row only requests that a record be examined. The row is removed under the key's latch, after
//!   exactly that record was found in the right location. So a row can be added at any time, and any step can
//!   be repeated.
//! - Parts move in their stored form, so no object's encryption key is needed. Only parts from a migration
//!   source are encrypted or compressed on the way.
//! - After a body has moved, its borrowers are asked to examine their records too, because a copy may have
//!   another storage class.
//! - The rows form one queue for each remote store, and one for moves between disks. On each core, one task
//!   works on each queue. So a slow remote store delays no other store, and a body is never erased from a
//!   tier while it is being written.

mod erasing;
mod examine;
mod pieces;
mod to_disks;
mod to_tier;

use crate::api::{CopyForm, RemoteId, ReservedSpace};
use crate::core::Core;
use crate::net::message::Refusal;
use crate::partition::classes::Location;
use crate::partition::scan::{Row, read_page};
use crate::records::manifest::BodyPart;
use crate::records::rows::{Queued, RowKind};
use crate::stats::report::work;
use crate::times;
use buckets_ring::id::{GroupId, ObjectId};
use bytes::Bytes;
use examine::{Misplaced, examine};
use futures::future::OptionFuture;
use futures::{StreamExt, stream};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

/// Number of rows of one partition that are examined before the next partition is served.
const PAGE_ROWS: usize = 256;
/// Number of records that are examined concurrently, and number of small bodies that move concurrently.
const SMALL_AT_ONCE: usize = 32;
/// Number of large bodies, or of packs of small bodies for a tier, that move concurrently.
const LARGE_AT_ONCE: usize = 4;
/// Bodies of at most this many bytes are combined into packs when they move to a tier.
const SMALL_BYTES_MAX: u64 = 1 << 20;
/// Maximum number of times that a record is examined in a row. A body may have to be fetched from a migration
/// source, then moved to the location of its class, and finally confirmed to be there.
const LOOKS_MAX: usize = 3;
/// Limit on the number of parts that are kept in memory for the records of one page. Further records wait for
/// the next round.
const PAGE_PARTS_MAX: usize = 50_000;

/// Starts the worker that processes the relocation queues of the partitions that this core leads.
pub(crate) fn relocate_bodies(core: &Rc<Core>) {
    let busy: Rc<RefCell<BTreeSet<Option<RemoteId>>>> = Rc::default();
    let mut last = core.env.now();
    core.work_every("storage classes", times::POLL, async move |core| {
        let topology = core.map.topology();
        let known = core.known_remotes();
        let is_in_use = !known.stores.is_empty() || !topology.groups.keyless.is_empty();
        // If no remote store or class location is in use, the only rows are for classes that were removed, so
        // the queues are checked less often.
        if !is_in_use && core.env.now().since(last) < times::HOUSEKEEPING_INTERVAL {
            return;
        }
        last = core.env.now();
        let draining = known.stores.values().filter(|remote| remote.record.is_draining);
        let mut queues: BTreeSet<_> = draining.map(|remote| Some(remote.id())).collect();
        for group in core.led_groups() {
            // An error is ignored: if this core no longer leads the partition, the next leader finds the due
            // rows.
            queues.extend(due_queues(core, group).await.unwrap_or_default());
        }
        for queue in queues.into_iter().filter(|queue| busy.borrow_mut().insert(*queue)) {
            let of_task = core.clone();
            let busy = busy.clone();
            core.spawn_part_of_step(async move {
                if !work_on(&of_task, queue).await {
                    of_task.env.sleep(times::REMOTE_INTERVAL).await;
                }
                busy.borrow_mut().remove(&queue);
            });
        }
    });
}

/// Returns the queues of a partition that contain due rows.
async fn due_queues(core: &Core, group: GroupId) -> Result<Vec<Option<RemoteId>>, Refusal> {
    let lead = core.lead(group)?;
    let mut due = Vec::new();
    for kind in [RowKind::ToMove, RowKind::ToErase] {
        let mut rest = kind.all();
        while let Some((row, _)) = read_page(core, &lead, group, rest.clone(), 1).await?.0.pop()
            && let Some(first) = Queued::parse(&row)
        {
            due.extend((first.due_unix_ms <= core.wall_unix_ms()).then_some(first.queue));
            rest.start =
                Queued { due_unix_ms: u64::MAX, id: ObjectId::from_bytes([0xff; 16]), ..first }.row(kind);
        }
    }
    Ok(due)
}

/// Processes the due rows of a queue. Returns false if the next round should wait.
async fn work_on(core: &Rc<Core>, queue: Option<RemoteId>) -> bool {
    let remote = queue.and_then(|id| core.known_remotes().stores.get(&id).cloned());
    if let Some(tier) = remote.as_ref().filter(|remote| remote.record.is_abandoned) {
        for group in core.led_groups() {
            let forgotten = erasing::erase_due(core, group, tier.id()).await;
            core.attempted("give up the deletions in a tier", group, forgotten);
        }
        return false;
    }
    if core.map.topology().throttle.paused || remote.as_ref().is_some_and(|remote| remote.keeps_failing()) {
        return false;
    }
    let is_draining = remote.as_ref().is_some_and(|remote| remote.record.is_draining);
    // Restored objects wait in the queue for their return to the tier. If the tier is being emptied, all rows
    // count as due, so that these objects lose the tier's storage class at once.
    let due_unix_ms = if is_draining { u64::MAX } else { core.wall_unix_ms() };
    let rows = Queued::due(RowKind::ToMove, queue, due_unix_ms);
    let mut next: BTreeMap<GroupId, Bytes> =
        core.led_groups().into_iter().map(|group| (group, rows.start.clone())).collect();
    let mut failures = Vec::new();
    while !next.is_empty()
        && !core.map.topology().throttle.paused
        && !remote.as_ref().is_some_and(|remote| remote.keeps_failing())
    {
        for (group, from) in std::mem::take(&mut next) {
            let page = async {
                // Bodies that are no longer needed are erased from the tier first, independently of the
                // moves. If the tier is full, moves may fail until erasing has freed space.
                let erased =
                    OptionFuture::from(queue.map(|remote| erasing::erase_due(core, group, remote))).await;
                let lead = core.lead(group)?;
                let (mut page, after) =
                    read_page(core, &lead, group, from.clone()..rows.end.clone(), PAGE_ROWS).await?;
                next.extend(after.map(|after| (group, after)));
                // Restores have due time 0, and are added to every later page so that they need not wait for
                // the end of a long round.
                let urgent = Queued::due(RowKind::ToMove, queue, 0);
                if from >= urgent.end {
                    page.extend(read_page(core, &lead, group, urgent, PAGE_ROWS).await?.0);
                }
                relocate_page(core, group, page).await.and(erased.unwrap_or(Ok(())))
            };
            failures.extend(page.await.err().filter(|refusal| !matches!(refusal, Refusal::NotLeader)));
            failures.truncate(1);
        }
    }
    if let Some(remote) = queue
        && is_draining
    {
        for group in core.led_groups() {
            failures.extend(examine::ask_all_to_leave(core, group, remote).await.err());
        }
    }
    let lacked_space = remote.as_ref().is_some_and(|remote| remote.take_lacked_space());
    let name = remote.map_or_else(String::new, |remote| remote.record.name.clone());
    core.attempted(work::RELOCATE, name, failures.pop().map_or(Ok(()), Err)).is_some()
        && !is_draining
        && !lacked_space
}

/// Reserves space for a body that is copied from a remote store. Returns `None` if the body has to wait for
/// space. Space is reserved for all parts at once, because a partial copy does not allow the original to be
/// freed.
fn reserve_space(core: &Core, body: &Misplaced, form: CopyForm) -> Option<ReservedSpace> {
    let parts = || body.parts.iter().flatten();
    let plain_bytes: u64 = parts().map(BodyPart::body_len).sum();
    let bytes = match form {
        CopyForm::Plain => plain_bytes,
        CopyForm::Compressed { bytes } => bytes.min(plain_bytes),
    };
    let known = core.known_remotes();
    match parts().find_map(BodyPart::remote).and_then(|id| known.stores.get(&id)) {
        Some(source) => source.reserve_space(core, bytes),
        None => Some(Box::new(())),
    }
}

/// Moves the bodies that one page of rows names. Processes all rows even if some fail, and then returns the
/// first error.
async fn relocate_page(core: &Rc<Core>, group: GroupId, mut rows: Vec<Row>) -> Result<(), Refusal> {
    let mut failure = None;
    for _ in 0..LOOKS_MAX {
        if rows.is_empty() {
            break;
        }
        // Refreshes the root state, because a storage class that this node does not know yet would be treated
        // as having no location.
        core.refresh_root().await?;
        let looks = stream::iter(std::mem::take(&mut rows)).map(|row| examine(core, group, row));
        let mut packs = BTreeMap::<RemoteId, Vec<Misplaced>>::new();
        let mut small = Vec::new();
        let mut large = Vec::new();
        let mut seen = BTreeSet::new();
        let mut parts = 0;
        let mut looks = looks.buffer_unordered(SMALL_AT_ONCE);
        while let Some(look) = looks.next().await {
            let has_room = parts < PAGE_PARTS_MAX;
            parts += look.iter().flatten().map(|found| found.manifest.parts().len()).sum::<usize>();
            match look {
                Ok(None) => {}
                Ok(Some(_)) if !has_room => {}
                // A record may have several rows, but must be moved only once per iteration. So this extra
                // row is examined again in the next iteration.
                Ok(Some(found))
                    if !seen.insert((found.owner.bucket, found.owner.key.clone(), found.owner.version)) =>
                {
                    rows.push(found.row)
                }
                Ok(Some(found)) => match (&found.target, found.manifest.size <= SMALL_BYTES_MAX) {
                    (Location::Tier(remote), true) => packs.entry(*remote).or_default().push(found),
                    (_, true) => small.push(vec![found]),
                    (_, false) => large.push(vec![found]),
                },
                Err(refusal) => failure = failure.or(Some(refusal)),
            }
        }
        large.extend(packs.into_values().flat_map(|bodies| to_tier::packs_of(core, bodies)));
        for (moves, at_once) in [(small, SMALL_AT_ONCE), (large, LARGE_AT_ONCE)] {
            let moves = stream::iter(moves).map(async |bodies: Vec<Misplaced>| {
                let form = to_disks::form_of_copy(core, &bodies[0]).await?;
                let Some(_space) = reserve_space(core, &bodies[0], form) else { return Ok(Vec::new()) };
                match bodies[0].target {
                    Location::Tier(remote) => to_tier::move_readable(core, group, remote, &bodies).await?,
                    _ if bodies[0].owner.upload.is_some() => {
                        to_disks::move_upload(core, group, &bodies[0]).await?
                    }
                    _ => to_disks::move_body(core, group, &bodies[0], form).await?,
                }
                Ok(bodies)
            });
            for moved in moves.buffer_unordered(at_once).collect::<Vec<Result<_, Refusal>>>().await {
                match moved {
                    Ok(bodies) => rows.extend(bodies.into_iter().map(|body| body.row)),
                    Err(refusal) => failure = failure.or(Some(refusal)),
                }
            }
        }
    }
    failure.map_or(Ok(()), Err)
}
