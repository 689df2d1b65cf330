//! Tests site replication between deployments.

mod access;
pub mod backup;
mod damaged_records;
mod leftovers;
mod refusals;
mod restores;
mod returning;
pub mod world;

use crate::client::Request;
use crate::fixture::{ACCESS_KEY, DAY, SECRET_KEY, VERSIONED};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use buckets_admin_api::{NewSite, SiteRequest};
use md5::{Digest, Md5};
use serde_json::json;
use world::{World, name_of};

const LOCKED: &str = "x-amz-bucket-object-lock-enabled";
const ALICE: (&str, &str) = ("alice", "secret-of-alice");

pub fn with_md5(request: Request) -> Request {
    let md5 = STANDARD.encode(Md5::digest(&request.body));
    request.header("content-md5", &md5)
}

pub fn tags(target: &str, value: &str) -> Request {
    with_md5(
        Request::new("PUT", target).body(format!(
            "<Tagging><TagSet><Tag><Key>k</Key><Value>{value}</Value></Tag></TagSet></Tagging>"
        )),
    )
}

pub fn hold(target: &str, is_on: bool) -> Request {
    with_md5(
        Request::new("PUT", target)
            .body(format!("<LegalHold><Status>{}</Status></LegalHold>", if is_on { "ON" } else { "OFF" })),
    )
}

fn retention(target: &str, mode: &str, year: u64) -> Request {
    let body = format!(
        "<Retention><Mode>{mode}</Mode><RetainUntilDate>{year}-01-01T00:00:00Z</RetainUntilDate></Retention>"
    );
    with_md5(Request::new("PUT", target).body(body))
}

fn add_alice(world: &World, site: usize) {
    world
        .identities(
            site,
            &json!({ "addUser": { "name": ALICE.0, "secretKey": ALICE.1, "policies": ["readwrite"] } }),
        )
        .expect(200);
}

/// Returns two sites with the buckets `locked`, which has object lock, and `plain`, which is unversioned.
fn two_sites(waiting_max: usize) -> World {
    let world = World::joined(0, 2, waiting_max);
    world.send(0, Request::new("PUT", "/locked").header(LOCKED, "true")).expect(200);
    world.put(1, "/plain", "").expect(200);
    world.settle(0..2);
    world
}

fn put_in_parts(world: &World, site: usize, target: &str) {
    let begin =
        Request::new("POST", &format!("{target}?uploads")).header("x-amz-server-side-encryption", "AES256");
    let upload = world.send(site, begin).expect(200).element("UploadId").unwrap();
    let part = |(number, size): (u8, usize)| {
        let reply = world
            .put(site, &format!("{target}?partNumber={number}&uploadId={upload}"), vec![number; size])
            .expect(200);
        format!(
            "<Part><PartNumber>{number}</PartNumber><ETag>{}</ETag></Part>",
            reply.header("etag").unwrap()
        )
    };
    let list = format!(
        "<CompleteMultipartUpload>{}</CompleteMultipartUpload>",
        [(1, 5 << 20), (2, 1000)].map(part).concat()
    );
    world.send(site, Request::new("POST", &format!("{target}?uploadId={upload}")).body(list)).expect(200);
}

#[test]
fn what_deployments_had_before_is_copied_with_its_ids() {
    let world = World::new(0, 3, 1000);
    world.put(0, "/photos", "").expect(200);
    world.write(0, "/photos/key", "before versioning");
    world.put(0, "/photos?versioning", VERSIONED).expect(200);
    let version = world.write(0, "/photos/key", "second");
    world.send(0, tags("/photos/key?tagging", "v")).expect(200);
    world.delete(0, "/photos/key").expect(204);
    put_in_parts(&world, 0, "/photos/large");
    world.put(1, "/logs", "").expect(200);
    (0..60).for_each(|key| drop(world.write(1, &format!("/logs/{key}"), key.to_string())));
    add_alice(&world, 1);
    world.add(0, [1]).expect(204);
    world.expect_equal(0..2);
    world.add(1, [2]).expect(204);
    world.expect_equal(0..3);
    (0..2).for_each(|site| world.isolate(site));
    assert_eq!(
        world
            .send_as(2, ALICE, Request::new("GET", &format!("/photos/key?versionId={version}")))
            .expect(200)
            .text(),
        "second"
    );
    assert_eq!(world.get(2, "/photos/large?partNumber=2").expect(206).body, [2; 1000]);
    assert_eq!(world.get(2, "/logs").expect(200).elements("Key").len(), 60);
}

