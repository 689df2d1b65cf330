//! Fair shares of a core, and the limits of users, accounts and buckets.

use crate::access::{identities, user};
use crate::client::{Client, Reply, Request};
use crate::fixture::{Fixture, metrics_request, with_options};
use buckets_s3_core::server::{Limits, Options};
use futures::future::{join, join_all};
use serde_json::{Value, json};
use std::time::Duration;

/// Runs `test` with an object `/bucket/key`.
fn with_object<F: Future<Output = ()>>(limits: Limits, test: impl Fn(Fixture, Client) -> F) {
    let test = &test;
    // The tests keep slots busy with uploads whose bodies do not arrive.
    let limits = Limits { slow_transfers_max: 0, ..limits };
    with_options(0, Options { limits, ..Options::default() }, |fixture| async move {
        let mut root = fixture.client().await;
        root.put("/bucket", "").await.expect(200);
        root.put("/bucket/key", "content").await.expect(200);
        test(fixture, root).await;
    });
}

/// The head of a PUT whose body of 4 bytes is still to come.
pub fn unfinished_put(client: &Client, target: &str) -> Vec<u8> {
    let request = Request::new("PUT", target).header("content-length", "4").payload("UNSIGNED-PAYLOAD");
    client.sign(&request).head
}

pub async fn limit(fixture: &Fixture, of: Value, limits: Value) {
    let request = json!({ "limit": { "of": of, "limits": limits } });
    assert_eq!(identities(fixture, request).await, limits);
}

async fn metric(root: &mut Client, name: &str) -> u64 {
    root.write(metrics_request()).await;
    let metrics = root.reply("GET").await.text();
    let line = metrics.lines().find_map(|line| line.strip_prefix(name)).expect(name);
    line.trim().parse().unwrap()
}

#[test]
fn a_quiet_user_gets_places_while_another_takes_all_it_can() {
    let limits = Limits { in_flight_max: 64, ..Limits::default() };
    with_object(limits, |fixture, mut root| async move {
        let greedy = user(&fixture, "greedy", &["readwrite"]).await;
        let mut quiet = user(&fixture, "quiet", &["readwrite"]).await;
        let mut connections = Vec::new();
        for _ in 0..256 {
            let mut connection = fixture.client().await;
            connection.write(unfinished_put(&greedy, "/bucket/greedy")).await;
            connections.push(connection);
        }
        fixture.env.sleep(Duration::from_millis(100)).await;
        for _ in 0..10 {
            quiet.get("/bucket/key").await.expect(200);
            quiet.put("/bucket/quiet", "x").await.expect(200);
        }
        let refused = metric(&mut root, "s3_requests_refused_total{reason=\"fair_share\"}").await;
        assert_eq!(refused, 256 - 52, "four fifths of the places are for one user");
        assert_eq!(metric(&mut root, "s3_requests_refused_total{reason=\"core_full\"}").await, 0);
    });
}

#[test]
fn unread_archives_and_unfinished_documents_leave_room_for_those_of_others() {
    const ARCHIVE: &str = "/bucket?archive=tar";
    let deletion =
        format!("<Delete><Object><Key>none</Key></Object></Delete><!--{}-->", " ".repeat(100 << 10));
    let deletion = &deletion;
    let limits = Limits { document_bytes_max: 1 << 20, ..Limits::default() };
    with_object(limits, |fixture, mut root| async move {
        root.put("/bucket/long", vec![0; 2 << 20]).await.expect(200);
        let mut greedy = user(&fixture, "greedy", &["readwrite"]).await;
        let mut connections = Vec::new();
        let delete = Request::new("POST", "/bucket?delete").body(&**deletion);
        for (request, sent) in [(Request::new("GET", ARCHIVE), 0), (delete, 80 << 10)] {
            let head = greedy.sign(&request).head;
            for _ in 0..20 {
                let mut connection = fixture.client().await;
                connection.write([&head, &deletion.as_bytes()[..sent]].concat()).await;
                connections.push(connection);
            }
        }
        fixture.env.sleep(Duration::from_secs(1)).await;
        greedy.get(ARCHIVE).await.expect_error(503, "SlowDown");
        root.get(ARCHIVE).await.expect(200);
        root.post("/bucket?delete", &**deletion).await.expect(200);
    });
}

