//! The interface of the store for the front end on one core. The other modules of this folder add the operations; those that only change or delete
//! versions are here.

use crate::api::{
    ChangeableHeader, Deleted, Deletion, EventHandler, Gateway, LockChange, ObjectError, Requester,
    VersionId, WriteCondition,
};
use crate::core::{Core, Next};
use crate::net::message::{Refusal, partition_op};
use crate::stats::activity::CountActivity;
use buckets_ring::id::{BucketId, GroupId};
use std::collections::BTreeMap;
use std::rc::Rc;

/// The store, on one core. Cheap to clone; `!Send`.
#[derive(Clone)]
pub struct Store {
    pub(crate) core: Rc<Core>,
    /// See [`Store::only`].
    pub(super) only: Option<BucketId>,
    /// See [`Store::at`].
    pub(super) epoch: Option<u64>,
    /// Whether gateway buckets are seen as what they store here: their caches, and the objects of completed uploads.
    pub(super) is_local: bool,
}

/// Who has the objects of a bucket.
pub(super) enum Kind {
    Own(BucketId),
    Gateway(BucketId, Gateway),
}

impl Store {
    pub(crate) fn new(core: Rc<Core>) -> Store {
        Store { core, only: None, epoch: None, is_local: false }
    }

    /// The same store for requests that were allowed for this bucket. If another one has its name by now, they fail with `NoSuchBucket`.
    pub fn only(&self, bucket: BucketId) -> Store {
        Store { only: Some(bucket), ..self.clone() }
    }

    /// The same store for the snapshot with this epoch; `None`: for the present. Reads and listings of objects then show what the snapshot
    /// sees, or fail with `NoSuchSnapshot`. Other operations on objects are refused.
    pub fn at(self, epoch: Option<u64>) -> Store {
        Store { epoch, ..self }
    }

    /// The id of this node, which is no secret.
    pub fn node_id(&self) -> [u8; 16] {
        self.core.map.own_node().id.0
    }

    /// The name of this node: its host, and its port for other nodes.
    pub fn node_name(&self) -> &str {
        &self.core.map.own_node().name
    }

    /// The environment of this core.
    pub fn env(&self) -> &buckets_env::Env {
        &self.core.env
    }

    /// Changes the lock of a version. Fails like `head`, or with `Locked` or `NoObjectLock`.
    pub async fn set_lock(
        &self,
        bucket: &str,
        key: &str,
        version: Option<VersionId>,
        change: LockChange,
    ) -> Result<(), ObjectError> {
        let bucket = self.own_bucket(bucket, "locks").await?;
        let group = self.core.map.group_for(bucket, key);
        self.core
            .ask_group(group, partition_op::SetLock { bucket, key: key.to_owned(), version, change })
            .await?;
        Ok(())
    }

    /// Deletes a key, or permanently removes one of its versions. Succeeds if it does not exist.
    pub async fn delete(
        &self,
        bucket: &str,
        key: &str,
        version: Option<VersionId>,
        condition: WriteCondition,
    ) -> Result<Deleted, ObjectError> {
        let deletion = Deletion { key: key.to_owned(), version, condition, bypasses_governance: false };
        let mut results = self.delete_many(bucket, vec![deletion], None).await;
        results.pop().ok_or_else(|| ObjectError::Internal("a deletion has no result".into()))?
    }

