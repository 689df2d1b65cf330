//! One core of a node: its disks, its replicas, and its connections to other cores and nodes.
//!
//! What must hold:
//! - A request for a disk or a Raft group is served by the core that owns that disk or group. Reads and
//!   appends of blocks are the exception: any core of the disk's node can do part of their work. Callers use
//!   the same function whether the owner is this core or another core.
//! - A request for a partition finds the partition's leader, or fails before its deadline.
//! - A change that may have been executed is not retried.
//! - Once a leader has begun to process a change, it runs the change to completion, even if the caller goes
//!   away.

pub(crate) mod background;
mod bucket_names;
pub(crate) mod budgets;
pub(crate) mod caches;
pub(crate) mod codecs;
pub(crate) mod damage;
pub(crate) mod hooks;
pub(crate) mod identity_turns;
pub(crate) mod invariants;
pub(crate) mod keys;
pub(crate) mod led_partitions;
pub(crate) mod messaging;
pub(crate) mod open_uploads;
pub(crate) mod raft;
pub(crate) mod read_events;
pub(crate) mod reads;
pub(crate) mod remotes;
pub(crate) mod root_view;

use crate::api::Remotes;
use crate::format::DiskSizes;
use crate::health::slow_disks::DiskLatencies;
use crate::limits::Limits;
use crate::map::{CoreId, DiskIndex, DiskState, NodeMap};
use crate::net::exchange::{CoreMessage, Exchange};
use crate::net::message::{Answer, Leadership, Refusal, Request};
use crate::net::peers::Nodes;
use crate::records::manifest::ChunkOwner;
use crate::records::root_state::RootState;
use crate::sizing::Sizing;
use crate::stats::counters::{CoreCounters, LiveCounters};
use crate::stats::timings::CurrentRequest;
use crate::times;
use arc_swap::ArcSwap;
use background::failures::Failures;
pub use background::workers::Next;
use background::workers::Workers;
use buckets_disk::{Disk, MirroredReplicas, ReplicaCore};
use buckets_env::{Env, Instant, NotifyAll};
use buckets_meta::GroupHost;
pub use buckets_meta::View;
use buckets_ring::id::{GroupId, ObjectId};
use budgets::Budgets;
use caches::Caches;
use codecs::{Codecs, CodecsSetup};
use damage::scrubs::DiskScrub;
pub use damage::scrubs::ScrubOptions;
use futures::future::LocalBoxFuture;
use hooks::Hooks;
use keys::Keys;
use led_partitions::LedPartitions;
use reads::open_reads::OpenReads;
use root_view::RootView;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// Serves a request for this core: [`crate::node::serve`].
pub(crate) type Serve = fn(&Rc<Core>, Request) -> LocalBoxFuture<'_, Answer>;

