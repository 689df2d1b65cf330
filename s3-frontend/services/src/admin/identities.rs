//! The part of the admin API that is about accounts, users, groups, policies and access keys.

use super::limits::{from_record, limit};
use super::people::creation::{self, Recipient};
use super::{
    AdminResult, Refused, access_check, definitions, key_state, missing, needs_free_name, people, read_json,
};
use crate::admin::identity_change::{ChangeError, change, with_newest_records};
use crate::admin::session_key::seal_session;
use crate::usage_reports;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use buckets_admin_api::{
    AccessQuestion, AccountInfo, AccountUsage, CreatedKey, GroupInfo, IF_ABSENT_PARAMETER, IdentityRequest,
    KeyInfo, LimitHolder, PolicyHolder, PolicyInfo, PublicAccessBlock, Quota, SessionCredentials, UserInfo,
};
use buckets_engine::api::AccountId;
use buckets_identity::person::{self, Person};
use buckets_identity::{
    AccessKey, Account, Caller, DEFAULT_ACCOUNT, Edit, Group, Holder, IdentityError, NewAccessKey,
    NewSession, Permissions, Problem, Records, Session, SessionPolicies, User, UserQuota, access_key_record,
    canonical_id, check_access_key, get, get_of_account, keys_of, list, list_of_account, policies, user_arn,
};
use buckets_policy::{Action, PolicyKind};
use buckets_s3_core::protocol::json::to_json;
use buckets_s3_core::protocol::limits::SMALL_XML_BYTES_MAX;
use buckets_s3_core::protocol::s3::error::Code;
use buckets_s3_core::server::access::usage::QuotaHolder;
use buckets_s3_core::server::call::Call;
use buckets_s3_core::server::request_body::RequestBody;
use ring::digest::{SHA256, digest};
use std::collections::{BTreeMap, BTreeSet};

/// The lifetime of the temporary credentials with which root acts as the root user of another account.
const ROOT_SESSION_SECONDS: u32 = 3600;

/// Serves an identity request and logs any change that it makes. Returns the JSON of the response, or `None`
/// for status 204.
pub(super) async fn answer(call: &Call<'_>, body: &mut RequestBody<'_>) -> AdminResult<Option<Vec<u8>>> {
    let request: IdentityRequest = read_json(body, SMALL_XML_BYTES_MAX).await?;
    if needs_free_name(call)
        && !matches!(request, IdentityRequest::AddToGroup { .. } | IdentityRequest::PutPolicy { .. })
    {
        let message = format!("Only addToGroup and putPolicy accept {IF_ABSENT_PARAMETER}.");
        return Err(Code::InvalidRequest.with_message(message).into());
    }
    answer_request(call, request).await
}

pub(super) async fn answer_request(
    call: &Call<'_>,
    request: IdentityRequest,
) -> AdminResult<Option<Vec<u8>>> {
    let client = call.context.client.map(tracing::field::display);
    let change = change_for_log(&request);
    match &change {
        Some(change) => call.note_details(|| change.clone()),
        None => call.notes.only_reads.set(Some(true)),
    }
    // Reload the caller, who may have lost the permission while the body arrived.
    let newest = if change.is_some() && !matches!(request, IdentityRequest::AssumeRoot { .. }) {
        with_newest_records::<Refused>(call).await?
    } else {
        call.with_newest_caller()?
    };
    let answer = serve(&newest, request).await?;
    if let Some(change) = change {
        tracing::info!(by = call.caller_name(), client, %change, "identities were changed");
    }
    Ok(answer)
}

