//! The routes through which `bucketsctl backup` reads and restores objects.
//!
//! What must hold: a request for objects or for a catalog accesses only the bucket whose id it specifies,
//! because another account may have taken the bucket's name since the buckets were listed.

use super::{authorize, comparison, expiry, last_backup, later_keys, one_bucket};
use crate::admin::AdminResult;
use crate::sites::bucket_settings::access_hashes;
use crate::warehouse;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use buckets_admin_api::backup::{self as api, BackupBucket, BucketPage, Rename, RenamePage, RestoredVersion};
use buckets_engine::api::{BodyBlock, BucketInfo, ObjectError, VersionId};
use buckets_engine::object::catalogs::CatalogRead;
use buckets_engine::object::sites::{NewWrite, SiteVersion};
use buckets_s3_core::protocol::http::head::Method;
use buckets_s3_core::protocol::json::to_json;
use buckets_s3_core::protocol::s3::error::{Code, S3Error, S3Result};
use buckets_s3_core::server::call::Call;
use buckets_s3_core::server::op::bucket_replication::add_targets_of;
use buckets_s3_core::server::request_body::RequestBody;
use buckets_s3_core::server::response::{Response, ResponseBody};
use ring::digest::{SHA256, digest};
use serde_json::json;
use std::sync::Arc;

const PAGE_BUCKETS: usize = 5000;
const KEY_BYTES_MAX: usize = 1024;
/// The maximum size of a version's encoded metadata. It fits a version with 10,000 parts and the longest
/// possible headers.
const DESCRIPTION_BYTES_MAX: usize = 2 << 20;
const BYTES: &str = "application/octet-stream";

pub(in crate::admin) async fn answer(
    call: &Call<'_>,
    path: &str,
    body: &mut RequestBody<'_>,
) -> AdminResult<Response> {
    authorize(call)?;
    let json = match (call.head.method(), path) {
        (Method::Get, api::BUCKETS_PATH) => to_json(&buckets(call).await?),
        (Method::Get, api::VERSIONS_PATH) => return versions(call).await,
        (Method::Get, api::BODY_PATH) => return listed_body(call).await,
        (Method::Get, api::NEWEST_PATH) => return newest(call).await,
        (Method::Get, api::RENAMES_PATH) => to_json(&renames(call).await?),
        (Method::Get, api::CATALOG_PATH) => to_json(&catalog(call).await?),
        (Method::Put, api::VERSION_PATH) => to_json(&Box::pin(restore(call, body)).await?),
        (Method::Post, api::BUCKET_PATH) => to_json(&Box::pin(one_bucket::answer(call, body)).await?),
        (Method::Post, api::LATER_KEYS_PATH) => to_json(&Box::pin(later_keys::answer(call, body)).await?),
        (Method::Post, api::EXPIRY_PATH) => to_json(&Box::pin(expiry::answer(call, body)).await?),
        (Method::Post, api::LAST_PATH) => to_json(&Box::pin(last_backup::record(call, body)).await?),
        _ => return Err(S3Error::from(Code::MethodNotAllowed).into()),
    };
    Ok(Response::document(call.start_response(200), "application/json", json))
}

fn invalid(name: &str) -> S3Error {
    Code::InvalidRequest.with_message(format!("The parameter `{name}` is missing or not valid."))
}

fn parameter<'a, T>(call: &Call<'a>, name: &str, parse: impl FnOnce(&'a str) -> Option<T>) -> S3Result<T> {
    call.query(name).and_then(parse).ok_or_else(|| invalid(name))
}

fn key<'a>(call: &Call<'a>) -> S3Result<&'a str> {
    parameter(call, api::KEY, |key| (1..=KEY_BYTES_MAX).contains(&key.len()).then_some(key))
}

async fn named_bucket(call: &Call<'_>) -> AdminResult<Arc<BucketInfo>> {
    let id = parameter(call, api::BUCKET_ID, Some)?;
    let bucket = call.store.bucket(parameter(call, api::BUCKET, Some)?).await?;
    if bucket.id.to_string() == id { Ok(bucket) } else { Err(ObjectError::NoSuchBucket.into()) }
}

