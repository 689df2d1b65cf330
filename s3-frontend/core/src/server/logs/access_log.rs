//! AWS-style server access logging: a log of a bucket's requests, which the bucket's owner receives as
//! objects in a target bucket. <https://docs.aws.amazon.com/AmazonS3/latest/userguide/LogFormat.html>
//!
//! What must hold:
//! - A request never waits for the log. Logging is best effort, as at AWS: if the buffer is full, lines are
//!   dropped and counted, and a crash loses the lines that are not written yet.
//! - Lines are written within seconds, so that a crash loses few. The cores of a node pool their lines
//!   (`Options::log_lines`), so that the number of log objects does not grow with the number of cores.
//! - Lines that one client can cause in bulk may fill only part of the buffer, so that room remains for other
//!   lines ([`Rank`]). Client-supplied texts are truncated.
//! - Writing a log object does not count as a request, so a bucket that receives its own log does not log
//!   endlessly.
//! - No line contains a secret, and a client cannot forge a line through the values that it sends.

use super::audit::{Ended, Sender, cut, value_in};
use crate::protocol::date::imf_fixdate;
use crate::protocol::http::target::{Slash, decode, encode, encode_into};
use crate::protocol::s3::auth::SignatureScheme;
use crate::protocol::s3::error::{Code, S3Result};
use crate::protocol::s3::logging::LogObject;
use crate::protocol::s3::route::{Operation, is_subresource};
use crate::server::call::{SignatureInfo, SignaturePlace};
use crate::server::options::Serves;
use crate::server::snapshot_names;
use crate::server::telemetry::log_lines::{EARLY_BYTES, Lines};
use crate::server::{Shared, quota};
use buckets_engine::api::{BucketDocument, BucketInfo, PutRequest};
use buckets_engine::core::Next;
use buckets_engine::timings::Wait;
use buckets_env::{Instant, Notify};
use buckets_identity::canonical_id;
use buckets_policy::IdentityKind;
use buckets_ring::id::BucketId;
use serde_json::Value;
use std::cell::{Cell, RefCell};
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// The memory for buffered log lines, in bytes. Lines that are currently being written do not count.
const WAITING_BYTES_MAX: usize = 16 << 20;
/// The memory for the buffered log lines of one bucket and day, in bytes, so that a busy bucket does not make
/// other buckets lose lines.
const BUCKET_BYTES_MAX: usize = WAITING_BYTES_MAX / 4;
const _: () = assert!(EARLY_BYTES < Rank::RefusedKey.share_of(BUCKET_BYTES_MAX));
/// How often to check whether buffered lines are due to be written. The interval is short because a busy
/// bucket fills its share of the memory in a few hundred milliseconds.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// How often the log writer checks whether the server still exists, while no lines are buffered.
const IDLE_INTERVAL: Duration = Duration::from_secs(60);
/// Timeout for writing the last log lines when the server shuts down.
const LAST_WRITE_TIMEOUT: Duration = Duration::from_secs(5);

const DAY_MS: u64 = 86_400_000;

/// Query parameters whose values are redacted in the access log.
const SECRETS: [&str; 5] = [
    "signature",
    "x-amz-signature",
    "x-amz-security-token",
    "x-amz-server-side-encryption-customer-key",
    "x-amz-copy-source-server-side-encryption-customer-key",
];

/// The names that AWS's access log uses for sub-resources, where these differ from the parameter name in
/// upper case.
const RESOURCE_TYPES: [(&str, &str); 8] = [
    ("delete", "MULTI_OBJECT_DELETE"),
    ("legal-hold", "OBJECT_LOCK_LEGALHOLD"),
    ("logging", "LOGGING_STATUS"),
    ("object-lock", "OBJECT_LOCK_CONFIGURATION"),
    ("policy", "BUCKETPOLICY"),
    ("retention", "OBJECT_LOCK_RETENTION"),
    ("uploadId", "UPLOAD"),
    ("versions", "BUCKETVERSIONS"),
];

