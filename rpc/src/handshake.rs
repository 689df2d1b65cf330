//! The handshake: both sides agree on a protocol version, and prove to each other that they have the
//! deployment's secret.
//!
//! What must hold:
//! - Until a peer has authenticated itself, only the small frames shown below are read from it, each of at
//!   most [`HANDSHAKE_BYTES_MAX`] bytes.
//! - Neither side reveals the secret. The connecting side sends its proof first, so an unauthenticated client
//!   gets nothing from which it could guess the secret offline.
//! - A proof covers every byte of hello and welcome (versions, deployment, nodes, cores, both random numbers)
//!   and the role of the side that sends it. So a proof is invalid in another connection, in the other
//!   direction, and under another version.
//! - Nodes with different initial topologies refuse each other, because each node derives the numbering of
//!   disks and Raft groups from its topology.
//! - Consecutive versions are compatible: the highest version that both sides support is used. Fields that a
//!   newer version adds to hello or welcome follow the fields shown here, and are covered by the proofs.
//! - No version below the deployment's format level is used, because a node that supports only such versions
//!   could not read the stored data.
//!
//! ```text
//! connecting side                               accepting side
//!   hello   versions, deployment, topology, nodes, cores, random number  ->
//!   <-  welcome   version, cores, deployment, topology, node, random number
//!   proof   HMAC(secret, "initiator" + transcript)  ->
//!   <-  accepted   HMAC(secret, "acceptor" + transcript + the other proof)
//!   <-  verdict   on the connecting process, with an HMAC; only if hello and welcome have start ids
//! ```
//! Either side may send a refusal with a reason instead of its next frame. The reason is unauthenticated, and
//! is only a hint for the operator.

use crate::limits::HANDSHAKE_BYTES_MAX;
use crate::process::{StartId, Verdict};
use crate::secrets::SharedSecrets;
use crate::session::{Secret, Session, whole};
use buckets_ring::id::DeploymentId;
use buckets_ring::topology::{LEVEL_NEWEST, LEVEL_OLDEST};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use ring::{digest, hmac};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};
use subtle::ConstantTimeEq;
use xxhash_rust::xxh3::xxh3_64;

/// The protocol versions that this build supports.
pub const VERSIONS: RangeInclusive<u16> = LEVEL_OLDEST..=LEVEL_NEWEST;
/// The length of each side's random nonce, in bytes.
pub const NONCE_BYTES: usize = 32;
/// The length of the header that precedes the body of a handshake frame, in bytes.
pub(crate) const HANDSHAKE_HEADER_BYTES: usize = 16;

const MAGIC: [u8; 4] = *b"BKTH";
const PROOF_BYTES: usize = 32;
const HELLO_BYTES: usize = 64 + NONCE_BYTES;
const WELCOME_BYTES: usize = 44 + NONCE_BYTES;
/// The flags of every welcome frame. Bit 0 tells version 0.4.0 that each core accepts messages for the node's
/// other cores.
const WELCOME_FLAGS: u8 = 1;
const _: () = assert!(HANDSHAKE_HEADER_BYTES + HELLO_BYTES <= HANDSHAKE_BYTES_MAX / 2);

/// The 16-byte id of a node. The engine normally derives it from a hash of the deployment's id and the node's
/// name.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeId(pub [u8; 16]);

impl NodeId {
    /// The wildcard node id. A hello frame with this id as its target accepts any node as the peer.
    const ANY: NodeId = NodeId([0; 16]);
}

impl std::fmt::Display for NodeId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl std::fmt::Debug for NodeId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{self}")
    }
}

/// The identity that this node presents in a handshake, and the secret with which it authenticates.
#[derive(Clone, Debug)]
pub struct Identity {
    /// The deployment.
    pub deployment: DeploymentId,
    /// A hash of the deployment's initial topology.
    pub topology: u64,
    /// This node.
    pub node: NodeId,
    /// The number of cores of this node.
    pub cores: u16,
    /// The deployment's secrets, which may be replaced at any time.
    pub secrets: SharedSecrets,
    /// The protocol versions that this node supports. Always [`VERSIONS`], except in tests.
    pub versions: RangeInclusive<u16>,
    /// The deployment's format level, as far as this node knows. It may increase at any time.
    pub level: Arc<AtomicU16>,
}

impl Identity {
    /// Returns the protocol versions that may currently be used. The range is empty if the deployment was
    /// upgraded beyond the newest version that this node supports.
    pub fn allowed_versions(&self) -> RangeInclusive<u16> {
        let level = self.level.load(Ordering::Acquire);
        level.max(*self.versions.start())..=*self.versions.end()
    }
}

/// The node and core that a connection is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Target {
    /// The node that must respond. `None` accepts any node of the deployment except the connecting node
    /// itself.
    pub node: Option<NodeId>,
    /// The core of the target node that should serve the connection.
    pub core: u16,
}

/// The other end of an authenticated connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Remote {
    /// The node.
    pub node: NodeId,
    /// The remote node's core at the other end of the connection.
    pub core: u16,
    /// The core of this node that the connection is for.
    pub for_core: u16,
    /// The number of cores of the remote node, or 0 if the remote node initiated the connection, because a
    /// hello does not include the number.
    pub cores: u16,
    /// The protocol version that was negotiated with the remote node.
    pub version: u16,
}

