//! The policy actions that each operation requires, as S3 documents them:
//! <https://docs.aws.amazon.com/AmazonS3/latest/userguide/using-with-s3-policy-actions.html>.

use crate::protocol::http::conditions::unquoted;
use crate::protocol::s3::object_headers::{
    MIGRATED_FROM, bypasses_governance, enables_object_lock, is_replica, write_offset,
};
use crate::protocol::s3::route::Operation;
use crate::server::call::Call;
use buckets_policy::Action;

/// The headers that set an access control list.
const ACL_HEADERS: [&str; 6] = [
    "x-amz-acl",
    "x-amz-grant-full-control",
    "x-amz-grant-read",
    "x-amz-grant-read-acp",
    "x-amz-grant-write",
    "x-amz-grant-write-acp",
];

/// A property of a request that affects which actions the request needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Feature {
    /// The request names a version. Actions on versions have their own names.
    Version,
    /// The request has a condition on an object, such as `If-Match`. The result of the condition reveals
    /// something about the object's content.
    ContentCondition,
    /// The request bypasses retention in governance mode.
    GovernanceBypass,
    /// The request is marked as a replica, or as migrated from another server.
    Replica,
    /// The request sets tags on the object or bucket that it creates.
    Tags,
    Acl,
    Retention,
    LegalHold,
    Ownership,
    ObjectLock,
    /// The request addresses the bucket setting with this query parameter name.
    Setting(&'static str),
}

impl Feature {
    /// Whether the headers or the query of a request show this feature.
    pub(crate) fn is_in(self, call: &Call<'_>) -> bool {
        let has = |name: &str| call.head.header_bytes(name).is_some();
        match self {
            Feature::Version => call.version_text().is_some(),
            Feature::ContentCondition => compares_content(call),
            Feature::GovernanceBypass => bypasses_governance(call.head),
            Feature::Replica => is_replica(call.head) || has(MIGRATED_FROM),
            Feature::Tags => has("x-amz-tagging"),
            Feature::Acl => ACL_HEADERS.iter().any(|name| has(name)),
            Feature::Retention => has("x-amz-object-lock-mode"),
            Feature::LegalHold => has("x-amz-object-lock-legal-hold"),
            Feature::Ownership => has("x-amz-object-ownership"),
            Feature::ObjectLock => enables_object_lock(call.head),
            Feature::Setting(name) => call.target.has_query(name),
        }
    }
}

/// The additional permission that each feature requires in a request that writes a new object version.
const OF_NEW_OBJECT: [(Feature, Action); 5] = [
    (Feature::Tags, Action::PutObjectTagging),
    (Feature::Acl, Action::PutObjectAcl),
    (Feature::Retention, Action::PutObjectRetention),
    (Feature::LegalHold, Action::PutObjectLegalHold),
    (Feature::ContentCondition, Action::GetObject),
];

/// The additional permission that each feature requires in a request that creates a bucket. Object lock also
/// enables versioning, so it needs two permissions.
const OF_NEW_BUCKET: [(Feature, Action); 5] = [
    (Feature::Tags, Action::TagResource),
    (Feature::Acl, Action::PutBucketAcl),
    (Feature::Ownership, Action::PutBucketOwnershipControls),
    (Feature::ObjectLock, Action::PutBucketObjectLockConfiguration),
    (Feature::ObjectLock, Action::PutBucketVersioning),
];

/// Returns every action that any request for `operation` could need. Most features add actions, but
/// `Feature::Version` replaces some, so both cases are collected.
pub(crate) fn needed_by_any(operation: Operation) -> Vec<Action> {
    let mut actions = needed(operation, &|feature| feature != Feature::Version);
    actions.extend(needed(operation, &|_| true));
    actions
}

