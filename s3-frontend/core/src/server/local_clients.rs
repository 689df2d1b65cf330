//! Serves the SFTP server of this process, which acts as an S3 client on its own threads.
//!
//! What must hold:
//! - The SFTP server's connections are socket pairs, and their requests are signed and authorized like all
//!   other requests. The connections carry the network address of the SFTP user on whose behalf they are
//!   opened, and count as encrypted.
//! - A login (`LocalClients::log_in`) must not be reachable through an S3 request from the network, because a
//!   login may return the secret key to a caller who does not know it.

use super::admission::sender_of;
use super::logs::{audit, refused_signatures};
use super::room::{self, Room};
use super::socket::transport::DetachedTransport;
use super::{Server, Shared};
use crate::protocol::s3::error::{Code, S3Result};
use buckets_env::{CoreSender, DetachedStream, SenderId};
use buckets_identity::Caller;
use futures::channel::oneshot;
use serde_json::{Value, json};
use std::io;
use std::net::SocketAddr;
use std::os::unix::net::UnixStream;
use std::rc::Rc;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};
use subtle::ConstantTimeEq;

/// The query parameter, as (name, value), that keeps a GetObject from being redirected to another node.
pub const NO_REDIRECT: (&str, &str) = super::op::redirect::MARK;
/// Maximum number of messages that may be queued for one core.
const MESSAGES_MAX: usize = 8192;

/// An attempt to log in with an access key.
struct Login {
    access_key: String,
    proof: Proof,
    client: SocketAddr,
}

pub enum Proof {
    /// A password, which must equal the secret key. If `may_be_of_directory` is set, an unknown access key
    /// results in `LoginDecision::AskDirectory` instead of a rejection, so that the login can be tried
    /// against the LDAP directory.
    Password { password: String, may_be_of_directory: bool },
    /// The token of the session that was obtained with an LDAP password.
    Session(String),
    /// The client has proved that it holds an SSH private key. `is_trusted` is true if the operator's files
    /// authorize that key for this access key.
    SshKey { fingerprint: String, is_trusted: bool },
}

pub enum LoginDecision {
    Accepted {
        secret_key: String,
        sender: SenderId,
    },
    AskDirectory,
    Refused,
    /// The node cannot decide at the moment.
    Unavailable,
}

enum Message {
    Connection(DetachedTransport),
    Login(Login, oneshot::Sender<LoginDecision>),
    Room { bucket: String, wanted_bytes: u64, reply: oneshot::Sender<io::Result<Vec<Room>>> },
}

/// A handle through which any thread can reach the S3 servers of all cores.
pub struct LocalClients {
    cores: Box<[OnceLock<CoreSender<Message>>]>,
    turn: AtomicUsize,
}

impl LocalClients {
    /// Creates the handle for a node with `cores` cores. Each core must call [`Server::serve_local_clients`].
    pub fn new(cores: usize) -> LocalClients {
        LocalClients { cores: (0..cores).map(|_| OnceLock::new()).collect(), turn: AtomicUsize::new(0) }
    }

    /// Opens a non-blocking connection to an S3 server, for requests on behalf of `client`.
    pub fn connect(&self, client: SocketAddr) -> io::Result<UnixStream> {
        let (ours, theirs) = UnixStream::pair()?;
        ours.set_nonblocking(true)?;
        theirs.set_nonblocking(true)?;
        self.send(Message::Connection(DetachedTransport::Local(
            DetachedStream::Real(theirs.into()),
            client,
        )))?;
        Ok(ours)
    }

    /// Asks one of the cores to verify and record a login.
    pub async fn log_in(
        &self,
        access_key: &str,
        proof: Proof,
        client: SocketAddr,
    ) -> io::Result<LoginDecision> {
        let login = Login { access_key: access_key.to_owned(), proof, client };
        let (reply, decision) = oneshot::channel();
        self.send(Message::Login(login, reply))?;
        decision.await.map_err(io::Error::other)
    }

