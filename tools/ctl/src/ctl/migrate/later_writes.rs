//! Copies the objects that MinIO wrote to its drives after a node began to serve those drives in place.
//!
//! What must hold:
//! - Versions from before the import of the drives, or from before the last merge of MinIO's writes, are
//!   never copied, because a client may have deleted them in this deployment.
//! - An object that a client has written or renamed in this deployment is not replaced. A key that is missing
//!   from the drives is not deleted.

use super::compare::plan_later_writes;
use super::copy::Links;
use super::drive_reader::listed_time;
use super::source::{Reader, Source};
use super::{Migration, TaskArgs};
use crate::ctl::CtlError;
use crate::ctl::configuration::SourceBucket;
use buckets_admin_api::{MIGRATED_VERSION_PATH, MigratedVersion};
use buckets_client::AdminClient;
use buckets_client::sigv4::escape_path;
use buckets_client_protocol::element;
use buckets_minio_drives::Drives;
use buckets_tools_node::volume::{Receipts, Volume};
use std::time::{Duration, UNIX_EPOCH};

const NS_PER_MS: i128 = 1_000_000;
const NO_VERSIONING: &str =
    "MinIO has added versions, but versioning is not enabled here; they stay in its files";
const NOT_CONVERTED: &str =
    "no record shows that the object here came from this key; MinIO's version stays in its files";

/// Describes which existing version a write to a destination bucket would overwrite.
enum Replacing {
    /// The bucket has versioning enabled, so a write overwrites nothing.
    Nothing,
    /// A write overwrites the version `null`. The receipts, which record what the conversion of MinIO's
    /// volume has read, show whether that version came from MinIO.
    Null(Receipts),
}

#[derive(Clone, Copy)]
pub(in crate::ctl) struct Times {
    /// When the node began to serve MinIO's drives. Clients may have written to the deployment since this
    /// time.
    pub(in crate::ctl) served_unix_ms: u64,
    /// The time when MinIO's volume was imported, or when MinIO's later writes were last merged. The
    /// deployment already contains MinIO's writes from before this time.
    pub(in crate::ctl) known_unix_ms: u64,
}

/// Copies MinIO's later writes in `buckets` to the destination. Calls `report` with the reason for each key
/// that was changed in MinIO but is not copied.
pub(in crate::ctl) fn copy(
    volume: &Volume,
    drives: Drives,
    buckets: &[SourceBucket],
    destination: &AdminClient,
    times: Times,
    report: &dyn Fn(String),
) -> Result<(), CtlError> {
    let source = Source::Drives(Box::new(drives));
    let Source::Drives(drives) = &source else { unreachable!("it was just made of drives") };
    let migration = Migration::new(&source, destination, &TaskArgs::default());
    let mut links = migration.links();
    for bucket in buckets {
        tracing::info!(bucket = bucket.name, "merging MinIO's later writes");
        let path = format!("/{}", bucket.name);
        let versioning = migration.retry(|| destination.send("GET", &path, &[("versioning", "")], b""))?;
        let replacing = if element(&versioning, "Status").is_some_and(|status| status == "Enabled") {
            Replacing::Nothing
        } else {
            Replacing::Null(
                volume.receipts_of(&bucket.name).map_err(|error| CtlError::Other(error.to_string()))?,
            )
        };
        for found in drives.keys(&bucket.name, "") {
            let copied = match found {
                Ok(key) => migration
                    .copy_later_writes(&mut links, bucket, &key, times, &replacing)
                    .map_err(|why| (key, why)),
                Err((prefix, why)) => Err((prefix, why.to_string())),
            };
            if let Err((key, why)) = copied {
                report(format!("{}/{key}: {why}", bucket.name));
            }
        }
    }
    Ok(())
}

impl<'a> Migration<'a> {
    fn copy_later_writes(
        &self,
        links: &mut Links<'a>,
        bucket: &SourceBucket,
        key: &str,
        times: Times,
        replacing: &Replacing,
    ) -> Result<(), String> {
        let Reader::Drives(reader) = &mut links.source else { unreachable!("the source is drives") };
        reader.load(bucket, key)?;
        let known_unix_ns = i128::from(times.known_unix_ms) * NS_PER_MS;
        if reader.key.versions.iter().all(|version| i128::from(version.modified_unix_ns) < known_unix_ns) {
            if reader.key.is_changed_after(UNIX_EPOCH + Duration::from_millis(times.known_unix_ms)) {
                return Err("MinIO has changed its tags, its locks or its older versions".to_owned());
            }
            return Ok(());
        }
        // Lists the key's versions to make the node import the key, because the background conversion of
        // MinIO's volume may already have moved past this key. Other kinds of listing show the key without
        // importing it.
        self.ask_here(&format!("/{}", bucket.name), &[("max-keys", "1"), ("prefix", key), ("versions", "")])?;
        let here = self.find_here(bucket, key)?;
        let served = listed_time(i128::from(times.served_unix_ms) * NS_PER_MS);
        let Some(step) = plan_later_writes(&reader.listed(), &here, &listed_time(known_unix_ns), &served)?
        else {
            return Ok(());
        };
        if let Replacing::Null(receipts) = replacing {
            let versions = &reader.key.versions;
            let mut later =
                versions.iter().filter(|version| i128::from(version.modified_unix_ns) >= known_unix_ns);
            if versions.len() > 1 && later.any(|version| version.id != "null") {
                return Err(NO_VERSIONING.to_owned());
            }
            self.check_replaceable(&bucket.name, key, receipts)?;
        }
        let path = escape_path(&format!("/{}/{key}", bucket.name));
        let current = here.current().map(|current| current.etag.clone());
        self.carry_out(links, &path, &step, current).map_err(|(_, why)| why)
    }

    /// Fails if the destination has a version `null` without a receipt showing that it was converted from
    /// this key. An old modification time is no proof, because a rename preserves the time.
    fn check_replaceable(&self, bucket: &str, key: &str, receipts: &Receipts) -> Result<(), String> {
        let answer =
            self.ask_here(MIGRATED_VERSION_PATH, &[("bucket", bucket), ("key", key), ("version", "null")])?;
        match serde_json::from_slice::<MigratedVersion>(&answer).map_err(|error| error.to_string())? {
            MigratedVersion::Here { modified_unix_ms }
                if !receipts.has_read_null(bucket, key, modified_unix_ms) =>
            {
                Err(NOT_CONVERTED.to_owned())
            }
            _ => Ok(()),
        }
    }

    fn ask_here(&self, path: &str, query: &[(&str, &str)]) -> Result<Vec<u8>, String> {
        self.retry(|| self.destination.send("GET", path, query, b"")).map_err(|error| error.to_string())
    }
}
