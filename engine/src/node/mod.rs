//! Starts and stops the cores of a node.
//!
//! What must hold: a core replies to other cores and nodes from the moment it starts. While its disks are
//! opening, it replies with refusals.

mod addresses;
mod disk_credits;
mod forward;
mod group_link;
pub(crate) mod heartbeat;
mod links;
mod other_nodes;
mod raising;
pub(crate) mod serve;
mod to_replicas;

pub use buckets_peer::VERSIONS;

use crate::api::Remotes;
use crate::body::encryption::{GivenMasterKeys, StoredKeys};
use crate::body::key_service::KeyService;
pub use crate::core::ScrubOptions;
use crate::core::background::workers::Next;
use crate::core::caches::cache_budget::CacheBudget;
use crate::core::caches::{self, Caches};
use crate::core::codecs::CodecsSetup;
use crate::core::keys::Keys;
use crate::core::raft::splits::Splits;
use crate::core::{Core, CoreOptions, CoreParts};
use crate::disks::watch::{
    HangingDisks, Opening, close_mirrors, close_unless_it_hangs, open_unless_it_hangs, own_disks, watch_disks,
};
use crate::disks::{admission, background_flush, kept_chunks, replicas};
use crate::format::DiskSizes;
use crate::in_place::pin_in_place;
use crate::limits::Limits;
use crate::map::{DiskIndex, DiskState, NodeMap};
use crate::net::exchange::{CoreMessage, Envelope, Exchange, QUEUED_MESSAGES_MAX};
use crate::net::message::{Leadership, PartitionOp, Refusal, Request};
use crate::net::peers::{Network, NetworkSetup, Nodes};
use crate::net::process_gate::follow_acceptance;
use crate::object::store::Store;
use crate::partition::retain_reads;
use crate::placement::{reconciler, reserve};
use crate::records::root_state::RootState;
use crate::records::rows;
use crate::sizing::Sizing;
use crate::status::usage_history;
use crate::{partition, root, times};
use arc_swap::ArcSwap;
use buckets_disk::{MirroredReplicas, ReplicaCore, ReplicaInbox};
use buckets_env::{CoreReceiver, CoreSender, Env, WakeCore, core_queue};
use buckets_meta::{GroupHost, LeaderChange, VoterTerms};
use buckets_ring::id::GroupId;
use futures::future::{LocalBoxFuture, join, join_all};
use group_link::{GroupLink, watch_failures};
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::io;
use std::ops::RangeInclusive;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// Settings of a node.
#[derive(Clone, Debug)]
pub struct NodeOptions {
    /// The total size of the caches of all cores, in bytes. With `None`, the size adapts to the available
    /// memory.
    pub cache_bytes: Option<usize>,
    /// The sizes of logs, tables and space files. They must match the sizes that the disks were formatted
    /// with.
    pub disk_sizes: DiskSizes,
    /// Whether the disks are rotating hard disks. If so, chunks are read and written in pieces of several
    /// MiB, because seeks are slow.
    pub hard_disks: bool,
    /// The memory limit within which the node must run, for small machines.
    pub sizing: Sizing,
    /// The sizes of pages, queues and caches. Always [`Limits::USUAL`], except in tests.
    pub limits: Limits,
    /// Unfinished multipart uploads are removed at this age. With `None`, the uploads of clients are never
    /// removed, but uploads that another site has begun still expire.
    pub upload_age_max: Option<Duration>,
    /// A disk that has been absent for this long is replaced by other disks. `None` disables automatic
    /// replacement.
    pub heal_after: Option<Duration>,
    /// Small bodies are moved from the index to packs at this age. The small parts of appends are joined at
    /// least once in this interval. `None` disables both.
    pub pack_after: Option<Duration>,
    /// A partition packs its small bodies early once they exceed this many bytes. Normally
    /// [`UNPACKED_BYTES_MAX`], but `bucketsd` scales the value to the node's memory limit.
    pub unpacked_bytes_max: usize,
    /// How often to check whether the disks are evenly filled, and to move data between them if they are not.
    /// `None` disables the check.
    pub rebalance_every: Option<Duration>,
    /// How often and how fast the data on the node's disks is verified.
    pub scrub: ScrubOptions,
    /// The length of a day for lifecycle rules, the usage history and other periods that are measured in
    /// days. Tests use a shorter day.
    pub lifecycle_day: Duration,
    /// The protocol versions that this node speaks. The node understands all format levels up to the end of
    /// this range. Always [`VERSIONS`], except in tests.
    pub versions: RangeInclusive<u16>,
    /// The master keys, which encrypt the deployment key. With `None`, a key is derived from the deployment's
    /// secret, if there is a secret. The keys may be set after the start. Until then, requests that need them
    /// are refused.
    pub master_keys: Option<Arc<GivenMasterKeys>>,
    /// The master keys that the node's disks reveal. Unless they are accepted, the deployment does not begin
    /// to encrypt with them.
    pub stored_keys: StoredKeys,
    /// The service that stores the keys that clients name with SSE-KMS. With `None`, these keys are derived
    /// from the deployment key.
    pub key_service: Option<Arc<dyn KeyService>>,
    /// Provides the clients for tiers and other remote stores.
    pub remotes: Option<Arc<dyn Remotes>>,
    /// How many notifications may wait for a target in a partition. Always [`EVENTS_WAITING_MAX`], except in
    /// tests.
    pub events_waiting_max: usize,
    /// Whether events are dropped if too many wait for their targets. If false, writes to the affected
    /// buckets are refused instead. A change feed must contain every change, so a full event queue refuses
    /// writes to a bucket with a feed in either case.
    pub drops_events: bool,
    /// Whether this node encrypts new objects (SSE-S3) even if neither their bucket nor the deployment has a default encryption.
    pub always_encrypts: bool,
    /// Whether the node runs background maintenance (repairs, moves, scrubs, packing, expiry and so on). If
    /// false, the node only answers requests, and leaves an old format level as it is.
    pub maintains: bool,
}

