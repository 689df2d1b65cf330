//! Asks the deployment which parts of the declaration have changed, and records the forms that a pass has
//! dealt with.
//!
//! What must hold:
//! - An item is recorded only after its changes have succeeded, so that the next start repeats a failed or
//!   interrupted change.
//! - A former form is recorded as the last form even if it was not applied, because the operator may apply it
//!   by hand. A return to the narrower form must then count as a change.
//! - A pass that may change something holds the claim of its declaration, and checks that claim before each
//!   change and at its end. So starts with different declarations end as if one had followed the other.

use super::parts::Parts;
use crate::ctl::configuration::{AccountSettings, Configuration, DEFAULT_ACCOUNT};
use buckets_client::{AdminClient, AdminClientError};
use buckets_policy::{PolicyKind, minio};
use buckets_s3_services::declared_format::{Changes, Comparison, ITEMS_MAX, Item, PATH, Request, SECRET_KEY};
use serde::Serialize;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::collections::{BTreeMap, BTreeSet};

pub(super) const ACCOUNT: &str = "account";
pub(super) const BUCKET: &str = "bucket";
pub(super) const POLICY: &str = "policy";
pub(super) const PROVIDER: &str = "OpenID provider";
pub(super) const GROUP: &str = "group";
pub(super) const ROLE: &str = "role";
pub(super) const USER: &str = "user";
pub(super) const KEY: &str = "access key";

pub(super) const DEFAULT_ENCRYPTION: &str = "defaultEncryption";
pub(super) const BUCKET_POLICY: &str = "settings/policy";
pub(super) const KEY_POLICY: &str = "policy";

/// Returns the name under which an item is recorded. Stored records depend on these names, and on the names
/// of the kinds and parts. `account` is `None` for the default account.
pub(super) fn item_name(account: Option<&str>, kind: &str, name: &str) -> String {
    format!("{}/{kind}/{name}", account.unwrap_or(DEFAULT_ACCOUNT))
}

/// Returns the settings of an account that differ from the defaults. An omitted setting thus does not count
/// as declared.
pub(super) fn account_parts(settings: &AccountSettings) -> Parts {
    let defaults = Parts::split(&AccountSettings::default());
    let mut parts = Parts::split(settings);
    parts.0.retain(|part, value| defaults.0.get(part) != Some(value));
    parts
}

#[derive(Default)]
pub(super) struct History {
    items: Vec<Item>,
    /// The changes of each item that has a record, keyed by the item's name.
    changes: BTreeMap<String, Changes>,
    /// The names of the items that this pass has dealt with.
    handled: BTreeSet<String>,
    /// The digest of the declaration, if this pass has taken the claim.
    pub(super) claim: Option<String>,
    /// Whether the deployment keeps no records yet, because its upgrade is not finished.
    pub(super) waits_for_upgrade: bool,
}

impl History {
    /// Must be called before the pass reads what exists. Otherwise an item that another node creates and
    /// records in between would look as if somebody had removed it.
    pub(super) fn read(root: &AdminClient, wanted: &Configuration) -> Result<History, AdminClientError> {
        let mut history = History::default();
        history.add_account(None, wanted);
        for (name, wanted) in &wanted.accounts {
            history.add_account(Some(name), wanted);
        }
        history.compare(root, Request::Compare)?;
        if !history.waits_for_upgrade && history.items.iter().any(|item| history.is_due(item)) {
            let claim = hex::encode(Sha256::digest(json!(history.items).to_string()));
            send(root, &Request::Claim(claim.clone()))?;
            history.compare(root, |items| Request::Begin { claim: claim.clone(), items })?;
            history.claim = Some(claim);
        }
        Ok(history)
    }

    /// Fetches the changes of all items with the requests that `request` makes.
    fn compare(
        &mut self,
        root: &AdminClient,
        request: impl Fn(Vec<Item>) -> Request,
    ) -> Result<(), AdminClientError> {
        for items in self.items.chunks(ITEMS_MAX) {
            let answer = send(root, &request(items.to_vec()))?;
            let comparison: Comparison =
                serde_json::from_slice(&answer).map_err(|error| root.answer(error.to_string()))?;
            self.waits_for_upgrade |= comparison.is_none();
            for (item, changes) in items.iter().zip(comparison.unwrap_or_default()) {
                self.changes.extend(changes.map(|changes| (item.name.clone(), changes)));
            }
        }
        Ok(())
    }

