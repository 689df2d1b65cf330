//! The three answers of `access check`, each beside the real requests that it is about.

use crate::access::{IDENTITIES, account, anonymous, identities, policy_of, put_policy, user, user_with};
use crate::client::{Client, Request};
use crate::fixture::{Fixture, VERSIONED, with_options};
use crate::reach::{covers, report};
use buckets_admin_api::AccessAnswer::{Depends, No, Yes};
use buckets_admin_api::{AccessAnswer, AccessCheck, LINKS_PATH, LinkInfo};
use buckets_s3_core::server::{Compatibility, Options};
use serde_json::{Value, json};

pub async fn check(client: &mut Client, question: &Value) -> AccessCheck {
    let reply = client.post(IDENTITIES, json!({ "check": question }).to_string()).await.expect(200);
    let found: AccessCheck = serde_json::from_slice(&reply.body).unwrap();
    assert_eq!(found.is_allowed, found.answer == Yes);
    assert_eq!(found.cases.is_empty(), found.answer != Depends);
    found
}

/// Checks the answer to `question`, which has the form `USER ACTION RESOURCE`, and that the reason or a case
/// contains `words`.
async fn expect(root: &mut Client, question: &str, answer: AccessAnswer, words: &str) {
    let [user, action, resource] = question.split(' ').collect::<Vec<_>>()[..] else { panic!("{question}") };
    let user = user.trim_start_matches('-');
    let found = check(root, &json!({ "user": user, "action": action, "resource": resource })).await;
    let cases = found
        .cases
        .iter()
        .map(|case| format!("\n{} by {}; {}", case.resource, case.by, case.limits.join("; ")));
    let text = found.reason.clone() + &cases.collect::<String>();
    assert!(found.answer == answer && text.contains(words), "{question}: {:?}: {text}", found.answer);
}

/// Runs `test` in the mode of `bucketsd server`, with a client of root, who has stored some objects.
fn with_files<F: Future<Output = ()>>(test: impl Fn(Fixture, Client) -> F) {
    with_options(0, Options { compatibility: Compatibility::Minio, ..Options::default() }, async |fixture| {
        let mut root = fixture.client().await;
        root.put("/bucket", "").await.expect(200);
        for key in ["a", "inv/1.txt", "hr/1"] {
            root.put(&format!("/bucket/{key}"), key).await.expect(200);
        }
        test(fixture, root).await;
    });
}

fn own(effect: &str, action: &str, resource: &str) -> Value {
    json!({ "Effect": effect, "Action": action, "Resource": format!("arn:aws:s3:::{resource}") })
}

fn with(mut statement: Value, element: &str, value: Value) -> Value {
    statement[element] = value;
    statement
}

fn public(action: &str, resource: &str) -> Value {
    with(own("Allow", action, resource), "Principal", json!("*"))
}

