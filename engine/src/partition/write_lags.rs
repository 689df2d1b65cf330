//! Ensures that downtime before a write does not delay the expiry of that object under lifecycle rules.
//!
//! The *lag* of a write is how far the [running time](super::lock_clock) was behind the date of its version
//! or upload. Rules count whole days, so a partition stores one lag per day: the lag of the last write dated
//! on that day. The end of that day minus this lag gives a running time by which all of the day's writes had
//! happened.
//!
//! What must hold:
//! - The lag of each version and upload that a partition receives is recorded in the same batch, wherever its
//!   timestamp comes from.
//! - A lag makes the period of a rule end earlier only if the wall clock has reached the end of the period,
//!   and the partition has had a leader for the whole length of the period since the write.
//! - A day without a row has no lag. Losing a row is therefore safe: it can only delay an expiry.

use super::clock_jumps;
use super::lock_clock::{self, Times};
use super::scan::read_rows;
use crate::core::Core;
use crate::core::led_partitions::lock_clocks::WriteLags;
use crate::core::raft::groups::Lead;
use crate::net::message::Refusal;
use crate::records::lifecycle_rules::{Calendar, days_after};
use crate::records::manifest::{decode_number, encode_number};
use crate::records::rows::{self, RowKind};
use buckets_index::WriteBatch;
use buckets_ring::id::GroupId;
use std::ops::{Bound, Range};

/// The maximum number of days whose lags are kept. The earliest days are removed first.
const DAYS_MAX: usize = 4096;

/// Loads the lags and the jumps of a partition into memory, once per term. [`of_write`] and [`calendar`] can
/// use them afterwards.
pub(super) async fn load(core: &Core, lead: &Lead, group: GroupId) -> Result<(), Refusal> {
    clock_jumps::load(core, lead, group).await?;
    let all = &core.partitions.lock_clocks.write_lags;
    let is_loaded = || all.borrow().get(&group).is_some_and(|known| known.term >= lead.term);
    if is_loaded() {
        return Ok(());
    }
    let Range { start, end } = RowKind::WriteLag.all();
    let found = Box::pin(read_rows(core, lead, group, Bound::Included(start), &end, 2 * DAYS_MAX)).await?;
    let by_day = found.iter().filter_map(|(row, lag)| {
        Some((rows::parse_write_lag(row)?, decode_number("lag of writes", lag).unwrap_or(0)))
    });
    // Another task may have loaded and changed the lags in the meantime, and its changes must not be
    // overwritten.
    if !is_loaded() {
        all.borrow_mut().insert(group, WriteLags { term: lead.term, by_day: by_day.collect() });
    }
    Ok(())
}

/// Records the lag of a version or an upload that `batch` adds with the timestamp `written_unix_ms`.
pub(super) async fn note(
    batch: &mut WriteBatch,
    core: &Core,
    lead: &Lead,
    group: GroupId,
    written_unix_ms: u64,
) -> Result<(), Refusal> {
    if !lock_clock::is_started(core, lead, group).await? {
        return Ok(());
    }
    load(core, lead, group).await?;
    let times = Times::read(core, lead, group).await?;
    // The date may have been set back since the last check, and a later jump must be measured from there.
    clock_jumps::with_newest(core, lead, group, times, |_| ());
    let lag_ms = times.lag_ms(core, written_unix_ms);
    let mut all = core.partitions.lock_clocks.write_lags.borrow_mut();
    let lags = all.get_mut(&group).filter(|lags| lags.term == lead.term).ok_or(Refusal::NotLeader)?;
    let day = days_after(written_unix_ms, 0, core.options.day_ms);
    if !lags.by_day.contains_key(&day) {
        if lag_ms == 0 {
            return Ok(());
        }
        if lags.by_day.len() >= DAYS_MAX
            && let Some((earliest, _)) = lags.by_day.pop_first()
        {
            batch.delete(rows::write_lag(earliest));
        }
    }
    // Memory is updated before the commit, because the new lag is valid for the day's earlier writes even if
    // the batch fails.
    lags.by_day.insert(day, lag_ms);
    batch.put(rows::write_lag(day), encode_number(lag_ms));
    Ok(())
}

/// Returns the lag that is recorded for the day of `written_unix_ms`, in milliseconds, or 0 if that day has
/// none.
pub(super) fn of_write(core: &Core, lead: &Lead, group: GroupId, written_unix_ms: u64) -> u64 {
    let all = core.partitions.lock_clocks.write_lags.borrow();
    let lags = all.get(&group).filter(|lags| lags.term == lead.term);
    let day = days_after(written_unix_ms, 0, core.options.day_ms);
    lags.and_then(|lags| lags.by_day.get(&day).copied()).unwrap_or(0)
}

/// Returns the calendar by which the days of lifecycle rules are counted for a write with this timestamp.
pub(super) fn calendar(
    core: &Core,
    lead: &Lead,
    group: GroupId,
    times: Times,
    written_unix_ms: u64,
) -> Calendar {
    let lag_ms = of_write(core, lead, group, written_unix_ms);
    let jumped_ms = clock_jumps::since_write_ms(core, lead, group, times, written_unix_ms);
    // No leader sees the jump of a clock that is corrected while the node is stopped. So even without a known
    // jump, the days of a rule end no earlier than a default retention of the same length.
    let delay_ms = times.expiry_ahead_ms(lag_ms).min(jumped_ms).max(times.delay_ms(lag_ms));
    Calendar { credit_ms: times.credit_ms(lag_ms), delay_ms, ..Calendar::new(core.options.day_ms) }
}
