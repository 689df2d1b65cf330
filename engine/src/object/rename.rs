//! RenameObject: an object gets another key in its bucket. Large bodies stay where they are.

use super::get::Purpose;
use super::put::{BodyWriter, Stored, commit};
use super::store::Store;
use crate::api::{CustomerKey, MIGRATED_FROM, ObjectError, ObjectInfo, RenameRequest, Versioning};
use crate::body::block_reader::BlockReader;
use crate::body::encryption::DataKey;
use crate::chunk::WriteOptions;
use crate::core::Core;
use crate::digest::BodyDigest;
use crate::net::message::results::RenameOutcome;
use crate::net::message::{Refusal, partition_op};
use crate::partition::borrowing::borrow_all;
use crate::partition::is_always_copied;
use crate::records::manifest::{Body, ChunkOwner, FormerPart, Manifest, ManifestExtensions, RenameRecord};
use buckets_ring::id::{BucketId, ObjectId};
use md5::{Digest, Md5};
use std::sync::Arc;

impl Store {
    /// Moves the current object of a key to another key. `check` verifies the preconditions on the source
    /// object. Also succeeds if an earlier request with the same token has already done the rename. Fails
    /// with `NoSuchKey`, `PreconditionFailed`, `OtherRename`, or `InvalidBucketState` in a versioned bucket.
    pub async fn rename<E: From<ObjectError>>(
        &self,
        request: RenameRequest,
        check: impl FnOnce(&ObjectInfo) -> Result<(), E>,
    ) -> Result<(), E> {
        let core = &self.core;
        let bucket = self.own_bucket(&request.bucket, "renames").await?;
        let rename = RenameRecord {
            id: request
                .token
                .as_ref()
                .map_or_else(|| core.env.random_id(), |token| Md5::digest(token).into()),
            from: request.from.clone(),
            to: request.to.clone(),
            object: ObjectId::from_random(core.env.random_id()),
            is_copied: false,
            requester: request.requester.clone(),
        };
        let may_be_repeated = request.token.is_some();
        if may_be_repeated && self.was_renamed(bucket, &rename).await? {
            return Ok(());
        }
        let ended = self.rename_once(&request, bucket, rename.clone(), check).await;
        // After a failure, check again: another request with the same token may have finished the rename in
        // the meantime.
        if ended.is_err() && may_be_repeated && self.was_renamed(bucket, &rename).await == Ok(true) {
            Ok(())
        } else {
            ended
        }
    }

    async fn rename_once<E: From<ObjectError>>(
        &self,
        request: &RenameRequest,
        bucket: BucketId,
        mut rename: RenameRecord,
        check: impl FnOnce(&ObjectInfo) -> Result<(), E>,
    ) -> Result<(), E> {
        let core = &self.core;
        let former = core.map.group_for(bucket, &rename.from);
        let begin = partition_op::BeginRename { bucket, rename: rename.clone() };
        let manifest = core.ask_group(former, begin).await.map_err(ObjectError::from)?;
        let (has_happened, error) = match check(&manifest.info(Versioning::Off)) {
            Ok(()) => match self.write_renamed(request, bucket, &mut rename, &manifest).await {
                Ok(()) => (Some(true), None),
                Err(refusal) => {
                    (refusal.is_definite().then_some(false), Some(ObjectError::from(refusal).into()))
                }
            },
            Err(error) => (Some(false), Some(error)),
        };
        let end = partition_op::EndRename { bucket, rename, has_happened };
        match (core.ask_group(former, end).await, error) {
            (Ok(RenameOutcome::Renamed), _) => Ok(()),
            (Ok(RenameOutcome::Aborted), Some(error)) => Err(error),
            // The rename definitely did not happen, so return the original error. The partition will unlock
            // the source object by itself soon.
            (Err(_), Some(error)) if has_happened == Some(false) => Err(error),
            // The outcome is unknown: the object may exist under both keys until the partition removes the
            // source key.
            (Err(_), _) => Err(ObjectError::from(Refusal::Unknown).into()),
            (Ok(RenameOutcome::Aborted), None) => {
                Err(ObjectError::Internal("a rename was aborted although it had already taken effect".into())
                    .into())
            }
        }
    }

    /// Returns whether a request with the same token has already renamed the object. If so, also makes sure
    /// that the object is removed from the source key.
    async fn was_renamed(&self, bucket: BucketId, rename: &RenameRecord) -> Result<bool, ObjectError> {
        let core = &self.core;
        let find = partition_op::FindRename { bucket, rename: rename.clone() };
        let Some(done) = core.ask_group(core.map.group_for(bucket, &rename.to), find).await? else {
            return Ok(false);
        };
        let end = partition_op::EndRename { bucket, rename: *done, has_happened: Some(true) };
        core.ask_group(core.map.group_for(bucket, &rename.from), end).await?;
        Ok(true)
    }

