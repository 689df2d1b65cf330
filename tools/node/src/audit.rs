//! The destination of the audit log, which is a file or a webhook, and the thread that writes the log.
//!
//! What must hold: lines are written whole, in the order in which their requests finished. Lines that the
//! file or webhook does not take are counted, and go to the node's own log.

use crate::text::escape::Escaped;
use buckets_integrations::{IntegrationsError, PostError, Webhook};
use buckets_s3_core::server::{AuditEntries, AuditEntry, AuditLog, AuditScope};
use serde::Deserialize;
use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::thread::JoinHandle;
use std::time::Duration;

/// The path of the audit log if `audit.file` is not set.
const FILE_DEFAULT: &str = "/var/log/buckets/audit.log";
/// Memory limit for the lines that wait to be written, enough for about 30,000 lines.
const QUEUED_BYTES_MAX: usize = 16 << 20;
/// Lines are collected for this long before a write, so that a busy node does not wake the thread for every
/// line.
const COLLECT: Duration = Duration::from_millis(20);
/// Size limit for one request to the webhook, unless a single line is longer. It is below 1 MiB, because
/// nginx refuses larger bodies by default. A write to the file may exceed this size by one line.
const WRITE_BYTES_MAX: usize = 512 << 10;
/// Pause between two attempts to reach a webhook. New lines wait in the queue in the meantime.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct AuditSection {
    /// `off`, `changes` (all except reads) or `all`; required with `file` or `webhook`. Example: `"changes"`.
    pub log: Option<AuditedRequests>,
    /// The file to which lines are appended. Example: `"/var/log/buckets/audit.log"`.
    pub file: Option<PathBuf>,
    /// The URL to which audit records are sent, instead of being written to a file. Example:
    /// `"https://logs.example.com/buckets"`.
    pub webhook: Option<String>,
    /// The token for the webhook's `Authorization` header, taken from MinIO's environment variable.
    #[serde(skip)]
    pub token: Option<String>,
}

/// Which requests are logged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum AuditedRequests {
    /// No requests are logged.
    Off,
    /// All requests except reads are logged.
    Changes,
    /// All requests are logged.
    All,
}

#[derive(Debug, thiserror::Error)]
pub enum AuditError {
    #[error("audit.file: cannot write {}: {error}", path.display())]
    File { path: PathBuf, error: io::Error },
    #[error("audit.file and audit.webhook cannot be used together: remove one of them")]
    TwoTargets,
    #[error(
        "audit.log: it is missing, so nothing would be logged; write log = \"changes\", \"all\" or \"off\""
    )]
    NoScope,
    #[error(transparent)]
    Webhook(#[from] IntegrationsError),
    #[error("cannot start the thread of the audit log: {0}")]
    Thread(io::Error),
}

/// The destination of the audit log's lines.
#[derive(Debug)]
enum Target {
    File {
        path: PathBuf,
        file: File,
    },
    /// A webhook. `bytes_max` is the size limit for one request, which is lowered if the webhook refuses a
    /// request as too long.
    Webhook {
        webhook: Box<Webhook>,
        bytes_max: usize,
    },
}

/// A running audit log, and the thread that writes it.
pub(crate) struct AuditWriter {
    pub(crate) log: AuditLog,
    /// The log's file, or `None` for a webhook.
    path: Option<PathBuf>,
    thread: JoinHandle<()>,
}

impl AuditSection {
    /// Resolves a relative `file` against `directory`, the directory of the configuration file.
    pub(crate) fn resolve_in(&mut self, directory: &Path) {
        if let Some(file) = &mut self.file {
            *file = directory.join(&*file);
        }
    }

