//! The events of a bucket as they happen, for a client that listens: `ListenBucketNotification` of MinIO.

use super::event_record::{Recipient, document};
use super::live_streams::{INTERVAL, STREAM_TIME_MAX, Slots};
use super::receiver::Receiver;
use crate::protocol::s3::notification::NotificationRule;
use crate::server::Shared;
use crate::server::admission::{SenderId, Taken, account_hash};
use buckets_engine::api::{BodyBlock, BucketInfo, FeedPosition, ObjectError, Requester};
use buckets_env::Instant;
use std::sync::Arc;

/// Changes that are read at once.
const CHANGES_MAX: usize = 1000;

/// A document without events. MinIO's SDK for Go asks for these, and takes every other line without JSON for an error.
const PING: &[u8] = b"{\"Records\":null}\n";

/// What a client gets.
pub(crate) struct Listener {
    pub(crate) wanted: NotificationRule,
    /// Whether the events say who sent the requests.
    pub(crate) with_requester: bool,
    /// Whether a [`PING`] tells it that the connection lives, instead of a space.
    pub(crate) wants_pings: bool,
    /// Whether a [`PING`] completes the last line. After a line of only spaces, `mc watch` fails instead of asking again.
    pub(crate) needs_last_ping: bool,
}

/// Reads the change feed of a bucket from a position on.
pub struct EventStream {
    slots: Slots,
    _slot: Taken,
    receiver: Receiver,
    bucket: Arc<BucketInfo>,
    listener: Listener,
    position: FeedPosition,
    /// Whether to look for events at once.
    has_more: bool,
    /// When to look for them otherwise.
    due: Instant,
    /// Known from the first event on.
    until: Option<Instant>,
    has_ended: bool,
}

impl EventStream {
    /// `None` if there are too many already. It counts for its sender, and for the account of the bucket, who decides who may listen.
    pub(crate) fn new(
        shared: &Shared,
        receiver: Receiver,
        bucket: Arc<BucketInfo>,
        listener: Listener,
        position: FeedPosition,
    ) -> Option<EventStream> {
        let slots = &shared.live_streams.of_events;
        let account = account_hash(shared, &bucket.owner.to_string());
        Some(EventStream {
            slots: slots.clone(),
            _slot: slots.take(SenderId { account, ..shared.store.sender() })?,
            receiver,
            bucket,
            listener,
            position,
            // The client waits for the head of the response.
            has_more: true,
            due: Instant::default(),
            until: None,
            has_ended: false,
        })
    }

    /// New events, one on each line after a sign that the connection lives. `None`: it has ended.
    pub(crate) async fn next(&mut self, shared: &Shared) -> Option<BodyBlock> {
        if self.has_ended {
            return None;
        }
        let lines = self.next_lines(shared).await;
        self.has_ended = lines.is_none();
        lines.or_else(|| self.listener.needs_last_ping.then(|| BodyBlock::Inline(PING.to_vec().into())))
    }

    async fn next_lines(&mut self, shared: &Shared) -> Option<BodyBlock> {
        let Shared { env, store, options, .. } = shared;
        let until = *self.until.get_or_insert_with(|| env.now().after(STREAM_TIME_MAX));
        // A client misses what happens while it connects again, and MinIO's clients do not expect that.
        if env.now() >= until && !options.is_as_minio() {
            return None;
        }
        let Listener { wanted, with_requester, wants_pings, .. } = &self.listener;
        let mut lines = if *wants_pings { PING.to_vec() } else { b" ".to_vec() };
        if !self.has_more {
            env.sleep(INTERVAL).await;
        }
        self.receiver.check(shared).ok()?;
        if !self.has_more && env.now() < self.due {
            return Some(BodyBlock::Inline(lines.into()));
        }
        self.due = env.now().after(self.slots.pause(self.position.last.len()));
        match store.feed(&self.bucket.name, Some(&self.position), CHANGES_MAX).await {
            Ok(Some(page)) => {
                for mut change in page.changes {
                    if let Some(requester) = change.requester.as_mut().filter(|_| !with_requester) {
                        *requester = Requester::default();
                    }
                    if let Some(event) = document(options, &self.bucket, wanted, &change, Recipient::Listener)
                    {
                        lines.extend_from_slice(event.to_string().as_bytes());
                        lines.push(b'\n');
                    }
                }
                (self.position, self.has_more) = (page.next, page.has_more);
            }
            // The feed was switched off.
            Ok(None) | Err(ObjectError::NoSuchBucket) => return None,
            // A partition has no leader now.
            Err(_) => self.has_more = false,
        }
        Some(BodyBlock::Inline(lines.into()))
    }
}
