//! Clients on all nodes use the same few keys while faults occur:
//! - Nodes crash, or are killed, cloned, paused or suspended.
//! - Nodes lose connections in one or both directions, reply late, or have a wrong clock.
//! - Disks fail or are slow.
//!
//! The results of each key must be linearizable. After the faults, every node can read and write every key,
//! and no chunk stays missing.
//!
//! During the faults, operators may change the deployment ([`changes`]), and partitions may split. The seed
//! decides which of these events happen in a run.

mod changes;
mod splits;

use super::clocks::{TEN_YEARS_MS, jump_and_return};
use super::clones::check_writes_fail;
use super::joins::SharedLog;
use super::links::break_one_link;
use crate::model::history::{Begun, Did, History, Version};
use crate::model::nodes::{Life, Nodes, Plan};
use crate::model::{
    self, BUCKET, Content, Kept, UNPACKED_BYTES_MAX, complete, keep_versions, keeps_versions, pack_after,
    put_with, read, read_version, renames, upload,
};
use crate::renames::rename_version;
use crate::verify::{check_clean, try_verify, wait_for_chunks};
use buckets_engine::api::{
    Deletion, ListEntry, ListRequest, NewBucket, ObjectError, ObjectLock, Retention, RetentionMode,
    VersionId, WriteCondition,
};
use buckets_engine::message::ScrubChange;
use buckets_engine::object::store::Store;
use buckets_engine::verified::Verified;
use buckets_env::Env;
use buckets_env::sim::{DiskFaults, Fault, LinkOptions, SimRng, Simulation, sweep, sweep_with_found};
use buckets_ring::coding::Coding;
use changes::{Accepted, Changes, Kind, NEW_NODE};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Mutex;
use std::time::Duration;

/// Seeds that found bugs:
/// - 12: a write could not read a part that it had to copy, and reported an error of the client's body.
/// - 100261, 101118: a leader with a suspended clock returned old data.
/// - 103571, 200403: a read without a majority returned a write that later disappeared.
/// - 84060, 132099250535910: a new disk that disappeared for a moment was never used again.
/// - 777005: a leader sent entries that did not follow the position it named.
const FOUND: [u64; 8] = [12, 84_060, 100_261, 101_118, 103_571, 200_403, 777_005, 132_099_250_535_910];
/// Seeds that found bugs while disks were added and removed. With the first seed, the last verification
/// begins right after a node has restarted. With the second seed, nodes that were declared lost start again
/// and read while the other nodes do not answer.
const FOUND_WITH_CHANGES: [u64; 2] = [3_260_103_736, 3_023_224_225];
/// One in this many seeds lets partitions split.
const SEEDS_PER_SPLITS: u64 = 3;
/// One in this many seeds also lets disks fail single reads.
const SEEDS_PER_FAILING_READS: u64 = 5;
/// One in this many seeds also lets disks fail single writes and flushes.
const SEEDS_PER_FAILING_WRITES: u64 = 6;
/// One in this many seeds ends with a link that stays broken, while the ready nodes must serve all keys.
const SEEDS_PER_BROKEN_LINK: u64 = 4;
/// The size of a deployment: nodes, disks per node, K and M.
type Size = (usize, usize, u8, u8);
const SIZES: [Size; 6] = [(3, 1, 2, 1), (3, 2, 4, 2), (3, 4, 4, 2), (4, 1, 2, 2), (5, 1, 3, 2), (3, 1, 1, 2)];
/// The sizes for runs in which disks are added and removed, and one more node joins. Some sizes have one set
/// with more than K+M disks, and others have two sets.
const CHANGING_SIZES: [Size; 10] = [
    (3, 1, 2, 1),
    (3, 2, 2, 1),
    (3, 3, 4, 2),
    (3, 4, 4, 2),
    (4, 1, 1, 2),
    (4, 2, 2, 2),
    (5, 1, 2, 2),
    (6, 1, 4, 2),
    (7, 1, 2, 2),
    (8, 1, 2, 2),
];
/// The sizes for runs in which partitions split for added disks. They are small, because there may be 16
/// partitions per disk afterwards.
const SPLITTING_SIZES: [Size; 3] = [(3, 1, 2, 1), (4, 1, 1, 2), (4, 1, 2, 2)];
/// The machine to which a node is cloned.
const CLONE: &str = "clone";
const KEYS: u64 = 4;
/// The bucket of the object that clients append to.
const LOGS: &str = "logs";
/// Limits the run time, because even a partition without keys costs time. The limit does not apply when disks
/// are added, because each new disk needs a partition.
const PARTITIONS_MAX: usize = 6;
const CLIENTS_PER_NODE: usize = 2;
/// With this many nodes or more, each node has only one client, because the linearizability check can handle
/// only a limited number of operations.
const MANY_NODES: usize = 6;
/// The number of operations of a client between a start and a crash of its node. The linearizability check
/// limits this number.
const OPERATIONS: usize = 12;
const FAULTS: usize = 10;
/// Maximum time until everything succeeds after all faults have ended.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum time until all disks are complete, and nothing is left of writes that have failed.
const MOVES_TIMEOUT: Duration = Duration::from_secs(1500);
/// How often to check whether all disks are complete. Each check compares the state of all nodes.
const MOVES_CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// How often to verify everything until no leftovers remain. `SCRUB_INTERVAL` is how often the disks are told
/// to search for unneeded chunks, which takes them a few seconds.
const VERIFY_INTERVAL: Duration = Duration::from_secs(3);
const SCRUB_INTERVAL: Duration = Duration::from_secs(10);
const RETRY: Duration = Duration::from_millis(50);
/// The end of all retentions, in the year 2109.
const LOCKED_UNTIL_UNIX_MS: u64 = 1 << 42;

