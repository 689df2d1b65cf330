//! Finds the policies and buckets whose effect differs between release 0.4.0 and this release, for
//! `bucketsctl upgrade`. The nodes may run either release.

use super::export::{accounts, allowed, bucket_names, get, patiently, stored_identities};
use super::{DEFAULT_ACCOUNT, STORED_FORM, stored_policies};
use crate::ctl::CtlError;
use buckets_admin_api::{IDENTITIES_PATH, IdentityRequest, KeyInfo};
use buckets_client::{AdminClient, AdminClientError};
use buckets_policy::{Document, PolicyKind, minio};

/// Returns a sentence for each change. A sentence also names each account that the caller may not examine.
pub(in crate::ctl) fn policy_changes(client: &AdminClient) -> Result<Vec<String>, CtlError> {
    let mut names: Vec<String> = accounts(client)?.into_keys().collect();
    if names.is_empty() {
        return Ok(vec!["the policies were not examined: run this command with root's keys".to_owned()]);
    }
    names.sort_by_key(|name| name != DEFAULT_ACCOUNT);
    let mut changes = Vec::new();
    for name in &names {
        let mut found = of_identities(client, name)?;
        if name == DEFAULT_ACCOUNT {
            found.extend(of_buckets(client)?);
            changes.extend(found);
            continue;
        }
        match allowed(client.as_root_of(name))? {
            Some(root) => found.extend(of_buckets(&root)?),
            None => found.push("its buckets were not examined: run this command with root's keys".to_owned()),
        }
        changes.extend(found.iter().map(|change| format!("account {name}: {change}")));
    }
    for bucket in client.buckets()?.iter().filter(|bucket| bucket.snapshots > 0) {
        changes.push(format!(
            "bucket {}: its snapshots can be read only by users of its own account who have s3:GetObjectVersion and \
             s3:ListBucketVersions",
            bucket.name
        ));
    }
    Ok(changes)
}

fn of_identities(client: &AdminClient, account: &str) -> Result<Vec<String>, CtlError> {
    let mut changes = Vec::new();
    let mut identities = stored_identities(client, Some(account))?;
    for (holder, name, document) in stored_policies::of_identities(&mut identities) {
        let what =
            holder.map_or_else(|| format!("policy {name}"), |holder| format!("policy {name} of {holder}"));
        changes.extend(of_policy(&what, &document.to_string(), PolicyKind::Identity));
    }
    for (name, _) in identities.groups.iter().filter(|(_, group)| !group.enabled) {
        changes.push(format!(
            "group {name} is disabled, and any Deny in its policies applies to its members again"
        ));
    }
    let request = IdentityRequest::ListKeys { account: Some(account.to_owned()), user: None };
    let request = serde_json::to_vec(&request).unwrap_or_default();
    let keys = patiently(|| client.send_with("POST", IDENTITIES_PATH, &[], STORED_FORM, &request))?;
    let keys: Vec<KeyInfo> =
        serde_json::from_slice(&keys).map_err(|error| client.answer(error.to_string()))?;
    for key in keys {
        let Some(policy) = key.policy else { continue };
        changes.extend(of_policy(
            &format!("the policy of access key {}", key.access_key),
            &policy,
            PolicyKind::Session,
        ));
    }
    Ok(changes)
}

/// Examines the policies of the buckets that belong to the account of `client`.
fn of_buckets(client: &AdminClient) -> Result<Vec<String>, CtlError> {
    let mut changes = Vec::new();
    for name in bucket_names(client)? {
        let what = format!("the policy of bucket {name}");
        match get(client, &format!("/{name}"), &[("policy", "")]) {
            Ok(text) => {
                changes.extend(of_policy(&what, &String::from_utf8_lossy(&text), PolicyKind::Bucket(&name)))
            }
            Err(AdminClientError::Refused { status: 404, .. }) => {}
            Err(error @ AdminClientError::Refused { .. }) => {
                changes.push(format!("{what} was not examined: {error}"))
            }
            Err(error) => return Err(error.into()),
        }
    }
    Ok(changes)
}

fn of_policy(what: &str, stored: &str, kind: PolicyKind<'_>) -> Vec<String> {
    let mut changes =
        minio::narrow(stored, kind).ok().flatten().map(|narrowed| narrowed.changes).unwrap_or_default();
    if Document::parse(stored, kind).is_ok_and(|policy| policy.tests_connection()) {
        changes.insert(
            "tests aws:SourceIp or aws:SecureTransport, so it denies clients behind a proxy that is not in trusted_proxies"
                .to_owned(),
        );
    }
    changes.iter().map(|change| format!("{what} {change}")).collect()
}
