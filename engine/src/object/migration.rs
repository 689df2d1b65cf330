//! Live migrations: a bucket shows the objects of the server that it is migrated from, and imports (copies
//! up) their keys. [`crate::partition::ops::copy_up`] lists the invariants.

use super::overlay::{self, Side};
use super::remote_objects::{listing_of, page_of};
use super::store::Store;
use crate::api::{
    BucketInfo, BucketRemote, CatchUp, ListEntry, ListPage, ListRequest, MigrationSource, ObjectError,
    RemoteAccess, RemoteEntry, RemoteListing, RemoteUsage, RemoteVersion, ReservedSpace, SourceVolume,
    VersionId, Versioning,
};
use crate::net::message::results::{KeyVersions, Lookup};
use crate::net::message::{LayerRows, partition_op};
use crate::partition::borrowing;
use crate::placement::migration_room;
use crate::records::format_level::LEVEL_OF_BASELINES;
use buckets_ring::id::BucketId;
use futures::future::LocalBoxFuture;
use futures::{StreamExt, stream};
use std::collections::BTreeSet;

/// The number of keys that are copied up concurrently.
const TAKEN_AT_ONCE: usize = 32;
/// The maximum number of versions of a key that a copy-up request carries. If a key has more, the partition
/// lists them at the migration source itself.
const LISTED_VERSIONS_MAX: usize = 100;

/// Which listing of the migration source a pass iterates over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MigrationPass {
    /// The listing of all versions if the bucket is versioned, and otherwise the listing of objects.
    Everything,
    /// The listing of current objects. It is needed because some servers omit keys from the listing of
    /// versions.
    Current,
}

/// The migration state of one version from the migration source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MigratedVersion {
    /// The version's key has not been copied up yet, or its body is still read from the migration source.
    AtSource,
    /// An object with the version's id is stored here, including its body. For the version `null`, this may
    /// be a newer object.
    Here {
        /// When the object was written, in Unix milliseconds.
        modified_unix_ms: u64,
    },
    /// The version is a delete marker, or was removed from this bucket.
    NoObject,
}

/// A page of keys listed at the migration source.
#[derive(Clone, Debug)]
pub struct MigrationPage {
    entries: Vec<RemoteEntry>,
    /// Whether more keys may follow.
    pub has_more: bool,
}

impl MigrationPage {
    /// Returns the keys of this page, in order.
    pub fn keys(&self) -> impl Iterator<Item = &str> {
        self.entries.iter().map(|entry| entry.text.as_str())
    }

    /// Keeps the keys for which [`Store::take_over_all`] has returned an error.
    pub fn keep_failed(&mut self, results: &[Result<(), ObjectError>]) {
        let mut results = results.iter();
        self.entries.retain(|_| results.next().is_some_and(Result::is_err));
    }
}

fn origin_of(bucket: &BucketInfo) -> Result<MigrationSource, ObjectError> {
    let not_migrated = || ObjectError::Conflict(format!("the bucket {} is not being migrated", bucket.name));
    bucket.settings.migration_source().ok_or_else(not_migrated)
}

impl Store {
    /// Starts a live migration: the bucket, which must be empty, shows the objects of another server from now
    /// on. If the bucket is already being migrated, only the address, the access keys and `mirrors` are updated.
    pub async fn begin_migration(
        &self,
        bucket: &BucketInfo,
        access: RemoteAccess,
        mirrors: bool,
    ) -> Result<(), ObjectError> {
        let to = match bucket.settings.remote() {
            Some(BucketRemote::Gateway(_)) => return Err(ObjectError::not_of_gateways("a migration")),
            Some(BucketRemote::Origin(origin)) if mirrors && !origin.mirrors => {
                return Err(ObjectError::Conflict(
                    "what was written so far was not mirrored, so mirroring cannot be turned on now".into(),
                ));
            }
            Some(BucketRemote::Origin(origin)) => {
                self.change_access(origin.remote, access).await?;
                MigrationSource { mirrors, ..origin }
            }
            None => {
                let any = ListRequest { versions: true, max_keys: 1, ..ListRequest::default() };
                if !self.list(&bucket.name, any).await?.entries.is_empty() {
                    let why = "the bucket has objects already; a live migration needs an empty one, so continue without --live";
                    return Err(ObjectError::Conflict(why.into()));
                }
                if self.has_catalog(bucket.id).await? {
                    let why = "the bucket has an Iceberg catalog; a live migration needs an empty one, so drop the catalog's namespaces";
                    return Err(ObjectError::Conflict(why.into()));
                }
                MigrationSource {
                    remote: self.add_remote(&bucket.name, false, access).await?,
                    mirrors,
                    has_all_keys: false,
                }
            }
        };
        self.change_remote(bucket, Some(BucketRemote::Origin(to))).await
    }

    /// Returns the migration source whose files are on this node's own disks, if there is one. See
    /// [`crate::api::Remotes::volume`].
    pub fn source_volume(&self) -> Option<&dyn SourceVolume> {
        self.core.remotes.volume()
    }

