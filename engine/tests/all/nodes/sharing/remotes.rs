//! Storage classes and tiers. This module tests each feature by itself. The model in
//! `s3-frontend/tests/server/model` tests all of them together and under faults.

mod borrowers;
mod catch_up;
mod gateways;
mod new_class_sets;
mod removal;
mod repeated_ids;
mod slow_clients;

use super::{DAY, LARGE, check, check_nothing_stays, copy, delete, put};
use crate::joins::stored_part_ids;
use crate::model::cloud::{Cloud, Mood};
use crate::model::nodes::Nodes;
use crate::model::{BUCKET, Body, Content, keep_versions, put_into, put_request, read_in, with_class};
use crate::nodes::recode::wait_until_recoded;
use crate::nodes::{wait_until, wait_until_complete, with_bucket};
use crate::verify::{check_clean, verify};
use buckets_engine::api::{
    BodySource, Filling, IntelligentTiering, ObjectError, RemoteAccess, SettingsChange, VersionId,
    WriteCondition,
};
use buckets_engine::lifecycle::{Lifecycle, LifecycleFilter, LifecycleRule, Transition};
use buckets_engine::object::store::Store;
use buckets_env::Env;
use buckets_ring::coding::Coding;
use buckets_ring::plan::Change;
use bytes::Bytes;
use futures::channel::oneshot;
use futures::future::{OptionFuture, join};
use std::time::Duration;

/// A body that is long enough to be stored in the set of a storage class.
const HUGE: Content = Content { seed: 2, len: 200_000 };

fn run(seed: u64, drive: impl AsyncFnOnce(&Nodes, Env, Store)) {
    super::run(seed, async |simulation, nodes, env| {
        nodes.cloud.serve(&env, simulation.rng());
        let store = with_bucket(nodes, &env).await;
        drive(nodes, env, store).await;
    });
}

/// Adds the set `HDD`, which keeps three copies.
async fn add_class_set(nodes: &Nodes, env: &Env, store: &Store) {
    let mut disks = Vec::new();
    for node in 0..3 {
        disks.extend(nodes.format_added(node, &["/hdd"]).await);
    }
    store
        .change_topology(Change::AddClassSet { disks, class: "HDD".to_owned(), coding: Coding::new(1, 2) })
        .await
        .unwrap();
    wait_until_complete(env, nodes).await;
}

/// Sets one lifecycle rule for each `(prefix, class, days)` in `all`. The rule moves current and noncurrent
/// versions with the prefix to the class after that many days.
async fn set_transitions(store: &Store, bucket: &str, all: &[(&str, &str, u32)]) {
    let rule = |&(prefix, class, days): &(&str, &str, u32)| {
        let transitions =
            vec![Transition { class: class.to_owned(), days: Some(days), ..Transition::default() }];
        let filter = LifecycleFilter { prefix: Some(prefix.to_owned()), ..LifecycleFilter::default() };
        LifecycleRule {
            is_enabled: true,
            filter,
            noncurrent_transitions: transitions.clone(),
            transitions,
            ..LifecycleRule::default()
        }
    };
    let rules = Lifecycle { rules: all.iter().map(rule).collect(), transition_size_varies: true };
    store
        .change_settings(&store.bucket(bucket).await.unwrap(), SettingsChange::Lifecycle(Some(rules.text())))
        .await
        .unwrap();
}

/// Checks that the tier can be removed, and that its store is empty. All objects must already be deleted.
async fn check_tier_is_left_empty(nodes: &Nodes, store: &Store) {
    check_nothing_stays(store).await;
    wait_until(store.env(), "the tier can be removed", async || store.remove_tier("COLD").await.is_ok())
        .await;
    assert_eq!(Vec::from_iter(nodes.cloud.state().objects.keys()), [""; 0]);
}

/// Returns whether the default set has chunks, whether the set of the class `HDD` has chunks, and whether the
/// tier has objects.
async fn places(nodes: &Nodes, store: &Store) -> [bool; 3] {
    let mut used = [false, false, !nodes.cloud.state().objects.is_empty()];
    for (set, _, disk) in store.topology().disks() {
        used[set] |= store.list_chunks(disk.number, None).await.is_ok_and(|(chunks, _)| !chunks.is_empty());
    }
    used
}

async fn wait_for_places(nodes: &Nodes, store: &Store, expected: [bool; 3]) {
    let began = store.env().now();
    while places(nodes, store).await != expected {
        assert!(
            store.env().now().since(began) < 3 * DAY,
            "{:?} instead of {expected:?}",
            places(nodes, store).await
        );
        store.env().sleep(Duration::from_secs(2)).await;
    }
}