#[test]
fn results_are_linearizable_under_faults() {
    sweep_with_found(0..24, &FOUND, |seed| drop(run(seed, Operators::DoNothing)));
}

/// Disks, nodes and sets are added, removed and lost.
#[test]
fn results_are_linearizable_while_disks_are_added_and_removed() {
    let accepted = Mutex::new(Accepted::default());
    sweep_with_found(0..8, &FOUND_WITH_CHANGES, |seed| {
        let of_run = run(seed, Operators::ChangeDisks);
        accepted.lock().unwrap().add(of_run);
    });
    accepted.into_inner().unwrap().check();
}

/// Objects are rewritten with other erasure codes.
#[test]
fn results_are_linearizable_while_the_code_changes() {
    sweep(0..12, |seed| drop(run(seed, Operators::ChangeCodes)));
}

/// All clocks are ten years ahead for a few seconds.
#[test]
fn results_are_linearizable_while_all_clocks_jump() {
    sweep(0..2, |seed| drop(run(seed, Operators::SetClocks)));
}

/// The actions of operators during the faults.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Operators {
    DoNothing,
    ChangeDisks,
    ChangeCodes,
    SetClocks,
}

/// Runs one seed. Returns the kinds of disk changes that the deployment accepted.
fn run(seed: u64, operators: Operators) -> BTreeSet<Kind> {
    let simulation = Simulation::new(seed);
    let changes_disks = operators == Operators::ChangeDisks;
    // Splits use their own random generator, and are disabled for the seeds that found bugs, so that those
    // seeds still reproduce their runs.
    let mut of_splits = SimRng::new(!seed);
    let is_found = FOUND.contains(&seed) || FOUND_WITH_CHANGES.contains(&seed);
    let has_splits = of_splits.one_in(SEEDS_PER_SPLITS) && !is_found;
    let sizes: &[Size] = match (changes_disks, has_splits) {
        (false, _) => &SIZES,
        (true, false) => &CHANGING_SIZES,
        (true, true) => &SPLITTING_SIZES,
    };
    let plan = plan(&mut simulation.rng(), sizes);
    let partitions_max = if changes_disks { usize::MAX } else { PARTITIONS_MAX };
    let mut topology = plan.with_partitions(partitions_max, &mut simulation.rng());
    topology.keeps_reserve = model::keeps_reserve(seed);
    let nodes = Nodes::format_as(&simulation, plan, topology, usize::from(changes_disks));
    nodes.set_splits_for_new_disks(has_splits);
    if !is_found && plan.nodes < MANY_NODES && SimRng::new(seed.rotate_left(32)).one_in(2) {
        nodes.further_cores_max.set(2 * plan.disks_per_node + 3);
    }
    let world = World::new(seed, nodes, operators);
    let operator = simulation.node("operator");
    operator.run(0, async |env: Env| {
        world.begin(&simulation, &env).await;
        if seed.is_multiple_of(SEEDS_PER_FAILING_READS) && operators == Operators::DoNothing {
            env.spawn(fail_reads(world.clone(), simulation.rng(), env.clone()));
        }
        // The remainder 4 excludes the seeds in `FOUND`, so that they still reproduce their runs.
        if seed % SEEDS_PER_FAILING_WRITES == 4 && operators == Operators::DoNothing {
            env.spawn(fail_writes(world.clone(), simulation.rng(), env.clone()));
        }
        if changes_disks {
            env.spawn(run_new_node(world.clone(), simulation.rng(), env.clone()));
        }
        world.inject_faults(&simulation, &env, has_splits.then_some(of_splits)).await;
        world.end(&simulation, &env).await;
        if seed % SEEDS_PER_BROKEN_LINK == 1 && operators == Operators::DoNothing {
            break_one_link(&simulation, &world.nodes, &env).await;
        }
    });
    world.history.borrow().check();
    let accepted = world.changes.accepted();
    drop((world, operator));
    assert_eq!(simulation.end(), 0, "stopped cores are kept alive by reference cycles");
    accepted
}