async fn buckets(call: &Call<'_>) -> Result<BucketPage, ObjectError> {
    let all = call.store.buckets().await?;
    let after = call.query(api::AFTER);
    let rest = &all[all.partition_point(|bucket| Some(bucket.name.as_str()) <= after)..];
    let mut page = BucketPage {
        deployment_id: call.store.deployment_id(),
        unix_ms: call.context.unix_ms,
        has_more: rest.len() > PAGE_BUCKETS,
        ..BucketPage::default()
    };
    let catalogs = warehouse::reports::usages_in_time(&call.store).await.ok();
    for bucket in rest.iter().take(PAGE_BUCKETS) {
        let listed = BackupBucket {
            name: bucket.name.clone(),
            id: bucket.id.to_string(),
            access: access_hashes(bucket).map(|(_, hash)| format!("{hash:x}.")).collect(),
            is_gateway: bucket.settings.gateway().is_some(),
            snapshots: bucket.settings.sharing.as_ref().map_or(0, |all| all.complete_snapshots().count()),
            may_have_catalog: catalogs
                .as_ref()
                .is_none_or(|all| all.binary_search_by(|catalog| catalog.bucket.cmp(&bucket.name)).is_ok()),
        };
        page.buckets.push(listed);
        call.env.yield_if_needed().await;
    }
    Ok(page)
}

async fn renames(call: &Call<'_>) -> AdminResult<RenamePage> {
    let after = call
        .query(api::AFTER)
        .map(|text| STANDARD.decode(text))
        .transpose()
        .map_err(|_| invalid(api::AFTER))?;
    let (found, next) = call.store.recent_renames(after.map(Into::into)).await?;
    let renames = found.into_iter().map(|rename| Rename {
        id: rename.object.to_string(),
        bucket_id: rename.bucket.to_string(),
        from: rename.from,
        to: rename.to,
    });
    Ok(RenamePage { renames: renames.collect(), next: next.map(|row| STANDARD.encode(row)) })
}

async fn catalog(call: &Call<'_>) -> AdminResult<String> {
    Ok(match call.store.read_catalog(named_bucket(call).await?.id, None).await? {
        CatalogRead::Changed(_, bytes) => String::from_utf8_lossy(&bytes).into_owned(),
        CatalogRead::Absent | CatalogRead::Unchanged => String::new(),
    })
}

async fn versions(call: &Call<'_>) -> AdminResult<Response> {
    let bucket = named_bucket(call).await?;
    let after = match call.query(api::AFTER) {
        Some(key) => Some((key.to_owned(), parameter(call, api::VERSION, VersionId::parse)?)),
        None => None,
    };
    let page = match call.query(api::SKIP_DAMAGE) {
        Some(_) => call.store.intact_backup_page(&bucket, after).await?,
        None => call.store.backup_page(&bucket, after).await?,
    };
    Ok(Response::document(call.start_response(200), BYTES, page))
}

fn with_body(call: &Call<'_>, body: ResponseBody) -> Response {
    let mut head = call.start_response(200);
    head.header("Content-Type", BYTES);
    Response { head, body }
}

async fn listed_body(call: &Call<'_>) -> AdminResult<Response> {
    let bucket = named_bucket(call).await?;
    let id = parameter(call, api::VERSION, VersionId::parse)?;
    let content_id = parameter(call, api::CONTENT, |text| u128::from_str_radix(text, 16).ok())?;
    let object = call.store.open_for_backup(&bucket, key(call)?, id, content_id).await?;
    let object = object.ok_or(ObjectError::NoSuchVersion)?;
    let size = object.info().size;
    let offset = call.query(api::OFFSET).map_or(Some(0), |text| text.parse::<u64>().ok());
    let offset = offset.filter(|offset| *offset < size).ok_or_else(|| invalid(api::OFFSET))?;
    call.audit_read(&bucket.name, key(call)?, Some(id));
    let length = size - offset;
    let mut blocks = object.read(offset..size);
    // The first block is read before the response starts, while an error can still be reported.
    let first = blocks.next().await?;
    let first = first.ok_or_else(|| ObjectError::Internal("the body is shorter than its size".into()))?;
    let is_all = first.len() as u64 == length && blocks.has_ended();
    let rest = (!is_all).then(|| Box::new(blocks));
    Ok(with_body(call, ResponseBody::Blocks { length, first, rest }))
}

async fn newest(call: &Call<'_>) -> AdminResult<Response> {
    let bucket = named_bucket(call).await?;
    let found = Box::pin(call.store.open_newest_for_backup(&bucket, key(call)?)).await?;
    let (version, object) = found.ok_or(ObjectError::NoSuchKey)?;
    let object = if call.query(api::PART) == Some(api::NO_BODY) { None } else { object };
    if object.is_some() {
        call.audit_read(&bucket.name, &version.key, Some(version.id));
    }
    let page = version.encode();
    let first = [&(page.len() as u32).to_le_bytes()[..], &page].concat();
    let size = object.as_ref().map_or(0, |object| object.info().size);
    let rest = if let Some(object) = object
        && size > 0
    {
        Some(Box::new(object.read(0..size)))
    } else {
        None
    };
    let length = first.len() as u64 + size;
    Ok(with_body(call, ResponseBody::Blocks { length, first: BodyBlock::Inline(first.into()), rest }))
}

