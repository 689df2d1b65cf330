//! Retries requests with backoff. Once one request has run out of retries because the server keeps refusing
//! it, other refused requests fail at once for a while. So a run with many unreadable objects does not wait
//! through the backoff for each of them.

use crate::locked;
use buckets_client::{AdminClientError, retry};
use buckets_client_protocol::refusal;
use std::cell::Cell;
use std::sync::Mutex;
use std::time::{Duration, Instant};

/// The pauses between retries, about a minute in total. That is enough for a server to restart, or to free
/// the former body of a version that is being restored.
const PAUSES_MS: [u64; 9] = [0, 100, 500, 1000, 2000, 4000, 8000, 15_000, 30_000];
/// After a request has still received a transient error response on its last retry, other requests are not
/// retried after such responses for this duration.
const IMPATIENCE: Duration = Duration::from_secs(600);

/// The most retries of a read after transient error responses. A damaged body gets the same error as a body
/// whose partition is electing a leader. To avoid long waits for damaged bodies, the retries only cover the
/// few seconds of an election.
const READ_REFUSALS_MAX: usize = 6;

#[derive(Default)]
pub(crate) struct RetryPolicy {
    /// The most retries of a request after transient error responses. `None` allows one retry for each entry
    /// of `PAUSES_MS`.
    refusals_max: Option<usize>,
    gave_up_at: Mutex<Option<Instant>>,
}

impl RetryPolicy {
    /// Returns the retry policy for reading from the deployment.
    pub(crate) fn of_reads() -> RetryPolicy {
        RetryPolicy { refusals_max: Some(READ_REFUSALS_MAX), ..RetryPolicy::default() }
    }

    /// Runs `request`, and retries it after transient errors. Use this only for requests that are safe to
    /// repeat.
    pub(crate) fn ask<T>(
        &self,
        request: impl FnMut() -> Result<T, AdminClientError>,
    ) -> Result<T, AdminClientError> {
        let is_impatient = || locked(&self.gave_up_at).is_some_and(|at| at.elapsed() < IMPATIENCE);
        let refusals = Cell::new(0);
        let may_pass = |error: &AdminClientError| {
            refusals.set(refusals.get() + usize::from(is_busy(error)));
            let is_enough = self.refusals_max.is_some_and(|max| refusals.get() > max);
            is_broken(error) || is_busy(error) && !is_enough && !is_impatient()
        };
        let result = retry(PAUSES_MS.map(Duration::from_millis), may_pass, request);
        if result.as_ref().is_err_and(is_busy) && !is_impatient() {
            *locked(&self.gave_up_at) = Some(Instant::now());
        }
        result
    }
}

/// The number of retries of a request that may be the first one to its server, within about two seconds.
const FIRST_RETRIES: usize = 4;

/// Runs a request that may be the first one to its server. Only an interruption is retried, and only briefly, so
/// that a wrong address is reported without delay.
pub(crate) fn ask_first<T>(
    request: impl FnMut() -> Result<T, AdminClientError>,
) -> Result<T, AdminClientError> {
    let pauses = PAUSES_MS.into_iter().take(FIRST_RETRIES).map(Duration::from_millis);
    retry(pauses, AdminClientError::is_interruption, request)
}

fn is_broken(error: &AdminClientError) -> bool {
    matches!(error, AdminClientError::Connect { .. } | AdminClientError::Exchange { .. })
}

fn is_busy(error: &AdminClientError) -> bool {
    match error {
        AdminClientError::Refused { status, code, .. } => refusal::is_transient(*status, code),
        _ => false,
    }
}

/// Whether `error` is fatal, because all further requests would fail in the same way.
pub(crate) fn ends_all(error: &AdminClientError) -> bool {
    match error {
        AdminClientError::Refused { status, .. } => matches!(status, 403 | 507),
        AdminClientError::Unsuitable(_) => false,
        _ => true,
    }
}
