//! Nodes with empty folders agree that they form a new deployment, and agree on its id. A node cannot tell by
//! itself whether it is new or has lost its disks.
//!
//! The steps are the same as in `engine/meta/src/founding.rs`, but between nodes. Each node queries all other
//! nodes at the inter-node port:
//! 1. If all other nodes are waiting too, the node records the id durably. The first node chooses the id.
//! 2. If all other nodes have recorded the id or are already running, the node formats its folders and runs.
//!
//! So no node runs before all nodes have the record, and a node without the record never formats its folders
//! once another node has run.
//!
//! ```text
//! question   magic (8), nonce (16), HMAC of both (32)
//! answer     magic (8), recorded id or zeros (16), HMAC of the question and the id (32; zeros if that of the question is wrong)
//! ```
//!
//! A running node closes the connection, because the question is not a handshake.

use super::error::ServerError;
use crate::keys::credentials;
use crate::random;
use buckets_client::stream::connect;
use buckets_ring::endpoint::NodeAddress;
use buckets_ring::id::DeploymentId;
use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;
use std::collections::BTreeSet;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

const MAGIC: &[u8; 8] = b"BKTSNEW1";
const TAG_OFFSET: usize = MAGIC.len() + 16;
const MESSAGE_BYTES: usize = TAG_OFFSET + 32;

const ROUND_INTERVAL: Duration = Duration::from_millis(200);
const ACCEPT_INTERVAL: Duration = Duration::from_millis(20);
/// Timeout for opening a connection, and for receiving the question on an accepted connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// Timeout for the answer. It is longer than a running node waits for a handshake before it closes the
/// connection.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
/// How long another node must appear to be running before this node refuses to format. A closed connection
/// alone is not proof: a node that was just killed also closes connections, and so does a proxy in front of a
/// starting node.
const REFUSE_AFTER: Duration = Duration::from_secs(3);

/// The state of another node, as seen in its response to a question.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    Unreachable,
    /// The node has different root keys or a different layout.
    Differs,
    Blank,
    Recorded(DeploymentId),
    Running,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum NextStep {
    Wait,
    ChooseId,
    Record(DeploymentId),
    Format(DeploymentId),
    /// Refuse to format, because the node at this index of `others` is already running.
    Refuse(usize),
}

pub(super) fn next_step(recorded: Option<DeploymentId>, is_first: bool, others: &[Stage]) -> NextStep {
    if let Some(id) = recorded {
        let have_all = others.iter().all(|stage| [Stage::Recorded(id), Stage::Running].contains(stage));
        return if have_all { NextStep::Format(id) } else { NextStep::Wait };
    }
    if let Some(running) = others.iter().position(|stage| *stage == Stage::Running) {
        return NextStep::Refuse(running);
    }
    let mut not_blank = others.iter().filter(|stage| **stage != Stage::Blank);
    match not_blank.next() {
        None if is_first => NextStep::ChooseId,
        Some(first @ Stage::Recorded(id)) if not_blank.all(|stage| stage == first) => NextStep::Record(*id),
        _ => NextStep::Wait,
    }
}

pub(super) struct Rendezvous<'a> {
    pub(super) own: &'a NodeAddress,
    pub(super) nodes: BTreeSet<&'a NodeAddress>,
    pub(super) secret: &'a [u8],
    pub(super) recorded: OnceLock<DeploymentId>,
}

