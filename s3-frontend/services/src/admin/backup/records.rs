//! Exports and restores the identity records of a backup. Records are copied essentially unchanged, but their
//! secrets are decrypted for the export and encrypted again with the key of the restored deployment.
//!
//! Tiers and targets are restored without being contacted, so that an unreachable tier or target does not
//! block the restore of the access keys.

use super::format::{Record, Stage};
use crate::admin::declared;
use crate::admin::migration_records;
use crate::root_proofs::hardened_secret;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use buckets_admin_api::backup::LAST_BACKUP_RECORD;
use buckets_engine::api::{IdentityChange, ObjectError, RemoteAccess, RemoteId};
use buckets_engine::object::sealer::Sealer;
use buckets_identity::link::{self, Link};
use buckets_identity::sites::{is_local, mend, rank, sealed_secret};
use buckets_identity::{AccessKey, Account, RecordChange, Records, User, access_key_record, get};
use buckets_s3_core::protocol::json::to_json;
use buckets_s3_core::server::call::Call;
use buckets_s3_core::server::link_creator;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

/// The name of the record that stores the progress of a restore.
pub(super) const RESTORE_RECORD: &str = "restore";
/// The name prefix of the records that describe the remote stores of gateway buckets and migrations.
const STORES_OF_BUCKETS: &str = "remote/of-bucket/";
/// Records are written in batches. A batch ends with the record that brings it to this many bytes.
const CHANGE_BYTES: usize = 256 << 10;

/// The stored record of a tier. The engine updates a tier only if its own encoding of the record equals the
/// stored bytes, so these fields must be in the same order as the engine's.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct TierRecord {
    id: u64,
    name: String,
    is_tier: bool,
    is_draining: bool,
    added_unix_ms: u64,
    address: String,
    sealed_keys: Vec<u8>,
}

/// Determines how an identity record is exported and restored.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Plain,
    AccessKey,
    Link,
    Tier,
    ReplicationTarget,
    NotificationTarget,
    /// The record is not exported, because it is derived from other records, or is tied to the objects,
    /// sessions or sites of one deployment.
    NotCopied,
}

impl Kind {
    fn from_name(name: &str) -> Option<Kind> {
        Some(match name.split('/').next()? {
            "key" => Kind::AccessKey,
            "link" => Kind::Link,
            "remote" if name.starts_with(STORES_OF_BUCKETS) => Kind::NotCopied,
            "remote" => Kind::Tier,
            "replication-target" => Kind::ReplicationTarget,
            "notification-target" => Kind::NotificationTarget,
            "default-encryption" | "intelligent-tiering" => Kind::Plain,
            "account-usage"
            | "cluster-secret"
            | "kms-key"
            | "seal"
            | "sessions"
            | declared::KIND
            | migration_records::KIND
            | RESTORE_RECORD
            | LAST_BACKUP_RECORD => Kind::NotCopied,
            kind if kind.starts_with("site") => Kind::NotCopied,
            _ => rank(name).map(|_| Kind::Plain)?,
        })
    }

    fn seals_in_base64(self) -> bool {
        matches!(self, Kind::AccessKey | Kind::Link)
    }

    /// Returns the field of the record that holds the encrypted secret, and the name to which the encryption
    /// is bound. Returns `None` if there is no such field.
    fn secret(self, name: &str, fields: &Map<String, Value>) -> Option<(&'static str, String)> {
        let address = fields.get("address").and_then(Value::as_str);
        match self {
            Kind::AccessKey => Some(("sealedSecret", name.split_once('/')?.1.to_owned())),
            Kind::Link => Some(("sealedSecret", name.to_owned())),
            Kind::Tier => {
                Some(("sealedKeys", format!("remote/{:016x}/{}", fields.get("id")?.as_u64()?, address?)))
            }
            Kind::ReplicationTarget => Some(("sealedKeys", format!("{name}/{}", address?))),
            Kind::NotificationTarget => Some(("sealedSettings", name.to_owned())),
            Kind::Plain | Kind::NotCopied => None,
        }
    }
}

