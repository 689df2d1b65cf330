//! The operator's files of public keys and of CAs.
//!
//! What must hold: a key that is removed from a file is refused at the next login. A file or line that cannot be read admits nobody.

use crate::pool::lock;
use buckets_s3_core::text_file;
use russh::keys::{Algorithm, Certificate, HashAlg, PublicKey};
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

pub(crate) struct UserKeys {
    authorized: Option<KeyFile>,
    cas: Option<KeyFile>,
}

struct KeyFile {
    /// The key of `--sftp`.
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
    /// The first one.
    problem: Option<String>,
}

impl UserKeys {
    pub(super) fn load(authorized: Option<PathBuf>, cas: Option<PathBuf>) -> Result<UserKeys, String> {
        let load = |setting, path, has_names| {
            let file = KeyFile { setting, path, has_names, last: Mutex::default() };
            file.read();
            file
        };
        let keys = UserKeys {
            authorized: authorized.map(|path| load("authorized-keys", path, true)),
            cas: cas.map(|path| load("trusted-user-ca-key", path, false)),
        };
        keys.problems().into_iter().next().map_or(Ok(keys), Err)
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

    /// Unlike OpenSSH, it refuses a certificate without names. It also refuses one with a restriction, since it would not enforce that.
    pub(crate) fn accepts_certificate(&self, access_key: &str, certificate: &Certificate) -> bool {
        let Some(file) = &self.cas else { return false };
        let cas: Vec<_> = file.read().keys.iter().map(|(_, ca)| ca.fingerprint(HashAlg::Sha256)).collect();
        certificate.cert_type().is_user()
            && certificate.critical_options().is_empty()
            && certificate.valid_principals().iter().any(|principal| principal == access_key)
            // RSA without the name of a hash uses SHA-1.
            && !matches!(certificate.signature().algorithm(), Algorithm::Rsa { hash: None })
            && certificate.validate(&cas).is_ok()
    }
}

impl KeyFile {
    /// What the file has now. It is parsed only if it has changed.
    fn read(&self) -> Arc<Content> {
        let last = lock(&self.last).clone();
        let content = Arc::new(match text_file::read(&self.path) {
            Ok(text) if text == last.text && !text.is_empty() => return last,
            Ok(text) => self.parse(text),
            Err(error) => Content {
                problem: Some(self.problem(&format!("cannot be read: {error}"))),
                ..Content::default()
            },
        });
        *lock(&self.last) = content.clone();
        content
    }

    fn parse(&self, text: String) -> Content {
        let mut keys = Vec::new();
        let mut problem = None;
        for (index, line) in text.lines().enumerate() {
            if line.trim().is_empty() || line.trim_start().starts_with('#') {
                continue;
            }
            let mut words = line.split_whitespace();
            let name = if self.has_names { words.next().unwrap_or_default() } else { "" };
            match PublicKey::from_openssh(&words.take(2).collect::<Vec<_>>().join(" ")) {
                Ok(key) => keys.push((name.to_owned(), key)),
                Err(_) if problem.is_some() => {}
                Err(_) => {
                    let form = if self.has_names { "an access key and a public key" } else { "a public key" };
                    problem =
                        Some(self.problem(&format!("is not valid: line {} must have {form}", index + 1)));
                }
            }
        }
        Content { text, keys, problem }
    }

    fn problem(&self, what: &str) -> String {
        format!("{}: {} {what}", self.setting, self.path.display())
    }
}
