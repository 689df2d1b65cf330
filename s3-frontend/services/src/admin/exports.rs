//! What all requests that export identities or secrets have in common.

use buckets_engine::api::{IdentityRecords, ObjectError};
use buckets_identity::sites::DENIAL_PREFIX;
use buckets_s3_core::server::call::Call;
use std::sync::Arc;

/// Marks a request that returns secrets, so that the audit log records it even if the log records only
/// changes, and even if the request is refused.
pub(super) fn audit_export(call: &Call<'_>) {
    call.notes.only_reads.set(Some(false));
    call.note_details(|| serde_json::json!({ "exportSecrets": {} }));
}

/// Returns the newest identity records for an export. Fails if this node's root state is incomplete, or if
/// this site has refused another site's change of an identity.
pub(super) async fn records_to_export(call: &Call<'_>) -> Result<Arc<IdentityRecords>, ObjectError> {
    // Look up a bucket that cannot exist. The miss makes this node refresh its root state, and the result is
    // `NoSuchBucket` only if that state is complete.
    match call.store.bucket("").await {
        Ok(_) | Err(ObjectError::NoSuchBucket) => {}
        Err(error) => return Err(error),
    }
    let records = call.access.callers.records();
    let first = records.range(DENIAL_PREFIX.to_owned()..).next();
    if let Some(name) = first.and_then(|(name, _)| name.strip_prefix(DENIAL_PREFIX)) {
        return Err(ObjectError::Conflict(format!(
            "this site has refused a change of {name}, so the export would contain outdated permissions; see `bucketsctl site status`"
        )));
    }
    Ok(records)
}
