//! Tests the replication of objects to other deployments.

mod access;
mod both_ways;
mod encryption;
mod locks;
mod refusals;
mod rule_changes;
mod versions;

use crate::client::{Client, Request};
use crate::fixture::{DAY, Fixture, Machines, VERSIONED, with_coding, with_options};
use buckets_engine::api::{LockChange, Retention, RetentionMode};
use buckets_env::sim::Simulation;
use buckets_ring::coding::Coding;
use buckets_s3_core::server::{
    HttpClient, HttpRequest, HttpResponse, Options, Replication, ReplicationTarget,
};
use futures::StreamExt;
use futures::future::join;
use serde_json::{Value, json};
use std::collections::{BTreeMap, VecDeque};
use std::fmt::{self, Debug, Formatter};
use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::time::Duration;

type Answer = Box<dyn FnOnce(Result<HttpResponse, String>) + Send>;

/// A fake remote S3 server. The test takes each request from a queue and decides how to answer it.
#[derive(Default)]
struct Other {
    requests: Mutex<VecDeque<(HttpRequest, Answer)>>,
    /// The ETag and body of each stored object, keyed by URL.
    objects: Mutex<BTreeMap<String, (String, Vec<u8>)>>,
    /// The source version that each stored object is a replica of, keyed by URL.
    sources: Mutex<BTreeMap<String, String>>,
    /// If set, all objects are reported as written by a client at this HTTP date, rather than as replicas.
    written_by_client: Mutex<Option<&'static str>>,
    /// The status and body of the response to GetBucketVersioning. `None` reports that versioning is enabled.
    versioning: Mutex<Option<(u16, &'static str)>>,
}

impl Debug for Other {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        out.write_str("Other")
    }
}

impl HttpClient for Other {
    fn send(&self, request: HttpRequest, answer: Answer) {
        if request.url == "https://other/photos/?versioning=" {
            let (status, body) = self.versioning.lock().unwrap().unwrap_or((200, VERSIONED));
            return answer(Ok(HttpResponse { status, headers: Vec::new(), body: body.into() }));
        }
        self.requests.lock().unwrap().push_back((request, answer));
    }
}

impl Other {
    async fn next(&self, fixture: &Fixture) -> (HttpRequest, Answer) {
        for _ in 0..100_000 {
            if let Some(request) = self.requests.lock().unwrap().pop_front() {
                return request;
            }
            fixture.env.sleep(Duration::from_millis(10)).await;
        }
        panic!("no request has come");
    }

    /// Answers a HEAD, or a conditional PUT or DELETE, as S3 would. Returns the status.
    async fn serve(&self, (mut request, answer): (HttpRequest, Answer)) -> u16 {
        let mut body = Vec::new();
        while let Some(block) = request.body.next().await {
            body.extend_from_slice(&block.unwrap());
            (request.taken)();
        }
        let header =
            |name: &str| request.headers.iter().find(|(known, _)| known == name).map(|(_, value)| value);
        assert!(header("authorization").is_some());
        let mut objects = self.objects.lock().unwrap();
        let present = objects.get(&request.url).map(|(etag, _)| etag.clone());
        let may_write = match (header("if-match"), header("if-none-match")) {
            (Some(etag), None) => present.as_ref() == Some(etag),
            (None, Some(_)) => present.is_none(),
            _ => false,
        };
        let mut sources = self.sources.lock().unwrap();
        let (status, etag) = match request.method {
            "HEAD" if present.is_none() => (404, None),
            "HEAD" => (200, present),
            _ if !may_write => (412, None),
            "PUT" => {
                assert_eq!(header("x-amz-replication-status").map(String::as_str), Some("REPLICA"));
                let source = header("x-buckets-source-version").unwrap();
                sources.insert(request.url.clone(), source.clone());
                let etag = format!("\"{}\"", body.len());
                objects.insert(request.url.clone(), (etag.clone(), body));
                (200, Some(etag))
            }
            _ => {
                objects.remove(&request.url);
                (204, None)
            }
        };
        let header = |name: &str, value: &str| (name.to_owned(), value.to_owned());
        let written_by_client = *self.written_by_client.lock().unwrap();
        let writer = if written_by_client.is_some() { "ORIGINAL" } else { "REPLICA" };
        let mut headers = vec![header("x-amz-replication-status", writer)];
        headers.extend(etag.map(|etag| header("etag", &etag)));
        headers.extend(sources.get(&request.url).map(|source| header("x-buckets-source-version", source)));
        headers.extend(written_by_client.map(|date| header("last-modified", date)));
        answer(Ok(HttpResponse { status, headers, body: Vec::new() }));
        status
    }

    /// Serves one request for each status in `expected`, and asserts that the request gets that status.
    async fn serve_next(&self, fixture: &Fixture, expected: &[u16]) {
        for status in expected {
            assert_eq!(self.serve(self.next(fixture).await).await, *status);
        }
    }

    async fn expect_no_request(&self, fixture: &Fixture) {
        fixture.env.sleep(Duration::from_secs(10)).await;
        assert!(self.requests.lock().unwrap().is_empty());
    }

