//! Connections: pipelining, timeouts, limits, malformed requests, draining.

use crate::client::Request;
use crate::fixture::{small_limits, with_bucket, with_options, with_server};
use buckets_s3_core::server::{MetricsAccess, MinioOptions, Options};
use std::io::ErrorKind;
use std::time::Duration;

const GET_HEALTH: &str = "GET /health HTTP/1.1\r\nHost: h\r\n\r\n";

#[test]
fn pipelined_requests_are_answered_in_order() {
    with_bucket(|_, mut client| async move {
        let mut wire = Vec::new();
        for number in 0..20 {
            let put = Request::new("PUT", &format!("/bucket/{number}")).body(vec![b'x'; number]);
            wire.extend(client.sign(&put).head);
            wire.extend(put.body);
            wire.extend(client.sign(&Request::new("GET", &format!("/bucket/{number}"))).head);
        }
        client.write(&wire).await;
        for number in 0..20 {
            client.reply("PUT").await.expect(200);
            assert_eq!(client.reply("GET").await.expect(200).body, vec![b'x'; number]);
        }
    });
}

#[test]
fn a_client_that_closes_its_side_still_gets_its_responses() {
    with_server(|fixture| async move {
        let mut client = fixture.client().await;
        client.write(GET_HEALTH.repeat(3)).await;
        client.stream.shutdown_write().await.unwrap();
        for _ in 0..3 {
            assert_eq!(client.reply("GET").await.expect(200).text(), "ok\n");
        }
        assert!(client.is_closed().await);
    });
}

#[test]
fn the_connection_header_decides_whether_the_connection_ends() {
    with_server(|fixture| async move {
        for (request, stays) in [
            ("GET /health HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n", false),
            ("GET /health HTTP/1.0\r\n\r\n", false),
            ("GET /health HTTP/1.0\r\nConnection: keep-alive\r\n\r\n", true),
            ("GET /health HTTP/1.1\r\nHost: h\r\n\r\n", true),
        ] {
            let mut client = fixture.client().await;
            client.write(request).await;
            let reply = client.reply("GET").await.expect(200);
            assert_eq!(reply.header("connection") == Some("close"), !stays, "{request}");
            if stays {
                client.write(GET_HEALTH).await;
                client.reply("GET").await.expect(200);
            } else {
                assert!(client.is_closed().await);
            }
        }
    });
}

#[test]
fn malformed_requests_get_an_error_and_end_the_connection() {
    with_server(|fixture| async move {
        for (request, status, code) in [
            ("GARBAGE\r\n\r\n", 400, "BadRequest"),
            ("\u{16}\u{3}\u{1}\u{2}binary", 400, "BadRequest"),
            ("GET / HTTP/1.1\r\n\r\n", 400, "BadRequest"),
            ("GET / HTTP/1.1\nHost: h\n\n", 400, "BadRequest"),
            ("GET / HTTP/1.1\r\nHost: a\r\nHost: b\r\n\r\n", 400, "BadRequest"),
            ("GET / HTTP/3.0\r\nHost: h\r\n\r\n", 505, "HttpVersionNotSupported"),
            (
                "PUT /b/k HTTP/1.1\r\nHost: h\r\nContent-Length: 5\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\nGET /health HTTP/1.1\r\nHost: h\r\n\r\n",
                400,
                "BadRequest",
            ),
            (
                "PUT /b/k HTTP/1.1\r\nHost: h\r\nContent-Length: 5\r\nContent-Length: 50\r\n\r\nhello",
                400,
                "BadRequest",
            ),
            ("PUT /b/k HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: gzip\r\n\r\n", 501, "NotImplemented"),
        ] {
            let mut client = fixture.client().await;
            client.write(request).await;
            let reply = client.reply("GET").await.expect_error(status, code);
            assert_eq!(reply.header("connection"), Some("close"));
            assert!(client.is_closed().await, "{request:?}");
        }
        // Other connections are not affected.
        let mut client = fixture.client().await;
        client.write(GET_HEALTH).await;
        client.reply("GET").await.expect(200);
    });
}

#[test]
fn a_head_over_its_limit_is_refused() {
    with_server(|fixture| async move {
        let mut client = fixture.client().await;
        client.write("GET / HTTP/1.1\r\nHost: h\r\n").await;
        for _ in 0..40 {
            if client
                .stream
                .write_all(format!("X-Filler: {}\r\n", "x".repeat(1000)).as_bytes())
                .await
                .is_err()
            {
                break;
            }
        }
        client.reply("GET").await.expect_error(400, "RequestHeaderSectionTooLarge");
        assert!(client.is_closed().await);
    });
}