async fn class_of(store: &Store, key: &str, version: Option<VersionId>) -> Option<String> {
    let headers = store.head(BUCKET, key, version).await.unwrap().headers;
    headers.into_iter().find(|(name, _)| name == "x-amz-storage-class").map(|(_, class)| class)
}

const ON_DISKS: [bool; 3] = [true, false, false];
const IN_CLASS: [bool; 3] = [false, true, false];
const IN_TIER: [bool; 3] = [false, false, true];

#[test]
fn a_body_is_on_the_set_of_its_class_until_that_is_removed() {
    run(0, async |nodes, env, store| {
        add_class_set(nodes, &env, &store).await;
        let content = with_class("HDD", HUGE);
        put(&store, BUCKET, "key", content).await;
        assert_eq!(places(nodes, &store).await, IN_CLASS);
        check(&nodes.store(&env, 1, 0).await, BUCKET, "key", Some(content)).await;
        check_clean(&verify(&store).await);
        store.change_topology(Change::Recode { set: Some(1), coding: nodes.plan.coding }).await.unwrap();
        wait_until_recoded(&env, nodes).await;
        store.change_topology(Change::RemoveSet { set: 1 }).await.unwrap();
        wait_until_complete(&env, nodes).await;
        wait_for_places(nodes, &store, ON_DISKS).await;
        check(&store, BUCKET, "key", Some(content)).await;
        delete(&store, BUCKET, "key").await;
        check_nothing_stays(&store).await;
    });
}

#[test]
fn rules_move_all_versions_to_a_set_and_later_to_a_tier() {
    run(0, async |nodes, env, store| {
        add_class_set(nodes, &env, &store).await;
        store.add_tier("COLD", Cloud::access()).await.unwrap();
        keep_versions(&store).await;
        let mut versions = Vec::new();
        // The seeds select a plain body, SSE-S3, SSE-C and compression.
        for content in
            [2, 8, 4, 30].map(|seed| Content { seed, len: if seed == 30 { 3_000_000 } else { HUGE.len } })
        {
            versions.push((
                put_into(&store, BUCKET, "key", content, WriteCondition::Always).await.unwrap(),
                content,
            ));
        }
        set_transitions(&store, BUCKET, &[("", "HDD", 0), ("", "COLD", 1)]).await;
        for (class, place) in [("HDD", IN_CLASS), ("COLD", IN_TIER)] {
            wait_for_places(nodes, &store, place).await;
            for (version, content) in &versions {
                assert!(
                    read_in(&store, BUCKET, "key", *version).await.unwrap().unwrap().bytes == content.bytes()
                );
                assert_eq!(class_of(&store, "key", *version).await.as_deref(), Some(class));
            }
            check_clean(&verify(&store).await);
        }
        for (version, _) in versions {
            store.delete(BUCKET, "key", version, WriteCondition::Always).await.unwrap();
        }
        check_tier_is_left_empty(nodes, &store).await;
    });
}

#[test]
fn what_leaves_is_encrypted_and_damage_there_is_not_returned() {
    run(0, async |nodes, env, store| {
        assert!(
            store
                .add_tier("COLD", RemoteAccess { keys: "wrong".to_owned(), ..Cloud::access() })
                .await
                .is_err()
        );
        store.add_tier("COLD", Cloud::access()).await.unwrap();
        let content = with_class("COLD", Content { len: 9_000_000, ..LARGE });
        put(&store, BUCKET, "key", content).await;
        wait_for_places(nodes, &store, IN_TIER).await;
        let plain = content.bytes();
        let there = nodes.cloud.state().objects.clone();
        let bodies = || there.values().map(|versions| versions[0].body.clone().unwrap());
        assert!(bodies().all(|body| !body[..200].windows(16).any(|bytes| bytes == &plain[..16])));
        for range in [0..1, 65_530..65_540, 8_000_000..9_000_000] {
            let mut stream = store.open(BUCKET, "key", None).await.unwrap().read(range.clone());
            let mut bytes = Vec::new();
            while let Some(block) = stream.next().await.unwrap() {
                bytes.extend_from_slice(&block);
            }
            assert!(bytes == plain[range.start as usize..range.end as usize]);
        }
        for versions in nodes.cloud.state().objects.values_mut() {
            let mut body = versions[0].body.take().unwrap().to_vec();
            body[100] ^= 1;
            versions[0].body = Some(Bytes::from(body));
        }
        let read = read_in(&nodes.store(&env, 1, 0).await, BUCKET, "key", None).await.map(drop);
        assert!(matches!(read, Err(ObjectError::Unavailable(_))), "{read:?}");
    });
}

