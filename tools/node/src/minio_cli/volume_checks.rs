//! Finds the data and the access restrictions that would be lost if the node took over MinIO's drives.
//!
//! Invariants:
//! - A stored setting of MinIO that protects data or access counts as a loss, unless the corresponding
//!   environment variable is set.
//! - A refusal lists all losses at once. The operator accepts each loss by its name.
//! - Nothing is written, and no message contains the value of a setting.

use super::environment::Environment;
use super::variables::refused;
use crate::volume::ACCESS_SETTINGS;
use buckets_engine::api::REMOTES_MAX;
use buckets_minio_drives::Drives;

const LEAVE_OUT: &str = "BUCKETS_MINIO_LEAVE_OUT";
/// The name of MinIO's root user if no variable sets it.
const DEFAULT_ROOT: &str = "minioadmin";
/// Name prefixes of the variables, besides those in `ACCESS_SETTINGS`, that protect data or access and that
/// the node honours.
const PROTECTING: [&str; 8] = [
    "MINIO_AUDIT_WEBHOOK_ENABLE",
    "MINIO_IDENTITY_LDAP_SERVER_ADDR",
    "MINIO_IDENTITY_OPENID_CLAIM_NAME",
    "MINIO_IDENTITY_OPENID_CLAIM_PREFIX",
    "MINIO_IDENTITY_OPENID_CLAIM_USERINFO",
    "MINIO_IDENTITY_OPENID_CONFIG_URL",
    "MINIO_IDENTITY_OPENID_ROLE_POLICY",
    "MINIO_STORAGE_CLASS_STANDARD",
];

pub(super) struct Loss {
    /// The name that the operator lists in [`LEAVE_OUT`] to accept this loss.
    name: String,
    /// A description of the loss, and of how to avoid it.
    what: String,
}

fn loss(name: &str, what: String) -> Loss {
    Loss { name: name.to_owned(), what }
}

/// Fails unless the operator has accepted every loss in `losses`.
pub(super) fn refuse(mut losses: Vec<Loss>, environment: &Environment<'_>) -> Result<(), String> {
    let mut names = environment.list(LEAVE_OUT).unwrap_or_default();
    losses.retain(|loss| !names.contains(&loss.name));
    if losses.is_empty() {
        return Ok(());
    }
    names.extend(losses.iter().map(|loss| loss.name.clone()));
    let all: Vec<String> = losses.into_iter().map(|loss| loss.what).collect();
    Err(format!("{}. To accept the loss instead, set {LEAVE_OUT}={}", all.join(". "), names.join(",")))
}

/// Returns everything that would be lost by a first start. `folders` is the number of the node's folders, and
/// `has_root` is whether MinIO's variables name the root user. Fails if there is a problem that the operator
/// is not allowed to accept as a loss.
pub(super) fn of_first_start(
    drives: &Drives,
    folders: usize,
    has_root: bool,
    environment: &Environment<'_>,
) -> Result<Vec<Loss>, String> {
    let mut losses = Vec::from_iter(of_drives(drives, folders)?);
    losses.extend(of_buckets(drives)?);
    losses.extend(of_key_and_settings(drives, environment));
    losses.extend(of_split_directory(drives, environment));
    if !has_root {
        losses.extend(of_default_root(drives));
    }
    Ok(losses)
}

fn of_drives(drives: &Drives, folders: usize) -> Result<Option<Loss>, String> {
    let found = drives.roots().count();
    let expected = drives.expected();
    let missing = format!("only {found} of MinIO's {expected} drives were found");
    if expected > folders || !drives.has_majorities() {
        return Err(format!("{missing}; name all folders of a single MinIO"));
    }
    if let Some(gap) = drives.gaps().pop() {
        return Err(gap);
    }
    let what = format!(
        "{missing} ({}); mount the others now, because they cannot join later",
        drives.skipped().join("; ")
    );
    Ok((found < expected).then(|| loss("missing-drives", what)))
}

fn of_buckets(drives: &Drives) -> Result<Vec<Loss>, String> {
    let (buckets, _) = drives.buckets().map_err(|error| error.to_string())?;
    if buckets.len() > REMOTES_MAX {
        return Err(format!(
            "MinIO has {} buckets, and at most {REMOTES_MAX} can be served in place",
            buckets.len()
        ));
    }
    let mut losses = Vec::new();
    for bucket in &buckets {
        drives.settings(bucket).map_err(|error| error.to_string())?;
        // Other programs also create folders in a volume, so a folder with an invalid bucket name counts as a
        // loss only if it contains objects.
        if !buckets_s3_core::protocol::s3::names::is_bucket_name(bucket)
            && drives.keys(bucket, "").next().is_some()
        {
            let what = format!(
                "MinIO's bucket {bucket} has a name that no bucket can have here; with MinIO, move its objects to another bucket"
            );
            losses.push(loss(&format!("bucket:{bucket}"), what));
        }
    }
    Ok(losses)
}

