//! `mc admin cluster bucket import`. As in MinIO, it creates missing buckets, and leaves settings unchanged
//! that are not in the archive.
//!
//! What must hold: an existing bucket never gets a more permissive policy, weaker object lock, versioning or
//! encryption, or different tags if policies can test its tags. Each setting that changes in an existing
//! bucket is logged. The request fails if any bucket or setting is refused, because `mc` exits with 0 after a
//! response that only lists the refusals.

use super::transfer::{self, compute, log_differences, summary, unreadable};
use super::weakening::weakening;
use crate::admin::minio::answer::{Answer, INVALID_ARGUMENT, MinioResult};
use crate::admin::remotes::{about, new_bucket};
use crate::admin::set_quota_bytes;
use crate::minio_format::archive::{self, Files};
use crate::minio_format::buckets::{add_missing_filters, note_versioning, parse_quota, parse_setting};
use crate::minio_format::notification_targets::SourceTargets;
use crate::minio_format::policy::translate_bucket_policy;
use crate::minio_format::widening::Statements;
use crate::minio_format::xml;
use crate::notification_targets::summaries;
use buckets_admin_api::EventTarget;
use buckets_policy::{Action, PolicyKind, minio};
use buckets_s3_core::protocol::json::to_json;
use buckets_s3_core::protocol::limits::{RULES_XML_BYTES_MAX, SMALL_XML_BYTES_MAX};
use buckets_s3_core::protocol::s3::error::{Code, S3Error, S3Result};
use buckets_s3_core::protocol::s3::route::Operation;
use buckets_s3_core::server::call::Call;
use buckets_s3_core::server::op::setting_documents;
use buckets_s3_core::server::request_body::RequestBody;
use buckets_text::text_file::json::check_names;
use serde_json::{Value, json};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Copy)]
struct Setting {
    file: &'static str,
    /// The name of the setting in the response.
    name: &'static str,
    /// The root element of the setting's XML document.
    root: &'static str,
    operation: Operation,
}

impl Setting {
    /// Returns the bucket's current document for this setting, if there is one.
    async fn read(self, call: &Call<'_>, bucket: &str) -> S3Result<Option<Vec<u8>>> {
        let operation = match self.operation {
            Operation::PutBucketVersioning => Operation::GetBucketVersioning,
            Operation::PutObjectLockConfiguration => Operation::GetObjectLockConfiguration,
            Operation::PutBucketLifecycleConfiguration => Operation::GetBucketLifecycleConfiguration,
            Operation::PutBucketEncryption => Operation::GetBucketEncryption,
            Operation::PutBucketTagging => Operation::GetBucketTagging,
            Operation::PutBucketNotificationConfiguration => Operation::GetBucketNotificationConfiguration,
            _ => Operation::GetBucketPolicy,
        };
        Box::pin(setting_documents::get(call, bucket, operation)).await
    }
}

const fn setting(
    file: &'static str,
    name: &'static str,
    root: &'static str,
    operation: Operation,
) -> Setting {
    Setting { file, name, root, operation }
}

/// The bucket settings that can be imported, in the order in which they must be applied.
const SETTINGS: [Setting; 7] = [
    setting("versioning.xml", "versioning", "VersioningConfiguration", Operation::PutBucketVersioning),
    setting("object-lock.xml", "olock", "ObjectLockConfiguration", Operation::PutObjectLockConfiguration),
    setting(
        "lifecycle.xml",
        "lifecycle",
        "LifecycleConfiguration",
        Operation::PutBucketLifecycleConfiguration,
    ),
    setting(
        "bucket-encryption.xml",
        "sse",
        "ServerSideEncryptionConfiguration",
        Operation::PutBucketEncryption,
    ),
    setting("tagging.xml", "tagging", "Tagging", Operation::PutBucketTagging),
    setting(
        "notification.xml",
        "notification",
        "NotificationConfiguration",
        Operation::PutBucketNotificationConfiguration,
    ),
    setting("policy.json", "policy", "", Operation::PutBucketPolicy),
];
const QUOTA: &str = "quota.json";
const REPLICATION: &str = "replication.xml";

