//! The identity records in the export of a salvage.
//!
//! What must hold:
//! - Nobody has more rights after the restore than before the damage. Any lost record may have denied
//!   something, so an identity that depends on a lost record gets no rights at all.
//! - A record that may be outdated counts as lost, unless the operator asks to include outdated records.
//! - A site marks a record as denied (blocked) when it refuses another site's change to that record. A denied
//!   record always counts as lost, because the restored deployment is not a site and does not keep such
//!   marks.

use super::format::Record;
use super::records::{self, UNDECRYPTABLE};
use crate::admin::people::{NO_SIGN_INS_POLICY, how_to_allow_sign_ins};
use buckets_engine::api::KEYS_OF_PEOPLE_FORBIDDEN;
use buckets_engine::salvage::{Fate, Omission, SalvagedRoot, State};
use buckets_identity::link::{self, Link};
use buckets_identity::sites::{DENIAL_PREFIX, denial_record};
use buckets_identity::{
    AccessKey, Account, DEFAULT_ACCOUNT, Group, Permissions, Policy, PublicAccessBlock, Records, Role, User,
    account_record, person, policy_text,
};
use serde::de::DeserializeOwned;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};

const DENY_ALL: &str =
    r#"{"Version":"2012-10-17","Statement":[{"Effect":"Deny","Action":"*","Resource":"*"}]}"#;
/// The name of the inline policy that disables a group or a role.
const DENYING_POLICY: &str = "DisabledBySalvage";

pub(super) const ALL_BLOCKED: PublicAccessBlock = PublicAccessBlock {
    block_public_acls: true,
    ignore_public_acls: true,
    block_public_policy: true,
    restrict_public_buckets: true,
};

pub(super) struct Identities<'a> {
    root: &'a SalvagedRoot,
    includes_outdated: bool,
    /// The records of the export, by name.
    records: BTreeMap<String, Record>,
    /// The names of the records that are known to have existed but count as lost: the export omits them, or
    /// has a policy or group that denies everything in their place.
    left_out: BTreeSet<String>,
    pub(super) omissions: Vec<Omission>,
}

