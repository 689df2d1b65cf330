//! Object operations: put, get, delete, list, copy, multipart. Each reads in execution order.

mod append;
mod buckets;
mod copy;
mod decrypt;
mod delete;
mod feed;
mod figures;
mod forks;
mod gateway;
pub mod get;
mod invariants;
mod links;
pub(crate) mod list;
mod lost_partitions;
mod metadata;
mod migration;
mod mirror;
mod multipart;
mod overlay;
mod put;
mod remote_objects;
mod remotes;
mod rename;
mod restore_expiry;
mod root_records;
pub mod sites;
mod snapshots;
pub mod status;
pub mod store;
pub mod topology;
mod trace;
mod usage;
mod verified_body;
mod verify;

pub use migration::{MigratedVersion, MigrationPage, MigrationPass};
pub(crate) use remotes::maintain_remotes;