pub(in crate::admin::minio) async fn import_buckets(
    call: &Call<'_>,
    body: &mut RequestBody<'_>,
) -> MinioResult {
    let only = call.query("bucket").map(|name| name.trim_matches('/')).filter(|name| !name.is_empty());
    match only {
        Some(name) if call.is_admin_on(Action::ImportBucketMetadata, name).await? => {}
        _ => call.check_admin(Action::ImportBucketMetadata)?,
    }
    let (files, _slot) = transfer::receive(call, body, unpack).await?;
    let mut names: BTreeSet<&str> = files.keys().filter_map(|path| path.split('/').next()).collect();
    if names.contains("") {
        return Err(unreadable("each file must be in a folder with the name of its bucket".to_owned()));
    }
    names.retain(|name| only.is_none_or(|only| only == *name));
    if names.is_empty() {
        return Err(unreadable(format!("it has no bucket {}", only.unwrap_or_default())));
    }
    call.note_details(|| json!({ "import-bucket-metadata": { "buckets": names } }));
    let mut statuses = BTreeMap::new();
    let mut notes = Vec::new();
    let mut refusals = Vec::new();
    for name in names {
        match import_bucket(&call.with_newest_caller()?, name, &files, &mut notes, &mut refusals).await {
            Ok(status) => drop(statuses.insert(name, status)),
            Err(error) => refusals.push(format!("bucket {name}: {}", error.message)),
        }
        call.env.yield_if_needed().await;
    }
    notes.extend_from_slice(&refusals);
    log_differences(call, &notes);
    if !refusals.is_empty() {
        let message = format!("Everything was imported, except for the following: {}", summary(&refusals));
        return Err(INVALID_ARGUMENT.with_message(message));
    }
    Ok(Answer::json(&json!({ "buckets": statuses })))
}

fn unpack(archive: &[u8], bytes_max: usize) -> Result<Files, String> {
    archive::unpack(archive, bytes_max, |bucket, file| {
        let is_known =
            [QUOTA, REPLICATION].contains(&file) || SETTINGS.iter().any(|setting| setting.file == file);
        is_known.then(|| format!("{bucket}/{file}"))
    })
}

fn invalid(why: impl Into<String>) -> S3Error {
    Code::InvalidRequest.with_message(why.into())
}

/// Imports the settings of one bucket, creating the bucket if necessary. Returns the status of each setting,
/// and adds the settings that are refused to `refusals`.
async fn import_bucket(
    call: &Call<'_>,
    name: &str,
    files: &Files,
    notes: &mut Vec<String>,
    refusals: &mut Vec<String>,
) -> S3Result<Value> {
    let creation = about(call, name)?;
    let is_new = match call.administered_bucket(Action::ImportBucketMetadata, name).await {
        Ok(_) => false,
        Err(error) if error.code == Code::NoSuchBucket => {
            call.store.add_bucket(new_bucket(&creation)?).await?;
            true
        }
        Err(error) => return Err(error),
    };
    let content = |file: &str| files.get(&format!("{name}/{file}"));
    let mut results: Vec<(&str, S3Result<()>)> = Vec::new();
    for setting in SETTINGS {
        let Some(document) = content(setting.file) else { continue };
        let result = if setting.name == "lifecycle" && results.iter().any(|(_, result)| result.is_err()) {
            Err(invalid(
                "Without versioning or object lock, the lifecycle rules could delete more than they did at the source.",
            ))
        } else {
            import_setting(call, name, is_new, setting, document.clone(), notes).await
        };
        results.push((setting.name, result));
    }
    match content(QUOTA).and_then(|document| parse_quota(document).transpose()) {
        Some(Ok(quota)) => results.push(("quota", set_quota_bytes(call, name, quota.bytes).await)),
        Some(Err(why)) => results.push(("quota", Err(invalid(why)))),
        None => {}
    }
    if content(REPLICATION).is_some() {
        notes
            .push(format!("bucket {name}: as at MinIO, replication is not imported; use `mc replicate add`"));
    }
    let mut status = json!({});
    for (setting, result) in results {
        status[setting]["isSet"] = true.into();
        if let Err(error) = result {
            refusals.push(format!("bucket {name}: {setting}: {}", error.message));
        }
    }
    Ok(status)
}

