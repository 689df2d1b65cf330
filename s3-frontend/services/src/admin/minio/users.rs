//! MinIO's admin requests for users. A user that is created through this API has an access key with the same
//! name as the user. MinIO calls a user's other access keys service accounts.

use super::answer::{
    Answer, INVALID_ARGUMENT, MinioResult, NO_SUCH_POLICY, NO_SUCH_USER, Status, coded, parse,
};
use super::encrypted_body;
use super::for_change;
use super::owner::Owner;
use super::terminal_escaping;
use crate::admin::identity_change::change;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use buckets_identity::{
    AccessKey, Edit, Holder, IdentityError, KeyChange, NewAccessKey, Problem, User, get, get_of_account,
    list_of_account,
};
use buckets_policy::Action;
use buckets_s3_core::server::call::Call;
use buckets_s3_core::server::request_body::RequestBody;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct UserInfo {
    /// The names of the user's attached policies, separated by commas.
    policy_name: String,
    status: Status,
    member_of: BTreeSet<String>,
}

impl UserInfo {
    fn new(user: User) -> UserInfo {
        UserInfo {
            policy_name: join(&user.permissions.attached),
            status: Status::from_disabled(user.is_disabled),
            member_of: user.groups,
        }
    }
}

pub(super) fn join(names: &BTreeSet<String>) -> String {
    names.iter().map(String::as_str).collect::<Vec<_>>().join(",")
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct NewUser {
    secret_key: String,
    #[serde(default)]
    status: Status,
    #[serde(default)]
    policy: String,
}

pub(super) async fn list(call: &Call<'_>) -> MinioResult {
    call.check_admin(Action::ListUsers)?;
    let records = call.access.callers.records();
    let account = call.account();
    let mut users = BTreeMap::new();
    for (name, user) in list_of_account::<User>(&records, account.as_str()) {
        let mut info = UserInfo::new(user);
        info.policy_name = terminal_escaping::text(call, &info.policy_name);
        users.insert(terminal_escaping::text(call, name), info);
        call.env.yield_if_needed().await;
    }
    Ok(Answer::encrypted(&users, None))
}

/// Returns the details of a user. Users who use unrestricted credentials may see their own details unless a
/// policy denies that.
pub(super) async fn info(call: &Call<'_>) -> MinioResult {
    let name = required(call, "accessKey")?;
    Owner::named(call, name).check_read(call, Action::GetUser)?;
    let records = call.access.callers.records();
    let user = get_of_account::<User>(&records, call.account().as_str(), name);
    Ok(Answer::json(&UserInfo::new(user.ok_or_else(|| no_such_user(name))?)))
}

/// Creates a user, or replaces the secret key if the user already exists.
pub(super) async fn add(call: &Call<'_>, body: &mut RequestBody<'_>) -> MinioResult {
    let (text, _) = encrypted_body::read(call, body).await?;
    let new: NewUser = parse(&text)?;
    let call = &for_change(call).await?;
    call.check_admin(Action::CreateUser)?;
    call.check_may_create_key(false)?;
    call.check_may_replace_secret_key()?;
    let name = required(call, "accessKey")?;
    if call.caller.as_deref().is_some_and(|caller| caller.own_user() == Some(name)) {
        call.refuse_if_denied(Action::ChangeMyPassword)?;
    }
    let policies: Vec<&str> = new.policy.split(',').map(str::trim).filter(|name| !name.is_empty()).collect();
    if !policies.is_empty() {
        call.check_admin(Action::AttachUserOrGroupPolicy)?;
    }
    let account = call.account();
    let account = account.as_str();
    let is_disabled = new.status == Status::Disabled;
    let known = get_of_account::<User>(&call.access.callers.records(), account, name);
    let changes_status = known.as_ref().is_some_and(|user| user.is_disabled) != is_disabled;
    if changes_status && known.is_some() {
        call.refuse_if_denied(if is_disabled { Action::DisableUser } else { Action::EnableUser })?;
    }
    let added = change(call, |edit| {
        // Existence is checked again inside the change, because the user may have been removed in the
        // meantime.
        let is_new = get_of_account::<User>(edit.records(), account, name).is_none();
        set_secret_key(call, edit, account, name, &new.secret_key)?;
        // The status is written only if this request changes it. Otherwise the request could undo a
        // concurrent status change without having permission to do so.
        if changes_status || is_new {
            edit.set_user_disabled(account, name, is_disabled)?;
        }
        policies.iter().try_for_each(|policy| edit.attach_policy(account, Holder::User(name), policy))
    });
    added.await.map_err(coded(Problem::NoSuchEntity, NO_SUCH_POLICY))?;
    Ok(Answer::Done)
}

pub(super) fn set_secret_key(
    call: &Call<'_>,
    edit: &mut Edit<'_>,
    account: &str,
    name: &str,
    secret_key: &str,
) -> Result<(), IdentityError> {
    let known = get_of_account::<User>(edit.records(), account, name);
    if known.as_ref().is_some_and(|user| user.keys.contains(name)) {
        let sealed =
            get::<AccessKey>(edit.records(), name).and_then(|key| STANDARD.decode(key.sealed_secret).ok());
        let present = sealed.and_then(|sealed| call.store.decrypt_secret(name, &sealed));
        if present.as_deref() == Some(secret_key) {
            // The secret is unchanged. Storing it again would needlessly invalidate the user's sessions.
            return Ok(());
        }
        let change = KeyChange { secret_key: Some(secret_key.to_owned()), ..KeyChange::default() };
        return edit.change_key(name, change);
    }
    if known.is_none() {
        edit.create_user(account, name, "/", BTreeMap::new())?;
    }
    let new = NewAccessKey {
        access_key: Some(name.to_owned()),
        secret_key: Some(secret_key.to_owned()),
        ..NewAccessKey::default()
    };
    edit.create_key(account, Some(name), new).map(drop)
}

pub(super) async fn remove(call: &Call<'_>) -> MinioResult {
    call.check_admin(Action::DeleteUser)?;
    let account = call.account();
    let name = required(call, "accessKey")?;
    let removed = change(call, |edit| edit.delete_user(account.as_str(), name)).await;
    removed.map_err(coded(Problem::NoSuchEntity, NO_SUCH_USER))?;
    Ok(Answer::Done)
}

pub(super) async fn set_status(call: &Call<'_>) -> MinioResult {
    let status = Status::parse(required(call, "status")?)?;
    let is_disabled = status == Status::Disabled;
    call.check_admin(if is_disabled { Action::DisableUser } else { Action::EnableUser })?;
    let account = call.account();
    let name = required(call, "accessKey")?;
    let changed = change(call, |edit| edit.set_user_disabled(account.as_str(), name, is_disabled)).await;
    changed.map_err(coded(Problem::NoSuchEntity, NO_SUCH_USER))?;
    Ok(Answer::Done)
}

/// Returns a required query parameter. Fails if it is missing or empty.
pub(super) fn required<'a>(call: &Call<'a>, name: &str) -> MinioResult<&'a str> {
    let missing = || INVALID_ARGUMENT.with_message(format!("The parameter {name} is missing."));
    call.query(name).filter(|value| !value.is_empty()).ok_or_else(missing)
}

pub(super) fn no_such_user(name: &str) -> super::answer::Refusal {
    NO_SUCH_USER.with_message(format!("There is no user {name}."))
}
