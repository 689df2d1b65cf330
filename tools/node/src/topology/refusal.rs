//! Builds the message that the operator sees when the planner refuses a topology change. No I/O.

use crate::text::escape::shell_word;
use buckets_admin_api::TopologyChange;
use buckets_engine::api::ObjectError;
use buckets_ring::TopologyJson;
use buckets_ring::plan::{Change, PlanError};
use std::collections::BTreeSet;

/// Returns a message that explains why a change cannot be made to `topology`, and what the operator can do.
pub(crate) fn of_plan(error: &PlanError, topology: &TopologyJson) -> String {
    let why = error.to_string();
    match error {
        // The planner's message suggests a command with an unquoted path, so the path is quoted for the shell
        // here.
        PlanError::KnownEndpoint(endpoint) => {
            let path = endpoint.path();
            why.replace(&format!("replace {path})"), &format!("replace {})", shell_word(path)))
        }
        PlanError::Outdated if !topology.waiting_disks().is_empty() => {
            let why = "new disks are still getting their share of the data; wait until `bucketsctl job list` shows no work, then try again";
            with_pause(why.to_owned(), topology)
        }
        PlanError::Outdated | PlanError::Moving { .. } => with_pause(why, topology),
        _ => why,
    }
}

/// Explains why a disk that is `missing` (out of service) cannot be removed. The planner does not know which
/// disks work, so it would advise to add a disk, or to wait for moves that need the missing disk.
pub(crate) fn of_missing_disk(
    change: &Change,
    error: &PlanError,
    topology: &TopologyJson,
    missing: &BTreeSet<u16>,
) -> Option<String> {
    let Change::RemoveDisks { disks } = change else { return None };
    let disk = topology.disk(*disks.iter().find(|disk| missing.contains(*disk))?)?;
    let endpoint = &disk.endpoint;
    let number = disk.number;
    match error {
        PlanError::TooFewLeft { set, coding, .. } => Some(format!(
            "set {set} needs {} disks for {coding}, so {endpoint} cannot be removed; bring the disk back, or mount an empty disk in \
             its place and run `bucketsctl disk replace {}` on its machine",
            coding.n(),
            shell_word(endpoint.path())
        )),
        PlanError::Outdated | PlanError::Moving { .. } if !disk.is_lost && !topology.throttle.paused => {
            Some(format!(
                "an earlier change is not finished, and may be waiting for {endpoint}; bring the disk back, or declare it lost with \
             `bucketsctl recover {number}` and then remove it"
            ))
        }
        _ => None,
    }
}

/// Explains a removal that is refused because a partition cannot tell whether it needs the `given_up` disks. The
/// partition may have no leader until these disks are declared lost, which can be undone and gives up no object.
pub(crate) fn of_unknown_need(
    change: &TopologyChange,
    error: &ObjectError,
    topology: &TopologyJson,
    given_up: &[u16],
) -> Option<String> {
    let (TopologyChange::RemoveDisks { .. }, ObjectError::Unavailable(why)) = (change, error) else {
        return None;
    };
    let is_not_lost = |disk: &&u16| topology.disk(**disk).is_some_and(|disk| !disk.is_lost);
    let disks: Vec<String> = given_up.iter().filter(is_not_lost).map(u16::to_string).collect();
    (!disks.is_empty()).then(|| {
        format!(
            "{why}: bring the disks back, or declare them lost with `bucketsctl recover {}` and then remove them",
            disks.join(" ")
        )
    })
}

/// Extends a `Conflict` error from the engine's planning of a rebalancing with a hint to resume moves, if
/// paused moves block an earlier change.
pub(crate) fn of_rebalancing(error: ObjectError, topology: &TopologyJson) -> ObjectError {
    match error {
        ObjectError::Conflict(why) => ObjectError::Conflict(with_pause(why, topology)),
        other => other,
    }
}

/// Appends a hint to `why` if the moves of an earlier change are paused, because waiting for that change
/// would not help.
fn with_pause(why: String, topology: &TopologyJson) -> String {
    let is_changing = topology.moves_under_way().next().is_some() || !topology.waiting_disks().is_empty();
    if topology.throttle.paused && is_changing {
        format!("{why}; moves are paused, so the earlier change ends only after `bucketsctl job resume`")
    } else {
        why
    }
}
