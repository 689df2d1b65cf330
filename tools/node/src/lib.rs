//! The components of `bucketsd`: configuration, credentials, the disks of this machine, startup and shutdown.
//! `bucketsctl` uses some of them.
//!
//! Invariant: nothing here decides how data is stored. Most modules run outside of the cores, either before
//! the cores start or in another process, so they may use blocking file and socket I/O.

#![allow(missing_docs, reason = "names that say everything need no comment")]

pub mod audit;
pub mod bucket_folders;
pub mod cluster;
pub mod config;
pub mod content;
pub mod cores;
pub mod daemon;
#[cfg(any(test, feature = "fixture"))]
pub mod fixture;
pub mod flush_mode;
pub mod format;
pub mod keys;
pub mod local_disks;
pub mod minio_cli;
pub mod mounts;
pub mod random;
mod resolve;
pub mod salvage_clients;
pub mod status;
pub mod telemetry;
pub mod text;
pub mod topology;
pub mod verdict;
pub mod volume;
