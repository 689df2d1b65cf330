//! A query that finds nothing for a long time keeps its connection.

use crate::fixture::{small_limits, with_options};
use buckets_s3::server::Options;
use memchr::memmem;

/// The type and the payload of each message.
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
        // Each record is the work of a whole step, and steps take simulated time.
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
            // A client that read so little in this time would lose its connection.
            assert!(took > small_limits().body_grace * 2, "{took:?}");

            let events = events(&reply.body);
            let count = events.iter().take_while(|(kind, _)| *kind == expected).count();
            assert!((took.as_secs() / 2..=took.as_secs()).contains(&(count as u64)), "{count} in {took:?}");
            assert_eq!(events[count], ("Records", &b"last\n"[..]));
            assert_eq!(events.last().unwrap().0, "End");
        }
    });
}
