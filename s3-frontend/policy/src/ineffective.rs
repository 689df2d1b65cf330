//! Refuses new policies with a restriction that could never take effect.
//!
//! What must hold: only a policy that somebody saves is checked here. A stored one stays readable, whatever it names.

use crate::action::{Action, ActionSet, ResourceType};
use crate::condition::Condition;
use crate::document::Document;
use crate::error::{PolicyError, Problem};
use crate::fork::items;
use crate::key::{ConditionKey, KeyName, SESSION_CLAIMS};
use crate::statement::Statement;
use serde_json::Value;

/// Keys for what only AWS has: its networks, organizations and services, access points, second factors and so on. No request has them.
const NEVER_PRESENT: &[KeyName] = &[
    KeyName::AwsCalledVia,
    KeyName::AwsCalledViaAwsMcp,
    KeyName::AwsCalledViaFirst,
    KeyName::AwsCalledViaLast,
    KeyName::AwsChatbotSourceArn,
    KeyName::AwsEc2InstanceSourcePrivateIpv4,
    KeyName::AwsEc2InstanceSourceVpc,
    KeyName::AwsIdentityCenterInstanceArn,
    KeyName::AwsIdentityStoreArn,
    KeyName::AwsIsMcpServiceAction,
    KeyName::AwsMultiFactorAuthAge,
    KeyName::AwsOriginIdentity,
    KeyName::AwsPrincipalOrgId,
    KeyName::AwsPrincipalOrgPaths,
    KeyName::AwsPrincipalServiceName,
    KeyName::AwsPrincipalServiceNamesList,
    KeyName::AwsResourceOrgId,
    KeyName::AwsResourceOrgPaths,
    KeyName::AwsSignInSessionArn,
    KeyName::AwsSourceAccount,
    KeyName::AwsSourceArn,
    KeyName::AwsSourceIdentity,
    KeyName::AwsSourceOrgId,
    KeyName::AwsSourceOrgPaths,
    KeyName::AwsSourceOwner,
    KeyName::AwsSourceVpc,
    KeyName::AwsSourceVpcArn,
    KeyName::AwsSourceVpce,
    KeyName::AwsTransactionContext,
    KeyName::AwsViaAwsMcpService,
    KeyName::AwsVpcSourceIp,
    KeyName::AwsVpceAccount,
    KeyName::AwsVpceOrgId,
    KeyName::AwsVpceOrgPaths,
    KeyName::CodebuildBuildArn,
    KeyName::CodebuildProjectArn,
    KeyName::Ec2RoleDelivery,
    KeyName::Ec2SourceInstanceArn,
    KeyName::GlueCredentialIssuingService,
    KeyName::GlueRoleAssumedBy,
    KeyName::IdentitystoreUserId,
    KeyName::LambdaSourceFunctionArn,
    KeyName::S3AccessGrantScope,
    KeyName::S3AccessGrantsInstanceArn,
    KeyName::S3AccessGrantsLocationScope,
    KeyName::S3AccessPointNetworkOrigin,
    KeyName::S3AccessPointTag,
    KeyName::S3DataAccessPointAccount,
    KeyName::S3DataAccessPointArn,
    KeyName::S3DeliverySourceArn,
    KeyName::S3DestinationRegion,
    KeyName::S3ExistingJobOperation,
    KeyName::S3ExistingJobPriority,
    KeyName::S3InventoryFields,
    KeyName::S3IsReplicationPauseRequest,
    KeyName::S3JobSuspendedCause,
    KeyName::S3LogType,
    KeyName::S3ObjectLockEventHold,
    KeyName::S3ObjectLockEventHoldDurationDays,
    KeyName::S3RequestJobOperation,
    KeyName::S3RequestJobPriority,
    KeyName::S3ResourceArnBeingAuthorized,
    KeyName::SsmSourceInstanceArn,
];

/// The keys of requests to STS and IAM, in lower case. A name that ends with `/` is followed by the key of a tag.
const OF_ENTITIES: [&str; 6] = [
    "iam:permissionsboundary",
    "iam:policyarn",
    "iam:resourcetag/",
    "sts:durationseconds",
    "sts:externalid",
    "sts:rolesessionname",
];

/// What the actions begin with that AWS asks for when an object has a KMS key, in lower case. Keys have no permissions here.
const USES_OF_KMS_KEYS: [&str; 3] = ["kms:decrypt", "kms:encrypt", "kms:generatedatakey"];

