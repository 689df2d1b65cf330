//! Reads what people and other programs write: text files, durations, dates and URLs. Libraries do the
//! parsing, and each module here decides which forms Buckets accepts.

#![allow(missing_docs, reason = "names that say everything need no comment")]

pub mod date;
pub mod duration;
mod http_url;
pub mod pem_file;
pub mod text_file;

pub use http_url::HttpUrl;
