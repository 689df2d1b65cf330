//! Accounts, users, groups, policies and access keys.

use crate::AccessQuestion;
use crate::QuotaUsage;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::num::{NonZeroU32, NonZeroU64};

/// POST: [`IdentityRequest`].
pub const IDENTITIES_PATH: &str = "/buckets/admin/v1/identities";
/// A simplified form of [`IDENTITIES_PATH`] for managing users who may read and write all buckets. GET lists
/// the users. POST adds a user, with an optional `accessKey` and `secretKey`. DELETE removes a user.
pub const USERS_PATH: &str = "/buckets/admin/v1/users";
/// Query parameter of DELETE on [`USERS_PATH`]: the user to remove.
pub const ACCESS_KEY_PARAMETER: &str = "accessKey";
/// GET: a list of the admin actions that the caller may perform, such as `admin:ServerInfo`. With
/// `?bucket=NAME`, the actions that concern buckets are decided for that bucket.
pub const PERMISSIONS_PATH: &str = "/buckets/admin/v1/permissions";

/// A request about identities, for example `{"addUser":{"name":"alice","policies":["readwrite"]}}`. Each
/// variant documents the type of its response.
///
/// `account` defaults to the caller's own account. Only administrators of the default account can name
/// another account.
// `Debug` is not derived, because some variants contain secret keys.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase", deny_unknown_fields)]
pub enum IdentityRequest {
    /// Lists the accounts. Returns `Vec<AccountInfo>`.
    ListAccounts {},
    /// Creates an account. Returns the [`CreatedKey`] of its root user.
    AddAccount {
        name: String,
        /// The id of the new account, for recreating an account of another deployment whose policies refer to
        /// it by id. Generated if omitted. Only a root user can choose the id.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        id: Option<String>,
    },
    /// Returns [`SessionCredentials`], valid for an hour, with which the root user of the default account
    /// acts as the root user of another account.
    AssumeRoot {
        /// The id or name of the account.
        account: String,
    },
    /// Removes an account, which must have no buckets and no users. Returns nothing.
    RemoveAccount {
        /// The id or name of the account.
        account: String,
    },
    /// Sets the quota of an account. Only administrators of the default account may do this. Returns nothing.
    SetAccountQuota {
        /// The id or name of the account.
        account: String,
        /// The maximum total size of the account's buckets. Unlimited if omitted.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        bytes: Option<u64>,
        /// The maximum number of objects in the account's buckets, including old versions and delete markers.
        /// Unlimited if omitted.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        objects: Option<u64>,
    },
    /// Sets which kinds of public access to the buckets of an account are blocked. Returns nothing.
    BlockPublicAccess {
        #[serde(default, skip_serializing_if = "Option::is_none")]
        account: Option<String>,
        /// The new settings, which replace the current ones.
        block: PublicAccessBlock,
    },
    /// Lists the users of an account. Returns `Vec<UserInfo>`.
    ListUsers {
        #[serde(default, skip_serializing_if = "Option::is_none")]
        account: Option<String>,
    },
    /// Lists the usage of each user who has created buckets. Returns `Vec<UserUsage>`.
    ListUserUsages {
        #[serde(default, skip_serializing_if = "Option::is_none")]
        account: Option<String>,
    },
    /// Sets the combined quota of the buckets that a user has created. Returns nothing.
    SetUserQuota {
        #[serde(default, skip_serializing_if = "Option::is_none")]
        account: Option<String>,
        name: String,
        /// The new quota, which replaces the current one.
        quota: Quota,
    },
    /// Creates a user with an access key. Returns the [`CreatedKey`].
    AddUser {
        #[serde(default, skip_serializing_if = "Option::is_none")]
        account: Option<String>,
        /// The user's name. Generated if omitted. In the default account, the name is also the user's first
        /// access key.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        name: Option<String>,
        /// The secret key. Generated if left out.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        secret_key: Option<String>,
        /// The policies to attach to the new user.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        policies: Vec<String>,
        /// The groups that the new user joins.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        groups: Vec<String>,
    },
    /// Removes a user and the user's access keys. Returns nothing.
    RemoveUser {
        #[serde(default, skip_serializing_if = "Option::is_none")]
        account: Option<String>,
        name: String,
    },
    /// Enables or disables a user. Requests of a disabled user are refused. Returns nothing.
    EnableUser {
        #[serde(default, skip_serializing_if = "Option::is_none")]
        account: Option<String>,
        name: String,
        /// Whether the user's requests are accepted.
        is_enabled: bool,
    },
    /// Lists the access keys of one user, or of all users. Returns `Vec<KeyInfo>`.
    ListKeys {
        #[serde(default, skip_serializing_if = "Option::is_none")]
        account: Option<String>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        user: Option<String>,
    },
    /// Creates an access key. Returns the [`CreatedKey`].
    AddKey {
        #[serde(default, skip_serializing_if = "Option::is_none")]
        account: Option<String>,
        /// The user; the caller if left out.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        user: Option<String>,
        /// The access key. Generated if left out.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        access_key: Option<String>,
        /// The secret key. Generated if left out.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        secret_key: Option<String>,
        /// A policy document that limits the key.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        policy: Option<String>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        expires_unix_ms: Option<u64>,
        #[serde(default, skip_serializing_if = "String::is_empty")]
        description: String,
    },
    /// Removes an access key. Returns nothing.
    RemoveKey { access_key: String },
    /// Enables or disables an access key. Requests signed with a disabled key are refused. Returns nothing.
    EnableKey { access_key: String, is_enabled: bool },
    /// Returns a `bool`: whether the access key has this secret key. The access key may be disabled, and the
    /// comparison does not count as a use of it.
    CompareSecret { access_key: String, secret_key: String },
    /// Lists the groups of an account. Returns `Vec<GroupInfo>`.
    ListGroups {
        #[serde(default, skip_serializing_if = "Option::is_none")]
        account: Option<String>,
    },
    /// Adds users to a group, which is created if it does not exist. Returns nothing.
    AddToGroup {
        #[serde(default, skip_serializing_if = "Option::is_none")]
        account: Option<String>,
        group: String,
        users: Vec<String>,
    },
    /// Removes users from a group. Returns nothing.
    RemoveFromGroup {
        #[serde(default, skip_serializing_if = "Option::is_none")]
        account: Option<String>,
        group: String,
        users: Vec<String>,
    },
    /// Removes a group, which must be empty. Returns nothing.
    RemoveGroup {
        #[serde(default, skip_serializing_if = "Option::is_none")]
        account: Option<String>,
        group: String,
    },
    /// Enables a group that was disabled, so that its users have its policies again. Returns nothing.
    EnableGroup {
        #[serde(default, skip_serializing_if = "Option::is_none")]
        account: Option<String>,
        group: String,
    },
    /// Removes a role with its inline policies, and so ends its sessions. Returns nothing.
    RemoveRole {
        #[serde(default, skip_serializing_if = "Option::is_none")]
        account: Option<String>,
        name: String,
    },
    /// Lists the policies of an account, including the built-in ones. Returns `Vec<PolicyInfo>`.
    ListPolicies {
        #[serde(default, skip_serializing_if = "Option::is_none")]
        account: Option<String>,
    },
    /// Adds or replaces a policy. Returns nothing.
    PutPolicy {
        #[serde(default, skip_serializing_if = "Option::is_none")]
        account: Option<String>,
        name: String,
        /// The policy document.
        text: String,
    },
    /// Removes a policy, which must not be attached to anybody. Returns nothing.
    RemovePolicy {
        #[serde(default, skip_serializing_if = "Option::is_none")]
        account: Option<String>,
        name: String,
    },
    /// Attaches a managed policy to a user or a group, or detaches the policy with this name, which may also
    /// be an inline policy. Returns nothing.
    AttachPolicy {
        #[serde(default, skip_serializing_if = "Option::is_none")]
        account: Option<String>,
        name: String,
        /// The user or group whose policies are changed.
        to: PolicyHolder,
        /// True to attach the policy, false to detach it.
        is_attached: bool,
    },
    /// Gets or sets the rate limits of a user, an account or a bucket. Returns the resulting [`RateLimits`].
    /// Only administrators of the default account can get or set the limits of accounts and buckets with this
    /// request.
    Limit {
        /// The user's account, if the limits are those of a user.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        account: Option<String>,
        of: LimitHolder,
        /// The new limits, which replace all present ones. Nothing changes if left out.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        limits: Option<RateLimits>,
    },
    /// Exports the [`Identities`] of an account, which include everything except access keys.
    Export {
        #[serde(default, skip_serializing_if = "Option::is_none")]
        account: Option<String>,
    },
    /// Creates a policy, user, group, role or OpenID Connect provider, or updates the existing one to match
    /// the definition. Returns the [`CreatedKey`] of a new user, and `null` otherwise.
    Define {
        #[serde(default, skip_serializing_if = "Option::is_none")]
        account: Option<String>,
        /// The name of the identity or, for an OpenID Connect provider, its URL.
        name: String,
        definition: Definition,
    },
    /// Creates a user without an access key, and fails if the user exists. Returns nothing.
    CreateUser {
        #[serde(default, skip_serializing_if = "Option::is_none")]
        account: Option<String>,
        name: String,
        definition: UserDefinition,
    },
    /// Returns a [`Simulation`](crate::Simulation), which reports whether one request would be allowed, and why.
    /// The condition keys that the question does not list take their values from this request.
    Simulate(AccessQuestion),
    /// Returns an [`AccessCheck`](crate::AccessCheck) for all requests that fit the question. The condition keys
    /// that the question does not list can have any value.
    Check(AccessQuestion),
}

