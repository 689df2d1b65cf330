//! Tests that a site which is restored from a backup harms no other site, and either catches up or is
//! refused.

use super::backup::Backup;
use super::world::{World, name_of};
use super::{ALICE, add_alice, expire, tags, two_sites};
use crate::client::Request;
use crate::fixture::{DAY, VERSIONED};
use buckets_admin_api::{BATCH_JOBS_PATH, INFO_PATH, SITE_CONFIRMATION_PATH, SiteRequest};
use buckets_engine::api::{ObjectError, RenameRequest, SettingsChange, Versioning, WriteCondition};
use buckets_env::sim::sweep;
use serde_json::json;

const DAY_MS: u64 = DAY.as_millis() as u64;

fn back_up(world: &mut World, site: usize) -> Backup {
    let backup = Backup::take(world.node(site));
    world.restart(site);
    backup
}

/// Restores a site from `backup` and restarts it. The site stays isolated until the network is healed.
fn restore(world: &mut World, site: usize, backup: &Backup) {
    backup.put_back();
    world.isolate(site);
    world.restart(site);
}

fn problems_after_contact(world: &World, site: usize) -> String {
    world.simulation.heal_all();
    world.wait(40_000);
    let other = &world.status(site).others[0];
    assert!(!other.has_all(), "{other:?}");
    other.problems.concat()
}

#[test]
fn a_restored_site_expires_nothing_that_was_saved_and_is_up_to_date_only_when_it_has_everything() {
    sweep(0..4, |seed| {
        let sites = 2 + seed as usize % 2;
        let mut world = World::joined(seed, sites, if seed < 2 { 1000 } else { 0 });
        world.put(0, "/photos", "").expect(200);
        world.put(0, "/photos?versioning", VERSIONED).expect(200);
        world.settle(0..sites);
        let rule =
            "<NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration>";
        expire(&world, "photos", rule);
        world.write(0, "/photos/cat", "the only copy");
        let marker = world.delete(0, "/photos/cat").header("x-amz-version-id").unwrap().to_owned();
        add_alice(&world, 0);
        world.settle(0..sites);
        let backup = back_up(&mut world, 1);
        world.delete(0, &format!("/photos/cat?versionId={marker}")).expect(204);
        world.identities(0, &json!({ "removeUser": { "name": "alice" } })).expect(204);
        world.write(1, "/photos/lost", "before the restore");
        world.wait(2 * DAY_MS);
        // Restores the same backup twice.
        for key in ["new", "newer"] {
            restore(&mut world, 1, &backup);
            world.write(1, &format!("/photos/{key}"), "after the restore");
            world.simulation.heal_all();
            let is_up_to_date = |_| {
                world.wait(50);
                world.status(1).others.iter().any(|other| other.has_all())
            };
            assert!((0..2000).any(is_up_to_date));
            assert_eq!(world.get(1, "/photos").elements("Key")[..3], ["cat", "lost", "new"]);
            world.wait(10_000);
            world.expect_equal(0..sites);
        }
        assert_eq!(world.get(0, "/photos").elements("Key"), ["cat", "lost", "new", "newer"]);
        world.send_as(1, ALICE, Request::new("GET", "/")).expect(403);
    });
}

#[test]
fn the_last_changes_in_a_backup_lose_to_later_ones_and_the_first_after_the_restore_win() {
    let mut world = two_sites(1000);
    // The leader first scans for changes one second after a start, so the next two changes are backed up
    // without timestamps.
    world.restart(1);
    add_alice(&world, 1);
    world.send(1, tags("/plain?tagging", "outdated")).expect(204);
    let backup = back_up(&mut world, 1);
    world.settle(0..2);
    world.identities(0, &json!({ "removeUser": { "name": "alice" } })).expect(204);
    for target in ["/plain?tagging", "/locked?tagging"] {
        world.send(0, tags(target, "later")).expect(204);
    }
    world.settle(0..2);
    restore(&mut world, 1, &backup);
    world.send(1, tags("/locked?tagging", "latest")).expect(204);
    world.expect_equal(0..2);
    world.send_as(0, ALICE, Request::new("GET", "/")).expect(403);
    assert_eq!(world.get(0, "/plain?tagging").elements("Value"), ["later"]);
    assert_eq!(world.get(0, "/locked?tagging").elements("Value"), ["latest"]);
}

