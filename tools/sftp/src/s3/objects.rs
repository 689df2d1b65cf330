//! The operations of S3 on single objects and buckets.

use super::exchange::{Client, Request, Response, invalid};
use crate::failure::{Failure, Outcome};
use crate::path::Object;
use buckets_client::content_type;
use buckets_client_protocol::PartList;
use buckets_s3_core::outgoing::escape_path;
use buckets_s3_core::protocol::date::parse_http_date;
use buckets_s3_core::server::local_clients::NO_REDIRECT;
use buckets_s3_core::server::local_headers::{NEW_CONTENT_TYPE, QUOTAS_CHECKED};
use serde::Deserialize;
use std::ops::Range;

pub(crate) use super::exchange::unix_seconds;

#[derive(Clone, Copy)]
pub(crate) struct FileInfo {
    pub(crate) size: u64,
    pub(crate) modified_unix_seconds: i64,
}

/// The size, modification time and ETag of an object, as returned by HEAD.
pub(crate) struct Found {
    pub(crate) info: FileInfo,
    pub(crate) etag: String,
}

/// Whether a write replaces an existing object with the same key, or fails.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum IfExists {
    Replace,
    Fail,
}

impl IfExists {
    fn headers(self) -> &'static [(&'static str, &'static str)] {
        match self {
            IfExists::Replace => &[],
            IfExists::Fail => &[("if-none-match", "*")],
        }
    }
}

/// Whether space in the quotas has already been reserved for a write. If so, S3 must not reject the write for
/// exceeding a quota.
#[derive(Clone, Copy)]
pub(crate) enum Quotas {
    Unchecked,
    Checked,
}

impl Quotas {
    fn headers(self) -> &'static [(&'static str, &'static str)] {
        match self {
            Quotas::Unchecked => &[],
            Quotas::Checked => &[(QUOTAS_CHECKED, "true")],
        }
    }
}

/// The response document of a copy or of a completed upload. Status 200 alone does not prove success, so this
/// document must be present.
#[derive(Deserialize)]
struct Written {
    #[serde(rename = "ETag")]
    _etag: String,
}

impl Client {
    /// Sends an S3 request without a body.
    async fn ask(
        &self,
        method: &str,
        path: &str,
        query: &[(&str, &str)],
        headers: &[(&str, &str)],
    ) -> Outcome<Response> {
        self.send(Request { method, path, query, headers, body: &[] }).await
    }

    pub(crate) async fn create_bucket(&self, bucket: &str) -> Outcome<()> {
        self.ask("PUT", &format!("/{bucket}"), &[], &[]).await.map(drop)
    }

    pub(crate) async fn head_bucket(&self, bucket: &str) -> Outcome<()> {
        self.ask("HEAD", &format!("/{bucket}"), &[], &[]).await.map(drop)
    }

    pub(crate) async fn delete_bucket(&self, bucket: &str) -> Outcome<()> {
        self.ask("DELETE", &format!("/{bucket}"), &[], &[]).await.map(drop)
    }

    pub(crate) async fn head(&self, object: &Object) -> Outcome<Found> {
        let response = self.ask("HEAD", &object.to_string(), &[], &[]).await?;
        let size = response.header("content-length")?.parse::<u64>().map_err(invalid)?;
        let modified_unix_seconds = parse_http_date(response.header("last-modified")?).unwrap_or_default();
        Ok(Found {
            info: FileInfo { size, modified_unix_seconds },
            etag: response.header("etag")?.to_owned(),
        })
    }

    /// Reads a non-empty byte range of an object completely. Fails if the object's ETag is not `etag`.
    pub(crate) async fn get(&self, object: &Object, etag: &str, range: Range<u64>) -> Outcome<Vec<u8>> {
        let wanted = format!("bytes={}-{}", range.start, range.end - 1);
        let headers = [("if-match", etag), ("range", wanted.as_str())];
        let response = self.ask("GET", &object.to_string(), &[NO_REDIRECT], &headers).await?;
        if response.body.len() as u64 != range.end - range.start {
            return Err(invalid("it has a different range than was requested"));
        }
        Ok(response.body)
    }

    pub(crate) async fn put_empty(&self, object: &Object) -> Outcome<()> {
        self.ask("PUT", &object.to_string(), &[], &[]).await.map(drop)
    }

    pub(crate) async fn delete(&self, object: &Object) -> Outcome<()> {
        self.ask("DELETE", &object.to_string(), &[], &[]).await.map(drop)
    }

