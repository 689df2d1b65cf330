//! The handlers of the S3 operations, each of which turns a request into a response.

pub mod acl;
pub(crate) mod anonymous;
pub mod as_caller;
pub(crate) mod bucket;
pub(crate) mod bucket_abac;
pub(crate) mod bucket_archive;
pub(crate) mod bucket_changes;
pub(crate) mod bucket_cors;
pub(crate) mod bucket_encryption;
pub(crate) mod bucket_lifecycle;
pub(crate) mod bucket_logging;
pub mod bucket_notification;
pub(crate) mod bucket_policy;
pub mod bucket_replication;
pub mod bucket_tagging;
pub(crate) mod bucket_versioning;
pub(crate) mod bucket_website;
pub(crate) mod checked_body;
pub(crate) mod complete_multipart_upload;
pub mod copy_object;
pub(crate) mod copy_source;
pub(crate) mod create_bucket;
pub(crate) mod create_multipart_upload;
pub(crate) mod delete_object;
pub(crate) mod delete_objects;
pub mod encryption;
mod force_delete;
mod fork_settings;
mod fork_tables;
mod gateway;
pub(crate) mod get_object;
pub(crate) mod get_object_attributes;
pub(crate) mod lifecycle_transitions;
pub(crate) mod list_buckets;
pub(crate) mod list_multipart_uploads;
pub(crate) mod list_objects;
pub(crate) mod list_parts;
mod listed_restores;
pub(crate) mod listen_bucket_notification;
mod object_annotations;
pub(crate) mod object_lock;
pub(crate) mod object_tagging;
mod open_prefixes;
pub(crate) mod post_object;
pub mod public_access;
mod put_archive;
pub mod put_object;
mod read_event;
pub(super) mod redirect;
pub(crate) mod rename_object;
pub(crate) mod restore_object;
mod select_object;
pub mod setting_checks;
pub mod setting_documents;
pub(crate) mod settings;
pub mod snapshots;
pub(crate) mod tar_reader;
pub(crate) mod upload_part;
pub(crate) mod write_condition;

use crate::protocol::s3::error::{Code, S3Error, S3Result};
use crate::protocol::s3::route::Operation;
use crate::server::call::Call;
use crate::server::request_body::RequestBody;
use crate::server::response::Response;
use buckets_engine::api::BucketDocument;
use buckets_engine::in_place::pin_in_place;

/// Runs the handler of the request's operation. The most frequent operations are handled here. Handlers with
/// large futures are boxed: otherwise every request would need, and copy, as much memory as the largest
/// future.
pub(super) async fn perform(call: &Call<'_>, body: &mut RequestBody<'_>) -> S3Result<Response> {
    match call.operation {
        Operation::ListObjectsV2 => Box::pin(list_objects::list_objects_v2(call)).await,
        Operation::GetObject => pin_in_place(|| get_object::get_object(call)).await,
        Operation::HeadObject => get_object::head_object(call).await,
        Operation::PutObject if put_archive::is_asked_for(call) => {
            pin_in_place(|| put_archive::put_archive(call, body)).await
        }
        Operation::PutObject => pin_in_place(|| put_object::put_object(call, body)).await,
        Operation::DeleteObject => delete_object::delete_object(call).await,
        Operation::UploadPart => Box::pin(upload_part::upload_part(call, body)).await,
        _ => Box::pin(perform_other(call, body)).await,
    }
}

