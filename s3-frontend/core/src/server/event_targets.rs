//! The targets that receive the notifications of buckets.

pub use buckets_engine::api::Undelivered;
use serde::{Deserialize, Serialize};
use std::fmt::Debug;

const ONLY_CONFIGURED: &str = "this node reaches only the targets of its configuration";

/// The result of sending a notification. An error explains why the target did not accept the notification.
pub type Delivered = Result<(), Undelivered>;

/// The address of a target, including its secrets. It is part of the record of a stored target.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TargetAddress {
    /// The target's URL. Its scheme determines the kind of target.
    pub url: String,
    /// The token for the `Authorization` header of a webhook.
    pub token: Option<String>,
}

impl TargetAddress {
    /// A query parameter of a PostgreSQL URL. If it is `true`, `sslmode=require` and `sslmode=verify-ca` have
    /// the meanings that they have in libpq. Without the parameter, both modes verify the certificate fully.
    /// The client library node-postgres has a parameter with the same name and meaning.
    pub const LIBPQ_PARAMETER: &str = "uselibpqcompat";

    /// Returns this PostgreSQL address with [`TargetAddress::LIBPQ_PARAMETER`] set to `true`.
    pub fn with_libpq_modes(mut self) -> TargetAddress {
        let separator = if self.url.contains('?') { '&' } else { '?' };
        self.url += &format!("{separator}{}=true", TargetAddress::LIBPQ_PARAMETER);
        self
    }

    /// Creates an address without validating it.
    pub fn new(url: String, token: Option<String>) -> TargetAddress {
        TargetAddress { url, token }
    }
}

impl Debug for TargetAddress {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("TargetAddress").finish_non_exhaustive()
    }
}

/// Delivers notifications, both to the targets in the node's configuration and to the targets that are stored
/// in the deployment.
pub trait EventTargets: Debug + Send + Sync {
    /// Returns whether the configuration has a target with this name.
    fn has(&self, name: &str) -> bool;
    /// Returns whether accounts other than the default account may also use the target.
    fn is_shared(&self, name: &str) -> bool;
    /// Lists all configured targets, for administrators.
    fn list(&self) -> Vec<buckets_admin_api::EventTarget> {
        Vec::new()
    }
    /// Sends a JSON document to the target `name`. `answer` is called later, on any thread.
    fn deliver(&self, name: &str, document: String, answer: Box<dyn FnOnce(Delivered) + Send>);
    /// Returns the address of a target in the configuration.
    fn address(&self, _name: &str) -> Option<TargetAddress> {
        None
    }
    /// Checks whether an address is well-formed, and passes the result to `answer`. It opens no connection,
    /// and its error quotes no part of the address.
    fn check(&self, _address: TargetAddress, answer: Box<dyn FnOnce(Result<(), String>) + Send>) {
        answer(Err(ONLY_CONFIGURED.to_owned()));
    }
    /// Like [`EventTargets::deliver`], but for a stored target with this name and address.
    fn deliver_to(
        &self,
        _name: &str,
        _address: TargetAddress,
        _document: String,
        answer: Box<dyn FnOnce(Delivered) + Send>,
    ) {
        answer(Err(Undelivered::ForNow(ONLY_CONFIGURED.to_owned())));
    }
}
