//! Object lock: prevents the removal of versions.
//!
//! What must hold:
//! - A version's lock is checked with this module before the version is permanently removed: in `remove` in
//!   `transition/decide.rs`, and when a version from another site replaces the `null` version. A bucket with
//!   object lock is always versioned, so no client's write replaces a version.
//! - A retention with an explicit date ends only when the lock clock (see `lock_clock`) reaches that date.
//! - A default retention also ends when its duration has passed in running time, which is the time during
//!   which the partition had a leader. For this purpose, the lag of the running time is stored next to the
//!   version. The stored lag is valid only for that retention date and in this partition.
//! - In both cases, the wall clock must also have reached the end of the retention, because the lock clock
//!   may have started with a wrong time.

use super::lock_clock::{Times, is_wall_clock_right, put_clock};
use super::proposal::Proposal;
use super::scan::read_row;
use super::version::KeyTransaction;
use crate::api::{BucketSettings, ObjectError, ObjectLock, Retention, RetentionMode};
use crate::net::message::Refusal;
use crate::records::manifest::{Manifest, decode_numbers, encode_numbers};
use crate::records::rows;

/// The maximum clock skew of a client, in milliseconds. Clients whose clocks differ by more are rejected.
const SKEW_MS: u64 = 15 * 60_000;

/// Returns how far the partition's running time was behind when the default retention of a version began, in
/// milliseconds. Returns 0 for a retention with an explicit date.
pub(super) async fn retention_lag_ms(key: &KeyTransaction<'_>, version: &Manifest) -> Result<u64, Refusal> {
    let Some(retention) = version.lock.retention else { return Ok(0) };
    let row = rows::retention_lag(key.bucket, key.key.as_bytes(), version.object);
    let record = read_row(key.core, &key.lead.view, key.group, &row).await?;
    Ok(match record.map(|record| decode_numbers("lag of a retention", &record)) {
        Some(Ok([until_unix_ms, lag_ms])) if until_unix_ms == retention.until_unix_ms => lag_ms,
        _ => 0,
    })
}

/// The time that is compared with the end of a version's retention, in Unix milliseconds.
pub(super) async fn retention_now(key: &KeyTransaction<'_>, version: &Manifest) -> Result<u64, Refusal> {
    let times = Times::read(key.core, key.lead, key.group).await?;
    let now = times.for_retention(0);
    let may_depend_on_lag = version
        .lock
        .retention
        .is_some_and(|retention| (now + 1..=times.wall).contains(&retention.until_unix_ms));
    Ok(if may_depend_on_lag { times.for_retention(retention_lag_ms(key, version).await?) } else { now })
}

/// Applies the bucket's default lock to a new version. Refuses locks in a bucket without object lock.
pub(super) async fn lock_new(
    key: &KeyTransaction<'_>,
    settings: &BucketSettings,
    manifest: &mut Manifest,
    proposal: &mut Proposal,
) -> Result<(), Refusal> {
    let Some(lock) = &settings.lock else {
        let is_unlocked = manifest.lock == ObjectLock::default();
        return if is_unlocked { Ok(()) } else { Err(ObjectError::NoObjectLock.into()) };
    };
    if manifest.lock == ObjectLock::default() && lock.default.is_none() {
        return Ok(());
    }
    let core = key.core;
    let now = put_clock(&mut proposal.batch, core, key.lead, key.group).await?;
    if manifest.lock.retention.is_none()
        && let Some(default) = &lock.default
    {
        // The retention begins at the later of the lock clock and the wall clock, because the lock clock may
        // be behind, and the wall clock may have been set back. If the wall clock is known to be correct, the
        // start is at most `SKEW_MS` ahead of it. If the nodes do not agree on the time, only the lock clock
        // is used.
        let begins = match (core.map.is_time_known(), core.wall_unix_ms()) {
            (true, wall) if is_wall_clock_right(core) => now.clamp(wall, wall.saturating_add(SKEW_MS)),
            (true, wall) => now.max(wall),
            (false, _) => now,
        };
        let until_unix_ms = begins.saturating_add(default.period.millis());
        manifest.lock.retention = Some(Retention { mode: default.mode, until_unix_ms });
        let lag_ms = Times::read(core, key.lead, key.group).await?.lag_ms(core, begins);
        if lag_ms > 0 {
            let row = rows::retention_lag(key.bucket, key.key.as_bytes(), manifest.object);
            proposal.batch.put(row, encode_numbers([until_unix_ms, lag_ms]));
        }
    }
    Ok(())
}

/// Fails if the version is locked.
pub(super) async fn check_removable(
    key: &KeyTransaction<'_>,
    version: &Manifest,
    bypasses_governance: bool,
) -> Result<(), Refusal> {
    let is_held = version.lock.legal_hold == Some(true);
    let is_retained = match &version.lock.retention {
        Some(Retention { mode: RetentionMode::Governance, .. }) if bypasses_governance => false,
        Some(retention) => Box::pin(retention_now(key, version)).await? < retention.until_unix_ms,
        None => false,
    };
    if is_held || is_retained { Err(ObjectError::Locked.into()) } else { Ok(()) }
}

/// Returns whether the retention `present` may be changed to `wanted`. An active retention can only be
/// extended, except in governance mode by users who may bypass it.
pub(super) fn may_change(
    present: Option<Retention>,
    wanted: Option<Retention>,
    now_unix_ms: u64,
    bypasses_governance: bool,
) -> bool {
    let Some(present) = present.filter(|present| now_unix_ms < present.until_unix_ms) else { return true };
    let extends = wanted
        .is_some_and(|wanted| wanted.mode == present.mode && wanted.until_unix_ms >= present.until_unix_ms);
    extends || (present.mode == RetentionMode::Governance && bypasses_governance)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_active_retention_can_only_be_extended() {
        use RetentionMode::{Compliance, Governance};
        let until = |mode, until_unix_ms| Some(Retention { mode, until_unix_ms });
        for (present, wanted, expected, with_bypass) in [
            (None, until(Compliance, 5), true, true),
            (until(Governance, 9), until(Governance, 9), true, true),
            (until(Governance, 9), until(Governance, 8), false, true),
            (until(Governance, 9), until(Compliance, 20), false, true),
            (until(Governance, 9), None, false, true),
            (until(Compliance, 9), until(Compliance, 10), true, true),
            (until(Compliance, 9), until(Compliance, 8), false, false),
            (until(Compliance, 9), until(Governance, 20), false, false),
            (until(Compliance, 9), None, false, false),
            (until(Compliance, 3), None, true, true),
        ] {
            assert_eq!(may_change(present, wanted, 3, false), expected, "{present:?} to {wanted:?}");
            assert_eq!(may_change(present, wanted, 3, true), with_bypass, "{present:?} to {wanted:?}");
        }
    }
}
