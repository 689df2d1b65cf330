//! Builds one page of a listing from one or more pages of a remote store.
//!
//! The listings of `object_store` are not used. They drop the trailing slash of a key, fail on a key with two
//! consecutive slashes, and on Azure omit the key that equals the prefix.
//!
//! What must hold: a page is sorted in byte order, contains only keys that follow `after`, and contains all
//! versions of each of its keys.

use super::checksums;
use super::failure::Failure;
use super::s3_headers::is_of_object;
use buckets_client_protocol::listing::{Entry, EntryKind, Listing};
use buckets_engine::api::{
    RemoteEntry, RemoteListing, RemoteObject, RemoteReply, RemoteVersion, STORAGE_CLASS, TAGGING,
};
use buckets_text::date::parse_rfc3339;
use percent_encoding::percent_decode_str;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::UNIX_EPOCH;

/// The maximum number of keys to request in one page. S3 has the same limit.
const PAGE_KEYS_MAX: usize = 1000;
/// The minimum page size for a listing of versions. A key's versions are only known to be complete once the
/// next key appears, so a smaller page would often complete no key.
const PAGE_VERSIONS_MIN: usize = 16;
/// The maximum number of remote pages to read for one page of our listing. The limit stops a remote listing
/// that never ends.
const PAGES_MAX: usize = 10_000;

