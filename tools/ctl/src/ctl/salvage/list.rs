//! Receives the objects of a salvage: chooses a path for each, writes its line to the object list, and
//! updates the counters.

use super::super::progress::{pace, seconds_left, show_progress};
use super::files::{Files, Kept};
use buckets_engine::api::{ObjectInfo, RetentionMode, TAGGING};
use buckets_engine::salvage::{Destination, SalvagedObject, State, UnlistedKeys};
use buckets_text::date::rfc3339;
use buckets_tools_node::text::size::ByteSize;
use percent_encoding::percent_decode_str;
use serde::Serialize;
use std::collections::BTreeMap;
use std::io::{self, Write};
use std::time::{Duration, Instant};

/// The maximum number of lost objects and key ranges that the summary names.
const EXAMPLES_MAX: usize = 10;
const PROGRESS_INTERVAL: Duration = Duration::from_millis(250);
const METADATA_PREFIX: &str = "x-amz-meta-";

#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Summary {
    pub(super) whole: u64,
    pub(super) maybe_outdated: u64,
    pub(super) lost: u64,
    pub(super) unlisted_ranges: u64,
    /// The total size of the objects that were copied.
    pub(super) bytes: u64,
    /// The number of objects that were stored under a generated name.
    pub(super) renamed: u64,
    pub(super) without_bucket_name: u64,
    /// The first few lost objects and key ranges, each with the reason.
    pub(super) examples: Vec<String>,
    /// The damaged files and missing folders.
    pub(super) faults: Vec<String>,
}

