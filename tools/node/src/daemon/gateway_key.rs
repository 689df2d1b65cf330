//! Stops the start of a gateway that lacks the master key of the stored secrets, and so could serve no user.
//!
//! What must hold: a gateway that only waits for its key service keeps running, and so does a gateway that loses
//! the key later, because both recover by themselves.

use buckets_engine::object::store::Store;
use signal_hook::iterator::Handle;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(50);

pub(super) const REFUSAL: &str = "this gateway lacks the master key that decrypts the secret keys of users: give it the master key of the \
                                  nodes, in BUCKETS_MASTER_KEYS or master_keys";

/// The check of one start. Clones share their verdict.
#[derive(Clone)]
pub(super) struct KeyCheck {
    /// Closing these signals stops the daemon.
    signals: Handle,
    has_failed: Arc<AtomicBool>,
}

impl KeyCheck {
    pub(super) fn new(signals: Handle) -> KeyCheck {
        KeyCheck { signals, has_failed: Arc::default() }
    }

    pub(super) async fn run(self, store: Store) {
        while !store.has_loaded_identities() {
            store.env().sleep(POLL_INTERVAL).await;
        }
        if store.lacks_key_of_secrets() {
            self.has_failed.store(true, Ordering::SeqCst);
            self.signals.close();
        }
    }

    pub(super) fn has_failed(&self) -> bool {
        self.has_failed.load(Ordering::SeqCst)
    }
}
