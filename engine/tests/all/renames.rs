//! Tests of renames while the node crashes, while packs are written, and while several clients compete for
//! the same object.

use crate::model::{
    self, BUCKET, Body, Cluster, Content, Layout, PACK_AFTER, check_content, complete, customer_key,
    keep_versions, put, put_into, read, read_version, upload,
};
use crate::verify::{change, check_clean, stop, verify};
use buckets_engine::api::{
    Deletion, ListUploadsRequest, ObjectError, ObjectInfo, PutRequest, RenameRequest, SettingsChange,
    VersionId, Versioning, WriteCondition,
};
use buckets_engine::node::NodeOptions;
use buckets_engine::object::store::Store;
use buckets_env::sim::{SimNode, SimRng, sweep};
use buckets_ring::coding::Coding;
use futures::future::join;
use std::cell::RefCell;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

const KEYS: u64 = 6;
const LARGE: Content = Content { seed: 2, len: 300_000 };

/// The content of each key, indexed by key number.
type Keys = Vec<Option<Content>>;

fn layout() -> Layout {
    Layout { cores: 2, coding: Coding::new(2, 1).unwrap(), partitions: 4 }
}

/// Starts the node. With odd seeds, small bodies are packed during the test.
fn start(node: &SimNode, seed: u64) -> Cluster {
    let pack_after = (seed % 2 == 1).then_some(PACK_AFTER);
    model::start_with(node, layout(), &NodeOptions { pack_after, ..model::options() })
}

fn key(number: u64) -> String {
    format!("k{number}")
}

pub(crate) fn request(from: &str, to: &str, content: Content) -> RenameRequest {
    RenameRequest {
        bucket: BUCKET.into(),
        from: from.into(),
        to: to.into(),
        condition: WriteCondition::Always,
        customer_key: customer_key(content),
        token: None,
        content_type: None,
        requester: None,
    }
}

pub(crate) async fn send(store: &Store, request: RenameRequest) -> Result<(), ObjectError> {
    store.rename(request, |_: &ObjectInfo| Ok(())).await
}

pub(crate) async fn rename(store: &Store, from: &str, to: &str, content: Content) -> Result<(), ObjectError> {
    send(store, request(from, to, content)).await
}

/// Renames the object only if its current version has the content with this seed.
pub(crate) async fn rename_version(
    store: &Store,
    from: &str,
    to: &str,
    seed: u64,
) -> Result<(), ObjectError> {
    let is_same = |info: &ObjectInfo| {
        let found = info.headers.iter().any(|(_, value)| *value == seed.to_string());
        if found { Ok(()) } else { Err(ObjectError::PreconditionFailed) }
    };
    store.rename(request(from, to, Content { seed, len: 0 }), is_same).await
}

/// Calls [`rename`] repeatedly while it fails with `SlowDown`, because an earlier rename may have locked the
/// new key.
async fn rename_at_last(store: &Store, from: &str, to: &str, content: Content) {
    let began = store.env().now();
    while let Err(error) = rename(store, from, to, content).await {
        let waited = store.env().now().since(began);
        assert!(error == ObjectError::SlowDown && waited < Duration::from_secs(10), "{error:?} {waited:?}");
        store.env().sleep(Duration::from_millis(100)).await;
    }
}

fn random_content(random: &mut SimRng) -> Content {
    let len = match random.below(5) {
        0 => 0,
        1 => random.below(8000),
        2 => 17_000,
        3 => 60_000 + random.below(60_000),
        _ => 600_000,
    };
    Content { seed: random.below(1 << 40), len }
}

async fn find_all(store: &Store) -> Keys {
    let mut keys = Vec::new();
    for number in 0..KEYS {
        let found = read(store, &key(number)).await.unwrap();
        keys.push(found.map(|found| {
            let content = Content { seed: found.seed, len: found.bytes.len() as u64 };
            assert!(found.bytes == content.bytes(), "{}", key(number));
            content
        }));
    }
    keys
}

