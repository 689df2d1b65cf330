//! Requests of `mc admin` that Buckets does not have, and what to use instead.

use super::answer::{NOT_IMPLEMENTED, Refusal};

const BATCH: &str = "Use `bucketsctl batch` to delete, copy, move, restore, tag or replicate many objects.";
const CONFIG_HISTORY: &str = "Earlier settings are not kept. The audit log shows who changed a target, and `mc admin config set` changes it back.";
const CONFIG_IMPORT: &str = "Add each target of notifications with `mc admin config set`. All other settings are variables of the nodes: see docs/reference/minio-variables.md.";
const DISKS: &str =
    "Use `bucketsctl set add`, `set remove`, `node remove` or `disk remove`. Data moves automatically.";
const EXPORT: &str = "`bucketsctl export` writes buckets, users, groups and policies to a file, without secrets, and `bucketsctl apply` reads it.";
const HEAL: &str =
    "Not needed: lost and damaged data is repaired automatically. `bucketsctl job list` shows the repairs.";
const IDENTITY_PROVIDERS: &str = "Identity providers are set in the configuration of bucketsd, under [openid] and [ldap]. Attach policies to groups with the names that the provider uses.";
const KEYS: &str = "The master keys are in the configuration of bucketsd: see \"Encryption of objects\" in docs/reference/configuration.md.";
const LOGS: &str = "Each node writes its log to its standard error: read it with `journalctl -u bucketsd`.";
const MIGRATE: &str = "`bucketsctl migrate` copies buckets, objects, users and policies from MinIO: see docs/reference/minio.md.";
const REPLICATION: &str = "`mc replicate status` and `bucketsctl info` show the changes that wait to be replicated: see docs/reference/replication.md.";
const STATE: &str = "`bucketsctl info` shows the state of the deployment, and /metrics its counters.";

/// The beginnings of requests, and what to use instead.
const INSTEAD: &[(&str, &str)] = &[
    ("service", "Run `bucketsctl node drain NODE`, then `systemctl stop bucketsd` on its machine."),
    ("update", "Install the new version on one machine at a time, then run `bucketsctl upgrade finish`."),
    ("heal", HEAL),
    ("background-heal", HEAL),
    ("list-config-history-kv", CONFIG_HISTORY),
    ("restore-config-history-kv", CONFIG_HISTORY),
    ("clear-config-history-kv", CONFIG_HISTORY),
    ("config", CONFIG_IMPORT),
    ("pools", DISKS),
    ("rebalance", DISKS),
    ("idp", IDENTITY_PROVIDERS),
    ("idp-config", IDENTITY_PROVIDERS),
    ("log", LOGS),
    ("replication", REPLICATION),
    (
        "site-replication",
        "All sites must run Buckets. `bucketsctl site` manages them: see docs/reference/sites.md.",
    ),
    ("top", STATE),
    ("metrics", STATE),
    ("healthinfo", "Use `bucketsctl diag`."),
    ("profile", "Use `bucketsctl profile`."),
    ("profiling", "Use `bucketsctl profile`."),
    ("bandwidth", STATE),
    ("generate-job", BATCH),
    ("start-job", BATCH),
    ("list-jobs", BATCH),
    ("status-job", BATCH),
    ("describe-job", BATCH),
    ("cancel-job", BATCH),
    ("speedtest", "Use `bucketsctl speedtest`."),
    ("kms", KEYS),
    ("export-iam", EXPORT),
    ("import-iam", MIGRATE),
    ("import-iam-v2", MIGRATE),
    ("export-bucket-metadata", EXPORT),
    ("import-bucket-metadata", MIGRATE),
];

/// The error for requests about the keys of SSE-KMS.
pub(super) fn of_keys() -> Refusal {
    NOT_IMPLEMENTED.with_message(
        "Keys do not have to be created: objects can be encrypted with any key id. With [kms] in the configuration, the keys are those of \
         Vault or OpenBao.",
    )
}

/// The error for the commands of `mc support`. Each first asks how the deployment is registered with MinIO's company.
pub(super) fn of_support() -> Refusal {
    NOT_IMPLEMENTED.with_message(
        "`mc support` is for MinIO only. Use `bucketsctl diag`, `profile`, `speedtest`, `top` or `trace`.",
    )
}

/// The error for a request that is not served.
pub(super) fn refusal(request: &str) -> Refusal {
    let is_meant = |start: &str| {
        request.strip_prefix(start).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    };
    match INSTEAD.iter().find(|(start, _)| is_meant(start)) {
        Some((_, instead)) => NOT_IMPLEMENTED.with_message(*instead),
        None => {
            NOT_IMPLEMENTED.with_message(format!("Buckets does not support the admin request {request:?}."))
        }
    }
}
