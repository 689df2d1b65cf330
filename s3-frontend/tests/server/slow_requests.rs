//! Tests that the explanation of a slow request names a slow disk.

use crate::client::Client;
use crate::fixture::{Fixture, with_coding};
use buckets_env::sim::DiskFaults;
use buckets_ring::coding::Coding;
use buckets_s3_core::server::Options;
use futures::future::join_all;
use serde_json::Value;
use std::cell::RefCell;
use std::time::Duration;

const DELAY_MS: u32 = 200;
const CLIENTS: usize = 8;
/// The number of objects of each size, per client and round.
const OBJECTS: usize = 3;
/// The number of rounds, each with different slow disks. Leaders move away from slow disks, which also makes
/// requests slow.
const ROUNDS: u8 = 4;
/// The sizes of an inline object, an object of one block, and an object of several blocks.
const SIZES: [usize; 3] = [4 << 10, 64 << 10, 300 << 10];

/// A tally of the server's explanations of slow requests.
#[derive(Default)]
struct Answers {
    slow: usize,
    /// The explanations that name none of the slow disks.
    wrong: Vec<String>,
}

#[test]
fn a_slow_request_names_one_of_the_slow_disks() {
    let answers = RefCell::new(Answers::default());
    for (seed, (k, m)) in [(2, 2), (4, 2), (4, 2), (2, 1)].into_iter().enumerate() {
        with_coding(seed as u64, Coding::new(k, m).unwrap(), Options::default(), |fixture| {
            ask_with_slow_disks(fixture, k + m, m + 1, &answers)
        });
    }
    let Answers { slow, wrong } = answers.into_inner();
    eprintln!("{} of {slow} slow requests name none of the slow disks", wrong.len());
    assert!(slow >= 500, "{slow} slow requests");
    assert!(wrong.len() * 100 <= slow, "{} of {slow}: {wrong:#?}", wrong.len());
}

async fn ask_with_slow_disks(fixture: Fixture, disks: u8, slow_disks: u8, answers: &RefCell<Answers>) {
    let mut clients = join_all((0..CLIENTS).map(|_| fixture.client())).await;
    clients[0].put("/bucket", "").await.expect(200);
    for round in 0..ROUNDS {
        let slow: Vec<u8> = (0..slow_disks).map(|disk| (2 * round + disk) % disks).collect();
        ask_in_round(&fixture, &mut clients, round, &slow, answers).await;
    }
}

async fn ask_in_round(
    fixture: &Fixture,
    clients: &mut [Client],
    round: u8,
    slow: &[u8],
    answers: &RefCell<Answers>,
) {
    let before = format!("before-{round}");
    let meanwhile = format!("meanwhile-{round}");
    ask_all(clients, "PUT", &before).await;
    let faults = DiskFaults { delay_ms: DELAY_MS, ..DiskFaults::default() };
    slow.iter().for_each(|disk| fixture.disk(*disk).faults(faults));
    let written = ask_all(clients, "PUT", &meanwhile).await;
    let read = ask_all(clients, "GET", &before).await;
    slow.iter().for_each(|disk| fixture.disk(*disk).heal());
    // Waits until the disks have finished their queued I/O.
    fixture.env.sleep(Duration::from_secs(2)).await;

    for id in written.into_iter().chain(read) {
        let target = format!("/buckets/admin/v1/requests/slow?request={id}");
        let found = clients[0].get(&target).await.expect(200);
        let found: Value = serde_json::from_slice(&found.body).unwrap();
        if found[0]["durationUs"].as_u64().unwrap_or(0) < u64::from(DELAY_MS) * 1000 {
            continue;
        }
        let mut answers = answers.borrow_mut();
        answers.slow += 1;
        let reason = found[0]["reason"].as_str().unwrap();
        if !slow.iter().any(|disk| reason.contains(&format!("disk /disk{disk}"))) {
            answers.wrong.push(found[0].to_string());
        }
    }
}

/// Sends a request for each object, and returns the request ids.
async fn ask_all(clients: &mut [Client], method: &str, name: &str) -> Vec<String> {
    let ask = |(number, client)| ask_as(number, client, method, name);
    join_all(clients.iter_mut().enumerate().map(ask)).await.concat()
}

async fn ask_as(number: usize, client: &mut Client, method: &str, name: &str) -> Vec<String> {
    let mut ids = Vec::new();
    for (object, size) in (0..OBJECTS).flat_map(|object| SIZES.map(|size| (object, size))) {
        let target = format!("/bucket/{name}-{number}-{object}-{size}");
        let answer = match method {
            "GET" => client.get(&target).await,
            _ => client.put(&target, vec![number as u8; size]).await,
        };
        // More disks are slow than the code tolerates, so a write may be refused. A real client would retry
        // it.
        if method == "PUT" && answer.status == 503 {
            continue;
        }
        ids.push(answer.expect(200).header("x-amz-request-id").unwrap().to_owned());
    }
    ids
}
