//! Tests that no header or parameter is accepted and then ignored, and that the headers of older clients are
//! understood.

use crate::access::policy_of;
use crate::browsers::form;
use crate::client::{Client, Reply, Request, hex};
use crate::fixture::{ACCESS_KEY, Fixture, Machines, with_bucket};
use buckets_ring::coding::Coding;
use buckets_s3_core::server::{Compatibility, Options};
use serde_json::json;
use sha2::{Digest, Sha256};

/// Sends a request on a new connection, with exactly these header lines.
pub async fn send_raw(fixture: &Fixture, method: &str, target: &str, lines: &str, body: &str) -> Reply {
    let mut client = fixture.client().await;
    let length = body.len();
    client
        .write(format!(
            "{method} {target} HTTP/1.1\r\nHost: server:9000\r\n{lines}Content-Length: {length}\r\n\r\n{body}"
        ))
        .await;
    client.reply(method).await
}

async fn make_public(root: &mut Client) {
    let resources = ["arn:aws:s3:::bucket", "arn:aws:s3:::bucket/*"];
    let allow = json!({ "Effect": "Allow", "Principal": "*", "Action": "s3:*", "Resource": resources });
    root.put("/bucket?policy", policy_of([allow])).await.expect(204);
}

#[test]
fn empty_headers_count_as_absent() {
    with_bucket(|fixture, mut client| async move {
        let create = Request::new("PUT", "/lists").header("x-amz-object-ownership", "ObjectWriter");
        client
            .send(create.header("x-amz-acl", "").header("x-amz-bucket-object-lock-enabled", ""))
            .await
            .expect(200);
        for name in [
            "if-none-match",
            "if-unmodified-since",
            "x-amz-acl",
            "x-amz-checksum-algorithm",
            "x-amz-copy-source-range",
            "x-amz-grant-read",
            "x-amz-metadata-directive",
            "x-amz-object-lock-legal-hold",
            "x-amz-object-lock-mode",
            "x-amz-sdk-checksum-algorithm",
            "x-amz-security-token",
            "x-amz-server-side-encryption-aws-kms-key-id",
            "x-amz-storage-class",
            "x-amz-tagging-directive",
        ] {
            for bucket in ["bucket", "lists"] {
                let request =
                    |method, key| Request::new(method, &format!("/{bucket}/{key}")).header(name, "");
                client.send(request("PUT", "key").body(name)).await.expect(200);
                client
                    .send(request("PUT", "copy").header("x-amz-copy-source", &format!("{bucket}/key")))
                    .await
                    .expect(200);
                client.send(request("POST", "parts?uploads")).await.expect(200);
                assert_eq!(
                    client.send(request("GET", "copy").header("if-match", "")).await.expect(200).text(),
                    name
                );
            }
        }
        send_raw(&fixture, "GET", "/lists/key", "", "").await.expect(403);

        // Signature Version 2 covers empty headers too.
        let end = fixture.env.unix_millis() / 1000 + 60;
        let signature = client.signature_version_2(&format!("PUT\n\n\n{end}\nx-amz-acl:\n/lists/old"));
        let signature = signature.replace('+', "%2B").replace('=', "%3D");
        let target = format!("/lists/old?AWSAccessKeyId={ACCESS_KEY}&Signature={signature}&Expires={end}");
        send_raw(&fixture, "PUT", &target, "x-amz-acl:\r\n", "x").await.expect(200);
    });
}

#[test]
fn an_empty_header_replaces_no_object_where_it_may_have_been_meant_to_protect_it() {
    with_bucket(|_, mut client| async move {
        client.put("/bucket/key", "before").await.expect(200);
        for (name, status) in [
            ("content-md5", 400),
            ("if-match", 412),
            ("x-amz-checksum-crc32", 400),
            ("x-amz-copy-source", 400),
            ("x-amz-expected-bucket-owner", 403),
            ("x-amz-server-side-encryption", 400),
            ("x-amz-server-side-encryption-customer-key", 400),
            ("x-amz-write-offset-bytes", 400),
        ] {
            client.send(Request::new("PUT", "/bucket/key").header(name, "")).await.expect(status);
        }
        assert_eq!(client.get("/bucket/key").await.text(), "before");
    });
}

#[test]
fn a_header_beside_a_presigned_url_must_be_what_the_url_says() {
    with_bucket(|fixture, mut client| async move {
        let url = client.presign("PUT", "/bucket/key?x-amz-storage-class=STANDARD_IA", 60);
        for (value, status) in [("STANDARD_IA", 200), ("ONEZONE_IA", 403), ("", 200)] {
            send_raw(&fixture, "PUT", &url, &format!("x-amz-storage-class: {value}\r\n"), "x")
                .await
                .expect(status);
            assert_eq!(client.get("/bucket/key").await.header("x-amz-storage-class"), Some("STANDARD_IA"));
        }
    });
}

