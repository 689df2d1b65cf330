//! Requests between the cores of a node: a bounded queue for each core, and the requests that wait for
//! replies.
//!
//! What must hold:
//! - Every request ends with a reply, a refusal or a timeout.
//! - A reply that arrives too late is dropped.
//! - The number of requests in flight is limited, and a request above the limit is refused immediately.

use crate::net::message::{Answer, Refusal, Request};
use buckets_env::{CoreSender, Env};
use futures::channel::oneshot;
use std::any::Any;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

/// Maximum number of messages in a core's queue.
pub(crate) const QUEUED_MESSAGES_MAX: usize = 16_384;
/// Maximum number of requests of one core to other cores that have no reply yet. Function calls on other
/// cores are counted separately, against the same limit.
const INFLIGHT_REQUESTS_MAX: usize = 8_192;

/// A message between cores of a node.
pub enum CoreMessage {
    /// A request; the reply goes to `from`.
    Request {
        /// The core that sent the request.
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
    /// A message between Raft replicas.
    Group(buckets_meta::GroupMessage),
    /// The new leader of a group.
    Leader(crate::net::message::Leadership),
}

/// An item in the queue of a core. `C` is the state of a core.
#[expect(clippy::large_enum_variant, reason = "most are messages, and a box would cost each an allocation")]
pub(crate) enum Envelope<C> {
    Message(CoreMessage),
    /// A function for the receiving core to run.
    Call(Call<C>),
    /// The result of a call.
    Returned {
        id: u64,
        value: Value,
    },
}

pub(crate) type Call<C> = Box<dyn FnOnce(&Rc<C>) + Send>;
pub(crate) type Value = Box<dyn Any + Send>;

/// Sends the requests of one core.
pub(crate) struct Exchange<C> {
    env: Env,
    this_core: usize,
    cores: Vec<CoreSender<Envelope<C>>>,
    pub(crate) requests: Waiting<Answer>,
    pub(crate) calls: Waiting<Value>,
}

impl<C> Exchange<C> {
    pub(crate) fn new(env: Env, this_core: usize, cores: Vec<CoreSender<Envelope<C>>>) -> Exchange<C> {
        assert!(this_core < cores.len());
        Exchange { env, this_core, cores, requests: Waiting::new(), calls: Waiting::new() }
    }

    pub(crate) fn cores(&self) -> usize {
        self.cores.len()
    }

    /// Sends without waiting; returns `Overloaded` if the core's queue is full.
    pub(crate) fn post(&self, core: usize, envelope: Envelope<C>) -> Result<(), Refusal> {
        self.cores[core].send(envelope).map_err(|_| Refusal::Overloaded)
    }

    /// Sends a message without waiting, like [`Exchange::post`].
    pub(crate) fn send(&self, core: usize, message: CoreMessage) -> Result<(), Refusal> {
        self.post(core, Envelope::Message(message))
    }

    /// Sends a request to another core and waits at most `limit` for the reply.
    pub(crate) async fn ask(&self, core: usize, request: Request, limit: Duration) -> Answer {
        debug_assert_ne!(core, self.this_core);
        let mut expected = self.requests.expect_reply()?;
        self.send(core, CoreMessage::Request { from: self.this_core, id: expected.id, request })?;
        expected.wait(&self.env, limit).await?
    }
}

/// The callers that wait for replies.
pub(crate) struct Waiting<T> {
    next_id: Cell<u64>,
    callers: RefCell<BTreeMap<u64, oneshot::Sender<T>>>,
}

impl<T> Waiting<T> {
    fn new() -> Waiting<T> {
        Waiting { next_id: Cell::new(0), callers: RefCell::default() }
    }

    /// Assigns an id to a new request and registers its caller. Fails with `Overloaded` if too many requests
    /// are in flight.
    pub(crate) fn expect_reply(&self) -> Result<ExpectedReply<'_, T>, Refusal> {
        if self.callers.borrow().len() >= INFLIGHT_REQUESTS_MAX {
            return Err(Refusal::Overloaded);
        }
        let id = self.next_id.replace(self.next_id.get() + 1);
        let (sender, reply) = oneshot::channel();
        let replaced = self.callers.borrow_mut().insert(id, sender);
        debug_assert!(replaced.is_none(), "two requests would get the same reply");
        Ok(ExpectedReply { waiting: self, id, reply })
    }

    /// Passes a reply to the caller that waits for it.
    pub(crate) fn complete(&self, id: u64, reply: T) {
        debug_assert!(id < self.next_id.get(), "a reply to a request that was never sent");
        if let Some(caller) = self.callers.borrow_mut().remove(&id) {
            let _ = caller.send(reply);
        }
    }
}

/// A request that is waiting for its reply. Dropping this value forgets the request.
pub(crate) struct ExpectedReply<'a, T> {
    waiting: &'a Waiting<T>,
    pub(crate) id: u64,
    reply: oneshot::Receiver<T>,
}

impl<T> ExpectedReply<'_, T> {
    pub(crate) async fn wait(&mut self, env: &Env, limit: Duration) -> Result<T, Refusal> {
        env.timeout(limit, &mut self.reply).await.and_then(Result::ok).ok_or(Refusal::Unknown)
    }
}

impl<T> Drop for ExpectedReply<'_, T> {
    fn drop(&mut self) {
        self.waiting.callers.borrow_mut().remove(&self.id);
    }
}
