//! Tests batch jobs. A job resumes after a crash, skips objects that are newer than the job, and has the
//! permissions of the user who started it.

use crate::access::{IDENTITIES, identities, put_policy, user, user_with};
use crate::client::{Client, Reply, Request};
use crate::fixture::{Fixture, Machines, VERSIONED, with_options};
use buckets_env::Env;
use buckets_ring::coding::Coding;
use buckets_s3_core::server::{Limits, Options};
use serde_json::{Value, json};
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

pub const JOBS: &str = "/buckets/admin/v1/batch-jobs";
const OBJECTS: u64 = 40;
/// The number of the object that is under legal hold in the `DeleteVersions` test. No client overwrites this
/// object.
const LOCKED: u64 = 5;

pub fn options() -> Options {
    // With such a short step duration, each step of a job handles only a few objects.
    let limits = Limits { batch_step: Duration::from_millis(1), ..Limits::default() };
    Options { limits, ..Options::default() }
}

fn json_of(reply: &Reply) -> Value {
    serde_json::from_slice(&reply.body).unwrap()
}

/// Starts a job, and returns its id.
pub async fn start(client: &mut Client, task: Value) -> String {
    let job = client.post(JOBS, json!({ "start": task }).to_string()).await.expect(200);
    json_of(&job)["id"].as_str().unwrap().to_owned()
}

/// Waits until the most recent job has stopped running, and returns that job.
pub async fn ended(fixture: &Fixture, client: &mut Client) -> Value {
    for _ in 0..2000 {
        let job = json_of(&client.get(JOBS).await.expect(200)).as_array().unwrap().last().unwrap().clone();
        if job["state"] != "running" {
            return job;
        }
        fixture.env.sleep(Duration::from_millis(500)).await;
    }
    panic!("the job does not end");
}

/// Returns whether the only job has recorded some steps and is still running.
fn is_half_done(fixture: &Fixture) -> bool {
    let records = fixture.store.jobs();
    let job: Value = serde_json::from_slice(records.values().next().unwrap()).unwrap();
    job["steps"] != 0 && job["shown"]["state"] == "running"
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    Copy,
    Move,
    Delete,
    DeleteVersions,
    Restore,
    Tag,
}

fn source(number: u64) -> String {
    format!("/source/in/{number:02}")
}

fn target(number: u64) -> String {
    format!("/target/out/{number:02}")
}

/// Uploads a test object. One object in three is encrypted with SSE-KMS, and one in three is a multipart
/// upload, because copies of such objects get a different ETag than their source.
pub async fn put_object(client: &mut Client, path: &str, number: u64) {
    let body = number.to_string();
    match number % 3 {
        0 => drop(client.put(path, body).await.expect(200)),
        1 => {
            let put = Request::new("PUT", path).header("x-amz-server-side-encryption", "aws:kms").body(body);
            client.send(put).await.expect(200);
        }
        _ => {
            let upload = client.post(&format!("{path}?uploads"), "").await.expect(200);
            let upload = upload.element("UploadId").unwrap();
            let part = client.put(&format!("{path}?partNumber=1&uploadId={upload}"), body).await.expect(200);
            let etag = part.header("etag").unwrap();
            let parts = format!("<Part><PartNumber>1</PartNumber><ETag>{etag}</ETag></Part>");
            let parts = format!("<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>");
            client.post(&format!("{path}?uploadId={upload}"), parts).await.expect(200);
        }
    }
}

impl Action {
    fn to_json(self) -> Value {
        let to = json!({ "to": { "bucket": "target", "prefix": "out/" } });
        match self {
            Action::Copy => json!({ "copy": to }),
            Action::Move => json!({ "move": to }),
            Action::Delete => json!({ "delete": {} }),
            Action::DeleteVersions => json!({ "delete": { "allVersions": true } }),
            Action::Restore => json!({ "restore": {} }),
            Action::Tag => json!({ "tag": { "tags": { "by": "job" } } }),
        }
    }

