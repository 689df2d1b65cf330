//! `bucketsctl diag`: collects the information needed to diagnose a problem into one archive, without
//! secrets.
//!
//! Invariants:
//! - The names of all settings are copied, but a string value is copied only if its setting is known to be
//!   harmless.
//! - In all other content, the client's own keys and the secrets found in the configuration and cluster files
//!   are replaced, unless they are shorter than `SECRET_BYTES_MIN`.
//! - If an item cannot be collected, it is reported as missing with the reason, and the other items are still
//!   included.

use super::{CtlError, Output, ServerArgs, installed_config};
use buckets_client::{AdminClient, AdminClientError};
use buckets_tools_node::config::ConfigFile;
use buckets_tools_node::text::size::ByteSize;
use buckets_tools_node::verdict::Exit;
use jiff::Timestamp;
use serde::Serialize;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fs::OpenOptions;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

const REMOVED: &str = "(removed)";
/// Minimum length of a secret that is searched for and replaced throughout the archive. A shorter string is
/// unlikely to be a real secret, and would also match unrelated text.
const SECRET_BYTES_MIN: usize = 6;
/// Names of the settings whose string values are copied into the archive.
const HARMLESS: [&str; 22] = [
    "listen",
    "https_listen",
    "metrics_listen",
    "console_listen",
    "disks",
    "cluster",
    "node",
    "region",
    "domains",
    "cache_bytes",
    "format",
    "level",
    "log",
    "inline_bytes_max",
    "upload_age_max",
    "heal_after",
    "pack_after",
    "deployment",
    "ec",
    "checksum",
    "endpoints",
    "id",
];
/// If the name of a setting contains one of these words, its value is a secret and is also redacted from all
/// other files in the archive.
const SECRET: [&str; 8] = ["secret", "key", "password", "token", "webhook", "targets", "command", "url"];
/// Files that describe this machine, each with the heading under which it appears in the archive.
const MACHINE_FILES: [(&str, &str); 8] = [
    ("kernel", "/proc/version"),
    ("kernel-release", "/proc/sys/kernel/osrelease"),
    ("cpu", "/proc/cpuinfo"),
    ("memory", "/proc/meminfo"),
    ("load", "/proc/loadavg"),
    ("cpu-pressure", "/proc/pressure/cpu"),
    ("io-pressure", "/proc/pressure/io"),
    ("disk-statistics", "/proc/diskstats"),
];

#[derive(Debug, clap::Args)]
pub(super) struct DiagArgs {
    #[command(flatten)]
    server: ServerArgs,
    /// The file to write [default: buckets-diag-TIME.tar]
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
}

/// The path of the archive and the list of its entries.
#[derive(Debug, Serialize)]
struct Contents {
    file: PathBuf,
    entries: Vec<Entry>,
}

#[derive(Debug, Serialize)]
struct Entry {
    name: &'static str,
    about: &'static str,
    bytes: u64,
    /// The reason why the entry could not be collected, if it is missing.
    #[serde(skip_serializing_if = "Option::is_none")]
    missing: Option<String>,
}

pub(super) fn run(DiagArgs { server, out: path }: DiagArgs, out: &mut Output<'_>) -> Result<Exit, CtlError> {
    let config = server.config.clone().or_else(installed_config);
    let client = server.connect()?;
    let settings = config.as_deref().map(Settings::read);
    let mut secrets: Vec<String> = settings.iter().flat_map(|settings| settings.secrets.clone()).collect();
    let credentials = client.credentials();
    secrets.extend([credentials.secret_key.clone(), credentials.access_key.clone()]);
    let now = Timestamp::now();
    let name = format!("buckets-diag-{}.tar", now.strftime("%F-%H%M%S"));
    let path = path.unwrap_or_else(|| name.into());
    let written = |error| CtlError::NotWritten { path: path.clone(), error };
    // Mode 0600, because the archive contains object names that other users must not read.
    let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path).map_err(written)?;
    let mut archive = Archive { tar: tar::Builder::new(file), secrets, now, entries: Vec::new() };
    archive.collect(&client, settings.as_ref()).map_err(written)?;
    let entries = archive.end().map_err(written)?;
    let contents = Contents { file: path, entries };
    out.show(&contents, |out| write_text(out, &contents))
}

