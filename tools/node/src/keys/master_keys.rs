//! The master keys. They encrypt the deployment key, which in turn encrypts the data keys of encrypted
//! objects.
//!
//! Master keys are read from a file outside the disks, from the environment, or from a command that queries a
//! key service. A node with neither configured keys nor a cluster file may generate its own key. Only
//! `bucketsd server` stores a generated key on the disks.
//!
//! Invariants:
//! - No error and no log line contains a key.
//! - A configured file that is open to every user of the machine is refused.
//! - If the key service hangs or fails, the node still serves every request that needs no key.

use crate::keys::credentials::write_secret;
use crate::random;
use crate::text::escape::shell_path;
use buckets_engine::encryption::{GivenMasterKeys, MasterKeys};
use buckets_text::text_file;
use rustix::process::{Pid, Signal, kill_process_group};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::{Arc, mpsc};
use std::time::Duration;
use std::{io, thread};
use zeroize::Zeroizing;

pub const MASTER_KEYS_VARIABLE: &str = "BUCKETS_MASTER_KEYS";
/// The variable that has the effect of `--accept-stored-master-key` if it is `on`.
pub(crate) const ACCEPT_STORED_VARIABLE: &str = "BUCKETS_ACCEPT_STORED_MASTER_KEY";
/// Name of the key file that a node generates itself. The file is in the directory of the root credentials
/// or, with `bucketsd server`, in the system directory of each disk.
pub const MASTER_KEYS_FILE: &str = "master.keys";

const KEY_BYTES: usize = 32;

/// Time limit for one run of the command that prints the master keys.
const COMMAND_MAX: Duration = Duration::from_secs(30);
/// The delay after the key command's first failure. The delay doubles with each further failure, up to
/// `RETRY_MAX`.
const RETRY_FIRST: Duration = Duration::from_secs(1);
const RETRY_MAX: Duration = Duration::from_secs(60);
/// How long startup waits for the key command before it continues without the keys.
const START_MAX: Duration = Duration::from_secs(10);

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeySource {
    File(PathBuf),
    /// The environment variable [`MASTER_KEYS_VARIABLE`], which has the same format as a key file.
    Environment,
    /// The output of a shell command.
    Command(String),
    /// The key file that `bucketsd server` generated on a disk. Its permissions are not checked, because some
    /// container volumes do not support file modes.
    OnDisk(PathBuf),
    /// The key in MINIO_KMS_SECRET_KEY, plus the key file, if any, that the node generated beside its root
    /// credentials before this variable was set. Either key can decrypt.
    Minio {
        key: GivenKey,
        stored: Option<PathBuf>,
    },
}

#[derive(Clone, PartialEq, Eq)]
pub struct GivenKey {
    pub(crate) name: String,
    pub(crate) bytes: Zeroizing<[u8; KEY_BYTES]>,
    /// The key file or environment file from which the key was read, if there is one.
    pub(crate) file: Option<PathBuf>,
}

impl std::fmt::Debug for GivenKey {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("a master key")
    }
}

#[derive(Debug, thiserror::Error)]
pub enum MasterKeysError {
    #[error("the master keys {} cannot be read: {error}", path.display())]
    Io { path: PathBuf, error: io::Error },
    #[error(
        "the master keys in {} are open to every user of this machine; make the user of bucketsd their owner, and run: chmod 600 {}",
        .0.display(), shell_path(.0)
    )]
    Readable(PathBuf),
    #[error("the command for the master keys failed ({status}): `{command}`: {output}")]
    Command { command: String, status: String, output: String },
    #[error(
        "the master keys of {from}: line {line} is not 64 hexadecimal digits; `openssl rand -hex 32` generates a key"
    )]
    Line { from: String, line: usize },
    #[error("{0} contains no master key; `openssl rand -hex 32` generates one")]
    None(String),
    #[error("the command for the master keys cannot be run: {0}")]
    Thread(io::Error),
}

/// Loads the master keys. If a key command does not deliver them in time, the result is empty and is
/// filled later. With `create_file`, a missing key file is created with a new key.
pub fn load(source: &KeySource, create_file: bool) -> Result<Arc<GivenMasterKeys>, MasterKeysError> {
    match source {
        KeySource::File(path) if create_file => Ok(Arc::new(read_or_create(path)?.into())),
        KeySource::Command(command) => from_command(command.clone(), START_MAX),
        _ => Ok(Arc::new(read_source(source)?.into())),
    }
}