#[test]
fn a_removed_bucket_does_not_come_back_and_is_named_if_it_has_new_objects() {
    let mut world = World::joined(0, 2, 1000);
    let buckets = ["/gone", "/again", "/used"];
    for bucket in buckets {
        world.put(0, bucket, "").expect(200);
        world.write(0, &format!("{bucket}/old"), "deleted later");
    }
    world.settle(0..2);
    let backup = back_up(&mut world, 1);
    for bucket in buckets {
        world.delete(0, &format!("{bucket}/old")).expect(204);
        world.delete(0, bucket).expect(204);
    }
    world.put(0, "/again", "").expect(200);
    world.write(0, "/again/new", "kept");
    world.settle(0..2);
    restore(&mut world, 1, &backup);
    world.write(1, "/used/new", "only here");
    let problems = problems_after_contact(&world, 1);
    assert!(problems.contains("bucket/used") && problems.contains("backup"), "{problems}");
    assert_eq!(world.get(0, "/").elements("Name"), ["again"]);
    assert_eq!(world.get(1, "/used/new").text(), "only here");
    ["/used/old", "/used/new"].iter().for_each(|key| drop(world.delete(1, key).expect(204)));
    world.expect_equal(0..2);
    assert_eq!(world.get(1, "/").elements("Name"), ["again"]);
    assert_eq!(world.get(1, "/again").elements("Key"), ["new"]);
}

#[test]
fn a_backup_that_is_older_than_the_tombstones_is_refused_until_the_site_is_filled_anew() {
    let mut world = World::new(0, 2, 1000);
    let empty = back_up(&mut world, 1);
    world.add(0, [1]).expect(204);
    world.put(0, "/plain", "").expect(200);
    world.write(0, "/plain/deleted", "body");
    add_alice(&world, 0);
    world.settle(0..2);
    let backup = back_up(&mut world, 1);
    world.delete(0, "/plain/deleted").expect(204);
    world.write(0, "/plain/kept", "body");
    world.identities(0, &json!({ "removeUser": { "name": "alice" } })).expect(204);
    world.wait(8 * DAY_MS);
    world.change(0, &SiteRequest::Compare { name: None }).expect(204);
    world.wait(DAY_MS);
    world.change(0, &SiteRequest::Compare { name: None }).expect(204);
    world.settle(0..2);
    restore(&mut world, 1, &backup);
    world.write(1, "/plain/new", "only here");
    let problems = problems_after_contact(&world, 1);
    assert!(problems.contains("such as plain/new;"), "{problems}");
    assert!(problems_after_contact(&world, 0).contains("bucketsctl site remove site1"));
    world.send(1, Request::new("POST", SITE_CONFIRMATION_PATH)).expect(409);
    world.get(0, "/plain/deleted").expect(404);
    world.send_as(0, ALICE, Request::new("GET", "/")).expect(403);
    assert_eq!(world.get(1, "/plain/new").text(), "only here");

    world.change(0, &SiteRequest::Remove { names: vec![name_of(1)] }).expect(204);
    restore(&mut world, 1, &empty);
    world.simulation.heal_all();
    world.add(0, [1]).expect(204);
    world.expect_equal(0..2);
    assert_eq!(world.get(1, "/plain").elements("Key"), ["kept"]);
}

#[test]
fn a_backup_that_lacks_a_site_says_how_to_join_it_again() {
    let mut world = World::new(0, 3, 1000);
    world.add(0, [1]).expect(204);
    world.put(0, "/plain", "").expect(200);
    world.settle(0..2);
    let backup = back_up(&mut world, 1);
    world.add(0, [2]).expect(204);
    world.settle(0..3);
    restore(&mut world, 1, &backup);
    (1..3).for_each(|site| drop(world.write(site, &format!("/plain/{site}"), "body")));
    assert!(problems_after_contact(&world, 1).contains("bucketsctl site add site1"));
    world.add(0, [1]).expect(204);
    world.expect_equal(0..3);
    assert_eq!(world.get(0, "/plain").elements("Key"), ["1", "2"]);
}

