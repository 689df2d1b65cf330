//! Snapshots, restores, forks and deduplication.

use super::buckets::change;
use super::objects::{replacement_of, some_key};
use crate::client::{Reply, Request};
use crate::model::history::{History, Lock, NULL, Object, Version, current};
use crate::model::removal::snapshots_request;
use crate::model::run::{Run, admin, describe, json_of};
use crate::model::state::{Bucket, Fork, Snapshot, Target};
use crate::model::writing::Write;
use buckets_admin_api::{DEDUPLICATION_PATH, KeyChange, SnapshotChanges, SnapshotInfo};
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};

const FORKS_MAX: usize = 3;
const SNAPSHOTS_MAX: usize = 4;

pub fn some_snapshot(run: &mut Run, target: &Target) -> Option<Snapshot> {
    let mut snapshots = run.state.bucket(target).snapshots.clone();
    snapshots.retain(|snapshot| snapshot.site == target.site);
    run.pick(&snapshots)
}

/// Checks a snapshot that was just taken, and records it in the model. For each key that was written
/// concurrently, `racing` holds the previous object, which the snapshot may also show.
fn note_snapshot(
    run: &mut Run,
    target: &Target,
    reply: Reply,
    racing: &BTreeMap<String, Option<Object>>,
) -> Option<()> {
    let bucket = run.state.bucket(target);
    let is_possible = bucket.migration.is_none();
    let is_certain = bucket.known.includes(target.site);
    assert!(
        (reply.status == 200) == is_possible || !is_certain,
        "{target}: {} {}",
        reply.status,
        reply.text()
    );
    let version = json_of::<SnapshotInfo>(Some(reply).filter(|reply| reply.status == 200)?).version;
    let objects = run.fetch_snapshot(target, &version);
    for key in BTreeSet::from_iter(run.state.bucket(target).keys.keys().chain(objects.keys()).cloned()) {
        let target = target.with_key(&key);
        let found = objects.get(&key);
        let identity = |object: &Object| (object.write, object.body.clone());
        if racing.get(&key).is_some_and(|before| before.as_ref().map(identity) == found.map(identity)) {
            continue;
        }
        let lock =
            current(&run.state.history(&target).versions).map(|live| live.lock.clone()).unwrap_or_default();
        run.expect_current(&target, found.map(|found| Object { lock, ..found.clone() }).as_ref());
    }
    run.state.bucket(target).snapshots.push(Snapshot { site: target.site, version, objects });
    Some(())
}

pub fn snapshot(run: &mut Run, target: &Target) -> Option<()> {
    (run.state.bucket(target).snapshots.len() < SNAPSHOTS_MAX).then_some(())?;
    let reply = run.send(target.site, &snapshots_request(target, json!({ "take": {} })))?;
    note_snapshot(run, target, reply, &BTreeMap::new())
}

/// Writes and deletes several keys at the same time, and takes a snapshot meanwhile.
pub fn snapshot_during_writes(run: &mut Run, target: &Target) -> Option<()> {
    (run.state.bucket(target).snapshots.len() < SNAPSHOTS_MAX).then_some(())?;
    let keys = BTreeSet::from_iter((0..4).map(|_| some_key(run, target).key));
    let mut writes = Vec::new();
    for target in keys.iter().map(|key| target.with_key(key)) {
        writes.push(replacement_of(run, &target));
    }
    let racing = writes.iter().map(|write| &write.effects[0]);
    let racing = BTreeMap::from_iter(
        racing.map(|effect| (effect.target.key.clone(), current(&effect.before).cloned())),
    );
    let take = snapshots_request(target, json!({ "take": {} }));
    let taken = run.perform_together(writes, Some(take));
    note_snapshot(run, target, taken?, &racing)
}

pub fn remove_snapshot(run: &mut Run, target: &Target) -> Option<()> {
    let Snapshot { version, .. } = some_snapshot(run, target)?;
    let mut forks = run.state.buckets.values().flat_map(|bucket| &bucket.fork);
    let has_fork = forks.any(|fork| fork.source == target.bucket && fork.snapshot == version);
    let request = snapshots_request(target, json!({ "remove": { "snapshot": version } }));
    let reply = run.insist(target.site, &request);
    let is_removed = reply.status == 204 || reply.status == 404 && run.is_disturbed;
    assert_eq!(is_removed, !has_fork, "{}", describe(&request, Some(&reply)));
    is_removed.then(|| run.state.bucket(target).snapshots.retain(|snapshot| snapshot.version != version))
}

