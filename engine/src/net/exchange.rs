//! Requests between the cores of a node: a bounded queue for each core, and the requests that wait for replies.
//!
//! What must hold: every request ends with a reply, a refusal or a timeout; a reply that comes too late is dropped; the
//! number of requests in flight is limited, and a request above the limit is refused at once.

use crate::net::message::{Answer, Refusal, Request};
use buckets_env::{CoreSender, Env};
use futures::channel::oneshot;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::time::Duration;

/// Maximum number of messages in a core's queue.
pub const QUEUED_MESSAGES_MAX: usize = 16_384;
/// Maximum number of requests of one core to other cores that have no reply yet.
const INFLIGHT_REQUESTS_MAX: usize = 8_192;

/// A message between cores of a node.
pub enum CoreMessage {
    /// A request; the reply goes to `from`.
    Request {
        /// The core that sent it.
        from: usize,
        /// The sender's number for the request.
        id: u64,
        /// The request.
        request: Request,
    },
    /// A reply.
    Reply {
        /// The sender's number for the request.
        id: u64,
        /// The reply.
        answer: Answer,
    },
    /// Between Raft replicas.
    Group(buckets_meta::GroupMessage),
    /// The new leader of a group.
    Leader(crate::net::message::Leadership),
}

/// Sends the requests of one core.
pub(crate) struct Exchange {
    env: Env,
    this_core: usize,
    cores: Vec<CoreSender<CoreMessage>>,
    next_id: Cell<u64>,
    waiting: RefCell<BTreeMap<u64, oneshot::Sender<Answer>>>,
}

impl Exchange {
    pub(crate) fn new(env: Env, this_core: usize, cores: Vec<CoreSender<CoreMessage>>) -> Exchange {
        assert!(this_core < cores.len());
        Exchange { env, this_core, cores, next_id: Cell::new(0), waiting: RefCell::default() }
    }

    pub(crate) fn cores(&self) -> usize {
        self.cores.len()
    }

    /// Sends without waiting; returns `Overloaded` if the core's queue is full.
    pub(crate) fn send(&self, core: usize, message: CoreMessage) -> Result<(), Refusal> {
        self.cores[core].send(message).map_err(|_| Refusal::Overloaded)
    }

    /// Sends a request to another core and waits at most `limit` for the reply.
    pub(crate) async fn ask(&self, core: usize, request: Request, limit: Duration) -> Answer {
        debug_assert_ne!(core, self.this_core);
        if self.waiting.borrow().len() >= INFLIGHT_REQUESTS_MAX {
            return Err(Refusal::Overloaded);
        }
        let id = self.next_id.replace(self.next_id.get() + 1);
        let (answer_tx, answer_rx) = oneshot::channel();
        let replaced = self.waiting.borrow_mut().insert(id, answer_tx);
        debug_assert!(replaced.is_none(), "two requests would get the same reply");
        let _forget = Forget { exchange: self, id };
        self.send(core, CoreMessage::Request { from: self.this_core, id, request })?;
        match self.env.timeout(limit, answer_rx).await {
            Some(Ok(answer)) => answer,
            Some(Err(_)) | None => Err(Refusal::Unknown),
        }
    }

    /// Passes a reply to the caller that waits for it.
    pub(crate) fn complete(&self, id: u64, answer: Answer) {
        debug_assert!(id < self.next_id.get(), "a reply to a request that was never sent");
        if let Some(waiting) = self.waiting.borrow_mut().remove(&id) {
            let _ = waiting.send(answer);
        }
    }
}

/// Removes a request whose caller has gone away.
struct Forget<'a> {
    exchange: &'a Exchange,
    id: u64,
}

impl Drop for Forget<'_> {
    fn drop(&mut self) {
        self.exchange.waiting.borrow_mut().remove(&self.id);
    }
}