    /// Renames an object within its bucket.
    pub(crate) async fn rename(&self, from: &Object, to: &Object, if_exists: IfExists) -> Outcome<()> {
        let source = escape_path(&from.to_string());
        // Generate a random idempotency token, with which a retried rename detects that it has already been
        // executed.
        let random = || getrandom::u64().map_err(|error| Failure::other(error.to_string()));
        let token = format!("{:016x}{:016x}", random()?, random()?);
        let mut headers =
            vec![("x-amz-rename-source", source.as_str()), ("x-amz-client-token", token.as_str())];
        let mut of_target = if_exists.headers().to_vec();
        of_target.extend(self.new_content_type(from, to).await.map(|new| (NEW_CONTENT_TYPE, new)));
        headers.extend_from_slice(&of_target);
        match self.ask("PUT", &to.to_string(), &[("renameObject", "")], &headers).await {
            // The bucket has versions, so fall back to a copy and a delete. Before returning this error, S3
            // has checked that the user may perform both steps, and that they destroy no older version.
            Err(failure) if failure.has_s3_code("InvalidBucketState") => {
                self.copy_and_delete(from, to, &of_target).await
            }
            renamed => renamed.map(drop),
        }
    }

    /// Returns the content type that an object should get in a rename, or `None` if it keeps its type. Many
    /// clients upload under a temporary name, so a content type that was derived from the old name is
    /// replaced by the type for the new name.
    async fn new_content_type(&self, from: &Object, to: &Object) -> Option<&'static str> {
        let of_old_name = content_type(from.key.as_ref());
        let of_new_name = content_type(to.key.as_ref());
        if of_old_name == of_new_name {
            return None;
        }
        let response = self.ask("HEAD", &from.to_string(), &[], &[]).await.ok()?;
        (response.header("content-type").ok()? == of_old_name).then_some(of_new_name)
    }

    /// Renames an object by copying it and deleting the source. If another object replaces the source in the
    /// meantime, that object is not deleted. `of_target` contains additional headers for the copy.
    async fn copy_and_delete(&self, from: &Object, to: &Object, of_target: &[(&str, &str)]) -> Outcome<()> {
        let etag = self.head(from).await?.etag;
        let source = escape_path(&from.to_string());
        let mut headers =
            vec![("x-amz-copy-source", source.as_str()), ("x-amz-copy-source-if-match", etag.as_str())];
        headers.extend_from_slice(of_target);
        self.ask("PUT", &to.to_string(), &[], &headers).await?.document::<Written>()?;
        self.ask("DELETE", &from.to_string(), &[], &[("if-match", etag.as_str())]).await.map(drop)
    }

    /// Starts a multipart upload and returns its ID.
    pub(crate) async fn create_upload(&self, object: &Object, if_exists: IfExists) -> Outcome<String> {
        #[derive(Deserialize)]
        struct Created {
            #[serde(rename = "UploadId")]
            id: String,
        }
        let mut headers = vec![("content-type", content_type(object.key.as_ref()))];
        headers.extend_from_slice(if_exists.headers());
        let response = self.ask("POST", &object.to_string(), &[("uploads", "")], &headers).await?;
        Ok(response.document::<Created>()?.id)
    }

    /// Uploads one part and returns its ETag.
    pub(crate) async fn upload_part(
        &self,
        object: &Object,
        id: &str,
        number: usize,
        body: &[u8],
        quotas: Quotas,
    ) -> Outcome<String> {
        let path = object.to_string();
        let number = number.to_string();
        let query = [("partNumber", number.as_str()), ("uploadId", id)];
        let response = self
            .send(Request { method: "PUT", path: &path, query: &query, headers: quotas.headers(), body })
            .await?;
        Ok(response.header("etag")?.to_owned())
    }

    pub(crate) async fn complete_upload(
        &self,
        object: &Object,
        id: &str,
        etags: &[String],
        if_exists: IfExists,
        quotas: Quotas,
    ) -> Outcome<()> {
        let document = etags.iter().collect::<PartList>().document();
        let path = object.to_string();
        let query = [("uploadId", id)];
        let request = Request {
            method: "POST",
            path: &path,
            query: &query,
            headers: &[if_exists.headers(), quotas.headers()].concat(),
            body: document.as_bytes(),
        };
        self.send(request).await?.document::<Written>().map(drop)
    }

    pub(crate) async fn abort_upload(&self, object: &Object, id: &str) -> Outcome<()> {
        self.ask("DELETE", &object.to_string(), &[("uploadId", id)], &[]).await.map(drop)
    }
}
