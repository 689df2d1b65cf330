//! Tests that changes to permissions reach another site before the objects that were written after those
//! changes.

use super::world::{World, name_of};
use super::{ALICE, add_alice, two_sites, with_md5};
use crate::access::{identities, user};
use crate::client::Request;
use crate::fixture::with_bucket;
use buckets_admin_api::SiteRequest;
use buckets_engine::api::IdentityChange;
use buckets_identity::sites::denial_record;
use serde_json::{Value, json};

/// How an object reaches the other site.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Way {
    Push,
    Comparison,
    Fetch,
}

const WAYS: [Way; 3] = [Way::Push, Way::Comparison, Way::Fetch];

fn sites_for(way: Way) -> World {
    let world = World::joined(way as u64, 2, if way == Way::Push { 1000 } else { 0 });
    world.send(0, Request::new("PUT", "/plain").header("x-amz-object-ownership", "ObjectWriter")).expect(200);
    world.delete(0, "/plain?publicAccessBlock").expect(204);
    world.write(0, "/plain/old", "old");
    world
}

fn policy(effect: &str) -> String {
    json!({ "Version": "2012-10-17", "Statement": [{ "Effect": effect, "Action": "s3:*", "Resource": "*" }] })
        .to_string()
}

fn make_public(world: &World) {
    let statement = json!({ "Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::plain/*" });
    world
        .put(0, "/plain?policy", json!({ "Version": "2012-10-17", "Statement": [statement] }).to_string())
        .expect(204);
}

fn change(world: &World, request: &Value) {
    let reply = world.identities(0, request);
    assert!(reply.status < 300, "{request}: {}", reply.text());
}

/// Returns the status of an unsigned GET at site 1.
fn unsigned(world: &World, target: &str) -> u16 {
    world.simulation.node("client").run(0, |_| async {
        let mut client = world.fixtures[1].client().await;
        client.write(format!("GET {target} HTTP/1.1\r\nhost: server:9000\r\n\r\n")).await;
        client.reply("GET").await.status
    })
}

fn has_arrived(world: &World, key: &str) -> bool {
    world.get(1, "/plain").elements("Key").iter().any(|listed| listed == key)
}

fn wait_for(world: &World, key: &str) {
    let arrives = (0..1000).any(|_| {
        world.wait(10);
        has_arrived(world, key)
    });
    assert!(arrives, "{key} does not arrive");
}

/// Revokes a permission at site 0, and then writes `key` there. Site 1 must refuse even the first read of
/// that key.
fn check(world: &World, way: Way, key: &str, read: impl Fn(&str) -> u16, revoke: impl Fn()) {
    world.settle(0..2);
    assert_eq!(read("/plain/old"), 200, "{key}, {way:?}");
    revoke();
    let target = format!("/plain/{key}");
    world.write(0, &target, "private");
    if way != Way::Fetch {
        wait_for(world, key);
    }
    assert_eq!(read(&target), 403, "{key}, {way:?}");
}

#[test]
fn a_bucket_is_private_before_its_next_object_arrives() {
    for way in WAYS {
        let world = &sites_for(way);
        let read = |target: &str| unsigned(world, target);
        if way != Way::Fetch {
            let acl = |name| {
                drop(world.send(0, Request::new("PUT", "/plain?acl").header("x-amz-acl", name)).expect(200))
            };
            acl("public-read");
            check(world, way, "acl", |_| read("/plain"), || acl("private"));
        }
        make_public(world);
        check(world, way, "policy", read, || drop(world.delete(0, "/plain?policy").expect(204)));
        make_public(world);
        let block = "<PublicAccessBlockConfiguration><RestrictPublicBuckets>true</RestrictPublicBuckets></PublicAccessBlockConfiguration>";
        let block = with_md5(Request::new("PUT", "/plain?publicAccessBlock").body(block));
        check(world, way, "block", read, || drop(world.send(0, block.clone()).expect(200)));
    }
}

