//! The identity records, which are stored as JSON. Most records that belong to an account are named
//! `KIND/ACCOUNT/NAME`. Access keys are named `key/ACCESS_KEY`, because they are unique in the whole
//! deployment.

use crate::names::DEFAULT_ACCOUNT;
use bytes::Bytes;
use rpds::RedBlackTreeMapSync;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::num::{NonZeroU32, NonZeroU64};
use std::rc::Rc;

/// The maximum number of name prefixes that [`other_spelling`] tracks at the same time. Ordinary names need
/// only a few. More are needed only if somebody has created names to slow down the search.
const SPELLINGS_MAX: usize = 16;

/// All records of a deployment, by name.
pub type Records = RedBlackTreeMapSync<String, Bytes>;

/// A kind of record.
pub trait Record: Serialize + DeserializeOwned {
    /// The prefix of the names of this kind of record.
    const KIND: &'static str;
    /// The noun for this kind of record in error messages.
    const NOUN: &'static str;
}

macro_rules! records {
    ($($type:ident $kind:literal $noun:literal;)+) => {
        $(impl Record for $type {
            const KIND: &'static str = $kind;
            const NOUN: &'static str = $noun;
        })+
    };
}

records! {
    Account "account" "Account";
    AccountUsage "account-usage" "Usage";
    User "user" "User";
    UserQuota "user-quota" "Quota";
    Group "group" "Group";
    Role "role" "Role";
    Policy "policy" "Policy";
    PolicyVersion "policy-version" "Policy version";
    OpenIdProvider "openid-provider" "Provider";
    AccessKey "key" "Access key";
    AccountName "account-name" "Account";
    SessionSecret "sessions" "Key of sessions";
}

/// An account: it owns buckets, users and policies.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Account {
    /// The unique name of the account, which is easier for people to use than its numeric id.
    pub name: String,
    pub created_unix_ms: u64,
    /// The public access block for all buckets of the account. `None` if it was never set or has been
    /// removed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub public_access_block: Option<PublicAccessBlock>,
    /// The rate limits that all of the account's users share.
    pub limits: RateLimits,
    /// The maximum total size of the account's buckets.
    pub quota_bytes: Option<u64>,
    /// The maximum number of objects in the account's buckets, including old versions and delete markers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub quota_objects: Option<u64>,
    /// The access keys of the account's root user.
    pub keys: BTreeSet<String>,
}

/// The resources of which an account can have only a limited amount.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum AccountLimit {
    Users,
    Groups,
    Roles,
    /// The number of the account's own managed policies.
    Policies,
    /// The number of access keys of the account's users, excluding the root user.
    AccessKeys,
    /// The total size of the account's users, groups, roles, policies, policy versions, links and users'
    /// access keys.
    Bytes,
}

/// An account's current usage of each limit. Entries that are zero are omitted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct AccountUsage(pub(crate) BTreeMap<AccountLimit, u64>);

/// Limits on requests, which apply separately on each node. A field that is `None` means no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct RateLimits {
    pub requests_per_second: Option<NonZeroU32>,
    pub concurrent_requests: Option<NonZeroU32>,
    /// Bytes of request and response bodies together.
    pub bytes_per_second: Option<NonZeroU64>,
}

/// The kinds of public access that are blocked, regardless of policies and access control lists.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct PublicAccessBlock {
    /// Refuses requests that set public access control lists.
    pub block_public_acls: bool,
    /// Ignores grants to everybody.
    pub ignore_public_acls: bool,
    /// Refuses public bucket policies.
    pub block_public_policy: bool,
    /// Only the account itself may use buckets with a public policy.
    pub restrict_public_buckets: bool,
}

impl PublicAccessBlock {
    /// Returns the settings that block everything that either `self` or `other` blocks.
    pub fn or(self, other: PublicAccessBlock) -> PublicAccessBlock {
        PublicAccessBlock {
            block_public_acls: self.block_public_acls | other.block_public_acls,
            ignore_public_acls: self.ignore_public_acls | other.ignore_public_acls,
            block_public_policy: self.block_public_policy | other.block_public_policy,
            restrict_public_buckets: self.restrict_public_buckets | other.restrict_public_buckets,
        }
    }
}