/// How many notifications may wait for a target in a partition.
pub const EVENTS_WAITING_MAX: usize = 100_000;

/// The maximum size of a partition's new small bodies, including their rows, before they are packed, in
/// bytes. The bodies must fit into a memtable, because compactions repeatedly rewrite everything that reaches
/// the tables.
pub const UNPACKED_BYTES_MAX: usize = 3 << 20;

/// The length of a day for lifecycle rules.
pub const DAY: Duration = Duration::from_secs(86_400);

/// The configuration of one core; created for all cores before any of them starts.
pub struct CoreSetup {
    root: Arc<ArcSwap<RootState>>,
    number: usize,
    map: Arc<NodeMap>,
    voter_terms: Arc<VoterTerms>,
    cores: Vec<CoreSender<Envelope<Core>>>,
    messages: CoreReceiver<Envelope<Core>>,
    replica_cores: Vec<ReplicaCore>,
    replica_inbox: ReplicaInbox,
    network: Option<NetworkSetup>,
    options: NodeOptions,
    cache_budget: Arc<CacheBudget>,
    codecs: CodecsSetup,
}

/// Connects all cores with each other and, with a `network`, to other nodes. There is one waker per core.
pub fn connect(
    map: Arc<NodeMap>,
    wakers: Vec<Arc<dyn WakeCore>>,
    options: &NodeOptions,
    network: Option<&Network>,
) -> Vec<CoreSetup> {
    map.own_node().set_newest_level(*options.versions.end());
    if options.maintains {
        map.require_raised_level();
    }
    let mut of_network: Vec<Option<NetworkSetup>> = match network {
        Some(network) => {
            let identity = network.identity(&map, wakers.len(), &options.versions);
            let setup =
                |handoff| NetworkSetup { identity: identity.clone(), network: network.clone(), handoff };
            buckets_peer::handoffs(&wakers).into_iter().map(|handoff| Some(setup(handoff))).collect()
        }
        None => wakers.iter().map(|_| None).collect(),
    };
    if of_network.iter().flatten().any(NetworkSetup::has_gate) {
        map.await_acceptance();
    }
    let capacity = match options.disk_sizes {
        DiskSizes::Full | DiskSizes::Dev | DiskSizes::OnDemand => QUEUED_MESSAGES_MAX,
        DiskSizes::Tiny => 1024,
    };
    map.assign_all_replicas();
    let (replica_cores, inboxes): (Vec<_>, Vec<_>) = wakers.iter().cloned().map(ReplicaCore::new).unzip();
    let codecs = CodecsSetup::connect(&wakers, &options.limits);
    let queues: Vec<_> = wakers.into_iter().map(|waker| core_queue(capacity, waker)).collect();
    let cores: Vec<CoreSender<Envelope<Core>>> = queues.iter().map(|(sender, _)| sender.clone()).collect();
    let voter_terms = VoterTerms::new(map.groups());
    let root: Arc<ArcSwap<RootState>> = Arc::default();
    let cache_budget = CacheBudget::new(options.cache_bytes, cores.len());
    let setups = queues.into_iter().zip(inboxes).zip(codecs).enumerate().map(
        |(number, (((_, messages), replica_inbox), codecs))| CoreSetup {
            root: root.clone(),
            number,
            map: map.clone(),
            voter_terms: voter_terms.clone(),
            cores: cores.clone(),
            messages,
            replica_cores: replica_cores.clone(),
            replica_inbox,
            network: of_network[number].take(),
            options: options.clone(),
            cache_budget: cache_budget.clone(),
            codecs,
        },
    );
    setups.collect()
}

