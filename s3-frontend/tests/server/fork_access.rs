//! A fork begins with the restrictions of its source.

use crate::access::{anonymous, policy_of, put_policy, user, user_with};
use crate::client::{Client, Reply, Request};
use crate::fixture::{with_bucket, with_server};
use buckets_admin_api::{LINKS_PATH, LinkInfo, LinkState, Links, PUBLIC_ACCESS_PATH};
use serde_json::json;

fn fork() -> Request {
    Request::new("PUT", "/fork").header("x-tigris-fork-source-bucket", "bucket")
}

#[test]
fn denials_hold_in_a_fork_also_for_a_renamed_user() {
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
        bob.put("/fork/new", "x").await.expect(403);
        anonymous(&fixture, "GET", "/fork/open", "").await.expect(403);
        root.delete("/fork?policy").await.expect(204);
        bob.put("/fork/new", "x").await.expect(200);
    });
}

async fn link(client: &mut Client, bucket: &str, key: &str) -> Reply {
    client.post(LINKS_PATH, json!({ "bucket": bucket, "key": key }).to_string()).await
}

#[test]
fn a_fork_inherits_the_denial_of_any_action() {
    for (element, actions) in [
        ("Action", json!(["buckets:CreateLink", "s3:PutObjectTagging"])),
        ("NotAction", json!(["s3:Get*", "s3:List*"])),
    ] {
        let denial = &json!({ "Effect": "Deny", "Principal": "*", element: actions, "Resource": "arn:aws:s3:::bucket/secret" });
        with_bucket(|fixture, mut root| async move {
            let mut bob = user(&fixture, "bob", &["readwrite"]).await;
            root.put("/bucket/secret", "x").await.expect(200);
            root.put("/bucket/open", "x").await.expect(200);
            root.put("/bucket?policy", policy_of([denial])).await.expect(204);
            root.send(fork()).await.expect(200);
            root.delete("/bucket?policy").await.expect(204);
            for (key, status) in [("secret", 403), ("open", 200)] {
                link(&mut bob, "fork", key).await.expect(status);
                bob.put(&format!("/fork/{key}?tagging"), "<Tagging><TagSet/></Tagging>").await.expect(status);
            }
        });
    }
}

/// The forks have no policy, like the forks that release 0.5.0 has made of such a bucket.
#[test]
fn a_denial_of_links_in_the_source_ends_the_links_in_its_forks() {
    with_bucket(|fixture, mut root| async move {
        let reading = json!({ "Effect": "Allow", "Action": "s3:GetObject", "Resource": "*" });
        let mut bob = user_with(&fixture, "bob", [&reading]).await;
        root.put("/bucket/secret", "x").await.expect(200);
        root.put("/bucket/open", "x").await.expect(200);
        root.send(fork()).await.expect(200);
        let second = Request::new("PUT", "/second").header("x-tigris-fork-source-bucket", "fork");
        root.send(second).await.expect(200);
        let made: LinkInfo =
            serde_json::from_slice(&link(&mut bob, "second", "secret").await.expect(200).body).unwrap();
        let mut expect = async |works: bool| {
            let visit = anonymous(&fixture, "GET", made.path.as_deref().unwrap(), "").await;
            assert_eq!(visit.status == 200, works);
            let report = fixture.client().await.get(PUBLIC_ACCESS_PATH).await.expect(200).text();
            assert_eq!(report.contains(&made.name), works, "{report}");
            let listed: Links = serde_json::from_slice(&bob.get(LINKS_PATH).await.expect(200).body).unwrap();
            let state = listed.links.iter().find(|link| link.name == made.name).unwrap().state;
            assert_eq!(state == LinkState::Works, works);
            let reply = link(&mut bob, "fork", "secret").await.expect(if works { 200 } else { 403 });
            assert!(works || reply.text().contains("arn:aws:s3:::bucket/secret"), "{}", reply.text());
            link(&mut bob, "fork", "open").await.expect(200);
        };
        let mut denial = json!({ "Effect": "Deny", "Action": "buckets:CreateLink", "Resource": "arn:aws:s3:::bucket/secret" });
        put_policy(&fixture, "bob", [&reading, &denial]).await;
        expect(false).await;
        // A user who is confined to the forks keeps the links there.
        let forks = ["arn:aws:s3:::fork/*", "arn:aws:s3:::second/*"];
        let elsewhere = json!({ "Effect": "Deny", "Action": "buckets:CreateLink", "NotResource": forks });
        let in_source = json!({ "Effect": "Deny", "Action": "*", "Resource": "arn:aws:s3:::bucket/*" });
        put_policy(&fixture, "bob", [&reading, &elsewhere, &in_source]).await;
        expect(true).await;
        denial["Principal"] = json!("*");
        root.put("/bucket?policy", policy_of([denial])).await.expect(204);
        expect(false).await;
    });
}

#[test]
fn a_fork_has_the_tags_of_a_source_without_abac_and_further_tags() {
    with_bucket(|fixture, mut root| async move {
        let tag = |key: &str, value: &str| format!("<Tag><Key>{key}</Key><Value>{value}</Value></Tag>");
        let tagging = format!("<Tagging><TagSet>{}</TagSet></Tagging>", tag("class", "secret"));
        root.put("/bucket?tagging", tagging).await.expect(204);
        for (key, status) in [("class", 400), ("Class", 400), ("team", 200)] {
            let body = format!(
                "<CreateBucketConfiguration><Tags>{}</Tags></CreateBucketConfiguration>",
                tag(key, "open")
            );
            root.send(fork().body(body)).await.expect(status);
        }
        assert_eq!(root.get("/fork?tagging").await.expect(200).elements("Value"), ["secret", "open"]);
        let statements = json!([
            { "Effect": "Allow", "Action": "s3:*", "Resource": "*" },
            { "Effect": "Deny", "Action": "s3:*", "Resource": "*", "Condition": { "StringEquals": { "aws:ResourceTag/class": "secret" } } },
        ]);
        user_with(&fixture, "bob", statements).await.get("/fork").await.expect(403);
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
        let in_source = format!("/bucket/{FILE}");
        let in_fork = format!("/fork/{FILE}");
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
