//! Lasting links: stored secrets with which anybody can read one object or one folder.
//!
//! What must hold:
//! - A link stores no rights. It names the credentials that created it, and is served with the rights that
//!   these credentials have at each use.
//! - A link's name is derived from its secret, and does not reveal the secret. Logs may show the name.
//! - The names of one owner's links begin with the same digits, so these links are found without a scan of
//!   all links.
//! - A link never changes what it leads to, or when it expires.
//! - Version 0.5.0 serves no link that is suspended or shares one content, even if it gets the record from
//!   another site.

use crate::edit::Edit;
use crate::error::{IdentityError, Problem};
use crate::names::DEFAULT_ACCOUNT;
use crate::record::{AccessKey, AccountLimit, AccountUsage, Record, Records, decode, list_from, row};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ring::digest::{SHA256, digest};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::collections::{BTreeMap, BTreeSet};

/// The first format level with records of links.
pub const LEVEL: u16 = 12;
/// The first format level at which a new link to a file shares one content.
pub const LEVEL_OF_CONTENT: u16 = 13;
/// The prefix of the names of the records of links.
pub const PREFIX: &str = "link/";
/// The longest lifetime of a link that needs no `Allow` of `buckets:CreateLink`: seven days, as for a presigned
/// URL.
pub const UNGRANTED_MS_MAX: u64 = 7 * 86_400_000;

/// The maximum number of unexpired links of one user, role or person.
pub const LINKS_MAX: usize = 1000;
/// The maximum number of unexpired links of the default account's root user.
const OPERATOR_LINKS_MAX: usize = 10_000;
/// A link counts once more for each of these sizes in its sealed secret, which can hold the token of a session.
const COUNTED_BYTES: usize = 2 << 10;
/// The maximum number of expired links that the creation of a link removes.
const REMOVED_MAX: usize = 100;
/// The maximum total size of the links that are removed together with their access keys. The limit keeps links
/// from making the removal of a key too large. The links that remain do not work either.
const REMOVED_BYTES_MAX: usize = 1 << 20;

/// A link's secret and its name both begin with this many hexadecimal digits, which are a hash of the owner.
const OWNER_DIGITS: usize = 4;
/// The number of hexadecimal digits of a secret: the owner's digits, followed by 128 random bits.
const SECRET_DIGITS: usize = OWNER_DIGITS + 32;

/// The stored bucket name of a suspended link begins with this mark. Version 0.5.0 ignores unknown fields, but
/// finds no bucket with such a name.
const SUSPENDED_MARK: &str = "suspended:";
/// The stored bucket name of a link with a [`Link::content`] begins with this mark, after any [`SUSPENDED_MARK`].
const CONTENT_MARK: &str = "content:";

/// The stored record of a link.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(remote = "Self", rename_all = "camelCase", default)]
pub struct Link {
    /// The account of the creator.
    pub account: String,
    /// The [`Caller::link_owner`](crate::Caller::link_owner) of the creator.
    pub owner: String,
    /// The ARN of the creator, for listings.
    pub creator: String,
    /// The access key with whose rights the link is served.
    pub access_key: String,
    /// The `secret_version` of that access key, or 0 if the key has no record.
    pub key_version: u64,
    /// Whether `access_key` belongs to a session, whose token is part of the sealed secret.
    pub is_of_session: bool,
    /// When the session that created the link began. Policies see this time as `aws:TokenIssueTime`.
    pub issued_unix_ms: Option<u64>,
    pub bucket: String,
    /// The id of the bucket. Each site has its own ids, so this field is not copied to other sites.
    pub bucket_id: String,
    /// The creation stamp by which all sites know the bucket, or an empty string if the bucket has none.
    pub bucket_birth: String,
    /// The key of an object, or the prefix of a folder. See [`is_folder`].
    pub key: String,
    pub created_unix_ms: u64,
    pub expires_unix_ms: Option<u64>,
    /// The encrypted [`LinkSecrets`], in Base64. The encryption is bound to the name of the record.
    pub sealed_secret: String,
    /// Always 1. Sites exchange a secret together with this field.
    pub secret_version: u64,
    /// The only content that a file's link serves. Without it, the link serves whatever is stored under `key`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub content: Option<LinkContent>,
    /// Whether a restore has brought the link back, and no administrator has resumed the link since.
    #[serde(skip)]
    pub is_suspended: bool,
}