fn plan(random: &mut SimRng, sizes: &[Size]) -> Plan {
    let (nodes, disks_per_node, k, m) = *random.pick(sizes);
    let cores = 1 + random.below(2) as usize;
    Plan { nodes, cores, disks_per_node, coding: Coding::new(k, m).unwrap() }
}

struct World {
    nodes: Nodes,
    history: RefCell<History>,
    next_version: Cell<u64>,
    keeps_versions: bool,
    /// Whether some versions may not be removed ([`World::lock`]).
    has_locks: bool,
    renames: bool,
    /// The object that clients append to. It exists only in runs with packing, because nodes that pack bodies
    /// also join appended parts.
    log: Option<SharedLog>,
    /// All acknowledged versions.
    kept: RefCell<Vec<Kept>>,
    operators: Operators,
    changes: Changes,
    /// Whether all faults have ended.
    is_well: Cell<bool>,
}

impl World {
    fn new(seed: u64, nodes: Nodes, operators: Operators) -> Rc<World> {
        let changes = Changes::new(seed, operators == Operators::ChangeDisks);
        nodes.pack_after.set(pack_after(seed));
        nodes.unpacked_bytes_max.set(UNPACKED_BYTES_MAX);
        nodes.heal_after.set(changes.heal_after());
        Rc::new(World {
            nodes,
            history: RefCell::default(),
            next_version: Cell::new(2),
            keeps_versions: keeps_versions(seed),
            has_locks: keeps_versions(seed) && seed.is_multiple_of(2),
            renames: renames(seed),
            log: pack_after(seed).map(|_| SharedLog::new(LOGS)),
            kept: RefCell::default(),
            operators,
            changes,
            is_well: Cell::default(),
        })
    }

    async fn begin(self: &Rc<Self>, simulation: &Simulation, env: &Env) {
        for node in 0..self.nodes.plan.nodes {
            self.nodes.start(node);
        }
        let store = self.nodes.store(env, 0, 0).await;
        let name = BUCKET.to_owned();
        let location = "here".to_owned();
        let bucket = NewBucket { name, location, has_lock: self.has_locks, ..NewBucket::default() };
        store.add_bucket(bucket).await.unwrap();
        if self.keeps_versions {
            keep_versions(&store).await;
        }
        if self.log.is_some() {
            store.create_bucket(LOGS, "here").await.unwrap();
        }
        for node in 0..self.nodes.plan.nodes {
            self.start_clients(node, || simulation.rng());
        }
    }

    /// Starts clients on a node.
    fn start_clients(self: &Rc<Self>, node: usize, mut random: impl FnMut() -> SimRng) {
        let clients = if self.nodes.plan.nodes < MANY_NODES { CLIENTS_PER_NODE } else { 1 };
        for number in 0..clients {
            let core = number % self.nodes.plan.cores;
            let world = self.clone();
            let random = random();
            let env = self.nodes.nodes[node].env(core);
            env.clone().spawn(async move {
                let store = world.nodes.store(&env, node, core).await;
                Client { world, store, random }.work().await;
            });
        }
        if self.log.is_some() {
            let env = self.nodes.nodes[node].env(0);
            env.spawn(append_lines(self.clone(), node, random(), env.clone()));
        }
    }