/// Returns the actions that a request needs on the bucket or object that it names. `has` reports the
/// request's features. All actions must be allowed. The list is empty for operations that are authorized in
/// another way or need no authorization, such as ListBuckets, PostObject and health checks.
pub(crate) fn needed(operation: Operation, has: &dyn Fn(Feature) -> bool) -> Vec<Action> {
    let mut actions = needed_by_all(operation, has);
    // A request that is marked as a replica needs an additional action. Otherwise any writer could use the
    // mark to hide a change from replication, or to keep other changes from being replicated.
    let marked = actions.iter().find_map(|action| match action {
        Action::PutObject => Some(Action::ReplicateObject),
        Action::DeleteObject | Action::DeleteObjectVersion => Some(Action::ReplicateDelete),
        Action::PutObjectTagging
        | Action::PutObjectVersionTagging
        | Action::DeleteObjectTagging
        | Action::DeleteObjectVersionTagging => Some(Action::ReplicateTags),
        _ => None,
    });
    // DeleteObjects needs no replication action, because the replica mark has no effect on it: its deletions
    // are replicated anyway.
    if operation != Operation::DeleteObjects && has(Feature::Replica) {
        actions.extend(marked);
    }
    actions
}

fn needed_by_all(operation: Operation, has: &dyn Fn(Feature) -> bool) -> Vec<Action> {
    let of_version = |current: Action, version: Action| if has(Feature::Version) { version } else { current };
    let one = |action: Action| vec![action];
    let with = |action: Action, others: &[(Feature, Action)]| {
        let mut actions = vec![action];
        actions.extend(others.iter().filter(|(feature, _)| has(*feature)).map(|(_, action)| *action));
        actions
    };
    let bypass = (Feature::GovernanceBypass, Action::BypassGovernanceRetention);
    match operation {
        Operation::HeadBucket
        | Operation::ListObjects
        | Operation::ListObjectsV2
        // GetBucketArchive also checks the permission for each object.
        | Operation::GetBucketArchive => one(Action::ListBucket),
        Operation::DeleteBucket => one(Action::DeleteBucket),
        Operation::GetBucketLocation => one(Action::GetBucketLocation),
        Operation::GetBucketVersioning => one(Action::GetBucketVersioning),
        Operation::PutBucketVersioning => one(Action::PutBucketVersioning),
        Operation::GetBucketEncryption => one(Action::GetEncryptionConfiguration),
        Operation::PutBucketEncryption | Operation::DeleteBucketEncryption => {
            one(Action::PutEncryptionConfiguration)
        }
        Operation::GetBucketLifecycleConfiguration => one(Action::GetLifecycleConfiguration),
        Operation::PutBucketLifecycleConfiguration | Operation::DeleteBucketLifecycle => {
            one(Action::PutLifecycleConfiguration)
        }
        Operation::GetBucketTagging => one(Action::GetBucketTagging),
        Operation::PutBucketTagging | Operation::DeleteBucketTagging => one(Action::PutBucketTagging),
        Operation::GetBucketAbac => one(Action::GetBucketAbac),
        Operation::PutBucketAbac => one(Action::PutBucketAbac),
        Operation::GetBucketPolicy => one(Action::GetBucketPolicy),
        Operation::PutBucketPolicy => one(Action::PutBucketPolicy),
        Operation::DeleteBucketPolicy => one(Action::DeleteBucketPolicy),
        Operation::GetBucketPolicyStatus => one(Action::GetBucketPolicyStatus),
        Operation::GetBucketAcl => one(Action::GetBucketAcl),
        Operation::PutBucketAcl => one(Action::PutBucketAcl),
        Operation::GetBucketCors => one(Action::GetBucketCORS),
        Operation::PutBucketCors | Operation::DeleteBucketCors => one(Action::PutBucketCORS),
        Operation::GetBucketOwnershipControls => one(Action::GetBucketOwnershipControls),
        Operation::PutBucketOwnershipControls | Operation::DeleteBucketOwnershipControls => {
            one(Action::PutBucketOwnershipControls)
        }
        Operation::GetPublicAccessBlock => one(Action::GetBucketPublicAccessBlock),
        Operation::PutPublicAccessBlock | Operation::DeletePublicAccessBlock => {
            one(Action::PutBucketPublicAccessBlock)
        }
        Operation::GetObjectLockConfiguration => one(Action::GetBucketObjectLockConfiguration),
        Operation::PutObjectLockConfiguration => one(Action::PutBucketObjectLockConfiguration),
        Operation::GetBucketNotificationConfiguration => one(Action::GetBucketNotification),
        Operation::PutBucketNotificationConfiguration => one(Action::PutBucketNotification),
        Operation::GetBucketWebsite => one(Action::GetBucketWebsite),
        Operation::PutBucketWebsite => one(Action::PutBucketWebsite),
        Operation::DeleteBucketWebsite => one(Action::DeleteBucketWebsite),
        Operation::GetBucketLogging => one(Action::GetBucketLogging),
        Operation::PutBucketLogging => one(Action::PutBucketLogging),
        Operation::GetBucketReplication => one(Action::GetReplicationConfiguration),
        Operation::PutBucketReplication | Operation::DeleteBucketReplication => {
            one(Action::PutReplicationConfiguration)
        }
        Operation::GetBucketSetting => bucket_setting(has, false),
        Operation::PutBucketSetting | Operation::DeleteBucketSetting => bucket_setting(has, true),
        Operation::ListObjectVersions | Operation::GetBucketChanges => one(Action::ListBucketVersions),
        Operation::ListenBucketNotification => one(Action::ListenBucketNotification),
        Operation::ListMultipartUploads => one(Action::ListBucketMultipartUploads),
        Operation::GetObject | Operation::HeadObject | Operation::SelectObjectContent => {
            one(of_version(Action::GetObject, Action::GetObjectVersion))
        }
        Operation::GetObjectAttributes => vec![
            of_version(Action::GetObject, Action::GetObjectVersion),
            of_version(Action::GetObjectAttributes, Action::GetObjectVersionAttributes),
        ],
        Operation::GetObjectTorrent => {
            one(of_version(Action::GetObjectTorrent, Action::GetObjectVersionTorrent))
        }
        Operation::ListObjectAnnotations => one(of_version(Action::ListObjectAnnotations, Action::ListObjectVersionAnnotations)),
        Operation::GetObjectAnnotation => one(of_version(Action::GetObjectAnnotation, Action::GetObjectVersionAnnotation)),
        Operation::RestoreObject => one(Action::RestoreObject),
        Operation::GetObjectAcl => one(of_version(Action::GetObjectAcl, Action::GetObjectVersionAcl)),
        Operation::PutObjectAcl => one(of_version(Action::PutObjectAcl, Action::PutObjectVersionAcl)),
        Operation::GetObjectRetention => one(Action::GetObjectRetention),
        Operation::PutObjectRetention => with(Action::PutObjectRetention, &[bypass]),
        Operation::GetObjectLegalHold => one(Action::GetObjectLegalHold),
        Operation::PutObjectLegalHold => one(Action::PutObjectLegalHold),
        Operation::GetObjectTagging => {
            one(of_version(Action::GetObjectTagging, Action::GetObjectVersionTagging))
        }
        Operation::PutObjectTagging => {
            one(of_version(Action::PutObjectTagging, Action::PutObjectVersionTagging))
        }
        Operation::DeleteObjectTagging => {
            one(of_version(Action::DeleteObjectTagging, Action::DeleteObjectVersionTagging))
        }
        Operation::PutObject
        | Operation::CopyObject
        // RenameObject also checks the permissions on the source key.
        | Operation::RenameObject
        | Operation::CreateMultipartUpload => with(Action::PutObject, &OF_NEW_OBJECT),
        Operation::UploadPart | Operation::UploadPartCopy => one(Action::PutObject),
        Operation::CompleteMultipartUpload => {
            with(Action::PutObject, &[(Feature::ContentCondition, Action::GetObject)])
        }
        // DeleteObjects needs the actions of this arm for each key.
        Operation::DeleteObject | Operation::DeleteObjects => {
            let read = of_version(Action::GetObject, Action::GetObjectVersion);
            let delete = of_version(Action::DeleteObject, Action::DeleteObjectVersion);
            with(delete, &[bypass, (Feature::ContentCondition, read)])
        }
        Operation::AbortMultipartUpload => one(Action::AbortMultipartUpload),
        Operation::GetPart => one(Action::GetObject),
        Operation::ListParts => one(Action::ListMultipartUploadParts),
        Operation::CreateBucket => with(Action::CreateBucket, &OF_NEW_BUCKET),
        Operation::ListBuckets
        // In PostObject the form is signed rather than the request, so the operation does its own
        // authorization.
        | Operation::PostObject
        | Operation::Preflight
        | Operation::Sts
        | Operation::Iam
        | Operation::S3Control
        | Operation::Admin
        | Operation::Health
        | Operation::Metrics
        | Operation::Console
        | Operation::Unknown => Vec::new(),
    }
}

