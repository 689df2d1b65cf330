//! Parses the responses to ListBuckets, ListObjects, ListObjectsV2 and ListObjectVersions.
//!
//! What must hold:
//! - A truncated document, or a document that is not a listing, is an error and is never mistaken for an
//!   empty bucket.
//! - The next page skips no key, whether or not the server has URL-encoded its marker.

use crate::xml::{DEPTH_MAX, Element, referenced_character};
use percent_encoding::percent_decode_str;
use quick_xml::Reader;
use quick_xml::events::Event;
use std::collections::BTreeMap;

/// The element that an [`Entry`] was read from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum EntryKind {
    /// `Contents`, in a listing without versions.
    #[default]
    Object,
    Version,
    DeleteMarker,
}

/// An object, a version or a delete marker.
#[derive(Debug, Default)]
pub struct Entry {
    pub key: String,
    /// The version id. Empty in a listing without versions.
    pub version_id: String,
    pub is_latest: bool,
    pub last_modified: String,
    /// The size in bytes. In a `Page`, it is `None` only for a delete marker.
    pub size: Option<u64>,
    /// The ETag, without quotes. Empty for a delete marker.
    pub etag: String,
    /// The value of `x-buckets-migrated-from`. Present only for objects that `bucketsctl migrate` has copied,
    /// and only in a listing with metadata.
    pub migrated_from: Option<String>,
    /// The storage class, or `None` if the server lists `STANDARD` or no class.
    pub storage_class: Option<String>,
    pub kind: EntryKind,
    /// Whether the server reports that this version is not the latest. If the server omits `IsLatest`, both
    /// this field and `is_latest` are false.
    pub is_noncurrent: bool,
    /// The generation, which Google lists instead of a version ID.
    pub generation: Option<String>,
    pub checksum_algorithm: Option<String>,
    pub checksum_type: Option<String>,
    /// The names and values of the object's headers, in a listing with metadata.
    pub user_metadata: Vec<(String, String)>,
    /// The object's tags, encoded as a query string, in a listing with metadata.
    pub user_tags: Option<String>,
    /// Whether the entry has the element `Internal`, which MinIO lists with the metadata since May 2023.
    pub has_internal: bool,
}

/// The position at which a page of a listing begins. Fields that the server does not use are empty.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Marker {
    /// The page begins after this key and `version_id`.
    pub key: String,
    pub version_id: String,
    /// The continuation token, which replaces `key` and `version_id` in ListObjectsV2.
    pub token: String,
}

impl Marker {
    /// Returns the query parameters that request the page at this marker. `has_versions` is true for
    /// ListObjectVersions.
    pub fn query(&self, has_versions: bool) -> Vec<(&'static str, &str)> {
        let all = [
            (if has_versions { "key-marker" } else { "marker" }, self.key.as_str()),
            ("version-id-marker", self.version_id.as_str()),
            ("continuation-token", self.token.as_str()),
        ];
        all.into_iter().filter(|(_, value)| !value.is_empty()).collect()
    }
}

/// One page of a listing, in the server's order. That is usually by key, with the newest version of each key
/// first.
#[derive(Debug)]
pub struct Page {
    pub entries: Vec<Entry>,
    /// The common prefixes of a listing with a delimiter.
    pub folders: Vec<String>,
    /// Where the next page begins, or `None` if this is the last page.
    pub next: Option<Marker>,
}

impl Page {
    /// Parses the page that was requested with the marker `after`. Fails if the document is not a valid page,
    /// or if its next marker is `after` again, which would make the listing loop forever.
    pub fn read_after(document: &[u8], after: Option<&Marker>) -> Result<Page, String> {
        let page = Page::read(document)?;
        if after.is_some() && page.next.as_ref() == after {
            return Err("the list goes on with the same page".to_owned());
        }
        Ok(page)
    }

