//! Lists the versions of one bucket in the order that a backup needs: sorted by key, with the newest version
//! of each key first.
//!
//! What must hold:
//! - If the current version of a key is uncertain or unknown, all versions of the key are marked as possibly
//!   outdated. Otherwise an older version would become the current one.
//! - Only one page of rows is kept in memory for each partition and kind of row.

use super::folders::Folders;
use super::group::Pages;
use super::listed::{Fork, Listed, UNDECODABLE, key_at};
use crate::api::{Layer, VersionId};
use crate::object::backup::{BackupVersion, SalvagedVersion};
use crate::object::sites::SiteVersion;
use crate::records::rows::RowKind;
use buckets_index::salvage::Row;
use buckets_ring::id::BucketId;
use bytes::Bytes;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, btree_map};
use std::ops::Range;

/// A page ends as soon as it has `PAGE_VERSIONS` versions or `PAGE_BYTES` bytes of records.
const PAGE_VERSIONS: usize = 1000;
const PAGE_BYTES: usize = 4 << 20;

/// One page of the listing of a bucket's salvaged versions.
#[derive(Default)]
pub struct SalvagedPage {
    /// The versions on this page. Empty once the end of the bucket is reached.
    pub versions: Vec<BackupVersion>,
    /// One message for each range of keys in which versions may be missing.
    pub gaps: Vec<String>,
}

/// Reads the rows of one kind and bucket in one partition.
struct Cursor<'a> {
    kind: RowKind,
    /// The fork that inherits the rows from a snapshot. `None` if the cursor reads the bucket's own rows.
    fork: Option<Fork<'a>>,
    all: Range<Bytes>,
    pages: Pages<'a>,
    rows: btree_map::IntoIter<Bytes, Row>,
    /// The row range of the consecutive damaged pages that were just read, until it is reported as a gap.
    damaged: Option<Range<Bytes>>,
}

/// Collects messages about gaps in the listing. Many partitions can have the same gap, so each message is
/// reported only once.
#[derive(Default)]
struct Gaps {
    known: BTreeSet<String>,
    new: Vec<String>,
}

impl Gaps {
    fn note(&mut self, sentence: String) {
        if self.known.insert(sentence.clone()) {
            self.new.push(sentence);
        }
    }
}

impl Cursor<'_> {
    async fn next(&mut self, folders: &Folders, gaps: &mut Gaps) -> Option<Listed> {
        loop {
            for (row, found) in self.rows.by_ref() {
                let Some(mut listed) = Listed::from_row(self.kind, &row, found) else { continue };
                match self.fork {
                    Some(fork) if !fork.inherits(folders, &mut listed).await => {}
                    _ => return Some(listed),
                }
            }
            let Some((start, page)) = self.pages.next().await else {
                self.end_damage(gaps);
                return None;
            };
            if page.is_damaged {
                self.damaged = Some(self.damaged.take().map_or(start, |damaged| damaged.start)..page.end);
            } else {
                self.end_damage(gaps);
                if !page.is_complete {
                    gaps.note(
                        "recent writes may be missing, because a log is damaged or too few disks are here"
                            .to_owned(),
                    );
                }
            }
            self.rows = page.rows.into_iter();
        }
    }

    fn end_damage(&mut self, gaps: &mut Gaps) {
        let Some(Range { start, end }) = self.damaged.take() else { return };
        let mut what = if self.kind == RowKind::Version { "old versions" } else { "objects" }.to_owned();
        if start > self.all.start {
            what = format!("{what} from {}", key_at(self.kind, &start));
        }
        if end < self.all.end {
            what = format!("{what} to {}", key_at(self.kind, &end));
        }
        gaps.note(format!("{what} may be missing, because metadata is damaged or lost"));
    }
}

/// The sort key by which the next rows of all cursors are merged.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Position {
    key: String,
    is_inherited: bool,
    is_noncurrent: bool,
    order: Reverse<u64>,
    cursor: usize,
}

/// The state of the object key that is currently being listed.
struct Key {
    key: String,
    is_current_version_certain: bool,
    /// The id of the key's current version. Used with `previous` to skip duplicates: outdated rows, and the
    /// rows of a partition that has split, can repeat a version.
    current: Option<VersionId>,
    previous: Option<VersionId>,
    has_null_version: bool,
}

pub(super) struct Versions<'a> {
    folders: &'a Folders,
    cursors: Vec<Cursor<'a>>,
    next_rows: BTreeMap<Position, Listed>,
    gaps: Gaps,
    key: Option<Key>,
}

