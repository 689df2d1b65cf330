//! A small blocking client of the admin API, with one connection per request.
//!
//! Invariants: a truncated answer is an error. Every step has a timeout. The secret key is never sent.

mod redirect;

use crate::client_stream::{self, ClientStream};
use crate::credentials::{Credentials, Origin};
use crate::http_response::{Response, ResponseReader};
use crate::sigv4;
use buckets_admin_api::{
    ACTIVITY_PATH, AFTER_PARAMETER, Activity, AdminError, BATCH_JOBS_PATH, BUCKETS_PATH, BYTES_PARAMETER,
    BatchJob, BatchRequest, BucketUsage, COMPRESSION_PATH, Compression, CpuProfile, DEFAULT_ENCRYPTION_PATH,
    DISK_SPEED_PATH, DRAIN_PATH, DRY_RUN_PARAMETER, DiskSpeed, ETAGS_PATH, ETags, EVENT_TARGETS_PATH,
    EventTarget, FILTER_PARAMETER, FORMER_MASTER_KEYS_PATH, IDENTITIES_PATH, INFO_PATH, IdentityRequest,
    LiveRequests, LogWarning, NETWORK_SPEED_PATH, NODE_PARAMETER, NetworkSpeed, PROFILE_PATH, Quota,
    RENEW_SECRETS_PATH, REPLACE_DEPLOYMENT_KEY_PATH, REQUEST_PARAMETER, REQUESTS_PATH, RenewedSecrets,
    ReplacedDeploymentKey, SCRUB_PATH, SECONDS_PARAMETER, SLOW_REQUESTS_PATH, ScrubChange, ScrubChanged,
    ServerInfo, SessionCredentials, SlowRequest, StopCheck, TOPOLOGY_FILE_PATH, TOPOLOGY_PATH,
    TopologyChange, TopologyMoves, TraceFilter, USAGE_HISTORY_PATH, UsageSample, VERIFY_PATH, VerifyRequest,
    WARNINGS_PATH,
};
use buckets_ring::TopologyJson;
use redirect::Redirects;
use rustls::ClientConfig;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::io::{self, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use time::OffsetDateTime;

/// The port of `https://host`.
const HTTPS_PORT: u16 = 443;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);
/// For server-side copies, which may be large: the server sends something every ten seconds, the first time after twenty.
const COPY_TIMEOUT: Duration = Duration::from_secs(60);
/// Before each repetition of a request about identities.
const SLOW_DOWN_PAUSES: [Duration; 3] =
    [Duration::from_millis(20), Duration::from_millis(200), Duration::from_secs(1)];
/// Longest body of an answer, in bytes.
const ANSWER_BYTES_MAX: usize = 64 << 20;

/// One server and the credentials for it.
#[derive(Clone, Debug)]
pub struct AdminClient {
    /// `host:port`, or `host` with the default port of HTTPS, for the signature.
    authority: String,
    /// `host:port`, for the connection.
    address: String,
    /// Set for HTTPS.
    tls: Option<Arc<ClientConfig>>,
    credentials: Credentials,
    /// Set for temporary credentials.
    session_token: Option<String>,
    /// Where the credentials come from, for the error if they are refused.
    origin: Option<String>,
    region: String,
    answer_timeout: Duration,
    /// Set if redirects are followed.
    redirects: Option<Arc<Redirects>>,
}

#[derive(Debug, thiserror::Error)]
pub enum AdminClientError {
    #[error("`{0}` is not an endpoint; write http://host:port or https://host:port")]
    Endpoint(String),
    #[error("{0}")]
    Ca(String),
    /// A request was not sent, because the server lacks what it needs.
    #[error("{0}")]
    Unsuitable(String),
    #[error(
        "no HTTPS connection to {authority}: {error}; {}",
        match error.to_string().contains("InvalidContentType") {
            true => "the server seems to speak HTTP there",
            false => "if its certificate is signed by a CA of your own, name that with --ca",
        }
    )]
    Tls { authority: String, error: io::Error },
    #[error(
        "cannot connect to {authority}: {error}{}",
        match error.kind() {
            io::ErrorKind::ConnectionRefused => "; is the server running, and is this its port?",
            _ => "",
        }
    )]
    Connect { authority: String, error: io::Error },
    #[error(
        "no response from {authority}: {error}{}",
        match error.kind() {
            io::ErrorKind::ConnectionReset => "; is this the port between nodes? That for S3 is usually 9000",
            _ => "",
        }
    )]
    Exchange { authority: String, error: io::Error },
    /// The answer is not HTTP, truncated, or not the expected JSON.
    #[error("the response of {authority} is not valid: {what}")]
    Answer { authority: String, what: String },
    #[error("{} ({status} {code} from {authority})", message.trim_end_matches('.'))]
    Refused { authority: String, status: u16, code: String, message: String },
}

