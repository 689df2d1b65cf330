//! The encryption that a multipart upload gets from the sources of its copied parts.

use crate::access::user_with;
use crate::client::{Client, Reply, Request};
use crate::fixture::{Fixture, Machines};
use crate::multipart::{create, list};
use buckets_env::sim::Simulation;
use buckets_ring::coding::Coding;
use buckets_ring::topology::LEVEL_NEWEST;
use buckets_s3_core::server::Options;
use futures::future::{join, join_all};
use serde_json::json;
use std::rc::Rc;
use std::time::Duration;

const ENCRYPTION: &str = "x-amz-server-side-encryption";
const SECRET: &str = "the text of an encrypted object";

/// Runs `test` at a format level, with the encrypted object `/bucket/source`, which contains [`SECRET`].
fn with_source(seed: u64, level: u16, test: impl AsyncFnOnce(&Fixture, Client)) {
    let simulation = Rc::new(Simulation::new(seed));
    let mut machines = Machines::at_level(&simulation, "server", Coding::new(1, 1).unwrap(), level);
    machines.has_master_key = true;
    let fixture = machines.start(Options::default());
    machines.run(async {
        let mut root = fixture.client().await;
        root.put("/bucket", "").await.expect(200);
        root.send(Request::new("PUT", "/bucket/source").header(ENCRYPTION, "AES256").body(SECRET))
            .await
            .expect(200);
        test(&fixture, root).await;
    });
    assert_eq!(fixture.panics(), 0);
}

fn part(upload: &str, number: u16) -> Request {
    Request::new("PUT", &format!("/bucket/copy?partNumber={number}&uploadId={upload}"))
}

fn copied_part(upload: &str, number: u16) -> Request {
    part(upload, number).header("x-amz-copy-source", "bucket/source")
}

/// Completes the upload with the parts that these replies have acknowledged, and reads the object.
async fn complete(client: &mut Client, upload: &str, parts: &[(u16, &Reply)]) -> Reply {
    let etag =
        |reply: &Reply| reply.header("etag").map(str::to_owned).or_else(|| reply.element("ETag")).unwrap();
    let etags: Vec<_> = parts.iter().map(|(number, reply)| (*number, etag(reply))).collect();
    let parts: Vec<_> = etags.iter().map(|(number, etag)| (*number, etag.as_str())).collect();
    client.post(&format!("/bucket/copy?uploadId={upload}"), list(&parts)).await.expect(200);
    client.get("/bucket/copy").await.expect(200)
}

#[test]
fn a_copied_part_of_an_encrypted_object_makes_the_whole_upload_encrypted() {
    with_source(0, LEVEL_NEWEST, async |_, mut root| {
        let upload = create(&mut root, "/bucket/copy").await;
        let copied = root.send(copied_part(&upload, 2)).await.expect(200);
        assert_eq!(copied.header(ENCRYPTION), Some("AES256"));
        let first = "x".repeat(5 << 20);
        let sent = root.send(part(&upload, 1).body(first.as_str())).await.expect(200);
        assert_eq!(sent.header(ENCRYPTION), Some("AES256"));
        let copy = complete(&mut root, &upload, &[(1, &sent), (2, &copied)]).await;
        assert_eq!(copy.header(ENCRYPTION), Some("AES256"));
        assert!(copy.text() == first + SECRET);
    });
}

#[test]
fn a_part_that_was_begun_without_the_key_must_be_sent_again() {
    with_source(0, LEVEL_NEWEST, async |fixture, mut root| {
        let upload = create(&mut root, "/bucket/copy").await;
        let mut slow = fixture.client().await;
        slow.write(slow.sign(&part(&upload, 1).body("plain")).head).await;
        fixture.env.sleep(Duration::from_secs(1)).await;
        root.send(copied_part(&upload, 2)).await.expect(200);
        slow.write("plain").await;
        slow.reply("PUT").await.expect_error(503, "ServiceUnavailable");
        let listed = root.get(&format!("/bucket/copy?uploadId={upload}")).await.expect(200);
        assert_eq!(listed.elements("PartNumber"), ["2"]);
        let again = root.send(part(&upload, 1).body("plain")).await.expect(200);
        let copy = complete(&mut root, &upload, &[(1, &again)]).await;
        assert_eq!((copy.header(ENCRYPTION), copy.text().as_str()), (Some("AES256"), "plain"));
    });
}

