//! Validates a bucket setting without a request, with the parsers of the operations that store the setting.
//! A migration and `bucketsctl apply` use this to report a refusal before they change anything.

use super::{
    bucket_abac, bucket_encryption, bucket_lifecycle, bucket_versioning, object_lock, public_access,
};
use crate::protocol::s3::cors::CorsRules;
use crate::protocol::s3::error::S3Result;
use crate::protocol::s3::logging::Logging;
use crate::protocol::s3::notification::NotificationRules;
use crate::protocol::s3::replication::ReplicationRules;
use crate::protocol::s3::tags::{BUCKET_TAGS_MAX, Tags};
use crate::protocol::s3::website::Website;
use crate::server::op::lifecycle_transitions::classes_of;
use crate::server::options::Compatibility;

/// Something that a setting names, and that must exist in the deployment.
#[derive(Clone, Copy)]
pub enum Needed<'a> {
    /// A storage class to which objects can be moved.
    StorageClass(&'a str),
    ReplicationTarget(&'a str),
    /// The bucket that receives an access log.
    Bucket(&'a str),
}

/// Fails with the server's message if the server would refuse `document` as the setting whose query parameter
/// is `setting`. The targets of notifications, and the permissions of the sender, are not checked.
pub fn check(
    setting: &str,
    document: &[u8],
    is_as_minio: bool,
    exists: &dyn Fn(Needed<'_>) -> bool,
) -> Result<(), String> {
    let checked = match setting {
        "lifecycle" => check_lifecycle(document, is_as_minio, exists),
        "replication" => {
            ReplicationRules::from_xml(document, |name| exists(Needed::ReplicationTarget(name))).map(drop)
        }
        "notification" => {
            NotificationRules::from_xml(document, is_as_minio, |arn| Some(arn.to_owned())).map(drop)
        }
        "logging" => Logging::from_xml(document).and_then(|logging| match logging {
            Some(Logging { target, .. }) if !exists(Needed::Bucket(&target)) => {
                Err(super::bucket_logging::missing_target(&target))
            }
            _ => Ok(()),
        }),
        "object-lock" => object_lock::read_configuration(document).map(drop),
        "cors" => CorsRules::from_xml(document).map(drop),
        "website" => Website::from_xml(document).map(drop),
        "tagging" => Tags::from_xml(document, BUCKET_TAGS_MAX).map(drop),
        "versioning" => bucket_versioning::read_versioning(document).map(drop),
        "encryption" => bucket_encryption::read_encryption(document).map(drop),
        "ownershipControls" => public_access::read_ownership(document).map(drop),
        "publicAccessBlock" => public_access::read_public_access_block(document).map(drop),
        "abac" => bucket_abac::read_abac(document).map(drop),
        _ => Ok(()),
    };
    checked.map_err(|error| error.message.into_owned())
}

fn check_lifecycle(document: &[u8], is_as_minio: bool, exists: &dyn Fn(Needed<'_>) -> bool) -> S3Result<()> {
    let compatibility = if is_as_minio { Compatibility::Minio } else { Compatibility::Aws };
    let lifecycle = bucket_lifecycle::read_lifecycle(document, compatibility)?;
    let mut classes = lifecycle.rules.iter().flat_map(classes_of);
    let missing = classes.find(|class| !exists(Needed::StorageClass(class)));
    missing.map_or(Ok(()), |class| Err(bucket_lifecycle::missing_class(class)))
}
