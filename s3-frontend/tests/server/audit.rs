//! Tests the audit log, which records who did what, and which rule allowed or denied the request.

use crate::browsers::{form, signed};
use crate::client::{Client, Request};
use crate::fixture::{ACCESS_KEY, Fixture, SECRET_KEY, VERSIONED, metrics_request, with_options};
use crate::minio::encrypt;
use crate::sts::trust;
use buckets_s3_core::server::{AuditEntries, AuditEntry, AuditLog, AuditScope, Options};
use serde_json::{Value, json};
use std::rc::Rc;

/// Runs `test` against a server with an audit log.
pub fn with_audit_log<F: Future<Output = ()>>(
    scope: AuditScope,
    test: impl Fn(Fixture, Rc<AuditEntries>) -> F,
) {
    let (log, entries) = AuditLog::new(scope, "n1:9100", 1 << 20);
    let entries = Rc::new(entries);
    let options = Options { audit: Some(log), ..Options::default() };
    with_options(0, options, |fixture| test(fixture, entries.clone()));
}

/// Returns the audit lines that were queued since the last call.
pub fn lines(entries: &AuditEntries) -> Vec<Value> {
    let mut lines = Vec::new();
    while let Some(AuditEntry::Line(line)) = entries.next_queued() {
        assert!(line.ends_with(b"\n") && !line[..line.len() - 1].contains(&b'\n'));
        lines.push(serde_json::from_slice(&line).unwrap());
    }
    lines
}

/// Returns the audit line of the last request, and discards all earlier lines.
#[track_caller]
fn last(entries: &AuditEntries) -> Value {
    lines(entries).pop().expect("a line")
}

#[track_caller]
pub fn assert_fields(line: &Value, expected: Value) {
    for (name, value) in expected.as_object().unwrap() {
        assert_eq!(&line[name], value, "{name}: {line}");
    }
}

async fn identities(root: &mut Client, request: Value) {
    let reply = root.post("/buckets/admin/v1/identities", request.to_string()).await;
    assert!(reply.status < 300, "{}", reply.text());
}

#[test]
fn a_line_says_who_did_what_and_which_statement_decided() {
    with_audit_log(AuditScope::All, |fixture, entries| async move {
        let mut root = fixture.client().await;
        root.put("/bucket", "").await.expect(200);
        identities(
            &mut root,
            json!({ "addUser": { "name": "alice", "secretKey": "secret-of-alice", "policies": ["readonly"] } }),
        )
        .await;
        let put = root.put("/bucket/key", "content").await.expect(200);
        let line = last(&entries);
        assert_fields(
            &line,
            json!({
                "node": "n1:9100", "requestId": put.header("x-amz-request-id"), "auth": "signed", "account": "000000000000",
                "caller": "arn:aws:iam::000000000000:root", "accessKey": ACCESS_KEY, "operation": "PutObject",
                "bucket": "bucket", "key": "key", "status": 200, "receivedBytes": 7, "sentBytes": 0,
                "decidedBy": "the account's root user may do everything",
            }),
        );
        let time = line["time"].as_str().unwrap();
        assert!(time.len() == 24 && time.ends_with('Z'), "{time}");
        assert!(line["client"].as_str().unwrap().contains(':') && line["durationUs"].is_u64(), "{line}");

        let mut alice = fixture.client_of("alice", "secret-of-alice").await;
        alice.send(Request::new("GET", "/bucket/key").header("user-agent", "aws-cli/2")).await.expect(200);
        let read = json!({
            "caller": "arn:aws:iam::000000000000:user/alice", "accessKey": "alice", "operation": "GetObject", "sentBytes": 7,
            "userAgent": "aws-cli/2", "decidedBy": "statement 1 of policy readonly",
        });
        assert_fields(&last(&entries), read);
        alice.put("/bucket/key", "x").await.expect(403);
        let refused = json!({
            "operation": "PutObject", "status": 403, "error": "AccessDenied", "decidedBy": "no statement of the identity's policies allows it",
        });
        assert_fields(&last(&entries), refused);

        let target = alice.presign("GET", "/bucket/key", 60);
        alice.write(format!("GET {target} HTTP/1.1\r\nHost: server:9000\r\n\r\n")).await;
        alice.reply("GET").await.expect(200);
        assert_fields(&last(&entries), json!({ "auth": "presigned", "accessKey": "alice", "key": "key" }));
        alice.write("GET /bucket/key HTTP/1.1\r\nHost: h\r\n\r\n").await;
        alice.reply("GET").await.expect(403);
        let anonymous = last(&entries);
        assert_fields(&anonymous, json!({ "auth": "anonymous", "caller": null, "accessKey": null }));
        alice.write("GET /health HTTP/1.1\r\nHost: h\r\n\r\n").await;
        alice.reply("GET").await.expect(200);
        assert!(lines(&entries).is_empty());
    });
}