#[test]
fn targets_that_cannot_be_decoded_are_refused_and_the_connection_stays() {
    with_server(|fixture| async move {
        let mut client = fixture.client().await;
        for target in ["/b/%zz", "/b/%ff", "b/k", "/b?x=%"] {
            client.write(format!("GET {target} HTTP/1.1\r\nHost: h\r\n\r\n")).await;
            let reply = client.reply("GET").await.expect_error(400, "InvalidURI");
            assert_eq!(reply.element("URI").as_deref(), Some(target));
        }
    });
}

#[test]
fn an_error_does_not_repeat_a_long_request() {
    with_server(|fixture| async move {
        let mut client = fixture.client().await;
        // Each `&` takes five bytes when it is escaped in XML.
        client.write(format!("GET /b/{}%zz HTTP/1.1\r\nHost: h\r\n\r\n", "&".repeat(30_000))).await;
        let reply = client.reply("GET").await.expect_error(400, "InvalidURI");
        assert!(reply.body.len() < 1000, "{}", reply.body.len());
    });
}

#[test]
fn a_slow_head_times_out() {
    let options = Options { limits: small_limits(), ..Options::default() };
    with_options(0, options, |fixture| async move {
        let mut client = fixture.client().await;
        let begun = fixture.env.now();
        // The timeout is for the whole head, not for each byte.
        for byte in GET_HEALTH.bytes().take(5) {
            client.write([byte]).await;
            fixture.env.sleep(Duration::from_secs(1)).await;
        }
        client.reply("GET").await.expect_error(400, "RequestTimeout");
        assert!(fixture.env.now().since(begun) < Duration::from_secs(6));
        fixture.env.sleep(Duration::from_secs(2)).await;
        assert!(client.is_closed().await);
        assert_eq!(fixture.server.connections(), 0);
    });
}

#[test]
fn an_idle_connection_is_closed_without_a_response() {
    let options = Options { limits: small_limits(), ..Options::default() };
    with_options(0, options, |fixture| async move {
        let mut client = fixture.client().await;
        client.write(GET_HEALTH).await;
        client.reply("GET").await.expect(200);
        let begun = fixture.env.now();
        assert!(client.is_closed().await);
        let idle = fixture.env.now().since(begun);
        assert!(idle >= Duration::from_secs(19) && idle < Duration::from_secs(21), "{idle:?}");
    });
}

#[test]
fn a_slow_body_times_out() {
    let options = Options { limits: small_limits(), ..Options::default() };
    with_options(0, options, |fixture| async move {
        let mut client = fixture.client().await;
        client.put("/bucket", "").await.expect(200);
        // The client stops sending.
        let request = Request::new("PUT", "/bucket/key")
            .header("content-length", "1000000")
            .payload("UNSIGNED-PAYLOAD");
        let head = client.sign(&request).head;
        client.write(head).await;
        client.write("some").await;
        client.reply("PUT").await.expect_error(400, "RequestTimeout");
        assert!(client.is_closed().await);
        // The client sends too slowly.
        let mut client = fixture.client().await;
        let head = client.sign(&request).head;
        client.write(head).await;
        let begun = fixture.env.now();
        while fixture.env.now().since(begun) < Duration::from_millis(30_500) {
            client.write("x").await;
            fixture.env.sleep(Duration::from_millis(700)).await;
        }
        client.reply("PUT").await.expect_error(400, "RequestTimeout");
        assert!(fixture.stored("bucket", "key").await.is_none());
    });
}

#[test]
fn a_client_that_does_not_read_times_out() {
    let options = Options { limits: small_limits(), ..Options::default() };
    with_options(0, options, |fixture| async move {
        let mut client = fixture.client().await;
        client.put("/bucket", "").await.expect(200);
        client.put("/bucket/large", vec![7; 20 << 20]).await.expect(200);
        // A client that reads a response may pause for longer than a client that sends a body.
        client.put("/bucket/key", vec![7; 1 << 20]).await.expect(200);
        let mut pausing = fixture.client().await;
        let head = pausing.sign(&Request::new("GET", "/bucket/key")).head;
        pausing.write(head).await;
        fixture.env.sleep(Duration::from_secs(15)).await;
        assert_eq!(pausing.reply("GET").await.expect(200).body.len(), 1 << 20);
        let mut blocked = fixture.client().await;
        let head = blocked.sign(&Request::new("GET", "/bucket/large")).head;
        blocked.write(head).await;
        fixture.env.sleep(Duration::from_secs(60)).await;
        assert_eq!(fixture.server.connections(), 0);
        assert_eq!(blocked.try_reply("GET").await, None);
    });
}

