//! Streams the requests of all nodes to a watching administrator as they complete. The same stream type also
//! carries the other live output that administrators can watch.

use super::live_streams::{INTERVAL, STREAM_TIME_MAX, Slots};
use super::receiver::Receiver;
use crate::protocol::json::to_json;
use crate::server::Shared;
use crate::server::admission::{SenderId, Taken};
use buckets_admin_api::{LIVE_REQUESTS_MAX, LiveRequest, TraceFilter};
use buckets_engine::activity::TracedRequests;
use buckets_engine::api::BodyBlock;
use buckets_engine::object::store::Store;
use buckets_env::Instant;
use bytes::Bytes;
use futures::future::LocalBoxFuture;
use std::collections::BTreeMap;
use std::mem;

/// For each node, the sequence number of the last request that was read from it.
pub type Positions = BTreeMap<String, u64>;

/// Encodes a filter for sending to the nodes. Equal filters always produce the same bytes.
pub fn encode(filter: TraceFilter) -> Bytes {
    let filter = TraceFilter { text: filter.text.trim().to_lowercase(), ..filter };
    if filter == TraceFilter::default() {
        return Bytes::new();
    }
    to_json(&filter).into()
}

/// Returns the requests after `positions`, ordered by time, and the number of requests that were missed.
/// Advances `positions` past the returned requests.
pub async fn read(store: &Store, filter: &Bytes, positions: &mut Positions) -> (Vec<LiveRequest>, u64) {
    let mut requests = Vec::new();
    let mut lost = 0;
    for (node, traced) in store.traced_requests(positions, filter).await {
        lost += positions.get(&node).map_or(0, |after| lost_after(*after, &traced));
        for line in &traced.lines {
            match serde_json::from_slice(line) {
                Ok(request) => requests.push(LiveRequest { node: node.clone(), ..request }),
                Err(error) => tracing::debug!(%error, node, "a line about a request cannot be read"),
            }
        }
        positions.insert(node, traced.last);
    }
    requests.sort_by(|one, other| one.time.cmp(&other.time));
    (requests, lost)
}

/// Returns the number of requests that were evicted by newer ones before they could be read.
fn lost_after(after: u64, traced: &TracedRequests) -> u64 {
    traced.last.saturating_sub(after.saturating_add(traced.lines.len() as u64))
}

/// Formats a request in the output format of a protocol. Returns `None` if the client does not want the
/// request.
pub(in crate::server) type WriteRequest = Box<dyn Fn(&LiveRequest) -> Option<Vec<u8>>>;

/// When to poll a `LineSource` again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Again {
    /// Immediately, because the source has more lines.
    AtOnce,
    /// After one second.
    Later,
    /// Never, so the response ends.
    Never,
}

/// A source of live output that an administrator can watch.
pub trait LineSource {
    /// Appends the new lines to `lines`, each with its line terminator.
    fn read<'a>(&'a mut self, shared: &'a Shared, lines: &'a mut Vec<u8>) -> LocalBoxFuture<'a, Again>;

    /// Appends the final line of a response that ends early, because its time limit was reached or the
    /// recipient's permissions may have changed.
    fn interrupt(&self, _lines: &mut Vec<u8>) {}
}

/// A `LineSource` of the requests that complete after watching begins.
pub struct WatchedRequests {
    filter: Bytes,
    write: WriteRequest,
    positions: Positions,
    has_begun: bool,
}

impl WatchedRequests {
    /// Creates a source of the requests that are accepted by both `filter` and `write`.
    pub fn new(filter: TraceFilter, write: WriteRequest) -> WatchedRequests {
        WatchedRequests { filter: encode(filter), write, positions: Positions::new(), has_begun: false }
    }
}

impl LineSource for WatchedRequests {
    fn read<'a>(&'a mut self, shared: &'a Shared, lines: &'a mut Vec<u8>) -> LocalBoxFuture<'a, Again> {
        Box::pin(async move {
            let (requests, _) = read(&shared.store, &self.filter, &mut self.positions).await;
            // The first read only establishes the positions. Requests from before the watch began are not
            // shown.
            if mem::replace(&mut self.has_begun, true) {
                for line in requests.iter().filter_map(&self.write) {
                    lines.extend_from_slice(&line);
                    lines.push(b'\n');
                }
            }
            if requests.len() >= LIVE_REQUESTS_MAX { Again::AtOnce } else { Again::Later }
        })
    }
}

/// Streams the lines of a `LineSource` to a watching client, for at most `STREAM_TIME_MAX`.
pub struct RequestStream {
    _slot: Taken,
    receiver: Receiver,
    source: Box<dyn LineSource>,
    again: Again,
    /// The stream's deadline. It is set when the stream is first read.
    until: Option<Instant>,
}

impl RequestStream {
    /// Creates a stream of [`WatchedRequests`]. Returns `None` if there are too many streams already.
    pub fn new(
        slots: &Slots,
        receiver: Receiver,
        filter: TraceFilter,
        write: WriteRequest,
    ) -> Option<RequestStream> {
        RequestStream::of(slots, receiver, Box::new(WatchedRequests::new(filter, write)))
    }

    /// Creates a stream of the lines of `source`. Returns `None` if there are too many streams already.
    pub fn of(slots: &Slots, receiver: Receiver, source: Box<dyn LineSource>) -> Option<RequestStream> {
        // Only administrators may watch, so the slots need not be shared fairly between senders.
        let _slot = slots.take(SenderId::NODE)?;
        // The first read must not sleep, because the client is waiting for the response headers.
        Some(RequestStream { _slot, receiver, source, again: Again::AtOnce, until: None })
    }

    /// Returns a space followed by any new lines. The space serves as a keep-alive. Returns `None` once the
    /// stream has ended.
    pub(crate) async fn next(&mut self, shared: &Shared) -> Option<BodyBlock> {
        let env = &shared.env;
        let until = *self.until.get_or_insert_with(|| env.now().after(STREAM_TIME_MAX));
        match self.again {
            Again::AtOnce => {}
            Again::Later => env.sleep(INTERVAL).await,
            Again::Never => return None,
        }
        let mut lines = b" ".to_vec();
        if env.now() < until && self.receiver.check(shared).is_ok() {
            self.again = self.source.read(shared, &mut lines).await;
        } else {
            self.source.interrupt(&mut lines);
            self.again = Again::Never;
        }
        Some(BodyBlock::Inline(lines.into()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gaps_are_counted() {
        let traced = |last| TracedRequests { last, lines: vec![Bytes::new(); 10] };
        assert_eq!(lost_after(7, &traced(17)), 0);
        assert_eq!(lost_after(7, &traced(100)), 83);
        // The node was restarted.
        assert_eq!(lost_after(u64::MAX, &traced(10)), 0);
    }
}
