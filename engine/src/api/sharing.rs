//! Snapshots, forks and deduplication of buckets.

use super::{AccountId, BucketRemote, BucketSites, Epoch};
use buckets_ring::id::BucketId;

/// The most snapshots of one bucket. Every node and every partition has their list.
pub const SNAPSHOTS_MAX: usize = 500;
/// The longest name of a snapshot, in bytes.
pub const SNAPSHOT_NAME_BYTES_MAX: usize = 64;
/// The longest chain of forks of forks. A read asks each of them in turn.
pub const FORK_DEPTH_MAX: usize = 8;

/// The settings of a bucket that has, or has had, snapshots, deduplication, a remote store or other sites, or is a fork.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BucketSharing {
    /// That of the last snapshot that was begun; 0 before the first. Each current version notes the epoch in which it became that.
    pub epoch: u64,
    /// The oldest first. Also those that are being taken.
    pub snapshots: Vec<Snapshot>,
    /// When snapshots are taken without a command.
    pub schedule: Option<SnapshotSchedule>,
    /// Of a fork: the snapshot that it was made from, and then what is below that one.
    pub lower: Vec<Layer>,
    /// The account within which equal parts are stored once, if that is switched on.
    pub deduplication: Option<AccountId>,
    /// Of a gateway bucket, and of one that is being migrated.
    pub remote: Option<BucketRemote>,
    /// While other sites have it, too.
    pub sites: Option<BucketSites>,
}

impl BucketSharing {
    /// The snapshots that can be read, the oldest first.
    pub fn complete_snapshots(&self) -> impl Iterator<Item = &Snapshot> {
        self.snapshots.iter().filter(|snapshot| snapshot.is_complete)
    }

    /// A snapshot by its epoch.
    pub fn snapshot(&self, epoch: u64) -> Option<&Snapshot> {
        self.snapshots().get(epoch.into())
    }

    /// The snapshot with this version, or the only one with this name.
    pub fn snapshot_named(&self, text: &str) -> Option<&Snapshot> {
        self.snapshots().named(text)
    }

    pub(super) fn snapshots(&self) -> Snapshots<'_> {
        Snapshots { epoch: self.epoch.into(), all: &self.snapshots }
    }
}

/// The snapshots of a bucket, also those that are being taken.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Snapshots<'a> {
    /// The present epoch: that of the last snapshot that was begun.
    pub(crate) epoch: Epoch,
    /// The oldest first.
    pub(crate) all: &'a [Snapshot],
}

impl<'a> Snapshots<'a> {
    /// The snapshot that has begun an epoch.
    pub(crate) fn get(self, epoch: Epoch) -> Option<&'a Snapshot> {
        self.all.iter().find(|snapshot| snapshot.epoch() == epoch)
    }

    /// The complete snapshot with this version, or the only one with this name.
    pub(crate) fn named(self, text: &str) -> Option<&'a Snapshot> {
        let version = text.parse().ok();
        let is_it = |snapshot: &&Snapshot| {
            Some(snapshot.version) == version || !text.is_empty() && snapshot.name == text
        };
        let mut found = self.all.iter().filter(|snapshot| snapshot.is_complete).filter(is_it);
        found.next().filter(|_| found.next().is_none())
    }

    /// Whether one of them sees a version that became current in the epoch `from`, and was replaced in the epoch `until`.
    pub(crate) fn sees(self, from: Epoch, until: Epoch) -> bool {
        debug_assert!(self.all.is_sorted_by_key(Snapshot::epoch));
        let next = self.all.partition_point(|snapshot| snapshot.epoch() <= from);
        self.all.get(next).is_some_and(|snapshot| snapshot.epoch().sees(from, until))
    }
}

/// The current objects of a bucket at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Snapshot {
    /// The number of the [`Epoch`] that began with it.
    pub epoch: u64,
    /// By what clients know it: its time in Unix nanoseconds. Later snapshots of the bucket have higher ones.
    pub version: u64,
    /// May be empty, and need not be unique.
    pub name: String,
    /// Who has taken it.
    pub kind: SnapshotKind,
    /// Whether it is known to be consistent. Until then nobody reads it.
    pub is_complete: bool,
}

impl Snapshot {
    /// The epoch that began with it.
    pub(crate) fn epoch(&self) -> Epoch {
        Epoch::from(self.epoch)
    }

