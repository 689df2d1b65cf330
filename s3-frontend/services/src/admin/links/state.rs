//! Finds out what the visitors of a link get now. Listings, reports and the creation of a link all ask here.
//!
//! What must hold:
//! - A link has a state other than `Works` and `Unknown` only if no request through the link can succeed.
//! - Nothing is said about a file that the link's creator may not read.

use buckets_admin_api::LinkState;
use buckets_engine::api::{EncryptionScheme, ObjectInfo};
use buckets_identity::Caller;
use buckets_identity::link::{Link, is_folder};
use buckets_s3_core::protocol::s3::error::S3Result;
use buckets_s3_core::server::access::bucket::BucketAccess;
use buckets_s3_core::server::authorize::Subject;
use buckets_s3_core::server::call::{Call, CallState};
use buckets_s3_core::server::link_creator;
use std::rc::Rc;

pub(in crate::admin) struct LinkStatus {
    pub(in crate::admin) state: LinkState,
    /// See [`buckets_admin_api::LinkInfo::reason`].
    pub(in crate::admin) reason: Option<String>,
    /// Whether the link has ended with its credentials or its bucket.
    pub(in crate::admin) is_orphaned: bool,
}

impl LinkStatus {
    fn new(state: LinkState, reason: &str) -> LinkStatus {
        LinkStatus { state, reason: Some(reason.to_owned()), is_orphaned: false }
    }
}

/// Returns the state of the link `name`. For a file's link, this reads the object's metadata.
pub(in crate::admin) async fn status_of(call: &Call<'_>, name: &str, link: &Link) -> LinkStatus {
    let found = async {
        let creator = match link_creator::examine(call, name, link, call.context.unix_ms)? {
            Ok(creator) => Rc::new(creator),
            Err(why) => {
                return Ok(LinkStatus { is_orphaned: true, ..LinkStatus::new(LinkState::Ended, why) });
            }
        };
        if link.is_suspended {
            return Ok(LinkStatus::new(LinkState::Suspended, "a restore has brought it back"));
        }
        let bucket = call.bucket_access(&link.bucket).await?;
        let object = file_of(call, &bucket, &link.key).await?;
        status_for_visitors(call, creator, &bucket, object.as_ref()).await
    };
    let found: S3Result<LinkStatus> = found.await;
    found.unwrap_or_else(|error| LinkStatus::new(LinkState::Unknown, error.code.name()))
}

/// Returns the current object with the `key` of a link, or `None` if the key is missing or means a folder.
pub(super) async fn file_of(
    call: &Call<'_>,
    bucket: &BucketAccess,
    key: &str,
) -> S3Result<Option<ObjectInfo>> {
    if is_folder(key) {
        return Ok(None);
    }
    call.existing_object(bucket, Subject { bucket: &bucket.info.name, key, version: None, is_new: false })
        .await
}

/// Returns the state of a link whose credentials are valid. `creator` is confined to that link.
pub(super) async fn status_for_visitors(
    call: &Call<'_>,
    creator: Rc<Caller>,
    bucket: &BucketAccess,
    object: Option<&ObjectInfo>,
) -> S3Result<LinkStatus> {
    let (is_folder, has_content) =
        creator.link.as_ref().map_or((false, false), |link| (link.is_folder(), link.content.is_some()));
    let state = CallState::default();
    let visit = call.through_link(creator, call.context.unix_ms, &state);
    let admission = visit.admission(bucket, object).await?;
    let limit = match (admission.may_open, admission.may_read) {
        (false, false) => {
            return Ok(LinkStatus::new(LinkState::Ended, &admission.denial.unwrap_or_default()));
        }
        (false, true) => "without its page",
        (true, false) => "without any file",
        (true, true) => "not for every visitor",
    };
    Ok(match object {
        None if has_content => LinkStatus::new(LinkState::ContentChanged, "its file was deleted"),
        None if !is_folder => LinkStatus::new(LinkState::Ended, "its file does not exist"),
        Some(object) if visit.has_link_to_other_content(object) => {
            LinkStatus::new(LinkState::ContentChanged, "its file was overwritten")
        }
        Some(object) if needs_key_of_client(object) => {
            LinkStatus::new(LinkState::Ended, "its file is encrypted with SSE-C")
        }
        _ => {
            let reason = admission.denial.map(|denial| format!("{limit}: {denial}"));
            LinkStatus { state: LinkState::Works, reason, is_orphaned: false }
        }
    })
}

pub(super) fn needs_key_of_client(object: &ObjectInfo) -> bool {
    matches!(object.encryption, Some(EncryptionScheme::Customer { .. }))
}
