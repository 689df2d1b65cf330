//! The interface of the store for the front end on one core. The other modules of this folder add the
//! operations.
//!
//! An `async fn` is compiled again, with all that it awaits, in each crate that awaits it. To avoid that
//! cost, large operations await a boxed future, which is compiled only in this crate.

use crate::api::{EventHandler, Gateway, ObjectError, ReadNeeds, ReportExpirations};
use crate::core::{Core, Next};
use crate::net::message::Refusal;
use crate::stats::activity::CountActivity;
use crate::stats::report::CertificateExpiry;
use buckets_ring::id::{BucketId, GroupId};

use std::rc::Rc;

/// The handle to the object store on one core. Cheap to clone, and `!Send`.
#[derive(Clone)]
pub struct Store {
    pub(crate) core: Rc<Core>,
    /// If set, requests may access only the bucket with this id. See [`Store::only`].
    pub(super) only: Option<BucketId>,
    /// The epoch of the snapshot to read, or `None` for the current state. See [`Store::at`].
    pub(super) epoch: Option<u64>,
    /// Whether a gateway bucket is treated as an ordinary bucket. This exposes what is stored locally: its
    /// cache, and the objects of completed uploads.
    pub(super) is_local: bool,
    /// Whether every bucket name resolves to [`BucketId::CATALOGS`]. That bucket cannot be reached by name in
    /// any other way.
    pub(super) is_of_catalogs: bool,
    /// The requirements of a read that a gateway bucket's cache may not meet. See [`Store::needing`].
    pub(super) needs: Option<Rc<ReadNeeds>>,
}

/// Whether a bucket's objects are stored in this deployment or at a gateway's remote store.
pub(super) enum Kind {
    Own(BucketId),
    Gateway(BucketId, Gateway),
}

impl Store {
    pub(crate) fn new(core: Rc<Core>) -> Store {
        Store { core, only: None, epoch: None, is_local: false, is_of_catalogs: false, needs: None }
    }

    /// Returns a handle for requests that were authorized for the bucket with this id. If another bucket has
    /// taken its name, the requests fail with `NoSuchBucket`, or with `Unavailable` if this node learns of
    /// the change only during the request.
    pub fn only(&self, bucket: BucketId) -> Store {
        Store { only: Some(bucket), ..self.clone() }
    }

    /// Returns a handle for the snapshot with this epoch, or for the current state if `epoch` is `None`. On a
    /// snapshot, reads and listings show the snapshot's objects or fail with `NoSuchSnapshot`, and other
    /// operations on objects are refused.
    pub fn at(self, epoch: Option<u64>) -> Store {
        Store { epoch, ..self }
    }

    /// Returns a handle for a read with the given requirements, which the cache of a gateway bucket may not
    /// meet.
    pub fn needing(self, needs: ReadNeeds) -> Store {
        Store { needs: Some(Rc::new(needs)), ..self }
    }

    /// The id of this node. The id is not secret.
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

    /// Whether writes are acknowledged before they are flushed.
    pub fn flushes_in_background(&self) -> bool {
        self.core.map.background_flush.load().is_some()
    }

    /// Fails with `Conflict` and instructions for the operator if [`Store::flushes_in_background`] is true.
    /// `what` names the refused feature in the error message.
    pub fn check_flushed(&self, what: &str) -> Result<(), ObjectError> {
        if self.flushes_in_background() {
            Err(ObjectError::Conflict(format!(
                "{what} is not possible while the deployment flushes in the background: restart its node with `--flush always`"
            )))
        } else {
            Ok(())
        }
    }

    /// Returns whether this core leads the root group. Normally exactly one core in the deployment does, but
    /// not during a leader change or while the group has no majority.
    pub fn leads_root(&self) -> bool {
        self.core.host.leader_term(GroupId::ROOT).is_some()
    }

    /// Starts a background worker for the front end. `first` specifies when its first step runs. Each step
    /// returns when the next step is due.
    pub fn start_worker(
        &self,
        name: &'static str,
        first: Next,
        mut step: impl AsyncFnMut() -> Next + 'static,
    ) {
        self.core.start_worker(name, first, async move |_| step().await);
    }

    /// Spawns a task that runs part of a worker's current step.
    pub fn spawn_part_of_step(&self, part: impl Future<Output = ()> + 'static) {
        self.core.spawn_part_of_step(part);
    }

    /// Records the result of the front end's background work, so that a repeated failure is reported. `work`
    /// is a verb phrase that follows the word "cannot" in the report.
    pub fn attempted<T>(&self, work: &'static str, result: Result<T, ObjectError>) -> Option<T> {
        self.core.attempted(work, "", result)
    }

    /// Sets the handler that delivers notification events for the partitions that this core leads.
    pub fn handle_events(&self, handler: Rc<dyn EventHandler>) {
        self.core.hooks.event_handler.replace(Some(handler));
    }

    /// Sets the callback that learns what lifecycle rules delete in the partitions that this core leads.
    pub fn report_expirations_to(&self, report: ReportExpirations) {
        self.core.hooks.expirations.replace(Some(report));
    }

    /// Sets the callback that tells when the node's certificates expire, for the report of this core.
    pub fn read_certificates_with(&self, read: Box<dyn Fn() -> CertificateExpiry>) {
        self.core.hooks.certificates.replace(Some(read));
    }

    /// Sets the callback that counts the client requests on this core.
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
