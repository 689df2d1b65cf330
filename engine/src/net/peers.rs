//! The connections of one core to other nodes, and its information about those nodes.
//!
//! What must hold:
//! - A request to another node uses a connection of this core. Its result indicates whether the request may
//!   have been executed.
//! - On each remote node with many cores, this core has one *partner* core, which forwards its messages. So
//!   the number of connections grows linearly with the number of cores, not quadratically. Small nodes
//!   receive each message on the core that it is for.
//! - The partner changes only when a node restarts, so the blocks of a chunk stay in order.
//! - Connections to a partner send hardly any pings while they have no requests. The heartbeats to the node
//!   replace these pings.
//! - Heartbeats and Raft messages have their own connections, so they never wait behind bodies, however busy
//!   the network is. Otherwise healthy nodes would be mistaken for unreachable nodes.
//! - If a caller was told that its request may have failed because the node is unreachable, the request is
//!   not executed later. The caller may have retried it, and other clients may have changed the object since.

use crate::api::ObjectError;
use crate::health::broken_links::{LinkReport, Reachability};
use crate::health::slow_nodes::RoundTrips;
use crate::health::wrong_clocks::Clocks;
use crate::map::{CoreId, NodeIndex, NodeMap, NodeState};
use crate::net::message::{Answer, Refusal, Request, TypedRequest};
use crate::net::process_gate::ProcessGate;
use crate::net::wire::{self, Notice};
use crate::stats::figures::Totals;
use crate::stats::report::LinkStats;
use crate::times;
use buckets_env::{Env, Instant};
use buckets_meta::GroupMessage;
use buckets_peer::{
    Gate, Handoff, HandshakeError, Identity, Message, NodeId, Peer, PeerAddress, PeerOptions, PeerServer,
    RequestError, SharedSecrets, Target,
};
use buckets_rpc::secrets::SecretChange;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// Maximum size of a batch of Raft messages for one core, in bytes; a single message may be larger.
const NOTICE_BYTES: usize = 1 << 20;

/// A connection to a partner core, which forwards messages within its node, carries the requests for all
/// disks of that node. Its limits are therefore this many times the usual limits.
const PARTNER_LIMITS_FACTOR: usize = 4;

/// Returns the options for both ends of a connection to a partner core, which forwards messages within its
/// node.
pub(crate) fn options_for_partners(mut options: PeerOptions) -> PeerOptions {
    options.limits.pending_max *= PARTNER_LIMITS_FACTOR;
    options.limits.serving_max *= PARTNER_LIMITS_FACTOR;
    options.limits.serving_bytes_max *= PARTNER_LIMITS_FACTOR;
    options.limits.outgoing_bytes_max *= PARTNER_LIMITS_FACTOR;
    options.core_serving_max *= PARTNER_LIMITS_FACTOR;
    options
}

/// The settings with which a node connects to other nodes.
#[derive(Clone)]
pub struct Network {
    /// The address for other nodes; `None` for a proxy node, which other nodes never contact.
    pub listen: Option<SocketAddr>,
    /// The deployment's secrets.
    pub secrets: SharedSecrets,
    /// The file that `secrets` come from, if the node keeps that file in its folders.
    pub secret_file: Option<Arc<dyn SecretFile>>,
    /// Limits and timeouts of connections.
    pub options: PeerOptions,
}

/// A cluster file into which the node may write a new secret.
pub trait SecretFile: Send + Sync {
    /// Stores the secrets after `change` durably, and then puts them into [`Network::secrets`]. Does not block,
    /// and calls `done` on any thread.
    fn change(&self, change: SecretChange, done: Box<dyn FnOnce(Result<(), String>) + Send>);
}

/// The network configuration of one core.
pub(crate) struct NetworkSetup {
    pub(crate) identity: Arc<Identity>,
    pub(crate) network: Network,
    pub(crate) handoff: Handoff,
}

impl NetworkSetup {
    /// Returns whether this process sends its start id (a random number that identifies the process) and
    /// checks the start ids of other processes. A proxy node does not, because a process that it rejected
    /// would never learn of the rejection.
    pub(crate) fn has_gate(&self) -> bool {
        self.network.listen.is_some()
    }

