//! Tests the admin endpoints that `bucketsctl backup` uses, between two deployments whose nodes are killed
//! during requests.

use super::deployment::{Deployment, S3_PORT};
use super::setup::{BODY_SIZES, Setup};
use crate::client::{Client, Reply, Request};
use crate::fixture::{ACCESS_KEY, SECRET_KEY, VERSIONED};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use buckets_admin_api::backup::{self as api, BucketPage, RestoredVersion};
use buckets_engine::object::backup::{BackupVersion, VersionPage};
use buckets_env::sim::{SimRng, Simulation, sweep};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

const NODES: usize = 3;

struct Cluster<'a> {
    simulation: &'a Simulation,
    deployment: Deployment,
    random: SimRng,
    /// The query parameters that identify the cluster's bucket.
    bucket: String,
}

impl Cluster<'_> {
    fn with_bucket(simulation: &Simulation, number: usize, is_versioned: bool) -> Cluster<'_> {
        let level = buckets_ring::topology::LEVEL_NEWEST.into();
        let setup =
            Setup { nodes: NODES, disks: 1, partitions: 2, level, queue: 100, day: 600, ..Setup::default() };
        let deployment = Deployment::found(simulation, &setup, number);
        let mut cluster = Cluster { simulation, deployment, random: simulation.rng(), bucket: String::new() };
        cluster.send(&Request::new("PUT", "/photos"), false);
        if is_versioned {
            cluster.send(&Request::new("PUT", "/photos?versioning").body(VERSIONED), false);
        }
        let page: BucketPage = serde_json::from_slice(&cluster.get(api::BUCKETS_PATH, false).body).unwrap();
        cluster.bucket = format!("bucket=photos&bucketId={}", page.buckets[0].id);
        cluster
    }

    /// Repeats the request until it succeeds. If `kills` is true, a node is killed during the first attempt
    /// and restarted afterwards.
    fn send(&mut self, request: &Request, mut kills: bool) -> Reply {
        let machine = self.simulation.node("client");
        for _ in 0..600 {
            if self.deployment.usable_nodes().len() == NODES {
                let [asked, killed] = [(); 2].map(|()| self.random.below(NODES as u64) as usize);
                let address = SocketAddr::new(self.deployment.nodes[asked].machine.ip(), S3_PORT);
                let mut client = machine.run(0, |env| async {
                    let stream = machine.connect(address).await.unwrap();
                    let mut client = Client::new(env, stream, ACCESS_KEY, SECRET_KEY);
                    let head = client.sign(request).head;
                    client.write([head, request.body.clone()].concat()).await;
                    client
                });
                if std::mem::take(&mut kills) {
                    self.simulation.run_for(Duration::from_micros(self.random.below(5000)));
                    self.deployment.nodes[killed].machine.kill();
                }
                let reply = machine.run(0, |_| async move { client.try_reply(&request.method).await });
                self.deployment.end_faults(self.simulation);
                if let Some(reply) = reply.filter(|reply| reply.status != 503) {
                    assert!(reply.status < 300, "{}: {}", request.target, reply.text());
                    return reply;
                }
            }
            self.simulation.run_for(Duration::from_millis(200));
        }
        panic!("{} is not served", request.target);
    }

    fn get(&mut self, target: &str, kills: bool) -> Reply {
        self.send(&Request::new("GET", target), kills)
    }

    /// Returns the id of the new version or delete marker.
    fn write(&mut self, method: &str, key: &str, body: &[u8]) -> String {
        let reply = self.send(&Request::new(method, &format!("/photos/{key}")).body(body), false);
        reply.header("x-amz-version-id").unwrap().to_owned()
    }

    /// Reads a version, and returns the request that restores it in `target`.
    fn copy_of(&mut self, version: &BackupVersion, target: &Cluster<'_>) -> Request {
        let key = &version.key;
        let described = version.described.as_ref().unwrap();
        let description = described.encode();
        let mut body = [&(description.len() as u32).to_le_bytes()[..], &description].concat();
        if described.size() > 0 {
            let content =
                format!("version={}&content={:x}", version.id.marker_text(), described.content_id());
            let kills = self.random.one_in(4);
            body.extend(
                self.get(&format!("{}?{}&key={key}&{content}", api::BODY_PATH, self.bucket), kills).body,
            );
        }
        let hash = STANDARD.encode(Sha256::digest(&description));
        let hash = hash.replace('+', "%2B").replace('/', "%2F").replace('=', "%3D");
        let part = if described.is_delete_marker() { api::NO_BODY } else { api::WHOLE };
        let query = format!("{}&key={key}&part={part}&descriptionHash={hash}", target.bucket);
        Request::new("PUT", &format!("{}?{query}", api::VERSION_PATH)).body(body)
    }
}

