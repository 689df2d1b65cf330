//! The keys that a restore selects, and what its dry run says about them. The restores from a backup, from a
//! snapshot and from a bucket's versions all use these types.

use serde::{Deserialize, Serialize};
use std::fmt;

/// Some of the keys of a bucket. The default value selects all keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeySelection {
    prefix: String,
    is_path: bool,
}

impl KeySelection {
    /// Selects the keys that begin with `prefix`. If `is_path` is set, `cat` selects only the key `cat` and
    /// the keys in the folder `cat/`, and not `cats`.
    pub fn new(prefix: &str, is_path: bool) -> KeySelection {
        let is_folder = prefix.is_empty() || prefix.ends_with('/');
        KeySelection { prefix: prefix.to_owned(), is_path: is_path && !is_folder }
    }

    /// The text with which all selected keys begin.
    pub fn prefix(&self) -> &str {
        &self.prefix
    }

    /// Whether some keys that begin with the prefix are not selected. False for a folder and for all keys.
    pub fn is_path(&self) -> bool {
        self.is_path
    }

    pub fn contains(&self, key: &str) -> bool {
        let rest = key.strip_prefix(&self.prefix);
        rest.is_some_and(|rest| !self.is_path || rest.is_empty() || rest.starts_with('/'))
    }

    /// Whether a listing of the prefix can find further selected keys after `key`.
    pub fn continues_after(&self, key: &str) -> bool {
        !self.is_path || key.as_bytes().get(self.prefix.len()).is_none_or(|next| *next <= b'/')
    }

    /// Returns the name that the selected `key` gets at the destination `to`, as with `cp`: a path is renamed
    /// to `to`, unless `to` ends with a slash. Otherwise `to` is a folder, which takes the place of the folder
    /// that the selection lies in. An empty `to` keeps the key.
    pub fn moved(&self, key: &str, to: &str) -> String {
        if to.is_empty() {
            return key.to_owned();
        }
        if self.is_path && !to.ends_with('/') {
            return format!("{to}{}", key.strip_prefix(&self.prefix).unwrap_or(key));
        }
        let folder = self.prefix.rfind('/').map_or("", |slash| &self.prefix[..=slash]);
        format!("{}/{}", to.strip_suffix('/').unwrap_or(to), key.strip_prefix(folder).unwrap_or(key))
    }
}

/// What a restore would do with a key or a version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "lowercase")]
pub enum PlannedChange {
    /// Bring back what is missing or deleted.
    Restore,
    /// Put the former content in the place of the current object.
    Replace,
    Delete,
    /// Replace damaged bytes.
    Repair,
    /// Leave an object that differs from its former state.
    Keep,
}

impl fmt::Display for PlannedChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            PlannedChange::Restore => "restore",
            PlannedChange::Replace => "replace",
            PlannedChange::Delete => "delete",
            PlannedChange::Repair => "repair",
            PlannedChange::Keep => "keep",
        })
    }
}

/// A key that the dry run of a batch job has found.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct PlannedKey {
    pub key: String,
    pub change: PlannedChange,
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEYS: [&str; 7] = ["ca", "cat", "cat.jpg", "cat/", "cat/a", "cat0", "cats"];

    #[test]
    fn a_path_selects_its_key_and_its_folder() {
        for (prefix, is_path, selected) in [
            ("cat", true, &["cat", "cat/", "cat/a"][..]),
            ("cat/", true, &["cat/", "cat/a"]),
            ("cat", false, &KEYS[1..]),
            ("", true, &KEYS),
        ] {
            let selection = KeySelection::new(prefix, is_path);
            assert_eq!(Vec::from_iter(KEYS.into_iter().filter(|key| selection.contains(key))), selected);
        }
        let path = KeySelection::new("cat", true);
        assert_eq!(KEYS.map(|key| path.continues_after(key)), [true, true, true, true, true, false, false]);
    }

    #[test]
    fn keys_are_moved_as_with_cp() {
        for (prefix, is_path, key, to, moved) in [
            ("a/cat", true, "a/cat", "", "a/cat"),
            ("a/cat", true, "a/cat", "old", "old"),
            ("a/cat", true, "a/cat/1", "old", "old/1"),
            ("a/cat", true, "a/cat", "old/", "old/cat"),
            ("a/", true, "a/cat", "old", "old/cat"),
            ("a/c", false, "a/cat", "old", "old/cat"),
            ("", true, "a/cat", "old/", "old/a/cat"),
        ] {
            assert_eq!(KeySelection::new(prefix, is_path).moved(key, to), moved);
        }
    }
}