    async fn prepare(self, client: &mut Client) {
        let locked = Request::new("PUT", "/source").header("x-amz-bucket-object-lock-enabled", "true");
        match self {
            Action::DeleteVersions => drop(client.send(locked).await.expect(200)),
            _ => drop(client.put("/source", "").await.expect(200)),
        }
        for bucket in ["/target", "/reports"] {
            client.put(bucket, "").await.expect(200);
        }
        client.put("/target?versioning", VERSIONED).await.expect(200);
        if self == Action::Restore {
            client.put("/source?versioning", VERSIONED).await.expect(200);
        }
        for number in 0..OBJECTS {
            put_object(client, &source(number), number).await;
            let is_deleted = self == Action::DeleteVersions && number % 4 == 0;
            if self == Action::Restore || is_deleted {
                client.delete(&source(number)).await.expect(204);
            }
        }
        if self == Action::DeleteVersions {
            let hold = "<LegalHold><Status>ON</Status></LegalHold>";
            client.put(&format!("{}?legal-hold", source(LOCKED)), hold).await.expect(200);
            // The job must keep this delete marker, so that the locked version does not become current again.
            client.delete(&source(LOCKED)).await.expect(204);
        }
    }

    /// Changes some objects while the job is interrupted, including objects that the job has already
    /// processed. Records in `newer` the state that the job must preserve: the body for each path, or `None`
    /// for a deleted object.
    async fn interfere(self, client: &mut Client, turn: u64, newer: &mut BTreeMap<String, Option<String>>) {
        for number in (0..OBJECTS).filter(|number| number % 5 == turn) {
            let path = source(number);
            if self == Action::Restore && client.get(&path).await.status == 200 {
                client.delete(&path).await.expect(204);
                newer.insert(path, None);
            } else {
                client.put(&path, "newer").await.expect(200);
                newer.insert(path, Some("newer".to_owned()));
            }
        }
        if matches!(self, Action::Copy | Action::Move) {
            for number in (0..OBJECTS).filter(|number| number % 7 == turn) {
                client.put(&target(number), "newer").await.expect(200);
                newer.insert(target(number), Some("newer".to_owned()));
            }
        }
    }

    async fn check(
        self,
        client: &mut Client,
        newer: &BTreeMap<String, Option<String>>,
        results: &BTreeMap<String, String>,
    ) {
        for (path, expected) in newer {
            let found = client.get(path).await;
            let found = if found.status == 404 { None } else { Some(found.expect(200).text()) };
            assert_eq!(found, *expected, "{path} is newer than the job");
            if self == Action::Tag {
                let tags = client.get(&format!("{path}?tagging")).await.expect(200);
                assert!(tags.elements("Value").is_empty(), "{path} is newer than the job");
            }
        }
        for number in 0..OBJECTS {
            let from = source(number);
            let to = target(number);
            let is_newer = newer.contains_key(&from) || newer.contains_key(&to);
            let result = results.get(&format!("in/{number:02}")).map(String::as_str);
            match result {
                Some("skipped") => assert!(is_newer, "{from} was skipped"),
                Some("failed") => assert!(self == Action::DeleteVersions && number == LOCKED, "{from}"),
                Some(result) => assert_eq!(result, "done"),
                // The node crashed after the job changed the object and before it reported the change.
                None => assert!(!matches!(self, Action::Copy | Action::Tag), "{from} is not in the report"),
            }
            let versions = |reply: Reply| reply.expect(200).elements("VersionId").len();
            if matches!(self, Action::Copy | Action::Move) && !newer.contains_key(&to) {
                let copies = client.get(&format!("/target?prefix=out%2F{number:02}&versions")).await;
                let copies = versions(copies);
                assert!(copies == 1 || copies == 0 && is_newer, "{to} was copied {copies} times");
                if copies == 1 {
                    assert_eq!(client.get(&to).await.expect(200).text(), number.to_string());
                }
            }
            if is_newer {
                continue;
            }
            match self {
                Action::Copy | Action::Restore => {
                    assert_eq!(client.get(&from).await.expect(200).text(), number.to_string());
                }
                Action::Tag => {
                    let tags = client.get(&format!("{from}?tagging")).await.expect(200);
                    assert_eq!(tags.elements("Value"), ["job"]);
                }
                Action::Move | Action::Delete => drop(client.get(&from).await.expect(404)),
                Action::DeleteVersions => {
                    let left = client.get(&format!("/source?prefix=in%2F{number:02}&versions")).await;
                    assert_eq!(versions(left), if number == LOCKED { 2 } else { 0 }, "{from}");
                    client.get(&from).await.expect(404);
                }
            }
        }
    }
}

