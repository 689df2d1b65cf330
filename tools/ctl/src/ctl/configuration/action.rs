//! The requests with which a configuration is applied.

use buckets_admin_api::{Compression, ETags, IdentityRequest, Quota, SnapshotSchedule};
use buckets_s3_services::setting_list::{Api, SETTINGS};
use serde_json::Value;

#[derive(Clone)]
pub(super) enum Action {
    CreateBucket {
        name: String,
        location: String,
        object_lock: bool,
    },
    SetBucket {
        name: String,
        setting: String,
        value: Value,
    },
    RemoveSetting {
        name: String,
        setting: String,
    },
    /// Replaces an encryption rule that has a default encryption with a rule that only blocks encryption
    /// types.
    RemoveDefaultEncryption {
        name: String,
        value: Value,
    },
    SetQuota {
        bucket: String,
        quota: Quota,
    },
    SetCompression {
        bucket: String,
        compression: Compression,
    },
    SetETags {
        bucket: String,
        etags: ETags,
    },
    SetDeduplication {
        bucket: String,
        is_on: bool,
    },
    ScheduleSnapshots {
        bucket: String,
        schedule: SnapshotSchedule,
    },
    /// Turns default encryption on or off for the whole deployment.
    EncryptByDefault(bool),
    Identity(IdentityRequest),
    /// Sets the interim public access block that an account has while its buckets are being changed.
    BlockMeanwhile(IdentityRequest),
    /// Creates or updates an identity or an account. For a new user or account, the response contains its
    /// secret key.
    Define(IdentityRequest),
}

/// Returns the name of the root element of a setting's XML document.
pub(super) fn root_of(setting: &str) -> &'static str {
    match SETTINGS.iter().find(|known| known.name == setting).map(|known| known.api) {
        Some(Api::S3(root)) => root,
        _ => unreachable!("a file or a source has only the settings of the list, and not {setting}"),
    }
}
