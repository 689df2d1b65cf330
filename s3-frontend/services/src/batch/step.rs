//! One step of a batch job, which processes the job's next objects and writes their results to the report.

use super::job::{Job, is_temporary};
use super::objects::{Found, Item};
use super::progress::{PLANNED_MAX, Progress, describe};
use super::rewind::{Rewinder, change_name, planned_change};
use buckets_admin_api::{
    BatchAction, BatchOutcome, BatchResult, Objects, PlannedChange, PlannedKey, RewindChanges,
};
use buckets_s3_core::protocol::json::to_json;
use buckets_s3_core::protocol::s3::error::{Code, S3Result};
use futures::future::ready;
use futures::{StreamExt, stream};
use serde::Serialize;
use std::time::Duration;

/// The maximum number of attempts to write a step's report, `REPORT_PAUSE` apart. Writing is retried because
/// the report's lines exist only in memory.
const REPORTS_MAX: u32 = 20;
const REPORT_PAUSE: Duration = Duration::from_secs(5);

/// One line of a report.
#[derive(Serialize)]
struct ReportLine<'a> {
    #[serde(flatten)]
    outcome: &'a BatchOutcome,
    /// For a rewind, what happens to the object.
    #[serde(skip_serializing_if = "Option::is_none")]
    change: Option<&'static str>,
}

