//! Records which forms the parts of the declaration have had, so that a start applies only what has changed.
//!
//! What must hold:
//! - A record contains only keyed hashes of the forms, because a form may be a password. The key of the
//!   hashes is encrypted like a secret key, and stays the same when the deployment's secret is replaced.
//! - A record outlives its item. Otherwise the next start would create a removed user again.
//! - A part is marked before a start changes it, and stays marked until some form of the part is recorded. So
//!   a change that was interrupted is noticed even by a start with the file from before that change.
//! - A secret key is replaced and recorded in one step, and only while its form is new. So a replaced secret
//!   never comes back, however starts overlap or crash.

use super::identity_change::{ATTEMPTS_MAX, ChangeError, change_with_others, with_newest_records};
use super::{AdminResult, Refused, read_json};
use crate::declared_format::{Changes, Comparison, Form, Item, Request, SECRET_KEY};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use buckets_engine::api::{IdentityChange, ObjectError};
use buckets_engine::object::sealer::Sealer;
use buckets_identity::{KeyChange, Records};
use buckets_policy::PolicyKind;
use buckets_s3_core::protocol::json::to_json;
use buckets_s3_core::server::call::Call;
use buckets_s3_core::server::request_body::RequestBody;
use bytes::Bytes;
use ring::hmac;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The first part of the names of the records.
pub(super) const KIND: &str = "declared";
const KEY_RECORD: &str = "declared/key";
const CLAIM_RECORD: &str = "declared/claim";
/// The format level that introduced the records.
const LEVEL: u16 = 12;
const REQUEST_BYTES_MAX: usize = 4 << 20;
/// Above this size, a record forgets its oldest forms. The size suffices for about 3,000 forms.
const RECORD_BYTES_MAX: usize = 60 << 10;
/// Records are written in batches. A batch ends with the record that brings it to this many bytes.
const BATCH_BYTES: usize = 256 << 10;
const HASH_BYTES: usize = 12;
/// The form of a part that is not declared.
const ABSENT: &str = "";
/// Marks a part that a start has begun to change. For a secret key, the hash of the new form follows.
const BEGUN: char = '?';

/// The hash of the declared form of each part of an item.
type Forms = BTreeMap<String, String>;

/// The hashes of the forms of each part of an item, in the order in which they were recorded, and the marks of
/// the changes that have begun.
#[derive(Default, Serialize, Deserialize)]
struct History(BTreeMap<String, Vec<String>>);

fn is_mark(entry: &str) -> bool {
    entry.starts_with(BEGUN)
}

impl History {
    /// Whether a start has recorded the item. Before that, the history has only the marks of secret keys.
    fn is_recorded(&self) -> bool {
        !self.0.values().any(|entries| entries.iter().all(|entry| is_mark(entry)))
    }

    /// Returns the parts that are marked, or whose hash in `declared` is not the hash that was recorded last.
    fn changes(&self, declared: &Forms) -> Changes {
        let mut changes = Changes::new();
        let never_declared = vec![ABSENT.to_owned()];
        for part in self.0.keys().chain(declared.keys()) {
            let entries = self.0.get(part).unwrap_or(&never_declared);
            let form = declared.get(part).map_or(ABSENT, String::as_str);
            match entries.iter().rev().position(|known| known == form) {
                Some(0) if !entries.iter().any(|entry| is_mark(entry)) => {}
                Some(_) => drop(changes.insert(part.clone(), Form::Former)),
                None => drop(changes.insert(part.clone(), Form::New)),
            }
        }
        changes
    }

    /// Returns the record that follows `present` once a start has begun to apply `declared`.
    fn begun(present: Option<History>, declared: &Forms) -> Option<History> {
        let is_recorded = present.as_ref().is_some_and(History::is_recorded);
        if !is_recorded && !declared.contains_key(SECRET_KEY) {
            return present;
        }
        let mut history = present.unwrap_or_default();
        for part in history.changes(declared).into_keys().filter(|part| is_recorded || part == SECRET_KEY) {
            let secret = if part == SECRET_KEY { declared.get(&part) } else { None };
            let mark = format!("{BEGUN}{}", secret.map_or("", String::as_str));
            let first = || Vec::from_iter(is_recorded.then(|| ABSENT.to_owned()));
            let entries = history.0.entry(part).or_insert_with(first);
            if !entries.contains(&mark) {
                entries.push(mark);
            }
        }
        Some(history)
    }

