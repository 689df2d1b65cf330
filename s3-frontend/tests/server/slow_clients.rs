//! Clients that read or write slowly, or not at all, do not lock out the other requests of their key.

use crate::browsers::{form, signed};
use crate::client::{Client, Reply, Request};
use crate::fixture::{Fixture, Machines, with_options};
use crate::multipart;
use buckets_ring::coding::Coding;
use buckets_s3_core::server::{Limits, Options};
use futures::future::{join, join_all};
use std::ops::Range;
use std::time::Duration;

const MIB: usize = 1 << 20;
const SLOW_DOWNLOADS: &str = "s3_slow_downloads_total";

/// Returns bytes that differ at each offset, and that compress to about half their size.
fn content(len: usize) -> Vec<u8> {
    (0..len as u64).map(|at| (at.wrapping_mul(at).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 60) as u8).collect()
}

fn with_bucket(coding: Coding, test: impl AsyncFnOnce(&Fixture, Client)) {
    let mut machines = Machines::new(0, coding);
    machines.has_master_key = true;
    let fixture = machines.start(Options::default());
    machines.run(async {
        let mut root = fixture.client().await;
        root.put("/bucket", "").await.expect(200);
        test(&fixture, root).await;
    });
    assert_eq!(fixture.panics(), 0);
}

/// Makes the bucket compress the objects whose keys end with `.log`.
async fn compress_logs(root: &mut Client) {
    let compression = "/buckets/admin/v1/buckets/compression?bucket=bucket";
    root.post(compression, r#"{"suffixes": [".log"]}"#).await.expect(204);
}

/// Checks that a large object is written and read without a wait for memory.
async fn check_served_promptly(fixture: &Fixture, root: &mut Client) {
    let began = fixture.env.now();
    root.put("/bucket/other.log", content(2 * MIB)).await.expect(200);
    assert!(root.get("/bucket/other.log").await.expect(200).body == content(2 * MIB));
    let took = fixture.env.now().since(began);
    assert!(took < Duration::from_secs(1), "{took:?}");
}

/// Starts `count` downloads that read nothing.
async fn pause_downloads(fixture: &Fixture, target: &str, count: usize) -> Vec<Client> {
    let mut paused = Vec::new();
    for _ in 0..count {
        let mut client = fixture.client().await;
        client.write(client.sign(&Request::new("GET", target)).head).await;
        paused.push(client);
    }
    fixture.env.sleep(Duration::from_secs(5)).await;
    paused
}

/// Downloads a range in pieces of random sizes, with a pause before each piece.
async fn read_haltingly(fixture: &Fixture, target: &str, range: Range<usize>) -> Vec<u8> {
    let mut client = fixture.client().await;
    let bytes = format!("bytes={}-{}", range.start, range.end - 1);
    let request = Request::new("GET", target).header("range", &bytes).header("connection", "close");
    client.write(client.sign(&request).head).await;
    let mut response = Vec::new();
    loop {
        fixture.env.sleep(Duration::from_millis(fixture.env.random_u64() % 250)).await;
        let mut piece = vec![0; 1 + fixture.env.random_u64() as usize % 200_000];
        match client.stream.read(&mut piece).await.unwrap() {
            0 => break,
            count => response.extend_from_slice(&piece[..count]),
        }
    }
    assert!(response.starts_with(b"HTTP/1.1 206"));
    response.split_off(response.windows(4).position(|end| end == b"\r\n\r\n").unwrap() + 4)
}

#[test]
fn paused_downloads_leave_the_memory_to_other_requests_and_go_on_later() {
    with_bucket(Coding::new(1, 0).unwrap(), async |fixture, mut root| {
        let film = content(3 * MIB);
        root.put("/bucket/film", &*film).await.expect(200);
        let paused = pause_downloads(fixture, "/bucket/film", 150).await;
        check_served_promptly(fixture, &mut root).await;
        assert_eq!(fixture.metric(SLOW_DOWNLOADS), 150);
        for mut client in paused {
            assert!(client.reply("GET").await.expect(200).body == film);
        }
    });
}

#[test]
fn a_few_paused_downloads_keep_what_they_have_read() {
    with_bucket(Coding::new(1, 0).unwrap(), async |fixture, mut root| {
        root.put("/bucket/film", content(3 * MIB)).await.expect(200);
        let _paused = pause_downloads(fixture, "/bucket/film", 3).await;
        assert_eq!(fixture.metric(SLOW_DOWNLOADS), 0);
    });
}

#[test]
fn downloads_that_give_back_their_memory_again_and_again_send_each_byte_once() {
    for (k, m) in [(1, 0), (3, 1)] {
        with_bucket(Coding::new(k, m).unwrap(), async |fixture, mut root| {
            let body = content(7 * MIB + 12_345);
            compress_logs(&mut root).await;
            let targets = ["/bucket/plain", "/bucket/plain.log", "/bucket/sealed", "/bucket/sealed.log"];
            for target in targets {
                let mut create = Request::new("POST", &format!("{target}?uploads"));
                if target.contains("sealed") {
                    create = create.header("x-amz-server-side-encryption", "AES256");
                }
                let upload = root.send(create).await.expect(200).element("UploadId").unwrap();
                let mut etags = Vec::new();
                for (number, part) in (1..).zip(body.chunks(5 * MIB + 7)) {
                    let reply =
                        root.put(&format!("{target}?uploadId={upload}&partNumber={number}"), part).await;
                    etags.push(reply.expect(200).header("etag").unwrap().to_owned());
                }
                let parts = multipart::list(&[(1, &etags[0]), (2, &etags[1])]);
                root.post(&format!("{target}?uploadId={upload}"), parts).await.expect(200);
            }
            let _paused = pause_downloads(fixture, "/bucket/plain", 150).await;
            let before = fixture.metric(SLOW_DOWNLOADS);
            let ranges = [0..body.len(), 4 * MIB + 1..6 * MIB + 3];
            let reads = targets.iter().flat_map(|target| ranges.iter().map(move |range| (target, range)));
            join_all(reads.map(async |(target, range)| {
                let read = read_haltingly(fixture, target, range.clone()).await;
                assert!(read == body[range.clone()], "{target}, {range:?}: {} bytes", read.len());
            }))
            .await;
            assert_eq!(fixture.metric(SLOW_DOWNLOADS), before + 8);
        });
    }
}

#[test]
fn a_download_that_gives_back_its_memory_is_charged_to_its_limit_once() {
    with_bucket(Coding::new(1, 0).unwrap(), async |fixture, mut root| {
        let film = content(3 * MIB);
        root.put("/bucket/film", &*film).await.expect(200);
        let _paused = pause_downloads(fixture, "/bucket/film", 150).await;
        let mut limited = crate::access::user(fixture, "limited", &["readwrite"]).await;
        let limits = serde_json::json!({ "bytesPerSecond": 256 << 10 });
        crate::limits::limit(fixture, serde_json::json!({ "user": "limited" }), limits).await;
        let began = fixture.env.now();
        assert!(limited.get("/bucket/film").await.expect(200).body == film);
        let took = fixture.env.now().since(began);
        assert!((10..13).contains(&took.as_secs()), "{took:?}");
    });
}

/// The operation that sends a body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Put,
    Part,
    Form,
}

