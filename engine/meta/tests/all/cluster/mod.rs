//! A simulated deployment: nodes, cores, disks, a faulty network and clients, with checks of what the clients observed.

mod client;
mod net;
pub(crate) mod register;

use buckets_disk::{Disk, DiskOptions, FormatMode};
use buckets_env::sim::{SimNode, SimOptions, SimRng, Simulation};
use buckets_env::{Env, Instant};
use buckets_index::{BlockCache, IndexOptions, WriteBatch};
use buckets_meta::{
    AddReplicaErrorKind, GroupHost, GroupStatus, LeaderChange, Options, Role, RowsId, RowsState, Stage, View,
    ViewError, VoterTerms, bootstrap, prepare,
};
use buckets_ring::coding::Coding;
use buckets_ring::format::{BlockChecksum, FormatJson};
use buckets_ring::id::{DeploymentId, DiskUuid, GroupId};
use bytes::Bytes;
use client::Client;
use futures::channel::oneshot;
use net::{Net, Wire};
use register::{Effect, Op};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// The number of a node, and the number of one of its cores.
pub(crate) type At = (usize, usize);

/// The operations of clients on each key.
type History = Rc<RefCell<BTreeMap<(GroupId, u8), Vec<Op>>>>;

/// The size of a deployment, and its options.
#[derive(Clone)]
pub(crate) struct Layout {
    pub(crate) nodes: usize,
    pub(crate) cores: usize,
    pub(crate) disks_per_node: usize,
    pub(crate) groups: u32,
    pub(crate) options: Options,
    /// If true, the disks have production limits. Otherwise all limits are small enough for tests to reach.
    pub(crate) large_disks: bool,
    /// Free space below which a disk is short of space.
    pub(crate) floor_bytes: u64,
    /// The bytes of entries that a disk retains for followers, unless `large_disks` is set.
    pub(crate) retained_bytes_max: usize,
    /// The number of initial voters of each group. The other disks have prepared replicas, which know no
    /// voters.
    pub(crate) voters: usize,
}

impl Layout {
    pub(crate) fn new(nodes: usize, cores: usize, disks_per_node: usize, groups: u32) -> Layout {
        let options = small_options();
        Layout {
            nodes,
            cores,
            disks_per_node,
            groups,
            options,
            large_disks: false,
            floor_bytes: 0,
            retained_bytes_max: 4 << 20,
            voters: nodes * disks_per_node,
        }
    }
}

pub(crate) fn small_options() -> Options {
    Options {
        apply_slice_rows: 4,
        snapshot_page_bytes: 4 << 10,
        // Retain no log for absent voters, so that they need snapshots.
        absence_max: Duration::ZERO,
        leader_return_after: Duration::from_secs(2),
        ..Options::default()
    }
}

pub(crate) struct Place {
    pub(crate) disk: DiskUuid,
    pub(crate) at: At,
    pub(crate) path: PathBuf,
}

/// Changes reported by [`GroupHost::on_change`], keyed by the core and the `RowsId` of the rows that they
/// were applied to.
type Changes = Rc<RefCell<BTreeMap<(At, RowsId), BTreeMap<Bytes, Option<Bytes>>>>>;

/// A deployment in the simulator.
pub(crate) struct Cluster {
    /// `None` once the simulation has been ended in `drop`.
    simulation: Option<Simulation>,
    pub(crate) layout: Layout,
    pub(crate) nodes: Vec<SimNode>,
    pub(crate) places: Vec<Rc<Place>>,
    pub(crate) net: Rc<Net>,
    pub(crate) rng: RefCell<SimRng>,
    leaders: Rc<RefCell<BTreeMap<(GroupId, u64), DiskUuid>>>,
    formatted: Rc<RefCell<BTreeSet<DiskUuid>>>,
    /// Disks that do not start with their node.
    pub(crate) missing: RefCell<BTreeSet<DiskUuid>>,
    /// Disks that the test has emptied. Only their replicas may fail with the reason "emptied".
    emptied: Rc<RefCell<BTreeSet<DiskUuid>>>,
    /// Disks whose replicas are prepared, not bootstrapped, when they are formatted.
    pub(crate) added_later: Rc<RefCell<BTreeSet<DiskUuid>>>,
    pub(crate) disks: Rc<RefCell<BTreeMap<DiskUuid, Disk>>>,
    changes: Changes,
    history: History,
    next_value: Rc<Cell<u64>>,
    pub(crate) refused: Rc<Cell<u64>>,
}

