//! Encodes an S3 request over HTTP/1.1 and checks its response. No I/O.
//!
//! Invariants: a response only counts as good if its status and length are correct, and with
//! `Endpoint::verify` also its contents. Wrong responses with a success status are distinguished from errors.

use crate::measure::Verdict;
use crate::payload::{CRC32_HEADER, Payload};
use crate::upload::{Step, Upload};
use crate::workload::{ABSENT, Action, Operation, Workload};
use buckets_client::parser::{Head, Malformed, ResponseParser};
use buckets_client::sigv4::{SignedParts, Signer, UNSIGNED_PAYLOAD, escape, escape_path};
use buckets_client::stream::TlsConfig;
use buckets_tools_node::content::{Body, Content};
use buckets_tools_node::keys::credentials::Credentials;
use memchr::memmem;
use std::fmt::{self, Write};
use std::net::SocketAddr;
use std::ops::Range;
use std::time::{SystemTime, UNIX_EPOCH};

/// Longest listing or error document that is stored, in bytes.
const DOCUMENT_BYTES_MAX: usize = 16 << 20;
/// The string that is signed instead of the body's hash if the body has a trailer.
const UNSIGNED_WITH_TRAILER: &str = "STREAMING-UNSIGNED-PAYLOAD-TRAILER";

/// The signed part of a request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Signing {
    /// The head; the body is sent as UNSIGNED-PAYLOAD
    #[default]
    Head,
    /// The head with the SHA-256 of the body
    Payload,
    /// Nothing
    None,
}

/// Where a request has the CRC32 of its body.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Checksum {
    /// Before the body; boto3 does this over HTTP, with a signed body
    Header,
    /// After the body, which is sent in chunks of 1 MiB; boto3 does this over HTTPS
    Trailer,
}

/// A server that gets requests.
#[derive(Clone, Debug)]
pub(crate) struct Server {
    /// `host:port`, for the signature.
    pub(crate) authority: String,
    pub(crate) address: SocketAddr,
    /// For HTTPS: the host name that the server's certificate must match, and the TLS configuration with the
    /// trusted CAs.
    pub(crate) tls: Option<(String, TlsConfig)>,
}

impl fmt::Display for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.tls.is_some() { "https" } else { "http" };
        write!(f, "{scheme}://{}", self.authority)
    }
}

/// The servers and the options of requests.
#[derive(Clone, Debug)]
pub(crate) struct Endpoint {
    /// The servers, over which the connections are spread evenly. Empty if the engine runs in this process.
    pub(crate) servers: Vec<Server>,
    pub(crate) bucket: String,
    pub(crate) credentials: Option<Credentials>,
    pub(crate) region: String,
    pub(crate) signing: Signing,
    pub(crate) checksum: Option<Checksum>,
    /// Objects above this size are sent as multipart uploads with parts of this size.
    pub(crate) part_bytes: Option<u64>,
    /// Whether the contents of responses are checked.
    pub(crate) verify: bool,
    /// Whether the kernel discards the bodies of GETs.
    pub(crate) discard: bool,
    /// The TCP congestion control algorithm, or `None` for the system's default.
    pub(crate) congestion: Option<String>,
}

/// Encodes the requests of one thread.
pub(crate) struct Requests<'a> {
    endpoint: &'a Endpoint,
    workload: &'a Workload,
    /// The request signer, or `None` if requests are not signed.
    signer: Option<Signer<'a>>,
    /// The URL-escaped path `/bucket/stem`, where `stem` is the common prefix of all keys.
    stem_path: String,
    path: String,
    query: String,
}

