//! The variables about how objects are stored: encryption and compression.

use crate::config::NodeConfig;
use crate::keys::master_keys::{GivenKey, KeySource};
use crate::minio_cli::environment::Environment;
use crate::minio_cli::error::ServerError;
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use buckets_engine::api::CompressionRules;
use buckets_engine::encryption::MasterKeys;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use zeroize::Zeroizing;

pub(super) const KEY: &str = "MINIO_KMS_SECRET_KEY";
/// The file name suffixes that MinIO compresses by default.
const SUFFIXES: [&str; 7] = [".txt", ".log", ".csv", ".json", ".tar", ".xml", ".bin"];
const TYPES: [&str; 4] = ["text/*", "application/json", "application/xml", "binary/octet-stream"];

pub(super) fn apply(
    environment: &Environment<'_>,
    config: &mut NodeConfig,
    warnings: &mut Vec<String>,
) -> Result<(), ServerError> {
    match (environment.key(KEY)?, &config.master_keys) {
        (Some(text), None) => {
            config.master_keys = Some(KeySource::Minio { key: given_key(environment, &text)?, stored: None });
        }
        (Some(_), Some(_)) => {
            warnings.push(format!("{KEY} is ignored as a master key, because others are configured"))
        }
        (None, _) => {}
    }
    if environment.switch("MINIO_COMPRESSION_ENABLE")? != Some(true) {
        return Ok(());
    }
    // The size of a compressed object reveals something about its content, so MinIO compresses encrypted
    // objects only if that is explicitly allowed.
    let uses_encryption = config.always_encrypts || config.master_keys.is_some() || config.kms.is_some();
    if environment.switch("MINIO_COMPRESSION_ALLOW_ENCRYPTION")? != Some(true) && uses_encryption {
        let why = "with encryption, it needs MINIO_COMPRESSION_ALLOW_ENCRYPTION=on";
        warnings.push(format!("MINIO_COMPRESSION_ENABLE is ignored: {why}"));
        return Ok(());
    }
    config.minio.compression = Some(Arc::new(compression_rules(environment)));
    Ok(())
}

/// Returns the key that a start would find now, because it reads MinIO's environment file and key file again.
pub(crate) fn newest_master_key() -> Result<GivenKey, ServerError> {
    let variable = |name: &str| std::env::var(name).ok();
    let environment = Environment::load(&variable)?.with_presets(Path::new("/"))?;
    given_key(&environment, &environment.key(KEY)?.unwrap_or_default())
}

/// Returns the master key that `bucketsd server` would take from MinIO's variables and their files, if any.
pub fn master_key_of_variables() -> Option<MasterKeys> {
    MasterKeys::new(vec![*newest_master_key().ok()?.bytes])
}

fn given_key(environment: &Environment<'_>, text: &str) -> Result<GivenKey, ServerError> {
    let what = "it must be NAME:KEY, with a key from `openssl rand -base64 32`";
    parse_key(text, environment.file_of_key(KEY)).ok_or_else(|| ServerError::setting(KEY, what))
}

fn parse_key(text: &str, file: Option<PathBuf>) -> Option<GivenKey> {
    let (name, encoded) = text.trim_matches(['"', '\'']).split_once(':')?;
    let bytes = Zeroizing::new(BASE64.decode(encoded).ok()?);
    Some(GivenKey { name: name.to_owned(), bytes: Zeroizing::new(bytes.as_slice().try_into().ok()?), file })
}

fn compression_rules(environment: &Environment<'_>) -> CompressionRules {
    let list = |name: &str, default: &[&str]| {
        environment.list(name).unwrap_or_else(|| default.iter().map(|item| (*item).to_owned()).collect())
    };
    let suffixes = list("MINIO_COMPRESSION_EXTENSIONS", &SUFFIXES);
    let mut types = list("MINIO_COMPRESSION_MIME_TYPES", &TYPES);
    if suffixes.iter().any(|suffix| suffix == "*") {
        types.push("*".to_owned());
    }
    CompressionRules { suffixes, types }
}
