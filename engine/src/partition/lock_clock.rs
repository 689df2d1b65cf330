//! The lock clock of a partition, which determines when locks and objects expire.
//!
//! What must hold:
//! - The lock clock runs at most 1/8 faster than real time, whatever the wall clocks of the nodes show. It
//!   stops while the partition has no leader, which can make locks last longer, but never shorter.
//! - The lock clock goes back only if it started during a jump of the wall clock, and the same leader sees
//!   that jump undone. Otherwise a lock clock that started ahead of real time stays ahead. New versions are
//!   then dated ahead too, and expire later.
//! - An object expires only when both the lock clock and the wall clock have reached its expiry, because
//!   either clock may be ahead. As an exception, a wall clock that has not jumped for `STEADY_DAYS` is
//!   trusted alone for the dates of rules: see `Times::expiry`. The days of a rule get no such trust, because
//!   a wall clock that is right now may have been behind at the write.
//! - Downtime cannot be told apart from a wall clock that jumped ahead. So the lock clock does not skip
//!   downtime, and has to catch up before it reaches an explicit date.
//! - A duration may end before the lock clock has caught up, once the partition has had a leader for the
//!   whole duration. The *running time* measures this: it is the lock clock minus the time that it gained by
//!   catching up. A write stores its *lag*, which is how far the running time was behind the write's date.
//!   See [`super::write_lags`] and [`super::lock`].
//! - The stored clock may be behind the clock in memory, which only makes locks last longer.

use super::scan::read_record;
use crate::api::ObjectError;
use crate::core::Core;
use crate::core::led_partitions::lock_clocks::LockClock;
use crate::core::raft::groups::Lead;
use crate::net::message::Refusal;
use crate::records::manifest::{decode_numbers, encode_numbers};
use crate::records::rows;
use crate::times;
use buckets_index::WriteBatch;
use buckets_ring::id::GroupId;
use futures::future::join_all;
use std::rc::Rc;
use std::time::Duration;

/// How many times a day the lock clock is stored. A new leader continues from the stored value.
const STORED_PER_DAY: u64 = 288;

/// The task name under which a failure to store the lock clock is reported.
const STORE: &str = "store the clock of object locks";

/// A lock clock that is behind catches up by at most 1/8 of the elapsed time.
const GAINS_ONE_IN: u64 = 8;

/// After this many days without a jump, the wall clock is trusted to be correct.
const STEADY_DAYS: u32 = 7;

/// A lag of less than 1/24 of a day is ignored, because clocks differ and each restart loses a few minutes.
const LAG_MIN_DIVISOR: u64 = 24;

/// The wall clock has jumped if it shifts by at least this many milliseconds against the monotonic clock
/// between two readings.
pub(super) const JUMP_MS: u64 = 60_000;

/// The beginning of 2025. A clock that shows an earlier time is wrong, as happens when a machine without a
/// clock battery starts.
const LEAST_UNIX_MS: u64 = 1_735_689_600_000;

/// Returns the lock clock of a partition, or `None` if the clock was never needed.
async fn read(core: &Core, lead: &Lead, group: GroupId) -> Result<Option<LockClock>, Refusal> {
    let known = core.partitions.lock_clocks.clocks.borrow().get(&group).copied();
    if let Some(mut known) = known.filter(|known| known.term == lead.term) {
        // The jump during which the lock clock started has been undone, so the lock clock is set back. If it
        // stayed ahead, the next jump would end retentions early.
        if known.began_in_jump && is_wall_clock_as_usual(core) {
            let now = core.env.now();
            let unix_ms = known.unix_ms_at(now).min(core.wall_unix_ms());
            known = LockClock { unix_ms, since: now, began_in_jump: false, ..known };
            core.partitions.lock_clocks.clocks.borrow_mut().insert(group, known);
        }
        return Ok(Some(known));
    }
    // The absence of a clock is cached for the term, because each write asks for the clock.
    if core.partitions.lock_clocks.absent.borrow().get(&group) == Some(&lead.term) {
        return Ok(None);
    }
    let decode = |row: &[u8]| decode_numbers("lock clock", row);
    let written = read_record(core, &lead.view, group, &rows::lock_clock(), decode).await?;
    let Some([unix_ms, gained_ms, confirmed_lag_ms]) = written else {
        core.partitions.lock_clocks.absent.borrow_mut().insert(group, lead.term);
        return Ok(None);
    };
    let clock = LockClock {
        term: lead.term,
        unix_ms,
        since: core.env.now(),
        began_in_jump: false,
        gained_ms,
        confirmed_lag_ms,
    };
    core.partitions.lock_clocks.clocks.borrow_mut().insert(group, clock);
    Ok(Some(clock))
}

