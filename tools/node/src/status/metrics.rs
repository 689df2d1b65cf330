//! The engine's part of `/metrics`.
//!
//! Invariant: counters cover only this node, so that they can be summed over all nodes.

use crate::status::master_key;
use crate::status::server_info::{events_of_targets, round_trip, server_info};
use crate::volume::Volume;
use buckets_admin_api::backup::{LAST_BACKUP_RECORD, LastBackup};
use buckets_disk::CounterValues;
use buckets_engine::counters::CoreCounters;
use buckets_engine::map::NodeState;
use buckets_engine::object::status::{DiskStatus, NodeStatus};
use buckets_engine::object::store::Store;
use buckets_engine::report::{DiskLatency, WaitingEvents};
use buckets_env::DiskSpace;
use buckets_env::stalls::Durations;
use buckets_peer::Tls;
use buckets_s3_core::server::metric_header;
use buckets_tls::ServedCertificates;
use std::collections::BTreeMap;
use std::fmt::{Display, Write};
use std::sync::Arc;
use std::time::Duration;

/// Metrics in the text format of Prometheus.
#[derive(Default)]
struct Text(String);

impl Text {
    fn gauge(&mut self, name: &str, help: &str, value: impl Display) {
        metric_header(&mut self.0, name, help, "gauge");
        self.sample(name, "", value);
    }

    fn gauges<V: Display>(&mut self, name: &str, help: &str, values: impl Iterator<Item = (String, V)>) {
        metric_header(&mut self.0, name, help, "gauge");
        values.for_each(|(labels, value)| self.sample(name, &labels, value));
    }

    fn counters<V: Display>(&mut self, name: &str, help: &str, values: impl Iterator<Item = (String, V)>) {
        metric_header(&mut self.0, name, help, "counter");
        values.for_each(|(labels, value)| self.sample(name, &labels, value));
    }

    /// Writes the histogram `NAME_seconds` with the durations of `what`, and counters for the stalls among
    /// them, labelled by cause.
    fn durations(&mut self, name: &str, what: &str, all: &[(String, &Durations)]) {
        let with = |labels: &str, name: &str, value: &str| {
            let comma = if labels.is_empty() { "" } else { "," };
            format!("{labels}{comma}{name}=\"{}\"", escaped(value))
        };
        metric_header(&mut self.0, &format!("{name}_seconds"), &format!("Duration of {what}."), "histogram");
        let bucket = format!("{name}_seconds_bucket");
        let mut causes = Vec::new();
        for (labels, Durations { histogram, stalls }) in all {
            for (bound, count) in histogram.buckets() {
                self.sample(&bucket, &with(labels, "le", &bound.as_secs_f64().to_string()), count);
            }
            self.sample(&bucket, &with(labels, "le", "+Inf"), histogram.count());
            self.sample(&format!("{name}_seconds_sum"), labels, histogram.sum().as_secs_f64());
            self.sample(&format!("{name}_seconds_count"), labels, histogram.count());
            causes.extend(stalls.iter().map(|(cause, stalls)| (with(labels, "cause", cause), stalls)));
        }
        self.counters(
            &format!("{name}_stalls_total"),
            &format!("How many {what} took more than 10 ms; `bucketsctl why --stalls` has details."),
            causes.iter().map(|(labels, stalls)| (labels.clone(), stalls.count)),
        );
        self.counters(
            &format!("{name}_stall_seconds_total"),
            &format!("Total time of the {what} that took more than 10 ms."),
            causes.iter().map(|(labels, stalls)| (labels.clone(), stalls.total_us as f64 / 1e6)),
        );
    }

    fn sample(&mut self, name: &str, labels: &str, value: impl Display) {
        // Writing to a string does not fail.
        let _ = match labels {
            "" => writeln!(self.0, "{name} {value}"),
            _ => writeln!(self.0, "{name}{{{labels}}} {value}"),
        };
    }
}

fn write_paces(text: &mut Text, status: &NodeStatus) {
    let paces = &status.own.paces;
    let sample = |work: &str, percent: u8| (format!("work=\"{work}\""), f64::from(percent) / 100.0);
    text.gauges(
        "buckets_background_backlog_ratio",
        "How far behind this background work is, from 0 to 1, on the core where it is furthest behind. It falls to 0 within a minute after the work has caught up.",
        paces.iter().map(|(work, pace)| sample(work, pace.backlog_percent)),
    );
    text.gauges(
        "buckets_background_share_ratio",
        "The share that its backlog gives this background work beside clients, from 0 to 1.",
        paces.iter().map(|(work, pace)| sample(work, pace.share_percent)),
    );
}

