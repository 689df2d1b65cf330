//! The kinds of rows: the first byte of each kind, which half gets its rows when a partition splits, and
//! which sums its rows count towards.
//!
//! What must hold:
//! - No other code knows these bytes. The byte of a kind never changes, and is never reused for another kind.
//! - The matches in [`RowKind::split`] and [`RowKind::counted`] name every kind, so a new kind compiles only
//!   after it was added to both functions.
//! - All 52 letters are taken. New kinds get the bytes from 0x80 to 0xfe. `docs/formats.md` lists the steps.

use super::starting_with;
use buckets_ring::id::BucketId;
use bytes::Bytes;
use std::ops::Range;

macro_rules! row_kinds {
    ($($(#[$doc:meta])* $kind:ident = $byte:literal,)*) => {
        /// The kind of a row, which is the first byte of its key. The comment of each variant shows the rest
        /// of the key and the value. `docs/formats/records.md` has the details.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        #[repr(u8)]
        pub(crate) enum RowKind {
            $($(#[$doc])* $kind = $byte,)*
        }

        impl RowKind {
            /// Returns the kind of a row key or scan position, or `None` if this build does not know the
            /// kind.
            pub(crate) fn from_key(row: &[u8]) -> Option<RowKind> {
                match row.first()? {
                    $($byte => Some(RowKind::$kind),)*
                    _ => None,
                }
            }
        }
    };
}

row_kinds! {
    /// `bucket key -> Manifest`: the current version of a key.
    Object = b'o',
    /// `bucket escaped(key) !order -> Manifest`: the noncurrent versions of a key, newest first.
    Version = b'v',
    /// `object -> order`: finds a noncurrent version by its id.
    VersionOrder = b'w',
    /// `bucket key -> order`: finds the noncurrent version `null`.
    NullVersion = b'n',
    /// `bucket escaped(key) !order -> object body`: a small body that is to be packed. If the body is stored
    /// in chunks, the value contains only the version's id.
    SmallBody = b'i',
    /// `pack object -> bytes`: the number of bytes that this pack no longer needs to keep. The bytes belong
    /// to the body of this version, and possibly to other bodies that the same change released.
    Released = b'y',
    /// `object -> ChunkOwner`: this version may have parts to join, or parts to rewrite with more data
    /// chunks.
    ToJoin = b'A',
    /// `bucket escaped(key) upload -> UploadRecord`: an upload in progress.
    Upload = b'u',
    /// `bucket upload number -> PartRecord`: a part of an upload in progress.
    UploadPart = b'p',
    /// `clock upload -> row of the upload`: the uploads in progress, by age.
    UploadByAge = b'e',
    /// `upload bucket key -> Manifest`: a recently completed upload, to answer a repeated request.
    CompletedUpload = b'f',
    /// `object -> GarbageRecord`: chunks to remove, and loans to end.
    Garbage = b'g',
    /// `object -> RepairRecord`: missing or damaged chunks.
    Repair = b'r',
    /// `object -> Unix ms`: no record may refer to this part or version any more.
    Abandoned = b'x',
    /// `bucket -> BucketState`: the bucket's settings, and whether the bucket is being removed.
    BucketState = b's',
    /// `bucket -> nothing, or Unix ms`: the bucket is sealed for removal. The value is the time at which its
    /// removal was noticed, if it was.
    SealedBucket = b'd',
    /// `Unix ms bucket key -> nothing`: when to check the key for expired versions and uploads.
    ExpiryCheck = b'a',
    /// `bucket -> row`: the bucket's lifecycle rules have changed. The value is the row at which the check of
    /// the bucket's keys continues.
    RulesChanged = b'l',
    /// `-> generation`: the leader must know this topology or a newer one.
    KnownGeneration = b'm',
    /// `-> Unix ms, ms, ms`: the lock clock, which determines when locks and objects expire. The value has
    /// three numbers: the reading of the lock clock, the total time that it has gained by catching up with
    /// the wall clock, and how far it is behind a wall clock that has been steady.
    LockClock = b'c',
    /// `(no further key) -> ms`: the clock that determines the age of uploads. It counts the time during
    /// which the partition had both a leader and uploads in progress.
    UploadClock = b't',
    /// `-> Unix ms, row`: when the last long search for lost chunks started, and the row at which it
    /// continues.
    LostChunksSearch = b'L',
    /// `bucket -> sums`: objects, noncurrent versions, bytes, and bytes of uploads.
    Usage = b'q',
    /// `bucket key -> nothing`: the key's damaged record was deleted, so the bucket's usage must be counted
    /// again.
    DeletedDamage = b'Q',
    /// `number -> ids, JSON`: an event whose targets are not known yet.
    Event = b'j',
    /// `target 0 number -> hash of the key, JSON`: a notification to send to a target, or a change to
    /// replicate to a target.
    Notification = b'h',
    /// `bucket feed number -> JSON`: an entry of the bucket's change feed.
    FeedEntry = b'k',
    /// `bucket escaped(key) object -> Manifest`: the body of a removed version, kept for a renamed object or for loans.
    KeptBody = b'z',
    /// `id bucket key -> RenameRecord`: an object was renamed to this key.
    Renamed = b'Y',
    /// `Unix ms id bucket key -> nothing`: when an object was renamed to this key.
    RenamedAt = b'X',
    /// `bucket key -> RenameRecord`: the current object is being renamed.
    BeingRenamed = b'Z',
    /// `-> nothing`: the Raft group accepts no requests, because its partition is splitting and the two
    /// halves may have taken over.
    Closed = b'S',
    /// `-> number`: during a split, the sequence number of the last batch of rows that this half has received
    /// from the original group.
    TakenRows = b'N',
    /// `bucket escaped(key) object loan -> Loan`: another record refers to the body of this version.
    Loan = b'H',
    /// `Unix ms loan -> ChunkOwner`: the lender of a new loan. The loan has to be checked, because the
    /// borrower's record may never have been written.
    NewLoan = b'P',
    /// `bucket escaped(key) epoch -> Manifest`: the state of a version as snapshots see it. The version was
    /// replaced, removed or changed in this snapshot epoch.
    Preserved = b'O',
    /// `bucket key -> epoch`: since this snapshot epoch, a fork or a bucket that is being migrated hides the
    /// object that its source has under this key.
    Whiteout = b'G',
    /// `object -> ChunkOwner`: this version may have parts to deduplicate.
    ToDeduplicate = b'D',
    /// `bucket kind -> number, row`: the bucket's rows have to be scanned. The value is the number of the
    /// change of settings, and the row at which the scan continues.
    BucketScan = b'M',
    /// `bucket epoch -> sums`: totals of preserved versions, of borrowed and kept bytes, or of the contents
    /// of a remote store.
    Sums = b'R',
    /// `remote Unix ms id -> ChunkOwner`: at this time, the body of this record may have to move to its
    /// storage class.
    ToMove = b'C',
    /// `remote Unix ms object -> bytes`: at this time, the pieces of this body have to be deleted from the
    /// tier.
    ToErase = b'E',
    /// `bucket escaped(key) id -> remote`: this key has changed, and has to be mirrored to the source of the migration.
    ToMirror = b'F',
    /// `bucket escaped(key) !order -> RemovedVersion`: this version was removed, and no other site may bring
    /// it back.
    Removal = b'I',
    /// `bucket document -> text`: a document of a bucket.
    RootDocument = b'b',
    /// `name -> BucketRecord`.
    RootBucket = b'B',
    /// `id -> JSON`: a job.
    RootJob = b'J',
    /// `-> keys`: the deployment's key, encrypted.
    RootKey = b'K',
    /// `nothing, or number -> JSON`: the rows of the topology.
    RootTopology = b'T',
    /// `name -> JSON`: an identity record.
    RootIdentity = b'U',
    /// `Unix ms -> UsageSample`: the usage of the buckets at that time.
    RootUsage = b'V',
    /// `name -> Unix ms`: when the identity record was last used.
    RootLastUse = b'W',
    /// `Unix ms -> ms`: the lag of the last write of the day that ends at this time. The *lag* is how far the
    /// partition's running time, which excludes downtime, was behind the date of the write.
    WriteLag = 0x80,
    /// `bucket escaped(key) object -> Unix ms, ms`: the end of this version's default retention, and how far
    /// the partition's running time, which excludes downtime, was behind the wall clock when the retention
    /// began.
    RetentionLag = 0x81,
    /// One row: for each day on which the date of new writes has jumped ahead, the length of the jumps.
    ClockJumps = 0x82,
}

/// Which half gets a row when its partition splits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Split {
    /// The row goes to the half that owns the S3 key in the row's key.
    ByKey(KeyInRow),
    /// The row goes to the half that owns the S3 key in the row's value. A deletion of the row has no value,
    /// and so goes to both halves.
    ByValue(KeyInValue),
    /// The row goes to the same half as the upload that it belongs to.
    WithUpload,
    /// The row goes to the same half as the pack that it refers to.
    WithPack,
    /// The row goes to the lower half. No S3 key needs the row, and the work that it describes must be done
    /// only once.
    Lower,
    /// The row goes to both halves, because it concerns the whole partition.
    Both,
    /// The row is not copied, because each half writes its own version of it.
    Neither,
    /// Rows of this kind exist only in the root group, which never splits.
    OnlyInRoot,
}

/// The position of the bucket and the S3 key within a row key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KeyInRow {
    /// The row key ends with the bucket and the S3 key. `after` is the number of bytes between the kind and
    /// the bucket.
    Plain { after: usize },
    /// The row key consists of the kind, the bucket, the escaped S3 key, and `before` further bytes.
    Escaped { before: usize },
}

/// The type of a row value that contains the bucket and the S3 key of its row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KeyInValue {
    ChunkOwner,
    RepairRecord,
    UploadRow,
    Event,
    FeedEntry,
    Notification,
}

/// The totals that a row contributes to in the rows with sums. [`super::sums_of`] computes the amounts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Counted {
    /// Counts as one object and its bytes in the usage of its bucket.
    Object,
    /// Counts as one noncurrent version and its bytes in the usage of its bucket.
    NoncurrentVersion,
    /// Counts as bytes of uploads in the usage of its bucket.
    UploadPart,
    /// Counts as one preserved version and its bytes, in the sums of the snapshot epoch in which it was
    /// replaced.
    Preserved,
    /// Counts as kept bytes and, if the body is in a remote store, as one body of that store.
    KeptBody,
    /// Counts as one body that its tier still stores.
    ToErase,
    /// Counts as one change that has not yet been mirrored to the source of a migration.
    ToMirror,
}

