//! The setup and the steps of a run: how they are drawn from a seed, their text form, and how a failing list
//! is shrunk.
//!
//! Each seed uses a random subset of the features and of their operations, with random weights (swarm
//! testing). If every run had all operations, the destructive operations would keep the others from ever
//! building up a complex state.

use super::operations::{Feature, OPERATIONS, Operation};
use super::setup::{BucketKind, Setup};
use buckets_env::sim::{self, SimRng};
use buckets_ring::topology::LEVEL_NEWEST;
use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

/// The percentage of seeds that use each feature. Features that slow the simulation down most are rarer.
const FEATURE_PERCENTS: [(Feature, u64); 21] = [
    (Feature::Objects, 100),
    (Feature::Appends, 50),
    (Feature::Uploads, 45),
    (Feature::LargeUploads, 6),
    (Feature::Versions, 60),
    (Feature::Locks, 35),
    (Feature::Encryption, 40),
    (Feature::Buckets, 30),
    (Feature::Rules, 25),
    (Feature::Snapshots, 55),
    (Feature::Forks, 40),
    (Feature::Deduplication, 25),
    (Feature::Tiers, 45),
    (Feature::ClassSets, 10),
    (Feature::Migration, 35),
    (Feature::Sites, 30),
    (Feature::Access, 30),
    (Feature::Topology, 30),
    (Feature::Upgrades, 12),
    (Feature::Faults, 45),
    (Feature::Catalogs, 25),
];

/// An operation with its arguments, written as `NAME:SITE.BUCKET.KEY.CHOICE`. Site, bucket and key numbers
/// wrap around, modulo the number that exist.
#[derive(Clone, Copy)]
pub struct Step {
    pub operation: &'static Operation,
    pub site: usize,
    pub bucket: usize,
    pub key: usize,
    /// The seed of all further choices of the step.
    pub choice: usize,
}

#[derive(Clone)]
pub struct Plan {
    pub setup: Setup,
    pub steps: Vec<Step>,
}

fn draw_setup(seed: u64, random: &mut SimRng, features: &BTreeSet<Feature>) -> Setup {
    let has = |feature| features.contains(&feature);
    let sites = if has(Feature::Sites) { *random.pick(&[2, 2, 2, 3]) } else { 1 };
    let is_cluster = has(Feature::Faults) && random.one_in(if sites == 1 { 2 } else { 8 });
    // A deployment whose code has no parity cannot add a set, so these features need two disks.
    let disks_min = if has(Feature::ClassSets) || has(Feature::Topology) { 2 } else { 1 };
    let mut kinds = vec![BucketKind::Plain; 2];
    if has(Feature::Versions) {
        kinds.extend([BucketKind::Versioned; 2]);
    }
    if has(Feature::Locks) {
        kinds.extend([BucketKind::Locked; 2]);
    }
    // Sites refuse migrations, so runs with migrations often join their sites later.
    let joins_later = has(Feature::Migration) && random.one_in(2) || random.one_in(6);
    Setup {
        sites,
        joined: usize::from(!joins_later),
        nodes: if is_cluster { 3 } else { 1 },
        disks: if is_cluster { 1 } else { disks_min.max(*random.pick(&[1, 1, 1, 2, 3])) },
        further_cores: *SimRng::new(!seed).pick(&[0, 0, 2, 5]),
        partitions: *random.pick(&[1, 1, 2, 3]),
        level: if has(Feature::Upgrades) { usize::from(LEVEL_NEWEST) - 1 } else { LEVEL_NEWEST.into() },
        buckets: (0..*random.pick(&[1, 2, 2, 3])).map(|_| *random.pick(&kinds)).collect(),
        keys: *random.pick(&[2, 3, 3, 4, 24]),
        // `sizes` is a bit mask of body sizes. Most features that share data need one of the two largest
        // sizes, so these are favored.
        sizes: random.below(32) as usize | *random.pick(&[2, 4, 8, 8, 16, 16]),
        queue: *random.pick(&[3, 1000, 1000]),
        skew: if sites > 1 { *random.pick(&[0, 0, 5, 100]) } else { 0 },
        day: if has(Feature::Rules) || has(Feature::Tiers) || has(Feature::Sites) { 30 } else { 3600 },
        pack: *random.pick(&[0, 1, 3]),
        acls: usize::from(has(Feature::Access) && random.one_in(2)),
    }
}

