//! The objects of a bucket with their versions, page by page.

use buckets_client::sigv4::escape_path;
use buckets_client::{AdminClient, AdminClientError};
use buckets_s3::referenced_character;
use percent_encoding::percent_decode_str;
use quick_xml::Reader;
use quick_xml::events::Event;
use serde::Serialize;
use std::collections::BTreeMap;

/// A version or a delete marker, as ListObjectVersions shows it, or an object as ListObjectsV2 does.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Version {
    #[serde(skip_serializing)]
    pub(super) key: String,
    /// Empty in a listing without versions.
    pub(super) version_id: String,
    pub(super) is_latest: bool,
    pub(super) last_modified: String,
    /// None of a delete marker.
    pub(super) size: Option<u64>,
    /// Without quotes; empty for a delete marker.
    #[serde(skip_serializing)]
    pub(super) etag: String,
    /// Only objects that `bucketsctl migrate` has copied have it, in a listing with metadata.
    #[serde(skip_serializing)]
    pub(super) migrated_from: Option<String>,
    /// `None` for `STANDARD`.
    #[serde(skip_serializing)]
    pub(super) storage_class: Option<String>,
}

/// What is listed.
#[derive(Clone, Copy, Default)]
pub(super) struct Listing<'a> {
    pub(super) bucket: &'a str,
    /// The beginning of all keys.
    pub(super) prefix: &'a str,
    /// Only keys that have no `/` after the prefix.
    pub(super) is_shallow: bool,
    /// With all versions and delete markers. Not every server can list them.
    pub(super) has_versions: bool,
    /// With metadata, which only Buckets and MinIO list.
    pub(super) has_metadata: bool,
}

/// Where a page begins. What the server does not use is empty.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Marker {
    /// After this key and version.
    pub(super) key: String,
    pub(super) version_id: String,
    /// Instead of these, in a listing without versions.
    pub(super) token: String,
}

/// Some versions, as the server lists them: usually in the order of their keys, those of a key with the newest first.
pub(super) struct Page {
    pub(super) versions: Vec<Version>,
    /// The common prefixes of a shallow listing.
    pub(super) folders: Vec<String>,
    /// `None` for the last page.
    pub(super) next: Option<Marker>,
}

impl Page {
    /// `after`: the marker from the page before.
    pub(super) fn fetch(
        client: &AdminClient,
        listing: &Listing<'_>,
        after: Option<&Marker>,
    ) -> Result<Page, AdminClientError> {
        let Listing { bucket, prefix, is_shallow, has_versions, has_metadata } = *listing;
        let mut query = vec![("encoding-type", "url"), ("prefix", prefix)];
        query.push(if has_versions { ("versions", "") } else { ("list-type", "2") });
        query.extend(is_shallow.then_some(("delimiter", "/")));
        query.extend(has_metadata.then_some(("metadata", "true")));
        if let Some(Marker { key, version_id, token }) = after {
            let marker = if has_versions { "key-marker" } else { "marker" };
            let all =
                [(marker, key.as_str()), ("version-id-marker", version_id), ("continuation-token", token)];
            query.extend(all.into_iter().filter(|(_, value)| !value.is_empty()));
        }
        let document = client.send("GET", &escape_path(&format!("/{bucket}")), &query, b"")?;
        match Page::read(&document).map_err(|what| client.answer(what))? {
            page if after.is_some() && page.next.as_ref() == after => {
                Err(client.answer("the list goes on with the same page".to_owned()))
            }
            page => Ok(page),
        }
    }

    /// Errors say what is wrong with the document.
    fn read(document: &[u8]) -> Result<Page, String> {
        let (mut fields, Page { mut versions, folders, .. }) = read_elements(document)?;
        // Not every server encodes keys.
        let is_encoded = fields.get("EncodingType").is_some_and(|encoding| !encoding.trim().is_empty());
        let decode = |key: &str| match is_encoded {
            // AWS and MinIO write a space as `+`.
            true => percent_decode_str(&key.replace('+', " ")).decode_utf8_lossy().into_owned(),
            false => key.to_owned(),
        };
        versions.iter_mut().for_each(|version| version.key = decode(&version.key));
        let folders = folders.iter().map(|folder| decode(folder)).collect();
        let mut field = |name: &str| fields.remove(name).filter(|value| !value.is_empty());
        if !field("IsTruncated").is_some_and(|value| is_true(&value)) {
            return Ok(Page { versions, folders, next: None });
        }
        let mut next = Marker::default();
        match (field("NextContinuationToken"), field("NextKeyMarker").or_else(|| field("NextMarker"))) {
            (Some(token), _) => next.token = token,
            (None, Some(key)) => {
                (next.key, next.version_id) =
                    (decode(&key), field("NextVersionIdMarker").unwrap_or_default());
            }
            // A server without ListObjectsV2 answers as to ListObjects.
            (None, None) => match versions.last().filter(|last| last.version_id.is_empty()) {
                Some(last) if field("KeyCount").is_none() => next.key.clone_from(&last.key),
                _ => return Err("the list goes on, but does not say where".to_owned()),
            },
        }
        Ok(Page { versions, folders, next: Some(next) })
    }
}

