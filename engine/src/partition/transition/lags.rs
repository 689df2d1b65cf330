//! Maintains the rows that record the *lag* of a write: how far the partition's running time (see
//! `lock_clock`) was behind the date of the write. With these rows, downtime before a write does not lengthen
//! the periods that begin with the write, such as the days of a lifecycle rule.
//!
//! What must hold: the row with the lag of a default retention is deleted when its version is removed, and
//! when the retention is replaced, even by a retention with the same date.

use super::{Attribute, Cause, Transition};
use crate::api::{BucketSettings, Versioning};
use crate::net::message::Refusal;
use crate::partition::proposal::Proposal;
use crate::partition::version::KeyTransaction;
use crate::partition::write_lags;
use crate::records::rows;

pub(super) async fn derive(
    key: &KeyTransaction<'_>,
    proposal: &mut Proposal,
    settings: &BucketSettings,
    transition: &Transition,
) -> Result<(), Refusal> {
    for step in &transition.steps {
        let before = step.before.as_ref().map(|version| &version.manifest);
        let after = step.after.as_ref().map(|version| &version.manifest);
        if let Some(after) = after
            && before.is_none_or(|before| before.modified_unix_ms != after.modified_unix_ms)
        {
            let batch = &mut proposal.batch;
            let noted = write_lags::note(batch, key.core, key.lead, key.group, after.modified_unix_ms).await;
            // An error matters only in buckets with lifecycle rules or versioning. Writes to other buckets
            // must not depend on the lock clock, whose rows may be damaged.
            if settings.lifecycle.is_some() || settings.versioning != Versioning::Off {
                noted?;
            }
        }
        if let Some(before) = before
            && before.lock.retention.is_some()
            && (transition.cause == Cause::Edit(Attribute::Retention)
                || after.is_none_or(|after| after.lock.retention != before.lock.retention))
        {
            proposal.batch.delete(rows::retention_lag(key.bucket, key.key.as_bytes(), before.object));
        }
    }
    Ok(())
}
