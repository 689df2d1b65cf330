//! The steps of a live migration's job. The job copies all keys from the former server, and then waits until
//! the engine has fetched their bodies.
//!
//! What must hold:
//! - The bucket stops querying the former server for keys only after the listing of all versions and, in a
//!   versioned bucket, the listing of current objects are complete and no key has failed.
//! - A key whose error may be temporary counts as failed only if the former server and all partitions are
//!   reachable. Otherwise the job waits indefinitely.

use super::RETRY_PAUSE;
use super::job::{Job, is_temporary};
use super::objects::{Found, Item};
use super::progress::Progress;
use super::record::{ERROR_CHARS_MAX, JobRecord, Migrated, Phase, Position, new_job};
use buckets_admin_api::{
    BatchAction, BatchOutcome, BatchResult, BatchTask, MIGRATION_LACKS_SPACE, Objects, RemoteLocation,
    RewindChanges,
};
use buckets_engine::api::{BucketInfo, MigrationSource, ObjectError, RemoteUsage, ReservedSpace, Versioning};
use buckets_engine::object::store::Store;
use buckets_engine::object::{MigrationPage, MigrationPass};
use buckets_s3_core::protocol::s3::error::{Code, S3Error, S3Result};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The number of keys that are listed and copied as one page.
const PAGE_KEYS: usize = 500;
/// The approximate disk space for the metadata rows of one page of keys, without bodies.
const PAGE_BYTES: u64 = 2 << 20;
/// The maximum size of an object part that S3 allows.
const PART_BYTES_MAX: u64 = 5 << 30;
/// The page size of the listing that counts the keys to migrate.
const COUNTED_KEYS: usize = 1000;
/// No more keys are copied while at least this many bodies are waiting to be fetched.
const WAITING_BODIES_MAX: u64 = 10_000;
/// The pauses before each retry of the keys that have failed.
const KEY_PAUSES: [Duration; 3] =
    [Duration::from_millis(250), Duration::from_secs(1), Duration::from_secs(3)];
/// The maximum number of times that one step polls for fetched bodies, with a pause of `LOOK_PAUSE` between
/// polls.
const LOOKS_MAX: u32 = 10;
const LOOK_PAUSE: Duration = Duration::from_secs(1);

/// Returns the id of a migration's job. Each migration has exactly one job, and a later migration of the same
/// bucket gets a different id.
pub(crate) fn job_id(origin: MigrationSource) -> String {
    format!("{:08x}", origin.remote.0 as u32)
}

/// Whether a bucket is being migrated from MinIO's files in the folders of the node.
pub(crate) fn is_on_volume(store: &Store, bucket: &BucketInfo) -> bool {
    let location = store.source_address(bucket).and_then(|address| RemoteLocation::from_address(&address));
    location.is_some_and(|location| location.is_on_volume())
}

/// Builds the initial record of a migration's job.
pub(crate) fn new_record(id: String, bucket: &BucketInfo, started_by: String, now_unix_ms: u64) -> JobRecord {
    let objects = Objects { bucket: bucket.name.clone(), prefix: String::new() };
    let task = BatchTask {
        action: BatchAction::Migrate {},
        objects,
        keys: None,
        report: None,
        dry_run: false,
        parallel: 1,
    };
    // The job sends no requests on behalf of a user, so it has no session credentials.
    JobRecord {
        shown: new_job(id, task, started_by, now_unix_ms),
        access_key: String::new(),
        token: String::new(),
        client: None,
        is_encrypted: false,
        tls_version: None,
        steps: 0,
        position: Position::default(),
        keys: None,
        rewind: None,
        planned: Vec::new(),
        buckets: BTreeMap::from([(bucket.name.clone(), bucket.id.to_string())]),
    }
}

