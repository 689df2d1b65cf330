//! Finds an object version and the location of its body.
//!
//! A plain read queries the partition of its key, and [`locate`] then determines the kind of body from the
//! manifest. Snapshots, lower layers (the source of a fork or of a migration), renames and storage classes
//! each branch off that path at a single check.

use crate::api::{ObjectError, ObjectInfo, VersionId, Versioning};
use crate::core::Core;
use crate::in_place::pin_in_place;
use crate::net::message::results::{KeyVersions, Lookup, WithBody};
use crate::net::message::{LowerLayer, Refusal, SmallBody, partition_op};
use crate::object::store::Store;
use crate::partition;
use crate::partition::borrowing::{find_kept, find_pack};
use crate::partition::classes::{class_of, hide_removed_class};
use crate::records::manifest::{Body, ChunkOwner, Manifest, PackedAt};
use buckets_env::panics::never_contain;
use buckets_ring::id::{BucketId, ObjectId};
use bytes::Bytes;
use futures::future::LocalBoxFuture;
use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;

/// The maximum number of attempts to look up a version. A lookup is repeated if the body has moved in the
/// meantime, or if the key first had to be copied up from a migration source.
pub(super) const KEPT_ATTEMPTS: u32 = 3;

/// The purpose of looking up a version.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::object) enum Purpose {
    Metadata,
    Body,
    /// A client reads the body. With intelligent tiering, such a read keeps the body out of the colder tier.
    ClientRead,
}

impl Purpose {
    pub(super) fn wants_body(self) -> bool {
        self != Purpose::Metadata
    }
}

/// The parameters of a version lookup.
pub(super) struct Query<'a> {
    pub(super) bucket_name: &'a str,
    pub(super) bucket: BucketId,
    /// The bucket's versioning state, as this node knows it. It determines whether the version id `null` is
    /// returned.
    pub(super) versioning: Versioning,
    pub(super) key: &'a str,
    /// The version to find, or `None` for the current version.
    pub(super) version: Option<VersionId>,
    pub(super) purpose: Purpose,
}

impl Query<'_> {
    pub(super) fn not_found(&self) -> ObjectError {
        if self.version.is_some() { ObjectError::NoSuchVersion } else { ObjectError::NoSuchKey }
    }
}

/// The result of a version lookup.
pub(in crate::object) struct Found {
    /// The bucket that stores the version. For a fork, this may be one of its source buckets.
    pub(in crate::object) bucket: BucketId,
    /// The versioning state of the bucket that was queried, as this node knows it.
    pub(in crate::object) versioning: Versioning,
    pub(in crate::object) manifest: Arc<Manifest>,
    /// The metadata that clients see.
    pub(in crate::object) info: ObjectInfo,
    pub(super) body: FoundBody,
    /// For a renamed object: the original version, for which its chunks are kept. Not set if only the
    /// metadata of a single-part object was looked up.
    pub(in crate::object) kept_for: Option<Rc<ChunkOwner>>,
    /// For an object that a fork inherits from its source: the object's id in the fork.
    pub(in crate::object) id_in_fork: Option<ObjectId>,
}

/// Where the body of a version is.
pub(super) enum FoundBody {
    NotWanted,
    /// An inline body, in its stored form.
    Inline(Bytes),
    /// The body's position in a pack, and the manifest of that pack.
    Packed(PackedAt, Arc<Manifest>),
    /// The body is in the manifest's parts. The field identifies the version for which their chunks were
    /// written.
    Parts(Rc<ChunkOwner>),
}