impl RowKind {
    /// Returns which half of a splitting partition gets a row of this kind.
    pub(crate) fn split(self) -> Split {
        use RowKind as Kind;
        let plain = |after| Split::ByKey(KeyInRow::Plain { after });
        let escaped = |before| Split::ByKey(KeyInRow::Escaped { before });
        match self {
            Kind::Object | Kind::NullVersion | Kind::DeletedDamage | Kind::BeingRenamed | Kind::Whiteout => {
                plain(0)
            }
            Kind::ExpiryCheck => plain(8),
            Kind::CompletedUpload | Kind::Renamed => plain(16),
            Kind::RenamedAt => plain(8 + 16),
            Kind::Version | Kind::SmallBody | Kind::Preserved | Kind::Removal => escaped(8),
            Kind::Upload | Kind::KeptBody | Kind::ToMirror | Kind::RetentionLag => escaped(16),
            Kind::Loan => escaped(16 + 16),
            Kind::ToJoin | Kind::ToMove | Kind::ToDeduplicate | Kind::NewLoan => {
                Split::ByValue(KeyInValue::ChunkOwner)
            }
            Kind::Repair => Split::ByValue(KeyInValue::RepairRecord),
            Kind::UploadByAge => Split::ByValue(KeyInValue::UploadRow),
            Kind::Event => Split::ByValue(KeyInValue::Event),
            Kind::FeedEntry => Split::ByValue(KeyInValue::FeedEntry),
            Kind::Notification => Split::ByValue(KeyInValue::Notification),
            Kind::UploadPart => Split::WithUpload,
            Kind::Released => Split::WithPack,
            Kind::Garbage | Kind::ToErase => Split::Lower,
            // An `Abandoned` row goes to both halves, because it contains no S3 key. So it is unknown in
            // which half a late writer will try to commit the abandoned part.
            Kind::Abandoned => Split::Both,
            Kind::BucketState
            | Kind::SealedBucket
            | Kind::RulesChanged
            | Kind::BucketScan
            | Kind::KnownGeneration
            | Kind::LockClock
            | Kind::UploadClock
            | Kind::WriteLag
            | Kind::ClockJumps
            | Kind::LostChunksSearch => Split::Both,
            Kind::VersionOrder | Kind::Usage | Kind::Sums | Kind::Closed | Kind::TakenRows => Split::Neither,
            Kind::RootDocument
            | Kind::RootBucket
            | Kind::RootJob
            | Kind::RootKey
            | Kind::RootTopology
            | Kind::RootIdentity
            | Kind::RootUsage
            | Kind::RootLastUse => Split::OnlyInRoot,
        }
    }

