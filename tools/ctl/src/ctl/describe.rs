//! Texts and tables for nodes, disks and repairs, shared by several commands.

use super::or_unknown;
use super::progress::{pace, seconds_left};
use super::table::Table;
use super::terminal::Look;
use super::watch::RepairRate;
use buckets_admin_api::{
    DiskCondition, DiskInfo, DomainFailures, FullnessInfo, NodeCondition, NodeFailures, NodeInfo, RecodedSet,
    RepairInfo, ServerInfo, WorkState, WorkStatus,
};
use buckets_ring::topology::{FailureDomain, NodeLabels};
use buckets_tools_node::text::age::duration;
use buckets_tools_node::text::size::ByteSize;
use serde::Serialize;
use std::io::{self, Write};

/// A disk and the number of its set.
#[derive(Serialize)]
pub(super) struct DiskRow {
    pub(super) set: u16,
    #[serde(flatten)]
    pub(super) disk: DiskInfo,
}

/// All disks, ordered by node and path.
pub(super) fn disk_rows(info: &ServerInfo) -> Vec<DiskRow> {
    let disks = info.sets.iter().flat_map(|set| set.disks.iter().map(|disk| (set.set, disk)));
    let mut rows: Vec<DiskRow> = disks.map(|(set, disk)| DiskRow { set, disk: disk.clone() }).collect();
    rows.sort_by(|a, b| (&a.disk.node, &a.disk.path).cmp(&(&b.disk.node, &b.disk.path)));
    rows
}

pub(super) fn disk_table(rows: &[DiskRow]) -> Table {
    let mut table = Table::new(&[
        "NODE", "PATH", ">SET", ">DISK", "STATE", ">SIZE", ">FREE", ">READ", ">WRITE", ">FLUSH", ">WEAR",
        ">DAMAGE", "REASON",
    ]);
    let latency = |micros: Option<u64>| micros.map_or_else(|| "-".to_owned(), short_time);
    for DiskRow { set, disk } in rows {
        table.row(vec![
            disk.node.clone().unwrap_or_else(|| "-".to_owned()),
            disk.path.clone(),
            set.to_string(),
            disk.number.to_string(),
            disk_state(disk),
            or_unknown(disk.total_bytes.map(ByteSize)),
            or_unknown(disk.free_bytes.map(ByteSize)),
            latency(disk.latency.read_micros),
            latency(disk.latency.write_micros),
            latency(disk.latency.flush_micros),
            or_unknown(disk.health.wear_percent.map(|percent| format!("{percent} %"))),
            or_unknown(disk.damage_found),
            if disk.condition == DiskCondition::Ok { String::new() } else { disk_reason(disk).to_owned() },
        ]);
    }
    table
}

pub(super) fn disk_state(disk: &DiskInfo) -> String {
    let mut state = disk.condition.to_string();
    match disk.fullness {
        FullnessInfo::Full => state.push_str(", FULL"),
        FullnessInfo::NearlyFull => state.push_str(", nearly full"),
        FullnessInfo::HasSpace | FullnessInfo::Unknown => {}
    }
    for (is_so, text) in [
        (disk.lost, ", lost"),
        (disk.draining, ", being removed"),
        (disk.slow, ", slow"),
        (disk.health.failing == Some(true), ", FAILING"),
    ] {
        state.push_str(if is_so { text } else { "" });
    }
    if disk.entries_behind > 0 {
        state.push_str(&format!(", {} log entries behind", disk.entries_behind));
    }
    let is_lost =
        matches!(disk.condition, DiskCondition::Missing | DiskCondition::Fenced | DiskCondition::Damaged);
    if is_lost || disk.fullness == FullnessInfo::Full || disk.health.failing == Some(true) {
        Look::Bad.paint(&state)
    } else if state == DiskCondition::Ok.to_string() {
        state
    } else {
        Look::Warning.paint(&state)
    }
}

/// Returns the reason why the condition of a disk is not ok.
fn disk_reason(disk: &DiskInfo) -> &str {
    disk.reason.as_deref().unwrap_or("the server gave no reason")
}