    /// Serves the requests of a multipart upload. `expected` lists the method and query of each request.
    async fn serve_upload(&self, fixture: &Fixture, expected: &[&str]) {
        for expected in expected {
            let (mut request, answer) = self.next(fixture).await;
            let mut received = Vec::new();
            while let Some(block) = request.body.next().await {
                received.extend_from_slice(&block.unwrap());
                (request.taken)();
            }
            let query = request.url.split_once('?').map_or("", |(_, query)| query);
            assert_eq!(format!("{} {query}", request.method), *expected);
            let mut parts = self.objects.lock().unwrap();
            if let Some(number) = query.strip_prefix("partNumber=") {
                let number = number.split('&').next().unwrap();
                parts.insert(number.to_owned(), ("etag".to_owned(), received));
            }
            let list = parts.iter().map(|(number, (etag, part))| {
                let size = part.len();
                format!(
                    "<Part><PartNumber>{number}</PartNumber><ETag>{etag}</ETag><Size>{size}</Size></Part>"
                )
            });
            let body = match (request.method, query) {
                ("GET", _) => format!("<ListPartsResult>{}</ListPartsResult>", list.collect::<String>()),
                (_, "uploads=") => {
                    "<InitiateMultipartUploadResult><UploadId>id</UploadId></InitiateMultipartUploadResult>"
                        .to_owned()
                }
                _ => "<CompleteMultipartUploadResult><ETag>etag</ETag></CompleteMultipartUploadResult>"
                    .to_owned(),
            };
            let status = if request.method == "HEAD" { 404 } else { 200 };
            let headers = vec![("etag".to_owned(), "etag".to_owned())];
            answer(Ok(HttpResponse { status, headers, body: body.into_bytes() }));
        }
    }
}

pub(crate) const RULES: &str = "<ReplicationConfiguration><Role/><Rule><Status>Enabled</Status><Prefix/><Destination>\
    <Bucket>arn:aws:s3:::backup</Bucket></Destination></Rule></ReplicationConfiguration>";

/// The method and query of the ListParts request.
const LIST: &str = "GET max-parts=100&part-number-marker=0&uploadId=id";

fn rules_with_tag() -> String {
    RULES.replace("<Prefix/>", "<Filter><Tag><Key>team</Key><Value>a b</Value></Tag></Filter>")
}

async fn put_in_parts(client: &mut Client) {
    let upload = client.post("/bucket/key?uploads", "").await.expect(200).element("UploadId").unwrap();
    let mut parts = String::new();
    // The last part may be empty, and counts for the ETag.
    for (number, size) in [(1, 5 << 20), (2, 0)] {
        let target = format!("/bucket/key?partNumber={number}&uploadId={upload}");
        let part = client.put(&target, vec![0_u8; size]).await.expect(200);
        let etag = part.header("etag").unwrap();
        parts += &format!("<Part><PartNumber>{number}</PartNumber><ETag>{etag}</ETag></Part>");
    }
    let parts = format!("<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>");
    client.post(&format!("/bucket/key?uploadId={upload}"), parts).await.expect(200);
}

fn options(other: &Arc<Other>) -> Options {
    let target = ReplicationTarget {
        scheme: "https://".to_owned(),
        host: "other".to_owned(),
        bucket: "photos".to_owned(),
        access_key: "key".to_owned(),
        secret_key: "secret".to_owned(),
        region: "us-east-1".to_owned(),
        allows_permanent_deletes: true,
    };
    let targets = BTreeMap::from([("backup".to_owned(), target)]);
    Options { replication: Some(Replication { targets, http: other.clone() }), ..Options::default() }
}

/// Returns server options with the replication target that [`RULES`] names.
pub(crate) fn options_with_target() -> Options {
    options(&Arc::default())
}

/// Runs `test` with a versioned bucket, on a server whose replication target is the fake server `Other`.
fn with_other<F: Future<Output = ()>>(test: impl Fn(Fixture, Client, Arc<Other>) -> F) {
    let other = Arc::new(Other::default());
    let machines = Machines::within(&Rc::new(Simulation::new(0)), "server", Coding::new(1, 1).unwrap());
    let fixture = machines.start(options(&other));
    machines.run(async {
        let mut client = fixture.client().await;
        client.put("/bucket", "").await.expect(200);
        client.put("/bucket?versioning", VERSIONED).await.expect(200);
        test(fixture.clone(), client, other).await;
    });
    assert_eq!(fixture.panics(), 0);
}

async fn start_job(client: &mut Client) {
    let job = json!({ "start": { "action": { "replicate": {} }, "objects": { "bucket": "bucket" } } });
    client.post("/buckets/admin/v1/batch-jobs", job.to_string()).await.expect(200);
}

/// Checks the state of the only job, and how many objects are done, skipped and failed. Returns its record.
async fn expect_job(fixture: &Fixture, state: &str, counts: [usize; 3]) -> String {
    let jobs = fixture.client().await.get("/buckets/admin/v1/batch-jobs").await.expect(200);
    let job = serde_json::from_slice::<Value>(&jobs.body).unwrap()[0].take();
    let found = json!([job["state"], [job["done"], job["skipped"], job["failed"]]]);
    assert_eq!(found, json!([state, counts]), "{job}");
    job.to_string()
}

/// The target is unreachable for longer than a single request is retried.
#[test]
fn a_job_that_replicates_waits_for_its_target() {
    const OBJECTS: usize = 20;
    with_other(|fixture, mut client, other| async move {
        for number in 0..OBJECTS {
            client.put(&format!("/bucket/{number}"), "x").await.expect(200);
        }
        client.put("/bucket?replication", RULES).await.expect(200);
        start_job(&mut client).await;
        let began = fixture.env.now();
        while other.objects.lock().unwrap().len() < OBJECTS {
            let (request, answer) = other.next(&fixture).await;
            if fixture.env.now().since(began) < Duration::from_secs(300) {
                answer(Err("connection refused".to_owned()))
            } else {
                other.serve((request, answer)).await;
            }
        }
        fixture.env.sleep(Duration::from_secs(10)).await;
        expect_job(&fixture, "done", [OBJECTS, 0, 0]).await;
    });
}

