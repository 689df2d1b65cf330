//! Pulls the buckets and identities of one other site, and records whether that site is reachable.

use super::buckets::settings;
use super::channel::Channel;
use super::group::{Group, Site};
use super::history::{Peer, Verdict};
use super::link::{self, Link, PROBLEMS_MAX};
use super::lww_map::{self, BUCKET, Item, Now};
use super::message::{Behind, Differences, Failure, HELD_BACK, Items, Message};
use super::restore::{catch_up, removed_buckets};
use super::state::SiteState;
use super::{anti_entropy, buckets, denials, history_record, identities, join};
use buckets_engine::api::{Heard, heard_record, heard_until_unix_ms, is_in_future};
use buckets_env::Instant;
use buckets_identity::sites::rank;
use buckets_s3_core::server::Shared;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const INTERVAL: Duration = Duration::from_millis(500);
/// A site that takes longer than this to report which items differ counts as unreachable.
const SURVEY_TIMEOUT: Duration = Duration::from_secs(10);
/// Pause before an item that could not be merged is retried.
const RETRY_PAUSE: Duration = Duration::from_secs(2);
/// Most problems with merging items resolve themselves, so they are reported only after this time.
const PROBLEM_AFTER: Duration = Duration::from_secs(5);
/// How many times a day another site is asked how old its unsent changes are. Lifecycle rules wait for the
/// response, so the expiry of objects is delayed by the interval between two such requests.
const HEARINGS_PER_DAY: u64 = 1440;
const HEARING_INTERVAL_MIN: Duration = Duration::from_secs(3);
/// Maximum number of items that one message requests.
const ITEMS_AT_ONCE: usize = 500;

/// An item from another site that could not be merged.
struct Stuck {
    why: String,
    /// Whether the item is a bucket whose lifecycle rules would act on outdated settings.
    holds_rules: bool,
    since: Instant,
    tried: Instant,
}

/// The result of asking a site for its buckets and identities.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Pulled {
    /// The two sites had the same buckets and identities.
    Same,
    /// The other site has sent all buckets that differ. They continue to differ while either site refuses a
    /// change.
    AllBuckets,
    /// The other site has withheld a bucket that is changing, or one of the sites is catching up after a
    /// restore.
    Partly,
}

/// The [`anti_entropy::fingerprint`] of the local buckets and identities at the last time when all their
/// changes had been stamped.
pub(super) type Noticed = std::cell::Cell<Option<u64>>;

/// Keeps pulling buckets and identities from the other site `number`, for as long as `group` returns a group
/// that contains the site `number`.
pub(super) async fn follow(
    shared: &Shared,
    number: u8,
    noticed: &Noticed,
    group: impl Fn() -> Option<Group>,
) {
    let mut stuck = BTreeMap::new();
    let mut asked = None::<Instant>;
    let hearing_interval =
        Duration::from_millis(shared.store.day_ms() / HEARINGS_PER_DAY).max(HEARING_INTERVAL_MIN);
    while let Some(group) = group()
        && let Some(site) = group.other(number)
    {
        let fingerprint = noticed.get();
        let began_unix_ms = shared.env.unix_millis();
        let peer = history_record::read(shared).peer(number);
        let pulled = match pull(shared, &group, site, &peer, &mut stuck).await {
            Err(failure) if failure.why == HELD_BACK => Ok(Pulled::Partly),
            pulled => pulled,
        };
        let now = shared.env.now();
        let unix_ms = shared.env.unix_millis();
        // After a partial pull or a recent failure, the other site may have new lifecycle rules that this
        // site has not merged yet. So this site does not count as having the other site's settings in these
        // cases.
        let has_settings = pulled.as_ref().is_ok_and(|pulled| *pulled != Pulled::Partly)
            && stuck.values().all(|stuck| now.since(stuck.since) >= PROBLEM_AFTER);
        let advanced = catch_up::advance(shared, &group, site, &peer, has_settings).await;
        shared.store.attempted("bring a restored site up to date", advanced);
        if has_settings
            && !history_record::read(shared).went_back()
            && asked.is_none_or(|asked| now.since(asked) >= hearing_interval)
        {
            asked = hear(shared, site, began_unix_ms, &stuck).await.map(|()| now);
        }
        let lasting =
            stuck.iter().filter(|(_, stuck)| now.since(stuck.since) >= PROBLEM_AFTER).take(PROBLEMS_MAX);
        let problems: Vec<String> = match &pulled {
            Ok(_) => {
                let (since, dangling) = &*SiteState::from_shared(shared).dangling.borrow();
                let has_lasted = !dangling.is_empty() && now.since(*since) >= PROBLEM_AFTER;
                let dangling = dangling.iter().take(if has_lasted { PROBLEMS_MAX } else { 0 }).cloned();
                lasting
                    .map(|(name, stuck)| format!("{name} cannot be taken over: {}", stuck.why))
                    .chain(dangling)
                    .collect()
            }
            Err(failure) => vec![failure.why.clone()],
        };
        let record = |link: &mut Link| {
            for since in [&mut link.away_since_unix_ms, &mut link.differs_since_unix_ms] {
                since.take_if(|since| is_in_future(*since, unix_ms));
            }
            link.away_since_unix_ms = pulled.is_err().then(|| link.away_since_unix_ms.unwrap_or(unix_ms));
            link.problems.clear();
            problems.iter().for_each(|problem| link::note(&mut link.problems, problem));
            match pulled {
                Ok(Pulled::Same) => (link.same_at, link.differs_since_unix_ms) = (fingerprint, None),
                Err(_) if link.same_at == fingerprint => {}
                _ => {
                    (link.same_at, link.differs_since_unix_ms) =
                        (None, link.differs_since_unix_ms.or(Some(unix_ms)))
                }
            }
        };
        if let (Err(failure), None) = (&pulled, Link::for_site(shared, number).away_since_unix_ms) {
            tracing::warn!(site = site.address.name, why = failure.why, "another site does not answer");
        }
        shared
            .store
            .attempted("record the state of another site", link::update(shared, number, record).await);
        shared.env.sleep(INTERVAL).await;
    }
}