impl Store {
    /// Finds a version, or the current one. Fails with `NoSuchKey`, `NoSuchVersion` or `DeleteMarker`.
    pub(in crate::object) fn find<'a>(
        &'a self,
        bucket_name: &'a str,
        key: &'a str,
        version: Option<VersionId>,
        purpose: Purpose,
    ) -> LocalBoxFuture<'a, Result<Found, ObjectError>> {
        let find = async move |bucket, versioning| {
            let query = &Query { bucket_name, bucket, versioning, key, version, purpose };
            for _ in 0..KEPT_ATTEMPTS {
                // The rare paths are boxed to keep the future of a plain read small.
                let found = match self.epoch {
                    Some(epoch) => Box::pin(self.find_in_snapshots(query, Some(epoch))).await?,
                    None => match self.ask(query).await? {
                        Lookup::Object(manifest, small) => {
                            let describe = |manifest: &Manifest| manifest.info(query.versioning);
                            self.with_body(query, query.bucket, (manifest, small), describe).await?
                        }
                        Lookup::Below(layer) => Box::pin(self.find_below(query, layer)).await?,
                    },
                };
                if let Some(found) = found {
                    return Ok(found);
                }
            }
            Err(not_found_in_time())
        };
        pin_in_place(|| self.read_bucket(bucket_name, find))
    }

    /// Looks up the key at the leader of its partition. If the leader is on this core, reads directly without
    /// sending a request.
    async fn ask(&self, query: &Query<'_>) -> Result<Lookup, Refusal> {
        let core = &self.core;
        let group = core.map.group_for(query.bucket, query.key);
        if let Some(view) = core.own_view(group) {
            core.note_disk_use();
            let mut read = pin!(partition::get(
                core,
                group,
                &view,
                query.bucket,
                query.key,
                query.version,
                query.purpose.wants_body()
            ));
            // The time at which the read first had to wait. Stays `None` if all data was in memory.
            let mut waited_since = None;
            let answer = poll_fn(|cx| {
                let polled = never_contain(|| read.as_mut().poll(cx));
                if polled.is_pending() && waited_since.is_none() {
                    waited_since = Some(core.env.now());
                }
                polled
            })
            .await;
            if matches!(answer, Ok(_) | Err(Refusal::Object(_))) {
                if let Some(start) = waited_since {
                    core.note_answer(group, core.map.disk_of(view.disk()), false, start, start);
                }
                return answer;
            }
        }
        let Query { bucket, key, version, purpose, .. } = *query;
        let body = purpose.wants_body();
        // Boxed to keep the future small for reads that need no request.
        Box::pin(core.ask_group(group, partition_op::Get { bucket, key: key.to_owned(), version, body }))
            .await
    }

    /// Finds a key that has no rows in a fork, or in a bucket that is being migrated. Returns `None` if the
    /// caller must repeat the lookup.
    async fn find_below(
        &self,
        query: &Query<'_>,
        layer: Option<LowerLayer>,
    ) -> Result<Option<Found>, ObjectError> {
        let layer = match layer {
            Some(layer) => layer,
            // The reply came from another node and does not name the layer. This node may not know of a
            // migration yet, but always knows whether a bucket is a fork, so any other bucket must be
            // migrating.
            None if self.lower_of(query.bucket_name, query.bucket)?.is_empty() => LowerLayer::MigrationSource,
            None => LowerLayer::ForkSource,
        };
        match layer {
            LowerLayer::ForkSource => self.find_in_snapshots(query, None).await,
            LowerLayer::MigrationSource => match self.copy_up(query.bucket, query.key, Vec::new()).await? {
                KeyVersions::MayExist => Ok(None),
                KeyVersions::Absent => Err(query.not_found()),
            },
        }
    }

    /// Completes a lookup from a manifest of `bucket`: locates the body and builds the metadata that clients
    /// see. Returns `None` if the body has moved and the caller must repeat the lookup.
    pub(super) async fn with_body(
        &self,
        query: &Query<'_>,
        bucket: BucketId,
        (mut manifest, small): WithBody,
        describe: impl FnOnce(&Manifest) -> ObjectInfo,
    ) -> Result<Option<Found>, ObjectError> {
        let (body, kept_for) = match &manifest.body {
            // Follow the rename even for a metadata read of a multipart object, because its metadata includes
            // the list of parts.
            Body::Renamed(owner) if query.purpose.wants_body() || manifest.etag.parts() > 0 => {
                let owner = Rc::new((**owner).clone());
                (
                    Box::pin(follow_rename(&self.core, &mut manifest, &owner, query.purpose)).await?,
                    Some(owner),
                )
            }
            _ => {
                let owner = || Rc::new(ChunkOwner::of_version(bucket, query.key, manifest.object));
                (locate(&self.core, &manifest, small, query.purpose, owner).await?, None)
            }
        };
        let Some(body) = body else { return Ok(None) };
        let mut info = ObjectInfo { parts: manifest.lazy_parts(), ..describe(&manifest) };
        if class_of(&manifest).is_some() {
            hide_removed_class(&self.core, &mut info.headers);
            if query.purpose == Purpose::ClientRead {
                self.core.note_read(bucket, query.key, &manifest);
            }
        }
        Ok(Some(Found {
            bucket,
            versioning: query.versioning,
            manifest,
            info,
            body,
            kept_for,
            id_in_fork: None,
        }))
    }
}

