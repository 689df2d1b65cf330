//! Objects over erasure sets: metadata partitions, chunk routing, object operations.
//!
//! The path of a PUT: `object::put` reads the body, `chunk::write` encodes it and writes the chunks, `partition`
//! decides and replicates the manifest. `core` knows which core owns what, `net` carries requests between cores.

pub mod api;
#[cfg(feature = "bench")]
pub mod bench;
mod body;
mod chunk;
pub mod core;
pub mod digest;
mod disks;
pub mod format;
#[cfg(feature = "fuzz")]
pub mod fuzz;
mod health;
pub mod in_place;
pub mod limits;
pub mod map;
pub mod marks;
mod net;
pub mod node;
pub mod object;
mod partition;
mod placement;
mod records;
mod root;
pub mod salvage;
pub mod sizing;
mod stats;
mod status;
mod times;

// Re-exports that give public paths to modules in private folders.
pub use body::compression::compressed_len;
pub use body::{encryption, key_service};
pub use disks::{check as disk_check, rebuild as disk_rebuild};
pub use net::{exchange, message, peers, wire};
pub use placement::reserve;
pub use records::{lifecycle_rules as lifecycle, manifest, rows};
pub use stats::{activity, counters, figures, replication, report, slow_commits, timings, verified};
pub use status::{disk_speed, network_speed};
