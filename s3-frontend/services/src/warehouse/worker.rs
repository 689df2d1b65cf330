//! Keeps the copies of catalogs current, and removes the catalogs of removed buckets.
//!
//! What must hold: the worker needs no notification from the node that committed a change, because that node
//! may have crashed since. The worker compares each catalog with the version that it last copied, and a new
//! leader of the root group checks all copies once.

use super::copy;
use buckets_engine::api::{BucketInfo, ETag};
use buckets_engine::core::Next;
use buckets_engine::object::catalogs::ListedCatalog;
use buckets_ring::id::BucketId;
use buckets_s3_core::server::Shared;
use futures::{StreamExt, stream};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// Interval between two runs, chosen so that a copy is written within a minute of a change even if one
/// attempt fails.
const INTERVAL: Duration = Duration::from_secs(20);
const COPIED_AT_ONCE: usize = 8;

/// Starts the worker that updates catalog copies and removes the catalogs of removed buckets. The worker acts
/// only while this core leads the root group.
pub(crate) fn maintain_catalogs(shared: &Rc<Shared>) {
    let mut copied = BTreeMap::new();
    shared.start_worker("catalogs", Next::After(INTERVAL), async move |shared| {
        if shared.draining.get() {
            return Next::End;
        }
        if !shared.store.leads_root() {
            copied.clear();
        } else if !shared.store.do_disks_rest() {
            copied = Box::pin(maintain_all(shared, &copied)).await;
        }
        Next::After(INTERVAL)
    });
}

/// Updates all outdated copies, and removes the catalogs of removed buckets. `copied` and the return value
/// hold the ETags of the catalogs whose copies are current.
async fn maintain_all(shared: &Shared, copied: &BTreeMap<BucketId, ETag>) -> BTreeMap<BucketId, ETag> {
    // Ignore the error: an unresponsive partition is already reported elsewhere, and must not block the
    // catalogs in other partitions.
    let (catalogs, _) = shared.store.list_catalogs().await;
    if catalogs.is_empty() {
        return BTreeMap::new();
    }
    let buckets: BTreeMap<BucketId, Arc<BucketInfo>> = shared
        .store
        .known_buckets()
        .possibly_incomplete()
        .into_iter()
        .map(|bucket| (bucket.id, bucket))
        .collect();
    let maintain = async |ListedCatalog { bucket: id, etag, .. }| {
        let result = match buckets.get(&id) {
            Some(_) if copied.get(&id) == Some(&etag) => Ok(()),
            Some(bucket) => copy::update(shared, bucket).await,
            None => return shared.store.remove_catalog_of_removed_bucket(id).await.map(|()| None),
        };
        result.map(|()| Some((id, etag)))
    };
    let results: Vec<_> =
        stream::iter(catalogs).map(maintain).buffer_unordered(COPIED_AT_ONCE).collect().await;
    let failure = results.iter().find_map(|result| result.as_ref().err()).cloned();
    shared.store.attempted("copy or remove an Iceberg catalog", failure.map_or(Ok(()), Err));
    results.into_iter().flatten().flatten().collect()
}
