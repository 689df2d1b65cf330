//! Clients write at three sites, while links break, nodes crash, queues overflow and clocks are minutes apart.

use super::world::World;
use super::{LOCKED, hold, retention, tags};
use crate::client::Request;
use crate::fixture::VERSIONED;
use buckets_env::sim::{SimRng, sweep};
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};

const SITES: usize = 3;
const STEPS: usize = 150;
const RULES: &str = "<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter/><Expiration><Days>1</Days></Expiration>\
                     <NoncurrentVersionExpiration><NoncurrentDays>2</NoncurrentDays></NoncurrentVersionExpiration></Rule></LifecycleConfiguration>";

/// What clients were told.
#[derive(Default)]
struct Told {
    /// By their targets: the bodies of the versions in the bucket `locked`.
    written: BTreeMap<String, Vec<u8>>,
    removed: BTreeSet<String>,
    /// Their locks were changed, so a removal may not count.
    relocked: BTreeSet<String>,
    users: Vec<String>,
    removed_users: BTreeSet<String>,
}

fn body(rng: &mut SimRng) -> Vec<u8> {
    let mut body = vec![0; *rng.pick(&[0, 10, 10, 3000, 20_000, 300_000])];
    rng.fill(&mut body);
    body
}

fn change_object(world: &World, site: usize, rng: &mut SimRng, told: &mut Told) {
    let bucket = *rng.pick(&["locked", "locked", "plain", "changing", "expiring", "passing"]);
    let target = format!("/{bucket}/key{}", rng.below(3));
    let listed = world.get(site, &format!("/{bucket}?versions"));
    let versions: Vec<_> = listed.elements("Key").into_iter().zip(listed.elements("VersionId")).collect();
    let version = (!versions.is_empty())
        .then(|| rng.pick(&versions))
        .map(|(key, version)| format!("/{bucket}/{key}?versionId={version}"));
    match (rng.below(12), version) {
        (0, _) => drop(world.delete(site, &target)),
        (1 | 2, Some(version)) => {
            let request =
                Request::new("DELETE", &version).header("x-amz-bypass-governance-retention", "true");
            if world.send(site, request).status == 204 {
                told.removed.insert(version);
            }
        }
        (3, Some(version)) => {
            drop(world.send(site, tags(&format!("{version}&tagging"), &rng.below(100).to_string())))
        }
        (4, Some(version)) => {
            let request = match rng.one_in(2) {
                true => hold(&format!("{version}&legal-hold"), rng.one_in(2)),
                false => retention(
                    &format!("{version}&retention"),
                    rng.pick::<&str>(&["GOVERNANCE", "COMPLIANCE"]),
                    2090 + rng.below(9),
                ),
            };
            world.send(site, request);
            told.relocked.insert(version);
        }
        (5, _) if bucket == "plain" => {
            let size = listed
                .elements("Key")
                .iter()
                .zip(listed.elements("Size"))
                .find(|(key, _)| target.ends_with(*key))
                .map(|(_, size)| size);
            world.send(
                site,
                Request::new("PUT", &target)
                    .header("x-amz-write-offset-bytes", size.as_deref().unwrap_or("0"))
                    .body(body(rng)),
            );
        }
        (6, _) if bucket == "plain" => {
            let source = format!("/plain/key{}", rng.below(3));
            world.send(
                site,
                Request::new("PUT", &format!("{target}?renameObject")).header("x-amz-rename-source", &source),
            );
        }
        (7, _) => drop(world.send(
            site,
            Request::new("PUT", &target).header("x-amz-copy-source", &format!("/locked/key{}", rng.below(3))),
        )),
        (8, _) => drop(world.get(site, &target)),
        _ => {
            let (body, mut request) =
                (body(rng), Request::new("PUT", &target).header("x-amz-meta-by", &site.to_string()));
            if rng.one_in(4) {
                request = request.header("x-amz-server-side-encryption", "AES256");
            }
            let reply = world.send(site, request.body(body.clone()));
            assert!(reply.status == 200 || bucket == "passing", "a write has failed: {}", reply.text());
            if bucket == "locked" {
                told.written.insert(
                    format!("{target}?versionId={}", reply.header("x-amz-version-id").unwrap()),
                    body,
                );
            }
        }
    }
}