    /// When it was taken, in Unix milliseconds.
    pub fn unix_ms(&self) -> u64 {
        self.version / 1_000_000
    }
}

/// Who has taken a snapshot, and so who removes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SnapshotKind {
    /// A user.
    Manual,
    /// The bucket's schedule.
    Scheduled,
    /// The creation of a fork. It goes with the last of its forks.
    OfFork,
}

impl SnapshotKind {
    pub(crate) fn code(self) -> u8 {
        self as u8
    }

    pub(crate) fn of_code(code: u8) -> Option<SnapshotKind> {
        [SnapshotKind::Manual, SnapshotKind::Scheduled, SnapshotKind::OfFork].get(usize::from(code)).copied()
    }
}

/// Snapshots at regular times.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SnapshotSchedule {
    /// One is taken in each period of this length since 1970.
    pub every_seconds: u64,
    /// So many of them are kept, and those that have forks.
    pub keep: u16,
}

/// A snapshot below a fork.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Layer {
    /// Its bucket.
    pub bucket: BucketId,
    /// See [`Snapshot::epoch`].
    pub epoch: u64,
}

/// A change of a [`BucketSharing`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SharingChange {
    /// Begins a snapshot, and with it an epoch. `Store::take_snapshot` does all that is needed.
    BeginSnapshot {
        /// The time.
        unix_ms: u64,
        /// See [`Snapshot::name`].
        name: String,
        /// See [`Snapshot::kind`].
        kind: SnapshotKind,
    },
    /// Removes the snapshots with these epochs. Refused if one of them has a fork.
    RemoveSnapshots(Vec<u64>),
    /// `None` ends the schedule; its snapshots stay.
    Schedule(Option<SnapshotSchedule>),
    /// Switches deduplication on or off. What is shared already stays so.
    Deduplication(bool),
    /// Changes [`BucketSharing::remote`], if that is still `from`.
    Remote {
        /// What the caller has seen.
        from: Option<BucketRemote>,
        /// What it becomes.
        to: Option<BucketRemote>,
    },
    /// Changes [`BucketSharing::sites`]. Refused for forks, and for buckets with a remote store.
    Sites(Option<BucketSites>),
}

/// What was replaced or deleted after a snapshot and before the next one, and is stored only for it and earlier ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SnapshotUsage {
    /// The number of objects.
    pub objects: u64,
    /// Their length.
    pub bytes: u64,
}

/// How the length of the stored bodies differs from the usage of all buckets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SharedUsage {
    /// What objects and uploads have only by a reference.
    pub borrowed_bytes: u64,
    /// What is stored only because others refer to it, or snapshots see it.
    pub kept_bytes: u64,
}

impl SharedUsage {
    /// The length of what is stored for buckets with this usage, before compression and erasure coding.
    pub fn stored_bytes(&self, used_bytes: u64) -> u64 {
        used_bytes.saturating_add(self.kept_bytes).saturating_sub(self.borrowed_bytes)
    }
}

/// How an object differs from a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Difference {
    /// The snapshot does not have it.
    Added,
    /// It has another body, or other metadata.
    Changed,
    /// Only the snapshot has it.
    Deleted,
}

/// A page of what has changed since a snapshot.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DifferencePage {
    /// Keys in order. A page that is not the last one may have none.
    pub keys: Vec<(String, Difference)>,
    /// The key to continue after; `None` at the end.
    pub next: Option<String>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn snapshots_are_found_by_version_or_by_a_name_that_only_one_has() {
        let snapshot = |epoch, name: &str| Snapshot {
            epoch,
            version: 100 * epoch,
            name: name.to_owned(),
            kind: SnapshotKind::Manual,
            is_complete: epoch != 9,
        };
        let snapshots = vec![snapshot(3, "a"), snapshot(5, "b"), snapshot(7, "b"), snapshot(9, "a")];
        let sharing = BucketSharing { snapshots, ..BucketSharing::default() };
        let found = ["a", "b", "700", "900", ""].map(|text| Some(sharing.snapshot_named(text)?.epoch));
        assert_eq!(found, [Some(3), None, Some(7), None, None]);
        let seen = [(0, 2), (0, 3), (3, 4), (3, 5), (9, 9)]
            .map(|(from, until)| sharing.snapshots().sees(from.into(), until.into()));
        assert_eq!(seen, [false, true, false, true, false]);
    }
}
