//! Decides whether a body that does not match its ETag has a false ETag, or is damaged.
//!
//! What must hold: equal reads alone prove nothing, because a server without checksums returns a rotten file in the
//! same way each time.

use serde::{Deserialize, Serialize};

/// 1 March 2021. Until then, MinIO's ETag of a compressed object was the MD5 of the compressed stream.
const TRUE_COMPRESSED_ETAGS_UNIX_MS: u64 = 1_614_556_800_000;

/// The ETags of a migration's source that count as false if two equal reads of a body contradict them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum FalseETags {
    /// The source checks what it reads against checksums, and MinIO is known to make up such an ETag.
    Explained,
    /// Every ETag.
    All,
}

impl FalseETags {
    /// Returns whether the ETag with the bytes `digest`, of an object from `modified_unix_ms`, may be false.
    pub fn include(self, digest: &[u8], modified_unix_ms: u64) -> bool {
        // With `--no-compat`, MinIO uses a UUID of version 4. One MD5 in 64 has the same six bits.
        let is_uuid = digest.len() == 16 && digest[6] >> 4 == 4 && digest[8] >> 6 == 2;
        self == FalseETags::All || is_uuid || (1..TRUE_COMPRESSED_ETAGS_UNIX_MS).contains(&modified_unix_ms)
    }
}
