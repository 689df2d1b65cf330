//! Tests a restarted node that is already serving requests, but has not yet received the latest changes from
//! the root group's leader.

use super::deployment::S3_PORT;
use super::run::{Run, USER_SECRET, admin};
use crate::client::{Client, Reply, Request};
use crate::fixture::{ACCESS_KEY, SECRET_KEY};
use buckets_admin_api::{
    FORMER_MASTER_KEYS_PATH, IDENTITIES_PATH, RENEW_SECRETS_PATH, REPLACE_DEPLOYMENT_KEY_PATH,
    SET_ASIDE_DEPLOYMENT_KEY_PATH, SIGN_OUT_PATH, SITES_PATH, STORED_MASTER_KEYS_PATH,
};
use buckets_env::sim::sweep;
use serde_json::json;
use std::net::SocketAddr;

const ROOT: (&str, &str) = (ACCESS_KEY, SECRET_KEY);
const RETURNED: usize = 1;

fn connect(run: &Run, node: usize, (access_key, secret_key): (&str, &str)) -> Client {
    let client = run.simulation.node("client");
    let ip = run.sites[0].nodes[node].machine.ip();
    client.run(0, async |env| {
        let stream = client.connect(SocketAddr::new(ip, S3_PORT)).await.unwrap();
        Client::new(env, stream, access_key, secret_key)
    })
}

fn send(run: &Run, node: usize, keys: (&str, &str), request: Request) -> Reply {
    let mut client = connect(run, node, keys);
    run.simulation.node("client").run(0, |_| client.send(request))
}

fn add_user(name: &str) -> Request {
    let user = json!({ "name": name, "secretKey": USER_SECRET, "policies": ["consoleAdmin"] });
    admin(IDENTITIES_PATH, json!({ "addUser": user }))
}

/// One request for each API that can revoke a key.
fn removals(name: &str) -> [Request; 3] {
    let form = format!("Action=DeleteAccessKey&Version=2010-05-08&UserName={name}&AccessKeyId={name}");
    let of_iam = Request::new("POST", "/").service("iam").body(form);
    [
        admin(IDENTITIES_PATH, json!({ "removeUser": { "name": name } })),
        Request::new("DELETE", &format!("/minio/admin/v3/remove-user?accessKey={name}")),
        of_iam.header("content-type", "application/x-www-form-urlencoded"),
    ]
}

/// Returns a run with three nodes, the users alice and bob, and a second root key `spare`. The node
/// [`RETURNED`] is ready, but has missed `change`.
fn after_missed(seed: u64, change: &Request) -> Run {
    begun_and_missed(seed, |_| (), change).0
}

