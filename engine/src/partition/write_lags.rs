//! Frees the days of lifecycle rules of the time that the lock clock had lost before a write.
//!
//! The *lag* of a write is how far the [running time](super::lock_clock) was behind the date of its version or upload. Rules count whole days,
//! so a partition stores one lag for each day: that of the last write which is dated on it. The end of that day, less the lag, is therefore a
//! running time after all its writes.
//!
//! What must hold:
//! - Each version and upload that a partition gets is noted in its own batch, wherever its time comes from.
//! - A lag ends the days of a rule only when the wall clock says so, and the partition has been led for as many days since the write.
//! - A day without a row has no lag, so it is always safe to lose one.

use super::lock_clock::{self, Times};
use super::scan::read_rows;
use crate::core::Core;
use crate::core::groups::Lead;
use crate::core::lock_clocks::WriteLags;
use crate::net::message::Refusal;
use crate::records::format_level::LEVEL_OF_LAGS;
use crate::records::lifecycle_rules::days_after;
use crate::records::manifest::{decode_number, encode_number};
use crate::records::rows::{self, RowKind};
use buckets_index::WriteBatch;
use buckets_ring::id::GroupId;
use std::ops::{Bound, Range};

/// The lags of so many days are kept. Those of the earliest days are removed first.
const DAYS_MAX: usize = 4096;

/// Reads the lags of a partition, once in each term. [`of_write`] knows them afterwards.
pub(super) async fn load(core: &Core, lead: &Lead, group: GroupId) -> Result<(), Refusal> {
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
    // Another task may have loaded and changed them meanwhile.
    if !is_loaded() {
        all.borrow_mut().insert(group, WriteLags { term: lead.term, by_day: by_day.collect() });
    }
    Ok(())
}

/// Notes that a batch adds a version or an upload with this time.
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
    let lag_ms = Times::read(core, lead, group).await?.lag_ms(core, written_unix_ms);
    let mut all = core.partitions.lock_clocks.write_lags.borrow_mut();
    let lags = all.get_mut(&group).filter(|lags| lags.term == lead.term).ok_or(Refusal::NotLeader)?;
    let day = days_after(written_unix_ms, 0, core.options.day_ms);
    if !lags.by_day.contains_key(&day) {
        if lag_ms == 0 || core.map.topology().level < LEVEL_OF_LAGS {
            return Ok(());
        }
        if lags.by_day.len() >= DAYS_MAX
            && let Some((earliest, _)) = lags.by_day.pop_first()
        {
            batch.delete(rows::write_lag(earliest));
        }
    }
    // This is right for the earlier writes of the day also if the batch fails.
    lags.by_day.insert(day, lag_ms);
    batch.put(rows::write_lag(day), encode_number(lag_ms));
    Ok(())
}

/// The lag of a write with this time, in milliseconds.
pub(super) fn of_write(core: &Core, lead: &Lead, group: GroupId, written_unix_ms: u64) -> u64 {
    let all = core.partitions.lock_clocks.write_lags.borrow();
    let lags = all.get(&group).filter(|lags| lags.term == lead.term);
    let day = days_after(written_unix_ms, 0, core.options.day_ms);
    lags.and_then(|lags| lags.by_day.get(&day).copied()).unwrap_or(0)
}
