//! `GET /BUCKET?changes`: the change feed of a bucket. An extension; S3 has nothing like it.

use crate::protocol::date::iso8601_millis;
use crate::protocol::s3::error::{Code, S3Error, S3Result};
use crate::server::call::Call;
use crate::server::op::list_parts::number;
use crate::server::response::Response;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use buckets_engine::api::{EventDetails, EventKind, FeedPage, FeedPosition, Requester};
use serde_json::{Value, json};

const CHANGES_MAX: usize = 1000;

/// The value of the `position` parameter that selects the end of the feed.
const END: &str = "end";

pub(crate) async fn get_bucket_changes(call: &Call<'_>) -> S3Result<Response> {
    let bucket = call.allowed_bucket()?.info.clone();
    if bucket.settings.feed.is_none() {
        return Err(Code::NoSuchConfiguration.with_message(
            "The bucket has no change feed: add an EventBridgeConfiguration to its notifications.",
        ));
    }
    let max = number(call.query("max-changes"), "max-changes")?;
    let max = max.map_or(CHANGES_MAX, |max| (max as usize).clamp(1, CHANGES_MAX));
    let store = call.allowed_store()?;
    let page = match call.query("position").filter(|position| !position.is_empty()) {
        Some(END) => {
            let end = store.feed_end(call.bucket()).await?;
            FeedPage { changes: Vec::new(), next: end.ok_or(Code::ExpiredPosition)?, has_more: false }
        }
        position => {
            let after = position.map(|text| {
                let message = "The position does not come from this bucket's change feed.";
                read_position(text).ok_or_else(|| S3Error::invalid_argument(message, "position", text))
            });
            let after = after.transpose()?;
            store.feed(call.bucket(), after.as_ref(), max).await?.ok_or(Code::ExpiredPosition)?
        }
    };
    // The changes are filtered by `prefix`, because a policy may allow the caller only that prefix.
    let prefix = call.query("prefix").unwrap_or_default();
    let changes = page.changes.iter().filter(|change| change.key.starts_with(prefix));
    let with_requester = call.may_know_people(&bucket);
    let document = json!({
        "changes": changes.map(|details| change(call, details, with_requester)).collect::<Vec<_>>(),
        "position": write_position(&page.next),
        "hasMore": page.has_more,
    });
    Ok(Response::document(call.start_response(200), "application/json", document.to_string()))
}

fn change(call: &Call<'_>, details: &EventDetails, with_requester: bool) -> Value {
    let date = |unix_ms: u64| iso8601_millis(unix_ms).as_str().to_owned();
    let mut change =
        json!({ "event": details.kind.name(), "key": details.key, "time": date(details.unix_ms) });
    if !details.etag.is_empty() {
        change["size"] = details.size.into();
        change["etag"] = details.etag.as_str().into();
    }
    let is_marker = matches!(details.kind, EventKind::DeleteMarker | EventKind::ExpiredWithMarker);
    if is_marker || !details.etag.is_empty() {
        change["lastModified"] = date(call.options.listed_unix_ms(details.modified_unix_ms)).into();
    }
    if let Some(version) = &details.version {
        change["versionId"] = version.as_str().into();
    }
    if with_requester && let Some(Requester { principal, address, request_id, .. }) = &details.requester {
        change["requester"] =
            json!({ "principalId": principal, "address": address, "requestId": request_id });
    }
    change
}

/// Encodes a feed position in base64: the feed's number and the time, followed by the last entry that was
/// read from each partition. An entry is identified by its term and its counter, which are written as varints
/// (7 bits per byte).
fn write_position(position: &FeedPosition) -> String {
    let mut bytes = Vec::with_capacity(16 + 4 * position.last.len());
    bytes.extend_from_slice(&position.feed.to_be_bytes());
    bytes.extend_from_slice(&position.unix_ms.to_be_bytes());
    for last in &position.last {
        for mut number in [(last >> 64) as u64, *last as u64] {
            while number >= 0x80 {
                bytes.push(number as u8 | 0x80);
                number >>= 7;
            }
            bytes.push(number as u8);
        }
    }
    URL_SAFE_NO_PAD.encode(bytes)
}

fn read_position(text: &str) -> Option<FeedPosition> {
    let bytes = URL_SAFE_NO_PAD.decode(text).ok()?;
    let (feed, rest) = bytes.split_first_chunk::<8>()?;
    let (unix_ms, rest) = rest.split_first_chunk::<8>()?;
    let mut numbers = Vec::new();
    let mut number = 0;
    let mut shift = 0;
    for byte in rest {
        number |= u64::from(byte & 0x7f).checked_shl(shift)?;
        shift += 7;
        if byte & 0x80 == 0 {
            numbers.push(std::mem::take(&mut number));
            shift = 0;
        }
    }
    let (pairs, []) = numbers.as_chunks::<2>() else { return None };
    let last = pairs.iter().map(|[term, count]| u128::from(*term) << 64 | u128::from(*count)).collect();
    let feed = u64::from_be_bytes(*feed);
    let unix_ms = u64::from_be_bytes(*unix_ms);
    (shift == 0).then_some(FeedPosition { feed, unix_ms, last })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn positions_read_back() {
        let last = vec![0, 1 << 64, 5 << 64 | 127, u128::from(u64::MAX), u128::MAX, 300 << 64 | 128];
        for last in [last, Vec::new()] {
            let position = FeedPosition { feed: 300, unix_ms: 1_800_000_000_000, last };
            assert_eq!(read_position(&write_position(&position)), Some(position));
        }
        // Too short, half a pair, half a number.
        let wrong = [&[0; 15][..], &[0; 17], &[&[0; 17][..], &[0x80]].concat()];
        for wrong in wrong.map(|bytes| URL_SAFE_NO_PAD.encode(bytes)).into_iter().chain(["x".to_owned()]) {
            assert_eq!(read_position(&wrong), None, "{wrong}");
        }
    }
}
