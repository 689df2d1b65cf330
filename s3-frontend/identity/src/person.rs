//! People who sign in through an identity provider, as the owners of long-lived access keys.
//!
//! What must hold:
//! - A person is identified by a DN, or by an issuer, a subject and a client, but never by a name. Clients
//!   can have different claims, so a sign-in with one client does not change the keys that were created with
//!   another client.
//! - A person's record stores what the provider has reported, not the permissions derived from that report.
//!   So a key has the permissions that the same sign-in would get with the current configuration: see
//!   [`crate::claim_rules`].
//! - The record of a person's access key refers to a user with an empty name. So no user can be mistaken for
//!   the key's owner, not even by an earlier release.
//! - A person's record is never removed, because another site may add a key at the same time, and a
//!   revocation has to outlast sessions.
//! - A revocation ends everything that was issued before it: keys, sessions, and tokens of the provider.

use crate::claim_rules::TokenFacts;
use crate::directory::{is_dn, normalized_dn};
use crate::names::DEFAULT_ACCOUNT;
use crate::record::{AccessKey, Record, Records, get, list_from, row};
use crate::session::SessionOf;
use crate::sign_in::SignedIn;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The first format level with records of people and their settings. Disks of earlier levels have none.
pub const LEVEL: u16 = 10;
/// The first format level at which the keys of OpenID Connect users lapse although no period is set.
pub const LEVEL_OF_DEFAULT_LAPSE: u16 = 12;
/// How long the keys of an OpenID Connect user remain valid after a sign-in, unless the operator has decided
/// otherwise: 30 days.
const LAPSE_SECONDS_DEFAULT: u64 = 30 * 86_400;
/// The provider name for the users of an LDAP directory.
pub const DIRECTORY: &str = "ldap";

/// The name of the [`Setting`] that exists while people from identity providers may not create keys.
pub(crate) const FORBIDDEN: &str = "forbidden";
pub(crate) const LAPSE_SECONDS: &str = "lapse-seconds";
/// The name of the [`Setting`] that exists while the operator wants keys to work without further sign-ins.
pub(crate) const NEVER_LAPSE: &str = "never-lapse";
/// The name of the [`Setting`] with the time of the upgrade that made keys lapse by default, in Unix
/// milliseconds. Earlier sign-ins count as if they had happened at that time.
pub(crate) const LAPSE_SINCE: &str = "lapse-since";

/// The information that an identity provider has reported about a person.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Profile {
    /// The identity provider. This field and the next five have the same meaning as in [`SignedIn`].
    pub provider: String,
    pub subject: String,
    pub audience: String,
    pub policies: Vec<String>,
    pub groups: Vec<String>,
    pub claims: Vec<(String, String)>,
    /// Further condition keys, in the form that [`crate::Caller::with_claims`] takes. The list need not
    /// include the `groups`. For OpenID Connect, it includes the [`TokenFacts`].
    pub conditions: Vec<(String, String)>,
    /// When the token was issued (`iat`); 0 if that is not known.
    pub issued_unix_seconds: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Person {
    /// The name of the person's record. See [`Profile::id`].
    pub id: String,
    pub profile: Profile,
    /// When the profile was stored.
    pub seen_unix_ms: u64,
    /// When the person's access was last revoked. Keys, sessions and tokens from before this time are invalid.
    pub revoked_unix_ms: u64,
    pub keys: BTreeSet<String>,
}

impl Record for Person {
    const KIND: &'static str = "person";
    const NOUN: &'static str = "Person";
}

/// A setting for the keys of people. Each setting has its own record, so that a site that writes one setting
/// does not overwrite another.
#[derive(Serialize, Deserialize)]
pub(crate) struct Setting(pub(crate) u64);

impl Record for Setting {
    const KIND: &'static str = "person-keys";
    const NOUN: &'static str = "Setting";
}

impl Profile {
    pub fn claim(&self, key: &str) -> Option<&str> {
        self.claims.iter().find(|(name, _)| name == key).map(|(_, value)| value.as_str())
    }

    /// Returns the normalized DN, if the person is a user of the LDAP directory.
    pub fn dn(&self) -> Option<String> {
        self.claim("ldap:user").and_then(normalized_dn)
    }

    /// The name of the person's record.
    pub fn id(&self) -> String {
        match self.dn() {
            Some(dn) => id_of_dn(&dn),
            None => hash(&[&self.provider, &self.subject, &self.audience]),
        }
    }

    /// Returns the name of the [`Setting`] that stores when this person's access was last revoked. The setting
    /// needs no record of the person, and is shared by all OpenID Connect clients.
    pub(crate) fn revocation(&self) -> String {
        match self.dn() {
            Some(dn) => format!("revoked-{}", id_of_dn(&dn)),
            None => format!("revoked-{}", hash(&[&self.provider, &self.subject])),
        }
    }

    /// Returns when the person's access was last revoked for any client, or 0 if it never was.
    pub fn revoked_unix_ms(&self, records: &Records) -> u64 {
        let own = get::<Person>(records, &self.id()).map(|person| person.revoked_unix_ms);
        let of_all = get(records, &self.revocation()).map(|Setting(unix_ms)| unix_ms);
        own.max(of_all).unwrap_or(0)
    }

    /// Whether a revocation covers the OpenID Connect token from which this profile was made. A token that
    /// does not state when it was issued may be older than any revocation.
    pub fn has_revoked_token(&self, records: &Records) -> bool {
        TokenFacts::find(&self.conditions).is_some_and(|facts| {
            facts.issued_unix_seconds.saturating_mul(1000) < self.revoked_unix_ms(records)
        })
    }

