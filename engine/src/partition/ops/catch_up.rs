//! Copies what the source server of a live migration has changed in a key since the key's copy-up. This is a
//! three-way merge of the source's versions, the bucket's versions, and the key's [`Baseline`].
//!
//! What must hold:
//! - A version from the source becomes current only if no client or rule has changed the key's current
//!   version here. That is checked under the key's latch. So a deleted object never comes back.
//! - A version that the baseline names is never imported again.
//! - No lock is shortened or released, and no version is removed, except that a newer version `null` replaces
//!   an older one.
//! - A change of the source that is not copied is reported as such, every time the key is compared.

use super::copy_up::{Migrated, NullId, VERSIONS_AT_ONCE, describe, versions_there};
use crate::api::{
    CatchUp, ETag, ObjectError, ObjectLock, Order, RemoteListing, RemoteVersion, Retention, RetentionMode,
    TAGGING, VersionId, Versioning,
};
use crate::core::Core;
use crate::core::raft::groups::Lead;
use crate::core::remotes::Remote;
use crate::net::message::Refusal;
use crate::partition::bucket::{OpenBucket, state_of};
use crate::partition::proposal::Proposal;
use crate::partition::transition::{Cause, Transition};
use crate::partition::version::{FoundVersion, KeyTransaction, KeyView};
use crate::partition::{latch, lock_clock, mirrored};
use crate::records::manifest::{Baseline, Manifest, Whiteout, hash_of_state, hash_of_tags};
use crate::records::rows;
use buckets_ring::id::{BucketId, GroupId};
use futures::future::try_join_all;
use std::collections::BTreeSet;
use std::rc::Rc;

/// The merge of one key.
struct Merge<'a> {
    own: KeyView<'a>,
    lead: &'a Lead,
    remote: &'a Remote,
    mirrors: bool,
    /// The milliseconds by which the source's clock is ahead.
    clock_offset_ms: i64,
    /// Whether the source's versions so far include the first write of the mirror.
    has_met_mirror: bool,
}

/// Serves [`crate::net::message::PartitionOp::CatchUp`].
pub(in crate::partition) async fn catch_up(
    core: &Rc<Core>,
    group: GroupId,
    (bucket, key): (BucketId, &str),
    unlisted: Vec<RemoteVersion>,
    clock_offset_ms: i64,
) -> Result<CatchUp, Refusal> {
    let lead = core.lead(group)?;
    let own = KeyView::new(core, group, &lead.view, bucket, key);
    let settings = state_of(core, &lead.view, group, bucket).await?.settings;
    let source = settings.migration_source().ok_or_else(has_ended)?;
    let _one_at_a_time = latch(core, group, rows::whiteout(bucket, key.as_bytes())).await?;
    core.confirm_leader(group, lead.term).await?;
    // The queue is read before the baseline. If the queue has no row, the baseline names the mirror's last write.
    let is_mirroring = mirrored::is_waiting(own, &lead).await?;
    let Some(before) = baseline_of(&own.begin(&lead).await?).await? else { return Ok(CatchUp::Unknown) };
    let remote = core.remote(source.remote).await?;
    let mirrors = source.mirrors;
    let mut merge =
        Merge { own, lead: &lead, remote: &remote, mirrors, clock_offset_ms, has_met_mirror: false };
    if before.is_blind && !mirrors {
        return merge.after_blind_write(&before).await;
    }
    let listed = versions_there(core, &remote, key, settings.versioning, unlisted).await?;
    let mut outcomes = Vec::new();
    let mut identities = BTreeSet::new();
    let mut current = None;
    let mut left = listed.len();
    for batch in listed.chunks(VERSIONS_AT_ONCE).rev() {
        let described =
            batch.iter().rev().map(|version| describe(own, &remote, &settings, version, NullId::Random));
        for version in try_join_all(described).await? {
            left -= 1;
            let Some(version) = version else { continue };
            identities.insert(version.fingerprint.identity);
            current = Some(version.manifest.clone()).filter(|newest| !newest.is_delete_marker());
            outcomes.push(merge.version(version, left == 0).await?);
        }
    }
    let own = own.begin(&lead).await?;
    let Some(after) = baseline_of(&own).await? else { return Ok(CatchUp::Unknown) };
    let here = own.current().await?;
    outcomes.push(if mirrors && after.changes > 0 {
        // While the mirror writes the key, the source's current object is about to be replaced.
        let is_quiet = !is_mirroring && after.changes == before.changes;
        let is_mirrored = hash_of_state(current.as_ref().map(|there| there.etag)) == after.mirrored[1]
            || is_same(current.as_ref(), here.as_ref());
        let tags =
            |object: Option<&Manifest>| hash_of_tags(object.map_or(&[][..], |object| &object.headers[..]));
        let has_other_tags = ![tags(None), tags(here.as_ref())].contains(&tags(current.as_ref()));
        if is_quiet && (!is_mirrored || has_other_tags) { CatchUp::Conflict } else { CatchUp::Settled }
    } else if after.versions.last().is_none_or(|newest| identities.contains(&newest.identity))
        || is_same(current.as_ref(), here.as_ref())
    {
        CatchUp::Settled
    } else if after.changes == 0 {
        CatchUp::Removed
    } else {
        CatchUp::Conflict
    });
    let gravest = [CatchUp::Unknown, CatchUp::Conflict, CatchUp::Removed, CatchUp::Copied];
    Ok(gravest.into_iter().find(|outcome| outcomes.contains(outcome)).unwrap_or(CatchUp::Settled))
}