const KINDS: [Kind; 3] = [Kind::Put, Kind::Part, Kind::Form];
/// What follows the file in a [`form`].
const FORM_END: &str = "\r\n--xyz--\r\n";
const ENCRYPTION: &str = "x-amz-server-side-encryption";

/// An upload by root to `bucket`, whose content the test sends at its own pace.
struct Upload {
    kind: Kind,
    key: String,
    is_encrypted: bool,
    /// The id of the multipart upload, or an empty string for the other kinds.
    id: String,
}

impl Upload {
    async fn new(client: &mut Client, kind: Kind, key: &str, is_encrypted: bool) -> Upload {
        let mut upload = Upload { kind, key: key.to_owned(), is_encrypted, id: String::new() };
        if kind == Kind::Part {
            let create = upload.encrypting(Request::new("POST", &format!("/bucket/{key}?uploads")));
            upload.id = client.send(create).await.expect(200).element("UploadId").unwrap();
        }
        upload
    }

    fn encrypting(&self, request: Request) -> Request {
        if self.is_encrypted { request.header(ENCRYPTION, "AES256") } else { request }
    }

    /// Returns the bytes that precede the content `body`. With `signs_body`, the signature of a PUT covers `body`.
    fn start(&self, client: &Client, body: &[u8], signs_body: bool) -> Vec<u8> {
        let Upload { key, id, .. } = self;
        let request = match self.kind {
            Kind::Put => self.encrypting(Request::new("PUT", &format!("/bucket/{key}"))),
            Kind::Part => Request::new("PUT", &format!("/bucket/{key}?partNumber=1&uploadId={id}")),
            Kind::Form => return self.start_of_form(body),
        };
        let request = if signs_body {
            request.body(body)
        } else {
            request.header("content-length", &body.len().to_string()).payload("UNSIGNED-PAYLOAD")
        };
        client.sign(&request).head
    }

