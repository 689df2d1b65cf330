//! Clients write, read, list and delete against a model during a live migration, while nodes crash, partitions split and the former server fails.

use crate::model::cloud::{Cloud, Mood};
use crate::model::nodes::Nodes;
use crate::model::{BUCKET, Content, headers, keep_versions, put_into, read_in};
use crate::nodes::recode::wait_until_recoded;
use crate::nodes::sharing::random::disturb;
use crate::nodes::sharing::{list, run};
use crate::nodes::{list_all, pages_of, wait_until_complete, with_bucket};
use crate::verify::{check_clean, verify};
use buckets_engine::api::{
    ListEntry, ListRequest, ObjectError, RemoteObject, RemoteWrite, VersionId, WriteCondition,
};
use buckets_engine::object::MigrationPass;
use buckets_engine::object::store::Store;
use buckets_env::sim::{SimRng, sweep};
use futures::future::{join, join3};
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const KEYS: u64 = 40;

type Model = BTreeMap<String, Content>;

fn some_key(random: &mut SimRng) -> String {
    let number = random.below(KEYS);
    format!("{}/{number}", number % 13)
}

/// None needs the key of a client.
fn some_content(random: &mut SimRng) -> Content {
    Content {
        seed: 5 * random.below(200) + random.below(4),
        len: *random.pick(&[0, 100, 9000, 70_000, 130_000]),
    }
}

/// Repeats a request until it gets an answer that does not depend on a failure.
async fn answer<T>(store: &Store, request: impl AsyncFn() -> Result<T, ObjectError>) -> T {
    for _ in 0..300 {
        match request().await {
            Err(ObjectError::Unavailable(_) | ObjectError::Conflict(_) | ObjectError::SlowDown) => {
                store.env().sleep(Duration::from_secs(1)).await
            }
            answer => return answer.unwrap(),
        }
    }
    request().await.unwrap()
}

async fn check(store: &Store, key: &str, version: Option<VersionId>, expected: Option<Content>) {
    let found = answer(store, async || read_in(store, BUCKET, key, version).await).await;
    assert_eq!(found.as_ref().map(|found| found.seed), expected.map(|content| content.seed), "{key}");
    assert!(
        found.map(|found| found.bytes) == expected.map(|content| content.bytes()),
        "{key} has other bytes"
    );
}

async fn check_listings(store: &Store, model: &Model, max_keys: usize) {
    assert_eq!(
        answer(store, async || list(store, BUCKET, pages_of(max_keys)).await).await,
        Vec::from_iter(model.keys().cloned())
    );
    let folders = BTreeSet::from_iter(model.keys().map(|key| key[..=key.find('/').unwrap()].to_owned()));
    let request = || ListRequest { delimiter: Some("/".to_owned()), ..pages_of(max_keys) };
    assert_eq!(answer(store, async || list(store, BUCKET, request()).await).await, Vec::from_iter(folders));
}

async fn use_bucket(store: &Store, model: &mut Model, random: &mut SimRng) {
    let (key, content) = (some_key(random), some_content(random));
    match random.below(10) {
        0..=2 => {
            answer(store, async || put_into(store, BUCKET, &key, content, WriteCondition::Always).await)
                .await;
            model.insert(key, content);
        }
        3..=4 => {
            answer(store, async || store.delete(BUCKET, &key, None, WriteCondition::Always).await).await;
            model.remove(&key);
        }
        5 if model.contains_key(&key) => {
            let write = async || match put_into(store, BUCKET, &key, content, WriteCondition::IfAbsent).await
            {
                Err(ObjectError::PreconditionFailed) => Ok(true),
                written => written.map(|_| false),
            };
            assert!(answer(store, write).await, "{key} was taken to be absent");
        }
        6 => check_listings(store, model, 3 + random.below(30) as usize).await,
        _ => check(store, &key, None, model.get(&key).copied()).await,
    }
}