impl Serialize for Link {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let suspended = if self.is_suspended { SUSPENDED_MARK } else { "" };
        let content = if self.content.is_some() { CONTENT_MARK } else { "" };
        let marked = Link { bucket: format!("{suspended}{content}{}", self.bucket), ..self.clone() };
        Link::serialize(&marked, serializer)
    }
}

impl<'de> Deserialize<'de> for Link {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Link, D::Error> {
        let mut link = Link::deserialize(deserializer)?;
        if let Some(rest) = link.bucket.strip_prefix(SUSPENDED_MARK) {
            (link.bucket, link.is_suspended) = (rest.to_owned(), true);
        }
        // If version 0.5.0 has rewritten the record without `content`, the mark stays, and the link has no bucket.
        if link.content.is_some()
            && let Some(rest) = link.bucket.strip_prefix(CONTENT_MARK)
        {
            link.bucket = rest.to_owned();
        }
        Ok(link)
    }
}

/// Identifies the content that a file had when its link was created.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct LinkContent {
    pub etag: String,
    /// The object's modification time, if the ETag may come from a CRC, which other content can be made to match.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub modified_unix_ms: Option<u64>,
}

impl LinkContent {
    /// Whether an object with this ETag and modification time has the content.
    pub fn matches(&self, etag: &str, modified_unix_ms: u64) -> bool {
        self.etag == etag && self.modified_unix_ms.is_none_or(|expected| expected == modified_unix_ms)
    }
}

impl Record for Link {
    const KIND: &'static str = "link";
    const NOUN: &'static str = "Link";
}

impl Link {
    pub fn is_expired(&self, unix_ms: u64) -> bool {
        self.expires_unix_ms.is_some_and(|expires| expires <= unix_ms)
    }

    /// Whether the link works only while a policy allows `buckets:CreateLink` to its creator.
    pub fn needs_grant(&self) -> bool {
        let is_long = |expires: u64| expires.saturating_sub(self.created_unix_ms) > UNGRANTED_MS_MAX;
        is_folder(&self.key) || self.expires_unix_ms.is_none_or(is_long)
    }

    /// Decrypts the secrets of the link `name`. `decrypt` takes the name to which the encryption is bound,
    /// and the ciphertext.
    pub fn secrets(
        &self,
        name: &str,
        decrypt: impl FnOnce(&str, &[u8]) -> Option<String>,
    ) -> Option<LinkSecrets> {
        let text = decrypt(&record_name(name), &STANDARD.decode(&self.sealed_secret).ok()?)?;
        let (secret, proof) = text.split_once(' ')?;
        Some(LinkSecrets { secret: secret.to_owned(), proof: proof.to_owned() })
    }
}

/// The encrypted part of a link.
pub struct LinkSecrets {
    /// The secret in the link's URL.
    pub secret: String,
    /// The token of the creator's session, or else the [`Caller::root_proof`](crate::Caller::root_proof) of the
    /// creator's access key, or a slow hash of that proof.
    pub proof: String,
}

/// Whether the `key` of a link means a folder. An empty key means the whole bucket.
pub fn is_folder(key: &str) -> bool {
    key.is_empty() || key.ends_with('/')
}

/// Whether `path` has a segment `.` or `..`. Browsers and the remote stores of gateway buckets resolve such
/// segments, and some of them also treat a backslash as a separator.
pub fn has_dot_segment(path: &str) -> bool {
    path.split(['/', '\\']).any(|segment| matches!(segment, "." | ".."))
}

pub fn record_name(name: &str) -> String {
    row::<Link>(name)
}

/// Returns the SHA-256 of a secret.
pub fn hash_of(secret: &str) -> [u8; 32] {
    let hash = digest(&SHA256, secret.as_bytes());
    std::array::from_fn(|at| hash.as_ref()[at])
}

/// Returns the name of the link with this secret, whose [`hash_of`] is `hash`. Returns `None` if the text does
/// not have the form of a secret.
pub fn name_of(secret: &str, hash: &[u8; 32]) -> Option<String> {
    if secret.len() != SECRET_DIGITS || !secret.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return None;
    }
    let bits = hash[..6].iter().fold(0_u64, |bits, byte| (bits << 8) | u64::from(*byte));
    Some(format!("{}{bits:012x}", &secret[..OWNER_DIGITS]))
}

/// Returns the digits with which the names of all links of `owner` begin. Other owners can have the same digits.
pub fn digits_of(owner: &str) -> String {
    format!("{:04x}", xxhash_rust::xxh3::xxh3_64(owner.as_bytes()) & 0xffff)
}

