//! MinIO's two formats for storing events in a database.

use super::notification::Notification;
use super::parameter;
use reqwest::Url;
use serde_json::json;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Format {
    /// Stores the last change of each object.
    Namespace,
    /// Stores all events.
    Access,
}

/// How an event changes the entries in the database.
pub(super) enum Change {
    /// Replaces the entry of the event's object.
    Set,
    /// Removes the entry of the event's object.
    Remove,
    Append,
}

impl Format {
    pub(super) fn from_url(url: &Url) -> Result<Format, String> {
        match parameter(url, "format").as_deref() {
            None | Some("namespace") => Ok(Format::Namespace),
            Some("access") => Ok(Format::Access),
            Some(_) => Err("format: expected namespace or access".to_owned()),
        }
    }

    /// Whether the format leaves `event` out. The event of a read can arrive after later changes of its object,
    /// and would then bring back an outdated or removed entry.
    pub(super) fn leaves_out(self, event: &Notification) -> bool {
        self == Format::Namespace && event.event_name.starts_with("s3:ObjectAccessed:")
    }

    /// Returns how `event` changes the entries. As in MinIO, creating a delete marker sets an entry instead
    /// of removing it.
    pub(super) fn change(self, event: &Notification) -> Change {
        match (self, event.event_name.as_str()) {
            (Format::Access, _) => Change::Append,
            (Format::Namespace, "s3:ObjectRemoved:Delete" | "s3:LifecycleExpiration:Delete") => {
                Change::Remove
            }
            (Format::Namespace, _) => Change::Set,
        }
    }
}

/// Returns the JSON value that is stored in the database for an event.
pub(super) fn entry(event: &Notification) -> String {
    json!({ "Records": event.records }).to_string()
}
