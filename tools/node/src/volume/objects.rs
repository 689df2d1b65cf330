//! Converts an object version on MinIO's drives to the engine's types.

use buckets_client::sigv4::escape;
use buckets_engine::api::{
    ObjectHeaders, ObjectLock, RemoteObject, Retention, RetentionMode, STORAGE_CLASS, TAGGING,
};
use buckets_minio_drives::{Object, Version};
use buckets_text::date::parse_rfc3339;
use percent_encoding::percent_decode_str;

/// The headers that are copied from MinIO's object unchanged, in addition to its user metadata.
const PLAIN_HEADERS: [&str; 6] = [
    "cache-control",
    "content-disposition",
    "content-language",
    "content-type",
    "expires",
    "x-amz-website-redirect-location",
];

/// When a version was written.
pub fn unix_ms(version: &Version) -> u64 {
    u64::try_from(version.modified_unix_ns / 1_000_000).unwrap_or(0)
}

/// Whether an object that has the same version id as a MinIO original is the copy of that original. The
/// modification times only matter for the id `null`, the only id that can be reused for another object.
pub fn is_copy_at(id: &str, original_unix_ms: u64, found_unix_ms: u64) -> bool {
    id != "null" || found_unix_ms == original_unix_ms
}

/// Returns the fields of a version that appear in a listing.
pub(super) fn listed(version: &Version) -> RemoteObject {
    let mut listed = RemoteObject { modified_unix_ms: unix_ms(version), ..RemoteObject::default() };
    if let Some(object) = &version.object {
        let class =
            object.headers.get(STORAGE_CLASS).filter(|class| !matches!(class.as_str(), "" | "STANDARD"));
        listed.headers.extend(class.map(|class| (STORAGE_CLASS.to_owned(), class.clone())));
        listed.size = object.bytes();
        listed.token.clone_from(&object.etag);
    }
    listed
}

/// Returns the full description of a version, without its body.
pub(super) fn described(version: &Version, object: &Object) -> Result<RemoteObject, String> {
    let mut described = RemoteObject {
        version: Some(version.id.clone()),
        lock: lock_of(object)?,
        is_encrypted: object.headers.contains_key("x-amz-server-side-encryption"),
        kms_key_id: object.headers.get("x-amz-server-side-encryption-aws-kms-key-id").cloned(),
        part_sizes: object.parts.clone(),
        ..listed(version)
    };
    described.headers.extend(headers_of(object));
    described.headers.extend(tags_of(object).map(|tags| (TAGGING.to_owned(), tags)));
    Ok(described)
}

/// The metadata that clients cannot change without writing a new version.
pub fn headers_of(object: &Object) -> ObjectHeaders {
    let mut headers = ObjectHeaders::new();
    for (name, value) in &object.headers {
        // Form uploads may have stored line breaks, which would corrupt the headers of a response.
        let mut value = value.replace(['\r', '\n'], " ");
        let is_kept = if name == "content-encoding" {
            // `aws-chunked` only describes how the upload was transferred, so it is removed.
            value = value.split(',').filter(|one| one.trim() != "aws-chunked").collect::<Vec<_>>().join(",");
            !value.is_empty()
        } else {
            name.starts_with("x-amz-meta-") || PLAIN_HEADERS.contains(&name.as_str()) && !value.is_empty()
        };
        headers.extend(is_kept.then(|| (name.clone(), value)));
    }
    headers
}

/// Returns the object's tags, sorted and uniformly escaped. MinIO stores tags exactly as the client wrote
/// them.
fn tags_of(object: &Object) -> Option<String> {
    let text = |text: &str| escape(&percent_decode_str(&text.replace('+', " ")).decode_utf8_lossy());
    let stored = object.headers.get(TAGGING)?.split('&').filter(|tag| !tag.is_empty());
    let mut pairs: Vec<_> = stored.map(|tag| tag.split_once('=').unwrap_or((tag, ""))).collect();
    pairs.sort_unstable();
    let tags: Vec<_> =
        pairs.into_iter().map(|(name, value)| format!("{}={}", text(name), text(value))).collect();
    (!tags.is_empty()).then(|| tags.join("&"))
}

fn lock_of(object: &Object) -> Result<ObjectLock, String> {
    // MinIO removes a retention by setting its headers to empty strings, so an empty value counts as absent.
    let field = |name: &str| {
        object.headers.get(&format!("x-amz-object-lock-{name}")).filter(|value| !value.is_empty())
    };
    let legal_hold = field("legal-hold").map(|hold| hold.eq_ignore_ascii_case("ON"));
    let Some((mode, until)) = field("mode").zip(field("retain-until-date")) else {
        return Ok(ObjectLock { retention: None, legal_hold });
    };
    let until = parse_rfc3339(until).ok_or("the end of its retention cannot be read")?;
    let until_unix_ms = u64::try_from(until).unwrap_or(0);
    let mode = if mode.eq_ignore_ascii_case("GOVERNANCE") {
        RetentionMode::Governance
    } else {
        RetentionMode::Compliance
    };
    Ok(ObjectLock { retention: Some(Retention { mode, until_unix_ms }), legal_hold })
}