    /// Returns the name that listings show as the owner of a key: the DN, or `ISSUER/SUBJECT`.
    pub fn name(&self) -> String {
        self.dn().unwrap_or_else(|| format!("{}/{}", self.provider, self.subject))
    }

    /// Whether `name` matches the [`Profile::name`], or the name with which an LDAP user signs in.
    pub fn is_called(&self, name: &str) -> bool {
        match self.dn() {
            Some(dn) if is_dn(name) => id_of_dn(name) == id_of_dn(&dn),
            Some(_) => {
                self.subject.eq_ignore_ascii_case(name)
                    || self.claim("ldap:username").is_some_and(|typed| typed.eq_ignore_ascii_case(name))
            }
            None => self.name() == name,
        }
    }

    /// Returns the permissions that a session of this person would get, or `None` if the person has none. See
    /// [`SignedIn::permissions`].
    pub(crate) fn permissions(&self, records: &Records) -> Option<SessionOf> {
        let Profile { provider, subject, policies, groups, claims, .. } = self.clone();
        let who = SignedIn { provider, subject, policies, groups, claims, ..SignedIn::default() };
        who.permissions(records, DEFAULT_ACCOUNT)
    }

    /// Whether the person has any policy or group in this deployment, which a sign-in requires.
    pub fn has_permissions(&self, records: &Records) -> bool {
        self.permissions(records).is_some()
    }

    /// Whether this is an OpenID Connect profile that version 0.3.0 stored, and so does not record which
    /// claims its policies came from.
    pub fn lacks_facts(&self) -> bool {
        self.provider != DIRECTORY && !self.is_emptied() && TokenFacts::find(&self.conditions).is_none()
    }

    /// Whether this OpenID Connect profile was produced by [`Profile::without_rights`]. Any other OpenID
    /// Connect profile has at least its audience among the conditions.
    pub(crate) fn is_emptied(&self) -> bool {
        self.conditions.is_empty()
    }

    /// Returns a profile of the same person that grants no rights.
    pub(crate) fn without_rights(self) -> Profile {
        let claims = self.claims.into_iter().filter(|(key, _)| key == "ldap:user").collect();
        Profile { policies: Vec::new(), groups: Vec::new(), conditions: Vec::new(), claims, ..self }
    }
}

impl Person {
    /// Returns when the person's keys stop working unless the person signs in again, in a deployment with the
    /// format level `level`. Returns `None` if keys do not lapse. Also returns `None` for LDAP users, because
    /// the directory is queried instead.
    pub fn lapses_unix_ms(&self, records: &Records, level: u16) -> Option<u64> {
        if self.profile.dn().is_some() {
            return None;
        }
        let seconds = lapse_seconds(records, level)?;
        let since = get(records, LAPSE_SINCE).map_or(0, |Setting(unix_ms)| unix_ms);
        Some(self.seen_unix_ms.max(since).saturating_add(seconds.saturating_mul(1000)))
    }

    pub fn access_keys(&self, records: &Records) -> Vec<(String, AccessKey)> {
        let found = self.keys.iter().filter_map(|name| Some((name.clone(), get(records, name)?)));
        found.filter(|(_, key)| owner_of(key) == Some(&self.id)).collect()
    }
}

/// Returns the person id for the DN of an LDAP user. DNs that differ only in case have the same id.
pub fn id_of_dn(dn: &str) -> String {
    format!("{DIRECTORY}-{}", hash(&[&normalized_dn(dn).unwrap_or_default().to_lowercase()]))
}

/// The users of the directory who have or had keys.
pub fn of_directory(records: &Records) -> impl Iterator<Item = Person> {
    list_from(records, row::<Person>(DIRECTORY), "").map(|(_, person)| person)
}

pub(crate) fn hash(parts: &[&str]) -> String {
    let text = serde_json::Value::from(parts).to_string();
    let digest = ring::digest::digest(&ring::digest::SHA256, text.as_bytes());
    digest.as_ref().iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Returns the id of the person who owns `key`, or `None` if a user or root user owns it.
pub fn owner_of(key: &AccessKey) -> Option<&str> {
    key.user.as_ref().filter(|(name, _)| name.is_empty()).map(|(_, id)| id.as_str())
}

/// The name of the user or person whose key this is; `None` for a root user.
pub fn name_of_owner(records: &Records, key: &AccessKey) -> Option<String> {
    match owner_of(key) {
        Some(id) => Some(get::<Person>(records, id).map_or_else(|| id.to_owned(), |one| one.profile.name())),
        None => key.user.as_ref().map(|(name, _)| name.clone()),
    }
}

pub fn are_keys_allowed(records: &Records) -> bool {
    get::<Setting>(records, FORBIDDEN).is_none()
}

/// Returns how long the keys of an OpenID Connect user remain valid after a sign-in, in a deployment with the
/// format level `level`. Returns `None` if there is no such limit.
pub fn lapse_seconds(records: &Records, level: u16) -> Option<u64> {
    let has_default = || level >= LEVEL_OF_DEFAULT_LAPSE && get::<Setting>(records, NEVER_LAPSE).is_none();
    let chosen = get(records, LAPSE_SECONDS).map(|Setting(seconds)| seconds);
    chosen.or_else(|| has_default().then_some(LAPSE_SECONDS_DEFAULT))
}
