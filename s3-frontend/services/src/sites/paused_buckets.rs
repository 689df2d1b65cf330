//! Tracks the buckets that are *held* (paused) for another site, because that site keeps refusing their
//! changes, or because the changes cannot be read locally.
//!
//! All buckets share one queue per site. Refused changes would fill the queue and slow down delivery. They
//! would also stop all lifecycle rules at the other site, because these rules wait for queued changes. So
//! refused changes are dropped from the queue, and one record marks their bucket as held.
//!
//! What must hold: a refused change is dropped only while its bucket's record exists, and a comparison of the
//! bucket begins after the record is removed.

use super::buckets;
use super::channel::Channel;
use super::group::{Group, Site, record_change};
use super::link::{self, Link, Scope};
use super::message::Failure;
use super::send::Sender;
use super::state::SiteState;
use buckets_engine::api::{IdentityRecords, ObjectError};
use buckets_engine::marks::{self, Mark};
use buckets_s3_core::protocol::json::to_json;
use buckets_s3_core::server::Shared;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The name prefix of the records of held buckets, followed by `SITE/BUCKET`.
const PREFIX: &str = "site-held/";
/// A bucket is held only after its changes have been refused for this long. Shorter refusals are normal: a
/// new bucket causes some.
const HOLD_AFTER: Duration = Duration::from_secs(10);
/// A refusal counts as over if it is not repeated within this time. Queues retry more often than this.
const REFUSAL_ENDS_AFTER: Duration = Duration::from_secs(60);

#[derive(Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct PausedBucket {
    /// The time of the oldest change that was dropped.
    pub(super) since_unix_ms: u64,
    /// A refused key, which is sent again to find out whether the refusal has ended. Empty if a comparison of the bucket was refused.
    pub(super) key: String,
    pub(super) why: String,
}

fn record_name(site: u8, bucket: &str) -> String {
    format!("{PREFIX}{site}/{bucket}")
}

fn decode(record: &[u8]) -> PausedBucket {
    serde_json::from_slice(record).unwrap_or_default()
}

/// Returns the buckets that are held for `site`, sorted by name.
pub(super) fn all(records: &IdentityRecords, site: u8) -> impl Iterator<Item = (&str, PausedBucket)> {
    let start = record_name(site, "");
    records
        .range(start.clone()..)
        .map_while(move |(name, record)| Some((name.strip_prefix(&start)?, decode(record))))
}

pub(super) fn is_held(shared: &Shared, site: u8, bucket: &str) -> bool {
    shared.access.callers.records().contains_key(&record_name(site, bucket))
}

/// Records the refusal of a change that was made at `unix_ms`. Returns whether the bucket should be held and
/// the change dropped from its queue.
pub(super) fn note_refusal(shared: &Shared, site: u8, bucket: &str, unix_ms: u64) -> bool {
    let now = shared.env.now();
    let mut refusals = SiteState::from_shared(shared).refusals.borrow_mut();
    refusals.retain(|_, times| now.since(times.end) < REFUSAL_ENDS_AFTER);
    let times = refusals.entry((site, bucket.to_owned())).or_insert(now..now);
    times.end = now;
    let age = Duration::from_millis(shared.env.unix_millis().abs_diff(unix_ms));
    now.since(times.start).min(age) >= HOLD_AFTER || is_held(shared, site, bucket)
}

/// Marks a bucket as held for `site`. Afterwards, the refused change may be dropped from its queue.
pub(super) async fn hold(
    shared: &Shared,
    site: u8,
    bucket: &str,
    held: &PausedBucket,
) -> Result<(), ObjectError> {
    // Refresh the root state, because this node may not know yet that the bucket was released.
    shared.store.check_may_be_site().await?;
    let records = shared.access.callers.records();
    let name = record_name(site, bucket);
    if records.get(&name).is_some_and(|record| decode(record).since_unix_ms <= held.since_unix_ms) {
        return Ok(());
    }
    marks::reach(Mark::BucketIsHeld);
    shared.store.change_identities(vec![record_change(&records, &name, Some(to_json(held).into()))]).await
}

/// Releases the held buckets that `site` accepts again, and schedules their comparison. Only the task that
/// starts comparisons may call this, so that a bucket's comparison cannot start before its held-bucket record
/// is removed.
pub(super) async fn release(shared: &Shared, site: &Site) -> Result<(), ObjectError> {
    let records = shared.access.callers.records();
    for (bucket, held) in all(&records, site.number) {
        if Link::for_site(shared, site.number).away_since_unix_ms.is_some() {
            break;
        }
        if send_again(shared, site, bucket, &held.key).await.is_err_and(|failure| !failure.is_lasting) {
            continue;
        }
        let want = |link: &mut Link| {
            link.want(&Scope::of_bucket(bucket, held.since_unix_ms));
            if link.compared_unix_ms != link.began_unix_ms {
                // The last comparison of all buckets was incomplete, so schedule another one.
                link.want(&Scope::default());
            }
        };
        link::update(shared, site.number, want).await?;
        shared
            .store
            .change_identities(vec![record_change(&records, &record_name(site.number, bucket), None)])
            .await?;
    }
    Ok(())
}

async fn send_again(shared: &Shared, site: &Site, name: &str, key: &str) -> Result<(), Failure> {
    let Some(bucket) = buckets::shared_bucket(shared, name) else { return Ok(()) };
    let named = buckets::named(shared, &bucket).ok_or("the bucket is not ready for other sites yet")?;
    let channel = Channel::to(shared, site)?;
    let sender = Sender { channel: &channel, site, named: &named, bucket: &bucket, key };
    sender.check_bucket().await?;
    sender.all(0, false).await.map(drop)
}

/// Deletes the held-bucket records of sites that are no longer in the group.
pub(super) async fn remove_former(shared: &Shared, group: &Group) -> Result<(), ObjectError> {
    let records = shared.access.callers.records();
    for (name, _) in records.range(PREFIX.to_owned()..).take_while(|(name, _)| name.starts_with(PREFIX)) {
        if !group.others.iter().any(|site| name.starts_with(&record_name(site.number, ""))) {
            shared.store.change_identities(vec![record_change(&records, name, None)]).await?;
        }
    }
    Ok(())
}
