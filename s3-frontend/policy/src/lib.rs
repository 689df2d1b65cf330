//! IAM policy documents, and the authorization decisions that follow from them. The crate is pure: it does no
//! I/O and reads no clock.
//!
//! What must hold:
//! - A document is read, checked and compiled once ([`Document::parse`]). A typical decision ([`decide`])
//!   allocates nothing. Less common cases do allocate, such as a number, date or address that is needed as
//!   text, a pattern with several variables, or a request to a snapshot.
//! - The length of a document is checked before it is parsed, because parsing does not yield to other tasks.
//! - The text of a document is kept verbatim. Only a translation of release 0.4.0 is decided by other
//!   statements than its text has ([`minio::narrow`]).
//! - An error states the problem in AWS's words, and where it is ([`PolicyError`]).
//!
//! How AWS decides, in this order:
//! 1. A statement that denies the request, in any policy, is final. The only exception is that the root user
//!    of the account that owns a bucket can always read, replace and remove the bucket's policy.
//! 2. Anonymous requests and requests of services need a bucket policy that allows them.
//! 3. Within one account, it is enough that either the identity policies or the bucket policy allow a
//!    request. The root user needs neither. If the bucket policy names only the account, the identity
//!    policies still have to allow the request.
//! 4. Between accounts, both the identity policies and the bucket policy have to allow the request.
//! 5. A permissions boundary and session policies only restrict. They restrict the permissions from identity
//!    policies, and those that a bucket policy grants to a role. Within one account, they do not restrict
//!    what a bucket policy grants to exactly this user, to exactly this session or to everybody. (Session
//!    policies do restrict such a grant if the session acts under the ARN of its user or person.) A
//!    GetFederationToken session without a session policy may do only what is granted to exactly this session
//!    or to everybody.
//!
//! Where this crate is stricter than AWS, or differs from it:
//! - An identity policy is refused if it names a key of `s3:` or `aws:` that does not exist, or has an
//!   unknown action of `s3:`, `admin:` or `sts:` in a denial or in `NotAction`. IAM accepts such names, and
//!   they have no effect. An unknown action of these services in a grant is refused only in a new policy,
//!   and only if its name is close to a known one.
//!   Unknown actions of `iam:`, and actions and keys of other services can be parsed and have no effect.
//! - If the address of a request is unknown, a condition on `aws:SourceIp` holds in a denial, and fails in a
//!   grant.
//! - An access key can have its own policy, as in MinIO. That policy always restricts the key, even where a
//!   bucket policy grants something to the key's user.
//! - The restrictions of an access key or session also apply to every session that it requests, including a
//!   role's session.
//! - `Action: "*"` and `NotAction` include `admin:`, just as they include `iam:`, except in a grant whose
//!   resources all name a specific service. A caller who is denied `iam:*`, or is allowed everything except
//!   `iam:*`, may not use `admin:` either. A caller who is denied a single `iam:` action may not do the same
//!   thing through `admin:`. Admin API requests carry no ARN of a user or policy, so a denial for one name
//!   applies to all names there.
//! - One matching group is enough for a condition on `aws:groups`, `jwt:groups` or `ldap:groups`, as in
//!   MinIO.
//! - While a bucket has no ABAC, a denial applies if it matches with the bucket's tags or without them. In AWS,
//!   no statement sees these tags.
//! - A new policy is refused if one of its restrictions could never take effect ([`Document::check_new`]).
//! - In a denial, a variable with several values matches each of those values.
//! - A snapshot can be read under several names. A rule that takes access away for one of these names applies
//!   to all of them. Only a rule for the bucket's own name grants access.
//! - A `NotResource` or a negated condition with a variable that the request does not have never grants
//!   access.
//! - In `Resource`, a wildcard before the last part of an ARN matches colons only if the match takes access
//!   away. In AWS it always matches colons, so that even `arn:aws:s3:*:photos/*` allows something.
//!
//! Deliberately absent:
//! - Service control policies and resource control policies of AWS Organizations.
//! - Access points.
//! - Variables in `Bool` conditions.
//! - MinIO's evaluation rules. MinIO's policies are translated instead ([`minio`]).
//! - A check of whether a principal exists, which only the store of users can make.

mod action;
mod arn;
mod bucket_tags;
mod builtin;
mod claims;
mod condition;
mod decide;
mod disabled_groups;
mod document;
mod error;
mod fork;
mod group_conditions;
mod groups;
mod ineffective;
mod json;
mod key;
mod level;
mod load;
pub mod minio;
mod misspelling;
mod network;
mod openings;
mod operator;
mod pattern;
mod principal;
mod request;
mod resource;
mod senders;
mod size;
mod statement;
mod translation_mark;
mod typed_name;
mod value;
mod wildcard;

pub use action::{Action, ResourceType};
pub use builtin::{BUILTIN_POLICIES, builtin_policy};
pub use claims::UNTRUSTED_GROUPS;
pub use decide::{
    Decision, Policies, PolicyRef, PolicyType, Reason, StatementRef, decide, decide_without_owner,
};
pub use document::Document;
pub use error::{PolicyError, Problem};
pub use groups::KNOWN_GROUPS_SUFFIX;
pub use groups::{GROUPS_FILTER, UNKNOWN_MEMBERSHIPS, groups_filter};
pub use key::{CLAIMS, ConditionKey, KeyName, SESSION_CLAIMS};
pub use network::Network;
pub use openings::{Acls, Bounds, Opening, bounds, denies_all, openings};
pub use request::{Context, Effort, Identity, IdentityKind, Principal, Request, Resource};
pub use senders::Senders;
pub use size::{check_managed_policy_size, policy_chars};
pub use statement::PolicyKind;
pub use typed_name::DIRECTORY_NAMES;
pub use value::Value;
pub use wildcard::starts_with_pattern;
