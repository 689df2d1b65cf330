//! One disk: format, write-ahead log, Raft replica storage, chunk space, recovery.
//!
//! What must hold:
//! - Data that was reported durable survives any crash, byte for byte. Other data is either complete or
//!   absent. The only exception is [`Disk::flush_in_background`].
//! - Everything read from a disk is verified. Damage results in an error or a counted loss, never in a panic
//!   or in wrong bytes.
//! - Damaged data is discarded only with a [`DiscardProof`].
//! - After one failed write or flush, the disk acknowledges nothing more ([`DiskError::Fenced`]).
//! - All I/O goes through [`buckets_env::Env`], so that the whole crate also runs in the simulator.
//!
//! The modules, from the top layer to the bottom:
//! - `salvage` reads what is left of a damaged disk.
//! - `open` runs the steps of recovery in order. `inspection` reads the disk first, and `log_contents` and
//!   `damage` describe its findings.
//! - `other_cores` handles replicas that run on other cores, and `disk` is the handle of a disk.
//! - `background_flush` defers flushes, and `log_scrub` verifies the log.
//! - `housekeeping` frees and prepares log segments. It works with `idle_checkpoint` (the checkpoint of an idle disk)
//!   and `second_copies`.
//! - `flusher` writes the log. `group_commit` decides when a write starts, and `log_growth` extends a short
//!   log.
//! - `core` is the state that the modules above share.
//! - `replica` is the log and index of a Raft group, and `chunk` is the chunk space and its table.
//! - `directories` tracks which directories were opened.
//! - `identity`, `superblock` and `use_count` handle the files that identify the disk.
//! - `wal` is the log, in which one write commits everything that is waiting.
//! - `chunk_entry` and `raft_log` define the contents of log records.
//!
//! docs/formats/disk.md describes the byte layout.

mod background_flush;
mod checksum_scheme;
mod chunk;
mod chunk_entry;
mod copies_state;
mod core;
mod counters;
mod damage;
mod directories;
mod disk;
mod error;
mod fence;
mod flusher;
#[cfg(feature = "fuzz")]
pub mod fuzz;
mod group_commit;
mod housekeeping;
mod identity;
mod idle_checkpoint;
mod inspection;
mod limits;
mod locks;
mod log_contents;
mod log_growth;
mod log_scrub;
mod mirrors;
mod open;
mod other_cores;
mod raft_log;
mod read_retry;
mod recent_use;
mod removal;
mod replica;
mod reserve;
pub mod salvage;
mod second_copies;
mod superblock;
mod use_count;
mod wal;

pub use background_flush::{BACKGROUND_FLUSH_ENDED_FILE, BACKGROUND_FLUSH_FILE};
pub use chunk::checksummed::ChecksummedBlocks;
pub use chunk::grant::{Block, ReadGrant, slices_of};
pub use chunk::order::ObjectsInOrder;
pub use chunk::ordered_scrub::{OrderedScrub, ScrubbedSpan};
pub use chunk::read::ChunkShape;
pub use chunk::read_ahead::REGIONS_KEPT;
pub use chunk::scrub::{Scrub, Scrubbed, SpaceAudit};
pub use chunk::{Chunks, PendingChunk, SpaceUse};
pub use chunk_entry::ChunkId;
pub use counters::CounterValues;
pub use damage::{Condition, Damage, DiscardProof};
pub use directories::DiskDirectories;
pub use disk::Disk;
pub use error::{
    ChunkReadError, ChunkWriteError, DiskError, DiskFormatError, DiskOpenError, NOT_DAMAGE, NotStarted,
    ReplicaError,
};
pub use identity::{FormatMode, copy_of, fast_folder, use_count_file};
pub use inspection::InspectedDisk;
pub use limits::{
    BLOCK_BYTES_MAX, CHUNK_BLOCKS_MAX, DiskOptions, OWNER_BYTES_MAX, RECORD_BYTES_MAX, SLICE_BYTES,
    UNIT_BYTES,
};
pub use log_scrub::{LogScrub, ScrubbedSegment};
pub use raft_log::{HardState, LogEntry};
pub use replica::messages::{ReplicaCore, ReplicaInbox};
pub use replica::mirrored::{MirroredReplicas, ReplicaRunner};
pub use replica::on_disk::ReplicaPlace;
pub use replica::store::ReplicaStore;
pub use wal::{Lsn, Wal};
