//! A scarce resource of one core, such as the memory for long responses. Requests take it in fair shares, and
//! never wait for it.

use buckets_env::{FairQueue, SenderId};
use std::cell::RefCell;
use std::rc::Rc;

/// The limit of a resource, and how much of the resource each sender holds.
#[derive(Clone)]
pub(crate) struct Pool {
    limit: usize,
    queue: Rc<RefCell<FairQueue<()>>>,
}

/// An amount taken from a [`Pool`], which is returned to the pool on drop.
pub(crate) struct Taken {
    pool: Pool,
    sender: SenderId,
    amount: usize,
}

impl Pool {
    pub(crate) fn new(limit: usize) -> Pool {
        Pool { limit, queue: Rc::new(RefCell::new(FairQueue::new(limit, 0))) }
    }

    /// Takes `amount` for `sender`. Returns `None` if not enough is free, or the sender already holds its
    /// fair share.
    pub(crate) fn take(&self, sender: SenderId, amount: usize) -> Option<Taken> {
        if amount > self.limit {
            return None;
        }
        let amount = self.queue.borrow_mut().try_take(sender, amount)?;
        Some(Taken { pool: self.clone(), sender, amount })
    }

    /// Returns the total amount that all senders hold.
    pub(crate) fn taken(&self) -> usize {
        self.limit - self.queue.borrow().free()
    }
}

impl Drop for Taken {
    fn drop(&mut self) {
        self.pool.queue.borrow_mut().give_back(self.sender, self.amount);
    }
}