/// Runs the less frequent operations, which `perform` does not handle itself.
async fn perform_other(call: &Call<'_>, body: &mut RequestBody<'_>) -> S3Result<Response> {
    match call.operation {
        Operation::ListBuckets if snapshots::is_asked_for(call) => snapshots::list(call).await,
        Operation::CreateBucket if snapshots::is_asked_for(call) => snapshots::take(call, body).await,
        Operation::ListBuckets => list_buckets::list_buckets(call).await,
        Operation::CreateBucket => create_bucket::create_bucket(call, body).await,
        Operation::HeadBucket => bucket::head_bucket(call).await,
        Operation::DeleteBucket => bucket::delete_bucket(call).await,
        Operation::GetBucketLocation => bucket::get_bucket_location(call).await,
        Operation::GetBucketVersioning => bucket_versioning::get_bucket_versioning(call).await,
        Operation::PutBucketVersioning => bucket_versioning::put_bucket_versioning(call, body).await,
        Operation::GetBucketEncryption => bucket_encryption::get_bucket_encryption(call).await,
        Operation::PutBucketEncryption => bucket_encryption::put_bucket_encryption(call, body).await,
        Operation::DeleteBucketEncryption => bucket_encryption::delete_bucket_encryption(call).await,
        Operation::GetBucketLifecycleConfiguration => bucket_lifecycle::get_bucket_lifecycle(call).await,
        Operation::PutBucketLifecycleConfiguration => {
            bucket_lifecycle::put_bucket_lifecycle(call, body).await
        }
        Operation::DeleteBucketLifecycle => bucket_lifecycle::delete_bucket_lifecycle(call).await,
        Operation::GetBucketTagging => bucket_tagging::get_bucket_tagging(call).await,
        Operation::PutBucketTagging => bucket_tagging::put_bucket_tagging(call, body).await,
        Operation::DeleteBucketTagging => bucket_tagging::delete_bucket_tagging(call).await,
        Operation::GetBucketAbac => bucket_abac::get_bucket_abac(call).await,
        Operation::PutBucketAbac => bucket_abac::put_bucket_abac(call, body).await,
        Operation::GetObjectLockConfiguration => object_lock::get_object_lock_configuration(call).await,
        Operation::PutObjectLockConfiguration => object_lock::put_object_lock_configuration(call, body).await,
        Operation::GetObjectRetention => object_lock::get_object_retention(call).await,
        Operation::PutObjectRetention => object_lock::put_object_retention(call, body).await,
        Operation::GetObjectLegalHold => object_lock::get_object_legal_hold(call).await,
        Operation::PutObjectLegalHold => object_lock::put_object_legal_hold(call, body).await,
        Operation::GetBucketPolicy => bucket_policy::get_bucket_policy(call).await,
        Operation::PutBucketPolicy => bucket_policy::put_bucket_policy(call, body).await,
        Operation::DeleteBucketPolicy => delete_document(call, BucketDocument::Policy).await,
        Operation::GetBucketPolicyStatus => bucket_policy::get_bucket_policy_status(call).await,
        Operation::GetBucketAcl => acl::get_bucket_acl(call).await,
        Operation::PutBucketAcl => acl::put_bucket_acl(call, body).await,
        Operation::GetBucketOwnershipControls => public_access::get_ownership_controls(call).await,
        Operation::PutBucketOwnershipControls => public_access::put_ownership_controls(call, body).await,
        Operation::DeleteBucketOwnershipControls => public_access::delete_ownership_controls(call).await,
        Operation::GetPublicAccessBlock => public_access::get_public_access_block(call).await,
        Operation::PutPublicAccessBlock => public_access::put_public_access_block(call, body).await,
        Operation::DeletePublicAccessBlock => delete_document(call, BucketDocument::PublicAccessBlock).await,
        Operation::GetBucketCors => bucket_cors::get_bucket_cors(call).await,
        Operation::PutBucketCors => bucket_cors::put_bucket_cors(call, body).await,
        Operation::DeleteBucketCors => delete_document(call, BucketDocument::Cors).await,
        Operation::Preflight => bucket_cors::preflight(call).await,
        Operation::GetBucketNotificationConfiguration => {
            bucket_notification::get_bucket_notification(call).await
        }
        Operation::PutBucketNotificationConfiguration => {
            bucket_notification::put_bucket_notification(call, body).await
        }
        Operation::GetBucketArchive => bucket_archive::get_bucket_archive(call).await,
        Operation::GetBucketChanges => bucket_changes::get_bucket_changes(call).await,
        Operation::ListenBucketNotification => {
            listen_bucket_notification::listen_bucket_notification(call).await
        }
        Operation::GetBucketWebsite => bucket_website::get_bucket_website(call).await,
        Operation::PutBucketWebsite => bucket_website::put_bucket_website(call, body).await,
        Operation::DeleteBucketWebsite => delete_document(call, BucketDocument::Website).await,
        Operation::GetBucketLogging => bucket_logging::get_bucket_logging(call).await,
        Operation::PutBucketLogging => bucket_logging::put_bucket_logging(call, body).await,
        Operation::GetBucketReplication => bucket_replication::get_bucket_replication(call).await,
        Operation::GetBucketSetting => settings::get_bucket_setting(call).await,
        Operation::PutBucketSetting => settings::put_bucket_setting(call, body).await,
        Operation::DeleteBucketSetting => settings::delete_bucket_setting(call).await,
        Operation::ListObjects => list_objects::list_objects(call).await,
        Operation::ListObjectVersions => list_objects::list_object_versions(call).await,
        Operation::ListMultipartUploads => list_multipart_uploads::list_multipart_uploads(call).await,
        Operation::DeleteObjects => delete_objects::delete_objects(call, body).await,
        Operation::GetObjectAttributes => get_object_attributes::get_object_attributes(call).await,
        Operation::GetObjectAcl => acl::get_object_acl(call).await,
        Operation::PutObjectAcl => acl::put_object_acl(call, body).await,
        Operation::ListObjectAnnotations => object_annotations::list_object_annotations(call).await,
        Operation::GetObjectAnnotation => object_annotations::get_object_annotation(call).await,
        Operation::GetObjectTorrent => settings::get_object_torrent(call).await,
        Operation::SelectObjectContent => Box::pin(select_object::select_object(call, body)).await,
        Operation::RestoreObject => restore_object::restore_object(call, body).await,
        Operation::GetObjectTagging => object_tagging::get_object_tagging(call).await,
        Operation::PutObjectTagging => object_tagging::put_object_tagging(call, body).await,
        Operation::DeleteObjectTagging => object_tagging::delete_object_tagging(call).await,
        Operation::PostObject => Box::pin(post_object::post_object(call, body)).await,
        Operation::CopyObject => {
            refuse_body(body)?;
            let cors = bucket_cors::headers_of_answer(call).await;
            body.with_early_response(call.context, &cors, Box::pin(copy_object::copy_object(call))).await
        }
        Operation::RenameObject => Box::pin(rename_object::rename_object(call)).await,
        Operation::CreateMultipartUpload => create_multipart_upload::create_multipart_upload(call).await,
        Operation::UploadPartCopy => {
            refuse_body(body)?;
            let cors = bucket_cors::headers_of_answer(call).await;
            body.with_early_response(call.context, &cors, Box::pin(upload_part::upload_part_copy(call))).await
        }
        Operation::CompleteMultipartUpload => {
            complete_multipart_upload::complete_multipart_upload(call, body).await
        }
        Operation::AbortMultipartUpload => create_multipart_upload::abort_multipart_upload(call).await,
        Operation::GetPart => Err(S3Error::not_implemented("part")),
        Operation::ListParts => list_parts::list_parts(call).await,
        Operation::Sts
        | Operation::Iam
        | Operation::S3Control
        | Operation::Admin
        | Operation::PutBucketReplication
        | Operation::DeleteBucketReplication
        | Operation::Health
        | Operation::Metrics
        | Operation::Console
        | Operation::Unknown
        | Operation::ListObjectsV2
        | Operation::GetObject
        | Operation::HeadObject
        | Operation::DeleteObject
        | Operation::PutObject
        | Operation::UploadPart => unreachable!("handled before"),
    }
}