    /// Opens the file or webhook, and starts the writer thread. Returns `None` if nothing is logged. `node`
    /// is the name of this node.
    pub(crate) fn start(&self, node: &str) -> Result<Option<AuditWriter>, AuditError> {
        let scope = match self.log {
            None if self.file.is_some() || self.webhook.is_some() => return Err(AuditError::NoScope),
            None | Some(AuditedRequests::Off) => return Ok(None),
            Some(AuditedRequests::Changes) => AuditScope::Changes,
            Some(AuditedRequests::All) => AuditScope::All,
        };
        let target = match (&self.webhook, &self.file) {
            (Some(_), Some(_)) => return Err(AuditError::TwoTargets),
            (Some(url), None) => {
                let webhook =
                    Webhook::new("audit.webhook", url)?.with_token("audit.webhook", self.token.as_deref())?;
                Target::Webhook { webhook: Box::new(webhook), bytes_max: WRITE_BYTES_MAX }
            }
            (None, file) => {
                let path = file.clone().unwrap_or_else(|| FILE_DEFAULT.into());
                match open(&path) {
                    Ok(file) => Target::File { path, file },
                    Err(error) => return Err(AuditError::File { path, error }),
                }
            }
        };
        let path = match &target {
            Target::File { path, .. } => Some(path.clone()),
            Target::Webhook { .. } => None,
        };
        let (log, entries) = AuditLog::new(scope, node, QUEUED_BYTES_MAX);
        let thread = std::thread::Builder::new().name("audit".to_owned());
        let thread = thread.spawn(move || write(target, &entries)).map_err(AuditError::Thread)?;
        Ok(Some(AuditWriter { log, path, thread }))
    }
}

impl AuditWriter {
    /// Makes the writer open its file again. Returns a check of whether the file can be opened, which may block.
    pub(crate) fn reopen(&self) -> impl FnOnce() -> Result<(), String> + Send + use<> {
        self.log.reopen();
        let path = self.path.clone();
        move || {
            let Some(path) = path else { return Ok(()) };
            open(&path).map(drop).map_err(|error| {
                format!("the audit log continues in the old file: {}: {error}", path.display())
            })
        }
    }

    /// Writes the remaining lines, and waits for the thread to exit.
    pub(crate) fn end(self) {
        self.log.end();
        let _ = self.thread.join();
    }
}

fn open(path: &Path) -> io::Result<File> {
    OpenOptions::new().append(true).create(true).mode(0o600).open(path)
}

impl Target {
    /// Writes whole lines, and diverts the lines that cannot be written.
    fn write(&mut self, lines: &[u8], entries: &AuditEntries) -> Result<(), String> {
        match self {
            // Escape control characters, because operators read the file in a terminal.
            Target::File { file, .. } => Escaped(file).write_all(lines).map_err(|error| {
                divert(lines, entries);
                error.to_string()
            }),
            Target::Webhook { webhook, bytes_max } => send(webhook, bytes_max, lines, entries),
        }
    }

    fn reopen(&mut self) {
        let Target::File { path, file } = self else { return };
        match open(path) {
            Ok(newer) => *file = newer,
            Err(error) => {
                tracing::error!(path = %path.display(), %error, "the audit log continues in the old file");
            }
        }
    }
}

/// Sends lines to a webhook. A single line that the webhook refuses as too long or unprocessable is diverted.
/// After any other error, the lines are resent until the process begins to stop. If the webhook refuses a
/// batch as too long, `bytes_max` is lowered for this and all later batches.
fn send(
    webhook: &Webhook,
    bytes_max: &mut usize,
    mut lines: &[u8],
    entries: &AuditEntries,
) -> Result<(), String> {
    let mut is_waiting = false;
    // A temporary limit on the batch size, used while bisecting for a line whose content the webhook refuses.
    let mut searched_bytes_max = usize::MAX;
    while !lines.is_empty() {
        let (first, rest) = lines.split_at(first_lines(lines, searched_bytes_max.min(*bytes_max)));
        match webhook.post_lines(first) {
            Ok(()) => lines = rest,
            Err(PostError::TooLong(bytes)) if count(first) > 1 => *bytes_max = bytes / 2,
            Err(PostError::Unprocessable) if count(first) > 1 => searched_bytes_max = first.len() / 2,
            Err(error @ (PostError::TooLong(_) | PostError::Unprocessable)) => {
                searched_bytes_max = usize::MAX;
                tracing::error!(%error, "audit.webhook rejects a line of the audit log");
                divert(first, entries);
                lines = rest;
            }
            Err(error) if entries.is_ending() => {
                divert(lines, entries);
                return Err(error.to_string());
            }
            Err(error) => {
                if !is_waiting {
                    tracing::warn!(%error, "audit.webhook does not accept lines: they are sent again, and new ones go to this log when too many wait");
                }
                is_waiting = true;
                std::thread::sleep(RETRY_INTERVAL);
            }
        }
    }
    Ok(())
}

