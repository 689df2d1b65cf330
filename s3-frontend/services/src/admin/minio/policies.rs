//! MinIO's admin requests for managed policies and their attachments to users and groups.

use super::answer::{
    Answer, INVALID_ARGUMENT, MinioResult, NO_SUCH_GROUP, NO_SUCH_POLICY, NO_SUCH_USER, POLICY_IN_USE,
    POLICY_UNCHANGED, coded, parse,
};
use super::for_change;
use super::terminal_escaping;
use super::users::required;
use super::{audit, encrypted_body};
use crate::admin::identity_change::change;
use buckets_identity::{
    Group, Holder, Permissions, Policy, Problem, Records, User, get_of_account, list_of_account,
    managed_policy, policies,
};
use buckets_policy::{Action, PolicyKind};
use buckets_s3_core::protocol::date::iso8601_millis;
use buckets_s3_core::protocol::limits::SMALL_XML_BYTES_MAX;
use buckets_s3_core::protocol::s3::error::Code;
use buckets_s3_core::server::call::Call;
use buckets_s3_core::server::request_body::RequestBody;
use serde::Deserialize;
use serde_json::{Map, Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The body of a request that attaches policies to a user or group, or detaches them.
#[derive(Deserialize)]
pub(super) struct Association {
    pub(super) policies: Vec<String>,
    #[serde(default)]
    pub(super) user: String,
    #[serde(default)]
    pub(super) group: String,
}

/// Lists all policy documents, keyed by name. Documents that this release cannot parse are omitted.
pub(super) async fn list(call: &Call<'_>) -> MinioResult {
    call.check_admin(Action::ListUserPolicies)?;
    let records = call.access.callers.records();
    let mut documents = Map::new();
    for (name, policy) in policies(&records, call.account().as_str()) {
        let document = serde_json::from_str(&call.policy_to_show(&policy.text, PolicyKind::Identity));
        documents.extend(document.ok().map(|document| (terminal_escaping::text(call, &name), document)));
        call.env.yield_if_needed().await;
    }
    Ok(Answer::json(&documents))
}

/// Returns a policy's document. With `v=2`, the response also includes when the policy was created and last
/// changed.
pub(super) fn info(call: &Call<'_>) -> MinioResult {
    call.check_admin(Action::GetPolicy)?;
    let records = call.access.callers.records();
    let name = required(call, "name")?;
    let policy =
        managed_policy(&records, call.account().as_str(), name).ok_or_else(|| no_such_policy(name))?;
    let text = call.policy_to_show(&policy.text, PolicyKind::Identity);
    if call.query("v") != Some("2") {
        return Ok(Answer::Json(terminal_escaping::policy(call, text).into_bytes()));
    }
    let document: Value = parse(text.as_bytes())?;
    let mut info = json!({ "PolicyName": name, "Policy": document });
    if !policy.id.is_empty() {
        info["CreateDate"] = time_text(policy.created_unix_ms).into();
        info["UpdateDate"] = time_text(policy.updated_unix_ms).into();
    }
    Ok(Answer::Json(terminal_escaping::policy(call, info.to_string()).into_bytes()))
}

pub(super) fn time_text(unix_ms: u64) -> String {
    iso8601_millis(unix_ms).as_str().to_owned()
}

pub(super) async fn put(call: &Call<'_>, body: &mut RequestBody<'_>) -> MinioResult {
    let document = body.read_document(SMALL_XML_BYTES_MAX).await?;
    audit::note(call, &document);
    let call = &for_change(call).await?;
    call.check_admin(Action::CreatePolicy)?;
    let account = call.account();
    let name = required(call, "name")?;
    let text =
        std::str::from_utf8(&document).map_err(|_| Code::MalformedPolicy.with_message("It is not UTF-8."))?;
    change(call, |edit| {
        edit.put_policy(account.as_str(), name, &call.minio_policy_to_store(text, PolicyKind::Identity)?)
    })
    .await?;
    Ok(Answer::Done)
}

pub(super) async fn remove(call: &Call<'_>) -> MinioResult {
    call.check_admin(Action::DeletePolicy)?;
    let account = call.account();
    let name = required(call, "name")?;
    let records = call.access.callers.records();
    match check_exists(&records, account.as_str(), [name]) {
        Err(_) if call.options.is_as_minio() => return Ok(Answer::Done),
        exists => exists?,
    }
    let removed = change(call, |edit| edit.delete_policy(account.as_str(), name)).await;
    removed.map_err(coded(Problem::DeleteConflict, POLICY_IN_USE))?;
    Ok(Answer::Done)
}

/// Attaches or detaches policies. Policies that are already in the requested state are skipped, and the
/// request fails if nothing would change.
pub(super) async fn associate(call: &Call<'_>, body: &mut RequestBody<'_>, is_attach: bool) -> MinioResult {
    let (text, key) = encrypted_body::read(call, body).await?;
    let call = &for_change(call).await?;
    call.check_admin(Action::AttachUserOrGroupPolicy)?;
    let Association { policies, user, group } = parse(&text)?;
    let holder = match (user.as_str(), group.as_str()) {
        (user, "") if !user.is_empty() => Holder::User(user),
        ("", group) if !group.is_empty() => Holder::Group(group),
        _ => return Err(INVALID_ARGUMENT.with_message("Name either a user or a group.")),
    };
    let account = call.account();
    let records = call.access.callers.records();
    let account = account.as_str();
    if is_attach {
        check_exists(&records, account, policies.iter().map(String::as_str))?;
    }
    let has = attached(&records, account, holder)?;
    let changed: BTreeSet<String> =
        policies.into_iter().filter(|policy| has.contains(policy) != is_attach).collect();
    if changed.is_empty() {
        return Err(POLICY_UNCHANGED.with_message("The specified policy change is already in effect."));
    }
    change(call, |edit| {
        changed.iter().try_for_each(|policy| {
            if is_attach {
                edit.attach_policy(account, holder, policy)
            } else {
                edit.detach_policy(account, holder, policy)
            }
        })
    })
    .await?;
    let field = if is_attach { "policiesAttached" } else { "policiesDetached" };
    Ok(Answer::encrypted(&json!({ field: changed, "updatedAt": time_text(call.context.unix_ms) }), Some(key)))
}

/// Replaces the policies of a user or group, as clients before 2023 do.
pub(super) async fn replace(call: &Call<'_>) -> MinioResult {
    call.check_admin(Action::AttachUserOrGroupPolicy)?;
    let name = required(call, "userOrGroup")?;
    let holder = if call.query("isGroup") == Some("true") { Holder::Group(name) } else { Holder::User(name) };
    let names = call.query("policyName").unwrap_or_default().split(',').map(str::trim);
    let policies: BTreeSet<&str> = names.filter(|name| !name.is_empty()).collect();
    let account = call.account();
    let records = call.access.callers.records();
    let account = account.as_str();
    check_exists(&records, account, policies.iter().copied())?;
    attached(&records, account, holder)?;
    change(call, |edit| {
        // The attached policies are read again inside the change, because a concurrent request may have
        // changed them.
        let has = attached(edit.records(), account, holder).unwrap_or_default();
        for former in has.iter().filter(|policy| !policies.contains(policy.as_str())) {
            edit.detach_policy(account, holder, former)?;
        }
        policies.iter().try_for_each(|policy| edit.attach_policy(account, holder, policy))
    })
    .await?;
    Ok(Answer::Done)
}

pub(super) fn check_exists<'a>(
    records: &Records,
    account: &str,
    names: impl IntoIterator<Item = &'a str>,
) -> MinioResult<()> {
    let known: BTreeMap<String, Policy> = policies(records, account).into_iter().collect();
    match names.into_iter().find(|name| !known.contains_key(*name)) {
        Some(missing) => Err(no_such_policy(missing)),
        None => Ok(()),
    }
}

