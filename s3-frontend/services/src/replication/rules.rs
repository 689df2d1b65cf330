//! PutBucketReplication and DeleteBucketReplication.

use crate::replication::stored_targets::StoredTarget;
use crate::replication::target::{
    allows_permanent_deletes, configured_target, find_target, is_bucket_itself, source_buckets,
};
use buckets_admin_api::STATED_RULES_HEADER;
use buckets_engine::api::Versioning;
use buckets_policy::Action;
use buckets_s3_core::protocol::limits::RULES_XML_BYTES_MAX;
use buckets_s3_core::protocol::s3::error::{Code, S3Result};
use buckets_s3_core::protocol::s3::replication::ReplicationRules;
use buckets_s3_core::server::call::Call;
use buckets_s3_core::server::op::bucket_notification::{change_rules, is_sdk_of_minio, present_rules};
use buckets_s3_core::server::request_body::RequestBody;
use buckets_s3_core::server::response::Response;
use std::cell::Cell;

/// Maximum number of attempts to check and store the rules while other requests change them concurrently.
const ATTEMPTS_MAX: usize = 5;

/// Handles PutBucketReplication. Also returns whether the new rules request the replication of additional
/// existing objects.
pub(crate) async fn put_bucket_replication(
    call: &Call<'_>,
    body: &mut RequestBody<'_>,
) -> S3Result<(Response, bool)> {
    // Targets belong to the whole deployment, so only the default account may set replication rules.
    // Otherwise one account could overwrite another account's objects at a target.
    call.check_deployment_admin()?;
    let document = call.read_xml(body, RULES_XML_BYTES_MAX).await?;
    let wanted = ReplicationRules::from_xml(&document, |name| find_target(call, name).is_some())?;
    for _ in 0..ATTEMPTS_MAX {
        let earlier = present_rules(call).await?.0.replication;
        let mut rules = wanted.clone();
        let asks_for_existing = check_change(call, &mut rules, &earlier.clone().unwrap_or_default()).await?;
        // The checks are valid only for replacing `earlier`, so store the rules only if `earlier` is still
        // current. Otherwise the caller could restore, without a check, a rule that was removed in the
        // meantime.
        let is_stored = Cell::new(false);
        change_rules(call, |present| {
            if present.replication == earlier {
                present.replication = Some(rules.clone());
            }
            is_stored.set(present.replication.as_ref() == Some(&rules));
        })
        .await?;
        if is_stored.get() {
            return Ok((call.empty(200), asks_for_existing));
        }
    }
    Err(Code::OperationAborted.into())
}

/// Checks that the caller has the permissions for everything that `rules` add to `earlier`. Returns whether
/// `rules` request the replication of additional existing objects.
async fn check_change(
    call: &Call<'_>,
    rules: &mut ReplicationRules,
    earlier: &ReplicationRules,
) -> S3Result<bool> {
    for target in rules.targets().difference(&earlier.targets()) {
        check_may_use(call, target).await?;
        if is_bucket_itself(call, target, call.bucket()).await {
            return Err(Code::InvalidRequest.with_message(format!(
                "The target {target} is the bucket {} itself. A bucket cannot replicate to itself.",
                call.bucket()
            )));
        }
    }
    if rules.copies_other_objects(earlier) {
        // This bucket's policies do not protect the copies at the target, so the caller must be allowed to
        // read all objects in the bucket.
        let bucket = call.allowed_bucket()?;
        call.check_all_objects(Action::GetObject, &bucket)?;
        call.refuse_if_denied_on(Action::GetObjectVersionForReplication, &bucket)?;
    }
    let asks_for_existing = rules.asks_for_more_existing_objects(earlier);
    if asks_for_existing {
        // Existing objects are copied by a batch job, so the caller needs permission to start a job.
        call.administered_bucket(Action::StartBatchJob, call.bucket()).await?;
        let bucket = call.allowed_bucket()?;
        if call.check_all_objects(Action::GetObjectVersion, &bucket).is_err() {
            // The caller is not allowed to read all versions. The batch job checks the permission for each
            // version. But while a rule enables existing-object replication, a client's write can also send
            // the key's older versions, without that check. So disable the setting where this request adds
            // it.
            rules.ask_for_no_more_existing_objects(earlier);
        }
    }
    if rules.copies_more_delete_markers(earlier) {
        call.check_all_objects(Action::DeleteObject, &*call.allowed_bucket()?)?;
    }
    let with_removals = rules.targets_with_more_removals(earlier);
    if !with_removals.is_empty() {
        call.check_all_objects(Action::DeleteObjectVersion, &*call.allowed_bucket()?)?;
        with_removals.into_iter().try_for_each(|target| check_allows_removals(call, target))?;
    }
    if call.allowed_bucket()?.info.settings.versioning != Versioning::Enabled {
        return Err(Code::InvalidRequest.with_message(
            "Versioning must be 'Enabled' on the bucket to apply a replication configuration",
        ));
    }
    Ok(asks_for_existing)
}

