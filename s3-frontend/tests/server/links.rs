//! Tests lasting links: what they serve, who may create them, and what ends them.

use crate::access::{identities, policy_of, put_policy, user, user_with};
use crate::client::{Client, Reply, Request};
use crate::fixture::{Fixture, with_options};
use crate::logging::{logs, to_bucket};
use crate::senders::{Keys, sign_in_with, with_providers};
use crate::sites::world::World;
use crate::sts::{allow, holder};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use buckets_admin_api::{
    IDENTITIES_PATH, LINKS_PATH, LinkInfo, Links, REQUESTS_PATH, SIGN_OUT_PATH, SSO_KEYS_PATH,
};
use buckets_engine::api::IdentityChange;
use buckets_s3_core::server::{AuditEntry, AuditLog, AuditScope, Limits, Options};
use md5::{Digest, Md5};
use serde_json::{Value, json};
use std::time::Duration;

const DAY_SECONDS: u64 = 86_400;

/// Runs `test` with a client of root, who has stored some objects. Each object contains its own key.
pub fn with_files<F: Future<Output = ()>>(options: Options, test: impl Fn(Fixture, Client) -> F) {
    with_options(0, options, async |fixture| {
        let mut root = fixture.client().await;
        root.put("/bucket", "").await.expect(200);
        for key in ["docs/a.txt", "docs/sub/b.txt", "docs/private/c.txt", "docs2/d.txt", "top.txt"] {
            root.put(&format!("/bucket/{key}"), key).await.expect(200);
        }
        test(fixture, root).await;
    });
}

fn new_link(key: &str, seconds: Option<u64>) -> String {
    json!({ "bucket": "bucket", "key": key, "expiresSeconds": seconds }).to_string()
}

pub async fn try_create(client: &mut Client, key: &str, seconds: Option<u64>) -> Reply {
    client.post(LINKS_PATH, new_link(key, seconds)).await
}

pub async fn create(client: &mut Client, key: &str, seconds: Option<u64>) -> LinkInfo {
    serde_json::from_slice(&try_create(client, key, seconds).await.expect(200).body).unwrap()
}

/// Creates a link that serves whatever is stored under `key`.
pub async fn create_following(client: &mut Client, key: &str) -> LinkInfo {
    let new = json!({ "bucket": "bucket", "key": key, "follows": true }).to_string();
    serde_json::from_slice(&client.post(LINKS_PATH, new).await.expect(200).body).unwrap()
}

pub async fn list(client: &mut Client, query: &str) -> Vec<LinkInfo> {
    let reply = client.get(&format!("{LINKS_PATH}{query}")).await.expect(200);
    serde_json::from_slice::<Links>(&reply.body).unwrap().links
}

pub async fn revoke(client: &mut Client, link: &LinkInfo) -> Reply {
    client.delete(&format!("{LINKS_PATH}?name={}", link.name)).await
}

pub fn path(link: &LinkInfo) -> &str {
    link.path.as_deref().unwrap()
}

fn lifetime_seconds(link: &LinkInfo) -> Option<u64> {
    link.expires_unix_ms.map(|expires| (expires - link.created_unix_ms) / 1000)
}

/// Sends an unsigned request. Each of the `headers` ends with a line break.
pub async fn send(fixture: &Fixture, method: &str, target: &str, headers: &str) -> Reply {
    let mut client = fixture.client().await;
    client.write(format!("{method} {target} HTTP/1.1\r\nHost: h\r\n{headers}\r\n")).await;
    client.reply(method).await
}

/// Follows a link. `more` is appended to the link's path.
pub async fn visit(fixture: &Fixture, link: &LinkInfo, more: &str) -> Reply {
    send(fixture, "GET", &format!("{}{more}", path(link)), "").await
}

/// Checks that a link gets the same response as a link that never existed.
pub async fn expect_ended(fixture: &Fixture, link: &LinkInfo) {
    let comparable = |mut reply: Reply| {
        reply.headers.retain(|(name, _)| !["date", "x-amz-request-id"].contains(&&*name.to_lowercase()));
        reply
    };
    let wrong = send(fixture, "GET", &format!("/_share/{}/a.txt", "0".repeat(36)), "").await.expect(404);
    assert_eq!(comparable(visit(fixture, link, "").await), comparable(wrong));
}