/// Returns a loss if MINIO_KMS_SECRET_KEY is not the key that MinIO used. A wrong key would become the master
/// key, and the right key could not replace it afterwards.
pub(super) fn of_key(drives: &Drives) -> Option<Loss> {
    let why = drives.wrong_key()?;
    Some(loss("old-key", format!("MINIO_KMS_SECRET_KEY is not the key that MinIO had ({why}); correct it")))
}

pub(super) fn of_key_and_settings(drives: &Drives, environment: &Environment<'_>) -> Vec<Loss> {
    let mut losses = Vec::from_iter(of_key(drives));
    match drives.configured() {
        Ok(settings) => losses.extend(settings.iter().filter_map(|setting| of_setting(setting, environment))),
        Err(_) if !losses.is_empty() => {}
        Err(why) => losses
            .push(loss("settings", format!("MinIO's settings may limit access, and cannot be read: {why}"))),
    }
    losses
}

fn of_setting(setting: &str, environment: &Environment<'_>) -> Option<Loss> {
    let variable = variable_of(setting);
    // Nothing is lost if the variable is set, because in MinIO the variable also overrides the stored
    // setting.
    if environment.peek(&variable).is_some() {
        return None;
    }
    let mut protecting = PROTECTING.into_iter().chain(ACCESS_SETTINGS.map(|(_, name)| name));
    let is_vendor = variable.starts_with("MINIO_IDENTITY_OPENID_VENDOR");
    let advice = match refused::replacement(&variable).or(is_vendor.then_some(refused::INSTEAD_OF_VENDOR)) {
        Some(instead) => format!("which Buckets does not support; reset it with MinIO, and {instead}"),
        None if protecting.any(|start| variable.starts_with(start)) => {
            format!("which is not imported; set {variable}, and keep it set")
        }
        None => return None,
    };
    let what = format!("MinIO protects data or access with `{setting}` of `mc admin config`, {advice}");
    Some(loss(&setting.replace(' ', "."), what))
}

/// Returns the losses of an LDAP configuration that is split between variables and stored settings, which
/// MinIO combines. Without `group_search_filter`, the deny rules of groups would not apply. Without
/// `server_starttls` or `srv_record_name`, passwords would be sent unencrypted or to another host.
fn of_split_directory(drives: &Drives, environment: &Environment<'_>) -> Vec<Loss> {
    if environment.peek("MINIO_IDENTITY_LDAP_SERVER_ADDR").is_none() {
        return Vec::new();
    }
    let stored = drives.configured().unwrap_or_default();
    let loss_of = |key: &str| {
        let setting = format!("identity_ldap {key}");
        let variable = variable_of(&setting);
        let advice = match key {
            "srv_record_name" => {
                "which Buckets does not support; reset it with MinIO, and name a server in SERVER_ADDR"
                    .to_owned()
            }
            _ => format!("which is not imported; set {variable}, and keep it set"),
        };
        let what = format!("MinIO protects data or access with `{setting}` of `mc admin config`, {advice}");
        let is_lost = stored.contains(&setting) && environment.peek(&variable).is_none();
        is_lost.then(|| loss(&setting.replace(' ', "."), what))
    };
    ["group_search_filter", "server_starttls", "srv_record_name"].into_iter().filter_map(loss_of).collect()
}

/// Returns a loss if MinIO's default root user owns access keys. The drives do not record who root was.
/// Without MINIO_ROOT_USER the node would generate a different root user, and these keys would lose their
/// owner.
fn of_default_root(drives: &Drives) -> Option<Loss> {
    let files = drives.identities().ok()?;
    let accounts = files.get("svcaccts")?.as_object()?;
    let of_root = accounts.iter().filter(|(_, account)| account["parent"] == DEFAULT_ROOT);
    let keys: Vec<&str> = of_root.map(|(name, _)| name.as_str()).collect();
    if keys.is_empty() || files.get("users")?.get(DEFAULT_ROOT).is_some() {
        return None;
    }
    let what = format!(
        "MinIO's default root user has the access keys {}; to keep them, set MINIO_ROOT_USER={DEFAULT_ROOT} and MINIO_ROOT_PASSWORD",
        keys.join(", ")
    );
    Some(loss("root-keys", what))
}

/// Returns the names of MinIO's stored settings that no variable overrides.
pub(super) fn ignored_settings(drives: &Drives, environment: &Environment<'_>) -> Vec<String> {
    let mut settings = drives.configured().unwrap_or_else(|error| vec![error.to_string()]);
    settings.retain(|setting| environment.peek(&variable_of(setting)).is_none());
    settings.iter().map(|setting| format!("`mc admin config`: {setting}")).collect()
}

/// Returns the environment variable for a setting. For example, `audit_webhook:log enable` becomes
/// `MINIO_AUDIT_WEBHOOK_ENABLE_log`.
fn variable_of(setting: &str) -> String {
    let (system, key) = setting.rsplit_once(' ').unwrap_or((setting, ""));
    let name = |system: &str| format!("MINIO_{system}_{key}").to_ascii_uppercase();
    match system.split_once(':') {
        Some((system, target)) => format!("{}_{target}", name(system)),
        None => name(system),
    }
}
