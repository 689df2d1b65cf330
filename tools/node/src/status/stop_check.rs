//! Determines whether a node may be stopped.
//!
//! Invariant: a disk counts as unavailable if it is not known to be in service, or if its node is also being
//! drained. Disks that were declared lost do not vote. No I/O.

use buckets_admin_api::{
    DiskCondition, DiskInfo, DrainState, NodeCondition, NodeInfo, RepairInfo, ServerInfo, SetInfo, StopCheck,
};
use buckets_ring::Coding;
use std::collections::BTreeSet;

/// Determines whether `node` may be stopped, and how that would affect reads and writes.
pub(crate) fn stop_check(info: &ServerInfo, node: &NodeInfo) -> StopCheck {
    let absence = Absence::for_node(info, &node.name, |disk| disk.condition.is_in_service());
    let is_needed = !absence.broken.is_empty();
    // A replica that is far behind acknowledges no write until it has caught up. So `node` counts as drained
    // only if writes can continue without `node` and without the disks of such replicas.
    let is_current = |disk: &DiskInfo| disk.condition.is_in_service() && disk.entries_behind == 0;
    let drain = match drain_state(info, node) {
        DrainState::Drained
            if !is_needed && !Absence::for_node(info, &node.name, is_current).broken.is_empty() =>
        {
            DrainState::CatchingUp
        }
        DrainState::Drained if !is_needed && node.needed_by_uploads > 0 => {
            DrainState::Uploading { uploads: node.needed_by_uploads, wait_seconds: None }
        }
        drain => drain,
    };
    StopCheck {
        drain,
        is_needed,
        effect: absence.effect(),
        writes_tolerate: absence.writes_tolerate,
        reads_tolerate: absence.reads_tolerate,
    }
}

/// Returns the progress of a node's drain.
fn drain_state(info: &ServerInfo, node: &NodeInfo) -> DrainState {
    match (node.condition, node.leads) {
        (NodeCondition::Up, Some(_)) => DrainState::NotDrained,
        (NodeCondition::Draining, Some(0)) => {
            // The drain is complete only when no object is missing chunks, because such an object might be
            // unreadable without this node's chunks.
            let is_known = |repairs: &RepairInfo| repairs.is_complete() && repairs.places_in_doubt() == 0;
            let known = info.repairs.filter(is_known);
            match known.map(|repairs| repairs.parts_lacking()) {
                Some(0) => DrainState::Drained,
                parts => DrainState::Repairing { parts },
            }
        }
        (_, leads) => DrainState::Leading { leads },
    }
}

/// The failures that the deployment tolerates while a node is stopped.
#[derive(Debug)]
struct Absence {
    /// How many more disks of a set may fail while all writes are still accepted, or `None` if some writes
    /// would already be refused.
    writes_tolerate: Option<u8>,
    /// How many more disks of a set may fail while all data stays readable, or `None` if some data would
    /// already be unreadable.
    reads_tolerate: Option<u8>,
    /// The sets that have disks on the node and that would lose reads or writes.
    broken: Vec<BrokenSet>,
}

/// A set that would lose reads or writes without the node.
#[derive(Debug)]
struct BrokenSet {
    set: u16,
    erasure: Coding,
    /// How many disks would be left in the set's worst partition. The field `needed` is how many that
    /// partition needs for writes or, if `is_readable` is false, for reads.
    left: u8,
    needed: u8,
    is_readable: bool,
    /// The set's disks on other nodes that are unavailable or about to stop.
    gone: Vec<String>,
}

