//! How soon all nodes know a new topology. The simulator counts the time of the network and of the disks, not that of the CPU.

use super::{plan, sizes};
use crate::model::nodes::{Nodes, Plan};
use buckets_env::sim::Simulation;
use buckets_ring::coding::Coding;
use buckets_ring::plan::Change;
use buckets_ring::topology::Throttle;
use std::time::Duration;

const NODES: usize = 20;

#[test]
fn a_change_of_the_topology_reaches_all_nodes_within_a_second() {
    let (sizes, is_measured) = sizes();
    let plans = match is_measured {
        true => sizes.into_iter().map(plan).collect(),
        false => vec![Plan { disks_per_node: 1, ..plan(NODES) }],
    };
    for plan in plans {
        let simulation = Simulation::new(1);
        let deployment = Nodes::format(&simulation, plan);
        deployment.start_all();
        let env = simulation.node("operator").env(0);
        let took = simulation.run_until(async {
            for node in 0..plan.nodes {
                deployment.store(&env, node, 0).await;
            }
            let store = deployment.store(&env, plan.nodes - 1, 0).await;
            let began = env.now();
            let change = Change::SetThrottle(Throttle { paused: true, ..Throttle::default() });
            let generation = store.change_topology(change).await.unwrap().generation;
            let knows_it = |node| deployment.life(node).unwrap().map.generation() >= generation;
            while !(0..plan.nodes).all(knows_it) {
                env.sleep(Duration::from_millis(1)).await;
            }
            env.now().since(began)
        });
        if is_measured {
            println!("{} nodes know a new topology after {took:.1?}", plan.nodes);
        }
        assert!(took < Duration::from_secs(1), "{took:?} until {} nodes know it", plan.nodes);
    }
}

/// The fewest bytes that nodes send until all know a change, and the size of the whole topology.
fn bytes_of_a_change(partitions: u16) -> (u64, u64) {
    let simulation = Simulation::new(1);
    let plan = Plan { nodes: 4, cores: 1, disks_per_node: 1, coding: Coding::new(2, 1).unwrap() };
    let topology = plan.with_one_set(partitions, &mut simulation.rng());
    let whole_bytes = topology.to_rows().concat().len() as u64;
    let deployment = Nodes::format_as(&simulation, plan, topology, 0);
    deployment.start_all();
    let env = simulation.node("operator").env(0);
    let sent_bytes = simulation.run_until(async {
        let store = deployment.store(&env, 0, 0).await;
        env.sleep(Duration::from_secs(3)).await;
        // Heartbeats are sent during some of them.
        let mut fewest = u64::MAX;
        for number in 0..10 {
            let before = simulation.network_counts().bytes;
            let change = Change::SetThrottle(Throttle { paused: number % 2 == 0, ..Throttle::default() });
            let generation = store.change_topology(change).await.unwrap().generation;
            while (0..plan.nodes).any(|node| deployment.life(node).unwrap().map.generation() < generation) {
                env.sleep(Duration::from_micros(200)).await;
            }
            fewest = fewest.min(simulation.network_counts().bytes - before);
            env.sleep(Duration::from_millis(37)).await;
        }
        fewest
    });
    (sent_bytes, whole_bytes)
}

/// Whole topologies would be sent to two voters, and to three nodes.
#[test]
fn a_change_of_a_large_topology_sends_only_what_it_changes() {
    let [(few, small), (many, large)] = [4, 128].map(bytes_of_a_change);
    assert!(many < few + (large - small), "{few} bytes of {small}, and {many} of {large}");
}