fn disk_options(layout: &Layout) -> DiskOptions {
    if layout.large_disks {
        let index = IndexOptions::new(BlockCache::new(8 << 20));
        return DiskOptions {
            space_file_bytes: 16 << 20,
            space_step_bytes: 1 << 20,
            ..DiskOptions::new(index)
        };
    }
    let index = IndexOptions {
        memtable_bytes_max: 16 << 10,
        block_bytes: 1 << 10,
        table_bytes_max: 64 << 10,
        level1_bytes: 128 << 10,
        ..IndexOptions::new(BlockCache::new(1 << 20))
    };
    DiskOptions {
        log_tail_entries_max: 8,
        log_tail_bytes_max: 8 << 10,
        log_retained_bytes_max: layout.retained_bytes_max,
        floor_bytes: layout.floor_bytes,
        ..DiskOptions::small(index)
    }
}

fn format_json(disk: DiskUuid) -> FormatJson {
    let other = DiskUuid::from_random([0xee; 16]);
    FormatJson {
        deployment: DeploymentId::from_random([77; 16]),
        disk,
        sets: vec![vec![disk, other]],
        replaces: None,
        coding: Coding::new(1, 1).unwrap(),
        block_checksum: BlockChecksum::Xxh3,
    }
}

impl Cluster {
    pub(crate) fn new(seed: u64, layout: Layout) -> Cluster {
        Cluster::with_options(seed, layout, SimOptions::default())
    }

    /// Creates and starts a cluster. Set `RUST_LOG=debug` to see what happens with a seed.
    pub(crate) fn with_options(seed: u64, layout: Layout, options: SimOptions) -> Cluster {
        let filter = tracing_subscriber::EnvFilter::try_from_default_env().unwrap_or_else(|_| "off".into());
        let _ = tracing_subscriber::fmt().with_env_filter(filter).with_writer(std::io::stderr).try_init();
        let simulation = Simulation::with_options(seed, options);
        let nodes: Vec<_> = (0..layout.nodes).map(|node| simulation.node(&format!("node{node}"))).collect();
        let mut places = Vec::new();
        for number in 0..layout.disks_per_node {
            for (node, sim_node) in nodes.iter().enumerate() {
                let disk = DiskUuid::from_random([(node * 16 + number + 1) as u8; 16]);
                let path = PathBuf::from(format!("/disk{number}"));
                sim_node.disk(&path);
                let at = (node, number % layout.cores);
                places.push(Rc::new(Place { disk, at, path }));
            }
        }
        let net = Net {
            rng: RefCell::new(simulation.rng()),
            hosts: RefCell::default(),
            home: places.iter().map(|place| (place.disk, place.at)).collect(),
            loss_per_million: Cell::new(0),
            late_per_million: Cell::new(0),
            delay: Cell::new((Duration::from_micros(50), Duration::from_micros(500))),
            blocked: RefCell::default(),
            transfer_delay: Cell::new(None),
            delayed_node: Cell::new(None),
            rows_pause: Cell::new(None),
            sent: Cell::new(0),
            snapshot_requests: Cell::new(0),
            longest: Cell::new(0),
            offers: RefCell::default(),
        };
        let rng = RefCell::new(simulation.rng());
        let cluster = Cluster {
            simulation: Some(simulation),
            layout,
            nodes,
            places,
            net: Rc::new(net),
            rng,
            leaders: Rc::default(),
            formatted: Rc::default(),
            missing: RefCell::default(),
            emptied: Rc::default(),
            added_later: Rc::default(),
            disks: Rc::default(),
            changes: Rc::default(),
            history: Rc::default(),
            next_value: Rc::new(Cell::new(1)),
            refused: Rc::default(),
        };
        for node in 0..cluster.nodes.len() {
            cluster.start(node);
        }
        cluster
    }

