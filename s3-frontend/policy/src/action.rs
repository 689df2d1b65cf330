//! The actions that policies name, and sets of them.

use std::sync::LazyLock;

/// The type of resource that an action applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ResourceType {
    /// One object: `arn:aws:s3:::bucket/key`.
    Object,
    /// One bucket: `arn:aws:s3:::bucket`.
    Bucket,
    /// The account, or a resource that only AWS has (access points, jobs). Bucket policies cannot name these
    /// actions.
    Account,
}

struct Entry {
    service: &'static str,
    name: &'static str,
    resource: ResourceType,
}

macro_rules! actions {
    ($($service:ident $resource:ident: $($name:ident)+;)+) => {
        /// An action, named as in policies. The variants for `iam:` actions begin with `Iam`, because
        /// `admin:` has actions with the same names.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        #[repr(u16)]
        pub enum Action {
            $($(
                #[doc = concat!("An action of `", stringify!($service), "`.")]
                $name,
            )+)+
        }

        impl Action {
            /// All known actions.
            pub const ALL: &[Action] = &[$($(Action::$name,)+)+];
        }

        static ENTRIES: &[Entry] = &[$($(
            Entry { service: stringify!($service), name: stringify!($name), resource: ResourceType::$resource },
        )+)+];
    };
}