/// Why a handshake failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HandshakeError {
    /// Wrong magic.
    #[error("not a handshake of this protocol")]
    Garbage,
    /// A frame is longer than any handshake frame may be.
    #[error("a handshake frame of {0} bytes")]
    Oversized(usize),
    /// The checksum is wrong, or the frame is too short.
    #[error("a damaged handshake frame")]
    Damaged,
    /// A handshake frame arrived out of order.
    #[error("an unexpected handshake frame")]
    OutOfTurn,
    /// The versions of the two sides do not overlap.
    #[error(
        "one of the two nodes runs an older version than the other node or the deployment needs; install the newer version there, and restart it"
    )]
    Version,
    /// The peer belongs to another deployment.
    #[error("the peer belongs to another deployment")]
    WrongDeployment,
    /// The peer was set up with a different initial topology.
    #[error(
        "the peer has another topology: its cluster file names other disks, another order of disks or \
         another `ec`; all nodes need the same disks, order and `ec`"
    )]
    OtherTopology,
    /// A node other than the expected one responds at this address.
    #[error("another node answers at this address")]
    WrongNode,
    /// The node has connected to itself, or its own frames were reflected back to it.
    #[error("this node has connected to itself")]
    Reflected,
    /// The node has no such core.
    #[error("the node has no core of that number")]
    NoSuchCore,
    /// The peer's proof is wrong: it has a different secret, or there is a man in the middle.
    #[error("the two nodes do not have the same secret: compare `secret` in their cluster files")]
    WrongSecret,
    /// The peer currently accepts no more connections.
    #[error("too many connections")]
    Busy,
    /// The time limit passed.
    #[error("the handshake took too long")]
    Late,
    /// The connection was closed during the handshake.
    #[error("the connection was closed during the handshake")]
    Ended,
    /// One node uses TLS and the other does not.
    #[error(
        "one of the two nodes uses TLS and the other does not: all nodes need the same cluster file, with https or with http"
    )]
    TlsMismatch,
    /// One of the sides refused the other's certificate.
    #[error("a certificate was not accepted")]
    Certificate,
    /// TLS failed for another reason.
    #[error("TLS failed")]
    Tls,
}

/// All handshake errors with their names in metrics. An error's index in this array is its code in a refusal
/// frame.
const ERRORS: [(HandshakeError, &str); 17] = [
    (HandshakeError::Garbage, "garbage"),
    (HandshakeError::Oversized(0), "oversized"),
    (HandshakeError::Damaged, "damaged"),
    (HandshakeError::OutOfTurn, "out_of_turn"),
    (HandshakeError::Version, "version"),
    (HandshakeError::WrongDeployment, "wrong_deployment"),
    (HandshakeError::WrongNode, "wrong_node"),
    (HandshakeError::Reflected, "reflected"),
    (HandshakeError::NoSuchCore, "no_such_core"),
    (HandshakeError::WrongSecret, "wrong_secret"),
    (HandshakeError::Busy, "busy"),
    (HandshakeError::Late, "late"),
    (HandshakeError::Ended, "ended"),
    (HandshakeError::TlsMismatch, "tls_mismatch"),
    (HandshakeError::Certificate, "certificate"),
    (HandshakeError::Tls, "tls"),
    (HandshakeError::OtherTopology, "other_topology"),
];

impl HandshakeError {
    /// The number of error kinds.
    pub const KINDS: usize = ERRORS.len();

    /// Returns the index of this error's kind, for use in arrays of counters.
    pub fn kind(self) -> usize {
        let same = |other: &HandshakeError| std::mem::discriminant(other) == std::mem::discriminant(&self);
        ERRORS.iter().position(|(other, _)| same(other)).unwrap_or(0)
    }

    /// The name of a kind in metrics.
    pub fn kind_name(kind: usize) -> &'static str {
        ERRORS[kind].1
    }

    /// Builds the refusal frame that reports this error to the peer.
    pub fn refusal(self) -> Bytes {
        encode_frame(Step::Refused, &[self.kind() as u8])
    }

    fn from_refusal(body: &[u8]) -> HandshakeError {
        let kind = body.first().map_or(0, |kind| usize::from(*kind));
        ERRORS.get(kind).map_or(HandshakeError::Garbage, |(error, _)| *error)
    }
}

/// The frames of the handshake.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
enum Step {
    Hello = 1,
    Welcome = 2,
    Proof = 3,
    Accepted = 4,
    Refused = 5,
    Verdict = 6,
}

/// A whole frame of the handshake.
#[derive(Clone, Debug)]
pub struct HandshakeFrame {
    step: Step,
    whole: Bytes,
}

