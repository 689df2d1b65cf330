//! The node's own endpoints and the admin interface.

use crate::client::Request;
use crate::fixture::{metrics_request, with_options, with_server};
use buckets_s3_core::server::{Options, Serves};
use serde_json::{Value, json};

fn json_of(reply: &crate::client::Reply) -> Value {
    serde_json::from_slice(&reply.body).unwrap()
}

#[test]
fn health_and_readiness_need_no_signature_but_metrics_need_a_token() {
    with_server(|fixture| async move {
        let mut client = fixture.client().await;
        let get = |path: &str| format!("GET {path} HTTP/1.1\r\nHost: h\r\n\r\n");
        client.write(get("/health")).await;
        client.reply("GET").await.expect(200);
        client.write(get("/ready")).await;
        client.reply("GET").await.expect(200);
        *fixture.report.unready.borrow_mut() = Some("no quorum in set 0".to_owned());
        client.write(get("/ready")).await;
        assert_eq!(client.reply("GET").await.expect(503).text(), "no quorum in set 0\n");

        client.put("/bucket", "").await.expect(200);
        client.put("/bucket/key", "hello").await.expect(200);
        client.get("/bucket/key").await.expect(200);
        client.get("/bucket/missing").await.expect(404);
        // The body of an admin request must not count towards `s3_upload_bytes_total`.
        client.post(IDENTITIES, json!({ "listUsers": {} }).to_string()).await.expect(200);
        client.write(get("/metrics")).await;
        client.reply("GET").await.expect_error(403, "AccessDenied");
        client.write(metrics_request()).await;
        let metrics = client.reply("GET").await.expect(200).text();
        for line in [
            "s3_requests_total{method=\"PUT\",operation=\"PutObject\",status=\"200\"} 1",
            "s3_requests_total{method=\"GET\",operation=\"GetObject\",status=\"404\"} 1",
            "s3_errors_total{error_type=\"NoSuchKey\",operation=\"GetObject\"} 1",
            "s3_upload_bytes_total 5",
            "s3_auth_failure_total 0",
            "s3_requests_in_flight 1",
            "buckets_disks 4",
        ] {
            assert!(metrics.lines().any(|known| known == line), "{line}\n{metrics}");
        }
        // In a signed request the path names a bucket.
        client.get("/health").await.expect_error(404, "NoSuchBucket");
    });
}