fn no_such_policy(name: &str) -> super::answer::Refusal {
    NO_SUCH_POLICY.with_message(format!("There is no policy {name}."))
}

/// Returns the names of the managed policies that are attached to a user or group.
fn attached(records: &Records, account: &str, holder: Holder<'_>) -> MinioResult<BTreeSet<String>> {
    let permissions = match holder {
        Holder::Group(name) => {
            let group = get_of_account::<Group>(records, account, name);
            group.ok_or_else(|| NO_SUCH_GROUP.with_message(format!("There is no group {name}.")))?.permissions
        }
        Holder::User(name) | Holder::Role(name) => {
            let user = get_of_account::<User>(records, account, name);
            user.ok_or_else(|| NO_SUCH_USER.with_message(format!("There is no user {name}.")))?.permissions
        }
    };
    Ok(permissions.attached)
}

/// The attached managed policies of users or of groups, keyed by user or group name. Users and groups without
/// attached policies are omitted.
type Attached = BTreeMap<String, BTreeSet<String>>;

fn with_policies(name: &str, permissions: Permissions) -> Option<(String, BTreeSet<String>)> {
    (!permissions.attached.is_empty()).then(|| (name.to_owned(), permissions.attached))
}

/// Returns the attached policies of all users and of all groups, in that order.
fn attached_to_all(records: &Records, account: &str) -> [Attached; 2] {
    let users = list_of_account::<User>(records, account);
    let groups = list_of_account::<Group>(records, account);
    [
        users.filter_map(|(name, user)| with_policies(name, user.permissions)).collect(),
        groups.filter_map(|(name, group)| with_policies(name, group.permissions)).collect(),
    ]
}

