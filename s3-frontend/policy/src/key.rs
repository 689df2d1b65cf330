//! The condition keys that AWS documents, and the actions that support each.

use crate::action::Action;

/// The actions that support a condition key. `None` means all actions.
type Support = Option<&'static [Action]>;

/// Marks a key that all actions support: a global key, or a key that every S3 request has.
const ALL: Support = None;
const ACL: Support = Some(&[
    Action::BypassGovernanceRetention,
    Action::CreateAccessPoint,
    Action::CreateBucket,
    Action::PutBucketAcl,
    Action::PutObject,
    Action::PutObjectAcl,
    Action::PutObjectVersionAcl,
]);
const ACCESS_GRANT: Support =
    Some(&[Action::CreateAccessGrant, Action::DeleteAccessGrant, Action::GetAccessGrant]);
const ACCESS_GRANTS_LOCATION: Support = Some(&[
    Action::CreateAccessGrantsLocation,
    Action::DeleteAccessGrantsLocation,
    Action::GetAccessGrantsLocation,
    Action::UpdateAccessGrantsLocation,
]);
const ANNOTATION_CHANGE: Support = Some(&[
    Action::DeleteObjectAnnotation,
    Action::DeleteObjectVersionAnnotation,
    Action::PutObjectAnnotation,
    Action::PutObjectVersionAnnotation,
]);
const ANNOTATION_LIST: Support = Some(&[Action::ListObjectAnnotations, Action::ListObjectVersionAnnotations]);
const ENCRYPTION: Support = Some(&[
    Action::BypassGovernanceRetention,
    Action::PutObject,
    Action::ReplicateObject,
    Action::UpdateObjectEncryption,
]);
const EVENT_HOLD: Support = Some(&[Action::PutObject, Action::PutObjectRetention, Action::ReplicateObject]);
const JOB: Support = Some(&[
    Action::DeleteJobTagging,
    Action::PutJobTagging,
    Action::UpdateJobPriority,
    Action::UpdateJobStatus,
]);
const LIST: Support = Some(&[Action::ListBucket, Action::ListBucketVersions]);
const LOG_DELIVERY: Support = Some(&[Action::AllowVendedLogDeliveryForResource]);
const NEW_BUCKET: Support = Some(&[Action::CreateBucket]);
const NEW_OBJECT: Support = Some(&[Action::BypassGovernanceRetention, Action::PutObject]);
const PUT: Support = Some(&[Action::PutObject]);
const RETENTION: Support = Some(&[Action::PutObject, Action::PutObjectRetention]);
const STORAGE_CLASS: Support = Some(&[
    Action::BypassGovernanceRetention,
    Action::PutObject,
    Action::PutObjectAcl,
    Action::PutObjectVersionAcl,
]);
const TAG_PRESENT: Support = Some(&[
    Action::DeleteObjectAnnotation,
    Action::DeleteObjectTagging,
    Action::DeleteObjectVersionAnnotation,
    Action::DeleteObjectVersionTagging,
    Action::GetObject,
    Action::GetObjectAcl,
    Action::GetObjectAnnotation,
    Action::GetObjectAttributes,
    Action::GetObjectTagging,
    Action::GetObjectVersion,
    Action::GetObjectVersionAcl,
    Action::GetObjectVersionAnnotation,
    Action::GetObjectVersionAttributes,
    Action::GetObjectVersionTagging,
    Action::ListObjectAnnotations,
    Action::ListObjectVersionAnnotations,
    Action::PutObjectAcl,
    Action::PutObjectAnnotation,
    Action::PutObjectTagging,
    Action::PutObjectVersionAcl,
    Action::PutObjectVersionAnnotation,
    Action::PutObjectVersionTagging,
    Action::UpdateObjectEncryption,
]);
const TAG_REQUEST: Support = Some(&[
    Action::BypassGovernanceRetention,
    Action::PutObject,
    Action::PutObjectTagging,
    Action::PutObjectVersionTagging,
]);
const VERSION: Support = Some(&[
    Action::DeleteObjectVersion,
    Action::DeleteObjectVersionAnnotation,
    Action::DeleteObjectVersionTagging,
    Action::GetObjectVersion,
    Action::GetObjectVersionAcl,
    Action::GetObjectVersionAnnotation,
    Action::GetObjectVersionAttributes,
    Action::GetObjectVersionTagging,
    Action::GetObjectVersionTorrent,
    Action::ListObjectVersionAnnotations,
    Action::PutObjectVersionAcl,
    Action::PutObjectVersionAnnotation,
    Action::PutObjectVersionTagging,
]);