#[test]
fn a_job_replicates_the_version_to_which_the_rule_applies() {
    with_other(|fixture, mut client, other| async move {
        let put = Request::new("PUT", "/bucket/key").header("x-amz-tagging", "team=a+b");
        client.send(put.body("x")).await.expect(200);
        client.put("/bucket?replication", rules_with_tag()).await.expect(200);
        start_job(&mut client).await;
        other.serve_next(&fixture, &[404]).await;
        let head = other.next(&fixture).await;
        client.put("/bucket/key", "without tags").await.expect(200);
        assert_eq!(other.serve(head).await, 404);
        other.serve_next(&fixture, &[200]).await;
        assert_eq!(other.objects.lock().unwrap()["https://other/photos/key"].1, b"x");
    });
}

/// The newer version is written while the bucket has no replication rule, so only a job copies it.
#[test]
fn a_job_replaces_copies_of_older_versions() {
    with_other(|fixture, mut client, other| async move {
        client.put("/bucket?replication", RULES).await.expect(200);
        client.put("/bucket/key", "1").await.expect(200);
        other.serve_next(&fixture, &[404, 200]).await;
        client.delete("/bucket?replication").await.expect(204);
        client.put("/bucket/key", "22").await.expect(200);
        client.put("/bucket?replication", RULES).await.expect(200);
        // The second job finds nothing to do.
        for expected in [&[200, 200, 200][..], &[200]] {
            start_job(&mut client).await;
            other.serve_next(&fixture, expected).await;
            other.expect_no_request(&fixture).await;
        }
        assert_eq!(other.objects.lock().unwrap()["https://other/photos/key"].1, b"22");
    });
}

/// If the job sent its copy outside the replication queue, the deletion would find nothing at the target, and
/// the copy would arrive afterwards.
#[test]
fn changes_wait_for_the_copy_of_a_job_even_if_it_crashes() {
    let other = Arc::new(Other::default());
    let machines = Machines::new(0, Coding::new(1, 1).unwrap());
    let fixture = machines.start(options(&other));
    machines.run(async {
        let mut client = fixture.client().await;
        client.put("/bucket", "").await.expect(200);
        client.put("/bucket?versioning", VERSIONED).await.expect(200);
        client.put("/bucket/key", "1").await.expect(200);
        client.put("/bucket?replication", RULES).await.expect(200);
        start_job(&mut client).await;
        let mut put = other.next(&fixture).await;
        while put.0.method == "HEAD" {
            other.serve(put).await;
            put = other.next(&fixture).await;
        }
        client.delete("/bucket/key").await.expect(204);
        other.expect_no_request(&fixture).await;
        assert_eq!(other.serve((put.0, Box::new(|_| ()))).await, 200);
        // The node never receives the response to its PUT.
        std::mem::forget(put.1);
    });
    drop(fixture);
    machines.server_node.crash();
    let fixture = machines.start(options(&other));
    machines.run(async {
        other.serve_next(&fixture, &[200, 200, 204]).await;
        other.expect_no_request(&fixture).await;
        assert!(other.objects.lock().unwrap().is_empty());
    });
}

/// The object changes after the job has read it, and before the job has queued that version.
#[test]
fn a_job_queues_only_the_current_version() {
    let tags = "<Tagging><TagSet><Tag><Key>team</Key><Value>c</Value></Tag></TagSet></Tagging>";
    let tag = Request::new("PUT", "/bucket/key?tagging").body(tags);
    let put = Request::new("PUT", "/bucket/key").body("22");
    let delete = Request::new("DELETE", "/bucket/key");
    for (request, copied, counts) in
        [(tag, true, [1, 0, 0]), (put, false, [0, 1, 0]), (delete, false, [0, 1, 0])]
    {
        let request = std::cell::Cell::new(Some(request));
        with_other(async |fixture, mut client, other| {
            client.put("/bucket/key", "1").await.expect(200);
            client.put("/bucket?replication", RULES).await.expect(200);
            start_job(&mut client).await;
            let head = other.next(&fixture).await;
            // The rule is removed during the change, so that only the job replicates anything.
            client.delete("/bucket?replication").await.expect(204);
            assert!(client.send(request.take().unwrap()).await.status < 300);
            client.put("/bucket?replication", RULES).await.expect(200);
            other.serve(head).await;
            if copied {
                other.serve_next(&fixture, &[404, 404, 200]).await;
            }
            other.expect_no_request(&fixture).await;
            expect_job(&fixture, "done", counts).await;
        });
    }
}

#[test]
fn a_job_reports_why_the_target_has_refused_an_object() {
    for (status, code) in [(400, "EntityTooLarge"), (403, "AccessDenied"), (400, "QuotaExceeded")] {
        with_other(|fixture, mut client, other| async move {
            client.put("/bucket/key", "1").await.expect(200);
            client.put("/bucket?replication", RULES).await.expect(200);
            start_job(&mut client).await;
            for _ in 0..600 {
                fixture.env.sleep(Duration::from_millis(100)).await;
                let next = other.requests.lock().unwrap().pop_front();
                match next {
                    Some((request, answer)) if request.url == "https://other/photos/" => {
                        answer(Ok(HttpResponse { status: 200, ..HttpResponse::default() }));
                    }
                    Some(put) if put.0.method == "PUT" => refuse(put, status, code),
                    Some(head) => drop(other.serve(head).await),
                    None => {}
                }
            }
            let job = expect_job(&fixture, "done", [0, 0, 1]).await;
            assert!(job.contains(code), "{job}");
            let status = status_of(&mut fixture.client().await, "key").await.0;
            assert_eq!(status.as_deref(), Some("FAILED"));
        });
    }
}

