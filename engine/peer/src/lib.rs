//! Connections between the cores of nodes, over `buckets_env` (real or simulated) and with the protocol of
//! `buckets_rpc`.
//!
//! A [`Peer`] is one connection from a core to a core of another node. It connects on first use, and
//! reconnects when the connection is lost. Every core of a node has a [`PeerServer`], which accepts
//! connections, authenticates them, hands each one to its target core, and passes the requests to a
//! [`Service`].
//!
//! What must hold:
//! - Heads and payloads are opaque bytes: this crate knows nothing about storage.
//! - A request completes with a response, or with a [`RequestError`] that reports whether it may have been
//!   executed. A request is never sent twice.
//! - Only a limited number of bytes is read from an unauthenticated peer, for a short time, and none of them
//!   are kept.
//! - An idle connection holds no read buffer, and at most a small write buffer.
//! - TLS, if enabled, runs below the protocol's own handshake and changes nothing above it. A peer without a
//!   trusted certificate never reaches that handshake.

mod certificates;
mod channel;
mod frame_reader;
mod gate;
mod handshake;
mod link;
mod options;
mod peer;
mod server;

pub use buckets_rpc::connection::Message as RpcMessage;
pub use buckets_rpc::frame::TooLong;
pub use buckets_rpc::handshake::{HandshakeError, Identity, NodeId, Remote, Target, VERSIONS};
pub use buckets_rpc::limits::Limits;
pub use buckets_rpc::process::{StartId, Verdict};
pub use buckets_rpc::secrets::{DeploymentSecrets, SecretChange, SharedSecrets};
pub use buckets_rpc::session::{Secret, ShortSecret};
pub use certificates::{Pem, Tls, TlsError, TlsFile};
pub use gate::{Gate, PeerProcess, Permit};
pub use link::RequestError;
pub use options::PeerOptions;
pub use peer::{Peer, PeerAddress, PeerCounts};
pub use server::{HandedConnection, Handoff, PeerServer, ServerCounts, Service, handoffs};

use buckets_env::AlignedBytes;

/// A message between nodes: an encoded head, and a payload in aligned buffers.
pub type Message = RpcMessage<AlignedBytes>;
