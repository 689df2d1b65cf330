//! Exports and restores the buckets of a backup.
//!
//! What must hold:
//! - A bucket is created together with all settings that control access to it.
//! - Until the restore is finished, a bucket's objects are not expired or replicated, and trigger no
//!   notifications. A gateway bucket also rejects writes until then, because old copies would replace newer
//!   objects in its remote store.

use super::format::{Bucket, Gateway};
use super::records::access_to;
use crate::replication::target::find_target;
use crate::setting_list::{Local, SETTINGS, Stored, When};
use crate::sites::bucket_settings::{self, ACCESS, document_of, field_of, field_of_stored};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use buckets_admin_api::WayKind;
use buckets_engine::api::{
    AccountId, BucketDocument, BucketInfo, FeatureChange, NewBucket, ObjectError, RemoteAccess,
    SettingsChange, SnapshotSchedule,
};
use buckets_identity::account_record;
use buckets_s3_core::protocol::json::to_json;
use buckets_s3_core::protocol::s3::names::is_bucket_name;
use buckets_s3_core::protocol::s3::notification::NotificationRules;
use buckets_s3_core::protocol::s3::replication::ReplicationRules;
use buckets_s3_core::server::access::bucket::Ownership;
use buckets_s3_core::server::call::Call;
use buckets_s3_core::server::op::bucket_notification::rules_in;
use bytes::Bytes;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// Returns the keys of the entries in `Bucket::settings` that are not applied until the restore is finished.
fn held_back() -> impl DoubleEndedIterator<Item = String> {
    let later = SETTINGS.iter().filter(|setting| setting.when == When::AfterObjects);
    later.filter_map(|setting| field_of_stored(setting.stored))
}

/// Returns the bucket settings that are not replicated between sites. Each has its own field in [`Bucket`].
fn locals() -> impl Iterator<Item = Local> {
    SETTINGS.iter().filter_map(|setting| match setting.stored {
        Stored::Local(local) => Some(local),
        Stored::Document(_) | Stored::Short(_) => None,
    })
}

fn conflict(why: &str) -> ObjectError {
    ObjectError::Conflict(why.to_owned())
}

fn changing(bucket: &str) -> ObjectError {
    ObjectError::Unavailable(format!("the settings of bucket {bucket} cannot be read now"))
}

async fn settings_of(call: &Call<'_>, bucket: &BucketInfo) -> Result<BTreeMap<String, Value>, ObjectError> {
    bucket_settings::values(call, bucket).await.ok_or_else(|| changing(&bucket.name))
}

fn schedule_of(bucket: &BucketInfo) -> Option<(u64, u16)> {
    let schedule = bucket.settings.sharing.as_ref()?.schedule?;
    Some((schedule.every_seconds, schedule.keep))
}

pub(super) async fn export(
    call: &Call<'_>,
    bucket: &BucketInfo,
    left_out: &mut Vec<String>,
) -> Result<Bucket, ObjectError> {
    let texts = bucket_settings::texts(call, bucket).await.ok_or_else(|| changing(&bucket.name))?;
    let store = bucket.settings.gateway().and_then(|gateway| {
        let find = |name: &str| call.access.callers.records().get(name).cloned();
        access_to(&|name, sealed| call.store.decrypt_secret(name, sealed), find, gateway.remote)
    });
    describe(bucket, &texts, store, left_out)
}

/// Converts a bucket to its form in a backup. `texts` are its configuration documents. For a gateway bucket,
/// `store` holds the address and keys of the remote store.
pub(super) fn describe(
    bucket: &BucketInfo,
    texts: &[(BucketDocument, Bytes)],
    mut store: Option<RemoteAccess>,
    left_out: &mut Vec<String>,
) -> Result<Bucket, ObjectError> {
    let name = &bucket.name;
    if bucket.settings.migration_source().is_some() {
        left_out.push(format!("bucket {name}: its migration; it is restored as an ordinary bucket"));
    }
    let mut exported = Bucket {
        name: name.clone(),
        owner: bucket.owner.to_string(),
        location: bucket.location.clone(),
        settings: bucket_settings::values_of(bucket, texts).ok_or_else(|| changing(name))?,
        replication: None,
        snapshot_schedule: None,
        gateway: None,
    };
    for local in locals() {
        match local {
            Local::Replication => exported.replication = replication_in(texts),
            Local::SnapshotSchedule => exported.snapshot_schedule = schedule_of(bucket),
            Local::Gateway => exported.gateway = gateway_of(bucket, store.take())?,
        }
    }
    Ok(exported)
}