pub(super) fn node_table(nodes: &[NodeInfo]) -> Table {
    let mut table = Table::new(&[
        "NODE",
        "ZONE/RACK",
        "STATE",
        "VERSION",
        ">UP",
        ">LEADS",
        ">CORES",
        ">DISKS",
        ">ROUND TRIP",
    ]);
    for node in nodes {
        table.row(vec![
            node.name.clone(),
            location(&node.labels),
            node_state(node),
            or_unknown(node.version.as_ref()),
            or_unknown(node.uptime_seconds.map(duration)),
            or_unknown(node.leads),
            or_unknown(node.cores),
            format!("{}/{}", node.disks_in_service, node.disks_total),
            round_trip(node),
        ]);
    }
    table
}

fn location(labels: &NodeLabels) -> String {
    let parts: Vec<&str> = [&labels.zone, &labels.rack].into_iter().flatten().map(String::as_str).collect();
    if parts.is_empty() { "-".to_owned() } else { parts.join("/") }
}

pub(super) fn node_state(node: &NodeInfo) -> String {
    let mut state = node.condition.to_string();
    match (node.own, node.slow) {
        (_, true) => state.push_str(", slow"),
        (true, _) => state.push_str(", queried"),
        _ => {}
    }
    match node.clock_error_seconds {
        Some(ahead @ 1..) => state.push_str(&format!(", CLOCK {ahead} s AHEAD")),
        Some(behind @ ..=-1) => state.push_str(&format!(", CLOCK {} s BEHIND", behind.unsigned_abs())),
        _ => {}
    }
    match node.condition {
        NodeCondition::Unreachable => Look::Bad.paint(&state),
        NodeCondition::Up if !node.slow && node.clock_error_seconds.unwrap_or(0) == 0 => state,
        _ => Look::Warning.paint(&state),
    }
}

pub(super) fn round_trip(node: &NodeInfo) -> String {
    if node.own { "-".to_owned() } else { or_unknown(node.round_trip_micros.map(short_time)) }
}

/// Formats microseconds as milliseconds, such as `12.3 ms`, or as seconds if the time is 10 s or more.
pub(super) fn millis(us: u64) -> String {
    match us {
        0..10_000_000 => format!("{:.1} ms", us as f64 / 1000.0),
        _ => format!("{:.1} s", us as f64 / 1_000_000.0),
    }
}

/// Formats the bucket and key of a request as `bucket/key` with a leading space. Returns an empty string if
/// there is no bucket.
pub(super) fn subject(bucket: &str, key: &str) -> String {
    match (bucket, key) {
        ("", _) => String::new(),
        (bucket, "") => format!(" {bucket}"),
        (bucket, key) => format!(" {bucket}/{key}"),
    }
}

/// Formats a short duration, such as `412 us` or `12.3 ms`.
fn short_time(micros: u64) -> String {
    match micros {
        0..1000 => format!("{micros} us"),
        _ => millis(micros),
    }
}

/// Describes how much is left to repair, and the rate of repairs.
pub(super) fn repairs(repairs: &RepairInfo, status: &WorkStatus, rate: Option<&RepairRate>) -> String {
    let mut texts = Vec::new();
    if repairs.parts_to_repair == 0 || status.state == WorkState::Waiting {
        texts.push(status.text.clone());
    }
    if repairs.parts_to_repair > 0 {
        texts.push(format!("{} to repair", left_to_repair(repairs)));
    }
    if repairs.chunks_repaired > 0 {
        texts.push(repaired(repairs));
    }
    if let Some(rate) = rate.filter(|rate| rate.bytes_per_second > 0 || repairs.parts_to_repair > 0) {
        // The rate includes moves, which continue even when nothing is left to repair.
        texts.push(pace(ByteSize(rate.bytes_per_second), rate.seconds_left));
    }
    if repairs.entries_behind > 0 {
        let mut lag = format!("disks are {} log entries behind", repairs.entries_behind);
        if let Some(per_second) = rate.map(|rate| rate.entries_per_second).filter(|rate| *rate > 0) {
            let left = seconds_left(repairs.entries_behind, per_second);
            lag.push_str(&format!(" ({})", pace(per_second, left)));
        }
        texts.push(lag);
    }
    for (count, what) in [(repairs.nodes_unknown, "node"), (repairs.partitions_unknown, "partition")] {
        match count {
            0 => {}
            1 => texts.push(format!("1 {what} did not report")),
            count => texts.push(format!("{count} {what}s did not report")),
        }
    }
    texts.join(", ")
}

