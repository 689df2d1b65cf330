//! Tests two deployments that replicate a bucket to each other.

use super::RULES;
use crate::access::policy_of;
use crate::client::Request;
use crate::fixture::{ACCESS_KEY, SECRET_KEY, VERSIONED};
use crate::sites::world::World;
use buckets_admin_api::{REPLICATION_TARGETS_PATH, RemoteKeys, RemoteLocation, ReplicationTargetChange};
use buckets_env::sim::sweep;
use serde_json::{Value, json};

/// Returns two deployments. Each has the other's bucket as a replication target, but no replication rule yet.
pub(super) fn with_targets(seed: u64) -> World {
    add_buckets_and_targets(World::new(seed, 2, 10_000))
}

pub(super) fn add_buckets_and_targets(world: World) -> World {
    for side in 0..2 {
        world.put(side, "/bucket", "").expect(200);
        world.put(side, "/bucket?versioning", VERSIONED).expect(200);
    }
    for side in 0..2 {
        add_target(&world, side, (ACCESS_KEY, SECRET_KEY));
    }
    world
}

/// Adds the other side's bucket as the target `backup` of `side`, to be accessed with these keys.
fn add_target(world: &World, side: usize, keys: (&str, &str)) {
    add_target_at(world, side, 1 - side, keys);
}

fn add_target_at(world: &World, side: usize, target_side: usize, (access_key, secret_key): (&str, &str)) {
    let endpoint = Some(format!("http://{}:9000", world.node(target_side).ip()));
    let add = ReplicationTargetChange::Add {
        name: "backup".to_owned(),
        location: RemoteLocation { endpoint, bucket: "bucket".to_owned(), ..RemoteLocation::default() },
        keys: RemoteKeys::AccessKey { access_key: access_key.into(), secret_key: secret_key.into() },
        allows_permanent_deletes: true,
    };
    let added = world.send(side, Request::new("POST", REPLICATION_TARGETS_PATH).body(json!(add).to_string()));
    assert!(added.status < 300, "{}", added.text());
}

/// Returns two deployments in which side 0 replicates to side 1, as a user whose policy has these statements.
pub(super) fn one_way(seed: u64, statements: &Value) -> World {
    let world = with_targets(seed);
    permit(&world, statements);
    let add =
        json!({ "addUser": { "name": "copier", "secretKey": "secret-of-user", "policies": ["copier"] } });
    assert!(world.identities(1, &add).status < 300);
    add_target(&world, 0, ("copier", "secret-of-user"));
    world.put(0, "/bucket?replication", RULES).expect(200);
    world
}

/// Replaces the policy of the user of [`one_way`].
pub(super) fn permit(world: &World, statements: &Value) {
    let put = json!({ "putPolicy": { "name": "copier", "text": policy_of(statements) } });
    assert!(world.identities(1, &put).status < 300);
}

/// Returns the error counts that `mc replicate status` shows for side 0: in the last minute, and in total.
pub(super) fn errors(world: &World) -> [u64; 2] {
    let status: Value =
        serde_json::from_slice(&world.get(0, "/bucket?replication-metrics").expect(200).body).unwrap();
    ["lastMinute", "totals"].map(|period| status["failed"][period]["count"].as_u64().unwrap())
}

#[test]
fn a_bucket_cannot_replicate_to_itself() {
    sweep(0..1, |seed| {
        let world = World::new(seed, 2, 10_000);
        for bucket in ["/bucket", "/other"] {
            world.put(0, bucket, "").expect(200);
            world.put(0, &format!("{bucket}?versioning"), VERSIONED).expect(200);
        }
        add_target_at(&world, 0, 0, (ACCESS_KEY, SECRET_KEY));
        let refused = world.put(0, "/bucket?replication", RULES).expect(400);
        assert!(refused.text().contains("cannot replicate to itself"), "{}", refused.text());
        // Another bucket of the deployment may have the same target.
        world.put(0, "/other?replication", RULES).expect(200);
        world.put(0, "/other/key", "x").expect(200);
        world.wait(8000);
        assert_eq!(world.get(0, "/bucket?versions").expect(200).elements("Key"), ["key"]);
    });
}

fn two_deployments(seed: u64) -> World {
    let world = with_targets(seed);
    for side in 0..2 {
        world.put(side, "/bucket?replication", RULES).expect(200);
    }
    world
}

/// Writes a key, and records the writing side in its metadata. If `body` is `None`, deletes the key instead.
fn change(world: &World, side: usize, key: &str, body: Option<&str>) {
    let target = format!("/bucket/{key}");
    match body {
        Some(body) => {
            let put = Request::new("PUT", &target).header("x-amz-meta-by", &side.to_string());
            world.send(side, put.body(body)).expect(200)
        }
        None => world.delete(side, &target).expect(204),
    };
}