#[test]
fn a_user_loses_a_permission_before_the_next_object_arrives() {
    let revocations = [
        ("disabled", json!({ "enableUser": { "name": "disabled", "isEnabled": false } })),
        ("removed", json!({ "removeUser": { "name": "removed" } })),
        ("keyless", json!({ "removeKey": { "accessKey": "keyless" } })),
        (
            "group",
            json!({ "attachPolicy": { "name": "group", "to": { "group": "group" }, "isAttached": false } }),
        ),
        ("policy", json!({ "putPolicy": { "name": "policy", "text": policy("Deny") } })),
    ];
    for way in WAYS {
        let world = &sites_for(way);
        for (name, revocation) in &revocations {
            change(world, &json!({ "putPolicy": { "name": name, "text": policy("Allow") } }));
            change(world, &json!({ "addUser": { "name": name, "secretKey": ALICE.1, "policies": [] } }));
            change(world, &json!({ "addToGroup": { "group": name, "users": [name] } }));
            change(
                world,
                &json!({ "attachPolicy": { "name": name, "to": { "group": name }, "isAttached": true } }),
            );
            let read = |target: &str| world.send_as(1, (name, ALICE.1), Request::new("GET", target)).status;
            check(world, way, name, read, || change(world, revocation));
        }
        world.expect_equal(0..2);
    }
}

#[test]
fn a_site_that_cannot_pull_gets_identities_and_waits_for_access_settings() {
    let world = &sites_for(Way::Push);
    let point_at = |site: usize| {
        let url = Some(format!("http://{}:9000", world.node(site).ip()));
        world.change(1, &SiteRequest::Update { name: name_of(0), url, bytes_per_second_max: None });
    };
    add_alice(world, 0);
    make_public(world);
    let read = |target: &str| world.send_as(1, ALICE, Request::new("GET", target)).status;
    check(world, Way::Push, "first", read, || {
        point_at(1);
        // Lifecycle rules do not affect access, so objects need not wait for this setting.
        super::expire(world, "plain", "<Expiration><Days>100</Days></Expiration>");
        change(world, &json!({ "removeUser": { "name": "alice" } }));
    });
    world.delete(0, "/plain?policy").expect(204);
    world.write(0, "/plain/second", "private");
    world.wait(30_000);
    assert!(!has_arrived(world, "second"));
    let problems = world.status(0).others[0].problems.concat();
    assert!(problems.contains("access settings of the bucket plain"), "{problems}");
    point_at(0);
    world.expect_equal(0..2);
}

fn iam(world: &World, site: usize, action: &str, parameters: &[(&str, &str)]) {
    let query = async { world.fixtures[site].client().await.query("iam", action, parameters).await };
    world.simulation.node("client").run(0, |_| query).expect(200);
}

#[test]
fn an_identity_whose_change_is_refused_is_denied_and_delays_no_object() {
    for (kind, holder) in [("User", ("UserName", "alice")), ("Group", ("GroupName", "team"))] {
        let mut world = two_sites(1000);
        add_alice(&world, 0);
        change(&world, &json!({ "addToGroup": { "group": "team", "users": ["alice"] } }));
        world.settle(0..2);
        world.isolate(0);
        // Each site adds a long policy, and the merged record would be too large to hold both policies.
        for (site, effect) in [(0, "Deny"), (1, "Allow")] {
            let text = policy(effect).replacen(',', &format!(",{}", "\n".repeat(17_000)), 1);
            iam(
                &world,
                site,
                &format!("Put{kind}Policy"),
                &[holder, ("PolicyName", effect), ("PolicyDocument", &text)],
            );
        }
        world.simulation.heal_all();
        world.write(0, "/plain/key", "private");
        wait_for(&world, "key");
        world.send_as(1, ALICE, Request::new("GET", "/plain/key")).expect(403);
        assert!(world.status(1).others[0].problems.concat().contains(&format!("{} is denied", holder.1)));
        world.restart(1);
        world.send_as(1, ALICE, Request::new("GET", "/plain/key")).expect(403);
        iam(&world, 0, &format!("Delete{kind}Policy"), &[holder, ("PolicyName", "Deny")]);
        world.expect_equal(0..2);
        for site in 0..2 {
            world.send_as(site, ALICE, Request::new("GET", "/plain/key")).expect(200);
        }
    }
}

