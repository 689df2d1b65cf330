//! Tests the conditional writes that only MinIO supports.

use crate::access::{put_policy, user};
use crate::client::{Client, Request};
use crate::fixture::{Fixture, with_options};
use buckets_s3_core::server::{Compatibility, Options};
use futures::future::join_all;
use serde_json::json;
use std::time::Duration;

/// Runs `test` with a client that has written the body `one` to `/bucket/key`, and with that object's ETag.
fn with_object<F: Future<Output = ()>>(seed: u64, test: impl Fn(Fixture, Client, String) -> F) {
    let options = Options { compatibility: Compatibility::Minio, ..Options::default() };
    with_options(seed, options, async |fixture| {
        let mut root = fixture.client().await;
        root.put("/bucket", "").await.expect(200);
        let etag = root.put("/bucket/key", "one").await.expect(200).header("etag").unwrap().to_owned();
        test(fixture, root, etag).await;
    });
}

fn put_unless(etags: &str, body: &str) -> Request {
    Request::new("PUT", "/bucket/key").header("if-none-match", etags).body(body)
}

#[test]
fn a_write_happens_unless_the_object_has_a_listed_etag() {
    with_object(0, |fixture, mut root, one| async move {
        root.put("/bucket/source", "copied").await.expect(200);
        let copy = |etag: &str| put_unless(etag, "").header("x-amz-copy-source", "/bucket/source");
        for request in [
            put_unless(&one, "two"),
            put_unless(&format!("\"other\", W/{one}"), "two"),
            put_unless("\"*\"", "two"),
            put_unless(&one, "two").header("if-match", &one),
            put_unless("\"other\"", "two").header("if-match", "\"other\""),
            copy(&one),
        ] {
            let refused = fixture.client().await.send(request).await;
            refused.expect_error(412, "PreconditionFailed");
            assert_eq!(fixture.stored("bucket", "key").await.unwrap(), b"one");
        }
        root.send(put_unless("\"other\"", "two").header("if-match", &one)).await.expect(200);
        root.send(copy(&one)).await.expect(200);
        assert_eq!(fixture.stored("bucket", "key").await.unwrap(), b"copied");
        root.delete("/bucket/key").await.expect(204);
        let of_missing = put_unless(&one, "").header("if-match", "*");
        root.send(of_missing).await.expect_error(404, "NoSuchKey");
        root.send(put_unless(&one, "one")).await.expect(200);
    });
}

#[test]
fn of_writers_that_race_with_the_same_content_one_writes() {
    for seed in 0..5 {
        with_object(seed, |fixture, mut root, _| async move {
            let two = root.put("/bucket/two", "two").await.expect(200).header("etag").unwrap().to_owned();
            let write = async |_| fixture.client().await.send(put_unless(&two, "two")).await.status;
            let mut statuses = join_all((0..3).map(write)).await;
            statuses.sort_unstable();
            assert_eq!(statuses, [200, 412, 412]);
        });
    }
}

#[test]
fn a_condition_that_holds_after_another_write_is_not_reported_as_failed() {
    with_object(0, |fixture, mut root, _| async move {
        let mut slow = fixture.client().await;
        let signed = slow.sign(&put_unless("\"other\"", "late"));
        slow.write(signed.head).await;
        fixture.env.sleep(Duration::from_millis(200)).await;
        root.put("/bucket/key", "two").await.expect(200);
        slow.write("late").await;
        slow.reply("PUT").await.expect_error(503, "SlowDown");
        assert_eq!(fixture.stored("bucket", "key").await.unwrap(), b"two");
    });
}

#[test]
fn an_etag_neither_counts_as_a_write_of_a_new_object_nor_reveals_content() {
    with_object(0, |fixture, _, one| async move {
        let allow = |actions: &[&str]| json!({ "Effect": "Allow", "Action": actions, "Resource": "*" });
        let unless_conditional = json!({
            "Effect": "Deny", "Action": "s3:PutObject", "Resource": "*",
            "Condition": { "Null": { "s3:if-none-match": "true", "s3:if-match": "true" } },
        });
        put_policy(&fixture, "careful", [allow(&["s3:*"]), unless_conditional]).await;
        put_policy(&fixture, "blind", [allow(&["s3:PutObject"])]).await;
        let mut alice = user(&fixture, "alice", &["careful"]).await;
        let mut bob = user(&fixture, "bob", &["blind"]).await;
        for request in
            [put_unless("\"other\"", ""), put_unless("", ""), put_unless("", "").header("if-match", "")]
        {
            alice.send(request).await.expect_error(403, "AccessDenied");
        }
        alice.send(put_unless("*", "")).await.expect_error(412, "PreconditionFailed");
        bob.send(put_unless(&one, "")).await.expect_error(403, "AccessDenied");
        assert_eq!(fixture.stored("bucket", "key").await.unwrap(), b"one");
    });
}
