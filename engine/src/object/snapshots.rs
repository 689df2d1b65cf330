//! Snapshots and forks of buckets, and what they hold.

use super::store::Store;
use crate::api::{
    BucketFeatures, BucketInfo, BucketSettings, Difference, DifferencePage, FORK_DEPTH_MAX, Layer, ListEntry,
    ListPage, ListRequest, NewBucket, ObjectError, ObjectSummary, SharedUsage, Snapshot, SnapshotKind,
    SnapshotUsage,
};
use crate::net::message::{partition_op, root_op};
use buckets_ring::id::BucketId;
use futures::future::{try_join, try_join_all};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Keys of each side that one page of differences compares.
const COMPARED_KEYS: usize = 1000;

impl Store {
    /// Takes a snapshot, in a time that does not depend on the number of objects. Fails like [`Store::change_settings`].
    pub async fn take_snapshot(&self, bucket: &BucketInfo, name: &str) -> Result<Snapshot, ObjectError> {
        self.core.take_snapshot(bucket, name, SnapshotKind::Manual).await
    }

    /// Removes snapshots by their epochs. Fails with `InvalidBucketState` if one of them has a fork.
    pub async fn remove_snapshots(&self, bucket: &BucketInfo, epochs: Vec<u64>) -> Result<(), ObjectError> {
        match bucket.settings.sharing {
            Some(_) => self.core.remove_snapshots(bucket, epochs).await,
            None => Ok(()),
        }
    }

    /// A snapshot by its version or its name. Fails with `NoSuchSnapshot`, also if several have the name.
    pub async fn snapshot_named(&self, bucket: &str, text: &str) -> Result<Snapshot, ObjectError> {
        let find =
            || self.find_bucket(bucket, |record| record.info.settings.snapshots().named(text).cloned());
        if let Some(found) = find().await? {
            return Ok(found);
        }
        // This node may have been cut off when it was taken.
        self.core.refresh_root().await?;
        find().await?.ok_or(ObjectError::NoSuchSnapshot)
    }

    /// The names of the forks of a bucket by the epochs of their snapshots, as far as this node knows.
    pub fn forks_of(&self, bucket: BucketId) -> BTreeMap<u64, Vec<String>> {
        self.core.root.state.load().forks_of(bucket)
    }

    /// The bucket and the snapshot that a fork was made from, as far as this node knows.
    pub fn source_of(&self, fork: &BucketInfo) -> Option<(Arc<BucketInfo>, Snapshot)> {
        self.snapshot_of(*fork.settings.lower().first()?)
    }

    fn snapshot_of(&self, layer: Layer) -> Option<(Arc<BucketInfo>, Snapshot)> {
        let root = self.core.root.state.load();
        let source = &root.buckets.values().find(|record| record.info.id == layer.bucket)?.info;
        Some((source.clone(), source.settings.snapshots().get(layer.epoch.into())?.clone()))
    }

    /// Creates a bucket that begins with the objects of a snapshot; `None`: of a new one, which goes with the fork. It gets the default encryption
    /// of its source, and no other settings. Fails like [`Store::add_bucket`], with `NoSuchSnapshot` or with `InvalidBucketState`.
    pub async fn add_fork(
        &self,
        bucket: NewBucket,
        source: &BucketInfo,
        epoch: Option<u64>,
    ) -> Result<(), ObjectError> {
        let core = &self.core;
        if source.settings.lower().len() >= FORK_DEPTH_MAX {
            let why = format!(
                "A chain of forks has at most {FORK_DEPTH_MAX}. Copy the objects to a new bucket instead."
            );
            return Err(ObjectError::InvalidBucketState(why));
        }
        if self.cached_bucket(&bucket.name).is_some()
            && self.buckets().await?.iter().any(|known| known.name == bucket.name)
        {
            return Err(ObjectError::BucketExists);
        }
        let epoch = match epoch {
            Some(epoch) => epoch,
            None => core.take_snapshot(source, "", SnapshotKind::OfFork).await?.epoch,
        };
        let lower = [&[Layer { bucket: source.id, epoch }], source.settings.lower()].concat();
        let settings = BucketSettings {
            encryption: source.settings.encryption.clone(),
            sharing: Some(Arc::new(BucketFeatures { lower, ..BucketFeatures::default() })),
            ..BucketSettings::default()
        };
        // Before any client can know the bucket: a partition that takes it for an ordinary one would not cover what is deleted.
        let id = BucketId::from_random(core.env.random_id());
        core.ask_all_partitions(partition_op::SetSettings {
            bucket: id,
            number: 0,
            settings: settings.clone(),
        })
        .await?;
        let (name, has_lock) = (bucket.name.clone(), bucket.has_lock);
        let op = root_op::CreateFork { id, created_unix_ms: core.wall_unix_ms(), bucket, settings };
        let created = self.create_with(op, name.clone(), id, has_lock).await;
        let is_refused = matches!(
            created,
            Err(ObjectError::BucketExists
                | ObjectError::TooManyBuckets
                | ObjectError::OperationAborted
                | ObjectError::InvalidBucketState(_)
                | ObjectError::NoSuchSnapshot)
        );
        if is_refused && self.cached_bucket(&name).is_none_or(|known| known.id != id) {
            // The partitions then clean up as after a removed bucket.
            let _ = core.ask_all_partitions(partition_op::Seal { bucket: id, attempt: 0 }).await;
        }
        created
    }