async fn serve(call: &Call<'_>, request: IdentityRequest) -> AdminResult<Option<Vec<u8>>> {
    let action = action_of(&request);
    let records = call.access.callers.records();
    match request {
        // For a bucket's limits, `limit` checks the permission on that bucket later.
        IdentityRequest::Limit { of: LimitHolder::Bucket(_), account: None, .. } => {}
        _ if is_about_own_keys(call, &records, &request) => call.refuse_if_denied(action)?,
        _ => call.check_admin(action)?,
    }
    let account = match account_of(&request) {
        Some(named) => {
            let found = buckets_identity::find_account(&records, named);
            let found = found.and_then(|id| AccountId::parse(&id));
            // Check the permission first, so that the error for an unknown account does not reveal which
            // accounts exist.
            if found != Some(call.account()) {
                call.check_deployment_admin()?;
            }
            found.ok_or_else(|| missing(format!("There is no account {named}.")))?
        }
        None => call.account(),
    };
    call.check_admin_in(account.as_str(), action)?;
    let account = account.as_str();
    let root = call.options.root_key.load().access_key.clone();
    let is_free =
        |key: &str| check_access_key(key).is_ok() && key != root && get::<AccessKey>(&records, key).is_none();
    let first_key = |access_key: Option<&str>, secret_key: Option<String>| NewAccessKey {
        // A user's first access key is named after the user only in the default account. Access keys must be
        // unique across all accounts, whereas different accounts may have users with the same name.
        access_key: if account == DEFAULT_ACCOUNT { access_key.map(str::to_owned) } else { None },
        secret_key,
        expires_unix_ms: call.end_of_new_key(None),
        ..NewAccessKey::default()
    };
    match request {
        IdentityRequest::ListAccounts {} => {
            call.check_deployment_admin()?;
            return Ok(Some(to_json(&accounts(call, action, &records).await?)));
        }
        IdentityRequest::AddAccount { name, id } => {
            call.check_deployment_admin()?;
            call.refuse_if_denied(Action::CreateServiceAccount)?;
            call.check_may_create_key(false)?;
            if id.is_some() && !call.caller.as_deref().is_some_and(Caller::is_unlimited_root) {
                let message =
                    "Only a root user can choose the id of an account: policies may trust it already.";
                return Err(Code::AccessDenied.with_message(message).into());
            }
            let created = change(call, |edit| {
                let id = edit.create_account(&name, id.as_deref())?;
                let new =
                    NewAccessKey { expires_unix_ms: call.end_of_new_key(None), ..NewAccessKey::default() };
                new_key(edit, &id, None, new)
            });
            return Ok(Some(to_json(&created.await?)));
        }
        IdentityRequest::AssumeRoot { .. } => {
            return Ok(Some(to_json(&assume_root(call, account).await?)));
        }
        IdentityRequest::RemoveAccount { .. } => {
            call.check_deployment_admin()?;
            let buckets = call.store.buckets().await.map_err(Refused::from)?;
            let left = buckets.iter().filter(|bucket| bucket.owner.as_str() == account).count();
            if left > 0 {
                return Err(conflict(format!("The account still has buckets ({left}).")));
            }
            change(call, |edit| edit.delete_account(account)).await?;
        }
        IdentityRequest::SetAccountQuota { bytes, objects, .. } => {
            call.check_deployment_admin()?;
            let set = |account: &mut Account| (account.quota_bytes, account.quota_objects) = (bytes, objects);
            change(call, |edit| edit.change_account(account, set)).await?;
        }
        IdentityRequest::BlockPublicAccess { block, .. } => {
            // A caller who is denied the AWS action for this setting must not be able to change it through
            // the admin API.
            call.refuse_if_denied_in(account, Action::PutAccountPublicAccessBlock)?;
            let block = (block != PublicAccessBlock::default()).then(|| block_to_record(block));
            change(call, |edit| edit.change_account(account, |account| account.public_access_block = block))
                .await?;
        }
        IdentityRequest::ListUsers { .. } => return Ok(Some(to_json(&users(&records, account)))),
        IdentityRequest::ListUserUsages { .. } => {
            let usages =
                usage_reports::user_usages(&call.store, &records, account).await.map_err(Refused::from)?;
            return Ok(Some(to_json(&usages)));
        }
        IdentityRequest::SetUserQuota { name, quota: Quota { bytes, objects }, .. } => {
            change(call, |edit| edit.set_user_quota(account, &name, UserQuota { bytes, objects })).await?;
        }
        IdentityRequest::AddUser { name, secret_key, policies, groups, .. } => {
            call.check_may_create_key(false)?;
            if !policies.is_empty() {
                call.check_admin(Action::AttachUserOrGroupPolicy)?;
                call.check_admin_in(account, Action::AttachUserOrGroupPolicy)?;
            }
            if !groups.is_empty() {
                call.check_admin(Action::AddUserToGroup)?;
                call.check_admin_in(account, Action::AddUserToGroup)?;
            }
            let created = change(call, |edit| {
                let name = name.clone().unwrap_or_else(|| edit.random_name());
                edit.create_user(account, &name, "/", Default::default())?;
                for policy in &policies {
                    edit.attach_policy(account, Holder::User(&name), policy)?;
                }
                for group in &groups {
                    edit.add_to_group(account, &name, group)?;
                }
                new_key(edit, account, Some(&name), first_key(Some(&name), secret_key.clone()))
            });
            return Ok(Some(to_json(&created.await?)));
        }
        IdentityRequest::RemoveUser { name, .. } => {
            change(call, |edit| edit.delete_user(account, &name)).await?;
        }
        IdentityRequest::EnableUser { name, is_enabled, .. } => {
            change(call, |edit| edit.set_user_disabled(account, &name, !is_enabled)).await?;
        }
        IdentityRequest::ListKeys { user, .. } => {
            if let Some(name) = &user
                && get_of_account::<User>(&records, account, name).is_none()
            {
                return Err(missing(format!("There is no user {name}.")));
            }
            return Ok(Some(to_json(&keys(call, &records, account, user.as_deref()).await)));
        }
        IdentityRequest::AddKey {
            user: None,
            access_key,
            secret_key,
            policy,
            expires_unix_ms,
            description,
            ..
        } if account == DEFAULT_ACCOUNT && people::sender(call).is_some() => {
            let stored = policy.as_deref().map(|text| call.policy_to_store(text, PolicyKind::Session));
            let policy = stored.transpose().map_err(ChangeError::Refused)?.map(Into::into);
            let new = NewAccessKey {
                access_key,
                secret_key,
                policy,
                expires_unix_ms,
                name: String::new(),
                description,
            };
            let created = creation::create::<Refused>(call, Recipient::Sender, new, false);
            return Ok(Some(to_json(&Box::pin(created).await?)));
        }
        IdentityRequest::AddKey {
            user,
            access_key,
            secret_key,
            policy,
            expires_unix_ms,
            description,
            ..
        } => {
            let own = call.caller.as_ref().and_then(|caller| caller.own_user().map(str::to_owned));
            let user = user.or(if account == call.account().as_str() { own } else { None });
            call.check_may_create_key(user.is_none())?;
            let created = change(call, |edit| {
                if call.header(buckets_admin_api::KEEP_INEFFECTIVE_HEADER) == Some("true") {
                    edit.keep_ineffective();
                }
                let new = NewAccessKey {
                    access_key: access_key.clone(),
                    secret_key: secret_key.clone(),
                    policy: policy
                        .as_deref()
                        .map(|text| call.policy_to_store(text, PolicyKind::Session))
                        .transpose()?
                        .map(Into::into),
                    expires_unix_ms: call.end_of_new_key(expires_unix_ms),
                    name: String::new(),
                    description: description.clone(),
                };
                new_key(edit, account, user.as_deref(), new)
            });
            return Ok(Some(to_json(&created.await?)));
        }
        IdentityRequest::RemoveKey { access_key } => {
            let key = check_key(call, action, &records, &access_key)?;
            change(call, |edit| {
                edit.check_key_owner(&access_key, &key)?;
                key_state::remove(call, edit, &access_key)
            })
            .await?;
        }
        IdentityRequest::EnableKey { access_key, is_enabled } => {
            let key = check_key(call, action, &records, &access_key)?;
            change(call, |edit| {
                edit.check_key_owner(&access_key, &key)?;
                key_state::set_disabled(call, edit, &access_key, !is_enabled)
            })
            .await?;
        }
        IdentityRequest::CompareSecret { access_key, secret_key } => {
            let key = check_key(call, action, &records, &access_key)?;
            let sealed = STANDARD.decode(key.sealed_secret).unwrap_or_default();
            let stored = call.store.decrypt_secret(&access_key, &sealed);
            // Compare digests instead of the secrets, so that the timing of the comparison reveals nothing
            // about the secret.
            let hash = |text: &str| digest(&SHA256, text.as_bytes());
            let is_same = stored.is_some_and(|stored| hash(&stored).as_ref() == hash(&secret_key).as_ref());
            return Ok(Some(to_json(&is_same)));
        }
        IdentityRequest::ListGroups { .. } => return Ok(Some(to_json(&groups(&records, account)))),
        IdentityRequest::AddToGroup { group, users, .. } => {
            change(call, |edit| {
                match edit.create_group(account, &group, "/") {
                    Err(IdentityError { problem: Problem::EntityAlreadyExists, .. })
                        if !needs_free_name(call) => {}
                    created => drop(created?),
                }
                users.iter().try_for_each(|user| edit.add_to_group(account, user, &group))
            })
            .await?;
        }
        IdentityRequest::RemoveFromGroup { group, users, .. } => {
            change(call, |edit| {
                users.iter().try_for_each(|user| edit.remove_from_group(account, user, &group))
            })
            .await?;
        }
        IdentityRequest::RemoveGroup { group, .. } => {
            change(call, |edit| edit.delete_group(account, &group)).await?;
        }
        IdentityRequest::EnableGroup { group, .. } => {
            change(call, |edit| edit.set_group_disabled(account, &group, false)).await?;
        }
        IdentityRequest::RemoveRole { name, .. } => {
            change(call, |edit| edit.delete_role(account, &name)).await?;
        }
        IdentityRequest::ListPolicies { .. } => {
            let all = policies(&records, account).into_iter().map(|(name, policy)| PolicyInfo {
                name,
                is_builtin: policy.id.is_empty(),
                attachments: policy.uses(),
                text: call.policy_as_written(&policy.text, PolicyKind::Identity),
            });
            return Ok(Some(to_json(&all.collect::<Vec<_>>())));
        }
        IdentityRequest::PutPolicy { name, text, .. } => {
            change(call, |edit| {
                let text = call.policy_to_store(&text, PolicyKind::Identity)?;
                if needs_free_name(call) {
                    edit.create_policy(account, &name, "/", &text, "", BTreeMap::new()).map(drop)
                } else {
                    edit.put_policy(account, &name, &text)
                }
            })
            .await?;
        }
        IdentityRequest::RemovePolicy { name, .. } => {
            change(call, |edit| edit.delete_policy(account, &name)).await?;
        }
        IdentityRequest::AttachPolicy { name, to, is_attached, .. } => {
            let holder = match &to {
                PolicyHolder::User(user) => Holder::User(user),
                PolicyHolder::Group(group) => Holder::Group(group),
            };
            change(call, |edit| {
                if is_attached {
                    edit.attach_policy(account, holder, &name)
                } else {
                    // Listings show inline policies alongside managed ones, so detaching a name removes a
                    // policy of either kind.
                    let is_detached = edit.detach_policy(account, holder, &name);
                    edit.delete_inline_policy(account, holder, &name).or(is_detached)
                }
            })
            .await?;
        }
        IdentityRequest::Export { .. } => {
            return Ok(Some(to_json(&definitions::export(&records, account))));
        }
        IdentityRequest::Define { name, definition, .. } => {
            call.refuse_if_denied_in(account, Action::CreateServiceAccount)?;
            call.check_may_create_key(false)?;
            let defined = change(call, |edit| {
                if definitions::define(edit, account, &name, &definition)? {
                    new_key(
                        edit,
                        account,
                        Some(&name),
                        first_key(Some(&*name).filter(|name| is_free(name)), None),
                    )
                    .map(Some)
                } else {
                    Ok(None)
                }
            });
            return Ok(Some(to_json(&defined.await?)));
        }
        IdentityRequest::CreateUser { name, definition, .. } => {
            call.refuse_if_denied_in(account, Action::CreateServiceAccount)?;
            call.check_may_create_key(false)?;
            change(call, |edit| definitions::create_user(edit, account, &name, &definition)).await?;
        }
        IdentityRequest::Limit { of, limits, .. } => {
            return Ok(Some(to_json(&limit(call, action, account, &of, limits).await?)));
        }
        IdentityRequest::Simulate(question) => {
            return Ok(Some(to_json(&access_check::simulate(call, account, &question).await?)));
        }
        IdentityRequest::Check(question) => {
            return Ok(Some(to_json(&access_check::check(call, account, &question).await?)));
        }
    }
    Ok(None)
}

