//! Parts of [`crate::ServerInfo`].

use serde::{Deserialize, Serialize};
use std::str::FromStr;

/// When a deployment flushes a write.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum FlushMode {
    /// A write is flushed before it is acknowledged.
    #[default]
    Always,
    /// A write is flushed about a second after it is acknowledged. A power failure can lose or damage any
    /// data.
    Background,
}

impl FromStr for FlushMode {
    type Err = String;

    fn from_str(text: &str) -> Result<FlushMode, String> {
        match text {
            "always" => Ok(FlushMode::Always),
            "background" => Ok(FlushMode::Background),
            _ => Err("expected always or background".to_owned()),
        }
    }
}

/// The SFTP server of one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SftpInfo {
    pub address: String,
    /// The fingerprint of the host key, as OpenSSH displays it.
    pub host_key: String,
    /// Clients that are logged in.
    pub sessions: u64,
}