    /// Executes several deletions; returns a result for each, in order. `requester`: who deletes, if the bucket has notifications.
    pub async fn delete_many(
        &self,
        bucket: &str,
        deletions: Vec<Deletion>,
        requester: Option<Box<Requester>>,
    ) -> Vec<Result<Deleted, ObjectError>> {
        let bucket = match self.kind_of(bucket).await {
            Ok(Kind::Own(bucket)) => bucket,
            Ok(Kind::Gateway(id, gateway)) => {
                return Box::pin(self.delete_through((bucket, id, gateway), deletions)).await;
            }
            Err(error) => return vec![Err(error); deletions.len()],
        };
        let mut results = vec![Ok(Deleted::default()); deletions.len()];
        let mut left: Vec<usize> = (0..deletions.len()).collect();
        while !left.is_empty() {
            let mut of_group: BTreeMap<GroupId, Vec<usize>> = BTreeMap::new();
            for at in left.drain(..) {
                of_group.entry(self.core.map.group_for(bucket, &deletions[at].key)).or_default().push(at);
            }
            let answers = of_group.into_iter().map(async |(group, places)| {
                let deletions = places.iter().map(|at| deletions[*at].clone()).collect();
                let op = partition_op::Delete { bucket, deletions, requester: requester.clone() };
                (places, self.core.ask_group(group, op).await)
            });
            for (places, answer) in futures::future::join_all(answers).await {
                let of_group = match answer {
                    Ok(of_group) if of_group.len() == places.len() => of_group,
                    Ok(_) => {
                        vec![Err(ObjectError::Internal("a deletion has no result".into())); places.len()]
                    }
                    Err(Refusal::Split) => {
                        left.extend(places);
                        continue;
                    }
                    Err(refusal) => vec![Err(ObjectError::from(refusal)); places.len()],
                };
                for (at, result) in places.into_iter().zip(of_group) {
                    results[at] = result;
                }
            }
        }
        results
    }

    /// Replaces a header of an object, such as its tags, and returns the version. `requester` as in [`Store::delete_many`]. Fails
    /// with `NoSuchKey`, `NoSuchVersion`, `DeleteMarker` or `PreconditionFailed`.
    pub async fn set_header(
        &self,
        bucket: &str,
        key: &str,
        version: Option<VersionId>,
        (header, value): (ChangeableHeader, Option<String>),
        condition: WriteCondition,
        requester: Option<Box<Requester>>,
    ) -> Result<Option<VersionId>, ObjectError> {
        let bucket = self.own_bucket(bucket, "tags or access control lists of objects").await?;
        let group = self.core.map.group_for(bucket, key);
        let key = key.to_owned();
        let op = partition_op::SetHeader { bucket, key, version, header, value, condition, requester };
        Ok(self.core.ask_group(group, op).await?)
    }

    /// Whether the format level allows [`WriteCondition::IfNewest`], and setting [`ChangeableHeader::ReplicationTo`] to pending.
    pub fn orders_replication(&self) -> bool {
        crate::records::format_level::ORDERED_REPLICATION.check(&self.core.map.topology()).is_ok()
    }

    /// Whether this core leads the root group. But for moments, one core of the deployment does.
    pub fn leads_root(&self) -> bool {
        self.core.host.leader_term(GroupId::ROOT).is_some()
    }

    /// Starts a worker of the front end. `first`: when it takes its first step; each step says when the next one is due.
    pub fn start_worker(
        &self,
        name: &'static str,
        first: Next,
        mut step: impl AsyncFnMut() -> Next + 'static,
    ) {
        self.core.start_worker(name, first, async move |_| step().await);
    }

    /// Lets a part of a worker's current step go on in a task of its own.
    pub fn spawn_part_of_step(&self, part: impl Future<Output = ()> + 'static) {
        self.core.spawn_part_of_step(part);
    }

    /// Notes the result of background work of the front end, so that a failure that repeats is reported. `work` follows "cannot".
    pub fn attempted<T>(&self, work: &'static str, result: Result<T, ObjectError>) -> Option<T> {
        self.core.attempted(work, "", result)
    }

    /// Sets who delivers the events of buckets with notifications, for the partitions that this core leads.
    pub fn handle_events(&self, handler: Rc<dyn EventHandler>) {
        self.core.hooks.event_handler.replace(Some(handler));
    }

    /// Sets who counts the requests of clients to this core.
    pub fn count_activity_with(&self, count: CountActivity) {
        self.core.hooks.activity.replace(Some(count));
    }
}

impl From<Refusal> for ObjectError {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::Object(error) => error,
            Refusal::Overloaded | Refusal::BeingRenamed => ObjectError::SlowDown,
            Refusal::NoSpace => ObjectError::NoSpace,
            other => ObjectError::Unavailable(other.to_string()),
        }
    }
}