    pub(crate) fn simulation(&self) -> &Simulation {
        self.simulation.as_ref().unwrap()
    }

    pub(crate) fn groups(&self) -> impl Iterator<Item = GroupId> + use<> {
        (1..=self.layout.groups).map(GroupId)
    }

    /// Returns the initial voters of a group, starting with the preferred leader, which differs between
    /// groups.
    pub(crate) fn preference(&self, group: GroupId) -> Vec<DiskUuid> {
        let mut disks: Vec<_> = self.places.iter().map(|place| place.disk).collect();
        let first = group.0 as usize % disks.len();
        disks.rotate_left(first);
        disks.truncate(self.layout.voters);
        disks
    }

    /// Starts all cores of a node, and returns once all replicas are added. Returns false if the node crashed
    /// meanwhile.
    pub(crate) fn start(&self, node: usize) -> bool {
        let terms = VoterTerms::new(self.groups());
        let mut started = Vec::new();
        for core in 0..self.layout.cores {
            started.push(self.start_core((node, core), terms.clone()));
        }
        let all = async {
            let mut all = true;
            for done in started {
                all &= done.await.is_ok();
            }
            all
        };
        self.simulation().run_until(all)
    }

    fn start_core(&self, at: At, terms: Arc<VoterTerms>) -> oneshot::Receiver<()> {
        let env = self.nodes[at.0].env(at.1);
        let wire = Rc::new(Wire { net: self.net.clone(), from: at.0 });
        let host = GroupHost::new(env.clone(), self.layout.options.clone(), wire, terms);
        host.run();
        let leaders = self.leaders.clone();
        host.on_leader_change(move |change: LeaderChange| {
            if let Some(leader) = change.leader {
                let before = *leaders.borrow_mut().entry((change.group, change.term)).or_insert(leader);
                assert_eq!(before, leader, "{} has two leaders in term {}", change.group, change.term);
            }
        });
        let net = self.net.clone();
        host.pause_new_members(move |_, _| net.rows_pause.get());
        let disks = self.disks.clone();
        host.away_while(move |disk| !disks.borrow().contains_key(&disk));
        let emptied = self.emptied.clone();
        host.on_failure(move |failure| {
            let disk = failure.disk;
            let why = failure.reason;
            assert!(!why.contains("emptied") || emptied.borrow().contains(&disk), "{disk}: {why}");
        });
        self.changes.borrow_mut().retain(|(of, _), _| *of != at);
        let changes = self.changes.clone();
        host.on_change(move |rows, batch| {
            let batch = batch.iter().map(|(key, value)| (key.clone(), value.cloned()));
            changes.borrow_mut().entry((at, rows)).or_default().extend(batch);
        });
        self.net.hosts.borrow_mut().insert(at, (env.clone(), host.clone()));
        let here = |place: &&Rc<Place>| place.at == at && !self.missing.borrow().contains(&place.disk);
        let places: Vec<_> = self.places.iter().filter(here).cloned().collect();
        let groups: Vec<_> = self.groups().map(|group| (group, self.preference(group))).collect();
        let formatted = self.formatted.clone();
        let added_later = self.added_later.clone();
        let layout = self.layout.clone();
        let disks = self.disks.clone();
        let (done, wait) = oneshot::channel();
        let inside = env.clone();
        env.spawn(async move {
            for place in &places {
                let fresh = !formatted.borrow().contains(&place.disk);
                if fresh {
                    let format = format_json(place.disk);
                    let mode = FormatMode::Overwrite;
                    Disk::format(&inside, &place.path, &format, mode, &disk_options(&layout)).await.unwrap();
                }
                let disk = Disk::open(&inside, &place.path, disk_options(&layout)).await.unwrap();
                assert_eq!(disk.counters().replicas_damaged, 0);
                for (group, preference) in &groups {
                    let Ok(store) = disk.replica(*group).await else { continue };
                    let is_founder =
                        preference.contains(&place.disk) && !added_later.borrow().contains(&place.disk);
                    if fresh && is_founder {
                        bootstrap(&disk, &store, preference).await.unwrap();
                    } else if store.conf().is_empty() {
                        prepare(&disk, &store).await.unwrap();
                    }
                    if let Err(error) = host.add_replica(store, preference).await {
                        assert!(matches!(error.kind, AddReplicaErrorKind::Disk(_)), "{error}");
                    }
                }
                formatted.borrow_mut().insert(place.disk);
                disks.borrow_mut().insert(place.disk, disk);
            }
            let _ = done.send(());
        });
        wait
    }