pub(crate) fn metrics(status: &NodeStatus) -> String {
    let mut text = Text::default();
    let own = &status.own;
    for (name, value) in own.counters.values() {
        let values = [(String::new(), value)].into_iter();
        text.counters(&format!("buckets_{name}_total"), CoreCounters::help(name), values);
    }
    for (name, value) in own.counters.gauges() {
        text.gauge(&format!("buckets_{name}"), CoreCounters::help(name), value);
    }
    write_events(&mut text, &own.events);
    write_paces(&mut text, status);
    let disks = status.sets.iter().flat_map(|set| &set.disks);
    text.gauge(
        "buckets_disks_empty",
        "Disks of all nodes in whose places an empty directory waits for `bucketsctl node admit`.",
        disks.filter(|disk| disk.reason.contains(buckets_engine::map::EMPTY_DISK_REASON)).count(),
    );
    text.gauges(
        "buckets_work_failing_seconds",
        "How long this background work has been failing; absent if it succeeds, or has been failing for less than a minute.",
        own.failing.iter().map(|(work, failing)| (format!("work=\"{}\"", escaped(work)), failing.seconds)),
    );
    let damaged = own.failing.get(buckets_engine::report::work::READ_ONLY_COPY).into_iter();
    text.gauges(
        "buckets_damaged_files",
        "Damaged files of this node whose data no other disk has; `file` names one of them. Absent if there are none.",
        damaged.map(|files| (format!("file=\"{}\"", escaped(&files.subject)), files.subjects)),
    );
    text.counters(
        "buckets_worker_errors_total",
        "Errors of a background worker. Some are normal while leaders change; `bucketsctl worker list` shows the last one.",
        own.workers.iter().map(|(name, worker)| (format!("worker=\"{}\"", escaped(name)), worker.errors)),
    );
    text.gauge("buckets_uptime_seconds", "Time since the start of this node.", status.uptime.as_secs());
    write_process(&mut text, status);
    text.gauge("buckets_groups_led", "Raft groups that this node leads.", own.leads.unwrap_or(0));
    text.gauge("buckets_draining", "1 while this node is being drained.", u8::from(own.is_draining));
    text.gauge(
        "buckets_node_slow",
        "1 while this node responds so slowly to other nodes that it leads no partitions.",
        u8::from(own.is_node_slow),
    );
    text.gauge(
        "buckets_clock_error_seconds",
        "How far this node's clock is ahead of most other nodes' clocks; 0 if it is right.",
        own.clock_error_ms as f64 / 1000.0,
    );
    text.gauge(
        "buckets_deployment_key_number",
        "The number of the deployment's key that this node knows: 0 until one is needed, and one more with each replacement.",
        status.deployment_key.map_or(0, |key| key.number),
    );
    text.gauge(
        "buckets_master_key_missing",
        "1 while none of this node's master keys decrypts the deployment's key.",
        u8::from(master_key::lacks_key(own)),
    );
    text.gauge(
        "buckets_key_service_failing",
        "1 while this node cannot use the key service: it is unreachable or sealed, or the token has ended.",
        u8::from(own.key_service_failure.is_some()),
    );
    write_nodes(&mut text, status);
    let info = server_info(status);
    text.gauge("buckets_places_moving", "Places of partitions that are moving between disks.", info.moves);
    let partitions = &info.partitions;
    text.gauge("buckets_partitions", "Partitions of the deployment.", partitions.count);
    text.gauge(
        "buckets_partition_splits_left",
        "Splits of partitions that are still wanted.",
        partitions.splits_left,
    );
    text.gauge(
        "buckets_partitions_unavailable",
        "Partitions that have too few replicas on disks in service.",
        partitions.unavailable,
    );
    text.gauge("buckets_verdict", "How safe the data is: 0 safe, 1 degraded, 2 at risk.", info.verdict as u8);
    let tolerated = info
        .sets
        .iter()
        .map(|set| (format!("set=\"{}\"", set.set), set.failures_tolerated.map_or(-1, i16::from)));
    text.gauges(
        "buckets_set_failures_tolerated",
        "How many more disks of the set may fail without loss; -1 if some data cannot be read now.",
        tolerated,
    );
    text.gauges(
        "buckets_set_no_redundancy",
        "1 if the failure of one device loses data of the set: its code is 1+0, or too many disks of this node share a file system.",
        info.sets.iter().map(|set| (format!("set=\"{}\"", set.set), u8::from(set.no_redundancy))),
    );
    let full = info.sets.iter().map(|set| (format!("set=\"{}\"", set.set), u8::from(set.full)));
    text.gauges(
        "buckets_set_full",
        "1 while the set takes no uploads, because its remaining space is kept for the chunks of a lost node.",
        full,
    );
    let voters = status.groups.iter().map(|group| {
        // The label is the partition number plus 1, or 0 for the root group. It therefore stays the same if a
        // partition's Raft group is replaced.
        let number = group.group.as_partition().map_or(0, |partition| u32::from(partition) + 1);
        (format!("group=\"{number}\""), group.voters.in_service)
    });
    text.gauges(
        "buckets_group_voters_in_service",
        "Voters of the Raft group whose disks are in service.",
        voters,
    );
    write_disks(&mut text, status);
    text.0
}

