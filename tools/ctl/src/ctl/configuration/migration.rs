//! Copies what `bucketsctl migrate` transfers apart from objects: bucket settings, and MinIO's users.
//!
//! What must hold:
//! - While objects are being copied, the migration applies no setting that rejects, removes or locks the
//!   copies, or sends notifications about them. A live migration is the exception: it applies the final
//!   settings when it begins.
//! - Each run reports all differences from the source, not only the differences that the run tried to remove.

use super::apply::{
    Action, BLOCK, Change, IGNORING, bucket_differences, differences, perform, widened_permissions,
};
use super::export::{
    add_usage, bucket_names, is_of_minio, list_buckets, listed_buckets, note, read_bucket, read_bucket_with,
    translate_from_minio, with_identities,
};
use super::{Bucket, Configuration, extensions, minio_quota, of_buckets, refusals};
use crate::ctl::CtlError;
use buckets_admin_api::{Identities, IdentityRequest, KeyInfo};
use buckets_client::{AdminClient, AdminClientError};
use buckets_identity::directory::{is_dn, normalized_dn};
use buckets_minio_drives::Drives;
use buckets_s3::minio_format::buckets::{note_versioning, parse_quota, parse_setting};
use buckets_s3::minio_format::notification_targets::{SourceTargets, arns};
use buckets_s3::minio_format::users::{self, Export, file_name};
use buckets_s3::setting_list::{Api, Extension, SETTINGS, When};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::sync::Arc;

/// Settings without which objects would lose their versions or their locks.
const NEEDED: [&str; 2] = ["versioning", "object-lock"];

/// Maximum unpacked size of MinIO's identity export. No deployment could store the identities of a larger
/// export.
const EXPORT_BYTES_MAX: usize = 1 << 30;

/// The description of a change, and its result.
pub(in crate::ctl) type Outcome = (String, Result<(), AdminClientError>);

/// How to treat users, groups, policies and access keys that already exist at the destination and differ from
/// MinIO's.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::ctl) enum Existing {
    Update,
    Keep,
}

/// A bucket on the source server of a migration.
pub(in crate::ctl) struct SourceBucket {
    pub(in crate::ctl) name: String,
    /// The bucket's creation time, if the source is a running server that lists it.
    pub(in crate::ctl) created: Option<String>,
    /// Whether the source may be MinIO. False only if it is known to be another kind of server.
    pub(in crate::ctl) may_be_of_minio: bool,
    bucket: Bucket,
    /// Settings that the caller may not read at the source. They are left unchanged at the destination.
    unread: Vec<&'static str>,
    targets: Arc<SourceTargets>,
}

