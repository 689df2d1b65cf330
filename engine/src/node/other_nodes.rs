//! The server for the messages of other nodes.
//!
//! What must hold:
//! - Any core accepts messages for all cores of its node. The requests of one connection start in the order
//!   of their arrival, and each is answered on that connection or not at all.
//! - Requests for a whole node ([`Request::NodeReport`], [`Request::Drain`]) cover all its cores.

use super::disk_credits::DiskCredits;
use super::{addresses, forward, links, to_replicas};
use crate::chunk::{read_slices, serve_gaps};
use crate::core::Core;
use crate::disks::{admission, kept_chunks};
use crate::map::{DiskIndex, NodeState};
use crate::net::message::{
    Answer, GapRequest, LinkRequest, NodeRequest, Reply, Request, SliceRequest, TypedRequest, request,
};
use crate::net::peers::{NetworkSetup, options_for_partners};
use crate::net::wire::{self, AnyRequest, Notice};
use crate::partition::serve_private;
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
        // Returns `None` if this sender already has too many requests in flight for the disk.
        let take_credit = |disk: Option<DiskIndex>| match self.credits.as_ref().zip(disk) {
            Some((credits, disk)) => credits.take(from, disk, bytes).map(Some),
            None => Some(None),
        };
        let request = match wire::decode_any_request(message) {
            Ok(AnyRequest::Public(request)) => request,
            Ok(AnyRequest::Node(request)) => {
                return Box::pin(
                    async move { Some(wire::encode_answer(&serve_for_node(&core, request).await)) },
                );
            }
            Ok(AnyRequest::Links(LinkRequest::Compare { unreachable })) => {
                let report = links::serve(&core, from.node, unreachable);
                return Box::pin(async move { Some(wire::encode_link_report(&report)) });
            }
            Ok(AnyRequest::Private(request)) => {
                return Box::pin(
                    async move { Some(wire::encode_answer(&serve_private(&core, request).await)) },
                );
            }
            Ok(AnyRequest::Slices(request @ SliceRequest::Read { disk, .. })) => {
                let Some(credit) = take_credit(Some(disk)) else { return decline() };
                return Box::pin(async move {
                    let _credit = credit;
                    core.note_disk_use();
                    let answer = request::ChunkRead::answer(read_slices(&core, request).await);
                    Some(core.nodes.count_sent(wire::encode_answer(&answer)))
                });
            }
            Ok(AnyRequest::Gaps(
                request @ (GapRequest::Append { disk, .. } | GapRequest::Verify { disk, .. }),
            )) => {
                let Some(credit) = take_credit(Some(disk)) else { return decline() };
                return Box::pin(async move {
                    let _credit = credit;
                    let answer = request::ChunkAppend::answer(serve_gaps(&core, request).await);
                    Some(wire::encode_answer(&answer))
                });
            }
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
        let Some(credit) = take_credit(request.disk_of_chunks()) else { return decline() };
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

async fn serve_for_node(core: &Rc<Core>, request: NodeRequest) -> Answer {
    let is_done = match request {
        NodeRequest::AdmitEmptyDisks => admission::admit(core).await.map(|()| true)?,
        NodeRequest::Announce { name, location, process, is_accepted } => {
            addresses::learn(core, &name, &location, process, is_accepted)
        }
        NodeRequest::AcceptLoss { disk, generation } => kept_chunks::accept_loss(core, disk, generation),
        NodeRequest::ReloadMasterKeys => core.reload_master_keys().await,
        NodeRequest::GetTransferKey { is_new } => {
            return Ok(Reply::Document(Some(core.new_transfer_key(is_new)?)));
        }
        NodeRequest::ChangeSecret { step, revision, sealed } => {
            core.receive_secret(step, revision, &sealed).await.map(|()| true)?
        }
        NodeRequest::GetFigures { query } => {
            let collect = core.hooks.figures.borrow().clone();
            let Some(collect) = collect else { return Ok(Reply::Document(None)) };
            return Ok(Reply::Document(collect(query).await));
        }
    };
    Ok(Reply::Bool(is_done))
}
