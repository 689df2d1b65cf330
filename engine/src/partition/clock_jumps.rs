//! Ensures that an object which was written while the clock was behind gets all the days of a lifecycle rule.
//!
//! When the date jumps ahead, for example because NTP sets the clock of a board without a battery, any earlier
//! write may have a date that is too early. The periods of these writes are measured by the
//! [running time](super::lock_clock), even after the wall clock is trusted again.
//!
//! What must hold:
//! - A jump only delays an expiry, and by no more than the length of the jump. So counting a jump twice, or
//!   for too many writes, is safe.
//! - A leader notices a jump before it expires anything, and stores the jump within a minute or when its node
//!   stops. A new leader also notices a jump that the wall clock of its node has made during the last day.

use super::lock_clock::{self, JUMP_MS, Times};
use super::scan::read_row;
use crate::core::Core;
use crate::core::led_partitions::lock_clocks::ClockJumps;
use crate::core::raft::groups::Lead;
use crate::net::message::Refusal;
use crate::records::format_level::LEVEL_OF_JUMPS;
use crate::records::lifecycle_rules::days_after;
use crate::records::rows::RowKind;
use crate::times;
use buckets_index::WriteBatch;
use buckets_ring::id::GroupId;
use bytes::Bytes;
use futures::future::join_all;
use std::collections::BTreeMap;
use std::rc::Rc;

/// The maximum number of days for which a partition keeps a jump. The two earliest days are merged first.
const DAYS_MAX: usize = 256;

/// Loads the jumps of a partition into memory, once per term.
pub(super) async fn load(core: &Core, lead: &Lead, group: GroupId) -> Result<(), Refusal> {
    let clocks = &core.partitions.lock_clocks;
    let is_loaded = || clocks.jumps.borrow().get(&group).is_some_and(|known| known.term >= lead.term);
    if is_loaded() {
        return Ok(());
    }
    let row = Box::pin(read_row(core, &lead.view, group, &RowKind::ClockJumps.start())).await?;
    let least_unix_ms = lock_clock::least_unix_ms(core, lead, group).await?;
    // The date is first compared with what it would be without a recent jump of the wall clock. The wall
    // clock is often set seconds after a start, before any leader has looked at it.
    let ahead_ms =
        least_unix_ms.saturating_sub(core.env.now().0 / 1_000_000).max(clocks.usual_ahead_ms.get());
    // Another task may have loaded the jumps and added a jump in the meantime.
    if !is_loaded() {
        let by_day = decode(&row.unwrap_or_default());
        let jumps = ClockJumps { term: lead.term, by_day, ahead_ms, is_stored: true };
        clocks.jumps.borrow_mut().insert(group, jumps);
    }
    Ok(())
}

/// Returns the total length in milliseconds of the jumps that may have followed a write with this timestamp.
/// [`load`] must have been called in this term, because the result is `u64::MAX` otherwise.
pub(super) fn since_write_ms(
    core: &Core,
    lead: &Lead,
    group: GroupId,
    times: Times,
    written_unix_ms: u64,
) -> u64 {
    let day = days_after(written_unix_ms, 0, core.options.day_ms);
    let sum =
        |jumps: &mut ClockJumps| jumps.by_day.range(day..).map(|(_, ms)| *ms).fold(0, u64::saturating_add);
    with_newest(core, lead, group, times, sum).unwrap_or(u64::MAX)
}

/// Looks for a new jump, and stores the jumps of a partition if they have changed.
pub(super) async fn store(core: &Rc<Core>, group: GroupId) -> Result<(), Refusal> {
    let lead = core.lead(group)?;
    if !lock_clock::is_started(core, &lead, group).await? {
        return Ok(());
    }
    load(core, &lead, group).await?;
    let times = Times::read(core, &lead, group).await?;
    let unstored = |jumps: &mut ClockJumps| (!jumps.is_stored).then(|| encode(&jumps.by_day));
    if let Some(Some(row)) = with_newest(core, &lead, group, times, unstored)
        && core.map.topology().level >= LEVEL_OF_JUMPS
    {
        let mut batch = WriteBatch::new();
        batch.put(RowKind::ClockJumps.start(), row.clone());
        core.propose(group, lead.term, batch).await?;
        if let Some(jumps) = core.partitions.lock_clocks.jumps.borrow_mut().get_mut(&group) {
            jumps.is_stored = encode(&jumps.by_day) == row;
        }
    }
    Ok(())
}

/// Stores the jumps of all partitions that this core leads, before the node stops.
pub(crate) async fn store_clock_jumps(core: &Rc<Core>) {
    let store_one = async |group| {
        core.attempted("store the jumps of the clock", group, store(core, group).await);
    };
    core.env.timeout(times::QUESTION_TIMEOUT, join_all(core.led_groups().into_iter().map(store_one))).await;
}

/// Records a jump if `times` shows one, and then calls `look` on the jumps of the partition. Returns `None`
/// if the jumps were not loaded in this term.
pub(super) fn with_newest<T>(
    core: &Core,
    lead: &Lead,
    group: GroupId,
    times: Times,
    look: impl FnOnce(&mut ClockJumps) -> T,
) -> Option<T> {
    let mut all = core.partitions.lock_clocks.jumps.borrow_mut();
    let jumps = all.get_mut(&group).filter(|jumps| jumps.term == lead.term)?;
    let jump_ms = times.date_ahead_ms.saturating_sub(jumps.ahead_ms);
    jumps.ahead_ms = times.date_ahead_ms;
    if jump_ms >= JUMP_MS {
        let day = days_after(times.date.saturating_sub(jump_ms), 0, core.options.day_ms);
        add(&mut jumps.by_day, day, jump_ms);
        jumps.is_stored = false;
    }
    Some(look(jumps))
}

fn add(by_day: &mut BTreeMap<u64, u64>, day: u64, jump_ms: u64) {
    let total_ms = by_day.entry(day).or_default();
    *total_ms = total_ms.saturating_add(jump_ms);
    if by_day.len() > DAYS_MAX
        && let Some((_, earliest_ms)) = by_day.pop_first()
        && let Some(next_ms) = by_day.values_mut().next()
    {
        *next_ms = next_ms.saturating_add(earliest_ms);
    }
}

fn encode(by_day: &BTreeMap<u64, u64>) -> Bytes {
    by_day.iter().flat_map(|(day, ms)| [day.to_le_bytes(), ms.to_le_bytes()]).flatten().collect()
}

fn decode(row: &[u8]) -> BTreeMap<u64, u64> {
    let pairs = row.as_chunks::<8>().0.as_chunks::<2>().0;
    pairs.iter().map(|[day, ms]| (u64::from_le_bytes(*day), u64::from_le_bytes(*ms))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_takes_no_jump_from_an_early_write() {
        let mut by_day = BTreeMap::new();
        (1..=300).for_each(|day| add(&mut by_day, day, 10));
        assert_eq!(by_day.len(), DAYS_MAX);
        for day in 1..=300 {
            assert!(by_day.range(day..).map(|(_, ms)| ms).sum::<u64>() >= 10 * (301 - day), "{day}");
        }
        assert_eq!(decode(&encode(&by_day)), by_day);
    }
}
