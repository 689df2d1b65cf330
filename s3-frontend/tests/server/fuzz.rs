//! Sends mutated requests through the whole path of a connection. Everything that records requests is
//! enabled: the log, the audit log, access logs, the trace, spans and change feeds.
//!
//! To run more seeds: `BUCKETS_SIM_SEEDS=1000 cargo test -p buckets-s3 --test server fuzz::`.

#[path = "../../../tools/fuzz/src/mutate.rs"]
mod mutate;

use crate::browsers::{form, signed};
use crate::client::{Client, Reply, Request};
use crate::fixture::{Fixture, VERSIONED, with_options};
use crate::log::Log;
use crate::logging::{logs, to_bucket};
use buckets_env::Stream;
use buckets_env::sim::sweep;
use buckets_s3_core::server::{
    AuditEntry, AuditLog, AuditScope, Compatibility, Limits, Options, Serves, Spans,
};
use mutate::Mutator;
use serde_json::Value;
use std::time::Duration;

const REQUESTS_PER_SEED: usize = 500;
const LOG_EVERY: Duration = Duration::from_secs(60);
/// How long to wait for a response. Some responses are streams that never end.
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(500);
const TRACE: &str = "/buckets/admin/v1/requests";

const POLICY: &str = r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Principal":"*","Action":["s3:*Object*","s3:List*"],
    "Resource":["arn:aws:s3:::bucket","arn:aws:s3:::bucket/*"],"Condition":{"StringNotLike":{"aws:Referer":"*evil*"}}}]}"#;

