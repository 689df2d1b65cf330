//! Object operations: put, get, delete, list, copy, multipart. Each reads in execution order.

mod append;
mod buckets;
mod copy;
mod decrypt;
mod feed;
pub mod get;
pub(crate) mod list;
mod lost_partitions;
mod multipart;
mod overlay;
mod put;
mod rename;
mod root_records;
mod snapshots;
mod spread;
pub mod status;
pub mod store;
pub mod topology;
mod trace;
mod usage;
mod verify;
