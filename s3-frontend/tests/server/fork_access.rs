//! A fork begins with the restrictions of its source.

use crate::access::{anonymous, policy_of, user, user_with};
use crate::client::Request;
use crate::fixture::{with_bucket, with_server};
use serde_json::json;

fn fork() -> Request {
    Request::new("PUT", "/fork").header("x-tigris-fork-source-bucket", "bucket")
}

#[test]
fn denials_of_reads_hold_in_a_fork_also_for_a_renamed_user() {
    with_bucket(|fixture, mut root| async move {
        let mut bob = user(&fixture, "bob", &["readwrite"]).await;
        root.put("/bucket/secret", "x").await.expect(200);
        root.put("/bucket/open", "x").await.expect(200);
        let policy = policy_of(json!([
            { "Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::bucket/*" },
            { "Effect": "Deny", "Principal": "*", "Action": "s3:PutObject", "Resource": "arn:aws:s3:::bucket/*" },
            { "Effect": "Deny", "Principal": { "AWS": "arn:aws:iam::000000000000:user/bob" }, "Action": "s3:*",
              "Resource": ["arn:aws:s3:::bucket", "arn:aws:s3:::bucket/secret"] },
        ]));
        root.put("/bucket?policy", policy).await.expect(204);
        root.query("iam", "UpdateUser", &[("UserName", "bob"), ("NewUserName", "rob")]).await.expect(200);
        assert!(root.get("/bucket?policy").await.text().contains(":user/rob"));
        root.send(fork()).await.expect(200);
        for path in ["/bucket/secret", "/fork/secret", "/fork"] {
            bob.get(path).await.expect(403);
        }
        bob.get("/fork/open").await.expect(200);
        bob.put("/fork/new", "x").await.expect(200);
        anonymous(&fixture, "GET", "/fork/open", "").await.expect(403);
    });
}

#[test]
fn a_denial_by_the_tags_of_the_source_holds_in_a_fork() {
    with_bucket(|fixture, mut root| async move {
        let tag = "<Tag><Key>class</Key><Value>secret</Value></Tag>";
        assert!(
            root.put("/bucket?tagging", format!("<Tagging><TagSet>{tag}</TagSet></Tagging>")).await.status
                < 300
        );
        root.put("/bucket?abac", "<AbacStatus><Status>Enabled</Status></AbacStatus>").await.expect(200);
        let own_tags = format!("<CreateBucketConfiguration><Tags>{tag}</Tags></CreateBucketConfiguration>");
        root.send(fork().body(own_tags)).await.expect(400);
        root.send(fork()).await.expect(200);
        let statements = json!([
            { "Effect": "Allow", "Action": "s3:*", "Resource": "*" },
            { "Effect": "Deny", "Action": "s3:*", "Resource": "*", "Condition": { "StringEquals": { "aws:ResourceTag/class": "secret" } } },
        ]);
        user_with(&fixture, "bob", statements).await.get("/fork").await.expect(403);
    });
}

#[test]
fn a_fork_has_the_blocks_and_the_quota_of_its_source() {
    with_server(|fixture| async move {
        let mut root = fixture.client().await;
        root.send(Request::new("PUT", "/bucket").header("x-amz-object-ownership", "ObjectWriter"))
            .await
            .expect(200);
        let block = "<PublicAccessBlockConfiguration><BlockPublicAcls>true</BlockPublicAcls></PublicAccessBlockConfiguration>";
        root.put("/bucket?publicAccessBlock", block).await.expect(200);
        let encryption = "<ServerSideEncryptionConfiguration><Rule><BlockedEncryptionTypes><EncryptionType>SSE-C</EncryptionType>\
                          </BlockedEncryptionTypes></Rule></ServerSideEncryptionConfiguration>";
        root.put("/bucket?encryption", encryption).await.expect(200);
        assert!(root.post("/buckets/admin/v1/buckets?bucket=bucket", r#"{"bytes":3}"#).await.status < 300);
        root.send(fork().header("x-amz-acl", "public-read")).await.expect(403);
        root.send(fork()).await.expect(200);
        assert!(root.get("/fork?encryption").await.expect(200).text().contains("SSE-C"));
        assert_eq!(root.put("/fork/key", "too long").await.element("Code").as_deref(), Some("QuotaExceeded"));
    });
}

#[test]
fn a_fork_serves_the_metadata_of_a_table_only_if_it_was_replaced_or_the_tag_allows_it() {
    const FILE: &str = "orders/metadata/v1.metadata.json";
    with_bucket(|_, mut root| async move {
        let tagging = |source: &str| {
            format!(
                "<Tagging><TagSet><Tag><Key>shares-tables-with</Key><Value>{source}</Value></Tag></TagSet></Tagging>"
            )
        };
        let (in_source, in_fork) = (format!("/bucket/{FILE}"), format!("/fork/{FILE}"));
        root.put(&in_source, "s3://bucket/orders").await.expect(200);
        root.send(fork()).await.expect(200);
        root.send(Request::new("PUT", "/second").header("x-tigris-fork-source-bucket", "fork"))
            .await
            .expect(200);
        root.get(&in_source).await.expect(200);
        root.delete(&in_source).await.expect(204);
        root.get(&in_fork).await.expect_error(400, "InvalidRequest");
        root.get(&format!("/second/{FILE}")).await.expect_error(400, "InvalidRequest");
        // New tags make the fork store the object itself, but the content still names the source.
        root.put(&format!("{in_fork}?tagging"), tagging("bucket")).await.expect(200);
        root.get(&in_fork).await.expect_error(400, "InvalidRequest");

        for (source, status) in [("bucket", 200), ("another", 400)] {
            root.put("/fork?tagging", tagging(source)).await.expect(204);
            root.get(&in_fork).await.expect(status);
        }
        for path in [in_fork.as_str(), "/fork/new/metadata/v1.metadata.json"] {
            root.put(path, "s3://fork/orders").await.expect(200);
            assert_eq!(root.get(path).await.text(), "s3://fork/orders");
        }
    });
}
