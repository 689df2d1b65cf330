//! Nodes with empty folders agree that they form a new deployment, and agree on its id and its secret. A
//! node cannot tell by itself whether it is new or has lost its disks.
//!
//! The steps are the same as in `engine/meta/src/founding.rs`, but between nodes. Each node queries all other
//! nodes at the inter-node port:
//! 1. If all other nodes are waiting too, the node records the id and the secret durably. The first node
//!    chooses both at random, so the secret does not follow from the root password.
//! 2. If all other nodes have recorded the id or are already running, the node formats its folders and runs.
//!
//! So no node runs before all nodes have the record, and a node without the record never formats its folders
//! once another node has run.
//!
//! ```text
//! question   magic (8), a new public key (32), HMAC of both (32)
//! answer     magic (8), recorded id (16), the secret encrypted for the public key (80), HMAC of the question, the id and the secret (32)
//! ```
//!
//! The id and the secret are zeros if nothing is recorded, and the HMAC is zeros, too, if the question's HMAC is
//! wrong. A running node closes the connection, because the question is not a handshake.

use super::error::ServerError;
use crate::cluster::SECRET_BYTES;
use crate::keys::credentials;
use crate::random;
use buckets_client::stream::connect;
use buckets_ring::endpoint::NodeAddress;
use buckets_ring::id::DeploymentId;
use buckets_rpc::secret_transfer::{self, OVERHEAD_BYTES, PUBLIC_KEY_BYTES, TransferKey};
use buckets_rpc::session::Secret;
use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;
use std::collections::BTreeSet;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

const MAGIC: &[u8; 8] = b"BKTSNEW2";
const TAG_BYTES: usize = 32;
/// The length of the id and the encrypted secret in an answer.
const RECORD_BYTES: usize = 16 + SECRET_BYTES + OVERHEAD_BYTES;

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

/// What the nodes agree on.
#[derive(Clone)]
pub(super) struct Founding {
    pub(super) id: DeploymentId,
    pub(super) secret: Secret,
}

impl Founding {
    fn random() -> Founding {
        let Ok(secret) = Secret::new(&random::bytes::<SECRET_BYTES>()) else {
            unreachable!("long enough for a secret")
        };
        Founding { id: DeploymentId::from_random(random::bytes()), secret }
    }
}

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
    /// The key for the HMACs.
    pub(super) key: &'a [u8],
    pub(super) recorded: OnceLock<Founding>,
}

