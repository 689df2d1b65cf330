//! Completes `[sftp]` of the configuration, and applies MinIO's flag `--sftp` to it.

use super::error::ConfigError;
use buckets_sftp::SftpSection;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

const ADDRESS_DEFAULT: &str = ":8022";

/// Resolves relative paths against the directory of the configuration file.
pub(super) fn resolved_in(mut section: SftpSection, directory: &Path) -> SftpSection {
    let files =
        [&mut section.ssh_private_key, &mut section.authorized_keys, &mut section.trusted_user_ca_key];
    for path in files.into_iter().flatten().chain(&mut section.extra_ssh_private_keys) {
        *path = directory.join(&*path);
    }
    section
}

/// Overrides the section with the values of `--sftp`. Returns `None` if the node does not serve SFTP.
pub(super) fn with_flags(
    mut section: Option<SftpSection>,
    flags: &[String],
) -> Result<Option<SftpSection>, String> {
    let mut host_keys = Vec::new();
    for flag in flags {
        let (key, value) = flag.split_once('=').ok_or_else(|| format!("`{flag}` is not KEY=VALUE"))?;
        if key == "ssh-private-key" {
            host_keys.push(PathBuf::from(value));
        } else {
            set(section.get_or_insert_default(), key, value)?;
        }
    }
    if let Some((first, others)) = host_keys.split_first() {
        let section = section.get_or_insert_default();
        section.ssh_private_key = Some(first.clone());
        section.extra_ssh_private_keys = others.to_vec();
    }
    Ok(section)
}

fn set(section: &mut SftpSection, key: &str, value: &str) -> Result<(), String> {
    let list = || Some(value.split(',').map(str::to_owned).collect::<Vec<_>>());
    match key {
        "address" => section.address = Some(value.to_owned()),
        "authorized-keys" => section.authorized_keys = Some(value.into()),
        "trusted-user-ca-key" => section.trusted_user_ca_key = Some(value.into()),
        "disable-password-auth" => {
            section.disable_password_auth = match value.to_ascii_lowercase().as_str() {
                "true" | "t" | "1" | "on" | "yes" => true,
                "false" | "f" | "0" | "off" | "no" => false,
                _ => return Err(format!("{key} is neither true nor false")),
            }
        }
        "pub-key-algos" => section.pub_key_algos = list(),
        "kex-algos" => section.kex_algos = list(),
        "cipher-algos" => section.cipher_algos = list(),
        "mac-algos" => section.mac_algos = list(),
        _ => return Err(format!("there is no key `{key}`; docs/reference/sftp.md lists the keys")),
    }
    Ok(())
}

pub(crate) fn listen_address(section: &SftpSection) -> Result<SocketAddr, ConfigError> {
    super::listen_address("sftp.address", section.address.as_deref().unwrap_or(ADDRESS_DEFAULT))
}