/// Reads the `named` buckets from the source, or all buckets if `named` is empty. `report` is called for each
/// bucket for which the source rejects a request, for example because it denies access to a setting.
pub(in crate::ctl) fn source_buckets(
    client: &AdminClient,
    named: Vec<String>,
    report: &dyn Fn(&str, &dyn Display),
) -> Result<Vec<SourceBucket>, CtlError> {
    let names = if named.is_empty() { bucket_names(client)? } else { named };
    let mut buckets = BTreeMap::new();
    let mut unread = BTreeMap::new();
    for name in names {
        let mut denied = Vec::new();
        let read = read_bucket_with(client, &name, |setting, error| {
            denied.push(setting);
            if NEEDED.contains(&setting) { Err(error) } else { Ok(()) }
        });
        match read {
            Ok(bucket) => {
                if !denied.is_empty() {
                    report(
                        &name,
                        &format!("the source denies access to these settings: {}", denied.join(", ")),
                    );
                }
                unread.insert(name.clone(), denied);
                buckets.insert(name, bucket);
            }
            Err(CtlError::Client(error @ AdminClientError::Refused { .. })) => {
                let setting = denied.pop().filter(|setting| NEEDED.contains(setting));
                report(&name, &setting.map_or(error.to_string(), |setting| format!("{setting}: {error}")));
            }
            Err(error) => return Err(error),
        }
    }
    let listed = match list_buckets(client) {
        Ok(listed) => Some(listed),
        Err(CtlError::Client(error)) if error.is_temporary() => return Err(error.into()),
        // A failure to list buckets is not fatal: a caller who may not list buckets has named the buckets
        // explicitly.
        Err(_) => None,
    };
    let is_minio = listed.as_ref().is_some_and(is_of_minio);
    if is_minio {
        for (name, bucket) in &mut buckets {
            match minio_quota::fetch(client, name) {
                Ok(quota) => bucket.quota = quota,
                // Not fatal, because a migration does not require administrator rights at the source.
                Err(why) => note(&format!("bucket {name}: if it has a quota, that is left out: {why}")),
            }
        }
    } else if let Some(first) = buckets.keys().next()
        && of_buckets::runs_buckets(client, listed.as_ref(), first)?
    {
        for (name, bucket) in &mut buckets {
            of_buckets::add_extensions(client, name, bucket)?;
        }
    }
    let mut buckets = translated(buckets, unread, is_minio);
    if let Some(listed) = &listed {
        let entries = listed_buckets(listed).iter();
        let created: BTreeMap<&str, &str> =
            entries.filter_map(|entry| entry["Name"].as_str().zip(entry["CreationDate"].as_str())).collect();
        for bucket in &mut buckets {
            bucket.created = created.get(bucket.name.as_str()).map(|time| (*time).to_owned());
            bucket.may_be_of_minio = is_minio;
        }
    }
    Ok(buckets)
}

/// Like `source_buckets`, but reads the buckets directly from MinIO's drives.
pub(in crate::ctl) fn stored_buckets(
    drives: &Drives,
    named: Vec<String>,
    report: &dyn Fn(&str, &dyn Display),
) -> Result<Vec<SourceBucket>, CtlError> {
    let (all, others) = drives.buckets().map_err(|error| CtlError::Other(error.to_string()))?;
    if named.is_empty() {
        others.iter().for_each(|name| {
            note(&format!("{name}: left out, because too few drives have this folder for a bucket"))
        });
    }
    let mut buckets = BTreeMap::new();
    for name in if named.is_empty() { all.clone() } else { named } {
        match all.contains(&name).then(|| stored_bucket(drives, &name)) {
            Some(Ok(bucket)) => drop(buckets.insert(name, bucket)),
            Some(Err(why)) => report(&name, &why),
            None => report(&name, &"the drives have no such bucket"),
        }
    }
    Ok(translated(buckets, BTreeMap::new(), true))
}

fn stored_bucket(drives: &Drives, name: &str) -> Result<Bucket, String> {
    let mut settings = BTreeMap::new();
    for (setting, document) in drives.settings(name).map_err(|error| error.to_string())? {
        settings.extend(parse_setting(setting, &document)?.map(|value| (setting.to_owned(), value)));
    }
    Ok(Bucket {
        object_lock: settings.contains_key("object-lock"),
        settings: Some(settings),
        quota: parse_quota(&drives.quota(name).map_err(|error| error.to_string())?)?,
        ..Bucket::default()
    })
}

/// Builds the `SourceBucket`s, with settings translated so that they have the same effect in Buckets.
/// `unread` lists the unreadable settings, keyed by bucket name.
fn translated(
    mut buckets: BTreeMap<String, Bucket>,
    mut unread: BTreeMap<String, Vec<&'static str>>,
    is_minio: bool,
) -> Vec<SourceBucket> {
    let mut targets = SourceTargets { is_minio, ..SourceTargets::default() };
    if is_minio {
        translate_from_minio(&mut buckets);
    }
    for (name, bucket) in &buckets {
        if let Some(versioning) = bucket.settings.as_ref().and_then(|settings| settings.get("versioning")) {
            note_versioning(name, versioning, &note);
        }
    }
    for rules in buckets.values_mut().filter_map(|bucket| bucket.settings.as_mut()?.get_mut("notification")) {
        targets.arns.extend(arns(rules).into_iter().map(|arn| arn.clone()));
    }
    let targets = Arc::new(targets);
    let of = |(name, bucket)| SourceBucket {
        unread: unread.remove(&name).unwrap_or_default(),
        name,
        created: None,
        may_be_of_minio: true,
        bucket,
        targets: targets.clone(),
    };
    buckets.into_iter().map(of).collect()
}

