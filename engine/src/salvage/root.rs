//! The salvaged remains of the root group, for a backup: the buckets with their documents, and the identity
//! records.
//!
//! What must hold: each record indicates whether it may be outdated, and the caller can find out whether an
//! absent record may have existed.

use super::findings::{Request, State};
use super::folders::Folders;
use super::listed::{Listed, is_of_clients, total_bytes};
use crate::api::{
    AccountId, BucketDocument, BucketInfo, BucketLock, BucketSettings, DocumentId, ObjectLock, Versioning,
};
use crate::body::secrets::{Seal, Secrets};
use crate::records::root_copy::documents_of;
use crate::records::root_state::records::decode_bucket;
use crate::records::rows::{self, RowKind};
use buckets_ring::id::BucketId;
use buckets_ring::topology::LEVEL_NEWEST;
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// The buckets and identity records of a deployment, without its objects, as far as they can be read from the
/// folders.
pub struct SalvagedRoot {
    /// The id of the deployment.
    pub deployment: String,
    /// The format level of the deployment, or the newest level of this build if the topology is lost.
    pub level: u16,
    /// The approximate size of all buckets, in bytes.
    pub bytes: u64,
    /// The salvaged buckets, sorted by name.
    pub buckets: Vec<SalvagedBucket>,
    /// Whether `buckets` is known to be complete. False if there may have been further buckets.
    pub has_all_buckets: bool,
    /// The identity records, by name.
    pub identities: BTreeMap<String, SalvagedRecord>,
    identity_gaps: Vec<Gap>,
    seals: Vec<Seal>,
}

/// A record of the root group.
pub struct SalvagedRecord {
    /// The encoded record, exactly as it was stored.
    pub value: Bytes,
    /// Whether the record is known to be up to date. False if a later change or removal of the record may be
    /// lost.
    pub is_certain: bool,
}

/// A bucket of which the record or some objects were found.
pub struct SalvagedBucket {
    /// The bucket's metadata. If the bucket's record is lost, the name is the bucket's id, and the owner is
    /// the default account.
    pub info: BucketInfo,
    /// Whether the bucket's record is intact, possibly outdated, or lost.
    pub state: State,
    /// The texts of the documents that `info` names, except for lost documents.
    pub documents: Vec<(BucketDocument, Bytes)>,
}

/// A range in which rows may be missing.
struct Gap {
    rows: Range<Bytes>,
    /// Whether any row in the range may be missing because of damage. If false, only the latest changes may
    /// be missing.
    is_damaged: bool,
}

impl SalvagedRoot {
    pub(super) async fn read(folders: &Folders, request: &Request) -> SalvagedRoot {
        let deployment = folders.disks[0].deployment();
        let shared = request.secrets.iter().map(|secrets| Some(secrets.clone().into()));
        let seal =
            |secrets| Secrets::new(secrets, deployment).under_secret().with_deployment_keys(&folders.keys);
        let (identities, identity_gaps) = read_records(folders, RowKind::RootIdentity).await;
        SalvagedRoot {
            deployment: deployment.to_string(),
            level: folders.topology.as_ref().map_or(LEVEL_NEWEST, |topology| topology.level),
            bytes: total_bytes(folders).await,
            buckets: read_buckets(folders).await,
            has_all_buckets: folders.has_all_buckets,
            identities,
            identity_gaps,
            seals: shared.chain([None]).map(seal).collect(),
        }
    }

    /// Decrypts a secret in an identity record. Returns `None` if decryption fails, for example because the
    /// master key, or the cluster file with the deployment's secret, was not supplied.
    pub fn decrypt_secret(&self, name: &str, sealed: &[u8]) -> Option<String> {
        Some(self.seals.iter().find_map(|seal| seal.open(name, sealed))?.text)
    }

    /// Returns whether `identities` contains all records whose names begin with `prefix`. With
    /// [`State::MaybeOutdated`], only records that lost changes have added may be missing. With
    /// [`State::Lost`], any record may be missing.
    pub fn state_of_identities(&self, prefix: &str) -> State {
        let start = rows::root_identity(prefix);
        // UTF-8 never contains the byte 255, so this key sorts after all names with the prefix.
        let end = [&start[..], &[u8::MAX]].concat();
        let mut state = State::Whole;
        for gap in self.identity_gaps.iter().filter(|gap| gap.rows.start < end && start < gap.rows.end) {
            if gap.is_damaged {
                return State::Lost;
            }
            state = State::MaybeOutdated;
        }
        state
    }
}

