//! Operators and background work move data while sectors are bad, even when more sectors are bad than the
//! erasure code tolerates.
//!
//! A seed chooses a deployment, some kinds of damage ([`sectors`]) and some kinds of operations
//! ([`operations`]).
//!
//! What must hold:
//! - A range that could be read before an operation can be read after it, with empty caches and with the
//!   removed disks unplugged.
//! - No read returns a wrong byte.
//! - A range that failed only because of read errors can be read once the errors have passed.
//! - `verify` reports a version as unreadable exactly if its GET fails.
//! - An operation may wait while a version is damaged. All operations finish once the damaged versions are
//!   overwritten or deleted.

mod objects;
mod operations;
mod sectors;

use crate::model::BUCKET;
use crate::model::bad_sectors::Harm;
use crate::model::nodes::{Nodes, Plan};
use buckets_engine::object::store::Store;
use buckets_env::Env;
use buckets_env::sim::{DiskFaults, SimNode, SimRng, Simulation, sweep};
use buckets_ring::coding::Coding;
use buckets_ring::topology::{MemberState, TopologyJson};
use objects::{Objects, Ranges};
use operations::Operation;
use sectors::Damage;
use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::time::Duration;

/// The age at which small bodies are packed. Appends are joined and parts are deduplicated at this interval, too.
const PACK_AFTER: Duration = Duration::from_secs(2);
/// The length of a day for lifecycle rules.
const DAY: Duration = Duration::from_secs(5);
/// The test continues after this time even if an operation has not finished, because the operation may be
/// waiting for a damaged version.
const OPERATION_WAIT: Duration = Duration::from_secs(40);
/// Once nothing is damaged, all operations must finish within this time. Failed work is retried after at most
/// 10 minutes.
const END_TIMEOUT: Duration = Duration::from_secs(900);

#[test]
fn what_a_single_disk_could_read_before_an_operation_is_readable_after_it() {
    sweep(0..12, |seed| run(seed, &[(1, Coding::SINGLE)]));
}

#[test]
fn what_a_set_could_read_before_an_operation_is_readable_after_it() {
    let code = |k, m| Coding::new(k, m).unwrap();
    let deployments = [(1, code(2, 1)), (3, code(2, 1)), (1, code(2, 2)), (1, code(1, 1)), (1, code(3, 1))];
    sweep(0..10, |seed| run(seed, &deployments));
}

/// A damaged version may be locked for years, so that it can be neither overwritten nor deleted.
#[test]
fn a_change_to_a_code_with_enough_chunks_ends_although_the_damaged_versions_stay() {
    let code = |k, m| Coding::new(k, m).unwrap();
    sweep(0..8, |seed| {
        let world =
            World::damaged(seed, &[(1, Coding::SINGLE), (1, code(2, 1)), (3, code(2, 1)), (1, code(3, 1))]);
        world.read_after_damage();
        world.recode_on_more_disks();
        if world.one_in(2) {
            world.simulation.run_for(Duration::from_millis(world.below(30_000) as u64));
            world.cut_power();
            world.start();
        }
        assert!(world.wait_for_operations(END_TIMEOUT));
        world.restart();
        world.check_readable();
        world.check_verify();
        world.end_read_errors();
        world.mend_versions();
        world.check_that_operations_end();
    });
}

/// Runs one seed on one of the `deployments`, each of which is a number of nodes and an erasure code.
fn run(seed: u64, deployments: &[(usize, Coding)]) {
    let world = World::damaged(seed, deployments);
    if world.one_in(2) {
        world.read_after_damage();
    } else {
        // Reads report the damage that they find. An identical simulation does the reading here, so that the first operation meets unknown damage.
        let twin = World::damaged(seed, deployments);
        twin.read_after_damage();
        world.readable.replace(twin.readable.take());
    }
    for (round, operation) in world.operations.iter().enumerate() {
        if round > 0 && world.one_in(3) {
            world.add_damage();
            world.read_after_damage();
        }
        world.operate(*operation);
        match world.below(8) {
            0 => world.mend_versions(),
            1 => world.end_read_errors(),
            _ => {}
        }
    }
    world.check_verify();
    if !world.one_in(4) {
        world.end_read_errors();
    }
    world.mend_versions();
    world.check_that_operations_end();
}

struct World {
    simulation: Simulation,
    nodes: Nodes,
    /// The machine of the operator and of the clients.
    operator: SimNode,
    random: RefCell<SimRng>,
    /// The operations of this run, in order.
    operations: Vec<Operation>,
    /// The kinds of damage that this run uses.
    damages: Vec<Damage>,
    objects: Objects,
    /// The ranges that could be read after the last step.
    readable: RefCell<Ranges>,
    /// While sectors give read errors: the ranges that could be read before the errors began.
    readable_before_errors: RefCell<Option<Ranges>>,
    /// Whether any sector has been damaged in this run.
    has_damage: Cell<bool>,
    /// Whether the erasure code tolerates all damage so far, so that every range must be readable.
    is_damage_tolerated: Cell<bool>,
    disks_added: Cell<usize>,
    /// The steps taken so far, which are printed if the test fails.
    steps: RefCell<Vec<String>>,
}

