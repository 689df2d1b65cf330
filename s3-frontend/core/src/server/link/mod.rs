//! Serves lasting links, below `/_share/`.
//!
//! A request through a link is rewritten into the S3 request that the link stands for, and then takes the path of
//! every other request, with the link's creator as its caller. So policies, rate limits, fair shares and logs
//! apply without knowing of links. The authorizer confines that caller to the link.
//!
//! What must hold:
//! - The rewritten request keeps no query parameter of the visitor, and only the headers in `KEPT_HEADERS`.
//! - The secret is removed from the request before anything can log the request.
//! - A link that does not work gets the same response, whatever the reason is. No error names a bucket, a key or
//!   a user.
//! - Content runs no scripts, and caches ask again before each use.

mod charset;
pub(super) mod last_slash;
pub(super) mod listing;
pub(super) mod page;

use super::call::{SignatureInfo, SignaturePlace};
use super::console::may_run_scripts;
use super::logs::outcome::Outcome;
use super::options::{Options, Serves};
use super::response::{RequestContext, Response};
use super::{Shared, link_creator};
use crate::protocol::http::head::{Head, Method};
use crate::protocol::http::target::{Slash, Target, encode};
use crate::protocol::s3::auth::SignatureScheme;
use crate::protocol::s3::error::{Code, S3Error, S3Result};
use crate::protocol::s3::route::Operation;
use buckets_identity::link::{has_dot_segment, hash_of, is_folder, name_of};
use buckets_identity::{Caller, LinkScope};
use std::rc::Rc;

/// The start of the path of every link. No bucket name contains an underscore.
pub(super) const PATH_START: &str = "/_share/";

/// The request headers that have an effect on a link. The other headers could select S3 features, and proxies
/// repeat the path with its secret in headers such as `X-Original-URI`.
const KEPT_HEADERS: [&str; 12] = [
    "accept-encoding",
    "host",
    "if-match",
    "if-modified-since",
    "if-none-match",
    "if-range",
    "if-unmodified-since",
    "origin",
    "range",
    "referer",
    "traceparent",
    "user-agent",
];

/// The content security policy of objects that browsers show as documents. Scripts are not allowed, because a
/// page that somebody has uploaded into a shared folder could send the folder's secret to its author.
const SANDBOX: &str = "sandbox allow-downloads";

/// A request through a link, after it has been rewritten.
pub(super) struct Visit {
    pub(super) operation: Operation,
    pub(super) caller: Rc<Caller>,
    pub(super) signature: SignatureInfo,
    /// Where the visitor is sent if the path, which does not end with a slash, turns out to name a folder.
    pub(super) folder_url: Option<String>,
}

/// Returns the path of the link with this secret to the object or folder `key`.
pub fn path_of(secret: &str, key: &str) -> String {
    format!("{PATH_START}{secret}/{}", encode(last_segment(key), Slash::Encode))
}

fn last_segment(key: &str) -> &str {
    key.rsplit('/').next().unwrap_or_default()
}

/// Whether a request is for a link. If the host names a bucket, the path is a key in that bucket.
pub(super) fn is_requested(options: &Options, head: &Head, target: &Target) -> bool {
    target.path().starts_with(PATH_START)
        && matches!(options.serves, Serves::Everything | Serves::AllButMetrics)
        && options.bucket_of(head).is_none()
}

/// Finds the link of a request, and rewrites `head` and `target` into the S3 request that the link stands for.
/// After an error, their path is `/_share/` followed by the link's name.
pub(super) fn open(shared: &Shared, head: &mut Head, target: &mut Target, unix_ms: u64) -> S3Result<Visit> {
    let below = target.path().strip_prefix(PATH_START).unwrap_or_default();
    let (secret, rest) = below.split_once('/').map_or((below, None), |(secret, rest)| (secret, Some(rest)));
    let hash = hash_of(secret);
    let name = name_of(secret, &hash).unwrap_or_default();
    let found = link_creator::find(shared, &name, unix_ms).and_then(|caller| {
        let scope =
            caller.link.as_deref().filter(|scope| scope.secret_hash == hash).ok_or(Code::AccessDenied)?;
        let (operation, rewritten) = translate(scope, head.method(), rest, target)?;
        // Policies that restrict presigned URLs, by their place in the query or by their age, also restrict links.
        let age_ms = i64::try_from(unix_ms.saturating_sub(scope.created_unix_ms)).ok();
        let signature = SignatureInfo { place: SignaturePlace::Query, scheme: SignatureScheme::Link, age_ms };
        let folder_url = last_slash::corrected_url(scope, target);
        Ok((Visit { operation, caller, signature, folder_url }, rewritten))
    });
    let (visit, rewritten) = match found {
        Ok((visit, rewritten)) => (Ok(visit), rewritten),
        Err(error) => (Err(error), format!("{PATH_START}{name}")),
    };
    let names_link = |value: &[u8]| memchr::memmem::find(value, PATH_START.as_bytes()).is_some();
    head.rewrite(&rewritten, |header, value| {
        KEPT_HEADERS.contains(&header) && !(header == "referer" && names_link(value))
    });
    target.parse(rewritten.as_bytes())?;
    visit
}

