//! The part of the admin API that previews what new lifecycle rules would remove.
//!
//! What must hold: only a caller who may both set the rules and list all versions learns anything about the
//! bucket's objects.

use super::AdminResult;
use buckets_admin_api::{LifecyclePreview, LifecycleRemovals};
use buckets_engine::api::Versioning;
use buckets_engine::object::lifecycle_preview::RemovalCounts;
use buckets_policy::Action;
use buckets_s3_core::parse_lifecycle_xml;
use buckets_s3_core::protocol::limits::RULES_XML_BYTES_MAX;
use buckets_s3_core::protocol::s3::error::{Code, S3Error};
use buckets_s3_core::protocol::s3::names::is_bucket_name;
use buckets_s3_core::server::authorize::Subject;
use buckets_s3_core::server::call::Call;
use buckets_s3_core::server::request_body::RequestBody;

pub(super) async fn answer(call: &Call<'_>, body: &mut RequestBody<'_>) -> AdminResult<LifecyclePreview> {
    call.notes.only_reads.set(Some(true));
    if call.caller.is_none() {
        return Err(S3Error::from(Code::AccessDenied).into());
    }
    let name = call.query("bucket").unwrap_or_default();
    if !is_bucket_name(name) {
        return Err(Code::InvalidBucketName.with_message("Name the bucket with ?bucket=NAME.").into());
    }
    let bucket = call.bucket_access(name).await?;
    let subject = Subject { bucket: name, key: "", version: None, is_new: false };
    call.check(Action::PutLifecycleConfiguration, subject).await?;
    call.check(Action::ListBucketVersions, subject).await?;
    let document = body.read_document(RULES_XML_BYTES_MAX).await?;
    let rules = parse_lifecycle_xml(&document).map_err(|why| Code::MalformedXML.with_message(why))?;
    if rules.rules.iter().any(|rule| rule.abort_uploads_days.is_some()) {
        call.check(Action::ListBucketMultipartUploads, subject).await?;
    }
    let counted = call.store.only(bucket.info.id).preview_lifecycle(name, &rules).await?;
    let preview = LifecyclePreview {
        at_once: removals(counted.at_once),
        later: removals(counted.later),
        is_partial: counted.is_partial,
        is_versioned: bucket.info.settings.versioning == Versioning::Enabled,
    };
    Ok(preview)
}

fn removals(counts: RemovalCounts) -> LifecycleRemovals {
    LifecycleRemovals {
        objects: counts.objects,
        old_versions: counts.old_versions,
        uploads: counts.uploads,
        bytes: counts.bytes,
        example_key: counts.example_key,
    }
}
