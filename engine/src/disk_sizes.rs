//! Records the sizes of the founding disks in the topology. A cluster file does not contain them, and each node only sees its own disks. As long as
//! one size is missing, all disks count alike when data is spread.

use crate::core::Core;
use crate::message::Refusal;
use buckets_ring::id::GroupId;
use buckets_ring::plan::Change;
use std::rc::Rc;
use std::time::Duration;

/// How often the leader of the root group looks for missing sizes.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Records missing sizes while this core leads the root group.
pub(crate) fn record_sizes(core: &Rc<Core>) {
    core.work_every("disk sizes", CHECK_INTERVAL, async move |core| {
        if core.host.leader_term(GroupId::ROOT).is_some() {
            core.attempted("record the sizes of disks", "", record_missing(core).await);
        }
    });
}

async fn record_missing(core: &Rc<Core>) -> Result<(), Refusal> {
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