#[test]
fn a_busy_user_is_slowed_down_while_the_requests_of_a_quiet_one_fail() {
    const DELAYED: &str = "s3_requests_delayed_total";
    with_object(Limits { document_bytes_max: 0, ..Limits::default() }, |fixture, mut root| async move {
        let env = &fixture.env;
        let mut busy = user(&fixture, "busy", &["readwrite"]).await;
        let mut uploads = Vec::new();
        for _ in 0..8 {
            let mut connection = fixture.client().await;
            connection.write(unfinished_put(&busy, "/bucket/busy")).await;
            uploads.push(connection);
        }
        // Returns whether any request of the busy user was delayed during `millis` milliseconds. Root acts as
        // the quiet user.
        let mut is_delayed = async |millis: u64, is_overloaded: bool| {
            let before = metric(&mut root, DELAYED).await;
            let end = env.now().after(Duration::from_millis(millis));
            let reads = async {
                while env.now() < end {
                    busy.get("/bucket/key").await.expect(200);
                    env.sleep(Duration::from_millis(1)).await;
                }
            };
            let quiet = async {
                while env.now() < end {
                    let mut client = fixture.client().await;
                    if is_overloaded {
                        // The memory limit for documents is 0, so this long document is refused.
                        client
                            .post("/bucket?delete", vec![b' '; 80 << 10])
                            .await
                            .expect_error(503, "SlowDown");
                    } else {
                        client.get("/bucket/key").await.expect(200);
                    }
                    env.sleep(Duration::from_millis(if is_overloaded { 5 } else { 50 })).await;
                }
            };
            join(reads, quiet).await;
            metric(&mut root, DELAYED).await > before
        };
        assert!(!is_delayed(400, false).await);
        assert!(is_delayed(500, true).await);
        // Once the overload stops, the busy user's limit grows again.
        is_delayed(1500, false).await;
        assert!(!is_delayed(200, false).await);
    });
}

#[test]
fn listings_that_are_not_read_leave_memory_for_those_of_others() {
    const LISTING: &str = "/bucket?list-type=2";
    let limits = Limits { response_bytes_max: 16 << 20, ..Limits::default() };
    with_object(limits, |fixture, mut root| async move {
        // Each `"` in a key takes six bytes in XML, which makes the listing larger than the socket buffer.
        for number in 10..90 {
            root.put(&format!("/bucket/{number}{}", "%22".repeat(1000)), "").await.expect(200);
        }
        let mut greedy = user(&fixture, "greedy", &["readwrite"]).await;
        let mut quiet = user(&fixture, "quiet", &["readwrite"]).await;
        let mut unread = Vec::new();
        for _ in 0..40 {
            let mut connection = fixture.client().await;
            connection.write(greedy.sign(&Request::new("GET", LISTING)).head).await;
            unread.push(connection);
        }
        fixture.env.sleep(Duration::from_secs(1)).await;
        greedy.get(LISTING).await.expect_error(503, "SlowDown");
        greedy.get("/bucket/key").await.expect(200);
        assert_eq!(quiet.get(LISTING).await.expect(200).elements("Key").len(), 81);
        assert!(metric(&mut root, "s3_requests_refused_total{reason=\"response_memory\"}").await > 1);
        drop(unread);
        fixture.env.sleep(Duration::from_secs(1)).await;
        greedy.get(LISTING).await.expect(200);
    });
}

#[test]
fn objects_of_many_parts_that_are_not_read_leave_memory_for_others() {
    // Larger than the socket buffer, so that an unread response stays in progress.
    const FIRST_BYTES: usize = 1 << 20;
    const APPENDS: usize = 520;
    let limits = Limits { response_bytes_max: 1 << 20, ..Limits::default() };
    with_object(limits, |fixture, mut root| async move {
        root.put("/bucket/log", vec![7; FIRST_BYTES]).await.expect(200);
        for number in 0..APPENDS {
            let offset = (FIRST_BYTES + number).to_string();
            let append = Request::new("PUT", "/bucket/log").header("x-amz-write-offset-bytes", &offset);
            root.send(append.body("x")).await.expect(200);
        }
        let request = Request::new("GET", "/bucket/log");
        let mut unread = Vec::new();
        for _ in 0..16 {
            let mut connection = fixture.client().await;
            connection.write(root.sign(&request).head).await;
            unread.push(connection);
        }
        fixture.env.sleep(Duration::from_secs(1)).await;
        root.send(request.clone()).await.expect_error(503, "SlowDown");
        root.get("/bucket/key").await.expect(200);
        drop(unread);
        fixture.env.sleep(Duration::from_secs(1)).await;
        assert_eq!(root.send(request).await.expect(200).body.len(), FIRST_BYTES + APPENDS);
    });
}