impl SourceBucket {
    /// Returns the versioning status, `Enabled` or `Suspended`, or `None` if the bucket was never versioned.
    fn versioning(&self) -> Option<&str> {
        self.bucket.settings.as_ref()?.get("versioning")?["Status"].as_str()
    }

    /// Returns whether the bucket has a default encryption.
    pub(in crate::ctl) fn encrypts(&self) -> bool {
        let setting = self.bucket.settings.as_ref().and_then(|settings| settings.get("encryption"));
        setting.is_some_and(|setting| setting["Rule"].get("ApplyServerSideEncryptionByDefault").is_some())
    }

    /// Removes the CORS rules, so that the destination's default decides which origins may send requests.
    pub(in crate::ctl) fn remove_cors(&mut self) {
        self.bucket.settings.get_or_insert_default().remove("cors");
    }

    /// Drops the snapshot schedule, and tells the user how to set it afterwards. A bucket cannot have
    /// snapshots during a live migration, and finishing such a migration does not read the source's settings
    /// again.
    pub(in crate::ctl) fn leave_out_schedule(&mut self) {
        if let Some(schedule) = self.bucket.snapshot_schedule.take() {
            let name = &self.name;
            let minutes = schedule.every_seconds.div_ceil(60);
            let keep = schedule.keep;
            note(&format!(
                "bucket {name}: its snapshot schedule is left out; after --finish, run \
                 `bucketsctl snapshot schedule {name} --every {minutes}m --keep {keep}`"
            ));
        }
    }

    /// Returns whether the source denied access to some of this bucket's settings.
    pub(in crate::ctl) fn has_unread_settings(&self) -> bool {
        !self.unread.is_empty()
    }

    /// Returns the bucket's region, or an empty string if the source reports none.
    pub(in crate::ctl) fn location(&self) -> &str {
        &self.bucket.location
    }

    /// Returns whether the bucket's objects can have several versions.
    pub(in crate::ctl) fn has_versions(&self) -> bool {
        self.versioning().is_some()
    }

    /// Returns whether the source is known to be MinIO.
    pub(in crate::ctl) fn is_of_minio(&self) -> bool {
        self.targets.is_minio
    }

    /// Returns whether the source's version listing may omit keys, as that of SeaweedFS does. MinIO's version
    /// listing is known to include every key that its ordinary listing has.
    pub(in crate::ctl) fn may_omit_versions(&self) -> bool {
        self.has_versions() && !self.targets.is_minio
    }

