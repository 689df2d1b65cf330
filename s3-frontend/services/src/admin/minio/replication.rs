//! `mc replicate`: manages the replication targets of a bucket, and performs the side effects that a change
//! of replication rules has in MinIO.

use super::answer::{Answer, CONFLICT, INVALID_ARGUMENT, MinioResult, NO_SUCH_TARGET, NOT_IMPLEMENTED};
use super::encrypted_body;
use super::users::required;
use crate::admin::batch_jobs;
use crate::admin::remotes::parse_with_keys;
use crate::admin::replication_targets::{self, checked, is_same_bucket, rules_of};
use crate::replication::rules::{delete_bucket_replication, put_bucket_replication};
use crate::replication::stored_targets::{StoredTarget, TargetAsWritten, TargetUse};
use buckets_admin_api::{BatchAction, BatchTask, Objects, RemoteKeys, RemoteLocation, ReplicationTargetInfo};
use buckets_policy::Action;
use buckets_s3_core::protocol::json::to_json;
use buckets_s3_core::protocol::s3::error::{Code, S3Result};
use buckets_s3_core::protocol::s3::replication::{minio_arn, target_of_arn};
use buckets_s3_core::protocol::s3::route::{Operation, RESYNC};
use buckets_s3_core::server::call::Call;
use buckets_s3_core::server::request_body::RequestBody;
use buckets_s3_core::server::response::Response;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// The number of objects that the job for replicating existing objects copies concurrently.
const PARALLEL: u16 = 16;

