//! Tests keys, copy sources and headers that MinIO interprets differently from AWS.

use crate::access::{put_policy, user};
use crate::browsers::{form, signed};
use crate::client::{Client, Reply, Request};
use crate::fixture::{Fixture, Machines, with_bucket, with_options};
use crate::headers::send_raw;
use buckets_ring::coding::Coding;
use buckets_s3_core::server::{Compatibility, Options};
use serde_json::json;

fn as_minio() -> Options {
    Options { compatibility: Compatibility::Minio, ..Options::default() }
}

fn with_minio<F: Future<Output = ()>>(test: impl Fn(Fixture, Client) -> F) {
    with_options(0, as_minio(), async |fixture| {
        let mut root = fixture.client().await;
        root.put("/bucket", "").await.expect(200);
        test(fixture, root).await;
    });
}

async fn copy(client: &mut Client, source: &str) -> Reply {
    client.send(Request::new("PUT", "/bucket/copy").header("x-amz-copy-source", source)).await
}

async fn keys(client: &mut Client) -> Vec<String> {
    client.get("/bucket").await.expect(200).elements("Key")
}

/// Uses `a+b` as the source of CopyObject, UploadPartCopy and RenameObject. `copied` is the body that the two
/// copies must read.
async fn check_plus(mut client: Client, copied: &str) {
    client.put("/bucket/a%2Bb", "plus").await.expect(200);
    let space = client.put("/bucket/a%20b", "space").await.expect(200);
    for (source, expected) in [("a+b", copied), ("a%2Bb", "plus"), ("a%20b", "space")] {
        copy(&mut client, &format!("/bucket/{source}")).await.expect(200);
        assert_eq!(client.get("/bucket/copy").await.text(), expected, "{source}");
    }
    let upload = client.post("/bucket/parts?uploads", "").await.element("UploadId").unwrap();
    let part = Request::new("PUT", &format!("/bucket/parts?partNumber=1&uploadId={upload}"));
    let part = client.send(part.header("x-amz-copy-source", "bucket/a+b")).await.expect(200);
    assert_eq!(part.text().contains(space.header("etag").unwrap().trim_matches('"')), copied == "space");
    client
        .send(Request::new("PUT", "/bucket/new?renameObject").header("x-amz-rename-source", "a+b"))
        .await
        .expect(200);
    assert_eq!(client.get("/bucket/new").await.text(), "plus");
}

#[test]
fn a_plus_in_the_source_of_a_copy_is_a_space_only_for_aws() {
    with_bucket(|_, client| check_plus(client, "space"));
    with_minio(|_, client| check_plus(client, "plus"));
}

#[test]
fn slashes_before_a_key_are_dropped_wherever_a_key_is_named() {
    with_minio(|fixture, mut root| async move {
        root.put("/bucket///put", "content").await.expect(200);
        assert_eq!(root.get("/bucket//put").await.text(), "content");
        copy(&mut root, "/bucket//put?versionId=").await.expect(200);
        root.send(
            Request::new("PUT", "/bucket//renamed?renameObject")
                .header("x-amz-rename-source", "/bucket//copy"),
        )
        .await
        .expect(200);
        let upload = root.post("/bucket//parts?uploads", "").await.expect(200).element("UploadId").unwrap();
        let target = format!("/bucket//parts?uploadId={upload}");
        let part = root.put(&format!("{target}&partNumber=1"), "x").await.expect(200);
        let etag = part.header("etag").unwrap();
        let parts = format!(
            "<MultipartUpload><Part><PartNumber>1</PartNumber><ETag>{etag}</ETag></Part></MultipartUpload>"
        );
        root.post(&target, parts).await.expect(200);
        let conditions = r#"{"bucket":"bucket"},{"key":"/form"},["starts-with","$x-amz-credential",""]"#;
        let mut browser = fixture.client().await;
        browser.write(form(&signed(&[("key", "/form")], conditions), "x")).await;
        browser.reply("POST").await.expect(204);
        assert_eq!(keys(&mut root).await, ["form", "parts", "put", "renamed"]);

        root.delete("/bucket//put?versionId=").await.expect(204);
        let deletion =
            ["/form", "//parts", "/renamed"].map(|key| format!("<Object><Key>{key}</Key></Object>")).concat();
        root.post("/bucket?delete", format!("<Delete>{deletion}</Delete>")).await.expect(200);
        root.delete("/bucket//").await.expect(204);
        assert_eq!(keys(&mut root).await, [""; 0]);
    });
}

