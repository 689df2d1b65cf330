//! Decides whether a version from a backup may be inserted. Such a version is merged like a version from
//! another site, but loses every conflict.
//!
//! What must hold: a restore neither changes nor removes a version, and hides no version that was written
//! later. Restored delete markers hide no current object.

use crate::api::{BucketSettings, ObjectError, ObjectLock, VersionId, Versioning};
use crate::net::message::Refusal;
use crate::partition::version::KeyTransaction;
use crate::records::manifest::Manifest;
use std::collections::BTreeSet;

/// Fails with `InvalidBucketState` if the bucket's settings do not allow the restored version, and with
/// `Conflict` if the version conflicts with what the key contains.
pub(super) async fn check(
    key: &KeyTransaction<'_>,
    settings: &BucketSettings,
    restored: &Manifest,
) -> Result<(), Refusal> {
    check_bucket(settings, restored)?;
    let is_in_the_way = if let Some(present) = key.at_order(restored.order()).await? {
        !is_same_write(&present.manifest, restored)
    } else if restored.is_null && key.version(VersionId::Null).await?.is_some() {
        true
    } else {
        let newest = match key.current().await? {
            Some(current) => Some(current),
            None => key.newest_noncurrent(&BTreeSet::new()).await?,
        };
        newest.is_some_and(|newest| would_hide(restored, &newest))
    };
    if is_in_the_way {
        return Err(ObjectError::Conflict("the key has different content now, which is kept".into()).into());
    }
    Ok(())
}

/// Whether two versions with the same order come from the same write.
pub(crate) fn is_same_write(present: &Manifest, restored: &Manifest) -> bool {
    let identity =
        |of: &Manifest| (of.is_delete_marker(), of.version(), of.modified_unix_ms, of.etag, of.size);
    identity(present) == identity(restored)
}

/// Whether `restored` would hide `newest`, the newest version or delete marker of its key, although it must
/// not.
pub(crate) fn would_hide(restored: &Manifest, newest: &Manifest) -> bool {
    // A restored delete marker must not hide the current object. A client has presumably removed that marker
    // in order to get the object back.
    let deletes_again = restored.is_delete_marker() && !newest.is_delete_marker();
    // The sequence numbers (`Order`) of a key start again when all its versions are removed, so a version with
    // a lower number may still be the later write. The modification times are therefore compared too.
    newest.order() < restored.order()
        && (deletes_again || newest.modified_unix_ms > restored.modified_unix_ms)
}

fn unsuitable(why: &str) -> Result<(), ObjectError> {
    Err(ObjectError::InvalidBucketState(why.to_owned()))
}

/// Fails with `InvalidBucketState` if the bucket takes no versions from a backup.
pub(crate) fn check_kind_of_bucket(settings: &BucketSettings) -> Result<(), ObjectError> {
    if settings.sites().is_some() || settings.remote().is_some() || !settings.lower().is_empty() {
        return unsuitable("the bucket is a fork or a gateway bucket, is being migrated, or has other sites");
    }
    Ok(())
}

/// Fails with `InvalidBucketState` if the bucket cannot store `restored` as it is in the backup.
pub(crate) fn check_bucket(settings: &BucketSettings, restored: &Manifest) -> Result<(), ObjectError> {
    check_kind_of_bucket(settings)?;
    if settings.versioning == Versioning::Off && (!restored.is_null || restored.is_delete_marker()) {
        return unsuitable("the bucket needs versioning to hold this version");
    }
    if settings.lock.is_none() && restored.lock != ObjectLock::default() {
        return unsuitable("the bucket needs object lock to hold this version");
    }
    Ok(())
}