    pub(crate) fn crash(&self, node: usize) {
        self.forget(node);
        self.nodes[node].crash();
    }

    /// Drops the hosts and disks of a node that has crashed.
    pub(crate) fn forget(&self, node: usize) {
        self.net.hosts.borrow_mut().retain(|at, _| at.0 != node);
        let here: Vec<_> = self.places.iter().filter(|place| place.at.0 == node).map(|p| p.disk).collect();
        self.disks.borrow_mut().retain(|disk, _| !here.contains(disk));
    }

    /// Replaces a disk of a stopped node with an empty disk that has the same identity.
    pub(crate) fn empty(&self, disk: DiskUuid) {
        assert!(self.host_of(disk).is_none(), "its node is running");
        self.formatted.borrow_mut().remove(&disk);
        self.emptied.borrow_mut().insert(disk);
    }

    /// Replaces a replica with a prepared one if its disk is not a member of the group. The replica is
    /// stopped before the leader is asked about its membership. Returns true if the replica was replaced.
    pub(crate) fn replace_replica(&self, group: GroupId, disk: DiskUuid) -> bool {
        let (Some((env, host)), Some(opened)) = (self.host_of(disk), self.disks.borrow().get(&disk).cloned())
        else {
            return false;
        };
        if !host.has_replica(group, disk) {
            return false;
        }
        let stopped = host.clone();
        self.within(&env, async move { stopped.remove_replica(group, disk).await });
        let is_member = self.leader(group).and_then(|(env, leader)| {
            let is_member = leader.is_member(group, disk);
            let confirmed = async move { leader.read_barrier(group, &[]).await.is_ok().then_some(is_member) };
            self.within(&env, confirmed).flatten()
        });
        let preference = self.preference(group);
        let replaced = async move {
            if is_member == Some(false) {
                opened.remove_replica(group).await.ok()?;
                prepare(&opened, &opened.replica(group).await.ok()?).await.ok()?;
            }
            host.add_replica(opened.existing_replica(group)?, &preference).await.ok()?;
            Some(is_member == Some(false))
        };
        self.within(&env, replaced).flatten().unwrap_or(false)
    }

    /// Whether every replica of every group is running and votes.
    pub(crate) fn all_vote(&self) -> bool {
        let hosts = self.hosts();
        let statuses = || hosts.iter().flat_map(|(_, _, host)| host.statuses());
        statuses().count() == self.layout.groups as usize * self.places.len()
            && statuses().all(|status| status.stage == Stage::Voting)
    }

    pub(crate) fn is_up(&self, node: usize) -> bool {
        self.net.hosts.borrow().contains_key(&(node, 0))
    }

    pub(crate) fn host(&self, at: At) -> Option<(Env, GroupHost)> {
        self.net.hosts.borrow().get(&at).cloned()
    }

    pub(crate) fn host_of(&self, disk: DiskUuid) -> Option<(Env, GroupHost)> {
        self.host(*self.net.home.get(&disk)?)
    }

    pub(crate) fn hosts(&self) -> Vec<(At, Env, GroupHost)> {
        self.net.hosts.borrow().iter().map(|(at, (env, host))| (*at, env.clone(), host.clone())).collect()
    }

    pub(crate) fn run_for(&self, duration: Duration) {
        self.simulation().run_for(duration);
    }

    pub(crate) fn now(&self) -> Instant {
        self.simulation().now()
    }

