//! The root credentials, which come from the environment, the configuration, or a file that only its owner
//! can read.
//!
//! Invariants:
//! - `Debug` never prints a secret.
//! - A credentials file is created so that only its owner can read it, and is refused if other users have
//!   access to it. Files in a disk's system directory are read regardless of their mode.
//! - Setting only one of access key and secret key is an error, and no keys are generated in that case.

use crate::text::escape::shell_path;
use hmac::{Hmac, KeyInit, Mac};
use serde::Deserialize;
use sha2::Sha256;
use std::fmt;
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

pub use buckets_client::Credentials;

pub const ACCESS_KEY_VARIABLE: &str = "BUCKETS_ROOT_ACCESS_KEY";
pub const SECRET_KEY_VARIABLE: &str = "BUCKETS_ROOT_SECRET_KEY";
/// The environment variable in which S3 clients look for their server's URL.
const CLIENT_ENDPOINT_VARIABLE: &str = "AWS_ENDPOINT_URL";
/// Name of the file with the root credentials. By default, it is in the user's configuration directory, in
/// the directory of `--dev`, or, with `bucketsd server`, in a disk's system directory.
pub(crate) const CREDENTIALS_FILE: &str = "credentials.toml";

const SECRET_KEY_BYTES_MIN: usize = 8;

#[derive(Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct CredentialsSection {
    /// 3 to 255 bytes in one line, with no comma, and no space at either end. Example: `"..."`.
    pub access_key: Option<String>,
    /// 8 or more bytes in one line, with no space at either end. Example: `"..."`.
    pub secret_key: Option<String>,
    /// A file that contains both keys, as an alternative to the two settings above. It is created at the
    /// first start. Example: `"credentials.toml"`.
    pub file: Option<PathBuf>,
}

impl CredentialsSection {
    /// Returns whether the section itself contains a key, rather than only naming a file.
    pub fn has_keys(&self) -> bool {
        self.access_key.is_some() || self.secret_key.is_some()
    }
}

impl fmt::Debug for CredentialsSection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let CredentialsSection { access_key, secret_key: _, file } = self;
        f.debug_struct("CredentialsSection")
            .field("access_key", access_key)
            .field("file", file)
            .finish_non_exhaustive()
    }
}

/// Where the credentials were found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Origin {
    /// The environment variables `BUCKETS_ROOT_ACCESS_KEY` and `BUCKETS_ROOT_SECRET_KEY`.
    Environment,
    /// The environment variables of S3 clients.
    ClientEnvironment,
    /// The configuration or its cluster file.
    Configuration,
    File(PathBuf),
    /// The credentials were just generated and stored in this file. They are shown only once.
    Generated(PathBuf),
    /// MinIO's environment variables.
    MinioEnvironment,
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Origin::Environment => write!(f, "the environment ({ACCESS_KEY_VARIABLE})"),
            Origin::ClientEnvironment => f.write_str("the environment (AWS_ACCESS_KEY_ID)"),
            Origin::MinioEnvironment => f.write_str("the environment (MINIO_ROOT_USER)"),
            Origin::Configuration => f.write_str("the configuration or its cluster file"),
            Origin::File(path) | Origin::Generated(path) => path.display().fmt(f),
        }
    }
}

#[derive(Debug, thiserror::Error)]
pub enum CredentialsError {
    #[error("{present} is set but {missing} is not; set both or neither")]
    Half { present: &'static str, missing: &'static str },
    #[error(
        "the root access key must be 3 to 255 bytes in one line, with no comma, and no space at either end"
    )]
    AccessKey,
    #[error("the root secret key must be 8 or more bytes in one line, with no space at either end")]
    SecretKey,
    #[error("{} can be read by others (mode {mode:03o}); run: chmod 600 {}", path.display(), shell_path(path))]
    Exposed { path: PathBuf, mode: u32 },
    #[error("the credentials file {}: {error}", path.display())]
    Io { path: PathBuf, error: io::Error },
    #[error("{} does not contain access_key and secret_key: {what}", path.display())]
    Malformed { path: PathBuf, what: String },
    #[error(
        "no root credentials: on a node, run the command with sudo; elsewhere, set {ACCESS_KEY_VARIABLE} and {SECRET_KEY_VARIABLE}, or name \
         their file with --credentials or a configuration with --config (looked for {})",
        path.display()
    )]
    NotFound { path: PathBuf },
}

