//! The steps that a disk performs when a lost root group is bootstrapped again.
//! [`crate::placement::lost_root`] describes their order.
//!
//! What must hold:
//! - A replica of a former root group never runs once its node knows the topology of the new root group. The
//!   replica is removed.
//! - The first voter of the new group is created only on request. It stores its rows and becomes a voter in
//!   one atomic step, so after a crash either both or neither have happened.

use super::root_copy::{self, failed};
use crate::api::ObjectError;
use crate::core::led_partitions::latches::KeyLatch;
use crate::core::raft::groups::preference;
use crate::core::{Core, root_view};
use crate::map::{DiskIndex, DiskState};
use crate::net::message::results::TopologyFile;
use crate::net::message::{Answer, RefoundStep, Refusal, RootRemains, TypedRequest, refound_step, request};
use crate::records::rows::{self, RowKind};
use buckets_disk::Disk;
use buckets_meta::era;
use buckets_ring::id::GroupId;
use buckets_ring::topology::{Refounded, TopologyJson};
use bytes::Bytes;
use std::rc::Rc;
use std::sync::Arc;

/// The log of a new root group begins at the index that is the topology generation multiplied by this number.
/// Log indexes serve as versions of the root state and as the numbers of bucket changes, which partitions
/// compare, so they must be higher than in every former root group.
const ENTRIES_PER_GENERATION: u64 = 1 << 20;

/// Serves [`crate::net::message::Request::RefoundRoot`].
pub(crate) async fn serve(core: &Rc<Core>, index: DiskIndex, step: RefoundStep) -> Answer {
    let disk = core.own_disk(index)?;
    match step {
        // The disk is still starting and its replica of the root group is not running yet, so its state
        // cannot be reported.
        RefoundStep::Survey { .. }
            if core.map.disk(index).state() == DiskState::Starting
                && disk.existing_replica(GroupId::ROOT).is_some()
                && !core.host.has_replica(GroupId::ROOT, disk.uuid()) =>
        {
            Err(failed(&disk, &"it is being opened"))
        }
        RefoundStep::Survey { lost } => refound_step::Survey::answer(Ok(remains(core, &disk, &lost).await)),
        RefoundStep::GetTopology => {
            refound_step::GetTopology::answer(Ok(TopologyFile(core.map.topology().to_short_bytes().into())))
        }
        RefoundStep::Save { newest } => {
            root_view::catch_up(core, async |query| core.ask_owner(newest, request::GetRoot(query)).await)
                .await?;
            if let Some(topology) = root_copy::save_newest(core, &disk).await?.topology {
                core.map.apply_topology(&topology);
            }
            refound_step::Save::answer(Ok(remains(core, &disk, &[]).await))
        }
        RefoundStep::Fence { topology } => {
            let topology = Arc::new(TopologyJson::parse(&topology).map_err(|error| failed(&disk, &error))?);
            core.map.apply_topology(&topology);
            let now = topology_in_era(core, topology.groups.refounded.era)?;
            disk.write_topology(&now).await.map_err(|error| failed(&disk, &error))?;
            refound_step::Fence::answer(Ok(()))
        }
        RefoundStep::Found { era } => refound_step::Found::answer(found(core, &disk, era).await),
    }
}

async fn remains(core: &Core, disk: &Disk, lost: &[DiskIndex]) -> RootRemains {
    let copy_version = root_copy::read(disk).await.version;
    let applied = core.host.replica_view(GroupId::ROOT, disk.uuid()).map(|view| view.applied().index);
    let gone = core.map.former_voters();
    let gone = lost.iter().chain(&gone).filter_map(|disk| core.map.uuid_of(*disk)).collect();
    RootRemains {
        generation: core.map.generation(),
        held_version: core.root.version().unwrap_or(0),
        copy_version,
        replica_version: applied.unwrap_or(0),
        replica_era: core.host.era(GroupId::ROOT, Some(disk.uuid())),
        has_enough_voters: core.host.has_enough_voters(GroupId::ROOT, disk.uuid(), &gone),
    }
}

/// Returns this node's topology. Fails unless its root group was created by the recovery that `era`
/// identifies.
fn topology_in_era(core: &Core, era: u64) -> Result<Arc<TopologyJson>, ObjectError> {
    let topology = core.map.topology();
    if topology.groups.refounded.era == era {
        Ok(topology)
    } else {
        Err(ObjectError::Conflict(
            "another recovery of the root group is under way: repeat the command".into(),
        ))
    }
}

/// Makes the disk the only voter of the new root group, starting with the rows of the disk's copy of the root
/// state.
async fn found(core: &Rc<Core>, disk: &Disk, era: u64) -> Result<(), Refusal> {
    let _one_at_a_time = lock_replica(core, disk).await;
    let topology = topology_in_era(core, era)?;
    let Refounded { generation, .. } = topology.groups.refounded;
    let mut copy = root_copy::read(disk).await;
    if core.host.era(GroupId::ROOT, Some(disk.uuid())) >= Some(era) {
        return Ok(());
    }
    if copy.version == 0 || topology.generation != generation {
        return Err(failed(disk, &"it has no copy of buckets and users to begin with"));
    }
    // The new generation is higher than the generation of any other attempt that has begun with the same
    // topology.
    let first = TopologyJson { generation: generation + 1, ..TopologyJson::clone(&topology) };
    copy.rows.retain(|row, _| RowKind::from_key(row) != Some(RowKind::RootTopology));
    let of_topology = first.to_rows().into_iter().enumerate();
    copy.rows.extend(of_topology.map(|(number, record)| (rows::root_topology_row(number), record.into())));
    remove_replica(core, disk).await?;
    let store = disk.replica(GroupId::ROOT).await.map_err(|error| failed(disk, &error))?;
    let founded = async {
        buckets_meta::found_with_rows(disk, &store, era, generation * ENTRIES_PER_GENERATION, &copy.rows)
            .await?;
        core.host.add_replica(store.clone(), &preference(core, GroupId::ROOT)).await
    };
    founded.await.map_err(|error| failed(disk, &error))
}

/// Acquires the lock that serializes creating and removing the disk's replica of the root group. The lock is
/// needed only once that group has been bootstrapped again.
pub(crate) async fn lock_replica(core: &Core, disk: &Disk) -> KeyLatch {
    core.partitions.latches.lock(GroupId::ROOT, Bytes::from(format!("replica on {}", disk.uuid()))).await
}

/// Removes the disk's replica if it belongs to a former root group. The caller holds [`lock_replica`].
pub(crate) async fn remove_former_replica(core: &Core, disk: &Disk) -> Result<(), Refusal> {
    let first_era = core.map.topology().groups.refounded.era;
    match disk.existing_replica(GroupId::ROOT) {
        Some(store) if era(store.hard_state().term) < first_era => remove_replica(core, disk).await,
        _ => Ok(()),
    }
}

async fn remove_replica(core: &Core, disk: &Disk) -> Result<(), Refusal> {
    core.host.remove_replica(GroupId::ROOT, disk.uuid()).await;
    disk.remove_replica(GroupId::ROOT).await.map_err(|error| failed(disk, &error))
}
