//! The part of a listing that comes from one partition: a range scan that skips the keys below common prefixes.
//!
//! What must hold: entries are in byte order; no entry of the partition between `after` and the last entry is missing;
//! the cost depends on the number of entries, not on the number of keys below a common prefix.

use crate::api::{
    self, ACL, ListEntry, ListRequest, ListedVersion, ObjectHeaders, ObjectSummary, STORAGE_CLASS, VersionId,
};
use crate::core::{Core, View};
use crate::net::message::{Answer, ReadFrom, Refusal, Reply};
use crate::partition::bucket::bucket_exists;
use crate::partition::references::{Versions, Walked};
use crate::partition::scan::decoded;
use crate::partition::version::Key;
use crate::records::manifest::ManifestSummary;
use crate::records::rows;
use buckets_ring::id::{BucketId, GroupId};
use bytes::{Bytes, BytesMut};
use bytestring::ByteString;
use std::collections::BTreeSet;
use std::ops::Bound;
use std::pin::pin;
use std::rc::Rc;

/// Entries that a scan reads, in some ten microseconds, before it looks whether other tasks should run.
const ENTRIES_PER_SLICE: usize = 256;
/// The same for versions, which take longer.
const VERSIONS_PER_SLICE: usize = 64;
/// The most entries for which a scan reserves memory before it finds them.
const ENTRIES_RESERVED_MAX: usize = 1024;
/// So many keys are copied to one piece of memory, if they are about as long as the first.
const KEYS_PER_BUFFER: usize = 128;

pub(in crate::partition) async fn run(
    core: &Rc<Core>,
    group: GroupId,
    bucket: BucketId,
    request: &ListRequest,
    from: &ReadFrom,
) -> Answer {
    let view = core.read_view(group, from).await?;
    if request.versions {
        return versions(core, group, &view, bucket, request).await;
    }
    let Some(start) = start_of(bucket, request) else {
        return Ok(Reply::Listed { entries: Vec::new(), more: false });
    };
    let all = rows::object(bucket, request.prefix.as_bytes());
    let end = rows::after_prefix(&all).map_or(Bound::Unbounded, Bound::Excluded);
    let mut scan = view.scan(start, end);
    let mut entries = Vec::with_capacity(request.max_keys.min(ENTRIES_RESERVED_MAX));
    let (mut keys, mut header_bytes) = (BytesMut::new(), 0);
    let header_bytes_max = request.header_bytes_max(core.limits.listed_headers_bytes_max);
    loop {
        let found = scan.find_map(|row, record| {
            add(request, row, record, &mut entries, &mut keys, &mut header_bytes, header_bytes_max)
                .transpose()
        });
        let Some(stop) = core.unless_deposed(group, pin!(found)).await? else { break };
        if stop? == Stop::PageFull {
            return Ok(Reply::Listed { entries, more: true });
        }
        if let Some(ListEntry::Prefix(prefix)) = entries.last() {
            let below = rows::object(bucket, prefix.as_bytes());
            match rows::after_prefix(&below) {
                Some(next) => scan.seek(&next),
                None => break,
            }
        }
        // After each common prefix, too: to skip its keys takes as long as reading many entries.
        core.env.yield_if_needed().await;
    }
    if entries.is_empty() {
        bucket_exists(core, group, &view, bucket).await?;
    }
    Ok(Reply::Listed { entries, more: false })
}

/// Why a scan stops at a row.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stop {
    /// The page has no space for it.
    PageFull,
    /// The keys below a common prefix are skipped, or other tasks may have to run.
    Pause,
}