/// Waits until the keys have the contents from either before or after the interrupted operation, and returns
/// those contents. An object that exists in both states must be readable all the time.
async fn decided(store: &Store, possible: &[Keys]) -> Keys {
    let began = store.env().now();
    loop {
        let found = find_all(store).await;
        for content in possible[0].iter().flatten() {
            let is_certain = possible.iter().all(|keys| keys.contains(&Some(*content)));
            assert!(!is_certain || found.contains(&Some(*content)), "{content:?} is not in {found:?}");
        }
        if possible.contains(&found) {
            return found;
        }
        assert!(
            store.env().now().since(began) < Duration::from_secs(20),
            "{found:?} is none of {possible:?}"
        );
        store.env().sleep(Duration::from_millis(100)).await;
    }
}

#[test]
fn an_object_has_one_key_whenever_its_node_crashes() {
    sweep(0..16, |seed| {
        let (simulation, node) = model::new_node(seed, layout());
        let mut random = simulation.rng();
        // The contents of the keys before and after the last operation.
        let possible = RefCell::new(vec![vec![None; KEYS as usize]]);
        for turn in 0..8 {
            let cluster = start(&node, seed);
            let _ = cluster.try_run(turn % 2, async |store| {
                if turn == 0 {
                    store.create_bucket(BUCKET, "").await.unwrap();
                }
                let expected = possible.borrow().clone();
                let mut keys = decided(&store, &expected).await;
                if turn < 7 {
                    node.crash_at_io(1 + random.below(250));
                }
                for _ in 0..12 {
                    let [one, other] = [random.below(KEYS), random.below(KEYS)];
                    let mut after = keys.clone();
                    let present = after[one as usize].take();
                    let kind = random.below(5);
                    let written = random_content(&mut random);
                    match kind {
                        0 | 1 => after[one as usize] = Some(written),
                        2 => {}
                        _ if present.is_none() || one == other => continue,
                        _ => after[other as usize] = present,
                    }
                    *possible.borrow_mut() = vec![keys, after.clone()];
                    match kind {
                        0 => put(&store, &key(one), written, WriteCondition::Always).await.unwrap(),
                        1 => {
                            let (upload, parts) = upload(&store, &key(one), written).await.unwrap();
                            complete(&store, &key(one), upload, parts, WriteCondition::Always).await.unwrap();
                        }
                        2 => {
                            store.delete(BUCKET, &key(one), None, WriteCondition::Always).await.unwrap();
                        }
                        _ => rename_at_last(&store, &key(one), &key(other), present.unwrap()).await,
                    }
                    keys = after;
                }
                assert_eq!(find_all(&store).await, keys);
                *possible.borrow_mut() = vec![keys];
                model::check_usage(&store).await;
            });
            node.cancel_crash();
            node.crash();
        }
        let cluster = start(&node, seed);
        cluster.run(0, async |store| {
            let expected = possible.borrow().clone();
            decided(&store, &expected).await;
            // Wait until replaced chunks are removed.
            store.env().sleep(Duration::from_secs(90)).await;
            check_clean(&verify(&store).await);
            let all = ListUploadsRequest { max_uploads: 1000, ..ListUploadsRequest::default() };
            for unfinished in store.list_uploads(BUCKET, all).await.unwrap().uploads {
                store.abort_upload(BUCKET, &unfinished.key, unfinished.upload).await.unwrap();
            }
            for number in 0..KEYS {
                store.delete(BUCKET, &key(number), None, WriteCondition::Always).await.unwrap();
            }
            store.env().sleep(Duration::from_secs(120)).await;
        });
        node.crash();
        assert_eq!(model::chunks(&node, layout()), []);
    });
}