    fn gate(&self, env: &Env, map: &Arc<NodeMap>, core: u16) -> Option<Rc<dyn Gate>> {
        if !self.has_gate() {
            return None;
        }
        let identity = self.identity.clone();
        let options = self.network.options.clone();
        Some(Rc::new(ProcessGate { env: env.clone(), map: map.clone(), core, identity, options }))
    }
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

/// The kind of traffic that a connection carries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Traffic {
    /// Heartbeats, Raft messages, and the root group's state.
    Control,
    /// All other requests, most of them with bodies.
    Data,
}

impl Traffic {
    fn for_request(request: &Request) -> Traffic {
        match request {
            Request::Heartbeat
            | Request::ReportSlowNode { .. }
            | Request::RootChanged(_)
            | Request::GetRoot(_) => Traffic::Control,
            _ => Traffic::Data,
        }
    }
}

/// Returns whether a request must go directly to its core instead of being forwarded by the partner core.
/// Heartbeats go directly because they reveal whether the node can forward at all. The other listed requests
/// do not identify their destination core.
fn goes_directly(request: &Request) -> bool {
    matches!(
        request,
        Request::Heartbeat
            | Request::ReportSlowNode { .. }
            | Request::GetSlowCommits
            | Request::MeasureNetwork { .. }
            | Request::RecoverRoot { .. }
            | Request::AdmitEmptyDisks
            | Request::GetFigures { .. }
            | Request::AcceptLoss { .. }
            | Request::ReloadMasterKeys
            | Request::GetTransferKey { .. }
            | Request::ChangeSecret { .. }
            | Request::ProveKey { .. }
    )
}

/// The connections of one core to cores of other nodes, each created when first used.
pub(crate) struct Nodes {
    /// Accepts the connections of other nodes.
    pub(crate) server: RefCell<Option<PeerServer>>,
    /// Decides whether to accept the process at the other end of each connection.
    pub(crate) gate: Option<Rc<dyn Gate>>,
    /// Round trips to the other nodes; only core 0 has them.
    pub(crate) round_trips: RefCell<RoundTrips>,
    /// Wall clocks of the other nodes; only core 0 has them.
    pub(crate) clocks: RefCell<Clocks>,
    /// Which nodes can reach each other. Only core 0 has this information.
    pub(crate) reachability: RefCell<Reachability>,
    env: Env,
    map: Arc<NodeMap>,
    core: u16,
    /// This node's identity in handshakes, or `None` if the node runs without a network to other nodes.
    identity: Option<Arc<Identity>>,
    options: PeerOptions,
    peers: RefCell<BTreeMap<(CoreId, Traffic), Connection>>,
    /// Raft messages, sent after all tasks that are ready have run.
    outbox: RefCell<BTreeMap<CoreId, Outgoing>>,
    is_flush_due: Cell<bool>,
    /// This core's contribution to the statistics that other nodes request.
    pub(crate) totals: RefCell<Totals>,
}

struct Connection {
    peer: Peer,
    /// The result of [`Nodes::partner_for`] when the connection was created. The connection is replaced when
    /// that result changes.
    partner: Option<CoreId>,
    /// Whether the remote node was unreachable at the last call of [`Nodes::tidy`].
    was_unreachable: bool,
    /// When the remote node was last found to be reachable again.
    found_at: Instant,
    used_at: Instant,
}

