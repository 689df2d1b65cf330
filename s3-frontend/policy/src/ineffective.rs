//! Refuses new policies with a misspelled action, or with a restriction that could never take effect.
//!
//! What must hold: only a newly written policy is refused. A policy that is already stored, or is being
//! imported, is kept intact whatever it contains.

use crate::action::{Action, ActionSet, COMPLETE_SERVICES, ResourceType};
use crate::condition::Condition;
use crate::document::Document;
use crate::error::{PolicyError, Problem};
use crate::fork::items;
use crate::key::{ConditionKey, KeyName, SESSION_CLAIMS};
use crate::misspelling::meant_action;
use crate::request::S3_ARN_START;
use crate::resource::Resources;
use crate::statement::Statement;
use serde_json::Value;
use std::collections::HashMap;

/// The keys that AWS reads from a request but Buckets does not. Keys for AWS's networks, organizations or
/// multi-factor authentication are not listed, because a request without those keys is decided the same way
/// as in AWS.
const NOT_READ: [KeyName; 3] =
    [KeyName::S3InventoryFields, KeyName::S3ObjectLockEventHold, KeyName::S3ObjectLockEventHoldDurationDays];

/// The actions that a write of an object can require. Each of these actions is evaluated with all condition
/// keys of the request.
const WRITES: &[Action] = &[
    Action::BypassGovernanceRetention,
    Action::PutObject,
    Action::PutObjectAcl,
    Action::PutObjectLegalHold,
    Action::PutObjectRetention,
    Action::PutObjectTagging,
    Action::PutObjectVersionTagging,
    Action::ReplicateObject,
];
const READS: &[Action] = &[
    Action::GetObject,
    Action::GetObjectAttributes,
    Action::GetObjectVersion,
    Action::GetObjectVersionAttributes,
    Action::ListMultipartUploadParts,
];
/// The actions that have the same name whether or not a request specifies an object version.
const OF_ANY_VERSION: &[Action] = &[
    Action::BypassGovernanceRetention,
    Action::GetObjectLegalHold,
    Action::GetObjectRetention,
    Action::GetObjectVersionForReplication,
    Action::PutObjectLegalHold,
    Action::PutObjectRetention,
    Action::ReplicateDelete,
    Action::ReplicateObject,
    Action::ReplicateTags,
    Action::RestoreObject,
];

/// The condition keys of requests to STS and IAM, in lower case. A name that ends with `/` is followed by the
/// key of a tag.
const OF_ENTITIES: [&str; 5] =
    ["iam:permissionsboundary", "iam:policyarn", "iam:resourcetag/", "sts:externalid", "sts:rolesessionname"];

/// The lower-case prefixes of the actions that AWS checks when an object has a KMS key. Buckets never checks
/// them, because its KMS keys have no permissions.
const USES_OF_KMS_KEYS: [&str; 3] = ["kms:decrypt", "kms:encrypt", "kms:generatedatakey"];

/// S3 operations that no action is named after. Many published policies for AWS grant these names beside the
/// actions that the operations really need, so the names are not treated as misspellings.
const OPERATIONS: [&str; 13] = [
    "s3:CompleteMultipartUpload",
    "s3:CopyObject",
    "s3:CreateMultipartUpload",
    "s3:DeleteObjects",
    "s3:HeadObject",
    "s3:ListBuckets",
    "s3:ListMultipartUploads",
    "s3:ListObjectVersions",
    "s3:ListObjects",
    "s3:ListObjectsV2",
    "s3:ListParts",
    "s3:UploadPart",
    "s3:UploadPartCopy",
];

