//! Clients that write, read and list through all nodes, and check every response.
//!
//! Invariants:
//! - Each client writes only its own keys, but reads the keys of all clients.
//! - A client that got an error avoids that node for a moment, as a client behind a load balancer would.

use super::history::{History, Page, Seen, Value, check_page};
use super::meter::{Action, Meter};
use buckets_client::{AdminClient, AdminClientError, Response, S3Connection, S3Request, retry};
use buckets_client_protocol::listing::{Entry, Listing};
use buckets_client_protocol::{PartList, element};
use buckets_tools_node::content::{Body, Content, Random, SizeRange};
use serde::Serialize;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

/// The bucket that holds all test objects.
const BUCKET: &str = "torture";
/// Number of keys that a client keeps overwriting.
const KEYS_PER_CLIENT: usize = 32;
/// On average, one in this many writes goes to a new key instead of overwriting an existing key. The existing
/// key is only read from then on, so that old data is exposed to many faults.
const KEPT_ONE_IN: u64 = 30;
/// Longest pause between two operations of a client. The pauses keep a run from wearing out disks.
const PAUSE_MAX_MS: u64 = 20;
/// For how long a client avoids a node after an error.
const AVOIDED: Duration = Duration::from_secs(1);
/// Pause after an error.
const ERROR_PAUSE: Duration = Duration::from_millis(50);
/// During the final read-back, reading an object is retried for at least this long before the object counts
/// as lost.
const ATTEMPTS_MIN: Duration = Duration::from_secs(2);
/// S3's minimum size for every part of a multipart upload except the last.
const PART_BYTES: u64 = 5 << 20;
/// Size of the probe objects that test whether each node accepts writes. Chosen to be too large to be stored
/// inline with the metadata.
const PROBE_BYTES: usize = 100 << 10;
/// Values of `max-keys` for listings, chosen so that some listings are truncated and others reach the last
/// key.
const PAGE_KEYS: [&str; 3] = ["3", "20", "1000"];

/// A detected loss: a response that contradicts earlier responses, a request that fails with a permanent
/// error, or an object that cannot be read back at the end.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Loss {
    pub object: String,
    pub what: String,
    pub node: String,
    /// Milliseconds since the `Workload` was created, shortly before the clients started.
    pub after_ms: u64,
}

/// State shared by all clients.
pub(super) struct Workload {
    nodes: Vec<AdminClient>,
    content: Content,
    seed: u64,
    started: Instant,
    /// The write history of every key, indexed by client and then by key number.
    histories: Vec<Mutex<Vec<History>>>,
    losses: Mutex<Vec<Loss>>,
    pub(super) meter: Meter,
    is_over: AtomicBool,
}

/// The outcome of reading all objects back.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ReadBack {
    pub(super) keys: u64,
    /// Whether all keys were read from every node.
    pub(super) is_complete: bool,
}

impl Workload {
    pub(super) fn new(nodes: Vec<AdminClient>, clients: usize, seed: u64) -> Workload {
        Workload {
            nodes,
            // The size range is unused, because each write chooses its own size.
            content: Content::new(BUCKET, seed, SizeRange { least: 0, most: 0 }),
            seed,
            started: Instant::now(),
            histories: (0..clients).map(|_| Mutex::default()).collect(),
            losses: Mutex::default(),
            meter: Meter::new(clients),
            is_over: AtomicBool::new(false),
        }
    }

    /// Creates the bucket, and waits until every node accepts writes.
    pub(super) fn prepare(&self, until: Instant) -> Result<(), AdminClientError> {
        // Retry, because the Raft leaders may not have been elected yet.
        retry_until(until, || self.nodes[0].send("PUT", &format!("/{BUCKET}"), &[], b""))?;
        retry_until(until, || self.write_through_all())
    }

    /// Writes an object through each node.
    pub(super) fn write_through_all(&self) -> Result<(), AdminClientError> {
        let body = vec![7; PROBE_BYTES];
        let mut nodes = self.nodes.iter().enumerate();
        nodes.try_for_each(|(node, client)| client.send("PUT", &probe(node), &[], &body).map(drop))
    }

