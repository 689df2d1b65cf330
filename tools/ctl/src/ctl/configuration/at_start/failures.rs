//! Counts the failures that occur while a starting node creates the declared buckets and identities, and
//! decides when to stop retrying.
//!
//! What must hold: while the deployment is available, each change is attempted only a limited number of
//! times. The exception is a new deployment, in which temporary errors are retried without limit.

use super::is_limited;
use crate::ctl::CtlError;
use buckets_client::AdminClientError;
use std::collections::BTreeMap;
use std::fmt;
use std::time::{Duration, Instant};

/// The number of failed attempts after which the failure of a change is final. A change is retried because it
/// may have failed only due to a race with another node.
const ATTEMPTS_MAX: usize = 4;
/// How long temporary errors are retried without counting as failed attempts, in a deployment that is
/// available and not new. The time is limited because a tenant can cause such errors by exhausting a rate
/// limit.
pub(super) const PATIENCE: Duration = Duration::from_secs(30);
const READING_RECORD: &str = "reading what earlier starts have applied";

pub(super) struct Failure {
    pub(super) what: String,
    pub(super) error: Box<CtlError>,
    /// The source that declared the failed item, such as `MINIO_DEFAULT_BUCKETS`. `None` if the item comes
    /// from the `--apply` file, or if the failure concerns no particular item.
    pub(super) origin: Option<&'static str>,
}

impl Failure {
    pub(super) fn new(what: &str, error: impl Into<CtlError>) -> Failure {
        Failure { what: what.to_owned(), error: Box::new(error.into()), origin: None }
    }

    pub(super) fn reading(error: impl Into<CtlError>) -> Failure {
        Failure::new("reading what exists", error)
    }

    pub(super) fn reading_record(error: AdminClientError) -> Failure {
        Failure::new(READING_RECORD, error)
    }

    /// Whether the record of the declaration is unavailable for now. No tenant can cause that, and no change can be
    /// applied without the record.
    pub(super) fn lacks_record(&self) -> bool {
        self.what == READING_RECORD
            && matches!(&*self.error, CtlError::Client(error @ AdminClientError::Refused { status: 503, .. }) if !is_limited(error))
    }

    /// Whether the request has lost a race, such as the race for the claim.
    pub(super) fn is_conflict(&self) -> bool {
        matches!(&*self.error, CtlError::Client(AdminClientError::Refused { status: 409, code, .. }) if code == "OperationAborted")
    }

    pub(super) fn is_temporary(&self) -> bool {
        match &*self.error {
            CtlError::Client(AdminClientError::Refused { status: 409, .. }) => self.is_conflict(),
            CtlError::Client(error) => error.is_temporary(),
            _ => false,
        }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} cannot be applied ({}): {}",
            self.origin.unwrap_or("a declaration"),
            self.what,
            self.error
        )
    }
}

#[derive(Default)]
pub(super) struct Failures {
    /// The failures of the current pass.
    pub(super) last: Vec<Failure>,
    /// Failures of bucket settings that no further pass will retry.
    pub(super) given_up: Vec<Failure>,
    /// The number of failures in earlier passes, keyed by the description of the change.
    earlier: BTreeMap<String, usize>,
    waiting_since: Option<Instant>,
}

impl Failures {
    pub(super) fn begin_pass(&mut self) {
        for failure in self.last.drain(..) {
            *self.earlier.entry(failure.what).or_default() += 1;
        }
    }

    /// Records a failure and returns `Ok(None)`, so that the pass continues with other items. A temporary
    /// failure that is worth waiting for is returned as an error instead, which ends the pass.
    pub(super) fn tolerate<T>(&mut self, result: Result<T, Failure>) -> Result<Option<T>, Failure> {
        let failure = match result {
            Ok(value) => return Ok(Some(value)),
            Err(failure) => failure,
        };
        if failure.is_temporary() && self.waiting_since.get_or_insert_with(Instant::now).elapsed() < PATIENCE
        {
            return Err(failure);
        }
        self.last.push(failure);
        Ok(None)
    }

    pub(super) fn is_final(&self, failure: &Failure) -> bool {
        self.earlier.get(&failure.what).is_some_and(|count| count + 1 >= ATTEMPTS_MAX)
    }

    /// Returns whether another pass would be useless, because every failure of this pass has reached the
    /// limit of attempts.
    pub(super) fn are_final(&self) -> bool {
        self.last.iter().all(|failure| self.is_final(failure))
    }

    /// Restarts the `PATIENCE` period. Called while the deployment is unavailable or new, so that temporary
    /// errors do not count as failed attempts during that time.
    pub(super) fn keep_waiting(&mut self) {
        self.waiting_since = None;
    }
}
