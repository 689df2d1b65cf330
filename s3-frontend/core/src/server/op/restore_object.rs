//! RestoreObject, and the `x-amz-restore` header that reports the state of a restore. Objects in tiers can be
//! read without a restore. A restore only makes reads faster.

use crate::protocol::date;
use crate::protocol::http::response::ResponseHead;
use crate::protocol::limits::SMALL_XML_BYTES_MAX;
use crate::protocol::s3::error::{Code, S3Error, S3Result};
use crate::protocol::s3::object_error::error_of_object;
use crate::protocol::s3::object_headers::storage_class;
use crate::protocol::s3::xml::reader::{self, MalformedXml};
use crate::server::call::Call;
use crate::server::request_body::RequestBody;
use crate::server::response::Response;
use buckets_engine::api::{ObjectInfo, RestoreStatus};

/// The maximum number of days of a restore, as at AWS.
const DAYS_MAX: u32 = 30_000;

pub(crate) async fn restore_object(call: &Call<'_>, body: &mut RequestBody<'_>) -> S3Result<Response> {
    let info = call.allowed_object().await?;
    let class = storage_class(&info.headers);
    let not_in_tier = || {
        let message = "Restore is not allowed for the object's current storage class";
        Code::InvalidObjectState.with_message(message).with_detail("StorageClass", class)
    };
    if !call.store.is_tier(class) {
        return Err(not_in_tier());
    }
    let days = read_days(&call.read_document(body, SMALL_XML_BYTES_MAX).await?)?;
    // Use the id of the version for which the permission was checked, so that a newer version is not restored
    // instead. A bucket that was never versioned has no ids, so there the request applies to whichever object
    // now has the key.
    let version = info.version.or(call.version()?);
    let restored = call.allowed_store()?.restore_from_tier(call.bucket(), call.key(), version, days).await;
    let is_here =
        restored.map_err(|error| error_of_object(call.key(), version, error))?.ok_or_else(not_in_tier)?;
    Ok(call.empty(if is_here { 200 } else { 202 }))
}

/// Returns the restore state of an object, or `None` unless the object is restored or being restored.
pub(super) fn restore_state(call: &Call<'_>, info: &ObjectInfo) -> Option<RestoreStatus> {
    info.warm.filter(|warm| {
        warm.until_unix_ms >= call.context.unix_ms && call.store.is_tier(storage_class(&info.headers))
    })
}

/// Adds `x-amz-restore` if the object is restored, or being restored.
pub(crate) fn add_restore_state(call: &Call<'_>, head: &mut ResponseHead, info: &ObjectInfo) {
    match restore_state(call, info) {
        Some(RestoreStatus { is_on_its_way: true, .. }) => {
            head.header("x-amz-restore", "ongoing-request=\"true\"")
        }
        Some(RestoreStatus { until_unix_ms, .. }) => {
            let date = date::imf_fixdate(until_unix_ms / 1000);
            head.header(
                "x-amz-restore",
                &format!("ongoing-request=\"false\", expiry-date=\"{}\"", date.as_str()),
            );
        }
        None => {}
    }
}

fn read_days(document: &[u8]) -> S3Result<u32> {
    let mut days = None;
    let mut is_query = false;
    reader::read(document, |path, text| {
        match path.strip_prefix("RestoreRequest").ok_or(MalformedXml)? {
            "/Days" => days = Some(text.trim().parse().map_err(|_| MalformedXml)?),
            // The retrieval tier is ignored, because all restores are equally fast.
            "" | "/Tier" | "/GlacierJobParameters" | "/GlacierJobParameters/Tier" | "/Description" => {}
            "/Type" => is_query |= !text.trim().is_empty(),
            other if other.starts_with("/SelectParameters") || other.starts_with("/OutputLocation") => {
                is_query = true
            }
            _ => return Err(MalformedXml),
        }
        Ok(())
    })?;
    match days {
        _ if is_query => Err(S3Error::not_implemented("a restore with a query")),
        Some(days @ 1..=DAYS_MAX) => Ok(days),
        Some(_) => Err(Code::InvalidArgument.with_message(format!("Days must be between 1 and {DAYS_MAX}"))),
        None => Err(Code::MalformedXML.with_message("A restore needs Days.")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restore_needs_days_and_no_query() {
        let read = |inner: &str| {
            read_days(format!("<RestoreRequest>{inner}</RestoreRequest>").as_bytes())
                .map_err(|error| error.code)
        };
        assert_eq!(
            read("<Days>3</Days><GlacierJobParameters><Tier>Bulk</Tier></GlacierJobParameters>"),
            Ok(3)
        );
        assert_eq!(read("<Days>0</Days>"), Err(Code::InvalidArgument));
        assert_eq!(read("<Days>soon</Days>"), Err(Code::MalformedXML));
        assert_eq!(read(""), Err(Code::MalformedXML));
        assert_eq!(read("<Type>SELECT</Type><Days>1</Days>"), Err(Code::NotImplemented));
    }
}
