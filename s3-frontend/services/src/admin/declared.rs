//! Records which forms the parts of the declaration have had, so that a start applies only what has changed.
//!
//! What must hold:
//! - A record contains only keyed hashes of the forms, because a form may be a password. The key of the
//!   hashes is encrypted like a secret key, and stays the same when the deployment's secret is replaced.
//! - A record outlives its item. Otherwise the next start would create a removed user again.

use super::identity_change::{ChangeError, change, with_newest_records};
use super::{AdminResult, Refused, read_json};
use crate::declared_format::{Changes, Comparison, Form, Item, Request};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use buckets_engine::api::{IdentityChange, ObjectError};
use buckets_identity::KeyChange;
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

/// The hashes of the forms of each part of an item. The form that was recorded last is at the end.
#[derive(Default, Serialize, Deserialize)]
struct History(BTreeMap<String, Vec<String>>);

impl History {
    /// Returns the parts whose hash in `declared` is not the hash that was recorded last.
    fn changes(&self, declared: &BTreeMap<String, String>) -> Changes {
        let mut changes = Changes::new();
        let never_declared = vec![ABSENT.to_owned()];
        for part in self.0.keys().chain(declared.keys()) {
            let forms = self.0.get(part).unwrap_or(&never_declared);
            let form = declared.get(part).map_or(ABSENT, String::as_str);
            match forms.iter().rev().position(|known| known == form) {
                Some(0) => {}
                Some(_) => drop(changes.insert(part.clone(), Form::Former)),
                None => drop(changes.insert(part.clone(), Form::New)),
            }
        }
        changes
    }

    /// Returns the record that follows `present` once `declared` is recorded.
    fn next(present: Option<History>, declared: BTreeMap<String, String>) -> History {
        let Some(mut history) = present else {
            return History(declared.into_iter().map(|(part, form)| (part, vec![form])).collect());
        };
        for part in history.changes(&declared).into_keys() {
            let form = declared.get(&part).map_or(ABSENT, String::as_str);
            let forms = history.0.entry(part).or_insert_with(|| vec![ABSENT.to_owned()]);
            forms.retain(|known| known != form);
            forms.push(form.to_owned());
        }
        while to_json(&history).len() > RECORD_BYTES_MAX
            && let Some(longest) = history.0.values_mut().max_by_key(|forms| forms.len())
            && longest.len() > 1
        {
            longest.remove(0);
        }
        history
    }
}

struct HashKey(hmac::Key);

impl HashKey {
    /// Returns the stored key, or `None` if nothing has been recorded yet.
    fn find(call: &Call<'_>) -> Result<Option<HashKey>, ObjectError> {
        let Some(sealed) = call.access.callers.records().get(KEY_RECORD).cloned() else { return Ok(None) };
        let why = "the record of the declaration was stored with another secret of the cluster file";
        let key = call
            .store
            .decrypt_secret(KEY_RECORD, &sealed)
            .ok_or_else(|| ObjectError::Conflict(why.to_owned()))?;
        Ok(Some(HashKey::new(&key)))
    }

    async fn create(call: &Call<'_>) -> Result<HashKey, ObjectError> {
        let key = URL_SAFE_NO_PAD.encode([call.env.random_id(), call.env.random_id()].concat());
        let sealed = call.store.encrypt_secret(KEY_RECORD, &key);
        call.store.change_identities(vec![replacement(KEY_RECORD.to_owned(), None, sealed)]).await?;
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

    fn forms(&self, item: &Item) -> BTreeMap<String, String> {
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
        Request::Record(items) if keeps_records => record(call, &items).await?,
        Request::Record(_) => {}
        Request::ChangeKey { access_key, secret_key, policy } => {
            call.note_details(|| serde_json::json!({ "changeDeclaredKey": { "accessKey": access_key } }));
            change_key(call, &access_key, secret_key, policy).await?;
        }
    }
    Ok(None)
}

fn compare(call: &Call<'_>, items: &[Item]) -> Result<Vec<Option<Changes>>, ObjectError> {
    let Some(key) = HashKey::find(call)? else { return Ok(vec![None; items.len()]) };
    let records = call.access.callers.records();
    let changes = |item| {
        let history = records.get(key.record_name(item).as_str()).map(decode).transpose()?;
        Ok(history.map(|history| history.changes(&key.forms(item))))
    };
    items.iter().map(changes).collect()
}

/// Fails with `OperationAborted` if another node has changed one of the records in the meantime.
async fn record(call: &Call<'_>, items: &[Item]) -> Result<(), ObjectError> {
    let key = match HashKey::find(call)? {
        Some(key) => key,
        None => HashKey::create(call).await?,
    };
    let records = call.access.callers.records();
    let mut batch = Vec::new();
    let mut bytes = 0;
    for item in items {
        let name = key.record_name(item);
        let present = records.get(name.as_str()).cloned();
        let next =
            Bytes::from(to_json(&History::next(present.as_ref().map(decode).transpose()?, key.forms(item))));
        if present.as_ref() != Some(&next) {
            bytes += next.len() + present.as_ref().map_or(0, Bytes::len);
            batch.push(replacement(name, present, next));
        }
        if bytes >= BATCH_BYTES {
            call.store.change_identities(std::mem::take(&mut batch)).await?;
            bytes = 0;
        }
    }
    if batch.is_empty() { Ok(()) } else { call.store.change_identities(batch).await }
}

async fn change_key(
    call: &Call<'_>,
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
    let wanted = KeyChange { secret_key, policy, ..KeyChange::default() };
    change(call, |edit| {
        // A new declared key may have a restriction without effect, so a changed key may have one too.
        edit.keep_ineffective();
        edit.change_key(access_key, wanted.clone())
    })
    .await
}

/// Encrypts the key of the hashes with the deployment's current secret.
pub(super) async fn renew_key(call: &Call<'_>) -> Result<(), ObjectError> {
    let present = call.access.callers.records().get(KEY_RECORD).cloned();
    match present.as_ref().and_then(|sealed| call.store.renew_secret(KEY_RECORD, sealed)) {
        Some(next) => {
            call.store.change_identities(vec![replacement(KEY_RECORD.to_owned(), present, next)]).await
        }
        None => Ok(()),
    }
}