impl HandshakeFrame {
    /// Decodes the frame at the front of `input`, and returns it with its length. Returns `None` if the frame
    /// is incomplete.
    ///
    /// ```text
    ///  0  magic "BKTH"                    4
    ///  4  step                            1   1 hello, 2 welcome, 3 proof, 4 accepted, 5 refused, 6 verdict
    ///  5  reserved (0)                    1
    ///  6  body length                     2
    ///  8  checksum of bytes 0..8 and body 8   XXH3-64, against damage only
    /// 16  body
    /// ```
    pub fn decode(input: &[u8]) -> Result<Option<(HandshakeFrame, usize)>, HandshakeError> {
        let seen = input.len().min(MAGIC.len());
        if input[..seen] != MAGIC[..seen] {
            return Err(HandshakeError::Garbage);
        }
        let Some((header, rest)) = input.split_first_chunk::<HANDSHAKE_HEADER_BYTES>() else {
            return Ok(None);
        };
        let body_bytes = usize::from(u16::from_le_bytes([header[6], header[7]]));
        let bytes = HANDSHAKE_HEADER_BYTES + body_bytes;
        if bytes > HANDSHAKE_BYTES_MAX {
            return Err(HandshakeError::Oversized(bytes));
        }
        if rest.len() < body_bytes {
            return Ok(None);
        }
        if header[8..] != checksum(&header[..8], &rest[..body_bytes]) {
            return Err(HandshakeError::Damaged);
        }
        let step = match header[4] {
            1 => Step::Hello,
            2 => Step::Welcome,
            3 => Step::Proof,
            4 => Step::Accepted,
            5 => Step::Refused,
            6 => Step::Verdict,
            _ => return Err(HandshakeError::OutOfTurn),
        };
        Ok(Some((HandshakeFrame { step, whole: Bytes::copy_from_slice(&input[..bytes]) }, bytes)))
    }

    /// Returns how many bytes `input` must contain before [`HandshakeFrame::decode`] is worth calling again:
    /// the length of the header, or of the whole frame once the header is complete.
    pub fn bytes_needed(input: &[u8]) -> usize {
        match input.first_chunk::<HANDSHAKE_HEADER_BYTES>() {
            None => HANDSHAKE_HEADER_BYTES,
            Some(header) => {
                let body_bytes = usize::from(u16::from_le_bytes([header[6], header[7]]));
                (HANDSHAKE_HEADER_BYTES + body_bytes).min(HANDSHAKE_BYTES_MAX)
            }
        }
    }

    /// Returns true if `input` starts with the magic of a handshake frame.
    pub fn begins(input: &[u8]) -> bool {
        input.starts_with(&MAGIC)
    }

    /// Returns true if this frame is the peer's refusal of the connection.
    pub fn is_refusal(&self) -> bool {
        self.step == Step::Refused
    }

    fn body(&self) -> &[u8] {
        &self.whole[HANDSHAKE_HEADER_BYTES..]
    }
}

fn encode_frame(step: Step, body: &[u8]) -> Bytes {
    assert!(HANDSHAKE_HEADER_BYTES + body.len() <= HANDSHAKE_BYTES_MAX);
    let mut out = BytesMut::with_capacity(HANDSHAKE_HEADER_BYTES + body.len());
    out.put_slice(&MAGIC);
    out.put_u8(step as u8);
    out.put_u8(0);
    out.put_u16_le(body.len() as u16);
    let checksum = checksum(&out, body);
    out.put_slice(&checksum);
    out.put_slice(body);
    out.freeze()
}

fn checksum(header: &[u8], body: &[u8]) -> [u8; 8] {
    let mut covered = [0; HANDSHAKE_BYTES_MAX];
    let (first, rest) = covered.split_at_mut(header.len());
    first.copy_from_slice(header);
    rest[..body.len()].copy_from_slice(body);
    xxh3_64(&covered[..header.len() + body.len()]).to_le_bytes()
}

/// The first frame of the connecting side.
///
/// ```text
///  0  lowest version   2
///  2  highest version  2
///  4  deployment      16
/// 20  own node        16
/// 36  wanted node     16   (zeroes: any)
/// 52  own core         2
/// 54  wanted core      2
/// 56  topology         8   (a hash)
/// 64  random number   32
/// 96  start id         8   (the hello of a gateway ends before it)
/// ```
struct Hello {
    versions: RangeInclusive<u16>,
    deployment: DeploymentId,
    node: NodeId,
    wanted: NodeId,
    core: u16,
    wanted_core: u16,
    topology: u64,
    nonce: [u8; NONCE_BYTES],
    start: Option<StartId>,
}

impl Hello {
    fn encode(&self) -> Bytes {
        let mut body = BytesMut::with_capacity(HELLO_BYTES + size_of::<StartId>());
        body.put_u16_le(*self.versions.start());
        body.put_u16_le(*self.versions.end());
        body.put_slice(self.deployment.as_bytes());
        body.put_slice(&self.node.0);
        body.put_slice(&self.wanted.0);
        body.put_u16_le(self.core);
        body.put_u16_le(self.wanted_core);
        body.put_u64_le(self.topology);
        body.put_slice(&self.nonce);
        put_start(&mut body, self.start);
        encode_frame(Step::Hello, &body)
    }

    /// Decodes the body of a hello frame, and ignores any fields that a newer version has appended.
    fn decode(mut body: &[u8]) -> Result<Hello, HandshakeError> {
        if body.len() < HELLO_BYTES {
            return Err(HandshakeError::Damaged);
        }
        let versions = body.get_u16_le()..=body.get_u16_le();
        let deployment = DeploymentId::from_bytes(array(&mut body));
        let node = NodeId(array(&mut body));
        let wanted = NodeId(array(&mut body));
        let core = body.get_u16_le();
        let wanted_core = body.get_u16_le();
        let topology = body.get_u64_le();
        let nonce = array(&mut body);
        Ok(Hello {
            versions,
            deployment,
            node,
            wanted,
            core,
            wanted_core,
            topology,
            nonce,
            start: get_start(body),
        })
    }
}