impl Document {
    /// Checks that each restriction of a newly written policy can take effect. A restriction that the
    /// replaced `stored` policy already has is accepted, because clients save the whole policy to change one
    /// statement.
    pub fn check_new(&self, stored: Option<&Document>) -> Result<(), PolicyError> {
        let old = stored.map(Document::faults).unwrap_or_default();
        let is_new = |(_, statement, fault): &Fault<'_>| {
            !old.iter().any(|(_, old, old_fault)| old_fault == fault && is_about_the_same(old, statement))
        };
        self.faults().into_iter().find(is_new).map(numbered).map_or(Ok(()), Err)
    }

    /// Returns an error for each statement that [`Document::check_new`] would refuse.
    pub fn ineffective_statements(&self) -> Vec<PolicyError> {
        self.faults().into_iter().map(numbered).collect()
    }

    fn faults(&self) -> Vec<Fault<'_>> {
        let mut policy: Value = serde_json::from_str(self.text()).unwrap_or_default();
        let written = policy.get_mut("Statement").map(items).unwrap_or_default();
        let mut faults = Vec::new();
        for (number, (statement, written)) in (1..).zip(self.statements.iter().zip(written)) {
            let checked = check_keys(statement, written, self.is_trust)
                .and_then(|()| check_bucket_names(statement, written))
                .and_then(|()| {
                    if statement.is_allow {
                        check_granted_actions(written)
                    } else {
                        check_denial(statement, written, self.is_trust)
                    }
                });
            faults.extend(checked.err().map(|error| (number, statement, error)));
        }
        faults
    }
}

/// A faulty statement: its number (starting at 1), the statement, and the error that describes the fault.
type Fault<'a> = (usize, &'a Statement, PolicyError);

fn numbered((number, _, error): Fault<'_>) -> PolicyError {
    PolicyError { statement: Some(number), ..error }
}

/// Whether two statements have the same effect, actions and resources. Their text is not compared, because
/// clients change the spelling and order when they save a statement again.
fn is_about_the_same(one: &Statement, other: &Statement) -> bool {
    let resources = one.resources.as_ref().zip(other.resources.as_ref());
    one.is_allow == other.is_allow
        && one.actions == other.actions
        && resources.is_none_or(|(one, other)| one.is_same(other))
}

/// Refuses a statement that relies on a condition key which requests never have, if the absence of the key
/// would let a request through that the statement is meant to stop.
fn check_keys(statement: &Statement, written: &mut Value, is_trust: bool) -> Result<(), PolicyError> {
    // A statement without known actions concerns other AWS services, so there is nothing to check.
    if statement.actions.is_empty() {
        return Ok(());
    }
    let refuse = |key: &ConditionKey| {
        let expected = "a key that requests for each of these actions can have in Buckets";
        let found = format!("\"{}{}\"", key.name.text(), key.detail);
        Err(Problem::ConditionKey.expected(expected, found))
    };
    let entries = texts(written, "Action").filter_map(|entry| entry.split_once(':'));
    let entries: Vec<_> = entries.map(|(service, name)| ActionSet::matching(service, name)).collect();
    // Check each key name only once, because a statement can have thousands of actions, and conditions on
    // hundreds of tags.
    let mut checked = HashMap::new();
    let mut is_missing = |key: &ConditionKey| match key.name {
        KeyName::Other => !can_be_present(key, statement, is_trust),
        name => *checked.entry(name).or_insert_with(|| !is_supported(name, statement, &entries)),
    };
    let gives_access = |condition: &&Condition| {
        if statement.is_allow {
            // In an `Allow`, only unknown keys are suspect, because they may be misspelled. A known key, such
            // as one for AWS's networks, is legitimately absent.
            condition.key.name == KeyName::Other
                && condition.holds_if_missing()
                && (condition.is_not || is_claim(&condition.key))
        } else {
            !condition.holds_if_missing()
        }
    };
    let mut keys = statement.conditions.iter().filter(gives_access).map(|condition| &condition.key);
    if let Some(key) = keys.find(|key| is_missing(key)) {
        return refuse(key).map_err(|error: PolicyError| error.in_field("Condition"));
    }
    // Check only the variables in non-negated parts of a denial. In a grant, in `NotResource` and in a
    // negated condition, a variable without a value grants no access anyway.
    let resources = statement.resources.iter().filter(|resources| !resources.is_not());
    let conditions = statement.conditions.iter().filter(|condition| !condition.is_not);
    let mut variables =
        resources.flat_map(Resources::variables).chain(conditions.flat_map(Condition::variables));
    variables.find(|key| !statement.is_allow && is_missing(key)).map_or(Ok(()), refuse)
}