    fn read(document: &[u8]) -> Result<Page, String> {
        let listing = Listing::read(document)?;
        for entry in &listing.entries {
            if entry.kind != EntryKind::DeleteMarker && entry.size.is_none() {
                return Err(format!("it lists no size for {:?}", entry.key));
            }
            // Reject a listing in which an old version has a generation but no version ID. A read without a
            // version ID would return the current version instead.
            let lacks_id = entry.kind == EntryKind::Version && entry.version_id.is_empty();
            if lacks_id && entry.generation.is_some() && !entry.is_latest {
                return Err(format!(
                    "it lists old generations of {:?} without version IDs, so they cannot be read",
                    entry.key
                ));
            }
        }
        if listing.is_truncated && listing.next.is_none() {
            return Err("the listing is truncated, but does not say where it continues".to_owned());
        }
        Ok(Page { entries: listing.entries, folders: listing.folders, next: listing.next })
    }
}

/// A parsed listing, with its keys decoded. Most clients should use [`Page`], which also rejects a listing
/// that omits an object's size or the marker of the next page.
#[derive(Debug, Default)]
pub struct Listing {
    /// The name of the root element, such as `ListVersionsResult`.
    pub root: String,
    pub entries: Vec<Entry>,
    /// The common prefixes of a listing with a delimiter.
    pub folders: Vec<String>,
    pub is_truncated: bool,
    /// Where the next page begins. `None` if the listing is not truncated, or if neither a marker from the
    /// server nor the last key determines the next page.
    pub next: Option<Marker>,
    /// Whether some key is not UTF-8. Such a key appears here with replacement characters, so it does not
    /// identify an object.
    pub has_invalid_key: bool,
}

impl Listing {
    /// Parses a listing. The error describes what is wrong with the document.
    pub fn read(document: &[u8]) -> Result<Listing, String> {
        let (mut fields, mut listing) = read_elements(document)?;
        let mut field = |name: &str| fields.remove(name).filter(|value| !value.is_empty());
        listing.is_truncated = field("IsTruncated").is_some_and(|value| is_true(&value));
        let mut next_key = field("NextKeyMarker").or_else(|| field("NextMarker"));
        // Not every server URL-encodes keys, so decode them only if the response declares an encoding.
        if field("EncodingType").is_some_and(|encoding| !encoding.trim().is_empty()) {
            let keys = listing.entries.iter_mut().map(|entry| &mut entry.key);
            for key in keys.chain(&mut listing.folders) {
                let bytes = url_decoded(key);
                listing.has_invalid_key |= str::from_utf8(&bytes).is_err();
                *key = String::from_utf8_lossy(&bytes).into_owned();
            }
            next_key = next_key.map(|sent| listing.key_of_marker(sent));
        }
        if !listing.is_truncated {
            return Ok(listing);
        }
        if let Some(token) = field("NextContinuationToken") {
            listing.next = Some(Marker { token, ..Marker::default() });
        } else if let Some(key) = next_key {
            let version_id = field("NextVersionIdMarker").unwrap_or_default();
            listing.next = Some(Marker { key, version_id, ..Marker::default() });
        } else if field("KeyCount").is_none() {
            // A server without ListObjectsV2 responds as it would to ListObjects, where the next page starts
            // after the last key.
            let last = listing.entries.last().filter(|last| last.version_id.is_empty());
            listing.next = last.map(|last| Marker { key: last.key.clone(), ..Marker::default() });
        }
        Ok(listing)
    }

    /// Returns the key that the marker `sent` names, in a listing that declares an encoding. Older releases of
    /// Ceph encode the keys but not the marker, so the keys of the page decide whether to decode the marker.
    fn key_of_marker(&self, sent: String) -> String {
        let Ok(decoded) = String::from_utf8(url_decoded(&sent)) else { return sent };
        let listed = || self.entries.iter().map(|entry| &entry.key).chain(&self.folders);
        let readings = [&sent, &decoded];
        // A marker normally names the last key of the page.
        let named = listed().filter(|key| readings.contains(key)).max();
        // MinIO encodes its marker, and appends the state of its listing to the key.
        let of_minio = || decoded.contains("[minio_cache:").then_some(&decoded);
        // Of the readings that do not lead back into this page, the smaller one cannot skip a key.
        let smaller = || readings.into_iter().filter(|reading| listed().all(|key| key <= *reading)).min();
        named.or_else(of_minio).or_else(smaller).unwrap_or(&decoded).clone()
    }
}