actions! {
    // https://docs.aws.amazon.com/service-authorization/latest/reference/list_amazons3.html
    s3 Object:
        AbortMultipartUpload BypassGovernanceRetention DeleteObject DeleteObjectAnnotation
        DeleteObjectTagging DeleteObjectVersion DeleteObjectVersionAnnotation
        DeleteObjectVersionTagging GetIncompleteUpload GetObject GetObjectAcl GetObjectAnnotation
        GetObjectAttributes GetObjectLegalHold GetObjectRetention GetObjectTagging
        GetObjectTorrent GetObjectVersion GetObjectVersionAcl GetObjectVersionAnnotation
        GetObjectVersionAnnotationForReplication GetObjectVersionAttributes
        GetObjectVersionForReplication GetObjectVersionTagging GetObjectVersionTorrent
        InitiateReplication ListMultipartUploadParts ListObjectAnnotations
        ListObjectVersionAnnotations ObjectOwnerOverrideToBucketOwner PutObject PutObjectAcl
        PutObjectAnnotation PutObjectLegalHold PutObjectRetention PutObjectTagging
        PutObjectVersionAcl PutObjectVersionAnnotation PutObjectVersionTagging ReplicateDelete
        ReplicateObject ReplicateObjectAnnotation ReplicateTags RestoreObject
        UpdateObjectEncryption;
    s3 Bucket:
        AllowVendedLogDeliveryForResource CreateBucket CreateBucketMetadataTableConfiguration
        DeleteBucket DeleteBucketMetadataTableConfiguration DeleteBucketPolicy
        DeleteBucketWebsite GetAccelerateConfiguration GetAnalyticsConfiguration GetBucketAbac
        GetBucketAcl GetBucketCORS GetBucketDefaultStorageClass GetBucketLocation GetBucketLogging
        GetBucketMetadataTableConfiguration GetBucketNotification
        GetBucketObjectLockConfiguration GetBucketOwnershipControls GetBucketPolicy
        GetBucketPolicyStatus GetBucketPublicAccessBlock GetBucketRequestPayment
        GetBucketTagging GetBucketVersioning GetBucketWebsite GetEncryptionConfiguration
        GetIntelligentTieringConfiguration GetInventoryConfiguration GetLifecycleConfiguration
        GetMetricsConfiguration GetReplicationConfiguration ListBucket
        ListBucketMultipartUploads ListBucketVersions ListTagsForResource PauseReplication
        PutAccelerateConfiguration PutAnalyticsConfiguration PutBucketAbac PutBucketAcl
        PutBucketCORS PutBucketDefaultStorageClass PutBucketLogging PutBucketNotification
        PutBucketObjectLockConfiguration PutBucketOwnershipControls PutBucketPolicy PutBucketPublicAccessBlock
        PutBucketRequestPayment PutBucketTagging PutBucketVersioning PutBucketWebsite
        PutEncryptionConfiguration PutIntelligentTieringConfiguration PutInventoryConfiguration
        PutLifecycleConfiguration PutMetricsConfiguration PutReplicationConfiguration
        TagResource UntagResource UpdateBucketMetadataAnnotationTableConfiguration
        UpdateBucketMetadataInventoryTableConfiguration
        UpdateBucketMetadataJournalTableConfiguration;
    s3 Account:
        AssociateAccessGrantsIdentityCenter CreateAccessGrant CreateAccessGrantsInstance
        CreateAccessGrantsLocation CreateAccessPoint CreateAccessPointForObjectLambda CreateJob
        CreateMultiRegionAccessPoint CreateStorageLensGroup DeleteAccessGrant
        DeleteAccessGrantsInstance DeleteAccessGrantsInstanceResourcePolicy
        DeleteAccessGrantsLocation DeleteAccessPoint DeleteAccessPointForObjectLambda
        DeleteAccessPointPolicy DeleteAccessPointPolicyForObjectLambda DeleteJobTagging
        DeleteMultiRegionAccessPoint DeleteStorageLensConfiguration
        DeleteStorageLensConfigurationTagging DeleteStorageLensGroup DescribeJob
        DescribeMultiRegionAccessPointOperation DissociateAccessGrantsIdentityCenter
        GetAccessGrant GetAccessGrantsInstance GetAccessGrantsInstanceForPrefix
        GetAccessGrantsInstanceResourcePolicy GetAccessGrantsLocation GetAccessPoint
        GetAccessPointConfigurationForObjectLambda GetAccessPointForObjectLambda
        GetAccessPointPolicy GetAccessPointPolicyForObjectLambda GetAccessPointPolicyStatus
        GetAccessPointPolicyStatusForObjectLambda GetAccountPublicAccessBlock GetDataAccess
        GetJobTagging GetMultiRegionAccessPoint GetMultiRegionAccessPointPolicy
        GetMultiRegionAccessPointPolicyStatus GetMultiRegionAccessPointRoutes
        GetStorageLensConfiguration GetStorageLensConfigurationTagging GetStorageLensDashboard
        GetStorageLensGroup ListAccessGrants ListAccessGrantsInstances ListAccessGrantsLocations
        ListAccessPoints ListAccessPointsForObjectLambda ListAllMyBuckets ListCallerAccessGrants
        ListJobs ListMultiRegionAccessPoints ListStorageLensConfigurations ListStorageLensGroups
        PutAccessGrantsInstanceResourcePolicy PutAccessPointConfigurationForObjectLambda
        PutAccessPointPolicy PutAccessPointPolicyForObjectLambda PutAccessPointPublicAccessBlock
        PutAccountPublicAccessBlock PutJobTagging PutMultiRegionAccessPointPolicy
        PutStorageLensConfiguration PutStorageLensConfigurationTagging
        SubmitMultiRegionAccessPointRoutes UpdateAccessGrantsLocation UpdateJobPriority
        UpdateJobStatus UpdateStorageLensGroup;
    // S3 actions that only MinIO has.
    s3 Object:
        PutObjectFanOut;
    s3 Bucket:
        DeleteBucketCors ForceDeleteBucket GetBucketQOS HeadBucket ListenBucketNotification
        PutBucketQOS ResetBucketReplicationState;
    s3 Account:
        ListenNotification;
    // The actions of MinIO's admin API, as used by `mc admin`.
    admin Account:
        AddUserToGroup AttachUserOrGroupPolicy BandwidthMonitor CancelBatchJob ChangeMyPassword ClusterInfo
        ConfigUpdate ConsoleLog CreatePolicy CreateServiceAccount CreateUser DataUsageInfo
        Decommission DeletePolicy DeleteUser DescribeBatchJob DisableGroup DisableUser DriveInfo
        DriveList EnableGroup EnableUser ExportBucketMetadata ExportIAM ForceUnlock
        GenerateBatchJob GetBucketQuota GetBucketTarget GetGroup GetPolicy GetUser Heal
        ImportBucketMetadata ImportIAM InspectData InventoryControl KMSCreateKey KMSKeyStatus
        LicenseInfo ListBatchJobs ListGroups ListServiceAccounts ListTemporaryAccounts ListTier
        ListUserPolicies ListUsers NodeInfo NodeList OBDInfo PoolInfo PoolList Profiling
        Prometheus Rebalance RemoveServiceAccount RemoveUserFromGroup ReplicationDiff ServerInfo
        ServerTrace ServerUpdate ServiceCordon ServiceFreeze ServiceRestart ServiceStop
        SetBucketQuota SetBucketTarget SetInfo SetTier SiteReplicationAdd SiteReplicationDisable
        SiteReplicationInfo SiteReplicationOperation SiteReplicationRemove SiteReplicationResync
        StartBatchJob StorageInfo TopLocksInfo UpdatePolicyAssociation UpdateServiceAccount;
    // Actions for features of MinIO that Buckets does not have.
    admin Account:
        DeltaSharing DeltaSharingCreateShare DeltaSharingCreateToken DeltaSharingDeleteShare
        DeltaSharingDeleteToken DeltaSharingGetShare DeltaSharingListShares DeltaSharingListTokens
        DeltaSharingUpdateShare DistJobStatus KMSBackup KMSEnable KMSRestore ReadAlerts
        TablesReplicationAdd TablesReplicationCatalogAdmin TablesReplicationInfo TablesReplicationRemove
        TablesReplicationStartFailover;
    // Actions that only Buckets has. They are not in `s3:`, because a user with `s3:*` could then use a fork
    // or snapshot to copy objects that a policy forbids the user to read.
    admin Account:
        ForkBucket ManageSnapshots;
    // Links to folders, and links for more than seven days. The action has a service of its own, so that neither
    // `s3:*` nor `admin:*` lets a user publish objects for good.
    buckets Object:
        CreateLink;
    // https://docs.aws.amazon.com/service-authorization/latest/reference/list_awssecuritytokenservice.html
    sts Account:
        AssumeRole AssumeRoleWithSAML AssumeRoleWithWebIdentity AssumeRoot
        DecodeAuthorizationMessage GetAccessKeyInfo GetCallerIdentity GetDelegatedAccessToken
        GetFederationToken GetServiceBearerToken GetSessionToken GetWebIdentityToken SetContext
        SetSourceIdentity TagGetWebIdentityToken TagSession
        GetCertificate GetScopedCredentials GetTrustBundles IssueWorkloadIdentityContext
        SetWebIdentityTokenScope;
    // Sign-ins that only MinIO has.
    sts Account:
        AssumeRoleWithCertificate AssumeRoleWithClientGrants AssumeRoleWithCustomToken
        AssumeRoleWithLDAPIdentity;
    // The IAM actions of AWS that Buckets serves. The list is not complete: see `COMPLETE_SERVICES` and
    // https://docs.aws.amazon.com/service-authorization/latest/reference/list_awsidentityandaccessmanagementiam.html
    iam Account:
        IamAddUserToGroup IamAttachGroupPolicy IamAttachRolePolicy IamAttachUserPolicy
        IamCreateAccessKey IamCreateGroup IamCreatePolicy IamCreatePolicyVersion IamCreateRole
        IamCreateUser IamDeleteAccessKey IamDeleteGroup IamDeleteGroupPolicy IamDeleteLoginProfile IamDeletePolicy
        IamDeletePolicyVersion IamDeleteRole IamDeleteRolePermissionsBoundary IamDeleteRolePolicy
        IamDeleteUser IamDeleteUserPermissionsBoundary IamDeleteUserPolicy IamDetachGroupPolicy
        IamDetachRolePolicy IamDetachUserPolicy IamGetAccessKeyLastUsed
        IamGetAccountAuthorizationDetails IamGetAccountSummary
        IamGetGroup IamGetGroupPolicy IamGetLoginProfile IamGetPolicy IamGetPolicyVersion
        IamGetRole IamGetRolePolicy IamGetUser IamGetUserPolicy IamListAccessKeys
        IamListAccountAliases IamListAttachedGroupPolicies IamListAttachedRolePolicies
        IamListAttachedUserPolicies IamListEntitiesForPolicy IamListGroupPolicies IamListGroups
        IamListGroupsForUser IamListInstanceProfilesForRole IamListMFADevices IamListPolicies
        IamListPolicyTags IamListPolicyVersions IamListRolePolicies IamListRoleTags IamListRoles
        IamListSSHPublicKeys IamListServiceSpecificCredentials IamListSigningCertificates
        IamListUserPolicies IamListUserTags IamListUsers IamListVirtualMFADevices IamPutGroupPolicy
        IamPutRolePermissionsBoundary IamPutRolePolicy IamPutUserPermissionsBoundary
        IamPutUserPolicy IamRemoveUserFromGroup IamSetDefaultPolicyVersion IamSimulateCustomPolicy
        IamSimulatePrincipalPolicy IamTagPolicy IamTagRole IamTagUser IamUntagPolicy IamUntagRole
        IamUntagUser IamUpdateAccessKey IamUpdateAssumeRolePolicy IamUpdateGroup IamUpdateRole
        IamUpdateRoleDescription IamUpdateUser;
    iam Account:
        IamAddClientIDToOpenIDConnectProvider IamCreateOpenIDConnectProvider
        IamDeleteOpenIDConnectProvider IamGetOpenIDConnectProvider
        IamListOpenIDConnectProviderTags IamListOpenIDConnectProviders
        IamRemoveClientIDFromOpenIDConnectProvider IamTagOpenIDConnectProvider
        IamUntagOpenIDConnectProvider IamUpdateOpenIDConnectProviderThumbprint;
}

