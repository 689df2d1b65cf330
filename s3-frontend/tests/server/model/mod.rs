//! One model of all features. Clients, operators and faults act on one to three sites, in the order of a random list of steps.
//!
//! What must hold at each step:
//! - All that can be named reads back whole, and listings and usage equal the model ([`reading`], [`writing`], [`history`]).
//! - No permission is wider than it was set ([`permissions`]).
//!
//! What must hold once the faults have ended:
//! - The sites become equal ([`settling`]).
//! - All work finishes, `verify` is clean, and after everything is deleted nothing stays, here or in a tier ([`storage`], [`ending`]).
//!
//! [`operations`] lists what a step can be, and [`plan`] draws the steps of a seed. A failing list is shrunk, and printed with the command that
//! replays it. The replay prints each request.

mod backups;
mod coverage;
mod deployment;
mod ending;
mod history;
mod operations;
mod permissions;
mod plan;
mod racing_commits;
mod reading;
mod removal;
mod returned_node;
mod run;
mod settling;
mod setup;
mod state;
mod storage;
mod stores;
mod tables;
mod writing;

use buckets_engine::marks::{self, Mark};
use buckets_env::sim::{Plan as _, SimRng, sweep_plans};
use coverage::Coverage;
use operations::{Needs, buckets, sharing, sites};
use plan::{Plan, Step};
use run::Run;
use state::{Target, key_name};
use std::collections::BTreeSet;

/// The bucket and the key of a step. A bucket that is missing is created.
fn target_of(run: &mut Run, step: &Step) -> Target {
    let site = step.site % run.state.used_sites().end;
    let fork = sharing::fork_name(site, step.bucket);
    let mut target = Target { site, bucket: fork, key: key_name(step.key % run.setup.keys) };
    if step.bucket < 3 || !run.state.buckets.contains_key(&target.bucket) {
        let number = step.bucket % run.setup.buckets.len();
        target.bucket = format!("bucket{number}");
        buckets::create_if_missing(run, &target, run.setup.buckets[number]);
    }
    if step.operation.needs == Needs::Object {
        let keys = &run.state.buckets[&target.bucket].keys;
        let mut from_here = keys.range(target.key.clone()..).chain(keys);
        if let Some((key, _)) = from_here.find(|(_, history)| !history.versions.is_empty()) {
            target.key = key.clone();
        }
    }
    target
}

fn run_plan(seed: u64, plan: &Plan, coverage: &Coverage) {
    let is_replay = ["BUCKETS_SIM_PLAN", "RUST_LOG"].iter().any(|name| std::env::var(name).is_ok());
    if is_replay {
        // RUST_LOG=debug adds the log of the nodes.
        let filter = tracing_subscriber::EnvFilter::try_from_default_env().unwrap_or_else(|_| "off".into());
        tracing_subscriber::fmt().with_env_filter(filter).with_writer(std::io::stderr).try_init().ok();
    }
    // An earlier run may have failed.
    marks::take_counts().for_each(drop);
    let run = &mut Run::start(seed, &plan.setup, is_replay);
    run.tell(|| plan.to_string());
    if plan.setup.joined == 1 {
        sites::join(run, &Target { site: 0, bucket: String::new(), key: String::new() });
    }
    let mut effective = BTreeSet::new();
    for step in &plan.steps {
        run.random = SimRng::new(step.choice as u64);
        let target = target_of(run, step);
        run.tell(|| format!("{step} on {target}"));
        effective.extend((step.operation.run)(run, &target).map(|()| step.operation.name));
        if step.choice % 4 == 0 && run.state.buckets.contains_key(&target.bucket) {
            run.check_key(&target);
        }
    }
    run.random = SimRng::new(seed);
    ending::check_end(run);
    let marks = Vec::from_iter(marks::take_counts());
    // The search for unused loans would otherwise hide that a loan was forgotten, or end one that is needed.
    let has_ended_loan = marks.iter().any(|(mark, count)| *mark == Mark::UnusedLoanEnds && *count > 0);
    assert!(
        !has_ended_loan || run.has_interrupted_write,
        "a loan was ended as unused, but no write has failed"
    );
    coverage.add_run(&effective, &marks);
}