#[test]
fn a_job_stops_waiting_if_the_rule_is_removed() {
    with_other(|fixture, mut client, other| async move {
        client.put("/bucket/key", "1").await.expect(200);
        client.put("/bucket?replication", RULES).await.expect(200);
        start_job(&mut client).await;
        other.serve_next(&fixture, &[404]).await;
        let (_, answer) = other.next(&fixture).await;
        // The job stores its count of objects in its record, which ends the first step early. The next step
        // sends this HEAD again.
        other.serve_next(&fixture, &[404]).await;
        fixture.client().await.delete("/bucket?replication").await.expect(204);
        answer(Err("the connection was closed".to_owned()));
        other.expect_no_request(&fixture).await;
        expect_job(&fixture, "done", [0, 1, 0]).await;
    });
}

/// Another change replicates the version after the job has checked the target. This target does not report
/// the source version of its objects.
#[test]
fn a_version_that_a_job_finds_there_says_that_it_was_copied() {
    with_other(|fixture, mut client, other| async move {
        let etag = client.put("/bucket/key", "1").await.expect(200).header("etag").unwrap().to_owned();
        client.put("/bucket?replication", RULES).await.expect(200);
        start_job(&mut client).await;
        other.serve_next(&fixture, &[404]).await;
        other.objects.lock().unwrap().insert("https://other/photos/key".to_owned(), (etag, b"1".to_vec()));
        other.serve_next(&fixture, &[200]).await;
        other.expect_no_request(&fixture).await;
        assert_eq!(status_of(&mut client, "key").await.0.as_deref(), Some("COMPLETED"));
    });
}

#[test]
fn what_a_job_queues_is_in_no_change_feed() {
    with_other(|fixture, mut client, other| async move {
        let feed = "<NotificationConfiguration><EventBridgeConfiguration/></NotificationConfiguration>";
        client.put("/bucket?notification", feed).await.expect(200);
        client.put("/bucket/key", "1").await.expect(200);
        client.put("/bucket?replication", RULES).await.expect(200);
        start_job(&mut client).await;
        other.serve_next(&fixture, &[404, 404, 200]).await;
        other.expect_no_request(&fixture).await;
        let changes = fixture.client().await.get("/bucket?changes").await.expect(200).text();
        assert!(changes.contains("ObjectCreated") && !changes.contains("Replication"), "{changes}");
    });
}

/// A former leader that was paused may send a request long after the next leader has replicated newer
/// versions.
#[test]
fn a_request_that_arrives_late_replaces_nothing_newer() {
    with_other(|fixture, mut client, other| async move {
        client.put("/plain", "").await.expect(200);
        client.put("/plain?replication", RULES).await.expect_error(400, "InvalidRequest");
        client.put("/bucket?replication", RULES).await.expect(200);

        client.put("/bucket/key", "1").await.expect(200);
        other.serve_next(&fixture, &[404]).await;
        let late = other.next(&fixture).await;
        assert_eq!(late.0.method, "PUT");
        let waiting = fixture.store.status().await.unwrap().own.events.remove("replication/backup").unwrap();
        assert!(waiting.count == 1 && waiting.oldest_ms.is_some(), "{waiting:?}");
        client.put("/bucket/key", "22").await.expect(200);
        // The unanswered PUT of the first version is abandoned and sent again. The second version follows.
        other.serve_next(&fixture, &[404, 200, 200, 200]).await;
        assert_eq!(other.serve(late).await, 412);
        let objects = other.objects.lock().unwrap().clone();
        assert_eq!(objects["https://other/photos/key"].1, b"22");

        // Reconnect, because the server has closed the idle connection.
        let mut client = fixture.client().await;
        // Clients have failed over to the target, and have written a newer object there.
        *other.written_by_client.lock().unwrap() = Some("Fri, 01 Jan 2100 00:00:00 GMT");
        client.put("/bucket/key", "333").await.expect(200);
        other.serve_next(&fixture, &[200]).await;
        *other.written_by_client.lock().unwrap() = Some("Thu, 01 Jan 1970 00:00:00 GMT");
        client.delete("/bucket/key").await.expect(204);
        other.serve_next(&fixture, &[200, 204]).await;
        assert!(other.objects.lock().unwrap().is_empty());
        // Other accounts may not use the deployment's replication targets. Also checks that replication rules
        // and notification settings do not overwrite each other.
        let (_, mut tenant) = crate::access::account(&fixture, "tenant").await;
        tenant.put("/theirs", "").await.expect(200);
        tenant.put("/theirs?versioning", VERSIONED).await.expect(200);
        tenant.put("/theirs?replication", RULES).await.expect_error(403, "AccessDenied");
        let feed = "<NotificationConfiguration><EventBridgeConfiguration/></NotificationConfiguration>";
        client.put("/bucket?notification", feed).await.expect(200);
        client.get("/bucket?replication").await.expect(200);
        client.delete("/bucket?replication").await.expect(204);
        client.get("/bucket?replication").await.expect_error(404, "ReplicationConfigurationNotFoundError");
        assert!(client.get("/bucket?notification").await.text().contains("EventBridge"));
    });
}

/// Removes the disk whose voters are the leaders, and returns before new leaders are elected.
async fn remove_leader(fixture: &Fixture) {
    for number in 0..3 {
        let disk = fixture.disk(number);
        disk.remove();
        while fixture.store.absent_disks().is_empty() {
            fixture.env.sleep(Duration::from_micros(200)).await;
        }
        if !fixture.store.leads_root() {
            return;
        }
        disk.restore();
        fixture.env.sleep(Duration::from_secs(10)).await;
    }
    panic!("no disk leads");
}

