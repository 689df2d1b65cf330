//! The set-up step for `BUCKETS_MINIO_VOLUME=merge`: merges MinIO's writes since the import with the clients'
//! writes to this deployment.
//!
//! What must hold:
//! - No client is admitted before the merge is recorded, and an interrupted merge is repeated.
//! - The deployment's users and the settings of its existing buckets are unchanged. Changes made to them in
//!   MinIO are reported.
//! - No object is copied into a bucket that a client has created in this deployment, because other users may
//!   be allowed to read that bucket.

use super::failure;
use crate::ctl::CtlError;
use crate::ctl::configuration::{SourceBucket, stored_buckets};
use crate::ctl::migrate::later_writes::{self, Times};
use buckets_client::{AdminClient, AdminClientError};
use buckets_minio_drives::Drives;
use buckets_tools_node::minio_cli::static_key;
use buckets_tools_node::volume::Volume;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

/// The maximum number of problems that are kept for `bucketsctl info`. The log contains all of them.
const PROBLEMS_KEPT_MAX: usize = 1000;
const DELETIONS: &str =
    "any object, version, bucket, user or access key that was removed at MinIO is still here";

pub(super) fn run(volume: &Volume, client: &AdminClient) -> Result<(), CtlError> {
    let import = volume.import().ok_or_else(|| failure("the node has not finished its first start"))?;
    let history = volume.history();
    let times = Times {
        served_unix_ms: import.unix_ms,
        known_unix_ms: history.merged_unix_ms.unwrap_or(import.unix_ms),
    };
    let roots: Vec<PathBuf> = volume.drives().map_err(failure)?.roots().map(Path::to_owned).collect();
    let drives = Drives::open(&roots, static_key().map_err(failure)?).map_err(failure)?;
    let problems = RefCell::new(BTreeSet::from([DELETIONS.to_owned()]));
    let report = |problem: String| {
        tracing::warn!("not merged from MinIO: {problem}");
        let mut problems = problems.borrow_mut();
        let is_full = problems.len() >= PROBLEMS_KEPT_MAX;
        problems.insert(if is_full {
            "more problems are listed in the log of the merge".to_owned()
        } else {
            problem
        });
    };

    let known: Vec<String> = import.buckets.into_iter().chain(history.merged_buckets).collect();
    for path in drives.settings_changed_after(UNIX_EPOCH + Duration::from_millis(times.known_unix_ms), &known)
    {
        report(format!("{path}: repeat this change here"));
    }
    let existing = creation_times(client)?;
    let mut buckets = Vec::new();
    for bucket in stored_buckets(&drives, Vec::new(), &|name, why| report(format!("bucket {name}: {why}")))? {
        let is_known = known.contains(&bucket.name);
        if is_known
            && !existing
                .get(&bucket.name)
                .is_some_and(|created| volume.is_same_bucket(&bucket.name, *created))
        {
            report(format!("bucket {}: it was removed here, or removed and created again", bucket.name));
        } else if is_known || create(volume, client, &bucket)? {
            buckets.push(bucket);
        } else {
            report(format!("bucket {}: its name is taken or not allowed here", bucket.name));
        }
    }
    later_writes::copy(volume, drives, &buckets, client, times, &report)?;
    for bucket in buckets.iter().filter(|bucket| !known.contains(&bucket.name)) {
        for (what, done) in bucket.apply(client, true, false)? {
            if let Err(error) = done {
                report(format!("{what}: {error}"));
            }
        }
    }

    let mut created = creation_times(client)?;
    let ended_unix_ms = UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64;
    // Called only as a check: it fails if MinIO has written to the drives during the merge.
    volume.drives().map_err(failure)?;
    let ended = volume.change_history(|history| {
        let added = history.merging.take().unwrap_or_default();
        history.created_unix_ms.extend(added.iter().filter_map(|name| created.remove_entry(name)));
        history.merged_buckets.extend(added);
        history.merged_unix_ms = Some(ended_unix_ms);
        history.not_merged.extend(problems.take());
    });
    ended.map_err(failure)
}

/// Returns the creation time of each bucket in Unix milliseconds, keyed by bucket name.
pub(super) fn creation_times(client: &AdminClient) -> Result<BTreeMap<String, u64>, CtlError> {
    Ok(client.buckets()?.into_iter().map(|bucket| (bucket.name, bucket.created_unix_ms)).collect())
}

/// Creates a bucket that was added in MinIO, without the settings that are applied only after the objects are
/// copied, such as its quota and notifications. Returns `false` if the bucket's name cannot be used.
fn create(volume: &Volume, client: &AdminClient, bucket: &SourceBucket) -> Result<bool, CtlError> {
    let name = &bucket.name;
    if !volume.history().merging.is_some_and(|created| created.contains(name)) {
        match client.send("GET", &format!("/{name}"), &[("location", "")], b"") {
            Err(AdminClientError::Refused { code, .. }) if code == "NoSuchBucket" => {}
            Err(error) if error.is_temporary() => return Err(error.into()),
            _ => return Ok(false),
        }
        volume
            .change_history(|history| history.merging.get_or_insert_default().extend([name.clone()]))
            .map_err(failure)?;
    }
    bucket.apply(client, false, false)?;
    Ok(true)
}
