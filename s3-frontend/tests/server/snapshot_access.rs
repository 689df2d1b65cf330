//! Tests that snapshots bypass no permission and no quota, and that a snapshot's name cannot resolve to
//! another account's bucket.

use crate::access::{account, anonymous, put_policy, user_with};
use crate::client::Request;
use crate::fixture::{VERSIONED, with_bucket, with_server};
use serde_json::{Value, json};
use std::time::Duration;

const SNAPSHOTS: &str = "/buckets/admin/v1/buckets/snapshots?bucket=bucket";
const PAST: &str = "/bucket--snapshot-past/key";

fn take() -> Request {
    Request::new("PUT", "/bucket").header("x-tigris-snapshot", "true; name=past")
}

fn put_with_acl(target: &str, acl: &str) -> Request {
    Request::new("PUT", target).header("x-amz-acl", acl)
}

#[test]
fn no_access_control_list_opens_a_snapshot_to_outsiders() {
    with_server(|fixture| async move {
        let mut root = fixture.client().await;
        let create = put_with_acl("/bucket", "public-read-write");
        root.send(create.header("x-amz-object-ownership", "ObjectWriter")).await.expect(200);
        root.send(put_with_acl("/bucket/key", "public-read")).await.expect(200);
        root.send(take()).await.expect(200);
        anonymous(&fixture, "GET", "/bucket/key", "").await.expect(200);
        for target in [PAST, "/bucket--snapshot-past", "/bucket--snapshot-never/key"] {
            anonymous(&fixture, "GET", target, "").await.expect(403);
        }
        root.send(put_with_acl("/bucket/key?acl", "private")).await.expect(200);
        anonymous(&fixture, "GET", PAST, "").await.expect(403);
        root.delete("/bucket/key").await.expect(204);
        anonymous(&fixture, "GET", PAST, "").await.expect(403);
        root.get(PAST).await.expect(200);

        let (_, mut other) = account(&fixture, "other").await;
        other.put("/bucket/key", "theirs").await.expect(200);
        other.get(PAST).await.expect(403);
        root.get(PAST).await.expect(200);
    });
}

#[test]
fn a_tag_that_denies_a_version_closes_it_in_snapshots() {
    with_bucket(|fixture, mut root| async move {
        let statements = json!([
            { "Effect": "Allow", "Action": "*", "Resource": "*" },
            { "Effect": "Deny", "Action": "s3:GetObject*", "Resource": "*",
              "Condition": { "StringEquals": { "s3:ExistingObjectTag/class": "secret" } } },
        ]);
        let mut alice = user_with(&fixture, "alice", statements).await;
        root.put("/bucket?versioning", VERSIONED).await.expect(200);
        root.send(Request::new("PUT", "/bucket/key").header("x-amz-meta-note", "hidden")).await.expect(200);
        root.send(take()).await.expect(200);
        let listing = "/bucket--snapshot-past?list-type=2&metadata=true";
        assert!(alice.get(listing).await.expect(200).text().contains("hidden"));
        alice.get(PAST).await.expect(200);
        let tags = "<Tagging><TagSet><Tag><Key>class</Key><Value>secret</Value></Tag></TagSet></Tagging>";
        for change in [
            Request::new("PUT", "/bucket/key?tagging").body(tags),
            Request::new("PUT", "/bucket/key").body("newer"),
            Request::new("DELETE", "/bucket/key"),
        ] {
            assert!(root.send(change).await.status < 300);
            alice.get(PAST).await.expect(403);
            alice.get(&format!("{PAST}?tagging")).await.expect(403);
            alice
                .send(Request::new("PUT", "/bucket/copy").header("x-amz-copy-source", PAST))
                .await
                .expect(403);
            assert!(!alice.get(listing).await.expect(200).text().contains("hidden"));
            let restore = json!({ "restore": { "snapshot": "past" } }).to_string();
            assert!(alice.post(SNAPSHOTS, restore).await.expect(200).text().contains("AccessDenied"));
        }
    });
}