/// Whether a user of an identity provider is managing their own access keys. No policy has to allow such a
/// request, but an explicit `Deny` still applies.
fn is_about_own_keys(call: &Call<'_>, records: &Records, request: &IdentityRequest) -> bool {
    match request {
        IdentityRequest::AddKey { account: None, user: None, .. } => people::sender(call).is_some(),
        IdentityRequest::ListKeys { account: None, user: None } => {
            people::sender(call).is_some_and(|id| people::is_sender_without_limits(call, &id))
        }
        IdentityRequest::RemoveKey { access_key } | IdentityRequest::EnableKey { access_key, .. } => {
            get(records, access_key).is_some_and(|key| people::is_own(call, &key))
        }
        _ => false,
    }
}

fn new_key(
    edit: &mut Edit<'_>,
    account: &str,
    user: Option<&str>,
    new: NewAccessKey,
) -> Result<CreatedKey, IdentityError> {
    let (access_key, secret_key) = edit.create_key(account, user, new)?;
    Ok(CreatedKey { account: account.to_owned(), user: user.map(str::to_owned), access_key, secret_key })
}

/// Returns the request as it is logged, without secret keys. Returns `None` for a request that only reads.
fn change_for_log(request: &IdentityRequest) -> Option<serde_json::Value> {
    let is_reading = matches!(
        request,
        IdentityRequest::ListAccounts {}
            | IdentityRequest::ListUsers { .. }
            | IdentityRequest::ListUserUsages { .. }
            | IdentityRequest::ListKeys { .. }
            | IdentityRequest::CompareSecret { .. }
            | IdentityRequest::ListGroups { .. }
            | IdentityRequest::ListPolicies { .. }
            | IdentityRequest::Limit { limits: None, .. }
            | IdentityRequest::Export { .. }
            | IdentityRequest::Simulate(_)
            | IdentityRequest::Check(_)
    );
    if is_reading {
        return None;
    }
    let mut json = serde_json::to_value(request).ok()?;
    for fields in json.as_object_mut()?.values_mut() {
        fields.as_object_mut()?.remove("secretKey");
    }
    Some(json)
}

