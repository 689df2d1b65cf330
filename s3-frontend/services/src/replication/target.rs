//! Accesses objects on other servers through the S3 protocol.

use super::copies::VERSIONS_MAX;
use super::failure::{Failure, FailureKind, RequestOutcome};
use super::stored_targets::StoredTarget;
use buckets_admin_api::{OWN_SOURCE_STATUS, SENDER_HEADER};
use buckets_client_protocol::listing::{EntryKind, Listing};
use buckets_engine::object::get::BodyStream;
use buckets_env::{CoreReceiver, Env};
use buckets_s3_core::protocol::s3::auth::outgoing::{
    SignedParts, Signer, UNSIGNED_PAYLOAD, canonical_query, escape_path,
};
use buckets_s3_core::protocol::s3::object_headers::{REPLICA, REPLICATION_STATUS};
use buckets_s3_core::protocol::s3::xml::reader::{self, MalformedXml};
use buckets_s3_core::server::HttpResponse;
use buckets_s3_core::server::Shared;
use buckets_s3_core::server::admission::Throttle;
use buckets_s3_core::server::own_requests::replicating_bucket;
use buckets_s3_core::server::{HttpClient, HttpRequest, ReplicationTarget};
use bytes::Bytes;
use futures::channel::mpsc::{UnboundedSender, unbounded};
use futures::channel::oneshot;
use futures::future::{Either, select};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::time::Duration;

/// Maximum number of body blocks that are queued for the HTTP client but not yet sent.
const BLOCKS_AHEAD: usize = 4;
/// Page size for ListParts. A page must fit into the number of response bytes that [`HttpClient`] returns.
const LISTED_PARTS_MAX: &str = "100";
/// Page size for ListObjectVersions, and the maximum length of such a response.
const LISTED_VERSIONS_MAX: &str = "100";
const LISTING_BYTES_MAX: usize = 1 << 20;
/// Default limit on the length of a response. The documents in responses are normally short.
const ANSWER_BYTES_MAX: usize = 64 << 10;
/// How long to wait for the other server to accept the next block of a body.
const BLOCK_TIMEOUT: Duration = Duration::from_secs(60);
/// How long to wait for the response after the last block of the body. Completing a multipart upload can take
/// a long time.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(300);
/// Time limit for a whole request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(24 * 3600);
/// How long a new rule waits for the target to say whether it is the rule's own bucket.
const IDENTITY_TIMEOUT: Duration = Duration::from_secs(5);
const IS_OWN_BUCKET: &str =
    "the target is the replicated bucket itself; remove the rule, or name another target";

/// Whether the target `name` is `bucket` itself, under whatever address. False if the target does not answer.
pub(crate) async fn is_bucket_itself(shared: &Shared, name: &str, bucket: &str) -> bool {
    let remote = RemoteObject::for_target(shared, name, "").map(|remote| remote.copying(shared, bucket));
    let Some(remote) = remote.filter(|remote| remote.sender.is_some()) else { return false };
    let answer = Box::pin(remote.exchange("HEAD", vec![], vec![], Body::Empty));
    matches!(shared.env.timeout(IDENTITY_TIMEOUT, answer).await, Some(Err(why)) if why == IS_OWN_BUCKET)
}

/// Looks up the target `name` in this node's configuration.
pub(crate) fn configured_target<'a>(shared: &'a Shared, name: &str) -> Option<&'a ReplicationTarget> {
    shared.options.replication.as_ref()?.targets.get(name)
}

/// Looks up the target `name` in this node's configuration, and then among the deployment's stored targets.
pub(crate) fn find_target<'a>(shared: &'a Shared, name: &str) -> Option<Cow<'a, ReplicationTarget>> {
    configured_target(shared, name).map(Cow::Borrowed).or_else(|| {
        let stored = StoredTarget::find(shared, name)?;
        ReplicationTarget::new(&stored.location, stored.keys(shared)?).map(Cow::Owned)
    })
}

