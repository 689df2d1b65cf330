//! Decides whether MinIO's files for a key may be removed.
//!
//! What must hold: unless `--remove-unrecorded` is given, every version of the key meets one of these
//! conditions.
//! - The version was read back from the deployment's own disks with the same bytes, ETag and metadata.
//! - The version is a delete marker that the deployment also has.
//! - The version's receipts (records that the conversion writes) prove that the deployment once stored it, so
//!   a client or a rule must have removed it.
//!
//! Tags and locks are not compared, because clients may have changed them.

use buckets_admin_api::{MIGRATED_VERSION_PATH, MigratedVersion};
use buckets_client::sigv4::escape_path;
use buckets_client::{AdminClientError, BodyBlocks, S3Connection, S3Request, retry};
use buckets_engine::api::{ChecksumAlgorithm, ETag, ETagKind};
use buckets_engine::digest::ChecksumHasher;
use buckets_minio_drives::{Key, Object, Version};
use buckets_tools_node::volume::{Receipts, headers_of, is_copy_at, unix_ms};
use std::fmt::Display;
use std::io::Read;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

const RETRY_PAUSES_MS: [u64; 5] = [0, 500, 1000, 2000, 4000];
const WRITTEN_LATER: &str =
    "MinIO has written it since Buckets began to serve the volume, and there is no copy";
const MERGED: &str = "MinIO has written it since Buckets began to serve the volume; the merge has copied it unless it has named \
 the key or its bucket as not merged";
const NOT_MERGED: &str = "MinIO has changed its tags, locks or older versions, which no merge copies; to discard these changes, add --remove-unrecorded";
const UNRECORDED: &str = "there is no copy, and no record that shows it as deleted; if it was deleted or replaced, add --remove-unrecorded";

/// The facts needed to decide whether a MinIO version that is missing from a bucket was deleted or was never
/// copied.
pub(super) struct Evidence {
    pub(super) bucket: String,
    pub(super) receipts: Receipts,
    /// Whether the bucket still needs MinIO's files.
    pub(super) is_converting: bool,
    /// Whether more receipts may follow, because the bucket's conversion job had neither failed nor visited
    /// all keys when the receipts were read.
    pub(super) expects_receipts: bool,
    /// When the import of MinIO's volume began. See [`buckets_tools_node::volume::Import::unix_ms`].
    pub(super) imported_unix_ms: u64,
    /// Whether the operator passed `--remove-unrecorded`, which treats missing versions as deleted even if
    /// they have no receipts.
    pub(super) removes_unrecorded: bool,
    /// When the last merge finished. A merge copies objects that MinIO wrote after the import began.
    pub(super) merged_unix_ms: Option<u64>,
}

impl Evidence {
    /// Returns whether MinIO changed this key after the import without adding a version (its tags, for
    /// example). A merge does not copy such a change, so the key's files must be kept. Always `false` before
    /// the first merge and with `--remove-unrecorded`.
    pub(super) fn keeps_change_of(&self, key: &Key) -> bool {
        self.merged_unix_ms.is_some()
            && !self.removes_unrecorded
            && key.versions.iter().all(|version| unix_ms(version) <= self.imported_unix_ms)
            && key.is_changed_after(UNIX_EPOCH + Duration::from_millis(self.imported_unix_ms))
    }
}

/// The state of a MinIO version in the deployment.
pub(super) enum Fate {
    /// The version has not been converted yet.
    Waiting,
    Copied,
    /// Nothing has to be read back: the version counts as deleted, or is a delete marker that has been
    /// imported.
    Settled,
    /// There is no proof that the version was copied or deleted. Contains the reason for keeping its files.
    Unproven(&'static str),
}

pub(super) struct ReadBack<'a, 'c> {
    pub(super) connection: &'a mut S3Connection<'c>,
    pub(super) evidence: &'a Evidence,
    pub(super) name: &'a str,
}

/// Runs the request `ask` and retries it after temporary errors, with the pauses in `RETRY_PAUSES_MS`.
pub(super) fn retried<T>(
    read_back: &mut ReadBack<'_, '_>,
    ask: impl Fn(&mut ReadBack<'_, '_>) -> Result<T, AdminClientError>,
) -> Result<T, AdminClientError> {
    let may_pass =
        |error: &AdminClientError| error.is_temporary() && !matches!(error, AdminClientError::Unsuitable(_));
    let attempt = || ask(read_back).inspect_err(|_| read_back.connection.close());
    retry(RETRY_PAUSES_MS.map(Duration::from_millis), may_pass, attempt)
}

/// Creates a non-retryable error that explains why the files of a key must be kept.
pub(super) fn stays(why: impl Display) -> AdminClientError {
    AdminClientError::Unsuitable(why.to_string())
}

impl ReadBack<'_, '_> {
    /// Checks that the files of `key` may be removed. Returns `false` if the key has not been converted yet,
    /// and an error if the files must be kept.
    pub(super) fn confirm(&mut self, key: &Key) -> Result<bool, AdminClientError> {
        let mut objects = key.versions.iter().flat_map(|version| &version.object);
        if let Some(why) = objects.find_map(|object| object.obstacle.as_ref()) {
            return Err(stays(why));
        }
        if key.leftovers > 0 {
            return Err(stays("some drives have a version that was deleted or never completed"));
        }
        if self.evidence.keeps_change_of(key) {
            return Err(stays(NOT_MERGED));
        }
        let mut copied = Vec::new();
        for version in &key.versions {
            match self.fate(version)? {
                Fate::Waiting => return Ok(false),
                Fate::Copied => copied.push(version),
                Fate::Settled => {}
                Fate::Unproven(why) => return Err(stays(why)),
            }
        }
        for version in copied {
            let Some(object) = &version.object else { continue };
            if let Err(error) = self.compare(version, object) {
                self.connection.close();
                // The comparison may have failed because a client has just replaced the version, so check its
                // state again.
                match self.fate(version)? {
                    Fate::Settled => {}
                    Fate::Waiting => return Ok(false),
                    Fate::Copied | Fate::Unproven(_) => return Err(error),
                }
            }
        }
        Ok(true)
    }