/// Refuses a copy request that has a body, because the client may have meant to store that body.
fn refuse_body(body: &RequestBody<'_>) -> S3Result<()> {
    match body.length() {
        None | Some(0) => Ok(()),
        Some(_) => Err(Code::InvalidRequest.with_message(
            "The request included a body. Requests of this type must not include a non-empty body.",
        )),
    }
}

/// Removes a bucket setting that is stored as a single document.
async fn delete_document(call: &Call<'_>, document: BucketDocument) -> S3Result<Response> {
    call.set_document(document, None).await?;
    Ok(call.empty(204))
}

/// Passes `document` to the XML parsers of various operations, for fuzzing.
#[cfg(feature = "fuzz")]
pub(crate) fn fuzz_documents(document: &[u8]) {
    use crate::protocol::s3::tags;
    use futures::FutureExt;
    let _ = bucket_encryption::read_encryption(document);
    let _ = bucket_lifecycle::read_lifecycle(document, super::Compatibility::Minio);
    let _ = bucket_versioning::read_versioning(document);
    let _ = object_lock::read_configuration(document);
    let _ = object_lock::read_retention(document, 0);
    let _ = object_lock::read_legal_hold(document);
    let _ = complete_multipart_upload::read_parts(document, async || {}).now_or_never();
    let _ = create_bucket::read_configuration(document);
    let _ = bucket_abac::read_abac(document);
    let _ = public_access::read_ownership(document);
    let _ = crate::protocol::s3::cors::CorsRules::from_xml(document);
    let _ = public_access::read_public_access_block(document);
    let _ = delete_objects::read_deletion(document, async || {}).now_or_never();
    let _ = tags::Tags::from_xml(document, tags::BUCKET_TAGS_MAX);
    let _ = tags::Tags::from_control_xml(document);
}
