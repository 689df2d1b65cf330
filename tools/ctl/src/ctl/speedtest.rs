//! `bucketsctl speedtest`: measures how fast the deployment is, and finds the bottleneck.
//!
//! Invariants:
//! - The test objects are in a dedicated bucket, which is removed at the end, even after Ctrl-C. A second
//!   Ctrl-C terminates the process immediately and leaves the bucket behind.
//! - Every reported rate is measured, or computed from measured rates.

mod limits;
mod load;

use super::describe::millis;
use super::progress::{interruption, show_progress};
use super::seconds;
use super::table::Table;
use super::{CtlError, Output, ServerArgs};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use buckets_admin_api::{Activity, DiskSpeed, NetworkSpeed, NodeActivity};
use buckets_client::{AdminClient, AdminClientError, retry};
use buckets_tools_node::random;
use buckets_tools_node::text::size::ByteSize;
use buckets_tools_node::verdict::Exit;
use limits::{Hardware, Limits};
use load::{Load, Measured};
use serde::Serialize;
use sha2::{Digest, Sha256};
use signal_hook::consts::{SIGINT, SIGTERM};
use std::collections::BTreeMap;
use std::fmt;
use std::io::{self, Write};
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

/// Size of the small objects.
const SMALL_BYTES: usize = 4 << 10;
/// S3's limit on the number of keys in one DeleteObjects request.
const DELETED_AT_ONCE: usize = 1000;
/// The utilization at which the CPU, the disks or the network count as saturated.
const NEARLY_ALL: f64 = 0.8;
/// Maximum number of attempts to remove the bucket, in case the server is busy.
const REMOVALS_MAX: usize = 10;
const REMOVAL_PAUSE: Duration = Duration::from_millis(500);

#[derive(Debug, clap::Args)]
pub(super) struct SpeedtestArgs {
    #[command(flatten)]
    server: ServerArgs,
    /// Size of the large objects
    #[arg(long, value_name = "SIZE", default_value = "8MiB")]
    size: ByteSize,
    /// Number of concurrent connections
    #[arg(long, value_name = "N", default_value_t = 32, value_parser = clap::value_parser!(u64).range(1..=1000))]
    connections: u64,
    /// Seconds for each of the four kinds of requests
    #[arg(long, value_name = "SECONDS", default_value_t = 4, value_parser = seconds::up_to::<3600>)]
    seconds: u64,
    /// Maximum number of bytes that each disk writes in its test, which takes two seconds; 0 skips the disks
    #[arg(long, value_name = "SIZE", default_value = "1GiB")]
    disk_size: ByteSize,
}

/// The bottleneck that limited the speed of one step of the test, such as the PUTs of large objects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
enum Bound {
    /// The CPU of a node.
    Nodes,
    /// The CPU of this machine.
    Client,
    Disks,
    /// The network between the nodes.
    Network,
    /// No measured resource was saturated. The likely limit is the network to this machine, or too few
    /// concurrent requests.
    Waits,
}

impl fmt::Display for Bound {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Bound::Nodes => "CPU of the busiest node",
            Bound::Client => "CPU of this machine",
            Bound::Disks => "disks",
            Bound::Network => "network between the nodes",
            Bound::Waits => "network to this machine, or too few --connections",
        })
    }
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Report {
    steps: Vec<Step>,
    /// The speeds of the disks and the network, measured before the S3 requests are sent.
    #[serde(flatten)]
    hardware: Hardware,
}

/// The results for one kind of request (one method and object size).
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Step {
    method: &'static str,
    object_bytes: u64,
    requests_per_second: f64,
    bytes_per_second: u64,
    median_micros: Option<u64>,
    p99_micros: Option<u64>,
    errors: u64,
    #[serde(flatten)]
    limits: Limits,
    /// CPU utilization of the busiest node's cores, as a fraction. `null` if not known.
    nodes_cpu: Option<f64>,
    /// CPU utilization of this machine, as a fraction.
    client_cpu: Option<f64>,
    bound_by: Bound,
}

