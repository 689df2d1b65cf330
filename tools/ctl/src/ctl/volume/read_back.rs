//! Decides whether the files of a key may be removed.
//!
//! What must hold: each version was read back from the deployment's own disks with the same bytes, ETag and metadata, or a client or a rule
//! has removed it there. Tags and locks are not compared, because clients may have changed them.

use super::inventory::Inventory;
use buckets_admin_api::{MIGRATED_VERSION_PATH, MigratedVersion};
use buckets_client::sigv4::escape_path;
use buckets_client::{AdminClientError, BodyBlocks, S3Connection, S3Request};
use buckets_minio_drives::{Key, Object, Version};
use buckets_tools_node::volume::{headers_of, unix_ms};
use std::fmt::Display;
use std::io::Read;
use std::sync::Arc;

pub(super) struct ReadBack<'a, 'c> {
    pub(super) connection: &'a mut S3Connection<'c>,
    pub(super) bucket: &'a str,
    pub(super) name: &'a str,
    /// See [`buckets_tools_node::volume::Import::unix_ms`].
    pub(super) imported_unix_ms: u64,
    pub(super) inventory: &'a Inventory,
}

/// Why the files of a key stay. Trying again does not help.
pub(super) fn stays(why: impl Display) -> AdminClientError {
    AdminClientError::Unsuitable(why.to_string())
}

impl ReadBack<'_, '_> {
    /// Returns false if the key is not converted yet.
    pub(super) fn confirm(&mut self, key: &Key) -> Result<bool, AdminClientError> {
        let mut objects = key.versions.iter().flat_map(|version| &version.object);
        if let Some(why) = objects.find_map(|object| object.obstacle.as_ref()) {
            return Err(stays(why));
        }
        if key.leftovers > 0 {
            return Err(stays("some drives have a version that was deleted or never completed"));
        }
        let mut copied = Vec::new();
        for version in &key.versions {
            match self.state(version)? {
                MigratedVersion::AtSource => return Ok(false),
                state if is_copy(state, version) => copied.push(version),
                _ if unix_ms(version) > self.imported_unix_ms => {
                    return Err(stays("MinIO has written it after Buckets began, and there is no copy"));
                }
                // The conversion may have passed its key before, so it only looks deleted.
                _ if version.object.is_some() && !self.inventory.has(key, version) => {
                    return Err(stays(
                        "its files may have been put here after Buckets began, and there is no copy; remove them yourself if it was deleted or replaced",
                    ));
                }
                _ => {}
            }
        }
        for version in copied {
            let Some(object) = &version.object else { continue };
            if let Err(error) = self.compare(version, object) {
                self.connection.close();
                // Otherwise a client has just replaced it.
                if is_copy(self.state(version)?, version) {
                    return Err(error);
                }
            }
        }
        Ok(true)
    }

    fn state(&mut self, version: &Version) -> Result<MigratedVersion, AdminClientError> {
        let query = [("bucket", self.bucket), ("key", self.name), ("version", version.id.as_str())];
        let request =
            S3Request { method: "GET", path: MIGRATED_VERSION_PATH, query: &query, ..S3Request::default() };
        serde_json::from_slice(&self.connection.exchange(&request)?.body).map_err(stays)
    }

    fn compare(&mut self, version: &Version, object: &Arc<Object>) -> Result<(), AdminClientError> {
        let differs = |what: &str| stays(format!("the copy of version {} differs in its {what}", version.id));
        let path = escape_path(&format!("/{}/{}", self.bucket, self.name));
        let query = [("versionId", version.id.as_str())];
        let copy = self.connection.begin(&S3Request {
            method: "GET",
            path: &path,
            query: &query,
            ..S3Request::default()
        })?;
        let mut headers = headers_of(object).map_err(stays)?;
        headers.push(("etag".to_owned(), format!("\"{}\"", object.etag)));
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
        loop {
            let block = self.connection.next_block()?;
            if block.is_empty() {
                return if left == 0 { Ok(()) } else { Err(differs("size")) };
            }
            expected.resize(block.len(), 0);
            original.read_exact(&mut expected).map_err(stays)?;
            if expected != block {
                return Err(differs("bytes"));
            }
            left -= block.len() as u64;
        }
    }
}

/// Only the id `null` can come to name another object.
fn is_copy(state: MigratedVersion, version: &Version) -> bool {
    matches!(state, MigratedVersion::Here { modified_unix_ms } if version.id != "null" || modified_unix_ms == unix_ms(version))
}