/// Whether the partition has ever needed its lock clock.
pub(super) async fn is_started(core: &Core, lead: &Lead, group: GroupId) -> Result<bool, Refusal> {
    Ok(read(core, lead, group).await?.is_some())
}

/// Returns the minimum modification time of new versions: the time of the lock clock plus its confirmed lag,
/// or 0 if the clock was never needed.
pub(super) async fn least_unix_ms(core: &Core, lead: &Lead, group: GroupId) -> Result<u64, Refusal> {
    let clock = read(core, lead, group).await?;
    Ok(clock.map_or(0, |clock| clock.confirmed_unix_ms_at(core.env.now())))
}

/// Returns the time against which expirations are checked. See [`Times::expiry`].
pub(super) async fn expiry_unix_ms(core: &Core, lead: &Lead, group: GroupId) -> Result<u64, Refusal> {
    if is_wall_clock_right(core) {
        Ok(core.wall_unix_ms())
    } else {
        Ok(Times::read(core, lead, group).await?.expiry)
    }
}

/// The clocks of a partition at one moment, in Unix milliseconds. A lock clock that was never needed shows the wall clock.
#[derive(Clone, Copy)]
pub(super) struct Times {
    pub(super) wall: u64,
    lock: u64,
    running: u64,
    /// The date that a write gets: the later of the wall clock and [`least_unix_ms`].
    pub(super) date: u64,
    /// How far `date` is ahead of the monotonic clock. The value is constant while time passes normally, so
    /// an increase shows that `date` has jumped ahead.
    pub(super) date_ahead_ms: u64,
    /// The time against which expirations are checked: the earlier of the lock clock and the wall clock, or
    /// the wall clock if that is known to be correct. After a long downtime, the lock clock stays behind for
    /// months. The portion of this lag that a steady wall clock has confirmed is added to the lock clock,
    /// even after a restart.
    pub(super) expiry: u64,
}

impl Times {
    pub(super) async fn read(core: &Core, lead: &Lead, group: GroupId) -> Result<Times, Refusal> {
        let clock = read(core, lead, group).await?;
        let now = core.env.now();
        let wall = core.wall_unix_ms();
        let date = clock.map_or(wall, |clock| clock.confirmed_unix_ms_at(now).max(wall));
        let date_ahead_ms = date.saturating_sub(now.0 / 1_000_000);
        let Some(clock) = clock else {
            return Ok(Times { wall, lock: wall, running: wall, date, date_ahead_ms, expiry: wall });
        };
        let expiry = if is_wall_clock_right(core) { wall } else { clock.confirmed_unix_ms_at(now).min(wall) };
        Ok(Times {
            wall,
            lock: clock.unix_ms_at(now),
            running: clock.running_ms_at(now),
            date,
            date_ahead_ms,
            expiry,
        })
    }

    /// Returns these times capped at `unix_ms`, so that nothing that is due later can expire.
    pub(super) fn until(self, unix_ms: u64) -> Times {
        Times { wall: self.wall.min(unix_ms), expiry: self.expiry.min(unix_ms), ..self }
    }

    /// Returns how far the running time is behind the date of a write, in milliseconds. Returns 0 if the lock
    /// clock is only negligibly behind that date.
    pub(super) fn lag_ms(self, core: &Core, written_unix_ms: u64) -> u64 {
        match behind_ms(core, self.lock, written_unix_ms) {
            0 => 0,
            _ => written_unix_ms.saturating_sub(self.running),
        }
    }

    /// Returns the time that is compared with the end of a retention. `lag_ms` is the lag stored when the
    /// retention began, or 0 for an explicit date.
    pub(super) fn for_retention(self, lag_ms: u64) -> u64 {
        self.running.saturating_add(lag_ms).max(self.lock).min(self.wall)
    }