    fn start_of_form(&self, body: &[u8]) -> Vec<u8> {
        let conditions = ["bucket", "key", "x-amz-credential", "success_action_status", ENCRYPTION]
            .map(|name| format!(r#"["starts-with","${name}",""]"#));
        let mut fields =
            signed(&[("key", self.key.as_str()), ("success_action_status", "200")], &conditions.join(","));
        if self.is_encrypted {
            fields.push((ENCRYPTION, "AES256".to_owned()));
        }
        let whole = form(&fields, std::str::from_utf8(body).unwrap());
        whole.as_bytes()[..whole.len() - FORM_END.len() - body.len()].to_vec()
    }

    /// Sends the last bytes of the content with whatever follows them, and returns the response.
    async fn end(&self, client: &mut Client, rest: &[u8]) -> Reply {
        let after = if self.kind == Kind::Form { FORM_END } else { "" };
        let bytes = [rest, after.as_bytes()].concat();
        if !bytes.is_empty() {
            client.write(bytes).await;
        }
        client.reply("PUT").await
    }

    /// Checks that `reply` reports a success, and completes the multipart upload if there is one.
    async fn complete(&self, client: &mut Client, reply: &Reply) {
        let Upload { kind, key, id, .. } = self;
        assert_eq!(reply.status, 200, "{kind:?} {key}: {}", reply.text());
        if *kind == Kind::Part {
            let parts = multipart::list(&[(1, reply.header("etag").unwrap())]);
            client.post(&format!("/bucket/{key}?uploadId={id}"), parts).await.expect(200);
        }
    }
}

/// Sends `start`, and then `body` at 100 KB a second.
async fn send_slowly(fixture: &Fixture, client: &mut Client, start: Vec<u8>, body: &[u8]) {
    client.write(start).await;
    for piece in body.chunks(20_000) {
        client.write(piece).await;
        fixture.env.sleep(Duration::from_millis(200)).await;
    }
}

#[test]
fn slow_uploads_are_all_served_and_leave_the_memory_to_other_requests() {
    // With stripes of usual size, one user has memory for 102 uploads.
    const UPLOADS: u64 = 160;
    for kind in KINDS {
        with_bucket(Coding::new(2, 1).unwrap(), async |fixture, mut root| {
            compress_logs(&mut root).await;
            let body = content(MIB / 2 + 70_001);
            let quick = root.put("/bucket/quick", &*body).await.expect(200);
            let key = |number: u64| format!("{number}.{}", if number % 4 == 3 { "log" } else { "bin" });
            let uploads = join_all((0..UPLOADS).map(async |number| {
                fixture.env.sleep(Duration::from_millis(10 * number)).await;
                let is_encrypted = number % 3 == 1;
                let mut client = fixture.client().await;
                let upload = Upload::new(&mut client, kind, &key(number), is_encrypted).await;
                let start = upload.start(&client, &body, true);
                send_slowly(fixture, &mut client, start, &body).await;
                let reply = upload.end(&mut client, &[]).await;
                upload.complete(&mut client, &reply).await;
                assert!(is_encrypted || reply.header("etag") == quick.header("etag"), "{kind:?} {number}");
            }));
            let altered = async {
                fixture.env.sleep(Duration::from_secs(2)).await;
                // The signature of a form does not cover its file.
                let kind = if kind == Kind::Form { Kind::Put } else { kind };
                let mut client = fixture.client().await;
                let upload = Upload::new(&mut client, kind, "altered", false).await;
                let start = upload.start(&client, &vec![0; body.len()], true);
                send_slowly(fixture, &mut client, start, &body).await;
                upload.end(&mut client, &[]).await.expect_error(400, "XAmzContentSHA256Mismatch");
            };
            let other = async {
                fixture.env.sleep(Duration::from_millis(3500)).await;
                check_served_promptly(fixture, &mut root).await;
            };
            join(uploads, join(altered, other)).await;
            for number in 0..UPLOADS {
                let stored = root.get(&format!("/bucket/{}", key(number))).await.expect(200);
                assert!(stored.body == body, "{kind:?} {number}");
            }
        });
    }
}

/// Starts `count` uploads of `body`, `apart_ms` apart, which pause after `sent` bytes. Checks that their key is not locked out,
/// and resumes the uploads that were not refused. Returns how many of them there are.
async fn served_after_pause(
    fixture: &Fixture,
    root: &mut Client,
    kind: Kind,
    (count, apart_ms): (u64, u64),
    body: &[u8],
    sent: usize,
) -> usize {
    let paused = join_all((0..count).map(async |number| {
        fixture.env.sleep(Duration::from_millis(apart_ms * number)).await;
        let mut client = fixture.client().await;
        let upload = Upload::new(&mut client, kind, &format!("{number}.log"), false).await;
        client.write(upload.start(&client, body, false)).await;
        if sent > 0 {
            client.write(&body[..sent]).await;
        }
        (number, upload, client)
    }))
    .await;
    fixture.env.sleep(Duration::from_secs(7)).await;
    check_served_promptly(fixture, root).await;
    let served =
        join_all(paused.into_iter().map(async |(number, upload, mut client): (u64, Upload, Client)| {
            if let Some(reply) = fixture.env.timeout(Duration::from_millis(100), client.reply("PUT")).await {
                reply.expect_error(503, "SlowDown");
                return false;
            }
            // The uploads resume in turn, because a simulated disk has room for few unfinished chunks.
            fixture.env.sleep(Duration::from_millis(20 * number)).await;
            let reply = upload.end(&mut client, &body[sent..]).await;
            upload.complete(&mut client, &reply).await;
            let stored = client.get(&format!("/bucket/{}", upload.key)).await.expect(200);
            assert!(stored.body == body, "{kind:?} {number}");
            true
        }))
        .await;
    served.into_iter().filter(|is_served| *is_served).count()
}

#[test]
fn uploads_that_pause_at_the_start_are_refused_beyond_their_limit_instead_of_other_requests() {
    for kind in KINDS {
        with_bucket(Coding::new(1, 0).unwrap(), async |fixture, mut root| {
            compress_logs(&mut root).await;
            let served = served_after_pause(fixture, &mut root, kind, (250, 5), &content(20_000), 0).await;
            assert_eq!(
                served, 204,
                "{kind:?}: one sender gets four fifths of the memory for 256 such uploads"
            );
        });
    }
}

#[test]
fn uploads_that_pause_after_a_quick_start_are_served_and_hold_up_no_other_requests() {
    for kind in KINDS {
        with_bucket(Coding::new(1, 0).unwrap(), async |fixture, mut root| {
            // One user has 102 slow stripes, and memory for 102 more uploads with stripes of usual size.
            let served =
                served_after_pause(fixture, &mut root, kind, (230, 5), &content(600_000), 300_000).await;
            assert_eq!(served, 230, "{kind:?}");
        });
    }
}

#[test]
fn a_wave_of_uploads_that_pause_later_is_refused_in_part_instead_of_other_requests() {
    with_bucket(Coding::new(1, 0).unwrap(), async |fixture, mut root| {
        let served =
            served_after_pause(fixture, &mut root, Kind::Put, (230, 0), &content(600_000), 300_000).await;
        assert!((180..230).contains(&served), "{served}");
    });
}

#[test]
fn transfers_that_wait_for_their_clients_hold_no_slot_up_to_their_own_limit() {
    for kind in KINDS {
        let limits = Limits { in_flight_max: 10, slow_transfers_max: 50, ..Limits::default() };
        with_options(0, Options { limits, ..Options::default() }, |fixture| async move {
            let mut root = fixture.client().await;
            root.put("/bucket", "").await.expect(200);
            let upload = Upload::new(&mut root, kind, "key", false).await;
            let mut waiting = Vec::new();
            loop {
                let mut client = fixture.client().await;
                let start = upload.start(&client, b"body", false);
                // A quick upload shows whether the sender is admitted. The sender of a form is the client's address.
                let quick = upload.end(&mut client, &[start.as_slice(), b"fast".as_slice()].concat()).await;
                if quick.status == 503 {
                    break;
                }
                quick.expect(200);
                client.write(start).await;
                waiting.push(client);
                fixture.env.sleep(Duration::from_millis(200)).await;
            }
            assert_eq!(
                waiting.len(),
                40 + 8,
                "{kind:?}: a sender gets four fifths of the slow transfers and slots"
            );
            let mut last = None;
            for mut client in waiting {
                last = Some(upload.end(&mut client, b"body").await.expect(200));
            }
            upload.complete(&mut root, &last.unwrap()).await;
            assert_eq!(root.get("/bucket/key").await.expect(200).text(), "body");
        });
    }
}