/// Adds what a listing shows for the row of an object. `None`: the scan goes on. `keys`: the memory for the next keys. With an allocation for
/// each, a listing would spend a third of its time waiting for memory.
fn add(
    request: &ListRequest,
    row: &[u8],
    record: &[u8],
    entries: &mut Vec<ListEntry>,
    keys: &mut BytesMut,
    header_bytes: &mut usize,
    header_bytes_max: usize,
) -> Result<Option<Stop>, Refusal> {
    let Some(key) = rows::parse_object(row) else { return Ok(None) };
    if keys.capacity() < key.len() {
        let left = (request.max_keys - entries.len()).clamp(1, KEYS_PER_BUFFER);
        *keys = BytesMut::with_capacity(left * key.len());
    }
    keys.extend_from_slice(key);
    let Ok(key) = ByteString::try_from(keys.split().freeze()) else { return Ok(None) };
    if entries.len() == request.max_keys || *header_bytes > header_bytes_max {
        return Ok(Some(Stop::PageFull));
    }
    if let Some(prefix) = rolled_up(&key, request) {
        entries.push(ListEntry::Prefix(prefix.to_owned()));
        return Ok(Some(Stop::Pause));
    }
    let (summary, headers) = summary(request, record)?;
    let entry = entry(key, summary, None, headers);
    *header_bytes += entry.header_bytes();
    entries.push(entry);
    Ok(entries.len().is_multiple_of(ENTRIES_PER_SLICE).then_some(Stop::Pause))
}

/// What the listing shows of a record.
#[inline(always)]
fn summary(request: &ListRequest, record: &[u8]) -> Result<(ManifestSummary, ObjectHeaders), Refusal> {
    let is_shown = |name: &[u8]| {
        request.with_metadata
            || name == STORAGE_CLASS.as_bytes()
            || request.with_acls && name == ACL.as_bytes()
    };
    decoded(ManifestSummary::decode_with_headers(record, is_shown))
}

#[inline]
fn entry(
    key: ByteString,
    summary: ManifestSummary,
    version: Option<ListedVersion>,
    headers: ObjectHeaders,
) -> ListEntry {
    ListEntry::Object(ObjectSummary {
        key,
        size: summary.size,
        etag: summary.etag,
        modified_unix_ms: summary.modified_unix_ms,
        checksum: summary.checksum,
        version,
        headers,
    })
}

/// As [`run`], for a listing of versions.
async fn versions(
    core: &Rc<Core>,
    group: GroupId,
    view: &View,
    bucket: BucketId,
    request: &ListRequest,
) -> Answer {
    let listed = |entries, more| Ok(Reply::Listed { entries, more });
    // The key whose newest version the previous page has returned.
    let mut passed = None;
    let Some(start) = first_version(core, group, view, bucket, request, &mut passed).await? else {
        return listed(Vec::new(), false);
    };
    let mut walk = Versions::of_bucket(view, bucket, start);
    let (mut entries, mut header_bytes) = (Vec::new(), 0);
    loop {
        let next = core.unless_deposed(group, pin!(walk.next())).await?;
        let Some(Walked { row, record, .. }) = next else { break };
        let key = rows::parse_version(&row).and_then(|(key, _)| String::from_utf8(key).ok());
        let Some(key) = key else { continue };
        if !key.starts_with(&request.prefix) {
            break;
        }
        if entries.len() == request.max_keys
            || header_bytes > request.header_bytes_max(core.limits.listed_headers_bytes_max)
        {
            return listed(entries, true);
        }
        match rolled_up(&key, request) {
            Some(prefix) => {
                entries.push(ListEntry::Prefix(prefix.to_owned()));
                match rows::after_prefix(&rows::versions_from(bucket, prefix.as_bytes())) {
                    Some(next) => walk.seek(next),
                    None => break,
                }
                core.env.yield_if_needed().await;
            }
            None => {
                let (summary, headers) = summary(request, &record)?;
                let is_latest = match entries.last() {
                    Some(ListEntry::Object(newer)) => newer.key != key,
                    _ => passed.as_ref() != Some(&key),
                };
                let version = ListedVersion {
                    object: summary.object,
                    order: summary.order,
                    is_null: summary.is_null,
                    is_latest,
                    is_delete_marker: summary.is_delete_marker,
                };
                let entry = entry(key.into(), summary, Some(version), headers);
                header_bytes += entry.header_bytes();
                entries.push(entry);
            }
        }
        if entries.len().is_multiple_of(VERSIONS_PER_SLICE) {
            core.env.yield_if_needed().await;
        }
    }
    if entries.is_empty() {
        bucket_exists(core, group, view, bucket).await?;
    }
    listed(entries, false)
}