/// The state of one core.
pub(crate) struct Core {
    /// The interface for all I/O and other access to the outside world.
    pub(crate) env: Env,
    /// The number of this core on its node.
    pub(crate) number: usize,
    /// When this core started.
    pub(crate) started: Instant,
    /// The settings with which this core was started.
    pub(crate) options: CoreOptions,
    /// Sizes of pages, queues and caches.
    pub(crate) limits: Limits,
    /// Serves the requests for this core.
    pub(crate) serve: Serve,
    /// The nodes, disks and partitions, shared by the cores of this node.
    pub(crate) map: Arc<NodeMap>,
    /// The queues between the cores of this node.
    pub(crate) exchange: Exchange<Core>,
    /// The connections to other nodes.
    pub(crate) nodes: Rc<Nodes>,
    /// The open disks of this core.
    pub(crate) disks: RefCell<BTreeMap<DiskIndex, Disk>>,
    /// The disks of this core that were reopened after a failed write.
    pub(crate) failed_disks: RefCell<BTreeSet<DiskIndex>>,
    /// The scrub state of each disk of this core.
    pub(crate) scrubs: RefCell<BTreeMap<DiskIndex, Rc<DiskScrub>>>,
    /// Damaged files whose data exists on no other disk.
    pub(crate) damaged_files: damage::damaged_files::DamagedFiles,
    /// The replicas that this core runs.
    pub(crate) host: GroupHost,
    /// The stores of the replicas that this core runs for disks that belong to other cores.
    pub(crate) mirrors: Rc<MirroredReplicas>,
    /// The table scrubs of the replicas that this core runs for disks of other cores.
    pub(crate) table_scrubs: damage::table_scrub::ForOtherCores,
    /// Handles for passing a replica to another core, indexed by core.
    pub(crate) replica_cores: Vec<ReplicaCore>,
    /// The latest known leader of each Raft group.
    leaders: RefCell<BTreeMap<GroupId, Leadership>>,
    /// The entries of `leaders` whose leader is on this node. Heartbeats and periodic tasks need these
    /// entries, and must not iterate over all groups.
    leaders_here: RefCell<BTreeMap<GroupId, Leadership>>,
    /// Notified whenever `leaders` changes.
    leader_found: NotifyAll,
    /// The partitions that this core leads.
    pub(crate) partitions: LedPartitions,
    /// The Raft groups that are being split.
    pub(crate) splits: raft::splits::Splits,
    /// Buckets, users and the topology, which the root group decides.
    pub(crate) root: RootView,
    /// The keys for bodies and for the secret keys of users.
    pub(crate) keys: Keys,
    /// Tiers and other remote stores.
    pub(crate) remotes: remotes::RemoteStores,
    pub(crate) migration_room: budgets::migration_room::MigrationRoom,
    /// The `INTELLIGENT_TIERING` versions that clients have read, and whose time on the local disks has yet
    /// to be extended. A background task takes the entries and records the extension.
    pub(crate) read_lately: RefCell<BTreeMap<ObjectId, ChunkOwner>>,
    /// The events of reads that wait to be sent.
    pub(crate) read_events: read_events::ReadEvents,
    /// The erasure codecs, compressor and hashers that process bodies.
    pub(crate) codecs: Codecs,
    /// Limits on the memory and concurrency of work in progress.
    pub(crate) budgets: Budgets,
    /// Caches of recently read blocks, manifests and rules.
    pub(crate) caches: Caches,
    /// The measured latencies of disks, on this node and on other nodes.
    pub(crate) latencies: DiskLatencies,
    /// The blocks that are being read for clients.
    pub(crate) reads_in_flight: reads::reads_in_flight::ReadsInFlight,
    /// The versions that are being read.
    pub(crate) open_reads: OpenReads,
    /// The uploads in progress, for which a node waits before it stops.
    pub(crate) open_uploads: open_uploads::OpenUploads,
    /// The bad chunks that were recently reported to their partitions, as a bit mask per part. Keeps readers
    /// from repeating a report.
    reported_chunks: RefCell<BTreeMap<ObjectId, u32>>,
    /// The timestamp in the id of the last upload that this core created.
    pub(crate) last_upload_ms: Cell<u64>,
    /// The request that is currently running, and the record of what it has waited for.
    pub(crate) current: CurrentRequest,
    /// Counters for operators, accumulated since the core started.
    pub(crate) counters: LiveCounters,
    /// The background workers of this core.
    pub(crate) workers: Workers,
    /// How far behind each kind of background work is.
    pub(crate) backlogs: background::backlog::Backlogs,
    /// Limits on the bytes that background work has in flight on each disk.
    disk_budgets: background::disk_budgets::DiskBudgets,
    /// The failures of background work.
    pub(crate) failures: Failures,
    /// Callbacks through which the front end does work for the engine.
    pub(crate) hooks: Hooks,
}

/// The settings of a core.
pub(crate) struct CoreOptions {
    pub(crate) disk_sizes: DiskSizes,
    /// Whether the disks are hard disks, which spend most of their time seeking.
    pub(crate) hard_disks: bool,
    pub(crate) sizing: Sizing,
    pub(crate) scrub: ScrubOptions,
    /// The length of a day for lifecycle rules.
    pub(crate) day_ms: u64,
    /// Whether events are dropped when too many are queued. If not, writes are rejected instead. The events
    /// of a change feed are never dropped.
    pub(crate) drops_events: bool,
    /// Whether new objects are encrypted even without a default encryption.
    pub(crate) always_encrypts: bool,
    /// Whether the core runs background maintenance. If not, it only answers requests.
    pub(crate) maintains: bool,
    /// Whether automatic healing is enabled: the core runs maintenance, and `heal_after` is set.
    pub(crate) heals: bool,
    /// Whether the small parts of appends are joined.
    pub(crate) joins_parts: bool,
}

/// The components of a core.
pub(crate) struct CoreParts {
    pub(crate) root: Arc<ArcSwap<RootState>>,
    pub(crate) env: Env,
    pub(crate) number: usize,
    pub(crate) serve: Serve,
    pub(crate) map: Arc<NodeMap>,
    pub(crate) exchange: Exchange<Core>,
    pub(crate) nodes: Rc<Nodes>,
    pub(crate) host: GroupHost,
    pub(crate) mirrors: Rc<MirroredReplicas>,
    pub(crate) replica_cores: Vec<ReplicaCore>,
    pub(crate) keys: Keys,
    pub(crate) remotes: Option<Arc<dyn Remotes>>,
    pub(crate) caches: Caches,
    pub(crate) codecs: CodecsSetup,
    pub(crate) splits: raft::splits::Splits,
    pub(crate) events_waiting_max: usize,
    pub(crate) unpacked_bytes_max: usize,
    pub(crate) options: CoreOptions,
    pub(crate) limits: Limits,
}

