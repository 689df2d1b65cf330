//! Recovers Raft groups that have permanently lost half of their voters ([`buckets_meta::Recovery`] explains
//! how).
//!
//! What must hold:
//! - An operator declares the disks lost, and the topology records this.
//! - The root group, which stores the topology, recovers first. The recovery of all other groups follows from
//!   the topology, regardless of crashes.
//! - Replicas that were declared lost never bootstrap a second group, even if all replicas that know of the
//!   recovery are gone.

use super::lost_root::{self, SALVAGE_THEN_RESTORE};
use crate::api::ObjectError;
use crate::core::Core;
use crate::core::raft::eras::next_era;
use crate::map::{DiskIndex, DiskState, MappedDisk, Voters};
use crate::net::message::request::ToRoot;
use crate::net::message::results::KnownEra;
use crate::net::message::{Refusal, request, root_op};
use crate::times;
use buckets_meta::Recovery;
use buckets_ring::id::GroupId;
use buckets_ring::plan::Change;
use futures::future::join_all;
use std::rc::Rc;

/// Fails unless the root group can continue without the `lost` disks. With `accepts_loss`, it is enough that
/// the root group can be bootstrapped again.
pub(crate) async fn check_root_continues(
    core: &Rc<Core>,
    lost: &[DiskIndex],
    accepts_loss: bool,
) -> Result<(), ObjectError> {
    if accepts_loss && lost_root::decide(core, lost).await?.is_some() {
        return Ok(());
    }
    if core.map.voters_in_service(GroupId::ROOT).are_majority() && core.refresh_root().await.is_ok() {
        return Ok(());
    }
    if let Some(era) = lost_root::era_to_continue(core, lost).await {
        let refusal = |why| ObjectError::Unavailable(format!("the root group cannot continue: {why}"));
        return check_no_later_era(core, era, lost).await.map_err(refusal);
    }
    match lost_root::decide(core, lost).await? {
        None => Ok(()),
        Some(_) => Err(ObjectError::Conflict(format!(
            "these disks have most replicas of the buckets, users and keys: bring the disks back if you can. Otherwise, either \
             {SALVAGE_THEN_RESTORE}. Or repeat the command with --accept-loss, which continues with a copy of the buckets, users and keys, \
             and gives up the objects that cannot be read"
        ))),
    }
}

/// Declares `disks`, which are out of service, as lost. If the root group has no majority to record the
/// change, the root group is recovered first.
pub(crate) async fn lose_disks(core: &Rc<Core>, disks: Vec<DiskIndex>) -> Result<(), ObjectError> {
    let op = root_op::ChangeTopology(Box::new(Change::LoseDisks { disks: disks.clone() }));
    if core.map.surely_has_majority(GroupId::ROOT) {
        match core.ask_root(op.clone()).await {
            // Falls back to recovery, because the majority may only be apparent: a replacement disk is
            // counted as a voter before it has become one.
            Err(Refusal::Object(ObjectError::Unavailable(_))) => {}
            answer => return answer.map_err(ObjectError::from),
        }
    }
    let began = core.env.now();
    loop {
        let voters = core.map.possible_voters(GroupId::ROOT);
        let mut refused = None;
        for disk in &voters {
            if let Err(refusal) = core.ask_owner(*disk, request::RecoverRoot { lost: disks.clone() }).await {
                refused = Some(refusal);
            }
        }
        for disk in &voters {
            // The request is sent to each voter directly, because this node believes that the root group has
            // no majority.
            match core
                .ask_leader(GroupId::ROOT, *disk, ToRoot(op.clone()), times::DEPOSED_LEADER_TIMEOUT)
                .await
            {
                Ok(_) => return Ok(()),
                Err(Refusal::Object(error @ ObjectError::Conflict(_))) => return Err(error),
                Err(_) => {}
            }
        }
        if core.env.now().since(began) > times::ROOT_LEADER_TIMEOUT {
            let Voters { in_service, all, .. } = core.map.voters_in_service(GroupId::ROOT);
            // New disks wait for each other while they start. The status text of a starting disk names the
            // disks that it waits for, which may explain the timeout.
            let mut disks = core.map.disks().map(|(_, disk)| disk);
            let starting = disks.find(|disk| disk.state() == DiskState::Starting).map(MappedDisk::reason);
            let why = refused.map(|refusal| refusal.to_string()).or(starting).filter(|why| !why.is_empty());
            let why = why.unwrap_or_else(|| "it has no leader yet".to_owned());
            let what = format!("the root group cannot continue with {in_service} of its {all} voters: {why}");
            return Err(ObjectError::Unavailable(what));
        }
        core.env.sleep(times::RECOVERY_RETRY).await;
    }
}

