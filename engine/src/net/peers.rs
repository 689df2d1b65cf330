//! The connections of one core to other nodes, and what it knows about those.
//!
//! What must hold:
//! - A request to a core of another node goes directly to that core, over a connection of this core; its result says
//!   whether it may have been executed.
//! - Heartbeats and Raft messages never wait behind bodies, however busy the network is: otherwise nodes that work well
//!   would be taken for unreachable ones. They have connections of their own.
//! - A request whose caller was told that it may have failed, because the node is unreachable, is not executed later: the caller may have
//!   repeated it, and others may have changed the object since.

use crate::api::ObjectError;
use crate::health::slow_nodes::RoundTrips;
use crate::health::wrong_clocks::Clocks;
use crate::map::{CoreId, NodeIndex, NodeMap, NodeState};
use crate::net::message::{Answer, Refusal, Request, TypedRequest};
use crate::net::wire::{self, Notice};
use crate::stats::report::LinkStats;
use crate::times;
use buckets_env::{Env, Instant};
use buckets_meta::GroupMessage;
use buckets_peer::{
    Handoff, Identity, Peer, PeerAddress, PeerOptions, PeerServer, RequestError, SharedSecrets, Target,
};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// Maximum size of a batch of Raft messages for one core, in bytes; a single message may be larger.
const NOTICE_BYTES: usize = 1 << 20;

/// How a node connects to the others.
#[derive(Clone)]
pub struct Network {
    /// The address for other nodes; `None` for a proxy node, which other nodes never contact.
    pub listen: Option<SocketAddr>,
    /// The deployment's secrets.
    pub secrets: SharedSecrets,
    /// Limits and timeouts of connections.
    pub options: PeerOptions,
}

/// The network configuration of one core.
pub(crate) struct NetworkSetup {
    pub(crate) identity: Arc<Identity>,
    pub(crate) network: Network,
    pub(crate) handoff: Handoff,
}

impl Network {
    /// The identity of this node in handshakes.
    pub(crate) fn identity(
        &self,
        map: &NodeMap,
        cores: usize,
        versions: &RangeInclusive<u16>,
    ) -> Arc<Identity> {
        Arc::new(Identity {
            deployment: map.deployment,
            topology: map.founding,
            node: map.own_node().id,
            cores: u16::try_from(cores).unwrap_or(u16::MAX),
            secrets: self.secrets.clone(),
            versions: versions.clone(),
            level: map.level.clone(),
        })
    }
}

/// What a connection carries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Traffic {
    /// Heartbeats, Raft messages, and the root group's state.
    Control,
    /// All other requests, most of them with bodies.
    Data,
}

impl Traffic {
    fn of(request: &Request) -> Traffic {
        match request {
            Request::Heartbeat
            | Request::ReportSlowNode { .. }
            | Request::RootChanged(_)
            | Request::GetRoot(_) => Traffic::Control,
            _ => Traffic::Data,
        }
    }
}

/// The connections of one core to cores of other nodes, each created when first used.
pub(crate) struct Nodes {
    /// Accepts the connections of other nodes.
    pub(crate) server: RefCell<Option<PeerServer>>,
    /// Round trips to the other nodes; only core 0 has them.
    pub(crate) round_trips: RefCell<RoundTrips>,
    /// Wall clocks of the other nodes; only core 0 has them.
    pub(crate) clocks: RefCell<Clocks>,
    env: Env,
    map: Arc<NodeMap>,
    core: u16,
    /// `None` if the deployment has only one node.
    identity: Option<Arc<Identity>>,
    options: PeerOptions,
    peers: RefCell<BTreeMap<(CoreId, Traffic), Connection>>,
    /// Raft messages, sent after all tasks that are ready have run.
    outbox: RefCell<BTreeMap<CoreId, Outgoing>>,
    is_flush_due: Cell<bool>,
}

struct Connection {
    peer: Peer,
    /// When its node was last known to be reachable again.
    found_at: Instant,
    used_at: Instant,
}

impl Connection {
    /// Connects without waiting if its node was found to be reachable again since the last call.
    fn retry_if_found(&mut self, found_at: Instant) {
        if std::mem::replace(&mut self.found_at, found_at) != found_at {
            self.peer.retry();
        }
    }
}

#[derive(Default)]
struct Outgoing {
    messages: Vec<GroupMessage>,
    bytes: usize,
}

impl Nodes {
    pub(crate) fn new(
        env: &Env,
        map: &Arc<NodeMap>,
        core: usize,
        network: Option<&NetworkSetup>,
    ) -> Rc<Nodes> {
        Rc::new(Nodes {
            server: RefCell::default(),
            round_trips: RefCell::default(),
            clocks: RefCell::default(),
            env: env.clone(),
            map: map.clone(),
            core: core as u16,
            identity: network.map(|network| network.identity.clone()),
            options: network.map(|network| network.network.options.clone()).unwrap_or_default(),
            peers: RefCell::default(),
            outbox: RefCell::default(),
            is_flush_due: Cell::new(false),
        })
    }

    /// Whether this node can have peers.
    pub(crate) fn has_network(&self) -> bool {
        self.identity.is_some()
    }