/// Reads the root group's records of one kind, keyed by name, and the ranges in which records may be missing.
/// The copy of the root group fills in records about which the group itself has no information.
async fn read_records(folders: &Folders, kind: RowKind) -> (BTreeMap<String, SalvagedRecord>, Vec<Gap>) {
    let name_of = |row: &Bytes| String::from_utf8_lossy(&row[1..]).into_owned();
    let has_only_copy = folders.root.is_missing() && !folders.root_copy.is_empty();
    let mut records = BTreeMap::new();
    let mut gaps = Vec::new();
    let mut pages = folders.root.pages(kind.all());
    while let Some((start, page)) = pages.next().await {
        if !page.is_complete {
            let rows = start..page.end.clone();
            for (row, value) in folders.root_copy.range(rows.clone()) {
                if !page.rows.contains_key(row) {
                    records.insert(name_of(row), SalvagedRecord { value: value.clone(), is_certain: false });
                }
            }
            gaps.push(Gap { rows, is_damaged: page.is_damaged && !has_only_copy });
        }
        for (row, found) in page.rows {
            let is_certain = found.is_certain;
            records.extend(found.value.map(|value| (name_of(&row), SalvagedRecord { value, is_certain })));
        }
    }
    (records, gaps)
}

async fn read_buckets(folders: &Folders) -> Vec<SalvagedBucket> {
    let mut buckets = Vec::new();
    for (name, found) in read_records(folders, RowKind::RootBucket).await.0 {
        let Ok(record) = decode_bucket(&name, &found.value) else { continue };
        let mut documents = Vec::new();
        for (document, id) in documents_of(&record) {
            let row = rows::bucket_document(record.info.id, document.code());
            let stored = folders.root.get(&row).await.value;
            let mut texts = stored.iter().chain(folders.root_copy.get(&row));
            documents
                .extend(texts.find(|text| DocumentId::of(text) == id).map(|text| (document, text.clone())));
        }
        let info =
            BucketInfo { settings: record.newest_settings().clone(), ..BucketInfo::clone(&record.info) };
        let state = if found.is_certain { State::Whole } else { State::MaybeOutdated };
        buckets.push(SalvagedBucket { info, state, documents });
    }
    if !folders.has_all_buckets {
        let mut ids = buckets_with_objects(folders).await;
        for bucket in &buckets {
            ids.remove(&bucket.info.id);
        }
        buckets.extend(ids.into_iter().map(|id| without_record(folders, id)));
    }
    for bucket in buckets.iter_mut().filter(|bucket| bucket.state != State::Whole) {
        fit_settings_to_versions(folders, &mut bucket.info).await;
    }
    buckets.sort_by(|a, b| a.info.name.cmp(&b.info.name));
    buckets
}

/// The buckets of clients that have rows of objects, or that are forks.
async fn buckets_with_objects(folders: &Folders) -> BTreeSet<BucketId> {
    let forks = folders.buckets.iter().filter(|(_, bucket)| !bucket.settings.lower().is_empty());
    let mut ids: BTreeSet<BucketId> = forks.map(|(id, _)| *id).collect();
    for partition in &folders.partitions {
        for kind in [RowKind::Object, RowKind::Version] {
            let mut pages = partition.pages(kind.all());
            while let Some((_, page)) = pages.next().await {
                let first = page.rows.iter().find(|(_, found)| found.value.is_some());
                if let Some(id) = first.and_then(|(row, _)| rows::parse_bucket(row)) {
                    ids.insert(id);
                    pages = partition.pages(kind.in_bucket(id).end..kind.end());
                }
            }
        }
    }
    ids.retain(|id| is_of_clients(*id));
    ids
}

fn without_record(folders: &Folders, id: BucketId) -> SalvagedBucket {
    let known = folders.buckets.get(&id).map(|bucket| bucket.settings.clone()).unwrap_or_default();
    let info = BucketInfo {
        id,
        name: id.to_string(),
        created_unix_ms: 0,
        location: String::new(),
        owner: AccountId::DEFAULT,
        settings: BucketSettings { lifecycle: None, notification: None, ..known },
        documents: Vec::new(),
    };
    SalvagedBucket { info, state: State::Lost, documents: Vec::new() }
}

/// Enables versioning and object lock if a salvaged version needs them. The change that enabled them may be
/// lost, and a restore would otherwise refuse the version.
async fn fit_settings_to_versions(folders: &Folders, bucket: &mut BucketInfo) {
    let settings = &mut bucket.settings;
    for partition in &folders.partitions {
        for kind in [RowKind::Object, RowKind::Version] {
            let mut pages = partition.pages(kind.in_bucket(bucket.id));
            while settings.lock.is_none()
                && let Some((_, page)) = pages.next().await
            {
                let listed =
                    page.rows.into_iter().filter_map(|(row, found)| Listed::from_row(kind, &row, found));
                for manifest in listed.filter_map(|listed| listed.manifest) {
                    if !manifest.is_null && settings.versioning == Versioning::Off {
                        settings.versioning = Versioning::Enabled;
                    }
                    if manifest.lock != ObjectLock::default() {
                        settings.versioning = Versioning::Enabled;
                        settings.lock = Some(BucketLock::default());
                    }
                }
            }
        }
    }
}