#[test]
fn policies_see_the_keys_that_the_operation_uses() {
    with_minio(|fixture, mut root| async move {
        for key in ["secret/a", "a%2Bb", "open"] {
            root.put(&format!("/bucket/{key}"), "x").await.expect(200);
        }
        let allow = json!({ "Effect": "Allow", "Action": "s3:*", "Resource": "*" });
        let deny = json!({ "Effect": "Deny", "Action": "s3:*", "Resource": "arn:aws:s3:::bucket/secret/*" });
        let deny_source = json!({
            "Effect": "Deny", "Action": "s3:PutObject", "Resource": "arn:aws:s3:::bucket/*",
            "Condition": { "StringEquals": { "s3:x-amz-copy-source": "bucket/a+b" } },
        });
        put_policy(&fixture, "most", [allow, deny, deny_source]).await;
        let mut alice = user(&fixture, "alice", &["most"]).await;
        for method in ["GET", "PUT", "DELETE"] {
            alice.send(Request::new(method, "/bucket//secret/a")).await.expect(403);
        }
        for (source, status) in [("bucket//secret/a", 403), ("bucket//a+b", 403), ("bucket//open", 200)] {
            copy(&mut alice, source).await.expect(status);
        }
        let rename =
            Request::new("PUT", "/bucket/new?renameObject").header("x-amz-rename-source", "/secret/a");
        alice.send(rename).await.expect(403);
        let reply =
            alice.post("/bucket?delete", "<Delete><Object><Key>/secret/a</Key></Object></Delete>").await;
        assert_eq!(reply.element("Code").as_deref(), Some("AccessDenied"));
        root.get("/bucket/secret/a").await.expect(200);
    });
}

#[test]
fn a_key_that_begins_with_a_slash_has_its_other_slashes_merged() {
    with_minio(|fixture, mut root| async move {
        root.put("/bucket//in//secret///a", "merged").await.expect(200);
        root.put("/bucket//folder//", "").await.expect(200);
        let upload = root.post("/bucket//b//c?uploads", "").await.element("UploadId").unwrap();
        root.put(&format!("/bucket//b//c?uploadId={upload}&partNumber=1"), "x").await.expect(200);
        root.delete(&format!("/bucket/b/c?uploadId={upload}")).await.expect(204);
        copy(&mut root, "bucket//in//secret/a").await.expect(200);
        assert_eq!(keys(&mut root).await, ["copy", "folder/", "in/secret/a"]);

        let allow = json!({ "Effect": "Allow", "Action": "s3:*", "Resource": "*" });
        let deny =
            json!({ "Effect": "Deny", "Action": "s3:*", "Resource": "arn:aws:s3:::bucket/in/secret/*" });
        put_policy(&fixture, "most", [allow, deny]).await;
        let mut alice = user(&fixture, "alice", &["most"]).await;
        for method in ["GET", "PUT", "DELETE"] {
            alice.send(Request::new(method, "/bucket//in//secret/a")).await.expect(403);
        }
        copy(&mut alice, "bucket//in//secret/a").await.expect(403);
        let deletion = "<Delete><Object><Key>/in//secret/a</Key></Object></Delete>";
        assert_eq!(
            alice.post("/bucket?delete", deletion).await.element("Code").as_deref(),
            Some("AccessDenied")
        );

        // The denied user may write a key with repeated slashes. That object keeps its name, and does not take
        // the place of the merged key.
        alice.put("/bucket/in//secret/a", "planted").await.expect(200);
        assert_eq!(root.get("/bucket//in//secret/a").await.text(), "merged");
        root.put("/bucket//in//secret/a", "confidential").await.expect(200);
        assert_eq!(alice.get("/bucket/in//secret/a").await.text(), "planted");
    });
}

#[test]
fn a_forced_deletion_goes_to_no_other_folder() {
    with_minio(|_, mut root| async move {
        root.put("/bucket/logs/a", "x").await.expect(200);
        let request = Request::new("DELETE", "/bucket//logs").header("x-minio-force-delete", "true");
        root.send(request).await.expect_error(400, "InvalidRequest");
        assert_eq!(keys(&mut root).await, ["logs/a"]);
    });
}

#[test]
fn an_object_that_was_stored_with_a_slash_keeps_its_key() {
    let machines = Machines::new(0, Coding::new(1, 1).unwrap());
    let fixture = machines.start(Options::default());
    machines.run(async {
        let mut root = fixture.client().await;
        root.put("/bucket", "").await.expect(200);
        root.put("/bucket//a", "with").await.expect(200);
        root.put("/bucket/a", "without").await.expect(200);
    });
    drop(fixture);
    machines.server_node.crash();
    let fixture = machines.start(as_minio());
    machines.run(async {
        let mut root = fixture.client().await;
        assert_eq!(root.get("/bucket//a").await.text(), "with");
        copy(&mut root, "bucket//a").await.expect(200);
        assert_eq!(root.get("/bucket/copy").await.text(), "with");
        let exact = "<Delete><Object><Key>/a</Key><VersionId>null</VersionId></Object></Delete>";
        root.post("/bucket?delete", exact).await.expect(200);
        assert_eq!(keys(&mut root).await, ["a", "copy"]);
        let replica = Request::new("PUT", "/bucket//a").header("x-amz-replication-status", "REPLICA");
        root.send(replica).await.expect(200);
        assert_eq!(keys(&mut root).await, ["/a", "a", "copy"]);
    });
}

