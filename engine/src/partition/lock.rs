//! Object lock: prevents the removal of versions.
//!
//! What must hold:
//! - Versions are permanently removed in one place (`transition/decide.rs`: `remove`), which checks their lock here. A
//!   bucket with object lock is always versioned, so no write replaces a version.
//! - A retention ends only when the wall clock has reached its end, too: the lock clock may have started with a wrong time.

use super::lock_clock::{is_wall_clock_right, now_unix_ms, put_clock};
use super::proposal::Proposal;
use crate::api::{BucketSettings, ObjectError, ObjectLock, Retention, RetentionMode};
use crate::core::Core;
use crate::core::groups::Lead;
use crate::net::message::Refusal;
use crate::records::manifest::Manifest;
use buckets_ring::id::GroupId;
use std::rc::Rc;

/// Clients whose clocks differ by more are refused, in milliseconds.
const SKEW_MS: u64 = 15 * 60_000;

/// The lock clock at the end of a retention, if it is at `now_unix_ms` now.
pub(super) fn ends_at(core: &Core, retention: &Retention, now_unix_ms: u64) -> u64 {
    let ahead_ms = now_unix_ms.saturating_sub(core.wall_unix_ms());
    retention.until_unix_ms.saturating_add(ahead_ms)
}

/// Applies the bucket's default lock to a new version. Refuses locks in a bucket without object lock.
pub(super) async fn lock_new(
    core: &Rc<Core>,
    lead: &Lead,
    group: GroupId,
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
    let now = put_clock(&mut proposal.batch, core, lead, group).await?;
    if manifest.lock.retention.is_none()
        && let Some(default) = &lock.default
    {
        // Uses the later of both clocks: the lock clock may be behind, and the wall clock may have been set back.
        let begins = match (core.map.is_time_known(), core.wall_unix_ms()) {
            (true, wall) if is_wall_clock_right(core) => now.clamp(wall, wall.saturating_add(SKEW_MS)),
            (true, wall) => now.max(wall),
            (false, _) => now,
        };
        let until_unix_ms = begins.saturating_add(default.period.millis());
        manifest.lock.retention = Some(Retention { mode: default.mode, until_unix_ms });
    }
    Ok(())
}

/// Fails if the version is locked.
pub(super) async fn check_removable(
    core: &Rc<Core>,
    lead: &Lead,
    group: GroupId,
    lock: &ObjectLock,
    bypasses_governance: bool,
) -> Result<(), Refusal> {
    let is_held = lock.legal_hold == Some(true);
    let is_retained = match &lock.retention {
        Some(Retention { mode: RetentionMode::Governance, .. }) if bypasses_governance => false,
        Some(retention) => {
            let now = now_unix_ms(core, lead, group).await?;
            now < ends_at(core, retention, now)
        }
        None => false,
    };
    if is_held || is_retained { Err(ObjectError::Locked.into()) } else { Ok(()) }
}