/// The services whose actions are all in the table, so a policy that denies any other action of these
/// services is refused. `iam:` is not listed, because AWS has hundreds more such actions, which policies may
/// name without effect.
pub(crate) const COMPLETE_SERVICES: [&str; 4] = ["s3", "admin", "buckets", "sts"];

impl Action {
    /// Actions that are never needed in a grant, because their requests are allowed through another action. A
    /// policy can still deny these actions.
    pub(crate) const ONLY_DENIED: [Action; 5] = [
        Action::ChangeMyPassword,
        Action::DeleteBucketCors,
        Action::GetObjectVersionForReplication,
        Action::HeadBucket,
        Action::ResetBucketReplicationState,
    ];

    /// Returns the action that Buckets checks where MinIO would check `self`. A denial of `self` also denies
    /// the returned action.
    pub(crate) fn checked_instead(self) -> Option<Action> {
        match self {
            Action::DescribeBatchJob => Some(Action::ListBatchJobs),
            Action::UpdatePolicyAssociation => Some(Action::AttachUserOrGroupPolicy),
            _ => None,
        }
    }

    /// Looks up an action by its full name, such as `s3:GetObject`, ignoring case.
    pub fn from_name(name: &str) -> Option<Action> {
        let (service, name) = name.split_once(':')?;
        let is_named = |action: &&Action| {
            action.service().eq_ignore_ascii_case(service) && action.name().eq_ignore_ascii_case(name)
        };
        Action::ALL.iter().find(is_named).copied()
    }

