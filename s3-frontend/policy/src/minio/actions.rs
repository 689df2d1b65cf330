//! Translates the actions of a MinIO policy. For some requests, MinIO checks a different action than AWS
//! does.

use super::fields::{Fields, Meaning, is_allow, is_for_everybody, texts};
use crate::action::{Action, ActionSet, ResourceType};
use serde_json::Value;

/// Pairs of an action and its counterpart for object versions. MinIO checks the first action even if a
/// request names a version. In Buckets, as at AWS, such a request needs only the second action.
pub(super) const OF_VERSIONS: [(Action, Action); 6] = [
    (Action::GetObject, Action::GetObjectVersion),
    (Action::DeleteObject, Action::DeleteObjectVersion),
    (Action::GetObjectTagging, Action::GetObjectVersionTagging),
    (Action::PutObjectTagging, Action::PutObjectVersionTagging),
    (Action::DeleteObjectTagging, Action::DeleteObjectVersionTagging),
    (Action::ListBucket, Action::ListBucketVersions),
];

/// Pairs of the action that MinIO checks and the action that AWS requires. MinIO has no actions for these
/// bucket settings, and checks the action for the bucket policy instead.
const OF_SETTINGS: [(Action, Action); 6] = [
    (Action::GetBucketPolicy, Action::GetAccelerateConfiguration),
    (Action::GetBucketPolicy, Action::GetBucketAcl),
    (Action::GetBucketPolicy, Action::GetBucketLogging),
    (Action::GetBucketPolicy, Action::GetBucketRequestPayment),
    (Action::GetBucketPolicy, Action::GetBucketWebsite),
    (Action::PutBucketPolicy, Action::PutBucketAcl),
];

/// Returns the actions that an entry such as `s3:Get*` matches.
pub(super) fn meant_by(entry: &str) -> ActionSet {
    match entry.split_once(':') {
        Some((service, name)) => ActionSet::matching(service, name),
        None if entry == "*" => ActionSet::matching("*", "*"),
        None => ActionSet::default(),
    }
}

/// Whether `action` is the counterpart of another action for object versions.
pub(super) fn is_of_versions(action: Action) -> bool {
    OF_VERSIONS.iter().any(|(_, version)| *version == action)
}

/// Returns the actions that the entries of `field` match.
pub(super) fn named(statement: &Fields, field: &str) -> ActionSet {
    texts(statement, field).into_iter().fold(ActionSet::default(), |all, entry| all.union(&meant_by(entry)))
}

/// Returns the actions to which a statement applies.
pub(super) fn from_statement(statement: &Fields) -> ActionSet {
    if statement.contains_key("NotAction") {
        named(statement, "NotAction").complement()
    } else {
        named(statement, "Action")
    }
}

/// Adds to `Action` or `NotAction` the further actions that the existing entries imply with `meaning`.
pub(super) fn add_implied(statement: &mut Fields, meaning: Meaning) {
    let is_not = statement.contains_key("NotAction");
    let field = if is_not { "NotAction" } else { "Action" };
    let present = named(statement, field);
    let is_allow = is_allow(statement);
    let mut added = Vec::new();
    // At MinIO, `s3:GetObjectVersion` implies `s3:GetObject`, but only when listed by its full name rather
    // than by a wildcard.
    if texts(statement, field).contains(&"s3:GetObjectVersion") {
        added.push(Action::GetObject);
    }
    let pairs = OF_VERSIONS.into_iter().chain(OF_SETTINGS);
    added.extend(pairs.filter(|(checked, _)| present.contains(*checked)).map(|(_, implied)| implied));
    if is_allow == is_not && present.contains(Action::PutBucketPolicy) {
        // A user who can enable ACLs can make objects public without a policy, so barring
        // `s3:PutBucketPolicy` must bar enabling ACLs too.
        added.push(Action::PutBucketOwnershipControls);
    }
    if is_allow && !is_not && present.contains(Action::UpdatePolicyAssociation) {
        // At MinIO, either `UpdatePolicyAssociation` or `AttachUserOrGroupPolicy` is enough to attach a
        // policy.
        added.push(Action::AttachUserOrGroupPolicy);
    }
    if !is_allow && is_not {
        // In a `Deny` with `NotAction`, `s3:DeleteObjectVersion` is not added to the exceptions, because
        // MinIO does check whether that action is denied.
        added.retain(|action| *action != Action::DeleteObjectVersion);
    }
    let allows_more = is_allow != is_not;
    let is_public = is_for_everybody(statement);
    added.retain(|action| match meaning {
        _ if present.contains(*action) => false,
        Meaning::Aws => false,
        // Versioning must protect against a key that may only delete.
        Meaning::Minio if allows_more => !is_public && *action != Action::DeleteObjectVersion,
        Meaning::Imported { .. } if allows_more && is_public => !is_of_versions(*action),
        _ => true,
    });
    if let Some(Value::Array(list)) = statement.get_mut(field) {
        list.extend(added.iter().map(|action| Value::from(action.to_string())));
    }
}

/// Whether a statement lists only `admin:` and `sts:` actions, and names none of the actions that Buckets has
/// but MinIO does not (`ForkBucket`, `ManageSnapshots`).
pub(super) fn are_of_admin(statement: &Fields) -> bool {
    let entries = texts(statement, "Action");
    let is_ours =
        |entry: &&str| matches!(Action::from_name(entry), Some(Action::ForkBucket | Action::ManageSnapshots));
    !entries.is_empty()
        && !entries.iter().any(is_ours)
        && entries.iter().all(|entry| entry.starts_with("admin:") || entry.starts_with("sts:"))
}

/// Removes from a bucket policy statement the actions that no bucket policy can allow, such as
/// `s3:CreateBucket`. Returns `false` if no action is left.
pub(super) fn keep_those_of_buckets(statement: &mut Fields) -> bool {
    let Some(Value::Array(list)) = statement.get_mut("Action") else { return true };
    let of_account = ActionSet::of_type(ResourceType::Account).intersection(&meant_by("s3:*"));
    let ignored = of_account.union(&meant_by("s3:CreateBucket"));
    list.retain(|entry| {
        let meant = meant_by(entry.as_str().unwrap_or_default());
        meant.is_empty() || !meant.without(&ignored).is_empty()
    });
    !list.is_empty()
}
