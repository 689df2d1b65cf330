//! Managed policies, both those that an account creates and the built-in ones.

use crate::edit::Edit;
use crate::error::{IdentityError, Problem};
use crate::names::{check_name, check_path, names_in_arn, policy_arn};
use crate::record::{Policy, PolicyVersion, Records, get, in_account, list_of_account};
use crate::tags::check_tags;
use buckets_policy::{BUILTIN_POLICIES, Document, PolicyKind, check_managed_policy_size, minio};
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of versions of one policy, as in AWS.
const VERSIONS_MAX: usize = 5;

pub(crate) fn is_builtin(name: &str) -> bool {
    builtin_text(name).is_some()
}

fn builtin_text(name: &str) -> Option<&'static str> {
    BUILTIN_POLICIES.iter().find(|(known, _)| *known == name).map(|(_, text)| *text)
}

/// Looks up a managed policy. A policy of the account takes precedence over a built-in policy with the same
/// name.
pub fn managed_policy(records: &Records, account: &str, name: &str) -> Option<Policy> {
    let own = get::<Policy>(records, &in_account(account, name));
    own.or_else(|| builtin_text(name).map(builtin))
}

pub fn policy_text(records: &Records, account: &str, name: &str) -> Option<String> {
    managed_policy(records, account, name).map(|policy| policy.text)
}

/// Returns the ARN of a managed policy that an account can use. Built-in policies, which have no id, belong
/// to the account `aws`, like AWS's own managed policies.
pub fn arn_of_policy(account: &str, name: &str, policy: &Policy) -> String {
    policy_arn(if policy.id.is_empty() { "aws" } else { account }, &policy.path, name)
}

/// Returns the name and record of the managed policy with this ARN, if the account can use the policy.
pub fn find_policy<'a>(records: &Records, account: &str, arn: &'a str) -> Option<(&'a str, Policy)> {
    names_in_arn(arn).find_map(|name| {
        let policy = managed_policy(records, account, name)?;
        (arn_of_policy(account, name, &policy) == arn).then_some((name, policy))
    })
}

fn builtin(text: &str) -> Policy {
    Policy { text: text.to_owned(), path: "/".to_owned(), version: 1, ..Policy::default() }
}

/// Returns all versions of a managed policy, keyed by version number.
pub fn policy_versions(
    records: &Records,
    account: &str,
    name: &str,
    policy: &Policy,
) -> BTreeMap<u32, PolicyVersion> {
    let path = in_account(account, name);
    let find = |number| Some((number, get::<PolicyVersion>(records, &version_path(&path, number))?));
    let mut versions: BTreeMap<u32, _> = policy.other_versions.iter().copied().filter_map(find).collect();
    let text = policy.text.clone();
    let created_unix_ms = policy.version_created_unix_ms;
    versions.insert(policy.version, PolicyVersion { text, created_unix_ms });
    versions
}

/// Returns the path of the record of a policy version. `policy` is the path of the policy's record.
fn version_path(policy: &str, number: u32) -> String {
    format!("{policy}/v{number}")
}

/// Returns the managed policies that an account can use, including the built-in ones, sorted by name.
pub fn policies(records: &Records, account: &str) -> Vec<(String, Policy)> {
    let own = list_of_account::<Policy>(records, account).map(|(name, policy)| (name.to_owned(), policy));
    let mut all: Vec<(String, Policy)> = own.collect();
    for (name, text) in BUILTIN_POLICIES {
        if !all.iter().any(|(known, _)| known == name) {
            all.push(((*name).to_owned(), builtin(text)));
        }
    }
    all.sort_by(|(a, _), (b, _)| a.cmp(b));
    all
}

impl Policy {
    /// Returns the number of attachments of the policy, plus its uses as a permissions boundary.
    pub fn uses(&self) -> u32 {
        self.attachments + self.boundaries
    }

    /// Allocates the number of a new version.
    fn next_version(&mut self, now_unix_ms: u64) -> u32 {
        self.newest_version = self.newest_version.saturating_add(1);
        self.updated_unix_ms = now_unix_ms;
        self.newest_version
    }
}