/// The identities of an account, keyed by name. No secrets are included.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct Identities {
    /// The account's managed policies, excluding the built-in ones.
    pub policies: BTreeMap<String, PolicyDefinition>,
    pub groups: BTreeMap<String, GroupDefinition>,
    pub roles: BTreeMap<String, RoleDefinition>,
    pub users: BTreeMap<String, UserDefinition>,
    /// The OpenID Connect providers, keyed by URL. Only the default account has providers.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub open_id_providers: BTreeMap<String, OpenIdProviderDefinition>,
}

/// The definition of a user, group, role, managed policy or OpenID Connect provider.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub enum Definition {
    User(UserDefinition),
    Group(GroupDefinition),
    Role(RoleDefinition),
    Policy(PolicyDefinition),
    OpenIdProvider(OpenIdProviderDefinition),
}

/// A user without its access keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct UserDefinition {
    /// Whether the user's requests are accepted.
    pub enabled: bool,
    /// The path in the user's ARN, if it is not `/`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, ts(optional))]
    pub path: Option<String>,
    /// The names of the managed policies that are attached to the user.
    pub policies: BTreeSet<String>,
    /// The documents of the user's inline policies, keyed by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub inline_policies: BTreeMap<String, Value>,
    /// The managed policy that is the user's permissions boundary.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, ts(optional))]
    pub boundary: Option<String>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub tags: BTreeMap<String, String>,
    pub groups: BTreeSet<String>,
    /// The rate limits that all of the user's access keys share.
    #[serde(default, skip_serializing_if = "is_default")]
    pub limits: RateLimits,
    /// The combined quota of the buckets that the user has created.
    #[serde(default, skip_serializing_if = "is_default")]
    pub quota: Quota,
}