#[test]
fn deployments_with_the_same_names_are_not_joined() {
    let world = World::new(0, 2, 1000);
    (0..2).for_each(|site| drop(world.put(site, "/photos", "").expect(200)));
    assert!(world.add(0, [1]).expect(409).text().contains("both have bucket/photos"));
    assert!(world.add(0, [0]).expect(409).text().contains("another deployment"));
    assert_eq!(world.status(0).own, None);
    // Only an administrator can make a deployment a site.
    add_alice(&world, 1);
    world.send_as(1, ALICE, Request::new("POST", "/buckets/admin/v1/sites/peer").body("message")).expect(403);
}

#[test]
fn the_later_write_wins_and_a_slow_clock_does_not_undo_what_came_after() {
    let world = two_sites(1000);
    world.node(1).jump_wall_clock(300_000);
    world.isolate(0);
    let ahead = ["/locked/key", "/plain/key"].map(|key| world.write(1, key, "by the fast clock"));
    let behind = ["/locked/key", "/plain/key"].map(|key| world.write(0, key, "by the slow clock"));
    world.expect_equal(0..2);
    assert_eq!(world.get(0, "/locked?versions").elements("VersionId"), [ahead[0].clone(), behind[0].clone()]);
    assert_eq!(world.get(0, "/plain/key").text(), "by the fast clock");
    world.delete(0, "/plain/key").expect(204);
    world.write(0, "/plain/key", "afterwards");
    world.write(0, "/locked/key", "afterwards");
    world.expect_equal(0..2);
    assert_eq!(["/locked/key", "/plain/key"].map(|key| world.get(1, key).text()), ["afterwards"; 2]);
}

#[test]
fn a_lock_beats_a_removal_and_compliance_is_never_shortened() {
    let world = two_sites(1000);
    let [held, kept, removed] = ["held", "kept", "removed"]
        .map(|key| format!("/locked/{key}?versionId={}", world.write(0, &format!("/locked/{key}"), key)));
    world.send(0, hold(&format!("{removed}&legal-hold"), true)).expect(200);
    world.settle(0..2);
    world.isolate(0);
    world.send(1, hold(&format!("{held}&legal-hold"), true)).expect(200);
    world.send(1, retention(&format!("{kept}&retention"), "COMPLIANCE", 2095)).expect(200);
    world.send(1, tags(&format!("{removed}&tagging"), "v")).expect(200);
    world.wait(1000);
    world.delete(0, &held).expect(204);
    world.send(0, retention(&format!("{kept}&retention"), "COMPLIANCE", 2091)).expect(200);
    world.send(0, hold(&format!("{removed}&legal-hold"), false)).expect(200);
    world.delete(0, &removed).expect(204);
    world.expect_equal(0..2);
    assert_eq!(world.get(0, "/locked?versions").elements("Key"), ["held", "kept"]);
    assert!(world.get(0, &format!("{kept}&retention")).text().contains("2095"));
}

#[test]
fn a_site_that_is_away_stops_no_write_and_gets_what_its_queue_had_no_room_for() {
    let world = two_sites(5);
    world.write(0, "/plain/old", "deleted while the queue is full");
    world.settle(0..2);
    world.isolate(1);
    (0..30).for_each(|key| drop(world.write(0, &format!("/plain/{key}"), vec![1; 1000])));
    world.delete(0, "/plain/old").expect(204);
    world.wait(60_000);
    let [away] = &world.status(0).others[..] else { panic!("there is one other site") };
    assert!(
        away.away_seconds > Some(30) && away.behind_seconds >= 60 && away.comparison.is_some(),
        "{away:?}"
    );
    assert_eq!((away.behind_changes, away.behind_bytes), (5, 5000));
    // Reads do not wait for the unreachable site either.
    let before = world.simulation.now();
    world.get(0, "/plain/missing").expect(404);
    assert!(world.simulation.now().since(before).as_millis() < 100);
    world.expect_equal(0..2);
    assert_eq!(world.get(1, "/plain").elements("Key").len(), 30);
}