#[test]
fn two_sites_that_both_went_back_fill_each_other() {
    let mut world = two_sites(1000);
    let earlier = back_up(&mut world, 0);
    let later = back_up(&mut world, 1);
    world.write(0, "/plain/first", "body");
    world.settle(0..2);
    let with_first = back_up(&mut world, 0);
    restore(&mut world, 0, &earlier);
    restore(&mut world, 1, &later);
    world.write(1, "/plain/second", "body");
    world.settle(0..2);
    // After this restore, each site remembers history marks of the other site that the other's restored
    // history does not contain.
    restore(&mut world, 0, &with_first);
    world.expect_equal(0..2);
    assert_eq!(world.get(0, "/plain").elements("Key"), ["first", "second"]);
}

#[test]
fn a_batch_job_waits_after_a_start_and_does_not_go_on_from_a_backup() {
    let mut world = two_sites(1000);
    world.write(0, "/plain/key", "body");
    world.settle(0..2);
    let jobs = |world: &World, request: serde_json::Value| {
        let reply =
            world.send(1, Request::new("POST", BATCH_JOBS_PATH).body(request.to_string())).expect(200);
        serde_json::from_slice::<serde_json::Value>(&reply.body).unwrap()
    };
    world.isolate(1);
    world.restart(1);
    let task = json!({ "action": { "delete": {} }, "objects": { "bucket": "plain", "prefix": "" } });
    let job = jobs(&world, json!({ "start": task }))["id"].clone();
    let backup = back_up(&mut world, 1);
    world.wait(5000);
    assert!(world.get(1, INFO_PATH).text().contains("bucketsctl site confirm"));
    jobs(&world, json!({ "cancel": { "job": job } }));
    world.settle(0..2);
    restore(&mut world, 1, &backup);
    world.expect_equal(0..2);
    assert_eq!(world.get(0, "/plain").elements("Key"), ["key"]);
    assert!(world.get(1, BATCH_JOBS_PATH).text().contains("restored from a backup"));
}

#[test]
fn a_restart_causes_no_comparison() {
    let mut world = two_sites(1000);
    let compared = |world: &World| [0, 1].map(|site| world.status(site).others[0].compared_unix_ms);
    let before = compared(&world);
    for site in [0, 1, 1] {
        world.restart(site);
        world.wait(1500);
    }
    world.settle(0..2);
    assert_eq!(compared(&world), before);
}

/// Backs up site 1 after a crash at each I/O of `work` in turn, and restores it after `later`.
fn restore_interrupted(work: impl AsyncFn(&World), later: impl Fn(&World), check: impl Fn(&World)) {
    for io in 1.. {
        let mut world = two_sites(1000);
        world.write(0, "/plain/key", "former");
        world.settle(0..2);
        world.node(1).crash_at_io(io);
        if world.node(1).try_run(0, |_| work(&world)).is_ok() {
            assert!(io > 2, "the work has several steps");
            return;
        }
        let backup = back_up(&mut world, 1);
        world.wait(5000);
        later(&world);
        world.settle(0..2);
        restore(&mut world, 1, &backup);
        check(&world);
    }
}

#[test]
fn a_rename_from_a_backup_does_not_remove_a_later_object() {
    let rename = async |world: &World| {
        let request = RenameRequest {
            bucket: "plain".into(),
            from: "key".into(),
            to: "renamed".into(),
            condition: WriteCondition::default(),
            customer_key: None,
            token: None,
            content_type: None,
            requester: None,
        };
        world.fixtures[1].store.rename(request, |_| Ok::<(), ObjectError>(())).await.unwrap();
    };
    let later = |world: &World| drop(world.write(0, "/plain/key", "later"));
    restore_interrupted(rename, later, |world| {
        world.expect_equal(0..2);
        assert_eq!(world.get(0, "/plain/key").text(), "later");
    });
}

#[test]
fn a_change_of_settings_from_a_backup_loses_to_a_later_one() {
    let enable = async |world: &World| {
        let store = &world.fixtures[1].store;
        let bucket = store.bucket("plain").await.unwrap();
        store.change_settings(&bucket, SettingsChange::Versioning(Versioning::Enabled)).await.unwrap();
    };
    let later = |world: &World| {
        world.put(0, "/plain?versioning", VERSIONED.replace("Enabled", "Suspended")).expect(200);
    };
    restore_interrupted(enable, later, |world| {
        // Every deployment resolves an interrupted change of settings within this time.
        world.wait(125_000);
        world.expect_equal(0..2);
        assert_eq!(world.get(0, "/plain?versioning").elements("Status"), ["Suspended"]);
    });
}
