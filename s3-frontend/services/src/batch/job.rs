//! A batch job on the core that runs it. The job sends its requests with the permissions of the user who
//! started it.

use super::record::JobRecord;
use buckets_admin_api::{BatchState, BatchTask};
use buckets_engine::api::{BodySource, ObjectError};
use buckets_engine::object::get::CopySource;
use buckets_s3_core::protocol::s3::error::{Code, S3Error, S3Result};
use buckets_s3_core::protocol::s3::names::Resource;
use buckets_s3_core::protocol::s3::route::Operation;
use buckets_s3_core::server::Shared;
use buckets_s3_core::server::call::Call;
use buckets_s3_core::server::op::as_caller::{AsCaller, InnerRequest, JobSender};
use std::time::Duration;

/// The pause before the first retry of a request. It doubles with each retry, up to `LAST_PAUSE`.
const FIRST_PAUSE: Duration = Duration::from_millis(500);
const LAST_PAUSE: Duration = Duration::from_secs(8);

pub(super) struct Job<'a> {
    pub(super) shared: &'a Shared,
    pub(super) record: &'a JobRecord,
    /// Returns whether the job may start more work.
    pub(super) goes_on: &'a dyn Fn() -> bool,
}

impl<'a> Job<'a> {
    pub(super) fn task(&self) -> &'a BatchTask {
        &self.record.shown.task
    }

    /// Returns the resource for `key` in the job's bucket.
    pub(super) fn object(&self, key: &'a str) -> Resource<'a> {
        Resource::Object { bucket: &self.task().objects.bucket, key }
    }

    /// Whether the job has been cancelled or has otherwise ended since this step began.
    pub(super) fn has_ended(&self) -> bool {
        let present =
            self.shared.store.jobs().get(&self.record.shown.id).and_then(|text| JobRecord::decode(text));
        present.is_none_or(|present| !matches!(present.shown.state, BatchState::Running | BatchState::Paused))
    }

    /// Sends a request as the user who started the job, subject to that user's current permissions. Temporary
    /// errors are retried, so `send` must tolerate the effects of its own earlier attempts.
    pub(super) async fn repeat<T>(&self, send: impl AsyncFn(AsCaller<'_>) -> S3Result<T>) -> S3Result<T> {
        let Job { shared, record, goes_on } = *self;
        let dry_run = if self.task().dry_run { " (dry run)" } else { "" };
        let agent = format!("batch job {}{dry_run}", record.shown.id);
        // The request for an object that is in progress keeps waiting for an admission slot even if the job
        // is being paused. Later objects may already be done, and their results are recorded only together
        // with the result for this object.
        let waits = || goes_on() || shared.store.leads_root() && !shared.draining.get() && !self.has_ended();
        let sender = JobSender::new(&record.shown.id, &record.access_key, &record.token, agent, &waits);
        let sender = sender.connected(record.client, record.is_encrypted, record.tls_version.as_deref());
        let mut pause = FIRST_PAUSE;
        loop {
            let result = send(AsCaller::of_job(shared, &sender)).await;
            if pause > LAST_PAUSE || !result.as_ref().is_err_and(is_temporary) {
                return result;
            }
            shared.env.sleep(pause).await;
            if !goes_on() {
                return result;
            }
            pause *= 2;
        }
    }

    /// Sends a request on one of the job's objects, with the permissions and retries of [`Job::repeat`]. In a
    /// dry run, `perform` must change nothing.
    pub(super) async fn request<T>(
        &self,
        operation: Operation,
        resource: Resource<'_>,
        headers: &[(&str, &str)],
        perform: impl AsyncFn(&Call<'_>) -> S3Result<T>,
    ) -> S3Result<T> {
        self.repeat(async |sender| {
            let request = InnerRequest::new(operation, resource).with_headers(headers);
            sender.request(request.only_reading(self.task().dry_run), &perform).await
        })
        .await
    }
}

/// Whether a request that failed with `error` may succeed later. This includes `OperationAborted`, because a
/// bucket refuses writes while somebody is trying to delete it.
pub(super) fn is_temporary(error: &S3Error) -> bool {
    matches!(error.code, Code::SlowDown | Code::ServiceUnavailable | Code::OperationAborted)
}

/// Whether `error` means that the credentials of the user who started the job are no longer valid, so that no
/// request of the job can succeed.
pub(super) fn is_of_key(error: &S3Error) -> bool {
    matches!(error.code, Code::InvalidAccessKeyId | Code::ExpiredToken | Code::InvalidToken)
}

/// Reads until the buffer is full or the body ends, and returns the number of bytes.
pub(super) async fn read_full(body: &mut CopySource, buf: &mut [u8]) -> S3Result<usize> {
    let mut filled = 0;
    while filled < buf.len() {
        match body.fill(&mut buf[filled..]).await.map_err(ObjectError::from)? {
            0 => break,
            count => filled += count,
        }
    }
    Ok(filled)
}