/// Fails unless the caller may add the bucket's first rule for `target`. This is restricted because two
/// buckets with the same target can overwrite and hide each other's copies.
async fn check_may_use(call: &Call<'_>, target: &str) -> S3Result<()> {
    let bucket = call.bucket();
    let named = source_buckets(call, target);
    if named.contains(bucket) {
        return Ok(());
    }
    if !named.is_empty() {
        return Err(Code::AccessDenied.with_message(format!(
            "The target {target} is restricted to other buckets. An administrator can add it again with \
             --source-bucket for those buckets and for {bucket}."
        )));
    }
    call.check_admin(Action::SetBucketTarget).map_err(|_| {
        Code::AccessDenied.with_message(format!(
            "The target {target} names no source buckets, so the first rule of {bucket} for it needs admin:SetBucketTarget for all buckets."
        ))
    })?;
    call.check_deployment_admin_on(Action::SetBucketTarget, bucket).await
}

/// Fails unless an administrator has allowed permanent deletions at `target`. `mc replicate add` enables their
/// replication by default, so a rule alone does not show that anybody wants the copies to be destroyed.
fn check_allows_removals(call: &Call<'_>, target: &str) -> S3Result<()> {
    // Any client can send the header, so the header counts only if the caller could also set the target's flag.
    let has_header = call.header(STATED_RULES_HEADER).is_some();
    if allows_permanent_deletes(call, target)
        || (has_header && call.check_admin(Action::SetBucketTarget).is_ok())
    {
        return Ok(());
    }
    let remedy = if configured_target(call, target).is_some() {
        "add allow-permanent-deletes=true to the query of the target's URL in the configuration".to_owned()
    } else if has_allowing_twin(call, target) {
        return Ok(());
    } else {
        format!(
            "add the target again with `bucketsctl replication target add {target} --allow-permanent-deletes`, \
             followed by the flags for its location and keys"
        )
    };
    Err(Code::InvalidRequest.with_message(format!(
        "The rule would destroy the copies of permanently deleted versions, which the target {target} does not allow. To \
         keep the copies, disable DeleteReplication (with mc: --replicate delete-marker,existing-objects). To destroy them, {remedy}."
    )))
}

/// Whether `mc` has added `target`, and another target with the same source bucket and remote bucket allows
/// permanent deletions. `mc` gives its targets random names, so a script cannot set their flag in advance.
fn has_allowing_twin(call: &Call<'_>, target: &str) -> bool {
    let Some(of_mc) = StoredTarget::find(call, target).filter(|stored| stored.source_bucket().is_some())
    else {
        return false;
    };
    StoredTarget::all(call).iter().any(|other| {
        other.allows_permanent_deletes()
            && (&other.location.endpoint, &other.location.bucket)
                == (&of_mc.location.endpoint, &of_mc.location.bucket)
            && other.source_buckets().contains(call.bucket())
    })
}

pub(crate) async fn delete_bucket_replication(call: &Call<'_>) -> S3Result<Response> {
    change_rules(call, |present| present.replication = None).await?;
    // MinIO's Go SDK treats 204, the status that AWS returns, as an error.
    Ok(call.empty(if is_sdk_of_minio(call) { 200 } else { 204 }))
}