    /// Injects faults into nodes and links, and ends most of them again. `of_splits` decides when partitions split, if they do.
    async fn inject_faults(
        self: &Rc<Self>,
        simulation: &Simulation,
        env: &Env,
        mut of_splits: Option<SimRng>,
    ) {
        let mut random = simulation.rng();
        // No clones while disks change: the clone of a node that gets removed would serve as a gateway.
        let mut may_clone = self.operators != Operators::ChangeDisks;
        for _ in 0..FAULTS {
            if let Some(of_splits) = &mut of_splits
                && of_splits.one_in(3)
            {
                changes::split_partitions(&self.nodes, env, of_splits).await;
            }
            env.sleep(Duration::from_millis(random.within(50..3000))).await;
            match self.operators {
                Operators::ChangeDisks if random.one_in(2) => {
                    self.changes.change_disks(&self.nodes, env, &mut random).await;
                }
                Operators::SetClocks if !self.has_locks && random.one_in(2) => {
                    jump_and_return(&self.nodes, env, TEN_YEARS_MS, 3).await;
                }
                Operators::ChangeCodes if random.one_in(2) => {
                    self.changes.change_code(&self.nodes, env, &mut random).await;
                }
                _ => {}
            }
            let count = self.members();
            let node = random.below(count as u64) as usize;
            let other = random.below(count as u64) as usize;
            let one = &self.nodes.nodes[node];
            let two = &self.nodes.nodes[other];
            match random.below(15) {
                0..=3 => {
                    if random.one_in(2) {
                        self.nodes.crash(node)
                    } else {
                        self.nodes.kill(node)
                    }
                }
                4..=6 => self.restart_stopped(simulation),
                7 if node != other => simulation.cut(one, two),
                8 => {
                    let others: Vec<_> =
                        self.nodes.nodes.iter().filter(|other| other.name() != one.name()).collect();
                    simulation.partition(&[one], &others);
                }
                9 if node != other => {
                    let late = Duration::from_millis(5)..Duration::from_millis(random.within(6..800));
                    let lossy = random.below(3) as u32 * 500;
                    simulation.set_link(one, two, LinkOptions { delay: late, loss_per_million: lossy });
                }
                11 if may_clone => {
                    may_clone = false;
                    let machine = simulation.node(CLONE);
                    let clone = self.nodes.start_clone(node, &machine).await;
                    machine.env(0).spawn(write_through_clone(clone, machine.env(0)));
                }
                // Never replace the disk of the node that joined later: without a topology on its disk, that
                // node would not know its deployment.
                12 if node < self.nodes.plan.nodes && self.changes.may_replace(&self.nodes) => {
                    self.changes.replace_disk(&self.nodes, node, &mut random).await;
                }
                13 => one.pause(Duration::from_millis(random.within(20..7000))),
                14 => one.suspend(Duration::from_millis(random.within(20..7000))),
                // No clock jumps in runs with locks, because versions cannot be locked while no majority
                // agrees on the time.
                10 if !self.has_locks => one.jump_wall_clock(random.within(0..7_200_000) as i64 - 3_600_000),
                _ => simulation.heal_all(),
            }
        }
        simulation.heal_all();
        simulation.node(CLONE).crash();
        self.changes.free_disks();
        self.is_well.set(true);
        for one in &self.nodes.nodes {
            for number in 1..=self.nodes.plan.disks_per_node {
                one.disk(format!("/d{number}")).heal();
            }
            for two in self.nodes.nodes.iter().filter(|two| two.name() != one.name()) {
                let quick = Duration::from_micros(50)..Duration::from_micros(300);
                simulation.set_link(one, two, LinkOptions { delay: quick, loss_per_million: 0 });
            }
        }
        self.restart_stopped(simulation);
    }

    /// Returns the number of founding nodes, plus one if the node that joined later is running.
    fn members(&self) -> usize {
        let founding = self.nodes.plan.nodes;
        let has_joined = founding < self.nodes.nodes.len() && self.nodes.life(founding).is_some();
        founding + usize::from(has_joined)
    }

    fn restart_stopped(self: &Rc<Self>, simulation: &Simulation) {
        for node in (0..self.nodes.plan.nodes).filter(|node| self.nodes.life(*node).is_none()) {
            self.nodes.start(node);
            self.start_clients(node, || simulation.rng());
        }
    }

