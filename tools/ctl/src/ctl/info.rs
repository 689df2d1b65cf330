//! `bucketsctl info`: how safe the data is, as seen by a running server.

use super::seconds;
use super::terminal::{self, Look};
use super::watch::{RepairRate, View};
use super::{CtlError, Output, ServerArgs, describe};
use buckets_admin_api::backup::LastBackup;
use buckets_admin_api::catalogs::CatalogUsage;
use buckets_admin_api::{
    AfterLoss, BacklogInfo, Capacity, MachineInfo, ServerInfo, SetInfo, Severity, SharingInfo, Standing,
    Verdict, WorkState,
};
use buckets_client::{AdminClient, AdminClientError};
use buckets_ring::MemberState;
use buckets_tools_node::status::replace_command::place_of;
use buckets_tools_node::text::age::{duration, unix_ms};
use buckets_tools_node::text::size::ByteSize;
use buckets_tools_node::verdict::Exit;
use serde::Serialize;
use std::collections::BTreeMap;
use std::io::{self, Write};
use std::time::{Duration, Instant};

/// How often `--wait` polls the server's state.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
const SNAPSHOTS_SHOWN_MAX: usize = 20;

#[derive(Debug, clap::Args)]
pub(super) struct InfoArgs {
    /// Before showing the state, wait until the data is safe: all disks are ok, and nothing has to be repaired. Waits for at most this
    /// many seconds [default: 1800]
    #[arg(long, value_name = "SECONDS", num_args = 0..=1, require_equals = true, default_missing_value = "1800", conflicts_with = "watch",
          value_parser = seconds::any)]
    wait: Option<u64>,
    #[command(flatten)]
    server: ServerArgs,
    #[command(flatten)]
    view: View,
}

pub(super) fn run(args: InfoArgs, out: &mut Output<'_>) -> Result<Exit, CtlError> {
    let invocation = args.server.invocation();
    let client = args.server.connect()?;
    if let Some(seconds) = args.wait {
        wait_until_safe(&client, Duration::from_secs(seconds));
    }
    let with_sharing = |info: &ServerInfo| {
        let sharing = (info.verdict != Verdict::AtRisk).then(|| client.sharing().ok()).flatten();
        let mut server = info.clone();
        invocation.complete(&mut server, &client.url());
        let catalogs = sharing.as_ref().and_then(|_| client.catalogs().ok()).unwrap_or_default();
        Ok(Info { server, sharing, catalogs })
    };
    args.view.show(out, &client, with_sharing, |out, Info { server, sharing, catalogs }, rate| {
        write_text(out, server, sharing.as_ref().map(|sharing| sharing.used_bytes), rate)?;
        if !server.remotes.is_empty() {
            writeln!(out)?;
            super::remote::overview(&server.remotes).write(out)?;
        }
        super::catalog::write_summary(out, catalogs)?;
        sharing.iter().try_for_each(|sharing| write_sharing(out, sharing))
    })
}

#[derive(Serialize)]
struct Info {
    #[serde(flatten)]
    server: ServerInfo,
    /// Shared data and snapshots. Omitted if the verdict is "at risk", a partition does not respond, or the
    /// caller lacks permission.
    #[serde(skip_serializing_if = "Option::is_none")]
    sharing: Option<SharingInfo>,
    /// The Iceberg catalogs. Omitted if there are none, if they cannot be fetched, or if `sharing` is
    /// omitted.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    catalogs: Vec<CatalogUsage>,
}

fn write_sharing(out: &mut dyn Write, sharing: &SharingInfo) -> io::Result<()> {
    let used = ByteSize(sharing.used_bytes).to_string();
    let stored = ByteSize(sharing.stored_bytes).to_string();
    if used != stored {
        writeln!(out)?;
        writeln!(
            out,
            "objects: {used} in buckets; {stored} stored, counting shared data once and including snapshots"
        )?;
    }
    let (older, newest) =
        sharing.snapshots.split_at(sharing.snapshots.len().saturating_sub(SNAPSHOTS_SHOWN_MAX));
    if !newest.is_empty() {
        writeln!(out)?;
        super::snapshot::table(newest).write(out)?;
    }
    match older.len() {
        0 => Ok(()),
        more => writeln!(out, "and {more} more; `bucketsctl snapshot list BUCKET` shows all"),
    }
}

