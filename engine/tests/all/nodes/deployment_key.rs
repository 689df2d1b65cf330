//! Replacing the deployment's key.

use super::master_keys::{NEW, NOTICED, restart};
use super::{run, three_nodes, with_bucket};
use crate::model::nodes::{Nodes, PORT};
use crate::model::{Content, MASTER_KEY as FORMER, check_content, complete, put, read, upload};
use buckets_engine::api::{ObjectError, ReplacedKey, WriteCondition};
use buckets_engine::object::store::Store;
use buckets_env::Env;
use buckets_env::sim::{Simulation, sweep};
use futures::channel::oneshot;
use futures::future::join;
use std::time::Duration;

/// A content whose seed selects SSE-S3.
const ENCRYPTED: Content = Content { seed: 3, len: 5000 };

async fn write(store: &Store, key: &str) -> Result<(), ObjectError> {
    put(store, key, ENCRYPTED, WriteCondition::Always).await.map(drop)
}

async fn key_number(store: &Store) -> Option<u16> {
    store.status().await.unwrap().deployment_key.map(|key| key.number)
}

async fn gateway(simulation: &Simulation, nodes: &Nodes, env: &Env, name: &str) -> Store {
    let gateway = nodes.start_gateway(&simulation.node(name));
    env.sleep(NOTICED).await;
    gateway.ready(0).unwrap()
}

/// Writes the object `old`, and then changes the master key of the nodes. Returns a gateway that still has
/// the former master key and the first deployment key. The gateway can read exactly the objects that these
/// old keys can decrypt.
async fn with_outdated_gateway(simulation: &Simulation, nodes: &Nodes, env: &Env) -> Store {
    write(&with_bucket(nodes, env).await, "old").await.unwrap();
    let outdated = gateway(simulation, nodes, env, "outdated").await;
    check_content(&outdated, "old", ENCRYPTED).await;
    restart(nodes, env, 0, &[NEW, FORMER]).await.add_master_keys().await.unwrap();
    for node in 0..3 {
        restart(nodes, env, node, &[NEW]).await;
    }
    outdated
}

async fn has_first_key(outdated: &Store, key: &str) -> bool {
    match read(outdated, key).await {
        Ok(found) => found.unwrap().bytes == ENCRYPTED.bytes(),
        Err(ObjectError::NoMasterKey) => false,
        Err(error) => panic!("{key}: {error}"),
    }
}

async fn check_after_power_failure(nodes: &Nodes, env: &Env, keys: &[impl AsRef<str>]) {
    (0..3).for_each(|node| nodes.crash(node));
    nodes.start_all();
    env.sleep(NOTICED).await;
    for node in 0..3 {
        let store = nodes.store(env, node, node % 2).await;
        for key in keys {
            check_content(&store, key.as_ref(), ENCRYPTED).await;
        }
    }
}

#[test]
fn former_keys_decrypt_nothing_that_begins_after_the_replacement() {
    sweep(0..4, |seed| {
        run(seed, three_nodes(), async |simulation, nodes, env| {
            let outdated = with_outdated_gateway(simulation, nodes, &env).await;
            let store = nodes.store(&env, seed as usize % 3, 0).await;
            // A new master key alone does not protect new objects from the old keys.
            store.drop_former_master_keys().await.unwrap();
            write(&store, "before").await.unwrap();
            assert!(has_first_key(&outdated, "before").await);
            let (begun, parts) = upload(&store, "begun", ENCRYPTED).await.unwrap();
            let late = gateway(simulation, nodes, &env, "late").await;
            check_content(&late, "old", ENCRYPTED).await;

            let ReplacedKey { key, late_nodes } = store.replace_deployment_key().await.unwrap();
            assert_eq!((key.number, key.master_keys, late_nodes.len()), (2, 1, 0));
            let mut keys = Vec::new();
            for number in 0..6 {
                let store = nodes.store(&env, number % 3, number % 2).await;
                let key = format!("new{number}");
                write(&store, &key).await.unwrap();
                // The new key is not pushed to a gateway, so the gateway has to fetch it.
                check_content(&late, &key, ENCRYPTED).await;
                assert!(!has_first_key(&outdated, &key).await, "{key}");
                assert_eq!(key_number(&store).await, Some(2));
                keys.push(key);
            }
            complete(&store, "begun", begun, parts, WriteCondition::Always).await.unwrap();
            assert!(has_first_key(&outdated, "begun").await && has_first_key(&outdated, "old").await);
            assert_eq!(write(&outdated, "refused").await, Err(ObjectError::NoMasterKey));

            // The former deployment keys survive another replacement and another change of the master key.
            assert_eq!(late.replace_deployment_key().await.unwrap().key.number, 3);
            write(&late, "third").await.unwrap();
            restart(nodes, &env, 0, &[[3; 32], NEW]).await.add_master_keys().await.unwrap();
            for node in 0..3 {
                restart(nodes, &env, node, &[[3; 32]]).await;
            }
            nodes.store(&env, 0, 0).await.drop_former_master_keys().await.unwrap();
            keys.extend(["old", "before", "begun", "third"].map(String::from));
            check_after_power_failure(nodes, &env, &keys).await;
        });
    });
}