#[test]
fn each_version_is_restored_once_and_hides_no_later_write() {
    sweep(0..4, |seed| {
        let simulation = Simulation::new(seed);
        let [mut old, mut new] = [0, 1].map(|number| Cluster::with_bucket(&simulation, number, true));
        let mut written = BTreeMap::new();
        for (number, size) in BODY_SIZES.into_iter().enumerate() {
            let key = ["cat", "dog"][number % 2];
            let body = vec![number as u8; size];
            written.insert(old.write("PUT", key, &body), (key, Some(body)));
        }
        written.insert(old.write("DELETE", "dog", b""), ("dog", None));

        let page = old.get(&format!("{}?{}", api::VERSIONS_PATH, old.bucket), true);
        let mut later = BTreeMap::new();
        for version in VersionPage::decode(&page.body).unwrap().versions {
            let request = old.copy_of(&version, &new);
            for kills in [true, false] {
                let answer: RestoredVersion =
                    serde_json::from_slice(&new.send(&request, kills).body).unwrap();
                assert!(
                    !answer.is_displaced && answer.lacking.is_empty() && answer.damaged.is_empty(),
                    "{answer:?}"
                );
                assert!(kills || answer.was_present, "{}", request.target);
                later.entry(version.key.clone()).or_insert_with(|| new.write("PUT", &version.key, b"later"));
            }
        }

        let mut listed = new.get("/photos?versions", false).elements("VersionId");
        listed.retain(|id| later.values().all(|later| later != id));
        listed.sort();
        assert_eq!(listed, Vec::from_iter(written.keys().cloned()));
        for (id, (key, body)) in written {
            let Some(body) = body else { continue };
            assert!(new.get(&format!("/photos/{key}?versionId={id}"), false).body == body, "{key} {id}");
        }
        for key in later.keys() {
            assert_eq!(new.get(&format!("/photos/{key}"), false).text(), "later");
        }
        assert!(!old.deployment.has_panicked() && !new.deployment.has_panicked());
    });
}

#[test]
fn an_object_is_replaced_once_and_never_after_a_later_write() {
    sweep(0..4, |seed| {
        let simulation = Simulation::new(seed);
        let is_versioned = seed % 2 == 0;
        let [mut old, mut new] = [0, 1].map(|number| Cluster::with_bucket(&simulation, number, is_versioned));
        let put = |cluster: &mut Cluster<'_>, key: &str, body: &[u8]| {
            cluster.send(&Request::new("PUT", &format!("/photos/{key}")).body(body), false);
        };
        for size in BODY_SIZES {
            put(&mut old, &format!("{size}.jpg"), &vec![7; size]);
            put(&mut new, &format!("{size}.jpg"), b"ruined");
        }
        let page = old.get(&format!("{}?{}", api::VERSIONS_PATH, old.bucket), false);
        for version in VersionPage::decode(&page.body).unwrap().versions {
            let key = &version.key;
            let whole = old.copy_of(&version, &new);
            let size = version.described.as_ref().unwrap().size() as usize;
            let ask = |cluster: &mut Cluster<'_>, request: &Request, kills: bool| -> RestoredVersion {
                serde_json::from_slice(&cluster.send(request, kills).body).unwrap()
            };
            let compare = Request::new("PUT", &whole.target.replace("part=whole", "part=compare"))
                .body(&whole.body[..whole.body.len() - size]);
            let write_after = |found: RestoredVersion| {
                assert!(found.differs);
                Request::new("PUT", &format!("{}&newWrite={}", whole.target, found.new_write))
                    .body(&whole.body[..])
            };

            let outdated = write_after(ask(&mut new, &compare, false));
            put(&mut new, key, b"later");
            assert!(ask(&mut new, &outdated, false).is_displaced);
            assert_eq!(new.get(&format!("/photos/{key}"), false).text(), "later");

            let write = write_after(ask(&mut new, &compare, false));
            for kills in [true, false] {
                assert!(!ask(&mut new, &write, kills).is_displaced, "{key}");
            }
            assert!(!ask(&mut new, &compare, false).differs);
            assert!(new.get(&format!("/photos/{key}"), false).body == vec![7; size], "{key}");
            let versions = new.get(&format!("/photos?versions&prefix={key}"), false).elements("VersionId");
            assert_eq!(versions.len(), if is_versioned { 3 } else { 1 });
        }
        assert!(!old.deployment.has_panicked() && !new.deployment.has_panicked());
    });
}
