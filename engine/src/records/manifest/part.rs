//! The parts of a body.
//!
//! What must hold: a [`Part`] has chunks. Code that reads, repairs, moves or frees chunks takes a `Part`, so
//! it never encounters a borrowed part or a gap.

use super::{ChunkOwner, Extent};
use crate::api::RemoteId;
use buckets_ring::id::ObjectId;
use std::ops::Range;

/// All parts of a body. The iterators of this type yield only the parts that have chunks of their own.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Parts {
    /// All parts in the order of the body, including borrowed parts and gaps.
    pub all: Vec<BodyPart>,
}

/// One part of a body, as listed in the body's record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BodyPart {
    /// The part has chunks that belong to this record.
    Own(Part),
    /// The bytes of the part are stored by another record.
    Borrowed(Borrowed),
    /// The bytes of the part are not stored anywhere.
    Gap(Gap),
}

/// A part with chunks of its own, encoded as a sequence of stripes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Part {
    /// The id under which the part's chunks are stored.
    pub object: ObjectId,
    /// In an upload, the client's part number. In an object, the position of the part, counted from 1. For a
    /// body that was not uploaded in parts, 0.
    pub number: u16,
    /// Stored size in bytes; never 0.
    pub size: u64,
    /// If the part is encrypted, the id under which it was first stored. The part's encryption key is derived
    /// from this id.
    pub encrypted_as: Option<ObjectId>,
    /// If the part is compressed, its length in bytes before compression. Compression is applied before
    /// encryption.
    pub uncompressed_len: Option<u64>,
    /// If this part was created by joining several parts, their sizes in bytes. Clients still see the
    /// original parts, numbered from `number`. A joined part is neither encrypted nor compressed.
    pub joined_sizes: Vec<u32>,
    /// The erasure code of the part, and where its chunks are stored.
    pub placement: Placement,
}

/// The erasure code of a part, and where its chunks are stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Placement {
    /// The partition whose disks have the chunks.
    pub partition: u16,
    /// The generation of the topology that determined the disks.
    pub generation: u32,
    /// Number of data chunks.
    pub k: u8,
    /// Number of parity chunks.
    pub m: u8,
    /// How many fewer data chunks the part has than a large part with the same erasure code. Reads and
    /// repairs do not depend on this field.
    pub narrowed_by: u8,
    /// Size of a full block in bytes.
    pub block_bytes: u32,
    /// For each chunk, the number of the partition's place (disk slot) that stores the chunk. Has `k + m`
    /// entries.
    pub disks: Vec<u8>,
    /// Bit `i` is set if chunk `i` was not written and has to be rebuilt.
    pub missing: u32,
}

impl Placement {
    /// Returns the number of data chunks that the part would have if it were large. Packing computes the
    /// padding of a part with this number: a part that was written with fewer data chunks has little padding,
    /// but is still worth packing, because it has more parity per byte than a pack.
    pub(super) fn full_k(&self) -> u64 {
        u64::from(self.k) + u64::from(self.narrowed_by)
    }
}

/// A part whose bytes are stored by another record, the lender.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Borrowed {
    /// The id of the [`super::Loan`] that keeps the lender's bytes from being freed.
    pub loan: ObjectId,
    /// The part number, as in [`Part::number`].
    pub number: u16,
    /// The plaintext length of the part in bytes. Never 0.
    pub len: u64,
    /// The record that stores the bytes: a version, the kept body of a removed version, or an internal record
    /// such as a shared part or a body in a remote store.
    pub lender: ChunkOwner,
    /// The offset at which the borrowed bytes begin in the lender's plaintext body.
    pub offset: u64,
    /// If clients see this part as several parts, their sizes in bytes. Otherwise empty.
    pub shown_sizes: Vec<u64>,
}

/// A part without bytes: an empty part of an upload, or a range of a kept body that no loan needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Gap {
    /// For an empty part of an upload, the id of its write. All zeroes for a gap in a kept body.
    pub object: ObjectId,
    /// The part number, as in [`Part::number`].
    pub number: u16,
    /// The plaintext length of the part that the gap replaces, in bytes. It is kept so that the following
    /// parts keep their offsets.
    pub len: u64,
}

impl Parts {
    /// Iterates over the parts that have chunks of their own.
    pub fn iter(&self) -> impl Iterator<Item = &Part> {
        self.all.iter().filter_map(BodyPart::own)
    }

    /// Iterates mutably over the parts that have chunks of their own.
    pub fn iter_mut(&mut self) -> impl Iterator<Item = &mut Part> {
        self.all.iter_mut().filter_map(BodyPart::own_mut)
    }
}

impl BodyPart {
    /// The part, if it has chunks.
    pub fn own(&self) -> Option<&Part> {
        if let BodyPart::Own(part) = self { Some(part) } else { None }
    }

    pub(crate) fn own_mut(&mut self) -> Option<&mut Part> {
        if let BodyPart::Own(part) = self { Some(part) } else { None }
    }

