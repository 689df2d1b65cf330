//! GetBucketPolicy, PutBucketPolicy and GetBucketPolicyStatus.

use crate::protocol::json::to_json;
use crate::protocol::limits::BUCKET_POLICY_BYTES_MAX;
use crate::protocol::s3::error::{Code, S3Result};
use crate::protocol::s3::xml::writer::XmlWriter;
use crate::server::call::Call;
use crate::server::op::open_prefixes;
use crate::server::request_body::RequestBody;
use crate::server::response::Response;
use buckets_engine::api::BucketDocument;
use buckets_identity::ResourcePolicy;
use buckets_policy::{Document, PolicyError, PolicyKind, minio};

pub(crate) async fn get_bucket_policy(call: &Call<'_>) -> S3Result<Response> {
    let stored = call.allowed_store()?.document(call.bucket(), BucketDocument::Policy).await?;
    let stored = stored.ok_or(Code::NoSuchBucketPolicy)?;
    let policy: ResourcePolicy = serde_json::from_slice(&stored).map_err(|_| Code::InternalError)?;
    let text = policy.text(&call.access.callers.records());
    let text = call.policy_to_show(&text, PolicyKind::Bucket(call.bucket()));
    Ok(Response::document(call.start_response(200), "application/json", text))
}

pub(crate) async fn put_bucket_policy(call: &Call<'_>, body: &mut RequestBody<'_>) -> S3Result<Response> {
    let document = call.read_document(body, BUCKET_POLICY_BYTES_MAX).await?;
    open_prefixes::check(call, &document)?;
    set_bucket_policy(call, &document, call.wants_stored_policy()).await
}

/// Validates and stores a bucket policy. `is_moved` means that the policy is imported from a file or from
/// another store. Such a policy is accepted with a warning even if it has a restriction that cannot take
/// effect.
pub(super) async fn set_bucket_policy(
    call: &Call<'_>,
    document: &[u8],
    is_moved: bool,
) -> S3Result<Response> {
    let text = std::str::from_utf8(document).map_err(|_| Code::MalformedPolicy)?;
    let malformed = |error: PolicyError| Code::MalformedPolicy.with_message(error.to_string());
    let kind = PolicyKind::Bucket(call.bucket());
    let bucket = call.allowed_bucket()?;
    // Buckets' own `mc` sends this header with obsolete commands that MinIO's `mc` ignores. The request fails
    // for a bucket that was migrated from another server, so that such a command does not make a private
    // bucket public after the migration.
    if call.head.header_bytes("x-buckets-unless-migrated").is_some()
        && (bucket.info.settings.migration_source().is_some()
            || call.node_admin.is_from_volume(call.bucket()))
    {
        return Err(Code::PreconditionFailed.into());
    }
    let text = call.policy_to_store(text, kind);
    let text = text.map_err(|error| Code::MalformedPolicy.with_message(error.message))?;
    let text = minio::keep_restrictions(&text, bucket.policy.as_ref().map(Document::text), kind);
    let policy = Document::parse(&text, kind).map_err(malformed)?;
    policy.check_level(kind, call.services.lowest_level(call)).map_err(malformed)?;
    // A node of the last release would refuse all requests for a bucket whose policy names an unknown action.
    let level = buckets_identity::link::LEVEL;
    if call.store.topology().level < level && policy.text().to_ascii_lowercase().contains("\"buckets:") {
        return Err(Code::MalformedPolicy.with_message(format!(
            "In a bucket policy, the action buckets:CreateLink needs format level {level}. When all nodes run this version, run \
             `bucketsctl upgrade finish`."
        )));
    }
    if is_moved {
        for fault in policy.ineffective_statements() {
            let statement = format!("{}: {fault}", call.bucket());
            tracing::warn!(statement, "a bucket policy has a restriction that cannot take effect");
        }
    } else {
        policy.check_new(bucket.policy.as_ref()).map_err(malformed)?;
    }
    if call.public_access_block(&bucket).block_public_policy && policy.is_public() {
        return Err(Code::AccessDenied
            .with_message("Public policies are prevented by the BlockPublicPolicy setting."));
    }
    let stored = ResourcePolicy::of_bucket(&call.access.callers.records(), &policy);
    let json = to_json(&stored.map_err(malformed)?);
    call.set_document(BucketDocument::Policy, Some(json.into())).await?;
    Ok(call.empty(204))
}

pub(crate) async fn get_bucket_policy_status(call: &Call<'_>) -> S3Result<Response> {
    let bucket = call.allowed_bucket()?;
    if bucket.policy.is_none() && !call.options.is_as_minio() {
        return Err(Code::NoSuchBucketPolicy.into());
    }
    let mut xml = XmlWriter::with_root("PolicyStatus");
    xml.boolean("IsPublic", bucket.policy.as_ref().is_some_and(|policy| policy.is_public()));
    Ok(call.document(xml))
}
