//! The limits and options of one disk. Tests set the options to smaller values.
//!
//! What must hold: the sizes of log segments and space files are written to the superblock when a disk is
//! formatted, and read back when the disk is opened. The fast device is also fixed by formatting. All other
//! options may change with each start.

use crate::error::DiskOpenError;
use buckets_env::ALIGNMENT;
use buckets_index::IndexOptions;
use std::path::PathBuf;
use std::time::Duration;

/// The unit of chunk space: one page.
pub const UNIT_BYTES: u64 = ALIGNMENT as u64;

/// The maximum size of a single read of chunk space or of the log, in bytes. Larger reads are split. Writes
/// are not limited to this size: a hard disk writes up to `GATHERED_CHUNK_BYTES_MAX` at once.
pub(crate) const IO_BYTES_MAX: usize = 1 << 20;
/// On a hard disk, up to this many bytes of a chunk are buffered and written at once. Such a write takes
/// three times as long as a seek.
pub(crate) const GATHERED_CHUNK_BYTES_MAX: usize = 4 << 20;
/// The maximum size of a log record, in bytes. The record of a chunk fits even with the longest kind of
/// checksum, and with either `CHUNK_BLOCKS_MAX` blocks or 6 GiB of slices.
pub const RECORD_BYTES_MAX: usize = 8 << 20;
/// A log batch is closed when it reaches this size, in bytes. With a last record of typical size, the batch
/// still fits into one write.
pub(crate) const BATCH_CLOSE_BYTES: usize = 768 << 10;
/// The maximum number of blocks in one chunk.
pub const CHUNK_BLOCKS_MAX: u32 = 1 << 17;
/// The maximum number of blocks that one row of the chunk table describes.
pub(crate) const ROW_BLOCKS_MAX: u32 = 64;
/// The maximum size of a block, in bytes.
pub const BLOCK_BYTES_MAX: usize = 1 << 20;
/// The size of a *slice*: a section of a block that can have its own checksum.
pub const SLICE_BYTES: u32 = 32 << 10;
/// The maximum number of aborted chunks that still have writes in flight. Each of them may hold the memory of
/// a few stripes until its blocks are written. Exceeding this limit means that the disk is hanging.
pub(crate) const ABORTED_WRITERS_MAX: usize = 256;
/// The maximum size of the owner record that is stored with a chunk, in bytes.
pub const OWNER_BYTES_MAX: usize = 4096;
/// A disk must have at least this much space for objects, in bytes.
const OBJECTS_BYTES_MIN: u64 = 64 << 20;
/// The number of log segments that are created, and filled with zeroes, when a disk is formatted without
/// `grows_on_demand`.
pub(crate) const WAL_SEGMENTS_INITIAL: u32 = 3;
/// A short log segment grows in steps of 1/32 of the full segment size, which is 2 MiB with the default size.
const WAL_SEGMENT_STEPS: u64 = 32;
/// The number of indexes that are flushed concurrently when a disk is closed or becomes idle. Concurrency
/// helps because each flush pauses and waits for the disk.
pub(crate) const FLUSHES_AT_ONCE: usize = 8;
/// The maximum number of space files on one disk.
pub(crate) const SPACE_FILES_MAX: u32 = 1 << 16;
/// Units in one stored page of the free map.
pub(crate) const FREE_PAGE_UNITS: u32 = 4096;
/// When this many pages of the free map have changed, their rows are added to the memtable of the chunk table.
pub(crate) const DIRTY_FREE_PAGES_MAX: usize = 256;

const _: () = {
    assert!(RECORD_BYTES_MAX > CHUNK_BLOCKS_MAX as usize * 32 + OWNER_BYTES_MAX);
    assert!(RECORD_BYTES_MAX as u64 > (6 << 30) / SLICE_BYTES as u64 * 32 + OWNER_BYTES_MAX as u64);
    assert!((SLICE_BYTES as u64).is_multiple_of(UNIT_BYTES));
    assert!(CHUNK_BLOCKS_MAX.is_multiple_of(ROW_BLOCKS_MAX));
    assert!(BLOCK_BYTES_MAX <= IO_BYTES_MAX && BATCH_CLOSE_BYTES <= IO_BYTES_MAX);
};

