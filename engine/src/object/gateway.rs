//! Gateway buckets, whose objects a remote store has in their native form.
//!
//! What must hold:
//! - A write is acknowledged after the store has confirmed it, and the cache has forgotten the key. So every node reads it afterwards.
//! - The parts of an upload are stored here, like those of any other. Its completed object is then written to the store, and removed.
//! - What the store's form of an object cannot hold is refused by name.

mod cache;
mod read;

use super::get::CopySource;
use super::remote_objects;
use super::store::Store;
use super::verified_body::VerifiedBody;
use crate::api::{
    ACL, BodySource, CompleteUploadRequest, Deleted, Deletion, ETag, Encryption, Gateway, ListPage,
    ListRequest, ObjectError, ObjectHeaders, ObjectLock, PutOutcome, PutRequest, RemoteCondition,
    RemoteRequest, RemoteWrite, TAGGING, VersionId, WriteCondition,
};
use crate::core::remotes::Remote;
use buckets_ring::id::{BucketId, ObjectId};
use cache::Cache;
pub(super) use cache::trim;
use futures::future::LocalBoxFuture;
use futures::{StreamExt, stream};
use std::rc::Rc;

/// Keys of one request that are deleted at the same time.
const DELETED_AT_ONCE: usize = 32;

/// A gateway bucket, for one request.
struct Through {
    remote: Remote,
    cache: Cache,
}

/// Fails unless a remote store can have an object like this.
pub(super) fn check_native(
    key: &str,
    headers: &ObjectHeaders,
    lock: ObjectLock,
    encryption: Option<&Encryption>,
) -> Result<(), ObjectError> {
    let has = |wanted: &str| headers.iter().any(|(name, _)| name == wanted);
    Err(ObjectError::not_of_gateways(match () {
        // Those of the cache begin with one.
        () if key.contains(char::is_control) => "keys with control characters",
        () if has(TAGGING) => "tags of objects",
        () if has(ACL) => "access control lists of objects",
        () if lock != ObjectLock::default() => "locks",
        () if encryption.is_some() => "requests for encryption: its store encrypts by its own settings",
        () => return Ok(()),
    }))
}

impl Store {
    async fn through(
        &self,
        name: &str,
        (id, gateway): (BucketId, Gateway),
    ) -> Result<Rc<Through>, ObjectError> {
        let store = Store { is_local: true, ..self.only(id) };
        Ok(Rc::new(Through {
            remote: self.core.remote(gateway.remote).await?,
            cache: Cache { store, bucket: name.to_owned(), id, gateway },
        }))
    }

