//! `mc admin cluster iam import`.
//!
//! What must hold:
//! - All steps are first tried on a copy of the records. If any step is refused, nothing changes.
//! - A key is created together with everything that restricts it, or afterwards. So an interrupted import
//!   leaves nobody without their Deny statements.
//! - An existing identity keeps the restrictions that the archive does not mention: Deny policies, its
//!   permissions boundary, its groups, and its disabled status.
//! - An existing identity gains no rights. An existing key keeps its secret, and an existing user gets no new
//!   secret, because the secret in the archive may have been revoked.
//! - An archive of this very account brings back nothing that was removed after the export.
//! - Everything that is created is logged, because a new name in any other archive cannot be distinguished
//!   from a name that was deleted here after an earlier import.

use super::identity_export::{INLINE_MARK, document_of};
use super::transfer::{self, NAMED_MAX, compute, log_differences, summary, unreadable};
use crate::admin::identity_change::change;
use crate::admin::minio::answer::{Answer, INVALID_ARGUMENT, MinioResult};
use crate::admin::minio::for_change;
use crate::admin::minio::owner::Owner;
use crate::admin::minio::users::set_secret_key;
use crate::admin::people::from_minio;
use crate::admin::unique_arns;
use crate::minio_format::archive::Files;
use crate::minio_format::policy::{BUILT_IN, translate};
use crate::minio_format::service_account::ServiceAccount;
use crate::minio_format::users::{self, Export, ORIGIN_FILE, Origin, SECTIONS, file_name};
use crate::minio_format::widening::Statements;
use crate::sites;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use buckets_admin_api::{GroupDefinition, Identities, UserDefinition};
use buckets_engine::api::ObjectError;
use buckets_identity::directory::{group_for, is_dn, normalized_dn};
use buckets_identity::person::{self, Profile};
use buckets_identity::{
    AccessKey, DEFAULT_ACCOUNT, Edit, Group, Holder, IdentityError, KeyChange, NewAccessKey, Permissions,
    Policy, Problem, Records, User, get, get_of_account, policy_text,
};
use buckets_policy::{Action, PolicyKind, minio};
use buckets_s3_core::protocol::s3::error::S3Result;
use buckets_s3_core::server::call::Call;
use buckets_s3_core::server::request_body::RequestBody;
use serde_json::{Value, json};
use std::cell::RefCell;
use std::collections::BTreeSet;

/// The limit on the estimated memory for an archive's parsed JSON, which can be a hundred times the size of
/// its text.
const PARSED_BYTES_MAX: usize = 64 << 20;

/// One step of an import: the desired state of one policy, group, user or key in the archive.
enum Step<'a> {
    Policy(&'a Value),
    Group(&'a GroupDefinition),
    User { wanted: &'a UserDefinition, secret_key: &'a str },
    Key { wanted: &'a ServiceAccount, holder: KeyHolder<'a> },
}

/// The owner of an imported access key.
#[derive(Clone, Copy)]
pub(in crate::admin) enum KeyHolder<'a> {
    /// A user by name, or the root user if `None`.
    User(Option<&'a str>),
    Person(&'a Profile),
}

/// A parsed archive, together with the identities into which it has been translated for the import.
struct Parsed {
    origin: Option<Origin>,
    export: Export,
    wanted: Identities,
    keys_of_people: Vec<(String, ServiceAccount)>,
    /// Notes about where the imported identities differ from their originals in MinIO.
    notes: Vec<String>,
}

impl Step<'_> {
    fn kind(&self) -> &'static str {
        match self {
            Step::Policy(_) => "policy",
            Step::Group(_) => "group",
            Step::User { .. } => "user",
            Step::Key { .. } => "access key",
        }
    }
}

