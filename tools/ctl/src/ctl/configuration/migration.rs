//! What `bucketsctl migrate` transfers apart from objects. This file reads the buckets of a source with their
//! settings. [`bucket_settings`] applies these settings, and [`users`] and [`keys`] copy MinIO's identities.

mod applied;
mod bucket_settings;
mod changes;
mod keys;
mod run;
mod setting_forms;
mod users;

pub(in crate::ctl) use run::Existing;
pub(in crate::ctl) use users::{copy_stored_users, copy_users};

use super::export::{
    bucket_names, is_of_minio, list_buckets, listed_buckets, note, read_bucket_with, translate_from_minio,
};
use super::refusals::Foresight;
use super::{Bucket, minio_quota, of_buckets};
use crate::ctl::CtlError;
use buckets_client::{AdminClient, AdminClientError};
use buckets_minio_drives::Drives;
use buckets_s3_services::minio_format::buckets::{note_versioning, parse_quota, parse_setting};
use buckets_s3_services::minio_format::notification_targets::{SourceTargets, arns};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::sync::Arc;

/// Settings without which objects would lose their versions or their locks.
const NEEDED: [&str; 2] = ["versioning", "object-lock"];

/// The description of a change, and its result.
pub(in crate::ctl) type Outcome = (String, Result<(), AdminClientError>);

/// A bucket on the source server of a migration.
pub(in crate::ctl) struct SourceBucket {
    pub(in crate::ctl) name: String,
    /// The bucket's creation time, if the source is a running server that lists it.
    pub(in crate::ctl) created: Option<String>,
    /// Whether the source may be MinIO. False only if it is known to be another kind of server.
    pub(in crate::ctl) may_be_of_minio: bool,
    /// Whether the source is known to run Buckets, and to list this bucket without asking another store.
    is_listed_by_buckets: bool,
    bucket: Bucket,
    /// Settings that the caller may not read at the source. They are left unchanged at the destination.
    unread: Vec<&'static str>,
    targets: Arc<SourceTargets>,
    foresight: Arc<Foresight>,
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
    let mut listed_by_buckets = BTreeSet::new();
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
            let is_local = of_buckets::add_extensions(client, name, bucket)?;
            if is_local && !of_buckets::may_be_in_live_migration(client, name) {
                listed_by_buckets.insert(name.clone());
            }
        }
    }
    let mut buckets = translated(buckets, unread, is_minio);
    for bucket in &mut buckets {
        bucket.is_listed_by_buckets = listed_by_buckets.contains(&bucket.name);
    }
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
    if let Some(name) = drives.plain_bucket() {
        let bucket = [(name.to_owned(), Bucket::default())].into();
        return Ok(translated(bucket, BTreeMap::new(), false));
    }
    let (all, others) = drives.buckets().map_err(|error| CtlError::Other(error.to_string()))?;
    if named.is_empty() {
        let why = if drives.has_files() {
            "it is no bucket"
        } else {
            "too few drives have this folder for a bucket"
        };
        others.iter().for_each(|name| note(&format!("{name}: left out, because {why}")));
    }
    let mut buckets = BTreeMap::new();
    for name in if named.is_empty() { all.clone() } else { named } {
        match all.contains(&name).then(|| stored_bucket(drives, &name)) {
            Some(Ok(mut bucket)) => {
                if !rename_in_policy(&mut bucket, drives.stored_name(&name), &name) {
                    report(
                        &name,
                        &"its policy is left out, because a resource has a wildcard in place of the former name",
                    );
                }
                buckets.insert(name, bucket);
            }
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

/// Replaces the bucket's name `stored` with `name` in the resources of its policy. If a resource does not have that
/// name, a Deny could lose its reach, so the policy is removed and the result is `false`.
fn rename_in_policy(bucket: &mut Bucket, stored: &str, name: &str) -> bool {
    const ARN: &str = "arn:aws:s3:::";
    if stored == name {
        return true;
    }
    let Some(settings) = &mut bucket.settings else { return true };
    let Some(policy) = settings.remove("policy") else { return true };
    let mut text = policy.to_string();
    let mut others = text.matches(ARN).count();
    for end in ['/', '"'] {
        let former = format!("{ARN}{stored}{end}");
        others -= text.matches(&former).count() + text.matches(&format!("{ARN}*{end}")).count();
        text = text.replace(&former, &format!("{ARN}{name}{end}"));
    }
    if others > 0 {
        return false;
    }
    serde_json::from_str(&text).map(|policy| settings.insert("policy".to_owned(), policy)).is_ok()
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
    let foresight = Arc::new(Foresight::new(buckets.keys().cloned().collect()));
    let of = |(name, bucket)| SourceBucket {
        unread: unread.remove(&name).unwrap_or_default(),
        name,
        created: None,
        may_be_of_minio: true,
        is_listed_by_buckets: false,
        bucket,
        targets: targets.clone(),
        foresight: foresight.clone(),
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

    /// Returns whether the bucket's objects can have locks.
    pub(in crate::ctl) fn has_object_lock(&self) -> bool {
        self.bucket.object_lock
    }

    /// Returns whether the source is known to be MinIO.
    pub(in crate::ctl) fn is_of_minio(&self) -> bool {
        self.targets.is_minio
    }

    /// Returns whether the source runs Buckets, and its listing with metadata shows all attributes of a version
    /// that can change. That listing has tags but no locks.
    pub(in crate::ctl) fn lists_tags_and_has_no_locks(&self) -> bool {
        self.is_listed_by_buckets && !self.bucket.object_lock
    }

    /// Returns whether the source's version listing may omit keys, as that of SeaweedFS does. The version
    /// listings of MinIO and Buckets are known to include every key that their ordinary listings have.
    pub(in crate::ctl) fn may_omit_versions(&self) -> bool {
        self.has_versions() && !self.targets.is_minio && !self.is_listed_by_buckets
    }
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
}
