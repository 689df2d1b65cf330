//! Log flushes that replicas wait for. All replicas of a disk share its log.

use super::{Core, ReplicaHandle};
use buckets_disk::{Lsn, Wal};
use buckets_env::NotifyAll;
use buckets_ring::id::DiskUuid;
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;

/// The flushes of one disk, in log order.
pub(super) struct FlushQueue {
    waiting: RefCell<VecDeque<(Lsn, Rc<ReplicaHandle>, u64)>>,
    changed: NotifyAll,
    wal: Wal,
    is_closed: Cell<bool>,
}

impl FlushQueue {
    /// See [`crate::replica::Effects::flushes`].
    pub(super) fn extend(&self, replica: &Rc<ReplicaHandle>, flushes: Vec<(Lsn, u64)>) {
        let flushes = flushes.into_iter().map(|(lsn, number)| (lsn, replica.clone(), number));
        self.waiting.borrow_mut().extend(flushes);
        self.changed.notify();
    }

    pub(super) fn close(&self) {
        self.waiting.borrow_mut().clear();
        self.is_closed.set(true);
        self.changed.notify();
    }
}

impl Core {
    pub(super) fn open_flush_queue(self: &Rc<Core>, disk: DiskUuid, wal: Wal) {
        let mut queues = self.flush_queues.borrow_mut();
        if queues.contains_key(&disk) {
            return;
        }
        let queue = Rc::new(FlushQueue {
            waiting: RefCell::default(),
            changed: NotifyAll::default(),
            wal,
            is_closed: Cell::new(false),
        });
        queues.insert(disk, queue.clone());
        self.env.spawn_as("Raft", Core::follow_flushes(self.clone(), disk, queue));
    }

    async fn follow_flushes(self: Rc<Core>, disk: DiskUuid, queue: Rc<FlushQueue>) {
        loop {
            let changed = queue.changed.notified();
            let first = queue.waiting.borrow().front().map(|(lsn, _, _)| *lsn);
            if queue.is_closed.get() {
                return;
            }
            let Some(lsn) = first else {
                changed.await;
                continue;
            };
            if let Err(error) = queue.wal.durable(lsn).await {
                tracing::debug!(%disk, %error, "disk failed, its replicas leave their groups");
                self.stop_disk(disk);
                return;
            }
            let durable = queue.wal.durable_lsn();
            let mut waiting = queue.waiting.borrow_mut();
            while waiting.front().is_some_and(|(lsn, _, _)| *lsn <= durable) {
                let Some((_, replica, number)) = waiting.pop_front() else { break };
                replica.flushed.set(number);
                self.mark_due(&replica);
            }
        }
    }
}