/// Starts a core, and returns once it has tried to open its disks, or at once if the disks have to wait for
/// the format level. The core then runs in its own tasks. Fails if the core cannot listen on the address for
/// other nodes.
///
/// The future is boxed, so that the engine is compiled in this crate only, not again in every program that
/// starts a core.
pub fn start(env: Env, setup: CoreSetup) -> LocalBoxFuture<'static, io::Result<Store>> {
    Box::pin(start_core(env, setup))
}

async fn start_core(env: Env, setup: CoreSetup) -> io::Result<Store> {
    let CoreSetup {
        root,
        number,
        map,
        voter_terms,
        cores,
        messages,
        replica_cores,
        replica_inbox,
        network,
        options,
        cache_budget,
        codecs,
    } = setup;
    let nodes = Nodes::new(&env, &map, number, network.as_ref());
    let exchange = Exchange::new(env.clone(), number, cores);
    let link = Rc::new(GroupLink { core: RefCell::default() });
    // Reads need not know whether a log entry that only moves bodies or chunks is committed. While a group
    // has no majority, such an entry may be in the log without being known as committed, and objects are then
    // read from their location before the move. The bodies are still there, because only a leader removes
    // them, some time after the move was committed.
    let of_groups = buckets_meta::Options {
        keeps_meaning: rows::is_of_move,
        has_numbered_eras: |group| group != GroupId::ROOT,
        ..Default::default()
    };
    let host = GroupHost::new(env.clone(), of_groups, link.clone(), voter_terms);
    let caches = Caches::new(&env, cache_budget, number, &options.limits, options.hard_disks);
    let manifests = caches.manifests.clone();
    let bucket_states = caches.bucket_states.clone();
    let splits = Splits::default();
    let of_host = splits.clone();
    host.on_change(move |rows, batch| {
        of_host.apply(rows, batch);
        manifests.apply(rows, batch);
        bucket_states.apply(rows, batch);
    });
    let secrets = network.as_ref().map(|network| network.network.secrets.clone());
    let keys = Keys::new(map.deployment, secrets, options.master_keys.clone(), options.key_service.clone());
    let secret_file = network.as_ref().and_then(|network| network.network.secret_file.clone());
    let keys = Keys { master: keys.master.with_stored(options.stored_keys.clone()), secret_file, ..keys };
    let mapped = map.clone();
    host.drain_while(move || mapped.own_node().must_not_lead());
    let mapped = map.clone();
    let clock = env.clone();
    host.pause_new_members(move |group, bytes| mapped.pause_after_rows(group, bytes, clock.now()));
    let mapped = map.clone();
    host.away_while(move |disk| mapped.disk_of(disk).is_some_and(|disk| !mapped.in_service(disk)));
    let core = Core::new(CoreParts {
        root,
        env: env.clone(),
        number,
        serve: serve::boxed,
        map,
        exchange,
        nodes,
        host,
        mirrors: MirroredReplicas::new(&env, replica_inbox, caches.index.clone(), link.clone()),
        replica_cores,
        keys,
        remotes: options.remotes.clone(),
        caches,
        codecs,
        splits,
        events_waiting_max: options.events_waiting_max,
        unpacked_bytes_max: options.unpacked_bytes_max,
        limits: options.limits,
        options: CoreOptions {
            disk_sizes: options.disk_sizes,
            hard_disks: options.hard_disks,
            sizing: options.sizing.clone(),
            scrub: options.scrub,
            day_ms: (options.lifecycle_day.as_millis() as u64).max(1),
            drops_events: options.drops_events,
            always_encrypts: options.always_encrypts,
            maintains: options.maintains,
            heals: options.maintains && options.heal_after.is_some(),
            joins_parts: options.pack_after.is_some(),
        },
    });
    *link.core.borrow_mut() = Rc::downgrade(&core);
    env.spawn_as("other cores", serve_messages(core.clone(), messages));
    watch_leaders(&core);
    watch_failures(&core);
    core.host.run();
    env.spawn_as("Raft", core.mirrors.clone().serve());
    // Only a node without peers can be sure that no write to its disks is still in progress, and so resolve
    // the pending chunks while it opens the disks.
    let opening = Opening::AtStart { is_alone: network.is_none() };
    if let Some(network) = network {
        let server = other_nodes::listen(&core, network);
        if server.is_err() {
            // Close the replicas that this core runs for disks of other cores before failing. Otherwise those
            // cores would wait for this core when they close their disks.
            close_mirrors(&core).await;
        }
        *core.nodes.server.borrow_mut() = server?;
        heartbeat::start(&core);
        if number == 0 {
            env.spawn(follow_acceptance(env.clone(), core.map.clone()));
        }
    }
    if options.maintains {
        addresses::announce(&core);
    }
    raising::start(&core);
    if core.map.obstacle_to_raising().is_some() {
        let core = core.clone();
        env.spawn(async move {
            raising::until_disks_may_open(&core).await;
            open_disks(&core, &options, opening).await;
        });
    } else {
        open_disks(&core, &options, opening).await;
    }
    Ok(Store::new(core))
}