macro_rules! keys {
    ($($name:ident $text:literal $support:expr;)+) => {
        /// The names of condition keys.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub enum KeyName {
            $(
                #[doc = concat!("`", $text, "`")]
                $name,
            )+
            /// A key of another service, of an identity provider (`jwt:sub`) or of a directory (`ldap:username`).
            Other,
        }

        static KEYS: &[(KeyName, &str, Support)] = &[$((KeyName::$name, $text, $support),)+];
    };
}

// A key name that ends with `/` is a prefix. In a policy, it is followed by a tag key or another suffix.
keys! {
    // https://docs.aws.amazon.com/IAM/latest/UserGuide/reference_policies_condition-keys.html
    AwsAssumedRoot "aws:AssumedRoot" ALL;
    AwsCalledVia "aws:CalledVia" ALL;
    AwsCalledViaAwsMcp "aws:CalledViaAWSMCP" ALL;
    AwsCalledViaFirst "aws:CalledViaFirst" ALL;
    AwsCalledViaLast "aws:CalledViaLast" ALL;
    AwsChatbotSourceArn "aws:ChatbotSourceArn" ALL;
    AwsCurrentTime "aws:CurrentTime" ALL;
    AwsEc2InstanceSourcePrivateIpv4 "aws:Ec2InstanceSourcePrivateIPv4" ALL;
    AwsEc2InstanceSourceVpc "aws:Ec2InstanceSourceVpc" ALL;
    AwsEpochTime "aws:EpochTime" ALL;
    AwsFederatedProvider "aws:FederatedProvider" ALL;
    AwsIsMcpServiceAction "aws:IsMcpServiceAction" ALL;
    AwsMultiFactorAuthAge "aws:MultiFactorAuthAge" ALL;
    AwsMultiFactorAuthPresent "aws:MultiFactorAuthPresent" ALL;
    AwsPrincipalAccount "aws:PrincipalAccount" ALL;
    AwsPrincipalArn "aws:PrincipalArn" ALL;
    AwsPrincipalIsAwsService "aws:PrincipalIsAWSService" ALL;
    AwsPrincipalOrgId "aws:PrincipalOrgID" ALL;
    AwsPrincipalOrgPaths "aws:PrincipalOrgPaths" ALL;
    AwsPrincipalServiceName "aws:PrincipalServiceName" ALL;
    AwsPrincipalServiceNamesList "aws:PrincipalServiceNamesList" ALL;
    AwsPrincipalTag "aws:PrincipalTag/" ALL;
    AwsPrincipalType "aws:PrincipalType" ALL;
    AwsReferer "aws:Referer" ALL;
    AwsRequestTag "aws:RequestTag/" ALL;
    AwsRequestedRegion "aws:RequestedRegion" ALL;
    AwsResourceAccount "aws:ResourceAccount" ALL;
    AwsResourceOrgId "aws:ResourceOrgID" ALL;
    AwsResourceOrgPaths "aws:ResourceOrgPaths" ALL;
    AwsResourceTag "aws:ResourceTag/" ALL;
    AwsSecureTransport "aws:SecureTransport" ALL;
    AwsSignInSessionArn "aws:SignInSessionArn" ALL;
    AwsSourceAccount "aws:SourceAccount" ALL;
    AwsSourceArn "aws:SourceArn" ALL;
    AwsSourceIdentity "aws:SourceIdentity" ALL;
    AwsSourceIp "aws:SourceIp" ALL;
    AwsSourceOrgId "aws:SourceOrgID" ALL;
    AwsSourceOrgPaths "aws:SourceOrgPaths" ALL;
    AwsSourceOwner "aws:SourceOwner" ALL;
    AwsSourceVpc "aws:SourceVpc" ALL;
    AwsSourceVpcArn "aws:SourceVpcArn" ALL;
    AwsSourceVpce "aws:SourceVpce" ALL;
    AwsTagKeys "aws:TagKeys" ALL;
    AwsTokenIssueTime "aws:TokenIssueTime" ALL;
    AwsUserAgent "aws:UserAgent" ALL;
    AwsUserId "aws:userid" ALL;
    AwsUserName "aws:username" ALL;
    AwsViaAwsMcpService "aws:ViaAWSMCPService" ALL;
    AwsViaAwsService "aws:ViaAWSService" ALL;
    AwsVpcSourceIp "aws:VpcSourceIp" ALL;
    AwsVpceAccount "aws:VpceAccount" ALL;
    AwsVpceOrgId "aws:VpceOrgID" ALL;
    AwsVpceOrgPaths "aws:VpceOrgPaths" ALL;
    // https://docs.aws.amazon.com/IAM/latest/UserGuide/id_roles_providers_tip_federation_context_keys.html
    AwsIdentityCenterInstanceArn "aws:IdentityCenterInstanceArn" ALL;
    AwsIdentityStoreArn "aws:IdentityStoreArn" ALL;
    AwsOriginIdentity "aws:OriginIdentity/" ALL;
    AwsTransactionContext "aws:TransactionContext/" ALL;
    // The groups of a user. This key comes from MinIO, and AWS does not have it.
    AwsGroups "aws:groups" ALL;
    // Keys of other services that are global, too.
    CodebuildBuildArn "codebuild:BuildArn" ALL;
    CodebuildProjectArn "codebuild:ProjectArn" ALL;
    Ec2RoleDelivery "ec2:RoleDelivery" ALL;
    Ec2SourceInstanceArn "ec2:SourceInstanceArn" ALL;
    GlueCredentialIssuingService "glue:CredentialIssuingService" ALL;
    GlueRoleAssumedBy "glue:RoleAssumedBy" ALL;
    IdentitystoreUserId "identitystore:UserId" ALL;
    LambdaSourceFunctionArn "lambda:SourceFunctionArn" ALL;
    SsmSourceInstanceArn "ssm:SourceInstanceArn" ALL;
    // https://docs.aws.amazon.com/service-authorization/latest/reference/list_amazons3.html
    S3AccessGrantScope "s3:AccessGrantScope" ACCESS_GRANT;
    S3AccessGrantsInstanceArn "s3:AccessGrantsInstanceArn" ALL;
    S3AccessGrantsLocationScope "s3:AccessGrantsLocationScope" ACCESS_GRANTS_LOCATION;
    S3AccessPointNetworkOrigin "s3:AccessPointNetworkOrigin" ALL;
    S3AccessPointTag "s3:AccessPointTag/" ALL;
    S3AnnotationPrefix "s3:annotation-prefix" ANNOTATION_LIST;
    S3AuthType "s3:authType" ALL;
    S3BucketTag "s3:BucketTag/" ALL;
    S3CopySource "s3:x-amz-copy-source" NEW_OBJECT;
    S3DataAccessPointAccount "s3:DataAccessPointAccount" ALL;
    S3DataAccessPointArn "s3:DataAccessPointArn" ALL;
    S3Delimiter "s3:delimiter" LIST;
    S3DeliverySourceArn "s3:deliverySourceArn" LOG_DELIVERY;
    S3DestinationRegion "s3:destinationRegion" Some(&[Action::PauseReplication]);
    S3ExistingJobOperation "s3:ExistingJobOperation" JOB;
    S3ExistingJobPriority "s3:ExistingJobPriority" JOB;
    S3ExistingObjectTag "s3:ExistingObjectTag/" TAG_PRESENT;
    S3IfMatch "s3:if-match" Some(&[Action::DeleteObject, Action::PutObject]);
    S3IfNoneMatch "s3:if-none-match" PUT;
    S3InventoryFields "s3:InventoryAccessibleOptionalFields" Some(&[Action::PutInventoryConfiguration]);
    S3IsReplicationPauseRequest "s3:isReplicationPauseRequest" Some(&[Action::PutReplicationConfiguration]);
    S3JobSuspendedCause "s3:JobSuspendedCause" Some(&[Action::UpdateJobStatus]);
    S3LocationConstraint "s3:locationconstraint" Some(&[Action::CreateAccessPoint, Action::CreateBucket]);
    S3LogType "s3:logType" LOG_DELIVERY;
    S3MaxAnnotationResults "s3:max-annotation-results" ANNOTATION_LIST;
    S3MaxKeys "s3:max-keys" LIST;
    S3ObjectCreationOperation "s3:ObjectCreationOperation" PUT;
    S3ObjectLockEventHold "s3:object-lock-event-hold" EVENT_HOLD;
    S3ObjectLockEventHoldDurationDays "s3:object-lock-event-hold-duration-days" EVENT_HOLD;
    S3ObjectLockLegalHold "s3:object-lock-legal-hold" Some(&[Action::PutObject, Action::PutObjectLegalHold]);
    S3ObjectLockMode "s3:object-lock-mode" RETENTION;
    S3ObjectLockRemainingRetentionDays "s3:object-lock-remaining-retention-days" RETENTION;
    S3ObjectLockRetainUntilDate "s3:object-lock-retain-until-date" RETENTION;
    S3Prefix "s3:prefix" LIST;
    S3RequestJobOperation "s3:RequestJobOperation" Some(&[Action::CreateJob]);
    S3RequestJobPriority "s3:RequestJobPriority" Some(&[Action::CreateJob, Action::UpdateJobPriority]);
    S3RequestObjectTag "s3:RequestObjectTag/" TAG_REQUEST;
    S3RequestObjectTagKeys "s3:RequestObjectTagKeys" TAG_REQUEST;
    S3ResourceAccount "s3:ResourceAccount" ALL;
    S3ResourceArnBeingAuthorized "s3:resourceArnBeingAuthorized" LOG_DELIVERY;
    S3SignatureAge "s3:signatureAge" ALL;
    S3SignatureVersion "s3:signatureversion" ALL;
    S3TlsVersion "s3:TlsVersion" ALL;
    S3VersionId "s3:versionid" VERSION;
    S3XAmzAcl "s3:x-amz-acl" ACL;
    S3XAmzBucketNamespace "s3:x-amz-bucket-namespace" NEW_BUCKET;
    S3XAmzContentSha256 "s3:x-amz-content-sha256" ALL;
    S3XAmzGrantFullControl "s3:x-amz-grant-full-control" ACL;
    S3XAmzGrantRead "s3:x-amz-grant-read" ACL;
    S3XAmzGrantReadAcp "s3:x-amz-grant-read-acp" ACL;
    S3XAmzGrantWrite "s3:x-amz-grant-write" ACL;
    S3XAmzGrantWriteAcp "s3:x-amz-grant-write-acp" ACL;
    S3XAmzMetadataDirective "s3:x-amz-metadata-directive" NEW_OBJECT;
    S3XAmzObjectAnnotationDirective "s3:x-amz-object-annotation-directive" PUT;
    S3XAmzObjectIfMatch "s3:x-amz-object-if-match" ANNOTATION_CHANGE;
    S3XAmzObjectOwnership "s3:x-amz-object-ownership" NEW_BUCKET;
    S3XAmzServerSideEncryption "s3:x-amz-server-side-encryption" ENCRYPTION;
    S3XAmzServerSideEncryptionAwsKmsKeyId "s3:x-amz-server-side-encryption-aws-kms-key-id" ENCRYPTION;
    S3XAmzServerSideEncryptionCustomerAlgorithm "s3:x-amz-server-side-encryption-customer-algorithm" ENCRYPTION;
    S3XAmzStorageClass "s3:x-amz-storage-class" STORAGE_CLASS;
    S3XAmzWebsiteRedirectLocation "s3:x-amz-website-redirect-location" NEW_OBJECT;
}

