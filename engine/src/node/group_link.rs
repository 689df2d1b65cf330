//! Connects a core's replicas to the core: carries their Raft messages to the other members of their groups,
//! and starts and stops replicas for their disks.

use crate::core::Core;
use crate::disks::{old_copy, replicas};
use crate::times;
use buckets_disk::{DiskError, NotStarted, ReplicaRunner, ReplicaStore};
use buckets_meta::{GroupMessage, Transport};
use buckets_ring::id::DiskUuid;
use futures::future::LocalBoxFuture;
use std::cell::RefCell;
use std::rc::{Rc, Weak};
use std::sync::atomic::Ordering;

pub(super) struct GroupLink {
    /// The reference is weak because the core owns the `GroupHost`, which owns this link.
    pub(super) core: RefCell<Weak<Core>>,
}

impl Transport for GroupLink {
    fn send(&self, message: GroupMessage) {
        let Some(core) = self.core.borrow().upgrade() else { return };
        if core.map.is_fenced_in(message.group) {
            return;
        }
        let Some(disk) = core.map.disk_of(message.to) else { return };
        let Some(to) = core.map.core_of(disk) else { return };
        // The message may be lost, which is harmless because Raft retransmits.
        if to.node != core.map.own {
            core.nodes.send(to, message);
        } else {
            core.deliver(message);
        }
    }

    fn process_of(&self, disk: DiskUuid) -> Option<u64> {
        let core = self.core.borrow().upgrade()?;
        let node = core.map.disk(core.map.disk_of(disk)?).node;
        (node != core.map.own).then_some(node.into())
    }
}

impl ReplicaRunner for GroupLink {
    fn start(&self, store: ReplicaStore) -> LocalBoxFuture<'_, Result<(), NotStarted>> {
        Box::pin(async move {
            let core = self.core.borrow().upgrade().ok_or_else(|| NotStarted::for_now(DiskError::Closed))?;
            replicas::start_replica(&core, store).await
        })
    }

    fn stop(&self, store: ReplicaStore) -> LocalBoxFuture<'_, ()> {
        Box::pin(async move {
            let Some(core) = self.core.borrow().upgrade() else { return };
            let group = store.group();
            core.host.remove_replica(group, store.disk()).await;
            core.failures.forget(&group);
            if let Some(disk) = core.map.disk_of(store.disk()) {
                core.table_scrubs.forget(group, disk);
            }
        })
    }
}

/// Registers a callback that makes a disk read-only when one of its replicas fails, so that the disk no
/// longer counts as a voter in service. A disk that is already out of service is left alone, because it may
/// be reopened.
pub(super) fn watch_failures(core: &Rc<Core>) {
    let watching = Rc::downgrade(core);
    core.host.on_failure(move |failure| {
        let Some(core) = watching.upgrade() else { return };
        let Some(index) = core.map.disk_of(failure.disk) else { return };
        let Some(owner) = core.map.core_of(index) else { return };
        let opening = core.map.disk(index).openings.load(Ordering::SeqCst);
        let report = move |core: &Rc<Core>| {
            if core.map.disk(index).openings.load(Ordering::SeqCst) != opening {
                return;
            }
            core.make_read_only(index, &failure.reason);
            if failure.is_old_copy {
                let inside = core.clone();
                core.env.run_at_once(async move { old_copy::mark(&inside, index).await });
            }
        };
        core.env.clone().spawn(async move {
            while core.tell(owner.core, report.clone()).is_err() {
                core.env.sleep(times::POLL_FAST).await;
            }
        });
    });
}