    /// Returns the record that follows `present` once `declared` is recorded.
    fn recorded(present: Option<History>, declared: &Forms) -> History {
        let is_recorded = present.as_ref().is_some_and(History::is_recorded);
        let mut history = present.unwrap_or_default();
        if !is_recorded {
            // The first form of a part follows no other form, not even `ABSENT`.
            for part in declared.keys() {
                history.0.entry(part.clone()).or_default();
            }
        }
        for part in history.changes(declared).into_keys() {
            history.record(&part, declared.get(&part).map_or(ABSENT, String::as_str));
        }
        while to_json(&history).len() > RECORD_BYTES_MAX
            && let Some(longest) = history.0.values_mut().max_by_key(|forms| forms.len())
            && longest.len() > 1
        {
            longest.remove(0);
        }
        history
    }

    /// Makes `form` the form of `part` that was recorded last.
    fn record(&mut self, part: &str, form: &str) {
        let entries = self.0.entry(part.to_owned()).or_insert_with(|| vec![ABSENT.to_owned()]);
        let is_new = !entries.iter().any(|known| known == form);
        entries.retain(|entry| entry.trim_start_matches(BEGUN) != form);
        if part != SECRET_KEY {
            entries.retain(|entry| !is_mark(entry));
        } else if is_new {
            // Another start may have created the key with a marked secret, which is now replaced.
            entries.iter_mut().for_each(|entry| entry.retain(|letter| letter != BEGUN));
        }
        entries.push(form.to_owned());
    }
}

struct HashKey(hmac::Key);

impl HashKey {
    /// Returns the stored key, or `None` if nothing has been recorded yet.
    fn find(call: &Call<'_>) -> Result<Option<HashKey>, ObjectError> {
        let Some(sealed) = call.access.callers.records().get(KEY_RECORD).cloned() else { return Ok(None) };
        if let Some(key) = call.store.decrypt_secret(KEY_RECORD, &sealed) {
            return Ok(Some(HashKey::new(&key)));
        }
        call.store.check_seal()?;
        // Recording the declaration anew would bring back the declared users and keys that were removed.
        let why = if call.store.count_keys_set_aside() > 0 {
            "the record of the declaration was lost with the master key; apply changes with `bucketsctl apply FILE`"
        } else {
            "the record of the declaration was stored with another secret of the cluster file"
        };
        Err(ObjectError::Conflict(why.to_owned()))
    }

    /// Returns the stored key for a start that has taken the claim, which has created the key.
    fn of_claim(call: &Call<'_>) -> Result<HashKey, ObjectError> {
        HashKey::find(call)?.ok_or(ObjectError::OperationAborted)
    }

    async fn create(call: &Call<'_>) -> Result<HashKey, ObjectError> {
        let key = URL_SAFE_NO_PAD.encode([call.env.random_id(), call.env.random_id()].concat());
        let sealer = call.store.sealer().await;
        sealer
            .commit(vec![replacement(KEY_RECORD.to_owned(), None, sealer.encrypt(KEY_RECORD, &key))])
            .await?;
        Ok(HashKey::new(&key))
    }

    fn new(key: &str) -> HashKey {
        HashKey(hmac::Key::new(hmac::HMAC_SHA256, key.as_bytes()))
    }

    fn hash(&self, words: &[&str]) -> String {
        URL_SAFE_NO_PAD.encode(&hmac::sign(&self.0, &to_json(&words)).as_ref()[..HASH_BYTES])
    }

    fn record_name(&self, item: &Item) -> String {
        format!("{KIND}/{}", self.hash(&[&item.name]))
    }

    fn claim_record(&self, claim: &str) -> Bytes {
        to_json(&self.hash(&[CLAIM_RECORD, claim])).into()
    }