pub(in crate::admin::minio) async fn import_identities(
    call: &Call<'_>,
    body: &mut RequestBody<'_>,
) -> MinioResult {
    authorize(call, false)?;
    let (files, _slot) = transfer::receive(call, body, users::unpack).await?;
    let records = call.access.callers.records();
    let account = call.account();
    let parsed = compute(call, move || parse(files, &records, account.as_str())).await?;
    let Parsed { origin, export, wanted, keys_of_people, mut notes } = parsed.map_err(unreadable)?;

    let root = Owner::Root.name(call);
    let mut steps: Vec<(&String, Step<'_>)> = Vec::new();
    steps.extend(wanted.policies.iter().map(|(name, policy)| (name, Step::Policy(&policy.document))));
    steps.extend(wanted.groups.iter().map(|(name, group)| (name, Step::Group(group))));
    for (name, wanted) in &wanted.users {
        steps.extend(
            export
                .user_and_secret(&root, name)
                .map(|(_, secret_key)| (name, Step::User { wanted, secret_key })),
        );
    }
    let mut added_keys = Vec::new();
    let mut skipped_keys = Vec::new();
    let mut with_people = Vec::new();
    for (name, wanted) in &keys_of_people {
        match from_minio::person_of(call, wanted).await {
            Ok(profile) => with_people.push((name, wanted, profile)),
            Err(ObjectError::Conflict(why)) => {
                notes.push(format!("access key {name} is left out: {why}"));
                skipped_keys.push(name);
            }
            Err(error) => {
                return Err(INVALID_ARGUMENT.with_message(format!("Nothing was imported: {name}: {error}")));
            }
        }
    }
    for (name, wanted, profile) in &with_people {
        steps.push((name, Step::Key { wanted, holder: KeyHolder::Person(profile) }));
        added_keys.push(*name);
    }
    for (name, wanted) in export.service_accounts.iter().filter(|(_, key)| !export.is_of_person(key)) {
        if let Some((user, _)) = export.user_and_secret(&root, name) {
            steps.push((name, Step::Key { wanted, holder: KeyHolder::User(user) }));
            added_keys.push(name);
        } else {
            notes.push(format!(
                "access key {name} is left out: its user is neither in the archive nor the root user here"
            ));
            skipped_keys.push(name);
        }
    }
    let has_root_keys =
        steps.iter().any(|(_, step)| matches!(step, Step::Key { holder: KeyHolder::User(None), .. }));
    let call = &for_change(call).await?;
    authorize(call, has_root_keys)?;
    if let Some(origin) = &origin {
        check_not_removed(call, origin, &steps).await?;
    }
    let refusals = try_all(call, &steps).await;
    if !refusals.is_empty() {
        log_differences(call, &notes);
        let why = summary(&refusals);
        tracing::warn!(by = call.caller_name(), why, "an import was refused");
        return Err(INVALID_ARGUMENT.with_message(format!("Nothing was imported: {why}")));
    }
    let mut created = Vec::new();
    let mut skipped_users = Vec::new();
    for (name, step) in &steps {
        call.env.yield_if_needed().await;
        let (secret_key, skipped) = match step {
            _ if is_new(call, name, step) => {
                created.push(format!("{} {name}", step.kind()));
                continue;
            }
            Step::User { secret_key, .. } => (*secret_key, &mut skipped_users),
            Step::Key { wanted, .. } => (wanted.secret_key.as_str(), &mut skipped_keys),
            Step::Policy(_) | Step::Group(_) => continue,
        };
        if !has_secret(call, name, secret_key) {
            notes.push(format!("{} {name} exists, and does not get the secret in the archive", step.kind()));
            skipped.push(*name);
        }
    }
    // The new identities are logged before they are created, because the import may be interrupted.
    for names in created.chunks(NAMED_MAX) {
        tracing::warn!(by = call.caller_name(), names = summary(names), "an import creates identities");
        call.env.yield_if_needed().await;
    }

    let mut added = json!({
        "policies": Vec::from_iter(wanted.policies.keys()),
        "users": Vec::from_iter(wanted.users.keys()),
        "groups": Vec::from_iter(wanted.groups.keys()),
        "serviceAccounts": added_keys,
    });
    call.note_details(|| json!({ "import-iam": added }));
    for (name, step) in &steps {
        change(call, |edit| apply(call, edit, name, step)).await?;
    }
    log_differences(call, &notes);
    added["userPolicies"] = mappings(wanted.users.iter().map(|(name, user)| (name, &user.policies)));
    added["groupPolicies"] = mappings(wanted.groups.iter().map(|(name, group)| (name, &group.policies)));
    let foreign = |(name, policies): (&str, &str)| json!({ name: Vec::from_iter(policies.split(',')) });
    let skipped = json!({
        "users": skipped_users,
        "serviceAccounts": skipped_keys,
        "userPolicies": Value::from_iter(export.foreign_users().map(foreign)),
        "groupPolicies": Value::from_iter(export.foreign_groups().map(foreign)),
    });
    Ok(Answer::json(&json!({ "added": added, "skipped": skipped, "removed": {}, "failed": {} })))
}

/// Fails if the archive comes from the account into which it is imported, and has an identity that the account
/// no longer has.
async fn check_not_removed(
    call: &Call<'_>,
    origin: &Origin,
    steps: &[(&String, Step<'_>)],
) -> MinioResult<()> {
    if origin.deployment != call.store.deployment_id() || origin.account != call.account().as_str() {
        return Ok(());
    }
    let mut removed = Vec::new();
    for (name, step) in steps {
        let has_existed = !matches!(step, Step::Policy(_)) || origin.policies.contains(name.as_str());
        if has_existed && is_new(call, name, step) {
            removed.push(format!("{} {name}", step.kind()));
        }
        call.env.yield_if_needed().await;
    }
    if removed.is_empty() {
        return Ok(());
    }
    Err(INVALID_ARGUMENT.with_message(format!(
        "Nothing was imported, because the archive was exported here, and would bring back what was removed \
         since: {}. Take these entries out of the archive. To create them again, with their former secret keys, \
         delete {ORIGIN_FILE} from the archive.",
        summary(&removed)
    )))
}

fn is_new(call: &Call<'_>, name: &str, step: &Step<'_>) -> bool {
    let records = call.access.callers.records();
    let account = call.account();
    match step {
        Step::Policy(_) => get_of_account::<Policy>(&records, account.as_str(), name).is_none(),
        Step::Group(_) => get_of_account::<Group>(&records, account.as_str(), name).is_none(),
        Step::User { .. } => get_of_account::<User>(&records, account.as_str(), name).is_none(),
        Step::Key { .. } => get::<AccessKey>(&records, name).is_none(),
    }
}

pub(in crate::admin) fn has_secret(call: &Call<'_>, access_key: &str, secret_key: &str) -> bool {
    let Some(key) = get::<AccessKey>(&call.access.callers.records(), access_key) else { return false };
    let sealed = STANDARD.decode(&key.sealed_secret).unwrap_or_default();
    call.store.decrypt_secret(access_key, &sealed).as_deref() == Some(secret_key)
}

fn mappings<'a>(holders: impl Iterator<Item = (&'a String, &'a BTreeSet<String>)>) -> Value {
    holders
        .filter(|(_, policies)| !policies.is_empty())
        .map(|(name, policies)| json!({ name: policies }))
        .collect()
}

/// Checks that the sender may import identities. The import is also refused if a policy denies any of the
/// individual changes, so that it cannot be used to bypass such a denial.
pub(in crate::admin) fn authorize(call: &Call<'_>, has_root_keys: bool) -> S3Result<()> {
    call.check_admin(Action::ImportIAM)?;
    for action in [
        Action::AddUserToGroup,
        Action::AttachUserOrGroupPolicy,
        Action::CreatePolicy,
        Action::CreateServiceAccount,
        Action::CreateUser,
        Action::DisableUser,
        Action::UpdateServiceAccount,
    ] {
        call.refuse_if_denied(action)?;
    }
    call.check_may_create_key(has_root_keys)?;
    call.check_may_replace_secret_key()
}

fn parse(mut files: Files, records: &Records, account: &str) -> Result<Parsed, String> {
    // Estimates how many bytes of memory one byte of JSON text needs once it is parsed. `{` costs about the
    // first node of a map, `[` a new list, and `,` one more entry.
    let cost = |byte: &u8| match byte {
        b'{' => 640_usize,
        b'[' => 128,
        b',' => 96,
        _ => 1,
    };
    if files.values().flatten().map(cost).sum::<usize>() > PARSED_BYTES_MAX {
        return Err("it has too many entries; split it, or use `bucketsctl migrate --users`".to_owned());
    }
    let origin = files.get(ORIGIN_FILE).map(|text| serde_json::from_slice::<Origin>(text)).transpose();
    let origin = origin.map_err(|_| format!("{ORIGIN_FILE} has an unexpected format"))?;
    for section in SECTIONS {
        files.entry(file_name(section)).or_insert_with(|| b"{}".to_vec());
    }
    let mut export = Export::of(&files)?;
    // An archive without MinIO's built-in policies is not a complete export. A policy that is missing from
    // such an archive may still exist at the source and deny something, so attachments of missing policies
    // must not be dropped.
    let has_all_policies = export.remove_built_in_policies();
    let is_known = |name: &str| {
        !has_all_policies
            || BUILT_IN.contains(&name)
            || get_of_account::<Policy>(records, account, name).is_some()
    };
    let paths = export.add_groups_for_ldap(|name| {
        if account != DEFAULT_ACCOUNT || !is_dn(name) {
            return None;
        }
        group_for(records, account, name).map(|(present, _)| present).or_else(|| normalized_dn(name))
    });
    let notes = RefCell::new(Vec::new());
    let mut identities = export.identities(is_known, &|text| notes.borrow_mut().push(text.to_owned()));
    for (name, group) in &mut identities.groups {
        group.path = paths.get(name).map(|path| (*path).to_owned());
    }
    let keys_of_people = export.keys_of_people(is_known);
    Ok(Parsed { origin, export, wanted: identities, keys_of_people, notes: notes.into_inner() })
}

/// Tries all steps on a copy of the records, and returns the reason for each step that would be refused.
async fn try_all(call: &Call<'_>, steps: &[(&String, Step<'_>)]) -> Vec<String> {
    let mut records = Records::clone(&call.access.callers.records());
    let root = call.options.root_key.load().access_key.clone();
    let random = || call.env.random_u64();
    let sealer = call.store.sealer().await;
    let seal = |name: &str, secret: &str| sealer.encrypt(name, secret);
    let mut refusals = Vec::new();
    for (at, (name, step)) in steps.iter().enumerate() {
        let mut edit = Edit::new(&records, call.context.unix_ms, &random, &seal, &root)
            .at_level(sites::lowest_level(call));
        let changes = apply(call, &mut edit, name, step)
            .and_then(|()| check_not_imported(&edit.take_replaced_keys(), &steps[at + 1..]))
            .and_then(|()| edit.into_changes())
            .and_then(|changes| unique_arns::check(&records, &changes).map(|()| changes))
            .unwrap_or_else(|error| {
                refusals.push(format!("{name}: {}", error.message));
                Vec::new()
            });
        for change in changes {
            match change.next {
                Some(next) => records.insert_mut(change.name, next),
                None => drop(records.remove_mut(&change.name)),
            }
        }
        call.env.yield_if_needed().await;
    }
    refusals
}

