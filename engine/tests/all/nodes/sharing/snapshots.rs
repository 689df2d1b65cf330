//! Snapshots and forks show the right objects, and bodies that are no longer visible anywhere are freed.

use super::{
    LARGE, change, check, check_nothing_stays, delete, fork, list, part_request, put, run, snapshot,
};
use crate::model::{BUCKET, Body, Content, complete, put_into, put_request, read_in, upload};
use crate::nodes::{counters, pages_of, wait_until, with_bucket};
use crate::verify::{check_clean, verify};
use buckets_engine::api::{
    CompletePart, Difference, FORK_DEPTH_MAX, FeatureChange, ListRequest, ObjectError, SnapshotSchedule,
    SnapshotUsage, UploadPartRequest, WriteCondition,
};
use buckets_env::sim::sweep;
use futures::future::join;
use std::cell::Cell;
use std::time::Duration;

const SMALL: Content = Content { seed: 6, len: 100 };

#[test]
fn a_snapshot_keeps_what_it_saw_until_it_is_removed() {
    run(0, async |_, nodes, env| {
        let store = with_bucket(nodes, &env).await;
        for key in ["changed", "deleted", "same"] {
            put(&store, BUCKET, key, LARGE).await;
        }
        let epoch = snapshot(&store, BUCKET).await.unwrap();
        put(&store, BUCKET, "added", SMALL).await;
        put(&store, BUCKET, "changed", SMALL).await;
        delete(&store, BUCKET, "deleted").await;
        env.sleep(Duration::from_secs(90)).await;

        let past = nodes.store(&env, 1, 0).await.at(Some(epoch));
        assert_eq!(list(&past, BUCKET, pages_of(2)).await.unwrap(), ["changed", "deleted", "same"]);
        for (key, content) in
            [("added", None), ("changed", Some(LARGE)), ("deleted", Some(LARGE)), ("same", Some(LARGE))]
        {
            check(&past, BUCKET, key, content).await;
        }
        assert!(put_into(&past, BUCKET, "same", SMALL, WriteCondition::Always).await.is_err());
        let differences = store.differences((BUCKET, epoch), "", None, |_| true).await.unwrap().keys;
        let expected = [
            ("added", Difference::Added),
            ("changed", Difference::Changed),
            ("deleted", Difference::Deleted),
        ];
        assert_eq!(differences, expected.map(|(key, difference)| (key.to_owned(), difference)));
        let bucket = store.bucket(BUCKET).await.unwrap();
        assert_eq!(
            store.snapshot_usages(bucket.id).await.unwrap()[&epoch],
            SnapshotUsage { objects: 2, bytes: 2 * LARGE.len }
        );

        for key in ["added", "changed", "same"] {
            delete(&store, BUCKET, key).await;
        }
        assert!(store.delete_bucket(BUCKET).await.is_err());
        store.remove_snapshots(&bucket, vec![epoch]).await.unwrap();
        assert_eq!(read_in(&past, BUCKET, "same", None).await.err(), Some(ObjectError::NoSuchSnapshot));
        check_nothing_stays(&store).await;
        store.delete_bucket(BUCKET).await.unwrap();
    });
}

/// One client writes keys of all partitions, one after the other.
#[test]
fn a_snapshot_has_every_write_that_ended_before_one_that_it_has() {
    sweep(0..4, |seed| {
        run(seed, async |_, nodes, env| {
            let store = with_bucket(nodes, &env).await;
            let other = nodes.store(&env, 1, 0).await;
            let written = Cell::new(0);
            let is_done = Cell::new(false);
            let write = async {
                while !is_done.get() {
                    put(&other, BUCKET, &format!("{:05}", written.get()), SMALL).await;
                    written.set(written.get() + 1);
                }
            };
            let take = async {
                let mut taken = Vec::new();
                for _ in 0..12 {
                    env.sleep(Duration::from_millis(3)).await;
                    taken.push((written.get(), snapshot(&store, BUCKET).await.unwrap(), written.get() + 1));
                }
                is_done.set(true);
                taken
            };
            for (least, epoch, most) in join(write, take).await.1 {
                let keys = list(&store.clone().at(Some(epoch)), BUCKET, pages_of(1000)).await.unwrap();
                assert!((least..=most).contains(&keys.len()));
                assert_eq!(keys, Vec::from_iter((0..keys.len()).map(|number| format!("{number:05}"))));
            }
            assert!(written.get() > 12);
        });
    });
}

#[test]
fn a_schedule_keeps_its_newest_snapshots_and_leaves_others_alone() {
    run(0, async |_, nodes, env| {
        let store = with_bucket(nodes, &env).await;
        let own = snapshot(&store, BUCKET).await.unwrap();
        change(
            &store,
            BUCKET,
            FeatureChange::Schedule(Some(SnapshotSchedule { every_seconds: 60, keep: 2 })),
        )
        .await
        .unwrap();
        wait_until(&env, "one was taken", async || counters(nodes).await.snapshots_taken > 1).await;
        let epochs = async || {
            let sharing = store.bucket(BUCKET).await.unwrap().settings.sharing.clone().unwrap();
            Vec::from_iter(sharing.complete_snapshots().map(|snapshot| snapshot.epoch))
        };
        let first = epochs().await[1];
        env.sleep(Duration::from_secs(200)).await;
        wait_until(
            &env,
            "the newest two are left",
            async || matches!(epochs().await[..], [kept, older, _] if kept == own && older > first),
        )
        .await;
    });
}