    /// After all faults have ended, every node must eventually serve every key.
    async fn end(self: &Rc<Self>, simulation: &Simulation, env: &Env) {
        let well = env.now();
        let mut random = simulation.rng();
        let patient = |what: &str, error: &ObjectError| {
            let waited = env.now().since(well);
            assert!(waited < TIMEOUT, "{what}, {waited:?} after the last fault: {error}");
        };
        for node in 0..self.members() {
            let Some(store) = env.timeout(TIMEOUT, self.nodes.store(env, node, 0)).await else {
                let life = self.nodes.life(node);
                panic!("node {node} is not ready: {:?}", life.and_then(|life| life.why_not(0)));
            };
            for number in 0..KEYS {
                let key = key(number);
                loop {
                    let content = self.new_content(&mut random, false);
                    match self.put(&store, &key, content, WriteCondition::Always).await {
                        Ok(()) => break,
                        Err(error) => patient(&format!("node {node} cannot write {key}"), &error),
                    }
                    env.sleep(RETRY).await;
                }
            }
        }
        while !self.nodes.are_complete() || !self.nodes.is_recoded() {
            let topology = self.nodes.newest_topology();
            let moves: Vec<_> = topology.moves().collect();
            let recoded: Vec<_> = topology.recoded_partitions(0).collect();
            assert!(
                env.now().since(well) < MOVES_TIMEOUT,
                "a disk is still incomplete; moves: {moves:?}, former codes: {recoded:?}, {:?}, waiting: {:?}",
                topology.splits,
                topology.waiting_disks()
            );
            env.sleep(MOVES_CHECK_INTERVAL).await;
        }
        let well = env.now();
        let patient = |what: &str, error: &ObjectError| {
            let waited = env.now().since(well);
            assert!(waited < TIMEOUT, "{what}, {waited:?} after the last fault: {error}");
        };
        for node in 0..self.members() {
            let store = self.nodes.store(env, node, 0).await;
            for number in 0..KEYS {
                while let Err(error) = self.read(&store, &key(number)).await {
                    patient(&format!("node {node} cannot read {}", key(number)), &error);
                    env.sleep(RETRY).await;
                }
            }
            while let Err(error) = self.list(&store, 3).await {
                patient(&format!("node {node} cannot list"), &error);
                env.sleep(RETRY).await;
            }
            if let Some(log) = &self.log {
                while let Err(error) = log.check(&store).await {
                    patient(&format!("node {node} cannot read the log"), &error);
                    env.sleep(RETRY).await;
                }
            }
        }
        let store = self.nodes.store(env, 0, 0).await;
        model::check_usage(&store).await;
        for Kept { key, version, content } in self.kept.take() {
            let found = loop {
                match read_version(&store, &key, Some(version)).await {
                    Ok(found) => break found,
                    Err(error) => patient(&format!("cannot read version {version} of {key}"), &error),
                }
                env.sleep(RETRY).await;
            };
            let found = found.unwrap_or_else(|| panic!("version {version} of {key} was lost"));
            assert!(found.bytes == content.bytes(), "{key}: wrong bytes of version {version}");
            let lock = loop {
                match store.head(BUCKET, &key, Some(version)).await {
                    Ok(info) => break info.lock,
                    Err(error) => patient(&format!("cannot find version {version} of {key}"), &error),
                }
                env.sleep(RETRY).await;
            };
            assert_eq!(lock, self.lock(content), "{key}: the lock of version {version}");
        }
        if self.operators == Operators::DoNothing {
            wait_for_chunks(&store, |found| {
                // All missing chunks must already be queued for repair. Otherwise only this verification
                // would trigger their repair.
                assert_eq!(found.missing_chunks, 0, "nobody knew that chunks were missing: {found:?}");
                false
            })
            .await;
        } else {
            // The leftovers of crashed writers are removed after half a minute. A node that has just become
            // reachable again may not answer in time.
            let well = env.now();
            let is_whole = |found: &Result<(Verified, usize), ObjectError>| {
                found.as_ref().is_ok_and(|(found, unreferenced)| {
                    let have_all_answered = found.silent_replicas.is_empty() && found.silent_chunks == 0;
                    have_all_answered && found.repairing_chunks == 0 && *unreferenced == 0
                })
            };
            let mut scrub_at = well;
            let found = loop {
                // Disks that had to wait may get their share of the places during the verification, so check
                // for moves before and after it.
                let was_complete = self.nodes.are_complete();
                let found = try_verify(&store).await;
                let is_over = was_complete && is_whole(&found) && self.nodes.are_complete();
                if is_over || env.now().since(well) > MOVES_TIMEOUT {
                    break found;
                }
                // After a scrub, disks remove the chunks of places that they have lost.
                if env.now() >= scrub_at {
                    store.change_scrubs(ScrubChange::Start).await;
                    scrub_at = env.now().after(SCRUB_INTERVAL);
                }
                env.sleep(VERIFY_INTERVAL).await;
            };
            assert!(self.nodes.are_complete(), "disks are still incomplete");
            check_clean(&found.unwrap());
        }
    }

