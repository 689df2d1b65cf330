//! Checks whether any object needs the disks that `disk replace` is about to abandon. An object can need
//! these disks even if enough other disks are left, because the other disks may be missing chunks.
//!
//! Invariant: if the chunks cannot be counted, a disk is abandoned only if no other disk of its partitions is
//! missing. That is safe because, with any code that has parity, a write reaches at least one more disk than a
//! read needs.

use super::super::CtlError;
use super::super::change::CHECK_TIMEOUT;
use super::running::Running;
use super::stopped::Stopped;
use crate::offline::OfflineEngine;
use buckets_admin_api::{DISKS_PARAMETER, DISPENSABLE_PATH};
use buckets_client::AdminClientError;
use buckets_engine::api::ObjectError;
use buckets_ring::TopologyJson;
use std::collections::BTreeSet;

/// Queries a running node, and fails if objects need the `lost` disks.
pub(super) fn ask_running(running: &Running, lost: &[u16]) -> Result<(), CtlError> {
    let disks = lost.iter().map(u16::to_string).collect::<Vec<_>>().join(",");
    let client = running.client.clone().with_answer_timeout(CHECK_TIMEOUT);
    match client.send("GET", DISPENSABLE_PATH, &[(DISKS_PARAMETER, &disks)], b"") {
        Ok(_) => Ok(()),
        Err(AdminClientError::Refused { status: 409, message, .. }) => {
            Err(refusal(message.trim_end_matches('.')))
        }
        Err(error) => Err(refusal(&error.to_string())),
    }
}

/// Fails if objects need the `lost` disks of a stopped node. The check opens the other disks as a start of
/// the node would. A dry run skips the check, and so avoids opening the disks, if `is_only_one_missing` is
/// true.
pub(super) fn ask_stopped(stopped: &Stopped, lost: &[u16], is_dry_run: bool) -> Result<(), CtlError> {
    let is_only_one = is_only_one_missing(&stopped.topology, lost, &stopped.silent);
    if is_dry_run && is_only_one {
        return Ok(());
    }
    let unknown = match OfflineEngine::start(&stopped.disks) {
        Ok(engine) => {
            let answer = engine.check_dispensable(lost);
            engine.end();
            match answer {
                Ok(()) => return Ok(()),
                Err(ObjectError::Conflict(why)) => return Err(refusal(&why)),
                Err(error) => error.to_string(),
            }
        }
        Err(error) => format!("the other disks cannot be examined ({error})"),
    };
    if is_only_one { Ok(()) } else { Err(refusal(&unknown)) }
}

/// Returns whether every partition that uses a `lost` disk has at most one place (chunk slot) that is lost,
/// unreadable or being moved. `silent` contains the disks that cannot be read, or on which an unknown set of
/// chunks is missing.
fn is_only_one_missing(topology: &TopologyJson, lost: &[u16], silent: &BTreeSet<u16>) -> bool {
    let is_missing = |disk: u16| lost.contains(&disk) || silent.contains(&disk);
    let mut layouts = topology.partitions.iter().flat_map(|partition| partition.layouts());
    layouts.all(|(_, places)| {
        let missing = places.iter().filter(|place| is_missing(place.disk) || place.moving.is_some());
        missing.count() <= 1 || !places.iter().any(|place| place.disks().any(|disk| lost.contains(&disk)))
    })
}

fn refusal(why: &str) -> CtlError {
    CtlError::Other(format!(
        "nothing was replaced: {why}; bring the former disks back, or try again when the repairs have ended. If the disks are permanently \
         lost, repeat the command with --accept-loss to give up the objects that cannot be read"
    ))
}