pub fn statement(effect: &str, action: &str, resource: &str) -> Value {
    json!({ "Effect": effect, "Action": action, "Resource": format!("arn:aws:s3:::{resource}") })
}

#[test]
fn a_following_link_serves_the_current_object_and_nothing_else() {
    with_files(Options::default(), |fixture, mut root| async move {
        let link = create_following(&mut root, "docs/a.txt").await;
        assert!(path(&link).ends_with("/a.txt"));
        assert_eq!(visit(&fixture, &link, "").await.expect(200).text(), "docs/a.txt");
        let page = Request::new("PUT", "/bucket/docs/a.txt")
            .header("content-type", "text/html")
            .header("cache-control", "public, max-age=999")
            .body("<p>new</p>");
        root.send(page).await.expect(200);
        for query in
            ["", "?versionId=x", "?acl", "?response-content-type=image/png", "?X-Amz-Signature=0", "?%"]
        {
            let reply = visit(&fixture, &link, query).await.expect(200);
            assert_eq!(reply.text(), "<p>new</p>", "{query}");
            for (name, value) in [
                ("content-type", "text/html; charset=utf-8"),
                ("content-disposition", "inline; filename*=UTF-8''a.txt"),
                ("content-security-policy", "sandbox allow-downloads"),
                ("cache-control", "private, no-cache"),
                ("referrer-policy", "no-referrer"),
            ] {
                assert_eq!(reply.header(name), Some(value), "{query}");
            }
        }
        assert_eq!(
            send(&fixture, "GET", path(&link), "Range: bytes=3-5\r\n").await.expect(206).text(),
            "new"
        );
        let head = send(&fixture, "HEAD", path(&link), "").await.expect(200);
        let condition = format!("If-None-Match: {}\r\n", head.header("etag").unwrap());
        send(&fixture, "GET", path(&link), &condition).await.expect(304);
        send(&fixture, "DELETE", path(&link), "").await.expect(405);
        for name in ["", "?zip", "a.txt2", "sub/b.txt", "../top.txt"] {
            send(&fixture, "GET", &path(&link).replace("a.txt", name), "").await.expect(404);
        }
        try_create(&mut root, "missing", None).await.expect(404);
        try_create(&mut root, "docs/../", None).await.expect(400);
    });
}

#[test]
fn nothing_leads_out_of_a_linked_folder() {
    with_files(Options::default(), |fixture, mut root| async move {
        root.put("/bucket/docs/%3Cscript%3E%22", "odd").await.expect(200);
        let link = create(&mut root, "docs/", None).await;
        let page = visit(&fixture, &link, "?prefix=docs2").await.expect(200).text();
        for url in ["./a.txt", "./sub/", "./%3Cscript%3E%22", "?zip"] {
            assert!(page.contains(&format!("href=\"{url}\"")), "{url}: {page}");
        }
        assert!(!page.contains("<script") && !page.contains("d.txt") && !page.contains("../"), "{page}");
        assert_eq!(visit(&fixture, &link, "sub/b.txt").await.expect(200).text(), "docs/sub/b.txt");
        for way in
            ["../top.txt", "..%2Ftop.txt", "%2E%2E/docs2/d.txt", "sub/../../", "..%5Ctop.txt", "/top.txt"]
        {
            visit(&fixture, &link, way).await.expect(404);
        }
        let neighbour = format!("{}2/d.txt", path(&link).trim_end_matches('/'));
        send(&fixture, "GET", &neighbour, "").await.expect(404);

        for number in 0..201 {
            root.put(&format!("/bucket/docs/many/{number:03}"), "").await.expect(200);
        }
        let first = visit(&fixture, &link, "many/").await.expect(200).text();
        assert!(first.contains("href=\"?after=199\"") && !first.contains("./200"), "{first}");
        let second = visit(&fixture, &link, "many/?after=199").await.expect(200).text();
        assert!(
            second.contains("./200") && !second.contains("./199") && !second.contains("?after"),
            "{second}"
        );
    });
}