    fn new_content(&self, random: &mut SimRng, multipart: bool) -> Content {
        let seed = self.next_version.replace(self.next_version.get() + 1);
        let len = match random.below(16) {
            0 => 0,
            1..=5 => random.below(200),
            6..=10 => random.below(2 * model::INLINE_BYTES_MAX as u64),
            11..=14 => random.below(60_000),
            _ => random.below(600_000),
        };
        let content = Content { seed, len };
        self.history.borrow_mut().new_version(content, multipart);
        content
    }

    async fn put(
        &self,
        store: &Store,
        key: &str,
        content: Content,
        condition: WriteCondition,
    ) -> Result<(), ObjectError> {
        let did = Did::Put { version: content.seed, condition: condition.clone() };
        let begun = self.history.borrow_mut().begin(0, key, did);
        let outcome =
            put_with(store, BUCKET, key, content, condition, self.lock(content)).await.map(|version| {
                let kept = version.map(|version| Kept { key: key.to_owned(), version, content });
                self.kept.borrow_mut().extend(kept);
            });
        self.answered(&begun, &outcome);
        outcome
    }

    /// The lock of a version with this content.
    fn lock(&self, content: Content) -> ObjectLock {
        let mode = RetentionMode::Compliance;
        let until_unix_ms = LOCKED_UNTIL_UNIX_MS;
        match content.seed % 4 {
            0 if self.has_locks => {
                ObjectLock { retention: Some(Retention { mode, until_unix_ms }), legal_hold: None }
            }
            1 if self.has_locks => ObjectLock { retention: None, legal_hold: Some(true) },
            _ => ObjectLock::default(),
        }
    }

    fn answered(&self, begun: &Begun, outcome: &Result<(), ObjectError>) {
        let mut history = self.history.borrow_mut();
        match outcome {
            Ok(()) => history.done(begun),
            Err(ObjectError::PreconditionFailed) => history.refused(begun, true),
            Err(ObjectError::NoSuchKey) => history.refused(begun, false),
            Err(error) if may_have_happened(error) => {}
            Err(ObjectError::Unavailable(_) | ObjectError::SlowDown) => history.nothing(begun),
            Err(ObjectError::NoSpace) if self.changes.has_full_disks => history.nothing(begun),
            Err(error) => panic!("{error:?} to a write"),
        }
    }

    async fn read(&self, store: &Store, key: &str) -> Result<Option<Version>, ObjectError> {
        let may_be_stale = self.changes.has_missed_a_recovery(store);
        let began = self.history.borrow_mut().now();
        let version = read(store, key).await?.map(|found| {
            let content = Content { seed: found.seed, len: found.bytes.len() as u64 };
            assert!(content.bytes() == found.bytes, "{key}: wrong bytes of version {}", found.seed);
            self.history.borrow_mut().saw_etag(found.seed, found.etag);
            found.seed
        });
        if !may_be_stale {
            self.history.borrow_mut().saw(0, key, began, Did::Read(version), false);
        }
        Ok(version)
    }

    /// Lists all pages. A page counts as a read of every key that it covers.
    async fn list(&self, store: &Store, max_keys: usize) -> Result<(), ObjectError> {
        let mut after: Option<String> = None;
        loop {
            let may_be_stale = self.changes.has_missed_a_recovery(store);
            let began = self.history.borrow_mut().now();
            let request = ListRequest { after: after.clone(), max_keys, ..ListRequest::default() };
            let page = store.list(BUCKET, request).await?;
            let mut shown = BTreeMap::new();
            for entry in page.entries {
                let ListEntry::Object(object) = entry else { panic!("a prefix without a delimiter") };
                shown.insert(object.key.to_string(), (object.etag.text(), object.size));
            }
            let covered = |key: &String| {
                after.as_ref().is_none_or(|after| key > after)
                    && page.next.as_ref().is_none_or(|next| key <= next)
            };
            let mut history = self.history.borrow_mut();
            for key in (0..KEYS).map(key).filter(covered) {
                let listed = Did::Listed(shown.remove(&key));
                if !may_be_stale {
                    history.saw(0, &key, began, listed, false);
                }
            }
            drop(history);
            assert!(shown.is_empty(), "keys that were never written: {shown:?}");
            match page.next {
                Some(next) => after = Some(next),
                None => return Ok(()),
            }
        }
    }
}

