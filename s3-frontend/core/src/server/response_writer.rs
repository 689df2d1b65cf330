//! Writes a response to its connection.

use super::admission::{SHORT_RESPONSE_BYTES_MAX, Throttle};
use super::response::{Response, ResponseBody, StreamedBody};
use super::slow_downloads::DownloadPace;
use super::socket::connection_table::{ConnectionState, TableEntry, TimedOut};
use super::socket::transport::{self, Transport};
use super::{Shared, early_response};
use crate::protocol::http::head::{Head, Method};
use buckets_engine::api::BodyBlock;
use buckets_engine::object::get::BodyStream;
use buckets_engine::timings::{Timings, Wait};
use buckets_env::{Instant, prefetch};
use futures::future::{Either, select};
use std::cell::RefCell;
use std::pin::pin;

/// Number of bytes at the start of a body that are prefetched into the CPU's caches while the head is
/// finished and the system call begins.
const PREFETCHED_BYTES: usize = 4 << 10;
/// The number of bytes that a download keeps when it gives back its memory. The download reads on once the
/// client has taken these bytes.
const KEPT_BYTES: usize = 4 << 10;

/// The error for a response that could not be sent completely.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct SendFailed;

pub(super) struct ResponseWriter<'a> {
    shared: &'a Shared,
    stream: &'a mut Transport,
    entry: &'a TableEntry,
    throttle: Throttle,
    timings: &'a RefCell<Timings>,
    /// The path of the request, for log messages.
    path: &'a str,
    /// The instant from which the client's minimum transfer rate is measured. It is set by the first write,
    /// and moved forward by the time spent in throttling or in waiting for a streamed body. A live stream
    /// resets it with every block.
    started: Option<Instant>,
    /// When the first write began.
    first_byte: Option<Instant>,
    /// When the last write ended.
    ended: Option<Instant>,
    sent_bytes: u64,
    /// The number of bytes that the connection has accepted, including the head and chunk framing.
    accepted_bytes: usize,
    /// The body is charged to the bandwidth limits up to this offset, and may be sent up to there from this
    /// instant on. A write that is interrupted and resumed is therefore not charged twice.
    charged: (u64, Instant),
}

