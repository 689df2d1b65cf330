//! Collects what lifecycle rules delete, for the audit log. Every other change has a request that the front end
//! logs.

use super::{Actor, Cause, Transition};
use crate::api::{BucketSettings, Expiration};
use crate::partition::proposal::Proposal;
use crate::partition::version::KeyTransaction;

pub(super) fn derive(
    key: &KeyTransaction<'_>,
    proposal: &mut Proposal,
    settings: &BucketSettings,
    transition: &Transition,
) {
    let is_by_rule = matches!(transition.cause, Cause::Delete(Actor::Rule) | Cause::Remove(Actor::Rule));
    if !is_by_rule || key.core.hooks.expirations.borrow().is_none() {
        return;
    }
    for step in &transition.steps {
        // A version that only becomes current or noncurrent is not deleted.
        if let (Some(version), None) | (None, Some(version)) = (&step.before, &step.after) {
            let version = version.manifest.shown_version(settings.versioning);
            proposal.expirations.push(Expiration { bucket: key.bucket, key: key.key.to_owned(), version });
        }
    }
}
