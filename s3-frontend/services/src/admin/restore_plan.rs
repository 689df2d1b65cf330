//! The changes that one page of a snapshot restore's dry run has counted. The client keeps the plan and returns it
//! with the restore, so no node stores anything for a dialog that stays open.
//!
//! What must hold: a plan only narrows a restore. So a plan needs no signature.

use buckets_admin_api::ChangedKey;
use buckets_engine::api::SeenVersion;
use buckets_s3_core::protocol::s3::auth::signing::sha256;
use buckets_s3_core::protocol::s3::error::{Code, S3Result};
use std::collections::BTreeSet;

/// The hexadecimal digits of one fingerprint. A page has up to 2,000 changes, so a plan has up to 32 KB of them.
const DIGITS: usize = 16;

/// As text: the fingerprints, followed by a colon and the last key unless the page is the last one.
pub(super) struct RestorePlan {
    fingerprints: BTreeSet<u64>,
    last_key: Option<String>,
}

impl RestorePlan {
    /// Returns the plan for a page of a dry run, as text. `counted` has the [`fingerprint`] of each change that
    /// the dry run has not refused.
    pub(super) fn text_of(counted: impl Iterator<Item = u64>, last_key: Option<&str>) -> String {
        let fingerprints = counted.map(|fingerprint| format!("{fingerprint:0DIGITS$x}"));
        fingerprints.chain(last_key.map(|last_key| format!(":{last_key}"))).collect()
    }

    pub(super) fn parse(text: &str) -> S3Result<RestorePlan> {
        let (digits, last_key) = match text.split_once(':') {
            Some((digits, last_key)) => (digits, Some(last_key.to_owned())),
            None => (text, None),
        };
        let read = |start: usize| u64::from_str_radix(digits.get(start..start + DIGITS)?, 16).ok();
        let fingerprints: Option<BTreeSet<u64>> = (0..digits.len()).step_by(DIGITS).map(read).collect();
        let malformed =
            || Code::InvalidRequest.with_message("The plan is not one that a dry run has returned.");
        Ok(RestorePlan { fingerprints: fingerprints.ok_or_else(malformed)?, last_key })
    }

    /// Whether `key` is not beyond the end of the page.
    pub(super) fn covers(&self, key: &str) -> bool {
        self.last_key.as_deref().is_none_or(|last_key| key <= last_key)
    }

    /// Whether the page has room for keys after `key`.
    pub(super) fn continues_after(&self, key: &str) -> bool {
        self.last_key.as_deref().is_none_or(|last_key| key < last_key)
    }

    /// Whether the dry run has counted the change with this [`fingerprint`].
    pub(super) fn has_counted(&self, fingerprint: u64) -> bool {
        self.fingerprints.contains(&fingerprint)
    }
}

/// Identifies the return of a key from its `current` state to the snapshot with the number `epoch`.
pub(super) fn fingerprint(epoch: u64, changed: &ChangedKey, current: Option<SeenVersion>) -> u64 {
    let mut bytes = vec![changed.change as u8, u8::from(current.is_some())];
    bytes.extend_from_slice(&epoch.to_le_bytes());
    if let Some(SeenVersion { object, size, tagging }) = current {
        bytes.extend_from_slice(object.as_bytes());
        bytes.extend_from_slice(&size.to_le_bytes());
        bytes.extend_from_slice(&tagging.to_le_bytes());
    }
    bytes.extend_from_slice(changed.key.as_bytes());
    let digest = sha256(&bytes);
    digest.as_ref().iter().take(DIGITS / 2).fold(0, |number, byte| (number << 8) | u64::from(*byte))
}