    /// Reserves space for the data that a live migration is about to store. Returns `None` if the remaining
    /// space is needed for clients.
    pub async fn reserve_for_migration(&self, bytes: u64) -> Result<Option<ReservedSpace>, ObjectError> {
        Ok(migration_room::reserve(&self.core, bytes).await?)
    }

    /// How many more bytes of objects live migrations may copy. The rest of the free space is kept for clients.
    pub async fn room_for_migrations(&self) -> Result<u64, ObjectError> {
        Ok(migration_room::recent_room(&self.core).await?)
    }

    /// The address of the server that a bucket is being migrated from, as far as this node knows.
    pub fn source_address(&self, bucket: &BucketInfo) -> Option<String> {
        let source = bucket.settings.migration_source()?;
        Some(self.core.known_remotes().stores.get(&source.remote)?.record.address.clone())
    }

    /// Returns whether a version still depends on the migration source. Does not copy up the key. No other
    /// record refers to the version's body at the source, so once a call has returned another state, later
    /// calls never return [`MigratedVersion::AtSource`].
    pub async fn migrated_version(
        &self,
        bucket: BucketId,
        key: &str,
        version: VersionId,
    ) -> Result<MigratedVersion, ObjectError> {
        let get = partition_op::Get { bucket, key: key.to_owned(), version: Some(version), body: false };
        let manifest = match borrowing::ask(&self.core, get).await.map_err(ObjectError::from) {
            Ok(Lookup::Object(manifest, _)) => manifest,
            Ok(Lookup::Below(_)) => return Ok(MigratedVersion::AtSource),
            Err(ObjectError::NoSuchVersion | ObjectError::DeleteMarker { .. }) => {
                return Ok(MigratedVersion::NoObject);
            }
            Err(error) => return Err(error),
        };
        let known = self.core.known_remotes();
        let mut stores = manifest.parts().iter().filter_map(|part| part.remote());
        Ok(if stores.all(|id| known.stores.get(&id).is_some_and(|store| store.record.is_tier)) {
            MigratedVersion::Here { modified_unix_ms: manifest.modified_unix_ms }
        } else {
            MigratedVersion::AtSource
        })
    }

    /// Lists the next page of keys at the migration source.
    pub async fn keys_to_migrate(
        &self,
        bucket: &BucketInfo,
        pass: MigrationPass,
        after: Option<String>,
        max_keys: usize,
    ) -> Result<MigrationPage, ObjectError> {
        let is_versioned = bucket.settings.versioning != Versioning::Off;
        let listing = RemoteListing {
            after,
            versions: is_versioned && pass == MigrationPass::Everything,
            max_keys,
            ..RemoteListing::default()
        };
        let (mut entries, has_more) =
            self.core.remote(origin_of(bucket)?.remote).await?.list(&self.core, listing).await?;
        if !is_versioned {
            for RemoteEntry { object, versions, .. } in &mut entries {
                versions.extend(object.iter().map(|object| RemoteVersion {
                    id: None,
                    is_delete_marker: false,
                    modified_unix_ms: object.modified_unix_ms,
                }));
            }
        }
        Ok(MigrationPage { entries, has_more })
    }

    /// Copies up the keys of `page` from the migration source, and returns a result for each key. The bodies
    /// are fetched later in the background.
    pub async fn take_over_all(
        &self,
        bucket: BucketId,
        page: &MigrationPage,
    ) -> Vec<Result<(), ObjectError>> {
        let results = self.copy_up_all(bucket, page).await;
        // If the source's files are on this node's disks, record there that these keys were copied up. This
        // includes the keys that were copied up earlier, because a crash may have prevented their record.
        if self.source_volume().is_some()
            && let Ok(Some(info)) = self.bucket_with_id(bucket).await
            && let Some(source) = info.settings.migration_source_with_keys()
            && let Some(volume) = self.core.remote_on_volume(source.remote)
        {
            let taken =
                page.entries.iter().zip(&results).filter(|(_, result)| **result == Ok(KeyVersions::MayExist));
            volume.note_taken_over(&self.core, taken.map(|(entry, _)| entry.clone()).collect()).await;
        }
        results.into_iter().map(|result| result.map(drop)).collect()
    }

    async fn copy_up_all(
        &self,
        bucket: BucketId,
        page: &MigrationPage,
    ) -> Vec<Result<KeyVersions, ObjectError>> {
        let taken = stream::iter(&page.entries).map(async |entry| {
            let listed = Some(&entry.versions).filter(|versions| versions.len() <= LISTED_VERSIONS_MAX);
            self.copy_up(bucket, &entry.text, listed.cloned().unwrap_or_default()).await
        });
        taken.buffered(TAKEN_AT_ONCE).collect().await
    }

    /// Imports the versions that the migration source has of `key` into the bucket.
    pub(super) async fn copy_up(
        &self,
        bucket: BucketId,
        key: &str,
        listed: Vec<RemoteVersion>,
    ) -> Result<KeyVersions, ObjectError> {
        if !(1..=super::list::KEY_BYTES_MAX).contains(&key.len()) {
            return Err(ObjectError::Conflict("the key is longer than S3 allows".into()));
        }
        Ok(borrowing::ask(&self.core, partition_op::TakeOver { bucket, key: key.to_owned(), listed }).await?)
    }

