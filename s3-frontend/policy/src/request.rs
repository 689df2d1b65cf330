//! The input of an authorization decision: the principal, the action, the resource and the condition keys of
//! a request.

use crate::action::Action;
use crate::key::{ConditionKey, KeyName};
use crate::value::Value;
use std::cell::Cell;
use std::net::IpAddr;

/// One request for one action. An operation that needs several actions is decided once for each.
#[derive(Clone)]
pub struct Request<'a> {
    /// The sender of the request.
    pub principal: Principal<'a>,
    /// The action to authorize.
    pub action: Action,
    /// The resource on which the action is performed.
    pub resource: Resource<'a>,
    /// The account that owns the resource. For a resource that is being created, this is the requester's
    /// account.
    pub resource_account: &'a str,
    /// When the request arrived, in Unix milliseconds.
    pub time_millis: i64,
    /// The IP address from which the request came, or `None` if the address is unknown.
    pub source_ip: Option<IpAddr>,
    /// Whether the request came over TLS.
    pub is_tls: bool,
    /// Supplies all other condition keys, such as headers, query parameters and tags.
    pub context: &'a dyn Context,
    /// The budget of steps for matching policies against this request. All decisions that are needed for one
    /// response share the budget.
    pub effort: &'a Effort,
}

/// The remaining budget of steps for wildcard matching. When the budget is exhausted, the request is denied.
///
/// The cost of matching can grow with the length of the policy times the length of the text. Without a
/// budget, a user who writes policies and sends requests could keep a server busy.
#[derive(Debug)]
pub struct Effort(Cell<u32>);

/// The full budget of matching steps, which takes a few milliseconds to spend. Typical policies need a few
/// hundred steps.
const STEPS_MAX: u32 = 1_000_000;
/// Steps that each decision adds to the budget, up to `STEPS_MAX`. A response about thousands of objects
/// needs one decision per object.
const STEPS_OF_DECISION: u32 = 10_000;

impl Default for Effort {
    fn default() -> Effort {
        Effort(Cell::new(STEPS_MAX))
    }
}

impl Effort {
    pub(crate) fn begin_decision(&self) {
        self.0.set(STEPS_MAX.min(self.0.get() + STEPS_OF_DECISION));
    }

    /// Spends one step of the budget. Returns `false` if no step was left.
    pub(crate) fn step(&self) -> bool {
        let left = self.0.get();
        self.0.set(left.saturating_sub(1));
        left > 0
    }

    /// Spends several steps of the budget at once.
    pub(crate) fn spend(&self, steps: usize) {
        let steps = u32::try_from(steps).unwrap_or(u32::MAX);
        self.0.set(self.0.get().saturating_sub(steps));
    }

    pub(crate) fn is_used_up(&self) -> bool {
        self.0.get() == 0
    }
}

/// The condition keys that are not part of [`Request`] itself.
pub trait Context {
    /// Returns value number `nth` (from 0) of a condition key. Returns `None` if the key has no more values,
    /// or the request does not have the key.
    ///
    /// Tag names in `aws:` keys are case-insensitive. The tag names of S3 objects are case-sensitive.
    fn value(&self, key: &ConditionKey, nth: usize) -> Option<Value<'_>>;

    /// Whether the policies already checked this condition key in an earlier request that the current request
    /// continues, as UploadPart continues CreateMultipartUpload. The key's value is no longer known, so
    /// conditions on the key must not deny the current request.
    fn was_checked(&self, _: KeyName) -> bool {
        false
    }

    /// Whether the key has the context's value in all the requests about which [`openings`](crate::openings())
    /// asks, although the senders of other requests can choose its value.
    fn is_fixed(&self, _: KeyName) -> bool {
        false
    }

    /// Whether the existing object may have tags that the context does not know, as in a gateway bucket.
    fn hides_existing_tags(&self) -> bool {
        false
    }

    /// Whether the bucket has tags that [`Context::value`] does not return, because the bucket has no ABAC.
    fn hides_bucket_tags(&self) -> bool {
        false
    }