fn has_ended() -> ObjectError {
    ObjectError::Conflict("the bucket is not being migrated".into())
}

/// Returns the key's baseline, which is empty if the migration has never seen the key. Returns `None` if the
/// key was imported or written below the format level that has baselines.
async fn baseline_of(own: &KeyTransaction<'_>) -> Result<Option<Baseline>, Refusal> {
    Ok(match own.whiteout().await? {
        Some(Whiteout { baseline, .. }) => baseline,
        None => newest_of(own).await?.is_none().then(Baseline::default),
    })
}

/// Returns the key's newest version or delete marker.
async fn newest_of(own: &KeyTransaction<'_>) -> Result<Option<Manifest>, Refusal> {
    match own.current().await? {
        None => own.newest_noncurrent(&BTreeSet::new()).await,
        current => Ok(current),
    }
}

/// Whether both sides have no object, or objects with the same ETag and size.
fn is_same(there: Option<&Manifest>, here: Option<&Manifest>) -> bool {
    let content = |object: &Manifest| (object.etag, object.size);
    there.map(content) == here.map(content)
}

impl Merge<'_> {
    /// Whether the source has written a version at `modified_unix_ms` before the key first changed here.
    fn precedes_change(&self, baseline: &Baseline, modified_unix_ms: u64) -> bool {
        modified_unix_ms <= baseline.changed_unix_ms.saturating_add_signed(self.clock_offset_ms)
    }

    /// Judges a key that a client has replaced or deleted before its copy-up. That change has superseded what
    /// the source had at the time.
    async fn after_blind_write(&self, baseline: &Baseline) -> Result<CatchUp, Refusal> {
        let KeyView { core, key, .. } = self.own;
        let listing = RemoteListing {
            prefix: key.to_owned(),
            is_one_key: true,
            max_keys: 1,
            ..RemoteListing::default()
        };
        let entries = match self.remote.list(core, listing).await {
            // MinIO rejects a listing with a prefix that is not valid for its own keys.
            Err(ObjectError::Conflict(_)) => Vec::new(),
            listed => listed?.0,
        };
        let Some(there) = entries.into_iter().find(|entry| entry.text == key).and_then(|entry| entry.object)
        else {
            return Ok(CatchUp::Settled);
        };
        let is_settled = self.precedes_change(baseline, there.modified_unix_ms)
            || self.own.current().await?.is_some_and(|here| here.etag == ETag::of_token(&there.token));
        Ok(if is_settled { CatchUp::Settled } else { CatchUp::Conflict })
    }

    /// Merges one of the source's versions, which must be passed oldest first.
    async fn version(&mut self, there: Migrated, is_newest: bool) -> Result<CatchUp, Refusal> {
        let own = self.own.begin(self.lead).await?;
        let open = own.open_bucket().await?;
        open.settings.migration_source().ok_or_else(has_ended)?;
        let Some(baseline) = baseline_of(&own).await? else { return Ok(CatchUp::Unknown) };
        let print = there.fingerprint;
        let is_mirrored = self.mirrors && baseline.changes > 0;
        // The mirror overwrites the version `null`, so only the source's current state can be judged.
        if is_mirrored && there.manifest.is_null {
            return Ok(CatchUp::Settled);
        }
        if let Some(at) = baseline.versions.iter().rposition(|known| known.identity == print.identity) {
            return merge_attributes(&own, &open, &there, baseline, at).await;
        }
        let object = Some(&there.manifest).filter(|version| !version.is_delete_marker());
        let is_settled = if baseline.may_omit(&print) {
            find_copy(&own, &there).await?.is_none_or(|FoundVersion { manifest: here, .. }| {
                hash_of_tags(&here.headers) == print.tags
                    && extended(here.lock, there.manifest.lock, own.core.wall_unix_ms()) == Some(here.lock)
            })
        } else if baseline.changes == 0 {
            return self.import(&own, &open, there, baseline, is_newest).await;
        } else if is_mirrored {
            // The versions from the first change on are the mirror's, or were superseded by the mirror's.
            self.has_met_mirror |= hash_of_state(object.map(|object| object.etag)) == baseline.mirrored[0];
            self.has_met_mirror || !self.precedes_change(&baseline, print.modified_unix_ms)
        } else if is_newest {
            is_same(object, own.current().await?.as_ref())
        } else {
            object.is_none()
        };
        Ok(if is_settled { CatchUp::Settled } else { CatchUp::Conflict })
    }

    /// Adds a version that is new at the source as the newest version of a key that has not changed here.
    async fn import(
        &self,
        own: &KeyTransaction<'_>,
        open: &OpenBucket,
        there: Migrated,
        mut baseline: Baseline,
        is_newest: bool,
    ) -> Result<CatchUp, Refusal> {
        let order = match newest_of(own).await? {
            _ if open.settings.versioning == Versioning::Off => Order::FIRST,
            None => Order::FIRST_MIGRATED,
            // A version that belongs between the imported versions cannot be added.
            Some(newest)
                if !newest.order().is_migrated()
                    || !is_newest
                        && there.manifest.modified_unix_ms / 1000 < newest.modified_unix_ms / 1000 =>
            {
                return Ok(CatchUp::Conflict);
            }
            Some(newest) => newest.order().next(),
        };
        let replaced = if there.manifest.is_null { own.version(VersionId::Null).await? } else { None };
        if replaced.as_ref().is_some_and(|replaced| replaced.manifest.lock != ObjectLock::default()) {
            return Ok(CatchUp::Conflict);
        }
        let mut proposal = Proposal::default();
        baseline.push(there.fingerprint);
        let new = there.into_new(own, &mut proposal, self.remote, order).await?;
        let transition = own.insert(open, new, replaced, Cause::Migration).await?;
        own.apply(&mut proposal, open, transition).await?;
        own.put_baseline(&mut proposal, Some(baseline));
        own.commit(&mut proposal).await.map(|()| CatchUp::Copied)
    }
}