/// Returns MinIO's dedicated action for `operation`, if Buckets allows the operation through a different
/// action. A policy can still deny the operation by MinIO's name.
pub(crate) fn only_denied(operation: Operation) -> Option<Action> {
    match operation {
        Operation::DeleteBucketCors => Some(Action::DeleteBucketCors),
        Operation::HeadBucket => Some(Action::HeadBucket),
        _ => None,
    }
}

/// Whether an operation does its own authorization after its body has arrived, mostly because the body
/// determines the required permissions.
pub(crate) fn depend_on_body(operation: Operation) -> bool {
    matches!(
        operation,
        Operation::CreateBucket
            | Operation::DeleteObjects
            | Operation::PostObject
            | Operation::PutBucketTagging
            | Operation::PutObjectLegalHold
            | Operation::PutObjectRetention
            | Operation::PutObjectTagging
            | Operation::S3Control
    )
}

/// Whether only the account that owns the bucket may perform `operation`, regardless of policies.
pub(crate) fn is_for_owner(operation: Operation) -> bool {
    matches!(
        operation,
        Operation::GetBucketPolicy
            | Operation::PutBucketPolicy
            | Operation::DeleteBucketPolicy
            | Operation::PutBucketLogging
            | Operation::PutBucketReplication
            | Operation::DeleteBucketReplication
    )
}

