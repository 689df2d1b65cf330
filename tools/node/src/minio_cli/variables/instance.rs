//! The variables of one target or provider. Their names have the form `PREFIX_KEY`, or `PREFIX_KEY_ID` if
//! there are several targets or providers.

use crate::minio_cli::environment::{Environment, parse_switch};
use crate::minio_cli::error::ServerError;

pub(super) struct Instance<'a> {
    environment: &'a Environment<'a>,
    prefix: &'a str,
    /// The suffix of this instance's variable names: `_ID`, or empty if the instance has no ID.
    suffix: &'a str,
}

impl<'a> Instance<'a> {
    /// Returns every target or provider under `prefix` whose variable for `key` is set.
    pub(super) fn all(
        environment: &'a Environment<'a>,
        names: &'a [String],
        prefix: &'a str,
        key: &str,
    ) -> Vec<Instance<'a>> {
        let start = format!("{prefix}_{key}");
        let set = names.iter().filter(|name| environment.peek(name).is_some());
        set.filter_map(|name| name.strip_prefix(&start))
            .filter(|suffix| suffix.is_empty() || suffix.starts_with('_'))
            .map(|suffix| Instance { environment, prefix, suffix })
            .collect()
    }

    pub(super) fn without_id(environment: &'a Environment<'a>, prefix: &'a str) -> Instance<'a> {
        Instance { environment, prefix, suffix: "" }
    }

    pub(super) fn id(&self) -> Option<&str> {
        self.suffix.strip_prefix('_')
    }

    pub(super) fn name(&self, key: &str) -> String {
        format!("{}_{key}{}", self.prefix, self.suffix)
    }

    pub(super) fn text(&self, key: &str) -> Option<String> {
        self.environment.text(&self.name(key))
    }

    /// Returns the exact value of `key`, without stripping quotes, because they may be part of the secret.
    pub(super) fn secret(&self, key: &str) -> Option<String> {
        self.environment.get(&self.name(key))
    }

    pub(super) fn list(&self, key: &str) -> Vec<String> {
        self.environment.list(&self.name(key)).unwrap_or_default()
    }

    pub(super) fn required(&self, key: &str) -> Result<String, ServerError> {
        self.text(key).ok_or_else(|| self.error(key, "it is required, but not set"))
    }

    pub(super) fn http_url(&self, key: &str) -> Result<String, ServerError> {
        let url = self.required(key)?;
        if url.starts_with("https://") || url.starts_with("http://") {
            Ok(url)
        } else {
            Err(self.error(key, "it must begin with https:// or http://"))
        }
    }

    pub(super) fn is_on(&self, key: &str) -> Result<bool, ServerError> {
        Ok(self.environment.switch(&self.name(key))? == Some(true))
    }

    pub(super) fn is_off(&self, key: &str) -> Result<bool, ServerError> {
        Ok(self.environment.switch(&self.name(key))? == Some(false))
    }

    /// Fails if `key`, a protective setting that Buckets does not support, is set and not `off`. `instead` is
    /// the advice for the operator.
    pub(super) fn refuse(&self, key: &str, instead: &str) -> Result<(), ServerError> {
        if self.text(key).is_none_or(|value| parse_switch(&value) == Some(false)) {
            return Ok(());
        }
        let what =
            format!("it protects data or access, but Buckets does not support it; remove it, and {instead}");
        Err(self.error(key, &what))
    }

    pub(super) fn error(&self, key: &str, what: &str) -> ServerError {
        ServerError::setting(&self.name(key), what)
    }
}
