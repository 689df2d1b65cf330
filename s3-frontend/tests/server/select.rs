//! Tests S3 Select queries that run for a long time, and many concurrent queries.

use crate::access::{account, user};
use crate::client::Request;
use crate::fixture::{small_limits, with_options};
use buckets_s3_core::server::Options;
use futures::future::join_all;
use memchr::memmem;
use std::time::Duration;

/// Parses an event stream into the event type and the payload of each message.
fn events(mut stream: &[u8]) -> Vec<(&str, &[u8])> {
    let mut events = Vec::new();
    while !stream.is_empty() {
        let length_at = |at: usize| u32::from_be_bytes(stream[at..at + 4].try_into().unwrap()) as usize;
        let (message, rest) = stream.split_at(length_at(0));
        let (headers, payload) = message[12..message.len() - 4].split_at(length_at(4));
        let name = b":event-type\x07\0";
        let value = &headers[memmem::find(headers, name).expect("the message is no error") + name.len()..];
        events.push((str::from_utf8(&value[1..=usize::from(value[0])]).unwrap(), payload));
        stream = rest;
    }
    events
}

#[test]
fn a_long_query_sends_keep_alives_or_its_progress() {
    with_options(0, Options { limits: small_limits(), ..Options::default() }, async |fixture| {
        let mut client = fixture.client().await;
        client.put("/bucket", "").await.expect(200);
        // Evaluating one record takes a whole step of the query, and each step takes simulated time.
        client.put("/bucket/key", ("x".repeat(4 << 10) + "\n").repeat(400) + "last\n").await.expect(200);
        let sql = format!("SELECT * FROM S3Object WHERE _1 IN ({}'last')", "'no', ".repeat(1100));
        for (has_progress, expected) in [(false, "Cont"), (true, "Progress")] {
            let request = format!(
                "<SelectObjectContentRequest><Expression>{sql}</Expression><ExpressionType>SQL</ExpressionType>\
                 <InputSerialization><CSV/></InputSerialization><OutputSerialization><CSV/></OutputSerialization>\
                 <RequestProgress><Enabled>{has_progress}</Enabled></RequestProgress></SelectObjectContentRequest>"
            );
            let began = fixture.env.now();
            let reply = client.post("/bucket/key?select&select-type=2", request).await.expect(200);
            let took = fixture.env.now().since(began);
            // The query runs long enough that an ordinary response with so few bytes would be closed as too
            // slow.
            assert!(took > small_limits().body_grace * 2, "{took:?}");

            let events = events(&reply.body);
            let count = events.iter().take_while(|(kind, _)| *kind == expected).count();
            assert!((took.as_secs() / 2..=took.as_secs()).contains(&(count as u64)), "{count} in {took:?}");
            assert_eq!(events[count], ("Records", &b"last\n"[..]));
            assert_eq!(events.last().unwrap().0, "End");
        }
    });
}

fn document(sql: &str) -> String {
    format!(
        "<SelectObjectContentRequest><Expression>{sql}</Expression><ExpressionType>SQL</ExpressionType>\
         <InputSerialization><CSV/></InputSerialization><OutputSerialization><CSV/></OutputSerialization>\
         </SelectObjectContentRequest>"
    )
}

pub fn query(target: &str, sql: &str) -> Request {
    Request::new("POST", &format!("{target}?select&select-type=2")).body(document(sql))
}

#[test]
fn unread_queries_hold_only_the_share_of_their_user_and_more_of_them_wait() {
    const ALL: &str = "SELECT * FROM S3Object";
    with_options(0, Options::default(), async |fixture| {
        let env = &fixture.env;
        let mut root = fixture.client().await;
        root.put("/bucket", "").await.expect(200);
        root.put("/bucket/long", ("x".repeat(9999) + "\n").repeat(150)).await.expect(200);
        root.put("/bucket/short", "1\n").await.expect(200);
        let (_, mut other_account) = account(&fixture, "other").await;
        other_account.put("/other", "").await.expect(200);
        other_account.put("/other/short", "1\n").await.expect(200);

        let mut greedy = user(&fixture, "greedy", &["readwrite"]).await;
        let mut unread = Vec::new();
        for _ in 0..40 {
            let mut connection = fixture.client().await;
            let signed = greedy.sign(&query("/bucket/long", ALL));
            connection.write([signed.head, document(ALL).into_bytes()].concat()).await;
            unread.push(connection);
        }
        env.sleep(Duration::from_secs(30)).await;
        for (client, target) in [(&mut root, "/bucket/short"), (&mut other_account, "/other/short")] {
            let reply = client.send(query(target, ALL)).await.expect(200);
            assert_eq!(events(&reply.body)[0], ("Records", &b"1\n"[..]));
        }
        greedy.send(query("/bucket/short", "SELECT FROM")).await.expect(400);

        let replies = join_all(unread.iter_mut().map(|connection| connection.reply("POST"))).await;
        let mut waited = 0;
        for reply in replies {
            let reply = reply.expect(200);
            let events = events(&reply.body);
            let records = events.iter().filter(|(kind, _)| *kind == "Records");
            assert_eq!(records.map(|(_, records)| records.len()).sum::<usize>(), 1_500_000);
            assert_eq!(events.last().unwrap().0, "End");
            waited += usize::from(events.iter().take_while(|(kind, _)| *kind == "Cont").count() > 20);
        }
        assert_eq!(waited, 40 - 12);
    });
}

#[test]
fn an_unread_query_gives_its_memory_to_others_and_still_sends_each_record_once() {
    const ALL: &str = "SELECT * FROM S3Object";
    let mut options = Options::default();
    // The memory is enough for only one query.
    options.limits.query_bytes_max = 20 << 20;
    with_options(0, options, async |fixture| {
        let env = &fixture.env;
        let long: String = (0..300).map(|number| format!("{number:9999}\n").replace(' ', "x")).collect();
        let mut root = fixture.client().await;
        root.put("/bucket", "").await.expect(200);
        root.put("/bucket/long", long.clone()).await.expect(200);
        root.put("/bucket/short", "1\n").await.expect(200);
        let (_, mut other_account) = account(&fixture, "other").await;
        other_account.put("/other", "").await.expect(200);
        other_account.put("/other/short", "1\n").await.expect(200);
        let mut slow = user(&fixture, "slow", &["readwrite"]).await;

        for (client, target) in [(&mut root, "/bucket/short"), (&mut other_account, "/other/short")] {
            let signed = slow.sign(&query("/bucket/long", ALL));
            slow.write([signed.head, document(ALL).into_bytes()].concat()).await;
            env.sleep(Duration::from_secs(1)).await;
            let reply = env.timeout(Duration::from_secs(10), client.send(query(target, ALL))).await;
            let reply = reply.expect("the query does not wait for the slow client").expect(200);
            assert!(events(&reply.body).contains(&("Records", &b"1\n"[..])));

            let reply = slow.reply("POST").await.expect(200);
            let events = events(&reply.body);
            let records = events.iter().filter(|(kind, _)| *kind == "Records");
            assert!(records.flat_map(|(_, records)| *records).eq(long.as_bytes()));
            assert_eq!(events.last().unwrap().0, "End");
        }
    });
}
