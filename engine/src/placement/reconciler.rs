//! Decides where data belongs. The leader of the root group compares the topology with the actual state of
//! the disks, and takes the next step.
//!
//! What must hold: this worker starts moves in order of urgency: lost disks, moves that are short of space,
//! disks without their share of the data, and disks that are fuller than others. [`buckets_ring::plan`]
//! decides what moves where.

use crate::core::Core;
use crate::map::MappedDisk;
use crate::net::message::Refusal;
use crate::placement::divert::Diverter;
use crate::placement::level_sets::level_sets;
use crate::placement::lost_disks::{CheckDispensable, GoneDisks};
use crate::placement::rebalance::Rebalancer;
use crate::times;
use buckets_ring::id::GroupId;
use buckets_ring::plan::Change;
use std::rc::Rc;
use std::time::Duration;

/// Starts the worker that decides where data belongs.
///
/// - `heal_after` is how long a disk may be missing before it is declared lost. If `None`, only an operator
///   declares disks lost.
/// - `rebalance_every` is how often the usage of the disks is compared. If `None`, disks are never rebalanced
///   automatically.
pub(crate) fn reconcile(
    core: &Rc<Core>,
    heal_after: Option<Duration>,
    rebalance_every: Option<Duration>,
    check_dispensable: impl CheckDispensable + 'static,
) {
    let mut gone = GoneDisks::new(heal_after);
    let mut diverter = Diverter::default();
    let mut rebalancer = rebalance_every.map(|every| Rebalancer::new(every, core.env.now()));
    let interval =
        heal_after.into_iter().chain(rebalance_every).fold(times::RECONCILE_INTERVAL, Duration::min);
    core.work_every("reconciler", interval, async move |core| {
        // Every core tracks how long disks have been missing, because it may be the next leader of the root
        // group. In a cluster with many nodes, only the voters of the root group watch all disks.
        if core.has_many_nodes() && !core.host.groups().contains(&GroupId::ROOT) {
            gone = GoneDisks::new(heal_after);
            return;
        }
        gone.observe(&core.map, core.env.now());
        let leads = || core.host.leader_term(GroupId::ROOT).is_some();
        if leads() {
            core.attempted("record the sizes of disks", "", record_sizes(core).await);
            gone.declare_lost(core, &check_dispensable).await;
            core.attempted("spread the voters of the root group", "", spread_root(core).await);
            // Diverting (moving a partition to another set) comes before `level_sets`. Otherwise `level_sets`
            // would take a partition whose move to a full disk was undone, and move it to that disk again.
            if diverter.check(core).await {
                return;
            }
            if waits_for_splits(core) {
                return;
            }
            level_sets(core).await;
        }
        if let Some(rebalancer) = &mut rebalancer {
            rebalancer.check(core, leads()).await;
        }
    });
}

/// Returns whether disks have to wait for their share of the data until partitions have finished splitting.
/// They do not wait if any disk is nearly full.
fn waits_for_splits(core: &Core) -> bool {
    let is_nearly_full = |(_, disk): (_, &MappedDisk)| disk.is_nearly_full() && !disk.is_removed();
    core.map.topology().is_splitting() && !core.map.disks().any(is_nearly_full)
}

/// Gives the root group voters in other sets, once all disks of the partitions that are to host the new
/// voters are available.
async fn spread_root(core: &Rc<Core>) -> Result<(), Refusal> {
    let topology = core.map.topology();
    let present = topology.root_partitions();
    let wanted = topology.wanted_root_partitions();
    if wanted != present
        && wanted.iter().all(|partition| present.contains(partition) || core.map.is_at_rest(*partition))
    {
        core.change_topology(Change::SpreadRoot).await?;
    }
    Ok(())
}

/// Records the sizes of the deployment's initial disks. The cluster file does not contain the sizes, and each
/// node sees only its own disks. As long as any size is missing, data is spread as if all disks were equally
/// large.
async fn record_sizes(core: &Rc<Core>) -> Result<(), Refusal> {
    let topology = core.map.topology();
    let without_size = topology.disks().map(|(.., disk)| disk).filter(|disk| disk.capacity_bytes == 0);
    let missing: Vec<u16> =
        without_size.map(|disk| disk.number).filter(|disk| core.map.in_service(*disk)).collect();
    if missing.is_empty() {
        return Ok(());
    }
    let report = core.deployment_report().await?;
    let size = |disk: u16| Some((disk, report.spaces.get(&disk)?.total_bytes));
    let sizes: Vec<(u16, u64)> = missing.into_iter().filter_map(size).collect();
    if !sizes.is_empty() {
        core.change_topology(Change::NoteSizes { sizes }).await?;
    }
    Ok(())
}