impl Core {
    pub(crate) fn new(parts: CoreParts) -> Rc<Core> {
        let budgets = Budgets::new(
            parts.env.available_memory(),
            parts.exchange.cores(),
            &parts.options.sizing,
            parts.options.hard_disks,
        );
        Rc::new(Core {
            number: parts.number,
            started: parts.env.now(),
            migration_room: budgets::migration_room::MigrationRoom::default(),
            remotes: remotes::RemoteStores::new(
                parts.remotes,
                parts
                    .options
                    .sizing
                    .of_core(remotes::REMOTE_BYTES_MAX, parts.exchange.cores())
                    .max(remotes::REMOTE_BYTES_MAX / 4),
            ),
            read_lately: RefCell::default(),
            read_events: read_events::ReadEvents::new(&parts.options.sizing, parts.exchange.cores()),
            latencies: DiskLatencies::new(parts.options.hard_disks),
            options: parts.options,
            limits: parts.limits,
            serve: parts.serve,
            map: parts.map,
            exchange: parts.exchange,
            nodes: parts.nodes,
            disks: RefCell::default(),
            failed_disks: RefCell::default(),
            scrubs: RefCell::default(),
            damaged_files: Default::default(),
            host: parts.host,
            mirrors: parts.mirrors,
            table_scrubs: Default::default(),
            replica_cores: parts.replica_cores,
            leaders: RefCell::default(),
            leaders_here: RefCell::default(),
            leader_found: NotifyAll::default(),
            partitions: LedPartitions::new(&parts.limits, parts.events_waiting_max, parts.unpacked_bytes_max),
            splits: parts.splits,
            root: RootView::new(parts.root),
            keys: parts.keys,
            codecs: Codecs::new(parts.env.clone(), parts.codecs, &budgets),
            budgets,
            caches: parts.caches,
            reads_in_flight: reads::reads_in_flight::ReadsInFlight::default(),
            open_reads: OpenReads::default(),
            open_uploads: Default::default(),
            reported_chunks: RefCell::default(),
            last_upload_ms: Cell::new(0),
            current: CurrentRequest::default(),
            counters: LiveCounters::default(),
            workers: Workers::default(),
            backlogs: background::backlog::Backlogs::default(),
            disk_budgets: background::disk_budgets::DiskBudgets::default(),
            failures: Failures::default(),
            hooks: Hooks::default(),
            env: parts.env,
        })
    }

    /// Returns the wall-clock time in Unix milliseconds, corrected to agree with the clocks of most nodes.
    pub(crate) fn wall_unix_ms(&self) -> u64 {
        self.env.unix_millis().saturating_add_signed(-self.map.own_node().clock_error_ms())
    }

    /// Records the result of an attempt at background work that is retried on failure: see
    /// [`Failures::end_attempt`].
    pub(crate) fn attempted<T>(
        &self,
        work: &'static str,
        subject: impl Display,
        result: Result<T, impl Display>,
    ) -> Option<T> {
        let error = result.as_ref().err().map(|error| error as &dyn Display);
        if let Some(error) = error {
            self.note_failed_part(work, &subject, error);
        }
        self.failures.end_attempt(work, &subject, self.env.now());
        result.ok()
    }

    /// Records a failure that does not abort the current attempt. The attempt counts as failed when it ends.
    pub(crate) fn note_failed_part(&self, work: &'static str, subject: &dyn Display, error: &dyn Display) {
        self.workers.note_error(work, subject, error, self.env.now());
        self.failures.note_failed_part(work, subject, error);
    }

    /// The number of cores of this node.
    pub(crate) fn cores(&self) -> usize {
        self.exchange.cores()
    }

    /// Returns how many cores of this node own disks. These are the lowest-numbered cores, unless disks were
    /// removed.
    pub(crate) fn cores_with_disks(&self) -> usize {
        self.map.disks_of(self.map.own).take(self.cores()).count()
    }

    /// Whether this core owns a disk.
    pub(crate) fn owns(&self, disk: DiskIndex) -> bool {
        self.map.core_of(disk) == Some(CoreId { node: self.map.own, core: self.number })
    }

    /// Marks this node as stopping, so that voters on other nodes take over the leadership of this core's
    /// Raft groups. Waits for at most `limit` until this core leads no group that has a voter in service on
    /// another node.
    pub(crate) async fn hand_over(&self, limit: Duration) {
        self.map.own_node().end();
        let start = self.env.now();
        let elsewhere =
            |voter: DiskIndex| self.map.disk(voter).node != self.map.own && self.map.in_service(voter);
        let leads = || {
            let mut transferable = self.map.groups().filter(|group| self.map.voters(*group).any(elsewhere));
            transferable.any(|group| self.host.leader_term(group).is_some())
        };
        while leads() {
            if self.env.now().since(start) > limit {
                tracing::warn!(
                    "other nodes have not taken over all partitions of this one in time: some requests may fail until they have taken them over"
                );
                return;
            }
            self.env.sleep(times::HAND_OVER_CHECK_INTERVAL).await;
        }
    }

