//! Replaces the secret key of an access key. If the access key equals the user's name, its secret key is the
//! user's password.
//!
//! What must hold: a caller who may not create an access key, such as a user's session, cannot replace a
//! secret key either. The required permissions are those that `mc admin` needs for the same change, except
//! that users can change their password by signing the request with it.

use super::identity_change::{change, with_newest_records};
use super::{AdminResult, Refused, missing, people, read_json};
use buckets_admin_api::{CreatedKey, SecretKeyChange};
use buckets_identity::{AccessKey, Caller, get, person};
use buckets_policy::Action;
use buckets_s3_core::protocol::limits::SMALL_XML_BYTES_MAX;
use buckets_s3_core::protocol::s3::error::{Code, S3Result};
use buckets_s3_core::server::call::Call;
use buckets_s3_core::server::request_body::RequestBody;
use serde_json::json;

pub(super) async fn replace(call: &Call<'_>, body: &mut RequestBody<'_>) -> AdminResult<CreatedKey> {
    let SecretKeyChange { access_key, secret_key, .. } = read_json(body, SMALL_XML_BYTES_MAX).await?;
    call.note_details(|| json!({ "changeSecretKey": { "accessKey": access_key } }));
    let call = &with_newest_records::<Refused>(call).await?;
    let Some(key) = get::<AccessKey>(&call.access.callers.records(), &access_key) else {
        return Err(refusal_of_unknown(call, &access_key));
    };
    authorize(call, &access_key, &key)?;
    let secret_key = change(call, |edit| {
        edit.check_key_owner(&access_key, &key)?;
        edit.replace_secret_key(&access_key, secret_key.clone())
    })
    .await?;
    let client = call.context.client.map(tracing::field::display);
    tracing::info!(by = call.caller_name(), client, access_key, "a secret key was changed");
    let user = person::name_of_owner(&call.access.callers.records(), &key);
    Ok(CreatedKey { account: key.account, user, access_key, secret_key })
}

fn authorize(call: &Call<'_>, access_key: &str, key: &AccessKey) -> S3Result<()> {
    let Some(caller) = call.caller.as_deref() else { return Err(Code::AccessDenied.into()) };
    let user = key.user.as_ref().map(|(name, _)| name.as_str());
    let is_password = user == Some(access_key);
    let is_signing_key = caller.issued_unix_ms.is_none() && caller.access_key == access_key;
    let is_of_caller = user.is_some() && caller.own_user() == user && key.account == call.account().as_str();
    let action = if is_password { Action::CreateUser } else { Action::UpdateServiceAccount };
    // Changing a password counts as self-service only if the request is signed with that password, so that a
    // program that holds another access key of the user cannot lock the user out.
    if is_signing_key || (is_of_caller && !is_password) || people::is_own(call, key) {
        call.refuse_if_denied(action)?
    } else {
        check_may_know_keys(call).and_then(|()| call.check_admin(action))?
    }
    if is_password && is_of_caller {
        call.refuse_if_denied(Action::ChangeMyPassword)?;
    }
    call.check_admin_in(&key.account, action)?;
    if !is_password {
        call.refuse_if_denied_in(&key.account, Action::CreateServiceAccount)?;
    }
    call.check_may_create_key(user.is_none())?;
    if person::owner_of(key).is_some() {
        people::creation::check_may_make(call)?;
    }
    if is_signing_key { Ok(()) } else { call.check_may_replace_secret_key() }
}

/// Fails unless the caller has `CreateUser` or `UpdateServiceAccount`. Other callers get the same error for
/// every access key, and so cannot tell which keys exist.
fn check_may_know_keys(call: &Call<'_>) -> S3Result<()> {
    call.check_admin(Action::CreateUser).or_else(|_| call.check_admin(Action::UpdateServiceAccount))
}

fn refusal_of_unknown(call: &Call<'_>, access_key: &str) -> Refused {
    if let Err(denied) = check_may_know_keys(call) {
        return denied.into();
    }
    let is_root = call.caller.as_deref().is_some_and(Caller::is_unlimited_root)
        && call.check_deployment_admin().is_ok();
    if is_root && call.options.root_key.load().access_key == access_key {
        let message = "The root keys are part of the server's configuration. Change MINIO_ROOT_PASSWORD, or the file \
            that has them, on every node.";
        return Code::InvalidRequest.with_message(message).into();
    }
    missing(format!("There is no access key {access_key}."))
}