#[test]
fn a_repeated_removal_does_not_reach_the_other_spelling() {
    async fn put_exactly(root: &mut Client) {
        let replica = Request::new("PUT", "/bucket//a").header("x-amz-replication-status", "REPLICA");
        root.send(replica).await.expect(200);
    }
    async fn delete(root: &mut Client, objects: &str) -> Option<String> {
        root.post("/bucket?delete", format!("<Delete>{objects}</Delete>")).await.expect(200).element("Code")
    }
    with_minio(|_, mut root| async move {
        let refused = Some("InvalidRequest".to_owned());
        put_exactly(&mut root).await;
        root.put("/bucket/a", "other").await.expect(200);
        for _ in 0..2 {
            root.delete("/bucket//a").await.expect_error(400, "InvalidRequest");
            assert_eq!(delete(&mut root, "<Object><Key>/a</Key></Object>").await, refused);
            let rename =
                Request::new("PUT", "/bucket/b?renameObject").header("x-amz-rename-source", "/bucket//a");
            root.send(rename).await.expect_error(400, "InvalidRequest");
        }
        assert_eq!(keys(&mut root).await, ["/a", "a"]);

        root.delete("/bucket//a?versionId=null").await.expect(204);
        root.delete("/bucket//a?versionId=null").await.expect_error(400, "InvalidRequest");
        assert_eq!(
            delete(&mut root, "<Object><Key>/a</Key><VersionId>null</VersionId></Object>").await,
            refused
        );
        assert_eq!(keys(&mut root).await, ["a"]);

        // A client that empties the bucket names both keys.
        put_exactly(&mut root).await;
        assert_eq!(
            delete(&mut root, "<Object><Key>/a</Key></Object><Object><Key>a</Key></Object>").await,
            None
        );
        put_exactly(&mut root).await;
        root.delete("/bucket//a").await.expect(204);
        assert_eq!(keys(&mut root).await, [""; 0]);

        put_exactly(&mut root).await;
        root.put("/bucket/a", "other").await.expect(200);
        let versioning = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
        root.put("/bucket?versioning", versioning).await.expect(200);
        for _ in 0..2 {
            root.delete("/bucket//a").await.expect(204);
        }
        assert_eq!(keys(&mut root).await, ["a"]);
    });
}

#[test]
fn only_as_minio_an_upload_can_be_aborted_twice() {
    let abort_twice = |mut client: Client, status| async move {
        let upload = client.post("/bucket/key?uploads", "").await.element("UploadId").unwrap();
        client.delete(&format!("/bucket/key?uploadId={upload}")).await.expect(204);
        for upload in [upload.as_str(), "of-another-server"] {
            client.delete(&format!("/bucket/key?uploadId={upload}")).await.expect(status);
        }
        client.delete(&format!("/missing/key?uploadId={upload}")).await.expect_error(404, "NoSuchBucket");
    };
    with_bucket(|_, client| abort_twice(client, 404));
    with_minio(|_, client| abort_twice(client, 204));
}

#[test]
fn as_minio_an_unsigned_grant_is_ignored_only_where_a_signed_one_would_be() {
    const PUBLIC: &str = "x-amz-acl: public-read\r\n";
    with_bucket(|fixture, root| async move {
        send_raw(&fixture, "PUT", &root.presign("PUT", "/bucket/key", 60), PUBLIC, "x").await.expect(403);
    });
    with_minio(|fixture, mut root| async move {
        let url = root.presign("PUT", "/bucket/key", 60);
        send_raw(&fixture, "PUT", &url, PUBLIC, "x").await.expect(200);
        send_raw(&fixture, "PUT", &url, "x-amz-tagging: a=b\r\n", "x").await.expect(403);
        let lists = "<OwnershipControls><Rule><ObjectOwnership>ObjectWriter</ObjectOwnership></Rule></OwnershipControls>";
        root.put("/bucket?ownershipControls", lists).await.expect(200);
        send_raw(&fixture, "PUT", &url, PUBLIC, "x").await.expect(403);
        send_raw(&fixture, "GET", "/bucket/key", "", "").await.expect(403);
    });
}

#[test]
fn as_minio_an_empty_condition_is_none() {
    with_minio(|_, mut root| async move {
        root.send(
            Request::new("PUT", "/bucket/key").header("if-match", "").header("x-amz-checksum-crc32", ""),
        )
        .await
        .expect(200);
    });
}