pub(super) fn run(args: SpeedtestArgs, out: &mut Output<'_>) -> Result<Exit, CtlError> {
    let client = args.server.connect()?;
    let info = client.info()?;
    let is_stopped = interruption(&[SIGINT, SIGTERM])?;
    let disks = match args.disk_size {
        ByteSize(0) => Vec::new(),
        ByteSize(bytes) => {
            show_progress("measuring the disks");
            client.measure_disks(bytes)?
        }
    };
    show_progress("measuring the network between the nodes");
    let network = client.measure_network()?;
    let hardware = Hardware { disks, network, coding: info.sets.first().map(|set| set.erasure) };
    let bucket = format!("speedtest-{}", hex::encode(random::bytes::<8>()));
    let load = Load {
        client: &client,
        bucket: &bucket,
        connections: args.connections,
        duration: Duration::from_secs(args.seconds),
        is_stopped: &is_stopped,
    };
    let sizes = [usize::try_from(args.size.0).unwrap_or(usize::MAX).max(1), SMALL_BYTES];
    let measured = match client.send("PUT", &format!("/{bucket}"), &[], b"") {
        Ok(_) => measure(&load, sizes, &hardware),
        Err(error) => Err(error.into()),
    };
    show_progress("removing the objects");
    let removed = remove(&load, sizes);
    show_progress("");
    // Report an error of the measurement before an error of the removal. If creating the bucket failed, the
    // bucket may not even exist.
    let steps = measured?;
    removed?;
    if is_stopped.load(Ordering::Relaxed) {
        return Err(CtlError::Other("interrupted; its bucket was removed".to_owned()));
    }
    let report = Report { steps, hardware };
    out.show(&report, |out| write_text(out, &report))
}

fn measure(load: &Load<'_>, sizes: [usize; 2], hardware: &Hardware) -> Result<Vec<Step>, CtlError> {
    let mut steps = Vec::new();
    for size in sizes {
        let content: Vec<u8> = noise().take(size).collect();
        let before = Usage::now(load.client);
        let put = load.put(&content);
        let between = Usage::now(load.client);
        if put.written.is_empty() {
            return match put.first_error {
                Some(error) => Err(error.into()),
                None => Ok(steps),
            };
        }
        let get = load.get(size, &put.written);
        let after = Usage::now(load.client);
        let limits = |writes, before: &Usage, after: &Usage| {
            if size > SMALL_BYTES {
                hardware.limits(writes, &after.served_since(before, writes))
            } else {
                Limits::default()
            }
        };
        steps.push(Step::new("PUT", size, &put, limits(true, &before, &between), &before, &between));
        steps.push(Step::new("GET", size, &get, limits(false, &between, &after), &between, &after));
    }
    Ok(steps)
}

/// Returns an endless stream of incompressible bytes.
fn noise() -> impl Iterator<Item = u8> {
    let mut state = 0x9e37_79b9_7f4a_7c15_u64;
    std::iter::repeat_with(move || {
        // Xorshift64.
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        state.to_le_bytes()
    })
    .flatten()
}

impl Step {
    fn new(
        method: &'static str,
        size: usize,
        measured: &Measured,
        limits: Limits,
        before: &Usage,
        after: &Usage,
    ) -> Step {
        let seconds = measured.elapsed.as_secs_f64().max(0.001);
        let bytes_per_second = (measured.bytes as f64 / seconds) as u64;
        let nodes_cpu = after.busiest_node_since(before);
        let client_cpu = after.machine_since(before);
        let is_all = |part: Option<f64>| part.is_some_and(|part| part >= NEARLY_ALL);
        let part_of = |limit: Option<u64>| limit.map(|limit| bytes_per_second as f64 / limit as f64);
        let disks = part_of(limits.disks_bytes_per_second);
        let network = part_of(limits.network_bytes_per_second);
        let bound_by = match () {
            () if is_all(nodes_cpu) => Bound::Nodes,
            () if is_all(network) && network > disks => Bound::Network,
            () if is_all(disks) => Bound::Disks,
            () if is_all(client_cpu) => Bound::Client,
            () => Bound::Waits,
        };
        let micros = |latency: Duration| u64::try_from(latency.as_micros()).unwrap_or(u64::MAX);
        Step {
            method,
            object_bytes: size as u64,
            requests_per_second: measured.latencies.len() as f64 / seconds,
            bytes_per_second,
            median_micros: measured.percentile(50).map(micros),
            p99_micros: measured.percentile(99).map(micros),
            errors: measured.errors,
            limits,
            nodes_cpu,
            client_cpu,
            bound_by,
        }
    }
}

/// A sample of the cumulative CPU time and traffic counters at one moment.
struct Usage {
    at: Instant,
    nodes: Option<Activity>,
    /// The CPU time of this machine in clock ticks, as (busy, total).
    machine: Option<(u64, u64)>,
}