    /// Returns the value of the bucket's tag `key`, even if the tag is [hidden](Context::hides_bucket_tags).
    fn bucket_tag(&self, _key: &str) -> Option<&str> {
        None
    }

    /// Whether the request names the source of a fork in place of the fork, in which a link is created or used.
    /// Only the statements that forbid links, but not reading, apply to such a request.
    fn is_for_fork(&self) -> bool {
        false
    }

    /// Whether the context's values for the key override the values in [`Request`] itself. Simulated requests
    /// use this.
    fn replaces(&self, _: &ConditionKey) -> bool {
        false
    }

    /// For a request to a snapshot, returns the names that clients can use in place of the bucket name to
    /// read the snapshot.
    fn snapshot_names(&self) -> &[String] {
        &[]
    }

    /// For a request that copies from a snapshot, returns one value of `s3:x-amz-copy-source` for each name
    /// of the snapshot.
    fn snapshot_sources(&self) -> &[String] {
        &[]
    }

    /// Returns the index (from 0) of the value to substitute for a policy variable whose key has several
    /// values, or `None` if no value is chosen.
    fn chosen_value(&self, _: &ConditionKey) -> Option<usize> {
        None
    }

    /// Whether a policy variable for this key is matched case-insensitively.
    fn ignores_case_of(&self, _: &ConditionKey) -> bool {
        false
    }
}

/// Wraps a `Context` and selects value number `nth` as the substitution for the policy variable of `key`.
pub(crate) struct Choice<'a> {
    pub(crate) context: &'a dyn Context,
    pub(crate) key: &'a ConditionKey,
    pub(crate) nth: usize,
}

impl Context for Choice<'_> {
    fn value(&self, key: &ConditionKey, nth: usize) -> Option<Value<'_>> {
        self.context.value(key, nth)
    }

    fn was_checked(&self, name: KeyName) -> bool {
        self.context.was_checked(name)
    }

    fn hides_existing_tags(&self) -> bool {
        self.context.hides_existing_tags()
    }

    fn replaces(&self, key: &ConditionKey) -> bool {
        self.context.replaces(key)
    }

    fn snapshot_names(&self) -> &[String] {
        self.context.snapshot_names()
    }

    fn snapshot_sources(&self) -> &[String] {
        self.context.snapshot_sources()
    }

    fn chosen_value(&self, key: &ConditionKey) -> Option<usize> {
        self.key.is_same(key).then_some(self.nth)
    }
}

/// An empty context, without any condition keys.
impl Context for () {
    fn value(&self, _: &ConditionKey, _: usize) -> Option<Value<'_>> {
        None
    }
}

/// A context that is a list of keys and values. A multi-valued key appears once per value.
impl Context for Vec<(ConditionKey, String)> {
    fn value(&self, key: &ConditionKey, nth: usize) -> Option<Value<'_>> {
        self.iter().filter(|(name, _)| name == key).nth(nth).map(|(_, value)| Value::Text(value))
    }
}

