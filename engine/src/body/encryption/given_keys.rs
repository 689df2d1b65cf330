//! The master keys that the operator gives to a node, and their replacement while the node runs.
//!
//! What must hold:
//! - A failed reload changes nothing.
//! - A key that a reload has replaced stays in memory, and only decrypts. So a running node can always encrypt
//!   the deployment key with its new master keys.

use super::{Key, MasterKeys};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, mpsc};

/// Takes the master keys that a source has read, or the reason why the source could not read them.
pub type KeysRead = Box<dyn FnOnce(Result<MasterKeys, String>) + Send>;

/// The configured master keys, which all cores of a node share. They are empty until a key service has
/// provided them.
#[derive(Default)]
pub struct GivenMasterKeys {
    state: Mutex<State>,
    source: OnceLock<Box<dyn Fn(KeysRead) + Send + Sync>>,
}

#[derive(Default)]
struct State {
    current: Option<MasterKeys>,
    replaced: Vec<Key>,
    /// How often the keys have changed since the node got its first keys.
    changes: u64,
}

impl std::fmt::Debug for GivenMasterKeys {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.get().fmt(f)
    }
}

impl From<MasterKeys> for GivenMasterKeys {
    fn from(keys: MasterKeys) -> GivenMasterKeys {
        let state = State { current: Some(keys), ..State::default() };
        GivenMasterKeys { state: Mutex::new(state), source: OnceLock::new() }
    }
}

impl GivenMasterKeys {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the keys that were set last.
    pub fn get(&self) -> Option<MasterKeys> {
        self.state().current.clone()
    }

    /// Makes `keys` the current keys. Returns whether the current keys have changed.
    pub fn set(&self, keys: MasterKeys) -> bool {
        let mut state = self.state();
        let fingerprints = keys.fingerprints();
        let Some(former) = state.current.replace(keys) else { return true };
        if former.fingerprints() == fingerprints {
            return false;
        }
        state.replaced.extend(former.keys);
        state.replaced.sort_unstable();
        state.replaced.dedup();
        state.changes += 1;
        true
    }

    /// Lets [`GivenMasterKeys::reload`] call `source`, which must not block, and must deliver its results in
    /// the order of the calls. Only the first source counts.
    pub fn reload_from(&self, source: impl Fn(KeysRead) + Send + Sync + 'static) {
        self.source.get_or_init(|| Box::new(source));
    }

    /// Begins to read the keys again, and logs the outcome. The receiver gets `true` once the node uses the
    /// keys that the source has now. Returns `None` if the keys have no source that can change.
    pub fn reload(self: &Arc<Self>) -> Option<mpsc::Receiver<bool>> {
        let (done, outcome) = mpsc::channel();
        let given = self.clone();
        self.source.get()?(Box::new(move |read| {
            let is_changed = read.map(|keys| given.set(keys));
            match &is_changed {
                Ok(true) => tracing::info!("the node has new master keys"),
                Ok(false) => {}
                Err(why) => tracing::error!("the former master keys stay in use: {why}"),
            }
            // Fails if nobody waits for the outcome, as after SIGHUP.
            let _ = done.send(is_changed.is_ok());
        }));
        Some(outcome)
    }

    pub(crate) fn has_source(&self) -> bool {
        self.source.get().is_some()
    }

    pub(crate) fn changes(&self) -> u64 {
        self.state().changes
    }

    pub(super) fn replaced(&self) -> Vec<Key> {
        self.state().replaced.clone()
    }
}
