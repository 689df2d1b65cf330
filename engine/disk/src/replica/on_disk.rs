//! A replica as seen by its disk: its log records, and an index that is open either on this core or on
//! another core.

use super::log::ReplicaLog;
use super::messages::{Closing, LogLimits, Progress, ReplicaCore, ReplicaKey, Report, ToReplica, Upkeep};
use super::state::ReplicaState;
use super::store::{Port, ReplicaStore};
use crate::counters::{Counters, add};
use crate::error::NotStarted;
use crate::limits::DiskOptions;
use crate::raft_log::LogEntry;
use crate::wal::{Lsn, Wal};
use buckets_env::{Env, NotifyAll};
use buckets_index::{DetachedIndex, Index, IndexError};
use std::cell::{Cell, RefCell};
use std::rc::Rc;

/// Where the replica of a group runs, as seen from the core of its disk.
pub enum ReplicaPlace {
    /// The disk has no replica of the group.
    Absent,
    /// The replica's index is open on this core.
    Here(ReplicaStore),
    /// The replica runs on another core: see [`crate::Disk::run_replica_on`].
    OnOtherCore,
    /// The replica's index was closed on this core for a handover, but is not open on another core: the other
    /// core has closed it, or the handover has failed or is not complete.
    Stopped,
}

pub(crate) struct Replica {
    pub(crate) key: ReplicaKey,
    pub(crate) log: Rc<ReplicaLog>,
    pub(crate) limits: LogLimits,
    pub(crate) index: RefCell<IndexPlace>,
    counters: Counters,
    /// Whether a flush that `start_flush` started is in progress.
    is_flushing: Cell<bool>,
}

#[derive(Clone)]
pub(crate) enum IndexPlace {
    Here(ReplicaStore),
    Away(Rc<Away>),
}

/// The state that the disk keeps for a replica that it has handed to another core.
pub(crate) struct Away {
    key: ReplicaKey,
    core: ReplicaCore,
    pub(crate) index: DetachedIndex,
    pub(crate) progress: Cell<Progress>,
    pub(crate) report: RefCell<Report>,
    pub(crate) awaits_report: Cell<bool>,
    /// The upkeep that was sent last.
    last_upkeep: Cell<Upkeep>,
    pub(crate) started: RefCell<Option<Result<(), NotStarted>>>,
    pub(crate) flushed: RefCell<Option<Result<(), IndexError>>>,
    /// Whether the other core has been given the replica and has not closed it yet.
    pub(crate) is_open: Cell<bool>,
    pub(crate) answered: NotifyAll,
}

impl Away {
    pub(crate) fn new(key: ReplicaKey, core: ReplicaCore, index: DetachedIndex, progress: Progress) -> Away {
        Away {
            key,
            core,
            index,
            progress: Cell::new(progress),
            report: RefCell::default(),
            awaits_report: Cell::new(false),
            last_upkeep: Cell::default(),
            started: RefCell::default(),
            flushed: RefCell::default(),
            is_open: Cell::new(false),
            answered: NotifyAll::default(),
        }
    }

    /// Returns whether sending `upkeep` can be skipped: it requests nothing, it cancels no earlier request,
    /// and the replica has flushed everything that it has applied.
    fn can_do_without(&self, upkeep: Upkeep) -> bool {
        let progress = self.progress.get();
        upkeep == Upkeep::default()
            && self.last_upkeep.get() == upkeep
            && progress.flushed >= progress.applied
    }

    pub(crate) fn send(&self, message: ToReplica) {
        if self.is_open.get() {
            self.core.send(self.key, message);
        }
    }

    /// Returns whether the replica has started on the other core and accepts requests.
    pub(crate) fn is_running(&self) -> bool {
        self.is_open.get() && matches!(*self.started.borrow(), Some(Ok(())))
    }