    /// Returns the action's service: `s3`, `admin`, `buckets`, `sts` or `iam`.
    pub fn service(self) -> &'static str {
        self.entry().service
    }

    /// Returns the action's name without its service, such as `GetObject`.
    pub fn name(self) -> &'static str {
        let Entry { service, name, .. } = self.entry();
        if *service == "iam" { name.strip_prefix("Iam").unwrap_or(name) } else { name }
    }

    /// Returns the type of resource that the action applies to.
    pub fn resource_type(self) -> ResourceType {
        self.entry().resource
    }

    /// Returns the admin API actions that can achieve the same as this `iam:` action.
    pub(crate) fn by_admin_api(self) -> &'static [Action] {
        match self {
            Action::IamCreateUser => &[Action::CreateUser, Action::ImportIAM],
            Action::IamDeleteUser => &[Action::DeleteUser, Action::ImportIAM],
            Action::IamCreateAccessKey => &[Action::CreateServiceAccount, Action::CreateUser],
            Action::IamUpdateAccessKey => {
                &[Action::UpdateServiceAccount, Action::EnableUser, Action::DisableUser, Action::ImportIAM]
            }
            Action::IamDeleteAccessKey => &[Action::RemoveServiceAccount, Action::DeleteUser],
            Action::IamCreateGroup => &[Action::AddUserToGroup, Action::ImportIAM],
            // Enabling or disabling a group counts as changing its members, because a disabled group grants
            // its members nothing.
            Action::IamAddUserToGroup => &[Action::AddUserToGroup, Action::EnableGroup, Action::ImportIAM],
            Action::IamDeleteGroup | Action::IamRemoveUserFromGroup => {
                &[Action::RemoveUserFromGroup, Action::DisableGroup, Action::ImportIAM]
            }
            Action::IamUpdateGroup => &[Action::EnableGroup, Action::DisableGroup, Action::ImportIAM],
            Action::IamAttachGroupPolicy
            | Action::IamDeleteGroupPolicy
            | Action::IamDetachGroupPolicy
            | Action::IamPutGroupPolicy => &[
                Action::AttachUserOrGroupPolicy,
                Action::UpdatePolicyAssociation,
                Action::EnableGroup,
                Action::DisableGroup,
                Action::ImportIAM,
            ],
            Action::IamCreatePolicy | Action::IamCreatePolicyVersion | Action::IamSetDefaultPolicyVersion => {
                &[Action::CreatePolicy, Action::ImportIAM]
            }
            Action::IamDeletePolicy | Action::IamDeletePolicyVersion => {
                &[Action::DeletePolicy, Action::ImportIAM]
            }
            Action::IamAttachUserPolicy
            | Action::IamDeleteUserPolicy
            | Action::IamDetachUserPolicy
            | Action::IamPutUserPolicy => {
                &[Action::AttachUserOrGroupPolicy, Action::UpdatePolicyAssociation, Action::ImportIAM]
            }
            Action::IamAddClientIDToOpenIDConnectProvider
            | Action::IamAttachRolePolicy
            | Action::IamCreateOpenIDConnectProvider
            | Action::IamCreateRole
            | Action::IamDeleteRole
            | Action::IamDeleteRolePermissionsBoundary
            | Action::IamDeleteRolePolicy
            | Action::IamDeleteUserPermissionsBoundary
            | Action::IamDetachRolePolicy
            | Action::IamPutRolePermissionsBoundary
            | Action::IamPutRolePolicy
            | Action::IamPutUserPermissionsBoundary
            | Action::IamRemoveClientIDFromOpenIDConnectProvider
            | Action::IamTagOpenIDConnectProvider
            | Action::IamTagPolicy
            | Action::IamTagRole
            | Action::IamTagUser
            | Action::IamUntagOpenIDConnectProvider
            | Action::IamUntagPolicy
            | Action::IamUntagRole
            | Action::IamUntagUser
            | Action::IamUpdateAssumeRolePolicy
            | Action::IamUpdateOpenIDConnectProviderThumbprint
            | Action::IamUpdateRole
            | Action::IamUpdateRoleDescription
            | Action::IamUpdateUser => &[Action::ImportIAM],
            Action::IamGetUser => &[Action::GetUser, Action::ExportIAM],
            Action::IamListUsers => &[Action::ListUsers, Action::ExportIAM],
            Action::IamGetGroup => &[Action::GetGroup, Action::ExportIAM],
            Action::IamListGroups => &[Action::ListGroups, Action::ExportIAM],
            Action::IamGetPolicy | Action::IamGetPolicyVersion => {
                &[Action::GetPolicy, Action::ListUserPolicies, Action::ExportIAM]
            }
            Action::IamListPolicies => &[Action::ListUserPolicies, Action::ExportIAM],
            Action::IamListAccessKeys => &[Action::ListServiceAccounts],
            Action::IamGetAccountAuthorizationDetails
            | Action::IamGetGroupPolicy
            | Action::IamGetRole
            | Action::IamGetRolePolicy
            | Action::IamGetUserPolicy
            | Action::IamListRoles => &[Action::ExportIAM],
            _ => &[],
        }
    }

    /// Whether this is an admin API action that can achieve the same as some `iam:` action.
    pub(crate) fn mirrors_iam(self) -> bool {
        self.service() == "admin" && Action::ALL.iter().any(|action| action.by_admin_api().contains(&self))
    }

    fn entry(self) -> &'static Entry {
        &ENTRIES[self as usize]
    }
}

