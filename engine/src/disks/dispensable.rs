//! Decides whether disks, or the chunks that a damaged disk has lost, can be abandoned without losing an
//! object.
//!
//! Counting disks is not enough: a write may have reached only one disk more than a read needs, and chunks on
//! the remaining disks may have been found damaged.
//!
//! What must hold:
//! - Disks are dispensable only if the topology leaves enough other disks, and each partition that may have
//!   chunks on the abandoned disks has confirmed that its parts with queued repairs can be read without those
//!   disks.
//! - A partition that does not answer confirms nothing.
//! - A disk that has found damage does not count among the remaining disks, so disks with the same damage
//!   cannot vouch for each other.

use crate::api::ObjectError;
use crate::core::Core;
use crate::map::{DiskIndex, DiskState, NodeMap};
use crate::net::message::results::NextPage;
use crate::net::message::{Refusal, request};
use crate::partition;
use crate::records::rows;
use crate::times;
use buckets_disk::DiscardProof;
use buckets_ring::id::GroupId;
use bytes::Bytes;
use futures::{StreamExt, stream};
use std::collections::BTreeSet;
use std::path::Path;
use std::rc::Rc;

/// Maximum number of partitions that are queried concurrently.
const ASKED_AT_ONCE: usize = 16;

/// Fails with `Conflict` if objects need one of the disks in `gone`, and with `Unavailable` if that cannot be
/// determined. Other disks that are out of service are not relied on either, although they may come back.
pub(crate) async fn check(core: &Rc<Core>, gone: &[DiskIndex]) -> Result<(), ObjectError> {
    check_topology(&core.map, gone).map_err(ObjectError::Conflict)?;
    // This check must precede the queries to the partitions. A disk reports its damage at least until the
    // partitions have queued the repairs, so in this order one of the two steps sees the damage.
    check_whole_disks(core, gone).await?;
    let groups = groups_with_chunks(&core.map, gone);
    let answers = stream::iter(groups).map(async |group| (group, check_group(core, group, gone).await));
    let mut answers = answers.buffer_unordered(ASKED_AT_ONCE);
    while let Some((group, answer)) = answers.next().await {
        match answer {
            Ok(()) => {}
            Err(Refusal::Object(needed @ ObjectError::Conflict(_))) => return Err(needed),
            Err(Refusal::Overloaded) => {
                let why = format!(
                    "the leader of {group} is too busy, or runs too old a version, to report whether its objects need these disks"
                );
                return Err(ObjectError::Unavailable(why));
            }
            Err(refusal) => {
                let why =
                    format!("it is not known whether the objects of {group} need these disks ({refusal})");
                return Err(ObjectError::Unavailable(why));
            }
        }
    }
    Ok(())
}

/// Returns a proof that permits a disk to discard the chunks that it has lost, if no object needs the disk.
pub(crate) async fn prove(core: &Rc<Core>, disk: DiskIndex) -> Option<DiscardProof> {
    check(core, &[disk]).await.ok()?;
    #[expect(clippy::disallowed_methods, reason = "this is the function that decides")]
    Some(DiscardProof::others_can_rebuild(core.map.disk(disk).uuid))
}

/// Advice for the operator about a disk that cannot be repaired and has the only copy of its data.
pub(crate) const SALVAGE_ADVICE: &str = "if the data is nowhere else, stop the node, save all that is intact with `bucketsctl salvage FOLDER... \
                                         --to-backup TARGET --passphrase-file FILE`, and fill a new server with `bucketsctl backup restore`";

/// Returns advice for the operator about a disk that has lost chunks, while there is no proof that other
/// disks have the data.
pub(crate) fn way_on(disk: &Path) -> String {
    format!(
        "nothing is given up unless other disks are known to have the data: put the file back as it was last written and restart the \
         node, or stop it and run `bucketsctl disk check {}`; {SALVAGE_ADVICE}",
        shell_path(disk)
    )
}

/// Quotes a path, if necessary, so that a shell reads it as one word.
fn shell_path(path: &Path) -> String {
    let path = path.to_string_lossy();
    if path.chars().all(|character| character.is_alphanumeric() || "/:.,_-+@%=".contains(character)) {
        path.into_owned()
    } else {
        format!("'{}'", path.replace('\'', r"'\''"))
    }
}

