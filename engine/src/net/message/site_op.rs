//! The operations that site replication sends to the leader of a partition.

use super::results::{DigestsPage, Entry, EntryDigests, Merged};
use super::typed::requests;
use crate::api::{RemovedVersion, SiteBacklog, WriteCondition};
use crate::records::manifest::{BodyPart, Manifest, PartRecord, UploadRecord};
use buckets_ring::id::UploadId;
use bytes::Bytes;

requests! {
    /// An operation on a bucket that is shared with other sites.
    #[derive(Clone, Debug)]
    pub enum SiteOp {
        /// Lists a page of a key's versions, or of its removal records, as pairs of sequence number and
        /// digest, newest first.
        ListEntries { key: String, of_removals: bool, from: u64 } -> EntryDigests,
        /// Returns the version or the removal record whose sequence number is `place`.
        GetEntry { key: String, place: u64 } -> Entry,
        /// Returns a digest of the versions of each key after `after`, up to `until`.
        DigestKeys { after: String, until: Option<String>, max: usize } -> DigestsPage,
        /// Returns the backlog of changes that wait to be sent to `site`: for this bucket, or for all buckets
        /// if `is_of_all` is set.
        GetBacklog { site: u8, is_of_all: bool } -> Box<SiteBacklog>,
        /// Returns the record of the upload that collects the parts of a version copied from another site.
        GetGathering { key: String, upload: UploadId } -> Option<Box<UploadRecord>>,
        /// Adds a part to the upload that collects a version from another site. Creates the upload from
        /// `record` if it does not exist.
        GatherPart { key: String, upload: UploadId, record: Box<UploadRecord>, part: Box<PartRecord> } -> (),
        /// Adds a version from another site, or applies that site's changes to an existing version.
        Merge {
            key: String,
            from: u8,
            manifest: Box<Manifest>,
            /// The inline body, as in [`super::PartitionOp::Put`].
            inline: Option<Bytes>,
            /// The lengths of the version's parts, or `None` if `manifest` and `inline` already describe the
            /// stored body. A body of several parts is first collected with `GatherPart`.
            parts: Option<Vec<u64>>,
        } -> Merged,
        /// Applies another site's removal of a version.
        MergeRemoval { key: String, from: u8, removed: RemovedVersion } -> (),
        /// Writes an object from a backup as the key's new current version, if `condition` holds. The other
        /// fields are those of `Merge`.
        WriteRestored {
            key: String,
            manifest: Box<Manifest>,
            inline: Option<Bytes>,
            parts: Option<Vec<u64>>,
            condition: WriteCondition,
        } -> Merged,
    }
}

impl SiteOp {
    pub(super) fn is_read(&self) -> bool {
        !matches!(
            self,
            SiteOp::GatherPart { .. }
                | SiteOp::Merge { .. }
                | SiteOp::MergeRemoval { .. }
                | SiteOp::WriteRestored { .. }
        )
    }

    pub(super) fn key(&self) -> Option<&str> {
        match self {
            SiteOp::DigestKeys { .. } | SiteOp::GetBacklog { .. } => None,
            SiteOp::ListEntries { key, .. }
            | SiteOp::GetEntry { key, .. }
            | SiteOp::GetGathering { key, .. }
            | SiteOp::GatherPart { key, .. }
            | SiteOp::Merge { key, .. }
            | SiteOp::MergeRemoval { key, .. }
            | SiteOp::WriteRestored { key, .. } => Some(key),
        }
    }

    pub(super) fn new_parts(&mut self) -> &mut [BodyPart] {
        match self {
            SiteOp::Merge { manifest, .. } | SiteOp::WriteRestored { manifest, .. } => manifest.parts_mut(),
            SiteOp::GatherPart { part, .. } => std::slice::from_mut(&mut part.part),
            _ => &mut [],
        }
    }
}
