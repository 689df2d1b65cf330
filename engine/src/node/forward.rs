//! Finds the local core that must handle a message from another node.
//!
//! What must hold: a message is forwarded only within this node. A request for a disk of another node is
//! refused by the core that received it.

use crate::core::Core;
use crate::map::DiskIndex;
use crate::net::message::Request;
use buckets_meta::{GroupBody, GroupMessage};
use std::rc::Rc;

/// Returns the core that must serve `request`, or `None` if the receiving core can serve it.
pub(super) fn core_for(core: &Core, request: &Request) -> Option<usize> {
    match request {
        Request::ChangeScrub { disk, .. }
        | Request::MeasureDisk { disk, .. }
        | Request::KnowsLaterEra { disk, .. }
        | Request::ListReplica { disk, .. }
        | Request::DigestRows { disk, .. }
        | Request::RefoundRoot { disk, .. } => core_of_disk(core, *disk),
        Request::RootChanged(_)
        | Request::GetTrace(_)
        | Request::ProfileCpu { .. }
        | Request::UploadsNeedNode { .. } => Some(0),
        // Any core serves requests for chunks, and `to_replicas` finds the cores for groups.
        _ => None,
    }
}

/// Delivers a Raft message to the core that hosts its replica. The message is lost if that core's queue is
/// full.
pub(super) fn deliver(core: &Rc<Core>, message: GroupMessage) {
    // A request for terms is answered on this core without forwarding: every core knows the terms of all
    // voters on its node, and a read is waiting for the answer.
    if matches!(message.body, GroupBody::TermsRequest(_)) {
        return core.host.deliver(message);
    }
    core.deliver(message);
}

fn core_of_disk(core: &Core, disk: DiskIndex) -> Option<usize> {
    core.map.core_of(disk).filter(|owner| owner.node == core.map.own).map(|owner| owner.core)
}