    /// Creates the bucket at the destination, or updates the settings that differ there. Settings that would
    /// interfere with copying objects are applied only if `is_copied` is true, which callers pass after the
    /// copy, or at the start of a live migration. Fails if the bucket cannot accept the objects.
    pub(in crate::ctl) fn apply(
        &self,
        client: &AdminClient,
        is_copied: bool,
        is_dry_run: bool,
    ) -> Result<Vec<Outcome>, CtlError> {
        let mut present = match read_bucket(client, &self.name) {
            Ok(bucket) => Some(bucket),
            Err(CtlError::Client(AdminClientError::Refused { status: 404, .. })) => None,
            Err(error) => return Err(error),
        };
        let mut wanted = self.wanted(present.as_ref(), is_copied);
        let mut changes = Vec::new();
        let mut outcomes = Vec::new();
        let what = format!("bucket {}: notification", self.name);
        match self.notification(client) {
            Ok(Some((rules, checks))) => {
                checks.iter().for_each(|check| note(&format!("{what}: {check}")));
                if is_copied {
                    wanted.settings.get_or_insert_default().insert("notification".to_owned(), rules);
                }
            }
            // The error is only a warning while objects are still being copied, because there is still time
            // to fix the notification targets.
            Err(error) if !is_copied => note(&format!("{what}: {error}")),
            Err(error) => {
                leave(&mut wanted, present.as_ref(), "notification");
                outcomes.push((what, Err(error)));
            }
            Ok(None) => {}
        }
        if !is_copied && self.bucket.quota.is_some() {
            note(&format!("bucket {}: its quota is set after the objects, with --finish", self.name));
        }
        let named: Vec<_> = extensions::all().filter(|(_, extension)| wanted.names(*extension)).collect();
        if let Some(present) = &mut present
            && !named.is_empty()
            && let Err(error) = self.add_present_extensions(client, present)
        {
            for (setting, extension) in named {
                wanted.leave_unnamed(extension);
                let what = format!("bucket {}: {}", self.name, setting.name);
                outcomes.push((what, Err(AdminClientError::Unsuitable(error.to_string()))));
            }
        }
        if let (Some(wanted), Some(present)) =
            (&mut wanted.quota, present.as_ref().and_then(|present| present.quota))
        {
            wanted.bytes = wanted.bytes.or(present.bytes);
            wanted.objects = wanted.objects.or(present.objects);
        }
        bucket_differences(&self.name, &wanted, present.as_ref(), &mut changes);
        let buckets = present.map(|bucket| (self.name.clone(), bucket)).into_iter().collect();
        let present = Configuration { buckets, ..Configuration::default() };
        let wider = widened_permissions::among(&changes, &Configuration::default(), &present);
        outcomes.extend(make(client, changes, is_dry_run)?);
        note_wider(&outcomes, &wider);
        Ok(outcomes)
    }

    /// Reads the non-S3 settings of the bucket at the destination into `present`.
    fn add_present_extensions(&self, client: &AdminClient, present: &mut Bucket) -> Result<(), CtlError> {
        let usage = client.buckets()?.into_iter().find(|usage| usage.name == self.name);
        usage.map_or(Ok(()), |usage| add_usage(client, present, &usage))
    }

    /// Returns the notification rules, rewritten to use the destination's targets, and messages about what
    /// the operator has to check. Returns `None` if no rule has a target.
    fn notification(
        &self,
        client: &AdminClient,
    ) -> Result<Option<(Value, BTreeSet<String>)>, AdminClientError> {
        let rules = self.bucket.settings.as_ref().and_then(|settings| settings.get("notification"));
        let mut rules = rules.cloned().unwrap_or_default();
        if arns(&mut rules).is_empty() {
            return Ok(None);
        }
        let checks = self.targets.route(&mut rules, &client.event_targets()?);
        Ok(Some((rules, checks.map_err(AdminClientError::Unsuitable)?)))
    }

    /// Returns the settings that the destination bucket should have at the current stage of the migration.
    fn wanted(&self, present: Option<&Bucket>, is_copied: bool) -> Bucket {
        let mut wanted = self.bucket.clone();
        let held_back: Vec<&str> = SETTINGS
            .iter()
            .filter(|setting| {
                !is_copied && setting.when == When::AfterObjects && matches!(setting.api, Api::S3(_))
            })
            .map(|setting| setting.name)
            .collect();
        // If the source's public access block could not be read, do not copy the ACL and policy. Without the
        // block, they could make the bucket public.
        let grants = if self.unread.contains(&BLOCK) { &["acl", "policy"][..] } else { &[] };
        // If the source is unversioned, leave the destination's versioning unchanged, because old versions
        // there do no harm.
        let versioning = if self.has_versions() { &[][..] } else { &["versioning"] };
        for setting in [&held_back[..], grants, versioning, &self.unread].concat() {
            leave(&mut wanted, present, setting);
        }
        for (setting, extension) in extensions::all() {
            // The ETag setting is also held back during the copy, because it may select CRC-based ETags. A
            // copied multipart object keeps its ETag only if the ETags of its parts are MD5 digests.
            if !is_copied && (setting.when == When::AfterObjects || extension == Extension::ETags) {
                wanted.leave_unnamed(extension);
            }
        }
        let settings = wanted.settings.get_or_insert_default();
        if let Some(status) = self.versioning() {
            // Versioning must be enabled during the copy, because old versions can only be copied if each
            // write adds a version.
            let status = if is_copied { status } else { "Enabled" };
            settings.insert("versioning".to_owned(), json!({ "Status": status }));
        }
        // Each object is copied with its own lock. The default retention is omitted during the copy, because
        // it would also lock objects that have no lock.
        if !is_copied && let Some(lock) = settings.get_mut("object-lock").and_then(Value::as_object_mut) {
            lock.remove("Rule");
        }
        wanted
    }
}