#[test]
fn changes_have_what_was_changed_and_reads_can_be_left_out() {
    with_audit_log(AuditScope::Changes, |fixture, entries| async move {
        let mut root = fixture.client().await;
        root.put("/bucket", "").await.expect(200);
        root.put("/bucket?versioning", VERSIONED).await.expect(200);
        let put = root.put("/bucket/a", "x").await.expect(200);
        assert_fields(&last(&entries), json!({ "key": "a", "version": put.header("x-amz-version-id") }));

        root.get("/bucket/a").await.expect(200);
        root.get("/bucket").await.expect(200);
        identities(&mut root, json!({ "listUsers": {} })).await;
        assert!(lines(&entries).is_empty());

        let delete = "<Delete><Object><Key>a</Key></Object><Object><Key>b</Key><VersionId>x</VersionId></Object></Delete>";
        root.post("/bucket?delete", delete).await.expect(200);
        let deleted =
            json!([{ "key": "a" }, { "key": "b", "version": "x", "error": "NoSuchVersion", "status": 404 }]);
        assert_fields(
            &last(&entries),
            json!({ "operation": "DeleteObjects", "details": { "delete": deleted } }),
        );
        // A form has its signature and its key in the body.
        let conditions =
            r#"{"bucket":"bucket"},["starts-with","$key",""],["starts-with","$x-amz-credential",""]"#;
        root.write(form(&signed(&[("key", "upload")], conditions), "file")).await;
        root.reply("POST").await.expect(204);
        assert_fields(
            &last(&entries),
            json!({ "operation": "PostObject", "auth": "signed", "accessKey": ACCESS_KEY, "key": "upload" }),
        );
        identities(&mut root, json!({ "addUser": { "name": "bob", "secretKey": "secret-of-bob" } })).await;
        assert_fields(
            &last(&entries),
            json!({ "operation": "Admin", "details": { "addUser": { "name": "bob" } } }),
        );
        // IAM accepts changes as GET requests, so the HTTP method does not show whether a request must be
        // logged.
        let get = |action: &str| {
            Request::new("GET", &format!("/?Action={action}&Version=2010-05-08&UserName=bob")).service("iam")
        };
        root.send(get("CreateAccessKey")).await.expect(200);
        let created = json!({
            "operation": "Iam", "details": { "CreateAccessKey": { "UserName": "bob" } },
            "decidedBy": "the account's root user may do everything",
        });
        assert_fields(&last(&entries), created);
        root.send(get("GetUser")).await.expect(200);
        root.query("iam", "ListUsers", &[]).await.expect(200);
        root.query("sts", "GetCallerIdentity", &[]).await.expect(200);
        assert!(lines(&entries).is_empty());
        // The line records the issued access key, because the lines of the session's later requests name that
        // key.
        let session = root.query("sts", "GetSessionToken", &[]).await.expect(200);
        let issued = json!({ "caller": "arn:aws:iam::000000000000:root", "accessKey": session.element("AccessKeyId") });
        let issued = json!({ "operation": "Sts", "details": { "GetSessionToken": {}, "issued": issued } });
        assert_fields(&last(&entries), issued);
        let policy = trust("arn:aws:iam::000000000000:user/bob");
        let role = [("RoleName", "role"), ("AssumeRolePolicyDocument", policy.as_str())];
        root.query("iam", "CreateRole", &role).await.expect(200);
        let mut bob = fixture.client_of("bob", "secret-of-bob").await;
        let assume = [("RoleArn", "arn:aws:iam::000000000000:role/role"), ("RoleSessionName", "session")];
        bob.query("sts", "AssumeRole", &assume).await.expect(200);
        assert_fields(&last(&entries), json!({ "decidedBy": "the trust policy of the role" }));
        assert!(lines(&entries).is_empty());
        // `mc admin user remove` sends this request.
        root.delete("/minio/admin/v3/remove-user?accessKey=bob").await.expect(200);
        let removed = json!({ "remove-user": { "accessKey": "bob" } });
        assert_fields(&last(&entries), json!({ "operation": "Admin", "details": removed }));
    });
}