#[test]
fn the_own_tags_and_the_name_of_an_object_in_a_snapshot_count_after_its_deletion() {
    with_bucket(|fixture, mut root| async move {
        let statements = json!([
            { "Effect": "Allow", "Action": "*", "Resource": "*" },
            { "Effect": "Deny", "Action": "s3:GetObject*", "Resource": "arn:aws:s3:::bucket/named" },
            { "Effect": "Deny", "Action": "s3:GetObject*", "Resource": "*",
              "Condition": { "StringEquals": { "s3:ExistingObjectTag/class": "secret" } } },
        ]);
        let mut alice = user_with(&fixture, "alice", statements).await;
        let objects =
            [("tagged", "class=secret", 403), ("named", "class=open", 403), ("open", "class=open", 200)];
        for (key, tags, _) in objects {
            let put = Request::new("PUT", &format!("/bucket/{key}")).header("x-amz-tagging", tags);
            root.send(put).await.expect(200);
        }
        root.send(take()).await.expect(200);
        for (key, _, status) in objects {
            root.delete(&format!("/bucket/{key}")).await.expect(204);
            alice.get(&format!("/bucket--snapshot-past/{key}")).await.expect(status);
        }
    });
}

#[test]
fn whoever_may_list_a_prefix_compares_and_restores_it() {
    with_bucket(|fixture, mut root| async move {
        let statements = json!([
            { "Effect": "Allow", "Action": ["admin:ManageSnapshots", "s3:DeleteObject"], "Resource": "*" },
            { "Effect": "Allow", "Action": ["s3:ListBucket", "s3:ListBucketVersions"], "Resource": "*",
              "Condition": { "StringLike": { "s3:prefix": "home/*" } } },
        ]);
        let mut alice = user_with(&fixture, "alice", statements).await;
        root.send(take()).await.expect(200);
        root.put("/bucket/home/key", "").await.expect(200);
        root.put("/bucket/foreign", "").await.expect(200);
        for kind in ["compare", "restore"] {
            let request =
                |prefix: &str| json!({ kind: { "snapshot": "past", "prefix": prefix, "after": "a" } });
            alice.post(SNAPSHOTS, request("").to_string()).await.expect(403);
            let changes = alice.post(SNAPSHOTS, request("home/").to_string()).await.expect(200).text();
            assert!(changes.contains("home/key") && !changes.contains("foreign"), "{changes}");
        }
        root.get("/bucket/home/key").await.expect(404);
    });
}

#[test]
fn a_restore_with_plans_deletes_all_that_was_counted_and_nothing_else() {
    with_bucket(|_, mut root| async move {
        root.send(take()).await.expect(200);
        for number in 0..1010 {
            root.put(&format!("/bucket/{number:04}"), "").await.expect(200);
        }
        let restore = |after: &Value, plan: &Value| {
            json!({ "restore": { "snapshot": "past", "after": after, "dryRun": plan.is_null(), "plan": plan } })
                .to_string()
        };
        let parse = |body: &[u8]| serde_json::from_slice::<Value>(body).unwrap();
        let null = Value::Null;
        let first = parse(&root.post(SNAPSHOTS, restore(&null, &null)).await.expect(200).body);
        let second = parse(&root.post(SNAPSHOTS, restore(&first["next"], &null)).await.expect(200).body);
        // The first two keys push counted keys out of the first page.
        let late = ["0000-late", "0500-late", "1005-late"];
        for key in late {
            root.put(&format!("/bucket/{key}"), "").await.expect(200);
        }
        root.post(SNAPSHOTS, restore(&null, &json!("no plan"))).await.expect(400);
        let mut refused = Vec::new();
        for (mut after, plan) in [(Value::Null, &first["plan"]), (first["next"].clone(), &second["plan"])] {
            loop {
                let page = parse(&root.post(SNAPSHOTS, restore(&after, plan)).await.expect(200).body);
                let failed = page["changes"].as_array().unwrap().iter().filter(|one| !one["error"].is_null());
                refused.extend(failed.map(|one| one["key"].as_str().unwrap().to_owned()));
                after = page["next"].clone();
                if after.is_null() {
                    break;
                }
            }
        }
        assert_eq!(refused, late);
        assert_eq!(root.get("/bucket").await.expect(200).elements("Key"), late);
    });
}

