//! A set of futures that go on running while their owner awaits something else.
//!
//! What must hold: the owner awaits other work only through [`InFlight::beside`]. A future of the set may hold a
//! latch, or read a block of an index on behalf of all its readers. If that future were not polled, everybody who
//! needs the latch or the block would wait forever, the owner included.

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;

pub(super) struct InFlight<F: Future> {
    running: FuturesUnordered<F>,
    /// The results that [`InFlight::next`] has not returned yet.
    ended: VecDeque<F::Output>,
}

impl<F: Future> InFlight<F> {
    pub(super) fn new() -> InFlight<F> {
        InFlight { running: FuturesUnordered::new(), ended: VecDeque::new() }
    }

    pub(super) fn push(&mut self, future: F) {
        self.running.push(future);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.running.is_empty() && self.ended.is_empty()
    }

    /// Returns the result of a future that has ended, or `None` if the set is empty. Safe to cancel.
    pub(super) async fn next(&mut self) -> Option<F::Output> {
        match self.ended.pop_front() {
            Some(ended) => Some(ended),
            None => self.running.next().await,
        }
    }

    /// Awaits `work`, and polls the futures of the set while `work` waits.
    pub(super) async fn beside<T>(&mut self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        poll_fn(|context| {
            let result = work.as_mut().poll(context);
            if result.is_pending() {
                while let Poll::Ready(Some(ended)) = self.running.poll_next_unpin(context) {
                    self.ended.push_back(ended);
                }
            }
            result
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use buckets_env::FairLock;
    use futures::FutureExt;

    #[test]
    fn the_owner_gets_a_lock_that_a_future_of_the_set_holds() {
        let lock = FairLock::default();
        let (go_on, waits) = futures::channel::oneshot::channel::<u8>();
        let mut set = InFlight::new();
        set.push(async {
            let _held = lock.lock().await;
            waits.await
        });
        assert!(set.next().now_or_never().is_none());
        go_on.send(7).unwrap();
        let mut waiting = Box::pin(set.beside(lock.lock()));
        assert!((0..2).any(|_| waiting.as_mut().now_or_never().is_some()));
        drop(waiting);
        assert!(!set.is_empty());
        assert_eq!(set.next().now_or_never(), Some(Some(Ok(7))));
        assert!(set.is_empty());
    }
}