#[test]
fn long_links_and_folders_need_an_allow_at_each_use() {
    with_files(Options::default(), |fixture, _| async move {
        let wildcards = json!({ "Effect": "Allow", "Action": ["s3:*", "admin:*"], "Resource": "*" });
        let mut alice = user_with(&fixture, "alice", [&wildcards]).await;
        let week = create(&mut alice, "top.txt", None).await;
        assert_eq!(lifetime_seconds(&week), Some(7 * DAY_SECONDS));
        for (key, seconds) in [("top.txt", 7 * DAY_SECONDS + 1), ("top.txt", 0), ("docs/", 60), ("", 60)] {
            try_create(&mut alice, key, Some(seconds)).await.expect(403);
        }
        try_create(&mut user(&fixture, "nobody", &[]).await, "top.txt", Some(60)).await.expect(403);
        let mut admin = user(&fixture, "admin", &["consoleAdmin"]).await;
        assert_eq!(lifetime_seconds(&create(&mut admin, "docs/", None).await), Some(30 * DAY_SECONDS));

        let grant = statement("Allow", "buckets:CreateLink", "bucket/docs/*");
        let exception = statement("Deny", "buckets:CreateLink", "bucket/docs/private/*");
        put_policy(&fixture, "alice", [&wildcards, &grant, &exception]).await;
        let folder = create(&mut alice, "docs/", Some(0)).await;
        assert_eq!(folder.expires_unix_ms, None);
        assert!(!visit(&fixture, &folder, "").await.expect(200).text().contains("private"));
        for denied in ["private/c.txt", "private/", "private/?zip"] {
            visit(&fixture, &folder, denied).await.expect(404);
        }
        try_create(&mut alice, "docs/private/c.txt", Some(60)).await.expect(403);

        put_policy(&fixture, "alice", [&wildcards]).await;
        expect_ended(&fixture, &folder).await;
        visit(&fixture, &week, "").await.expect(200);
        put_policy(&fixture, "alice", [&wildcards, &statement("Deny", "buckets:CreateLink", "*")]).await;
        expect_ended(&fixture, &week).await;
    });
}

#[test]
fn a_link_ends_with_its_revocation_expiry_creator_or_bucket() {
    with_files(Options::default(), |fixture, mut root| async move {
        let mut alice = user(&fixture, "alice", &["readonly"]).await;
        let revoked = create(&mut alice, "top.txt", None).await;
        let short = create(&mut alice, "top.txt", Some(2)).await;
        let link = create(&mut alice, "top.txt", None).await;
        for link in [&revoked, &short, &link] {
            visit(&fixture, link, "").await.expect(200);
        }
        revoke(&mut alice, &revoked).await.expect(204);
        expect_ended(&fixture, &revoked).await;
        visit(&fixture, &short, "").await.expect(200);
        fixture.env.sleep(Duration::from_secs(2)).await;
        expect_ended(&fixture, &short).await;
        assert_eq!(list(&mut alice, "").await.len(), 1);

        let mut denial = statement("Deny", "s3:GetObject", "bucket/*");
        denial["Principal"] = "*".into();
        root.put("/bucket?policy", policy_of([denial])).await.expect(204);
        expect_ended(&fixture, &link).await;
        root.delete("/bucket?policy").await.expect(204);
        visit(&fixture, &link, "").await.expect(200);

        let block = "<PublicAccessBlockConfiguration><RestrictPublicBuckets>true</RestrictPublicBuckets>\
            </PublicAccessBlockConfiguration>";
        root.put("/bucket?publicAccessBlock", block).await.expect(200);
        expect_ended(&fixture, &link).await;
        try_create(&mut root, "top.txt", None).await.expect(403);
        root.delete("/bucket?publicAccessBlock").await.expect(204);
        visit(&fixture, &link, "").await.expect(200);

        identities(&fixture, json!({ "removeUser": { "name": "alice" } })).await;
        let mut namesake = user(&fixture, "alice", &["readonly"]).await;
        expect_ended(&fixture, &link).await;
        assert!(list(&mut namesake, "").await.is_empty());

        root.put("/empty", "").await.expect(200);
        let reply =
            root.post(LINKS_PATH, json!({ "bucket": "empty", "key": "" }).to_string()).await.expect(200);
        let of_bucket: LinkInfo = serde_json::from_slice(&reply.body).unwrap();
        visit(&fixture, &of_bucket, "").await.expect(200);
        root.delete("/empty").await.expect(204);
        root.put("/empty", "").await.expect(200);
        expect_ended(&fixture, &of_bucket).await;
        assert!(list(&mut root, "?bucket=empty").await[0].is_orphaned);
    });
}

