//! The events of a key keep their order through splits, in notifications and in the change feed.

use super::{OBJECTS, one_node, split};
use crate::events::notify;
use crate::model::{BUCKET, Content, put};
use crate::nodes::grow::key;
use crate::nodes::{run_partition, wait_until, with_bucket};
use buckets_engine::api::{
    ConfirmLead, Event, EventDetails, EventHandler, Notifications, Undelivered, WriteCondition,
};
use buckets_engine::object::store::Store;
use buckets_env::sim::sweep;
use bytes::Bytes;
use futures::FutureExt;
use futures::future::{LocalBoxFuture, ready};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

/// The sizes of the writes of each key, in order.
type Sizes = BTreeMap<String, Vec<u64>>;

#[derive(Default)]
struct Target {
    /// Whether the target refuses the notification of the first write of each key. It would still accept the
    /// later notifications.
    refuses_first: Cell<bool>,
    accepted: RefCell<Sizes>,
}

fn details(notification: &[u8]) -> EventDetails {
    serde_json::from_slice(notification).unwrap()
}

impl EventHandler for Target {
    fn route<'a>(&'a self, event: &'a Event) -> LocalBoxFuture<'a, Option<Notifications>> {
        let text = Bytes::from(serde_json::to_vec(&event.details).unwrap());
        ready(Some(vec![("target".to_owned(), text)])).boxed_local()
    }

    fn notify<'a>(
        &'a self,
        _: &'a str,
        notification: &'a [u8],
        _: &'a ConfirmLead,
    ) -> LocalBoxFuture<'a, Result<Option<Bytes>, Undelivered>> {
        let EventDetails { key, size, .. } = details(notification);
        if size == 1 && self.refuses_first.get() {
            return ready(Err(Undelivered::ForNow("it refuses".to_owned()))).boxed_local();
        }
        self.accepted.borrow_mut().entry(key).or_default().push(size);
        ready(Ok(None)).boxed_local()
    }

    fn object_key(&self, _: &str, notification: &[u8]) -> Option<String> {
        Some(details(notification).key)
    }
}

/// Writes `len` bytes to each key.
async fn write(store: &Store, len: u64) {
    for number in 0..OBJECTS {
        put(store, &key(number), Content { seed: 2, len }, WriteCondition::Always).await.unwrap();
    }
}

/// Returns the expected sizes after [`write`] was called with each size from 1 to `last`.
fn written(last: u64) -> Sizes {
    (0..OBJECTS).map(|number| (key(number), (1..=last).collect())).collect()
}

#[test]
fn notifications_from_before_a_split_are_not_overtaken() {
    sweep(0..2, |seed| {
        run_partition(seed, one_node(), async |_, nodes, env| {
            let store = with_bucket(nodes, &env).await;
            let target = Rc::new(Target::default());
            target.refuses_first.set(true);
            store.handle_events(target.clone());
            notify(&store, false).await;
            for len in 1..=2 {
                write(&store, len).await;
                split(&store).await;
            }
            write(&store, 3).await;
            env.sleep(Duration::from_secs(10)).await;
            assert_eq!(*target.accepted.borrow(), Sizes::new());
            target.refuses_first.set(false);
            let have_last = || target.accepted.borrow().values().filter(|sizes| sizes.contains(&3)).count();
            wait_until(&env, "all notifications have arrived", async || have_last() == OBJECTS).await;
            assert_eq!(target.accepted.take(), written(3));
        });
    });
}

#[test]
fn a_position_in_the_change_feed_from_before_a_split_misses_and_repeats_nothing() {
    sweep(0..2, |seed| {
        run_partition(seed, one_node(), async |_, nodes, env| {
            let store = with_bucket(nodes, &env).await;
            store.handle_events(Rc::new(Target::default()));
            notify(&store, true).await;
            let first = store.feed_end(BUCKET).await.unwrap().unwrap();
            let mut position = first.clone();
            let mut sizes = Sizes::new();
            for len in 1..=3 {
                if len > 1 {
                    split(&store).await;
                }
                write(&store, len).await;
                env.sleep(Duration::from_secs(2)).await;
                // Before each split, the reader stops in the middle of the available changes.
                loop {
                    let page = store.feed(BUCKET, Some(&position), 6).await.unwrap().unwrap();
                    for change in page.changes {
                        sizes.entry(change.key).or_default().push(change.size);
                    }
                    position = page.next;
                    if len < 3 || !page.has_more {
                        break;
                    }
                }
            }
            assert_eq!(sizes, written(3));
            let all = store.feed(BUCKET, Some(&first), 1000).await.unwrap().unwrap();
            assert_eq!(all.changes.len(), 3 * OBJECTS);
        });
    });
}
