//! What browsers send: preflight requests to other sites, uploads by forms, and sign-ins to the console.

use crate::client::{Request, hex, hmac};
use crate::fixture::{ACCESS_KEY, Fixture, SECRET_KEY, metrics_request, with_bucket, with_options};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use buckets_s3_core::server::{ConsoleFiles, Options};
use std::borrow::Cow;
use std::sync::Arc;

async fn raw(fixture: &Fixture, method: &str, request: String) -> crate::client::Reply {
    let mut client = fixture.client().await;
    client.write(request).await;
    client.reply(method).await
}

#[test]
fn websites_send_requests_that_the_bucket_allows() {
    with_bucket(|fixture, mut root| async move {
        root.put("/bucket/key", "content").await.expect(200);
        let preflight = |origin: &str, method: &str| {
            format!(
                "OPTIONS /bucket/key HTTP/1.1\r\nHost: h\r\nOrigin: {origin}\r\nAccess-Control-Request-Method: {method}\r\n\r\n"
            )
        };
        let ask = async |origin, method| raw(&fixture, "OPTIONS", preflight(origin, method)).await;
        ask("https://a.com", "PUT").await.expect_error(403, "AccessForbidden");
        root.get("/bucket?cors").await.expect_error(404, "NoSuchCORSConfiguration");

        let rules = "<CORSConfiguration><CORSRule><AllowedOrigin>https://a.com</AllowedOrigin>\
            <AllowedMethod>PUT</AllowedMethod><AllowedMethod>GET</AllowedMethod></CORSRule></CORSConfiguration>";
        root.put("/bucket?cors", rules).await.expect(200);
        assert_eq!(root.get("/bucket?cors").await.expect(200).elements("AllowedMethod"), ["PUT", "GET"]);
        let allowed = ask("https://a.com", "PUT").await.expect(200);
        assert_eq!(allowed.header("access-control-allow-origin"), Some("https://a.com"));
        // The preflight for a presigned PUT must succeed, although the signature in its URL is not valid for
        // OPTIONS.
        let presigned = preflight("https://a.com", "PUT").replacen(
            "/bucket/key",
            "/bucket/key?X-Amz-Algorithm=AWS4-HMAC-SHA256&X-Amz-Credential=a%2F20261222%2Fus-east-1%2Fs3%2Faws4_request&\
             X-Amz-Date=20261222T000000Z&X-Amz-Expires=900&X-Amz-SignedHeaders=host&X-Amz-Signature=00",
            1,
        );
        raw(&fixture, "OPTIONS", presigned).await.expect(200);
        ask("https://a.com", "DELETE").await.expect_error(403, "AccessForbidden");
        ask("https://b.com", "PUT").await.expect_error(403, "AccessForbidden");

        let from = |origin: &str| Request::new("GET", "/bucket/key").header("origin", origin);
        let reply = root.send(from("https://a.com")).await.expect(200);
        assert_eq!(reply.header("access-control-allow-origin"), Some("https://a.com"));
        assert_eq!(
            root.send(from("https://b.com")).await.expect(200).header("access-control-allow-origin"),
            None
        );
        // A cache must not give a website the response that has no CORS headers.
        for request in
            [from("https://b.com"), Request::new("GET", "/bucket/key"), Request::new("HEAD", "/bucket/none")]
        {
            assert_eq!(root.send(request).await.header("vary"), Some("Origin"));
        }
        // Error responses carry CORS headers too, so that a website can read why its request was refused.
        let missing = Request::new("GET", "/bucket/none").header("origin", "https://a.com");
        let reply = root.send(missing).await.expect_error(404, "NoSuchKey");
        assert_eq!(reply.header("access-control-allow-origin"), Some("https://a.com"));
        let mut wrong = fixture.client_of(ACCESS_KEY, "wrong").await;
        let reply = wrong.send(from("https://a.com")).await.expect_error(403, "SignatureDoesNotMatch");
        assert_eq!(reply.header("access-control-allow-origin"), Some("https://a.com"));
        root.delete("/bucket?cors").await.expect(204);
        ask("https://a.com", "PUT").await.expect_error(403, "AccessForbidden");
    });
}

