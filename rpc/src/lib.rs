//! The binary protocol between nodes. This crate does no I/O: it takes bytes, times and random numbers, and
//! returns frames and decisions. Sockets and clocks are handled elsewhere.
//!
//! A connection begins with the [`handshake`], in which both sides prove that they have the deployment's
//! secret. The handshake gives each side a [`session`]: the keys that bind every [`frame`] to its connection,
//! direction and position. [`connection`] tracks the requests of one end.
//!
//! The protocol authenticates but does not encrypt: heads and payloads travel in the clear unless TLS is
//! used. Frames that were modified, replayed or injected are detected.

pub mod connection;
pub mod frame;
#[cfg(feature = "fuzz")]
pub mod fuzz;
pub mod handshake;
pub mod limits;
pub mod process;
pub mod secret_transfer;
pub mod secrets;
pub mod session;
