//! Live migrations. The former server uses the same few ids for the versions of all keys, and again in each migration.

use super::objects::delete;
use crate::client::Request;
use crate::model::history::{Encryption, History, NULL, Object, Version, current};
use crate::model::reading::WRITE;
use crate::model::run::{Caller, Run, admin, describe, json_of};
use crate::model::state::{Migration, Target, Versioning, key_name};
use crate::model::stores::{keys, location};
use buckets_admin_api::{
    BucketMigration, FormerServer, LiveMigration, MIGRATION_RECORDS_PATH, MIGRATIONS_PATH,
};
use buckets_engine::api::RemoteWrite;
use serde_json::json;

/// Two sets of ids for the first, second and third version of a key: UUIDs that differ only in their first
/// half, and ids that are not UUIDs.
const IDS: [[&str; 3]; 2] = [
    [
        "0b0e5f0c-7f6a-4c1e-9d55-3a1f2b3c4d5e",
        "1b0e5f0c-7f6a-4c1e-9d55-3a1f2b3c4d5e",
        "2b0e5f0c-7f6a-4c1e-9d55-3a1f2b3c4d5e",
    ],
    ["first", "second", "third"],
];

pub fn begin_request(target: &Target, migration: Migration, paused: bool) -> Request {
    let mirror = migration == Migration::Mirrored;
    let location = location(&target.bucket);
    let begin = json!({ "bucket": target.bucket, "location": location, "keys": keys(), "mirror": mirror, "paused": paused });
    admin(MIGRATIONS_PATH, json!({ "begin": begin }))
}

fn former_server(run: &mut Run, target: &Target) -> Option<FormerServer> {
    let all: Vec<LiveMigration> = json_of(run.get(target.site, MIGRATIONS_PATH));
    all.into_iter().find(|migration| migration.bucket == target.bucket)?.from
}

/// Checks the record of a bucket's migration, whichever nodes have crashed while the migration began or ended.
fn check_record(run: &mut Run, target: &Target, is_finished: bool) {
    let path = format!("{MIGRATION_RECORDS_PATH}?bucket={}", target.bucket);
    let known: BucketMigration = json_of(run.get(target.site, &path));
    if known.keeps_records || !is_finished {
        let state = known.record.map(|record| (record.is_live, record.is_finished));
        assert_eq!(state, Some((true, is_finished)), "the record of {}", target.bucket);
    }
}

/// Gives the former server of a bucket new objects, and returns the versions of each key.
fn fill_former_server(run: &mut Run, target: &Target) -> Vec<(String, Vec<Version>)> {
    let is_versioned = run.state.bucket(target).versioning != Versioning::Off;
    let picked = *run.random.pick(&[Some(IDS[0]), Some(IDS[0]), Some(IDS[1]), None]);
    let ids = if is_versioned { picked } else { None };
    // The model expects the source's version ids only if they are UUIDs, and only in the first migration. In
    // a later migration, a body may still be stored under one of the ids.
    let keeps_ids = !run.state.bucket(target).was_migrated && ids != Some(IDS[1]);
    let server = run.sites[target.site].stores.named(&target.bucket);
    let mut server = server.state();
    server.objects.clear();
    server.is_versioned = is_versioned;
    // With single versions, the current versions of all keys have the same id.
    let has_single_versions = !is_versioned || run.random.one_in(2);
    let mut all = Vec::new();
    for key in (0..run.setup.keys).map(key_name) {
        let count = if has_single_versions { usize::from(!run.random.one_in(5)) } else { run.below(4) };
        let mut versions = Vec::new();
        for number in 0..count {
            let body = run.some_body();
            let is_marker = number > 0 && run.random.one_in(5);
            let object = (!is_marker).then(|| run.state.new_object(target.site, body));
            let headers =
                Vec::from_iter(object.iter().map(|object| (WRITE.to_owned(), object.write.to_string())));
            let write = RemoteWrite { key: key.clone(), headers, ..RemoteWrite::default() };
            server.store(write, object.as_ref().map(|object| object.body.0.clone()));
            if let Some(ids) = ids {
                server.objects.get_mut(&key).unwrap()[number].version = Some(ids[number].to_owned());
            }
            let id = server.objects[&key][number].version.clone();
            let id = if is_versioned { if keeps_ids { id } else { None } } else { Some(NULL.to_owned()) };
            versions.insert(0, Version { id, object });
        }
        all.push((key, versions));
    }
    all
}

/// Finishes the bucket's migration if one is in progress. Otherwise empties the bucket, and begins a
/// migration.
pub fn migrate(run: &mut Run, target: &Target) -> Option<()> {
    if run.state.bucket(target).migration.is_some() {
        return finish(run, target);
    }
    let is_possible = run.state.bucket(target).fork.is_none() && !run.state.are_sites_joined;
    is_possible.then_some(())?;
    run.become_quiet();
    run.remove_snapshots(target);
    run.remove_versions(target);
    let keys = fill_former_server(run, target);
    let migration = if run.random.one_in(3) { Migration::Mirrored } else { Migration::Plain };
    let request = begin_request(target, migration, run.random.one_in(2));
    run.insist(target.site, &request).expect(204);
    check_record(run, target, false);
    let bucket = run.state.bucket(target);
    bucket.migration = Some(migration);
    bucket.was_migrated = true;
    for (key, versions) in keys {
        bucket.keys.insert(key.clone(), History::from_versions(versions));
        bucket.history(&key);
    }
    if run.random.one_in(3) { finish(run, target) } else { Some(()) }
}

/// Finishes the bucket's migration, and then clears the former server. For a mirrored migration, first checks
/// that the former server has all current objects.
pub fn finish(run: &mut Run, target: &Target) -> Option<()> {
    let migration = run.state.bucket(target).migration?;
    run.let_work_finish(target.site);
    // Objects with SSE-C are never mirrored, so they are deleted first.
    for key in Vec::from_iter(run.state.bucket(target).keys.keys().map(|key| target.with_key(key))) {
        let has_customer_key = |object: &Object| object.encryption == Encryption::Customer;
        while migration == Migration::Mirrored
            && current(&run.versions_of(&key)).is_some_and(has_customer_key)
        {
            delete(run, &key);
        }
    }
    run.eventually("a migration ends", |run| {
        let Some(former) = former_server(run, target) else { return Ok(()) };
        // Repeating the begin request resumes the job. The request is refused if the job is changing the
        // bucket at that moment.
        run.try_read(target.site, Caller::Root, &begin_request(target, migration, false));
        if former.left.is_none_or(|left| left.changes > 0) {
            return Err(format!("{former:?}"));
        }
        let request = admin(MIGRATIONS_PATH, json!({ "finish": { "bucket": target.bucket } }));
        match run.insist(target.site, &request) {
            reply if reply.status == 204 => Ok(()),
            reply => Err(describe(&request, Some(&reply))),
        }
    });
    check_record(run, target, true);
    let server = run.sites[target.site].stores.named(&target.bucket);
    let bucket = run.state.bucket(target);
    bucket.migration = None;
    for (key, history) in bucket
        .keys
        .iter()
        .filter(|(key, _)| migration == Migration::Mirrored && bucket.knows(key, target.site))
    {
        let object = current(&history.versions);
        let is_mirrored = server.state().body(key) == object.map(|object| object.body.0.clone());
        assert!(is_mirrored, "{} was not mirrored: {object:?}", target.with_key(key));
    }
    server.state().objects.clear();
    Some(())
}
