//! Multipart uploads: create, complete, abort. Parts are written in `put`.

use super::gateway::check_native;
use super::store::{Kind, Store};
use crate::api::{
    CompleteUploadRequest, CreateUploadRequest, Encryption, EncryptionScheme, ObjectError, ObjectHeaders,
    ObjectLock, PutOutcome, UploadSettings, WriteCondition,
};
use crate::net::message::{Refusal, partition_op};
use crate::records::format_level::{LATE_KEYS, LEVEL_OF_KEYLESS_COMPLETIONS};
use crate::records::manifest::{ChunkOwner, UploadRecord};
use buckets_ring::id::{ObjectId, UploadId};

/// If the timestamp of this core's last upload is more than this many milliseconds in the future, the clock
/// was ahead, and new upload ids go back to the current time.
const AHEAD_MS_MAX: u64 = 60_000;

impl Store {
    /// Creates an upload, and returns how its parts will be encrypted.
    pub async fn create_upload(
        &self,
        request: CreateUploadRequest,
    ) -> Result<(UploadId, Option<EncryptionScheme>), ObjectError> {
        let core = &self.core;
        let bucket = match self.kind_of(&request.bucket).await? {
            Kind::Own(bucket) => bucket,
            Kind::Gateway(bucket, _) => {
                check_native(&request.key, &request.headers, request.lock, request.encryption.as_ref())
                    .map(|()| bucket)?
            }
        };
        // The ids of this core's uploads ascend, even within a millisecond, unless the clock was set back by
        // more than `AHEAD_MS_MAX`.
        let now = core.wall_unix_ms();
        let next = core.last_upload_ms.get() + 1;
        let began = if next > now + AHEAD_MS_MAX { now } else { next.max(now) };
        core.last_upload_ms.set(began);
        let upload = UploadId::of_key(began, &request.key, core.env.random_id());
        let encryption = self.encryption_for(&request.bucket, request.encryption);
        let version = ObjectId::of_upload(upload);
        let owner = ChunkOwner { bucket, key: request.key.clone(), version, upload: None };
        let sealed_key = match encryption {
            Some(encryption) => Some(core.new_data_key(&encryption, &owner).await?.1),
            None => None,
        };
        let scheme = sealed_key.as_ref().map(|key| key.scheme.clone());
        let record = UploadRecord {
            initiated_unix_ms: core.wall_unix_ms(),
            begun_clock_ms: 0,
            headers: request.headers,
            lock: request.lock,
            encryption: sealed_key,
            has_late_key: false,
            checksum: request.checksum,
            initiator: request.initiator,
        };
        let group = core.map.group_for(bucket, &request.key);
        let op = partition_op::CreateUpload { bucket, key: request.key, upload, record };
        match core.ask_group(group, op).await {
            Ok(_) => {}
            // The leader was lost during the request. Ask the next leader whether the upload was created.
            Err(Refusal::Unknown) => {
                let get = partition_op::GetUpload { bucket, key: owner.key, upload };
                Box::pin(core.read_with_majority(group, get)).await.map_err(|_| Refusal::Unknown)?;
            }
            Err(refusal) => return Err(refusal.into()),
        }
        Ok((upload, scheme))
    }

    /// Ensures that the parts of an upload are encrypted. An upload that was created without encryption gets
    /// `encryption`, unless it has parts already. An upload with any kind of encryption stays as it is.
    pub async fn encrypt_upload(
        &self,
        bucket: &str,
        key: &str,
        upload: UploadId,
        encryption: Encryption,
    ) -> Result<(), ObjectError> {
        if self.upload_settings(bucket, key, upload).await?.encryption.is_some() {
            return Ok(());
        }
        let core = &self.core;
        let bucket = match self.kind_of(bucket).await? {
            Kind::Own(bucket) => bucket,
            Kind::Gateway(bucket, _) => {
                check_native(key, &ObjectHeaders::new(), ObjectLock::default(), Some(&encryption))
                    .map(|()| bucket)?
            }
        };
        LATE_KEYS.check(&self.topology())?;
        let owner = ChunkOwner::of_version(bucket, key, ObjectId::of_upload(upload));
        // Concurrent copies each offer a key, and the leader keeps the first. So every part must be written
        // under the key in the upload's record, and not under this one.
        let data_key = Box::new(core.new_data_key(&encryption, &owner).await?.1);
        let op = partition_op::EncryptUpload { bucket, key: owner.key, upload, data_key };
        let group = core.map.group_for(bucket, key);
        match core.ask_group(group, op.clone()).await {
            // The leader was lost during the request, which is safe to repeat.
            Err(Refusal::Unknown) => Ok(core.ask_group(group, op).await?),
            answer => Ok(answer?),
        }
    }

