//! Changes the lock of a version. An active retention can only be extended.

use crate::api::{LockChange, ObjectError, Retention, RetentionMode, VersionId};
use crate::core::Core;
use crate::net::message::Refusal;
use crate::partition::lock::retention_now;
use crate::partition::lock_clock::put_clock;
use crate::partition::proposal::Proposal;
use crate::partition::transition::{Attribute, Cause, Transition};
use crate::partition::version::{KeyView, deleted};
use buckets_ring::id::{BucketId, GroupId};
use std::rc::Rc;

/// Changes the lock of a version. Fails with `Locked` if that would shorten an active retention.
pub(in crate::partition) async fn set_lock(
    core: &Rc<Core>,
    group: GroupId,
    bucket: BucketId,
    key: &str,
    version: Option<VersionId>,
    wanted: LockChange,
) -> Result<(), Refusal> {
    let lead = core.lead(group)?;
    let key = KeyView::new(core, group, &lead.view, bucket, key).begin(&lead).await?;
    let open = key.open_bucket().await?;
    if open.settings.lock.is_none() {
        return Err(ObjectError::NoObjectLock.into());
    }
    let found = key.version_or_current(version).await?;
    if found.manifest.is_delete_marker() {
        return Err(deleted(&found.manifest).into());
    }
    let mut proposal = Proposal::default();
    put_clock(&mut proposal.batch, core, &lead, group).await?;
    let mut manifest = found.manifest.clone();
    let lock = &mut manifest.lock;
    let attribute = match wanted {
        LockChange::LegalHold(is_held) => {
            lock.legal_hold = Some(is_held);
            Attribute::LegalHold
        }
        LockChange::Retention { retention, bypasses_governance } => {
            let now = retention_now(&key, &found.manifest).await?;
            if !may_change(lock.retention, retention, now, bypasses_governance) {
                return Err(ObjectError::Locked.into());
            }
            lock.retention = retention;
            Attribute::Retention
        }
    };
    key.apply(&mut proposal, &open, Transition::change(found, manifest, Cause::Edit(attribute))).await?;
    key.commit(&mut proposal).await
}

/// An active retention can only be extended, except in governance mode by users who may bypass it.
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
