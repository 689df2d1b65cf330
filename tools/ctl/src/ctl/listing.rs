//! Lists the objects of a bucket and their versions, page by page.

use super::object_attributes::{Attributes, TagsShown};
use buckets_client::sigv4::escape_path;
use buckets_client::{AdminClient, AdminClientError};
use buckets_client_protocol::listing::{self, Entry};
use serde::Serialize;

pub(super) use buckets_client_protocol::listing::Marker;

/// A version or delete marker from ListObjectVersions, or an object from ListObjectsV2.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Version {
    #[serde(skip_serializing)]
    pub(super) key: String,
    /// The version id. It is empty in a listing without versions.
    pub(super) version_id: String,
    pub(super) is_latest: bool,
    pub(super) last_modified: String,
    /// The size in bytes, or `None` for a delete marker.
    pub(super) size: Option<u64>,
    /// The ETag without quotes. Empty for a delete marker.
    #[serde(skip_serializing)]
    pub(super) etag: String,
    /// The value of `x-buckets-migrated-from`, which identifies the original of a migrated object. Set only
    /// for objects that `bucketsctl migrate` has copied, and only in a listing that includes metadata.
    #[serde(skip_serializing)]
    pub(super) migrated_from: Option<String>,
    /// The storage class, or `None` for `STANDARD`.
    #[serde(skip_serializing)]
    pub(super) storage_class: Option<String>,
    /// The tags, the lock and the metadata, as far as the listing shows them. `None` if it shows no metadata.
    #[serde(skip_serializing)]
    pub(super) attributes: Option<Attributes>,
}

impl From<Entry> for Version {
    fn from(entry: Entry) -> Version {
        let headers = entry.user_metadata.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        let tags_shown = match (&entry.user_tags, entry.has_internal) {
            (Some(_), _) => TagsShown::All,
            (None, true) => TagsShown::IfPermitted,
            (None, false) => TagsShown::Unknown,
        };
        let attributes = (!entry.user_metadata.is_empty() || entry.user_tags.is_some()).then(|| Attributes {
            tags_shown,
            ..Attributes::new(headers, entry.user_tags.as_deref().unwrap_or_default())
        });
        let Entry {
            key, version_id, is_latest, last_modified, size, etag, migrated_from, storage_class, ..
        } = entry;
        Version {
            key,
            version_id,
            is_latest,
            last_modified,
            size,
            etag,
            migrated_from,
            storage_class,
            attributes,
        }
    }
}

/// The parameters of a listing.
#[derive(Clone, Copy, Default)]
pub(super) struct Listing<'a> {
    pub(super) bucket: &'a str,
    /// Only keys that begin with this prefix are listed.
    pub(super) prefix: &'a str,
    /// Only keys after this key are listed.
    pub(super) start_after: &'a str,
    /// Whether to list only keys that have no `/` after the prefix.
    pub(super) is_shallow: bool,
    /// Whether to list all versions and delete markers. Not every server supports this.
    pub(super) has_versions: bool,
    /// Whether to include metadata in the listing. Only Buckets and MinIO support this.
    pub(super) has_metadata: bool,
}

/// One page of a listing, in the server's order: usually sorted by key, with the newest version of each key
/// first.
pub(super) struct Page {
    pub(super) versions: Vec<Version>,
    /// The common prefixes of a shallow listing.
    pub(super) folders: Vec<String>,
    /// The marker for the next page, or `None` if this is the last page.
    pub(super) next: Option<Marker>,
}

/// Returns a key or folder whose name begins with `path`, but that is neither the key `path` nor the folder
/// `path/`. For `logs`, that may be `logs.txt` or `logs2/`. With `has_versions`, deleted keys count, too.
pub(super) fn find_longer_name(
    client: &AdminClient,
    bucket: &str,
    path: &str,
    has_versions: bool,
) -> Result<Option<String>, AdminClientError> {
    let listing = Listing { bucket, prefix: path, is_shallow: true, has_versions, ..Listing::default() };
    let own_folder = format!("{path}/");
    let mut after = None;
    loop {
        let Page { versions, folders, next } = Page::fetch(client, &listing, after.as_ref())?;
        let mut names = versions.into_iter().map(|version| version.key).chain(folders);
        let found = names.find(|name| name != path && *name != own_folder);
        if found.is_some() || next.is_none() {
            return Ok(found);
        }
        after = next;
    }
}

impl Page {
    /// Fetches one page. `after` is the marker from the previous page.
    pub(super) fn fetch(
        client: &AdminClient,
        listing: &Listing<'_>,
        after: Option<&Marker>,
    ) -> Result<Page, AdminClientError> {
        let Listing { bucket, prefix, start_after, is_shallow, has_versions, has_metadata } = *listing;
        let mut query = vec![("encoding-type", "url"), ("prefix", prefix)];
        query.push(if has_versions { ("versions", "") } else { ("list-type", "2") });
        query.extend(is_shallow.then_some(("delimiter", "/")));
        query.extend(has_metadata.then_some(("metadata", "true")));
        query.extend(after.iter().flat_map(|marker| marker.query(has_versions)));
        if after.is_none() && !start_after.is_empty() {
            query.push((if has_versions { "key-marker" } else { "start-after" }, start_after));
        }
        let document = client.send("GET", &escape_path(&format!("/{bucket}")), &query, b"")?;
        let page = listing::Page::read_after(&document, after).map_err(|what| client.answer(what))?;
        let versions = page.entries.into_iter().map(Version::from).collect();
        Ok(Page { versions, folders: page.folders, next: page.next })
    }
}