/// Copies a setting's present value into `wanted`, so that the setting stays unchanged at the destination.
fn leave(wanted: &mut Bucket, present: Option<&Bucket>, setting: &str) {
    let settings = wanted.settings.get_or_insert_default();
    match present.and_then(|present| present.settings.as_ref()?.get(setting)) {
        Some(value) => settings.insert(setting.to_owned(), value.clone()),
        None => settings.remove(setting),
    };
}

/// Copies MinIO's users, groups, policies and access keys to the destination, and updates those that differ.
/// An access key that differs only in its secret keeps the secret that it has at the destination, and is
/// reported.
pub(in crate::ctl) fn copy_users(
    source: &AdminClient,
    client: &AdminClient,
    is_dry_run: bool,
) -> Result<Vec<Outcome>, CtlError> {
    let archive = source.send("GET", "/minio/admin/v3/export-iam", &[], b"")?;
    let export = users::unpack(&archive, EXPORT_BYTES_MAX).and_then(|files| Export::of(&files));
    copy_export(
        export.map_err(|why| source.answer(why))?,
        &source.credentials().access_key,
        client,
        Existing::Update,
        is_dry_run,
    )
}

/// Like `copy_users`, but reads the identities from MinIO's drives. The drives do not store the name of
/// MinIO's root user, so it is passed as `root`.
pub(in crate::ctl) fn copy_stored_users(
    drives: &Drives,
    root: &str,
    client: &AdminClient,
    existing: Existing,
    is_dry_run: bool,
) -> Result<Vec<Outcome>, CtlError> {
    let export = drives.identities().map_err(|error| error.to_string()).and_then(|files| {
        Export::of(
            &files
                .iter()
                .map(|(name, entries)| (file_name(name), entries.to_string().into_bytes()))
                .collect(),
        )
    });
    let export = export.map_err(|why| CtlError::Other(format!("the users cannot be read: {why}")))?;
    copy_export(export, root, client, existing, is_dry_run)
}

