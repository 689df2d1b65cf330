//! A queue for a scarce resource, such as memory, which is divided among the senders of requests in
//! [fair shares](crate::FairShares).
//!
//! What must hold:
//! - The total amount taken never exceeds the limit. A request for more than the limit gets the whole limit.
//! - Accounts are served round-robin, and so are the users within an account. The requests of one user are
//!   served in order.
//! - A sender that has used up its share waits without blocking other senders.
//! - Users who already hold some of the resource cannot starve a large request of a user who holds nothing.
//!   Until that request is served, the account's users who hold something, and come later in the round-robin
//!   order, get no more. The same rule applies among accounts.
//! - Users who hold nothing may overtake such a large request, because the request may wait forever if the
//!   current holders never release anything.
//! - One request that takes the whole share of its account does not lock out the account's other users.

use crate::{FairShares, Rotation, SenderId};
use std::collections::VecDeque;

/// Optional uses, such as read-ahead, must leave 1/8 of the limit free.
const SPARE_DIVISOR: usize = 8;
/// While one request holds an account's whole share, the account's other users may draw on the reserve
/// (`kept`), but must leave 1/4 of the reserve free.
const ALWAYS_KEPT_DIVISOR: usize = 4;

/// Tracks a limited resource: how much each sender holds, and which requests are waiting. `T` is the waker of
/// a waiting request.
#[derive(Debug)]
pub struct FairQueue<T> {
    amounts: Amounts,
    waiting: Rotation<Rotation<VecDeque<Waiting<T>>>>,
    /// Whether the last call of `serve_next` passed over a waiting account that holds none of the resource.
    is_account_starving: bool,
    /// Whether the last call of `serve_next` passed over a waiting user who holds none of the resource.
    is_anybody_starving: bool,
}

/// A request that is waiting for the resource.
#[derive(Debug)]
pub struct Waiting<T> {
    /// The sender of the request.
    pub sender: SenderId,
    /// The amount that the request needs.
    pub amount: usize,
    /// The handle that wakes the request when it is served.
    pub waker: T,
}

#[derive(Debug)]
struct Amounts {
    limit: usize,
    free: usize,
    /// The reserve: an account that already holds some of the resource must leave this amount free for other
    /// accounts. `SenderId::NODE` is exempt, and `allow_beside_oversized` makes another exception.
    kept: usize,
    shares: FairShares,
    /// The last sender that took its account's whole share with a single request.
    oversized: Option<SenderId>,
}

impl Amounts {
    fn allow(&self, sender: SenderId, amount: usize) -> bool {
        let Some(left) = self.free.checked_sub(amount) else { return false };
        sender == SenderId::NODE
            || self.shares.taken_by_account(sender) == 0
            || left >= self.kept
                && self.shares.is_account_below_share(sender, left)
                && self.shares.is_user_below_share(sender, left - self.kept)
    }

    /// Whether a user who holds nothing may draw on the reserve (`kept`), because another user of the same
    /// account holds the account's whole share.
    fn allow_beside_oversized(&self, sender: SenderId, amount: usize) -> bool {
        let Some(other) = self.oversized else { return false };
        other.account == sender.account
            && self.shares.taken_by(other) + self.kept >= self.limit
            && self.shares.taken_by(sender) == 0
            && self.free >= amount + self.kept / ALWAYS_KEPT_DIVISOR
    }

    fn take(&mut self, sender: SenderId, amount: usize) {
        if amount + self.kept >= self.limit {
            self.oversized = Some(sender);
        }
        self.free -= amount;
        self.shares.add(sender, amount);
    }
}

impl<T> FairQueue<T> {
    /// Creates a queue for a resource of size `limit`. An account that already holds some of the resource
    /// must leave `kept` free for other accounts. This reserve is needed if one request may take a large part
    /// of the limit.
    pub fn new(limit: usize, kept: usize) -> FairQueue<T> {
        let amounts = Amounts { limit, free: limit, kept, shares: FairShares::default(), oversized: None };
        FairQueue {
            amounts,
            waiting: Rotation::default(),
            is_account_starving: false,
            is_anybody_starving: false,
        }
    }