/// Returns a raw POST request that uploads `file` through a form with these fields.
pub fn form(fields: &[(&str, String)], file: &str) -> String {
    let mut body = String::new();
    for (name, value) in fields {
        body.push_str(&format!(
            "--xyz\r\nContent-Disposition: form-data; name=\"{name}\"\r\n\r\n{value}\r\n"
        ));
    }
    body.push_str(&format!(
        "--xyz\r\nContent-Disposition: form-data; name=\"file\"; filename=\"a.txt\"\r\nContent-Type: text/plain\r\n\r\n{file}\r\n--xyz--\r\n"
    ));
    format!(
        "POST /bucket HTTP/1.1\r\nHost: h\r\nContent-Type: multipart/form-data; boundary=xyz\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    )
}

pub fn signed(fields: &[(&str, &str)], conditions: &str) -> Vec<(&'static str, String)> {
    signed_by(ACCESS_KEY, SECRET_KEY, fields, conditions)
}

pub fn signed_by(
    access_key: &str,
    secret_key: &str,
    fields: &[(&str, &str)],
    conditions: &str,
) -> Vec<(&'static str, String)> {
    let policy = format!("{{\"expiration\":\"2100-01-01T00:00:00.000Z\",\"conditions\":[{conditions}]}}");
    let policy = STANDARD.encode(policy);
    let mut key = format!("AWS4{secret_key}").into_bytes();
    for part in ["20200101", "us-east-1", "s3", "aws4_request"] {
        key = hmac(&key, part.as_bytes());
    }
    let signature = hex(&hmac(&key, policy.as_bytes()));
    let mut all: Vec<(&'static str, String)> = vec![
        ("x-amz-credential", format!("{access_key}/20200101/us-east-1/s3/aws4_request")),
        ("x-amz-signature", signature),
        ("policy", policy),
    ];
    for (name, value) in fields {
        let name = ["key", "Content-Type", "Content-MD5", "success_action_status", "acl", "tagging"]
            .into_iter()
            .find(|known| known == name);
        all.push((name.unwrap(), (*value).to_owned()));
    }
    all
}

#[test]
fn forms_upload_files_as_their_policy_allows() {
    with_bucket(|fixture, mut root| async move {
        let fields =
            [("key", "user/${filename}"), ("Content-Type", "text/html"), ("success_action_status", "201")];
        let credential = "[\"starts-with\",\"$x-amz-credential\",\"\"],[\"starts-with\",\"$success_action_status\",\"\"],\
             [\"starts-with\",\"$Content-MD5\",\"\"]";
        let conditions = format!(
            "{{\"bucket\":\"bucket\"}},[\"starts-with\",\"$key\",\"user/\"],[\"starts-with\",\"$Content-Type\",\"text/\"],\
             [\"content-length-range\",2,100000],{credential}"
        );
        // Long enough that the end of the file is not in the first bytes that are read.
        let content = "some text\r\n--xy ".repeat(6000);
        let reply = raw(&fixture, "POST", form(&signed(&fields, &conditions), &content)).await.expect(201);
        assert_eq!(reply.element("Key").as_deref(), Some("user/a.txt"));
        assert!(reply.text().contains("<PostResponse>"), "{}", reply.text());
        // `${filename}` in the key is substituted before the key is checked against the policy.
        let exact = format!(
            "{{\"bucket\":\"bucket\"}},[\"eq\",\"$key\",\"user/a.txt\"],\
             [\"eq\",\"$Content-Type\",\"text/html\"],{credential}"
        );
        raw(&fixture, "POST", form(&signed(&fields, &exact), &content)).await.expect(201);
        let location = reply.element("Location").unwrap();
        assert!(location.starts_with("http://") && !location.starts_with("http:///"), "{location}");
        assert!(location.ends_with("/bucket/user%2Fa.txt"), "{location}");
        let stored = root.get("/bucket/user/a.txt").await.expect(200);
        assert!(stored.text() == content);
        assert_eq!(stored.header("content-type"), Some("text/html"));

        for (content, fields, code) in [
            ("x".to_owned(), &fields[..], "EntityTooSmall"),
            ("x".repeat(100_001), &fields[..], "EntityTooLarge"),
            ("xx".to_owned(), &[("key", "other")][..], "AccessDenied"),
            // This `Content-MD5` is the digest of an empty file, so it does not match the content.
            (
                "xx".to_owned(),
                &[
                    ("key", "user/b"),
                    ("Content-Type", "text/html"),
                    ("Content-MD5", "1B2M2Y8AsgTpgAmY7PhCfg=="),
                ][..],
                "BadDigest",
            ),
            ("xx".to_owned(), &[("key", "user/b"), ("acl", "private")][..], "AccessDenied"),
        ] {
            let reply = raw(&fixture, "POST", form(&signed(fields, &conditions), &content)).await;
            assert_eq!(reply.element("Code").as_deref(), Some(code), "{}", reply.text());
        }
        for (name, code) in [("other", "MaxPostPreDataLengthExceededError"), ("", "MalformedPOSTRequest")] {
            let reply = raw(&fixture, "POST", form(&[(name, "x".repeat(30_000))], "xx")).await;
            assert_eq!(reply.element("Code").as_deref(), Some(code), "{}", reply.text());
        }
        let mut forged = signed(&fields, &conditions);
        forged[2].1 = STANDARD.encode("{}");
        raw(&fixture, "POST", form(&forged, "xx")).await.expect_error(403, "SignatureDoesNotMatch");
        raw(&fixture, "POST", form(&[("key", "user/b".to_owned())], "xx"))
            .await
            .expect_error(403, "AccessDenied");
        assert_eq!(root.get("/bucket?list-type=2").await.elements("Key"), ["user/a.txt"]);
        root.post("/bucket", "no form").await.expect_error(412, "PreconditionFailed");
        let without_file = "--xyz\r\nContent-Disposition: form-data; name=\"key\"\r\n\r\na\r\n--xyz--\r\n";
        let without_file = Request::new("POST", "/bucket").body(without_file);
        let without_file = without_file.header("content-type", "multipart/form-data; boundary=xyz");
        root.send(without_file).await.expect_error(400, "InvalidArgument");
        // Policies see the headers of the request.
        let policy = r#"{"Statement": {"Effect": "Deny", "Principal": "*", "Action": "s3:PutObject",
            "Resource": "arn:aws:s3:::bucket/*", "Condition": {"StringEquals": {"aws:Referer": "https://b.com/"}}}}"#;
        root.put("/bucket?policy", policy).await.expect(204);
        let request = form(&signed(&fields, &conditions), "xx");
        let from = request.replace("Host: h\r\n", "Host: h\r\nReferer: https://b.com/\r\n");
        raw(&fixture, "POST", from).await.expect_error(403, "AccessDenied");
        raw(&fixture, "POST", request).await.expect(201);
        // A bucket can refuse forms that were signed long ago.
        let policy = r#"{"Statement": {"Effect": "Deny", "Principal": "*", "Action": "s3:PutObject",
            "Resource": "arn:aws:s3:::bucket/*", "Condition": {"NumericGreaterThan": {"s3:signatureAge": 600000}}}}"#;
        root.put("/bucket?policy", policy).await.expect(204);
        let old = raw(&fixture, "POST", form(&signed(&fields, &conditions), "xx")).await;
        old.expect_error(403, "AccessDenied");
        // A bucket can also refuse all form uploads, regardless of who signed them.
        let policy = r#"{"Statement": {"Effect": "Deny", "Principal": "*", "Action": "s3:PutObject",
            "Resource": "arn:aws:s3:::bucket/*", "Condition": {"StringEquals": {"s3:authType": "POST"}}}}"#;
        root.put("/bucket?policy", policy).await.expect(204);
        let refused = raw(&fixture, "POST", form(&signed(&fields, &conditions), "xx")).await;
        refused.expect_error(403, "AccessDenied");
        root.put("/bucket/key", "x").await.expect(200);
    });
}