impl Job<'_> {
    /// Processes the next objects for about [`batch_step`](buckets_s3_core::server::Limits::batch_step), or
    /// until the job has to stop.
    pub(super) async fn step(&self) -> S3Result<Progress> {
        let env = &self.shared.env;
        let started = env.now();
        if self.is_migration() {
            return Box::pin(self.migrate()).await;
        }
        self.check_buckets().await?;
        let rewinder = match self.record.rewind {
            Some(rewind) => Some(Rewinder::new(self, rewind.settings).await?),
            None => None,
        };
        let Found { items, end, is_last } = self.find(&self.record.position).await?;
        let found = env.now();
        let step_time = self.shared.options.limits.batch_step;
        // The time limit does not apply to the first object, so that every step makes progress.
        let may_begin = |at: usize| (self.goes_on)() && (at == 0 || env.now().since(found) < step_time);
        let turns = stream::iter(items.iter().enumerate())
            .take_while(|(at, _)| ready(may_begin(*at)))
            .map(|(_, item)| self.turn(item, rewinder.as_ref()));
        let turns: Vec<_> = turns.buffered(usize::from(self.task().parallel).max(1)).collect().await;
        let (outcomes, changes): (Vec<BatchOutcome>, Vec<RewindChanges>) = if self.has_ended() {
            turns.into_iter().flatten().unzip()
        } else {
            // Results after the first interrupted object are discarded, so those objects are processed again.
            turns.into_iter().map_while(|outcome| outcome).unzip()
        };
        let is_complete = outcomes.len() == items.len();
        let position = match outcomes.len().checked_sub(1) {
            _ if is_complete => end,
            Some(last) => items[last].next.clone(),
            None => self.record.position.clone(),
        };
        let worked = env.now().since(started);
        let is_held_up = !is_complete && outcomes.is_empty() && (self.goes_on)();
        let waits_for = is_held_up.then(|| match self.task().action {
            BatchAction::Replicate {} => "the replication target does not answer".to_owned(),
            _ => "the next object cannot be used at present".to_owned(),
        });
        let mut progress = Progress {
            position,
            is_last: is_last && is_complete,
            planned: self.planned(&outcomes, &changes),
            outcomes,
            changes: changes.iter().fold(RewindChanges::default(), |mut sum, of_key| {
                sum += *of_key;
                sum
            }),
            worked,
            failure: None,
            waits_for,
        };
        let mut reported = self.report(&progress, &changes).await;
        for _ in 1..REPORTS_MAX {
            if !(self.goes_on)() || !reported.as_ref().is_err_and(is_temporary) {
                break;
            }
            env.sleep(REPORT_PAUSE).await;
            reported = self.report(&progress, &changes).await;
        }
        match reported {
            // The job has to stop before the report is written, so the step is not recorded and will be
            // repeated, as after a crash.
            Err(error) if is_temporary(&error) && !(self.goes_on)() => return Err(error),
            // The step's progress is recorded even if the report could not be written. The job then fails
            // with that error.
            reported => progress.failure = reported.err().map(|error| describe(&error)),
        }
        Ok(progress)
    }

    /// Applies the job's action to one object. `rewinder` is set if the job is a rewind. Returns `None` if the
    /// action was interrupted, so that the object is processed again later.
    async fn turn(
        &self,
        item: &Item,
        rewinder: Option<&Rewinder<'_>>,
    ) -> Option<(BatchOutcome, RewindChanges)> {
        let mut changes = RewindChanges::default();
        let performed = match (self.check_item(item), rewinder) {
            (Err(error), _) => Err(error),
            (Ok(()), Some(rewinder)) => Box::pin(rewinder.rewind(item, &mut changes)).await,
            (Ok(()), None) => self.perform(&item.key).await,
        };
        Some((self.outcome(item, performed).await?, changes))
    }

    /// Returns the first keys that the dry run of a restore names. Returns no keys for other jobs.
    fn planned(&self, outcomes: &[BatchOutcome], changes: &[RewindChanges]) -> Vec<PlannedKey> {
        if !self.task().dry_run || !matches!(self.task().action, BatchAction::Restore { .. }) {
            return Vec::new();
        }
        let planned = outcomes.iter().zip(changes).filter_map(|(outcome, changes)| {
            let change = match self.record.rewind {
                Some(rewind) => planned_change(changes, rewind.settings),
                None => (outcome.result == BatchResult::Done).then_some(PlannedChange::Restore),
            };
            Some(PlannedKey { change: change?, key: outcome.key.clone() })
        });
        planned.take(PLANNED_MAX).collect()
    }

    /// Fails if one of the job's buckets was deleted, even if a new bucket has taken its name.
    async fn check_buckets(&self) -> S3Result<()> {
        for (name, id) in &self.record.buckets {
            if self.shared.store.bucket(name).await?.id.to_string() != *id {
                let why = format!("The bucket {name} was removed, and a new one has its name.");
                return Err(Code::NoSuchBucket.with_message(why));
            }
        }
        Ok(())
    }

    /// If the job has a report location, writes the result for each object of this step, and a summary after
    /// the last step. `changes` has one entry for each outcome in `progress`.
    async fn report(&self, progress: &Progress, changes: &[RewindChanges]) -> S3Result<()> {
        let Some(Objects { bucket, prefix }) = &self.task().report else { return Ok(()) };
        let unix_ms = self.shared.env.unix_millis();
        let write = async |name: &str, content_type: &str, text: &[u8]| {
            let key = format!("{prefix}{}/{name}", self.record.shown.id);
            let headers = [("content-type", content_type)];
            self.repeat(async |sender| sender.put(bucket, &key, &headers, text).await).await
        };
        if !progress.outcomes.is_empty() {
            let mut lines = Vec::new();
            for (outcome, changes) in progress.outcomes.iter().zip(changes) {
                let change = self.record.rewind.and_then(|rewind| change_name(changes, rewind.settings));
                lines.extend(to_json(&ReportLine { outcome, change }));
                lines.push(b'\n');
            }
            // The timestamp in the name gives a repeated step its own file. A repeated step may not find the
            // objects that the first attempt deleted or moved, so its results must not overwrite the first
            // attempt's file.
            let name = format!("results-{:06}-{unix_ms}.jsonl", self.record.steps + 1);
            write(&name, "application/x-ndjson", &lines).await?;
        }
        if progress.is_last {
            let mut record = self.record.clone();
            progress.add_to(&mut record, unix_ms);
            let summary = serde_json::to_vec_pretty(&record.into_job()).unwrap_or_default();
            write("summary.json", "application/json", &summary).await?;
        }
        Ok(())
    }
}
