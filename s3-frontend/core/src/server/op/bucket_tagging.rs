//! The tags of buckets: GetBucketTagging, PutBucketTagging and DeleteBucketTagging of S3, and
//! ListTagsForResource, TagResource and UntagResource of S3 Control.

use crate::protocol::limits::SMALL_XML_BYTES_MAX;
use crate::protocol::s3::error::{Code, S3Result};
use crate::protocol::s3::tags::{BUCKET_TAGS_MAX, Tags};
use crate::protocol::s3::xml::writer::XmlWriter;
use crate::server::access::bucket::BucketAccess;
use crate::server::authorize::Subject;
use crate::server::call::{Call, NewValues};
use crate::server::request_body::RequestBody;
use crate::server::response::Response;
use buckets_engine::api::{BucketDocument, BucketInfo, DocumentId, ObjectError};
use buckets_engine::object::store::Store;
use buckets_policy::Action;

/// The maximum number of attempts to add or remove tags while other requests change the bucket's tags
/// concurrently.
const ATTEMPTS_MAX: usize = 10;

pub(crate) async fn get_bucket_tagging(call: &Call<'_>) -> S3Result<Response> {
    let text = call.allowed_store()?.document(call.bucket(), BucketDocument::Tagging).await?;
    let text = text.ok_or(Code::NoSuchTagSet)?;
    Ok(call.document(Tags::from_stored(&String::from_utf8_lossy(&text)).to_xml()))
}

pub(crate) async fn put_bucket_tagging(call: &Call<'_>, body: &mut RequestBody<'_>) -> S3Result<Response> {
    set_bucket_tagging(call, &call.read_xml(body, SMALL_XML_BYTES_MAX).await?).await
}

pub(super) async fn set_bucket_tagging(call: &Call<'_>, document: &[u8]) -> S3Result<Response> {
    let tags = Tags::from_xml(document, BUCKET_TAGS_MAX)?;
    let values = NewValues { tags: Some(tags.clone()), ..NewValues::default() };
    call.with_values(&values).authorize_again().await?;
    replace_tags(call, &tags).await?;
    Ok(call.empty(if call.options.is_as_minio() { 200 } else { 204 }))
}

pub(crate) async fn delete_bucket_tagging(call: &Call<'_>) -> S3Result<Response> {
    replace_tags(call, &Tags::default()).await?;
    Ok(call.empty(204))
}

