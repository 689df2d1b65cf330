//! What buckets hold: the sums of all partitions, which are changed with every write.

use super::store::Store;
use crate::api::{ObjectError, Usage};
use crate::net::message::{PartitionOp, Reply, Request, RootOp, USAGES_MAX};
use buckets_ring::id::{BucketId, GroupId};
use futures::future::try_join_all;
use futures::{StreamExt, TryStreamExt, stream};
use std::cell::RefCell;
use std::collections::BTreeMap;

/// Partitions that are asked about all buckets at once. Each may send [`USAGES_MAX`] of them.
const ASKED_AT_ONCE: usize = 16;

impl Store {
    /// What a bucket holds. Writes in progress may be counted in part.
    pub async fn usage(&self, bucket: &str) -> Result<Usage, ObjectError> {
        let bucket = self.known_bucket(bucket).await?;
        let groups = self.core.map.all_partitions().into_iter();
        let usages = try_join_all(groups.map(|group| self.usages_in(group, Some(bucket), None))).await?;
        let mut sum = Usage::default();
        usages.into_iter().flatten().for_each(|(_, usage)| sum += usage);
        Ok(sum)
    }

    /// What all buckets hold. Buckets that were always empty are missing; removed ones may be there.
    pub async fn usage_of_all(&self) -> Result<BTreeMap<BucketId, Usage>, ObjectError> {
        let sums = RefCell::default();
        let groups = stream::iter(self.core.map.all_partitions()).map(Ok);
        groups.try_for_each_concurrent(ASKED_AT_ONCE, |group| self.add_usages_in(group, &sums)).await?;
        Ok(sums.into_inner())
    }

    /// What a bucket held in the past, with the times in Unix milliseconds, oldest first; `None`: all buckets together. Times at which it was not
    /// among the 1,000 largest are missing.
    pub async fn usage_history(&self, bucket: Option<BucketId>) -> Result<Vec<(u64, Usage)>, ObjectError> {
        let request = |without_majority| Request::Root(RootOp::GetUsageHistory { bucket, without_majority });
        match self.core.find_leader(GroupId::ROOT, true, request).await? {
            Reply::UsageHistory(samples) => Ok(samples),
            _ => Err(ObjectError::Internal("unexpected reply to GetUsageHistory".into())),
        }
    }

    async fn add_usages_in(
        &self,
        group: GroupId,
        sums: &RefCell<BTreeMap<BucketId, Usage>>,
    ) -> Result<(), ObjectError> {
        let mut after = None;
        loop {
            let page = self.usages_in(group, None, after).await?;
            let is_last = page.len() < USAGES_MAX;
            after = page.last().map(|(bucket, _)| *bucket);
            for (bucket, usage) in page {
                *sums.borrow_mut().entry(bucket).or_default() += usage;
            }
            if is_last {
                return Ok(());
            }
            self.core.env.yield_if_needed().await;
        }
    }

    async fn usages_in(
        &self,
        group: GroupId,
        only: Option<BucketId>,
        after: Option<BucketId>,
    ) -> Result<Vec<(BucketId, Usage)>, ObjectError> {
        match self.core.ask_group(group, PartitionOp::GetUsages { only, after }).await? {
            Reply::Usages(usages) => Ok(usages),
            _ => Err(ObjectError::Internal("unexpected reply to GetUsages".into())),
        }
    }
}