fn replication_in(texts: &[(BucketDocument, Bytes)]) -> Option<ReplicationRules> {
    let (_, text) = texts.iter().find(|(document, _)| *document == BucketDocument::Notification)?;
    serde_json::from_slice::<NotificationRules>(text).ok()?.replication
}

fn gateway_of(bucket: &BucketInfo, store: Option<RemoteAccess>) -> Result<Option<Gateway>, ObjectError> {
    let Some(own) = bucket.settings.gateway() else { return Ok(None) };
    let name = &bucket.name;
    let lost = || {
        conflict(&format!("this node cannot decrypt the keys of the gateway bucket {name}; set them again"))
    };
    let RemoteAccess { address, keys } = store.ok_or_else(lost)?;
    Ok(Some(Gateway { address, keys, cache_bytes: own.cache_bytes, cache_seconds: own.cache_seconds }))
}

impl Bucket {
    /// Returns the text of one of the bucket's documents.
    pub(super) fn document(&self, document: BucketDocument) -> Option<Vec<u8>> {
        STANDARD.decode(self.settings.get(&field_of(document))?.as_str()?).ok()
    }

    /// Whether restoring the bucket could give its objects, or their names, to somebody without an access key.
    pub(super) fn may_grant_access(&self) -> bool {
        let without_acls = Ownership::BucketOwnerEnforced.name().as_bytes();
        WayKind::ALL.iter().any(|kind| match kind {
            WayKind::BucketPolicy => self.document(BucketDocument::Policy).is_some(),
            WayKind::Acl => {
                self.document(BucketDocument::Ownership).is_some_and(|ownership| ownership != without_acls)
            }
            WayKind::Replication => self.replication.is_some(),
            WayKind::Notification => self.sends_events(),
            // A website shows only what a policy or an ACL opens, and an access log stays in the account.
            WayKind::Website | WayKind::AccessLog => false,
            // These ways are not settings of a bucket.
            WayKind::Key
            | WayKind::Session
            | WayKind::Link
            | WayKind::Role
            | WayKind::BatchJob
            | WayKind::Tier
            | WayKind::Site => false,
        })
    }

    /// Whether the bucket has notification rules. Its change feed does not count, because the feed stays in
    /// the deployment.
    pub(super) fn sends_events(&self) -> bool {
        self.document(BucketDocument::Notification).is_some_and(|text| {
            !serde_json::from_slice::<NotificationRules>(&text).is_ok_and(|all| all.rules.is_empty())
        })
    }

    /// Returns the human-readable names of the settings that differ between two buckets.
    pub(super) fn differences(&self, other: &Bucket) -> Vec<String> {
        let fields = BTreeSet::from_iter(self.settings.keys().chain(other.settings.keys()));
        let fields =
            fields.into_iter().filter(|field| self.settings.get(*field) != other.settings.get(*field));
        let mut names: Vec<String> = fields.map(|field| name_of(field)).collect();
        names.extend((self.replication != other.replication).then(|| "replication".to_owned()));
        names.extend(
            (self.snapshot_schedule != other.snapshot_schedule).then(|| "snapshot schedule".to_owned()),
        );
        names
    }
}

/// Creates the bucket, or replaces the settings of one that exists. The settings that must wait until the
/// objects are restored are left unset, and `finish` applies them.
pub(super) async fn prepare(call: &Call<'_>, wanted: &Bucket) -> Result<(), ObjectError> {
    prepare_except(call, wanted, &[]).await
}

/// Completes the preparation of a bucket that an earlier run has created. The bucket keeps its access
/// settings, because they may have been narrowed since.
pub(super) async fn prepare_again(call: &Call<'_>, wanted: &Bucket) -> Result<(), ObjectError> {
    prepare_except(call, wanted, &ACCESS).await
}

