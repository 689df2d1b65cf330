//! The master keys, the deployment's key and the secret of the cluster file.

use serde::{Deserialize, Serialize};

/// DELETE: removes the master keys that were replaced.
pub const FORMER_MASTER_KEYS_PATH: &str = "/buckets/admin/v1/master-keys/former";
/// GET: fails with 501 if encryption is refused because the master key lies in a data folder. DELETE: retires
/// that key, and returns [`ReplacedDeploymentKey`].
pub const STORED_MASTER_KEYS_PATH: &str = "/buckets/admin/v1/master-keys/stored";
/// POST: replaces the key that encrypts the data keys of objects, and returns [`ReplacedDeploymentKey`].
pub const REPLACE_DEPLOYMENT_KEY_PATH: &str = "/buckets/admin/v1/deployment-key/replace";
/// POST: creates a new deployment key after the master keys of the current one were lost, and returns
/// [`ReplacedDeploymentKey`]. The old key stays stored, in case a lost master key is found again.
pub const SET_ASIDE_DEPLOYMENT_KEY_PATH: &str = "/buckets/admin/v1/deployment-key/set-aside";
/// POST: re-encrypts the stored secrets with the current secret of the cluster file, or with the deployment
/// key if the disks reveal that secret, and returns [`RenewedSecrets`]. GET: whether a POST would move secrets to
/// the deployment key; fails with 409 if that is due, but impossible now.
pub const RENEW_SECRETS_PATH: &str = "/buckets/admin/v1/secrets/renew";
/// GET: returns [`StoredSecrets`].
pub const STORED_SECRETS_PATH: &str = "/buckets/admin/v1/secrets/stored";
/// POST: replaces the secret in the cluster files that the nodes keep in their folders, and returns
/// [`RenewedSecrets`]. GET: whether the secret has to be replaced.
pub const REPLACE_SECRET_PATH: &str = "/buckets/admin/v1/secrets/replace";

/// The key of the deployment that encrypts the data keys of new objects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct DeploymentKeyInfo {
    /// 1 for the first key; each replacement adds one.
    pub number: u16,
    /// When this key replaced the previous key; `null` for the first key.
    pub replaced_unix_ms: Option<u64>,
    /// The number of master keys that can decrypt this key.
    pub master_keys: usize,
}

/// The result of replacing the deployment's key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ReplacedDeploymentKey {
    /// The new key.
    pub key: DeploymentKeyInfo,
    /// The nodes that have not confirmed the new key. They may use the former key until they can reach the
    /// other nodes again.
    pub late_nodes: Vec<String>,
    /// Whether the new key also encrypts the stored secrets. If so, all sessions have ended.
    #[serde(default)]
    pub protects_secrets: bool,
    /// The secrets that were lost with a key that was set aside.
    #[serde(default)]
    pub lost_secrets: Vec<StoredSecret>,
}

/// The result of re-encrypting the stored secrets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RenewedSecrets {
    /// The number of access keys whose secret keys had been encrypted with a former key.
    pub access_keys: usize,
    /// Whether the deployment key encrypts the stored secrets, so that they need the master key.
    #[serde(default)]
    pub is_protected: bool,
}

/// The stored secrets that an operator should replace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct StoredSecrets {
    /// See [`RenewedSecrets::is_protected`].
    pub is_protected: bool,
    /// The secrets that are older than that protection. Outdated records on the disks may still reveal them.
    pub exposed: Vec<StoredSecret>,
    /// The secrets that cannot be decrypted.
    pub lost: Vec<StoredSecret>,
}

/// Names a stored secret without revealing it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct StoredSecret {
    /// What the secret belongs to, such as `access key` or `tier`.
    pub kind: String,
    pub name: String,
    /// The name of the account of an access key or link; `null` for the default account.
    pub account: Option<String>,
    /// The command that replaces or ends the secret, without its arguments.
    pub command: String,
}