/// Valid requests to mutate. Each row holds the method and target, the headers, and the body. `UPLOAD` is
/// replaced with the id of a multipart upload.
const REQUESTS: &[(&str, &[&str], &str)] = &[
    ("GET /?max-buckets=10&prefix=b&bucket-region=us-east-1", &[], ""),
    (
        "GET /bucket?list-type=2&prefix=dir%2F&delimiter=%2F&max-keys=5&start-after=a&encoding-type=url",
        &[],
        "",
    ),
    ("GET /bucket?list-type=2&continuation-token=a2V5&fetch-owner=true", &[], ""),
    ("GET /bucket?versions&key-marker=key&version-id-marker=null", &[], ""),
    ("GET /bucket?uploads&key-marker=a&upload-id-marker=UPLOAD&max-uploads=3", &[], ""),
    ("GET /bucket?events=s3%3AObjectCreated%3A%2A&prefix=a&suffix=b", &[], ""),
    (
        "GET /bucket/key?response-content-disposition=inline&response-expires=0",
        &["range: bytes=1-4", "if-range: \"a\""],
        "",
    ),
    (
        "GET /bucket/key?partNumber=1",
        &["if-modified-since: Tue, 14 Nov 2023 22:13:20 GMT", "x-amz-checksum-mode: ENABLED"],
        "",
    ),
    ("GET /bucket/key?attributes", &["x-amz-object-attributes: ETag,ObjectParts", "x-amz-max-parts: 3"], ""),
    (
        "HEAD /bucket/key?versionId=null",
        &["if-none-match: \"a\", W/\"b\"", "accept-encoding: gzip;q=0.5"],
        "",
    ),
    (
        "OPTIONS /bucket/key",
        &[
            "origin: https://a.com",
            "access-control-request-method: PUT",
            "access-control-request-headers: a,b",
        ],
        "",
    ),
    (
        "PUT /bucket/key",
        &[
            "x-amz-meta-a: =?UTF-8?B?w6Q=?=",
            "x-amz-tagging: a=b&c=%20",
            "content-type: text/plain",
            "expires: 0",
        ],
        "content",
    ),
    (
        "PUT /bucket/dir/a%20b",
        &["content-md5: XUFAKrxLKna5cZ2REBfFkg==", "x-amz-checksum-crc32: NhCmhg==", "if-none-match: *"],
        "hello",
    ),
    ("PUT /bucket/key", &["x-amz-write-offset-bytes: 7", "expect: 100-continue"], "more"),
    (
        "PUT /bucket/locked",
        &["x-amz-object-lock-mode: GOVERNANCE", "x-amz-object-lock-retain-until-date: 2100-01-01T00:00:00Z"],
        "a",
    ),
    (
        "PUT /bucket/secret",
        &["x-amz-server-side-encryption: aws:kms", "x-amz-server-side-encryption-context: eyJhIjoiYiJ9"],
        "a",
    ),
    (
        "PUT /bucket/acl",
        &["x-amz-grant-read: id=\"a\", uri=\"http://acs.amazonaws.com/groups/global/AllUsers\""],
        "a",
    ),
    (
        "PUT /bucket/chunks",
        &[
            "x-amz-content-sha256: STREAMING-UNSIGNED-PAYLOAD-TRAILER",
            "x-amz-decoded-content-length: 5",
            "x-amz-trailer: x-amz-checksum-crc32",
        ],
        "5\r\nhello\r\n0\r\nx-amz-checksum-crc32:NhCmhg==\r\n\r\n",
    ),
    (
        "PUT /bucket/copy",
        &["x-amz-copy-source: /bucket/key?versionId=null", "x-amz-metadata-directive: REPLACE"],
        "",
    ),
    ("PUT /bucket/moved?renameObject", &["x-amz-rename-source: /bucket/copy", "x-amz-client-token: a"], ""),
    (
        "POST /bucket/other?uploads",
        &["x-amz-checksum-algorithm: CRC32", "x-amz-checksum-type: FULL_OBJECT"],
        "",
    ),
    ("PUT /bucket/parts?partNumber=1&uploadId=UPLOAD", &[], "hello"),
    (
        "PUT /bucket/parts?partNumber=2&uploadId=UPLOAD",
        &["x-amz-copy-source: bucket/key", "x-amz-copy-source-range: bytes=0-3"],
        "",
    ),
    ("GET /bucket/parts?uploadId=UPLOAD&part-number-marker=1&max-parts=2", &[], ""),
    (
        "POST /bucket/parts?uploadId=UPLOAD",
        &["x-amz-mp-object-size: 6"],
        "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>5d41402abc4b2a76b9719d911017c592</ETag></Part></CompleteMultipartUpload>",
    ),
    ("DELETE /bucket/copy?versionId=null", &["if-match: \"a\"", "x-amz-if-match-size: 7"], ""),
    (
        "POST /bucket?delete",
        &[],
        "<Delete><Object><Key>a&amp;b</Key><VersionId>null</VersionId><Size>1</Size></Object><Quiet>true</Quiet></Delete>",
    ),
    (
        "PUT /bucket/key?tagging",
        &[],
        "<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>",
    ),
    (
        "PUT /bucket/key?retention",
        &[],
        "<Retention><Mode>GOVERNANCE</Mode><RetainUntilDate>2100-01-01T00:00:00.000Z</RetainUntilDate></Retention>",
    ),
    ("PUT /bucket?policy", &[], POLICY),
    (
        "PUT /bucket?cors",
        &[],
        "<CORSConfiguration><CORSRule><AllowedOrigin>https://*.com</AllowedOrigin><AllowedMethod>PUT</AllowedMethod><AllowedHeader>*</AllowedHeader>\
         <MaxAgeSeconds>5</MaxAgeSeconds></CORSRule></CORSConfiguration>",
    ),
    (
        "PUT /bucket?lifecycle",
        &[],
        "<LifecycleConfiguration><Rule><ID>a</ID><Status>Enabled</Status><Filter><And><Prefix>dir</Prefix><ObjectSizeLessThan>9</ObjectSizeLessThan>\
         </And></Filter><Expiration><Days>3</Days></Expiration></Rule></LifecycleConfiguration>",
    ),
    (
        "PUT /bucket?website",
        &[],
        "<WebsiteConfiguration><IndexDocument><Suffix>key</Suffix></IndexDocument><RoutingRules><RoutingRule><Condition><KeyPrefixEquals>dir\
         </KeyPrefixEquals></Condition><Redirect><ReplaceKeyPrefixWith>b</ReplaceKeyPrefixWith></Redirect></RoutingRule></RoutingRules></WebsiteConfiguration>",
    ),
    (
        "PUT /new-bucket",
        &[],
        "<CreateBucketConfiguration><LocationConstraint>us-east-1</LocationConstraint></CreateBucketConfiguration>",
    ),
    ("GET /dir/key", &["host: bucket.web.org"], ""),
    (
        "POST /",
        &["content-type: application/x-www-form-urlencoded"],
        "Action=AssumeRole&Version=2011-06-15&DurationSeconds=900",
    ),
    ("POST /?Action=AssumeRoleWithWebIdentity&Version=2011-06-15&WebIdentityToken=e30.e30.e30", &[], ""),
    (
        "POST /",
        &["content-type: application/x-www-form-urlencoded"],
        "Action=CreateUser&Version=2010-05-08&UserName=a&Path=/a/&Tags.member.1.Key=a",
    ),
    ("GET /minio/admin/v3/user-info?accessKey=a", &[], ""),
    (
        "PUT /minio/admin/v3/set-bucket-quota?bucket=new-bucket",
        &[],
        r#"{"quota":100,"size":100,"quotatype":"hard"}"#,
    ),
    (
        "POST /buckets/admin/v1/identities",
        &[],
        r#"{"addUser":{"name":"alice","secretKey":"secret-of-alice","policies":["readonly"]}}"#,
    ),
    ("GET /buckets/admin/v1/requests?after=%3D5&filter=%7B%22text%22%3A%22a%22%7D", &[], ""),
];