impl Rendezvous<'_> {
    /// Runs the protocol, and returns once this node may format its folders. `record` must store its argument
    /// durably.
    pub(super) fn meet(
        &self,
        record: impl Fn(&Founding) -> Result<(), ServerError>,
    ) -> Result<Founding, ServerError> {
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

    fn agree(&self, record: impl Fn(&Founding) -> Result<(), ServerError>) -> Result<Founding, ServerError> {
        let others: Vec<&NodeAddress> = self.nodes.iter().copied().filter(|node| *node != self.own).collect();
        let is_first = self.nodes.first() == Some(&self.own);
        let record = |founding| record(&founding).map(|()| _ = self.recorded.set(founding));
        let mut logged = vec![Stage::Blank; others.len()];
        let mut refusing_since = None;
        loop {
            let (stages, foundings): (Vec<_>, Vec<_>) = self.ask_all(&others).into_iter().unzip();
            let recorded = self.recorded.get();
            match next_step(recorded.map(|founding| founding.id), is_first, &stages) {
                NextStep::Wait => refusing_since = None,
                NextStep::ChooseId => record(Founding::random())?,
                NextStep::Record(id) => foundings
                    .into_iter()
                    .flatten()
                    .find(|founding| founding.id == id)
                    .map_or(Ok(()), record)?,
                NextStep::Format(_) => match recorded {
                    Some(founding) => return Ok(founding.clone()),
                    None => unreachable!("only a node with a record may format"),
                },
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
            (Stage::Recorded(other), Some(own)) if other != own.id => tracing::error!(
                "{node} has begun another deployment; neither node has data yet, so empty their folders and restart them"
            ),
            _ => {}
        }
    }

    fn ask_all(&self, nodes: &[&NodeAddress]) -> Vec<(Stage, Option<Founding>)> {
        let ask = |node| match self.ask(node) {
            Ok(founding) => (Stage::Recorded(founding.id), Some(founding)),
            Err(stage) => (stage, None),
        };
        thread::scope(|scope| {
            let asking: Vec<_> = nodes.iter().map(|node| scope.spawn(move || ask(node))).collect();
            asking.into_iter().map(|thread| thread.join().unwrap_or((Stage::Unreachable, None))).collect()
        })
    }

    /// Returns what `node` has recorded, or else its stage.
    fn ask(&self, node: &NodeAddress) -> Result<Founding, Stage> {
        let mut stream =
            connect(node.name(), CONNECT_TIMEOUT, ANSWER_TIMEOUT).map_err(|_| Stage::Unreachable)?;
        let key = TransferKey::generate();
        let mut question = [&MAGIC[..], &key.public()].concat();
        question.extend(credentials::hmac(self.key, &question));
        let (record, tag) =
            match stream.write_all(&question).and_then(|()| receive::<RECORD_BYTES>(&mut stream)) {
                Ok(answer) => answer,
                Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {
                    return Err(Stage::Unreachable);
                }
                Err(_) => return Err(Stage::Running),
            };
        if !self.is_tag_of(&tag, &[&question[..], &record].concat()) {
            return Err(Stage::Differs);
        }
        match record.split_first_chunk() {
            Some((id, sealed)) if *id != [0; 16] => Ok(Founding {
                id: DeploymentId::from_bytes(*id),
                secret: key.open(sealed).ok_or(Stage::Differs)?,
            }),
            _ => Err(Stage::Blank),
        }
    }

    fn answer(&self, mut stream: TcpStream) -> io::Result<()> {
        stream.set_read_timeout(Some(CONNECT_TIMEOUT))?;
        let (public_key, tag) = receive::<PUBLIC_KEY_BYTES>(&mut stream)?;
        let question = [&MAGIC[..], &public_key].concat();
        // Unauthenticated peers get no HMAC, because they could use it to test passwords offline.
        if !self.is_tag_of(&tag, &question) {
            return stream.write_all(&[&MAGIC[..], &[0; RECORD_BYTES + TAG_BYTES]].concat());
        }
        let record = match self.recorded.get() {
            Some(Founding { id, secret }) => {
                let sealed = secret_transfer::seal(secret, &public_key).ok_or(ErrorKind::InvalidData)?;
                [&id.as_bytes()[..], &sealed].concat()
            }
            None => vec![0; RECORD_BYTES],
        };
        let own_tag = credentials::hmac(self.key, &[&question[..], &tag, &record].concat());
        stream.write_all(&[&MAGIC[..], &record, &own_tag].concat())
    }

    fn is_tag_of(&self, tag: &[u8], data: &[u8]) -> bool {
        Hmac::<Sha256>::new_from_slice(self.key)
            .is_ok_and(|mac| mac.chain_update(data).verify_slice(tag).is_ok())
    }
}

/// Reads a message with `N` bytes between the magic and the HMAC, and returns these bytes and the HMAC.
fn receive<const N: usize>(stream: &mut TcpStream) -> io::Result<([u8; N], [u8; TAG_BYTES])> {
    let mut magic = [0; MAGIC.len()];
    stream.read_exact(&mut magic)?;
    if magic != *MAGIC {
        return Err(ErrorKind::InvalidData.into());
    }
    let mut message = ([0; N], [0; TAG_BYTES]);
    stream.read_exact(&mut message.0)?;
    stream.read_exact(&mut message.1)?;
    Ok(message)
}
