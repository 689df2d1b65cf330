//! Compares the versions of a key at the source and at the destination, and decides what to copy or delete.
//!
//! What must hold:
//! - Each copy names its original in a header, which the destination includes in its listings. The listings
//!   therefore show which versions are missing, and distinguish copies from objects that other clients wrote.
//! - Versions are copied oldest first, and each becomes the newest at the destination. A version counts as
//!   missing until it has a copy. If an old version is copied late, such as an archived one, the newest
//!   version is copied again afterwards, so that it stays the newest at the destination.
//! - The current object is replaced or deleted only if it is an unmodified copy.
//! - A copy made with `--free-source` may be the only one. The absence of its key at the source does not
//!   prove that the key was deleted.

use crate::ctl::listing::Version;
use buckets_engine::api::{INTELLIGENT_TIERING, LABELLED_CLASSES};
use std::collections::{HashMap, HashSet};

/// The versions of one key on one server.
#[derive(Debug, Default)]
pub(super) struct Key {
    /// The object versions, oldest first, without delete markers.
    objects: Vec<Version>,
    /// Whether the newest version is a delete marker.
    is_deleted: bool,
    /// All delete markers, in the order of the listing.
    pub(super) markers: Vec<Version>,
    /// The number of delete markers that are not reproduced at the destination.
    pub(super) left_out_markers: usize,
}

/// The objects of a key at the destination, by the time of their originals. An object that names no original is
/// found by its ETag.
struct Copies<'k>(HashMap<&'k str, Vec<&'k Version>>);

impl<'k> Copies<'k> {
    /// Returns the copies of `original`, newest first.
    fn of(&self, original: &Version) -> impl Iterator<Item = &'k Version> {
        let candidates = [&original.last_modified, &original.etag].map(|clue| self.0.get(clue.as_str()));
        candidates
            .into_iter()
            .flatten()
            .flat_map(|copies| copies.iter().rev())
            .copied()
            .filter(|copy| copy.is_copy_of(original))
    }
}

/// The work needed to bring one key up to date at the destination.
#[derive(Debug, PartialEq)]
pub(super) struct Step {
    /// The versions to copy, oldest first.
    pub(super) missing: Vec<Version>,
    /// Whether the current object is deleted after the copying. In a versioned bucket, the versions are kept.
    pub(super) deletes: bool,
    /// Whether the destination already has a copy of the missing version, which is to be replaced.
    pub(super) is_repeated: bool,
}

pub(super) const WRITTEN_HERE: &str =
    "it was written here by somebody else; to replace it, delete it here, then run the command again";
/// Marks a copy whose original is removed from the source after copying. The mark precedes the ETag in the
/// original's name, which is stored with the copy.
const MOVED: &str = "moved";
/// Marks a copy that was made without removing its original from the source. In an unversioned bucket, the
/// mark is replaced with [`MOVED`] before `--free-source` removes the original. Releases up to 0.2.0 wrote
/// neither mark.
const COPIED: &str = "copied";
const DELETED_THERE: &str = "the source no longer has it; if it was deleted there, --delete deletes it here";

/// Decides what to copy or delete for one key. Returns `None` if there is nothing to do, and an error if the
/// operator has to decide. With `may_delete`, the copy is deleted even if the source has no trace of the key,
/// not even a delete marker. A copy with the `MOVED` mark is kept in that case.
pub(super) fn plan(source: &Key, here: &Key, may_delete: bool) -> Result<Option<Step>, &'static str> {
    let copies = here.by_original();
    let lacks_copy = |original: &&Version| copies.of(original).next().is_none();
    let mut missing: Vec<Version> = source.objects.iter().filter(lacks_copy).cloned().collect();
    if !missing.is_empty() {
        missing.extend(source.objects.last().filter(|newest| !lacks_copy(newest)).cloned());
    }
    let wanted = source.current();
    let current = here.current();
    if let Some(current) = current
        && !current.is_own_copy()
        && !source.objects.iter().any(|original| current.is_copy_of(original))
    {
        return if source.objects.is_empty() { Ok(None) } else { Err(WRITTEN_HERE) };
    }
    match (wanted, current) {
        (None, Some(current)) if source.is_empty() && current.is_moved() => return Ok(None),
        (None, Some(_)) if source.is_empty() && !may_delete => {
            return Err(DELETED_THERE);
        }
        // The source has removed newer versions or undone a deletion, so its current version must be copied
        // again to become current at the destination.
        (Some(wanted), current)
            if missing.is_empty() && !current.is_some_and(|current| current.is_copy_of(wanted)) =>
        {
            missing.push(wanted.clone());
        }
        _ => {}
    }
    let deletes = wanted.is_none() && (current.is_some() || !missing.is_empty());
    Ok((deletes || !missing.is_empty()).then_some(Step { missing, deletes, is_repeated: false }))
}

