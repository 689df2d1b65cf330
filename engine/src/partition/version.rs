//! The versions of a key, and how a new one replaces the current one.
//!
//! What must hold:
//! - The newest version is in row `o`, unless it is a delete marker. All others are in rows `v`, so that the cost of
//!   listing current objects does not depend on the number of old versions.
//! - Manifests are added and removed only here, in one batch with their body row, their garbage, and what they leave in a pack.
//! - A version keeps its order, and so the row of its body, when it becomes current or noncurrent.
//! - While other sites have the bucket, a new version gets a stamp as its order, and each change is told to them in its batch.
//! - The versions of a key are changed only under its latch.

mod by_id;
mod lending;
mod preserved;
mod remote;
mod returning;
mod sites;

pub(super) use lending::Home;
pub(super) use sites::Attribute;

use super::bucket::OpenBucket;
use super::change::{Change, row_bytes};
use super::lock::check_removable;
use super::scan::{decoded, is_damage, next_row, read_row, visit_rows};
use crate::api::{
    Deleted, Deletion, EventDetails, EventKind, MIGRATED_ORDERS, ObjectError, SiteChangeKind, TAGGING,
    UNKNOWN_ORDER, VersionId, Versioning, WriteCondition,
};
use crate::core::groups::Lead;
use crate::core::{Core, View};
use crate::health::wrong_clocks::AGREE_MS;
use crate::net::message::Refusal;
use crate::records::manifest::{
    Body, Lending, Manifest, PackEntry, PackedAt, RenameRecord, Sharing, decode_number, encode_number,
};
use crate::records::rows;
use buckets_meta::ViewScan;
use buckets_ring::id::{BucketId, GroupId, ObjectId};
use bytes::Bytes;
use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::ops::Bound;
use std::rc::Rc;

/// A new version that becomes the newest one.
pub(super) struct NewVersion {
    pub(super) manifest: Manifest,
    /// The value of the row with the inline body, if there is one: the version's id, then the body.
    pub(super) inline: Option<Bytes>,
    pub(super) event: EventKind,
}

/// A key, with the rows to read it from.
#[derive(Clone, Copy)]
pub(super) struct Key<'a> {
    pub(super) core: &'a Rc<Core>,
    pub(super) group: GroupId,
    pub(super) view: &'a View,
    pub(super) bucket: BucketId,
    pub(super) key: &'a str,
}

/// A version, and whether it is current.
pub(super) struct FoundVersion {
    pub(super) manifest: Manifest,
    pub(super) is_current: bool,
}