#[test]
fn of_two_renames_of_an_object_one_succeeds() {
    sweep(0..10, |seed| {
        let (simulation, node) = model::new_node(seed, layout());
        let cluster = start(&node, seed);
        let mut random = simulation.rng();
        cluster.run(0, async |store| {
            let other = cluster.store(1).await;
            store.create_bucket(BUCKET, "").await.unwrap();
            for turn in 0..10 {
                let content = Content { seed: 10 * turn, len: [300, 200_000][turn as usize % 2] };
                put(&store, "k0", content, WriteCondition::Always).await.unwrap();
                let pause = Duration::from_micros(random.below(3000));
                let second = async {
                    store.env().sleep(pause).await;
                    rename(&other, "k0", "k2", content).await
                };
                let (first, second) = join(rename(&store, "k0", "k1", content), second).await;
                assert!(first.is_ok() != second.is_ok(), "{first:?} {second:?}");
                let lost = if first.is_ok() { second } else { first };
                assert_eq!(lost, Err(ObjectError::NoSuchKey));
                let found = find_all(&store).await;
                assert_eq!(found.iter().flatten().count(), 1, "{found:?}");
                // A concurrent write either comes before the rename, or waits until the rename has finished.
                let (from, to) = if found[1].is_some() { ("k1", "k3") } else { ("k2", "k3") };
                let written = Content { seed: 10 * turn + 5, len: 100 };
                let write = async {
                    store.env().sleep(pause / 2).await;
                    put(&other, from, written, WriteCondition::Always).await
                };
                let (renamed, write) = join(rename(&store, from, to, content), write).await;
                write.unwrap();
                renamed.unwrap();
                let seed_of = async |name| read(&store, name).await.unwrap().map(|found| found.seed);
                let found = (seed_of(from).await, seed_of(to).await);
                let written = Some(written.seed);
                let before = Some(content.seed);
                assert!(found == (written, before) || found == (None, written), "{found:?}");
                for number in 0..KEYS {
                    store.delete(BUCKET, &key(number), None, WriteCondition::Always).await.unwrap();
                }
            }
            // Two objects are renamed to each other's keys. Neither rename may wait for the other.
            put(&store, "k0", LARGE, WriteCondition::Always).await.unwrap();
            put(&store, "k1", LARGE, WriteCondition::Always).await.unwrap();
            let began = store.env().now();
            let both = join(rename(&store, "k0", "k1", LARGE), rename(&other, "k1", "k0", LARGE)).await;
            let refused = [&both.0, &both.1].into_iter().filter(|one| **one == Err(ObjectError::SlowDown));
            assert!(both.0.is_ok() || both.1.is_ok() || refused.count() == 2, "{both:?}");
            assert!(store.env().now().since(began) < Duration::from_secs(1));
            assert!(find_all(&store).await.contains(&Some(LARGE)));
        });
    });
}

#[test]
fn conditions_and_tokens_decide_about_a_rename() {
    let (_simulation, node) = model::new_node(0, layout());
    let cluster = start(&node, 0);
    cluster.run(0, async |store| {
        store.create_bucket(BUCKET, "").await.unwrap();
        for len in [300, 200_000] {
            let content = Content { len, ..LARGE };
            for name in ["b", "a"] {
                put(&store, name, content, WriteCondition::Always).await.unwrap();
                // A renamed object keeps its modification time only if that time is in a later second than
                // the time of the object that it replaces.
                store.env().sleep(Duration::from_secs(1)).await;
            }
            let with = |condition, token: &str| RenameRequest {
                condition,
                token: Some(format!("{token}-{len}")),
                ..request("a", "b", content)
            };
            assert_eq!(
                send(&store, with(WriteCondition::IfAbsent, "1")).await,
                Err(ObjectError::PreconditionFailed)
            );
            let refuse = |_: &ObjectInfo| Err(ObjectError::PreconditionFailed);
            let refused = store.rename(with(WriteCondition::Always, "1"), refuse).await;
            assert_eq!(refused, Err(ObjectError::PreconditionFailed));
            // The two refused renames have changed nothing, and their token can still be used.
            let before = store.head(BUCKET, "a", None).await.unwrap();
            send(&store, with(WriteCondition::IfMatch(before.etag.clone()), "1")).await.unwrap();
            let after = store.head(BUCKET, "b", None).await.unwrap();
            // Only `seen` differs, because the object under the new key was created by a different write.
            assert_eq!(ObjectInfo { seen: before.seen, ..after }, before);
            assert_eq!(store.head(BUCKET, "a", None).await, Err(ObjectError::NoSuchKey));
            // Repeating the request does nothing, even if the old key has a new object.
            send(&store, with(WriteCondition::Always, "1")).await.unwrap();
            put(&store, "a", Content { seed: 7, len }, WriteCondition::Always).await.unwrap();
            send(&store, with(WriteCondition::Always, "1")).await.unwrap();
            assert_eq!(read(&store, "a").await.unwrap().unwrap().seed, 7);
            let other = RenameRequest { from: "c".into(), ..with(WriteCondition::Always, "1") };
            assert_eq!(send(&store, other).await, Err(ObjectError::OtherRename));
            assert_eq!(rename(&store, "c", "b", content).await, Err(ObjectError::NoSuchKey));
        }
        keep_versions(&store).await;
        let refused = rename(&store, "a", "c", LARGE).await;
        assert!(matches!(refused, Err(ObjectError::InvalidBucketState(_))), "{refused:?}");
        assert!(read(&store, "a").await.unwrap().is_some());
    });
}

