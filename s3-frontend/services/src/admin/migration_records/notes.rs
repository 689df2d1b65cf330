//! Stores what a migration remembers between its runs: notes about a bucket's settings, and notes about the users
//! and keys that came from a source.
//!
//! What must hold: the notes about users are spread over many records, so that 100,000 notes fit.

use super::{change, check_level, decode, destination, existing_destination, named, record_name};
use super::{remove_orphans, with_records, write};
use crate::admin::{AdminResult, CHANGE_BYTES_MAX, read_json};
use buckets_admin_api::{NOTE_CHANGES_MAX, NoteChange, Notes};
use buckets_engine::api::{AccountId, BucketInfo, ObjectError};
use buckets_identity::Records;
use buckets_policy::Action;
use buckets_s3_core::protocol::json::to_json;
use buckets_s3_core::protocol::s3::error::Code;
use buckets_s3_core::server::call::Call;
use buckets_s3_core::server::request_body::RequestBody;
use ring::digest::{SHA256, digest};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

/// The number of records over which the notes about the users of one source are spread.
const SHARDS: u64 = 1024;
const BUCKET_BYTES_MAX: usize = 4 << 10;
/// The maximum size of the names and contents of the records about users, for each account but the default one.
const ACCOUNT_BYTES_MAX: usize = 1 << 20;

fn hash(text: &str) -> u64 {
    digest(&SHA256, text.as_bytes()).as_ref()[..8].iter().fold(0, |hash, byte| (hash << 8) | u64::from(*byte))
}

fn of_bucket(bucket: &BucketInfo) -> String {
    format!("{}/notes", record_name(bucket))
}

fn of_account(call: &Call<'_>) -> String {
    format!("migration/users/{}/", call.account().as_str())
}

/// Returns the name prefix of the records about the users from the source that the request names.
fn of_source(call: &Call<'_>) -> AdminResult<String> {
    call.check_admin(Action::CreateUser)?;
    let needed = || Code::InvalidRequest.with_message("A bucket or a source is needed.");
    Ok(format!("{}{:016x}/", of_account(call), hash(call.query("source").ok_or_else(needed)?)))
}

pub(in crate::admin) async fn show(call: &Call<'_>) -> AdminResult<Notes> {
    let call = &with_records(call).await?;
    let prefix = match call.query("bucket") {
        Some(name) => destination(call, name).await?.map(|bucket| of_bucket(&bucket)),
        None => Some(of_source(call)?),
    };
    let mut notes = Notes::new();
    let Some(prefix) = prefix else { return Ok(notes) };
    let records = call.access.callers.records();
    for (_, record) in named(&records, &prefix) {
        notes.extend(decode::<Notes>(record)?);
        call.env.yield_if_needed().await;
    }
    Ok(notes)
}

pub(in crate::admin) async fn answer(call: &Call<'_>, body: &mut RequestBody<'_>) -> AdminResult<()> {
    let changes: Vec<NoteChange> = read_json(body, CHANGE_BYTES_MAX).await?;
    let call = &with_records(call).await?;
    if changes.len() > NOTE_CHANGES_MAX {
        let why = format!("A request may change at most {NOTE_CHANGES_MAX} notes.");
        return Err(Code::InvalidRequest.with_message(why).into());
    }
    check_level(call)?;
    let records = call.access.callers.records();
    let (changed, bytes_max, other_bytes) = match call.query("bucket") {
        Some(name) => {
            let name = of_bucket(&*existing_destination(call, name).await?);
            if !records.contains_key(&name) {
                remove_orphans(call, &records).await?;
            }
            (apply(call, &records, changes, |_| name.clone()).await?, BUCKET_BYTES_MAX, 0)
        }
        None => {
            let prefix = of_source(call)?;
            let shard = |note: &str| format!("{prefix}{:03x}", hash(note) % SHARDS);
            let changed = apply(call, &records, changes, shard).await?;
            let account = of_account(call);
            let others = named(&records, &account).filter(|(name, _)| !changed.contains_key(*name));
            let other_bytes: usize = others.map(|(name, record)| name.len() + record.len()).sum();
            let bytes_max = if call.account() == AccountId::DEFAULT { usize::MAX } else { ACCOUNT_BYTES_MAX };
            (changed, bytes_max, other_bytes)
        }
    };
    let mut bytes = other_bytes;
    let mut changes = Vec::new();
    for (name, notes) in changed {
        let next = (!notes.is_empty()).then(|| to_json(&notes));
        bytes += next.as_ref().map_or(0, |next| name.len() + next.len());
        changes.push(change(&records, name, next));
        call.env.yield_if_needed().await;
    }
    if bytes > bytes_max {
        let why = format!("The notes of the migration would have more than {bytes_max} bytes.");
        return Err(Code::InvalidRequest.with_message(why).into());
    }
    Ok(write(call, changes).await?)
}

/// Returns the new contents of each record that `changes` touch. `record_of` names the record of a note.
async fn apply(
    call: &Call<'_>,
    records: &Records,
    changes: Vec<NoteChange>,
    record_of: impl Fn(&str) -> String,
) -> Result<BTreeMap<String, Notes>, ObjectError> {
    let mut changed: BTreeMap<String, Notes> = BTreeMap::new();
    for NoteChange { name, present, next } in changes {
        let notes = match changed.entry(record_of(&name)) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => {
                let notes = records.get(entry.key()).map(decode).transpose()?;
                entry.insert(notes.unwrap_or_default())
            }
        };
        let found = notes.remove(&name);
        if found != present && found != next {
            return Err(ObjectError::OperationAborted);
        }
        notes.extend(next.map(|next| (name, next)));
        call.env.yield_if_needed().await;
    }
    Ok(changed)
}
