//! Every client-visible change of a key is one transition, which describes the key's versions before and
//! after the change, and its cause.
//!
//! Many features react to a change of a key. If each writer called each feature, every new pair of writer and
//! feature would be a chance to forget a call. So the writers only decide ([`decide`]), and
//! [`KeyTransaction::apply`] derives everything else from their decision, in the same batch. A new feature is
//! one more step in that function.
//!
//! What must hold:
//! - Only this module adds versions, removes them, or changes them in a way that clients see. Moving a body,
//!   lending it, or recording its replication status is not a transition: see [`KeyTransaction::rewrite`].
//! - A transition is decided and applied under the key's latch, and the latch is held until the batch is
//!   committed.
//! - Each transition is checked against the conditions in [`invariants`].

mod bodies;
mod decide;
mod events;
mod expirations;
mod follow_ups;
mod invariants;
mod lags;
mod sites;
mod snapshots;
mod version_rows;

pub(super) use decide::NewVersion;

use super::bucket::OpenBucket;
use super::mirrored;
use super::proposal::Proposal;
use super::version::{FoundVersion, KeyTransaction};
use crate::api::{BucketSettings, EventKind};
use crate::net::message::Refusal;
use crate::records::manifest::Manifest;
use bytes::Bytes;

/// A change to the versions of one key that has been decided, but not yet applied.
pub(super) struct Transition {
    /// One step for each affected version. Existing versions come first, followed by the new versions.
    steps: Vec<Step>,
    cause: Cause,
}

/// The change that a transition makes to one version.
struct Step {
    /// The version before the transition, or `None` if the version is new.
    before: Option<FoundVersion>,
    /// The version after the transition, or `None` if the version is removed.
    after: Option<FoundVersion>,
    /// The value of the `SmallBody` row of a new version with an inline body. See [`NewVersion::inline`].
    inline: Option<Bytes>,
    /// Whether the version is removed while the same batch preserves it for snapshots. In that case, `before`
    /// is marked as lent, unless its body is empty.
    is_preserved: bool,
}

/// Why a key changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    /// A client writes a new object.
    Write(EventKind),
    /// A client appends data to the current object.
    Append,
    /// A client changes an attribute of a version.
    Edit(Attribute),
    /// The key is deleted. In a versioned bucket, this adds a delete marker.
    Delete(Actor),
    /// Versions are removed by their ids.
    Remove(Actor),
    /// An object is renamed to this key.
    RenameTo,
    /// The current object was renamed to another key. `is_copied` is true if the new key has a copy of the
    /// body, and not the body itself. `is_late` is true if the rename may have happened long ago, in which
    /// case site replication does not use the wall clock for the removal's timestamp.
    RenameFrom { is_copied: bool, is_late: bool },
    /// The site with this number has sent a version that is new here, or later changes to an existing
    /// version.
    Merge(u8),
    /// Versions are imported from the server that the bucket is migrated from. From a client's point of view,
    /// they already existed.
    Migration,
    /// A fork copies an object from its source before it writes to the key. From a client's point of view,
    /// the object already existed.
    CopyUp,
}

/// The initiator of the deletion of a key, or of the removal of a version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Actor {
    Client,
    /// Replication from another deployment, or a request that does not specify its origin.
    Replication,
    /// A lifecycle rule.
    Rule,
    /// The change comes from the site with this number.
    Site(u8),
}

/// The attributes of a version that can be changed independently of each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Attribute {
    Tags,
    Acl,
    Retention,
    LegalHold,
}

impl Transition {
    /// Returns the version that is current before the transition, if the transition affects it.
    fn current_before(&self) -> Option<&Manifest> {
        self.steps.iter().filter_map(|step| step.before.as_ref()).find_map(FoundVersion::if_current)
    }

    /// Returns the version that is current after the transition, if the transition affects it.
    fn current_after(&self) -> Option<&Manifest> {
        self.steps.iter().filter_map(|step| step.after.as_ref()).find_map(FoundVersion::if_current)
    }

    /// The new versions and delete markers.
    fn added(&self) -> impl Iterator<Item = &Manifest> {
        let steps = self.steps.iter().filter(|step| step.before.is_none());
        steps.filter_map(|step| Some(&step.after.as_ref()?.manifest))
    }

    /// Returns whether the transition must be mirrored to the server that the bucket is migrated from.
    fn is_mirrored(&self) -> bool {
        match self.cause {
            Cause::Migration => false,
            // A delete is always mirrored, because the migration source may have an object that has not been
            // imported here.
            Cause::Delete(_) => true,
            _ => self.current_before().is_some() || self.current_after().is_some(),
        }
    }
}

impl KeyTransaction<'_> {
    /// Adds a transition, and all changes derived from it, to a batch. Returns the version that the
    /// transition's last step has written or changed, if any. After an error, the batch must not be proposed.
    pub(super) async fn apply(
        &self,
        proposal: &mut Proposal,
        open: &OpenBucket,
        mut transition: Transition,
    ) -> Result<Option<Manifest>, Refusal> {
        let settings = &open.settings;
        if settings.has_features() {
            Box::pin(self.derive_for_features(proposal, settings, &mut transition)).await?;
        }
        self.core.enforce(invariants::check(&transition, settings), &**self)?;
        bodies::derive(self, proposal, &mut transition).await?;
        version_rows::derive(self, proposal, &transition);
        events::derive(self, proposal, settings, &transition);
        expirations::derive(self, proposal, settings, &transition);
        lags::derive(self, proposal, settings, &transition).await?;
        follow_ups::derive(self, proposal, settings, &transition).await?;
        Ok(transition.steps.pop().and_then(|last| last.after).map(|version| version.manifest))
    }

    /// Derives the changes for the features that most buckets do not use. This must run before the records
    /// are written, because it completes them: site replication adds timestamps, and snapshots add the
    /// snapshot epoch.
    async fn derive_for_features(
        &self,
        proposal: &mut Proposal,
        settings: &BucketSettings,
        transition: &mut Transition,
    ) -> Result<(), Refusal> {
        if let Some(sites) = settings.sites() {
            sites::derive(self, proposal, settings, sites, transition).await?;
        }
        snapshots::derive(self, proposal, settings, transition);
        if let Some(source) = settings.migration_source()
            && transition.is_mirrored()
        {
            mirrored::note_change(self, proposal, settings, source).await?;
        }
        follow_ups::deduplicate(self, proposal, settings, transition);
        Ok(())
    }
}