/// Copies the identities in a MinIO export to the destination. `caller` is the user who made the export, as
/// for [`Export::new_keys`].
fn copy_export(
    mut export: Export,
    caller: &str,
    client: &AdminClient,
    existing: Existing,
    is_dry_run: bool,
) -> Result<Vec<Outcome>, CtlError> {
    let keys: Vec<KeyInfo> = client.identities(&IdentityRequest::ListKeys { account: None, user: None })?;
    // A copied key is outdated if MinIO's key has since been disabled, or has a different policy or expiry.
    // The outdated copy is removed, and the key is then treated like a new one.
    let (outdated, keys): (Vec<_>, Vec<_>) =
        keys.into_iter().partition(|key| existing == Existing::Update && export.is_outdated(caller, key));
    let remove = |key: &KeyInfo| {
        let access_key = key.access_key.clone();
        let what = format!("access key {access_key}: remove the outdated copy");
        Change { what, action: Action::Identity(IdentityRequest::RemoveKey { access_key }) }
    };
    let mut outcomes = make(client, outdated.iter().map(remove).collect(), is_dry_run)?;
    for KeyInfo { access_key, .. } in keys.iter().filter(|key| key.is_enabled) {
        // A key that MinIO does not have is only reported, not removed, because it may have been created at
        // the destination.
        if access_key != caller && !export.has_key(access_key) {
            note(&format!(
                "access key {access_key}: MinIO does not have it; if it was removed there, remove it here, too"
            ));
        }
    }
    let is_new = |access_key: &str| keys.iter().all(|key| key.access_key != access_key);

    let paths = export.add_groups_for_ldap(|name| if is_dn(name) { normalized_dn(name) } else { None });
    let export = &export;
    let Identities { policies, mut groups, users, .. } = export.identities(|_| false, &note);
    for (name, group) in &mut groups {
        group.path = paths.get(name).map(|path| (*path).to_owned());
    }
    let mut wanted = Configuration { policies, groups, users, ..Configuration::default() };
    for key in &keys {
        if let Err(error) = compare_key(export, caller, key, client) {
            outcomes.push((format!("access key {}", key.access_key), Err(error)));
        }
    }

    // Create new users with their keys first. Their permissions are added afterwards.
    let mut added = BTreeSet::new();
    for (name, request) in export.new_users(is_new) {
        let made = make(client, vec![key_change(name, request)], is_dry_run)?;
        if made.iter().all(|(_, done)| done.is_ok()) {
            added.insert(name);
        }
        outcomes.extend(made);
    }
    let mut present = with_identities(client, None, BTreeMap::new())?;
    // Skip users whose key was rejected. Defining such a user would create it with a generated secret.
    wanted.users.retain(|name, _| added.contains(name.as_str()) || present.users.contains_key(name));
    if existing == Existing::Keep {
        let kept = Configuration {
            users: take_out(&mut wanted.users, |name| !added.contains(name)),
            groups: take_out(&mut wanted.groups, |name| present.groups.contains_key(name)),
            policies: take_out(&mut wanted.policies, |name| present.policies.contains_key(name)),
            ..Configuration::default()
        };
        let stays = || Err(AdminClientError::Unsuitable("it exists here, and stays as it is".to_owned()));
        outcomes.extend(differences(None, &kept, &present).into_iter().map(|change| (change.what, stays())));
    }
    let changes = differences(None, &wanted, &present);
    present.users.retain(|name, _| !added.contains(name.as_str()));
    let mut wider = widened_permissions::among(&changes, &wanted, &present);
    outcomes.extend(make(client, changes, is_dry_run)?);
    let new_keys = export.new_keys(caller, is_new, &note).into_iter();
    let changes: Vec<Change> = new_keys.map(|(name, request)| key_change(name, request)).collect();
    wider.extend(widened_permissions::among_keys(&changes, &outdated));
    outcomes.extend(make(client, changes, is_dry_run)?);
    note_wider(&outcomes, &wider);
    let mut of_people = export.requests_for_people();
    of_people.retain(|(access_key, _)| is_new(access_key) || (existing == Existing::Update && !is_dry_run));
    // If a policy or group was not copied, no new keys are created for identity provider users, because the
    // missing policy or group may deny them something.
    let lacks_rules = outcomes
        .iter()
        .any(|(what, done)| done.is_err() && (what.contains("policy ") || what.contains("group ")));
    for (access_key, request) in of_people {
        let what = format!("access key {access_key}");
        let done = match (lacks_rules && is_new(&access_key), is_dry_run) {
            (true, _) => Err(AdminClientError::Unsuitable("a policy or a group was not copied".to_owned())),
            (false, true) => Ok(true),
            (false, false) => client.change_sso_keys(&request),
        };
        match done {
            Ok(false) => {}
            // The rejection of a new key is only a warning, because the operator may have chosen not to
            // migrate the identity provider, or the server may be too old to support the request.
            Err(AdminClientError::Refused { status: 404 | 409, message, .. }) if is_new(&access_key) => {
                note(&format!("{what} is left out: {message}"));
            }
            done => outcomes.push((what, done.map(drop))),
        }
    }
    Ok(outcomes)
}

/// Warns about applied changes that widen permissions, because someone may have revoked those permissions at
/// the destination since an earlier run.
fn note_wider(outcomes: &[Outcome], wider: &BTreeSet<String>) {
    for (what, _) in outcomes.iter().filter(|(what, done)| done.is_ok() && wider.contains(what)) {
        note(&format!("{what}: this change allows more than was allowed here before"));
    }
}

fn key_change(access_key: &str, request: IdentityRequest) -> Change {
    Change { what: format!("access key {access_key}"), action: Action::Identity(request) }
}

