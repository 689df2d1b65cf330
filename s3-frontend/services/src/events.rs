//! Determines the targets that a bucket's rules specify for an event, and delivers the event to them.

use crate::replication::{self, Change, LARGE_BYTES_MIN, rule_changes};
use crate::{notification_targets, sites};
use buckets_engine::api::{
    AccountId, ConfirmLead, DocumentId, Event, EventHandler, Notifications, ReadKind, SiteChange,
    site_of_queue,
};
use buckets_ring::id::BucketId;
use buckets_s3_core::protocol::date::parse_iso8601_millis;
use buckets_s3_core::server::Shared;
use buckets_s3_core::server::event_rules::Known;
use buckets_s3_core::server::event_targets::Undelivered::{self, ForNow};
use buckets_s3_core::server::streams::event_record::{Recipient, document};
use bytes::Bytes;
use futures::FutureExt;
use futures::future::LocalBoxFuture;
use serde_json::Value;
use std::rc::{Rc, Weak};

/// Routes and delivers the events of the partitions that one core leads.
pub(super) struct EventSender(Weak<Shared>);

impl EventSender {
    pub(super) fn new(shared: &Rc<Shared>) -> EventSender {
        EventSender(Rc::downgrade(shared))
    }

    async fn find_route(&self, event: &Event) -> Option<Notifications> {
        let shared = self.0.upgrade()?;
        // A bucket's last events are routed before the bucket is removed, so an event of a removed bucket
        // needs no notifications.
        let Some(known) = shared.event_rules(event.bucket, Some(event.rules)).await.ok()? else {
            return Some(Notifications::new());
        };
        let details = &event.details;
        let recipient = Recipient::Target { number: event.number };
        let mut notifications = Notifications::new();
        if details.target.is_none() {
            for rule in &known.rules.rules {
                let target =
                    notification_targets::names::of_stored_rule(&shared, &rule.arn).unwrap_or_default();
                // The target was shared when the rule was saved, but may no longer be.
                if known.bucket.owner != AccountId::DEFAULT
                    && notification_targets::is_private(&shared, &target)
                {
                    continue;
                }
                if notifications.iter().all(|(known, _)| *known != target)
                    && let Some(notification) =
                        document(&shared.options, &known.bucket, rule, details, recipient)
                {
                    notifications.push((target, notification.to_string().into()));
                }
            }
        }
        if let Some(rules) = &known.rules.replication {
            notifications.extend(replication::changes(rules, event.bucket, details));
            notifications.extend(rule_changes::paused_changes(&shared, &known.bucket, rules, details).await);
        }
        Some(notifications)
    }
}

/// Replicates a change to another deployment. Fails while the change's rule is disabled, and gives the change up
/// if the bucket no longer has a rule for it.
async fn replicate(
    shared: &Shared,
    target: &str,
    change: &[u8],
    confirm_lead: &ConfirmLead,
) -> Result<Option<Bytes>, String> {
    let change = Change::read(change)?;
    let known = shared.event_rules(change.bucket(), None).await;
    let known = known.map_err(|_| "the replication rules of the bucket cannot be read")?;
    let Some(Known { bucket, rules }) = &known else {
        replication::abandon(shared, target, &change).await;
        return Ok(None);
    };
    if let Some(rules) = &rules.replication {
        if let Some(rule) = change.rule(rules, target) {
            return replication::replicate(shared, &bucket.name, rules, rule, &change, confirm_lead).await;
        }
        if rule_changes::is_paused(rules, target, &change) {
            return Err(format!(
                "the replication rule of the bucket {} is disabled: enable the rule to send the waiting changes, or \
                 remove the rule to discard them",
                bucket.name
            ));
        }
    }
    rule_changes::give_up(shared, bucket, target, &change).await.map(|()| None)
}

impl EventHandler for EventSender {
    fn route<'a>(&'a self, event: &'a Event) -> LocalBoxFuture<'a, Option<Notifications>> {
        self.find_route(event).boxed_local()
    }

    fn may_want_read(&self, bucket: BucketId, rules: DocumentId, kind: ReadKind, key: &str) -> bool {
        let Some(shared) = self.0.upgrade() else { return false };
        let is_unwanted = shared.look_at_cached_rules(bucket, |document, cached| {
            document == Some(rules) && !cached.want_read(kind, key, shared.options.is_as_minio())
        });
        is_unwanted != Some(true)
    }