/// Plans that have found a fault, with their seeds.
const FOUND: &[(u64, &str)] = &[
    // A second migration left out the keys that the first one had not forgotten yet.
    (
        8,
        "sites=1 nodes=1 disks=1 partitions=1 level=5 keys=3 sizes=24 day=3600 buckets=plain; migrate:0.5.2.897 migrate:0.1.1.111",
    ),
    // A listing during a migration showed the class of a removed tier.
    (
        1,
        "sites=1 nodes=1 disks=1 partitions=1 level=6 keys=3 sizes=1 day=30 buckets=plain; open-tier:0.0.0.1 migrate:0.0.0.2 put:0.0.0.1 put:0.0.1.2 put:0.0.2.3 remove-tier:0.0.0.1",
    ),
    // These two were told to remove an interrupted snapshot, which nobody can list.
    (
        1,
        "sites=1 nodes=1 disks=1 partitions=1 level=6 keys=3 sizes=1 day=3600 buckets=plain; put:0.0.0.1 crash-soon:0.0.0.609 snapshot:0.0.0.1 remove-bucket:0.0.0.1",
    ),
    (
        1,
        "sites=1 nodes=1 disks=1 partitions=1 level=6 keys=3 sizes=1 day=3600 buckets=plain; put:0.0.0.1 crash-soon:0.0.0.609 snapshot:0.0.0.1 migrate:0.0.0.1",
    ),
    // A site that was restored from a backup stayed behind: with a tier at level 6, and with several nodes.
    (
        1,
        "sites=2 joined=1 nodes=1 disks=1 partitions=1 level=6 keys=3 sizes=24 queue=1000 day=30 buckets=plain,versioned; open-tier:1.0.0.1 put:1.0.1.1 share-across-tier:1.0.0.1 restore-site:1.0.0.1 share-across-tier:1.1.0.2 restore-site:1.1.0.2 restore-site:0.0.0.3",
    ),
    (
        1,
        "sites=2 joined=1 nodes=3 disks=1 partitions=2 level=7 keys=3 sizes=6 queue=1000 day=30 buckets=versioned; put:0.0.0.1 put:1.0.1.1 restore-site:1.0.0.4",
    ),
    // A move that lost the race with a rename kept its loan.
    (
        31551,
        "sites=1 joined=1 nodes=1 disks=3 partitions=1 level=6 keys=24 sizes=19 queue=1000 skew=0 day=30 pack=0 acls=0 buckets=plain,plain; open-tier:0.2.0.852 transition:0.4.14.461 share-across-tier:0.4.13.57",
    ),
    // A site that starts while it is cut off can remove its tier only after another site has answered.
    (
        1,
        "sites=2 joined=1 nodes=1 disks=1 partitions=1 level=9 keys=2 sizes=23 queue=1000 day=30 buckets=plain; put:1.0.0.1 settle:1.0.0.1 open-tier:1.0.0.188 share-across-tier:1.0.0.1 isolate-site:1.0.0.1 crash-site:1.0.0.644 remove-tier:1.0.0.1",
    ),
    // A node that had just started refused a user, because it had not heard of the policy.
    (
        1081,
        "sites=1 nodes=3 disks=1 partitions=1 level=9 keys=24 sizes=14 queue=1000 day=30 buckets=plain,plain; open-tier:0.0.11.507 lose-disk:0.4.2.547 switch-policy:0.0.22.516",
    ),
];

#[test]
fn all_features_keep_their_promises_together() {
    let coverage = Coverage::default();
    sweep_plans(0..80, FOUND, |seed, plan| run_plan(seed, plan, &coverage));
    coverage.check();
}

#[test]
fn the_text_of_a_plan_is_read_as_it_was_written() {
    for text in (0..20).map(|seed| Plan::of_seed(seed).to_string()) {
        assert_eq!(text.parse::<Plan>().unwrap().to_string(), text);
    }
}
