//! Finds the lifecycle rules that would expire restored versions at once, because versions keep their age.
//!
//! What must hold:
//! - The rules are evaluated by the same functions that expire versions. A locked version counts, because it
//!   would be removed when its lock ends.
//! - The only change that is made here is that rules are disabled.

use super::format::{Bucket, ExpiryAnswer, ExpiryRequest, VersionFacts};
use super::restore;
use crate::admin::{AdminResult, read_json};
use crate::restored_settings::is_at_once;
use crate::sites::bucket_settings::field_of;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use buckets_admin_api::backup::BUCKET;
use buckets_engine::api::{
    BucketDocument, ListEntry, ListRequest, ObjectError, ObjectSummary, SettingsChange, TAGGING,
};
use buckets_engine::lifecycle::{Lifecycle, Subject};
use buckets_s3_core::server::call::Call;
use buckets_s3_core::server::request_body::RequestBody;
use serde_json::json;
use std::cmp::Reverse;
use std::collections::BTreeSet;

/// The maximum size of a request. It fits a thousand versions that have the longest possible tags.
const REQUEST_BYTES_MAX: usize = 32 << 20;
const PAGE_VERSIONS: usize = 1000;
/// The size of the pages in which the versions of a single key are listed.
const KEY_PAGE_VERSIONS: usize = 16;
/// A request examines this many stored versions, and then the remaining versions of the last key.
const VERSIONS_PER_REQUEST: usize = 20_000;

impl Bucket {
    /// Returns the bucket's lifecycle rules, if an enabled rule expires versions.
    pub fn expiring_rules(&self) -> Option<Lifecycle> {
        let rules = Lifecycle::of_text(&self.document(BucketDocument::Lifecycle)?).ok()?;
        (!expiring_alone(&rules).is_empty()).then_some(rules)
    }

    /// Disables the lifecycle rules with these ids.
    pub fn disable_rules(&mut self, ids: &BTreeSet<String>) {
        if !ids.is_empty()
            && let Some(rules) = self.expiring_rules()
        {
            let text = STANDARD.encode(disabled(rules, ids).text());
            self.settings.insert(field_of(BucketDocument::Lifecycle), text.into());
        }
    }
}

fn disabled(mut all: Lifecycle, ids: &BTreeSet<String>) -> Lifecycle {
    for rule in &mut all.rules {
        rule.is_enabled &= !ids.contains(&rule.id);
    }
    all
}

/// Returns each enabled rule that expires versions, as a configuration that has only this rule.
fn expiring_alone(all: &Lifecycle) -> Vec<Lifecycle> {
    let enabled = all.rules.iter().filter(|rule| rule.is_enabled);
    let expiring = enabled.filter(|rule| {
        rule.noncurrent.is_some()
            || rule.expiration.is_some_and(|when| when.days.is_some() || when.date.is_some())
    });
    expiring.map(|rule| Lifecycle { rules: vec![rule.clone()], ..Lifecycle::default() }).collect()
}