impl Usage {
    fn now(client: &AdminClient) -> Usage {
        let machine = std::fs::read_to_string("/proc/stat").ok();
        let at = Instant::now();
        let nodes = client.activity().ok();
        Usage { at, nodes, machine: machine.as_deref().and_then(machine_ticks) }
    }

    /// Returns the (earlier, current) activity of each node that responded in both samples.
    fn nodes_since<'a>(
        &'a self,
        before: &'a Usage,
    ) -> impl Iterator<Item = (&'a NodeActivity, &'a NodeActivity)> {
        let known = move |node: &NodeActivity| {
            before.nodes.iter().flat_map(|all| &all.nodes).find(|known| known.node == node.node)
        };
        self.nodes.iter().flat_map(|all| &all.nodes).filter_map(move |node| Some((known(node)?, node)))
    }

    /// Returns the CPU utilization of the busiest node since `before`, as a fraction of its cores' time.
    fn busiest_node_since(&self, before: &Usage) -> Option<f64> {
        let used = self.nodes_since(before).filter_map(|(known, node)| {
            let used = node.cpu_micros?.checked_sub(known.cpu_micros?)?;
            let all = self.at.duration_since(before.at) * u32::from(node.cores?);
            (!all.is_zero()).then(|| used as f64 / all.as_micros() as f64)
        });
        used.reduce(f64::max)
    }

    /// Returns, for each node, the bytes that clients have sent to it (if `writes`) or received from it since
    /// `before`.
    fn served_since<'a>(&'a self, before: &'a Usage, writes: bool) -> BTreeMap<&'a str, u64> {
        let bytes = |node: &NodeActivity| if writes { node.bytes_received } else { node.bytes_sent };
        let served = self.nodes_since(before).filter_map(|(known, node)| {
            Some((node.node.as_deref()?, bytes(node).saturating_sub(bytes(known))))
        });
        served.collect()
    }

    fn machine_since(&self, before: &Usage) -> Option<f64> {
        let (busy, all) = self.machine?;
        let (busy_before, all_before) = before.machine?;
        let all = all.checked_sub(all_before).filter(|all| *all > 0)?;
        Some(busy.saturating_sub(busy_before) as f64 / all as f64)
    }
}

/// Returns (busy, total) CPU ticks from the first line of `/proc/stat`, whose fields are user, nice, system,
/// idle, iowait and so on.
fn machine_ticks(stat: &str) -> Option<(u64, u64)> {
    let ticks: Vec<u64> = stat
        .lines()
        .next()?
        .split_whitespace()
        .skip(1)
        .take(8)
        .filter_map(|ticks| ticks.parse().ok())
        .collect();
    let all: u64 = ticks.iter().sum();
    Some((all - ticks.get(3)? - ticks.get(4)?, all))
}

/// Removes all objects that the test may have written, and the bucket.
fn remove(load: &Load<'_>, sizes: [usize; 2]) -> Result<(), AdminClientError> {
    let numbers = 0..load.objects_max();
    let keys: Vec<String> =
        sizes.iter().flat_map(|size| numbers.clone().map(|number| load::key(*size, number))).collect();
    let path = format!("/{}", load.bucket);
    let once = || {
        for keys in keys.chunks(DELETED_AT_ONCE) {
            let objects: String =
                keys.iter().map(|key| format!("<Object><Key>{key}</Key></Object>")).collect();
            let document = format!("<Delete><Quiet>true</Quiet>{objects}</Delete>");
            let checksum = STANDARD.encode(Sha256::digest(&document));
            let headers = [("x-amz-checksum-sha256", checksum.as_str())];
            load.client.send_with("POST", &path, &[("delete", "")], &headers, document.as_bytes())?;
        }
        load.client.send("DELETE", &path, &[], b"").map(drop)
    };
    // A 404 counts as success. It also occurs if the bucket was never created.
    let is_gone = |error: &_| matches!(error, AdminClientError::Refused { status: 404, .. });
    match retry([REMOVAL_PAUSE; REMOVALS_MAX - 1], |error| !is_gone(error), once) {
        Err(error) if is_gone(&error) => Ok(()),
        removed => removed,
    }
}

