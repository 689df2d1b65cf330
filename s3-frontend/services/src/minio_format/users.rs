//! The users, groups, policies and access keys of MinIO, as `mc admin cluster iam export` gets them.
//!
//! What must hold: access keys keep their secret keys, which are never shown. Everybody may do what they may at MinIO, or the
//! difference is reported.

use super::Configuration;
use super::apply::{Action, Change};
use super::export::note;
use super::minio_policy::{differences, equals_builtin, translate, translate_in_parts};
use buckets_admin_api::{GroupDefinition, IdentityRequest, KeyInfo, PolicyDefinition, UserDefinition};
use buckets_client::{AdminClient, AdminClientError};
use buckets_policy::{PolicyError, PolicyKind, minio};
use flate2::read::DeflateDecoder;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

const PATH: &str = "/minio/admin/v3/export-iam";

/// The files in the archive, each with entries by their names.
pub(super) struct Export {
    policies: BTreeMap<String, Value>,
    users: BTreeMap<String, User>,
    groups: BTreeMap<String, Group>,
    service_accounts: BTreeMap<String, ServiceAccount>,
    policies_of_users: BTreeMap<String, AttachedPolicies>,
    policies_of_groups: BTreeMap<String, AttachedPolicies>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct User {
    secret_key: String,
    #[serde(default)]
    status: String,
}

#[derive(Deserialize)]
struct Group {
    #[serde(default)]
    status: String,
    members: Option<Vec<String>>,
}

#[derive(Deserialize)]
struct AttachedPolicies {
    /// Names, with commas between them.
    policy: String,
}

/// An access key that a user has beside the first one.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct ServiceAccount {
    /// The user.
    parent: String,
    secret_key: String,
    /// Limits the key, unless it is blank.
    session_policy: Value,
    status: String,
    name: String,
    description: String,
    /// In 1970 or before if it never ends.
    expiration: Option<String>,
}

impl Export {
    pub(super) fn fetch(client: &AdminClient) -> Result<Export, AdminClientError> {
        let archive = client.send("GET", PATH, &[], b"")?;
        Export::read(&archive).map_err(|what| client.answer(what))
    }

    fn read(archive: &[u8]) -> Result<Export, String> {
        Export::of(&unzip(archive).ok_or("it is not a complete zip file")?)
    }

    /// From the files of an archive.
    pub(super) fn of(files: &BTreeMap<String, Vec<u8>>) -> Result<Export, String> {
        Ok(Export {
            policies: entries(files, "policies")?,
            users: entries(files, "users")?,
            groups: entries(files, "groups")?,
            service_accounts: entries(files, "svcaccts")?,
            policies_of_users: entries(files, "user_mappings")?,
            policies_of_groups: entries(files, "group_mappings")?,
        })
    }

    /// Creates users without permissions. The first access key of a user has the same name.
    pub(super) fn new_users(&self, is_new: impl Fn(&str) -> bool) -> Vec<(&str, Change)> {
        let add = |name: &String, user: &User| {
            let request = IdentityRequest::AddUser {
                account: None,
                name: Some(name.clone()),
                secret_key: Some(user.secret_key.clone()),
                policies: Vec::new(),
                groups: Vec::new(),
            };
            Change { what: format!("access key {name}"), action: Action::Identity(request) }
        };
        self.users
            .iter()
            .filter(|(name, _)| is_new(name))
            .map(|(name, user)| (name.as_str(), add(name, user)))
            .collect()
    }

    /// Translates the policies. Returns them by their new names, and for each name at MinIO those that stand for it.
    fn translated_policies(&self) -> (BTreeMap<String, PolicyDefinition>, BTreeMap<&str, Vec<String>>) {
        let attached = self.policies_of_users.values().chain(self.policies_of_groups.values());
        let used: BTreeSet<String> = attached.flat_map(|attached| names(Some(attached))).collect();
        let (mut policies, mut new_names) = (BTreeMap::new(), BTreeMap::new());
        for (name, policy) in &self.policies {
            let what = format!("policy {name}");
            let parts = translate_in_parts(policy).unwrap_or_else(|error| {
                note(&format!("{what} cannot be translated: {error}"));
                // The server refuses it, and then whoever has it: it may deny something.
                vec![Value::Null]
            });
            let is_builtin = equals_builtin(name, &parts);
            if is_builtin.is_some() && !used.contains(name) {
                continue;
            }
            differences(&what, policy, PolicyKind::Identity).iter().for_each(|text| note(text));
            if is_builtin == Some(true) {
                new_names.insert(name.as_str(), vec![name.clone()]);
                continue;
            }
            let mut own_names = Vec::new();
            for (index, document) in parts.into_iter().enumerate() {
                let mut own = if index == 0 { name.clone() } else { format!("{name}-part{}", index + 1) };
                while (own == *name && is_builtin.is_some())
                    || (own != *name && self.policies.contains_key(&own))
                {
                    own += "-minio";
                }
                policies.insert(own.clone(), PolicyDefinition { document, ..PolicyDefinition::default() });
                own_names.push(own);
            }
            if own_names != [name.as_str()] {
                let why =
                    if is_builtin.is_some() { "the built-in one has other rules" } else { "it is long" };
                note(&format!(
                    "{what} becomes {} for its users and groups, because {why}",
                    own_names.join(", ")
                ));
            }
            new_names.insert(name.as_str(), own_names);
        }
        (policies, new_names)
    }