    /// Queries one of the cores for the space that remains in the bucket's quotas and on the disks. Free disk
    /// space that far exceeds `wanted_bytes` may be underestimated. No permission is checked, so the numbers
    /// must not be shown to a client.
    pub async fn room(&self, bucket: &str, wanted_bytes: u64) -> io::Result<Vec<Room>> {
        let (reply, rooms) = oneshot::channel();
        self.send(Message::Room { bucket: bucket.to_owned(), wanted_bytes, reply })?;
        rooms.await.map_err(io::Error::other)?
    }

    fn send(&self, message: Message) -> io::Result<()> {
        let core = self.turn.fetch_add(1, Ordering::Relaxed) % self.cores.len();
        let queue = self.cores[core].get().ok_or(io::ErrorKind::NotConnected)?;
        queue.send(message).map_err(io::Error::other)
    }
}

impl Server {
    /// Serves this core's share of the local connections and logins. Call it on exactly one server per core.
    pub fn serve_local_clients(&self, clients: &LocalClients) {
        let (queue, messages) = self.shared.env.queue(MESSAGES_MAX);
        assert!(clients.cores[self.shared.core].set(queue).is_ok(), "a core serves local clients once");
        let server = self.clone();
        self.shared.env.spawn_as("requests", async move {
            loop {
                match messages.recv().await {
                    Message::Connection(stream) => server.start_connection(stream.attach(&server.shared.env)),
                    Message::Login(login, reply) => drop(reply.send(decide(&server.shared, &login))),
                    Message::Room { bucket, wanted_bytes, reply } => {
                        let shared = server.shared.clone();
                        server.shared.env.spawn_as("requests", async move {
                            let rooms = room::measure(&shared, &bucket, wanted_bytes).await;
                            drop(reply.send(rooms.map_err(|error| io::Error::other(error.to_string()))));
                        });
                    }
                }
            }
        });
    }
}

fn decide(shared: &Shared, login: &Login) -> LoginDecision {
    let verified = verify(shared, login);
    let is_unknown = verified.as_ref().is_err_and(|error| error.code == Code::InvalidAccessKeyId);
    if is_unknown && matches!(login.proof, Proof::Password { may_be_of_directory: true, .. }) {
        return LoginDecision::AskDirectory;
    }
    shared.counters().count_authentication(verified.as_ref().err());
    if let Some(log) = &shared.options.audit {
        let request_id = format!("{:016X}", shared.next_request_number());
        let outcome = verified.as_ref().map(|(caller, _)| &**caller);
        audit::log_login(log, shared.env.unix_millis(), &request_id, login.client, &details(login), outcome);
    }
    match verified {
        Ok((caller, secret_key)) => {
            LoginDecision::Accepted { secret_key, sender: sender_of(shared, Some(&*caller), None) }
        }
        Err(error) if error.code.status() == 503 => LoginDecision::Unavailable,
        Err(error) => {
            refused_signatures::log(&shared.refused_signatures, shared.env.now(), Some(login.client), &error);
            LoginDecision::Refused
        }
    }
}

/// Verifies a login, and returns the holder of the access key together with the secret key.
fn verify(shared: &Shared, login: &Login) -> S3Result<(Rc<Caller>, String)> {
    let unix_ms = shared.env.unix_millis();
    let token = match &login.proof {
        Proof::Session(token) => Some(token.as_str()),
        Proof::Password { .. } | Proof::SshKey { .. } => None,
    };
    let (caller, secret_key) = shared.access.callers.find(&login.access_key, token, unix_ms)?;
    let is_proven = match &login.proof {
        Proof::Password { password, .. } => password.as_bytes().ct_eq(secret_key.as_bytes()).into(),
        Proof::Session(token) => !token.is_empty(),
        Proof::SshKey { is_trusted, .. } => *is_trusted,
    };
    if !is_proven {
        return Err(Code::SignatureDoesNotMatch.with_detail("AWSAccessKeyId", login.access_key.as_str()));
    }
    shared.options.minio.check_root_access(&caller)?;
    caller.last_use.note(unix_ms);
    Ok((caller, secret_key))
}

fn details(login: &Login) -> Value {
    match &login.proof {
        Proof::Password { .. } => json!({ "method": "password" }),
        Proof::Session(_) => json!({ "method": "ldap" }),
        Proof::SshKey { fingerprint, .. } => json!({ "method": "publickey", "fingerprint": fingerprint }),
    }
}
