//! Warnings about `MINIO_` variables that have no effect, with advice on what to use instead.
//!
//! Invariant: a warning never contains the variable's value, which may be a secret.

use super::environment::Environment;
use std::collections::BTreeSet;

/// The variables that always count as used, without the prefix `MINIO_`. Any other variable
/// counts as used only if it was read with `Environment::get`.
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

/// Name prefixes (after `MINIO_`), each with advice on what replaces those variables. The first match is
/// used.
const REPLACEMENTS: &[(&[&str], &str)] = &[
    (&["KMS_"], "use [kms] or master_keys_command in the file of --config"),
    (
        &["IDENTITY_OPENID_REDIRECT"],
        "register the console's address with /buckets/console/ at the provider; see docs/reference/sso.md",
    ),
    (
        &["NOTIFY_KAFKA_TLS_SKIP", "NOTIFY_NATS_TLS_SKIP", "NOTIFY_NATS_CERT_AUTH"],
        "certificates are always verified; put the CA into certs/CAs",
    ),
    (
        &["IDENTITY_OPENID_KEYCLOAK"],
        "it has a meaning only with MINIO_IDENTITY_OPENID_VENDOR, which is not supported",
    ),
    (
        &["IDENTITY_PLUGIN", "IDENTITY_TLS", "POLICY_PLUGIN", "POLICY_OPA", "IAM_OPA"],
        "its feature is not enabled, and is not supported",
    ),
    (&["IDENTITY_OPENID"], "its provider is not enabled, or [openid] has no such setting"),
    (&["IDENTITY_LDAP_USER_DN_ATTRIBUTES"], "users of the directory sign in to SFTP with their passwords"),
    (&["IDENTITY_LDAP"], "the directory is not enabled, or [ldap] has no such setting"),
    (
        &[
            "NOTIFY_WEBHOOK_QUEUE",
            "NOTIFY_KAFKA_QUEUE",
            "NOTIFY_NATS_QUEUE",
            "NOTIFY_AMQP_QUEUE",
            "NOTIFY_REDIS_QUEUE",
            "NOTIFY_MQTT_QUEUE",
            "NOTIFY_POSTGRES_QUEUE",
            "API_SYNC_EVENTS",
        ],
        "events are stored with their writes until they are delivered",
    ),
    (
        &[
            "NOTIFY_WEBHOOK",
            "NOTIFY_KAFKA",
            "NOTIFY_NATS",
            "NOTIFY_AMQP",
            "NOTIFY_REDIS",
            "NOTIFY_MQTT",
            "NOTIFY_POSTGRES",
            "AUDIT_",
        ],
        "its target is not enabled, or has no such setting; see docs/reference/minio-variables.md",
    ),
    (&["NOTIFY_"], "events go only to webhooks, Kafka, NATS, AMQP, Redis, MQTT and PostgreSQL"),
    (&["LOGGER_", "LOG_"], "the log goes to standard error; see --log-format and --log-level"),
    (&["COMPRESS", "API_GZIP"], "run `bucketsctl bucket compression` for each bucket"),
    (&["PROMETHEUS_"], "the console reads the metrics from the nodes"),
    (&["API_REQUESTS"], "use limits.requests_per_core_max in the file of --config"),
    (&["API_STALE_UPLOADS"], "use --upload-age-max"),
    (&["STS_DURATION", "BROWSER_SESSION"], "clients choose the duration, and the console asks for 12 hours"),
    (
        &["BROWSER_HSTS", "BROWSER_CONTENT", "BROWSER_REFERRER"],
        "the console has fixed policies; set others at a proxy",
    ),
    (&["API_SELECT_PARQUET"], "Parquet files can always be queried"),
    (&["API_PORT"], "use --address"),
    (&["CONSOLE_PORT"], "use --console-address"),
    (&["SHUTDOWN_TIMEOUT"], "use limits.shutdown_seconds_max in the file of --config"),
    (&["SCANNER_", "HEAL_"], "use --scrub-every, --scrub-rate-max and `bucketsctl job throttle`"),
    (&["CACHE_", "MEMLIMIT"], "use --cache"),
    (&["STORAGE_CLASS_"], "all objects have the parity of MINIO_STORAGE_CLASS_STANDARD"),
    (&["BROWSER_REDIRECT"], "it is not needed, the console uses the address at which it was opened"),
    (&["SERVER_URL"], "use --public-url"),
    (&["UPDATE", "CALLHOME", "SUBNET", "LICENSE"], "it is not needed, Buckets contacts no vendor"),
    (&["CI_CD", "ROOTDRIVE", "ROOTDISK"], "it is not needed, the folders may be on the disk of the system"),
    (&["ARGS", "ENDPOINTS"], "use MINIO_VOLUMES"),
    (&["CONFIG"], "use --config with a TOML file, which docs/reference/configuration.md describes"),
];
const NO_REPLACEMENT: &str =
    "Buckets has no such setting; see \"Replacements\" in docs/reference/minio-variables.md";

/// Returns one warning for each variable that is set but has no effect. `names` lists all environment
/// variables of the process.
pub(super) fn warnings(environment: &Environment<'_>, names: &[String]) -> Vec<String> {
    let warning = |name: &String| {
        let value = environment.peek(name)?;
        if name.starts_with("BUCKETS_") && environment.of_process(name).as_ref() != Some(&value) {
            return Some(format!("{name} is ignored in MINIO_CONFIG_ENV_FILE: set it in the environment"));
        }
        let rest = name.strip_prefix("MINIO_")?;
        if USED.contains(&rest) || environment.was_read(name) || is_service_link(name, &value) {
            return None;
        }
        let known =
            REPLACEMENTS.iter().find(|(starts, _)| starts.iter().any(|start| rest.starts_with(start)));
        Some(format!("{name} is ignored: {}", known.map_or(NO_REPLACEMENT, |(_, replacement)| replacement)))
    };
    let names: BTreeSet<&String> = names.iter().chain(environment.names_in_file()).collect();
    names.into_iter().filter_map(warning).collect()
}

/// Returns whether Kubernetes set the variable automatically, for a service whose name begins with `minio`.
fn is_service_link(name: &str, value: &str) -> bool {
    name.ends_with("_SERVICE_HOST")
        || name.contains("_SERVICE_PORT")
        || name.contains("_PORT_") && name.contains("_TCP")
        || name.ends_with("_PORT") && value.starts_with("tcp://")
}
