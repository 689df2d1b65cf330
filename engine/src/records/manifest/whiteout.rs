//! The record of a whiteout row (`G`), which hides the object that a fork's source or a migration's source has
//! under a key.

use super::{BadRecord, Manifest};
use crate::api::{ETag, Epoch, ObjectLock, RetentionMode, STORAGE_CLASS, TAGGING};
use bytes::Bytes;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// A baseline has the fingerprints of at most this many versions, the newest of its key.
const VERSIONS_MAX: usize = 1000;

/// The value of a whiteout row.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Whiteout {
    /// The snapshot epoch since which the source's object is hidden.
    pub(crate) since: Epoch,
    /// `None` in a fork, and for a key that was migrated below format level 12.
    pub(crate) baseline: Option<Baseline>,
}

/// What a live migration has seen of a key at its source, and whether the key has changed here since. With
/// this record, the end of the migration can tell the changes of the source from the changes of clients.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Baseline {
    /// How often clients or lifecycle rules have changed the current version here.
    pub(crate) changes: u64,
    /// The time of the first change here, in Unix milliseconds, or 0 without a change.
    pub(crate) changed_unix_ms: u64,
    /// Whether the first change has replaced or deleted the key without asking the source for its versions.
    pub(crate) is_blind: bool,
    /// Hashes of the first and the last ETag that the mirror has written to the source, or 0 before its first
    /// write.
    pub(crate) mirrored: [u64; 2],
    /// The versions that were imported from the source, oldest first.
    pub(crate) versions: Vec<Fingerprint>,
}

/// A version as the source of a migration had it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Fingerprint {
    /// A hash of the version id. For the version `null`, the hash also covers the ETag, size, time and
    /// metadata.
    pub(crate) identity: u64,
    /// A hash of the tags.
    pub(crate) tags: u64,
    /// A hash of the retention and the legal hold.
    pub(crate) lock: u64,
    pub(crate) modified_unix_ms: u64,
}

/// Returns the fingerprint of the source's version `id`. `described_unix_ms` is the modification time from the
/// version's own description, which does not depend on whether the version was found by a listing.
pub(crate) fn fingerprint_of(id: &str, version: &Manifest, described_unix_ms: u64) -> Fingerprint {
    let mut identity = xxh3_64(id.as_bytes());
    if version.is_null {
        let numbers = [hash_of_state(Some(version.etag)), version.size, described_unix_ms];
        identity = xxh3_64_with_seed(numbers.map(u64::to_le_bytes).as_flattened(), identity);
        for (name, value) in
            version.headers.iter().filter(|(name, _)| name != TAGGING && name != STORAGE_CLASS)
        {
            identity = identity.wrapping_add(xxh3_64_with_seed(value.as_bytes(), xxh3_64(name.as_bytes())));
        }
    }
    let ObjectLock { retention, legal_hold } = version.lock;
    let lock = [
        retention.map_or(0, |retention| retention.until_unix_ms),
        u64::from(retention.is_some_and(|retention| retention.mode == RetentionMode::Compliance)),
        u64::from(legal_hold == Some(true)),
    ];
    Fingerprint {
        identity,
        tags: hash_of_tags(&version.headers),
        lock: xxh3_64(lock.map(u64::to_le_bytes).as_flattened()),
        modified_unix_ms: version.modified_unix_ms,
    }
}

/// Hashes the tags among `headers`, regardless of their order.
pub(crate) fn hash_of_tags(headers: &[(String, String)]) -> u64 {
    let tags =
        headers.iter().filter(|(name, _)| name == TAGGING).flat_map(|(_, tags)| tags.split_terminator('&'));
    tags.fold(0, |sum, tag| sum.wrapping_add(xxh3_64(tag.as_bytes())))
}

/// Hashes the ETag of a key's current object, or its absence. The result is never 0.
pub(crate) fn hash_of_state(etag: Option<ETag>) -> u64 {
    etag.map_or(1, |etag| xxh3_64(&etag.digest) | 2)
}

impl Baseline {
    /// Records that `version` was imported as the newest version.
    pub(crate) fn push(&mut self, version: Fingerprint) {
        if self.versions.len() >= VERSIONS_MAX {
            self.versions.remove(0);
        }
        self.versions.push(version);
    }

    /// Whether `version` is so old that it may have been imported although it has no fingerprint here.
    pub(crate) fn may_omit(&self, version: &Fingerprint) -> bool {
        self.versions.len() >= VERSIONS_MAX && version.modified_unix_ms <= self.versions[0].modified_unix_ms
    }
}

impl Whiteout {
    /// The whiteout of a migrated key. It holds in every epoch.
    pub(crate) fn of_migration(baseline: Option<Baseline>) -> Whiteout {
        Whiteout { since: Epoch::from(0), baseline }
    }

    pub(crate) fn encode(&self) -> Bytes {
        let mut numbers = vec![self.since.get()];
        if let Some(Baseline { changes, changed_unix_ms, is_blind, mirrored, versions }) = &self.baseline {
            numbers.extend([*changes, *changed_unix_ms, u64::from(*is_blind), mirrored[0], mirrored[1]]);
            for version in versions {
                numbers.extend([version.identity, version.tags, version.lock, version.modified_unix_ms]);
            }
        }
        numbers.into_iter().flat_map(u64::to_le_bytes).collect()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Whiteout, BadRecord> {
        let bad = BadRecord { record: "covered key" };
        let (numbers, []) = bytes.as_chunks::<8>() else { return Err(bad) };
        let numbers: Vec<u64> = numbers.iter().copied().map(u64::from_le_bytes).collect();
        match numbers[..] {
            [since] => Ok(Whiteout { since: Epoch::from(since), baseline: None }),
            [since, changes, changed_unix_ms, is_blind @ 0..=1, first, last, ref versions @ ..] => {
                let (versions, []) = versions.as_chunks::<4>() else { return Err(bad) };
                let versions = versions.iter().map(|&[identity, tags, lock, modified_unix_ms]| Fingerprint {
                    identity,
                    tags,
                    lock,
                    modified_unix_ms,
                });
                let baseline = Baseline {
                    changes,
                    changed_unix_ms,
                    is_blind: is_blind == 1,
                    mirrored: [first, last],
                    versions: versions.collect(),
                };
                Ok(Whiteout { since: Epoch::from(since), baseline: Some(baseline) })
            }
            _ => Err(bad),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::manifest::{encode_number, encode_numbers};

    #[test]
    fn the_bytes_of_a_whiteout_never_change() {
        let versions = vec![Fingerprint { identity: 5, tags: 6, lock: 7, modified_unix_ms: 8 }];
        let baseline =
            Baseline { changes: 1, changed_unix_ms: 2, is_blind: true, mirrored: [3, 4], versions };
        let bytes = encode_numbers([0, 1, 2, 1, 3, 4, 5, 6, 7, 8]);
        for (whiteout, bytes) in [
            (Whiteout { since: Epoch::from(9), baseline: None }, encode_number(9)),
            (Whiteout::of_migration(Some(baseline)), bytes.clone()),
        ] {
            assert_eq!(whiteout.encode(), bytes);
            assert_eq!(Whiteout::decode(&bytes), Ok(whiteout));
        }
        assert!([0, 7, 16, 72].iter().all(|len| Whiteout::decode(&bytes[..*len]).is_err()));
    }
}