/// Restores the target's key from a snapshot, or all keys.
pub fn restore(run: &mut Run, target: &Target) -> Option<()> {
    let Snapshot { version, objects, .. } = some_snapshot(run, target)?;
    let prefix = if run.random.one_in(2) { target.key.as_str() } else { "" };
    let keys = run.state.bucket(target).keys.keys().chain(objects.keys());
    let keys = BTreeSet::from_iter(keys.filter(|key| key.starts_with(prefix)).cloned());
    let request = snapshots_request(target, json!({ "restore": { "snapshot": version, "prefix": prefix } }));
    let mut writes = BTreeMap::new();
    for key in keys {
        let object = objects.get(&key).map(|object| Object { etag: None, ..object.clone() });
        let write = run.write_of(&target.with_key(&key), request.clone(), object);
        writes.insert(key, Write { statuses: vec![200], adds_version: false, ..write });
    }
    let reply = run.send(target.site, &request);
    let changes = reply.clone().map(|reply| json_of::<SnapshotChanges>(reply).changes);
    for (key, write) in writes {
        let target = target.with_key(&key);
        let Some(changes) = &changes else {
            run.conclude(write, None);
            continue;
        };
        let past = objects.get(&key);
        let present = current(&write.effects[0].before);
        let content =
            |object: &Object| (object.write, object.body.clone(), object.tag.clone(), object.is_public);
        let is_known = run.state.knows(&target);
        match changes.iter().find(|changed| changed.key == key) {
            None => {
                assert!(!is_known || past.map(content) == present.map(content), "{target} was not restored")
            }
            Some(changed) if changed.error.is_some() => {
                let is_refused =
                    changed.error.as_ref().is_some_and(|error| error.starts_with("AccessDenied"));
                if !is_refused {
                    assert!(run.is_disturbed || !is_known, "{target}: {changed:?}");
                    run.is_disturbed = true;
                    run.note_unanswered(&request);
                    run.conclude(write, None);
                }
            }
            Some(changed) => {
                assert_eq!(changed.change == KeyChange::Added, past.is_none(), "{target}: {changed:?}");
                run.conclude(write, reply.clone());
            }
        }
    }
    changes.filter(|changes| !changes.is_empty()).map(drop)
}

/// Returns the name of a fork. Forks are not replicated, so each site has its own fork names.
pub fn fork_name(site: usize, number: usize) -> String {
    format!("fork{site}-{}", number % FORKS_MAX)
}

pub fn fork(run: &mut Run, source: &Target) -> Option<()> {
    new_fork(run, source).map(drop)
}

/// Creates a fork of the source bucket from one of its snapshots, and returns the fork's name.
pub fn new_fork(run: &mut Run, source: &Target) -> Option<String> {
    let name = (0..FORKS_MAX)
        .map(|number| fork_name(source.site, number))
        .find(|name| !run.state.buckets.contains_key(name))?;
    if some_snapshot(run, source).is_none() || run.random.one_in(3) {
        snapshot(run, source);
    }
    let Snapshot { version, objects, .. } = some_snapshot(run, source)?;
    let request = Request::new("PUT", &format!("/{name}"))
        .header("x-tigris-fork-source-bucket", &source.bucket)
        .header("x-tigris-fork-source-bucket-snapshot", &version);
    let reply = run.insist(source.site, &request);
    assert!(
        reply.status == 200 || reply.status == 409 && run.is_disturbed,
        "{}",
        describe(&request, Some(&reply))
    );
    let inherited = |object| {
        let object = Object { lock: Lock::default(), ..object };
        History::from_versions(vec![Version { id: Some(NULL.to_owned()), object: Some(object) }])
    };
    let Bucket { transitions, has_had_default_encryption, .. } = run.state.bucket(source).clone();
    let bucket = Bucket {
        exists: true,
        fork: Some(Fork { site: source.site, source: source.bucket.clone(), snapshot: version }),
        keys: objects.into_iter().map(|(key, object)| (key, inherited(object))).collect(),
        transitions,
        has_had_default_encryption,
        ..Bucket::default()
    };
    run.state.buckets.insert(name.clone(), bucket);
    Some(name)
}

pub fn discard_fork(run: &mut Run, target: &Target) -> Option<()> {
    run.state.bucket(target).fork.as_ref()?;
    run.become_quiet();
    run.discard_fork(target);
    Some(())
}

pub fn deduplicate(run: &mut Run, target: &Target) -> Option<()> {
    let request =
        admin(&format!("{DEDUPLICATION_PATH}?bucket={}", target.bucket), json!(!run.random.one_in(4)));
    change(run, target, &request).map(drop)
}
