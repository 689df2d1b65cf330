//! The certificates for clients and for other nodes. They are read at startup, and again when their files
//! change or after SIGHUP.
//!
//! What must hold:
//! - If new files cannot be used, the previous certificates stay in use, and the renewal of other
//!   certificates is not delayed.
//! - Contents are compared, not times or inodes, so it does not matter how a file was replaced.
//! - Changed files are loaded only after they have stayed the same for one check interval, because a
//!   half-written chain can also be a valid file.

use super::DaemonError;
use crate::config::NodeConfig;
use crate::keys::https::{self, CertificateFiles, HttpsFilesError, PemPair};
use crate::keys::tls::TlsFiles;
use crate::status::certificates::DAYS_LEFT_MIN;
use crate::text::age::unix_ms;
use buckets_peer::Tls;
use buckets_text::pem_file;
use buckets_tls::ServedCertificates;
use std::fmt::Display;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io;
use std::path::PathBuf;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::time::Duration;

/// How often the certificate files are checked for changes.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Takes a sentence for each group of files that a reload could not use.
type Problems = Sender<String>;

/// The certificates in use. A background thread reloads them until this value is dropped.
pub(super) struct Certificates {
    pub(super) between_nodes: Option<Tls>,
    pub(super) for_clients: Option<ServedCertificates>,
    reloads: Sender<Problems>,
}

impl Certificates {
    pub(super) fn load(config: &NodeConfig) -> Result<Certificates, DaemonError> {
        let node = config.cluster.as_ref().and_then(|cluster| cluster.location());
        let host = node.map(|node| node.host.clone());
        let nodes = config.tls.clone().map(|files| BetweenNodes::load(files, host)).transpose()?;
        let clients = config.https.as_ref().map(|https| ForClients::load(&https.files)).transpose()?;
        Ok(Certificates {
            between_nodes: nodes.as_ref().map(|nodes| nodes.current.clone()),
            for_clients: clients.as_ref().map(|clients| clients.current.clone()),
            reloads: watch(nodes, clients).map_err(DaemonError::Core)?,
        })
    }

    /// Asks the background thread to reload all certificate files now, whether or not they have changed.
    /// The receiver yields the problems, and is disconnected when the reload has ended.
    pub(super) fn reload(&self) -> Receiver<String> {
        let (problems, reported) = mpsc::channel();
        // Sending fails only if there are no certificates.
        let _ = self.reloads.send(problems);
        reported
    }
}

fn watch(mut nodes: Option<BetweenNodes>, mut clients: Option<ForClients>) -> io::Result<Sender<Problems>> {
    let (reloads, requested) = mpsc::channel::<Problems>();
    if nodes.is_none() && clients.is_none() {
        return Ok(reloads);
    }
    std::thread::Builder::new().name("certificates".to_owned()).spawn(move || {
        loop {
            let request = match requested.recv_timeout(CHECK_INTERVAL) {
                Ok(problems) => Some(problems),
                Err(RecvTimeoutError::Timeout) => None,
                Err(RecvTimeoutError::Disconnected) => return,
            };
            if let Some(nodes) = &mut nodes {
                nodes.renew(request.as_ref());
            }
            if let Some(clients) = &mut clients {
                clients.renew(request.as_ref());
            }
        }
    })?;
    Ok(reloads)
}

struct BetweenNodes {
    files: TlsFiles,
    /// The host that other nodes connect to.
    host: Option<String>,
    watched: WatchedFiles,
    current: Tls,
}

impl BetweenNodes {
    fn load(files: TlsFiles, host: Option<String>) -> Result<BetweenNodes, DaemonError> {
        let paths = vec![files.ca.clone(), files.certificate.clone(), files.key.clone()];
        let watched = WatchedFiles::new("files of [tls]", paths);
        let current = files.load(host.as_deref())?;
        let loaded = BetweenNodes { files, host, watched, current };
        loaded.warn();
        Ok(loaded)
    }

    fn renew(&mut self, request: Option<&Problems>) {
        let load = || self.files.load(self.host.as_deref());
        let Some(newer) = self.watched.load_if_due(request, load) else { return };
        self.current.renew(&newer);
        let days_left = newer.expires_unix_s().map(days_until);
        tracing::info!(days_left, "new connections between nodes use the reloaded files of [tls]");
        self.warn();
    }

    fn warn(&self) {
        if let Some(exposure) = self.files.exposure() {
            tracing::warn!("{exposure}");
        }
        if let Some(days) = self.current.expires_unix_s().map(days_until)
            && days < DAYS_LEFT_MIN
        {
            tracing::warn!(
                "tls.certificate: {} or an intermediate certificate expires in {days} days; issue a new one",
                self.files.certificate.display()
            );
        }
    }
}