/// Like [`plan`], for a key that MinIO wrote on its volume at or after the timestamp `known`. The destination
/// already has MinIO's writes from before `known`. Clients may have written to the destination since the
/// timestamp `served`.
pub(super) fn plan_later_writes(
    source: &Key,
    here: &Key,
    known: &str,
    served: &str,
) -> Result<Option<Step>, &'static str> {
    // Whether `copy` corresponds to `original`. The in-place conversion of MinIO's volume preserves a
    // version's time to the second, so a copy that names no original must also match in time.
    let stands_for = |copy: &Version, original: &Version| {
        copy.is_copy_of(original)
            && (copy.migrated_from.is_some()
                || second(&copy.last_modified) == second(&original.last_modified))
    };
    let is_missing = |original: &&Version| {
        original.last_modified.as_str() >= known
            && !here.objects.iter().any(|copy| stands_for(copy, original))
    };
    let missing: Vec<Version> = source.objects.iter().filter(is_missing).cloned().collect();
    let deletes = source.is_deleted && (here.current().is_some() || !missing.is_empty());
    if missing.is_empty() && !deletes {
        return Ok(None);
    }
    if let Some(current) = here.current()
        && second(&current.last_modified) >= second(served)
        && !source.objects.iter().any(|original| stands_for(current, original))
    {
        return Err(
            "it was also written here; MinIO's version stays in its files, and you can start MinIO to read it",
        );
    }
    Ok(Some(Step { missing, deletes, is_repeated: false }))
}

/// Returns whether the ETags of a copy and of its original leave open that their bytes differ.
pub(super) fn is_unchecked(original: &Version, copy: &Version) -> bool {
    let (digest, parts) = original.etag.split_once('-').unwrap_or((&original.etag, ""));
    let is_md5 = digest.len() == 32 && digest.bytes().all(|byte| byte.is_ascii_hexdigit());
    let encryption = original.attributes.as_ref().and_then(|attributes| attributes.encryption.as_deref());
    // MinIO's ETag of an encrypted object is the MD5 of its body only with SSE-S3, and only for a single part.
    let is_of_ciphertext = encryption.is_some_and(|method| method != "AES256" || !parts.is_empty());
    // FS mode gives the same ETag to all files that were put into its folders by hand.
    let is_placeholder = digest.bytes().all(|byte| byte == b'0');
    original.etag != copy.etag || !is_md5 || is_placeholder || is_of_ciphertext
}

/// Truncates a timestamp from a listing to whole seconds.
pub(super) fn second(time: &str) -> &str {
    time.split(['.', 'Z']).next().unwrap_or_default()
}

impl Key {
    /// Builds a `Key` from the key's entries in a listing. Removes duplicates and normalizes the order,
    /// because servers may repeat entries, list delete markers separately from objects, or list the oldest
    /// version first.
    pub(super) fn from_versions(mut listed: Vec<Version>) -> Key {
        let latest = listed.iter().position(|version| version.is_latest).unwrap_or(0);
        let is_deleted = listed.get(latest).is_some_and(|latest| latest.size.is_none());
        let mut seen = HashSet::new();
        listed.retain(|version| seen.insert(version.name()));
        let markers = listed.extract_if(.., |version| version.size.is_none()).collect::<Vec<_>>();
        let left_out_markers = markers.len().saturating_sub(usize::from(is_deleted && !listed.is_empty()));
        let begins_with_oldest = latest > 0
            && matches!(&listed[..], [first, .., last] if last.is_latest || first.last_modified < last.last_modified);
        if !begins_with_oldest {
            listed.reverse();
        }
        listed.sort_by_key(|version| version.is_latest);
        Key { objects: listed, is_deleted, markers, left_out_markers }
    }