/// Parses the response to ListBuckets into the name and the creation date of each bucket. Returns `None` if
/// the document is anything else.
pub fn buckets(document: &[u8]) -> Option<Vec<(String, Option<String>)>> {
    let root = Element::parse(document).filter(|root| root.name == "ListAllMyBucketsResult")?;
    let listed = root.children_named("Buckets").flat_map(|list| list.children_named("Bucket"));
    let text = |bucket: &Element, name| bucket.text_of(name).map(str::to_owned);
    Some(listed.filter_map(|bucket| Some((text(bucket, "Name")?, text(bucket, "CreationDate")))).collect())
}

fn url_decoded(text: &str) -> Vec<u8> {
    // AWS and MinIO write a space as `+`.
    percent_decode_str(&text.replace('+', " ")).collect()
}

fn is_true(text: &str) -> bool {
    text.trim().eq_ignore_ascii_case("true")
}

/// Returns the text of each direct child of the root element, and a listing with the entries and folders.
/// Leading and trailing spaces in keys and tokens are preserved.
fn read_elements(document: &[u8]) -> Result<(BTreeMap<String, String>, Listing), String> {
    let mut reader = Reader::from_reader(document);
    reader.config_mut().expand_empty_elements = true;
    let mut fields = BTreeMap::new();
    let mut listing = Listing::default();
    let mut entry = Entry::default();
    let mut open = Vec::new();
    let mut text = String::new();
    loop {
        match reader.read_event().map_err(|error| error.to_string())? {
            Event::Start(start) => {
                open.push(start.local_name().into_inner().to_owned());
                text.clear();
                // An error sent with status 200, or a proxy's HTML page, must not be mistaken for an empty
                // bucket.
                if !open[0].starts_with("List") || open[0] == "ListAllMyBucketsResult" {
                    return Err(format!("it is not a list of objects, but <{}>", open[0]));
                }
                if open.len() > DEPTH_MAX {
                    return Err("its elements are nested too deeply".to_owned());
                }
            }
            Event::Text(part) => text.push_str(&part),
            Event::GeneralRef(name) => {
                text.push(referenced_character(&name).ok_or("it has an unknown entity")?)
            }
            Event::CData(part) => text.push_str(&part),
            Event::End(_) => {
                let text = std::mem::take(&mut text);
                let mut add =
                    |entry: &mut Entry, kind| listing.entries.push(Entry { kind, ..std::mem::take(entry) });
                match open.iter().skip(1).map(String::as_str).collect::<Vec<_>>()[..] {
                    [] => {
                        listing.root = open.concat();
                        return Ok((fields, listing));
                    }
                    ["CommonPrefixes", "Prefix"] => listing.folders.push(text),
                    ["Contents"] => add(&mut entry, EntryKind::Object),
                    ["Version"] => add(&mut entry, EntryKind::Version),
                    ["DeleteMarker"] => {
                        // MinIO lists a size even for a delete marker, so discard it.
                        entry.size = None;
                        entry.etag.clear();
                        add(&mut entry, EntryKind::DeleteMarker);
                    }
                    [field] => drop(fields.insert(field.to_owned(), text)),
                    ["Contents" | "Version" | "DeleteMarker", field] => entry.set(field, text),
                    [_, "UserMetadata", name] => {
                        if name == "x-buckets-migrated-from" {
                            entry.migrated_from = Some(text.clone());
                        }
                        entry.user_metadata.push((name.to_owned(), text));
                    }
                    _ => {}
                }
                open.pop();
            }
            Event::Eof => return Err("it is not a complete list of objects".to_owned()),
            _ => {}
        }
    }
}