pub(super) async fn answer(call: &Call<'_>, body: &mut RequestBody<'_>) -> AdminResult<ExpiryAnswer> {
    let request = read_json(body, REQUEST_BYTES_MAX).await?;
    let name = call.query(BUCKET).unwrap_or_default();
    call.notes.only_reads.set(Some(!matches!(request, ExpiryRequest::Disable(_))));
    match request {
        ExpiryRequest::Stored { is_of_deployment: true, .. } if restore::keeps_settings_of(call, name) => {
            Ok(ExpiryAnswer::default())
        }
        ExpiryRequest::Stored { rules, after, .. } => {
            let mut search = Search::new(call, name, &rules);
            let next = search.stored(after).await?;
            Ok(ExpiryAnswer { rules: search.found, next })
        }
        ExpiryRequest::Incoming { keys, rules_of_new_bucket } => {
            let exists = rules_of_new_bucket.is_none();
            let rules = match rules_of_new_bucket {
                Some(rules) => rules,
                None => rules_of(call, name).await?,
            };
            let mut search = Search::new(call, name, &rules);
            for (key, versions) in keys {
                search.incoming(&key, versions, exists).await?;
                call.env.yield_if_needed().await;
            }
            Ok(ExpiryAnswer { rules: search.found, next: None })
        }
        ExpiryRequest::Disable(ids) => {
            call.note_details(|| json!({ "disableLifecycleRules": { "bucket": name, "rules": ids } }));
            let bucket = call.store.bucket(name).await?;
            let present = rules_of(call, name).await?;
            let next = disabled(present.clone(), &ids);
            if next != present {
                call.store.change_settings(&bucket, SettingsChange::Lifecycle(Some(next.text()))).await?;
                tracing::warn!(
                    by = call.caller_name(),
                    bucket = name,
                    rules = Vec::from_iter(ids.iter().map(String::as_str)).join(", "),
                    "a restore has disabled lifecycle rules that would expire the restored versions"
                );
            }
            Ok(ExpiryAnswer { rules: ids, next: None })
        }
    }
}

async fn rules_of(call: &Call<'_>, bucket: &str) -> Result<Lifecycle, ObjectError> {
    match call.store.document(bucket, BucketDocument::Lifecycle).await? {
        Some(text) => Lifecycle::of_text(&text).map_err(ObjectError::Internal),
        None => Ok(Lifecycle::default()),
    }
}

/// Follows the versions of one key, from the newest to the oldest.
#[derive(Default)]
struct History {
    /// When the previous version was written. `None` before the current version.
    newer_unix_ms: Option<u64>,
    /// The number of noncurrent versions so far, without delete markers.
    noncurrent: u32,
}

impl History {
    /// Returns when the next version became noncurrent, and the number of newer noncurrent versions. Returns
    /// `None` for the current version.
    fn add(&mut self, version: &VersionFacts) -> Option<(u64, u32)> {
        let replaced = (self.newer_unix_ms.replace(version.modified_unix_ms)?, self.noncurrent);
        self.noncurrent = self.noncurrent.saturating_add(u32::from(!version.is_delete_marker));
        Some(replaced)
    }
}

/// A search for the rules that expire some version of a bucket at once.
struct Search<'a> {
    call: &'a Call<'a>,
    bucket: &'a str,
    /// The rules for which no such version was found yet, each alone.
    open: Vec<Lifecycle>,
    found: BTreeSet<String>,
}

