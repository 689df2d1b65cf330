//! Reads and writes S3's XML documents.

mod documents;
pub mod reader;
pub mod writer;