pub fn default_file(env: impl Fn(&str) -> Option<String>) -> PathBuf {
    let absolute = |name| env(name).map(PathBuf::from).filter(|path| path.is_absolute());
    let config = absolute("XDG_CONFIG_HOME").or_else(|| absolute("HOME").map(|home| home.join(".config")));
    config.unwrap_or_else(|| PathBuf::from("/etc")).join("buckets").join(CREDENTIALS_FILE)
}

/// Returns the credentials from the environment, the configuration or `file`, in this order of precedence.
/// Fails with `NotFound` if there are none.
pub fn find(
    env: impl Fn(&str) -> Option<String>,
    section: &CredentialsSection,
    file: &Path,
) -> Result<(Credentials, Origin), CredentialsError> {
    let given = [
        (
            env(ACCESS_KEY_VARIABLE),
            env(SECRET_KEY_VARIABLE),
            ACCESS_KEY_VARIABLE,
            SECRET_KEY_VARIABLE,
            Origin::Environment,
        ),
        (
            section.access_key.clone(),
            section.secret_key.clone(),
            "credentials.access_key",
            "credentials.secret_key",
            Origin::Configuration,
        ),
    ];
    for (access_key, secret_key, access_name, secret_name, origin) in given {
        match (access_key.filter(|key| !key.is_empty()), secret_key.filter(|key| !key.is_empty())) {
            (Some(access_key), Some(secret_key)) => {
                return Ok((checked(Credentials { access_key, secret_key })?, origin));
            }
            (Some(_), None) => {
                return Err(CredentialsError::Half { present: access_name, missing: secret_name });
            }
            (None, Some(_)) => {
                return Err(CredentialsError::Half { present: secret_name, missing: access_name });
            }
            (None, None) => {}
        }
    }
    Ok((load(file)?, Origin::File(file.to_owned())))
}

/// Like [`find`], but falls back to the AWS environment variables of S3 clients, so the variables that
/// `bucketsctl local start` prints are enough.
///
/// If `file` is `None` and `AWS_ENDPOINT_URL` is set too, the AWS variables take precedence over the default
/// credentials file, which may belong to another server that ran here earlier.
pub fn find_for_client(
    env: impl Fn(&str) -> Option<String>,
    section: &CredentialsSection,
    file: Option<&Path>,
) -> Result<(Credentials, Origin), CredentialsError> {
    let found = find(&env, section, file.unwrap_or(&default_file(&env)));
    let is_guess = file.is_none() && matches!(found, Ok((_, Origin::File(_))));
    let of_clients = || Some((of_clients(&env)?, Origin::ClientEnvironment));
    match found {
        Ok(found) if is_guess && env(CLIENT_ENDPOINT_VARIABLE).is_some() => Ok(of_clients().unwrap_or(found)),
        Err(error @ CredentialsError::NotFound { .. }) => of_clients().ok_or(error),
        found => found,
    }
}

/// Returns `AWS_ENDPOINT_URL`, but only if the credentials also came from the AWS environment variables.
pub fn client_endpoint(env: impl Fn(&str) -> Option<String>, origin: &Origin) -> Option<String> {
    if *origin == Origin::ClientEnvironment { env(CLIENT_ENDPOINT_VARIABLE) } else { None }
}

/// Returns the credentials in the AWS environment variables. Returns `None` if they are missing or temporary
/// (a session token is set).
fn of_clients(env: impl Fn(&str) -> Option<String>) -> Option<Credentials> {
    let [access_key, secret_key, token] = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"]
        .map(|name| env(name).filter(|value| !value.is_empty()));
    token.is_none().then_some(Credentials { access_key: access_key?, secret_key: secret_key? })
}

/// Like [`find`], but if there are no credentials, generates some and stores them in `file`.
pub(crate) fn find_or_generate(
    env: impl Fn(&str) -> Option<String>,
    section: &CredentialsSection,
    file: &Path,
) -> Result<(Credentials, Origin), CredentialsError> {
    match find(env, section, file) {
        Err(CredentialsError::NotFound { .. }) => {
            let credentials = Credentials::generate();
            store(file, &credentials)?;
            Ok((credentials, Origin::Generated(file.to_owned())))
        }
        found => found,
    }
}

fn checked(credentials: Credentials) -> Result<Credentials, CredentialsError> {
    let Credentials { access_key, secret_key } = &credentials;
    if buckets_identity::check_access_key(access_key).is_err() {
        return Err(CredentialsError::AccessKey);
    }
    // Leading or trailing whitespace in the secret key is rejected, because it is probably a paste error.
    // MinIO would strip such whitespace from root's password.
    if secret_key.len() < SECRET_KEY_BYTES_MIN
        || secret_key.contains(char::is_control)
        || secret_key.trim() != secret_key
    {
        return Err(CredentialsError::SecretKey);
    }
    Ok(credentials)
}

