//! Keeps a live migration from beginning or ending while multipart uploads are open at the source. Only the source
//! knows their ids and parts, so they cannot continue in this deployment.
//!
//! What must hold: an empty listing does not prove that no upload is open. An old MinIO lists uploads only for an
//! exact key, and applications can begin further uploads until they are switched.

use super::{Migration, TaskArgs};
use crate::ctl::progress::show_progress;
use buckets_client::AdminClientError;
use buckets_client::sigv4::escape_path;
use buckets_client_protocol::Element;
use std::collections::BTreeSet;
use std::thread;
use std::time::{Duration, Instant};

/// The number of keys that are named for each bucket.
const NAMED_MAX: usize = 5;
/// How long the open uploads get to end. A busy source always has some short uploads.
const PATIENCE: Duration = Duration::from_secs(5);
const LOOK_INTERVAL: Duration = Duration::from_millis(500);

/// The advice for the uploads that the source has not listed, or that begin later.
pub(super) const BEFORE_SWITCH: &str = "switch each application between its multipart uploads: an upload that began at the source cannot continue here";

impl Migration<'_> {
    /// Fails if uploads to `bucket` stay open at the source, unless the operator has accepted that they break.
    pub(super) fn check_open_uploads(&self, args: &TaskArgs, bucket: &str) -> Result<(), String> {
        if args.break_open_uploads {
            return Ok(());
        }
        // With `--ignore-problems`, the source may be gone for good.
        let list = || {
            if args.ignore_problems {
                return Ok(self.open_uploads(bucket).unwrap_or_default());
            }
            self.retry(|| self.open_uploads(bucket)).map_err(|error| error.to_string())
        };
        let began = Instant::now();
        let mut open = list()?;
        while !open.is_empty() && began.elapsed() < PATIENCE && !self.is_stopped() {
            show_progress(&format!("{bucket}: waiting for {} multipart uploads at the source", open.len()));
            thread::sleep(LOOK_INTERVAL);
            open = &open & &list()?;
        }
        if open.is_empty() {
            return Ok(());
        }
        let keys = Vec::from_iter(open.iter().take(NAMED_MAX).map(|(key, _)| key.as_str())).join(", ");
        let found = format!(
            "{} multipart uploads are open at the source, and cannot continue here: {keys}",
            open.len()
        );
        if args.ignore_problems {
            self.report(bucket, found);
            return Ok(());
        }
        let state = if args.finish { "goes on" } else { "has not begun" };
        Err(format!(
            "its migration {state}, because {found}; run the command again when they have ended, or add --break-open-uploads"
        ))
    }

    /// Whether the source lists an upload for which [`Migration::check_open_uploads`] would wait.
    pub(super) fn has_open_uploads(&self, args: &TaskArgs, bucket: &str) -> bool {
        !args.break_open_uploads && self.open_uploads(bucket).is_ok_and(|open| !open.is_empty())
    }

    /// Returns the keys and ids on the first page of the source's uploads, or nothing if the source refuses to list them.
    fn open_uploads(&self, bucket: &str) -> Result<BTreeSet<(String, String)>, AdminClientError> {
        let path = escape_path(&format!("/{bucket}"));
        let page = match self.source.server()?.send("GET", &path, &[("uploads", "")], b"") {
            Err(AdminClientError::Refused { status: 400 | 403..=405 | 501, .. }) => None,
            listed => Element::parse(&listed?),
        };
        let text = |upload: &Element, name: &str| upload.text_of(name).unwrap_or_default().to_owned();
        let uploads = page.iter().flat_map(|page| page.children_named("Upload"));
        Ok(uploads.map(|upload| (text(upload, "Key"), text(upload, "UploadId"))).collect())
    }
}
