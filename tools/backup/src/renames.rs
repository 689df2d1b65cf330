//! Finds the keys to which clients have renamed objects during a pass.
//!
//! A listing misses an object that moves from a key which is still to be listed to a key which was listed already.
//! The deployment remembers each rename for a day. A pass asks for these records before and after its listings, and
//! the difference is what has happened meanwhile, so no clocks are compared.
//!
//! What must hold: after a pass has looked at a key again, it also follows every rename that has taken an object
//! away from that key. Other renames after the listings do not matter, because the generation has their objects
//! under the former keys. So a deployment that renames all the time still gets whole generations.

use crate::server::Server;
use crate::source::Failure;
use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};
use xxhash_rust::xxh3::xxh3_128;

/// How often a long pass asks for the renames.
const POLL_INTERVAL: Duration = Duration::from_hours(1);
/// After a longer pause between two polls, the deployment may have forgotten renames.
const POLL_PAUSE_MAX: Duration = Duration::from_hours(20);

/// The id of a bucket, and a key.
pub(crate) type BucketKey = (String, String);

pub(crate) struct Renames {
    pub(crate) server: Arc<Server>,
    /// False if the deployment cannot list renames before its upgrade is finished.
    pub(crate) are_known: bool,
    /// Whether two polls were too far apart to have seen all renames.
    pub(crate) has_gap: bool,
    /// The hashes of the ids of the renames that the last poll has returned.
    seen: HashSet<u128>,
    polled_at: Instant,
    /// The new keys of the renames that were not followed yet, by their former keys.
    unfollowed: BTreeMap<BucketKey, Vec<String>>,
    /// The keys that [`Renames::next_keys`] has returned. `None` before its first call.
    followed: Option<BTreeSet<BucketKey>>,
}

impl Renames {
    /// Notes the renames that have happened before a pass. Call this before the first listing.
    pub(crate) fn begin(server: Arc<Server>) -> Renames {
        let mut renames = Renames {
            server,
            are_known: true,
            has_gap: false,
            seen: HashSet::new(),
            polled_at: Instant::now(),
            unfollowed: BTreeMap::new(),
            followed: None,
        };
        // After a failure, earlier renames count as new ones, which only costs requests.
        drop(renames.poll());
        renames.unfollowed.clear();
        renames
    }

    /// Collects the new renames if the last poll is long ago. A failure is ignored, because a later poll returns
    /// the same renames or finds the gap.
    pub(crate) fn keep_up(&mut self) {
        if self.polled_at.elapsed() >= POLL_INTERVAL {
            drop(self.poll());
        }
    }

    fn poll(&mut self) -> Result<(), Failure> {
        let began = Instant::now();
        let mut remembered = HashSet::new();
        let mut after = None;
        while self.are_known {
            let Some(page) = self.server.renames(after.as_deref())? else {
                self.are_known = false;
                break;
            };
            for rename in page.renames {
                let id = xxh3_128(rename.id.as_bytes());
                remembered.insert(id);
                if self.seen.insert(id) {
                    self.unfollowed.entry((rename.bucket_id, rename.from)).or_default().push(rename.to);
                }
            }
            after = page.next;
            if after.is_none() {
                self.has_gap |= self.polled_at.elapsed() > POLL_PAUSE_MAX;
                break;
            }
        }
        (self.seen, self.polled_at) = (remembered, began);
        Ok(())
    }

    /// Returns the keys that the pass must look at again. The first call returns the new keys of all renames since
    /// [`Renames::begin`]. Later calls follow the objects that have moved on from these keys.
    pub(crate) fn next_keys(&mut self) -> Result<BTreeSet<BucketKey>, Failure> {
        self.poll()?;
        let is_wanted =
            |from: &&BucketKey| self.followed.as_ref().is_none_or(|followed| followed.contains(*from));
        let mut sources: Vec<BucketKey> = self.unfollowed.keys().filter(is_wanted).cloned().collect();
        let mut keys = BTreeSet::new();
        while let Some(from) = sources.pop() {
            for to in self.unfollowed.remove(&from).unwrap_or_default() {
                keys.insert((from.0.clone(), to.clone()));
                sources.push((from.0.clone(), to));
            }
        }
        self.followed.get_or_insert_default().extend(keys.iter().cloned());
        Ok(keys)
    }
}
