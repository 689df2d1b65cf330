//! The bodies that the nodes have sent to other sites, and received, since they started. They are counted like those of bucket replication.

use super::group::Site;
use buckets_engine::api::{BucketInfo, ObjectError};
use buckets_engine::object::store::Store;
use buckets_engine::replication::{Amount, Replicated};
use std::collections::BTreeMap;

/// A site is the target with this before the ID of its deployment.
const TARGET_PREFIX: &str = "site/";

/// A body is counted with its first part.
fn amount(part: u16, bytes: u64) -> Amount {
    Amount { count: u64::from(part == 1), bytes }
}

pub(super) fn count_sent(store: &Store, bucket: &BucketInfo, site: &Site, part: u16, bytes: u64) {
    let target = format!("{TARGET_PREFIX}{}", site.address.deployment_id);
    store.count_replicated(bucket.id, Replicated::Copied(&target), amount(part, bytes));
}

pub(super) fn count_received(store: &Store, bucket: &BucketInfo, part: u16, bytes: u64) {
    store.count_replicated(bucket.id, Replicated::Received, amount(part, bytes));
}

/// The sums over the nodes that answer, for the buckets that exist.
#[derive(Default)]
pub(crate) struct Traffic {
    pub(crate) uptime_seconds: u64,
    /// By the ID of the site's deployment.
    pub(crate) sent: BTreeMap<String, Amount>,
    pub(crate) received: Amount,
}

impl Traffic {
    pub(crate) async fn of(store: &Store) -> Result<Traffic, ObjectError> {
        let status = store.status_of_all().await?;
        let mut traffic = Traffic { uptime_seconds: status.uptime.as_secs(), ..Traffic::default() };
        for bucket in store.buckets().await? {
            let reports = status.nodes.iter().filter_map(|node| node.report.as_ref()?.replication.as_ref());
            for figures in reports.filter_map(|report| report.of(bucket.id)) {
                traffic.received.add(figures.received);
                for (target, figures) in &figures.targets {
                    if let Some(site) = target.strip_prefix(TARGET_PREFIX) {
                        traffic.sent.entry(site.to_owned()).or_default().add(figures.copied);
                    }
                }
            }
            store.env().yield_if_needed().await;
        }
        Ok(traffic)
    }
}