#[test]
fn an_upload_with_plain_parts_refuses_an_encrypted_source_and_stays_usable() {
    with_source(0, LEVEL_NEWEST, async |_, mut root| {
        let upload = create(&mut root, "/bucket/copy").await;
        let sent = root.send(part(&upload, 1).body("plain")).await.expect(200);
        let refused = root.send(copied_part(&upload, 2)).await.expect_error(400, "InvalidRequest");
        assert!(refused.text().contains("already has parts without encryption"), "{}", refused.text());
        let copy = complete(&mut root, &upload, &[(1, &sent)]).await;
        assert_eq!((copy.header(ENCRYPTION), copy.text().as_str()), (None, "plain"));
    });
}

/// Whichever request comes first, each acknowledged part is readable, and no encrypted source is stored plain.
#[test]
fn racing_parts_are_all_encrypted_under_one_key_or_all_plain() {
    for seed in 0..3 {
        with_source(seed, LEVEL_NEWEST, async |fixture, mut root| {
            let mut outcomes = [0; 2];
            for round in 0..24 {
                let upload = create(&mut root, "/bucket/copy").await;
                let send = async |request: Request, is_late: bool| {
                    let mut client = fixture.client().await;
                    let micros = if is_late { fixture.env.random_u64() % (1 << (round % 18)) } else { 0 };
                    fixture.env.sleep(Duration::from_micros(micros)).await;
                    client.send(request).await
                };
                let copies =
                    join_all([1, 2, 3].map(|number| send(copied_part(&upload, number), round % 2 == 0)));
                let (copied, mut sent) =
                    join(copies, send(part(&upload, 4).body("plain"), round % 2 == 1)).await;
                let is_encrypted = copied[0].status == 200;
                outcomes[usize::from(is_encrypted)] += 1;
                assert!(copied.iter().all(|reply| reply.status == if is_encrypted { 200 } else { 400 }));
                if sent.status == 503 && is_encrypted {
                    sent = root.send(part(&upload, 4).body("plain")).await;
                }
                let sent = sent.expect(200);
                // Only the last part may be small, so each round checks one of the parts.
                let number = if is_encrypted { 1 + round as u16 / 2 % 4 } else { 4 };
                let (reply, text) =
                    copied.get(usize::from(number) - 1).map_or((&sent, "plain"), |reply| (reply, SECRET));
                let copy = complete(&mut root, &upload, &[(number, reply)]).await;
                assert_eq!((copy.header(ENCRYPTION).is_some(), copy.text().as_str()), (is_encrypted, text));
            }
            assert!(!outcomes.contains(&0), "{outcomes:?}");
        });
    }
}

#[test]
fn a_policy_treats_the_encryption_of_a_copy_in_parts_like_that_of_a_whole_copy() {
    with_source(0, LEVEL_NEWEST, async |fixture, _| {
        let statements = json!([
            { "Effect": "Allow", "Action": "s3:*", "Resource": "*" },
            { "Effect": "Deny", "Action": "s3:PutObject", "Resource": "*",
              "Condition": { "StringEquals": { "s3:x-amz-server-side-encryption": "AES256" } } },
        ]);
        let mut ann = user_with(fixture, "ann", statements).await;
        let whole = || Request::new("PUT", "/bucket/whole").header("x-amz-copy-source", "bucket/source");
        ann.send(whole().header(ENCRYPTION, "AES256")).await.expect(403);
        assert_eq!(ann.send(whole()).await.expect(200).header(ENCRYPTION), Some("AES256"));
        let upload = create(&mut ann, "/bucket/copy").await;
        ann.send(copied_part(&upload, 1)).await.expect(200);
        let second = ann.send(copied_part(&upload, 2)).await.expect(200);
        assert_eq!(complete(&mut ann, &upload, &[(2, &second)]).await.header(ENCRYPTION), Some("AES256"));
    });
}

#[test]
fn before_the_upgrade_is_finished_a_copy_in_parts_must_ask_for_encryption() {
    with_source(0, 12, async |_, mut root| {
        let upload = create(&mut root, "/bucket/copy").await;
        let refused = root.send(copied_part(&upload, 1)).await.expect_error(400, "InvalidRequest").text();
        assert!(refused.contains("--sse AES256") && refused.contains("upgrade finish"), "{refused}");
        let asking = Request::new("POST", "/bucket/copy?uploads").header(ENCRYPTION, "AES256");
        let upload = root.send(asking).await.expect(200).element("UploadId").unwrap();
        let copied = root.send(copied_part(&upload, 1)).await.expect(200);
        assert_eq!(complete(&mut root, &upload, &[(1, &copied)]).await.text(), SECRET);
    });
}