/// Returns the action that a request needs permission for. Most of these actions have the names that MinIO
/// uses for `mc admin`.
fn action_of(request: &IdentityRequest) -> Action {
    match request {
        IdentityRequest::ListAccounts {}
        | IdentityRequest::AddAccount { .. }
        | IdentityRequest::RemoveAccount { .. }
        | IdentityRequest::SetAccountQuota { .. }
        | IdentityRequest::BlockPublicAccess { .. } => Action::ConfigUpdate,
        IdentityRequest::AssumeRoot { .. } => Action::AssumeRoot,
        IdentityRequest::ListUsers { .. } => Action::ListUsers,
        IdentityRequest::ListUserUsages { .. } => Action::DataUsageInfo,
        IdentityRequest::Limit { limits: None, .. } => Action::ListUsers,
        IdentityRequest::AddUser { .. }
        | IdentityRequest::SetUserQuota { .. }
        | IdentityRequest::Limit { of: LimitHolder::User(_), .. } => Action::CreateUser,
        IdentityRequest::Limit { .. } => Action::ConfigUpdate,
        IdentityRequest::RemoveUser { .. } => Action::DeleteUser,
        IdentityRequest::EnableUser { is_enabled: true, .. } => Action::EnableUser,
        IdentityRequest::EnableUser { .. } => Action::DisableUser,
        IdentityRequest::ListKeys { .. } => Action::ListServiceAccounts,
        IdentityRequest::AddKey { .. } => Action::CreateServiceAccount,
        IdentityRequest::RemoveKey { .. } => Action::RemoveServiceAccount,
        IdentityRequest::EnableKey { .. } => Action::UpdateServiceAccount,
        IdentityRequest::ListGroups { .. } => Action::ListGroups,
        IdentityRequest::AddToGroup { .. } => Action::AddUserToGroup,
        IdentityRequest::RemoveFromGroup { .. } | IdentityRequest::RemoveGroup { .. } => {
            Action::RemoveUserFromGroup
        }
        IdentityRequest::EnableGroup { .. } => Action::EnableGroup,
        IdentityRequest::ListPolicies { .. } => Action::ListUserPolicies,
        IdentityRequest::PutPolicy { .. } => Action::CreatePolicy,
        IdentityRequest::RemovePolicy { .. } => Action::DeletePolicy,
        IdentityRequest::AttachPolicy { .. } => Action::AttachUserOrGroupPolicy,
        IdentityRequest::Export { .. } => Action::ExportIAM,
        IdentityRequest::Define { .. }
        | IdentityRequest::RemoveRole { .. }
        | IdentityRequest::CompareSecret { .. }
        | IdentityRequest::CreateUser { .. } => Action::ImportIAM,
        IdentityRequest::Simulate(_) | IdentityRequest::Check(_) => Action::GetPolicy,
    }
}

