//! The line of a request in the audit log: who did what from where, and what allowed or denied it.
//!
//! What must hold: no line contains a secret. Only the headers and parameters that this module names are
//! copied, and none of them carries signatures, session tokens or SSE-C keys. Clients that watch the live
//! trace also get the other headers and parameters, with secrets redacted (`TracedHttp`).

mod expirations;
mod object_lines;

pub(in crate::server) use expirations::log_expirations;
pub use object_lines::ObjectLines;

use super::traced_http::TracedHttp;
use crate::protocol::date;
use crate::protocol::http::head::{Head, Method};
use crate::protocol::http::target::Target;
use crate::protocol::s3::error::{Code, S3Error};
use crate::protocol::s3::names::Resource;
use crate::protocol::s3::route::Operation;
use crate::server::call::{AuditNotes, Decided, Grant, SignatureInfo, SignaturePlace};
use crate::server::response::RequestContext;
use crate::server::telemetry::audit_log::{AuditLog, AuditScope};
use crate::server::telemetry::slow_requests::{longest_wait, waits};
use crate::server::telemetry::trace::Trace;
use buckets_admin_api::{TraceFilter, Wait};
use buckets_engine::timings::Timings;
use buckets_identity::Caller;
use serde::Serialize;
use serde_json::Value;
use std::borrow::Cow;
use std::rc::Rc;
use std::time::Duration;

/// The maximum logged length of a client-supplied text, such as a bucket name, key or user agent, in bytes.
/// Longer texts are truncated.
const TEXT_BYTES_MAX: usize = 1024;
/// The maximum number of keys that the live trace names for one DeleteObjects request.
const FAILED_KEYS_MAX: usize = 10;

/// The sender of a request, and the notes that its operation made for the audit log. A request whose
/// signature was refused has no `Sender`.
pub struct Sender {
    caller: Option<Rc<Caller>>,
    form_key: Option<String>,
    signature: Option<SignatureInfo>,
    decided: Option<Decided>,
    details: Option<Value>,
    /// Whether the request only reads. If `None`, this is derived from the HTTP method.
    only_reads: Option<bool>,
    /// The id of the batch job that has sent the request.
    job: Option<String>,
}

impl Sender {
    pub(in crate::server) fn is_signed(&self) -> bool {
        self.caller.is_some()
    }

    pub(in crate::server) fn caller(&self) -> Option<&Caller> {
        self.caller.as_deref()
    }

    /// Returns the object key from the form of a POST upload.
    pub(in crate::server) fn form_key(&self) -> Option<&str> {
        self.form_key.as_deref()
    }

    pub(in crate::server) fn signature(&self) -> Option<SignatureInfo> {
        self.signature
    }

    /// The keys of DeleteObjects, with their versions and errors.
    pub(in crate::server) fn deleted(&self) -> &[Value] {
        let deleted = self.details.as_ref().and_then(|details| details["delete"].as_array());
        deleted.map_or(&[], Vec::as_slice)
    }

    /// Whether the request was allowed only by an access control list.
    pub(in crate::server) fn needed_acl(&self) -> bool {
        self.decided.is_some_and(|decided| decided.grant == Some(Grant::AccessControlList))
    }

    pub fn new(caller: Option<Rc<Caller>>, signature: Option<SignatureInfo>, notes: &AuditNotes) -> Sender {
        let (caller, form_key) = match notes.form.take() {
            Some(form) => (form.caller, Some(form.key)),
            None => (caller, None),
        };
        Sender {
            caller,
            form_key,
            signature,
            decided: notes.decided.get(),
            details: notes.details.take(),
            only_reads: notes.only_reads.get(),
            job: notes.job.take(),
        }
    }
}

/// A finished request.
pub struct Ended<'a> {
    pub head: &'a Head,
    pub target: &'a Target,
    pub context: &'a RequestContext<'a>,
    pub resource: Resource<'a>,
    pub operation: Operation,
    pub sender: Option<&'a Sender>,
    pub took: Duration,
    pub timings: &'a Timings,
    pub status: u16,
    pub error: Option<&'a S3Error>,
    /// The head of the response, if it was sent.
    pub response_head: Option<&'a [u8]>,
    pub received_bytes: u64,
    pub sent_bytes: u64,
    /// The TLS cipher suite. It is only filled in if the request goes to a bucket's access log.
    pub cipher_suite: Option<String>,
}

#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
struct Line<'a> {
    time: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    node: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    request_id: &'a str,
    client: Option<std::net::SocketAddr>,
    /// How the request was authenticated.
    auth: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    account: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    caller: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    access_key: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    job: Option<&'a str>,
    operation: &'static str,
    /// The operation of the request, if the line is about one of the request's objects.
    #[serde(skip_serializing_if = "Option::is_none")]
    part_of: Option<&'static str>,
    #[serde(skip_serializing_if = "str::is_empty")]
    bucket: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    key: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    copy_source: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    details: Option<&'a Value>,
    status: u16,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<&'a str>,
    /// The first keys that DeleteObjects could not delete. They are only included in the live trace.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    failed_keys: Vec<FailedKey<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    decided_by: Option<Cow<'static, str>>,
    received_bytes: u64,
    sent_bytes: u64,
    duration_us: u64,
    /// The HTTP method. Like `longest_wait` and `waits`, it is only included in the live trace.
    #[serde(skip_serializing_if = "Option::is_none")]
    method: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    longest_wait: Option<Wait>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    waits: Vec<Wait>,
    #[serde(skip_serializing_if = "Option::is_none")]
    user_agent: Option<&'a str>,
}

