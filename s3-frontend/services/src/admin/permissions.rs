//! Reports what the caller may do with the admin API and in a bucket, so that the console offers only allowed
//! operations.

use super::AdminResult;
use buckets_admin_api::BucketRights;
use buckets_policy::Action;
use buckets_s3_core::protocol::s3::error::{Code, S3Result};
use buckets_s3_core::server::authorize::Subject;
use buckets_s3_core::server::authorize::bucket_admin::ACTIONS_ON_BUCKETS;
use buckets_s3_core::server::call::Call;

/// The maximum length of [`BucketRights::linked_paths`].
const LINKED_PATHS_MAX: usize = 1000;

/// The admin actions that members of accounts other than the default account may also use, because these
/// actions concern only their own account.
pub(super) const OF_ACCOUNTS: [Action; 21] = [
    Action::AddUserToGroup,
    Action::AttachUserOrGroupPolicy,
    Action::CreatePolicy,
    Action::CreateServiceAccount,
    Action::CreateUser,
    Action::DataUsageInfo,
    Action::DeletePolicy,
    Action::DeleteUser,
    Action::DisableUser,
    Action::EnableGroup,
    Action::EnableUser,
    Action::ForkBucket,
    Action::GetPolicy,
    Action::ListGroups,
    Action::ListServiceAccounts,
    Action::ListUserPolicies,
    Action::ListUsers,
    Action::ManageSnapshots,
    Action::RemoveServiceAccount,
    Action::RemoveUserFromGroup,
    Action::UpdateServiceAccount,
];

/// Returns the names of the admin actions that the caller may perform. If the request names a bucket, the
/// actions that concern buckets are decided for that bucket.
pub(super) async fn list(call: &Call<'_>) -> AdminResult<Vec<String>> {
    let is_of_default = call.check_deployment_admin().is_ok();
    let subject = Subject { bucket: "", key: "", version: None, is_new: false };
    let bucket = call.query("bucket").filter(|name| !name.is_empty());
    let mut allowed = Vec::new();
    for action in Action::ALL.iter().filter(|action| action.service() == "admin") {
        let can_use = is_of_default || OF_ACCOUNTS.contains(action);
        let is_allowed = match bucket {
            _ if !can_use => false,
            Some(name) if ACTIONS_ON_BUCKETS.contains(action) => call.is_admin_on(*action, name).await?,
            _ => call.simulate(*action, subject, None).await?.decision.is_allowed(),
        };
        if is_allowed {
            allowed.push(action.to_string());
        }
        call.env.yield_if_needed().await;
    }
    Ok(allowed)
}

/// Returns what the caller may do in a bucket. This needs no permission, because trying the operations would
/// reveal the same information.
pub(super) async fn in_bucket(call: &Call<'_>) -> AdminResult<BucketRights> {
    let missing = || Code::InvalidRequest.with_message("The bucket is missing: add ?bucket=NAME.");
    let bucket = call.query("bucket").filter(|name| !name.is_empty()).ok_or_else(missing)?;
    let prefix = call.query("prefix").unwrap_or_default();
    let mut rights = call.bucket_rights(bucket, prefix).await?;
    // Whoever may upload must be able to learn that strangers can read the uploads.
    if rights.may_upload && call.query("exposure") == Some("true") {
        // Answers are about whole folders, so that nobody can guess a hidden name letter by letter.
        let folder = prefix.trim_end_matches(|letter: char| letter != '/');
        add_exposure(call, bucket, folder, &mut rights).await?;
    }
    Ok(rights)
}

/// Adds to `rights` how strangers could read what the caller uploads into `folder`.
async fn add_exposure(call: &Call<'_>, name: &str, folder: &str, rights: &mut BucketRights) -> S3Result<()> {
    let bucket = call.bucket_access(name).await?;
    rights.may_be_public = call.may_be_public_below(&bucket, folder);
    for path in super::links::linked_paths(call, name, folder).await {
        call.env.yield_if_needed().await;
        if rights.linked_paths.len() == LINKED_PATHS_MAX {
            rights.has_unnamed_links = true;
            break;
        }
        if folder.starts_with(&path) {
            rights.linked_paths.push(path);
        } else if call.may_below(Action::PutObject, &bucket, &path).await? {
            let listed = Subject { bucket: name, key: &path, version: None, is_new: false };
            let may_list = call.may_list_key(listed).await.is_ok();
            if may_list {
                rights.linked_paths.push(path);
            } else {
                rights.has_unnamed_links = true;
            }
        }
    }
    Ok(())
}