/// Returns the imported copy of the source's version, unless it was removed or replaced here.
async fn find_copy(own: &KeyTransaction<'_>, there: &Migrated) -> Result<Option<FoundVersion>, Refusal> {
    if there.manifest.is_null {
        let found = own.version(VersionId::Null).await?;
        return Ok(found.filter(|found| is_same(Some(&there.manifest), Some(&found.manifest))));
    }
    match own.indexed_version(there.ids[0]).await? {
        None => own.indexed_version(there.ids[1]).await,
        found => Ok(found),
    }
}

/// Copies the changes that the source has made to the tags and the lock of the imported version
/// `baseline.versions[at]`.
async fn merge_attributes(
    own: &KeyTransaction<'_>,
    open: &OpenBucket,
    there: &Migrated,
    mut baseline: Baseline,
    at: usize,
) -> Result<CatchUp, Refusal> {
    let print = there.fingerprint;
    let known = &mut baseline.versions[at];
    if (known.tags, known.lock) == (print.tags, print.lock) {
        return Ok(CatchUp::Settled);
    }
    let Some(found) = find_copy(own, there).await? else { return Ok(CatchUp::Conflict) };
    let mut merged = found.manifest.clone();
    if known.tags != print.tags && [known.tags, print.tags].contains(&hash_of_tags(&merged.headers)) {
        merged.headers.retain(|(name, _)| name != TAGGING);
        merged.headers.extend(there.manifest.headers.iter().filter(|(name, _)| name == TAGGING).cloned());
        known.tags = print.tags;
    }
    if known.lock != print.lock
        && let Some(lock) = extended(merged.lock, there.manifest.lock, own.core.wall_unix_ms())
    {
        merged.lock = lock;
        known.lock = print.lock;
    }
    let is_merged = (known.tags, known.lock) == (print.tags, print.lock);
    let mut proposal = Proposal::default();
    if merged.lock.retention.is_some() {
        lock_clock::put_clock(&mut proposal.batch, own.core, own.lead, own.group).await?;
    }
    own.apply(&mut proposal, open, Transition::change(found, merged, Cause::Migration)).await?;
    own.put_baseline(&mut proposal, Some(baseline));
    own.commit(&mut proposal).await?;
    Ok(if is_merged { CatchUp::Copied } else { CatchUp::Conflict })
}

