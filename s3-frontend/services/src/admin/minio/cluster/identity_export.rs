//! `mc admin cluster iam export`.
//!
//! MinIO's import enables every group and service account, regardless of its status in the archive. So
//! disabled keys are omitted from the archive, and a disabled group is exported without members or policies.
//! The export fails if that could lift a denial.

use super::transfer::{self, LEFT_OUT};
use crate::admin::exports::{audit_export, records_to_export};
use crate::admin::minio::answer::{MinioResult, Status};
use crate::admin::minio::owner::Owner;
use crate::admin::minio::policies::time_text;
use crate::admin::minio::users::join;
use crate::admin::people;
use crate::minio_format::archive::Files;
use crate::minio_format::policy::BUILT_IN;
use crate::minio_format::users::{LDAP_USER_PATH, ORIGIN_FILE, Origin, SECTIONS, file_name};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use buckets_identity::directory::is_dn;
use buckets_identity::{
    AccessKey, DEFAULT_ACCOUNT, Group, Permissions, Policy, RateLimits, Records, Role, User, UserQuota,
    get_of_account, keys_of, list_of_account, policy_text,
};
use buckets_policy::{Action, PolicyKind, minio};
use buckets_s3_core::protocol::json::to_json;
use buckets_s3_core::protocol::s3::error::Code;
use buckets_s3_core::server::call::Call;
use serde_json::{Value, json};

/// The infix in the names of the managed policies that represent inline policies in an export.
pub(super) const INLINE_MARK: &str = "-inline-";

pub(super) async fn export(call: &Call<'_>) -> MinioResult {
    audit_export(call);
    call.check_admin(Action::ExportIAM)?;
    let records = records_to_export(call).await?;
    call.store.check_seal()?;
    let account = call.account();
    let account = account.as_str();
    let root_keys = keys_of(&records, account, None);
    check_could_take_over(
        &call.with_newest_caller()?,
        root_keys.iter().any(|(_, key)| is_usable(call, key)),
    )?;

    let sections = SECTIONS.into_iter().map(|section| (section, json!({}))).collect();
    let disabled_group = DisabledGroup::find(&records, account);
    let (limits, left_out) = Default::default();
    let mut writer = Writer { call, records: &records, account, disabled_group, sections, limits, left_out };
    writer.add_built_in_policies();
    for (name, policy) in list_of_account::<Policy>(&records, account) {
        writer.add_policy(name, &policy.text);
        call.env.yield_if_needed().await;
    }
    for (name, group) in list_of_account::<Group>(&records, account) {
        writer.add_group(name, &group);
        call.env.yield_if_needed().await;
    }
    for (name, user) in list_of_account::<User>(&records, account) {
        writer.add_user(name, &user);
        call.env.yield_if_needed().await;
    }
    for (access_key, key) in &root_keys {
        writer.add_key(&Owner::Root.name(call), access_key, key);
        call.env.yield_if_needed().await;
    }
    writer
        .left_out
        .extend(list_of_account::<Role>(&records, account).map(|(name, _)| format!("role {name}")));
    if account == DEFAULT_ACCOUNT {
        // The keys of people from an identity provider are omitted, because MinIO would not apply the Deny
        // statements that these people get from this deployment's groups.
        let owners = people::with_keys(call, &records).await;
        writer
            .left_out
            .extend(owners.iter().map(|person| format!("the access keys of {}", person.profile.name())));
    }

    let mut files: Files =
        SECTIONS.into_iter().map(|name| (file_name(name), to_json(&writer.sections[name]))).collect();
    let policies = list_of_account::<Policy>(&records, account).map(|(name, _)| name.to_owned()).collect();
    let origin = Origin { deployment: call.store.deployment_id(), account: account.to_owned(), policies };
    files.insert(ORIGIN_FILE.to_owned(), to_json(&origin));
    if !writer.left_out.is_empty() {
        files.insert(format!("iam-assets/{LEFT_OUT}"), (writer.left_out.join("\n") + "\n").into_bytes());
    }
    let answer = transfer::send(call, files, &writer.limits).await?;
    tracing::info!(by = call.caller_name(), account, "secret keys were exported");
    Ok(answer)
}