#[test]
fn metrics_can_have_an_address_of_their_own() {
    let ask = |serves, expected: [(&'static str, u16); 3]| {
        with_options(0, Options { serves, ..Options::default() }, |fixture| async move {
            let mut client = fixture.client().await;
            for (path, status) in expected {
                client.write(format!("GET {path} HTTP/1.1\r\nHost: h\r\n\r\n")).await;
                client.reply("GET").await.expect(status);
            }
            let status = if serves == Serves::Metrics { 404 } else { 200 };
            client.get("/").await.expect(status);
        });
    };
    // If metrics have their own address, `/metrics` on the S3 port is an unsigned request for a bucket named
    // `metrics`.
    ask(Serves::AllButMetrics, [("/metrics", 404), ("/health", 200), ("/ready", 200)]);
    ask(Serves::Metrics, [("/metrics", 200), ("/health", 404), ("/ready", 404)]);
}

/// The admin endpoint for requests about identities, such as users and access keys.
const IDENTITIES: &str = "/buckets/admin/v1/identities";

fn add_alice(policies: &[&str]) -> String {
    json!({ "addUser": { "name": "alice", "secretKey": "alice-secret", "policies": policies } }).to_string()
}

#[test]
fn users_are_added_used_and_removed() {
    with_server(|fixture| async move {
        let mut root = fixture.client().await;
        root.post(IDENTITIES, add_alice(&["readwrite"])).await.expect(200);
        let again = root.post(IDENTITIES, add_alice(&[])).await.expect(409);
        assert!(json_of(&again)["message"].as_str().unwrap().contains("exists"));
        let users = json!({ "listUsers": {} }).to_string();
        assert_eq!(json_of(&root.post(IDENTITIES, users).await.expect(200))[0]["accessKeys"][0], "alice");

        let mut alice = fixture.client_of("alice", "alice-secret").await;
        alice.put("/bucket", "").await.expect(200);
        let refused = alice.get("/buckets/admin/v1/info").await.expect(403);
        assert_eq!(json_of(&refused)["code"], "AccessDenied");
        let network = "/buckets/admin/v1/network/speed";
        alice.post(network, "").await.expect(403);
        assert_eq!(json_of(&root.post(network, "").await.expect(200)), json!([]), "there is only one node");

        let generated = json!({ "addUser": { "policies": ["consoleAdmin"] } }).to_string();
        let generated = json_of(&root.post(IDENTITIES, generated).await.expect(200));
        let key = generated["accessKey"].as_str().unwrap();
        let secret = generated["secretKey"].as_str().unwrap();
        assert_eq!((key.len(), secret.len()), (20, 40));
        let mut other = fixture.client_of(key, secret).await;
        other.get("/").await.expect(200);
        other.get("/buckets/admin/v1/info").await.expect(200);

        let remove = json!({ "removeUser": { "name": "alice" } }).to_string();
        other.post(IDENTITIES, remove.clone()).await.expect(204);
        root.post(IDENTITIES, remove).await.expect(404);
        alice.get("/").await.expect_error(403, "InvalidAccessKeyId");
    });
}

#[test]
fn whoever_asks_again_and_again_says_how_old_the_answer_may_be() {
    with_server(|fixture| async move {
        let mut root = fixture.client().await;
        for (query, age_ms) in [("", 0), ("?maxAgeMs=1500", 1500), ("?maxAgeMs=-1", 0)] {
            let activity = root.get(&format!("/buckets/admin/v1/activity{query}")).await.expect(200);
            assert_eq!(json_of(&activity)["ageMs"], age_ms);
        }
    });
}

#[test]
fn admin_requests_cannot_be_presigned_with_version_2() {
    with_server(|fixture| async move {
        let mut root = fixture.client().await;
        // Signature Version 2 does not cover the `node` parameter, so the holder of the URL could change it.
        let drain = "/buckets/admin/v1/nodes/drain";
        let target = format!("{drain}?node=n1%3A9100");
        let presigned = root.presign_version_2("DELETE", &target, drain, 60);
        root.write(format!("DELETE {presigned} HTTP/1.1\r\nHost: server:9000\r\n\r\n")).await;
        root.reply("DELETE").await.expect_error(400, "InvalidRequest");
        let presigned = root.presign("DELETE", &target, 60);
        root.write(format!("DELETE {presigned} HTTP/1.1\r\nHost: server:9000\r\n\r\n")).await;
        root.reply("DELETE").await.expect(204);
    });
}

#[test]
fn the_body_of_an_admin_request_is_signed() {
    with_server(|fixture| async move {
        let mut root = fixture.client().await;
        let unsigned = Request::new("POST", IDENTITIES).body(add_alice(&[])).payload("UNSIGNED-PAYLOAD");
        root.send(unsigned).await.expect_error(403, "AccessDenied");
        let mut alice = fixture.client_of("alice", "alice-secret").await;
        alice.get("/").await.expect_error(403, "InvalidAccessKeyId");
    });
}

#[test]
fn a_drain_of_a_node_can_be_ended() {
    with_server(|fixture| async move {
        let mut root = fixture.client().await;
        let drain = "/buckets/admin/v1/nodes/drain";
        root.post(&format!("{drain}?node=n1%3A9100"), "").await.expect(204);
        assert!(fixture.report.draining.get());
        let check = json_of(&root.get(&format!("{drain}?node=n1%3A9100")).await.expect(200));
        assert_eq!((&check["drain"]["state"], &check["writesTolerate"]), (&json!("drained"), &json!(1)));
        root.delete(&format!("{drain}?node=n1%3A9100")).await.expect(204);
        assert!(!fixture.report.draining.get());
        let unknown = root.post(&format!("{drain}?node=n7%3A9100"), "").await.expect(409);
        assert!(json_of(&unknown)["message"].as_str().unwrap().contains("n7:9100"));
        root.post(drain, "").await.expect(400);

        root.post(IDENTITIES, add_alice(&["readwrite"])).await.expect(200);
        let mut alice = fixture.client_of("alice", "alice-secret").await;
        alice.post(&format!("{drain}?node=n1%3A9100"), "").await.expect(403);
        alice.get(&format!("{drain}?node=n1%3A9100")).await.expect(403);
        assert!(!fixture.report.draining.get());
    });
}

#[test]
fn sets_and_disks_are_changed_by_root_alone_and_refusals_say_why() {
    with_server(|fixture| async move {
        let mut root = fixture.client().await;
        let topology = "/buckets/admin/v1/topology";
        let remove = json!({ "removeDisks": { "disks": [3] } }).to_string();
        let moves = |generation| json!({ "generation": generation, "partitions": 0, "moves": [], "recoded": [], "nodesMayFail": null });
        let dry = root.post(&format!("{topology}?dryRun=true"), remove.clone()).await.expect(200);
        assert_eq!(json_of(&dry), moves(1));
        assert_eq!(json_of(&root.get(topology).await.expect(200)), moves(0));
        assert_eq!(json_of(&root.post(topology, remove.clone()).await.expect(200)), moves(1));
        assert_eq!(json_of(&root.get(topology).await.expect(200)), moves(1));
        let refused = root.post(topology, json!({ "removeSet": { "set": 0 } }).to_string()).await.expect(409);
        assert_eq!(json_of(&refused)["message"], "set 0 is the only active set");
        for invalid in ["{", "{\"shuffle\":{}}"] {
            root.post(topology, invalid).await.expect(400);
        }
        root.delete(topology).await.expect(405);

        root.post(IDENTITIES, add_alice(&["readwrite"])).await.expect(200);
        let mut alice = fixture.client_of("alice", "alice-secret").await;
        alice.post(topology, remove).await.expect(403);
    });
}

#[test]
fn a_change_with_an_unknown_parameter_is_refused() {
    with_server(|fixture| async move {
        let mut root = fixture.client().await;
        let refused = root.post(&format!("{IDENTITIES}?dryRun=true"), add_alice(&[])).await.expect(400);
        assert!(json_of(&refused)["message"].as_str().unwrap().contains("dryRun"));
        root.post(IDENTITIES, add_alice(&[])).await.expect(200);
        root.delete("/buckets/admin/v1/buckets/default-encryption?bucket=one").await.expect(400);

        let topology = "/buckets/admin/v1/topology";
        let remove = json!({ "removeDisks": { "disks": [3] } }).to_string();
        for query in ["dryrun=true", "dryRun=True", "dryRun=1", "dryRun="] {
            root.post(&format!("{topology}?{query}"), remove.clone()).await.expect(400);
        }
        assert_eq!(json_of(&root.get(topology).await.expect(200))["generation"], 0);
        root.post(&format!("{topology}?dryRun=false"), remove).await.expect(200);
        // Requests that only read may have unknown parameters.
        assert_eq!(json_of(&root.get(&format!("{topology}?new=1")).await.expect(200))["generation"], 1);
    });
}

#[test]
fn a_change_that_takes_no_body_refuses_one() {
    with_server(|fixture| async move {
        let setting = "/buckets/admin/v1/buckets/default-encryption";
        for target in [setting, "/buckets/admin/v1/nodes/drain?node=n1%3A9100"] {
            let refused = fixture.client().await.post(target, "false").await.expect(400);
            assert!(json_of(&refused)["message"].as_str().unwrap().contains("takes no body"));
        }
        assert!(!fixture.report.draining.get());
        assert_eq!(json_of(&fixture.client().await.get(setting).await.expect(200)), json!(false));
    });
}

#[test]
fn invalid_admin_requests_get_errors_in_json() {
    with_server(|fixture| async move {
        let mut root = fixture.client().await;
        assert_eq!(json_of(&root.get("/buckets/admin/v1/info").await.expect(200))["verdict"], "safe");
        for (body, code) in [
            ("", "InvalidRequest"),
            ("{\"addUser\":{\"nmae\":\"typo\"}}", "InvalidRequest"),
            ("{\"addUser\":{\"name\":\"a\"}}", "InvalidInput"),
            ("{\"addUser\":{\"name\":\"a,b,c\"}}", "InvalidInput"),
            ("{\"addUser\":{\"name\":\"alice\",\"secretKey\":\"short\"}}", "InvalidInput"),
        ] {
            let reply = root.post(IDENTITIES, body).await.expect(400);
            assert_eq!(json_of(&reply)["code"], code, "{body}");
        }
        root.get("/buckets/admin/v1/nothing").await.expect(404);
        root.send(Request::new("PUT", IDENTITIES)).await.expect(405);
        // The bucket name `buckets` is reserved for the admin interface.
        root.put("/buckets", "").await.expect_error(400, "InvalidBucketName");
    });
}
