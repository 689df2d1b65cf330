//! The Iceberg catalogs of buckets. Each catalog is one object in [`BucketId::CATALOGS`], whose key is the id
//! of its bucket.
//!
//! What must hold:
//! - The engine treats a catalog as opaque bytes, except that a catalog of zero bytes is known to have no
//!   entries.
//! - While its bucket exists, a catalog changes only through [`Store::swap_catalog`], which is conditional on
//!   a version. Versions are never reused.
//! - A write that may still be committed is reported as [`Swap::Unknown`], never as failed.

use super::lone_put::MediumPut;
use super::put::{BodyWriter, Stored, commit};
use super::store::Store;
use crate::api::{
    BucketInfo, BucketRemote, BucketSettings, ChecksumAlgorithm, Created, ETag, ETagDigest, ListEntry,
    ListRequest, ObjectError, ObjectLock, SeenVersion, WriteCondition,
};
use crate::chunk::WriteOptions;
use crate::digest::BodyDigest;
use crate::net::message::results::Listed;
use crate::net::message::{Refusal, partition_op, root_op};
use crate::records::manifest::{Body, ChunkOwner, FormerPart, Manifest, ManifestExtensions};
use crate::records::root_state::records::BucketRecord;
use buckets_ring::id::{BucketId, GroupId, ObjectId};
use bytes::Bytes;
use futures::future::LocalBoxFuture;
use std::cell::RefCell;
use std::fmt;
use std::sync::Arc;

/// The maximum size of a catalog, in bytes. The front end refuses new entries well below this limit, so that
/// existing tables can always be changed.
pub const CATALOG_BYTES_MAX: usize = 2 << 20;
/// The maximum number of catalogs in one reply of a partition.
const LISTED_MAX: usize = 1000;
/// The number of partitions that are queried for their catalogs concurrently.
const ASKED_AT_ONCE: usize = 16;

/// Uniquely identifies one write of a catalog.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CatalogVersion(SeenVersion);

impl CatalogVersion {
    /// Returns whether the catalog has no entries.
    pub fn is_empty(self) -> bool {
        self.0.size == 0
    }
}

impl fmt::Display for CatalogVersion {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.object.fmt(formatter)
    }
}

/// The current catalog of a bucket.
#[derive(Clone, Debug)]
pub enum CatalogRead {
    /// The bucket has never had a catalog, or the catalog was lost with its partition.
    Absent,
    /// The catalog is still the version that the caller has cached.
    Unchanged,
    /// The catalog has a different version, with these bytes.
    Changed(CatalogVersion, Bytes),
}

/// The outcome of a conditional write of a catalog.
#[derive(Clone, Debug)]
pub enum Swap {
    /// The write is durable.
    Committed(CatalogVersion),
    /// The write was not committed, because another write came first.
    Lost,
    /// The write was not committed, because of this error.
    Refused(ObjectError),
    /// The write may have been committed, or may still be committed later.
    Unknown,
}

/// A catalog in a listing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ListedCatalog {
    /// The bucket that the catalog belongs to. The bucket may have been removed.
    pub bucket: BucketId,
    /// The length of the catalog in bytes, or 0 if it has no entries.
    pub bytes: u64,
    /// The ETag, which changes whenever the catalog's content changes.
    pub etag: ETag,
}

/// Returns the record that [`Store::find_bucket`] uses for the internal bucket of catalogs. This bucket has
/// no name and has the default settings.
pub(super) fn record_of_catalogs() -> BucketRecord {
    let info = BucketInfo {
        id: BucketId::CATALOGS,
        name: String::new(),
        created_unix_ms: 0,
        location: String::new(),
        owner: Default::default(),
        settings: BucketSettings::default(),
        documents: Vec::new(),
    };
    BucketRecord { info: Arc::new(info), deleting: None, changing: None }
}

/// The bucket whose catalog has this key.
pub fn bucket_of_catalog(key: &str) -> Option<BucketId> {
    key.parse().ok().map(BucketId)
}

impl Store {
    fn of_catalogs(&self) -> Store {
        Store { is_of_catalogs: true, ..Store::new(self.core.clone()) }
    }