/// Whether a new rule may replicate permanent deletions to the target `name`.
pub(crate) fn allows_permanent_deletes(shared: &Shared, name: &str) -> bool {
    match configured_target(shared, name) {
        Some(configured) => configured.allows_permanent_deletes,
        None => StoredTarget::find(shared, name).is_some_and(|stored| stored.allows_permanent_deletes()),
    }
}

/// The buckets that a target names as its sources. A target in the configuration names none.
pub(crate) fn source_buckets(shared: &Shared, name: &str) -> BTreeSet<String> {
    match (configured_target(shared, name), StoredTarget::find(shared, name)) {
        (None, Some(stored)) => stored.source_buckets(),
        _ => BTreeSet::new(),
    }
}

/// Size and ETag of each part that was already uploaded, keyed by part number.
pub(crate) type SentParts = BTreeMap<u16, (u64, String)>;

/// A version or delete marker in a listing of the target.
#[derive(Default)]
pub(super) struct RemoteVersion {
    pub(super) id: String,
    pub(super) is_delete_marker: bool,
    pub(super) size: u64,
    /// The ETag, without quotes.
    pub(super) etag: String,
}

/// The body of a request.
pub(crate) enum Body {
    Empty,
    Text(String),
    Object(Box<BodyStream>, u64),
    /// A message to another site, optionally followed by an object's body of the given length.
    Message {
        head: Bytes,
        object: Option<(Box<BodyStream>, u64)>,
        throttle: Throttle,
    },
}

/// A handle for sending requests about one key in a target's bucket.
pub(crate) struct RemoteObject<'a> {
    env: &'a Env,
    target: Cow<'a, ReplicationTarget>,
    http: &'a dyn HttpClient,
    key: &'a str,
    answer_bytes_max: usize,
    /// The value of [`SENDER_HEADER`], if the target could be the bucket that is replicated.
    sender: Option<String>,
}

