//! A node that has just started is ready before the root group's leader sends it changes again.

use super::deployment::S3_PORT;
use super::run::{Run, USER_SECRET, admin};
use crate::client::{Client, Reply, Request};
use crate::fixture::{ACCESS_KEY, SECRET_KEY};
use buckets_admin_api::IDENTITIES_PATH;
use buckets_env::sim::sweep;
use serde_json::json;
use std::net::SocketAddr;

const ROOT: (&str, &str) = (ACCESS_KEY, SECRET_KEY);
const RETURNED: usize = 1;

fn send(run: &Run, node: usize, (access_key, secret_key): (&str, &str), request: Request) -> Reply {
    let (client, ip) = (run.simulation.node("client"), run.sites[0].nodes[node].machine.ip());
    client.run(0, async |env| {
        let stream = client.connect(SocketAddr::new(ip, S3_PORT)).await.unwrap();
        Client::new(env, stream, access_key, secret_key).send(request).await
    })
}

fn add_user(name: &str) -> Request {
    let user = json!({ "name": name, "secretKey": USER_SECRET, "policies": ["consoleAdmin"] });
    admin(IDENTITIES_PATH, json!({ "addUser": user }))
}

/// One request for each API.
fn removals(name: &str) -> [Request; 3] {
    let form = format!("Action=DeleteAccessKey&Version=2010-05-08&UserName={name}&AccessKeyId={name}");
    let of_iam = Request::new("POST", "/").service("iam").body(form);
    [
        admin(IDENTITIES_PATH, json!({ "removeUser": { "name": name } })),
        Request::new("DELETE", &format!("/minio/admin/v3/remove-user?accessKey={name}")),
        of_iam.header("content-type", "application/x-www-form-urlencoded"),
    ]
}

/// Three nodes with the users alice and bob. [`RETURNED`] is ready, but has missed `change`.
fn after_missed(seed: u64, change: &Request) -> Run {
    let setup = "sites=1 nodes=3 disks=1 partitions=1 level=9 day=3600 buckets=plain".parse().unwrap();
    let try_to_miss = |attempt: u64| {
        let mut run = Run::start(seed, &setup, false);
        for name in ["alice", "bob"] {
            send(&run, 0, ROOT, add_user(name)).expect(200);
        }
        run.sites[0].nodes[RETURNED].machine.crash();
        run.wait(5000 + 70 * attempt);
        run.sites[0].start(RETURNED);
        let is_ready = |_| {
            run.wait(1);
            run.sites[0].usable_nodes().contains(&RETURNED)
        };
        assert!((0..10_000).any(is_ready));
        assert!(send(&run, 0, ROOT, change.clone()).status < 300);
        let known = |node: usize| run.sites[0].nodes[node].store()?.newer_identities(&Default::default());
        (known(0) != known(RETURNED)).then_some(run)
    };
    (0..10).find_map(try_to_miss).expect("the node misses the change")
}

#[test]
fn it_revokes_a_key_that_it_has_not_heard_of() {
    sweep(0..2, |seed| {
        for removal in removals("carol") {
            let run = after_missed(seed, &add_user("carol"));
            let reply = send(&run, RETURNED, ROOT, removal);
            assert!(reply.status < 300, "{}", reply.text());
            send(&run, 0, ("carol", USER_SECRET), Request::new("GET", "/")).expect(403);
        }
    });
}

#[test]
fn it_takes_no_change_from_an_administrator_who_was_removed() {
    sweep(0..2, |seed| {
        for removal in removals("bob") {
            let run = after_missed(seed, &removals("alice")[0]);
            send(&run, RETURNED, ("alice", USER_SECRET), removal).expect(403);
            send(&run, 0, ("bob", USER_SECRET), Request::new("GET", "/")).expect(200);
        }
    });
}