fn account_of(request: &IdentityRequest) -> Option<&str> {
    match request {
        IdentityRequest::RemoveAccount { account }
        | IdentityRequest::AssumeRoot { account }
        | IdentityRequest::SetAccountQuota { account, .. }
        | IdentityRequest::Limit { of: LimitHolder::Account(account), .. } => Some(account),
        IdentityRequest::BlockPublicAccess { account, .. }
        | IdentityRequest::ListUsers { account }
        | IdentityRequest::ListUserUsages { account }
        | IdentityRequest::SetUserQuota { account, .. }
        | IdentityRequest::AddUser { account, .. }
        | IdentityRequest::RemoveUser { account, .. }
        | IdentityRequest::EnableUser { account, .. }
        | IdentityRequest::ListKeys { account, .. }
        | IdentityRequest::AddKey { account, .. }
        | IdentityRequest::ListGroups { account }
        | IdentityRequest::AddToGroup { account, .. }
        | IdentityRequest::RemoveFromGroup { account, .. }
        | IdentityRequest::RemoveGroup { account, .. }
        | IdentityRequest::EnableGroup { account, .. }
        | IdentityRequest::RemoveRole { account, .. }
        | IdentityRequest::ListPolicies { account }
        | IdentityRequest::PutPolicy { account, .. }
        | IdentityRequest::RemovePolicy { account, .. }
        | IdentityRequest::AttachPolicy { account, .. }
        | IdentityRequest::Limit { account, .. }
        | IdentityRequest::Export { account }
        | IdentityRequest::Define { account, .. }
        | IdentityRequest::CreateUser { account, .. }
        | IdentityRequest::Simulate(AccessQuestion { account, .. })
        | IdentityRequest::Check(AccessQuestion { account, .. }) => account.as_deref(),
        IdentityRequest::ListAccounts {}
        | IdentityRequest::AddAccount { .. }
        | IdentityRequest::RemoveKey { .. }
        | IdentityRequest::CompareSecret { .. }
        | IdentityRequest::EnableKey { .. } => None,
    }
}