async fn import_setting(
    call: &Call<'_>,
    name: &str,
    is_new: bool,
    setting: Setting,
    document: Vec<u8>,
    notes: &mut Vec<String>,
) -> S3Result<()> {
    let bytes_max = if setting.name == "lifecycle" { RULES_XML_BYTES_MAX } else { SMALL_XML_BYTES_MAX };
    if document.len() > bytes_max {
        return Err(invalid(format!("{} has more than {bytes_max} bytes.", setting.file)));
    }
    if setting.name == "policy"
        && let Some(present) = &call.bucket_access(name).await?.policy
    {
        let exported = minio::export(present.text(), PolicyKind::Bucket(name));
        let exported = exported.map_err(|_| {
            invalid("The present policy has a limit that MinIO's format cannot express. Remove it first.")
        })?;
        if exported.document.is_some_and(|exported| to_json(&exported) == document) {
            return Ok(());
        }
    }
    if setting.name == "tagging" {
        let bucket = call.bucket_access(name).await?;
        if bucket.has_abac() && setting.read(call, name).await?.as_ref() == Some(&document) {
            return Ok(());
        }
        // Without ABAC, only denials see the tags, so an import may add tags.
        if bucket.has_abac() || !bucket.keeps_tags(&document)? {
            return Err(invalid("Policies can test the tags of this bucket. Set them with `mc tag set`."));
        }
    }
    let targets = summaries(call);
    let bucket = name.to_owned();
    let (document, differences) =
        compute(call, move || translate(&bucket, setting, &document, &targets)).await?.map_err(invalid)?;
    notes.extend(differences);
    let Some(document) = document else { return Ok(()) };
    if is_new {
        return Box::pin(setting_documents::put(call, name, setting.operation, &document)).await;
    }
    replace_setting(call, name, setting, &document).await
}

/// Replaces a setting of a bucket that existed before the import, and logs the change. Fails if `document`
/// would widen the bucket's policy, or weaken its versioning, object lock or encryption.
async fn replace_setting(call: &Call<'_>, name: &str, setting: Setting, document: &[u8]) -> S3Result<()> {
    let present = setting.read(call, name).await?;
    match setting.name {
        "policy" => check_not_wider(call, name, document).await?,
        "versioning" | "olock" | "sse" => check_not_weaker(setting, present.as_deref(), document)?,
        _ => {}
    }
    Box::pin(setting_documents::put(call, name, setting.operation, document)).await?;
    // The stored documents are compared before and after the change, because one setting can be written in
    // many ways, but the server always returns the same form.
    if !setting.read(call, name).await.is_ok_and(|stored| stored == present) {
        tracing::warn!(
            by = call.caller_name(),
            bucket = name,
            setting = setting.file,
            "an import has replaced a setting of a bucket"
        );
    }
    Ok(())
}

fn check_not_weaker(setting: Setting, present: Option<&[u8]>, imported: &[u8]) -> S3Result<()> {
    let [present, imported] = [present, Some(imported)]
        .map(|document| document.and_then(xml::to_json).map(|(_, value)| value).unwrap_or_default());
    match weakening(setting.operation, &present, &imported) {
        Some(change) => Err(invalid(format!(
            "The archive would {change} in this bucket. If you want that, make the change here first."
        ))),
        None => Ok(()),
    }
}

/// Fails if the imported policy may allow something that the bucket's current policy does not. A bucket
/// without a policy is checked too, because it may have been made private on purpose.
async fn check_not_wider(call: &Call<'_>, name: &str, imported: &[u8]) -> S3Result<()> {
    let bucket = call.bucket_access(name).await?;
    let present = Statements::of(bucket.policy.as_ref().map(|policy| policy.text()));
    match present.widening(&Statements::of([String::from_utf8_lossy(imported)])) {
        Some(change) => Err(invalid(format!(
            "The policy in the archive would {change} in this bucket. If you want that, set it with `mc anonymous set-json`."
        ))),
        None => Ok(()),
    }
}

/// Translates a MinIO setting into a document that has the same effect in Buckets, or `None` if the setting
/// is empty. Also returns notes about the remaining differences.
fn translate(
    bucket: &str,
    setting: Setting,
    document: &[u8],
    targets: &[EventTarget],
) -> Result<(Option<Vec<u8>>, Vec<String>), String> {
    let Some(mut value) = parse_setting(setting.name, document)? else { return Ok((None, Vec::new())) };
    let notes = RefCell::new(Vec::new());
    match setting.operation {
        Operation::PutBucketPolicy => {
            check_names(document).map_err(|error| error.to_string())?;
            let mut settings = BTreeMap::from([("policy".to_owned(), value)]);
            let notes = translate_bucket_policy(bucket, &mut settings);
            let policy = settings.get("policy").ok_or_else(|| notes.join("; "))?;
            return Ok((Some(to_json(policy)), notes));
        }
        Operation::PutBucketVersioning => {
            note_versioning(bucket, &value, &|text| notes.borrow_mut().push(text.to_owned()));
            value = json!({ "Status": value["Status"] });
        }
        Operation::PutBucketLifecycleConfiguration => add_missing_filters(&mut value),
        Operation::PutBucketNotificationConfiguration => {
            let source = SourceTargets { is_minio: true, ..SourceTargets::default() };
            notes.borrow_mut().extend(source.route(&mut value, targets)?);
        }
        _ => {}
    }
    Ok((Some(xml::to_xml(setting.root, &value)), notes.into_inner()))
}
