//! `mc admin cluster bucket export`.

use super::transfer::{self, LEFT_OUT};
use crate::admin::exports::records_to_export;
use crate::admin::minio::answer::MinioResult;
use crate::minio_format::archive::Files;
use buckets_engine::api::{BucketDocument, Versioning};
use buckets_policy::{Action, PolicyKind, minio};
use buckets_s3_core::protocol::json::to_json;
use buckets_s3_core::protocol::s3::error::{Code, S3Result};
use buckets_s3_core::protocol::s3::route::Operation;
use buckets_s3_core::server::call::Call;
use buckets_s3_core::server::op::setting_documents;
use serde_json::json;

/// The maximum total size of the exported files of all buckets, which are held in memory at the same time.
const FILES_BYTES_MAX: usize = 16 << 20;

/// The bucket settings that MinIO does not have. The export omits these settings, and lists them in the
/// `LEFT_OUT` file. Omitting the public access block would widen access if it restricts a public policy, so
/// the export fails in that case.
const ONLY_HERE: [(BucketDocument, &str); 7] = [
    (BucketDocument::Acl, "the access control list"),
    (BucketDocument::Compression, "compression"),
    (BucketDocument::Cors, "the CORS rules"),
    (BucketDocument::Limits, "the rate limits"),
    (BucketDocument::Logging, "the access log"),
    (BucketDocument::PublicAccessBlock, "the public access block"),
    (BucketDocument::Website, "the website"),
];

pub(super) async fn export(call: &Call<'_>) -> MinioResult {
    let names = match call.query("bucket").map(|name| name.trim_matches('/')) {
        None | Some("") => {
            call.check_admin(Action::ExportBucketMetadata)?;
            records_to_export(call).await?;
            let all = call.store.buckets().await?.into_iter();
            all.filter(|bucket| bucket.owner == call.account()).map(|bucket| bucket.name.clone()).collect()
        }
        Some(name) => vec![name.to_owned()],
    };
    let mut files = Files::new();
    let mut limits = Vec::new();
    let mut bytes = 0;
    for name in names {
        for (file, content) in files_of(call, &name, &mut limits).await? {
            bytes += content.len();
            files.insert(format!("{name}/{file}"), content);
        }
        if bytes > FILES_BYTES_MAX {
            let message = "The settings are too large for one archive. Export single buckets, or use `bucketsctl export`.";
            return Err(Code::InvalidRequest.with_message(message).into());
        }
        call.env.yield_if_needed().await;
    }
    transfer::send(call, files, &limits).await
}

/// Returns the archive files for one bucket. Access restrictions that the files cannot express are added to
/// `limits`.
async fn files_of(
    call: &Call<'_>,
    name: &str,
    limits: &mut Vec<String>,
) -> S3Result<Vec<(&'static str, Vec<u8>)>> {
    let bucket = call.administered_bucket(Action::ExportBucketMetadata, name).await?;
    let settings = &bucket.info.settings;
    let only_here = ONLY_HERE.into_iter().filter(|(document, _)| bucket.info.document(*document).is_some());
    let mut left_out: Vec<&str> = only_here.map(|(_, what)| what).collect();
    left_out.extend(settings.gateway().map(|_| "the remote store of this gateway bucket"));
    left_out.extend(bucket.quota.objects.map(|_| "the quota of objects"));
    left_out.extend(bucket.blocked_encryption.map(|_| "the blocked types of encryption"));

    // Every bucket gets a `quota.json`, so that an import also creates buckets that have no settings.
    let bytes = bucket.quota.bytes.map_or(0, |bytes| bytes.max(1));
    let mut quota = json!({ "quota": bytes, "size": bytes, "rate": 0, "requests": 0 });
    if bytes > 0 {
        quota["quotatype"] = "hard".into();
    }
    let mut files = vec![("quota.json", to_json(&quota))];
    for (file, operation, is_set) in [
        (
            "bucket-encryption.xml",
            Operation::GetBucketEncryption,
            call.store.default_encryption(settings).is_some(),
        ),
        ("lifecycle.xml", Operation::GetBucketLifecycleConfiguration, settings.lifecycle.is_some()),
        ("notification.xml", Operation::GetBucketNotificationConfiguration, settings.notification.is_some()),
        ("object-lock.xml", Operation::GetObjectLockConfiguration, settings.lock.is_some()),
        ("replication.xml", Operation::GetBucketReplication, settings.notification.is_some()),
        ("tagging.xml", Operation::GetBucketTagging, bucket.info.document(BucketDocument::Tagging).is_some()),
        ("versioning.xml", Operation::GetBucketVersioning, settings.versioning != Versioning::Off),
    ] {
        if is_set && let Some(document) = Box::pin(setting_documents::get(call, name, operation)).await? {
            files.push((file, document));
        }
    }
    if setting_documents::has_restricted_policy(call, &bucket) {
        limits.push(format!("bucket {name} has a public policy that is restricted by RestrictPublicBuckets"));
    }
    if let Some(stored) = Box::pin(setting_documents::get(call, name, Operation::GetBucketPolicy)).await? {
        match minio::export(&String::from_utf8_lossy(&stored), PolicyKind::Bucket(name)) {
            Ok(exported) => {
                left_out.extend(
                    exported.lacks_grants.then_some("grants to users, and others that MinIO cannot express"),
                );
                files.extend(exported.document.map(|document| ("policy.json", to_json(&document))));
            }
            Err(why) => limits.push(format!("the policy of bucket {name}: {why}")),
        }
    }
    if !left_out.is_empty() {
        files.push((LEFT_OUT, (left_out.join("\n") + "\n").into_bytes()));
    }
    Ok(files)
}
