//! The access keys that a file gives to its users.
//!
//! What must hold: neither an error nor `Debug` shows a secret key.

use buckets_s3::text_file::{self, placeholder};
use serde::Deserialize;
use serde_json::Value;
use std::fmt;
use std::path::{Path, PathBuf};

/// `T` is [`Source`] as the file has it, and `String` once the sources were read.
#[derive(Clone, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct GivenKey<T> {
    /// A user's name, or the access key of whoever applies the file.
    pub(super) user: String,
    pub(super) access_key: T,
    pub(super) secret_key: T,
    /// Limits the key.
    pub(super) policy: Option<Value>,
    #[serde(default)]
    pub(super) description: String,
}

impl<T> fmt::Debug for GivenKey<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GivenKey").field("user", &self.user).finish_non_exhaustive()
    }
}

#[derive(Clone, PartialEq, Deserialize)]
#[serde(untagged, deny_unknown_fields)]
#[serde(expecting = "a key must be a string, or an object with either `file` or `variable`")]
pub(super) enum Source {
    Text(String),
    File { file: PathBuf },
    Variable { variable: String },
}

impl Source {
    /// Errors name neither the file nor the variable, which may be the key itself by mistake.
    fn read(self, folder: &Path) -> Result<String, String> {
        let text = match self {
            Source::Text(text) if placeholder::is_in(&text) => {
                return Err(r#"it is a placeholder, which is not replaced; write { "variable": "NAME" } or { "file": "PATH" }"#.to_owned());
            }
            Source::Text(text) => text,
            Source::File { file } => {
                let text = text_file::read(&folder.join(file));
                text.map_err(|error| format!("its file cannot be read: {error}"))?.trim().to_owned()
            }
            Source::Variable { variable } => {
                std::env::var(variable).map_err(|_| "its variable is not set")?.trim().to_owned()
            }
        };
        if text.contains('\n') {
            return Err("it has a line break; give only the key".to_owned());
        }
        if text.is_empty() { Err("it is empty".to_owned()) } else { Ok(text) }
    }
}

impl GivenKey<Source> {
    /// `folder`: where relative paths begin.
    pub(super) fn read(self, folder: &Path) -> Result<GivenKey<String>, String> {
        let GivenKey { user, access_key, secret_key, policy, description } = self;
        let access_key =
            access_key.read(folder).map_err(|why| format!("an access key of user {user}: {why}"))?;
        let secret_key =
            secret_key.read(folder).map_err(|why| format!("the secret key of {access_key}: {why}"))?;
        Ok(GivenKey { user, access_key, secret_key, policy, description })
    }
}