/// Returns the length of the leading whole lines that fit into `bytes_max`, but at least the length of the
/// first line.
fn first_lines(lines: &[u8], bytes_max: usize) -> usize {
    let fitting = &lines[..lines.len().min(bytes_max)];
    let end = fitting.iter().rposition(|byte| *byte == b'\n');
    end.or_else(|| lines.iter().position(|byte| *byte == b'\n')).map_or(lines.len(), |end| end + 1)
}

/// Returns the log lines in `lines`. Empty lines are skipped, because they come from the newline that is
/// inserted after a failed write.
fn each_line(lines: &[u8]) -> impl Iterator<Item = &[u8]> {
    lines.split(|byte| *byte == b'\n').filter(|line| !line.is_empty())
}

fn count(lines: &[u8]) -> u64 {
    each_line(lines).count() as u64
}

/// Writes lines that are missing from the audit log to the node's own log, and counts them.
fn divert(lines: &[u8], entries: &AuditEntries) {
    for line in each_line(lines) {
        entries.divert(line);
    }
}

/// Writes lines until the log ends.
fn write(mut target: Target, entries: &AuditEntries) {
    let mut bytes = Vec::new();
    let mut is_failing = false;
    loop {
        let mut next = Some(entries.wait());
        if let Some(AuditEntry::Line(_)) = next {
            std::thread::sleep(COLLECT);
        }
        while let Some(AuditEntry::Line(line)) = next {
            bytes.extend_from_slice(&line);
            next = if bytes.len() < WRITE_BYTES_MAX { entries.next_queued() } else { None };
        }
        // During shutdown, divert further batches for a failing webhook, so that it does not delay the exit
        // once for every batch.
        let gives_up = is_failing && entries.is_ending() && matches!(target, Target::Webhook { .. });
        let result = if bytes.is_empty() {
            Ok(())
        } else if gives_up {
            divert(&bytes, entries);
            Err("it does not answer".to_owned())
        } else {
            target.write(&bytes, entries)
        };
        bytes.clear();
        if let Err(error) = &result {
            if !is_failing {
                tracing::error!(error, "the audit log cannot be written: its lines go to this log");
            }
            if let Target::File { .. } = target {
                // The last line may have been written only in part, so start the next write with a newline.
                bytes.push(b'\n');
            }
        }
        is_failing = result.is_err();
        match next {
            None | Some(AuditEntry::Line(_)) => {}
            Some(AuditEntry::Reopen) => target.reopen(),
            Some(AuditEntry::End) => return,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_in_the_file_cannot_control_a_terminal() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("audit.log");
        let (_log, entries) = AuditLog::new(AuditScope::All, "", 1 << 10);
        let mut target = Target::File { path: path.clone(), file: open(&path).unwrap() };
        target.write("\"ü\u{9b}\u{202e}\"\n".as_bytes(), &entries).unwrap();
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "\"ü\\u009b\\u202e\"\n");
    }

    #[test]
    fn a_renamed_file_is_followed_by_a_new_one() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("audit.log");
        std::fs::write(&path, "former\n").unwrap();
        let (log, entries) = AuditLog::new(AuditScope::All, "", 1 << 10);
        let file = open(&path).unwrap();
        let renamed = directory.path().join("audit.log.1");
        std::fs::rename(&path, &renamed).unwrap();
        log.reopen();
        log.end();
        write(Target::File { path: path.clone(), file }, &entries);
        assert_eq!(std::fs::read_to_string(&renamed).unwrap(), "former\n");
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "");
    }

    #[test]
    fn a_target_needs_the_requests_to_log() {
        let start = |text: &str| toml::from_str::<AuditSection>(text).unwrap().start("");
        for target in ["file = 'audit.log'", "webhook = 'https://logs.example.com'"] {
            assert!(matches!(start(target), Err(AuditError::NoScope)), "{target}");
            assert!(matches!(start(&format!("log = 'off'\n{target}")), Ok(None)), "{target}");
        }
    }

    #[test]
    fn without_a_log_there_is_no_thread_and_a_wrong_path_is_an_error() {
        assert!(AuditSection::default().start("").unwrap().is_none());
        let section = AuditSection {
            log: Some(AuditedRequests::All),
            file: Some("/missing/audit.log".into()),
            ..AuditSection::default()
        };
        let error = section.start("").err().unwrap().to_string();
        assert!(error.starts_with("audit.file: cannot write /missing/audit.log"), "{error}");
    }
}