impl Drop for World {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{:?}, after these steps:\n  {}", self.nodes.plan, self.steps.borrow().join("\n  "));
        }
    }
}

impl World {
    /// Creates a running deployment with objects and with its first damage. No read has found the damage yet.
    fn damaged(seed: u64, deployments: &[(usize, Coding)]) -> World {
        let simulation = Simulation::new(seed);
        let mut random = simulation.rng();
        let (node_count, coding) = deployments[seed as usize % deployments.len()];
        let disks_per_node = usize::from(coding.n()) / node_count;
        let plan = Plan { nodes: node_count, cores: 1 + random.below(2) as usize, disks_per_node, coding };
        let topology = plan.with_one_set(1 + random.below(3) as u16, &mut random);
        let nodes = Nodes::format_as(&simulation, plan, topology, 0);
        nodes.heal_after.set(None);
        nodes.day.set(DAY);
        let world = World {
            operator: simulation.node("operator"),
            simulation,
            nodes,
            operations: operations::choose(&mut random),
            damages: sectors::choose(&mut random),
            objects: Objects::new(random.fork()),
            random: RefCell::new(random),
            readable: RefCell::default(),
            readable_before_errors: RefCell::default(),
            has_damage: Cell::new(false),
            is_damage_tolerated: Cell::new(true),
            disks_added: Cell::new(0),
            steps: RefCell::default(),
        };
        if world.operations.contains(&Operation::Tier) {
            world.nodes.cloud.serve(&world.operator.env(0), world.simulation.rng());
        }
        world.fill();
        world.add_damage();
        world
    }

    fn below(&self, bound: usize) -> usize {
        self.random.borrow_mut().below(bound as u64) as usize
    }

    fn one_in(&self, count: usize) -> bool {
        self.below(count) == 0
    }

    fn pick<T: Clone>(&self, items: &[T]) -> Option<T> {
        (!items.is_empty()).then(|| items[self.below(items.len())].clone())
    }

    fn note(&self, step: String) {
        tracing::info!(step, "the test goes on");
        self.steps.borrow_mut().push(step);
    }

    /// Runs `work` with the store of the first node.
    fn with_store<T>(&self, work: impl AsyncFnOnce(&Store, &Env) -> T) -> T {
        self.operator.run(0, async |env: Env| work(&self.nodes.store(&env, 0, 0).await, &env).await)
    }

    /// Writes bodies that get packed, and then bodies that stay in chunks of their own until packing is
    /// switched on again.
    fn fill(&self) {
        self.nodes.pack_after.set(Some(PACK_AFTER));
        self.start();
        self.with_store(async |store, env| {
            store.create_bucket(BUCKET, "").await.unwrap();
            self.objects.write_inline(store, 60).await;
            env.sleep(3 * PACK_AFTER).await;
        });
        self.nodes.pack_after.set(None);
        self.restart();
        self.with_store(async |store, _| self.objects.write_chunked(store).await);
        self.readable.replace(self.objects.all_ranges());
        if self.one_in(3) {
            self.nodes.pack_after.set(Some(PACK_AFTER));
        }
    }

    fn start(&self) {
        self.nodes.start_all();
        self.operator.run(0, async |env: Env| {
            for node in 0..self.nodes.plan.nodes {
                self.nodes.store(&env, node, 0).await;
            }
            // Each node needs this time to learn that the disks of the other nodes are in service.
            env.sleep(Duration::from_secs(1)).await;
        });
    }

    /// Stops all nodes cleanly, and returns their last topology.
    fn stop(&self) -> Arc<TopologyJson> {
        self.operator.run(0, async |env: Env| {
            env.sleep(Duration::from_secs(2)).await;
            let mut stores = Vec::new();
            for node in 0..self.nodes.plan.nodes {
                for core in 0..self.nodes.plan.cores {
                    stores.push(self.nodes.store(&env, node, core).await);
                }
            }
            for store in stores {
                store.close().await;
            }
        });
        let topology = self.cut_power();
        let all_disks = topology.sets.iter().flat_map(|set| &set.disks);
        for removed in all_disks.filter(|disk| disk.state == MemberState::Removed) {
            let is_path_reused = topology.disks().any(|(.., disk)| disk.endpoint == removed.endpoint);
            let disk = self.nodes.nodes[self.nodes.node_of(removed)].disk(removed.endpoint.path());
            if !is_path_reused && !disk.is_removed() {
                self.note(format!("{} is unplugged", removed.endpoint));
                disk.remove();
            }
        }
        topology
    }

    /// Crashes all nodes, and returns their last topology.
    fn cut_power(&self) -> Arc<TopologyJson> {
        let topology = self.nodes.newest_topology();
        (0..self.nodes.plan.nodes).for_each(|node| self.nodes.crash(node));
        topology
    }

    /// Restarts all nodes. This empties all caches, and unplugs the disks whose removal has finished.
    fn restart(&self) {
        self.stop();
        self.start();
    }