/// Returns the HMAC-SHA256 of `data`, which proves that the sender knows `secret`.
pub fn hmac(secret: &[u8], data: &[u8]) -> [u8; 32] {
    let Ok(mac) = Hmac::<Sha256>::new_from_slice(secret) else {
        unreachable!("HMAC takes keys of every length")
    };
    mac.chain_update(data).finalize().into_bytes().into()
}

/// Reads and validates the credentials in a file.
pub(crate) fn load(path: &Path) -> Result<Credentials, CredentialsError> {
    checked(read_private(path)?)
}

/// Reads the credentials for another server from a file, with their session token if they are temporary. The
/// rules for root's keys are not applied, because the other server decides which keys are valid.
pub fn load_foreign(path: &Path) -> Result<(Credentials, Option<String>), CredentialsError> {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Foreign {
        access_key: String,
        secret_key: String,
        #[serde(default)]
        session_token: String,
    }
    let Foreign { access_key, secret_key, session_token } = read_private(path)?;
    // The access key and the token are sent in HTTP headers, so they must not contain control characters.
    if access_key.is_empty()
        || secret_key.is_empty()
        || [&access_key, &session_token].iter().any(|text| text.contains(char::is_control))
    {
        let what = "a key is empty, or has a line break or another control character".to_owned();
        return Err(CredentialsError::Malformed { path: path.to_owned(), what });
    }
    Ok((Credentials { access_key, secret_key }, Some(session_token).filter(|token| !token.is_empty())))
}

/// Reads and parses a TOML file. Unless the file is in a disk's system directory, it must be accessible only
/// to its owner.
fn read_private<T: serde::de::DeserializeOwned>(path: &Path) -> Result<T, CredentialsError> {
    let metadata = match std::fs::metadata(path) {
        Ok(metadata) => metadata,
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            return Err(CredentialsError::NotFound { path: path.to_owned() });
        }
        Err(error) => return Err(at(path, error)),
    };
    let mode = metadata.permissions().mode() & 0o777;
    // Files on the disks are exempt from the permission check. `bucketsd server` sets their mode, but some
    // container volumes do not support file modes.
    let is_on_disk = path.parent().is_some_and(|parent| parent.ends_with(buckets_ring::format::SYSTEM_DIR));
    if mode & 0o077 != 0 && !is_on_disk {
        return Err(CredentialsError::Exposed { path: path.to_owned(), mode });
    }
    let text = buckets_text::text_file::read(path).map_err(|error| at(path, error))?;
    // The parser's message is not used, because it would quote the line with the secret.
    let malformed = |error| CredentialsError::Malformed {
        path: path.to_owned(),
        what: crate::text::toml_file::pasted(&error, &text).unwrap_or_else(|| {
            "two lines of TOML are expected: access_key = \"...\" and secret_key = \"...\"".to_owned()
        }),
    };
    toml::from_str(&text).map_err(malformed)
}

fn store(path: &Path, credentials: &Credentials) -> Result<(), CredentialsError> {
    let Credentials { access_key, secret_key } = credentials;
    let text = format!(
        "# Root credentials of this deployment. Keep this file secret.\n\
         access_key = \"{access_key}\"\nsecret_key = \"{secret_key}\"\n"
    );
    write_secret(path, &text).map_err(|error| at(path, error))
}

/// Writes a file that only its owner can read. The file is written and flushed under a temporary name and
/// then renamed, so a crash leaves either the complete file or none. A symbolic link is never replaced,
/// because the secret that it points to may be on a file system that is not mounted.
pub fn write_secret(path: &Path, text: &str) -> io::Result<()> {
    if path.is_symlink() {
        return Err(io::Error::other("it is a link to a missing file; mount or restore that file"));
    }
    let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    std::fs::DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
    let temporary = path.with_extension(format!("new-{}", std::process::id()));
    // Remove a leftover temporary file. In a container every run has the same process id, so an earlier run
    // may have used this name.
    match std::fs::remove_file(&temporary) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let mut file = std::fs::OpenOptions::new().write(true).create_new(true).mode(0o600).open(&temporary)?;
    let written = file.write_all(text.as_bytes()).and_then(|()| file.sync_all());
    if let Err(error) = written.and_then(|()| std::fs::rename(&temporary, path)) {
        let _ = std::fs::remove_file(&temporary);
        return Err(error);
    }
    std::fs::File::open(directory)?.sync_all()
}