/// Returns the initial size of a log segment that grows on demand, which is also the size of each growth
/// step.
pub(crate) fn wal_step_bytes(segment_bytes: u64) -> u64 {
    (segment_bytes / WAL_SEGMENT_STEPS).next_multiple_of(UNIT_BYTES).max(4 * UNIT_BYTES)
}

/// Settings of one disk.
#[derive(Clone)]
pub struct DiskOptions {
    /// Whether a lightly used disk takes up little space: its log is one short segment that grows, its
    /// reserve file is small or absent, and its space files grow in small steps. When the disk is idle, its
    /// log shrinks back to one segment. A disk formatted with this option can also be opened without it.
    pub grows_on_demand: bool,
    /// The folder on a faster device below which the disk keeps its log and indexes. Applies when the disk is formatted.
    pub fast_device: Option<PathBuf>,
    /// For a hard disk, the memory in which unfinished chunks buffer their blocks, in bytes. Writes in flight
    /// may use the same amount again. If `None`, each block is written as soon as it arrives.
    pub gathered_bytes_max: Option<usize>,
    /// Size of a log segment. Applies when the disk is formatted.
    pub wal_segment_bytes: u64,
    /// When more than this many log segments are in use, the oldest segments are freed by flushing the
    /// indexes that need them, or by logging their entries again. The actual limit is lower while space is
    /// short or the log is idle, and higher if unapplied entries need more segments.
    pub wal_segments_soft_max: u32,
    /// Once the log has this many segments, no more are created ahead of need.
    pub wal_segments_max: u32,
    /// How long the log may be idle before another batch is written after the last one. That batch holds the
    /// pending records that no task waits for, or is a seal (an empty batch) if there are none.
    pub wal_seal_delay: Duration,
    /// To free a segment, up to this many bytes of unflushed entries are logged again instead of flushing the index.
    pub relog_bytes_max: usize,
    /// A replica keeps flushed entries in memory for slow followers while its in-memory log, including the
    /// unflushed entries, takes at most this many bytes.
    pub log_tail_bytes_max: usize,
    /// The maximum number of flushed entries that a replica keeps in memory for slow followers.
    pub log_tail_entries_max: usize,
    /// The maximum size of the flushed entries that all replicas together retain for followers
    /// ([`crate::ReplicaStore::retain_log`]), in bytes.
    pub log_retained_bytes_max: usize,
    /// The maximum size of a space file. Applies when the disk is formatted.
    pub space_file_bytes: u64,
    /// Chunk space is allocated on the file system in steps of this size, or in smaller steps when little
    /// space is left.
    pub space_step_bytes: u64,
    /// The space that chunks leave free on the file system for the log, the indexes and the operator. On
    /// large disks, chunks leave more. Once a quarter of this reserve is used, free chunk space is returned
    /// to the file system.
    pub space_reserve_bytes: u64,
    /// With fewer than this many bytes free in addition to the reserve file,
    /// [`crate::Disk::is_short_of_space`] is true, and no rows may be added. The remaining space is for
    /// deletes, which need log records, tables and a compaction. A compaction from level 1 to level 2 writes
    /// a dozen tables before it frees anything.
    pub floor_bytes: u64,
    /// The maximum number of chunks that are written at the same time. Each slow upload of each core keeps
    /// one chunk open on every disk of its partition.
    pub open_writers_max: usize,
    /// An unfinished chunk expires when, for this duration, no block arrives and nobody keeps the chunk open.
    pub writer_idle_max: Duration,
    /// The chunk table is flushed when its memtables have this size.
    pub chunk_memtable_bytes_max: usize,
    /// The interval of the housekeeping.
    pub housekeeping_interval: Duration,
    /// Whether an index or the log counts as damaged if reading it fails. If false, opening the disk fails
    /// instead, because the read may succeed later.
    pub gives_up_unreadable: bool,
    /// The options for the index of every replica. They also apply to the chunk table, except for the
    /// memtable size.
    pub index: IndexOptions,
}

