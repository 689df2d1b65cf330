//! Synchronizes accounts, users, groups, roles, policies and keys between sites, each as one *item*. An
//! identity record and its stamps are changed together.

use super::denials;
use super::group::{Group, record_change};
use super::lww_map::{self, Item, LwwMap, Now, Present};
use super::message::Failure;
use super::state::SiteState;
use crate::root_proofs::{hardened_secret, secret_for_site};
use buckets_engine::api::{AccountId, IdentityChange, IdentityRecords, ObjectError, Timestamp};
use buckets_engine::object::sealer::Sealer;
use buckets_identity::sites::{self, Fields, SECRET_FIELD};
use buckets_identity::{DEFAULT_ACCOUNT, RecordChange, account_of_record, account_record, link};
use buckets_s3_core::protocol::json::to_json;
use buckets_s3_core::server::Shared;
use bytes::Bytes;
use std::collections::BTreeSet;

/// Approximate maximum size of one batch of changes that is sent to the root group.
const CHANGE_BYTES: usize = 128 << 10;

/// The reason for refusing an access key whose name belongs to another account's key at this site.
const OTHER_KEY: &str = "another account has an access key with its name here: remove one of them";

/// The name of an item, and the record changes for that item.
pub(super) type ItemChange = (String, Vec<IdentityChange>);

/// Returns an identity's change record, with new stamps for any local changes, and the identity's fields.
/// Fails if a record cannot be decoded.
pub(super) fn current(
    records: &IdentityRecords,
    name: &str,
    now: Now,
) -> Result<(LwwMap, Option<Fields>), String> {
    if lww_map::is_damaged(records, name) {
        return Err(lww_map::DAMAGED.to_owned());
    }
    let fields = match records.get(name).filter(|record| !sites::is_local(name, record)) {
        Some(record) => Some(sites::fields_of(name, record).ok_or("this version cannot read its record")?),
        None => sites::is_default_account(name).then(Fields::default),
    };
    let present = fields.as_ref().map(|Fields { id, values }| Present {
        id: id.clone(),
        hashes: values.iter().map(|(field, value)| (field.clone(), lww_map::hash(&to_json(value)))).collect(),
    });
    let mut known = LwwMap::for_item(records, name);
    if sites::is_default_account(name) && !known.exists() {
        // The default account is the same account at all sites, so it gets the same fixed creation stamp
        // everywhere.
        known = LwwMap { born: Timestamp::EARLIEST, ..LwwMap::default() };
    }
    Ok((known.noticed(present.as_ref(), now), fields))
}

fn changes(records: &IdentityRecords, name: &str, known: &LwwMap, next: Option<Bytes>) -> ItemChange {
    let removed_account =
        if next.is_none() && records.contains_key(name) { account_of_record(name) } else { None };
    let of_record = IdentityChange {
        needs_no_buckets_of: removed_account.and_then(AccountId::parse),
        ..record_change(records, name, next)
    };
    (
        name.to_owned(),
        vec![of_record, record_change(records, &lww_map::record_name(name), Some(known.encode(name)))],
    )
}

/// Returns the items whose records or stamps differ from those in `seen`, or all items if `seen` is `None`.
/// Each item comes after the items that it refers to.
pub(super) async fn changed(
    shared: &Shared,
    records: &IdentityRecords,
    seen: Option<&IdentityRecords>,
) -> Vec<String> {
    let default = account_record(DEFAULT_ACCOUNT);
    let mut names = BTreeSet::new();
    if !records.contains_key(&lww_map::record_name(&default)) {
        names.insert((sites::rank(&default), default.as_str()));
    }
    for (name, record) in records {
        // Also derive item names from the change records, because only the change record remains of a removed
        // identity.
        let (item, record) = name
            .strip_prefix(lww_map::PREFIX)
            .map_or((name.as_str(), Some(record)), |item| (item, records.get(item)));
        if sites::rank(item).is_some()
            && seen.is_none_or(|seen| seen.get(item) != record || seen.get(name) != records.get(name))
        {
            names.insert((sites::rank(item), item));
        }
        shared.env.yield_if_needed().await;
    }
    names.into_iter().map(|(_, name)| name.to_owned()).collect()
}

/// Returns the change that stamps the local modifications of the identity `name`, or `None` if there is
/// nothing to stamp.
pub(super) fn notice(records: &IdentityRecords, name: &str, now: Now) -> Option<ItemChange> {
    let (known, _) = current(records, name, now).ok()?;
    (known != LwwMap::for_item(records, name))
        .then(|| changes(records, name, &known, records.get(name).cloned()))
}

