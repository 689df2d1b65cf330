//! Keeps an object from reaching another site before earlier changes to users, keys, groups, roles, policies
//! and accounts.
//!
//! A core that is about to send an object first stamps and pushes the identities that have changed since its
//! last push. Any core may stamp and merge an identity, because the identity's record and its stamps change
//! in one conditional write.

use super::channel::Channel;
use super::greeting::wait_for_start;
use super::group::{ATTEMPTS_MAX, Group, Site};
use super::identities;
use super::lww_map::{self, Item, LwwMap, Now};
use super::message::{Failure, Message};
use super::state::{Pushed, SiteState};
use buckets_engine::api::{IdentityRecords, ObjectError};
use buckets_s3_core::server::Shared;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

/// Maximum number of identity names in one `Message::Offer`.
const NAMES_AT_ONCE: usize = 5000;
/// Maximum number of items in one message. A record and its stamps take at most 64 KiB each, so this many
/// items fit into `MESSAGE_BYTES_MAX`.
const ITEMS_AT_ONCE: usize = 100;

fn pushed_to(shared: &Shared, site: &Site, restores: u64) -> Rc<Pushed> {
    let mut all = SiteState::from_shared(shared).pushed.borrow_mut();
    if let Some(pushed) = all.get(&site.access_key).filter(|pushed| pushed.restores == restores) {
        return pushed.clone();
    }
    let others = Group::from_shared(shared).unwrap_or_default().others;
    all.retain(|access_key, _| others.iter().any(|other| other.access_key == *access_key));
    let pushed = Rc::new(Pushed { restores, ..Pushed::default() });
    all.insert(site.access_key.clone(), pushed.clone());
    pushed
}

/// Pushes identity changes to `site`. Returns once that site has merged every change that this node knows, or
/// has blocked (denied) the identities whose changes it refuses.
pub(super) async fn push(channel: &Channel<'_>, site: &Site) -> Result<(), Failure> {
    let shared = channel.shared;
    // Unstamped changes that were on disk at startup must get stamps from before the shutdown, not the
    // current time that a push would use. That is done before this process's first history mark is recorded,
    // so wait for the mark.
    wait_for_start(shared).await?;
    let needed = shared.store.root_version();
    let began = shared.env.now();
    let pushed = pushed_to(shared, site, channel.restores);
    let _one_at_a_time = pushed.one_at_a_time.lock().await;
    let version = shared.store.root_version();
    let records = shared.access.callers.records();
    let done = pushed.done.borrow().clone();
    if done.as_ref().is_some_and(|(version, done)| *version >= needed || Arc::ptr_eq(done, &records)) {
        return Ok(());
    }
    if let Some((_, failure)) = pushed.failed.borrow().as_ref().filter(|(at, _)| *at > began) {
        return Err(failure.clone());
    }
    let names = identities::changed(shared, &records, done.as_ref().map(|(_, done)| &**done)).await;
    for some in names.chunks(NAMES_AT_ONCE) {
        if let Err(failure) = Box::pin(push_some(channel, some)).await {
            let failure = Failure::from(failure.why);
            pushed.failed.replace(Some((shared.env.now(), failure.clone())));
            return Err(failure);
        }
    }
    pushed.done.replace(Some((version, records)));
    Ok(())
}

async fn push_some(channel: &Channel<'_>, names: &[String]) -> Result<(), Failure> {
    let stamped = stamp(channel, names).await?;
    let digests =
        names.iter().filter_map(|name| Some((name.clone(), lww_map::digest(stamped.get(name)?, name)?)));
    let wanted: Vec<String> = channel.ask(&Message::Offer(digests.collect())).await?;
    for some in wanted.chunks(ITEMS_AT_ONCE) {
        let items = some.iter().filter_map(|name| identities::item(channel.shared, stamped.get(name)?, name));
        channel.ask::<()>(&Message::Identities(items.collect())).await?;
    }
    Ok(())
}

/// Stamps the changes of the items in `names`. For each item, returns a snapshot of the identity records in
/// which the item is fully stamped. A snapshot is needed because a client can change the item again at any
/// time.
async fn stamp(
    channel: &Channel<'_>,
    names: &[String],
) -> Result<BTreeMap<String, IdentityRecords>, Failure> {
    let shared = channel.shared;
    let mut stamped = BTreeMap::new();
    // Take a priority ticket for identity changes, so that later changes of the same records wait for this
    // one. Otherwise a client that keeps changing one user could block all objects.
    let turn = shared.store.identity_turn(true);
    for _ in 0..ATTEMPTS_MAX {
        let mut records = IdentityRecords::clone(&shared.access.callers.records());
        let group = Group::from_shared(shared).ok_or("this site has left the others")?;
        let now = Now { unix_ms: shared.env.unix_millis(), site: group.own.number };
        let pending: Vec<_> = names.iter().filter(|name| !stamped.contains_key(*name)).collect();
        let mut all = Vec::new();
        for name in &pending {
            if let Some((name, mut changes)) = identities::notice(&records, name, now) {
                for change in &changes {
                    if let Some(next) = &change.next {
                        records.insert_mut(change.name.clone(), next.clone());
                    }
                }
                changes.push(turn.clone());
                all.push((name, changes));
            }
            shared.env.yield_if_needed().await;
        }
        stamped.extend(pending.into_iter().map(|name| (name.clone(), records.clone())));
        for (name, error) in identities::commit(shared, all).await {
            match error {
                ObjectError::OperationAborted => drop(stamped.remove(&name)),
                // A change whose stamps cannot be recorded cannot be sent, but must not hold up all objects.
                // So ask the other site to block (deny) the identity instead.
                ObjectError::Conflict(_) => {
                    let item = Item {
                        name: name.clone(),
                        known: LwwMap::for_item(&records, &name),
                        ..Item::default()
                    };
                    channel.ask::<()>(&Message::Deny(vec![item])).await?;
                    stamped.insert(name, IdentityRecords::default());
                }
                error => return Err(format!("the change of {name} cannot be recorded: {error}").into()),
            }
        }
        if stamped.len() == names.len() {
            return Ok(stamped);
        }
    }
    Err("users, keys or policies are still changing".into())
}

/// Handles [`Message::Offer`]: returns the names of the offered identities that differ locally.
pub(super) fn wanted(shared: &Shared, offered: Vec<(String, u64)>) -> Vec<String> {
    let records = shared.access.callers.records();
    let differing =
        offered.into_iter().filter(|(name, digest)| lww_map::digest(&records, name) != Some(*digest));
    differing.map(|(name, _)| name).collect()
}

/// Handles [`Message::Identities`].
pub(super) async fn receive(
    shared: &Shared,
    group: &Group,
    from: u8,
    mut items: Vec<Item>,
) -> Result<(), Failure> {
    let turn = shared.store.identity_turn(true);
    let mut why = String::new();
    for _ in 0..ATTEMPTS_MAX {
        let mut failed = identities::take_over(shared, group, from, &items, &turn).await;
        failed.retain(|(_, failure)| !failure.is_lasting);
        let Some((name, failure)) = failed.first() else { return Ok(()) };
        why = format!("it cannot apply the change of {name}: {}", failure.why);
        items.retain(|item| failed.iter().any(|(name, _)| *name == item.name));
    }
    Err(why.into())
}