impl DiskOptions {
    /// The defaults, with these options for the indexes.
    pub fn new(index: IndexOptions) -> Self {
        DiskOptions {
            grows_on_demand: false,
            fast_device: None,
            gathered_bytes_max: None,
            wal_segment_bytes: 64 << 20,
            wal_segments_soft_max: 8,
            wal_segments_max: 24,
            wal_seal_delay: Duration::from_millis(100),
            relog_bytes_max: 128 << 10,
            log_tail_bytes_max: 4 << 20,
            log_tail_entries_max: 4096,
            log_retained_bytes_max: 256 << 20,
            space_file_bytes: 256 << 30,
            space_step_bytes: 1 << 30,
            // Including the 128 MiB reserve file, `space_reserve_bytes` comes to 1 GiB and `floor_bytes` to
            // 640 MiB.
            space_reserve_bytes: 896 << 20,
            floor_bytes: 512 << 20,
            open_writers_max: 1 << 16,
            writer_idle_max: Duration::from_secs(600),
            chunk_memtable_bytes_max: 16 << 20,
            housekeeping_interval: Duration::from_millis(500),
            gives_up_unreadable: true,
            index,
        }
    }

    /// Returns options with limits small enough for a short simulation to reach them. The ratios between the
    /// limits are similar to those in [`DiskOptions::new`], so that the same situations arise.
    pub fn small(index: IndexOptions) -> Self {
        DiskOptions {
            grows_on_demand: false,
            fast_device: None,
            gathered_bytes_max: None,
            wal_segment_bytes: 256 << 10,
            wal_segments_soft_max: 3,
            wal_segments_max: 6,
            wal_seal_delay: Duration::from_millis(20),
            relog_bytes_max: 4 << 10,
            log_tail_bytes_max: 32 << 10,
            log_tail_entries_max: 32,
            log_retained_bytes_max: 512 << 10,
            space_file_bytes: 16 << 20,
            space_step_bytes: 1 << 20,
            space_reserve_bytes: 2 << 20,
            floor_bytes: 512 << 10,
            open_writers_max: 256,
            writer_idle_max: Duration::from_secs(40),
            chunk_memtable_bytes_max: 32 << 10,
            housekeeping_interval: Duration::from_millis(50),
            gives_up_unreadable: true,
            index: IndexOptions {
                memtable_bytes_max: 32 << 10,
                changed_bytes_max: 128 << 10,
                short_memtable_bytes_min: 1 << 10,
                block_bytes: 4 << 10,
                table_bytes_max: 64 << 10,
                level1_bytes: 128 << 10,
                ..index
            },
        }
    }

    /// Returns the space that an empty disk takes for its log and its reserve file. With `grows_on_demand`,
    /// an empty disk takes less.
    pub fn own_bytes(&self) -> u64 {
        u64::from(WAL_SEGMENTS_INITIAL) * self.wal_segment_bytes + self.reserve_file_bytes()
    }

    /// Size of the reserve file (see `reserve`).
    pub(crate) fn reserve_file_bytes(&self) -> u64 {
        self.wal_segment_bytes + 4 * self.chunk_memtable_bytes_max as u64
    }

    /// Returns the space that a file system needs in order to store objects, in addition to the `own_bytes`
    /// of its disks. The amount does not depend on how many disks share the file system.
    pub fn reserved_bytes(&self) -> u64 {
        self.space_reserve_bytes + OBJECTS_BYTES_MIN
    }

    /// Fails if the options are invalid or contradict each other.
    pub(crate) fn check(&self) -> Result<(), DiskOpenError> {
        let wrong = |what: &str| Err(DiskOpenError::Options { what: what.to_owned() });
        if !self.wal_segment_bytes.is_multiple_of(UNIT_BYTES) || self.wal_segment_bytes < 64 << 10 {
            return wrong("a log segment is a multiple of 4 KiB and at least 64 KiB");
        }
        if self.wal_segments_soft_max < 2 {
            return wrong("the log needs at least two segments");
        }
        if self.wal_segments_max <= self.wal_segments_soft_max {
            return wrong("wal_segments_max must be above wal_segments_soft_max");
        }
        if self.space_file_bytes < self.space_step_bytes
            || !self.space_file_bytes.is_multiple_of(u64::from(FREE_PAGE_UNITS) * UNIT_BYTES)
            || !self.space_step_bytes.is_multiple_of(UNIT_BYTES)
        {
            return wrong("space files are multiples of 16 MiB and hold at least one step");
        }
        Ok(())
    }
}