/// A function that decrypts a secret of the deployment being backed up. Its arguments are the name to which
/// the encryption is bound, and the ciphertext.
pub(super) type Decrypt<'a> = &'a dyn Fn(&str, &[u8]) -> Option<String>;

pub(super) const UNDECRYPTABLE: &str = "this node cannot decrypt its secret";

/// Converts a stored record to its form in a backup. Returns `Ok(None)` if the record is skipped silently. An
/// error explains why the backup omits a record that the operator may expect in it.
pub(super) fn export(
    decrypt: Decrypt<'_>,
    name: &str,
    stored: &[u8],
) -> Result<Option<Record>, &'static str> {
    let (text, secret) = match Kind::from_name(name).ok_or("this release does not know such records")? {
        Kind::NotCopied if name == "sites" => {
            return Err("a restored deployment is not a site; add it to the other sites again");
        }
        Kind::NotCopied => return Ok(None),
        Kind::AccessKey if is_local(name, stored) => return Ok(None),
        Kind::Plain => (String::from_utf8_lossy(stored).into_owned(), None),
        kind => {
            let (mut fields, secret) = unseal(decrypt, kind, name, stored).ok_or(UNDECRYPTABLE)?;
            // The `isAbandoned` flag marks a forced removal of a tier that is in progress. The flag is
            // dropped, because that removal must not continue in the restored deployment.
            fields.remove("isAbandoned");
            (Value::Object(fields).to_string(), Some(secret))
        }
    };
    Ok(Some(Record { name: name.to_owned(), text, secret }))
}

/// Whether the record is a link that a backup leaves out. A restore attaches a link to the restored bucket of the
/// same name, so a link to a removed bucket must not be restored. A session's link cannot work after a restore.
pub(super) fn is_ended_link(call: &Call<'_>, name: &str, stored: &[u8]) -> bool {
    name.starts_with(link::PREFIX)
        && serde_json::from_slice::<Link>(stored).is_ok_and(|link| {
            link.is_of_session
                || link.is_expired(call.context.unix_ms)
                || link_creator::bucket_of(call, &link).is_none()
        })
}

/// Returns the address and keys of a gateway bucket's remote store, whose record has the same format as a
/// tier's. `find` looks up a record by name.
pub(super) fn access_to(
    decrypt: Decrypt<'_>,
    find: impl FnOnce(&str) -> Option<Bytes>,
    RemoteId(id): RemoteId,
) -> Option<RemoteAccess> {
    let name = format!("{STORES_OF_BUCKETS}{id:016x}");
    let (fields, keys) = unseal(decrypt, Kind::Tier, &name, &find(&name)?)?;
    Some(RemoteAccess { address: fields.get("address")?.as_str()?.to_owned(), keys })
}

fn unseal(
    decrypt: Decrypt<'_>,
    kind: Kind,
    name: &str,
    stored: &[u8],
) -> Option<(Map<String, Value>, String)> {
    let (fields, secret_name, sealed) = split_off_secret(kind, name, stored)?;
    Some((fields, decrypt(&secret_name, &sealed)?))
}

/// Returns the other fields of a record, the name to which its secret is bound, and the encrypted secret.
fn split_off_secret(kind: Kind, name: &str, stored: &[u8]) -> Option<(Map<String, Value>, String, Vec<u8>)> {
    let mut fields: Map<String, Value> = serde_json::from_slice(stored).ok()?;
    let (field, secret_name) = kind.secret(name, &fields)?;
    let sealed = fields.remove(field)?;
    let sealed =
        if kind.seals_in_base64() { sealed_secret(stored)? } else { serde_json::from_value(sealed).ok()? };
    Some((fields, secret_name, sealed))
}

/// Like [`split_off_secret`], for any stored record of an access key, a link, a remote store or a target.
pub(in crate::admin) fn secret_of(
    name: &str,
    stored: &[u8],
) -> Option<(Map<String, Value>, String, Vec<u8>)> {
    let kind = if name.starts_with(STORES_OF_BUCKETS) { Kind::Tier } else { Kind::from_name(name)? };
    if matches!(kind, Kind::Plain | Kind::NotCopied) {
        return None;
    }
    split_off_secret(kind, name, stored)
}