#[test]
fn the_longest_idle_connection_is_closed_for_a_new_one() {
    let options = Options { limits: small_limits(), ..Options::default() };
    with_options(0, options, |fixture| async move {
        let mut user = fixture.client().await;
        let mut anonymous = Vec::new();
        for head in ["", "GET / HTTP/1.1\r\n", GET_HEALTH] {
            fixture.env.sleep(Duration::from_millis(100)).await;
            let mut client = fixture.client().await;
            client.write(head).await;
            anonymous.push(client);
        }
        anonymous[2].reply("GET").await.expect(200);
        user.get("/").await.expect(200);
        fixture.env.sleep(Duration::from_millis(100)).await;
        anonymous[2].write("GET / HTTP/1.1\r\nHost: h\r\n\r\n").await;
        anonymous[2].reply("GET").await.expect_error(403, "AccessDenied");
        // Clients without credentials lose their connections before the user does, whatever they send.
        let mut others = Vec::new();
        for client in &mut anonymous {
            let mut other = fixture.client().await;
            other.get("/").await.expect(200);
            others.push(other);
            while client.try_reply("GET").await.is_some() {}
        }
        user.get("/").await.expect(200);
    });
}

#[test]
fn connections_over_the_limit_get_slow_down_while_all_others_are_busy() {
    let mut limits = small_limits();
    limits.in_flight_max = limits.connections_max;
    let options = Options { limits, ..Options::default() };
    with_options(0, options, |fixture| async move {
        fixture.client().await.put("/bucket", "").await.expect(200);
        fixture.env.sleep(Duration::from_secs(1)).await;
        let request =
            Request::new("PUT", "/bucket/key").header("content-length", "4").payload("UNSIGNED-PAYLOAD");
        let mut busy = Vec::new();
        for _ in 0..4 {
            let mut client = fixture.client().await;
            let head = client.sign(&request).head;
            client.write(head).await;
            busy.push(client);
        }
        fixture.env.sleep(Duration::from_millis(100)).await;
        let mut fifth = fixture.client().await;
        fifth.write(GET_HEALTH).await;
        let reply = fifth.reply("GET").await.expect_error(503, "SlowDown");
        assert_eq!(reply.header("retry-after"), Some("1"));
        assert!(fifth.is_closed().await);
        for client in &mut busy {
            client.write("body").await;
            client.reply("PUT").await.expect(200);
        }
        fixture.client().await.get("/").await.expect(200);
    });
}

#[test]
fn requests_over_the_limit_get_slow_down() {
    let options = Options { limits: small_limits(), ..Options::default() };
    with_options(0, options, |fixture| async move {
        let mut waiting = Vec::new();
        fixture.client().await.put("/bucket", "").await.expect(200);
        let request =
            Request::new("PUT", "/bucket/key").header("content-length", "4").payload("UNSIGNED-PAYLOAD");
        for _ in 0..2 {
            let mut client = fixture.client().await;
            let head = client.sign(&request).head;
            client.write(head).await;
            waiting.push(client);
        }
        fixture.env.sleep(Duration::from_millis(100)).await;
        let mut third = fixture.client().await;
        third.get("/").await.expect_error(503, "SlowDown");
        for client in &mut waiting {
            client.write("body").await;
            client.reply("PUT").await.expect(200);
        }
        third.get("/").await.expect(200);
    });
}

#[test]
fn clients_without_credentials_do_not_use_up_the_limit_of_requests() {
    let minio = MinioOptions { metrics: MetricsAccess::Public, ..MinioOptions::default() };
    let options = Options { minio, limits: small_limits(), ..Options::default() };
    // Each kind of request is sent on three connections, which exceeds the limit of two requests in progress.
    for request in [
        // The body of a refused request is never sent.
        "PUT /bucket/key HTTP/1.1\r\nHost: h\r\nContent-Length: 200000\r\n\r\n".to_owned(),
        // The responses are not read.
        "GET /metrics HTTP/1.1\r\nHost: h\r\n\r\n".repeat(1000),
    ] {
        with_options(0, options.clone(), async |fixture| {
            let mut anonymous = Vec::new();
            for _ in 0..3 {
                let mut client = fixture.client().await;
                client.write(&request).await;
                anonymous.push(client);
            }
            fixture.env.sleep(Duration::from_millis(100)).await;
            fixture.client().await.get("/").await.expect(200);
        });
    }
}

#[test]
fn the_body_of_an_unsigned_request_is_not_read() {
    with_bucket(|_, mut client| async move {
        client.write("PUT /bucket/key HTTP/1.1\r\nHost: h\r\nContent-Length: 10\r\n\r\n").await;
        let reply = client.reply("PUT").await.expect_error(403, "AccessDenied");
        assert_eq!(reply.header("connection"), Some("close"));
        assert!(client.is_closed().await);
    });
}