impl Absence {
    /// Computes what the deployment tolerates while `node` is stopped. `writable` returns whether a disk
    /// counts for writes.
    fn for_node(info: &ServerInfo, node: &str, writable: fn(&DiskInfo) -> bool) -> Absence {
        let will_stop = |disk: &DiskInfo| {
            let node_named = |name: &str| info.nodes.iter().find(|node| node.name == name);
            let condition = disk.node.as_deref().and_then(node_named).map(|node| node.condition);
            disk.node.as_deref() == Some(node) || condition == Some(NodeCondition::Draining)
        };
        let mut absence =
            Absence { writes_tolerate: Some(u8::MAX), reads_tolerate: Some(u8::MAX), broken: Vec::new() };
        let disks = || info.disks();
        let readable = |disk: &DiskInfo| disk.condition == DiskCondition::Ok;
        let remaining = |is_usable: fn(&DiskInfo) -> bool| -> BTreeSet<u16> {
            disks().filter(|disk| !will_stop(disk) && is_usable(disk)).map(|disk| disk.number).collect()
        };
        let for_reads = remaining(readable);
        let for_writes = remaining(writable);
        let lost: BTreeSet<u16> = disks().filter(|disk| disk.lost).map(|disk| disk.number).collect();
        let codes = info.sets.iter().flat_map(|set| {
            let former = set.former_codes.iter();
            let former = former.map(|former| (former.erasure, &former.placements, former.has_voters));
            [(set.erasure, &set.placements, true)].into_iter().chain(former).map(move |code| (set, code))
        });
        for (set, (erasure, placements, has_voters)) in codes {
            let of_reads = (
                placements.readable(erasure, |disk| for_reads.contains(&disk)),
                erasure.n() - erasure.read_failures_tolerated(),
            );
            let of_writes = if has_voters {
                placements.writable(erasure, |disk| for_writes.contains(&disk), |disk| lost.contains(&disk))
            } else {
                // A former erasure code without voters receives no writes, so it does not limit them.
                (u8::MAX, 0)
            };
            let tolerated = |(left, needed): (u8, u8)| left.checked_sub(needed);
            let reads = tolerated(of_reads);
            let writes = tolerated(of_writes);
            absence.reads_tolerate = absence.reads_tolerate.min(reads);
            absence.writes_tolerate = absence.writes_tolerate.min(writes);
            let has_node = set.disks.iter().any(|disk| disk.node.as_deref() == Some(node));
            if has_node && (reads.is_none() || writes.is_none()) {
                let is_readable = reads.is_some();
                let (left, needed) = if is_readable { of_writes } else { of_reads };
                let gone = |disk: &&DiskInfo| {
                    disk.node.as_deref() != Some(node) && (will_stop(disk) || !readable(disk))
                };
                absence.broken.push(BrokenSet {
                    set: set.set,
                    erasure,
                    left,
                    needed,
                    is_readable,
                    gone: gone_disks(set, gone),
                });
            }
        }
        absence
    }

    /// Describes how stopping the node affects reads and writes.
    fn effect(&self) -> String {
        // Losing reads is worse than losing writes.
        let Some(worst) = self.broken.iter().min_by_key(|set| (set.is_readable, set.set)) else {
            return self.tolerance();
        };
        let BrokenSet { set, erasure, left, needed, is_readable, gone } = worst;
        let cost = if *is_readable { "would refuse writes" } else { "could not be read" };
        let found = if gone.is_empty() {
            "all other disks are in service: the deployment cannot tolerate the loss of this node".to_owned()
        } else {
            format!(
                "first bring back or replace the disks that are out of service, rebuilding, or on a draining node: {}",
                gone.join(", ")
            )
        };
        format!(
            "without it set {set} ({erasure}) {cost}: {left} of {} disks of some objects would be left, {needed} are needed; {found}",
            erasure.n()
        )
    }

    /// Describes which further failures are tolerated while the node is stopped. Used if no set with disks on
    /// the node would lose reads or writes.
    fn tolerance(&self) -> String {
        let more = match (self.writes_tolerate, self.reads_tolerate) {
            (_, None) => return "some data cannot be read, with or without it".to_owned(),
            (None, Some(_)) => return "some writes are refused, with or without it".to_owned(),
            (Some(writes), Some(reads)) => writes.min(reads),
        };
        let may_fail = match more {
            0 => "but no other disk of a set may fail in the meantime".to_owned(),
            1 => "and 1 more disk of a set may fail in the meantime".to_owned(),
            _ => format!("and {more} more disks of a set may fail in the meantime"),
        };
        format!("reads and writes continue without it, {may_fail}")
    }
}