impl KeyName {
    /// Returns all key names except [`KeyName::Other`].
    pub fn all() -> impl Iterator<Item = KeyName> {
        KEYS.iter().map(|(name, ..)| *name)
    }

    /// The condition keys that describe a new object. A multipart upload supplies them only in
    /// CreateMultipartUpload.
    pub const OF_NEW_OBJECT: [KeyName; 16] = [
        KeyName::S3ObjectLockLegalHold,
        KeyName::S3ObjectLockMode,
        KeyName::S3ObjectLockRemainingRetentionDays,
        KeyName::S3ObjectLockRetainUntilDate,
        KeyName::S3RequestObjectTag,
        KeyName::S3RequestObjectTagKeys,
        KeyName::S3XAmzAcl,
        KeyName::S3XAmzGrantFullControl,
        KeyName::S3XAmzGrantRead,
        KeyName::S3XAmzGrantReadAcp,
        KeyName::S3XAmzGrantWrite,
        KeyName::S3XAmzGrantWriteAcp,
        KeyName::S3XAmzServerSideEncryption,
        KeyName::S3XAmzServerSideEncryptionAwsKmsKeyId,
        KeyName::S3XAmzStorageClass,
        KeyName::S3XAmzWebsiteRedirectLocation,
    ];

    /// The condition keys for the tags that a bucket has.
    pub const OF_BUCKET_TAGS: [KeyName; 2] = [KeyName::AwsResourceTag, KeyName::S3BucketTag];

