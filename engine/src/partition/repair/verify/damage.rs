//! Determines whether the damage in a part affects the bytes of a particular version. A repair row only
//! records which chunks are damaged somewhere.
//!
//! What must hold:
//! - Only parts that are known to have missing or damaged chunks are read. They are read from the disks, not
//!   from a cache.
//! - One page of a verification reads for a limited time. A range that was not read in that time is in doubt,
//!   and never counts as lost.

use super::unreadable::Unreadable;
use crate::chunk::{ReadErrors, Remains};
use crate::core::Core;
use crate::net::message::request;
use crate::partition::repair::order::ask_leader_among_voters;
use crate::records::manifest::Part;
use crate::times;
use buckets_env::Instant;
use buckets_ring::id::ObjectId;
use std::cell::Cell;
use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;

/// Reads the damaged parts that one page of a verification needs.
pub(super) struct DamageCheck<'a> {
    core: &'a Rc<Core>,
    /// When the first read began.
    began: Cell<Option<Instant>>,
}

impl DamageCheck<'_> {
    pub(super) fn new(core: &Rc<Core>) -> DamageCheck<'_> {
        DamageCheck { core, began: Cell::new(None) }
    }

    /// Fails unless `range` of the part can be read.
    pub(super) async fn check(&self, part: &Part, range: Range<u64>) -> Result<(), Unreadable> {
        let now = self.core.env.now();
        let began = self.began.get().unwrap_or(now);
        self.began.set(Some(began));
        let time_left = times::VERIFY_DAMAGE_TIME_MAX.saturating_sub(now.since(began));
        if time_left.is_zero() {
            return Err(Unreadable::missing(true));
        }
        let read =
            async { Remains::find(self.core, part, ReadErrors::MayPass).await?.has_range(range).await };
        match self.core.env.timeout(time_left, Box::pin(read)).await {
            Some(Ok(true)) => Ok(()),
            Some(Ok(false) | Err(_)) => Err(Unreadable::damaged(part.placement.k)),
            None => Err(Unreadable::missing(true)),
        }
    }

    /// Whether any of these parts has a repair row that marks it as damaged. A partition that does not
    /// answer counts as having no damage.
    pub(super) async fn is_any_reported<'p>(&self, parts: impl Iterator<Item = &'p Part>) -> bool {
        let mut by_partition: BTreeMap<u16, Vec<ObjectId>> = BTreeMap::new();
        for part in parts {
            by_partition.entry(part.placement.partition).or_default().push(part.object);
        }
        for (partition, objects) in by_partition {
            let group = self.core.map.group_of(partition);
            let request = |replica| request::IsAnyDamaged { group, replica, objects: objects.clone() };
            let answer = self
                .core
                .env
                .timeout(times::QUESTION_TIMEOUT, ask_leader_among_voters(self.core, group, request));
            if matches!(answer.await, Some(Ok(true))) {
                return true;
            }
        }
        false
    }
}