#[test]
fn a_repeated_rename_is_a_new_one_once_its_token_is_forgotten() {
    let (_simulation, node) = model::new_node(0, layout());
    let options = NodeOptions { lifecycle_day: Duration::from_secs(300), ..model::options() };
    let cluster = model::start_with(&node, layout(), &options);
    cluster.run(0, async |store| {
        store.create_bucket(BUCKET, "").await.unwrap();
        for (pause, stays) in [(0, false), (60, true), (720, false)] {
            put(&store, "a", LARGE, WriteCondition::Always).await.unwrap();
            store.env().sleep(Duration::from_secs(pause)).await;
            let request = RenameRequest { token: Some("once".into()), ..request("a", "b", LARGE) };
            send(&store, request).await.unwrap();
            assert_eq!(read(&store, "a").await.unwrap().is_some(), stays, "after {pause} s");
        }
    });
}

/// If the modification time went back, caches would keep the old content, and lifecycle rules would remove
/// the key early.
#[test]
fn a_rename_does_not_set_the_time_of_a_key_back() {
    let (_simulation, node) = model::new_node(0, layout());
    start(&node, 0).run(0, async |store| {
        store.create_bucket(BUCKET, "").await.unwrap();
        let modified = async |key| store.head(BUCKET, key, None).await.unwrap().modified_unix_ms;
        put(&store, "old", LARGE, WriteCondition::Always).await.unwrap();
        store.env().sleep(Duration::from_secs(200)).await;
        put(&store, "new", Content { seed: 12, ..LARGE }, WriteCondition::Always).await.unwrap();
        let replaced = modified("new").await;
        store.env().sleep(Duration::from_secs(1)).await;
        rename(&store, "old", "new", LARGE).await.unwrap();
        assert!(modified("new").await >= replaced + 1000);

        // The replaced object gets its modification time from a clock that is ahead.
        store.env().sleep(Duration::from_secs(200)).await;
        node.jump_wall_clock(30_000);
        put(&store, "ahead", Content { seed: 12, ..LARGE }, WriteCondition::Always).await.unwrap();
        node.jump_wall_clock(-30_000);
        let replaced = modified("ahead").await;
        rename(&store, "new", "ahead", LARGE).await.unwrap();
        assert!(modified("ahead").await >= replaced);
    });
}

/// `Last-Modified` has no milliseconds, so clients could not tell the two objects apart otherwise.
#[test]
fn a_renamed_object_gets_a_new_time_if_it_replaces_one_of_the_same_second() {
    let (_simulation, node) = model::new_node(0, layout());
    start(&node, 0).run(0, async |store| {
        store.create_bucket(BUCKET, "").await.unwrap();
        let modified = async |key| store.head(BUCKET, key, None).await.unwrap().modified_unix_ms;
        let small = Content { len: 100, ..LARGE };
        store.env().sleep(Duration::from_millis(1000 - store.env().unix_millis() % 1000)).await;
        put(&store, "final", small, WriteCondition::Always).await.unwrap();
        store.env().sleep(Duration::from_millis(10)).await;
        put(&store, "draft", small, WriteCondition::Always).await.unwrap();
        let replaced_unix_s = modified("final").await / 1000;
        store.env().sleep(Duration::from_secs(2)).await;
        rename(&store, "draft", "final", small).await.unwrap();
        assert!(modified("final").await / 1000 > replaced_unix_s);
    });
}

