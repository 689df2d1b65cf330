//! Tests bucket notifications.

use crate::access::{account, identities, user};
use crate::client::{Reply, Request};
use crate::fixture::{DAY, Fixture, with_options};
use buckets_s3_core::server::{Delivered, EventTargets, Options, Undelivered};
use futures::future::join;
use serde_json::{Value, json};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// Two fake event targets: `good` records the events that it receives, and `bad` refuses every event.
#[derive(Debug, Default)]
pub struct Targets {
    pub sent: Mutex<Vec<Value>>,
}

impl EventTargets for Targets {
    fn has(&self, name: &str) -> bool {
        matches!(name, "good" | "bad")
    }

    fn is_shared(&self, name: &str) -> bool {
        name == "good"
    }

    fn deliver(&self, name: &str, document: String, answer: Box<dyn FnOnce(Delivered) + Send>) {
        if name == "bad" {
            return answer(Err(Undelivered::ForNow("it refuses".to_owned())));
        }
        self.sent.lock().unwrap().push(serde_json::from_str(&document).unwrap());
        answer(Ok(()));
    }
}

/// The notification configuration that enables a bucket's change feed.
pub const CHANGE_FEED: &str =
    "<NotificationConfiguration><EventBridgeConfiguration/></NotificationConfiguration>";

pub fn rule(target: &str, event: &str, prefix: &str) -> String {
    format!(
        "<QueueConfiguration><Id>{target}</Id><Queue>arn:minio:sqs::{target}:webhook</Queue><Event>{event}</Event>\
         <Filter><S3Key><FilterRule><Name>prefix</Name><Value>{prefix}</Value></FilterRule></S3Key></Filter>\
         </QueueConfiguration>"
    )
}

/// Asserts that `event` identifies the request that produced `reply`, by its principal, client address and
/// request id.
#[track_caller]
fn assert_requester(event: &Value, principal: &str, fixture: &Fixture, reply: &Reply) {
    let record = &event["Records"][0];
    assert_eq!(record["userIdentity"]["principalId"], principal);
    assert_eq!(record["requestParameters"]["sourceIPAddress"], fixture.client_address());
    let request_id = record["responseElements"]["x-amz-request-id"].as_str();
    assert_eq!(request_id, reply.header("x-amz-request-id"));
}