#[test]
fn the_boundary_of_a_form_is_short_and_is_found_byte_by_byte() {
    with_bucket(|fixture, mut root| async move {
        let conditions = r#"{"bucket":"bucket"},{"key":"key"},["starts-with","$x-amz-credential",""]"#;
        let whole = form(&signed(&[("key", "key")], conditions), "content");
        let (_, body) = whole.split_once("\r\n\r\n").unwrap();
        let in_chunks = |boundary: &str| {
            let mut request = format!(
                "POST /bucket HTTP/1.1\r\nHost: h\r\nContent-Type: multipart/form-data; boundary={boundary}\r\n\
                 Transfer-Encoding: chunked\r\n\r\n"
            );
            for character in body.replace("--xyz", &format!("--{boundary}")).chars() {
                request.extend(['1', '\r', '\n', character, '\r', '\n']);
            }
            request + "0\r\n\r\n"
        };
        raw(&fixture, "POST", in_chunks(&"b".repeat(256))).await.expect(204);
        assert_eq!(root.get("/bucket/key").await.expect(200).text(), "content");
        raw(&fixture, "POST", in_chunks(&"b".repeat(257))).await.expect_error(400, "MalformedPOSTRequest");
    });
}

#[test]
fn forms_are_told_when_their_objects_expire() {
    with_bucket(|fixture, mut root| async move {
        let rules = "<LifecycleConfiguration><Rule><ID>tagged</ID><Status>Enabled</Status><Filter><Tag><Key>a</Key><Value>1</Value></Tag></Filter>\
            <Expiration><Days>365</Days></Expiration></Rule></LifecycleConfiguration>";
        root.put("/bucket?lifecycle", rules).await.expect(200);
        let conditions = "{\"bucket\":\"bucket\"},[\"starts-with\",\"$key\",\"\"],[\"starts-with\",\"$tagging\",\"\"],\
            [\"starts-with\",\"$x-amz-credential\",\"\"]";
        let tags = "<Tagging><TagSet><Tag><Key>a</Key><Value>1</Value></Tag></TagSet></Tagging>";
        for (fields, expires) in
            [(&[("key", "b")][..], false), (&[("key", "a"), ("tagging", tags)][..], true)]
        {
            let reply = raw(&fixture, "POST", form(&signed(fields, conditions), "x")).await.expect(204);
            let expiration = reply.header("x-amz-expiration").unwrap_or_default();
            assert_eq!(expiration.contains("rule-id=\"tagged\""), expires, "{expiration}");
        }
    });
}

#[derive(Debug)]
struct NoFiles;

impl ConsoleFiles for NoFiles {
    fn get(&self, _: &str) -> Option<Cow<'static, [u8]>> {
        None
    }
}

#[test]
fn failed_sign_ins_are_counted() {
    let options = Options { console: Some(Arc::new(NoFiles)), ..Options::default() };
    with_options(0, options, |fixture| async move {
        let get =
            async |path: &str| raw(&fixture, "GET", format!("GET {path} HTTP/1.1\r\nHost: h\r\n\r\n")).await;
        // The sign-in fails because no identity provider is configured.
        get("/buckets/console/openid?redirect_uri=http://h/buckets/console/").await.expect(502);
        let metrics = raw(&fixture, "GET", metrics_request()).await.text();
        assert!(metrics.contains("operation=\"Console\",status=\"502\"} 1"), "{metrics}");
    });
}
