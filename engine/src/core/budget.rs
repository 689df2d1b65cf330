//! A limit on memory in bytes, shared by the tasks of a core.
//!
//! What must hold: reserved bytes never exceed the limit (a request for more gets the whole limit); the tasks of one sender of
//! requests are served in order, and senders take turns, however many tasks they have; dropping a reservation releases its bytes.

use buckets_env::Rotation;
use futures::channel::oneshot;
use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;

/// The limit.
#[derive(Clone)]
pub(crate) struct Budget {
    state: Rc<RefCell<State>>,
}

struct State {
    limit: usize,
    free: usize,
    /// Those of each sender.
    waiting: Rotation<VecDeque<Waiting>>,
}

/// How many bytes a task waits for.
type Waiting = (usize, oneshot::Sender<Reservation>);

/// Reserved bytes.
pub(crate) struct Reservation {
    budget: Budget,
    bytes: usize,
}

/// The place of a task in the queue. If the task gives up waiting, there may be enough for those after it.
struct Place<'a>(&'a Budget);

impl Drop for Place<'_> {
    fn drop(&mut self) {
        self.0.give_back(0);
    }
}

impl Budget {
    pub(crate) fn new(limit: usize) -> Budget {
        Budget { state: Rc::new(RefCell::new(State { limit, free: limit, waiting: Rotation::default() })) }
    }

    /// Reserves `bytes` for a request of `sender`, or waits for its turn. Dropping the future cancels that.
    pub(crate) async fn take(&self, sender: u64, bytes: usize) -> Reservation {
        loop {
            let turn = {
                let mut state = self.state.borrow_mut();
                let bytes = bytes.min(state.limit);
                if state.waiting.is_empty() && state.free >= bytes {
                    state.free -= bytes;
                    return Reservation { budget: self.clone(), bytes };
                }
                let (turn_tx, turn_rx) = oneshot::channel();
                state.waiting.queue(sender).push_back((bytes, turn_tx));
                turn_rx
            };
            let _place = Place(self);
            if let Ok(held) = turn.await {
                return held;
            }
        }
    }

    /// What is not reserved.
    pub(crate) fn unreserved(&self) -> usize {
        self.state.borrow().free
    }

    /// Reserves `bytes` if they are free and no task waits.
    pub(crate) fn try_take(&self, bytes: usize) -> Option<Reservation> {
        let mut state = self.state.borrow_mut();
        let bytes = bytes.min(state.limit);
        if !state.waiting.is_empty() || state.free < bytes {
            return None;
        }
        state.free -= bytes;
        Some(Reservation { budget: self.clone(), bytes })
    }

    fn give_back(&self, bytes: usize) {
        self.state.borrow_mut().free += bytes;
        loop {
            let (held, turn) = {
                let mut state = self.state.borrow_mut();
                let State { free, waiting, .. } = &mut *state;
                let next = waiting.next(|of_sender| {
                    // Those that have given up take no turn from others of the same sender.
                    while of_sender.front().is_some_and(|(_, turn)| turn.is_canceled()) {
                        of_sender.pop_front();
                    }
                    let is_served = of_sender.front().is_some_and(|(wanted, _)| *wanted <= *free);
                    let next = if is_served { of_sender.pop_front() } else { None };
                    (next, of_sender.is_empty())
                });
                let Some((bytes, turn)) = next else { return };
                *free -= bytes;
                (Reservation { budget: self.clone(), bytes }, turn)
            };
            // If the waiting task is gone, the reservation comes back here and is dropped, which releases its bytes.
            drop(turn.send(held));
        }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.budget.clone().give_back(self.bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;

    #[test]
    fn bytes_are_limited_and_reserved_in_order() {
        let budget = Budget::new(10);
        let six = budget.take(1, 6).now_or_never().unwrap();
        let mut five = Box::pin(budget.take(1, 5));
        assert!(five.as_mut().now_or_never().is_none());
        // There is enough, but another task waits already.
        assert!(budget.try_take(1).is_none());
        let mut left = Box::pin(budget.take(1, 9));
        let mut four = Box::pin(budget.take(1, 4));
        assert!(left.as_mut().now_or_never().is_none());
        assert!(four.as_mut().now_or_never().is_none());
        drop(left);
        drop(six);
        let _five = five.now_or_never().unwrap();
        let _four = four.now_or_never().unwrap();
        assert!(budget.try_take(2).is_none());
        assert!(budget.try_take(1).is_some());
    }

    #[test]
    fn a_task_that_gives_up_holds_up_no_others() {
        let budget = Budget::new(10);
        let _six = budget.take(1, 6).now_or_never().unwrap();
        let mut five = Box::pin(budget.take(1, 5));
        let mut four = Box::pin(budget.take(1, 4));
        assert!(five.as_mut().now_or_never().is_none() && four.as_mut().now_or_never().is_none());
        drop(five);
        assert!(four.now_or_never().is_some());
    }

    #[test]
    fn tasks_that_have_given_up_take_no_turn_from_their_sender() {
        let budget = Budget::new(10);
        let all = budget.take(1, 10).now_or_never().unwrap();
        let wait = |sender| {
            let mut task = Box::pin(budget.take(sender, 10));
            assert!(task.as_mut().now_or_never().is_none());
            task
        };
        let (first, mut second) = (wait(1), wait(1));
        let given_up = [wait(2), wait(2)];
        let left = wait(2);
        drop(given_up);
        drop(all);
        drop(first.now_or_never().unwrap());
        assert!(second.as_mut().now_or_never().is_none());
        assert!(left.now_or_never().is_some());
    }

    #[test]
    fn a_sender_waits_for_one_task_of_another_one() {
        let budget = Budget::new(10);
        let all = budget.take(1, 10).now_or_never().unwrap();
        let mut greedy = [(); 5].map(|()| Box::pin(budget.take(1, 10)));
        assert!(greedy.iter_mut().all(|task| task.as_mut().now_or_never().is_none()));
        let mut quiet = Box::pin(budget.take(2, 10));
        assert!(quiet.as_mut().now_or_never().is_none());
        drop(all);
        let [first, second, ..] = &mut greedy;
        assert!(quiet.as_mut().now_or_never().is_none());
        drop(first.as_mut().now_or_never().unwrap());
        assert!(second.as_mut().now_or_never().is_none());
        assert!(quiet.now_or_never().is_some());
    }

    #[test]
    fn more_than_the_limit_gets_the_limit() {
        let budget = Budget::new(10);
        let all = budget.take(1, 100).now_or_never().unwrap();
        assert!(budget.try_take(1).is_none());
        drop(all);
        assert!(budget.try_take(10).is_some());
    }
}