/// Opens the disks of a core, and starts the work that needs them.
async fn open_disks(core: &Rc<Core>, options: &NodeOptions, opening: Opening) {
    let present: Vec<DiskIndex> = own_disks(core).filter(|disk| core.map.disk(*disk).is_member).collect();
    let opened = join_all(present.iter().map(|disk| open_unless_it_hangs(core, *disk, opening))).await;
    let hanging: HangingDisks = opened.into_iter().flatten().collect();
    if options.maintains {
        start_maintenance(core, options, hanging);
    } else {
        hanging.into_values().for_each(|opening| core.env.spawn(opening));
    }
    load_root(core);
}

/// Starts the background maintenance tasks of this core.
fn start_maintenance(core: &Rc<Core>, options: &NodeOptions, hanging: HangingDisks) {
    core.rest_with_disks();
    crate::root::key_reload::follow_master_keys(core);
    crate::root::key_proofs::send_from_gateway(core);
    partition::collect_garbage(core);
    partition::notice_stops(core);
    retain_reads::retain_open_reads(core);
    partition::repair_chunks(core);
    partition::find_repairs(core);
    partition::find_lost_chunks(core);
    partition::recode_parts(core);
    partition::split_partitions(core);
    partition::open_refounded(core);
    partition::maintain_lock_clocks(core);
    partition::apply_rules(core);
    partition::measure_expirations(core);
    partition::correct_usages(core);
    partition::end_renames(core);
    partition::forget_renames(core);
    partition::deliver_events(core);
    partition::maintain_events(core);
    caches::follow_demand(core);
    partition::expire_uploads(core, options.upload_age_max, options.lifecycle_day);
    partition::pack_bodies(core, options.pack_after);
    if options.pack_after.is_some() {
        partition::pack_new_bodies(core);
    }
    partition::join_parts(core, options.pack_after.unwrap_or(times::REWRITE_INTERVAL_MAX));
    partition::deduplicate(core, options.pack_after.unwrap_or(times::REWRITE_INTERVAL_MAX));
    partition::tidy_shared_bodies(core);
    partition::report_damaged_rows(core);
    crate::core::damage::damaged_files::watch(core);
    partition::relocate_bodies(core);
    crate::object::maintain_remotes(core);
    root::snapshots::follow_schedules(core);
    watch_disks(core, hanging);
    admission::admit_when_safe(core);
    replicas::apply_topology(core);
    reconciler::reconcile(core, options.heal_after, options.rebalance_every, kept_chunks::check_missing);
    reserve::keep_reserve(core);
    usage_history::record_usage(core);
}