impl Job<'_> {
    pub(super) fn is_migration(&self) -> bool {
        self.task().action == BatchAction::Migrate {}
    }

    /// Returns the bucket that is being migrated. Fails if this job's migration has already been finished.
    async fn migrated_bucket(&self) -> Result<Arc<BucketInfo>, ObjectError> {
        let bucket = self.shared.store.bucket(&self.task().objects.bucket).await?;
        if bucket.settings.migration_source().is_some_and(|origin| job_id(origin) == self.record.shown.id) {
            Ok(bucket)
        } else {
            Err(ObjectError::Conflict("this migration was finished".into()))
        }
    }

    /// Lists the next page of keys on the former server, so that they can be counted.
    pub(super) async fn find_at_former_server(&self, position: &Position) -> S3Result<Found> {
        if position.migration.is_some_and(|migrated| migrated.phase != Phase::Everything) {
            return Ok(Found { items: Vec::new(), end: position.clone(), is_last: true });
        }
        let bucket = self.migrated_bucket().await?;
        let after = position.after.clone();
        let page = self
            .shared
            .store
            .keys_to_migrate(&bucket, MigrationPass::Everything, after, COUNTED_KEYS)
            .await?;
        let end = Position { after: last_key(&page)?, ..Position::default() };
        let items = page.keys().map(|key| Item {
            key: key.to_owned(),
            fault: None,
            next: Position::default(),
            versions: Vec::new(),
        });
        Ok(Found { items: items.collect(), end, is_last: !page.has_more })
    }

    /// Runs one step of a migration's job.
    pub(super) async fn migrate(&self) -> S3Result<Progress> {
        let env = &self.shared.env;
        let position = &self.record.position;
        let started = env.now();
        let worked = Duration::ZERO;
        let unchanged = || Progress {
            position: position.clone(),
            is_last: false,
            outcomes: Vec::new(),
            changes: RewindChanges::default(),
            planned: Vec::new(),
            worked,
            failure: None,
            waits_for: None,
        };
        let mut progress = unchanged();
        match self.advance(&mut progress).await {
            // The job sleeps for `RETRY_PAUSE` after a step that made no progress. That sleep counts as
            // working time, because the engine fetches bodies meanwhile.
            Ok(()) if progress.position == *position && !progress.is_last => {
                progress.worked = env.now().since(started) + RETRY_PAUSE
            }
            Ok(()) => progress.worked = env.now().since(started),
            Err(error) => {
                let why = reason(&error);
                let error = S3Error::from(error);
                if !is_temporary(&error) {
                    return Err(Code::InvalidRequest.with_message(why));
                }
                progress = Progress { waits_for: Some(why), ..unchanged() };
            }
        }
        Ok(progress)
    }

    async fn advance(&self, progress: &mut Progress) -> Result<(), ObjectError> {
        let store = &self.shared.store;
        let bucket = self.migrated_bucket().await?;
        let mut migrated = progress.position.migration.unwrap_or_default();
        let failed = self.record.shown.failed;
        match migrated.phase {
            Phase::Again => migrated = Migrated::default(),
            Phase::Everything | Phase::Current if migrated.bodies >= WAITING_BODIES_MAX => {
                migrated.bodies = self.wait_for_bodies(&bucket, migrated.bodies, progress).await?;
            }
            Phase::Everything | Phase::Current => {
                let _space = self.reserve_page(&bucket).await?;
                self.take_over_page(&bucket, &mut migrated, progress).await?;
                migrated.bodies = store.left_to_migrate(&bucket).await?.bodies;
            }
            Phase::Bodies => {
                if failed == 0
                    && bucket.settings.migration_source().is_some_and(|origin| !origin.has_all_keys)
                {
                    store.note_all_keys(&bucket).await?;
                }
                migrated.bodies = self.wait_for_bodies(&bucket, migrated.bodies, progress).await?;
                progress.is_last = migrated.bodies == 0 && failed == 0;
                if migrated.bodies == 0 && failed > 0 {
                    migrated.phase = Phase::Again;
                    progress.failure =
                        Some(format!("{failed} keys could not be taken over from the former server."));
                }
            }
        }
        progress.position.migration = Some(migrated);
        Ok(())
    }

    /// Reserves space for the rows of a page of keys. Fails if clients need the space that is left.
    async fn reserve_page(&self, bucket: &BucketInfo) -> Result<ReservedSpace, ObjectError> {
        let store = &self.shared.store;
        let (space, why) = match store.source_volume() {
            Some(volume) if is_on_volume(store, bucket) => {
                (volume.reserve(PAGE_BYTES), "clients need the space that is left; see `bucketsctl info`")
            }
            _ => (store.reserve_for_migration(PAGE_BYTES).await?, MIGRATION_LACKS_SPACE),
        };
        space.ok_or_else(|| ObjectError::Unavailable(why.into()))
    }

    /// Copies the next page of keys from the former server's listing.
    async fn take_over_page(
        &self,
        bucket: &BucketInfo,
        migrated: &mut Migrated,
        progress: &mut Progress,
    ) -> Result<(), ObjectError> {
        let is_first = migrated.phase == Phase::Everything;
        let pass = if is_first { MigrationPass::Everything } else { MigrationPass::Current };
        let page = self
            .shared
            .store
            .keys_to_migrate(bucket, pass, progress.position.after.take(), PAGE_KEYS)
            .await?;
        progress.position.after = last_key(&page)?;
        if !page.has_more {
            // Without versioning, the listing of current objects equals the listing of all versions, so the
            // second pass is skipped.
            let has_second = is_first && bucket.settings.versioning != Versioning::Off;
            migrated.phase = if has_second { Phase::Current } else { Phase::Bodies };
        }
        let keys = page.keys().count();
        progress.outcomes = self.take_over(bucket, page).await?;
        if is_first {
            migrated.keys += (keys - progress.outcomes.len()) as u64;
        } else {
            // Nearly all keys of this second listing were already counted in the first listing. To avoid
            // counting a failure twice, the outcomes of keys that are already in the job's `problems` are
            // dropped.
            progress
                .outcomes
                .retain(|outcome| self.record.shown.problems.iter().all(|known| known.key != outcome.key));
        }
        Ok(())
    }

    /// Copies a page of keys from the former server, with retries. Returns the outcomes of the keys that
    /// failed.
    async fn take_over(
        &self,
        bucket: &BucketInfo,
        mut page: MigrationPage,
    ) -> Result<Vec<BatchOutcome>, ObjectError> {
        let store = &self.shared.store;
        let mut pauses = KEY_PAUSES.into_iter();
        loop {
            let results = store.take_over_all(bucket.id, &page).await;
            page.keep_failed(&results);
            let errors: Vec<ObjectError> = results.into_iter().filter_map(Result::err).collect();
            // On a MinIO volume, a transient read error cannot be distinguished from damage, so every failed
            // key gets a second attempt.
            let repeats_all = pauses.len() == KEY_PAUSES.len() && is_on_volume(store, bucket);
            let may_pass =
                errors.iter().any(|error| repeats_all || !matches!(error, ObjectError::Unsupported(_)));
            if may_pass {
                // Probes the former server and the partitions. If either is unavailable, the step fails here
                // instead of counting the keys as failed.
                store.keys_to_migrate(bucket, MigrationPass::Current, None, 1).await?;
                store.left_to_migrate(bucket).await?;
            }
            match pauses.next() {
                Some(pause) if may_pass => self.shared.env.sleep(pause).await,
                _ if errors.iter().any(|error| matches!(error, ObjectError::SlowDown)) => {
                    return Err(ObjectError::SlowDown);
                }
                _ => {
                    let failed = |(key, error): (&str, &ObjectError)| BatchOutcome {
                        key: key.to_owned(),
                        result: BatchResult::Failed,
                        missing: false,
                        why: Some(reason(error)),
                    };
                    return Ok(page.keys().zip(&errors).map(failed).collect());
                }
            }
        }
    }

    /// Waits a limited time for the number of remaining bodies to differ from `before`, and returns that
    /// number.
    async fn wait_for_bodies(
        &self,
        bucket: &BucketInfo,
        before: u64,
        progress: &mut Progress,
    ) -> Result<u64, ObjectError> {
        let store = &self.shared.store;
        for _ in 0..LOOKS_MAX {
            if before > 0 {
                self.shared.env.sleep(LOOK_PAUSE).await;
            }
            let bodies = store.left_to_migrate(bucket).await?.bodies;
            if bodies == 0 || bodies != before || !(self.goes_on)() {
                return Ok(bodies);
            }
        }
        // Probes the former server, so that the job reports the error if that server is unreachable.
        store.keys_to_migrate(bucket, MigrationPass::Current, None, 1).await?;
        // The engine copies one part at a time, and the job does not know the size of the next part. So the
        // space check assumes the largest possible part.
        let RemoteUsage { bytes, .. } = store.left_to_migrate(bucket).await?;
        if !is_on_volume(store, bucket) && store.room_for_migrations().await? < bytes.min(PART_BYTES_MAX) {
            progress.waits_for = Some(MIGRATION_LACKS_SPACE.to_owned());
            return Ok(before);
        }
        progress.waits_for = Some(format!(
            "{before} bodies are left, and none has arrived recently; if this continues, see `bucketsctl worker list`"
        ));
        Ok(before)
    }
}

/// Returns the key after which the listing continues, or `None` at the end of the listing.
fn last_key(page: &MigrationPage) -> Result<Option<String>, ObjectError> {
    match page.keys().last() {
        _ if !page.has_more => Ok(None),
        Some(last) => Ok(Some(last.to_owned())),
        None => Err(ObjectError::Unavailable(
            "the former server has sent a page of a listing without keys".into(),
        )),
    }
}

fn reason(error: &ObjectError) -> String {
    let text = match error {
        ObjectError::Unavailable(why) | ObjectError::Conflict(why) | ObjectError::Unsupported(why) => {
            why.clone()
        }
        error => error.to_string(),
    };
    text.chars().take(ERROR_CHARS_MAX).collect()
}
