//! A repository in a bucket of any S3 store. It needs only GET, PUT, DELETE and ListObjectsV2.

use super::lease::Lease;
use super::{Access, Files, too_large};
use crate::locked;
use crate::patience::Patience;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use buckets_client::sigv4::escape_path;
use buckets_client::{AdminClient, AdminClientError, BodyBlocks, S3Connection, S3Request};
use bytes::Bytes;
use md5::{Digest, Md5};
use serde::Deserialize;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex};

/// Short reads fetch this much: folders and small bodies are read in about the order in which they were written.
const WINDOW_BYTES: u64 = 1 << 20;
const WINDOWS_MAX: usize = 32;
const SHORT_READ_BYTES_MAX: usize = 128 << 10;
const LISTING_BYTES_MAX: u64 = 16 << 20;

pub struct BucketTarget {
    objects: Arc<Objects>,
    lease: Mutex<Option<Lease>>,
    /// Paths, offsets and bytes, the last used first.
    windows: Mutex<VecDeque<(String, u64, Bytes)>>,
}

impl BucketTarget {
    /// `folder` is empty, or a path in the bucket without slashes at its ends.
    pub fn new(client: &'static AdminClient, bucket: &str, folder: &str) -> BucketTarget {
        let prefix = if folder.is_empty() { String::new() } else { format!("{folder}/") };
        let objects = Objects {
            client,
            bucket: bucket.to_owned(),
            prefix,
            idle: Mutex::default(),
            patience: Mutex::default(),
        };
        BucketTarget { objects: Arc::new(objects), lease: Mutex::default(), windows: Mutex::default() }
    }

    fn check_lease(&self) -> Result<(), String> {
        locked(&self.lease).as_ref().map_or_else(|| Err("the backup is not locked".to_owned()), Lease::check)
    }

    fn window(&self, path: &str, start: u64) -> Result<Bytes, String> {
        let known = {
            let mut windows = locked(&self.windows);
            let at = windows.iter().position(|window| (window.0.as_str(), window.1) == (path, start));
            at.and_then(|at| windows.remove(at))
        };
        let bytes = match known {
            Some((.., bytes)) => bytes,
            None => self.objects.get_range(path, start, WINDOW_BYTES)?,
        };
        let mut windows = locked(&self.windows);
        windows.push_front((path.to_owned(), start, bytes.clone()));
        windows.truncate(WINDOWS_MAX);
        Ok(bytes)
    }
}

impl Files for BucketTarget {
    fn name(&self) -> String {
        self.objects.name()
    }

    /// Readers take no lock, so that they need no right to write.
    fn lock(&self, access: Access) -> Result<(), String> {
        if matches!(access, Access::Write | Access::Create) {
            *locked(&self.lease) = Some(Lease::take(self.objects.clone())?);
        }
        Ok(())
    }

    fn size(&self, path: &str) -> Result<Option<u64>, String> {
        // Unlike a HEAD, a listing tells a missing bucket and wrong keys from a missing object.
        let key = format!("{}{path}", self.objects.prefix);
        let page = self.objects.list_page(&key, None, "1")?;
        Ok(page.contents.into_iter().find(|object| object.key == key).map(|object| object.size))
    }

    fn list(&self, folder: &str) -> Result<Vec<(String, u64)>, String> {
        Ok(self
            .objects
            .list(folder)?
            .into_iter()
            .map(|object| (object.name().to_owned(), object.size))
            .collect())
    }

    fn read(&self, path: &str, bytes_max: u64) -> Result<Bytes, String> {
        self.objects.get(path, bytes_max)
    }

    fn read_range(&self, path: &str, offset: u64, length: usize) -> Result<Bytes, String> {
        let within = (offset % WINDOW_BYTES) as usize;
        let (bytes, from) = match length <= SHORT_READ_BYTES_MAX && (within + length) as u64 <= WINDOW_BYTES {
            true => (self.window(path, offset - within as u64)?, within),
            false => (self.objects.get_range(path, offset, length as u64)?, 0),
        };
        if bytes.len() < from + length {
            return Err(format!("{}/{path} is cut short", self.name()));
        }
        Ok(bytes.slice(from..from + length))
    }

    fn write(&self, path: &str, content: &[Bytes]) -> Result<(), String> {
        self.check_lease()?;
        self.objects.put(path, &content.concat())
    }

    fn remove(&self, path: &str) -> Result<(), String> {
        self.check_lease()?;
        self.objects.delete(path)
    }

    fn own_object(&self) -> Option<(String, String)> {
        let key = format!("{}{}", self.objects.prefix, locked(&self.lease).as_ref()?.path());
        Some((self.objects.bucket.clone(), key))
    }
}