    /// Returns the name as written in policies. For a tag key, the tag's own key after the `/` is not
    /// included.
    pub fn text(self) -> &'static str {
        KEYS.iter().find(|(name, ..)| *name == self).map_or("", |(_, text, _)| text)
    }

    /// Returns the actions that support the key at AWS, or `None` if all actions support it or the key is
    /// `Other`.
    pub(crate) fn supporting_actions(self) -> Option<&'static [Action]> {
        KEYS.iter().find(|(name, ..)| *name == self).and_then(|(.., support)| *support)
    }
}

/// A condition key, which names a property of a request that policies can test.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ConditionKey {
    /// The name of the key, without any tag key.
    pub name: KeyName,
    /// The key of the tag after `/`, or the whole name of an [`KeyName::Other`] key; otherwise empty.
    pub detail: Box<str>,
}

/// The claims of an OpenID Connect provider that policies can test as `jwt:NAME`. Sessions contain these
/// claims in addition to `jwt:groups`.
pub const CLAIMS: [&str; 8] =
    ["aud", "client_id", "email", "iss", "name", "preferred_username", "sub", "upn"];

/// The claims that sessions also contain as `PROVIDER:NAME`, as in AWS. Trust policies can test any claim in
/// this form.
pub const SESSION_CLAIMS: [&str; 5] = ["amr", "aud", "email", "oaud", "sub"];