impl<'a> Requests<'a> {
    pub(crate) fn new(endpoint: &'a Endpoint, workload: &'a Workload) -> Requests<'a> {
        let credentials =
            if endpoint.signing != Signing::None { endpoint.credentials.as_ref() } else { None };
        let signer =
            credentials.map(|keys| Signer::new(&keys.access_key, &keys.secret_key, &endpoint.region, 0));
        let stem_path = escape_path(&format!("/{}/{}", endpoint.bucket, workload.stem));
        Requests { endpoint, workload, signer, stem_path, path: String::new(), query: String::new() }
    }

    /// Writes the payload of the exchange's current request, and returns the headers that describe the
    /// payload.
    fn write_payload(&self, exchange: &mut Exchange) -> Vec<(&'static str, String)> {
        exchange.payload.clear();
        let Some(body) = exchange.body else { return Vec::new() };
        let Some(upload) = &exchange.upload else { return self.write_contents(exchange, body, 0..body.size) };
        match upload.step() {
            Step::Create if self.endpoint.checksum.is_some() => {
                vec![("x-amz-checksum-algorithm", "CRC32".to_owned())]
            }
            Step::Create => Vec::new(),
            Step::Part(range) => self.write_contents(exchange, body, range),
            Step::Complete => {
                exchange.payload.push_text(upload.document());
                Vec::new()
            }
        }
    }

    fn write_contents(
        &self,
        exchange: &mut Exchange,
        body: Body,
        range: Range<u64>,
    ) -> Vec<(&'static str, String)> {
        exchange.payload.push_contents(body, range.clone());
        let Some(checksum) = self.endpoint.checksum else { return Vec::new() };
        let crc32 = exchange.crc32.insert(exchange.payload.crc32(&self.workload.content));
        match checksum {
            Checksum::Header => vec![(CRC32_HEADER, crc32.clone())],
            Checksum::Trailer => {
                let decoded_bytes = exchange.payload.bytes();
                exchange.payload.clear();
                exchange.payload.push_chunks(body, range, crc32);
                vec![
                    ("content-encoding", "aws-chunked".to_owned()),
                    ("x-amz-decoded-content-length", decoded_bytes.to_string()),
                    ("x-amz-trailer", CRC32_HEADER.to_owned()),
                ]
            }
        }
    }

    /// Writes the head and the payload of the exchange's current request.
    fn write(&mut self, exchange: &mut Exchange) {
        let described = self.write_payload(exchange);
        let headers: Vec<(&str, &str)> =
            described.iter().map(|(name, value)| (*name, value.as_str())).collect();
        let Exchange { server, operation, head, payload, upload, token, .. } = exchange;
        let Requests { endpoint, workload, signer, stem_path, path, query } = self;
        let path = &mut *path;
        let query = &mut *query;
        path.clear();
        query.clear();
        head.clear();
        let method = match operation.action {
            Action::Put
                if matches!(upload.as_ref().map(Upload::step), Some(Step::Create | Step::Complete)) =>
            {
                "POST"
            }
            Action::Put | Action::CreateBucket => "PUT",
            Action::Get | Action::List => "GET",
            Action::Head => "HEAD",
            Action::Delete => "DELETE",
        };
        match operation.action {
            Action::CreateBucket | Action::List => append(path, format_args!("/{}", endpoint.bucket)),
            _ => {
                path.push_str(stem_path);
                append(path, format_args!("{:010}", workload.number_in_key(operation.number)));
            }
        }
        if operation.action == Action::List {
            write_list_query(query, workload, operation, token.as_deref());
        }
        if let Some(upload) = upload {
            query.push_str(&upload.query());
        }

        head.push_str(method);
        head.push(' ');
        head.push_str(path);
        if !query.is_empty() {
            head.push('?');
            head.push_str(query);
        }
        let host = &endpoint.servers[*server].authority;
        append(head, format_args!(" HTTP/1.1\r\nhost: {host}\r\n"));
        if let Some(signer) = signer {
            let hash;
            let payload = if endpoint.signing == Signing::Payload {
                hash = payload.sha256(&workload.content);
                hash.as_str()
            } else if headers.iter().any(|(name, _)| *name == "x-amz-trailer") {
                UNSIGNED_WITH_TRAILER
            } else {
                UNSIGNED_PAYLOAD
            };
            let unix_seconds = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
            signer.set_time(i64::try_from(unix_seconds).unwrap_or(i64::MAX));
            for (name, value) in
                signer.sign(&SignedParts { method, host, path, query, headers: &headers, payload })
            {
                head.extend([name, ": ", value, "\r\n"]);
            }
        }
        for (name, value) in headers {
            head.extend([name, ": ", value, "\r\n"]);
        }
        if matches!(operation.action, Action::Put | Action::CreateBucket) {
            append(head, format_args!("content-length: {}\r\n", payload.bytes()));
        }
        if let Some((offset, len)) = operation.range.filter(|(_, len)| *len > 0) {
            append(head, format_args!("range: bytes={offset}-{}\r\n", offset + len - 1));
        }
        head.push_str("\r\n");
    }
}

