//! GetBucketReplication, PutBucketReplication and DeleteBucketReplication.

use crate::protocol::limits::RULES_XML_BYTES_MAX;
use crate::protocol::s3::error::{Code, S3Result};
use crate::protocol::s3::object_headers::{PENDING, header_of, is_replica};
use crate::protocol::s3::replication::ReplicationRules;
use crate::server::call::Call;
use crate::server::op::bucket_notification::{change_rules, is_sdk_of_minio, present_rules};
use crate::server::replication::target::ReplicationTarget;
use crate::server::request_body::RequestBody;
use crate::server::response::Response;
use buckets_engine::api::{ObjectHeaders, REPLICATION_TO, TAGGING, Versioning};
use buckets_policy::Action;
use std::time::Duration;

/// How long a write waits for the rules of its bucket. They are known, unless they have changed.
const RULES_TIMEOUT: Duration = Duration::from_secs(1);

pub(crate) async fn get_bucket_replication(call: &Call<'_>) -> S3Result<Response> {
    let (rules, _) = present_rules(call).await?;
    let rules = rules.replication.ok_or(Code::ReplicationConfigurationNotFoundError)?;
    Ok(call.document(rules.to_xml()))
}

pub(crate) async fn put_bucket_replication(
    call: &Call<'_>,
    body: &mut RequestBody<'_>,
) -> S3Result<Response> {
    // The targets belong to the deployment: other accounts could overwrite there what is not theirs.
    call.check_deployment_admin()?;
    let document = call.read_xml(body, RULES_XML_BYTES_MAX).await?;
    let rules = ReplicationRules::from_xml(&document, |name| ReplicationTarget::find(call, name).is_some())?;
    let earlier = present_rules(call).await?.0.replication.unwrap_or_default();
    if rules.copies_other_objects(&earlier) {
        // No policy for this bucket applies to the copies.
        let bucket = call.allowed_bucket()?;
        call.check_all_objects(Action::GetObject, &bucket)?;
    }
    if rules.asks_for_more_existing_objects(&earlier) {
        // A batch job copies them.
        call.administered_bucket(Action::StartBatchJob, call.bucket()).await?;
    }
    if call.allowed_bucket()?.info.settings.versioning != Versioning::Enabled {
        return Err(Code::InvalidRequest.with_message(
            "Versioning must be 'Enabled' on the bucket to apply a replication configuration",
        ));
    }
    change_rules(call, |present| present.replication = Some(rules.clone())).await?;
    Ok(call.empty(200))
}

pub(crate) async fn delete_bucket_replication(call: &Call<'_>) -> S3Result<Response> {
    change_rules(call, |present| present.replication = None).await?;
    // MinIO's SDK for Go takes AWS's status for an error.
    Ok(call.empty(if is_sdk_of_minio(call) { 200 } else { 204 }))
}

/// Adds to a new object that its copies are pending.
pub(crate) async fn add_targets(call: &Call<'_>, headers: &mut ObjectHeaders) {
    let rules = call.look_at_bucket(|bucket| Some((bucket.id, bucket.settings.notification?))).flatten();
    let Some((bucket, rules)) = rules.filter(|_| !is_replica(call.head)) else { return };
    let known = Box::pin(call.event_rules(bucket, Some(rules)));
    let Some(Ok(Some(known))) = call.env.timeout(RULES_TIMEOUT, known).await else { return };
    let Some(rules) = &known.rules.replication else { return };
    let of_object = rules.of_object(call.key(), header_of(headers, TAGGING));
    let pending = of_object.map(|rule| (format!("{REPLICATION_TO}{}", rule.target), PENDING.to_owned()));
    let pending: Vec<_> = pending.collect();
    headers.extend(pending);
}