/// Looks up an access key, which requests name without its account, and checks that the caller may manage it.
/// As at MinIO, only a root user may manage the keys of a root user, because such a key allows everything.
fn check_key(call: &Call<'_>, action: Action, records: &Records, access_key: &str) -> AdminResult<AccessKey> {
    let key = get::<AccessKey>(records, access_key);
    let key = key.ok_or_else(|| missing(format!("There is no access key {access_key}.")))?;
    call.check_admin_in(&key.account, action)?;
    let is_root = call.caller.as_deref().is_some_and(Caller::is_unlimited_root);
    if key.user.is_none() && !is_root {
        let message = "Only a root user can change the access keys of a root user.";
        return Err(Code::AccessDenied.with_message(message).into());
    }
    Ok(key)
}

/// Creates temporary credentials for the root user of `account`. They become invalid together with the
/// caller's own access key.
async fn assume_root(call: &Call<'_>, account: &str) -> AdminResult<SessionCredentials> {
    let random = || call.env.random_u64();
    let root = call.caller.as_deref().filter(|caller| caller.is_unlimited_root());
    let session = root.and_then(|root| {
        let new = NewSession::OfRoot { account };
        let policies = SessionPolicies::default();
        root.start_session(new, policies, call.context.unix_ms, ROOT_SESSION_SECONDS, &random)
    });
    let message = "Only a root user can act as the root user of another account.";
    let session = session.ok_or_else(|| Code::AccessDenied.with_message(message))?;
    let session_token = seal_session(call, &session, &[]).await?;
    let Session { access_key, secret_key, .. } = session;
    Ok(SessionCredentials { access_key, secret_key, session_token })
}