impl Document {
    /// Checks a policy that somebody saves: each of its restrictions has to be able to take effect.
    pub fn check_new(&self) -> Result<(), PolicyError> {
        self.check_provider_keys()?;
        let mut policy: Value = serde_json::from_str(self.text()).unwrap_or_default();
        let written = policy.get_mut("Statement").map(items).unwrap_or_default();
        for (number, (statement, written)) in (1..).zip(self.statements.iter().zip(written)) {
            let checked = check_keys(statement, self.is_trust).and_then(|()| match statement.is_allow {
                true => Ok(()),
                false => check_denial(statement, written, self.is_trust),
            });
            checked.map_err(|error| PolicyError { statement: Some(number), ..error })?;
        }
        Ok(())
    }
}

fn check_keys(statement: &Statement, is_trust: bool) -> Result<(), PolicyError> {
    // It is about other services of AWS.
    if statement.actions.is_empty() {
        return Ok(());
    }
    let refuse = |key: &ConditionKey| {
        let expected = "a key that requests for these actions can have in Buckets";
        let found = format!("\"{}{}\"", key.name.text(), key.detail);
        Err(Problem::ConditionKey.expected(expected, found))
    };
    let is_missing = |key: &ConditionKey| !can_be_present(key, statement, is_trust);
    let is_wrong = |condition: &&Condition| {
        let key = &condition.key;
        let is_ineffective = match statement.is_allow {
            // It is true that a request comes from none of AWS's networks. But an unknown key may be misspelled.
            true => key.name == KeyName::Other && (condition.is_not || is_claim(key)),
            false => !condition.holds_if_missing() || is_claim(key),
        };
        is_ineffective && is_missing(key)
    };
    if let Some(condition) = statement.conditions.iter().find(is_wrong) {
        return refuse(&condition.key).map_err(|error: PolicyError| error.in_field("Condition"));
    }
    let is_unresolved =
        |key: &&ConditionKey| (key.name == KeyName::Other || !statement.is_allow) && is_missing(key);
    statement.variables().find(is_unresolved).map_or(Ok(()), refuse)
}

/// Whether a key begins with the host name of an identity provider, or with `jwt:` or `ldap:`.
fn is_claim(key: &ConditionKey) -> bool {
    let service = key.detail.split(':').next().unwrap_or_default();
    key.name == KeyName::Other && (service.contains('.') || !key.is_known_to_providers())
}

/// Whether some request for an action of the statement has a value for the key.
fn can_be_present(key: &ConditionKey, statement: &Statement, is_trust: bool) -> bool {
    let has_any = |actions: ActionSet| !statement.actions.intersection(&actions).is_empty();
    match key.name {
        KeyName::Other => {
            let is_of_trusted =
                statement.principals.as_ref().is_some_and(|named| named.may_claim(&key.detail));
            let name = key.detail.to_ascii_lowercase();
            let is_listed = |known: &&str| name == *known || known.ends_with('/') && name.starts_with(known);
            match name.split_once(':').unwrap_or_default().0 {
                "jwt" | "ldap" | "svc" => key.is_known_to_providers(),
                "sts" => OF_ENTITIES.iter().any(is_listed) && has_any(ActionSet::matching("sts", "*")),
                // `iam:ResourceTag` is also about a role that is to be assumed.
                "iam" => {
                    OF_ENTITIES.iter().any(is_listed) && has_any(ActionSet::matching("s3", "*").complement())
                }
                "http" | "https" => false,
                _ if is_trust && is_of_trusted => true,
                _ if statement.principals.as_ref().is_some_and(|named| named.are_providers()) => false,
                _ => name.rsplit_once(':').is_some_and(|(_, claim)| SESSION_CLAIMS.contains(&claim)),
            }
        }
        KeyName::S3Delimiter | KeyName::S3MaxKeys | KeyName::S3Prefix => {
            has_any(ActionSet::of_type(ResourceType::Object).complement())
        }
        KeyName::S3ExistingObjectTag => {
            let without_tags = [Action::DeleteObject, Action::DeleteObjectVersion, Action::PutObject];
            has_any(ActionSet::of_type(ResourceType::Object).without(&without_tags.into_iter().collect()))
        }
        name => !NEVER_PRESENT.contains(&name),
    }
}

/// `written`: the statement as JSON.
fn check_denial(statement: &Statement, written: &mut Value, is_trust: bool) -> Result<(), PolicyError> {
    if let Some(name) = statement.principals.as_ref().and_then(|named| named.find_unchecked(is_trust)) {
        let expected = match is_trust {
            true => "the ARN of an identity provider, which has oidc-provider/ in it",
            false => {
                "a principal of AWS: bucket policies do not apply to providers or to the delivery of logs"
            }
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
    Ok(())
}

fn texts<'a>(statement: &'a mut Value, field: &str) -> impl Iterator<Item = &'a str> {
    statement.get_mut(field).map(items).unwrap_or_default().iter().filter_map(Value::as_str)
}