/// The objects of the repository.
pub(super) struct Objects {
    client: &'static AdminClient,
    bucket: String,
    prefix: String,
    idle: Mutex<Vec<S3Connection<'static>>>,
    /// `None` until the store has answered: a wrong address should be reported at once.
    patience: Mutex<Option<Arc<Patience>>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Page {
    #[serde(default)]
    contents: Vec<Object>,
    is_truncated: bool,
    next_continuation_token: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Object {
    key: String,
    size: u64,
    pub(super) last_modified: String,
}

impl Object {
    pub(super) fn name(&self) -> &str {
        self.key.rsplit('/').next().unwrap_or_default()
    }
}

impl Objects {
    pub(super) fn name(&self) -> String {
        format!("{}/{}/{}", self.client.url(), self.bucket, self.prefix).trim_end_matches('/').to_owned()
    }

    fn path_of(&self, path: &str) -> String {
        escape_path(&format!("/{}/{}{path}", self.bucket, self.prefix))
    }

    /// The body of the answer; `None` if that is longer than `bytes_max`.
    fn ask(&self, request: &S3Request<'_>, bytes_max: u64) -> Result<Option<Bytes>, AdminClientError> {
        let attempt = || {
            let mut connection = locked(&self.idle).pop().unwrap_or_else(|| S3Connection::new(self.client));
            let length = connection.begin(request)?.length;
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
        let answer = patience.map_or_else(attempt, |patience| patience.ask(attempt))?;
        locked(&self.patience).get_or_insert_default();
        Ok(answer)
    }

    fn read(&self, path: &str, headers: &[(&str, &str)], bytes_max: u64) -> Result<Bytes, String> {
        let name = || format!("{}/{path}", self.name());
        let request = S3Request { method: "GET", path: &self.path_of(path), headers, ..S3Request::default() };
        let answer =
            self.ask(&request, bytes_max).map_err(|error| format!("{} cannot be read: {error}", name()))?;
        answer.ok_or_else(|| too_large(&name(), bytes_max))
    }

    pub(super) fn get(&self, path: &str, bytes_max: u64) -> Result<Bytes, String> {
        self.read(path, &[], bytes_max)
    }

    /// Fewer bytes at the end of the object.
    fn get_range(&self, path: &str, offset: u64, length: u64) -> Result<Bytes, String> {
        self.read(
            path,
            &[("range", &format!("bytes={offset}-{}", offset + length.max(1) - 1))],
            length.max(1),
        )
    }

    pub(super) fn put(&self, path: &str, body: &[u8]) -> Result<(), String> {
        // The body is not signed. And buckets with object lock demand a checksum, of which all stores know this one.
        let md5 = STANDARD.encode(Md5::digest(body));
        let headers = &[("content-md5", md5.as_str())];
        let request =
            S3Request { method: "PUT", path: &self.path_of(path), headers, body, ..S3Request::default() };
        let stored = self.ask(&request, LISTING_BYTES_MAX);
        stored.map(drop).map_err(|error| format!("{}/{path} cannot be written: {error}", self.name()))
    }

    pub(super) fn delete(&self, path: &str) -> Result<(), String> {
        let request = S3Request { method: "DELETE", path: &self.path_of(path), ..S3Request::default() };
        match self.ask(&request, LISTING_BYTES_MAX) {
            // Google's answer to a repeated request.
            Err(AdminClientError::Refused { code, .. }) if code == "NoSuchKey" => Ok(()),
            removed => removed
                .map(drop)
                .map_err(|error| format!("{}/{path} cannot be removed: {error}", self.name())),
        }
    }

    fn list_page(&self, prefix: &str, token: Option<&str>, max_keys: &str) -> Result<Page, String> {
        let failed = |why: &dyn std::fmt::Display| format!("{} cannot be listed: {why}", self.name());
        let mut query = vec![("list-type", "2"), ("prefix", prefix), ("max-keys", max_keys)];
        query.extend(token.map(|token| ("continuation-token", token)));
        let path = escape_path(&format!("/{}", self.bucket));
        let request = S3Request { method: "GET", path: &path, query: &query, ..S3Request::default() };
        let answer = self.ask(&request, LISTING_BYTES_MAX).map_err(|error| failed(&error))?;
        let answer = answer.ok_or_else(|| failed(&"its answer is too long"))?;
        quick_xml::de::from_reader(&answer[..])
            .map_err(|error| failed(&format!("its answer is no listing ({error})")))
    }

    pub(super) fn list(&self, folder: &str) -> Result<Vec<Object>, String> {
        let prefix = format!("{}{folder}/", self.prefix);
        let mut all = Vec::new();
        let mut token = None;
        loop {
            let page = self.list_page(&prefix, token.as_deref(), "1000")?;
            all.extend(page.contents);
            if !page.is_truncated {
                return Ok(all);
            }
            if page.next_continuation_token.is_none() || page.next_continuation_token == token {
                return Err(format!(
                    "{} cannot be listed: it does not say where its listing continues",
                    self.name()
                ));
            }
            token = page.next_continuation_token;
        }
    }
}