/// The former leader has sent a HEAD to the target. The response may already describe a copy by the next
/// leader, so the former leader must not act on it.
#[test]
fn a_former_leader_changes_nothing() {
    let other = Arc::new(Other::default());
    with_coding(0, Coding::new(1, 2).unwrap(), options(&other), async |fixture| {
        let mut client = fixture.client().await;
        client.put("/bucket", "").await.expect(200);
        client.put("/bucket?versioning", VERSIONED).await.expect(200);
        client.put("/bucket?replication", RULES).await.expect(200);
        // Waits until the same disk leads the root group and the partition.
        fixture.env.sleep(Duration::from_secs(20)).await;
        client.put("/bucket/key", "x").await.expect(200);
        let asked = other.next(&fixture).await;
        remove_leader(&fixture).await;
        assert_eq!(other.serve(asked).await, 404);
        // The next leader sends its own HEAD.
        let mut request = other.next(&fixture).await;
        assert_eq!(request.0.method, "HEAD");
        while other.serve(request).await == 404 {
            request = other.next(&fixture).await;
        }
        assert_eq!(other.objects.lock().unwrap().len(), 1);
    });
}

#[test]
fn a_copy_whose_answer_was_lost_is_not_sent_again() {
    with_other(|fixture, mut client, other| async move {
        client.put("/bucket?replication", RULES).await.expect(200);
        client.put("/bucket/key", "x").await.expect(200);
        other.serve_next(&fixture, &[404]).await;
        let (request, answer) = other.next(&fixture).await;
        let lost: Answer = Box::new(|_| ());
        assert_eq!(other.serve((request, lost)).await, 200);
        answer(Err("the connection was closed".to_owned()));
        other.serve_next(&fixture, &[200]).await;
        other.expect_no_request(&fixture).await;
    });
}

/// Returns the `x-amz-replication-status` and `Last-Modified` headers that clients see for an object.
async fn status_of(client: &mut Client, key: &str) -> (Option<String>, String) {
    let head = client.send(Request::new("HEAD", &format!("/bucket/{key}"))).await.expect(200);
    let header = |name| head.header(name).map(str::to_owned);
    (header("x-amz-replication-status"), header("last-modified").unwrap())
}

#[test]
fn a_copy_that_was_made_before_a_crash_is_not_made_again() {
    let other = Arc::new(Other::default());
    let machines = Machines::new(0, Coding::new(1, 1).unwrap());
    let fixture = machines.start(options(&other));
    let mut first = String::new();
    machines.run(async {
        let mut client = fixture.client().await;
        client.put("/bucket", "").await.expect(200);
        client.put("/bucket?versioning", VERSIONED).await.expect(200);
        client.put("/bucket?replication", RULES).await.expect(200);
        // While this change stays unanswered, other finished changes are removed from the stored queue only
        // once a second. They are therefore still queued at the crash.
        client.put("/bucket/other", "x").await.expect(200);
        let _unanswered = other.next(&fixture).await;
        let put = client.put("/bucket/key", "1").await.expect(200);
        first = format!("key?versionId={}", put.header("x-amz-version-id").unwrap());
        client.put("/bucket/key", "22").await.expect(200);
        other.serve_next(&fixture, &[404, 200, 200, 200]).await;
        fixture.env.sleep(Duration::from_millis(50)).await;
        for version in [first.as_str(), "key"] {
            assert_eq!(status_of(&mut client, version).await.0.as_deref(), Some("COMPLETED"), "{version}");
        }
        let waiting = fixture.store.status().await.unwrap().own.events.remove("replication/backup").unwrap();
        assert_eq!(waiting.count, 3);
    });
    drop(fixture);
    machines.server_node.crash();
    let fixture = machines.start(options(&other));
    machines.run(async {
        other.serve_next(&fixture, &[404, 200]).await;
        other.expect_no_request(&fixture).await;
        let mut client = fixture.client().await;
        assert_eq!(status_of(&mut client, &first).await.0.as_deref(), Some("COMPLETED"));
    });
}

#[test]
fn an_object_says_whether_it_was_copied() {
    with_other(|fixture, mut client, other| async move {
        client.put("/bucket/before", "x").await.expect(200);
        client.put("/bucket?replication", RULES).await.expect(200);
        client.put("/bucket/key", "x").await.expect(200);
        let (status, modified) = status_of(&mut client, "key").await;
        assert_eq!(status.as_deref(), Some("PENDING"));
        // A request from another deployment learns only whether a client (`ORIGINAL`) or replication wrote
        // the object.
        let head = Request::new("HEAD", "/bucket/key").header("x-amz-replication-status", "REPLICA");
        let head = client.send(head).await.expect(200);
        assert_eq!(head.header("x-amz-replication-status"), Some("ORIGINAL"));
        fixture.env.sleep(Duration::from_secs(2)).await;
        other.serve_next(&fixture, &[404, 200]).await;
        fixture.env.sleep(Duration::from_secs(1)).await;
        assert_eq!(status_of(&mut client, "key").await, (Some("COMPLETED".to_owned()), modified));

        client.put("/bucket/refused", "x").await.expect(200);
        other.serve_next(&fixture, &[404]).await;
        let (_, answer) = other.next(&fixture).await;
        let body = b"<Error><Code>EntityTooLarge</Code></Error>".to_vec();
        answer(Ok(HttpResponse { status: 400, headers: Vec::new(), body }));
        fixture.env.sleep(Duration::from_secs(1)).await;
        assert_eq!(status_of(&mut client, "refused").await.0.as_deref(), Some("FAILED"));
        assert_eq!(status_of(&mut client, "before").await.0, None);

        start_job(&mut client).await;
        while other.objects.lock().unwrap().len() < 3 {
            other.serve(other.next(&fixture).await).await;
        }
        fixture.env.sleep(Duration::from_secs(1)).await;
        for key in ["before", "refused"] {
            assert_eq!(status_of(&mut client, key).await.0.as_deref(), Some("COMPLETED"), "{key}");
        }
    });
}

