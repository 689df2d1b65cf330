//! The server for the messages of other nodes.
//!
//! What must hold:
//! - Any core accepts messages for all cores of its node. The requests of one connection start in the order
//!   of their arrival, and each is answered on that connection or not at all.
//! - Requests for a whole node ([`Request::NodeReport`], [`Request::Drain`]) cover all its cores.

use super::disk_credits::DiskCredits;
use super::{forward, links, to_replicas};
use crate::core::Core;
use crate::map::NodeState;
use crate::net::message::{Answer, Request, TypedRequest, request};
use crate::net::peers::{NetworkSetup, options_for_partners};
use crate::net::wire::{self, Notice};
use crate::times;
use buckets_env::Instant;
use buckets_peer::{Gate, Message, PeerServer, Remote, Service};
use futures::FutureExt;
use futures::future::{LocalBoxFuture, join_all};
use std::io;
use std::rc::{Rc, Weak};

/// Starts the server of a core, unless the node is a proxy node.
pub(super) fn listen(core: &Rc<Core>, setup: NetworkSetup) -> io::Result<Option<PeerServer>> {
    let NetworkSetup { identity, network, handoff } = setup;
    let Some(address) = network.listen else { return Ok(None) };
    let listener = core.env.listen(address)?;
    let is_partner = core.cores() > core.limits.direct_cores_max;
    let credits = is_partner.then(|| DiskCredits::new(&network.options.limits));
    let options = if is_partner { options_for_partners(network.options) } else { network.options };
    let service = Rc::new(ServeNodes { core: Rc::downgrade(core), credits });
    Ok(Some(PeerServer::start(&core.env, core.number as u16, identity, listener, handoff, service, options)))
}

/// Waits until all cores have handed over their leaderships, and then until the requests received from other
/// nodes so far have finished. Each of the two waits has a timeout. The awaited requests include writes that
/// one core received and another core proposed as leader, and that the next leader commits.
pub(super) async fn retire_all_cores(core: &Rc<Core>) {
    let hand_over = |number| core.call(number, async |core| core.hand_over(times::HAND_OVER_TIMEOUT).await);
    // Errors are ignored, because there is no way to wait for a core that does not answer.
    join_all((0..core.cores()).map(hand_over)).await;
    join_all((0..core.cores()).map(|number| core.call(number, finish_requests))).await;
}

async fn finish_requests(core: &Rc<Core>) {
    let server = core.nodes.server.borrow().clone();
    if let Some(server) = server {
        core.env.timeout(times::FINISH_TIMEOUT, server.finish_requests()).await;
    }
}

/// Serves requests of other nodes on one core, which owns the server.
struct ServeNodes {
    core: Weak<Core>,
    /// The per-disk limits on requests in flight. `None` if each connection serves only the disks of this
    /// core.
    credits: Option<Rc<DiskCredits>>,
}

impl Service for ServeNodes {
    fn serve(
        &self,
        from: Remote,
        message: Message,
        _deadline: Option<Instant>,
    ) -> LocalBoxFuture<'static, Option<Message>> {
        // Declining a request lets the sender know that it was not executed.
        let decline = || async { None }.boxed_local();
        let Some(core) = self.core.upgrade() else { return decline() };
        let message = core.nodes.count_received(message);
        let bytes = message.bytes();
        let request = match wire::decode_request(message) {
            Ok(Request::CompareLinks { unreachable }) => {
                let report = links::serve(&core, from.node, unreachable);
                return Box::pin(async move { Some(wire::encode_link_report(&report)) });
            }
            Ok(request) => request,
            Err(error) => {
                tracing::error!(node = %from.node, %error, "another node sent a request that this version cannot read");
                return decline();
            }
        };
        if matches!(request, Request::Heartbeat)
            && let Some(node) = core.map.node_with_id(from.node)
            && node.state() != NodeState::Up
        {
            node.set_found(core.env.now());
        }
        if matches!(request, Request::Heartbeat) {
            links::note_heartbeat(&core, from.node);
        }
        match &request {
            Request::Heartbeat if core.map.node_with_id(from.node).is_none() => {
                core.map.gateways.note_heartbeat(from.node, core.env.now());
            }
            Request::ProveKey { proof } => core.map.gateways.note_proof(from.node, proof, core.env.now()),
            _ => {}
        }
        let disk_credits = self.credits.as_ref().zip(request.disk_of_chunks());
        let credit = disk_credits.map(|(credits, disk)| credits.take(from, disk, bytes));
        if matches!(credit, Some(None)) {
            // This sender already has too many requests in flight for the disk.
            return decline();
        }
        Box::pin(async move {
            let _credit = credit;
            let answer = wire::encode_answer(&serve(&core, request).await);
            Some(core.nodes.count_sent(answer))
        })
    }

    fn gate(&self) -> Option<Rc<dyn Gate>> {
        self.core.upgrade()?.nodes.gate.clone()
    }

    fn take(&self, from: Remote, message: Message) {
        let Some(core) = self.core.upgrade() else { return };
        match wire::decode_notice(core.nodes.count_received(message)) {
            Ok(Notice::Groups(messages)) => {
                messages.into_iter().for_each(|message| forward::deliver(&core, message));
            }
            Err(error) => {
                tracing::error!(node = %from.node, %error, "another node sent a message that this version cannot read")
            }
        }
    }
}

async fn serve(core: &Rc<Core>, request: Request) -> Answer {
    if matches!(request, Request::NodeReport) {
        let report = core.node_report().await?;
        // Report only this node's own disks. The requesting node measures its own latency to the other disks.
        let own = report.only_of(|disk| core.map.is_disk_of(disk, core.map.own));
        return request::NodeReport::answer(Ok(Box::new(own)));
    }
    match forward::core_for(core, &request) {
        Some(other) if other != core.number => {
            // Boxed, so that forwarding does not enlarge the future of requests that this core serves itself.
            Box::pin(core.call(other, async move |core| (core.serve)(core, request).await)).await?
        }
        _ => to_replicas::serve(core, request).await,
    }
}