/// The HTTPS certificates for clients. Each of the three vectors has one entry per pair of certificate and
/// key.
struct ForClients {
    files: Vec<CertificateFiles>,
    watched: Vec<WatchedFiles>,
    in_use: Vec<PemPair>,
    current: ServedCertificates,
}

impl ForClients {
    fn load(files: &[CertificateFiles]) -> Result<ForClients, HttpsFilesError> {
        let watch = |pair: &CertificateFiles| {
            WatchedFiles::new("certificates", vec![pair.certificate.clone(), pair.key.clone()])
        };
        let watched = files.iter().map(watch).collect();
        let in_use = files.iter().map(CertificateFiles::read).collect::<Result<Vec<_>, _>>()?;
        let current = https::parse(files, &in_use)?;
        let loaded = ForClients { files: files.to_vec(), watched, in_use, current };
        loaded.warn();
        Ok(loaded)
    }

    fn renew(&mut self, request: Option<&Problems>) {
        let mut is_renewed = false;
        for (number, watched) in self.watched.iter_mut().enumerate() {
            let load = || {
                let mut pairs = self.in_use.clone();
                pairs[number] = self.files[number].read()?;
                https::parse(&self.files, &pairs).map(|newer| (pairs, newer))
            };
            if let Some((pairs, newer)) = watched.load_if_due(request, load) {
                self.in_use = pairs;
                self.current.renew(&newer);
                is_renewed = true;
            }
        }
        if is_renewed {
            tracing::info!("new HTTPS connections use the reloaded certificates");
            self.warn();
        }
    }

    fn warn(&self) {
        let Some((number, expires)) = self.current.first_expiry() else { return };
        let days = days_until(expires);
        if days < DAYS_LEFT_MIN {
            tracing::warn!(
                "https: {} expires in {days} days; renew it",
                self.files[number].certificate.display()
            );
        }
    }
}

/// A group of files that are loaded together. `loaded` and `last_seen` are hashes of their contents.
struct WatchedFiles {
    /// The name of this group of files in log messages.
    name: &'static str,
    paths: Vec<PathBuf>,
    loaded: u64,
    last_seen: u64,
    is_failure_logged: bool,
}

impl WatchedFiles {
    /// Must be called before the files are first loaded, so that no change is missed.
    fn new(name: &'static str, paths: Vec<PathBuf>) -> WatchedFiles {
        let loaded = hash_of(&paths);
        WatchedFiles { name, paths, loaded, last_seen: loaded, is_failure_logged: false }
    }

    /// Calls `load` if there is a `request` to reload, or if the files have changed and then stayed the same since the
    /// previous check. Changed files that fail to load are retried at the next check, because a certificate
    /// may not be valid yet.
    fn load_if_due<T, E: Display>(
        &mut self,
        request: Option<&Problems>,
        load: impl FnOnce() -> Result<T, E>,
    ) -> Option<T> {
        let is_forced = request.is_some();
        let report = |problem: String| {
            if let Some(problems) = request {
                // Sending fails if nobody waits for the result, as after SIGHUP.
                let _ = problems.send(problem);
            }
        };
        let seen = hash_of(&self.paths);
        let is_settled = std::mem::replace(&mut self.last_seen, seen) == seen;
        self.is_failure_logged &= is_settled && !is_forced;
        let is_due = is_forced || (is_settled && seen != self.loaded);
        if !is_due {
            return None;
        }
        match load() {
            Ok(_) if hash_of(&self.paths) != seen => {
                report(format!("the {} changed while they were read", self.name));
                None
            }
            Ok(newer) => {
                self.loaded = seen;
                Some(newer)
            }
            Err(error) => {
                let problem = format!("the old {} stay in use: {error}", self.name);
                if !std::mem::replace(&mut self.is_failure_logged, true) {
                    tracing::error!("{problem}");
                }
                report(problem);
                None
            }
        }
    }
}

fn hash_of(paths: &[PathBuf]) -> u64 {
    let mut hasher = DefaultHasher::new();
    // Skip pipes and other special files, because a pipe can be read only once.
    for path in paths.iter().filter(|path| path.is_file() || path.is_dir()) {
        pem_file::read_file_or_folder(path).ok().as_deref().hash(&mut hasher);
    }
    hasher.finish()
}

fn days_until(unix_s: u64) -> u64 {
    unix_s.saturating_sub(unix_ms() / 1000) / 86_400
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_loaded_once_it_has_settled_and_a_failure_is_retried() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let mut watched = WatchedFiles::new("files", vec![file.path().to_owned()]);
        let mut is_loaded = |outcome: Result<(), &str>| watched.load_if_due(None, || outcome).is_some();
        for text in ["", "leaf", "leaf and intermediate"] {
            std::fs::write(&file, text).unwrap();
            assert!(!is_loaded(Ok(())), "{text}");
        }
        assert!(!is_loaded(Err("not valid yet")));
        assert!(is_loaded(Ok(())));
        assert!(!is_loaded(Ok(())));
    }
}
