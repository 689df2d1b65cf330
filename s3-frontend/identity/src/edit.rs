//! An atomic change of several records.

use crate::error::{IdentityError, Problem};
use crate::names::random_text;
use crate::record::{AccessKey, Group, Policy, Record, Records, User, decode, encode, in_account, row};
use bytes::Bytes;
use std::collections::BTreeMap;

/// The maximum total size of the records that one edit may decode. The limit bounds how long an edit blocks
/// its thread: an edit does not yield to other tasks, and a long list of names can make it decode the same
/// records many times.
const DECODED_BYTES_MAX: usize = 32 << 20;

/// The change of one record. It may be applied only if the record still has the value `present`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordChange {
    pub name: String,
    /// The record before the change; `None` if it did not exist.
    pub present: Option<Bytes>,
    /// The record after the change; `None` if it will not exist.
    pub next: Option<Bytes>,
}

/// Reads and changes identity records as one transaction. The operations are defined in the modules for
/// users, groups, policies and so on.
pub struct Edit<'a> {
    records: &'a Records,
    /// The records that were read or written, keyed by name, each with its value before and after the edit.
    pub(crate) touched: BTreeMap<String, (Option<Bytes>, Option<Bytes>)>,
    decoded_bytes: usize,
    pub(crate) now_unix_ms: u64,
    pub(crate) random: &'a dyn Fn() -> u64,
    pub(crate) seal: Seal<'a>,
    pub(crate) root: &'a str,
    /// The format level of the deployment. See [`Edit::at_level`].
    pub(crate) level: u16,
    /// Descriptions of the ineffective policy statements that were accepted. `None` unless
    /// [`Edit::keep_ineffective`] was called.
    pub(crate) ineffective: Option<Vec<String>>,
    /// The expired access keys that were removed to make room for new keys. See [`Edit::take_replaced_keys`].
    pub(crate) replaced_keys: Vec<String>,
}

/// A function that encrypts a secret, given the secret's name and its plaintext.
type Seal<'a> = &'a dyn Fn(&str, &str) -> Bytes;

impl<'a> Edit<'a> {
    /// Starts an edit of `records`. `random` must be unpredictable. `root` is the root access key from the
    /// configuration, which no other key may equal.
    pub fn new(
        records: &'a Records,
        now_unix_ms: u64,
        random: &'a dyn Fn() -> u64,
        seal: Seal<'a>,
        root: &'a str,
    ) -> Edit<'a> {
        Edit {
            records,
            touched: BTreeMap::new(),
            decoded_bytes: 0,
            now_unix_ms,
            random,
            seal,
            root,
            level: u16::MAX,
            ineffective: None,
            replaced_keys: Vec::new(),
        }
    }

    /// Makes the edit refuse the policies that a deployment at this format level cannot store.
    pub fn at_level(self, level: u16) -> Edit<'a> {
        Edit { level, ..self }
    }

    /// Returns the changed records, and also the unchanged records that the edit has read and so depends on.
    /// Fails if an account would exceed one of its limits.
    pub fn into_changes(mut self) -> Result<Vec<RecordChange>, IdentityError> {
        self.remove_links_of_ended_keys();
        self.update_usage()?;
        let changes = self.touched.into_iter();
        Ok(changes.map(|(name, (present, next))| RecordChange { name, present, next }).collect())
    }

    /// The records before the change.
    pub fn records(&self) -> &'a Records {
        self.records
    }

    fn touch<R: Record>(&mut self, path: &str) -> &mut (Option<Bytes>, Option<Bytes>) {
        let name = row::<R>(path);
        let records = self.records;
        self.touched.entry(name).or_insert_with_key(|name| {
            let present = records.get(name).cloned();
            (present.clone(), present)
        })
    }

    pub(crate) fn find<R: Record>(&mut self, path: &str) -> Result<Option<R>, IdentityError> {
        let Some(record) = self.touch::<R>(path).1.clone() else { return Ok(None) };
        self.decoded_bytes += record.len();
        if self.decoded_bytes > DECODED_BYTES_MAX {
            let message = "The change is too large. Name fewer users, groups or policies at a time.";
            return Err(Problem::LimitExceeded.because(message));
        }
        let unreadable = || {
            Problem::Unreadable.because(format!("This version cannot read the record {path} ({}).", R::NOUN))
        };
        decode(&record).map(Some).ok_or_else(unreadable)
    }

    pub(crate) fn get<R: Record>(&mut self, path: &str) -> Result<R, IdentityError> {
        let name = name_in::<R>(path);
        let missing =
            || Problem::NoSuchEntity.because(format!("{} with name {name} cannot be found.", R::NOUN));
        self.find(path)?.ok_or_else(missing)
    }

    pub(crate) fn set<R: Record>(&mut self, path: &str, record: &R) {
        self.touch::<R>(path).1 = Some(encode(record));
    }

    /// Applies `change` to the record with this name in an account, and returns its result. If `change`
    /// fails, the record is left unchanged.
    pub(crate) fn update<R: Record, T>(
        &mut self,
        account: &str,
        name: &str,
        change: impl FnOnce(&mut R) -> Result<T, IdentityError>,
    ) -> Result<T, IdentityError> {
        let path = in_account(account, name);
        let mut record = self.get(&path)?;
        let changed = change(&mut record)?;
        self.set(&path, &record);
        Ok(changed)
    }

    /// Adds a record. Fails if it exists.
    pub(crate) fn add<R: Record>(&mut self, path: &str, record: &R) -> Result<(), IdentityError> {
        if self.touch::<R>(path).1.is_some() {
            let name = name_in::<R>(path);
            let message = format!("{} with name {name} already exists.", R::NOUN);
            return Err(Problem::EntityAlreadyExists.because(message));
        }
        self.set(path, record);
        Ok(())
    }

    pub(crate) fn remove<R: Record>(&mut self, path: &str) {
        self.touch::<R>(path).1 = None;
    }

    /// Generates a random name for a user, which also serves as the user's access key.
    pub fn random_name(&self) -> String {
        self.random_text("AKIA", 16)
    }

    /// Generates a random id or key, consisting of `prefix` followed by `len` random characters.
    pub(crate) fn random_text(&self, prefix: &str, len: usize) -> String {
        random_text(self.random, prefix, len)
    }
}

/// Returns the name by which error messages refer to the record with this path.
fn name_in<R: Record>(path: &str) -> &str {
    let split = match R::KIND {
        AccessKey::KIND => None,
        User::KIND | Group::KIND | Policy::KIND => path.split_once('/'),
        _ => path.rsplit_once('/'),
    };
    split.map_or(path, |(_, name)| name)
}
