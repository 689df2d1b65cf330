//! S3's protocol as values: errors, names, routes, signatures, checksums, XML.

pub(crate) mod auth;
pub(crate) mod aws_chunked;
pub(crate) mod boolean;
pub(crate) mod checksum;
pub(crate) mod cors;
pub(crate) mod error;
pub(crate) mod key_filter;
pub(crate) mod lock_headers;
pub(crate) mod logging;
pub(crate) mod names;
pub(crate) mod notification;
pub(crate) mod object_error;
pub(crate) mod object_headers;
pub(crate) mod post_policy;
pub(crate) mod replication;
pub(crate) mod request_headers;
pub(crate) mod route;
pub(crate) mod select_events;
pub(crate) mod tags;
pub(crate) mod upload_id;
pub(crate) mod website;
pub(crate) mod xml;
