//! Sends the requests to the S3 store that holds a repository.

use super::{DeletedData, too_large};
use crate::locked;
use crate::retry_policy::{RetryPolicy, ask_first};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use buckets_client::sigv4::escape_path;
use buckets_client::{AdminClient, AdminClientError, BodyBlocks, S3Connection, S3Request};
use buckets_client_protocol::listing::{self, Entry, Marker};
use buckets_client_protocol::refusal;
use bytes::Bytes;
use md5::{Digest, Md5};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

const LISTING_BYTES_MAX: u64 = 16 << 20;

/// An S3 client for the objects of one repository, which are stored under `prefix` in `bucket`.
pub(super) struct Objects {
    client: &'static AdminClient,
    pub(super) bucket: String,
    pub(super) prefix: String,
    idle: Mutex<Vec<S3Connection<'static>>>,
    /// The retry policy. It is `None` until the first request has succeeded, so that a wrong address is
    /// reported immediately.
    patience: Mutex<Option<Arc<RetryPolicy>>>,
    /// Whether the store has answered a DELETE by adding a delete marker, which hides the data but keeps it.
    has_versioning: AtomicBool,
}

pub(super) struct Page {
    pub(super) contents: Vec<Object>,
    /// The marker at which the next page begins, or `None` for the last page.
    next: Option<Marker>,
}

pub(super) struct Object {
    pub(super) key: String,
    pub(super) size: u64,
    pub(super) last_modified: String,
}

impl From<Entry> for Object {
    fn from(entry: Entry) -> Object {
        Object { key: entry.key, size: entry.size.unwrap_or_default(), last_modified: entry.last_modified }
    }
}

impl Object {
    pub(super) fn name(&self) -> &str {
        self.key.rsplit('/').next().unwrap_or_default()
    }
}

/// Formats `error`, and adds advice for the operator if the store is full or at another address.
fn with_advice(error: &AdminClientError) -> String {
    match error {
        AdminClientError::Refused { status, code, .. } if refusal::is_elsewhere(*status, code) => {
            format!("{error}; check the address of the store, and name its region with --remote-region")
        }
        AdminClientError::Refused { status, code, .. } if refusal::is_full(*status, code) => {
            format!(
                "{error}; the store is full, and any earlier generations there are whole: raise its quota, or free some space there"
            )
        }
        _ => error.to_string(),
    }
}

impl Objects {
    pub(super) fn new(client: &'static AdminClient, bucket: &str, folder: &str) -> Objects {
        let prefix = if folder.is_empty() { String::new() } else { format!("{folder}/") };
        Objects {
            client,
            bucket: bucket.to_owned(),
            prefix,
            idle: Mutex::default(),
            patience: Mutex::default(),
            has_versioning: AtomicBool::new(false),
        }
    }

    pub(super) fn name(&self) -> String {
        format!("{}/{}/{}", self.client.url(), self.bucket, self.prefix).trim_end_matches('/').to_owned()
    }

    fn path_of(&self, path: &str) -> String {
        escape_path(&format!("/{}/{}{path}", self.bucket, self.prefix))
    }

    /// Sends `request`, and returns the response body, or `None` if the body is longer than `bytes_max`.
    fn ask(&self, request: &S3Request<'_>, bytes_max: u64) -> Result<Option<Bytes>, AdminClientError> {
        let attempt = || {
            let mut connection = locked(&self.idle).pop().unwrap_or_else(|| S3Connection::new(self.client));
            let begun = connection.begin(request);
            // Whatever broke this connection has probably broken the idle connections too. They are dropped,
            // because each would use up one attempt.
            if begun.as_ref().is_err_and(|error| !matches!(error, AdminClientError::Refused { .. })) {
                locked(&self.idle).clear();
            }
            let head = begun?;
            if request.method == "DELETE" && head.header("x-amz-delete-marker") == Some("true") {
                self.has_versioning.store(true, Ordering::Relaxed);
            }
            let length = head.length;
            let mut body = Vec::with_capacity(if length <= bytes_max { length as usize } else { 0 });
            while length.max(body.len() as u64) <= bytes_max {
                let block = connection.next_block()?;
                if block.is_empty() {
                    locked(&self.idle).push(connection);
                    return Ok(Some(body.into()));
                }
                body.extend_from_slice(block);
            }
            Ok(None)
        };
        let patience = locked(&self.patience).clone();
        let answer = patience.map_or_else(|| ask_first(attempt), |patience| patience.ask(attempt))?;
        locked(&self.patience).get_or_insert_default();
        Ok(answer)
    }

    fn read(&self, path: &str, headers: &[(&str, &str)], bytes_max: u64) -> Result<Bytes, String> {
        let name = || format!("{}/{path}", self.name());
        let request = S3Request { method: "GET", path: &self.path_of(path), headers, ..S3Request::default() };
        let answer = self
            .ask(&request, bytes_max)
            .map_err(|error| format!("{} cannot be read: {}", name(), with_advice(&error)))?;
        answer.ok_or_else(|| too_large(&name(), bytes_max))
    }

    pub(super) fn get(&self, path: &str, bytes_max: u64) -> Result<Bytes, String> {
        self.read(path, &[], bytes_max)
    }

    /// Reads `length` bytes at `offset`. Returns fewer bytes if the range extends past the end of the object.
    pub(super) fn get_range(&self, path: &str, offset: u64, length: u64) -> Result<Bytes, String> {
        self.read(
            path,
            &[("range", &format!("bytes={offset}-{}", offset + length.max(1) - 1))],
            length.max(1),
        )
    }

