//! GetBucketReplication, and what the rules mean for a new object.

use crate::protocol::s3::error::{Code, S3Result};
use crate::protocol::s3::object_headers::{PENDING, header_of, is_replica};
use crate::server::call::Call;
use crate::server::op::bucket_notification::present_rules;
use crate::server::response::Response;
use buckets_engine::api::{ObjectHeaders, REPLICATION_TO, TAGGING};
use std::time::Duration;

/// How long a write waits for the rules of its bucket. They are known, unless they have changed.
const RULES_TIMEOUT: Duration = Duration::from_secs(1);

pub(crate) async fn get_bucket_replication(call: &Call<'_>) -> S3Result<Response> {
    let (rules, _) = present_rules(call).await?;
    let rules = rules.replication.ok_or(Code::ReplicationConfigurationNotFoundError)?;
    Ok(call.document(rules.to_xml()))
}

/// Adds to a new object that its copies are pending.
pub async fn add_targets(call: &Call<'_>, headers: &mut ObjectHeaders) {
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