impl sim::Plan for Plan {
    fn of_seed(seed: u64) -> Plan {
        let random = &mut SimRng::new(seed);
        let features = FEATURE_PERCENTS.iter().filter(|(_, percent)| random.below(100) < *percent);
        let features = BTreeSet::from_iter(features.map(|(feature, _)| *feature));
        let setup = draw_setup(seed, random, &features);
        let mut lots = Vec::new();
        for operation in OPERATIONS.iter().filter(|operation| features.contains(&operation.feature)) {
            let least = u64::from(operation.name == "put");
            let factor = least.max(*random.pick(&[0, 1, 1, 2, 2, 5]));
            lots.extend((0..operation.weight * factor).map(|_| operation));
        }
        // `open-tier` and `add-class-set` run first, because most other operations of their features would
        // otherwise have nothing to do.
        let first =
            OPERATIONS.iter().filter(|operation| ["open-tier", "add-class-set"].contains(&operation.name));
        let mut operations = Vec::from_iter(first.filter(|operation| features.contains(&operation.feature)));
        operations.extend((0..*random.pick(&[40, 80, 120])).map(|_| *random.pick(&lots)));
        let mut number = |bound: u64| random.below(bound) as usize;
        let step = |operation| Step {
            operation,
            site: number(setup.sites as u64),
            bucket: number(6),
            key: number(setup.keys as u64),
            choice: number(1000),
        };
        Plan { steps: operations.into_iter().map(step).collect(), setup }
    }

    fn smaller(&self) -> Vec<Plan> {
        let with_steps = |steps: Vec<Step>| Plan { setup: self.setup.clone(), steps };
        let without = |range: std::ops::Range<usize>| {
            with_steps([&self.steps[..range.start], &self.steps[range.end..]].concat())
        };
        let mut all = Vec::from_iter(
            self.setup.simpler().into_iter().map(|setup| Plan { setup, steps: self.steps.clone() }),
        );
        let mut length = self.steps.len().div_ceil(2);
        while length > 0 {
            let ends = (1..=self.steps.len()).rev().step_by(length);
            all.extend(ends.map(|end| without(end.saturating_sub(length)..end)));
            length /= 2;
        }
        all
    }
}

impl fmt::Display for Step {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Step { operation, site, bucket, key, choice } = self;
        write!(out, "{}:{site}.{bucket}.{key}.{choice}", operation.name)
    }
}

impl FromStr for Step {
    type Err = String;

    fn from_str(text: &str) -> Result<Step, String> {
        let invalid = || format!("{text} is no step");
        let (name, numbers) = text.split_once(':').ok_or_else(invalid)?;
        let operation = OPERATIONS.iter().find(|operation| operation.name == name).ok_or_else(invalid)?;
        let numbers: Vec<usize> =
            numbers.split('.').map(str::parse).collect::<Result<_, _>>().map_err(|_| invalid())?;
        let [site, bucket, key, choice] = numbers.try_into().map_err(|_| invalid())?;
        Ok(Step { operation, site, bucket, key, choice })
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{};", self.setup)?;
        self.steps.iter().try_for_each(|step| write!(out, " {step}"))
    }
}

impl FromStr for Plan {
    type Err = String;

    fn from_str(text: &str) -> Result<Plan, String> {
        let (setup, steps) = text.split_once(';').ok_or("a plan is a setup, a semicolon and steps")?;
        Ok(Plan {
            setup: setup.parse()?,
            steps: steps.split_whitespace().map(str::parse).collect::<Result<_, _>>()?,
        })
    }
}
