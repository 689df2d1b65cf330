//! The master keys of several nodes.

use super::{run, three_nodes, with_bucket};
use crate::model::nodes::Nodes;
use crate::model::{Content, MASTER_KEY as FORMER, check_content, put, read};
use buckets_engine::api::{ObjectError, WriteCondition};
use buckets_engine::encryption::{MasterKeys, StoredKeys};
use buckets_engine::object::store::Store;
use buckets_env::Env;
use buckets_env::sim::sweep;
use std::time::Duration;

pub(super) const NEW: [u8; 32] = [2; 32];
/// The time within which every node learns the state of the other nodes.
pub(super) const NOTICED: Duration = Duration::from_secs(5);
/// A content whose seed selects SSE-S3.
pub(super) const ENCRYPTED: Content = Content { seed: 3, len: 5000 };

pub(super) async fn restart(nodes: &Nodes, env: &Env, node: usize, keys: &[[u8; 32]]) -> Store {
    nodes.kill(node);
    start(nodes, env, node, keys).await
}

async fn start(nodes: &Nodes, env: &Env, node: usize, keys: &[[u8; 32]]) -> Store {
    nodes.master_keys.replace(keys.to_vec());
    nodes.start(node);
    let store = nodes.store(env, node, 0).await;
    env.sleep(NOTICED).await;
    store
}

/// If the former master key were dropped, a node that has only this key could read no encrypted object after
/// its next start.
#[test]
fn a_former_master_key_stays_while_another_node_needs_it() {
    sweep(0..2, |seed| {
        run(seed, three_nodes(), async |_, nodes, env| {
            let store = with_bucket(nodes, &env).await;
            put(&store, "k", ENCRYPTED, WriteCondition::Always).await.unwrap();
            restart(nodes, &env, 0, &[NEW, FORMER]).await.add_master_keys().await.unwrap();
            let store = restart(nodes, &env, 0, &[NEW]).await;
            let refused = store.drop_former_master_keys().await;
            assert!(
                matches!(&refused, Err(ObjectError::Conflict(why)) if why.contains("n2:")),
                "{refused:?}"
            );
            restart(nodes, &env, 1, &[NEW]).await;
            nodes.kill(2);
            env.sleep(NOTICED).await;
            let refused = store.drop_former_master_keys().await;
            assert!(
                matches!(&refused, Err(ObjectError::Conflict(why)) if why.contains("n3:")),
                "{refused:?}"
            );
            // The drop must succeed right after node 2 starts, before the other nodes have noticed its
            // return.
            nodes.master_keys.replace(vec![NEW]);
            nodes.start(2);
            store.drop_former_master_keys().await.unwrap();
            let store = restart(nodes, &env, 2, &[NEW]).await;
            check_content(&store, "k", ENCRYPTED).await;
        });
    });
}

async fn restart_all(nodes: &Nodes, env: &Env, keys: &[[u8; 32]]) -> Store {
    (0..3).for_each(|node| nodes.crash(node));
    nodes.master_keys.replace(keys.to_vec());
    nodes.start_all();
    env.sleep(NOTICED).await;
    nodes.store(env, 0, 0).await
}

async fn check_not_set_aside(store: &Store, reason: &str) {
    let refused = store.set_aside_deployment_key().await;
    assert!(matches!(&refused, Err(ObjectError::Conflict(why)) if why.contains(reason)), "{refused:?}");
}

#[test]
fn a_key_is_not_set_aside_while_a_node_may_have_its_master_key() {
    run(0, three_nodes(), async |_, nodes, env| {
        let store = with_bucket(nodes, &env).await;
        check_not_set_aside(&store, "no key yet").await;
        put(&store, "k", ENCRYPTED, WriteCondition::Always).await.unwrap();
        check_not_set_aside(&store, "this node has it").await;
        restart(nodes, &env, 1, &[NEW]).await;
        let store = restart(nodes, &env, 0, &[NEW]).await;
        check_not_set_aside(&store, "may not be lost: node n3:").await;
        nodes.kill(2);
        env.sleep(NOTICED).await;
        check_not_set_aside(&store, "does not answer").await;
    });
}