/// Describes how many chunks and bytes have been repaired or moved.
pub(super) fn repaired(repairs: &RepairInfo) -> String {
    format!(
        "{} chunks ({}) repaired since the start",
        repairs.chunks_repaired,
        ByteSize(repairs.bytes_repaired)
    )
}

/// Describes the number and total size of the parts that need repair.
pub(super) fn left_to_repair(repairs: &RepairInfo) -> String {
    let more_than = if repairs.more_parts { "more than " } else { "" };
    format!("{more_than}{}{}", parts(Some(repairs.parts_to_repair)), in_brackets(repairs.bytes_to_repair))
}

/// Formats a number of parts for users. A part is the unit of repair: the body of an object, one part of a
/// multipart upload, or a pack of small objects.
pub(super) fn parts(count: Option<u64>) -> String {
    match count {
        Some(1) => "1 object or upload part".to_owned(),
        count => format!("{} objects or upload parts", or_unknown(count)),
    }
}

/// Formats a number of pieces. A piece is the data that one disk stores for one partition.
pub(super) fn pieces(count: u64) -> String {
    match count {
        1 => "1 piece of data".to_owned(),
        count => format!("{count} pieces of data"),
    }
}

/// Describes the progress of partition splits. Returns `None` if no splits are pending.
pub(super) fn splits(info: &ServerInfo) -> Option<String> {
    let partitions = &info.partitions;
    if partitions.splits_left == 0 {
        return None;
    }
    let waits = if partitions.is_splitting { "" } else { ", waiting" };
    Some(format!(
        "splitting partitions: {} of {}{waits}",
        partitions.count,
        partitions.count + partitions.splits_left
    ))
}

/// Describes how many more disks of a set can fail without data loss. `tolerated` is `None` if too many disks
/// are already out of service.
pub(super) fn further_failures(tolerated: Option<u8>) -> String {
    match tolerated {
        Some(0) => "no further disk can fail without data loss".to_owned(),
        Some(1) => "1 more disk can fail without data loss".to_owned(),
        Some(more) => format!("{more} more disks can fail without data loss"),
        None => "SOME DATA CANNOT BE READ".to_owned(),
    }
}

/// Returns a sentence that states how many nodes may fail.
pub(super) fn tolerance(NodeFailures { reads_and_writes, reads }: NodeFailures) -> String {
    let any = |count: usize| match count {
        0 => None,
        1 => Some("any node".to_owned()),
        _ => Some(format!("any {count} nodes at once")),
    };
    may_fail(any(reads_and_writes), any(reads))
}

/// Returns a sentence that states whether a node, a rack or a zone may fail. The sentence also mentions if
/// the different sizes of the nodes, racks or zones limit this tolerance.
pub(super) fn domain_tolerance(tolerated: DomainFailures) -> String {
    let DomainFailures { reads_and_writes, reads, is_limited_by_space } = tolerated;
    let any = |kind: FailureDomain| match kind {
        FailureDomain::Zone => "any zone".to_owned(),
        FailureDomain::Rack => "any rack".to_owned(),
        FailureDomain::Node => "any node".to_owned(),
    };
    let why = if is_limited_by_space {
        " (more would be possible if all nodes, racks and zones were of similar size)"
    } else {
        ""
    };
    may_fail(reads_and_writes.map(any), reads.map(any)) + why
}

fn may_fail(reads_and_writes: Option<String>, reads: Option<String>) -> String {
    match (reads_and_writes, reads) {
        (None, None) => "the loss of one node can make data unavailable".to_owned(),
        (None, Some(reads)) => {
            format!("{reads} may fail: everything can be read, but some writes are refused")
        }
        (Some(both), Some(reads)) if both != reads => {
            format!("{both} may fail: reads and writes continue; {reads}: everything can be read")
        }
        (Some(both), _) => format!("{both} may fail: reads and writes continue"),
    }
}

