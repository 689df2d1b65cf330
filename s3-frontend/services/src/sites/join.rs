//! Adds and removes sites.
//!
//! What must hold:
//! - Each pair of sites has its own access key, so a removed site can no longer write to any other site.
//! - Two deployments that both have a bucket or an identity with the same name are never joined, because
//!   their versions and users would collide.
//! - When sites are added, this site records the new members before it asks the other sites to do so. So
//!   repeating the command completes an interrupted addition.

use super::addresses;
use super::buckets::item_name;
use super::channel::{Channel, target_at};
use super::group::{self, Group, Site};
use super::history_record;
use super::link::{self, Link, Scope};
use super::message::{Description, Failure, Membership, Message, refused};
use crate::warehouse;
use buckets_admin_api::{NewSite, SiteAddress, SiteRequest};
use buckets_engine::api::{ObjectError, SITE_NUMBER_MAX};
use buckets_identity::sites::{SITE_KEY_PREFIX, is_default_account, is_local};
use buckets_s3_core::server::{ServerKind, Shared};
use futures::future::join_all;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const SITES_MAX: usize = 16;
const NAME_BYTES_MAX: usize = 63;
/// The lowest bandwidth limit allowed. Below it, the other site would time out requests, because their bodies
/// arrive too slowly.
const BYTES_PER_SECOND_MIN: u64 = 100_000;
/// How long to wait for another site to acknowledge the message that sites were removed. A site that misses
/// the message learns of the removal from the remaining sites.
const REMOVED_TIMEOUT: Duration = Duration::from_secs(5);
/// How long to wait for this deployment to finish cleaning up after it has left a group.
const CLEAN_UP_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum number of conflicting names that an error message lists.
const NAMED_MAX: usize = 5;

/// Executes an administrator's request to add, remove, update or compare sites. A refused request fails with
/// `Conflict`.
pub(crate) async fn change(shared: &Shared, request: SiteRequest) -> Result<(), ObjectError> {
    shared.store.check_may_be_site().await?;
    let group = Group::from_shared(shared);
    let number = |name: &str| match &group {
        None => refused("this deployment is not a site: see `bucketsctl site add`"),
        Some(group) => match group.all().find(|site| site.address.name == name) {
            Some(site) => Ok(site.number),
            None => refused(format!("there is no site {name}: `bucketsctl site status` lists them")),
        },
    };
    let others = group.iter().flat_map(|group| &group.others);
    match request {
        SiteRequest::Add { own, sites } => Box::pin(add(shared, own, &sites)).await,
        SiteRequest::Remove { names } => {
            let numbers = names.iter().map(|name| number(name)).collect::<Result<BTreeSet<u8>, _>>()?;
            // Notify the sites before the removal, while their access keys still exist here.
            let channels: Vec<_> = others.filter_map(|site| Channel::to(shared, site).ok()).collect();
            let removed = Message::Removed(numbers.clone());
            join_all(
                channels
                    .iter()
                    .map(|channel| shared.env.timeout(REMOVED_TIMEOUT, channel.ask::<()>(&removed))),
            )
            .await;
            remove(shared, &numbers).await
        }
        SiteRequest::Update { name, url, bytes_per_second_max } => {
            let number = number(&name)?;
            let url = url.as_deref().map(checked_url).transpose()?;
            url.as_deref().map_or(Ok(()), |url| check_tls(shared, &name, url))?;
            if bytes_per_second_max.is_some_and(|limit| (1..BYTES_PER_SECOND_MIN).contains(&limit)) {
                return refused(format!(
                    "the limit must be at least {BYTES_PER_SECOND_MIN} bytes per second"
                ));
            }
            let mut not_told = None;
            if let (Some(group), Some(url), None) = (&group, &url, bytes_per_second_max)
                && group.own.number == number
            {
                not_told = Box::pin(addresses::announce_move(shared, group, url)).await?;
            }
            group::update(shared, &[], |group| {
                let site = match group.others.iter_mut().find(|site| site.number == number) {
                    Some(site) => site,
                    None if bytes_per_second_max.is_none() => &mut group.own,
                    None => {
                        return refused(
                            "a limit is for what this site sends to another one: name the other site",
                        );
                    }
                };
                url.iter().for_each(|url| site.address.url.clone_from(url));
                site.bytes_per_second_max =
                    bytes_per_second_max.or(site.bytes_per_second_max).filter(|limit| *limit > 0);
                Ok(())
            })
            .await?;
            not_told.map_or(Ok(()), refused)?;
            // If a URL was given, schedule a comparison: data sent to the former URL may not have reached the
            // site.
            compare_all(shared, others.filter(|site| url.is_some() && site.number == number)).await
        }
        SiteRequest::Compare { name } => {
            let own = group.as_ref().map_or("", |group| &group.own.address.name);
            let named = name
                .as_deref()
                .is_some_and(|name| name != own)
                .then_some(number(name.as_deref().unwrap_or(own))?);
            compare_all(shared, others.filter(|site| named.is_none_or(|named| named == site.number))).await
        }
    }
}

