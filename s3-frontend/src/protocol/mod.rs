//! HTTP, signatures, XML and errors. Nothing here does I/O: it turns bytes into values and back.

pub(crate) mod date;
pub(crate) mod http;
pub(crate) mod json;
pub(crate) mod limits;
pub(crate) mod s3;