/// The policies of a user, group or role.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Permissions {
    /// The names of managed policies.
    pub attached: BTreeSet<String>,
    /// The documents of the inline policies, keyed by name.
    pub inline: BTreeMap<String, String>,
}

/// The policy of a bucket or role. An ARN in the policy refers to the identity that had the ARN when the
/// policy was stored, not to one that gets the name later.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResourcePolicy {
    /// The policy text exactly as it was sent.
    pub(crate) text: String,
    /// The unique ids of the principals that the policy names, keyed by ARN.
    pub(crate) ids: BTreeMap<String, String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct User {
    /// The unique id of the user, which is never reused for another user.
    pub id: String,
    /// The IAM path of the user, such as `/` or `/team/`.
    pub path: String,
    pub created_unix_ms: u64,
    /// Whether all requests of the user are refused.
    pub is_disabled: bool,
    /// The names of the user's groups.
    pub groups: BTreeSet<String>,
    pub permissions: Permissions,
    /// The name of the managed policy that is the user's permissions boundary.
    pub boundary: Option<String>,
    pub tags: BTreeMap<String, String>,
    /// The rate limits that all of the user's access keys share.
    pub limits: RateLimits,
    pub keys: BTreeSet<String>,
}

impl User {
    /// Returns a hash of the user's id. A bucket identifies its creator by this hash, which is the id of the
    /// bucket's creator document. So any node can find the buckets that the user has created.
    pub fn id_hash(&self) -> u64 {
        xxhash_rust::xxh3::xxh3_64(self.id.as_bytes())
    }
}

/// The combined quota of the buckets that a user has created. A field that is `None` means no limit.
///
/// Every write to such a bucket needs the quota, but knows only a hash of the user's id. So the quota is a
/// separate record, named after that hash.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct UserQuota {
    pub bytes: Option<u64>,
    /// The maximum number of objects, including old versions and delete markers.
    pub objects: Option<u64>,
}

impl UserQuota {
    /// Returns the quota of the user with this [`User::id_hash`].
    pub fn of(records: &Records, account: &str, id_hash: u64) -> UserQuota {
        get(records, &UserQuota::path(account, id_hash)).unwrap_or_default()
    }

    pub(crate) fn path(account: &str, id_hash: u64) -> String {
        format!("{account}/{id_hash:016x}")
    }
}

/// A group of users.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Group {
    /// The unique id of the group, which is never reused for another group.
    pub id: String,
    pub path: String,
    pub created_unix_ms: u64,
    /// Whether the group grants nothing. The denials of a disabled group stay in force.
    pub is_disabled: bool,
    /// The number of users in the group.
    pub members: u32,
    pub permissions: Permissions,
}

/// A role: permissions that others can assume for a time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Role {
    /// The unique id of the role, which is never reused for another role.
    pub id: String,
    pub path: String,
    pub created_unix_ms: u64,
    pub description: String,
    /// The trust policy, which specifies who may assume the role.
    pub trust: ResourcePolicy,
    pub session_seconds_max: u32,
    pub permissions: Permissions,
    pub boundary: Option<String>,
    pub tags: BTreeMap<String, String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Policy {
    /// The unique id of the policy, which is never reused for another policy.
    pub id: String,
    pub path: String,
    pub created_unix_ms: u64,
    /// When the policy's newest version was created.
    pub updated_unix_ms: u64,
    pub description: String,
    /// The document of the default version, which is the version in effect.
    pub text: String,
    /// The number of the default version.
    pub version: u32,
    pub version_created_unix_ms: u64,
    /// The highest version number ever assigned. Version numbers are never reused.
    pub newest_version: u32,
    /// The numbers of the versions other than the default version.
    pub other_versions: BTreeSet<u32>,
    pub tags: BTreeMap<String, String>,
    /// The number of users, groups and roles that the policy is attached to.
    pub attachments: u32,
    /// The number of users and roles that have the policy as their permissions boundary.
    pub boundaries: u32,
}

/// A version of a managed policy. Only non-default versions are stored as separate records.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct PolicyVersion {
    pub text: String,
    pub created_unix_ms: u64,
}

