//! Reports the usage of buckets and users to administrators and in metrics.

use crate::sharing;
use buckets_admin_api::{BucketUsage, Compression, ETags, ForkSource, Quota, QuotaUsage, UserUsage};
use buckets_engine::api::{
    AccountId, BucketDocument, BucketInfo, DocumentId, ETagDigest, ObjectError, Usage,
};
use buckets_engine::object::store::Store;
use buckets_env::Env;
use buckets_identity::{Caller, Records, User, UserQuota, list_of_account};
use buckets_policy::Action;
use buckets_s3_core::protocol::s3::error::S3Result;
use buckets_s3_core::server::access::Access;
use buckets_s3_core::server::access::usage::{QuotaHolder, QuotaUsages};
use buckets_s3_core::server::call::Call;
use buckets_s3_core::server::quota::is_under_quota;
use buckets_s3_core::server::telemetry::metrics::metric_header;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt::Write;
use std::sync::Arc;
use std::time::Duration;

/// The metrics include at most this many buckets and this many users, the largest by bytes, because each
/// bucket and user adds time series.
const BUCKETS_IN_METRICS_MAX: usize = 1000;
/// The longest time that each query for metrics waits, for example for a partition without a leader.
const METRICS_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns the buckets on which the caller may perform the admin action `action`, with their usage.
pub(super) async fn administered_buckets(
    call: &Call<'_>,
    action: Action,
) -> S3Result<Vec<(Arc<BucketInfo>, Usage)>> {
    let buckets = call.store.buckets_with_usage().await?;
    // No policy applies to the default account's root user, who administers all buckets.
    if call.caller.as_deref().is_some_and(Caller::is_unlimited_root) && call.check_deployment_admin().is_ok()
    {
        return Ok(buckets);
    }
    let mut allowed = Vec::new();
    for (bucket, usage) in buckets {
        if call.is_admin_on(action, &bucket.name).await? {
            allowed.push((bucket, usage));
        }
    }
    Ok(allowed)
}

/// Counts the quota usage of those `buckets` to which a quota applies. Other buckets are skipped, because
/// counting a bucket with snapshots costs a request to every partition.
pub(super) async fn count_under_quota(
    store: &Store,
    access: &Access,
    buckets: &[(Arc<BucketInfo>, Usage)],
) -> Option<QuotaUsages> {
    let limited: Vec<_> =
        buckets.iter().filter(|(bucket, _)| is_under_quota(access, bucket)).cloned().collect();
    QuotaUsages::count(store, &limited).await.ok()
}

/// Builds the admin API's description of a bucket from its settings and `usage`, without `quota_usage`.
pub(super) async fn bucket_usage(
    call: &Call<'_>,
    bucket: &BucketInfo,
    usage: Usage,
) -> S3Result<BucketUsage> {
    let mut quota = Quota::default();
    let mut compression = Compression::default();
    let mut etags = ETags::default();
    let documents = [BucketDocument::Quota, BucketDocument::Compression, BucketDocument::ETags];
    if documents.iter().any(|document| bucket.document(*document).is_some()) {
        let access = call.bucket_access(&bucket.name).await?;
        quota = access.quota;
        etags = match access.etags {
            ETagDigest::Md5 => ETags::Md5,
            ETagDigest::Crc64Nvme => ETags::Crc64Nvme,
        };
        if let Some(rules) = access.compression.as_deref() {
            compression = Compression {
                suffixes: rules.suffixes.clone(),
                types: rules.types.clone(),
                gzip: access.gzip,
            };
        }
    }
    let sharing = bucket.settings.sharing.clone().unwrap_or_default();
    Ok(BucketUsage {
        name: bucket.name.clone(),
        account: bucket.owner.as_str().to_owned(),
        account_name: Some(account_name(&call.access, bucket.owner)),
        created_unix_ms: bucket.created_unix_ms,
        objects: usage.objects,
        noncurrent_versions: usage.noncurrent_versions,
        bytes: usage.bytes,
        quota,
        compression,
        etags,
        is_gateway: bucket.settings.gateway().is_some(),
        deduplication: sharing.deduplication.is_some(),
        snapshots: sharing.complete_snapshots().count(),
        snapshot_schedule: sharing::schedule_of(bucket),
        fork_of: (call.store.source_of(bucket)).map(|(source, snapshot)| ForkSource {
            bucket: source.name.clone(),
            snapshot: snapshot.version.to_string(),
        }),
        quota_usage: None,
    })
}