    pub(crate) fn own_disk(&self, disk: DiskIndex) -> Result<Disk, Refusal> {
        self.disks.borrow().get(&disk).cloned().ok_or(Refusal::DiskFailed)
    }

    /// Whether a disk is still open and writable, and has not been reopened in the meantime.
    pub(crate) fn is_open(&self, index: DiskIndex, disk: &Disk) -> bool {
        self.map.disk(index).state() != DiskState::ReadOnly
            && self.disks.borrow().get(&index).is_some_and(|there| there.is(disk))
    }

    pub(crate) fn read_counters(&self) -> CoreCounters {
        let mut counters = self.counters.read();
        self.partitions.measure(&mut counters);
        let counted = self.partitions.repairs.counted(|group| self.leader_term(group));
        counters.block_cache_bytes = self.caches.blocks.borrow().bytes() as u64;
        counters.partitions_counted = counted as u64;
        counters.groups_slowed_down = self.host.groups_slowed_down() as u64;
        for (index, disk) in self.disks.borrow().iter() {
            counters.disks.insert(*index, disk.counters());
            // Skip read-only disks: they have stopped listing their missing chunks, so their count would
            // never go down.
            if self.is_open(*index, disk) {
                self.count_unlisted(*index, &mut counters);
            }
        }
        counters
    }

    /// Counts the places for which a disk may be missing chunks whose repair is not queued yet. A move is
    /// counted even before the disk has noticed it, because noticing can take as long as a scan for moved
    /// chunks. Also counts the disk's moves that wait for uploads.
    fn count_unlisted(&self, disk: DiskIndex, counters: &mut CoreCounters) {
        let progress = &self.partitions.progress;
        let mut moves = self.map.incoming_moves(disk);
        if let Some(listed) = progress.listed_moves.borrow().get(&disk) {
            moves.retain(|incoming| !listed.contains(&incoming.name()));
        }
        counters.moves_awaiting_uploads +=
            progress.moves_awaiting_uploads.borrow().get(&disk).copied().unwrap_or(0);
        let damaged = progress.unlisted.borrow().get(&disk).copied().unwrap_or(0);
        counters.places_unlisted += damaged.max(moves.len() as u64);
        if damaged == 0 {
            moves.retain(|incoming| self.map.only_moves(incoming.partition, incoming.place));
            counters.places_only_moving += moves.len() as u64;
        }
    }

    /// Takes a disk out of service and stops its replicas.
    pub(crate) fn retire(&self, disk: DiskIndex, state: DiskState, reason: &str) {
        let mapped = self.map.disk(disk);
        if mapped.is_removed() {
            let stored_bytes = self.disks.borrow().get(&disk).map(|open| open.chunks().used_bytes());
            tracing::info!(disk = %mapped.path.display(), stored_bytes, reason, "disk is not used any more");
        } else {
            tracing::error!(disk = %mapped.path.display(), reason, "disk is out of service")
        }
        mapped.set_state(state, reason);
        self.host.stop_disk(mapped.uuid);
        if let Some(open) = self.disks.borrow_mut().remove(&disk) {
            open.recall_replicas();
        }
    }

    /// Makes a disk read-only and stops its replicas.
    pub(crate) fn make_read_only(&self, index: DiskIndex, reason: &str) {
        // If the disk has been taken out of service in the meantime, leave it alone, because it may be
        // reopened.
        let Ok(disk) = self.own_disk(index) else { return };
        let mapped = self.map.disk(index);
        tracing::error!(disk = %mapped.path.display(), reason, "disk is read-only: `bucketsctl info` says whether it can be replaced");
        mapped.set_state(DiskState::ReadOnly, reason);
        self.host.stop_disk(mapped.uuid);
        disk.recall_replicas();
        // A compaction that cannot read a table would be retried forever, and each attempt would write out
        // the data that it can read.
        disk.stop_compactions();
    }

    /// Sends a message to all other cores of this node.
    pub(crate) fn broadcast(&self, message: impl Fn() -> CoreMessage) {
        for core in (0..self.cores()).filter(|core| *core != self.number) {
            if self.exchange.send(core, message()).is_err() {
                // Dropping the message is harmless: the receiving core learns of the new leader when it
                // contacts the former leader.
                tracing::debug!(core, "message dropped: the queue of a core is full");
            }
        }
    }
}
