//! The comparison for a volume of MinIO that a node serves in place.
//!
//! Clients have been using the buckets since the conversion began. The conversion's receipts tell their changes
//! from keys that are missing.
//!
//! What must hold: a key may differ only if each of its versions has its receipts, and MinIO has not touched the
//! key's files since the conversion began.

use super::copy::Links;
use super::from_disks::check_server;
use super::key_plan::Job;
use super::source::{Reader, Source};
use super::{Migration, TaskArgs};
use crate::ctl::CtlError;
use crate::ctl::configuration::{SourceBucket, bucket_names};
use buckets_client::AdminClient;
use buckets_minio_drives::Drives;
use buckets_ring::Endpoint;
use buckets_tools_node::volume::{Receipts, Record, may_be_abandoned};
use std::collections::HashMap;
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

const CONVERTING: &str = "its conversion has not ended; `bucketsctl job list` shows the progress";

/// The evidence of a finished conversion.
pub(super) struct Converted {
    began: SystemTime,
    /// By bucket. A bucket is missing if its receipts prove nothing.
    receipts: HashMap<String, Receipts>,
}

/// Compares what only `.minio.sys` holds once the objects are freed: the settings of the `imported` buckets and,
/// if `has_users`, the users. Names each difference, and returns their number.
pub(in crate::ctl) fn compare_settings_and_users(
    drives: Drives,
    imported: &[String],
    has_users: bool,
    destination: &AdminClient,
) -> Result<u64, CtlError> {
    let source = Source::Drives(Box::new(drives));
    let task = TaskArgs { finish: true, dry_run: true, ..TaskArgs::default() };
    let migration = Migration::new(&source, destination, &task);
    // An imported bucket that is gone was removed by a client.
    let mut names = bucket_names(destination)?;
    names.retain(|name| imported.contains(name));
    if !names.is_empty() {
        let buckets = source.buckets(names, &|name, why| migration.report(name, why))?;
        buckets.iter().for_each(|bucket| migration.compare_settings(bucket));
    }
    if has_users {
        migration.compare_users()?;
    }
    Ok(migration.summary().problems)
}

impl<'a> Migration<'a> {
    /// If the source is a volume that the destination serves in place, reads the evidence of its conversion.
    /// Reports the buckets that are still being converted, and removes them from `buckets`.
    pub(super) fn read_conversion(
        &self,
        buckets: &mut Vec<SourceBucket>,
    ) -> Result<Option<Converted>, CtlError> {
        let Source::Drives(drives) = self.source else { return Ok(None) };
        if !drives.roots().any(Record::is_served) {
            return Ok(None);
        }
        let folder = |root: &Path| root.canonicalize().ok()?.to_str()?.parse().ok();
        let folders: Vec<Endpoint> = drives.roots().filter_map(folder).collect();
        check_server(&folders, self.destination)?;
        let Some(import) = Record::find(&folders).and_then(|record| record.import) else { return Ok(None) };
        let running = self.destination.migrations()?;
        let is_converting = |bucket: &mut SourceBucket| {
            running.iter().any(|live| live.bucket == bucket.name && live.from.is_some())
        };
        buckets.extract_if(.., is_converting).for_each(|bucket| self.report(&bucket.name, CONVERTING));
        let mut receipts = HashMap::new();
        if Receipts::count_in(&self.destination.topology()?) {
            // A version of an abandoned bucket may have receipts but no body.
            for bucket in buckets.iter().filter(|bucket| !may_be_abandoned(&folders, &bucket.name)) {
                let found = Receipts::read(&folders, &bucket.name)
                    .map_err(|error| CtlError::Other(error.to_string()))?;
                receipts.insert(bucket.name.clone(), found);
            }
        }
        Ok(Some(Converted { began: UNIX_EPOCH + Duration::from_millis(import.unix_ms), receipts }))
    }

    /// Returns whether the conversion has imported a job's key as the drives have it, so that only clients can
    /// have made it differ. The bodies of such a key are still read with `--read-twice`.
    pub(super) fn is_converted(
        &self,
        links: &mut Links<'a>,
        job: &Job<'_>,
        path: &str,
    ) -> Result<bool, String> {
        let Job { bucket, ref key, .. } = *job;
        let (Some(converted), Reader::Drives(reader), Some(here)) =
            (&self.converted, &mut links.source, &job.here)
        else {
            return Ok(false);
        };
        let Some(receipts) = converted.receipts.get(&bucket.name) else { return Ok(false) };
        reader.load(bucket, key)?;
        let versions = &reader.key.versions;
        if reader.key.is_changed_after(converted.began)
            || !versions.iter().all(|version| receipts.prove(&bucket.name, key, version))
        {
            return Ok(false);
        }
        let there = reader.listed();
        self.comparison.count(&there, here, self.reads_twice);
        self.read_unchecked(links, path, &there, here).map(|()| true).map_err(|(_, why)| why)
    }
}
