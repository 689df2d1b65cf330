//! The requests that only gateway buckets send: see [`S3Request`].
//!
//! What must hold: a store that does not support checksums stays usable. The engine verifies the body itself,
//! so if the store does not accept a checksum, the write proceeds without the checksum.

use super::{Pairs, S3, condition_of, object_of, written_in};
use crate::remotes::checksums::{self, ALGORITHM, ENABLED};
use crate::remotes::failure::Failure;
use crate::remotes::transport::{Response, etag_of, in_path};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use buckets_client_protocol::Element;
use buckets_engine::api::{
    ChecksumAlgorithm, ChecksumKind, RemoteObject, RemoteReply, RemoteWrite, RemoteWritten, S3Body,
    S3Content, S3Request,
};
use buckets_s3_core::protocol::s3::checksum::{encode, kind_name, names};
use bytes::Bytes;
use futures::future::join;
use reqwest::Method;
use std::sync::atomic::Ordering;

fn bit_of(algorithm: ChecksumAlgorithm) -> u32 {
    1 << algorithm as u32
}

impl S3 {
    pub(super) async fn send_for_gateway(
        &self,
        write: &RemoteWrite,
        request: S3Request,
    ) -> Result<RemoteReply, Failure> {
        let key = &write.key;
        Ok(match request {
            S3Request::Describe { body_bytes_max } => {
                RemoteReply::Object(Box::new(self.describe_with_checksum(key, body_bytes_max).await?))
            }
            S3Request::Parts { token, number: Some(number) } => {
                RemoteReply::Parts(self.part(key, &token, number).await?)
            }
            S3Request::Parts { token, number: None } => {
                RemoteReply::Parts(self.all_parts(key, &token).await?)
            }
            S3Request::Put(body) => RemoteReply::Written(self.put_object(write, body).await?),
            S3Request::Copy { source, token, algorithm } => {
                RemoteReply::Written(self.copy(write, &source, &token, algorithm).await?)
            }
            S3Request::BeginUpload(checksum) => self.begin_upload(write, checksum).await?,
            S3Request::PutPart { upload, number, body } => {
                let query = [("partNumber", &*number.to_string()), ("uploadId", &upload)];
                RemoteReply::Written(self.put(key, &query, &[], body).await?)
            }
            S3Request::CompleteUpload { upload, parts } => {
                RemoteReply::Written(self.complete(write, &upload, &parts).await?)
            }
        })
    }

    /// Sends a HEAD that requests the object's checksum, and falls back to a plain HEAD if the store rejects
    /// the request. AWS, for example, requires extra permissions to read the checksum of an SSE-KMS object.
    pub(super) async fn head_with_checksum(&self, key: &str, query: &Pairs<'_>) -> Result<Response, Failure> {
        match self.ask(Method::HEAD, (key, None), query, &[ENABLED]).await {
            Err(Failure::Refused(400 | 403 | 501, _)) => {
                self.ask(Method::HEAD, (key, None), query, &[]).await
            }
            response => response,
        }
    }

    /// Describes an object, including its checksum. The response to a range request contains no checksum, so
    /// the checksum and the start of the body are fetched with separate requests.
    async fn describe_with_checksum(&self, key: &str, body_bytes_max: u64) -> Result<RemoteObject, Failure> {
        let head = async {
            let response = self.head_with_checksum(key, &[]).await?;
            Ok::<_, Failure>(RemoteObject {
                checksum: checksums::in_headers(&response),
                ..object_of(&response)?
            })
        };
        if body_bytes_max == 0 {
            return match head.await {
                Err(failure) if failure.lacks_code() => Ok(self.describe(key, None, 1).await?.0),
                object => object,
            };
        }
        let (head, described) = join(head, self.describe(key, None, body_bytes_max)).await;
        let (mut object, _) = described?;
        object.checksum = head.ok().filter(|head| head.token == object.token).and_then(|head| head.checksum);
        Ok(object)
    }

    async fn put_object(&self, write: &RemoteWrite, mut body: S3Body) -> Result<RemoteWritten, Failure> {
        let condition = condition_of(&write.condition);
        let mut headers: Vec<_> = self.headers_of(write).collect();
        headers.extend(condition.iter().map(|(name, value)| (*name, &**value)));
        let algorithm_bit = body.checksum.as_ref().map_or(0, |checksum| bit_of(checksum.algorithm));
        if self.refused_algorithms.load(Ordering::Relaxed) & algorithm_bit != 0 {
            body.checksum = None;
        }
        // A streamed body cannot be resent if the store rejects its checksum, so check beforehand that the
        // store supports the algorithm.
        if let (S3Content::Streamed(_), Some(checksum)) = (&body.content, &body.checksum)
            && !self.has_algorithm(write, checksum.algorithm).await
        {
            body.checksum = None;
        }
        let may_repeat = body.checksum.is_some() && matches!(body.content, S3Content::Whole(_));
        match self.put(&write.key, &[], &headers, body.clone()).await {
            Err(failure) if may_repeat && failure.may_be_about_a_header() => {
                let written = self.put(&write.key, &[], &headers, S3Body { checksum: None, ..body }).await?;
                self.refused_algorithms.fetch_or(algorithm_bit, Ordering::Relaxed);
                Ok(written)
            }
            written => written.inspect(|written| {
                let stored = written.checksum.as_ref().map_or(0, |checksum| bit_of(checksum.algorithm));
                self.stored_algorithms.fetch_or(stored, Ordering::Relaxed);
            }),
        }
    }