/// Whether each of the `entries` of `Action` matches at least one action whose requests can have the key
/// `name`.
fn is_supported(name: KeyName, statement: &Statement, entries: &[ActionSet]) -> bool {
    let Some(at_aws) = name.supporting_actions() else { return true };
    let further: &[&[Action]] = match name {
        _ if NOT_READ.contains(&name) => return false,
        KeyName::S3Delimiter => &[&[Action::ListBucketMultipartUploads]],
        KeyName::S3Prefix => &[&[Action::ListBucketMultipartUploads, Action::ListenBucketNotification]],
        KeyName::S3ExistingObjectTag | KeyName::S3VersionId => &[OF_ANY_VERSION],
        KeyName::S3IfMatch => &[WRITES, &[Action::DeleteObjectVersion]],
        KeyName::S3XAmzObjectOwnership => &[&[Action::PutBucketOwnershipControls]],
        // The copy and encryption keys also count for read actions, because a copy reads its source, and
        // because MinIO accepts all encryption keys for reads.
        KeyName::S3CopySource
        | KeyName::S3XAmzMetadataDirective
        | KeyName::S3XAmzServerSideEncryption
        | KeyName::S3XAmzServerSideEncryptionAwsKmsKeyId
        | KeyName::S3XAmzServerSideEncryptionCustomerAlgorithm => &[WRITES, READS],
        _ if at_aws.contains(&Action::PutObject) => &[WRITES],
        _ => &[],
    };
    let supporting: ActionSet = further.iter().copied().flatten().chain(at_aws).copied().collect();
    let supports = |actions: &ActionSet| actions.is_empty() || !actions.intersection(&supporting).is_empty();
    // For `s3:versionid`, it is enough that one action of the statement supports the key, because a policy
    // translated from MinIO lists both an action for versions and its counterpart for current objects.
    supports(&statement.actions) && (name == KeyName::S3VersionId || entries.iter().all(supports))
}

/// Whether a key looks like a provider's claim: it begins with a host name, or is a key such as `jwt:` or
/// `ldap:` with a name that sessions never have.
fn is_claim(key: &ConditionKey) -> bool {
    let service = key.detail.split(':').next().unwrap_or_default();
    key.name == KeyName::Other && (service.contains('.') || !key.is_known_to_providers())
}

/// Whether some request for an action of the statement has a value for this [`KeyName::Other`] key.
fn can_be_present(key: &ConditionKey, statement: &Statement, is_trust: bool) -> bool {
    let has_any = |actions: ActionSet| !statement.actions.intersection(&actions).is_empty();
    let is_of_trusted = statement.principals.as_ref().is_some_and(|named| named.may_claim(&key.detail));
    let name = key.detail.to_ascii_lowercase();
    let is_listed = |known: &&str| name == *known || known.ends_with('/') && name.starts_with(known);
    match name.split_once(':').unwrap_or_default().0 {
        "jwt" | "ldap" | "svc" => key.is_known_to_providers(),
        // MinIO accepts `sts:DurationSeconds` with all actions.
        "sts" if name == "sts:durationseconds" => true,
        "sts" => OF_ENTITIES.iter().any(is_listed) && has_any(ActionSet::matching("sts", "*")),
        // `iam:` keys are accepted with any action outside `s3:`, because `iam:ResourceTag` also applies to a
        // role that is being assumed.
        "iam" => OF_ENTITIES.iter().any(is_listed) && has_any(ActionSet::matching("s3", "*").complement()),
        "http" | "https" => false,
        _ if is_trust && is_of_trusted => true,
        _ if statement.principals.as_ref().is_some_and(|named| named.are_providers()) => false,
        // The prefix must look like a provider's address. A single word is more likely a misspelling of
        // `jwt`.
        _ => name.rsplit_once(':').is_some_and(|(provider, claim)| {
            provider.contains(['.', ':', '/']) && SESSION_CLAIMS.contains(&claim)
        }),
    }
}

