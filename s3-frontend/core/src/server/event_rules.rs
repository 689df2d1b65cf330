//! A core's cache of the notification and replication rules of buckets.

use super::Shared;
use super::clock_cache::ClockCache;
use crate::protocol::s3::notification::NotificationRules;
use buckets_engine::api::{BucketDocument, BucketInfo, DocumentId};
use buckets_ring::id::BucketId;
use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

/// Maximum number of buckets whose rules are cached.
const KNOWN_MAX: usize = 1000;

/// A bucket with its notification and replication rules.
#[derive(Clone)]
pub struct Known {
    pub bucket: Arc<BucketInfo>,
    pub rules: Rc<NotificationRules>,
}

/// The rules of a bucket cannot be read at the moment.
#[derive(Clone, Copy, Debug)]
pub struct UnreadableRules;

/// The cached rules of the buckets that a core has used recently, with the id of each rules document.
pub(super) type KnownRules = RefCell<ClockCache<BucketId, (Option<DocumentId>, Known), KNOWN_MAX>>;

impl Shared {
    /// Calls `look` with the cached rules of a bucket and the id of their document, or returns `None` if no rules
    /// are cached. The rules may be outdated.
    pub fn look_at_cached_rules<T>(
        &self,
        id: BucketId,
        look: impl FnOnce(Option<DocumentId>, &NotificationRules) -> T,
    ) -> Option<T> {
        self.known_rules.borrow().get(&id).map(|(document, known)| look(*document, &known.rules))
    }

    /// Returns the notification and replication rules of a bucket. `expected` identifies the rules that were
    /// in force when an event happened. The expected rules are returned if they are cached. Otherwise the
    /// result is the current rules, which may differ.
    ///
    /// Returns `Ok(None)` if the bucket has been removed.
    pub async fn event_rules(
        &self,
        id: BucketId,
        expected: Option<DocumentId>,
    ) -> Result<Option<Known>, UnreadableRules> {
        let is_expected = |known: &Option<DocumentId>| known.is_some() && *known == expected;
        if let Some((_, known)) = self.known_rules.borrow().get(&id).filter(|(known, _)| is_expected(known)) {
            return Ok(Some(known.clone()));
        }
        // Fast path: validate the cached rules through the bucket's name, which avoids searching all buckets
        // for the id.
        if expected.is_none()
            && let Some((document, known)) = self.known_rules.borrow().get(&id)
            && self.store.look_at_bucket(&known.bucket.name, |bucket| {
                bucket.id == id && bucket.settings.notification == *document
            }) == Some(true)
        {
            return Ok(Some(known.clone()));
        }
        let Some(bucket) = self.store.bucket_with_id(id).await.map_err(|_| UnreadableRules)? else {
            return Ok(None);
        };
        let document = bucket.settings.notification;
        if let Some((_, known)) = self.known_rules.borrow().get(&id).filter(|(known, _)| *known == document) {
            return Ok(Some(known.clone()));
        }
        let mut rules = NotificationRules::default();
        if let Some(document) = document {
            let text = self
                .store
                .document(&bucket.name, BucketDocument::Notification)
                .await
                .map_err(|_| UnreadableRules)?;
            // Fail if the text does not match the document id in the bucket's settings, which happens while
            // the rules are being changed.
            let text = text.filter(|text| DocumentId::of(text) == document).ok_or(UnreadableRules)?;
            rules = serde_json::from_slice(&text).map_err(|_| UnreadableRules)?;
        }
        let known = Known { bucket, rules: Rc::new(rules) };
        self.known_rules.borrow_mut().insert(id, (document, known.clone()), 1);
        Ok(Some(known))
    }
}
