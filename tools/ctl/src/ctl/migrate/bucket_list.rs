//! Finds the buckets that differ as a whole: those that one side lacks, and those that still need their source.

use super::{Migration, TaskArgs};
use crate::ctl::CtlError;
use crate::ctl::configuration::{SourceBucket, bucket_names};
use buckets_admin_api::MigrationRecord;

const NOT_MIGRATED: &str = "the source has this bucket, but its migration has not begun or not ended; migrate it, or name the \
                            buckets that you want with --bucket";
const STILL_LIVE: &str =
    "it is in a live migration, and still needs the source; --live --finish compares it, and ends that";
const GONE_THERE: &str = "the source no longer has this bucket, which was copied from there; if it was removed there, remove it here, too";

impl Migration<'_> {
    /// Reports the buckets of the source that have neither a finished migration nor one in `live`.
    pub(super) fn find_left_buckets(&self, args: &TaskArgs, live: &[String]) {
        let Ok(source) = self.source.server() else { return };
        let find = || {
            for name in bucket_names(source)?.iter().filter(|name| !live.contains(name)) {
                if !self.stored_record(name)?.is_some_and(|record| record.is_finished) {
                    self.report(name, NOT_MIGRATED);
                }
            }
            Ok::<(), CtlError>(())
        };
        if args.bucket.is_empty()
            && let Err(error) = find()
        {
            self.report("the buckets of the source", error);
        }
    }

    /// Reports the buckets that are in a live migration, and removes them from `buckets`. Their listings show the
    /// source's objects, whether or not these are copied.
    pub(super) fn leave_out_live(&self, buckets: &mut Vec<SourceBucket>) -> Result<(), CtlError> {
        for bucket in std::mem::take(buckets) {
            match self.stored_record(&bucket.name)? {
                Some(MigrationRecord { is_live: true, is_finished: false, .. }) => {
                    self.report(&bucket.name, STILL_LIVE)
                }
                _ => buckets.push(bucket),
            }
        }
        Ok(())
    }

    /// Reports the buckets that are being copied from this source, but are not among its buckets `present`.
    pub(super) fn find_removed_buckets(&self, args: &TaskArgs, present: &[&str]) {
        let find = || {
            let names = bucket_names(self.destination)?;
            for name in
                names.iter().filter(|name| !present.contains(&name.as_str()) && !self.problems.has(name))
            {
                if let Some(MigrationRecord { source, is_live: false, is_finished: false, .. }) =
                    self.stored_record(name)?
                    && source.is_same(&self.identity_of(name)?)
                {
                    self.report(name, GONE_THERE);
                }
            }
            Ok::<(), CtlError>(())
        };
        if args.bucket.is_empty()
            && !self.source.is_plain()
            && let Err(error) = find()
        {
            self.report("the buckets here", error);
        }
    }
}