/// The priority of a log line: lower ranks are dropped first. The value of each variant is the number of
/// quarters of the buffer that may be full after a line of that rank is added.
#[derive(Clone, Copy)]
enum Rank {
    /// A line for a key that DeleteObjects failed to delete.
    RefusedKey = 2,
    /// A line for a key that DeleteObjects deleted, or for a request that failed.
    KeyOrRefusal = 3,
    Served = 4,
}

impl Rank {
    const fn share_of(self, bytes: usize) -> usize {
        bytes / 4 * self as usize
    }
}

/// The lines of one server that it has not handed over to the pool yet.
#[derive(Default)]
pub(in crate::server) struct AccessLog {
    lines: RefCell<Lines>,
    /// Whether the server's worker is writing lines that it has taken from the pool.
    is_writing: Cell<bool>,
    /// Notified when a line is added.
    added: Rc<Notify>,
}

impl AccessLog {
    /// Adds `lines` to the buffer. Returns false if there is no room for lines of this rank.
    fn push(&self, of: (BucketId, u64), lines: &[u8], rank: Rank, now: Instant) -> bool {
        let mut waiting = self.lines.borrow_mut();
        let of_bucket = waiting.by_bucket.get(&of).map_or(0, Vec::len) + lines.len();
        let has_room = waiting.bytes + lines.len() <= rank.share_of(WAITING_BYTES_MAX)
            && of_bucket <= rank.share_of(BUCKET_BYTES_MAX);
        if has_room {
            waiting.add(of, lines, now);
            self.added.notify();
        }
        has_room
    }
}

/// Returns the bucket with this name if access logging is enabled for it. For the name of a snapshot, the
/// snapshot's bucket is used.
pub(crate) fn logged_bucket(shared: &Shared, name: &str) -> Option<Arc<BucketInfo>> {
    let is_logged = |bucket: &BucketInfo| bucket.document(BucketDocument::Logging).is_some();
    // Few buckets are logged, so `look_at_bucket` checks first without cloning an `Arc` that all cores share.
    match shared.store.look_at_bucket(name, is_logged) {
        Some(true) => shared.store.cached_bucket(name),
        Some(false) => None,
        None => logged_bucket(shared, snapshot_names::split_name(&shared.store, name)?.0),
    }
}

/// Adds the line of a request to the log of its bucket, and one for each key of DeleteObjects.
pub fn add(shared: &Shared, bucket: &BucketInfo, ended: &Ended<'_>) {
    let options = &shared.options;
    let fields = fields(bucket, options.region_of(bucket), options.serves == Serves::Websites, ended);
    let of = (bucket.id, ended.context.unix_ms / DAY_MS);
    let push = |fields: &[String], rank| {
        let line = fields.join(" ") + "\n";
        if !shared.access_log.push(of, line.as_bytes(), rank, shared.env.now()) {
            shared.counters().log_lines_dropped_total.add(1);
        }
    };
    push(&fields, if ended.error.is_some() { Rank::KeyOrRefusal } else { Rank::Served });
    for deleted in ended.sender.map_or(&[][..], Sender::deleted) {
        let rank = if deleted["error"].is_null() { Rank::KeyOrRefusal } else { Rank::RefusedKey };
        push(&fields_of_deleted(&fields, deleted), rank);
    }
}

/// Starts the worker that writes buffered lines every few seconds, or earlier if there are many.
pub(in crate::server) fn write_logs(shared: &Rc<Shared>) {
    shared.start_worker("access logs", Next::at_once(), async |shared| {
        shared.access_log.is_writing.set(true);
        write_due(shared, shared.options.limits.access_log_every).await;
        shared.access_log.is_writing.set(false);
        let env = shared.env.clone();
        let added = shared.access_log.added.clone();
        let is_empty = shared.access_log.lines.borrow().bytes + shared.options.log_lines.bytes() == 0;
        Next::When(Box::pin(async move {
            if is_empty {
                env.timeout(IDLE_INTERVAL, added.notified()).await;
            }
            env.sleep(CHECK_INTERVAL).await;
        }))
    });
}