#[test]
fn targets_get_the_events_that_their_rules_name() {
    let targets = Arc::new(Targets::default());
    let options = Options { event_targets: Some(targets.clone()), ..Options::default() };
    with_options(0, options, async |fixture| {
        let mut client = fixture.client().await;
        client.put("/bucket", "").await.expect(200);
        let set = |rules: String| format!("<NotificationConfiguration>{rules}</NotificationConfiguration>");
        let unknown = set(rule("unknown", "s3:ObjectCreated:*", ""));
        client.put("/bucket?notification", unknown).await.expect_error(400, "InvalidArgument");
        // Other accounts may use only targets that are shared.
        let (_, mut tenant) = account(&fixture, "tenant").await;
        tenant.put("/of-tenant", "").await.expect(200);
        for (target, status) in [("bad", 400), ("good", 200)] {
            let rules = set(rule(target, "s3:ObjectCreated:*", ""));
            assert_eq!(tenant.put("/of-tenant?notification", rules).await.status, status, "{target}");
        }
        // The target that refuses every event does not delay the other target.
        let rules = rule("bad", "s3:ObjectCreated:*", "") + &rule("good", "s3:ObjectRemoved:*", "in/");
        client.put("/bucket?notification", set(rules)).await.expect(200);
        client.put("/bucket/in/a%20b", "content").await.expect(200);
        let deleted = client.delete("/bucket/in/a%20b").await.expect(204);
        client.delete("/bucket/other").await.expect(204);
        fixture.env.sleep(Duration::from_secs(5)).await;
        let sent = std::mem::take(&mut *targets.sent.lock().unwrap());
        assert_eq!(sent.len(), 1, "{sent:?}");
        assert_eq!(sent[0]["Key"], "bucket/in/a b");
        assert_eq!(sent[0]["Records"][0]["eventName"], "ObjectRemoved:Delete");
        assert_requester(&sent[0], "AWS:000000000000", &fixture, &deleted);
        let waiting = fixture.store.status().await.unwrap().own.events.remove("bad").unwrap();
        assert_eq!((waiting.count, waiting.why.as_str()), (1, "it refuses"));
        assert!(waiting.oldest_ms.is_some_and(|age| (5000..10_000).contains(&age)), "{waiting:?}");

        let rules = rule("good", "s3:ObjectCreated:*", "in/") + &rule("good", "s3:ObjectTagging:*", "");
        client.put("/bucket?notification", set(rules)).await.expect(200);
        let shown = client.get("/bucket?notification").await.expect(200);
        assert_eq!(shown.elements("Event"), ["s3:ObjectCreated:*", "s3:ObjectTagging:*"]);
        let put = client.put("/bucket/in/a%20b", "content").await.expect(200);
        let copy = Request::new("PUT", "/bucket/in/copy").header("x-amz-copy-source", "bucket/in/a%20b");
        let copied = client.send(copy).await.expect(200);
        let untagged = client.delete("/bucket/in/copy?tagging").await.expect(204);
        fixture.env.sleep(Duration::from_secs(60)).await;
        let sent = std::mem::take(&mut *targets.sent.lock().unwrap());
        let record = |event: &Value| event["Records"][0].clone();
        let mut names: Vec<_> = sent.iter().map(|event| record(event)["eventName"].clone()).collect();
        names.sort_by_key(Value::to_string);
        assert_eq!(names, ["ObjectCreated:Copy", "ObjectCreated:Put", "ObjectTagging:Delete"]);
        for (name, reply) in [
            ("ObjectCreated:Put", &put),
            ("ObjectCreated:Copy", &copied),
            ("ObjectTagging:Delete", &untagged),
        ] {
            let event = sent.iter().find(|event| record(event)["eventName"] == name).unwrap();
            assert_requester(event, "AWS:000000000000", &fixture, reply);
        }
        let object = &record(&sent[0])["s3"]["object"];
        assert_eq!((&object["key"], &object["size"]), (&json!("in/a+b"), &json!(7)));

        // The event of an anonymous deletion names the principal `Anonymous`.
        let rules = rule("good", "s3:ObjectRemoved:*", "");
        client.put("/bucket?notification", set(rules)).await.expect(200);
        let policy = r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Principal":"*","Action":"s3:DeleteObject",
            "Resource":"arn:aws:s3:::bucket/*"}]}"#;
        client.put("/bucket?policy", policy).await.expect(204);
        client.write("DELETE /bucket/in/copy HTTP/1.1\r\nHost: localhost\r\n\r\n").await;
        let deleted = client.reply("DELETE").await.expect(204);
        fixture.env.sleep(Duration::from_secs(5)).await;
        let sent = std::mem::take(&mut *targets.sent.lock().unwrap());
        assert_requester(&sent[0], "Anonymous", &fixture, &deleted);

        // A lifecycle rule has no client address, so its events name `s3.amazonaws.com` instead.
        client
            .put("/bucket?notification", set(rule("good", "s3:LifecycleExpiration:*", "")))
            .await
            .expect(200);
        let expires = "<LifecycleConfiguration><Rule><ID>all</ID><Status>Enabled</Status><Filter/>\
            <Expiration><Days>1</Days></Expiration></Rule></LifecycleConfiguration>";
        client.put("/bucket?lifecycle", expires).await.expect(200);
        fixture.env.sleep(3 * DAY).await;
        // Reconnect, because the server has closed the idle connection.
        let mut client = fixture.client().await;
        let sent = std::mem::take(&mut *targets.sent.lock().unwrap());
        let event = &sent[0]["Records"][0];
        assert_eq!(event["eventName"], "LifecycleExpiration:Delete");
        assert_eq!(event["userIdentity"]["principalId"], "s3.amazonaws.com");
        assert_eq!(event["requestParameters"]["sourceIPAddress"], "s3.amazonaws.com");

        client.put("/bucket?notification", set(String::new())).await.expect(200);
        client.put("/bucket/in/c", "content").await.expect(200);
        fixture.env.sleep(Duration::from_secs(5)).await;
        assert!(targets.sent.lock().unwrap().is_empty());
    });
}

#[test]
fn a_bucket_that_is_removed_at_once_loses_no_event() {
    let targets = Arc::new(Targets::default());
    let options = Options { event_targets: Some(targets.clone()), ..Options::default() };
    with_options(0, options, async |fixture| {
        let mut client = fixture.client().await;
        client.put("/bucket", "").await.expect(200);
        client.put("/bucket/key", "content").await.expect(200);
        let rules = rule("good", "s3:ObjectRemoved:*", "");
        let rules = format!("<NotificationConfiguration>{rules}</NotificationConfiguration>");
        client.put("/bucket?notification", rules).await.expect(200);
        client.delete("/bucket/key").await.expect(204);
        client.delete("/bucket").await.expect(204);
        fixture.env.sleep(Duration::from_secs(5)).await;
        let sent = std::mem::take(&mut *targets.sent.lock().unwrap());
        let keys: Vec<_> = sent.iter().map(|event| event["Key"].clone()).collect();
        assert_eq!(keys, ["bucket/key"]);
    });
}