fn write_list_query(query: &mut String, workload: &Workload, operation: &Operation, token: Option<&str>) {
    let token = if operation.continues { token } else { None };
    if let Some(token) = token {
        append(query, format_args!("continuation-token={}&", escape(token)));
    }
    let page_keys = workload.page_keys();
    let stem = escape(&workload.stem);
    append(query, format_args!("list-type=2&max-keys={page_keys}&prefix={stem}"));
    if token.is_none() && operation.number > 0 {
        append(query, format_args!("&start-after={}", escape(&workload.key(operation.number - 1))));
    }
}

fn append(text: &mut String, arguments: fmt::Arguments<'_>) {
    let Ok(()) = text.write_fmt(arguments) else { unreachable!("writing to a string cannot fail") };
}

/// The current request and response of a connection. The struct is reused for the next request to keep its
/// buffers.
pub(crate) struct Exchange {
    /// The index in `Endpoint::servers` of the server that receives the requests.
    pub(crate) server: usize,
    pub(crate) operation: Operation,
    pub(crate) head: String,
    pub(crate) payload: Payload,
    /// The body of the object that is being uploaded, if the operation is a PUT.
    body: Option<Body>,
    /// The state of the multipart upload, if the object is sent in parts.
    upload: Option<Upload>,
    /// The CRC32 of the body or part that was sent last, in Base64.
    crc32: Option<String>,
    /// The raw head of the response, kept only during a multipart upload. The start of the body may follow
    /// the head.
    answer_head: Vec<u8>,
    pub(crate) parser: ResponseParser,
    /// The number of bytes of the response body that were received.
    received: u64,
    /// Whether all body bytes received so far were correct.
    matches: bool,
    /// The XML body of the response, such as a listing or an error document.
    document: Vec<u8>,
    /// Continuation token of the listing.
    token: Option<String>,
}

impl Exchange {
    pub(crate) fn new(server: usize) -> Exchange {
        let operation =
            Operation { action: Action::Head, number: 0, version: ABSENT, range: None, continues: false };
        Exchange {
            server,
            operation,
            head: String::with_capacity(1024),
            payload: Payload::default(),
            body: None,
            upload: None,
            crc32: None,
            answer_head: Vec::new(),
            parser: ResponseParser::default(),
            received: 0,
            matches: true,
            document: Vec::new(),
            token: None,
        }
    }

    pub(crate) fn begin(&mut self, operation: Operation, requests: &mut Requests<'_>) {
        self.operation = operation;
        self.body = (operation.action == Action::Put)
            .then(|| requests.workload.content.body(operation.number, operation.version));
        self.upload = match (self.body, requests.endpoint.part_bytes) {
            (Some(body), Some(part_bytes)) if body.size > part_bytes => {
                Some(Upload::new(body.size, part_bytes))
            }
            _ => None,
        };
        self.begin_request(requests);
    }

    /// Processes a complete response. Returns true if the response finished a step of a multipart upload, and
    /// another request follows.
    pub(crate) fn advance_upload(&mut self) -> bool {
        let Some(upload) = &mut self.upload else { return false };
        if !self.parser.head().is_some_and(|head| is_success(head.status)) {
            return false;
        }
        match upload.step() {
            Step::Create => {
                let Some(id) = element(&self.document, "UploadId") else { return false };
                upload.created(&id);
            }
            Step::Part(_) => {
                let Some(etag) = header(&self.answer_head, "etag") else { return false };
                upload.stored(&etag, self.crc32.as_deref());
            }
            Step::Complete => return false,
        }
        true
    }

    /// Encodes the next request of the operation.
    pub(crate) fn begin_request(&mut self, requests: &mut Requests<'_>) {
        requests.write(self);
        self.parser.begin(self.operation.action == Action::Head);
        self.answer_head.clear();
        self.received = 0;
        self.matches = true;
        self.document.clear();
    }

    /// Bytes of the request, head and body.
    pub(crate) fn request_bytes(&self) -> u64 {
        self.head.len() as u64 + self.payload.bytes()
    }