/// Builds the item that describes an identity to another site. Returns `None` while a local change has not
/// been stamped, or while this node lacks the master key for the identity's secret.
pub(super) fn item(shared: &Shared, records: &IdentityRecords, name: &str) -> Option<Item> {
    let (known, fields) = current(records, name, Now { unix_ms: 0, site: 0 }).ok()?;
    if known != LwwMap::for_item(records, name) {
        return None;
    }
    let secret_name = if known.exists() { sites::secret_name(name) } else { None };
    let secret = secret_name
        .and_then(|key| shared.store.decrypt_secret(key, &sites::sealed_secret(records.get(name)?)?));
    if secret_name.is_some() && secret.is_none() {
        // The other site would deny an identity that arrives without its secret.
        shared.store.check_seal().ok()?;
    }
    let secret = secret.map(|secret| secret_for_site(shared, name, secret));
    Some(Item {
        name: name.to_owned(),
        known,
        values: fields.unwrap_or_default().values,
        secret,
        created_with: None,
    })
}

/// Computes the local changes that merge another site's item. `forgotten` is the time before which removals
/// are forgotten, as in [`LwwMap::lacks_removal`].
fn merge(
    shared: &Shared,
    sealer: &Sealer,
    records: &IdentityRecords,
    item: &Item,
    (now, forgotten): (Now, u64),
) -> Result<Option<ItemChange>, String> {
    let name = item.name.as_str();
    let theirs = &item.known;
    if sites::rank(name).is_none() || records.get(name).is_some_and(|record| sites::is_local(name, record)) {
        return Err("this version does not copy it".to_owned());
    }
    if name.starts_with(link::PREFIX) && shared.store.topology().level < link::LEVEL {
        return Err("links have to wait for `bucketsctl upgrade finish` at this site".to_owned());
    }
    let (mut known, fields) = current(records, name, now)?;
    // Detect that two accounts chose the same access key name at different sites, neither knowing of the
    // other.
    let account = |known: &LwwMap| sites::account_of_key(&known.id).map(str::to_owned);
    if name.starts_with("key/")
        && known.exists()
        && account(&known) != account(theirs)
        && theirs.after < known.born
        && known.born < theirs.born
    {
        if theirs.exists() {
            return Err(OTHER_KEY.to_owned());
        }
        (known.after, known.born) = (theirs.born, theirs.born.next(now.unix_ms, now.site));
        return Ok(Some(changes(records, name, &known, records.get(name).cloned())));
    }
    if known.lacks_removal(theirs, forgotten) {
        return Ok(Some(changes(records, name, theirs, None)));
    }
    if !theirs.exists() || theirs.born < known.born || theirs.born == known.born && !known.exists() {
        return Ok(None);
    }
    let mut values = fields.unwrap_or_default().values;
    let mut former = records.get(name);
    if theirs.born > known.born {
        (known, values, former) =
            (LwwMap { fields: Default::default(), ..theirs.clone() }, Default::default(), None);
    } else if known.later_fields(theirs).is_empty() {
        return Ok(None);
    }
    let mut sealed = None;
    for (field, stamped) in known.later_fields(theirs) {
        known.fields.insert(field.clone(), stamped);
        match item.values.get(field) {
            Some(value) => values.insert(field.clone(), value.clone()),
            None => values.remove(field),
        };
        if let Some(key) = sites::secret_name(name)
            && field == SECRET_FIELD
        {
            let secret = item.secret.as_ref().ok_or("the other site cannot decrypt its secret key")?;
            sealed =
                Some(sealer.encrypt(key, hardened_secret(shared, name, secret).as_ref().unwrap_or(secret)));
        }
    }
    known.forget_old_fields();
    let record = sites::record_of(&values, former.map(|record| &record[..]), sealed.as_deref());
    Ok(Some(changes(records, name, &known, Some(record))))
}