/// Handles [`Message::Moved`]. The URL is tried first, so that a typo cannot break a link that works.
pub(super) async fn follow_move(shared: &Shared, site: &Site, url: String) -> Result<(), ObjectError> {
    let mut moved = site.clone();
    moved.address.url = checked_url(&url)?;
    if let Some(why) = addresses::unreached(shared, &Group { others: vec![moved], ..Group::default() }).await
    {
        return refused(format!("it cannot reach {why}"));
    }
    let name = site.address.name.clone();
    Box::pin(change(shared, SiteRequest::Update { name, url: Some(url), bytes_per_second_max: None })).await
}

async fn compare_all(shared: &Shared, sites: impl Iterator<Item = &Site>) -> Result<(), ObjectError> {
    for site in sites {
        link::update(shared, site.number, |link| link.want(&Scope::default())).await?;
    }
    Ok(())
}

/// Removes sites from the group. The remaining sites may not all have received the removed sites' last
/// changes, so comparisons with them are scheduled.
pub(super) async fn remove(shared: &Shared, numbers: &BTreeSet<u8>) -> Result<(), ObjectError> {
    let Some(mut group) = Group::from_shared(shared).filter(|group| !numbers.is_subset(&group.removed))
    else {
        return Ok(());
    };
    group.remove(numbers);
    compare_all(shared, group.others.iter()).await?;
    let remove = |stored: &mut Group| {
        if stored.id == group.id {
            stored.remove(numbers);
        }
        Ok(())
    };
    group::update(shared, &[], remove).await
}

fn checked_url(url: &str) -> Result<String, ObjectError> {
    let url = url.trim_end_matches('/');
    target_at(url, "", "").map(|_| url.to_owned()).map_err(ObjectError::Conflict)
}

/// Fails if `url`, a new URL for the site `name`, uses plain HTTP without the operator's permission. A URL that
/// the sites already use is accepted, so that an interrupted addition can be repeated.
fn check_tls(shared: &Shared, name: &str, url: &str) -> Result<(), ObjectError> {
    if Group::from_shared(shared).is_some_and(|group| group.all().any(|site| site.address.url == url)) {
        return Ok(());
    }
    let checked = shared.options.allowed_http.check(ServerKind::Site, url);
    checked.map_err(|why| ObjectError::Conflict(format!("{name} at {url} is refused: {why}")))
}

fn address(name: &str, url: &str, deployment_id: String) -> Result<SiteAddress, ObjectError> {
    let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte));
    if !is_plain || !(1..=NAME_BYTES_MAX).contains(&name.len()) {
        return refused(format!(
            "the name of a site must consist of 1 to {NAME_BYTES_MAX} letters, digits, hyphens, underscores or dots"
        ));
    }
    Ok(SiteAddress { name: name.to_owned(), url: checked_url(url)?, deployment_id })
}

/// Returns the item names of all local buckets and of all identities that sites exchange.
async fn names(shared: &Shared) -> Result<Vec<String>, ObjectError> {
    let buckets = shared.store.buckets().await?;
    let records = shared.access.callers.records();
    let identities =
        records.iter().filter(|(name, record)| !is_local(name, record) && !is_default_account(name));
    Ok(buckets
        .iter()
        .map(|bucket| item_name(&bucket.name))
        .chain(identities.map(|(name, _)| name.clone()))
        .collect())
}

pub(super) async fn describe(shared: &Shared) -> Result<Description, ObjectError> {
    shared.store.check_may_be_site().await?;
    let group = Group::from_shared(shared).map(|group| (group.id, group.own.number));
    let mut own_names = Vec::new();
    if group.is_none() {
        warehouse::check_has_none(shared).await?;
        own_names = names(shared).await?;
    }
    Ok(Description {
        deployment_id: shared.store.deployment_id(),
        group,
        names: own_names,
        uses_encryption: shared.store.uses_encryption(),
        refuses_stored_key: shared.store.check_stored_key().is_err(),
    })
}

/// Fails if a site of `refusing`, whose master key lies in a data folder, would receive the encrypted objects
/// of another site of `encrypting`.
fn check_master_keys(encrypting: &[&str], refusing: &[&str]) -> Result<(), ObjectError> {
    for receiver in refusing {
        if let Some(sender) = encrypting.iter().find(|sender| *sender != receiver) {
            return refused(format!(
                "{sender} encrypts objects, but {receiver} cannot: {}",
                ObjectError::NoMasterKey
            ));
        }
    }
    Ok(())
}