/// Writes the remaining log lines of a server that is shutting down, for at most `LAST_WRITE_TIMEOUT`.
pub(in crate::server) async fn write_last(shared: &Shared) {
    let write = async {
        while shared.access_log.is_writing.get() {
            shared.env.sleep(CHECK_INTERVAL).await;
        }
        write_due(shared, Duration::ZERO).await;
    };
    let _ = shared.env.timeout(LAST_WRITE_TIMEOUT, Box::pin(write)).await;
}

/// Hands the server's lines over to the pool, and writes the pooled lines if they are due.
async fn write_due(shared: &Shared, every: Duration) {
    let due = shared.options.log_lines.exchange(shared.access_log.lines.take(), shared.env.now(), every);
    for (of, lines) in due.by_bucket {
        let Err(error) = write(shared, of, &lines).await else { continue };
        let may_succeed_later = error.code.status() >= 500;
        if !may_succeed_later || !shared.access_log.push(of, &lines, Rank::Served, shared.env.now()) {
            let count = memchr::memchr_iter(b'\n', &lines).count();
            shared.counters().log_lines_dropped_total.add(count as u64);
            let bucket = shared.store.bucket_with_id(of.0).await.ok().flatten();
            let bucket = bucket.map_or_else(|| of.0.to_string(), |bucket| bucket.name.clone());
            tracing::warn!(
                bucket, code = error.code.name(), error = %error.message, count,
                "lines of a bucket's access log were dropped"
            );
        }
    }
}

/// Writes `lines` as a log object, if logging is still enabled for the bucket.
async fn write(shared: &Shared, (id, day): (BucketId, u64), lines: &[u8]) -> S3Result<()> {
    let Shared { env, store, options, access, .. } = shared;
    let Some(bucket) = store.bucket_with_id(id).await? else { return Ok(()) };
    let Some(logging) = access.buckets.get(&bucket.name).await?.logging.clone() else { return Ok(()) };
    let target = access.buckets.get(&logging.target).await?;
    // The target bucket may have been deleted, and created again by another account.
    if target.info.owner != bucket.owner {
        return Err(Code::InvalidTargetBucketForLogging.into());
    }
    quota::check_room(access, &target, lines.len() as u64).await?;
    let object = LogObject {
        account: bucket.owner.as_str(),
        region: options.region_of(&bucket),
        bucket: &bucket.name,
        day,
        unix_ms: env.unix_millis(),
        unique: env.random_u64(),
    };
    let request = PutRequest {
        key: logging.key(&object),
        bucket: logging.target,
        headers: vec![("content-type".to_owned(), "text/plain".to_owned())],
        length: Some(lines.len() as u64),
        compression: target.compression.clone(),
        etags: target.etags,
        ..PutRequest::default()
    };
    Box::pin(store.only(target.info.id).put(request, &mut &*lines)).await?;
    Ok(())
}

/// The index of the operation field in a log line. `OPERATION` and the following constants locate the fields
/// that are replaced in the line for a single key of DeleteObjects.
const OPERATION: usize = 6;
const KEY: usize = 7;
const REQUEST: usize = 8;
const STATUS: usize = 9;
const ERROR: usize = 10;
const SIZES_AND_TIMES: Range<usize> = 11..15;
const REFERER_AND_USER_AGENT: Range<usize> = 15..17;
const VERSION: usize = 17;

/// Returns the log fields for one key of a DeleteObjects request, whether or not the key was deleted.
fn fields_of_deleted(of_request: &[String], deleted: &Value) -> Vec<String> {
    let text = |name: &str| deleted[name].as_str();
    let or_none = |text: Option<&str>| text.map_or_else(|| "-".to_owned(), str::to_owned);
    let mut fields = of_request.to_vec();
    fields[SIZES_AND_TIMES].fill("-".to_owned());
    fields[REFERER_AND_USER_AGENT].fill("\"-\"".to_owned());
    "BATCH.DELETE.OBJECT".clone_into(&mut fields[OPERATION]);
    fields[KEY] = encode(cut(text("key").unwrap_or_default()), Slash::Keep);
    "\"-\"".clone_into(&mut fields[REQUEST]);
    fields[STATUS] = deleted["status"].as_u64().unwrap_or(204).to_string();
    fields[ERROR] = or_none(text("error"));
    fields[VERSION] = or_none(text("version").map(|version| escape(cut(version), false)).as_deref());
    fields
}