#[test]
fn a_restore_with_a_plan_keeps_counted_keys_that_were_written_again() {
    with_bucket(|_, mut root| async move {
        for key in ["changed", "changed-late"] {
            root.put(&format!("/bucket/{key}"), "old").await.expect(200);
        }
        root.send(take()).await.expect(200);
        for key in ["added", "added-late", "changed", "changed-late"] {
            root.put(&format!("/bucket/{key}"), "counted").await.expect(200);
        }
        let dry_run = json!({ "restore": { "snapshot": "past", "dryRun": true } }).to_string();
        let preview = root.post(SNAPSHOTS, dry_run).await.expect(200);
        let preview: Value = serde_json::from_slice(&preview.body).unwrap();
        let late = ["added-late", "changed-late"];
        for key in late {
            root.put(&format!("/bucket/{key}"), "written").await.expect(200);
        }
        let restore = json!({ "restore": { "snapshot": "past", "plan": preview["plan"] } }).to_string();
        let page = root.post(SNAPSHOTS, restore).await.expect(200);
        let page: Value = serde_json::from_slice(&page.body).unwrap();
        let failed = page["changes"].as_array().unwrap().iter().filter(|one| !one["error"].is_null());
        assert_eq!(Vec::from_iter(failed.map(|one| one["key"].as_str().unwrap())), late);
        root.get("/bucket/added").await.expect(404);
        assert_eq!(root.get("/bucket/changed").await.expect(200).text(), "old");
        for key in late {
            assert_eq!(root.get(&format!("/bucket/{key}")).await.expect(200).text(), "written");
        }
    });
}