/// Returns, for each user of `account` who has created buckets, the total usage of those buckets.
pub(super) async fn user_usages(
    store: &Store,
    records: &Records,
    account: &str,
) -> Result<Vec<UserUsage>, ObjectError> {
    let mut buckets = store.buckets_with_usage().await?;
    buckets.retain(|(bucket, _)| bucket.owner.as_str() == account);
    let creators = creators(store.env(), records, &buckets).await;
    let counted = QuotaUsages::count(store, &buckets).await.ok();
    let usages = creators.into_iter().map(|Creator { holder, name, buckets, usage, quota, .. }| {
        let Usage { objects, noncurrent_versions, bytes, .. } = usage;
        let quota_usage = counted.as_ref().map(|counted| counted.of_holder(holder));
        UserUsage { name, buckets, objects, noncurrent_versions, bytes, quota, quota_usage }
    });
    Ok(usages.collect())
}

/// The quota of a user as the API shows it.
pub(super) fn of_user(records: &Records, account: &str, user: &User) -> Quota {
    let UserQuota { bytes, objects } = UserQuota::of(records, account, user.id_hash());
    Quota { bytes, objects }
}

/// A user, and the total usage of the buckets that the user has created.
struct Creator {
    account: AccountId,
    holder: QuotaHolder,
    name: String,
    buckets: usize,
    usage: Usage,
    quota: Quota,
}

/// Returns the users who created `buckets`, sorted by account and name. Users who have since been removed are
/// omitted.
async fn creators(env: &Env, records: &Records, buckets: &[(Arc<BucketInfo>, Usage)]) -> Vec<Creator> {
    // The id of a bucket's `Creator` document identifies the user. Every node knows the document ids, so no
    // document has to be read.
    let mut of_accounts: BTreeMap<AccountId, BTreeMap<u64, (usize, Usage)>> = BTreeMap::new();
    for (bucket, usage) in buckets {
        if let Some(DocumentId(creator)) = bucket.document(BucketDocument::Creator) {
            let (count, sum) = of_accounts.entry(bucket.owner).or_default().entry(creator).or_default();
            *count += 1;
            *sum += *usage;
        }
    }
    let mut creators = Vec::new();
    for (account, sums) in of_accounts {
        for (name, user) in list_of_account::<User>(records, account.as_str()) {
            if let Some(&(buckets, usage)) = sums.get(&user.id_hash()) {
                let quota = of_user(records, account.as_str(), &user);
                let holder = QuotaHolder::User(account, user.id_hash());
                creators.push(Creator { account, holder, name: name.to_owned(), buckets, usage, quota });
            }
            env.yield_if_needed().await;
        }
    }
    creators
}

/// Returns the name of an account. The default account may have no record.
fn account_name(access: &Access, account: AccountId) -> String {
    match access.callers.account(account).name.as_str() {
        "" if account == AccountId::DEFAULT => "default".to_owned(),
        name => name.to_owned(),
    }
}