#[test]
fn a_request_whose_body_is_skipped_does_not_count_as_in_progress() {
    let options = Options { limits: small_limits(), ..Options::default() };
    with_options(0, options, |fixture| async move {
        let refused =
            Request::new("PUT", "/missing/key").header("content-length", "4").payload("UNSIGNED-PAYLOAD");
        let mut unfinished = Vec::new();
        for _ in 0..2 {
            let mut client = fixture.client().await;
            let head = client.sign(&refused).head;
            client.write(head).await;
            client.reply("PUT").await.expect_error(404, "NoSuchBucket");
            unfinished.push(client);
        }
        fixture.client().await.get("/").await.expect(200);
        for client in &mut unfinished {
            client.write("body").await;
            client.get("/").await.expect(200);
        }
    });
}

#[test]
fn a_small_unread_body_is_skipped() {
    with_server(|fixture| async move {
        let mut client = fixture.client().await;
        client.put("/missing/key", vec![1; 100_000]).await.expect_error(404, "NoSuchBucket");
        // The connection can still be used.
        client.get("/").await.expect(200);
        // After a large unread body the server closes the connection, but the client still gets the response.
        let request = Request::new("PUT", "/missing/key").body(vec![1; 1 << 20]);
        let reply = client.send(request).await.expect_error(404, "NoSuchBucket");
        assert_eq!(reply.header("connection"), Some("close"));
        assert!(client.is_closed().await);
    });
}

#[test]
fn a_drain_lets_requests_end_and_accepts_no_new_ones() {
    with_bucket(|fixture, mut idle| async move {
        let mut busy = fixture.client().await;
        let request =
            Request::new("PUT", "/bucket/key").header("content-length", "4").payload("UNSIGNED-PAYLOAD");
        let head = busy.sign(&request).head;
        busy.write(head).await;
        fixture.env.sleep(Duration::from_millis(100)).await;

        let server = fixture.server.clone();
        let drained = async {
            assert!(!server.drain(Duration::from_secs(1)).await, "one request is still there");
            assert!(server.drain(Duration::from_secs(10)).await);
        };
        let clients = async {
            assert!(idle.is_closed().await);
            fixture.env.sleep(Duration::from_secs(2)).await;
            busy.write("body").await;
            let reply = busy.reply("PUT").await.expect(200);
            assert_eq!(reply.header("connection"), Some("close"));
            assert!(busy.is_closed().await);
        };
        futures::future::join(drained, clients).await;
        assert_eq!(fixture.try_connect().await.err(), Some(ErrorKind::ConnectionRefused));
    });
}

#[test]
fn while_the_server_drains_a_client_is_served_or_refused() {
    with_server(|fixture| async move {
        let server = fixture.server.clone();
        let drained = async {
            fixture.env.sleep(Duration::from_millis(5)).await;
            assert!(server.drain(Duration::from_secs(10)).await);
        };
        let new_connections = async {
            let mut served = 0;
            while let Ok(stream) = fixture.try_connect().await {
                let mut client = fixture.client_on(stream);
                client.write(GET_HEALTH).await;
                client.reply("GET").await.expect(200);
                served += 1;
            }
            assert!(served > 0);
        };
        // A connection that is never idle for long gets a last response with `Connection: close`.
        let one_connection = async {
            let mut client = fixture.client().await;
            loop {
                client.write(GET_HEALTH).await;
                let reply = client.reply("GET").await.expect(200);
                if reply.header("connection") == Some("close") {
                    break;
                }
                fixture.env.sleep(Duration::from_millis(100)).await;
            }
        };
        futures::future::join3(drained, new_connections, one_connection).await;
    });
}

#[test]
fn random_bytes_never_stop_the_server() {
    use proptest::prelude::{any, prop};
    use proptest::strategy::{Strategy, ValueTree};
    use proptest::test_runner::TestRunner;
    let mut runner = TestRunner::deterministic();
    let pieces = prop::collection::vec(
        proptest::prop_oneof![
            any::<Vec<u8>>(),
            proptest::strategy::Just(b"GET / HTTP/1.1\r\nHost: h\r\n".to_vec()),
            proptest::strategy::Just(b"Transfer-Encoding: chunked\r\n\r\n".to_vec()),
            proptest::strategy::Just(
                b"Authorization: AWS4-HMAC-SHA256 Credential=a/b/c/d/e,SignedHeaders=,Signature=\r\n"
                    .to_vec()
            ),
            proptest::strategy::Just(b"\r\n\r\n".to_vec()),
        ],
        0..8,
    );
    let inputs: Vec<Vec<Vec<u8>>> =
        (0..40).map(|_| pieces.new_tree(&mut runner).unwrap().current()).collect();
    with_options(1, Options::default(), async |fixture| {
        for input in &inputs {
            let mut client = fixture.client().await;
            let _ = client.stream.write_all(&input.concat()).await;
            let _ = client.stream.shutdown_write().await;
            while client.try_reply("GET").await.is_some() {}
        }
        let mut client = fixture.client().await;
        client.write(GET_HEALTH).await;
        client.reply("GET").await.expect(200);
    });
}