impl<'a> RemoteObject<'a> {
    /// Creates a handle for `key` at the named target. Returns `None` if this node does not know the target,
    /// cannot decrypt its credentials, or cannot send requests.
    pub(crate) fn for_target(shared: &'a Shared, target: &str, key: &'a str) -> Option<RemoteObject<'a>> {
        RemoteObject::new(shared, find_target(shared, target)?, key)
    }

    /// Creates a handle for `key` at `target`. Returns `None` if this node cannot send requests.
    pub(crate) fn at(
        shared: &'a Shared,
        target: &'a ReplicationTarget,
        key: &'a str,
    ) -> Option<RemoteObject<'a>> {
        RemoteObject::new(shared, Cow::Borrowed(target), key)
    }

    fn new(shared: &'a Shared, target: Cow<'a, ReplicationTarget>, key: &'a str) -> Option<RemoteObject<'a>> {
        let http = &*shared.options.replication.as_ref()?.http;
        Some(RemoteObject {
            env: &shared.env,
            target,
            http,
            key,
            answer_bytes_max: ANSWER_BYTES_MAX,
            sender: None,
        })
    }

    /// Returns this handle for replicating `bucket`. Its requests fail if they reach `bucket` itself, which the
    /// target's address may come to mean at any time.
    pub(super) fn copying(self, shared: &Shared, bucket: &str) -> RemoteObject<'a> {
        let sender = (self.target.bucket == bucket).then(|| replicating_bucket(shared, bucket));
        RemoteObject { sender, ..self }
    }

    /// Returns this handle with the limit on response length set to `answer_bytes_max`.
    pub(crate) fn with_answers_up_to(self, answer_bytes_max: usize) -> RemoteObject<'a> {
        RemoteObject { answer_bytes_max, ..self }
    }

    pub(super) fn bucket(&self) -> RemoteObject<'_> {
        RemoteObject { key: "", target: Cow::Borrowed(&*self.target), sender: self.sender.clone(), ..*self }
    }

    /// Aborts a multipart upload that will not be continued. If that fails, the parts remain for as long as
    /// the other server keeps them.
    pub(crate) async fn abort(&self, upload: Option<&str>) {
        if let Some(upload) = upload {
            drop(self.request("DELETE", vec![("uploadId", upload)], Vec::new(), Body::Empty).await);
        }
    }

    /// Lists the parts of a multipart upload. Returns `None` if the upload no longer exists.
    pub(crate) async fn parts_of(&self, upload: &str) -> Result<Option<SentParts>, Failure> {
        let mut parts = SentParts::new();
        let mut after = 0_u16;
        loop {
            let marker = after.to_string();
            let marker = ("part-number-marker", marker.as_str());
            let parameters = vec![("max-parts", LISTED_PARTS_MAX), marker, ("uploadId", upload)];
            let response = self.exchange("GET", parameters, vec![], Body::Empty).await?;
            if response.status != 200 {
                return match response.element("Error/Code").as_deref() {
                    Some("NoSuchUpload") => Ok(None),
                    // If the parts cannot be listed, treat the unlisted ones as missing, so that they are
                    // sent again.
                    Some("AccessDenied" | "NotImplemented") => Ok(Some(parts)),
                    _ => Err(response.failure()),
                };
            }
            let mut number = 0_u16;
            let mut size = 0_u64;
            let mut etag = String::new();
            let mut has_more = false;
            let read = reader::read(&response.body, |path, text| {
                let text = text.trim();
                match path {
                    "ListPartsResult/Part/PartNumber" => number = text.parse().map_err(|_| MalformedXml)?,
                    "ListPartsResult/Part/Size" => size = text.parse().map_err(|_| MalformedXml)?,
                    "ListPartsResult/Part/ETag" => text.clone_into(&mut etag),
                    "ListPartsResult/Part" => drop(parts.insert(number, (size, std::mem::take(&mut etag)))),
                    "ListPartsResult/IsTruncated" => has_more = text == "true",
                    _ => {}
                }
                Ok(())
            });
            read.map_err(|error| FailureKind::Doubtful.because(error.to_string()))?;
            let last = parts.last_key_value().map_or(0, |(number, _)| *number);
            if !has_more || last <= after {
                return Ok(Some(parts));
            }
            after = last;
        }
    }

    /// The versions and delete markers of the key.
    pub(super) async fn versions(&self) -> Result<Vec<RemoteVersion>, Failure> {
        let bucket = self.bucket().with_answers_up_to(LISTING_BYTES_MAX);
        let mut versions = Vec::new();
        let mut after: Option<String> = None;
        while versions.len() < VERSIONS_MAX {
            let mut parameters = vec![
                ("encoding-type", "url"),
                ("max-keys", LISTED_VERSIONS_MAX),
                ("prefix", self.key),
                ("versions", ""),
            ];
            if let Some(after) = &after {
                parameters.extend([("key-marker", self.key), ("version-id-marker", after.as_str())]);
            }
            parameters.sort_unstable();
            let page = bucket.request("GET", parameters, vec![], Body::Empty).await;
            let page =
                page.map_err(|Failure { kind, why }| kind.because(format!("ListObjectVersions: {why}")))?;
            after = read_versions(&page.body, self.key, &mut versions)
                .map_err(|why| FailureKind::Doubtful.because(format!("ListObjectVersions: {why}")))?;
            if after.is_none() {
                return Ok(versions);
            }
        }
        Err(FailureKind::Lasting.because(format!("the key has more than {VERSIONS_MAX} versions there")))
    }

    /// Fails unless the target confirms with `NoSuchKey` that the object is missing. Status 404 alone is not
    /// enough: it may mean that the bucket, or the server behind a proxy, is temporarily missing, and the
    /// object could reappear.
    pub(crate) async fn confirm_absence(&self) -> Result<(), Failure> {
        let response = self.exchange("GET", vec![], first_byte(), Body::Empty).await?;
        match response.element("Error/Code").as_deref() {
            Some("NoSuchKey") => Ok(()),
            _ => Err(response.failure()),
        }
    }

    /// Whether the target keeps the versions of the key. With an empty key, whether it keeps the versions of
    /// all prefixes of the bucket.
    pub(crate) async fn has_versioning(&self, exclusions: Exclusions) -> Result<bool, Failure> {
        let response = self.bucket().request("GET", vec![("versioning", "")], vec![], Body::Empty).await;
        let response =
            response.map_err(|Failure { kind, why }| kind.because(format!("GetBucketVersioning: {why}")))?;
        Ok(keeps_versions(&response.body, self.key, exclusions))
    }

    /// Fails unless the target keeps the versions of the key, so that a deletion destroys nothing.
    pub(crate) async fn confirm_versioning(&self) -> Result<(), Failure> {
        if self.has_versioning(Exclusions::Count).await? {
            Ok(())
        } else {
            Err(FailureKind::Lasting.because(
                "the deletion could destroy a copy; enable versioning there, without excluded prefixes",
            ))
        }
    }

    /// Sends HEAD for the key's current object at the target. Status 404 means that there is no object, but
    /// there may be a delete marker.
    pub(crate) async fn newest(&self) -> Result<HttpResponse, Failure> {
        let response = self.exchange("HEAD", vec![], vec![replica()], Body::Empty).await?;
        match response.status {
            200 | 404 if self.key.starts_with('/') && response.header("server") == Some("MinIO") => {
                Err(FailureKind::Lasting
                    .because("MinIO would drop the leading / of the key, and change another object"))
            }
            200 | 404 => Ok(response),
            400 => {
                // A HEAD response has no body, so send a GET to learn the reason for the error.
                let failure = self.request("GET", vec![], first_byte(), Body::Empty).await.err();
                match failure.unwrap_or_else(|| response.failure()) {
                    // If the bucket itself is unusable, the target may return this error for every key, so
                    // treat it as temporary.
                    Failure { kind: FailureKind::NotUnderstood, why } if !self.is_bucket_usable().await => {
                        Err(why.into())
                    }
                    failure => Err(failure),
                }
            }
            _ => Err(response.failure()),
        }
    }

    /// Whether the server responds, accepts the credentials and has the bucket.
    pub(crate) async fn is_bucket_usable(&self) -> bool {
        let bucket = self.bucket();
        bucket.exchange("HEAD", vec![], vec![], Body::Empty).await.is_ok_and(|answer| answer.status == 200)
    }

    /// Sends a request, and turns any status other than 2xx into a `Failure`.
    pub(crate) async fn request(
        &self,
        method: &'static str,
        parameters: Vec<(&str, &str)>,
        headers: Vec<(String, String)>,
        body: Body,
    ) -> Result<HttpResponse, Failure> {
        let response = self.exchange(method, parameters, headers, body).await?;
        match response.status {
            200..300 => Ok(response),
            412 => Err(FailureKind::Doubtful.because("the object was changed there in the meantime")),
            _ => Err(response.failure()),
        }
    }

    /// Sends a request, and returns the response regardless of its status.
    pub(crate) async fn exchange(
        &self,
        method: &'static str,
        parameters: Vec<(&str, &str)>,
        mut headers: Vec<(String, String)>,
        body: Body,
    ) -> Result<HttpResponse, String> {
        let env = self.env;
        headers.extend(self.sender.clone().map(|sender| (SENDER_HEADER.to_owned(), sender)));
        let url = self.sign(method, &parameters, &mut headers);
        let (blocks, received) = unbounded();
        let (takes, taken) = env.queue(BLOCKS_AHEAD + 1);
        // `_waits` is dropped when this function ends or is cancelled, which signals to the HTTP client that
        // nobody awaits the response.
        let (_waits, awaited) = oneshot::channel();
        let request = HttpRequest {
            method,
            url,
            headers,
            length: match &body {
                Body::Empty => 0,
                Body::Text(text) => text.len() as u64,
                Body::Object(_, length) => *length,
                Body::Message { head, object, .. } => {
                    head.len() as u64 + object.as_ref().map_or(0, |(_, length)| *length)
                }
            },
            body: received,
            is_awaited: awaited,
            answer_bytes_max: self.answer_bytes_max,
            taken: Box::new(move || {
                // The result can be ignored, because the queue has room for all blocks in flight.
                let _ = takes.send(());
            }),
        };
        let answer = pin!(env.called_back(REQUEST_TIMEOUT, |answer| self.http.send(request, answer)));
        let answer = match select(answer, pin!(send_body(env, body, blocks, &taken))).await {
            // The server may respond before it has received the whole body.
            Either::Left((answer, _)) => answer,
            Either::Right((sent, answer)) => {
                sent?;
                env.timeout(ANSWER_TIMEOUT, answer).await.flatten()
            }
        };
        let response = answer.unwrap_or_else(|| Err("it does not answer".to_owned()))?;
        if response.status == OWN_SOURCE_STATUS && response.header(SENDER_HEADER).is_some() {
            return Err(IS_OWN_BUCKET.to_owned());
        }
        Ok(response)
    }

    /// Adds the signature to the headers of a request, and returns its URL.
    fn sign(&self, method: &str, parameters: &[(&str, &str)], headers: &mut Vec<(String, String)>) -> String {
        let ReplicationTarget { scheme, host, bucket, access_key, secret_key, region, .. } = &*self.target;
        let request = SignedParts {
            method,
            host,
            path: &escape_path(&format!("/{bucket}/{}", self.key)),
            query: &canonical_query(parameters),
            headers: &headers.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect::<Vec<_>>(),
            payload: UNSIGNED_PAYLOAD,
        };
        let now = i64::try_from(self.env.unix_millis() / 1000).unwrap_or(0);
        let mut signer = Signer::new(access_key, secret_key, region, now);
        let added = signer.sign(&request).map(|(name, value)| (name.to_owned(), value.to_owned()));
        let url = format!("{scheme}{host}{}", request.target());
        headers.extend(added);
        url
    }
}

