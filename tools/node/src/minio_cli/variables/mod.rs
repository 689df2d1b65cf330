//! Translates MinIO's feature variables into the node's configuration.
//!
//! Invariants:
//! - Reading a variable suppresses the generic warning that it is ignored. Code that reads a variable must
//!   therefore honour it, reject it, or add its own warning.
//! - A variable that protects data or access is either honoured or prevents the start.
//! - No message contains a value that may be a secret.

pub(super) mod bitnami;
mod browsers;
mod duration;
mod instance;
mod ldap;
mod objects;
mod openid;
pub(super) mod refused;
mod targets;

pub use objects::master_key_of_variables;
pub(crate) use objects::newest_master_key;

use super::args::ServerArgs;
use crate::config::NodeConfig;
use crate::minio_cli::environment::Environment;
use crate::minio_cli::error::ServerError;
use buckets_s3_core::server::{MetricsAccess, MinioOptions};
use instance::Instance;

pub(super) const ORIGINS: &str = "MINIO_API_CORS_ALLOW_ORIGIN";

/// Applies MinIO's feature variables to `config`. `names` lists all environment variables of the process.
pub(super) fn apply(
    environment: &Environment<'_>,
    names: &[String],
    args: &ServerArgs,
    config: &mut NodeConfig,
    warnings: &mut Vec<String>,
) -> Result<(), ServerError> {
    let names = with_names_in_file(environment, names);
    protect(environment, &names, config)?;
    config.default_buckets = environment.get("MINIO_DEFAULT_BUCKETS");
    config.minio.metrics = metrics_access(environment)?;
    if args.node.upload_age_max.is_none() {
        let age = duration::from_variable(environment, "MINIO_API_STALE_UPLOADS_EXPIRY")?;
        config.upload_age_max = age.or(config.upload_age_max);
    }
    browsers::apply(environment, config, warnings)?;
    objects::apply(environment, config, warnings)?;
    targets::apply(environment, &names, config, warnings)?;
    ldap::apply(environment, &names, config, warnings)?;
    openid::apply(environment, &names, config)
}

/// Applies the variables that protect data or access to a gateway, or to a node that was started without
/// `server`. Such a node ignores the other variables.
pub(crate) fn apply_without_server(
    environment: &Environment<'_>,
    names: &[String],
    config: &mut NodeConfig,
) -> Result<(), ServerError> {
    protect(environment, &with_names_in_file(environment, names), config)?;
    if config.master_keys.is_none() && environment.key(objects::KEY)?.is_some() {
        let what = "only `bucketsd server` reads it; set BUCKETS_MASTER_KEYS to the same key in hexadecimal, or remove the variable";
        return Err(ServerError::setting(objects::KEY, what));
    }
    Ok(())
}

fn with_names_in_file(environment: &Environment<'_>, names: &[String]) -> Vec<String> {
    let mut names: Vec<String> = names.iter().chain(environment.names_in_file()).cloned().collect();
    names.sort();
    names.dedup();
    names
}

/// Carries out or refuses the protective variables that have the same meaning for every kind of node.
fn protect(
    environment: &Environment<'_>,
    names: &[String],
    config: &mut NodeConfig,
) -> Result<(), ServerError> {
    refused::check(environment, names)?;
    // In MinIO, MINIO_STS_DURATION overrides the duration that a client requests, so the variable limits how
    // long a session can last.
    Instance::without_id(environment, "MINIO_STS")
        .refuse("DURATION", "limit sts:DurationSeconds in a policy")?;
    config.minio.refuses_root = environment.switch("MINIO_API_ROOT_ACCESS")? == Some(false);
    config.always_encrypts = environment.switch("MINIO_KMS_AUTO_ENCRYPTION")? == Some(true);
    Ok(())
}

fn metrics_access(environment: &Environment<'_>) -> Result<MetricsAccess, ServerError> {
    const NAME: &str = "MINIO_PROMETHEUS_AUTH_TYPE";
    match environment.text(NAME).map(|kind| kind.to_ascii_lowercase()).as_deref() {
        Some("public") => Ok(MetricsAccess::Public),
        None | Some("jwt") => Ok(MetricsAccess::Token),
        Some(_) => Err(ServerError::setting(NAME, "it must be public or jwt")),
    }
}

/// Returns the MinIO options for the S3 and console servers, updated with the console's actual port in case
/// port 0 was replaced by a free port. The console is served below the node's path prefix, if there is one.
pub(crate) fn client_options(config: &NodeConfig) -> MinioOptions {
    let mut options = config.minio.clone();
    if let (Some((_, port)), Some(address)) = (&mut options.console.own_port, config.console_listen) {
        *port = address.port();
    }
    if let Some(prefix) = &config.path_prefix {
        prefix.as_str().clone_into(&mut options.console.prefix);
    }
    options
}
