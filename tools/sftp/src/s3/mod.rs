//! The S3 client of a session.

mod exchange;
pub(crate) mod listing;
pub(crate) mod objects;

pub(crate) use exchange::{Client, Endpoint, Keys};