/// The sender of a request.
#[derive(Clone, Copy, Debug)]
pub enum Principal<'a> {
    /// The sender of an unsigned request.
    Anonymous,
    /// The holder of an access key.
    Identity(&'a Identity),
    /// A service, such as `logging.s3.amazonaws.com`.
    Service(&'a str),
    /// A user of an identity provider who wants to assume a role. Contains the provider, such as
    /// `accounts.google.com`.
    Federated(&'a str),
}

/// The holder of an access key.
#[derive(Clone, Debug, PartialEq)]
pub struct Identity {
    /// The kind of identity: root user, user or session.
    pub kind: IdentityKind,
    /// The account's id, 12 digits.
    pub account: String,
    /// The account's canonical user id, 64 hex digits.
    pub canonical_id: String,
    /// The identity's ARN: `arn:aws:iam::ACCOUNT:root`, `...:user/NAME`,
    /// `arn:aws:sts::ACCOUNT:assumed-role/ROLE/SESSION` for a role's session, or `...:federated-user/NAME`
    /// for a federated user.
    pub arn: String,
    /// For a role's session, the ARN of the role. For a GetFederationToken session, the ARN of the user who
    /// requested the session. `None` for all other identities.
    pub source_arn: Option<String>,
    /// The unique id of the role or user that `source_arn` names.
    pub source_id: Option<String>,
    /// The unique id, which is the value of `aws:userid`. The id of a user or role is never reused.
    pub id: String,
    /// The value of `aws:username`, which is set for users and for people from an identity provider.
    pub user_name: Option<String>,
    /// The principal's tags, which conditions read as `aws:PrincipalTag/KEY`.
    pub tags: Vec<(String, String)>,
    /// The identity's own condition keys: `aws:groups`, and claims from an identity provider such as
    /// `jwt:email`. A multi-valued key appears once per value.
    pub keys: Vec<(ConditionKey, String)>,
}

/// The kinds of [`Identity`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IdentityKind {
    /// The account's root user: identity policies do not limit it.
    Root,
    /// A user.
    User,
    /// The session of a role.
    AssumedRole,
    /// A session that a user requested with GetFederationToken, or a person from an identity provider.
    FederatedUser,
}

/// The resource on which an action is performed.
#[derive(Clone, Copy, Debug)]
pub enum Resource<'a> {
    /// The account as a whole, as for listing buckets or for administration.
    Account,
    /// A bucket, by name.
    Bucket(&'a str),
    /// An object.
    Object {
        /// The name of the object's bucket.
        bucket: &'a str,
        /// The object's key.
        key: &'a str,
    },
    /// Every possible object in the named bucket. A single statement must allow all of these objects, and no
    /// statement may deny any of them.
    AllObjects(&'a str),
    /// Any other resource, such as a role, identified by its ARN.
    Arn(&'a str),
}

impl Request<'_> {
    /// Returns value number `nth` of a condition key, taken from the request's own fields, its principal or
    /// its context.
    pub(crate) fn value(&self, key: &ConditionKey, nth: usize) -> Option<Value<'_>> {
        let value = match key.name {
            _ if self.context.replaces(key) => return self.context.value(key, nth),
            KeyName::AwsCurrentTime => Value::Date(self.time_millis),
            KeyName::AwsEpochTime => Value::Number(self.time_millis.div_euclid(1000)),
            KeyName::AwsSourceIp => Value::Address(self.source_ip?),
            KeyName::AwsSecureTransport => Value::Flag(self.is_tls),
            // Always false, because no service here sends requests on behalf of a principal.
            KeyName::AwsViaAwsService => Value::Flag(false),
            KeyName::AwsResourceAccount | KeyName::S3ResourceAccount => Value::Text(self.resource_account),
            KeyName::AwsPrincipalAccount
            | KeyName::AwsPrincipalArn
            | KeyName::AwsPrincipalIsAwsService
            | KeyName::AwsPrincipalServiceName
            | KeyName::AwsPrincipalTag
            | KeyName::AwsPrincipalType
            | KeyName::AwsUserId
            | KeyName::AwsUserName => self.principal.value(key)?,
            KeyName::AwsAssumedRoot | KeyName::AwsFederatedProvider | KeyName::AwsGroups | KeyName::Other => {
                return self.principal.own_key(key, nth).or_else(|| self.context.value(key, nth));
            }
            _ => return self.context.value(key, nth),
        };
        (nth == 0).then_some(value)
    }
}

impl<'a> Principal<'a> {
    pub(crate) fn own_key(self, key: &ConditionKey, nth: usize) -> Option<Value<'a>> {
        let Principal::Identity(identity) = self else { return None };
        let mut values = identity.keys.iter().filter(|(known, _)| known.is_same(key));
        values.nth(nth).map(|(_, value)| Value::Text(value))
    }

    fn value(self, key: &ConditionKey) -> Option<Value<'a>> {
        let identity = match self {
            Principal::Identity(identity) => identity,
            // https://docs.aws.amazon.com/IAM/latest/UserGuide/reference_policies_variables.html#principaltable
            Principal::Anonymous => {
                return match key.name {
                    KeyName::AwsPrincipalAccount | KeyName::AwsUserId => Some(Value::Text(ANONYMOUS)),
                    KeyName::AwsPrincipalType => Some(Value::Text("Anonymous")),
                    _ => None,
                };
            }
            Principal::Service(name) => {
                return match key.name {
                    KeyName::AwsPrincipalIsAwsService => Some(Value::Flag(true)),
                    KeyName::AwsPrincipalServiceName => Some(Value::Text(name)),
                    _ => None,
                };
            }
            Principal::Federated(_) => return None,
        };
        let text = match key.name {
            KeyName::AwsPrincipalIsAwsService => return Some(Value::Flag(false)),
            KeyName::AwsPrincipalAccount => &identity.account,
            // For a session of a role, `aws:PrincipalArn` is the ARN of the role, not of the session.
            KeyName::AwsPrincipalArn if identity.kind == IdentityKind::AssumedRole => {
                identity.source_arn.as_ref()?
            }
            KeyName::AwsPrincipalArn => &identity.arn,
            KeyName::AwsPrincipalTag => {
                &identity.tags.iter().find(|(tag, _)| tag.eq_ignore_ascii_case(&key.detail))?.1
            }
            KeyName::AwsPrincipalType => identity.kind.name(),
            KeyName::AwsUserId => &identity.id,
            KeyName::AwsUserName => identity.user_name.as_ref()?,
            _ => return None,
        };
        Some(Value::Text(text))
    }
}