/// Refuses a grant of a misspelled action. Any other unknown action may be new, and granting it gives no access.
/// Parsing refuses all unknown actions in a denial.
fn check_granted_actions(written: &mut Value) -> Result<(), PolicyError> {
    for entry in texts(written, "Action") {
        if let Some((service, name)) = entry.split_once(':')
            && COMPLETE_SERVICES.iter().any(|known| known.eq_ignore_ascii_case(service))
            && ActionSet::matching(service, name).is_empty()
            && !OPERATIONS.iter().any(|operation| operation.eq_ignore_ascii_case(entry))
            && let Some(meant) = meant_action(service, name)
        {
            let found = format!("{entry:?}, which resembles {meant}");
            return Err(Problem::Action.expected("an action that exists", found).in_field("Action"));
        }
    }
    Ok(())
}

/// Refuses a resource that is meant to take access away, but begins with a name that no bucket can have.
fn check_bucket_names(statement: &Statement, written: &mut Value) -> Result<(), PolicyError> {
    let field = if statement.is_allow { "NotResource" } else { "Resource" };
    let is_impossible = |resource: &&str| {
        let Some(path) = resource.strip_prefix(S3_ARN_START) else { return false };
        // Only the start is known to belong to the bucket's name: a wildcard or a variable can match a slash,
        // and the name of a snapshot can have any character.
        let start = path.split(['/', '*', '?', '$']).next().unwrap_or_default();
        let start = start.split("--snapshot-").next().unwrap_or_default();
        let is_of_names = |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'.' | b'-');
        path.starts_with('/') || !start.bytes().all(is_of_names)
    };
    texts(written, field).find(is_impossible).map_or(Ok(()), |resource| {
        let expected = "the name of a bucket, which has only lower-case letters, digits, dots and hyphens";
        Err(Problem::Resource.expected(expected, format!("{resource:?}")).in_field(field))
    })
}

/// Whether `resource` can match the resource of some action in `actions`. Returns `true` when in doubt.
fn may_apply(actions: &ActionSet, resource: &str) -> bool {
    let Some(path) = resource.strip_prefix(S3_ARN_START) else { return true };
    actions.iter().any(|action| match action.resource_type() {
        ResourceType::Object => path.contains(['/', '*', '?', '$']),
        ResourceType::Bucket => !path.contains('/'),
        ResourceType::Account => true,
    })
}

/// Refuses a denial whose principal, action or resource could never match. `written` is the statement as
/// JSON.
fn check_denial(statement: &Statement, written: &mut Value, is_trust: bool) -> Result<(), PolicyError> {
    if let Some(name) = statement.principals.as_ref().and_then(|named| named.find_unchecked(is_trust)) {
        let expected = if is_trust {
            "the ARN of an identity provider, which has oidc-provider/ in it"
        } else {
            "a principal of AWS: bucket policies do not apply to providers or to the delivery of logs"
        };
        return Err(Problem::Principal.expected(expected, format!("{name:?}")).in_field("Principal"));
    }
    let uses_key = |action: &&str| {
        let action = action.to_ascii_lowercase();
        USES_OF_KMS_KEYS.iter().any(|start| action.starts_with(start))
    };
    if let Some(action) = texts(written, "Action").find(uses_key) {
        let expected = "an action of s3:, because keys have no permissions of their own in Buckets";
        return Err(Problem::Action.expected(expected, format!("{action:?}")).in_field("Action"));
    }
    let resources = statement.resources.as_ref().filter(|resources| !resources.is_not());
    if let Some(index) = resources.and_then(|resources| resources.find_misspelled_bucket()) {
        let expected = "an ARN that begins with arn:aws:s3::: and has no region or account";
        let found = texts(written, "Resource").nth(index).unwrap_or_default();
        return Err(Problem::Resource.expected(expected, format!("{found:?}")).in_field("Resource"));
    }
    let named: Vec<&str> = texts(written, "Resource").collect();
    if let Some(first) = named.first()
        && !statement.actions.is_empty()
        && !named.iter().any(|resource| may_apply(&statement.actions, resource))
    {
        let expected = "BUCKET/* or BUCKET/KEY for actions on objects, and BUCKET for actions on buckets";
        return Err(Problem::NotApplicable.expected(expected, format!("{first:?}")).in_field("Resource"));
    }
    Ok(())
}

fn texts<'a>(statement: &'a mut Value, field: &str) -> impl Iterator<Item = &'a str> {
    statement.get_mut(field).map(items).unwrap_or_default().iter().filter_map(Value::as_str)
}
