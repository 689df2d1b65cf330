//! Reads the operator's files of authorized public keys and of trusted CAs.
//!
//! What must hold: a key that is removed from a file is refused at the next login. A file or line that cannot
//! be read admits nobody, and neither does a line with OpenSSH options. An invalid line never prevents the
//! node from starting.

use crate::pool::lock;
use buckets_text::text_file;
use russh::keys::{Algorithm, Certificate, HashAlg, PublicKey};
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

/// The options without a value in OpenSSH's `authorized_keys`. Most of them also exist with `no-` in front.
const OPENSSH_FLAGS: [&str; 9] = [
    "agent-forwarding",
    "cert-authority",
    "port-forwarding",
    "pty",
    "restrict",
    "touch-required",
    "user-rc",
    "verify-required",
    "x11-forwarding",
];

pub(crate) struct UserKeys {
    authorized: Option<KeyFile>,
    cas: Option<KeyFile>,
}

struct KeyFile {
    /// The name of the `--sftp` setting that specifies this file.
    setting: &'static str,
    path: PathBuf,
    /// Whether each line begins with an access key.
    has_names: bool,
    last: Mutex<Arc<Content>>,
}

#[derive(Default)]
struct Content {
    text: String,
    keys: Vec<(String, PublicKey)>,
    /// A description of the first problem in the file, if there is any.
    problem: Option<String>,
}

impl UserKeys {
    pub(super) fn load(authorized: Option<PathBuf>, cas: Option<PathBuf>) -> Result<UserKeys, String> {
        Ok(UserKeys {
            authorized: authorized.map(|path| KeyFile::open("authorized-keys", path, true)).transpose()?,
            cas: cas.map(|path| KeyFile::open("trusted-user-ca-key", path, false)).transpose()?,
        })
    }

    pub(crate) fn problems(&self) -> Vec<String> {
        self.authorized.iter().chain(&self.cas).filter_map(|file| lock(&file.last).problem.clone()).collect()
    }

    pub(crate) fn has_cas(&self) -> bool {
        self.cas.is_some()
    }

    pub(crate) fn accepts_key(&self, access_key: &str, key: &PublicKey) -> bool {
        let Some(file) = &self.authorized else { return false };
        file.read().keys.iter().any(|(name, known)| name == access_key && known.key_data() == key.key_data())
    }

    /// Returns whether a certificate from a trusted CA authorizes a login as `access_key`. Unlike OpenSSH,
    /// this rejects a certificate without principals. It also rejects a certificate with critical options,
    /// because Buckets would not enforce them.
    pub(crate) fn accepts_certificate(&self, access_key: &str, certificate: &Certificate) -> bool {
        let Some(file) = &self.cas else { return false };
        let cas: Vec<_> = file.read().keys.iter().map(|(_, ca)| ca.fingerprint(HashAlg::Sha256)).collect();
        certificate.cert_type().is_user()
            && certificate.critical_options().is_empty()
            && certificate.valid_principals().iter().any(|principal| principal == access_key)
            // Reject `ssh-rsa` signatures (RSA without a named hash), because they use SHA-1.
            && !matches!(certificate.signature().algorithm(), Algorithm::Rsa { hash: None })
            && certificate.validate(&cas).is_ok()
    }
}

impl KeyFile {
    /// Loads a key file. Fails if the file cannot be read, but never because of its content.
    fn open(setting: &'static str, path: PathBuf, has_names: bool) -> Result<KeyFile, String> {
        let file = KeyFile { setting, path, has_names, last: Mutex::default() };
        file.text()?;
        file.read();
        Ok(file)
    }

    /// Reads the file as text. Invalid bytes, such as a comment in another encoding, are replaced, so they
    /// affect at most their own line.
    fn text(&self) -> Result<String, String> {
        let lossy = |_| std::fs::read(&self.path).map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
        text_file::read(&self.path)
            .or_else(lossy)
            .map_err(|error| self.problem(&format!("cannot be read: {error}")))
    }

    /// Returns the current content of the file. The file is read on every call, but only parsed again if it
    /// has changed.
    fn read(&self) -> Arc<Content> {
        let last = lock(&self.last).clone();
        let content = Arc::new(match self.text() {
            Ok(text) if text == last.text && !text.is_empty() => return last,
            Ok(text) => self.parse(text),
            Err(problem) => Content { problem: Some(problem), ..Content::default() },
        });
        if let Some(problem) = &content.problem
            && content.problem != last.problem
        {
            tracing::warn!("sftp: {problem}");
        }
        *lock(&self.last) = content.clone();
        content
    }

    fn parse(&self, text: String) -> Content {
        let mut keys = Vec::new();
        let mut skipped = Vec::new();
        for (index, line) in text.lines().enumerate() {
            if line.trim().is_empty() || line.trim_start().starts_with('#') {
                continue;
            }
            match self.parse_line(line) {
                Ok(key) => keys.push(key),
                Err(why) => skipped.push((index + 1, why)),
            }
        }
        let problem = skipped.first().map(|(number, why)| match skipped.len() {
            1 => self.problem(&format!("has a line that is skipped: line {number} {why}")),
            count => self.problem(&format!("has {count} lines that are skipped: line {number} {why}")),
        });
        Content { text, keys, problem }
    }

    fn parse_line(&self, line: &str) -> Result<(String, PublicKey), &'static str> {
        if line.split_whitespace().take(1 + usize::from(self.has_names)).any(is_list_of_options) {
            return Err("has options of OpenSSH, which Buckets does not enforce");
        }
        let mut words = line.split_whitespace();
        let name = if self.has_names { words.next().unwrap_or_default() } else { "" };
        match PublicKey::from_openssh(&words.take(2).collect::<Vec<_>>().join(" ")) {
            Ok(key) => Ok((name.to_owned(), key)),
            Err(_) if self.has_names => {
                Err("must have an access key and a public key, as in `alice ssh-ed25519 AAAA...`")
            }
            Err(_) => Err("must have a public key"),
        }
    }

    fn problem(&self, what: &str) -> String {
        format!("{}: {} {what}", self.setting, self.path.display())
    }
}

/// Returns whether `word` looks like a list of OpenSSH `authorized_keys` options. OpenSSH puts options where
/// this file format has the access key, so they must not be mistaken for an access key. An option with a
/// value is recognized by `="`, because OpenSSH always quotes the value.
fn is_list_of_options(word: &str) -> bool {
    let is_flag = |option: &str| {
        let option = option.to_ascii_lowercase();
        OPENSSH_FLAGS.contains(&option.strip_prefix("no-").unwrap_or(&option))
    };
    word.contains("=\"") || word.split(',').all(is_flag)
}
