//! Decides what a restore changes in a deployment that is in use. Such a deployment may have revoked rights
//! that the backup still has, and the restore cannot tell the operator's changes from an intruder's.
//!
//! What must hold, except for the items that the operator names:
//! - An identity, an access key or a bucket that exists does not change.
//! - A missing access key comes back disabled. A missing user comes back as it was, because a user can do
//!   nothing without a key.
//! - A missing item stays missing if it could give somebody access without one of these keys.
//!
//! Even if the operator names an access key, the restore never replaces its secret. A link that exists
//! does not change, and a missing link comes back suspended, as in a new deployment.

use super::buckets;
use super::format::{Bucket, Fate, Note, Record, Stage, bucket_item};
use super::records::{self, unreadable};
use buckets_engine::api::ObjectError;
use buckets_engine::object::sealer::Sealer;
use buckets_identity::sites::{fields_of, is_default_account};
use buckets_identity::{
    AccessKey, DEFAULT_ACCOUNT, RecordChange, Records, User, account_of_record, get_of_account, policy_text,
};
use buckets_s3_core::protocol::json::to_json;
use buckets_s3_core::server::call::Call;
use bytes::Bytes;
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};

/// The format level that introduced the marks of buckets, and the note that a deployment was in use.
const LEVEL: u16 = 12;
/// The name prefix of the records that mark the buckets which get their settings from the backup. The marks
/// last until the restore ends, so that a repeated run completes the buckets that an earlier run has created.
const MARK_PREFIX: &str = "restore/bucket/";

/// The state of one request of the restore.
pub(super) struct InUse {
    accepted: BTreeSet<String>,
    /// The unique ids of the deployment's users and groups, once they were needed.
    ids: Option<BTreeSet<String>>,
    pub(super) notes: Vec<Note>,
}

impl InUse {
    pub(super) fn new(accepted: BTreeSet<String>) -> InUse {
        InUse { accepted, ids: None, notes: Vec::new() }
    }

    pub(super) async fn records(
        &mut self,
        call: &Call<'_>,
        mut some: Vec<Record>,
        goal: Stage,
    ) -> Result<(), ObjectError> {
        if goal == Stage::Finished {
            // The quotas of accounts were not held back.
            some.retain(|record| account_of_record(&record.name).is_none());
            return records::restore(call, &some, goal).await;
        }
        let stored = call.access.callers.records();
        let sealer = call.store.sealer().await;
        let mut changes = Vec::new();
        for record in some {
            if let Some(next) = self.record(call, &sealer, &stored, &record).await? {
                let present = stored.get(&record.name).cloned();
                changes.push(RecordChange { name: record.name, present, next: Some(next) });
            }
            call.env.yield_if_needed().await;
        }
        records::write_sealed(&sealer, changes).await?;
        for note in self.notes.iter().filter(|note| self.accepted.contains(&note.item)) {
            if matches!(note.fate, Fate::Restored | Fate::Reverted) {
                tracing::warn!(
                    by = call.caller_name(),
                    record = note.item,
                    "a restore has reverted an identity, which may regain permissions"
                );
            }
        }
        Ok(())
    }