impl Connection {
    /// Reconnects without waiting if the remote node was found to be reachable again since the last call.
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
            gate: network.and_then(|network| network.gate(env, map, core as u16)),
            round_trips: RefCell::default(),
            clocks: RefCell::default(),
            reachability: RefCell::default(),
            env: env.clone(),
            map: map.clone(),
            core: core as u16,
            identity: network.map(|network| network.identity.clone()),
            options: network.map(|network| network.network.options.clone()).unwrap_or_default(),
            peers: RefCell::default(),
            outbox: RefCell::default(),
            totals: RefCell::default(),
            is_flush_due: Cell::new(false),
        })
    }

    /// Whether this node can have peers.
    pub(crate) fn has_network(&self) -> bool {
        self.identity.is_some()
    }

    /// Returns the core of `node` that forwards this core's messages, or `None` if that node does not forward
    /// messages.
    fn partner(&self, node: NodeIndex) -> Option<CoreId> {
        let other = self.map.node(node);
        if !other.passes_on() {
            return None;
        }
        // The offset `first` depends on this node's id, so that several small nodes use different cores of a
        // large node, which spreads the load. Between nodes of equal size, cores with the same number are
        // partners.
        let own = self.map.own_node();
        let first = usize::from(own.id.0[0]) * usize::from(own.cores()?);
        Some(CoreId { node, core: (first + usize::from(self.core)) % usize::from(other.cores()?) })
    }

    /// Returns the partner core that forwards messages on the destination node of a connection. Returns
    /// `None` for the heartbeat connection, which is the same for all kinds of nodes.
    fn partner_for(&self, to: CoreId, traffic: Traffic) -> Option<CoreId> {
        let has_heartbeats = self.core == 0 && to.core == 0 && traffic == Traffic::Control;
        if has_heartbeats { None } else { self.partner(to.node) }
    }

    /// Returns whether the last attempt to connect to `node` for heartbeats has failed because the two nodes
    /// have no protocol version in common.
    pub(crate) fn refuses_version(&self, node: NodeIndex) -> bool {
        let peers = self.peers.borrow();
        let known = peers.get(&(CoreId { node, core: 0 }, Traffic::Control));
        known.is_some_and(|known| known.peer.last_refusal() == Some(HandshakeError::Version))
    }

    /// The connection to a core; `None` if the address of its node is unknown.
    fn peer(&self, to: CoreId, traffic: Traffic) -> Option<Peer> {
        let node = self.map.node(to.node);
        let address = node.address()?;
        let found_at = node.found_at();
        let now = self.env.now();
        if traffic == Traffic::Data {
            self.map.note_use(to.node, now);
        }
        let partner = self.partner_for(to, traffic);
        let mut peers = self.peers.borrow_mut();
        if let Some(known) = peers.get_mut(&(to, traffic))
            && known.peer.address().address == address
            && known.partner == partner
        {
            known.retry_if_found(found_at);
            known.used_at = now;
            return Some(known.peer.clone());
        }
        let target = Target { node: Some(node.id), core: to.core as u16 };
        let identity = self.identity.clone()?;
        let at = PeerAddress { address, host: node.location_host(), target };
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
        let options = if partner.is_some() { options_for_partners(options) } else { options };
        let peer = Peer::new(&self.env, self.core, identity, at, options);
        if let Some(gate) = &self.gate {
            peer.set_gate(gate.clone());
        }
        if partner.is_some() {
            peer.allow_rest();
        }
        let connection =
            Connection { peer: peer.clone(), partner, was_unreachable: false, found_at, used_at: now };
        peers.insert((to, traffic), connection);
        Some(peer)
    }

    /// Closes obsolete connections, and resets the data connections to unreachable nodes. Reconnects to nodes
    /// that are reachable again, before elections need these connections. Must be called often.
    pub(crate) fn tidy(&self) {
        let now = self.env.now();
        self.peers.borrow_mut().retain(|(to, traffic), known| {
            let node = self.map.node(to.node);
            known.retry_if_found(node.found_at());
            let is_unreachable = node.state() == NodeState::Unreachable;
            let was_unreachable = std::mem::replace(&mut known.was_unreachable, is_unreachable);
            // Data connections to an unreachable node are reset on every call. A control connection to a
            // partner core sends hardly any pings while idle, so it would not detect the outage itself. Such
            // a connection is reset only once, because the new connection may work before the heartbeats
            // succeed again.
            if is_unreachable && (*traffic == Traffic::Data || known.partner.is_some() && !was_unreachable) {
                known.peer.reset();
            }
            if known.partner != self.partner_for(*to, *traffic) {
                return false;
            }
            // The connection is dropped if its node has returned with fewer cores or at another address, was
            // removed, or has not been used for a while.
            let has_core = node.cores().is_none_or(|cores| to.core < usize::from(cores));
            let is_used = self.map.is_other_node(to.node)
                && (node.is_watched()
                    || node.is_in_use(now)
                    || now.since(known.used_at) < times::UNWATCHED_CONNECTION_MAX);
            has_core && is_used && node.address() == Some(known.peer.address().address)
        });
    }

    /// Closes the heartbeat connection to a node, once its requests have finished.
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

    /// Like [`Self::ask`], for an untyped request.
    pub(crate) async fn send_request(&self, to: CoreId, request: &Request, limit: Duration) -> Answer {
        self.try_ask(to, request, limit).await.map_err(refusal_of)?
    }

    /// Sends a request that concerns a whole node to core 0 of that node, and returns its result.
    pub(crate) async fn ask_node<Q: TypedRequest<Message = Request>>(
        &self,
        node: NodeIndex,
        request: Q,
        limit: Duration,
    ) -> Result<Q::Result, Refusal> {
        self.ask(CoreId { node, core: 0 }, request, limit).await
    }

    /// Opens a connection on which this process uses a random node id, like a gateway. The remote node
    /// accepts such a connection without probing this node's address, which it may not know.
    pub(crate) fn connect_as_gateway(&self, node: NodeIndex) -> Option<Peer> {
        let node = self.map.node(node);
        let identity = Identity { node: NodeId(self.env.random_id()), ..self.identity.as_deref()?.clone() };
        let target = Target { node: Some(node.id), core: 0 };
        let at = PeerAddress { address: node.address()?, host: node.location_host(), target };
        Some(Peer::new(&self.env, self.core, Arc::new(identity), at, self.options.clone()))
    }

    /// Like [`Nodes::ask`], but takes an untyped request, and returns a `RequestError` instead of a refusal
    /// if no reply arrives.
    pub(crate) async fn try_ask(
        &self,
        to: CoreId,
        request: &Request,
        limit: Duration,
    ) -> Result<Answer, RequestError> {
        let traffic = Traffic::for_request(request);
        // Most requests go through the partner core. The exceptions include `ReportSlowNode`, which follows a
        // heartbeat and stays on its connection, because after a network partition no other connection may
        // work yet.
        let to = if goes_directly(request) { to } else { self.partner_for(to, traffic).unwrap_or(to) };
        let peer = self.peer(to, traffic).ok_or(RequestError::Unreachable)?;
        let answer = peer.request(self.count_sent(wire::encode_request(request)), limit).await?;
        let answer = self.count_received(answer);
        // If the reply cannot be decoded, the request was executed, but its result is unknown.
        Ok(wire::decode_answer(answer).unwrap_or_else(|error| {
            tracing::error!(node = self.map.node(to.node).name, %error, "another node sent a reply that this version cannot read");
            Err(Refusal::Unknown)
        }))
    }

    /// Sends a node the list of nodes that this node cannot reach, over the heartbeat connection. Returns
    /// `None` if the node does not reply.
    pub(crate) async fn compare_links(
        &self,
        node: NodeIndex,
        unreachable: Vec<NodeIndex>,
    ) -> Option<LinkReport> {
        let peer = self.peer(CoreId { node, core: 0 }, Traffic::Control)?;
        let request = wire::encode_request(&Request::CompareLinks { unreachable });
        wire::decode_link_report(peer.request(request, times::HEARTBEAT_TIMEOUT).await.ok()?).ok()
    }

    /// Sends a Raft message, which may be lost. Messages for one core are sent in one batch after all tasks that are
    /// ready have run.
    pub(crate) fn send(self: &Rc<Self>, to: CoreId, message: GroupMessage) {
        let to = self.partner(to.node).unwrap_or(to);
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
                let notice = wire::encode_notice(&Notice::Groups(messages));
                let _ = peer.send_once_connected(self.count_sent(notice));
            }
        }
    }

    pub(crate) fn count_sent(&self, message: Message) -> Message {
        self.totals.borrow_mut().sent_bytes += message.bytes() as u64;
        message
    }

    pub(crate) fn count_received(&self, message: Message) -> Message {
        self.totals.borrow_mut().received_bytes += message.bytes() as u64;
        message
    }

    pub(crate) fn totals(&self) -> Totals {
        *self.totals.borrow()
    }

    /// The state of this core's connections, by node.
    pub(crate) fn links(&self) -> BTreeMap<NodeIndex, LinkStats> {
        let mut links: BTreeMap<NodeIndex, LinkStats> = BTreeMap::new();
        for ((CoreId { node, .. }, _), Connection { peer, .. }) in &*self.peers.borrow() {
            match links.get_mut(node) {
                Some(link) => link.add(LinkStats::from_peer(peer)),
                None => drop(links.insert(*node, LinkStats::from_peer(peer))),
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

fn refusal_of(error: RequestError) -> Refusal {
    match error {
        RequestError::Overloaded | RequestError::Declined => Refusal::Overloaded,
        RequestError::Unreachable | RequestError::NotSent => Refusal::Unreachable,
        RequestError::Unknown => Refusal::Unknown,
        RequestError::TooLong(lengths) => ObjectError::Internal(lengths.to_string()).into(),
    }
}