/// Fails if a later step would recreate an expired key that was just deleted to make room for another key.
/// The key might come back without its expiration time.
fn check_not_imported(replaced_keys: &[String], later: &[(&String, Step<'_>)]) -> Result<(), IdentityError> {
    let is_imported =
        |key: &&String| later.iter().any(|(name, step)| name == key && matches!(step, Step::Key { .. }));
    match replaced_keys.iter().find(is_imported) {
        Some(key) => wider_than_here(&format!("remove the expired access key {key} and create it again")),
        None => Ok(()),
    }
}

fn refusal(message: &str) -> Result<(), IdentityError> {
    Err(IdentityError { problem: Problem::InvalidInput, message: message.to_owned() })
}

/// Returns the error for an import that would widen existing permissions. `change` describes what the import
/// would do.
fn wider_than_here(change: &str) -> Result<(), IdentityError> {
    refusal(&format!(
        "The archive would {change}. Make that change here first, or take it out of the archive."
    ))
}

/// Fails if the imported policy may allow something that the stored policy does not.
fn check_not_wider(stored: &str, imported: &Value) -> Result<(), IdentityError> {
    match Statements::of([stored]).widening(&Statements::of([imported.to_string()])) {
        Some(change) => wider_than_here(&format!("replace the policy that is here, and {change}")),
        None => Ok(()),
    }
}

fn apply(call: &Call<'_>, edit: &mut Edit<'_>, name: &str, step: &Step<'_>) -> Result<(), IdentityError> {
    edit.keep_ineffective();
    let account = call.account();
    let account = account.as_str();
    match *step {
        Step::Policy(Value::Null) => refusal("This policy cannot be translated. `bucketsctl log` says why."),
        Step::Policy(wanted) => match get_of_account::<Policy>(edit.records(), account, name) {
            Some(present) if is_same_policy(&present.text, wanted, PolicyKind::Identity) => Ok(()),
            Some(present) if present.boundaries > 0 => {
                refusal("Another policy with this name is a permissions boundary here.")
            }
            present => {
                present.map_or(Ok(()), |present| check_not_wider(&present.text, wanted))?;
                edit.put_policy(account, name, &wanted.to_string())
            }
        },
        Step::Group(wanted) => import_group(edit, account, name, wanted),
        Step::User { wanted, secret_key } => {
            let present = get_of_account::<User>(edit.records(), account, name);
            if let Some(present) = &present {
                if let Some(group) = wanted.groups.difference(&present.groups).next() {
                    return wider_than_here(&format!("add this user to the group {group}"));
                }
                check_no_new_grants(edit, account, &present.permissions, &wanted.policies)?;
            } else {
                // The user and its access key are created in one change, so an interrupted import leaves no
                // user without a key.
                set_secret_key(call, edit, account, name, secret_key)?;
            }
            let present = present.unwrap_or_default();
            set_policies(edit, account, Holder::User(name), &present.permissions, &wanted.policies)?;
            wanted.groups.iter().try_for_each(|group| edit.add_to_group(account, name, group))?;
            edit.set_user_disabled(account, name, present.is_disabled || !wanted.enabled)
        }
        Step::Key { wanted, holder } => import_key(call, edit, name, wanted, holder),
    }
}

/// Whether an imported policy equals the stored policy, or the result of exporting the stored policy. The
/// export may omit some grants of the stored policy.
fn is_same_policy(stored: &str, imported: &Value, kind: PolicyKind<'_>) -> bool {
    let is_imported = |policy: Value| policy == *imported;
    serde_json::from_str(stored).is_ok_and(is_imported)
        || minio::export(stored, kind)
            .is_ok_and(|exported| translate(&document_of(exported), kind).is_ok_and(is_imported))
}

fn import_group(
    edit: &mut Edit<'_>,
    account: &str,
    name: &str,
    wanted: &GroupDefinition,
) -> Result<(), IdentityError> {
    let present = match get_of_account::<Group>(edit.records(), account, name) {
        // The import is refused if the group's status differs from its status in the archive. Enabling the
        // group would add grants, and MinIO means by a disabled group that its members may do nothing.
        Some(group) if group.is_disabled == wanted.enabled => {
            return refusal(
                "This group is enabled only here or only in the archive. Give it the same status here first.",
            );
        }
        Some(group) if group.is_disabled => return Ok(()),
        Some(group) => {
            check_no_new_grants(edit, account, &group.permissions, &wanted.policies)?;
            group
        }
        None => edit.create_group(account, name, wanted.path.as_deref().unwrap_or("/"))?,
    };
    set_policies(edit, account, Holder::Group(name), &present.permissions, &wanted.policies)?;
    edit.set_group_disabled(account, name, !wanted.enabled)
}

/// Fails if one of the `wanted` policies allows something that the `present` policies do not.
fn check_no_new_grants(
    edit: &Edit<'_>,
    account: &str,
    present: &Permissions,
    wanted: &BTreeSet<String>,
) -> Result<(), IdentityError> {
    let text_of = |name: &String| policy_text(edit.records(), account, name);
    let held: Vec<String> =
        present.attached.iter().filter_map(text_of).chain(present.inline.values().cloned()).collect();
    for name in wanted.difference(&present.attached) {
        // A policy that does not exist is skipped here, because attaching it fails later anyway.
        let Some(text) = text_of(name) else { continue };
        let policy: Value = serde_json::from_str(&text).unwrap_or_default();
        let is_held = Statements::of(&held).allows_all_of(&Statements::of([text]))
            || held.iter().any(|stored| is_same_policy(stored, &policy, PolicyKind::Identity));
        if !is_held {
            return wider_than_here(&format!("attach the policy {name}"));
        }
    }
    Ok(())
}

/// Replaces the attached policies of `holder` with `wanted`. Attached policies that contain a Deny statement
/// are never detached.
fn set_policies(
    edit: &mut Edit<'_>,
    account: &str,
    holder: Holder<'_>,
    present: &Permissions,
    wanted: &BTreeSet<String>,
) -> Result<(), IdentityError> {
    for name in present.attached.difference(wanted) {
        let policy = policy_text(edit.records(), account, name)
            .and_then(|text| serde_json::from_str::<Value>(&text).ok());
        let policy = policy.unwrap_or_default();
        let statements = &policy["Statement"];
        let statements = statements.as_array().map_or(std::slice::from_ref(statements), Vec::as_slice);
        if statements.iter().all(|statement| statement["Effect"] == "Allow") {
            edit.detach_policy(account, holder, name)?;
        }
    }
    for name in wanted {
        // A managed policy that is the exported copy of one of the holder's inline policies is not attached.
        // The copy may grant more than the inline policy, and would outlive it.
        let is_inline = |policy: Value| {
            present.inline.values().any(|inline| is_same_policy(inline, &policy, PolicyKind::Identity))
        };
        let is_copy = name.contains(INLINE_MARK)
            && policy_text(edit.records(), account, name)
                .is_some_and(|text| serde_json::from_str(&text).is_ok_and(is_inline));
        if !is_copy {
            edit.attach_policy(account, holder, name)?;
        }
    }
    Ok(())
}

pub(in crate::admin) fn import_key(
    call: &Call<'_>,
    edit: &mut Edit<'_>,
    access_key: &str,
    wanted: &ServiceAccount,
    holder: KeyHolder<'_>,
) -> Result<(), IdentityError> {
    let account = call.account();
    let policy = wanted.policy()?;
    let mut change = KeyChange {
        is_disabled: (!wanted.is_enabled()).then_some(true),
        policy: policy.as_ref().map(Value::to_string),
        expires_unix_ms: wanted.expires_unix_ms(),
        name: Some(wanted.name.clone()),
        description: Some(wanted.description.clone()),
        ..KeyChange::default()
    };
    let Some(present) = get::<AccessKey>(edit.records(), access_key) else {
        let new = NewAccessKey {
            access_key: Some(access_key.to_owned()),
            secret_key: Some(wanted.secret_key.clone()),
            ..NewAccessKey::default()
        };
        match holder {
            KeyHolder::User(user) => edit.create_key(account.as_str(), user, new)?,
            KeyHolder::Person(profile) if profile.revoked_unix_ms(edit.records()) > 0 => {
                return refusal("The keys of a person were revoked here just now. Repeat the import.");
            }
            KeyHolder::Person(profile) => edit.create_key_of_person(profile, new)?,
        };
        return edit.change_key(access_key, change);
    };
    let is_of_holder = match (holder, person::owner_of(&present)) {
        (KeyHolder::User(user), None) => present.user.as_ref().map(|(name, _)| name.as_str()) == user,
        (KeyHolder::User(_), Some(_)) => false,
        (KeyHolder::Person(profile), id) => id == Some(&profile.id()),
    };
    if present.account != account.as_str() || !is_of_holder {
        return refusal("Somebody else has this access key here.");
    }
    if present.expires_unix_ms.zip(change.expires_unix_ms).is_some_and(|(here, imported)| imported > here) {
        return wider_than_here("let this access key expire later");
    }
    if let Some((stored, imported)) = present.policy.zip(policy) {
        if is_same_policy(&stored, &imported, PolicyKind::Session) {
            change.policy = None;
        } else {
            check_not_wider(&stored, &imported)?;
        }
    }
    edit.change_key(access_key, change)
}