/// The version can expire once it is replicated, or once the rules stop covering it and its copy is
/// abandoned.
#[test]
fn lifecycle_rules_remove_no_version_that_waits_to_be_copied() {
    for is_given_up in [false, true] {
        with_other(|fixture, mut client, other| async move {
            client.put("/bucket?replication", RULES).await.expect(200);
            let expires = "<LifecycleConfiguration><Rule><ID>old</ID><Status>Enabled</Status><Filter/>\
                <NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration></Rule>\
                </LifecycleConfiguration>";
            client.put("/bucket?lifecycle", expires).await.expect(200);
            let first = client.put("/bucket/key", "1").await.expect(200);
            let first = format!("/bucket/key?versionId={}", first.header("x-amz-version-id").unwrap());
            client.put("/bucket/key", "22").await.expect(200);
            let (_, answer) = other.next(&fixture).await;
            fixture.env.sleep(3 * DAY).await;
            // Reconnect, because the server has closed the idle connection.
            let mut client = fixture.client().await;
            client.get(&first).await.expect(200);
            if is_given_up {
                // Another object keeps waiting for the same target.
                client.put("/bucket/other", "x").await.expect(200);
                let rules = RULES.replace("<Prefix/>", "<Prefix>other</Prefix>");
                client.put("/bucket?replication", rules).await.expect(200);
            }
            answer(Err("the connection was closed".to_owned()));
            if !is_given_up {
                other.serve_next(&fixture, &[404, 200, 200, 200]).await;
            }
            fixture.env.sleep(3 * DAY).await;
            fixture.client().await.get(&first).await.expect_error(404, "NoSuchVersion");
        });
    }
}

/// The target may hold a newer version, for example because a batch job has copied changes that a full queue
/// had dropped.
#[test]
fn a_change_that_has_waited_replaces_no_copy_of_a_newer_version() {
    with_other(|fixture, mut client, other| async move {
        client.put("/bucket/DELETE", "1").await.expect(200);
        client.put("/bucket?replication", RULES).await.expect(200);
        for (method, status) in [("PUT", 200), ("DELETE", 204)] {
            let key = format!("/bucket/{method}");
            let copy = format!("https://other/photos/{method}");
            client.send(Request::new(method, &key)).await.expect(status);
            let (_, answer) = other.next(&fixture).await;
            // The rule is removed while the newer version is written, so that this version is not queued.
            client.delete("/bucket?replication").await.expect(204);
            let newer = client.put(&key, "22").await.expect(200);
            client.put("/bucket?replication", RULES).await.expect(200);
            let version = newer.header("x-amz-version-id").unwrap().to_owned();
            other.objects.lock().unwrap().insert(copy.clone(), ("\"2\"".to_owned(), b"22".to_vec()));
            other.sources.lock().unwrap().insert(copy.clone(), version);
            answer(Err("the connection was closed".to_owned()));
            other.serve_next(&fixture, &[200]).await;
            other.expect_no_request(&fixture).await;
        }
    });
}

#[test]
fn a_deletion_that_was_undone_is_not_copied() {
    with_other(|fixture, mut client, other| async move {
        client.put("/bucket?replication", RULES).await.expect(200);
        client.put("/bucket/key", "x").await.expect(200);
        other.serve_next(&fixture, &[404, 200]).await;
        let deleted = client.delete("/bucket/key").await.expect(204);
        let (_, answer) = other.next(&fixture).await;
        let marker = deleted.header("x-amz-version-id").unwrap();
        client.delete(&format!("/bucket/key?versionId={marker}")).await.expect(204);
        answer(Err("the connection was closed".to_owned()));
        other.serve_next(&fixture, &[200]).await;
        other.expect_no_request(&fixture).await;
    });
}

#[test]
fn a_deletion_that_could_destroy_a_copy_is_skipped() {
    let suspended = "<VersioningConfiguration><Status>Suspended</Status></VersioningConfiguration>";
    for versioning in [suspended, "<VersioningConfiguration/>"] {
        with_other(|fixture, mut client, other| async move {
            *other.versioning.lock().unwrap() = Some((200, versioning));
            client.put("/bucket?replication", RULES).await.expect(200);
            client.put("/bucket/key", "x").await.expect(200);
            client.delete("/bucket/key").await.expect(204);
            other.serve_next(&fixture, &[404, 200, 200]).await;
            other.expect_no_request(&fixture).await;
            // The documentation advises enabling versioning at the target and deleting the object again.
            *other.versioning.lock().unwrap() = None;
            client.delete("/bucket/key").await.expect(204);
            other.serve_next(&fixture, &[200, 204]).await;
        });
    }
}

#[test]
fn a_deletion_waits_until_the_versioning_of_the_target_is_known() {
    with_other(|fixture, mut client, other| async move {
        *other.versioning.lock().unwrap() = Some((403, "<Error><Code>AccessDenied</Code></Error>"));
        client.put("/bucket?replication", RULES).await.expect(200);
        client.put("/bucket/key", "x").await.expect(200);
        client.delete("/bucket/key").await.expect(204);
        other.serve_next(&fixture, &[404, 200, 200]).await;
        let again = other.next(&fixture).await;
        *other.versioning.lock().unwrap() = None;
        assert_eq!(other.serve(again).await, 200);
        other.serve_next(&fixture, &[204]).await;
    });
}

/// An operator may change the rule in this way to keep the replicas after objects were deleted by mistake.
#[test]
fn deletions_that_wait_are_dropped_if_the_rule_copies_them_no_more() {
    with_other(|fixture, mut client, other| async move {
        client.put("/bucket?replication", RULES).await.expect(200);
        client.put("/bucket/key", "x").await.expect(200);
        other.serve_next(&fixture, &[404, 200]).await;
        client.delete("/bucket/key").await.expect(204);
        let (_, answer) = other.next(&fixture).await;
        let disabled = "<DeleteMarkerReplication><Status>Disabled</Status></DeleteMarkerReplication>";
        let rules = RULES.replace("<Destination>", &format!("{disabled}<Destination>"));
        client.put("/bucket?replication", rules).await.expect(200);
        answer(Err("the connection was closed".to_owned()));
        other.expect_no_request(&fixture).await;
    });
}