    /// Everything but the access keys.
    pub(super) fn configuration(&self) -> Configuration {
        let (policies, new_names) = self.translated_policies();
        self.note_foreign_holders();
        // MinIO ignores the names of policies that were removed.
        let attached = |attached: Option<&AttachedPolicies>| -> BTreeSet<String> {
            names(attached)
                .iter()
                .filter_map(|name| new_names.get(name.as_str()))
                .flatten()
                .cloned()
                .collect()
        };
        let group = |(name, group): (&String, &Group)| {
            let (enabled, policies) =
                (is_enabled(&group.status), attached(self.policies_of_groups.get(name)));
            (name.clone(), GroupDefinition { enabled, policies, ..GroupDefinition::default() })
        };
        let user = |(name, user): (&String, &User)| {
            let (enabled, policies) = (is_enabled(&user.status), attached(self.policies_of_users.get(name)));
            let is_member = |group: &Group| group.members.iter().flatten().any(|member| member == name);
            let groups = self.groups.iter().filter(|(_, group)| is_member(group));
            let disabled = groups.clone().find(|(_, group)| enabled && !is_enabled(&group.status));
            if let Some((group, _)) = disabled {
                note(&format!(
                    "user {name} is disabled here, because MinIO denies everything to the members of the disabled group {group}"
                ));
            }
            let enabled = enabled && disabled.is_none();
            let groups = groups.map(|(name, _)| name.clone()).collect();
            (name.clone(), UserDefinition { enabled, policies, groups, ..UserDefinition::default() })
        };
        Configuration {
            policies,
            groups: self.groups.iter().map(group).collect(),
            users: self.users.iter().map(user).collect(),
            ..Configuration::default()
        }
    }

    /// Names the users and groups that have policies at MinIO, but come from LDAP.
    fn note_foreign_holders(&self) {
        let users = self.policies_of_users.iter().filter(|(name, _)| !self.users.contains_key(*name));
        let groups = self.policies_of_groups.iter().filter(|(name, _)| !self.groups.contains_key(*name));
        for (name, AttachedPolicies { policy }) in
            users.chain(groups).filter(|(_, attached)| !attached.policy.is_empty())
        {
            note(&format!(
                "{name} does not get the policies {policy}: it is no user or group of MinIO itself"
            ));
        }
    }

    /// The other access keys that are new. Names what differs about all of them. `caller`: who made the export; MinIO's root user if not among
    /// the users.
    pub(super) fn new_keys(&self, caller: &str, is_new: impl Fn(&str) -> bool) -> Vec<Change> {
        let mut changes = Vec::new();
        for (access_key, account) in &self.service_accounts {
            let what = format!("access key {access_key}");
            match self.request_for(caller, access_key, account) {
                Ok(request) => {
                    let policy = format!("the policy of {what}");
                    differences(&policy, &account.session_policy, PolicyKind::Session)
                        .iter()
                        .for_each(|text| note(text));
                    if !account.name.is_empty() && !account.description.is_empty() {
                        note(&format!("{what} keeps its description, but not its name {}", account.name));
                    }
                    if is_new(access_key) {
                        changes.push(Change { what, action: Action::Identity(request) });
                    }
                }
                Err(why) if is_new(access_key) => note(&format!("{what} is left out: {why}")),
                Err(_) => {}
            }
        }
        changes
    }