/// Returns the writing side and the body of a key's current object, or `None` if there is no such object.
fn current(world: &World, side: usize, key: &str) -> Option<(usize, String)> {
    let reply = world.get(side, &format!("/bucket/{key}"));
    assert!(matches!(reply.status, 200 | 404), "{}", reply.text());
    Some((reply.header("x-amz-meta-by")?.parse().unwrap(), reply.text()))
}

/// Heals the network, and waits until no change is queued on either side.
pub(super) fn settle(world: &World) {
    world.simulation.heal_all();
    let waits = |side: usize| {
        let status = world.node(side).run(0, |_| world.fixtures[side].store.status()).unwrap();
        status.own.events.values().any(|waiting| waiting.count > 0)
    };
    for _ in 0..1000 {
        world.wait(1000);
        if !waits(0) && !waits(1) {
            return;
        }
    }
    panic!("changes still wait");
}

/// The conflicting changes are only milliseconds apart.
#[test]
fn the_later_of_two_changes_stays_on_both_sides() {
    let histories: [&[(usize, Option<&str>)]; 7] = [
        &[(0, Some("a")), (1, Some("b"))],
        &[(1, Some("b")), (0, Some("a"))],
        &[(0, Some("a")), (1, None)],
        &[(1, None), (0, Some("a"))],
        &[(0, None), (1, Some("b")), (0, None)],
        // The replica of the delete marker is created later than the write that follows the deletion, but the
        // write must still win.
        &[(0, None), (0, Some("a"))],
        &[(0, Some("a")), (1, Some("b")), (0, Some("c")), (1, None), (1, Some("d"))],
    ];
    let world = two_deployments(0);
    for key in 0..histories.len() {
        change(&world, key % 2, &key.to_string(), Some("first"));
    }
    settle(&world);
    world.isolate(0);
    for (key, history) in histories.iter().enumerate() {
        for (side, body) in *history {
            world.wait(2);
            change(&world, *side, &key.to_string(), *body);
        }
    }
    settle(&world);
    for (key, history) in histories.iter().enumerate() {
        let last = history.last().and_then(|(side, body)| Some((*side, (*body)?.to_owned())));
        assert_eq!(
            [0, 1].map(|side| current(&world, side, &key.to_string())),
            [last.clone(), last],
            "{history:?}"
        );
    }
}

/// Clients write while replicas are in flight, and often write the same content.
#[test]
fn both_sides_end_with_the_last_of_random_changes() {
    sweep(0..3, |seed| {
        let world = two_deployments(seed);
        let mut rng = world.simulation.rng();
        let mut expected = Vec::new();
        for key in 0..25 {
            let mut last = None;
            for _ in 0..5 {
                let side = *rng.pick(&[0, 1]);
                let body = *rng.pick(&[Some("x"), Some("x"), Some("y"), None]);
                world.wait(2 + rng.below(50));
                change(&world, side, &key.to_string(), body);
                last = body.map(|body| (side, body.to_owned()));
            }
            expected.push(last);
        }
        settle(&world);
        for (key, last) in expected.into_iter().enumerate() {
            let found = [0, 1].map(|side| current(&world, side, &key.to_string()));
            assert_eq!(found, [last.clone(), last], "seed {seed}, key {key}");
        }
    });
}

/// A late replica must be refused even if the ETag is the same as when the sender checked, or if the key is
/// absent again.
#[test]
fn a_copy_covers_nothing_that_its_sender_has_not_seen() {
    let world = two_deployments(0);
    world.isolate(0);
    let replica = |method| Request::new(method, "/bucket/key").header("x-amz-replication-status", "REPLICA");
    // Builds the conditional request that a sender would make after a HEAD of the key.
    let conditional = |method| {
        let seen = world.send(0, replica("HEAD"));
        let newest = seen.header("x-amz-version-id").unwrap_or("none");
        let request = replica(method).header("x-buckets-if-newest", newest);
        match seen.header("etag") {
            Some(etag) => request.header("if-match", etag),
            None => request.header("if-none-match", "*"),
        }
    };
    let late = conditional("PUT");
    change(&world, 0, "key", None);
    world.send(0, late).expect(412);
    world.send(0, conditional("PUT").body("x")).expect(200);
    for (method, status) in [("PUT", 200), ("DELETE", 204)] {
        change(&world, 0, "key", Some("x"));
        let late = conditional(method);
        change(&world, 0, "key", Some("x"));
        world.send(0, late).expect(412);
        world.send(0, conditional(method)).expect(status);
    }
    // Only replication requests get `x-buckets-written`, the time of the write. The header must not reveal
    // the bucket's id.
    change(&world, 0, "key", Some("x"));
    let id = world.node(0).run(0, |_| async { world.fixtures[0].store.bucket("bucket").await.unwrap().id });
    assert!(!world.send(0, replica("HEAD")).header("x-buckets-written").unwrap().contains(&id.to_string()));
    assert_eq!(world.get(0, "/bucket/key").header("x-buckets-written"), None);
}