#[test]
fn keys_that_were_set_aside_decrypt_again_when_their_master_keys_turn_up() {
    const THIRD: [u8; 32] = [3; 32];
    sweep(0..2, |seed| {
        run(seed, three_nodes(), async |_, nodes, env| {
            let write = async |store: &Store, key: &str| {
                put(store, key, ENCRYPTED, WriteCondition::Always).await.map(drop)
            };
            let store = with_bucket(nodes, &env).await;
            write(&store, "1").await.unwrap();
            store.replace_deployment_key().await.unwrap();
            write(&store, "2").await.unwrap();
            for (master, key) in [(NEW, "3"), (THIRD, "4")] {
                let store = restart_all(nodes, &env, &[master]).await;
                assert_eq!(write(&store, key).await, Err(ObjectError::NoMasterKey));
                assert_eq!(store.set_aside_deployment_key().await.unwrap().key.number.to_string(), key);
                write(&nodes.store(&env, 1, 1).await, key).await.unwrap();
                check_content(&store, key, ENCRYPTED).await;
                assert_eq!(read(&store, "1").await.err(), Some(ObjectError::NoMasterKey));
            }
            // Neither a replacement of the deployment key nor dropping former master keys removes the keys
            // that were set aside.
            let store = nodes.store(&env, 2, 0).await;
            store.replace_deployment_key().await.unwrap();
            store.drop_former_master_keys().await.unwrap();
            assert_eq!(store.count_keys_set_aside(), 3);

            let store = restart_all(nodes, &env, &[THIRD, FORMER]).await;
            check_content(&store, "1", ENCRYPTED).await;
            assert_eq!(read(&store, "3").await.err(), Some(ObjectError::NoMasterKey));
            restart_all(nodes, &env, &[THIRD, NEW]).await;
            let store = restart_all(nodes, &env, &[THIRD]).await;
            store.drop_former_master_keys().await.unwrap();
            assert_eq!(store.count_keys_set_aside(), 0);
            for key in ["1", "2", "3", "4"] {
                check_content(&store, key, ENCRYPTED).await;
            }
        });
    });
}

/// From their next start on, the nodes find the key `FORMER` in their data folders.
fn store_former_key(nodes: &Nodes) {
    let files = Vec::from_iter(MasterKeys::new(vec![FORMER]));
    nodes.stored_keys.replace(StoredKeys { files, ..StoredKeys::default() });
}

#[test]
fn a_node_that_does_not_know_the_stored_key_cannot_begin_to_encrypt_with_it() {
    sweep(0..2, |seed| {
        run(seed, three_nodes(), async |_, nodes, env| {
            with_bucket(nodes, &env).await;
            store_former_key(nodes);
            let store = restart_all(nodes, &env, &[FORMER]).await;
            assert_eq!(store.encrypt_by_default(true).await, Err(ObjectError::NoMasterKey));
            // Like a gateway, the restarted node finds no key in folders, and does not lead the root group.
            nodes.stored_keys.take();
            nodes.kill(2);
            env.sleep(2 * NOTICED).await;
            let unaware = start(nodes, &env, 2, &[FORMER]).await;
            for store in [store, unaware] {
                let written = put(&store, "k", ENCRYPTED, WriteCondition::Always).await;
                assert_eq!(written.err(), Some(ObjectError::NoMasterKey), "seed {seed}");
            }
        });
    });
}

#[test]
fn a_stored_key_keeps_encrypting_until_all_nodes_retire_it() {
    sweep(0..2, |seed| {
        run(seed, three_nodes(), async |_, nodes, env| {
            let store = with_bucket(nodes, &env).await;
            put(&store, "before", ENCRYPTED, WriteCondition::Always).await.unwrap();
            store_former_key(nodes);
            let store = restart_all(nodes, &env, &[FORMER]).await;
            put(&store, "meanwhile", ENCRYPTED, WriteCondition::Always).await.unwrap();
            assert!(store.check_stored_key_for_upgrade().is_err());
            for node in 0..3 {
                let store = nodes.store(&env, 0, 0).await;
                assert!(matches!(store.retire_stored_keys().await, Err(ObjectError::Conflict(_))));
                check_content(&restart(nodes, &env, node, &[NEW]).await, "before", ENCRYPTED).await;
            }
            let store = nodes.store(&env, 0, 0).await;
            assert!(matches!(store.drop_former_master_keys().await, Err(ObjectError::Conflict(_))));
            assert_eq!(store.check_stored_key(), Err(ObjectError::NoMasterKey));
            assert_eq!(store.retire_stored_keys().await.unwrap().key.number, 2);

            let store = restart_all(nodes, &env, &[NEW]).await;
            assert_eq!(store.check_stored_key(), Ok(()));
            for key in ["before", "meanwhile"] {
                check_content(&store, key, ENCRYPTED).await;
            }
            let store = restart_all(nodes, &env, &[FORMER]).await;
            assert_eq!(read(&store, "before").await.err(), Some(ObjectError::NoMasterKey));
        });
    });
}

#[test]
fn a_gateway_does_not_report_a_stored_key_as_retired() {
    run(0, three_nodes(), async |simulation, nodes, env| {
        let store = with_bucket(nodes, &env).await;
        put(&store, "k", ENCRYPTED, WriteCondition::Always).await.unwrap();
        store_former_key(nodes);
        restart_all(nodes, &env, &[FORMER]).await;
        nodes.stored_keys.take();
        let life = nodes.start_gateway(&simulation.node("gateway"));
        env.sleep(NOTICED).await;
        let gateway = life.ready(0).unwrap();
        assert!(matches!(gateway.retire_stored_keys().await, Err(ObjectError::Conflict(_))));
    });
}