/// Repeats `check_topology`, counting only the disks that report no damage. A read-only disk, or a disk with
/// a damaged chunk table, may be missing chunks for which no repair is queued.
async fn check_whole_disks(core: &Rc<Core>, gone: &[DiskIndex]) -> Result<(), ObjectError> {
    let map = &core.map;
    let scrubs = core.deployment_report().await.map(|report| report.scrubs).unwrap_or_default();
    let is_damaged = |disk: &DiskIndex| {
        map.disk(*disk).state() == DiskState::ReadOnly
            || scrubs.get(disk).is_some_and(|scrub| scrub.damaged_chunks > 0)
    };
    let disks = || map.disks().map(|(disk, _)| disk);
    let mut doubtful: BTreeSet<DiskIndex> = disks().filter(is_damaged).collect();
    check_topology_without(map, gone, doubtful.clone()).map_err(|why| {
        ObjectError::Conflict(format!("other disks are read-only or have damaged chunks, so that {why}"))
    })?;
    // A disk without a scrub report may be damaged too, so it does not count either. This does not apply if
    // maintenance is off, because a node that only answers requests runs no scrubs.
    doubtful.extend(disks().filter(|disk| core.options.maintains && !scrubs.contains_key(disk)));
    check_topology_without(map, gone, doubtful).map_err(|_| {
        ObjectError::Unavailable("other disks have not reported whether they are damaged".to_owned())
    })
}

/// Why [`check`] has failed, as a part of a sentence.
pub(crate) fn reason(error: ObjectError) -> String {
    match error {
        ObjectError::Conflict(why) | ObjectError::Unavailable(why) => why,
        other => other.to_string(),
    }
}

/// The part of [`check`] that needs only the local topology and sends no requests.
pub(crate) fn check_topology(map: &NodeMap, gone: &[DiskIndex]) -> Result<(), String> {
    check_topology_without(map, gone, BTreeSet::new())
}

/// Checks that enough disks remain without `gone`. The disks in `silent` do not count, nor do disks that are
/// out of service.
fn check_topology_without(
    map: &NodeMap,
    gone: &[DiskIndex],
    mut silent: BTreeSet<DiskIndex>,
) -> Result<(), String> {
    let out =
        map.disks().filter(|(_, disk)| !matches!(disk.state(), DiskState::InService | DiskState::ReadOnly));
    silent.extend(out.map(|(index, _)| index));
    match map.topology().shortage_without(gone, &silent) {
        Some((left, needed)) => Err(format!(
            "some objects would have {left} of their disks left, and {needed} are needed to read them"
        )),
        None => Ok(()),
    }
}

/// Returns the partitions that may have chunks on the disks in `gone`. A disk that was declared lost may have
/// chunks of any partition of its set, because it may have stored chunks on behalf of another disk.
fn groups_with_chunks(map: &NodeMap, gone: &[DiskIndex]) -> BTreeSet<GroupId> {
    let lost = map.lost_disks().into_iter().filter(|disk| gone.contains(disk));
    let sets: BTreeSet<u16> = lost.map(|disk| map.disk(disk).set).collect();
    let disks = map.disks().filter(|(index, disk)| gone.contains(index) || sets.contains(&disk.set));
    disks.flat_map(|(index, _)| map.partitions_with_chunks_on(index)).collect()
}

async fn check_group(core: &Rc<Core>, group: GroupId, gone: &[DiskIndex]) -> Result<(), Refusal> {
    let mut next = Some(rows::all_repairs().start);
    let mut answered_at = core.env.now();
    while let Some(from) = next.clone() {
        match ask_voters(core, group, gone, from).await {
            Ok(following) => (next, answered_at) = (following, core.env.now()),
            Err(refusal @ Refusal::Object(ObjectError::Conflict(_) | ObjectError::Internal(_))) => {
                return Err(refusal);
            }
            Err(refusal) if core.env.now().since(answered_at) >= times::RETRY => return Err(refusal),
            Err(_) => core.env.sleep(times::POLL_FOR_OPERATORS).await,
        }
    }
    Ok(())
}

/// Asks a partition whether the parts in one page of its repair queue can be read without `gone`, and returns
/// the start of the next page. Tries the known leader first and then the other voters, because in a group
/// without a majority the voter with the newest log answers.
async fn ask_voters(
    core: &Rc<Core>,
    group: GroupId,
    gone: &[DiskIndex],
    from: Bytes,
) -> Result<Option<Bytes>, Refusal> {
    let leader = core.leading_core(group).map(|(_, disk)| disk);
    let mut voters = core.map.possible_voters(group);
    voters.sort_by_key(|voter| Some(*voter) != leader);
    let mut failure = Refusal::NotLeader;
    for replica in voters {
        let request = request::CheckWithout { group, replica, gone: gone.to_vec(), from: from.clone() };
        match partition::ask_replica(core, group, replica, request).await {
            Ok(NextPage(next)) => return Ok(next),
            Err(refusal @ Refusal::Object(ObjectError::Conflict(_) | ObjectError::Internal(_))) => {
                return Err(refusal);
            }
            Err(refusal @ Refusal::Object(_)) => failure = refusal,
            Err(_) => {}
        }
    }
    Err(failure)
}