impl Key<'_> {
    async fn read(&self, row: &Bytes) -> Result<Option<Bytes>, Refusal> {
        read_row(self.core, self.view, self.group, row).await
    }

    async fn read_manifest(&self, row: &Bytes) -> Result<Option<Manifest>, Refusal> {
        self.read(row).await?.map(|record| decoded(Manifest::decode(&record))).transpose()
    }

    fn current_row(&self) -> Bytes {
        rows::object(self.bucket, self.key.as_bytes())
    }

    fn noncurrent_row(&self, order: u64) -> Bytes {
        rows::version(self.bucket, self.key.as_bytes(), order)
    }

    fn body_row(&self, order: u64) -> Bytes {
        rows::inline_body(self.bucket, self.key.as_bytes(), order)
    }

    fn kept_row(&self, version: ObjectId) -> Bytes {
        rows::kept(self.bucket, self.key.as_bytes(), version)
    }

    fn null_row(&self) -> Bytes {
        rows::null_version(self.bucket, self.key.as_bytes())
    }

    /// The newest version, unless it is a delete marker.
    pub(super) async fn current(&self) -> Result<Option<Manifest>, Refusal> {
        self.read_manifest(&self.current_row()).await
    }

    /// The newest noncurrent version, not counting those with an order in `except`. If there is no current version, it
    /// is a delete marker.
    pub(super) async fn newest_noncurrent(
        &self,
        except: &BTreeSet<u64>,
    ) -> Result<Option<Manifest>, Refusal> {
        let mut scan = self.scan_noncurrent();
        while let Some((_, record)) = next_row(self.core, self.group, &mut scan).await? {
            let version = decoded(Manifest::decode(&record))?;
            if !except.contains(&version.order) {
                return Ok(Some(version));
            }
            self.core.env.yield_if_needed().await;
        }
        Ok(None)
    }

    /// Fails if a condition names another newest version or delete marker than the key has.
    pub(super) async fn check_newest(
        &self,
        condition: &WriteCondition,
        current: Option<&Manifest>,
    ) -> Result<(), Refusal> {
        let WriteCondition::IfNewest { newest, .. } = condition else { return Ok(()) };
        let found = match current {
            Some(current) => Some(current.object),
            None => Box::pin(self.newest_noncurrent(&BTreeSet::new())).await?.map(|marker| marker.object),
        };
        if found == *newest { Ok(()) } else { Err(ObjectError::PreconditionFailed.into()) }
    }

    /// The noncurrent versions, newest first.
    pub(super) fn scan_noncurrent(&self) -> ViewScan {
        let start = Bound::Included(self.noncurrent_row(u64::MAX));
        let end = Bound::Excluded(rows::after_versions(self.bucket, self.key.as_bytes()));
        self.view.scan(start, end)
    }

    /// A version by its id. The version `null` is also found by the id of its write, which no later one has.
    pub(super) async fn version(&self, id: VersionId) -> Result<Option<FoundVersion>, Refusal> {
        if let VersionId::Id { object, order: UNKNOWN_ORDER } = id {
            let found = Box::pin(self.version_of_write(object)).await?;
            return Ok(found.filter(|found| MIGRATED_ORDERS.contains(&found.manifest.order)));
        }
        let is_it = |manifest: &Manifest| match id {
            VersionId::Null => manifest.is_null,
            VersionId::Id { object, order } => (manifest.object, manifest.order) == (object, order),
        };
        let current = self.current().await?;
        if let Some(manifest) = current.filter(is_it) {
            return Ok(Some(FoundVersion { manifest, is_current: true }));
        }
        let order = match id {
            VersionId::Id { order, .. } => Some(order),
            VersionId::Null => self.read_order(&self.null_row()).await?,
        };
        let Some(order) = order else { return Ok(None) };
        let manifest = self.read_manifest(&self.noncurrent_row(order)).await?;
        let manifest = manifest.filter(is_it);
        Ok(manifest.map(|manifest| FoundVersion { manifest, is_current: false }))
    }

    /// A version to change, by its id, or the current one. Fails with `NoSuchVersion` or `NoSuchKey`.
    pub(super) async fn version_or_current(&self, id: Option<VersionId>) -> Result<FoundVersion, Refusal> {
        let found = match id {
            Some(id) => self.version(id).await?.ok_or(ObjectError::NoSuchVersion)?,
            None => {
                let manifest = self.current().await?.ok_or(ObjectError::NoSuchKey)?;
                FoundVersion { manifest, is_current: true }
            }
        };
        check_not_being_renamed(&found.manifest)?;
        Ok(found)
    }

    /// What is kept of a version that was renamed, or was removed while it was lent: its body.
    pub(super) async fn kept(&self, version: ObjectId) -> Result<Option<Manifest>, Refusal> {
        self.read_manifest(&self.kept_row(version)).await
    }

    /// Whether a rename of the current object has begun and cannot end, because its record is damaged.
    pub(super) async fn is_rename_damaged(&self) -> Result<bool, Refusal> {
        let record = self.read(&rows::being_renamed(self.bucket, self.key.as_bytes())).await?;
        Ok(record.is_some_and(|record| RenameRecord::decode(&record).is_err()))
    }

    /// Whether the current object can be replaced or deleted although it is locked by a rename. It must not become a noncurrent version,
    /// whose removal would free its chunks.
    pub(super) async fn may_replace_locked(&self, open: &OpenBucket) -> Result<bool, Refusal> {
        Ok(open.settings.versioning != Versioning::Enabled && Box::pin(self.is_rename_damaged()).await?)
    }

    /// Whether the inline body of a version is there: that of the write `object`, with this order.
    pub(super) async fn has_body(&self, object: ObjectId, order: u64) -> Result<bool, Refusal> {
        let body = self.read(&self.body_row(order)).await?;
        Ok(body.is_some_and(|body| body.starts_with(object.as_bytes())))
    }

    async fn read_order(&self, row: &Bytes) -> Result<Option<u64>, Refusal> {
        let record = self.read(row).await?;
        record.map(|record| decoded(decode_number("version order", &record))).transpose()
    }

    /// Makes `next` the newest version, or deletes the key if it is `None`. The current version becomes noncurrent,
    /// unless the new one replaces it. Returns the new version or delete marker, if the bucket is versioned.
    pub(super) async fn replace(
        &self,
        change: &mut Change,
        open: &OpenBucket,
        current: Option<&Manifest>,
        next: Option<NewVersion>,
    ) -> Result<Option<VersionId>, Refusal> {
        if current.is_some_and(|current| current.is_being_renamed) {
            if !self.may_replace_locked(open).await? {
                return Err(Refusal::BeingRenamed);
            }
            change.batch.delete(rows::being_renamed(self.bucket, self.key.as_bytes()));
            change.removes_damage = true;
        }
        self.note_for_origin(change, open);
        let preserved = current.and_then(|current| self.preserve(change, open, current));
        let current = preserved.as_deref().or(current);
        let versioning = open.settings.versioning;
        // The next version replaces the version `null`.
        let is_null = versioning != Versioning::Enabled;
        let stamp = match open.settings.sites() {
            Some(sites) => Some(Box::pin(self.next_stamp(open, sites, current)).await?),
            None => None,
        };
        let (order, written_before) = match current {
            Some(replaced) if is_null && replaced.is_null => {
                change.usage(self.bucket).bytes -= replaced.size as i64;
                let is_kept = replaced.is_being_renamed && matches!(replaced.body, Body::Chunked(_));
                if replaced.sharing.lending == Lending::Lent && !is_kept {
                    Box::pin(self.keep_for_loans(change, replaced, preserved.is_some())).await?;
                } else {
                    match replaced.is_being_renamed {
                        true => self.keep_chunks(change, replaced),
                        false => change.add_garbage_of(replaced),
                    }
                    let is_overwritten = next.as_ref().is_some_and(|next| next.manifest.is_to_be_packed());
                    if !is_overwritten || stamp.is_some() || !replaced.is_to_be_packed() {
                        self.free_small_body(change, replaced);
                    }
                }
                (replaced.order, replaced.modified_unix_ms)
            }
            current => {
                let behind = |newest: &Manifest| {
                    let is_migrated = MIGRATED_ORDERS.contains(&newest.order);
                    (
                        if is_migrated { MIGRATED_ORDERS.end } else { newest.order + 1 },
                        newest.modified_unix_ms,
                    )
                };
                let place = match current {
                    Some(current) => {
                        self.put_noncurrent(change, current);
                        Some(behind(current))
                    }
                    None if versioning == Versioning::Off => None,
                    None => self.newest_noncurrent(&BTreeSet::new()).await?.as_ref().map(behind),
                };
                if versioning == Versioning::Suspended
                    && let Some(null) = self.version(VersionId::Null).await?
                {
                    self.delete_noncurrent(change, &null.manifest);
                    self.free(change, &null.manifest, false).await?;
                }
                place.unwrap_or_default()
            }
        };
        let order = stamp.unwrap_or(order);
        let placed = |manifest: Manifest| {
            let modified_unix_ms =
                not_before(written_before, manifest.modified_unix_ms).max(open.least_unix_ms);
            let sharing = Sharing {
                epoch: open.settings.epoch(),
                lending: Lending::None,
                changes: None,
                ..manifest.sharing
            };
            Manifest { order, is_null, modified_unix_ms, sharing, ..manifest }
        };
        change.usage(self.bucket).objects += i64::from(next.is_some()) - i64::from(current.is_some());
        let version = match next {
            Some(NewVersion { manifest, inline, event }) => {
                let manifest = placed(manifest);
                change.add_event(&open.settings, self.bucket, || {
                    self.event(event, &manifest, manifest.shown_version(versioning))
                });
                change.usage(self.bucket).bytes += manifest.size as i64;
                change.batch.put(self.current_row(), manifest.encode());
                self.schedule_move(change, &manifest);
                self.tell_sites(change, open, SiteChangeKind::Written { order, bytes: manifest.size });
                if manifest.is_to_be_packed() {
                    change.inline_bytes += inline.as_ref().map_or(0, |body| body.len() + row_bytes(self.key));
                    let id = || Bytes::copy_from_slice(manifest.object.as_bytes());
                    change.batch.put(self.body_row(order), inline.unwrap_or_else(id));
                }
                manifest.version()
            }
            None => {
                if current.is_some() {
                    change.batch.delete(self.current_row());
                }
                if versioning == Versioning::Off {
                    if let Some(removed) = current {
                        let kind = if open.is_by_rule { EventKind::Expired } else { EventKind::Removed };
                        change.add_event(&open.settings, self.bucket, || self.removed(kind, removed, None));
                    }
                    // Also without an object: another site may have written one earlier.
                    self.note_deleted(change, open, order);
                    return Ok(None);
                }
                let object = match current.filter(|_| open.is_by_rule && stamp.is_some()) {
                    Some(expired) => self.marker_of_rule(expired, order),
                    // See `VersionId::is_marker_of_client`.
                    None if change.is_of_client() => {
                        ObjectId(uuid::Builder::from_custom_bytes(self.core.env.random_id()).into_uuid())
                    }
                    None => ObjectId::from_random(self.core.env.random_id()),
                };
                self.tell_sites(change, open, SiteChangeKind::Written { order, bytes: 0 });
                let marker = placed(Manifest::delete_marker(object, self.core.wall_unix_ms()));
                self.put_noncurrent(change, &marker);
                let kind =
                    if open.is_by_rule { EventKind::ExpiredWithMarker } else { EventKind::DeleteMarker };
                change.add_event(&open.settings, self.bucket, || {
                    self.removed(kind, &marker, Some(marker.version()))
                });
                marker.version()
            }
        };
        Ok(Some(version).filter(|_| versioning != Versioning::Off))
    }

    /// Removes versions permanently, each if its condition holds, and returns the results in order. If the newest one
    /// is removed, the next older one becomes the newest. If there are fewer results than versions, commit this change
    /// and call again for the rest.
    pub(super) async fn remove(
        &self,
        change: &mut Change,
        lead: &Lead,
        open: &OpenBucket,
        removals: &[(VersionId, &Deletion)],
    ) -> Result<Vec<Result<Deleted, ObjectError>>, Refusal> {
        let versioning = open.settings.versioning;
        let kind = if open.is_by_rule { EventKind::Expired } else { EventKind::Removed };
        let mut gone = BTreeSet::new();
        let mut is_current_gone = false;
        let mut results = Vec::with_capacity(removals.len());
        for (id, Deletion { condition, bypasses_governance, .. }) in removals {
            if !results.is_empty() && change.bytes() >= self.core.limits.proposal_bytes {
                break;
            }
            let found = self.version(*id).await?.filter(|found| !gone.contains(&found.manifest.order));
            let manifest = found.as_ref().map(|found| &found.manifest);
            let mut checked = check_deletion(condition, manifest).map_err(Refusal::from);
            if let (Ok(()), Some(manifest)) = (&checked, manifest) {
                checked =
                    check_removable(self.core, lead, self.group, &manifest.lock, *bypasses_governance).await;
            }
            match checked {
                Err(Refusal::Object(error)) => {
                    results.push(Err(error));
                    continue;
                }
                checked => checked?,
            }
            // It does not exist, so there is nothing to remove.
            let Some(FoundVersion { manifest, is_current }) = found else {
                results.push(Ok(Deleted::default()));
                continue;
            };
            if open.settings.sites().is_some() {
                Box::pin(self.note_removed(change, open, &manifest)).await?;
            }
            gone.insert(manifest.order);
            is_current_gone |= is_current;
            if !is_current {
                self.delete_noncurrent(change, &manifest);
            }
            let preserved = is_current.then(|| self.preserve(change, open, &manifest)).flatten();
            self.free(change, preserved.as_deref().unwrap_or(&manifest), preserved.is_some()).await?;
            change.add_event(&open.settings, self.bucket, || {
                self.removed(kind, &manifest, manifest.shown_version(versioning))
            });
            results.push(Ok(Deleted { marker: manifest.is_delete_marker().then_some(*id) }));
        }
        if gone.is_empty() || (!is_current_gone && self.current().await?.is_some()) {
            return Ok(results);
        }
        let next = match versioning {
            Versioning::Off => None,
            _ => self.newest_noncurrent(&gone).await?.filter(|next| !next.is_delete_marker()),
        };
        change.usage(self.bucket).objects += i64::from(next.is_some()) - i64::from(is_current_gone);
        if next.is_some() || is_current_gone {
            self.note_for_origin(change, open);
        }
        match next {
            Some(mut next) => {
                self.delete_noncurrent(change, &next);
                next.sharing.epoch = open.settings.epoch();
                change.batch.put(self.current_row(), next.encode());
            }
            None if is_current_gone => change.batch.delete(self.current_row()),
            None => {}
        }
        Ok(results)
    }

    /// Removes the current object, which has another key now. Its chunks are kept for the new version, unless that one has a copy.
    pub(super) async fn remove_renamed(
        &self,
        change: &mut Change,
        open: &OpenBucket,
        renamed: &Manifest,
        is_copied: bool,
    ) -> Result<(), Refusal> {
        if let Some(sites) = open.settings.sites() {
            let stamp = Box::pin(self.next_stamp(open, sites, Some(renamed))).await?;
            self.note_deleted(change, open, stamp);
        }
        let preserved = self.preserve(change, open, renamed);
        let renamed = preserved.as_deref().unwrap_or(renamed);
        change.batch.delete(self.current_row());
        change.usage(self.bucket).objects -= 1;
        change.add_event(&open.settings, self.bucket, || self.removed(EventKind::Removed, renamed, None));
        if is_copied {
            return self.free(change, renamed, preserved.is_some()).await;
        }
        change.usage(self.bucket).bytes -= renamed.size as i64;
        self.free_small_body(change, renamed);
        self.keep_chunks(change, renamed);
        Ok(())
    }

    /// Keeps the chunks of a removed object for its new key.
    fn keep_chunks(&self, change: &mut Change, renamed: &Manifest) {
        if let Body::Chunked(_) = renamed.body {
            let kept = Manifest { is_being_renamed: false, headers: Vec::new(), ..renamed.clone() };
            change.batch.put(self.kept_row(renamed.object), kept.encode());
        }
    }

    /// An event about a version that exists.
    pub(super) fn event(
        &self,
        kind: EventKind,
        manifest: &Manifest,
        version: Option<VersionId>,
    ) -> EventDetails {
        let tagging = manifest.headers.iter().find(|(name, _)| name == TAGGING);
        EventDetails {
            kind,
            key: self.key.to_owned(),
            version: version.map(|version| version.to_string()),
            size: manifest.size,
            etag: manifest.etag.text(),
            tagging: tagging.map(|(_, tags)| tags.clone()),
            headers: EventDetails::headers_of(&manifest.headers),
            modified_unix_ms: manifest.modified_unix_ms,
            unix_ms: self.core.wall_unix_ms(),
            requester: None,
            target: None,
        }
    }

    fn removed(&self, kind: EventKind, manifest: &Manifest, version: Option<VersionId>) -> EventDetails {
        let event = self.event(kind, manifest, version);
        EventDetails { size: 0, etag: String::new(), tagging: None, headers: Vec::new(), ..event }
    }

    /// Writes a version again after a change that does not affect its identity.
    pub(super) fn rewrite(&self, change: &mut Change, version: &FoundVersion) {
        let row = match version.is_current {
            true => self.current_row(),
            false if version.manifest.sharing.lending == Lending::OnlyLent => {
                self.kept_row(version.manifest.object)
            }
            false => self.noncurrent_row(version.manifest.order),
        };
        change.batch.put(row, version.manifest.encode());
    }

    /// Adds a noncurrent version.
    fn put_noncurrent(&self, change: &mut Change, version: &Manifest) {
        let order = || encode_number(version.order);
        change.usage(self.bucket).noncurrent_versions += 1;
        change.batch.put(self.noncurrent_row(version.order), version.encode());
        for row in rows::orders_of(self.bucket, self.key.as_bytes(), version.object, version.order) {
            change.batch.put(row, order());
        }
        if version.is_null {
            change.batch.put(self.null_row(), order());
        }
    }

    /// Removes the rows that [`Key::put_noncurrent`] adds.
    fn delete_noncurrent(&self, change: &mut Change, version: &Manifest) {
        change.usage(self.bucket).noncurrent_versions -= 1;
        change.batch.delete(self.noncurrent_row(version.order));
        for row in rows::orders_of(self.bucket, self.key.as_bytes(), version.object, version.order) {
            change.batch.delete(row);
        }
        if version.is_null {
            change.batch.delete(self.null_row());
        }
    }

    /// Adds the body of a removed version to the garbage, unless it is lent. `is_preserved`: this change lends it to snapshots.
    async fn free(&self, change: &mut Change, version: &Manifest, is_preserved: bool) -> Result<(), Refusal> {
        change.usage(self.bucket).bytes -= version.size as i64;
        if version.sharing.lending == Lending::Lent {
            return Box::pin(self.keep_for_loans(change, version, is_preserved)).await;
        }
        change.add_garbage_of(version);
        self.free_small_body(change, version);
        Ok(())
    }

    /// Removes the row of an inline body, or of one that is to be packed. Of a body in a pack, records that the pack need not keep it
    /// for this version.
    pub(super) fn free_small_body(&self, change: &mut Change, version: &Manifest) {
        match version.body {
            _ if version.is_to_be_packed() => change.batch.delete(self.body_row(version.order)),
            Body::Packed(at) => {
                change.release(at, version.object, self.bytes_in_pack(version));
            }
            Body::Inline | Body::Chunked(_) | Body::Renamed(_) | Body::Remote(_) | Body::Deleted => {}
        }
    }

    /// Adds or removes the row of a body in chunks, after an append or a change of the erasure code: whether it is to be packed depends on
    /// the number and size of its parts.
    pub(super) fn update_small_body(&self, change: &mut Change, was_to_be_packed: bool, version: &Manifest) {
        let row = self.body_row(version.order);
        match (was_to_be_packed, version.is_to_be_packed()) {
            (true, false) => change.batch.delete(row),
            (false, true) => change.batch.put(row, Bytes::copy_from_slice(version.object.as_bytes())),
            _ => {}
        }
    }

    /// Points a version to the copy of its body in a pack. False if it no longer has the body where that was copied from.
    pub(super) async fn move_body(
        &self,
        change: &mut Change,
        copied: &PackEntry,
        from: &Body,
        to: PackedAt,
    ) -> Result<bool, Refusal> {
        let row = self.current_row();
        if *from == Body::Inline
            && let Some(record) = self.read(&row).await?
            && let Some((order, moved)) = Manifest::move_inline_body(&record, copied, to)
        {
            change.batch.delete(self.body_row(order));
            change.batch.put(row, moved);
            return Ok(true);
        }
        let version = match self.version_with_body(copied.version, |found| found.body == *from).await {
            // The others do not wait for it.
            Err(refusal) if is_damage(&refusal) => None,
            version => version?,
        };
        let is_same = |FoundVersion { manifest, .. }: &FoundVersion| {
            // The chunks of an object that is being renamed may belong to the new version already.
            manifest.small_len() == u64::from(copied.len) && !manifest.is_being_renamed
        };
        let Some(mut version) = version.filter(is_same) else { return Ok(false) };
        self.free_small_body(change, &version.manifest);
        change.add_former_body(&version.manifest);
        version.manifest.move_to_pack(to);
        self.rewrite(change, &version);
        Ok(true)
    }

    /// Moves a body from a pack back to the index.
    pub(super) fn make_inline(&self, change: &mut Change, mut version: FoundVersion, body: &[u8]) {
        self.free_small_body(change, &version.manifest);
        version.manifest.body = Body::Inline;
        let row = [&version.manifest.object.as_bytes()[..], body].concat();
        change.batch.put(self.body_row(version.manifest.order), row);
        self.rewrite(change, &version);
    }

    /// What a version takes in a pack: its body, and its entry in the directory.
    fn bytes_in_pack(&self, version: &Manifest) -> u64 {
        version.small_len() + PackEntry::bytes(self.key) as u64
    }
}

