//! Access control: policies of users and buckets, accounts, access control lists, and anonymous requests.

use crate::browsers::{form, signed_by};
use crate::client::{Client, Reply, Request};
use crate::fixture::{Fixture, Machines, VERSIONED, with_bucket, with_options, with_server};
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use buckets_admin_api::USAGE_HISTORY_PATH;
use buckets_engine::api::CustomerKey;
use buckets_env::sim::{DiskFaults, Simulation};
use buckets_ring::coding::Coding;
use buckets_s3_core::server::{Options, Serves};
use serde::Serialize;
use serde_json::{Value, json};
use std::rc::Rc;
use std::time::Duration;

pub const IDENTITIES: &str = "/buckets/admin/v1/identities";
const PERMISSIONS: &str = "/buckets/admin/v1/permissions";

/// Sends a request about identities as root.
pub async fn identities(fixture: &Fixture, request: Value) -> Value {
    let reply = fixture.client().await.post(IDENTITIES, request.to_string()).await;
    assert!(reply.status < 300, "{request}: {} {}", reply.status, reply.text());
    serde_json::from_slice(&reply.body).unwrap_or_default()
}

/// The text of a policy.
pub fn policy_of(statements: impl Serialize) -> String {
    json!({ "Version": "2012-10-17", "Statement": statements }).to_string()
}

/// Adds a policy to the default account.
pub async fn put_policy(fixture: &Fixture, name: &str, statements: impl Serialize) {
    identities(fixture, json!({ "putPolicy": { "name": name, "text": policy_of(statements) } })).await;
}

/// Adds a user to the default account.
pub async fn user(fixture: &Fixture, name: &str, policies: &[&str]) -> Client {
    let add = json!({ "addUser": { "name": name, "secretKey": "secret-of-user", "policies": policies } });
    identities(fixture, add).await;
    fixture.client_of(name, "secret-of-user").await
}

/// Adds a user with a policy of the same name.
pub async fn user_with(fixture: &Fixture, name: &str, statements: impl Serialize) -> Client {
    put_policy(fixture, name, statements).await;
    user(fixture, name, &[name]).await
}

/// Adds an account and returns its id and a client of its root user.
pub async fn account(fixture: &Fixture, name: &str) -> (String, Client) {
    let created = identities(fixture, json!({ "addAccount": { "name": name } })).await;
    let text = |field: &str| created[field].as_str().unwrap().to_owned();
    let root = fixture.client_of(&text("accessKey"), &text("secretKey")).await;
    (text("account"), root)
}

/// A request to S3 Control for the tags of `/bucket`.
pub fn tags_of_bucket(method: &str, parameters: &str) -> Request {
    let target = format!("/v20180820/tags/arn%3Aaws%3As3%3A%3A%3Abucket{parameters}");
    Request::new(method, &target).header("x-amz-account-id", "000000000000")
}

/// An unsigned request.
pub async fn anonymous(fixture: &Fixture, method: &str, target: &str, body: &str) -> crate::client::Reply {
    let mut client = fixture.client().await;
    let length = body.len();
    client
        .write(format!("{method} {target} HTTP/1.1\r\nHost: h\r\nContent-Length: {length}\r\n\r\n{body}"))
        .await;
    client.reply(method).await
}

#[test]
fn a_rename_needs_permissions_for_both_keys() {
    with_bucket(|fixture, mut root| async move {
        root.put("/bucket/a", "content").await.expect(200);
        root.put("/bucket/b", "replaced").await.expect(200);
        let mut nobody = user(&fixture, "nobody", &[]).await;
        let rename =
            || Request::new("PUT", "/bucket/b?renameObject").header("x-amz-rename-source", "/bucket/a");
        let needed = [("s3:PutObject", "b"), ("s3:GetObject", "a"), ("s3:DeleteObject", "a")];
        for missing in 0..=needed.len() {
            let others = needed.iter().enumerate().filter(|(at, _)| *at != missing);
            let allow = |(_, (action, key)): (usize, &(&str, &str))| {
                let resource = format!("arn:aws:s3:::bucket/{key}");
                json!({ "Effect": "Allow", "Principal": "*", "Action": action, "Resource": resource })
            };
            let policy = policy_of(others.map(allow).collect::<Vec<_>>());
            root.put("/bucket?policy", policy).await.expect(204);
            if missing < needed.len() {
                nobody.send(rename()).await.expect_error(403, "AccessDenied");
            }
        }
        // The result of the condition would reveal information about an object that the caller may not read.
        let dated = rename().header("if-unmodified-since", "Thu, 01 Jan 1970 00:00:00 GMT");
        nobody.send(dated).await.expect_error(403, "AccessDenied");
        // This source could also mean the key `bucket/a`. A caller who may not read that key must not learn
        // whether it exists.
        let short = Request::new("PUT", "/bucket/b?renameObject").header("x-amz-rename-source", "bucket/a");
        nobody.send(short).await.expect_error(400, "InvalidArgument");
        nobody.send(rename()).await.expect(200);
        // The source is gone now. A caller who may not list the bucket gets 403 instead of 404, so that it
        // cannot learn which keys exist.
        nobody.send(rename()).await.expect_error(403, "AccessDenied");
        assert_eq!(root.get("/bucket/b").await.expect(200).text(), "content");
    });
}

#[test]
fn everybody_does_what_bucket_policies_allow() {
    with_bucket(|fixture, mut root| async move {
        root.put("/bucket/public/key", "content").await.expect(200);
        root.put("/bucket/key", "secret").await.expect(200);
        anonymous(&fixture, "GET", "/bucket/public/key", "").await.expect_error(403, "AccessDenied");
        root.get("/bucket?policy").await.expect_error(404, "NoSuchBucketPolicy");

        let policy = policy_of(json!([{
            "Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::bucket/public/*",
        }]));
        root.put("/bucket?policy", &*policy).await.expect(204);
        assert_eq!(root.get("/bucket?policy").await.expect(200).text(), policy);
        let status = root.get("/bucket?policyStatus").await.expect(200);
        assert_eq!(status.element("IsPublic").as_deref(), Some("true"));
        assert_eq!(anonymous(&fixture, "GET", "/bucket/public/key", "").await.expect(200).text(), "content");
        // A caller who may not list the bucket gets 403 instead of 404, so that it cannot learn which keys
        // exist.
        anonymous(&fixture, "GET", "/bucket/public/other", "").await.expect_error(403, "AccessDenied");
        for (method, target) in [
            ("GET", "/bucket/key"),
            ("PUT", "/bucket/public/key"),
            ("DELETE", "/bucket/public/key"),
            ("GET", "/bucket"),
        ] {
            anonymous(&fixture, method, target, "").await.expect_error(403, "AccessDenied");
        }

        let block = "<PublicAccessBlockConfiguration><RestrictPublicBuckets>true</RestrictPublicBuckets>\
            <BlockPublicPolicy>true</BlockPublicPolicy></PublicAccessBlockConfiguration>";
        root.put("/bucket?publicAccessBlock", block).await.expect(200);
        anonymous(&fixture, "GET", "/bucket/public/key", "").await.expect_error(403, "AccessDenied");
        root.put("/bucket?policy", &*policy).await.expect_error(403, "AccessDenied");
        root.delete("/bucket?publicAccessBlock").await.expect(204);
        anonymous(&fixture, "GET", "/bucket/public/key", "").await.expect(200);
        root.delete("/bucket?policy").await.expect(204);
        anonymous(&fixture, "GET", "/bucket/public/key", "").await.expect_error(403, "AccessDenied");
        root.put("/bucket?policy", "{}").await.expect_error(400, "MalformedPolicy");
    });
}

#[test]
fn a_new_user_gets_nothing_that_a_bucket_policy_gave_to_a_removed_one() {
    const ARN: &str = "arn:aws:iam::000000000000:user/alice";
    with_bucket(|fixture, mut root| async move {
        root.put("/bucket/key", "content").await.expect(200);
        let policy = |principal: &str| {
            let statement = json!({ "Effect": "Allow", "Principal": { "AWS": principal },
                                    "Action": "s3:GetObject", "Resource": "arn:aws:s3:::bucket/*" });
            policy_of([statement])
        };
        root.put("/bucket?policy", policy(ARN)).await.expect_error(400, "MalformedPolicy");
        let mut alice = user(&fixture, "alice", &[]).await;
        root.put("/bucket?policy", policy(ARN)).await.expect(204);
        alice.get("/bucket/key").await.expect(200);
        assert_eq!(root.get("/bucket?policy").await.expect(200).text(), policy(ARN));
        let found = root.query("iam", "GetUser", &[("UserName", "alice")]).await.expect(200);
        let shown = policy(&found.element("UserId").unwrap());

        // A renamed user is still the same user, and keeps its access.
        let rename = [("UserName", "alice"), ("NewUserName", "anna")];
        root.query("iam", "UpdateUser", &rename).await.expect(200);
        alice.get("/bucket/key").await.expect(200);
        assert_eq!(root.get("/bucket?policy").await.expect(200).text(), shown);
        identities(&fixture, json!({ "removeUser": { "name": "anna" } })).await;

        let mut alice = user(&fixture, "alice", &[]).await;
        alice.get("/bucket/key").await.expect_error(403, "AccessDenied");
        assert_eq!(root.get("/bucket?policy").await.expect(200).text(), shown);
        // A policy that contains the removed user's id, as in an export, is accepted but grants nothing to
        // the new user.
        root.put("/bucket?policy", shown).await.expect(204);
        alice.get("/bucket/key").await.expect_error(403, "AccessDenied");
        root.put("/bucket?policy", policy(ARN)).await.expect(204);
        alice.get("/bucket/key").await.expect(200);
    });
}

/// The test uses the S3 Control API, as the aws CLI and Terraform do.
#[test]
fn an_account_blocks_each_kind_of_public_access_by_itself() {
    const KINDS: [&str; 4] =
        ["BlockPublicAcls", "IgnorePublicAcls", "BlockPublicPolicy", "RestrictPublicBuckets"];
    let options = Options { domains: vec!["s3.example.com".to_owned()], ..Options::default() };
    with_options(0, options, |fixture| async move {
        let (id, mut tenant) = account(&fixture, "tenant").await;
        let request = |method: &str, account: &str| {
            let target = "/v20180820/configuration/publicAccessBlock";
            Request::new(method, target).header("x-amz-account-id", account)
        };
        let put = |kind: &str| {
            let block = "PublicAccessBlockConfiguration";
            request("PUT", &id).body(format!("<{block}><{kind}>true</{kind}></{block}>"))
        };
        // The account id is in the host name, at the position where virtual-hosted requests have the bucket.
        tenant.host = format!("{id}.s3.example.com");
        let missing = tenant.send(request("GET", &id)).await;
        missing.expect_error(404, "NoSuchPublicAccessBlockConfiguration");
        for kind in KINDS {
            tenant.send(put(kind)).await.expect(200);
            let block = tenant.send(request("GET", &id)).await.expect(200);
            for other in KINDS {
                assert_eq!(block.element(other), Some((other == kind).to_string()), "{kind}: {other}");
            }
        }

        tenant.host = "s3.example.com".to_owned();
        tenant.put("/bucket", "").await.expect(200);
        tenant.put("/bucket/key", "content").await.expect(200);
        let policy = policy_of(json!([{
            "Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::bucket/*",
        }]));
        tenant.put("/bucket?policy", &*policy).await.expect(204);
        anonymous(&fixture, "GET", "/bucket/key", "").await.expect_error(403, "AccessDenied");
        tenant.send(put("BlockPublicPolicy")).await.expect(200);
        anonymous(&fixture, "GET", "/bucket/key", "").await.expect(200);
        tenant.put("/bucket?policy", &*policy).await.expect_error(403, "AccessDenied");

        tenant.send(request("DELETE", "000000000000")).await.expect_error(403, "AccessDenied");
        // A user with full access to buckets must not be able to remove the account's public access block.
        let mut alice = user(&fixture, "alice", &["readwrite"]).await;
        alice.send(request("DELETE", "000000000000")).await.expect_error(403, "AccessDenied");
        tenant.send(request("DELETE", &id)).await.expect(204);
        tenant.put("/bucket?policy", &*policy).await.expect(204);
    });
}

#[test]
fn a_denied_change_of_what_an_account_blocks_is_denied_in_the_admin_api_too() {
    with_server(|fixture| async move {
        let deny = json!({ "Effect": "Deny", "Action": "s3:PutAccountPublicAccessBlock", "Resource": "*" });
        put_policy(&fixture, "blocked", deny).await;
        let mut alice = user(&fixture, "alice", &["consoleAdmin"]).await;
        let mut bob = user(&fixture, "bob", &["consoleAdmin", "blocked"]).await;
        for block in [json!({ "blockPublicPolicy": true }), json!({})] {
            let request = json!({ "blockPublicAccess": { "block": block } }).to_string();
            bob.post(IDENTITIES, request.clone()).await.expect(403);
            alice.post(IDENTITIES, request).await.expect(204);
        }
    });
}

#[test]
fn whoever_adds_a_user_to_groups_needs_the_permission_for_that() {
    with_server(|fixture| async move {
        identities(&fixture, json!({ "addToGroup": { "group": "staff", "users": [] } })).await;
        for (action, status) in [("admin:AttachUserOrGroupPolicy", 403), ("admin:AddUserToGroup", 200)] {
            let statement = json!({ "Effect": "Allow", "Action": ["admin:CreateUser", action] });
            put_policy(&fixture, "adds-users", statement).await;
            let mut alice = user(&fixture, &format!("alice-{status}"), &["adds-users"]).await;
            let add = json!({ "addUser": { "name": "new", "groups": ["staff"] } });
            alice.post(IDENTITIES, add.to_string()).await.expect(status);
        }
    });
}