    /// Returns how many milliseconds before its nominal end, as measured by [`Times::expiry`], a duration
    /// that began with the lag `lag_ms` may expire.
    pub(super) fn credit_ms(self, lag_ms: u64) -> u64 {
        self.for_retention(lag_ms).saturating_sub(self.expiry)
    }

    /// Returns how many milliseconds after its nominal end, as measured by [`Times::expiry`], a duration that
    /// began with the lag `lag_ms` may expire. The result is 0 unless a steady wall clock has been trusted.
    pub(super) fn delay_ms(self, lag_ms: u64) -> u64 {
        self.expiry.saturating_sub(self.for_retention(lag_ms))
    }

    /// How far [`Times::expiry`] is ahead of the running time plus this lag, in milliseconds.
    pub(super) fn expiry_ahead_ms(self, lag_ms: u64) -> u64 {
        self.expiry.saturating_sub(self.running.saturating_add(lag_ms))
    }
}

/// How far a lock clock is behind a time, in milliseconds; 0 if that is negligible.
fn behind_ms(core: &Core, lock_unix_ms: u64, unix_ms: u64) -> u64 {
    let behind_ms = unix_ms.saturating_sub(lock_unix_ms);
    if behind_ms < core.options.day_ms / LAG_MIN_DIVISOR { 0 } else { behind_ms }
}

/// Returns the largest amount by which a lock clock is behind the wall clock, among the partitions that this
/// core leads, in milliseconds.
pub(crate) async fn lock_clock_lag_ms(core: &Core) -> u64 {
    let mut lag_ms = 0;
    for group in core.led_groups() {
        if let Ok(lead) = core.lead(group)
            && let Ok(times) = Times::read(core, &lead, group).await
        {
            lag_ms = lag_ms.max(times.wall.saturating_sub(times.lock));
        }
    }
    lag_ms
}

/// Stores and adjusts the clocks of the partitions that this core leads.
pub(crate) fn maintain_lock_clocks(core: &Rc<Core>) {
    core.partitions.lock_clocks.usual_ahead_ms.set(wall_ahead_ms(core));
    let mut stored_at = core.env.now();
    let interval = Duration::from_millis(core.options.day_ms / STORED_PER_DAY + 1);
    core.work_every("lock clocks", interval, async move |core| {
        let clocks = &core.partitions.lock_clocks;
        // Because this call is periodic, a wall clock that jumps and later jumps back is detected too.
        if is_wall_clock_steady(core, 24) {
            clocks.usual_ahead_ms.set(wall_ahead_ms(core));
        }
        clocks.write_lags.borrow_mut().retain(|group, lags| core.host.leader_term(*group) == Some(lags.term));
        clocks.jumps.borrow_mut().retain(|group, jumps| core.host.leader_term(*group) == Some(jumps.term));
        // While the disks are idle, the interval between two stores of the clocks doubles, up to a day. So a
        // crash loses at most half of the time since the node started.
        let pause = stored_at.since(core.started).min(Duration::from_millis(core.options.day_ms));
        let stores = !core.do_disks_rest() || core.env.now().since(stored_at) >= pause;
        if stores {
            stored_at = core.env.now();
        }
        for group in core.led_groups() {
            core.attempted(STORE, group, keep_clock(core, group, stores).await);
        }
    });
}

/// Stores the lock clocks before a single-node deployment stops. If its disks were idle, the clocks may not
/// have been stored for a long time.
pub(crate) async fn store_lock_clocks(core: &Rc<Core>) {
    if core.map.has_others() {
        return;
    }
    let store = async |group| {
        core.attempted(STORE, group, keep_clock(core, group, true).await);
    };
    core.env.timeout(times::QUESTION_TIMEOUT, join_all(core.led_groups().into_iter().map(store))).await;
}

/// Whether the nodes agree on the time, and the wall clock has not jumped for [`STEADY_DAYS`].
pub(super) fn is_wall_clock_right(core: &Core) -> bool {
    is_wall_clock_steady(core, 24 * STEADY_DAYS) && core.map.is_time_known()
}

/// Whether the wall clock can be trusted to measure the age of rows, even if another leader wrote their
/// timestamps. This requires that the nodes agree on the time, and that the clock has not jumped for an hour.
pub(crate) fn are_ages_known(core: &Core) -> bool {
    is_wall_clock_steady(core, 1) && core.map.is_time_known()
}