    /// Fails with `OperationAborted` unless the declaration `claim` has the claim. Returns a change that makes
    /// other changes depend on that.
    fn check_claim(&self, claim: &str, records: &Records) -> Result<IdentityChange, ObjectError> {
        let record = self.claim_record(claim);
        if records.get(CLAIM_RECORD) != Some(&record) {
            return Err(ObjectError::OperationAborted);
        }
        Ok(replacement(CLAIM_RECORD.to_owned(), Some(record.clone()), record))
    }

    fn forms(&self, item: &Item) -> Forms {
        item.parts.iter().map(|(part, form)| (part.clone(), self.hash(&[&item.name, part, form]))).collect()
    }
}

fn replacement(name: String, present: Option<Bytes>, next: Bytes) -> IdentityChange {
    IdentityChange { name, present, next: Some(next), needs_no_buckets_of: None }
}

/// Decodes a record. A damaged record is an error, because a start would take the item for a new item.
fn decode(record: &Bytes) -> Result<History, ObjectError> {
    serde_json::from_slice(record)
        .map_err(|_| ObjectError::Conflict("a record of the declaration cannot be read".to_owned()))
}

pub(super) async fn answer(call: &Call<'_>, body: &mut RequestBody<'_>) -> AdminResult<Option<Vec<u8>>> {
    let request = read_json(body, REQUEST_BYTES_MAX).await?;
    let call = &with_newest_records::<Refused>(call).await?;
    call.access.callers.check_loaded()?;
    let keeps_records = call.store.topology().level >= LEVEL;
    match request {
        Request::Compare(items) => {
            call.notes.only_reads.set(Some(true));
            let comparison: Comparison = keeps_records.then(|| compare(call, &items)).transpose()?;
            return Ok(Some(to_json(&comparison)));
        }
        Request::ChangeKey { claim, item, access_key, secret_key, policy } => {
            call.note_details(|| serde_json::json!({ "changeDeclaredKey": { "accessKey": access_key } }));
            change_key(call, claim.as_deref(), &item, &access_key, secret_key, policy).await?;
        }
        _ if !keeps_records => {
            let why = "the format level does not allow records of the declaration";
            return Err(ObjectError::Conflict(why.to_owned()).into());
        }
        Request::Claim(claim) => take_claim(call, &claim).await?,
        Request::CheckClaim(claim) => {
            call.notes.only_reads.set(Some(true));
            HashKey::of_claim(call)?.check_claim(&claim, &call.access.callers.records())?;
        }
        Request::Begin { claim, items } => {
            let comparison: Comparison = Some(update(call, &claim, &items, History::begun).await?);
            return Ok(Some(to_json(&comparison)));
        }
        Request::Record { claim, items } => {
            update(call, &claim, &items, |present, forms| Some(History::recorded(present, forms))).await?;
        }
    }
    Ok(None)
}

fn compare(call: &Call<'_>, items: &[Item]) -> Result<Vec<Option<Changes>>, ObjectError> {
    let Some(key) = HashKey::find(call)? else { return Ok(vec![None; items.len()]) };
    let records = call.access.callers.records();
    let changes = |item| {
        let history = records.get(key.record_name(item).as_str()).map(decode).transpose()?;
        Ok(changes_of(history.as_ref(), &key.forms(item)))
    };
    items.iter().map(changes).collect()
}

/// Returns the changed parts of an item, or `None` if no start has recorded the item.
fn changes_of(history: Option<&History>, declared: &Forms) -> Option<Changes> {
    history.filter(|history| history.is_recorded()).map(|history| history.changes(declared))
}

/// Fails with `OperationAborted` if another node changes the claim at the same time.
async fn take_claim(call: &Call<'_>, claim: &str) -> Result<(), ObjectError> {
    let key = match HashKey::find(call)? {
        Some(key) => key,
        None => HashKey::create(call).await?,
    };
    let present = call.access.callers.records().get(CLAIM_RECORD).cloned();
    let next = key.claim_record(claim);
    if present.as_ref() == Some(&next) {
        return Ok(());
    }
    call.store.change_identities(vec![replacement(CLAIM_RECORD.to_owned(), present, next)]).await
}

