//! Aliases: the names of servers with their keys, from `MC_HOST_` variables or from `config.json` in the format of the real `mc`.

use super::arguments::Arguments;
use super::remote::Remote;
use super::{explain, refused};
use crate::ctl::{CtlError, read_text};
use buckets_client::{AdminClient, AdminClientError, Credentials, Trust};
use buckets_text::HttpUrl;
use serde::Deserialize;
use serde_json::{Value, json};
use std::fs::{self, DirBuilder, File};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

const CONFIG_FILE: &str = "config.json";
const READY_PAUSE: Duration = Duration::from_secs(1);

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Alias {
    url: String,
    /// The access key. If it is empty, requests are sent anonymously.
    access_key: String,
    secret_key: String,
    session_token: String,
    /// Whether the alias was stored by `config host add`, a command that current releases of the real `mc` do
    /// not support.
    is_from_host_add: bool,
}

impl Alias {
    fn find(arguments: &Arguments, name: &str) -> Result<Option<Alias>, CtlError> {
        if let Ok(text) = std::env::var(format!("MC_HOST_{name}"))
            && !text.is_empty()
        {
            return Ok(Some(Alias::of_variable(text.trim())));
        }
        let config = read_config(&config_folder(arguments))?;
        let alias = config["aliases"].get(name).map(Alias::deserialize).transpose();
        alias.map_err(|_| refused(format!("the alias `{name}` in {CONFIG_FILE} is not valid")))
    }

    /// Reads `http://ACCESS_KEY:SECRET_KEY:TOKEN@host:port`. The keys are not percent-encoded.
    fn of_variable(text: &str) -> Alias {
        let (scheme, rest) = text.split_once("://").unwrap_or_default();
        let (keys, host) = rest.rsplit_once('@').unwrap_or(("", rest));
        let mut keys = keys.splitn(3, ':');
        let mut next = || keys.next().unwrap_or_default().to_owned();
        Alias {
            url: format!("{scheme}://{host}"),
            access_key: next(),
            secret_key: next(),
            session_token: next(),
            is_from_host_add: false,
        }
    }

    fn client(&self, arguments: &Arguments) -> Result<AdminClient, CtlError> {
        let invalid = || refused("the URL of an alias is http://HOST[:PORT] or https://HOST[:PORT]");
        // The client's own error would quote the URL, which may contain credentials.
        let text = self.url.trim_end_matches('/');
        let url = HttpUrl::parse_without_path(text).ok_or_else(invalid)?;
        let url = if url.is_https { text.to_owned() } else { format!("http://{}", url.address()) };
        let credentials =
            Credentials { access_key: self.access_key.clone(), secret_key: self.secret_key.clone() };
        let client = AdminClient::new(&url, credentials, "us-east-1")?;
        let trust = if arguments.has("insecure") {
            Trust::Everybody
        } else {
            Trust::Folder(config_folder(arguments).join("certs/CAs"))
        };
        let token = (!self.session_token.is_empty()).then(|| self.session_token.clone());
        // The client begins with the region `us-east-1`. It follows redirects so that it switches to the
        // right region if the server's response names another one.
        let client = client.with_trust(&trust)?.with_session_token(token).following_redirects(None);
        Ok(if self.access_key.is_empty() { client.anonymous() } else { client })
    }
}

/// Resolves an operand of the form `ALIAS/BUCKET/KEY` to a server, a bucket and a key.
pub(super) fn resolve(arguments: &Arguments, operand: &str) -> Result<Remote, CtlError> {
    let (name, path) = operand.split_once('/').unwrap_or((operand, ""));
    let Some(alias) = Alias::find(arguments, name)? else {
        return Err(refused(if is_name(name) {
            format!("there is no alias `{name}`; use `mc alias set` or the variable MC_HOST_{name}")
        } else {
            "the mc of Buckets needs a target that begins with an alias".to_owned()
        }));
    };
    Ok(Remote::new(alias.client(arguments)?, name, path))
}

pub(super) fn is_remote(arguments: &Arguments, operand: &str) -> Result<bool, CtlError> {
    Ok(Alias::find(arguments, operand.split('/').next().unwrap_or_default())?.is_some())
}

fn is_name(name: &str) -> bool {
    name.starts_with(|first: char| first.is_ascii_alphabetic())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
}

/// `mc alias set`
pub(super) fn set(arguments: &Arguments) -> Result<(), CtlError> {
    define(arguments, false)
}

/// `mc config host add`
pub(super) fn add_host(arguments: &Arguments) -> Result<(), CtlError> {
    define(arguments, true)
}

pub(super) fn is_from_host_add(arguments: &Arguments, name: &str) -> Result<bool, CtlError> {
    Ok(Alias::find(arguments, name)?.is_some_and(|alias| alias.is_from_host_add))
}

