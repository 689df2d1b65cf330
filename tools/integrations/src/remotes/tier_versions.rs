//! Frees space in a tier whose bucket has versioning. In such a bucket, a plain DELETE only hides the data.
//!
//! Version IDs are not recorded, but listed from the store when needed. The listing also finds the versions
//! that a retried PUT has left behind.
//!
//! What must hold:
//! - Only versions of exactly the key that the engine erases are deleted. Other hidden versions are only
//!   reported: somebody may have deleted a piece by mistake, and its version is then the last copy.
//! - If a store refuses to list or delete versions, the deletion still succeeds. Any other failure of the
//!   store fails the deletion, so that it is retried.

use super::failure::Failure;
use super::listing::s3_listing;
use super::transport::Response;
use super::{Client, Service};
use buckets_client_protocol::Element;
use buckets_client_protocol::listing::EntryKind;
use buckets_engine::api::{RemoteListing, RemoteReply, RemoteRequest};
use bytes::Bytes;
use reqwest::Method;
use std::collections::BTreeMap;

/// The page size for listing the versions of one key. `FOLDER_VERSIONS_MAX` is the page size for a folder.
const KEY_VERSIONS_MAX: &str = "100";
const FOLDER_VERSIONS_MAX: &str = "1000";
/// The maximum number of version listings for one deletion. At this limit the deletion fails, and a retry
/// continues with the remaining versions.
const PAGES_MAX: usize = 20;

/// The outcome of deleting a key from a tier.
pub(super) enum Erased {
    AllVersions,
    /// The key is hidden, but its versions remain in the store. The string gives the reason.
    OnlyHidden(String),
}

/// The result of inspecting the first page of a tier's version listing.
pub(super) enum Sample {
    /// The total size of each key that has stored versions but no current one. `is_complete` is false if the
    /// listing has more pages.
    Hidden { bytes_by_key: BTreeMap<String, u64>, is_complete: bool },
    /// The bucket has versions, but the store refuses to list them. The string gives the reason.
    Refused(String),
}

struct Version {
    key: String,
    /// The query parameter that names the version, and its value.
    id: (&'static str, String),
    /// The size of the version, or `None` for a delete marker.
    bytes: Option<u64>,
    is_current: bool,
}

#[derive(Default)]
struct Page {
    versions: Vec<Version>,
    is_truncated: bool,
}

impl Client {
    /// Deletes a key with all its versions.
    pub(super) async fn erase(&self, key: &str) -> Result<Erased, Failure> {
        // With an empty key, the DELETE would address the bucket itself.
        if key.is_empty() {
            return Err(Failure::unsupported("empty keys"));
        }
        let key = format!("{}{key}", self.prefix);
        // A plain DELETE comes first: it needs no extra permissions, and Azure cannot delete a current
        // version by its ID.
        let has_marker = match self.call(Method::DELETE, &key, &[]).await {
            Ok(response) => response.header("x-amz-delete-marker") == Some("true"),
            Err(failure) if failure.is_missing() => false,
            Err(failure) => return Err(failure),
        };
        for _ in 0..PAGES_MAX {
            let Page { mut versions, is_truncated } = match self.versions_of_key(&key).await {
                Ok(page) => page,
                Err(failure) if !is_refusal(&failure) => return Err(failure),
                Err(failure) if has_marker => return Ok(Erased::OnlyHidden(listing_refused(&failure))),
                // The DELETE created no delete marker, so assume that there are no versions. A store without
                // versioning, such as R2, may not support listing them.
                Err(_) => Page::default(),
            };
            // A key sorts before all longer keys that begin with it. So the key can only have more versions
            // if this truncated page contains no other key.
            let has_more =
                is_truncated && !versions.is_empty() && versions.iter().all(|version| version.key == key);
            versions.retain(|version| version.key == key);
            // Delete markers are removed last. A version that cannot be deleted then remains noncurrent, and
            // a lifecycle rule can expire it.
            versions.sort_by_key(|version| version.bytes.is_none());
            for Version { id: (parameter, id), bytes, .. } in &versions {
                match self.call(Method::DELETE, &key, &[(*parameter, id.as_str())]).await {
                    Ok(_) => {}
                    Err(failure) if failure.is_missing() => {}
                    // Only delete markers remain, and they hold no data, so the deletion counts as complete.
                    Err(failure) if is_refusal(&failure) && bytes.is_none() && !has_more => {
                        return Ok(Erased::AllVersions);
                    }
                    Err(failure) if is_refusal(&failure) => {
                        return Ok(Erased::OnlyHidden(self.deletion_refused(&failure)));
                    }
                    Err(failure) => return Err(failure),
                }
            }
            if !has_more {
                return Ok(Erased::AllVersions);
            }
        }
        Err(Failure::unavailable("it still lists versions of a deleted object"))
    }

    /// Looks for hidden versions in a folder.
    pub(super) async fn sample(&self, folder: &str) -> Result<Sample, Failure> {
        let page = match self.versions(&format!("{}{folder}", self.prefix), FOLDER_VERSIONS_MAX).await {
            Ok(page) => page,
            Err(failure) => {
                let is_refused = failure.has_status(403) && self.first_object_has_version(folder).await?;
                return if is_refused {
                    Ok(Sample::Refused(listing_refused(&failure)))
                } else {
                    Err(failure)
                };
            }
        };
        let mut bytes_by_key = BTreeMap::<String, u64>::new();
        for version in &page.versions {
            let sum = bytes_by_key.entry(version.key.clone()).or_default();
            *sum = sum.saturating_add(version.bytes.unwrap_or(0));
        }
        if page.is_truncated {
            // Ignore the last key of a truncated page, because the current version of that key may be on the
            // next page.
            bytes_by_key.pop_last();
        }
        for version in page.versions.iter().filter(|version| version.is_current && version.bytes.is_some()) {
            bytes_by_key.remove(&version.key);
        }
        bytes_by_key.retain(|_, bytes| *bytes > 0);
        Ok(Sample::Hidden { bytes_by_key, is_complete: !page.is_truncated })
    }

