//! HTTP, signatures, XML and errors. Nothing here does I/O: it turns bytes into values and back.

pub mod date;
pub mod http;
pub mod json;
pub mod limits;
pub mod s3;