fn change_bucket(world: &World, site: usize, rng: &mut SimRng) {
    match rng.below(5) {
        0 => drop(world.put(
            site,
            "/changing?versioning",
            VERSIONED.replace("Enabled", rng.pick::<&str>(&["Enabled", "Suspended"])),
        )),
        1 => drop(world.send(
            site,
            tags(&format!("/{}?tagging", rng.pick(&["plain", "passing"])), &rng.below(100).to_string()),
        )),
        2 => drop(world.delete(site, "/plain?tagging")),
        3 => drop(world.put(site, "/passing", "")),
        _ => {
            (0..3).for_each(|key| drop(world.delete(site, &format!("/passing/key{key}"))));
            world.delete(site, "/passing");
        }
    }
}

fn change_user(world: &World, site: usize, rng: &mut SimRng, told: &mut Told) {
    let name = rng.pick(&told.users).clone();
    let request = match rng.below(8) {
        0 => {
            told.users.push(format!("user{}", told.users.len()));
            json!({ "addUser": { "name": told.users.last(), "secretKey": "secret-of-user", "policies": ["readwrite"] } })
        }
        1 => json!({ "removeUser": { "name": name } }),
        2 => json!({ "enableUser": { "name": name, "isEnabled": rng.one_in(2) } }),
        3 => json!({ "addKey": { "user": name } }),
        4 | 5 => json!({ "addToGroup": { "group": "team", "users": [name] } }),
        6 => json!({ "removeFromGroup": { "group": "team", "users": [name] } }),
        _ => json!({ "removeGroup": { "group": "team" } }),
    };
    let reply = world.identities(site, &request);
    assert!(matches!(reply.status, 200 | 204 | 404 | 409), "{request}: {}", reply.text());
    if reply.status < 300 && request.get("removeUser").is_some() {
        told.removed_users.insert(name);
    }
}

#[test]
fn sites_end_up_equal_and_lose_nothing_whatever_fails() {
    sweep(0..4, |seed| {
        let mut world = World::joined(seed, SITES, if seed % 2 == 0 { 5 } else { 1000 });
        let (mut rng, mut told) =
            (world.simulation.rng(), Told { users: vec!["user0".to_owned()], ..Told::default() });
        (1..SITES).for_each(|site| world.node(site).jump_wall_clock(rng.below(600_000) as i64 - 300_000));
        world.send(0, Request::new("PUT", "/locked").header(LOCKED, "true")).expect(200);
        ["/plain", "/changing", "/expiring"]
            .iter()
            .for_each(|bucket| drop(world.put(1, bucket, "").expect(200)));
        world.put(1, "/expiring?versioning", VERSIONED).expect(200);
        world.send(1, super::with_md5(Request::new("PUT", "/expiring?lifecycle").body(RULES))).expect(200);
        world
            .identities(2, &json!({ "addUser": { "name": "user0", "secretKey": "secret-of-user" } }))
            .expect(200);
        world.settle(0..SITES);
        for _ in 0..STEPS {
            let site = rng.below(SITES as u64) as usize;
            match rng.below(40) {
                0 => world.isolate(site),
                1 => world.simulation.cut(world.node(site), world.node((site + 1) % SITES)),
                2 | 3 => world.simulation.heal_all(),
                4 | 5 => world.restart(site),
                6..10 => change_bucket(&world, site, &mut rng),
                10..16 => change_user(&world, site, &mut rng, &mut told),
                _ => change_object(&world, site, &mut rng, &mut told),
            }
            world.wait(*rng.pick(&[0, 0, 1, 25, 25, 300, 3000]));
        }
        // Whoever has joined it while it was removed is refused until it is back.
        world.simulation.heal_all();
        world.wait(40_000);
        world.identities(0, &json!({ "addToGroup": { "group": "team", "users": [] } }));
        world.settle(0..SITES);
        // The rules would go on while the sites are read.
        world.delete(0, "/expiring?lifecycle").expect(204);
        world.expect_equal(0..SITES);
        for (version, body) in &told.written {
            let reply = world.get(2, version);
            match told.removed.contains(version) {
                true => assert!(reply.status == 404 || told.relocked.contains(version), "{version} is back"),
                false => assert!(reply.status == 200 && reply.body == *body, "{version} is lost"),
            }
        }
        for user in &told.removed_users {
            world
                .send_as(1, (user, "secret-of-user"), Request::new("GET", "/"))
                .expect_error(403, "InvalidAccessKeyId");
        }
    });
}