    fn by_original(&self) -> Copies<'_> {
        let mut copies: HashMap<&str, Vec<&Version>> = HashMap::new();
        for copy in &self.objects {
            let clue =
                if copy.migrated_from.is_some() { copy.time_of_original() } else { Some(copy.etag.as_str()) };
            copies.entry(clue.unwrap_or_default()).or_default().push(copy);
        }
        Copies(copies)
    }

    /// Returns the object versions, oldest first.
    pub(super) fn objects(&self) -> &[Version] {
        &self.objects
    }

    /// Pairs each object version with each of its copies in `here`. An object that names no original is paired
    /// only with the newest version that has its size and ETag.
    pub(super) fn pairs<'k>(&'k self, here: &'k Key) -> Vec<(&'k Version, &'k Version)> {
        let copies = here.by_original();
        let mut paired = HashSet::new();
        let mut pairs = Vec::new();
        for original in self.objects.iter().rev() {
            for copy in copies.of(original).filter(|copy| paired.insert(copy.version_id.as_str())) {
                pairs.push((original, copy));
                if copy.migrated_from.is_none() {
                    break;
                }
            }
        }
        pairs
    }

    /// Returns the copies in `here` whose originals this key no longer has, unless `--free-source` has removed
    /// these originals.
    pub(super) fn copies_of_removed<'k>(&self, here: &'k Key) -> Vec<&'k Version> {
        let paired: HashSet<&str> =
            self.pairs(here).into_iter().map(|(_, copy)| copy.version_id.as_str()).collect();
        here.objects
            .iter()
            .filter(|copy| copy.follows_source() && !paired.contains(copy.version_id.as_str()))
            .collect()
    }

    /// Returns the noncurrent versions that have no copy in `here` and whose bodies may be archived.
    pub(super) fn archived_without_copy(&self, here: &Key) -> Vec<Version> {
        let old = &self.objects[..self.objects.len() - usize::from(self.current().is_some())];
        let copies = here.by_original();
        old.iter().filter(|old| old.may_be_archived() && copies.of(old).next().is_none()).cloned().collect()
    }

    pub(super) fn leave_out(&mut self, version: &Version) {
        self.objects.retain(|object| object != version);
    }

    /// Returns the number of versions with a storage class other than `STANDARD`. Copies do not preserve the
    /// class.
    pub(super) fn with_storage_class(&self) -> usize {
        self.objects.iter().filter(|object| object.storage_class.is_some()).count()
    }

    /// Whether there is neither an object nor a delete marker.
    pub(super) fn is_empty(&self) -> bool {
        self.objects.is_empty() && !self.is_deleted
    }

    /// Returns whether the current object matches the current object of `source` in size and ETag. For a
    /// copy, the recorded ETag of its original is compared.
    pub(super) fn has_current_of(&self, source: &Key) -> bool {
        self.current().zip(source.current()).is_some_and(|(copy, original)| {
            let named = copy.migrated_from.as_deref().and_then(|name| name.rsplit('/').next());
            copy.size == original.size && named.unwrap_or(&copy.etag) == original.etag
        })
    }

    /// Returns whether the newest object is a copy whose original was written later than the newest object in
    /// `source`. Delete markers are ignored on both sides.
    pub(super) fn has_newer_than(&self, source: &Key) -> bool {
        let newest = source.objects.last().map_or("", |original| original.last_modified.as_str());
        self.objects.last().and_then(Version::time_of_original).is_some_and(|written| written > newest)
    }

    /// Returns whether the current object is a copy whose original was written before `time`, a timestamp in
    /// listing format.
    pub(super) fn has_older_than(&self, time: &str) -> bool {
        let written = self.current().and_then(Version::time_of_original);
        written.is_some_and(|written| second(written) < second(time))
    }

    /// Pairs each object version with a distinct copy in `here`, preferring the newest copy. The error is a
    /// version that has no copy.
    pub(super) fn copies_in<'k>(
        &'k self,
        here: &'k Key,
    ) -> Result<Vec<(&'k Version, &'k Version)>, &'k Version> {
        let mut unused: Vec<&Version> = here.objects.iter().collect();
        let pair = |original: &'k Version| {
            let at = unused.iter().rposition(|copy| copy.is_copy_of(original)).ok_or(original)?;
            Ok((original, unused.remove(at)))
        };
        self.objects.iter().rev().map(pair).collect()
    }

    /// Returns the current object, or `None` if the key is deleted or has no versions.
    pub(super) fn current(&self) -> Option<&Version> {
        if self.is_deleted { None } else { self.objects.last() }
    }
}