impl Entry {
    /// Stores the text of one XML element in the matching field of the entry.
    fn set(&mut self, element: &str, text: String) {
        let trimmed = text.trim();
        let unless_empty = || (!trimmed.is_empty()).then(|| trimmed.to_owned());
        match element {
            "Key" => self.key = text,
            "VersionId" => trimmed.clone_into(&mut self.version_id),
            "Generation" => self.generation = unless_empty(),
            "IsLatest" => {
                self.is_latest = is_true(trimmed);
                self.is_noncurrent = trimmed.eq_ignore_ascii_case("false");
            }
            "LastModified" => trimmed.clone_into(&mut self.last_modified),
            "Size" => self.size = trimmed.parse().ok(),
            "ETag" => trimmed.trim_matches('"').clone_into(&mut self.etag),
            "StorageClass" if trimmed != "STANDARD" => self.storage_class = unless_empty(),
            "ChecksumAlgorithm" if self.checksum_algorithm.is_none() => {
                self.checksum_algorithm = unless_empty()
            }
            "ChecksumType" => self.checksum_type = unless_empty(),
            "UserTags" => self.user_tags = unless_empty(),
            "Internal" => self.has_internal = true,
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
    fn a_marker_skips_no_key_whether_or_not_it_is_encoded() {
        for (keys, marker, expected) in [
            ("h%253A1", "h%3A1", "h%3A1"),
            ("h%253A1", "h%253A1", "h%3A1"),
            ("h%3A1", "h%3A1", "h:1"),
            ("a%2Bb", "a+b", "a+b"),
            ("a+b", "a+b", "a b"),
            ("a%25FF", "a%FF", "a%FF"),
            // Both readings are keys of the page.
            ("h%253A h%3A", "h%3A", "h:"),
            ("a+b a%2Bb", "a+b", "a+b"),
            // The marker is not a key of the page.
            ("h%253A1", "h%3A2", "h%3A2"),
            ("h%3A1", "h%3A2", "h:2"),
            ("", "h%3A2", "h%3A2"),
            ("a", "a%5Bminio_cache%3Av2%2Creturn%3A%5D", "a[minio_cache:v2,return:]"),
        ] {
            let version = |key| format!("<Version><Key>{key}</Key><Size>1</Size></Version>");
            let versions: String = keys.split_whitespace().map(version).collect();
            let document = format!(
                "<ListVersionsResult><EncodingType>url</EncodingType><IsTruncated>true</IsTruncated>\
                 <NextKeyMarker>{marker}</NextKeyMarker>{versions}</ListVersionsResult>"
            );
            assert_eq!(
                Page::read(document.as_bytes()).unwrap().next.unwrap().key,
                expected,
                "{keys} {marker}"
            );
        }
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
    fn a_listing_has_what_a_page_refuses() {
        let document = b"<ListBucketResult><EncodingType>url</EncodingType><IsTruncated>true</IsTruncated><KeyCount>2</KeyCount>\
            <Version><Key>a%FF</Key><Generation>7</Generation><IsLatest>false</IsLatest></Version>\
            <Version><Key>b</Key><UserTags>t=1</UserTags><UserMetadata><A>1</A></UserMetadata></Version></ListBucketResult>";
        assert!(Page::read(document).is_err());
        let listing = Listing::read(document).unwrap();
        assert!(listing.is_truncated && listing.next.is_none() && listing.has_invalid_key);
        let [old, other] = &listing.entries[..] else { panic!("{listing:?}") };
        assert!(old.is_noncurrent && old.generation.as_deref() == Some("7"));
        assert!(!other.is_noncurrent && other.user_tags.as_deref() == Some("t=1"));
        assert_eq!(other.user_metadata, [("A".to_owned(), "1".to_owned())]);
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