impl<'a> Identities<'a> {
    pub(super) fn from_root(root: &'a SalvagedRoot, includes_outdated: bool) -> Identities<'a> {
        let mut identities = Identities {
            root,
            includes_outdated,
            records: BTreeMap::new(),
            left_out: BTreeSet::new(),
            omissions: Vec::new(),
        };
        identities.export_records();
        identities.replace_outdated_limits();
        identities.disable_holders_of_lost_limits();
        identities.check_keys();
        identities.stop_sign_ins();
        identities.disable_denied_accounts();
        identities.complete_accounts();
        identities
    }

    pub(super) fn into_records(self) -> Vec<Record> {
        self.records.into_values().collect()
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.records.contains_key(name) && !self.left_out.contains(name)
    }

    /// Whether the deployment may have had a record whose name begins with `prefix` and that is missing from
    /// the export.
    pub(super) fn may_lack(&self, prefix: &str) -> bool {
        let next_left_out = self.left_out.range(prefix.to_owned()..).next();
        next_left_out.is_some_and(|name| name.starts_with(prefix)) || self.may_be_unfound(prefix)
    }

    fn may_be_unfound(&self, prefix: &str) -> bool {
        match self.root.state_of_identities(prefix) {
            State::Whole => false,
            State::MaybeOutdated => !self.includes_outdated,
            State::Lost => true,
        }
    }

    /// Whether site replication had marked the record `name` as denied, so that the deployment refused every
    /// identity that depends on it.
    fn was_denied(&self, name: &str) -> bool {
        self.root.identities.contains_key(&denial_record(name))
    }

    fn note(&mut self, fate: Fate, record: &str, reason: &str) {
        let (kind, path) = record.split_once('/').unwrap_or((record, ""));
        let name = path.strip_prefix(DEFAULT_ACCOUNT).and_then(|rest| rest.strip_prefix('/')).unwrap_or(path);
        self.omissions.push(Omission::new(fate, kind, name, reason));
    }

    fn leave_out(&mut self, fate: Fate, name: &str, reason: &str) {
        self.records.remove(name);
        self.left_out.insert(name.to_owned());
        self.note(fate, name, reason);
    }

    /// Adds a record, or replaces its text.
    fn set(&mut self, name: &str, value: &impl serde::Serialize) {
        let secret = self.records.remove(name).and_then(|record| record.secret);
        let record = Record { name: name.to_owned(), text: json!(value).to_string(), secret };
        self.records.insert(name.to_owned(), record);
    }

    fn get<R: DeserializeOwned>(&self, name: &str) -> Option<R> {
        serde_json::from_str(&self.records.get(name)?.text).ok()
    }

    /// Returns a record as the salvage found it on the disks, even if it may be outdated.
    fn found<R: DeserializeOwned>(&self, name: &str) -> Option<R> {
        serde_json::from_slice(&self.root.identities.get(name)?.value).ok()
    }

    fn all<R: DeserializeOwned>(&self, kind: &str) -> Vec<(String, R)> {
        let of_kind = self.records.keys().filter(|name| name.split('/').next() == Some(kind));
        of_kind.filter_map(|name| Some((name.clone(), self.get(name)?))).collect()
    }

    fn export_records(&mut self) {
        const OUTDATED: &str = "a later change, such as its removal, may be lost";
        let root = self.root;
        for (name, found) in &root.identities {
            if let Some(denied) = name.strip_prefix(DENIAL_PREFIX) {
                let reason = "it was denied, because another site's change of it could not be taken over";
                self.leave_out(Fate::Lost, denied, reason);
                continue;
            }
            if self.was_denied(name) {
                continue;
            }
            match records::export(&|name, sealed| root.decrypt_secret(name, sealed), name, &found.value) {
                Ok(None) => {}
                Ok(Some(record)) if name.starts_with(link::PREFIX) => self.add_link(record),
                Ok(Some(_)) if !found.is_certain && !self.includes_outdated => {
                    self.leave_out(Fate::Outdated, name, OUTDATED);
                }
                Ok(Some(record)) => {
                    self.records.insert(name.clone(), record);
                    if !found.is_certain {
                        self.note(Fate::OutdatedIncluded, name, OUTDATED);
                    }
                }
                Err(UNDECRYPTABLE) => {
                    let reason = "its secret cannot be decrypted; name the master key with --master-keys, or the cluster file with --cluster";
                    self.leave_out(Fate::Lost, name, reason);
                }
                Err(why) => self.leave_out(Fate::NotCopied, name, why),
            }
        }
        let state = root.state_of_identities("");
        let reason = match state {
            State::Whole => return,
            State::MaybeOutdated => {
                "recently added users, keys, groups, policies and settings may be missing"
            }
            State::Lost => {
                "users, keys, groups, policies and settings may be missing, because metadata is damaged or lost"
            }
        };
        let is_outdated = state == State::MaybeOutdated && !self.includes_outdated;
        self.note(if is_outdated { Fate::Outdated } else { Fate::Lost }, "identities", reason);
    }

    /// Adds a link, even if its revocation may be lost, because a restore suspends every link. Leaves out a link
    /// that could not work after the restore, or would lead into a later bucket with the name of its bucket.
    fn add_link(&mut self, record: Record) {
        let Ok(link) = serde_json::from_str::<Link>(&record.text) else {
            return self.leave_out(Fate::NotCopied, &record.name, "this release cannot read it");
        };
        // A link from another site does not have the id that its bucket has here.
        let has_bucket = self.root.buckets.iter().any(|bucket| {
            bucket.info.name == link.bucket
                && (link.bucket_id.is_empty() || link.bucket_id == bucket.info.id.to_string())
        });
        if link.is_of_session {
            return;
        }
        if has_bucket {
            self.records.insert(record.name.clone(), record);
        } else if !self.root.has_all_buckets {
            self.leave_out(Fate::Lost, &record.name, "its bucket is lost or was removed");
        }
    }

    /// Replaces each policy and group that was found but left out, for example as outdated, with one that
    /// denies everything. Dropping such a record is not enough, because a sign-in ignores names that do not
    /// exist, and would thus bypass the record's Deny statements.
    fn replace_outdated_limits(&mut self) {
        for name in self.left_out.clone() {
            if name.starts_with("policy/")
                && let Some(policy) = self.found::<Policy>(&name)
            {
                self.set(
                    &name,
                    &Policy { text: DENY_ALL.to_owned(), other_versions: BTreeSet::new(), ..policy },
                );
            } else if name.starts_with("group/")
                && let Some(group) = self.found::<Group>(&name)
            {
                let permissions = denying(Permissions::default());
                self.set(&name, &Group { is_disabled: false, permissions, ..group });
            } else {
                continue;
            }
            self.note(Fate::Restricted, &name, "it denies everything, because its content may be outdated");
        }
    }

    /// Describes the first attached policy or permissions boundary of a user, group or role that is missing
    /// from the export. `holder` is the record name of that user, group or role.
    fn lost_policy(
        &self,
        holder: &str,
        permissions: &Permissions,
        boundary: Option<&String>,
    ) -> Option<String> {
        let account = account_in(holder);
        let is_lost = |policy: &&String| {
            let record = format!("policy/{account}/{policy}");
            // An account's own policy shadows the built-in policy of the same name, so the built-in policy
            // only counts if no such record can have been lost.
            let is_built_in = policy_text(&Records::default(), account, policy).is_some()
                && !self.left_out.contains(&record)
                && !self.may_be_unfound(&record);
            !self.has(&record) && !is_built_in
        };
        permissions.attached.iter().chain(boundary).find(is_lost).map(|policy| format!("the policy {policy}"))
    }

    fn disable_holders_of_lost_limits(&mut self) {
        let denial = |lost: &str| {
            format!(
                "its inline policy {DENYING_POLICY} denies everything, because {lost} is lost or outdated"
            )
        };
        for (name, group) in self.all::<Group>("group") {
            if let Some(lost) = self.lost_policy(&name, &group.permissions, None) {
                self.set(&name, &Group { permissions: denying(group.permissions), ..group });
                self.note(Fate::Restricted, &name, &denial(&lost));
                self.left_out.insert(name);
            }
        }
        for (name, role) in self.all::<Role>("role") {
            if let Some(lost) = self.lost_policy(&name, &role.permissions, role.boundary.as_ref()) {
                self.set(&name, &Role { permissions: denying(role.permissions), ..role });
                self.note(Fate::Restricted, &name, &denial(&lost));
            }
        }
        for (name, user) in self.all::<User>("user") {
            let account = account_in(&name);
            let lost_group = user.groups.iter().find(|group| !self.has(&format!("group/{account}/{group}")));
            let lost_group = lost_group.map(|group| format!("the group {group} or one of its policies"));
            if let Some(lost) =
                lost_group.or_else(|| self.lost_policy(&name, &user.permissions, user.boundary.as_ref()))
            {
                self.set(&name, &User { is_disabled: true, ..user });
                self.note(
                    Fate::Restricted,
                    &name,
                    &format!("it is disabled, because {lost} is lost or outdated"),
                );
            }
        }
    }

    /// Omits the access keys whose owner's record is lost or outdated. Also disables the keys of identity
    /// provider users if a revocation, group or policy that could restrict these users may be lost.
    fn check_keys(&mut self) {
        let limits_of_people = [
            "person-keys/".to_owned(),
            format!("group/{DEFAULT_ACCOUNT}/"),
            format!("policy/{DEFAULT_ACCOUNT}/"),
        ];
        let may_people_gain_rights = limits_of_people.iter().any(|prefix| self.may_lack(prefix));
        for (name, key) in self.all::<AccessKey>("key") {
            let Some((user, id)) = &key.user else { continue };
            let is_of_person = person::owner_of(&key).is_some();
            let owner =
                if is_of_person { format!("person/{id}") } else { format!("user/{}/{user}", key.account) };
            if !self.has(&owner) {
                let fate = if self.left_out.contains(&owner) { Fate::Outdated } else { Fate::Lost };
                self.leave_out(
                    fate,
                    &name,
                    &format!("the record of its owner, {owner}, is lost or outdated"),
                );
            } else if is_of_person && may_people_gain_rights && !key.is_disabled_by_administrator() {
                self.disable_key(&name, "a revocation, group or policy of its owner may be lost");
            }
        }
        if self.root.level >= person::LEVEL
            && !self.has(KEYS_OF_PEOPLE_FORBIDDEN)
            && self.may_lack(KEYS_OF_PEOPLE_FORBIDDEN)
        {
            self.set(KEYS_OF_PEOPLE_FORBIDDEN, &1);
            let reason =
                "people from an identity provider may not create keys, because this setting may be lost";
            self.note(Fate::Restricted, KEYS_OF_PEOPLE_FORBIDDEN, reason);
        }
    }

    /// Blocks sign-ins through identity providers if a group or policy is missing, because a provider may
    /// assign the missing group or policy to a person.
    fn stop_sign_ins(&mut self) {
        let is_missing = |prefix: String| {
            let has_no_stand_in =
                |name: &String| name.starts_with(&prefix) && !self.records.contains_key(name);
            self.may_be_unfound(&prefix) || self.left_out.iter().any(has_no_stand_in)
        };
        if !is_missing(format!("group/{DEFAULT_ACCOUNT}/"))
            && !is_missing(format!("policy/{DEFAULT_ACCOUNT}/"))
        {
            return;
        }
        let name = format!("policy/{DEFAULT_ACCOUNT}/{NO_SIGN_INS_POLICY}");
        let policy = Policy {
            id: NO_SIGN_INS_POLICY.to_owned(),
            path: "/".to_owned(),
            description: "While this policy exists, people from an identity provider cannot sign in."
                .to_owned(),
            text: DENY_ALL.to_owned(),
            version: 1,
            newest_version: 1,
            ..Policy::default()
        };
        self.set(&name, &policy);
        let reason = format!("people from an identity provider cannot sign in; {}", how_to_allow_sign_ins());
        self.note(Fate::Restricted, &name, &reason);
    }

    /// Disables an access key in the export. It edits the raw JSON, because serializing an `AccessKey` would
    /// add the field for the encrypted secret, which an exported key must not have.
    fn disable_key(&mut self, name: &str, why: &str) {
        let mut fields: serde_json::Value = self.get(name).unwrap_or_default();
        fields["isDisabled"] = true.into();
        if let Some(is_by_owner) = fields.get_mut("isDisabledByOwner") {
            *is_by_owner = false.into();
        }
        self.set(name, &fields);
        self.note(Fate::Restricted, name, &format!("it is disabled, because {why}"));
    }

    /// Disables the keys and roles of each account that this site had blocked because it refused another
    /// site's change to the account.
    fn disable_denied_accounts(&mut self) {
        const WHY: &str = "its account was denied";
        for (name, key) in self.all::<AccessKey>("key") {
            if !key.is_disabled_by_administrator() && self.was_denied(&account_record(&key.account)) {
                self.disable_key(&name, WHY);
            }
        }
        for (name, role) in self.all::<Role>("role") {
            if self.was_denied(&account_record(account_in(&name))) {
                self.set(&name, &Role { permissions: denying(role.permissions), ..role });
                let reason = format!("its inline policy {DENYING_POLICY} denies everything, because {WHY}");
                self.note(Fate::Restricted, &name, &reason);
            }
        }
    }

    /// Recreates each account that is needed but whose record is lost or outdated. The new record blocks
    /// public access, because the account's latest record may have done so.
    fn complete_accounts(&mut self) {
        let mut needed: BTreeSet<String> =
            self.root.buckets.iter().map(|bucket| bucket.info.owner.to_string()).collect();
        needed.extend(self.all::<AccessKey>("key").into_iter().map(|(_, key)| key.account));
        let of_accounts = ["user/", "group/", "role/", "policy/", "account/"];
        let owned = self.records.keys().filter(|name| of_accounts.iter().any(|kind| name.starts_with(kind)));
        needed.extend(owned.map(|name| account_in(name).to_owned()));
        needed.insert(DEFAULT_ACCOUNT.to_owned());
        // The `account-name/` records are derived from the accounts, and are rebuilt below.
        self.records.retain(|name, _| !name.starts_with("account-name/"));
        for id in needed {
            let record = account_record(&id);
            let is_default = id == DEFAULT_ACCOUNT;
            if !self.has(&record) && (!is_default || self.may_lack(&record)) {
                let name = if is_default { String::new() } else { format!("salvaged-{id}") };
                let account = self.found(&record).unwrap_or(Account { name, ..Account::default() });
                self.set(&record, &Account { public_access_block: Some(ALL_BLOCKED), ..account });
                let reason = "it blocks all public access, because its settings are lost or outdated";
                self.note(Fate::Restricted, &record, reason);
            }
            if !is_default && let Some(account) = self.get::<Account>(&record) {
                self.set(&format!("account-name/{}", account.name), &id);
            }
        }
    }
}

/// Returns the account from a record name of the form `KIND/ACCOUNT/NAME`.
fn account_in(record: &str) -> &str {
    record.split('/').nth(1).unwrap_or_default()
}

fn denying(mut permissions: Permissions) -> Permissions {
    permissions.inline.insert(DENYING_POLICY.to_owned(), DENY_ALL.to_owned());
    permissions
}