impl AdminClientError {
    /// Whether the same request may succeed later. Nobody knows whether a write has taken effect.
    pub(crate) fn is_temporary(&self) -> bool {
        match self {
            AdminClientError::Refused { status, code, .. } => {
                matches!(*status, 409 | 429 | 500 | 502..) || code == "RequestTimeout"
            }
            _ => true,
        }
    }
}

impl AdminClient {
    /// A client for `http://host:port`, `host:port`, or `https://host` with the CAs that this machine trusts.
    pub fn new(
        endpoint: &str,
        credentials: Credentials,
        region: &str,
    ) -> Result<AdminClient, AdminClientError> {
        AdminClient::with_ca(endpoint, credentials, region, None)
    }

    /// The same, but HTTPS trusts only the CAs in this PEM file, if there is one.
    pub fn with_ca(
        endpoint: &str,
        credentials: Credentials,
        region: &str,
        ca: Option<&Path>,
    ) -> Result<AdminClient, AdminClientError> {
        let invalid = || AdminClientError::Endpoint(endpoint.to_owned());
        let (is_https, rest) = match endpoint.split_once("://") {
            Some(("http", rest)) => (false, rest),
            Some(("https", rest)) => (true, rest),
            Some(_) => return Err(invalid()),
            None => (false, endpoint),
        };
        let authority = rest.strip_suffix('/').unwrap_or(rest);
        let address = address(authority, is_https.then_some(HTTPS_PORT)).ok_or_else(invalid)?;
        let tls =
            is_https.then(|| client_stream::tls_config(ca)).transpose().map_err(AdminClientError::Ca)?;
        let (authority, region) = (authority.to_owned(), region.to_owned());
        Ok(AdminClient {
            authority,
            address,
            tls,
            credentials,
            session_token: None,
            origin: None,
            region,
            answer_timeout: ANSWER_TIMEOUT,
            redirects: None,
        })
    }

    /// The credentials that sign the requests.
    pub(crate) fn credentials(&self) -> &Credentials {
        &self.credentials
    }

    /// `host:port`
    pub(crate) fn address(&self) -> &str {
        &self.address
    }

    /// The same client, whose credentials are temporary if there is a token.
    pub(crate) fn with_session_token(self, session_token: Option<String>) -> AdminClient {
        AdminClient { session_token, ..self }
    }

    /// The same client, whose errors say where the credentials come from.
    pub fn with_origin(self, origin: &Origin) -> AdminClient {
        AdminClient { origin: Some(origin.to_string()), ..self }
    }

    /// A client for the same server, whose requests are those of the root user of another account.
    pub(crate) fn as_root_of(&self, account: &str) -> Result<AdminClient, AdminClientError> {
        let request = IdentityRequest::AssumeRoot { account: account.to_owned() };
        let SessionCredentials { access_key, secret_key, session_token } = self.identities(&request)?;
        let credentials = Credentials { access_key, secret_key };
        Ok(AdminClient { credentials, session_token: Some(session_token), ..self.clone() })
    }

    /// The same client, which waits for this long for each part of an answer.
    pub(crate) fn with_answer_timeout(self, answer_timeout: Duration) -> AdminClient {
        AdminClient { answer_timeout, ..self }
    }

    /// The state of the deployment.
    pub fn info(&self) -> Result<ServerInfo, AdminClientError> {
        self.ask("GET", INFO_PATH, &[], b"")
    }

    /// What clients ask for.
    pub fn activity(&self) -> Result<Activity, AdminClientError> {
        self.ask("GET", ACTIVITY_PATH, &[], b"")
    }

    /// The background workers of one node or of all.
    pub fn workers(&self, node: Option<&str>) -> Result<buckets_admin_api::Workers, AdminClientError> {
        self.ask(
            "GET",
            buckets_admin_api::WORKERS_PATH,
            node.map(|node| (NODE_PARAMETER, node)).as_slice(),
            b"",
        )
    }