/// Returns the last result that the job's report records for each key.
async fn results(client: &mut Client) -> BTreeMap<String, String> {
    let mut results = BTreeMap::new();
    for file in client.get("/reports?list-type=2").await.expect(200).elements("Key") {
        if file.ends_with(".jsonl") {
            let report = client.get(&format!("/reports/{file}")).await.expect(200).text();
            for line in report.lines() {
                let line: Value = serde_json::from_str(line).unwrap();
                let text = |name: &str| line[name].as_str().unwrap().to_owned();
                results.insert(text("key"), text("result"));
            }
        }
    }
    results
}

/// Crashes the node at random writes of a job. Between the crashes, a client changes both processed and
/// unprocessed objects.
fn survive_crashes(action: Action) {
    // How often a crash has interrupted the job between two steps.
    let mut interrupted = 0;
    for seed in 0..3 {
        let mut machines = Machines::new(seed, Coding::new(1, 1).unwrap());
        machines.has_master_key = true;
        let fixture = machines.start(options());
        machines.run(async {
            let mut client = fixture.client().await;
            action.prepare(&mut client).await;
            let objects = json!({ "bucket": "source", "prefix": "in/" });
            let report = json!({ "bucket": "reports" });
            let task =
                json!({ "action": action.to_json(), "objects": objects, "report": report, "parallel": 3 });
            start(&mut client, task).await;
        });
        drop(fixture);
        let mut newer = BTreeMap::new();
        for turn in 1..4 {
            machines.server_node.crash_at_io(1 + machines.simulation.rng().below(150));
            let wait = |env: Env| async move { env.sleep(Duration::from_secs(20)).await };
            let _ = machines.server_node.try_run(0, wait);
            machines.server_node.cancel_crash();
            machines.server_node.crash();
            let fixture = machines.start(options());
            interrupted += usize::from(is_half_done(&fixture));
            // The job resumes one second after the restart.
            machines.run(async {
                let mut client = fixture.client().await;
                action.interfere(&mut client, turn, &mut newer).await;
                if turn == 3 {
                    let job = ended(&fixture, &mut client).await;
                    assert_eq!(job["state"], "done", "{job}");
                    let results = results(&mut client).await;
                    action.check(&mut client, &newer, &results).await;
                }
            });
        }
    }
    assert!(interrupted > 0, "no seed crashes while the job works");
}

#[test]
fn a_job_that_copies_goes_on_after_crashes() {
    survive_crashes(Action::Copy);
}

#[test]
fn a_job_that_moves_goes_on_after_crashes() {
    survive_crashes(Action::Move);
}

#[test]
fn a_job_that_deletes_goes_on_after_crashes() {
    survive_crashes(Action::Delete);
}

#[test]
fn a_job_that_deletes_versions_goes_on_after_crashes() {
    survive_crashes(Action::DeleteVersions);
}

#[test]
fn a_job_that_restores_goes_on_after_crashes() {
    survive_crashes(Action::Restore);
}

#[test]
fn a_job_that_tags_goes_on_after_crashes() {
    survive_crashes(Action::Tag);
}

async fn put_objects(client: &mut Client) {
    for bucket in ["/source", "/target"] {
        client.put(bucket, "").await.expect(200);
    }
    for number in 0..OBJECTS {
        client.put(&source(number), number.to_string()).await.expect(200);
    }
}