/// Whether only the account that owns a bucket may perform `action`, regardless of policies.
pub(crate) fn is_action_for_owner(action: Action) -> bool {
    let of_owner = Operation::ALL.iter().copied().filter(|operation| is_for_owner(*operation));
    of_owner.flat_map(needed_by_any).any(|needed| needed == action)
}

/// Whether an operation supplies the headers of a new object version. For a multipart upload, this is
/// CreateMultipartUpload rather than CompleteMultipartUpload.
pub(crate) fn writes_object(operation: Operation) -> bool {
    matches!(
        operation,
        Operation::PutObject
            | Operation::CopyObject
            | Operation::RenameObject
            | Operation::CreateMultipartUpload
    )
}

fn compares_content(call: &Call<'_>) -> bool {
    let has = |name: &str| call.head.header_bytes(name).is_some();
    call.header("if-match").is_some_and(|etag| etag.trim() != "*")
        || call.header("if-none-match").is_some_and(|etags| !matches!(unquoted(etags), "*" | ""))
        || has("x-amz-if-match-size")
        || has("x-amz-if-match-last-modified-time")
        // An append counts as a condition too, because it reveals the size of the object and the ETag of the
        // whole object.
        || matches!(write_offset(call.head), Ok(Some(1..)))
        // Only RenameObject evaluates the date conditions. Other writes ignore them.
        || call.operation == Operation::RenameObject
            && (has("if-modified-since") || has("if-unmodified-since"))
}

fn bucket_setting(has: &dyn Fn(Feature) -> bool, is_change: bool) -> Vec<Action> {
    let settings = [
        ("analytics", Action::GetAnalyticsConfiguration, Action::PutAnalyticsConfiguration),
        (
            "intelligent-tiering",
            Action::GetIntelligentTieringConfiguration,
            Action::PutIntelligentTieringConfiguration,
        ),
        ("inventory", Action::GetInventoryConfiguration, Action::PutInventoryConfiguration),
        ("metrics", Action::GetMetricsConfiguration, Action::PutMetricsConfiguration),
        ("accelerate", Action::GetAccelerateConfiguration, Action::PutAccelerateConfiguration),
        ("requestPayment", Action::GetBucketRequestPayment, Action::PutBucketRequestPayment),
        ("default-storage-class", Action::GetBucketDefaultStorageClass, Action::PutBucketDefaultStorageClass),
    ];
    let named = settings.into_iter().filter(|(name, ..)| has(Feature::Setting(name)));
    let actions: Vec<Action> = named.map(|(_, get, change)| if is_change { change } else { get }).collect();
    assert!(!actions.is_empty(), "every routed setting is in the list");
    actions
}