impl<'a> ResponseWriter<'a> {
    pub(super) fn new(
        shared: &'a Shared,
        stream: &'a mut Transport,
        entry: &'a TableEntry,
        throttle: Throttle,
        timings: &'a RefCell<Timings>,
        path: &'a str,
    ) -> ResponseWriter<'a> {
        let started = None;
        let ended = None;
        ResponseWriter {
            shared,
            stream,
            entry,
            throttle,
            timings,
            path,
            started,
            first_byte: None,
            ended,
            sent_bytes: 0,
            accepted_bytes: 0,
            charged: (0, Instant(0)),
        }
    }

    /// Returns the number of body bytes sent so far.
    pub(super) fn sent_bytes(&self) -> u64 {
        self.sent_bytes
    }

    pub(super) fn first_byte(&self) -> Option<Instant> {
        self.first_byte
    }

    /// Returns when the last write ended, or the current time if nothing was written.
    pub(super) fn ended(&self) -> Instant {
        self.ended.unwrap_or_else(|| self.shared.env.now())
    }

    /// Sends a response, with the head and the start of the body in a single write. Returns the head's buffer
    /// for reuse.
    pub(super) async fn write(
        &mut self,
        request: &Head,
        response: Response,
        keep_alive: bool,
    ) -> Result<Vec<u8>, SendFailed> {
        let ends_with_connection = response.ends_with_connection(request);
        let Response { mut head, body } = response;
        if !keep_alive {
            head.header("Connection", "close");
        } else if request.is_version_1_0() {
            head.header("Connection", "keep-alive");
        }
        let wants_body = request.method() != Method::Head;
        match body {
            ResponseBody::NoContent => {}
            ResponseBody::Empty => head.number("Content-Length", 0),
            ResponseBody::HeadOnly(length) => head.number("Content-Length", length),
            ResponseBody::Bytes(bytes) if wants_body => {
                head.number("Content-Length", bytes.len() as u64);
                let head = head.finish();
                self.write_parts(&head, &bytes).await?;
                return Ok(head);
            }
            ResponseBody::File(content) => {
                head.number("Content-Length", content.len() as u64);
                let head = head.finish();
                self.write_parts(&head, &content).await?;
                return Ok(head);
            }
            // An error response to a HEAD omits `Content-Length`, which would be taken for the length of the
            // object.
            ResponseBody::Bytes(_) => {}
            ResponseBody::Streamed(body) => {
                if body.is_live() {
                    // By default, nginx holds back a response until its buffer is full.
                    head.header("X-Accel-Buffering", "no");
                }
                if !ends_with_connection {
                    head.header("Transfer-Encoding", "chunked");
                }
                let head = head.finish();
                Box::pin(self.write_streamed(&head, body, !ends_with_connection)).await?;
                return Ok(head);
            }
            ResponseBody::Blocks { length, first, rest } => {
                prefetch(&first[..first.len().min(PREFETCHED_BYTES)]);
                head.number("Content-Length", length);
                let head = head.finish();
                match rest {
                    // The future is boxed so that responses with small objects do not need its memory.
                    Some(rest) if (first.len() as u64) < length || first.len() > SHORT_RESPONSE_BYTES_MAX => {
                        Box::pin(self.write_blocks(&head, length, first, *rest)).await?;
                    }
                    // For a short body of a single block, `rest` keeps the block's memory reserved until the block
                    // has been sent.
                    _ => self.write_parts(&head, &first).await?,
                }
                return Ok(head);
            }
        }
        let head = head.finish();
        self.write_parts(&head, &[]).await?;
        Ok(head)
    }

    /// Sends an object block by block. The stream reads the next blocks while the current block is written.
    async fn write_blocks(
        &mut self,
        mut head: &[u8],
        length: u64,
        first: BodyBlock,
        mut blocks: BodyStream,
    ) -> Result<(), SendFailed> {
        let mut pace = DownloadPace::begin(self.shared, self.stream);
        let mut next = Ok(Some(first));
        loop {
            let block = match next {
                Ok(Some(block)) => block,
                Ok(None) => break,
                Err(error) => {
                    let path = self.path;
                    let sent = self.sent_bytes;
                    tracing::error!(path, %error, sent, length, "an object could not be read to its end: the connection is closed");
                    return Err(SendFailed);
                }
            };
            self.write_block(std::mem::take(&mut head), block, &mut blocks, &mut pace).await?;
            next = blocks.next().await;
        }
        pace.end(self.stream);
        if self.sent_bytes == length { Ok(()) } else { Err(SendFailed) }
    }

    /// Writes the block that `blocks` has returned last. If the client is slow and the memory is needed, writes
    /// only the beginning of the block, and leaves the rest to `blocks`, which reads it again.
    async fn write_block(
        &mut self,
        head: &[u8],
        block: BodyBlock,
        blocks: &mut BodyStream,
        pace: &mut DownloadPace<'_>,
    ) -> Result<(), SendFailed> {
        let sent_before = self.sent_bytes;
        let accepted_before = self.accepted_bytes;
        let began = self.shared.env.now();
        let write = self.write_parts(head, &block);
        if let Either::Left((written, _)) = select(pin!(write), pin!(pace.until_memory_is_wanted())).await {
            return written;
        }
        let now = self.shared.env.now();
        let waits_since = self.ended.unwrap_or(began).max(began).max(self.charged.1);
        self.timings.borrow_mut().waited(Wait::Send, waits_since.min(now), now);
        let (head, unsent) = transport::after(head, &block, self.accepted_bytes - accepted_before);
        self.sent_bytes = sent_before + (block.len() - unsent.len()) as u64;
        let (kept, unused) = unsent.split_at(unsent.len().min(KEPT_BYTES));
        if !blocks.release_buffers(unused.len()) {
            return self.write_parts(head, unsent).await;
        }
        let kept = kept.to_vec();
        drop(block);
        pace.note_slow(self.stream);
        self.write_parts(head, &kept).await
    }

    /// Sends a body while it is generated. Unless the body `is_chunked`, the connection must be closed afterwards.
    async fn write_streamed(
        &mut self,
        head: &[u8],
        mut body: StreamedBody,
        is_chunked: bool,
    ) -> Result<(), SendFailed> {
        let shared = self.shared;
        if !is_chunked {
            // An orderly close would tell the client that the body is complete. So until the body is complete,
            // closing resets the connection, even if the process is killed.
            self.stream.reset_on_close(true).map_err(|_| SendFailed)?;
        }
        let mut before = head.to_vec();
        let mut next = body.next(shared).await;
        loop {
            let block = match next {
                Ok(Some(block)) => block,
                Ok(None) => break,
                Err(error) => {
                    tracing::error!(path = self.path, %error, "a response could not be completed: the connection is closed");
                    return Err(SendFailed);
                }
            };
            if body.is_live() {
                if self.shared.draining.get() {
                    break;
                }
                // A live stream has little to send, so restart the clock for the minimum transfer rate with
                // every block.
                self.started = None;
            }
            if is_chunked {
                before.extend_from_slice(format!("{:x}\r\n", block.len()).as_bytes());
            }
            let write = async { self.write_parts(&before, &block).await.map(|()| shared.env.now()) };
            let (written, following) = body.next_beside(shared, write).await;
            // Time in which the client had nothing to receive does not count against its minimum transfer
            // rate.
            let idle = shared.env.now().since(written?);
            self.started = self.started.map(|started| started.after(idle));
            next = following;
            before = if is_chunked { b"\r\n".to_vec() } else { Vec::new() };
        }
        // If the body had no blocks, `before` still contains the unsent head.
        if is_chunked {
            before.extend_from_slice(b"0\r\n\r\n");
            return self.write_parts(&before, &[]).await;
        }
        self.write_parts(&before, &[]).await?;
        self.stream.reset_on_close(false).map_err(|_| SendFailed)
    }

    /// Sends the document of a response whose head was sent early, while the operation was still running.
    /// Returns the head's buffer for reuse.
    pub(super) async fn write_rest(&mut self, response: Response) -> Result<Vec<u8>, SendFailed> {
        let ResponseBody::Bytes(document) = response.body else { return Err(SendFailed) };
        let rest = early_response::last_bytes(&document);
        self.write_parts(&rest, &[]).await?;
        self.sent_bytes += document.len() as u64;
        Ok(response.head.finish())
    }

    /// Sends `head`, which holds the response head or chunk framing, followed by `body`, as fast as the rate
    /// limits allow.
    async fn write_parts(&mut self, mut head: &[u8], mut body: &[u8]) -> Result<(), SendFailed> {
        loop {
            let (part, rest) = body.split_at(body.len().min(self.throttle.part_bytes_max()));
            if self.throttle.has_limits() {
                self.wait_for_limits(part.len()).await;
            }
            self.write_now(head, part).await?;
            if rest.is_empty() {
                return Ok(());
            }
            (head, body) = (&[], rest);
        }
    }

    /// Waits until the bandwidth limits allow the next `bytes` bytes of the body.
    async fn wait_for_limits(&mut self, bytes: usize) {
        let env = &self.shared.env;
        let now = env.now();
        let end = self.sent_bytes + bytes as u64;
        let (charged_end, allowed_at) = self.charged;
        if end > charged_end {
            let from = allowed_at.max(now);
            let until = now.after(self.throttle.charge(now, end - charged_end)).max(from);
            self.charged = (end, until);
            if until > from {
                self.timings.borrow_mut().waited(Wait::RateLimit, from, until);
            }
            // Time spent in throttling does not count against the client's minimum transfer rate.
            self.started = self.started.map(|started| started.after(until.since(from)));
        }
        if self.charged.1 > now {
            env.sleep(self.charged.1.since(now)).await;
        }
    }

    async fn write_now(&mut self, head: &[u8], body: &[u8]) -> Result<(), SendFailed> {
        let limits = &self.shared.options.limits;
        let now = self.shared.env.now();
        self.first_byte.get_or_insert(now);
        let started = *self.started.get_or_insert(now);
        // Include the bytes of this write in the allowance, because `sent_bytes` counts them only after all
        // of them are written.
        let latest = started.after(limits.body_allowance(self.sent_bytes + body.len() as u64));
        let deadline = now.after(limits.response_timeout).min(latest);
        // Pin the future here, because passing it by value would copy it.
        let write = pin!(self.stream.write_counting(head, body, &mut self.accepted_bytes));
        let written = self.entry.with_deadline(deadline, ConnectionState::Active, write).await;
        let ended = self.shared.env.now();
        self.timings.borrow_mut().waited(Wait::Send, now, ended);
        self.ended = Some(ended);
        match written {
            Ok(Ok(())) => {
                self.sent_bytes += body.len() as u64;
                Ok(())
            }
            Ok(Err(_)) | Err(TimedOut) => Err(SendFailed),
        }
    }
}