/// Reads the keys that `source` has now. Runs a key command once, and waits for it.
pub(crate) fn read_source(source: &KeySource) -> Result<MasterKeys, MasterKeysError> {
    match source {
        KeySource::File(path) => read(path),
        KeySource::Environment => {
            let text = Zeroizing::new(std::env::var(MASTER_KEYS_VARIABLE).unwrap_or_default());
            parse(&text, MASTER_KEYS_VARIABLE)
        }
        KeySource::Command(command) => run(command, COMMAND_MAX),
        KeySource::Minio { key, stored } => with_stored(key, stored.as_deref()),
        KeySource::OnDisk(path) => Ok(read_with_any_mode(path)?.beside_derived()),
    }
}

fn with_stored(key: &GivenKey, stored: Option<&Path>) -> Result<MasterKeys, MasterKeysError> {
    let given = Zeroizing::new(hex::encode(key.bytes.as_slice()));
    let Some(path) = stored else {
        tracing::info!(
            "the master key is MINIO_KMS_SECRET_KEY: keep it, encrypted objects and the secret keys of users are lost without it"
        );
        return parse(&given, "MINIO_KMS_SECRET_KEY");
    };
    tracing::warn!(
        "the key in {} decrypts objects even without MINIO_KMS_SECRET_KEY: see \"Change the master key\" in docs/reference/encryption.md",
        path.display()
    );
    let both = Zeroizing::new(format!("{}\n{}", *read_text(path)?, *given));
    parse(&both, &path.display().to_string())
}

/// Loads the master keys of a node that has none configured, from the file next to its root credentials.
/// `create_file` works as in [`load`]. Returns `None` if the file is missing and was not created. A node with
/// a cluster file then derives a key from the cluster secret, and any other node refuses encryption.
pub(crate) fn load_own(
    credentials_file: &Path,
    create_file: bool,
) -> Result<Option<Arc<GivenMasterKeys>>, MasterKeysError> {
    let path = credentials_file.with_file_name(MASTER_KEYS_FILE);
    if !create_file && is_missing(&path) {
        return Ok(None);
    }
    let keys = match read_or_create(&path) {
        Err(MasterKeysError::Io { error, .. }) if !path.exists() => {
            let path = path.display();
            tracing::warn!(
                "there is no master key, so objects cannot be encrypted: {path} cannot be created: {error}"
            );
            return Ok(None);
        }
        keys => keys?,
    };
    let path = path.display();
    tracing::info!(
        "the master keys are in {path}: keep a copy elsewhere, encrypted objects and the secret keys of users are lost without them"
    );
    Ok(Some(Arc::new(keys.beside_derived().into())))
}

/// Starts a thread that runs the command until it succeeds, and waits up to `wait_max` for the keys.
fn from_command(command: String, wait_max: Duration) -> Result<Arc<GivenMasterKeys>, MasterKeysError> {
    let keys = Arc::new(GivenMasterKeys::default());
    let result = keys.clone();
    let (done_tx, done_rx) = mpsc::channel();
    let fetch = move || {
        let mut pause = RETRY_FIRST;
        // A reload may deliver the keys first.
        while result.get().is_none() {
            match run(&command, COMMAND_MAX) {
                Ok(found) => {
                    result.set(found);
                    tracing::info!("the command for the master keys succeeded");
                    let _ = done_tx.send(());
                    return;
                }
                Err(error) => tracing::error!("{error}; next attempt in {} s", pause.as_secs()),
            }
            thread::sleep(pause);
            pause = (2 * pause).min(RETRY_MAX);
        }
    };
    thread::Builder::new().name("master-keys".to_owned()).spawn(fetch).map_err(MasterKeysError::Thread)?;
    if done_rx.recv_timeout(wait_max).is_err() {
        tracing::error!(
            "the node starts without its master keys: requests that need them get 503 until the command succeeds"
        );
    }
    Ok(keys)
}

