//! The id of a version is used a second time: by another migration, by another key, or for another garbage row.

use super::{check_tier_is_left_empty, run};
use crate::model::cloud::Cloud;
use crate::model::nodes::Nodes;
use crate::model::{BUCKET, Content, headers, keep_versions, read_in, with_class};
use crate::nodes::sharing::{LARGE, check, check_nothing_stays, copy, delete, put};
use crate::nodes::{counters, wait_until};
use crate::verify::{check_clean, verify};
use buckets_engine::api::{RemoteWrite, VersionId, WriteCondition};
use buckets_engine::object::MigrationPass;
use buckets_engine::object::store::Store;
use buckets_ring::plan::Change;
use buckets_ring::topology::Throttle;
use std::time::Duration;

const ID: &str = "0b0e5f0c-7f6a-4c1e-9d55-3a1f2b3c4d5e";

/// Adds a version at the former server, with this id if one is given.
fn write_there(nodes: &Nodes, key: &str, id: Option<&str>, content: Content) {
    let mut cloud = nodes.cloud.state();
    let write = RemoteWrite { key: key.to_owned(), headers: headers(content), ..RemoteWrite::default() };
    cloud.store(write, Some(content.bytes().into()));
    if let Some(id) = id {
        cloud.objects.get_mut(key).unwrap().last_mut().unwrap().version = Some(id.to_owned());
    }
}

async fn take_over(store: &Store) {
    let bucket = async || store.bucket(BUCKET).await.unwrap();
    store.begin_migration(&*bucket().await, Cloud::access(), false).await.unwrap();
    let page = store.keys_to_migrate(&*bucket().await, MigrationPass::Everything, None, 100).await.unwrap();
    assert!(store.take_over_all(bucket().await.id, &page).await.iter().all(Result::is_ok));
    store.note_all_keys(&*bucket().await).await.unwrap();
}

async fn finish(store: &Store) {
    let bucket = store.bucket(BUCKET).await.unwrap();
    wait_until(store.env(), "all is fetched", async || store.end_migration(&bucket, false).await.is_ok())
        .await;
}

#[test]
fn a_second_migration_leaves_the_copies_of_the_first_alone() {
    for (seed, id) in (0..).zip([None, Some(ID), Some("no UUID")]) {
        run(seed, async |nodes, env, store| {
            store.create_bucket("archive", "").await.unwrap();
            if id.is_some() {
                keep_versions(&store).await;
            }
            let rounds = [("first", LARGE), ("second", Content { seed: 6, ..LARGE })];
            for (name, content) in rounds {
                write_there(nodes, "key", id, content);
                take_over(&store).await;
                finish(&store).await;
                check(&store, BUCKET, "key", Some(content)).await;
                copy(&store, (BUCKET, "key"), ("archive", name)).await.unwrap();
                check(&store, "archive", "first", Some(LARGE)).await;
                let version = store.head(BUCKET, "key", None).await.unwrap().version;
                store.delete(BUCKET, "key", version, WriteCondition::Always).await.unwrap();
                // The migration forgets its keys.
                env.sleep(Duration::from_secs(30)).await;
            }
            check_clean(&verify(&store).await);
            for (name, content) in rounds {
                check(&store, "archive", name, Some(content)).await;
                delete(&store, "archive", name).await;
            }
            check_nothing_stays(&store).await;
        });
    }
}

#[test]
fn keys_with_the_same_version_id_have_their_own_bytes() {
    run(0, async |nodes, _, store| {
        nodes.cloud.state().is_versioned = true;
        keep_versions(&store).await;
        // Of each kind, there are more keys than partitions.
        let small = [1, 2, 5, 6].map(|seed| (format!("small{seed}"), Content { seed, len: 100 }));
        let large = [1, 2, 5, 6].map(|seed| (format!("large{seed}"), Content { seed, ..LARGE }));
        for (key, content) in small.iter().chain(&large) {
            write_there(nodes, key, Some(ID), *content);
        }
        for (key, _) in &large {
            write_there(nodes, key, None, Content { seed: 1, len: 0 });
        }
        take_over(&store).await;
        // The second read caches the body.
        for (key, content) in small.iter().cycle().take(12) {
            check(&store, BUCKET, key, Some(*content)).await;
        }
        finish(&store).await;
        for (key, content) in small.iter().chain(&large) {
            let found = read_in(&store, BUCKET, key, VersionId::parse(ID)).await.unwrap();
            assert!(found.unwrap().bytes == content.bytes(), "{key}");
            store.delete(BUCKET, key, VersionId::parse(ID), WriteCondition::Always).await.unwrap();
        }
        check_nothing_stays(&store).await;
    });
}

#[test]
fn no_chunk_stays_of_a_body_that_is_packed_tiered_and_deleted_at_once() {
    run(0, async |nodes, env, store| {
        store.add_tier("COLD", Cloud::access()).await.unwrap();
        let pause = async |paused| {
            let throttle = Throttle { paused, ..Throttle::default() };
            store.change_topology(Change::SetThrottle(throttle)).await.unwrap();
        };
        pause(true).await;
        put(&store, BUCKET, "key", with_class("COLD", Content { seed: 2, len: 9000 })).await;
        wait_until(&env, "it is packed", async || counters(nodes).await.bodies_packed > 0).await;
        pause(false).await;
        wait_until(&env, "it is in the tier", async || counters(nodes).await.bytes_moved_to_tiers > 0).await;
        delete(&store, BUCKET, "key").await;
        check_tier_is_left_empty(nodes, &store).await;
    });
}