    /// The requests of clients since a position that a filter wants.
    pub fn live_requests(&self, after: &str, filter: &TraceFilter) -> Result<LiveRequests, AdminClientError> {
        let filter = String::from_utf8(to_json(filter)).unwrap_or_default();
        let query = [(AFTER_PARAMETER, after), (FILTER_PARAMETER, filter.as_str())];
        self.ask("GET", REQUESTS_PATH, &query, b"")
    }

    /// All batch jobs, the oldest one first.
    pub fn batch_jobs(&self) -> Result<Vec<BatchJob>, AdminClientError> {
        self.ask("GET", BATCH_JOBS_PATH, &[], b"")
    }

    /// Starts, pauses, resumes or cancels a batch job.
    pub fn change_batch_job(&self, request: &BatchRequest) -> Result<BatchJob, AdminClientError> {
        self.ask("POST", BATCH_JOBS_PATH, &[], &to_json(request))
    }

    /// Starts, pauses or resumes the scrubs of all disks.
    pub fn change_scrubs(&self, change: ScrubChange) -> Result<ScrubChanged, AdminClientError> {
        self.ask("POST", SCRUB_PATH, &[], &to_json(&change))
    }

    /// The slow requests that the nodes remember, or the one with this id.
    pub fn slow_requests(&self, id: Option<&str>) -> Result<Vec<SlowRequest>, AdminClientError> {
        let query = id.map(|id| (REQUEST_PARAMETER, id));
        self.ask("GET", SLOW_REQUESTS_PATH, query.as_slice(), b"")
    }

    /// The newest warnings in the logs of all nodes.
    pub fn warnings(&self) -> Result<Vec<LogWarning>, AdminClientError> {
        self.ask("GET", WARNINGS_PATH, &[], b"")
    }

    /// The targets that notification rules can name.
    pub fn event_targets(&self) -> Result<Vec<EventTarget>, AdminClientError> {
        self.ask("GET", EVENT_TARGETS_PATH, &[], b"")
    }

    /// Measures all disks, each of which writes at most so many bytes.
    pub fn measure_disks(&self, bytes: u64) -> Result<Vec<DiskSpeed>, AdminClientError> {
        let bytes = bytes.to_string();
        self.ask("POST", DISK_SPEED_PATH, &[(BYTES_PARAMETER, &bytes)], b"")
    }

    /// Measures the network between the nodes; empty if there is only one.
    pub fn measure_network(&self) -> Result<Vec<NetworkSpeed>, AdminClientError> {
        self.ask("POST", NETWORK_SPEED_PATH, &[], b"")
    }

    /// Samples for some seconds what the CPUs of a node do. `None`: the node that answers.
    pub fn profile(&self, node: Option<&str>, seconds: u64) -> Result<CpuProfile, AdminClientError> {
        // Naming the functions can take a minute on a busy node.
        let answer_timeout = 2 * self.answer_timeout + Duration::from_secs(seconds);
        let (client, seconds) = (AdminClient { answer_timeout, ..self.clone() }, seconds.to_string());
        let mut query = vec![(SECONDS_PARAMETER, seconds.as_str())];
        query.extend(node.map(|node| (NODE_PARAMETER, node)));
        client.ask("POST", PROFILE_PATH, &query, b"")
    }

    /// The metrics of the node, which it shows to everybody.
    pub fn metrics(&self) -> Result<String, AdminClientError> {
        let head = format!("GET /metrics HTTP/1.1\r\nhost: {}\r\nconnection: close\r\n\r\n", self.authority);
        let Response { status, body, .. } = self.exchange(head.as_bytes())?;
        match status {
            200 => Ok(String::from_utf8_lossy(&body).into_owned()),
            _ => Err(self.refusal(status, &body)),
        }
    }

    /// One step of a verification. The answer depends on the request.
    pub fn verify<T: DeserializeOwned>(&self, request: &VerifyRequest) -> Result<T, AdminClientError> {
        self.ask("POST", VERIFY_PATH, &[], &to_json(request))
    }

    /// The buckets, with what they hold.
    pub fn buckets(&self) -> Result<Vec<BucketUsage>, AdminClientError> {
        self.ask("GET", BUCKETS_PATH, &[], b"")
    }

    /// What a bucket held in the past; `None`: all buckets together.
    pub fn usage_history(&self, bucket: Option<&str>) -> Result<Vec<UsageSample>, AdminClientError> {
        let query: Vec<(&str, &str)> = bucket.map(|bucket| ("bucket", bucket)).into_iter().collect();
        self.ask("GET", USAGE_HISTORY_PATH, &query, b"")
    }