fn take_out<T>(all: &mut BTreeMap<String, T>, is_taken: impl Fn(&str) -> bool) -> BTreeMap<String, T> {
    let (taken, others) = std::mem::take(all).into_iter().partition(|(name, _)| is_taken(name));
    *all = others;
    taken
}

/// Fails if MinIO has the same access key with a different user or secret. The secret at the destination is
/// not changed, because programs may already use it.
fn compare_key(
    export: &Export,
    caller: &str,
    key: &KeyInfo,
    client: &AdminClient,
) -> Result<(), AdminClientError> {
    let Some((user, secret_key)) = export.user_and_secret(caller, &key.access_key) else { return Ok(()) };
    let request = IdentityRequest::CompareSecret {
        access_key: key.access_key.clone(),
        secret_key: secret_key.to_owned(),
    };
    let (what, removed) = match client.identities(&request) {
        _ if key.user.as_deref() != user => ("user", "key"),
        Ok(true) => return Ok(()),
        Ok(false) if user == Some(&key.access_key) => ("secret", "user"),
        Ok(false) => ("secret", "key"),
        // Skip the comparison if it is rejected, for example by an older server that does not support the
        // request.
        Err(error @ AdminClientError::Refused { status: 400 | 403, .. }) => {
            note(&format!("access key {}: its secret is not compared: {error}", key.access_key));
            return Ok(());
        }
        Err(error) => return Err(error),
    };
    Err(AdminClientError::Unsuitable(format!(
        "its {what} here differs from the one at MinIO; to copy MinIO's, remove it with `bucketsctl \
         {removed} remove`, then run the command again"
    )))
}

