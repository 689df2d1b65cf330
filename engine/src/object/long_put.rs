//! Stores a body that is too long for one part, as a multipart upload that the node runs itself.
//!
//! What must hold:
//! - The upload is completed only after the body has ended and has matched the client's digests.
//! - Each part is committed as soon as it is written. So no chunk stays unconfirmed for longer than in an
//!   ordinary PUT, and only the parts' ETags accumulate in memory.
//! - A failed write aborts its upload. The upload of a node that has crashed expires like any other.

use super::store::Store;
use super::verified_body::VerifiedBody;
use crate::api::{
    BodyError, BodySource, ChecksumKind, CompletePart, CompleteUploadRequest, CreateUploadRequest,
    Encryption, Filling, LONG_PUT_BYTES_MAX, ObjectError, PutOutcome, PutRequest, UploadPartRequest,
};
use buckets_ring::id::UploadId;

/// The longest body that is stored as one part, divided by the length of the parts of a longer body. With the
/// usual limits, these parts have 1 GiB, and the longest body has 5,120 parts.
const PART_DIVISOR: u64 = 5;

impl Store {
    /// Whether [`Store::put`] stores a body of this length as a multipart upload. The parts of that upload
    /// count towards the bucket's usage before the body has ended.
    pub fn puts_in_parts(&self, length: u64) -> bool {
        length > self.core.limits.one_part_bytes_max
    }

    /// Like [`Store::put`], for a body of `length` bytes. The object gets the ETag of a multipart object.
    pub(super) async fn put_in_parts(
        &self,
        request: PutRequest,
        length: u64,
        body: &mut dyn BodySource,
    ) -> Result<PutOutcome, ObjectError> {
        if length > LONG_PUT_BYTES_MAX {
            return Err(ObjectError::TooLarge);
        }
        // Only a CRC of the whole object can be computed from the checksums of the parts. A checksum of
        // another algorithm is verified, and the object gets the default checksum.
        let algorithm = request.checksum.as_ref().map(|sent| sent.algorithm);
        let crc = algorithm.filter(|algorithm| algorithm.is_crc());
        let create = CreateUploadRequest {
            bucket: request.bucket.clone(),
            key: request.key.clone(),
            headers: request.headers.clone(),
            lock: request.lock,
            encryption: request.encryption.clone(),
            checksum: crc.map(|algorithm| (algorithm, ChecksumKind::FullObject)),
            initiator: request.created_by.as_initiator().to_owned(),
        };
        let (upload, _) = self.create_upload(create).await?;
        let stored = self.fill_and_complete(&request, upload, length, body).await;
        if stored.is_err() {
            // If this fails too, the upload expires later.
            let _ = self.abort_upload(&request.bucket, &request.key, upload).await;
        }
        stored
    }

    async fn fill_and_complete(
        &self,
        request: &PutRequest,
        upload: UploadId,
        length: u64,
        body: &mut dyn BodySource,
    ) -> Result<PutOutcome, ObjectError> {
        let part_bytes = self.core.limits.one_part_bytes_max / PART_DIVISOR;
        let customer_key = match &request.encryption {
            Some(Encryption::Customer(key)) => Some(key.clone()),
            _ => None,
        };
        let mut body = VerifiedBody::new(request, body);
        let mut parts = Vec::new();
        for (number, start) in (1..).zip((0..length).step_by(part_bytes as usize)) {
            let left = part_bytes.min(length - start);
            let part = UploadPartRequest {
                bucket: request.bucket.clone(),
                key: request.key.clone(),
                upload,
                number,
                length: Some(left),
                content_md5: None,
                checksum: None,
                customer_key: customer_key.clone(),
                compression: request.compression.clone(),
                etags: request.etags,
            };
            let (stored, _) = self.upload_part(part, &mut PartOfBody { body: &mut body, left }).await?;
            parts.push(CompletePart { number, etag: stored.etag, checksum: None });
        }
        // Reading the end of the body verifies its digests and its signature.
        if body.fill(&mut [0]).await? != 0 {
            return Err(BodyError::Invalid("the body is longer than announced".into()).into());
        }
        self.complete_upload(CompleteUploadRequest {
            bucket: request.bucket.clone(),
            key: request.key.clone(),
            upload,
            parts,
            condition: request.condition.clone(),
            checksum: None,
            has_checksums_without_key: false,
            requester: request.requester.clone(),
        })
        .await
    }
}

/// The next `left` bytes of `body`.
struct PartOfBody<'a> {
    body: &'a mut dyn BodySource,
    left: u64,
}

impl BodySource for PartOfBody<'_> {
    fn is_from_client(&self) -> bool {
        self.body.is_from_client()
    }

    fn fill<'a>(&'a mut self, buf: &'a mut [u8]) -> Filling<'a> {
        Box::pin(async move {
            let wanted = self.left.min(buf.len() as u64) as usize;
            if wanted == 0 {
                return Ok(0);
            }
            let count = self.body.fill(&mut buf[..wanted]).await?;
            self.left -= count as u64;
            Ok(count)
        })
    }
}