/// Waits at most `limit` until the data is safe and all nodes and partitions have reported their repair
/// state. Returns early on an error that waiting cannot fix (a 4xx status or a TLS error). The command's next
/// request then reports that error.
fn wait_until_safe(client: &AdminClient, limit: Duration) {
    let start = Instant::now();
    while start.elapsed() < limit {
        match client.info() {
            Ok(info)
                if info.health() == Verdict::Safe
                    && info.repairs.is_some_and(|repairs| repairs.is_complete()) =>
            {
                return;
            }
            Err(AdminClientError::Refused { status: 400..500, .. } | AdminClientError::Tls { .. }) => return,
            // Poll again if the data is not safe yet. Errors other than 4xx and TLS errors are also retried,
            // because a node that was just started does not respond yet.
            Ok(_) | Err(_) => std::thread::sleep(POLL_INTERVAL),
        }
    }
}

/// `in_buckets` is the sum of the sizes of all buckets, if it is known.
fn write_text(
    out: &mut dyn Write,
    info: &ServerInfo,
    in_buckets: Option<u64>,
    rate: Option<&RepairRate>,
) -> io::Result<()> {
    writeln!(out, "{}: {}", verdict(info.standing()), info.summary)?;
    for concern in &info.attention {
        let mark = match concern.severity {
            Severity::Critical => Look::Bad.paint("!"),
            Severity::Warning => terminal::alert(),
            Severity::Note => "-".to_owned(),
        };
        writeln!(out, "{mark} {}: {}", concern.title, concern.detail)?;
        if let Some(command) = &concern.command {
            let place = place_of(info, concern).map_or(String::new(), |node| format!("    # on {node}"));
            writeln!(out, "      {command}{place}")?;
        }
    }
    // Sets with a storage class get lines of their own.
    let ordinary = info.sets.iter().filter(|set| set.class.is_none());
    let capacity = Capacity::of_sets(ordinary);
    match in_buckets {
        Some(bytes) => {
            writeln!(out, "space: {} stored; {}", ByteSize(bytes), available(&capacity))?;
            other_use(info, bytes).iter().try_for_each(|text| writeln!(out, "other use: {text}"))?;
        }
        None => writeln!(out, "space: {}", space(&capacity))?,
    }
    writeln!(out, "{}", backup_line(info.last_backup.as_ref(), unix_ms()))?;
    if !info.migrations.is_empty() {
        let finished = info.migrations.values().filter(|record| record.is_finished).count();
        let open = info.migrations.len() - finished;
        writeln!(out, "migrations of buckets: {finished} finished, {open} not finished")?;
    }
    writeln!(
        out,
        "version {}, up {}, deployment {}, topology generation {}",
        info.version,
        duration(info.uptime_seconds),
        info.deployment_id,
        info.generation
    )?;
    write_machines(out, &info.machines)?;
    if let Some(sftp) = &info.sftp {
        writeln!(
            out,
            "SFTP of this node: {}, host key {}, sessions: {}",
            sftp.address, sftp.host_key, sftp.sessions
        )?;
    }
    if info.cached_bytes > 0 {
        writeln!(out, "cache: {} of objects in memory", ByteSize(info.cached_bytes))?;
    }
    if let Some(key) = &info.deployment_key {
        writeln!(
            out,
            "keys for encrypted objects: {}",
            super::master_key::describe(key, buckets_tools_node::text::age::unix_ms())
        )?;
    }
    if let Some(repairs) = &info.repairs {
        writeln!(out, "repairs: {}", describe::repairs(repairs, &info.repair_status(), rate))?;
    }
    describe::write_unreadable(out, &info.unreadable)?;
    if let Some(splits) = describe::splits(info) {
        writeln!(out, "{splits}")?;
    }
    if info.moves > 0 {
        writeln!(out, "{} left to move between disks", describe::pieces(info.moves))?;
    }
    if info.waiting_disks > 0 {
        writeln!(
            out,
            "new disks that wait for their share: {}; `bucketsctl job list` says why",
            info.waiting_disks
        )?;
    }
    for line in describe::recoded(&info.recoded, info.repairs.as_ref(), rate) {
        writeln!(out, "{line}")?;
    }
    if let Some(status) = info.judge().recoding.filter(|status| status.state == WorkState::Waiting) {
        writeln!(out, "the change of the code {}", status.text)?;
    }
    // A backlog fades slowly, so it outlasts its work.
    let has_ended = |work: &str| work == "repair" && info.repair_status().state == WorkState::Done;
    for BacklogInfo { work, backlog_percent, share_percent } in &info.backlogs {
        if has_ended(work) {
            continue;
        }
        writeln!(
            out,
            "{work} backlog: {backlog_percent} %, so this work gets {share_percent} % of the time while clients are active"
        )?;
    }
    for site in &info.sites {
        writeln!(out, "{}", super::site::summary(site))?;
    }
    if !info.nodes.is_empty() {
        writeln!(out)?;
        describe::node_table(&info.nodes).write(out)?;
    }
    writeln!(out)?;
    for set in &info.sets {
        let state = match set.state {
            MemberState::Active => String::new(),
            state => format!(", {state}"),
        };
        let disks = if set.disks.len() == 1 { "1 disk" } else { &format!("{} disks", set.disks.len()) };
        let class = set.class.as_ref().map_or(String::new(), |class| format!("class {class}, "));
        writeln!(out, "set {} ({class}{}, {disks}{state}): {}", set.set, set.erasure, set_line(info, set))?;
        if set.class.is_some() {
            writeln!(out, "  space: {}", space(&Capacity::of_sets([set])))?;
        }
        if let Some(tolerated) = set.tolerates {
            writeln!(out, "  with all disks in service, {}", describe::domain_tolerance(tolerated))?;
        }
        if let Some(line) = loss_line(info, set) {
            writeln!(out, "  {line}")?;
        }
        if let Some(advice) = redundancy_advice(set) {
            writeln!(out, "  for redundancy, {advice}")?;
        }
    }
    match info.disks().filter_map(|disk| disk.damage_found).sum::<u64>() {
        0 => Ok(()),
        times => writeln!(
            out,
            "reads that met damage since the nodes started: {times} (`bucketsctl disk list` says on which disks)"
        ),
    }
}