fn write_text(out: &mut dyn Write, Contents { file, entries }: &Contents) -> io::Result<()> {
    writeln!(out, "{} contains:", file.display())?;
    for Entry { name, about, bytes, missing } in entries {
        let size = if missing.is_some() { "-".to_owned() } else { ByteSize(*bytes).to_string() };
        let missing = missing.as_ref().map(|why| format!(" (missing: {why})")).unwrap_or_default();
        writeln!(out, "  {name:<20} {size:>10}  {about}{missing}")?;
    }
    writeln!(
        out,
        "Secrets are removed, but the names of buckets, objects and hosts are not. Check the file before you publish it."
    )
}

struct Archive<W: Write> {
    tar: tar::Builder<W>,
    secrets: Vec<String>,
    now: Timestamp,
    entries: Vec<Entry>,
}

impl<W: Write> Archive<W> {
    fn collect(&mut self, client: &AdminClient, settings: Option<&Settings>) -> io::Result<()> {
        let version = format!("bucketsctl {}\n", buckets_env::release::version());
        self.add("version.txt", "the version of bucketsctl; info.json has that of the node", Ok(version))?;
        self.add("info.json", "state of nodes, sets, disks and repairs", json(client.info()))?;
        self.add("activity.json", "requests and their durations, by node", json(client.activity()))?;
        self.add("moves.json", "what still has to move between disks", json(client.moves()))?;
        self.add(
            "slow-requests.json",
            "slow requests, and what they waited for",
            json(client.slow_requests(None)),
        )?;
        self.add("stalls.json", "long turns of cores and flushes of logs", json(client.stalls()))?;
        self.add("warnings.json", "the newest warnings in the logs of all nodes", json(client.warnings()))?;
        self.add(
            "metrics.txt",
            "all metrics of one node",
            client.metrics().map_err(|error| error.to_string()),
        )?;
        let without = || Err("name the configuration file with --config".to_owned());
        let text = |file: fn(&Settings) -> &Result<String, String>| {
            settings.map_or_else(without, |all| file(all).clone())
        };
        self.add("node.toml", "settings of this node, without secrets", text(|all| &all.node))?;
        self.add("cluster.toml", "the cluster file, without secrets", text(|all| &all.cluster))?;
        self.add("machine.txt", "kernel, CPU, memory and load of this machine", Ok(machine()))
    }

    fn add(
        &mut self,
        name: &'static str,
        about: &'static str,
        content: Result<String, String>,
    ) -> io::Result<()> {
        let (content, missing) = match content {
            Ok(content) => (self.without_secrets(content), None),
            Err(why) => (String::new(), Some(self.without_secrets(why))),
        };
        if missing.is_none() {
            let mut header = tar::Header::new_gnu();
            header.set_size(content.len() as u64);
            header.set_mode(0o600);
            header.set_mtime(u64::try_from(self.now.as_second()).unwrap_or(0));
            self.tar.append_data(&mut header, format!("buckets-diag/{name}"), content.as_bytes())?;
        }
        self.entries.push(Entry { name, about, bytes: content.len() as u64, missing });
        Ok(())
    }

    fn without_secrets(&self, text: String) -> String {
        let secrets = self.secrets.iter().filter(|secret| secret.len() >= SECRET_BYTES_MIN);
        let mut secrets: Vec<&String> = secrets.collect();
        // Replace the longest secrets first. Otherwise, if one secret is a prefix of another, the end of the
        // longer secret would remain.
        secrets.sort_by_key(|secret| Reverse(secret.len()));
        secrets.into_iter().fold(text, |text, secret| text.replace(secret.as_str(), REMOVED))
    }

    fn end(self) -> io::Result<Vec<Entry>> {
        self.tar.into_inner()?.flush()?;
        Ok(self.entries)
    }
}

fn json<T: Serialize>(answer: Result<T, AdminClientError>) -> Result<String, String> {
    let answer = answer.map_err(|error| error.to_string())?;
    serde_json::to_string_pretty(&answer).map_err(|error| error.to_string())
}

fn machine() -> String {
    let mut text = String::new();
    for (name, path) in MACHINE_FILES {
        let content = std::fs::read_to_string(path).unwrap_or_else(|error| format!("{error}\n"));
        // `/proc/cpuinfo` repeats the same information for every CPU, so only the first entry is kept.
        let content = if name == "cpu" { first_paragraph(&content) } else { &content };
        text.push_str(&format!("--- {name} ({path})\n{content}\n"));
    }
    let cpus = std::thread::available_parallelism().map_or(0, usize::from);
    text + &format!("--- CPUs that this process may use\n{cpus}\n")
}

fn first_paragraph(text: &str) -> &str {
    text.split("\n\n").next().unwrap_or_default()
}

