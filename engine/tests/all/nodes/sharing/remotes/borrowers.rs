//! An object that borrows its body ends up in the storage of its own class, regardless of where the lender's
//! body is.

use super::{
    HUGE, IN_CLASS, IN_TIER, ON_DISKS, add_class_set, check_tier_is_left_empty, run, set_transitions,
    wait_for_places,
};
use crate::model::cloud::Cloud;
use crate::model::{BUCKET, Body, put_request};
use crate::nodes::sharing::{change, check_nothing_stays, copy, delete, open, put, snapshot};
use crate::renames;
use crate::verify::{check_clean, verify};
use buckets_engine::api::{FeatureChange, SettingsChange};
use buckets_engine::object::store::Store;

/// Appends a part to an object that currently has `parts` parts.
async fn append(store: &Store, key: &str, parts: u64) {
    let mut body = Body::new(HUGE, 50_000);
    store.append(put_request(BUCKET, key, HUGE), parts * HUGE.len, &mut body).await.unwrap();
}

async fn check_parts(store: &Store, key: &str, parts: u64) {
    let mut stream = store.open(BUCKET, key, None).await.unwrap().read(0..parts * HUGE.len);
    let mut bytes = Vec::new();
    while let Some(block) = stream.next().await.unwrap() {
        bytes.extend_from_slice(&block);
    }
    assert!(bytes == HUGE.bytes().repeat(parts as usize), "{key}");
}

#[test]
fn copies_and_restores_from_a_snapshot_leave_the_class_of_the_version() {
    for (class, place) in [("COLD", IN_TIER), ("HDD", IN_CLASS)] {
        run(0, async |nodes, env, store| {
            add_class_set(nodes, &env, &store).await;
            store.add_tier("COLD", Cloud::access()).await.unwrap();
            let objects = [("one", 1), ("two", 2)];
            put(&store, BUCKET, "one", HUGE).await;
            put(&store, BUCKET, "two", HUGE).await;
            append(&store, "two", 1).await;
            let epoch = snapshot(&store, BUCKET).await.unwrap();
            // After these appends, the snapshot has its own copy of the metadata, with the class STANDARD.
            for (key, parts) in objects {
                append(&store, key, parts).await;
            }
            set_transitions(&store, BUCKET, &[("", class, 0)]).await;
            wait_for_places(nodes, &store, place).await;
            let bucket = store.bucket(BUCKET).await.unwrap();
            store.change_settings(&bucket, SettingsChange::Lifecycle(None)).await.unwrap();
            let earlier = store.clone().at(Some(epoch));
            for (key, _) in objects {
                let (source, content) = open(&earlier, BUCKET, key).await.unwrap();
                store.copy(put_request(BUCKET, &format!("copy/{key}"), content), source).await.unwrap();
                let (source, content) = open(&earlier, BUCKET, key).await.unwrap();
                store.restore(put_request(BUCKET, key, content), source).await.unwrap();
            }
            change(&store, BUCKET, FeatureChange::RemoveSnapshots(vec![epoch])).await.unwrap();
            wait_for_places(nodes, &store, ON_DISKS).await;
            check_clean(&verify(&store).await);
            for (key, parts) in objects {
                for key in [key, &format!("copy/{key}")] {
                    check_parts(&store, key, parts).await;
                    delete(&store, BUCKET, key).await;
                }
            }
            check_nothing_stays(&store).await;
        });
    }
}

#[test]
fn a_renamed_copy_does_not_follow_its_source_to_a_tier() {
    run(0, async |nodes, _, store| {
        store.add_tier("COLD", Cloud::access()).await.unwrap();
        put(&store, BUCKET, "source", HUGE).await;
        append(&store, "source", 1).await;
        copy(&store, (BUCKET, "source"), (BUCKET, "copy")).await.unwrap();
        renames::send(&store, renames::request("copy", "renamed", HUGE)).await.unwrap();
        set_transitions(&store, BUCKET, &[("source", "COLD", 0)]).await;
        store.env().sleep(super::DAY / 2).await;
        assert!(!nodes.cloud.state().objects.is_empty());
        delete(&store, BUCKET, "source").await;
        wait_for_places(nodes, &store, ON_DISKS).await;
        check_parts(&store, "renamed", 2).await;
        delete(&store, BUCKET, "renamed").await;
        check_tier_is_left_empty(nodes, &store).await;
    });
}
