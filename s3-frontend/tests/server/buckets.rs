//! Buckets and their settings.

use crate::access::tags_of_bucket;
use crate::client::Request;
use crate::fixture::{Machines, with_bucket, with_server};
use buckets_engine::api::BucketDocument;
use buckets_ring::coding::Coding;
use buckets_s3_core::server::Options;
use futures::future::join;

#[test]
fn buckets_are_listed_in_pages_where_asked() {
    with_server(|fixture| async move {
        let mut client = fixture.client().await;
        for name in ["aaa", "aab", "bbb"] {
            client.put(&format!("/{name}"), "").await.expect(200);
        }
        let page = client.get("/?max-buckets=2").await.expect(200);
        assert_eq!(page.elements("Name"), ["aaa", "aab"]);
        assert_eq!(page.elements("BucketArn"), ["arn:aws:s3:::aaa", "arn:aws:s3:::aab"]);
        let token = page.element("ContinuationToken").unwrap();
        let page = client.get(&format!("/?continuation-token={token}&max-buckets=2")).await.expect(200);
        assert_eq!(page.elements("Name"), ["bbb"]);
        assert_eq!(page.element("ContinuationToken"), None);
        assert_eq!(client.get("/?prefix=aa").await.elements("Name"), ["aaa", "aab"]);
        client.get("/?max-buckets=0").await.expect_error(400, "InvalidArgument");
    });
}

#[test]
fn a_bucket_has_the_region_that_was_asked_for() {
    with_server(|fixture| async move {
        let mut client = fixture.client().await;
        let reply = client.put("/bucket", "").await.expect(200);
        assert_eq!(reply.header("location"), Some("/bucket"));
        assert_eq!(reply.header("x-amz-bucket-arn"), Some("arn:aws:s3:::bucket"));
        let region = "<CreateBucketConfiguration><LocationConstraint>eu-central-1</LocationConstraint></CreateBucketConfiguration>";
        client.put("/far", region).await.expect(200);
        let reply = client.send(Request::new("HEAD", "/far")).await.expect(200);
        assert_eq!(reply.header("x-amz-bucket-region"), Some("eu-central-1"));
        assert_eq!(reply.header("x-amz-bucket-arn"), Some("arn:aws:s3:::far"));
        for listing in ["/far", "/far?list-type=2"] {
            let reply = client.get(listing).await.expect(200);
            assert_eq!(reply.header("x-amz-bucket-region"), Some("eu-central-1"));
        }
        for (region, name) in [("us-east-1", "bucket"), ("eu-central-1", "far")] {
            let found = client.get(&format!("/?bucket-region={region}")).await.expect(200);
            assert_eq!(found.elements("Name"), [name]);
        }
        // `EU` is the only location constraint that differs from the name of its region, `eu-west-1`.
        client.put("/old", region.replace("eu-central-1", "EU")).await.expect(200);
        let location = client.get("/old?location").await.expect(200).text();
        assert!(location.ends_with(">EU</LocationConstraint>"), "{location}");
        client.region = "eu-west-1".to_owned();
        let reply = client.send(Request::new("HEAD", "/old")).await.expect(200);
        assert_eq!(reply.header("x-amz-bucket-region"), Some("eu-west-1"));
    });
}

