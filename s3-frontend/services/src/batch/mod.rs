//! Batch jobs, which run one action on many objects.
//!
//! The core that leads the root group runs the jobs, and records the position of each job about once a
//! second. After a crash, the next leader resumes from that position and repeats the last few objects.
//!
//! What must hold:
//! - Each change is conditional on the object still being in the state that the job has just read. So a
//!   repeated or delayed request, for example from a leader that was paused, changes nothing that the job has
//!   not seen. An object that changes while it is being moved therefore stays at the source, but may leave a
//!   copy at the destination.
//! - At any time, a job may do exactly what the user who started it may do at that time
//!   ([`job::Job::request`]). The job of a live migration is an exception: it changes nothing that clients
//!   can see, and sends no requests on behalf of a user.

pub(crate) mod job;
pub(crate) mod migration;
mod object_action;
mod objects;
mod progress;
pub(crate) mod record;
pub(crate) mod rewind;
mod step;
pub(crate) mod volume;

use buckets_admin_api::BatchState;
use buckets_engine::api::{JobRecords, ObjectError};
use buckets_engine::core::Next;
use buckets_s3_core::server::Shared;
use job::{Job, is_temporary};
use progress::{Progress, describe};
use record::{JobRecord, update};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// How often the worker checks for jobs to run.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// No further job is started while this many jobs are running. Jobs that make no progress, for example
/// because a replication target is unreachable, do not count.
const RUNNING_MAX: usize = 4;
/// The pause after a temporary failure, such as a listing that fails while a partition has no leader.
const RETRY_PAUSE: Duration = Duration::from_secs(5);
/// The maximum number of consecutive retries of a step after temporary failures. After that, the job fails
/// and needs an administrator's attention, which frees its slot for other jobs.
const FAILURES_MAX: u32 = 20;

/// Works on jobs while this core leads the root group.
pub(super) fn run_jobs(shared: &Rc<Shared>) {
    let active: Rc<Active> = Rc::default();
    let mut records: Arc<JobRecords> = Arc::default();
    let mut running: Vec<String> = Vec::new();
    shared.start_worker("batch jobs", Next::After(CHECK_INTERVAL), async move |shared| {
        if shared.draining.get() {
            return Next::End;
        }
        if !shared.store.leads_root() {
            return Next::After(CHECK_INTERVAL);
        }
        let newest = shared.store.jobs();
        if !Arc::ptr_eq(&records, &newest) {
            (running, records) = (oldest_running(&newest), newest);
        }
        for id in &running {
            if active.has_place() && !active.progress.borrow().contains_key(id) {
                let shared = shared.clone();
                let active = active.clone();
                let id = id.clone();
                active.note(&id, true);
                shared.store.clone().spawn_part_of_step(async move {
                    run(&shared, &id, &active).await;
                    active.progress.borrow_mut().remove(&id);
                });
            }
        }
        Next::After(CHECK_INTERVAL)
    });
}

/// The jobs that this core works on.
#[derive(Default)]
struct Active {
    /// Whether the last step of each job made progress, keyed by job id.
    progress: RefCell<BTreeMap<String, bool>>,
}

impl Active {
    fn has_place(&self) -> bool {
        self.progress.borrow().values().filter(|makes_progress| **makes_progress).count() < RUNNING_MAX
    }

    fn note(&self, id: &str, makes_progress: bool) {
        self.progress.borrow_mut().insert(id.to_owned(), makes_progress);
    }
}

fn oldest_running(records: &JobRecords) -> Vec<String> {
    let jobs = records.values().filter_map(|record| Some(JobRecord::decode(record)?.shown));
    let mut running: Vec<_> = jobs.filter(|job| job.state == BatchState::Running).collect();
    running.sort_by_key(|job| job.started_unix_ms);
    running.into_iter().map(|job| job.id).collect()
}