#[test]
fn held_objects_count_for_a_quota_of_objects() {
    with_bucket(|fixture, mut root| async move {
        root.post("/buckets/admin/v1/buckets?bucket=bucket", r#"{"objects":2}"#).await.expect(204);
        root.put("/bucket/key", "").await.expect(200);
        root.send(take()).await.expect(200);
        root.put("/bucket/key", "").await.expect(200);
        fixture.env.sleep(Duration::from_secs(5)).await;
        root.put("/bucket/key", "").await.expect_error(403, "QuotaExceeded");
    });
}

#[test]
fn the_name_of_a_snapshot_leads_to_no_bucket_of_another_account() {
    with_server(|fixture| async move {
        let mut root = fixture.client().await;
        let (_, mut other) = account(&fixture, "other").await;
        let create = Request::new("PUT", "/bucket--snapshot-past");
        other.send(create.header("x-amz-object-ownership", "ObjectWriter")).await.expect(200);
        other.send(put_with_acl(PAST, "public-read")).await.expect(200);
        root.put("/bucket", "").await.expect(200);
        root.send(take()).await.expect_error(400, "InvalidRequest");
        root.get(PAST).await.expect(200);
        other.put("/bucket--snapshot-a--snapshot-b", "").await.expect_error(409, "BucketAlreadyExists");

        // Takes the snapshot directly in the store, as an earlier release did without checking for the name
        // conflict.
        let bucket = fixture.store.bucket("bucket").await.unwrap();
        fixture.store.take_snapshot(&bucket, "past").await.unwrap();
        root.get(PAST).await.expect(403);
        root.send(Request::new("PUT", "/bucket/copy").header("x-amz-copy-source", PAST)).await.expect(403);
        other.get(PAST).await.expect(200);
    });
}

#[test]
fn changes_that_snapshots_hold_end_at_twice_the_quota() {
    with_bucket(|fixture, mut root| async move {
        let rename =
            |from, to| Request::new("PUT", &format!("{to}?renameObject")).header("x-amz-rename-source", from);
        let tags = "<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>";
        root.put("/bucket/old", "").await.expect(200);
        root.post("/buckets/admin/v1/buckets?bucket=bucket", r#"{"objects":1}"#).await.expect(204);
        root.send(take()).await.expect(200);
        root.send(rename("/bucket/old", "/bucket/key")).await.expect(200);
        fixture.env.sleep(Duration::from_secs(5)).await;
        root.send(rename("/bucket/key", "/bucket/new")).await.expect_error(403, "QuotaExceeded");
        root.put("/bucket/key?tagging", tags).await.expect_error(403, "QuotaExceeded");
        root.post(SNAPSHOTS, r#"{"remove":{"snapshot":"past"}}"#).await.expect(204);
        root.put("/bucket/key?tagging", tags).await.expect(200);
    });
}

/// Returns one request for each way to reach the snapshot `name` of `/bucket`, or its object `key`.
fn ways_into(name: &str) -> Vec<Request> {
    let by_header = |request: Request| request.header("x-tigris-snapshot-version", name);
    let copy = |source: &str| Request::new("PUT", "/bucket/copy").header("x-amz-copy-source", source);
    let admin =
        |kind: &str| Request::new("POST", SNAPSHOTS).body(json!({ kind: { "snapshot": name } }).to_string());
    let fork = Request::new("PUT", "/fork").header("x-tigris-fork-source-bucket", "bucket");
    vec![
        Request::new("GET", &format!("/bucket--snapshot-{name}/key")),
        Request::new("GET", &format!("/bucket--snapshot-{name}")),
        by_header(Request::new("GET", "/bucket/key")),
        by_header(Request::new("GET", "/bucket?versions")),
        copy(&format!("/bucket--snapshot-{name}/key")),
        copy(&format!("/bucket--snapshot-{name}/missing")),
        by_header(copy("/bucket/key")),
        fork.header("x-tigris-fork-source-bucket-snapshot", name),
        admin("compare"),
        admin("restore"),
        admin("remove"),
        by_header(Request::new("DELETE", "/bucket")),
    ]
}

#[test]
fn a_denial_of_one_name_of_a_snapshot_closes_all_ways_into_it() {
    with_bucket(|fixture, mut root| async move {
        root.put("/bucket/key", "").await.expect(200);
        let taken = root.send(take()).await.expect(200);
        let version = taken.header("x-tigris-snapshot-version").unwrap();
        root.send(Request::new("PUT", "/bucket").header("x-tigris-snapshot", "true; name=open"))
            .await
            .expect(200);
        let everything = json!({ "Effect": "Allow", "Action": "*", "Resource": "*" });
        let mut alice = user_with(&fixture, "alice", [&everything]).await;
        for name in ["past", version] {
            let arns = ["", "/*"].map(|end| format!("arn:aws:s3:::bucket--snapshot-{name}{end}"));
            for statements in [
                json!([everything, { "Effect": "Deny", "Action": "s3:*", "Resource": arns }]),
                json!({ "Effect": "Allow", "Action": "*", "NotResource": arns }),
            ] {
                put_policy(&fixture, "alice", statements).await;
                for request in [ways_into("past"), ways_into(version)].concat() {
                    assert_eq!(alice.send(request.clone()).await.status, 403, "{name}: {request:?}");
                }
                alice.get("/bucket/key").await.expect(200);
                alice.get("/bucket--snapshot-open/key").await.expect(200);
            }
        }

        let from_snapshot = json!({ "StringLike": { "s3:x-amz-copy-source": "bucket--snapshot-past/*" } });
        let denial = json!({ "Effect": "Deny", "Action": "s3:PutObject", "Resource": "*", "Condition": from_snapshot });
        put_policy(&fixture, "alice", [&everything, &denial]).await;
        for (name, is_denied) in [("past", true), (version, true), ("open", false)] {
            for copy in ways_into(name).into_iter().filter(|request| request.target == "/bucket/copy") {
                assert_eq!(alice.send(copy).await.status == 403, is_denied, "{name}");
            }
        }

        for (name, status) in [("bucket--snapshot-*", 403), ("bucket", 204)] {
            let denial = json!({ "Effect": "Deny", "Action": "s3:DeleteBucket", "Resource": format!("arn:aws:s3:::{name}") });
            put_policy(&fixture, "alice", [&everything, &denial]).await;
            alice
                .send(Request::new("DELETE", "/bucket").header("x-tigris-snapshot-version", "past"))
                .await
                .expect(status);
        }
    });
}

#[test]
fn only_the_name_of_the_bucket_gives_access_to_a_snapshot() {
    with_bucket(|fixture, mut root| async move {
        root.put("/bucket/key", "").await.expect(200);
        root.send(take()).await.expect(200);
        let by_name =
            json!({ "Effect": "Allow", "Action": "s3:*", "Resource": "arn:aws:s3:::bucket--snapshot-*" });
        user_with(&fixture, "alice", [by_name]).await.get(PAST).await.expect(403);
        let confined = json!([
            { "Effect": "Allow", "Action": "s3:*", "Resource": "*" },
            { "Effect": "Deny", "Action": "s3:*", "NotResource": "arn:aws:s3:::bucket/*" },
        ]);
        user_with(&fixture, "bob", confined).await.get(PAST).await.expect(200);
    });
}