async fn prepare_except(
    call: &Call<'_>,
    wanted: &Bucket,
    kept: &[BucketDocument],
) -> Result<(), ObjectError> {
    let mut settings = wanted.settings.clone();
    for field in held_back() {
        settings.remove(&field);
    }
    if wanted.gateway.is_some() {
        let field = field_of(BucketDocument::Policy);
        let policy = without_writes(&wanted.name, settings.get(&field));
        settings.insert(field, policy.ok_or_else(|| conflict("this release cannot read its policy"))?);
    }
    let is_new = call.store.cached_bucket(&wanted.name).is_none();
    if is_new {
        create(call, wanted, &settings).await?;
    }
    let present = present_settings(call, wanted).await?;
    if !is_new && kept.is_empty() && present != settings {
        tracing::warn!(
            by = call.caller_name(),
            bucket = wanted.name,
            "a restore replaces the settings of a bucket, its policy included"
        );
    }
    for local in locals() {
        match local {
            Local::Replication => set_replication(call, &wanted.name, None).await?,
            Local::SnapshotSchedule => set_schedule(call, &wanted.name, None).await?,
            // The gateway setting is applied when the bucket is created, so nothing is left to do.
            Local::Gateway => {}
        }
    }
    for field in BTreeSet::from_iter(present.keys().chain(settings.keys())) {
        let is_kept = document_of(field).is_some_and(|document| kept.contains(&document));
        if !is_kept && present.get(field) != settings.get(field) {
            set(call, &wanted.name, field, settings.get(field)).await?;
        }
    }
    Ok(())
}

/// Applies the bucket settings that were held back until the objects were restored.
pub(super) async fn finish(call: &Call<'_>, wanted: &Bucket) -> Result<(), ObjectError> {
    let name = &wanted.name;
    let present = present_settings(call, wanted).await?;
    for local in locals() {
        match local {
            Local::Replication => {
                let Some(rules) = &wanted.replication else { continue };
                if let Some(target) =
                    rules.targets().into_iter().find(|target| find_target(call, target).is_none())
                {
                    return Err(conflict(&format!("its replication needs the target {target}")));
                }
                set_replication(call, name, Some(rules)).await?;
            }
            Local::SnapshotSchedule => {
                let Some(schedule) = wanted.snapshot_schedule else { continue };
                set_schedule(call, name, Some(schedule)).await?;
            }
            // A gateway bucket accepts writes again once its original policy is restored below.
            Local::Gateway => {}
        }
    }
    // The order is reversed so that the lifecycle rules are applied last.
    for field in held_back().rev() {
        if let Some(value) = wanted.settings.get(&field).filter(|value| present.get(&field) != Some(*value)) {
            set(call, name, &field, Some(value)).await?;
        }
    }
    let field = field_of(BucketDocument::Policy);
    let policy = wanted.settings.get(&field);
    // Replaces the temporary policy that denies writes to a gateway bucket. A policy that somebody has set in
    // the meantime is kept.
    if wanted.gateway.is_some() && present.get(&field) == without_writes(name, policy).as_ref() {
        set(call, name, &field, policy).await?;
    }
    Ok(())
}

async fn create(
    call: &Call<'_>,
    wanted: &Bucket,
    settings: &BTreeMap<String, Value>,
) -> Result<(), ObjectError> {
    let (Some(owner), true) = (AccountId::parse(&wanted.owner), is_bucket_name(&wanted.name)) else {
        return Err(conflict("its name or its owner is not valid"));
    };
    call.options.check_not_path_prefix(&wanted.name).map_err(|error| conflict(&error.message))?;
    let new = NewBucket {
        name: wanted.name.clone(),
        location: wanted.location.clone(),
        owner,
        needs_record: (owner != AccountId::DEFAULT).then(|| account_record(owner.as_str())),
        has_lock: false,
        documents: bucket_settings::first_documents(settings),
    };
    match wanted.gateway.clone() {
        Some(Gateway { address, keys, cache_bytes, cache_seconds }) => {
            Box::pin(call.store.add_gateway(new, RemoteAccess { address, keys }, cache_bytes, cache_seconds))
                .await
        }
        None => call.store.add_bucket(new).await,
    }
}

