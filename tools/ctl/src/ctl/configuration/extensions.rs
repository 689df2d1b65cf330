//! Bucket settings that are not part of the S3 API, and their fields in a [`Bucket`].

use super::Bucket;
use buckets_s3_services::setting_list::{Api, Extension, SETTINGS, Setting};

/// Returns all non-S3 bucket settings, in the order in which they are set.
pub(super) fn all() -> impl Iterator<Item = (&'static Setting, Extension)> {
    SETTINGS.iter().filter_map(|setting| match setting.api {
        Api::Admin(extension) => Some((setting, extension)),
        Api::S3(_) | Api::PartOf(_) | Api::LeftOut(_) => None,
    })
}

impl Bucket {
    /// Returns whether this bucket specifies the setting at all, even if only to turn it off.
    pub(super) fn names(&self, extension: Extension) -> bool {
        match extension {
            Extension::Quota => self.quota.is_some(),
            Extension::Compression => self.compression.is_some(),
            Extension::ETags => self.etags.is_some(),
            Extension::Deduplication => self.deduplication.is_some(),
            Extension::SnapshotSchedule => self.snapshot_schedule.is_some(),
            Extension::Limits => self.limits.is_some(),
        }
    }

    /// Clears a setting from this declaration, so that applying the declaration leaves the setting unchanged.
    pub(super) fn leave_unnamed(&mut self, extension: Extension) {
        match extension {
            Extension::Quota => self.quota = None,
            Extension::Compression => self.compression = None,
            Extension::ETags => self.etags = None,
            Extension::Deduplication => self.deduplication = None,
            Extension::SnapshotSchedule => self.snapshot_schedule = None,
            Extension::Limits => self.limits = None,
        }
    }
}
