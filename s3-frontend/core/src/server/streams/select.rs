//! Runs a query of S3 Select while its result is sent.
//!
//! What must hold:
//! - The core only moves bytes. The steps of the query run on the thread for computations, where senders take turns.
//! - The queries of a node together have a bounded amount of memory. One that waits for it sends keep-alives, and is never refused.
//! - The response ends with `End` only if the result is whole.

use super::object_ranges::ObjectRanges;
use crate::protocol::s3::error::{Code, S3Result};
use crate::protocol::s3::select_events as events;
use crate::server::Shared;
use crate::server::admission::{Reserved, Turn};
use buckets_engine::api::BodyBlock;
use buckets_env::{Overloaded, panics};
use buckets_select::{Next, Request, Select};
use futures::FutureExt;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// A message is sent when there are so many bytes of records, or after this time.
const RECORDS_BYTES: usize = 64 << 10;
const MESSAGE_INTERVAL: Duration = Duration::from_secs(1);
/// How soon a computation is offered again if too many of its sender wait.
const RETRY_AFTER: Duration = Duration::from_millis(20);

/// Runs `work` on the thread for computations. A panic, such as that of a library about a damaged file, ends only this query.
async fn compute<T: Send + 'static>(
    shared: &Shared,
    work: impl FnOnce() -> T + Send + 'static,
) -> S3Result<T> {
    // A computation that is refused is dropped, so it only borrows the work.
    let work = Arc::new(Mutex::new(Some(work)));
    let result = loop {
        let work = work.clone();
        let contained = move || {
            let work = work.lock().ok()?.take()?;
            panics::contain(async { work() }).now_or_never()
        };
        match shared.store.compute(contained).await {
            Ok(result) => break result,
            Err(Overloaded) => shared.env.sleep(RETRY_AFTER).await,
        }
    };
    match result {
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

/// What a query is made of.
#[derive(Clone)]
struct Plan {
    request: Request,
    size: u64,
    unix_ms: u64,
}

impl Plan {
    /// Fails if the SQL is not valid.
    fn into_select(self) -> Result<Select, buckets_select::Error> {
        Select::new(self.request, self.size, self.unix_ms)
    }

    async fn start(self, shared: &Shared, memory: Reserved) -> S3Result<Box<Query>> {
        let query = |select| Box::new(Query { select, records: Vec::new(), _memory: memory });
        Ok(compute(shared, move || self.into_select().map(query)).await??)
    }
}

enum State {
    Waiting(Box<Plan>, Turn),
    Running(Box<Query>),
    Ended,
}

pub struct SelectStream {
    state: State,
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
        let memory = shared.options.usage.query_memory(shared.options.limits.query_bytes_max);
        request.memory_bytes_max = memory.query_bytes_max();
        let has_progress = request.has_progress;
        let reserved = memory.reserve(&shared.env, shared.store.sender(), request.memory_bytes(object.size));
        let plan = Plan { request, size: object.size, unix_ms: shared.env.unix_millis() };
        let state = match reserved {
            Ok(memory) => State::Running(plan.start(shared, memory).await?),
            Err(turn) => {
                // A fault in the SQL must get its status before the first keep-alive is sent.
                let checked = plan.clone();
                compute(shared, move || checked.into_select().map(drop)).await??;
                State::Waiting(Box::new(plan), turn)
            }
        };
        Ok(SelectStream { state, object, has_progress })
    }

    /// The next messages; `None` at the end.
    pub(crate) async fn next(&mut self, shared: &Shared) -> Option<BodyBlock> {
        let mut out = Vec::new();
        let result = match std::mem::replace(&mut self.state, State::Ended) {
            State::Waiting(plan, turn) => self.wait(shared, plan, turn, &mut out).await,
            State::Running(query) => self.advance(shared, query, &mut out).await,
            State::Ended => return None,
        };
        if let Err(error) = result {
            shared.counters().select_failures_total.add(1);
            events::error(&mut out, error.code_for_client(), &error.message);
        }
        Some(BodyBlock::Inline(out.into()))
    }

    /// Starts the query when it has its memory, or sends a keep-alive.
    async fn wait(
        &mut self,
        shared: &Shared,
        plan: Box<Plan>,
        turn: Turn,
        out: &mut Vec<u8>,
    ) -> S3Result<()> {
        match shared.env.timeout(MESSAGE_INTERVAL, turn.wait()).await {
            Some(memory) => self.advance(shared, plan.start(shared, memory).await?, out).await,
            None => {
                events::continuation(out);
                self.state = State::Waiting(plan, turn);
                Ok(())
            }
        }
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
        self.state = State::Running(query);
        Ok(())
    }
}