/// The current objects of keys of one bucket, which ascend. If many objects of a bucket expire, their rows are close together, and one scan reads
/// them in a fraction of the time that a look-up of each takes. Fails if a record is damaged.
pub(super) async fn current_objects(keys: &[Key<'_>], lead: &Lead) -> Result<Vec<Option<Manifest>>, Refusal> {
    let (Some(first), Some(last)) = (keys.first(), keys.last()) else { return Ok(Vec::new()) };
    let start = Bound::Included(first.current_row());
    let end = Bytes::from([&last.current_row()[..], &[0]].concat());
    let rows_max = 2 * keys.len();
    let mut current: Vec<Option<Manifest>> = Vec::with_capacity(keys.len());
    let mut damage = None;
    let visit = |row: &[u8], record: &[u8]| {
        let Some(found) = rows::parse_object(row) else { return };
        while let Some(key) = keys.get(current.len()) {
            match key.key.as_bytes().cmp(found) {
                Ordering::Less => current.push(None),
                Ordering::Equal => match Manifest::decode(record) {
                    Ok(manifest) => current.push(Some(manifest)),
                    Err(bad) => {
                        damage = Some(bad);
                        current.push(None);
                    }
                },
                Ordering::Greater => break,
            }
        }
    };
    let visited = visit_rows(first.core, lead, first.group, start, &end, rows_max, visit).await?;
    if let Some(bad) = damage {
        return decoded(Err(bad));
    }
    if visited < rows_max {
        current.resize_with(keys.len(), || None);
    }
    // There are too many other objects before these.
    for key in &keys[current.len()..] {
        current.push(key.current().await?);
        first.core.env.yield_if_needed().await;
    }
    Ok(current)
}

/// The modification time of a new version, if the writing node's clock showed `unix_ms`. It is not earlier than that of
/// the previous version, which may come from a node whose clock is ahead. Two correct clocks differ by at most twice
/// the limit; a previous time that is further ahead is wrong, and is ignored.
fn not_before(written_before: u64, unix_ms: u64) -> u64 {
    match written_before.saturating_sub(unix_ms) <= 2 * AGREE_MS.unsigned_abs() {
        true => unix_ms.max(written_before),
        false => unix_ms,
    }
}

/// Fails if clients may not change this version now.
pub(super) fn check_not_being_renamed(version: &Manifest) -> Result<(), Refusal> {
    if version.is_being_renamed { Err(Refusal::BeingRenamed) } else { Ok(()) }
}

/// Fails if a client may not delete this version. If it is being renamed, that is the result for this version: others need not wait for it.
pub(super) fn check_deletion(
    condition: &WriteCondition,
    version: Option<&Manifest>,
) -> Result<(), ObjectError> {
    check_condition(condition, version)?;
    match version.is_some_and(|version| version.is_being_renamed) {
        true => Err(ObjectError::SlowDown),
        false => Ok(()),
    }
}

pub(super) fn deleted(marker: &Manifest) -> ObjectError {
    ObjectError::DeleteMarker { version: marker.version(), modified_unix_ms: marker.modified_unix_ms }
}

/// Fails if the condition of a write does not hold.
pub(super) fn check_condition(
    condition: &WriteCondition,
    current: Option<&Manifest>,
) -> Result<(), ObjectError> {
    let current = current.filter(|current| !current.is_delete_marker());
    match (condition, current) {
        (WriteCondition::Always, _) => return Ok(()),
        (WriteCondition::IfUnchanged(seen), Some(current)) if current.seen() == *seen => return Ok(()),
        _ => {}
    }
    let shown = current.map(|current| (current.etag.text(), current.size, current.modified_unix_ms));
    let shown = shown.as_ref().map(|(etag, size, unix_ms)| (etag.as_str(), *size, *unix_ms));
    condition.check(shown)
}