#[test]
fn a_bucket_is_not_removed_before_the_deletions_that_found_the_queue_full_have_arrived() {
    let world = two_sites(0);
    world.write(0, "/plain/key", "deleted");
    world.settle(0..2);
    world.isolate(1);
    world.delete(0, "/plain/key").expect(204);
    for wait_ms in [0, 60_000] {
        world.wait(wait_ms);
        let refusal = world.delete(0, "/plain").expect_error(409, "OperationAborted").text();
        assert!(refusal.contains("may have missed deletions"), "{refusal}");
    }
    world.expect_equal(0..2);
    world.delete(0, "/plain").expect(204);
    world.expect_equal(0..2);
    world.get(1, "/plain").expect(404);
}

#[test]
fn a_read_fetches_what_has_not_arrived() {
    let world = two_sites(1000);
    // After a long outage the queue backs off, so the writes are not delivered as soon as the network heals.
    world.isolate(0);
    let version = world.write(0, "/locked/key", "first");
    world.write(0, "/plain/key", "plain");
    world.wait(200_000);
    world.simulation.heal_all();
    while world.status(1).others[0].away_seconds.is_some() {
        world.wait(100);
    }
    assert_eq!(world.get(1, "/locked?versions").elements("Key"), [""; 0]);
    assert_eq!(world.get(1, &format!("/locked/key?versionId={version}")).expect(200).text(), "first");
    world.send(1, Request::new("HEAD", "/plain/key")).expect(200);
    world.get(1, "/plain/missing").expect(404);
}

#[test]
fn a_removed_user_stays_removed_and_other_changes_add_up() {
    let world = two_sites(1000);
    add_alice(&world, 0);
    world
        .identities(
            0,
            &json!({ "addUser": { "name": "bob", "secretKey": "secret-of-bob", "policies": ["readwrite"] } }),
        )
        .expect(200);
    world.settle(0..2);
    world.isolate(0);
    world.identities(0, &json!({ "removeUser": { "name": "alice" } })).expect(204);
    world.identities(0, &json!({ "enableUser": { "name": "bob", "isEnabled": false } })).expect(204);
    world.wait(5000);
    world
        .identities(
            1,
            &json!({ "addKey": { "user": "alice", "accessKey": "later-key", "secretKey": "later-secret" } }),
        )
        .expect(200);
    world.identities(1, &json!({ "addToGroup": { "group": "team", "users": ["alice", "bob"] } })).expect(204);
    world.expect_equal(0..2);
    for keys in [ALICE, ("later-key", "later-secret"), ("bob", "secret-of-bob")] {
        world.send_as(1, keys, Request::new("GET", "/")).expect(403);
    }
    let groups = world.identities(0, &json!({ "listGroups": {} })).text();
    assert!(groups.contains("bob") && !groups.contains("alice"), "{groups}");
}

#[test]
fn a_removed_bucket_goes_everywhere_unless_it_was_written_to() {
    let world = two_sites(1000);
    world.put(0, "/other", "").expect(200);
    ["/plain/old", "/other/old"].iter().for_each(|key| drop(world.write(0, key, "old")));
    world.settle(0..2);
    world.isolate(0);
    ["/plain/old", "/plain", "/other/old", "/other"]
        .iter()
        .for_each(|target| drop(world.delete(0, target).expect(204)));
    world.write(1, "/plain/new", "acknowledged");
    world.wait(30_000);
    world.expect_equal(0..2);
    assert_eq!(world.get(0, "/").elements("Name"), ["locked", "plain"]);
    assert_eq!(world.get(0, "/plain").elements("Key"), ["new"]);
}