/// Whether a check of versioning considers the folders and prefixes that MinIO excludes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Exclusions {
    Count,
    Ignore,
}

/// Whether the response to GetBucketVersioning says that the versions of `key` are kept, or the versions of all
/// prefixes if `key` is empty. MinIO can exclude folders and prefixes from versioning. Such a prefix may have
/// wildcards.
fn keeps_versions(configuration: &[u8], key: &str, exclusions: Exclusions) -> bool {
    let mut is_enabled = false;
    let mut is_excluded = false;
    let read = reader::read(configuration, |path, text| {
        match path {
            "VersioningConfiguration/Status" => is_enabled = text.trim() == "Enabled",
            "VersioningConfiguration/ExcludeFolders" if text.trim() == "true" => {
                is_excluded |= key.ends_with('/');
            }
            "VersioningConfiguration/ExcludedPrefixes/Prefix" => {
                is_excluded |= key.is_empty() || buckets_policy::starts_with_pattern(key, text);
            }
            _ => {}
        }
        Ok(())
    });
    read.is_ok() && is_enabled && (exclusions == Exclusions::Ignore || !is_excluded)
}

/// Appends the versions of `key` from one page of a listing to `versions`. If the next page may contain more
/// versions of `key`, returns the version ID after which that page begins.
fn read_versions(
    page: &[u8],
    key: &str,
    versions: &mut Vec<RemoteVersion>,
) -> Result<Option<String>, String> {
    let listing = Listing::read(page)?;
    if listing.root != "ListVersionsResult" {
        return Err("the answer is not a list of versions".to_owned());
    }
    let may_have_more = listing.is_truncated && listing.entries.last().is_some_and(|last| last.key == key);
    for entry in listing.entries.into_iter().filter(|entry| entry.key == key) {
        // Reject an empty ID: a request with it would address the key instead of one version.
        if entry.version_id.is_empty() {
            return Err("a version has no ID".to_owned());
        }
        versions.push(RemoteVersion {
            id: entry.version_id,
            is_delete_marker: entry.kind == EntryKind::DeleteMarker,
            size: entry.size.unwrap_or(0),
            etag: entry.etag,
        });
    }
    if !may_have_more {
        return Ok(None);
    }
    let next = listing.next.map(|next| next.version_id).filter(|id| !id.is_empty());
    next.map(Some).ok_or_else(|| {
        "the list of versions is truncated, but does not say where the next page begins".to_owned()
    })
}

