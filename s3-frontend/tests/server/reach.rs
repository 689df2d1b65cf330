//! The reports of who can reach what.

use crate::access::{IDENTITIES, account, anonymous, identities, policy_of, put_policy, user, user_with};
use crate::client::{Client, Request};
use crate::fixture::{VERSIONED, with_bucket, with_options};
use crate::senders::{Keys, sign_in, with_providers};
use buckets_admin_api::{
    Ability, AccessEntry, AccessGrant, AccessHolder, AccessLink, AccessReport, BUCKET_ACCESS_PATH,
    LINKS_PATH, LinkInfo, PUBLIC_ACCESS_PATH,
};
use buckets_policy::starts_with_pattern;
use buckets_s3_core::server::Options;
use serde_json::{Value, json};
use std::time::Duration;

const OWN: &str = "000000000000";
const WEBSITE: &str =
    "<WebsiteConfiguration><IndexDocument><Suffix>index.html</Suffix></IndexDocument></WebsiteConfiguration>";

/// Returns the entries of all pages of a report: of `bucket`, or of what strangers can reach.
pub async fn report(client: &mut Client, bucket: Option<&str>) -> Vec<AccessEntry> {
    let mut entries = Vec::new();
    let mut next = Some(String::new());
    while let Some(from) = next {
        let from = from.replace('/', "%2F");
        let target = match bucket {
            Some(bucket) => format!("{BUCKET_ACCESS_PATH}?bucket={bucket}&from={from}"),
            None => format!("{PUBLIC_ACCESS_PATH}?from={from}"),
        };
        let page: AccessReport = serde_json::from_slice(&client.get(&target).await.expect(200).body).unwrap();
        entries.extend(page.entries);
        next = page.next;
    }
    entries
}

/// Returns a line for each grant of one ability.
fn lines(entries: &[AccessEntry], ability: Ability) -> Vec<String> {
    let mut lines = Vec::new();
    for AccessEntry { kind, name, grants, .. } in entries {
        for grant in grants.iter().filter(|grant| grant.ability == ability) {
            let limits: String = grant.limits.iter().map(|limit| format!("; {limit}")).collect();
            lines.push(format!("{kind:?}({name}) {} by {}{limits}", grant.resource, grant.by));
        }
    }
    lines
}

fn statement(effect: &str, principal: Value, action: &str, resource: &str) -> Value {
    json!({ "Effect": effect, "Principal": principal, "Action": action, "Resource": format!("arn:aws:s3:::{resource}") })
}

fn when(mut statement: Value, condition: Value) -> Value {
    statement["Condition"] = condition;
    statement
}

#[test]
fn open_folders_are_listed_with_their_statements_and_conditions() {
    with_bucket(|_, mut root| async move {
        assert!(report(&mut root, None).await.is_empty());
        let read = |effect, resource| statement(effect, json!("*"), "s3:GetObject", resource);
        let policy = policy_of([
            read("Allow", "bucket/open/*"),
            when(read("Allow", "bucket/office/*"), json!({ "IpAddress": { "aws:SourceIp": "10.0.0.0/8" } })),
            read("Allow", "bucket/closed/inner/*"),
            read("Deny", "bucket/closed/*"),
            when(read("Deny", "bucket/open/*"), json!({ "Bool": { "aws:SecureTransport": "false" } })),
            when(read("Allow", "bucket/own/*"), json!({ "StringEquals": { "aws:PrincipalAccount": OWN } })),
        ]);
        root.put("/bucket?policy", policy).await.expect(204);
        root.put("/bucket?website", WEBSITE).await.expect(200);
        let entries = report(&mut root, None).await;
        assert!(entries[0].is_website);
        assert_eq!(
            lines(&entries, Ability::Read),
            [
                r#"Anybody() bucket/office/* by statement 2 of the bucket policy; if {"IpAddress":{"aws:SourceIp":"10.0.0.0/8"}}"#,
                r#"Anybody() bucket/open/* by statement 1 of the bucket policy; unless statement 5 of the bucket policy denies it: "arn:aws:s3:::bucket/open/*" if {"Bool":{"aws:SecureTransport":"false"}}"#,
            ]
        );
        let block = "<PublicAccessBlockConfiguration><RestrictPublicBuckets>true</RestrictPublicBuckets></PublicAccessBlockConfiguration>";
        root.put("/bucket?publicAccessBlock", block).await.expect(200);
        assert!(lines(&report(&mut root, None).await, Ability::Read).is_empty());
    });
}