/// Returns the fields of a request's log line, as AWS documents them.
fn fields(bucket: &BucketInfo, region: &str, is_website: bool, ended: &Ended<'_>) -> [String; 27] {
    let Ended { head, context, sender, timings, .. } = *ended;
    let none = || "-".to_owned();
    let counted = |number: u64| if number == 0 { none() } else { number.to_string() };
    let millis = |time: Duration| time.as_millis().to_string();
    let word = |text: Option<&str>| text.map(|text| escape(cut(text), false)).filter(|text| !text.is_empty());
    let quoted = |text: Option<&str>| format!("\"{}\"", text.map_or_else(none, |text| escape(text, true)));
    let date = imf_fixdate(context.unix_ms / 1000);
    let date = date.as_str();
    let requester = match sender.and_then(Sender::caller) {
        Some(caller) if caller.identity.kind == IdentityKind::Root => caller.identity.canonical_id.clone(),
        Some(caller) => escape(&caller.identity.arn, false),
        None => none(),
    };
    let key = match sender.and_then(Sender::form_key).unwrap_or(ended.resource.key()) {
        "" => none(),
        key => encode(cut(key), Slash::Keep),
    };
    let version = if head.is_version_1_0() { "HTTP/1.0" } else { "HTTP/1.1" };
    let request = format!("{} {} {version}", head.method_text(), without_secrets(head.target()));
    let signature = sender.and_then(Sender::signature);
    let (signature_version, authentication) = match signature {
        None => ("-", "-"),
        Some(SignatureInfo { scheme, place, .. }) => (
            match scheme {
                SignatureScheme::Version4 => "SigV4",
                SignatureScheme::Version2 => "SigV2",
                SignatureScheme::Bearer | SignatureScheme::Hmac | SignatureScheme::Link => "-",
            },
            match place {
                SignaturePlace::Header => "AuthHeader",
                SignaturePlace::Query => "QueryString",
                SignaturePlace::Form => "-",
            },
        ),
    };
    let tls_version = ended.context.tls_version.map_or_else(none, |version| format!("TLSv{version}"));
    let cipher_suite = ended.cipher_suite.clone().unwrap_or_else(none);
    // The turn-around time excludes the time spent waiting for the client.
    let turn_around =
        ended.took.saturating_sub(timings.total(Wait::Receive)).saturating_sub(timings.total(Wait::Send));
    [
        canonical_id(bucket.owner.as_str()),
        bucket.name.clone(),
        format!("[{}/{}/{}:{} +0000]", &date[5..7], &date[8..11], &date[12..16], &date[17..25]),
        context.client.map_or_else(none, |client| client.ip().to_canonical().to_string()),
        requester,
        context.request_id.to_owned(),
        operation(is_website, ended),
        key,
        quoted(Some(request.as_str())),
        ended.status.to_string(),
        ended.error.map_or("-", |error| error.code.name()).to_owned(),
        counted(ended.sent_bytes),
        object_size(ended).map_or_else(none, |size| size.to_string()),
        millis(ended.took),
        millis(turn_around),
        quoted(head.header("referer").map(|url| without_secrets(url.as_bytes())).as_deref().map(cut)),
        quoted(head.header("user-agent").map(cut)),
        word(ended.target.query("versionId")).unwrap_or_else(none),
        context.host_id.to_owned(),
        signature_version.to_owned(),
        cipher_suite,
        authentication.to_owned(),
        word(head.header("host")).unwrap_or_else(none),
        tls_version,
        // The access point field, which is always empty.
        none(),
        if sender.is_some_and(Sender::needed_acl) { "Yes" } else { "-" }.to_owned(),
        region.to_owned(),
    ]
}