impl ConditionKey {
    /// Whether `self` and `other` are the same key, ignoring case.
    pub fn is_same(&self, other: &ConditionKey) -> bool {
        self.name == other.name && self.detail.eq_ignore_ascii_case(&other.detail)
    }

    /// Whether the key describes what an IAM request changes, rather than who sends the request.
    pub(crate) fn describes_iam_request(&self) -> bool {
        match self.name {
            KeyName::AwsRequestTag | KeyName::AwsResourceTag | KeyName::AwsTagKeys => true,
            KeyName::Other => self.detail.get(..4).is_some_and(|start| start.eq_ignore_ascii_case("iam:")),
            _ => false,
        }
    }

    /// Whether the key's values are the caller's groups.
    pub(crate) fn is_of_groups(&self) -> bool {
        let others = ["jwt:groups", "ldap:groups"];
        self.name == KeyName::AwsGroups
            || self.name == KeyName::Other && others.iter().any(|key| self.detail.eq_ignore_ascii_case(key))
    }

    /// Returns false for a `jwt:`, `ldap:` or `svc:` key that the sessions of identity providers never have.
    /// Returns true for all other keys.
    pub(crate) fn is_known_to_providers(&self) -> bool {
        let key = self.detail.to_ascii_lowercase();
        match key.split_once(':') {
            _ if self.name != KeyName::Other => true,
            Some(("jwt", claim)) => claim == "groups" || CLAIMS.contains(&claim),
            Some(("ldap", name)) => ["groups", "user", "username"].contains(&name),
            // MinIO uses an `svc:` key to limit the lifetime of access keys. Sessions never have such a key.
            Some(("svc", _)) => false,
            _ => true,
        }
    }

