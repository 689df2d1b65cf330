//! Erasure-coded bodies: split into chunks on the disks of a set, and read from any K of them.

mod blocks;
mod homes;
mod inventory;
mod keep_open;
pub(crate) mod lenders;
mod located;
mod partial_recovery;
mod read;
mod reconstruct;
pub(crate) mod serve;
mod shared;
pub(crate) mod shared_flush;
mod slices;
mod slow_uploads;
mod stripes;
mod write;
mod write_through;

pub(crate) use inventory::{FoundChunks, Shortage, chunk_sizes, find_chunks, lacked_by, list_confirmed};
pub(crate) use located::{Located, RemotePart, StoredStream};
pub(crate) use partial_recovery::{ReadErrors, Remains};
pub(crate) use read::{PartStream, find_cached};
pub(crate) use reconstruct::{copy_remains, is_intact, reconstruct};
pub(crate) use slow_uploads::UploadMemory;
pub(crate) use write::{Wanted, WriteOptions, copy_part, drop_part, write_part, write_part_with};
