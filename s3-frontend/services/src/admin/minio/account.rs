//! The `accountinfo` request, which reports what the sender may do.

use super::answer::{Answer, MinioResult};
use super::info::backend;
use super::policies::time_text;
use crate::admin::replication_targets::rules_of;
use buckets_engine::api::Versioning;
use buckets_identity::Caller;
use buckets_policy::{Action, PolicyKind, builtin_policy, minio};
use buckets_s3_core::server::authorize::Subject;
use buckets_s3_core::server::call::Call;
use serde::Serialize;
use serde_json::{Value, json};
use std::time::Duration;

const USAGE_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct AccountInfo {
    account_name: String,
    server: Value,
    policy: Value,
    buckets: Vec<AccountBucket>,
}

/// A bucket that the sender may read or write.
#[derive(Serialize)]
struct AccountBucket {
    name: String,
    /// The length of all objects and versions, in bytes.
    size: Option<u64>,
    objects: Option<u64>,
    created: String,
    access: AllowedAccess,
    details: BucketDetails,
}

#[derive(Serialize)]
struct AllowedAccess {
    read: bool,
    write: bool,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct BucketDetails {
    versioning: bool,
    versioning_suspended: bool,
    locking: bool,
    replication: bool,
    quota: Option<Value>,
}

/// Returns the sender's name, policy and buckets. The request needs no permission.
pub(super) async fn info(call: &Call<'_>) -> MinioResult {
    let Some(caller) = &call.caller else { unreachable!("admin requests are signed") };
    // Backend details such as the erasure code are shown only to identities of the default account.
    let server = match call.check_deployment_admin() {
        Ok(()) => backend(&call.node_admin.info(Duration::ZERO).await?),
        Err(_) => json!({}),
    };
    let account = call.account();
    let mut buckets = Vec::new();
    let listed = call.decide_in_account(Action::ListAllMyBuckets);
    let is_denied = listed.is_refused();
    let own = call.store.buckets().await?.into_iter().filter(|bucket| bucket.owner == account && !is_denied);
    // Fetching the usage queries all partitions, so it is postponed until the sender turns out to be allowed
    // to list a bucket. If the fetch fails, the response is sent without the usage.
    let mut usages = None;
    for bucket in own {
        let name = bucket.name.as_str();
        let lists = allows(call, Action::ListBucket, name).await?;
        let read = lists || allows(call, Action::GetObject, name).await?;
        let write = allows(call, Action::PutObject, name).await?;
        if read || write {
            // Usage is shown only to a sender who may list the bucket, and so could count its objects anyway.
            if lists && usages.is_none() {
                let asked = call.env.timeout(USAGE_TIMEOUT, Box::pin(call.store.usage_of_all())).await;
                usages = Some(asked.and_then(Result::ok));
            }
            let known = if lists { usages.as_ref().and_then(Option::as_ref) } else { None };
            let usage = known.map(|usages| usages.get(&bucket.id).copied().unwrap_or_default());
            let quota = call.bucket_access(name).await?.quota.bytes;
            // Reading the rules costs a request to the root group. The replication rules are part of the
            // notification document.
            let is_replicated =
                bucket.settings.notification.is_some() && !rules_of(call, name).await?.targets().is_empty();
            buckets.push(AccountBucket {
                name: name.to_owned(),
                size: usage.map(|usage| usage.bytes),
                objects: usage.map(|usage| usage.objects),
                created: time_text(bucket.created_unix_ms),
                access: AllowedAccess { read, write },
                details: BucketDetails {
                    versioning: bucket.settings.versioning == Versioning::Enabled,
                    versioning_suspended: bucket.settings.versioning == Versioning::Suspended,
                    locking: bucket.settings.lock.is_some(),
                    replication: is_replicated,
                    quota: quota.map(|bytes| json!({ "quota": bytes, "size": bytes, "quotatype": "hard" })),
                },
            });
        }
        call.env.yield_if_needed().await;
    }
    let account_name = caller.identity.user_name.as_ref().unwrap_or(&caller.access_key).to_string();
    Ok(Answer::json(&AccountInfo { account_name, server, policy: policy(caller), buckets }))
}

async fn allows(call: &Call<'_>, action: Action, bucket: &str) -> MinioResult<bool> {
    let subject = Subject { bucket, key: "", version: None, is_new: true };
    let access = call.bucket_access(bucket).await?;
    Ok(call.simulate(action, subject, Some(&*access)).await?.decision.is_allowed())
}

/// Merges the statements of the identity policies of `caller` into one policy document. Actions that MinIO
/// does not have are omitted, because clients reject them.
pub(super) fn policy(caller: &Caller) -> Value {
    let everything = caller.is_unlimited_root().then(|| builtin_policy("consoleAdmin")).flatten();
    let policies = caller.policies(None).identity.iter().map(|policy| policy.text());
    let texts = policies.chain(everything.as_ref().map(|policy| policy.text()));
    let mut statements = Vec::new();
    let for_minio = |text: &str| match minio::export(text, PolicyKind::Identity) {
        Ok(exported) => exported.document,
        // A policy that cannot be translated for MinIO is shown as it is stored. Dropping the restriction
        // that MinIO cannot express would overstate the caller's permissions.
        Err(_) => serde_json::from_str(text).ok(),
    };
    for mut policy in texts.filter_map(for_minio) {
        match policy["Statement"].take() {
            Value::Array(more) => statements.extend(more),
            single => statements.push(single),
        }
    }
    json!({ "Version": "2012-10-17", "Statement": statements })
}