/// Returns the group as it will be with the new sites, and a channel to each of `sites` other than this
/// deployment, keyed by site number.
async fn plan<'a>(
    shared: &'a Shared,
    mut own: Option<(String, String)>,
    sites: &[NewSite],
) -> Result<(Group, BTreeMap<u8, Channel<'a>>), ObjectError> {
    if Group::from_shared(shared).is_none() {
        warehouse::check_has_none(shared).await?;
    }
    let own_id = shared.store.deployment_id();
    let mut group = Group::from_shared(shared).unwrap_or_else(|| Group {
        id: format!("{:032x}", u128::from_le_bytes(shared.env.random_id())),
        ..Group::default()
    });
    group.own.number = group.own.number.max(1);
    let mut owners: BTreeMap<String, &str> =
        names(shared).await?.into_iter().map(|name| (name, "this deployment")).collect();
    let mut channels = BTreeMap::new();
    let mut encrypting = Vec::from_iter(shared.store.uses_encryption().then_some("this deployment"));
    let mut refusing = Vec::from_iter(shared.store.check_stored_key().is_err().then_some("this deployment"));
    for NewSite { name, url, access_key, secret_key } in sites {
        let mut address = address(name, url, String::new())?;
        check_tls(shared, name, &address.url)?;
        let failed =
            |failure: Failure| ObjectError::Conflict(format!("{name} at {}: {}", address.url, failure.why));
        let channel = Channel::at(shared, &address.url, access_key, secret_key).map_err(failed)?;
        let found: Description = channel.ask(&Message::Describe).await.map_err(failed)?;
        if found.deployment_id == own_id {
            own = Some((address.name, address.url));
            continue;
        }
        let member = group
            .others
            .iter()
            .find(|site| site.address.deployment_id == found.deployment_id)
            .map(|site| site.number);
        if found.group.is_some_and(|(id, number)| id != group.id || Some(number) != member) {
            return refused(format!(
                "{name} is a site of other deployments, or was removed while it was unreachable: add this \
                 deployment there, or run `bucketsctl site remove` there first"
            ));
        }
        let both: Vec<_> = found
            .names
            .iter()
            .filter_map(|item| owners.get(item).map(|owner| (item.as_str(), *owner)))
            .take(NAMED_MAX)
            .collect();
        if let Some((_, owner)) = both.first() {
            let items = both.iter().map(|(item, _)| *item).collect::<Vec<_>>().join(", ");
            return refused(format!(
                "{name} and {owner} both have {items}: remove these from one of them, and they are copied from the other"
            ));
        }
        // The master keys of a site that is already a member are not checked: adding that site again
        // only gives it new access keys.
        if member.is_none() {
            encrypting.extend(found.uses_encryption.then_some(name.as_str()));
            refusing.extend(found.refuses_stored_key.then_some(name.as_str()));
            check_master_keys(&encrypting, &refusing)?;
        }
        owners.extend(found.names.into_iter().map(|item| (item, name.as_str())));
        let highest =
            group.all().map(|site| site.number).chain(group.removed.iter().copied()).max().unwrap_or(0);
        let number = member.unwrap_or(highest.saturating_add(1));
        if number > SITE_NUMBER_MAX {
            return refused(format!("these sites have had {SITE_NUMBER_MAX} members, which is the maximum"));
        }
        address.deployment_id = found.deployment_id;
        group.others.retain(|site| site.number != number);
        group.others.push(Site { number, address, ..Site::default() });
        channels.insert(number, channel);
    }
    match own {
        _ if channels.is_empty() => return refused("name another deployment than this one"),
        _ if !group.own.address.name.is_empty() => {}
        Some((name, url)) => {
            group.own.address = address(&name, &url, own_id)?;
            check_tls(shared, &name, &group.own.address.url)?;
        }
        None => return refused("this deployment needs a name and a URL as a site, too"),
    }
    if group.all().map(|site| &site.address.name).collect::<BTreeSet<_>>().len() <= group.others.len() {
        return refused(
            "two sites would have the same name; remove a lost site before another deployment takes its name",
        );
    }
    if group.others.len() >= SITES_MAX {
        return refused(format!("there can be {SITES_MAX} sites at most"));
    }
    Ok((group, channels))
}