/// The repeated request must not replace the renamed object with the newer object at the old key.
#[test]
fn a_rename_is_remembered_although_the_clock_jumps() {
    let (_simulation, node) = model::new_node(0, layout());
    let cluster = start(&node, 0);
    cluster.run(0, async |store| {
        store.create_bucket(BUCKET, "").await.unwrap();
        let once = || RenameRequest { token: Some("once".into()), ..request("a", "b", LARGE) };
        put(&store, "a", LARGE, WriteCondition::Always).await.unwrap();
        send(&store, once()).await.unwrap();
        let newer = Content { seed: 12, ..LARGE };
        put(&store, "a", newer, WriteCondition::Always).await.unwrap();
        node.jump_wall_clock(700_000);
        store.env().sleep(Duration::from_secs(70)).await;
        send(&store, once()).await.unwrap();
        check_content(&store, "a", newer).await;
        check_content(&store, "b", LARGE).await;
    });
}

#[test]
fn a_renamed_object_can_be_longer_and_be_renamed_again() {
    let (_simulation, node) = model::new_node(0, layout());
    let cluster = start(&node, 0);
    cluster.run(0, async |store| {
        store.create_bucket(BUCKET, "").await.unwrap();
        put(&store, "log", LARGE, WriteCondition::Always).await.unwrap();
        rename(&store, "log", "log.1", LARGE).await.unwrap();
        rename(&store, "log.1", "log.2", LARGE).await.unwrap();
        let more = Content { seed: 6, len: 50_000 };
        let append = PutRequest {
            bucket: BUCKET.into(),
            key: "log.2".into(),
            length: Some(more.len),
            etags: model::etags(more),
            ..PutRequest::default()
        };
        store.append(append, LARGE.len, &mut Body::new(more, 999)).await.unwrap();
        rename(&store, "log.2", "log", LARGE).await.unwrap();
        let found = read(&store, "log").await.unwrap().unwrap();
        assert!(found.bytes == [LARGE.bytes(), more.bytes()].concat());
        store.env().sleep(Duration::from_secs(60)).await;
        check_clean(&verify(&store).await);
        store.delete(BUCKET, "log", None, WriteCondition::Always).await.unwrap();
        store.env().sleep(Duration::from_secs(60)).await;
    });
    node.crash();
    assert_eq!(model::chunks(&node, layout()), []);
}

/// The chunks of renamed objects are also verified, and repaired if they are missing.
#[test]
fn missing_chunks_of_renamed_objects_are_found_and_repaired() {
    const OBJECTS: u64 = 8;
    let (_simulation, node) = model::new_node(0, layout());
    let cluster = start(&node, 0);
    cluster.run(0, async |store| {
        store.create_bucket(BUCKET, "").await.unwrap();
        for number in 0..OBJECTS {
            put(&store, &key(number), LARGE, WriteCondition::Always).await.unwrap();
            rename(&store, &key(number), &format!("new{number}"), LARGE).await.unwrap();
        }
        stop(&store, &cluster).await;
    });
    node.crash();
    change(&node, 1, async |disk| {
        for chunk in disk.chunks().list(None, usize::MAX).await.unwrap() {
            assert!(disk.chunks().delete(chunk).await.unwrap());
        }
    });
    let cluster = start(&node, 0);
    cluster.run(0, async |store| {
        // Wait until all cores know that the disks are in service.
        store.env().sleep(Duration::from_secs(1)).await;
        let (found, _) = verify(&store).await;
        assert_eq!((found.versions, found.missing_chunks), (OBJECTS, OBJECTS), "{found:?}");
        store.env().sleep(Duration::from_secs(20)).await;
        check_clean(&verify(&store).await);
    });
}

