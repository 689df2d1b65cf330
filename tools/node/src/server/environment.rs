//! MinIO's variables: those of the process, and those in the file that MINIO_CONFIG_ENV_FILE names.
//!
//! Invariants: an empty variable counts as not set. No error quotes a key or a line of a file.

use super::error::ServerError;
use crate::keys::credentials::{Credentials, CredentialsError};
use buckets_s3::text_file;
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::Path;

const FILE_VARIABLE: &str = "MINIO_CONFIG_ENV_FILE";
/// Where Docker mounts secrets. A relative path is looked up there first.
const SECRETS_DIR: &str = "/run/secrets";
/// The variables with root's user name and password: the present ones, then the former ones.
const ROOT_VARIABLES: [(&str, &str); 2] =
    [("MINIO_ROOT_USER", "MINIO_ROOT_PASSWORD"), ("MINIO_ACCESS_KEY", "MINIO_SECRET_KEY")];

/// Not `Debug`, because it contains passwords.
pub struct Environment<'a> {
    process: &'a dyn Fn(&str) -> Option<String>,
    /// As at MinIO, these override those of the process.
    file: BTreeMap<String, String>,
}

impl<'a> Environment<'a> {
    pub fn load(process: &'a dyn Fn(&str) -> Option<String>) -> Result<Environment<'a>, ServerError> {
        let mut environment = Environment { process, file: BTreeMap::new() };
        if let Some(path) = environment.get(FILE_VARIABLE) {
            let invalid = |what: String| ServerError::setting(FILE_VARIABLE, format!("{path} {what}"));
            let text = text_file::read(Path::new(&path))
                .map_err(|error| invalid(format!("cannot be read: {error}")))?;
            environment.file =
                parse_file(&text).map_err(|line| invalid(format!("has no NAME=VALUE in line {line}")))?;
        }
        Ok(environment)
    }

    pub(super) fn get(&self, name: &str) -> Option<String> {
        self.file.get(name).cloned().or_else(|| self.of_process(name)).filter(|value| !value.is_empty())
    }

    pub(super) fn of_process(&self, name: &str) -> Option<String> {
        (self.process)(name)
    }

    pub(super) fn names_in_file(&self) -> impl Iterator<Item = &String> {
        self.file.keys()
    }

    /// A variable with several words, which may be quoted.
    pub(super) fn words(&self, name: &str) -> Result<Vec<String>, ServerError> {
        let value = self.get(name).unwrap_or_default();
        // `docker run --env-file` keeps the quotes around a value.
        let within = Some(unquoted(value.trim())).filter(|within| !within.contains(['"', '\'']));
        split_words(within.unwrap_or(&value))
            .ok_or_else(|| ServerError::setting(name, "a quote is not closed"))
    }

    pub(super) fn switch(&self, name: &str) -> Result<Option<bool>, ServerError> {
        let Some(value) = self.get(name) else { return Ok(None) };
        match unquoted(value.trim()).to_ascii_lowercase().as_str() {
            "on" | "true" | "enabled" | "1" => Ok(Some(true)),
            "off" | "false" | "disabled" | "0" => Ok(Some(false)),
            _ => Err(ServerError::setting(name, format!("`{value}` is neither on nor off"))),
        }
    }

    pub(super) fn region(&self) -> Option<String> {
        ["MINIO_REGION", "MINIO_SITE_REGION", "MINIO_REGION_NAME"].into_iter().find_map(|name| self.get(name))
    }

    /// Root's keys. They may have more kinds of characters than those in a configuration, because clients have them already.
    pub(super) fn root(&self) -> Result<Option<Credentials>, ServerError> {
        for (user, password) in ROOT_VARIABLES {
            let (access_key, secret_key) = match (self.key(user)?, self.key(password)?) {
                (Some(access_key), Some(secret_key)) => (access_key, secret_key),
                (Some(_), None) => {
                    return Err(CredentialsError::Half { present: user, missing: password }.into());
                }
                (None, Some(_)) => {
                    return Err(CredentialsError::Half { present: password, missing: user }.into());
                }
                (None, None) => continue,
            };
            // These separate the fields of an Authorization header.
            let is_allowed = |byte: u8| byte.is_ascii_graphic() && !b"/,=".contains(&byte);
            if !(3..=128).contains(&access_key.len()) || !access_key.bytes().all(is_allowed) {
                let what = "it must have 3 to 128 ASCII characters, without spaces, `/`, `,` and `=`";
                return Err(ServerError::setting(user, what));
            }
            if secret_key.len() < 8 || secret_key.contains(char::is_control) {
                return Err(ServerError::setting(password, "it must be one line of at least 8 characters"));
            }
            return Ok(Some(Credentials { access_key, secret_key }));
        }
        Ok(None)
    }

    /// The content of the file that `NAME_FILE` names, or else the variable.
    fn key(&self, name: &str) -> Result<Option<String>, ServerError> {
        let (file_variable, value) =
            (format!("{name}_FILE"), self.get(name).map(|key| key.trim().to_owned()));
        let Some(path) = self.get(&file_variable) else { return Ok(value) };
        let mounted = Path::new(SECRETS_DIR).join(&path);
        let what = match text_file::read(if mounted.is_file() { &mounted } else { Path::new(&path) }) {
            Ok(text) if text.trim().is_empty() => "its file is empty".to_owned(),
            Ok(text) => return Ok(Some(text.trim().to_owned())),
            Err(error) if error.kind() == ErrorKind::NotFound && value.is_some() => return Ok(value),
            // Without the path, which may be the key itself by mistake.
            Err(error) => format!("its file cannot be read: {error}"),
        };
        Err(ServerError::setting(&file_variable, what))
    }
}

/// Errors: the number of an invalid line.
fn parse_file(text: &str) -> Result<BTreeMap<String, String>, usize> {
    let lines = text.lines().map(str::trim).zip(1..);
    let assignment = |(line, number): (&str, usize)| {
        let (name, value) = line.strip_prefix("export ").unwrap_or(line).split_once('=').ok_or(number)?;
        Ok((name.trim().to_owned(), unquoted(value.trim()).to_owned()))
    };
    lines.filter(|(line, _)| !line.is_empty() && !line.starts_with('#')).map(assignment).collect()
}

fn unquoted(text: &str) -> &str {
    let within = |quote: char| text.strip_prefix(quote)?.strip_suffix(quote);
    within('"').or_else(|| within('\'')).unwrap_or(text)
}

/// `None` if a quote is not closed.
fn split_words(text: &str) -> Option<Vec<String>> {
    let (mut words, mut word, mut quote) = (Vec::new(), String::new(), None);
    for character in text.chars().chain([' ']) {
        match (quote, character) {
            (None, '"' | '\'') => quote = Some(character),
            (None, _) if character.is_whitespace() => words.push(std::mem::take(&mut word)),
            (Some(open), _) if open == character => quote = None,
            _ => word.push(character),
        }
    }
    words.retain(|word| !word.is_empty());
    quote.is_none().then_some(words)
}