    async fn flush(&self) -> Result<(), IndexError> {
        if self.is_running() {
            self.send(ToReplica::Flush);
        }
        self.answered
            .until(|| if self.is_running() { self.flushed.take() } else { Some(Err(IndexError::Closed)) })
            .await
    }

    /// Tells the other core to close the replica, and waits for its confirmation without a timeout.
    pub(crate) async fn close(&self, closing: Closing) {
        self.send(ToReplica::Close(closing));
        self.answered.until(|| (!self.is_open.get()).then_some(())).await;
    }
}

impl Replica {
    /// Creates a replica on this core, and returns it together with its store.
    pub(crate) fn new(
        key: ReplicaKey,
        index: Index,
        state: ReplicaState,
        wal: &Wal,
        counters: &Counters,
        options: &DiskOptions,
    ) -> (Rc<Replica>, ReplicaStore) {
        let log = Rc::new(ReplicaLog {
            group: key.1,
            wal: wal.clone(),
            state: RefCell::new(state),
            last_change: Cell::new(Lsn(0)),
        });
        let limits = LogLimits {
            record_entries_bytes_max: log.record_entries_bytes_max(),
            tail_bytes_max: options.log_tail_bytes_max,
            tail_entries_max: options.log_tail_entries_max,
            retained_bytes_max: options.log_retained_bytes_max,
        };
        let store = ReplicaStore::new(key, index, Port::SameCore(log.clone()), limits);
        let index = RefCell::new(IndexPlace::Here(store.clone()));
        (
            Rc::new(Replica {
                key,
                log,
                limits,
                index,
                counters: counters.clone(),
                is_flushing: Cell::new(false),
            }),
            store,
        )
    }

    pub(crate) fn index(&self) -> IndexPlace {
        self.index.borrow().clone()
    }

    pub(crate) fn away(&self) -> Option<Rc<Away>> {
        match self.index() {
            IndexPlace::Here(_) => None,
            IndexPlace::Away(away) => Some(away),
        }
    }

    pub(crate) fn place(&self) -> ReplicaPlace {
        match self.index() {
            IndexPlace::Here(store) => ReplicaPlace::Here(store),
            IndexPlace::Away(away) if away.is_open.get() => ReplicaPlace::OnOtherCore,
            IndexPlace::Away(_) => ReplicaPlace::Stopped,
        }
    }

    pub(crate) fn progress(&self) -> Progress {
        match self.index() {
            IndexPlace::Here(store) => store.progress(),
            IndexPlace::Away(away) => away.progress.get(),
        }
    }

    pub(crate) fn retained_bytes(&self) -> usize {
        match self.index() {
            IndexPlace::Here(store) => store.report().retained_bytes,
            IndexPlace::Away(away) => away.report.borrow().retained_bytes,
        }
    }

    pub(crate) fn table_bytes(&self) -> u64 {
        match self.index() {
            IndexPlace::Here(store) => store.report().table_bytes,
            IndexPlace::Away(away) => away.report.borrow().table_bytes,
        }
    }

    pub(crate) fn failure(&self) -> Option<IndexError> {
        match self.index() {
            IndexPlace::Here(store) => store.index().failure(),
            IndexPlace::Away(away) => away.report.borrow().failure.clone(),
        }
    }

    pub(crate) fn lacks_space(&self) -> bool {
        match self.index() {
            IndexPlace::Here(store) => store.index().lacks_space(),
            IndexPlace::Away(away) => away.report.borrow().lacks_space,
        }
    }

    pub(crate) fn has_damaged_tables(&self) -> bool {
        match self.index() {
            IndexPlace::Here(store) => store.report().has_damaged_tables,
            IndexPlace::Away(away) => away.report.borrow().has_damaged_tables,
        }
    }