/// A key that DeleteObjects could not delete, although the request has the status 200.
#[derive(Serialize)]
struct FailedKey<'a> {
    key: &'a str,
    status: u64,
    error: &'a str,
}

impl<'a> FailedKey<'a> {
    /// Reads an entry of [`Sender::deleted`]. Returns `None` if the key was deleted.
    fn from_entry(entry: &'a Value) -> Option<FailedKey<'a>> {
        let error = entry["error"].as_str()?;
        Some(FailedKey { key: cut(entry["key"].as_str()?), status: entry["status"].as_u64()?, error })
    }
}

/// The line that is sent to clients that watch the live trace.
#[derive(Serialize)]
struct TracedLine<'a> {
    #[serde(flatten)]
    line: &'a Line<'a>,
    #[serde(rename = "errorMessage", skip_serializing_if = "Option::is_none")]
    error_message: Option<&'a str>,
    http: TracedHttp,
}

impl Line<'_> {
    fn add_to(&self, log: &AuditLog) {
        let mut json = to_json(self);
        json.push(b'\n');
        log.push(json);
    }

    /// Whether the request matches a trace filter. The filter's `text` must be in lower case.
    fn is_wanted(&self, TraceFilter { errors, slow_ms, bucket, operation, text }: &TraceFilter) -> bool {
        (!errors || self.status >= 400 || !self.failed_keys.is_empty())
            && self.duration_us >= slow_ms.saturating_mul(1000)
            && bucket.as_ref().is_none_or(|bucket| bucket == self.bucket)
            && operation.as_ref().is_none_or(|name| name.eq_ignore_ascii_case(self.operation))
            && (text.is_empty() || self.contains(text))
    }

    fn contains(&self, text: &str) -> bool {
        let resource = format!("{}/{}", self.bucket, self.key);
        let client = self.client.map(|client| client.to_string()).unwrap_or_default();
        let parts = [
            resource.as_str(),
            self.caller.unwrap_or_default(),
            self.access_key.unwrap_or_default(),
            client.as_str(),
            self.error.unwrap_or_default(),
        ];
        let is_of_key = |failed: &FailedKey<'_>| {
            let resource = format!("{}/{}", self.bucket, failed.key);
            failed.status.to_string() == text
                || [resource.as_str(), failed.error].iter().any(|part| part.to_lowercase().contains(text))
        };
        // Only a whole id or status matches, because a short text would occur in those of unrelated requests.
        self.request_id.eq_ignore_ascii_case(text)
            || self.status.to_string() == text
            || self.failed_keys.iter().any(is_of_key)
            || parts.iter().any(|part| part.to_lowercase().contains(text))
    }
}

/// Adds the line of a request to the audit log, if the log's scope covers the request, and sends the line to
/// clients that watch the live trace.
pub fn log(log: Option<&AuditLog>, trace: Option<&Trace>, ended: &Ended<'_>) {
    log_response(log, trace, ended, None);
}

