//! Parses `.minio.sys/buckets/BUCKET/KEY/fs.json`, in which MinIO's FS mode stores the metadata of an object.
//!
//! ```text
//! {"version": "1.0.2",
//!  "meta": {"etag": "...", "content-type": "...", "X-Minio-Internal-compression": "..."},
//!  "parts": [{"number": 1, "size": 5242880, "actualSize": 5242880}]}
//! ```
//!
//! Only an object that was uploaded in parts has `parts`. Its file is the stored parts, one after the other.

use crate::xl_meta::{Part, Record};
use serde_json::Value;

/// Returns the headers and MinIO's own fields, and the parts. Returns `None` if the file is damaged.
pub(crate) fn parse(file: &[u8]) -> Option<(Record, Vec<Part>)> {
    // MinIO writes the bytes of a header as it got them. Some clients send Latin-1.
    let text =
        String::from_utf8(file.to_vec()).unwrap_or_else(|_| file.iter().copied().map(char::from).collect());
    let json: Value = serde_json::from_str(&text).ok()?;
    json["version"].as_str().filter(|version| version.starts_with("1."))?;
    let mut record = Record::default();
    for (name, value) in json["meta"].as_object().into_iter().flatten() {
        let name = name.to_ascii_lowercase();
        let value = value.as_str()?.to_owned();
        if let Some(name) = name.strip_prefix("x-minio-internal-") {
            record.internal.insert(name.to_owned(), value.into_bytes());
        } else {
            // The format 1.0.0 calls the ETag `md5Sum`.
            record.headers.insert(if name == "md5sum" { "etag".to_owned() } else { name }, value);
        }
    }
    let part = |part: &Value| {
        Some(Part {
            number: part["number"].as_u64()?.try_into().ok()?,
            stored_bytes: part["size"].as_u64()?,
            uploaded_bytes: part["actualSize"].as_u64(),
        })
    };
    let parts = json["parts"].as_array().into_iter().flatten().map(part).collect::<Option<_>>()?;
    Some((record, parts))
}