/// What the job does.
async fn take_over_keys(store: &Store) {
    let bucket = async || store.bucket(BUCKET).await;
    for pass in [MigrationPass::Everything, MigrationPass::Current] {
        let mut after = None;
        loop {
            store.env().sleep(Duration::from_secs(4)).await;
            let step = async || {
                let page = store.keys_to_migrate(&*bucket().await?, pass, after.clone(), 5).await?;
                store
                    .take_over_all(bucket().await?.id, &page)
                    .await
                    .into_iter()
                    .collect::<Result<(), _>>()
                    .map(|()| page)
            };
            let page = answer(store, step).await;
            after = page.keys().last().map(str::to_owned);
            if !page.has_more {
                break;
            }
        }
    }
    answer(store, async || store.note_all_keys(&*bucket().await?).await).await;
}

/// Returns the model, and all versions with their keys.
fn fill_former_server(
    nodes: &Nodes,
    random: &mut SimRng,
) -> (Model, Vec<(String, RemoteObject, Option<Content>)>) {
    let (mut model, mut versions) = (Model::new(), Vec::new());
    for _ in 0..60 {
        let (key, content) = (some_key(random), Some(some_content(random)).filter(|_| !random.one_in(6)));
        let write = RemoteWrite {
            key: key.clone(),
            headers: content.map(headers).unwrap_or_default(),
            ..RemoteWrite::default()
        };
        versions.push((
            key.clone(),
            nodes.cloud.state().store(write, content.map(|content| content.bytes().into())),
            content,
        ));
        model.remove(&key);
        model.extend(content.map(|content| (key, content)));
    }
    (model, versions)
}

#[test]
fn no_answer_is_wrong_and_the_former_server_can_go_afterwards() {
    sweep(0..4, |seed| {
        run(seed, async |simulation, nodes, env| {
            let (is_versioned, mirrors, mut random) = (seed % 2 == 1, seed % 4 >= 2, simulation.rng());
            nodes.cloud.serve(&env, random.fork());
            nodes.cloud.state().is_versioned = is_versioned;
            let ((mut model, versions), store) =
                (fill_former_server(nodes, &mut random), with_bucket(nodes, &env).await);
            if is_versioned {
                keep_versions(&store).await;
            }
            let bucket = async || store.bucket(BUCKET).await;
            store.begin_migration(&bucket().await.unwrap(), Cloud::access(), mirrors).await.unwrap();
            nodes.cloud.state().mood = Mood::Unreliable;
            let (is_over, faults) = (Cell::new(false), random.fork());
            let clients = async {
                for _ in 0..120 {
                    use_bucket(&store, &mut model, &mut random).await;
                    env.sleep(Duration::from_millis(random.below(600))).await;
                }
                is_over.set(true);
            };
            join3(clients, take_over_keys(&store), disturb(nodes, &env, &store, faults, &is_over)).await;
            nodes.cloud.state().mood = Mood::Working;
            let end = async || match store.left_to_migrate(&*bucket().await?).await? {
                left if left.changes > 0 => Err(ObjectError::Conflict(format!("{left:?}"))),
                _ => store.end_migration(&*bucket().await?, false).await,
            };
            join(answer(&store, end), check_listings(&store, &model, 7)).await;

            nodes.cloud.state().mood = Mood::Away;
            check_listings(&store, &model, 1000).await;
            for key in BTreeSet::from_iter(versions.iter().map(|(key, ..)| key).chain(model.keys())) {
                check(&store, key, None, model.get(key).copied()).await;
                let there = nodes.cloud.state().body(key).map(Vec::from);
                assert!(!mirrors || there == model.get(key).map(Content::bytes), "{key} was not mirrored");
            }
            let listed = list_all(&store, ListRequest { versions: true, ..pages_of(1000) }).await.unwrap();
            for (key, there, content) in versions.iter().filter(|_| is_versioned) {
                let is_same = |entry: &ListEntry| {
                    let ListEntry::Object(here) = entry else { return false };
                    (here.version.map(|version| version.id().to_string()), here.modified_unix_ms)
                        == (there.version.clone(), there.modified_unix_ms)
                };
                assert_eq!(listed.iter().filter(|entry| is_same(entry)).count(), 1, "{key}");
                check(&store, key, VersionId::parse(there.version.as_ref().unwrap()), *content).await;
            }
            wait_until_recoded(&env, nodes).await;
            wait_until_complete(&env, nodes).await;
            env.sleep(Duration::from_secs(60)).await;
            check_clean(&verify(&store).await);
        });
    });
}