/// Writes the metrics about this process's use of CPU, memory and I/O.
fn write_process(text: &mut Text, status: &NodeStatus) {
    let cores = status.nodes.iter().find(|node| node.is_own).and_then(|node| node.cores);
    text.gauge("buckets_cores", "Cores of this node that serve requests.", cores.unwrap_or(0));
    let cpu_seconds = status.own.cpu_us.map(|us| (String::new(), us as f64 / 1e6));
    text.counters("buckets_cpu_seconds_total", "CPU time that this node has used.", cpu_seconds.into_iter());
    text.durations("buckets_core_turn", "turns of the cores", &[(String::new(), &status.own.turns)]);
    let resident = resident_bytes().map(|bytes| (String::new(), bytes));
    text.gauges("buckets_memory_bytes", "Resident memory of this node.", resident.into_iter());
    let machine = || status.own.machine.iter();
    text.gauges(
        "buckets_io_backend",
        "1 for the I/O back end of this node: `io_uring` or `epoll`.",
        machine().map(|machine| (format!("backend=\"{}\"", escaped(&machine.io)), 1)),
    );
    text.gauges(
        "buckets_concessions",
        "How many things this node gives up because of its limits and file systems; `bucketsctl info` names them.",
        machine().map(|machine| (String::new(), machine.concessions.len())),
    );
}

/// Returns the resident memory of this process, or `None` if the kernel does not report it.
fn resident_bytes() -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let kibibytes = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?.split_whitespace().next()?;
    Some(kibibytes.parse::<u64>().ok()? << 10)
}

fn write_disks(text: &mut Text, status: &NodeStatus) {
    let disks = || status.sets.iter().flat_map(|set| &set.disks);
    let in_service = disks().map(|disk| (labels(disk), u8::from(disk.state.is_in_service())));
    text.gauges("buckets_disk_in_service", "1 if the disk is in service.", in_service);
    for (name, help, of) in [
        (
            "buckets_disk_total_bytes",
            "Size of the disk's file system, divided by the number of this node's disks that are on it.",
            (|share| share.total_bytes) as fn(DiskSpace) -> u64,
        ),
        ("buckets_disk_free_bytes", "Free space for objects on the disk.", |share| share.free_bytes),
    ] {
        text.gauges(name, help, disks().filter_map(|disk| Some((labels(disk), of(disk.share?)))));
    }
    write_latencies(text, status);
    let flushes =
        disks().filter_map(|disk| Some((labels(disk), status.own.flushes_by_disk.get(&disk.uuid)?)));
    text.durations("buckets_disk_wal_flush", "flushes of the log", &flushes.collect::<Vec<_>>());
    write_health(text, status);
    let scrubs = || disks().filter_map(|disk| Some((labels(disk), disk.scrub?)));
    text.gauges(
        "buckets_disk_scrub_verified_ratio",
        "How much of the disk's data the current pass of its scrub has verified: 0 to 1.",
        scrubs().map(|(labels, scrub)| (labels, scrub.verified_ppm as f64 / 1e6)),
    );
    text.gauges(
        "buckets_disk_scrub_completed_timestamp_seconds",
        "When the last full pass of the disk's scrub ended, in seconds since 1970; before that, when the first one began.",
        scrubs().map(|(labels, scrub)| {
            (labels, scrub.completed_unix_ms.unwrap_or(scrub.began_unix_ms) as f64 / 1000.0)
        }),
    );
    text.gauges(
        "buckets_disk_scrub_damaged_chunks",
        "Damaged chunks that the disk's scrub has found and that are not repaired yet.",
        scrubs().map(|(labels, scrub)| (labels, scrub.damaged_chunks)),
    );
    text.counters(
        "buckets_disk_scrub_repaired_chunks_total",
        "Damaged chunks that the disk's scrub has found and that were repaired.",
        scrubs().map(|(labels, scrub)| (labels, scrub.repaired_chunks)),
    );
    text.gauges(
        "buckets_disk_recent_errors",
        "Number of days, of the last 30, on which the disk returned damaged data, or failed to read or write.",
        scrubs().map(|(labels, scrub)| (labels, scrub.error_days)),
    );
    let counted = disks().find(|disk| !disk.counters.is_empty());
    for (name, _) in counted.map_or(&[][..], |disk| &disk.counters) {
        let value = |disk: &DiskStatus| {
            let (_, value) = disk.counters.iter().find(|(of, _)| of == name)?;
            Some((labels(disk), *value))
        };
        let values = disks().filter_map(value);
        text.counters(&format!("buckets_disk_{name}_total"), CounterValues::help(name), values);
    }
}