#[test]
fn a_change_without_room_for_its_stamps_denies_a_user_until_it_is_undone() {
    let world = &two_sites(1000);
    add_alice(world, 0);
    world.settle(0..2);
    // Pads the record of Alice's per-field timestamps almost to its size limit, as hundreds of groups and
    // policies with long names would.
    for site in 0..2 {
        let store = &world.fixtures[site].store;
        world.node(site).run(0, |_| async {
            let name = "site-item/user/000000000000/alice";
            let present = store.newer_identities(&Default::default()).unwrap().get(name).cloned().unwrap();
            let (head, known) = present.split_at(16);
            let mut known: Value = serde_json::from_slice(known).unwrap();
            known["fields"]["x".repeat((64 << 10) - present.len() - 20)] = json!([1, 0]);
            let next = [head, known.to_string().as_bytes()].concat();
            let change = IdentityChange {
                name: name.to_owned(),
                present: Some(present),
                next: Some(next.into()),
                needs_no_buckets_of: None,
            };
            store.change_identities(vec![change]).await.unwrap();
        });
    }
    let enable = |is_enabled: bool| {
        change(world, &json!({ "enableUser": { "name": "alice", "isEnabled": is_enabled } }))
    };
    enable(false);
    world.write(0, "/plain/key", "private");
    wait_for(world, "key");
    world.wait(5000);
    world.send_as(1, ALICE, Request::new("GET", "/plain/key")).expect(403);
    assert!(world.status(1).others[0].problems.concat().contains("alice is denied"));
    enable(true);
    world.wait(5000);
    world.send_as(1, ALICE, Request::new("GET", "/plain/key")).expect(200);
}

#[test]
fn a_denial_stops_everybody_who_depends_on_its_record_but_not_root() {
    with_bucket(|fixture, mut root| async move {
        let mut alice = user(&fixture, "alice", &["readwrite"]).await;
        identities(&fixture, json!({ "addToGroup": { "group": "team", "users": ["alice"] } })).await;
        for name in
            ["key/alice", "group/000000000000/team", "policy/000000000000/readwrite", "account/000000000000"]
        {
            for (present, next, status) in [(None, Some("{}".into()), 403), (Some("{}".into()), None, 200)] {
                let change =
                    IdentityChange { name: denial_record(name), present, next, needs_no_buckets_of: None };
                fixture.store.change_identities(vec![change]).await.unwrap();
                assert_eq!(alice.get("/bucket").await.status, status, "{name}");
                root.get("/bucket").await.expect(200);
            }
        }
    });
}

#[test]
fn an_owner_at_another_site_does_not_undo_the_disabling_of_a_key() {
    const JOB: (&str, &str) = ("job", "secret-of-job");
    let enable = |is_enabled| json!({ "enableKey": { "accessKey": JOB.0, "isEnabled": is_enabled } });
    // What the owner does before the sites are cut off from each other, and after the administrator's disabling.
    let cases: [(&[&str], &[&str]); 3] =
        [(&[], &["Inactive"]), (&[], &["Inactive", "Active"]), (&["Inactive"], &["Active"])];
    for (before, after) in cases {
        let world = &two_sites(1000);
        let set_status = |site: usize, status: &str| {
            let reply = world.simulation.node("client").run(0, |_| async {
                let mut owner = world.fixtures[site].client_of(ALICE.0, ALICE.1).await;
                let parameters = [("AccessKeyId", JOB.0), ("Status", status), ("SelfService", "true")];
                owner.query("iam", "UpdateAccessKey", &parameters).await
            });
            world.wait(5000);
            reply.status
        };
        let status_of_job = |site| world.send_as(site, JOB, Request::new("GET", "/plain")).status;
        add_alice(world, 0);
        change(world, &json!({ "addKey": { "user": ALICE.0, "accessKey": JOB.0, "secretKey": JOB.1 } }));
        for status in before {
            assert_eq!(set_status(0, status), 200);
        }
        world.settle(0..2);

        world.isolate(1);
        change(world, &enable(false));
        world.wait(5000);
        for status in after {
            assert_eq!(set_status(1, status), 200);
        }
        world.settle(0..2);
        for site in 0..2 {
            assert_eq!(set_status(site, "Active"), 403, "site {site}: {before:?}, {after:?}");
            assert_eq!(status_of_job(site), 403, "site {site}: {before:?}, {after:?}");
        }

        change(world, &enable(true));
        world.settle(0..2);
        assert_eq!([0, 1].map(status_of_job), [200, 200], "{before:?}, {after:?}");
    }
}
