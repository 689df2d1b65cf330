//! The policy documents in a configuration.
//!
//! What must hold: `export` and `apply` see a translation of release 0.4.0 in the narrowed form by which the
//! nodes decide, both in a file and on the server.

use super::{Bucket, Configuration};
use buckets_policy::{PolicyKind, minio};
use serde_json::Value;

/// Returns each managed and inline policy of an account: who has it inline (such as `user anna`), its name,
/// and its document.
pub(super) fn of_identities(account: &mut Configuration) -> Vec<(Option<String>, &String, &mut Value)> {
    let users =
        account.users.iter_mut().map(|(name, user)| (format!("user {name}"), &mut user.inline_policies));
    let groups =
        account.groups.iter_mut().map(|(name, group)| (format!("group {name}"), &mut group.inline_policies));
    let roles =
        account.roles.iter_mut().map(|(name, role)| (format!("role {name}"), &mut role.inline_policies));
    let inline = users.chain(groups).chain(roles).flat_map(|(holder, policies)| {
        policies.iter_mut().map(move |(name, document)| (Some(holder.clone()), name, document))
    });
    account
        .policies
        .iter_mut()
        .map(|(name, policy)| (None, name, &mut policy.document))
        .chain(inline)
        .collect()
}

pub(super) fn narrow_identities(account: &mut Configuration) {
    for (_, _, document) in of_identities(account) {
        narrow(document, PolicyKind::Identity);
    }
}

pub(super) fn narrow_bucket(name: &str, bucket: &mut Bucket) {
    if let Some(document) = bucket.settings.as_mut().and_then(|settings| settings.get_mut("policy")) {
        narrow(document, PolicyKind::Bucket(name));
    }
}

fn narrow(document: &mut Value, kind: PolicyKind<'_>) {
    if let Ok(Some(narrowed)) = minio::narrow(&document.to_string(), kind)
        && let Ok(narrowed) = serde_json::from_str(&narrowed.text)
    {
        *document = narrowed;
    }
}