/// Checks repeatedly that writes through a clone fail. The task runs until the clone's machine crashes.
async fn write_through_clone(clone: Life, env: Env) {
    loop {
        env.sleep(Duration::from_millis(500)).await;
        if clone.started(0).is_some() {
            check_writes_fail(&clone).await;
        }
    }
}

/// A client that reads the shared log and appends to it. The task stops when its node stops.
async fn append_lines(world: Rc<World>, node: usize, mut random: SimRng, env: Env) {
    let Some(log) = &world.log else { return };
    let store = world.nodes.store(&env, node, 0).await;
    for _ in 0..OPERATIONS {
        env.sleep(Duration::from_millis(random.below(2500))).await;
        let Ok(lines) = log.check(&store).await else { continue };
        match log.append(&store, lines).await {
            Ok(()) | Err(ObjectError::WrongOffset | ObjectError::Unavailable(_) | ObjectError::SlowDown) => {}
            Err(ObjectError::NoSpace) if world.changes.has_full_disks => {}
            Err(error) => panic!("{error:?} to an append"),
        }
    }
}

/// Makes random single reads fail until all faults end. A failure may hit a block, a table, or a snapshot
/// that is being loaded.
async fn fail_reads(world: Rc<World>, mut random: SimRng, env: Env) {
    while !world.is_well.get() {
        let Nodes { nodes, plan, .. } = &world.nodes;
        let disk = format!("/d{}", 1 + random.below(plan.disks_per_node as u64));
        let node = random.below(plan.nodes as u64) as usize;
        // Skip a stopped node, because the replacement of its disk reads from the disk.
        if world.nodes.life(node).is_some() {
            nodes[node].disk(disk).inject_fault(Fault::Read, random.below(40));
        }
        env.sleep(Duration::from_millis(random.within(50..2000))).await;
    }
}

/// Makes disks slow, and lets each disk fail one write or flush. The node then closes the disk, and opens it
/// again a few seconds later.
async fn fail_writes(world: Rc<World>, mut random: SimRng, env: Env) {
    let Nodes { nodes, plan, .. } = &world.nodes;
    let on_node = |node| (1..=plan.disks_per_node).map(move |number| (node, number));
    let mut disks: Vec<(usize, usize)> = (0..plan.nodes).flat_map(on_node).collect();
    random.shuffle(&mut disks);
    for (node, number) in disks {
        env.sleep(Duration::from_millis(random.within(50..3000))).await;
        if world.is_well.get() {
            return;
        }
        let disk = nodes[node].disk(format!("/d{number}"));
        disk.faults(DiskFaults { slow_factor: *random.pick(&[1, 10, 100]), ..DiskFaults::default() });
        // Skip a stopped node, because the replacement of its disk writes to the disk.
        if world.nodes.life(node).is_some() {
            disk.inject_fault(*random.pick(&[Fault::Write, Fault::Flush]), random.below(40));
        }
    }
}

/// Starts the joining node once its disk belongs to the deployment. Also gives all nodes the addresses of the
/// other nodes, which real daemons resolve themselves.
async fn run_new_node(world: Rc<World>, mut random: SimRng, env: Env) {
    let nodes = &world.nodes;
    let node = world.nodes.plan.nodes;
    loop {
        env.sleep(Duration::from_millis(300)).await;
        nodes.resolve_all();
        if nodes.life(node).is_none() && nodes.is_member(node) {
            nodes.write_topology(node, &nodes.newest_topology()).await;
            nodes.start(node);
            world.start_clients(node, || random.fork());
            world.changes.note(NEW_NODE);
        }
    }
}

fn key(number: u64) -> String {
    format!("k{number}")
}

fn may_have_happened(error: &ObjectError) -> bool {
    matches!(error, ObjectError::Unavailable(what) if what == "the outcome is unknown")
}

/// A client that executes random operations, one after the other. It stops when its node stops.
struct Client {
    world: Rc<World>,
    store: Store,
    random: SimRng,
}