    /// The request that copies a key. An error says why it is left out.
    fn request_for(
        &self,
        caller: &str,
        access_key: &str,
        account: &ServiceAccount,
    ) -> Result<IdentityRequest, String> {
        let Some((user, _)) = self.user_and_secret(caller, access_key) else {
            return Err(format!(
                "its user comes from LDAP or OpenID Connect, or {} is MinIO's root user and was not named as that",
                account.parent
            ));
        };
        if !is_enabled(&account.status) {
            return Err("it is disabled".to_owned());
        }
        let request = account.request(user.map(str::to_owned), access_key.to_owned());
        request.map_err(|error| format!("its policy cannot be translated: {error}"))
    }

    /// The user of an access key (`None` for root), and its secret key. `None` unless MinIO itself has both the key and its user.
    pub(super) fn user_and_secret(&self, caller: &str, access_key: &str) -> Option<(Option<&str>, &str)> {
        if let Some((name, user)) = self.users.get_key_value(access_key) {
            return Some((Some(name), &user.secret_key));
        }
        let ServiceAccount { parent, secret_key, .. } = self.service_accounts.get(access_key)?;
        let user = self.users.contains_key(parent).then_some(parent.as_str());
        (user.is_some() || parent == caller).then_some((user, secret_key.as_str()))
    }

    pub(super) fn has_key(&self, access_key: &str) -> bool {
        self.users.contains_key(access_key) || self.service_accounts.contains_key(access_key)
    }

    /// Whether a key here is the copy of one that was disabled since, or got another policy or end. `caller`: as for `new_keys`.
    pub(super) fn is_outdated(&self, caller: &str, key: &KeyInfo) -> bool {
        let Some(account) = self.service_accounts.get(&key.access_key) else { return false };
        let policy = key.policy.as_deref().and_then(|text| serde_json::from_str::<Value>(text).ok());
        let is_same = is_enabled(&account.status)
            && account.expires_unix_ms() == key.expires_unix_ms
            && account.policy() == Ok(policy);
        key.is_enabled && key.user.as_deref().unwrap_or(caller) == account.parent && !is_same
    }
}

impl ServiceAccount {
    fn policy(&self) -> Result<Option<Value>, PolicyError> {
        let is_limited = !self.session_policy.is_null() && !minio::is_blank(&self.session_policy.to_string());
        is_limited.then(|| translate(&self.session_policy, PolicyKind::Session)).transpose()
    }

    fn expires_unix_ms(&self) -> Option<u64> {
        let time = OffsetDateTime::parse(self.expiration.as_deref()?, &Rfc3339).ok()?;
        u64::try_from(time.unix_timestamp() * 1000).ok().filter(|unix_ms| *unix_ms > 0)
    }

    fn request(&self, user: Option<String>, access_key: String) -> Result<IdentityRequest, PolicyError> {
        let description = if self.description.is_empty() { &self.name } else { &self.description };
        Ok(IdentityRequest::AddKey {
            account: None,
            user,
            access_key: Some(access_key),
            secret_key: Some(self.secret_key.clone()),
            policy: self.policy()?.as_ref().map(Value::to_string),
            expires_unix_ms: self.expires_unix_ms(),
            description: description.clone(),
        })
    }
}

/// Others are `enabled` and `on`, and nothing in old exports.
fn is_enabled(status: &str) -> bool {
    !matches!(status, "disabled" | "off")
}

fn names(attached: Option<&AttachedPolicies>) -> BTreeSet<String> {
    let names = attached.into_iter().flat_map(|attached| attached.policy.split(','));
    names.map(str::trim).filter(|name| !name.is_empty()).map(str::to_owned).collect()
}

/// The path in the archive of the file with these entries.
pub(super) fn file_name(entries: &str) -> String {
    format!("iam-assets/{entries}.json")
}

fn entries<T: DeserializeOwned>(
    files: &BTreeMap<String, Vec<u8>>,
    name: &str,
) -> Result<BTreeMap<String, T>, String> {
    let name = file_name(name);
    let text = files.get(&name).ok_or_else(|| format!("{name} is missing"))?;
    // The message of the parser may quote a secret key.
    serde_json::from_slice(text)
        .map_err(|error| format!("{name} has another format at column {}", error.column()))
}