/// Like [`log`], but also takes `first_byte`, the time that passed until the response began.
pub(super) fn log_response(
    log: Option<&AuditLog>,
    trace: Option<&Trace>,
    ended: &Ended<'_>,
    first_byte: Option<Duration>,
) {
    let Ended { head, context, sender, operation, .. } = *ended;
    if !operation.is_of_clients() && operation != Operation::Admin {
        return;
    }
    let only_reads = sender
        .and_then(|sender| sender.only_reads)
        .unwrap_or_else(|| matches!(head.method(), Method::Get | Method::Head | Method::Options));
    let log = log.filter(|log| log.scope == AuditScope::All || !only_reads);
    // Read-only admin requests are not traced, so that watching the trace does not show up in the trace.
    let trace = if operation == Operation::Admin && only_reads { None } else { trace };
    if log.is_none() && trace.is_none() {
        return;
    }
    let caller = sender.and_then(Sender::caller);
    let decided = sender.and_then(|sender| sender.decided);
    let form_key = sender.and_then(Sender::form_key);
    let job = sender.and_then(|sender| sender.job.as_deref());
    let time = date::iso8601_millis(context.unix_ms);
    let line = Line {
        time: time.as_str(),
        node: log.map_or("", |log| &log.node),
        request_id: context.request_id,
        client: context.client,
        auth: sender.map_or("failed", |sender| auth_of(caller, sender.signature)),
        account: caller.map(|caller| caller.identity.account.as_str()),
        caller: caller.map(|caller| caller.identity.arn.as_str()),
        access_key: match caller {
            Some(caller) => Some(access_key_of(caller, job)),
            None => ended.error.and_then(known_access_key),
        },
        job,
        operation: name_of(operation, ended.target),
        part_of: None,
        bucket: cut(ended.resource.bucket()),
        key: cut(form_key.unwrap_or(ended.resource.key())),
        version: ended
            .response_head
            .and_then(|head| value_in(head, "\r\nx-amz-version-id: "))
            .or(ended.target.query("versionId"))
            .map(cut),
        copy_source: head.header("x-amz-copy-source").map(cut),
        details: sender.and_then(|sender| sender.details.as_ref()),
        status: ended.status,
        error: ended.error.map(|error| error.code.name()),
        failed_keys: Vec::new(),
        decided_by: decided.map(|decided| decided.explain(caller)),
        received_bytes: ended.received_bytes,
        sent_bytes: ended.sent_bytes,
        duration_us: u64::try_from(ended.took.as_micros()).unwrap_or(u64::MAX),
        method: None,
        longest_wait: None,
        waits: Vec::new(),
        user_agent: head.header("user-agent").map(cut),
    };
    if let Some(log) = log {
        line.add_to(log);
    }
    if let Some(trace) = trace {
        let waits = waits(ended.timings, ended.took);
        // The trace omits `details`, which can be long.
        let method = Some(head.method_text());
        let longest_wait = longest_wait(&waits, ended.took);
        let deleted = sender.map_or(&[][..], Sender::deleted);
        let failed_keys: Vec<_> =
            deleted.iter().filter_map(FailedKey::from_entry).take(FAILED_KEYS_MAX).collect();
        let error = line.error.or(failed_keys.first().map(|failed| failed.error));
        let line = Line { details: None, error, failed_keys, method, longest_wait, waits, ..line };
        let http = || TracedHttp::new(head, ended.target, ended.response_head, first_byte);
        let error_message = ended.error.map(|error| cut(&error.message));
        trace.push(
            |filter| line.is_wanted(filter),
            || to_json(&TracedLine { line: &line, error_message, http: http() }),
        );
    }
}

/// Adds the line of a login over SFTP to the log.
pub(in crate::server) fn log_login(
    log: &AuditLog,
    unix_ms: u64,
    request_id: &str,
    client: std::net::SocketAddr,
    details: &Value,
    outcome: Result<&Caller, &S3Error>,
) {
    let time = date::iso8601_millis(unix_ms);
    let caller = outcome.ok();
    let line = Line {
        time: time.as_str(),
        node: &log.node,
        request_id,
        client: Some(client),
        auth: if outcome.is_ok() { "signed" } else { "failed" },
        account: caller.map(|caller| caller.identity.account.as_str()),
        caller: caller.map(|caller| caller.identity.arn.as_str()),
        access_key: outcome.map_or_else(known_access_key, |caller| Some(caller.access_key.as_str())),
        operation: "SftpLogin",
        details: Some(details),
        status: if outcome.is_ok() { 200 } else { 403 },
        error: outcome.err().map(|error| error.code.name()),
        ..Line::default()
    };
    line.add_to(log);
}

/// Returns how a request was authenticated, given that it was not refused.
fn auth_of(caller: Option<&Caller>, signature: Option<SignatureInfo>) -> &'static str {
    match (caller, signature) {
        (None, _) => "anonymous",
        (Some(caller), _) if caller.link.is_some() => "link",
        (_, Some(SignatureInfo { place: SignaturePlace::Query, .. })) => "presigned",
        _ => "signed",
    }
}

/// Returns the access key that a line names. A job has a session of its own, which nobody would search for, so its
/// lines name the key that has started the job.
fn access_key_of<'a>(caller: &'a Caller, job: Option<&str>) -> &'a str {
    job.and(caller.long_lived_key()).unwrap_or(&caller.access_key)
}

fn name_of(operation: Operation, target: &Target) -> &'static str {
    if operation.is_for_catalog(target.path()) { "Catalog" } else { operation.name() }
}

fn to_json(line: &impl Serialize) -> Vec<u8> {
    let mut json = Vec::with_capacity(768);
    match serde_json::to_writer(&mut json, line) {
        Ok(()) => json,
        Err(_) => unreachable!("every line can be written as JSON"),
    }
}

/// Returns the access key of a request whose signature was refused, but only if that key exists. An unknown
/// key may be a secret key that somebody entered in the wrong field.
pub(in crate::server) fn known_access_key(error: &S3Error) -> Option<&str> {
    let is_known = error.code == Code::SignatureDoesNotMatch;
    let (_, key) = error.details.iter().find(|(name, _)| is_known && *name == "AWSAccessKeyId")?;
    Some(key)
}

/// Returns the value of a response header. `name` must include the preceding CRLF and the following colon and
/// space.
pub(in crate::server) fn value_in<'a>(response_head: &'a [u8], name: &str) -> Option<&'a str> {
    let start = memchr::memmem::find(response_head, name.as_bytes())? + name.len();
    let value = &response_head[start..];
    std::str::from_utf8(&value[..memchr::memchr(b'\r', value)?]).ok()
}

pub(in crate::server) fn cut(text: &str) -> &str {
    &text[..text.floor_char_boundary(TEXT_BYTES_MAX)]
}
