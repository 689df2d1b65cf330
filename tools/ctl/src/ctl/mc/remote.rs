//! The server, bucket and key that an `ALIAS/BUCKET/KEY` operand refers to, and the requests that several
//! commands send for it.

use super::refused;
use crate::ctl::CtlError;
use crate::ctl::listing::{Listing, Page, Version};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use buckets_client::sigv4::escape_path;
use buckets_client::{AdminClient, AdminClientError, Response, S3Connection, S3Request, retry};
use buckets_client_protocol::{element, listing};
use buckets_engine::api::ChecksumAlgorithm;
use buckets_engine::digest::ChecksumHasher;
use std::time::Duration;

/// The pauses between retries of a request. Many set-up jobs start at the same time as their server and do
/// not wait until it is ready.
const RETRY_PAUSES: [Duration; 20] = [Duration::from_millis(250); 20];
const DELETED_KEYS_MAX: usize = 1000;

pub(super) struct Remote {
    pub(super) client: AdminClient,
    pub(super) alias: String,
    /// The bucket name, or empty if the operand refers to the whole server.
    pub(super) bucket: String,
    /// A key or a prefix; empty for the whole bucket.
    pub(super) key: String,
}

impl Remote {
    pub(super) fn new(client: AdminClient, alias: &str, path: &str) -> Remote {
        // Drops leading and repeated slashes, because scripts join variables that begin or end with a slash.
        let mut characters: Vec<char> = path.trim_start_matches('/').chars().collect();
        characters.dedup_by(|next, previous| *next == '/' && *previous == '/');
        let path = String::from_iter(characters);
        let (bucket, key) = path.split_once('/').unwrap_or((&path, ""));
        Remote { client, alias: alias.to_owned(), bucket: bucket.to_owned(), key: key.to_owned() }
    }

    /// Returns a `Remote` for `bucket` on the same server.
    pub(super) fn with_bucket(&self, bucket: &str) -> Remote {
        Remote::new(self.client.clone(), &self.alias, bucket)
    }

    pub(super) fn require_bucket(self) -> Result<Remote, CtlError> {
        if self.bucket.is_empty() {
            Err(refused(format!("the bucket is missing; write {}/BUCKET", self.alias)))
        } else {
            Ok(self)
        }
    }

    pub(super) fn bucket_path(&self) -> String {
        escape_path(&format!("/{}", self.bucket))
    }

    pub(super) fn object_path(&self, key: &str) -> String {
        escape_path(&format!("/{}/{key}", self.bucket))
    }

    /// Returns the key as a folder prefix, which is either empty or ends with a slash.
    pub(super) fn folder(&self) -> String {
        if self.key.is_empty() || self.key.ends_with('/') {
            self.key.clone()
        } else {
            format!("{}/", self.key)
        }
    }

    /// Whether the key is written as a folder, or has objects below it.
    pub(super) fn is_folder(&self) -> Result<bool, AdminClientError> {
        Ok(self.folder() == self.key || self.has_objects_below()?)
    }

    pub(super) fn has_objects_below(&self) -> Result<bool, AdminClientError> {
        let folder = self.folder();
        let query = [("list-type", "2"), ("max-keys", "1"), ("prefix", folder.as_str())];
        // `AccessDenied` is treated as "no objects", because some users may upload but not list.
        let page = self.send_unless("AccessDenied", "GET", &query, b"")?;
        Ok(page.is_some_and(|page| element(&page, "Key").is_some()))
    }

    /// The names of all buckets of the server, and when each was created.
    pub(super) fn buckets(&self) -> Result<Vec<(String, String)>, AdminClientError> {
        let document = self.with_bucket("").send("GET", &[], b"")?;
        let buckets = listing::buckets(&document);
        let buckets = buckets.ok_or_else(|| self.client.answer("it is not a list of buckets".to_owned()))?;
        Ok(buckets.into_iter().map(|(name, created)| (name, created.unwrap_or_default())).collect())
    }

    /// Returns the headers of an object, or of the bucket if `key` is empty. Returns `None` if the object or
    /// bucket does not exist.
    pub(super) fn head(&self, key: &str) -> Result<Option<Response>, AdminClientError> {
        let path = self.object_path(key);
        let request = S3Request { method: "HEAD", path: &path, ..S3Request::default() };
        match with_retries(|| S3Connection::new(&self.client).exchange(&request)) {
            Err(AdminClientError::Refused { status: 404, .. }) => Ok(None),
            result => result.map(Some),
        }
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

    /// Like [`Self::send`], but returns `None` if the server responds with the error code `code`.
    pub(super) fn send_unless(
        &self,
        code: &str,
        method: &str,
        query: &[(&str, &str)],
        body: &[u8],
    ) -> Result<Option<Vec<u8>>, AdminClientError> {
        tolerate(code, self.send(method, query, body))
    }

    /// Describes a listing of all objects in the bucket whose keys begin with `prefix`.
    pub(super) fn listing<'a>(&'a self, prefix: &'a str) -> Listing<'a> {
        Listing { bucket: &self.bucket, prefix, ..Listing::default() }
    }

    pub(super) fn for_each_page(
        &self,
        listing: &Listing<'_>,
        mut visit: impl FnMut(Page),
    ) -> Result<(), AdminClientError> {
        self.try_each_page(listing, |page| {
            visit(page);
            Ok(())
        })
    }

    /// Calls `visit` for each page of a listing. The next page is fetched first, so `visit` may delete the
    /// version that the continuation marker refers to.
    pub(super) fn try_each_page(
        &self,
        listing: &Listing<'_>,
        mut visit: impl FnMut(Page) -> Result<(), AdminClientError>,
    ) -> Result<(), AdminClientError> {
        let mut page = with_retries(|| Page::fetch(&self.client, listing, None))?;
        while let Some(marker) = page.next.take() {
            let next = with_retries(|| Page::fetch(&self.client, listing, Some(&marker)))?;
            visit(std::mem::replace(&mut page, next))?;
        }
        visit(page)
    }

    /// Deletes the given objects or versions in batches. Fails if any of them cannot be deleted.
    pub(super) fn delete(&self, versions: &[Version]) -> Result<(), AdminClientError> {
        versions.chunks(DELETED_KEYS_MAX).try_for_each(|batch| self.delete_batch(batch).map(drop))
    }

    /// Deletes at most one page of objects or versions with a single request. Returns the server's XML list
    /// of the deleted entries.
    pub(super) fn delete_batch(&self, batch: &[Version]) -> Result<Vec<u8>, AdminClientError> {
        let element = |version: &Version| {
            // `escape` also escapes carriage returns. An XML parser would turn a bare carriage return into a
            // line feed, which would change the key.
            let key = quick_xml::escape::escape(version.key.as_str());
            match version.version_id.as_str() {
                "" => format!("<Object><Key>{key}</Key></Object>"),
                id => format!("<Object><Key>{key}</Key><VersionId>{id}</VersionId></Object>"),
            }
        };
        let objects: String = batch.iter().map(element).collect();
        let body = format!("<Delete>{objects}</Delete>").into_bytes();
        let md5 = content_md5(&body);
        let headers = [("content-md5", md5.as_str())];
        with_retries(|| {
            self.client.send_long("POST", &self.bucket_path(), &[("delete", "")], &headers, &body)
        })
    }
}

/// Retries a request while the server is starting or busy, once after each of the `RETRY_PAUSES`.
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

/// Converts an error response with the code `tolerated` into `Ok(None)`.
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