#[test]
fn what_would_have_no_effect_is_refused_by_name() {
    with_bucket(|fixture, mut client| async move {
        client.put("/bucket/key", "before").await.expect(200);
        for (method, target, name, value, status) in [
            ("PUT", "/bucket/key", "x-amz-object-lock-event-hold", "ON", 501),
            ("PUT", "/bucket/key", "x-amz-object-lock-event-hold-duration-years", "7", 501),
            ("PUT", "/other", "x-amz-bucket-namespace", "account-regional", 501),
            ("PUT", "/other", "x-amz-bucket-object-lock-enabled", "Enabled", 400),
            ("PUT", "/other", "x-minio-force-create", "true", 501),
            ("PUT", "/bucket/key", "x-amz-rename-source", "other", 400),
            ("PUT", "/bucket/key", "x-amz-copy-source-range", "bytes=0-1", 400),
            ("PUT", "/bucket/key", "x-minio-source-mtime", "2020-01-01T00:00:00Z", 501),
            ("PUT", "/bucket/key", "x-minio-meta-color", "blue", 501),
            ("GET", "/bucket?list-type=2", "x-minio-extract", "true", 501),
            ("DELETE", "/bucket/key", "x-minio-source-deletemarker", "true", 501),
            ("DELETE", "/bucket/key", "x-minio-force-delete", "yes", 400),
            ("POST", "/bucket?delete", "x-minio-force-delete", "true", 400),
        ] {
            let reply = client.send(Request::new(method, target).header(name, value)).await.expect(status);
            assert!(reply.text().contains(name), "{}", reply.text());
        }
        for (method, target, name, status) in [
            ("GET", "/bucket?replication-check", "replication-check", 501),
            ("PUT", "/bucket?replication-reset-cancel", "replication-reset-cancel", 501),
            ("GET", "/bucket/key?lambdaArn=a", "lambdaArn", 501),
            ("POST", "/bucket/key?uploads&versionId=null", "versionId", 400),
            ("DELETE", "/bucket/key?partNumber=1", "partNumber", 400),
        ] {
            assert!(
                client.send(Request::new(method, target)).await.expect(status).text().contains(name),
                "{target}"
            );
        }
        make_public(&mut client).await;
        let mut browser = fixture.client().await;
        browser
            .write(form(&[("key", "key".to_owned()), ("x-minio-fanout-list", "{}".to_owned())], "x"))
            .await;
        browser.reply("POST").await.expect_error(501, "NotImplemented");
        assert_eq!(client.get("/bucket/key").await.text(), "before");
        client.get("/other").await.expect_error(404, "NoSuchBucket");
        client.send(Request::new("GET", "/bucket/key").header("x-minio-extract", "false")).await.expect(200);
    });
}

#[test]
fn the_fields_of_a_form_are_read_like_headers() {
    with_bucket(|fixture, mut client| async move {
        make_public(&mut client).await;
        let fields = [("key", "key"), ("acl", ""), ("Content-Language", "de")];
        let mut browser = fixture.client().await;
        browser.write(form(&fields.map(|(name, value)| (name, value.to_owned())), "x")).await;
        browser.reply("POST").await.expect(204);
        assert_eq!(client.get("/bucket/key").await.header("content-language"), Some("de"));
    });
}

#[test]
fn a_hash_is_compared_with_the_body_however_the_request_is_signed() {
    with_bucket(|fixture, mut client| async move {
        make_public(&mut client).await;
        let hash = hex(&Sha256::digest("right"));
        let end = fixture.env.unix_millis() / 1000 + 60;
        let signature =
            client.signature_version_2(&format!("PUT\n\n\n{end}\nx-amz-content-sha256:{hash}\n/bucket/key"));
        let signature = signature.replace('+', "%2B").replace('=', "%3D");
        for target in [
            "/bucket/key".to_owned(),
            format!("/bucket/key?AWSAccessKeyId={ACCESS_KEY}&Signature={signature}&Expires={end}"),
            client.presign("PUT", "/bucket/key", 60),
            client.presign("PUT", "/bucket/key?X-Amz-Content-Sha256=UNSIGNED-PAYLOAD", 60),
        ] {
            let line = format!("x-amz-content-sha256: {hash}\r\n");
            for wrong in ["wrong", ""] {
                send_raw(&fixture, "PUT", &target, &line, wrong)
                    .await
                    .expect_error(400, "XAmzContentSHA256Mismatch");
            }
            client.get("/bucket/key").await.expect(404);
            send_raw(&fixture, "PUT", &target, &line, "right").await.expect(200);
            client.delete("/bucket/key").await.expect(204);
        }
        for (value, code) in
            [("nonsense", "InvalidArgument"), ("STREAMING-AWS4-HMAC-SHA256-PAYLOAD", "InvalidRequest")]
        {
            let line = format!("x-amz-content-sha256: {value}\r\n");
            send_raw(&fixture, "PUT", "/bucket/key", &line, "x").await.expect_error(400, code);
        }
        // Anybody could add this header to a presigned request, so the hash does not count as a signature of
        // the body.
        let admin = client.presign("POST", "/buckets/admin/v1/identities", 60);
        send_raw(&fixture, "POST", &admin, &format!("x-amz-content-sha256: {hash}\r\n"), "right")
            .await
            .expect(403);
    });
}