/// The response of the accepting side.
///
/// ```text
///  0  version to speak  2
///  2  cores             2
///  4  deployment       16
/// 20  node             16
/// 36  topology          8   (a hash)
/// 44  random number    32
/// 76  flags             1
/// 77  start id          8   (optional)
/// ```
struct Welcome {
    version: u16,
    cores: u16,
    deployment: DeploymentId,
    node: NodeId,
    topology: u64,
    nonce: [u8; NONCE_BYTES],
    start: Option<StartId>,
}

impl Welcome {
    fn encode(&self) -> Bytes {
        let mut body = BytesMut::with_capacity(WELCOME_BYTES + 1 + size_of::<StartId>());
        body.put_u16_le(self.version);
        body.put_u16_le(self.cores);
        body.put_slice(self.deployment.as_bytes());
        body.put_slice(&self.node.0);
        body.put_u64_le(self.topology);
        body.put_slice(&self.nonce);
        body.put_u8(WELCOME_FLAGS);
        put_start(&mut body, self.start);
        encode_frame(Step::Welcome, &body)
    }

    fn decode(mut body: &[u8]) -> Result<Welcome, HandshakeError> {
        if body.len() < WELCOME_BYTES {
            return Err(HandshakeError::Damaged);
        }
        Ok(Welcome {
            version: body.get_u16_le(),
            cores: body.get_u16_le(),
            deployment: DeploymentId::from_bytes(array(&mut body)),
            node: NodeId(array(&mut body)),
            topology: body.get_u64_le(),
            nonce: array(&mut body),
            start: body.get(1..).and_then(get_start),
        })
    }
}

fn put_start(body: &mut BytesMut, start: Option<StartId>) {
    if let Some(start) = start {
        body.put_u64_le(start.get());
    }
}

fn get_start(rest: &[u8]) -> Option<StartId> {
    StartId::new(u64::from_le_bytes(*rest.first_chunk()?))
}

fn array<const N: usize>(body: &mut &[u8]) -> [u8; N] {
    let mut array = [0; N];
    body.copy_to_slice(&mut array);
    array
}

/// The next step of a handshake after a frame from the peer was processed.
#[derive(Debug)]
pub enum Progress {
    /// Send this frame, and wait for the peer's next frame.
    Send(Bytes),
    /// The handshake is complete: the two sides have authenticated each other.
    Done {
        /// A final frame to send before the connection is used, if there is one.
        send: Option<Bytes>,
        /// The keys of the connection.
        session: Box<Session>,
        /// The identity of the other end of the connection.
        remote: Remote,
    },
}

/// One side of a handshake.
#[derive(Debug)]
pub struct Handshake {
    identity: Arc<Identity>,
    state: State,
    own_start: Option<StartId>,
    peer_start: Option<StartId>,
}

#[derive(Debug)]
enum State {
    AwaitsWelcome { hello: Bytes, nonce: [u8; NONCE_BYTES], target: Target, core: u16 },
    AwaitsAcceptance { transcript: [u8; 32], secret: Secret, proof: [u8; PROOF_BYTES], remote: Remote },
    AwaitsHello { nonce: [u8; NONCE_BYTES] },
    AwaitsProof { transcript: [u8; 32], remote: Remote },
    AwaitsVerdict { transcript: [u8; 32], secret: Secret },
    Over,
}

impl Handshake {
    /// Starts the connecting side of a handshake on `core`, and returns it with the first frame to send.
    /// `own_start` is the random id that this process chose at startup. `nonce` must be random.
    pub fn initiate(
        identity: Arc<Identity>,
        own_start: Option<StartId>,
        core: u16,
        target: Target,
        nonce: [u8; NONCE_BYTES],
    ) -> (Handshake, Bytes) {
        let hello = Hello {
            versions: identity.allowed_versions(),
            deployment: identity.deployment,
            node: identity.node,
            wanted: target.node.unwrap_or(NodeId::ANY),
            core,
            wanted_core: target.core,
            topology: identity.topology,
            nonce,
            start: own_start,
        }
        .encode();
        let state = State::AwaitsWelcome { hello: hello.clone(), nonce, target, core };
        (Handshake { identity, state, own_start, peer_start: None }, hello)
    }

    /// Starts the accepting side of a handshake. `own_start` is the random id that this process chose at
    /// startup. `nonce` must be random.
    pub fn accept(
        identity: Arc<Identity>,
        own_start: Option<StartId>,
        nonce: [u8; NONCE_BYTES],
    ) -> Handshake {
        let state = State::AwaitsHello { nonce };
        Handshake { identity, state, own_start, peer_start: None }
    }

    /// Returns the random id that the peer's process chose at startup. The id is authenticated only once the
    /// handshake is done.
    pub fn peer_start(&self) -> Option<StartId> {
        self.peer_start
    }

    /// Whether the handshake is done and a verdict frame follows, in which the accepting side admits or
    /// refuses the connecting process.
    pub fn awaits_verdict(&self) -> bool {
        matches!(self.state, State::AwaitsVerdict { .. })
    }

    /// Builds the frame in which the accepting side sends its verdict. Returns `None` if the peer does not
    /// expect a verdict.
    pub fn verdict_frame(&self, verdict: Verdict) -> Option<Bytes> {
        let State::AwaitsVerdict { transcript, secret } = &self.state else { return None };
        let proof = verdict_proof(secret, transcript, verdict as u8);
        Some(encode_frame(Step::Verdict, &[&[verdict as u8][..], &proof[..]].concat()))
    }