impl Client {
    async fn work(mut self) {
        for _ in 0..OPERATIONS {
            // Disk changes take longer than other faults, so clients pause longer in order to stay active
            // during the changes.
            let changes_disks = self.world.operators == Operators::ChangeDisks;
            let pause = match self.random.below(4) {
                0 => 0,
                1 => self.random.below(5_000),
                _ => self.random.below(if changes_disks { 4_000_000 } else { 1_500_000 }),
            };
            self.store.env().sleep(Duration::from_micros(pause)).await;
            let key = key(self.random.below(KEYS));
            self.one(&key).await;
        }
    }

    async fn one(&mut self, key: &str) {
        let world = self.world.clone();
        if world.renames && self.random.one_in(4) {
            return self.rename(key).await;
        }
        if world.has_locks && self.random.one_in(8) {
            return self.remove_locked().await;
        }
        match self.random.below(16) {
            0..=4 => {
                let content = world.new_content(&mut self.random, false);
                let _ = world.put(&self.store, key, content, WriteCondition::Always).await;
            }
            5..=7 => {
                let Some(condition) = self.swap(key).await else { return };
                let content = world.new_content(&mut self.random, false);
                let _ = world.put(&self.store, key, content, condition).await;
            }
            8 => self.multipart(key).await,
            9..=10 => {
                let condition = match self.random.below(3) {
                    0 => self.swap(key).await.unwrap_or(WriteCondition::Always),
                    _ => WriteCondition::Always,
                };
                let did = Did::Delete { condition: condition.clone() };
                let begun = world.history.borrow_mut().begin(0, key, did);
                let outcome = self.store.delete(BUCKET, key, None, condition).await.map(drop);
                world.answered(&begun, &outcome);
            }
            11 => drop(world.list(&self.store, 1 + self.random.below(5) as usize).await),
            _ => drop(world.read(&self.store, key).await),
        }
    }

    async fn rename(&mut self, from: &str) {
        let world = self.world.clone();
        let to = key(self.random.below(KEYS));
        let Ok(Some(version)) = world.read(&self.store, from).await else { return };
        if to == from {
            return;
        }
        let Some(begun) = world.history.borrow_mut().begin_rename(0, [from, &to], version) else { return };
        let outcome = rename_version(&self.store, from, &to, version).await;
        world.history.borrow_mut().end_rename(&begun, outcome);
    }

    /// Tries to remove a version that is locked.
    async fn remove_locked(&mut self) {
        let world = self.world.clone();
        let is_locked = |kept: &&Kept| world.lock(kept.content) != ObjectLock::default();
        let locked: Vec<(String, VersionId)> = {
            let kept = world.kept.borrow();
            kept.iter().filter(is_locked).map(|kept| (kept.key.clone(), kept.version)).collect()
        };
        if locked.is_empty() {
            return;
        }
        let (key, version) = self.random.pick(&locked).clone();
        let what = format!("version {version} of {key}");
        let deletion =
            Deletion { key, version: Some(version), bypasses_governance: true, ..Deletion::default() };
        let answers = self.store.delete_many(BUCKET, vec![deletion], None).await;
        let is_refused = |answer: &Result<_, ObjectError>| match answer {
            Err(ObjectError::Locked | ObjectError::Unavailable(_) | ObjectError::SlowDown) => true,
            Err(ObjectError::NoSpace) => world.changes.has_full_disks,
            _ => false,
        };
        assert!(answers.iter().all(is_refused), "{what}, which is locked: {answers:?}");
    }

    /// Reads `key`, and returns the condition for a compare-and-swap: the key must not have changed since
    /// this read. Returns `None` if the read fails.
    async fn swap(&self, key: &str) -> Option<WriteCondition> {
        let version = self.world.read(&self.store, key).await.ok()?;
        Some(match version.and_then(|version| self.world.history.borrow().etag(version)) {
            Some(etag) => WriteCondition::IfMatch(etag),
            None => WriteCondition::IfAbsent,
        })
    }

    async fn multipart(&mut self, key: &str) {
        let world = self.world.clone();
        let content = world.new_content(&mut self.random, true);
        let Ok((upload, parts)) = upload(&self.store, key, content).await else { return };
        let did = Did::Put { version: content.seed, condition: WriteCondition::Always };
        let begun = world.history.borrow_mut().begin(0, key, did);
        let outcome = complete(&self.store, key, upload, parts, WriteCondition::Always).await;
        world.answered(&begun, &outcome);
    }
}
