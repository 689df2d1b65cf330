//! A client's connection below HTTP: its transport, its buffer and its deadlines.

pub mod connection_table;
pub(super) mod proxy;
pub(super) mod read_buffer;
pub(super) mod transport;
