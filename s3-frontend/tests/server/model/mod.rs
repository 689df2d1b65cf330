//! A model-based test of all features together. Clients, operators and faults act on one to three sites,
//! following a random list of steps.
//!
//! What must hold at each step:
//! - Every object, version and snapshot reads back completely, and listings and usage equal the model
//!   ([`reading`], [`writing`], [`history`]).
//! - No caller gets more access than was granted ([`permissions`]).
//!
//! What must hold once the faults have ended:
//! - The sites become equal ([`settling`]).
//! - All work finishes, and `verify` finds no problem. After everything is deleted, no data remains on the
//!   disks or in a tier ([`storage`], [`ending`]).
//!
//! [`operations`] lists the possible steps, and [`plan`] draws the steps for a seed. A failing list is
//! shrunk, and printed with the command that replays it. The replay prints each request.

mod backups;
mod coverage;
mod deployment;
mod ending;
mod history;
mod operations;
mod permissions;
mod plan;
mod racing_commits;
mod racing_declarations;
mod reading;
mod removal;
mod returned_node;
mod run;
mod seal;
mod secret;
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

/// Returns the site, bucket and key that a step acts on. Creates the bucket if it is missing.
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
    // Resets the counters of marks, because an earlier run may have failed without taking them.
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
    // Without an interrupted write, no loan may be released as unused. Otherwise the search for unused loans
    // could hide a leaked loan, or release a loan that is still needed.
    let has_ended_loan = marks.iter().any(|(mark, count)| *mark == Mark::UnusedLoanEnds && *count > 0);
    assert!(
        !has_ended_loan || run.has_interrupted_write,
        "a loan was ended as unused, but no write has failed"
    );
    coverage.add_run(&effective, &marks);
}

/// Regression cases: plans that once found a bug, with their seeds.
const FOUND: &[(u64, &str)] = &[
    // A second migration skipped keys for which the first migration still had records.
    (
        8,
        "sites=1 nodes=1 disks=1 partitions=1 level=11 keys=3 sizes=24 day=3600 buckets=plain; migrate:0.5.2.897 migrate:0.1.1.111",
    ),
    // A listing during a migration showed the class of a removed tier.
    (
        1,
        "sites=1 nodes=1 disks=1 partitions=1 level=11 keys=3 sizes=1 day=30 buckets=plain; open-tier:0.0.0.1 migrate:0.0.0.2 put:0.0.0.1 put:0.0.1.2 put:0.0.2.3 remove-tier:0.0.0.1",
    ),
    // In the next two plans, removing the bucket and starting a migration were refused with the advice to
    // remove an interrupted snapshot, which no listing shows.
    (
        1,
        "sites=1 nodes=1 disks=1 partitions=1 level=11 keys=3 sizes=1 day=3600 buckets=plain; put:0.0.0.1 crash-soon:0.0.0.609 snapshot:0.0.0.1 remove-bucket:0.0.0.1",
    ),
    (
        1,
        "sites=1 nodes=1 disks=1 partitions=1 level=11 keys=3 sizes=1 day=3600 buckets=plain; put:0.0.0.1 crash-soon:0.0.0.609 snapshot:0.0.0.1 migrate:0.0.0.1",
    ),
    // In the next two plans, a site that was restored from a backup did not catch up: once with a tier,
    // and once with several nodes.
    (
        1,
        "sites=2 joined=1 nodes=1 disks=1 partitions=1 level=11 keys=3 sizes=24 queue=1000 day=30 buckets=plain,versioned; open-tier:1.0.0.1 put:1.0.1.1 share-across-tier:1.0.0.1 restore-site:1.0.0.1 share-across-tier:1.1.0.2 restore-site:1.1.0.2 restore-site:0.0.0.3",
    ),
    (
        1,
        "sites=2 joined=1 nodes=3 disks=1 partitions=2 level=11 keys=3 sizes=6 queue=1000 day=30 buckets=versioned; put:0.0.0.1 put:1.0.1.1 restore-site:1.0.0.4",
    ),
    // The restarts of two nodes failed an upload through the third node.
    (
        1,
        "sites=1 nodes=3 disks=1 partitions=1 level=13 keys=3 sizes=1 day=3600 buckets=plain; upload-across-restarts:0.0.0.1 upload-across-restarts:0.0.1.2",
    ),
    // A move that lost the race with a rename kept its loan.
    (
        31551,
        "sites=1 joined=1 nodes=1 disks=3 partitions=1 level=11 keys=24 sizes=19 queue=1000 skew=0 day=30 pack=0 acls=0 buckets=plain,plain; open-tier:0.2.0.852 transition:0.4.14.461 share-across-tier:0.4.13.57",
    ),
    // A site that starts while it is cut off can remove its tier only after another site has answered.
    (
        1,
        "sites=2 joined=1 nodes=1 disks=1 partitions=1 level=11 keys=2 sizes=23 queue=1000 day=30 buckets=plain; put:1.0.0.1 settle:1.0.0.1 open-tier:1.0.0.188 share-across-tier:1.0.0.1 isolate-site:1.0.0.1 crash-site:1.0.0.644 remove-tier:1.0.0.1",
    ),
    // A node that had just started refused a user, because it had not yet received the user's policy.
    (
        1081,
        "sites=1 nodes=3 disks=1 partitions=1 level=11 keys=24 sizes=14 queue=1000 day=30 buckets=plain,plain; open-tier:0.0.11.507 lose-disk:0.4.2.547 switch-policy:0.0.22.516",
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