/// Describes how much data remains to be rewritten with a new erasure code, in one sentence per set. The last
/// sentence also includes the rate.
pub(super) fn recoded(
    sets: &[RecodedSet],
    repairs: Option<&RepairInfo>,
    rate: Option<&RepairRate>,
) -> Vec<String> {
    let set = |RecodedSet { set, from, to, partitions, .. }: &RecodedSet| {
        format!("set {set} gets {to} instead of {from}: {partitions} partitions left")
    };
    let mut parts: Vec<String> = sets.iter().map(set).collect();
    let Some(last) = parts.last_mut() else { return parts };
    if let Some(repairs) = repairs {
        last.push_str(&format!(
            "{}, {} written",
            in_brackets(repairs.bytes_to_recode),
            ByteSize(repairs.bytes_recoded)
        ));
    }
    if let Some(rate) = rate {
        let per_second = ByteSize(rate.recoded_bytes_per_second);
        last.push_str(&format!(", {}", pace(per_second, rate.recode_seconds_left)));
    }
    parts
}

/// Formats a size in parentheses with a leading space, such as ` (5 GiB)`. Returns an empty string for 0,
/// which means that the size is not known yet.
pub(super) fn in_brackets(bytes: u64) -> String {
    if bytes == 0 { String::new() } else { format!(" ({})", ByteSize(bytes)) }
}