impl Version {
    /// Returns the name that identifies this version at the source: `SIZE/LAST_MODIFIED/VERSION_ID/ETAG`.
    pub(super) fn name(&self) -> String {
        let Version { version_id, last_modified, size, etag, .. } = self;
        // The id `null` is treated as empty, so that the name stays the same if versioning is enabled later.
        // An unversioned bucket lists no id.
        let version_id = if version_id == "null" { "" } else { version_id };
        format!("{}/{last_modified}/{version_id}/{etag}", size.unwrap_or_default())
    }

    /// Returns this version's name with the `MOVED` mark, for an original that is removed from the source
    /// after it is copied.
    pub(super) fn moved_name(&self) -> String {
        self.name_with(MOVED)
    }

    /// Returns this version's name with the `COPIED` mark, for an original that stays at the source.
    pub(super) fn copied_name(&self) -> String {
        self.name_with(COPIED)
    }

    fn name_with(&self, mark: &str) -> String {
        Version { etag: format!("{mark}/{}", self.etag), ..self.clone() }.name()
    }

    pub(super) fn has_name(&self, name: &str) -> bool {
        name.ends_with(&self.etag)
            && (name == self.copied_name() || name == self.moved_name() || name == self.name())
    }

    /// Returns whether this version is a copy whose original may have been removed by `--free-source`.
    pub(super) fn is_moved(&self) -> bool {
        self.has_mark(MOVED)
    }

    /// Returns whether this version is a copy with the `COPIED` mark. In an unversioned bucket, the mark
    /// shows that `--free-source` has not removed the original.
    pub(super) fn is_only_copied(&self) -> bool {
        self.has_mark(COPIED)
    }

    fn has_mark(&self, mark: &str) -> bool {
        self.migrated_from.as_deref().is_some_and(|name| name.split('/').nth(3) == Some(mark))
    }

    /// Returns whether this version is a copy that `--delete` would remove once its original is gone.
    pub(super) fn follows_source(&self) -> bool {
        self.is_own_copy() && !self.is_moved()
    }

    /// The version id of this copy's original, which is `null` if the original had no id.
    pub(super) fn id_of_original(&self) -> &str {
        // A live migration keeps the id itself.
        let id = self
            .migrated_from
            .as_deref()
            .map_or(Some(self.version_id.as_str()), |name| name.split('/').nth(2));
        id.filter(|id| !id.is_empty()).unwrap_or("null")
    }

    /// When the original of this copy was written, by the clock of the source.
    fn time_of_original(&self) -> Option<&str> {
        self.migrated_from.as_deref()?.split('/').nth(1).filter(|time| !time.is_empty())
    }

    /// Returns whether this version's storage class may be an archive class. The body may still be readable,
    /// because a version that was restored from the archive keeps its class.
    fn may_be_archived(&self) -> bool {
        self.storage_class
            .as_deref()
            .is_some_and(|class| class == INTELLIGENT_TIERING || !LABELLED_CLASSES.contains(&class))
    }

    fn is_copy_of(&self, original: &Version) -> bool {
        match &self.migrated_from {
            Some(name) => original.has_name(name),
            // The version names no original, but another program may have copied it, so size and ETag are
            // compared.
            None => self.size == original.size && self.etag == original.etag,
        }
    }