/// The policy is the one that AWS documents for buckets in which no object may be overwritten.
#[test]
fn a_policy_can_demand_conditional_writes() {
    with_bucket(|fixture, mut root| async move {
        let mut alice = user(&fixture, "alice", &["readwrite"]).await;
        let policy = policy_of(json!([{
            "Effect": "Deny", "Principal": "*", "Action": "s3:PutObject", "Resource": "arn:aws:s3:::bucket/*",
            "Condition": {"Null": {"s3:if-none-match": "true"}, "Bool": {"s3:ObjectCreationOperation": "true"}},
        }]));
        root.put("/bucket?policy", policy).await.expect(204);
        alice.put("/bucket/key", "a").await.expect_error(403, "AccessDenied");
        let once = || Request::new("PUT", "/bucket/key").header("if-none-match", "*").body("a");
        alice.send(once()).await.expect(200);
        alice.send(once()).await.expect_error(412, "PreconditionFailed");
        alice.post("/bucket/parts?uploads", "").await.expect(200);
    });
}

#[test]
fn only_writes_count_as_the_creation_of_an_object() {
    with_bucket(|fixture, mut root| async move {
        let mut alice = user(&fixture, "alice", &["readwrite"]).await;
        let policy = policy_of(json!([{
            "Effect": "Deny", "Principal": "*", "Action": "s3:*", "Resource": "arn:aws:s3:::bucket/*",
            "Condition": {"Bool": {"s3:ObjectCreationOperation": "true"}},
        }]));
        root.put("/bucket/key", "a").await.expect(200);
        root.put("/bucket?policy", policy).await.expect(204);
        alice.put("/bucket/key", "b").await.expect_error(403, "AccessDenied");
        alice.get("/bucket/key").await.expect(200);
        alice.send(Request::new("DELETE", "/bucket/key")).await.expect(204);
    });
}

#[test]
fn a_header_that_delete_objects_ignores_does_not_make_it_conditional() {
    with_bucket(|fixture, mut root| async move {
        root.put("/bucket/key", "content").await.expect(200);
        let mut alice = user(&fixture, "alice", &["readwrite"]).await;
        let policy = policy_of(json!([{
            "Effect": "Deny", "Principal": "*", "Action": "s3:DeleteObject", "Resource": "arn:aws:s3:::bucket/*",
            "Condition": {"Null": {"s3:if-match": "true"}},
        }]));
        root.put("/bucket?policy", policy).await.expect(204);
        let body = "<Delete><Object><Key>key</Key></Object></Delete>";
        let many = Request::new("POST", "/bucket?delete").header("if-match", "\"other\"").body(body);
        let reply = alice.send(many).await.expect(200);
        assert_eq!(reply.element("Code").as_deref(), Some("AccessDenied"));
        root.get("/bucket/key").await.expect(200);
        alice.send(Request::new("DELETE", "/bucket/key").header("if-match", "*")).await.expect(204);
    });
}

#[test]
fn only_a_condition_on_its_source_makes_a_rename_a_conditional_deletion() {
    with_bucket(|fixture, mut root| async move {
        root.put("/bucket/key", "content").await.expect(200);
        root.put("/bucket/other", "").await.expect(200);
        let conditional =
            about_bucket("Deny", &["s3:DeleteObject"], json!({ "Null": { "s3:if-match": "true" } }));
        put_policy(&fixture, "conditional", conditional).await;
        let mut alice = user(&fixture, "alice", &["readwrite", "conditional"]).await;
        let rename = |condition| {
            Request::new("PUT", "/bucket/other?renameObject")
                .header("x-amz-rename-source", "key")
                .header(condition, "*")
        };
        alice.send(rename("if-match")).await.expect_error(403, "AccessDenied");
        alice.send(rename("x-amz-rename-source-if-match")).await.expect(200);
    });
}

#[test]
fn whoever_may_only_create_objects_deletes_none_with_if_none_match() {
    with_bucket(|fixture, mut root| async move {
        let conditional = json!({
            "Effect": "Deny", "NotAction": "s3:GetObject", "Resource": "arn:aws:s3:::bucket/*",
            "Condition": {"Null": {"s3:if-none-match": "true"}},
        });
        put_policy(&fixture, "conditional", conditional).await;
        let mut alice = user(&fixture, "alice", &["readwrite", "conditional"]).await;
        let request = |method, target| Request::new(method, target).header("if-none-match", "*");
        alice.send(request("PUT", "/bucket/key").body("content")).await.expect(200);
        let rename = request("PUT", "/bucket/other?renameObject")
            .header("x-amz-rename-source", "key")
            .header("x-amz-rename-source-if-none-match", "\"other\"");
        alice.send(rename).await.expect_error(403, "AccessDenied");
        let body = "<Delete><Object><Key>key</Key></Object></Delete>";
        let reply = alice.send(request("POST", "/bucket?delete").body(body)).await.expect(200);
        assert_eq!(reply.element("Code").as_deref(), Some("AccessDenied"));
        root.get("/bucket/key").await.expect(200);
    });
}

#[test]
fn whoever_may_only_create_objects_changes_no_tags_or_settings_with_if_none_match() {
    with_bucket(|fixture, _| async move {
        let is_new = json!({ "Null": { "s3:if-none-match": "false" } });
        put_policy(&fixture, "creator", about_bucket("Allow", &["s3:Put*"], is_new)).await;
        let mut alice = user(&fixture, "alice", &["creator"]).await;
        let put = |target| Request::new("PUT", target).header("if-none-match", "*");
        alice.send(put("/bucket/key").header("x-amz-tagging", "a=b")).await.expect(200);
        for request in [
            put("/bucket/key?tagging").body("<Tagging><TagSet></TagSet></Tagging>"),
            put("/bucket?versioning").body(VERSIONED),
        ] {
            alice.send(request).await.expect_error(403, "AccessDenied");
        }
    });
}

#[test]
fn whoever_may_only_write_conditionally_reads_nothing() {
    for header in ["if-none-match", "if-match"] {
        with_bucket(|fixture, mut root| async move {
            root.put("/bucket/secret", "content").await.expect(200);
            let key = format!("s3:{header}");
            let is_conditional = json!({ "Null": { key: "false" } });
            put_policy(&fixture, "writer", about_bucket("Allow", &["s3:*"], is_conditional)).await;
            let mut alice = user(&fixture, "alice", &["writer"]).await;
            let request = |method, target| Request::new(method, target).header(header, "*");
            let copy = request("PUT", "/bucket/copy").header("x-amz-copy-source", "bucket/secret");
            for read in [request("GET", "/bucket/secret"), copy] {
                alice.send(read).await.expect_error(403, "AccessDenied");
            }
        });
    }
}

#[test]
fn offsets_and_conditions_on_a_source_that_are_not_utf_8_are_refused() {
    with_bucket(|fixture, mut root| async move {
        root.put("/bucket/key", "content").await.expect(200);
        root.put("/bucket/source", "other").await.expect(200);
        let statement = json!({ "Effect": "Allow", "Principal": "*", "Action": "s3:*", "Resource": "arn:aws:s3:::bucket/*" });
        root.put("/bucket?policy", policy_of(statement)).await.expect(204);
        for header in [
            "x-amz-write-offset-bytes: 7",
            "x-amz-copy-source: /bucket/source\r\nx-amz-copy-source-if-match: ",
        ] {
            let head = format!("PUT /bucket/key HTTP/1.1\r\nHost: h\r\nContent-Length: 0\r\n{header}");
            let mut nobody = fixture.client().await;
            nobody.write([head.as_bytes(), b"\xe9\r\n\r\n"].concat()).await;
            nobody.reply("PUT").await.expect_error(400, "InvalidArgument");
        }
        assert_eq!(root.get("/bucket/key").await.expect(200).text(), "content");
    });
}

#[test]
fn a_range_of_a_source_that_is_not_utf_8_is_refused() {
    with_bucket(|fixture, mut root| async move {
        root.put("/bucket/source", "content").await.expect(200);
        let statement = json!({ "Effect": "Allow", "Principal": "*", "Action": "s3:*", "Resource": "arn:aws:s3:::bucket/*" });
        root.put("/bucket?policy", policy_of(statement)).await.expect(204);
        let upload = root.post("/bucket/key?uploads", "").await.expect(200).element("UploadId").unwrap();
        let head = format!(
            "PUT /bucket/key?partNumber=1&uploadId={upload} HTTP/1.1\r\nHost: h\r\nContent-Length: 0\r\n\
             x-amz-copy-source: /bucket/source\r\nx-amz-copy-source-range: bytes=0-1"
        );
        let mut nobody = fixture.client().await;
        nobody.write([head.as_bytes(), b"\xe9\r\n\r\n"].concat()).await;
        nobody.reply("PUT").await.expect_error(400, "InvalidArgument");
    });
}

