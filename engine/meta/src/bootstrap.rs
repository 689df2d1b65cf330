//! Initialises the stores of new replicas, before [`crate::GroupHost::add_replica`] is called for the first time.

use crate::error::{AddReplicaError, AddReplicaErrorKind};
use crate::members::{BadMembers, Members};
use buckets_disk::{Disk, DiskError, HardState, ReplicaStore};
use buckets_ring::id::DiskUuid;

/// Initialises a replica of a new group, with the same voters on all of their disks. Meant for the time of formatting: if the group is not
/// new, because the disk was emptied, the replica notices that and fails ([`crate::GroupHost::on_failure`]).
pub async fn bootstrap(
    disk: &Disk,
    store: &ReplicaStore,
    voters: &[DiskUuid],
) -> Result<(), AddReplicaError> {
    let (group, uuid) = (store.group(), disk.uuid());
    let invalid = |error: BadMembers| AddReplicaError { group, disk: uuid, kind: error.into() };
    let members = Members::of_voters(voters).map_err(invalid)?;
    if !members.contains(uuid) {
        return Err(invalid(BadMembers { what: "the disk is not a voter" }));
    }
    initialise(disk, store, &members, 0).await
}

/// Initialises the only voter of a new group, which then adds the others ([`prepare`]). It will lead in a term after `term`. The caller must
/// be sure that the group has never had a replica on this disk.
pub async fn found_alone(disk: &Disk, store: &ReplicaStore, term: u64) -> Result<(), AddReplicaError> {
    let (group, uuid) = (store.group(), disk.uuid());
    let members = Members::of_voters(&[uuid]).map_err(|error| AddReplicaError {
        group,
        disk: uuid,
        kind: error.into(),
    })?;
    initialise(disk, store, &members, term).await
}

/// Initialises a replica that an existing group will add ([`crate::GroupHost::change_voters`]).
pub async fn prepare(disk: &Disk, store: &ReplicaStore) -> Result<(), AddReplicaError> {
    initialise(disk, store, &Members::none(), 0).await
}

async fn initialise(
    disk: &Disk,
    store: &ReplicaStore,
    members: &Members,
    term: u64,
) -> Result<(), AddReplicaError> {
    let (group, wal, disk) = (store.group(), disk.wal(), disk.uuid());
    if !store.conf().is_empty() {
        return Err(AddReplicaError { group, disk, kind: AddReplicaErrorKind::Present });
    }
    let failed = |error: DiskError| AddReplicaError { group, disk, kind: error.into() };
    let lsn = store
        .append(&[], Some(HardState { term, ..HardState::default() }), Some(members.encode()))
        .map_err(failed)?;
    wal.durable(lsn).await.map_err(failed)
}