    /// Parses a key such as `aws:SourceIp` or `s3:ExistingObjectTag/team`, ignoring case. Returns `None` for
    /// a text without a service prefix, and for keys of `aws:` and `s3:` that do not exist.
    pub fn parse(text: &str) -> Option<ConditionKey> {
        for (name, known, _) in KEYS {
            let (start, detail) = text.split_at_checked(known.len()).unwrap_or((text, ""));
            if start.eq_ignore_ascii_case(known) && known.ends_with('/') != detail.is_empty() {
                return Some(ConditionKey { name: *name, detail: detail.into() });
            }
        }
        let (service, rest) = text.split_once(':')?;
        let is_known_service = ["aws", "s3"].iter().any(|known| known.eq_ignore_ascii_case(service));
        let is_name = |part: &str| !part.is_empty() && !part.contains(char::is_whitespace);
        let is_other = !is_known_service && is_name(service) && is_name(rest);
        is_other.then(|| ConditionKey { name: KeyName::Other, detail: text.into() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_read_in_any_case() {
        let key = |name, detail: &str| Some(ConditionKey { name, detail: detail.into() });
        assert_eq!(ConditionKey::parse("AWS:sourceip"), key(KeyName::AwsSourceIp, ""));
        assert_eq!(ConditionKey::parse("s3:LocationConstraint"), key(KeyName::S3LocationConstraint, ""));
        assert_eq!(
            ConditionKey::parse("s3:ExistingObjectTag/Team"),
            key(KeyName::S3ExistingObjectTag, "Team")
        );
        assert_eq!(ConditionKey::parse("jwt:sub"), key(KeyName::Other, "jwt:sub"));
        for text in
            ["", "aws:SourceIpp", "aws:PrincipalTag", "aws:PrincipalTag/", "s3:prefix/x", "sourceip", ":x"]
        {
            assert_eq!(ConditionKey::parse(text), None, "{text}");
        }
    }

    #[test]
    fn claims_that_no_session_has_are_known() {
        let is_known = |text| ConditionKey::parse(text).unwrap().is_known_to_providers();
        assert!(["jwt:email", "JWT:Groups", "ldap:username", "ec2:Region"].into_iter().all(is_known));
        assert!(is_known("aws:PrincipalTag/jwt:gender"));
        assert!(!is_known("jwt:gender") && !is_known("ldap:cn"));
    }

    #[test]
    fn keys_know_their_actions() {
        let of_prefix = KeyName::S3Prefix.supporting_actions().unwrap();
        assert_eq!(of_prefix, [Action::ListBucket, Action::ListBucketVersions]);
        assert_eq!(KeyName::AwsSourceIp.supporting_actions(), None);
        assert_eq!(KeyName::Other.supporting_actions(), None);
    }
}