    /// Removes a snapshot if it was taken for a fork, and has no other. If that fails, the root group's leader does it later.
    pub(super) async fn remove_snapshot_of_fork(&self, layer: Layer) {
        if let Some((source, Snapshot { kind: SnapshotKind::OfFork, .. })) = self.snapshot_of(layer) {
            let _ = self.core.remove_snapshots(&source, vec![layer.epoch]).await;
        }
    }

    /// What each snapshot of a bucket holds, by its epoch. Those that hold nothing may be missing.
    pub async fn snapshot_usages(
        &self,
        bucket: BucketId,
    ) -> Result<BTreeMap<u64, SnapshotUsage>, ObjectError> {
        let core = &self.core;
        let all =
            core.in_all_partitions(usize::MAX, async |share| core.sums_in(share.group, bucket).await).await?;
        let mut usages: BTreeMap<u64, SnapshotUsage> = BTreeMap::new();
        for (epoch, (objects, bytes)) in all.into_iter().flatten() {
            let usage = usages.entry(epoch).or_default();
            (usage.objects, usage.bytes) =
                (usage.objects.wrapping_add(objects), usage.bytes.wrapping_add(bytes));
        }
        Ok(usages)
    }

    /// How what is stored differs from what all buckets hold.
    pub async fn shared_usage(&self) -> Result<SharedUsage, ObjectError> {
        let core = &self.core;
        let all =
            core.in_all_partitions(usize::MAX, async |share| core.shared_usage_in(share.group).await).await?;
        let topology = core.map.topology();
        let of_classes = try_join_all(
            topology
                .groups
                .keyless
                .iter()
                .map(|partition| core.shared_usage_in(topology.group_of(*partition))),
        )
        .await?;
        Ok(all.into_iter().chain(of_classes).fold(SharedUsage::default(), |sum, usage| SharedUsage {
            borrowed_bytes: sum.borrowed_bytes.wrapping_add(usage.borrowed_bytes),
            kept_bytes: sum.kept_bytes.wrapping_add(usage.kept_bytes),
        }))
    }

    /// Compares the next keys with this prefix between a snapshot and the present: their ETags, their sizes, and the headers that `counts` names.
    pub async fn differences(
        &self,
        (bucket, epoch): (&str, u64),
        prefix: &str,
        after: Option<String>,
        counts: impl Fn(&str) -> bool,
    ) -> Result<DifferencePage, ObjectError> {
        let request = ListRequest {
            prefix: prefix.to_owned(),
            after,
            with_metadata: true,
            max_keys: COMPARED_KEYS,
            ..ListRequest::default()
        };
        let (past, present) = (self.clone().at(Some(epoch)), self.clone().at(None));
        let (then, now) = try_join(past.list(bucket, request.clone()), present.list(bucket, request)).await?;
        let next = [&then.next, &now.next].into_iter().flatten().min().cloned();
        let objects = |page: ListPage| {
            let objects = page.entries.into_iter().filter_map(|entry| match entry {
                ListEntry::Object(object) if next.as_ref().is_none_or(|next| *object.key <= **next) => {
                    Some(object)
                }
                _ => None,
            });
            objects.map(|object| (object.key.to_string(), object)).collect::<BTreeMap<_, _>>()
        };
        let content = |mut object: ObjectSummary| {
            object.headers.retain(|(name, _)| counts(name));
            object.headers.sort();
            (object.etag, object.size, object.headers)
        };
        let (mut then, mut keys) = (objects(then), Vec::new());
        for (key, object) in objects(now) {
            match then.remove(&key) {
                None => keys.push((key, Difference::Added)),
                Some(former) => {
                    keys.extend((content(former) != content(object)).then_some((key, Difference::Changed)))
                }
            }
        }
        keys.extend(then.into_keys().map(|key| (key, Difference::Deleted)));
        keys.sort_by(|(one, _), (other, _)| one.cmp(other));
        Ok(DifferencePage { keys, next })
    }
}