    /// Replaces the quota of a bucket.
    pub fn set_quota(&self, bucket: &str, quota: &Quota) -> Result<(), AdminClientError> {
        self.send("POST", BUCKETS_PATH, &[("bucket", bucket)], &to_json(quota)).map(drop)
    }

    /// Says which new objects of a bucket are compressed.
    pub fn set_compression(&self, bucket: &str, compression: &Compression) -> Result<(), AdminClientError> {
        self.send("POST", COMPRESSION_PATH, &[("bucket", bucket)], &to_json(compression)).map(drop)
    }

    /// Says what the ETags of new objects of a bucket are made of.
    pub fn set_etags(&self, bucket: &str, etags: ETags) -> Result<(), AdminClientError> {
        self.send("POST", ETAGS_PATH, &[("bucket", bucket)], &to_json(&etags)).map(drop)
    }

    /// Whether new objects are also encrypted in buckets without a default encryption.
    pub fn encrypts_by_default(&self) -> Result<bool, AdminClientError> {
        self.ask("GET", DEFAULT_ENCRYPTION_PATH, &[], b"")
    }

    /// Says whether new objects are also encrypted in buckets without a default encryption.
    pub fn encrypt_by_default(&self, is_on: bool) -> Result<(), AdminClientError> {
        self.send(if is_on { "POST" } else { "DELETE" }, DEFAULT_ENCRYPTION_PATH, &[], b"").map(drop)
    }

    /// Sends a request about identities.
    pub fn identities<T: DeserializeOwned>(&self, request: &IdentityRequest) -> Result<T, AdminClientError> {
        let answer = self.send_identity_request(request)?;
        serde_json::from_slice(&answer).map_err(|error| self.answer(error.to_string()))
    }

    /// The same for requests without an answer.
    pub fn change_identities(&self, request: &IdentityRequest) -> Result<(), AdminClientError> {
        self.send_identity_request(request).map(drop)
    }

    /// Repeats the request after `SlowDown`, which changes nothing: the server also answers so if the sender's own record has changed
    /// meanwhile. After other errors, nobody knows whether the change was made.
    fn send_identity_request(&self, request: &IdentityRequest) -> Result<Vec<u8>, AdminClientError> {
        let body = to_json(request);
        for pause in SLOW_DOWN_PAUSES {
            match self.send("POST", IDENTITIES_PATH, &[], &body) {
                Err(AdminClientError::Refused { code, .. }) if code == "SlowDown" => {
                    std::thread::sleep(pause)
                }
                answer => return answer,
            }
        }
        self.send("POST", IDENTITIES_PATH, &[], &body)
    }

    /// Whether a node may be stopped.
    pub fn stop_check(&self, node: &str) -> Result<StopCheck, AdminClientError> {
        self.ask("GET", DRAIN_PATH, &[(NODE_PARAMETER, node)], b"")
    }

    /// Makes a node hand over its partitions. It leads nothing until [`AdminClient::undrain`] or its next start.
    pub fn drain(&self, node: &str) -> Result<(), AdminClientError> {
        self.send("POST", DRAIN_PATH, &[(NODE_PARAMETER, node)], b"").map(drop)
    }

    /// Ends the draining of a node.
    pub fn undrain(&self, node: &str) -> Result<(), AdminClientError> {
        self.send("DELETE", DRAIN_PATH, &[(NODE_PARAMETER, node)], b"").map(drop)
    }

    /// What has yet to move between disks.
    pub fn moves(&self) -> Result<TopologyMoves, AdminClientError> {
        self.ask("GET", TOPOLOGY_PATH, &[], b"")
    }

    pub fn topology(&self) -> Result<TopologyJson, AdminClientError> {
        let file = self.send("GET", TOPOLOGY_FILE_PATH, &[], b"")?;
        TopologyJson::parse(&file).map_err(|error| self.answer(error.to_string()))
    }

    /// Changes the topology, or with `is_dry_run` only returns what that would move.
    pub fn change_topology(
        &self,
        change: &TopologyChange,
        is_dry_run: bool,
    ) -> Result<TopologyMoves, AdminClientError> {
        let dry_run = [(DRY_RUN_PARAMETER, "true")];
        self.ask("POST", TOPOLOGY_PATH, if is_dry_run { &dry_run } else { &[] }, &to_json(change))
    }

    /// Encrypts what is stored with the current secret of the cluster file.
    pub fn renew_secrets(&self) -> Result<RenewedSecrets, AdminClientError> {
        self.ask("POST", RENEW_SECRETS_PATH, &[], b"")
    }

