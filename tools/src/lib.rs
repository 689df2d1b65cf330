//! Re-exports the modules of `bucketsd` (`buckets-tools-node`) and of `bucketsctl` (`buckets-tools-ctl`)
//! under paths that stay stable across releases.

pub use buckets_client as admin_client;
pub use buckets_client::{sigv4, stream as client_stream};
pub use buckets_tools_ctl::{ctl, local, offline, torture};
pub use buckets_tools_node::keys::{credentials, https, master_keys, tls};
pub use buckets_tools_node::text::{age, escape, size, toml_file};
pub use buckets_tools_node::topology::node_loss;
pub use buckets_tools_node::{
    audit, cluster, config, content, cores, daemon, format, local_disks, minio_cli as server, telemetry,
    verdict,
};
