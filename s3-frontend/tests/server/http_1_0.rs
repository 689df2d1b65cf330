//! Tests responses of unknown length for clients and proxies that use HTTP/1.0, which has no chunks.

use crate::access::{identities, user};
use crate::client::{Client, Request};
use crate::fixture::with_bucket;
use crate::select::query;
use serde_json::json;
use std::io;
use std::time::Duration;

/// Sends a request that asks to keep the connection, which the server cannot do for these responses.
async fn send(client: &mut Client, request: &Request) {
    let head = String::from_utf8(client.sign(request).head).unwrap();
    client.write(head.replacen("HTTP/1.1\r\n", "HTTP/1.0\r\nConnection: keep-alive\r\n", 1)).await;
    client.write(&request.body).await;
}

/// Reads until the connection ends, and returns the head and the body of the response.
async fn read_to_end(client: &mut Client) -> io::Result<(String, Vec<u8>)> {
    let mut received = Vec::new();
    let mut piece = vec![0; 64 << 10];
    while let count @ 1.. = client.stream.read(&mut piece).await? {
        received.extend_from_slice(&piece[..count]);
    }
    let body = received.split_off(memchr::memmem::find(&received, b"\r\n\r\n").expect("a head") + 4);
    Ok((String::from_utf8(received).unwrap(), body))
}

#[test]
fn archives_and_queries_end_with_the_connection() {
    with_bucket(|fixture, mut root| async move {
        root.put("/bucket/table", "1,2\n".repeat(100)).await.expect(200);
        let archive = |format: &str| Request::new("GET", &format!("/bucket?archive={format}"));
        for request in [archive("zip"), archive("tar"), query("/bucket/table", "SELECT * FROM S3Object")] {
            let mut client = fixture.client().await;
            send(&mut client, &request).await;
            let (head, body) = read_to_end(&mut client).await.unwrap();
            assert!(
                head.contains(" 200 ") && head.contains("Connection: close") && !head.contains("chunked"),
                "{head}"
            );
            assert_eq!(body, root.send(request).await.expect(200).body);
        }
    });
}

#[test]
fn an_archive_that_is_broken_off_resets_the_connection() {
    with_bucket(|fixture, mut root| async move {
        for number in 0..8 {
            root.put(&format!("/bucket/{number}"), "x".repeat(1 << 20)).await.expect(200);
        }
        let mut alice = user(&fixture, "alice", &["readwrite"]).await;
        send(&mut alice, &Request::new("GET", "/bucket?archive=zip")).await;
        // The client reads nothing yet, so most of the archive is still to be sent.
        fixture.env.sleep(Duration::from_secs(1)).await;
        identities(&fixture, json!({ "removeUser": { "name": "alice" } })).await;
        let ended = read_to_end(&mut alice).await.map(|(head, _)| head);
        assert_eq!(ended.unwrap_err().kind(), io::ErrorKind::ConnectionReset);
    });
}

#[test]
fn a_live_stream_tells_nginx_not_to_hold_it_back() {
    with_bucket(|fixture, _| async move {
        let mut alice = user(&fixture, "alice", &["consoleAdmin"]).await;
        send(&mut alice, &Request::new("GET", "/minio/admin/v3/trace?s3=true")).await;
        fixture.env.sleep(Duration::from_secs(2)).await;
        fixture.client().await.put("/bucket/traced", "").await.expect(200);
        fixture.env.sleep(Duration::from_secs(3)).await;
        identities(&fixture, json!({ "removeUser": { "name": "alice" } })).await;
        let (head, body) = read_to_end(&mut alice).await.unwrap();
        assert!(head.contains("X-Accel-Buffering: no") && !head.contains("chunked"), "{head}");
        assert!(String::from_utf8(body).unwrap().contains("/bucket/traced"));
    });
}