    /// Makes the completed upload the current version of its key. No data is moved, except in a gateway
    /// bucket, where the object is written to the remote store.
    pub async fn complete_upload(&self, request: CompleteUploadRequest) -> Result<PutOutcome, ObjectError> {
        let core = &self.core;
        let bucket = match self.kind_of(&request.bucket).await? {
            Kind::Own(bucket) => bucket,
            Kind::Gateway(id, gateway) => return self.complete_through((id, gateway), request).await,
        };
        let group = core.map.group_for(bucket, &request.key);
        let leader_checks_key = core.map.topology().level >= LEVEL_OF_KEYLESS_COMPLETIONS;
        if request.has_checksums_without_key && !leader_checks_key {
            match self.upload_settings(&request.bucket, &request.key, request.upload).await {
                Ok(UploadSettings { encryption: Some(EncryptionScheme::Customer { .. }), .. }) => {
                    return Err(ObjectError::checksums_need_key());
                }
                // The request may repeat a completion, and the leader then compares no checksums.
                Ok(_) | Err(ObjectError::NoSuchUpload) => {}
                Err(error) => return Err(error),
            }
        }
        let op = partition_op::CompleteUpload {
            bucket,
            key: request.key,
            upload: request.upload,
            object: ObjectId::of_upload(request.upload),
            parts: request.parts,
            checksum: request.checksum,
            has_checksums_without_key: request.has_checksums_without_key && leader_checks_key,
            condition: request.condition,
            modified_unix_ms: core.wall_unix_ms(),
            requester: request.requester,
        };
        let answer = match core.ask_group(group, op.clone()).await {
            // The leader was lost during the request. Retrying is safe, because the next leader answers a
            // repeated completion with the original result.
            Err(Refusal::Unknown) => core.ask_group(group, op).await.map_err(|refusal| match refusal {
                Refusal::Object(error) if !matches!(error, ObjectError::Unavailable(_)) => error.into(),
                _ => Refusal::Unknown,
            }),
            answer => answer,
        };
        Ok(*answer?)
    }

    /// Fails with `NoSuchUpload` unless the upload is in progress, or its completion can still be repeated. Changes nothing.
    pub async fn check_completable(
        &self,
        bucket: &str,
        key: &str,
        upload: UploadId,
    ) -> Result<(), ObjectError> {
        // Complete with an empty list of parts. The partition first looks up the upload and then always
        // rejects an empty list, so nothing changes.
        let request = CompleteUploadRequest {
            bucket: bucket.to_owned(),
            key: key.to_owned(),
            upload,
            parts: Vec::new(),
            condition: WriteCondition::Always,
            checksum: None,
            has_checksums_without_key: false,
            requester: None,
        };
        match self.complete_upload(request).await {
            Err(ObjectError::InvalidPartOrder) => Ok(()),
            completed => completed.map(drop),
        }
    }

    /// Returns the object settings that were recorded when the upload was created.
    pub async fn upload_settings(
        &self,
        bucket: &str,
        key: &str,
        upload: UploadId,
    ) -> Result<UploadSettings, ObjectError> {
        let bucket = self.known_bucket(bucket).await?;
        let group = self.core.map.group_for(bucket, key);
        let op = partition_op::GetUpload { bucket, key: key.to_owned(), upload };
        let UploadRecord { headers, lock, encryption, has_late_key, initiator, .. } =
            *self.core.ask_group(group, op).await?;
        let encryption = encryption.map(|key| key.scheme);
        Ok(UploadSettings { headers, lock, encryption, has_late_key, initiator })
    }

    /// Removes an upload and its parts.
    pub async fn abort_upload(&self, bucket: &str, key: &str, upload: UploadId) -> Result<(), ObjectError> {
        let bucket = self.known_bucket(bucket).await?;
        let group = self.core.map.group_for(bucket, key);
        let op = partition_op::AbortUpload { bucket, key: key.to_owned(), upload };
        self.core.ask_group(group, op).await?;
        Ok(())
    }
}