/// Sends the requests that Terraform's AWS provider makes for `aws_s3_bucket` and
/// `aws_s3_bucket_ownership_controls`.
#[test]
fn terraform_creates_and_removes_buckets() {
    with_server(|fixture| async move {
        let mut client = fixture.client().await;
        let create = |tags: &str| {
            format!("<CreateBucketConfiguration><Tags>{tags}</Tags></CreateBucketConfiguration>")
        };
        let tag = "<Tag><Key>team</Key><Value>a b</Value></Tag>";
        client.put("/bucket", create(&tag.repeat(2))).await.expect_error(400, "InvalidTag");
        client.put("/bucket", create(tag)).await.expect(200);
        assert_eq!(client.get("/bucket?tagging").await.expect(200).elements("Value"), ["a b"]);

        let listed = client.send(tags_of_bucket("GET", "")).await.expect(200).text();
        assert!(listed.contains("<Tags><Tag><Key>team</Key><Value>a b</Value></Tag></Tags>"), "{listed}");
        let of_other = tags_of_bucket("GET", "").header("x-amz-account-id", "111111111111");
        client.send(of_other).await.expect_error(403, "AccessDenied");
        let add = |key: &str| {
            let tags = format!("<Tags><Tag><Key>{key}</Key><Value>1</Value></Tag></Tags>");
            tags_of_bucket("POST", "").body(format!("<TagResourceRequest>{tags}</TagResourceRequest>"))
        };
        // If two tags are added concurrently, neither is lost.
        let mut other = fixture.client().await;
        let (first, second) = join(client.send(add("a")), other.send(add("b"))).await;
        assert_eq!((first.status, second.status), (204, 204));
        client.send(add("Team")).await.expect_error(400, "InvalidTag");
        assert_eq!(client.get("/bucket?tagging").await.expect(200).elements("Key"), ["a", "b", "team"]);
        client.send(tags_of_bucket("DELETE", "?tagKeys=b&tagKeys=team")).await.expect(204);
        assert_eq!(client.get("/bucket?tagging").await.expect(200).elements("Key"), ["a"]);

        let jobs = Request::new("GET", "/v20180820/jobs");
        let reply = client.send(jobs.clone().header("x-amz-account-id", "000000000000")).await;
        assert!(reply.text().contains("<ErrorResponse"), "{}", reply.text());
        reply.expect_error(405, "MethodNotAllowed");
        client.send(jobs).await.expect_error(404, "NoSuchBucket");

        client.delete("/bucket?ownershipControls").await.expect(204);
        client.get("/bucket?ownershipControls").await.expect_error(404, "OwnershipControlsNotFoundError");
        // Deleting the ownership controls has enabled access control lists.
        client.put("/bucket/key", "x").await.expect(200);
        let public = Request::new("PUT", "/bucket/key?acl").header("x-amz-acl", "public-read");
        client.send(public).await.expect(200);
    });
}

#[test]
fn whoever_cannot_remove_a_bucket_learns_that_it_has_old_versions() {
    with_bucket(|_, mut client| async move {
        let versioned = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
        client.put("/bucket?versioning", versioned).await.expect(200);
        client.put("/bucket/key", "x").await.expect(200);
        client.delete("/bucket/key").await.expect(204);
        let refused = client.delete("/bucket").await.expect_error(409, "BucketNotEmpty");
        assert!(refused.element("Message").unwrap().contains("all versions"), "{}", refused.text());
    });
}

#[test]
fn clients_learn_the_region_of_a_bucket() {
    with_bucket(|fixture, mut client| async move {
        let head = Request::new("HEAD", "/bucket");
        client.region = "us-east-2".to_owned();
        let reply = client.send(head.clone()).await.expect(400);
        assert_eq!(reply.header("x-amz-bucket-region"), Some("us-east-1"));
        // An unsigned request also learns the region.
        let mut nobody = fixture.client().await;
        nobody.write("HEAD /bucket HTTP/1.1\r\nHost: h\r\n\r\n").await;
        let reply = nobody.reply("HEAD").await.expect(403);
        assert_eq!(reply.header("x-amz-bucket-region"), Some("us-east-1"));
    });
}

