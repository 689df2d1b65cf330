//! Reports reads to the notification rules that name MinIO's `s3:ObjectAccessed` events.

use crate::server::call::Call;
use crate::server::logs::requester::requester;
use buckets_engine::api::{Event, EventDetails, ObjectInfo, ReadKind};

/// The event of a read that may still fail. It is empty if no rule calls for the event.
#[must_use]
pub(super) struct ReadEvent(Option<Box<Event>>);

impl ReadEvent {
    pub(super) fn new(call: &Call<'_>, kind: ReadKind, object: &ObjectInfo) -> ReadEvent {
        let rules = call.look_at_bucket(|bucket| Some((bucket.id, bucket.settings.notification?))).flatten();
        let details = || EventDetails {
            requester: requester(call).map(|requester| *requester),
            ..EventDetails::of_read(kind, call.key(), object, call.env.unix_millis())
        };
        ReadEvent(rules.and_then(|rules| call.store.event_of_read(rules, kind, call.key(), details)))
    }

    /// Sends the event in the background, because the read has succeeded.
    pub(super) fn send(self, call: &Call<'_>) {
        if let Some(event) = self.0 {
            call.store.report_read(*event);
        }
    }
}