fn gone_disks(set: &SetInfo, is_gone: impl Fn(&&DiskInfo) -> bool) -> Vec<String> {
    set.disks.iter().filter(is_gone).map(|disk| disk.endpoint.clone()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::info;
    use buckets_admin_api::{FormerCode, Placements};

    /// 2+4 on three nodes, two disks each: a voter majority is 4 of 6.
    fn three_nodes(coding: &str) -> ServerInfo {
        let mut info = info([DiskCondition::Ok; 4]);
        let mut third = info.nodes[1].clone();
        third.name = "n3:9100".to_owned();
        info.nodes.push(third);
        let set = &mut info.sets[0];
        set.erasure = coding.parse().unwrap();
        for number in 4..6 {
            set.disks.push(DiskInfo { number, ..set.disks[0].clone() });
        }
        for disk in &mut set.disks {
            let node = format!("n{}:9100", disk.number % 3 + 1);
            disk.endpoint = format!("{node}/mnt/disk{}", disk.number);
            disk.node = Some(node);
        }
        set.placements = Placements::new([(0..6).collect()]);
        info
    }

    fn check(info: &ServerInfo, node: &str) -> StopCheck {
        stop_check(info, info.nodes.iter().find(|known| known.name == node).unwrap())
    }

    fn tolerances(check: &StopCheck) -> (Option<u8>, Option<u8>) {
        (check.writes_tolerate, check.reads_tolerate)
    }

    #[test]
    fn a_node_within_the_tolerance_is_not_needed() {
        let tolerated = check(&three_nodes("4+2"), "n2:9100");
        assert_eq!((tolerances(&tolerated), tolerated.is_needed), ((Some(0), Some(0)), false));
        let expected =
            "reads and writes continue without it, but no other disk of a set may fail in the meantime";
        assert_eq!(tolerated.effect, expected);
        let tolerated = check(&three_nodes("2+4"), "n2:9100");
        assert_eq!((tolerances(&tolerated), tolerated.is_needed), ((Some(0), Some(1)), false));
    }

    #[test]
    fn disks_that_are_gone_already_count() {
        for condition in
            [DiskCondition::Missing, DiskCondition::Fenced, DiskCondition::Damaged, DiskCondition::Unknown]
        {
            let mut info = three_nodes("4+2");
            info.sets[0].disks[2].condition = condition;
            let StopCheck { is_needed, effect, .. } = check(&info, "n2:9100");
            let expected = "without it set 0 (4+2) could not be read: 3 of 6 disks of some objects would be left, 4 are needed";
            assert!(is_needed && effect.starts_with(expected), "{effect}");
            assert!(effect.ends_with("draining node: n3:9100/mnt/disk2"), "{effect}");
            // The node's own missing disks make no difference.
            assert!(!check(&info, "n3:9100").is_needed);
        }
    }

    #[test]
    fn disks_that_were_declared_lost_do_not_vote() {
        let mut info = three_nodes("2+4");
        info.sets[0].disks[2].condition = DiskCondition::Missing;
        let needed = check(&info, "n2:9100");
        assert_eq!((tolerances(&needed), needed.is_needed), ((None, Some(0)), true));
        assert!(needed.effect.contains(" 3 of 6 disks of some objects would be left, 4 are needed; "));
        info.sets[0].disks[2].lost = true;
        let not_needed = check(&info, "n2:9100");
        assert_eq!((tolerances(&not_needed), not_needed.is_needed), ((Some(0), Some(0)), false));
    }

    #[test]
    fn a_rebuilding_disk_counts_for_writes_but_not_for_reads() {
        let mut info = three_nodes("4+2");
        info.sets[0].disks[2].condition = DiskCondition::Rebuilding;
        let check = check(&info, "n2:9100");
        assert_eq!((tolerances(&check), check.is_needed), ((Some(0), None), true));
        assert!(check.effect.contains("could not be read"), "{}", check.effect);
    }

    #[test]
    fn two_nodes_are_not_drained_at_the_same_time() {
        let mut info = three_nodes("4+2");
        info.nodes[0].condition = NodeCondition::Draining;
        let StopCheck { is_needed, effect, .. } = check(&info, "n2:9100");
        assert!(
            is_needed
                && effect.contains("2 of 6 disks")
                && effect.ends_with("n1:9100/mnt/disk0, n1:9100/mnt/disk3"),
            "{effect}"
        );
        // Draining the same node again is allowed.
        assert!(!check(&info, "n1:9100").is_needed);
    }

    #[test]
    fn objects_with_a_former_code_have_to_stay_readable() {
        let mut info = three_nodes("4+2");
        assert!(!check(&info, "n2:9100").is_needed);
        let erasure = "5+1".parse().unwrap();
        let placements = Placements::new([(0..6).collect()]);
        info.sets[0].former_codes.push(FormerCode { erasure, placements, has_voters: false });
        let needed = check(&info, "n2:9100");
        assert_eq!((tolerances(&needed), needed.is_needed), ((Some(0), None), true));
        let expected =
            "set 0 (5+1) could not be read: 4 of 6 disks of some objects would be left, 5 are needed";
        assert!(needed.effect.contains(expected), "{}", needed.effect);
        info.sets[0].former_codes[0].has_voters = true;
        assert_eq!(check(&info, "n2:9100").writes_tolerate, None);
    }

    #[test]
    fn a_node_is_needed_for_writes_alone() {
        // 2+2 on two nodes.
        let StopCheck { is_needed, effect, .. } = check(&info([DiskCondition::Ok; 4]), "n2:9100");
        let expected = "without it set 0 (2+2) would refuse writes: 2 of 4 disks of some objects would be left, 3 are needed";
        assert!(is_needed && effect.starts_with(expected), "{effect}");
        assert!(effect.ends_with("cannot tolerate the loss of this node"), "{effect}");
        // A broken set without disks of the node does not matter.
        let mut info = three_nodes("4+2");
        let mut other = info.sets[0].clone();
        other.set = 1;
        other.disks.iter_mut().for_each(|disk| disk.number += 6);
        other.placements = Placements::new([(6..12).collect()]);
        other.disks.iter_mut().for_each(|disk| disk.node = Some("n1:9100".to_owned()));
        other.disks.iter_mut().for_each(|disk| disk.condition = DiskCondition::Missing);
        info.sets.push(other);
        let check = check(&info, "n2:9100");
        assert_eq!((check.is_needed, check.reads_tolerate), (false, None));
        assert_eq!(check.effect, "some data cannot be read, with or without it");
    }

    #[test]
    fn a_drained_node_waits_for_lagging_disks_that_writes_would_need() {
        let drain = |lagging: usize| {
            let mut info = three_nodes("4+2");
            (info.nodes[1].condition, info.nodes[1].leads) = (NodeCondition::Draining, Some(0));
            info.repairs = Some(RepairInfo::default());
            info.sets[0].disks[lagging].entries_behind = 50_000;
            let check = check(&info, "n2:9100");
            assert!(!check.is_needed);
            check.drain
        };
        assert_ne!(drain(0), DrainState::Drained);
        // The node's own disks are not needed.
        assert_eq!(drain(1), DrainState::Drained);
    }

    #[test]
    fn a_drained_node_waits_for_the_uploads_that_need_it() {
        let mut info = three_nodes("4+2");
        (info.nodes[1].condition, info.nodes[1].leads) = (NodeCondition::Draining, Some(0));
        info.repairs = Some(RepairInfo::default());
        info.nodes[0].needed_by_uploads = 5;
        assert_eq!(check(&info, "n2:9100").drain, DrainState::Drained);
        info.nodes[1].needed_by_uploads = 2;
        assert_eq!(check(&info, "n2:9100").drain, DrainState::Uploading { uploads: 2, wait_seconds: None });
    }

    #[test]
    fn a_drained_node_may_be_stopped_once_no_object_lacks_chunks() {
        let mut info = three_nodes("4+2");
        let mut drain = |condition, leads, repairs: Option<RepairInfo>| {
            (info.nodes[1].condition, info.nodes[1].leads, info.repairs) = (condition, leads, repairs);
            check(&info, "n2:9100").drain
        };
        let moving = RepairInfo { parts_to_repair: 3, parts_to_move: 3, ..RepairInfo::default() };
        let lacking = RepairInfo { parts_to_repair: 4, ..moving };
        let unknown = RepairInfo { nodes_unknown: 1, ..moving };
        let unread = RepairInfo { partitions_unknown: 1, ..moving };
        let draining = NodeCondition::Draining;
        assert_eq!(drain(NodeCondition::Up, Some(0), Some(moving)), DrainState::NotDrained);
        assert_eq!(drain(draining, Some(2), Some(moving)), DrainState::Leading { leads: Some(2) });
        assert_eq!(drain(draining, None, Some(moving)), DrainState::Leading { leads: None });
        assert_eq!(
            drain(NodeCondition::Unreachable, None, Some(moving)),
            DrainState::Leading { leads: None }
        );
        assert_eq!(drain(draining, Some(0), Some(moving)), DrainState::Drained);
        assert_eq!(drain(draining, Some(0), Some(lacking)), DrainState::Repairing { parts: Some(1) });
        assert_eq!(drain(draining, Some(0), Some(unknown)), DrainState::Repairing { parts: None });
        assert_eq!(drain(draining, Some(0), Some(unread)), DrainState::Repairing { parts: None });
        let unlisted = RepairInfo { places_unlisted: 1, ..moving };
        assert_eq!(drain(draining, Some(0), Some(unlisted)), DrainState::Repairing { parts: None });
        let only_moving = RepairInfo { places_only_moving: 1, ..unlisted };
        assert_eq!(drain(draining, Some(0), Some(only_moving)), DrainState::Drained);
        assert_eq!(drain(draining, Some(0), None), DrainState::Repairing { parts: None });
    }
}