    /// Returns whether the migration copied this version from the source, and nothing has been appended to it
    /// since.
    fn is_own_copy(&self) -> bool {
        let name = self.migrated_from.as_deref().unwrap_or_default();
        name.split('/').next().and_then(|size| size.parse::<u64>().ok()) == self.size
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A version for each letter, the oldest first, and a delete marker for a `-` at the end.
    fn original(history: &str) -> Key {
        let version = |letter: char| Version {
            version_id: letter.to_string(),
            last_modified: "2026-12-17T18:00:00.000Z".to_owned(),
            size: Some(7),
            etag: letter.to_string(),
            ..Version::default()
        };
        let letters = history.trim_end_matches('-').chars();
        Key { objects: letters.map(version).collect(), is_deleted: history.ends_with('-'), ..Key::default() }
    }

    /// Copies of these versions. What is in upper case was written by somebody else.
    fn copies(history: &str) -> Key {
        let mut key = original(history);
        for copy in key.objects.iter_mut().filter(|copy| copy.etag.chars().all(char::is_lowercase)) {
            copy.migrated_from = Some(copy.name());
            // As with SSE-KMS.
            copy.etag = "another".to_owned();
        }
        key
    }

    /// The versions that are copied, and a `-` for a deletion.
    fn planned(source: &str, here: &str, may_delete: bool) -> Result<String, &'static str> {
        let step = plan(&original(source), &copies(here), may_delete)?;
        Ok(step.map_or_else(String::new, |Step { missing, deletes, .. }| {
            let etags = missing.into_iter().map(|version| version.etag);
            etags.chain(deletes.then(|| "-".to_owned())).collect()
        }))
    }

    #[test]
    fn what_is_missing_is_added_once() {
        for (source, here, expected) in [
            ("abc", "", "abc"),
            ("abc", "a", "bc"),
            ("abc", "abc", ""),
            ("ab-", "", "ab-"),
            ("ab-", "ab", "-"),
            ("ab-", "ab-", ""),
            // The source has removed old versions, or all that were copied.
            ("cd", "abc", "d"),
            ("cd", "ab", "cd"),
            ("cd", "ab-", "cd"),
            ("-", "ab", "-"),
            // Or the newest one, or a delete marker.
            ("a", "ab", "a"),
            ("a", "a-", "a"),
            // Others have written here what the source does not have, or what it has, too, or have deleted it again.
            ("", "X", ""),
            ("-", "X", ""),
            ("AB", "A", "B"),
            ("ab", "aX-", "b"),
            // An old version has no copy.
            ("abc", "ac", "bc"),
            ("abc-", "bc-", "ac-"),
        ] {
            assert_eq!(planned(source, here, false).as_deref(), Ok(expected), "{source} {here}");
            let after = format!("{}{expected}", here.trim_end_matches('-'));
            let after = if expected.is_empty() { here } else { &after };
            assert_eq!(planned(source, after, false).as_deref(), Ok(""), "{source} {after}");
        }
    }

    #[test]
    fn what_others_have_written_is_not_replaced() {
        for (source, here) in [("a", "X"), ("a", "aX"), ("ab", "aX"), ("ab-", "aX")] {
            assert_eq!(planned(source, here, true), Err(WRITTEN_HERE), "{source} {here}");
        }
        let mut appended = copies("a");
        appended.objects[0].size = Some(9);
        assert_eq!(plan(&original("a"), &appended, true), Ok(None));
        assert_eq!(plan(&original("b"), &appended, true), Err(WRITTEN_HERE));
    }

    #[test]
    fn what_left_no_trace_is_deleted_on_request() {
        assert_eq!(planned("", "ab", false), Err(DELETED_THERE));
        assert_eq!(planned("", "ab", true).as_deref(), Ok("-"));
        assert_eq!(planned("", "ab-", false).as_deref(), Ok(""));
    }

    #[test]
    fn versions_are_put_in_order_however_they_are_listed() {
        // Each digit is the time of an object, `-` is a delete marker, and `!` follows the latest entry.
        for (listed, expected) in [
            ("3! 2 1", "123"),
            ("1 2 3!", "123"),
            ("3! 2 2 1", "123"),
            ("-! 2 1", "12-"),
            ("2 1 -!", "12-"),
            ("1 2 -!", "12-"),
            ("- 2! 1", "12"),
            // The clock of the source went back.
            ("1! 3 2", "231"),
        ] {
            let version = |word: &str| Version {
                last_modified: word[..1].to_owned(),
                is_latest: word.ends_with('!'),
                size: (!word.starts_with('-')).then_some(1),
                ..Version::default()
            };
            let Key { objects, is_deleted, .. } =
                Key::from_versions(listed.split(' ').map(version).collect());
            let times = objects.iter().map(|version| version.last_modified.as_str());
            assert_eq!(times.chain(is_deleted.then_some("-")).collect::<String>(), expected, "{listed}");
        }
    }
}