#[test]
fn a_job_skips_and_reports_what_is_newer() {
    with_options(0, options(), |fixture| async move {
        let mut client = fixture.client().await;
        put_objects(&mut client).await;
        // This target object is older than the job, so the job replaces it.
        client.put("/target/out/00", "older").await.expect(200);
        let to = json!({ "to": { "bucket": "target", "prefix": "out/" } });
        let objects = json!({ "bucket": "source", "prefix": "in/" });
        start(&mut client, json!({ "action": { "move": to }, "objects": objects })).await;
        // After 10 ms the job has not yet reached the two objects that are overwritten below.
        fixture.env.sleep(Duration::from_millis(10)).await;
        client.put("/target/out/39", "newer").await.expect(200);
        client.put("/source/in/38", "newer").await.expect(200);
        let job = ended(&fixture, &mut client).await;
        let counts = ["state", "done", "skipped", "failed"].map(|name| job[name].clone());
        assert_eq!(counts, [json!("done"), json!(38), json!(2), json!(0)], "{job}");
        let skipped: BTreeSet<_> = (0..2).map(|at| job["problems"][at]["key"].as_str().unwrap()).collect();
        assert_eq!(skipped, BTreeSet::from(["in/38", "in/39"]));
        assert_eq!(client.get("/target/out/00").await.expect(200).text(), "0");
        assert_eq!(client.get("/target/out/39").await.expect(200).text(), "newer");
        assert_eq!(client.get("/source/in/39").await.expect(200).text(), "39");
        assert_eq!(client.get("/source/in/38").await.expect(200).text(), "newer");
    });
}

#[test]
fn a_job_that_is_dated_in_the_future_deletes_nothing_newer() {
    let machines = Machines::new(0, Coding::new(1, 1).unwrap());
    let fixture = machines.start(options());
    machines.run(async {
        let mut client = fixture.client().await;
        put_objects(&mut client).await;
        machines.server_node.jump_wall_clock(600_000);
        start(&mut client, json!({ "action": { "delete": {} }, "objects": { "bucket": "source" } })).await;
        machines.server_node.jump_wall_clock(-600_000);
        client.put("/source/in/39", "newer").await.expect(200);
        let job = ended(&fixture, &mut client).await;
        assert!(job["problems"].to_string().contains("dated in the future"), "{job}");
        assert_eq!(client.get("/source/in/39").await.expect(200).text(), "newer");
    });
}

#[test]
fn no_object_gets_an_empty_key() {
    with_options(0, options(), |fixture| async move {
        let mut client = fixture.client().await;
        put_objects(&mut client).await;
        // The prefix is the whole key of the only matching object, so the target key would be empty.
        let objects = json!({ "bucket": "source", "prefix": "in/07" });
        let to = json!({ "to": { "bucket": "target" } });
        start(&mut client, json!({ "action": { "move": to }, "objects": objects })).await;
        let job = ended(&fixture, &mut client).await;
        assert_eq!([&job["done"], &job["failed"]], [&json!(0), &json!(1)], "{job}");
        assert_eq!(client.get("/source/in/07").await.expect(200).text(), "7");
        client.delete("/target").await.expect(204);
    });
}