impl Default for UserDefinition {
    fn default() -> UserDefinition {
        UserDefinition {
            enabled: true,
            path: None,
            policies: BTreeSet::new(),
            inline_policies: BTreeMap::new(),
            boundary: None,
            tags: BTreeMap::new(),
            groups: BTreeSet::new(),
            limits: RateLimits::default(),
            quota: Quota::default(),
        }
    }
}

/// A group without its users.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct GroupDefinition {
    /// Whether the group's policies are in effect.
    pub enabled: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, ts(optional))]
    pub path: Option<String>,
    pub policies: BTreeSet<String>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub inline_policies: BTreeMap<String, Value>,
}

impl Default for GroupDefinition {
    fn default() -> GroupDefinition {
        GroupDefinition {
            enabled: true,
            path: None,
            policies: BTreeSet::new(),
            inline_policies: BTreeMap::new(),
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct RoleDefinition {
    /// The path in the role's ARN, if it is not `/`. A role's path cannot be changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, ts(optional))]
    pub path: Option<String>,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub description: String,
    /// The trust policy, which specifies who may assume the role.
    pub trust: Value,
    /// The maximum duration of a session; one hour if omitted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, ts(optional))]
    pub session_seconds_max: Option<u32>,
    pub policies: BTreeSet<String>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub inline_policies: BTreeMap<String, Value>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, ts(optional))]
    pub boundary: Option<String>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub tags: BTreeMap<String, String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct PolicyDefinition {
    /// The path in the policy's ARN, if it is not `/`. A policy's path cannot be changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, ts(optional))]
    pub path: Option<String>,
    /// The purpose of the policy. The description cannot be changed after the policy is created.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub description: String,
    /// The policy itself.
    pub document: Value,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub tags: BTreeMap<String, String>,
}

/// An OpenID Connect provider that was registered with IAM.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct OpenIdProviderDefinition {
    /// The client ids (audiences) for which the provider's tokens are accepted.
    pub client_ids: BTreeSet<String>,
    /// The thumbprints (certificate hashes) that were registered for the provider, as in AWS IAM.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub thumbprints: Vec<String>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub tags: BTreeMap<String, String>,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub enum PolicyHolder {
    /// The user of this name.
    User(String),
    /// The group of this name.
    Group(String),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub enum LimitHolder {
    /// The user of this name.
    User(String),
    /// The account with this id or name. The limits apply to all of its users together.
    Account(String),
    /// The bucket with this name. The limits apply to all requests to it together.
    Bucket(String),
}

/// Limits on requests. They apply separately on each node, so a deployment of three nodes allows three times
/// as much. An omitted field means no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(optional_fields))]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct RateLimits {
    /// The maximum number of requests per second. Further requests get 503 `SlowDown`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub requests_per_second: Option<NonZeroU32>,
    /// The maximum number of requests in progress. Further requests get 503 `SlowDown`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub concurrent_requests: Option<NonZeroU32>,
    /// The maximum combined rate of request and response bodies. Faster transfers are throttled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes_per_second: Option<NonZeroU64>,
}

/// The storage limit of a bucket, or of all buckets of a user or account. An omitted field means no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(optional_fields))]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct Quota {
    /// The maximum total size of all objects and versions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes: Option<u64>,
    /// The maximum number of objects, including old versions and delete markers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub objects: Option<u64>,
}

