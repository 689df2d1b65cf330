//! Tests that the audit log names each object that was read or destroyed, also if no request has the object's key
//! in its path.

use crate::access::{anonymous, user};
use crate::audit::{assert_fields, lines, with_audit_log};
use crate::batch::{ended, start};
use crate::client::{Client, Request};
use crate::fixture::{ACCESS_KEY, Fixture, VERSIONED};
use crate::link_visits::link_to;
use crate::sts::holder;
use buckets_s3_core::server::AuditScope;
use serde_json::{Value, json};
use std::time::Duration;

/// Returns a client of root, who has stored `pay/a` and `pay/ü` in `/bucket`.
async fn with_files(fixture: &Fixture) -> Client {
    let mut root = fixture.client().await;
    root.put("/bucket", "").await.expect(200);
    for key in ["pay/a", "pay/%C3%BC"] {
        root.put(&format!("/bucket/{key}"), "content").await.expect(200);
    }
    root
}

/// Returns the operation and the key of each line that is part of a request, sorted.
fn parts(lines: &[Value]) -> Vec<String> {
    let parts = lines.iter().filter(|line| line["partOf"].is_string());
    let mut parts: Vec<String> =
        parts.map(|line| format!("{} {}", line["operation"], line["key"]).replace('"', "")).collect();
    parts.sort();
    parts
}

#[test]
fn the_files_of_an_archive_and_the_source_of_a_copy_are_reads() {
    for scope in [AuditScope::All, AuditScope::Changes] {
        with_audit_log(scope, |fixture, entries| async move {
            let mut root = with_files(&fixture).await;
            let link = link_to(&mut root, "pay/").await;
            let logged =
                |reads: &[&'static str]| if scope == AuditScope::All { reads.to_vec() } else { Vec::new() };
            let both = logged(&["GetObject pay/a", "GetObject pay/ü"]);
            lines(&entries);

            let zip = anonymous(&fixture, "GET", &format!("{link}?zip"), "").await.expect(200);
            let of_zip = lines(&entries);
            assert_eq!(parts(&of_zip), both);
            for line in &of_zip {
                let visit = json!({ "auth": "link", "bucket": "bucket", "requestId": zip.header("x-amz-request-id") });
                assert_fields(line, visit);
                assert!(line["accessKey"].as_str().unwrap().starts_with("link:"), "{line}");
            }

            root.get("/bucket?archive=tar").await.expect(200);
            assert_eq!(parts(&lines(&entries)), both);
            root.get("/bucket?archive=zip&dry-run=true").await.expect(204);
            assert!(parts(&lines(&entries)).is_empty());

            let copy = Request::new("PUT", "/bucket/copy").header("x-amz-copy-source", "bucket/pay/%C3%BC");
            root.send(copy).await.expect(200);
            assert_eq!(parts(&lines(&entries)), logged(&["GetObject pay/ü"]));
        });
    }
}

#[test]
fn a_restored_snapshot_and_a_forced_deletion_name_each_key() {
    with_audit_log(AuditScope::Changes, |fixture, entries| async move {
        let mut root = with_files(&fixture).await;
        let snapshots = "/buckets/admin/v1/buckets/snapshots?bucket=bucket";
        root.post(snapshots, json!({ "take": { "name": "past" } }).to_string()).await.expect(200);
        for key in ["pay/a", "pay/new"] {
            root.put(&format!("/bucket/{key}"), "later").await.expect(200);
        }
        for (dry_run, expected) in
            [(true, &[][..]), (false, &["DeleteObject pay/new", "PutObject pay/a"][..])]
        {
            let restore = json!({ "restore": { "snapshot": "past", "dryRun": dry_run } });
            root.post(snapshots, restore.to_string()).await.expect(200);
            assert_eq!(parts(&lines(&entries)), expected);
        }

        root.send(Request::new("DELETE", "/bucket/pay/").header("x-minio-force-delete", "true"))
            .await
            .expect(204);
        let forced = lines(&entries);
        assert_eq!(parts(&forced), ["DeleteObject pay/a", "DeleteObject pay/ü"]);
        assert_fields(&forced[0], json!({ "accessKey": ACCESS_KEY, "version": "null", "status": 200 }));
    });
}

#[test]
fn the_lines_of_a_job_have_the_key_that_started_it() {
    with_audit_log(AuditScope::All, |fixture, entries| async move {
        let mut root = with_files(&fixture).await;
        let mut alice = user(&fixture, "alice", &["consoleAdmin"]).await;
        let mut console = holder(&fixture, alice.query("sts", "GetSessionToken", &[]).await).await;
        lines(&entries);
        let to = json!({ "bucket": "bucket", "prefix": "moved/" });
        let task = json!({ "action": { "move": { "to": to } }, "objects": { "bucket": "bucket", "prefix": "pay/" } });
        let id = start(&mut console, task).await;
        assert_eq!(ended(&fixture, &mut root).await["done"], 2);

        let all = lines(&entries);
        assert!(all.iter().any(|line| line["details"]["startedJob"] == id), "{all:?}");
        let of_file: Vec<_> = all.iter().filter(|line| line["key"] == "pay/a").collect();
        assert_eq!(
            Vec::from_iter(of_file.iter().map(|line| &line["operation"])),
            ["GetObject", "DeleteObject"]
        );
        for line in of_file {
            assert_fields(line, json!({ "accessKey": "alice", "job": id }));
        }
    });
}

#[test]
fn a_lifecycle_rule_names_what_it_deletes() {
    with_audit_log(AuditScope::Changes, |fixture, entries| async move {
        let mut root = with_files(&fixture).await;
        root.put("/bucket/kept", "").await.expect(200);
        root.put("/versions", "").await.expect(200);
        root.put("/versions?versioning", VERSIONED).await.expect(200);
        root.put("/versions/pay/hidden", "").await.expect(200);
        let lone = root.delete("/versions/marker").await.expect(204);
        let rules = "<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter><Prefix>pay/</Prefix></Filter>\
            <Expiration><Date>2001-01-01T00:00:00Z</Date></Expiration></Rule>\
            <Rule><Status>Enabled</Status><Filter><Prefix>marker</Prefix></Filter>\
            <Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration></Rule>\
            </LifecycleConfiguration>";
        for bucket in ["bucket", "versions"] {
            root.put(&format!("/{bucket}?lifecycle"), rules).await.expect(200);
        }
        lines(&entries);
        fixture.env.sleep(Duration::from_secs(200)).await;

        let hidden = fixture.client().await.get("/versions/pay/hidden").await.expect(404);
        let mut expired = lines(&entries);
        expired.sort_by_key(|line| format!("{}{}", line["bucket"], line["key"]));
        let expected = [
            ("bucket", "pay/a", None),
            ("bucket", "pay/ü", None),
            ("versions", "marker", lone.header("x-amz-version-id")),
            ("versions", "pay/hidden", hidden.header("x-amz-version-id")),
        ];
        assert_eq!(expired.len(), expected.len(), "{expired:?}");
        for (line, (bucket, key, version)) in expired.iter().zip(expected) {
            assert_fields(line, json!({ "auth": "lifecycle", "operation": "DeleteObject", "status": 200 }));
            assert_fields(line, json!({ "bucket": bucket, "key": key, "version": version }));
        }
    });
}
