//! The form in which sites exchange identity records: as fields that change independently, without the values
//! that are derived from other records.

mod reconcile;

pub use reconcile::mend;

use crate::link::{self, Link};
use crate::names::DEFAULT_ACCOUNT;
use crate::person::{Person, Setting};
use crate::policy::policy_text;
use crate::record::{
    AccessKey, Account, AccountName, Group, OpenIdProvider, Policy, PolicyVersion, Record, Records, Role,
    User, UserQuota, decode, encode,
};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde_json::{Map, Value};
use std::collections::BTreeMap;

/// The prefix of the access keys with which sites sign their requests to each other.
pub const SITE_KEY_PREFIX: &str = "buckets-site-";
/// The field of an access key or a link that changes whenever its secret changes.
pub const SECRET_FIELD: &str = "secretVersion";
/// The name prefix of the records that block an identity because this site refuses another site's change to
/// that identity.
pub const DENIAL_PREFIX: &str = "site-denial/";

/// The kinds of records that are copied between sites, in the order in which a site applies them. A kind
/// comes after the kinds that it depends on. For example, users come after their groups and policies.
const KINDS: [&str; 13] = [
    Account::KIND,
    AccountName::KIND,
    OpenIdProvider::KIND,
    PolicyVersion::KIND,
    Policy::KIND,
    Group::KIND,
    Role::KIND,
    User::KIND,
    UserQuota::KIND,
    Setting::KIND,
    Person::KIND,
    AccessKey::KIND,
    Link::KIND,
];
const SEALED_SECRET: &str = "sealedSecret";
/// The record fields that each site maintains for itself and does not copy.
const OWN: [&str; 6] = ["keys", "members", "attachments", "boundaries", "bucketId", SEALED_SECRET];
/// The fields of a policy that only make sense together, and so are exchanged as one field.
const DOCUMENT: [&str; 6] =
    ["text", "version", "versionCreatedUnixMs", "newestVersion", "otherVersions", "updatedUnixMs"];
/// The field name for a record that is exchanged as a single value.
const WHOLE: &str = "value";

/// The content of a record, split into fields. Fields with their default value are omitted.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Fields {
    /// Distinguishes the record from earlier records with the same name.
    pub id: String,
    pub values: BTreeMap<String, Value>,
}

/// Returns the position of the record's kind in the order in which sites apply records, or `None` if the kind
/// is not copied.
pub fn rank(name: &str) -> Option<usize> {
    let (kind, _) = name.split_once('/')?;
    KINDS.iter().position(|known| *known == kind)
}

/// Whether `name` is the record of the default account, which exists at all sites even without a record.
pub fn is_default_account(name: &str) -> bool {
    crate::record::account_of_record(name) == Some(DEFAULT_ACCOUNT)
}

/// Whether another site signs its requests with this access key.
pub fn is_key_of_site(access_key: &str, key: &AccessKey) -> bool {
    access_key.starts_with(SITE_KEY_PREFIX) && key.user.is_none() && key.account == DEFAULT_ACCOUNT
}

/// Whether a record stays at this site and is not copied to other sites. That applies to the kinds of records
/// that are never copied, and to the access keys with which sites sign their requests.
pub fn is_local(name: &str, record: &[u8]) -> bool {
    let access_key = name.strip_prefix("key/").filter(|key| key.starts_with(SITE_KEY_PREFIX));
    rank(name).is_none()
        || access_key.is_some_and(|name| decode(record).is_some_and(|key| is_key_of_site(name, &key)))
}

/// Returns the name of the record that blocks all callers who depend on the record `name`.
pub fn denial_record(name: &str) -> String {
    format!("{DENIAL_PREFIX}{name}")
}

/// Whether `name` is the record name of an identity that is copied between sites and can grant access at this
/// site. The default account and built-in policies can grant access without having a record.
pub fn is_in_effect(records: &Records, name: &str) -> bool {
    if let Some(record) = records.get(name) {
        return !is_local(name, record);
    }
    let policy = name.strip_prefix("policy/").and_then(|path| path.split_once('/'));
    is_default_account(name)
        || policy.is_some_and(|(account, name)| policy_text(records, account, name).is_some())
}

/// Returns the record of the access key that this site shares with another site. The key allows only site
/// replication.
pub fn key_of_site(other_site: &str, sealed_secret: &[u8], secret_version: u64, now_unix_ms: u64) -> Bytes {
    let policy = r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"admin:SiteReplicationOperation","Resource":"*"}]}"#;
    encode(&AccessKey {
        account: DEFAULT_ACCOUNT.to_owned(),
        sealed_secret: STANDARD.encode(sealed_secret),
        secret_version,
        created_unix_ms: now_unix_ms,
        policy: Some(policy.to_owned()),
        name: format!("site {other_site}"),
        ..AccessKey::default()
    })
}

/// Returns the name to which the encrypted secret in the record `name` is bound. Returns `None` unless the record
/// is that of an access key or a link.
pub fn secret_name(name: &str) -> Option<&str> {
    name.strip_prefix("key/").or(name.starts_with(link::PREFIX).then_some(name))
}

/// The encrypted secret in the record of an access key or a link.
pub fn sealed_secret(record: &[u8]) -> Option<Vec<u8>> {
    STANDARD.decode(decode::<AccessKey>(record)?.sealed_secret).ok()
}

/// Extracts the account id from `id`, the [`Fields::id`] of an access key.
pub fn account_of_key(id: &str) -> Option<&str> {
    Some(id.split_once('/')?.0)
}

fn is_default(value: &Value) -> bool {
    match value {
        Value::Null | Value::Bool(false) => true,
        Value::Bool(true) => false,
        Value::Number(number) => number.as_u64() == Some(0),
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.values().all(Value::is_null),
    }
}