/// Fails unless the sender is allowed to replace the secret of every key in the archive, and so gains nothing
/// by reading the secrets.
fn check_could_take_over(call: &Call<'_>, has_root_keys: bool) -> MinioResult<()> {
    let actions = [Action::CreateUser, Action::CreateServiceAccount, Action::UpdateServiceAccount];
    let allowed = actions
        .into_iter()
        .try_for_each(|action| call.check_admin(action))
        .and_then(|()| call.check_may_create_key(has_root_keys))
        .and_then(|()| call.check_may_replace_secret_key());
    allowed.map_err(|error| {
        let message =
            format!("To export secret keys, you must be allowed to replace all of them. {}", error.message);
        Code::AccessDenied.with_message(message).into()
    })
}

fn is_usable(call: &Call<'_>, key: &AccessKey) -> bool {
    !key.is_disabled && key.expires_unix_ms.is_none_or(|end| end > call.context.unix_ms)
}

/// Returns the document of an exported policy. An empty policy gets a statement without effect, because MinIO
/// drops a policy without statements, which would leave a key with that policy unrestricted.
pub(super) fn document_of(exported: minio::Exported) -> Value {
    let without_effect =
        json!({ "Effect": "Deny", "Action": ["s3:PutObject"], "Resource": ["arn:aws:s3:::.nothing/*"] });
    exported.document.unwrap_or_else(|| json!({ "Version": "2012-10-17", "Statement": [without_effect] }))
}

/// The name of a disabled group that has members, if an account has such a group.
struct DisabledGroup(Option<String>);

impl DisabledGroup {
    fn find(records: &Records, account: &str) -> DisabledGroup {
        let mut groups = list_of_account::<Group>(records, account);
        let found = groups.find(|(_, group)| group.is_disabled && group.members > 0);
        DisabledGroup(found.map(|(name, _)| name.to_owned()))
    }

    /// Returns why an exported policy must be refused if it tests the caller's groups. The group's members are
    /// left out of the archive, so they would escape the restrictions that such a policy has for the group.
    fn limit(&self, document: &Value) -> Option<String> {
        let name = self.0.as_ref()?;
        let tests_groups = document.to_string().to_ascii_lowercase().contains(":groups");
        tests_groups.then(|| format!("it tests groups, and the disabled group {name} has members"))
    }
}

struct Writer<'a> {
    call: &'a Call<'a>,
    records: &'a Records,
    account: &'a str,
    disabled_group: DisabledGroup,
    /// The entries of each of the [`SECTIONS`].
    sections: Value,
    /// Access restrictions that the archive cannot express. They must not be dropped, so any entry makes the
    /// export fail.
    limits: Vec<String>,
    left_out: Vec<String>,
}