/// Replaces the record of each item by the result of `next`, and returns the changes that the item had before.
/// Fails with `OperationAborted` unless the declaration `claim` has the claim.
async fn update(
    call: &Call<'_>,
    claim: &str,
    items: &[Item],
    next: impl Fn(Option<History>, &Forms) -> Option<History>,
) -> Result<Vec<Option<Changes>>, ObjectError> {
    let key = HashKey::of_claim(call)?;
    let mut changes = Vec::new();
    let mut conflicts = 0;
    loop {
        let records = call.access.callers.records();
        let has_claim = key.check_claim(claim, &records)?;
        let written = changes.len();
        let mut batch = Vec::new();
        let mut bytes = 0;
        for item in &items[written..] {
            let name = key.record_name(item);
            let forms = key.forms(item);
            let present = records.get(name.as_str()).cloned();
            let history = present.as_ref().map(decode).transpose()?;
            changes.push(changes_of(history.as_ref(), &forms));
            let record = next(history, &forms).map(|history| Bytes::from(to_json(&history)));
            if let Some(record) = record.filter(|record| present.as_ref() != Some(record)) {
                bytes += record.len() + present.as_ref().map_or(0, Bytes::len);
                batch.push(replacement(name, present, record));
            }
            if bytes >= BATCH_BYTES {
                break;
            }
        }
        if batch.is_empty() {
            return Ok(changes);
        }
        batch.push(has_claim);
        match call.store.change_identities(batch).await {
            Ok(()) if changes.len() == items.len() => return Ok(changes),
            // A start with the same declaration may have written one of the records.
            Err(ObjectError::OperationAborted) if conflicts < ATTEMPTS_MAX => {
                conflicts += 1;
                changes.truncate(written);
            }
            result => result?,
        }
    }
}

async fn change_key(
    call: &Call<'_>,
    claim: Option<&str>,
    item: &Item,
    access_key: &str,
    secret_key: Option<String>,
    policy: Option<String>,
) -> Result<(), ChangeError> {
    let policy = match policy {
        Some(text) if !text.is_empty() => {
            Some(call.policy_to_store(&text, PolicyKind::Session).map_err(ChangeError::Refused)?.into())
        }
        unchanged_or_removed => unchanged_or_removed,
    };
    let key = claim.map(|_| HashKey::of_claim(call)).transpose().map_err(ChangeError::Store)?;
    change_with_others(call, |edit, records| {
        let mut others = Vec::new();
        let mut new_secret = None;
        if let Some((key, claim)) = key.as_ref().zip(claim) {
            others.push(key.check_claim(claim, records).map_err(ChangeError::Store)?);
            if secret_key.is_some()
                && let Some(record) = record_new_secret(key, item, records).map_err(ChangeError::Store)?
            {
                others.push(record);
                new_secret.clone_from(&secret_key);
            }
        }
        // A new declared key may have a restriction without effect, so a changed key may have one too.
        edit.keep_ineffective();
        let wanted = KeyChange { secret_key: new_secret, policy: policy.clone(), ..KeyChange::default() };
        edit.change_key(access_key, wanted).map_err(ChangeError::Refused)?;
        Ok(((), others))
    })
    .await
}

/// Returns the change that records the secret key of `item`, or `None` unless the form of that secret is new.
fn record_new_secret(
    key: &HashKey,
    item: &Item,
    records: &Records,
) -> Result<Option<IdentityChange>, ObjectError> {
    let name = key.record_name(item);
    let forms = key.forms(item);
    let (Some(present), Some(form)) = (records.get(name.as_str()), forms.get(SECRET_KEY)) else {
        return Ok(None);
    };
    let mut history = decode(present)?;
    if changes_of(Some(&history), &forms).is_none_or(|changes| changes.get(SECRET_KEY) != Some(&Form::New)) {
        return Ok(None);
    }
    history.record(SECRET_KEY, form);
    Ok(Some(replacement(name, Some(present.clone()), to_json(&history).into())))
}

/// Encrypts the key of the hashes with the current key for stored secrets.
pub(super) async fn renew_key(call: &Call<'_>, sealer: &Sealer) -> Result<(), ObjectError> {
    let present = call.access.callers.records().get(KEY_RECORD).cloned();
    match present.as_ref().and_then(|sealed| sealer.renew(KEY_RECORD, sealed)) {
        Some(next) => sealer.commit(vec![replacement(KEY_RECORD.to_owned(), present, next)]).await,
        None => Ok(()),
    }
}
