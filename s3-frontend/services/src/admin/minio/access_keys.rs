//! The additional access keys of a user, besides the key that is named after the user. MinIO calls them
//! service accounts.

use super::answer::{
    Answer, INVALID_ARGUMENT, KEY_NOT_ALLOWED, MinioResult, NO_SUCH_SERVICE_ACCOUNT, NOT_IMPLEMENTED,
    Refusal, Status, parse,
};
use super::for_change;
use super::owner::{Owner, is_name_of_person};
use super::policies::time_text;
use super::terminal_escaping;
use super::unsupported::SESSIONS;
use super::users::{no_such_user, required};
use super::{account, encrypted_body, ldap};
use crate::admin::identity_change::{ChangeError, change};
use crate::admin::key_state;
use crate::admin::people::creation::{self, Recipient};
use buckets_identity::person::{self, Person};
use buckets_identity::{
    AccessKey, Caller, Holder, KeyChange, NewAccessKey, Records, User, get, list_of_account,
};
use buckets_policy::{Action, PolicyKind, minio};
use buckets_s3_core::protocol::date::parse_iso8601_millis;
use buckets_s3_core::protocol::s3::error::Code;
use buckets_s3_core::server::call::Call;
use buckets_s3_core::server::request_body::RequestBody;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// The expiration time that MinIO reports for keys that never expire, in Unix milliseconds.
const NEVER: u64 = 0;

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct KeyInfo {
    access_key: String,
    parent_user: String,
    account_status: &'static str,
    /// Whether the key has no policy of its own, and so inherits all permissions of its user.
    implied_policy: bool,
    /// The key's own policy, or else its user's policy. Only included in responses about a single key.
    #[serde(skip_serializing_if = "Option::is_none")]
    policy: Option<String>,
    name: String,
    description: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    expiration: Option<String>,
}

impl KeyInfo {
    fn new(call: &Call<'_>, access_key: &str, key: AccessKey) -> KeyInfo {
        KeyInfo {
            access_key: terminal_escaping::text(call, access_key),
            parent_user: terminal_escaping::text(call, &Owner::from_key(&key).name(call)),
            account_status: if key.is_disabled { "off" } else { "on" },
            implied_policy: key.policy.is_none(),
            policy: key.policy.map(|text| call.policy_to_show(&text, PolicyKind::Session)),
            name: terminal_escaping::text(call, &key.name),
            description: terminal_escaping::text(call, &key.description),
            expiration: key.expires_unix_ms.map(time_text),
        }
    }

    fn with_policy_in_force(call: &Call<'_>, access_key: &str, key: AccessKey) -> KeyInfo {
        let owner = match Owner::from_key(&key) {
            Owner::Root => Some(Caller::root(&key.account, access_key)),
            Owner::User(name) => {
                Caller::of_holder(&call.access.callers.records(), &key.account, Holder::User(&name)).ok()
            }
            Owner::Person(_) => {
                let callers = &call.access.callers;
                let found = Caller::of_key(&callers.records(), access_key, callers.providers());
                found.ok().map(|(caller, _)| caller)
            }
        };
        let mut info = KeyInfo::new(call, access_key, key);
        if info.implied_policy {
            info.policy = owner.map(|owner| account::policy(&owner).to_string());
        }
        info.policy = info.policy.map(|policy| terminal_escaping::policy(call, policy));
        info
    }

