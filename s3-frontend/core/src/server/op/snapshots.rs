//! Snapshots and forks in the S3 API: Tigris' headers, and the name `BUCKET--snapshot-NAME` for clients that
//! cannot send headers.
//!
//! What must hold:
//! - A request to a snapshot changes no object and no setting. The exception is DeleteBucket with the
//!   snapshot version header, which removes the snapshot.
//! - A request to a snapshot is authorized like a request for old versions, and only for the bucket's own
//!   account. `authorize/snapshot.rs` has the details.
//! - A policy that denies something for one name of a snapshot denies it for all ways to reach that snapshot.

use crate::protocol::http::response::ResponseHead;
use crate::protocol::limits::SMALL_XML_BYTES_MAX;
use crate::protocol::s3::auth;
use crate::protocol::s3::error::{Code, S3Error, S3Result};
use crate::protocol::s3::names::{Resource, is_bucket_name};
use crate::protocol::s3::request_headers::{
    self, ENABLE_SNAPSHOT, FORK_SNAPSHOT, FORK_SOURCE, SNAPSHOT, SNAPSHOT_VERSION,
};
use crate::protocol::s3::route::Operation;
use crate::protocol::s3::xml::writer::XmlWriter;
use crate::server::access::acl::Owner;
use crate::server::access::bucket::BucketAccess;
use crate::server::authorize::Subject;
use crate::server::call::{Call, NewValues};
use crate::server::request_body::RequestBody;
use crate::server::response::Response;
use crate::server::snapshot_names::{INFIX, split_name};
use buckets_engine::api::{BucketInfo, ObjectError, Snapshot};
use buckets_policy::Action;
use serde_json::json;
use std::rc::Rc;

const READS: [Operation; 18] = [
    Operation::GetBucketLocation,
    Operation::GetBucketVersioning,
    Operation::GetObject,
    Operation::GetObjectAcl,
    Operation::GetObjectAnnotation,
    Operation::GetObjectAttributes,
    Operation::GetObjectLegalHold,
    Operation::GetObjectLockConfiguration,
    Operation::GetObjectRetention,
    Operation::GetObjectTagging,
    Operation::HeadBucket,
    Operation::HeadObject,
    Operation::ListObjectAnnotations,
    Operation::ListObjectVersions,
    Operation::ListObjects,
    Operation::ListObjectsV2,
    Operation::Preflight,
    Operation::SelectObjectContent,
];

/// Fails if the name of a new bucket has the form `BUCKET--snapshot-NAME`, and `BUCKET` belongs to another
/// account. Such a name is reserved even if the snapshot does not exist. The name of the path prefix is
/// reserved too.
pub fn check_new_name(call: &Call<'_>) -> S3Result<()> {
    let name = call.bucket();
    call.options.check_not_path_prefix(name)?;
    // Every occurrence of `INFIX` is tried, because both the bucket name and the snapshot name may contain
    // it.
    let mut buckets = name.rmatch_indices(INFIX).filter_map(|(at, _)| call.store.cached_bucket(&name[..at]));
    if buckets.any(|bucket| bucket.owner != call.account())
        && call.store.cached_bucket(call.bucket()).is_none()
    {
        Err(Code::BucketAlreadyExists
            .with_message("This name is reserved for the snapshots of another bucket."))
    } else {
        Ok(())
    }
}

/// Fails if `name` denotes both a snapshot and a bucket of another account. Only that other account can still
/// use the name, for its bucket.
///
/// [`check_new_name`] and [`take_named`] prevent such collisions, except for concurrent requests, and for
/// requests to other sites or to earlier releases.
pub(super) fn refuse_ambiguous_name(call: &Call<'_>, name: &str) -> S3Result<()> {
    if let Some((bucket, snapshot)) = name.rsplit_once(INFIX)
        && let Some(namesake) = call.store.cached_bucket(name)
        && let Some(bucket) = call.store.cached_bucket(bucket)
        && namesake.owner != bucket.owner
        && !call.is_of_owner(&namesake)
        && bucket.settings.sharing.as_ref().is_some_and(|sharing| sharing.snapshot_named(snapshot).is_some())
    {
        return Err(Code::AccessDenied.with_message(
            "A snapshot and a bucket of another account both have this name. Name the snapshot by its version.",
        ));
    }
    Ok(())
}

/// Whether the request may name a snapshot, so that [`select`] has to be called.
pub(crate) fn may_be_named(call: &Call<'_>) -> bool {
    call.head.header_bytes(SNAPSHOT_VERSION).is_some() || call.bucket().contains(INFIX)
}

