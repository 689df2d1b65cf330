//! Notifications and listeners, where MinIO differs from AWS.

use crate::access::{account, anonymous, user_with};
use crate::client::{Client, Request};
use crate::events::{CHANGE_FEED, Targets, rule};
use crate::fixture::{ACCESS_KEY, DAY, Fixture, with_options};
use buckets_s3_core::server::{Compatibility, Options};
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;

const BOTH: [Compatibility; 2] = [Compatibility::Aws, Compatibility::Minio];
const LISTEN: &str = "/bucket?events=s3%3AObjectCreated%3A%2A";
const NO_RULES: &str = "<NotificationConfiguration/>";
/// The percent-encoded path of the object `in/ä b+c`.
const OBJECT: &str = "/bucket/in/%C3%A4%20b%2Bc";

/// Runs `test` with a client that has created `/bucket`.
fn with_targets<F: Future<Output = ()>>(
    compatibility: Compatibility,
    test: impl Fn(Fixture, Client, Arc<Targets>) -> F,
) {
    let targets = Arc::new(Targets::default());
    let options = Options { compatibility, event_targets: Some(targets.clone()), ..Options::default() };
    with_options(0, options, async |fixture| {
        let mut root = fixture.client().await;
        root.put("/bucket", "").await.expect(200);
        test(fixture, root, targets.clone()).await;
    });
}

fn set(event: &str, prefix: &str) -> Request {
    let rules =
        format!("<NotificationConfiguration>{}</NotificationConfiguration>", rule("good", event, prefix));
    Request::new("PUT", "/bucket?notification").body(rules)
}

/// Waits three seconds, and returns the event records that the target has received since the last call.
async fn records(fixture: &Fixture, targets: &Targets) -> Vec<Value> {
    fixture.env.sleep(Duration::from_secs(3)).await;
    targets.sent.lock().unwrap().drain(..).map(|event| event["Records"][0].clone()).collect()
}

async fn listen(fixture: &Fixture, target: &str) -> Client {
    let mut listener = fixture.client().await;
    let signed = listener.sign(&Request::new("GET", target));
    listener.write(signed.head).await;
    fixture.env.sleep(Duration::from_secs(2)).await;
    listener
}

/// Terminates a listener's response by changing the bucket's tags, and returns the lines of that response.
async fn lines_heard(fixture: &Fixture, mut listener: Client) -> Vec<String> {
    fixture.env.sleep(Duration::from_secs(3)).await;
    let tags = "<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>";
    fixture.client().await.put("/bucket?tagging", tags).await;
    listener.reply("GET").await.expect(200).text().lines().map(str::to_owned).collect()
}

/// Returns the object keys of the events in `lines`. Fails on a line that is not JSON, as MinIO's SDK for Go
/// does.
fn keys_in(lines: &[String]) -> Vec<String> {
    let documents = lines.iter().map(|line| serde_json::from_str::<Value>(line).unwrap());
    documents
        .filter_map(|event| Some(event["Records"][0]["s3"]["object"]["key"].as_str()?.to_owned()))
        .collect()
}

#[test]
fn a_listener_to_all_buckets_hears_those_that_it_may_until_there_is_a_new_one() {
    const ALL: &str = "/?events=s3%3AObjectCreated%3A%2A";
    with_targets(Compatibility::Minio, |fixture, mut root, _| async move {
        let (_, mut tenant) = account(&fixture, "tenant").await;
        tenant.put("/foreign", "").await.expect(200);
        root.put("/second", "").await.expect(200);
        anonymous(&fixture, "GET", ALL, "").await.expect(403);
        root.get(&format!("{ALL}&events=s3%3ABucketCreated%3A%2A")).await.expect(501);
        let statements = json!([
            { "Effect": "Allow", "Action": "s3:*", "Resource": "*" },
            { "Effect": "Deny", "Action": "s3:*", "Resource": "arn:aws:s3:::second" },
        ]);
        let mut limited = user_with(&fixture, "ann", statements).await;
        let signed = limited.sign(&Request::new("GET", ALL));
        limited.write(signed.head).await;
        let unlimited = listen(&fixture, ALL).await;
        fixture.env.sleep(Duration::from_secs(5)).await;
        root.put("/bucket/a", "").await.expect(200);
        root.put("/second/b", "").await.expect(200);
        tenant.put("/foreign/c", "").await.expect(200);
        fixture.env.sleep(Duration::from_secs(3)).await;
        root.put("/third", "").await.expect(200);
        for (mut listener, expected) in [(limited, "a"), (unlimited, "ab")] {
            let lines =
                Vec::from_iter(listener.reply("GET").await.expect(200).text().lines().map(str::to_owned));
            assert_eq!(keys_in(&lines).concat(), expected);
        }
    });
}

#[test]
fn a_record_has_the_fields_of_aws_or_of_minio_also_if_the_object_is_gone() {
    for compatibility in BOTH {
        with_targets(compatibility, |fixture, mut root, targets| async move {
            root.send(set("s3:ObjectCreated:*", "")).await.expect(200);
            let put = Request::new("PUT", OBJECT).header("content-type", "image/png");
            root.send(put.header("x-amz-meta-my-album", "pets").header("x-amz-tagging", "a=b"))
                .await
                .expect(200);
            root.delete(OBJECT).await.expect(204);
            let record = records(&fixture, &targets).await.remove(0);
            let object = &record["s3"]["object"];
            let found = json!([
                record["eventName"],
                record["eventSource"],
                record["userIdentity"]["principalId"],
                object["key"],
                object["contentType"],
                object["userMetadata"],
            ]);
            let metadata = json!({ "content-type": "image/png", "X-Amz-Meta-My-Album": "pets" });
            let expected = match compatibility {
                Compatibility::Aws => {
                    json!(["ObjectCreated:Put", "aws:s3", "AWS:000000000000", "in/%C3%A4+b%2Bc", null, null])
                }
                Compatibility::Minio => {
                    json!([
                        "s3:ObjectCreated:Put",
                        "minio:s3",
                        ACCESS_KEY,
                        "in%2F%C3%A4+b%2Bc",
                        "image/png",
                        metadata
                    ])
                }
            };
            assert_eq!(found, expected);
        });
    }
}