    fn without_policy(self) -> KeyInfo {
        KeyInfo { policy: None, ..self }
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct NewKey {
    policy: Option<Value>,
    target_user: Option<String>,
    access_key: Option<String>,
    secret_key: Option<String>,
    name: Option<String>,
    description: Option<String>,
    /// The name under which older clients send `description`.
    comment: Option<String>,
    expiration: Option<String>,
    /// The initial status of the key. MinIO's Python SDK sends this field.
    status: Option<Status>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ChangedKey {
    new_policy: Option<Value>,
    new_secret_key: Option<String>,
    new_status: Option<String>,
    new_name: Option<String>,
    new_description: Option<String>,
    new_expiration: Option<String>,
}

fn keys_of_owner(call: &Call<'_>, records: &Records, owner: &Owner) -> Vec<KeyInfo> {
    let keys = owner.keys(call, records).into_iter();
    keys.map(|(access_key, key)| KeyInfo::new(call, &access_key, key).without_policy()).collect()
}

/// Lists the owner's keys as [`keys_of_owner`] does, but reports `NEVER` as the expiration time of a key that
/// does not expire. In some listings, `mc` crashes if a key has no expiration time.
pub(super) fn keys_with_ends(call: &Call<'_>, records: &Records, owner: &Owner) -> Vec<KeyInfo> {
    let mut keys = keys_of_owner(call, records, owner);
    for key in &mut keys {
        key.expiration.get_or_insert_with(|| time_text(NEVER));
    }
    keys
}

/// Lists the access keys of the sender, or of the user that the request names.
pub(super) async fn list_of_owner(call: &Call<'_>) -> MinioResult {
    let records = call.access.callers.records();
    let owners = match call.query("user").filter(|name| !name.is_empty()) {
        Some(name) => Owner::all_named(call, &records, name).await,
        None => vec![sender(call)?],
    };
    let mut keys = Vec::new();
    for owner in owners {
        owner.check_read(call, Action::ListServiceAccounts)?;
        check_owner(call, &records, &owner)?;
        keys.extend(keys_with_ends(call, &records, &owner));
    }
    Ok(Answer::encrypted(&json!({ "accounts": keys }), None))
}

/// Lists the access keys of several users, or of all users with `all=true`. Temporary credentials are not
/// stored, so they are never listed.
pub(super) async fn list_of_many(call: &Call<'_>) -> MinioResult {
    if call.query("listType") == Some("sts-only") {
        return Err(NOT_IMPLEMENTED.with_message(SESSIONS));
    }
    let records = call.access.callers.records();
    let named = call.target.query_pairs().filter(|(name, _)| *name == "users");
    let mut owners = BTreeSet::new();
    for (_, name) in named {
        owners.extend(Owner::all_named(call, &records, name).await);
    }
    if call.query("all") == Some("true") {
        // `mc` falls back to listing the sender's own keys only if the error has exactly this message.
        let denied = |_| Code::AccessDenied.with_message("Access Denied.");
        call.check_admin(Action::ListServiceAccounts).map_err(denied)?;
        let account = call.account();
        let users = list_of_account::<User>(&records, account.as_str());
        owners = users.map(|(name, _)| Owner::User(name.to_owned())).chain([Owner::Root]).collect();
    } else if owners.is_empty() {
        owners.insert(sender(call)?);
    }
    let has_keys = call.query("listType") != Some("users-only");
    // A person who signs in through two clients of one OpenID issuer counts as two owners with the same name,
    // so keys are merged by name.
    let mut by_name: BTreeMap<String, Vec<KeyInfo>> = BTreeMap::new();
    for owner in owners {
        owner.check_read(call, Action::ListServiceAccounts)?;
        check_owner(call, &records, &owner)?;
        let keys = if has_keys { keys_of_owner(call, &records, &owner) } else { Vec::new() };
        by_name.entry(owner.name(call)).or_default().extend(keys);
        call.env.yield_if_needed().await;
    }
    let mut answer: BTreeMap<String, Value> = BTreeMap::new();
    for (name, keys) in by_name {
        answer.insert(name, json!({ "serviceAccounts": keys, "stsKeys": [] }));
        call.env.yield_if_needed().await;
    }
    Ok(Answer::encrypted(&terminal_escaping::names(call, &answer), None))
}

pub(super) async fn info(call: &Call<'_>) -> MinioResult {
    let (access_key, key) = requested_key(call)?;
    Owner::from_key(&key).check_read(call, Action::ListServiceAccounts)?;
    Ok(Answer::encrypted(&KeyInfo::with_policy_in_force(call, access_key, key), None))
}

/// Handles `info-access-key`, with which newer clients query an access key without knowing what kind of key
/// it is.
pub(super) async fn info_of_any(call: &Call<'_>) -> MinioResult {
    let (access_key, key) = requested_key(call)?;
    Owner::from_key(&key).check_read(call, Action::ListServiceAccounts)?;
    let owner = person::owner_of(&key).and_then(|id| get::<Person>(&call.access.callers.records(), id));
    let Value::Object(mut answer) = json!(KeyInfo::with_policy_in_force(call, access_key, key)) else {
        unreachable!("a structure becomes an object")
    };
    answer.insert("userType".to_owned(), "Service Account".into());
    let provider = match owner.map(|person| person.profile) {
        None => "builtin",
        Some(profile) if profile.dn().is_some() => {
            answer.insert(
                "ldapSpecificInfo".to_owned(),
                json!({ "username": terminal_escaping::text(call, &profile.subject) }),
            );
            "ldap"
        }
        Some(profile) => {
            let [name, id] =
                [&profile.provider, &profile.subject].map(|text| terminal_escaping::text(call, text));
            answer.insert(
                "openIDSpecificInfo".to_owned(),
                json!({ "configName": name, "userID": id, "userIDClaim": "sub" }),
            );
            "openid"
        }
    };
    answer.insert("userProvider".to_owned(), provider.into());
    Ok(Answer::encrypted(&answer, None))
}

/// Creates an access key. If `is_for_directory` is set, the target user is looked up in the LDAP directory,
/// even if a local user has the same name.
pub(super) async fn add(call: &Call<'_>, body: &mut RequestBody<'_>, is_for_directory: bool) -> MinioResult {
    let (text, body_key) = encrypted_body::read(call, body).await?;
    let new: NewKey = parse(&text)?;
    let given = |text: Option<String>| text.filter(|text| !text.is_empty());
    let call = &for_change(call).await?;
    let account = call.account();
    let records = call.access.callers.records();
    let name = given(new.target_user);
    let owner = match &name {
        Some(name) => Owner::named_or_sender(call, &records, name),
        None => sender(call)?,
    };
    let has_directory = ldap::directory(call);
    let recipient = match (name.as_deref(), &owner) {
        (_, Owner::Person(_)) => Some(Recipient::Sender),
        (Some(name), _) if is_for_directory && !is_name_of_person(call, name) => {
            has_directory?;
            Some(Recipient::InDirectory(name))
        }
        _ if is_for_directory => Some(Recipient::Sender),
        (Some(name), _) if has_directory.is_ok() && !owner.exists(call, &records) => {
            Some(Recipient::InDirectory(name))
        }
        _ => None,
    };
    match recipient {
        Some(recipient) => creation::authorize(call, recipient)?,
        None => {
            owner.check_change(call, Action::CreateServiceAccount)?;
            call.check_may_create_key(owner == Owner::Root)?;
            check_owner(call, &records, &owner)?;
        }
    }
    let is_disabled = new.status == Some(Status::Disabled);
    let new = NewAccessKey {
        access_key: given(new.access_key),
        secret_key: given(new.secret_key),
        policy: policy_text(call, new.policy.as_ref())?,
        expires_unix_ms: call
            .end_of_new_key(expiration(call, new.expiration.as_deref())?.filter(|end| *end > 0)),
        name: new.name.unwrap_or_default(),
        description: given(new.description).or(new.comment).unwrap_or_default(),
    };
    if let Some(access_key) = new.access_key.as_deref()
        && call.options.is_as_minio()
    {
        refuse_taken(call, &records, access_key, &owner)?;
    }
    let (access_key, secret_key) = if let Some(recipient) = recipient {
        let created = Box::pin(creation::create::<Refusal>(call, recipient, new.clone(), is_disabled)).await;
        let key = created.map_err(Refusal::about_user)?;
        (key.access_key, key.secret_key)
    } else {
        let created = change(call, |edit| {
            let (access_key, secret_key) = edit.create_key(account.as_str(), owner.user(), new.clone())?;
            if is_disabled {
                key_state::set_disabled(call, edit, &access_key, true)?;
            }
            Ok((access_key, secret_key))
        });
        created.await?
    };
    let mut credentials = json!({ "accessKey": access_key, "secretKey": secret_key });
    if let Some(end) = new.expires_unix_ms {
        credentials["expiration"] = time_text(end).into();
    }
    Ok(Answer::encrypted(&json!({ "credentials": credentials }), Some(body_key)))
}

/// Fails with one of MinIO's error messages if the access key already exists. Programs take the message
/// "already taken" to mean that the existing key is the key they wanted to add, so that message is used only
/// for a service account of the same owner.
fn refuse_taken(call: &Call<'_>, records: &Records, access_key: &str, owner: &Owner) -> MinioResult<()> {
    let Some(key) = get::<AccessKey>(records, access_key) else { return Ok(()) };
    let person = person::owner_of(&key).and_then(|id| get::<Person>(records, id));
    let is_of_named = person.zip(owner.user()).is_some_and(|(person, name)| person.profile.is_called(name));
    let is_of_owner =
        key.account == call.account().as_str() && (Owner::from_key(&key) == *owner || is_of_named);
    Err(KEY_NOT_ALLOWED.with_message(if is_of_owner && owner.user() != Some(access_key) {
        "the service account access key already taken"
    } else {
        "the service account access key is taken by another user"
    }))
}

pub(super) async fn update(call: &Call<'_>, body: &mut RequestBody<'_>) -> MinioResult {
    let (text, _) = encrypted_body::read(call, body).await?;
    let new: ChangedKey = parse(&text)?;
    let call = &for_change(call).await?;
    let (access_key, key) = requested_key(call)?;
    let owner = Owner::from_key(&key);
    owner.check_change(call, Action::UpdateServiceAccount)?;
    if new.new_policy.is_some() || new.new_secret_key.is_some() || new.new_expiration.is_some() {
        // Changing a key's policy, secret or expiration requires the permissions for creating a key.
        // Otherwise the sender could turn the key into one that the sender may not create.
        call.refuse_if_denied(Action::CreateServiceAccount)?;
        call.check_may_create_key(owner == Owner::Root)?;
        call.check_may_replace_secret_key()?;
        if let Owner::Person(_) = owner {
            creation::check_may_make(call)?;
        }
    }
    let status =
        new.new_status.as_deref().filter(|status| !status.is_empty()).map(Status::parse).transpose()?;
    let policy = policy_text(call, new.new_policy.as_ref())?;
    let changed = KeyChange {
        // An empty policy removes the key's own policy, so that the key inherits its user's permissions.
        policy: new.new_policy.is_some().then(|| policy.unwrap_or_default()),
        expires_unix_ms: expiration(call, new.new_expiration.as_deref())?,
        secret_key: new.new_secret_key.filter(|secret_key| !secret_key.is_empty()),
        name: new.new_name.filter(|name| !name.is_empty()),
        description: new.new_description.filter(|description| !description.is_empty()),
        ..KeyChange::default()
    };
    change(call, |edit| {
        edit.check_key_owner(access_key, &key)?;
        edit.change_key(access_key, changed.clone())?;
        match status {
            Some(status) => key_state::set_disabled(call, edit, access_key, status == Status::Disabled),
            None => Ok(()),
        }
    })
    .await?;
    Ok(Answer::NoContent)
}

pub(super) async fn remove(call: &Call<'_>) -> MinioResult {
    let (access_key, key) = requested_key(call)?;
    Owner::from_key(&key).check_change(call, Action::RemoveServiceAccount)?;
    change(call, |edit| {
        edit.check_key_owner(access_key, &key)?;
        key_state::remove(call, edit, access_key)
    })
    .await?;
    Ok(Answer::NoContent)
}

/// Returns the access key that the request names. A key that is named after its user is reported as missing,
/// because such a key is managed with `mc admin user` and is not a service account.
fn requested_key<'a>(call: &Call<'a>) -> MinioResult<(&'a str, AccessKey)> {
    let access_key = required(call, "accessKey")?;
    let account = call.account();
    let key = get::<AccessKey>(&call.access.callers.records(), access_key)
        .filter(|key| key.account == account.as_str() && Owner::from_key(key).user() != Some(access_key));
    // No detail is added to the standard message, because clients compare the whole text.
    Ok((access_key, key.ok_or_else(|| NO_SUCH_SERVICE_ACCOUNT.with_message(""))?))
}

fn sender(call: &Call<'_>) -> MinioResult<Owner> {
    let no_keys = || {
        INVALID_ARGUMENT.with_message("Temporary credentials have no service accounts. Name a user that `mc admin user add` has created.")
    };
    Owner::sender(call).ok_or_else(no_keys)
}

fn check_owner(call: &Call<'_>, records: &Records, owner: &Owner) -> Result<(), Refusal> {
    match owner.user() {
        Some(name) if !owner.exists(call, records) => Err(no_such_user(name)),
        _ => Ok(()),
    }
}

/// Returns a key's policy in its stored form, or `None` if no policy is given. Clients send the policy either
/// as a JSON object or as a string.
fn policy_text(call: &Call<'_>, policy: Option<&Value>) -> MinioResult<Option<String>> {
    let text = match policy {
        None | Some(Value::Null) => return Ok(None),
        Some(Value::String(text)) => text.clone(),
        Some(policy) => policy.to_string(),
    };
    // Terraform sends a blank policy for a key that has no policy.
    if text.is_empty() || minio::is_blank(&text) {
        return Ok(None);
    }
    Ok(Some(
        call.minio_policy_to_store(&text, PolicyKind::Session).map_err(ChangeError::Refused)?.into_owned(),
    ))
}

/// Parses a key's expiration time into Unix milliseconds. Returns `Some(0)` for the Unix epoch or an earlier
/// time, with which clients express that the key never expires.
fn expiration(call: &Call<'_>, text: Option<&str>) -> MinioResult<Option<u64>> {
    let Some(text) = text.filter(|text| !text.is_empty()) else { return Ok(None) };
    let invalid =
        || INVALID_ARGUMENT.with_message(format!("{text:?} is not a time such as 2030-01-31T00:00:00Z."));
    let end = u64::try_from(parse_iso8601_millis(text).ok_or_else(invalid)?).unwrap_or(0);
    if end > 0 && end <= call.context.unix_ms {
        return Err(INVALID_ARGUMENT.with_message("The expiration must be in the future."));
    }
    Ok(Some(end))
}