#[test]
fn only_a_session_that_stands_for_its_key_creates_links_that_outlive_it() {
    with_files(Options::default(), |fixture, mut root| async move {
        let mut alice = user(&fixture, "alice", &["readonly"]).await;
        let asked = [("LastingLinks", "true")];
        let mut console = holder(&fixture, alice.query("sts", "GetSessionToken", &asked).await).await;
        let lasting = create(&mut console, "top.txt", Some(7 * DAY_SECONDS)).await;
        assert_eq!(list(&mut console, "").await[0].path, lasting.path);
        for reply in [
            alice.query("sts", "GetSessionToken", &[]).await,
            alice.query("sts", "AssumeRole", &asked).await,
            console.query("sts", "AssumeRole", &asked).await,
        ] {
            let mut job = holder(&fixture, reply).await;
            try_create(&mut job, "top.txt", Some(7 * DAY_SECONDS)).await.expect(403);
            let own = create(&mut job, "top.txt", None).await;
            assert!(own.is_of_session && own.access_key.as_deref() == Some("alice"));
            let listed = list(&mut job, "").await;
            assert_eq!(listed.len(), 2);
            assert!(listed.iter().all(|link| link.path.is_some() == (link.name == own.name)));
            revoke(&mut job, &own).await.expect(204);
        }
        console.post(SIGN_OUT_PATH, "").await.expect(204);
        visit(&fixture, &lasting, "").await.expect(200);

        let policy = allow("s3:GetObject", "arn:aws:s3:::bucket/docs/*");
        let parameters = [("Policy", policy.as_str()), ("DurationSeconds", "900")];
        let mut limited = holder(&fixture, alice.query("sts", "AssumeRole", &parameters).await).await;
        try_create(&mut limited, "top.txt", Some(60)).await.expect(403);
        try_create(&mut limited, "docs/a.txt", Some(901)).await.expect(403);
        let brief = create(&mut limited, "docs/a.txt", None).await;
        assert!(brief.is_of_session && lifetime_seconds(&brief).unwrap() <= 900);
        visit(&fixture, &brief, "").await.expect(200);

        // The URL of a link would give the limited session, another user or an administrator more access.
        assert!(list(&mut limited, "").await == [brief.clone()]);
        revoke(&mut limited, &lasting).await.expect(404);
        let mut bob = user(&fixture, "bob", &["readwrite"]).await;
        assert!(list(&mut bob, "").await.is_empty());
        bob.get(&format!("{LINKS_PATH}?all=true")).await.expect(403);
        revoke(&mut bob, &lasting).await.expect(404);
        let has_path =
            |links: Vec<LinkInfo>| links.iter().map(|link| link.path.is_some()).collect::<Vec<_>>();
        assert!(list(&mut alice, "").await.iter().all(|link| link.path.is_some() != link.is_of_session));
        assert_eq!(has_path(list(&mut root, "?all=true").await), [false, false]);

        limited.post(SIGN_OUT_PATH, "").await.expect(204);
        expect_ended(&fixture, &brief).await;
        revoke(&mut root, &lasting).await.expect(204);
        expect_ended(&fixture, &lasting).await;
    });
}

#[test]
fn the_links_of_a_person_from_an_identity_provider_follow_a_lasting_key() {
    with_providers(|fixture| async move {
        let mut root = fixture.client().await;
        root.put("/linked", "").await.expect(200);
        root.put("/linked/file", "content").await.expect(200);
        put_policy(&fixture, "probe", [statement("Allow", "s3:GetObject", "linked/*")]).await;
        let session = async |action, more| {
            Keys::of_reply(sign_in_with(&fixture, action, "staff", more).await).client(&fixture).await
        };
        let create = async |client: &mut Client| -> LinkInfo {
            let new = json!({ "bucket": "linked", "key": "file" }).to_string();
            serde_json::from_slice(&client.post(LINKS_PATH, new).await.expect(200).body).unwrap()
        };
        let mut links = Vec::new();
        for action in ["WebIdentity", "LDAPIdentity"] {
            let link = create(&mut session(action, "&LastingLinks=true").await).await;
            assert_eq!(lifetime_seconds(&link), Some(7 * DAY_SECONDS));
            assert_eq!(visit(&fixture, &link, "").await.expect(200).text(), "content");
            // The next sign-in at the console gets the URL again, and any other session does not.
            assert_eq!(list(&mut session(action, "&LastingLinks=true").await, "").await[0].path, link.path);
            let mut job = session(action, "").await;
            assert_eq!(list(&mut job, "").await[0].path, None);
            assert!(create(&mut job).await.is_of_session);
            links.push(link);
        }
        let link = links.remove(0);
        root.post(SSO_KEYS_PATH, json!({ "revoke": { "person": "id.example.com/anna" } }).to_string())
            .await
            .expect(200);
        expect_ended(&fixture, &link).await;
    });
}

