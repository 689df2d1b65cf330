//! A node with a wrong wall clock detects the error by comparing its clock with the clocks of the other
//! nodes. Timestamps that wrong clocks leave behind do not block any work.

use super::{run, run_nodes, three_nodes, with_bucket};
use crate::model::nodes::Nodes;
use crate::model::{BUCKET, Content, check_content, complete, put, upload};
use buckets_engine::api::{FeatureChange, SettingsChange, SnapshotSchedule, WriteCondition};
use buckets_engine::message::ScrubChange;
use buckets_env::Env;
use buckets_env::sim::{Simulation, sweep};
use buckets_ring::id::GroupId;
use std::time::Duration;

const HOUR_MS: i64 = 3_600_000;
pub(super) const TEN_YEARS_MS: i64 = 10 * 365 * 24 * HOUR_MS;
/// The time within which every node receives heartbeats from all other nodes.
const NOTICED: Duration = Duration::from_secs(3);

/// Shifts all clocks by `by_ms` for `seconds` seconds, as a faulty time server would.
pub(super) async fn jump_and_return(nodes: &Nodes, env: &Env, by_ms: i64, seconds: u64) {
    nodes.nodes.iter().for_each(|node| node.jump_wall_clock(by_ms));
    env.sleep(Duration::from_secs(seconds)).await;
    nodes.nodes.iter().for_each(|node| node.jump_wall_clock(-by_ms));
}

#[test]
fn a_node_reports_a_wrong_clock_until_it_is_corrected() {
    sweep(0..6, |seed| {
        run(seed, three_nodes(), async |_, nodes, env| {
            drop(with_bucket(nodes, &env).await);
            let wrong = seed as usize % 3;
            let by_ms = if seed % 2 == 0 { HOUR_MS } else { -HOUR_MS };
            let errors = async || {
                env.sleep(NOTICED).await;
                let mut errors = Vec::new();
                for node in 0..3 {
                    errors.push(nodes.store(&env, node, 1).await.clock_error_ms());
                }
                errors
            };
            assert_eq!(errors().await, [0; 3]);
            nodes.nodes[wrong].jump_wall_clock(by_ms);
            for (node, error) in errors().await.into_iter().enumerate() {
                let expected = if node == wrong { by_ms } else { 0 };
                assert!(
                    (error - expected).abs() < 2000,
                    "node {node}: {error}, the clock of node {wrong} is wrong by {by_ms}"
                );
            }
            // Storing objects does not depend on the clock.
            let store = nodes.store(&env, wrong, 0).await;
            let content = Content { seed, len: 300_000 };
            put(&store, "k", content, WriteCondition::Always).await.unwrap();
            check_content(&store, "k", content).await;
            // The object's timestamp follows the clocks of the other nodes.
            let modified = store.head(BUCKET, "k", None).await.unwrap().modified_unix_ms;
            assert!(modified.abs_diff(env.unix_millis()) < 2000, "{modified}");
            // With only two nodes left, it is unknown which clock is right.
            nodes.crash((wrong + 1) % 3);
            env.sleep(Duration::from_secs(5)).await;
            assert_eq!(store.clock_error_ms(), 0);
            nodes.start((wrong + 1) % 3);
            nodes.nodes[wrong].jump_wall_clock(-by_ms);
            assert_eq!(errors().await, [0; 3]);
        });
    });
}

/// By the clock of the next leader, the upload was completed days ago.
#[test]
fn a_completed_upload_is_not_forgotten_while_the_clocks_differ() {
    let simulation = Simulation::new(1);
    let topology = three_nodes().with_one_set(1, &mut simulation.rng());
    let nodes = Nodes::format_as(&simulation, three_nodes(), topology, 0);
    // A clock counts as steady after an hour, which is one second with this length of a day.
    nodes.day.set(Duration::from_secs(24));
    run_nodes(simulation, nodes, async |_, nodes, env| {
        with_bucket(nodes, &env).await;
        let map = nodes.life(0).unwrap().map;
        let preferred = map.voters(GroupId::partition(0)).next().unwrap();
        let leader = usize::from(map.core_of(preferred).unwrap().node);
        let others = [(leader + 1) % 3, (leader + 2) % 3];
        nodes.nodes[others[0]].jump_wall_clock(48 * HOUR_MS);
        nodes.nodes[others[1]].jump_wall_clock(96 * HOUR_MS);
        // Wait until the preferred leader leads.
        env.sleep(Duration::from_secs(10)).await;
        let (id, parts) = {
            let store = nodes.store(&env, leader, 0).await;
            let (id, parts) = upload(&store, "k", Content { seed: 8, len: 300_000 }).await.unwrap();
            complete(&store, "k", id, parts.clone(), WriteCondition::Always).await.unwrap();
            (id, parts)
        };
        nodes.kill(leader);
        env.sleep(Duration::from_secs(70)).await;
        let store = nodes.store(&env, others[0], 0).await;
        complete(&store, "k", id, parts, WriteCondition::Always).await.unwrap();
    });
}

#[test]
fn a_schedule_goes_on_after_a_jump_and_removes_no_snapshot_early() {
    for (seed, by_ms) in [(0, TEN_YEARS_MS), (1, -TEN_YEARS_MS)] {
        run(seed, three_nodes(), async |_, nodes, env| {
            let store = with_bucket(nodes, &env).await;
            let schedule = async |every_seconds| {
                let change = FeatureChange::Schedule(Some(SnapshotSchedule { every_seconds, keep: 1 }));
                let bucket = store.bucket(BUCKET).await.unwrap();
                store.change_settings(&bucket, SettingsChange::Sharing(change)).await.unwrap();
            };
            let dates_after = async |seconds| {
                env.sleep(Duration::from_secs(seconds)).await;
                let sharing = store.bucket(BUCKET).await.unwrap().settings.sharing.clone().unwrap();
                Vec::from_iter(sharing.complete_snapshots().map(|snapshot| snapshot.unix_ms()))
            };
            schedule(86_400).await;
            let first = dates_after(15).await[0];
            jump_and_return(nodes, &env, by_ms, 25).await;
            let dates = dates_after(25).await;
            assert!(dates.len() == 3 && dates[0] == first, "{dates:?}");
            assert!(dates[2].abs_diff(env.unix_millis()) < 30_000, "{dates:?}");
            assert_eq!(store.count_future_snapshots().await, u64::from(by_ms > 0));

            schedule(60).await;
            store.end_snapshot_promises(&store.bucket(BUCKET).await.unwrap()).await.unwrap();
            let later = dates_after(110).await;
            assert!(!later.is_empty() && later.iter().all(|date| !dates.contains(date)), "{later:?}");
        });
    }
}

#[test]
fn a_scrub_that_began_in_the_future_is_dated_to_now() {
    run(0, three_nodes(), async |_, nodes, env| {
        let store = with_bucket(nodes, &env).await;
        nodes.nodes.iter().for_each(|node| node.jump_wall_clock(TEN_YEARS_MS));
        assert!(store.change_scrubs(ScrubChange::Start).await.is_empty());
        assert!(store.change_scrubs(ScrubChange::Pause).await.is_empty());
        nodes.nodes.iter().for_each(|node| node.jump_wall_clock(-TEN_YEARS_MS));
        env.sleep(NOTICED).await;
        let scrubs = store.status().await.unwrap().own.scrubs;
        let began = scrubs.values().map(|scrub| scrub.began_unix_ms).max().unwrap();
        assert!(began.abs_diff(env.unix_millis()) < 10_000, "{began}");
    });
}
