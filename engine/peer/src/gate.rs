//! Lets the user of this crate decide which process of another node may use a connection.
//!
//! What must hold: the gate is consulted on both ends, after the handshake has authenticated the peer and
//! before any message is exchanged.

use crate::{NodeId, StartId, Verdict};
use futures::future::LocalBoxFuture;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Decides whether to admit the processes of other nodes, and receives those nodes' decisions about this
/// process.
pub trait Gate {
    /// The id of this process.
    fn own_start(&self) -> StartId;

    /// Decides whether to admit a remote process. The other end waits only a few seconds for the verdict.
    fn judge(&self, process: PeerProcess) -> LocalBoxFuture<'_, (Verdict, Permit)>;

    /// Receives the verdict on this process from a node to which it has connected. `verdict` is `None` if
    /// that node sends none.
    fn take_verdict(&self, node: NodeId, verdict: Option<Verdict>);
}

/// The process at the other end of a connection.
#[derive(Clone, Copy, Debug)]
pub struct PeerProcess {
    /// The node that the remote process claims to be.
    pub node: NodeId,
    /// The random id that the process chose at startup. `None` for a process without a `Gate`, such as a
    /// gateway.
    pub start: Option<StartId>,
    /// The IP address of the process, if the socket reports one.
    pub ip: Option<IpAddr>,
    /// Whether the remote process initiated the connection.
    pub is_incoming: bool,
}

/// A revocable permission for one remote process to use its connections. It is shared by all connections to
/// that process, on all cores.
#[derive(Clone, Debug, Default)]
pub struct Permit {
    is_revoked: Arc<AtomicBool>,
}

impl Permit {
    /// Revokes the permit, so that no further request, response or message from the remote process is
    /// delivered.
    pub fn revoke(&self) {
        self.is_revoked.store(true, Ordering::Release);
    }

    pub(crate) fn is_revoked(&self) -> bool {
        self.is_revoked.load(Ordering::Acquire)
    }
}