    /// Writes the object under its new key. Any refusal other than [`Refusal::Unknown`] means that the write
    /// has not happened and never will.
    async fn write_renamed(
        &self,
        request: &RenameRequest,
        bucket: BucketId,
        rename: &mut RenameRecord,
        manifest: &Manifest,
    ) -> Result<(), Refusal> {
        let core = &self.core;
        let owner = |key: &str, version| ChunkOwner { bucket, key: key.to_owned(), version, upload: None };
        let from = owner(&rename.from, manifest.object);
        let to = owner(&rename.to, rename.object);
        let customer_key = request.customer_key.as_ref();
        let (data_key, encryption) = match &manifest.encryption {
            Some(sealed) => Some(
                core.renamed_data_key(
                    sealed,
                    [&manifest.sealed_owner(bucket, &rename.from), &to],
                    customer_key,
                )
                .await?,
            )
            .unzip(),
            None => (None, None),
        };
        let copied = if is_to_be_copied(&self.core, manifest) {
            Some(self.copy_body(request, manifest, &to, data_key.as_ref()).await?)
        } else {
            None
        };
        let has_snapshots = self
            .look_at_bucket(&request.bucket, |bucket| bucket.settings.epoch().is_after_a_snapshot())
            == Some(true);
        // A lender whose data moves must notify its borrowers, but the record that is kept for a renamed
        // object does not know the new key. So an object with such a lender has to borrow again under its new
        // key.
        let mut lenders = manifest.borrowed_parts().map(|part| &part.lender);
        let lender_may_move = lenders.any(|lender| !lender.is_single_part());
        let must_borrow = has_snapshots || manifest.epoch().is_after_a_snapshot() || lender_may_move;
        let borrowed = if copied.is_none() && must_borrow {
            let borrowed = borrow_all(core, (from.clone(), Arc::new(manifest.clone())), &to).await?;
            // `None` means that this node was so slow that the rename was aborted in the meantime.
            Some(borrowed.ok_or(ObjectError::SlowDown)?)
        } else {
            None
        };
        rename.is_copied = copied.is_some() || borrowed.is_some();
        let part_checksums = match (&copied, &borrowed) {
            (Some(_), _) => manifest.part_checksums.clone(),
            (None, Some(borrowed)) => borrowed.part_checksums.clone(),
            // The part checksums stay in the record that keeps the chunks.
            (None, None) => Vec::new(),
        };
        let body = match (&copied, borrowed, &manifest.body) {
            (_, Some(borrowed), _) => borrowed.body,
            (Some(copied), ..) => copied.part().map_or(Body::Inline, Body::of_part),
            (None, None, Body::Renamed(kept)) => Body::Renamed(kept.clone()),
            (None, None, _) => Body::Renamed(Box::new(from)),
        };
        let inline = match &copied {
            Some(Stored::Inline(row)) if manifest.size > 0 => Some(row.clone()),
            _ => None,
        };
        // Drop the `MIGRATED_FROM` header. With it, `bucketsctl migrate --delete` would mistake the renamed
        // object for the copy of a key that the source has deleted.
        let mut headers: Vec<_> =
            manifest.headers.iter().filter(|(name, _)| name != MIGRATED_FROM).cloned().collect();
        if let Some(content_type) = &request.content_type {
            headers.retain(|(name, _)| name != "content-type");
            headers.push(("content-type".to_owned(), content_type.clone()));
        }
        let version = Manifest {
            headers,
            object: rename.object,
            is_being_renamed: false,
            encryption,
            part_checksums,
            body,
            former_part: FormerPart::default(),
            sharing: ManifestExtensions {
                part_etags: manifest.sharing.part_etags.clone(),
                warm_until_unix_ms: manifest.sharing.warm_until_unix_ms,
                ..ManifestExtensions::default()
            },
            ..manifest.clone()
        };
        let op = partition_op::PutRenamed {
            bucket,
            rename: rename.clone(),
            manifest: Box::new(version),
            inline,
            condition: request.condition.clone(),
        };
        match &copied {
            Some(stored) => commit(core, op, stored, &to).await,
            None => core.ask_group(core.map.group_for(bucket, &rename.to), op).await,
        }
    }

    /// Copies a small body for the new version.
    async fn copy_body(
        &self,
        request: &RenameRequest,
        manifest: &Manifest,
        owner: &ChunkOwner,
        key: Option<&DataKey>,
    ) -> Result<Stored, ObjectError> {
        let _turn = self.core.wait_for(&self.core.budgets.small_copies, 1).await;
        let found = self.find(&request.bucket, &request.from, None, Purpose::Body).await?;
        if found.manifest.object != manifest.object {
            // The source object has changed: this node was so slow that the rename was aborted in the
            // meantime.
            return Err(ObjectError::SlowDown);
        }
        let reader = self.reader(&request.from, found)?;
        let reader = match &request.customer_key {
            Some(key) => reader.unlocked_by(CustomerKey::clone(key)),
            None => reader,
        };
        // The source object is locked, so this copy must not wait for the limit on ordinary copies. It
        // therefore uses no `CopySource`, and reads the small body completely before it writes anything.
        let bytes =
            BlockReader::new(reader.read(0..manifest.size)).read_exact(manifest.size as usize).await?;
        let is_compressed = manifest.compressed_len().is_some();
        let core = &self.core;
        let object = owner.version;
        let writer = BodyWriter {
            core,
            object,
            owner,
            inline_max: core.map.inline_bytes_max,
            is_compressed,
            key,
            options: WriteOptions::default(),
        };
        writer.write(Some(manifest.size), &mut bytes.as_slice(), &mut BodyDigest::off()).await
    }
}

fn is_to_be_copied(core: &Core, manifest: &Manifest) -> bool {
    // Copying writes the body as a single part, so optional copying is limited to small bodies that would be
    // packed, and thus become one part, anyway.
    is_always_copied(core, manifest)
        || (manifest.is_to_be_packed() && manifest.size <= core.limits.rename_copied_bytes_max)
}
