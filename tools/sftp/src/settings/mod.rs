//! Validates the operator's SFTP settings and converts them into a russh configuration.

mod algorithms;
mod section;
mod user_keys;

pub use section::SftpSection;

use crate::limits::{CHANNEL_MESSAGES_MAX, CHANNELS_MAX, LOGIN_TRIES_MAX, SILENCE_MAX, WINDOW_BYTES};
use buckets_text::text_file;
use russh::keys::{Algorithm, HashAlg, PrivateKey, decode_secret_key};
use russh::server::Config;
use russh::{MethodKind, MethodSet, SshId};
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use user_keys::UserKeys;

const NO_HOST_KEY: &str = "a host key is required: create one with `ssh-keygen -t ed25519 -N '' -f FILE`, and add --sftp ssh-private-key=FILE";

/// The validated `[sftp]` section of the configuration, with its key files loaded.
pub struct Settings {
    pub(crate) address: SocketAddr,
    pub(crate) ssh: Arc<Config>,
    pub(crate) host_key_fingerprint: String,
    pub(crate) user_keys: UserKeys,
    /// The algorithms with which clients may sign a public key login.
    pub(crate) user_algorithms: Vec<Algorithm>,
}

impl Settings {
    /// Validates the section and reads its key files. An error describes the problem and names the affected
    /// `--sftp` setting.
    pub fn load(address: SocketAddr, section: SftpSection) -> Result<Settings, String> {
        let host_keys = host_keys(&section)?;
        let fingerprint = |key: &PrivateKey| key.public_key().fingerprint(HashAlg::Sha256).to_string();
        let host_key_fingerprint = host_keys.iter().map(fingerprint).collect::<Vec<_>>().join(", ");
        let (preferred, user_algorithms) = algorithms::choose(&section, &host_keys)?;
        let mut methods = Vec::new();
        if section.authorized_keys.is_some() || section.trusted_user_ca_key.is_some() {
            methods.push(MethodKind::PublicKey);
        }
        if !section.disable_password_auth {
            methods.push(MethodKind::Password);
        }
        if methods.is_empty() {
            return Err(
                "with disable-password-auth, logins need authorized-keys or trusted-user-ca-key".to_owned()
            );
        }
        let user_keys = UserKeys::load(section.authorized_keys, section.trusted_user_ca_key)?;

        let mut ssh = Config::default();
        ssh.server_id = SshId::Standard("SSH-2.0-Buckets".into());
        ssh.methods = MethodSet::from(methods.as_slice());
        ssh.keys = host_keys;
        ssh.preferred = preferred;
        // Disable russh's rejection delay, because it would also apply to each key that a client merely
        // offers. Our handler delays wrong passwords instead.
        ssh.auth_rejection_time = Duration::ZERO;
        // Add one attempt, because russh also counts the initial request with which clients query the
        // authentication methods.
        ssh.max_auth_attempts = LOGIN_TRIES_MAX + 1;
        ssh.max_channels = CHANNELS_MAX;
        ssh.window_size = WINDOW_BYTES;
        ssh.channel_buffer_size = CHANNEL_MESSAGES_MAX;
        ssh.inactivity_timeout = Some(SILENCE_MAX);
        Ok(Settings { address, ssh: Arc::new(ssh), host_key_fingerprint, user_keys, user_algorithms })
    }

    pub(crate) fn accepts_passwords(&self) -> bool {
        self.ssh.methods.contains(&MethodKind::Password)
    }
}

/// Loads the host keys. SSH presents only one host key of each type, so a later key replaces an earlier key
/// of the same type, as in MinIO.
fn host_keys(section: &SftpSection) -> Result<Vec<PrivateKey>, String> {
    let mut keys: Vec<PrivateKey> = Vec::new();
    for path in section.ssh_private_key.iter().chain(&section.extra_ssh_private_keys) {
        let key = host_key(path)?;
        if let Some(index) = keys.iter().position(|earlier| algorithms::signs_with(earlier, &key.algorithm()))
        {
            tracing::warn!(
                "sftp: ssh-private-key: {} replaces an earlier host key of the same type",
                path.display()
            );
            keys.remove(index);
        }
        keys.push(key);
    }
    if keys.is_empty() { Err(NO_HOST_KEY.to_owned()) } else { Ok(keys) }
}

fn host_key(path: &Path) -> Result<PrivateKey, String> {
    let name = path.display();
    let text =
        text_file::read(path).map_err(|error| format!("ssh-private-key: {name} cannot be read: {error}"))?;
    decode_secret_key(&text, None).map_err(|error| {
        format!("ssh-private-key: {name} is no private key of Ed25519, ECDSA or RSA without a passphrase ({error})")
    })
}