    /// Runs until `done` returns true. Panics after `limit`.
    pub(crate) fn until(&self, limit: Duration, what: &str, mut done: impl FnMut() -> bool) {
        let began = self.now();
        while !done() {
            if self.now().since(began) > limit {
                for (at, _, host) in self.hosts() {
                    for status in host.statuses() {
                        eprintln!("{at:?} {status:?}");
                    }
                }
                panic!("timeout after {limit:?}: {what}");
            }
            self.run_for(Duration::from_millis(10));
        }
    }

    /// Returns the host of the group's leader, or `None` if no leader is ready to serve.
    pub(crate) fn leader(&self, group: GroupId) -> Option<(Env, GroupHost)> {
        let hosts = self.net.hosts.borrow();
        let leading = hosts
            .values()
            .filter_map(|(env, host)| host.leader_term(group).map(|term| (term, env.clone(), host.clone())));
        leading.max_by_key(|(term, _, _)| *term).map(|(_, env, host)| (env, host))
    }

    /// The voters according to the leader.
    pub(crate) fn voters(&self, group: GroupId) -> Vec<DiskUuid> {
        let leader = self.leader(group).map(|(_, host)| host.status(group)).into_iter().flatten();
        let leader = leader.filter(|status| status.role == Role::Leader).max_by_key(|status| status.term);
        leader.iter().flat_map(|leader| &leader.voters).map(|voter| voter.disk).collect()
    }

    /// Runs `work` as a task on the core of `env`. Returns `None` if the node crashed.
    pub(crate) fn within<T: 'static>(&self, env: &Env, work: impl Future<Output = T> + 'static) -> Option<T> {
        let (done, wait) = oneshot::channel();
        env.spawn(async move {
            let _ = done.send(work.await);
        });
        self.simulation().run_until(wait).ok()
    }

    /// Starts a client that reads and writes random keys until `stop`, and records its operations.
    pub(crate) fn client(&self, keys: u8, stop: Rc<Cell<bool>>, pause: std::ops::Range<u64>) {
        let clock = self.simulation().node("clients").env(0);
        let seed = self.rng.borrow_mut().next_u64();
        let client = Client {
            clock: clock.clone(),
            net: self.net.clone(),
            rng: RefCell::new(SimRng::new(seed)),
            history: self.history.clone(),
            next_value: self.next_value.clone(),
            refused: self.refused.clone(),
            groups: self.groups().collect(),
            keys,
            outstanding: Cell::new(0),
        };
        clock.spawn(Rc::new(client).run(stop, pause));
    }

    /// Checks that the history of each key is linearizable.
    pub(crate) fn check_history(&self) {
        for ((group, key), ops) in self.history.borrow().iter() {
            register::check(&format!("{group} key {key}"), ops);
        }
    }

    /// Returns the numbers of acknowledged writes, of writes with an unknown outcome, and of reads.
    pub(crate) fn tally(&self) -> (usize, usize, usize) {
        let history = self.history.borrow();
        let ops = || history.values().flatten();
        let is_read = |op: &&Op| matches!(op.effect, Effect::Read(_));
        (
            ops().filter(|op| !is_read(op) && op.ended.is_some()).count(),
            ops().filter(|op| op.ended.is_none()).count(),
            ops().filter(is_read).count(),
        )
    }

    /// Makes one attempt to write a value to a key, and returns whether the write succeeded. Returns `None`
    /// if there is no leader or the leader crashed.
    pub(crate) fn put(&self, group: GroupId, key: u8, value: u64) -> Option<bool> {
        let (env, host) = self.leader(group)?;
        let term = host.leader_term(group)?;
        let batch = row(key, value, 100);
        self.within(&env, async move { host.propose(group, term, &batch).await.is_ok() })
    }

    /// Waits until all running voters have applied the same entries, and compares their rows.
    pub(crate) fn check_convergence(&self, limit: Duration) {
        for group in self.groups() {
            self.until(limit, &format!("convergence of {group}"), || {
                let statuses: Vec<_> =
                    self.hosts().iter().flat_map(|(_, _, host)| host.status(group)).collect();
                let leader = statuses.iter().find(|status| status.role == Role::Leader);
                leader.is_some_and(|leader| {
                    let votes =
                        |status: &&GroupStatus| leader.voters.iter().any(|voter| voter.disk == status.disk);
                    statuses.iter().filter(votes).all(|status| {
                        status.applied == leader.last
                            && status.term == leader.term
                            && status.rows == RowsState::Whole
                            && status.leader == leader.leader
                    })
                })
            });
            let mut contents: Vec<(DiskUuid, Vec<(Bytes, Bytes)>)> = Vec::new();
            for (at, env, host) in self.hosts() {
                let voters = self.voters(group);
                for status in host.status(group).into_iter().filter(|status| voters.contains(&status.disk)) {
                    let (changes, rows) = loop {
                        let view = host.replica_view(group, status.disk).unwrap();
                        let changes = self.changes.borrow().get(&(at, view.rows_id().unwrap())).cloned();
                        if let Ok(rows) = self.within(&env, async move { all_rows(&view).await }).unwrap() {
                            break (changes, rows);
                        }
                        // The read has failed on damage that nothing had detected yet, so report the damage
                        // and wait for new rows.
                        host.index_damaged(group, status.disk);
                        self.until(limit, "whole rows", || {
                            host.status(group).iter().all(|status| status.rows == RowsState::Whole)
                        });
                    };
                    // The reported changes must be in the rows.
                    for (key, value) in changes.into_iter().flatten() {
                        let row = rows.binary_search_by(|(other, _)| other.cmp(&key)).ok();
                        assert!(
                            row.map(|row| &rows[row].1) == value.as_ref(),
                            "{group}: {} at {key:?}",
                            status.disk
                        );
                    }
                    contents.push((status.disk, rows));
                }
            }
            for pair in contents.windows(2) {
                assert_eq!(pair[0].1.len(), pair[1].1.len(), "{group}: {} and {}", pair[0].0, pair[1].0);
                assert!(pair[0].1 == pair[1].1, "{group}: {} and {} differ", pair[0].0, pair[1].0);
            }
        }
    }

    /// Reads every key through the leaders, and records the reads.
    pub(crate) fn read_all(&self, keys: u8) {
        for group in self.groups() {
            for key in 0..keys {
                let began = self.now().0;
                self.until(Duration::from_secs(30), "a leader", || self.leader(group).is_some());
                let Some((env, host)) = self.leader(group) else { continue };
                let value = self.within(&env, async move {
                    let view = host.read_barrier(group, &[]).await.ok()?;
                    Some(value_of(view.get(&[key]).await.unwrap()))
                });
                if let Some(Some(value)) = value {
                    let op = Op { began, ended: Some((self.now().0, 0)), effect: Effect::Read(value) };
                    self.history.borrow_mut().entry((group, key)).or_default().push(op);
                }
            }
        }
    }

    pub(crate) fn next_value(&self) -> Rc<Cell<u64>> {
        self.next_value.clone()
    }
}

