//! Reports the result of a reload to `bucketsd --reload`, because a signal alone has no answer.
//!
//! The command connects to an abstract Unix socket of the node, and then sends SIGHUP. Before each reload, the
//! node accepts the waiting connections. Afterwards, it sends each of them a JSON list of the problems.
//!
//! What must hold:
//! - The answer describes a reload that began after the command had started.
//! - The list is empty only if everything that the reload has read is in effect.
//! - Only root and the node's own user get an answer.

use super::DaemonError;
use crate::config::ConfigFile;
use crate::text::toml_file;
use rustix::net::sockopt::socket_peercred;
use rustix::process::{Pid, Signal, geteuid, getpid, kill_process};
use std::collections::BTreeSet;
use std::io::{self, ErrorKind, Write};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::{SocketAddr, UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// How long the command waits for the answer. A command that prints the master keys may take 30 seconds, and
/// systemd gives up after 90 seconds.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(80);

/// Makes the node with this process ID reload its files, and fails unless everything in them has taken effect.
pub fn request_reload(pid: i32) -> Result<(), DaemonError> {
    let problems = ask(pid).map_err(|error| {
        DaemonError::Setup(match error.kind() {
            ErrorKind::ConnectionRefused => {
                format!(
                    "nothing was reloaded: process {pid} is no node of this version, or is still starting"
                )
            }
            ErrorKind::WouldBlock | ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset => {
                format!("process {pid} has not reported the result of the reload: see its log")
            }
            _ => format!("process {pid} cannot be asked to reload: {error}"),
        })
    })?;
    if problems.is_empty() {
        Ok(())
    } else {
        Err(DaemonError::Setup(format!("the reload is incomplete: {}", problems.join("; "))))
    }
}

fn ask(pid: i32) -> io::Result<Vec<String>> {
    let pid = Pid::from_raw(pid.max(0)).ok_or(ErrorKind::InvalidInput)?;
    let stream = UnixStream::connect_addr(&address(pid)?)?;
    // Any process can take an abstract address, and SIGHUP ends most programs.
    if socket_peercred(&stream)?.pid != pid {
        return Err(ErrorKind::ConnectionRefused.into());
    }
    kill_process(pid, Signal::HUP)?;
    stream.set_read_timeout(Some(ANSWER_TIMEOUT))?;
    Ok(serde_json::from_reader(io::BufReader::new(stream))?)
}

/// Returns the address of a node's socket. The address includes the namespace of process IDs, because
/// containers that share a network each have a process 1.
fn address(pid: Pid) -> io::Result<SocketAddr> {
    let namespace = std::fs::metadata("/proc/self/ns/pid").map_or(0, |namespace| namespace.ino());
    SocketAddr::from_abstract_name(format!("bucketsd-reload/{namespace}/{}", pid.as_raw_nonzero()))
}

/// The socket at which commands wait for the result of a reload.
pub(super) struct Requests(UnixListener);

impl Requests {
    /// Opens the socket. The process must already handle SIGHUP. Without the socket, the signal still works.
    pub(super) fn listen() -> Option<Requests> {
        let listen = || -> io::Result<UnixListener> {
            let listener = UnixListener::bind_addr(&address(getpid())?)?;
            listener.set_nonblocking(true)?;
            Ok(listener)
        };
        listen()
            .inspect_err(|error| tracing::info!(%error, "only SIGHUP can make this node reload its files"))
            .ok()
            .map(Requests)
    }

    /// Accepts the connections that wait for the next reload.
    fn accept(&self) -> Vec<UnixStream> {
        let is_allowed = |stream: &UnixStream| {
            socket_peercred(stream).is_ok_and(|peer| peer.uid.is_root() || peer.uid == geteuid())
        };
        self.0.incoming().map_while(Result::ok).filter(is_allowed).collect()
    }
}

/// Waits for a step that runs on another thread, and returns the step's problems.
type Wait = Box<dyn FnOnce() -> Vec<String> + Send>;

/// The result of one reload, while its steps run.
pub(super) struct Report {
    waiting: Vec<UnixStream>,
    problems: Vec<String>,
    running: Vec<Wait>,
}

impl Report {
    /// Must be called before the reload reads any file.
    pub(super) fn begin(requests: Option<&Requests>) -> Report {
        let waiting = requests.map(Requests::accept).unwrap_or_default();
        Report { waiting, problems: Vec::new(), running: Vec::new() }
    }

    /// Logs and records the problem of a step, if the step has failed.
    pub(super) fn add(&mut self, step: Result<(), String>) {
        if let Err(problem) = step {
            tracing::error!("{problem}");
            self.problems.push(problem);
        }
    }

    /// Records a step that runs on another thread, and logs its own problems there.
    pub(super) fn add_running(&mut self, wait: impl FnOnce() -> Vec<String> + Send + 'static) {
        self.running.push(Box::new(wait));
    }

    /// Answers the waiting commands when all steps have ended. Does not block, so that a slow step does not
    /// delay a stop of the node.
    pub(super) fn send(self) {
        let Report { waiting, mut problems, running } = self;
        if waiting.is_empty() {
            return;
        }
        let answer = move || {
            problems.extend(running.into_iter().flat_map(|wait| wait()));
            let json = serde_json::Value::from(problems).to_string();
            for mut stream in waiting {
                // The command may have given up.
                let _ = stream.write_all(json.as_bytes());
            }
        };
        if let Err(error) = std::thread::Builder::new().name("reload".to_owned()).spawn(answer) {
            tracing::error!(%error, "the result of the reload cannot be reported");
        }
    }
}

/// The settings that the configuration file had when the node started.
pub(super) struct StartSettings {
    path: PathBuf,
    settings: toml::Table,
}

impl StartSettings {
    /// Returns `None` for a pipe, which can be read only once.
    pub(super) fn read(path: &Path) -> Option<StartSettings> {
        let settings = path.is_file().then(|| settings_in(path))?.ok()?;
        Some(StartSettings { path: path.to_owned(), settings })
    }

    /// Fails if the file is not valid, or has changes that only a restart applies.
    pub(super) fn check_unchanged(&self) -> Result<(), String> {
        let invalid = |error: String| format!("the next start will fail: {error}");
        ConfigFile::load(&self.path).map_err(|error| invalid(error.to_string()))?;
        let newest = settings_in(&self.path).map_err(invalid)?;
        let names = self.settings.keys().chain(newest.keys());
        let changed: BTreeSet<&str> = names
            .map(String::as_str)
            .filter(|&name| name != "credentials" && self.settings.get(name) != newest.get(name))
            .collect();
        if changed.is_empty() {
            return Ok(());
        }
        let changed = Vec::from_iter(changed).join(", ");
        Err(format!("these changed settings of {} need a restart: {changed}", self.path.display()))
    }
}

fn settings_in(path: &Path) -> Result<toml::Table, String> {
    toml_file::read(path).and_then(|text| toml_file::parse(path, &text)).map_err(|error| error.to_string())
}
