//! Reads and writes S3's XML documents.

mod documents;
pub(crate) mod reader;
pub(crate) mod writer;