    pub(super) fn put(&self, path: &str, body: &[u8]) -> Result<(), String> {
        // Content-MD5 protects the body, which is not signed. Buckets with object lock also require a
        // checksum, and MD5 is the one that all stores support.
        let md5 = STANDARD.encode(Md5::digest(body));
        let headers = &[("content-md5", md5.as_str())];
        let request =
            S3Request { method: "PUT", path: &self.path_of(path), headers, body, ..S3Request::default() };
        let stored = self.ask(&request, LISTING_BYTES_MAX);
        stored
            .map(drop)
            .map_err(|error| format!("{}/{path} cannot be written: {}", self.name(), with_advice(&error)))
    }

    pub(super) fn delete(&self, path: &str) -> Result<(), String> {
        let request = S3Request { method: "DELETE", path: &self.path_of(path), ..S3Request::default() };
        match self.ask(&request, LISTING_BYTES_MAX) {
            // Google Cloud Storage answers a repeated DELETE with `NoSuchKey`, which counts as success.
            Err(AdminClientError::Refused { code, .. }) if code == "NoSuchKey" => Ok(()),
            removed => removed.map(drop).map_err(|error| {
                format!("{}/{path} cannot be removed: {}", self.name(), with_advice(&error))
            }),
        }
    }

    /// Returns what has become of the data of the objects that were deleted so far.
    pub(super) fn deleted_data(&self) -> DeletedData {
        if !self.has_versioning.load(Ordering::Relaxed) {
            return DeletedData::Freed;
        }
        let path = escape_path(&format!("/{}", self.bucket));
        let request =
            S3Request { method: "GET", path: &path, query: &[("lifecycle", "")], ..S3Request::default() };
        match self.ask(&request, LISTING_BYTES_MAX) {
            Ok(Some(rules)) => DeletedData::under_rules(&rules, &self.prefix),
            Err(AdminClientError::Refused { code, .. }) if code == "NoSuchLifecycleConfiguration" => {
                DeletedData::Kept
            }
            _ => DeletedData::Hidden,
        }
    }

    /// Tests whether the access key may delete objects, by sending a DELETE for `path`. The caller must
    /// choose a `path` at which no object exists.
    pub(super) fn may_delete(&self, path: &str) -> Result<bool, String> {
        let request = S3Request { method: "DELETE", path: &self.path_of(path), ..S3Request::default() };
        match self.ask(&request, LISTING_BYTES_MAX) {
            Ok(_) | Err(AdminClientError::Refused { status: 404, .. }) => Ok(true),
            Err(AdminClientError::Refused { status: 403 | 405, .. }) => Ok(false),
            Err(error) => Err(format!("{}/{path} cannot be removed: {error}", self.name())),
        }
    }

    pub(super) fn list_page(
        &self,
        prefix: &str,
        after: Option<&Marker>,
        max_keys: &str,
    ) -> Result<Page, String> {
        let failed = |why: &dyn std::fmt::Display| format!("{} cannot be listed: {why}", self.name());
        let mut query = vec![("list-type", "2"), ("prefix", prefix), ("max-keys", max_keys)];
        query.extend(after.iter().flat_map(|marker| marker.query(false)));
        let path = escape_path(&format!("/{}", self.bucket));
        let request = S3Request { method: "GET", path: &path, query: &query, ..S3Request::default() };
        let answer = self.ask(&request, LISTING_BYTES_MAX).map_err(|error| failed(&with_advice(&error)))?;
        let answer = answer.ok_or_else(|| failed(&"its answer is too long"))?;
        let page = listing::Page::read_after(&answer, after)
            .map_err(|why| failed(&format!("its answer is not a listing ({why})")))?;
        Ok(Page { contents: page.entries.into_iter().map(Object::from).collect(), next: page.next })
    }

    pub(super) fn list(&self, folder: &str) -> Result<Vec<Object>, String> {
        let prefix = format!("{}{folder}/", self.prefix);
        let mut all = Vec::new();
        let mut after = None;
        loop {
            let page = self.list_page(&prefix, after.as_ref(), "1000")?;
            all.extend(page.contents);
            if page.next.is_none() {
                return Ok(all);
            }
            after = page.next;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use buckets_client::Credentials;
    use std::io::{BufRead, BufReader, Write};
    use std::net::{TcpListener, TcpStream};

    /// Like a load balancer that has forgotten the connection, and closes it only when the second request arrives.
    fn answer_only_once(mut socket: &TcpStream) {
        let mut lines = BufReader::new(socket).lines().map_while(Result::ok);
        assert!(lines.any(|line| line.is_empty()));
        socket.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 4\r\n\r\nbody").unwrap();
        lines.next();
    }

    #[test]
    fn more_broken_connections_than_attempts_do_not_fail_a_request() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let endpoint = listener.local_addr().unwrap().to_string();
        std::thread::spawn(move || {
            for socket in listener.incoming() {
                std::thread::spawn(move || answer_only_once(&socket.unwrap()));
            }
        });
        let credentials = Credentials { access_key: "key".to_owned(), secret_key: "secret".to_owned() };
        let client = &*Box::leak(Box::new(AdminClient::new(&endpoint, credentials, "us-east-1").unwrap()));
        let objects = Objects::new(client, "vault", "");
        objects.get("config", 4).unwrap();
        for _ in 0..24 {
            let mut connection = S3Connection::new(client);
            connection.send("GET", "/vault/config", b"").unwrap();
            locked(&objects.idle).push(connection);
        }
        assert_eq!(objects.get("config", 4).unwrap(), "body");
    }
}