impl<'a> Search<'a> {
    fn new(call: &'a Call<'a>, bucket: &'a str, rules: &Lifecycle) -> Search<'a> {
        Search { call, bucket, open: expiring_alone(rules), found: BTreeSet::new() }
    }

    fn check(&mut self, key: &str, version: &VersionFacts, replaced: Option<(u64, u32)>) {
        let call = self.call;
        let due = self.open.extract_if(.., |rule| is_due(call, rule, key, version, replaced));
        self.found.extend(due.flat_map(|alone| alone.rules).map(|rule| rule.id));
    }

    fn listing(&self, max_keys: usize) -> ListRequest {
        let with_metadata =
            self.open.iter().flat_map(|alone| &alone.rules).any(|rule| !rule.filter.tags.is_empty());
        ListRequest { versions: true, with_metadata, max_keys, ..ListRequest::default() }
    }

    /// Examines the versions of the keys behind `after`. Returns the last examined key if more keys follow.
    async fn stored(&mut self, after: Option<String>) -> Result<Option<String>, ObjectError> {
        let mut request = ListRequest { after, ..self.listing(PAGE_VERSIONS) };
        let mut key = String::new();
        let mut history = History::default();
        let mut count = 0;
        while !self.open.is_empty() {
            let page = self.call.store.list(self.bucket, request.clone()).await?;
            for entry in &page.entries {
                let ListEntry::Object(listed) = entry else { continue };
                if *listed.key != *key {
                    if count >= VERSIONS_PER_REQUEST {
                        return Ok(Some(key));
                    }
                    (key, history) = (listed.key.to_string(), History::default());
                }
                let version = facts_of(listed);
                self.check(&key, &version, history.add(&version));
                count += 1;
                self.call.env.yield_if_needed().await;
            }
            if page.next.is_none() {
                break;
            }
            (request.after, request.after_version) = (page.next, page.next_version);
        }
        Ok(None)
    }

    /// Examines the versions that a restore will add to a key. The key's present versions decide which of the
    /// added versions are noncurrent, and since when.
    async fn incoming(
        &mut self,
        key: &str,
        mut added: Vec<VersionFacts>,
        has_bucket: bool,
    ) -> Result<(), ObjectError> {
        // Most keys need no listing, because their versions would not be due even if each had become
        // noncurrent when it was written.
        let may_be_due = |version: &VersionFacts| {
            let cases = [None, Some((version.modified_unix_ms, u32::MAX))];
            self.open.iter().any(|rule| cases.iter().any(|case| is_due(self.call, rule, key, version, *case)))
        };
        if !added.iter().any(may_be_due) {
            return Ok(());
        }
        let present = if has_bucket { self.versions_of(key).await? } else { Vec::new() };
        let identity =
            |version: &VersionFacts| (version.modified_unix_ms, version.size, version.is_delete_marker);
        let known: BTreeSet<_> = present.iter().map(identity).collect();
        // A key has only one `null` version, and a restore keeps the present one or writes a new object.
        let has_null = present.iter().any(|version| version.is_null);
        added.retain(|version| !(known.contains(&identity(version)) || has_null && version.is_null));
        let mut all: Vec<_> = present.iter().map(|version| (version, false)).collect();
        all.extend(added.iter().map(|version| (version, true)));
        all.sort_by_key(|(version, _)| Reverse(version.modified_unix_ms));
        let mut history = History::default();
        for (version, is_added) in all {
            let replaced = history.add(version);
            if is_added {
                self.check(key, version, replaced);
            }
        }
        Ok(())
    }

    async fn versions_of(&self, key: &str) -> Result<Vec<VersionFacts>, ObjectError> {
        let mut request = ListRequest { prefix: key.to_owned(), ..self.listing(KEY_PAGE_VERSIONS) };
        let mut versions = Vec::new();
        loop {
            let page = self.call.store.list(self.bucket, request.clone()).await?;
            for entry in &page.entries {
                match entry {
                    ListEntry::Object(listed) if *listed.key == *key => versions.push(facts_of(listed)),
                    _ => return Ok(versions),
                }
            }
            if page.next.is_none() {
                return Ok(versions);
            }
            (request.after, request.after_version) = (page.next, page.next_version);
            request.max_keys = PAGE_VERSIONS;
        }
    }
}

/// Whether `rule` expires a version at once. `replaced` is the result of [`History::add`] for the version.
fn is_due(
    call: &Call<'_>,
    rule: &Lifecycle,
    key: &str,
    version: &VersionFacts,
    replaced: Option<(u64, u32)>,
) -> bool {
    let VersionFacts { modified_unix_ms, size, is_delete_marker, .. } = *version;
    let subject = Subject { key, size, tagging: version.tagging.as_deref(), modified_unix_ms };
    !is_delete_marker
        && rule.expiry(&subject, replaced, call.store.day_ms()).is_some_and(|due| is_at_once(call, due))
}

fn facts_of(listed: &ObjectSummary) -> VersionFacts {
    VersionFacts {
        modified_unix_ms: listed.modified_unix_ms,
        size: listed.size,
        tagging: listed.headers.iter().find(|(name, _)| name == TAGGING).map(|(_, tags)| tags.to_string()),
        is_delete_marker: listed.version.is_some_and(|version| version.is_delete_marker),
        is_null: listed.version.is_none_or(|version| version.is_null),
    }
}