/// Returns the usage and quotas of the accounts and of the largest buckets and users, in Prometheus' text
/// format. The values cover the whole deployment, whichever node reports them. The result is empty if
/// `buckets` is `None`.
pub(super) async fn metrics(
    store: &Store,
    access: &Access,
    buckets: Option<&[(Arc<BucketInfo>, Usage)]>,
) -> String {
    let mut out = String::new();
    let Some(buckets) = buckets else { return out };
    let mut buckets = buckets.to_vec();
    if let Some(Ok(info)) =
        store.env().timeout(METRICS_TIMEOUT, Box::pin(sharing::info(store, &buckets))).await
    {
        sharing::write_metrics(&mut out, &info);
    }
    let counted = Box::pin(count_under_quota(store, access, &buckets));
    let counted = store.env().timeout(METRICS_TIMEOUT, counted).await.flatten();
    let used_by = |holder| counted.as_ref().map(|counted| counted.of_holder(holder));
    let mut accounts: BTreeMap<AccountId, Usage> = BTreeMap::new();
    buckets.iter().for_each(|(bucket, usage)| *accounts.entry(bucket.owner).or_default() += *usage);
    let mut users = creators(store.env(), &access.callers.records(), &buckets).await;
    users.sort_by_key(|user| Reverse(user.usage.bytes));
    users.truncate(BUCKETS_IN_METRICS_MAX);
    buckets.sort_by_key(|(_, usage)| Reverse(usage.bytes));
    buckets.truncate(BUCKETS_IN_METRICS_MAX);
    let mut quotas = vec![Quota::default(); buckets.len()];
    let read_quotas = async {
        for ((bucket, _), quota) in buckets.iter().zip(&mut quotas) {
            *quota = access.usages.quota(bucket).await.unwrap_or_default();
        }
    };
    // A timeout is tolerated: the quotas read so far are cached, so the next request gets further.
    store.env().timeout(METRICS_TIMEOUT, Box::pin(read_quotas)).await;
    let buckets: Vec<_> = buckets
        .iter()
        .zip(quotas)
        .map(|((bucket, usage), quota)| {
            let used = counted.as_ref().and_then(|counted| counted.of_bucket(bucket.id));
            (format!("bucket=\"{}\"", bucket.name), *usage, quota, used)
        })
        .collect();
    // The name is a series of its own, so that queries which match the labels of the other series keep working.
    metric_header(
        &mut out,
        "buckets_account_info",
        "Always 1. Gives the name of an account that has buckets.",
        "gauge",
    );
    for account in accounts.keys() {
        let name = account_name(access, *account);
        let _ = writeln!(out, "buckets_account_info{{account=\"{account}\",name=\"{name}\"}} 1");
    }
    let accounts: Vec<_> = accounts
        .into_iter()
        .map(|(account, usage)| {
            let holder = QuotaHolder::Account(account);
            (format!("account=\"{account}\""), usage, access.callers.quota(holder), used_by(holder))
        })
        .collect();
    let users: Vec<_> = users
        .into_iter()
        .map(|Creator { account, holder, name, usage, quota, .. }| {
            (format!("account=\"{account}\",user=\"{name}\""), usage, quota, used_by(holder))
        })
        .collect();
    for (holder, whose, samples) in [
        ("bucket", "a bucket", buckets),
        ("account", "all buckets of an account", accounts),
        ("user", "the buckets that a user has created", users),
    ] {
        let mut write =
            |name: &str, help: &str, value: fn(&Usage, &Quota, Option<QuotaUsage>) -> Option<u64>| {
                let name = format!("buckets_{holder}_{name}");
                metric_header(&mut out, &name, &format!("{help} of {whose}."), "gauge");
                for (labels, usage, quota, used) in &samples {
                    if let Some(value) = value(usage, quota, *used) {
                        let _ = writeln!(out, "{name}{{{labels}}} {value}");
                    }
                }
            };
        write("objects", "Current objects", |usage, _, _| Some(usage.objects));
        write("noncurrent_versions", "Noncurrent versions and delete markers", |usage, _, _| {
            Some(usage.noncurrent_versions)
        });
        write("bytes", "Length of all objects and versions", |usage, _, _| Some(usage.bytes));
        write("quota_objects", "Quota for the number of objects and versions", |_, quota, _| quota.objects);
        write("quota_bytes", "Quota for the length of all objects and versions", |_, quota, _| quota.bytes);
        write("quota_used_objects", "Objects that count for the quota", |_, quota, used| {
            quota.objects.and(used).map(|used| used.objects)
        });
        write("quota_used_bytes", "Bytes that count for the quota", |_, quota, used| {
            quota.bytes.and(used).map(|used| used.bytes)
        });
    }
    out
}