    /// Reads and deletes the objects of [`Workload::write_through_all`], each through the node that wrote it.
    /// A failed request is retried until the deadline `until`, after which its error is returned.
    pub(super) fn read_and_delete_through_all(&self, until: Instant) -> Result<(), AdminClientError> {
        for (node, client) in self.nodes.iter().enumerate() {
            for method in ["GET", "DELETE"] {
                retry_until(until, || client.send(method, &probe(node), &[], b""))?;
            }
        }
        Ok(())
    }

    /// Runs one client until [`Workload::end`].
    pub(super) fn run(&self, client: usize) {
        let mut client = Client::new(self, client);
        while !self.is_over.load(Ordering::Relaxed) {
            client.one();
            let pause = client.random.below(PAUSE_MAX_MS);
            thread::sleep(Duration::from_millis(pause));
        }
    }

    pub(super) fn end(&self) {
        self.is_over.store(true, Ordering::Relaxed);
    }

    /// Reads and lists all keys of one client through every node. Failed requests are retried, because the
    /// cause may be temporary. A key that is still unreadable after the deadline `until` is reported as lost.
    /// Returns early if a request fails and `is_aborted` returns `true`.
    pub(super) fn read_back(&self, client: usize, until: Instant, is_aborted: impl Fn() -> bool) -> ReadBack {
        let mut client = Client::new(self, client);
        let own = client.number;
        let mut read = ReadBack::default();
        for node in 0..self.nodes.len() {
            client.only = Some(node);
            let keys = self.histories(own).len();
            for number in 0..=keys {
                let until = until.max(Instant::now() + ATTEMPTS_MIN);
                let is_listing = number == keys;
                while !(if is_listing {
                    client.list(own, 0, "1000")
                } else {
                    client.read(own, number, Part::All)
                }) {
                    if is_aborted() {
                        return read;
                    }
                    if Instant::now() >= until {
                        let object =
                            if is_listing { format!("{BUCKET}/{own:02}/") } else { client.key(own, number) };
                        client.report(&object, &format!("cannot be read: {}", client.last_error));
                        break;
                    }
                }
            }
            read.keys = keys as u64;
        }
        read.is_complete = true;
        read
    }

    pub(super) fn losses(&self) -> Vec<Loss> {
        self.losses.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(super) fn has_losses(&self) -> bool {
        !self.losses.lock().unwrap_or_else(PoisonError::into_inner).is_empty()
    }

    fn histories(&self, client: usize) -> MutexGuard<'_, Vec<History>> {
        self.histories[client].lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn retry_until<T>(
    until: Instant,
    request: impl FnMut() -> Result<T, AdminClientError>,
) -> Result<T, AdminClientError> {
    retry(std::iter::repeat(ERROR_PAUSE), |_| Instant::now() < until, request)
}

fn probe(node: usize) -> String {
    format!("/{BUCKET}/probe/{node}")
}

/// Which part of an object is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Part {
    All,
    /// A byte range, given as offset and maximum length.
    Range(u64, u64),
    Head,
}

struct Client<'a> {
    workload: &'a Workload,
    number: usize,
    random: Random,
    /// One connection to each node.
    connections: Vec<S3Connection<'a>>,
    avoided_until: Vec<Instant>,
    /// If set, requests go only to the node with this index.
    only: Option<usize>,
    /// Index of the node that received the last request.
    asked: usize,
    last_error: String,
    /// The numbers of the keys that this client currently overwrites.
    written: Vec<usize>,
}