/// Records, for lifecycle rules, the time up to which this site has all changes from `site`. `unix_ms` is a
/// time at which this site had the other site's settings.
async fn hear(shared: &Shared, site: &Site, unix_ms: u64, stuck: &BTreeMap<String, Stuck>) -> Option<()> {
    let channel = Channel::to(shared, site).ok()?;
    let behind = channel.ask::<Option<Behind>>(&Message::BehindByBucket).await.ok()??;
    let mut heard = Heard {
        until_unix_ms: unix_ms.saturating_sub(behind.all_ms),
        held: behind.held_ms.into_iter().map(|(bucket, ms)| (bucket, unix_ms.saturating_sub(ms))).collect(),
    };
    let before = heard_until_unix_ms(&shared.store.jobs(), site.number);
    for (name, _) in stuck.iter().filter(|(_, stuck)| stuck.holds_rules) {
        let until = heard.held.entry(name[BUCKET.len()..].to_owned()).or_insert(before);
        *until = before.min(*until);
    }
    let id = heard_record(site.number);
    let present = shared.store.jobs().get(&id).cloned();
    shared.store.change_job(&id, present, Some(heard.encode().into())).await.ok()
}

async fn pull(
    shared: &Shared,
    group: &Group,
    site: &Site,
    peer: &Peer,
    stuck: &mut BTreeMap<String, Stuck>,
) -> Result<Pulled, Failure> {
    let channel = Channel::to(shared, site)?;
    let day_ms = shared.store.day_ms();
    if peer.ours.verdict != Verdict::Current || peer.theirs.verdict != Verdict::Current {
        channel.greet().await?;
    }
    let since_unix_ms =
        (shared.env.unix_millis() / day_ms).saturating_sub(anti_entropy::REMOVAL_DAYS).max(1) * day_ms;
    let records = shared.access.callers.records();
    let digests = anti_entropy::digests(shared, &records, since_unix_ms).await;
    let mut names = Vec::new();
    let mut next = Some(0);
    let mut is_same = true;
    while let Some(from) = next {
        let survey = Message::Survey { digests: digests.clone(), since_unix_ms, from };
        let found: Differences =
            shared.env.timeout(SURVEY_TIMEOUT, channel.ask(&survey)).await.ok_or("it does not answer")??;
        if !found.removed.is_subset(&group.removed) {
            join::remove(shared, &found.removed).await?;
            return Ok(Pulled::Partly);
        }
        let differs = |(name, digest): &(String, u64)| lww_map::digest(&records, name) != Some(*digest);
        names.extend(found.items.into_iter().filter(differs).map(|(name, _)| name));
        (next, is_same) = (found.next.filter(|next| *next > from), is_same && found.is_same);
    }
    let denied: BTreeSet<&str> = denials::denied_for(&records, site.number).collect();
    names.retain(|name: &String| !denied.contains(name.as_str()));
    names.extend(denied.iter().map(|name| (*name).to_owned()));
    // Sort so that buckets are merged after the accounts that own them.
    names.sort_by_cached_key(|name| (rank(name).unwrap_or(usize::MAX), name.clone()));
    let before = std::mem::take(stuck);
    let now = shared.env.now();
    let pauses = |name: &String| before.get(name).is_some_and(|stuck| now.since(stuck.tried) < RETRY_PAUSE);
    let (paused, names): (Vec<_>, Vec<_>) = names.into_iter().partition(pauses);
    let mut rest = &names[..];
    let mut failed = Vec::new();
    let mut with_outdated_rules = BTreeSet::new();
    let mut buckets_left = names.iter().filter(|name| name.starts_with(BUCKET)).count();
    while !rest.is_empty() {
        let asked = &rest[..rest.len().min(ITEMS_AT_ONCE)];
        let (items, count): Items = channel.ask(&Message::Items(asked.to_vec())).await?;
        buckets_left =
            buckets_left.saturating_sub(items.iter().filter(|item| item.name.starts_with(BUCKET)).count());
        let handed: Vec<&str> =
            items.iter().filter_map(|item| denied.get(item.name.as_str()).copied()).collect();
        let refused = take_over(shared, group, site.number, &items).await?;
        with_outdated_rules
            .extend(items.iter().filter(|item| lacks_rules(shared, item)).map(|item| item.name.clone()));
        for name in handed.into_iter().filter(|name| refused.iter().all(|(refused, _)| refused != name)) {
            denials::lift_accepted(shared, &records, site.number, name).await;
        }
        failed.extend(refused);
        rest = &rest[count.clamp(1, asked.len())..];
    }
    let since = |name: &String| before.get(name).map_or(now, |stuck| stuck.since);
    stuck.extend(failed.into_iter().map(|(name, why)| {
        let holds_rules = with_outdated_rules.contains(&name);
        (name.clone(), Stuck { why, holds_rules, since: since(&name), tried: now })
    }));
    stuck.extend(before.into_iter().filter(|(name, _)| paused.contains(name)));
    Ok(match buckets_left {
        _ if is_same => Pulled::Same,
        0 => Pulled::AllBuckets,
        _ => Pulled::Partly,
    })
}