/// Reads a file with one key per line.
fn read(path: &Path) -> Result<MasterKeys, MasterKeysError> {
    let failed = |error| MasterKeysError::Io { path: path.to_owned(), error };
    if std::fs::metadata(path).map_err(failed)?.permissions().mode() & 0o007 != 0 {
        return Err(MasterKeysError::Readable(path.to_owned()));
    }
    read_with_any_mode(path)
}

pub(crate) fn read_with_any_mode(path: &Path) -> Result<MasterKeys, MasterKeysError> {
    parse(&read_text(path)?, &path.display().to_string())
}

fn read_text(path: &Path) -> Result<Zeroizing<String>, MasterKeysError> {
    let failed = |error| MasterKeysError::Io { path: path.to_owned(), error };
    let bytes = Zeroizing::new(std::fs::read(path).map_err(failed)?);
    Ok(Zeroizing::new(text_file::decode(&bytes).map_err(|error| failed(error.into()))?))
}

/// Reads the keys from the output of a shell command. After `limit` the command and all its children are killed.
fn run(command: &str, limit: Duration) -> Result<MasterKeys, MasterKeysError> {
    let failed = |status: String, output: String| MasterKeysError::Command {
        command: command.to_owned(),
        status,
        output,
    };
    let not_run = |error: io::Error| failed("not run".to_owned(), error.to_string());
    let mut shell = Command::new("/bin/sh");
    shell.args(["-c", command]).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let child = shell.process_group(0).spawn().map_err(not_run)?;
    let group = Pid::from_child(&child);
    let (ended_tx, ended_rx) = mpsc::channel();
    thread::spawn(move || ended_tx.send(child.wait_with_output()));
    let Ok(ended) = ended_rx.recv_timeout(limit) else {
        let _ = kill_process_group(group, Signal::KILL);
        return Err(failed(format!("not finished after {} s", limit.as_secs()), "it was killed".to_owned()));
    };
    let ended = ended.map_err(not_run)?;
    let text = Zeroizing::new(ended.stdout);
    if !ended.status.success() {
        return Err(failed(
            ended.status.to_string(),
            String::from_utf8_lossy(&ended.stderr).trim().to_owned(),
        ));
    }
    // Tolerate invalid encodings: only the keys have to be valid text, not the comments.
    let (text, _) = text_file::decode_lossy(&text);
    parse(&text, &format!("`{command}`"))
}

pub(crate) fn parse(text: &str, from: &str) -> Result<MasterKeys, MasterKeysError> {
    let mut keys = Vec::new();
    for (number, line) in text.lines().map(str::trim).enumerate() {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let invalid = || MasterKeysError::Line { from: from.to_owned(), line: number + 1 };
        keys.push(parse_key(line).ok_or_else(invalid)?);
    }
    MasterKeys::new(keys).ok_or_else(|| MasterKeysError::None(from.to_owned()))
}

/// Like [`read`], but creates a missing file with a new key.
fn read_or_create(path: &Path) -> Result<MasterKeys, MasterKeysError> {
    if is_missing(path) {
        write_secret(path, &generate())
            .map_err(|error| MasterKeysError::Io { path: path.to_owned(), error })?;
    }
    read(path)
}

/// Returns true only if the file is known not to exist. An I/O error does not count as missing, because a new
/// key would overwrite the only key that decrypts the objects.
fn is_missing(path: &Path) -> bool {
    matches!(path.try_exists(), Ok(false))
}

/// Returns the contents of a key file with a new random key.
pub(crate) fn generate() -> String {
    format!("{}\n", hex::encode(random::bytes::<KEY_BYTES>()))
}