/// The prefix of a failure's reason if the request's body could not be read locally.
pub(crate) const UNREADABLE: &str = "the object cannot be read";

async fn send_body(
    env: &Env,
    body: Body,
    blocks: UnboundedSender<Result<Bytes, String>>,
    taken: &CoreReceiver<()>,
) -> Result<(), String> {
    // Sending fails only if the request has already ended. The response explains why, so the error is ignored
    // here.
    let push = |block| drop(blocks.unbounded_send(block));
    let (head, stream, throttle) = match body {
        Body::Empty => return Ok(()),
        Body::Text(text) => (Bytes::from(text), None, Throttle::default()),
        Body::Object(stream, _) => (Bytes::new(), Some(stream), Throttle::default()),
        Body::Message { head, object, throttle } => (head, object.map(|(stream, _)| stream), throttle),
    };
    let mut ahead = 0;
    let mut rest = head;
    let mut stream = stream;
    loop {
        while !rest.is_empty() {
            let block = rest.split_to(rest.len().min(throttle.part_bytes_max()));
            throttle.wait_for(env, block.len()).await;
            push(Ok(block));
            ahead += 1;
            if ahead == BLOCKS_AHEAD {
                let next = env.timeout(BLOCK_TIMEOUT, taken.recv()).await;
                next.ok_or("it stopped reading the object")?;
                ahead -= 1;
            }
        }
        let Some(stream) = &mut stream else { return Ok(()) };
        rest = match stream.next().await {
            Ok(Some(block)) => Bytes::from(block),
            Ok(None) => return Ok(()),
            Err(error) => {
                push(Err(error.to_string()));
                return Err(format!("{UNREADABLE}: {error}"));
            }
        };
    }
}

