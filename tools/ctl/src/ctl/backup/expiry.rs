//! Disables the lifecycle rules that would expire restored versions at once.
//!
//! What must hold: such a rule is never enabled while the bucket has the restored versions. A rule that the
//! bucket has is disabled before the first version is sent, and a rule from the backup is set in disabled form.

use super::notes::Notes;
use super::send;
use crate::ctl::CtlError;
use buckets_admin_api::backup::{BUCKET, EXPIRY_PATH};
use buckets_admin_api::{KeySelection, Objects};
use buckets_backup::Restore;
use buckets_client::AdminClient;
use buckets_engine::api::{TAGGING, VersionId};
use buckets_engine::lifecycle::Lifecycle;
use buckets_engine::object::sites::SiteVersion;
use buckets_s3_services::backup_format::{Bucket, ExpiryAnswer, ExpiryRequest, VersionFacts};
use buckets_tools_node::text::age::unix_ms;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};

/// A request ends with the key that brings it to this many versions.
const VERSIONS_PER_REQUEST: usize = 500;
/// If a key has more versions than this limit, only its newest and oldest versions are examined.
const KEY_VERSIONS_MAX: usize = 500;

/// The ids of lifecycle rules, by the name of their bucket.
pub(super) type Rules = BTreeMap<String, BTreeSet<String>>;

fn ask(client: &AdminClient, bucket: &str, request: &ExpiryRequest) -> Result<ExpiryAnswer, CtlError> {
    let answer =
        send(client, "POST", EXPIRY_PATH, &[(BUCKET, bucket)], json!(request).to_string().as_bytes())?;
    serde_json::from_slice(&answer).map_err(|error| CtlError::Answer(error.to_string()))
}

/// Disables, in the settings that `bucket` is about to get, the rules that would at once expire versions that
/// the bucket has. `is_of_deployment` says whether a whole deployment is restored.
pub(super) fn disable_in_settings(
    client: &AdminClient,
    bucket: &mut Bucket,
    is_of_deployment: bool,
    notes: &mut Notes,
) -> Result<(), CtlError> {
    let mut after = None;
    while bucket.gateway.is_none()
        && let Some(rules) = bucket.expiring_rules()
    {
        let answer = ask(client, &bucket.name, &ExpiryRequest::Stored { rules, after, is_of_deployment })?;
        bucket.disable_rules(&answer.rules);
        answer.rules.into_iter().for_each(|id| notes.add_disabled_rule(&bucket.name, id, false));
        after = answer.next;
        if after.is_none() {
            break;
        }
    }
    Ok(())
}

/// Returns the rules that would at once expire versions which `generation` adds to the selected `keys` of
/// `buckets`. A bucket that does not exist yet comes with the rules that it would get. With `to`, the rules
/// are those of that place, to which the current objects are copied.
pub(super) fn find_in_buckets(
    client: &AdminClient,
    generation: &Restore<'_>,
    buckets: &BTreeMap<&str, Option<Lifecycle>>,
    keys: &KeySelection,
    to: Option<&Objects>,
) -> Result<Rules, CtlError> {
    let mut found = Rules::new();
    if buckets.is_empty() {
        return Ok(found);
    }
    let mut examine = |bucket: &str, keys: Vec<(String, Vec<VersionFacts>)>| {
        if !keys.is_empty() {
            let rules_of_new_bucket = buckets.get(bucket).cloned().flatten();
            for id in ask(client, bucket, &ExpiryRequest::Incoming { keys, rules_of_new_bucket })?.rules {
                found.entry(bucket.to_owned()).or_default().insert(id);
            }
        }
        Ok::<(), CtlError>(())
    };
    let mut batch_bucket = String::new();
    let mut batch: Vec<(String, Vec<VersionFacts>)> = Vec::new();
    let mut count = 0;
    let now_unix_ms = unix_ms();
    for (mut bucket, mut key, version) in
        generation.versions(|bucket, key| buckets.contains_key(bucket) && keys.contains(key))?
    {
        let mut facts = facts_of(&version);
        if let Some(to) = to {
            bucket.clone_from(&to.bucket);
            key = keys.moved(&key, &to.prefix);
            facts = VersionFacts { modified_unix_ms: now_unix_ms, is_null: false, ..facts };
        }
        let is_same_key = bucket == batch_bucket && batch.last().is_some_and(|(last, _)| *last == key);
        if is_same_key && to.is_some() {
            continue;
        }
        if !is_same_key {
            if bucket != batch_bucket || count >= VERSIONS_PER_REQUEST {
                examine(&batch_bucket, std::mem::take(&mut batch))?;
                (batch_bucket, count) = (bucket, 0);
            }
            batch.push((key, Vec::new()));
        }
        if let Some((_, versions)) = batch.last_mut() {
            if versions.len() == KEY_VERSIONS_MAX {
                versions.remove(KEY_VERSIONS_MAX / 2);
            }
            versions.push(facts);
        }
        count += 1;
    }
    examine(&batch_bucket, batch)?;
    Ok(found)
}

/// Disables and names `rules`. A dry run only names them.
pub(super) fn disable_in_buckets(
    client: &AdminClient,
    rules: Rules,
    is_dry_run: bool,
    notes: &mut Notes,
) -> Result<(), CtlError> {
    for (bucket, ids) in rules {
        if !is_dry_run {
            ask(client, &bucket, &ExpiryRequest::Disable(ids.clone()))?;
        }
        ids.into_iter().for_each(|id| notes.add_disabled_rule(&bucket, id, is_dry_run));
    }
    Ok(())
}

fn facts_of(version: &SiteVersion) -> VersionFacts {
    VersionFacts {
        modified_unix_ms: version.info().modified_unix_ms,
        size: version.size(),
        tagging: version.headers().iter().find(|(name, _)| name == TAGGING).map(|(_, tags)| tags.to_string()),
        is_delete_marker: version.is_delete_marker(),
        is_null: version.id() == VersionId::Null,
    }
}
