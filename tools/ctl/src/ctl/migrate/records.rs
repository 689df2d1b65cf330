//! Refuses a run that would undo what applications have done since a migration finished, or that would mix two
//! sources in one bucket. The deployment's record of each bucket's migration decides.
//!
//! What must hold:
//! - A refused run changes nothing, not even users or other buckets.
//! - A bucket has its record before the run copies an object into it.
//! - No check is skipped. A caller who may not read a record may not write copies either.

use super::{Migration, TaskArgs};
use crate::ctl::CtlError;
use crate::ctl::configuration::SourceBucket;
use crate::ctl::former_copies::has_migrated_objects;
use buckets_admin_api::{BucketMigration, MigrationRecord, MigrationRecordChange, SourceIdentity};
use buckets_client::AdminClientError;
use std::collections::BTreeMap;

const FINISHED: &str = "its migration was finished, and another run would bring back deleted objects and former settings; \
                        if that was only a rehearsal, add --reopen";
const NOT_RECORDED: &str = "it has copies from a migration without a record, which may have finished; \
                            if no application uses the bucket here yet, add --reopen";
const NEEDS_LEVEL: &str = "a new migration can begin only after `bucketsctl upgrade finish`";
const MISMATCH_NEEDS_LEVEL: &str =
    "a live migration takes --accept-etag-mismatch only after `bucketsctl upgrade finish`";

/// The records that a run by copying maintains.
#[derive(Default)]
pub(super) struct Records {
    /// The sources of the buckets that get their records once they exist.
    waiting: BTreeMap<String, SourceIdentity>,
    begun: Vec<String>,
}

/// What the checks know about a bucket.
struct Evidence<'b> {
    bucket: &'b str,
    source: SourceIdentity,
    known: BucketMigration,
    /// Whether the bucket has no record, but has objects that a migration has copied.
    has_former_copies: bool,
}

impl Evidence<'_> {
    /// Returns why the run may not touch the bucket. `continues_copying` is true if any bucket of the run has
    /// copies without a record.
    fn refusal(&self, args: &TaskArgs, continues_copying: bool) -> Option<String> {
        let record = self.known.record.as_ref();
        let is_running = continues_copying || record.is_some_and(|record| !record.is_finished);
        let why = match record {
            Some(MigrationRecord { is_live: true, is_finished: false, .. }) if !args.live => {
                "it is in a live migration, which --finish ends with the permission admin:ListTier"
            }
            Some(MigrationRecord { is_finished: true, .. }) if !args.reopen => FINISHED,
            // Otherwise the last command of the real switch could be repeated from the shell's history.
            Some(MigrationRecord { is_finished: true, .. }) if args.finish => {
                "its migration was finished; to reopen it, run the command with --reopen, but without --finish"
            }
            Some(MigrationRecord { source, .. })
                if *source != SourceIdentity::default()
                    && !source.is_same(&self.source)
                    && !args.replace_source =>
            {
                let [recorded, named] = [source, &self.source].map(describe);
                return Some(format!(
                    "its source is {recorded}, and {named} is not known to be the same store; \
                     to migrate from there all the same, and replace objects that have the same keys, add --replace-source"
                ));
            }
            None if self.has_former_copies && !args.reopen => NOT_RECORDED,
            _ if !self.known.keeps_records && !is_running => NEEDS_LEVEL,
            // The nodes could not store the flag. An old MinIO implies the same setting, but can often do without it.
            _ if !self.known.keeps_records && args.live && args.accept_etag_mismatch => MISMATCH_NEEDS_LEVEL,
            _ => return None,
        };
        Some(why.to_owned())
    }
}

fn describe(source: &SourceIdentity) -> String {
    let addresses = source.addresses.join(", ");
    match (&source.deployment, &source.bucket_created) {
        (Some(id), _) => format!("{addresses} (deployment {id})"),
        (None, Some(time)) => format!("{addresses} (bucket created at {time})"),
        (None, None) => addresses,
    }
}

impl Migration<'_> {
    /// Fails unless the run may migrate all of `buckets`. Unless the run is live, records that the migrations of
    /// the existing buckets have begun.
    pub(super) fn admit(&self, args: &TaskArgs, buckets: &[SourceBucket]) -> Result<Records, CtlError> {
        let all: Vec<Evidence<'_>> =
            buckets.iter().map(|bucket| self.evidence(args, &bucket.name)).collect::<Result<_, _>>()?;
        let continues_copying = all.iter().any(|evidence| evidence.has_former_copies);
        let mut refused = 0;
        for evidence in &all {
            if let Some(why) = evidence.refusal(args, continues_copying) {
                self.report(evidence.bucket, why);
                refused += 1;
            }
        }
        if refused > 0 {
            let others = if refused < all.len() {
                "; to migrate the other buckets, name them with --bucket"
            } else {
                ""
            };
            return Err(CtlError::Other(format!("nothing was copied{others}")));
        }
        let mut records = Records::default();
        for Evidence { bucket, source, known, .. } in all {
            if self.is_dry_run || args.live || !known.keeps_records {
                continue;
            }
            if !known.bucket_exists {
                records.waiting.insert(bucket.to_owned(), source);
                continue;
            }
            let source = match &known.record {
                Some(record) if record.source.is_same(&source) => source.completed_by(&record.source),
                _ => source,
            };
            let begin =
                MigrationRecordChange::Begin { bucket: bucket.to_owned(), source, present: known.record };
            self.change_record(&begin)?;
            records.begun.push(bucket.to_owned());
        }
        Ok(records)
    }

    fn evidence<'b>(&self, args: &TaskArgs, bucket: &'b str) -> Result<Evidence<'b>, CtlError> {
        let known = self.retry(|| self.destination.migration_of(bucket))?;
        // A live migration needs no such search, because it begins only in an empty bucket.
        let has_former_copies = known.bucket_exists
            && known.record.is_none()
            && !args.live
            && self.retry(|| has_migrated_objects(self.destination, bucket))?;
        Ok(Evidence { bucket, source: self.identity_of(bucket)?, known, has_former_copies })
    }

    /// Records the migration of a bucket that the run has just created. Returns `false` if that fails.
    pub(super) fn record_new_bucket(&self, records: &mut Records, bucket: &str) -> bool {
        let Some(source) = records.waiting.remove(bucket) else { return true };
        let begin = MigrationRecordChange::Begin { bucket: bucket.to_owned(), source, present: None };
        let recorded = self.change_record(&begin).inspect_err(|error| self.report(bucket, error)).is_ok();
        records.begun.extend(recorded.then(|| bucket.to_owned()));
        recorded
    }

    /// Records the end of the migrations, if this run with `--finish` has ended them.
    pub(super) fn record_end(&self, args: &TaskArgs, records: Records) -> Result<(), CtlError> {
        let has_ended = !self.is_stopped() && (self.summary().problems == 0 || args.ignore_problems);
        if has_ended && !records.begun.is_empty() {
            self.change_record(&MigrationRecordChange::Finish { buckets: records.begun })?;
        }
        Ok(())
    }

    /// Returns the record of a bucket, or `None` if there is none or the caller may not migrate into the bucket.
    pub(super) fn stored_record(&self, bucket: &str) -> Result<Option<MigrationRecord>, AdminClientError> {
        match self.retry(|| self.destination.migration_of(bucket)) {
            Err(AdminClientError::Refused { status: 403, .. }) => Ok(None),
            known => Ok(known?.record),
        }
    }

    fn change_record(&self, change: &MigrationRecordChange) -> Result<(), AdminClientError> {
        self.retry_change(|| self.destination.change_migration_record(change))
    }
}