/// Applies `changes` and returns the outcome of each. After a change is rejected, skips later changes that
/// could make a bucket public. Fails if the creation of a bucket, its versioning or its Object Lock setting
/// is rejected, because the objects could then not be copied with their versions and locks.
fn make(
    client: &AdminClient,
    changes: Vec<Change>,
    is_dry_run: bool,
) -> Result<Vec<Outcome>, AdminClientError> {
    let mut outcomes = Vec::new();
    let mut lacks_block = false;
    let mut has_old_grants = false;
    for Change { what, action } in changes {
        let (setting, value) = match &action {
            Action::SetBucket { setting, value, .. } => (setting.as_str(), Some(value)),
            Action::RemoveSetting { setting, .. } => (setting.as_str(), None),
            _ => ("", None),
        };
        let is_block = setting == BLOCK;
        let is_grant = matches!(setting, "acl" | "policy");
        let is_set = value.is_some();
        let ignores_all = value.is_some_and(|block| IGNORING.into_iter().all(|field| block[field] == "true"));
        if is_grant && is_set && lacks_block || is_block && !ignores_all && has_old_grants {
            note(&format!(
                "{what}: left out, because after a refused change it could make the bucket public"
            ));
            lacks_block |= is_block && is_set;
            has_old_grants = true;
            continue;
        }
        let is_needed = match &action {
            Action::CreateBucket { .. } => true,
            Action::SetBucket { setting, .. } => NEEDED.contains(&setting.as_str()),
            _ => false,
        };
        let done = if is_dry_run {
            refusals::foresee(&action).map(|()| None)
        } else {
            perform(client, client, action)
        };
        lacks_block |= is_block && is_set && done.is_err();
        has_old_grants |= is_grant && done.is_err();
        match done {
            Err(error) if is_needed => return Err(error),
            done => outcomes.push((what, done.map(drop))),
        }
    }
    Ok(outcomes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ctl::configuration::s3_settings;
    use buckets_tools_node::fixture::{ok, serve};
    use buckets_tools_node::keys::credentials::Credentials;

    /// The settings of MinIO would be copied as they are, and mean something else here.
    #[test]
    fn no_settings_are_copied_while_the_kind_of_the_source_is_unknown() {
        let refusal = |status: u16| format!("HTTP/1.1 {status} No\r\ncontent-length: 0\r\n\r\n");
        for (status, is_copied) in [(403, true), (503, false)] {
            let mut answers = vec![ok("<LocationConstraint/>")];
            answers.extend(std::iter::repeat_n(refusal(404), s3_settings().count()));
            answers.extend([refusal(status), refusal(status)]);
            let (endpoint, _requests) = serve(answers);
            let credentials = Credentials { access_key: "root".to_owned(), secret_key: "secret".to_owned() };
            let client = AdminClient::new(&endpoint, credentials, "us-east-1").unwrap();
            assert_eq!(source_buckets(&client, vec!["b".to_owned()], &|_, _| {}).is_ok(), is_copied);
        }
    }

    #[test]
    fn a_refused_change_makes_no_bucket_public() {
        // The changes that are tried, if the one with this number is refused.
        let tried = |wanted: Value, present: Value, refused: usize| -> Vec<String> {
            let [wanted, present] = [wanted, present].map(|settings| Bucket {
                settings: serde_json::from_value(settings).ok(),
                ..Bucket::default()
            });
            let mut changes = Vec::new();
            bucket_differences("b", &wanted, Some(&present), &mut changes);
            let mut answers = vec![ok(""); changes.len()];
            answers[refused] = "HTTP/1.1 400 No\r\ncontent-length: 0\r\n\r\n".to_owned();
            let (endpoint, _requests) = serve(answers);
            let credentials = Credentials { access_key: "root".to_owned(), secret_key: "secret".to_owned() };
            let client = AdminClient::new(&endpoint, credentials, "us-east-1").unwrap();
            let outcomes = make(&client, changes, false).unwrap();
            outcomes.into_iter().map(|(what, _)| what.replace("bucket b: ", "")).collect()
        };
        let restricted =
            || json!({ "policy": "public", "publicAccessBlock": { "RestrictPublicBuckets": "true" } });
        assert_eq!(tried(json!({ "policy": "private" }), restricted(), 1), [BLOCK, "policy"]);
        assert_eq!(tried(json!({}), restricted(), 0), ["remove policy"]);
        assert_eq!(tried(restricted(), json!({}), 0), [BLOCK]);
        assert_eq!(tried(restricted(), json!({ "acl": "public" }), 0), ["remove acl"]);
        let block = json!({ "BlockPublicPolicy": "true", "IgnorePublicAcls": "true", "RestrictPublicBuckets": "true" });
        let closed = json!({ "policy": "private", "publicAccessBlock": block });
        assert_eq!(tried(closed, restricted(), 1), [BLOCK, "policy", BLOCK]);
    }

    #[test]
    fn what_would_disturb_the_copying_waits() {
        let bucket =
            |settings: Value| Bucket { settings: serde_json::from_value(settings).ok(), ..Bucket::default() };
        let source = |settings| SourceBucket {
            name: "b".to_owned(),
            created: None,
            may_be_of_minio: true,
            bucket: bucket(settings),
            unread: Vec::new(),
            targets: Arc::default(),
        };
        let present = bucket(json!({ "notification": "own", "versioning": { "Status": "Enabled" } }));
        let wanted =
            |source: &SourceBucket, is_copied| json!(source.wanted(Some(&present), is_copied).settings);

        let suspended = source(json!({
            "versioning": { "Status": "Suspended", "ExcludeFolders": "true" }, "lifecycle": "old", "cors": "all",
            "object-lock": { "ObjectLockEnabled": "Enabled", "Rule": "a year" },
        }));
        assert_eq!(
            wanted(&suspended, false),
            json!({
                "versioning": { "Status": "Enabled" }, "notification": "own", "cors": "all",
                "object-lock": { "ObjectLockEnabled": "Enabled" },
            })
        );
        assert_eq!(
            wanted(&suspended, true),
            json!({
                "versioning": { "Status": "Suspended" }, "lifecycle": "old", "cors": "all",
                "object-lock": { "ObjectLockEnabled": "Enabled", "Rule": "a year" },
            })
        );
        assert_eq!(wanted(&source(json!({})), true), json!({ "versioning": { "Status": "Enabled" } }));
    }
}
