//! Keeps the notifications that their target cannot store, until an operator sends them again or discards
//! them. Such a notification would otherwise hold up the later notifications of its key forever.
//!
//! What must hold:
//! - A notification leaves its queue and is set aside in one batch, and returns in one batch.
//! - The leader's count of these rows changes only after the leader has counted the rows of earlier terms.
//!   Nothing else would correct a wrong count, because no worker reads the rows.

use super::scan::read_rows;
use crate::api::Release;
use crate::core::Core;
use crate::core::led_partitions::event_queue::{EventWork, SET_ASIDE_QUEUE};
use crate::core::led_partitions::latches::KeyLatch;
use crate::net::message::Refusal;
use crate::net::message::results::ReleasedEvents;
use crate::records::format_level::SET_ASIDE_EVENTS;
use crate::records::rows;
use crate::times;
use buckets_index::WriteBatch;
use buckets_ring::id::GroupId;
use bytes::Bytes;
use std::ops::Bound;
use std::rc::Rc;

/// The most notifications that one request releases.
const RELEASED_AT_ONCE: usize = 100;

/// Returns the latch that a task holds from numbering new notifications until they are committed. Without the
/// latch, the rows of two tasks could be committed against the order of their numbers.
pub(super) async fn lock_numbering(core: &Core, group: GroupId) -> KeyLatch {
    core.partitions.latches.lock(group, rows::all_events().start).await
}

/// Moves a row out of the queue of `target`. Returns false if the row has to stay in the queue for now.
pub(super) async fn add(
    core: &Rc<Core>,
    group: GroupId,
    term: u64,
    target: &str,
    (row, record): (Bytes, Bytes),
) -> Result<bool, Refusal> {
    let events = &core.partitions.events;
    if SET_ASIDE_EVENTS.check(&core.map.topology()).is_err() || !events.is_counted(group, term) {
        return Ok(false);
    }
    let mut batch = WriteBatch::new();
    batch.delete(row);
    batch.put(
        rows::notification(&format!("{SET_ASIDE_QUEUE}{target}"), events.next_change(group, term)),
        record,
    );
    match core.propose(group, term, batch).await {
        Err(Refusal::Overloaded) => return Ok(false),
        done => done?,
    };
    let work = EventWork::Notify(target.to_owned());
    events.removed(group, &work, 1);
    events.change_set_aside(group, term, &work, |count| count + 1);
    Ok(true)
}

/// Releases the oldest notifications of `target` that are set aside. `until` is the number of the last row to
/// release, or `None` for all rows that exist now. The limit ends a series of requests even if the target
/// refuses the same notifications again.
pub(super) async fn release(
    core: &Rc<Core>,
    group: GroupId,
    target: &str,
    how: Release,
    until: Option<u128>,
) -> Result<ReleasedEvents, Refusal> {
    let queue = format!("{SET_ASIDE_QUEUE}{target}");
    let start = rows::notifications(&queue).start;
    let _numbering = core
        .env
        .timeout(times::LATCH_TIMEOUT, lock_numbering(core, group))
        .await
        .ok_or(Refusal::Overloaded)?;
    let lead = core.lead(group)?;
    let events = &core.partitions.events;
    // The caller has counted the rows, so a missing count means that a new term has begun since.
    if !events.is_counted(group, lead.term) {
        return Err(Refusal::NotLeader);
    }
    let until = until.unwrap_or_else(|| events.last_change(group, lead.term));
    let end = rows::notification(&queue, until.saturating_add(1));
    let found = read_rows(core, &lead, group, Bound::Included(start), &end, RELEASED_AT_ONCE).await?;
    if found.is_empty() {
        core.confirm_leader(group, lead.term).await?;
        return Ok(ReleasedEvents { count: 0, until });
    }
    // Numbers can be assigned only while this core still leads in the term.
    if core.leader_term(group) != Some(lead.term) {
        return Err(Refusal::NotLeader);
    }
    let mut batch = WriteBatch::new();
    let mut released = 0;
    for (row, record) in found {
        if batch.bytes() >= core.limits.proposal_bytes {
            break;
        }
        batch.delete(row);
        if how == Release::Resend {
            batch.put(rows::notification(target, events.next_change(group, lead.term)), record);
        }
        released += 1;
    }
    core.propose(group, lead.term, batch).await?;
    let work = EventWork::Notify(target.to_owned());
    events.change_set_aside(group, lead.term, &work, |count| count.saturating_sub(released));
    if how == Release::Resend {
        events.added(group, &work, released, core.env.now());
    }
    Ok(ReleasedEvents { count: released as u64, until })
}