impl std::fmt::Display for Action {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}:{}", self.service(), self.name())
    }
}

/// In this radix, `char::to_digit` maps all ASCII letters and digits to an index, ignoring case.
const RADIX: u32 = 36;

static SERVICES: LazyLock<Names> = LazyLock::new(|| Names::new(Action::service));
static NAMES: LazyLock<Names> = LazyLock::new(|| Names::new(Action::name));

/// An index over one part (the service or the name) of every action, which matches a pattern against all
/// actions at once. This must be fast, because a policy can have thousands of patterns, and the core serves
/// no other request while it parses them.
struct Names {
    /// For each letter or digit and each position, the actions whose names have that character at that
    /// position.
    with_digit: Vec<Vec<ActionSet>>,
    /// For each length, the actions whose names have that length.
    of_length: Vec<ActionSet>,
}

impl Names {
    fn new(name: fn(Action) -> &'static str) -> Names {
        let longest = Action::ALL.iter().map(|action| name(*action).len()).max().unwrap_or_default();
        let mut of_length = vec![ActionSet::default(); longest + 1];
        let mut with_digit = vec![of_length.clone(); RADIX as usize];
        for &action in Action::ALL {
            of_length[name(action).len()].insert(action);
            for (at, char) in name(action).chars().enumerate() {
                if let Some(digit) = char.to_digit(RADIX) {
                    with_digit[digit as usize][at].insert(action);
                }
            }
        }
        Names { with_digit, of_length }
    }