    /// Returns the value to store for a record of the backup, or `None` to store nothing.
    async fn record(
        &mut self,
        call: &Call<'_>,
        sealer: &Sealer,
        stored: &Records,
        record: &Record,
    ) -> Result<Option<Bytes>, ObjectError> {
        let name = record.name.as_str();
        let (kind, path) = name.split_once('/').unwrap_or((name, ""));
        let present = stored.get(name).map(|present| &present[..]);
        let wanted = records::prepared(call, sealer, record, present).await?;
        if kind == "link" {
            return Ok(wanted);
        }
        // The quota of an account is not held back, because the account's clients keep writing.
        let wanted = if kind == "account" { Some(record.text.clone().into()) } else { wanted };
        let Some(wanted) = wanted else { return Ok(None) };
        if kind == "policy-version" {
            let policy = format!("policy/{}", path.rsplit_once('/').unwrap_or_default().0);
            let follows_policy = self.accepted.contains(&policy)
                || !stored.contains_key(&policy) && !takes_effect_at_once(call, &policy);
            return Ok(follows_policy.then_some(wanted));
        }
        if is_bookkeeping(kind, path) {
            return Ok(present.is_none().then_some(wanted));
        }
        // The default account exists even without a record.
        let present = present.or(is_default_account(name).then_some(&b"{}"[..]));
        let differences = present.map(|present| differences(name, present, &wanted)).unwrap_or_default();
        if present.is_some() && differences.is_empty() {
            return Ok(None);
        }
        let is_accepted = self.accepted.contains(name);
        let (fate, next) = match (kind, present) {
            ("key", _) => {
                let key: AccessKey = serde_json::from_slice(&wanted).map_err(|_| unreadable(record))?;
                let differs_in_state = differences.iter().all(|field| field.starts_with("isDisabled"));
                match present {
                    Some(_) if is_accepted && !key.is_disabled && differs_in_state => {
                        (Fate::Reverted, Some(wanted))
                    }
                    Some(_) => (Fate::Kept, None),
                    None if !has_owner(stored, &key) => (Fate::Displaced, None),
                    None if is_accepted || key.is_disabled_by_administrator() => {
                        (Fate::Restored, Some(wanted))
                    }
                    None => (Fate::Disabled, Some(to_json(&key.disabled_by_administrator()).into())),
                }
            }
            ("user" | "group", _) if self.is_displaced(call, stored, name, &wanted).await => {
                (Fate::Displaced, None)
            }
            (_, Some(_)) if is_accepted => (Fate::Reverted, Some(wanted)),
            (_, Some(_)) => (Fate::Kept, None),
            (_, None) if !is_accepted && takes_effect_at_once(call, name) => (Fate::LeftOut, None),
            (_, None) => (Fate::Restored, Some(wanted)),
        };
        self.notes.push(Note { item: name.to_owned(), fate, differences });
        Ok(next)
    }

    /// Whether restoring the user or group `wanted` would give two identities one unique id, or would end the
    /// access keys of another user who has its name now.
    async fn is_displaced(&mut self, call: &Call<'_>, stored: &Records, name: &str, wanted: &[u8]) -> bool {
        let id = id_in(wanted);
        match stored.get(name).map(|present| id_in(present)) {
            Some(present) if present == id => return false,
            Some(_) if name.starts_with("user/") => return true,
            _ => {}
        }
        if self.ids.is_none() {
            let mut ids = BTreeSet::new();
            for prefix in ["group/", "user/"] {
                for (_, record) in
                    stored.range(prefix.to_owned()..).take_while(|(name, _)| name.starts_with(prefix))
                {
                    ids.extend(id_in(record));
                    call.env.yield_if_needed().await;
                }
            }
            self.ids = Some(ids);
        }
        self.ids.as_ref().zip(id).is_some_and(|(ids, id)| ids.contains(&id))
    }

    /// Prepares a bucket that is missing or that the operator has named, and compares any other bucket.
    pub(super) async fn bucket(&mut self, call: &Call<'_>, wanted: &Bucket) -> Result<(), ObjectError> {
        let item = bucket_item(&wanted.name);
        let is_accepted = self.accepted.contains(&item);
        let (fate, differences) = match call.store.cached_bucket(&wanted.name) {
            None if wanted.may_grant_access() && !is_accepted => (Fate::LeftOut, Vec::new()),
            None => (Fate::Restored, Vec::new()),
            Some(_) if is_marked(call, &wanted.name) && !is_accepted => {
                return buckets::prepare_again(call, wanted).await;
            }
            Some(present) => {
                buckets::present_settings(call, wanted).await?;
                let differences = buckets::export(call, &present, &mut Vec::new()).await?.differences(wanted);
                if differences.is_empty() {
                    return Ok(());
                }
                (if is_accepted { Fate::Reverted } else { Fate::Kept }, differences)
            }
        };
        if matches!(fate, Fate::Restored | Fate::Reverted) {
            mark(call, [wanted.name.as_str()]).await?;
            buckets::prepare(call, wanted).await?;
        }
        self.notes.push(Note { item, fate, differences });
        Ok(())
    }
}