/// Returns the current settings of the existing bucket with `wanted`'s name. Fails if that bucket has a
/// different owner, or if only one of the two is a gateway bucket.
pub(super) async fn present_settings(
    call: &Call<'_>,
    wanted: &Bucket,
) -> Result<BTreeMap<String, Value>, ObjectError> {
    let bucket = call.store.bucket(&wanted.name).await?;
    if bucket.owner.as_str() != wanted.owner
        || bucket.settings.gateway().is_some() != wanted.gateway.is_some()
    {
        return Err(conflict("a bucket of another account or of another kind already has its name here"));
    }
    settings_of(call, &bucket).await
}

async fn set(call: &Call<'_>, name: &str, field: &str, value: Option<&Value>) -> Result<(), ObjectError> {
    if let Some(value) = value {
        bucket_settings::check(call, field, value).await.map_err(|failure| conflict(&failure.why))?;
    }
    let bucket = call.store.bucket(name).await?;
    Box::pin(bucket_settings::set(call, &bucket, field, value))
        .await
        .map_err(|failure| conflict(&failure.why))
}

/// Sets or removes a bucket's replication rules. It starts no job to replicate existing objects, because the
/// target may have newer versions.
async fn set_replication(
    call: &Call<'_>,
    name: &str,
    wanted: Option<&ReplicationRules>,
) -> Result<(), ObjectError> {
    let (mut all, replaces) = rules_in(&call.store, name).await.map_err(|_| changing(name))?;
    if all.replication.as_ref() == wanted {
        return Ok(());
    }
    all.replication = wanted.cloned();
    let rules = (!all.is_empty()).then(|| to_json(&all).into());
    let change = match wanted {
        Some(_) => SettingsChange::Replication { rules, has_feed: all.has_feed, replaces },
        None => SettingsChange::Notification { rules, has_feed: all.has_feed, replaces },
    };
    call.store.change_settings(&*call.store.bucket(name).await?, change).await
}

async fn set_schedule(call: &Call<'_>, name: &str, wanted: Option<(u64, u16)>) -> Result<(), ObjectError> {
    let bucket = call.store.bucket(name).await?;
    if schedule_of(&bucket) == wanted {
        return Ok(());
    }
    let schedule = wanted.map(|(every_seconds, keep)| SnapshotSchedule { every_seconds, keep });
    call.store.change_settings(&bucket, SettingsChange::Sharing(FeatureChange::Schedule(schedule))).await
}

/// Returns the stored bucket policy with an added statement that denies all object writes and deletes.
/// Returns `None` if the policy cannot be parsed.
fn without_writes(bucket: &str, stored: Option<&Value>) -> Option<Value> {
    let mut stored: Value = match stored {
        Some(stored) => serde_json::from_slice(&STANDARD.decode(stored.as_str()?).ok()?).ok()?,
        None => json!({ "text": r#"{"Version":"2012-10-17","Statement":[]}"#, "ids": {} }),
    };
    let mut policy: Value = serde_json::from_str(stored["text"].as_str()?).ok()?;
    let denial = json!({
        "Sid": "UntilTheRestoreIsFinished", "Effect": "Deny", "Principal": "*",
        "Action": ["s3:PutObject*", "s3:DeleteObject*"], "Resource": format!("arn:aws:s3:::{bucket}/*"),
    });
    match policy.get_mut("Statement")? {
        Value::Array(statements) => statements.push(denial),
        single => *single = Value::Array(vec![single.take(), denial]),
    }
    stored["text"] = policy.to_string().into();
    Some(STANDARD.encode(to_json(&stored)).into())
}

/// Returns the human-readable name of a setting, such as `public access block`.
pub(super) fn name_of(field: &str) -> String {
    let Some(document) = document_of(field) else { return field.to_owned() };
    let mut words = String::new();
    for letter in format!("{document:?}").chars() {
        if letter.is_ascii_uppercase() && !words.is_empty() {
            words.push(' ');
        }
        words.push(letter.to_ascii_lowercase());
    }
    words
}