/// The row where a listing of versions starts; `None` if nothing can follow. If it starts within the versions of a key,
/// `passed` is set to that key.
async fn first_version(
    core: &Rc<Core>,
    group: GroupId,
    view: &View,
    bucket: BucketId,
    request: &ListRequest,
    passed: &mut Option<String>,
) -> Result<Option<Bytes>, Refusal> {
    let prefix_row = rows::versions_from(bucket, request.prefix.as_bytes());
    let Some(after) = request.after.as_deref().filter(|after| **after >= *request.prefix) else {
        return Ok(Some(prefix_row));
    };
    if after.starts_with(&request.prefix) && rolled_up(after, request) == Some(after) {
        return Ok(rows::after_prefix(&rows::versions_from(bucket, after.as_bytes())));
    }
    let key = Key { core, group, view, bucket, key: after };
    let order = match request.after_version {
        Some(VersionId::Id { order, .. }) => Some(order),
        Some(VersionId::Null) => key.version(VersionId::Null).await?.map(|null| null.manifest.order),
        None => None,
    };
    let Some(next) = order.and_then(|order| order.checked_sub(1)) else {
        return Ok(Some(rows::after_versions(bucket, after.as_bytes())));
    };
    // The previous entry may be the newest version now.
    let newest = match key.current().await? {
        Some(current) => Some(current.order),
        None => key.newest_noncurrent(&BTreeSet::new()).await?.map(|newest| newest.order),
    };
    if newest.is_some_and(|newest| newest > next) {
        *passed = Some(after.to_owned());
    }
    Ok(Some(rows::version(bucket, after.as_bytes(), next)))
}

fn rolled_up<'a>(key: &'a str, request: &ListRequest) -> Option<&'a str> {
    api::rolled_up(key, &request.prefix, request.delimiter.as_deref())
}

/// Where the scan starts; `None` if nothing can follow.
fn start_of(bucket: BucketId, request: &ListRequest) -> Option<Bound<Bytes>> {
    let prefix_row = rows::object(bucket, request.prefix.as_bytes());
    let Some(after) = request.after.as_deref().filter(|after| **after >= *request.prefix) else {
        return Some(Bound::Included(prefix_row));
    };
    let after_row = rows::object(bucket, after.as_bytes());
    let is_rolled_up = after.starts_with(&request.prefix) && rolled_up(after, request) == Some(after);
    match is_rolled_up {
        true => rows::after_prefix(&after_row).map(Bound::Included),
        false => Some(Bound::Excluded(after_row)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn listing(prefix: &str, delimiter: Option<&str>, after: Option<&str>) -> ListRequest {
        ListRequest {
            prefix: prefix.into(),
            delimiter: delimiter.map(str::to_owned),
            after: after.map(str::to_owned),
            ..ListRequest::default()
        }
    }

    #[test]
    fn common_prefixes_end_at_the_first_delimiter_after_the_prefix() {
        let request = listing("a/", Some("/"), None);
        assert_eq!(rolled_up("a/b/c", &request), Some("a/b/"));
        assert_eq!(rolled_up("a/b", &request), None);
        assert_eq!(rolled_up("a//", &request), Some("a//"));
        assert_eq!(rolled_up("axxb", &listing("a", Some("xx"), None)), Some("axx"));
        assert_eq!(rolled_up("a/b", &listing("", Some(""), None)), None);
    }

    #[test]
    fn a_marker_that_is_a_common_prefix_skips_its_keys() {
        let bucket = BucketId::from_bytes([0; 16]);
        let row = |key: &str| rows::object(bucket, key.as_bytes());
        let start = |p, d, a| start_of(bucket, &listing(p, d, a)).unwrap();
        assert_eq!(start("", Some("/"), Some("a/")), Bound::Included(row("a0")));
        assert_eq!(start("", Some("/"), Some("a/b")), Bound::Excluded(row("a/b")));
        assert_eq!(start("", None, Some("a/")), Bound::Excluded(row("a/")));
        assert_eq!(start("b", None, Some("a")), Bound::Included(row("b")));
        assert_eq!(start("b", None, None), Bound::Included(row("b")));
    }
}
