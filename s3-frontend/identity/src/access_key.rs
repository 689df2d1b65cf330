//! Access keys. A user can have several, so that a new key can be put into use before the old key is removed.
//!
//! What must hold:
//! - Expired keys are removed automatically only to make room for a new key of the same owner, and only as many
//!   as necessary. Expired keys are otherwise kept because they can still be renewed, and because a wrong clock
//!   can make a valid key seem expired.
//! - A key that an administrator has disabled is enabled only by an administrator.

use crate::edit::Edit;
use crate::error::{IdentityError, Problem};
use crate::names::{DEFAULT_ACCOUNT, check_access_key, check_secret_key};
use crate::person::{self, Person};
use crate::record::{AccessKey, Account, AccountLimit, Records, User, get, get_of_account};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use buckets_policy::{PolicyKind, check_managed_policy_size, minio};
use std::collections::BTreeSet;

/// The maximum number of access keys of one user. A limit is needed because users need no permission to
/// create their own keys, and every node keeps all keys in memory.
pub const KEYS_MAX: usize = 100;
/// The maximum number of access keys of the default account's root user. The limit is higher than `KEYS_MAX`
/// because in many deployments migrated from MinIO, every application has a key of that user.
const OPERATOR_KEYS_MAX: usize = 1000;

const DESCRIPTION_BYTES_MAX: usize = 256;

#[derive(Clone, Debug, Default)]
pub struct NewAccessKey {
    /// The access key. Generated if `None`.
    pub access_key: Option<String>,
    /// The secret key. Generated if `None`.
    pub secret_key: Option<String>,
    pub policy: Option<String>,
    pub expires_unix_ms: Option<u64>,
    pub name: String,
    pub description: String,
}

/// The changes to make to an access key. A field that is `None` keeps its value.
#[derive(Clone, Debug, Default)]
pub struct KeyChange {
    pub is_disabled: Option<bool>,
    /// Whether the key's owner asks for `is_disabled`, without being an administrator.
    pub is_by_owner: bool,
    /// The new [`AccessKey::policy`]. An empty string removes the policy.
    pub policy: Option<String>,
    /// The new [`AccessKey::expires_unix_ms`]. 0 means that the key never expires.
    pub expires_unix_ms: Option<u64>,
    pub secret_key: Option<String>,
    pub name: Option<String>,
    pub description: Option<String>,
}

/// The owner of an access key. The owner's record lists the key.
#[derive(Clone, Copy)]
pub(crate) enum KeyOwner<'a> {
    Root,
    /// A user, identified by name.
    User(&'a str),
    /// A person from an identity provider, identified by id.
    Person(&'a str),
}

impl KeyOwner<'_> {
    fn from_key(key: &AccessKey) -> KeyOwner<'_> {
        match (person::owner_of(key), &key.user) {
            (Some(id), _) => KeyOwner::Person(id),
            (None, Some((name, _))) => KeyOwner::User(name),
            (None, None) => KeyOwner::Root,
        }
    }
}

/// Returns the access keys of a user, or of the account's root user if `user` is `None`.
pub fn keys_of(records: &Records, account: &str, user: Option<&str>) -> Vec<(String, AccessKey)> {
    let names = match user {
        Some(name) => get_of_account::<User>(records, account, name).map(|user| user.keys),
        None => get::<Account>(records, account).map(|account| account.keys),
    };
    let found = names.unwrap_or_default().into_iter();
    found.filter_map(|name| get(records, &name).map(|key| (name, key))).collect()
}