#[test]
fn access_control_lists_are_named_where_they_are_enabled() {
    with_bucket(|_, mut root| async move {
        let create = Request::new("PUT", "/shared").header("x-amz-object-ownership", "ObjectWriter");
        root.send(create.header("x-amz-acl", "authenticated-read")).await.expect(200);
        let entries = report(&mut root, None).await;
        assert_eq!(lines(&entries, Ability::List), ["AnyAccount() shared by the bucket's ACL"]);
        let of_objects = "Anybody() shared/* by object ACLs; only objects whose own ACL allows it, or that the sender's account owns";
        assert_eq!(lines(&entries, Ability::Read), [of_objects]);
        let block = "<PublicAccessBlockConfiguration><IgnorePublicAcls>true</IgnorePublicAcls></PublicAccessBlockConfiguration>";
        root.put("/shared?publicAccessBlock", block).await.expect(200);
        assert!(report(&mut root, None).await.is_empty());
    });
}

#[test]
fn only_versioning_keeps_a_writer_from_destroying() {
    with_bucket(|fixture, mut root| async move {
        let allow = |action: &str| json!([{ "Effect": "Allow", "Action": action, "Resource": "*" }]);
        user_with(&fixture, "writer", allow("s3:PutObject")).await;
        user_with(&fixture, "ruler", allow("s3:PutLifecycleConfiguration")).await;
        let of_users = |mut entries: Vec<AccessEntry>| {
            entries.retain(|entry| entry.kind == AccessHolder::User);
            lines(&entries, Ability::Destroy)
        };
        let ruler = "User(ruler) bucket by statement 1 of policy ruler";
        let writer = "User(writer) bucket/* by statement 1 of policy writer";
        assert_eq!(of_users(report(&mut root, Some("bucket")).await), [ruler, writer]);
        root.put("/bucket?versioning", VERSIONED).await.expect(200);
        assert_eq!(of_users(report(&mut root, Some("bucket")).await), [ruler]);
    });
}