#[test]
fn a_change_feed_is_read_from_a_position_on() {
    with_options(0, Options::default(), |fixture| async move {
        let mut client = fixture.client().await;
        client.put("/bucket", "").await.expect(200);
        client.put("/bucket/before", "x").await.expect(200);
        client.put("/bucket?notification", CHANGE_FEED).await.expect(200);
        let shown = client.get("/bucket?notification").await.expect(200);
        assert_eq!(shown.elements("EventBridgeConfiguration"), [""]);
        let page = |answer: &[u8]| -> Value { serde_json::from_slice(answer).unwrap() };
        let end = page(&client.get("/bucket?changes&position=end").await.expect(200).body);
        assert_eq!(end["changes"], json!([]));
        client.put("/bucket/a", "content").await.expect(200);
        client.delete("/bucket/a").await.expect(204);
        client.delete("/bucket/before").await.expect(204);
        fixture.env.sleep(Duration::from_secs(1)).await;
        let mut seen = Vec::new();
        let mut position = end["position"].as_str().unwrap().to_owned();
        loop {
            let path = format!("/bucket?changes&max-changes=1&position={position}");
            let next = page(&client.get(&path).await.expect(200).body);
            next["position"].as_str().unwrap().clone_into(&mut position);
            for change in next["changes"].as_array().unwrap() {
                seen.push(format!("{} {} {}", change["key"], change["event"], change["size"]));
            }
            if next["hasMore"] == json!(false) {
                break;
            }
        }
        let of_a: Vec<_> = seen.iter().filter(|change| change.starts_with("\"a\"")).collect();
        assert_eq!(of_a, ["\"a\" \"ObjectCreated:Put\" 7", "\"a\" \"ObjectRemoved:Delete\" null"]);
        assert_eq!(seen.len(), 3, "{seen:?}");
        let all = page(&client.get("/bucket?changes").await.expect(200).body);
        assert_eq!(all["changes"].as_array().unwrap().len(), 3);
        assert_eq!(all["changes"][0]["requester"]["principalId"], "AWS:000000000000");
        // An anonymous reader of the change feed does not learn who made a change.
        let policy = r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Principal":"*","Action":"s3:ListBucketVersions",
            "Resource":"arn:aws:s3:::bucket"}]}"#;
        client.put("/bucket?policy", policy).await.expect(204);
        client.write("GET /bucket?changes HTTP/1.1\r\nHost: localhost\r\n\r\n").await;
        let seen_by_others = page(&client.reply("GET").await.expect(200).body);
        assert_eq!(seen_by_others["changes"][0]["key"], all["changes"][0]["key"]);
        assert_eq!(seen_by_others["changes"][0]["requester"], Value::Null);
        client.get("/bucket?changes&position=wrong").await.expect_error(400, "InvalidArgument");
        let some = page(&client.get("/bucket?changes&prefix=be").await.expect(200).body);
        assert_eq!(some["changes"].as_array().unwrap().len(), 1);
        let off = "<NotificationConfiguration/>";
        client.put("/bucket?notification", off).await.expect(200);
        client.get("/bucket?changes").await.expect_error(404, "NoSuchConfiguration");
        fixture.env.sleep(Duration::from_secs(1)).await;
        client.put("/bucket?notification", CHANGE_FEED).await.expect(200);
        client
            .get(&format!("/bucket?changes&position={position}"))
            .await
            .expect_error(410, "ExpiredPosition");
        // Changes made while the feed was disabled are not recorded. The feed must therefore drop all earlier
        // changes, or it would have a hidden gap.
        assert_eq!(page(&client.get("/bucket?changes").await.expect(200).body)["changes"], json!([]));
    });
}

