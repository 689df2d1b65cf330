//! Reads an object: its manifest, and its body if that is inline or in a pack.

use crate::api::{ObjectError, VersionId, Versioning};
use crate::core::{Core, View};
use crate::net::message::PartitionOp;
use crate::net::message::{Answer, Refusal, Reply, SmallBody};
use crate::partition::bucket::bucket_exists;
use crate::partition::scan::{decoded, read_row};
use crate::partition::version::{Key, deleted};
use crate::records::manifest::{Body, Manifest, PackedAt};
use crate::records::rows;
use crate::stats::counters::count;
use buckets_ring::id::{BucketId, GroupId, ObjectId};
use bytes::Bytes;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;

/// How often a read begins again because the body is not where the manifest said.
const BODY_ATTEMPTS: u32 = 10;

/// Reads an object from the rows of its partition. Fails with `NotLeader` if these are damaged: another replica has to answer.
pub(crate) async fn get(
    core: &Rc<Core>,
    group: GroupId,
    view: &View,
    bucket: BucketId,
    key: &str,
    version: Option<VersionId>,
    with_body: bool,
) -> Answer {
    let key = Key { core, group, view, bucket, key };
    for _ in 0..BODY_ATTEMPTS {
        let before = view.applied();
        let mut was_cached = false;
        let manifest = match version {
            Some(version) => Arc::new(Box::pin(named_version(key, version)).await?),
            None => match core.caches.manifests.get(view, bucket, key.key, core.env.now()) {
                Some(manifest) => {
                    count(&core.counters.manifest_cache_hits, 1);
                    was_cached = true;
                    manifest
                }
                None => {
                    count(&core.counters.manifest_cache_misses, 1);
                    // Boxed, as below, so that reads from the caches do not need the memory of those from the index.
                    match Box::pin(load_manifest(key)).await {
                        Err(Refusal::Object(ObjectError::NoSuchKey)) => {
                            return Err(Box::pin(why_absent(key)).await?.into());
                        }
                        loaded => loaded?,
                    }
                }
            },
        };
        let body = match manifest.body {
            Body::Inline if with_body => {
                inline_body(key, &manifest, was_cached).await?.map(SmallBody::Inline)
            }
            Body::Packed(PackedAt { pack, .. }) if with_body => {
                match load_pack(key, pack).await? {
                    // The caller asks the partition that has it.
                    None if core.map.group_for(BucketId::PACKS, &pack.to_string()) != group => {
                        return Ok(Reply::Object(manifest, None));
                    }
                    pack => pack.map(SmallBody::Packed),
                }
            }
            _ => return Ok(Reply::Object(manifest, None)),
        };
        match body {
            Some(body) => return Ok(Reply::Object(manifest, Some(body))),
            // The version was replaced, or its body has moved.
            None if view.applied() != before => {}
            None => break,
        }
    }
    Err(Refusal::NotLeader)
}

/// The inline body of a version; `None` if it is not there any more. `was_cached`: its manifest was read before.
async fn inline_body(
    Key { core, group, view, bucket, key }: Key<'_>,
    manifest: &Manifest,
    was_cached: bool,
) -> Result<Option<Bytes>, Refusal> {
    if manifest.size == 0 {
        return Ok(Some(Bytes::new()));
    }
    // What is read twice may be read often.
    let cached = was_cached.then(|| core.caches.blocks.borrow_mut().body(manifest.object)).flatten();
    if cached.is_some() {
        return Ok(cached);
    }
    let row = rows::inline_body(bucket, key.as_bytes(), manifest.order);
    let body = Box::pin(read_row(core, view, group, &row)).await?;
    // The two rows are read separately, so the body must be checked to belong to this version.
    let body = body.filter(|body| body.starts_with(manifest.object.as_bytes()));
    let body = body.map(|body| body.slice(16..));
    if let Some(body) = body.as_ref().filter(|_| was_cached) {
        core.caches.blocks.borrow_mut().insert_body(manifest.object, body);
    }
    Ok(body)
}

/// Asks the partition that owns a pack for its manifest; `None` if it was removed.
pub(crate) async fn find_pack(core: &Rc<Core>, pack: ObjectId) -> Result<Option<Arc<Manifest>>, Refusal> {
    let (bucket, key) = (BucketId::PACKS, pack.to_string());
    let group = core.map.group_for(bucket, &key);
    match core.ask_group(group, PartitionOp::Get { bucket, key, version: None, body: false }).await {
        Ok(Reply::Object(manifest, _)) => Ok(Some(manifest)),
        Ok(_) => Err(ObjectError::Internal("unexpected reply to Get".into()).into()),
        Err(Refusal::Object(ObjectError::NoSuchKey)) => Ok(None),
        Err(refusal) => Err(refusal),
    }
}

/// The manifest of a pack; `None` if it was removed, or another partition owns it.
async fn load_pack(key: Key<'_>, pack: ObjectId) -> Result<Option<Arc<Manifest>>, Refusal> {
    let name = pack.to_string();
    let key = Key { bucket: BucketId::PACKS, key: &name, ..key };
    if let Some(manifest) = key.core.caches.manifests.get(key.view, key.bucket, &name, key.core.env.now()) {
        return Ok(Some(manifest));
    }
    if key.core.map.group_for(key.bucket, &name) != key.group {
        return Ok(None);
    }
    match Box::pin(load_manifest(key)).await {
        Ok(manifest) => Ok(Some(manifest)),
        Err(Refusal::Object(ObjectError::NoSuchKey)) => Ok(None),
        Err(refusal) => Err(refusal),
    }
}

/// Fails with `NoSuchVersion` or `DeleteMarker`.
async fn named_version(key: Key<'_>, version: VersionId) -> Result<Manifest, Refusal> {
    let found = loop {
        let before = key.view.applied();
        match key.version(version).await? {
            Some(found) => break found,
            // It may have become current, or noncurrent, between the two reads.
            None if key.view.applied() != before => {}
            None => {
                bucket_exists(key.core, key.group, key.view, key.bucket).await?;
                return Err(ObjectError::NoSuchVersion.into());
            }
        }
    };
    match found.manifest.is_delete_marker() {
        true => Err(deleted(&found.manifest).into()),
        false => Ok(found.manifest),
    }
}

/// Why a key has no current object: it was deleted or never existed.
async fn why_absent(key: Key<'_>) -> Result<ObjectError, Refusal> {
    let settings = bucket_exists(key.core, key.group, key.view, key.bucket).await?;
    if settings.versioning == Versioning::Off {
        return Ok(ObjectError::NoSuchKey);
    }
    let newest = key.newest_noncurrent(&BTreeSet::new()).await?;
    Ok(newest.filter(Manifest::is_delete_marker).as_ref().map_or(ObjectError::NoSuchKey, deleted))
}

/// Reads an object's manifest and caches it. Fails with `NoSuchKey`.
async fn load_manifest(Key { core, group, view, bucket, key }: Key<'_>) -> Result<Arc<Manifest>, Refusal> {
    let row = rows::object(bucket, key.as_bytes());
    let before = view.applied();
    let record = read_row(core, view, group, &row).await?.ok_or(ObjectError::NoSuchKey)?;
    let manifest = Arc::new(decoded(Manifest::decode(&record))?);
    // If a batch was applied during the read, the manifest may be outdated.
    if view.applied() == before {
        core.caches.manifests.insert(view, row, manifest.clone(), core.env.now());
    }
    Ok(manifest)
}