fn at(path: &Path, error: io::Error) -> CredentialsError {
    CredentialsError::Io { path: path.to_owned(), error }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nothing(_: &str) -> Option<String> {
        None
    }

    fn environment(access: &'static str, secret: &'static str) -> impl Fn(&str) -> Option<String> {
        move |name| {
            let value = if name == ACCESS_KEY_VARIABLE { access } else { secret };
            (!value.is_empty()).then(|| value.to_owned())
        }
    }

    #[test]
    fn the_environment_comes_before_the_configuration_before_the_file() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("deep/er").join(CREDENTIALS_FILE);
        let section = CredentialsSection {
            access_key: Some("configured".to_owned()),
            secret_key: Some("configured-secret".to_owned()),
            file: None,
        };
        let empty = CredentialsSection::default();
        let (_, origin) = find(environment("from-env", "env-secret"), &section, &file).unwrap();
        assert_eq!(origin, Origin::Environment);
        assert_eq!(find(nothing, &section, &file).unwrap().1, Origin::Configuration);
        assert!(matches!(find(nothing, &empty, &file), Err(CredentialsError::NotFound { .. })));

        let (generated, origin) = find_or_generate(nothing, &empty, &file).unwrap();
        assert_eq!(origin, Origin::Generated(file.clone()));
        assert_eq!(std::fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);
        let again = find_or_generate(nothing, &empty, &file).unwrap();
        assert_eq!(again, (generated, Origin::File(file)));
    }

    #[test]
    fn one_key_without_the_other_is_an_error() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join(CREDENTIALS_FILE);
        for env in [("only-access", ""), ("", "only-secret")] {
            let result = find_or_generate(environment(env.0, env.1), &CredentialsSection::default(), &file);
            assert!(matches!(result, Err(CredentialsError::Half { .. })));
        }
        assert!(!file.exists());
    }

    #[test]
    fn a_link_to_a_missing_file_is_not_replaced() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join(CREDENTIALS_FILE);
        std::os::unix::fs::symlink("unmounted/root.toml", &file).unwrap();
        let error = find_or_generate(nothing, &CredentialsSection::default(), &file).unwrap_err();
        assert!(error.to_string().contains("link to a missing file"), "{error}");
        assert!(file.is_symlink());
    }

    #[test]
    fn a_file_that_others_can_read_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join(CREDENTIALS_FILE);
        store(&file, &Credentials::generate()).unwrap();
        std::fs::set_permissions(&file, std::fs::Permissions::from_mode(0o640)).unwrap();
        let result = find(nothing, &CredentialsSection::default(), &file);
        assert!(matches!(result, Err(CredentialsError::Exposed { mode: 0o640, .. })));
    }

    #[test]
    fn a_malformed_file_is_refused_without_showing_it() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join(CREDENTIALS_FILE);
        std::fs::write(&file, "access_key = \"abc\"\nsecret_key = very-secret").unwrap();
        std::fs::set_permissions(&file, std::fs::Permissions::from_mode(0o600)).unwrap();
        let error = find_or_generate(nothing, &CredentialsSection::default(), &file).unwrap_err();
        assert!(!error.to_string().contains("very-secret"), "{error}");
    }

    #[test]
    fn secrets_are_not_in_debug_output() {
        let credentials =
            Credentials { access_key: "abc".to_owned(), secret_key: "hidden-secret".to_owned() };
        let section =
            CredentialsSection { secret_key: Some("hidden-secret".to_owned()), ..Default::default() };
        assert!(!format!("{credentials:?}{section:?}").contains("hidden"));
    }

    #[test]
    fn invalid_keys_are_refused() {
        let check = |access: &str, secret: &str| {
            checked(Credentials { access_key: access.to_owned(), secret_key: secret.to_owned() })
        };
        assert!(check("abc", "12345678").is_ok() && check("jörg@a/b", "grüne wiese").is_ok());
        assert!(matches!(check("ab", "12345678"), Err(CredentialsError::AccessKey)));
        assert!(matches!(check("a,b,c", "12345678"), Err(CredentialsError::AccessKey)));
        assert!(matches!(check("abc", "1234567"), Err(CredentialsError::SecretKey)));
        assert!(matches!(check("abc", "12345678 "), Err(CredentialsError::SecretKey)));
        assert!(checked(Credentials::generate()).is_ok());
    }

    #[test]
    fn the_default_file_is_in_the_users_configuration() {
        let home = |name: &str| (name == "HOME").then(|| "/home/op".to_owned());
        assert_eq!(default_file(home), Path::new("/home/op/.config/buckets/credentials.toml"));
        assert_eq!(default_file(nothing), Path::new("/etc/buckets/credentials.toml"));
    }
}