/// The settings of this node and of the cluster, without secrets.
struct Settings {
    node: Result<String, String>,
    cluster: Result<String, String>,
    /// The secret values that were removed from the settings, and must also be redacted from the other files.
    secrets: Vec<String>,
}

impl Settings {
    fn read(path: &Path) -> Settings {
        let mut secrets = Vec::new();
        let node = harmless(path, &mut secrets);
        let file = ConfigFile::load(path).unwrap_or_default();
        let cluster = match file.cluster {
            Some(path) => harmless(&path, &mut secrets),
            None => Err("the configuration names no cluster file".to_owned()),
        };
        Settings { node, cluster, secrets }
    }
}

/// Reads a TOML file and returns it with all string values redacted, except those of settings known to be
/// harmless. Values that may be secret are added to `secrets`.
fn harmless(path: &Path, secrets: &mut Vec<String>) -> Result<String, String> {
    let text = buckets_text::text_file::read(path).map_err(|error| error.to_string())?;
    // The parser's error is discarded because it would quote the invalid line, which may contain a secret.
    let mut settings: BTreeMap<String, toml::Value> =
        toml::from_str(&text).map_err(|_| "the file is not valid".to_owned())?;
    settings.iter_mut().for_each(|(name, value)| clean(name, value, secrets));
    toml::to_string(&settings).map_err(|error| error.to_string())
}

fn clean(name: &str, value: &mut toml::Value, secrets: &mut Vec<String>) {
    match value {
        // A value with an `@` is redacted even in a harmless setting, because it may be a URL with a
        // password.
        toml::Value::String(text) if !HARMLESS.contains(&name) || text.contains('@') => {
            let text = std::mem::replace(text, REMOVED.to_owned());
            if SECRET.iter().any(|word| name.contains(word)) || text.contains('@') {
                secrets.push(text);
            }
        }
        toml::Value::Array(values) => values.iter_mut().for_each(|value| clean(name, value, secrets)),
        toml::Value::Table(table) => table.iter_mut().for_each(|(inner, value)| {
            // The keys of the `targets` table are chosen by the operator, so its values are classified by the
            // name `targets` rather than by their own keys.
            clean(if name == "targets" { name } else { inner }, value, secrets);
        }),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use buckets_tools_node::fixture::written;

    #[test]
    fn settings_lose_all_text_that_may_be_secret() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("node.toml");
        let text = "listen = \":9000\"\ncores = 4\nmaster_keys_command = \"vault read x\"\n\
                    [credentials]\naccess_key = \"root1234\"\nsecret_key = \"hidden-1\"\n\
                    [audit]\nwebhook = \"https://user:hidden-2@log\"\n\
                    [events.targets]\nlisten = \"https://hidden-3/\"\n";
        std::fs::write(&file, text).unwrap();
        let mut secrets = Vec::new();
        let cleaned = harmless(&file, &mut secrets).unwrap();
        assert!(cleaned.contains("listen = \":9000\"") && cleaned.contains("cores = 4"), "{cleaned}");
        assert!(!cleaned.contains("hidden") && !cleaned.contains("vault") && !cleaned.contains("root1234"));
        assert_eq!(secrets.len(), 5);
    }

    #[test]
    fn what_is_missing_has_a_reason_and_no_size() {
        let entry = |bytes, missing| Entry { name: "a.txt", about: "a", bytes, missing };
        let entries = vec![entry(17, None), entry(0, Some("gone".to_owned()))];
        let out = written(|out| write_text(out, &Contents { file: "diag.tar".into(), entries }));
        let lines: Vec<&str> = out.lines().map(|line| line.trim_start_matches("  a.txt").trim()).collect();
        assert_eq!(lines[..3], ["diag.tar contains:", "17 B  a", "-  a (missing: gone)"]);
    }

    #[test]
    fn known_secrets_are_replaced_everywhere() {
        let now = Timestamp::UNIX_EPOCH;
        let secrets = ["hidden", "hidden-1", "abc"].map(str::to_owned).to_vec();
        let mut archive = Archive { tar: tar::Builder::new(Vec::new()), secrets, now, entries: Vec::new() };
        archive.add("a.txt", "a", Ok("abc: hidden-1 failed".to_owned())).unwrap();
        archive.add("b.txt", "b", Err("no hidden-1".to_owned())).unwrap();
        assert_eq!(archive.entries[1].missing.as_deref(), Some("no (removed)"));
        let bytes = archive.tar.into_inner().unwrap();
        let text = String::from_utf8_lossy(&bytes);
        assert!(text.contains("abc: (removed) failed") && !text.contains("hidden"));
    }
}