pub(super) fn check_level(call: &Call<'_>) -> Result<(), ObjectError> {
    if call.store.topology().level < LEVEL {
        let why = "a restore into a deployment that is in use has to wait for `bucketsctl upgrade finish`";
        return Err(ObjectError::Conflict(why.to_owned()));
    }
    Ok(())
}

/// Records that these buckets get their settings from the backup.
pub(super) async fn mark(
    call: &Call<'_>,
    buckets: impl IntoIterator<Item = &str>,
) -> Result<(), ObjectError> {
    let missing = buckets.into_iter().filter(|bucket| !is_marked(call, bucket));
    let names = missing.map(|bucket| format!("{MARK_PREFIX}{bucket}"));
    let marks = names.map(|name| RecordChange { name, present: None, next: Some("{}".into()) }).collect();
    records::write(call, marks).await
}

/// Whether the bucket gets its settings from the backup.
pub(super) fn is_marked(call: &Call<'_>, bucket: &str) -> bool {
    call.access.callers.records().contains_key(&format!("{MARK_PREFIX}{bucket}"))
}

pub(super) async fn remove_marks(call: &Call<'_>) -> Result<(), ObjectError> {
    let stored = call.access.callers.records();
    let marks = stored.range(MARK_PREFIX.to_owned()..).take_while(|(name, _)| name.starts_with(MARK_PREFIX));
    let removals = marks.map(|(name, mark)| RecordChange {
        name: name.clone(),
        present: Some(mark.clone()),
        next: None,
    });
    records::write(call, removals.collect()).await
}

/// Whether the record is one that no operator writes, and that grants nothing by itself. Such a record is
/// added if it is missing, and is not reported.
fn is_bookkeeping(kind: &str, path: &str) -> bool {
    match kind {
        "account-name" | "person" => true,
        "person-keys" => path.starts_with("revoked-") || path.starts_with("claim-"),
        _ => false,
    }
}

/// Whether adding the missing record `name` could change what the deployment's present clients may do.
fn takes_effect_at_once(call: &Call<'_>, name: &str) -> bool {
    let (kind, path) = name.split_once('/').unwrap_or((name, ""));
    let (account, own_name) = path.split_once('/').unwrap_or_default();
    // People from an identity provider get the groups and policies whose names the provider reports.
    let is_open_to_sign_ins = || {
        let providers = call.options.identity_providers.as_ref();
        account == DEFAULT_ACCOUNT
            && providers
                .is_some_and(|all| ["openid", "ldap"].iter().any(|kind| !all.settings(kind).is_empty()))
    };
    match kind {
        "account" | "user" | "remote" | "replication-target" | "notification-target" => false,
        "group" => is_open_to_sign_ins(),
        // A policy of an account takes the place of the built-in policy of the same name.
        "policy" => is_open_to_sign_ins() || policy_text(&Records::default(), account, own_name).is_some(),
        _ => true,
    }
}

/// Whether the user to whom the access key belongs exists. True for the keys of root users and of people.
fn has_owner(stored: &Records, key: &AccessKey) -> bool {
    key.user.as_ref().is_none_or(|(name, id)| {
        name.is_empty()
            || get_of_account::<User>(stored, &key.account, name).is_some_and(|user| user.id == *id)
    })
}

fn id_in(record: &[u8]) -> Option<String> {
    #[derive(Deserialize)]
    struct WithId {
        id: String,
    }
    serde_json::from_slice(record).ok().map(|WithId { id }| id)
}

/// Returns the fields in which two forms of the record `name` differ. Derived fields, such as the number of a
/// group's members, do not count.
fn differences(name: &str, present: &[u8], wanted: &[u8]) -> Vec<String> {
    let fields = |record: &[u8]| match fields_of(name, record) {
        Some(fields) => fields.values,
        None => BTreeMap::from([("value".to_owned(), String::from_utf8_lossy(record).into())]),
    };
    let present = fields(present);
    let wanted = fields(wanted);
    let all = BTreeSet::from_iter(present.keys().chain(wanted.keys()));
    all.into_iter().filter(|field| present.get(*field) != wanted.get(*field)).cloned().collect()
}