fn parse_key(line: &str) -> Option<[u8; KEY_BYTES]> {
    let mut key = [0; KEY_BYTES];
    hex::decode_to_slice(line, &mut key).ok()?;
    Some(key)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Instant;

    #[test]
    fn a_key_is_created_once_and_readable_files_are_refused() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("keys");
        assert!(matches!(read(&path), Err(MasterKeysError::Io { .. })));
        read_or_create(&path).unwrap();
        let created = std::fs::read(&path).unwrap();
        read_or_create(&path).unwrap();
        assert_eq!(std::fs::read(&path).unwrap(), created);
        for (text, line) in [("# none\n", None), ("\n# one\nabc\n", Some(3)), (&"g".repeat(64), Some(1))] {
            std::fs::write(&path, text).unwrap();
            let error = read(&path).unwrap_err();
            match line {
                Some(expected) => {
                    assert!(matches!(error, MasterKeysError::Line { line, .. } if line == expected))
                }
                None => assert!(matches!(error, MasterKeysError::None(_))),
            }
            assert!(!error.to_string().contains("abc"));
        }
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o644)).unwrap();
        assert!(matches!(read(&path), Err(MasterKeysError::Readable(_))));
    }

    #[test]
    fn a_node_makes_its_own_keys_beside_its_credentials() {
        let directory = tempfile::tempdir().unwrap();
        let credentials = directory.path().join("credentials.toml");
        assert!(load_own(&credentials, false).unwrap().is_none());
        assert!(load_own(&credentials, true).unwrap().is_some());
        let mode = std::fs::metadata(directory.path().join(MASTER_KEYS_FILE)).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        // It keeps them if it gets a cluster file.
        assert!(load_own(&credentials, false).unwrap().is_some());
        // A node that cannot write there starts without.
        std::fs::write(&credentials, "").unwrap();
        assert!(load_own(&credentials.join("below/a/file"), true).unwrap().is_none());
    }

    #[test]
    fn no_new_key_replaces_a_link_to_a_missing_file() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join(MASTER_KEYS_FILE);
        std::os::unix::fs::symlink("unmounted/keys", &path).unwrap();
        assert!(load_own(&directory.path().join("credentials.toml"), true).unwrap().is_none());
        assert!(path.is_symlink());
    }

    #[test]
    fn keys_are_read_from_the_output_of_a_command() {
        let run = |command: &str| run(command, COMMAND_MAX);
        run(&format!("echo '# newest'; echo {}", "ab".repeat(32))).unwrap();
        let error = run("echo abcd; echo 'no such key' >&2; exit 3").unwrap_err().to_string();
        assert!(error.contains("exit status: 3") && error.contains("no such key"), "{error}");
        assert!(matches!(run("echo abcd").unwrap_err(), MasterKeysError::Line { line: 1, .. }));
        assert!(matches!(run("true").unwrap_err(), MasterKeysError::None(_)));
    }

    #[test]
    fn a_command_that_hangs_is_killed_with_its_children() {
        let directory = tempfile::tempdir().unwrap();
        let started = directory.path().join("started");
        let command = format!("sleep 1000 & echo $! > {}; wait", started.display());
        let error = run(&command, Duration::from_secs(1)).unwrap_err().to_string();
        assert!(error.contains("not finished after 1 s"), "{error}");
        let pid = std::fs::read_to_string(&started).unwrap();
        let stat = format!("/proc/{}/stat", pid.trim());
        // The process may stay a zombie until its new parent reaps it.
        let is_running = || std::fs::read_to_string(&stat).is_ok_and(|stat| !stat.contains(") Z "));
        let until = Instant::now() + START_MAX;
        while is_running() {
            assert!(Instant::now() < until, "{} is still running", pid.trim());
            thread::sleep(Duration::from_millis(10));
        }
    }

    #[test]
    fn a_failed_command_is_repeated_while_the_node_starts() {
        let directory = tempfile::tempdir().unwrap();
        let seen = directory.path().join("seen");
        let there = directory.path().join("there");
        let seen = seen.display();
        let key = "ab".repeat(32);
        let command = format!("if [ -e {seen} ]; then echo {key}; else touch {seen}; exit 1; fi");
        assert!(from_command(command, START_MAX).unwrap().get().is_some());
        // The wait is limited.
        let command = format!("test -e {} && echo {key}", there.display());
        let keys = from_command(command, Duration::from_millis(10)).unwrap();
        assert!(keys.get().is_none());
        std::fs::write(&there, "").unwrap();
        let until = Instant::now() + START_MAX;
        while keys.get().is_none() {
            assert!(Instant::now() < until, "the command is not repeated");
            thread::sleep(Duration::from_millis(10));
        }
    }

    #[test]
    fn keys_are_read_however_the_file_was_saved() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let text = format!("\u{feff}# the first\r{}\r", "07".repeat(KEY_BYTES));
        let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [text.as_bytes(), &utf16] {
            std::fs::write(&file, bytes).unwrap();
            read(file.path()).unwrap();
            run(&format!("cat {}", file.path().display()), Duration::from_secs(60)).unwrap();
        }
    }
}