fn conflict(message: String) -> Refused {
    ChangeError::Refused(IdentityError { problem: Problem::DeleteConflict, message }).into()
}

/// Lists the accounts in which the caller may perform `action`.
async fn accounts(call: &Call<'_>, action: Action, records: &Records) -> AdminResult<Vec<AccountInfo>> {
    let buckets = call.store.buckets().await.map_err(Refused::from)?;
    let mut all: Vec<_> = list::<Account>(records).map(|(id, account)| (id.to_owned(), account)).collect();
    if !all.iter().any(|(id, _)| id == DEFAULT_ACCOUNT) {
        let account = Account { name: "default".to_owned(), ..Account::default() };
        all.insert(0, (DEFAULT_ACCOUNT.to_owned(), account));
    }
    all.retain(|(id, _)| call.is_admin_in(id, action));
    let usages = call.store.usage_of_all().await.ok();
    let counted = match &usages {
        Some(usages) => {
            let used =
                buckets.iter().map(|one| (one.clone(), usages.get(&one.id).copied().unwrap_or_default()));
            usage_reports::count_under_quota(&call.store, &call.access, &used.collect::<Vec<_>>()).await
        }
        None => None,
    };
    let usage_of = |account: &str| {
        let usages = usages.as_ref()?;
        let owned = buckets.iter().filter(|bucket| bucket.owner.as_str() == account);
        let mut sum = AccountUsage::default();
        for usage in owned.filter_map(|bucket| usages.get(&bucket.id)) {
            sum.objects += usage.objects;
            sum.noncurrent_versions += usage.noncurrent_versions;
            sum.bytes += usage.bytes;
        }
        Some(sum)
    };
    let quota_usage_of = |id: &str, account: &Account| {
        account.quota_bytes.or(account.quota_objects)?;
        Some(counted.as_ref()?.of_holder(QuotaHolder::Account(AccountId::parse(id)?)))
    };
    let info = all.into_iter().map(|(id, account)| AccountInfo {
        quota_usage: quota_usage_of(&id, &account),
        usage: usage_of(&id),
        canonical_id: canonical_id(&id),
        users: list_of_account::<User>(records, &id).count(),
        buckets: buckets.iter().filter(|bucket| bucket.owner.as_str() == id).count(),
        public_access_block: block_from_record(account.public_access_block.unwrap_or_default()),
        limits: from_record(account.limits),
        quota_bytes: account.quota_bytes,
        quota_objects: account.quota_objects,
        name: account.name,
        id,
    });
    Ok(info.collect())
}

/// Converts a public access block from the admin API's type to the stored type.
fn block_to_record(block: PublicAccessBlock) -> buckets_identity::PublicAccessBlock {
    buckets_identity::PublicAccessBlock {
        block_public_acls: block.block_public_acls,
        ignore_public_acls: block.ignore_public_acls,
        block_public_policy: block.block_public_policy,
        restrict_public_buckets: block.restrict_public_buckets,
    }
}

/// Converts a public access block from the stored type to the admin API's type.
fn block_from_record(block: buckets_identity::PublicAccessBlock) -> PublicAccessBlock {
    PublicAccessBlock {
        block_public_acls: block.block_public_acls,
        ignore_public_acls: block.ignore_public_acls,
        block_public_policy: block.block_public_policy,
        restrict_public_buckets: block.restrict_public_buckets,
    }
}

