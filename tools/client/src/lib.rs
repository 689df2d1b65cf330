//! The client of S3 servers and of the admin API, for `bucketsctl` and `bucketsbench`.
//!
//! The layers, from the bottom up:
//! - [`sigv4`] signs requests, [`parser`] parses responses, and the crate `buckets-client-protocol` handles
//!   S3's documents and errors. None of them does I/O.
//! - [`stream`] is a socket with or without TLS, and [`Connection`] does blocking I/O on it.
//! - [`AdminClient`] signs requests for one server, and can follow its redirects.
//! - [`S3Connection`] sends many requests on one connection, and streams their bodies.
//!
//! What must hold:
//! - A truncated response is an error.
//! - Connecting, reading and writing each have a timeout.
//! - Authentication sends only a signature, never the secret key.

#![allow(missing_docs, reason = "names that say everything need no comment")]

mod client;
mod connection;
mod content_type;
mod credentials;
mod error;
pub mod parser;
mod retry;
mod s3_connection;
pub mod sigv4;
pub mod stream;
mod trust;

pub use client::{AdminClient, NotesOf, S3Request};
pub use connection::{Connection, Response};
pub use content_type::content_type;
pub use credentials::Credentials;
pub use error::{AdminClientError, tls_advice};
pub use retry::retry;
pub use s3_connection::{BodyBlocks, S3Connection};
pub use trust::Trust;