fn seal(call: &Call<'_>, sealer: &Sealer, kind: Kind, record: &Record) -> Option<Bytes> {
    if kind == Kind::Plain {
        return Some(record.text.clone().into());
    }
    let mut fields: Map<String, Value> = serde_json::from_str(&record.text).ok()?;
    let (field, secret_name) = kind.secret(&record.name, &fields)?;
    let secret = record.secret.as_ref()?;
    let sealed =
        sealer.encrypt(&secret_name, hardened_secret(call, &record.name, secret).as_ref().unwrap_or(secret));
    let sealed = if kind.seals_in_base64() { STANDARD.encode(sealed).into() } else { sealed.to_vec().into() };
    fields.insert(field.to_owned(), sealed);
    if kind == Kind::Tier {
        return Some(to_json(&serde_json::from_value::<TierRecord>(fields.into()).ok()?).into());
    }
    Some(to_json(&fields).into())
}

pub(super) async fn restore(call: &Call<'_>, records: &[Record], goal: Stage) -> Result<(), ObjectError> {
    let sealer = call.store.sealer().await;
    let stored = call.access.callers.records();
    let mut changes = Vec::new();
    let mut replaced = Vec::new();
    for record in records {
        let present = stored.get(&record.name).cloned();
        let next = match goal {
            Stage::Finished => finished(record, present.as_deref())?,
            _ => prepared(call, &sealer, record, present.as_deref()).await?,
        };
        if next.is_some() && next != present {
            if present.is_some() && goal != Stage::Finished {
                replaced.push(record.name.as_str());
            }
            changes.extend(remove_keys_of_namesake(&stored, record).unwrap_or_default());
            changes.push(RecordChange { name: record.name.clone(), present, next });
        }
        call.env.yield_if_needed().await;
    }
    if !replaced.is_empty() {
        tracing::warn!(
            by = call.caller_name(),
            records = replaced.join(", "),
            "a restore replaces identities, which may regain permissions"
        );
    }
    write_sealed(&sealer, changes).await
}

/// If the restored user replaces a different user with the same name, returns the changes that delete the
/// replaced user's access keys. These keys stop working, but would otherwise appear in no listing while their
/// names stayed taken.
fn remove_keys_of_namesake(stored: &Records, record: &Record) -> Option<Vec<RecordChange>> {
    let former: User = get(stored, record.name.strip_prefix("user/")?)?;
    let restored: User = serde_json::from_str(&record.text).ok()?;
    let is_lost = |access_key: &&String| {
        let user = get::<AccessKey>(stored, access_key).and_then(|key| key.user);
        user.is_some_and(|(_, id)| id == former.id && id != restored.id)
    };
    let names = former.keys.iter().filter(is_lost).map(|access_key| access_key_record(access_key));
    Some(names.map(|name| RecordChange { present: stored.get(&name).cloned(), name, next: None }).collect())
}

pub(super) fn unreadable(record: &Record) -> ObjectError {
    ObjectError::Conflict(format!("this release cannot read the record {}", record.name))
}