impl<'a> Versions<'a> {
    /// Starts listing `bucket`. If the bucket is a fork, `layers` are the snapshots from which it inherits
    /// objects.
    pub(super) async fn new(folders: &'a Folders, bucket: BucketId, layers: &'a [Layer]) -> Versions<'a> {
        let mut sources = vec![(RowKind::Object, None), (RowKind::Version, None)];
        for (depth, &layer) in layers.iter().enumerate() {
            let fork = Some(Fork { id: bucket, nearer: &layers[..depth], layer });
            sources.extend([(RowKind::Object, fork), (RowKind::Preserved, fork)]);
        }
        let mut versions = Versions {
            folders,
            cursors: Vec::new(),
            next_rows: BTreeMap::new(),
            gaps: Gaps::default(),
            key: None,
        };
        if folders.topology.is_none() && (folders.partitions.is_empty() || folders.disks.len() > 1) {
            versions.gaps.note("the topology is lost, so whole partitions may be missing".to_owned());
        }
        for (kind, fork) in sources {
            let all = kind.in_bucket(fork.map_or(bucket, |fork| fork.layer.bucket));
            for partition in &folders.partitions {
                let pages = partition.pages(all.clone());
                let rows = BTreeMap::new().into_iter();
                versions.cursors.push(Cursor { kind, fork, all: all.clone(), pages, rows, damaged: None });
                versions.advance(versions.cursors.len() - 1).await;
            }
        }
        versions
    }

    async fn advance(&mut self, number: usize) {
        let cursor = &mut self.cursors[number];
        if let Some(listed) = cursor.next(self.folders, &mut self.gaps).await {
            let position = Position {
                key: listed.key.clone(),
                is_inherited: cursor.fork.is_some(),
                is_noncurrent: listed.kind == RowKind::Version,
                order: Reverse(listed.manifest.as_ref().map_or(u64::MAX, |manifest| manifest.order)),
                cursor: number,
            };
            self.next_rows.insert(position, listed);
        }
    }

    pub(super) async fn page(&mut self) -> SalvagedPage {
        let mut versions = Vec::new();
        let mut bytes = 0;
        while versions.len() < PAGE_VERSIONS
            && bytes < PAGE_BYTES
            && let Some((position, listed)) = self.next_rows.pop_first()
        {
            self.advance(position.cursor).await;
            let record_bytes = listed.record.len();
            if let Some(version) = self.describe(listed, self.cursors[position.cursor].fork) {
                versions.push(version);
                bytes += record_bytes;
            }
        }
        SalvagedPage { versions, gaps: std::mem::take(&mut self.gaps.new) }
    }

    /// Converts a row into a version for the backup. Returns `None` if the row duplicates a version, or if a
    /// newer row has replaced it.
    fn describe(&mut self, listed: Listed, fork: Option<Fork<'_>>) -> Option<BackupVersion> {
        let mut version = match (listed.manifest, fork) {
            (Some(manifest), Some(fork)) => BackupVersion::from_manifest(&listed.key, &fork.shown(manifest)),
            (Some(manifest), None) => BackupVersion::from_manifest(&listed.key, &manifest),
            (None, _) => BackupVersion::of_unreadable(&listed.key, VersionId::Null, UNDECODABLE.to_owned()),
        };
        let id = version.unreadable.is_none().then_some(version.id);
        let key = match &mut self.key {
            Some(key) if key.key == listed.key => {
                let is_repeated = id.is_some() && (id == key.current || id == key.previous)
                    || id == Some(VersionId::Null) && key.has_null_version;
                if is_repeated || listed.kind != RowKind::Version {
                    return None;
                }
                key
            }
            other => {
                // If a key has no current object, its newest version must be a delete marker. Otherwise the
                // object or the marker is lost, so the current version is uncertain.
                let is_marker = version.described.as_ref().is_some_and(SiteVersion::is_delete_marker);
                let is_current_version_certain =
                    listed.is_certain && (listed.kind != RowKind::Version || is_marker);
                other.insert(Key {
                    key: listed.key.clone(),
                    is_current_version_certain,
                    current: id,
                    previous: None,
                    has_null_version: false,
                })
            }
        };
        key.previous = id;
        key.has_null_version |= id == Some(VersionId::Null);
        version.salvaged = Some(SalvagedVersion {
            bucket: listed.bucket,
            // Copied, because a slice would keep a whole index block in memory.
            record: Bytes::copy_from_slice(&listed.record),
            is_preserved: listed.kind == RowKind::Preserved,
            is_certain: listed.is_certain && key.is_current_version_certain,
        });
        Some(version)
    }
}