    /// Returns the totals that a row of this kind contributes to, if any.
    pub(crate) fn counted(self) -> Option<Counted> {
        use RowKind as Kind;
        match self {
            Kind::Object => Some(Counted::Object),
            Kind::Version => Some(Counted::NoncurrentVersion),
            Kind::UploadPart => Some(Counted::UploadPart),
            Kind::Preserved => Some(Counted::Preserved),
            Kind::KeptBody => Some(Counted::KeptBody),
            Kind::ToErase => Some(Counted::ToErase),
            Kind::ToMirror => Some(Counted::ToMirror),
            Kind::VersionOrder
            | Kind::NullVersion
            | Kind::SmallBody
            | Kind::Released
            | Kind::ToJoin
            | Kind::Upload
            | Kind::UploadByAge
            | Kind::CompletedUpload
            | Kind::Garbage
            | Kind::Repair
            | Kind::Abandoned
            | Kind::BucketState
            | Kind::SealedBucket
            | Kind::ExpiryCheck
            | Kind::RulesChanged
            | Kind::KnownGeneration
            | Kind::LockClock
            | Kind::UploadClock
            | Kind::WriteLag
            | Kind::ClockJumps
            | Kind::RetentionLag
            | Kind::LostChunksSearch
            | Kind::Usage
            | Kind::DeletedDamage
            | Kind::Event
            | Kind::Notification
            | Kind::FeedEntry
            | Kind::Renamed
            | Kind::RenamedAt
            | Kind::BeingRenamed
            | Kind::Closed
            | Kind::TakenRows
            | Kind::Loan
            | Kind::NewLoan
            | Kind::Whiteout
            | Kind::ToDeduplicate
            | Kind::BucketScan
            | Kind::Sums
            | Kind::ToMove
            | Kind::Removal
            | Kind::RootDocument
            | Kind::RootBucket
            | Kind::RootJob
            | Kind::RootKey
            | Kind::RootTopology
            | Kind::RootIdentity
            | Kind::RootUsage
            | Kind::RootLastUse => None,
        }
    }