#[test]
fn policies_of_users_groups_and_keys_count_at_once() {
    with_bucket(|fixture, mut root| async move {
        root.put("/bucket/key", "content").await.expect(200);
        let mut alice = user(&fixture, "alice", &["readonly"]).await;
        alice.get("/bucket/key").await.expect(200);
        let refused = alice.put("/bucket/key", "x").await.expect_error(403, "AccessDenied").text();
        for part in ["arn:aws:iam::000000000000:user/alice", "s3:PutObject", "arn:aws:s3:::bucket/key"] {
            assert!(refused.contains(part), "{part}: {refused}");
        }
        identities(&fixture, json!({ "addToGroup": { "group": "writers", "users": ["alice"] } })).await;
        let attach = |is_attached| json!({ "attachPolicy": { "name": "writeonly", "to": { "group": "writers" }, "isAttached": is_attached } });
        identities(&fixture, attach(true)).await;
        alice.put("/bucket/key", "newer").await.expect(200);

        // A key that may read one prefix only.
        let policy = policy_of(json!([{
            "Effect": "Allow", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::bucket/a/*",
        }]));
        let add = json!({ "addKey": { "user": "alice", "policy": policy } });
        let key = identities(&fixture, add).await;
        let text = |field: &str| key[field].as_str().unwrap().to_owned();
        let mut limited = fixture.client_of(&text("accessKey"), &text("secretKey")).await;
        root.put("/bucket/a/b", "x").await.expect(200);
        limited.get("/bucket/a/b").await.expect(200);
        limited.get("/bucket/key").await.expect_error(403, "AccessDenied");
        limited.put("/bucket/a/b", "x").await.expect_error(403, "AccessDenied");

        identities(&fixture, attach(false)).await;
        alice.put("/bucket/key", "x").await.expect_error(403, "AccessDenied");
        let simulate =
            json!({ "simulate": { "user": "alice", "action": "s3:GetObject", "resource": "bucket/key" } });
        let simulated = identities(&fixture, simulate).await;
        assert_eq!(simulated, json!({ "isAllowed": true, "reason": "statement 1 of policy readonly" }));
        // A draft of a policy can be simulated before it is saved.
        let document = |effect: &str, principal: Value| {
            let mut statement =
                json!({ "Effect": effect, "Action": "s3:*", "Resource": "arn:aws:s3:::bucket/*" });
            statement.as_object_mut().unwrap().extend(principal.as_object().unwrap().clone());
            policy_of([statement])
        };
        let denies = document("Deny", json!({ "Principal": "*" }));
        for (user, draft, is_allowed, reason) in [
            ("alice", json!({ "bucket": denies }), false, "statement 1 of the bucket policy"),
            ("", json!({ "identity": document("Allow", json!({})) }), true, "statement 1 of this policy"),
        ] {
            let action = "s3:GetObject";
            let resource = "bucket/key";
            let simulate = json!({ "simulate": { "user": user, "action": action, "resource": resource, "draft": draft } });
            let simulated = identities(&fixture, simulate).await;
            assert_eq!(simulated, json!({ "isAllowed": is_allowed, "reason": reason }));
        }
        let broken =
            json!({ "action": "s3:GetObject", "resource": "bucket/key", "draft": { "identity": "{}" } });
        let broken = root.post(IDENTITIES, json!({ "simulate": broken }).to_string()).await.expect(400);
        assert!(broken.text().contains("MalformedPolicyDocument"), "{}", broken.text());
        identities(&fixture, json!({ "enableUser": { "name": "alice", "isEnabled": false } })).await;
        alice.get("/bucket/key").await.expect_error(403, "InvalidAccessKeyId");
        limited.get("/bucket/a/b").await.expect_error(403, "InvalidAccessKeyId");
    });
}

#[test]
fn a_simulated_request_has_the_conditions_that_are_asked_about() {
    with_bucket(|fixture, mut root| async move {
        let condition = json!({ "IpAddress": { "aws:SourceIp": "10.1.0.0/16" },
            "Bool": { "aws:SecureTransport": "true" }, "StringLike": { "s3:prefix": "a/*" } });
        let policy = policy_of(json!([{
            "Effect": "Allow", "Principal": "*", "Action": "s3:ListBucket", "Resource": "arn:aws:s3:::bucket",
            "Condition": condition,
        }]));
        root.put("/bucket?policy", policy).await.expect(204);
        user(&fixture, "alice", &[]).await;
        let simulate = |user: &str, conditions: Value| {
            let action = "s3:ListBucket";
            let resource = "bucket";
            json!({ "simulate": { "user": user, "action": action, "resource": resource, "conditions": conditions } })
        };
        let keys =
            |ip: &str| json!({ "aws:SourceIp": [ip], "aws:SecureTransport": ["true"], "s3:prefix": ["a/b"] });
        // An empty user name simulates an anonymous request.
        for user in ["alice", ""] {
            for (conditions, is_allowed) in
                [(json!({}), false), (keys("10.2.0.1"), false), (keys("10.1.2.3"), true)]
            {
                let simulated = identities(&fixture, simulate(user, conditions)).await;
                assert_eq!(simulated["isAllowed"], json!(is_allowed), "{user}: {simulated}");
            }
        }
        let unknown = simulate("alice", json!({ "aws:SourceIpp": ["10.1.2.3"] }));
        root.post(IDENTITIES, unknown.to_string()).await.expect(404);
    });
}

#[test]
fn a_simulated_listing_of_a_folder_has_that_prefix() {
    with_bucket(|fixture, mut root| async move {
        let policy = policy_of(json!([{
            "Effect": "Allow", "Principal": "*", "Action": "s3:ListBucket", "Resource": "arn:aws:s3:::bucket",
            "Condition": { "StringLike": { "s3:prefix": "a/*" } },
        }]));
        root.put("/bucket?policy", policy).await.expect(204);
        for (resource, conditions, is_allowed) in [
            ("bucket/a/", json!({}), true),
            ("bucket/b/", json!({}), false),
            ("bucket/a/", json!({ "s3:prefix": ["b/"] }), false),
        ] {
            let question = json!({ "user": "", "action": "s3:ListBucket", "resource": resource, "conditions": conditions });
            let simulated = identities(&fixture, json!({ "simulate": question })).await;
            assert_eq!(simulated["isAllowed"], json!(is_allowed), "{resource}: {simulated}");
        }
        let question = json!({ "user": "nobody", "action": "s3:ListBucket", "resource": "bucket" });
        let refused = root.post(IDENTITIES, json!({ "simulate": question }).to_string()).await.expect(404);
        assert!(refused.text().contains("There is no user nobody."), "{}", refused.text());
    });
}

#[test]
fn simulations_have_few_values_and_short_keys() {
    with_server(|fixture| async move {
        let mut root = fixture.client().await;
        let long_key = format!("jwt:{}", "a".repeat(509));
        for (key, count, status) in
            [("jwt:groups", 100, 200), ("jwt:groups", 101, 400), (long_key.as_str(), 1, 400)]
        {
            let values = vec!["a"; count];
            let request = json!({ "simulate": {
                "user": "", "action": "s3:ListAllMyBuckets", "resource": "", "conditions": { key: values },
            } });
            root.post(IDENTITIES, request.to_string()).await.expect(status);

            let policy = policy_of(json!([{ "Effect": "Allow", "Action": "s3:GetObject", "Resource": "*" }]));
            let names: Vec<String> = (1..=count)
                .map(|number| format!("ContextEntries.member.1.ContextKeyValues.member.{number}"))
                .collect();
            let mut question = vec![
                ("ActionNames.member.1", "s3:GetObject"),
                ("PolicyInputList.member.1", policy.as_str()),
                ("ContextEntries.member.1.ContextKeyName", key),
            ];
            question.extend(names.iter().map(|name| (name.as_str(), "a")));
            root.query("iam", "SimulateCustomPolicy", &question).await.expect(status);
        }
    });
}

#[test]
fn accounts_own_their_buckets() {
    with_server(|fixture| async move {
        let mut root = fixture.client().await;
        root.put("/ours", "").await.expect(200);
        root.put("/ours/key", "content").await.expect(200);
        let (id, mut tenant) = account(&fixture, "tenant").await;
        tenant.put("/theirs", "").await.expect(200);
        assert_eq!(tenant.get("/").await.expect(200).elements("Name"), ["theirs"]);
        assert_eq!(root.get("/").await.expect(200).elements("Name"), ["ours"]);
        tenant.put("/ours", "").await.expect_error(409, "BucketAlreadyExists");
        tenant.get("/ours/key").await.expect_error(403, "AccessDenied");
        root.get("/theirs").await.expect_error(403, "AccessDenied");
        tenant.get("/buckets/admin/v1/info").await.expect(403);
        let permissions =
            |reply: Reply| serde_json::from_slice::<Vec<String>>(&reply.expect(200).body).unwrap();
        let of_tenant = permissions(tenant.get(PERMISSIONS).await);
        assert!(of_tenant.contains(&"admin:CreateUser".to_owned()), "{of_tenant:?}");
        assert!(!of_tenant.contains(&"admin:ServerInfo".to_owned()), "{of_tenant:?}");
        assert!(permissions(root.get(PERMISSIONS).await).contains(&"admin:ServerInfo".to_owned()));
        assert!(permissions(user(&fixture, "reader", &["readonly"]).await.get(PERMISSIONS).await).is_empty());
        tenant.post(IDENTITIES, json!({ "listAccounts": {} }).to_string()).await.expect(403);
        let of_default = json!({ "addUser": { "account": "default", "name": "spy" } }).to_string();
        tenant.post(IDENTITIES, of_default).await.expect(403);

        let policy = policy_of(json!([{
            "Effect": "Allow", "Principal": { "AWS": id }, "Action": "s3:GetObject", "Resource": "arn:aws:s3:::ours/*",
        }]));
        root.put("/ours?policy", policy).await.expect(204);
        tenant.get("/ours/key").await.expect(200);
        tenant.put("/ours/key", "x").await.expect_error(403, "AccessDenied");
        // A user of the tenant needs the permission of its own account, too.
        let add = json!({ "addUser": { "name": "bob", "secretKey": "secret-of-bob" } }).to_string();
        let bob: Value =
            serde_json::from_slice(&tenant.post(IDENTITIES, add).await.expect(200).body).unwrap();
        let mut bob = fixture.client_of(bob["accessKey"].as_str().unwrap(), "secret-of-bob").await;
        bob.get("/ours/key").await.expect_error(403, "AccessDenied");
        let attach =
            json!({ "attachPolicy": { "name": "readonly", "to": { "user": "bob" }, "isAttached": true } });
        tenant.post(IDENTITIES, attach.to_string()).await.expect(204);
        bob.get("/ours/key").await.expect(200);

        let expect =
            |owner: &str| Request::new("GET", "/ours/key").header("x-amz-expected-bucket-owner", owner);
        root.send(expect("000000000000")).await.expect(200);
        root.send(expect(&id)).await.expect_error(403, "AccessDenied");
        let remove = json!({ "removeAccount": { "account": "tenant" } }).to_string();
        root.post(IDENTITIES, remove).await.expect(409);
    });
}

#[test]
fn access_control_lists_count_where_they_are_enabled() {
    with_server(|fixture| async move {
        let mut root = fixture.client().await;
        let acl = |method, target, acl| Request::new(method, target).header("x-amz-acl", acl);
        root.put("/plain", "").await.expect(200);
        root.send(acl("PUT", "/plain/key", "public-read"))
            .await
            .expect_error(400, "AccessControlListNotSupported");
        root.send(acl("PUT", "/refused", "public-read"))
            .await
            .expect_error(400, "InvalidBucketAclWithObjectOwnership");

        let create =
            acl("PUT", "/shared", "public-read-write").header("x-amz-object-ownership", "ObjectWriter");
        root.send(create).await.expect(200);
        root.send(acl("PUT", "/shared/public", "public-read").body("content")).await.expect(200);
        root.put("/shared/private", "content").await.expect(200);
        anonymous(&fixture, "GET", "/shared/public", "").await.expect(200);
        anonymous(&fixture, "GET", "/shared/private", "").await.expect_error(403, "AccessDenied");
        anonymous(&fixture, "GET", "/shared", "").await.expect(200);

        // An object that another account uploads is owned by that account.
        let (_, mut tenant) = account(&fixture, "tenant").await;
        tenant.put("/shared/theirs", "content").await.expect(200);
        tenant.get("/shared/theirs").await.expect(200);
        root.get("/shared/theirs").await.expect_error(403, "AccessDenied");
        tenant.send(acl("PUT", "/shared/theirs?acl", "bucket-owner-read")).await.expect(200);
        root.get("/shared/theirs").await.expect(200);
        let list = tenant.get("/shared/theirs?acl").await.expect(200);
        assert_eq!(list.elements("Permission"), ["FULL_CONTROL", "READ"]);
        // An ACL document that is written back is returned unchanged.
        tenant.put("/shared/theirs?acl", list.text()).await.expect(200);
        assert_eq!(tenant.get("/shared/theirs?acl").await.expect(200).text(), list.text());
        root.put("/shared/theirs?acl", list.text()).await.expect_error(403, "AccessDenied");
        root.send(acl("PUT", "/shared/signed", "authenticated-read").body("content")).await.expect(200);
        tenant.get("/shared/signed").await.expect(200);
        anonymous(&fixture, "GET", "/shared/signed", "").await.expect_error(403, "AccessDenied");

        let block = "<PublicAccessBlockConfiguration><IgnorePublicAcls>true</IgnorePublicAcls></PublicAccessBlockConfiguration>";
        root.put("/shared?publicAccessBlock", block).await.expect(200);
        anonymous(&fixture, "GET", "/shared/public", "").await.expect_error(403, "AccessDenied");

        // With `RestrictPublicBuckets`, a public policy closes the bucket to everybody outside the owner's
        // account, whatever the ACLs grant.
        let block = block.replace("IgnorePublicAcls", "RestrictPublicBuckets");
        root.put("/shared?publicAccessBlock", block).await.expect(200);
        anonymous(&fixture, "GET", "/shared/public", "").await.expect(200);
        let policy = policy_of(json!([{
            "Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::shared/other",
        }]));
        root.put("/shared?policy", policy).await.expect(204);
        anonymous(&fixture, "GET", "/shared/public", "").await.expect_error(403, "AccessDenied");
        tenant.get("/shared/theirs").await.expect_error(403, "AccessDenied");
        root.get("/shared/public").await.expect(200);
    });
}

#[test]
fn new_buckets_have_access_control_lists_if_the_configuration_says_so() {
    let options = Options { new_buckets_have_acls: true, ..Options::default() };
    with_options(0, options, |fixture| async move {
        let mut root = fixture.client().await;
        let create = |target| Request::new("PUT", target).header("x-amz-acl", "public-read");
        root.send(create("/shared")).await.expect(200);
        anonymous(&fixture, "GET", "/shared", "").await.expect(200);
        let without = create("/closed").header("x-amz-object-ownership", "BucketOwnerEnforced");
        root.send(without).await.expect_error(400, "InvalidBucketAclWithObjectOwnership");
    });
}

#[test]
fn conditions_see_what_the_body_sets() {
    with_bucket(|fixture, mut root| async move {
        root.put("/bucket/key", "content").await.expect(200);
        let may_tag = json!({
            "Effect": "Allow", "Action": "s3:PutObjectTagging", "Resource": "*",
            "Condition": { "StringEquals": { "s3:RequestObjectTag/project": "x" } },
        });
        put_policy(&fixture, "tagger", may_tag).await;
        let mut alice = user(&fixture, "alice", &["tagger"]).await;
        let tags = |value: &str| {
            format!("<Tagging><TagSet><Tag><Key>project</Key><Value>{value}</Value></Tag></TagSet></Tagging>")
        };
        alice.put("/bucket/key?tagging", tags("x")).await.expect(200);
        alice.put("/bucket/key?tagging", tags("y")).await.expect_error(403, "AccessDenied");
        let disguised =
            Request::new("PUT", "/bucket/key?tagging").header("x-amz-tagging", "project=x").body(tags("y"));
        alice.send(disguised).await.expect_error(403, "AccessDenied");
    });
}

#[test]
fn policies_ask_for_the_tags_of_buckets() {
    with_bucket(|fixture, mut root| async move {
        root.put("/bucket/key", "content").await.expect(200);
        let new_tags = json!({ "StringEquals": { "aws:RequestTag/Team": "blue" },
                               "ForAllValues:StringEquals": { "aws:TagKeys": ["team"] } });
        let [of_resource, of_bucket] = ["aws:ResourceTag/team", "s3:BucketTag/team"]
            .map(|key| json!({ "StringEquals": { key: "blue" } }));
        let allow = |(actions, condition): (Value, Value)| {
            let resource = "*";
            json!({ "Effect": "Allow", "Action": actions, "Resource": resource, "Condition": condition })
        };
        let statements = [
            (json!(["s3:CreateBucket", "s3:PutBucketTagging", "s3:TagResource"]), new_tags),
            (json!("s3:GetObject"), of_resource),
            (json!("s3:ListBucket"), of_bucket),
        ];
        put_policy(&fixture, "team", statements.map(allow)).await;
        let mut alice = user(&fixture, "alice", &["team"]).await;
        let tag = |key: &str, value: &str| format!("<Tag><Key>{key}</Key><Value>{value}</Value></Tag>");
        let both = || tag("team", "blue") + &tag("secret", "no");
        let create = |tags: String| {
            format!("<CreateBucketConfiguration><Tags>{tags}</Tags></CreateBucketConfiguration>")
        };
        let set = |tags: String| format!("<Tagging><TagSet>{tags}</TagSet></Tagging>");
        alice.put("/new", "").await.expect_error(403, "AccessDenied");
        for tags in [tag("team", "red"), both()] {
            alice.put("/new", create(tags.clone())).await.expect_error(403, "AccessDenied");
            alice.put("/bucket?tagging", set(tags)).await.expect_error(403, "AccessDenied");
        }
        alice.put("/new", create(tag("team", "blue"))).await.expect(200);
        alice.put("/bucket?tagging", set(tag("team", "blue"))).await.expect(204);

        // As in AWS, conditions on the existing tags of a bucket match only after ABAC is enabled for the
        // bucket.
        let abac = |status: &str| format!("<AbacStatus><Status>{status}</Status></AbacStatus>");
        for (status, tags, expected) in [
            ("Disabled", tag("team", "blue"), 403),
            ("Enabled", tag("team", "blue"), 200),
            ("Enabled", tag("team", "red"), 403),
        ] {
            root.put("/bucket?abac", abac(status)).await.expect(200);
            root.put("/bucket?tagging", set(tags)).await.expect(204);
            assert_eq!(root.get("/bucket?abac").await.expect(200).element("Status").as_deref(), Some(status));
            alice.get("/bucket/key").await.expect(expected);
            alice.get("/bucket").await.expect(expected);
        }
        root.put("/bucket?abac", abac("Sometimes")).await.expect_error(400, "MalformedXML");
    });
}

#[test]
fn without_abac_a_denial_applies_with_the_tags_of_a_bucket_and_without_them() {
    with_bucket(|fixture, mut root| async move {
        let tags = "<Tagging><TagSet><Tag><Key>Class</Key><Value>secret</Value></Tag></TagSet></Tagging>";
        root.put("/bucket/secret", "").await.expect(200);
        root.put("/bucket?tagging", tags).await.expect(204);
        root.put("/plain", "").await.expect(200);
        let mut alice = user(&fixture, "alice", &[]).await;
        let grant = json!({ "Effect": "Allow", "Action": ["s3:GetObject", "s3:ListBucket", "admin:*"], "Resource": "*" });
        let when = |operator: &str, key: &str, value: &str| json!({ "Effect": "Deny", "Action": "*", "Resource": "*", "Condition": { operator: { key: value } } });
        put_policy(&fixture, "own", [&grant]).await;
        let attach = [("UserName", "alice"), ("PolicyArn", "arn:aws:iam::000000000000:policy/own")];
        root.query("iam", "AttachUserPolicy", &attach).await.expect(200);
        let by_variable = json!({ "Effect": "Deny", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::*/${s3:BucketTag/class}" });
        for (denial, status) in [
            (when("StringEquals", "aws:ResourceTag/class", "open"), 200),
            (when("StringNotEquals", "aws:ResourceTag/class", "secret"), 403),
            (by_variable, 403),
            (when("StringEquals", "aws:ResourceTag/class", "secret"), 403),
            (when("StringEquals", "s3:BucketTag/class", "secret"), 403),
        ] {
            put_policy(&fixture, "own", [&grant, &denial]).await;
            assert_eq!(alice.get("/bucket/secret").await.status, status, "{denial}");
        }
        assert_eq!(alice.get("/").await.expect(200).elements("Name"), ["plain"]);
        let administered = alice.get("/buckets/admin/v1/buckets").await.expect(200).text();
        assert!(
            administered.contains(r#""plain""#) && !administered.contains(r#""bucket""#),
            "{administered}"
        );
    });
}

#[test]
fn disabling_abac_is_refused_while_that_would_lift_a_restriction() {
    with_bucket(|fixture, mut root| async move {
        let abac = |status: &str| format!("<AbacStatus><Status>{status}</Status></AbacStatus>");
        let tagged = |class: &str| {
            format!("<Tagging><TagSet><Tag><Key>Class</Key><Value>{class}</Value></Tag></TagSet></Tagging>")
        };
        let reading = |effect: &str, operator: &str, key: &str| {
            json!({ "Effect": effect, "Action": "s3:GetObject", "Resource": "arn:aws:s3:::bucket/*",
                    "Condition": { operator: { format!("{key}/class"): "secret" } } })
        };
        root.put("/bucket/key", "content").await.expect(200);
        root.put("/bucket?tagging", tagged("secret")).await.expect(204);
        let denial = reading("Deny", "StringEquals", "aws:ResourceTag");
        let everything = json!({ "Effect": "Allow", "Action": "s3:*", "Resource": "*" });
        let mut alice = user_with(&fixture, "alice", [everything, denial]).await;
        // A denial holds with and without ABAC, so it does not stand in the way.
        for status in ["Enabled", "Disabled"] {
            root.put("/bucket?abac", abac(status)).await.expect(200);
            alice.get("/bucket/key").await.expect(403);
        }

        root.put("/bucket?abac", abac("Enabled")).await.expect(200);
        put_policy(&fixture, "only-grants", [reading("Allow", "StringEquals", "s3:BucketTag")]).await;
        let exception = policy_of([reading("Allow", "StringNotEquals", "s3:BucketTag")]);
        let inline = [("UserName", "alice"), ("PolicyName", "own"), ("PolicyDocument", &exception)];
        root.query("iam", "PutUserPolicy", &inline).await.expect(200);
        let key = json!({ "user": "alice", "accessKey": "limited", "policy": exception });
        identities(&fixture, json!({ "addKey": key })).await;
        let mut of_bucket = reading("Allow", "StringNotEquals", "s3:BucketTag");
        of_bucket["Principal"] = json!("*");
        root.put("/bucket?policy", policy_of([of_bucket])).await.expect(204);
        let (_, mut tenant) = account(&fixture, "tenant").await;
        let foreign = [("PolicyName", "foreign"), ("PolicyDocument", &exception)];
        tenant.query("iam", "CreatePolicy", &foreign).await.expect(200);

        let refusal = alice.put("/bucket?abac", abac("Disabled")).await.expect_error(400, "InvalidRequest");
        let named = "s policy, the policy of access key limited, policy own of user alice.";
        assert!(refusal.text().contains(named), "{}", refusal.text());
        alice.get("/bucket/key").await.expect_error(403, "AccessDenied");

        root.put("/bucket?tagging", tagged("open")).await.expect(204);
        alice.put("/bucket?abac", abac("Disabled")).await.expect(200);
    });
}

#[test]
fn the_mc_of_minio_opens_longer_names_only_on_request() {
    with_bucket(|fixture, mut root| async move {
        let grant = |action: &str, resource: &str| {
            json!({ "Effect": "Allow", "Principal": { "AWS": ["*"] }, "Action": [action], "Sid": "",
                    "Resource": [format!("arn:aws:s3:::{resource}")] })
        };
        let policy = |path: &str| {
            let objects = format!("bucket/{path}*");
            policy_of([grant("s3:GetBucketLocation", "bucket"), grant("s3:GetObject", &objects)])
        };
        let by_mc = |path: &str| {
            let agent = "MinIO (linux; amd64) minio-go/v7.0.90 mc/DEVELOPMENT.GOGET";
            Request::new("PUT", "/bucket?policy").header("user-agent", agent).body(policy(path))
        };
        root.put("/bucket/photos-private/key", "").await.expect(200);
        let refusal = root.send(by_mc("photos")).await.expect_error(400, "InvalidRequest");
        assert!(refusal.text().contains("`bucket/photos*` to open all"), "{}", refusal.text());
        for (path, status) in [("photos/", 403), ("photos*", 200), ("", 200)] {
            root.send(by_mc(path)).await.expect(204);
            anonymous(&fixture, "GET", "/bucket/photos-private/key", "").await.expect(status);
        }
        // Another client's policy is taken as written, and `mc` may then send that grant back.
        root.put("/bucket?policy", policy("photos")).await.expect(204);
        root.send(by_mc("photos")).await.expect(204);
    });
}

/// The policy is the one that docs/guide/access.md recommends.
#[test]
fn a_policy_can_protect_a_tag_of_a_bucket() {
    protect_a_tag("Enabled");
    protect_a_tag("Disabled");
}

fn protect_a_tag(abac: &'static str) {
    with_bucket(|fixture, mut root| async move {
        let statements = json!([
            { "Effect": "Allow", "Action": "s3:*", "Resource": "*" },
            { "Effect": "Deny", "Action": ["s3:TagResource", "s3:UntagResource"], "Resource": "*",
              "Condition": { "ForAnyValue:StringEqualsIgnoreCase": { "aws:TagKeys": "class" },
                             "StringNotEquals": { "aws:RequestTag/class": "secret" } } },
        ]);
        put_policy(&fixture, "keep", statements).await;
        let mut alice = user(&fixture, "alice", &["keep"]).await;
        let tag = |key: &str, value: &str| format!("<Tag><Key>{key}</Key><Value>{value}</Value></Tag>");
        let set = |tags: String| format!("<Tagging><TagSet>{tags}</TagSet></Tagging>");
        root.put("/bucket?abac", format!("<AbacStatus><Status>{abac}</Status></AbacStatus>"))
            .await
            .expect(200);
        root.put("/bucket?tagging", set(tag("class", "secret"))).await.expect(204);
        alice.delete("/bucket?tagging").await.expect_error(403, "AccessDenied");
        for tags in [String::new(), tag("team", "red"), tag("class", "open")] {
            alice.put("/bucket?tagging", set(tags)).await.expect_error(403, "AccessDenied");
        }
        alice.put("/bucket?tagging", set(tag("class", "secret") + &tag("team", "red"))).await.expect(204);

        let add = |tag: String| {
            let body = format!("<TagResourceRequest><Tags>{tag}</Tags></TagResourceRequest>");
            tags_of_bucket("POST", "").body(body)
        };
        // Policies match tag keys case-insensitively, so other spellings must be protected too.
        for key in ["class", "Class"] {
            alice.send(add(tag(key, "open"))).await.expect_error(403, "AccessDenied");
        }
        for tag in [tag("class", "secret"), tag("team", "blue")] {
            alice.send(add(tag)).await.expect(204);
        }
        let remove = |keys: &str| tags_of_bucket("DELETE", keys);
        alice.send(remove("?tagKeys=team&tagKeys=class")).await.expect_error(403, "AccessDenied");
        alice.send(remove("?tagKeys=team")).await.expect(204);
        assert_eq!(root.get("/bucket?tagging").await.expect(200).elements("Key"), ["class"]);
    });
}

#[test]
fn a_permission_that_ends_while_the_body_arrives_does_not_count() {
    with_server(|fixture| async move {
        let mut root = fixture.client().await;
        let mut mallory = user(&fixture, "mallory", &["consoleAdmin"]).await;
        let add = json!({ "addUser": { "name": "backdoor", "policies": ["consoleAdmin"] } }).to_string();
        let signed = mallory.sign(&Request::new("POST", IDENTITIES).body(add.clone()));
        mallory.write(signed.head).await;
        fixture.env.sleep(Duration::from_secs(1)).await;
        identities(&fixture, json!({ "removeUser": { "name": "mallory" } })).await;
        mallory.write(add).await;
        mallory.reply("POST").await.expect(403);
        let users = root.post(IDENTITIES, json!({ "listUsers": {} }).to_string()).await.expect(200);
        assert_eq!(users.text(), "[]");
    });
}

#[test]
fn a_request_in_progress_does_not_become_that_of_the_next_holder_of_its_key() {
    with_server(|fixture| async move {
        let (_, mut tenant) = account(&fixture, "tenant").await;
        let key = json!({ "addKey": { "accessKey": "bob", "secretKey": "secret-of-tenant" } });
        tenant.post(IDENTITIES, key.to_string()).await.expect(200);
        let mut mallory = fixture.client_of("bob", "secret-of-tenant").await;
        let add = json!({ "addUser": { "name": "backdoor", "policies": ["consoleAdmin"] } }).to_string();
        let signed = mallory.sign(&Request::new("POST", IDENTITIES).body(add.clone()));
        mallory.write(signed.head).await;
        fixture.env.sleep(Duration::from_secs(1)).await;
        tenant.post(IDENTITIES, json!({ "removeKey": { "accessKey": "bob" } }).to_string()).await.expect(204);
        user(&fixture, "bob", &["consoleAdmin"]).await;
        mallory.write(add).await;
        mallory.reply("POST").await.expect(403);
        let users = identities(&fixture, json!({ "listUsers": {} })).await;
        assert_eq!(users.as_array().map(Vec::len), Some(1), "{users}");
    });
}

#[test]
fn a_request_in_progress_does_not_bring_back_a_permission_that_is_taken_away() {
    with_server(|fixture| async move {
        let mut root = fixture.client().await;
        let mut mallory = user(&fixture, "mallory", &["consoleAdmin"]).await;
        let attach = |name: &str, is_attached: bool| {
            json!({ "attachPolicy": { "name": name, "to": { "user": "mallory" }, "isAttached": is_attached } })
                .to_string()
        };
        // The second request is authorized while the first one is being written.
        let faults = DiskFaults { slow_factor: 300, ..DiskFaults::default() };
        fixture.disks().iter().for_each(|disk| disk.faults(faults));
        let late = async {
            fixture.env.sleep(Duration::from_millis(10)).await;
            mallory.post(IDENTITIES, attach("AdministratorAccess", true)).await
        };
        let (detached, attached) = futures::join!(root.post(IDENTITIES, attach("consoleAdmin", false)), late);
        detached.expect(204);
        attached.expect(503);
        mallory.post(IDENTITIES, attach("AdministratorAccess", true)).await.expect(403);
    });
}

#[test]
fn an_account_that_has_locked_itself_out_gets_back_in() {
    with_server(|fixture| async move {
        let (_, mut tenant) = account(&fixture, "tenant").await;
        tenant.put("/theirs", "").await.expect(200);
        let resources = ["arn:aws:s3:::theirs", "arn:aws:s3:::theirs/*"];
        let deny = json!({ "Effect": "Deny", "Principal": "*", "Action": "s3:*", "Resource": resources });
        tenant.put("/theirs?policy", policy_of(deny)).await.expect(204);
        // The tenant has also lost its keys, so the administrator creates a new key for it.
        let created = identities(&fixture, json!({ "addKey": { "account": "tenant" } })).await;
        let text = |field: &str| created[field].as_str().unwrap();
        let mut tenant = fixture.client_of(text("accessKey"), text("secretKey")).await;
        tenant.get("/theirs").await.expect_error(403, "AccessDenied");
        tenant.delete("/theirs?policy").await.expect(204);
        tenant.get("/theirs").await.expect(200);
    });
}

#[test]
fn administrators_can_be_kept_from_other_accounts() {
    with_server(|fixture| async move {
        let (_, mut tenant) = account(&fixture, "tenant").await;
        let foreign = json!({ "StringNotEquals": { "aws:ResourceAccount": "${aws:PrincipalAccount}" } });
        let deny = json!({ "Effect": "Deny", "Action": "*", "Resource": "*", "Condition": foreign });
        put_policy(&fixture, "at-home", deny).await;
        let mut alice = user(&fixture, "alice", &["consoleAdmin", "at-home"]).await;
        let list = |account: &str| json!({ "listUsers": { "account": account } }).to_string();
        alice.post(IDENTITIES, list("default")).await.expect(200);
        alice.post(IDENTITIES, list("tenant")).await.expect(403);
        let bob = identities(&fixture, json!({ "addUser": { "account": "tenant", "name": "bob" } })).await;
        let remove = json!({ "removeKey": { "accessKey": bob["accessKey"] } });
        alice.post(IDENTITIES, remove.to_string()).await.expect(403);
        tenant.put("/theirs", "").await.expect(200);
        let quota = json!({ "bytes": 1 }).to_string();
        alice.post("/buckets/admin/v1/buckets?bucket=theirs", quota).await.expect(403);
        let mut admin = user(&fixture, "admin", &["consoleAdmin"]).await;
        for (client, status) in [(&mut alice, 403), (&mut admin, 200)] {
            for target in [
                "/buckets/admin/v1/buckets?bucket=theirs",
                &format!("{USAGE_HISTORY_PATH}?bucket=theirs"),
                USAGE_HISTORY_PATH,
                "/minio/admin/v3/get-bucket-quota?bucket=theirs",
            ] {
                client.get(target).await.expect(status);
            }
            for request in [
                json!({ "limit": { "of": { "bucket": "theirs" } } }),
                json!({ "simulate": { "user": "admin", "action": "s3:GetObject", "resource": "theirs/key" } }),
            ] {
                client.post(IDENTITIES, request.to_string()).await.expect(status);
            }
            for target in ["/buckets/admin/v1/buckets", "/minio/admin/v3/datausageinfo"] {
                assert_eq!(client.get(target).await.expect(200).text().contains("theirs"), status == 200);
            }
            let accounts = client.post(IDENTITIES, json!({ "listAccounts": {} }).to_string()).await;
            assert_eq!(accounts.expect(200).text().contains("tenant"), status == 200);
        }

        let own = json!({ "StringEquals": { "aws:ResourceAccount": "${aws:PrincipalAccount}" } });
        put_policy(&fixture, "own", json!({ "Effect": "Allow", "Action": "admin:*", "Condition": own }))
            .await;
        let mut carol = user(&fixture, "carol", &["own"]).await;
        carol.post(IDENTITIES, list("default")).await.expect(200);
        carol.post(IDENTITIES, list("tenant")).await.expect(403);
        // A tenant does not learn which other accounts there are.
        tenant.post(IDENTITIES, list("default")).await.expect(403);
        tenant.post(IDENTITIES, list("missing")).await.expect(403);
    });
}

#[test]
fn all_permissions_of_an_admin_request_are_checked_for_the_account_that_it_changes() {
    with_server(|fixture| async move {
        account(&fixture, "tenant").await;
        for account in ["default", "tenant"] {
            let add = json!({ "addToGroup": { "account": account, "group": "staff", "users": [] } });
            identities(&fixture, add).await;
        }
        let actions = [
            "admin:AddUserToGroup",
            "admin:AttachUserOrGroupPolicy",
            "admin:CreateServiceAccount",
            "s3:PutAccountPublicAccessBlock",
        ];
        let foreign = json!({ "StringNotEquals": { "aws:ResourceAccount": "${aws:PrincipalAccount}" } });
        let deny = json!({ "Effect": "Deny", "Action": actions, "Resource": "*", "Condition": foreign });
        put_policy(&fixture, "at-home", deny).await;
        let mut alice = user(&fixture, "alice", &["consoleAdmin", "at-home"]).await;
        for (account, is_refused) in [("default", false), ("tenant", true)] {
            for request in [
                json!({ "addUser": { "account": account, "name": "bob", "policies": ["consoleAdmin"] } }),
                json!({ "addUser": { "account": account, "name": "carol", "groups": ["staff"] } }),
                json!({ "define": { "account": account, "name": "dave", "definition": { "user": {} } } }),
                json!({ "blockPublicAccess": { "account": account, "block": {} } }),
            ] {
                let reply = alice.post(IDENTITIES, request.to_string()).await;
                let is_expected = if is_refused { reply.status == 403 } else { reply.status < 300 };
                assert!(is_expected, "{request}: {} {}", reply.status, reply.text());
            }
        }
    });
}

#[test]
fn a_bucket_gets_no_tags_that_were_meant_for_a_former_one() {
    with_bucket(|fixture, mut root| async move {
        let tag = "<Tag><Key>team</Key><Value>red</Value></Tag>";
        let body = format!("<TagResourceRequest><Tags>{tag}</Tags></TagResourceRequest>");
        let mut sender = fixture.client().await;
        let signed = sender.sign(&tags_of_bucket("POST", "").body(body.clone()));
        sender.write(signed.head).await;
        fixture.env.sleep(Duration::from_secs(1)).await;
        root.delete("/bucket").await.expect(204);
        root.put("/bucket", "").await.expect(200);
        sender.write(body).await;
        sender.reply("POST").await.expect_error(503, "ServiceUnavailable");
        root.get("/bucket?tagging").await.expect_error(404, "NoSuchTagSet");
    });
}

#[test]
fn objects_of_a_bucket_with_an_unexpected_owner_are_not_deleted() {
    with_bucket(|fixture, mut root| async move {
        let (_, mut tenant) = account(&fixture, "tenant").await;
        let body = "<Delete><Object><Key>key</Key></Object></Delete>";
        let delete = Request::new("POST", "/bucket?delete").body(body);
        let mut sender = fixture.client().await;
        let signed = sender.sign(&delete.header("x-amz-expected-bucket-owner", "000000000000"));
        sender.write(signed.head).await;
        fixture.env.sleep(Duration::from_secs(1)).await;
        root.delete("/bucket").await.expect(204);
        tenant.put("/bucket", "").await.expect(200);
        tenant.put("/bucket/key", "content").await.expect(200);
        let policy = policy_of(json!([{
            "Effect": "Allow", "Principal": "*", "Action": "s3:DeleteObject", "Resource": "arn:aws:s3:::bucket/*",
        }]));
        tenant.put("/bucket?policy", policy).await.expect(204);
        sender.write(body).await;
        sender.reply("POST").await.expect_error(403, "AccessDenied");
        tenant.get("/bucket/key").await.expect(200);
    });
}

/// A form carries its signature in the body, so its sender is identified by different code than the sender of
/// other requests.
#[test]
fn a_form_is_refused_if_its_sender_is_removed_while_the_file_arrives() {
    with_bucket(|fixture, mut root| async move {
        let conditions =
            r#"{"bucket":"bucket"},["starts-with","$key",""],["starts-with","$x-amz-credential",""]"#;
        for is_removed in [false, true] {
            let mut alice = user(&fixture, "alice", &["readwrite"]).await;
            let fields = signed_by("alice", "secret-of-user", &[("key", "upload")], conditions);
            let form = form(&fields, &"content ".repeat(1000));
            let (begin, rest) = form.split_at(form.len() - 100);
            alice.write(begin).await;
            fixture.env.sleep(Duration::from_secs(2)).await;
            if is_removed {
                identities(&fixture, json!({ "removeUser": { "name": "alice" } })).await;
            }
            alice.write(rest).await;
            let reply = alice.reply("POST").await;
            assert_eq!(reply.status, if is_removed { 403 } else { 204 }, "{}", reply.text());
            root.delete("/bucket/upload").await.expect(204);
            if !is_removed {
                identities(&fixture, json!({ "removeUser": { "name": "alice" } })).await;
            }
        }
    });
}

#[test]
fn an_archive_ends_when_its_reader_or_the_bucket_is_not_the_same_any_more() {
    with_server(|fixture| async move {
        let mut root = fixture.client().await;
        let fill = async |root: &mut Client| {
            root.put("/bucket", "").await.expect(200);
            for number in 0..8 {
                root.put(&format!("/bucket/{number}"), "x".repeat(1 << 20)).await.expect(200);
            }
        };
        fill(&mut root).await;
        for change in ["none", "user", "bucket"] {
            let mut alice = user(&fixture, "alice", &["readwrite"]).await;
            let signed = alice.sign(&Request::new("GET", "/bucket?archive=tar"));
            alice.write(signed.head).await;
            // The client reads nothing yet, so the server sends only as much of the archive as fits into the
            // connection.
            fixture.env.sleep(Duration::from_secs(1)).await;
            match change {
                "user" => drop(identities(&fixture, json!({ "removeUser": { "name": "alice" } })).await),
                "bucket" => {
                    for number in 0..8 {
                        root.delete(&format!("/bucket/{number}")).await.expect(204);
                    }
                    root.delete("/bucket").await.expect(204);
                    fill(&mut root).await;
                }
                _ => {}
            }
            let reply = alice.try_reply("GET").await;
            assert_eq!(reply.map(|reply| reply.status), (change == "none").then_some(200), "{change}");
            if change != "user" {
                identities(&fixture, json!({ "removeUser": { "name": "alice" } })).await;
            }
        }
    });
}

#[test]
fn an_archive_has_no_object_that_its_reader_may_not_read_any_more() {
    with_bucket(|fixture, mut root| async move {
        let policy = policy_of(json!([
            { "Effect": "Allow", "Principal": "*", "Action": "s3:ListBucket", "Resource": "arn:aws:s3:::bucket" },
            { "Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::bucket/*",
              "Condition": { "StringEquals": { "s3:ExistingObjectTag/public": "yes" } } },
        ]));
        root.put("/bucket?policy", policy).await.expect(204);
        for is_changed in [false, true] {
            for number in 0..8 {
                let object = Request::new("PUT", &format!("/bucket/{number}")).body("x".repeat(1 << 20));
                root.send(object.header("x-amz-tagging", "public=yes")).await.expect(200);
            }
            let mut nobody = fixture.client().await;
            nobody.write("GET /bucket?archive=tar HTTP/1.1\r\nHost: localhost\r\n\r\n").await;
            fixture.env.sleep(Duration::from_secs(1)).await;
            if is_changed {
                root.put("/bucket/7", "secret").await.expect(200);
            }
            let status = nobody.try_reply("GET").await.map(|reply| reply.status);
            assert_eq!(status, (!is_changed).then_some(200));
        }
    });
}

#[test]
fn an_append_needs_the_permission_to_read() {
    with_bucket(|fixture, mut root| async move {
        let allow = |actions: Value| {
            let statement = json!({ "Effect": "Allow", "Principal": { "AWS": "arn:aws:iam::000000000000:user/alice" },
                                    "Action": actions, "Resource": "arn:aws:s3:::bucket/*" });
            policy_of(statement)
        };
        let mut alice = user(&fixture, "alice", &[]).await;
        let append = |offset: &str| {
            Request::new("PUT", "/bucket/log").header("x-amz-write-offset-bytes", offset).body("line")
        };
        root.put("/bucket?policy", allow(json!("s3:PutObject"))).await.expect(204);
        alice.send(append("0")).await.expect(200);
        alice.send(append("4")).await.expect_error(403, "AccessDenied");
        root.put("/bucket?policy", allow(json!(["s3:PutObject", "s3:GetObject"]))).await.expect(204);
        alice.send(append("4")).await.expect(200);
    });
}

#[test]
fn objects_of_others_stay_theirs() {
    with_server(|fixture| async move {
        let mut root = fixture.client().await;
        let create = Request::new("PUT", "/shared").header("x-amz-acl", "public-read-write");
        root.send(create.header("x-amz-object-ownership", "ObjectWriter")).await.expect(200);
        root.put("/shared?versioning", VERSIONED).await.expect(200);
        let first = root.put("/shared/key", "secret").await.expect(200);
        let first = first.header("x-amz-version-id").unwrap().to_owned();

        let (id, mut tenant) = account(&fixture, "tenant").await;
        tenant.put("/mine", "").await.expect(200);
        tenant.put("/shared/key", "of the tenant").await.expect(200);
        // The permission is checked for the version that is copied, not for the current version.
        let copy = |source: String| Request::new("PUT", "/mine/copy").header("x-amz-copy-source", &source);
        tenant.send(copy(format!("shared/key?versionId={first}"))).await.expect_error(403, "AccessDenied");
        tenant.send(copy("shared/key".to_owned())).await.expect(200);
        // A bucket policy cannot grant access to objects that other accounts own, and other accounts cannot
        // change the policy.
        let allow = |principal: Value, action: &str| {
            policy_of(json!([{ "Effect": "Allow", "Principal": principal,
                "Action": action, "Resource": ["arn:aws:s3:::shared", "arn:aws:s3:::shared/*"] }]))
        };
        root.put("/shared?policy", allow(json!("*"), "s3:*")).await.expect(204);
        root.get("/shared/key").await.expect_error(403, "AccessDenied");
        anonymous(&fixture, "GET", "/shared/key", "").await.expect_error(403, "AccessDenied");
        anonymous(&fixture, "GET", &format!("/shared/key?versionId={first}"), "").await.expect(200);
        let closed = allow(json!({ "AWS": id }), "s3:*");
        tenant.put("/shared?policy", closed).await.expect_error(405, "MethodNotAllowed");
        anonymous(&fixture, "DELETE", "/shared?policy", "").await.expect_error(403, "AccessDenied");
    });
}

#[test]
fn a_permission_that_is_taken_away_counts_for_uploads_in_progress() {
    with_bucket(|fixture, _| async move {
        let mut alice = user(&fixture, "alice", &["readwrite"]).await;
        let body = "x".repeat(5000);
        let signed = alice.sign(&Request::new("PUT", "/bucket/key").body(body.as_str()));
        alice.write(&signed.head).await;
        alice.write(&body[..4000]).await;
        fixture.env.sleep(Duration::from_secs(2)).await;
        let detach = json!({ "attachPolicy": { "name": "readwrite", "to": { "user": "alice" }, "isAttached": false } });
        identities(&fixture, detach).await;
        alice.write(&body[4000..]).await;
        alice.reply("PUT").await.expect_error(403, "AccessDenied");
        assert_eq!(fixture.stored("bucket", "key").await, None);
    });
}

#[test]
fn conditions_are_about_the_version_and_the_tags_that_are_touched() {
    with_bucket(|fixture, mut root| async move {
        root.put("/bucket?versioning", VERSIONED).await.expect(200);
        let mut versions = Vec::new();
        for _ in 0..2 {
            let stored = root.put("/bucket/key", "content").await.expect(200);
            versions.push(stored.header("x-amz-version-id").unwrap().to_owned());
        }
        let tagged =
            |tags: &str| Request::new("PUT", "/bucket/tagged").header("x-amz-tagging", tags).body("x");
        root.send(tagged("project=b&team=red")).await.expect(200);
        let statement = |effect: &str, action: &str, condition: Value| {
            json!({ "Effect": effect, "Principal": { "AWS": "arn:aws:iam::000000000000:user/alice" },
                    "Action": action, "Resource": "arn:aws:s3:::bucket/*", "Condition": condition })
        };
        let is = |key: &str, value: &str| json!({ "StringEquals": { key: value } });
        let policy = policy_of([
            statement("Allow", "s3:DeleteObjectVersion", is("s3:VersionId", &versions[0])),
            statement("Allow", "s3:PutObject", json!({})),
            statement("Allow", "s3:GetObject", json!({})),
            statement("Allow", "s3:GetObjectTagging", json!({})),
            statement("Allow", "s3:PutObjectTagging", is("s3:RequestObjectTag/project", "a")),
            statement(
                "Deny",
                "s3:GetObjectAttributes",
                is("aws:username", "${s3:ExistingObjectTag/blocked, 'alice'}"),
            ),
        ]);
        let mut alice = user(&fixture, "alice", &[]).await;
        root.put("/bucket?policy", policy).await.expect(204);

        // The URL names the version that may be deleted, but the body names another version.
        let delete = |version: &str| {
            format!("<Delete><Object><Key>key</Key><VersionId>{version}</VersionId></Object></Delete>")
        };
        let target = format!("/bucket?delete&versionId={}", versions[0]);
        let reply = alice.post(&target, delete(&versions[1])).await.expect(200);
        assert_eq!(reply.element("Code").as_deref(), Some("AccessDenied"));
        let reply = alice.post("/bucket?delete", delete(&versions[0])).await.expect(200);
        assert_eq!(reply.element("Code"), None);

        // The copy gets the tags of the source rather than the tags in the header, so the header must not
        // satisfy the condition.
        let copy = Request::new("PUT", "/bucket/copy").header("x-amz-copy-source", "bucket/tagged");
        alice.send(copy.header("x-amz-tagging", "project=a")).await.expect_error(403, "AccessDenied");
        let tagged_by_header = policy_of([
            statement("Allow", "s3:PutObject", is("s3:RequestObjectTag/project", "a")),
            statement("Allow", "s3:GetObject", json!({})),
            statement("Allow", "s3:PutObjectTagging", json!({})),
        ]);
        root.put("/bucket?policy", tagged_by_header).await.expect(204);
        let copy = || {
            let copy = Request::new("PUT", "/bucket/copy").header("x-amz-copy-source", "bucket/key");
            copy.header("x-amz-tagging", "project=a")
        };
        alice.send(copy()).await.expect_error(403, "AccessDenied");
        alice.send(copy().header("x-amz-tagging-directive", "REPLACE")).await.expect(200);

        // A conditional request must not reveal facts about an object to a caller who may not read it.
        let written = ["s3:DeleteObject", "s3:PutObject"].map(|action| statement("Allow", action, json!({})));
        root.put("/bucket?policy", policy_of(written)).await.expect(204);
        let guess = "<Delete><Object><Key>key</Key><Size>7</Size></Object></Delete>";
        let reply = alice.post("/bucket?delete", guess).await.expect(200);
        assert_eq!(reply.element("Code").as_deref(), Some("AccessDenied"));
        let complete = Request::new("POST", "/bucket/key?uploadId=u").header("if-match", "\"guess\"");
        alice.send(complete.body("<x/>")).await.expect_error(403, "AccessDenied");
    });
}

#[test]
fn copies_renames_and_new_tags_can_depend_on_the_tags_that_are_there() {
    with_bucket(|fixture, mut root| async move {
        let allow = |actions: Value, condition: Value| {
            let resource = "arn:aws:s3:::bucket/*";
            json!({ "Effect": "Allow", "Action": actions, "Resource": resource, "Condition": condition })
        };
        let is_open = json!({ "StringEquals": { "s3:ExistingObjectTag/open": "yes" } });
        let statements = [
            allow(json!(["s3:GetObject", "s3:PutObjectTagging"]), is_open),
            allow(json!(["s3:PutObject", "s3:DeleteObject"]), json!({})),
        ];
        put_policy(&fixture, "open", statements).await;
        let mut alice = user(&fixture, "alice", &["open"]).await;
        let rename = |from: &str, to: &str| {
            Request::new("PUT", &format!("/bucket/{to}?renameObject"))
                .header("x-amz-rename-source", &format!("/bucket/{from}"))
        };
        let copy = |from: &str, to: &str| {
            Request::new("PUT", &format!("/bucket/{to}"))
                .header("x-amz-copy-source", &format!("/bucket/{from}"))
                .header("x-amz-tagging-directive", "REPLACE")
        };
        let tags = "<Tagging><TagSet><Tag><Key>open</Key><Value>no</Value></Tag></TagSet></Tagging>";
        let open = Request::new("PUT", "/bucket/a").header("x-amz-tagging", "open=yes").body("content");
        root.send(open).await.expect(200);
        alice.send(rename("a", "b")).await.expect(200);
        alice.send(copy("b", "untagged")).await.expect(200);
        alice.put("/bucket/b?tagging", tags).await.expect(200);
        for closed in ["b", "untagged"] {
            alice.send(rename(closed, "c")).await.expect_error(403, "AccessDenied");
            alice.send(copy(closed, "c")).await.expect_error(403, "AccessDenied");
            alice.put(&format!("/bucket/{closed}?tagging"), tags).await.expect_error(403, "AccessDenied");
        }
    });
}

#[test]
fn a_quota_counts_for_slow_bodies_and_those_of_unknown_length() {
    with_bucket(|fixture, mut root| async move {
        let quota = json!({ "bytes": 10 }).to_string();
        root.post("/buckets/admin/v1/buckets?bucket=bucket", quota).await.expect(204);
        let put = |name: &str, value: &str| {
            Request::new("PUT", "/bucket/late").header(name, value).payload("UNSIGNED-PAYLOAD")
        };
        let mut chunked = fixture.client().await;
        chunked.write(root.sign(&put("transfer-encoding", "chunked")).head).await;
        chunked.write("b\r\nhello world\r\n0\r\n\r\n").await;
        chunked.reply("PUT").await.expect_error(403, "QuotaExceeded");

        let mut slow = fixture.client().await;
        slow.write(root.sign(&put("content-length", "6")).head).await;
        root.put("/bucket/first", "123456").await.expect(200);
        fixture.env.sleep(Duration::from_secs(3)).await;
        slow.write("123456").await;
        slow.reply("PUT").await.expect_error(403, "QuotaExceeded");
        assert_eq!(fixture.stored("bucket", "late").await, None);
    });
}

#[test]
fn a_bucket_holds_no_more_than_its_quota() {
    const BUCKETS: &str = "/buckets/admin/v1/buckets";
    with_bucket(|fixture, mut root| async move {
        root.post(&format!("{BUCKETS}?bucket=bucket"), json!({ "bytes": 1000 }).to_string())
            .await
            .expect(204);
        root.put("/bucket/a", "x".repeat(600)).await.expect(200);
        root.put("/bucket/b", "x".repeat(1001)).await.expect_error(403, "QuotaExceeded");
        fixture.env.sleep(Duration::from_secs(2)).await;
        root.put("/bucket/b", "x".repeat(600)).await.expect_error(403, "QuotaExceeded");
        let copy = |to: &str| {
            Request::new("PUT", &format!("/bucket/{to}"))
                .header("x-amz-copy-source", "/bucket/a")
                .header("x-amz-metadata-directive", "REPLACE")
        };
        let upload = root.post("/bucket/b?uploads", "").await.expect(200).element("UploadId").unwrap();
        for to in ["b", &format!("b?partNumber=1&uploadId={upload}")] {
            root.send(copy(to)).await.expect_error(403, "QuotaExceeded");
        }
        // Copying an object onto itself only changes its metadata, so the quota allows it.
        root.send(copy("a")).await.expect(200);
        root.put("/bucket/b", "x".repeat(400)).await.expect(200);
        fixture.env.sleep(Duration::from_secs(2)).await;
        root.put("/bucket/c", "").await.expect_error(403, "QuotaExceeded");
        let listed: Value = serde_json::from_slice(&root.get(BUCKETS).await.expect(200).body).unwrap();
        let named = root.get(&format!("{BUCKETS}?bucket=bucket")).await.expect(200).body;
        assert_eq!(serde_json::from_slice::<Value>(&named).unwrap(), listed);
        root.get(&format!("{BUCKETS}?bucket=missing")).await.expect(404);
        let usage = |field: &str| listed[0][field].clone();
        assert_eq!(
            (usage("objects"), usage("bytes"), usage("quota")),
            (json!(2), json!(1000), json!({ "bytes": 1000 }))
        );
        root.delete("/bucket/a").await.expect(204);
        fixture.env.sleep(Duration::from_secs(2)).await;
        root.put("/bucket/c", "").await.expect(200);
        // Without a token, metrics appear only on the separate metrics address.
        let metrics = anonymous(&fixture, "GET", "/metrics", "").await.text();
        assert!(!metrics.contains("buckets_bucket_"), "{metrics}");
        let mut prometheus = fixture.client_on(fixture.connect_to(Serves::Metrics).await);
        prometheus.write("GET /metrics HTTP/1.1\r\nHost: h\r\n\r\n").await;
        let metrics = prometheus.reply("GET").await.expect(200).text();
        assert!(metrics.contains("buckets_bucket_bytes{bucket=\"bucket\"} 400"), "{metrics}");
        assert!(metrics.contains("buckets_account_bytes{account=\"000000000000\"} 400"), "{metrics}");
        // An account's quota limits the sum over all its buckets.
        root.put("/another", "").await.expect(200);
        identities(&fixture, json!({ "setAccountQuota": { "account": "default", "bytes": 500 } })).await;
        root.put("/another/a", "x".repeat(101)).await.expect_error(403, "QuotaExceeded");
        root.put("/another/a", "x".repeat(100)).await.expect(200);
        let accounts = identities(&fixture, json!({ "listAccounts": {} })).await;
        assert_eq!(accounts[0]["quotaBytes"], json!(500));
        identities(&fixture, json!({ "setAccountQuota": { "account": "default" } })).await;
        root.put("/another/a", "x".repeat(1000)).await.expect(200);
        // Old versions and delete markers count as objects. Deletions are allowed even above the quota.
        root.post(&format!("{BUCKETS}?bucket=another"), json!({ "objects": 2 }).to_string())
            .await
            .expect(204);
        root.put("/another?versioning", VERSIONED).await.expect(200);
        root.delete("/another/a").await.expect(204);
        fixture.env.sleep(Duration::from_secs(2)).await;
        root.put("/another/b", "").await.expect_error(403, "QuotaExceeded");
        for target in ["a", "a?versionId=null"] {
            root.delete(&format!("/another/{target}")).await.expect(204);
        }
        let mut alice = user(&fixture, "alice", &["readwrite"]).await;
        alice.post(&format!("{BUCKETS}?bucket=bucket"), "{}").await.expect(403);
    });
}

/// Returns one policy statement about the bucket and its objects.
fn about_bucket(effect: &str, actions: &[&str], condition: Value) -> Value {
    json!({ "Effect": effect, "Action": actions, "Condition": condition,
        "Resource": ["arn:aws:s3:::bucket", "arn:aws:s3:::bucket/*"] })
}

#[test]
fn an_append_to_an_empty_object_does_not_fulfil_a_condition_on_tags() {
    with_bucket(|fixture, mut root| async move {
        let empty = Request::new("PUT", "/bucket/empty").header("x-amz-tagging", "scan=clean").body("");
        root.send(empty).await.expect(200);
        let pending = json!({ "StringEquals": { "s3:RequestObjectTag/scan": "pending" } });
        let statements = json!([
            about_bucket("Allow", &["s3:GetObject"], json!({})),
            about_bucket("Allow", &["s3:PutObject", "s3:PutObjectTagging"], pending),
        ]);
        put_policy(&fixture, "uploader", statements).await;
        let mut alice = user(&fixture, "alice", &["uploader"]).await;
        let append = |target: &str| {
            let request = Request::new("PUT", target).header("x-amz-write-offset-bytes", "0");
            request.header("x-amz-tagging", "scan=pending").body("content")
        };
        for request in [append("/bucket/empty"), append("/bucket/empty").header("if-match", "*")] {
            alice.send(request).await.expect_error(403, "AccessDenied");
        }
        assert_eq!(root.get("/bucket/empty").await.expect(200).text(), "");
        alice.send(append("/bucket/new")).await.expect(200);
        let mut bob = user(&fixture, "bob", &["readwrite"]).await;
        bob.send(append("/bucket/empty")).await.expect(200);
    });
}

/// A user who may only write copies, or only list folders, must not bypass that restriction with headers and
/// parameters that have no effect.
#[test]
fn conditions_are_not_fulfilled_by_what_has_no_effect() {
    with_bucket(|fixture, mut root| async move {
        for key in ["open/a", "secret/a"] {
            root.put(&format!("/bucket/{key}"), "x").await.expect(200);
        }
        let from =
            |prefix: &str| json!({ "StringLike": { "s3:x-amz-copy-source": format!("bucket/{prefix}/*") } });
        let folders = json!({ "StringEquals": { "s3:prefix": "", "s3:delimiter": "/" } });
        let tagged = json!({ "StringEquals": { "s3:RequestObjectTag/class": "open" } });
        let granted = json!({ "StringLike": { "s3:x-amz-grant-full-control": "*" } });
        let locked = json!({ "StringEquals": { "s3:object-lock-mode": "GOVERNANCE" } });
        let hashed = json!({
            "Null": { "s3:x-amz-content-sha256": "false" },
            "StringNotEquals": { "s3:x-amz-content-sha256": "UNSIGNED-PAYLOAD" },
        });
        let source = about_bucket("Allow", &["s3:GetObject*", "s3:DeleteObject"], json!({}));
        for (name, statements) in [
            ("copier", json!([source, about_bucket("Allow", &["s3:PutObject"], from("open"))])),
            (
                "careful",
                json!([
                    source,
                    about_bucket("Allow", &["s3:PutObject"], json!({})),
                    about_bucket("Deny", &["s3:PutObject"], from("secret")),
                ]),
            ),
            ("lister", json!([about_bucket("Allow", &["s3:ListBucket", "s3:ListBucketVersions"], folders)])),
            (
                "pager",
                json!([
                    about_bucket("Allow", &["s3:ListBucket"], json!({})),
                    about_bucket(
                        "Deny",
                        &["s3:ListBucket"],
                        json!({ "NumericGreaterThan": { "s3:max-keys": 10 } })
                    ),
                ]),
            ),
            (
                "tagger",
                json!([source, about_bucket("Allow", &["s3:PutObject", "s3:PutObjectTagging"], tagged)]),
            ),
            ("granter", json!([source, about_bucket("Allow", &["s3:PutObject"], granted)])),
            ("locker", json!([about_bucket("Allow", &["s3:PutObjectRetention"], locked)])),
            ("hasher", json!([about_bucket("Allow", &["s3:PutObject"], hashed)])),
        ] {
            put_policy(&fixture, name, statements).await;
        }
        let copy = |source: &str| Request::new("PUT", "/bucket/copy").header("x-amz-copy-source", source);
        let rename = || {
            Request::new("PUT", "/bucket/new?renameObject").header("x-amz-rename-source", "/bucket/secret/a")
        };

        let mut copier = user(&fixture, "copier", &["copier"]).await;
        for source in ["bucket/open/a", "/bucket/open/a", "bucket%2F%6Fpen/a"] {
            copier.send(copy(source)).await.expect(200);
        }
        copier.send(copy("bucket/secret/a")).await.expect_error(403, "AccessDenied");
        for request in [rename(), Request::new("POST", "/bucket/new?uploads")] {
            let disguised = request.header("x-amz-copy-source", "bucket/open/a");
            copier.send(disguised).await.expect_error(403, "AccessDenied");
        }
        let mut careful = user(&fixture, "careful", &["careful"]).await;
        careful.send(copy("bucket/open/a")).await.expect(200);
        for source in
            ["bucket/secret/a", "/bucket/secret/a", "bucket/%73ecret/a", "bucket/secret/a?versionId=null"]
        {
            careful.send(copy(source)).await.expect_error(403, "AccessDenied");
        }

        let mut lister = user(&fixture, "lister", &["lister"]).await;
        lister.get("/bucket?prefix=&delimiter=%2F").await.expect(200);
        for listing in ["archive=tar", "changes"] {
            let refused = lister.get(&format!("/bucket?{listing}&prefix=&delimiter=%2F")).await;
            // The refusal must be about the listing. A refusal about an object would reveal that object's
            // key.
            let refused = refused.expect_error(403, "AccessDenied").text();
            assert!(refused.contains("s3:ListBucket"), "{refused}");
        }

        let mut pager = user(&fixture, "pager", &["pager"]).await;
        pager.get("/bucket?max-keys=10").await.expect(200);
        for listing in ["max-keys=11", "max-keys=", "list-type=2"] {
            pager.get(&format!("/bucket?{listing}")).await.expect_error(403, "AccessDenied");
        }

        let mut tagger = user(&fixture, "tagger", &["tagger"]).await;
        let tagged = |request: Request| request.header("x-amz-tagging", "class=open");
        tagger.send(tagged(Request::new("PUT", "/bucket/tagged"))).await.expect(200);
        tagger.send(tagged(rename())).await.expect_error(403, "AccessDenied");
        let append = |key: &str, offset: &str| {
            Request::new("PUT", &format!("/bucket/{key}"))
                .header("x-amz-write-offset-bytes", offset)
                .body("x")
        };
        tagger.send(tagged(append("log", "0"))).await.expect(200);
        tagger.send(tagged(append("secret/a", "1"))).await.expect_error(403, "AccessDenied");
        let mut granter = user(&fixture, "granter", &["granter"]).await;
        let disguised = rename().header("x-amz-grant-full-control", "id=x");
        granter.send(disguised).await.expect_error(403, "AccessDenied");
        let disguised = append("open/a", "1").header("x-amz-grant-full-control", "id=x");
        granter.send(disguised).await.expect_error(403, "AccessDenied");

        // This request would remove a retention, because the lock mode in the header has no effect.
        let unlock = Request::new("PUT", "/bucket/open/a?retention").body("<Retention/>");
        let mut locker = user(&fixture, "locker", &["locker"]).await;
        let disguised = unlock.header("x-amz-object-lock-mode", "GOVERNANCE");
        locker.send(disguised).await.expect_error(403, "AccessDenied");

        let mut hasher = user(&fixture, "hasher", &["hasher"]).await;
        hasher.put("/bucket/hashed", "x").await.expect(200);
        let url = hasher.presign("PUT", "/bucket/hashed?X-Amz-Content-Sha256=UNSIGNED-PAYLOAD", 60);
        let hash = "0".repeat(64);
        let disguised = format!(
            "PUT {url} HTTP/1.1\r\nHost: server:9000\r\nx-amz-content-sha256: {hash}\r\nContent-Length: 0\r\n\r\n"
        );
        hasher.write(disguised).await;
        hasher.reply("PUT").await.expect_error(403, "AccessDenied");
    });
}

#[test]
fn only_listings_fulfil_a_condition_on_the_prefix() {
    with_bucket(|fixture, mut root| async move {
        root.put("/bucket/secret", "content").await.expect(200);
        let own = json!({ "StringLike": { "s3:prefix": "alice/*" } });
        put_policy(&fixture, "own", about_bucket("Allow", &["s3:*"], own)).await;
        let mut alice = user(&fixture, "alice", &["own"]).await;
        for listing in ["", "list-type=2&", "versions&", "uploads&"] {
            alice.get(&format!("/bucket?{listing}prefix=alice%2F")).await.expect(200);
        }
        for (method, target) in [
            ("GET", "/bucket/secret?prefix=alice%2F"),
            ("DELETE", "/bucket/secret?prefix=alice%2F"),
            ("DELETE", "/bucket?policy&prefix=alice%2F"),
        ] {
            alice.send(Request::new(method, target)).await.expect_error(403, "AccessDenied");
        }
    });
}

#[test]
fn only_requests_that_set_a_list_fulfil_a_condition_on_it() {
    with_bucket(|fixture, _| async move {
        let private = json!({ "StringEquals": { "s3:x-amz-acl": "private" } });
        put_policy(&fixture, "writer", about_bucket("Allow", &["s3:*"], private)).await;
        let mut alice = user(&fixture, "alice", &["writer"]).await;
        let request = |method, target| Request::new(method, target).header("x-amz-acl", "private");
        for target in ["/bucket/key", "/bucket/key?acl", "/bucket?acl"] {
            alice.send(request("PUT", target)).await.expect(200);
        }
        for (method, target) in [
            ("GET", "/bucket/key"),
            ("GET", "/bucket"),
            ("DELETE", "/bucket/key"),
            ("DELETE", "/bucket?policy"),
        ] {
            alice.send(request(method, target)).await.expect_error(403, "AccessDenied");
        }
    });
}

#[test]
fn archives_and_copies_read_nothing_by_conditions_on_listings_and_new_objects() {
    with_bucket(|fixture, mut root| async move {
        root.put("/bucket/secret", "content").await.expect(200);
        let top = json!({ "StringEquals": { "s3:prefix": "" } });
        let private = json!({ "StringEquals": { "s3:x-amz-acl": "private" } });
        let statements = [top, private].map(|condition| about_bucket("Allow", &["s3:*"], condition));
        put_policy(&fixture, "no-reader", statements).await;
        let mut alice = user(&fixture, "alice", &["no-reader"]).await;
        alice.get("/bucket?prefix=").await.expect(200);
        alice.get("/bucket?archive=tar&prefix=").await.expect_error(403, "AccessDenied");
        let put = || Request::new("PUT", "/bucket/new").header("x-amz-acl", "private");
        alice.send(put()).await.expect(200);
        alice
            .send(put().header("x-amz-copy-source", "bucket/secret"))
            .await
            .expect_error(403, "AccessDenied");
    });
}

const SSE_C: &str = "x-amz-server-side-encryption-customer";

/// Adds the SSE-C headers for a customer key. The header names begin with `prefix`.
fn with_key(request: Request, prefix: &str) -> Request {
    let key = [7; 32];
    request
        .header(&format!("{prefix}-algorithm"), "AES256")
        .header(&format!("{prefix}-key"), &BASE64.encode(key))
        .header(&format!("{prefix}-key-md5"), &BASE64.encode(CustomerKey::new(key).md5))
}

/// Runs `test` with a user who may do everything with SSE-C, and nothing without. `/bucket/plain` is not encrypted.
fn with_user_of_sse_c(test: impl AsyncFn(Client)) {
    let options = Options { accepts_sse_c_over_http: true, ..Options::default() };
    with_options(0, options, async |fixture| {
        let mut root = fixture.client().await;
        root.put("/bucket", "").await.expect(200);
        root.put("/bucket/plain", "content").await.expect(200);
        let has_key = json!({ "Null": { "s3:x-amz-server-side-encryption-customer-algorithm": "false" } });
        put_policy(&fixture, "sse-c", about_bucket("Allow", &["s3:*"], has_key)).await;
        test(user(&fixture, "alice", &["sse-c"]).await).await;
    });
}

#[test]
fn the_key_for_the_target_of_a_copy_fulfils_no_condition_for_its_source() {
    with_user_of_sse_c(async |mut alice| {
        let put = |target: &str| with_key(Request::new("PUT", target), SSE_C);
        alice.send(put("/bucket/own").body("content")).await.expect(200);
        let create = with_key(Request::new("POST", "/bucket/copy?uploads"), SSE_C);
        let upload = alice.send(create).await.expect(200).element("UploadId").unwrap();
        for target in ["/bucket/copy".to_owned(), format!("/bucket/copy?partNumber=1&uploadId={upload}")] {
            let copy = |source: &str| put(&target).header("x-amz-copy-source", source);
            alice.send(copy("bucket/plain")).await.expect_error(403, "AccessDenied");
            let own = with_key(copy("bucket/own"), "x-amz-copy-source-server-side-encryption-customer");
            alice.send(own).await.expect(200);
        }
    });
}

#[test]
fn checksums_of_an_upload_with_sse_c_are_compared_only_with_its_key() {
    for level in [11, 12] {
        let simulation = Rc::new(Simulation::new(0));
        let machines = Machines::at_level(&simulation, "server", Coding::new(1, 1).unwrap(), level);
        let fixture = machines.start(Options { accepts_sse_c_over_http: true, ..Options::default() });
        machines.run(async {
            let mut root = fixture.client().await;
            root.put("/bucket", "").await.expect(200);
            let create = with_key(Request::new("POST", "/bucket/key?uploads"), SSE_C);
            let upload = root.send(create).await.expect(200).element("UploadId").unwrap();
            let part = Request::new("PUT", &format!("/bucket/key?partNumber=1&uploadId={upload}"));
            let stored = root.send(with_key(part, SSE_C).body("123456789")).await.expect(200);
            let etag = stored.header("etag").unwrap();
            let complete = |of_part: &str| {
                Request::new("POST", &format!("/bucket/key?uploadId={upload}")).body(format!(
                    "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>{etag}</ETag>{of_part}</Part>\
                     </CompleteMultipartUpload>"
                ))
            };
            let of_object = |value: &str| complete("").header("x-amz-checksum-crc64nvme", value);
            let [wrong, right] = ["AAAAAAAAAAA=", "rosUhgp5mIg="];
            for value in [wrong, right] {
                let of_part = complete(&format!("<ChecksumCRC64NVME>{value}</ChecksumCRC64NVME>"));
                for request in [of_part, of_object(value)] {
                    let refusal = root.send(request).await.expect_error(400, "InvalidRequest");
                    assert!(refusal.text().contains("send its key"), "{}", refusal.text());
                }
            }
            root.send(with_key(of_object(wrong), SSE_C)).await.expect(400);
            root.send(with_key(of_object(right), SSE_C)).await.expect(200);
        });
    }
}

#[test]
fn a_key_that_is_ignored_fulfils_no_condition_on_sse_c() {
    with_user_of_sse_c(async |mut alice| {
        let request = |method, target| with_key(Request::new(method, target), SSE_C);
        alice.send(request("PUT", "/bucket/own").body("content")).await.expect(200);
        alice.send(request("GET", "/bucket/own")).await.expect(200);
        let query = "<SelectRequest><Expression>SELECT * FROM S3Object</Expression><ExpressionType>SQL</ExpressionType>\
            <InputSerialization><CSV/></InputSerialization><OutputSerialization><CSV/></OutputSerialization></SelectRequest>";
        let result = alice.send(request("POST", "/bucket/own?select").body(query)).await.expect(200);
        assert!(String::from_utf8_lossy(&result.body).contains("content\n"));
        alice.post("/bucket/plain?select", query).await.expect_error(403, "AccessDenied");
        for (method, target) in [("GET", "/bucket?archive=tar"), ("DELETE", "/bucket/plain")] {
            alice.send(request(method, target)).await.expect_error(403, "AccessDenied");
        }
    });
}

#[test]
fn a_policy_can_demand_that_uploads_in_parts_grant_something() {
    with_server(|fixture| async move {
        let mut root = fixture.client().await;
        let create = Request::new("PUT", "/shared").header("x-amz-object-ownership", "ObjectWriter");
        root.send(create).await.expect(200);
        let owner = format!("id={}", root.get("/shared?acl").await.expect(200).element("ID").unwrap());
        let granter = json!({
            "Effect": "Allow", "Action": ["s3:PutObject", "s3:PutObjectAcl"], "Resource": "arn:aws:s3:::shared/*",
            "Condition": { "StringEquals": { "s3:x-amz-grant-full-control": owner } },
        });
        put_policy(&fixture, "granter", granter).await;
        let mut alice = user(&fixture, "alice", &["granter"]).await;
        alice.post("/shared/key?uploads", "").await.expect_error(403, "AccessDenied");
        let create = Request::new("POST", "/shared/key?uploads").header("x-amz-grant-full-control", &owner);
        let upload = alice.send(create).await.expect(200).element("UploadId").unwrap();
        // Only CreateMultipartUpload carries the grant header, so the later requests of the upload must
        // succeed without it.
        let part = alice.put(&format!("/shared/key?partNumber=1&uploadId={upload}"), "content").await;
        let etag = part.expect(200).header("etag").unwrap().to_owned();
        let parts = format!(
            "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>{etag}</ETag></Part></CompleteMultipartUpload>"
        );
        alice.post(&format!("/shared/key?uploadId={upload}"), parts).await.expect(200);
    });
}

#[test]
fn whoever_creates_an_upload_may_see_and_abort_it() {
    with_bucket(|fixture, mut root| async move {
        let write = about_bucket("Allow", &["s3:PutObject"], json!({}));
        let no_abort = about_bucket("Deny", &["s3:AbortMultipartUpload"], json!({}));
        for (name, statements) in [("writer", json!([write])), ("no-abort", json!([write, no_abort]))] {
            put_policy(&fixture, name, statements).await;
        }
        let mut alice = user(&fixture, "alice", &["writer"]).await;
        let mut bob = user(&fixture, "bob", &["writer"]).await;
        let mut carol = user(&fixture, "carol", &["no-abort"]).await;
        let create = async |client: &mut Client| {
            let created = client.post("/bucket/key?uploads", "").await.expect(200);
            format!("/bucket/key?uploadId={}", created.element("UploadId").unwrap())
        };
        let upload = create(&mut alice).await;
        let parts = alice.get(&upload).await.expect(200);
        assert_eq!(parts.element("ID").as_deref(), Some("arn:aws:iam::000000000000:user/alice"));
        bob.get(&upload).await.expect_error(403, "AccessDenied");
        bob.delete(&upload).await.expect_error(403, "AccessDenied");
        let listed = root.get("/bucket?uploads").await.expect(200);
        assert_eq!(listed.elements("DisplayName"), ["alice", "000000000000"]);
        alice.delete(&upload).await.expect(204);
        let upload = create(&mut carol).await;
        carol.get(&upload).await.expect(200);
        carol.delete(&upload).await.expect_error(403, "AccessDenied");
        root.delete(&upload).await.expect(204);
        // A new user with the same name does not count as the creator of the upload.
        let upload = create(&mut alice).await;
        identities(&fixture, json!({ "removeUser": { "name": "alice" } })).await;
        let mut successor = user(&fixture, "alice", &["writer"]).await;
        successor.get(&upload).await.expect_error(403, "AccessDenied");
        successor.delete(&upload).await.expect_error(403, "AccessDenied");
        root.delete(&upload).await.expect(204);
    });
}

#[test]
fn lists_name_the_account_that_owns_an_object() {
    with_server(|fixture| async move {
        let mut root = fixture.client().await;
        let create = Request::new("PUT", "/shared").header("x-amz-acl", "public-read-write");
        root.send(create.header("x-amz-object-ownership", "ObjectWriter")).await.expect(200);
        root.put("/shared/ours", "").await.expect(200);
        let (id, mut tenant) = account(&fixture, "tenant").await;
        tenant.put("/shared/theirs", "").await.expect(200);
        let upload = tenant.post("/shared/upload?uploads", "").await.expect(200).element("UploadId").unwrap();
        let owners = ["000000000000", &id];
        for target in ["/shared", "/shared?list-type=2&fetch-owner=true", "/shared?versions"] {
            assert_eq!(root.get(target).await.expect(200).elements("DisplayName"), owners, "{target}");
        }
        for (target, keys) in [("/shared", 2), ("/shared?uploads", 1)] {
            let unsigned = anonymous(&fixture, "GET", target, "").await.expect(200);
            assert_eq!(
                (unsigned.elements("Key").len(), unsigned.elements("ID").len()),
                (keys, 0),
                "{target}"
            );
        }
        assert!(root.get("/shared?list-type=2").await.expect(200).elements("DisplayName").is_empty());
        // An upload lists two names, its initiator and its owner. Here the tenant is both.
        let theirs = [id.as_str(), &id];
        assert_eq!(root.get("/shared?uploads").await.expect(200).elements("DisplayName"), theirs);
        let upload = format!("/shared/upload?uploadId={upload}");
        assert_eq!(tenant.get(&upload).await.expect(200).elements("DisplayName"), theirs);
        tenant.delete(&upload).await.expect(204);
        // Without access control lists everything belongs to the owner of the bucket.
        let root_owns = |rule: &str| {
            format!(
                "<OwnershipControls><Rule><ObjectOwnership>{rule}</ObjectOwnership></Rule></OwnershipControls>"
            )
        };
        let private = Request::new("PUT", "/shared?acl").header("x-amz-acl", "private");
        root.send(private).await.expect(200);
        root.put("/shared?ownershipControls", root_owns("BucketOwnerEnforced")).await.expect(200);
        assert_eq!(root.get("/shared").await.expect(200).elements("DisplayName"), ["000000000000"; 2]);
        let refused = anonymous(&fixture, "POST", "/shared/upload?uploads", "").await;
        refused.expect_error(403, "AccessDenied");
    });
}

#[test]
fn listings_show_only_metadata_that_the_caller_may_read() {
    with_bucket(|fixture, mut root| async move {
        for (key, tags) in [("a", "shown=yes&n=1"), ("b", "shown=no")] {
            let put = Request::new("PUT", &format!("/bucket/{key}"))
                .header("content-type", "t/x")
                .header("x-amz-meta-some-name", "a&b")
                .header("x-amz-tagging", tags);
            root.send(put.body("x")).await.expect(200);
        }
        let allow = |actions: [&str; 2], resource: &str, condition: Value| {
            json!({ "Effect": "Allow", "Principal": "*", "Action": actions,
                "Resource": format!("arn:aws:s3:::{resource}"), "Condition": condition })
        };
        let shown = json!({ "StringEquals": { "s3:ExistingObjectTag/shown": "yes" } });
        let statements = [
            allow(["s3:ListBucket", "s3:ListBucketVersions"], "bucket", json!({})),
            allow(["s3:GetObject", "s3:GetObjectVersion"], "bucket/*", shown),
            allow(["s3:GetObjectTagging", "s3:GetObjectVersionTagging"], "bucket/b", json!({})),
        ];
        root.put("/bucket?policy", policy_of(statements)).await.expect(204);
        let mut alice = user(&fixture, "alice", &[]).await;
        let mut bob = user(&fixture, "bob", &["readwrite"]).await;
        for listing in ["list-type=2", "versions"] {
            let target = format!("/bucket?{listing}&metadata=true");
            let all = bob.get(&target).await.expect(200);
            assert_eq!(all.elements("X-Amz-Meta-Some-Name"), ["a&amp;b"; 2], "{listing}");
            assert_eq!(all.elements("content-type"), ["t/x"; 2], "{listing}");
            assert_eq!(all.elements("UserTags"), ["n=1&amp;shown=yes", "shown=no"], "{listing}");
            let some = alice.get(&target).await.expect(200);
            assert_eq!(some.elements("Key"), ["a", "b"], "{listing}");
            assert_eq!(some.elements("X-Amz-Meta-Some-Name"), ["a&amp;b"], "{listing}");
            assert_eq!(some.elements("UserTags"), ["shown=no"], "{listing}");
            let plain = bob.get(&format!("/bucket?{listing}")).await.expect(200);
            assert!(plain.element("UserMetadata").is_none() && plain.element("UserTags").is_none());
        }
    });
}

/// Without a limit on the total work, the author of a policy with expensive conditions could keep a core busy
/// for seconds with each listing.
#[test]
fn decisions_about_many_objects_take_no_longer_than_about_one() {
    with_options(0, Options::default(), |fixture| async move {
        let mut root = fixture.client().await;
        root.put("/bucket", "").await.expect(200);
        for number in 10..50 {
            let put = Request::new("PUT", &format!("/bucket/{number}")).header("x-amz-meta-a", "b");
            root.send(put).await.expect(200);
        }
        let slow = vec![format!("*{}b", "?".repeat(100)); 100];
        let policy = policy_of(json!([
            { "Effect": "Allow", "Principal": "*", "Action": "s3:ListBucket", "Resource": "arn:aws:s3:::bucket" },
            { "Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::bucket/*",
              "Condition": { "StringNotLike": { "aws:UserAgent": slow } } },
        ]));
        root.put("/bucket?policy", policy).await.expect(204);
        let mut nobody = fixture.client().await;
        for (agent, shown) in [("a".to_owned(), 40..=40), ("a".repeat(40), 1..=39)] {
            let list = "GET /bucket?list-type=2&metadata=true HTTP/1.1\r\nHost: h\r\nUser-Agent: ";
            nobody.write(format!("{list}{agent}\r\n\r\n")).await;
            let reply = nobody.reply("GET").await.expect(200);
            assert_eq!(reply.elements("Key").len(), 40);
            assert!(shown.contains(&reply.elements("X-Amz-Meta-A").len()), "{agent}: {}", reply.text());
        }
    });
}

#[test]
fn a_policy_sees_the_end_of_a_long_list_of_grantees() {
    with_server(|fixture| async move {
        let mut root = fixture.client().await;
        let create = Request::new("PUT", "/shared").header("x-amz-object-ownership", "ObjectWriter");
        root.send(create).await.expect(200);
        let owner = format!("id={}", root.get("/shared?acl").await.expect(200).element("ID").unwrap());
        let policy = policy_of(json!([{
            "Effect": "Deny", "Principal": "*", "Action": "s3:PutObject", "Resource": "arn:aws:s3:::shared/*",
            "Condition": { "StringLike": { "s3:x-amz-grant-read": "*AllUsers*" } },
        }]));
        root.put("/shared?policy", policy).await.expect(204);
        let many = format!("{owner},").repeat(70);
        let everybody = "uri=http://acs.amazonaws.com/groups/global/AllUsers";
        for (last, status) in [(owner.as_str(), 200), (everybody, 403)] {
            let put = Request::new("PUT", "/shared/key").header("x-amz-grant-read", &format!("{many}{last}"));
            root.send(put).await.expect(status);
        }
    });
}

#[test]
fn whoever_may_list_a_key_learns_that_it_is_missing() {
    with_server(|fixture| async move {
        let mut root = fixture.client().await;
        let create = Request::new("PUT", "/shared").header("x-amz-acl", "public-read");
        root.send(create.header("x-amz-object-ownership", "ObjectWriter")).await.expect(200);
        anonymous(&fixture, "GET", "/shared/missing", "").await.expect_error(404, "NoSuchKey");
        anonymous(&fixture, "PUT", "/shared/missing", "").await.expect_error(403, "AccessDenied");

        root.put("/bucket", "").await.expect(200);
        let listed = json!({ "StringLike": { "s3:prefix": "public/*" } });
        let statements = [
            about_bucket("Allow", &["s3:GetObject"], json!({})),
            about_bucket("Allow", &["s3:ListBucket"], listed),
        ];
        put_policy(&fixture, "reader", statements).await;
        let mut alice = user(&fixture, "alice", &["reader"]).await;
        alice.get("/bucket/public/missing").await.expect_error(404, "NoSuchKey");
        alice.get("/bucket/private/missing").await.expect_error(403, "AccessDenied");

        root.put("/bucket?versioning", VERSIONED).await.expect(200);
        root.delete("/bucket/private/deleted").await.expect(204);
        let mut bob = user(&fixture, "bob", &["reader", "writeonly"]).await;
        let copy = Request::new("PUT", "/bucket/copy").header("x-amz-copy-source", "/bucket/private/deleted");
        bob.send(copy).await.expect_error(403, "AccessDenied");
    });
}

#[test]
fn a_user_who_is_denied_the_list_of_buckets_sees_none() {
    with_server(|fixture| async move {
        fixture.client().await.put("/bucket", "").await.expect(200);
        let deny = json!({ "Effect": "Deny", "Action": "s3:ListAllMyBuckets", "Resource": "*" });
        put_policy(&fixture, "no-list", [deny]).await;
        user(&fixture, "alice", &["readwrite", "no-list"])
            .await
            .get("/")
            .await
            .expect_error(403, "AccessDenied");
        // A user who is neither allowed nor denied `s3:ListAllMyBuckets` sees the buckets whose objects the
        // user may list.
        let list = about_bucket("Allow", &["s3:ListBucket"], json!({}));
        put_policy(&fixture, "one-bucket", [list]).await;
        let listed = user(&fixture, "bob", &["one-bucket"]).await.get("/").await.expect(200);
        assert_eq!(listed.elements("Name"), ["bucket"]);
    });
}

#[test]
fn only_its_account_changes_the_log_of_a_bucket() {
    with_bucket(|fixture, mut root| async move {
        let (id, mut tenant) = account(&fixture, "tenant").await;
        let policy = policy_of(json!([{ "Effect": "Allow",
            "Principal": { "AWS": id }, "Action": "s3:*", "Resource": "arn:aws:s3:::bucket" }]));
        root.put("/bucket?policy", policy).await.expect(204);
        tenant.get("/bucket?logging").await.expect(200);
        tenant.put("/bucket?logging", "<BucketLoggingStatus/>").await.expect_error(403, "AccessDenied");
        root.put("/bucket?logging", "<BucketLoggingStatus/>").await.expect(200);
    });
}

#[test]
fn the_usage_of_a_user_is_that_of_the_buckets_that_it_has_created() {
    with_bucket(|fixture, mut root| async move {
        let usages = async |request: Value| identities(&fixture, json!({ "listUserUsages": request })).await;
        let mut alice = user(&fixture, "alice", &["readwrite"]).await;
        let mut bob = user(&fixture, "bob", &["readwrite"]).await;
        for bucket in ["/first", "/second"] {
            alice.put(bucket, "").await.expect(200);
        }
        alice.put("/first/a", "x".repeat(100)).await.expect(200);
        bob.put("/second/b", "x".repeat(20)).await.expect(200);
        alice.put("/bucket/c", "xxx").await.expect(200);
        let of_alice = json!({
            "name": "alice", "buckets": 2, "objects": 2, "noncurrentVersions": 0, "bytes": 120, "quota": {},
            "quotaUsage": { "objects": 2, "bytes": 120, "uploadBytes": 0, "snapshotBytes": 0 },
        });
        assert_eq!(usages(json!({})).await, json!([of_alice]));
        let mut prometheus = fixture.client_on(fixture.connect_to(Serves::Metrics).await);
        prometheus.write("GET /metrics HTTP/1.1\r\nHost: h\r\n\r\n").await;
        let metrics = prometheus.reply("GET").await.expect(200).text();
        assert!(
            metrics.contains("buckets_user_bytes{account=\"000000000000\",user=\"alice\"} 120"),
            "{metrics}"
        );
        // Only administrators of Alice's account may list her usage.
        bob.post(IDENTITIES, json!({ "listUserUsages": {} }).to_string()).await.expect(403);
        let (_, mut tenant) = account(&fixture, "tenant").await;
        let of_default = json!({ "listUserUsages": { "account": "default" } });
        tenant.post(IDENTITIES, of_default.to_string()).await.expect(403);
        assert_eq!(usages(json!({ "account": "tenant" })).await, json!([]));
        // A new user with the same name does not inherit Alice's buckets.
        root.post(IDENTITIES, json!({ "removeUser": { "name": "alice" } }).to_string()).await.expect(204);
        user(&fixture, "alice", &[]).await;
        assert_eq!(usages(json!({})).await, json!([]));
    });
}