/// Returns the value to store for a record before the objects are copied, or `None` to store nothing. Quotas
/// are held back, because the restored objects may take more space than the clients had used.
pub(super) async fn prepared(
    call: &Call<'_>,
    sealer: &Sealer,
    record: &Record,
    present: Option<&[u8]>,
) -> Result<Option<Bytes>, ObjectError> {
    let conflict = |why: String| Err(ObjectError::Conflict(why));
    let kind = Kind::from_name(&record.name).ok_or_else(|| unreadable(record))?;
    let (prefix, name) = record.name.split_once('/').unwrap_or((&record.name, ""));
    match (kind, prefix) {
        // An existing tier or target is kept, because objects in this deployment may depend on it, and its
        // keys may be newer than those in the backup.
        (Kind::Tier | Kind::ReplicationTarget | Kind::NotificationTarget, _) if present.is_some() => {
            return Ok(None);
        }
        // The tier is skipped, because this deployment already has a destination for that storage class, such
        // as an erasure set.
        (Kind::Tier, _) if call.store.has_place_for(name) => return Ok(None),
        (Kind::Tier | Kind::ReplicationTarget, _) => call.store.check_flushed("a tier or replication")?,
        (Kind::AccessKey, _) if call.options.root_key.load().access_key == name => {
            return conflict(format!("the backup has the access key {name}; give the root user another one"));
        }
        (Kind::Link, _) if present.is_some() => return Ok(None),
        // A missing link may have been revoked after the backup, so the link comes back suspended.
        (Kind::Link, _) => {
            let link: Link = serde_json::from_str(&record.text).map_err(|_| unreadable(record))?;
            if link.is_expired(call.context.unix_ms) {
                return Ok(None);
            }
            let Some(bucket) = call.store.cached_bucket(&link.bucket) else { return Ok(None) };
            let bucket_birth = crate::sites::birth::of_bucket(call, &bucket).unwrap_or_default();
            let attached =
                Link { bucket_id: bucket.id.to_string(), bucket_birth, is_suspended: true, ..link };
            let text = String::from_utf8_lossy(&to_json(&attached)).into_owned();
            let attached = Record { name: record.name.clone(), text, secret: record.secret.clone() };
            return seal(call, sealer, kind, &attached).map(Some).ok_or_else(|| unreadable(record));
        }
        (_, "account-name") if present.is_some_and(|id| id != record.text.as_bytes()) => {
            return conflict(format!("another account has the name {name} here; remove it first"));
        }
        (_, "account") => {
            let account: Account = serde_json::from_str(&record.text).map_err(|_| unreadable(record))?;
            return Ok(Some(to_json(&Account { quota_bytes: None, quota_objects: None, ..account }).into()));
        }
        (_, "user-quota") => return Ok(None),
        (_, "default-encryption") => call.store.check_master_key().await?,
        _ => {}
    }
    seal(call, sealer, kind, record).map(Some).ok_or_else(|| unreadable(record))
}

/// Returns the value to store for a record after the objects are copied, or `None` to store nothing. This
/// restores the quotas that were held back.
fn finished(record: &Record, present: Option<&[u8]>) -> Result<Option<Bytes>, ObjectError> {
    let account = |text: &[u8]| serde_json::from_slice::<Account>(text).map_err(|_| unreadable(record));
    Ok(match (record.name.split('/').next(), present) {
        (Some("user-quota"), None) => Some(record.text.clone().into()),
        (Some("account"), Some(present)) => {
            let Account { quota_bytes, quota_objects, .. } = account(record.text.as_bytes())?;
            Some(to_json(&Account { quota_bytes, quota_objects, ..account(present)? }).into())
        }
        _ => None,
    })
}

/// Recomputes the counts of group members and policy attachments, and the usage of accounts, because the
/// deployment may have identities that are not in the backup.
pub(super) async fn recount(call: &Call<'_>) -> Result<(), ObjectError> {
    let records = call.access.callers.records();
    let changes = call.store.compute(move || mend(&records, &|_| None).0).await;
    write(call, changes.map_err(|_| ObjectError::SlowDown)?).await
}

pub(super) async fn write(call: &Call<'_>, changes: Vec<RecordChange>) -> Result<(), ObjectError> {
    write_sealed(&call.store.sealer().await, changes).await
}

/// Like [`write`], for changes whose secrets `sealer` has encrypted.
pub(super) async fn write_sealed(sealer: &Sealer, changes: Vec<RecordChange>) -> Result<(), ObjectError> {
    let mut batch = Vec::new();
    let mut bytes = 0;
    for RecordChange { name, present, next } in changes {
        bytes += name.len() + present.iter().chain(&next).map(Bytes::len).sum::<usize>();
        batch.push(IdentityChange { name, present, next, needs_no_buckets_of: None });
        if bytes >= CHANGE_BYTES {
            sealer.commit(std::mem::take(&mut batch)).await?;
            bytes = 0;
        }
    }
    if batch.is_empty() { Ok(()) } else { sealer.commit(batch).await }
}
