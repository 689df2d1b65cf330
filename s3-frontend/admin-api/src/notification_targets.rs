//! Targets of notifications, for the administrators who add and remove them.

use serde::{Deserialize, Serialize};

/// GET: a list of [`NotificationTargetInfo`], ordered by name. POST: a [`NotificationTargetChange`].
pub const NOTIFICATION_TARGETS_PATH: &str = "/buckets/admin/v1/notification/targets";
/// POST: a [`ReleaseEvents`]. The answer is the number of events that were released.
pub const SET_ASIDE_EVENTS_PATH: &str = "/buckets/admin/v1/notification/set-aside";

/// Sends again or discards the events that are set aside, because their target could not store them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub enum ReleaseEvents {
    Resend { target: String },
    Discard { target: String },
}

/// A notification target without its secrets, as the responding node sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase")]
pub struct NotificationTargetInfo {
    pub name: String,
    /// The ARN by which notification rules refer to the target.
    pub arn: String,
    /// The target's URL; `null` if the node cannot decrypt the target's settings.
    pub url: Option<String>,
    /// Whether accounts other than the default account may use the target.
    pub is_shared: bool,
    /// Whether the target is defined in the node's configuration.
    pub is_configured: bool,
    /// The number of events waiting for the target, summed over the nodes that responded.
    pub waiting: u64,
    /// The number of events that are set aside, because the target could not store them.
    #[serde(default)]
    pub set_aside: u64,
    /// Why the target is not receiving events; `null` if no reason is known.
    pub failure: Option<String>,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase", deny_unknown_fields)]
pub enum NotificationTargetChange {
    /// Adds a target. It replaces any target with the same name, and receives the events that were waiting
    /// for that target. The receiver need not be running yet.
    Add {
        name: String,
        url: String,
        /// The token to send in the `Authorization` header of a webhook's requests.
        token: Option<String>,
        #[serde(default)]
        is_shared: bool,
    },
    /// Removes a target. Refused while a rule refers to the target or events are waiting for it.
    Remove { name: String },
}