/// Replaces all tags of the bucket. With ABAC, AWS changes tags only through TagResource and UntagResource,
/// and policies rely on that. So the caller then also needs these two actions for the tags that change. Without
/// ABAC, only a denial of these actions counts.
async fn replace_tags(call: &Call<'_>, tags: &Tags) -> S3Result<()> {
    let bucket = call.allowed_bucket()?;
    let call = &call.with_newest_caller()?;
    let may_be_denied = |action| call.may_be_denied(action, &bucket);
    if !bucket.has_abac() && !may_be_denied(Action::TagResource) && !may_be_denied(Action::UntagResource) {
        return call.set_document(BucketDocument::Tagging, tags.to_stored().map(Into::into)).await;
    }
    for _ in 0..ATTEMPTS_MAX {
        let (present, id) = present_tags(&call.store, call.bucket()).await?;
        check_changes(call, &bucket, &present, tags).await?;
        let text = tags.to_stored().map(Into::into);
        match call.store.replace_document(&bucket.info, BucketDocument::Tagging, id, text).await {
            Ok(()) => return Ok(()),
            Err(ObjectError::OperationAborted) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Err(Code::OperationAborted.into())
}

/// Fails unless the caller could turn the tags `present` into `next` with TagResource and UntagResource.
async fn check_changes(call: &Call<'_>, bucket: &BucketAccess, present: &Tags, next: &Tags) -> S3Result<()> {
    let subject = Subject { bucket: call.bucket(), key: "", version: None, is_new: false };
    let check = async |values: NewValues, action| {
        let call = call.with_values(&values);
        if bucket.has_abac() {
            call.check(action, subject).await
        } else {
            call.check_not_denied(bucket, action, subject).await
        }
    };
    let kept: Vec<String> =
        next.keys().filter(|key| present.get(key) == next.get(key)).map(str::to_owned).collect();
    let changed = next.without(&kept);
    if !changed.is_empty() {
        let values = NewValues { tags: Some(changed), ..NewValues::default() };
        check(values, Action::TagResource).await?;
    }
    let removed_tags: Vec<String> =
        present.keys().filter(|key| next.get(key).is_none()).map(str::to_owned).collect();
    if !removed_tags.is_empty() {
        let values = NewValues { removed_tags, ..NewValues::default() };
        check(values, Action::UntagResource).await?;
    }
    Ok(())
}

pub async fn list_tags_for_resource(call: &Call<'_>, bucket: &BucketInfo) -> S3Result<Response> {
    check(call, Action::ListTagsForResource).await?;
    let mut xml = XmlWriter::with_root("ListTagsForResourceResult");
    xml.open("Tags");
    present_tags(&call.store.only(bucket.id), call.bucket()).await?.0.write(&mut xml);
    xml.close("Tags");
    Ok(call.document(xml))
}

/// Adds or replaces the given tags, and keeps the bucket's other tags. `bucket` is the bucket as it was found
/// before the permission was checked.
pub async fn tag_resource(
    call: &Call<'_>,
    bucket: &BucketInfo,
    body: &mut RequestBody<'_>,
) -> S3Result<Response> {
    let document = call.read_xml(body, SMALL_XML_BYTES_MAX).await?;
    let tags = Tags::from_control_xml(&document)?;
    let values = NewValues { tags: Some(tags.clone()), ..NewValues::default() };
    // The caller may have lost the permission while the body arrived.
    check(&call.with_newest_caller()?.with_values(&values), Action::TagResource).await?;
    change_tags(call, bucket, |present| present.with(&tags)).await
}

pub async fn untag_resource(call: &Call<'_>, bucket: &BucketInfo) -> S3Result<Response> {
    let keys = call.target.query_pairs().filter(|(name, _)| *name == "tagKeys");
    let removed_tags: Vec<String> = keys.map(|(_, key)| key.to_owned()).collect();
    let values = NewValues { removed_tags, ..NewValues::default() };
    check(&call.with_values(&values), Action::UntagResource).await?;
    change_tags(call, bucket, |present| Ok(present.without(&values.removed_tags))).await
}

async fn check(call: &Call<'_>, action: Action) -> S3Result<()> {
    let subject = Subject { bucket: call.bucket(), key: "", version: None, is_new: false };
    call.check(action, subject).await
}

/// The tags of the bucket, and the id of their document.
async fn present_tags(store: &Store, bucket: &str) -> S3Result<(Tags, Option<DocumentId>)> {
    let text = store.document(bucket, BucketDocument::Tagging).await?;
    let Some(text) = text else { return Ok(Default::default()) };
    Ok((Tags::from_stored(&String::from_utf8_lossy(&text)), Some(DocumentId::of(&text))))
}

/// Applies `change` to the bucket's tags. Fails if `bucket` was deleted and its name reused, because no
/// permission was checked for the new bucket.
async fn change_tags(
    call: &Call<'_>,
    bucket: &BucketInfo,
    change: impl Fn(&Tags) -> S3Result<Tags>,
) -> S3Result<Response> {
    for _ in 0..ATTEMPTS_MAX {
        // This read is by name, so it may reach a new bucket that has reused the name. `replace_document`
        // then fails with an error that makes the client retry.
        let (present, id) = present_tags(&call.store, call.bucket()).await?;
        let text = change(&present)?.to_stored().map(Into::into);
        match call.store.replace_document(bucket, BucketDocument::Tagging, id, text).await {
            Ok(()) => return Ok(call.empty(204)),
            Err(ObjectError::OperationAborted) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Err(Code::OperationAborted.into())
}