impl Edit<'_> {
    pub fn create_policy(
        &mut self,
        account: &str,
        name: &str,
        path: &str,
        text: &str,
        description: &str,
        tags: BTreeMap<String, String>,
    ) -> Result<Policy, IdentityError> {
        check_name("policy", name)?;
        if is_builtin(name) {
            // Replacing a built-in policy would change the permissions of everybody who has it.
            let message = format!("{name} is built in and cannot be replaced. Choose another name.");
            return Err(Problem::EntityAlreadyExists.because(message));
        }
        check_path(path)?;
        check_tags(&tags)?;
        self.check_managed(account, name, text)?;
        let policy = Policy {
            id: self.random_text("ANPA", 17),
            path: path.to_owned(),
            created_unix_ms: self.now_unix_ms,
            updated_unix_ms: self.now_unix_ms,
            description: description.to_owned(),
            text: text.to_owned(),
            version: 1,
            version_created_unix_ms: self.now_unix_ms,
            newest_version: 1,
            other_versions: BTreeSet::new(),
            tags,
            attachments: 0,
            boundaries: 0,
        };
        self.add(&in_account(account, name), &policy)?;
        Ok(policy)
    }

    /// Adds or replaces a managed policy.
    pub fn put_policy(&mut self, account: &str, name: &str, text: &str) -> Result<(), IdentityError> {
        match self.find::<Policy>(&in_account(account, name))? {
            Some(_) => self.replace_policy(account, name, text),
            None => self.create_policy(account, name, "/", text, "", BTreeMap::new()).map(drop),
        }
    }

    /// Replaces the default version of a policy with a new version, and discards the old default. The
    /// policy's other versions are kept.
    pub fn replace_policy(&mut self, account: &str, name: &str, text: &str) -> Result<(), IdentityError> {
        let text = &*self.managed_to_store(account, name, text)?;
        let now_unix_ms = self.now_unix_ms;
        self.update(account, name, |policy: &mut Policy| {
            policy.version = policy.next_version(now_unix_ms);
            policy.version_created_unix_ms = now_unix_ms;
            text.clone_into(&mut policy.text);
            Ok(())
        })
    }

    /// Adds a version to a managed policy, and returns its number. All existing versions are kept.
    pub fn create_policy_version(
        &mut self,
        account: &str,
        name: &str,
        text: &str,
        is_default: bool,
    ) -> Result<u32, IdentityError> {
        let text = &*self.managed_to_store(account, name, text)?;
        let created_unix_ms = self.now_unix_ms;
        let number = self.update(account, name, |policy: &mut Policy| {
            if policy.other_versions.len() + 1 >= VERSIONS_MAX {
                let message =
                    format!("A policy can have at most {VERSIONS_MAX} versions. Delete one of them first.");
                return Err(Problem::LimitExceeded.because(message));
            }
            let number = policy.next_version(created_unix_ms);
            policy.other_versions.insert(number);
            Ok(number)
        })?;
        let version = PolicyVersion { text: text.to_owned(), created_unix_ms };
        self.set(&version_path(&in_account(account, name), number), &version);
        if is_default {
            self.set_default_policy_version(account, name, number)?;
        }
        Ok(number)
    }

    /// Selects the default version of a managed policy, which is the version in effect.
    pub fn set_default_policy_version(
        &mut self,
        account: &str,
        name: &str,
        number: u32,
    ) -> Result<(), IdentityError> {
        let path = in_account(account, name);
        let mut policy: Policy = self.get(&path)?;
        if policy.version == number {
            return Ok(());
        }
        let chosen_path = version_path(&path, number);
        let chosen: PolicyVersion = self.get(&chosen_path)?;
        let former = PolicyVersion { text: policy.text, created_unix_ms: policy.version_created_unix_ms };
        self.set(&version_path(&path, policy.version), &former);
        self.remove::<PolicyVersion>(&chosen_path);
        policy.other_versions.insert(policy.version);
        policy.other_versions.remove(&number);
        policy.version = number;
        (policy.text, policy.version_created_unix_ms) = (chosen.text, chosen.created_unix_ms);
        self.set(&path, &policy);
        Ok(())
    }

    /// Removes a version of a managed policy, but not the default one.
    pub fn delete_policy_version(
        &mut self,
        account: &str,
        name: &str,
        number: u32,
    ) -> Result<(), IdentityError> {
        self.update(account, name, |policy: &mut Policy| {
            if policy.version == number {
                let message = "Cannot delete the default version of a policy.";
                return Err(Problem::DeleteConflict.because(message));
            }
            policy.other_versions.remove(&number);
            Ok(())
        })?;
        let path = version_path(&in_account(account, name), number);
        self.get::<PolicyVersion>(&path)?;
        self.remove::<PolicyVersion>(&path);
        Ok(())
    }

    /// Removes a managed policy with all its versions. Fails if the policy is built in, attached, or used as
    /// a permissions boundary.
    pub fn delete_policy(&mut self, account: &str, name: &str) -> Result<(), IdentityError> {
        let path = in_account(account, name);
        let policy = match self.find::<Policy>(&path)? {
            None if is_builtin(name) => {
                return Err(
                    Problem::InvalidInput.because(format!("{name} is built in and cannot be removed."))
                );
            }
            _ => self.get::<Policy>(&path)?,
        };
        if policy.uses() > 0 {
            let message = format!("Cannot delete a policy attached to entities ({}).", policy.uses());
            return Err(Problem::DeleteConflict.because(message));
        }
        for number in policy.other_versions {
            self.remove::<PolicyVersion>(&version_path(&path, number));
        }
        self.remove::<Policy>(&path);
        Ok(())
    }

    /// Makes this edit accept policies with restrictions that cannot take effect. Used for policies imported
    /// from a file or another store, which must be kept intact.
    pub fn keep_ineffective(&mut self) {
        self.ineffective.get_or_insert_default();
    }

    /// Returns descriptions of the statements that were accepted only because of [`Edit::keep_ineffective`].
    pub fn take_ineffective(&mut self) -> Vec<String> {
        self.ineffective.take().unwrap_or_default()
    }

    /// Validates the new text of an existing managed policy, and returns the text to store.
    fn managed_to_store(&mut self, account: &str, name: &str, text: &str) -> Result<String, IdentityError> {
        let stored = policy_text(self.records(), account, name);
        let text = minio::keep_restrictions(text, stored.as_deref(), PolicyKind::Identity);
        self.check_managed(account, name, &text)?;
        Ok(text.into_owned())
    }

    fn check_managed(&mut self, account: &str, name: &str, text: &str) -> Result<(), IdentityError> {
        check_managed_policy_size(text)?;
        let stored = policy_text(self.records(), account, name);
        self.check_policy(name, text, PolicyKind::Identity, stored.as_deref()).map(drop)
    }

    /// Validates a policy that is to replace the `stored` one. `name` is used in reports, and is the name of
    /// the policy or of its access key or role.
    pub(crate) fn check_policy(
        &mut self,
        name: &str,
        text: &str,
        kind: PolicyKind<'_>,
        stored: Option<&str>,
    ) -> Result<Document, IdentityError> {
        let document = Document::parse(text, kind)?;
        document.check_level(kind, self.level)?;
        if kind != PolicyKind::Trust {
            document.check_provider_keys()?;
        }
        match &mut self.ineffective {
            Some(kept) => {
                kept.extend(document.ineffective_statements().iter().map(|fault| format!("{name}: {fault}")));
            }
            None => document.check_new(stored.and_then(|text| Document::parse(text, kind).ok()).as_ref())?,
        }
        Ok(document)
    }
}

/// Checks that a new policy of the given `kind` can be parsed, and that its conditions test no provider
/// claims that sessions never have.
pub fn check_new_policy(text: &str, kind: PolicyKind<'_>) -> Result<(), IdentityError> {
    Document::parse(text, kind)?.check_provider_keys()?;
    Ok(())
}