/// Which public access to the buckets of an account is blocked, as in S3.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct PublicAccessBlock {
    /// Refuses requests that set public access control lists.
    pub block_public_acls: bool,
    /// Ignores the public grants in access control lists.
    pub ignore_public_acls: bool,
    /// Refuses public bucket policies.
    pub block_public_policy: bool,
    /// Only the account itself may use buckets with a public policy.
    pub restrict_public_buckets: bool,
}

impl PublicAccessBlock {
    /// Blocks every kind of public access.
    pub const ALL: PublicAccessBlock = PublicAccessBlock {
        block_public_acls: true,
        ignore_public_acls: true,
        block_public_policy: true,
        restrict_public_buckets: true,
    };

    /// Returns the settings that block only what both `self` and `other` block.
    pub fn and(self, other: PublicAccessBlock) -> PublicAccessBlock {
        PublicAccessBlock {
            block_public_acls: self.block_public_acls && other.block_public_acls,
            ignore_public_acls: self.ignore_public_acls && other.ignore_public_acls,
            block_public_policy: self.block_public_policy && other.block_public_policy,
            restrict_public_buckets: self.restrict_public_buckets && other.restrict_public_buckets,
        }
    }
}

/// The combined usage of the buckets of an account.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct AccountUsage {
    /// Current objects.
    pub objects: u64,
    /// The number of noncurrent versions, including delete markers.
    pub noncurrent_versions: u64,
    /// The total size of all bodies, as clients see them.
    pub bytes: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct AccountInfo {
    /// The account id, which has 12 digits.
    pub id: String,
    pub name: String,
    /// The id that identifies the account in access control lists.
    pub canonical_id: String,
    pub users: usize,
    pub buckets: usize,
    /// The combined usage of the account's buckets; `None` if a partition does not respond.
    pub usage: Option<AccountUsage>,
    /// The maximum total size of the account's buckets.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, ts(optional))]
    pub quota_bytes: Option<u64>,
    /// The maximum number of objects in the account's buckets, including old versions and delete markers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, ts(optional))]
    pub quota_objects: Option<u64>,
    /// Which kinds of public access to the account's buckets are blocked.
    pub public_access_block: PublicAccessBlock,
    /// The rate limits that all of the account's users share.
    pub limits: RateLimits,
    /// The usage that counts towards the quota; absent if not known, or if the account has no quota.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, ts(optional))]
    pub quota_usage: Option<QuotaUsage>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct UserInfo {
    pub name: String,
    /// The ARN by which policies refer to the user.
    pub arn: String,
    pub created_unix_ms: u64,
    /// Whether the user's requests are accepted.
    pub is_enabled: bool,
    /// The names of the user's managed and inline policies, excluding the policies of the user's groups.
    pub policies: Vec<String>,
    pub groups: Vec<String>,
    pub access_keys: Vec<String>,
    /// The rate limits that all of the user's access keys share.
    pub limits: RateLimits,
    /// The combined quota of the buckets that the user has created.
    pub quota: Quota,
}

/// The combined usage of the buckets that a user has created, regardless of who wrote the objects. Incomplete
/// multipart uploads are not counted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(optional_fields))]
#[serde(rename_all = "camelCase")]
pub struct UserUsage {
    pub name: String,
    pub buckets: usize,
    /// Current objects.
    pub objects: u64,
    /// The number of noncurrent versions, including delete markers.
    pub noncurrent_versions: u64,
    /// The total size of all objects and versions.
    pub bytes: u64,
    pub quota: Quota,
    /// The usage that counts towards the quota; absent if not known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quota_usage: Option<QuotaUsage>,
}

/// An access key without its secret key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct KeyInfo {
    pub access_key: String,
    /// The user who owns the key; `null` for the account's root user.
    pub user: Option<String>,
    pub created_unix_ms: u64,
    /// When the key was last used, in Unix milliseconds; `null` if no use is known. A use can take up to an
    /// hour to be recorded.
    pub last_used_unix_ms: Option<u64>,
    pub expires_unix_ms: Option<u64>,
    /// Whether the key is refused because it has expired by the node's clock, or has lapsed because its owner
    /// has not signed in. A node of 0.4.0 does not say.
    #[serde(default)]
    pub is_expired: bool,
    pub is_enabled: bool,
    /// Whether the key is refused because its user is disabled.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_user_disabled: bool,
    /// The policy document that restricts the key's permissions.
    pub policy: Option<String>,
    pub description: String,
}