impl Rendezvous<'_> {
    /// Runs the protocol, and returns the deployment's id once this node may format its folders. `record`
    /// must store the id durably.
    pub(super) fn meet(
        &self,
        record: impl Fn(DeploymentId) -> Result<(), ServerError>,
    ) -> Result<DeploymentId, ServerError> {
        let address = crate::resolve::own_address(&self.own.name(), self.own.port);
        let failed = |error| ServerError::Listen { address, error };
        let listener = TcpListener::bind(address).map_err(failed)?;
        listener.set_nonblocking(true).map_err(failed)?;
        let is_over = AtomicBool::new(false);
        thread::scope(|scope| {
            scope.spawn(|| {
                while !is_over.load(Ordering::Relaxed) {
                    match listener.accept() {
                        // Errors are ignored, because the other node asks again.
                        Ok((stream, _)) => drop(self.answer(stream)),
                        Err(_) => thread::sleep(ACCEPT_INTERVAL),
                    }
                }
            });
            let agreed = self.agree(record);
            is_over.store(true, Ordering::Relaxed);
            agreed
        })
    }

    fn agree(
        &self,
        record: impl Fn(DeploymentId) -> Result<(), ServerError>,
    ) -> Result<DeploymentId, ServerError> {
        let others: Vec<&NodeAddress> = self.nodes.iter().copied().filter(|node| *node != self.own).collect();
        let is_first = self.nodes.first() == Some(&self.own);
        let record = |id| record(id).map(|()| self.recorded.get_or_init(|| id));
        let mut logged = vec![Stage::Blank; others.len()];
        let mut refusing_since = None;
        loop {
            let stages = self.ask_all(&others);
            match next_step(self.recorded.get().copied(), is_first, &stages) {
                NextStep::Wait => refusing_since = None,
                NextStep::ChooseId => _ = record(DeploymentId::from_random(random::bytes()))?,
                NextStep::Record(id) => _ = record(id)?,
                NextStep::Format(id) => return Ok(id),
                NextStep::Refuse(running) => {
                    if refusing_since.get_or_insert_with(Instant::now).elapsed() >= REFUSE_AFTER {
                        return Err(ServerError::AlreadyFounded(others[running].name()));
                    }
                }
            }
            for at in (0..others.len()).filter(|at| stages[*at] != logged[*at]) {
                self.log(&others[at].name(), stages[at]);
            }
            logged = stages;
            thread::sleep(ROUND_INTERVAL);
        }
    }

    fn log(&self, node: &str, stage: Stage) {
        match (stage, self.recorded.get()) {
            (Stage::Unreachable, None) => {
                tracing::warn!("the first start needs all nodes: waiting for {node}")
            }
            (Stage::Unreachable, Some(_)) => tracing::info!("waiting until {node} has started"),
            (Stage::Differs, _) => tracing::error!(
                "{node} has other root keys, other URLs, another storage class or another version than this node; restart the one that is wrong"
            ),
            (Stage::Recorded(other), Some(own)) if other != *own => tracing::error!(
                "{node} has begun another deployment; neither node has data yet, so empty their folders and restart them"
            ),
            _ => {}
        }
    }

    fn ask_all(&self, nodes: &[&NodeAddress]) -> Vec<Stage> {
        thread::scope(|scope| {
            let asking: Vec<_> = nodes.iter().map(|node| scope.spawn(|| self.ask(node))).collect();
            asking.into_iter().map(|thread| thread.join().unwrap_or(Stage::Unreachable)).collect()
        })
    }

    fn ask(&self, node: &NodeAddress) -> Stage {
        let Ok(mut stream) = connect(node.name(), CONNECT_TIMEOUT, ANSWER_TIMEOUT) else {
            return Stage::Unreachable;
        };
        let mut question = [&MAGIC[..], &random::bytes::<16>()].concat();
        question.extend(credentials::hmac(self.secret, &question));
        let answer = match stream.write_all(&question).and_then(|()| receive(&mut stream)) {
            Ok(answer) if answer.starts_with(MAGIC) => answer,
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {
                return Stage::Unreachable;
            }
            _ => return Stage::Running,
        };
        let id: [u8; 16] = std::array::from_fn(|at| answer[MAGIC.len() + at]);
        if !self.is_tag_of(&answer[TAG_OFFSET..], &[&question[..], &id].concat()) {
            Stage::Differs
        } else if id == [0; 16] {
            Stage::Blank
        } else {
            Stage::Recorded(DeploymentId::from_bytes(id))
        }
    }

    fn answer(&self, mut stream: TcpStream) -> io::Result<()> {
        stream.set_read_timeout(Some(CONNECT_TIMEOUT))?;
        let question = receive(&mut stream)?;
        let id = self.recorded.get().map_or([0; 16], |id| *id.as_bytes());
        // Unauthenticated peers get no HMAC, because they could use it to test passwords offline.
        let tag = if self.is_tag_of(&question[TAG_OFFSET..], &question[..TAG_OFFSET]) {
            credentials::hmac(self.secret, &[&question[..], &id].concat())
        } else if question.starts_with(MAGIC) {
            [0; 32]
        } else {
            return Ok(());
        };
        stream.write_all(&[&MAGIC[..], &id, &tag].concat())
    }

    fn is_tag_of(&self, tag: &[u8], data: &[u8]) -> bool {
        Hmac::<Sha256>::new_from_slice(self.secret)
            .is_ok_and(|mac| mac.chain_update(data).verify_slice(tag).is_ok())
    }
}

fn receive(stream: &mut TcpStream) -> io::Result<[u8; MESSAGE_BYTES]> {
    let mut message = [0; MESSAGE_BYTES];
    stream.read_exact(&mut message)?;
    Ok(message)
}