    /// Replaces the key that encrypts the data keys of new objects.
    pub fn replace_deployment_key(&self) -> Result<ReplacedDeploymentKey, AdminClientError> {
        self.ask("POST", REPLACE_DEPLOYMENT_KEY_PATH, &[], b"")
    }

    /// Removes the master keys that were replaced.
    pub fn drop_former_master_keys(&self) -> Result<(), AdminClientError> {
        self.send("DELETE", FORMER_MASTER_KEYS_PATH, &[], b"").map(drop)
    }

    /// Sends a request like [`Self::send`], and reads its answer as JSON.
    fn ask<T: DeserializeOwned>(
        &self,
        method: &str,
        path: &str,
        query: &[(&str, &str)],
        body: &[u8],
    ) -> Result<T, AdminClientError> {
        let answer = self.send(method, path, query, body)?;
        serde_json::from_slice(&answer).map_err(|error| self.answer(error.to_string()))
    }

    /// The error for an answer that is not as expected.
    pub(crate) fn answer(&self, what: String) -> AdminClientError {
        AdminClientError::Answer { authority: self.authority.clone(), what }
    }

    /// Sends a signed request, which may also be an S3 request, and returns the body of a 2xx answer. `path` is escaped already.
    pub fn send(
        &self,
        method: &str,
        path: &str,
        query: &[(&str, &str)],
        body: &[u8],
    ) -> Result<Vec<u8>, AdminClientError> {
        self.send_with(method, path, query, &[], body)
    }

    /// The same with further headers.
    pub(crate) fn send_with(
        &self,
        method: &str,
        path: &str,
        query: &[(&str, &str)],
        headers: &[(&str, &str)],
        body: &[u8],
    ) -> Result<Vec<u8>, AdminClientError> {
        let sent = self.follow(path, |client, path| {
            let (host, mut headers) = (&client.authority, client.with_token(headers));
            let request = sigv4::Request { method, host, path, query, headers: &headers, body };
            let signed =
                sigv4::sign(&request, &client.credentials, &client.region, OffsetDateTime::now_utc());
            headers.extend([("content-type", "application/json"), ("connection", "close")]);
            let head = client.head(method, &signed, &headers, body.len() as u64);
            client.exchange(&[&head[..], body].concat())
        });
        sent.map(|response| response.body)
    }