#[test]
fn ranges_that_are_not_read_cannot_use_up_the_memory() {
    // The memory of one core for bodies, in the simulator.
    const BODY_BYTES: usize = 64 << 20;
    // The size of one block. Together with the response head, a block exceeds the socket buffer.
    const BLOCK_BYTES: usize = 256 << 10;
    with_object(Limits::default(), |fixture, mut root| async move {
        root.put("/bucket/large", vec![7; 4 * BLOCK_BYTES]).await.expect(200);
        let range = format!("bytes=0-{}", BLOCK_BYTES - 1);
        let request = Request::new("GET", "/bucket/large").header("range", &range);
        let mut unread = Vec::new();
        for _ in 0..BODY_BYTES / BLOCK_BYTES {
            let mut connection = fixture.client().await;
            connection.write(root.sign(&request).head).await;
            unread.push(connection);
        }
        fixture.env.sleep(Duration::from_secs(1)).await;
        assert_eq!(root.send(request).await.expect(206).body.len(), BLOCK_BYTES);
        assert_eq!(fixture.metric("s3_slow_downloads_total"), unread.len() as u64);
    });
}

#[test]
fn requests_per_second_are_limited_for_one_user_and_not_for_others() {
    const SECONDS: u64 = 20;
    with_object(Limits::default(), |fixture, _| async move {
        let mut alice = user(&fixture, "alice", &["readonly"]).await;
        let mut bob = user(&fixture, "bob", &["readonly"]).await;
        limit(&fixture, json!({ "user": "alice" }), json!({ "requestsPerSecond": 50 })).await;
        // The account's limit is enough for both users, but only if refused requests do not count towards it.
        limit(&fixture, json!({ "account": "default" }), json!({ "requestsPerSecond": 300 })).await;
        let env = &fixture.env;
        let end = env.now().after(Duration::from_secs(SECONDS));
        let limited = async {
            let mut served = 0;
            while env.now() < end {
                let reply = alice.get("/bucket/key").await;
                if reply.status == 200 {
                    served += 1;
                    continue;
                }
                let refused = reply.expect_error(503, "SlowDown");
                assert_eq!(refused.header("retry-after"), Some("1"));
                assert!(refused.text().contains("The user may send 50 requests per second."));
                env.sleep(Duration::from_millis(5)).await;
            }
            served
        };
        let other = async {
            while env.now() < end {
                bob.get("/bucket/key").await.expect(200);
                env.sleep(Duration::from_millis(5)).await;
            }
        };
        let (served, ()) = join(limited, other).await;
        let expected = 50 * SECONDS;
        assert!((expected * 9 / 10..=expected * 11 / 10).contains(&served), "{served}");
    });
}

#[test]
fn clients_that_ignore_slow_down_cannot_keep_a_core_busy() {
    const SECONDS: u64 = 5;
    const CONNECTIONS: u64 = 32;
    const RATE: u64 = 50;
    for of in [json!({ "user": "alice" }), json!({ "bucket": "bucket" })] {
        let of = &of;
        // There are fewer request slots than connections, so a delayed refusal must not occupy a slot.
        with_object(Limits { in_flight_max: 24, ..Limits::default() }, |fixture, mut root| async move {
            let alice = user(&fixture, "alice", &["readonly"]).await;
            limit(&fixture, of.clone(), json!({ "requestsPerSecond": RATE })).await;
            let env = &fixture.env;
            let end = env.now().after(Duration::from_secs(SECONDS));
            let greedy = async |number: u64| {
                env.sleep(Duration::from_millis(10 * number)).await;
                let mut connection = fixture.client().await;
                let mut served = 0;
                while env.now() < end {
                    let began = env.now();
                    connection.write(alice.sign(&Request::new("GET", "/bucket/key")).head).await;
                    served += u64::from(connection.reply("GET").await.status == 200);
                    assert!(env.now().since(began) < Duration::from_millis(1100));
                }
                served
            };
            let served: u64 = join_all((0..CONNECTIONS).map(greedy)).await.into_iter().sum();
            assert!((RATE * SECONDS..=RATE * (SECONDS + 1)).contains(&served), "{served}");
            // At most 100 refusals per second are sent without delay. Beyond that, each connection gets at
            // most two per second.
            let refused = metric(&mut root, "s3_requests_refused_total{reason=\"request_rate\"}").await;
            assert!(refused <= (SECONDS + 1) * (100 + 2 * CONNECTIONS), "{refused}");
            assert_eq!(metric(&mut root, "s3_requests_refused_total{reason=\"fair_share\"}").await, 0);
        });
    }
}