impl Store {
    /// Waits for the uploads through other nodes and gateways that would fail without this node, for at most
    /// `limit`. Every core calls this before [`Store::retire`], and core 0 waits on behalf of the node.
    pub async fn wait_for_uploads(&self, limit: Duration) {
        self.core.wait_for_uploads(limit).await;
    }

    /// Prepares the core for a graceful stop by handing over its leaderships. Core 0 also waits until all
    /// other cores have done so, and until the requests of other nodes have finished on all cores. Each wait
    /// has a timeout.
    pub async fn retire(&self) {
        Box::pin(partition::store_clock_jumps(&self.core)).await;
        Box::pin(partition::store_lock_clocks(&self.core)).await;
        match self.core.number {
            0 => other_nodes::retire_all_cores(&self.core).await,
            _ => self.core.hand_over(times::HAND_OVER_TIMEOUT).await,
        }
    }

    /// Flushes and closes the core's disks and replicas; the core serves nothing afterwards.
    pub async fn close(&self) {
        self.close_boxed().await
    }

    fn close_boxed(&self) -> LocalBoxFuture<'_, ()> {
        pin_in_place(|| async move {
            let disks = std::mem::take(&mut *self.core.disks.borrow_mut());
            disks.values().for_each(|disk| self.core.host.stop_disk(disk.uuid()));
            let closed = join_all(disks.values().map(|disk| close_unless_it_hangs(&self.core.env, disk)));
            let (closed, ()) = join(closed, close_mirrors(&self.core)).await;
            for (disk, closed) in disks.values().zip(closed) {
                if let Err(error) = closed {
                    let disk = disk.path().display();
                    tracing::warn!(%disk, error, "a disk was not closed properly: the next start takes longer");
                }
            }
            if self.core.map.has_others() {
                // Stay up briefly to refuse the requests that are still in flight, so that their senders know
                // that they were not executed.
                self.core.env.sleep(times::LAST_REQUESTS).await;
            }
            // The connections are closed last, because messages about new leaders need them.
            self.core.nodes.close();
        })
    }
}

async fn serve_messages(core: Rc<Core>, messages: CoreReceiver<Envelope<Core>>) {
    loop {
        match messages.recv().await {
            Envelope::Message(message) => take_message(&core, message),
            Envelope::Call(call) => call(&core),
            Envelope::Returned { id, value } => core.exchange.calls.complete(id, value),
        }
    }
}

fn take_message(core: &Rc<Core>, message: CoreMessage) {
    match message {
        CoreMessage::Request { from, id, request } => {
            // `Get` and `ChunkAppend` start immediately instead of being spawned: most reads complete without
            // waiting, and the writes to a chunk must start in order.
            let begins_at_once = matches!(
                request,
                Request::Partition { op: PartitionOp::Get { .. }, .. } | Request::ChunkAppend { .. }
            );
            let serving = serve_request(core.clone(), from, id, request);
            if begins_at_once { core.env.run_at_once(serving) } else { core.env.spawn(serving) }
        }
        CoreMessage::Reply { id, answer } => core.exchange.requests.complete(id, answer),
        CoreMessage::Group(message) => core.host.deliver(message),
        CoreMessage::Leader(leadership) => drop(core.note_leader(leadership)),
    }
}

async fn serve_request(core: Rc<Core>, from: usize, id: u64, request: Request) {
    let answer = (core.serve)(&core, request).await;
    // A full queue drops the reply; the sender's request then times out.
    let _ = core.exchange.send(from, CoreMessage::Reply { id, answer });
}

/// Registers a callback that announces each new leader to all cores, and starts the leader's initial work if
/// the leader is on this core.
fn watch_leaders(core: &Rc<Core>) {
    let watching = Rc::downgrade(core);
    core.host.on_leader_change(move |LeaderChange { group, term, leader }| {
        let Some(core) = watching.upgrade() else { return };
        let Some(disk) = leader.and_then(|uuid| core.map.disk_of(uuid)) else { return };
        let leadership = Leadership { group, disk, term };
        let is_news = core.note_leader(leadership);
        let is_here = core.hosts(group, disk);
        // Announce a leader that runs on this core or on another node. For a leader on another node, the core
        // of any local replica may be the first to learn of it.
        if is_news && (is_here || core.map.disk(disk).node != core.map.own) {
            core.broadcast(|| CoreMessage::Leader(leadership));
        }
        if is_news && is_here {
            core.env.spawn(on_become_leader(core.clone(), leadership));
        }
    });
}