#[test]
fn overlapping_requests_with_one_token_are_one_rename() {
    sweep(0..24, |seed| {
        let (simulation, node) = model::new_node(seed, layout());
        let cluster = start(&node, seed);
        let mut random = simulation.rng();
        cluster.run(0, async |store| {
            let other = cluster.store(1).await;
            store.create_bucket(BUCKET, "").await.unwrap();
            let len = [300, 200_000][seed as usize % 2];
            let old = Content { seed: 2, len };
            let new = Content { seed: 12, len };
            put(&store, "k0", old, WriteCondition::Always).await.unwrap();
            let with_token = || RenameRequest { token: Some("once".into()), ..request("k0", "k1", old) };
            let mut pause = || Duration::from_micros(random.below(6000));
            let of_second = pause();
            let of_write = pause();
            let second = async {
                store.env().sleep(of_second).await;
                send(&other, with_token()).await
            };
            // The second request must not rename this new object as well.
            let write = async {
                store.env().sleep(of_write).await;
                put(&other, "k0", new, WriteCondition::Always).await
            };
            let (first, (second, write)) = join(send(&store, with_token()), join(second, write)).await;
            assert_eq!((first, second, write), (Ok(()), Ok(()), Ok(())));
            let found = find_all(&store).await;
            assert!(found[..2] == [Some(new), Some(old)] || found[..2] == [None, Some(new)], "{found:?}");
        });
    });
}

#[test]
fn deletions_of_other_keys_do_not_wait_for_a_rename() {
    let locked = AtomicUsize::new(0);
    sweep(0..64, |seed| {
        let (simulation, node) = model::new_node(seed, layout());
        let cluster = start(&node, seed);
        cluster.run(0, async |store| {
            store.create_bucket(BUCKET, "").await.unwrap();
            put(&store, "k0", LARGE, WriteCondition::Always).await.unwrap();
            // The client disconnects. The partition finishes the rename some seconds later.
            let patience = Duration::from_micros(simulation.rng().below(3000));
            let _ = store.env().timeout(patience, rename(&store, "k0", "new", LARGE)).await;
            let deletion = |number| Deletion { key: key(number), ..Deletion::default() };
            let began = store.env().now();
            let deleted = store.delete_many(BUCKET, (0..32).map(deletion).collect(), None).await;
            assert!(store.env().now().since(began) < Duration::from_secs(1));
            assert!(deleted[1..].iter().all(Result::is_ok), "{deleted:?}");
            if let Err(error) = &deleted[0] {
                assert_eq!(*error, ObjectError::SlowDown);
                locked.fetch_add(1, Ordering::Relaxed);
            }
            // A request to delete a single key waits for the rename instead of failing.
            store.delete(BUCKET, "k0", None, WriteCondition::Always).await.unwrap();
        });
    });
    assert!(locked.into_inner() > 0);
}

#[test]
fn a_bucket_is_not_removed_while_its_only_object_is_renamed() {
    sweep(0..16, |seed| {
        let (simulation, node) = model::new_node(seed, layout());
        let cluster = start(&node, seed);
        let mut random = simulation.rng();
        cluster.run(0, async |store| {
            let other = cluster.store(1).await;
            store.create_bucket(BUCKET, "").await.unwrap();
            let content = Content { seed: 2, len: [300, 200_000][seed as usize % 2] };
            put(&store, "k0", content, WriteCondition::Always).await.unwrap();
            let mut keys = find_all(&store).await;
            for _ in 0..8 {
                let from = keys.iter().position(Option::is_some).unwrap() as u64;
                let to = (from + 1 + random.below(KEYS - 1)) % KEYS;
                let mut after = keys.clone();
                after.swap(from as usize, to as usize);
                let pause = Duration::from_micros(random.below(5000));
                let remove = async {
                    store.env().sleep(pause).await;
                    other.delete_bucket(BUCKET).await
                };
                let (renamed, removed) = join(rename(&store, &key(from), &key(to), content), remove).await;
                assert_eq!(removed, Err(ObjectError::BucketNotEmpty));
                keys = match renamed {
                    Ok(()) => decided(&store, &[after]).await,
                    Err(_) => decided(&store, &[keys, after]).await,
                };
            }
            for number in 0..KEYS {
                store.delete(BUCKET, &key(number), None, WriteCondition::Always).await.unwrap();
            }
            store.delete_bucket(BUCKET).await.unwrap();
            // The chunks that were kept for a renamed object are removed, too.
            store.env().sleep(Duration::from_secs(120)).await;
            check_clean(&verify(&store).await);
        });
        node.crash();
        assert_eq!(model::chunks(&node, layout()), []);
    });
}

