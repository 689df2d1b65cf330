//! The S3 interface of a node: HTTP and the S3 operations, on top of the storage engine. This crate contains
//! the request path. `buckets-s3-services` adds the other services.
//!
//! What must hold:
//! - An uploaded object is streamed: its body is decoded from the socket into the engine's buffers. Without
//!   chunked framing, the body is read from the socket directly into those buffers. A tar archive that is
//!   uploaded for extraction is an exception, and is held in memory as a whole.
//! - `protocol::http` and `protocol::s3` do no I/O: they turn bytes into values and back.
//! - The S3 error codes, their statuses and messages are in one table, in `protocol::s3::error`.
//! - Every queue, table and string has a size limit: in `protocol::limits`, in [`server::Limits`], or in a
//!   constant of its own module.

#![allow(missing_docs, reason = "names that say everything need no comment")]

#[cfg(feature = "bench")]
pub mod bench;
#[cfg(feature = "fuzz")]
pub mod fuzz;
#[cfg(test)]
mod golden;
pub mod protocol;
pub mod server;
pub mod transcoding;

pub use buckets_policy::Network;
pub use protocol::s3::auth::outgoing;
pub use server::op::bucket_lifecycle::{parse_lifecycle_xml, write_lifecycle_xml};