impl Edit<'_> {
    /// Creates an access key for a user, or for the account's root user if `user` is `None`. Returns the
    /// access key and its secret key. If a limit would be exceeded, the owner's expired keys are removed to
    /// make room, in order of expiry.
    pub fn create_key(
        &mut self,
        account: &str,
        user: Option<&str>,
        new: NewAccessKey,
    ) -> Result<(String, String), IdentityError> {
        self.create_key_of(account, user.map_or(KeyOwner::Root, KeyOwner::User), new)
    }

    pub(crate) fn create_key_of(
        &mut self,
        account: &str,
        owner: KeyOwner<'_>,
        new: NewAccessKey,
    ) -> Result<(String, String), IdentityError> {
        let access_key = new.access_key.unwrap_or_else(|| self.random_text("AKIA", 16));
        let secret_key = new.secret_key.unwrap_or_else(|| self.random_text("", 40));
        check_access_key(&access_key)?;
        check_secret_key(&secret_key)?;
        if access_key == self.root {
            let message = format!("Access key with name {access_key} already exists.");
            return Err(Problem::EntityAlreadyExists.because(message));
        }
        self.check_key_policy(&access_key, new.policy.as_deref(), None)?;
        check_description(&[&new.name, &new.description])?;
        let mut names = BTreeSet::new();
        let user = self.change_keys(account, owner, |keys| {
            names.clone_from(keys);
            keys.insert(access_key.clone());
        })?;
        let key = AccessKey {
            account: account.to_owned(),
            user,
            sealed_secret: STANDARD.encode((self.seal)(&access_key, &secret_key)),
            secret_version: (self.random)(),
            created_unix_ms: self.now_unix_ms,
            expires_unix_ms: new.expires_unix_ms,
            is_disabled: false,
            is_disabled_by_owner: false,
            is_disabled_everywhere: false,
            policy: new.policy,
            name: new.name,
            description: new.description,
        };
        self.add(&access_key, &key)?;
        names.remove(&access_key);
        self.make_room(&key, &names)?;
        Ok((access_key, secret_key))
    }

    /// Removes expired keys until the newly `added` key exceeds no limit. `others` are the other keys of the
    /// same owner.
    fn make_room(&mut self, added: &AccessKey, others: &BTreeSet<String>) -> Result<(), IdentityError> {
        let account = added.account.as_str();
        let is_operator = added.user.is_none() && account == DEFAULT_ACCOUNT;
        let keys_max = if is_operator { OPERATOR_KEYS_MAX } else { KEYS_MAX };
        // The count can already exceed the limit if several sites have added keys at the same time.
        let mut count = others.len() + 1;
        if count <= keys_max && AccountLimit::AccessKeys.of(account).is_none() {
            return Ok(());
        }
        let now_unix_ms = self.now_unix_ms;
        let expiry = |key: AccessKey| {
            let is_own = key.account == added.account && key.user == added.user;
            key.expires_unix_ms.filter(|expires| is_own && *expires <= now_unix_ms)
        };
        // Read the keys directly from the records instead of through the edit. Otherwise a concurrent change
        // to a key that is kept would make this edit conflict.
        let records = self.records();
        let expired: BTreeSet<(u64, &String)> =
            others.iter().filter_map(|name| Some((expiry(get(records, name)?)?, name))).collect();
        for (_, name) in expired {
            if count <= keys_max && !self.exceeds_limit_of(account)? {
                break;
            }
            // Check the expiry again, because this edit may have renewed the key.
            if self.find(name)?.and_then(expiry).is_none() {
                continue;
            }
            self.remove_key(added, name)?;
            self.replaced_keys.push(name.clone());
            count -= 1;
        }
        if count > keys_max {
            let message = format!("A user can have at most {keys_max} access keys.");
            return Err(Problem::LimitExceeded.because(message));
        }
        Ok(())
    }

    /// Returns and clears the names of the expired access keys that were removed to make room for new keys.
    pub fn take_replaced_keys(&mut self) -> Vec<String> {
        std::mem::take(&mut self.replaced_keys)
    }

    fn check_key_policy(
        &mut self,
        access_key: &str,
        policy: Option<&str>,
        stored: Option<&str>,
    ) -> Result<(), IdentityError> {
        let Some(policy) = policy else { return Ok(()) };
        check_managed_policy_size(policy)?;
        self.check_policy(access_key, policy, PolicyKind::Session, stored).map(drop)
    }

    /// Returns the record of an access key, with the changes that this edit has made.
    pub fn access_key(&mut self, access_key: &str) -> Result<AccessKey, IdentityError> {
        self.get(access_key)
    }

    /// Fails unless `access_key` still has the same owner as in `authorized`, the key record against which
    /// the request was authorized. The key may have been removed since then, and another owner may have
    /// created a key with the same name.
    pub fn check_key_owner(&mut self, access_key: &str, authorized: &AccessKey) -> Result<(), IdentityError> {
        let key: AccessKey = self.get(access_key)?;
        if key.account != authorized.account || key.user != authorized.user {
            return Err(Problem::NoSuchEntity.because(format!("The access key {access_key} was removed.")));
        }
        Ok(())
    }

    pub fn change_key(&mut self, access_key: &str, change: KeyChange) -> Result<(), IdentityError> {
        let key: AccessKey = self.get(access_key)?;
        let is_disabled_by_owner = match change.is_disabled {
            Some(false) if change.is_by_owner && key.is_disabled_by_administrator() => {
                return Err(Problem::AccessDenied.because(format!(
                    "An administrator has disabled the access key {access_key}, so only an administrator can enable it."
                )));
            }
            Some(is_disabled) => is_disabled && change.is_by_owner && !key.is_disabled_by_administrator(),
            None => key.is_disabled_by_owner,
        };
        let is_disabled_everywhere = match change.is_disabled {
            Some(is_disabled) if !change.is_by_owner => is_disabled,
            _ => key.is_disabled_everywhere,
        };
        let stored = key.policy.as_deref();
        let new_policy = change
            .policy
            .map(|text| minio::keep_restrictions(&text, stored, PolicyKind::Session).into_owned());
        self.check_key_policy(access_key, new_policy.as_deref().filter(|policy| !policy.is_empty()), stored)?;
        let policy = new_policy.or(key.policy).filter(|policy| !policy.is_empty());
        check_description(&[
            change.name.as_deref().unwrap_or_default(),
            change.description.as_deref().unwrap_or_default(),
        ])?;
        let (sealed_secret, secret_version) = match &change.secret_key {
            Some(secret_key) => {
                check_secret_key(secret_key)?;
                (STANDARD.encode((self.seal)(access_key, secret_key)), (self.random)())
            }
            None => (key.sealed_secret, key.secret_version),
        };
        let changed = AccessKey {
            sealed_secret,
            secret_version,
            policy,
            is_disabled: change.is_disabled.unwrap_or(key.is_disabled),
            is_disabled_by_owner,
            is_disabled_everywhere,
            expires_unix_ms: change.expires_unix_ms.or(key.expires_unix_ms).filter(|expires| *expires > 0),
            name: change.name.unwrap_or(key.name),
            description: change.description.unwrap_or(key.description),
            ..key
        };
        self.set(access_key, &changed);
        self.check_root_keys(&changed)
    }

    /// Sets the secret key of an access key to `secret_key`, or to a generated value, and returns it. This
    /// ends the sessions that were started with the access key.
    pub fn replace_secret_key(
        &mut self,
        access_key: &str,
        secret_key: Option<String>,
    ) -> Result<String, IdentityError> {
        let secret_key = secret_key.unwrap_or_else(|| self.random_text("", 40));
        self.change_key(
            access_key,
            KeyChange { secret_key: Some(secret_key.clone()), ..KeyChange::default() },
        )?;
        Ok(secret_key)
    }

    /// Removes an access key. Outside the default account, refuses to leave the account's root user without a
    /// usable key, because nobody in the account could create another key.
    pub fn delete_key(&mut self, access_key: &str) -> Result<(), IdentityError> {
        let key: AccessKey = self.get(access_key)?;
        self.remove_key(&key, access_key)?;
        self.check_root_keys(&key)
    }

    /// Removes `access_key` and its entry in its owner's list. `of_owner` identifies the owner, and may be
    /// any key of that owner.
    fn remove_key(&mut self, of_owner: &AccessKey, access_key: &str) -> Result<(), IdentityError> {
        self.change_keys(&of_owner.account, KeyOwner::from_key(of_owner), |keys| {
            keys.remove(access_key);
        })?;
        self.remove::<AccessKey>(access_key);
        Ok(())
    }

    /// Fails if `changed`, an access key that was just changed or removed, belongs to a root user who has no
    /// usable key left. Nobody in that account could create another key. The default account is exempt.
    fn check_root_keys(&mut self, changed: &AccessKey) -> Result<(), IdentityError> {
        // The default account is exempt, because its root user also has the key from the configuration.
        if changed.user.is_some() || changed.account == DEFAULT_ACCOUNT {
            return Ok(());
        }
        for name in self.account(&changed.account)?.keys {
            let key: AccessKey = self.get(&name)?;
            if !key.is_disabled && key.expires_unix_ms.is_none_or(|expires| expires > self.now_unix_ms) {
                return Ok(());
            }
        }
        let message = "This is the last access key of the account's root user. Create another one first.";
        Err(Problem::DeleteConflict.because(message))
    }

    /// Applies `change` to the list of an owner's keys. Returns the [`AccessKey::user`] value that identifies
    /// the owner.
    fn change_keys(
        &mut self,
        account: &str,
        owner: KeyOwner<'_>,
        change: impl FnOnce(&mut BTreeSet<String>),
    ) -> Result<Option<(String, String)>, IdentityError> {
        match owner {
            KeyOwner::Root => {
                let mut record = self.account(account)?;
                change(&mut record.keys);
                self.set(account, &record);
                Ok(None)
            }
            KeyOwner::User(name) => self.update(account, name, |user: &mut User| {
                change(&mut user.keys);
                Ok(Some((name.to_owned(), user.id.clone())))
            }),
            KeyOwner::Person(id) => {
                // The person's record may be missing, because a key can arrive from another site before it.
                if let Some(mut person) = self.find::<Person>(id)? {
                    change(&mut person.keys);
                    self.set(id, &person);
                }
                Ok(Some((String::new(), id.to_owned())))
            }
        }
    }
}

fn check_description(texts: &[&str]) -> Result<(), IdentityError> {
    if texts.iter().any(|text| text.len() > DESCRIPTION_BYTES_MAX) {
        Err(Problem::InvalidInput.because(format!(
            "The name and description of a key can have at most {DESCRIPTION_BYTES_MAX} bytes."
        )))
    } else {
        Ok(())
    }
}
