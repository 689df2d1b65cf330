//! The nodes take a new master key from their key files while they run.

use super::master_keys::{ENCRYPTED, NEW, NOTICED};
use super::{run, three_nodes, with_bucket};
use crate::model::nodes::Nodes;
use crate::model::{MASTER_KEY as FORMER, check_content, put, read};
use buckets_engine::api::{ObjectError, WriteCondition};
use buckets_engine::object::store::Store;
use buckets_env::Env;
use buckets_env::sim::sweep;
use std::time::Duration;

fn write_file(nodes: &Nodes, machine: &str, keys: &[[u8; 32]]) {
    nodes.key_files.lock().unwrap().insert(machine.to_owned(), keys.to_vec());
}

fn write_files(nodes: &Nodes, keys: &[[u8; 32]]) {
    for node in &nodes.nodes {
        write_file(nodes, &node.name(), keys);
    }
}

async fn cut_power(nodes: &Nodes, env: &Env) -> Store {
    (0..3).for_each(|node| nodes.crash(node));
    nodes.start_all();
    env.sleep(NOTICED).await;
    nodes.store(env, 0, 0).await
}

/// Stores the encrypted object `k` on nodes whose key files contain `FORMER`.
async fn with_key_files(nodes: &Nodes, env: &Env) -> Store {
    put(&with_bucket(nodes, env).await, "k", ENCRYPTED, WriteCondition::Always).await.unwrap();
    write_files(nodes, &[FORMER]);
    cut_power(nodes, env).await
}

async fn check_refusal(store: &Store, reason: &str) {
    let refused = store.drop_former_master_keys().await;
    assert!(matches!(&refused, Err(ObjectError::Conflict(why)) if why.contains(reason)), "{refused:?}");
}

#[test]
fn a_change_survives_the_crash_of_any_node_at_any_moment() {
    sweep(0..9, |seed| {
        run(seed, three_nodes(), async |_, nodes, env| {
            let store = with_key_files(nodes, &env).await;
            write_files(nodes, &[NEW]);
            let victim = 1 + seed as usize % 2;
            let crash = async {
                env.sleep(Duration::from_micros(seed * seed * 200)).await;
                nodes.crash(victim);
                nodes.start(victim);
            };
            let (first_attempt, ()) = futures::future::join(store.drop_former_master_keys(), crash).await;
            env.sleep(NOTICED).await;
            if first_attempt.is_err() {
                nodes.store(&env, victim, 0).await.drop_former_master_keys().await.unwrap();
            }
            cut_power(nodes, &env).await;
            for node in 0..3 {
                check_content(&nodes.store(&env, node, 0).await, "k", ENCRYPTED).await;
            }
            write_files(nodes, &[FORMER]);
            let store = cut_power(nodes, &env).await;
            assert_eq!(read(&store, "k").await.err(), Some(ObjectError::NoMasterKey), "seed {seed}");
        });
    });
}

#[test]
fn no_key_is_dropped_while_a_key_file_differs_or_cannot_be_read() {
    run(0, three_nodes(), async |_, nodes, env| {
        let store = with_key_files(nodes, &env).await;
        write_files(nodes, &[NEW]);
        write_file(nodes, &nodes.nodes[2].name(), &[]);
        check_refusal(&store, "cannot read its master keys").await;
        check_content(&nodes.store(&env, 2, 1).await, "k", ENCRYPTED).await;
        write_file(nodes, &nodes.nodes[2].name(), &[FORMER]);
        check_refusal(&store, "has other master keys").await;
        cut_power(nodes, &env).await;
        for node in 0..3 {
            check_content(&nodes.store(&env, node, 0).await, "k", ENCRYPTED).await;
        }
    });
}

#[test]
fn nodes_that_have_all_restarted_too_early_ask_for_the_former_key() {
    run(0, three_nodes(), async |_, nodes, env| {
        with_key_files(nodes, &env).await;
        write_files(nodes, &[NEW]);
        let store = cut_power(nodes, &env).await;
        check_refusal(&store, "put the former key back").await;
        for keys in [&[NEW, FORMER][..], &[NEW]] {
            write_files(nodes, keys);
            store.drop_former_master_keys().await.unwrap();
        }
        check_content(&cut_power(nodes, &env).await, "k", ENCRYPTED).await;
    });
}

#[test]
fn a_gateway_takes_its_new_key_by_itself() {
    run(0, three_nodes(), async |simulation, nodes, env| {
        let store = with_key_files(nodes, &env).await;
        write_file(nodes, "gateway", &[FORMER]);
        let life = nodes.start_gateway(&simulation.node("gateway"));
        env.sleep(NOTICED).await;
        write_files(nodes, &[NEW]);
        write_file(nodes, "gateway", &[NEW]);
        assert_eq!(store.replace_deployment_key().await.unwrap().key.master_keys, 1);
        put(&store, "new", ENCRYPTED, WriteCondition::Always).await.unwrap();
        env.sleep(NOTICED).await;
        check_content(&life.ready(0).unwrap(), "new", ENCRYPTED).await;
    });
}
