//! The operations that move or rewrite stored bodies. The deployment may refuse each of them.

use super::{DAY, OPERATION_WAIT, PACK_AFTER, World};
use crate::model::BUCKET;
use crate::model::cloud::Cloud;
use buckets_engine::api::{FeatureChange, ObjectError, SettingsChange};
use buckets_engine::lifecycle::{Lifecycle, LifecycleRule, Transition};
use buckets_engine::message::ScrubChange;
use buckets_env::sim::SimRng;
use buckets_ring::coding::Coding;
use buckets_ring::plan::{Change, PlaceMove, Rebalancing};
use buckets_ring::topology::{MemberState, NewDisk, TopologyDisk};
use std::time::Duration;

/// A scrub of the few megabytes on each disk takes less than this time.
const SCRUB_TIME: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Operation {
    AddDisk,
    /// Adds a disk, and removes an older disk of the same node.
    RemoveDisk,
    /// Replaces a disk with an empty disk, if the deployment reports that no object needs the old disk.
    SwapDisk,
    /// Adds a set, and removes the older set.
    ReplaceSet,
    /// Begins the removal of a disk, and cancels the removal.
    CancelRemoval,
    Rebalance,
    Split,
    Recode,
    /// Packs new and old small bodies, and joins appends.
    Pack,
    CleanPacks,
    Deduplicate,
    Tier,
    Scrub,
}

/// The operations of one run, in order. At least one of them copies all chunks of a disk.
pub(super) fn choose(random: &mut SimRng) -> Vec<Operation> {
    use Operation::*;
    let copying = [RemoveDisk, ReplaceSet, Recode];
    let others =
        [AddDisk, SwapDisk, CancelRemoval, Rebalance, Split, Pack, CleanPacks, Deduplicate, Tier, Scrub];
    let all = [&copying[..], &others].concat();
    let mut chosen = vec![*random.pick(&copying)];
    chosen.extend((0..3).map(|_| *random.pick(&all)));
    random.shuffle(&mut chosen);
    chosen
}

impl Operation {
    /// Returns how long to wait for the operation's background work, whose progress the topology does not
    /// show.
    pub(super) fn background_time(self) -> Duration {
        match self {
            Operation::Pack | Operation::CleanPacks | Operation::Deduplicate => 10 * PACK_AFTER,
            Operation::Tier => 6 * DAY,
            Operation::Scrub => SCRUB_TIME,
            _ => Duration::from_secs(1),
        }
    }
}

impl World {
    pub(super) fn begin(&self, operation: Operation) {
        match operation {
            Operation::AddDisk => self.add_disks(self.below(self.nodes.plan.nodes), 1),
            Operation::RemoveDisk => self.remove_disk(),
            Operation::SwapDisk => self.swap_disk(),
            Operation::ReplaceSet => self.replace_set(),
            Operation::CancelRemoval => {
                self.remove_disk();
                self.simulation.run_for(Duration::from_millis(self.below(2000) as u64));
                self.change(Change::CancelMoves);
            }
            Operation::Rebalance => self.rebalance(),
            Operation::Split => {
                let partitions = self.nodes.newest_topology().key_ranges().count;
                if partitions <= 4 {
                    self.change(Change::SplitPartitions { partitions });
                }
            }
            Operation::Recode => self.recode(),
            Operation::Pack => {
                self.switch_packing_on();
                self.with_store(async |store, _| self.objects.write_inline(store, 20).await);
            }
            Operation::CleanPacks => {
                self.switch_packing_on();
                self.with_store(async |store, _| self.objects.delete_most_small_objects(store).await);
            }
            Operation::Deduplicate => {
                self.switch_packing_on();
                self.change_settings(SettingsChange::Sharing(FeatureChange::Deduplication(true)));
            }
            Operation::Tier => self.move_to_tier(),
            Operation::Scrub => self.start_scrubs(),
        }
    }

    pub(super) fn switch_packing_on(&self) {
        if self.nodes.pack_after.replace(Some(PACK_AFTER)).is_none() {
            self.restart();
        }
    }

    /// Returns whether the deployment has accepted the change.
    fn change(&self, change: Change) -> bool {
        let outcome = self.with_store(async |store, _| store.change_topology(change.clone()).await.map(drop));
        self.note(format!("{change:?}: {outcome:?}"));
        match outcome {
            Ok(()) => true,
            Err(ObjectError::Conflict(_)) => false,
            Err(error) => panic!("{change:?}: {error:?}"),
        }
    }

    fn change_settings(&self, change: SettingsChange) {
        self.with_store(async |store, _| {
            store.change_settings(&store.bucket(BUCKET).await.unwrap(), change).await.unwrap();
        });
    }

    /// The number of the newest set, which is never being removed, and the disks that stay in that set.
    fn active_disks(&self) -> (u16, Vec<TopologyDisk>) {
        let topology = self.nodes.newest_topology();
        let set = topology.sets.iter().rposition(|set| set.state == MemberState::Active).unwrap();
        let disks = topology.sets[set].disks.iter().filter(|disk| disk.state == MemberState::Active);
        (set as u16, disks.cloned().collect())
    }

