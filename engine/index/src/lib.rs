//! The ordered index: a log-structured merge tree, stored in files of the `Env`.
//!
//! What must hold:
//! - Keys are ordered as bytes. A read sees every change that was applied before the read began, and a scan
//!   sees a consistent snapshot.
//! - The index has no log of its own. Its owner replays everything after [`Index::flushed`] into
//!   [`Index::apply`].
//! - Everything read from a disk is verified. Damage is reported as [`IndexError::Damaged`] and never causes
//!   a panic. Damage causes an incomplete or stale result only if the owner accepts that, by dropping the
//!   lost rows ([`Index::drop_lost_rows`]) or by reading with `Index::scan_intact` or `salvage`.
//! - A write or flush that fails for a reason other than a full disk poisons the index: no later change is
//!   reported as durable.
//! - Memory does not grow with the number of keys, except for the tails (footers) of the tables, which take a
//!   few bytes per thousand keys. Index, filter and data blocks are in the core's [`BlockCache`].
//!
//! Modules, from the top layer down:
//! - `salvage` reads what is left of a damaged index.
//! - `open`, with `table_copies`, inspects an index and handles what a crash has left.
//! - `flush_and_compaction` does flushes, compactions and root edits.
//! - `load` replaces the whole content.
//! - `lost_rows` and `damaged_tables` handle damaged blocks.
//! - `tombstones` finds needless tombstones, and `scan` reads ranges.
//! - `index` implements apply and get.
//! - `compaction_levels` (the immutable set of tables), `cursor` (merging), `memtable`, `table`,
//!   `table_writer`, `root` and `cache` form the next layer.
//! - `row_map`, `block`, `filter` and `checksum` form the bottom layer.
//!
//! docs/formats/index.md describes the on-disk format.

mod block;
mod cache;
mod checksum;
mod compaction_levels;
mod compaction_slots;
mod cursor;
mod damaged_tables;
mod detached;
mod error;
mod filter;
mod flush_and_compaction;
#[cfg(feature = "fuzz")]
pub mod fuzz;
mod heads;
mod index;
mod limits;
mod load;
mod lost_rows;
mod memtable;
mod new_tables;
mod open;
mod root;
mod row_map;
pub mod salvage;
mod scan;
mod table;
mod table_copies;
mod table_name;
mod table_writer;
mod tombstones;

pub use cache::BlockCache;
pub use compaction_slots::CompactionSlots;
pub use detached::DetachedIndex;
pub use error::IndexError;
pub use index::{Index, IndexCounters, IndexOptions, Scrub, WriteBatch};
pub use limits::{KEY_BYTES_MAX, VALUE_BYTES_MAX};
pub use load::Loader;
pub use lost_rows::LostRows;
pub use open::InspectedIndex;
pub use root::Position;
pub use scan::Scan;
pub use table_copies::{copy_tables, table_copies_dir};