/// Writes the health data that the drives report themselves, such as temperature and SMART status.
fn write_health(text: &mut Text, status: &NodeStatus) {
    let disks = || status.sets.iter().flat_map(|set| &set.disks);
    let ratio = |percent: Option<u64>| percent.map(|percent| percent as f64 / 100.0);
    text.gauges(
        "buckets_disk_temperature_celsius",
        "Temperature of the disk, if the kernel has a sensor for it.",
        disks().filter_map(|disk| Some((labels(disk), disk.health.temperature?))),
    );
    text.gauges(
        "buckets_disk_failing",
        "1 if the disk's SMART status reports or predicts a failure.",
        disks().filter_map(|disk| Some((labels(disk), u8::from(disk.health.is_failing?)))),
    );
    text.gauges(
        "buckets_disk_wear_ratio",
        "Share of an NVMe disk's rated writes that is used up. May exceed 1.",
        disks().filter_map(|disk| Some((labels(disk), ratio(disk.health.wear_percent)?))),
    );
    text.gauges(
        "buckets_disk_spare_ratio",
        "Share of its spare blocks that an NVMe disk has left: 0 to 1.",
        disks().filter_map(|disk| Some((labels(disk), ratio(disk.health.spare_percent)?))),
    );
    text.counters(
        "buckets_disk_media_errors_total",
        "How often an NVMe disk failed to return or keep data, since it was made.",
        disks().filter_map(|disk| Some((labels(disk), disk.health.media_errors?))),
    );
}

/// Writes the metrics of the events that are waiting in the partitions that this node leads. Only the targets
/// in `events` get samples.
fn write_events(text: &mut Text, events: &BTreeMap<String, WaitingEvents>) {
    let label = |target: &str| format!("target=\"{}\"", escaped(target));
    text.gauges(
        "buckets_events_waiting",
        "Events waiting for this target. Without a target: events whose targets are not known yet.",
        events_of_targets(events).map(|(target, waiting)| (label(target), waiting.count)),
    );
    text.gauges(
        "buckets_events_set_aside",
        "Events that this target could not store. They wait until an operator sends them again or discards them.",
        events_of_targets(events).map(|(target, waiting)| (label(target), waiting.set_aside)),
    );
    let ages = events_of_targets(events).filter_map(|(target, waiting)| {
        let oldest_ms = if waiting.count == 0 { 0 } else { waiting.oldest_ms? };
        Some((label(target), oldest_ms as f64 / 1000.0))
    });
    text.gauges(
        "buckets_events_oldest_seconds",
        "How long the target's oldest waiting event has been waiting; 0 if none waits.",
        ages,
    );
}

/// Writes the latency metrics of the disks that this node has used recently.
fn write_latencies(text: &mut Text, status: &NodeStatus) {
    let disks = || status.sets.iter().flat_map(|set| &set.disks);
    for (name, help, of) in [
        (
            "buckets_disk_read_latency_seconds",
            "Average time of the latest reads of blocks, as seen by this node.",
            (|latency| latency.read) as fn(DiskLatency) -> Option<Duration>,
        ),
        (
            "buckets_disk_write_latency_seconds",
            "Average time of the latest writes of blocks, as seen by this node.",
            |latency| latency.write,
        ),
        (
            "buckets_disk_flush_latency_seconds",
            "Average time of the latest flushes of the log, as seen by the leaders on this node.",
            |latency| latency.flush,
        ),
    ] {
        let latencies = disks().filter_map(|disk| Some((labels(disk), of(disk.latency)?.as_secs_f64())));
        text.gauges(name, help, latencies);
    }
    let used = disks().filter(|disk| disk.is_slow || disk.latency != DiskLatency::default());
    text.gauges(
        "buckets_disk_slow",
        "1 while this node avoids the disk, because it is much slower than the others.",
        used.map(|disk| (labels(disk), u8::from(disk.is_slow))),
    );
}