    async fn first_object_has_version(&self, folder: &str) -> Result<bool, Failure> {
        let listing = RemoteListing { prefix: folder.to_owned(), max_keys: 1, ..RemoteListing::default() };
        let RemoteReply::Page(entries, _) = self.send(RemoteRequest::List(listing)).await? else {
            return Ok(false);
        };
        let Some(first) = entries.first() else { return Ok(false) };
        let found = self.call(Method::HEAD, &format!("{}{}", self.prefix, first.text), &[]).await?;
        Ok(found.header("x-amz-version-id").is_some_and(|id| id != "null"))
    }

    /// Lists the first page of a key's versions. The page may also contain versions of other keys.
    async fn versions_of_key(&self, key: &str) -> Result<Page, Failure> {
        match (self.versions(key, KEY_VERSIONS_MAX).await, key.rfind('/')) {
            // Storj has been seen to return 500 for a prefix without a trailing slash. List the key's folder
            // instead, which contains only the pieces of one body.
            (Err(failure), Some(slash)) if failure.has_status(500) => {
                self.versions(&key[..=slash], FOLDER_VERSIONS_MAX).await
            }
            (listed, _) => listed,
        }
    }

    /// Lists the first `count_max` versions of the keys that begin with `prefix`.
    async fn versions(&self, prefix: &str, count_max: &str) -> Result<Page, Failure> {
        let mut query = match self.service {
            Service::S3(_) => vec![("versions", ""), ("encoding-type", "url"), ("max-keys", count_max)],
            Service::Google(_) => {
                vec![("versions", "true"), ("encoding-type", "url"), ("max-keys", count_max)]
            }
            Service::Azure(_) => {
                vec![
                    ("restype", "container"),
                    ("comp", "list"),
                    ("include", "versions"),
                    ("maxresults", count_max),
                ]
            }
        };
        query.push(("prefix", prefix));
        let body = self.call(Method::GET, "", &query).await?.body;
        if matches!(self.service, Service::Azure(_)) {
            azure_page(&Element::from_response(&body)?)
        } else {
            s3_page(&body)
        }
    }

    async fn call(&self, method: Method, key: &str, query: &[(&str, &str)]) -> Result<Response, Failure> {
        let _turn = self.turn().await?;
        match &self.service {
            Service::S3(s3) => s3.call(method, key, query, &[], Bytes::new()).await,
            Service::Azure(azure) => azure.call(method, key, query, &[], Bytes::new()).await,
            Service::Google(google) => google.call(method, key, query).await,
        }
    }

    fn deletion_refused(&self, failure: &Failure) -> String {
        let right = match self.service {
            Service::S3(_) => "s3:DeleteObjectVersion",
            Service::Azure(_) => "deleteBlobVersion (the permission x of a shared access signature)",
            Service::Google(_) => "storage.objects.delete",
        };
        let said = failure.to_string();
        format!(
            "its store refuses to delete versions (HTTP {}): the keys need {right}, and the objects must not be locked",
            said.trim_end()
        )
    }
}

fn listing_refused(failure: &Failure) -> String {
    let said = failure.to_string();
    format!(
        "its store refuses to list versions (HTTP {}): the keys need s3:ListBucketVersions",
        said.trim_end()
    )
}

/// Returns whether the store has rejected the request permanently, so that a retry would get the same
/// response.
fn is_refusal(failure: &Failure) -> bool {
    matches!(failure, Failure::Refused(400..=501, ..)) && !failure.is_transient()
}

/// Parses an S3 listing of versions. Google lists generations instead of version IDs, even through its S3
/// API. A store that ignores the `versions` parameter lists no `Version` elements, which results in an empty
/// page.
fn s3_page(document: &[u8]) -> Result<Page, Failure> {
    let listing = s3_listing(document)?;
    let mut versions = Vec::new();
    for listed in listing.entries.into_iter().filter(|entry| entry.kind != EntryKind::Object) {
        let id = match listed.generation {
            _ if !listed.version_id.is_empty() => ("versionId", listed.version_id),
            Some(generation) => ("generation", generation),
            None => ("versionId", "null".to_owned()),
        };
        versions.push(Version {
            key: listed.key,
            id,
            bytes: (listed.kind == EntryKind::Version).then_some(listed.size.unwrap_or(0)),
            is_current: !listed.is_noncurrent,
        });
    }
    Ok(Page { versions, is_truncated: listing.is_truncated })
}

fn azure_page(root: &Element) -> Result<Page, Failure> {
    let mut versions = Vec::new();
    for listed in &root.child("Blobs").ok_or_else(Failure::malformed)?.children {
        let Some(id) = listed.text_of("VersionId") else { continue };
        versions.push(Version {
            key: listed.required("Name")?.to_owned(),
            id: ("versionid", id.to_owned()),
            bytes: Some(listed.child("Properties").map_or(0, |facts| number(facts, "Content-Length"))),
            is_current: listed.text_of("IsCurrentVersion") == Some("true"),
        });
    }
    Ok(Page { versions, is_truncated: root.text_of("NextMarker").is_some() })
}

fn number(parent: &Element, name: &str) -> u64 {
    parent.text_of(name).and_then(|text| text.parse().ok()).unwrap_or(0)
}
