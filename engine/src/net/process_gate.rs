//! Accepts only one process as each of the other nodes, even though a clone of a machine has the same name,
//! secret and disks.
//!
//! Each process identifies itself with a random start id. A handshake with an unknown start id waits for a
//! *probe*: a new connection to the address of the node, which reveals the process that answers there.
//!
//! What must hold:
//! - A restart waits for no timeout, because the new process answers in place of the former process.
//! - A clone at another address is never accepted, not even while the original is down, unless it is
//!   configured to announce that the node has moved to its address.
//! - If the name of a node resolves to a new address, the accepted process is first probed at its old
//!   address. It stays accepted as long as it answers.

use crate::map::processes::Answer;
use crate::map::{NodeIndex, NodeMap};
use crate::stats::report::FailingWork;
use crate::times;
use buckets_env::{Env, Instant};
use buckets_peer::{
    Gate, Identity, NodeId, Peer, PeerAddress, PeerOptions, PeerProcess, Permit, StartId, Target, Verdict,
};
use futures::future::LocalBoxFuture;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;

/// Decides which remote processes one core accepts. All cores share their decisions through the node map.
#[derive(Clone)]
pub(crate) struct ProcessGate {
    pub(super) env: Env,
    pub(super) map: Arc<NodeMap>,
    pub(super) core: u16,
    pub(super) identity: Arc<Identity>,
    pub(super) options: PeerOptions,
}

impl Gate for ProcessGate {
    fn own_start(&self) -> StartId {
        StartId::new(*self.map.start.id.get_or_init(|| self.env.random_u64())).unwrap_or(StartId::MIN)
    }

    fn judge(&self, process: PeerProcess) -> LocalBoxFuture<'_, (Verdict, Permit)> {
        Box::pin(async move {
            let Some(node) = self.map.index_of_node(process.node) else {
                self.map.gateways.note_connection(process.node, process.ip, self.env.now());
                return (Verdict::NoMember, Permit::default());
            };
            self.judge_member(node, process).await
        })
    }

    fn take_verdict(&self, node: NodeId, verdict: Option<Verdict>) {
        if let Some(node) = self.map.index_of_node(node) {
            self.map.note_verdict(node, verdict.unwrap_or(Verdict::Unconfirmed), self.env.now());
        }
    }
}

impl ProcessGate {
    async fn judge_member(&self, node: NodeIndex, process: PeerProcess) -> (Verdict, Permit) {
        let mapped = self.map.node(node);
        let seen = self.env.now();
        mapped.processes().note_seen(process, mapped.address(), seen);
        loop {
            let waited = self.env.now().since(seen);
            let begins_probe = {
                let mut processes = mapped.processes();
                if let Some(known) = processes.known(process.start) {
                    return known;
                }
                if processes.was_probed_since(seen) || waited >= times::VERDICT_WAIT_MAX {
                    return (processes.refusal(process.start), Permit::default());
                }
                processes.begin_probe()
            };
            if begins_probe {
                // The probe runs in a separate task, so that the result of a slow probe is still available
                // for the next connection attempt.
                self.env.spawn(self.clone().probe(node));
            }
            self.env.sleep(times::POLL_PROBE_MIN.max(waited / 4)).await;
        }
    }

    async fn probe(self, node: NodeIndex) {
        let began = self.env.now();
        let answer = self.find_process(node).await;
        let mut processes = self.map.node(node).processes();
        let former = processes.accepted();
        processes.end_probe(answer, began, self.env.now());
        if former.is_some() && former != processes.accepted() {
            // A restart can be so quick that no heartbeat fails.
            self.map.disks_of(node).for_each(|(_, disk)| disk.note_interruption());
        }
    }

    async fn find_process(&self, node: NodeIndex) -> Option<Answer> {
        let address = self.map.node(node).address()?;
        let accepted = self.map.node(node).processes().accepted();
        if let Some(accepted) = accepted
            && accepted.address != address
            && self.ask(node, accepted.address).await == Some(accepted)
        {
            return Some(accepted);
        }
        self.ask(node, address).await
    }

    async fn ask(&self, node: NodeIndex, address: SocketAddr) -> Option<Answer> {
        let mapped = self.map.node(node);
        let target = Target { node: Some(mapped.id), core: 0 };
        let to = PeerAddress { address, host: mapped.location_host(), target };
        let peer = Peer::new(&self.env, self.core, self.identity.clone(), to, self.options.clone());
        peer.set_gate(Rc::new(self.clone()));
        Some(Answer { start: peer.probe().await?.start, address })
    }
}

/// Periodically recounts which other nodes accept this process, so that nodes that do not answer stop being
/// awaited. Runs until this process is permanently accepted or superseded.
pub(crate) async fn follow_acceptance(env: Env, map: Arc<NodeMap>) {
    while map.review_acceptance(env.now()) {
        env.sleep(if map.is_fenced() { times::POLL_FAST } else { times::POLL }).await;
    }
}

/// Returns a failure report about the clones of other nodes that this node keeps refusing, or `None` if there
/// are none.
pub(crate) fn refused_clones(map: &NodeMap, now: Instant) -> Option<FailingWork> {
    let clones = map.nodes().filter_map(|(_, node)| {
        let (ip, time) = node.processes().running_clone(now)?;
        let place = ip.map_or_else(|| "an unknown address".to_owned(), |ip| ip.to_canonical().to_string());
        let error = format!("a process at {place} has the identity of this node");
        Some(FailingWork { subjects: 1, subject: node.name.clone(), seconds: time.as_secs(), error })
    });
    clones.reduce(|mut all, clone| {
        all.add(clone);
        all
    })
}