/// The files of a zip archive (<https://pkware.cachefly.net/webdocs/casestudies/APPNOTE.TXT>). `None` if it is damaged, or encrypted.
fn unzip(archive: &[u8]) -> Option<BTreeMap<String, Vec<u8>>> {
    let number = |at: usize, bytes: usize| {
        let bytes = archive.get(at..at + bytes)?;
        Some(bytes.iter().rev().fold(0, |number: usize, byte| (number << 8) | usize::from(*byte)))
    };
    // The directory is at the end. Only there the sizes are always known.
    let end = archive.windows(4).rposition(|bytes| bytes == b"PK\x05\x06")?;
    let (count, mut at) = (number(end + 10, 2)?, number(end + 16, 4)?);
    let mut files = BTreeMap::new();
    for _ in 0..count {
        let (method, length, name_length) = (number(at + 10, 2)?, number(at + 20, 4)?, number(at + 28, 2)?);
        let name = archive.get(at + 46..at + 46 + name_length)?;
        let file = number(at + 42, 4)?;
        let start = file + 30 + number(file + 26, 2)? + number(file + 28, 2)?;
        let stored = archive.get(start..start + length)?;
        let mut content = Vec::new();
        match method {
            0 => content.extend_from_slice(stored),
            8 => {
                DeflateDecoder::new(stored).read_to_end(&mut content).ok()?;
            }
            _ => return None,
        }
        files.insert(String::from_utf8_lossy(name).into_owned(), content);
        at += 46 + name_length + number(at + 30, 2)? + number(at + 32, 2)?;
    }
    Some(files)
}

#[cfg(test)]
mod tests {
    use super::*;
    use base64::Engine;
    use base64::engine::general_purpose::STANDARD;
    use serde_json::json;

    /// A compressed file and a stored one. As in MinIO's exports, only the directory says their sizes.
    const ARCHIVE: &str = "UEsDBBQACAAIAEIIl10AAAAAAAAAAAAAAAABAAAAYUvOzy0oSi0uTk3RUUiGswFQSwcIGIUQnhAAAAAWAAAAUEsDBBQACAAAAEIIl10AAAAA\
        AAAAAAAAAAABAAAAYnN0b3JlZFBLBwgL+UNWBgAAAAYAAABQSwECFAMUAAgACABCCJddGIUQnhAAAAAWAAAAAQAAAAAAAAAAAAAAgAEAAAAAYVBLAQIU\
        AxQACAAAAEIIl10L+UNWBgAAAAYAAAABAAAAAAAAAAAAAACAAT8AAABiUEsFBgAAAAACAAIAXgAAAHQAAAAAAA==";

    #[test]
    fn archives_are_read_completely_or_not_at_all() {
        let archive = STANDARD.decode(ARCHIVE).unwrap();
        let files = unzip(&archive).unwrap();
        assert_eq!(files["a"], b"compressed, compressed");
        assert_eq!(files["b"], b"stored");
        // The last two bytes are the length of a comment.
        assert!((0..archive.len() - 2).all(|length| unzip(&archive[..length]).is_none()));
    }

    #[test]
    fn users_may_do_what_they_may_at_minio() {
        fn read<T: DeserializeOwned>(entries: Value) -> BTreeMap<String, T> {
            serde_json::from_value(entries).unwrap()
        }
        let statement = json!({ "Effect": "Allow", "Action": ["s3:*"], "Resource": ["arn:aws:s3:::*"] });
        let all = json!({ "Version": "2012-10-17", "Statement": [statement] });
        let export = Export {
            policies: read(json!({ "photos": all, "readwrite": all })),
            users: read(json!({ "alice": { "secretKey": "secret", "status": "disabled" } })),
            groups: read(json!({ "staff": { "members": ["alice"] }, "empty": { "members": null } })),
            service_accounts: read(json!({
                "of-alice": { "parent": "alice", "status": "on" },
                "of-ldap": { "parent": "uid=carol,dc=example" },
                "of-root": { "parent": "root" },
                "off": { "parent": "alice", "status": "off" },
            })),
            policies_of_users: read(json!({ "alice": { "policy": "readwrite, photos, removed," } })),
            policies_of_groups: BTreeMap::new(),
        };
        let keys = export.new_keys("root", |_| true).into_iter().map(|change| change.what);
        assert_eq!(keys.collect::<Vec<_>>(), ["access key of-alice", "access key of-root"]);
        // Alice has made the export. Her key does not become one of root.
        let keys = export.new_keys("alice", |_| true);
        let Action::Identity(IdentityRequest::AddKey { user, .. }) = &keys[0].action else {
            panic!("no key")
        };
        assert_eq!(user.as_deref(), Some("alice"));
        let Configuration { users, groups, .. } = export.configuration();
        assert_eq!(groups.len(), 2);
        assert!(!users["alice"].enabled && users["alice"].groups.iter().eq(["staff"]));
        assert!(users["alice"].policies.iter().eq(["photos", "readwrite"]));
    }
}