/// Merges items from the site `from`, and returns the items that failed. A failure has `is_lasting` set if
/// this site has refused the item. A refused identity is blocked (denied) at this site from now on, unless
/// the cause is a conflict between the names of two accounts' access keys.
pub(super) async fn take_over(
    shared: &Shared,
    group: &Group,
    from: u8,
    items: &[Item],
    turn: &IdentityChange,
) -> Vec<(String, Failure)> {
    let _one_at_a_time = SiteState::from_shared(shared).changing.lock().await;
    let records = shared.access.callers.records();
    let now = Now { unix_ms: shared.env.unix_millis(), site: group.own.number };
    let mut all = Vec::new();
    let mut failed = Vec::new();
    for item in items {
        let sealer = shared.store.sealer().await;
        match merge(shared, &sealer, &records, item, (now, group.forgets_before_unix_ms)) {
            Ok(None) => {}
            Ok(Some((name, mut changes))) => match sealer.condition() {
                Ok(condition) => {
                    changes.extend(condition.into_iter().chain([turn.clone()]));
                    all.push((name, changes));
                }
                Err(error) => failed.push((name, error.to_string().into())),
            },
            Err(why) => failed.push((item.name.clone(), refuse(shared, from, item, why).await)),
        }
        shared.env.yield_if_needed().await;
    }
    if !all.is_empty() {
        SiteState::from_shared(shared).is_mended.set(false);
    }
    for (name, error) in commit(shared, all).await {
        let failure = match (error, items.iter().find(|item| item.name == name)) {
            (ObjectError::OperationAborted, Some(item))
                if account_of_record(&name).is_some() && !item.known.exists() =>
            {
                refuse(shared, from, item, "it still has buckets here".to_owned()).await
            }
            (ObjectError::Conflict(why), Some(item)) => refuse(shared, from, item, why).await,
            (error, _) => error.to_string().into(),
        };
        failed.push((name, failure));
    }
    failed
}

async fn refuse(shared: &Shared, from: u8, item: &Item, why: String) -> Failure {
    // A name conflict does not block (deny) the local key: the refused key does not work here anyway, and one
    // account must not be able to disable the key of another account.
    let is_denied = why == OTHER_KEY || denials::deny(shared, from, item).await.is_ok();
    Failure { is_lasting: is_denied, ..why.into() }
}

/// Commits the changes in order, in batches. Returns the items that failed.
pub(super) async fn commit(shared: &Shared, all: Vec<ItemChange>) -> Vec<(String, ObjectError)> {
    let bytes = |(_, changes): &ItemChange| -> usize {
        let of_record = |change: &IdentityChange| {
            change.name.len() + change.present.iter().chain(&change.next).map(Bytes::len).sum::<usize>()
        };
        changes.iter().map(of_record).sum()
    };
    let mut failed = Vec::new();
    let mut rest = &all[..];
    while !rest.is_empty() {
        let mut sum = 0;
        let fit = rest.iter().take_while(|item| {
            sum += bytes(item);
            sum <= CHANGE_BYTES
        });
        let some;
        (some, rest) = rest.split_at(fit.count().max(1));
        match shared
            .store
            .change_identities(some.iter().flat_map(|(_, changes)| changes.clone()).collect())
            .await
        {
            Ok(()) => {}
            // Retry the items one by one, so that a conflict in one item does not block the rest of the
            // batch.
            Err(ObjectError::OperationAborted | ObjectError::Conflict(_)) if some.len() > 1 => {
                for (name, changes) in some {
                    failed.extend(
                        shared
                            .store
                            .change_identities(changes.clone())
                            .await
                            .err()
                            .map(|error| (name.clone(), error)),
                    );
                }
            }
            Err(error) => failed.extend(some.iter().map(|(name, _)| (name.clone(), error.clone()))),
        }
    }
    failed
}

/// Makes the identity records consistent with each other after merges: recomputes derived counts and key
/// lists, and removes the keys of removed users. Identities that refer to a removed group or policy are
/// listed in `SiteState::dangling`.
pub(super) async fn mend(shared: &Shared) -> Result<(), ObjectError> {
    let records = shared.access.callers.records();
    let mended = shared.store.compute(move || {
        let removed = |name: &str| {
            Some(LwwMap::for_item(&records, name))
                .filter(|known| known.born > Timestamp::NEVER && !known.exists())
                .map(|known| known.id)
        };
        sites::mend(&records, &removed)
    });
    let (changes, dangling) = mended.await.map_err(|_| ObjectError::SlowDown)?;
    let is_whole = dangling.is_empty();
    if SiteState::from_shared(shared).dangling.borrow().1 != dangling {
        SiteState::from_shared(shared).dangling.replace((shared.env.now(), dangling));
    }
    let change = |RecordChange { name, present, next }: RecordChange| {
        (name.clone(), vec![IdentityChange { name, present, next, needs_no_buckets_of: None }])
    };
    let failed = commit(shared, changes.into_iter().map(change).collect()).await.pop();
    SiteState::from_shared(shared).is_mended.set(is_whole && failed.is_none());
    failed.map_or(Ok(()), |(_, error)| Err(error))
}
