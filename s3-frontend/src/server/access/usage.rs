//! What buckets and accounts with a quota hold.
//!
//! What must hold: a quota never holds up writes. A core asks for the usage of a bucket once a second, and decides with the last answer
//! meanwhile. So clients can exceed a quota by what they write in a second or two. For accounts it asks every ten seconds, because the answer
//! is about all buckets, and less often where that takes long.

use buckets_engine::api::{AccountId, BucketInfo, ObjectError, Usage};
use buckets_engine::object::store::Store;
use buckets_env::{Env, Instant};
use buckets_ring::id::BucketId;
use futures::channel::oneshot;
use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::rc::Rc;
use std::time::Duration;

const AGE_MAX: Duration = Duration::from_secs(1);
/// How long a write waits for partitions without a leader.
const TIMEOUT: Duration = Duration::from_secs(1);
/// Buckets whose usage is remembered.
const KNOWN_MAX: usize = 1000;
/// The pause after an answer about all accounts is a hundred times as long as the answer took, within these limits.
const ACCOUNTS_PAUSE_MIN: Duration = Duration::from_secs(10);
const ACCOUNTS_PAUSE_MAX: Duration = Duration::from_secs(60);
const ACCOUNTS_TIMEOUT: Duration = Duration::from_secs(60);
/// Only writes ask. If none has come for so long after the pause, the last answer may be of any age, and the next write waits for a new one.
const ACCOUNTS_OVERDUE_MAX: Duration = Duration::from_secs(2);

pub(crate) struct UsageCache {
    store: Store,
    buckets: RefCell<HashMap<BucketId, Known>>,
    accounts: Rc<AccountUsages>,
}

#[derive(Clone, Copy)]
struct Known {
    usage: Option<Usage>,
    /// When it has to be asked for again.
    due: Instant,
}

impl UsageCache {
    pub(super) fn new(store: Store) -> UsageCache {
        UsageCache { store, buckets: RefCell::default(), accounts: Rc::default() }
    }

    /// What a bucket holds; `None` if that is not known yet, or some partitions do not answer.
    pub(crate) async fn get(&self, bucket: &BucketInfo) -> Option<Usage> {
        let env = self.store.env();
        let now = env.now();
        let known = self.buckets.borrow().get(&bucket.id).copied();
        if let Some(known) = known.filter(|known| now < known.due) {
            return known.usage;
        }
        let last = known.and_then(|known| known.usage);
        // Others do not ask meanwhile.
        self.remember(bucket.id, Known { usage: last, due: now.after(TIMEOUT) });
        let asked = env.timeout(TIMEOUT, Box::pin(self.store.usage(&bucket.name))).await;
        let usage = asked.and_then(Result::ok).or(last);
        self.remember(bucket.id, Known { usage, due: env.now().after(AGE_MAX) });
        usage
    }

    fn remember(&self, bucket: BucketId, new: Known) {
        let mut known = self.buckets.borrow_mut();
        if known.len() >= KNOWN_MAX {
            known.clear();
        }
        known.insert(bucket, new);
    }

    /// What all buckets of an account hold together; `None` if that is not known yet.
    pub(crate) async fn of_account(&self, account: AccountId) -> Option<Usage> {
        self.accounts.get(self.store.env(), account, || usage_of_accounts(self.store.clone())).await
    }
}

async fn usage_of_accounts(store: Store) -> Result<HashMap<AccountId, Usage>, ObjectError> {
    let (usages, mut accounts) = (store.usage_of_all().await?, HashMap::<_, Usage>::new());
    for bucket in store.buckets().await? {
        *accounts.entry(bucket.owner).or_default() += usages.get(&bucket.id).copied().unwrap_or_default();
    }
    Ok(accounts)
}

/// What the accounts hold. One answer is about all of them.
#[derive(Default)]
struct AccountUsages {
    last: RefCell<Option<HashMap<AccountId, Usage>>>,
    /// When to ask again.
    due: Cell<Instant>,
}