/// Returns the lock that protects as much as `here` and `there` together, or `None` if one retention is longer
/// and the other is stricter.
fn extended(here: ObjectLock, there: ObjectLock, now_unix_ms: u64) -> Option<ObjectLock> {
    let covers = |one: Option<Retention>, other: Option<Retention>| {
        other.is_none_or(|other| {
            one.is_some_and(|one| {
                let is_as_strict = one.mode == RetentionMode::Compliance || other.mode == one.mode;
                one.until_unix_ms >= other.until_unix_ms
                    && (is_as_strict || other.until_unix_ms < now_unix_ms)
            })
        })
    };
    let retention = if covers(here.retention, there.retention) {
        here.retention
    } else if covers(there.retention, here.retention) {
        there.retention
    } else {
        return None;
    };
    Some(ObjectLock { retention, legal_hold: here.legal_hold.max(there.legal_hold) })
}

#[cfg(test)]
mod tests {
    use super::*;
    use RetentionMode::{Compliance, Governance};

    #[test]
    fn a_lock_is_only_extended() {
        let lock = |mode, until_unix_ms| ObjectLock {
            retention: Some(Retention { mode, until_unix_ms }),
            legal_hold: None,
        };
        let hold = |is_on| ObjectLock { retention: None, legal_hold: Some(is_on) };
        for (one, other, expected) in [
            (lock(Governance, 20), lock(Governance, 30), Some(lock(Governance, 30))),
            (lock(Governance, 20), lock(Compliance, 20), Some(lock(Compliance, 20))),
            (lock(Governance, 20), ObjectLock::default(), Some(lock(Governance, 20))),
            (lock(Governance, 30), lock(Compliance, 20), None),
            // The stricter retention has ended.
            (lock(Governance, 30), lock(Compliance, 5), Some(lock(Governance, 30))),
            (hold(true), hold(false), Some(hold(true))),
        ] {
            assert_eq!([extended(one, other, 10), extended(other, one, 10)], [expected; 2]);
        }
    }
}
