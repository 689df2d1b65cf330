//! The source of a live migration and the clients of its bucket both go on changing keys.

use super::run;
use crate::model::cloud::Cloud;
use crate::model::nodes::Nodes;
use crate::model::{BUCKET, Content, headers, keep_versions};
use crate::nodes::sharing::{LARGE, check, delete, put};
use crate::nodes::wait_until;
use crate::verify::{check_clean, verify};
use buckets_engine::api::{CatchUp, RemoteWrite};
use buckets_engine::object::MigrationPass;
use buckets_env::Env;
use futures::future::join;
use std::time::Duration;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Change {
    Nothing,
    Write,
    Delete,
}

const CHANGES: [Change; 3] = [Change::Nothing, Change::Write, Change::Delete];
const FIRST: Content = Content { seed: 1, ..LARGE };
const THERE: Content = Content { seed: 5, ..LARGE };
const HERE: Content = Content { seed: 6, len: 100 };

fn write_there(nodes: &Nodes, env: &Env, key: &str, content: Option<Content>) {
    let mut cloud = nodes.cloud.state();
    let headers = content.map(headers).unwrap_or_default();
    let write = RemoteWrite { key: key.to_owned(), headers, ..RemoteWrite::default() };
    cloud.store(write, content.map(|content| content.bytes().into()));
    if let Some(newest) = cloud.objects.get_mut(key).and_then(|versions| versions.last_mut()) {
        newest.modified_unix_ms = env.unix_millis();
    }
}

/// Returns the content of a key after `change`, which writes `written`.
fn after(change: Change, written: Content) -> Option<Content> {
    match change {
        Change::Nothing => Some(FIRST),
        Change::Write => Some(written),
        Change::Delete => None,
    }
}

#[test]
fn only_the_changes_of_the_source_alone_are_copied() {
    for seed in 0..8 {
        let [is_versioned, mirrors, is_early] = [1, 2, 4].map(|bit| seed & bit != 0);
        run(seed, async |nodes, env, store| {
            nodes.cloud.state().is_versioned = is_versioned;
            if is_versioned {
                keep_versions(&store).await;
            }
            let cases = CHANGES.map(|here| CHANGES.map(|there| (format!("{here:?}-{there:?}"), here, there)));
            let cases = cases.as_flattened();
            cases.iter().for_each(|(key, ..)| write_there(nodes, &env, key, Some(FIRST)));
            env.sleep(Duration::from_secs(5)).await;
            let bucket = async || store.bucket(BUCKET).await.unwrap();
            store.begin_migration(&*bucket().await, Cloud::access(), mirrors).await.unwrap();
            let catch_up = async |key: &str| store.catch_up(&*bucket().await, key, Vec::new(), 0).await;
            let take_over = async || {
                let all = MigrationPass::Everything;
                let page = store.keys_to_migrate(&*bucket().await, all, None, 100).await.unwrap();
                assert!(store.take_over_all(bucket().await.id, &page).await.iter().all(Result::is_ok));
                store.note_all_keys(&*bucket().await).await.unwrap();
            };
            if !is_early {
                take_over().await;
            }
            for (key, here, _) in cases {
                match here {
                    Change::Nothing => {}
                    Change::Write => put(&store, BUCKET, key, HERE).await,
                    Change::Delete => delete(&store, BUCKET, key).await,
                }
            }
            if is_early {
                take_over().await;
            }
            let left = async || store.left_to_migrate(&*bucket().await).await.unwrap();
            wait_until(&env, "all is fetched and mirrored", async || left().await == Default::default())
                .await;
            env.sleep(Duration::from_secs(5)).await;

            write_there(nodes, &env, "new", Some(THERE));
            assert_eq!(catch_up("new").await, Ok(CatchUp::Copied));
            check(&store, BUCKET, "new", Some(THERE)).await;
            for &(ref key, here, there) in cases {
                if there != Change::Nothing {
                    write_there(nodes, &env, key, after(there, THERE));
                }
                // A write that needs no copy-up has not seen the object that the source then deletes.
                let is_blind = is_early && !is_versioned && !mirrors;
                let expected = match (here, there) {
                    (_, Change::Nothing) | (Change::Delete, Change::Delete) => CatchUp::Settled,
                    (Change::Nothing, Change::Delete) if !is_versioned => CatchUp::Removed,
                    (Change::Nothing, _) => CatchUp::Copied,
                    (Change::Write, Change::Delete) if is_blind => CatchUp::Settled,
                    _ => CatchUp::Conflict,
                };
                let is_copied = expected == CatchUp::Copied;
                for expected in [expected, if is_copied { CatchUp::Settled } else { expected }] {
                    assert_eq!(catch_up(key).await, Ok(expected), "{seed} {key}");
                    check(
                        &store,
                        BUCKET,
                        key,
                        if is_copied { after(there, THERE) } else { after(here, HERE) },
                    )
                    .await;
                }
            }

            // Whichever comes first, the deletion of a client stays.
            for pause_ms in (0..100).step_by(10) {
                let key = format!("race-{pause_ms}");
                write_there(nodes, &env, &key, Some(THERE));
                let deleted = async {
                    env.sleep(Duration::from_millis(pause_ms)).await;
                    delete(&store, BUCKET, &key).await;
                };
                join(catch_up(&key), deleted).await.0.unwrap();
                assert_ne!(catch_up(&key).await.unwrap(), CatchUp::Copied);
                check(&store, BUCKET, &key, None).await;
            }
            wait_until(&env, "all is fetched", async || left().await.bodies == 0).await;
            store.end_migration(&*bucket().await, false).await.unwrap();
            nodes.cloud.state().objects.clear();
            check(&store, BUCKET, "Nothing-Write", Some(THERE)).await;
            check_clean(&verify(&store).await);
        });
    }
}