#[test]
fn the_audit_log_and_the_records_have_the_name_of_a_link_but_not_its_secret() {
    let (log, entries) = AuditLog::new(AuditScope::All, "n1:9100", 1 << 20);
    let entries = &entries;
    with_files(Options { audit: Some(log), ..Options::default() }, |fixture, mut root| async move {
        let link = create(&mut root, "top.txt", None).await;
        visit(&fixture, &link, "").await.expect(200);
        let secret = path(&link).split('/').nth(2).unwrap();
        let records = fixture.store.newer_identities(&Default::default()).unwrap();
        assert!(!String::from_utf8_lossy(&records[&format!("link/{}", link.name)]).contains(secret));
        revoke(&mut root, &link).await.expect(204);
        visit(&fixture, &link, "?%").await.expect(404);
        let mut lines = Vec::new();
        while let Some(AuditEntry::Line(line)) = entries.next_queued() {
            assert!(!String::from_utf8_lossy(&line).contains(secret));
            lines.push(serde_json::from_slice::<Value>(&line).unwrap());
        }
        let served = lines.iter().find(|line| line["auth"] == "link").unwrap();
        assert_eq!(served["accessKey"], format!("link:{}", link.name));
        assert_eq!(
            [&served["operation"], &served["bucket"], &served["key"]],
            ["GetObject", "bucket", "top.txt"]
        );
        assert_eq!(lines.last().unwrap()["key"], link.name);
    });
}

#[test]
fn a_grant_of_everything_in_a_bucket_allows_no_long_links() {
    with_files(Options::default(), |fixture, mut root| async move {
        let mut alice = user_with(&fixture, "alice", [statement("Allow", "*", "bucket/*")]).await;
        try_create(&mut alice, "top.txt", Some(60)).await.expect(200);
        try_create(&mut alice, "top.txt", Some(0)).await.expect(403);
        for (resource, status) in [("*", 200), ("arn:aws:s3:::*", 403)] {
            let all_but = json!({ "Effect": "Allow", "NotAction": "s3:DeleteObject", "Resource": resource });
            put_policy(&fixture, "alice", [all_but]).await;
            try_create(&mut alice, "top.txt", Some(0)).await.expect(status);
        }
        for (action, status) in [("*", 403), ("s3:*", 403), ("buckets:CreateLink", 200)] {
            let mut grant = statement("Allow", action, "bucket/*");
            grant["Principal"] = json!({ "AWS": "arn:aws:iam::000000000000:user/alice" });
            root.put("/bucket?policy", policy_of([grant])).await.expect(204);
            try_create(&mut alice, "top.txt", Some(0)).await.expect(status);
        }
        let misspelled = policy_of([statement("Deny", "buckets:CreateLinks", "*")]);
        let request = json!({ "putPolicy": { "name": "misspelled", "text": misspelled } });
        root.post(IDENTITIES_PATH, request.to_string()).await.expect(400);
    });
}

#[test]
fn the_links_of_a_key_are_removed_with_the_key_or_its_secret() {
    with_files(Options::default(), |fixture, mut root| async move {
        let mut links = Vec::new();
        for name in ["alice", "bob", "carol"] {
            links.push(create(&mut user(&fixture, name, &["readonly"]).await, "top.txt", None).await);
        }
        identities(&fixture, json!({ "removeUser": { "name": "alice" } })).await;
        let change = json!({ "accessKey": "bob", "secretKey": "new-secret-of-bob" });
        root.post("/buckets/admin/v1/keys/secret", change.to_string()).await.expect(200);
        let left: Vec<String> =
            list(&mut root, "?all=true").await.into_iter().map(|link| link.name).collect();
        assert_eq!(left, [links[2].name.as_str()]);
        expect_ended(&fixture, &links[1]).await;
        visit(&fixture, &links[2], "").await.expect(200);
    });
}