/// Lists the objects that cannot be repaired, followed by advice for the operator.
pub(super) fn write_unreadable(out: &mut dyn Write, objects: &[String]) -> io::Result<()> {
    if objects.is_empty() {
        return Ok(());
    }
    writeln!(out, "these objects cannot be repaired (there may be more):")?;
    objects.iter().try_for_each(|object| writeln!(out, "  {object}"))?;
    writeln!(
        out,
        "bring back the disks that have their chunks. Only if these disks are permanently lost, remove or replace them, delete these \
         versions and abort these uploads. If no disk is missing, sectors are damaged: upload the objects again, or delete them"
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use buckets_tools_node::fixture::{info, written};

    #[test]
    fn disks_are_listed_by_node_and_unknown_values_are_marked() {
        use DiskCondition::{Missing, Ok};
        let mut info = info([Ok, Ok, Missing, Ok]);
        info.sets[0].disks[2].damage_found = None;
        info.sets[0].disks[3].fullness = FullnessInfo::Full;
        let text = written(|out| disk_table(&disk_rows(&info)).write(out));
        let expected = "\
NODE     PATH        SET  DISK  STATE      SIZE     FREE    READ    WRITE  FLUSH  WEAR  DAMAGE  REASON
n1:9100  /mnt/disk0    0     0  ok        1 GiB  512 MiB       -        -      -     ?       3
n1:9100  /mnt/disk2    0     2  missing       ?        ?       -        -      -     ?       ?  /mnt/disk2 failed
n2:9100  /mnt/disk1    0     1  ok, slow  1 GiB  512 MiB  412 us  12.3 ms      -   7 %       3
n2:9100  /mnt/disk3    0     3  ok, FULL  1 GiB  512 MiB       -        -      -     ?       3
";
        assert_eq!(text, expected);
    }

    #[test]
    fn round_trips_are_short_and_unknown_ones_are_marked() {
        let mut node = info([DiskCondition::Ok; 4]).nodes.remove(1);
        let mut shown = |micros| {
            node.round_trip_micros = micros;
            round_trip(&node)
        };
        assert_eq!(shown(Some(412)), "412 us");
        assert_eq!(shown(Some(12_345)), "12.3 ms");
        assert_eq!(shown(None), "?");
    }

    #[test]
    fn repairs_have_an_estimated_end_if_they_make_progress() {
        let left = RepairInfo {
            parts_to_repair: 300,
            bytes_to_repair: 5 << 30,
            nodes_unknown: 1,
            ..RepairInfo::default()
        };
        let status = info([DiskCondition::Ok; 4]).repair_status();
        let text = |rate: Option<RepairRate>| repairs(&left, &status, rate.as_ref());
        assert_eq!(text(None), "300 objects or upload parts (5 GiB) to repair, 1 node did not report");
        let rate = |bytes_per_second, seconds_left| RepairRate {
            bytes_per_second,
            seconds_left,
            ..RepairRate::default()
        };
        assert!(text(Some(rate(64 << 20, Some(90)))).contains(", 64 MiB/s, done in about 1 min 30 s, "));
        assert!(text(Some(rate(64 << 20, None))).contains(", 64 MiB/s, 1 node"));
        assert!(text(Some(rate(0, None))).contains(", 0 B/s, 1 node"));
        let only_moves = repairs(&RepairInfo::default(), &status, Some(&rate(64 << 20, Some(0))));
        assert!(
            only_moves.starts_with("nothing to repair, ") && only_moves.ends_with(", 64 MiB/s"),
            "{only_moves}"
        );
        assert!(
            left_to_repair(&RepairInfo { more_parts: true, ..left }).starts_with("more than 300 objects")
        );
    }

    #[test]
    fn a_change_of_the_code_has_an_estimated_end() {
        let set = RecodedSet {
            set: 1,
            from: "2+2".parse().unwrap(),
            to: "4+2".parse().unwrap(),
            partitions: 7,
            nodes_may_fail: None,
        };
        let left = RepairInfo { bytes_to_recode: 5 << 30, bytes_recoded: 1 << 30, ..RepairInfo::default() };
        let rate = RepairRate {
            recoded_bytes_per_second: 64 << 20,
            recode_seconds_left: Some(90),
            ..RepairRate::default()
        };
        let expected = "set 1 gets 4+2 instead of 2+2: 7 partitions left (5 GiB), 1 GiB written, 64 MiB/s, done in about 1 min 30 s";
        assert_eq!(recoded(&[set], Some(&left), Some(&rate)), [expected]);
        assert!(recoded(&[], Some(&left), Some(&rate)).is_empty());
    }

    #[test]
    fn moves_and_rebuilds_say_that_they_wait_for_uploads() {
        let mut info = info([DiskCondition::Rebuilding; 4]);
        info.moves = 2;
        info.repairs = Some(RepairInfo { moves_awaiting_uploads: 1, ..RepairInfo::default() });
        let waits = "waits for uploads that began before the move";
        assert_eq!([info.judge().moves.text, info.repair_status().text], [waits; 2]);
        info.repairs = info.repairs.map(|repairs| RepairInfo { parts_to_repair: 1, ..repairs });
        assert_eq!(info.judge().moves.state, WorkState::Running);
    }

    #[test]
    fn the_lag_of_disks_is_shown() {
        let lag = RepairInfo { entries_behind: 9000, ..RepairInfo::default() };
        let status = info([DiskCondition::Rebuilding; 4]).repair_status();
        assert!(repairs(&lag, &status, None).starts_with("looking for chunks missing on the new disks, "));
        assert!(repairs(&lag, &status, None).ends_with(", disks are 9000 log entries behind"));
        let rate = RepairRate { entries_per_second: 100, ..RepairRate::default() };
        assert!(repairs(&lag, &status, Some(&rate)).ends_with(" behind (100/s, done in about 1 min 30 s)"));
    }

    #[test]
    fn racks_and_zones_that_may_fail_are_named() {
        let text = |reads_and_writes, reads, is_limited_by_space| {
            domain_tolerance(DomainFailures { reads_and_writes, reads, is_limited_by_space })
        };
        let node = Some(FailureDomain::Node);
        let rack = Some(FailureDomain::Rack);
        assert_eq!(text(rack, rack, false), "any rack may fail: reads and writes continue");
        assert_eq!(
            text(node, rack, false),
            "any node may fail: reads and writes continue; any rack: everything can be read"
        );
        let limited = text(None, None, true);
        assert!(limited.starts_with("the loss of one node can make data unavailable (more "), "{limited}");
    }

    #[test]
    fn the_tolerance_is_one_sentence() {
        let text = |reads_and_writes, reads| tolerance(NodeFailures { reads_and_writes, reads });
        assert_eq!(text(0, 0), "the loss of one node can make data unavailable");
        assert_eq!(text(0, 1), "any node may fail: everything can be read, but some writes are refused");
        assert_eq!(text(2, 2), "any 2 nodes at once may fail: reads and writes continue");
        assert_eq!(
            text(1, 2),
            "any node may fail: reads and writes continue; any 2 nodes at once: everything can be read"
        );
    }
}