/// A new access key with its secret key. Listings of keys do not contain the secret key, so the caller has to
/// save it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct CreatedKey {
    /// The account's id.
    pub account: String,
    /// The user who owns the key; `null` for the account's root user.
    pub user: Option<String>,
    pub access_key: String,
    pub secret_key: String,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SessionCredentials {
    pub access_key: String,
    pub secret_key: String,
    /// The session token, which requests send in the header `x-amz-security-token`.
    pub session_token: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct GroupInfo {
    pub name: String,
    pub users: Vec<String>,
    /// The names of the group's managed and inline policies.
    pub policies: Vec<String>,
    /// Whether the group's policies are in effect.
    pub is_enabled: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct PolicyInfo {
    pub name: String,
    /// The policy document.
    pub text: String,
    /// How many times the policy is attached to a user, group or role, or is used as a permissions boundary.
    /// Always 0 for a built-in policy, whose uses are not counted.
    pub attachments: u32,
    /// Whether this is a built-in policy, which every deployment has.
    pub is_builtin: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_about_identities_have_their_documented_form() {
        let text = r#"{"addUser":{"name":"alice","policies":["readwrite"]}}"#;
        let request: IdentityRequest = serde_json::from_str(text).unwrap();
        assert_eq!(serde_json::to_string(&request).unwrap(), text);
        assert!(serde_json::from_str::<IdentityRequest>(r#"{"addUser":{"nmae":"typo"}}"#).is_err());
    }
}