/// Formats a verdict for the terminal.
fn verdict(standing: Standing) -> String {
    match standing {
        Standing::Safe => terminal::verdict(Verdict::Safe),
        Standing::NoRedundancy => Look::Warning.paint("no redundancy"),
        Standing::NotDurable => Look::Warning.paint("not durable"),
        Standing::Degraded => terminal::verdict(Verdict::Degraded),
        Standing::AtRisk => terminal::verdict(Verdict::AtRisk),
        Standing::Unknown => Look::Warning.paint("unknown"),
    }
}

/// Writes the I/O back end of each node, and the compromises that the node makes because of its resource
/// limits and file systems. Identical lines are written once, with the names of the nodes unless all nodes
/// report the line.
fn write_machines(out: &mut dyn Write, machines: &[MachineInfo]) -> io::Result<()> {
    let mut lines: BTreeMap<(&str, String), Vec<&str>> = BTreeMap::new();
    for machine in machines {
        let limited = machine.concessions.iter().map(|concession| ("limited", concession.clone()));
        for line in limited.chain([("I/O", format!("{} ({})", machine.io, machine.io_reason))]) {
            lines.entry(line).or_default().push(machine.node.as_deref().unwrap_or_default());
        }
    }
    lines.into_iter().try_for_each(|((label, text), nodes)| {
        if nodes.len() == machines.len() {
            writeln!(out, "{label}: {text}")
        } else {
            writeln!(out, "{label} on {}: {text}", nodes.join(", "))
        }
    })
}

