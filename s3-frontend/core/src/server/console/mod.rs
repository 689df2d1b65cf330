//! Serves the files of the web console. The files contain no secrets: the console signs its requests like any
//! other client.

pub(super) mod address;
pub mod sign_in;

use super::response::{RequestContext, Response, ResponseBody};
use super::streams::gzip::accepts_gzip;
use crate::protocol::http::head::{Head, Method};
use crate::protocol::s3::error::{Code, S3Result};
use address::ConsoleAddress;
use std::borrow::Cow;
use std::fmt::Debug;

/// The URL path of the console. Its first segment is a reserved bucket name.
pub(super) const PATH: &str = "/buckets/console/";

/// The console runs no scripts but its own, and no other page can frame it.
const CONTENT_SECURITY_POLICY: &str = "default-src 'self'; img-src 'self' blob: data:; media-src 'self' blob:; \
    frame-src 'self' blob:; style-src 'self' 'unsafe-inline'; object-src 'none'; base-uri 'none'; \
    frame-ancestors 'none'; form-action 'none'";

/// The Content Security Policy for objects that a browser shows as a page. They share the console's origin,
/// and must not read what the console stores in the browser.
pub(super) const SANDBOX: &str =
    "sandbox allow-downloads allow-forms allow-modals allow-popups allow-scripts";

/// Content types that run no scripts in any browser, in addition to audio and video. Missing and unknown
/// types are not safe, because browsers then guess the type.
const HARMLESS: [&str; 11] = [
    "application/json",
    "application/octet-stream",
    "application/pdf",
    "binary/octet-stream",
    "image/avif",
    "image/gif",
    "image/jpeg",
    "image/png",
    "image/webp",
    "text/csv",
    "text/plain",
];

/// Whether a browser may run scripts in a document of this type.
pub(super) fn may_run_scripts(content_type: &str) -> bool {
    let kind = content_type.split(';').next().unwrap_or_default().trim().to_ascii_lowercase();
    // Audio and video types with `+xml` do not count as media, because the HTML standard treats them as
    // documents, which can run scripts.
    let is_media = (kind.starts_with("audio/") || kind.starts_with("video/")) && !kind.contains("+xml");
    // A value with a comma lists several types, so it is treated as unsafe.
    content_type.contains(',') || !(is_media || HARMLESS.contains(&kind.as_str()))
}

/// The folder of the files whose names change whenever their content does. Browsers may cache these files
/// indefinitely.
const ASSETS: &str = "assets/";

/// The files of the console.
pub trait ConsoleFiles: Debug + Send + Sync {
    /// Returns the content of a file, given its path relative to the console's URL. The content should be
    /// borrowed rather than copied, because anyone may request it and read it slowly, and each such request
    /// would hold a copy in memory.
    fn get(&self, path: &str) -> Option<Cow<'static, [u8]>>;
}

/// Whether an unsigned request is for the console: either it has the console's path, or a browser is opening
/// the node's root URL.
fn is_for_console(head: &Head, path: &str) -> bool {
    path.starts_with(PATH)
        || path == PATH.trim_end_matches('/')
        || path == "/" && head.header("accept").is_some_and(|accept| accept.contains("text/html"))
}

pub(super) fn serve(
    files: &dyn ConsoleFiles,
    address: &ConsoleAddress,
    head: &Head,
    path: &str,
    context: &RequestContext<'_>,
) -> S3Result<Response> {
    let Some(name) = address.without_prefix(path).strip_prefix(PATH) else {
        let mut response = context.start_response(303);
        response.header("Location", &address.page());
        return Ok(Response { head: response, body: ResponseBody::Empty });
    };
    let name = if name.is_empty() { "index.html" } else { name };
    let compressed = if accepts_gzip(head) { files.get(&format!("{name}.gz")) } else { None };
    let is_compressed = compressed.is_some();
    let missing = || Code::NoSuchKey.with_message("The console has no such file.");
    let content = compressed.or_else(|| files.get(name)).ok_or_else(missing)?;
    let mut response = context.start_response(200);
    response.header("Content-Type", content_type(name));
    if is_compressed {
        response.header("Content-Encoding", "gzip");
    }
    response.header("Vary", "Accept-Encoding");
    let is_fixed = name.starts_with(ASSETS);
    response
        .header("Cache-Control", if is_fixed { "public, max-age=31536000, immutable" } else { "no-cache" });
    response.header("Content-Security-Policy", CONTENT_SECURITY_POLICY);
    response.header("X-Content-Type-Options", "nosniff");
    response.header("Referrer-Policy", "no-referrer");
    let body = match head.method() {
        Method::Head => ResponseBody::HeadOnly(content.len() as u64),
        _ => ResponseBody::File(content),
    };
    Ok(Response { head: response, body })
}

fn content_type(name: &str) -> &'static str {
    match name.rsplit('.').next() {
        Some("html") => "text/html; charset=utf-8",
        Some("js") => "text/javascript; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("svg") => "image/svg+xml",
        Some("png") => "image/png",
        Some("woff2") => "font/woff2",
        Some("json") => "application/json",
        _ => "application/octet-stream",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::date::imf_fixdate;
    use std::cell::Cell;

    #[derive(Debug)]
    struct Files;

    impl ConsoleFiles for Files {
        fn get(&self, path: &str) -> Option<Cow<'static, [u8]>> {
            path.starts_with("index.html").then_some(Cow::Borrowed(&b"page"[..]))
        }
    }

    #[test]
    fn whoever_refuses_gzip_gets_files_as_they_are() {
        for (accepted, expected) in [("br, gzip", Some("gzip")), ("gzip;q=0, br", None)] {
            let mut head = Head::default();
            head.add_header("accept-encoding", accepted);
            let context = RequestContext {
                request_id: "1",
                host_id: "node",
                unix_ms: 0,
                date: imf_fixdate(0),
                buffer: &Cell::default(),
                is_encrypted: false,
                tls_version: None,
                client: None,
                untrusted_proxy: None,
            };
            let response = serve(&Files, &ConsoleAddress::default(), &head, PATH, &context).unwrap();
            assert_eq!(response.head.value("Content-Encoding"), expected, "{accepted}");
        }
    }

    #[test]
    fn only_known_types_are_shown_without_a_sandbox() {
        for (content_type, expected) in [
            ("text/plain; charset=utf-8", false),
            ("Image/PNG", false),
            ("video/mp4", false),
            ("text/html", true),
            ("image/svg+xml", true),
            ("video/x+xml", true),
            ("text/xsl", true),
            ("", true),
            ("*/*", true),
            ("text/plain, text/html", true),
        ] {
            assert_eq!(may_run_scripts(content_type), expected, "{content_type}");
        }
    }
}