    /// Returns whether the store supports a checksum algorithm. Unless an earlier PUT has proved support,
    /// this probes the store by starting a multipart upload with the algorithm and aborting it. The probe
    /// changes no object.
    async fn has_algorithm(&self, write: &RemoteWrite, algorithm: ChecksumAlgorithm) -> bool {
        if self.stored_algorithms.load(Ordering::Relaxed) & bit_of(algorithm) != 0 {
            return true;
        }
        let kind = match algorithm {
            ChecksumAlgorithm::Crc64Nvme => ChecksumKind::FullObject,
            _ => ChecksumKind::Composite,
        };
        let Ok(RemoteReply::Upload(upload, confirmed)) =
            self.begin_upload(write, Some((algorithm, kind))).await
        else {
            return false;
        };
        // If the abort fails, the empty upload is left for the store's own cleanup rules to remove.
        let _ = self.ask(Method::DELETE, (&write.key, None), &[("uploadId", &upload)], &[]).await;
        confirmed.is_some()
    }

    async fn put(
        &self,
        key: &str,
        query: &Pairs<'_>,
        headers: &Pairs<'_>,
        body: S3Body,
    ) -> Result<RemoteWritten, Failure> {
        let checksum =
            body.checksum.map(|checksum| (names(checksum.algorithm).header, encode(&checksum.value)));
        let mut headers = headers.to_vec();
        headers.extend(checksum.iter().map(|(name, value)| (*name, &**value)));
        let response = match body.content {
            S3Content::Whole(bytes) => self.call(Method::PUT, key, query, &headers, bytes).await?,
            S3Content::Streamed(body) => {
                // Omit `Content-MD5` if a checksum is sent: one digest is enough, and not every store accepts
                // two.
                let md5 = if checksum.is_some() { None } else { body.md5 };
                let md5 = md5.map(|md5| BASE64_STANDARD.encode(md5));
                headers.extend(md5.as_deref().map(|md5| ("content-md5", md5)));
                let request = self.signed(Method::PUT, key, query, &headers, Bytes::new()).await?;
                self.transport.stream(request, body).await?
            }
        };
        Ok(RemoteWritten { token: response.token()?, checksum: checksums::in_headers(&response) })
    }

    async fn copy(
        &self,
        write: &RemoteWrite,
        source: &str,
        token: &str,
        algorithm: Option<ChecksumAlgorithm>,
    ) -> Result<RemoteWritten, Failure> {
        let source = format!("{}{source}", self.prefix);
        let directive = if self.keeps_headers(write, &source).await? { "COPY" } else { "REPLACE" };
        let source = format!("/{}/{}", self.bucket, in_path(&source));
        let etag = etag_of(token);
        let mut headers: Vec<_> = self.headers_of(write).collect();
        headers.extend([
            ("x-amz-copy-source", &*source),
            ("x-amz-copy-source-if-match", &*etag),
            ("x-amz-metadata-directive", directive),
        ]);
        headers.extend(algorithm.map(|algorithm| (ALGORITHM, names(algorithm).name)));
        let request = self.signed(Method::PUT, &write.key, &[], &headers, Bytes::new()).await?;
        match self.transport.send(request).await {
            Err(failure) if failure.may_be_about_a_header() => Err(Failure::unsupported("this copy")),
            response => written_in(&response?),
        }
    }

    /// Returns whether a copy should use the metadata directive `COPY`, which inherits the headers of the
    /// source. That directive is preferred because MinIO preserves the checksum only with `COPY`. It is
    /// avoided if there is an `Expires` header, which MinIO would drop.
    async fn keeps_headers(&self, write: &RemoteWrite, source: &str) -> Result<bool, Failure> {
        if write.key == source || write.headers.iter().any(|(name, _)| name == "expires") {
            return Ok(false);
        }
        let mut wanted = write.headers.clone();
        wanted.sort();
        Ok(self.describe(source, None, 0).await?.0.headers == wanted)
    }

    async fn begin_upload(
        &self,
        write: &RemoteWrite,
        checksum: Option<(ChecksumAlgorithm, ChecksumKind)>,
    ) -> Result<RemoteReply, Failure> {
        let query = [("uploads", "")];
        let plain: Vec<_> = self.headers_of(write).collect();
        let mut headers = plain.clone();
        if let Some((algorithm, kind)) = checksum {
            headers.extend([(ALGORITHM, names(algorithm).name), ("x-amz-checksum-type", kind_name(kind))]);
        }
        let begun = match self.call(Method::POST, &write.key, &query, &headers, Bytes::new()).await {
            Err(failure) if checksum.is_some() && failure.may_be_about_a_header() => {
                self.call(Method::POST, &write.key, &query, &plain, Bytes::new()).await?
            }
            begun => begun?,
        };
        let confirmed = checksum
            .map(|(algorithm, _)| algorithm)
            .filter(|algorithm| begun.header(ALGORITHM) == Some(names(*algorithm).name));
        Ok(RemoteReply::Upload(
            Element::from_response(&begun.body)?.required("UploadId")?.to_owned(),
            confirmed,
        ))
    }
}
