//! The parts of `bucketsd` and `bucketsctl`: configuration, credentials, the disks of this machine, and the commands.
//!
//! Invariant: nothing here decides how data is stored. Most modules run outside of the cores, before they start or in another process, so that
//! they may use blocking files and sockets.

#![allow(missing_docs, reason = "names that say everything need no comment")]

pub mod audit;
pub mod cluster;
pub mod config;
pub mod content;
pub mod cores;
pub mod ctl;
pub mod daemon;
#[cfg(test)]
mod fixture;
pub mod format;
mod keys;
pub mod local;
pub mod local_disks;
pub mod offline;
mod random;
mod resolve;
pub mod server;
mod status;
pub mod telemetry;
mod text;
mod topology;
pub mod torture;
pub mod verdict;
mod verification;

pub use buckets_client as admin_client;
pub use buckets_client::{sigv4, stream as client_stream};
pub use buckets_s3::text_file;
pub use keys::{credentials, https, master_keys, tls};
pub use text::{age, escape, size, toml_file};
pub use topology::node_loss;
