//! Per-core, in-memory state for the synchronization between sites.

use super::history::{History, Mark};
use super::message::Failure;
use crate::AllServices;
use buckets_engine::api::IdentityRecords;
use buckets_env::{FairLock, Instant};
use buckets_ring::id::BucketId;
use buckets_s3_core::server::Shared;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeSet, HashMap};
use std::ops::Range;
use std::rc::Rc;
use std::sync::{Arc, Weak};

#[derive(Default)]
pub(crate) struct SiteState {
    /// Cache of bucket names, including the names of removed buckets, keyed by local bucket id.
    pub(super) bucket_names: RefCell<HashMap<BucketId, String>>,
    /// The number of requests in flight under each site's bandwidth limit, keyed by site number.
    pub(super) limited: RefCell<HashMap<u8, usize>>,
    /// Cached result of [`super::anti_entropy::digests`]: the time from which removals count, and the
    /// digests.
    pub(super) digests: OfRecords<(u64, Vec<u64>)>,
    /// Cached identity part of [`super::anti_entropy::fingerprint`].
    pub(super) fingerprint: OfRecords<u64>,
    /// Cached messages for the operator about the items whose records cannot be decoded.
    pub(super) damaged_items: OfRecords<Vec<String>>,
    /// The state of identity pushes to each site, keyed by the site's access key, which changes when the site
    /// is added again.
    pub(super) pushed: RefCell<HashMap<String, Rc<Pushed>>>,
    /// The times of the first and the last recent refusal, keyed by site number and bucket name.
    pub(super) refusals: RefCell<HashMap<(u8, String), Range<Instant>>>,
    /// Serializes the worker's stamping of local changes with the merging of other sites' buckets and
    /// identities on this core. Clients' changes do not take this lock.
    pub(super) changing: FairLock,
    /// Cached result of [`super::history_record::read`].
    pub(super) history: OfRecords<Rc<History>>,
    pub(super) changing_history: FairLock,
    /// This process's first history mark, as remembered by [`super::history_record::start`].
    pub(super) first_mark: Cell<Option<Mark>>,
    /// The latest local history mark that each other site is known to have recorded, with the format level
    /// that this site had then, keyed by site number.
    pub(super) greeted: RefCell<HashMap<u8, (Mark, u16)>>,
    /// Whether all identity records are known to be consistent with each other.
    pub(super) is_mended: Cell<bool>,
    /// Messages for the operator about the identities that refer to removed identities, preceded by the time
    /// at which these messages last changed.
    pub(super) dangling: RefCell<(Instant, Vec<String>)>,
    /// The hash of a bucket's notification rules, excluding the replication rules, keyed by document id.
    pub(super) notification_hashes: RefCell<HashMap<u64, u64>>,
    /// The storage classes of a lifecycle document's enabled transitions, keyed by document id.
    pub(super) transition_classes: RefCell<HashMap<u64, BTreeSet<String>>>,
}

impl SiteState {
    pub(crate) fn from_shared(shared: &Shared) -> &SiteState {
        &AllServices::from_shared(shared).sites
    }
}

/// The identity changes that one core has pushed to one site.
#[derive(Default)]
pub(super) struct Pushed {
    /// The site's [`super::history::Theirs::restores`] when this state was created. A site that is restored
    /// from a backup loses what was pushed to it.
    pub(super) restores: u64,
    pub(super) one_at_a_time: FairLock,
    /// The root group's version at the last successful push, and identity records that are at least that new.
    /// The changes in these records need not be pushed to the site again.
    pub(super) done: RefCell<Option<(u64, Arc<IdentityRecords>)>>,
    /// The time and the error of the last failed push. All tasks that were waiting for that push get the same
    /// error.
    pub(super) failed: RefCell<Option<(Instant, Failure)>>,
}

/// A cached value that stays valid as long as the identity records are unchanged.
#[derive(Default)]
pub(super) struct OfRecords<T>(RefCell<(Weak<IdentityRecords>, T)>);

impl<T: Clone> OfRecords<T> {
    pub(super) fn get(&self, records: &Arc<IdentityRecords>) -> Option<T> {
        let (of, value) = &*self.0.borrow();
        (of.as_ptr() == Arc::as_ptr(records)).then(|| value.clone())
    }

    pub(super) fn set(&self, records: &Arc<IdentityRecords>, value: T) {
        self.0.replace((Arc::downgrade(records), value));
    }
}