    /// Returns the actions whose names match `pattern`, ignoring case.
    fn matching(&self, pattern: &str) -> ActionSet {
        if pattern == "*" {
            return ActionSet::ALL;
        }
        // `matching[n]` contains the actions that match the pattern so far if its `*` wildcards consume `n`
        // characters in total.
        let mut matching = vec![ActionSet::ALL];
        // The number of characters consumed so far by the parts of the pattern other than `*`.
        let mut taken = 0;
        for char in pattern.chars() {
            if char == '*' {
                matching.resize(self.of_length.len() - taken, ActionSet::default());
                let mut with_fewer = ActionSet::default();
                for actions in &mut matching {
                    with_fewer = with_fewer.union(actions);
                    *actions = with_fewer;
                }
                continue;
            }
            if char != '?' {
                let Some(digit) = char.to_digit(RADIX) else { return ActionSet::default() };
                for (actions, having) in matching.iter_mut().zip(&self.with_digit[digit as usize][taken..]) {
                    *actions = actions.intersection(having);
                }
            }
            taken += 1;
            if taken == self.of_length.len() {
                return ActionSet::default();
            }
        }
        let ends = matching.iter().zip(&self.of_length[taken..]);
        ends.fold(ActionSet::default(), |all, (actions, ending)| all.union(&actions.intersection(ending)))
    }
}

const WORDS: usize = Action::ALL.len().div_ceil(64);

/// A set of actions, one bit each.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ActionSet([u64; WORDS]);

impl ActionSet {
    const ALL: ActionSet = {
        let mut words = [u64::MAX; WORDS];
        words[WORDS - 1] >>= WORDS * 64 - Action::ALL.len();
        ActionSet(words)
    };

    /// Returns the actions whose service and name match the two patterns.
    pub(crate) fn matching(service: &str, name: &str) -> ActionSet {
        SERVICES.matching(service).intersection(&NAMES.matching(name))
    }