fn define(arguments: &Arguments, is_from_host_add: bool) -> Result<(), CtlError> {
    let name = arguments.operands[0].trim_end_matches('/');
    if !is_name(name) {
        return Err(refused("an alias begins with a letter, and has only letters, digits, - and _"));
    }
    let api = arguments.value("api").or(arguments.operands.get(4).map(String::as_str));
    if api.is_some_and(|api| !["s3v4", "s3v2"].contains(&api.to_ascii_lowercase().as_str())) {
        return Err(refused("the API is S3v4 or S3v2"));
    }
    let Credentials { access_key, secret_key } = arguments.credentials(2)?;
    if (1..3).contains(&access_key.len()) || (1..8).contains(&secret_key.len()) {
        return Err(refused("an access key must have at least 3 characters, and a secret key at least 8"));
    }
    let alias = Alias { url: arguments.operands[1].clone(), access_key, secret_key, ..Alias::default() };
    let client = alias.client(arguments)?;
    // Checks that the server responds, because set-up jobs repeat this command until the server is up. Like
    // the real `mc`, skips the check if an API version is given.
    if api.is_none() {
        Remote::new(client, name, "").send_unless("AccessDenied", "GET", &[], b"")?;
    }
    let mut entry = json!({
        "url": alias.url,
        "accessKey": alias.access_key,
        "secretKey": alias.secret_key,
        "api": "s3v4",
        "path": "auto",
    });
    if is_from_host_add {
        entry["isFromHostAdd"] = true.into();
    }
    store(&config_folder(arguments), name, entry)?;
    arguments.show(&[format!("Added `{name}` successfully.")], json!({ "alias": name, "URL": alias.url }));
    Ok(())
}

/// `mc ready`
pub(super) fn wait_until_ready(arguments: &Arguments) -> Result<(), CtlError> {
    let Remote { client, alias, .. } = resolve(arguments, &arguments.operands[0])?;
    let client = client.anonymous();
    let path =
        if arguments.has("cluster-read") { "/minio/health/cluster/read" } else { "/minio/health/cluster" };
    while let Err(error) = client.send("GET", path, &[], b"") {
        let state = match error {
            AdminClientError::Refused { status: 503, .. } => "not ready".to_owned(),
            error => format!("unreachable: {}", explain(&error.into())),
        };
        arguments.show(
            &[format!("The cluster '{alias}' is {state}")],
            json!({ "alias": alias, "healthy": false }),
        );
        std::thread::sleep(READY_PAUSE);
    }
    arguments.show(&[format!("The cluster '{alias}' is ready")], json!({ "alias": alias, "healthy": true }));
    Ok(())
}

fn config_folder(arguments: &Arguments) -> PathBuf {
    let default = || PathBuf::from(std::env::var_os("HOME").unwrap_or_default()).join(".mc");
    arguments.value("config-dir").map_or_else(default, PathBuf::from)
}

/// Reads `config.json`, or returns a default if it is missing. The `aliases` field of the result is always a
/// JSON object. No file is created, because health checks run in read-only containers.
fn read_config(folder: &Path) -> Result<Value, CtlError> {
    let path = folder.join(CONFIG_FILE);
    let unusable = |why: String| refused(format!("{} cannot be used: {why}", path.display()));
    if !path.try_exists().map_err(|error| unusable(error.to_string()))? {
        let local = json!({ "url": "http://localhost:9000", "api": "s3v4", "path": "auto" });
        return Ok(json!({ "version": "10", "aliases": { "local": local } }));
    }
    let text = read_text(&path).map_err(|error| unusable(error.to_string()))?;
    let config: Value = buckets_text::text_file::json::parse(&text).map_err(unusable)?;
    if config["aliases"].is_object() { Ok(config) } else { Err(unusable("it has no `aliases`".to_owned())) }
}

fn store(folder: &Path, name: &str, entry: Value) -> Result<(), CtlError> {
    let failed = |error: io::Error| {
        refused(format!(
            "the alias cannot be stored in {}: {error}; name another folder with MC_CONFIG_DIR",
            folder.display()
        ))
    };
    DirBuilder::new().recursive(true).mode(0o700).create(folder).map_err(failed)?;
    // Locks the folder, because a health check and a set-up job may set aliases at the same time.
    let lock = File::open(folder).map_err(failed)?;
    lock.lock().map_err(failed)?;
    let mut config = read_config(folder)?;
    config["aliases"][name] = entry;
    let unfinished = folder.join("config.json.new");
    let mut file = File::options()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .open(&unfinished)
        .map_err(failed)?;
    file.write_all(format!("{config:#}\n").as_bytes()).and_then(|()| file.sync_all()).map_err(failed)?;
    fs::rename(unfinished, folder.join(CONFIG_FILE)).map_err(failed)
}
