//! `mc idp ldap policy`. The policies of an LDAP distinguished name (DN) are stored in a group that has the
//! DN as its name.
//!
//! What must hold: a policy is attached only to a DN that the directory confirms, and in the directory's
//! spelling. Otherwise a Deny might not apply to the person it is meant for. Detaching from a DN that already
//! has such a group does not query the directory, because the directory entry may have been deleted.

use super::answer::{
    Answer, CONFLICT, INVALID_ARGUMENT, MinioResult, NO_SUCH_GROUP, NO_SUCH_USER, NOT_IMPLEMENTED,
    POLICY_UNCHANGED, Refusal, parse,
};
use super::encrypted_body;
use super::for_change;
use super::policies::{Association, check_exists, time_text};
use crate::admin::identity_change::change;
use crate::minio_format::users::{LDAP_GROUP_PATH, LDAP_USER_PATH};
use buckets_identity::directory::{DirectoryEntry, EntryKind, group_for, is_dn, normalized_dn};
use buckets_identity::{
    DEFAULT_ACCOUNT, Group, Holder, IdentityProviders, Records, SignInError, list_of_account,
};
use buckets_policy::Action;
use buckets_s3_core::server::call::Call;
use buckets_s3_core::server::console::sign_in::PROVIDER_TIMEOUT;
use buckets_s3_core::server::request_body::RequestBody;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// Attaches policies to an LDAP user or group, or detaches them. Fails if nothing would change.
pub(super) async fn associate(call: &Call<'_>, body: &mut RequestBody<'_>, is_attach: bool) -> MinioResult {
    let (text, key) = encrypted_body::read(call, body).await?;
    call.check_admin(Action::AttachUserOrGroupPolicy)?;
    directory(call)?;
    let Association { policies, user, group } = parse(&text)?;
    let (kind, name, path, missing) = match (user.is_empty(), group.is_empty()) {
        (false, true) => (EntryKind::User, user, LDAP_USER_PATH, NO_SUCH_USER),
        (true, false) => (EntryKind::Group, group, LDAP_GROUP_PATH, NO_SUCH_GROUP),
        _ => return Err(INVALID_ARGUMENT.with_message("Name either a user or a group.")),
    };
    let records = call.access.callers.records();
    if is_attach {
        check_exists(&records, DEFAULT_ACCOUNT, policies.iter().map(String::as_str))?;
    }
    let dn = if !is_attach && is_dn(&name) && group_for(&records, DEFAULT_ACCOUNT, &name).is_some() {
        name
    } else {
        let message = format!("The directory has no {name} below the configured base DN.");
        find(call, kind, &name).await?.ok_or_else(|| missing.with_message(message))?.dn
    };
    // Reading the body and querying the directory may have taken a long time, so the sender is authorized
    // again with the newest records.
    let call = &for_change(call).await?;
    call.check_admin(Action::AttachUserOrGroupPolicy)?;
    let changed = change(call, |edit| {
        let (name, group) = match group_for(edit.records(), DEFAULT_ACCOUNT, &dn) {
            Some(found) => found,
            None if !is_attach || policies.is_empty() => return Ok(BTreeSet::new()),
            None => (dn.clone(), edit.create_group(DEFAULT_ACCOUNT, &dn, path)?),
        };
        let has = group.permissions.attached;
        let changed: BTreeSet<&String> =
            policies.iter().filter(|policy| has.contains(*policy) != is_attach).collect();
        for policy in &changed {
            if is_attach {
                edit.attach_policy(DEFAULT_ACCOUNT, Holder::Group(&name), policy)?
            } else {
                edit.detach_policy(DEFAULT_ACCOUNT, Holder::Group(&name), policy)?
            }
        }
        Ok(changed)
    })
    .await?;
    if changed.is_empty() {
        return Err(POLICY_UNCHANGED.with_message("The specified policy change is already in effect."));
    }
    let field = if is_attach { "policiesAttached" } else { "policiesDetached" };
    Ok(Answer::encrypted(&json!({ field: changed, "updatedAt": time_text(call.context.unix_ms) }), Some(key)))
}