/// An OpenID Connect provider. Its name is its URL without the scheme.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct OpenIdProvider {
    pub created_unix_ms: u64,
    pub url: String,
    /// The client ids (audiences) for which the provider's tokens are accepted.
    pub client_ids: BTreeSet<String>,
    /// Hashes of certificates. They are stored and returned to clients, but not checked, because the
    /// machine's trust store decides which certificates are trusted.
    pub thumbprints: Vec<String>,
    pub tags: BTreeMap<String, String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct AccessKey {
    /// The account that the key belongs to.
    pub account: String,
    /// The name and id of the key's user; `None` for the account's root user. The name is empty for a person
    /// from an identity provider.
    pub user: Option<(String, String)>,
    /// The encrypted secret key, in Base64.
    pub sealed_secret: String,
    /// A random value that changes whenever the secret key is set, and so distinguishes the current secret
    /// key from all earlier ones of an access key with this name. A timestamp would not do, because clients
    /// can choose when a change happens and so could make a timestamp repeat.
    pub secret_version: u64,
    pub created_unix_ms: u64,
    pub expires_unix_ms: Option<u64>,
    /// Whether requests signed with the key are refused.
    pub is_disabled: bool,
    /// Whether the key's owner has disabled the key, and so may enable it again. A build that does not know this
    /// field drops it, and then only an administrator can enable the key.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_disabled_by_owner: bool,
    /// Whether an administrator has disabled the key. No change by the owner writes this field, so the field
    /// survives when sites merge such a change. See [`crate::sites::record_of`].
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_disabled_everywhere: bool,
    /// A policy that restricts the key to a subset of its user's permissions.
    pub policy: Option<String>,
    /// A human-readable name for the key.
    pub name: String,
    /// A human-readable description of the key.
    pub description: String,
}

impl AccessKey {
    /// Whether the key is disabled, and its owner may not enable it.
    pub fn is_disabled_by_administrator(&self) -> bool {
        self.is_disabled && !self.is_disabled_by_owner
    }

    /// Returns the key in the state in which only an administrator can enable it.
    #[must_use]
    pub fn disabled_by_administrator(self) -> AccessKey {
        AccessKey { is_disabled: true, is_disabled_by_owner: false, is_disabled_everywhere: true, ..self }
    }

    /// Returns the account and the unique id of the key's owner, in the form of
    /// [`Caller::link_owner`](crate::Caller::link_owner).
    pub fn owner(&self) -> String {
        format!("{}/{}", self.account, self.user.as_ref().map_or("root", |(_, id)| id.as_str()))
    }
}

/// The key that protects session tokens, encrypted like the secret keys of users; in Base64.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SessionSecret(pub(crate) String);

/// Maps an account name to the account's id. This record prevents two accounts from getting the same name
/// concurrently.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct AccountName(pub(crate) String);

/// Returns the path `ACCOUNT/NAME` of a record that belongs to an account.
pub(crate) fn in_account(account: &str, name: &str) -> String {
    format!("{account}/{name}")
}

pub(crate) fn row<R: Record>(path: &str) -> String {
    format!("{}/{path}", R::KIND)
}

thread_local! {
    static DECODED: Cell<u64> = const { Cell::new(0) };
}

/// Returns how many records this thread has decoded. Tests use the count to bound the cost of requests.
pub fn records_decoded() -> u64 {
    DECODED.get()
}

pub(crate) fn decode<R: Record>(record: &[u8]) -> Option<R> {
    DECODED.set(DECODED.get() + 1);
    serde_json::from_slice(record).ok()
}

pub(crate) fn encode<R: Record>(record: &R) -> Bytes {
    let Ok(json) = serde_json::to_vec(record) else { unreachable!("every record can be written as JSON") };
    json.into()
}

/// A user, group, role or policy of an account; `None` if it does not exist or cannot be read.
pub fn get_of_account<R: Record>(records: &Records, account: &str, name: &str) -> Option<R> {
    get(records, &in_account(account, name))
}

/// The name of an account's record.
pub fn account_record(account: &str) -> String {
    row::<Account>(account)
}