/// Prepares a failed request for the logs if its path contains a link, but was taken for a bucket and a key. That
/// happens if the link's URL has a wrong path prefix or host. The link's name replaces the secret in the path and in
/// the error's message. The query and the headers that repeat the secret are removed.
pub(super) fn hide_misplaced_secret(head: &mut Head, target: &mut Target, error: Option<&mut S3Error>) {
    let found = target.path().split(PATH_START).skip(1).find_map(|below| {
        let secret = below.split('/').next()?;
        Some((secret.to_owned(), name_of(secret, &hash_of(secret))?))
    });
    let Some((secret, name)) = found else { return };
    let path = encode(&target.path().replace(&secret, &name), Slash::Keep);
    head.rewrite(&path, |_, value| memchr::memmem::find(value, secret.as_bytes()).is_none());
    let parsed = target.parse(path.as_bytes());
    debug_assert!(parsed.is_ok(), "an encoded path can be decoded");
    if let Some(error) = error {
        error.message = error.message.replace(&secret, &name).into();
    }
}

/// Returns the operation and the target of the S3 request for `rest`, the part of the path after the secret and
/// its slash. `sent` is the visitor's target.
fn translate(
    scope: &LinkScope,
    method: Method,
    rest: Option<&str>,
    sent: &Target,
) -> S3Result<(Operation, String)> {
    let read = match method {
        Method::Get => Operation::GetObject,
        Method::Head => Operation::HeadObject,
        _ => return Err(S3Error::from(Code::MethodNotAllowed).with_header("Allow", "GET, HEAD")),
    };
    let key = match rest {
        Some(rest) if scope.is_folder() && !has_dot_segment(rest) => format!("{}{rest}", scope.key),
        None if scope.is_folder() => scope.key.clone(),
        // Any other name is refused, so that nobody can offer the file under a misleading name.
        _ if !scope.is_folder() && rest.is_none_or(|name| name == last_segment(&scope.key)) => {
            scope.key.clone()
        }
        _ => return Err(Code::NoSuchKey.into()),
    };
    let bucket = &scope.bucket;
    if !is_folder(&key) {
        return Ok((read, format!("/{bucket}/{}", encode(&key, Slash::Keep))));
    }
    let prefix = encode(&key, Slash::Encode);
    if method == Method::Get && sent.has_query("zip") {
        return Ok((
            Operation::GetBucketArchive,
            format!("/{bucket}?archive=zip&delimiter=%2F&prefix={prefix}"),
        ));
    }
    let mut listing = format!("/{bucket}?list-type=2&delimiter=%2F&prefix={prefix}");
    if let Some(after) = sent.query("after") {
        listing = format!("{listing}&start-after={prefix}{}", encode(after, Slash::Encode));
    }
    Ok((Operation::ListObjectsV2, listing))
}

/// Returns the outcome of a request whose link could not be opened.
pub(super) fn refuse<'a>(context: &RequestContext<'_>, head: &Head, error: S3Error) -> Outcome<'a> {
    let operation = if head.method() == Method::Head { Operation::HeadObject } else { Operation::GetObject };
    finish(context, "", Outcome { operation, result: Err(error), permit: None, sender: None })
}

/// Turns the result of the rewritten request for `key` into the response for the visitor.
pub(super) fn finish<'a>(context: &RequestContext<'_>, key: &str, outcome: Outcome<'a>) -> Outcome<'a> {
    let Outcome { operation, result, permit, sender } = outcome;
    let mut response = match result {
        Ok(response) if key.is_empty() || response.head.status() == 302 => response,
        Ok(response) => of_object(response, key),
        Err(error) => page::of_error(context, &error),
    };
    response.head.header("Cache-Control", "private, no-cache");
    response.head.header("Referrer-Policy", "no-referrer");
    response.head.header("X-Content-Type-Options", "nosniff");
    response.head.header("X-Robots-Tag", "noindex");
    Outcome { operation, result: Ok(response), permit, sender }
}

/// Removes the object's own rules for caches, and adds its character set, its file name and the sandbox.
fn of_object(mut response: Response, key: &str) -> Response {
    charset::add(&mut response);
    let head = &mut response.head;
    for name in ["Cache-Control", "Expires", "Content-Security-Policy"] {
        while head.remove(name).is_some() {}
    }
    // A browser keeps the other headers of its copy after a 304.
    if head.status() == 304 {
        return response;
    }
    if head.value("Content-Type").is_none_or(may_run_scripts) {
        head.header("Content-Security-Policy", SANDBOX);
    }
    if head.value("Content-Disposition").is_none() {
        let name = encode(last_segment(key), Slash::Encode);
        head.header("Content-Disposition", &format!("inline; filename*=UTF-8''{name}"));
    }
    response
}