    pub(crate) fn into_own(self) -> Option<Part> {
        if let BodyPart::Own(part) = self { Some(part) } else { None }
    }

    /// Returns the borrowed part, if this part's bytes are stored by another record.
    pub fn borrowed(&self) -> Option<&Borrowed> {
        if let BodyPart::Borrowed(part) = self { Some(part) } else { None }
    }

    pub(crate) fn is_gap(&self) -> bool {
        matches!(self, BodyPart::Gap(_))
    }

    /// Returns the id of the part's chunks or, for a borrowed part, the id of its loan.
    pub fn id(&self) -> ObjectId {
        match self {
            BodyPart::Own(Part { object: id, .. })
            | BodyPart::Borrowed(Borrowed { loan: id, .. })
            | BodyPart::Gap(Gap { object: id, .. }) => *id,
        }
    }

    /// Returns the part number. See [`Part::number`].
    pub fn number(&self) -> u16 {
        match self {
            BodyPart::Own(Part { number, .. })
            | BodyPart::Borrowed(Borrowed { number, .. })
            | BodyPart::Gap(Gap { number, .. }) => *number,
        }
    }

    pub(crate) fn set_number(&mut self, new: u16) {
        match self {
            BodyPart::Own(Part { number, .. })
            | BodyPart::Borrowed(Borrowed { number, .. })
            | BodyPart::Gap(Gap { number, .. }) => *number = new,
        }
    }

    pub(crate) fn with_number(mut self, number: u16) -> BodyPart {
        self.set_number(number);
        self
    }

    /// Returns the length of the part in the plaintext body, in bytes.
    pub(crate) fn body_len(&self) -> u64 {
        match self {
            BodyPart::Own(part) => part.body_len(),
            BodyPart::Borrowed(Borrowed { len, .. }) | BodyPart::Gap(Gap { len, .. }) => *len,
        }
    }

    /// Returns the length of the part if it is borrowed, and otherwise 0.
    pub(crate) fn borrowed_len(&self) -> u64 {
        self.borrowed().map_or(0, |part| part.len)
    }

    /// Returns the remote store from which this part borrows directly, if any.
    pub(crate) fn remote(&self) -> Option<RemoteId> {
        self.borrowed()?.remote()
    }

    /// Returns the sizes of the parts that clients see for this stored part, in bytes.
    pub(crate) fn shown_sizes(&self) -> impl Iterator<Item = u64> {
        let (joined, borrowed) = self.several_sizes();
        let only = (joined.is_empty() && borrowed.is_empty()).then(|| self.body_len());
        joined.iter().map(|size| u64::from(*size)).chain(borrowed.iter().copied()).chain(only)
    }

    /// Returns how many parts clients see for this stored part.
    pub(crate) fn shown_count(&self) -> u16 {
        let (joined, borrowed) = self.several_sizes();
        (joined.len() + borrowed.len()).max(1) as u16
    }

    fn several_sizes(&self) -> (&[u32], &[u64]) {
        match self {
            BodyPart::Own(part) => (&part.joined_sizes, &[]),
            BodyPart::Borrowed(part) => (&[], &part.shown_sizes),
            BodyPart::Gap(_) => (&[], &[]),
        }
    }
}

impl From<Part> for BodyPart {
    fn from(part: Part) -> BodyPart {
        debug_assert!(part.size > 0, "a part with chunks is empty");
        BodyPart::Own(part)
    }
}

impl From<Borrowed> for BodyPart {
    fn from(part: Borrowed) -> BodyPart {
        debug_assert!(part.len > 0, "a borrowed part is empty");
        debug_assert!(part.shown_sizes.is_empty() || part.shown_sizes.iter().sum::<u64>() == part.len);
        BodyPart::Borrowed(part)
    }
}

impl Part {
    /// Returns the length of the part in the plaintext body, in bytes.
    pub(crate) fn body_len(&self) -> u64 {
        self.extent().body_len()
    }

    /// Returns the size of the part before encryption, in bytes. For a compressed part, this is the
    /// compressed size.
    pub(crate) fn decrypted_len(&self) -> u64 {
        self.extent().decrypted_len()
    }

    pub(crate) fn extent(&self) -> Extent {
        Extent { size: self.size, encrypted_as: self.encrypted_as, uncompressed_len: self.uncompressed_len }
    }
}

impl Borrowed {
    /// Translates a range of this part to the corresponding range in the lender's plaintext body.
    pub(crate) fn in_lender(&self, range: Range<u64>) -> Range<u64> {
        debug_assert!(range.start <= range.end && range.end <= self.len);
        self.offset + range.start..self.offset + range.end
    }

    /// Returns the range that this whole part occupies in the lender's plaintext body.
    pub(crate) fn range(&self) -> Range<u64> {
        self.in_lender(0..self.len)
    }

    /// Returns the remote store from which this part borrows directly, if any.
    pub(crate) fn remote(&self) -> Option<RemoteId> {
        RemoteId::of_bucket(self.lender.bucket)
    }
}