/// Describes what the disks hold beyond the `in_buckets` bytes of all buckets. Returns `None` if that is nothing.
fn other_use(info: &ServerInfo, in_buckets: u64) -> Option<String> {
    let all = Capacity::of_sets(&info.sets);
    let uses = [
        (all.used_bytes.saturating_sub(all.stored_bytes), "parity"),
        (
            all.stored_bytes.saturating_sub(in_buckets),
            "snapshots, and for deleted objects whose space is not free yet",
        ),
    ];
    // Chunks are padded, so a small difference is no use that anybody could find.
    let uses = uses.iter().filter(|(bytes, _)| *bytes > in_buckets / 100);
    let texts: Vec<String> = uses.map(|(bytes, what)| format!("{} for {what}", ByteSize(*bytes))).collect();
    (!texts.is_empty()).then(|| texts.join("; "))
}

/// Describes the space of sets by the size of their chunks.
fn space(capacity: &Capacity) -> String {
    let parity = if capacity.used_bytes > capacity.stored_bytes {
        format!(" ({} including parity)", ByteSize(capacity.used_bytes))
    } else {
        String::new()
    };
    format!("{} stored{parity}; {}", ByteSize(capacity.stored_bytes), available(capacity))
}

fn available(capacity: &Capacity) -> String {
    let estimated = match capacity.unknown_disks {
        0 => String::new(),
        1 => " (estimated: 1 disk did not report)".to_owned(),
        disks => format!(" (estimated: {disks} disks did not report)"),
    };
    format!("{} available for new objects{estimated}", ByteSize(capacity.free_bytes))
}

/// Describes which failures a set survives. If disks share a device, the text does not promise the tolerance
/// that only separate devices would give.
fn failures(set: &SetInfo) -> String {
    match (set.failures_tolerated, set.device_failures_tolerated) {
        (Some(0), _) if set.erasure.m() == 0 => "each object is stored only once".to_owned(),
        (Some(1..), Some(0)) => "disks share a device, whose failure loses data".to_owned(),
        (Some(disks), Some(devices)) if devices < disks => {
            format!("{}, but only {devices} of their devices", describe::further_failures(Some(disks)))
        }
        (disks, _) => describe::further_failures(disks),
    }
}

/// Returns advice on how to add redundancy to a set that has none. Returns `None` while disks are out of
/// service, because the operator should deal with those disks first.
fn redundancy_advice(set: &SetInfo) -> Option<&'static str> {
    if set.disks.iter().any(|disk| !disk.condition.is_in_service()) {
        None
    } else if set.erasure.m() == 0 {
        Some(
            "add disks (bucketsctl disk add), then choose an erasure code with parity (bucketsctl set recode)",
        )
    } else if set.no_redundancy {
        Some("put the disks on separate devices: see \"No redundancy\" in docs/reference/sizing.md")
    } else {
        None
    }
}

fn backup_line(last: Option<&LastBackup>, now_unix_ms: u64) -> String {
    let Some(last) = last else { return "backup: none was made with `bucketsctl backup`".to_owned() };
    let age = duration(now_unix_ms.saturating_sub(last.unix_ms) / 1000);
    let left_out = match last.left_out {
        0 => String::new(),
        count => format!("; versions with SSE-C that it does not contain: {count}"),
    };
    format!("backup: the last whole one is {age} old (id {}){left_out}", last.generation)
}