async fn restore(call: &Call<'_>, body: &mut RequestBody<'_>) -> AdminResult<RestoredVersion> {
    let bucket = named_bucket(call).await?;
    let key = key(call)?;
    let part = parameter(call, api::PART, Some)?;
    let version = read_description(call, body).await?.for_restore(&bucket, key);
    let is_copy = call.query(api::AS_COPY).is_some();
    call.note_details(|| {
        json!({ "restoreVersion": { "bucket": bucket.name, "key": key, "versionId": version.id().to_string() } })
    });
    let access = call.access.buckets.get(&bucket.name).await?;
    let restorer = call.store.restorer(&bucket, access.compression.as_deref(), key);
    let mut answer = RestoredVersion::default();
    if call.query(api::NEW_WRITE).is_some() {
        let write = parameter(call, api::NEW_WRITE, NewWrite::parse)?;
        let mut headers = comparison::new_headers(&version, is_copy);
        add_targets_of(call, &bucket, key, &mut headers).await;
        let version = version.for_new_write(&write, headers);
        let written = match part {
            api::NO_BODY => restorer.write_described(&write, &version).await,
            api::WHOLE => Box::pin(restorer.write_whole(&write, &version, body)).await.map(|()| Vec::new()),
            number => {
                let number = number.parse().map_err(|_| invalid(api::PART))?;
                Box::pin(restorer.part(number, &version, body)).await.map(|()| Vec::new())
            }
        };
        return with_result(answer, written);
    }
    if is_copy && part != api::COMPARE {
        return Err(invalid(api::NEW_WRITE).into());
    }
    if matches!(part, api::NO_BODY | api::WHOLE | api::COMPARE) {
        let state;
        (answer, state) = Box::pin(comparison::compare(restorer, &access, &version, is_copy)).await?;
        // Check the stored parts for damage before the version is restored. Afterwards, the check would also
        // read back the data that this request has just written.
        if answer.was_present && !is_copy {
            answer.damaged = Box::pin(restorer.damaged_parts(&version)).await?;
        }
        if part == api::COMPARE {
            call.notes.only_reads.set(Some(true));
            if answer.differs
                && let Some(current) = state.current()
            {
                let headers = comparison::new_headers(&version, is_copy);
                answer.is_wider = comparison::allows_more(call, &access, &headers, &current).await;
            }
            answer.new_write = restorer.new_write(&state).to_string();
            return Ok(answer);
        }
    }
    let stored = match part {
        api::NO_BODY => restorer.described(&version).await,
        api::WHOLE => Box::pin(restorer.whole(&version, body)).await.map(|()| Vec::new()),
        number => {
            let number = number.parse().map_err(|_| invalid(api::PART))?;
            if call.query(api::MEND).is_some() {
                Box::pin(restorer.mend(number, &version, body)).await?;
                tracing::info!(
                    by = call.caller_name(),
                    bucket = bucket.name,
                    key,
                    number,
                    "a restore has repaired a part of an object"
                );
                return Ok(answer);
            }
            Box::pin(restorer.part(number, &version, body)).await.map(|()| Vec::new())
        }
    };
    with_result(answer, stored)
}

/// Completes `answer`, which a comparison has filled before the write, with the result of the write.
fn with_result(
    mut answer: RestoredVersion,
    written: Result<Vec<u16>, ObjectError>,
) -> AdminResult<RestoredVersion> {
    match written {
        Err(ObjectError::Conflict(_)) => {
            // If the comparison has not foreseen the conflict, a client has changed the key since.
            answer.differs |= !answer.is_displaced;
            answer.is_displaced = true;
        }
        written => {
            answer.lacking = written?;
            answer.is_displaced = false;
        }
    }
    Ok(answer)
}

async fn read_description(call: &Call<'_>, body: &mut RequestBody<'_>) -> S3Result<SiteVersion> {
    let hash = parameter(call, api::DESCRIPTION_HASH, |text| STANDARD.decode(text).ok())?;
    let mut length = [0; 4];
    body.read_exact(&mut length).await?;
    let length = u32::from_le_bytes(length) as usize;
    if length > DESCRIPTION_BYTES_MAX {
        return Err(Code::MaxMessageLengthExceeded.into());
    }
    let mut description = vec![0; length];
    body.read_exact(&mut description).await?;
    if digest(&SHA256, &description).as_ref() != hash {
        return Err(invalid(api::DESCRIPTION_HASH));
    }
    SiteVersion::decode_from_backup(&description).ok_or_else(|| {
        Code::InvalidRequest.with_message("This release cannot read the description of the version.")
    })
}
