//! Tests that later changes of a lock reach the replica, and weaken the replica's lock only as far as both
//! sides permit.

use super::RULES;
use super::both_ways::{errors, one_way, settle, with_targets};
use crate::client::Request;
use crate::sites::world::World;
use buckets_env::sim::sweep;
use serde_json::json;

const LOCKED: &str =
    "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled></ObjectLockConfiguration>";
const GOVERNANCE: &str = "GOVERNANCE";
const COMPLIANCE: &str = "COMPLIANCE";

/// A retention mode and the year in which the retention ends, or `None` for no retention.
type Retention = Option<(&'static str, u64)>;

fn enable_locks(world: World) -> World {
    for side in 0..2 {
        world.put(side, "/bucket?object-lock", LOCKED).expect(200);
    }
    world
}

/// Returns one-way replication between buckets with object lock, as a user who may do everything except
/// `action`.
fn without(seed: u64, action: &str) -> World {
    enable_locks(one_way(seed, &json!([{ "Effect": "Allow", "NotAction": action, "Resource": "*" }])))
}

/// Writes a version at side 0, and returns its path at both sides.
fn copied(world: &World, key: &str) -> [String; 2] {
    let key = format!("/bucket/{key}");
    world.put(0, &key, "x").expect(200);
    settle(world);
    [0, 1]
        .map(|side| format!("{key}?versionId={}", world.get(side, &key).header("x-amz-version-id").unwrap()))
}

fn retain(world: &World, side: usize, path: &str, retention: Retention) {
    let inner = retention.map(|(mode, year)| {
        format!("<Mode>{mode}</Mode><RetainUntilDate>{year}-01-01T00:00:00Z</RetainUntilDate>")
    });
    let put =
        Request::new("PUT", &format!("{path}&retention")).header("x-amz-bypass-governance-retention", "true");
    world.send(side, put.body(format!("<Retention>{}</Retention>", inner.unwrap_or_default()))).expect(200);
}

fn hold(world: &World, side: usize, path: &str, is_held: bool) {
    let status = if is_held { "ON" } else { "OFF" };
    world
        .put(side, &format!("{path}&legal-hold"), format!("<LegalHold><Status>{status}</Status></LegalHold>"))
        .expect(200);
}

/// The retention, and whether there is a legal hold.
fn lock(world: &World, side: usize, path: &str) -> (Retention, bool) {
    let found = world.get(side, path).expect(200);
    let mode = [GOVERNANCE, COMPLIANCE]
        .into_iter()
        .find(|mode| found.header("x-amz-object-lock-mode") == Some(*mode));
    let year = found.header("x-amz-object-lock-retain-until-date").map(|date| date[..4].parse().unwrap());
    (mode.zip(year), found.header("x-amz-object-lock-legal-hold") == Some("ON"))
}

/// Each side has a replication rule, so every replicated change could be sent back to its origin.
#[test]
fn each_copy_ends_with_the_lock_of_its_version_whatever_fails() {
    sweep(0..4, |seed| {
        let mut world = enable_locks(with_targets(seed));
        for side in 0..2 {
            world.put(side, "/bucket?replication", RULES).expect(200);
        }
        let versions = ["a", "a", "b"].map(|key| copied(&world, key));
        let mut expected: [(Retention, bool); 3] = Default::default();
        let mut rng = world.simulation.rng();
        for _ in 0..60 {
            let pause_ms_max = *rng.pick(&[10, 100, 1000]);
            world.wait(rng.below(pause_ms_max));
            let at = *rng.pick(&[0, 1, 2]);
            let path = &versions[at][0];
            let (retention, is_held) = &mut expected[at];
            match rng.below(12) {
                0 => world.restart(*rng.pick(&[0, 1])),
                1 => world.isolate(0),
                2 | 3 => world.simulation.heal_all(),
                4..8 => {
                    *is_held = !*is_held;
                    hold(&world, 0, path, *is_held);
                }
                choice => {
                    *retention = (choice > 8).then(|| (GOVERNANCE, 2090 + rng.below(9)));
                    retain(&world, 0, path, *retention);
                }
            }
        }
        settle(&world);
        for (paths, expected) in versions.iter().zip(expected) {
            assert_eq!([0, 1].map(|side| lock(&world, side, &paths[side])), [expected; 2], "seed {seed}");
        }
    });
}

#[test]
fn a_target_that_permits_no_bypass_keeps_the_longest_retention() {
    let world = without(0, "s3:BypassGovernanceRetention");
    let [original, copy] = copied(&world, "key");
    for (wanted, expected, failures) in [
        (Some((GOVERNANCE, 2092)), (GOVERNANCE, 2092), 0),
        (Some((GOVERNANCE, 2090)), (GOVERNANCE, 2092), 1),
        (None, (GOVERNANCE, 2092), 2),
        (Some((GOVERNANCE, 2093)), (GOVERNANCE, 2093), 2),
        (Some((COMPLIANCE, 2094)), (GOVERNANCE, 2094), 3),
        (Some((COMPLIANCE, 2095)), (GOVERNANCE, 2095), 4),
    ] {
        retain(&world, 0, &original, wanted);
        settle(&world);
        assert_eq!((lock(&world, 1, &copy).0, errors(&world)[1]), (Some(expected), failures), "{wanted:?}");
    }
}

#[test]
fn the_lock_that_a_copy_has_by_itself_stays_and_does_not_reach_the_original() {
    let world = without(0, "s3:DeleteBucket");
    world.put(1, "/bucket?replication", RULES).expect(200);
    let [original, copy] = copied(&world, "key");
    retain(&world, 1, &copy, Some((GOVERNANCE, 2099)));
    hold(&world, 1, &copy, true);
    settle(&world);
    assert_eq!(lock(&world, 0, &original), (None, false));
    hold(&world, 0, &original, false);
    for year in [2090, 2091] {
        retain(&world, 0, &original, Some((GOVERNANCE, year)));
    }
    settle(&world);
    assert_eq!(lock(&world, 1, &copy), (Some((GOVERNANCE, 2099)), true));
    assert_eq!(errors(&world), [0, 0]);
}

#[test]
fn a_denied_lock_is_an_error_and_gives_way_to_the_next_version() {
    let world = without(0, "s3:PutObjectLegalHold");
    let [original, _] = copied(&world, "key");
    hold(&world, 0, &original, true);
    world.wait(5000);
    assert_eq!(errors(&world), [1, 1]);
    world.put(0, "/bucket/key", "next").expect(200);
    world.wait(60_000);
    assert_eq!(world.get(1, "/bucket/key").text(), "next");
}

#[test]
fn denied_tags_give_way_to_the_extension_of_a_lock() {
    let world = without(0, "s3:PutObject*Tagging");
    let [original, copy] = copied(&world, "key");
    let tags = "<Tagging><TagSet><Tag><Key>state</Key><Value>checked</Value></Tag></TagSet></Tagging>";
    world.put(0, "/bucket/key?tagging", tags).expect(200);
    retain(&world, 0, &original, Some((GOVERNANCE, 2092)));
    world.wait(60_000);
    assert_eq!((lock(&world, 1, &copy).0, errors(&world)[1]), (Some((GOVERNANCE, 2092)), 1));
}

#[test]
fn a_change_of_a_lock_is_in_no_change_feed() {
    let world = without(0, "s3:DeleteBucket");
    let feed = "<NotificationConfiguration><EventBridgeConfiguration/></NotificationConfiguration>";
    world.put(0, "/bucket?notification", feed).expect(200);
    let [original, copy] = copied(&world, "key");
    hold(&world, 0, &original, true);
    settle(&world);
    assert!(lock(&world, 1, &copy).1);
    let changes = world.get(0, "/bucket?changes").expect(200).text();
    assert!(changes.contains("ObjectCreated") && !changes.contains("Replication"), "{changes}");
}
