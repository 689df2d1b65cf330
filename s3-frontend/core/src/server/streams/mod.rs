//! Response bodies that are generated while they are sent.

pub mod event_record;
pub(super) mod event_stream;
pub(super) mod gzip;
pub mod live_requests;
pub(super) mod live_streams;
pub(super) mod object_ranges;
pub(super) mod receiver;
pub(super) mod select;
pub(super) mod tar;
mod windows_names;
pub(super) mod zip;
mod zip_format;
