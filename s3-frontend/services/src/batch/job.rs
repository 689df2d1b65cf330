//! A batch job on the core that works on it: its requests, each as whoever started the job could send it.

use super::record::JobRecord;
use buckets_admin_api::BatchTask;
use buckets_engine::api::{BodySource, ObjectError};
use buckets_engine::object::get::CopySource;
use buckets_engine::timings::Timings;
use buckets_s3_core::protocol::http::head::Head;
use buckets_s3_core::protocol::http::target::{Slash, Target, encode};
use buckets_s3_core::protocol::s3::auth::SignatureScheme;
use buckets_s3_core::protocol::s3::error::{Code, S3Error, S3Result};
use buckets_s3_core::protocol::s3::names::Resource;
use buckets_s3_core::protocol::s3::route::Operation;
use buckets_s3_core::server::Shared;
use buckets_s3_core::server::call::{Call, CallState, SignatureInfo, SignaturePlace};
use buckets_s3_core::server::logs::{access_log, audit};
use buckets_s3_core::server::quota::check_quota;
use buckets_s3_core::server::response::RequestContext;
use std::cell::Cell;
use std::time::Duration;

/// Pauses before a request is repeated. Each is twice as long as the one before.
const FIRST_PAUSE: Duration = Duration::from_millis(500);
const LAST_PAUSE: Duration = Duration::from_secs(8);

pub(super) struct Job<'a> {
    pub(super) shared: &'a Shared,
    pub(super) record: &'a JobRecord,
    /// Whether to begin anything else.
    pub(super) goes_on: &'a dyn Fn() -> bool,
}

impl<'a> Job<'a> {
    pub(super) fn task(&self) -> &'a BatchTask {
        &self.record.shown.task
    }

    pub(super) fn bucket(&self) -> Resource<'a> {
        Resource::Bucket(&self.task().objects.bucket)
    }

    /// One of the objects that the job concerns.
    pub(super) fn object(&self, key: &'a str) -> Resource<'a> {
        Resource::Object { bucket: &self.task().objects.bucket, key }
    }

    /// Does what a request of whoever started the job would do, if they may do it now. Again where that may help, so `perform` must be able to
    /// meet its own traces.
    pub(super) async fn request<T>(
        &self,
        method: &str,
        operation: Operation,
        resource: Resource<'_>,
        headers: &[(&str, &str)],
        perform: impl AsyncFn(&Call<'_>) -> S3Result<T>,
    ) -> S3Result<T> {
        let head = self.head(method, headers)?;
        let mut pause = FIRST_PAUSE;
        loop {
            let result = self.request_once(&head, operation, resource, &perform).await;
            if pause > LAST_PAUSE || !result.as_ref().is_err_and(is_temporary) {
                return result;
            }
            self.shared.env.sleep(pause).await;
            if !(self.goes_on)() {
                return result;
            }
            pause *= 2;
        }
    }

    /// The same once. It comes into the audit log.
    async fn request_once<T>(
        &self,
        head: &Head,
        operation: Operation,
        resource: Resource<'_>,
        perform: &impl AsyncFn(&Call<'_>) -> S3Result<T>,
    ) -> S3Result<T> {
        let Job { shared, record, .. } = self;
        let Shared { env, options, access, .. } = shared;
        let (started, unix_ms) = (env.now(), env.unix_millis());
        let (caller, _) = access.callers.find(&record.access_key, Some(&record.token), unix_ms)?;
        let request_id = format!("{:016X}", shared.next_request_number());
        let context = RequestContext {
            request_id: &request_id,
            host_id: &shared.host_id,
            unix_ms,
            date: shared.date(unix_ms),
            buffer: &Cell::default(),
            is_encrypted: record.is_encrypted,
            tls_version: ["1.2", "1.3"]
                .into_iter()
                .find(|known| record.tls_version.as_deref() == Some(known)),
            client: record.client,
        };
        let signature = Some(SignatureInfo {
            place: SignaturePlace::Header,
            scheme: SignatureScheme::Version4,
            age_ms: Some(0),
        });
        let target = listing_of(&self.task().objects.prefix)?;
        let state = CallState::default();
        // A dry run writes its report.
        let only_reads = self.task().dry_run && operation != Operation::PutObject;
        state.notes.only_reads.set(only_reads.then_some(true));
        let call = Call::new(shared, head, &target, operation, resource, &context, &state);
        let call = Call { caller: Some(caller), signature, ..call };
        let result = async {
            call.resource.check()?;
            call.authorize_head().await?;
            check_quota(&call, None).await?;
            perform(&call).await
        }
        .await;
        let error = result.as_ref().err();
        let ended = audit::Ended {
            head,
            target: &target,
            context: &context,
            resource,
            operation,
            sender: Some(&audit::Sender::new(call.caller, signature, &state.notes)),
            took: env.now().since(started),
            timings: &Timings::default(),
            status: error.map_or(200, |error| error.code.status()),
            error,
            response_head: None,
            received_bytes: 0,
            sent_bytes: 0,
            cipher_suite: None,
        };
        audit::log(options.audit.as_ref(), None, &ended);
        if let Some(bucket) = access_log::logged_bucket(shared, resource.bucket()) {
            access_log::add(shared, &bucket, &ended);
        }
        result
    }

    /// The head that a client would send.
    fn head(&self, method: &str, headers: &[(&str, &str)]) -> S3Result<Head> {
        let dry_run = if self.task().dry_run { " (dry run)" } else { "" };
        let agent = format!("batch job {}{dry_run}", self.record.shown.id);
        let mut text = format!("{method} / HTTP/1.1\r\nHost: localhost\r\nUser-Agent: {agent}\r\n");
        for (name, value) in headers {
            text.push_str(&format!("{name}: {value}\r\n"));
        }
        text.push_str("\r\n");
        let mut head = Head::default();
        head.parse(text.as_bytes())?;
        Ok(head)
    }
}

/// The target of a listing with this prefix, for which policies may ask.
fn listing_of(prefix: &str) -> S3Result<Target> {
    let mut target = Target::default();
    let text = format!("/?prefix={}", encode(prefix, Slash::Encode));
    target.parse(text.as_bytes()).map_err(|_| Code::InvalidURI)?;
    Ok(target)
}

/// Whether the same may succeed later. A bucket refuses writes while somebody tries to remove it.
pub(super) fn is_temporary(error: &S3Error) -> bool {
    matches!(error.code, Code::SlowDown | Code::ServiceUnavailable | Code::OperationAborted)
}

/// Whether the job cannot do anything any more, because the key of whoever started it does not count now.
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