#[test]
fn small_objects_leave_in_packs_that_shrink_when_most_are_deleted() {
    run(0, async |nodes, env, store| {
        let content = |number: u64| Content { seed: number, len: 500 + 100 * number };
        for number in 0..90 {
            put(&store, BUCKET, &number.to_string(), content(number)).await;
        }
        store.add_tier("COLD", Cloud::access()).await.unwrap();
        set_transitions(&store, BUCKET, &[("", "COLD", 0)]).await;
        env.sleep(Duration::from_secs(100)).await;
        let sizes = || Vec::from_iter(nodes.cloud.state().objects.values().map(|versions| versions[0].size));
        let before: u64 = sizes().iter().sum();
        assert!(sizes().len() < 20 && before > 300_000, "{:?}", sizes());
        for number in (0..90).filter(|number| number % 10 != 0) {
            delete(&store, BUCKET, &number.to_string()).await;
        }
        env.sleep(DAY).await;
        assert!(sizes().iter().sum::<u64>() < before / 2, "{:?}", sizes());
        for number in (0..90).step_by(10) {
            check(&store, BUCKET, &number.to_string(), Some(content(number))).await;
            delete(&store, BUCKET, &number.to_string()).await;
        }
        check_tier_is_left_empty(nodes, &store).await;
    });
}

#[test]
fn a_tier_with_data_is_removed_only_after_it_was_emptied() {
    run(0, async |nodes, env, store| {
        store.add_tier("COLD", Cloud::access()).await.unwrap();
        let content = with_class("COLD", LARGE);
        put(&store, BUCKET, "key", content).await;
        copy(&store, (BUCKET, "key"), (BUCKET, "copy")).await.unwrap();
        let epoch = super::snapshot(&store, BUCKET).await.unwrap();
        wait_for_places(nodes, &store, IN_TIER).await;
        delete(&store, BUCKET, "key").await;
        assert!(matches!(store.remove_tier("COLD").await, Err(ObjectError::Conflict(_))));
        store.drain_tier("COLD", true).await.unwrap();
        wait_for_places(nodes, &store, ON_DISKS).await;
        wait_until(&env, "it is removed", async || store.remove_tier("COLD").await.is_ok()).await;
        check(&store, BUCKET, "copy", Some(content)).await;
        check(&store.clone().at(Some(epoch)), BUCKET, "key", Some(content)).await;
        assert_eq!(class_of(&store, "copy", None).await, None);
    });
}

#[test]
fn a_tier_that_is_away_or_hangs_affects_only_its_objects() {
    run(0, async |nodes, env, store| {
        store.add_tier("COLD", Cloud::access()).await.unwrap();
        let content = with_class("COLD", LARGE);
        put(&store, BUCKET, "gone", content).await;
        wait_for_places(nodes, &store, IN_TIER).await;
        for mood in [Mood::Away, Mood::Hanging] {
            nodes.cloud.state().mood = mood;
            put(&store, BUCKET, "waiting", content).await;
            let read = env.timeout(Duration::from_secs(30), read_in(&store, BUCKET, "gone", None)).await;
            assert!(matches!(read, None | Some(Err(ObjectError::Unavailable(_)))));
            let began = env.now();
            check(&store, BUCKET, "waiting", Some(content)).await;
            assert!(env.now().since(began) < Duration::from_secs(1));
            assert!(store.remote_statuses(true).await[0].failure.is_some());
        }
        nodes.cloud.state().mood = Mood::Working;
        wait_for_places(nodes, &store, IN_TIER).await;
        check(&store, BUCKET, "gone", Some(content)).await;
        assert_eq!(store.remote_statuses(true).await[0].failure, None);
    });
}

#[test]
fn a_full_tier_gets_its_deletions() {
    run(0, async |nodes, _, store| {
        store.add_tier("COLD", Cloud::access()).await.unwrap();
        put(&store, BUCKET, "gone", with_class("COLD", LARGE)).await;
        wait_for_places(nodes, &store, IN_TIER).await;
        nodes.cloud.state().mood = Mood::Full;
        for number in 0..12 {
            put(&store, BUCKET, &number.to_string(), with_class("COLD", LARGE)).await;
        }
        delete(&store, BUCKET, "gone").await;
        wait_for_places(nodes, &store, ON_DISKS).await;
    });
}