#[test]
fn a_record_names_the_region_of_its_bucket() {
    with_targets(Compatibility::Aws, |fixture, mut root, targets| async move {
        root.delete("/bucket").await.expect(204);
        let region = "<CreateBucketConfiguration><LocationConstraint>eu-west-3</LocationConstraint></CreateBucketConfiguration>";
        root.put("/bucket", region).await.expect(200);
        root.send(set("s3:ObjectCreated:*", "")).await.expect(200);
        root.put(OBJECT, "x").await.expect(200);
        assert_eq!(records(&fixture, &targets).await[0]["awsRegion"], "eu-west-3");
    });
}

#[test]
fn as_in_minio_tags_count_as_creations_and_expirations_as_removals() {
    let expires = "<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter/>\
        <Expiration><Days>1</Days></Expiration></Rule></LifecycleConfiguration>";
    for (compatibility, event, expected) in [
        (Compatibility::Aws, "s3:ObjectCreated:*", None),
        (Compatibility::Aws, "s3:ObjectRemoved:*", None),
        (Compatibility::Minio, "s3:ObjectCreated:*", Some("s3:ObjectCreated:DeleteTagging")),
        (Compatibility::Minio, "s3:ObjectRemoved:*", Some("s3:ObjectRemoved:Delete")),
        (Compatibility::Minio, "s3:LifecycleExpiration:*", Some("s3:LifecycleExpiration:Delete")),
    ] {
        with_targets(compatibility, |fixture, mut root, targets| async move {
            root.send(Request::new("PUT", "/bucket/key").header("x-amz-tagging", "a=b")).await.expect(200);
            root.send(set(event, "")).await.expect(200);
            root.delete("/bucket/key?tagging").await.expect(204);
            root.put("/bucket?lifecycle", expires).await.expect(200);
            fixture.env.sleep(3 * DAY).await;
            let records = records(&fixture, &targets).await;
            let names: Vec<_> = records.iter().map(|record| record["eventName"].as_str().unwrap()).collect();
            assert_eq!(names, Vec::from_iter(expected), "{event}");
        });
    }
}

#[test]
fn a_filter_with_a_star_chooses_keys_for_targets_and_listeners() {
    for compatibility in BOTH {
        with_targets(compatibility, |fixture, mut root, targets| async move {
            root.put("/bucket?notification", CHANGE_FEED).await.expect(200);
            let listener = listen(&fixture, &format!("{LISTEN}&ping=10&prefix=i%2A%2F&suffix=b%2B%2A")).await;
            // `mc event add` sends this request.
            let added = set("s3:ObjectCreated:*", "i*/")
                .header("user-agent", "MinIO (linux; amd64) minio-go/v7.0.90");
            root.send(added).await.expect(200);
            for object in [OBJECT, "/bucket/out/b%2B"] {
                root.put(object, "x").await.expect(200);
            }
            assert_eq!(records(&fixture, &targets).await.len(), 1);
            assert_eq!(keys_in(&lines_heard(&fixture, listener).await), ["in/ä b+c"]);
        });
    }
}

#[test]
fn a_listener_that_could_hear_nothing_is_refused() {
    with_targets(Compatibility::Minio, |_, mut root, _| async move {
        for query in
            ["events=s3%3AObjectAccessed%3A%2A", "events=put", "events=", "events=s3%3A%2A&prefix=a%2A%3F"]
        {
            root.get(&format!("/bucket?{query}")).await.expect_error(400, "InvalidArgument");
        }
        root.send(set("s3:ObjectCreated:*", "a*?")).await.expect_error(400, "InvalidArgument");
    });
}

#[test]
fn as_in_minio_listening_needs_no_setting_and_outlasts_changes_of_rules() {
    with_targets(Compatibility::Minio, |fixture, mut root, _| async move {
        let policy = r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Principal":"*",
            "Action":"s3:ListenBucketNotification","Resource":"arn:aws:s3:::bucket"}]}"#;
        root.put("/bucket?policy", policy).await.expect(204);
        // Only a listener from the bucket owner's account enables the change feed.
        anonymous(&fixture, "GET", LISTEN, "").await.expect_error(404, "NoSuchConfiguration");
        let listener = listen(&fixture, &format!("{LISTEN}&ping=10")).await;
        root.send(set("s3:ObjectCreated:*", "in/")).await.expect(200);
        assert_eq!(root.get("/bucket?notification").await.expect(200).elements("Name"), ["prefix"]);
        root.put("/bucket?notification", NO_RULES).await.expect(200);
        root.put("/bucket/key", "x").await.expect(200);
        assert_eq!(keys_in(&lines_heard(&fixture, listener).await), ["key"]);
        // The bucket has no rules left to remove, so this empty configuration disables the change feed.
        root.put("/bucket?notification", NO_RULES).await.expect(200);
        root.get("/bucket?changes").await.expect_error(404, "NoSuchConfiguration");
    });
}
