//! Runs the handshake over a channel.
//!
//! What must hold: no byte that follows the handshake is read here, so that the channel can be handed to
//! another core. At most [`HANDSHAKE_BYTES_MAX`] bytes are read for one frame.

use crate::channel::{Channel, ConnectError};
use buckets_env::Env;
use buckets_rpc::handshake::{Handshake, HandshakeError, HandshakeFrame, NONCE_BYTES, Progress, Remote};
use buckets_rpc::limits::HANDSHAKE_BYTES_MAX;
use buckets_rpc::process::Verdict;
use buckets_rpc::session::Session;
use bytes::Bytes;
use std::time::Duration;

/// The time limit for a handshake, including the TLS handshake. The wait for the peer's verdict after the
/// handshake has the same limit.
const TIMEOUT: Duration = Duration::from_secs(3);
/// Time limit for sending the peer a refusal.
const REFUSAL_TIMEOUT: Duration = Duration::from_millis(200);

/// Random bytes for a handshake.
pub(crate) fn nonce(env: &Env) -> [u8; NONCE_BYTES] {
    let mut nonce = [0; NONCE_BYTES];
    nonce.as_chunks_mut().0.fill_with(|| env.random_u64().to_le_bytes());
    nonce
}

/// The first byte of a TLS handshake record (RFC 8446, section 5.1).
const TLS_HANDSHAKE: u8 = 22;

/// Runs a handshake, starting by sending the frame `first` if there is one. If this side refuses the peer, it
/// sends the peer the reason.
pub(crate) async fn run_handshake(
    env: &Env,
    channel: &mut Channel,
    handshake: &mut Handshake,
    first: Option<Bytes>,
) -> Result<(Session, Remote), ConnectError> {
    let outcome = match env.timeout(TIMEOUT, exchange_frames(channel, handshake, first)).await {
        Some(Ok(done)) => return Ok(done),
        Some(Err(failure)) => failure,
        None => Failure::Local(HandshakeError::Late.into()),
    };
    match outcome {
        // A peer with another protocol would not understand a refusal.
        Failure::Local(refusal) if refusal.error == HandshakeError::Garbage => Err(refusal),
        Failure::Local(refusal) => {
            let _ = env.timeout(REFUSAL_TIMEOUT, channel.refuse(&refusal)).await;
            Err(refusal)
        }
        Failure::Remote(refusal) => Err(refusal),
    }
}

/// Reads the peer's verdict on this process (admitted or refused), which follows the handshake. Returns
/// `None` if the peer sends no verdict.
pub(crate) async fn read_verdict(
    env: &Env,
    channel: &mut Channel,
    handshake: &Handshake,
) -> Result<Option<Verdict>, ConnectError> {
    if !handshake.awaits_verdict() {
        return Ok(None);
    }
    match env.timeout(TIMEOUT, read_frame(channel)).await {
        Some(Ok(frame)) => Ok(Some(handshake.read_verdict(&frame)?)),
        Some(Err(Failure::Local(error) | Failure::Remote(error))) => Err(error),
        None => Err(HandshakeError::Late.into()),
    }
}

enum Failure {
    /// Detected by this side.
    Local(ConnectError),
    /// Reported by the peer, or the connection was closed.
    Remote(ConnectError),
}

async fn exchange_frames(
    channel: &mut Channel,
    handshake: &mut Handshake,
    first: Option<Bytes>,
) -> Result<(Session, Remote), Failure> {
    let ended = |_| Failure::Remote(HandshakeError::Ended.into());
    channel.secure().await.map_err(Failure::Local)?;
    if let Some(first) = first {
        channel.write_all(&first).await.map_err(ended)?;
    }
    loop {
        let frame = read_frame(channel).await?;
        let progress = handshake.take(&frame);
        match progress {
            Ok(Progress::Send(answer)) => channel.write_all(&answer).await.map_err(ended)?,
            Ok(Progress::Done { send, session, remote }) => {
                if let Some(last) = send {
                    channel.write_all(&last).await.map_err(ended)?;
                }
                return Ok((*session, remote));
            }
            Err(error) if frame.is_refusal() => return Err(Failure::Remote(error.into())),
            Err(error) => return Err(Failure::Local(error.into())),
        }
    }
}

async fn read_frame(channel: &mut Channel) -> Result<HandshakeFrame, Failure> {
    let mut buffer = [0; HANDSHAKE_BYTES_MAX];
    let mut filled = 0;
    loop {
        let needs = match HandshakeFrame::decode(&buffer[..filled]) {
            Ok(Some((frame, _))) => return Ok(frame),
            Ok(None) => HandshakeFrame::bytes_needed(&buffer[..filled]),
            Err(HandshakeError::Garbage) if buffer[0] == TLS_HANDSHAKE => {
                return Err(Failure::Local(HandshakeError::TlsMismatch.into()));
            }
            Err(error) => return Err(Failure::Local(error.into())),
        };
        match channel.read(&mut buffer[filled..needs]).await {
            Ok(0) => return Err(Failure::Remote(HandshakeError::Ended.into())),
            // A read error may be a certificate refusal: in TLS 1.3, the client receives the alert about its
            // own certificate only after its TLS handshake has finished.
            Err(error) => return Err(Failure::Remote(ConnectError::from_read(&error))),
            Ok(read) => filled += read,
        }
    }
}
