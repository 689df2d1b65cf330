//! Object operations: put, get, delete, list, copy and multipart. The code of each operation is laid out in
//! execution order.

mod append;
pub mod backup;
mod buckets;
pub mod catalogs;
mod copy;
mod decrypt;
mod delete;
pub mod expiry_forecast;
mod feed;
mod figures;
mod forks;
mod gateway;
pub mod get;
mod invariants;
mod lazy_commit;
pub mod lifecycle_preview;
mod links;
pub(crate) mod list;
mod list_intact;
mod lock_clock_lag;
mod lone_put;
mod long_put;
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
