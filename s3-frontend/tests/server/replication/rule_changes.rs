//! What becomes of waiting changes when their rule is disabled or removed.

use super::{Other, RULES, options, with_other};
use crate::client::{Client, Request};
use crate::fixture::{Fixture, Machines, VERSIONED};
use crate::multipart;
use buckets_ring::coding::Coding;
use std::sync::Arc;
use std::time::Duration;

const FAILURES: &str = "s3_replication_failures_total";

async fn disable(client: &mut Client) {
    client.put("/bucket?replication", RULES.replace("Enabled", "Disabled")).await.expect(200);
}

async fn status(client: &mut Client, path: &str) -> Option<String> {
    let head = client.send(Request::new("HEAD", path)).await.expect(200);
    head.header("x-amz-replication-status").map(str::to_owned)
}

/// Answers the requests to the target for some time: as a working target does, or else with a network error.
async fn answer_for(fixture: &Fixture, other: &Other, seconds: u64, is_up: bool) {
    let began = fixture.env.now();
    while fixture.env.now().since(began) < Duration::from_secs(seconds) {
        let next = other.requests.lock().unwrap().pop_front();
        match next {
            Some(request) if is_up => drop(other.serve(request).await),
            Some((_, answer)) => answer(Err("connection refused".to_owned())),
            None => fixture.env.sleep(Duration::from_millis(10)).await,
        }
    }
}

fn keys_at(other: &Other) -> Vec<String> {
    other.objects.lock().unwrap().keys().map(|url| url.rsplit('/').next().unwrap().to_owned()).collect()
}

#[test]
fn waiting_changes_outlast_a_disabled_rule_and_a_restart() {
    for seed in 0..2 {
        let other = Arc::new(Other::default());
        let machines = Machines::new(seed, Coding::new(1, 1).unwrap());
        let fixture = machines.start(options(&other));
        machines.run(async {
            let mut client = fixture.client().await;
            client.put("/bucket", "").await.expect(200);
            client.put("/bucket?versioning", VERSIONED).await.expect(200);
            client.put("/bucket?replication", RULES).await.expect(200);
            client.put("/bucket/deleted", "x").await.expect(200);
            answer_for(&fixture, &other, 2, true).await;
            client.put("/bucket/waiting", "x").await.expect(200);
            client.delete("/bucket/deleted").await.expect(204);
            let upload = multipart::create(&mut client, "/bucket/begun").await;
            disable(&mut client).await;
            answer_for(&fixture, &other, 2, false).await;
            // This upload was marked as pending while the rule was enabled.
            let part = client.put(&format!("/bucket/begun?partNumber=1&uploadId={upload}"), "x").await;
            let parts = multipart::list(&[(1, part.header("etag").unwrap())]);
            client.post(&format!("/bucket/begun?uploadId={upload}"), parts).await.expect(200);
            client.put("/bucket/meanwhile", "x").await.expect(200);
            other.expect_no_request(&fixture).await;
            let own = fixture.store.status().await.unwrap().own;
            let waiting = &own.events["replication/backup"];
            assert_eq!(waiting.count, 3);
            assert!(waiting.why.contains("rule of the bucket bucket is disabled"), "{}", waiting.why);
        });
        drop(fixture);
        machines.server_node.crash();
        let fixture = machines.start(options(&other));
        machines.run(async {
            let mut client = fixture.client().await;
            other.expect_no_request(&fixture).await;
            // The fake target takes no multipart uploads here, so the version of that upload is removed.
            let begun = client.send(Request::new("HEAD", "/bucket/begun")).await.expect(200);
            assert_eq!(begun.header("x-amz-replication-status"), Some("PENDING"));
            let version = begun.header("x-amz-version-id").unwrap();
            client.delete(&format!("/bucket/begun?versionId={version}")).await.expect(204);
            client.put("/bucket?replication", RULES).await.expect(200);
            answer_for(&fixture, &other, 40, true).await;
            assert_eq!(keys_at(&other), ["waiting"]);
            assert_eq!(status(&mut client, "/bucket/waiting").await.as_deref(), Some("COMPLETED"));
            assert_eq!(status(&mut client, "/bucket/meanwhile").await, None);
            assert_eq!(fixture.metric(FAILURES), 0);
        });
    }
}

#[test]
fn the_changes_of_a_disabled_rule_delay_no_other_bucket_of_their_target() {
    with_other(|fixture, mut client, other| async move {
        client.put("/bucket?replication", RULES).await.expect(200);
        for number in 0..600 {
            client.put(&format!("/bucket/{number}"), "x").await.expect(200);
        }
        disable(&mut client).await;
        answer_for(&fixture, &other, 40, false).await;
        client.put("/second", "").await.expect(200);
        client.put("/second?versioning", VERSIONED).await.expect(200);
        client.put("/second?replication", RULES).await.expect(200);
        for count in 1..=3 {
            client.put(&format!("/second/other-{count}"), "x").await.expect(200);
            answer_for(&fixture, &other, 2, true).await;
            assert_eq!(keys_at(&other).len(), count);
        }
        client.put("/bucket?replication", RULES).await.expect(200);
        answer_for(&fixture, &other, 60, true).await;
        assert_eq!(keys_at(&other).len(), 603);
    });
}

#[test]
fn a_waiting_version_whose_rule_is_removed_does_not_stay_pending() {
    with_other(|fixture, mut client, other| async move {
        client.put("/bucket?replication", RULES).await.expect(200);
        client.put("/bucket/waiting", "x").await.expect(200);
        disable(&mut client).await;
        answer_for(&fixture, &other, 5, false).await;
        client.delete("/bucket?replication").await.expect(204);
        answer_for(&fixture, &other, 20, true).await;
        assert_eq!(keys_at(&other), [""; 0]);
        assert_eq!(status(&mut client, "/bucket/waiting").await.as_deref(), Some("FAILED"));
        assert_eq!(fixture.metric(FAILURES), 1);
    });
}
