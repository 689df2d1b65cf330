//! What `ALIAS/BUCKET/KEY` names, and the requests about it that several commands share.

use super::refused;
use crate::ctl::CtlError;
use crate::ctl::listing::{Listing, Page, Version};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use buckets_client::sigv4::escape_path;
use buckets_client::{AdminClient, AdminClientError, retry};
use buckets_engine::api::ChecksumAlgorithm;
use buckets_engine::digest::ChecksumHasher;
use std::time::Duration;

/// Many jobs start together with their server, and do not wait for it.
const RETRY_PAUSES: [Duration; 20] = [Duration::from_millis(250); 20];
const DELETED_KEYS_MAX: usize = 1000;

pub(super) struct Remote {
    pub(super) client: AdminClient,
    pub(super) alias: String,
    /// Empty for the whole server.
    pub(super) bucket: String,
    /// A key or a prefix; empty for the whole bucket.
    pub(super) key: String,
}

impl Remote {
    pub(super) fn new(client: AdminClient, alias: &str, path: &str) -> Remote {
        // Scripts join variables that begin or end with a slash.
        let mut characters: Vec<char> = path.trim_start_matches('/').chars().collect();
        characters.dedup_by(|next, previous| *next == '/' && *previous == '/');
        let path = String::from_iter(characters);
        let (bucket, key) = path.split_once('/').unwrap_or((&path, ""));
        Remote { client, alias: alias.to_owned(), bucket: bucket.to_owned(), key: key.to_owned() }
    }

    /// A bucket of the same server.
    pub(super) fn with_bucket(&self, bucket: &str) -> Remote {
        Remote::new(self.client.clone(), &self.alias, bucket)
    }

    pub(super) fn require_bucket(self) -> Result<Remote, CtlError> {
        match self.bucket.is_empty() {
            true => Err(refused(format!("the bucket is missing; write {}/BUCKET", self.alias))),
            false => Ok(self),
        }
    }

    pub(super) fn bucket_path(&self) -> String {
        escape_path(&format!("/{}", self.bucket))
    }

    pub(super) fn object_path(&self, key: &str) -> String {
        escape_path(&format!("/{}/{key}", self.bucket))
    }

    /// The key as a folder: empty, or with a slash at its end.
    pub(super) fn folder(&self) -> String {
        if self.key.is_empty() || self.key.ends_with('/') {
            self.key.clone()
        } else {
            format!("{}/", self.key)
        }
    }

    /// Whether the key is written as a folder, or has objects below it.
    pub(super) fn is_folder(&self) -> Result<bool, AdminClientError> {
        let folder = self.folder();
        if folder == self.key {
            return Ok(true);
        }
        let query = [("list-type", "2"), ("max-keys", "1"), ("prefix", folder.as_str())];
        // Some users may only upload.
        let page = self.send_unless("AccessDenied", "GET", &query, b"")?;
        Ok(page.is_some_and(|page| buckets_client::element(&page, "Key").is_some()))
    }

    /// Sends a request about the bucket.
    pub(super) fn send(
        &self,
        method: &str,
        query: &[(&str, &str)],
        body: &[u8],
    ) -> Result<Vec<u8>, AdminClientError> {
        with_retries(|| self.client.send(method, &self.bucket_path(), query, body))
    }

    /// Like [`Self::send`], but a refusal with this code is `None`.
    pub(super) fn send_unless(
        &self,
        code: &str,
        method: &str,
        query: &[(&str, &str)],
        body: &[u8],
    ) -> Result<Option<Vec<u8>>, AdminClientError> {
        tolerate(code, self.send(method, query, body))
    }

    /// The listing of all objects in the bucket that begin with `prefix`.
    pub(super) fn listing<'a>(&'a self, prefix: &'a str) -> Listing<'a> {
        Listing { bucket: &self.bucket, prefix, ..Listing::default() }
    }

    pub(super) fn for_each_page(
        &self,
        listing: &Listing<'_>,
        mut visit: impl FnMut(Page),
    ) -> Result<(), AdminClientError> {
        let mut marker = None;
        loop {
            let mut page = with_retries(|| Page::fetch(&self.client, listing, marker.as_ref()))?;
            marker = page.next.take();
            visit(page);
            if marker.is_none() {
                return Ok(());
            }
        }
    }

    /// Deletes listed objects or versions. It is an error if one of them stays.
    pub(super) fn delete(&self, versions: &[Version]) -> Result<(), AdminClientError> {
        let element = |version: &Version| {
            // A parser of XML turns a bare carriage return into a line feed, which would name another key.
            let key = quick_xml::escape::escape(version.key.as_str()).replace('\r', "&#13;");
            match version.version_id.as_str() {
                "" => format!("<Object><Key>{key}</Key></Object>"),
                id => format!("<Object><Key>{key}</Key><VersionId>{id}</VersionId></Object>"),
            }
        };
        for batch in versions.chunks(DELETED_KEYS_MAX) {
            let objects: String = batch.iter().map(element).collect();
            let body = format!("<Delete><Quiet>true</Quiet>{objects}</Delete>").into_bytes();
            let md5 = content_md5(&body);
            let headers = [("content-md5", md5.as_str())];
            with_retries(|| {
                self.client.send_long("POST", &self.bucket_path(), &[("delete", "")], &headers, &body)
            })?;
        }
        Ok(())
    }
}

/// Repeats a request while the server is starting or busy.
pub(super) fn with_retries<T>(
    request: impl FnMut() -> Result<T, AdminClientError>,
) -> Result<T, AdminClientError> {
    let may_pass = |error: &AdminClientError| match error {
        AdminClientError::Connect { error, .. } | AdminClientError::Exchange { error, .. } => {
            error.kind() != std::io::ErrorKind::TimedOut
        }
        AdminClientError::Refused { status, .. } => matches!(*status, 429 | 502..=504),
        _ => false,
    };
    retry(RETRY_PAUSES, may_pass, request)
}

/// Turns a refusal with this code into `None`.
pub(super) fn tolerate<T>(
    tolerated: &str,
    result: Result<T, AdminClientError>,
) -> Result<Option<T>, AdminClientError> {
    match result {
        Err(AdminClientError::Refused { code, .. }) if code == tolerated => Ok(None),
        result => result.map(Some),
    }
}

pub(super) fn content_md5(body: &[u8]) -> String {
    let mut md5 = ChecksumHasher::new(ChecksumAlgorithm::Md5);
    md5.update(body);
    STANDARD.encode(md5.finish())
}