/// Returns the attached policies of the selected users and of the selected groups, in that order. The
/// selection consists of `users` and their groups, `groups`, and every holder of one of `policies`.
async fn attached_to_chosen(
    call: &Call<'_>,
    records: &Arc<Records>,
    users: &BTreeSet<&str>,
    groups: &BTreeSet<&str>,
    policies: &BTreeSet<&str>,
) -> [Attached; 2] {
    let account = call.account();
    let account = account.as_str();
    let mut user_names: BTreeSet<String> = users.iter().map(|name| (*name).to_owned()).collect();
    let mut group_names: BTreeSet<String> = groups.iter().map(|name| (*name).to_owned()).collect();
    if !policies.is_empty() {
        let holders = call.access.callers.holders(records, account).await;
        for found in policies.iter().filter_map(|policy| holders.of_policy(policy)) {
            user_names.extend(found.users.iter().map(ToString::to_string));
            group_names.extend(found.groups.iter().map(ToString::to_string));
        }
    }
    let mut of_users = Attached::new();
    for name in &user_names {
        let Some(user) = get_of_account::<User>(records, account, name) else { continue };
        if users.contains(name.as_str()) {
            group_names.extend(user.groups);
        }
        of_users.extend(with_policies(name, user.permissions));
        call.env.yield_if_needed().await;
    }
    let of_group =
        |name: &String| with_policies(name, get_of_account::<Group>(records, account, name)?.permissions);
    [of_users, group_names.iter().filter_map(of_group).collect()]
}

/// Lists which users and groups have which policies. Query parameters select users, groups and policies.
/// Without such parameters, everything is listed.
pub(super) async fn entities(call: &Call<'_>) -> MinioResult {
    for action in [Action::ListGroups, Action::ListUsers, Action::ListUserPolicies] {
        call.check_admin(action)?;
    }
    let chosen = |kind: &str| -> BTreeSet<&str> {
        call.target.query_pairs().filter(|(name, _)| *name == kind).map(|(_, value)| value).collect()
    };
    let users = chosen("user");
    let groups = chosen("group");
    let policies = chosen("policy");
    let shows_all = users.is_empty() && groups.is_empty() && policies.is_empty();
    let account = call.account();
    let records = call.access.callers.records();
    let [all_users, all_groups] = if shows_all {
        attached_to_all(&records, account.as_str())
    } else {
        attached_to_chosen(call, &records, &users, &groups, &policies).await
    };

    let mappings = |kind: &str, all: &Attached, chosen: &BTreeSet<&str>| -> Value {
        let shown = all.iter().filter(|(name, _)| shows_all || chosen.contains(name.as_str()));
        shown.map(|(name, policies)| json!({ kind: name, "policies": policies })).collect()
    };
    // For each policy, the names of the users and of the groups to which the policy is attached.
    let mut holders: BTreeMap<&str, [Vec<&str>; 2]> = BTreeMap::new();
    for (kind, all) in [&all_users, &all_groups].into_iter().enumerate() {
        for (name, attached) in all {
            attached.iter().for_each(|policy| holders.entry(policy).or_default()[kind].push(name));
        }
    }
    let shown = holders.into_iter().filter(|(policy, _)| shows_all || policies.contains(policy));
    let of_policies: Value = shown
        .map(|(policy, [users, groups])| json!({ "policy": policy, "users": users, "groups": groups }))
        .collect();
    // For a user that the request names, the response also lists the policies of the user's groups.
    let with_groups = |name: &&str| {
        let user = get_of_account::<User>(&records, account.as_str(), name)?;
        let of_groups = mappings("group", &all_groups, &user.groups.iter().map(String::as_str).collect());
        let has_any =
            all_users.contains_key(*name) || user.groups.iter().any(|group| all_groups.contains_key(group));
        has_any.then(
            || json!({ "user": name, "policies": user.permissions.attached, "memberOfMappings": of_groups }),
        )
    };
    let of_users = if shows_all {
        mappings("user", &all_users, &users)
    } else {
        users.iter().filter_map(with_groups).collect()
    };
    let answer = json!({
        "timestamp": time_text(call.context.unix_ms),
        "userMappings": of_users,
        "groupMappings": mappings("group", &all_groups, &groups),
        "policyMappings": of_policies,
    });
    Ok(Answer::encrypted(&terminal_escaping::names(call, &answer), None))
}