impl IdentityKind {
    /// Returns the value of the condition key `aws:PrincipalType`.
    fn name(self) -> &'static str {
        match self {
            IdentityKind::Root => "Account",
            IdentityKind::User => "User",
            IdentityKind::AssumedRole => "AssumedRole",
            IdentityKind::FederatedUser => "FederatedUser",
        }
    }
}

/// The account id and user id of anonymous requests.
pub(crate) const ANONYMOUS: &str = "anonymous";

/// The prefix that precedes the bucket name in an S3 ARN.
pub(crate) const S3_ARN_START: &str = "arn:aws:s3:::";

/// The maximum length of an S3 ARN: the prefix, a bucket name of 63 bytes, `/`, and a key of 1,024 bytes.
/// Longer names are never stored.
pub(crate) const S3_ARN_BYTES_MAX: usize = S3_ARN_START.len() + 1088;

impl Resource<'_> {
    /// Returns the ARN that the resource would have if its bucket were named `bucket`. Returns `None` if the
    /// resource is neither a bucket nor objects in a bucket.
    pub(crate) fn arn_in(self, bucket: &str) -> Option<String> {
        match self {
            Resource::Bucket(_) => Some(format!("{S3_ARN_START}{bucket}")),
            Resource::Object { key, .. } => Some(format!("{S3_ARN_START}{bucket}/{key}")),
            Resource::AllObjects(_) => Some(format!("{S3_ARN_START}{bucket}/")),
            Resource::Account | Resource::Arn(_) => None,
        }
    }

    /// Writes the ARN of an S3 resource (`arn:aws:s3:::bucket/key`) into `buffer` and returns it. Returns
    /// `None` for resources of other services, and for names that are too long to exist.
    pub(crate) fn s3_arn(self, buffer: &mut [u8; S3_ARN_BYTES_MAX]) -> Option<&[u8]> {
        let name = match self {
            // The account's ARN is `arn:aws:s3:::*`, because AWS's examples allow `s3:ListAllMyBuckets` on
            // that resource.
            Resource::Account => ["*", "", ""],
            Resource::Bucket(bucket) => [bucket, "", ""],
            Resource::Object { bucket, key } => [bucket, "/", key],
            // `bucket/` is the common prefix of the ARNs of all objects in the bucket.
            Resource::AllObjects(bucket) => [bucket, "/", ""],
            Resource::Arn(_) => return None,
        };
        let mut len = S3_ARN_START.len();
        buffer[..len].copy_from_slice(S3_ARN_START.as_bytes());
        for part in name {
            buffer.get_mut(len..len + part.len())?.copy_from_slice(part.as_bytes());
            len += part.len();
        }
        Some(&buffer[..len])
    }
}
