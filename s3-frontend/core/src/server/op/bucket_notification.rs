//! GetBucketNotificationConfiguration and PutBucketNotificationConfiguration.

use crate::protocol::json::to_json;
use crate::protocol::limits::SMALL_XML_BYTES_MAX;
use crate::protocol::s3::error::{Code, S3Result};
use crate::protocol::s3::notification::NotificationRules;
use crate::server::call::Call;
use crate::server::request_body::RequestBody;
use crate::server::response::Response;
use buckets_engine::api::{AccountId, BucketDocument, DocumentId, SettingsChange};
use buckets_engine::object::store::Store;
use std::time::Duration;

/// The maximum number of attempts at a change that conflicts with concurrent changes of the bucket's rules.
const ATTEMPTS_MAX: usize = 10;
const ATTEMPT_PAUSE: Duration = Duration::from_millis(50);

pub(crate) async fn get_bucket_notification(call: &Call<'_>) -> S3Result<Response> {
    let is_as_minio = call.options.is_as_minio() || is_sdk_of_minio(call);
    Ok(call.document(present_rules(call).await?.0.to_xml(is_as_minio)))
}

/// Whether the client is `mc`, or another program with one of MinIO's SDKs.
pub fn is_sdk_of_minio(call: &Call<'_>) -> bool {
    call.is_from_sdk_of_minio()
}

/// Returns whether the change feed stays on although the new document has no `EventBridgeConfiguration`. The
/// feed stays on in two cases:
/// - The client uses one of MinIO's SDKs, which drop that element when they write a configuration back.
/// - In MinIO compatibility mode, the bucket has rules before or after the change. In MinIO, changing rules
///   does not affect listeners. If there are no rules before or after, the document can only be meant to
///   switch the feed off.
fn keeps_feed(call: &Call<'_>, present: &NotificationRules, new: &NotificationRules) -> bool {
    let is_about_rules = !present.rules.is_empty() || !new.rules.is_empty();
    is_sdk_of_minio(call) || call.options.is_as_minio() && is_about_rules
}

/// Handles PutBucketNotificationConfiguration. The response is sent only after every partition has recorded
/// the new settings, so all later changes to objects cause events.
pub(crate) async fn put_bucket_notification(
    call: &Call<'_>,
    body: &mut RequestBody<'_>,
) -> S3Result<Response> {
    set_bucket_notification(call, &call.read_xml(body, SMALL_XML_BYTES_MAX).await?).await
}

pub(super) async fn set_bucket_notification(call: &Call<'_>, document: &[u8]) -> S3Result<Response> {
    // Only the default account may use notification targets that are not shared, and only for its own buckets,
    // because a backlog of events for a target makes writes to the buckets that use it fail with `SlowDown`.
    let may_use_all =
        call.check_deployment_admin().is_ok() && call.allowed_bucket()?.info.owner == AccountId::DEFAULT;
    let (present, _) = present_rules(call).await?;
    let new = NotificationRules::from_xml(document, call.options.is_as_minio(), |arn| {
        let stored = present.rules.iter().find(|rule| rule.written_arn() == arn);
        let name = call.services.target_of_rule(call, arn, stored.map(|rule| rule.arn.as_str()))?;
        let is_shared = call.services.is_target_shared(call, &name)?;
        (may_use_all || is_shared).then_some(name)
    })?;
    change_rules(call, |rules| {
        let replication = rules.replication.take();
        let has_feed = new.has_feed || rules.has_feed && keeps_feed(call, rules, &new);
        *rules = NotificationRules { replication, has_feed, ..new.clone() };
    })
    .await?;
    Ok(call.empty(200))
}

/// Returns the current rules of the bucket, and the id of their document.
pub async fn present_rules(call: &Call<'_>) -> S3Result<(NotificationRules, Option<DocumentId>)> {
    // The admin API calls this without having authorized access to the bucket, so there may be no
    // `allowed_store`.
    let store = call.allowed_store().unwrap_or_else(|_| call.store.clone());
    rules_in(&store, call.bucket()).await
}

pub async fn rules_in(store: &Store, bucket: &str) -> S3Result<(NotificationRules, Option<DocumentId>)> {
    let text = store.document(bucket, BucketDocument::Notification).await?;
    let Some(text) = text else { return Ok(Default::default()) };
    let rules = serde_json::from_slice(&text);
    let rules = rules.map_err(|error| Code::InternalError.with_message(error.to_string()))?;
    Ok((rules, Some(DocumentId::of(&text))))
}

/// Applies `change` to the bucket's current rules, and stores the result.
pub async fn change_rules(call: &Call<'_>, change: impl Fn(&mut NotificationRules)) -> S3Result<()> {
    change_by_rules(call, |mut new, replaces| {
        change(&mut new);
        let rules = (!new.is_empty()).then(|| to_json(&new).into());
        let has_feed = new.has_feed;
        Ok(match new.replication {
            Some(_) => SettingsChange::Replication { rules, has_feed, replaces },
            None => SettingsChange::Notification { rules, has_feed, replaces },
        })
    })
    .await
}

/// Makes a settings change that `decide` computes from the current rules and their document id. Fails with
/// `OperationAborted` if concurrent changes of the rules make every attempt fail.
pub(super) async fn change_by_rules(
    call: &Call<'_>,
    decide: impl Fn(NotificationRules, Option<DocumentId>) -> S3Result<SettingsChange>,
) -> S3Result<()> {
    let mut attempts = 1;
    loop {
        let (rules, id) = present_rules(call).await?;
        match call.change_settings(decide(rules, id)?).await {
            Err(error) if error.code == Code::OperationAborted && attempts < ATTEMPTS_MAX => attempts += 1,
            changed => return changed,
        }
        call.env.sleep(ATTEMPT_PAUSE).await;
    }
}