    fn with_token<'h>(&'h self, headers: &[(&'h str, &'h str)]) -> Vec<(&'h str, &'h str)> {
        let token = self.session_token.as_deref().map(|token| ("x-amz-security-token", token));
        headers.iter().copied().chain(token).collect()
    }

    /// The same for requests that copy or complete objects, which can take long.
    pub(crate) fn send_long(
        &self,
        method: &str,
        path: &str,
        query: &[(&str, &str)],
        headers: &[(&str, &str)],
        body: &[u8],
    ) -> Result<Vec<u8>, AdminClientError> {
        let client = AdminClient { answer_timeout: COPY_TIMEOUT, ..self.clone() };
        let answer = client.send_with(method, path, query, headers, body)?;
        // The server sends status 200 before it has finished, so that an error may follow.
        match answer.windows(7).any(|bytes| bytes == b"<Error>") {
            true => Err(self.refusal(200, &answer)),
            false => Ok(answer),
        }
    }

    /// The head of a request on a connection for many. Its body is not signed. `path` is escaped already.
    pub(crate) fn head_of_unsigned_body(
        &self,
        method: &str,
        path: &str,
        query: &[(&str, &str)],
        headers: &[(&str, &str)],
        body_bytes: u64,
    ) -> Vec<u8> {
        let headers = &self.with_token(headers);
        let request = sigv4::Request { method, host: &self.authority, path, query, headers, body: b"" };
        let signed = sigv4::sign_head(&request, &self.credentials, &self.region, OffsetDateTime::now_utc());
        self.head(method, &signed, headers, body_bytes)
    }

    fn head(
        &self,
        method: &str,
        signed: &sigv4::Signed,
        headers: &[(&str, &str)],
        body_bytes: u64,
    ) -> Vec<u8> {
        let mut head = format!(
            "{method} {} HTTP/1.1\r\nhost: {}\r\ncontent-length: {body_bytes}\r\n",
            signed.target, self.authority
        );
        let added = signed.headers.iter().map(|(name, value)| (*name, value.as_str()));
        for (name, value) in added.chain(headers.iter().copied()) {
            head.push_str(&format!("{name}: {value}\r\n"));
        }
        head.push_str("\r\n");
        head.into_bytes()
    }

    /// A connection with timeouts.
    pub(crate) fn open_stream(&self) -> Result<ClientStream, AdminClientError> {
        let stream = self
            .connect()
            .map_err(|error| AdminClientError::Connect { authority: self.authority.clone(), error })?;
        let prepare = || {
            stream.set_nodelay(true)?;
            stream.set_read_timeout(Some(self.answer_timeout))?;
            stream.set_write_timeout(Some(self.answer_timeout))
        };
        prepare().map_err(|error| self.broken(error))?;
        let Some(config) = &self.tls else { return Ok(ClientStream::Plain(stream)) };
        let host = self.address.rsplit_once(':').map_or(self.address.as_str(), |(host, _)| host);
        let secured = ClientStream::with_tls(stream, host.trim_matches(['[', ']']), config);
        secured.and_then(|mut stream| stream.handshake().map(|()| stream)).map_err(|error| {
            AdminClientError::Tls { authority: self.authority.clone(), error: self.explained(error) }
        })
    }

    pub(crate) fn broken(&self, error: io::Error) -> AdminClientError {
        AdminClientError::Exchange { authority: self.authority.clone(), error: self.explained(error) }
    }

    /// After a timeout, the system says that a resource is temporarily unavailable.
    fn explained(&self, error: io::Error) -> io::Error {
        match error.kind() {
            io::ErrorKind::WouldBlock => {
                let waited = format!("nothing was received for {} s", self.answer_timeout.as_secs());
                io::Error::new(io::ErrorKind::TimedOut, waited)
            }
            _ => error,
        }
    }

    pub(crate) fn refusal(&self, status: u16, body: &[u8]) -> AdminClientError {
        let AdminError { code, mut message } =
            serde_json::from_slice(body).unwrap_or_else(|_| s3_error(body));
        if let Some(origin) = &self.origin
            && matches!(code.as_str(), "InvalidAccessKeyId" | "SignatureDoesNotMatch")
        {
            message.push_str(&format!(" (the credentials were taken from {origin})"));
        }
        AdminClientError::Refused { authority: self.authority.clone(), status, code, message }
    }

    /// Sends a request on a new connection, and returns the response whatever its status is.
    fn exchange(&self, request: &[u8]) -> Result<Response, AdminClientError> {
        let mut stream = self.open_stream()?;
        stream.write_all(request).map_err(|error| self.broken(error))?;
        read_response(&mut stream, request.starts_with(b"HEAD ")).map_err(|error| match error.kind() {
            io::ErrorKind::InvalidData => self.answer(error.to_string()),
            _ => self.broken(error),
        })
    }

    fn connect(&self) -> io::Result<TcpStream> {
        let mut last = io::Error::new(io::ErrorKind::NotFound, "the host name has no address");
        for address in self.address.to_socket_addrs()? {
            match TcpStream::connect_timeout(&address, CONNECT_TIMEOUT) {
                Ok(stream) => return Ok(stream),
                Err(error) => last = error,
            }
        }
        Err(last)
    }
}

/// `host:port`; `None` if `authority` is not valid, or if it has no port and there is no default.
fn address(authority: &str, default_port: Option<u16>) -> Option<String> {
    let is_valid = |b: u8| b.is_ascii_alphanumeric() || b".-_:[]".contains(&b);
    let port = authority.rsplit_once(':').filter(|_| !authority.ends_with(']'));
    match port.map(|(_, port)| port.parse::<u16>()) {
        _ if authority.is_empty() || !authority.bytes().all(is_valid) => None,
        Some(Ok(1..)) => Some(authority.to_owned()),
        Some(_) => None,
        None => default_port.map(|port| format!("{authority}:{port}")),
    }
}

fn to_json(request: &impl Serialize) -> Vec<u8> {
    let Ok(json) = serde_json::to_vec(request) else { unreachable!("every request can be written as JSON") };
    json
}

/// Status and body of a complete answer.
pub(crate) fn read_answer(mut raw: &[u8]) -> Result<(u16, Vec<u8>), String> {
    let Response { status, body, .. } = read_response(&mut raw, false).map_err(|error| error.to_string())?;
    Ok((status, body))
}

fn read_response(stream: &mut impl Read, is_to_head: bool) -> io::Result<Response> {
    let mut reader = ResponseReader::new();
    let response = reader.head(stream, is_to_head)?;
    Ok(Response { body: reader.body(stream, ANSWER_BYTES_MAX)?, ..response })
}