/// Whether `item` is a bucket whose local settings for expiry are outdated.
fn lacks_rules(shared: &Shared, item: &Item) -> bool {
    item.name.strip_prefix(BUCKET).map(|name| buckets::known(shared, name)).is_some_and(|known| {
        known.is_outdated
            || known.later_fields(&item.known).iter().any(|(field, _)| settings::decides_expiry(field))
    })
}

/// Merges items from the site `from`. Returns the name of each item that could not be merged, with the
/// reason.
async fn take_over(
    shared: &Shared,
    group: &Group,
    from: u8,
    items: &[Item],
) -> Result<Vec<(String, String)>, Failure> {
    let (of_buckets, others): (Vec<_>, Vec<_>) =
        items.iter().cloned().partition(|item| item.name.starts_with(BUCKET));
    let now = || Now { unix_ms: shared.env.unix_millis(), site: group.own.number };
    let failed = identities::take_over(shared, group, from, &others, &shared.store.identity_turn(true)).await;
    let mut failed: Vec<_> = failed.into_iter().map(|(name, failure)| (name, failure.why)).collect();
    for item in &of_buckets {
        removed_buckets::empty_if_outdated(shared, from, &item.name[BUCKET.len()..], &item.known).await?;
        // Query the other sites before taking the lock, because a site may be unreachable.
        let emptied =
            buckets::have_removals_arrived(shared, group, &item.name[BUCKET.len()..], &item.known).await;
        let _one_at_a_time = SiteState::from_shared(shared).changing.lock().await;
        if let Err(failure) = buckets::merge(shared, group, item, emptied, now()).await {
            failed.push((item.name.clone(), failure.why));
        }
    }
    Ok(failed)
}