/// The name of an access key's record.
pub fn access_key_record(access_key: &str) -> String {
    row::<AccessKey>(access_key)
}

/// Returns the account id, if `name` is the name of an account's record.
pub fn account_of_record(name: &str) -> Option<&str> {
    name.strip_prefix(Account::KIND)?.strip_prefix('/')
}

/// The id of the account with this id or name.
pub fn find_account(records: &Records, named: &str) -> Option<String> {
    match named {
        "default" | DEFAULT_ACCOUNT => Some(DEFAULT_ACCOUNT.to_owned()),
        id if get::<Account>(records, id).is_some() => Some(id.to_owned()),
        name => get(records, name).map(|AccountName(id)| id),
    }
}

/// Reads a record by its path, which is its name without the kind: usually `ACCOUNT/NAME`, an account id or
/// an access key. Returns `None` if the record does not exist or cannot be read.
pub fn get<R: Record>(records: &Records, path: &str) -> Option<R> {
    decode(records.get(&row::<R>(path))?)
}

/// Finds the name of a record in an account that differs from `name` only in ASCII case. Returns `None` if
/// `name` itself exists, if there is no unique match, or if more than `SPELLINGS_MAX` spellings of a prefix
/// match. Anybody with an access key can trigger this search for any name, so the search follows matching
/// prefixes instead of scanning all names.
pub fn other_spelling(records: &Records, kind: &str, account: &str, name: &str) -> Option<String> {
    let prefix = format!("{kind}/{account}/");
    if records.contains_key(&format!("{prefix}{name}")) {
        return None;
    }
    let begins_a_name = |start: &String| {
        records.range(start.clone()..).next().is_some_and(|(row, _)| row.starts_with(start.as_str()))
    };
    let mut spellings = vec![prefix.clone()];
    for letter in name.chars() {
        let cases = [letter.to_ascii_lowercase(), letter.to_ascii_uppercase()];
        let longer = spellings.iter().flat_map(|start| cases.map(|letter| format!("{start}{letter}")));
        spellings = longer.filter(begins_a_name).collect();
        // Characters without case, such as digits, produce each spelling twice.
        spellings.dedup();
        if !(1..=SPELLINGS_MAX).contains(&spellings.len()) {
            return None;
        }
    }
    spellings.retain(|row| records.contains_key(row));
    match &spellings[..] {
        [only] => only.strip_prefix(&prefix).map(str::to_owned),
        _ => None,
    }
}

/// Lists all accounts or access keys in name order. Records that this version cannot read are skipped.
pub fn list<R: Record>(records: &Records) -> impl Iterator<Item = (&str, R)> {
    list_from(records, row::<R>(""), "")
}

/// Lists all users, groups, roles or policies of an account in name order.
pub fn list_of_account<'a, R: Record>(
    records: &'a Records,
    account: &str,
) -> impl Iterator<Item = (&'a str, R)> {
    list_of_account_from(records, account, "")
}

/// Lists the users, groups, roles or policies of an account in name order, starting at the name `first`.
pub fn list_of_account_from<'a, R: Record>(
    records: &'a Records,
    account: &str,
    first: &str,
) -> impl Iterator<Item = (&'a str, R)> {
    list_from(records, row::<R>(&in_account(account, "")), first)
}

/// Lists the records of an account whose names are in the sorted list `names`, starting at the name `first`.
pub fn list_named<'a, R: Record>(
    records: &'a Records,
    account: &'a str,
    names: &'a [Rc<str>],
    first: &str,
) -> impl Iterator<Item = (&'a str, R)> + use<'a, R> {
    let names = &names[names.partition_point(|name| **name < *first)..];
    names.iter().filter_map(move |name| Some((&**name, get_of_account(records, account, name)?)))
}

pub(crate) fn list_from<'a, R: Record>(
    records: &'a Records,
    prefix: String,
    first: &str,
) -> impl Iterator<Item = (&'a str, R)> {
    let len = prefix.len();
    records
        .range(prefix.clone() + first..)
        .take_while(move |(name, _)| name.starts_with(&prefix))
        .filter_map(move |(name, record)| Some((name.get(len..)?, decode(record)?)))
}