/// If the request names a snapshot, turns it into a request to the bucket as of that snapshot. If the request
/// removes the snapshot, performs the removal and returns the response.
pub(crate) async fn select(call: &mut Call<'_>) -> S3Result<Option<Response>> {
    request_headers::check(call.head, call.operation)?;
    let of_header = match call.operation {
        // In a copy, the snapshot header refers to the source, not to the target bucket.
        Operation::CopyObject | Operation::UploadPartCopy => None,
        _ => signed_header(call, SNAPSHOT_VERSION)?,
    };
    if of_header.is_none() && call.store.cached_bucket(call.bucket()).is_none() {
        // This node may not know the bucket's first snapshot yet, and would then not recognize the snapshot's
        // name. Looking up an unknown name refreshes the node's root state. Only that side effect is needed,
        // so the result is ignored.
        let _ = call.store.bucket(call.bucket()).await;
    }
    refuse_ambiguous_name(call, call.bucket())?;
    let of_name = || split_name(&call.store, call.bucket());
    let Some((bucket, text)) = of_header.map(|text| (call.bucket(), text)).or_else(of_name) else {
        return Ok(None);
    };
    if call.operation == Operation::DeleteBucket && of_header.is_some() {
        let access = managed_bucket(call, bucket, Action::ManageSnapshots).await?;
        check_removal(call, &access, text).await?;
        remove(call, &access.info, text).await?;
        return Ok(Some(call.empty(204)));
    }
    if !READS.contains(&call.operation) {
        return Err(Code::InvalidRequest.with_message("A snapshot can only be listed and read."));
    }
    call.resource = match call.resource {
        Resource::Object { key, .. } => Resource::Object { bucket, key },
        _ => Resource::Bucket(bucket),
    };
    call.resource.check()?;
    // Anybody may send a preflight request, so it must not reveal which snapshots exist.
    if call.operation == Operation::Preflight {
        return Ok(None);
    }
    // Strangers must not find out which snapshots a public bucket has.
    if !call.is_of_owner(&call.bucket_access(bucket).await?.info) {
        return Err(call.denied_to_outsider(bucket, Code::AccessDenied));
    }
    match call.store.snapshot_named(bucket, text).await {
        Ok(snapshot) => call.decisions.snapshot.set(Some(snapshot.epoch)),
        // The error is only revealed to callers that are authorized for the request.
        Err(error) => return call.authorize_head().await.and(Err(error.into())),
    }
    call.note_details(|| json!({ "snapshot": text }));
    Ok(None)
}

/// Returns the header `name`, and fails if it is present but not covered by a version 4 signature. With an
/// unsigned header, anyone with a presigned URL could change what the URL does, and a cache could mistake an
/// old object for the current one.
pub(super) fn signed_header<'a>(call: &Call<'a>, name: &str) -> S3Result<Option<&'a str>> {
    let is_signed = || {
        // A header that was passed as a query parameter counts as signed, because version 4 signs the whole
        // query.
        let is_from_query = call.head.sent_header(name).is_none();
        auth::signs_header(call.head, call.target, name).is_some_and(|signs| signs || is_from_query)
    };
    match call.header(name) {
        Some(_) if !is_signed() => {
            Err(Code::AccessDenied
                .with_message(format!("{name} must be covered by a signature of version 4.")))
        }
        value => Ok(value),
    }
}

/// Returns the bucket `name` if the caller may manage its snapshots or forks. Besides `action`, that requires
/// the permission to list the bucket.
pub async fn managed_bucket(call: &Call<'_>, name: &str, action: Action) -> S3Result<Rc<BucketAccess>> {
    let bucket = own_bucket(call, name, action).await?;
    listed_bucket(call, name).await?;
    Ok(bucket)
}

/// Returns the bucket `name` if it belongs to the caller's account, and the caller may perform the admin
/// action `action` on it.
pub async fn own_bucket(call: &Call<'_>, name: &str, action: Action) -> S3Result<Rc<BucketAccess>> {
    if call.caller.is_none() {
        return Err(Code::AccessDenied.into());
    }
    if !is_bucket_name(name) {
        return Err(Code::InvalidBucketName.with_detail("BucketName", name));
    }
    let bucket = call.administered_bucket(action, name).await?;
    call.check_expected_owner("x-amz-expected-bucket-owner", &bucket)?;
    call.is_of_owner(&bucket.info)
        .then_some(bucket)
        .ok_or_else(|| call.denied_to_outsider(name, Code::AccessDenied))
}

