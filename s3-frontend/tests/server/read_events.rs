//! MinIO's events of reads.

use crate::access::anonymous;
use crate::client::{Client, Request};
use crate::events::{Targets, rule};
use crate::fixture::{ACCESS_KEY, Fixture, Machines};
use buckets_env::sim::Simulation;
use buckets_ring::coding::Coding;
use buckets_s3_core::server::{Compatibility, Delivered, EventTargets, Options, Undelivered};
use serde_json::{Value, json};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

const ALL_READS: &str = "s3:ObjectAccessed:*";

/// The fake targets `good` and `bad`, of which `good` can be down.
#[derive(Debug, Default)]
struct Switchable {
    targets: Targets,
    is_down: AtomicBool,
}

impl EventTargets for Switchable {
    fn has(&self, name: &str) -> bool {
        self.targets.has(name)
    }

    fn is_shared(&self, name: &str) -> bool {
        self.targets.is_shared(name)
    }

    fn deliver(&self, name: &str, document: String, answer: Box<dyn FnOnce(Delivered) + Send>) {
        if self.is_down.load(Ordering::Relaxed) {
            return answer(Err(Undelivered::ForNow("it is down".to_owned())));
        }
        self.targets.deliver(name, document, answer);
    }
}

impl Switchable {
    /// Returns the records that have arrived since the last call, after waiting for `seconds`.
    async fn records(&self, fixture: &Fixture, seconds: u64) -> Vec<Value> {
        fixture.env.sleep(Duration::from_secs(seconds)).await;
        self.targets.sent.lock().unwrap().drain(..).map(|event| event["Records"][0].clone()).collect()
    }

    async fn names(&self, fixture: &Fixture) -> Vec<String> {
        let records = self.records(fixture, 1).await;
        records.iter().map(|record| record["eventName"].as_str().unwrap().to_owned()).collect()
    }
}

/// Runs `test` with `/bucket/in/key`, in a bucket with object lock. The deployment has the format level of the last
/// release, because these events need no new record. At most five events of writes may wait for a target.
fn with_object(compatibility: Compatibility, test: impl AsyncFnOnce(&Fixture, Client, &Switchable)) {
    let targets = Arc::new(Switchable::default());
    let mut machines =
        Machines::at_level(&Rc::new(Simulation::new(0)), "server", Coding::new(1, 1).unwrap(), 12);
    machines.events_waiting_max = 5;
    let fixture =
        machines.start(Options { compatibility, event_targets: Some(targets.clone()), ..Options::default() });
    machines.run(async {
        let mut root = fixture.client().await;
        root.send(Request::new("PUT", "/bucket").header("x-amz-bucket-object-lock-enabled", "true"))
            .await
            .expect(200);
        root.put("/bucket/in/key", "text").await.expect(200);
        test(&fixture, root, &targets).await;
    });
    assert_eq!(fixture.panics(), 0);
}

fn set(rules: &[String]) -> Request {
    let rules = format!("<NotificationConfiguration>{}</NotificationConfiguration>", rules.concat());
    Request::new("PUT", "/bucket?notification").body(rules)
}

async fn dropped(fixture: &Fixture) -> u64 {
    fixture.store.status().await.unwrap().own.counters.events_dropped
}