/// Returns the header that marks a request as replication. The target does not replicate such a change again,
/// so two buckets can replicate to each other.
pub(crate) fn replica() -> (String, String) {
    (REPLICATION_STATUS.to_owned(), REPLICA.to_owned())
}

fn first_byte() -> Vec<(String, String)> {
    vec![("range".to_owned(), "bytes=0-0".to_owned())]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_that_minio_excludes_from_versioning_counts_as_unversioned() {
        let keys = ["", "photo", "tmp/a", "jobs/7/_temporary/a", "folder/"];
        let prefixes = "<ExcludedPrefixes><Prefix>tmp/</Prefix></ExcludedPrefixes>\
                        <ExcludedPrefixes><Prefix>jobs/*/_temporary</Prefix></ExcludedPrefixes>";
        for (status, exclusions, expected) in [
            ("Enabled", "", [true; 5]),
            ("Enabled", "<ExcludeFolders>false</ExcludeFolders>", [true; 5]),
            ("Enabled", "<ExcludeFolders>true</ExcludeFolders>", [true, true, true, true, false]),
            ("Enabled", prefixes, [false, true, false, false, true]),
            (
                "Enabled",
                "<ExcludedPrefixes><Prefix>*/_temporary</Prefix></ExcludedPrefixes>",
                [false, true, true, false, true],
            ),
            ("Suspended", "", [false; 5]),
        ] {
            let document = format!(
                "<VersioningConfiguration><Status>{status}</Status>{exclusions}</VersioningConfiguration>"
            );
            let kept = keys.map(|key| keeps_versions(document.as_bytes(), key, Exclusions::Count));
            assert_eq!(kept, expected, "{document}");
            assert_eq!(keeps_versions(document.as_bytes(), "", Exclusions::Ignore), status == "Enabled");
        }
    }
}
