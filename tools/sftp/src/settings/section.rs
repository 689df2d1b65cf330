//! The `[sftp]` section of the configuration file.

use serde::Deserialize;
use std::path::PathBuf;

/// The names are the keys of MinIO's `--sftp`, with underscores.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct SftpSection {
    /// Address and port for SFTP clients. Default: `":8022"`.
    pub address: Option<String>,
    /// The host key, without a passphrase. It is required, and all nodes need the same. Example: `"ssh_host_key"`.
    pub ssh_private_key: Option<PathBuf>,
    /// More host keys, of other types, for clients that do not know the type of the first. Example: `["ssh_host_ecdsa_key"]`.
    pub extra_ssh_private_keys: Vec<PathBuf>,
    /// File of public keys that may log in, each behind its access key. Example: `"sftp_keys"`.
    pub authorized_keys: Option<PathBuf>,
    /// File with the public keys of the CAs whose certificates may log in. Example: `"user_ca.pub"`.
    pub trusted_user_ca_key: Option<PathBuf>,
    /// Accepts only public keys and certificates. Default: `false`.
    pub disable_password_auth: bool,
    /// Allows only these algorithms for the keys of clients. `ssh-rsa` also applies to an RSA host key. Example: `["ssh-ed25519"]`.
    pub pub_key_algos: Option<Vec<String>>,
    /// Allows only these key exchanges. Example: `["curve25519-sha256"]`.
    pub kex_algos: Option<Vec<String>>,
    /// Allows only these ciphers. Example: `["aes256-gcm@openssh.com"]`.
    pub cipher_algos: Option<Vec<String>>,
    /// Allows only these message authentication codes. Example: `["hmac-sha2-256-etm@openssh.com"]`.
    pub mac_algos: Option<Vec<String>>,
}