#[test]
fn a_client_hears_nothing_after_its_user_was_removed() {
    with_options(0, Options::default(), |fixture| async move {
        let mut root = fixture.client().await;
        root.put("/bucket", "").await.expect(200);
        root.put("/bucket?notification", CHANGE_FEED).await.expect(200);
        user(&fixture, "alice", &["AdministratorAccess"]).await;
        let mut watches = Vec::new();
        for target in ["/bucket?events=s3%3AObjectCreated%3A%2A", "/minio/admin/v3/trace?s3=true"] {
            let mut alice = fixture.client_of("alice", "secret-of-user").await;
            let signed = alice.sign(&Request::new("GET", target));
            alice.write(signed.head).await;
            watches.push(alice);
        }
        fixture.env.sleep(Duration::from_secs(3)).await;
        root.put("/bucket/before", "x").await.expect(200);
        fixture.env.sleep(Duration::from_secs(3)).await;
        identities(&fixture, json!({ "removeUser": { "name": "alice" } })).await;
        fixture.env.sleep(Duration::from_secs(3)).await;
        root.put("/bucket/too-late", "x").await.expect(200);
        for mut alice in watches {
            let heard = alice.reply("GET").await.expect(200).text();
            assert!(heard.contains("before") && !heard.contains("too-late"), "{heard}");
        }
    });
}

#[test]
fn whoever_begins_to_listen_while_the_server_drains_gets_a_whole_response() {
    with_options(0, Options::default(), |fixture| async move {
        let mut root = fixture.client().await;
        root.put("/bucket", "").await.expect(200);
        root.put("/bucket?notification", CHANGE_FEED).await.expect(200);
        let mut other = fixture.client().await;
        let listen = async {
            for (client, target) in [
                (&mut root, "/bucket?events=s3%3AObjectCreated%3A%2A"),
                (&mut other, "/minio/admin/v3/trace?s3=true"),
            ] {
                let reply = client.get(target).await.expect(200);
                assert_eq!((reply.text().as_str(), reply.header("connection")), ("", Some("close")));
            }
        };
        let (drained, ()) = join(fixture.server.drain(Duration::from_secs(10)), listen).await;
        assert!(drained);
    });
}

#[test]
fn a_client_hears_of_events_while_it_listens() {
    with_options(0, Options::default(), |fixture| async move {
        let mut client = fixture.client().await;
        client.put("/bucket", "").await.expect(200);
        // Listeners get no events of reads, but clients request `s3:ObjectAccessed:*` by default, so it must be
        // accepted.
        let listen =
            "/bucket?events=s3%3AObjectCreated%3A%2A&events=s3%3AObjectAccessed%3A%2A&prefix=in%2F&suffix=";
        client.get(listen).await.expect_error(404, "NoSuchConfiguration");
        client.put("/bucket?notification", CHANGE_FEED).await.expect(200);
        client.put("/bucket/in/before", "x").await.expect(200);
        let policy = r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Principal":"*","Action":"s3:ListenBucketNotification",
            "Resource":"arn:aws:s3:::bucket"}]}"#;
        client.put("/bucket?policy", policy).await.expect(204);
        fixture.env.sleep(Duration::from_secs(1)).await;
        let mut listener = fixture.client().await;
        let signed = listener.sign(&Request::new("GET", listen));
        listener.write(signed.head).await;
        let mut nobody = fixture.client().await;
        nobody.write(format!("GET {listen} HTTP/1.1\r\nHost: localhost\r\n\r\n")).await;
        fixture.env.sleep(Duration::from_secs(1)).await;
        client.put("/bucket/in/a%20b", "content").await.expect(200);
        client.delete("/bucket/in/a%20b").await.expect(204);
        client.put("/bucket/out", "x").await.expect(200);
        // An ordinary response with this few bytes would time out during this wait, but an event stream must
        // not.
        fixture.env.sleep(Duration::from_secs(200)).await;
        let mut client = fixture.client().await;
        client.put("/bucket/in/late", "x").await.expect(200);
        fixture.env.sleep(Duration::from_secs(3)).await;
        client.put("/bucket?notification", "<NotificationConfiguration/>").await.expect(200);
        let heard = listener.reply("GET").await.expect(200).text();
        assert!(heard.starts_with("  ") && heard.len() > 200);
        let events: Vec<Value> = heard.lines().filter_map(|line| serde_json::from_str(line).ok()).collect();
        let objects: Vec<_> =
            events.iter().map(|event| &event["Records"][0]["s3"]["object"]["key"]).collect();
        assert_eq!(objects, ["in/a b", "in/late"]);
        assert_eq!(events[0]["Records"][0]["eventName"], "s3:ObjectCreated:Put");
        assert_eq!(events[0]["Records"][0]["userIdentity"]["principalId"], "AWS:000000000000");
        // An anonymous listener does not learn who made a change.
        let heard = nobody.reply("GET").await.expect(200).text();
        assert!(heard.contains("in/late") && !heard.contains("AWS:000000000000"), "{heard}");
    });
}