/// The target's clock is ahead, so the target refuses a retention date that is still in the future at the
/// source.
#[test]
fn a_lock_that_ends_soon_only_delays_a_copy() {
    let other = Arc::new(Other::default());
    with_options(0, options(&other), async |fixture| {
        let mut client = fixture.client().await;
        let locked = Request::new("PUT", "/bucket").header("x-amz-bucket-object-lock-enabled", "true");
        client.send(locked).await.expect(200);
        client.put("/bucket?replication", RULES).await.expect(200);
        client.put("/bucket/key", "x").await.expect(200);
        let mut head = other.next(&fixture).await;
        let until_unix_ms = fixture.env.unix_millis() + 60_000;
        let retention = Some(Retention { mode: RetentionMode::Compliance, until_unix_ms });
        let lock = LockChange::Retention { retention, bypasses_governance: false };
        fixture.store.set_lock("bucket", "key", None, lock).await.unwrap();
        loop {
            assert_eq!(other.serve(head).await, 404);
            let (request, answer) = other.next(&fixture).await;
            if !request.headers.iter().any(|(name, _)| name.starts_with("x-amz-object-lock")) {
                assert_eq!(other.serve((request, answer)).await, 200);
                break;
            }
            let body = b"<Error><Code>InvalidArgument</Code></Error>".to_vec();
            answer(Ok(HttpResponse { status: 400, headers: Vec::new(), body }));
            head = other.next(&fixture).await;
        }
        assert!(fixture.env.unix_millis() >= until_unix_ms);
    });
}

#[test]
fn a_rule_with_tags_copies_only_what_has_them() {
    with_other(|fixture, mut client, other| async move {
        client.put("/bucket?replication", rules_with_tag()).await.expect(200);
        for (key, tags) in [("none", ""), ("other", "team=c"), ("same", "team=a+b&x=y")] {
            let put = Request::new("PUT", &format!("/bucket/{key}")).header("x-amz-tagging", tags);
            client.send(put.body("x")).await.expect(200);
        }
        other.serve_next(&fixture, &[404, 200]).await;
        other.expect_no_request(&fixture).await;
        let copied: Vec<String> = other.objects.lock().unwrap().keys().cloned().collect();
        assert_eq!(copied, ["https://other/photos/same"]);
        // Tags of a version that was not replicated must not be applied to the replica of an older version.
        client.put("/bucket/same", "y").await.expect(200);
        let tags = "<Tagging><TagSet><Tag><Key>team</Key><Value>a b</Value></Tag></TagSet></Tagging>";
        client.put("/bucket/same?tagging", tags).await.expect(200);
        other.serve_next(&fixture, &[200]).await;
        other.expect_no_request(&fixture).await;
        // That also holds at a target that does not report the original of a copy.
        other.sources.lock().unwrap().clear();
        client.put("/bucket/same?tagging", tags).await.expect(200);
        other.serve_next(&fixture, &[200]).await;
        other.expect_no_request(&fixture).await;
        // The tags must not be applied to an object that a client wrote at the target either.
        *other.written_by_client.lock().unwrap() = Some("Thu, 01 Jan 1970 00:00:00 GMT");
        client.put("/bucket/same?tagging", tags).await.expect(200);
        other.serve_next(&fixture, &[200]).await;
        other.expect_no_request(&fixture).await;
    });
}

#[test]
fn a_copy_in_parts_goes_on_after_a_crash() {
    let other = Arc::new(Other::default());
    let machines = Machines::new(0, Coding::new(1, 1).unwrap());
    let fixture = machines.start(options(&other));
    machines.run(async {
        let mut client = fixture.client().await;
        client.put("/bucket", "").await.expect(200);
        client.put("/bucket?versioning", VERSIONED).await.expect(200);
        client.put("/bucket?replication", RULES).await.expect(200);
        put_in_parts(&mut client).await;
        let begin = ["HEAD ", "POST uploads=", "HEAD ", LIST, "PUT partNumber=1&uploadId=id"];
        other.serve_upload(&fixture, &begin).await;
        // The second part does not arrive.
        drop(other.next(&fixture).await);
    });
    drop(fixture);
    machines.server_node.crash();
    let fixture = machines.start(options(&other));
    machines.run(async {
        let rest = ["HEAD ", LIST, "PUT partNumber=2&uploadId=id", "POST uploadId=id"];
        other.serve_upload(&fixture, &rest).await;
    });
}

/// The target sends status 200 for the completion, and then crashes before it has assembled the object.
#[test]
fn an_upload_is_complete_only_with_its_result() {
    with_other(|fixture, mut client, other| async move {
        client.put("/bucket?replication", RULES).await.expect(200);
        put_in_parts(&mut client).await;
        let parts = ["PUT partNumber=1&uploadId=id", "PUT partNumber=2&uploadId=id"];
        other.serve_upload(&fixture, &["HEAD ", "POST uploads=", "HEAD ", LIST]).await;
        other.serve_upload(&fixture, &parts).await;
        let (_, answer) = other.next(&fixture).await;
        let body = b"<?xml version=\"1.0\" encoding=\"UTF-8\"?>   ".to_vec();
        answer(Ok(HttpResponse { status: 200, headers: Vec::new(), body }));
        other.serve_upload(&fixture, &["HEAD ", LIST, "POST uploadId=id"]).await;
        other.expect_no_request(&fixture).await;
    });
}

