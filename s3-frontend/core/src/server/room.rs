//! Measures how much more data a bucket can accept. The SFTP server needs this because it acknowledges bytes
//! before it stores them.

use super::Shared;
use super::access::usage::{QuotaHolder, usage_of_holders, with_snapshots};
use super::quota::holder_quota_exceeded;
use crate::protocol::s3::error::Code;
use buckets_admin_api::Quota;
use buckets_engine::api::{ObjectError, Usage};
use buckets_ring::id::BucketId;

/// `Store::room_for_migrations` is cheap because it returns a recent measurement, but it underestimates the
/// free space, since it leaves out the space kept for clients. Its result is used only if it exceeds the
/// wanted size by at least this many bytes.
const AMPLE_BYTES: u64 = 64 << 30;

/// A resource that uploads can exhaust.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub enum Capacity {
    BucketQuota(BucketId),
    HolderQuota(QuotaHolder),
    Disks,
}

/// The remaining room in one `Capacity`. `u64::MAX` means unlimited.
pub struct Room {
    pub capacity: Capacity,
    pub bytes: u64,
    pub objects: u64,
}

impl Capacity {
    /// The code and the message with which S3 refuses a write that exceeds this capacity.
    pub fn refusal(self) -> String {
        let error = match self {
            Capacity::BucketQuota(_) => Code::QuotaExceeded.into(),
            Capacity::HolderQuota(holder) => holder_quota_exceeded(holder),
            Capacity::Disks => Code::InsufficientStorage.into(),
        };
        format!("{}: {}", error.code.name(), error.message)
    }
}

impl Room {
    fn of_quota(capacity: Capacity, quota: Quota, usage: Usage) -> Room {
        let left = |limit: Option<u64>, used| limit.map_or(u64::MAX, |limit| limit.saturating_sub(used));
        Room {
            capacity,
            bytes: left(quota.bytes, usage.bytes.saturating_add(usage.upload_bytes)),
            objects: left(quota.objects, usage.objects + usage.noncurrent_versions),
        }
    }
}

/// Returns the remaining room in each capacity that limits a bucket. Quota usage is measured afresh, not
/// taken from the cache. Free disk space may come from a recent measurement if it far exceeds `wanted_bytes`.
pub(super) async fn measure(
    shared: &Shared,
    bucket: &str,
    wanted_bytes: u64,
) -> Result<Vec<Room>, ObjectError> {
    let store = &shared.store;
    let bucket = shared.access.buckets.get(bucket).await?;
    let info = &bucket.info;
    let mut rooms = Vec::new();
    if bucket.quota != Quota::default() {
        let usage = with_snapshots(store, info, store.usage(&info.name).await?).await?;
        rooms.push(Room::of_quota(Capacity::BucketQuota(info.id), bucket.quota, usage));
    }
    let quotas: Vec<_> = QuotaHolder::for_bucket(info)
        .map(|holder| (holder, shared.access.callers.quota(holder)))
        .filter(|(_, quota)| *quota != Quota::default())
        .collect();
    if !quotas.is_empty() {
        let usages = usage_of_holders(store.clone()).await?;
        for (holder, quota) in quotas {
            let usage = usages.get(&holder).copied().unwrap_or_default();
            rooms.push(Room::of_quota(Capacity::HolderQuota(holder), quota, usage));
        }
    }
    // A gateway bucket keeps its objects in another store, so the local disks do not limit it.
    if info.settings.gateway().is_none() {
        let bytes = match store.room_for_migrations().await {
            Ok(bytes) if bytes >= AMPLE_BYTES.saturating_add(wanted_bytes) => bytes,
            _ => store.room_for_uploads().await?,
        };
        rooms.push(Room { capacity: Capacity::Disks, bytes, objects: u64::MAX });
    }
    Ok(rooms)
}
