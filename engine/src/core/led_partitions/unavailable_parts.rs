//! Remembers the objects that cannot be read as long as some disks are away.
//!
//! What must hold: a finding is only shown to operators. The disks may return, so nothing is given up or
//! removed because of it.

use crate::map::DiskIndex;
use crate::times;
use buckets_env::Instant;
use buckets_ring::id::{BucketId, GroupId, ObjectId};
use std::collections::BTreeMap;

/// The maximum number of findings that name objects. Further parts are not examined, because the verdict is
/// clear and only a few objects are shown.
const NAMING_MAX: usize = 10;
/// The maximum number of findings that name no object.
const READABLE_MAX: usize = 256;

/// What is known to be wrong with a part. A finding is outdated once this changes.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Faults {
    /// The disks with chunks of the part that cannot be read, and may return.
    pub(crate) away: Vec<DiskIndex>,
    /// The chunks that are missing or were reported as bad. Bit `i` is chunk `i`.
    pub(crate) lacking: u32,
}

struct Finding {
    faults: Faults,
    found: Instant,
    /// Some of the objects that cannot be read: the bucket, and a description. Empty if all can be read.
    objects: Vec<(BucketId, String)>,
}

/// The results of examining parts whose repair has to wait.
#[derive(Default)]
pub(crate) struct UnavailableParts(BTreeMap<(GroupId, ObjectId), Finding>);

impl UnavailableParts {
    /// Whether the part has to be examined. Forgets an outdated finding about the part.
    pub(crate) fn is_due(&mut self, part: (GroupId, ObjectId), faults: &Faults, now: Instant) -> bool {
        match self.0.get(&part) {
            Some(known) if known.faults == *faults => {
                now.since(known.found) >= times::UNAVAILABLE_PART_RECHECK
            }
            _ => {
                self.remove(part);
                self.naming() < NAMING_MAX
            }
        }
    }

    pub(crate) fn note(
        &mut self,
        part: (GroupId, ObjectId),
        faults: Faults,
        objects: Vec<(BucketId, String)>,
        now: Instant,
    ) {
        self.remove(part);
        if !objects.is_empty() || self.0.len() - self.naming() < READABLE_MAX {
            self.0.insert(part, Finding { faults, found: now, objects });
        }
    }

    pub(crate) fn remove(&mut self, part: (GroupId, ObjectId)) {
        self.0.remove(&part);
    }

    /// Returns the objects of these partitions that cannot be read. A finding stops counting as soon as one of
    /// its disks is back, although the next attempt to repair its part may be minutes away.
    pub(crate) fn objects(
        &self,
        groups: &[GroupId],
        is_back: impl Fn(DiskIndex) -> bool,
    ) -> Vec<(BucketId, String)> {
        let holds = |finding: &Finding| !finding.faults.away.iter().any(|disk| is_back(*disk));
        let current = self.0.iter().filter(|((group, _), finding)| groups.contains(group) && holds(finding));
        current.flat_map(|(_, finding)| finding.objects.iter().cloned()).collect()
    }

    fn naming(&self) -> usize {
        self.0.values().filter(|finding| !finding.objects.is_empty()).count()
    }
}