/// Headers that may be added to any request, and whose values can appear in logs and traces.
const HEADERS: &[&str] = &[
    "user-agent: aws-cli/2 \"ä\"",
    "referer: http://a.com/?X-Amz-Signature=a",
    "traceparent: 00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01",
    "x-forwarded-for: 192.0.2.1, [::1]:80",
    "origin: https://a.com",
    "x-amz-expected-bucket-owner: 000000000000",
    "x-amz-security-token: AAAA",
];

struct Fuzzer {
    fixture: Fixture,
    mutator: Mutator,
    /// The client whose keys sign the requests.
    root: Client,
    upload: String,
}

impl Fuzzer {
    fn below(&self, limit: usize) -> usize {
        (self.fixture.env.random_u64() % limit as u64) as usize
    }

    fn mutated(&mut self, bytes: &[u8]) -> Vec<u8> {
        self.mutator.mutate(&[bytes.to_vec()])
    }

    /// Like [`Fuzzer::mutated`], but removes control characters, so that the result fits in a header line.
    fn mutated_text(&mut self, text: &str) -> String {
        String::from_utf8_lossy(&self.mutated(text.as_bytes())).replace(char::is_control, "")
    }

    /// Mutates the path or one query value, and percent-encodes the result as signing requires.
    fn mutated_target(&mut self, target: &str) -> String {
        let starts: Vec<usize> = target.match_indices(['/', '=']).map(|(at, _)| at + 1).collect();
        let start = starts[self.below(starts.len())];
        let end = target[start..].find(['?', '&']).map_or(target.len(), |length| start + length);
        let encode = |byte: u8| {
            if byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
                char::from(byte).to_string()
            } else {
                format!("%{byte:02X}")
            }
        };
        let value = String::from_utf8_lossy(&self.mutated(&target.as_bytes()[start..end])).into_owned();
        format!("{}{}{}", &target[..start], value.bytes().map(encode).collect::<String>(), &target[end..])
    }

    /// Returns a request from `REQUESTS` with one part mutated. Most mutations are made before signing,
    /// because otherwise the request fails authentication and reaches no operation.
    fn request(&mut self) -> Vec<u8> {
        let (line, headers, body) = REQUESTS[self.below(REQUESTS.len())];
        let (method, target) = line.split_once(' ').unwrap();
        let mut request = Request::new(method, &target.replace("UPLOAD", &self.upload)).body(body);
        for header in headers.iter().chain(HEADERS.get(self.below(2 * HEADERS.len()))) {
            let (name, value) = header.split_once(": ").unwrap();
            request = request.header(name, value);
        }
        if line.contains("Action=") || body.contains("Action=") {
            request = request.service(if body.contains("CreateUser") { "iam" } else { "sts" });
        }
        match self.below(4) {
            0 => request.target = self.mutated_target(&request.target),
            1 if !request.headers.is_empty() => {
                let at = self.below(request.headers.len());
                request.headers[at].1 = self.mutated_text(&request.headers[at].1.clone());
            }
            1 | 2 if !body.is_empty() => request.body = self.mutated(body.as_bytes()),
            _ => {}
        }
        request.payload = request
            .headers
            .iter()
            .find(|(name, _)| name == "x-amz-content-sha256")
            .map(|(_, value)| value.clone());
        let unsigned = |target: &str| {
            let headers: String =
                request.headers.iter().map(|(name, value)| format!("{name}: {value}\r\n")).collect();
            let host = if headers.contains("host: ") { "" } else { "Host: server:9000\r\n" };
            format!(
                "{method} {target} HTTP/1.1\r\n{host}{headers}Content-Length: {}\r\n\r\n",
                request.body.len()
            )
            .into_bytes()
        };
        let head = match self.below(10) {
            0 => unsigned(&request.target),
            1 => unsigned(&self.root.presign(method, &request.target, 60)),
            2 => unsigned(&self.root.presign_version_2(method, &request.target, "/bucket/key", 60)),
            _ => self.root.sign(&request).head,
        };
        let whole = match self.below(40) {
            0 => form(
                &signed(&[("key", "a/${filename}")], r#"["starts-with","$key",""],{"bucket":"bucket"}"#),
                "file",
            )
            .into_bytes(),
            _ => [head, request.body].concat(),
        };
        // Sometimes also mutates the finished request, either in its request line or anywhere.
        let first_line = memchr::memchr(b'\r', &whole).unwrap();
        match self.below(10) {
            0 => [
                &self.mutated(&whole[..first_line - " HTTP/1.1".len()]),
                &whole[first_line - " HTTP/1.1".len()..],
            ]
            .concat(),
            1 => self.mutated(&whole),
            _ => whole,
        }
    }
}