/// The slower append has begun to rewrite the whole object, because the object was too short to be extended
/// with a new part.
#[test]
fn of_two_appends_at_one_offset_one_fails_although_the_body_has_moved_between_them() {
    run(0, async |nodes, env, store| {
        store.add_tier("COLD", Cloud::access()).await.unwrap();
        let first = Content { seed: 2, len: 100 };
        let added = Content { seed: 6, len: 50 };
        put(&store, BUCKET, "key", first).await;
        let (go_on, gate) = oneshot::channel();
        let slow = async {
            store
                .append(
                    put_request(BUCKET, "key", added),
                    first.len,
                    &mut Gated(Some(gate), Body::new(added, 50)),
                )
                .await
        };
        let fast = async {
            env.sleep(Duration::from_millis(500)).await;
            set_transitions(&store, BUCKET, &[("", "COLD", 0)]).await;
            wait_for_places(nodes, &store, IN_TIER).await;
            env.sleep(Duration::from_secs(1)).await;
            store
                .append(put_request(BUCKET, "key", added), first.len, &mut Body::new(added, 50))
                .await
                .unwrap();
            go_on.send(()).unwrap();
        };
        assert_eq!(join(slow, fast).await.0.map(drop), Err(ObjectError::WrongOffset));
    });
}

/// A body that yields its bytes only after a signal.
struct Gated(Option<oneshot::Receiver<()>>, Body);

impl BodySource for Gated {
    fn fill<'a>(&'a mut self, buf: &'a mut [u8]) -> Filling<'a> {
        Box::pin(async {
            OptionFuture::from(self.0.take()).await;
            self.1.fill(buf).await
        })
    }
}

#[test]
fn a_restored_body_is_on_the_disks_for_its_days() {
    run(0, async |nodes, _, store| {
        store.add_tier("COLD", Cloud::access()).await.unwrap();
        let content = with_class("COLD", LARGE);
        put(&store, BUCKET, "key", content).await;
        wait_for_places(nodes, &store, IN_TIER).await;
        assert_eq!(store.restore_from_tier(BUCKET, "key", None, 1).await, Ok(Some(false)));
        wait_for_places(nodes, &store, ON_DISKS).await;
        assert_eq!(store.restore_from_tier(BUCKET, "key", None, 1).await, Ok(Some(true)));
        assert!(store.head(BUCKET, "key", None).await.unwrap().warm.is_some_and(|warm| !warm.is_on_its_way));
        wait_for_places(nodes, &store, IN_TIER).await;
        check(&store, BUCKET, "key", Some(content)).await;
    });
}

#[test]
fn intelligent_objects_go_down_without_reads_and_up_with_one() {
    run(0, async |nodes, env, store| {
        store.add_tier("COLD", Cloud::access()).await.unwrap();
        store
            .set_intelligent_tiering(Some(IntelligentTiering { class: "COLD".to_owned(), days: 1 }))
            .await
            .unwrap();
        let content = with_class("INTELLIGENT_TIERING", LARGE);
        put(&store, BUCKET, "key", content).await;
        let parts = stored_part_ids(&store).await;
        let mut records = Vec::new();
        for _ in 0..60 {
            env.sleep(DAY / 30).await;
            check(&store, BUCKET, "key", Some(content)).await;
            records.push(store.head(BUCKET, "key", None).await.unwrap().warm);
        }
        records.dedup();
        assert!(records.len() <= 5 && stored_part_ids(&store).await == parts, "{records:?}");
        wait_for_places(nodes, &store, IN_TIER).await;
        check(&store, BUCKET, "key", Some(content)).await;
        wait_for_places(nodes, &store, ON_DISKS).await;
    });
}

#[test]
fn a_verification_names_the_objects_that_a_tier_cannot_return() {
    run(0, async |nodes, _, store| {
        store.add_tier("COLD", Cloud::access()).await.unwrap();
        put(&store, BUCKET, "key", with_class("COLD", LARGE)).await;
        wait_for_places(nodes, &store, IN_TIER).await;
        copy(&store, (BUCKET, "key"), (BUCKET, "copy")).await.unwrap();
        super::snapshot(&store, BUCKET).await.unwrap();
        delete(&store, BUCKET, "key").await;
        check_clean(&verify(&store).await);
        let silent = async || Vec::from_iter(verify(&store).await.0.bad_parts.iter().map(|bad| bad.silent));
        nodes.cloud.state().mood = Mood::Hanging;
        assert_eq!(silent().await, [1, 1]);
        nodes.cloud.state().mood = Mood::Working;
        nodes.cloud.state().objects.clear();
        assert_eq!(silent().await, [0, 0]);
    });
}
