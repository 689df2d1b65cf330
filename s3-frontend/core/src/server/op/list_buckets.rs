//! ListBuckets.

use crate::protocol::s3::error::{S3Error, S3Result};
use crate::protocol::s3::xml::writer::XmlWriter;
use crate::server::access::acl::Owner;
use crate::server::authorize::Subject;
use crate::server::call::{Call, NewValues};
use crate::server::response::Response;
use buckets_policy::{Action, ConditionKey, KeyName};

/// The largest `max-buckets`.
const PAGE_MAX: usize = 10_000;
/// With any of these parameters, the response is paginated even if `max-buckets` is missing.
const PAGED: [&str; 3] = ["prefix", "continuation-token", "bucket-region"];

/// Lists the buckets of the caller's account. As with MinIO, a caller without `s3:ListAllMyBuckets` sees the
/// buckets for which it has `s3:ListBucket` or `s3:GetBucketLocation`. An explicit denial of
/// `s3:ListAllMyBuckets` fails the request, except in MinIO compatibility mode.
pub(crate) async fn list_buckets(call: &Call<'_>) -> S3Result<Response> {
    let account = call.account();
    let decision = call.decide_in_account(Action::ListAllMyBuckets);
    let denied = || {
        let subject = Subject { bucket: "", key: "", version: None, is_new: false };
        call.denied(Action::ListAllMyBuckets, subject, &decision)
    };
    if decision.is_refused() && !call.is_minio_compatible() {
        return Err(denied());
    }
    let mut buckets = call.store.buckets().await?;
    buckets.retain(|bucket| bucket.owner == account);
    if !decision.is_allowed() {
        // Policies for home folders may allow a listing only if it has an empty prefix and the delimiter `/`.
        // So each permission is also checked with these condition values.
        let mut top_level = NewValues::default();
        for (name, value) in [(KeyName::S3Prefix, ""), (KeyName::S3Delimiter, "/")] {
            top_level.add_simulated(&ConditionKey { name, detail: Box::default() }, value)?;
        }
        let mut shown = Vec::new();
        for bucket in buckets {
            for action in [Action::ListBucket, Action::GetBucketLocation] {
                if call.is_allowed_by_identity(action, &bucket).await?
                    || call.with_values(&top_level).is_allowed_by_identity(action, &bucket).await?
                {
                    shown.push(bucket);
                    break;
                }
            }
            call.env.yield_if_needed().await;
        }
        if shown.is_empty() {
            return Err(denied());
        }
        buckets = shown;
    }
    let prefix = call.query("prefix").unwrap_or_default();
    let after = call.query("continuation-token").unwrap_or_default();
    let is_paged = PAGED.iter().any(|name| call.target.has_query(name));
    let page_max = page_max(call.query("max-buckets").filter(|text| !text.is_empty()), is_paged)?;
    let wanted_region = call.query("bucket-region").filter(|region| !region.is_empty());
    let mut found = buckets.iter().filter(|bucket| {
        bucket.name.starts_with(prefix)
            && (after.is_empty() || bucket.name.as_str() > after)
            && wanted_region.is_none_or(|wanted| wanted == call.options.region_of(bucket))
    });

    let mut xml = XmlWriter::with_root("ListAllMyBucketsResult");
    Owner::new(account.as_str()).write(&mut xml, "Owner");
    xml.open("Buckets");
    let mut last = "";
    for bucket in found.by_ref().take(page_max) {
        xml.open("Bucket");
        xml.text("Name", &bucket.name);
        xml.date("CreationDate", bucket.created_unix_ms);
        if !call.target.query_is_empty() {
            xml.text("BucketRegion", call.options.region_of(bucket));
        }
        xml.text("BucketArn", &format!("arn:aws:s3:::{}", bucket.name));
        xml.close("Bucket");
        last = &bucket.name;
    }
    xml.close("Buckets");
    if found.next().is_some() {
        xml.text("ContinuationToken", last);
    }
    if !prefix.is_empty() {
        xml.text("Prefix", prefix);
    }
    Ok(call.document(xml))
}

fn page_max(text: Option<&str>, is_paged: bool) -> S3Result<usize> {
    let Some(text) = text else { return Ok(if is_paged { PAGE_MAX } else { usize::MAX }) };
    match text.parse() {
        Ok(number @ 1..=PAGE_MAX) => Ok(number),
        _ => Err(S3Error::invalid_argument(
            "Argument max-buckets must be an integer between 1 and 10000",
            "max-buckets",
            text,
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_request_without_parameters_gets_more_than_a_page() {
        for (text, is_paged, expected) in [
            (None, false, Some(usize::MAX)),
            (None, true, Some(10_000)),
            (Some("7"), true, Some(7)),
            (Some("10001"), true, None),
        ] {
            assert_eq!(page_max(text, is_paged).ok(), expected, "{text:?} {is_paged}");
        }
    }
}
