//! Reads the answers to ListObjects, ListObjectsV2 and ListObjectVersions.
//!
//! What must hold: a document that is cut short, or is no listing, is an error and never an empty bucket.

use buckets_s3_core::protocol::s3::xml::reader::referenced_character;
use percent_encoding::percent_decode_str;
use quick_xml::Reader;
use quick_xml::events::Event;
use std::collections::BTreeMap;

/// An object, a version or a delete marker.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Entry {
    pub key: String,
    /// Empty in a listing without versions.
    pub version_id: String,
    pub is_latest: bool,
    pub last_modified: String,
    /// `None` only for a delete marker.
    pub size: Option<u64>,
    /// Without quotes; empty for a delete marker.
    pub etag: String,
    /// Only objects that `bucketsctl migrate` has copied have this field, in a listing with metadata.
    pub migrated_from: Option<String>,
    /// `None` for `STANDARD`.
    pub storage_class: Option<String>,
}

/// Where a page begins. What the server does not use is empty.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Marker {
    /// After this key and version.
    pub key: String,
    pub version_id: String,
    /// Instead of these, in a listing without versions.
    pub token: String,
}

impl Marker {
    /// The query parameters that ask for the page. `has_versions`: whether the request is ListObjectVersions.
    pub fn query(&self, has_versions: bool) -> Vec<(&'static str, &str)> {
        let all = [
            (if has_versions { "key-marker" } else { "marker" }, self.key.as_str()),
            ("version-id-marker", self.version_id.as_str()),
            ("continuation-token", self.token.as_str()),
        ];
        all.into_iter().filter(|(_, value)| !value.is_empty()).collect()
    }
}

/// One answer, in the server's order: usually by key, and the versions of a key with the newest first.
#[derive(Debug)]
#[non_exhaustive]
pub struct Page {
    pub entries: Vec<Entry>,
    /// The common prefixes of a listing with a delimiter.
    pub folders: Vec<String>,
    /// `None` for the last page.
    pub next: Option<Marker>,
}

impl Page {
    /// Reads the page that was requested with the marker `after`. An error says what is wrong with the document.
    pub fn read_after(document: &[u8], after: Option<&Marker>) -> Result<Page, String> {
        let page = Page::read(document)?;
        if after.is_some() && page.next.as_ref() == after {
            return Err("the list goes on with the same page".to_owned());
        }
        Ok(page)
    }

    fn read(document: &[u8]) -> Result<Page, String> {
        let (mut fields, Page { mut entries, folders, .. }) = read_elements(document)?;
        // Not every server encodes keys.
        let is_encoded = fields.get("EncodingType").is_some_and(|encoding| !encoding.trim().is_empty());
        let decode = |key: &str| {
            if !is_encoded {
                return key.to_owned();
            }
            // AWS and MinIO write a space as `+`.
            percent_decode_str(&key.replace('+', " ")).decode_utf8_lossy().into_owned()
        };
        entries.iter_mut().for_each(|version| version.key = decode(&version.key));
        let folders = folders.iter().map(|folder| decode(folder)).collect();
        let mut field = |name: &str| fields.remove(name).filter(|value| !value.is_empty());
        if !field("IsTruncated").is_some_and(|value| is_true(&value)) {
            return Ok(Page { entries, folders, next: None });
        }
        let mut next = Marker::default();
        match (field("NextContinuationToken"), field("NextKeyMarker").or_else(|| field("NextMarker"))) {
            (Some(token), _) => next.token = token,
            (None, Some(key)) => {
                (next.key, next.version_id) =
                    (decode(&key), field("NextVersionIdMarker").unwrap_or_default());
            }
            // A server without ListObjectsV2 answers as to ListObjects.
            (None, None) => match entries.last().filter(|last| last.version_id.is_empty()) {
                Some(last) if field("KeyCount").is_none() => next.key.clone_from(&last.key),
                _ => return Err("the list goes on, but does not say where".to_owned()),
            },
        }
        Ok(Page { entries, folders, next: Some(next) })
    }
}

fn is_true(text: &str) -> bool {
    text.trim().eq_ignore_ascii_case("true")
}

/// The texts of the elements below the root, and the entries. Keys and tokens keep the spaces at their ends.
fn read_elements(document: &[u8]) -> Result<(BTreeMap<String, String>, Page), String> {
    let mut reader = Reader::from_reader(document);
    reader.config_mut().expand_empty_elements = true;
    let mut fields = BTreeMap::new();
    let mut entries = Vec::new();
    let mut version = Entry::default();
    let mut open = Vec::new();
    let mut text = String::new();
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
                    [] => return Ok((fields, Page { entries, folders, next: None })),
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
                    ["Version" | "Contents"] => entries.push(std::mem::take(&mut version)),
                    // MinIO lists a size for it.
                    ["DeleteMarker"] => {
                        entries.push(Entry {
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
            .entries
            .iter()
            .map(|one| (one.key.as_str(), one.version_id.as_str(), one.is_latest, one.size))
            .collect();
        assert_eq!(
            found,
            [("a b", "3", true, None), ("a b", "2", false, Some(7)), ("a b", "null", false, Some(0))]
        );
        let empty = Page::read(b"<ListVersionsResult/>").unwrap();
        assert!(empty.entries.is_empty() && empty.next.is_none());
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
        let Page { entries, next: marker, .. } = page("<EncodingType>url</EncodingType>", next).unwrap();
        assert_eq!(marker, Some(Marker { token: "t+1".to_owned(), ..Marker::default() }));
        let Entry { key, etag, size, migrated_from, .. } = &entries[0];
        assert_eq!((key.as_str(), etag.as_str(), *size), ("a b+c", "e", Some(7)));
        assert_eq!(migrated_from.as_deref(), Some("s"));
        assert_eq!(page("", next).unwrap().entries[0].key, "a+b%2Bc");
        assert!(page("", "").is_err());
    }

    #[test]
    fn a_page_of_the_older_listing_goes_on_after_its_last_key() {
        let document = b"<ListBucketResult><Marker/><IsTruncated>true</IsTruncated>\
            <Contents><Key> a&amp;b </Key><Size>1</Size></Contents></ListBucketResult>";
        let Page { entries, next, .. } = Page::read(document).unwrap();
        assert_eq!((entries[0].key.as_str(), next.unwrap().key.as_str()), (" a&b ", " a&b "));
    }

    #[test]
    fn a_marker_becomes_the_parameters_of_its_kind_of_listing() {
        let after_key = Marker { key: "k".to_owned(), ..Marker::default() };
        assert_eq!(after_key.query(false), [("marker", "k")]);
        let after_version = Marker { version_id: "v".to_owned(), ..after_key };
        assert_eq!(after_version.query(true), [("key-marker", "k"), ("version-id-marker", "v")]);
        let with_token = Marker { token: "t".to_owned(), ..Marker::default() };
        assert_eq!(with_token.query(false), [("continuation-token", "t")]);
    }

    #[test]
    fn a_page_that_leads_to_itself_is_an_error() {
        let document = b"<ListBucketResult><IsTruncated>true</IsTruncated>\
            <NextContinuationToken>t</NextContinuationToken></ListBucketResult>";
        let first = Page::read_after(document, None).unwrap();
        assert!(Page::read_after(document, first.next.as_ref()).is_err());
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