    /// Returns the actions that apply to this type of resource.
    pub(crate) fn of_type(resource: ResourceType) -> ActionSet {
        static OF_TYPES: LazyLock<[ActionSet; 3]> = LazyLock::new(|| {
            let mut sets = [ActionSet::default(); 3];
            for &action in Action::ALL {
                sets[action.resource_type() as usize].insert(action);
            }
            sets
        });
        OF_TYPES[resource as usize]
    }

    fn insert(&mut self, action: Action) {
        self.0[action as usize / 64] |= 1 << (action as usize % 64);
    }

    pub(crate) fn contains(&self, action: Action) -> bool {
        self.0[action as usize / 64] & (1 << (action as usize % 64)) != 0
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0 == [0; WORDS]
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = Action> {
        Action::ALL.iter().copied().filter(|action| self.contains(*action))
    }

    pub(crate) fn union(mut self, other: &ActionSet) -> ActionSet {
        self.0.iter_mut().zip(other.0).for_each(|(word, more)| *word |= more);
        self
    }

    pub(crate) fn intersection(mut self, other: &ActionSet) -> ActionSet {
        self.0.iter_mut().zip(other.0).for_each(|(word, kept)| *word &= kept);
        self
    }

    pub(crate) fn without(mut self, other: &ActionSet) -> ActionSet {
        self.0.iter_mut().zip(other.0).for_each(|(word, removed)| *word &= !removed);
        self
    }

    /// Returns all actions that are not in this set.
    pub(crate) fn complement(&self) -> ActionSet {
        ActionSet::ALL.without(self)
    }
}

impl FromIterator<Action> for ActionSet {
    fn from_iter<I: IntoIterator<Item = Action>>(actions: I) -> ActionSet {
        let mut set = ActionSet::default();
        for action in actions {
            set.insert(action);
        }
        set
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wildcard::matches_name;
    use proptest::prelude::proptest;

    fn compared_one_by_one(pattern: &str) -> ActionSet {
        Action::ALL.iter().copied().filter(|action| matches_name(pattern, action.name())).collect()
    }

    proptest! {
        #[test]
        fn all_names_at_once_match_as_each_does(pattern in r"(\*|\*|\?|Get|put|OBJECT|Bucket|e|t|n|é|-){0,5}") {
            assert_eq!(ActionSet::matching("*", &pattern), compared_one_by_one(&pattern));
        }
    }

    #[test]
    fn patterns_may_be_longer_than_all_names() {
        for length in 0..NAMES.of_length.len() + 2 {
            let any = "?".repeat(length);
            for pattern in [any.clone(), format!("{any}*"), format!("*{any}n"), format!("*{any}*n*")] {
                assert_eq!(ActionSet::matching("*", &pattern), compared_one_by_one(&pattern), "{pattern}");
            }
        }
    }

    #[test]
    fn every_action_is_found_by_its_name() {
        for action in Action::ALL {
            assert_eq!(Action::from_name(&action.to_string()), Some(*action));
            assert_eq!(Action::from_name(&action.to_string().to_uppercase()), Some(*action));
            assert!(ActionSet::matching(action.service(), action.name()).iter().eq([*action]), "{action}");
        }
        assert_eq!(Action::from_name("s3:getobject"), Some(Action::GetObject));
        assert_eq!(Action::from_name("admin:CreateUser"), Some(Action::CreateUser));
        assert_eq!(Action::from_name("iam:CreateUser"), Some(Action::IamCreateUser));
        assert_eq!(Action::from_name("GetObject"), None);
        assert_eq!(Action::from_name("s3:GetObjects"), None);
    }

    #[test]
    fn patterns_become_sets() {
        let set = ActionSet::matching("s3", "*MultipartUpload*");
        assert_eq!(
            set.iter().collect::<Vec<_>>(),
            [
                Action::AbortMultipartUpload,
                Action::ListMultipartUploadParts,
                Action::ListBucketMultipartUploads
            ]
        );
        assert!(ActionSet::matching("s3", "Frob*").is_empty());
        let others = set.complement();
        assert!(Action::ALL.iter().all(|action| set.contains(*action) != others.contains(*action)));
        assert_eq!(set.union(&others), ActionSet::matching("*", "*"));
    }
}