impl AccountUsages {
    async fn get<F>(self: &Rc<Self>, env: &Env, account: AccountId, ask: impl FnOnce() -> F) -> Option<Usage>
    where
        F: Future<Output = Result<HashMap<AccountId, Usage>, ObjectError>> + 'static,
    {
        let (now, due) = (env.now(), self.due.get());
        if due <= now {
            let answered = self.refresh(env, ask());
            if self.last.borrow().is_none() || now.since(due) > ACCOUNTS_OVERDUE_MAX {
                env.timeout(TIMEOUT, answered).await;
            }
        }
        Some(self.last.borrow().as_ref()?.get(&account).copied().unwrap_or_default())
    }

    /// Asks in the background. The result tells when that has ended.
    fn refresh(
        self: &Rc<Self>,
        env: &Env,
        ask: impl Future<Output = Result<HashMap<AccountId, Usage>, ObjectError>> + 'static,
    ) -> oneshot::Receiver<()> {
        let (ended, end) = oneshot::channel();
        let (accounts, task_env, start) = (self.clone(), env.clone(), env.now());
        // Others do not ask meanwhile.
        self.due.set(start.after(ACCOUNTS_TIMEOUT));
        env.spawn(async move {
            if let Some(Ok(usages)) = task_env.timeout(ACCOUNTS_TIMEOUT, ask).await {
                accounts.last.replace(Some(usages));
            }
            let now = task_env.now();
            let pause = (now.since(start) * 100).clamp(ACCOUNTS_PAUSE_MIN, ACCOUNTS_PAUSE_MAX);
            accounts.due.set(now.after(pause));
            let _ = ended.send(());
        });
        end
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use buckets_env::sim::Simulation;

    #[test]
    fn an_answer_that_takes_long_counts_for_all_accounts_and_holds_up_no_write() {
        let work = async |env: Env| {
            let (accounts, asked) = (Rc::new(AccountUsages::default()), Cell::new(0));
            let other = AccountId::parse("123456789012").unwrap();
            // What a write learns, and how many seconds it waits.
            let get = async |account| {
                let start = env.now();
                let ask = || {
                    asked.set(asked.get() + 1);
                    let (env, bytes) = (env.clone(), asked.get());
                    async move {
                        env.sleep(Duration::from_secs(3)).await;
                        let usage = Usage { bytes, ..Usage::default() };
                        Ok(HashMap::from([(AccountId::DEFAULT, usage), (other, usage)]))
                    }
                };
                let usage = accounts.get(&env, account, ask).await;
                (usage.map(|usage| usage.bytes), env.now().since(start).as_secs())
            };
            assert_eq!(get(other).await, (None, 1));
            assert_eq!(get(other).await, (None, 0));
            env.sleep(Duration::from_secs(3)).await;
            assert_eq!(get(other).await, (Some(1), 0));
            assert_eq!(get(AccountId::DEFAULT).await, (Some(1), 0));
            env.sleep(ACCOUNTS_PAUSE_MAX).await;
            assert_eq!(get(other).await, (Some(1), 0));
            env.sleep(Duration::from_secs(4)).await;
            assert_eq!(get(other).await, (Some(2), 0));
            assert_eq!(asked.get(), 2);
        };
        Simulation::new(0).node("node").run(0, work);
    }

    #[test]
    fn the_first_write_after_a_quiet_time_is_decided_with_a_new_answer() {
        let work = async |env: Env| {
            let accounts = Rc::new(AccountUsages::default());
            for bytes in [100, 0] {
                let usage = Usage { bytes, ..Usage::default() };
                let ask = || std::future::ready(Ok(HashMap::from([(AccountId::DEFAULT, usage)])));
                assert_eq!(accounts.get(&env, AccountId::DEFAULT, ask).await, Some(usage));
                env.sleep(Duration::from_secs(3600)).await;
            }
        };
        Simulation::new(0).node("node").run(0, work);
    }
}
