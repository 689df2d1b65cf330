//! Lets the disks and the cores of a node sleep (*rest*) while nobody uses them.
//!
//! What must hold:
//! - While the disks rest, periodic work neither reads nor writes them, or postpones its disk access for up
//!   to a day.
//! - Each request for objects and each change ends the rest before it waits for a disk, so that a hanging
//!   disk is noticed.
//! - The disks of a cluster never rest, because other nodes must take over from a hanging disk before a
//!   client has to wait for it.
//! - The cores rest much sooner than the disks, but only while all disks are in service. Periodic work then
//!   runs about once a second. The cores of a cluster never rest.

use crate::core::Core;
use crate::times;
use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::time::Duration;

impl Core {
    /// Notes that the disks of this node are needed. Requests for the state of the node do not call this.
    pub(crate) fn note_disk_use(&self) {
        let used_at = &self.map.own_node().disks_used_at_seconds;
        let now = self.clock_seconds();
        // All cores share `used_at`, so it is written only once a second to avoid contention.
        if used_at.load(Ordering::Relaxed) < now {
            used_at.store(now, Ordering::Relaxed);
        }
    }

    /// Whether this is the only node, and its disks were not needed for [`times::DISKS_REST_AFTER`].
    pub(crate) fn do_disks_rest(&self) -> bool {
        self.is_alone_and_unused_for(times::DISKS_REST_AFTER)
    }

    fn is_alone_and_unused_for(&self, time: Duration) -> bool {
        let used_at = self.map.own_node().disks_used_at_seconds.load(Ordering::Relaxed);
        let unused = Duration::from_secs(self.clock_seconds().saturating_sub(used_at));
        unused.min(self.env.now().since(self.started)) >= time && !self.map.has_others()
    }

    /// Lets this core wake up less often while the disks are idle.
    pub(crate) fn rest_with_disks(self: &Rc<Self>) {
        let core = Rc::downgrade(self);
        self.env.rest_while(move || core.upgrade().is_some_and(|core| core.may_rest()));
    }

    fn may_rest(&self) -> bool {
        self.is_alone_and_unused_for(times::CORES_REST_AFTER)
            && self.map.disks_of(self.map.own).all(|(disk, _)| self.map.in_service(disk))
    }

    fn clock_seconds(&self) -> u64 {
        Duration::from_nanos(self.env.now().0).as_secs()
    }
}
