//! The cluster files of simulated nodes, and the replacement of their secret while nodes crash.

use super::deployment::S3_PORT;
use super::run::{Run, USER_SECRET, admin};
use crate::client::{Client, Reply, Request};
use crate::fixture::{ACCESS_KEY, SECRET_KEY};
use buckets_admin_api::{IDENTITIES_PATH, LINKS_PATH, LinkInfo, REPLACE_SECRET_PATH};
use buckets_engine::peers::SecretFile;
use buckets_env::sim::sweep;
use buckets_peer::{DeploymentSecrets, Secret, SecretChange, SharedSecrets};
use serde_json::json;
use std::net::SocketAddr;
use std::sync::Arc;

const ROOT: (&str, &str) = (ACCESS_KEY, SECRET_KEY);
const ALICE: (&str, &str) = ("alice", USER_SECRET);

/// A node's secrets. They outlast a crash, as the flushed file does.
pub struct ClusterFile(pub SharedSecrets);

impl ClusterFile {
    pub fn first() -> Arc<ClusterFile> {
        Arc::new(ClusterFile(DeploymentSecrets { revision: 1, ..first_secret().into() }.into()))
    }
}

impl SecretFile for ClusterFile {
    fn change(&self, change: SecretChange, done: Box<dyn FnOnce(Result<(), String>) + Send>) {
        done(self.0.load().after(&change).map(|next| self.0.replace(next)).ok_or("overtaken".to_owned()));
    }
}

fn first_secret() -> Secret {
    Secret::new(&[7; 32]).unwrap()
}

pub fn connect(run: &Run, node: usize, (access_key, secret_key): (&str, &str)) -> Client {
    let client = run.simulation.node("client");
    let ip = run.sites[0].nodes[node].machine.ip();
    client.run(0, async |env| {
        let stream = client.connect(SocketAddr::new(ip, S3_PORT)).await.unwrap();
        Client::new(env, stream, access_key, secret_key)
    })
}

/// Repeats the request while the nodes are still finding each other.
pub fn send(run: &Run, node: usize, keys: (&str, &str), request: &Request) -> Reply {
    let attempt = |_| {
        let mut client = connect(run, node, keys);
        let reply = run.simulation.node("client").run(0, |_| client.send(request.clone()));
        run.wait(if reply.status == 503 { 500 } else { 0 });
        (reply.status != 503).then_some(reply)
    };
    (0..40).find_map(attempt).unwrap()
}

pub fn restart(run: &mut Run, nodes: &[usize]) {
    nodes.iter().for_each(|node| run.sites[0].nodes[*node].machine.crash());
    nodes.iter().for_each(|node| run.sites[0].start(*node));
    run.wait_for_nodes(0);
}

fn assert_all_is_readable(run: &Run, keys: &[String]) {
    for node in 0..3 {
        for key in keys {
            assert_eq!(send(run, node, ALICE, &Request::new("GET", key)).expect(200).text(), *key);
        }
    }
}

#[test]
fn the_secret_is_replaced_although_commands_compete_and_nodes_crash() {
    let setup = "sites=1 nodes=3 disks=1 partitions=1 level=12 day=3600 buckets=plain".parse().unwrap();
    let replace = Request::new("POST", REPLACE_SECRET_PATH);
    sweep(0..16, |seed| {
        let mut run = Run::start(seed, &setup, false);
        run.sites[0].derive_master_keys();
        restart(&mut run, &[0, 1, 2]);
        let user = json!({ "name": "alice", "secretKey": USER_SECRET, "policies": ["consoleAdmin"] });
        send(&run, 0, ROOT, &admin(IDENTITIES_PATH, json!({ "addUser": user }))).expect(200);
        send(&run, 0, ROOT, &Request::new("PUT", "/hidden")).expect(200);
        let env = run.simulation.node("client").env(0);
        let below = |limit: u64| env.random_u64() % limit;

        let mut keys = Vec::new();
        for round in 0..4 {
            let key = format!("/hidden/{round}");
            let put = Request::new("PUT", &key).header("x-amz-server-side-encryption", "AES256");
            send(&run, below(3) as usize, ALICE, &put.body(key.clone())).expect(200);
            keys.push(key);
            let mut commands = Vec::new();
            for _ in 0..=below(2) {
                let mut client = connect(&run, below(3) as usize, ROOT);
                let head = client.sign(&replace).head;
                run.simulation.node("client").run(0, async |_| client.stream.write_all(&head).await.unwrap());
                commands.push(client);
                run.wait(below(8));
            }
            // The first two steps come at once, and the last two after a pause of two seconds.
            run.wait(2000 * below(2) + below(40));
            let crashed = 1 + below(7);
            restart(&mut run, &Vec::from_iter((0..3).filter(|node| crashed & (1 << node) != 0)));
            assert_all_is_readable(&run, &keys);
        }

        // A command that has survived the last crash may still be running.
        run.wait(30_000);
        send(&run, below(3) as usize, ROOT, &replace).expect(200);
        let last = run.sites[0].nodes[0].file.0.load();
        assert_ne!(last.current, first_secret());
        assert_eq!(last.decrypting().count(), 1);
        assert!(run.sites[0].nodes.iter().all(|node| node.file.0.load() == last));
        restart(&mut run, &[0, 1, 2]);
        assert_all_is_readable(&run, &keys);
        assert_eq!(
            send(&run, 0, ROOT, &Request::new("GET", REPLACE_SECRET_PATH)).expect(200).text(),
            "false"
        );
    });
}

#[test]
fn a_link_survives_a_new_secret_and_is_revoked_on_every_node_at_once() {
    let setup = "sites=1 nodes=3 disks=1 partitions=1 level=12 day=3600 buckets=plain".parse().unwrap();
    let mut run = Run::start(0, &setup, false);
    run.sites[0].derive_master_keys();
    restart(&mut run, &[0, 1, 2]);
    send(&run, 0, ROOT, &Request::new("PUT", "/linked")).expect(200);
    send(&run, 0, ROOT, &Request::new("PUT", "/linked/file").body("content")).expect(200);
    let created = send(&run, 1, ROOT, &admin(LINKS_PATH, json!({ "bucket": "linked", "key": "file" })));
    let link: LinkInfo = serde_json::from_slice(&created.expect(200).body).unwrap();
    // A link ignores the signature of the request.
    let visit = Request::new("GET", link.path.as_deref().unwrap());
    let statuses = |run: &Run| [0, 1, 2].map(|node| send(run, node, ALICE, &visit).status);
    assert_eq!(statuses(&run), [200; 3]);

    send(&run, 0, ROOT, &Request::new("POST", REPLACE_SECRET_PATH)).expect(200);
    restart(&mut run, &[0, 1, 2]);
    assert_eq!(statuses(&run), [200; 3]);
    send(&run, 2, ROOT, &Request::new("DELETE", &format!("{LINKS_PATH}?name={}", link.name))).expect(204);
    assert_eq!(statuses(&run), [404; 3]);
}

#[test]
fn the_secret_stays_while_a_node_is_down() {
    let setup = "sites=1 nodes=3 disks=1 partitions=1 level=12 day=3600 buckets=plain".parse().unwrap();
    let run = Run::start(0, &setup, false);
    run.sites[0].nodes[2].machine.crash();
    let refusal = send(&run, 0, ROOT, &Request::new("POST", REPLACE_SECRET_PATH)).expect(409).text();
    assert!(refusal.contains("site0-node2:9100 does not answer"), "{refusal}");
    assert!(run.sites[0].nodes.iter().all(|node| node.file.0.load().revision == 1));
}