#[test]
fn a_group_is_listed_with_its_own_policies_and_a_disabled_user_is_not() {
    with_bucket(|fixture, mut root| async move {
        let home = json!({ "Effect": "Allow", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::bucket/${aws:username}/*" });
        put_policy(&fixture, "home", [home]).await;
        user(&fixture, "alice", &[]).await;
        user(&fixture, "bob", &[]).await;
        identities(&fixture, json!({ "addToGroup": { "group": "staff", "users": ["alice", "bob"] } })).await;
        let attach = [("GroupName", "staff"), ("PolicyArn", "arn:aws:iam::000000000000:policy/home")];
        root.query("iam", "AttachGroupPolicy", &attach).await.expect(200);
        identities(&fixture, json!({ "enableUser": { "name": "bob", "isEnabled": false } })).await;
        assert_eq!(
            lines(&report(&mut root, Some("bucket")).await, Ability::Read),
            [
                "Root(000000000000) bucket/* by the root user",
                "User(alice) bucket/alice/* by statement 1 of policy home of group staff",
                "Group(staff) bucket/${aws:username}/* by statement 1 of policy home of group staff",
            ]
        );

        // Without its principal, a denial for one member would read like a denial for the whole group.
        let alice = json!({ "AWS": "arn:aws:iam::000000000000:user/alice" });
        let denial = statement("Deny", alice, "s3:GetObject", "bucket/*");
        root.put("/bucket?policy", policy_of([denial])).await.expect(204);
        let found = lines(&report(&mut root, Some("bucket")).await, Ability::Read);
        let end = r#"denies it: "arn:aws:s3:::bucket/*" for {"AWS":"arn:aws:iam::000000000000:user/alice"}"#;
        assert!(
            found.iter().any(|line| line.starts_with("Group(staff)") && line.ends_with(end)),
            "{found:?}"
        );
    });
}

#[test]
fn a_report_is_for_administrators_and_shows_nothing_of_other_accounts() {
    with_bucket(|fixture, mut root| async move {
        let of_bucket = format!("{BUCKET_ACCESS_PATH}?bucket=bucket");
        let mut alice = user(&fixture, "alice", &["readwrite"]).await;
        let (id, mut tenant) = account(&fixture, "tenant").await;
        root.put("/bucket?policy", policy_of([statement("Allow", json!("*"), "s3:GetObject", "bucket/*")]))
            .await
            .expect(204);
        alice.get(PUBLIC_ACCESS_PATH).await.expect(403);
        alice.get(&of_bucket).await.expect(403);
        tenant.get(&of_bucket).await.expect(403);
        root.get(&format!("{of_bucket}&from=x")).await.expect(400);

        tenant.put("/theirs", "").await.expect(200);
        let shared = statement("Allow", json!({ "AWS": OWN }), "s3:GetObject", "theirs/*");
        tenant.put("/theirs?policy", policy_of([shared])).await.expect(204);
        assert!(report(&mut tenant, None).await.is_empty());
        assert_eq!(
            lines(&report(&mut tenant, Some("theirs")).await, Ability::Read),
            [
                format!("Account({OWN}) theirs/* by statement 1 of the bucket policy"),
                format!("Root({id}) theirs/* by the root user"),
            ]
        );
    });
}

#[test]
fn pages_leave_nobody_out() {
    with_options(0, Options::default(), |fixture| async move {
        let mut root = fixture.client().await;
        root.put("/bucket", "").await.expect(200);
        let names: Vec<String> = (0..260).map(|number| format!("user-{number:03}")).collect();
        for name in &names {
            let add = json!({ "addUser": { "name": name, "policies": ["readonly"] } });
            root.post(IDENTITIES, add.to_string()).await.expect(200);
        }
        let entries = report(&mut root, Some("bucket")).await.into_iter();
        let users = entries.filter(|entry| entry.kind == AccessHolder::User).map(|entry| entry.name);
        assert_eq!(users.collect::<Vec<_>>(), names);
    });
}

async fn link(client: &mut Client, key: &str, seconds: u64) -> LinkInfo {
    let new = json!({ "bucket": "bucket", "key": key, "expiresSeconds": seconds }).to_string();
    serde_json::from_slice(&client.post(LINKS_PATH, new).await.expect(200).body).unwrap()
}

/// Returns the entries for links in a report.
async fn links(client: &mut Client, bucket: Option<&str>) -> Vec<AccessEntry> {
    let mut entries = report(client, bucket).await;
    entries.retain(|entry| entry.kind == AccessHolder::Link);
    entries
}

/// Returns the text of the first page of what strangers can reach.
async fn public_text(client: &mut Client) -> String {
    String::from_utf8_lossy(&client.get(PUBLIC_ACCESS_PATH).await.expect(200).body).into_owned()
}

fn own(effect: &str, action: &str, resource: &str) -> Value {
    json!({ "Effect": effect, "Action": action, "Resource": format!("arn:aws:s3:::{resource}") })
}

#[test]
fn a_link_is_listed_as_long_as_it_works() {
    with_bucket(|fixture, mut root| async move {
        root.put("/bucket/docs/a", "a").await.expect(200);
        let read = own("Allow", "s3:GetObject", "bucket/*");
        let list = own("Allow", "s3:ListBucket", "bucket");
        let share = own("Allow", "buckets:CreateLink", "bucket/docs/*");
        let mut alice = user_with(&fixture, "alice", [&read, &list, &share]).await;
        let file = link(&mut alice, "docs/a", 60).await;
        let folder = link(&mut alice, "docs/", 0).await;

        let mut entries = links(&mut root, None).await;
        assert_eq!(links(&mut root, Some("bucket")).await, entries);
        entries.sort_by_key(|entry| entry.name != file.name);
        let creator = format!("arn:aws:iam::{OWN}:user/alice");
        let of_file = AccessLink { key: "docs/a".to_owned(), creator, expires_unix_ms: file.expires_unix_ms };
        assert_eq!(entries[0].link, Some(of_file));
        assert_eq!(
            lines(&entries, Ability::Read),
            [
                format!("Link({}) bucket/docs/a by statement 1 of policy alice", file.name),
                format!("Link({}) bucket/docs/* by statement 1 of policy alice", folder.name),
            ]
        );
        assert_eq!(
            lines(&entries, Ability::List),
            [format!("Link({}) bucket/docs/* by statement 2 of policy alice", folder.name)]
        );
        let secret = file.path.as_deref().unwrap().split('/').nth(2).unwrap();
        assert!(!public_text(&mut root).await.contains(secret));

        let expect = async |working: [bool; 2]| {
            let entries = links(&mut fixture.client().await, None).await;
            for (link, works) in [&file, &folder].into_iter().zip(working) {
                let reply = anonymous(&fixture, "GET", link.path.as_deref().unwrap(), "").await;
                assert_eq!(reply.status == 200, works, "{}", link.key);
                assert_eq!(entries.iter().any(|entry| entry.name == link.name), works, "{}", link.key);
            }
        };
        let no_links = own("Deny", "buckets:CreateLink", "bucket/*");
        let not_this = own("Deny", "s3:GetObject", "bucket/docs/a");
        for (statements, working) in [
            (vec![&read, &list], [true, false]),
            (vec![&read, &list, &share, &no_links], [false, false]),
            (vec![&read, &list, &share, &not_this], [false, true]),
            (vec![&share], [false, false]),
            (vec![&read, &list, &share], [true, true]),
        ] {
            put_policy(&fixture, "alice", statements).await;
            expect(working).await;
        }
        fixture.env.sleep(Duration::from_secs(61)).await;
        expect([false, true]).await;
        let block = "<PublicAccessBlockConfiguration><BlockPublicPolicy>true</BlockPublicPolicy></PublicAccessBlockConfiguration>";
        let mut root = fixture.client().await;
        root.put("/bucket?publicAccessBlock", block).await.expect(200);
        expect([false, false]).await;
        root.delete("/bucket?publicAccessBlock").await.expect(204);
        identities(&fixture, json!({ "enableUser": { "name": "alice", "isEnabled": false } })).await;
        expect([false, false]).await;
    });
}

#[test]
fn a_link_reveals_nothing_to_others_and_nothing_of_the_policies_of_another_account() {
    with_bucket(|fixture, mut root| async move {
        let (_, mut tenant) = account(&fixture, "tenant").await;
        tenant.put("/theirs", "").await.expect(200);
        tenant.put("/theirs/file", "x").await.expect(200);
        let shared = statement("Allow", json!({ "AWS": OWN }), "s3:GetObject", "theirs/*");
        tenant.put("/theirs?policy", policy_of([shared])).await.expect(204);
        let denial =
            when(own("Deny", "s3:GetObject", "*"), json!({ "StringEquals": { "aws:Referer": "x" } }));
        let mut alice = user_with(&fixture, "alice", [own("Allow", "s3:GetObject", "*"), denial]).await;
        let new = json!({ "bucket": "theirs", "key": "file" }).to_string();
        let theirs: LinkInfo =
            serde_json::from_slice(&alice.post(LINKS_PATH, new).await.expect(200).body).unwrap();
        root.put("/bucket/plan", "x").await.expect(200);
        let ours = link(&mut root, "plan", 60).await;

        assert_eq!(
            lines(&report(&mut tenant, None).await, Ability::Read),
            [format!("Link({}) theirs/file by statement 1 of the bucket policy", theirs.name)],
        );
        assert_eq!(links(&mut root, None).await.len(), 2);
        let auditing = json!([{ "Effect": "Allow", "Action": "admin:GetPolicy", "Resource": "*" }]);
        let text = public_text(&mut user_with(&fixture, "auditor", auditing).await).await;
        assert!(text.contains("Some links are left out") && !text.contains(&ours.name), "{text}");
    });
}

#[test]
fn pages_leave_no_link_out() {
    with_bucket(|_, mut root| async move {
        root.put("/bucket/docs/a", "a").await.expect(200);
        let mut names = Vec::new();
        for _ in 0..260 {
            names.push(link(&mut root, "docs/", 0).await.name);
        }
        names.sort_unstable();
        let first: AccessReport = serde_json::from_str(&public_text(&mut root).await).unwrap();
        assert!(first.entries.len() <= 250 && first.next.is_some());
        for bucket in [None, Some("bucket")] {
            let found: Vec<String> =
                links(&mut root, bucket).await.into_iter().map(|entry| entry.name).collect();
            assert_eq!(found, names);
        }
    });
}

#[test]
fn every_action_that_is_open_to_strangers_is_listed() {
    with_bucket(|fixture, mut root| async move {
        root.put("/bucket/key", "").await.expect(200);
        let policy = policy_of([
            statement("Allow", json!("*"), "s3:GetObjectTagging", "bucket/*"),
            statement("Allow", json!("*"), "s3:PutObjectVersionTagging", "bucket/*"),
        ]);
        root.put("/bucket?policy", policy).await.expect(204);
        anonymous(&fixture, "GET", "/bucket/key?tagging", "").await.expect(200);
        let entries = report(&mut root, None).await;
        assert_eq!(
            lines(&entries, Ability::Other),
            ["Anybody() bucket/* by statement 1 of the bucket policy"]
        );
        assert_eq!(
            lines(&entries, Ability::Write),
            ["Anybody() bucket/* by statement 2 of the bucket policy"]
        );
    });
}

#[test]
fn a_fork_and_its_website_are_open_only_by_the_policy_of_the_fork() {
    with_bucket(|fixture, mut root| async move {
        root.put("/bucket/key", "").await.expect(200);
        let open = |resource: &str| policy_of([statement("Allow", json!("*"), "s3:GetObject", resource)]);
        root.put("/bucket?policy", open("bucket/*")).await.expect(204);
        root.send(Request::new("PUT", "/fork").header("x-tigris-fork-source-bucket", "bucket"))
            .await
            .expect(200);
        root.put("/fork?website", WEBSITE).await.expect(200);
        for is_open in [false, true] {
            if is_open {
                root.put("/fork?policy", open("fork/*")).await.expect(204);
            }
            let status = if is_open { 200 } else { 403 };
            anonymous(&fixture, "GET", "/fork/key", "").await.expect(status);
            let mut browser = fixture.client_on(fixture.connect_to_websites().await);
            browser.write("GET /key HTTP/1.1\r\nHost: fork\r\n\r\n").await;
            browser.reply("GET").await.expect(status);
            let entries = report(&mut root, None).await;
            let of_fork = entries.iter().find(|entry| entry.bucket == "fork").unwrap();
            assert!(of_fork.is_website);
            assert_eq!(of_fork.grants.len(), usize::from(is_open));
        }
    });
}

#[test]
fn people_of_a_provider_and_roles_that_trust_everybody_are_listed() {
    with_providers(|fixture| async move {
        let mut root = fixture.client().await;
        let anna = Keys::of_reply(sign_in(&fixture, "WebIdentity", "outside", None).await);
        anna.client(&fixture).await.get("/bucket/key").await.expect(200);
        // The reports ask about a session with this name, which must not stand for the other sessions.
        let session = format!("arn:aws:sts::{OWN}:assumed-role/first/simulation");
        let denial = statement("Deny", json!({ "AWS": session }), "s3:GetObject", "bucket/*");
        root.put("/bucket?policy", policy_of([denial])).await.expect(204);
        let found = lines(&report(&mut root, Some("bucket")).await, Ability::Read);
        for holder in ["Policy(probe)", "Group(staff)", "Role(first)"] {
            let start = format!("{holder} bucket/* by statement 1 of policy probe");
            assert!(found.iter().any(|line| line.starts_with(&start)), "{holder}: {found:#?}");
        }
        let mut entries = report(&mut root, Some("bucket")).await;
        entries.retain(|entry| entry.name == "first");
        let is_open = |grant: &AccessGrant| covers(grant, "s3:GetObject", "bucket/key");
        assert!(entries[0].grants.iter().any(is_open), "{entries:#?}");
        assert!(public_text(&mut root).await.contains("Strangers may be able to assume the role first,"));
    });
}

/// Whether a grant includes `action` on `resource`. A variable that the report has not resolved can be any text.
pub fn covers(grant: &AccessGrant, action: &str, resource: &str) -> bool {
    let pattern = ["${aws:Referer}", "${aws:username}", "${s3:BucketTag/class}"]
        .iter()
        .fold(grant.resource.clone(), |pattern, variable| pattern.replace(variable, "*"));
    grant.actions.iter().any(|known| known == action)
        && starts_with_pattern(&format!("{resource}\n"), &format!("{pattern}\n"))
}