    /// Processes received bytes of the response. If `verify` is given, the body of a GET is compared with
    /// these expected contents.
    pub(crate) fn feed(&mut self, data: &[u8], verify: Option<&Content>) -> Result<(), Malformed> {
        if self.upload.is_some() && self.parser.head().is_none() {
            self.answer_head.extend_from_slice(data);
        }
        let Exchange { operation, parser, received, matches, document, .. } = self;
        let expected = verify.map(|content| (content, content.body(operation.number, operation.version)));
        let first = operation.range.map_or(0, |(offset, _)| offset);
        parser.feed(data, |head: Head, bytes| {
            if operation.action == Action::Get && is_success(head.status) {
                if let Some((content, body)) = expected {
                    *matches &= content.matches(body, first + *received, bytes);
                }
            } else if document.len() + bytes.len() <= DOCUMENT_BYTES_MAX {
                document.extend_from_slice(bytes);
            }
            *received += bytes.len() as u64;
        })
    }

    /// Returns how many body bytes of a successful GET are still to be received. The caller may discard these
    /// bytes.
    pub(crate) fn unread(&self) -> Option<u64> {
        let head = self.parser.head().filter(|head| is_success(head.status));
        if head.is_some() && self.operation.action == Action::Get { self.parser.body_left() } else { None }
    }

    /// Counts discarded bytes of the body.
    pub(crate) fn skip(&mut self, len: u64) {
        self.parser.skip(len);
        self.received += len;
    }

    /// Checks a complete response.
    pub(crate) fn verdict(&mut self, workload: &Workload, verify: bool) -> Verdict {
        let Some(head) = self.parser.head() else { unreachable!("the answer is complete") };
        let Operation { action, number, version, range, .. } = self.operation;
        let good = Verdict::Good { bytes: self.received, keys: 0, more: false };
        let name = || format!("{action} {}", workload.key(number));
        match action {
            Action::Get | Action::Head if version == ABSENT => match head.status {
                404 => good,
                200 | 206 => Verdict::Wrong(format!("{}: deleted, but still there", name())),
                _ => self.refused(head),
            },
            _ if !is_success(head.status) => {
                let refused = self.refused(head);
                let exists = |code: &str| code.ends_with("BucketAlreadyOwnedByYou");
                match &refused {
                    Verdict::Refused(code) if action == Action::CreateBucket && exists(code) => good,
                    _ => refused,
                }
            }
            Action::Put => match self.upload.as_ref().map(Upload::step) {
                Some(Step::Create) => Verdict::Wrong(format!("{}: no UploadId", name())),
                Some(Step::Part(_)) => Verdict::Wrong(format!("{}: a part has no ETag", name())),
                // S3 may send an error document with status 200, so a response without an ETag counts as a
                // refusal.
                Some(Step::Complete) if element(&self.document, "ETag").is_none() => self.refused(head),
                _ => Verdict::Good { bytes: self.body.map_or(0, |body| body.size), keys: 0, more: false },
            },
            Action::Get | Action::Head => {
                let expected = range.map_or(workload.content.body(number, version).size, |(_, len)| len);
                let length = if action == Action::Get { Some(self.received) } else { head.content_length };
                match (length, range.is_some_and(|(_, len)| len > 0), head.status) {
                    (Some(length), ..) if length != expected => {
                        Verdict::Wrong(format!("{}: {length} bytes instead of {expected}", name()))
                    }
                    (None, ..) => Verdict::Wrong(format!("{}: no content-length", name())),
                    (_, true, 200) => Verdict::Wrong(format!("{}: status 200 to a range", name())),
                    _ if !self.matches => Verdict::Wrong(format!("{}: wrong contents", name())),
                    _ => good,
                }
            }
            Action::List => self.listing(workload, verify),
            Action::Delete | Action::CreateBucket => good,
        }
    }

    fn refused(&self, head: Head) -> Verdict {
        let status = head.status;
        Verdict::Refused(match element(&self.document, "Code") {
            Some(code) => format!("{status} {}", code.chars().take(64).collect::<String>()),
            None => status.to_string(),
        })
    }