/// Breaks the reference cycle between the network and the hosts, which would otherwise never be freed.
impl Drop for Cluster {
    fn drop(&mut self) {
        self.net.hosts.borrow_mut().clear();
        self.disks.borrow_mut().clear();
        self.nodes.clear();
        let left = self.simulation.take().map(Simulation::end);
        if !std::thread::panicking() {
            assert_eq!(left, Some(0), "the cluster still has references to itself");
        }
    }
}

pub(crate) async fn all_rows(view: &View) -> Result<Vec<(Bytes, Bytes)>, ViewError> {
    let mut scan = view.scan(Bound::Unbounded, Bound::Unbounded);
    let mut rows = Vec::new();
    while let Some(row) = scan.next().await? {
        rows.push(row);
    }
    Ok(rows)
}

pub(crate) fn row(key: u8, value: u64, padding: usize) -> WriteBatch {
    let mut bytes = value.to_le_bytes().to_vec();
    bytes.resize(8 + padding, key);
    let mut batch = WriteBatch::default();
    batch.put(Bytes::copy_from_slice(&[key]), Bytes::from(bytes));
    batch
}

pub(crate) fn value_of(row: Option<Bytes>) -> Option<u64> {
    row.map(|row| u64::from_le_bytes(row[..8].try_into().unwrap()))
}
