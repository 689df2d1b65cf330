//! Lists the versions of one partition for a backup, and continues past damaged rows.
//!
//! What must hold: only backups use this listing, and they confirm each entry with a read. The listing may
//! omit versions, and may include versions that were deleted.

use super::list::{entry, summary};
use crate::api::{ListRequest, ListedVersion, Order, VersionId};
use crate::core::Core;
use crate::net::message::results::Listed;
use crate::net::message::{ReadFrom, Refusal};
use crate::partition::references::{Versions, Walked};
use crate::records::rows;
use buckets_ring::id::{BucketId, GroupId};
use std::pin::pin;
use std::rc::Rc;

/// Serves [`crate::net::message::Request::ListIntact`].
pub(in crate::partition) async fn run(
    core: &Rc<Core>,
    group: GroupId,
    bucket: BucketId,
    after: Option<(String, Option<VersionId>)>,
    max_keys: usize,
) -> Result<Listed, Refusal> {
    let view = core.read_view(group, &ReadFrom::Leader(Vec::new())).await?;
    let start = match &after {
        None => rows::versions_from(bucket, b""),
        Some((key, version)) => match version.and_then(|id| id.order()).and_then(Order::previous) {
            Some(order) => rows::version(bucket, key.as_bytes(), order),
            None => rows::after_versions(bucket, key.as_bytes()),
        },
    };
    let request = ListRequest { with_metadata: true, ..ListRequest::default() };
    let header_bytes_max = ListRequest::header_bytes_of(max_keys, core.limits.listed_headers_bytes_max);
    let mut versions = Versions::intact_of_bucket(&view, bucket, start);
    let mut previous_key = after.map(|(key, _)| key);
    let mut entries = Vec::new();
    let mut header_bytes = 0;
    while entries.len() < max_keys && header_bytes <= header_bytes_max {
        core.env.yield_if_needed().await;
        let next = core.unless_deposed(group, pin!(versions.next())).await?;
        let Some(Walked { row, record, .. }) = next else { return Ok(Listed { entries, more: false }) };
        let key = rows::parse_version(&row).and_then(|(key, _)| String::from_utf8(key).ok());
        let Some((key, (summary, headers))) = key.zip(summary(&request, &record).ok()) else { continue };
        let version = ListedVersion {
            object: summary.object,
            order: summary.order,
            is_null: summary.is_null,
            is_latest: previous_key.as_ref() != Some(&key),
            is_delete_marker: summary.is_delete_marker,
        };
        previous_key = Some(key.clone());
        let listed = entry(key.into(), summary, Some(version), headers);
        header_bytes += listed.header_bytes();
        entries.push(listed);
    }
    Ok(Listed { entries, more: true })
}
