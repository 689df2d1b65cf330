//! The HTML pages of links: the content of a folder, and errors.
//!
//! What must hold:
//! - Names appear only as escaped text and in percent-encoded relative URLs. So a page contains neither the link's
//!   secret nor the path above the shared folder, and works below any path of a proxy.
//! - The URL of the next page names the last entry that this page shows, and no hidden key.

use super::listing::Listing;
use crate::protocol::date;
use crate::protocol::http::response::ResponseHead;
use crate::protocol::http::target::{Slash, encode};
use crate::protocol::s3::error::{Code, S3Error, S3Result};
use crate::protocol::s3::xml::writer::XmlWriter;
use crate::server::call::Call;
use crate::server::response::{RequestContext, Response, error_head};
use buckets_engine::api::ListEntry;

/// The maximum number of files and subfolders on one page.
const ENTRIES_MAX: usize = 200;

const POLICY: &str = "default-src 'none'; style-src 'unsafe-inline'; base-uri 'none'; form-action 'none'";
const START: &str = "<!DOCTYPE html>\n<html lang=\"en\"><meta charset=\"utf-8\">\
    <meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\
    <style>:root{color-scheme:light dark}\
    body{font:16px/1.5 system-ui,sans-serif;max-width:48rem;margin:0 auto;padding:1rem;overflow-wrap:anywhere}\
    ul{list-style:none;padding:0}li{border-top:1px solid #8884;padding:.5rem 0}\
    li a,small{display:block}nav a{display:inline-block;padding:.5rem 1.5rem .5rem 0}</style>";

/// Answers the listing request of a folder's link with one page of the folder.
pub(in crate::server) async fn of_folder(call: &Call<'_>) -> S3Result<Response> {
    let scope = call.link().ok_or(Code::AccessDenied)?;
    let prefix = call.query("prefix").unwrap_or_default();
    let mut listing = Listing::new(call, prefix, call.query("start-after"))?;

    let title = prefix.rsplit('/').find(|name| !name.is_empty()).unwrap_or("Shared files");
    let mut html = start(title);
    html.open("nav");
    if prefix != scope.key {
        anchor(&mut html, "../", "Parent folder");
    }
    anchor(&mut html, "?zip", "Download as zip");
    html.close("nav");
    html.open("ul");
    let mut last_name = None;
    let mut next = listing.next_entry().await?;
    for _ in 0..ENTRIES_MAX {
        let Some(entry) = &next else { break };
        let key: &str = match entry {
            ListEntry::Object(object) => &object.key,
            ListEntry::Prefix(folder) => folder,
        };
        let name = &key[prefix.len()..];
        html.open("li");
        anchor(&mut html, &format!("./{}", encode(name, Slash::Keep)), name);
        if let ListEntry::Object(object) = entry {
            let modified = date::iso8601_millis(object.modified_unix_ms);
            let day = modified.as_str().get(..10).unwrap_or_default();
            html.text("small", &format!("{}, {day}", size_text(object.size)));
        }
        html.close("li");
        last_name = Some(name.to_owned());
        next = listing.next_entry().await?;
    }
    html.close("ul");
    match last_name {
        None => html.text("p", "There are no files here."),
        Some(name) if next.is_some() => {
            html.open("nav");
            anchor(&mut html, &format!("?after={}", encode(&name, Slash::Encode)), "Next page");
            html.close("nav");
        }
        Some(_) => {}
    }
    Ok(respond(call.start_response(200), html))
}

/// Returns the page for an error. The error's own message is not shown, because it may name users and keys.
pub(super) fn of_error(context: &RequestContext<'_>, error: &S3Error) -> Response {
    if matches!(error.code.status(), 403 | 404) {
        let mut html = start("This link does not work");
        html.text("p", "The link is wrong, has expired or was revoked, or its file is not available.");
        return respond(context.start_response(404), html);
    }
    let mut html = start("This request has failed");
    html.text("p", error.code.message());
    html.text("p", &format!("Code: {}. Request: {}.", error.code.name(), context.request_id));
    respond(error_head(context, error), html)
}

fn start(title: &str) -> XmlWriter {
    let mut html = XmlWriter::part();
    html.markup([START]);
    html.lossy_text("title", title);
    html.lossy_text("h1", title);
    html
}

/// Adds a hyperlink. `url` must be percent-encoded.
fn anchor(html: &mut XmlWriter, url: &str, text: &str) {
    html.open_with("a", &[("href", url)]);
    html.lossy_text("bdi", text);
    html.close("a");
}

fn respond(mut head: ResponseHead, html: XmlWriter) -> Response {
    head.header("Content-Security-Policy", POLICY);
    Response::document(head, "text/html; charset=utf-8", html.into_bytes())
}

fn size_text(bytes: u64) -> String {
    let units: [(&str, u32); 4] = [("TiB", 40), ("GiB", 30), ("MiB", 20), ("KiB", 10)];
    match units.into_iter().find(|(_, bits)| bytes >= 1_u64 << *bits) {
        Some((unit, bits)) => format!("{:.1} {unit}", bytes as f64 / (1_u64 << bits) as f64),
        None => format!("{bytes} B"),
    }
}