    /// Boxed, because it writes to the cache with the function that calls it.
    pub(super) fn put_through<'a>(
        &'a self,
        bucket: (BucketId, Gateway),
        request: PutRequest,
        body: &'a mut dyn BodySource,
    ) -> LocalBoxFuture<'a, Result<PutOutcome, ObjectError>> {
        Box::pin(async move {
            check_native(&request.key, &request.headers, request.lock, request.encryption.as_ref())?;
            let through = self.through(&request.bucket, bucket).await?;
            let condition = through.condition(&request.key, &request.condition).await?;
            let mut body = VerifiedBody::new(&request, body);
            let write = RemoteWrite { key: request.key, headers: request.headers, condition };
            through.write(write, (request.length, Vec::new()), &mut body).await
        })
    }

    /// Boxed, as above.
    pub(super) fn complete_through(
        &self,
        bucket: (BucketId, Gateway),
        mut request: CompleteUploadRequest,
    ) -> LocalBoxFuture<'_, Result<PutOutcome, ObjectError>> {
        Box::pin(async move {
            let through = self.through(&request.bucket, bucket).await?;
            let (local, name, key) = (&through.cache.store, request.bucket.clone(), request.key.clone());
            let version = ObjectId::of_upload(request.upload);
            if let Some(outcome) = through.cache.completed(&key, version).await {
                return Ok(outcome);
            }
            let condition = through.condition(&key, &std::mem::take(&mut request.condition)).await?;
            let completed = local.complete_upload(request).await?;
            // Otherwise it was written by an earlier request, or another upload to the key was completed in this moment.
            let object = match local.open(&name, &key, None).await {
                Ok(object) if object.info().seen.object == version => object,
                Ok(_) | Err(ObjectError::NoSuchKey) => return Err(ObjectError::NoSuchUpload),
                Err(error) => return Err(error),
            };
            let info = object.info().clone();
            let sizes = (Some(info.size), info.parts.iter().map(|part| part.size).collect());
            let write = RemoteWrite { key: key.clone(), headers: info.headers, condition };
            let written =
                through.write(write, sizes, &mut CopySource::only_read(object.read(0..info.size))).await;
            if let Ok(outcome) = &written {
                through.cache.note_completed(&key, version, outcome).await;
            }
            // It stays for a repeated request, or until the cache is trimmed.
            if !matches!(written, Err(ObjectError::Unavailable(_) | ObjectError::SlowDown)) {
                let _ = local.delete(&name, &key, None, WriteCondition::IfUnchanged(info.seen)).await;
            }
            Ok(PutOutcome { checksum: completed.checksum, ..written? })
        })
    }

    pub(super) async fn delete_through(
        &self,
        (name, id, gateway): (&str, BucketId, Gateway),
        deletions: Vec<Deletion>,
    ) -> Vec<Result<Deleted, ObjectError>> {
        let through = &self.through(name, (id, gateway)).await;
        let deleted = stream::iter(deletions).map(async |Deletion { key, version, condition, .. }| {
            let through = through.as_ref().map_err(Clone::clone)?;
            if condition != WriteCondition::Always {
                return Err(ObjectError::not_of_gateways("conditional deletions"));
            }
            if version.is_none_or(|version| version == VersionId::Null) {
                let deleted = through.remote.ask(&self.core, RemoteRequest::Delete(key.clone())).await;
                through.cache.forget(&key).await.and(deleted)?;
            }
            Ok(Deleted::default())
        });
        deleted.buffered(DELETED_AT_ONCE).collect().await
    }

    pub(super) async fn list_through(
        &self,
        gateway: Gateway,
        request: &ListRequest,
    ) -> Result<ListPage, ObjectError> {
        let page = self
            .core
            .remote(gateway.remote)
            .await?
            .list(&self.core, remote_objects::listing_of(request))
            .await?;
        Ok(remote_objects::page_of(page, request.versions))
    }
}

impl Through {
    /// Checks a condition against what the store has now. The write then has to find the same.
    async fn condition(&self, key: &str, condition: &WriteCondition) -> Result<RemoteCondition, ObjectError> {
        if *condition == WriteCondition::Always {
            return Ok(RemoteCondition::Always);
        }
        let object = match self.describe(key, 0).await {
            Err(ObjectError::NoSuchKey) => return condition.check(None).map(|()| RemoteCondition::IfAbsent),
            object => object?,
        };
        let info = read::info_of(key, &object);
        if *condition != WriteCondition::IfUnchanged(info.seen) {
            condition.check(Some((&info.etag, info.size, info.modified_unix_ms)))?;
        }
        Ok(RemoteCondition::IfToken(object.token))
    }

    async fn write(
        &self,
        write: RemoteWrite,
        sizes: (Option<u64>, Vec<u64>),
        body: &mut dyn BodySource,
    ) -> Result<PutOutcome, ObjectError> {
        let (core, key) = (&self.cache.store.core, write.key.clone());
        let written = remote_objects::write(core, &self.remote, write, sizes, body).await;
        // Also after a failure: it may have happened.
        let forgotten = self.cache.forget(&key).await;
        let (token, size) = written?;
        forgotten?;
        let etag = ETag::of_token(&token).text();
        Ok(PutOutcome {
            etag,
            checksum: None,
            size,
            modified_unix_ms: core.wall_unix_ms(),
            version: None,
            encryption: None,
        })
    }
}
