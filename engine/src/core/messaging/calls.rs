//! Runs a function on another core of this node. Unlike a request, such a call needs no encoding.
//!
//! What must hold: the calls from one core to another begin in the order in which they were sent. As with
//! requests, a call is rejected if the queue is full, and a call that times out may still have run.

use crate::core::Core;
use crate::net::exchange::Envelope;
use crate::net::message::Refusal;
use crate::times;
use std::rc::Rc;

impl Core {
    /// Runs `work` on the given core without waiting for it. If that core is the current one, `work` runs
    /// immediately.
    pub(crate) fn tell(
        self: &Rc<Self>,
        core: usize,
        work: impl FnOnce(&Rc<Core>) + Send + 'static,
    ) -> Result<(), Refusal> {
        if core == self.number {
            work(self);
            return Ok(());
        }
        self.exchange.post(core, Envelope::Call(Box::new(work)))
    }

    /// Like [`Core::call`], but `work` runs to completion even if the caller is cancelled and `core` is the
    /// current core.
    pub(crate) async fn call_to_completion<T: Send + 'static>(
        self: &Rc<Self>,
        core: usize,
        work: impl AsyncFnOnce(&Rc<Core>) -> T + Send + 'static,
    ) -> Result<T, Refusal> {
        if core != self.number {
            return self.call(core, work).await;
        }
        let (result_tx, result_rx) = futures::channel::oneshot::channel();
        let here = self.clone();
        self.env.spawn(async move {
            let _ = result_tx.send(work(&here).await);
        });
        result_rx.await.map_err(|_| Refusal::Unknown)
    }

    /// Runs `work` on the given core and returns its result. On the current core this is a plain call, which
    /// has no timeout and is cancelled together with its caller.
    pub(crate) async fn call<T: Send + 'static>(
        self: &Rc<Self>,
        core: usize,
        work: impl AsyncFnOnce(&Rc<Core>) -> T + Send + 'static,
    ) -> Result<T, Refusal> {
        if core == self.number {
            return Ok(work(self).await);
        }
        let mut expected = self.exchange.calls.expect_reply()?;
        let from = self.number;
        let id = expected.id;
        self.tell(core, move |there| {
            let core = there.clone();
            there.env.run_at_once(async move {
                let value = Box::new(work(&core).await);
                // A full queue drops the result; the call then times out.
                let _ = core.exchange.post(from, Envelope::Returned { id, value });
            });
        })?;
        let value = expected.wait(&self.env, times::REQUEST_TIMEOUT).await?;
        let Ok(value) = value.downcast() else { unreachable!("a call got the result of another one") };
        Ok(*value)
    }
}