    /// Fails with `InvalidBucketState` if the bucket cannot have a catalog, as far as this node knows.
    pub fn check_may_have_catalog(&self, bucket: &BucketInfo) -> Result<(), ObjectError> {
        let settings = &bucket.settings;
        let why = match settings.remote() {
            Some(BucketRemote::Gateway(_)) => {
                "it is a gateway bucket, which others can change at its remote store"
            }
            Some(BucketRemote::Origin(_)) => "its live migration has not ended",
            None if !settings.lower().is_empty() => {
                "it is a fork, and the files of its tables name another bucket"
            }
            None if settings.sites().is_some() || self.site_numbers().is_some() => {
                "this deployment is one of several sites, and each of them would decide commits alone"
            }
            None => return Ok(()),
        };
        Err(ObjectError::InvalidBucketState(format!(
            "The bucket {} cannot have an Iceberg catalog: {why}.",
            bucket.name
        )))
    }

    /// Reads the catalog of a bucket, unless it is the version `cached`.
    pub fn read_catalog(
        &self,
        bucket: BucketId,
        cached: Option<CatalogVersion>,
    ) -> LocalBoxFuture<'_, Result<CatalogRead, ObjectError>> {
        let read = async move {
            let store = self.of_catalogs();
            let key = bucket.to_string();
            if let Some(CatalogVersion(cached)) = cached
                && store.head("", &key, None).await?.seen == cached
            {
                return Ok(CatalogRead::Unchanged);
            }
            let object = store.open("", &key, None).await?;
            let version = CatalogVersion(object.info().seen);
            let size = object.info().size;
            Ok(CatalogRead::Changed(version, object.read(0..size).into_vec().await?.into()))
        };
        Box::pin(async move {
            match read.await {
                Err(ObjectError::NoSuchKey) => Ok(CatalogRead::Absent),
                read => read,
            }
        })
    }

    /// Returns whether a bucket has a non-empty catalog.
    pub(crate) async fn has_catalog(&self, bucket: BucketId) -> Result<bool, ObjectError> {
        match self.of_catalogs().head("", &bucket.to_string(), None).await {
            Err(ObjectError::NoSuchKey) => Ok(false),
            found => Ok(found?.size > 0),
        }
    }

    /// Writes the catalog of a bucket, provided that its current version is still `replaces`. If `replaces`
    /// is `None`, the bucket must not have a catalog yet.
    pub fn swap_catalog(
        &self,
        bucket: BucketId,
        replaces: Option<CatalogVersion>,
        next: Bytes,
    ) -> LocalBoxFuture<'_, Swap> {
        Box::pin(async move {
            let object = ObjectId::from_random(self.core.env.random_id());
            let owner = ChunkOwner::of_version(BucketId::CATALOGS, &bucket.to_string(), object);
            let (manifest, stored) = match self.write_catalog(&owner, &next).await {
                Ok(written) => written,
                Err(error) => return Swap::Refused(error),
            };
            let committed = Swap::Committed(CatalogVersion(manifest.seen()));
            let op = partition_op::Put {
                bucket: owner.bucket,
                key: owner.key.clone(),
                manifest: Box::new(manifest),
                inline: match &stored {
                    Stored::Inline(row) if !next.is_empty() => Some(row.clone()),
                    _ => None,
                },
                condition: replaces
                    .map_or(WriteCondition::IfAbsent, |seen| WriteCondition::IfUnchanged(seen.0)),
                created_by: Created::Put,
                requester: None,
            };
            match commit(&self.core, op, &stored, &owner).await {
                Ok(_) => committed,
                Err(Refusal::Object(ObjectError::PreconditionFailed | ObjectError::NoSuchKey)) => Swap::Lost,
                Err(refusal) if refusal.is_definite() => Swap::Refused(refusal.into()),
                Err(_) => self
                    .of_catalogs()
                    .find_written("", &owner, &stored)
                    .await
                    .map_or(Swap::Unknown, |_| committed),
            }
        })
    }

    /// Stores the bytes of a catalog and builds its manifest, without committing the manifest.
    async fn write_catalog(
        &self,
        owner: &ChunkOwner,
        mut bytes: &[u8],
    ) -> Result<(Manifest, Stored), ObjectError> {
        let core = &self.core;
        if bytes.len() > CATALOG_BYTES_MAX {
            return Err(ObjectError::TooLarge);
        }
        let object = owner.version;
        let length = Some(bytes.len() as u64);
        let medium = MediumPut::begin(core, length);
        let is_alone = medium.as_ref().is_some_and(|put| put.is_alone);
        let inline_max = if is_alone { bytes.len() } else { core.map.inline_bytes_max };
        let writer = BodyWriter {
            core,
            object,
            owner,
            inline_max,
            is_compressed: false,
            key: None,
            options: WriteOptions::default(),
        };
        let digest = BodyDigest::new(ETagDigest::Crc64Nvme, None, ChecksumAlgorithm::Crc64Nvme);
        let (stored, digested) = writer.write_verified(length, &mut bytes, digest, None).await?;
        let manifest = Manifest {
            object,
            order: 0,
            is_null: false,
            is_being_renamed: false,
            size: digested.size,
            etag: digested.etag,
            modified_unix_ms: core.wall_unix_ms(),
            headers: Vec::new(),
            lock: ObjectLock::default(),
            encryption: None,
            checksum: Some(digested.checksum),
            part_checksums: Vec::new(),
            body: stored.part().map_or(Body::Inline, Body::of_part),
            former_part: FormerPart::default(),
            sharing: ManifestExtensions::default(),
        };
        Ok((manifest, stored))
    }

    /// Lists the catalogs in all partitions that answer. If a partition fails, also returns its error. The
    /// listing does not count as disk activity, so idle disks stay idle.
    pub fn list_catalogs(&self) -> LocalBoxFuture<'_, (Vec<ListedCatalog>, Option<ObjectError>)> {
        Box::pin(async move {
            let all = RefCell::new(Vec::new());
            let listed = self.core.in_all_partitions(ASKED_AT_ONCE, async |range| {
                let found = self.catalogs_in(range.group).await?;
                all.borrow_mut().extend(found);
                Ok(())
            });
            let error = listed.await.err().map(ObjectError::from);
            (all.into_inner(), error)
        })
    }

    async fn catalogs_in(&self, group: GroupId) -> Result<Vec<ListedCatalog>, Refusal> {
        let mut found = Vec::new();
        let mut after = None;
        loop {
            let request = ListRequest { after, max_keys: LISTED_MAX, ..ListRequest::default() };
            let list = partition_op::List { bucket: BucketId::CATALOGS, request };
            let Listed { entries, more } = self.core.ask_group(group, list).await?;
            found.extend(entries.iter().filter_map(|entry| {
                let ListEntry::Object(object) = entry else { return None };
                Some(ListedCatalog {
                    bucket: bucket_of_catalog(&object.key)?,
                    bytes: object.size,
                    etag: object.etag,
                })
            }));
            after = if more { entries.last().map(|last| last.text().to_owned()) } else { None };
            if after.is_none() {
                return Ok(found);
            }
        }
    }

    /// Removes the catalog of a bucket, if the leader of the root group confirms that no bucket has this id.
    /// Bucket ids are never reused.
    pub fn remove_catalog_of_removed_bucket(
        &self,
        bucket: BucketId,
    ) -> LocalBoxFuture<'_, Result<(), ObjectError>> {
        Box::pin(async move {
            match self.core.ask_root(root_op::CheckRemovalAborted { id: bucket, attempt: 0 }).await {
                Err(Refusal::Object(ObjectError::NoSuchBucket)) => {}
                answer => return Ok(answer.map(drop)?),
            }
            self.of_catalogs().delete("", &bucket.to_string(), None, WriteCondition::Always).await.map(drop)
        })
    }

    /// Returns whether this is the only node, and its disks have been idle for `times::DISKS_REST_AFTER`.
    pub fn do_disks_rest(&self) -> bool {
        self.core.do_disks_rest()
    }
}