#[test]
fn no_line_has_a_secret() {
    with_audit_log(AuditScope::All, |fixture, entries| async move {
        let mut root = fixture.client().await;
        root.put("/bucket", "").await.expect(200);
        let add = json!({ "addUser": { "name": "alice", "secretKey": "secret-of-alice" } });
        identities(&mut root, add.clone()).await;
        root.post("/buckets/admin/v1/identities", add.to_string()).await.expect(409);
        let carol = json!({ "secretKey": "secret-of-carol", "status": "enabled", "policy": "readonly" });
        let carol = encrypt(SECRET_KEY, &carol);
        root.put("/minio/admin/v3/add-user?accessKey=carol", carol).await.expect(200);
        // The client swaps its access key and its secret key. The secret key must still not appear in the
        // log.
        fixture.client_of(SECRET_KEY, ACCESS_KEY).await.get("/bucket").await.expect(403);
        let customer_key = "Y3VzdG9tZXItZW5jcnlwdGlvbi1rZXktMzItYnl0ZXM=";
        let mut put = Request::new("PUT", "/bucket/key").body("x");
        for (name, value) in [
            ("x-amz-server-side-encryption-customer-algorithm", "AES256"),
            ("x-amz-server-side-encryption-customer-key", customer_key),
            ("x-amz-copy-source-server-side-encryption-customer-key", customer_key),
        ] {
            put = put.header(name, value);
        }
        root.send(put).await;
        root.send(Request::new("GET", "/bucket/key").header("x-amz-security-token", "session-token")).await;
        let signed = root.sign(&Request::new("GET", "/bucket"));
        let signature = signed.signature.clone();
        root.write(signed.head).await;
        root.reply("GET").await.expect(200);
        let target = root.presign("GET", "/bucket?x-amz-security-token=session-token", 60);
        let (_, presigned) = target.split_once("X-Amz-Signature=").unwrap();
        root.write(format!("GET {target} HTTP/1.1\r\nHost: server:9000\r\n\r\n")).await;
        root.reply("GET").await;
        let lines = lines(&entries);
        assert_eq!(lines.len(), 9, "{lines:?}");
        let added = json!({ "accessKey": "carol", "status": "enabled", "policy": "readonly" });
        assert_eq!(lines[3]["details"], json!({ "add-user": added }));
        let text = Value::from(lines).to_string();
        for secret in [
            SECRET_KEY,
            "secret-of-alice",
            "secret-of-carol",
            customer_key,
            "session-token",
            signature.as_str(),
            presigned,
        ] {
            assert!(!text.contains(secret), "{secret}: {text}");
        }
    });
}

#[test]
fn lines_that_do_not_fit_are_counted() {
    let (log, entries) = AuditLog::new(AuditScope::All, "", 100);
    let options = Options { audit: Some(log), ..Options::default() };
    with_options(0, options, |fixture| async move {
        let mut root = fixture.client().await;
        for _ in 0..3 {
            root.get("/").await.expect(200);
        }
        root.write(metrics_request()).await;
        let metrics = root.reply("GET").await.expect(200).text();
        assert!(metrics.contains("\nbuckets_audit_dropped_total 3\n"), "{metrics}");
    });
    assert!(lines(&entries).is_empty());
}