    /// Passes `upkeep` to the replica. While this core is idle (`is_resting`), a replica on another core is
    /// not woken unless there is something to do. The `Report` of such a replica is still refreshed whenever
    /// `upkeep` contains a periodic request, such as `flushes_deletions`.
    pub(crate) fn keep_up(&self, upkeep: Upkeep, is_resting: bool) {
        match self.index() {
            IndexPlace::Here(store) => store.keep_up(upkeep),
            IndexPlace::Away(away) if is_resting && away.can_do_without(upkeep) => {}
            IndexPlace::Away(away) => {
                if away.is_running() && !away.awaits_report.replace(true) {
                    away.last_upkeep.set(upkeep);
                    away.send(ToReplica::Upkeep(upkeep));
                }
            }
        }
    }

    /// Drops some of the flushed entries from memory. Returns whether there may be more to drop.
    pub(crate) fn compact(&self) -> bool {
        match self.index() {
            IndexPlace::Here(store) => store.compact(),
            IndexPlace::Away(away) => {
                self.log.state.borrow_mut().log.compact(away.progress.get().truncated, 0, 0)
            }
        }
    }

    /// Closes the index, and returns once it has stopped writing.
    pub(crate) async fn close_index(&self) {
        match self.index() {
            IndexPlace::Here(store) => store.index().clone().close().await,
            IndexPlace::Away(away) => away.close(Closing::LeaveToLog).await,
        }
    }

    /// Returns the LSN of the oldest write-ahead log record that this replica needs, or `None` if it needs no
    /// record.
    pub(crate) fn needed_lsn(&self) -> Option<u64> {
        self.log.needed_lsn(self.progress().flushed)
    }

    /// Returns the size of the entries that are not applied yet. Flushing the index does not free these
    /// entries.
    pub(crate) fn unapplied_bytes(&self) -> usize {
        self.log.state.borrow().log.bytes_after(self.progress().applied)
    }

    /// Works towards making the records before `until_lsn` unnecessary for this replica. Logs the unflushed
    /// entries in those records again if they total at most `relog_bytes_max`, or if the replica is stopped
    /// and cannot flush. Otherwise starts a flush of the index first. If `relog_bytes_max` is `None`, which
    /// means that the log is waiting for space, nothing is logged. Does nothing while an earlier flush is in
    /// progress.
    pub(crate) fn release_log(self: &Rc<Self>, env: &Env, relog_bytes_max: Option<usize>, until_lsn: u64) {
        if self.is_flushing.get() {
            return;
        }
        let runs = self.log.state.borrow().log.unflushed_before(self.progress().flushed, until_lsn);
        let bytes: usize = runs.iter().flatten().map(LogEntry::bytes).sum();
        let cannot_flush = matches!(self.place(), ReplicaPlace::Stopped);
        if relog_bytes_max.is_some_and(|max| bytes <= max || cannot_flush) {
            return self.relog(until_lsn);
        }
        add(&self.counters.wal_forced_flushes, 1);
        self.start_flush(env, if relog_bytes_max.is_some() { until_lsn } else { 0 });
    }

    /// Starts a flush of the index, unless one is in progress. After the flush, entries that are still
    /// unflushed and were logged before `until_lsn` are logged again.
    pub(crate) fn start_flush(self: &Rc<Self>, env: &Env, until_lsn: u64) {
        if self.is_flushing.replace(true) {
            return;
        }
        let replica = self.clone();
        env.spawn(async move {
            // A failed flush is not reported here. A fatal error poisons the index, which the housekeeping
            // detects.
            let flushed = match replica.index() {
                IndexPlace::Here(store) => store.index().flush().await,
                IndexPlace::Away(away) => away.flush().await,
            };
            replica.is_flushing.set(false);
            if flushed.is_ok() {
                replica.compact();
                // Uncommitted entries cannot be flushed, so log them again.
                replica.relog(until_lsn);
            }
        });
    }

    fn relog(&self, until_lsn: u64) {
        add(&self.counters.wal_relogs, self.log.relog(self.progress().flushed, until_lsn).into());
    }
}