    /// Formats `count` disks, assigning them to the nodes round-robin, beginning with `first_node`.
    fn format_disks(&self, first_node: usize, count: usize) -> Vec<NewDisk> {
        self.with_store(async |_, _| {
            let mut disks = Vec::new();
            for index in 0..count {
                let path = format!("/added{}", self.disks_added.replace(self.disks_added.get() + 1));
                let node = (first_node + index) % self.nodes.plan.nodes;
                disks.extend(self.nodes.format_added(node, &[&path]).await);
            }
            disks
        })
    }

    fn add_disks(&self, first_node: usize, count: usize) {
        let (set, _) = self.active_disks();
        self.change(Change::AddDisks { set, disks: self.format_disks(first_node, count) });
    }

    fn remove_disk(&self) {
        let leaving = self.pick(&self.active_disks().1).unwrap();
        self.add_disks(self.nodes.node_of(&leaving), 1);
        if self.one_in(2) {
            self.wait_for_operations(OPERATION_WAIT);
        }
        self.change(Change::RemoveDisks { disks: vec![leaving.number] });
    }

    fn start_scrubs(&self) {
        let silent_disks = self.with_store(async |store, _| store.change_scrubs(ScrubChange::Start).await);
        assert_eq!(silent_disks, [""; 0]);
    }

    fn swap_disk(&self) {
        // With the code 1+1, the remaining disk is not a majority. An operator would have to run `recover`
        // before the replacement.
        if self.nodes.newest_topology().sets.iter().any(|set| set.coding.voters() == 2) {
            return self.note("no disk is swapped, because a group has two voters".to_owned());
        }
        // Scrub first, because the deployment can only consider damage that it has found.
        self.start_scrubs();
        self.simulation.run_for(SCRUB_TIME);
        let swapped = self.pick(&self.active_disks().1).unwrap();
        let verdict = self.with_store(async |store, _| store.check_dispensable(&[swapped.number]).await);
        self.note(format!("is {} dispensable? {verdict:?}", swapped.endpoint));
        if verdict.is_ok() {
            let node = self.nodes.node_of(&swapped);
            self.stop();
            self.operator.run(0, async |_| self.nodes.replace(node, swapped.endpoint.path()).await);
            self.start();
        }
    }

    fn replace_set(&self) {
        let (set, _) = self.active_disks();
        let count = self.nodes.newest_topology().sets[usize::from(set)].coding.n();
        if self.change(Change::AddSet { disks: self.format_disks(0, usize::from(count)) }) {
            self.change(Change::RemoveSet { set });
        }
    }

    /// Moves one place of each partition to a disk of the same node that has no place of that partition.
    fn rebalance(&self) {
        self.add_disks(self.below(self.nodes.plan.nodes), 1);
        self.wait_for_operations(OPERATION_WAIT);
        let topology = self.nodes.newest_topology();
        let (_, disks) = self.active_disks();
        let mut moves = Vec::new();
        for (number, partition) in (0u16..).zip(&topology.partitions) {
            let mut possible = Vec::new();
            let is_used =
                |disk: u16| partition.places.iter().any(|place| place.disks().any(|used| used == disk));
            for (place, held) in partition.numbered_places().filter(|(_, held)| held.moving.is_none()) {
                let Some(from) = disks.iter().find(|disk| disk.number == held.disk) else { continue };
                let free = disks.iter().filter(|disk| !is_used(disk.number));
                for to in free.filter(|to| self.nodes.node_of(to) == self.nodes.node_of(from)) {
                    possible.push(PlaceMove {
                        partition: number,
                        place,
                        from: from.number,
                        to: to.number,
                        bytes: 0,
                    });
                }
            }
            moves.extend(self.pick(&possible));
        }
        self.change(Change::Rebalance(Rebalancing {
            generation: topology.generation,
            is_automatic: false,
            moves,
        }));
    }

    /// Changes to another erasure code, and first adds the disks that the code needs.
    fn recode(&self) {
        let (set, disks) = self.active_disks();
        let present = self.nodes.newest_topology().sets[usize::from(set)].coding;
        let codes = [(1, 1), (2, 1), (1, 2), (2, 2), (3, 1)].map(|(k, m)| Coding::new(k, m).unwrap());
        let coding = self.pick(&Vec::from_iter(codes.into_iter().filter(|code| *code != present))).unwrap();
        let lacking = usize::from(coding.n()).saturating_sub(disks.len());
        if lacking > 0 {
            self.add_disks(0, lacking);
            self.wait_for_operations(OPERATION_WAIT);
        }
        self.change(Change::Recode { set: None, coding });
    }

    /// Changes to 2+2, with so many disks that some chunks do not stay on their disks.
    pub(super) fn recode_on_more_disks(&self) {
        self.add_disks(0, 4 + self.below(3) - self.active_disks().1.len());
        assert!(self.wait_for_operations(super::END_TIMEOUT));
        assert!(self.change(Change::Recode { set: None, coding: Coding::new(2, 2).unwrap() }));
    }

    fn move_to_tier(&self) {
        let added = self.with_store(async |store, _| store.add_tier("COLD", Cloud::access()).await.map(drop));
        self.note(format!("a tier is added: {added:?}"));
        let transition = Transition { class: "COLD".to_owned(), days: Some(1), ..Transition::default() };
        let rule =
            LifecycleRule { is_enabled: true, transitions: vec![transition], ..LifecycleRule::default() };
        let rules = Lifecycle { rules: vec![rule], transition_size_varies: true };
        self.change_settings(SettingsChange::Lifecycle(Some(rules.text())));
    }
}