/// Recovers a Raft group without its replicas on the `lost` disks, and on disks that are already marked as
/// lost or removed. Does nothing if the replica with the newest log is on another core, because the recovery
/// has to start there.
pub(crate) async fn recover(core: &Rc<Core>, group: GroupId, lost: &[DiskIndex]) -> Result<(), Refusal> {
    let gone = core.map.former_voters();
    let uuids = lost.iter().chain(&gone).filter_map(|disk| core.map.uuid_of(*disk)).collect();
    let next = async |present| match group.as_partition() {
        Some(partition) => next_era(core, partition, present).await,
        None => next_root_era(core, present, lost).await,
    };
    match core.host.recover(group, &uuids, next).await {
        Ok(Recovery::Begun { voters }) => {
            tracing::info!(%group, voters, "continuing without permanently lost voters");
            Ok(())
        }
        Ok(Recovery::NotNeeded | Recovery::Elsewhere) => Ok(()),
        Err(error) => Err(ObjectError::Unavailable(error.to_string()).into()),
    }
}

/// Chooses the next era (recovery generation) of the root group. The root group approves the eras of
/// partitions, but no group approves its own eras. So every disk that is not lost must confirm that it knows
/// no later era. The number is random: if each half of the group was told that the other half is lost, the
/// two halves must not mistake each other for the same group.
async fn next_root_era(core: &Rc<Core>, present: u64, lost: &[DiskIndex]) -> Result<u64, String> {
    const SKIPPED_MAX: u64 = 1 << 10;
    check_no_later_era(core, present, lost).await?;
    Ok(present + 1 + core.env.random_u64() % SKIPPED_MAX)
}

/// Fails unless every disk that is not lost confirms that it knows no era (recovery generation) of the root
/// group later than `present`.
async fn check_no_later_era(core: &Rc<Core>, present: u64, lost: &[DiskIndex]) -> Result<(), String> {
    let others = core
        .map
        .disks()
        .filter(|(number, disk)| !lost.contains(number) && !disk.is_lost() && !disk.is_removed());
    let requests = others.map(|(disk, _)| async move {
        (
            disk,
            core.ask_owner(disk, request::KnowsLaterEra { disk, group: GroupId::ROOT, era: present }).await,
        )
    });
    let mut silent = Vec::new();
    let mut later = Vec::new();
    for (disk, answer) in join_all(requests).await {
        match answer {
            Ok(KnownEra::NotLater) => {}
            Ok(KnownEra::Later) => later.push(core.map.disk_name(disk)),
            Err(_) => silent.push(core.map.disk_name(disk)),
        }
    }
    match (later.is_empty(), silent.is_empty()) {
        (false, _) => Err(format!("it has already continued on these disks: {}", later.join(", "))),
        (_, false) => Err(format!(
            "these disks may have a later state and do not reply: {}; start their nodes or declare them lost, too",
            silent.join(", ")
        )),
        _ => Ok(()),
    }
}

/// Tries to recover the groups of this core that have no leader, if disks are lost.
pub(crate) async fn recover_all(core: &Rc<Core>) {
    let mut leaderless = core.host.groups();
    leaderless.retain(|group| core.host.leader(*group).is_none() && core.map.topology().is_current(*group));
    if leaderless.is_empty() || core.map.former_voters().is_empty() {
        return;
    }
    let recovering = leaderless.into_iter().map(|group| async move {
        core.attempted("continue without lost voters", group, recover(core, group, &[]).await);
    });
    join_all(recovering).await;
}