async fn add(shared: &Shared, own: Option<(String, String)>, sites: &[NewSite]) -> Result<(), ObjectError> {
    if history_record::read(shared).went_back() {
        return refused(
            "this site was restored from a backup and has not caught up: run the command at another site",
        );
    }
    // Removing the only other site starts a cleanup, during which no site can be added. A lost site is often
    // replaced right after its removal, so wait up to `CLEAN_UP_TIMEOUT` for the cleanup to finish.
    let cleaned_up = async {
        while Group::stored(&shared.access.callers.records()).is_some_and(|group| group.others.is_empty()) {
            shared.env.sleep(Duration::from_millis(100)).await;
        }
    };
    shared.env.timeout(CLEAN_UP_TIMEOUT, cleaned_up).await;
    let (group, mut channels) = plan(shared, own, sites).await?;
    Box::pin(addresses::check_own_url(shared, &group, &channels)).await?;
    let new: BTreeSet<u8> = channels.keys().copied().collect();
    for site in group.others.iter().filter(|site| !new.contains(&site.number)) {
        let failed = |failure: Failure| {
            ObjectError::Conflict(format!(
                "all sites must answer while one is added, but {}: {}",
                site.address.name, failure.why
            ))
        };
        let channel = Channel::to(shared, site).map_err(failed)?;
        channel.ask::<Description>(&Message::Describe).await.map_err(failed)?;
        channels.insert(site.number, channel);
    }
    let random = || format!("{:032x}", u128::from_le_bytes(shared.env.random_id()));
    let mut keys = BTreeMap::new();
    for (one, other) in new.iter().flat_map(|one| group.all().map(move |other| (*one, other.number))) {
        let pair = (one.min(other), one.max(other));
        keys.insert(
            pair,
            (format!("{SITE_KEY_PREFIX}{}-{}-{}", pair.0, pair.1, &random()[..12]), random() + &random()),
        );
    }
    let membership = |of: &Site| {
        let other = |site: &Site| {
            let (access_key, secret) =
                keys.get(&(of.number.min(site.number), of.number.max(site.number))).cloned().unzip();
            (
                Site {
                    access_key: access_key.unwrap_or_default(),
                    bytes_per_second_max: None,
                    ..site.clone()
                },
                secret,
            )
        };
        let own = Site { number: of.number, address: of.address.clone(), ..Site::default() };
        Membership {
            group: group.id.clone(),
            own,
            others: group.all().filter(|site| site.number != of.number).map(other).collect(),
            removed: group.removed.clone(),
        }
    };
    join(shared, &membership(&group.own)).await?;
    for (site, channel) in group.others.iter().filter_map(|site| Some((site, channels.get(&site.number)?))) {
        if let Err(Failure { why, .. }) = channel.ask::<()>(&Message::Join(membership(site))).await {
            return refused(format!(
                "{} has not joined: {why}; repeat the command, or undo it with `bucketsctl site remove`",
                site.address.name
            ));
        }
    }
    Ok(())
}

/// Records this deployment's membership in a group, or adds new sites to its existing group.
pub(super) async fn join(shared: &Shared, membership: &Membership) -> Result<(), ObjectError> {
    shared.store.check_may_be_site().await?;
    let new = || membership.others.iter().filter_map(|(site, secret)| Some((site, secret.as_ref()?)));
    let records = shared.access.callers.records();
    let is_free = |key: &str| {
        key.starts_with(SITE_KEY_PREFIX) && !records.contains_key(&buckets_identity::access_key_record(key))
    };
    if membership.own.address.deployment_id != shared.store.deployment_id()
        || !new().all(|(site, _)| is_free(&site.access_key))
    {
        return refused("the request is for another deployment, or was repeated");
    }
    group::update(shared, &new().collect::<Vec<_>>(), |group| {
        if group.id.is_empty() {
            (group.id, group.own) = (membership.group.clone(), membership.own.clone());
        } else if group.others.is_empty() {
            return refused("it is still cleaning up after it has left other sites; try again in a moment");
        }
        let is_other = |site: &Site| {
            group.all().any(|known| {
                known.number == site.number && known.address.deployment_id != site.address.deployment_id
            })
        };
        if group.id != membership.group
            || new().any(|(site, _)| is_other(site) || group.removed.contains(&site.number))
        {
            return refused("its sites have changed meanwhile");
        }
        for (site, _) in new() {
            let bytes_per_second_max = group.other(site.number).and_then(|known| known.bytes_per_second_max);
            let joined_unix_ms =
                group.other(site.number).map_or(shared.env.unix_millis(), |known| known.joined_unix_ms);
            group.others.retain(|known| known.number != site.number);
            group.others.push(Site { bytes_per_second_max, joined_unix_ms, ..site.clone() });
        }
        group.others.sort_by_key(|site| site.number);
        group.remove(&membership.removed);
        Ok(())
    })
    .await?;
    for (site, _) in new() {
        // Reset the comparison state, because the site may have been a member before and be empty now.
        let anew =
            |link: &mut Link| (link.began_unix_ms, link.compared_unix_ms, link.running) = (None, None, None);
        link::update(shared, site.number, anew).await?;
    }
    Ok(())
}