async fn listed_bucket(call: &Call<'_>, name: &str) -> S3Result<Rc<BucketAccess>> {
    if !is_bucket_name(name) {
        return Err(Code::InvalidBucketName.with_detail("BucketName", name));
    }
    let bucket = call.bucket_access(name).await?;
    call.check(Action::ListBucket, Subject { bucket: name, key: "", version: None, is_new: false }).await?;
    Ok(bucket)
}

/// Whether the request has the snapshot header, with which CreateBucket takes a snapshot and ListBuckets
/// lists snapshots.
pub(super) fn is_asked_for(call: &Call<'_>) -> bool {
    call.header(SNAPSHOT).is_some()
}

/// Takes a snapshot, for CreateBucket with `X-Tigris-Snapshot: true; name=NAME`.
pub(super) async fn take(call: &Call<'_>, body: &mut RequestBody<'_>) -> S3Result<Response> {
    let text = signed_header(call, SNAPSHOT)?.unwrap_or_default();
    let invalid =
        || S3Error::invalid_argument("The header must be `true` or `true; name=NAME`.", SNAPSHOT, text);
    let name = name_in(text).ok_or_else(invalid)?;
    if [FORK_SOURCE, FORK_SNAPSHOT].iter().any(|name| call.header(name).is_some()) {
        let message = "One request cannot both take a snapshot and create a fork.";
        return Err(S3Error::invalid_argument(message, SNAPSHOT, text));
    }
    // The body is read and ignored, because SDKs send their region in it.
    call.read_document(body, SMALL_XML_BYTES_MAX).await?;
    let call = &call.with_newest_caller()?;
    let bucket = managed_bucket(call, call.bucket(), Action::ManageSnapshots).await?;
    let snapshot = take_named(call, &bucket.info, name, false).await?;
    let mut response = call.empty(200);
    response.head.header(SNAPSHOT_VERSION, &snapshot.version.to_string());
    Ok(response)
}

fn name_in(header: &str) -> Option<&str> {
    let (is_true, rest) = header.split_once(';').unwrap_or((header, ""));
    let name = if rest.trim().is_empty() { Some("") } else { rest.trim().strip_prefix("name=") };
    if is_true.trim().eq_ignore_ascii_case("true") { name } else { None }
}

/// Takes a snapshot. With `needs_free_name`, fails if another snapshot of the bucket has this name.
pub async fn take_named(
    call: &Call<'_>,
    bucket: &BucketInfo,
    name: &str,
    needs_free_name: bool,
) -> Result<Snapshot, ObjectError> {
    let s3_name = format!("{}{INFIX}{name}", bucket.name);
    if call.store.cached_bucket(&s3_name).is_some_and(|namesake| namesake.owner != bucket.owner) {
        return Err(ObjectError::Conflict(format!(
            "{s3_name} is a bucket of another account; choose another name for the snapshot"
        )));
    }
    let snapshot = if needs_free_name {
        call.store.take_snapshot_if_absent(bucket, name).await?
    } else {
        call.store.take_snapshot(bucket, name).await?
    };
    call.note_details(
        || json!({ "takeSnapshot": { "version": snapshot.version.to_string(), "name": name } }),
    );
    tracing::info!(by = call.caller_name(), bucket = bucket.name, snapshot.version, "a snapshot was taken");
    Ok(snapshot)
}

/// Returns the `NewValues` that make authorization decisions apply to a snapshot of `bucket`. `text` is the
/// snapshot's name or version.
pub async fn about(call: &Call<'_>, bucket: &str, text: &str) -> Result<NewValues, ObjectError> {
    let epoch = call.store.snapshot_named(bucket, text).await?.epoch;
    Ok(NewValues { source_snapshot: Some(epoch), ..NewValues::default() })
}

/// Fails if a policy prevents the caller from removing this particular snapshot, although the caller may
/// manage the bucket's snapshots.
pub async fn check_removal(call: &Call<'_>, bucket: &BucketAccess, text: &str) -> S3Result<()> {
    let values = about(call, &bucket.info.name, text).await?;
    let in_snapshot = call.with_values(&values);
    own_bucket(&in_snapshot, &bucket.info.name, Action::ManageSnapshots).await?;
    in_snapshot.refuse_if_denied_on(Action::ListBucket, bucket)?;
    match call.refuse_if_denied_on(Action::DeleteBucket, bucket) {
        Ok(()) => in_snapshot.refuse_if_denied_on(Action::DeleteBucket, bucket),
        // A denial of `DeleteBucket` only counts if it is specific to the snapshot. A caller that may not
        // delete the bucket itself can still manage the bucket's snapshots.
        Err(_) => Ok(()),
    }
}

