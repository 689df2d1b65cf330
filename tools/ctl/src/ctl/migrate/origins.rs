//! Compares the origins from which MinIO and the destination accept requests of web pages (CORS).
//!
//! What must hold: a migration invents no CORS rule, because a bucket's rule would override the server's list
//! of origins. For a bucket without rules, that list alone decides.

use super::Migration;
use super::source::Source;
use crate::ctl::configuration::SourceBucket;
use crate::ctl::configuration::notes::note;
use buckets_client::sigv4::escape_path;
use buckets_client::{AdminClient, S3Connection, S3Request};
use buckets_minio_drives::Drives;
use buckets_tools_node::minio_cli::Environment;

/// An origin that no operator lists, because the domain `invalid` is reserved. It is only sent in a header.
const STRANGER: &str = "https://origin.invalid";

impl Migration<'_> {
    /// Tells the operator if only one of the two servers allows all origins. If that server is the
    /// destination, and `is_last` says that applications switch after this run, that is a problem.
    pub(super) fn compare_origins(&self, buckets: &[SourceBucket], is_last: bool) {
        if !buckets.iter().any(SourceBucket::is_of_minio) {
            return;
        }
        let there = match self.source {
            Source::Server(client) => allows_all(client),
            Source::Drives(drives) => limits_origins(drives).then_some(false),
        };
        match there.and_then(|there| Some((there, allows_all(self.destination)?))) {
            Some((true, false)) => note(
                "CORS: MinIO allows all origins, and this deployment does not; if web pages send requests, \
                 give their buckets CORS rules",
            ),
            Some((false, true)) if !buckets.iter().all(|bucket| self.has_cors_rules(&bucket.name)) => {
                let why = "MinIO allows only some origins, and this deployment allows all; start its nodes \
                           with MinIO's list in MINIO_API_CORS_ALLOW_ORIGIN";
                if is_last { self.report("CORS", why) } else { note(&format!("CORS: {why}")) }
            }
            _ => {}
        }
    }

    fn has_cors_rules(&self, bucket: &str) -> bool {
        self.destination.send("GET", &format!("/{}", escape_path(bucket)), &[("cors", "")], b"").is_ok()
    }
}

/// Returns whether a server allows all origins, or `None` if the server refuses to list its buckets.
fn allows_all(client: &AdminClient) -> Option<bool> {
    let query = &[("max-buckets", "1")];
    let request = S3Request { method: "GET", path: "/", query, headers: &[("origin", STRANGER)], body: b"" };
    let answer = S3Connection::new(client).exchange(&request).ok()?;
    Some(answer.header("access-control-allow-origin").is_some())
}

/// Returns whether a stopped MinIO is known to limit the origins, by its stored configuration or by the
/// variables of this command.
fn limits_origins(drives: &Drives) -> bool {
    drives.configured().is_ok_and(|names| names.iter().any(|name| name == "api cors_allow_origin"))
        || Environment::load(&|name| std::env::var(name).ok()).is_ok_and(|minio| minio.limits_origins())
}