fn users(records: &Records, account: &str) -> Vec<UserInfo> {
    let info = list_of_account::<User>(records, account).map(|(name, user)| UserInfo {
        name: name.to_owned(),
        arn: user_arn(account, &user.path, name),
        created_unix_ms: user.created_unix_ms,
        is_enabled: !user.is_disabled,
        quota: usage_reports::of_user(records, account, &user),
        policies: policy_names(&user.permissions),
        groups: user.groups.into_iter().collect(),
        access_keys: user.keys.into_iter().collect(),
        limits: from_record(user.limits),
    });
    info.collect()
}

/// Returns the names of the attached managed policies and of the inline policies.
fn policy_names(permissions: &Permissions) -> Vec<String> {
    let names: BTreeSet<&String> = permissions.attached.iter().chain(permissions.inline.keys()).collect();
    names.into_iter().cloned().collect()
}

/// Lists the access keys of `user`, or all keys of the account. Users of an identity provider who are not
/// administrators get only their own keys.
async fn keys(call: &Call<'_>, records: &Records, account: &str, user: Option<&str>) -> Vec<KeyInfo> {
    let mut found = match user {
        Some(_) => keys_of(records, account, user),
        None if call.check_admin(Action::ListServiceAccounts).is_err() => {
            let own = people::sender(call).and_then(|id| get::<Person>(records, &id));
            own.map(|person| person.access_keys(records)).unwrap_or_default()
        }
        None => {
            let of_providers =
                if account == DEFAULT_ACCOUNT { people::with_keys(call, records).await } else { Vec::new() };
            let users = list_of_account::<User>(records, account).map(|(name, _)| Some(name));
            let of_users = users.chain([None]).flat_map(|user| keys_of(records, account, user));
            of_users.chain(of_providers.iter().flat_map(|person| person.access_keys(records))).collect()
        }
    };
    found.sort_by(|(a, _), (b, _)| a.cmp(b));
    key_infos(call, records, found).await
}

pub(super) async fn key_infos(
    call: &Call<'_>,
    records: &Records,
    found: Vec<(String, AccessKey)>,
) -> Vec<KeyInfo> {
    let names: Vec<String> = found.iter().map(|(access_key, _)| access_key_record(access_key)).collect();
    // Errors are ignored, because the keys can be listed even while the root group has no leader.
    let last_uses = call.store.last_uses(&names).await.unwrap_or_default();
    let last_uses = last_uses.into_iter().chain(std::iter::repeat(None));
    let level = call.store.topology().level;
    let is_expired = |key: &AccessKey| {
        let owner = person::owner_of(key).and_then(|id| get::<Person>(records, id));
        let lapses_unix_ms = owner.and_then(|owner| owner.lapses_unix_ms(records, level));
        [key.expires_unix_ms, lapses_unix_ms].into_iter().flatten().any(|end| end <= call.context.unix_ms)
    };
    let is_user_disabled = |key: &AccessKey| {
        let user =
            key.user.as_ref().and_then(|(name, _)| get_of_account::<User>(records, &key.account, name));
        user.is_some_and(|user| user.is_disabled)
    };
    let info = found.into_iter().zip(last_uses).map(|((access_key, key), last_used_unix_ms)| KeyInfo {
        access_key,
        user: person::name_of_owner(records, &key),
        created_unix_ms: key.created_unix_ms,
        last_used_unix_ms,
        expires_unix_ms: key.expires_unix_ms,
        is_expired: is_expired(&key),
        is_enabled: !key.is_disabled,
        is_user_disabled: is_user_disabled(&key),
        policy: key.policy.map(|text| call.policy_as_written(&text, PolicyKind::Session)),
        description: key.description,
    });
    info.collect()
}

fn groups(records: &Records, account: &str) -> Vec<GroupInfo> {
    let mut users = BTreeMap::<String, Vec<String>>::new();
    for (name, user) in list_of_account::<User>(records, account) {
        for group in user.groups {
            users.entry(group).or_default().push(name.to_owned());
        }
    }
    let info = list_of_account::<Group>(records, account).map(|(name, group)| GroupInfo {
        name: name.to_owned(),
        users: users.remove(name).unwrap_or_default(),
        policies: policy_names(&group.permissions),
        is_enabled: !group.is_disabled,
    });
    info.collect()
}