    /// Returns the amount of the resource that is not in use.
    pub fn free(&self) -> usize {
        self.amounts.free
    }

    /// Whether a user who holds none of the resource is waiting. Valid after [`FairQueue::serve_next`] has
    /// returned `None`.
    pub fn is_anybody_starving(&self) -> bool {
        self.is_anybody_starving
    }

    /// Takes `amount`, capped at the limit, and returns the amount taken. Returns `None` if the request would
    /// have to wait.
    pub fn try_take(&mut self, sender: SenderId, amount: usize) -> Option<usize> {
        let amount = amount.min(self.amounts.limit);
        let is_next = self.waiting.is_empty()
            || !self.is_account_starving && self.waiting.get(sender.account).is_none();
        (is_next && self.amounts.allow(sender, amount)).then(|| {
            self.amounts.take(sender, amount);
            amount
        })
    }

    /// Like `try_take`, but for optional uses such as read-ahead. Succeeds only if, afterwards, 1/8 of the
    /// limit is still free and the account holds no more than the free amount.
    pub fn take_spare(&mut self, sender: SenderId, amount: usize) -> Option<usize> {
        let Amounts { limit, free, shares, .. } = &self.amounts;
        let left = free.checked_sub(amount)?;
        let is_spare = left >= limit / SPARE_DIVISOR && shares.taken_by_account(sender) + amount <= left;
        if is_spare { self.try_take(sender, amount) } else { None }
    }

    /// Queues a request. Call [`FairQueue::serve_next`] afterwards, because a request may be ready to be
    /// served.
    pub fn wait(&mut self, sender: SenderId, amount: usize, waker: T) {
        let waiting = Waiting { sender, amount: amount.min(self.amounts.limit), waker };
        self.waiting.queue(sender.account).queue(sender.user).push_back(waiting);
    }

    /// Releases an amount that `sender` had taken. Call [`FairQueue::serve_next`] afterwards, because a
    /// request may be ready to be served.
    pub fn give_back(&mut self, sender: SenderId, amount: usize) {
        self.amounts.free += amount;
        self.amounts.shares.leave(sender, amount);
    }