fn write_text(out: &mut dyn Write, report: &Report) -> io::Result<()> {
    let or_unknown = |bytes: Option<u64>| bytes.map_or("-".to_owned(), rate);
    let Hardware { disks, network, .. } = &report.hardware;
    let has_network = !network.is_empty();
    let mut heads = vec!["REQUEST", ">RATE", ">MEDIAN", ">P99", ">DISK LIMIT"];
    heads.extend(has_network.then_some(">NETWORK LIMIT"));
    heads.push("BOUND BY");
    let mut table = Table::new(&heads);
    for step in &report.steps {
        let is_large = step.object_bytes > SMALL_BYTES as u64;
        let speed = if is_large {
            rate(step.bytes_per_second)
        } else {
            format!("{:.0} requests/s", step.requests_per_second)
        };
        let cpu = match (step.bound_by, step.nodes_cpu, step.client_cpu) {
            (Bound::Nodes, Some(part), _) | (Bound::Client, _, Some(part)) => {
                format!(" ({:.0} % used)", part * 100.0)
            }
            _ => String::new(),
        };
        let errors =
            if step.errors > 0 { format!("; {} requests failed", step.errors) } else { String::new() };
        let mut cells = vec![
            format!("{} {}", step.method, ByteSize(step.object_bytes)),
            speed,
            step.median_micros.map_or("-".to_owned(), millis),
            step.p99_micros.map_or("-".to_owned(), millis),
            or_unknown(step.limits.disks_bytes_per_second),
        ];
        cells.extend(has_network.then(|| or_unknown(step.limits.network_bytes_per_second)));
        cells.push(format!("{}{cpu}{errors}", step.bound_by));
        table.row(cells);
    }
    table.write(out)?;
    if report.steps.iter().any(|step| step.bound_by == Bound::Client) {
        writeln!(out, "this machine was too busy to measure the nodes: run the command on another one")?;
    }
    let measured: Vec<&DiskSpeed> = disks.iter().filter(|disk| disk.error.is_none()).collect();
    if let Some(slowest) = measured.iter().min_by_key(|disk| disk.written_per_second) {
        let sum = |of: fn(&DiskSpeed) -> u64| rate(measured.iter().map(|disk| of(disk)).sum());
        let written = sum(|disk| disk.written_per_second);
        let read = sum(|disk| disk.read_per_second);
        writeln!(out)?;
        let all = match (measured.len(), disks.len()) {
            (1, 1) => "1 disk".to_owned(),
            (some, all) if some < all => format!("{some} of {all} disks in total"),
            (_, all) => format!("{all} disks in total"),
        };
        writeln!(out, "{all}: write {written}, read {read}")?;
        let DiskSpeed { disk, written_per_second, read_per_second, flush_micros, .. } = slowest;
        let written = rate(*written_per_second);
        let read = rate(*read_per_second);
        writeln!(out, "slowest: {disk}, write {written}, read {read}, flush {}", millis(*flush_micros))?;
    }
    let mut failed: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for disk in disks {
        if let Some(error) = &disk.error {
            failed.entry(error).or_default().push(&disk.disk);
        }
    }
    for (error, disks) in failed {
        writeln!(out, "not measured: {}: {error}", disks.join(", "))?;
    }
    write_network(out, network)
}

/// Writes the network speeds between the nodes. Writes nothing if there is only one node.
fn write_network(out: &mut dyn Write, network: &[NetworkSpeed]) -> io::Result<()> {
    if network.is_empty() {
        return Ok(());
    }
    writeln!(out)?;
    writeln!(out, "network between the nodes, all at the same time:")?;
    let mut table = Table::new(&["NODE", ">SENT", ">RECEIVED"]);
    for speed in network.iter().filter(|speed| speed.error.is_none()) {
        table.row(vec![speed.node.clone(), rate(speed.sent_per_second), rate(speed.received_per_second)]);
    }
    table.write(out)?;
    for NetworkSpeed { node, error, .. } in network {
        if let Some(error) = error {
            writeln!(out, "not measured: {node}: {error}")?;
        }
    }
    Ok(())
}

fn rate(bytes: u64) -> String {
    format!("{}/s", ByteSize(bytes))
}

#[cfg(test)]
mod tests {
    use super::*;
    use buckets_tools_node::fixture::written;

    #[test]
    fn the_busy_time_of_the_machine_is_everything_but_idling() {
        let stat = "cpu  100 0 50 800 40 0 10 0 0 0\ncpu0 1 2 3\n";
        assert_eq!(machine_ticks(stat), Some((160, 1000)));
    }