#[test]
fn a_shorter_schedule_keeps_snapshots_as_long_as_promised() {
    run(0, async |_, nodes, env| {
        let store = with_bucket(nodes, &env).await;
        let schedule = |keep| FeatureChange::Schedule(Some(SnapshotSchedule { every_seconds: 60, keep }));
        change(&store, BUCKET, schedule(6)).await.unwrap();
        env.sleep(Duration::from_secs(15)).await;
        let sharing = store.bucket(BUCKET).await.unwrap().settings.sharing.clone().unwrap();
        let first = sharing.complete_snapshots().next().unwrap().clone();
        change(&store, BUCKET, FeatureChange::Schedule(None)).await.unwrap();
        change(&store, BUCKET, schedule(1)).await.unwrap();
        env.sleep(Duration::from_secs(240)).await;
        let version = first.version.to_string();
        let kept = store.snapshot_named(BUCKET, &version).await.unwrap();
        assert!(kept.name.starts_with("kept for another 0d 0h "), "{kept:?}");
        env.sleep(Duration::from_secs(200)).await;
        assert_eq!(store.snapshot_named(BUCKET, &version).await, Err(ObjectError::NoSuchSnapshot));
    });
}

#[test]
fn a_fork_and_its_source_do_not_see_each_others_writes() {
    run(0, async |_, nodes, env| {
        let store = with_bucket(nodes, &env).await;
        for key in ["a/1", "b/1", "b/2", "c"] {
            put(&store, BUCKET, key, LARGE).await;
        }
        fork(&store, (BUCKET, None), "fork").await.unwrap();
        put(&store, BUCKET, "d", SMALL).await;
        delete(&store, BUCKET, "b/2").await;
        put(&store, "fork", "c", SMALL).await;
        delete(&store, "fork", "a/1").await;
        let taken = put_into(&store, "fork", "b/1", SMALL, WriteCondition::IfAbsent).await;
        assert_eq!(taken, Err(ObjectError::PreconditionFailed));

        let folders = ListRequest { delimiter: Some("/".to_owned()), ..pages_of(1) };
        assert_eq!(list(&store, "fork", folders).await.unwrap(), ["b/", "c"]);
        assert_eq!(list(&store, BUCKET, pages_of(3)).await.unwrap(), ["a/1", "b/1", "c", "d"]);
        for (key, content) in [("a/1", None), ("b/2", Some(LARGE)), ("c", Some(SMALL)), ("d", None)] {
            check(&store, "fork", key, content).await;
        }
        check(&store, BUCKET, "c", Some(LARGE)).await;

        delete(&store, "fork", "c").await;
        check(&store, "fork", "c", None).await;
        assert_eq!(store.delete_bucket("fork").await, Err(ObjectError::BucketNotEmpty));
        // The refused write has copied `b/1` into the fork, so the key must be deleted before the fork counts
        // as empty.
        delete(&store, "fork", "b/1").await;
        store.delete_without_own_objects("fork").await.unwrap();
        for key in ["a/1", "b/1", "c", "d"] {
            delete(&store, BUCKET, key).await;
        }
        check_nothing_stays(&store).await;
        store.delete_bucket(BUCKET).await.unwrap();
    });
}

#[test]
fn a_fork_inherits_an_upload_whose_last_part_was_empty_and_that_was_appended_to() {
    run(0, async |_, nodes, env| {
        let store = with_bucket(nodes, &env).await;
        let content = Content { len: 5 << 20, ..LARGE };
        let (id, mut parts) = upload(&store, "key", content).await.unwrap();
        let empty =
            UploadPartRequest { number: 2, length: Some(0), ..part_request((BUCKET, "key"), id, content) };
        let (last, _) =
            store.upload_part(empty, &mut Body::new(Content { len: 0, ..content }, 1)).await.unwrap();
        parts.push(CompletePart { number: 2, etag: last.etag, checksum: None });
        complete(&store, "key", id, parts, WriteCondition::Always).await.unwrap();
        fork(&store, (BUCKET, None), "fork").await.unwrap();
        store
            .append(put_request(BUCKET, "key", LARGE), content.len, &mut Body::new(LARGE, 9999))
            .await
            .unwrap();
        let taken = put_into(&store, "fork", "key", SMALL, WriteCondition::IfAbsent).await;
        assert_eq!(taken, Err(ObjectError::PreconditionFailed));
        check(&nodes.store(&env, 1, 0).await, "fork", "key", Some(content)).await;
        check_clean(&verify(&store).await);
    });
}

#[test]
fn chains_of_forks_end_at_the_stated_depth() {
    run(0, async |_, nodes, env| {
        let store = nodes.store(&env, 0, 0).await;
        let name = |depth: usize| format!("depth{depth}");
        store.create_bucket(&name(0), "").await.unwrap();
        for depth in 0..FORK_DEPTH_MAX {
            put(&store, &name(depth), &depth.to_string(), LARGE).await;
            fork(&store, (&name(depth), None), &name(depth + 1)).await.unwrap();
        }
        let last = name(FORK_DEPTH_MAX);
        check(&store, &last, "0", Some(LARGE)).await;
        assert_eq!(list(&store, &last, pages_of(3)).await.unwrap().len(), FORK_DEPTH_MAX);
        assert!(matches!(
            fork(&store, (&last, None), "deeper").await,
            Err(ObjectError::InvalidBucketState(_))
        ));
    });
}