impl Writer<'_> {
    /// Adds the built-in policies to the archive. On import they replace MinIO's own built-in policies, so
    /// they must be identical to MinIO's.
    fn add_built_in_policies(&mut self) {
        for name in BUILT_IN {
            let text = policy_text(self.records, self.account, name).unwrap_or_default();
            self.sections["policies"][name] = serde_json::from_str(&text).unwrap_or_default();
        }
        self.sections["policies"]["consoleAdmin"]["Statement"] = json!([
            { "Effect": "Allow", "Action": ["admin:*"] },
            { "Effect": "Allow", "Action": ["kms:*"] },
            { "Effect": "Allow", "Action": ["s3:*"], "Resource": ["arn:aws:s3:::*"] },
        ]);
    }

    fn document(&mut self, what: &str, text: &str, kind: PolicyKind<'_>) -> Value {
        match minio::export(text, kind) {
            Ok(exported) => {
                if exported.lacks_grants {
                    self.left_out.push(format!("{what}: grants that MinIO cannot express"));
                }
                let document = document_of(exported);
                self.limits.extend(self.disabled_group.limit(&document).map(|why| format!("{what}: {why}")));
                document
            }
            Err(why) => {
                self.limits.push(format!("{what}: {why}"));
                Value::Null
            }
        }
    }

    fn add_policy(&mut self, name: &str, text: &str) {
        if name.contains(',') {
            self.limits.push(format!("policy {name} has a comma in its name"));
        }
        self.sections["policies"][name] =
            self.document(&format!("policy {name}"), text, PolicyKind::Identity);
    }

    /// Records which policies the user or group `holder` has. Inline policies are exported as managed
    /// policies.
    fn add_mapping(&mut self, section: &str, holder: &str, permissions: &Permissions) {
        let mut names = permissions.attached.clone();
        for name in &names {
            if self.sections["policies"].get(name).is_none() {
                match policy_text(self.records, self.account, name) {
                    Some(text) => self.add_policy(name, &text),
                    None => {
                        self.limits.push(format!("{holder} is refused while its policy {name} is missing"))
                    }
                }
            }
        }
        for (inline, text) in &permissions.inline {
            let mut name = format!("{holder}{INLINE_MARK}{inline}").replace([',', '/', ' '], "-");
            while self.sections["policies"].get(&name).is_some() {
                name.push('_');
            }
            self.add_policy(&name, text);
            names.insert(name);
        }
        if !names.is_empty() {
            self.sections[section][holder] = json!({ "version": 1, "policy": join(&names) });
        }
    }

    fn add_group(&mut self, name: &str, group: &Group) {
        if !is_dn(name) || group.members > 0 {
            self.sections["groups"][name] =
                json!({ "version": 1, "status": Status::from_disabled(group.is_disabled), "members": [] });
        }
        if group.is_disabled {
            if group.has_denials(self.records, self.account) {
                self.limits.push(format!("group {name} is disabled, and its policies deny something"));
            }
            self.left_out.push(format!("group {name}: its members and policies, because it is disabled"));
        } else if group.path == LDAP_USER_PATH && group.members == 0 {
            self.add_mapping("stsuser_mappings", name, &group.permissions);
        } else {
            self.add_mapping("group_mappings", name, &group.permissions);
        }
    }

    fn add_user(&mut self, name: &str, user: &User) {
        if let Some(boundary) = &user.boundary {
            self.limits.push(format!("user {name} has the permissions boundary {boundary}"));
        }
        // MinIO's import would skip a user with such a name, and the user's groups too. The other members of
        // these groups would then lose the groups' Deny statements.
        if name.len() < 3 || name.contains(['=', ',']) || name == Owner::Root.name(self.call) {
            self.limits.push(format!("user {name} has a name that MinIO refuses"));
        }
        if user.limits != RateLimits::default()
            || UserQuota::of(self.records, self.account, user.id_hash()) != UserQuota::default()
        {
            self.left_out.push(format!("user {name}: its quota and rate limits"));
        }
        for group in &user.groups {
            match get_of_account::<Group>(self.records, self.account, group) {
                None => {
                    self.limits.push(format!("user {name} is refused while its group {group} is missing"))
                }
                Some(Group { is_disabled: true, .. }) => {}
                Some(_) => {
                    if let Value::Array(members) = &mut self.sections["groups"][group]["members"] {
                        members.push(name.into());
                    }
                }
            }
        }
        let mut secret_key = None;
        for (access_key, key) in keys_of(self.records, self.account, Some(name)) {
            if access_key != name {
                self.add_key(name, &access_key, &key);
                continue;
            }
            secret_key = self.secret_key(name, &key);
            if secret_key.is_some() && (key.policy.is_some() || key.expires_unix_ms.is_some()) {
                self.limits.push(format!(
                    "access key {name} has the name of its user, and a policy or an expiry date"
                ));
            }
        }
        // In MinIO every user is also an access key, so a user without a usable key of its own name gets a
        // random secret.
        let secret_key = secret_key.unwrap_or_else(|| STANDARD.encode(self.call.env.random_id()));
        self.sections["users"][name] =
            json!({ "secretKey": secret_key, "status": Status::from_disabled(user.is_disabled) });
        self.add_mapping("user_mappings", name, &user.permissions);
    }

    fn secret_key(&mut self, access_key: &str, key: &AccessKey) -> Option<String> {
        let secret_key = match STANDARD.decode(&key.sealed_secret) {
            Ok(sealed) if is_usable(self.call, key) => self.call.store.decrypt_secret(access_key, &sealed),
            _ => None,
        };
        if secret_key.is_none() {
            self.left_out.push(format!(
                "access key {access_key}: it is disabled, has expired, or cannot be decrypted"
            ));
        }
        secret_key
    }

    fn add_key(&mut self, parent: &str, access_key: &str, key: &AccessKey) {
        let Some(secret_key) = self.secret_key(access_key, key) else { return };
        let what = format!("access key {access_key}");
        if get_of_account::<User>(self.records, self.account, access_key).is_some() {
            self.limits.push(format!("{what} has the name of another user"));
        }
        let policy = key.policy.as_ref().map(|text| self.document(&what, text, PolicyKind::Session));
        self.sections["svcaccts"][access_key] = json!({
            "parent": parent, "accessKey": access_key, "secretKey": secret_key, "groups": null, "claims": {},
            "sessionPolicy": policy, "status": "on", "name": key.name, "description": key.description,
            "expiration": time_text(key.expires_unix_ms.unwrap_or(0)),
        });
    }
}
