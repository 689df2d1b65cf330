//! Changes to the people from identity providers and to their access keys. [`crate::person`] lists the
//! invariants.

use crate::access_key::{KeyChange, KeyOwner, NewAccessKey};
use crate::edit::Edit;
use crate::error::{IdentityError, Problem};
use crate::names::DEFAULT_ACCOUNT;
use crate::person::{FORBIDDEN, LAPSE_SECONDS, LAPSE_SINCE, NEVER_LAPSE, Person, Profile, Setting};
use crate::record::{AccessKey, encode, list};
use std::collections::BTreeSet;

/// The maximum size of a person's record. It stays below 64 KiB, the largest record that the root group
/// stores.
const RECORD_BYTES_MAX: usize = 60 << 10;

impl Edit<'_> {
    /// Creates an access key for a person, and returns it with its secret key. `profile` is stored only if
    /// the person has no record yet, because a profile from a session or an archive may be older than the
    /// record.
    pub fn create_key_of_person(
        &mut self,
        profile: &Profile,
        new: NewAccessKey,
    ) -> Result<(String, String), IdentityError> {
        if self.find::<Setting>(FORBIDDEN)?.is_some() {
            return Err(Problem::InvalidInput.because(
                "People of an identity provider cannot get lasting access keys here. An administrator can allow it with `bucketsctl key \
                 sso allow`.",
            ));
        }
        // Read the revocation record, so that the edit conflicts with a concurrent revocation and is
        // evaluated again.
        self.find::<Setting>(&profile.revocation())?;
        let id = profile.id();
        if self.find::<Person>(&id)?.is_none() {
            let profile = profile.clone();
            let seen_unix_ms = self.now_unix_ms;
            self.set(&id, &Person { id: id.clone(), profile, seen_unix_ms, ..Person::default() });
        }
        let created = self.create_key_of(DEFAULT_ACCOUNT, KeyOwner::Person(&id), new)?;
        if encode(&self.get::<Person>(&id)?).len() > RECORD_BYTES_MAX {
            let message = format!(
                "The groups, claims and keys of a person can take at most {} KiB.",
                RECORD_BYTES_MAX >> 10
            );
            return Err(Problem::LimitExceeded.because(message));
        }
        Ok(created)
    }

    /// Updates the stored profile of a known person, unless the stored profile is newer. A profile that is
    /// too large is stored without any rights rather than truncated, because dropping a group or claim could
    /// also drop a denial.
    pub fn update_person(&mut self, profile: &Profile) -> Result<(), IdentityError> {
        let id = profile.id();
        let Some(mut person) = self.find::<Person>(&id)? else { return Ok(()) };
        // Cap the issue time at the current time, so that a timestamp in the future cannot block updates from
        // later tokens.
        let now_seconds = self.now_unix_ms / 1000;
        let issued_unix_seconds = profile.issued_unix_seconds.min(now_seconds);
        let known = person.profile.issued_unix_seconds;
        if (1..known).contains(&issued_unix_seconds) && known <= now_seconds {
            return Ok(());
        }
        let former =
            std::mem::replace(&mut person.profile, Profile { issued_unix_seconds, ..profile.clone() });
        if encode(&person).len() > RECORD_BYTES_MAX {
            person.profile = person.profile.without_rights();
        }
        if person.profile != former || former.dn().is_none() {
            self.set(&id, &Person { seen_unix_ms: self.now_unix_ms, ..person });
        }
        Ok(())
    }

    /// Disables the keys of a person who is no longer in the directory. The keys stay disabled even if the DN
    /// is assigned again.
    pub fn stop_person(&mut self, id: &str) -> Result<(), IdentityError> {
        let person: Person = self.get(id)?;
        let keys = person.access_keys(self.records());
        for (access_key, _) in keys.iter().filter(|(_, key)| !key.is_disabled_by_administrator()) {
            self.change_key(access_key, KeyChange { is_disabled: Some(true), ..KeyChange::default() })?;
        }
        self.update_person(&person.profile.without_rights())
    }

    /// Revokes the access of a person who has a record, removes the person's keys, and returns their names.
    pub fn revoke_person(&mut self, id: &str) -> Result<Vec<String>, IdentityError> {
        let person: Person = self.get(id)?;
        let keys: Vec<String> =
            person.access_keys(self.records()).into_iter().map(|(name, _)| name).collect();
        keys.iter().for_each(|access_key| self.remove::<AccessKey>(access_key));
        self.revoke_sign_ins(&person.profile);
        self.set(id, &Person { keys: BTreeSet::new(), revoked_unix_ms: self.now_unix_ms, ..person });
        Ok(keys)
    }

    /// Ends the sessions, tokens and keys that were issued to a person until now. The person needs no record.
    pub fn revoke_sign_ins(&mut self, profile: &Profile) {
        self.change_setting(&profile.revocation(), Some(self.now_unix_ms));
    }

    /// Sets whether people from identity providers may create access keys. Existing keys are not affected.
    pub fn allow_keys_of_people(&mut self, is_allowed: bool) {
        self.change_setting(FORBIDDEN, (!is_allowed).then_some(1));
    }

    /// Sets how long the keys of an OpenID Connect user remain valid after a sign-in. `None` means
    /// indefinitely. See [`crate::person::lapse_seconds`].
    pub fn let_keys_of_people_lapse(&mut self, seconds: Option<u64>) {
        self.change_setting(LAPSE_SECONDS, seconds);
        self.change_setting(NEVER_LAPSE, seconds.is_none().then_some(1));
    }

    /// Gives the existing keys of OpenID Connect users a whole period from now on before they lapse. Does
    /// nothing if the operator has set a period, because keys that have lapsed must not work again.
    pub fn start_lapse_of_existing_keys(&mut self) -> Result<(), IdentityError> {
        if list::<Person>(self.records()).next().is_some() && self.find::<Setting>(LAPSE_SECONDS)?.is_none() {
            self.change_setting(LAPSE_SINCE, Some(self.now_unix_ms));
        }
        Ok(())
    }

    fn change_setting(&mut self, name: &str, value: Option<u64>) {
        match value {
            Some(value) => self.set(name, &Setting(value)),
            None => self.remove::<Setting>(name),
        }
    }
}