/// How far the wall clock is ahead of the monotonic one.
fn wall_ahead_ms(core: &Core) -> u64 {
    core.wall_unix_ms().saturating_sub(core.env.now().0 / 1_000_000)
}

/// Whether the nodes agree on a plausible time, and any recent jump of the wall clock has been undone.
fn is_wall_clock_as_usual(core: &Core) -> bool {
    wall_ahead_ms(core).abs_diff(core.partitions.lock_clocks.usual_ahead_ms.get()) < JUMP_MS
        && core.map.is_time_known()
        && core.wall_unix_ms() >= LEAST_UNIX_MS
}

/// Whether the wall clock has not jumped for `hours` hours, as far as calls of this function have observed.
fn is_wall_clock_steady(core: &Core, hours: u32) -> bool {
    let now = core.env.now();
    let ahead_ms = wall_ahead_ms(core);
    let known =
        core.partitions.lock_clocks.wall.get().filter(|(known, _)| known.abs_diff(ahead_ms) < JUMP_MS);
    let since = known.map_or(now, |(_, since)| since);
    core.partitions.lock_clocks.wall.set(Some((ahead_ms, since)));
    now.since(since) >= Duration::from_millis(core.options.day_ms) / 24 * hours
}

/// Advances the lock clock if it is behind the wall clock, and persists it if `stores` is set.
async fn keep_clock(core: &Rc<Core>, group: GroupId, stores: bool) -> Result<(), Refusal> {
    let lead = core.lead(group)?;
    let Some(clock) = read(core, &lead, group).await? else { return Ok(()) };
    let now = core.env.now();
    let shown = clock.unix_ms_at(now);
    let passed_ms = now.since(clock.since).as_millis() as u64;
    let gained = if core.map.is_time_known() {
        core.wall_unix_ms().saturating_sub(shown).min(passed_ms / GAINS_ONE_IN)
    } else {
        0
    };
    let unix_ms = shown + gained;
    let gained_ms = clock.gained_ms.saturating_add(gained);
    let behind_ms = behind_ms(core, unix_ms, core.wall_unix_ms());
    let confirmed_lag_ms = if is_wall_clock_right(core) {
        behind_ms
    } else {
        behind_ms.min(clock.confirmed_lag_ms.saturating_sub(gained))
    };
    if stores {
        let mut batch = WriteBatch::new();
        batch.put(rows::lock_clock(), encode_numbers([unix_ms, gained_ms, confirmed_lag_ms]));
        core.propose(group, lead.term, batch).await?;
    }
    let clock = LockClock { unix_ms, since: now, gained_ms, confirmed_lag_ms, ..clock };
    core.partitions.lock_clocks.clocks.borrow_mut().insert(group, clock);
    Ok(())
}

/// Adds the lock clock to `batch`, which contains a change that depends on that clock. Starts the clock if it
/// was never needed before. Returns the clock's time, in Unix milliseconds.
pub(super) async fn put_clock(
    batch: &mut WriteBatch,
    core: &Core,
    lead: &Lead,
    group: GroupId,
) -> Result<u64, Refusal> {
    let clock = match read(core, lead, group).await? {
        Some(clock) => clock,
        // The lock clock must not start with a wrong time.
        None if !core.map.is_time_known() || core.wall_unix_ms() < LEAST_UNIX_MS => {
            let why = "the time is not known: the clocks of the nodes differ or show a time before 2025; if this persists, correct them";
            return Err(ObjectError::Unavailable(why.into()).into());
        }
        None => {
            let began_in_jump =
                wall_ahead_ms(core) >= core.partitions.lock_clocks.usual_ahead_ms.get() + JUMP_MS;
            let clock = LockClock {
                term: lead.term,
                unix_ms: core.wall_unix_ms(),
                since: core.env.now(),
                began_in_jump,
                gained_ms: 0,
                confirmed_lag_ms: 0,
            };
            core.partitions.lock_clocks.clocks.borrow_mut().insert(group, clock);
            clock
        }
    };
    let now = clock.unix_ms_at(core.env.now());
    batch.put(rows::lock_clock(), encode_numbers([now, clock.gained_ms, clock.confirmed_lag_ms]));
    Ok(now)
}