#[test]
fn a_condition_is_named_until_its_value_is_given() {
    with_files(|fixture, mut root| async move {
        let condition = json!({ "StringLike": { "aws:Referer": "https://shop/*" } });
        root.put(
            "/bucket?policy",
            policy_of([with(public("s3:GetObject", "bucket/*"), "Condition", condition)]),
        )
        .await
        .expect(204);
        expect(&mut root, "- s3:GetObject bucket/a", Depends, r#"if {"StringLike":{"aws:Referer""#).await;
        for (referer, answer, status) in [("https://shop/", Yes, 200), ("other", No, 403)] {
            let question = json!({ "action": "s3:GetObject", "resource": "bucket/a", "conditions": { "aws:Referer": [referer] } });
            assert_eq!(check(&mut root, &question).await.answer, answer);
            let mut client = fixture.client().await;
            client.write(format!("GET /bucket/a HTTP/1.1\r\nHost: h\r\nReferer: {referer}\r\n\r\n")).await;
            client.reply("GET").await.expect(status);
        }
    });
}

#[test]
fn a_bucket_or_folder_stands_for_all_its_objects() {
    with_files(|fixture, mut root| async move {
        let read = |effect, resource| own(effect, "s3:GetObject", resource);
        let mut folder = user_with(&fixture, "folder", [read("Allow", "bucket/inv/*")]).await;
        let mut texts = user_with(&fixture, "texts", [read("Allow", "bucket/*.txt")]).await;
        let mut most =
            user_with(&fixture, "most", [read("Allow", "bucket/*"), read("Deny", "bucket/hr/*")]).await;
        for client in [&mut folder, &mut texts, &mut most] {
            client.get("/bucket/inv/1.txt").await.expect(200);
            client.get("/bucket/hr/1").await.expect(403);
        }
        for (question, answer, words) in [
            ("folder s3:GetObject bucket", Depends, "bucket/inv/* by statement 1 of policy folder"),
            ("folder s3:GetObject bucket/inv/", Yes, "statement 1 of policy folder"),
            ("folder s3:GetObject bucket/hr/", No, "no statement of the identity's policies"),
            ("texts s3:GetObject bucket/inv/", Depends, "bucket/*.txt"),
            ("texts s3:GetObject bucket/inv/1.txt", Yes, ""),
            ("texts s3:GetObject bucket/a", No, ""),
            (
                "most s3:GetObject bucket",
                Depends,
                r#"unless statement 2 of policy most denies it: "arn:aws:s3:::bucket/hr/*""#,
            ),
            ("most s3:GetObject bucket/inv/", Yes, ""),
            ("most s3:GetObject bucket/hr/", No, "statement 2 of policy most"),
            ("most s3:GetObject ", Depends, "name a bucket"),
        ] {
            expect(&mut root, question, answer, words).await;
        }
    });
}

#[test]
fn a_key_with_extra_slashes_means_what_it_means_in_a_request() {
    with_files(|fixture, mut root| async move {
        let policy = policy_of([public("s3:GetObject", "bucket/a"), public("s3:GetObject", "bucket/inv/*")]);
        root.put("/bucket?policy", policy).await.expect(204);
        anonymous(&fixture, "GET", "/bucket//a", "").await.expect(200);
        anonymous(&fixture, "GET", "/bucket//inv/1.txt", "").await.expect(200);
        expect(&mut root, "- s3:GetObject bucket//a", Yes, "statement 1").await;
        expect(&mut root, "- s3:GetObject bucket//inv/", Depends, "bucket/inv/*").await;
        expect(&mut root, "- s3:GetObject bucket//hr/", No, "").await;
        let simulate = json!({ "simulate": { "action": "s3:GetObject", "resource": "bucket//a" } });
        assert_eq!(identities(&fixture, simulate).await["isAllowed"], true);
    });
}

#[test]
fn whoever_may_read_may_link_for_a_week_and_a_link_opens_the_file_to_strangers() {
    with_files(|fixture, mut root| async move {
        let mut bob = user(&fixture, "bob", &["readonly"]).await;
        user(&fixture, "admin", &["consoleAdmin"]).await;
        user(&fixture, "writer", &["writeonly"]).await;
        expect(&mut root, "bob buckets:CreateLink bucket/a", Depends, "for up to seven days").await;
        expect(&mut root, "admin buckets:CreateLink bucket", Yes, "consoleAdmin").await;
        expect(&mut root, "writer buckets:CreateLink bucket/a", No, "").await;
        expect(&mut root, "- s3:GetObject bucket/a", No, "").await;

        let new = |bucket: &str| json!({ "bucket": bucket, "key": "a" }).to_string();
        let link: LinkInfo =
            serde_json::from_slice(&bob.post(LINKS_PATH, new("bucket")).await.expect(200).body).unwrap();
        anonymous(&fixture, "GET", link.path.as_deref().unwrap(), "").await.expect(200);
        expect(&mut root, "- s3:GetObject bucket/a", Depends, "by links").await;
        expect(&mut root, "- s3:GetObject bucket", Depends, "by links").await;
        expect(&mut root, "- s3:GetObject bucket/hr/", No, "").await;

        root.send(Request::new("PUT", "/fork").header("x-tigris-fork-source-bucket", "bucket"))
            .await
            .expect(200);
        let denial = with(own("Deny", "buckets:CreateLink", "bucket/a"), "Principal", json!("*"));
        root.put("/bucket?policy", policy_of([denial])).await.expect(204);
        for bucket in ["bucket", "fork"] {
            bob.post(LINKS_PATH, new(bucket)).await.expect(403);
            expect(
                &mut root,
                &format!("bob buckets:CreateLink {bucket}/a"),
                No,
                "statement 1 of the bucket policy",
            )
            .await;
            expect(&mut root, &format!("admin buckets:CreateLink {bucket}"), Depends, "unless statement 1")
                .await;
        }
        expect(&mut root, "- s3:GetObject bucket/a", No, "").await;
    });
}

#[test]
fn an_action_that_another_action_allows_is_not_called_denied() {
    with_files(|fixture, mut root| async move {
        root.put("/bucket?versioning", VERSIONED).await.expect(200);
        let mut bob = user(&fixture, "bob", &["readonly"]).await;
        bob.get("/bucket/a?versionId=null").await.expect(200);
        expect(&mut root, "bob s3:GetObjectVersion bucket", Yes, "policy readonly").await;
        bob.get("/").await.expect(200);
        expect(&mut root, "bob s3:ListAllMyBuckets ", Depends, "only the buckets").await;
        bob.query("iam", "CreateAccessKey", &[("SelfService", "true")]).await.expect(200);
        expect(&mut root, "bob iam:CreateAccessKey ", Depends, "own keys").await;

        let statements = [own("Allow", "s3:ListBucket", "bucket"), own("Allow", "s3:PutObject", "bucket/*")];
        let mut writer = user_with(&fixture, "writer", statements).await;
        writer.send(Request::new("HEAD", "/bucket")).await.expect(200);
        expect(&mut root, "writer s3:HeadBucket bucket", Yes, "statement 1").await;
        let upload = writer.post("/bucket/new?uploads", "").await.expect(200).element("UploadId").unwrap();
        writer.delete(&format!("/bucket/new?uploadId={upload}")).await.expect(204);
        expect(&mut root, "writer s3:AbortMultipartUpload bucket/new", Depends, "has begun").await;
    });
}

#[test]
fn actions_outside_a_bucket_have_three_answers_too() {
    with_files(|fixture, mut root| async move {
        let over_http = json!({ "Bool": { "aws:SecureTransport": "false" } });
        let statements = [
            own("Allow", "s3:CreateBucket", "team-*"),
            own("Allow", "admin:ManageSnapshots", "bucket"),
            json!({ "Effect": "Allow", "Action": "admin:ServerInfo", "Condition": over_http }),
            json!({ "Effect": "Allow", "Action": "admin:ListUsers" }),
            json!({ "Effect": "Allow", "Action": "iam:CreateUser", "Resource": "arn:aws:iam::*:user/team-*" }),
            json!({ "Effect": "Allow", "Action": "iam:GetUser", "Resource": "arn:aws:iam::000000000000:*" }),
        ];
        let mut alice = user_with(&fixture, "alice", statements).await;
        alice.put("/team-a", "").await.expect(200);
        alice.put("/other", "").await.expect(403);
        alice.query("iam", "CreateUser", &[("UserName", "team-a")]).await.expect(200);
        alice.query("iam", "CreateUser", &[("UserName", "other")]).await.expect(403);
        for (question, answer, words) in [
            ("alice s3:CreateBucket team-b", Yes, "statement 1"),
            ("alice s3:CreateBucket other", No, ""),
            ("alice s3:CreateBucket ", Depends, "team-*"),
            ("alice admin:ManageSnapshots bucket", Yes, "statement 2"),
            ("alice admin:ManageSnapshots team-a", No, ""),
            ("alice admin:ManageSnapshots ", Depends, "bucket by statement 2"),
            ("alice admin:ServerInfo ", Depends, "aws:SecureTransport"),
            ("alice admin:ListUsers ", Yes, "statement 4"),
            ("alice admin:DeleteUser ", No, ""),
            ("alice iam:CreateUser ", Depends, "user/team-*"),
            ("alice iam:GetUser ", Yes, "statement 6"),
            ("alice iam:DeleteUser ", No, ""),
        ] {
            expect(&mut root, question, answer, words).await;
        }
        alice
            .post(
                IDENTITIES,
                json!({ "check": { "action": "s3:GetObject", "resource": "bucket" } }).to_string(),
            )
            .await
            .expect(403);
    });
}

#[test]
fn the_tags_and_the_owner_of_one_object_count() {
    with_files(|fixture, mut root| async move {
        let is_secret = json!({ "StringEquals": { "s3:ExistingObjectTag/class": "secret" } });
        let reading = own("Allow", "s3:GetObject", "*");
        let mut alice = user_with(&fixture, "alice", [&reading]).await;
        put_policy(
            &fixture,
            "alice",
            [&reading, &with(own("Deny", "s3:GetObject", "bucket/*"), "Condition", is_secret)],
        )
        .await;
        root.send(Request::new("PUT", "/bucket/hr/1").header("x-amz-tagging", "class=secret"))
            .await
            .expect(200);
        alice.get("/bucket/hr/1").await.expect(403);
        expect(&mut root, "alice s3:GetObject bucket/hr/1", No, "statement 2").await;
        expect(&mut root, "alice s3:GetObject bucket/a", Yes, "statement 1").await;
        expect(&mut root, "alice s3:GetObject bucket/hr/", Depends, "s3:ExistingObjectTag/class").await;

        let (id, mut tenant) = account(&fixture, "tenant").await;
        root.send(Request::new("PUT", "/shared").header("x-amz-object-ownership", "ObjectWriter"))
            .await
            .expect(200);
        let upload = with(own("Allow", "s3:PutObject", "shared/*"), "Principal", json!({ "AWS": id }));
        root.put("/shared?policy", policy_of([upload])).await.expect(204);
        root.put("/shared/ours", "").await.expect(200);
        tenant.put("/shared/theirs", "").await.expect(200);
        alice.get("/shared/theirs").await.expect(403);
        expect(&mut root, "alice s3:GetObject shared/theirs", No, "").await;
        expect(&mut root, "alice s3:GetObject shared/ours", Yes, "").await;
        expect(
            &mut root,
            "alice s3:GetObject shared",
            Depends,
            "only objects that the bucket's account owns",
        )
        .await;
        // The owner of an object needs nobody's consent to change its tags, and the report shows that.
        assert!(tenant.delete("/shared/theirs?tagging").await.status < 300);
        let entries = report(&mut root, Some("shared")).await;
        let mut grants = entries
            .iter()
            .filter(|entry| entry.name.is_empty() || entry.name == id)
            .flat_map(|entry| &entry.grants);
        assert!(grants.any(|grant| covers(grant, "s3:DeleteObjectTagging", "shared/theirs")), "{entries:#?}");
    });
}