/// Sends `request` and returns the first response, or `None` if no complete response arrives in time.
async fn exchange(fixture: &Fixture, stream: Stream, request: &[u8]) -> Option<Reply> {
    let mut client = fixture.client_on(stream);
    // The server may close the connection before it has read the whole request.
    let _ = client.stream.write_all(request).await;
    let _ = client.stream.shutdown_write().await;
    let method = if request.starts_with(b"HEAD ") { "HEAD" } else { "GET" };
    fixture.env.timeout(RESPONSE_TIMEOUT, client.try_reply(method)).await.flatten()
}

/// Runs `test` with all logs and traces enabled, and checks their output.
fn with_recorders<F: Future<Output = ()>>(seed: u64, test: impl Fn(Fixture, Log) -> F) {
    let (audit, audited) = AuditLog::new(AuditScope::All, "node", 64 << 20);
    let (spans, exported) = Spans::new(1);
    let options = Options {
        audit: Some(audit),
        spans: Some(spans),
        compatibility: [Compatibility::Aws, Compatibility::Minio][seed as usize % 2],
        domains: vec!["web.org".to_owned()],
        trusted_proxies: vec![buckets_policy::Network::parse("10.0.0.0/8").unwrap()],
        limits: Limits { access_log_every: LOG_EVERY, ..Limits::default() },
        ..Options::default()
    };
    let log = Log::default();
    let run = async |fixture: Fixture| {
        let mut root = fixture.client().await;
        for bucket in ["/bucket", "/logs"] {
            root.put(bucket, "").await.expect(200);
        }
        root.put("/bucket/key", "content").await.expect(200);
        if seed % 4 >= 2 {
            root.put("/bucket?versioning", VERSIONED).await.expect(200);
        }
        let feed = "<NotificationConfiguration><EventBridgeConfiguration/></NotificationConfiguration>";
        root.put("/bucket?notification", feed).await.expect(200);
        root.put("/bucket?policy", POLICY).await.expect(204);
        root.put("/bucket?logging", to_bucket("logs")).await.expect(200);
        root.get(TRACE).await.expect(200);
        test(fixture.clone(), log.clone()).await;
        let traced = fixture.client().await.get(TRACE).await.expect(200);
        assert_ne!(
            serde_json::from_slice::<Value>(&traced.body).unwrap()["requests"],
            Value::Array(Vec::new())
        );
        fixture.env.sleep(2 * LOG_EVERY).await;
        let lines = logs(&fixture).await.concat();
        assert!(lines.len() > 1 && lines.iter().all(|line| line.split(' ').nth(1) == Some("bucket")));
    };
    log.record(tracing::Level::DEBUG, || with_options(seed, options, run));
    let lines = std::iter::from_fn(|| audited.next_queued()).map(|entry| match entry {
        AuditEntry::Line(line) => line,
        other => panic!("{other:?}"),
    });
    for documents in [lines.collect::<Vec<_>>(), exported.try_iter().collect()] {
        assert!(!documents.is_empty());
        // The document of one request may hold several comma-separated spans, so it is parsed as an array.
        let is_json = |document: &Vec<u8>| {
            serde_json::from_slice::<Value>(&[b"[", &document[..], b"]"].concat()).is_ok()
        };
        assert!(documents.iter().all(is_json));
    }
}