/// Like `after_missed`, but calls `begin` just before the change, and also returns its result.
fn begun_and_missed<T>(seed: u64, begin: impl Fn(&Run) -> T, change: &Request) -> (Run, T) {
    let setup = "sites=1 nodes=3 disks=1 partitions=1 level=11 day=3600 buckets=plain".parse().unwrap();
    let try_to_miss = |attempt: u64| {
        let mut run = Run::start(seed, &setup, false);
        for name in ["alice", "bob"] {
            send(&run, 0, ROOT, add_user(name)).expect(200);
        }
        let key = json!({ "addKey": { "accessKey": "spare", "secretKey": USER_SECRET } });
        send(&run, 0, ROOT, admin(IDENTITIES_PATH, key)).expect(200);
        run.sites[0].nodes[RETURNED].machine.crash();
        run.wait(5000 + 70 * attempt);
        run.sites[0].start(RETURNED);
        let is_ready = |_| {
            run.wait(1);
            run.sites[0].usable_nodes().contains(&RETURNED)
        };
        assert!((0..10_000).any(is_ready));
        let begun = begin(&run);
        assert!(send(&run, 0, ROOT, change.clone()).status < 300);
        let known = |node: usize| run.sites[0].nodes[node].store()?.newer_identities(&Default::default());
        (known(0) != known(RETURNED)).then_some((run, begun))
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
fn it_calls_no_key_unknown_before_it_has_loaded_the_keys() {
    let setup = "sites=1 nodes=3 disks=1 partitions=1 level=11 day=3600 buckets=plain".parse().unwrap();
    sweep(0..2, |seed| {
        let mut run = Run::start(seed, &setup, false);
        send(&run, 0, ROOT, add_user("alice")).expect(200);
        run.sites[0].nodes.iter().for_each(|node| node.machine.crash());
        let status =
            |run: &Run, name| send(run, RETURNED, (name, USER_SECRET), Request::new("GET", "/")).status;
        run.sites[0].start(RETURNED);
        run.wait(2000);
        assert_eq!([status(&run, "alice"), status(&run, "nobody")], [503, 503]);
        let of_iam = Request::new("POST", "/").service("iam").body("Action=GetUser&UserName=alice");
        for request in [
            of_iam.header("content-type", "application/x-www-form-urlencoded"),
            Request::new("GET", "/minio/admin/v3/user-info?accessKey=alice"),
            admin(IDENTITIES_PATH, json!({ "listKeys": {} })),
        ] {
            send(&run, RETURNED, ROOT, request).expect(503);
        }
        for head in [
            "GET /_iceberg/v1/config HTTP/1.1\r\nauthorization: Bearer any",
            "POST /?Action=AssumeRoleWithWebIdentity&WebIdentityToken=any HTTP/1.1\r\ncontent-length: 0",
        ] {
            let mut client = connect(&run, RETURNED, ROOT);
            run.simulation.node("client").run(0, async |_| {
                client.stream.write_all(format!("{head}\r\nhost: server\r\n\r\n").as_bytes()).await.unwrap();
                assert!(client.reply("GET").await.expect(503).text().contains("not loaded the users"));
            });
        }
        [0, 2].into_iter().for_each(|node| run.sites[0].start(node));
        run.wait_for_nodes(0);
        assert_eq!([status(&run, "alice"), status(&run, "nobody")], [200, 403]);
    });
}

#[test]
fn it_refuses_a_session_that_has_signed_out_while_it_was_away() {
    let setup = "sites=1 nodes=3 disks=1 partitions=1 level=12 day=3600 buckets=plain".parse().unwrap();
    sweep(0..4, |seed| {
        let mut run = Run::start(seed, &setup, false);
        let form = Request::new("POST", "/").service("sts").body("Action=GetSessionToken&Version=2011-06-15");
        let form = form.header("content-type", "application/x-www-form-urlencoded");
        let [ended, other] = [0, 0].map(|node| send(&run, node, ROOT, form.clone()).expect(200));
        let status = |run: &Run, node, session: &Reply, request| {
            let [access_key, secret_key, token] =
                ["AccessKeyId", "SecretAccessKey", "SessionToken"].map(|name| session.element(name).unwrap());
            let mut client = connect(run, node, (&access_key, &secret_key));
            client.session_token = Some(token);
            run.simulation.node("client").run(0, |_| client.send(request)).status
        };
        let list = |run: &Run, node, session| status(run, node, session, Request::new("GET", "/"));
        assert_eq!([0, 1, 2].map(|node| list(&run, node, &ended)), [200; 3]);

        run.sites[0].nodes[RETURNED].machine.crash();
        run.wait(5000);
        assert_eq!(status(&run, 0, &ended, Request::new("POST", SIGN_OUT_PATH)), 204);
        assert_eq!([0, 2].map(|node| list(&run, node, &ended)), [403; 2]);
        run.sites[0].start(RETURNED);
        run.wait_for_nodes(0);
        run.wait(1000);
        assert_eq!([0, 1, 2].map(|node| list(&run, node, &ended)), [403; 3]);
        assert_eq!([0, 1, 2].map(|node| list(&run, node, &other)), [200; 3]);
    });
}

fn other_changes() -> Vec<Request> {
    let of_minio = |method, path: &str| Request::new(method, &format!("/minio/admin/v3/{path}"));
    let members = json!({ "group": "team", "members": ["bob"], "isRemove": false });
    vec![
        of_minio("PUT", "update-group-members").body(members.to_string()),
        of_minio("PUT", "set-group-status?group=team&status=disabled"),
        of_minio("PUT", "set-user-status?accessKey=bob&status=disabled"),
        of_minio("PUT", "set-user-or-group-policy?userOrGroup=bob&policyName=readonly&isGroup=false"),
        of_minio("PUT", "add-canned-policy?name=new").body("{}"),
        of_minio("DELETE", "remove-canned-policy?name=new"),
        of_minio("DELETE", "delete-service-account?accessKey=bob"),
        Request::new("DELETE", "/v20180820/configuration/publicAccessBlock")
            .header("x-amz-account-id", "000000000000"),
        of_minio("DELETE", "tier/COLD"),
        admin(SITES_PATH, json!({ "remove": { "names": ["west"] } })),
        Request::new("POST", RENEW_SECRETS_PATH),
        Request::new("POST", REPLACE_DEPLOYMENT_KEY_PATH),
        Request::new("POST", SET_ASIDE_DEPLOYMENT_KEY_PATH),
        Request::new("DELETE", FORMER_MASTER_KEYS_PATH),
        Request::new("DELETE", STORED_MASTER_KEYS_PATH),
    ]
}

#[test]
fn it_takes_no_change_from_an_administrator_who_was_removed() {
    sweep(0..2, |seed| {
        for change in removals("bob").into_iter().chain(other_changes()) {
            let run = after_missed(seed, &removals("alice")[0]);
            let answer = send(&run, RETURNED, ("alice", USER_SECRET), change.clone()).text();
            let is_unknown =
                ["InvalidAccessKeyId", "InvalidClientTokenId"].iter().any(|code| answer.contains(code));
            assert!(is_unknown, "{}: {answer}", change.target);
            send(&run, 0, ("bob", USER_SECRET), Request::new("GET", "/")).expect(200);
        }
    });
}

#[test]
fn the_administrator_may_have_been_removed_while_the_body_was_on_its_way() {
    sweep(0..2, |seed| {
        for change in [add_user("carol"), removals("bob")[2].clone(), other_changes().remove(0)] {
            let begin = |run: &Run| {
                let mut alice = connect(run, RETURNED, ("alice", USER_SECRET));
                let head = alice.sign(&change).head;
                run.simulation.node("client").run(0, async |_| alice.stream.write_all(&head).await.unwrap());
                run.wait(10);
                alice
            };
            let (run, mut alice) = begun_and_missed(seed, begin, &removals("alice")[0]);
            let reply = run.simulation.node("client").run(0, async |_| {
                alice.stream.write_all(&change.body).await.unwrap();
                alice.try_reply(&change.method).await.unwrap()
            });
            assert_eq!(reply.status, 403, "{}", change.target);
        }
    });
}

#[test]
fn a_revoked_key_of_root_gets_no_backup_and_restores_none() {
    let removal = admin(IDENTITIES_PATH, json!({ "removeKey": { "accessKey": "spare" } }));
    for method in ["GET", "POST", "DELETE"] {
        let request = Request::new(method, "/buckets/admin/v1/backup");
        let answer =
            send(&after_missed(0, &removal), RETURNED, ("spare", USER_SECRET), request).expect(403).text();
        assert!(answer.contains("InvalidAccessKeyId"), "{method}: {answer}");
    }
}