    /// Verifies and decodes the accepting side's verdict frame. Called on the connecting side.
    pub fn read_verdict(&self, frame: &HandshakeFrame) -> Result<Verdict, HandshakeError> {
        let (State::AwaitsVerdict { transcript, secret }, Step::Verdict) = (&self.state, frame.step) else {
            return Err(HandshakeError::OutOfTurn);
        };
        let (verdict, proof) = frame.body().split_first().ok_or(HandshakeError::Damaged)?;
        if bool::from(proof.ct_eq(&verdict_proof(secret, transcript, *verdict))) {
            Ok(Verdict::from_byte(*verdict))
        } else {
            Err(HandshakeError::WrongSecret)
        }
    }

    fn state_when_done(&self, secret: &Secret, transcript: [u8; 32]) -> State {
        match self.own_start.and(self.peer_start) {
            Some(_) => State::AwaitsVerdict { transcript, secret: secret.clone() },
            None => State::Over,
        }
    }

    /// Processes the peer's next frame. After an error, the handshake cannot continue.
    pub fn take(&mut self, frame: &HandshakeFrame) -> Result<Progress, HandshakeError> {
        if frame.step == Step::Refused {
            self.state = State::Over;
            return Err(HandshakeError::from_refusal(frame.body()));
        }
        match (std::mem::replace(&mut self.state, State::Over), frame.step) {
            (State::AwaitsHello { nonce }, Step::Hello) => self.take_hello(frame, nonce),
            (State::AwaitsWelcome { hello, nonce, target, core }, Step::Welcome) => {
                self.take_welcome(frame, &hello, nonce, target, core)
            }
            (State::AwaitsProof { transcript, remote }, Step::Proof) => {
                let secrets = self.identity.secrets.load();
                let mut proofs = secrets.iter().map(|secret| (secret, initiator_proof(secret, &transcript)));
                let Some((secret, proof)) = proofs.find(|(_, proof)| frame.body().ct_eq(proof).into()) else {
                    return Err(HandshakeError::WrongSecret);
                };
                let accepted = encode_frame(Step::Accepted, &acceptor_proof(secret, &transcript, &proof));
                let session = Session::new(secret, remote.version, &transcript, false);
                self.state = self.state_when_done(secret, transcript);
                Ok(Progress::Done { send: Some(accepted), session: Box::new(session), remote })
            }
            (State::AwaitsAcceptance { transcript, secret, proof, remote }, Step::Accepted) => {
                let expected = acceptor_proof(&secret, &transcript, &proof);
                if !bool::from(frame.body().ct_eq(&expected)) {
                    return Err(HandshakeError::WrongSecret);
                }
                let session = Session::new(&secret, remote.version, &transcript, true);
                self.state = self.state_when_done(&secret, transcript);
                Ok(Progress::Done { send: None, session: Box::new(session), remote })
            }
            _ => Err(HandshakeError::OutOfTurn),
        }
    }

    fn take_hello(
        &mut self,
        frame: &HandshakeFrame,
        nonce: [u8; NONCE_BYTES],
    ) -> Result<Progress, HandshakeError> {
        let own = &self.identity;
        let hello = Hello::decode(frame.body())?;
        let versions = own.allowed_versions();
        let version = *versions.end().min(hello.versions.end());
        if version < *versions.start().max(hello.versions.start()) {
            return Err(HandshakeError::Version);
        }
        if hello.deployment != own.deployment {
            return Err(HandshakeError::WrongDeployment);
        }
        if hello.topology != own.topology {
            return Err(HandshakeError::OtherTopology);
        }
        if hello.node == own.node || hello.nonce == nonce {
            return Err(HandshakeError::Reflected);
        }
        if hello.wanted != NodeId::ANY && hello.wanted != own.node {
            return Err(HandshakeError::WrongNode);
        }
        if hello.wanted_core >= own.cores {
            return Err(HandshakeError::NoSuchCore);
        }
        let Identity { cores, deployment, node, topology, .. } = **own;
        let start = self.own_start;
        let welcome = Welcome { version, cores, deployment, node, topology, nonce, start }.encode();
        self.peer_start = hello.start;
        let Hello { node, core, wanted_core: for_core, .. } = hello;
        let remote = Remote { node, core, for_core, cores: 0, version };
        self.state = State::AwaitsProof { transcript: transcript(&frame.whole, &welcome), remote };
        Ok(Progress::Send(welcome))
    }

    fn take_welcome(
        &mut self,
        frame: &HandshakeFrame,
        hello: &[u8],
        nonce: [u8; NONCE_BYTES],
        target: Target,
        core: u16,
    ) -> Result<Progress, HandshakeError> {
        let own = &self.identity;
        let welcome = Welcome::decode(frame.body())?;
        if !own.allowed_versions().contains(&welcome.version) {
            return Err(HandshakeError::Version);
        }
        if welcome.deployment != own.deployment {
            return Err(HandshakeError::WrongDeployment);
        }
        if welcome.topology != own.topology {
            return Err(HandshakeError::OtherTopology);
        }
        if welcome.node == own.node || welcome.nonce == nonce {
            return Err(HandshakeError::Reflected);
        }
        if target.node.is_some_and(|wanted| wanted != welcome.node) {
            return Err(HandshakeError::WrongNode);
        }
        if target.core >= welcome.cores {
            return Err(HandshakeError::NoSuchCore);
        }
        let transcript = transcript(hello, &frame.whole);
        let secret = own.secrets.load().current.clone();
        let proof = initiator_proof(&secret, &transcript);
        let Welcome { node, cores, version, .. } = welcome;
        self.peer_start = welcome.start;
        let remote = Remote { node, core: target.core, for_core: core, cores, version };
        self.state = State::AwaitsAcceptance { transcript, secret, proof, remote };
        Ok(Progress::Send(encode_frame(Step::Proof, &proof)))
    }
}