#[test]
fn dates_count_in_all_their_spellings() {
    with_bucket(|fixture, mut client| async move {
        client
            .send(Request::new("PUT", "/locked").header("x-amz-bucket-object-lock-enabled", "1"))
            .await
            .expect(200);
        for date in ["2999-01-02T00:00:00", "2999-01-02T02:00:00.000+0200", "2999-01-02"] {
            let put = Request::new("PUT", "/locked/header").header("x-amz-object-lock-mode", "GOVERNANCE");
            client.send(put.header("x-amz-object-lock-retain-until-date", date)).await.expect(200);
            client.put("/locked/document", "").await.expect(200);
            let retention = format!(
                "<Retention><Mode>GOVERNANCE</Mode><RetainUntilDate>{date}</RetainUntilDate></Retention>"
            );
            client.put("/locked/document?retention", retention).await.expect(200);
            for key in ["header", "document"] {
                let stored = client.get(&format!("/locked/{key}?retention")).await.element("RetainUntilDate");
                assert_eq!(stored.as_deref(), Some("2999-01-02T00:00:00.000Z"), "{date}");
            }
        }
        client.put("/bucket/key", "x").await.expect(200);
        for date in
            ["Mon, 10 Apr 2000 8:00:00 PST", "Mon, 10 Apr 2000 08:00:00 +0100", "2000-04-10T08:00:00Z"]
        {
            client
                .send(Request::new("GET", "/bucket/key").header("if-unmodified-since", date))
                .await
                .expect(412);
            let attributes =
                Request::new("GET", "/bucket/key?attributes").header("x-amz-object-attributes", "ETag");
            client.send(attributes.header("if-unmodified-since", date)).await.expect(412);
            let copy = Request::new("PUT", "/bucket/copy").header("x-amz-copy-source", "bucket/key");
            client.send(copy.header("x-amz-copy-source-if-unmodified-since", date)).await.expect(412);
        }
        let for_a_year = client.presign_version_2("GET", "/bucket/key", "/bucket/key", 365 * 24 * 3600);
        assert_eq!(send_raw(&fixture, "GET", &for_a_year, "", "").await.expect(200).text(), "x");
    });
}

#[test]
fn only_as_minio_a_policy_can_allow_everything_to_unsigned_requests() {
    for compatibility in [Compatibility::Aws, Compatibility::Minio] {
        let mut machines = Machines::new(0, Coding::new(1, 1).unwrap());
        machines.has_master_key = true;
        let fixture = machines.start(Options { compatibility, ..Options::default() });
        machines.run(async {
            let mut root = fixture.client().await;
            root.put("/bucket", "").await.expect(200);
            make_public(&mut root).await;
            root.put("/bucket/key", "x").await.expect(200);
            let kms = Request::new("PUT", "/bucket/kms").header("x-amz-server-side-encryption", "aws:kms");
            root.send(kms.body("confidential")).await.expect(200);
            let upload = root.post("/bucket/parts?uploads", "").await.element("UploadId").unwrap();
            let part = format!("/bucket/parts?partNumber=1&uploadId={upload}");
            let source = "x-amz-copy-source: bucket/key\r\n";
            for (method, target, lines, refusal) in [
                ("PUT", "/bucket/copy", source, 403),
                ("PUT", &part, source, 403),
                ("POST", "/bucket/parts?uploads", "", 403),
                ("GET", "/bucket?ownershipControls", "", 403),
                ("GET", "/bucket/kms", "", 200),
                ("HEAD", "/bucket/kms", "", 200),
                ("PUT", "/bucket/new", "x-amz-server-side-encryption: aws:kms\r\n", 400),
                ("PUT", "/bucket/renamed?renameObject", "x-amz-rename-source: key\r\n", 403),
            ] {
                let expected = if compatibility == Compatibility::Aws { refusal } else { 200 };
                assert_eq!(
                    send_raw(&fixture, method, target, lines, "").await.status,
                    expected,
                    "{method} {target}"
                );
            }
            let archive = send_raw(&fixture, "GET", "/bucket?archive", "", "").await.expect(200);
            assert!(archive.text().contains("confidential"));
            root.get("/bucket?uploads").await.expect(200);
        });
    }
}
