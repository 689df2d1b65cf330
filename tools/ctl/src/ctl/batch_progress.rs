//! Waits for a batch job, and shows its progress and its problems.

use super::CtlError;
use super::job::{no_such_job, progress_of};
use super::progress::show_progress;
use buckets_admin_api::{BatchJob, BatchRequest, BatchState};
use buckets_client::{AdminClient, AdminClientError};
use buckets_tools_node::text::escape::tell;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

const PROGRESS_INTERVAL: Duration = Duration::from_millis(500);
/// How long the server may be unreachable while this command waits for a job.
const SILENCE_MAX: Duration = Duration::from_secs(60);

/// Shows the progress until the job has ended. Ctrl-C cancels the job. If this command is killed, the job continues.
pub(super) fn follow(
    client: &AdminClient,
    mut job: BatchJob,
    is_interrupted: &AtomicBool,
) -> Result<BatchJob, CtlError> {
    let id = job.id.clone();
    let mut heard = Instant::now();
    while matches!(job.state, BatchState::Running | BatchState::Paused) {
        thread::sleep(PROGRESS_INTERVAL);
        if is_interrupted.load(Ordering::Relaxed) {
            // The result is ignored: if the job has finished or the server is unreachable, the status request
            // below reveals that.
            let _ = client.change_batch_job(&BatchRequest::Cancel { job: id.clone() });
        }
        match client.batch_jobs() {
            Ok(jobs) => {
                job = jobs.into_iter().find(|known| known.id == id).ok_or_else(|| no_such_job(&id))?;
                heard = Instant::now();
            }
            Err(error @ AdminClientError::Refused { status: ..500, .. }) => return Err(error.into()),
            Err(error) if heard.elapsed() > SILENCE_MAX => return Err(error.into()),
            // The node may be restarting, so polling continues.
            Err(_) => {}
        }
        show_progress(&format!("{}: {}", job.state, progress_of(&job)));
    }
    show_progress("");
    Ok(job)
}

/// Names the last objects that a job has skipped or failed to process, on standard error.
pub(super) fn tell_problems(job: &BatchJob) {
    for problem in &job.problems {
        tell(format_args!("bucketsctl: {}: {}", problem.key, problem.why.as_deref().unwrap_or_default()));
    }
}