fn names(list: Option<&Value>) -> impl Iterator<Item = &str> {
    list.and_then(Value::as_array).into_iter().flatten().filter_map(Value::as_str)
}

/// Splits a record into the fields that sites exchange. Returns `None` if the record cannot be read.
pub fn fields_of(name: &str, record: &[u8]) -> Option<Fields> {
    let mut all = match serde_json::from_slice(record).ok()? {
        Value::Object(all) if !name.starts_with("user-quota/") => all,
        whole => return Some(Fields { id: String::new(), values: [(WHOLE.to_owned(), whole)].into() }),
    };
    // Treat default values as absent, because a record copied from another site omits them.
    let given = |field: &str| all.get(field).filter(|value| !is_default(value));
    let text = |field: &str| given(field).and_then(Value::as_str);
    let created = given("createdUnixMs").map(Value::to_string).unwrap_or_default();
    let id = match text("id") {
        _ if is_default_account(name) => String::new(),
        Some(id) => id.to_owned(),
        None if name.starts_with("key/") => format!("{}/{created}", text("account").unwrap_or_default()),
        None => created,
    };
    let mut values = BTreeMap::new();
    if name.starts_with("policy/") {
        let document = DOCUMENT.iter().filter_map(|field| all.remove_entry(*field));
        values.insert("document".to_owned(), Value::Object(document.collect()));
    }
    let groups = all.remove("groups");
    let permissions = all.remove("permissions").unwrap_or_default();
    values.extend(names(groups.as_ref()).map(|group| (format!("groups/{group}"), true.into())));
    values
        .extend(names(permissions.get("attached")).map(|policy| (format!("attached/{policy}"), true.into())));
    let inline = permissions.get("inline").and_then(Value::as_object).into_iter().flatten();
    values.extend(inline.map(|(policy, text)| (format!("inline/{policy}"), text.clone())));
    // Default values are dropped, except for a quota of 0, which differs from having no quota.
    values.extend(all.into_iter().filter(|(field, value)| {
        !OWN.contains(&field.as_str())
            && (!is_default(value) || field.starts_with("quota") && !value.is_null())
    }));
    Some(Fields { id, values })
}

/// Builds a record from its exchanged fields. The fields that each site maintains for itself are taken from
/// `former`, until [`mend`] recomputes them.
///
/// An administrator's disabling of an access key outweighs what the key's owner has done at another site before
/// the disabling arrived there.
pub fn record_of(
    values: &BTreeMap<String, Value>,
    former: Option<&[u8]>,
    sealed_secret: Option<&[u8]>,
) -> Bytes {
    if let Some(whole) = values.get(WHOLE) {
        return whole.to_string().into();
    }
    let mut all: Map<String, Value> =
        former.and_then(|former| serde_json::from_slice(former).ok()).unwrap_or_default();
    all.retain(|field, _| OWN.contains(&field.as_str()));
    all.extend(sealed_secret.map(|sealed| (SEALED_SECRET.to_owned(), STANDARD.encode(sealed).into())));
    let mut groups = Vec::new();
    let mut attached = Vec::new();
    let mut inline = Map::new();
    for (field, value) in values {
        match (field.split_once('/'), value) {
            (Some(("groups", group)), _) => groups.push(group),
            (Some(("attached", policy)), _) => attached.push(policy),
            (Some(("inline", policy)), _) => drop(inline.insert(policy.to_owned(), value.clone())),
            (None, Value::Object(document)) if field == "document" => all.extend(document.clone()),
            _ => drop(all.insert(field.clone(), value.clone())),
        }
    }
    if all.contains_key("isDisabledEverywhere") {
        all.insert("isDisabled".to_owned(), true.into());
        all.remove("isDisabledByOwner");
    }
    if !groups.is_empty() {
        all.insert("groups".to_owned(), groups.into());
    }
    if !attached.is_empty() || !inline.is_empty() {
        all.insert("permissions".to_owned(), serde_json::json!({ "attached": attached, "inline": inline }));
    }
    Value::Object(all).to_string().into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::person::Profile;
    use crate::record::{Permissions, PublicAccessBlock};
    use std::fmt::Debug;

    fn check<R: Record + PartialEq + Debug>(record: R) {
        let name = format!("{}/111122223333/name", R::KIND);
        let stored = encode(&record);
        let fields = fields_of(&name, &stored).unwrap();
        let copy = record_of(&fields.values, Some(&stored), None);
        assert_eq!(decode::<R>(&copy), Some(record));
        assert_eq!(fields_of(&name, &copy), Some(fields));
    }

    #[test]
    fn a_record_is_the_same_after_it_was_taken_apart() {
        let set = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
        let permissions = Permissions {
            attached: set(&["a/b", "c"]),
            inline: [("own".to_owned(), "{}".to_owned())].into(),
        };
        let tags = [("empty".to_owned(), String::new())].into();
        check(User {
            id: "AIDA1".into(),
            groups: set(&["g"]),
            keys: set(&["k"]),
            permissions,
            tags,
            ..User::default()
        });
        check(Policy {
            text: "{}".into(),
            version: 2,
            other_versions: [1].into(),
            attachments: 3,
            ..Policy::default()
        });
        check(Account {
            quota_bytes: Some(0),
            public_access_block: Some(PublicAccessBlock::default()),
            ..Account::default()
        });
        check(AccessKey {
            sealed_secret: "c2VjcmV0".into(),
            secret_version: u64::MAX,
            ..AccessKey::default()
        });
        check(UserQuota { bytes: Some(0), objects: None });
        check(AccountName("111122223333".into()));
        check(Role::default());
        let profile = Profile { groups: vec!["g".into()], ..Profile::default() };
        check(Person { id: "1".into(), profile, keys: set(&["k"]), ..Person::default() });
    }
}