#[test]
fn each_kind_of_successful_read_causes_its_event() {
    with_object(Compatibility::Minio, async |fixture, mut root, targets| {
        root.put("/bucket/in/key?legal-hold", "<LegalHold><Status>ON</Status></LegalHold>").await.expect(200);
        let retention = "<Retention><Mode>GOVERNANCE</Mode><RetainUntilDate>2100-01-01T00:00:00Z</RetainUntilDate></Retention>";
        root.put("/bucket/in/key?retention", retention).await.expect(200);
        root.put("/bucket/in/empty", "").await.expect(200);
        root.put("/bucket/out", "text").await.expect(200);
        root.send(set(&[rule("good", ALL_READS, "in/")])).await.expect(200);

        let read = root.get("/bucket/in/key").await.expect(200);
        let [record] = <[Value; 1]>::try_from(targets.records(fixture, 1).await).unwrap();
        let object = &record["s3"]["object"];
        let etag = read.header("etag").unwrap();
        assert_eq!(
            json!([record["eventName"], object["key"], object["size"], object["eTag"], object["versionId"]]),
            json!([
                "s3:ObjectAccessed:Get",
                "in%2Fkey",
                4,
                etag.trim_matches('"'),
                read.header("x-amz-version-id")
            ])
        );
        assert_eq!(record["userIdentity"]["principalId"], ACCESS_KEY);
        assert_eq!(record["responseElements"]["x-amz-request-id"].as_str(), read.header("x-amz-request-id"));

        let get = |target: &str| Request::new("GET", &format!("/bucket/{target}"));
        for (request, status, name) in [
            (get("in/key").header("range", "bytes=1-2"), 206, Some("Get")),
            (get("in/empty"), 200, Some("Get")),
            (Request::new("HEAD", "/bucket/in/key"), 200, Some("Head")),
            (get("in/key?attributes").header("x-amz-object-attributes", "ETag"), 200, Some("Attributes")),
            (get("in/key?retention"), 200, Some("GetRetention")),
            (get("in/key?legal-hold"), 200, Some("GetLegalHold")),
            (get("in/key").header("if-none-match", etag), 304, None),
            (get("in/key").header("if-match", "other"), 412, None),
            (get("in/missing"), 404, None),
            (get("out"), 200, None),
            (Request::new("PUT", "/bucket/in/new"), 200, None),
        ] {
            root.send(request).await.expect(status);
            let expected = name.map(|name| format!("s3:ObjectAccessed:{name}"));
            assert_eq!(targets.names(fixture).await, Vec::from_iter(expected), "{status}");
        }
        anonymous(fixture, "GET", "/bucket/in/key", "").await.expect(403);
        assert_eq!(targets.names(fixture).await, [""; 0]);
    });
}

#[test]
fn only_rules_that_name_a_read_get_its_event() {
    with_object(Compatibility::Minio, async |fixture, mut root, targets| {
        for (event, expected) in [
            ("s3:ObjectCreated:*", 0),
            ("s3:ObjectAccessed:Head", 1),
            (ALL_READS, 2),
            ("s3:ObjectRemoved:*", 0),
        ] {
            root.send(set(&[rule("good", event, "")])).await.expect(200);
            // The core has cached the rules only in the second round.
            for _ in 0..2 {
                root.get("/bucket/in/key").await.expect(200);
                root.send(Request::new("HEAD", "/bucket/in/key")).await.expect(200);
                assert_eq!(targets.names(fixture).await.len(), expected, "{event}");
            }
        }
        root.send(set(&[rule("good", "s3:ObjectAccessed:Other", "")]))
            .await
            .expect_error(400, "InvalidArgument");
    });
    with_object(Compatibility::Aws, async |_, mut root, _| {
        root.send(set(&[rule("good", ALL_READS, "")])).await.expect_error(400, "InvalidArgument");
    });
}

#[test]
fn events_of_reads_wait_for_a_target_that_is_down_and_refuse_no_write() {
    with_object(Compatibility::Minio, async |fixture, mut root, targets| {
        let both = format!("{ALL_READS}</Event><Event>s3:ObjectCreated:*");
        root.send(set(&[rule("good", &both, "")])).await.expect(200);
        targets.is_down.store(true, Ordering::Relaxed);
        for _ in 0..40 {
            root.get("/bucket/in/key").await.expect(200);
        }
        assert_eq!(targets.records(fixture, 20).await.len(), 0);
        let waiting = fixture.store.status().await.unwrap().own.events.remove("good").unwrap();
        assert_eq!((waiting.count, waiting.why.as_str()), (40, "it is down"));
        root.put("/bucket/new", "text").await.expect(200);
        targets.is_down.store(false, Ordering::Relaxed);
        assert_eq!(targets.records(fixture, 10).await.len(), 41);
        assert_eq!(dropped(fixture).await, 0);
    });
}

#[test]
fn the_events_for_a_target_that_stays_down_are_bounded_and_hold_up_no_other_target() {
    // A notification has the key twice and the metadata once, so about 1,400 of these fit into 8 MiB.
    const READS: u64 = 1800;
    with_object(Compatibility::Minio, async |fixture, mut root, targets| {
        let path = format!("/bucket/{}", vec!["k".repeat(200); 5].join("/"));
        let put = Request::new("PUT", &path).header("x-amz-meta-a", &"a".repeat(1900));
        root.send(put.header("content-disposition", &"b".repeat(1500))).await.expect(200);
        root.send(set(&[rule("bad", ALL_READS, ""), rule("good", ALL_READS, "")])).await.expect(200);
        for _ in 0..READS {
            root.get(&path).await.expect(200);
        }
        assert_eq!(targets.records(fixture, 1).await.len() as u64, READS);
        let waiting = fixture.store.status().await.unwrap().own.events["bad"].count;
        assert!((1000..READS).contains(&waiting), "{waiting}");
        assert_eq!(waiting + dropped(fixture).await, READS);
    });
}