#[test]
fn a_write_to_a_bucket_that_came_back_does_not_lose_to_an_earlier_deletion() {
    let world = two_sites(1000);
    world.node(1).jump_wall_clock(60_000);
    world.write(1, "/plain/key", "by the fast clock");
    world.settle(0..2);
    world.isolate(0);
    world.delete(0, "/plain/key").expect(204);
    let refusal = world.delete(0, "/plain");
    if refusal.status != 204 {
        world.wait(60_000);
        world.delete(0, "/plain").expect(204);
    }
    world.write(1, "/plain/other", "brings the bucket back");
    world.expect_equal(0..2);
    world.write(0, "/plain/key", "acknowledged");
    world.expect_equal(0..2);
    assert_eq!(world.get(1, "/plain/key").text(), "acknowledged");
    assert!(refusal.expect(503).text().contains("the clock of another site is ahead"));
}

#[test]
fn the_removal_of_a_bucket_waits_for_a_clock_that_is_a_second_ahead_but_not_for_a_wrong_date() {
    let world = two_sites(1000);
    world.isolate(0);
    for (key, ahead_ms) in [("/plain/wrong-date", 86_400_000), ("/plain/key", 1000)] {
        world.node(0).jump_wall_clock(ahead_ms);
        world.write(0, key, "ahead");
        world.node(0).jump_wall_clock(-ahead_ms);
        world.delete(0, key).expect(204);
    }
    let before = world.simulation.now();
    world.delete(0, "/plain").expect(204);
    assert!(world.simulation.now().since(before).as_millis() > 900);
}

fn expire(world: &World, bucket: &str, action: &str) {
    let rules = format!(
        "<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter/>{action}</Rule></LifecycleConfiguration>"
    );
    world.send(0, with_md5(Request::new("PUT", &format!("/{bucket}?lifecycle")).body(rules))).expect(200);
}

#[test]
fn a_site_that_is_cut_off_expires_nothing_that_the_other_has_saved() {
    let world = two_sites(1000);
    expire(
        &world,
        "locked",
        "<NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration>",
    );
    expire(&world, "plain", "<Expiration><Days>1</Days></Expiration>");
    let markers = ["restored", "deleted"].map(|key| {
        world.write(0, &format!("/locked/{key}"), key);
        world.delete(0, &format!("/locked/{key}")).header("x-amz-version-id").unwrap().to_owned()
    });
    world.write(0, "/plain/key", "kept");
    world.settle(0..2);
    world.isolate(0);
    world.delete(1, &format!("/locked/restored?versionId={}", markers[0])).expect(204);
    world.delete(1, "/plain?lifecycle").expect(204);
    world.wait(3 * DAY.as_millis() as u64);
    world.settle(0..2);
    world.wait(20_000);
    world.expect_equal(0..2);
    assert_eq!(["/locked/restored", "/plain/key"].map(|key| world.get(1, key).text()), ["restored", "kept"]);
    assert_eq!(world.get(0, "/locked?versions&prefix=deleted").elements("Size"), [""; 0]);
}

/// Both clocks are a year ahead for a while. Site 0 is cut off when they are corrected.
fn jump_and_isolate(world: &World) {
    const YEAR_MS: i64 = 365 * 86_400_000;
    world.settle(0..2);
    (0..2).for_each(|site| world.node(site).jump_wall_clock(YEAR_MS));
    world.wait(20_000);
    world.isolate(0);
    (0..2).for_each(|site| world.node(site).jump_wall_clock(-YEAR_MS));
}

#[test]
fn a_contact_that_is_dated_in_the_future_lets_nothing_expire() {
    let world = two_sites(1000);
    expire(&world, "plain", "<Expiration><Days>2</Days></Expiration>");
    world.write(0, "/plain/key", "kept");
    jump_and_isolate(&world);
    world.delete(1, "/plain?lifecycle").expect(204);
    world.wait(4 * DAY.as_millis() as u64);
    assert_eq!(world.get(0, "/plain/key").text(), "kept");
}

#[test]
fn a_comparison_that_is_dated_in_the_future_is_repeated() {
    let world = two_sites(1000);
    jump_and_isolate(&world);
    let is_ahead = || {
        let compared = world.status(0).others[0].compared_unix_ms.unwrap();
        compared > world.node(0).env(0).unix_millis()
    };
    assert!(is_ahead());
    world.settle(0..2);
    world.wait(10_000);
    assert!(!is_ahead());
}