/// Writes the metrics about the other nodes as this node sees them, and about the connections that this node
/// has refused.
fn write_nodes(text: &mut Text, status: &NodeStatus) {
    let others = || status.nodes.iter().filter(|node| !node.is_own);
    let label = |name: &str| format!("node=\"{}\"", escaped(name));
    let up = others().map(|node| (label(&node.name), u8::from(node.state == NodeState::Up)));
    text.gauges("buckets_node_up", "1 if the other node responds to this one.", up);
    let round_trips = others().filter_map(|node| Some((label(&node.name), round_trip(node)?.as_secs_f64())));
    text.gauges("buckets_node_round_trip_seconds", "Round-trip time to the other node.", round_trips);
    let refused = status.own.refused.values().into_iter();
    text.counters(
        "buckets_peer_connections_refused_total",
        "Connections from other nodes that this node refused, by reason.",
        refused.map(|(kind, count)| (format!("kind=\"{kind}\""), count)),
    );
}

/// Returns the metrics for the expiry times of the node's inter-node and client certificates. A metric has no
/// sample if there is no such certificate.
pub(crate) fn certificate_expiry(tls: Option<&Tls>, https: Option<&ServedCertificates>) -> String {
    let mut text = Text::default();
    for (name, help, expires) in [
        (
            "buckets_tls_certificate_expiry_timestamp_seconds",
            "When the first certificate of the chain expires, in seconds since 1970.",
            tls.and_then(Tls::expires_unix_s),
        ),
        (
            "buckets_https_certificate_expiry_timestamp_seconds",
            "When the first certificate for clients expires, in seconds since 1970.",
            https.and_then(ServedCertificates::first_expiry).map(|(_, expires)| expires),
        ),
    ] {
        text.gauges(name, help, expires.map(|seconds| (String::new(), seconds)).into_iter());
    }
    text.0
}

pub(crate) fn of_volume(volume: Option<&Volume>, store: &Store) -> String {
    let mut text = Text::default();
    text.gauges(
        "buckets_minio_volume_buckets_left",
        "Buckets that still need MinIO's files in the folders of this node.",
        volume.map(|volume| (String::new(), volume.buckets_left(store))).into_iter(),
    );
    text.gauges(
        "buckets_minio_volume_waits_for_space",
        "1 while their conversion is paused until `bucketsctl volume free` makes room.",
        volume.map(|volume| (String::new(), u8::from(volume.waits_for_space()))).into_iter(),
    );
    text.0
}

pub(crate) fn of_flushes(store: &Store) -> String {
    let mut text = Text::default();
    text.gauge(
        "buckets_flush_background",
        "1 if writes are answered before they are flushed, so that a power failure can lose or damage anything.",
        u8::from(store.flushes_in_background()),
    );
    text.counters(
        "buckets_file_flushes_total",
        "Flushes of logs, chunk space and indexes that this node has asked of the kernel.",
        std::iter::once((String::new(), buckets_env::real::file_flushes())),
    );
    text.0
}

/// Returns the metric for the start time of the last complete backup. It has no sample if there has been no
/// such backup.
pub(crate) fn of_backup(store: &Store) -> String {
    let records = store.newer_identities(&Arc::default()).unwrap_or_default();
    let last =
        records.get(LAST_BACKUP_RECORD).and_then(|record| serde_json::from_slice::<LastBackup>(record).ok());
    let mut text = Text::default();
    text.gauges(
        "buckets_backup_timestamp_seconds",
        "When the last whole generation of `bucketsctl backup` was begun, in Unix seconds. Absent if there was none.",
        last.map(|last| (String::new(), last.unix_ms / 1000)).into_iter(),
    );
    text.0
}

/// Returns the metric for the number of broken links between running nodes.
pub(crate) fn of_links(store: &Store) -> String {
    let mut text = Text::default();
    text.gauge(
        "buckets_broken_links",
        "Links between running nodes that this node knows to be broken. Each direction counts.",
        store.broken_links().len(),
    );
    text.0
}

pub(crate) fn of_future_snapshots(count: u64) -> String {
    let mut text = Text::default();
    text.gauge(
        "buckets_snapshots_in_future",
        "Snapshots that are dated in the future, because a clock was ahead or is behind.",
        count,
    );
    text.0
}

pub(crate) fn of_lock_clock(lag: Duration) -> String {
    let mut text = Text::default();
    text.gauge(
        "buckets_lock_clock_lag_seconds",
        "How far the clock of locks and lifecycle rules is behind after downtime, in the partitions that this node leads.",
        lag.as_secs(),
    );
    text.0
}

fn labels(disk: &DiskStatus) -> String {
    format!("disk=\"{}\",path=\"{}\"", disk.uuid, escaped(&disk.endpoint))
}

pub(super) fn escaped(label: &str) -> String {
    label.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n")
}
