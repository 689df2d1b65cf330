//! Metrics for a scrape that covers all nodes. The server program collects and encodes the metrics of its own
//! node. The engine transports them between nodes and adds totals.

use bytes::Bytes;
use futures::future::LocalBoxFuture;
use serde::{Deserialize, Serialize};
use std::rc::Rc;

/// A callback that returns this node's encoded metrics for a query, or `None` if it cannot provide them.
pub type CollectFigures = Rc<dyn Fn(String) -> LocalBoxFuture<'static, Option<Bytes>>>;

/// Totals of a core or a node since its start, kept in addition to [`super::counters::CoreCounters`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub struct Totals {
    /// Bytes of messages to other nodes.
    pub sent_bytes: u64,
    /// Bytes of messages from other nodes.
    pub received_bytes: u64,
    /// The number of parts whose lost or damaged chunks were rewritten. Moves between disks are not counted.
    pub repairs_done: u64,
    /// The number of repair attempts that could not write all chunks.
    pub repairs_failed: u64,
    /// When the last repair attempt finished.
    pub last_repair_unix_ms: Option<u64>,
}

impl Totals {
    pub(crate) fn add(&mut self, other: Totals) {
        self.sent_bytes += other.sent_bytes;
        self.received_bytes += other.received_bytes;
        self.repairs_done += other.repairs_done;
        self.repairs_failed += other.repairs_failed;
        self.last_repair_unix_ms = self.last_repair_unix_ms.max(other.last_repair_unix_ms);
    }

    pub(crate) fn count_repair(&mut self, is_done: bool, unix_ms: u64) {
        self.repairs_done += u64::from(is_done);
        self.repairs_failed += u64::from(!is_done);
        self.last_repair_unix_ms = Some(unix_ms);
    }
}