#[test]
fn versioning_may_be_enabled_during_a_rename() {
    sweep(0..24, |seed| {
        let (simulation, node) = model::new_node(seed, layout());
        let cluster = start(&node, seed);
        let mut random = simulation.rng();
        cluster.run(0, async |store| {
            let other = cluster.store(1).await;
            store.create_bucket(BUCKET, "").await.unwrap();
            let content = Content { seed: 2, len: [300, 200_000][seed as usize % 2] };
            put(&store, "k0", content, WriteCondition::Always).await.unwrap();
            let before = find_all(&store).await;
            let bucket = other.bucket(BUCKET).await.unwrap();
            let pause = Duration::from_micros(random.below(4000));
            let enable = async {
                store.env().sleep(pause).await;
                other.change_settings(&bucket, SettingsChange::Versioning(Versioning::Enabled)).await
            };
            let (renamed, enabled) = join(rename(&store, "k0", "k1", content), enable).await;
            enabled.unwrap();
            let mut after = before.clone();
            after.swap(0, 1);
            match &renamed {
                Ok(()) => assert_eq!(find_all(&store).await, after),
                Err(ObjectError::InvalidBucketState(_)) => {
                    decided(&store, &[before]).await;
                }
                Err(error) => panic!("{error:?}"),
            }
            // The object has become an ordinary version.
            let name = if renamed.is_ok() { "k1" } else { "k0" };
            let newer = Content { seed: 12, len: 100 };
            let newer = put_into(&store, BUCKET, name, newer, WriteCondition::Always).await.unwrap();
            let found = read_version(&store, name, Some(VersionId::Null)).await.unwrap().unwrap();
            assert!(found.bytes == content.bytes());
            model::check_usage(&store).await;
            for version in [newer, Some(VersionId::Null)] {
                store.delete(BUCKET, name, version, WriteCondition::Always).await.unwrap();
            }
            store.env().sleep(Duration::from_secs(120)).await;
            check_clean(&verify(&store).await);
        });
        node.crash();
        assert_eq!(model::chunks(&node, layout()), []);
    });
}

/// The partitions of both keys wait for the reader. The partition that owns the chunks does not know that the
/// object was deleted.
#[test]
fn a_renamed_object_that_is_deleted_can_be_read_to_its_end() {
    let (_simulation, node) = model::new_node(0, layout());
    let cluster = start(&node, 0);
    cluster.run(0, async |store| {
        store.create_bucket(BUCKET, "").await.unwrap();
        let content = Content { seed: 2, len: 8_000_000 };
        put(&store, "k0", content, WriteCondition::Always).await.unwrap();
        rename(&store, "k0", "k1", content).await.unwrap();
        let mut stream = store.open(BUCKET, "k1", None).await.unwrap().read(0..content.len);
        store.delete(BUCKET, "k1", None, WriteCondition::Always).await.unwrap();
        let mut bytes = Vec::new();
        let began = store.env().now();
        while let Some(block) = stream.next().await.unwrap() {
            bytes.extend_from_slice(&block);
            store.env().sleep(Duration::from_secs(2)).await;
        }
        assert!(bytes == content.bytes());
        assert!(store.env().now().since(began) > Duration::from_secs(60));
        drop(stream);
        store.env().sleep(Duration::from_secs(120)).await;
    });
    node.crash();
    assert_eq!(model::chunks(&node, layout()), []);
}
