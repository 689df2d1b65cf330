//! The parts of `bucketsd` and `bucketsctl`: configuration, credentials, the disks of this machine, and the commands.
//!
//! Invariant: nothing here decides how data is stored. Most modules run outside of the cores, before they start or in another process, so that
//! they may use blocking files and sockets.

#![allow(missing_docs, reason = "names that say everything need no comment")]

pub mod age;
mod attention;
pub mod audit;
pub mod cluster;
pub mod config;
pub mod content;
pub mod cores;
pub mod credentials;
pub mod ctl;
pub mod daemon;
pub mod escape;
#[cfg(test)]
mod fixture;
pub mod format;
pub mod https;
mod last_answer;
pub mod local;
pub mod local_disks;
pub mod master_keys;
mod metrics;
mod node_admin;
pub mod node_loss;
pub mod offline;
mod random;
mod recode;
mod resolve;
pub mod server;
mod server_info;
pub mod size;
mod stop_check;
pub mod telemetry;
pub mod tls;
pub mod toml_file;
mod topology_change;
pub mod torture;
pub mod verdict;
mod verification;
mod workers;

pub use buckets_client as admin_client;
pub use buckets_client::{sigv4, stream as client_stream};
pub use buckets_s3::text_file;