    fn listing(&mut self, workload: &Workload, verify: bool) -> Verdict {
        let start = self.operation.number;
        let keys = memmem::find_iter(&self.document, "<Key>").count() as u64;
        let more = element(&self.document, "IsTruncated").is_some_and(|text| text == "true");
        self.token = if more { element(&self.document, "NextContinuationToken") } else { None };
        let wrong = |what: String| Verdict::Wrong(format!("list from {}: {what}", workload.key(start)));
        if more && self.token.is_none() {
            return wrong("truncated, but without a continuation token".to_owned());
        }
        if workload.knows_listings() {
            let expected = workload.page_keys().min(workload.objects - start);
            if keys != expected {
                return wrong(format!("{keys} keys instead of {expected}"));
            }
        }
        if verify {
            let mut last = None;
            for (index, at) in memmem::find_iter(&self.document, "<Key>").enumerate() {
                let shown = element(&self.document[at..], "Key").unwrap_or_default();
                if workload.knows_listings() && shown != workload.key(start + index as u64) {
                    return wrong(format!("`{shown}` instead of {}", workload.key(start + index as u64)));
                }
                if !shown.starts_with(&workload.stem) || last.as_ref().is_some_and(|last| *last >= shown) {
                    return wrong(format!("`{shown}` is out of order"));
                }
                last = Some(shown);
            }
        }
        Verdict::Good { bytes: self.received, keys, more }
    }
}

fn is_success(status: u16) -> bool {
    (200..300).contains(&status)
}

/// The value of the first header with this name.
fn header(head: &[u8], name: &str) -> Option<String> {
    let text = String::from_utf8_lossy(head);
    let mut headers = text.lines().filter_map(|line| line.split_once(':'));
    headers.find(|(found, _)| found.eq_ignore_ascii_case(name)).map(|(_, value)| value.trim().to_owned())
}