pub async fn remove(call: &Call<'_>, bucket: &BucketInfo, text: &str) -> Result<(), ObjectError> {
    let snapshot = call.store.only(bucket.id).snapshot_named(&bucket.name, text).await?;
    call.note_details(|| json!({ "removeSnapshot": { "version": snapshot.version.to_string() } }));
    call.store.remove_snapshots(bucket, vec![snapshot.epoch]).await?;
    tracing::info!(by = call.caller_name(), bucket = bucket.name, snapshot.version, "a snapshot was removed");
    Ok(())
}

/// Handles ListBuckets with `X-Tigris-Snapshot: BUCKET`, which lists the bucket's snapshots instead of
/// buckets, newest first.
pub(super) async fn list(call: &Call<'_>) -> S3Result<Response> {
    let bucket = listed_bucket(call, signed_header(call, SNAPSHOT)?.unwrap_or_default()).await?;
    let sharing = bucket.info.settings.sharing.clone().unwrap_or_default();
    let mut xml = XmlWriter::with_root("ListAllMyBucketsResult");
    Owner::new(bucket.info.owner.as_str()).write(&mut xml, "Owner");
    xml.open("Buckets");
    for snapshot in sharing.snapshots.iter().rev().filter(|snapshot| snapshot.is_complete) {
        xml.open("Bucket");
        let named =
            if snapshot.name.is_empty() { String::new() } else { format!("; name={}", snapshot.name) };
        xml.text("Name", &format!("{}{named}", snapshot.version));
        xml.date("CreationDate", snapshot.unix_ms());
        xml.close("Bucket");
    }
    xml.close("Buckets");
    Ok(call.document(xml))
}

/// If the request creates a fork, returns the source bucket. If the request names a snapshot of the source,
/// also returns the epoch number that identifies the snapshot.
pub(super) async fn fork_source(call: &Call<'_>) -> S3Result<Option<(Rc<BucketAccess>, Option<u64>)>> {
    let snapshot = signed_header(call, FORK_SNAPSHOT)?;
    let Some(name) = signed_header(call, FORK_SOURCE)? else {
        let missing =
            |text| Err(S3Error::invalid_argument(format!("It needs {FORK_SOURCE}."), FORK_SNAPSHOT, text));
        return snapshot.map_or(Ok(None), missing);
    };
    let source = managed_bucket(call, name, Action::ForkBucket).await?;
    // The caller must be allowed to read all objects of the source, because the caller's identity policies
    // that name the source do not apply to the fork.
    call.check_all_objects(Action::GetObject, &source)?;
    let epoch = match snapshot {
        Some(text) => Some(call.store.only(source.info.id).snapshot_named(name, text).await?.epoch),
        None => None,
    };
    if epoch.is_some() {
        let values = NewValues { source_snapshot: epoch, ..NewValues::default() };
        let in_snapshot = call.with_values(&values);
        managed_bucket(&in_snapshot, name, Action::ForkBucket).await?;
        in_snapshot.check_all_objects(Action::GetObject, &source)?;
        in_snapshot.check_all_objects(Action::GetObjectVersion, &source)?;
    }
    call.note_details(|| json!({ "forkOf": { "bucket": name, "snapshot": snapshot } }));
    Ok(Some((source, epoch)))
}

/// Adds the headers about snapshots and forks to a HeadBucket response.
pub(super) fn add_headers(call: &Call<'_>, bucket: &BucketInfo, head: &mut ResponseHead) {
    head.header(ENABLE_SNAPSHOT, "true");
    if let Some((source, snapshot)) = call.store.source_of(bucket)
        && call.is_of_owner(bucket)
    {
        head.header(FORK_SOURCE, &source.name);
        head.header(FORK_SNAPSHOT, &snapshot.version.to_string());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_header_may_have_a_name() {
        let names =
            ["true", "TRUE;", "true; name=before v2; final", "false", "true; nmae=x", "name=x"].map(name_in);
        assert_eq!(names, [Some(""), Some(""), Some("before v2; final"), None, None, None]);
    }
}
