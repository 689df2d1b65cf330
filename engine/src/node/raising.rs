//! Raises the format level of older disks to [`buckets_ring::topology::LEVEL_OLDEST`] when a node starts.
//!
//! 1. The node sends heartbeats, but leaves its disks closed. A node that was down while the level was
//!    raised, or a proxy node, learns the new level from these heartbeats, and skips the other steps.
//! 2. The node opens its disks once no running node has an earlier release, and the running nodes have a
//!    majority of the root group's voters. Only the root group elects a leader.
//! 3. That leader commits the new level in one log entry. So a crash at any point leaves either the old level
//!    or the new level, and the next start continues from there.

use crate::core::Core;
use crate::root;
use crate::times;
use buckets_ring::id::GroupId;
use std::rc::Rc;

/// Starts the task that raises the format level if this core comes to lead the root group, and that logs what
/// the node waits for. The task ends once the level is raised.
pub(super) fn start(core: &Rc<Core>) {
    if !core.map.awaits_raised_level() {
        return;
    }
    let core = core.clone();
    core.env.clone().spawn(async move {
        let former = core.map.topology().level;
        let mut logged = None;
        while core.map.awaits_raised_level() {
            let obstacle = core.map.obstacle_to_raising();
            if obstacle.is_none() && core.lead(GroupId::ROOT).is_ok() {
                core.attempted("raise the format level", "", root::raise_old_level(&core).await);
            } else if core.number == 0
                && obstacle.is_some()
                && std::mem::replace(&mut logged, obstacle) != obstacle
                && let Some(why) = core.map.why_level_is_not_raised()
            {
                tracing::warn!("{why}");
            }
            core.env.sleep(times::POLL_FAST).await;
        }
        if core.number == 0 && core.map.disks_of(core.map.own).any(|(_, disk)| disk.is_member) {
            tracing::info!(former, level = core.map.topology().level, "the format level is raised");
        }
    });
}

/// Completes once this node may open its disks.
pub(super) async fn until_disks_may_open(core: &Core) {
    while core.map.obstacle_to_raising().is_some() {
        core.env.sleep(times::POLL_FAST).await;
    }
}
