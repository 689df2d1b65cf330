//! Tests the events that a target cannot store.

use crate::client::{Client, Request};
use crate::events::rule;
use crate::fixture::{Fixture, Machines};
use buckets_admin_api::SET_ASIDE_EVENTS_PATH;
use buckets_env::sim::{Simulation, sweep};
use buckets_ring::coding::Coding;
use buckets_s3_core::server::{Delivered, EventTargets, Options, Undelivered};
use serde_json::{Value, json};
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The target cannot store the event of an object with this many bytes, until its limit is raised.
const TOO_LARGE: usize = 4321;

#[derive(Debug, Default)]
struct Target {
    has_higher_limit: AtomicBool,
    /// The size of the object of each accepted event.
    sizes: Mutex<Vec<usize>>,
}

impl EventTargets for Target {
    fn has(&self, name: &str) -> bool {
        name == "orders"
    }

    fn is_shared(&self, _: &str) -> bool {
        false
    }

    fn deliver(&self, _: &str, document: String, answer: Box<dyn FnOnce(Delivered) + Send>) {
        let event: Value = serde_json::from_str(&document).unwrap();
        let size = event["Records"][0]["s3"]["object"]["size"].as_u64().unwrap() as usize;
        if size == TOO_LARGE && !self.has_higher_limit.load(Ordering::Relaxed) {
            return answer(Err(Undelivered::ForGood("it is too large".to_owned())));
        }
        self.sizes.lock().unwrap().push(size);
        answer(Ok(()));
    }
}

fn start(machines: &Machines, target: &Arc<Target>) -> Fixture {
    machines.start(Options { event_targets: Some(target.clone()), ..Options::default() })
}

async fn notifying(fixture: &Fixture) -> Client {
    let mut client = fixture.client().await;
    client.put("/bucket", "").await.expect(200);
    let rules = format!(
        "<NotificationConfiguration>{}</NotificationConfiguration>",
        rule("orders", "s3:ObjectCreated:*", "")
    );
    client.put("/bucket?notification", rules).await.expect(200);
    client
}

/// Returns the numbers of waiting and of set-aside events, after the queues have had time to settle.
async fn queued(fixture: &Fixture) -> (u64, u64) {
    fixture.env.sleep(Duration::from_secs(5)).await;
    let own = fixture.store.status().await.unwrap().own;
    assert_eq!(own.counters.events_dropped, 0);
    own.events.get("orders").map_or((0, 0), |waiting| (waiting.count, waiting.set_aside))
}

fn release(how: &str) -> Request {
    Request::new("POST", SET_ASIDE_EVENTS_PATH).body(json!({ how: { "target": "orders" } }).to_string())
}

#[test]
fn an_event_that_is_too_large_outlasts_a_crash_and_holds_up_no_later_one() {
    sweep(0..16, |seed| {
        let machines = Machines::new(seed, Coding::new(1, 1).unwrap());
        let target = Arc::new(Target::default());
        let fixture = start(&machines, &target);
        machines.run(async {
            let mut client = notifying(&fixture).await;
            for size in [TOO_LARGE, 7] {
                client.put("/bucket/key", vec![0; size]).await.expect(200);
            }
            assert_eq!(queued(&fixture).await, (0, 1));
            assert_eq!(*target.sizes.lock().unwrap(), [7]);
        });
        machines.server_node.crash();
        let fixture = start(&machines, &target);
        machines.run(async {
            assert_eq!(queued(&fixture).await, (0, 1));
            let mut client = fixture.client().await;
            assert_eq!(client.send(release("resend")).await.expect(200).text(), "1");
            assert_eq!(queued(&fixture).await, (0, 1));
            target.has_higher_limit.store(true, Ordering::Relaxed);
            // The event returns to its queue while another event is being routed.
            client.put("/bucket/key", vec![0; 8]).await.expect(200);
            fixture.env.sleep(Duration::from_millis(machines.simulation.rng().below(30))).await;
            assert_eq!(client.send(release("resend")).await.expect(200).text(), "1");
            assert_eq!(queued(&fixture).await, (0, 0));
            let mut sizes = target.sizes.lock().unwrap().clone();
            sizes.sort_unstable();
            assert_eq!(sizes, [7, 8, TOO_LARGE]);
        });
    });
}

#[test]
fn set_aside_events_fill_the_queue_until_they_are_discarded() {
    let mut machines = Machines::new(0, Coding::new(1, 1).unwrap());
    machines.events_waiting_max = 3;
    let fixture = start(&machines, &Arc::default());
    machines.run(async {
        let mut client = notifying(&fixture).await;
        // The write whose event finds the queue full has already succeeded.
        for count in 1..=4 {
            client.put("/bucket/key", vec![0; TOO_LARGE]).await.expect(200);
            assert_eq!(queued(&fixture).await, (0, count));
        }
        let refused = client.put("/bucket/key", "small").await.expect(503);
        let text = refused.text();
        assert!(
            ["SlowDown", "the target orders", "BUCKETS_EVENTS_WHEN_FULL=drop"]
                .iter()
                .all(|part| text.contains(part)),
            "{text}"
        );
        assert_eq!(client.send(release("discard")).await.expect(200).text(), "4");
        client.put("/bucket/key", "small").await.expect(200);
        assert_eq!(queued(&fixture).await, (0, 0));
    });
}

#[test]
fn before_the_upgrade_is_finished_an_event_that_is_too_large_stays_in_its_queue() {
    let machines = Machines::at_level(&Rc::new(Simulation::new(0)), "server", Coding::new(1, 1).unwrap(), 11);
    let target = Arc::new(Target::default());
    let fixture = start(&machines, &target);
    machines.run(async {
        let mut client = notifying(&fixture).await;
        for size in [TOO_LARGE, 7] {
            client.put("/bucket/key", vec![0; size]).await.expect(200);
        }
        assert_eq!(queued(&fixture).await, (2, 0));
        assert!(client.send(release("discard")).await.expect(409).text().contains("upgrade finish"));
        target.has_higher_limit.store(true, Ordering::Relaxed);
        fixture.env.sleep(Duration::from_secs(60)).await;
        assert_eq!(*target.sizes.lock().unwrap(), [TOO_LARGE, 7]);
    });
}