/// Code and message of an S3 error in XML, which is the answer to a wrong signature. Missing elements get defaults.
fn s3_error(body: &[u8]) -> AdminError {
    let reason = match body.is_empty() {
        true => "the server gave no reason",
        false => "this is not the answer of an S3 server; check the address",
    };
    AdminError {
        code: element(body, "Code").unwrap_or_else(|| "UnknownError".to_owned()),
        message: element(body, "Message").unwrap_or_else(|| reason.to_owned()),
    }
}

/// The text of the first element with this name, which has no elements inside.
pub(crate) fn element(document: &[u8], name: &str) -> Option<String> {
    let text = String::from_utf8_lossy(document);
    let (_, rest) = text.split_once(&format!("<{name}>"))?;
    rest.split_once(&format!("</{name}>")).map(|(content, _)| content.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture;
    use std::net::TcpListener;
    use std::sync::mpsc::Receiver;

    fn credentials() -> Credentials {
        Credentials { access_key: "root".to_owned(), secret_key: "root-secret".to_owned() }
    }

    /// A client of a server for one request, and that request.
    fn serve(answer: &str) -> (AdminClient, Receiver<String>) {
        let (endpoint, request) = fixture::serve(vec![answer.to_owned()]);
        (AdminClient::new(&endpoint, credentials(), "us-east-1").unwrap(), request)
    }

    fn users(client: &AdminClient) -> Result<serde_json::Value, AdminClientError> {
        client.identities(&IdentityRequest::ListUsers { account: None })
    }

    #[test]
    fn a_signed_request_gets_its_answer() {
        let (client, request) = serve(
            "HTTP/1.1 200 OK\r\ncontent-length: 63\r\n\r\n\
             {\"users\":[{\"accessKey\":\"alice\",\"createdUnixMs\":1700000000000}]}",
        );
        let result = users(&client);
        let request = request.recv().unwrap();
        assert!(
            request.starts_with("POST /buckets/admin/v1/identities HTTP/1.1\r\nhost: 127.0.0.1:"),
            "{request}"
        );
        assert!(request.contains("authorization: AWS4-HMAC-SHA256 Credential=root/"), "{request}");
        assert!(!request.contains("root-secret"));
        assert_eq!(result.unwrap()["users"][0]["accessKey"], "alice");
    }

    #[test]
    fn a_change_of_identities_is_only_repeated_after_slow_down() {
        for (code, is_repeated) in [("SlowDown", true), ("ServiceUnavailable", false)] {
            let error = serde_json::json!({ "code": code, "message": "" });
            let refusal = format!("HTTP/1.1 503 Service Unavailable\r\n\r\n{error}");
            let (endpoint, _) = fixture::serve(vec![refusal, "HTTP/1.1 204 No Content\r\n\r\n".to_owned()]);
            let client = AdminClient::new(&endpoint, credentials(), "us-east-1").unwrap();
            let request = IdentityRequest::RemoveKey { access_key: "key".to_owned() };
            assert_eq!(client.change_identities(&request).is_ok(), is_repeated, "{code}");
        }
    }

    #[test]
    fn bodies_end_by_length_by_chunks_or_with_the_connection() {
        for answer in [
            "HTTP/1.1 200 OK\r\ncontent-length: 12\r\n\r\n{\"users\":[]}",
            "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n5\r\n{\"use\r\n7\r\nrs\":[]}\r\n0\r\n\r\n",
            "HTTP/1.1 200 OK\r\n\r\n{\"users\":[]}",
        ] {
            let (client, _) = serve(answer);
            assert_eq!(users(&client).unwrap(), serde_json::json!({ "users": [] }));
        }
    }

    #[test]
    fn a_truncated_answer_is_an_error() {
        for answer in [
            "",
            "HTTP/1.1 200",
            "HTTP/1.1 200 OK\r\ncontent-length: 13\r\n\r\n{\"users\":[]}",
            "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n5\r\n{\"use\r\n7\r\nrs\":[]}\r\n",
            "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\nc\r\n{\"users\":[",
        ] {
            let (client, _) = serve(answer);
            assert!(matches!(users(&client), Err(AdminClientError::Answer { .. })), "{answer}");
        }
    }

    /// A server that closes its TLS connection without saying so, as some do.
    #[test]
    fn an_answer_over_tls_is_complete_if_it_says_its_length() {
        let [made, other] =
            [(); 2].map(|()| rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap());
        let directory = tempfile::tempdir().unwrap();
        let (ca, other_ca) = (directory.path().join("ca.pem"), directory.path().join("other.pem"));
        std::fs::write(&ca, made.cert.pem()).unwrap();
        std::fs::write(&other_ca, other.cert.pem()).unwrap();
        let certificate = (made.cert.pem(), made.signing_key.serialize_pem());
        let served =
            buckets_tls::ServedCertificates::new(&[(certificate.0.as_bytes(), certificate.1.as_bytes())]);
        let config = served.unwrap().config();
        let ask = |answer: &'static str, ca: &Path| {
            let listener = TcpListener::bind("127.0.0.1:0").unwrap();
            let endpoint = format!("https://localhost:{}", listener.local_addr().unwrap().port());
            let connection = rustls::ServerConnection::new(config.clone()).unwrap();
            let server = std::thread::spawn(move || {
                let mut stream = rustls::StreamOwned::new(connection, listener.accept().unwrap().0);
                // Fails if the client does not trust the certificate.
                if stream.read(&mut [0; 4096]).is_ok_and(|bytes| bytes > 0) {
                    stream.write_all(answer.as_bytes()).unwrap();
                }
            });
            let client = AdminClient::with_ca(&endpoint, credentials(), "us-east-1", Some(ca)).unwrap();
            let result = client.metrics();
            server.join().unwrap();
            result
        };
        let complete = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nup";
        assert_eq!(ask(complete, &ca).unwrap(), "up");
        assert!(matches!(ask("HTTP/1.1 200 OK\r\n\r\nup", &ca), Err(AdminClientError::Exchange { .. })));
        let refused = ask(complete, &other_ca).unwrap_err();
        assert!(refused.to_string().contains("--ca"), "{refused}");
    }

    #[test]
    fn errors_are_parsed_from_json_and_xml() {
        for answer in [
            "HTTP/1.1 403 Forbidden\r\ncontent-length: 44\r\n\r\n{\"code\":\"AccessDenied\",\"message\":\"not root\"}",
            "HTTP/1.1 403 Forbidden\r\n\r\n<Error><Code>AccessDenied</Code><Message>not root</Message></Error>",
            // MinIO's admin protocol.
            "HTTP/1.1 403 Forbidden\r\n\r\n{\"Code\":\"AccessDenied\",\"Message\":\"not root\",\"RequestId\":\"1\"}",
        ] {
            let (client, _) = serve(answer);
            let error = client.info().unwrap_err();
            assert!(error.to_string().starts_with("not root (403 AccessDenied from 127.0.0.1:"), "{error}");
        }
        let (client, _) = serve("HTTP/1.1 404 Not Found\r\n\r\n<html>nginx</html>");
        let error = client.info().unwrap_err().to_string();
        assert!(
            error.starts_with("this is not the answer of an S3 server; check the address (404 "),
            "{error}"
        );
    }

    #[test]
    fn a_refused_connection_has_a_hint() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let endpoint = listener.local_addr().unwrap().to_string();
        drop(listener);
        let client = AdminClient::new(&endpoint, credentials(), "us-east-1").unwrap();
        assert!(client.info().unwrap_err().to_string().contains("is this its port?"));
    }

    #[test]
    fn a_server_that_does_not_answer_is_no_unavailable_resource() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let endpoint = listener.local_addr().unwrap().to_string();
        let client = AdminClient::new(&endpoint, credentials(), "us-east-1").unwrap();
        let error = client.with_answer_timeout(Duration::from_millis(50)).info().unwrap_err().to_string();
        assert!(error.ends_with(": nothing was received for 0 s"), "{error}");
    }

    #[test]
    fn endpoints_are_urls_with_a_port_or_https() {
        for (good, address) in [
            ("http://node1:9000", "node1:9000"),
            ("http://node1:9000/", "node1:9000"),
            ("127.0.0.1:9000", "127.0.0.1:9000"),
            ("http://[::1]:9000", "[::1]:9000"),
            ("https://node1:9443", "node1:9443"),
            ("https://minio.example.com/", "minio.example.com:443"),
            ("https://[::1]", "[::1]:443"),
        ] {
            assert_eq!(AdminClient::new(good, credentials(), "r").unwrap().address, address);
        }
        for bad in ["http://node1", "node1:0", "http://node1:9000/path", "", "https://", "ftp://a:1", "a b:1"]
        {
            assert!(AdminClient::new(bad, credentials(), "r").is_err(), "{bad}");
        }
    }
}
