//! Tests that the copy of an encrypted object is encrypted, or is not made.

use super::both_ways::{add_buckets_and_targets, errors, one_way, settle};
use super::{Other, RULES, options};
use crate::client::Request;
use crate::fixture::{Machines, VERSIONED};
use crate::sites::world::World;
use buckets_env::sim::sweep;
use buckets_ring::coding::Coding;
use buckets_s3_core::server::HttpResponse;
use serde_json::json;
use std::sync::Arc;

const METHOD: &str = "x-amz-server-side-encryption";

fn put_encrypted(world: &World, path: &str, method: &str) {
    world.send(0, Request::new("PUT", path).header(METHOD, method).body("secret")).expect(200);
}

#[test]
fn copies_of_encrypted_objects_are_encrypted() {
    sweep(0..2, |seed| {
        // The user at the target may not read the bucket's default encryption.
        let allowed = json!([{ "Effect": "Allow", "NotAction": "s3:GetEncryption*", "Resource": "*" }]);
        let world = one_way(seed, &allowed);
        put_encrypted(&world, "/bucket/s3", "AES256");
        put_encrypted(&world, "/bucket/kms", "aws:kms");
        let created = world.send(0, Request::new("POST", "/bucket/parts?uploads").header(METHOD, "AES256"));
        let upload = format!("/bucket/parts?uploadId={}", created.expect(200).elements("UploadId")[0]);
        let part = world.put(0, &format!("{upload}&partNumber=1"), "secret").expect(200);
        let parts = format!(
            "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>{}</ETag></Part></CompleteMultipartUpload>",
            part.header("etag").unwrap()
        );
        world.send(0, Request::new("POST", &upload).body(parts)).expect(200);
        world.put(0, "/bucket/plain", "public").expect(200);
        settle(&world);
        for path in ["/bucket/s3", "/bucket/kms", "/bucket/parts"] {
            assert_eq!(world.get(1, path).expect(200).header(METHOD), Some("AES256"), "{path}");
            assert_eq!(world.get(0, path).header("x-amz-replication-status"), Some("COMPLETED"), "{path}");
        }
        assert_eq!(world.get(1, "/bucket/plain").expect(200).header(METHOD), None);
    });
}

#[test]
fn a_copy_gets_the_default_key_of_the_target() {
    let world = one_way(0, &json!([{ "Effect": "Allow", "Action": "s3:*", "Resource": "*" }]));
    let default = "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault>\
                   <SSEAlgorithm>aws:kms</SSEAlgorithm><KMSMasterKeyID>copies</KMSMasterKeyID>\
                   </ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>";
    world.put(1, "/bucket?encryption", default).expect(200);
    put_encrypted(&world, "/bucket/key", "AES256");
    settle(&world);
    let copy = world.get(1, "/bucket/key").expect(200);
    assert_eq!(copy.header("x-amz-server-side-encryption-aws-kms-key-id"), Some("copies"));
}

#[test]
fn a_target_without_a_master_key_gets_only_plain_objects_until_it_has_a_key() {
    sweep(0..2, |seed| {
        let mut world = World::new(seed, 2, 10_000);
        world.machines[1].has_master_key = false;
        world.restart(1);
        let mut world = add_buckets_and_targets(world);
        world.put(0, "/bucket?replication", RULES).expect(200);
        put_encrypted(&world, "/bucket/encrypted", "AES256");
        world.put(0, "/bucket/plain", "public").expect(200);
        world.wait(10_000);
        assert_eq!(world.get(1, "/bucket").elements("Key"), ["plain"]);
        assert_eq!(world.get(0, "/bucket/encrypted").header("x-amz-replication-status"), Some("PENDING"));
        assert_eq!(errors(&world), [1, 1]);

        world.machines[1].has_master_key = true;
        world.restart(1);
        settle(&world);
        assert_eq!(world.get(1, "/bucket/encrypted").expect(200).header(METHOD), Some("AES256"));
    });
}

#[test]
fn a_copy_that_the_target_stores_plain_has_failed() {
    let other = Arc::new(Other::default());
    let mut machines = Machines::new(0, Coding::new(1, 1).unwrap());
    machines.has_master_key = true;
    let fixture = machines.start(options(&other));
    machines.run(async {
        let mut client = fixture.client().await;
        client.put("/bucket", "").await.expect(200);
        client.put("/bucket?versioning", VERSIONED).await.expect(200);
        client.put("/bucket?replication", RULES).await.expect(200);
        client
            .send(Request::new("PUT", "/bucket/key").header(METHOD, "AES256").body("secret"))
            .await
            .expect(200);
        other.serve_next(&fixture, &[404]).await;
        let (request, answer) = other.next(&fixture).await;
        assert_eq!(request.url, "https://other/photos/?encryption=");
        answer(Ok(HttpResponse { status: 501, ..HttpResponse::default() }));
        // The target accepts the PUT, and shows no encryption in its response or for a HEAD.
        other.serve_next(&fixture, &[200, 200]).await;
        other.expect_no_request(&fixture).await;
        let status = client.get("/bucket/key").await.expect(200);
        assert_eq!(status.header("x-amz-replication-status"), Some("FAILED"));
    });
}

#[test]
fn a_plain_copy_is_removed_only_if_the_target_shows_that_version() {
    for shown in ["copy", "newer"] {
        let other = Arc::new(Other::default());
        let mut machines = Machines::new(0, Coding::new(1, 1).unwrap());
        machines.has_master_key = true;
        let fixture = machines.start(options(&other));
        machines.run(async {
            let mut client = fixture.client().await;
            client.put("/bucket", "").await.expect(200);
            client.put("/bucket?versioning", VERSIONED).await.expect(200);
            client.put("/bucket?replication", RULES).await.expect(200);
            client.send(Request::new("PUT", "/bucket/key").header(METHOD, "AES256")).await.expect(200);
            other.serve_next(&fixture, &[404]).await;
            let mut expected = vec![("GET", 501, ""), ("PUT", 200, "copy"), ("HEAD", 200, shown)];
            expected.extend((shown == "copy").then_some(("DELETE", 204, "copy")));
            for (method, status, version) in expected {
                let (request, answer) = other.next(&fixture).await;
                assert_eq!(request.method, method);
                assert_eq!(request.url.ends_with("/key?versionId=copy"), method == "DELETE");
                let headers = vec![("x-amz-version-id".to_owned(), version.to_owned())];
                answer(Ok(HttpResponse { status, headers, body: Vec::new() }));
            }
            other.expect_no_request(&fixture).await;
            let status = client.get("/bucket/key").await.expect(200);
            assert_eq!(status.header("x-amz-replication-status"), Some("FAILED"));
        });
    }
}