#[test]
fn concurrent_requests_of_accounts_and_buckets_are_limited() {
    with_object(Limits::default(), |fixture, mut root| async move {
        let mut alice = user(&fixture, "alice", &["readwrite"]).await;
        root.put("/other", "").await.expect(200);
        for of in [json!({ "account": "default" }), json!({ "bucket": "bucket" })] {
            limit(&fixture, of.clone(), json!({ "concurrentRequests": 1 })).await;
            let mut first = fixture.client().await;
            first.write(unfinished_put(&alice, "/bucket/key")).await;
            fixture.env.sleep(Duration::from_millis(100)).await;
            // The connection stays open, so that a client can retry without reconnecting.
            alice.put("/bucket/key", "x").await.expect_error(503, "SlowDown");
            // An account's limit does not apply to the root user of the default account. A bucket's limit
            // does not apply to other buckets.
            let of_bucket = of["bucket"].is_string();
            let reply = root.get("/bucket/key").await;
            assert_eq!(reply.status, if of_bucket { 503 } else { 200 });
            let reply = alice.get("/other").await;
            assert_eq!(reply.status, if of_bucket { 200 } else { 503 });
            first.write("body").await;
            first.reply("PUT").await.expect(200);
            alice.get("/bucket/key").await.expect(200);
            limit(&fixture, of, json!({})).await;
        }
        assert_eq!(metric(&mut root, "s3_requests_refused_total{reason=\"concurrency\"}").await, 4);
        let of_account = json!({ "limit": { "of": { "account": "default" }, "limits": {} } }).to_string();
        alice.post("/buckets/admin/v1/identities", of_account).await.expect(403);
    });
}

#[test]
fn unsigned_forms_do_not_use_up_the_limits_of_a_private_bucket() {
    with_object(Limits::default(), |fixture, mut root| async move {
        limit(&fixture, json!({ "bucket": "bucket" }), json!({ "concurrentRequests": 1 })).await;
        let head = "POST /bucket HTTP/1.1\r\nHost: h\r\nContent-Length: 1000\r\n\
                    Content-Type: multipart/form-data; boundary=b\r\n\r\n";
        let mut first = fixture.client().await;
        let mut second = fixture.client().await;
        first.write(head).await;
        fixture.env.sleep(Duration::from_millis(100)).await;
        root.get("/bucket/key").await.expect(200);
        second.write(head).await;
        second.reply("POST").await.expect_error(503, "SlowDown");
    });
}

#[test]
fn bytes_per_second_slow_bodies_down_in_both_directions() {
    const BYTES: usize = 20 << 20;
    with_object(Limits::default(), |fixture, mut root| async move {
        let mut alice = user(&fixture, "alice", &["readwrite"]).await;
        limit(&fixture, json!({ "user": "alice" }), json!({ "bytesPerSecond": 1 << 20 })).await;
        let body = vec![7; BYTES];
        let seconds = |since| fixture.env.now().since(since).as_secs_f64();
        let is_limited = |seconds: f64| (18.0..=22.0).contains(&seconds);

        let started = fixture.env.now();
        alice.put("/bucket/large", body.clone()).await.expect(200);
        let took = seconds(started);
        assert!(is_limited(took), "an upload took {took} s");

        let started = fixture.env.now();
        let download = async {
            let reply: Reply = alice.get("/bucket/large").await.expect(200);
            assert!(reply.body == body);
            seconds(started)
        };
        let other = async {
            root.get("/bucket/large").await.expect(200);
            seconds(started)
        };
        let (took, other_took) = join(download, other).await;
        assert!(is_limited(took), "a download took {took} s");
        assert!(other_took < 2.0, "the download of another user took {other_took} s");
    });
}
