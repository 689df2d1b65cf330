//! Objects over erasure sets: metadata partitions, chunk routing, object operations.
//!
//! The path of a PUT: `object::put` reads the body, `chunk::write` encodes it and writes the chunks, `partition`
//! decides and replicates the manifest. `core` knows which core owns what, `exchange` carries requests between cores.

pub mod activity;
pub mod api;
#[cfg(feature = "bench")]
#[doc(hidden)]
pub mod bench;
mod block_reader;
mod buckets;
mod budget;
mod chunk;
mod clocks;
mod compression;
pub mod core;
pub mod counters;
pub mod digest;
pub mod disk_rebuild;
mod disk_replacement;
pub mod disk_speed;
mod disk_use;
mod disk_watch;
mod divert;
pub mod encryption;
pub mod exchange;
pub mod format;
mod format_level;
#[cfg(feature = "fuzz")]
#[doc(hidden)]
pub mod fuzz;
mod heartbeat;
pub mod key_service;
mod latency;
mod level_sets;
pub mod lifecycle;
pub mod limits;
mod lost_disks;
pub mod manifest;
mod manifest_cache;
pub mod map;
mod md5_lanes;
pub mod message;
pub mod network_speed;
pub mod node;
mod node_reports;
pub mod object;
mod old_copy;
mod packages;
mod partition;
pub mod peers;
mod pending_chunks;
mod reads;
mod rebalance;
mod reconciler;
mod recovery;
mod replica_placement;
pub mod report;
pub mod reserve;
mod root;
mod root_state;
mod round_trips;
pub mod rows;
mod scrub;
mod secrets;
mod serve;
pub mod sizing;
pub mod slow_commits;
mod times;
pub mod timings;
mod unreferenced_chunks;
mod usage_history;
pub mod verified;
pub mod wire;
