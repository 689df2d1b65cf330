//! The result of one step of a batch job, and how it is applied to the job's record.

use super::record::{ERROR_CHARS_MAX, JobRecord, Migrated, PROBLEMS_BYTES_MAX, Phase, Position};
use buckets_admin_api::{BatchOutcome, BatchResult, BatchState, PlannedKey, RewindChanges};
use buckets_s3_core::protocol::json::to_json;
use buckets_s3_core::protocol::s3::error::S3Error;
use std::time::Duration;

/// The maximum number of recent problems that the job's status shows. If the job writes a report, the report
/// lists all problems.
const PROBLEMS_MAX: usize = 10;
/// The maximum number of keys that the status of a dry run names, and the maximum size of their JSON in bytes.
pub(super) const PLANNED_MAX: usize = 100;
const PLANNED_BYTES_MAX: usize = PROBLEMS_BYTES_MAX / 2;

/// The result of one step of a batch job.
pub(super) struct Progress {
    /// Where the next step begins.
    pub(super) position: Position,
    /// Whether this was the last step, so that no objects are left.
    pub(super) is_last: bool,
    /// The result for each object that was processed.
    pub(super) outcomes: Vec<BatchOutcome>,
    /// What the step has changed, if the job is a rewind.
    pub(super) changes: RewindChanges,
    /// The first keys that the step would change or keep, if the job is the dry run of a restore.
    pub(super) planned: Vec<PlannedKey>,
    pub(super) worked: Duration,
    /// The reason why the job fails after this step, if it does.
    pub(super) failure: Option<String>,
    /// The reason why the step made no progress, if the job is still running but has to wait.
    pub(super) waits_for: Option<String>,
}

impl Progress {
    pub(super) fn add_to(&self, record: &mut JobRecord, now_unix_ms: u64) {
        let JobRecord { shown, steps, position, keys, rewind, planned, .. } = record;
        *steps += 1;
        if let Some(rewind) = rewind {
            rewind.changes += self.changes;
        }
        if position.migration.is_some_and(|before| before.phase == Phase::Again) {
            (shown.done, shown.failed, shown.worked_ms, shown.problems) = (0, 0, 0, Vec::new());
        }
        *position = self.position.clone();
        let count = |result| self.outcomes.iter().filter(|outcome| outcome.result == result).count() as u64;
        shown.done += count(BatchResult::Done);
        shown.skipped += count(BatchResult::Skipped);
        shown.failed += count(BatchResult::Failed);
        shown.missing += self.outcomes.iter().filter(|outcome| outcome.missing).count() as u64;
        shown.worked_ms += u64::try_from(self.worked.as_millis()).unwrap_or(u64::MAX);
        let problems = self.outcomes.iter().filter(|outcome| outcome.result != BatchResult::Done);
        shown.problems.extend(problems.cloned());
        shown.problems.drain(..shown.problems.len().saturating_sub(PROBLEMS_MAX));
        planned.extend(self.planned.iter().take(PLANNED_MAX.saturating_sub(planned.len())).cloned());
        while to_json(planned).len() > PLANNED_BYTES_MAX {
            planned.pop();
        }
        let planned_bytes = if planned.is_empty() { 0 } else { to_json(planned).len() };
        while to_json(&shown.problems).len() + planned_bytes > PROBLEMS_BYTES_MAX {
            shown.problems.remove(0);
        }
        if let Some(keys) = keys {
            // Extrapolates the total number of keys from the fraction of the key list that has been read.
            let share = (position.offset as f64 + 1.0) / (keys.bytes as f64 + 1.0);
            shown.expected = Some((shown.tried() as f64 / share) as u64);
        }
        if let Some(Migrated { phase, keys, bodies }) = position.migration {
            // An object counts as done only once its body has been fetched.
            shown.done = shown.done.max(keys.saturating_sub(bodies));
            if phase != Phase::Everything {
                shown.expected = Some(keys + shown.failed);
            }
        }
        if shown.state == BatchState::Running {
            shown.why = self.waits_for.clone();
        }
        if shown.state == BatchState::Cancelled {
            return;
        }
        if self.failure.is_some() {
            record.end(BatchState::Failed, self.failure.clone(), now_unix_ms);
        } else if self.is_last {
            shown.expected = Some(shown.tried());
            record.end(BatchState::Done, None, now_unix_ms);
        }
    }
}

/// Formats an error as its code and message, truncated to `ERROR_CHARS_MAX` characters.
pub(super) fn describe(error: &S3Error) -> String {
    format!("{}: {}", error.code.name(), error.message).chars().take(ERROR_CHARS_MAX).collect()
}