#[test]
fn both_sites_expire_a_version_with_the_same_delete_marker() {
    let world = two_sites(1000);
    expire(&world, "locked", "<Expiration><Days>1</Days></Expiration>");
    world.write(0, "/locked/key", "old");
    world.wait(5 * DAY.as_millis() as u64 / 2);
    world.expect_equal(0..2);
    assert_eq!(world.get(1, "/locked?versions").elements("VersionId").len(), 2);
}

#[test]
fn a_bucket_that_is_created_again_has_nothing_of_the_former_settings() {
    let world = two_sites(1000);
    expire(&world, "plain", "<Expiration><Days>100</Days></Expiration>");
    world.settle(0..2);
    world.isolate(0);
    world.delete(0, "/plain").expect(204);
    world.put(0, "/plain", "").expect(200);
    world.write(1, "/plain/key", "acknowledged");
    world.expect_equal(0..2);
    world.get(0, "/plain?lifecycle").expect(404);
    assert_eq!(world.get(0, "/plain").elements("Key"), ["key"]);
}

#[test]
fn a_user_that_is_removed_as_soon_as_it_arrives_is_removed_everywhere() {
    let world = two_sites(1000);
    add_alice(&world, 0);
    while world.identities(1, &json!({ "removeUser": { "name": "alice" } })).status == 404 {
        world.wait(2);
    }
    world.expect_equal(0..2);
    world.send_as(0, ALICE, Request::new("GET", "/")).expect(403);
}

#[test]
fn conflicts_that_no_rule_can_decide_are_reported_and_allow_nothing() {
    let world = two_sites(1000);
    add_alice(&world, 0);
    let denial = json!({ "Version": "2012-10-17", "Statement": [{ "Effect": "Deny", "Action": "s3:*", "Resource": "*" }] }).to_string();
    let put_policy = json!({ "putPolicy": { "name": "nothing", "text": denial } });
    world.identities(0, &put_policy).expect(204);
    world.identities(0, &json!({ "addAccount": { "name": "tenant" } })).expect(200);
    world.settle(0..2);
    world.isolate(0);
    world
        .identities(
            0,
            &json!({ "attachPolicy": { "name": "nothing", "to": { "user": "alice" }, "isAttached": true } }),
        )
        .expect(204);
    world.identities(1, &json!({ "removePolicy": { "name": "nothing" } })).expect(204);
    let key = |account: &str| json!({ "addKey": { "account": account, "accessKey": "backup", "secretKey": format!("secret-of-{account}") } });
    world.identities(0, &key("default")).expect(200);
    world.wait(1000);
    world.identities(1, &key("tenant")).expect(200);
    world.simulation.heal_all();
    world.wait(30_000);
    let problems = world.status(0).others[0].problems.concat();
    assert!(problems.contains("alice") && problems.contains("key/backup"), "{problems}");
    assert_ne!(world.send_as(1, ALICE, Request::new("GET", "/plain")).status, 200);
    world.identities(1, &json!({ "removeKey": { "accessKey": "backup" } })).expect(204);
    world.identities(1, &put_policy).expect(204);
    world.expect_equal(0..2);
    world.send_as(1, ("backup", "secret-of-default"), Request::new("GET", "/plain")).expect(200);
}

#[test]
fn a_site_whose_url_for_the_other_leads_to_itself_says_so_and_loses_nothing() {
    let world = World::new(0, 2, 1000);
    world.put(0, "/plain", "").expect(200);
    let url = |site: usize| format!("http://{}:9000", world.node(site).ip());
    let new = NewSite {
        name: name_of(1),
        url: url(1),
        access_key: ACCESS_KEY.into(),
        secret_key: SECRET_KEY.into(),
    };
    // Site 0 is given a URL that leads site 1 back to itself, as `127.0.0.1` would.
    let added =
        world.change(0, &SiteRequest::Add { own: Some((name_of(0), url(1))), sites: vec![new] }).expect(409);
    let expected = format!("site1 cannot reach site0 at {}: another deployment answers at its URL", url(1));
    assert!(added.text().contains(&expected), "{}", added.text());
    assert!(world.status(0).own.is_none() && world.status(1).own.is_none());
    world.add(0, [1]).expect(204);
    let update = SiteRequest::Update { name: name_of(0), url: Some(url(1)), bytes_per_second_max: None };
    world.change(1, &update).expect(204);
    world.put(1, "/other", "").expect(200);
    world.write(1, "/other/key", "body");
    world.wait(120_000);
    let status = json!(world.status(1)).to_string();
    assert!(status.contains("another deployment answers at its URL"), "{status}");
    let update = SiteRequest::Update { name: name_of(0), url: Some(url(0)), bytes_per_second_max: None };
    world.change(1, &update).expect(204);
    world.expect_equal(0..2);
    world.get(1, "/plain").expect(200);
    assert_eq!(world.get(0, "/other").elements("Key"), ["key"]);
}