/// Works on a job until the job ends or is paused, this core loses the leadership of the root group, or the
/// node starts draining.
async fn run(shared: &Rc<Shared>, id: &str, active: &Active) {
    let store = &shared.store;
    let is_ours = || store.leads_root() && !shared.draining.get();
    let mut failures = 0;
    let mut is_counted = false;
    while is_ours()
        && let Some(present) = store.jobs().get(id).cloned()
        && let Some(record) = JobRecord::decode(&present)
        && record.shown.state == BatchState::Running
    {
        let is_unconfirmed = store.is_unconfirmed_site()
            && record.may_be_from_backup(store.started_unix_ms().unwrap_or(u64::MAX));
        // Without the master key, this node cannot open the job's session.
        if is_unconfirmed || store.check_seal().is_err() {
            active.note(id, false);
            shared.env.sleep(CHECK_INTERVAL).await;
            continue;
        }
        if record.shown.expected.is_none() && record.keys.is_none() && !is_counted {
            is_counted = true;
            shared.env.spawn(count(shared.clone(), record.clone()));
        }
        // Any change to the job's record ends the step early, because the change may be a request to pause
        // the job.
        let goes_on = || is_ours() && store.jobs().get(id) == Some(&present);
        let step = Job { shared, record: &record, goes_on: &goes_on }.step().await;
        let recorded = match step {
            Ok(progress) => {
                failures = 0;
                let waits = !progress.is_last && progress.position == record.position;
                active.note(id, !waits);
                if waits {
                    shared.env.sleep(RETRY_PAUSE).await;
                }
                record_step(shared, &record, &progress).await
            }
            Err(error) if is_temporary(&error) && failures < FAILURES_MAX => {
                tracing::debug!(id, ?error, "a batch job has to wait");
                failures += 1;
                shared.env.sleep(RETRY_PAUSE).await;
                continue;
            }
            Err(error) => {
                let why = describe(&error);
                let now = shared.env.unix_millis();
                tracing::warn!(id, why, "a batch job has failed");
                let fail = |record: &mut JobRecord| {
                    let is_running = record.shown.state == BatchState::Running;
                    record.end(BatchState::Failed, Some(why.clone()), now);
                    is_running
                };
                update(store, id, fail).await.map(drop)
            }
        };
        if store.attempted("record the progress of batch jobs", recorded).is_none() {
            // The step may or may not have been recorded. After a pause, the loop rereads the record and
            // repeats the step if necessary.
            shared.env.sleep(RETRY_PAUSE).await;
        }
    }
}

/// Adds a step's progress to the job's record. `before` is the record as it was when the step began.
async fn record_step(shared: &Shared, before: &JobRecord, progress: &Progress) -> Result<(), ObjectError> {
    let now = shared.env.unix_millis();
    let apply = |record: &mut JobRecord| {
        // `is_next` is false if the record already includes this step, for example because an earlier update
        // succeeded and only its response was lost. So a step is never counted twice.
        let is_next = record.steps == before.steps;
        progress.add_to(record, now);
        is_next
    };
    update(&shared.store, &before.shown.id, apply).await.map(drop)
}

/// Counts the total number of objects that a job will process, and stores it in the job's record. This runs
/// concurrently with the job.
async fn count(shared: Rc<Shared>, record: JobRecord) {
    let id = &record.shown.id;
    let is_running = || {
        let present = shared.store.jobs().get(id).and_then(|present| JobRecord::decode(present));
        let is_running = present.is_some_and(|present| present.shown.state == BatchState::Running);
        is_running && shared.store.leads_root() && !shared.draining.get()
    };
    let job = Job { shared: &shared, record: &record, goes_on: &is_running };
    let tried = record
        .position
        .migration
        .map_or(record.shown.tried(), |migrated| migrated.keys + record.shown.failed);
    let mut position = record.position.clone();
    let mut count = tried;
    while is_running() {
        let found = match job.find(&position).await {
            Ok(found) => found,
            Err(error) if job.is_migration() && is_temporary(&error) => {
                shared.env.sleep(RETRY_PAUSE).await;
                continue;
            }
            Err(error) => {
                tracing::debug!(id, ?error, "cannot count the objects of a batch job");
                return;
            }
        };
        count += found.items.len() as u64;
        if found.is_last {
            let set = |record: &mut JobRecord| {
                record.shown.expected.get_or_insert(count);
                record.shown.state == BatchState::Running
            };
            if let Err(error) = update(&shared.store, id, set).await {
                tracing::debug!(id, %error, "cannot record the number of objects of a batch job");
            }
            return;
        }
        position = found.end;
    }
}