/// One line of the object list. A line that describes a lost key range has no `key`.
#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
struct Line<'a> {
    bucket: Option<&'a str>,
    key: Option<&'a str>,
    version: Option<String>,
    file: Option<String>,
    state: &'static str,
    reason: Option<&'a str>,
    #[serde(flatten)]
    details: Option<Details<'a>>,
    #[serde(flatten)]
    range: Option<KeyRange<'a>>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct KeyRange<'a> {
    from_key: Option<&'a str>,
    to_key: Option<&'a str>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Details<'a> {
    account: Option<&'a str>,
    is_current: bool,
    is_delete_marker: bool,
    snapshot: Option<&'a str>,
    size: u64,
    etag: &'a str,
    modified: Option<String>,
    headers: BTreeMap<&'a str, &'a str>,
    metadata: BTreeMap<&'a str, &'a str>,
    tags: BTreeMap<String, String>,
    lock: Option<Lock>,
    was_encrypted: bool,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Lock {
    mode: Option<&'static str>,
    retain_until: Option<String>,
    legal_hold: bool,
}

pub(super) struct List {
    files: Files,
    summary: Summary,
    expected_bytes: u64,
    read_bytes: u64,
    began: Instant,
    /// The earliest time at which the progress line is updated again.
    progress_due: Instant,
}

impl List {
    pub(super) fn new(files: Files) -> List {
        let now = Instant::now();
        List {
            files,
            summary: Summary::default(),
            expected_bytes: 0,
            read_bytes: 0,
            began: now,
            progress_due: now,
        }
    }

    pub(super) fn close(mut self, faults: Vec<String>) -> io::Result<Summary> {
        show_progress("flushing the files");
        self.files.flush()?;
        Ok(Summary { faults, ..self.summary })
    }

    fn write(&mut self, line: &Line<'_>) -> io::Result<()> {
        self.show_progress();
        let mut text = serde_json::to_vec(line)?;
        text.push(b'\n');
        self.files.list()?.write_all(&text)
    }

    fn note_example(&mut self, what: std::fmt::Arguments<'_>, reason: &str) {
        if self.summary.examples.len() < EXAMPLES_MAX {
            self.summary.examples.push(format!("{what}: {reason}"));
        }
    }

    fn show_progress(&mut self) {
        let now = Instant::now();
        if now < self.progress_due {
            return;
        }
        self.progress_due = now + PROGRESS_INTERVAL;
        let Summary { whole, maybe_outdated, lost, .. } = self.summary;
        let per_second = (self.read_bytes as f64 / self.began.elapsed().as_secs_f64()) as u64;
        let left = seconds_left(self.expected_bytes.saturating_sub(self.read_bytes), per_second);
        let copied = whole + maybe_outdated;
        let bytes = ByteSize(self.read_bytes);
        show_progress(&format!(
            "{copied} objects, {bytes}, {lost} lost, {}",
            pace(ByteSize(per_second), left)
        ));
    }
}

impl Destination for List {
    fn expect(&mut self, bytes: u64) {
        (self.expected_bytes, self.began) = (bytes, Instant::now());
    }

    fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.read_bytes += bytes.len() as u64;
        self.show_progress();
        self.files.append(bytes)
    }

    fn finish(&mut self, object: &SalvagedObject) -> io::Result<()> {
        let SalvagedObject { bucket, key, info, .. } = object;
        let version = info.as_ref().and_then(|info| info.version).map(|version| version.to_string());
        let mut state = object.state;
        let mut reason = object.reason.as_deref();
        let mut file = None;
        let kept = if state != State::Lost && !object.is_delete_marker { info.as_ref() } else { None };
        match kept {
            None => self.files.discard()?,
            Some(info) => {
                let path = match (&object.snapshot, &version) {
                    (Some(snapshot), _) => format!("snapshots/{bucket}/{snapshot}/{key}"),
                    (None, Some(version)) if !object.is_current => {
                        format!("versions/{bucket}/{key}/{version}")
                    }
                    (None, _) => format!("objects/{bucket}/{key}"),
                };
                match self.files.keep(&path, key, info.modified_unix_ms)? {
                    Kept::AsNamed => file = Some(path),
                    Kept::Renamed(path) => {
                        self.summary.renamed += 1;
                        file = Some(path);
                    }
                    Kept::TooLarge => {
                        (state, reason) = (
                            State::Lost,
                            Some("the file system of the target does not accept a file of this size"),
                        );
                    }
                }
                self.summary.bytes += file.as_ref().map_or(0, |_| info.size);
            }
        }
        let (state, count) = match state {
            State::Whole => ("whole", &mut self.summary.whole),
            State::MaybeOutdated => ("maybe-outdated", &mut self.summary.maybe_outdated),
            State::Lost => {
                self.note_example(format_args!("{bucket}/{key}"), reason.unwrap_or_default());
                ("lost", &mut self.summary.lost)
            }
        };
        *count += u64::from(!object.is_delete_marker);
        self.summary.without_bucket_name += u64::from(object.account.is_none() && file.is_some());
        let details = info.as_ref().map(|info| Details::new(object, info));
        self.write(&Line {
            bucket: Some(bucket),
            key: Some(key),
            version,
            file,
            state,
            reason,
            details,
            range: None,
        })
    }

    fn unlisted(&mut self, keys: &UnlistedKeys) -> io::Result<()> {
        let bucket = keys.bucket.as_deref();
        let from_key = keys.from.as_deref();
        let to_key = keys.to.as_deref();
        self.summary.unlisted_ranges += 1;
        let bound =
            |word: &str, key: Option<&str>| key.map(|key| format!(" {word} {key}")).unwrap_or_default();
        let from = bound("from", from_key);
        let to = bound("to", to_key);
        self.note_example(format_args!("{}{from}{to}", bucket.unwrap_or("any bucket")), &keys.reason);
        let range = Some(KeyRange { from_key, to_key });
        self.write(&Line { bucket, state: "lost", reason: Some(&keys.reason), range, ..Line::default() })
    }
}

impl<'a> Details<'a> {
    fn new(object: &'a SalvagedObject, info: &'a ObjectInfo) -> Details<'a> {
        let mut headers = BTreeMap::new();
        let mut metadata = BTreeMap::new();
        let mut tags = BTreeMap::new();
        for (name, value) in &info.headers {
            match name.strip_prefix(METADATA_PREFIX) {
                Some(name) => _ = metadata.insert(name, value.as_str()),
                None if name == TAGGING => tags.extend(value.split('&').filter_map(parse_tag)),
                None => _ = headers.insert(name.as_str(), value.as_str()),
            }
        }
        let retention = info.lock.retention;
        let lock = Lock {
            mode: retention.map(|retention| match retention.mode {
                RetentionMode::Governance => "GOVERNANCE",
                RetentionMode::Compliance => "COMPLIANCE",
            }),
            retain_until: retention.and_then(|retention| rfc3339(retention.until_unix_ms)),
            legal_hold: info.lock.legal_hold == Some(true),
        };
        Details {
            account: object.account.as_ref().map(|account| account.as_str()),
            is_current: object.is_current,
            is_delete_marker: object.is_delete_marker,
            snapshot: object.snapshot.as_deref(),
            size: info.size,
            etag: &info.etag,
            modified: rfc3339(info.modified_unix_ms),
            headers,
            metadata,
            tags,
            lock: (retention.is_some() || lock.legal_hold).then_some(lock),
            was_encrypted: info.encryption.is_some(),
        }
    }
}

/// Parses one `NAME=VALUE` tag from the `x-amz-tagging` header.
fn parse_tag(text: &str) -> Option<(String, String)> {
    let decode = |text: &str| percent_decode_str(&text.replace('+', " ")).decode_utf8_lossy().into_owned();
    let (name, value) = text.split_once('=').unwrap_or((text, ""));
    (!name.is_empty()).then(|| (decode(name), decode(value)))
}
