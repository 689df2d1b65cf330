//! Says which half of a partition gets a row.
//!
//! What must hold:
//! - All rows of a key go to the half of that key, and their parts name that half as their partition.
//! - What is about the whole partition goes to both. So do abandoned parts, and deletions whose key was in the value.
//! - Garbage stays with the lower half, also that in tiers, and so does a row that cannot be decoded.
//! - A pack goes with its own key. Versions of the other half go on referring to it: see [`crate::partition::rewrite::packing`].

use std::collections::BTreeSet;

use buckets_ring::id::{BucketId, ObjectId, UploadId};
use buckets_ring::{KeyHash, KeyRanges};
use bytes::Bytes;

use crate::core::Core;
use crate::partition::events::{key_of_change, key_of_event, key_of_notification};
use crate::records::manifest::{ChunkOwner, Manifest, Part, PartRecord, RepairRecord};
use crate::records::rows;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Half {
    Lower,
    Upper,
    Both,
    /// Each half makes its own.
    Neither,
}

pub(super) struct Sorter<'a> {
    core: &'a Core,
    /// The number of the upper half.
    upper: u16,
    /// As after this split.
    ranges: KeyRanges,
    /// The rows of parts do not have the key of their upload.
    upper_uploads: BTreeSet<UploadId>,
    /// The buckets that notifications were about.
    notified: Vec<BucketId>,
}

impl Sorter<'_> {
    pub(super) fn new(core: &Core, upper: u16) -> Sorter<'_> {
        let topology = core.map.topology();
        let ranges =
            KeyRanges { count: topology.index_of(upper).unwrap_or(upper) + 1, ..topology.key_ranges() };
        Sorter { core, upper, ranges, upper_uploads: BTreeSet::new(), notified: Vec::new() }
    }

    /// Remembers the half of an upload, if this is the row of one.
    pub(super) fn note_upload(&mut self, row: &[u8]) {
        if row.first() == Some(&b'u') && self.half_of_key(rows::parse_key(row)) == Half::Upper {
            self.upper_uploads.extend(rows::parse_upload(row).map(|(_, upload)| upload));
        }
    }

    /// `value` is `None` for a row that was deleted.
    pub(super) fn half_of(&mut self, row: &[u8], value: Option<&[u8]>) -> Half {
        let of_owner = |owner: ChunkOwner| (owner.bucket, owner.key.into_bytes());
        let of_pack = |pack: ObjectId| (BucketId::PACKS, pack.to_string().into_bytes());
        let key = match (row.first().copied().unwrap_or_default(), value) {
            (b'w' | b'q' | b'R' | b'S' | b'N', _) => return Half::Neither,
            (b's' | b'd' | b'l' | b'x' | b'm' | b'c' | b't' | b'L' | b'M', _) => return Half::Both,
            (b'A' | b'C' | b'D' | b'P' | b'r' | b'e' | b'j' | b'k' | b'h', None) => return Half::Both,
            (b'p', _)
                if rows::parse_upload_of_part(row).is_some_and(|of| self.upper_uploads.contains(&of)) =>
            {
                return Half::Upper;
            }
            (b'A' | b'C' | b'D' | b'P', Some(value)) => ChunkOwner::decode(value).ok().map(of_owner),
            (b'r', Some(value)) => RepairRecord::decode(value).ok().map(|record| of_owner(record.owner)),
            (b'e', Some(upload)) => rows::parse_key(upload),
            (b'j', Some(value)) => key_of_event(row, value),
            (b'k', Some(value)) => key_of_change(row, value),
            (b'h', Some(value)) => key_of_notification(self.core, row, value, &mut self.notified),
            (b'y', _) => rows::parse_released(row).map(of_pack),
            _ => rows::parse_key(row),
        };
        self.half_of_key(key)
    }

    fn half_of_key(&self, key: Option<(BucketId, Vec<u8>)>) -> Half {
        match key.map(|(bucket, key)| self.ranges.partition(KeyHash::new(bucket, &key))) {
            Some(index) if index + 1 == self.ranges.count => Half::Upper,
            _ => Half::Lower,
        }
    }

    /// The value of a row as the upper half stores it. A damaged record stays as it is.
    pub(super) fn for_upper(&self, row: &[u8], value: Bytes) -> Bytes {
        let assign = |part: &mut Part| part.placement.partition = self.upper;
        let changed = match row.first() {
            Some(b'o' | b'v' | b'z') => {
                let with_parts =
                    Manifest::decode(&value).ok().filter(|manifest| !manifest.parts().is_empty());
                with_parts.map(|mut manifest| {
                    manifest.parts_mut().iter_mut().for_each(assign);
                    manifest.encode()
                })
            }
            Some(b'p') => PartRecord::decode(&value).ok().map(|mut record| {
                assign(&mut record.part);
                record.encode()
            }),
            _ => None,
        };
        changed.unwrap_or(value)
    }
}