    fn add_damage(&self) {
        // While read errors are active, add only more read errors. With a wrong byte as well, the test could
        // not tell which ranges must become readable when the errors end.
        let has_read_errors = self.readable_before_errors.borrow().is_some();
        let harm = if has_read_errors || self.one_in(3) { Harm::Unreadable } else { Harm::WrongByte };
        if harm == Harm::Unreadable && !has_read_errors {
            self.readable_before_errors.replace(Some(self.readable.borrow().clone()));
        }
        let damage = self.pick(&self.damages).unwrap();
        let topology = self.stop();
        let is_first = !self.has_damage.replace(true);
        let has_parity = self.nodes.plan.coding.m() > 0;
        self.is_damage_tolerated.set(is_first && has_parity && damage == Damage::DifferentStripes);
        self.damage_sectors(&topology, damage, harm);
        self.start();
    }

    /// Finds out which ranges the new damage has left readable.
    fn read_after_damage(&self) {
        if self.is_damage_tolerated.get() {
            return self.check_readable();
        }
        let readable = self.with_store(async |store, _| self.objects.readable_ranges(store).await);
        self.note(format!("these objects are damaged: {:?}", self.objects.damaged_keys(&readable)));
        self.readable.replace(readable);
    }

    /// Panics unless every range that was readable is still readable.
    fn check_readable(&self) {
        let readable = self.with_store(async |store, _| self.objects.readable_ranges(store).await);
        let before = self.readable.replace(readable.clone());
        let lost = Vec::from_iter(before.difference(&readable).filter(|range| self.objects.has(range)));
        assert!(lost.is_empty(), "{} ranges could be read before, but cannot now: {lost:?}", lost.len());
    }

    /// Runs one operation, sometimes with a power cut or with random read errors, and checks that the operation has lost nothing.
    fn operate(&self, operation: Operation) {
        self.note(format!("{operation:?}"));
        self.begin(operation);
        let pause = Duration::from_millis(self.below(3000) as u64);
        match self.below(6) {
            0 => {
                self.simulation.run_for(pause);
                self.note(format!("the power fails after {pause:?}"));
                self.cut_power();
                self.start();
            }
            1 => {
                let topology = self.nodes.newest_topology();
                let failing = self.pick(&Vec::from_iter(topology.disks().map(|(.., disk)| disk))).unwrap();
                self.note(format!("one in five reads of {} fails for {pause:?}", failing.endpoint));
                let disk = self.nodes.nodes[self.nodes.node_of(failing)].disk(failing.endpoint.path());
                disk.faults(DiskFaults { read_error_per_million: 200_000, ..DiskFaults::default() });
                self.simulation.run_for(pause);
                disk.heal();
            }
            _ => {}
        }
        self.simulation.run_for(operation.background_time());
        if !self.wait_for_operations(OPERATION_WAIT) {
            self.note("an operation has not ended".to_owned());
        }
        self.restart();
        self.check_readable();
    }

    /// Waits up to `timeout` until all moves, splits, disk removals and changes of the erasure code have
    /// finished. Returns whether they have.
    fn wait_for_operations(&self, timeout: Duration) -> bool {
        let began = self.simulation.now();
        while self.simulation.now().since(began) < timeout {
            let topology = self.nodes.newest_topology();
            let is_draining = topology.disks().any(|(.., disk)| disk.state == MemberState::Draining);
            if self.nodes.are_complete() && self.nodes.is_recoded() && !is_draining {
                return true;
            }
            self.simulation.run_for(Duration::from_millis(500));
        }
        false
    }

    /// Makes the unreadable sectors readable again, and checks that their ranges can be read without a
    /// restart.
    fn end_read_errors(&self) {
        let Some(before_errors) = self.readable_before_errors.take() else { return };
        self.note("the read errors pass".to_owned());
        self.nodes.nodes.iter().for_each(|node| node.disk("/d1").make_readable());
        self.readable.borrow_mut().extend(before_errors);
        self.simulation.run_for(Duration::from_secs(15));
        self.check_readable();
        self.check_verify();
    }

    fn check_verify(&self) {
        self.with_store(async |store, env| self.objects.check_verify(store, env).await);
    }

    /// Overwrites or deletes every version that has an unreadable range.
    fn mend_versions(&self) {
        let keys = self.objects.damaged_keys(&self.readable.borrow());
        self.note(format!("these objects are overwritten or deleted: {keys:?}"));
        self.with_store(async |store, _| {
            for key in &keys {
                self.objects.overwrite_or_delete(store, key).await;
            }
        });
        self.readable.replace(self.objects.all_ranges());
    }

    fn check_that_operations_end(&self) {
        self.switch_packing_on();
        let have_ended = self.wait_for_operations(END_TIMEOUT);
        let topology = self.nodes.newest_topology();
        assert!(
            have_ended,
            "no version is damaged, but an operation does not end: {:?}",
            topology.partitions
        );
        self.restart();
        self.check_readable();
        self.check_verify();
    }
}