/// Runs the initial work of a new leader as soon as its group is serving, and retries on failure.
async fn on_become_leader(core: Rc<Core>, leadership: Leadership) {
    let group = leadership.group;
    let mut pause = times::LEADER_WORK_RETRY;
    while core.leads(leadership) && (!core.map.is_serving(group) || core.map.awaits_raised_level()) {
        core.env.sleep(times::LEADER_SEARCH_PAUSE_MAX).await;
    }
    while core.leads(leadership) && core.map.is_serving(group) {
        let done = match group {
            GroupId::ROOT => root::begin_leading(&core).await,
            group => begin_leading(&core, group, leadership.term).await,
        };
        match core.attempted("start the work of a leader", group, done) {
            Some(()) if group == GroupId::ROOT => return core.reopen_buckets().await,
            Some(()) => return,
            None => {}
        }
        core.env.sleep(pause).await;
        pause = (pause * 2).min(times::LEADER_WORK_RETRY_MAX);
    }
}

/// Loads what the new leader of a partition needs to free and repair chunks, to end renames, and to write.
async fn begin_leading(core: &Rc<Core>, group: GroupId, term: u64) -> Result<(), Refusal> {
    // Run all scans before checking for errors, so that a damaged block with one kind of rows does not
    // prevent the other scans.
    let garbage = partition::rescan_garbage(core, group).await;
    let renames = partition::rescan_renames(core, group).await;
    let events = partition::count_events(core, group).await;
    core.record_era(group, term).await?;
    garbage.and(renames).and(events)?;
    // Repairs are scanned last, because there may be millions of them while a disk is being rebuilt.
    partition::rescan_repairs(core, group, term).await
}

/// Starts a worker that retries until this node has loaded the root group's state. If the group has no
/// majority, the state is read from the voter with the newest log.
fn load_root(core: &Rc<Core>) {
    core.start_worker("bucket changes", Next::After(times::ROOT_RETRY), async |core| {
        if core.root.version().is_some() {
            core.known_keys();
            background_flush::switch_off_unless_alone(core);
            end_stuck_bucket_changes(core);
            return Next::End;
        }
        // Disks that are still starting, including those of nodes that have not replied yet, may complete a
        // majority. So the state is read without a majority only once no disk is starting.
        let is_awaiting =
            core.map.disks().any(|(_, disk)| !disk.is_removed() && disk.state() == DiskState::Starting);
        if !is_awaiting && !core.map.surely_has_majority(GroupId::ROOT) {
            core.attempted("read the buckets", "", root::load_root_without_majority(core).await);
        } else if core.map.are_voters_nearly_full(GroupId::ROOT) {
            // A new leader loads the state only after it has written to its log, which may fail on nearly
            // full disks. So the state is fetched explicitly.
            core.attempted("read the buckets", "", core.refresh_root().await.map_err(Refusal::from));
        }
        Next::After(times::ROOT_RETRY)
    });
}

/// Cancels stuck removals of buckets and finishes changes of settings while this core leads the root group.
fn end_stuck_bucket_changes(core: &Rc<Core>) {
    let mut seen: BTreeSet<u64> = BTreeSet::new();
    core.work_every("bucket changes", times::BUCKET_REMOVAL_TIMEOUT, async move |core| {
        let root = core.root.state.load_full();
        let removals = root.buckets.values().filter_map(|record| record.deleting);
        let changes =
            root.buckets.values().filter_map(|record| record.changing.as_ref().map(|(number, _)| *number));
        let under_way: BTreeSet<u64> = removals.chain(changes).collect();
        let is_stuck = under_way.iter().any(|number| seen.contains(number));
        if is_stuck && core.lead(GroupId::ROOT).is_ok() {
            core.reopen_buckets().await;
            core.finish_settings().await;
        }
        seen = under_way;
        core.known_keys();
    });
}