/// Lists the policies of the requested LDAP users and groups, and the users and groups that hold the
/// requested policies. If the request selects nothing, the holders of all policies are listed.
pub(super) async fn entities(call: &Call<'_>) -> MinioResult {
    for action in [Action::ListGroups, Action::ListUsers, Action::ListUserPolicies] {
        call.check_admin(action)?;
    }
    directory(call)?;
    let [users, groups, policies] = ["user", "group", "policy"].map(|parameter| chosen(call, parameter));
    let shows_all = users.is_empty() && groups.is_empty() && policies.is_empty();
    let records = call.access.callers.records();
    let mut of_users = Vec::new();
    for name in users {
        let removed = || normalized_dn(name).map(|dn| DirectoryEntry::new(dn, Vec::new()));
        let Some(user) = find(call, EntryKind::User, name).await?.or_else(removed) else { continue };
        let own = policies_of(&records, &user.dn).map(|(_, policies)| policies);
        let inherited = group_mappings(&records, user.groups.iter().map(String::as_str));
        if own.is_some() || !inherited.is_empty() {
            of_users.push(json!({ "user": user.dn, "policies": own, "memberOfMappings": inherited }));
        }
    }
    // For each policy, the DNs of the users and of the groups to which the policy is attached.
    let mut holders: BTreeMap<String, [Option<Vec<&str>>; 2]> = BTreeMap::new();
    let lists_holders = shows_all || !policies.is_empty();
    for (dn, group) in lists_holders.then(|| with_policies(&records)).into_iter().flatten() {
        for policy in group.permissions.attached {
            holders.entry(policy).or_default()[usize::from(group.path != LDAP_USER_PATH)]
                .get_or_insert_default()
                .push(dn);
        }
    }
    holders.retain(|policy, _| shows_all || policies.contains(policy.as_str()));
    let of_policies: Value = holders
        .iter()
        .map(|(policy, [users, groups])| json!({ "policy": policy, "users": users, "groups": groups }))
        .collect();
    let answer = json!({
        "timestamp": time_text(call.context.unix_ms),
        "userMappings": of_users,
        "groupMappings": group_mappings(&records, groups.into_iter()),
        "policyMappings": of_policies,
    });
    Ok(Answer::encrypted(&answer, None))
}

/// Returns the name and the attached policies of the local group that represents `name`. Returns `None` if
/// there is no such group or it has no attached policies.
fn policies_of(records: &Records, name: &str) -> Option<(String, BTreeSet<String>)> {
    let (name, group) = group_for(records, DEFAULT_ACCOUNT, name)?;
    (!group.permissions.attached.is_empty()).then_some((name, group.permissions.attached))
}

fn group_mappings<'a>(records: &Records, names: impl Iterator<Item = &'a str>) -> Vec<Value> {
    let found: BTreeMap<_, _> = names.filter_map(|name| policies_of(records, name)).collect();
    found.iter().map(|(name, policies)| json!({ "group": name, "policies": policies })).collect()
}

/// Returns each DN that has attached policies, together with the group in which these attachments are stored.
pub(super) fn with_policies(records: &Records) -> impl Iterator<Item = (&str, Group)> {
    list_of_account::<Group>(records, DEFAULT_ACCOUNT)
        .filter(|(name, group)| is_dn(name) && !group.permissions.attached.is_empty())
}

pub(super) fn no_stored_sessions() -> Refusal {
    NOT_IMPLEMENTED.with_message(
        "Temporary credentials are not stored. Use `aws sts get-caller-identity` with them, or find their requests in the audit log.",
    )
}

pub(super) fn chosen<'a>(call: &Call<'a>, parameter: &str) -> BTreeSet<&'a str> {
    let pairs = call.target.query_pairs().filter(|(name, value)| *name == parameter && !value.is_empty());
    pairs.map(|(_, value)| value).collect()
}

/// Returns the identity providers, for LDAP lookups. Fails if no LDAP directory is configured, or if the
/// sender is not in the default account, into which LDAP users sign in.
pub(super) fn directory<'a>(call: &'a Call<'_>) -> MinioResult<&'a dyn IdentityProviders> {
    call.check_deployment_admin()?;
    match &call.options.identity_providers {
        Some(providers) if providers.methods().ldap => Ok(&**providers),
        _ => Err(NOT_IMPLEMENTED.with_message(
            "No directory is configured. Set the variables MINIO_IDENTITY_LDAP_*, or [ldap] in the configuration of bucketsd.",
        )),
    }
}

pub(super) async fn find(
    call: &Call<'_>,
    kind: EntryKind,
    name: &str,
) -> MinioResult<Option<DirectoryEntry>> {
    let directory = directory(call)?;
    let found = call
        .env
        .called_back(PROVIDER_TIMEOUT, |answer| directory.find_in_directory(kind, name.to_owned(), answer))
        .await;
    let found = found.unwrap_or_else(|| Err(SignInError::Unavailable("it does not answer".to_owned())));
    // The failure is reported as 409. After a 503, `mc` would retry for minutes and then discard the message.
    found.map_err(|error| CONFLICT.with_message(format!("The lookup of {name} failed: {error}.")))
}