fn set_line(info: &ServerInfo, set: &SetInfo) -> String {
    let mut parts = vec![verdict(info.standing_of(set)), failures(set)];
    if !set.writable {
        parts.push("writes are refused".to_owned());
    }
    if set.degraded_objects != Some(0) {
        parts.push("some objects may need repair".to_owned());
    }
    parts.join(", ")
}

/// Describes whether a set can be rebuilt without new disks after it loses a node or disk. Returns `None`
/// while disks are out of service, because the operator should deal with those disks first.
fn loss_line(info: &ServerInfo, set: &SetInfo) -> Option<String> {
    if set.erasure.m() == 0 || set.disks.iter().any(|disk| !disk.condition.is_in_service()) {
        return None;
    }
    let lost = if set.disks.iter().any(|disk| disk.node.is_some()) { "a node" } else { "a disk" };
    Some(match set.after_loss {
        AfterLoss::Possible { free_bytes } => {
            let then = match (set.keeps_reserve, info.keeps_reserve) {
                (true, _) => "; then uploads are refused",
                (false, true) => {
                    "; this space is not kept free, because it is at least half of the set, or disks share a file system"
                }
                (false, false) => "; `bucketsctl set reserve on` keeps this space free",
            };
            format!(
                "if {lost} is lost, its data is rebuilt on the others, which have enough space for the \
                 rebuild until another {} of objects is stored{then}",
                ByteSize(free_bytes)
            )
        }
        AfterLoss::TooFewDisks { disks_to_add } => {
            let disks = if disks_to_add == 1 { "1 more disk" } else { &format!("{disks_to_add} more disks") };
            format!(
                "if {lost} is lost, it has to be replaced; with {disks}, its data could be rebuilt without a replacement"
            )
        }
        // `TooLittleSpace` needs the operator's attention, so it is already reported among the concerns at
        // the top of the output.
        AfterLoss::TooLittleSpace { .. } | AfterLoss::Unknown => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use buckets_admin_api::{DiskCondition, FullnessInfo};
    use buckets_tools_node::fixture::{info, written};
    use buckets_tools_node::status::health_summary;

    fn text(info: ServerInfo) -> String {
        written(|out| write_text(out, &health_summary::explained(info), None, None))
    }

    #[test]
    fn the_verdict_comes_first_and_then_what_needs_attention() {
        let mut info =
            info([DiskCondition::Ok, DiskCondition::Ok, DiskCondition::Missing, DiskCondition::Ok]);
        info.sets[0].disks[1].fullness = FullnessInfo::Full;
        info.not_ready = Some("it is drained".to_owned());
        let text = text(info);
        let expected = "\
degraded: 1 of 4 disks not ok, 1 more disk can fail without data loss
! disk n2:9100/mnt/disk1 is full: uploads are refused if too few other disks have space; delete objects or add disks
! disk n1:9100/mnt/disk2 is missing: /mnt/disk2 failed
      sudo bucketsctl disk replace /mnt/disk2 --node n1:9100    # on n1:9100
! disk n2:9100/mnt/disk1 is slow: reads and writes avoid disks that are much slower than the others; replace a disk that stays slow
- load balancers should not use this node: it is drained
space: 384 MiB stored (768 MiB including parity); 1 GiB available for new objects (estimated: 1 disk did not report)
";
        assert!(text.starts_with(expected), "{text}");
        let tolerated = "\n  with all disks in service, any node may fail: everything can be read, but some writes are refused\n";
        assert!(text.contains(tolerated), "{text}");
    }

    #[test]
    fn repairs_wait_for_a_missing_disk_unless_others_have_taken_its_places() {
        let mut info =
            info([DiskCondition::Ok, DiskCondition::Ok, DiskCondition::Missing, DiskCondition::Ok]);
        assert!(text(info.clone()).contains("\nrepairs: waiting for a disk\n"));
        info.sets[0].placements = buckets_admin_api::Placements::new([vec![0, 1, 3]]);
        assert!(text(info).contains("\nrepairs: nothing to repair\n"));
    }

    #[test]
    fn the_backlog_of_repairs_is_shown_only_until_they_are_done() {
        let mut info =
            info([DiskCondition::Ok, DiskCondition::Ok, DiskCondition::Missing, DiskCondition::Ok]);
        info.backlogs =
            vec![BacklogInfo { work: "repair".to_owned(), backlog_percent: 87, share_percent: 52 }];
        assert!(text(info.clone()).contains("\nrepair backlog: 87 %"));
        info.sets[0].placements = buckets_admin_api::Placements::new([vec![0, 1, 3]]);
        assert!(!text(info).contains("repair backlog"));
    }

    #[test]
    fn each_set_has_one_line_and_what_a_loss_would_cause() {
        let healthy = text(info([DiskCondition::Ok; 4]));
        let set = "\nset 0 (2+2, 4 disks): safe, 2 more disks can fail without data loss, some objects may need repair\n  with all disks in service, ";
        assert!(healthy.contains(set), "{healthy}");
        assert!(
            healthy.contains("\n  if a node is lost, it has to be replaced; with 1 more disk, "),
            "{healthy}"
        );
        assert!(healthy.contains("\nreads that met damage since the nodes started: 12 ("), "{healthy}");
        let missing = [DiskCondition::Ok, DiskCondition::Ok, DiskCondition::Missing, DiskCondition::Ok];
        assert!(!text(info(missing)).contains("if a node is lost"));
    }

    #[test]
    fn a_set_promises_no_more_than_its_devices_allow() {
        let of = |devices| {
            let mut set = info([DiskCondition::Ok; 4]).sets.remove(0);
            (set.device_failures_tolerated, set.no_redundancy) = (Some(devices), devices == 0);
            (failures(&set), redundancy_advice(&set).is_some())
        };
        assert_eq!(of(0), ("disks share a device, whose failure loses data".to_owned(), true));
        assert_eq!(
            of(1),
            ("2 more disks can fail without data loss, but only 1 of their devices".to_owned(), false)
        );
        assert_eq!(of(2), ("2 more disks can fail without data loss".to_owned(), false));
    }

    #[test]
    fn a_set_says_whether_it_keeps_space_for_a_lost_node() {
        let line = |is_on: bool, is_kept: bool| {
            let mut info = info([DiskCondition::Ok; 4]);
            (info.keeps_reserve, info.sets[0].keeps_reserve) = (is_on, is_kept);
            info.sets[0].after_loss = AfterLoss::Possible { free_bytes: 1 << 30 };
            loss_line(&info, &info.sets[0]).unwrap()
        };
        assert!(line(true, true).ends_with("1 GiB of objects is stored; then uploads are refused"));
        assert!(line(true, false).contains("this space is not kept free, because"));
        assert!(line(false, false).contains("bucketsctl set reserve on"));
    }

    #[test]
    fn the_cache_and_backlogs_have_lines_unless_they_are_empty() {
        let idle = info([DiskCondition::Ok; 4]);
        let scrub = BacklogInfo { work: "scrub".to_owned(), backlog_percent: 50, share_percent: 19 };
        let busy = text(ServerInfo { backlogs: vec![scrub], cached_bytes: 3 << 20, ..idle.clone() });
        let idle = text(idle);
        assert_eq!(
            busy.lines().filter(|line| !idle.contains(line)).collect::<Vec<_>>(),
            [
                "cache: 3 MiB of objects in memory",
                "scrub backlog: 50 %, so this work gets 19 % of the time while clients are active"
            ]
        );
        assert_eq!(busy.lines().count(), idle.lines().count() + 2);
    }

    #[test]
    fn server_info_survives_json() {
        let info = info([DiskCondition::Ok; 4]);
        let text = serde_json::to_string(&info).unwrap();
        assert_eq!(serde_json::from_str::<ServerInfo>(&text).unwrap(), info);
        assert!(text.contains("\"failuresTolerated\":2"), "{text}");
    }
}