fn is_true(text: &str) -> bool {
    text.trim().eq_ignore_ascii_case("true")
}

/// The texts of the elements below the root, and the entries. Keys and tokens keep the spaces at their ends.
fn read_elements(document: &[u8]) -> Result<(BTreeMap<String, String>, Page), String> {
    let mut reader = Reader::from_reader(document);
    reader.config_mut().expand_empty_elements = true;
    let (mut fields, mut versions, mut version) = (BTreeMap::new(), Vec::new(), Version::default());
    let (mut open, mut text) = (Vec::new(), String::new());
    let mut folders = Vec::new();
    let mut has_generations = false;
    loop {
        match reader.read_event().map_err(|error| error.to_string())? {
            Event::Start(start) => {
                open.push(String::from_utf8_lossy(start.local_name().as_ref()).into_owned());
                text.clear();
                // An error with status 200, or the page of a proxy, is no empty bucket.
                if !open[0].starts_with("List") || open[0] == "ListAllMyBucketsResult" {
                    return Err(format!("it is no list of objects, but <{}>", open[0]));
                }
            }
            Event::Text(part) => text.push_str(&part.decode().map_err(|error| error.to_string())?),
            Event::GeneralRef(name) => {
                text.push(referenced_character(&name).ok_or("it has an unknown entity")?)
            }
            Event::CData(part) => text.push_str(&String::from_utf8_lossy(&part)),
            Event::End(_) => {
                let text = std::mem::take(&mut text);
                match open.iter().skip(1).map(String::as_str).collect::<Vec<_>>()[..] {
                    [] => return Ok((fields, Page { versions, folders, next: None })),
                    ["CommonPrefixes", "Prefix"] => folders.push(text),
                    ["Version" | "Contents"] if version.size.is_none() => {
                        return Err(format!("it lists no size for {:?}", version.key));
                    }
                    // Without an ID, each old version would be read as the current one.
                    ["Version"] if has_generations && version.version_id.is_empty() && !version.is_latest => {
                        return Err(format!(
                            "it lists old generations of {:?} without version IDs, so they cannot be read",
                            version.key
                        ));
                    }
                    ["Version", "Generation"] => has_generations = true,
                    ["Version" | "Contents"] => versions.push(std::mem::take(&mut version)),
                    // MinIO lists a size for it.
                    ["DeleteMarker"] => {
                        versions.push(Version {
                            size: None,
                            etag: String::new(),
                            ..std::mem::take(&mut version)
                        });
                    }
                    [field] => drop(fields.insert(field.to_owned(), text)),
                    [_, "Key"] => version.key = text,
                    [_, "VersionId"] => text.trim().clone_into(&mut version.version_id),
                    [_, "IsLatest"] => version.is_latest = is_true(&text),
                    [_, "LastModified"] => text.trim().clone_into(&mut version.last_modified),
                    [_, "Size"] => version.size = text.trim().parse().ok(),
                    [_, "ETag"] => text.trim().trim_matches('"').clone_into(&mut version.etag),
                    [_, "StorageClass"] if !matches!(text.trim(), "" | "STANDARD") => {
                        version.storage_class = Some(text.trim().to_owned())
                    }
                    [_, "UserMetadata", "x-buckets-migrated-from"] => version.migrated_from = Some(text),
                    _ => {}
                }
                open.pop();
            }
            Event::Eof => return Err("it is no complete list of objects".to_owned()),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_generations_of_google_are_not_taken_for_the_current_one() {
        for is_latest in [true, false] {
            let version = format!("<Key>a</Key><Generation>1</Generation><IsLatest>{is_latest}</IsLatest>");
            let document =
                format!("<ListBucketResult><Version>{version}<Size>1</Size></Version></ListBucketResult>");
            assert_eq!(Page::read(document.as_bytes()).is_ok(), is_latest);
        }
    }

    #[test]
    fn a_page_of_versions_is_parsed_in_order() {
        let entry = |element: &str, id: &str, size: &str| {
            format!(
                "<{element}><Key>a%20b</Key><VersionId>{id}</VersionId><IsLatest>{}</IsLatest>\
                 <LastModified>2026-12-17T18:00:00.000Z</LastModified>{size}\
                 <Owner><ID>o</ID></Owner></{element}>",
                id == "3"
            )
        };
        let document = format!(
            "<?xml version=\"1.0\"?><ListVersionsResult xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\"><Name>b</Name>\
             <NextKeyMarker>a%20b</NextKeyMarker><NextVersionIdMarker>null</NextVersionIdMarker>\
             <MaxKeys>1000</MaxKeys><EncodingType>url</EncodingType><IsTruncated>true</IsTruncated>{}{}{}</ListVersionsResult>",
            entry("DeleteMarker", "3", "<Size>0</Size>"),
            entry("Version", "2", "<Size>7</Size>"),
            entry("Version", "null", "<Size>0</Size>")
        );
        let page = Page::read(document.as_bytes()).unwrap();
        assert_eq!(
            page.next,
            Some(Marker { key: "a b".to_owned(), version_id: "null".to_owned(), token: String::new() })
        );
        let found: Vec<_> = page
            .versions
            .iter()
            .map(|one| (one.key.as_str(), one.version_id.as_str(), one.is_latest, one.size))
            .collect();
        assert_eq!(
            found,
            [("a b", "3", true, None), ("a b", "2", false, Some(7)), ("a b", "null", false, Some(0))]
        );
        let empty = Page::read(b"<ListVersionsResult/>").unwrap();
        assert!(empty.versions.is_empty() && empty.next.is_none());
        assert!(Page::read(b"no XML").is_err());
    }

    #[test]
    fn a_page_of_objects_has_a_token_and_keys_as_the_server_writes_them() {
        let page = |encoding: &str, next: &str| {
            let document = format!(
                "<ListBucketResult><KeyCount>1</KeyCount>{encoding}<IsTruncated>true</IsTruncated>{next}<Contents>\
                 <Key>a+b%2Bc</Key><LastModified>2026-12-17T18:00:00.000Z</LastModified><ETag>&quot;e&quot;</ETag><Size>7</Size>\
                 <UserMetadata><X-Amz-Meta-A>1</X-Amz-Meta-A><x-buckets-migrated-from>s</x-buckets-migrated-from></UserMetadata>\
                 </Contents></ListBucketResult>"
            );
            Page::read(document.as_bytes())
        };
        let next = "<NextContinuationToken>t+1</NextContinuationToken>";
        let Page { versions, next: marker, .. } = page("<EncodingType>url</EncodingType>", next).unwrap();
        assert_eq!(marker, Some(Marker { token: "t+1".to_owned(), ..Marker::default() }));
        let Version { key, etag, size, migrated_from, .. } = &versions[0];
        assert_eq!((key.as_str(), etag.as_str(), *size), ("a b+c", "e", Some(7)));
        assert_eq!(migrated_from.as_deref(), Some("s"));
        assert_eq!(page("", next).unwrap().versions[0].key, "a+b%2Bc");
        assert!(page("", "").is_err());
    }

    #[test]
    fn a_page_of_the_older_listing_goes_on_after_its_last_key() {
        let document = b"<ListBucketResult><Marker/><IsTruncated>true</IsTruncated>\
            <Contents><Key> a&amp;b </Key><Size>1</Size></Contents></ListBucketResult>";
        let Page { versions, next, .. } = Page::read(document).unwrap();
        assert_eq!((versions[0].key.as_str(), next.unwrap().key.as_str()), (" a&b ", " a&b "));
    }

    #[test]
    fn only_a_listing_shows_an_empty_bucket() {
        for document in
            ["", "<Error><Code>InternalError</Code></Error>", "<html/>", "<ListBucketResult><Name>b</Name>"]
        {
            assert!(Page::read(document.as_bytes()).is_err(), "{document}");
        }
    }
}
