//! Uploads local files, one part in memory at a time.
//!
//! What must hold: the server checks each body against its MD5, and a file that cannot be read to its end does not become an object.

use super::arguments::Arguments;
use super::refused;
use super::remote::{Remote, content_md5, with_retries};
use crate::ctl::CtlError;
use crate::ctl::progress::show_progress;
use buckets_client::{AdminClientError, Response, S3Connection, S3Request, content_type};
use buckets_client_protocol::{PartList, element};
use buckets_tools_node::text::size::ByteSize;
use serde_json::json;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

/// The part size of multipart uploads. It matches the real `mc`, so that objects get the same ETags. A file
/// that would need more than `PARTS_MAX` parts uses a multiple of this size.
const PART_BYTES: u64 = 16 << 20;
const PARTS_MAX: u64 = 10_000;
/// Names in `--attr` that are sent as plain headers instead of user metadata. Names that begin with `x-amz-`
/// are also sent as plain headers.
const STANDARD_HEADERS: [&str; 6] = [
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "content-type",
    "expires",
];

pub(super) struct Uploader<'a> {
    arguments: &'a Arguments,
    remote: &'a Remote,
    connection: S3Connection<'a>,
    /// Headers from the command-line flags, which are sent with every object.
    headers: BTreeMap<String, String>,
}

impl<'a> Uploader<'a> {
    pub(super) fn new(arguments: &'a Arguments, remote: &'a Remote) -> Result<Uploader<'a>, CtlError> {
        let mut headers = attributes(arguments.value("attr").unwrap_or_default())?;
        for (flag, header) in [("tags", "x-amz-tagging"), ("storage-class", "x-amz-storage-class")] {
            headers.extend(arguments.value(flag).map(|value| (header.to_owned(), value.to_owned())));
        }
        if headers.values().any(|value| value.contains(char::is_control)) {
            return Err(refused("the value of a flag has a line break or another control character"));
        }
        if remote.key.split('/').any(|part| matches!(part, "." | "..")) {
            return Err(refused("a target cannot have `.` or `..` between its slashes"));
        }
        // Sends a small request first, so that the client learns the bucket's region. An upload cannot serve
        // that purpose, because a server that rejects a large body closes the connection before its response
        // can be read.
        remote.send_unless("AccessDenied", "GET", &[("list-type", "2"), ("max-keys", "1")], b"")?;
        Ok(Uploader { arguments, remote, connection: S3Connection::new(&remote.client), headers })
    }

    pub(super) fn upload(&mut self, source: &Path, key: &str) -> Result<(), CtlError> {
        let mut file = File::open(source).map_err(|error| unreadable(source, &error))?;
        let size = file.metadata().map_err(|error| unreadable(source, &error))?.len();
        let mut headers = self.headers.clone();
        headers.entry("content-type".to_owned()).or_insert_with(|| content_type(source).to_owned());
        let headers: Vec<_> = headers.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
        let path = self.remote.object_path(key);
        let request = S3Request { method: "PUT", path: &path, headers: &headers, ..S3Request::default() };
        let mut read = |bytes: u64| {
            let mut body = vec![0; bytes as usize];
            file.read_exact(&mut body).map(|()| body).map_err(|error| unreadable(source, &error))
        };
        if size <= PART_BYTES {
            self.send(&S3Request { body: &read(size)?, ..request })?;
        } else {
            let created = self.send(&S3Request { method: "POST", query: &[("uploads", "")], ..request })?;
            let id = element(&created.body, "UploadId");
            let id =
                id.ok_or_else(|| self.remote.client.answer("it does not name the new upload".to_owned()))?;
            let uploaded = self.upload_parts(&path, &id, size, read);
            show_progress("");
            if uploaded.is_err() {
                // Aborts the multipart upload. A failure of the abort is ignored, because by default Buckets
                // removes incomplete uploads after seven days.
                drop(self.remote.client.send("DELETE", &path, &[("uploadId", id.as_str())], b""));
            }
            uploaded?;
        }
        let source = source.to_string_lossy();
        let target = format!("{}/{}/{key}", self.remote.alias, self.remote.bucket);
        self.arguments.show(
            &[format!("`{source}` -> `{target}`")],
            json!({ "source": source, "target": target, "size": size }),
        );
        Ok(())
    }

    fn upload_parts(
        &mut self,
        path: &str,
        id: &str,
        size: u64,
        mut read: impl FnMut(u64) -> Result<Vec<u8>, CtlError>,
    ) -> Result<(), CtlError> {
        let part_bytes = size.div_ceil(PARTS_MAX).next_multiple_of(PART_BYTES);
        let mut parts = PartList::default();
        for index in 0..size.div_ceil(part_bytes) {
            let sent = index * part_bytes;
            show_progress(&format!("{} of {} to {path}", ByteSize(sent), ByteSize(size)));
            let body = read(part_bytes.min(size - sent))?;
            let number = (index + 1).to_string();
            let query = [("partNumber", number.as_str()), ("uploadId", id)];
            let answer =
                self.send(&S3Request { method: "PUT", path, query: &query, headers: &[], body: &body })?;
            parts.push(answer.header("etag").unwrap_or_default());
        }
        let document = parts.document();
        with_retries(|| {
            self.remote.client.send_long("POST", path, &[("uploadId", id)], &[], document.as_bytes())
        })?;
        Ok(())
    }

    fn send(&mut self, request: &S3Request<'_>) -> Result<Response, AdminClientError> {
        let md5 = content_md5(request.body);
        let mut headers = request.headers.to_vec();
        headers.push(("content-md5", &md5));
        with_retries(|| self.connection.exchange(&S3Request { headers: &headers, ..*request }))
    }
}

pub(super) fn unreadable(path: &Path, error: &io::Error) -> CtlError {
    refused(format!("{} cannot be read: {error}", path.display()))
}

/// Parses the value of `--attr`, `NAME=VALUE;NAME=VALUE`, into headers. A semicolon inside quotes is not a
/// separator.
fn attributes(text: &str) -> Result<BTreeMap<String, String>, CtlError> {
    let invalid = || refused("write --attr 'NAME=VALUE;NAME=VALUE'");
    let mut pairs = Vec::new();
    let mut pair = String::new();
    let mut quote = None;
    for character in text.chars().chain([';']) {
        match character {
            '"' | '\'' if quote.is_none() => quote = Some(character),
            _ if quote == Some(character) => quote = None,
            ';' if quote.is_none() => pairs.push(std::mem::take(&mut pair)),
            _ => pair.push(character),
        }
    }
    let mut headers = BTreeMap::new();
    for pair in pairs.iter().filter(|pair| !pair.is_empty()) {
        let (name, value) = pair.split_once('=').ok_or_else(invalid)?;
        let name = name.trim().to_ascii_lowercase();
        if name.is_empty() || !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte))
        {
            return Err(invalid());
        }
        let is_header = name.starts_with("x-amz-") || STANDARD_HEADERS.contains(&name.as_str());
        headers.insert(if is_header { name } else { format!("x-amz-meta-{name}") }, value.trim().to_owned());
    }
    if quote.is_none() { Ok(headers) } else { Err(invalid()) }
}
