//! Log lines about users and signatures.

use crate::client::Request;
use crate::fixture::{ACCESS_KEY, Fixture, SECRET_KEY, with_options};
use buckets_engine::api::IdentityChange;
use buckets_policy::Network;
use buckets_s3_core::server::Options;
use std::io::Write;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tracing::Level;

#[derive(Clone, Default)]
pub struct Log(Arc<Mutex<Vec<u8>>>);

impl Write for Log {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0.lock().unwrap().write(bytes)
    }
    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

impl Log {
    /// Runs `work`, and captures its log output in `self`.
    pub fn record(&self, level: Level, work: impl FnOnce()) {
        let writer = self.clone();
        let subscriber = tracing_subscriber::fmt().with_max_level(level).with_ansi(false);
        // With only one subscriber, `tracing` disables a line for all threads if another test's thread reaches it first.
        let _second = tracing::Dispatch::new(tracing::subscriber::NoSubscriber::new());
        tracing::subscriber::with_default(subscriber.with_writer(move || writer.clone()).finish(), work);
    }

    pub fn lines(&self, text: &str) -> Vec<String> {
        let log = String::from_utf8(self.0.lock().unwrap().clone()).unwrap();
        log.lines().filter(|line| line.contains(text)).map(str::to_owned).collect()
    }
}

/// Runs `test` and captures the log at the default level. The client's address is trusted as a proxy.
fn with_log<F: Future<Output = ()>>(test: impl Fn(Fixture, Log) -> F) {
    let log = Log::default();
    log.record(Level::INFO, || {
        let trusted_proxies = vec![Network::parse("10.0.0.0/8").unwrap()];
        let options = Options { trusted_proxies, ..Options::default() };
        with_options(0, options, |fixture| test(fixture, log.clone()));
    });
}

async fn get_as(fixture: &Fixture, access_key: &str, secret_key: &str) {
    let mut client = fixture.client_of(access_key, secret_key).await;
    client.get("/").await.expect(403);
}

#[test]
fn changes_of_users_are_logged_with_their_source() {
    with_log(|fixture, log| async move {
        let mut root = fixture.client().await;
        let users = "/buckets/admin/v1/identities";
        let add = "{\"addUser\":{\"name\":\"alice\",\"secretKey\":\"alice-secret\"}}";
        let behind_proxy = Request::new("POST", users).header("x-forwarded-for", "192.0.2.7").body(add);
        root.send(behind_proxy).await.expect(200);
        root.post(users, add).await.expect(409);
        root.post(users, "{\"listUsers\":{}}").await.expect(200);
        let lines = log.lines("identities were changed");
        assert_eq!(lines.len(), 1, "{lines:?}");
        for part in ["addUser", "alice", "root", "client=192.0.2.7:0"] {
            assert!(lines[0].contains(part), "{part}: {lines:?}");
        }
        assert!(log.lines("alice-secret").is_empty());
    });
}

#[test]
fn refused_signatures_are_logged_without_secrets() {
    with_log(|fixture, log| async move {
        let mut client = fixture.client_of(ACCESS_KEY, "a-wrong-secret").await;
        let behind_proxy = Request::new("GET", "/").header("x-forwarded-for", "192.0.2.7");
        client.send(behind_proxy).await.expect(403);
        // The access key and the secret key are swapped.
        get_as(&fixture, SECRET_KEY, ACCESS_KEY).await;
        let lines = log.lines("a signature was refused");
        assert_eq!(lines.len(), 2, "{lines:?}");
        assert!(lines[0].contains("SignatureDoesNotMatch") && lines[0].contains(ACCESS_KEY), "{lines:?}");
        assert!(lines[1].contains("InvalidAccessKeyId"), "{lines:?}");
        let client = format!("client={}:", fixture.client_address());
        assert!(lines[0].contains("client=192.0.2.7:0") && lines[1].contains(&client), "{lines:?}");
        assert!(log.lines(SECRET_KEY).is_empty() && log.lines("a-wrong-secret").is_empty());
    });
}

#[test]
fn many_refused_signatures_do_not_fill_the_log() {
    with_log(|fixture, log| async move {
        for _ in 0..50 {
            get_as(&fixture, "unknown", "secret").await;
        }
        let lines = log.lines("a signature was refused").len();
        assert!((1..=10).contains(&lines), "{lines}");
        fixture.env.sleep(Duration::from_secs(11)).await;
        get_as(&fixture, "unknown", "secret").await;
        let lines = log.lines("a signature was refused");
        assert!(lines.last().unwrap().contains("suppressed=40"), "{lines:?}");
    });
}

#[test]
fn requests_with_an_unreadable_key_do_not_fill_the_log() {
    with_log(|fixture, log| async move {
        let mut root = fixture.client().await;
        for name in ["alice", "bob"] {
            let add = format!("{{\"addUser\":{{\"name\":\"{name}\",\"secretKey\":\"secret-of-user\"}}}}");
            root.post("/buckets/admin/v1/identities", add).await.expect(200);
        }
        let records = fixture.store.newer_identities(&Default::default()).unwrap();
        let [present, next] = ["key/bob", "key/alice"].map(|name| records.get(name).cloned());
        // Copies Alice's key record to Bob's access key. Decryption then fails, because the secret key is
        // bound to Alice's access key.
        let change = IdentityChange { name: "key/bob".into(), present, next, needs_no_buckets_of: None };
        fixture.store.change_identities(vec![change]).await.unwrap();
        for _ in 0..50 {
            get_as(&fixture, "bob", "secret-of-user").await;
        }
        let lines = log.lines("cannot be decrypted");
        assert!((1..=10).contains(&lines.len()), "{lines:?}");
    });
}

#[test]
fn reads_of_a_damaged_object_do_not_fill_the_log() {
    with_log(|fixture, log| async move {
        let mark: &[u8] = b"the part of the body that is to be damaged";
        let mut client = fixture.client().await;
        client.put("/bucket", "").await.expect(200);
        client.put("/bucket/key", [mark, &vec![1; 300_000]].concat()).await.expect(200);
        fixture.damage(mark);
        for _ in 0..20 {
            client.get("/bucket/key").await.expect_error(503, "ServiceUnavailable");
        }
        // The damage is logged for each chunk of the object, not for each read.
        let lines = log.lines("chunk");
        assert!((1..=4).contains(&lines.len()), "{lines:?}");
    });
}

#[test]
fn a_panic_ends_only_its_connection_and_is_counted_and_logged() {
    with_log(|fixture, log| async move {
        let mut root = fixture.client().await;
        root.put("/bucket", "").await.expect(200);
        fixture.report.has_bug.set(true);
        for _ in 0..30 {
            let mut client = fixture.client().await;
            client.write("GET /ready HTTP/1.1\r\nHost: h\r\n\r\n").await;
            assert!(client.is_closed().await);
        }
        root.put("/bucket/key", "content").await.expect(200);
        assert_eq!(
            (fixture.panics(), fixture.metric("s3_connections"), fixture.server.connections()),
            (30, 1, 1)
        );
        let lines = log.lines("a request panicked");
        assert_eq!(lines.len(), 10);
        for part in ["ERROR", "tests/server/fixture.rs:", "a bug for a test", &fixture.client_address()] {
            assert!(lines[0].contains(part), "{}", lines[0]);
        }
    });
}