/// Escapes client-supplied text so that it cannot terminate its field or the line, or control a terminal.
fn escape(text: &str, may_have_spaces: bool) -> String {
    let mut escaped = Vec::with_capacity(text.len());
    for character in text.chars() {
        let mut buffer = [0; 4];
        let character_text = character.encode_utf8(&mut buffer);
        let ends_field = character == '"' || character == ' ' && !may_have_spaces;
        // Non-ASCII symbols are escaped, because they include invisible marks and the marks that change the
        // direction of text.
        let is_symbol = !character.is_ascii() && !character.is_alphanumeric();
        if character.is_control() || is_symbol || ends_field {
            encode_into(character_text, Slash::Keep, &mut escaped)
        } else {
            escaped.extend_from_slice(character_text.as_bytes())
        }
    }
    String::from_utf8_lossy(&escaped).into_owned()
}

/// Returns the request target as it was sent, except that the values of [`SECRETS`] are redacted.
fn without_secrets(target: &[u8]) -> String {
    let target = String::from_utf8_lossy(target);
    let Some((path, query)) = target.split_once('?') else { return target.into_owned() };
    let shown = |pair: &str| {
        let name = pair.split('=').next().unwrap_or_default();
        let is_secret = decode(name).is_ok_and(|name| SECRETS.contains(&&*name.to_ascii_lowercase()));
        if is_secret { format!("{name}=REDACTED") } else { pair.to_owned() }
    };
    format!("{path}?{}", query.split('&').map(shown).collect::<Vec<_>>().join("&"))
}

/// Returns the operation field of a log line, such as `REST.GET.OBJECT`.
fn operation(is_website: bool, ended: &Ended<'_>) -> String {
    let is_object = !ended.resource.key().is_empty();
    let mut names = ended.target.query_pairs().map(|(name, _)| name);
    let subresource = names.find(|name| is_subresource(name));
    let resource = match (ended.operation, subresource) {
        (Operation::CopyObject, _) => return "REST.COPY.OBJECT".to_owned(),
        (Operation::UploadPartCopy, _) => return "REST.COPY.PART".to_owned(),
        (Operation::Preflight, _) => "PREFLIGHT".to_owned(),
        (Operation::UploadPart, _) => "PART".to_owned(),
        (_, Some(name @ ("tagging" | "attributes"))) if is_object => {
            format!("OBJECT_{}", name.to_ascii_uppercase())
        }
        (_, Some(name)) => match RESOURCE_TYPES.iter().find(|(known, _)| *known == name) {
            Some((_, resource)) => (*resource).to_owned(),
            None => in_capitals(name),
        },
        (_, None) if is_object => "OBJECT".to_owned(),
        (_, None) => "BUCKET".to_owned(),
    };
    let kind = if is_website { "WEBSITE" } else { "REST" };
    format!("{kind}.{}.{resource}", escape(ended.head.method_text(), false))
}

/// Converts a name to upper snake case: `publicAccessBlock` becomes `PUBLIC_ACCESS_BLOCK`.
fn in_capitals(name: &str) -> String {
    let mut capitals = String::with_capacity(name.len() + 4);
    for character in name.chars() {
        if character.is_ascii_uppercase() {
            capitals.push('_');
        }
        capitals.push(if character == '-' { '_' } else { character.to_ascii_uppercase() });
    }
    capitals
}

