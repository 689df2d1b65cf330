//! What receives the notifications of buckets.

use std::fmt::Debug;

/// The result of a notification: an error says why the target did not accept it.
pub type Delivered = Result<(), String>;

/// Why a target did not accept a notification.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Undelivered {
    /// It may accept it later.
    #[error("{0}")]
    ForNow(String),
    /// It refuses this very notification, and would do so again: it is too large, for example.
    #[error("{0}")]
    ForGood(String),
}

/// The targets that the configuration names.
pub trait EventTargets: Debug + Send + Sync {
    /// Whether there is one of this name.
    fn has(&self, name: &str) -> bool;
    /// Whether other accounts than the default one may use it, too.
    fn is_shared(&self, name: &str) -> bool;
    /// All of them, for administrators.
    fn list(&self) -> Vec<buckets_admin_api::EventTarget> {
        Vec::new()
    }
    /// Sends a JSON document to it. `answer` is called later, on any thread.
    fn send(&self, name: &str, document: String, answer: Box<dyn FnOnce(Delivered) + Send>);
    /// The same, for targets that can tell whether it helps to send a document again.
    fn deliver(&self, name: &str, document: String, answer: Box<dyn FnOnce(Result<(), Undelivered>) + Send>) {
        self.send(name, document, Box::new(|delivered| answer(delivered.map_err(Undelivered::ForNow))));
    }
}