#[test]
fn an_upload_that_nobody_continues_is_removed() {
    with_other(|fixture, mut client, other| async move {
        client.put("/bucket?replication", RULES).await.expect(200);
        put_in_parts(&mut client).await;
        other.serve_upload(&fixture, &["HEAD ", "POST uploads=", "HEAD ", LIST]).await;
        // The upload was created with a KMS key that has since been deleted. A new upload may get a new key.
        let (_, answer) = other.next(&fixture).await;
        let body = b"<Error><Code>KMS.NotFoundException</Code></Error>".to_vec();
        answer(Ok(HttpResponse { status: 400, headers: Vec::new(), body }));
        other.serve_upload(&fixture, &["DELETE uploadId=id", "HEAD ", LIST]).await;
        // The rule is removed before the next attempt.
        let (_, answer) = other.next(&fixture).await;
        client.delete("/bucket?replication").await.expect(204);
        answer(Err("the connection was closed".to_owned()));
        other.serve_upload(&fixture, &["DELETE uploadId=id"]).await;
    });
}

fn refuse((_, answer): (HttpRequest, Answer), status: u16, code: &str) {
    let body = format!("<Error><Code>{code}</Code></Error>").into_bytes();
    answer(Ok(HttpResponse { status, headers: Vec::new(), body }));
}

fn has_checksum(request: &HttpRequest) -> bool {
    request.headers.iter().any(|(name, _)| name.starts_with("x-amz-checksum-"))
}

#[test]
fn a_checksum_that_the_target_refuses_is_left_out() {
    for is_job in [false, true] {
        with_other(|fixture, mut client, other| async move {
            if !is_job {
                client.put("/bucket?replication", RULES).await.expect(200);
            }
            client.put("/bucket/key", "x").await.expect(200);
            if is_job {
                client.put("/bucket?replication", RULES).await.expect(200);
                start_job(&mut client).await;
            }
            let mut refusals = 0;
            while other.objects.lock().unwrap().is_empty() {
                let request = other.next(&fixture).await;
                if has_checksum(&request.0) {
                    refusals += 1;
                    assert_eq!(refusals, 1);
                    refuse(request, 400, "InvalidRequestParameter");
                } else {
                    other.serve(request).await;
                }
            }
            other.expect_no_request(&fixture).await;
            assert_eq!((refusals, status_of(&mut client, "key").await.0.as_deref()), (1, Some("COMPLETED")));
        });
    }
}

#[test]
fn a_refusal_with_an_unknown_code_holds_up_no_later_version() {
    with_other(|fixture, mut client, other| async move {
        client.put("/bucket?replication", RULES).await.expect(200);
        for body in ["1", "22"] {
            client.put("/bucket/key", body).await.expect(200);
        }
        // The first version is sent twice, once with its checksum and once without.
        for _ in 0..2 {
            other.serve_next(&fixture, &[404]).await;
            refuse(other.next(&fixture).await, 409, "NeverHeardOf");
        }
        other.serve_next(&fixture, &[404, 200]).await;
        assert_eq!(other.objects.lock().unwrap()["https://other/photos/key"].1, b"22");
    });
}

#[test]
fn a_denied_change_is_given_up_after_a_day_if_the_target_works_otherwise() {
    let other = Arc::new(Other::default());
    let machines = Machines::new(0, Coding::new(1, 1).unwrap());
    let fixture = machines.start(options(&other));
    machines.run(async {
        let mut client = fixture.client().await;
        client.put("/bucket", "").await.expect(200);
        client.put("/bucket?versioning", VERSIONED).await.expect(200);
        client.put("/bucket?replication", RULES).await.expect(200);
        client.put("/bucket/key", "x").await.expect(200);
        // The day begins with the first refusal, not with the change.
        let mut head = other.next(&fixture).await;
        for (days, status_of_bucket) in [(2, None), (0, None), (2, Some(403)), (0, None), (2, Some(200))] {
            machines.server_node.jump_wall_clock(days * 24 * 3600 * 1000);
            assert_eq!(other.serve(head).await, 404);
            refuse(other.next(&fixture).await, 403, "AccessDenied");
            if let Some(status) = status_of_bucket {
                let (request, answer) = other.next(&fixture).await;
                assert_eq!(request.url, "https://other/photos/");
                answer(Ok(HttpResponse { status, ..HttpResponse::default() }));
                if status == 200 {
                    break;
                }
            }
            head = other.next(&fixture).await;
        }
        other.expect_no_request(&fixture).await;
        machines.server_node.jump_wall_clock(-6 * 24 * 3600 * 1000);
        assert_eq!(status_of(&mut fixture.client().await, "key").await.0.as_deref(), Some("FAILED"));
    });
}

#[test]
fn an_upload_that_is_gone_begins_again_if_its_parts_cannot_be_listed() {
    with_other(|fixture, mut client, other| async move {
        client.put("/bucket?replication", RULES).await.expect(200);
        put_in_parts(&mut client).await;
        other.serve_upload(&fixture, &["HEAD ", "POST uploads=", "HEAD "]).await;
        refuse(other.next(&fixture).await, 403, "AccessDenied");
        refuse(other.next(&fixture).await, 404, "NoSuchUpload");
        other.serve_upload(&fixture, &["POST uploads="]).await;
    });
}

#[test]
fn versioning_is_not_suspended_while_replication_is_set_up() {
    with_other(|fixture, mut client, _| async move {
        let mut second = fixture.client().await;
        let suspend = second.put("/bucket?versioning", VERSIONED.replace("Enabled", "Suspended"));
        let (replicated, suspended) = join(client.put("/bucket?replication", RULES), suspend).await;
        let statuses = (replicated.status, suspended.status);
        assert!(matches!(statuses, (200, 409) | (400 | 409, 200)), "{statuses:?}");
    });
}