    /// Returns the first byte of the row keys of this kind.
    pub(crate) const fn byte(self) -> u8 {
        self as u8
    }

    /// Returns the position before all rows of this kind. If the kind has only one row, this position is that
    /// row's key.
    pub(crate) fn start(self) -> Bytes {
        one_byte(self.byte())
    }

    /// Returns the position after all rows of this kind.
    pub(crate) fn end(self) -> Bytes {
        one_byte(self.byte() + 1)
    }

    /// Returns the range of all rows of this kind.
    pub(crate) fn all(self) -> Range<Bytes> {
        self.start()..self.end()
    }

    /// Returns the range of all rows of this kind in `bucket`. Valid only for kinds whose row keys begin with
    /// the bucket.
    pub(crate) fn in_bucket(self, bucket: BucketId) -> Range<Bytes> {
        starting_with(self.row(&[bucket.as_bytes()]))
    }

    /// Builds a row key from the byte of this kind, followed by `fields`.
    pub(super) fn row(self, fields: &[&[u8]]) -> Bytes {
        let mut row = Vec::with_capacity(1 + fields.iter().map(|field| field.len()).sum::<usize>());
        row.push(self.byte());
        fields.iter().for_each(|field| row.extend_from_slice(field));
        Bytes::from(row)
    }
}

impl From<RowKind> for u8 {
    fn from(kind: RowKind) -> u8 {
        kind.byte()
    }
}

/// Returns a `Bytes` that contains the single `byte`, without allocating.
fn one_byte(byte: u8) -> Bytes {
    static ALL_BYTES: [u8; 256] = {
        let mut bytes = [0; 256];
        let mut at = 0;
        while at < bytes.len() {
            bytes[at] = at as u8;
            at += 1;
        }
        bytes
    };
    Bytes::from_static(std::slice::from_ref(&ALL_BYTES[usize::from(byte)]))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn all_kinds() -> impl Iterator<Item = RowKind> {
        (0..=u8::MAX).filter_map(|byte| RowKind::from_key(&[byte]))
    }

    #[test]
    fn the_bytes_of_released_kinds_never_change() {
        let released = "A ToJoin B RootBucket C ToMove D ToDeduplicate E ToErase F ToMirror G Whiteout H Loan I Removal \
            J RootJob K RootKey L LostChunksSearch M BucketScan N TakenRows O Preserved P NewLoan Q DeletedDamage R Sums \
            S Closed T RootTopology U RootIdentity V RootUsage W RootLastUse X RenamedAt Y Renamed Z BeingRenamed \
            a ExpiryCheck b RootDocument c LockClock d SealedBucket e UploadByAge f CompletedUpload g Garbage \
            h Notification i SmallBody j Event k FeedEntry l RulesChanged m KnownGeneration n NullVersion o Object \
            p UploadPart q Usage r Repair s BucketState t UploadClock u Upload v Version w VersionOrder x Abandoned \
            y Released z KeptBody";
        let (letters, later): (Vec<_>, Vec<_>) =
            all_kinds().partition(|kind| kind.byte().is_ascii_alphabetic());
        let names: Vec<_> =
            letters.iter().map(|kind| format!("{} {kind:?}", char::from(kind.byte()))).collect();
        assert_eq!(names.join(" "), released);
        assert!(later.iter().all(|kind| (0x80..=0xfe).contains(&kind.byte())), "{later:?}");
    }

    #[test]
    fn the_range_of_a_kind_has_all_its_rows_and_no_others() {
        for kind in all_kinds() {
            let rows = all_kinds().flat_map(|kind| [kind.start(), kind.row(&[&[0xff; 40]])]);
            let within: Vec<_> =
                rows.filter(|row| kind.all().contains(row)).map(|row| RowKind::from_key(&row)).collect();
            assert_eq!(within, [Some(kind); 2]);
        }
    }
}
