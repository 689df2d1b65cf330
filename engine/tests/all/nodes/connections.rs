//! Nodes with many cores: their connections, and what they do while they are idle.

use super::{run, run_partitions, with_bucket};
use crate::model::nodes::{Nodes, Plan};
use crate::model::{Content, check_content, put};
use buckets_engine::api::WriteCondition;
use buckets_env::Env;
use buckets_env::sim::{Simulation, sweep};
use buckets_ring::coding::Coding;
use std::time::Duration;

const SETTLED_AFTER: Duration = Duration::from_secs(15);

fn plan(cores: usize) -> Plan {
    Plan { nodes: 3, cores, disks_per_node: 4, coding: Coding::new(8, 4).unwrap() }
}

/// On each node, each of the first `cores` cores writes an object to all disks, and the next node reads the
/// object.
async fn use_cores(nodes: &Nodes, env: &Env, cores: usize) {
    for node in 0..3 {
        for core in 0..cores {
            // One body has several blocks in each chunk, which must stay in order.
            let len = if (node, core) == (0, 1) { 4_500_000 } else { 600_000 };
            let content = Content { seed: env.random_u64(), len };
            let key = format!("k{node}-{core}");
            put(&nodes.store(env, node, core).await, &key, content, WriteCondition::Always).await.unwrap();
            check_content(&nodes.store(env, (node + 1) % 3, core).await, &key, content).await;
        }
    }
}

async fn increase_in_ten_seconds(env: &Env, count: impl Fn() -> u64) -> u64 {
    env.sleep(SETTLED_AFTER).await;
    let before = count();
    env.sleep(Duration::from_secs(10)).await;
    count() - before
}

#[test]
fn a_core_has_two_connections_to_a_node_and_sends_no_pings() {
    const CORES: usize = 12;
    sweep(0..2, |seed| {
        run_partitions(seed, plan(CORES), 1, async |simulation, nodes, env| {
            with_bucket(nodes, &env).await;
            let segments = || simulation.network_counts().segments;
            let before = increase_in_ten_seconds(&env, segments).await;
            use_cores(nodes, &env, CORES).await;
            let after = increase_in_ten_seconds(&env, segments).await;
            let pairs = 3 * 2 * CORES as u64;
            let connections = simulation.network_counts().connections;
            assert!((pairs..=2 * pairs).contains(&connections), "{connections} connections");
            // Pings and pongs would be 20 segments for each pair.
            assert!(after < before + 4 * pairs, "{before} segments before, {after} after");
        });
    });
}

#[test]
fn a_node_may_return_with_another_number_of_cores() {
    sweep(0..2, |seed| {
        let simulation = Simulation::new(seed);
        let topology = plan(5).with_one_set(2, &mut simulation.rng());
        let mut nodes = Nodes::format_as(&simulation, plan(5), topology, 0);
        let env = simulation.node("operator").env(0);
        nodes.start_all();
        simulation.run_until(with_bucket(&nodes, &env));
        for cores in [3, 2, 7] {
            nodes.crash(2);
            nodes.plan.cores = cores;
            nodes.start(2);
            simulation.run_for(SETTLED_AFTER);
            simulation.run_until(use_cores(&nodes, &env, 2));
        }
    });
}

#[test]
fn connections_that_rest_work_soon_after_a_long_cut() {
    sweep(0..2, |seed| {
        run_partitions(seed, plan(5), 2, async |simulation, nodes, env| {
            with_bucket(nodes, &env).await;
            env.sleep(SETTLED_AFTER).await;
            use_cores(nodes, &env, 2).await;
            env.sleep(SETTLED_AFTER).await;
            simulation.partition(&[&nodes.nodes[0]], &[&nodes.nodes[1], &nodes.nodes[2]]);
            env.sleep(SETTLED_AFTER).await;
            simulation.heal_all();
            nodes.kill(2);
            let healed = env.now();
            env.sleep(Duration::from_secs(2)).await;
            let store = nodes.store(&env, 0, 1).await;
            put(&store, "small", Content { seed, len: 10 }, WriteCondition::Always).await.unwrap();
            assert!(env.now().since(healed) < Duration::from_secs(6));
        });
    });
}

#[test]
fn the_tasks_of_an_idle_core_run_only_once_a_second() {
    let [few, many] = [8, 40].map(|cores| {
        let plan = Plan { nodes: 1, cores, disks_per_node: 1, coding: Coding::new(1, 0).unwrap() };
        let mut events = 0;
        run(1, plan, async |simulation, _, env| {
            events = increase_in_ten_seconds(&env, || simulation.events()).await;
        });
        events
    });
    let per_second = (many - few) / 32 / 10;
    // Raft's ticks alone would reach this limit if an idle core ran them.
    assert!(per_second < 20, "{per_second} events per core and second");
}