#[test]
fn a_job_may_do_what_its_starter_may_do_and_reports_the_rest() {
    with_options(0, options(), |fixture| async move {
        let mut root = fixture.client().await;
        put_objects(&mut root).await;
        let most = json!([
            { "Effect": "Allow", "Action": ["s3:*", "admin:*"], "Resource": "*" },
            { "Effect": "Deny", "Action": "s3:DeleteObject", "Resource": "arn:aws:s3:::source/in/1*" },
            { "Effect": "Deny", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::target/out/*" },
            { "Effect": "Deny", "Action": "s3:PutObject", "Resource": "arn:aws:s3:::target/out/07" },
        ]);
        put_policy(&fixture, "most", most).await;
        let mut alice = user(&fixture, "alice", &["most"]).await;
        let objects = json!({ "bucket": "source", "prefix": "in/" });
        // A copy needs no permission to read the object that it replaces. A move does not copy an object that
        // it may not delete.
        for number in 0..OBJECTS {
            root.put(&target(number), "older").await.expect(200);
        }
        let to = json!({ "to": { "bucket": "target", "prefix": "out/" } });
        start(&mut alice, json!({ "action": { "move": to }, "objects": objects })).await;
        let job = ended(&fixture, &mut root).await;
        assert_eq!([&job["done"], &job["failed"]], [OBJECTS - 11, 11], "{job}");
        assert!(job["problems"][0]["why"].as_str().unwrap().starts_with("AccessDenied"), "{job}");
        for number in 0..OBJECTS {
            let is_denied = number == 7 || number / 10 == 1;
            let expected = if is_denied { "older".to_owned() } else { number.to_string() };
            assert_eq!(root.get(&target(number)).await.expect(200).text(), expected);
            root.get(&source(number)).await.expect(if is_denied { 200 } else { 404 });
        }

        // Once the user who started a job is removed, the job has no permissions.
        let task = json!({ "action": { "tag": { "tags": { "a": "b c" } } }, "objects": objects });
        let id = start(&mut alice, task).await;
        let remove = json!({ "removeUser": { "name": "alice" } });
        root.post(IDENTITIES, remove.to_string()).await.expect(204);
        let job = ended(&fixture, &mut root).await;
        assert_eq!((&job["id"], &job["state"], &job["done"]), (&json!(id), &json!("failed"), &json!(0)));
        assert!(job["why"].as_str().unwrap().starts_with("InvalidAccessKeyId"), "{job}");
    });
}

#[test]
fn a_job_waits_for_the_limits_of_its_starter_and_leaves_them_their_requests() {
    with_options(0, options(), |fixture| async move {
        let mut root = fixture.client().await;
        put_objects(&mut root).await;
        let all = json!([{ "Effect": "Allow", "Action": ["s3:*", "admin:*"], "Resource": "*" }]);
        let mut alice = user_with(&fixture, "alice", all).await;
        let limits = json!({ "requestsPerSecond": 2, "concurrentRequests": 1 });
        identities(&fixture, json!({ "limit": { "of": { "user": "alice" }, "limits": limits } })).await;
        let began = fixture.env.now();
        start(&mut alice, json!({ "action": { "delete": {} }, "objects": { "bucket": "source" } })).await;
        for _ in 0..5 {
            fixture.env.sleep(Duration::from_secs(1)).await;
            alice.get(JOBS).await.expect(200);
        }
        let job = ended(&fixture, &mut root).await;
        assert_eq!([&job["done"], &job["failed"]], [OBJECTS, 0], "{job}");
        assert!(fixture.env.now().since(began) > Duration::from_secs(OBJECTS / 2 - 2));
    });
}

#[test]
fn a_job_is_tried_out_paused_resumed_and_cancelled() {
    with_options(0, options(), |fixture| async move {
        let mut client = fixture.client().await;
        put_objects(&mut client).await;
        let keys = format!("in/00\r\n\nin/01\nin/none\n{}\nin/02", "x".repeat(2000));
        client.put("/target/keys", keys).await.expect(200);
        let task = |is_dry_run: bool| {
            json!({ "action": { "tag": { "tags": { "a": "b c" } } }, "objects": { "bucket": "source" },
                "keys": { "bucket": "target", "key": "keys" }, "dryRun": is_dry_run })
        };
        let counts = |job: &Value| ["state", "done", "failed"].map(|name| job[name].clone());
        start(&mut client, task(true)).await;
        let job = ended(&fixture, &mut client).await;
        assert_eq!(counts(&job), [json!("done"), json!(3), json!(2)], "{job}");
        assert!(client.get("/source/in/01?tagging").await.expect(200).elements("Key").is_empty());

        let id = start(&mut client, task(false)).await;
        let mut change =
            async |what: &str| client.post(JOBS, json!({ what: { "job": id } }).to_string()).await;
        assert_eq!(json_of(&change("pause").await.expect(200))["state"], "paused");
        fixture.env.sleep(Duration::from_secs(5)).await;
        assert_eq!(json_of(&change("pause").await.expect(200))["done"], 0);
        change("resume").await.expect(200);
        fixture.env.sleep(Duration::from_secs(60)).await;
        // The job has already finished, so it cannot be cancelled.
        change("cancel").await.expect(409);
        let job = ended(&fixture, &mut client).await;
        assert_eq!(counts(&job), [json!("done"), json!(3), json!(2)], "{job}");
        let tags = client.get("/source/in/01?tagging").await.expect(200);
        assert_eq!([tags.elements("Key"), tags.elements("Value")], [["a"], ["b c"]]);

        let missing = json!({ "pause": { "job": "none" } });
        client.post(JOBS, missing.to_string()).await.expect(404);
        let objects = json!({ "bucket": "source" });
        let id = start(&mut client, json!({ "action": { "delete": {} }, "objects": objects })).await;
        client.post(JOBS, json!({ "cancel": { "job": id } }).to_string()).await.expect(200);
        fixture.env.sleep(Duration::from_secs(5)).await;
        let left = client.get("/source?list-type=2").await.expect(200).elements("Key").len();
        assert_eq!(left as u64, OBJECTS);
    });
}

#[test]
fn what_can_only_fail_is_refused_at_the_start() {
    with_options(0, options(), |fixture| async move {
        let mut client = fixture.client().await;
        put_objects(&mut client).await;
        let objects = json!({ "bucket": "source", "prefix": "in/" });
        let among = json!({ "bucket": "source", "prefix": "in/x" });
        let tag = |number: i32| (format!("{number}{}", "字".repeat(127)), "字".repeat(256));
        let tags: BTreeMap<String, String> = (0..10).map(tag).collect();
        for (task, why) in [
            (json!({ "action": { "copy": { "to": among } }, "objects": objects }), "among the objects"),
            (json!({ "action": { "delete": {} }, "objects": objects, "report": among }), "among the objects"),
            (json!({ "action": { "tag": { "tags": tags } }, "objects": objects }), "fewer tags"),
            (json!({ "action": { "delete": {} }, "objects": objects, "parallel": 101 }), "1 to 100"),
            (json!({ "action": { "delete": {} }, "objects": { "bucket": "none" } }), "bucket does not exist"),
        ] {
            let refused = client.post(JOBS, json!({ "start": task }).to_string()).await;
            assert!(refused.status >= 400 && refused.text().contains(why), "{}", refused.text());
        }
        assert_eq!(json_of(&client.get(JOBS).await.expect(200)), json!([]));
    });
}

/// Tagging does not change an object's modification time, so the job still moves an object that was tagged
/// after its start. The job must move the new tags too.
#[test]
fn a_move_loses_no_tags_that_a_client_sets_meanwhile() {
    // Counts the rounds of tagging that overlapped with the job's work.
    let meanwhile = Cell::new(0);
    for seed in 0..4 {
        with_options(seed, options(), async |fixture| {
            let mut client = fixture.client().await;
            put_objects(&mut client).await;
            let to = json!({ "to": { "bucket": "target", "prefix": "out/" } });
            let objects = json!({ "bucket": "source", "prefix": "in/" });
            start(&mut client, json!({ "action": { "move": to }, "objects": objects, "parallel": 4 })).await;
            fixture.env.sleep(Duration::from_millis(900)).await;
            let mut tags = BTreeMap::new();
            for turn in 0.. {
                let mut is_moved = true;
                for number in (0..OBJECTS).rev() {
                    let tag = format!("<Tag><Key>turn</Key><Value>{turn}</Value></Tag>");
                    let tag = format!("<Tagging><TagSet>{tag}</TagSet></Tagging>");
                    if client.put(&format!("{}?tagging", source(number)), tag).await.status == 200 {
                        is_moved = false;
                        tags.insert(number, turn.to_string());
                    }
                }
                let job = json_of(&client.get(JOBS).await.expect(200))[0].clone();
                if is_moved || job["state"] != "running" {
                    break;
                }
                meanwhile.set(meanwhile.get() + usize::from(job["done"] != 0));
            }
            let job = ended(&fixture, &mut client).await;
            assert_eq!(job["state"], "done", "{job}");
            for (number, tag) in tags {
                let path = match client.get(&source(number)).await.status {
                    200 => source(number),
                    _ => target(number),
                };
                let found = client.get(&format!("{path}?tagging")).await.expect(200);
                assert_eq!(found.element("Value"), Some(tag), "{path}");
            }
        });
    }
    assert!(meanwhile.get() > 0, "the job has ended before a tag was set");
}

#[test]
fn a_job_fails_with_its_reason_if_its_keys_or_buckets_are_replaced() {
    with_options(0, options(), |fixture| async move {
        let mut client = fixture.client().await;
        put_objects(&mut client).await;
        client.put("/target/keys", "in/00\n").await.expect(200);
        let keys = json!({ "bucket": "target", "key": "keys" });
        let task = |objects: &str| json!({ "action": { "delete": {} }, "objects": { "bucket": objects }, "keys": keys });
        // A user who may overwrite the key list must not be able to choose what an administrator's job
        // deletes.
        start(&mut client, task("source")).await;
        client.put("/target/keys", "in/01\n").await.expect(200);
        let job = ended(&fixture, &mut client).await;
        assert_eq!((&job["state"], &job["done"]), (&json!("failed"), &json!(0)));
        assert!(job["why"].as_str().unwrap().contains("has changed since"), "{job}");
        client.get("/source/in/01").await.expect(200);

        client.put("/other", "").await.expect(200);
        start(&mut client, task("other")).await;
        client.delete("/other").await.expect(204);
        client.put("/other", "").await.expect(200);
        client.put("/other/in/01", "").await.expect(200);
        let job = ended(&fixture, &mut client).await;
        assert!(job["why"].as_str().unwrap().contains("a new one has its name"), "{job}");
        client.get("/other/in/01").await.expect(200);
    });
}

#[test]
fn a_job_that_can_never_read_its_keys_fails_with_the_reason() {
    with_options(0, options(), |fixture| async move {
        let mut client = fixture.client().await;
        put_objects(&mut client).await;
        // The key list is too large to be stored inline, so it has chunks that can be damaged.
        let keys: String = (0..5000).map(|number| format!("in/{number:02}\n")).collect();
        client.put("/target/keys", keys).await.expect(200);
        fixture.damage(b"in/00\nin/01\n");
        let keys = json!({ "bucket": "target", "key": "keys" });
        let objects = json!({ "bucket": "source" });
        start(&mut client, json!({ "action": { "delete": {} }, "objects": objects, "keys": keys })).await;
        let job = ended(&fixture, &mut client).await;
        assert_eq!((&job["state"], &job["done"]), (&json!("failed"), &json!(0)), "{job}");
        assert!(job["why"].as_str().unwrap().starts_with("ServiceUnavailable"), "{job}");
    });
}

#[test]
fn what_is_done_counts_even_if_the_report_cannot_be_written() {
    with_options(0, options(), |fixture| async move {
        let mut root = fixture.client().await;
        put_objects(&mut root).await;
        let all_but = |denied: &str| {
            json!([
                { "Effect": "Allow", "Action": ["s3:*", "admin:*"], "Resource": "*" },
                { "Effect": "Deny", "Action": denied, "Resource": "arn:aws:s3:::target/*" },
            ])
        };
        put_policy(&fixture, "most", all_but("s3:PutObject")).await;
        let mut alice = user(&fixture, "alice", &["most"]).await;
        let objects = json!({ "bucket": "source", "prefix": "in/" });
        let task = json!({ "action": { "delete": {} }, "objects": objects, "report": { "bucket": "target" }, "parallel": 2 });
        let id = start(&mut alice, task).await;
        let job = ended(&fixture, &mut root).await;
        let done = job["done"].as_u64().unwrap();
        assert!(job["state"] == "failed" && (1..OBJECTS).contains(&done), "{job}");
        assert!(job["why"].as_str().unwrap().starts_with("AccessDenied"), "{job}");
        let left = root.get("/source?list-type=2").await.expect(200).elements("Key").len();
        assert_eq!(left as u64 + done, OBJECTS);

        put_policy(&fixture, "most", all_but("s3:PutObjectAcl")).await;
        root.post(JOBS, json!({ "resume": { "job": id } }).to_string()).await.expect(200);
        let job = ended(&fixture, &mut root).await;
        assert_eq!((&job["state"], &job["done"]), (&json!("done"), &json!(OBJECTS)), "{job}");
        let summary = root.get(&format!("/target/{id}/summary.json")).await.expect(200);
        assert_eq!([&json_of(&summary)["state"], &json_of(&summary)["done"]], [&job["state"], &job["done"]]);
    });
}

/// Runs a job on the objects of the bucket `source` that `list` names, and returns the finished job.
async fn with_list(
    fixture: &Fixture,
    client: &mut Client,
    action: Action,
    list: &[u8],
    is_dry_run: bool,
) -> Value {
    client.put("/target/keys", list.to_vec()).await.expect(200);
    let task = json!({ "action": action.to_json(), "objects": { "bucket": "source" },
        "keys": { "bucket": "target", "key": "keys" }, "dryRun": is_dry_run });
    start(client, task).await;
    ended(fixture, client).await
}

fn counts_of(job: &Value) -> [u64; 4] {
    ["done", "skipped", "failed", "missing"].map(|name| job[name].as_u64().unwrap())
}

#[test]
fn keys_that_do_not_exist_are_counted_apart_by_every_action() {
    with_options(0, options(), |fixture| async move {
        let mut client = fixture.client().await;
        put_objects(&mut client).await;
        client.put("/source?versioning", VERSIONED).await.expect(200);
        let actions = [
            Action::Delete,
            Action::DeleteVersions,
            Action::Copy,
            Action::Move,
            Action::Restore,
            Action::Tag,
        ];
        for (number, action) in actions.into_iter().enumerate() {
            let list = format!("in/{number:02}\nin/none\n");
            let is_deletion = matches!(action, Action::Delete | Action::DeleteVersions);
            if matches!(action, Action::Restore) {
                client.delete(&format!("/source/in/{number:02}")).await.expect(204);
            }
            for is_dry_run in [true, false] {
                let job = with_list(&fixture, &mut client, action, list.as_bytes(), is_dry_run).await;
                assert_eq!(counts_of(&job), if is_deletion { [1, 1, 0, 1] } else { [1, 0, 1, 1] }, "{job}");
                assert_eq!(
                    (&job["problems"][0]["key"], &job["problems"][0]["missing"]),
                    (&json!("in/none"), &json!(true))
                );
            }
        }
        // `in/00` has only a delete marker and a noncurrent version, so it counts as missing.
        let job = with_list(&fixture, &mut client, Action::Delete, b"in/00", false).await;
        assert_eq!(counts_of(&job), [0, 1, 0, 1], "{job}");
    });
}

#[test]
fn a_list_is_read_however_it_was_saved_or_its_lines_fail_with_the_cause() {
    with_options(0, options(), |fixture| async move {
        let mut client = fixture.client().await;
        put_objects(&mut client).await;
        let utf16 = "\u{feff}in/04\r\nin/05\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
        for list in ["\u{feff}in/00\nin/01".into(), b"in/02\rin/03\r".to_vec(), utf16] {
            let job = with_list(&fixture, &mut client, Action::Delete, &list, false).await;
            assert_eq!(counts_of(&job), [2, 0, 0, 0], "{job}");
        }
        for (list, cause) in [
            ("source,in/06", "BUCKET,KEY"),
            ("in/06,source", "several columns"),
            ("s3://source/in/06", "begins with a bucket"),
            ("in/06\rin/07\n", "line ends"),
            ("\n\u{feff}in/06", "byte order mark"),
            ("in/06 ", "white space"),
            ("\"in/06\"", "quotes"),
        ] {
            let job = with_list(&fixture, &mut client, Action::Delete, list.as_bytes(), false).await;
            assert_eq!(counts_of(&job), [0, 0, 1, 0], "{job}");
            assert!(job["problems"][0]["why"].as_str().unwrap().contains(cause), "{job}");
        }
        let left = client.get("/source?list-type=2").await.expect(200).elements("Key");
        assert_eq!(left, (6..OBJECTS).map(|number| format!("in/{number:02}")).collect::<Vec<_>>());
    });
}