    fn notify<'a>(
        &'a self,
        target: &'a str,
        notification: &'a [u8],
        confirm_lead: &'a ConfirmLead,
    ) -> LocalBoxFuture<'a, Result<Option<Bytes>, Undelivered>> {
        async move {
            let shared = self.0.upgrade().ok_or_else(|| ForNow("the node is stopping".to_owned()))?;
            if let Some(queue) = site_of_queue(target) {
                return sites::deliver(&shared, queue, notification).await.map(|()| None).map_err(ForNow);
            }
            match replication::target_of_queue(target) {
                Some(target) => replicate(&shared, target, notification, confirm_lead).await.map_err(ForNow),
                None => {
                    let document = String::from_utf8_lossy(notification).into_owned();
                    notification_targets::deliver(&shared, target, document).await.map(|()| None)
                }
            }
        }
        .boxed_local()
    }

    fn is_large(&self, target: &str, notification: &[u8]) -> bool {
        if let Some((_, is_to_compare)) = site_of_queue(target) {
            return !is_to_compare
                && SiteChange::read(notification).is_some_and(|change| change.bytes() >= LARGE_BYTES_MIN);
        }
        replication::target_of_queue(target).is_some()
            && Change::read(notification).is_ok_and(|change| change.is_large())
    }

    fn is_refused(&self, target: &str, notification: &[u8]) -> bool {
        replication::target_of_queue(target).is_some()
            && Change::read(notification).is_ok_and(|change| change.is_refused())
    }

    fn is_paused(&self, target: &str, notification: &[u8]) -> bool {
        let paused = || {
            let target = replication::target_of_queue(target)?;
            let change = Change::read(notification).ok()?;
            self.0.upgrade()?.look_at_cached_rules(change.bucket(), |_, rules| {
                rules
                    .replication
                    .as_ref()
                    .is_some_and(|rules| rule_changes::is_paused(rules, target, &change))
            })
        };
        paused() == Some(true)
    }

    fn bucket_and_size(&self, change: &[u8]) -> Option<(BucketId, u64)> {
        Change::read(change).ok().map(|change| (change.bucket(), change.amount().bytes))
    }

    fn time_of(&self, target: &str, notification: &[u8]) -> Option<u64> {
        if site_of_queue(target).is_some() {
            return SiteChange::read(notification).map(|change| change.unix_ms);
        }
        if replication::target_of_queue(target).is_some() {
            return Change::read(notification).ok().map(|change| change.unix_ms());
        }
        let document: Value = serde_json::from_slice(notification).ok()?;
        let time = document["Records"][0]["eventTime"].as_str()?;
        u64::try_from(parse_iso8601_millis(time)?).ok()
    }

    fn object_key(&self, target: &str, notification: &[u8]) -> Option<String> {
        if site_of_queue(target).is_some() {
            return SiteChange::read(notification).map(|change| change.key);
        }
        if replication::target_of_queue(target).is_some() {
            return Change::read(notification).ok().map(Change::into_key);
        }
        // The `Key` field is `BUCKET/KEY`. Unlike the key inside `Records`, it is not URL-encoded.
        let document: Value = serde_json::from_slice(notification).ok()?;
        let (_, key) = document["Key"].as_str()?.split_once('/')?;
        Some(key.to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn queued_notifications_and_changes_name_their_exact_keys() {
        let sender = EventSender(Weak::new());
        let key_of = |target: &str, queued: &Value| sender.object_key(target, queued.to_string().as_bytes());
        let bucket = [7u8; 16];
        for key in ["a", "/a//b/", "a b+c%20d", "\u{e4}\"\n"] {
            let notification = json!({ "Key": format!("photos/{key}"), "Records": [] });
            assert_eq!(key_of("orders", &notification).as_deref(), Some(key));
            let change = json!({ "bucket": bucket, "key": key, "kind": "write", "size": 1, "unix_ms": 1 });
            assert_eq!(key_of("replication/backup", &change).as_deref(), Some(key));
        }
        assert_eq!([key_of("orders", &json!({})), key_of("replication/backup", &json!({}))], [None, None]);
    }
}