#[test]
fn settings_that_were_never_changed_are_those_of_s3() {
    with_bucket(|fixture, mut client| async move {
        client.put("/bucket/key", "x").await.expect(200);
        for setting in [
            "versioning",
            "acl",
            "logging",
            "notification",
            "requestPayment",
            "default-storage-class",
            "accelerate",
            "abac",
            "analytics",
            "intelligent-tiering",
            "inventory",
            "metrics",
            "ownershipControls",
        ] {
            client.get(&format!("/bucket?{setting}")).await.expect(200);
        }
        for (setting, code) in [
            ("policy", "NoSuchBucketPolicy"),
            ("tagging", "NoSuchTagSet"),
            ("lifecycle", "NoSuchLifecycleConfiguration"),
            ("cors", "NoSuchCORSConfiguration"),
            ("website", "NoSuchWebsiteConfiguration"),
            ("encryption", "ServerSideEncryptionConfigurationNotFoundError"),
            ("object-lock", "ObjectLockConfigurationNotFoundError"),
            ("replication", "ReplicationConfigurationNotFoundError"),
            ("publicAccessBlock", "NoSuchPublicAccessBlockConfiguration"),
        ] {
            client.get(&format!("/bucket?{setting}")).await.expect_error(404, code);
        }
        client.get("/missing?versioning").await.expect_error(404, "NoSuchBucket");
        client.delete("/bucket?cors").await.expect(204);
        assert_eq!(
            client.get("/bucket/key?acl").await.expect(200).element("Permission").as_deref(),
            Some("FULL_CONTROL")
        );
        client.put("/bucket/key?acl", "<A/>").await.expect_error(400, "MalformedACLError");
        client.post("/bucket/key?select&select-type=2", "<A/>").await.expect_error(400, "MalformedXML");
        client.get("/bucket?inventory&id=daily").await.expect_error(404, "NoSuchConfiguration");
        client.delete("/bucket?metrics&id=all").await.expect_error(404, "NoSuchConfiguration");
        client.put("/bucket?notification", "<NotificationConfiguration/>").await.expect(200);
        client.post("/bucket/key", "form").await.expect_error(405, "MethodNotAllowed");
        assert_eq!(fixture.stored("bucket", "key").await.unwrap(), b"x");
    });
}

#[test]
fn a_deployment_can_encrypt_all_new_objects() {
    const SETTING: &str = "/buckets/admin/v1/buckets/default-encryption";
    const HEADER: &str = "x-amz-server-side-encryption";
    for has_master_key in [false, true] {
        let mut machines = Machines::new(0, Coding::new(1, 1).unwrap());
        machines.has_master_key = has_master_key;
        let fixture = machines.start(Options::default());
        machines.run(async {
            let mut client = fixture.client().await;
            client.put("/bucket", "").await.expect(200);
            if !has_master_key {
                // Without a master key the setting is refused, because every later write would fail.
                client.post(SETTING, "").await.expect(501);
                client.put("/bucket/key", "x").await.expect(200);
                return;
            }
            assert_eq!(client.get(SETTING).await.expect(200).body, b"false");
            client.post(SETTING, "").await.expect(204);
            assert_eq!(client.get(SETTING).await.expect(200).body, b"true");
            let shown = client.get("/bucket?encryption").await.expect(200);
            assert_eq!(shown.element("SSEAlgorithm").as_deref(), Some("AES256"));
            assert_eq!(client.put("/bucket/key", "x").await.expect(200).header(HEADER), Some("AES256"));
            let upload = client.post("/bucket/parts?uploads", "").await.expect(200);
            assert_eq!(upload.header(HEADER), Some("AES256"));

            // A bucket's own encryption configuration takes precedence over the deployment's default.
            let kms = "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>aws:kms\
                </SSEAlgorithm></ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>";
            client.put("/bucket?encryption", kms).await.expect(200);
            assert_eq!(client.put("/bucket/kms", "x").await.expect(200).header(HEADER), Some("aws:kms"));
            client.delete("/bucket?encryption").await.expect(204);
            client.get("/bucket?encryption").await.expect(200);

            client.delete(SETTING).await.expect(204);
            client.get("/bucket?encryption").await.expect(404);
            assert_eq!(client.put("/bucket/plain", "x").await.expect(200).header(HEADER), None);
            assert_eq!(client.get("/bucket/key").await.expect(200).body, b"x");
        });
    }
}

#[test]
fn enabling_acls_does_not_restore_a_hidden_bucket_acl() {
    with_bucket(|fixture, mut client| async move {
        client.delete("/bucket?ownershipControls").await.expect(204);
        client.send(Request::new("PUT", "/bucket?acl").header("x-amz-acl", "public-read")).await.expect(200);
        assert!(client.get("/bucket?acl").await.expect(200).text().contains("AllUsers"));
        // Simulates a race: a request for BucketOwnerEnforced checked the ACL before the change above, and
        // stores its setting after it.
        let bucket = fixture.store.bucket("bucket").await.unwrap();
        fixture.store.set_document(&bucket, BucketDocument::Ownership, None).await.unwrap();
        assert!(!client.get("/bucket?acl").await.expect(200).text().contains("AllUsers"));

        client.delete("/bucket?ownershipControls").await.expect(204);
        assert!(!client.get("/bucket?acl").await.expect(200).text().contains("AllUsers"));
    });
}