#[test]
fn a_target_that_cannot_be_decoded_is_refused_and_recorded() {
    with_recorders(0, async |fixture, _| {
        let mut client = fixture.client().await;
        for query in ["list-type=2&prefix=100%", "a&%ff", &"a&".repeat(1025)] {
            client.get("/bucket?versions&prefix=before").await.expect(200);
            client.write(format!("GET /bucket?{query} HTTP/1.1\r\nHost: h\r\n\r\n")).await;
            client.reply("GET").await.expect_error(400, "InvalidURI");
        }
        fixture.env.sleep(2 * LOG_EVERY).await;
        let lines = logs(&fixture).await.concat();
        assert_eq!(lines.iter().filter(|line| line.contains(" 400 InvalidURI ")).count(), 3, "{lines:?}");
        fixture.client().await.get(TRACE).await.expect(200);
        fixture.client().await.get("/bucket").await.expect(200);
    });
}

#[test]
fn no_request_panics_or_is_an_internal_error() {
    sweep(0..8, |seed| {
        with_recorders(seed, async |fixture, log| {
            let mut root = fixture.client().await;
            let upload =
                root.post("/bucket/parts?uploads", "").await.expect(200).element("UploadId").unwrap();
            let mut fuzzer = Fuzzer { fixture: fixture.clone(), mutator: Mutator::new(seed), root, upload };
            drop(fixture.connect_to(Serves::Websites).await);
            let mut served = 0;
            for number in 0..REQUESTS_PER_SEED {
                if number % 10 == 0 {
                    // Polls the trace to keep it active, because tracing stops when nobody requests it.
                    fixture
                        .client()
                        .await
                        .get(&format!("{TRACE}?after=%3D{}", u64::MAX - 1))
                        .await
                        .expect(200);
                }
                let request = fuzzer.request();
                let is_for_website = memchr::memmem::find(&request, b".web.org").is_some() && number % 2 == 0;
                let stream =
                    if is_for_website { fixture.connect_again().await } else { fixture.connect().await };
                let status = exchange(&fixture, stream, &request).await.map(|reply| reply.status);
                let is_right = status != Some(500) && fixture.panics() == 0;
                assert!(is_right, "{status:?} for {}: {:?}", request.escape_ascii(), log.lines("ERROR"));
                served += usize::from(status.is_some_and(|status| status < 300));
            }
            assert!(served > REQUESTS_PER_SEED / 10, "only {served} requests have reached their operation");
        });
    });
}