/// A node crashes or is cut off at a random moment of the replacement, so the replacement may fail.
#[test]
fn an_interrupted_replacement_loses_no_object() {
    sweep(0..10, |seed| {
        run(seed, three_nodes(), async |simulation, nodes, env| {
            let outdated = with_outdated_gateway(simulation, nodes, &env).await;
            let mut random = simulation.rng();
            let asked = random.below(3) as usize;
            let hit = random.below(3) as usize;
            let store = nodes.store(&env, asked, 0).await;
            let (done, outcome) = oneshot::channel();
            store.env().clone().spawn(async move { drop(done.send(store.replace_deployment_key().await)) });
            let scale = random.below(6);
            env.sleep(Duration::from_micros(random.below(1000 << scale))).await;
            let crashes = seed % 2 == 0;
            let others = || (0..3).filter(|node| *node != hit);
            if crashes {
                nodes.crash(hit);
            } else {
                simulation.partition(
                    &[&nodes.nodes[hit]],
                    &others().map(|node| &nodes.nodes[node]).collect::<Vec<_>>(),
                );
            }
            let mut keys = vec!["old".to_owned()];
            let writes = async {
                for node in others() {
                    let key = format!("during{node}");
                    keys.extend(write(&nodes.store(&env, node, 1).await, &key).await.is_ok().then_some(key));
                }
            };
            let replaced = join(outcome, writes).await.0.ok().and_then(Result::ok);
            if let Some(replaced) = &replaced {
                assert!(
                    replaced.late_nodes.iter().all(|node| *node == format!("n{}:{PORT}", hit + 1)),
                    "{replaced:?}"
                );
            }
            if crashes {
                nodes.start(hit);
            }
            simulation.heal_all();
            env.sleep(2 * NOTICED).await;
            let number = key_number(&nodes.store(&env, hit, 0).await).await;
            assert!(number == Some(2) || number == Some(1) && replaced.is_none(), "{number:?} {replaced:?}");
            for node in 0..3 {
                let store = nodes.store(&env, node, 0).await;
                let key = format!("after{node}");
                write(&store, &key).await.unwrap();
                assert_eq!(has_first_key(&outdated, &key).await, number == Some(1), "{key}");
                keys.push(key);
            }
            check_after_power_failure(nodes, &env, &keys).await;
        });
    });
}

#[test]
fn a_node_that_is_cut_off_before_it_confirms_the_key_is_named_and_catches_up() {
    sweep(0..2, |seed| {
        run(seed, three_nodes(), async |simulation, nodes, env| {
            let store = with_bucket(nodes, &env).await;
            write(&store, "old").await.unwrap();
            env.sleep(NOTICED).await;
            let began = env.now();
            store.replace_deployment_key().await.unwrap();
            let usual = env.now().since(began);
            // Cut the third node off earlier with each attempt, until the cut precedes the node's
            // confirmation.
            let mut delays = (1..10).rev().map(|tenths| usual * tenths / 10);
            let replaced = loop {
                let delay = delays.next().expect("the node has always confirmed the key");
                let cut = async {
                    env.sleep(delay).await;
                    simulation.partition(&[&nodes.nodes[2]], &[&nodes.nodes[0], &nodes.nodes[1]]);
                };
                match join(store.replace_deployment_key(), cut).await.0 {
                    Ok(replaced) if !replaced.late_nodes.is_empty() => break replaced,
                    _ => simulation.heal_all(),
                }
                env.sleep(2 * NOTICED).await;
            };
            assert_eq!(replaced.late_nodes, [format!("n3:{PORT}")]);
            write(&store, "new").await.unwrap();
            simulation.heal_all();
            env.sleep(NOTICED).await;
            let late = nodes.store(&env, 2, 1).await;
            assert_eq!(key_number(&late).await, Some(replaced.key.number));
            check_content(&late, "new", ENCRYPTED).await;
        });
    });
}

#[test]
fn two_replacements_at_the_same_time_lose_no_key() {
    sweep(0..4, |seed| {
        run(seed, three_nodes(), async |_, nodes, env| {
            write(&with_bucket(nodes, &env).await, "old").await.unwrap();
            let replace = async |node: usize| {
                let store = nodes.store(&env, node, 0).await;
                let replaced = store.replace_deployment_key().await;
                assert!(matches!(replaced, Ok(_) | Err(ObjectError::Conflict(_))), "{replaced:?}");
                write(&store, &format!("new{node}")).await.unwrap();
                replaced.ok().map(|replaced| replaced.key.number)
            };
            let (one, other) = join(replace(0), replace(1)).await;
            assert_ne!(one, other);
            assert_eq!(key_number(&nodes.store(&env, 2, 0).await).await, one.max(other));
            check_after_power_failure(nodes, &env, &["old", "new0", "new1"]).await;
        });
    });
}

#[test]
fn the_key_is_only_replaced_if_all_nodes_have_the_same_master_keys() {
    sweep(0..2, |seed| {
        let simulation = Simulation::new(seed);
        let nodes = Nodes::format(&simulation, three_nodes());
        let operator = simulation.node("operator");
        operator.run(0, async |env: Env| {
            nodes.start_all();
            let store = with_bucket(&nodes, &env).await;
            assert_eq!(key_number(&store).await, None);
            write(&store, "old").await.unwrap();
            let check_refusal = async |expected: &str| {
                let refused = store.replace_deployment_key().await;
                assert!(
                    matches!(&refused, Err(ObjectError::Conflict(why)) if why.contains(expected)),
                    "{refused:?}"
                );
                assert_eq!(key_number(&store).await, Some(1));
            };
            restart(&nodes, &env, 1, &[NEW, FORMER]).await;
            check_refusal(&format!("n2:{PORT} has other master keys")).await;
            nodes.kill(1);
            env.sleep(NOTICED).await;
            check_refusal(&format!("n2:{PORT} does not answer")).await;
            restart(&nodes, &env, 1, &[FORMER]).await;
            let key = store.replace_deployment_key().await.unwrap().key;
            assert_eq!((key.number, key.master_keys), (2, 1));
            check_content(&store, "old", ENCRYPTED).await;
        });
        drop((nodes, operator));
        assert_eq!(simulation.end(), 0, "stopped cores are kept alive by reference cycles");
    });
}