impl<'a> Client<'a> {
    fn new(workload: &'a Workload, number: usize) -> Client<'a> {
        Client {
            workload,
            number,
            random: Random::new(workload.seed ^ ((number as u64 + 1) << 40)),
            connections: workload.nodes.iter().map(S3Connection::new).collect(),
            avoided_until: vec![Instant::now(); workload.nodes.len()],
            only: None,
            asked: 0,
            last_error: String::new(),
            written: Vec::new(),
        }
    }

    /// Performs one random operation.
    fn one(&mut self) {
        let owner = match self.random.below(3) {
            0 => self.random.below(self.workload.histories.len() as u64) as usize,
            _ => self.number,
        };
        let keys = self.workload.histories(owner).len() as u64;
        let action = self.random.below(100);
        if keys == 0 || action < 40 {
            if let Some(number) = self.key_to_write() {
                if action < 8 { self.delete(number) } else { self.put(number) }
            }
        } else if action < 95 {
            let number = self.random.below(keys) as usize;
            let part = match self.random.below(5) {
                0 => Part::Head,
                1 => {
                    let size = self.workload.histories(owner)[number].size();
                    Part::Range(self.random.below(size + 1), 1 + self.random.below(size + 1))
                }
                _ => Part::All,
            };
            self.read(owner, number, part);
        } else {
            let first = self.random.below(keys) as usize;
            let most = PAGE_KEYS[self.random.below(PAGE_KEYS.len() as u64) as usize];
            self.list(owner, first, most);
        }
    }

    /// Chooses the key for the next write, usually a random key from `written`. That entry of `written` is
    /// occasionally replaced with a new key, and always if an earlier write to the old key may still take
    /// effect. Returns `None` if the read that checks the outcome of such a write fails.
    fn key_to_write(&mut self) -> Option<usize> {
        let turn = self.random.below(KEYS_PER_CLIENT as u64) as usize;
        let is_kept = self.random.below(KEPT_ONE_IN) == 0;
        if let Some(number) = self.written.get(turn).copied()
            && !is_kept
        {
            let is_settled = |workload: &Workload| workload.histories(self.number)[number].is_settled();
            if is_settled(self.workload) {
                return Some(number);
            }
            if !self.read(self.number, number, Part::All) {
                return None;
            }
            if self.workload.histories(self.number)[number].is_settled() {
                return Some(number);
            }
        }
        let mut histories = self.workload.histories(self.number);
        histories.push(History::new());
        let number = histories.len() - 1;
        match self.written.get_mut(turn) {
            Some(written) => *written = number,
            None => self.written.push(number),
        }
        Some(number)
    }

    fn put(&mut self, number: usize) {
        let size = match self.random.below(1000) {
            0..5 => PART_BYTES + 1 + self.random.below(1 << 20),
            5..50 => self.random.below(2 << 20),
            50..400 => self.random.below(300 << 10),
            // About half of these bodies are small enough to be stored inline with the metadata, with the
            // default limit of 8 KiB.
            400..950 => self.random.below(16 << 10),
            _ => self.random.below(10),
        };
        let version = self.workload.histories(self.number)[number].next();
        let id = (self.number as u64) << 32 | number as u64;
        let body = self.workload.content.body_of(id, version as u32, size);
        let path = format!("/{}", self.key(self.number, number));
        if size > PART_BYTES {
            self.put_in_parts(number, &path, body);
            return;
        }
        let data = bytes(&self.workload.content, body, 0, size);
        self.write(number, Value::Object(body), |client| {
            client.send(
                Action::Write,
                size,
                &S3Request { method: "PUT", path: &path, body: &data, ..S3Request::default() },
            )
        });
    }

    fn delete(&mut self, number: usize) {
        let path = format!("/{}", self.key(self.number, number));
        self.write(number, Value::Absent, |client| {
            client.send(
                Action::Write,
                0,
                &S3Request { method: "DELETE", path: &path, ..S3Request::default() },
            )
        });
    }

    /// Writes an object as a multipart upload with two parts. Only the final request changes the object.
    fn put_in_parts(&mut self, number: usize, path: &str, body: Body) {
        let node = self.choose_node();
        let client = &self.workload.nodes[node];
        let began = Instant::now();
        let upload = match client.send("POST", path, &[("uploads", "")], b"") {
            Ok(answer) => element(&answer, "UploadId").unwrap_or_default(),
            Err(error) => return self.note_error(node, &error),
        };
        self.workload.meter.succeeded(self.number, Action::Prepare, 0, began);
        let mut parts = PartList::default();
        for (part, (from, to)) in [("1", (0, PART_BYTES)), ("2", (PART_BYTES, body.size))] {
            let data = bytes(&self.workload.content, body, from, to);
            let query = [("partNumber", part), ("uploadId", &upload)];
            let request = S3Request { method: "PUT", path, query: &query, body: &data, headers: &[] };
            let Ok(answer) = self.send(Action::Prepare, 0, &request) else {
                // Abort the upload, so that its parts do not remain. It does not matter if the abort fails.
                let _ = client.send("DELETE", path, &[("uploadId", &upload)], b"");
                return;
            };
            parts.push(answer.header("etag").unwrap_or_default());
        }
        let document = parts.document();
        self.write(number, Value::Object(body), |own| {
            let began = Instant::now();
            own.asked = node;
            match client.send("POST", path, &[("uploadId", &upload)], document.as_bytes()) {
                // CompleteMultipartUpload can report an error in the body of a 200 response, so success
                // requires an ETag.
                Ok(answer) if element(&answer, "ETag").is_some() => {
                    own.workload.meter.succeeded(own.number, Action::Write, body.size, began);
                    Ok(())
                }
                Ok(answer) => Err(client.refusal(500, &answer)),
                Err(error) => Err(error),
            }
            .inspect_err(|error| own.note_error(node, error))
        });
    }

    /// Sends a write and records its outcome.
    fn write<T>(
        &mut self,
        number: usize,
        value: Value,
        send: impl FnOnce(&mut Client<'a>) -> Result<T, AdminClientError>,
    ) {
        self.workload.histories(self.number)[number].begin(value);
        match send(self) {
            Ok(_) => self.workload.histories(self.number)[number].acknowledge(),
            // No connection could be established, so the server never received the write.
            Err(AdminClientError::Connect { .. }) => {
                self.workload.histories(self.number)[number].withdraw();
            }
            // After any other temporary error, the write may have taken effect or may still do so. It stays
            // pending.
            Err(error) if error.is_temporary() => {}
            Err(error) => {
                self.report(&self.key(self.number, number), &format!("cannot be written: {error}"));
            }
        }
    }

    /// Reads an object, which may belong to another client, and checks it. Returns `false` if the request
    /// failed with a temporary error.
    fn read(&mut self, owner: usize, number: usize, part: Part) -> bool {
        let since = self.workload.histories(owner)[number].certain();
        let key = self.key(owner, number);
        let path = format!("/{key}");
        let range = match part {
            Part::Range(from, count) => format!("bytes={from}-{}", from + count - 1),
            Part::All | Part::Head => String::new(),
        };
        let headers = [("range", range.as_str())];
        let request = S3Request {
            method: if part == Part::Head { "HEAD" } else { "GET" },
            path: &path,
            headers: if range.is_empty() { &[] } else { &headers },
            ..S3Request::default()
        };
        let answer = self.send(Action::Read, 0, &request);
        let seen = match (&answer, part) {
            (Ok(answer), Part::Head) => Seen::Size(answer.length),
            (Ok(answer), Part::All) => Seen::Bytes { from: 0, data: &answer.body, size: answer.length },
            (Ok(answer), Part::Range(from, count)) => {
                let size =
                    answer.header("content-range").and_then(|range| range.rsplit_once('/')?.1.parse().ok());
                let size = size.unwrap_or(answer.length);
                if answer.length != count.min(size.saturating_sub(from)) {
                    self.report(&key, &format!("has {} bytes in the range {range} of {size}", answer.length));
                    return true;
                }
                Seen::Bytes { from, data: &answer.body, size }
            }
            (Err(AdminClientError::Refused { status: 404, code, .. }), _) if code != "NoSuchBucket" => {
                Seen::Nothing
            }
            (Err(AdminClientError::Refused { status: 416, .. }), Part::Range(from, _)) => {
                Seen::EndsBefore(from)
            }
            (Err(error), _) if error.is_temporary() => return false,
            (Err(error), _) => {
                self.report(&key, &format!("cannot be read: {error}"));
                return true;
            }
        };
        let checked = self.workload.histories(owner)[number].check(since, seen, &self.workload.content);
        if let Err(wrong) = checked {
            self.report(&key, &wrong.to_string());
        }
        true
    }

    /// Lists the keys of the client `owner`, starting at key number `first`, and checks the page. Returns
    /// `false` if the request failed with a temporary error.
    fn list(&mut self, owner: usize, first: usize, keys_max: &str) -> bool {
        let since: Vec<usize> = self.workload.histories(owner).iter().map(History::certain).collect();
        let prefix = format!("{owner:02}/");
        // The `start-after` value must sort directly before key number `first`.
        let after = match first.checked_sub(1) {
            Some(before) => format!("{prefix}{before:08}"),
            None => prefix.clone(),
        };
        let query =
            [("list-type", "2"), ("prefix", &prefix), ("start-after", &after), ("max-keys", keys_max)];
        let path = format!("/{BUCKET}");
        let request = S3Request { method: "GET", path: &path, query: &query, ..S3Request::default() };
        let listed = match self.send(Action::List, 0, &request) {
            Ok(answer) => parse_page(&answer.body, &prefix),
            Err(error) if error.is_temporary() => return false,
            Err(error) => Err(error.to_string()),
        };
        match listed {
            Ok(page) => {
                let wrong = {
                    let mut histories = self.workload.histories(owner);
                    check_page(&mut histories, &since, first, &page, &self.workload.content)
                };
                for (number, how) in wrong {
                    self.report(&self.key(owner, number), &format!("{how} (in a listing)"));
                }
            }
            Err(what) => self.report(&format!("{BUCKET}/{prefix}"), &format!("cannot be listed: {what}")),
        }
        true
    }

    /// Sends a request to the node that `choose_node` picks. `bytes` is the number of bytes that the request
    /// writes, for the statistics.
    fn send(
        &mut self,
        action: Action,
        bytes: u64,
        request: &S3Request<'_>,
    ) -> Result<Response, AdminClientError> {
        let node = self.choose_node();
        let began = Instant::now();
        let result = self.connections[node].exchange(request);
        if !matches!(result, Ok(_) | Err(AdminClientError::Refused { status: 404 | 416, .. })) {
            self.connections[node].close();
        }
        match &result {
            Err(error) if error.is_temporary() => self.note_error(node, error),
            result => {
                let read = result.as_ref().map_or(0, |answer| answer.body.len() as u64);
                let bytes = if action == Action::Read { read } else { bytes };
                self.workload.meter.succeeded(self.number, action, bytes, began);
            }
        }
        result
    }

    fn choose_node(&mut self) -> usize {
        let nodes = self.workload.nodes.len();
        let first = self.random.below(nodes as u64) as usize;
        let now = Instant::now();
        let mut others = (first..first + nodes).map(|node| node % nodes);
        let well = others.find(|node| self.avoided_until[*node] <= now);
        self.asked = self.only.or(well).unwrap_or(first);
        self.asked
    }

    fn note_error(&mut self, node: usize, error: &AdminClientError) {
        self.workload.meter.failed(error);
        self.last_error = error.to_string();
        self.avoided_until[node] = Instant::now() + AVOIDED;
        thread::sleep(ERROR_PAUSE);
    }

    fn report(&self, object: &str, what: &str) {
        let after_ms = super::meter::millis(self.workload.started.elapsed());
        let node = format!("node {}", self.asked + 1);
        let loss = Loss { object: object.to_owned(), what: what.to_owned(), node, after_ms };
        self.workload.losses.lock().unwrap_or_else(PoisonError::into_inner).push(loss);
    }

    /// Returns the object's name as `bucket/key`. Numbers are zero-padded, so that keys sort numerically.
    fn key(&self, owner: usize, number: usize) -> String {
        format!("{BUCKET}/{owner:02}/{number:08}")
    }
}

fn bytes(content: &Content, body: Body, from: u64, to: u64) -> Vec<u8> {
    let mut data = vec![0; (to - from) as usize];
    let mut at = 0;
    while at < data.len() {
        at += content.copy(body, from + at as u64, &mut data[at..]);
    }
    data
}

fn parse_page(document: &[u8], prefix: &str) -> Result<Page, String> {
    let listing = Listing::read(document)?;
    let key = |listed: &Entry| {
        let size = listed.size.ok_or_else(|| format!("{} has no size", listed.key))?;
        let number = listed.key.strip_prefix(prefix).and_then(|number| number.parse().ok());
        number.map(|number| (number, size)).ok_or_else(|| format!("nobody has written {}", listed.key))
    };
    let keys: Vec<(usize, u64)> = listing.entries.iter().map(key).collect::<Result<_, _>>()?;
    if !keys.is_sorted_by(|(a, _), (b, _)| a < b) || (keys.is_empty() && listing.is_truncated) {
        return Err("its keys are not in order, or an empty page says that more follow".to_owned());
    }
    Ok(Page { keys, is_truncated: listing.is_truncated })
}

#[cfg(test)]
mod tests;
