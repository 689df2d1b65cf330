//! Tests the server access logs of buckets.

use crate::access::{account, tags_of_bucket};
use crate::client::Request;
use crate::fixture::{Fixture, with_options};
use buckets_engine::api::{ListEntry, ListRequest};
use buckets_s3_core::server::{Limits, Options};
use std::time::Duration;

const EVERY: Duration = Duration::from_secs(60);

pub fn to_bucket(target: &str) -> String {
    format!(
        "<BucketLoggingStatus><LoggingEnabled><TargetBucket>{target}</TargetBucket><TargetPrefix>p/</TargetPrefix>\
         </LoggingEnabled></BucketLoggingStatus>"
    )
}

/// Returns the lines of each log object. Reads the store directly, without an S3 request.
pub async fn logs(fixture: &Fixture) -> Vec<Vec<String>> {
    let request = ListRequest { prefix: "p/".to_owned(), max_keys: 1000, ..ListRequest::default() };
    let mut logs = Vec::new();
    for entry in fixture.store.list("logs", request).await.unwrap().entries {
        let ListEntry::Object(object) = entry else { panic!("a prefix without a delimiter") };
        let text = String::from_utf8(fixture.stored("logs", &object.key).await.unwrap()).unwrap();
        logs.push(text.lines().map(str::to_owned).collect());
    }
    logs
}

fn field(line: &str, at: usize) -> &str {
    line.split(' ').nth(at).unwrap()
}

#[test]
fn the_lines_of_all_cores_are_stored_as_one_object_within_seconds() {
    let options = &Options::default();
    with_options(0, options.clone(), |fixture| async move {
        let mut root = fixture.client().await;
        root.put("/photos", "").await.expect(200);
        root.put("/logs", "").await.expect(200);
        root.put("/photos?logging", to_bucket("logs")).await.expect(200);
        root.put("/photos/cat", "x").await.expect(200);
        let mut on_other_core = fixture.client_on(fixture.connect_with(options.clone()).await);
        on_other_core.write("GET /photos/dog HTTP/1.1\r\nHost: h\r\n\r\n").await;
        on_other_core.reply("GET").await.expect(403);
        fixture.env.sleep(Duration::from_secs(11)).await;
        let [log] = &logs(&fixture).await[..] else { panic!("not one log object") };
        for request in ["REST.PUT.OBJECT cat", "REST.GET.OBJECT dog"] {
            assert!(log.iter().any(|line| line.contains(request)), "{log:?}");
        }
    });
}

#[test]
fn the_requests_of_a_bucket_are_logged_in_another_one() {
    let limits = Limits { access_log_every: EVERY, ..Limits::default() };
    with_options(0, Options { limits, ..Options::default() }, |fixture| async move {
        let mut root = fixture.client().await;
        for bucket in ["/photos", "/logs", "/others"] {
            root.put(bucket, "").await.expect(200);
        }
        root.put("/photos?logging", to_bucket("none"))
            .await
            .expect_error(400, "InvalidTargetBucketForLogging");
        let deny = r#"{"Version":"2012-10-17","Statement":[{"Effect":"Deny","Principal":"*","Action":"s3:PutObject",
            "Resource":"arn:aws:s3:::others/*"}]}"#;
        root.put("/others?policy", deny).await.expect(204);
        root.put("/photos?logging", to_bucket("others")).await.expect_error(403, "AccessDenied");
        root.put("/photos?logging", to_bucket("logs")).await.expect(200);
        let shown = root.get("/photos?logging").await.expect(200);
        assert_eq!(shown.element("TargetBucket").as_deref(), Some("logs"));
        // The bucket `logs` also receives its own access log.
        root.put("/logs?logging", to_bucket("logs")).await.expect(200);
        root.put("/photos/a", "content").await.expect(200);
        root.put("/others/a", "content").await.expect(403);
        let mut nobody = fixture.client_of("nobody", "secret").await;
        nobody.get("/photos/a").await.expect(403);
        let delete = "<Delete><Object><Key>b c</Key></Object><Object><Key>d</Key><VersionId>x</VersionId></Object></Delete>";
        root.post("/photos?delete", delete).await.expect(200);
        assert!(logs(&fixture).await.is_empty());

        fixture.env.sleep(EVERY + Duration::from_secs(5)).await;
        let mut written = logs(&fixture).await;
        written.sort_by_key(|lines| field(&lines[0], 1).to_owned());
        let [of_logs, of_photos] = &written[..] else { panic!("{written:?}") };
        let requests = |lines: &[String]| -> Vec<String> {
            lines.iter().map(|line| format!("{} {}", field(line, 1), field(line, 7))).collect()
        };
        assert_eq!(requests(of_logs), ["logs REST.PUT.LOGGING_STATUS"]);
        let of_photos_expected = [
            "photos REST.PUT.LOGGING_STATUS",
            "photos REST.GET.LOGGING_STATUS",
            "photos REST.PUT.OBJECT",
            "photos REST.GET.OBJECT",
            "photos REST.POST.MULTI_OBJECT_DELETE",
            "photos BATCH.DELETE.OBJECT",
            "photos BATCH.DELETE.OBJECT",
        ];
        assert_eq!(requests(of_photos), of_photos_expected);
        assert!(of_photos[3].contains("\"GET /photos/a HTTP/1.1\" 403 InvalidAccessKeyId"), "{of_photos:?}");
        assert!(of_photos[5].contains(" b%20c \"-\" 204 - - "), "{of_photos:?}");
        assert!(of_photos[6].contains(" d \"-\" 404 NoSuchVersion - "), "{of_photos:?}");
        // Writing a log object does not produce new log lines.
        fixture.env.sleep(3 * EVERY).await;
        assert_eq!(logs(&fixture).await.len(), 2);

        // A server that drains writes its buffered log lines, even if a client does not finish its request.
        let mut root = fixture.client().await;
        root.delete("/photos/a").await.expect(204);
        root.put("/photos?logging", "<BucketLoggingStatus/>").await.expect(200);
        root.put("/logs/a", "").await.expect(200);
        let upload = Request::new("PUT", "/photos/a").header("content-length", "4");
        let head = root.sign(&upload.payload("UNSIGNED-PAYLOAD")).head;
        root.write(head).await;
        fixture.env.sleep(Duration::from_millis(100)).await;
        assert!(!fixture.server.drain(Duration::from_secs(1)).await);
        let written = logs(&fixture).await;
        assert_eq!(written.len(), 3, "the log of photos was switched off");
        assert!(written.iter().any(|lines| requests(lines) == ["logs REST.PUT.OBJECT"]), "{written:?}");
    });
}