/// A replication target as a MinIO client sends it. Missing fields default to empty values.
#[derive(Default, Deserialize)]
#[serde(default)]
struct NewTarget {
    #[serde(flatten)]
    written: TargetAsWritten,
    secure: bool,
    targetbucket: String,
    credentials: Option<TargetKeys>,
    arn: String,
    bandwidthlimit: i64,
    #[serde(rename = "replicationSync")]
    is_synchronous: bool,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct TargetKeys {
    access_key: String,
    secret_key: String,
}

/// Adds a replication target or, with `update=true`, changes the properties that the query names. Responds
/// with the target's ARN.
pub(super) async fn set_target(call: &Call<'_>, body: &mut RequestBody<'_>) -> MinioResult {
    let bucket = required(call, "bucket")?;
    call.check_deployment_admin_on(Action::SetBucketTarget, bucket).await?;
    let new: NewTarget = parse_with_keys(&encrypted_body::read(call, body).await?.0)?;
    call.bucket_access(bucket).await?;
    if new.is_synchronous || new.bandwidthlimit > 0 {
        return Err(NOT_IMPLEMENTED.with_message(
            "The replication of a bucket is never synchronous, and has no limit for the bandwidth. Leave out --sync and --bandwidth, and limit the \
             bucket at the target, if that runs Buckets, with `bucketsctl bucket limit`.",
        ));
    }
    if !matches!(new.written.path.to_ascii_lowercase().as_str(), "" | "auto" | "on" | "off") {
        return Err(INVALID_ARGUMENT.with_message("The path style of a target is auto, on or off."));
    }
    let TargetKeys { access_key, secret_key } = new.credentials.unwrap_or_default();
    let mut keys = RemoteKeys::AccessKey { access_key, secret_key };
    let mut written = new.written;
    let location = RemoteLocation {
        endpoint: Some(format!("{}://{}", if new.secure { "https" } else { "http" }, written.endpoint)),
        region: Some(written.region.clone()),
        bucket: new.targetbucket,
        ..RemoteLocation::default()
    };
    if location.bucket == bucket && call.header("host") == Some(written.endpoint.as_str()) {
        return Err(INVALID_ARGUMENT.with_message("A bucket cannot be its own target."));
    }
    let (name, arn) = if call.query("update") == Some("true") {
        let missing = || NO_SUCH_TARGET.with_message("No target with this ARN was added.");
        let present = StoredTarget::find(call, target_of_arn(&new.arn)).ok_or_else(missing)?;
        keep_unnamed(call, &present, &mut keys, &mut written)?;
        (present.name, new.arn)
    } else {
        let location = checked(location.clone(), &keys)?.location();
        // An existing target for the same remote bucket is reused, because an earlier run of `mc` may have
        // added it and then failed.
        let known = targets_of(call, bucket).find(|known| is_same_bucket(&known.location, &location));
        let name = known.map_or_else(|| format!("{:016x}", call.env.random_u64()), |known| known.name);
        let arn = minio_arn(&name, &location.bucket);
        (name, arn)
    };
    // MinIO's clients cannot set this flag, so a target keeps it.
    let allows_permanent_deletes =
        StoredTarget::find(call, &name).is_some_and(|present| present.allows_permanent_deletes());
    let usage = TargetUse { source_buckets: BTreeSet::new(), allows_permanent_deletes };
    replication_targets::add(call, &name, location, keys, Some(bucket), usage, Some(written)).await?;
    Ok(Answer::json(&arn))
}

/// Keeps the target's current credentials, path style, health check interval and proxy setting, except where
/// the query of the update request names the property as changed.
fn keep_unnamed(
    call: &Call<'_>,
    present: &StoredTarget,
    keys: &mut RemoteKeys,
    written: &mut TargetAsWritten,
) -> MinioResult<()> {
    let is_named = |what| call.query(what) == Some("true");
    if !is_named("creds") {
        let unreadable =
            || CONFLICT.with_message("This node cannot decrypt the keys of the target. Set them again.");
        *keys = present.keys(call).ok_or_else(unreadable)?;
    }
    let before = present.as_written().unwrap_or_else(|| in_force(&present.location));
    if !is_named("path") {
        written.path = before.path;
    }
    if !is_named("healthcheck") {
        written.health_check_duration = before.health_check_duration;
    }
    if !is_named("proxy") {
        written.disable_proxy = before.disable_proxy;
    }
    Ok(())
}

/// Builds MinIO's description of a target from its location. It is used for targets that were not created by
/// a MinIO client.
fn in_force(location: &RemoteLocation) -> TargetAsWritten {
    let host = location.endpoint.as_deref().and_then(|endpoint| endpoint.split_once("://"));
    TargetAsWritten {
        endpoint: host.map(|(_, host)| host.to_owned()).unwrap_or_default(),
        region: location.region.clone().unwrap_or_default(),
        path: "auto".to_owned(),
        health_check_duration: 0,
        disable_proxy: true,
    }
}

fn targets_of(call: &Call<'_>, bucket: &str) -> impl Iterator<Item = StoredTarget> {
    StoredTarget::all(call).into_iter().filter(move |target| target.source_bucket() == Some(bucket))
}

/// Lists the targets that were added for a bucket, and the targets that the bucket's replication rules refer
/// to.
pub(super) async fn list_targets(call: &Call<'_>) -> MinioResult {
    let bucket = required(call, "bucket")?;
    call.check_deployment_admin_on(Action::GetBucketTarget, bucket).await?;
    let rules = rules_of(call, bucket).await?;
    let own: Vec<String> = targets_of(call, bucket).map(|target| target.name).collect();
    let is_wanted = |name: &str| own.iter().any(|own| own == name) || rules.arn_of(name).is_some();
    let describe = |ReplicationTargetInfo { name, location, failure, .. }| {
        let stored = StoredTarget::find(call, &name);
        let written =
            stored.as_ref().and_then(StoredTarget::as_written).unwrap_or_else(|| in_force(&location));
        // The access key is shown only for this bucket's own targets, because the keys of other targets may
        // be in use by other buckets. The field is always present, because `mc` crashes without it.
        let own_target = if own.contains(&name) { stored } else { None };
        let credentials = match own_target.and_then(|target| target.keys(call)) {
            Some(RemoteKeys::AccessKey { access_key, .. }) => json!({ "accessKey": access_key }),
            _ => json!({}),
        };
        Some(json!({
            "sourcebucket": bucket, "endpoint": written.endpoint, "secure": location.endpoint.as_ref()?.starts_with("https:"),
            "targetbucket": location.bucket, "region": written.region, "credentials": credentials,
            "arn": rules.arn_of(&name).unwrap_or_else(|| minio_arn(&name, &location.bucket)),
            "type": "replication", "api": "s3v4", "path": written.path, "disableProxy": written.disable_proxy,
            "healthCheckDuration": written.health_check_duration, "isOnline": failure.is_none(),
        }))
    };
    let targets = replication_targets::list(call, is_wanted).await?;
    Ok(Answer::json(&targets.into_iter().filter_map(describe).collect::<Vec<Value>>()))
}

/// Removes a replication target, which `mc` requests after it has removed a rule. A target that was not added
/// for this bucket is kept.
pub(super) async fn remove_target(call: &Call<'_>) -> MinioResult {
    let bucket = required(call, "bucket")?;
    call.check_deployment_admin_on(Action::SetBucketTarget, bucket).await?;
    let name = target_of_arn(required(call, "arn")?);
    if targets_of(call, bucket).any(|target| target.name == name) {
        replication_targets::remove(call, name).await?;
    }
    Ok(Answer::NoContent)
}

/// Handles PutBucketReplication and DeleteBucketReplication, including their side effects: copying existing
/// objects and removing targets. The sender must already be authorized to change the rules.
pub(crate) async fn change_rules(call: &Call<'_>, body: &mut RequestBody<'_>) -> S3Result<Response> {
    if call.operation == Operation::PutBucketReplication && call.target.has_query(RESYNC) {
        return resync(call).await;
    }
    let before = rules_of(call, call.bucket()).await?;
    if call.operation == Operation::DeleteBucketReplication {
        let response = delete_bucket_replication(call).await?;
        for target in targets_of(call, call.bucket()) {
            // Errors are ignored: the target is kept if the sender may not remove targets, or if another
            // bucket uses it.
            drop(replication_targets::remove(call, &target.name).await);
        }
        return Ok(response);
    }
    // An error from setting the rules is returned only at the end, because a failed request may still have
    // set the rules. In that case this request must still start the copying of existing objects, since a
    // retry would see no change in the rules.
    let response = put_bucket_replication(call, body).await;
    if matches!(response, Ok((_, true)))
        || rules_of(call, call.bucket()).await?.asks_for_more_existing_objects(&before)
    {
        copy_existing(call).await.map_err(|error| {
            // The error is not reported as 503, because SDKs would retry the request.
            let code = if error.code == Code::AccessDenied { error.code } else { Code::InvalidRequest };
            code.with_message(format!(
                "The rules are set, but existing objects are not copied; run `bucketsctl batch replicate {}`. {}",
                call.bucket(),
                error.message
            ))
        })?;
    }
    Ok(response?.0)
}

/// `mc replicate resync start`.
async fn resync(call: &Call<'_>) -> S3Result<Response> {
    call.check_deployment_admin_on(Action::StartBatchJob, call.bucket()).await?;
    if call.query("older-than").is_some_and(|age| !matches!(age, "" | "0s")) {
        return Err(
            Code::NotImplemented.with_message("Leave out --older-than: the job always looks at all objects.")
        );
    }
    let arn = call.query("arn").unwrap_or_default();
    if !arn.is_empty() && rules_of(call, call.bucket()).await?.arn_of(target_of_arn(arn)).is_none() {
        return Err(Code::InvalidRequest.with_message("No replication rule of the bucket has this ARN."));
    }
    let answer = json!({ "target": [{ "arn": arn, "resetid": copy_existing(call).await? }] });
    Ok(Response::document(call.start_response(200), "application/json", to_json(&answer)))
}

/// Starts the job of `bucketsctl batch replicate`, and returns its id.
async fn copy_existing(call: &Call<'_>) -> S3Result<String> {
    let task = BatchTask {
        action: BatchAction::Replicate {},
        objects: Objects { bucket: call.bucket().to_owned(), prefix: String::new() },
        keys: None,
        report: None,
        dry_run: false,
        parallel: PARALLEL,
    };
    let job = batch_jobs::start(call, task, None).await.map_err(|refused| {
        let code = match refused.status {
            403 => Code::AccessDenied,
            500.. => Code::ServiceUnavailable,
            _ => Code::InvalidRequest,
        };
        code.with_message(refused.message())
    })?;
    tracing::info!(
        by = call.caller_name(),
        id = job.id,
        bucket = call.bucket(),
        "a batch job replicates existing objects"
    );
    Ok(job.id)
}