/// The size of the object that was read or written.
fn object_size(ended: &Ended<'_>) -> Option<u64> {
    match ended.operation {
        Operation::GetObject | Operation::HeadObject if ended.error.is_none() => {
            let head = ended.response_head?;
            let whole = value_in(head, "\r\nContent-Range: ").and_then(|range| range.rsplit('/').next());
            whole.or_else(|| value_in(head, "\r\nContent-Length: "))?.parse().ok()
        }
        Operation::PutObject | Operation::UploadPart => Some(ended.received_bytes),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::http::head::Head;
    use crate::protocol::http::target::Target;
    use crate::protocol::s3::error::S3Error;
    use crate::protocol::s3::names::Resource;
    use crate::protocol::s3::route::route;
    use crate::server::call::AuditNotes;
    use crate::server::logs::audit;
    use crate::server::response::RequestContext;
    use crate::server::telemetry::log_lines::PooledLogLines;
    use buckets_engine::api::{AccountId, BucketSettings};
    use buckets_engine::timings::Timings;
    use buckets_identity::Caller;
    use std::rc::Rc;

    #[test]
    fn a_field_cannot_control_a_terminal() {
        assert_eq!(escape("ü\u{9b}\u{202e}", true), "ü%C2%9B%E2%80%AE");
    }

    /// The line of a request that somebody may have signed.
    fn line_of(request: &str, caller: Option<SignatureInfo>, error: Option<Code>, response: &str) -> String {
        let mut head = Head::default();
        let mut target = Target::default();
        head.parse(request.as_bytes()).unwrap();
        target.parse(head.target()).unwrap();
        let resource = Resource::locate(None, target.path());
        let is_copy = head.header("x-amz-copy-source").is_some();
        let operation = route(head.method(), resource, &target, is_copy).unwrap_or(Operation::Unknown);
        let context = RequestContext {
            request_id: "3E57427F3EXAMPLE",
            host_id: "aG9zdA==",
            unix_ms: 1_549_411_238_000,
            date: imf_fixdate(0),
            buffer: &Cell::default(),
            is_encrypted: caller.is_some(),
            tls_version: caller.map(|_| "1.3"),
            client: Some("[::ffff:192.0.2.3]:4000".parse().unwrap()),
            untrusted_proxy: None,
        };
        let holder = caller.map(|_| Rc::new(Caller::root("000000000000", "key")));
        let error = error.map(S3Error::from);
        let mut timings = Timings::default();
        timings.waited(Wait::Receive, Instant(0), Instant(5_000_000));
        let ended = Ended {
            head: &head,
            target: &target,
            context: &context,
            resource,
            operation,
            sender: Some(&audit::Sender::new(holder, caller, &AuditNotes::default())),
            took: Duration::from_millis(12),
            timings: &timings,
            status: error.as_ref().map_or(200, |error| error.code.status()),
            error: error.as_ref(),
            response_head: Some(response.as_bytes()),
            received_bytes: 7,
            sent_bytes: 113,
            cipher_suite: caller.map(|_| "TLS_AES_128_GCM_SHA256".to_owned()),
        };
        let bucket = BucketInfo {
            id: BucketId::from_bytes([1; 16]),
            name: "photos".to_owned(),
            created_unix_ms: 0,
            location: String::new(),
            owner: AccountId::DEFAULT,
            settings: BucketSettings::default(),
            documents: Vec::new(),
        };
        fields(&bucket, "us-west-1", false, &ended).join(" ") + "\n"
    }

    fn signed(is_presigned: bool) -> Option<SignatureInfo> {
        let place = if is_presigned { SignaturePlace::Query } else { SignaturePlace::Header };
        Some(SignatureInfo { place, scheme: SignatureScheme::Version4, age_ms: None })
    }

    #[test]
    fn a_line_has_all_fields_of_aws() {
        let owner = canonical_id("000000000000");
        let request = "GET /photos/2019/a%20b.jpg?versionId=3/L HTTP/1.1\r\nHost: s3.example.com\r\nUser-Agent: S3Console/0.4 \"x\"\r\n\
                       Referer: http://www.example.com/\r\n\r\n";
        let response = "HTTP/1.1 206 Partial Content\r\nContent-Range: bytes 0-112/3462992\r\nContent-Length: 113\r\n\r\n";
        assert_eq!(
            line_of(request, signed(false), None, response),
            format!(
                "{owner} photos [06/Feb/2019:00:00:38 +0000] 192.0.2.3 {owner} 3E57427F3EXAMPLE REST.GET.OBJECT 2019/a%20b.jpg \
                 \"GET /photos/2019/a%20b.jpg?versionId=3/L HTTP/1.1\" 200 - 113 3462992 12 7 \"http://www.example.com/\" \
                 \"S3Console/0.4 %22x%22\" 3/L aG9zdA== SigV4 TLS_AES_128_GCM_SHA256 AuthHeader s3.example.com TLSv1.3 - - us-west-1\n"
            )
        );
        let unsigned =
            line_of("PUT /photos/k HTTP/1.1\r\nHost: h\r\n\r\n", None, Some(Code::AccessDenied), "");
        assert_eq!(
            unsigned,
            format!(
                "{owner} photos [06/Feb/2019:00:00:38 +0000] 192.0.2.3 - 3E57427F3EXAMPLE REST.PUT.OBJECT k \"PUT /photos/k HTTP/1.1\" \
                 403 AccessDenied 113 7 12 7 \"-\" \"-\" - aG9zdA== - - - h - - - us-west-1\n"
            )
        );
    }

    #[test]
    fn secrets_are_left_out() {
        let request = "GET /photos/k?X-Amz-Credential=key&X-Amz-Signature=secret&x-amz-security%2Dtoken=secret HTTP/1.1\r\nHost: h\r\n\
                       Referer: http://h/page?X-Amz-Signature=secret\r\n\r\n";
        let line = line_of(request, signed(true), None, "");
        assert!(!line.contains("secret") && line.contains("X-Amz-Credential=key&X-Amz-Signature=REDACTED"));
        assert!(line.contains(" QueryString "));
    }

    #[test]
    fn operations_have_the_names_of_aws() {
        for (request, name) in [
            ("GET /b", "REST.GET.BUCKET"),
            ("GET /b?versions", "REST.GET.BUCKETVERSIONS"),
            ("GET /b?publicAccessBlock", "REST.GET.PUBLIC_ACCESS_BLOCK"),
            ("PUT /b?logging", "REST.PUT.LOGGING_STATUS"),
            ("GET /b?intelligent-tiering", "REST.GET.INTELLIGENT_TIERING"),
            ("GET /b?tagging", "REST.GET.TAGGING"),
            ("POST /b?delete", "REST.POST.MULTI_OBJECT_DELETE"),
            ("GET /b/k?tagging", "REST.GET.OBJECT_TAGGING"),
            ("POST /b/k?uploads", "REST.POST.UPLOADS"),
            ("PUT /b/k?partNumber=1&uploadId=u", "REST.PUT.PART"),
            ("POST /b/k?uploadId=u", "REST.POST.UPLOAD"),
            ("OPTIONS /b/k", "REST.OPTIONS.PREFLIGHT"),
            ("DELETE /b/k?versionId=null", "REST.DELETE.OBJECT"),
        ] {
            let line = line_of(&format!("{request} HTTP/1.1\r\nHost: h\r\n\r\n"), None, None, "");
            assert_eq!(line.split(' ').nth(7), Some(name), "{request}");
        }
        let copy = "PUT /b/k HTTP/1.1\r\nHost: h\r\nx-amz-copy-source: b/a\r\n\r\n";
        assert_eq!(line_of(copy, None, None, "").split(' ').nth(7), Some("REST.COPY.OBJECT"));
    }

    #[test]
    fn waiting_lines_are_bounded_and_written_in_time() {
        let log = AccessLog::default();
        let every = Duration::from_secs(300);
        let of = (BucketId::from_bytes([1; 16]), 1);
        let now = Instant(5);
        let pool = PooledLogLines::default();
        let due = |at| pool.exchange(log.lines.take(), at, every).by_bucket;
        assert!(due(now.after(every)).is_empty());
        assert!(log.push(of, b"a\n", Rank::Served, now));
        assert!(log.push(of, b"b\n", Rank::Served, now.after(every / 2)));
        assert!(due(now.after(every / 2)).is_empty());
        assert_eq!(due(now.after(every)), [(of, b"a\nb\n".to_vec())].into());
        assert!(due(now.after(2 * every)).is_empty());
        let many = vec![b'x'; EARLY_BYTES];
        assert!(log.push(of, &many, Rank::Served, now) && !due(now).is_empty());
        assert!(log.push(of, &many, Rank::Served, now));
        assert!(!log.push(of, &vec![b'x'; BUCKET_BYTES_MAX], Rank::Served, now));
        assert!(log.push((BucketId::from_bytes([2; 16]), 1), b"c\n", Rank::Served, now));
    }
}