#[test]
fn a_bucket_named_like_a_path_of_s3_control_does_not_log_the_requests_of_others() {
    let limits = Limits { access_log_every: EVERY, ..Limits::default() };
    with_options(0, Options { limits, ..Options::default() }, |fixture| async move {
        let (_, mut tenant) = account(&fixture, "tenant").await;
        for bucket in ["/v20180820", "/logs"] {
            tenant.put(bucket, "").await.expect(200);
        }
        tenant.put("/v20180820?logging", to_bucket("logs")).await.expect(200);
        let mut root = fixture.client().await;
        root.put("/bucket", "").await.expect(200);
        root.send(tags_of_bucket("GET", "")).await.expect(200);

        fixture.env.sleep(EVERY + Duration::from_secs(5)).await;
        let lines = logs(&fixture).await.concat();
        let operations: Vec<&str> = lines.iter().map(|line| field(line, 7)).collect();
        assert_eq!(operations, ["REST.PUT.LOGGING_STATUS"], "{lines:?}");
    });
}

#[test]
fn the_keys_of_a_denied_deletion_do_not_push_out_the_lines_of_others() {
    let limits = Limits { access_log_every: EVERY, ..Limits::default() };
    with_options(0, Options { limits, ..Options::default() }, |fixture| async move {
        let (_, mut stranger) = account(&fixture, "stranger").await;
        let mut root = fixture.client().await;
        for bucket in ["/photos", "/logs"] {
            root.put(bucket, "").await.expect(200);
        }
        root.put("/photos?logging", to_bucket("logs")).await.expect(200);
        let deletion = |key: &str| {
            let keys = format!("<Object><Key>{key}</Key></Object>").repeat(1000);
            let request = Request::new("POST", "/photos?delete").body(format!("<Delete>{keys}</Delete>"));
            request.header("user-agent", &"a".repeat(7000))
        };
        let count = async |text: &str| {
            fixture.env.sleep(EVERY + Duration::from_secs(5)).await;
            logs(&fixture).await.concat().iter().filter(|line| line.contains(text)).count()
        };
        stranger.send(deletion("short")).await.expect(200);
        assert_eq!(count(" BATCH.DELETE.OBJECT short ").await, 1000);
        assert_eq!(fixture.metric("s3_log_lines_dropped_total"), 0);

        // Repeats the denied deletion with keys of the maximum length. All requests are sent before the log
        // is next written.
        stranger.stream = fixture.connect().await;
        let mut root = fixture.client().await;
        for _ in 0..2 {
            stranger.send(deletion(&"%".repeat(1024))).await.expect(200);
        }
        for _ in 0..20 {
            root.send(Request::new("GET", "/photos/missing").header("user-agent", &"a".repeat(1000)))
                .await
                .expect(404);
        }
        assert_eq!(count(" REST.GET.OBJECT missing ").await, 20);
        assert_ne!(fixture.metric("s3_log_lines_dropped_total"), 0);
    });
}