#[test]
fn a_site_corrects_its_own_url_at_the_others() {
    for level in [11, 12] {
        let world = World::at_level(0, 2, 1000, level);
        let url = |site: usize| format!("http://{}:9000", world.node(site).ip());
        let new = NewSite {
            name: name_of(1),
            url: url(1),
            access_key: ACCESS_KEY.into(),
            secret_key: SECRET_KEY.into(),
        };
        world.change(0, &SiteRequest::Add { own: Some((name_of(0), url(1))), sites: vec![new] }).expect(409);
        let update = |to: usize| SiteRequest::Update {
            name: name_of(0),
            url: Some(url(to)),
            bytes_per_second_max: None,
        };
        if level == 11 {
            let refused = world.change(0, &update(0)).expect(409).text();
            assert!(refused.contains(&format!("site update site0 --url {}` at each", url(0))), "{refused}");
            world.change(1, &update(0)).expect(204);
        } else {
            world.change(0, &update(0)).expect(204);
            let refused = world.change(0, &update(1)).expect(409).text();
            assert!(refused.contains("site1 keeps the former URL of site0: it cannot reach"), "{refused}");
            assert_eq!(world.status(0).own.unwrap().url, url(0));
        }
        assert_eq!(world.status(1).others[0].address.url, url(0));
        world.put(1, "/other", "").expect(200);
        world.write(1, "/other/key", "body");
        world.expect_equal(0..2);
    }
}

#[test]
fn a_write_that_loses_to_a_removal_goes_although_no_comparison_has_told_of_that() {
    let world = two_sites(0);
    world.node(0).jump_wall_clock(300_000);
    world.isolate(0);
    world.write(0, "/plain/key", "deleted");
    world.delete(0, "/plain/key").expect(204);
    world.settle(0..2);
    world.write(1, "/plain/key", "with an earlier stamp");
    world.expect_equal(0..2);
    world.get(1, "/plain/key").expect(404);
}

#[test]
fn adding_a_site_again_replaces_its_key() {
    let world = two_sites(1000);
    let key = |site: usize| {
        let records = world.fixtures[site].store.newer_identities(&Default::default()).unwrap();
        let access_key =
            |name: &&String| name.starts_with(&buckets_identity::access_key_record("buckets-site-"));
        records.keys().filter(access_key).cloned().collect::<Vec<_>>()
    };
    world.write(0, "/plain/before", "body");
    let former = key(0);
    world.add(0, [1]).expect(204);
    assert!(
        key(0).len() == 1 && key(0) != former && key(0) == key(1),
        "{former:?} {:?} {:?}",
        key(0),
        key(1)
    );
    world.write(1, "/plain/after", "body");
    world.expect_equal(0..2);
    assert_eq!(world.get(0, "/plain").elements("Key"), ["after", "before"]);
}

#[test]
fn a_site_that_has_left_unnoticed_gets_everything_again() {
    let world = two_sites(1000);
    world.write(0, "/plain/key", "body");
    world.settle(0..2);
    world.isolate(0);
    world.change(1, &SiteRequest::Remove { names: vec![name_of(1)] }).expect(204);
    ["/plain/key", "/plain", "/locked"].iter().for_each(|target| drop(world.delete(1, target).expect(204)));
    world.simulation.heal_all();
    world.wait(5000);
    world.add(0, [1]).expect(204);
    world.expect_equal(0..2);
    assert_eq!(world.get(1, "/plain").elements("Key"), ["key"]);
}

