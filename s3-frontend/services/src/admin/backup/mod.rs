//! Backup and restore of a deployment. This file serves the export, which contains a deployment's identities,
//! buckets and settings, but no objects.
//!
//! What must hold:
//! - Only the root user of the default account may export and restore, because nobody else may act as every
//!   identity.
//! - Secrets are encrypted in transit, even without TLS, and never appear in an error or a log.
//! - Identities keep their unique ids, so policies and quotas refer to the same users as before.
//! - A backup contains no record of a body in a tier. Deleting from a tier requires such a record, so a
//!   restored deployment deletes only bodies that it has written itself.

mod buckets;
mod comparison;
mod destination;
mod expiry;
mod external_services;
pub mod format;
mod in_use;
mod last_backup;
mod later_keys;
pub(super) mod objects;
mod one_bucket;
pub(super) mod records;
mod restore;
mod salvaged_buckets;
mod salvaged_identities;

pub(super) use last_backup::last_backup;
pub(super) use restore::concern;

use super::exports::{audit_export, records_to_export};
use super::identity_change::with_newest_records;
use super::minio::encryption::{Salt, decrypt_minio_answer, encrypt_minio_request};
use super::remotes::parse_with_keys;
use super::{AdminResult, Refused};
use buckets_engine::api::ObjectError;
use buckets_s3_core::protocol::http::head::Method;
use buckets_s3_core::protocol::json::to_json;
use buckets_s3_core::protocol::s3::error::{Code, S3Error, S3Result};
use buckets_s3_core::server::call::Call;
use buckets_s3_core::server::request_body::RequestBody;
use format::{Backup, FROM_PARAMETER, Page, Source};
use serde::de::DeserializeOwned;

/// A page of the export ends once it reaches `PAGE_BYTES` bytes or `PAGE_BUCKETS` buckets.
const PAGE_BYTES: usize = 2 << 20;
const PAGE_BUCKETS: usize = 200;
/// The maximum size of a restore request. It fits a bucket whose rules of every kind have the maximum length.
const REQUEST_BYTES_MAX: usize = 6 << 20;
/// The prefix that marks the cursor in [`Page::next`] as a bucket name. No record name begins with this
/// prefix.
const BUCKET_CURSOR: &str = "bucket:";

pub(super) async fn answer(call: &Call<'_>, body: &mut RequestBody<'_>) -> AdminResult<Vec<u8>> {
    match call.head.method() {
        Method::Get => {
            audit_export(call);
            let secret_key = authorize(call)?;
            let page = page(call, call.query(FROM_PARAMETER).unwrap_or_default()).await?;
            // The page was built from the newest identity records, in which the sender's key may have been
            // revoked, so the sender is authorized again.
            authorize(&call.with_newest_caller()?)?;
            let mut salt = Salt::default();
            salt.chunks_mut(16).for_each(|half| half.copy_from_slice(&call.env.random_id()));
            tracing::info!(by = call.caller_name(), "secret keys were exported");
            let encrypted =
                call.store.compute(move || encrypt_minio_request(&to_json(&page), &secret_key, salt));
            Ok(encrypted.await.map_err(|_| ObjectError::SlowDown)?)
        }
        Method::Post => {
            authorize(call)?;
            Ok(to_json(&restore::perform(call, read_encrypted(call, body).await?).await?))
        }
        Method::Delete => {
            authorize(&with_newest_records::<Refused>(call).await?)?;
            restore::abandon(call).await?;
            Ok(b"{}".to_vec())
        }
        _ => Err(S3Error::from(Code::MethodNotAllowed).into()),
    }
}

/// Reads, decrypts and parses a request body that is encrypted with the sender's secret key.
async fn read_encrypted<T: DeserializeOwned>(call: &Call<'_>, body: &mut RequestBody<'_>) -> AdminResult<T> {
    let encrypted = body.read_document(REQUEST_BYTES_MAX).await?.to_vec();
    // Another node may have served the previous step of the restore, so the newest identity records are
    // fetched first.
    let secret_key = authorize(&with_newest_records::<Refused>(call).await?)?;
    let text = call.store.compute(move || decrypt_minio_answer(&encrypted, &secret_key));
    let text = text.await.map_err(|_| ObjectError::SlowDown)?;
    let text = text.ok_or_else(|| {
        Code::InvalidRequest.with_message("The body is not encrypted with the sender's secret key.")
    })?;
    Ok(parse_with_keys(&text)?)
}

/// Checks that the sender uses an unrestricted key of the deployment's root user, and returns the sender's
/// secret key.
fn authorize(call: &Call<'_>) -> S3Result<String> {
    let allowed = call
        .check_deployment_admin()
        .and(call.check_may_create_key(true))
        .and(call.check_may_replace_secret_key());
    match (&call.caller, allowed) {
        (Some(caller), Ok(())) => Ok(call.access.callers.find_again(caller, None, call.context.unix_ms)?.1),
        _ => Err(Code::AccessDenied.with_message(
            "A backup has the secrets of all accounts. It needs a key of the deployment's root user without a policy or an expiry date.",
        )),
    }
}

/// Builds the page of the export that starts at the cursor `from`. The identity records come first, followed
/// by the buckets.
async fn page(call: &Call<'_>, from: &str) -> Result<Page, ObjectError> {
    let stored = records_to_export(call).await?;
    call.store.check_seal()?;
    if concern(call).is_some() {
        let why = "a backup would lack the rules that wait for `bucketsctl restore --finish`; if the file being \
         restored is lost, run `bucketsctl restore --abandon`";
        return Err(ObjectError::Conflict(why.to_owned()));
    }
    let source = Source {
        deployment: call.store.deployment_id(),
        level: call.store.topology().level,
        unix_ms: call.context.unix_ms,
    };
    let mut part = Backup { source, ..Backup::default() };
    let mut bytes = 0;
    let first_bucket = from.strip_prefix(BUCKET_CURSOR);
    if first_bucket.is_none() {
        for (name, record) in stored.range(from.to_owned()..) {
            if bytes >= PAGE_BYTES {
                return Ok(Page { part, next: Some(name.clone()) });
            }
            match records::export(&|name, sealed| call.store.decrypt_secret(name, sealed), name, record) {
                Ok(_) if records::is_ended_link(call, name, record) => {}
                Ok(exported) => part.records.extend(exported),
                Err(why) => part.left_out.push(format!("{name}: {why}")),
            }
            bytes += record.len();
            call.env.yield_if_needed().await;
        }
    }
    let all = call.store.buckets().await?;
    for bucket in &all[all.partition_point(|bucket| Some(bucket.name.as_str()) < first_bucket)..] {
        if bytes >= PAGE_BYTES || part.buckets.len() >= PAGE_BUCKETS {
            return Ok(Page { part, next: Some(format!("{BUCKET_CURSOR}{}", bucket.name)) });
        }
        let exported = buckets::export(call, bucket, &mut part.left_out).await?;
        bytes += to_json(&exported).len();
        part.buckets.push(exported);
        call.env.yield_if_needed().await;
    }
    Ok(Page { part, next: None })
}
