//! The changes that create the access keys declared in a configuration file.
//!
//! What must hold:
//! - These changes never affect an existing key, but it is reported if it differs from the file.
//! - A user with a declared key gets no generated key.

use super::{Action, Change};
use crate::ctl::configuration::given_keys::GivenKey;
use crate::ctl::configuration::{Configuration, STORED_FORM};
use buckets_admin_api::{Definition, IDENTITIES_PATH, IdentityRequest, KeyInfo};
use buckets_client::{AdminClient, AdminClientError};
use buckets_policy::{PolicyKind, minio};
use serde_json::{Value, json};

/// Fetches the existing keys of an account. Listing keys requires an additional permission, so the request is
/// skipped if the file declares no keys. The policies are in the stored form, because the text that the author
/// wrote does not show whether a policy has the meaning of MinIO or the meaning of AWS.
pub(in crate::ctl::configuration) fn present(
    client: &AdminClient,
    account: Option<&str>,
    wanted: &Configuration,
) -> Result<Vec<KeyInfo>, AdminClientError> {
    if wanted.read_keys.is_empty() {
        return Ok(Vec::new());
    }
    let request = json!(IdentityRequest::ListKeys { account: account.map(str::to_owned), user: None });
    let answer =
        client.send_with("POST", IDENTITIES_PATH, &[], STORED_FORM, request.to_string().as_bytes())?;
    serde_json::from_slice(&answer).map_err(|error| client.answer(error.to_string()))
}

/// Returns the changes that create the declared keys that are not in `present`. A key that exists with a
/// different owner also counts as missing, so that the conflict shows up when the server rejects the change.
pub(in crate::ctl::configuration) fn missing(
    client: &AdminClient,
    account: Option<&str>,
    wanted: &Configuration,
    present: &[KeyInfo],
) -> Vec<Change> {
    let mut changes = Vec::new();
    for GivenKey { user, access_key, secret_key, policy, description } in wanted.read_keys.iter().cloned() {
        let is_own =
            account.is_none() && user == client.credentials().access_key && !wanted.users.contains_key(&user);
        // A key without a user belongs to root. Such a key matches any declared owner that is not a user in
        // the file, so the key still matches its declaration after root's own access key has changed.
        let is_owner = |key: &KeyInfo| {
            key.user.as_ref().map_or(!wanted.users.contains_key(&user), |owner| *owner == user)
        };
        if present.iter().any(|key| key.access_key == access_key && (is_own || is_owner(key))) {
            continue;
        }
        let what = format!("access key {access_key}: create");
        let request = IdentityRequest::AddKey {
            account: account.map(str::to_owned),
            user: (!is_own).then_some(user),
            access_key: Some(access_key),
            secret_key: Some(secret_key),
            policy: policy.as_ref().map(Value::to_string),
            expires_unix_ms: None,
            description,
        };
        changes.push(Change { what, action: Action::Identity(request) });
    }
    changes
}

/// Returns a message for each existing key whose policy or secret key differs from the file.
pub(in crate::ctl::configuration) fn differing(
    client: &AdminClient,
    wanted: &Configuration,
    present: &[KeyInfo],
) -> Result<Vec<String>, AdminClientError> {
    let mut sentences = Vec::new();
    for GivenKey { access_key, secret_key, policy, .. } in &wanted.read_keys {
        let Some(key) = present.iter().find(|key| key.access_key == *access_key) else { continue };
        let request =
            IdentityRequest::CompareSecret { access_key: access_key.clone(), secret_key: secret_key.clone() };
        let has_secret = match client.identities(&request) {
            // A caller who may list keys may still lack the permission to compare secrets. In that case the
            // secret is assumed to match.
            Err(AdminClientError::Refused { status: 403, .. }) => true,
            answer => answer?,
        };
        let has_policy = policy.as_ref().map(|policy| with_dialect(&policy.to_string()))
            == key.policy.as_deref().map(with_dialect);
        let what = match (has_policy, has_secret) {
            (true, true) => continue,
            (false, true) => "policy",
            (true, false) => "secret key",
            (false, false) => "policy and secret key",
        };
        sentences.push(format!(
            "access key {access_key} differs from its declaration and keeps its {what}; to replace the key, first run `bucketsctl key remove {access_key}`"
        ));
    }
    Ok(sentences)
}

/// Returns a key's policy as it was originally written, undoing any translation by the server.
pub(in crate::ctl::configuration) fn as_written(policy: &str) -> Value {
    serde_json::from_str(&minio::original(policy, PolicyKind::Session)).unwrap_or_default()
}

/// Returns a key's policy as it was written, and whether it was translated from MinIO's dialect.
fn with_dialect(policy: &str) -> (Value, bool) {
    let written = as_written(policy);
    let is_translated = serde_json::from_str::<Value>(policy).is_ok_and(|stored| stored != written);
    (written, is_translated)
}

/// Rewrites `changes` so that the users selected by `is_chosen` are created without a generated key. These
/// users must not exist yet.
pub(in crate::ctl::configuration) fn generate_none(changes: &mut [Change], is_chosen: impl Fn(&str) -> bool) {
    for Change { action, .. } in changes {
        if let Action::Define(IdentityRequest::Define { account, name, definition: Definition::User(user) }) =
            action
            && is_chosen(name)
        {
            let request = IdentityRequest::CreateUser {
                account: account.clone(),
                name: name.clone(),
                definition: user.clone(),
            };
            *action = Action::Identity(request);
        }
    }
}