/// Adds to a renamed version's manifest the body that the partition of its former key keeps. Returns `None`
/// if the version was removed or renamed again in the meantime.
async fn follow_rename(
    core: &Rc<Core>,
    manifest: &mut Arc<Manifest>,
    owner: &Rc<ChunkOwner>,
    purpose: Purpose,
) -> Result<Option<FoundBody>, ObjectError> {
    let Some(kept) = find_kept(core, owner).await? else { return Ok(None) };
    *manifest = Arc::new(manifest.with_chunks_of(&kept));
    locate(core, manifest, None, purpose, || owner.clone()).await
}

/// Locates a body on the disks. `small` is the inline body or the pack manifest that the partition returned.
/// `owner` returns the version for which the chunks were written. Returns `None` if the body has moved in the
/// meantime.
pub(super) async fn locate(
    core: &Rc<Core>,
    manifest: &Manifest,
    mut small: Option<SmallBody>,
    purpose: Purpose,
    owner: impl FnOnce() -> Rc<ChunkOwner>,
) -> Result<Option<FoundBody>, ObjectError> {
    if let (Body::Packed(at), None, true) = (&manifest.body, &small, purpose.wants_body()) {
        // After a split, the pack can belong to another partition, so look it up separately.
        let Some(pack) = Box::pin(find_pack(core, at.pack)).await? else { return Ok(None) };
        small = Some(SmallBody::Packed(pack));
    }
    let packed = match &small {
        Some(SmallBody::Packed(pack)) => pack.only_part(),
        _ => None,
    };
    let newest = manifest.own_parts().chain(packed).map(|part| part.placement.generation).max();
    if newest.is_some_and(|generation| u64::from(generation) > core.map.generation()) {
        // The newest part was written under a topology that this node does not know yet, so fetch that
        // topology to find the part's disks.
        Box::pin(core.refresh_root()).await?;
    }
    let invalid = |why: &str| Err(ObjectError::Internal(why.into()));
    Ok(Some(match (&manifest.body, small) {
        _ if !purpose.wants_body() => FoundBody::NotWanted,
        (Body::Inline, Some(SmallBody::Inline(body))) if body.len() as u64 == manifest.small_len() => {
            FoundBody::Inline(body)
        }
        (&Body::Packed(at), Some(SmallBody::Packed(pack))) if at.pack == pack.object => {
            FoundBody::Packed(at, pack)
        }
        (Body::Chunked(_), _) => FoundBody::Parts(owner()),
        (Body::Inline | Body::Packed(_) | Body::Remote(_), _) => {
            return invalid("the body does not match the manifest");
        }
        (Body::Deleted, _) => return invalid("a delete marker has no body"),
        (Body::Renamed(_), _) => return invalid("the chunks of a renamed object were not found"),
    }))
}

pub(super) fn not_found_in_time() -> ObjectError {
    let why = "the object is being renamed or moved: retry the read; if that lasts, its body was in a lost partition";
    ObjectError::Unavailable(why.into())
}
