//! Tries the URLs at which the sites reach each other, and tells the other sites of a new URL.
//!
//! What must hold: only another site can tell whether this site's URL works, so the URL is saved after another
//! site has tried it.

use super::channel::{Channel, KEYS_REFUSED};
use super::group::{Group, Site};
use super::message::{Description, Message, refused};
use buckets_admin_api::SiteAddress;
use buckets_engine::api::ObjectError;
use buckets_s3_core::server::Shared;
use futures::future::join_all;
use std::collections::BTreeMap;
use std::time::Duration;

/// How long a site tries to reach another site for `Message::Reach` or `Message::Probe`. Shorter than the timeout of the site
/// that sent the message.
const REACH_TIMEOUT: Duration = Duration::from_secs(15);
/// The format level from which a site sends `Message::Moved`.
const MOVED_LEVEL: u16 = 12;
/// The format level from which a site sends `Message::Probe`.
const PROBE_LEVEL: u16 = 13;

/// Fails if a deployment that is about to join `group` cannot reach this site. `channels` are keyed by site
/// number. A deployment that cannot answer the question is checked later, by [`check_ways_back`].
pub(super) async fn check_own_url(
    shared: &Shared,
    group: &Group,
    channels: &BTreeMap<u8, Channel<'_>>,
) -> Result<(), ObjectError> {
    if shared.store.topology().level < PROBE_LEVEL {
        return Ok(());
    }
    let SiteAddress { name: own, url, deployment_id } = &group.own.address;
    let probe = Message::Probe { url: url.clone(), deployment_id: deployment_id.clone() };
    let present = Group::from_shared(shared).unwrap_or_default();
    for site in group.others.iter().filter(|site| present.other(site.number).is_none()) {
        if let Some(channel) = channels.get(&site.number)
            && let Ok(Some(why)) = channel.ask::<Option<String>>(&probe).await
        {
            let name = &site.address.name;
            return refused(format!(
                "nothing was changed, because {name} cannot reach {own} at {url}: {why}; correct the URL of {own}"
            ));
        }
    }
    Ok(())
}

/// Handles [`Message::Probe`]. The sites share no key yet, so the request is signed with the keys of the
/// administrator who is adding this deployment. The sender usually refuses these keys, which shows that it was
/// reached. A URL that leads back to this deployment gets an answer with the wrong id.
pub(super) async fn probe(
    shared: &Shared,
    url: &str,
    deployment_id: &str,
    (access_key, secret_key): (&str, &str),
) -> Option<String> {
    let described = async {
        Channel::at(shared, url, access_key, secret_key)?.ask::<Description>(&Message::Describe).await
    };
    match shared.env.timeout(REACH_TIMEOUT, described).await {
        Some(Ok(found)) if found.deployment_id == deployment_id => None,
        Some(Ok(_)) => Some("another deployment answers at its URL".to_owned()),
        Some(Err(failure))
            if failure.why.starts_with(KEYS_REFUSED) || failure.why.starts_with("AccessDenied") =>
        {
            None
        }
        Some(Err(failure)) => Some(failure.why),
        None => Some("it does not answer".to_owned()),
    }
}

/// Tells the other sites to reach this site at `url`. Fails if no site takes the URL, which must then not be
/// saved. Otherwise returns why some site keeps the former URL, if one does.
pub(super) async fn announce_move(
    shared: &Shared,
    group: &Group,
    url: &str,
) -> Result<Option<String>, ObjectError> {
    let own = &group.own.address.name;
    let by_hand = format!("`bucketsctl site update {own} --url {url}`");
    if shared.store.topology().level < MOVED_LEVEL {
        return Ok(Some(format!(
            "the other sites keep the former URL of {own}, because telling them needs format level {MOVED_LEVEL}: run \
             {by_hand} at each of them"
        )));
    }
    let moved = Message::Moved(url.to_owned());
    let tell = async |site: &Site| {
        let told = async { Channel::to(shared, site)?.ask::<()>(&moved).await };
        let why = told.await.err()?.why;
        Some((
            site.address.name.clone(),
            format!("{} keeps the former URL of {own}: {why}", site.address.name),
        ))
    };
    let failures: Vec<_> = join_all(group.others.iter().map(tell)).await.into_iter().flatten().collect();
    match failures.first() {
        None => Ok(None),
        Some((_, why)) if failures.len() == group.others.len() => {
            refused(format!("nothing was changed; {why}"))
        }
        Some((name, why)) => {
            Ok(Some(format!("the URL is saved, but {why}; try again, or run {by_hand} at {name}")))
        }
    }
}

/// Fails if another site cannot reach some member of the group, because nothing would be copied between those
/// two sites, in either direction. A site that does not respond is skipped:
/// `bucketsctl site status` shows its problems.
pub(crate) async fn check_ways_back(shared: &Shared) -> Result<(), ObjectError> {
    let others = Group::from_shared(shared).map(|group| group.others).unwrap_or_default();
    let ask = async |site: &Site| {
        let why = Channel::to(shared, site).ok()?.ask::<Option<String>>(&Message::Reach).await.ok()??;
        let name = &site.address.name;
        Some(format!(
            "the sites are joined, but {name} cannot reach {why}; copying starts when it can. To correct the URL, run \
             `bucketsctl site update NAME --url URL` at {name}"
        ))
    };
    join_all(others.iter().map(ask)).await.into_iter().flatten().next().map_or(Ok(()), refused)
}

/// Returns the first of the other sites that does not respond at its URL, with the reason.
pub(super) async fn unreached(shared: &Shared, group: &Group) -> Option<String> {
    let try_site = async |site: &Site| {
        let described = async { Channel::to(shared, site)?.ask::<Description>(&Message::Describe).await };
        let why = match shared.env.timeout(REACH_TIMEOUT, described).await {
            Some(Ok(_)) => return None,
            Some(Err(failure)) => failure.why,
            None => "it does not answer".to_owned(),
        };
        Some(format!("{} at {}: {why}", site.address.name, site.address.url))
    };
    join_all(group.others.iter().map(try_site)).await.into_iter().flatten().next()
}
