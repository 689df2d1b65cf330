//! Tests PUTs whose bodies are too long for one part. The limit for one part is 25 MiB here.

use crate::client::{Client, Request};
use crate::fixture::{Fixture, Machines, with_bucket};

use buckets_ring::coding::Coding;
use buckets_s3_core::server::{Compatibility, Options};
use std::time::Duration;

const ONE_PART_BYTES: usize = 25 << 20;

fn with_long_puts(test: impl AsyncFnOnce(&Fixture, Client, Vec<u8>)) {
    let mut machines = Machines::new(0, Coding::new(1, 1).unwrap());
    machines.has_master_key = true;
    machines.limits.one_part_bytes_max = ONE_PART_BYTES as u64;
    let fixture = machines.start(Options { compatibility: Compatibility::Minio, ..Options::default() });
    machines.run(async {
        let mut root = fixture.client().await;
        root.put("/bucket", "").await.expect(200);
        let body = (0..=ONE_PART_BYTES).map(|at| (at % 251) as u8).collect();
        test(&fixture, root, body).await;
    });
}

fn put(key: &str, body: &[u8]) -> Request {
    Request::new("PUT", &format!("/bucket/{key}")).body(body).payload("UNSIGNED-PAYLOAD")
}

async fn expect_no_upload(root: &mut Client) {
    assert_eq!(root.get("/bucket?uploads").await.expect(200).elements("UploadId"), [""; 0]);
}

#[test]
fn a_long_body_becomes_an_object_with_the_headers_and_the_event_of_its_request() {
    with_long_puts(async |fixture, mut root, body| {
        let feed = "<NotificationConfiguration><EventBridgeConfiguration/></NotificationConfiguration>";
        root.put("/bucket?notification", feed).await.expect(200);
        let request =
            put("dump", &body).header("x-amz-meta-of", "db").header("x-amz-server-side-encryption", "AES256");
        let stored = root.send(request).await.expect(200);
        assert!(stored.header("etag").unwrap().ends_with("-6\""));
        let read = root.get("/bucket/dump").await.expect(200);
        assert!(read.body == body);
        assert_eq!(read.header("x-amz-meta-of"), Some("db"));
        assert_eq!(read.header("x-amz-server-side-encryption"), Some("AES256"));
        expect_no_upload(&mut root).await;
        fixture.env.sleep(Duration::from_secs(5)).await;
        let changes = root.get("/bucket?changes").await.expect(200).text();
        assert!(changes.contains("ObjectCreated:Put"), "{changes}");
    });
}

#[test]
fn a_long_body_that_is_refused_at_its_end_leaves_nothing() {
    with_long_puts(async |fixture, mut root, body| {
        root.put("/bucket/dump", "old").await.expect(200);
        for (request, status) in [
            (put("dump", &body).header("content-md5", "AAAAAAAAAAAAAAAAAAAAAA=="), 400),
            (put("dump", &body).header("x-amz-checksum-crc32", "AAAAAA=="), 400),
            (put("dump", &body).payload(&"0".repeat(64)), 400),
            (put("dump", &body).header("if-none-match", "*"), 412),
        ] {
            fixture.client().await.send(request).await.expect(status);
            let mut root = fixture.client().await;
            assert_eq!(root.get("/bucket/dump").await.text(), "old");
            expect_no_upload(&mut root).await;
        }
    });
}

#[test]
fn a_put_may_have_5_tib_only_as_minio_and_a_part_never() {
    async fn announce(fixture: &Fixture, target: &str, length: u64) -> Option<String> {
        let request = Request::new("PUT", target).header("content-length", &length.to_string());
        let reply = fixture.client().await.send(request.payload("UNSIGNED-PAYLOAD")).await;
        reply.expect_error(400, "EntityTooLarge").element("MaxSizeAllowed")
    }
    let gib5 = Some((5_u64 << 30).to_string());
    with_bucket(async |fixture, _| assert_eq!(announce(&fixture, "/bucket/key", 6 << 30).await, gib5));
    with_long_puts(async |fixture, mut root, _| {
        assert_eq!(announce(fixture, "/bucket/key", 6 << 40).await, Some((5_u64 << 40).to_string()));
        let upload = root.post("/bucket/key?uploads", "").await.element("UploadId").unwrap();
        let part = format!("/bucket/key?partNumber=1&uploadId={upload}");
        assert_eq!(announce(fixture, &part, 6 << 30).await, gib5);
    });
}