#[test]
fn a_link_ends_while_this_site_refuses_a_change_of_it() {
    with_files(Options::default(), |fixture, mut root| async move {
        let link = create(&mut root, "top.txt", None).await;
        visit(&fixture, &link, "").await.expect(200);
        let name = format!("site-denial/link/{}", link.name);
        let denial =
            IdentityChange { name, present: None, next: Some("{}".into()), needs_no_buckets_of: None };
        fixture.store.change_identities(vec![denial]).await.unwrap();
        expect_ended(&fixture, &link).await;
    });
}

#[test]
fn the_trace_the_access_log_and_errors_have_no_secret() {
    let limits = Limits { access_log_every: Duration::from_secs(1), ..Limits::default() };
    with_files(Options { limits, ..Options::default() }, |fixture, mut root| async move {
        root.put("/logs", "").await.expect(200);
        root.put("/bucket?logging", to_bucket("logs")).await.expect(200);
        let link = create(&mut root, "docs/", None).await;
        let start = path(&link);
        let secret = start.split('/').nth(2).unwrap();
        let watch = format!("{REQUESTS_PATH}?filter=%7B%7D");
        root.get(&watch).await.expect(200);
        let headers = format!("Referer: http://h{start}\r\nX-Original-URI: {start}\r\n");
        for (rest, status) in [("a.txt", 200), ("", 200), ("missing", 404), ("%FF", 404)] {
            let reply = send(&fixture, "GET", &format!("{start}{rest}"), &headers).await.expect(status);
            assert!(!format!("{:?} {}", reply.headers, reply.text()).contains(secret), "{rest}");
        }
        let traced = root.get(&watch).await.expect(200).text();
        fixture.env.sleep(Duration::from_secs(10)).await;
        for text in [traced, logs(&fixture).await.concat().concat()] {
            assert!(text.contains("docs/a.txt") && !text.contains(secret), "{text}");
        }
    });
}

#[test]
fn a_link_below_a_wrong_path_is_logged_with_its_name() {
    let (log, entries) = AuditLog::new(AuditScope::All, "n1:9100", 1 << 20);
    let entries = &entries;
    let limits = Limits { access_log_every: Duration::from_secs(1), ..Limits::default() };
    let path_prefix = Some("/store".parse().unwrap());
    let options = Options { audit: Some(log), limits, path_prefix, ..Options::default() };
    with_files(options, |fixture, mut root| async move {
        root.put("/logs", "").await.expect(200);
        root.put("/bucket?logging", to_bucket("logs")).await.expect(200);
        let link = create(&mut root, "top.txt", None).await;
        let secret = path(&link).split('/').nth(2).unwrap();
        let watch = format!("{REQUESTS_PATH}?filter=%7B%7D");
        root.get(&watch).await.expect(200);
        for (prefix, status) in [("/store/store", 400), ("/other", 404), ("/bucket", 403)] {
            let target = format!("{prefix}{}", path(&link));
            send(&fixture, "GET", &target, &format!("X-Original-URI: {target}\r\n")).await.expect(status);
        }
        let traced = root.get(&watch).await.expect(200).text();
        fixture.env.sleep(Duration::from_secs(10)).await;
        let mut audited = String::new();
        while let Some(AuditEntry::Line(line)) = entries.next_queued() {
            audited.push_str(&String::from_utf8_lossy(&line));
        }
        let shown = format!("_share/{}/top.txt", link.name);
        for text in [traced, audited, logs(&fixture).await.concat().concat()] {
            assert!(text.contains(&shown) && !text.contains(secret), "{text}");
        }
    });
}