    /// The connection to a core; `None` if the address of its node is unknown.
    fn peer(&self, to: CoreId, traffic: Traffic) -> Option<Peer> {
        let node = self.map.node(to.node);
        let (address, found_at, now) = (node.address()?, node.found_at(), self.env.now());
        if traffic == Traffic::Data {
            self.map.note_use(to.node, now);
        }
        let mut peers = self.peers.borrow_mut();
        if let Some(known) = peers.get_mut(&(to, traffic))
            && known.peer.address().address == address
        {
            known.retry_if_found(found_at);
            known.used_at = now;
            return Some(known.peer.clone());
        }
        let target = Target { node: Some(node.id), core: to.core as u16 };
        let identity = self.identity.clone()?;
        let at = PeerAddress { address, host: node.host().to_owned(), target };
        let options = match traffic {
            Traffic::Control => PeerOptions {
                silence_max: times::CONTROL_SILENCE_MAX,
                retry_after_max: times::CONTROL_RETRY_AFTER_MAX,
                ..self.options.clone()
            },
            Traffic::Data => {
                PeerOptions { unused_max: Some(times::UNUSED_CONNECTION_MAX), ..self.options.clone() }
            }
        };
        let peer = Peer::new(&self.env, self.core, identity, at, options);
        peers.insert((to, traffic), Connection { peer: peer.clone(), found_at, used_at: now });
        Some(peer)
    }

    /// Closes connections that are of no use any more, and those for requests to nodes that are unreachable. Connects to nodes that are
    /// reachable again, before elections need it. To be called often.
    pub(crate) fn tidy(&self) {
        let now = self.env.now();
        self.peers.borrow_mut().retain(|(to, traffic), known| {
            let node = self.map.node(to.node);
            known.retry_if_found(node.found_at());
            if *traffic != Traffic::Control && node.state() == NodeState::Unreachable {
                known.peer.reset();
            }
            // The node may have returned with fewer cores, or at another address, or it was removed.
            let has_core = node.cores().is_none_or(|cores| to.core < usize::from(cores));
            let is_used = self.map.is_other_node(to.node)
                && (node.is_watched()
                    || node.is_in_use(now)
                    || now.since(known.used_at) < times::UNWATCHED_CONNECTION_MAX);
            has_core && is_used && node.address() == Some(known.peer.address().address)
        });
    }

    /// Closes the connection for the heartbeats to a node, once its requests have ended.
    pub(crate) fn end_heartbeats(&self, node: NodeIndex) {
        self.peers.borrow_mut().remove(&(CoreId { node, core: 0 }, Traffic::Control));
    }

    /// Sends a request to a core of another node, and returns its result.
    pub(crate) async fn ask<Q: TypedRequest<Message = Request>>(
        &self,
        to: CoreId,
        request: Q,
        limit: Duration,
    ) -> Result<Q::Result, Refusal> {
        Q::result_of(self.send_request(to, &request.into_message(), limit).await)
    }

    /// As [`Self::ask`], for a request of any kind.
    pub(crate) async fn send_request(&self, to: CoreId, request: &Request, limit: Duration) -> Answer {
        self.try_ask(to, request, limit).await.unwrap_or_else(|error| {
            Err(match error {
                RequestError::Overloaded | RequestError::Declined => Refusal::Overloaded,
                RequestError::Unreachable | RequestError::NotSent => Refusal::Unreachable,
                RequestError::Unknown => Refusal::Unknown,
                RequestError::TooLong(lengths) => internal(lengths.to_string()),
            })
        })
    }

    /// As [`Nodes::ask`], but a request without a reply is an error of its own.
    pub(crate) async fn try_ask(
        &self,
        to: CoreId,
        request: &Request,
        limit: Duration,
    ) -> Result<Answer, RequestError> {
        let peer = self.peer(to, Traffic::of(request)).ok_or(RequestError::Unreachable)?;
        let answer = peer.request(wire::encode_request(request), limit).await?;
        // The request was executed, with an unknown result.
        Ok(wire::decode_answer(answer).unwrap_or_else(|error| {
            tracing::error!(node = self.map.node(to.node).name, %error, "another node sent a reply that this version cannot read");
            Err(Refusal::Unknown)
        }))
    }

    /// Sends a Raft message, which may be lost. Messages for one core are sent in one batch after all tasks that are
    /// ready have run.
    pub(crate) fn send(self: &Rc<Self>, to: CoreId, message: GroupMessage) {
        let bytes = message.encoded_bytes();
        if self.outbox.borrow().get(&to).is_some_and(|outgoing| outgoing.bytes + bytes > NOTICE_BYTES) {
            self.flush();
        }
        let mut outbox = self.outbox.borrow_mut();
        let outgoing = outbox.entry(to).or_default();
        outgoing.bytes += bytes;
        outgoing.messages.push(message);
        if !self.is_flush_due.replace(true) {
            let nodes = self.clone();
            self.env.spawn(async move { nodes.flush() });
        }
    }

    fn flush(&self) {
        self.is_flush_due.set(false);
        let outbox = std::mem::take(&mut *self.outbox.borrow_mut());
        for (to, Outgoing { messages, .. }) in outbox {
            if let Some(peer) = self.peer(to, Traffic::Control) {
                let _ = peer.send(wire::encode_notice(&Notice::Groups(messages)));
            }
        }
    }

    /// The state of this core's connections, by node.
    pub(crate) fn links(&self) -> BTreeMap<NodeIndex, LinkStats> {
        let mut links: BTreeMap<NodeIndex, LinkStats> = BTreeMap::new();
        for ((CoreId { node, .. }, _), Connection { peer, .. }) in &*self.peers.borrow() {
            match links.get_mut(node) {
                Some(link) => link.add(LinkStats::of(peer)),
                None => drop(links.insert(*node, LinkStats::of(peer))),
            }
        }
        links
    }

    /// Closes all connections.
    pub(crate) fn close(&self) {
        if let Some(server) = self.server.take() {
            server.close();
        }
        let peers = std::mem::take(&mut *self.peers.borrow_mut());
        peers.values().for_each(|known| known.peer.close());
    }
}

fn internal(what: String) -> Refusal {
    ObjectError::Internal(what).into()
}