    /// Dequeues the next request that can be served, and counts its amount as taken. Requests for which
    /// `has_given_up` returns true are dropped, and do not cost their sender its position in the round-robin
    /// order.
    pub fn serve_next(&mut self, has_given_up: impl Fn(&T) -> bool) -> Option<Waiting<T>> {
        let FairQueue { amounts, waiting, is_account_starving, is_anybody_starving } = self;
        *is_anybody_starving = false;
        *is_account_starving = false;
        let next = waiting.find(|users| {
            let mut is_user_starving = false;
            let next = users.find(|of_user| {
                while of_user.front().is_some_and(|first| has_given_up(&first.waker)) {
                    of_user.pop_front();
                }
                let is_served = of_user.front().is_some_and(|&Waiting { sender, amount, .. }| {
                    let user_has_some = amounts.shares.taken_by(sender) > 0;
                    let account_has_some = amounts.shares.taken_by_account(sender) > 0;
                    let gives_way =
                        user_has_some && is_user_starving || account_has_some && *is_account_starving;
                    let is_served = !gives_way && amounts.allow(sender, amount)
                        || amounts.allow_beside_oversized(sender, amount);
                    is_user_starving |= !is_served && !user_has_some;
                    *is_account_starving |= !is_served && !account_has_some;
                    is_served
                });
                let next = if is_served { of_user.pop_front() } else { None };
                (next, of_user.is_empty())
            });
            *is_anybody_starving |= is_user_starving;
            (next, users.is_empty())
        })?;
        amounts.take(next.sender, next.amount);
        Some(next)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn user(account: u64, user: u64) -> SenderId {
        SenderId { account, user: 100 * account + user }
    }

    /// How often `amount` can be taken without waiting.
    fn take_all(queue: &mut FairQueue<&str>, sender: SenderId, amount: usize) -> usize {
        std::iter::from_fn(|| queue.try_take(sender, amount)).count()
    }

    fn served<'a>(queue: &mut FairQueue<&'a str>) -> Vec<&'a str> {
        std::iter::from_fn(|| queue.serve_next(|name| *name == "gone")).map(|next| next.waker).collect()
    }

    #[test]
    fn a_user_who_has_its_share_holds_up_nobody() {
        let mut queue = FairQueue::new(100, 0);
        assert_eq!(take_all(&mut queue, user(1, 1), 1), 80);
        queue.wait(user(1, 1), 1, "greedy");
        queue.wait(user(1, 2), 5, "gone");
        queue.wait(user(1, 2), 5, "same account");
        assert_eq!(served(&mut queue), ["same account"]);
        assert_eq!(queue.try_take(user(2, 1), 5), Some(5));
        queue.give_back(user(1, 1), 20);
        assert_eq!(served(&mut queue), ["greedy"]);
    }

    #[test]
    fn an_account_leaves_what_is_kept_however_many_users_it_has() {
        let mut queue = FairQueue::new(24, 8);
        let taken: Vec<_> = (1..5).map(|number| take_all(&mut queue, user(1, number), 1)).collect();
        assert_eq!(taken, [12, 3, 1, 0]);
        assert_eq!(queue.try_take(user(2, 1), 8), Some(8));
    }

    #[test]
    fn one_large_request_does_not_lock_out_the_other_users_of_its_account() {
        let mut queue = FairQueue::new(24, 8);
        assert_eq!(queue.try_take(user(1, 1), 21), Some(21));
        queue.wait(user(1, 1), 1, "same user");
        assert_eq!((served(&mut queue), queue.is_anybody_starving()), (vec![], false));
        queue.wait(user(2, 1), 16, "large");
        queue.wait(user(1, 2), 1, "second user");
        queue.wait(user(1, 3), 1, "third user");
        assert_eq!((served(&mut queue).len(), queue.is_anybody_starving()), (1, true));
        queue.wait(user(3, 1), 2, "other account");
        assert_eq!(served(&mut queue), ["other account"]);
    }

    #[test]
    fn accounts_take_turns_however_many_users_wait() {
        let mut queue = FairQueue::new(1000, 0);
        assert_eq!(queue.try_take(SenderId::NODE, 5000), Some(1000));
        for number in 1..4 {
            queue.wait(user(1, number), 1, "many");
        }
        queue.wait(user(2, 1), 1, "one");
        assert_eq!(served(&mut queue), [""; 0]);
        queue.give_back(SenderId::NODE, 1000);
        assert_eq!(served(&mut queue), ["many", "one", "many", "many"]);
    }

    #[test]
    fn a_large_request_is_passed_only_by_those_who_have_nothing() {
        for large in [user(1, 2), user(2, 1)] {
            let mut queue = FairQueue::new(100, 0);
            assert_eq!(take_all(&mut queue, user(1, 1), 10), 8);
            queue.wait(large, 50, "large");
            queue.wait(user(1, 1), 10, "busy");
            queue.wait(user(3, 1), 1, "new");
            assert_eq!(served(&mut queue), ["new"]);
            queue.give_back(user(1, 1), 20);
            assert_eq!((served(&mut queue), queue.try_take(user(1, 1), 1)), (vec![], None));
            queue.give_back(user(1, 1), 20);
            assert_eq!(served(&mut queue), ["large"]);
        }
    }

    #[test]
    fn an_account_gets_half_for_what_it_can_do_without() {
        let mut queue = FairQueue::<()>::new(64, 0);
        let mut spare =
            |account| (1..64).filter_map(|number| queue.take_spare(user(account, number), 1)).count();
        assert_eq!([1, 2, 3, 4].map(&mut spare), [32, 16, 8, 0]);
    }
}