#[test]
fn an_object_with_the_key_of_its_writer_is_neither_linked_nor_served() {
    with_files(
        Options { accepts_sse_c_over_http: true, ..Options::default() },
        |fixture, mut root| async move {
            let link = create_following(&mut root, "top.txt").await;
            let key = [7_u8; 32];
            let mut put = Request::new("PUT", "/bucket/top.txt").body("hidden");
            let mut headers = String::new();
            for (suffix, value) in [
                ("algorithm", "AES256".to_owned()),
                ("key", STANDARD.encode(key)),
                ("key-md5", STANDARD.encode(Md5::digest(key))),
            ] {
                let name = format!("x-amz-server-side-encryption-customer-{suffix}");
                put = put.header(&name, &value);
                headers = format!("{headers}{name}: {value}\r\n");
            }
            root.send(put).await.expect(200);
            assert!(try_create(&mut root, "top.txt", None).await.expect(400).text().contains("SSE-C"));
            assert!(
                !send(&fixture, "GET", path(&link), &headers).await.expect(400).text().contains("hidden")
            );
        },
    );
}

/// Adds Alice and an object at site 0, and returns her link to that object.
pub fn link_at_first_site(world: &World) -> LinkInfo {
    let alice =
        json!({ "addUser": { "name": "alice", "secretKey": "secret-of-alice", "policies": ["readonly"] } });
    world.identities(0, &alice).expect(200);
    world.put(0, "/bucket", "").expect(200);
    world.put(0, "/bucket/file", "content").expect(200);
    let request = Request::new("POST", LINKS_PATH).body(new_link("file", None));
    serde_json::from_slice(&world.send_as(0, ("alice", "secret-of-alice"), request).expect(200).body).unwrap()
}

pub fn status_at(world: &World, site: usize, link: &LinkInfo) -> u16 {
    world.simulation.node("client").run(0, |_| async { visit(&world.fixtures[site], link, "").await.status })
}

#[test]
fn a_link_and_its_revocation_reach_another_site_and_survive_a_restart() {
    let mut world = World::joined(0, 2, 1000);
    let link = link_at_first_site(&world);
    world.settle(0..2);
    world.restart(0);
    world.settle(0..2);
    assert_eq!([0, 1].map(|site| status_at(&world, site, &link)), [200, 200]);
    world.delete(1, &format!("{LINKS_PATH}?name={}", link.name)).expect(204);
    world.settle(0..2);
    assert_eq!([0, 1].map(|site| status_at(&world, site, &link)), [404, 404]);
}

#[test]
fn a_link_reaches_a_site_that_is_added_later() {
    let world = World::new(0, 2, 1000);
    let link = link_at_first_site(&world);
    assert!(world.add(0, [1]).status < 300);
    world.settle(0..2);
    world.wait(3000);
    world.settle(0..2);
    assert_eq!(status_at(&world, 1, &link), 200);
}

#[test]
fn links_that_expired_a_day_ago_are_removed() {
    with_files(Options::default(), |fixture, mut root| async move {
        let kept = create(&mut root, "top.txt", Some(0)).await;
        let old = create(&mut root, "top.txt", Some(60)).await;
        let records = || fixture.store.newer_identities(&Default::default()).unwrap();
        // Sleeping for a day would take the simulator too long, so the stored expiry is moved back.
        let name = format!("link/{}", old.name);
        let present = records().get(&name).cloned();
        let mut record: Value = serde_json::from_slice(present.as_ref().unwrap()).unwrap();
        record["expiresUnixMs"] = (old.created_unix_ms - DAY_SECONDS * 1000).into();
        let next = Some(record.to_string().into());
        let change = IdentityChange { name: name.clone(), present, next, needs_no_buckets_of: None };
        fixture.store.change_identities(vec![change]).await.unwrap();
        fixture.env.sleep(Duration::from_secs(601)).await;
        assert!(!records().contains_key(&name));
        visit(&fixture, &kept, "").await.expect(200);
    });
}

#[test]
fn links_wait_for_the_end_of_an_upgrade() {
    let world = World::at_level(0, 1, 1000, 11);
    world.put(0, "/bucket", "").expect(200);
    world.send(0, Request::new("POST", LINKS_PATH).body(new_link("", None))).expect(409);
    let denial = r#"{"Statement": {"Effect": "Deny", "Principal": "*", "Action": "buckets:CreateLink", "Resource": "arn:aws:s3:::bucket/*"}}"#;
    assert!(world.put(0, "/bucket?policy", denial).expect(400).text().contains("upgrade finish"));
}