    /// Whether the item has changed parts, or no record.
    fn is_due(&self, item: &Item) -> bool {
        self.changes(&item.name).is_none_or(|changes| !changes.is_empty())
    }

    fn add_account(&mut self, account: Option<&str>, wanted: &Configuration) {
        let mut parts = wanted.settings.as_ref().map(account_parts).unwrap_or_default();
        parts.0.extend(wanted.default_encryption.map(|is_on| (DEFAULT_ENCRYPTION.to_owned(), json!(is_on))));
        self.add(item_name(account, ACCOUNT, ""), parts, PolicyKind::Identity);
        self.add_identities(account, POLICY, &wanted.policies);
        self.add_identities(account, PROVIDER, &wanted.open_id_providers);
        self.add_identities(account, GROUP, &wanted.groups);
        self.add_identities(account, ROLE, &wanted.roles);
        self.add_identities(account, USER, &wanted.users);
        for key in &wanted.read_keys {
            let mut parts = Parts([(SECRET_KEY.to_owned(), json!(key.secret_key))].into());
            parts.0.extend(key.policy.clone().map(|policy| (KEY_POLICY.to_owned(), policy)));
            self.add(item_name(account, KEY, &key.access_key), parts, PolicyKind::Session);
        }
        for (name, bucket) in &wanted.buckets {
            self.add(item_name(account, BUCKET, name), Parts::split(bucket), PolicyKind::Bucket(name));
        }
    }

    fn add_identities(&mut self, account: Option<&str>, kind: &str, all: &BTreeMap<String, impl Serialize>) {
        for (name, identity) in all {
            self.add(item_name(account, kind, name), Parts::split(identity), PolicyKind::Identity);
        }
    }

    /// Adds an item whose policies are of `kind`.
    fn add(&mut self, name: String, parts: Parts, kind: PolicyKind<'_>) {
        let digest = |mut value: Value| {
            // A policy counts as it was written. Otherwise a release that translates policies differently
            // would apply an unchanged declaration again. But a translated policy has another digest than
            // the same text with the meaning of AWS, so that a change of `policyDialect` is applied.
            if value.get("Statement").is_some()
                && let Ok(original) =
                    serde_json::from_str::<Value>(&minio::original(&value.to_string(), kind))
                && original != value
            {
                value = json!({ "translated": original });
            }
            value.sort_all_objects();
            hex::encode(Sha256::digest(value.to_string()))
        };
        let parts = parts.0.into_iter().map(|(part, value)| (part, digest(value))).collect();
        self.items.push(Item { name, parts });
    }

    /// Returns the changed parts of an item, or `None` if the item has no record.
    pub(super) fn changes(&self, item: &str) -> Option<&Changes> {
        self.changes.get(item)
    }

    pub(super) fn mark_handled(&mut self, item: &str) {
        self.handled.insert(item.to_owned());
    }

    pub(super) fn item(&self, name: &str) -> Option<&Item> {
        self.items.iter().find(|item| item.name == name)
    }

    /// Fails if another declaration has taken the claim from this pass.
    pub(super) fn check_claim(&self, root: &AdminClient) -> Result<(), AdminClientError> {
        let Some(claim) = &self.claim else { return Ok(()) };
        send(root, &Request::CheckClaim(claim.clone())).map(drop)
    }

    /// Records the declared forms of the handled items. Fails if the pass has lost its claim.
    pub(super) fn record(&self, root: &AdminClient) -> Result<(), AdminClientError> {
        let Some(claim) = &self.claim else { return Ok(()) };
        let is_done = |item: &&Item| self.handled.contains(&item.name) && self.is_due(item);
        let done: Vec<Item> = self.items.iter().filter(is_done).cloned().collect();
        if done.is_empty() {
            return self.check_claim(root);
        }
        for items in done.chunks(ITEMS_MAX) {
            send(root, &Request::Record { claim: claim.clone(), items: items.to_vec() })?;
        }
        Ok(())
    }
}

pub(super) fn send(root: &AdminClient, request: &Request) -> Result<Vec<u8>, AdminClientError> {
    super::within_limits(|| root.send("POST", PATH, &[], json!(request).to_string().as_bytes()))
}
