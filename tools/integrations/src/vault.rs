//! HashiCorp Vault or OpenBao: its Transit secrets engine encrypts the keys of objects with keys that never leave it.
//! <https://developer.hashicorp.com/vault/api-docs/secret/transit>

use crate::http::{self, causes};
use crate::{IntegrationsError, read_secret, start_thread};
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use buckets_engine::key_service::{KeyAnswer, KeyService, KeyServiceError};
use bytes::Bytes;
use reqwest::{Client, Url};
use serde::Deserialize;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;

const TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KmsSection {
    pub vault: String,
    /// The path at which its Transit engine is mounted.
    #[serde(default = "mount_default")]
    pub mount: String,
    /// The file with a token. It is read for each request, so it may be replaced.
    pub token_file: PathBuf,
}

impl KmsSection {
    /// A relative path is relative to the configuration file.
    pub fn resolve_in(&mut self, directory: &Path) {
        self.token_file = directory.join(&self.token_file);
    }
}

fn mount_default() -> String {
    "transit".to_owned()
}

#[derive(Debug)]
pub struct Vault {
    runtime: Handle,
    transit: Arc<Transit>,
}

#[derive(Debug)]
struct Transit {
    http: Client,
    url: Url,
    token_file: PathBuf,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Answer {
    data: Data,
    errors: Vec<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Data {
    ciphertext: Option<String>,
    plaintext: Option<String>,
}

impl Vault {
    /// Starts a thread for the requests. Vault need not run yet.
    pub fn start(settings: &KmsSection) -> Result<Vault, IntegrationsError> {
        let mut url = http::parse_url("kms.vault", &settings.vault)?;
        if let Ok(mut path) = url.path_segments_mut() {
            path.pop_if_empty().push("v1").extend(settings.mount.split('/'));
        }
        let http = http::client(TIMEOUT);
        let http = http.map_err(|error| IntegrationsError(format!("kms: {}", causes(&error))))?;
        let transit = Transit { http, url, token_file: settings.token_file.clone() };
        Ok(Vault { runtime: start_thread("keys")?, transit: Arc::new(transit) })
    }
}

impl KeyService for Vault {
    fn create(&self, name: &str, answer: KeyAnswer<Bytes>) {
        // URLs drop tabs and line ends. One key of Vault would have countless names, and the deployment stores a record for each.
        if name.contains(char::is_control) {
            return answer(Err(KeyServiceError::Refused("the name has a control character".to_owned())));
        }
        let (transit, name) = (self.transit.clone(), name.to_owned());
        self.runtime.spawn(async move {
            let made = transit.ask(&["datakey", "wrapped", &name], &json!({ "bits": 256 })).await;
            answer(
                made.and_then(|data| {
                    data.ciphertext.map(Bytes::from).ok_or_else(|| unexpected("ciphertext"))
                }),
            );
        });
    }

    fn open(&self, name: &str, sealed: Bytes, answer: KeyAnswer<[u8; 32]>) {
        let (transit, name) = (self.transit.clone(), name.to_owned());
        self.runtime.spawn(async move {
            let sealed = json!({ "ciphertext": String::from_utf8_lossy(&sealed) });
            let opened = transit.ask(&["decrypt", &name], &sealed).await;
            answer(opened.and_then(|data| {
                let key = data.plaintext.and_then(|text| BASE64.decode(text).ok());
                key.and_then(|key| key.try_into().ok()).ok_or_else(|| unexpected("plaintext of 32 bytes"))
            }));
        });
    }
}

impl Transit {
    async fn ask(&self, path: &[&str], request: &Value) -> Result<Data, KeyServiceError> {
        let token = read_secret("kms.token_file", &self.token_file).map_err(KeyServiceError::Unavailable)?;
        let mut url = self.url.clone();
        if let Ok(mut segments) = url.path_segments_mut() {
            segments.extend(path);
        }
        let sent = self.http.post(url).header("X-Vault-Token", token).json(request).send();
        let response =
            sent.await.map_err(|error| KeyServiceError::Unavailable(causes(&error.without_url())))?;
        let status = response.status();
        // A proxy in front of it may answer with a page.
        let answer: Answer = match http::read_json(response).await {
            Err(_) if !status.is_success() => Answer::default(),
            answer => answer.map_err(KeyServiceError::Unavailable)?,
        };
        let why = || format!("it answers with status {status}: {}", answer.errors.join("; "));
        match status.as_u16() {
            200..=299 => Ok(answer.data),
            400 | 403 | 404 => Err(KeyServiceError::Refused(why())),
            _ => Err(KeyServiceError::Unavailable(why())),
        }
    }
}

fn unexpected(missing: &str) -> KeyServiceError {
    KeyServiceError::Unavailable(format!("its response has no {missing}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{Read, Write};
    use std::net::TcpListener;
    use std::sync::mpsc;

    #[test]
    fn a_response_that_is_too_long_is_refused() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let vault = format!("http://{}", listener.local_addr().unwrap());
        let settings = KmsSection { vault, mount: mount_default(), token_file: PathBuf::from("/dev/null") };
        let (sender, receiver) = mpsc::channel();
        let vault = Vault::start(&settings).unwrap();
        vault.create("reports", Box::new(move |made| sender.send(made).unwrap()));
        let (mut stream, _) = listener.accept().unwrap();
        stream.read_exact(&mut [0]).unwrap();
        let body = json!({ "data": { "ciphertext": "x".repeat(1 << 20) } }).to_string();
        let response = format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{body}", body.len());
        // The client may close the connection before the end.
        let _ = stream.write_all(response.as_bytes());
        let made = receiver.recv().unwrap();
        assert!(matches!(made, Err(KeyServiceError::Unavailable(why)) if why.contains("more than")));
    }

    #[test]
    fn a_name_that_a_url_would_change_is_refused() {
        let vault = "http://127.0.0.1:1".to_owned();
        let settings = KmsSection { vault, mount: mount_default(), token_file: PathBuf::new() };
        let vault = Vault::start(&settings).unwrap();
        for (name, is_refused) in [("reports", false), ("re\tports", true), ("re\nports", true)] {
            let (sender, receiver) = mpsc::channel();
            vault.create(name, Box::new(move |made| sender.send(made).unwrap()));
            let made = receiver.recv().unwrap();
            assert_eq!(matches!(made, Err(KeyServiceError::Refused(_))), is_refused, "{name:?}");
        }
    }
}
