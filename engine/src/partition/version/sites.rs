//! The versions of a key that other sites have, too.
//!
//! What must hold:
//! - A new stamp is later than all versions and removals of its key, so it never has the order of one that was removed.
//! - An order has a version or a removal, not both. The version `null` is later than the removal of such versions.
//! - What a lifecycle rule does gets no time, only the next stamp. So all sites do the same, and no write that is on its way loses to it.
//! - A site passes on the removals and changes that it gets, but not new versions: their writer sends these to all.

use super::{FoundVersion, Key, check_not_being_renamed};
use crate::api::{
    BucketSites, NULL_REMOVAL, ObjectError, ObjectLock, RemovedVersion, RetentionMode, SiteChange,
    SiteChangeKind, Versioning, stamp,
};
use crate::net::message::Refusal;
use crate::partition::bucket::OpenBucket;
use crate::partition::change::Change;
use crate::partition::scan::{decoded, next_row};
use crate::records::manifest::Manifest;
use crate::records::rows;
use buckets_meta::ViewScan;
use buckets_ring::id::ObjectId;
use bytes::Bytes;
use std::collections::BTreeSet;
use std::ops::Bound;

/// What can change about a version, each by itself.
#[derive(Clone, Copy)]
pub(in crate::partition) enum Attribute {
    Tags,
    Acl,
    Retention,
    LegalHold,
}