/// The text of the first element with this name.
fn element(document: &[u8], name: &str) -> Option<String> {
    let open = format!("<{name}>");
    let start = memmem::find(document, open.as_bytes())? + open.len();
    let len = memmem::find(&document[start..], format!("</{name}>").as_bytes())?;
    let text = String::from_utf8_lossy(&document[start..start + len]);
    if !text.contains('&') {
        return Some(text.into_owned());
    }
    let text = text.replace("&lt;", "<").replace("&gt;", ">").replace("&quot;", "\"").replace("&apos;", "'");
    Some(text.replace("&amp;", "&"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workload::{FIRST, Flow, Window};
    use std::time::Instant;

    fn endpoint(signing: Signing) -> Endpoint {
        let credentials = Credentials { access_key: "root".to_owned(), secret_key: "root-secret".to_owned() };
        let server = |authority: &str| Server {
            authority: authority.to_owned(),
            address: SocketAddr::from(([127, 0, 0, 1], 9000)),
            tls: None,
        };
        Endpoint {
            servers: vec![server("localhost:9000"), server("other:9000")],
            bucket: "bench".to_owned(),
            credentials: Some(credentials),
            region: "us-east-1".to_owned(),
            signing,
            checksum: None,
            part_bytes: None,
            verify: true,
            discard: false,
            congestion: None,
        }
    }

    fn workload(objects: u64) -> Workload {
        let content = Content::new("a b/", 1, "100".parse().unwrap());
        let window = Window { measure_from: Instant::now(), until: None };
        let flow = Flow::List { page_keys: 3 };
        Workload::new(flow, ("a b/".to_owned(), objects), content, window, 1, None)
    }

    fn operation(action: Action) -> Operation {
        Operation { action, number: 7, version: FIRST, range: None, continues: false }
    }

    fn request(operation: Operation, signing: Signing) -> String {
        let endpoint = endpoint(signing);
        let workload = workload(10);
        let mut exchange = Exchange::new(0);
        exchange.begin(operation, &mut Requests::new(&endpoint, &workload));
        exchange.head
    }

    /// The verdict on an answer that arrives in pieces.
    fn judge(operation: Operation, answer: &[u8]) -> Verdict {
        let endpoint = endpoint(Signing::None);
        let workload = workload(10);
        let mut exchange = Exchange::new(0);
        exchange.begin(operation, &mut Requests::new(&endpoint, &workload));
        for piece in answer.chunks(7) {
            exchange.feed(piece, Some(&workload.content)).unwrap();
        }
        assert!(exchange.parser.done());
        exchange.verdict(&workload, true)
    }

    fn body(number: u64) -> Vec<u8> {
        let workload = workload(10);
        let mut slices = buckets_tools_node::content::Slices::default();
        workload.content.slices(workload.content.body(number, FIRST), 0, 100, &mut slices);
        slices.as_slice().iter().flat_map(|slice| slice.to_vec()).collect()
    }

    fn answer(status: u16, body: &[u8]) -> Vec<u8> {
        let mut answer =
            format!("HTTP/1.1 {status} X\r\ncontent-length: {}\r\n\r\n", body.len()).into_bytes();
        answer.extend_from_slice(body);
        answer
    }

    const GOOD: Verdict = Verdict::Good { bytes: 100, keys: 0, more: false };

    fn wrong(verdict: Verdict) -> String {
        match verdict {
            Verdict::Wrong(description) => description,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn requests_have_the_right_target() {
        let put = request(operation(Action::Put), Signing::None);
        let expected =
            "PUT /bench/a%20b/0000000007 HTTP/1.1\r\nhost: localhost:9000\r\ncontent-length: 100\r\n\r\n";
        assert_eq!(put, expected);
        let get = Operation { range: Some((10, 20)), ..operation(Action::Get) };
        let expected =
            "GET /bench/a%20b/0000000007 HTTP/1.1\r\nhost: localhost:9000\r\nrange: bytes=10-29\r\n\r\n";
        assert_eq!(request(get, Signing::None), expected);
        let list = request(operation(Action::List), Signing::None);
        let expected =
            "GET /bench?list-type=2&max-keys=3&prefix=a%20b%2F&start-after=a%20b%2F0000000006 HTTP/1.1\r\n";
        assert!(list.starts_with(expected), "{list}");
        let create = request(operation(Action::CreateBucket), Signing::Payload);
        assert!(create.starts_with("PUT /bench HTTP/1.1\r\n") && create.contains("content-length: 0\r\n"));
        assert!(create.contains("x-amz-content-sha256: e3b0c442"), "{create}");
    }

    #[test]
    fn requests_are_signed_for_their_server() {
        let endpoint = endpoint(Signing::Head);
        let workload = workload(10);
        let mut requests = Requests::new(&endpoint, &workload);
        let [first, other] = [0, 1].map(|server| {
            let mut exchange = Exchange::new(server);
            exchange.begin(operation(Action::Put), &mut requests);
            exchange.head
        });
        assert!(first.contains("host: localhost:9000\r\n") && other.contains("host: other:9000\r\n"));
        let signature = |head: &str| head.split_once("Signature=").unwrap().1[..64].to_owned();
        assert_ne!(signature(&first), signature(&other));
    }

    #[test]
    fn a_signed_payload_is_the_hash_of_the_body() {
        use sha2::Digest;
        let put = request(operation(Action::Put), Signing::Payload);
        let hash = hex::encode(sha2::Sha256::digest(body(7)));
        assert!(put.contains(&format!("x-amz-content-sha256: {hash}\r\n")), "{put}");
        let unsigned = request(operation(Action::Put), Signing::Head);
        assert!(unsigned.contains("x-amz-content-sha256: UNSIGNED-PAYLOAD\r\n"), "{unsigned}");
    }

    #[test]
    fn an_upload_that_fails_after_the_status_200_is_an_error() {
        let endpoint = Endpoint { part_bytes: Some(60), ..endpoint(Signing::None) };
        let workload = workload(10);
        let mut requests = Requests::new(&endpoint, &workload);
        let mut exchange = Exchange::new(0);
        exchange.begin(operation(Action::Put), &mut requests);
        let created = answer(200, b"<UploadId>a+b</UploadId>");
        let stored = b"HTTP/1.1 200 OK\r\nETag: x\r\ncontent-length: 0\r\n\r\n".to_vec();
        for (query, bytes, reply) in [
            ("?uploads= ", 0, &created),
            ("?partNumber=1&uploadId=a%2Bb ", 60, &stored),
            ("?partNumber=2&uploadId=a%2Bb ", 40, &stored),
        ] {
            assert!(exchange.head.contains(query), "{}", exchange.head);
            assert_eq!(exchange.payload.bytes(), bytes);
            exchange.feed(reply, None).unwrap();
            assert!(exchange.advance_upload());
            exchange.begin_request(&mut requests);
        }
        exchange.feed(&answer(200, b"<Error><Code>InternalError</Code></Error>"), None).unwrap();
        assert!(!exchange.advance_upload());
        assert_eq!(exchange.verdict(&workload, false), Verdict::Refused("200 InternalError".to_owned()));
    }

    #[test]
    fn bodies_must_be_correct() {
        assert_eq!(judge(operation(Action::Get), &answer(200, &body(7))), GOOD);
        assert!(wrong(judge(operation(Action::Get), &answer(200, &body(8)))).contains("wrong contents"));
        assert!(
            wrong(judge(operation(Action::Get), &answer(200, &body(7)[1..]))).contains("99 bytes instead")
        );
        let mut last = body(7);
        last[99] ^= 1;
        assert!(wrong(judge(operation(Action::Get), &answer(200, &last))).contains("wrong contents"));

        let range = Operation { range: Some((10, 20)), ..operation(Action::Get) };
        let twenty = Verdict::Good { bytes: 20, keys: 0, more: false };
        assert_eq!(judge(range, &answer(206, &body(7)[10..30])), twenty);
        assert!(wrong(judge(range, &answer(206, &body(7)[..20]))).contains("wrong contents"));
        assert!(wrong(judge(range, &answer(200, &body(7)[10..30]))).contains("status 200"));
        let head = b"HTTP/1.1 200 OK\r\ncontent-length: 100\r\n\r\n";
        assert_eq!(judge(operation(Action::Head), head), Verdict::Good { bytes: 0, keys: 0, more: false });
        let head = b"HTTP/1.1 200 OK\r\ncontent-length: 101\r\n\r\n";
        wrong(judge(operation(Action::Head), head));
    }

    #[test]
    fn deleted_objects_must_stay_deleted() {
        for action in [Action::Get, Action::Head] {
            let gone = Operation { version: ABSENT, ..operation(action) };
            let raw: &[u8] = b"HTTP/1.1 404 Not Found\r\ncontent-length: 0\r\n\r\n";
            assert_eq!(judge(gone, raw), Verdict::Good { bytes: 0, keys: 0, more: false });
            let found: &[u8] = b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n";
            assert!(wrong(judge(gone, found)).contains("deleted, but still there"));
            assert_eq!(judge(operation(action), raw), Verdict::Refused("404".to_owned()));
        }
    }

    #[test]
    fn errors_are_named_by_their_code() {
        let error = b"<?xml version=\"1.0\"?><Error><Code>SlowDown</Code><Message>m</Message></Error>";
        for action in [Action::Put, Action::Get, Action::List, Action::Delete] {
            let refused = Verdict::Refused("503 SlowDown".to_owned());
            assert_eq!(judge(operation(action), &answer(503, error)), refused);
        }
        let owned = b"<Error><Code>BucketAlreadyOwnedByYou</Code></Error>";
        assert!(matches!(judge(operation(Action::CreateBucket), &answer(409, owned)), Verdict::Good { .. }));
        let taken = b"<Error><Code>BucketAlreadyExists</Code></Error>";
        assert!(matches!(judge(operation(Action::CreateBucket), &answer(409, taken)), Verdict::Refused(_)));
    }

    #[test]
    fn listings_must_have_all_keys_in_order() {
        let page = |keys: &[u64], rest: &str| {
            let keys: String =
                keys.iter().map(|key| format!("<Contents><Key>a b/{key:010}</Key></Contents>")).collect();
            answer(200, format!("<ListBucketResult>{keys}{rest}</ListBucketResult>").as_bytes())
        };
        let list = operation(Action::List);
        let end = "<IsTruncated>false</IsTruncated>";
        let verdict = judge(list, &page(&[7, 8, 9], end));
        assert!(matches!(verdict, Verdict::Good { keys: 3, more: false, .. }), "{verdict:?}");
        let more = "<IsTruncated>true</IsTruncated><NextContinuationToken>a&amp;b</NextContinuationToken>";
        assert!(matches!(judge(list, &page(&[7, 8, 9], more)), Verdict::Good { keys: 3, more: true, .. }));
        assert!(wrong(judge(list, &page(&[7, 8], end))).contains("2 keys instead of 3"));
        assert!(wrong(judge(list, &page(&[7, 9, 10], end))).contains("instead of a b/0000000008"));
        wrong(judge(list, &page(&[7, 8, 9], "<IsTruncated>true</IsTruncated>")));
        assert_eq!(element(b"<A>x&lt;&amp;lt;</A>", "A").unwrap(), "x<&lt;");
    }
}
