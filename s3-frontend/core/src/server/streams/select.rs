//! Runs a query of S3 Select while its result is sent.
//!
//! What must hold:
//! - The core only moves bytes. The steps of the query run on the thread for computations, where senders take turns.
//! - The queries of a node together have a bounded amount of memory.
//! - The response ends with `End` only if the result is whole.

use super::object_ranges::ObjectRanges;
use crate::protocol::s3::error::{Code, S3Error, S3Result};
use crate::protocol::s3::select_events as events;
use crate::server::Shared;
use buckets_engine::api::BodyBlock;
use buckets_env::panics;
use buckets_select::{Next, Request, Select};
use futures::FutureExt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Queries of a node at a time. They are fewer than the computations that one sender may have waiting.
const QUERIES_MAX: u64 = 12;
/// How long a query waits for others to end, and how often it looks.
const WAIT_MAX: Duration = Duration::from_secs(20);
const WAIT_STEP: Duration = Duration::from_millis(20);
/// A message is sent when there are so many bytes of records, or after this time.
const RECORDS_BYTES: usize = 64 << 10;
const MESSAGE_INTERVAL: Duration = Duration::from_secs(1);

/// Memory that counts for the node until it is dropped.
struct Reserved {
    of_node: Arc<AtomicU64>,
    bytes: u64,
}

impl Reserved {
    async fn wait_for(shared: &Shared, bytes: u64) -> S3Result<Reserved> {
        let max = shared.options.limits.query_bytes_max;
        let (of_node, bytes) =
            (shared.options.usage.query_bytes.clone(), bytes.clamp(max / QUERIES_MAX, max));
        let deadline = shared.env.now().after(WAIT_MAX);
        let added = |used: u64| Some(used + bytes).filter(|sum| *sum <= max);
        while of_node.fetch_update(Ordering::Relaxed, Ordering::Relaxed, added).is_err() {
            if shared.env.now() >= deadline {
                return Err(too_many());
            }
            shared.env.sleep(WAIT_STEP).await;
        }
        Ok(Reserved { of_node, bytes })
    }
}

impl Drop for Reserved {
    fn drop(&mut self) {
        self.of_node.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

fn too_many() -> S3Error {
    Code::SlowDown.with_message("This node runs too many queries.")
}

/// Runs `work` on the thread for computations. A panic, such as that of a library about a damaged file, ends only this query.
async fn compute<T: Send + 'static>(
    shared: &Shared,
    work: impl FnOnce() -> T + Send + 'static,
) -> S3Result<T> {
    let contained = move || panics::contain(async { work() }).now_or_never();
    match shared.store.compute(contained).await.map_err(|_| too_many())? {
        Some(Ok(result)) => Ok(result),
        failed => {
            failed.and_then(Result::err).inspect(|panic| shared.note_panic(panic, None));
            Err(Code::InternalError.with_message("The query has met a bug. The object may be damaged."))
        }
    }
}

/// What goes to the other thread for each step. Its memory counts there, too, after the client has left.
struct Query {
    select: Select,
    /// Those that are not sent yet.
    records: Vec<u8>,
    _memory: Reserved,
}

pub struct SelectStream {
    /// `None` after the end.
    query: Option<Box<Query>>,
    object: ObjectRanges,
    has_progress: bool,
}

impl SelectStream {
    /// Fails if the SQL is not valid.
    pub(crate) async fn begin(
        shared: &Shared,
        mut request: Request,
        object: ObjectRanges,
    ) -> S3Result<SelectStream> {
        request.memory_bytes_max = shared.options.limits.query_bytes_max;
        let (size, has_progress) = (object.size, request.has_progress);
        let memory = Reserved::wait_for(shared, request.memory_bytes(size)).await?;
        let unix_ms = shared.env.unix_millis();
        let begin = move || {
            Select::new(request, size, unix_ms).map(|select| Query {
                select,
                records: Vec::new(),
                _memory: memory,
            })
        };
        let query = Box::new(compute(shared, begin).await??);
        Ok(SelectStream { query: Some(query), object, has_progress })
    }

    /// The next messages; `None` at the end.
    pub(crate) async fn next(&mut self, shared: &Shared) -> Option<BodyBlock> {
        let (query, mut out) = (self.query.take()?, Vec::new());
        if let Err(error) = self.advance(shared, query, &mut out).await {
            shared.counters().select_failures_total.add(1);
            events::error(&mut out, error.code_for_client(), &error.message);
        }
        Some(BodyBlock::Inline(out.into()))
    }

    /// Runs the query until there is something to send, and keeps it if it goes on.
    async fn advance(&mut self, shared: &Shared, mut query: Box<Query>, out: &mut Vec<u8>) -> S3Result<()> {
        let due = shared.env.now().after(MESSAGE_INTERVAL);
        let is_done = loop {
            let step = move || (query.select.step(&mut query.records), query);
            let next;
            (next, query) = compute(shared, step).await?;
            match next {
                Ok(Next::Read(range)) => {
                    let bytes = self.object.start_of(range).await?;
                    shared.counters().select_scanned_bytes_total.add(bytes.len() as u64);
                    query.select.feed(bytes);
                }
                Ok(Next::Step) => {}
                Ok(Next::Done) => break Ok(true),
                Err(error) => break Err(error),
            }
            if query.records.len() >= RECORDS_BYTES || shared.env.now() >= due {
                break Ok(false);
            }
        };
        if !query.records.is_empty() {
            events::records(out, &query.records);
            query.records.clear();
        }
        let (is_done, stats) = (is_done?, query.select.stats());
        if self.has_progress {
            events::progress(out, stats);
        }
        if is_done {
            events::end(out, stats);
            return Ok(());
        }
        if out.is_empty() {
            events::continuation(out);
        }
        self.query = Some(query);
        Ok(())
    }
}
