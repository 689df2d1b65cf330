//! The requests to all nodes as they end, for whoever watches them.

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
use std::collections::BTreeMap;
use std::mem;

/// The number of the last request that was read of each node.
pub type Positions = BTreeMap<String, u64>;

/// A filter as nodes get it: the same one is always the same bytes.
pub fn encode(filter: TraceFilter) -> Bytes {
    let filter = TraceFilter { text: filter.text.trim().to_lowercase(), ..filter };
    if filter == TraceFilter::default() {
        return Bytes::new();
    }
    to_json(&filter).into()
}

/// The requests after these positions, ordered by time, and how many are missing. The positions move behind them.
pub async fn read(store: &Store, filter: &Bytes, positions: &mut Positions) -> (Vec<LiveRequest>, u64) {
    let (mut requests, mut lost) = (Vec::new(), 0);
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

/// How many requests made way for newer ones before they were read.
fn lost_after(after: u64, traced: &TracedRequests) -> u64 {
    traced.last.saturating_sub(after.saturating_add(traced.lines.len() as u64))
}

/// Writes a request in the words of a protocol; `None` if the client does not want it.
pub(in crate::server) type WriteRequest = Box<dyn Fn(&LiveRequest) -> Option<Vec<u8>>>;

/// The requests from now on, for as long as a client watches.
pub struct RequestStream {
    _slot: Taken,
    receiver: Receiver,
    filter: Bytes,
    write: WriteRequest,
    positions: Positions,
    has_begun: bool,
    /// Whether to look for requests at once.
    has_more: bool,
    /// Known from the first line on.
    until: Option<Instant>,
}

impl RequestStream {
    /// `None` if there are too many already.
    pub fn new(
        slots: &Slots,
        receiver: Receiver,
        filter: TraceFilter,
        write: WriteRequest,
    ) -> Option<RequestStream> {
        Some(RequestStream {
            // Only administrators may watch requests, so they need no shares.
            _slot: slots.take(SenderId::NODE)?,
            receiver,
            filter: encode(filter),
            write,
            positions: Positions::new(),
            has_begun: false,
            has_more: false,
            until: None,
        })
    }

    /// New requests, one on each line after a space. Without any the space tells the client that the connection lives. `None`: it has ended.
    pub(crate) async fn next(&mut self, shared: &Shared) -> Option<BodyBlock> {
        let Shared { env, store, .. } = shared;
        let until = *self.until.get_or_insert_with(|| env.now().after(STREAM_TIME_MAX));
        // At first, the client waits for the head of the response.
        let has_begun = mem::replace(&mut self.has_begun, true);
        if has_begun && !self.has_more {
            env.sleep(INTERVAL).await;
        }
        self.receiver.check(shared).ok()?;
        let (requests, _) = read(store, &self.filter, &mut self.positions).await;
        self.has_more = requests.len() >= LIVE_REQUESTS_MAX;
        let mut lines = b" ".to_vec();
        // What was there before is not shown.
        for line in requests.iter().filter(|_| has_begun).filter_map(&self.write) {
            lines.extend_from_slice(&line);
            lines.push(b'\n');
        }
        (env.now() < until).then(|| BodyBlock::Inline(lines.into()))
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
