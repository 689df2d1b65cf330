//! The information that a node reports to operators: its state, the problems that need attention, and
//! metrics.

mod broken_links;
pub(crate) mod certificates;
mod changed_nodes;
mod concern_builder;
mod damaged_files;
mod free_space;
pub mod health_summary;
pub(crate) mod last_answer;
mod master_key;
pub(crate) mod metrics;
pub(crate) mod minio_metrics;
mod needed_disks;
pub(crate) mod node_admin;
pub(crate) mod partitions;
pub mod replace_command;
pub(crate) mod server_info;
mod sftp;
mod stalled_work;
pub(crate) mod stop_check;
mod stored_space;
pub(crate) mod workers;