    /// Compares `key` with the migration source, and copies what only the source has changed since the key was
    /// copied up. The source's clock is `clock_offset_ms` ahead of the clocks of this deployment. `unlisted` has
    /// the key's versions at the source, newest first, in case the source does not list the key.
    pub async fn catch_up(
        &self,
        bucket: &BucketInfo,
        key: &str,
        unlisted: Vec<RemoteVersion>,
        clock_offset_ms: i64,
    ) -> Result<CatchUp, ObjectError> {
        self.copy_up(bucket.id, key, Vec::new()).await?;
        if self.core.map.topology().level < LEVEL_OF_BASELINES {
            return Ok(CatchUp::Unknown);
        }
        let clock_offset_ms = clock_offset_ms.cast_unsigned();
        let catch_up =
            partition_op::CatchUp { bucket: bucket.id, key: key.to_owned(), unlisted, clock_offset_ms };
        Ok(borrowing::ask(&self.core, catch_up).await?)
    }

    /// Records that all keys were copied up, so that no key is looked up at the migration source again.
    pub async fn note_all_keys(&self, bucket: &BucketInfo) -> Result<(), ObjectError> {
        self.change_remote(
            bucket,
            Some(BucketRemote::Origin(MigrationSource { has_all_keys: true, ..origin_of(bucket)? })),
        )
        .await
    }

    /// Returns the bodies that remain to be fetched and the changes that remain to be mirrored.
    pub async fn left_to_migrate(&self, bucket: &BucketInfo) -> Result<RemoteUsage, ObjectError> {
        self.remote_usage(origin_of(bucket)?.remote).await
    }

    /// Ends a migration. Fails with `Conflict` while keys or bodies remain at the source, unless
    /// `is_accepted` is set. In that case the remaining keys are abandoned, changes are no longer mirrored,
    /// and only the bodies of already imported versions continue to be fetched.
    pub async fn end_migration(&self, bucket: &BucketInfo, is_accepted: bool) -> Result<(), ObjectError> {
        let origin = origin_of(bucket)?;
        let RemoteUsage { bodies, bytes, .. } = self.remote_usage(origin.remote).await?;
        if !is_accepted && !origin.has_all_keys {
            return Err(ObjectError::Conflict(
                "not all keys were taken over yet; see `bucketsctl job list`".into(),
            ));
        }
        if !is_accepted && bodies > 0 {
            return Err(ObjectError::Conflict(format!(
                "{bodies} bodies with {bytes} bytes are still to be fetched; see `bucketsctl job list`"
            )));
        }
        self.change_remote(bucket, None).await?;
        self.remove_if_unused(origin.remote).await.map(drop)
    }

    /// Lists a bucket, merged with the objects of its migration source.
    pub(super) async fn list_over_origin(
        &self,
        bucket: BucketId,
        origin: MigrationSource,
        request: &ListRequest,
    ) -> Result<ListPage, ObjectError> {
        let remote = &self.core.remote(origin.remote).await?;
        let side = |side, request: ListRequest| -> LocalBoxFuture<'_, _> {
            Box::pin(async move {
                match side {
                    Side::Own => self.list_in((bucket, None), &request).await,
                    Side::Whiteouts => {
                        self.list_in(
                            (bucket, Some(LayerRows::Covered(u64::MAX))),
                            &ListRequest { versions: false, ..request },
                        )
                        .await
                    }
                    Side::Lower if !request.versions => {
                        Ok(page_of(remote.list(&self.core, listing_of(&request)).await?, false))
                    }
                    // To list versions, copy up the source's keys. They then appear among the bucket's own
                    // keys, with the ids and the order of their versions.
                    Side::Lower => {
                        let root = self.core.root.state.load_full();
                        let versions = root
                            .buckets
                            .values()
                            .any(|of| of.info.id == bucket && of.info.settings.versioning != Versioning::Off);
                        let (entries, has_more) = remote
                            .list(&self.core, RemoteListing { versions, ..listing_of(&request) })
                            .await?;
                        let keys = MigrationPage {
                            entries: entries.iter().filter(|entry| entry.object.is_some()).cloned().collect(),
                            has_more,
                        };
                        // Collects the keys that can never be copied up. For such a key, the listing shows
                        // only the source's current object.
                        let mut left = BTreeSet::new();
                        for (entry, taken) in keys.entries.iter().zip(self.copy_up_all(bucket, &keys).await) {
                            let is_deleted =
                                entry.versions.first().is_some_and(|newest| newest.is_delete_marker);
                            match taken {
                                Err(ObjectError::Unsupported(_)) => {
                                    left.extend((!is_deleted).then_some(&*entry.text))
                                }
                                taken => taken.map(drop)?,
                            }
                        }
                        let mut page = page_of((entries, has_more), true);
                        page.entries.retain(|entry| !matches!(entry, ListEntry::Object(object) if !left.contains(&*object.key)));
                        Ok(page)
                    }
                }
            })
        };
        overlay::list(&side, None, request, self.core.limits.listed_headers_bytes_max).await
    }
}
