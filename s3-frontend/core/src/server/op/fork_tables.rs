//! Keeps programs from opening an Iceberg table through a fork of the table's bucket.
//!
//! A table's metadata file names the table's other files with absolute paths, which a fork does not change. A
//! program that loads the file from a fork therefore writes to the source bucket, and a purge deletes the
//! source's files. Every catalog must read the metadata file first, so the fork refuses that read.

use crate::protocol::s3::error::{Code, S3Result};
use crate::protocol::s3::tags::Tags;
use crate::server::call::Call;
use buckets_engine::api::{BucketDocument, ObjectError, ObjectInfo};

/// The bucket tag that allows the read. Its value is the name of the fork's source.
const SHARING_TAG: &str = "shares-tables-with";

/// Returns whether `key` is named like the metadata file of an Iceberg table or view.
pub(super) fn is_metadata_file(key: &str) -> bool {
    let Some(path) = key.strip_suffix(".gz").unwrap_or(key).strip_suffix(".metadata.json") else {
        return false;
    };
    let mut segments = path.strip_suffix(".gz").unwrap_or(path).rsplit('/');
    let name = segments.next().unwrap_or_default();
    // With the property `write.metadata.path`, the folder can have any name. Catalogs then still begin the
    // file's name with a number of five or more digits.
    let is_numbered = name
        .split_once('-')
        .is_some_and(|(number, _)| number.len() >= 5 && number.bytes().all(|byte| byte.is_ascii_digit()));
    // Other programs describe a document in a file such as `report.pdf.metadata.json`.
    !name.contains('.') && (is_numbered || segments.next() == Some("metadata"))
}

/// Fails if the requested metadata file, which is `found`, is in a fork and still has the content that it has
/// in the fork's source.
pub(super) async fn check_read(call: &Call<'_>, found: &ObjectInfo) -> S3Result<()> {
    let fork = call.allowed_bucket()?;
    let Some((source, snapshot)) = call.store.source_of(&fork.info) else { return Ok(()) };
    let forked = call.store.only(source.id).at(Some(snapshot.epoch));
    match forked.head(&source.name, call.key(), None).await {
        Ok(original) if original.etag == found.etag => {}
        Ok(_) | Err(ObjectError::NoSuchKey) => return Ok(()),
        Err(error) => return Err(error.into()),
    }
    let tags = call.store.only(fork.info.id).document(&fork.info.name, BucketDocument::Tagging).await?;
    let tags = Tags::from_stored(&String::from_utf8_lossy(&tags.unwrap_or_default()));
    if tags.get(SHARING_TAG) == Some(source.name.as_str()) {
        return Ok(());
    }
    // Only the fork's account may learn the name of the source.
    let source = if call.is_of_owner(&fork.info) { source.name.as_str() } else { "SOURCE" };
    Err(Code::InvalidRequest.with_message(format!(
        "This bucket is a fork, and this Iceberg metadata file still names the table's files in the bucket {source}. A write or a \
         purge would change or destroy the table there. Replace the file with one that names the fork, or accept that risk by \
         giving the fork the bucket tag {SHARING_TAG}={source}."
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_names_that_iceberg_uses_are_metadata_files() {
        for (key, expected) in [
            ("sales/orders/metadata/00001-6f1c2a.metadata.json", true),
            ("orders/metadata/v3.metadata.json", true),
            ("metadata/6f1c2a.gz.metadata.json", true),
            ("orders/metadata/v3.metadata.json.gz", true),
            ("elsewhere/00012-6f1c2a.metadata.json", true),
            ("orders/metadata/snap-1.avro", false),
            ("orders/metadata/metadata.json", false),
            ("metadata/report.pdf.metadata.json", false),
            ("reports/2026-01.metadata.json", false),
        ] {
            assert_eq!(is_metadata_file(key), expected, "{key}");
        }
    }
}