/// The query parameters of a request, as names and values.
pub(super) type Query = Vec<(&'static str, String)>;

/// One page of a listing, as the remote store returned it.
pub(super) struct Page {
    /// The entries of the page. A listing of versions has a separate entry for each version.
    pub(super) entries: Vec<RemoteEntry>,
    /// The query parameters that request the next page, or `None` on the last page.
    pub(super) next: Option<Query>,
}

/// A store that can be listed.
pub(super) trait Pages {
    /// Fetches one page. `from` is the [`Page::next`] of the previous page, or `None` for the first page.
    fn page(
        &self,
        listing: &RemoteListing,
        from: Option<Query>,
    ) -> impl Future<Output = Result<Page, Failure>> + Send;
}

pub(super) async fn list(store: &impl Pages, mut listing: RemoteListing) -> Result<RemoteReply, Failure> {
    // Some stores reject a start position outside the prefix, so `after` is dropped if it sorts before the
    // prefix.
    listing.after.take_if(|after| *after < listing.prefix);
    if listing.after.as_ref().is_some_and(|after| !after.starts_with(&listing.prefix)) {
        return Ok(RemoteReply::Page(Vec::new(), false));
    }
    let wanted = listing.max_keys.max(1);
    // Request one extra entry, because the first entry may be `after` itself, which is filtered out.
    listing.max_keys =
        wanted.saturating_add(1).clamp(if listing.versions { PAGE_VERSIONS_MIN } else { 1 }, PAGE_KEYS_MAX);
    let mut found = BTreeMap::<String, RemoteEntry>::new();
    let mut from = None;
    for _ in 0..PAGES_MAX {
        let page = store.page(&listing, from.clone()).await?;
        if page.next.is_some() && page.next == from {
            break;
        }
        // The order is not checked in a listing of versions, because versions and delete markers may arrive
        // as two separate lists.
        if !listing.versions
            && !page
                .entries
                .iter()
                .filter(|entry| entry.object.is_some())
                .is_sorted_by_key(|entry| &entry.text)
        {
            return Err(Failure::unsupported("listings in the order of their keys"));
        }
        let is_wanted = |entry: &RemoteEntry| {
            entry.text.starts_with(&listing.prefix) && Some(&entry.text) > listing.after.as_ref()
        };
        for mut entry in page.entries.into_iter().filter(is_wanted) {
            let versions = std::mem::take(&mut entry.versions);
            found.entry(entry.text.clone()).or_insert(entry).versions.extend(versions);
        }
        // The last key is not counted as complete if the next page may contain more versions of that key.
        let whole = found.len().saturating_sub(usize::from(listing.versions && page.next.is_some()));
        if whole > 0 || page.next.is_none() {
            let entries = found.into_values().take(whole.min(wanted)).map(with_markers_in_place).collect();
            return Ok(RemoteReply::Page(entries, page.next.is_some() || whole > wanted));
        }
        (from, listing.max_keys) = (page.next, PAGE_KEYS_MAX);
    }
    Err(Failure::unavailable("its listing does not advance"))
}

/// Merges a key's older versions and delete markers by time, newest first, if they arrived as two separate
/// lists. The first version stays in place, because [`s3_page`] has put the current version there.
fn with_markers_in_place(mut entry: RemoteEntry) -> RemoteEntry {
    if let [_, older @ ..] = &mut entry.versions[..]
        && older.chunk_by(|one, other| one.is_delete_marker == other.is_delete_marker).count() == 2
    {
        older.sort_by_key(|version| Reverse(version.modified_unix_ms));
    }
    entry
}

/// Builds the query parameters for ListObjectsV2 or ListObjectVersions.
pub(super) fn s3_query(listing: &RemoteListing, from: Option<Query>) -> Query {
    let (kind, after) =
        if listing.versions { (("versions", ""), "key-marker") } else { (("list-type", "2"), "start-after") };
    let mut query = vec![
        (kind.0, kind.1.to_owned()),
        ("encoding-type", "url".to_owned()),
        ("max-keys", listing.max_keys.to_string()),
    ];
    query.extend(Some(("prefix", listing.prefix.clone())).filter(|(_, prefix)| !prefix.is_empty()));
    query.extend(listing.delimiter.clone().map(|delimiter| ("delimiter", delimiter)));
    query.extend(listing.with_metadata.then(|| ("metadata", "true".to_owned())));
    query.extend(from.unwrap_or_else(|| listing.after.iter().map(|key| (after, key.clone())).collect()));
    query
}

/// Parses the XML of any S3 listing. Fails if a key is not UTF-8, because a request could not name that key.
pub(super) fn s3_listing(document: &[u8]) -> Result<Listing, Failure> {
    let listing = Listing::read(document).map_err(|_| Failure::malformed())?;
    if listing.has_invalid_key {
        return Err(Failure::unsupported("keys that are not UTF-8"));
    }
    if listing.entries.iter().any(|entry| entry.key.is_empty()) {
        return Err(Failure::malformed());
    }
    Ok(listing)
}

/// Parses the response to ListObjectsV2 or ListObjectVersions.
pub(super) fn s3_page(document: &[u8], has_versions: bool) -> Result<Page, Failure> {
    let listing = s3_listing(document)?;
    if has_versions && listing.root != "ListVersionsResult" {
        return Err(Failure::unsupported("listings of versions"));
    }
    if !has_versions && listing.root != "ListBucketResult" {
        return Err(Failure::malformed());
    }
    let mut listed = listing.entries;
    // Move each key's current version before its older versions. It may not be first if the store sends
    // versions and delete markers as two separate lists.
    listed.sort_by_key(|entry| entry.is_noncurrent);
    let mut entries = listed.into_iter().map(s3_entry).collect::<Result<Vec<_>, _>>()?;
    entries.extend(listing.folders.into_iter().map(|text| RemoteEntry { text, ..RemoteEntry::default() }));
    if !listing.is_truncated {
        return Ok(Page { entries, next: None });
    }
    let mut marker = listing.next.ok_or_else(Failure::malformed)?;
    if has_versions {
        marker.token.clear();
    } else {
        // Clear the marker key, because ListObjectsV2 has no `marker` parameter.
        marker.key.clear();
    }
    let next: Query =
        marker.query(has_versions).into_iter().map(|(name, value)| (name, value.to_owned())).collect();
    if next.is_empty() {
        return Err(Failure::malformed());
    }
    Ok(Page { entries, next: Some(next) })
}

fn s3_entry(listed: Entry) -> Result<RemoteEntry, Failure> {
    let is_delete_marker = listed.kind == EntryKind::DeleteMarker;
    let modified_unix_ms = unix_ms_of(&listed.last_modified)?;
    let listed_checksum = checksums::listed_type(&listed);
    let mut object = RemoteObject {
        size: if is_delete_marker { 0 } else { listed.size.ok_or_else(Failure::malformed)? },
        token: listed.etag,
        modified_unix_ms,
        headers: listed.storage_class.into_iter().map(|class| (STORAGE_CLASS.to_owned(), class)).collect(),
        listed_checksum,
        ..RemoteObject::default()
    };
    for (name, value) in listed.user_metadata {
        let name = name.to_ascii_lowercase();
        if is_of_object(&name) && name != STORAGE_CLASS {
            object.headers.push((name, value));
        }
    }
    object.headers.extend(listed.user_tags.map(|tags| (TAGGING.to_owned(), tags)));
    let id = Some(if listed.version_id.is_empty() { "null".to_owned() } else { listed.version_id });
    let version = (listed.kind != EntryKind::Object).then_some(RemoteVersion {
        id,
        is_delete_marker,
        modified_unix_ms,
    });
    Ok(RemoteEntry { text: listed.key, object: Some(object), versions: version.into_iter().collect() })
}

pub(super) fn decoded(text: &str) -> Result<String, Failure> {
    Ok(percent_decode_str(text)
        .decode_utf8()
        .map_err(|_| Failure::unsupported("keys that are not UTF-8"))?
        .into_owned())
}

/// Parses a time in RFC 3339 format (used in XML) or HTTP date format into milliseconds since the Unix epoch.
pub(super) fn unix_ms_of(text: &str) -> Result<u64, Failure> {
    let of_http =
        || Some(httpdate::parse_http_date(text).ok()?.duration_since(UNIX_EPOCH).ok()?.as_millis() as i64);
    Ok(u64::try_from(parse_rfc3339(text).or_else(of_http).ok_or_else(Failure::malformed)?).unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;

    /// The documents of a store. Each names the index of the next one.
    struct Documents(Vec<String>);

    impl Pages for Documents {
        async fn page(&self, listing: &RemoteListing, from: Option<Query>) -> Result<Page, Failure> {
            let index: usize = from.map_or(0, |from| from[0].1.parse().unwrap());
            let root = if listing.versions { "ListVersionsResult" } else { "ListBucketResult" };
            let next = index + 1;
            let has_more = index + 1 < self.0.len();
            let name = if listing.versions { "NextKeyMarker" } else { "NextContinuationToken" };
            let end = format!("<{name}>{next}</{name}>");
            let document =
                format!("<{root}>{}<IsTruncated>{has_more}</IsTruncated>{end}</{root}>", self.0[index]);
            s3_page(document.as_bytes(), listing.versions)
        }
    }

    fn entry(kind: &str, key: &str, second: u8, is_latest: bool) -> String {
        let facts = format!(
            "<Size>1</Size><LastModified>2020-01-01T00:00:0{second}Z</LastModified><IsLatest>{is_latest}</IsLatest>"
        );
        format!("<{kind}><Key>{key}</Key><VersionId>{second}</VersionId>{facts}</{kind}>")
    }

    fn listed(documents: &[&[String]], listing: RemoteListing) -> Result<(Vec<RemoteEntry>, bool), Failure> {
        let store = Documents(documents.iter().map(|entries| entries.concat()).collect());
        let RemoteReply::Page(entries, has_more) = list(&store, listing).now_or_never().unwrap()? else {
            panic!()
        };
        Ok((entries, has_more))
    }

    #[test]
    fn a_key_has_all_its_versions_in_order() {
        let first = [
            entry("Version", "a", 4, false),
            entry("Version", "a", 2, false),
            entry("DeleteMarker", "a", 5, true),
        ];
        let second = [entry("DeleteMarker", "a", 3, false), entry("Version", "b", 1, true)];
        let listing = RemoteListing { versions: true, max_keys: 10, ..RemoteListing::default() };
        let (entries, has_more) = listed(&[&first, &second, &[]], listing).unwrap();
        let ids: Vec<_> = entries[0].versions.iter().map(|version| version.id.as_deref().unwrap()).collect();
        assert_eq!((entries.len(), has_more, ids), (1, true, vec!["5", "4", "3", "2"]));
    }

    #[test]
    fn a_store_that_ignores_the_start_is_paged_on_and_spaces_are_kept() {
        let [a, b, c, d] = ["a", "b", "c ", "d"].map(|key| entry("Contents", key, 1, true));
        let listing = RemoteListing { after: Some("b".into()), max_keys: 1, ..RemoteListing::default() };
        let (entries, has_more) = listed(&[&[a, b], &[], &[c, d]], listing).unwrap();
        assert_eq!((entries.len(), &*entries[0].text, has_more), (1, "c ", true));
    }

    #[test]
    fn another_order_is_refused() {
        let entries = ["a/b", "a-b"].map(|key| entry("Contents", key, 1, true));
        let failure =
            listed(&[&entries], RemoteListing { max_keys: 5, ..RemoteListing::default() }).unwrap_err();
        assert_eq!(failure, Failure::unsupported("listings in the order of their keys"));
    }
}
