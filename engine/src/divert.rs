//! Moves partitions to another set if all moves wait for full disks. [`buckets_ring::plan`] says which.
//!
//! What must hold: one partition is diverted at a time, and then the moves get time to use the space. Moves that are paused do not count as waiting.

use crate::core::Core;
use crate::map::{DiskIndex, DiskState};
use crate::message::Refusal;
use crate::rebalance::{bytes_in_partitions, used};
use buckets_env::Instant;
use buckets_ring::plan::{Change, Stored};
use buckets_ring::topology::TopologyJson;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// How long no move has to end before a partition is diverted. Repairs try a full disk again in less than this.
const BLOCKED_FOR: Duration = Duration::from_secs(45);

/// Decides when the leader of the root group diverts a partition.
#[derive(Default)]
pub(crate) struct Diverter {
    /// The generation in which moves were found to wait, and when to act on that.
    due: Option<(u64, Instant)>,
}

impl Diverter {
    /// Diverts a partition if that is due. Returns whether the topology has changed.
    pub(crate) async fn check(&mut self, core: &Rc<Core>) -> bool {
        let (topology, now) = (core.map.topology(), core.env.now());
        let Some(blocking) = blocking_disks(core, &topology) else {
            self.due = None;
            return false;
        };
        let due = match self.due {
            Some((generation, due)) if generation == topology.generation => due,
            // A partition has returned, and must not begin the same move again.
            _ if blocking.is_empty() => now,
            _ => now.after(BLOCKED_FOR),
        };
        let is_due = due <= now;
        self.due = Some((topology.generation, if is_due { now.after(BLOCKED_FOR) } else { due }));
        if !is_due {
            return false;
        }
        divert(core, topology, blocking).await.unwrap_or_else(|refusal| {
            tracing::debug!(%refusal, "cannot move a partition to another set yet");
            false
        })
    }
}

/// The full disks that all moves wait for; none if only a partition waits that has returned. `None` if nothing has to be diverted.
fn blocking_disks(core: &Core, topology: &TopologyJson) -> Option<BTreeSet<DiskIndex>> {
    let full = core.map.disks().filter(|(_, disk)| disk.is_nearly_full()).map(|(number, _)| number);
    let blocking = topology.blocking_disks(&full.collect())?;
    let unix_ms = core.env.unix_millis();
    let are_held = topology.moves().any(|(partition, ..)| topology.are_moves_waiting(partition, unix_ms));
    let is_needed = !blocking.is_empty() || topology.has_stranded_partition();
    (is_needed && !are_held).then_some(blocking)
}

/// False if no other set has space.
async fn divert(
    core: &Rc<Core>,
    topology: Arc<TopologyJson>,
    blocking: BTreeSet<DiskIndex>,
) -> Result<bool, Refusal> {
    let report = core.deployment_report().await?;
    let takes_part = |disk: DiskIndex| {
        topology.disk(disk).is_some_and(|disk| !disk.is_lost)
            && core.map.disk(disk).state() == DiskState::InService
    };
    let spaces = report.spaces.iter().filter(|(disk, _)| takes_part(**disk));
    let disks = spaces.map(|(disk, space)| (*disk, used(core, *space))).collect();
    let stored = Stored::estimate(&topology, disks, &bytes_in_partitions(core).await?);
    let planned = core.env.compute(0, move || topology.diversion(&blocking, &stored)).await;
    let Some(change) = planned.map_err(|_| Refusal::Overloaded)? else { return Ok(false) };
    let Change::Divert { partition, set, .. } = change else { return Ok(false) };
    core.change_topology(change).await?;
    match set {
        Some(set) => tracing::info!(partition, set, "moves lack space: a partition moves to another set"),
        None => tracing::info!(
            partition,
            "moves lack space: a partition returns to its former disks, and then moves to another set"
        ),
    }
    Ok(true)
}
