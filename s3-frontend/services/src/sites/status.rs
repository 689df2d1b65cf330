//! Reports how far the other sites lag behind this site.

use super::anti_entropy::fingerprint;
use super::group::Group;
use super::history::Verdict;
use super::link::{Link, PROBLEMS_MAX};
use super::lww_map::{self, LwwMap};
use super::message::Behind;
use super::restore::report;
use super::state::SiteState;
use super::{denials, history_record, ineffective, paused_buckets};
use buckets_admin_api::{OtherSite, SiteAddress, Sites};
use buckets_engine::api::{IdentityRecords, ObjectError};
use buckets_s3_core::server::Shared;
use futures::future::try_join_all;
use std::sync::Arc;

/// A refusal is reported as a problem only after this long, because a new bucket causes brief refusals.
const PROBLEM_AFTER_MS: u64 = 10_000;

/// Whether this deployment has other sites, as far as this node knows.
pub(crate) fn is_site(shared: &Shared) -> bool {
    Group::from_shared(shared).is_some()
}

/// Returns the addresses of the other sites, without asking these sites.
pub(crate) fn other_sites(shared: &Shared) -> Vec<SiteAddress> {
    Group::from_shared(shared).into_iter().flat_map(|group| group.others).map(|site| site.address).collect()
}

/// Returns how far `site` lags behind this site's changes of objects. Returns `None` before the first
/// comparison with `site` has finished, and while `site` catches up after a restore.
pub(super) async fn behind(shared: &Shared, site: u8) -> Result<Option<Behind>, ObjectError> {
    let backlog = shared.store.site_backlog(site, None).await?;
    shared.store.check_may_be_site().await?;
    if history_record::read(shared).peer(site).theirs.verdict != Verdict::Current {
        return Ok(None);
    }
    // Read the held-bucket records before the `Link` record. A held-bucket record is removed only after the
    // bucket's comparison is scheduled in the `Link`, so this order misses no bucket.
    let records = shared.access.callers.records();
    let link = Link::for_site(shared, site);
    let now = shared.env.unix_millis();
    let is_first = link.began_unix_ms.is_none() || link.compared_unix_ms.is_none() && link.running.is_some();
    // Also count the changes that a comparison has yet to send. Such a change may protect an object from a
    // lifecycle rule at the other site.
    let missed = link.scopes().filter_map(|scope| scope.missed_unix_ms);
    let all_ms = missed.map(|unix_ms| now.saturating_sub(unix_ms)).fold(backlog.oldest_ms, u64::max);
    let held_ms = paused_buckets::all(&records, site)
        .map(|(bucket, held)| (bucket.to_owned(), now.saturating_sub(held.since_unix_ms)))
        .collect();
    Ok((!is_first).then_some(Behind { all_ms, held_ms }))
}

/// Returns messages about the first few items whose records cannot be decoded.
async fn damaged_items(shared: &Shared, records: &Arc<IdentityRecords>) -> Vec<String> {
    if let Some(damaged) = SiteState::from_shared(shared).damaged_items.get(records) {
        return damaged;
    }
    let mut damaged = Vec::new();
    for (name, record) in lww_map::all(records, "") {
        if damaged.len() < PROBLEMS_MAX && LwwMap::decode(record).is_none() {
            damaged.push(format!("{name} is not exchanged: {}", lww_map::DAMAGED));
        }
        shared.env.yield_if_needed().await;
    }
    SiteState::from_shared(shared).damaged_items.set(records, damaged.clone());
    damaged
}

/// Returns the status of all sites. Queries the partitions of this site, but contacts no other site.
pub(crate) async fn status(shared: &Shared) -> Result<Sites, ObjectError> {
    let Some(group) = Group::from_shared(shared) else { return Ok(Sites::default()) };
    // Read the backlogs before the `Link` records. A change that a comparison replaces leaves its queue only
    // after the comparison is recorded in the `Link`, so this order misses no change.
    let backlogs =
        try_join_all(group.others.iter().map(|site| shared.store.site_backlog(site.number, None))).await?;
    let buckets = shared.store.buckets().await?;
    let fingerprint = fingerprint(shared, &buckets).await;
    let now = shared.env.unix_millis();
    let ineffective_settings = ineffective::settings(shared, &buckets).await;
    let records = shared.access.callers.records();
    let damaged = damaged_items(shared, &records).await;
    let age = |unix_ms: u64| now.saturating_sub(unix_ms);
    let others = group.others.iter().zip(backlogs).map(|(site, backlog)| {
        let link = Link::for_site(shared, site.number);
        let held: Vec<_> = paused_buckets::all(&records, site.number).collect();
        let waiting = held
            .iter()
            .take(PROBLEMS_MAX)
            .map(|(bucket, held)| format!("objects of the bucket {bucket} wait: {}", held.why));
        let first = if link.compared_unix_ms.is_none() {
            link.running.as_ref().map(|running| running.began_unix_ms)
        } else {
            None
        };
        let missed = link
            .scopes()
            .filter_map(|scope| scope.missed_unix_ms)
            .chain(link.differs_since_unix_ms)
            .chain(first)
            .chain(held.iter().map(|(_, held)| held.since_unix_ms))
            .map(age);
        let is_refused = !backlog.why.is_empty()
            && backlog.oldest_ms >= PROBLEM_AFTER_MS
            && link.away_since_unix_ms.is_none();
        let unsent = link
            .running
            .as_ref()
            .map(|running| &running.unsent)
            .filter(|unsent| !unsent.is_empty())
            .unwrap_or(&link.unsent);
        // Find the third sites that are unreachable, because `site` may be missing changes that they have
        // sent only to the local site.
        let lost = group
            .others
            .iter()
            .filter(|third| third.number != site.number)
            .filter_map(|third| Link::for_site(shared, third.number).away_since_unix_ms);
        let is_due = link.wanted.is_some()
            || link.began_unix_ms.is_none()
            || lost.max() > link.began_unix_ms
            || report::may_differ(shared, site.number);
        OtherSite {
            address: site.address.clone(),
            bytes_per_second_max: site.bytes_per_second_max,
            away_seconds: link.away_since_unix_ms.map(|since| age(since) / 1000),
            behind_seconds: missed.fold(backlog.oldest_ms, u64::max) / 1000,
            behind_changes: backlog.changes + held.len() as u64,
            behind_bytes: backlog.bytes,
            has_same_settings: link.same_at == Some(fingerprint),
            comparison: link
                .running
                .as_ref()
                .map(|running| running.progress.clone())
                .or_else(|| is_due.then(Default::default)),
            compared_unix_ms: link.compared_unix_ms,
            problems: report::problems(shared, &group, site)
                .iter()
                .chain(&link.problems)
                .chain(unsent)
                .chain(&damaged)
                .cloned()
                .chain(denials::problems(&records, site.number).take(PROBLEMS_MAX))
                .chain(waiting)
                .chain(is_refused.then_some(backlog.why))
                .collect(),
        }
    });
    let local =
        buckets.iter().filter(|bucket| !bucket.settings.may_have_sites()).map(|bucket| bucket.name.clone());
    Ok(Sites {
        own: Some(group.own.address.clone()),
        others: others.collect(),
        local_buckets: local.collect(),
        ineffective_settings,
    })
}