fn initiator_proof(secret: &Secret, transcript: &[u8; 32]) -> [u8; PROOF_BYTES] {
    prove(secret.mac(), b"buckets: initiator", &[transcript])
}

fn acceptor_proof(secret: &Secret, transcript: &[u8; 32], answered: &[u8; PROOF_BYTES]) -> [u8; PROOF_BYTES] {
    prove(secret.mac(), b"buckets: acceptor", &[transcript, answered])
}

fn verdict_proof(secret: &Secret, transcript: &[u8; 32], verdict: u8) -> [u8; PROOF_BYTES] {
    prove(secret.mac(), b"buckets: verdict", &[transcript, &[verdict]])
}

/// Hash of hello and welcome. Frames carry their lengths, so the concatenation is unambiguous.
fn transcript(hello: &[u8], welcome: &[u8]) -> [u8; 32] {
    let mut hash = digest::Context::new(&digest::SHA256);
    hash.update(hello);
    hash.update(welcome);
    let mut transcript = [0; 32];
    transcript.copy_from_slice(hash.finish().as_ref());
    transcript
}

fn prove(mut mac: hmac::Context, label: &[u8], parts: &[&[u8]]) -> [u8; PROOF_BYTES] {
    mac.update(label);
    parts.iter().for_each(|part| mac.update(part));
    whole(mac)
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::secrets::DeploymentSecrets;

    pub(crate) fn identity(node: u8) -> Identity {
        Identity {
            deployment: DeploymentId::from_bytes([9; 16]),
            topology: 7,
            node: NodeId([node; 16]),
            cores: 4,
            secrets: Secret::new(b"a secret of the deployment").unwrap().into(),
            versions: VERSIONS,
            level: Arc::default(),
        }
    }

    const TARGET: Target = Target { node: Some(NodeId([2; 16])), core: 3 };

    fn only(frame: &[u8]) -> HandshakeFrame {
        let (decoded, bytes) = HandshakeFrame::decode(frame).unwrap().unwrap();
        assert_eq!(bytes, frame.len());
        decoded
    }

    fn send(progress: Result<Progress, HandshakeError>) -> Result<Bytes, HandshakeError> {
        match progress? {
            Progress::Send(frame) => Ok(frame),
            Progress::Done { send, .. } => Ok(send.unwrap()),
        }
    }

    #[test]
    fn a_proved_verdict_follows_only_if_both_sides_have_a_start_id() {
        for starts in [[0, 0], [5, 0], [0, 6], [5, 6]] {
            let [own, other] = starts.map(StartId::new);
            let (mut here, hello) = Handshake::initiate(Arc::new(identity(1)), own, 1, TARGET, [1; 32]);
            let mut there = Handshake::accept(Arc::new(identity(2)), other, [2; 32]);
            let welcome = send(there.take(&only(&hello))).unwrap();
            let proof = send(here.take(&only(&welcome))).unwrap();
            let accepted = send(there.take(&only(&proof))).unwrap();
            here.take(&only(&accepted)).unwrap();
            assert_eq!([there.peer_start(), here.peer_start()], [own, other]);
            let frame = there.verdict_frame(Verdict::Duplicate);
            assert_eq!([here.awaits_verdict(), frame.is_some()], [starts == [5, 6]; 2]);
            let Some(frame) = frame else { continue };
            assert_eq!(here.read_verdict(&only(&frame)), Ok(Verdict::Duplicate));
            let mut changed = only(&frame).body().to_vec();
            changed[0] = Verdict::Superseded as u8;
            let changed = only(&encode_frame(Step::Verdict, &changed));
            assert_eq!(here.read_verdict(&changed), Err(HandshakeError::WrongSecret));
        }
    }

    type Both = (Session, Remote, Session, Remote);

    /// Runs a handshake between `here` and `there` to completion. `meddle` receives the number and the bytes
    /// of each frame, and may alter the frame in transit.
    fn talk(
        here: Identity,
        there: Identity,
        target: Target,
        meddle: impl Fn(usize, Bytes) -> Bytes,
    ) -> Result<Both, HandshakeError> {
        let (mut here, hello) = Handshake::initiate(Arc::new(here), None, 1, target, [1; 32]);
        let mut there = Handshake::accept(Arc::new(there), None, [2; 32]);
        let decode = |frame: Bytes| HandshakeFrame::decode(&frame)?.ok_or(HandshakeError::Ended);
        let welcome = send(there.take(&decode(meddle(0, hello))?.0))?;
        let proof = send(here.take(&decode(meddle(1, welcome))?.0))?;
        let Progress::Done { send: Some(accepted), session: theirs, remote: initiator } =
            there.take(&decode(meddle(2, proof))?.0)?
        else {
            return Err(HandshakeError::OutOfTurn);
        };
        let Progress::Done { send: None, session: ours, remote: acceptor } =
            here.take(&decode(meddle(3, accepted))?.0)?
        else {
            return Err(HandshakeError::OutOfTurn);
        };
        Ok((*ours, acceptor, *theirs, initiator))
    }

    fn as_it_is(_: usize, frame: Bytes) -> Bytes {
        frame
    }

    /// Returns the sessions of both ends of one connection, with the same keys on every call.
    pub(crate) fn sessions() -> (Session, Session) {
        let (here, _, there, _) = talk(identity(1), identity(2), TARGET, as_it_is).unwrap();
        (here, there)
    }

    #[test]
    fn both_sides_learn_who_is_there() {
        let (session, acceptor, _, initiator) = talk(identity(1), identity(2), TARGET, as_it_is).unwrap();
        assert_eq!(session.version, LEVEL_NEWEST);
        assert_eq!(
            acceptor,
            Remote { node: NodeId([2; 16]), core: 3, for_core: 1, cores: 4, version: LEVEL_NEWEST }
        );
        assert_eq!(
            initiator,
            Remote { node: NodeId([1; 16]), core: 1, for_core: 3, cores: 0, version: LEVEL_NEWEST }
        );
        let any = Target { node: None, core: 0 };
        assert!(talk(identity(1), identity(2), any, as_it_is).is_ok());
    }

    #[test]
    fn the_highest_common_version_is_spoken() {
        let speaking = |node, versions| Identity { versions, ..identity(node) };
        for (here, there, spoken) in
            [(1..=1, 1..=2, 1), (1..=2, 2..=3, 2), (2..=3, 1..=2, 2), (1..=3, 2..=3, 3)]
        {
            let outcome = talk(speaking(1, here), speaking(2, there), TARGET, as_it_is);
            assert_eq!(outcome.map(|both| (both.0.version, both.2.version)), Ok((spoken, spoken)));
        }
        let apart = talk(speaking(1, 1..=1), speaking(2, 2..=3), TARGET, as_it_is);
        assert_eq!(apart.map(drop), Err(HandshakeError::Version));
        #[expect(clippy::reversed_empty_ranges, reason = "what a broken peer may say")]
        let none = talk(speaking(1, 2..=1), speaking(2, 1..=3), TARGET, as_it_is);
        assert_eq!(none.map(drop), Err(HandshakeError::Version));
    }

    #[test]
    fn who_does_not_understand_the_deployments_level_is_refused_by_either_side() {
        let speaking = |node, versions, level: u16| Identity {
            versions,
            level: Arc::new(level.into()),
            ..identity(node)
        };
        for (older, newer, level, spoken) in [
            (1..=2, 2..=3, 2, Ok(2)),
            (1..=2, 2..=3, 3, Err(HandshakeError::Version)),
            (1..=3, 2..=3, 3, Ok(3)),
        ] {
            let version = |both: Both| both.0.version;
            let asks =
                talk(speaking(1, older.clone(), 0), speaking(2, newer.clone(), level), TARGET, as_it_is);
            assert_eq!(asks.map(version), spoken);
            let is_asked = talk(speaking(1, newer, level), speaking(2, older, 0), TARGET, as_it_is);
            assert_eq!(is_asked.map(version), spoken);
        }
        // The deployment's format level may increase after the hello was sent.
        let here = speaking(1, 1..=2, 0);
        let level = here.level.clone();
        let raised = talk(here, speaking(2, 1..=1, 0), TARGET, |_, frame| {
            level.store(2, Ordering::Release);
            frame
        });
        assert_eq!(raised.map(drop), Err(HandshakeError::Version));
        assert!(HandshakeError::Version.to_string().contains("install the newer version"));
    }

    #[test]
    fn strangers_are_refused_by_name() {
        let secrets = Secret::new(b"another secret of somebody").unwrap().into();
        let deployment = DeploymentId::from_bytes([8; 16]);
        let table = [
            (Identity { secrets, ..identity(1) }, TARGET, HandshakeError::WrongSecret),
            (Identity { deployment, ..identity(1) }, TARGET, HandshakeError::WrongDeployment),
            (Identity { topology: 8, ..identity(1) }, TARGET, HandshakeError::OtherTopology),
            (identity(2), TARGET, HandshakeError::Reflected),
            (identity(1), Target { node: Some(NodeId([3; 16])), core: 0 }, HandshakeError::WrongNode),
            (identity(1), Target { core: 4, ..TARGET }, HandshakeError::NoSuchCore),
        ];
        for (here, target, error) in table {
            assert_eq!(talk(here, identity(2), target, as_it_is).map(drop), Err(error));
        }
    }

    #[test]
    fn a_secret_is_replaced_while_nodes_talk() {
        let secret = |byte: u8| Secret::new(&[byte; 32]).unwrap();
        let with = |node, current, other: Option<u8>| Identity {
            secrets: DeploymentSecrets { other: other.map(secret), ..secret(current).into() }.into(),
            ..identity(node)
        };
        // The successive (current, other) secrets of a node during a rotation. Nodes in adjacent steps must
        // be able to authenticate each other.
        let steps = [(1, None), (1, Some(2)), (2, Some(1)), (2, None)];
        for (here, there) in steps.iter().zip(&steps[1..]) {
            for ((current, other), (current_there, other_there)) in [(here, there), (there, here)] {
                let here = with(1, *current, *other);
                let there = with(2, *current_there, *other_there);
                assert!(talk(here, there, TARGET, as_it_is).is_ok(), "{current} {other:?}");
            }
        }
        for (here, there) in [(1, 2), (2, 1)] {
            let apart = talk(with(1, here, None), with(2, there, None), TARGET, as_it_is);
            assert_eq!(apart.map(drop), Err(HandshakeError::WrongSecret));
        }
        // The secret may be replaced between two frames of a handshake.
        let here = with(1, 1, None);
        let secrets = here.secrets.clone();
        let replaced = talk(here, with(2, 1, None), TARGET, |number, frame| {
            if number == 2 {
                secrets.replace(secret(2).into());
            }
            frame
        });
        assert!(replaced.is_ok());
    }

    #[test]
    fn who_accepts_must_hold_the_secret_too() {
        // Simulate an acceptor that admits everyone regardless of their proof, but cannot produce a proof of
        // its own.
        let (mut here, hello) = Handshake::initiate(Arc::new(identity(1)), None, 1, TARGET, [1; 32]);
        let mut there = Handshake::accept(Arc::new(identity(2)), None, [2; 32]);
        let proof = send(here.take(&only(&send(there.take(&only(&hello))).unwrap()))).unwrap();
        // The initiator's own proof, reflected back as the acceptor's proof, must be rejected.
        let mirrored = encode_frame(Step::Accepted, only(&proof).body());
        assert_eq!(here.take(&only(&mirrored)).map(drop), Err(HandshakeError::WrongSecret));
    }

    #[test]
    fn a_recorded_handshake_cannot_be_played_again() {
        let (mut here, hello) = Handshake::initiate(Arc::new(identity(1)), None, 1, TARGET, [1; 32]);
        let mut there = Handshake::accept(Arc::new(identity(2)), None, [2; 32]);
        let proof = send(here.take(&only(&send(there.take(&only(&hello))).unwrap()))).unwrap();
        let mut later = Handshake::accept(Arc::new(identity(2)), None, [3; 32]);
        send(later.take(&only(&hello))).unwrap();
        assert_eq!(later.take(&only(&proof)).map(drop), Err(HandshakeError::WrongSecret));
    }

    #[test]
    fn whoever_changes_a_byte_on_the_way_ends_it() {
        let lengths = [HELLO_BYTES, WELCOME_BYTES + 1, PROOF_BYTES, PROOF_BYTES];
        for (number, body_bytes) in lengths.into_iter().enumerate() {
            for at in 0..body_bytes {
                let outcome = talk(identity(1), identity(2), TARGET, |frame_number, bytes| {
                    if frame_number != number {
                        return bytes;
                    }
                    // The altered frame is re-encoded with a valid checksum, as a deliberate attacker would
                    // do.
                    let original = only(&bytes);
                    let mut body = original.body().to_vec();
                    body[at] ^= 1;
                    encode_frame(original.step, &body)
                });
                assert!(outcome.is_err(), "frame {number}, byte {at}");
            }
        }
    }

    #[test]
    fn a_newer_hello_may_be_longer() {
        // Only the accepting side sees the longer hello, so the transcripts differ. The error must come from
        // the proof and not from decoding the hello.
        let outcome = talk(identity(1), identity(2), TARGET, |number, bytes| match number {
            0 => encode_frame(Step::Hello, &[only(&bytes).body(), b"more"].concat()),
            _ => bytes,
        });
        assert_eq!(outcome.map(drop), Err(HandshakeError::WrongSecret));
    }

    #[test]
    fn garbage_ends_at_its_first_byte_and_length_is_capped() {
        assert_eq!(HandshakeFrame::decode(b"G").map(drop), Err(HandshakeError::Garbage));
        assert!(HandshakeFrame::decode(b"").unwrap().is_none());
        let mut long = encode_frame(Step::Hello, &[]).to_vec();
        long[6..8].copy_from_slice(&u16::MAX.to_le_bytes());
        assert_eq!(HandshakeFrame::decode(&long).map(drop), Err(HandshakeError::Oversized(65_551)));
        let good = encode_frame(Step::Proof, &[7; 32]);
        for bit in 0..good.len() * 8 {
            let mut bad = good.to_vec();
            bad[bit / 8] ^= 1 << (bit % 8);
            assert!(!matches!(HandshakeFrame::decode(&bad), Ok(Some(_))), "bit {bit}");
        }
    }

    #[test]
    fn frames_out_of_turn_end_it() {
        let (mut here, hello) = Handshake::initiate(Arc::new(identity(1)), None, 1, TARGET, [1; 32]);
        assert_eq!(here.take(&only(&hello)).map(drop), Err(HandshakeError::OutOfTurn));
        assert_eq!(here.take(&only(&hello)).map(drop), Err(HandshakeError::OutOfTurn));
    }

    #[test]
    fn a_refusal_arrives_by_its_name() {
        for (error, name) in ERRORS {
            let (mut here, _) = Handshake::initiate(Arc::new(identity(1)), None, 1, TARGET, [1; 32]);
            assert_eq!(here.take(&only(&error.refusal())).map(drop), Err(error));
            assert_eq!(HandshakeError::kind_name(error.kind()), name);
        }
    }
}
