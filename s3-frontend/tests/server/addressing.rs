//! Tests virtual-hosted-style and path-style addressing of buckets.

use crate::client::{Client, Request};
use crate::fixture::{Fixture, with_options};
use buckets_s3_core::server::Options;
use std::future::Future;

fn with_domain<F: Future<Output = ()>>(test: impl Fn(Fixture) -> F) {
    let options = Options { domains: vec!["s3.example.com".to_owned()], ..Options::default() };
    with_options(0, options, test);
}

async fn client_of(fixture: &Fixture, host: &str) -> Client {
    let mut client = fixture.client().await;
    client.host = host.to_owned();
    client
}

#[test]
fn a_host_below_the_domain_names_the_bucket() {
    with_domain(|fixture| async move {
        let mut client = client_of(&fixture, "bucket.s3.example.com:9000").await;
        client.put("/key", "x").await.expect_error(404, "NoSuchBucket");
        client.put("/", "").await.expect(200);
        client.put("/key", "x").await.expect(200);
        assert_eq!(fixture.stored("bucket", "key").await.unwrap(), b"x");
        assert_eq!(client.get("/").await.expect(200).elements("Key"), ["key"]);

        let mut by_path = client_of(&fixture, "s3.example.com").await;
        assert_eq!(by_path.get("/bucket/key").await.expect(200).body, b"x");
        assert_eq!(by_path.get("/").await.expect(200).elements("Name"), ["bucket"]);
    });
}

#[test]
fn the_host_of_the_target_cannot_lead_to_another_bucket() {
    with_domain(|fixture| async move {
        let mut client = client_of(&fixture, "open.s3.example.com").await;
        client.put("/", "").await.expect(200);
        client.put("/key", "open").await.expect(200);
        let mut other = client_of(&fixture, "closed.s3.example.com").await;
        other.put("/", "").await.expect(200);
        other.put("/key", "closed").await.expect(200);

        let signed = client.presign("GET", "/key", 60);
        let get =
            |host: &str| format!("GET http://{host}{signed} HTTP/1.1\r\nHost: open.s3.example.com\r\n\r\n");
        client.write(get("Open.s3.example.com")).await;
        assert_eq!(client.reply("GET").await.expect(200).body, b"open");
        client.write(get("closed.s3.example.com")).await;
        client.reply("GET").await.expect_error(400, "BadRequest");
    });
}

#[test]
fn the_admin_interface_is_reached_by_path_only() {
    with_domain(|fixture| async move {
        client_of(&fixture, "s3.example.com").await.get("/buckets/admin/v1/info").await.expect(200);
        let mut client = client_of(&fixture, "buckets.s3.example.com").await;
        client.get("/admin/v1/info").await.expect_error(400, "InvalidBucketName");
    });
}

#[test]
fn a_completed_upload_says_where_the_object_is() {
    with_domain(|fixture| async move {
        client_of(&fixture, "s3.example.com").await.put("/bucket", "").await.expect(200);
        for (host, key, expected) in [
            ("s3.example.com", "/bucket/a%20key", "http://s3.example.com/bucket/a%20key"),
            ("bucket.s3.example.com", "/a%20key", "http://bucket.s3.example.com/a%20key"),
        ] {
            let mut client = client_of(&fixture, host).await;
            let begun = client.post(&format!("{key}?uploads"), "").await.expect(200);
            let upload = begun.element("UploadId").unwrap();
            let part = client.put(&format!("{key}?partNumber=1&uploadId={upload}"), "x").await.expect(200);
            let parts = format!(
                "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>{}</ETag></Part></CompleteMultipartUpload>",
                part.header("etag").unwrap()
            );
            let completed =
                client.send(Request::new("POST", &format!("{key}?uploadId={upload}")).body(parts));
            assert_eq!(completed.await.expect(200).element("Location").as_deref(), Some(expected));
        }
    });
}