impl Key<'_> {
    fn removal_row(&self, place: u64) -> Bytes {
        rows::removal(self.bucket, self.key.as_bytes(), place)
    }

    /// What is remembered of a removed version.
    pub(in crate::partition) async fn removal(&self, place: u64) -> Result<Option<RemovedVersion>, Refusal> {
        let record = self.read(&self.removal_row(place)).await?;
        record.map(|record| decoded(RemovedVersion::decode(&record))).transpose()
    }

    /// The removals from a place down.
    pub(in crate::partition) fn scan_removals(&self, from: u64) -> ViewScan {
        self.view.scan(Bound::Included(self.removal_row(from)), Bound::Included(self.removal_row(0)))
    }

    /// The noncurrent versions from an order down.
    pub(in crate::partition) fn scan_noncurrent_from(&self, order: u64) -> ViewScan {
        self.view.scan(Bound::Included(self.noncurrent_row(order)), Bound::Included(self.noncurrent_row(0)))
    }

    /// The version with this order. Needs no latch: it is found although it becomes current or noncurrent meanwhile.
    pub(in crate::partition) async fn at_order(&self, order: u64) -> Result<Option<FoundVersion>, Refusal> {
        loop {
            let before = self.current().await?;
            if let Some(manifest) = before.clone().filter(|current| current.order == order) {
                return Ok(Some(FoundVersion { manifest, is_current: true }));
            }
            if let Some(manifest) = self.read_manifest(&self.noncurrent_row(order)).await? {
                return Ok(Some(FoundVersion { manifest, is_current: false }));
            }
            let order_of = |current: Option<Manifest>| current.map(|current| current.order);
            if order_of(self.current().await?) == order_of(before) {
                return Ok(None);
            }
        }
    }

    /// The stamp of the next version or deletion.
    pub(in crate::partition) async fn next_stamp(
        &self,
        open: &OpenBucket,
        sites: &BucketSites,
        current: Option<&Manifest>,
    ) -> Result<u64, Refusal> {
        let mut after = match current {
            Some(current) => current.order,
            None if open.settings.versioning == Versioning::Off => 0,
            None => self.newest_noncurrent(&BTreeSet::new()).await?.map_or(0, |newest| newest.order),
        };
        // That of the version `null` comes first, then the newest of the others.
        let mut removals = self.scan_removals(NULL_REMOVAL);
        while let Some((_, record)) = next_row(self.core, self.group, &mut removals).await? {
            let removed = decoded(RemovedVersion::decode(&record))?;
            after = after.max(removed.order);
            if !removed.is_null {
                break;
            }
        }
        Ok(match (open.is_by_rule, open.settings.versioning) {
            // The next one is left to the rules of other sites, even if the clock here is behind.
            (false, _) => stamp(self.core.wall_unix_ms(), stamp(0, after, 0), sites.own),
            (true, Versioning::Enabled) => stamp(0, after, 0),
            // Another order: the setting may differ between sites.
            (true, _) => stamp(0, after, u8::MAX),
        })
    }

    /// The id of the delete marker with which every site expires a version.
    pub(super) fn marker_of_rule(&self, expired: &Manifest, order: u64) -> ObjectId {
        let name =
            [&order.to_le_bytes(), &expired.modified_unix_ms.to_le_bytes(), self.key.as_bytes()].concat();
        ObjectId(uuid::Uuid::new_v5(&uuid::Uuid::from_bytes(expired.etag.digest), &name))
    }

    /// Adds a change to the queues of the other sites, if the bucket has any.
    pub(in crate::partition) fn tell_sites(
        &self,
        change: &mut Change,
        open: &OpenBucket,
        kind: SiteChangeKind,
    ) {
        let Some(sites) = open.settings.sites() else { return };
        change.tell_sites(
            sites.others.iter().copied().filter(|site| Some(*site) != open.from_site),
            &self.change_for_sites(kind),
        );
    }

    pub(in crate::partition) fn change_for_sites(&self, kind: SiteChangeKind) -> SiteChange {
        SiteChange { bucket: self.bucket, key: self.key.to_owned(), kind, unix_ms: self.core.wall_unix_ms() }
    }

    pub(in crate::partition) fn put_removal(&self, change: &mut Change, removed: &RemovedVersion) {
        change.batch.put(self.removal_row(removed.place()), removed.encode());
    }

    /// Remembers that a key without versions was deleted, if other sites have it.
    pub(super) fn note_deleted(&self, change: &mut Change, open: &OpenBucket, stamp: u64) {
        if open.settings.sites().is_some() {
            let unix_ms = self.core.wall_unix_ms();
            let removed =
                RemovedVersion { order: stamp, is_null: true, unix_ms, ..RemovedVersion::default() };
            self.put_removal(change, &removed);
            self.tell_sites(change, open, SiteChangeKind::Removed(removed));
        }
    }

    /// Remembers that a version was removed by its id.
    pub(super) async fn note_removed(
        &self,
        change: &mut Change,
        open: &OpenBucket,
        version: &Manifest,
    ) -> Result<(), Refusal> {
        let Manifest { order, is_null, .. } = *version;
        let removed = RemovedVersion {
            order,
            is_null,
            lock: version.sharing.stamps().lock,
            unix_ms: self.core.wall_unix_ms(),
        };
        let removed = self.removal(removed.place()).await?.map_or(removed, |known| removed.with(known));
        self.put_removal(change, &removed);
        self.tell_sites(change, open, SiteChangeKind::Removed(removed));
        Ok(())
    }

    /// Stamps a change of a version that was just made. `was`: its lock before.
    pub(in crate::partition) fn note_changed(
        &self,
        change: &mut Change,
        open: &OpenBucket,
        (was, version): (ObjectLock, &mut Manifest),
        attribute: Attribute,
    ) {
        let Some(sites) = open.settings.sites() else { return };
        let retentions = [was.retention, version.lock.retention].into_iter().flatten();
        let until = retentions
            .filter(|retention| retention.mode == RetentionMode::Compliance)
            .map(|retention| retention.until_unix_ms)
            .max();
        let stamps = version.sharing.changes.get_or_insert_default();
        let last = match attribute {
            Attribute::Tags => &mut stamps.tags,
            Attribute::Acl => &mut stamps.acl,
            Attribute::LegalHold => &mut stamps.lock.legal_hold,
            Attribute::Retention => {
                stamps.lock.retention.0 = stamps.lock.retention.0.max(until.unwrap_or(0));
                &mut stamps.lock.retention.1
            }
        };
        *last = stamp(self.core.wall_unix_ms(), *last, sites.own);
        self.tell_sites(change, open, SiteChangeKind::Changed(version.order));
    }

    /// Gives the current version a new stamp, because it is about to grow. Its row as a small body is gone afterwards.
    pub(in crate::partition) async fn stamp_anew(
        &self,
        change: &mut Change,
        open: &OpenBucket,
        sites: &BucketSites,
        version: &mut Manifest,
    ) -> Result<(), Refusal> {
        if version.is_to_be_packed() {
            change.batch.delete(self.body_row(version.order));
        }
        version.order = self.next_stamp(open, sites, Some(version)).await?;
        Ok(())
    }

    /// Adds a version that another site has written, at the place of its order. `replaced`: the older version `null`, if it is one.
    pub(in crate::partition) async fn insert(
        &self,
        change: &mut Change,
        open: &OpenBucket,
        (version, inline): (&Manifest, Option<Bytes>),
        replaced: Option<FoundVersion>,
    ) -> Result<(), Refusal> {
        let mut current = self.current().await?;
        current.iter().try_for_each(check_not_being_renamed)?;
        let (had_current, mut gone) = (current.is_some(), BTreeSet::new());
        if let Some(FoundVersion { manifest, is_current }) = replaced {
            gone.insert(manifest.order);
            match is_current {
                true => current = None,
                false => self.delete_noncurrent(change, &manifest),
            }
            let preserved = is_current.then(|| self.preserve(change, open, &manifest)).flatten();
            self.free(change, preserved.as_deref().unwrap_or(&manifest), preserved.is_some()).await?;
        }
        let newest = match &current {
            Some(current) => Some(current.order),
            None if open.settings.versioning == Versioning::Off => None,
            None => self.newest_noncurrent(&gone).await?.map(|newest| newest.order),
        };
        let is_newest = Some(version.order) > newest;
        if !is_newest && had_current && current.is_none() {
            return Err(ObjectError::Internal("the versions of a key are not in their order".into()).into());
        }
        if is_newest && had_current {
            if let Some(current) = current {
                let preserved = self.preserve(change, open, &current);
                self.put_noncurrent(change, preserved.as_deref().unwrap_or(&current));
            }
            change.usage(self.bucket).objects -= 1;
            change.batch.delete(self.current_row());
        }
        if inline.is_none() {
            self.update_small_body(change, false, version);
        }
        self.add_migrated(change, version, inline, is_newest && !version.is_delete_marker());
        Ok(())
    }

    /// Forgets the removal of a version that returns, because its lock was changed elsewhere meanwhile.
    pub(in crate::partition) fn revive(&self, change: &mut Change, removed: &RemovedVersion) {
        change.batch.delete(self.removal_row(removed.place()));
    }

    /// Writes a delete marker in place of one with the same order, which a lifecycle rule has written here.
    pub(in crate::partition) fn replace_marker(&self, change: &mut Change, own: &Manifest, other: &Manifest) {
        self.delete_noncurrent(change, own);
        self.put_noncurrent(change, other);
    }
}
