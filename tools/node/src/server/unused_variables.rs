//! What replaces the `MINIO_` variables that have no effect.
//!
//! Invariant: a warning never contains the value, which may be a secret.

use super::environment::Environment;
use std::collections::BTreeSet;

/// The variables that have an effect, without `MINIO_`.
const USED: [&str; 20] = [
    "ACCESS_KEY",
    "ACCESS_KEY_FILE",
    "ADDRESS",
    "BROWSER",
    "CONFIG_ENV_FILE",
    "CONSOLE_ADDRESS",
    "DOMAIN",
    "ERASURE_SET_DRIVE_COUNT",
    "OPTS",
    "REGION",
    "REGION_NAME",
    "ROOT_PASSWORD",
    "ROOT_PASSWORD_FILE",
    "ROOT_USER",
    "ROOT_USER_FILE",
    "SECRET_KEY",
    "SECRET_KEY_FILE",
    "SITE_REGION",
    "STORAGE_CLASS_STANDARD",
    "VOLUMES",
];

/// Beginnings of names after `MINIO_`, and their replacement. The first match counts.
const REPLACEMENTS: &[(&[&str], &str)] = &[
    (&["KMS_AUTO_ENCRYPTION"], "to encrypt all new objects, run `bucketsctl bucket default-encryption on`"),
    (&["KMS_SECRET_KEY"], "the master key is in the data folders unless you set BUCKETS_MASTER_KEYS"),
    (&["KMS_"], "use [kms] or master_keys_command in the file of --config"),
    (&["IDENTITY_OPENID"], "use [openid] in the file of --config"),
    (&["IDENTITY_LDAP"], "use [ldap] in the file of --config"),
    (&["NOTIFY_"], "use [events.targets] in the file of --config"),
    (&["AUDIT_"], "use [audit] in the file of --config"),
    (&["LOGGER_", "LOG_"], "the log goes to standard error; see --log-format and --log-level"),
    (&["COMPRESS", "API_GZIP"], "run `bucketsctl bucket compression` for each bucket"),
    (&["PROMETHEUS_"], "/metrics needs no token, and --metrics-listen gives it a port of its own"),
    (&["API_CORS"], "give each bucket a rule with `aws s3api put-bucket-cors`"),
    (&["API_REQUESTS"], "use limits.requests_per_core_max in the file of --config"),
    (&["API_STALE_UPLOADS"], "use --upload-age-max"),
    (&["API_ROOT_ACCESS"], "root can always sign in"),
    (&["API_PORT"], "use --address"),
    (&["CONSOLE_PORT"], "use --console-address"),
    (&["SHUTDOWN_TIMEOUT"], "use limits.shutdown_seconds_max in the file of --config"),
    (&["SCANNER_", "HEAL_"], "use --scrub-every, --scrub-rate-max and `bucketsctl job throttle`"),
    (&["CACHE_", "MEMLIMIT"], "use --cache"),
    (&["STORAGE_CLASS_"], "all objects have the parity of MINIO_STORAGE_CLASS_STANDARD"),
    (
        &["SERVER_URL", "BROWSER_REDIRECT"],
        "it is not needed, the console uses the address at which it was opened",
    ),
    (&["DEFAULT_BUCKETS"], "create buckets with `mc mb` or `bucketsctl bucket create`"),
    (&["UPDATE", "CALLHOME", "SUBNET", "LICENSE"], "it is not needed, Buckets contacts no vendor"),
    (&["CI_CD", "ROOTDRIVE", "ROOTDISK"], "it is not needed, the folders may be on the disk of the system"),
    (&["ARGS", "ENDPOINTS"], "use MINIO_VOLUMES"),
    (&["CONFIG"], "use --config with a TOML file, which docs/configuration.md describes"),
];
const NO_REPLACEMENT: &str = "Buckets has no such setting; see \"Replacements\" in docs/minio.md";

/// One warning for each variable that is set and has no effect. `names`: all variables of the process.
pub(super) fn warnings(environment: &Environment<'_>, names: &[String]) -> Vec<String> {
    let warning = |name: &String| {
        let value = environment.get(name)?;
        if name.starts_with("BUCKETS_") && environment.of_process(name).as_ref() != Some(&value) {
            return Some(format!("{name} is ignored in MINIO_CONFIG_ENV_FILE: set it in the environment"));
        }
        let rest = name.strip_prefix("MINIO_")?;
        if USED.contains(&rest) || is_service_link(name, &value) {
            return None;
        }
        let known =
            REPLACEMENTS.iter().find(|(starts, _)| starts.iter().any(|start| rest.starts_with(start)));
        Some(format!("{name} is ignored: {}", known.map_or(NO_REPLACEMENT, |(_, replacement)| replacement)))
    };
    let names: BTreeSet<&String> = names.iter().chain(environment.names_in_file()).collect();
    names.into_iter().filter_map(warning).collect()
}

/// Whether Kubernetes has set the variable, for a service whose name begins with `minio`.
fn is_service_link(name: &str, value: &str) -> bool {
    name.ends_with("_SERVICE_HOST")
        || name.contains("_SERVICE_PORT")
        || name.contains("_PORT_") && name.contains("_TCP")
        || name.ends_with("_PORT") && value.starts_with("tcp://")
}
