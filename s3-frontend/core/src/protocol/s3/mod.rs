//! S3's protocol as values: errors, names, routes, signatures, checksums, XML.

pub mod auth;
pub(crate) mod aws_chunked;
pub(crate) mod boolean;
pub mod checksum;
pub mod copy_ids;
pub(crate) mod cors;
pub mod error;
pub(crate) mod key_filter;
pub mod lock_headers;
pub(crate) mod logging;
pub mod names;
pub mod notification;
pub(crate) mod object_error;
pub mod object_headers;
pub(crate) mod post_policy;
pub mod replication;
pub(crate) mod request_headers;
pub mod route;
pub(crate) mod select_events;
mod signed_chunks;
pub mod tags;
pub(crate) mod upload_id;
pub(crate) mod website;
pub mod xml;
