//! The complete response of [`crate::INFO_PATH`].

use crate::backup::LastBackup;
use crate::{MigrationRecord, ServerInfo, Verdict};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::str::FromStr;

/// When a deployment flushes a write.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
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

/// A [`ServerInfo`] with further fields, which are kept here so that `ServerInfo` itself stays unchanged. In
/// JSON, all fields are in one object.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct ServerState {
    #[serde(flatten)]
    pub info: ServerInfo,
    #[serde(default)]
    pub flush: FlushMode,
    /// Whether the verdict would be `safe` if it were not for the `flush` mode.
    #[serde(default)]
    pub lacks_only_flushes: bool,
    #[serde(default)]
    pub last_backup: Option<LastBackup>,
    /// The SFTP server of the responding node; `null` if that node does not serve SFTP.
    #[serde(default)]
    pub sftp: Option<SftpInfo>,
    /// Whether the responding node follows MinIO where MinIO and AWS differ; `null` from an older node.
    #[serde(default)]
    pub is_as_minio: Option<bool>,
    /// The records of migrations, by bucket. Only a caller with `admin:ListTier` for a bucket sees its record.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub migrations: BTreeMap<String, MigrationRecord>,
}

/// The SFTP server of one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct SftpInfo {
    pub address: String,
    /// The fingerprint of the host key, as OpenSSH displays it.
    pub host_key: String,
    /// Clients that are logged in.
    pub sessions: u64,
}

impl ServerState {
    /// Combines `info` with the flush mode. With [`FlushMode::Background`], every `safe` verdict is lowered
    /// to `degraded`, which older clients also understand.
    pub fn new(mut info: ServerInfo, flush: FlushMode) -> ServerState {
        let is_background = flush == FlushMode::Background;
        let lacks_only_flushes = is_background && info.verdict == Verdict::Safe;
        if is_background {
            let of_sets = info.sets.iter_mut().map(|set| &mut set.verdict);
            for verdict in of_sets.chain([&mut info.verdict]) {
                *verdict = Verdict::Degraded.max(*verdict);
            }
            info.summary = format!("a power failure can lose or damage anything; {}", info.summary);
        }
        ServerState {
            info,
            flush,
            lacks_only_flushes,
            last_backup: None,
            sftp: None,
            is_as_minio: None,
            migrations: BTreeMap::new(),
        }
    }

    /// Returns the verdict without regard to the `flush` mode, which is the operator's choice rather than a
    /// failure.
    pub fn health(&self) -> Verdict {
        if self.lacks_only_flushes { Verdict::Safe } else { self.info.verdict }
    }
}
