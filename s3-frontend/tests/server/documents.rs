//! Tests the limits on XML documents in request bodies: long documents, unfinished documents, and too many at
//! once.

use crate::client::{Client, Request};
use crate::fixture::{small_limits, with_bucket, with_options};
use buckets_s3_core::server::{Limits, Options};

/// A document length that is large enough to count towards the memory limit for documents.
const LONG: usize = 180 << 10;

/// Pads a document to `LONG` bytes with an XML comment.
fn long(document: &str) -> Vec<u8> {
    format!("{document}<!--{}-->", " ".repeat(LONG - document.len() - "<!---->".len())).into_bytes()
}

/// Sends the head of a request that announces a document of `LONG` bytes, and the first `sent` bytes of the
/// body.
async fn begin(client: &mut Client, target: &str, sent: usize) {
    let request =
        Request::new("POST", target).header("content-length", &LONG.to_string()).payload("UNSIGNED-PAYLOAD");
    let head = client.sign(&request).head;
    client.write(head).await;
    client.write(vec![b' '; sent]).await;
}

async fn new_upload(client: &mut Client) -> (String, String) {
    let upload = client.post("/bucket/key?uploads", "").await.expect(200).element("UploadId").unwrap();
    let target = format!("/bucket/key?uploadId={upload}");
    let part = client.put(&format!("{target}&partNumber=1"), "part").await.expect(200);
    let etag = part.header("etag").unwrap();
    let list = format!(
        "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>{etag}</ETag></Part></CompleteMultipartUpload>"
    );
    (target, list)
}

#[test]
fn a_long_document_for_a_missing_bucket_or_upload_is_not_read() {
    with_bucket(|fixture, mut client| async move {
        let begun = fixture.env.now();
        let upload = "0".repeat(32);
        begin(&mut client, &format!("/bucket/key?uploadId={upload}"), 0).await;
        client.reply("POST").await.expect_error(404, "NoSuchUpload");
        let mut client = fixture.client().await;
        begin(&mut client, "/missing?delete", 0).await;
        client.reply("POST").await.expect_error(404, "NoSuchBucket");
        assert!(fixture.env.now().since(begun).as_secs() == 0);
    });
}

#[test]
fn a_long_list_of_parts_may_be_sent_again() {
    with_bucket(|_, mut client| async move {
        let (target, list) = new_upload(&mut client).await;
        let first = client.post(&target, long(&list)).await.expect(200);
        assert_eq!(client.post(&target, long(&list)).await.expect(200).body, first.body);
        client.put("/bucket/key", "newer").await.expect(200);
        assert_eq!(client.post(&target, long(&list)).await.expect(200).body, first.body);
        client.delete("/bucket/key").await.expect(204);
        assert_eq!(client.post(&target, long(&list)).await.expect(200).body, first.body);
        client.get("/bucket/key").await.expect_error(404, "NoSuchKey");
    });
}

#[test]
fn long_documents_share_a_budget_that_counts_what_has_arrived() {
    let limits = Limits { connections_max: 100, in_flight_max: 100, ..small_limits() };
    with_options(0, Options { limits, ..Options::default() }, |fixture| async move {
        let mut client = fixture.client().await;
        client.put("/bucket", "").await.expect(200);
        let (target, list) = new_upload(&mut client).await;
        let mut announced = Vec::new();
        for _ in 0..10 {
            let mut other = fixture.client().await;
            begin(&mut other, &target, 0).await;
            announced.push(other);
        }
        let mut unfinished = fixture.client().await;
        begin(&mut unfinished, &target, LONG - 1).await;
        fixture.env.sleep(std::time::Duration::from_secs(1)).await;

        let deletion = "<Delete><Object><Key>other</Key></Object></Delete>";
        client.post("/bucket?delete", long(deletion)).await.expect_error(503, "SlowDown");
        client = fixture.client().await;
        client.post("/bucket?delete", deletion).await.expect(200);
        drop(unfinished);
        fixture.env.sleep(std::time::Duration::from_secs(1)).await;
        client.post("/bucket?delete", long(deletion)).await.expect(200);
        client.post(&target, long(&list)).await.expect(200);
    });
}
