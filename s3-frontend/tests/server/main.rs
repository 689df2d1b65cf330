//! Black-box tests of the S3 server, with HTTP over a simulated network and the engine on simulated disks.

#![expect(clippy::unwrap_used, clippy::expect_used, reason = "a test that cannot go on fails")]
#![expect(unreachable_pub, reason = "the modules of a test have no outside")]

mod access;
mod access_check;
mod addressing;
mod admin;
mod audit;
mod audit_objects;
mod auth;
mod batch;
mod bodies;
mod browsers;
mod bucket_admin;
mod buckets;
mod client;
mod compatibility;
mod condition_keys;
mod connections;
mod copies;
mod documents;
mod events;
mod exposure;
mod fixture;
mod folder_usage;
mod force_delete;
mod fork_access;
mod fuzz;
mod gzip;
mod headers;
mod http_1_0;
mod iam;
mod identity_turns;
mod if_absent;
mod key_state;
mod limits;
mod link_states;
mod link_visits;
mod links;
mod listings;
mod live_requests;
mod log;
mod logging;
mod long_puts;
mod minio;
mod minio_conditions;
mod minio_events;
mod minio_policies;
mod minio_spelling;
mod model;
mod multipart;
mod notification_targets;
mod objects;
mod other_accounts;
mod other_action_names;
mod path_prefix;
mod permissions;
mod plain_http;
mod plus_signs;
mod presigned;
mod provider_groups;
mod proxies;
mod quotas;
mod reach;
mod reach_seeded;
mod read_events;
mod recent_renames;
mod replication;
mod rewind;
mod select;
mod senders;
mod set_aside_events;
mod setting_list;
mod sites;
mod slow_clients;
mod slow_requests;
mod snapshot_access;
mod sso_keys;
mod sts;
mod ways;
mod websites;
mod xml;

/// The simulator spends much of its time on small allocations.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