/// Returns the maximum number of unexpired links of `owner`.
pub fn links_max_of(owner: &str) -> usize {
    if owner.strip_suffix("/root") == Some(DEFAULT_ACCOUNT) { OPERATOR_LINKS_MAX } else { LINKS_MAX }
}

/// Lists the links whose names begin with `digits` and are greater than `after`, in name order.
pub fn list_after<'a>(
    records: &'a Records,
    digits: &'a str,
    after: &'a str,
) -> impl Iterator<Item = (&'a str, Link)> {
    let from = list_from::<Link>(records, PREFIX.to_owned(), after.max(digits));
    from.take_while(move |(name, _)| name.starts_with(digits)).filter(move |(name, _)| *name != after)
}

impl Edit<'_> {
    /// Stores `link` with a new secret, and returns the link's name and secret. `proof` is the
    /// [`LinkSecrets::proof`].
    pub fn create_link(&mut self, link: Link, proof: &str) -> Result<(String, String), IdentityError> {
        let digits = digits_of(&link.owner);
        self.check_room_in_account(&link.account)?;
        self.make_room_for_link(&link.owner, &digits)?;
        let secret = format!("{digits}{:016x}{:016x}", (self.random)(), (self.random)());
        let Some(name) = name_of(&secret, &hash_of(&secret)) else { unreachable!("a new secret has a name") };
        let sealed = (self.seal)(&record_name(&name), &format!("{secret} {proof}"));
        self.add(&name, &Link { sealed_secret: STANDARD.encode(sealed), secret_version: 1, ..link })?;
        Ok((name, secret))
    }

    /// Fails if `account` has used half of its space for records. Users need no permission for links, so the
    /// other half is kept for the account's administrators.
    fn check_room_in_account(&mut self, account: &str) -> Result<(), IdentityError> {
        let Some(max) = AccountLimit::Bytes.of(account) else { return Ok(()) };
        let AccountUsage(usage) = self.find::<AccountUsage>(account)?.unwrap_or_default();
        if usage.get(&AccountLimit::Bytes).is_some_and(|used| *used >= max / 2) {
            return Err(Problem::LimitExceeded.because(format!(
                "This account gets no new links while its links, users, groups, roles, policies and access keys take {} MiB \
                 or more. Revoke the links that are not needed.",
                max >> 21
            )));
        }
        Ok(())
    }

    /// Fails if `owner` has the maximum number of unexpired links. If expired links fill the limit, removes
    /// some of them.
    ///
    /// The links are read directly from the records, so that concurrent creations do not conflict. Such
    /// creations can exceed the limit by their number.
    fn make_room_for_link(&mut self, owner: &str, digits: &str) -> Result<(), IdentityError> {
        let links_max = links_max_of(owner);
        let records = self.records();
        let start = record_name(digits);
        let count_of = |bytes: usize| 1 + bytes / COUNTED_BYTES;
        // This upper bound is much cheaper than decoding records, and most owners are far below the limit.
        let near = records.range(start.clone()..).take_while(|(name, _)| name.starts_with(&start));
        if near.map(|(_, record)| count_of(record.len())).sum::<usize>() < links_max {
            return Ok(());
        }
        let now_unix_ms = self.now_unix_ms;
        let own = list_after(records, digits, "").filter(|(_, link)| link.owner == owner);
        let (expired, valid): (Vec<_>, Vec<_>) = own.partition(|(_, link)| link.is_expired(now_unix_ms));
        if valid.iter().map(|(_, link)| count_of(link.sealed_secret.len())).sum::<usize>() >= links_max {
            let message = format!(
                "A user can have at most {links_max} links, or fewer that belong to sessions with long tokens. Revoke those \
                 that are not needed."
            );
            return Err(Problem::LimitExceeded.because(message));
        }
        for (name, _) in expired.into_iter().take(REMOVED_MAX) {
            self.remove::<Link>(name);
        }
        Ok(())
    }

    /// Removes the links of the access keys that this edit removes or gives a new secret key. Such links never
    /// work again, and would count for the limits of their owner and account.
    pub(crate) fn remove_links_of_ended_keys(&mut self) {
        let records = self.records();
        if list_after(records, "", "").next().is_none() {
            return;
        }
        // The ended keys with their former versions, by the digits of their owners.
        let mut ended = BTreeMap::<String, BTreeSet<(String, u64)>>::new();
        for (name, (present, next)) in &self.touched {
            let Some((AccessKey::KIND, access_key)) = name.split_once('/') else { continue };
            let Some(key) = present.as_deref().and_then(decode::<AccessKey>) else { continue };
            let is_replaced = |next: &[u8]| {
                decode::<AccessKey>(next).is_some_and(|next| next.secret_version != key.secret_version)
            };
            if next.as_deref().is_none_or(is_replaced) {
                let digits = digits_of(&key.owner());
                ended.entry(digits).or_default().insert((access_key.to_owned(), key.secret_version));
            }
        }
        let mut removed_bytes = 0_usize;
        for (digits, keys) in &ended {
            for (name, link) in list_after(records, digits, "") {
                if keys.contains(&(link.access_key, link.key_version)) {
                    removed_bytes += records.get(&record_name(name)).map_or(0, bytes::Bytes::len);
                    if removed_bytes > REMOVED_BYTES_MAX {
                        return;
                    }
                    self.remove_link(name);
                }
            }
        }
    }

    /// Ends the suspension of a link, and returns the link.
    pub fn resume_link(&mut self, name: &str) -> Result<Link, IdentityError> {
        let link = Link { is_suspended: false, ..self.get(name)? };
        self.set(name, &link);
        Ok(link)
    }

    /// Removes a link, if it exists.
    pub fn remove_link(&mut self, name: &str) {
        self.remove::<Link>(name);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use std::cell::Cell;

    /// Creates a link of `owner` at the time `now_unix_ms` that lasts for 10 ms.
    fn create(records: &mut Records, owner: &str, now_unix_ms: u64) -> Result<String, IdentityError> {
        create_in(records, DEFAULT_ACCOUNT, owner, "", now_unix_ms)
    }

    fn create_in(
        records: &mut Records,
        account: &str,
        owner: &str,
        proof: &str,
        now_unix_ms: u64,
    ) -> Result<String, IdentityError> {
        let counter = Cell::new(records.size() as u64 * 2 + now_unix_ms * 1_000_000);
        let random = || counter.replace(counter.get() + 1);
        let seal = |_: &str, secret: &str| Bytes::from(secret.to_owned());
        let before = records.clone();
        let mut edit = Edit::new(&before, now_unix_ms, &random, &seal, "root");
        let link = Link {
            account: account.to_owned(),
            owner: owner.to_owned(),
            expires_unix_ms: Some(now_unix_ms + 10),
            ..Link::default()
        };
        let (name, _) = edit.create_link(link, proof)?;
        for change in edit.into_changes()? {
            match change.next {
                Some(record) => records.insert_mut(change.name, record),
                None => assert!(records.remove_mut(&change.name)),
            }
        }
        Ok(name)
    }

    #[test]
    fn a_link_that_has_lost_its_content_leads_into_no_bucket() {
        let link = Link { bucket: "b".to_owned(), content: Some(LinkContent::default()), ..Link::default() };
        let mut record = serde_json::to_value(&link).unwrap();
        assert_eq!(serde_json::from_value::<Link>(record.clone()).unwrap(), link);
        record.as_object_mut().unwrap().remove("content");
        assert_eq!(serde_json::from_value::<Link>(record).unwrap().bucket, "content:b");
    }

    #[test]
    fn a_link_with_a_long_session_token_counts_several_times() {
        let mut records = Records::default();
        let token = "t".repeat(7000);
        while create_in(&mut records, DEFAULT_ACCOUNT, "alice", &token, 0).is_ok() {}
        assert_eq!(records.size(), LINKS_MAX / 5);
    }

    #[test]
    fn links_leave_half_of_an_account_to_its_administrators() {
        const TENANT: &str = "111122223333";
        let mut records = Records::default();
        let usage = AccountUsage([(AccountLimit::Bytes, 8 << 20)].into());
        records.insert_mut(row::<AccountUsage>(TENANT), serde_json::to_vec(&usage).unwrap().into());
        let refused = create_in(&mut records, TENANT, "alice", "", 0).unwrap_err();
        assert!(refused.message.contains("no new links"), "{}", refused.message);
    }

    #[test]
    fn only_unexpired_links_of_the_same_owner_count_for_the_limit() {
        let mut records = Records::default();
        for _ in 0..LINKS_MAX {
            create(&mut records, "alice", 0).unwrap();
        }
        assert_eq!(create(&mut records, "alice", 9).unwrap_err().problem, Problem::LimitExceeded);
        let mut others = (0..u32::MAX).map(|number| format!("user{number}"));
        let neighbour = others.find(|other| digits_of(other) == digits_of("alice")).unwrap();
        create(&mut records, &neighbour, 9).unwrap();
        create(&mut records, "alice", 10).unwrap();
        assert_eq!(records.size(), LINKS_MAX + 2 - REMOVED_MAX);
    }
}