    fn usage(seconds: u64, busy: u64, cpu_seconds: [u64; 2]) -> Usage {
        let node = |name: &str, cpu_seconds| NodeActivity {
            node: Some(name.to_owned()),
            cpu_micros: Some(cpu_seconds * 1_000_000),
            cores: Some(2),
            ..NodeActivity::default()
        };
        Usage {
            at: Instant::now() + Duration::from_secs(seconds),
            nodes: Some(Activity {
                nodes: vec![node("n1", cpu_seconds[0]), node("n2", cpu_seconds[1])],
                ..Activity::default()
            }),
            machine: Some((busy, 10 * seconds)),
        }
    }

    #[test]
    fn each_step_says_what_bounds_it() {
        let measured = Measured {
            elapsed: Duration::from_secs(2),
            bytes: 1600 << 20,
            latencies: vec![Duration::from_millis(10); 200],
            ..Measured::default()
        };
        let step = |limits: [Option<u64>; 2], busy, cpu_seconds| {
            let [disks_bytes_per_second, network_bytes_per_second] = limits.map(|mib| Some(mib? << 20));
            let limits = Limits { disks_bytes_per_second, network_bytes_per_second };
            let before = usage(0, 0, [0, 0]);
            let after = usage(10, busy, cpu_seconds);
            Step::new("PUT", 8 << 20, &measured, limits, &before, &after)
        };
        let bound = |limits, busy, cpu_seconds| step(limits, busy, cpu_seconds).bound_by;
        assert_eq!(bound([Some(900), None], 95, [9, 9]), Bound::Disks);
        assert_eq!(bound([Some(900), Some(850)], 95, [9, 9]), Bound::Network);
        assert_eq!(bound([Some(900), Some(950)], 95, [9, 9]), Bound::Disks);
        assert_eq!(bound([Some(2000), Some(2000)], 95, [9, 9]), Bound::Client);
        assert_eq!(bound([None, None], 50, [9, 9]), Bound::Waits);
        // One node has no CPU time left, whatever the others have.
        assert_eq!(bound([Some(900), Some(850)], 95, [1, 19]), Bound::Nodes);

        let disk = DiskSpeed {
            disk: "/mnt/disk1".to_owned(),
            written_per_second: 450 << 20,
            read_per_second: 1 << 30,
            flush_micros: 70,
            error: None,
        };
        let shown = |network| {
            let hardware = Hardware { disks: vec![disk.clone()], network, coding: None };
            let steps = vec![step([Some(900), Some(1000)], 9, [9, 9])];
            written(|out| write_text(out, &Report { steps, hardware }))
        };
        let expected = "\
REQUEST         RATE   MEDIAN      P99  DISK LIMIT  BOUND BY
PUT 8 MiB  800 MiB/s  10.0 ms  10.0 ms   900 MiB/s  disks

1 disk: write 450 MiB/s, read 1 GiB/s
slowest: /mnt/disk1, write 450 MiB/s, read 1 GiB/s, flush 0.1 ms
";
        assert_eq!(shown(Vec::new()), expected);
        let speed = |node: &str, error: Option<&str>| NetworkSpeed {
            node: node.to_owned(),
            sent_per_second: 1 << 30,
            received_per_second: 900 << 20,
            error: error.map(str::to_owned),
        };
        let expected = "\
REQUEST         RATE   MEDIAN      P99  DISK LIMIT  NETWORK LIMIT  BOUND BY
PUT 8 MiB  800 MiB/s  10.0 ms  10.0 ms   900 MiB/s     1000 MiB/s  disks

1 disk: write 450 MiB/s, read 1 GiB/s
slowest: /mnt/disk1, write 450 MiB/s, read 1 GiB/s, flush 0.1 ms

network between the nodes, all at the same time:
NODE     SENT   RECEIVED
n1    1 GiB/s  900 MiB/s
not measured: n2: down
";
        assert_eq!(shown(vec![speed("n1", None), speed("n2", Some("down"))]), expected);

        let failed = |name: &str| DiskSpeed {
            disk: name.to_owned(),
            error: Some("no result in time".to_owned()),
            ..disk.clone()
        };
        let disks = vec![failed("/mnt/disk2"), disk.clone(), failed("/mnt/disk3")];
        let hardware = Hardware { disks, network: Vec::new(), coding: None };
        let text = written(|out| write_text(out, &Report { steps: Vec::new(), hardware }));
        let expected = "
1 of 3 disks in total: write 450 MiB/s, read 1 GiB/s
slowest: /mnt/disk1, write 450 MiB/s, read 1 GiB/s, flush 0.1 ms
not measured: /mnt/disk2, /mnt/disk3: no result in time
";
        assert!(text.ends_with(expected), "{text}");
    }
}