    pub(super) fn fate(&mut self, version: &Version) -> Result<Fate, AdminClientError> {
        let evidence = self.evidence;
        Ok(match self.state(version)? {
            MigratedVersion::AtSource => Fate::Waiting,
            MigratedVersion::Here { modified_unix_ms }
                if is_copy_at(&version.id, unix_ms(version), modified_unix_ms) =>
            {
                Fate::Copied
            }
            _ if evidence.receipts.prove(&evidence.bucket, self.name, version) => Fate::Settled,
            _ if unix_ms(version) > evidence.imported_unix_ms => {
                let is_merged = evidence.merged_unix_ms.is_some_and(|merged| unix_ms(version) <= merged);
                Fate::Unproven(if is_merged { MERGED } else { WRITTEN_LATER })
            }
            _ if version.object.is_none() && self.has_marker(version)? => Fate::Settled,
            _ if evidence.expects_receipts => Fate::Waiting,
            _ if evidence.removes_unrecorded => Fate::Settled,
            _ => Fate::Unproven(UNRECORDED),
        })
    }

    fn path(&self) -> String {
        escape_path(&format!("/{}/{}", self.evidence.bucket, self.name))
    }

    /// Whether the deployment has a delete marker with this id.
    fn has_marker(&mut self, version: &Version) -> Result<bool, AdminClientError> {
        let path = self.path();
        let query = [("versionId", version.id.as_str())];
        match self.connection.exchange(&S3Request {
            method: "HEAD",
            path: &path,
            query: &query,
            ..S3Request::default()
        }) {
            Err(AdminClientError::Refused { status: 405, .. }) => Ok(true),
            Ok(_) | Err(AdminClientError::Refused { status: 404, .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }

    fn state(&mut self, version: &Version) -> Result<MigratedVersion, AdminClientError> {
        let query =
            [("bucket", self.evidence.bucket.as_str()), ("key", self.name), ("version", version.id.as_str())];
        let request =
            S3Request { method: "GET", path: MIGRATED_VERSION_PATH, query: &query, ..S3Request::default() };
        serde_json::from_slice(&self.connection.exchange(&request)?.body).map_err(stays)
    }

    fn compare(&mut self, version: &Version, object: &Arc<Object>) -> Result<(), AdminClientError> {
        let differs = |what: &str| stays(format!("the copy of version {} differs in its {what}", version.id));
        let path = self.path();
        let query = [("versionId", version.id.as_str())];
        let copy = self.connection.begin(&S3Request {
            method: "GET",
            path: &path,
            query: &query,
            ..S3Request::default()
        })?;
        let mut headers = headers_of(object);
        let etag = ETag::of_token(&object.etag);
        headers.push(("etag".to_owned(), format!("\"{}\"", etag.text())));
        if let Some((name, _)) =
            headers.iter().find(|(name, value)| copy.header(name).map(str::trim) != Some(value.trim()))
        {
            return Err(differs(name));
        }
        if copy.length != object.bytes() {
            return Err(differs("size"));
        }
        let mut original = object.read_from(0).map_err(stays)?;
        let mut expected = Vec::new();
        let mut left = object.bytes();
        let mut md5 = ChecksumHasher::new(ChecksumAlgorithm::Md5);
        loop {
            let block = self.connection.next_block()?;
            if block.is_empty() {
                break;
            }
            expected.resize(block.len(), 0);
            original.read_exact(&mut expected).map_err(stays)?;
            if expected != block {
                return Err(differs("bytes"));
            }
            md5.update(block);
            left -= block.len() as u64;
        }
        if left > 0 {
            return Err(differs("size"));
        }
        // An ETag that differs from the MD5 may be harmless, because another server may have computed the
        // ETag. But a shard in the wrong position on MinIO's drives causes the same mismatch, and corrupts
        // both the original and the copy, so the shards are checked.
        let is_encrypted = object.headers.contains_key("x-amz-server-side-encryption");
        if etag.kind == ETagKind::Md5 && !is_encrypted && md5.finish()[..] != etag.digest {
            object.check_without_etag().map_err(|error| {
                stays(format!("version {} does not match its ETag, and {error}", version.id))
            })?;
        }
        Ok(())
    }
}