#[test]
fn removals_are_forgotten_only_after_all_sites_know_them() {
    let world = two_sites(0);
    world.write(0, "/plain/key", "deleted");
    add_alice(&world, 0);
    world.settle(0..2);
    world.isolate(0);
    world.delete(0, "/plain/key").expect(204);
    world.identities(0, &json!({ "removeUser": { "name": "alice" } })).expect(204);
    let remembered = || {
        let store = &world.fixtures[0].store;
        let entries = world
            .node(0)
            .run(0, |_| async { store.entries(&store.bucket("plain").await.unwrap(), "key").await });
        (
            entries.unwrap().len(),
            store.newer_identities(&Default::default()).unwrap().keys().any(|name| name.contains("alice")),
        )
    };
    world.wait(16 * DAY.as_millis() as u64);
    assert_eq!(remembered(), (1, true));
    world.expect_equal(0..2);
    world.get(1, "/plain/key").expect(404);
    world.send_as(1, ALICE, Request::new("GET", "/")).expect(403);
    world.wait(9 * DAY.as_millis() as u64);
    assert_eq!(remembered(), (0, false));
    world.expect_equal(0..2);
}

#[test]
fn what_a_lost_site_sent_to_one_reaches_all_and_its_key_ends_with_its_removal() {
    let world = World::joined(0, 3, 1000);
    world.put(0, "/photos", "").expect(200);
    world.settle(0..3);
    world.simulation.partition(&[world.node(0)], &[world.node(2)]);
    world.write(0, "/photos/last", "words");
    world.wait(2000);
    world.isolate(0);
    world.change(1, &SiteRequest::Remove { names: vec![name_of(0)] }).expect(204);
    world.write(0, "/photos/later", "not wanted");
    world.expect_equal(1..3);
    world.wait(60_000);
    assert_eq!(world.get(2, "/photos").elements("Key"), ["last"]);
    assert!(world.add(1, [0]).expect(409).text().contains("site remove"));
    world.change(0, &SiteRequest::Remove { names: vec![name_of(0)] }).expect(204);
    world.wait(5000);
    assert_eq!(world.status(0).own, None);
    assert!(
        !world.fixtures[0]
            .store
            .newer_identities(&Default::default())
            .unwrap()
            .keys()
            .any(|name| name.contains("site"))
    );
    assert_eq!(world.get(0, "/photos").elements("Key"), ["last", "later"]);
}

#[test]
fn a_copy_in_parts_keeps_the_limit_and_goes_on_after_crashes() {
    let mut world = two_sites(1000);
    world
        .change(0, &SiteRequest::Update { name: name_of(1), url: None, bytes_per_second_max: Some(500_000) })
        .expect(204);
    put_in_parts(&world, 0, "/locked/large");
    world.wait(8000);
    assert_eq!(world.get(1, "/locked").elements("Key"), [""; 0]);
    let gathered = |world: &World| {
        world.node(1).run(0, |_| world.fixtures[1].store.usage("locked")).unwrap().upload_bytes
    };
    while gathered(&world) == 0 {
        world.simulation.run_for(std::time::Duration::from_micros(200));
    }
    world.isolate(0);
    assert_eq!(world.get(1, "/locked?uploads").elements("UploadId"), [""; 0]);
    (0..2).for_each(|site| world.restart(site));
    let before = world.simulation.now();
    world.expect_equal(0..2);
    assert!(world.simulation.now().since(before).as_secs() < 8, "the first part was sent again");
    assert_eq!(gathered(&world), 0);
}

#[test]
fn an_object_with_the_key_of_its_writer_is_refused() {
    let world = two_sites(1000);
    let key = [7; 32];
    let request = Request::new("PUT", "/plain/key")
        .header("x-amz-server-side-encryption-customer-algorithm", "AES256")
        .header("x-amz-server-side-encryption-customer-key", &STANDARD.encode(key))
        .header("x-amz-server-side-encryption-customer-key-md5", &STANDARD.encode(Md5::digest(key)));
    assert!(
        world.send(0, request.body("secret")).expect(501).text().contains("Other sites have this bucket")
    );
}
