//! The rows that contain manifests, as `listing` and `versions` read them, and the rules that determine which
//! of these rows a fork shows.

use super::folders::Folders;
use crate::api::{Epoch, Layer, RemoteId, Usage};
use crate::partition::{as_inherited, inherited_id};
use crate::records::manifest::{Manifest, SHARED_PARTS, Whiteout};
use crate::records::rows::{self, RowKind};
use buckets_index::salvage::Row;
use buckets_meta::parse_sums;
use buckets_ring::id::BucketId;
use bytes::Bytes;

pub(super) const MAY_BE_OUTDATED: &str = "a later change of this key may be lost";
pub(super) const UNDECODABLE: &str = "its record is damaged, or was written by a later release";

/// Returns whether `bucket` belongs to a client. Returns false for the internal buckets in which the engine
/// keeps packs, shared parts, catalogs and remote bodies.
pub(super) fn is_of_clients(bucket: BucketId) -> bool {
    ![BucketId::PACKS, SHARED_PARTS, BucketId::CLASS_PARTS, BucketId::CATALOGS].contains(&bucket)
        && RemoteId::of_bucket(bucket).is_none()
}

/// Returns the total size of all client buckets in bytes, including noncurrent versions.
pub(super) async fn total_bytes(folders: &Folders) -> u64 {
    let mut bytes = 0u64;
    for partition in &folders.partitions {
        for (row, sums) in partition.pages(RowKind::Usage.all()).collect().await.0 {
            if rows::parse_bucket(&row).is_some_and(is_of_clients) {
                bytes = bytes.saturating_add(parse_sums(&sums).map_or(0, |sums| Usage::from(sums).bytes));
            }
        }
    }
    bytes
}

/// A row with a manifest.
pub(super) struct Listed {
    pub(super) kind: RowKind,
    pub(super) bucket: BucketId,
    pub(super) key: String,
    /// The encoded manifest.
    pub(super) record: Bytes,
    /// The decoded manifest, or `None` if `record` cannot be decoded.
    pub(super) manifest: Option<Manifest>,
    /// For a `Preserved` row, the last snapshot epoch in which the version was current. `Epoch::PRESENT` for
    /// all other rows.
    pub(super) until: Epoch,
    pub(super) is_certain: bool,
}

impl Listed {
    /// Parses a row with a manifest. Returns `None` if the row was deleted, or if its key cannot be parsed.
    pub(super) fn from_row(kind: RowKind, row: &Bytes, found: Row) -> Option<Listed> {
        let record = found.value?;
        let (bucket, key) = rows::parse_key(row)?;
        let until = match kind {
            RowKind::Preserved => rows::parse_preserved(row).map_or(Epoch::PRESENT, |(_, until)| until),
            _ => Epoch::PRESENT,
        };
        let key = String::from_utf8_lossy(&key).into_owned();
        let manifest = Manifest::decode(&record).ok();
        Some(Listed { kind, bucket, key, record, manifest, until, is_certain: found.is_certain })
    }
}

/// A fork, together with one of the snapshots (layers) whose objects the fork shows.
#[derive(Clone, Copy)]
pub(super) struct Fork<'a> {
    pub(super) id: BucketId,
    /// The layers between the fork and `layer`.
    pub(super) nearer: &'a [Layer],
    pub(super) layer: Layer,
}

impl Fork<'_> {
    /// Returns whether the fork shows `listed`, a row of the layer. Marks `listed` as uncertain if a lost
    /// whiteout row may hide it.
    pub(super) async fn inherits(self, folders: &Folders, listed: &mut Listed) -> bool {
        let since = listed.manifest.as_ref().map_or(Epoch::FIRST, Manifest::epoch);
        if !Epoch::from(self.layer.epoch).sees(since, listed.until) {
            return false;
        }
        let above = [Layer { bucket: self.id, epoch: Epoch::PRESENT.get() }];
        for &Layer { bucket, epoch } in above.iter().chain(self.nearer) {
            let whiteout = rows::whiteout(bucket, listed.key.as_bytes());
            let whiteout = folders.row_of(bucket, &listed.key, &whiteout).await;
            let since = whiteout.value.and_then(|record| Some(Whiteout::decode(&record).ok()?.since.get()));
            if since.is_some_and(|since| since < epoch) {
                return false;
            }
            listed.is_certain &= whiteout.is_certain;
        }
        let own = rows::object(self.id, listed.key.as_bytes());
        folders.row_of(self.id, &listed.key, &own).await.value.is_none()
    }

    /// Converts a version of the layer to the form in which clients of the fork see it.
    pub(super) fn shown(self, manifest: Manifest) -> Manifest {
        let id = inherited_id(self.id, manifest.object);
        as_inherited(manifest, id)
    }
}

/// Returns the S3 key that corresponds to a scan position among the rows of a bucket.
pub(super) fn key_at(kind: RowKind, position: &Bytes) -> String {
    let row = if kind == RowKind::Object { position.clone() } else { rows::object_at(position) };
    String::from_utf8_lossy(rows::parse_object(&row).unwrap_or_default()).trim_end_matches('\0').to_owned()
}
