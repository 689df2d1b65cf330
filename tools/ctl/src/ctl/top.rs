//! `bucketsctl top`: a live view of the request load.
//!
//! Invariant: every rate and latency shown is computed from the difference between two samples, so nothing is
//! shown before the second sample.

use super::seconds;
use super::table::Table;
use super::terminal::alert;
use super::{CtlError, Output, ServerArgs};
use buckets_admin_api::{Activity, LatencyCount, NodeActivity};
use buckets_client::AdminClientError;
use buckets_tools_node::text::escape::tell;
use buckets_tools_node::text::size::ByteSize;
use buckets_tools_node::verdict::Exit;
use serde::Serialize;
use std::io::{self, Write};
use std::time::{Duration, Instant};

#[derive(Debug, clap::Args)]
pub(super) struct TopArgs {
    #[command(flatten)]
    server: ServerArgs,
    /// Seconds between two updates
    #[arg(long, value_name = "SECONDS", default_value_t = 2, value_parser = seconds::up_to::<3600>)]
    interval: u64,
    /// Stop after this many updates [default: continue until Ctrl-C]
    #[arg(long, value_name = "N")]
    count: Option<u64>,
}

/// The activity of one node, or of all nodes together, during one interval.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
struct Rates {
    /// The node's name, or `null` for the total of all nodes.
    node: Option<String>,
    requests_per_second: f64,
    client_errors_per_second: f64,
    server_errors_per_second: f64,
    bytes_received_per_second: f64,
    bytes_sent_per_second: f64,
    /// The fraction of the cores' time that was busy, or `null` if not known.
    cpu: Option<f64>,
    /// Upper bound of the median request latency, or `null` if there were no requests.
    median_micros: Option<u64>,
    /// Upper bound of the 99th percentile of request latency.
    p99_micros: Option<u64>,
}

pub(super) fn run(args: TopArgs, out: &mut Output<'_>) -> Result<Exit, CtlError> {
    let client = args.server.connect()?;
    let mut last = (Instant::now(), client.activity()?);
    let mut silence = None;
    for _ in 0..args.count.unwrap_or(u64::MAX) {
        std::thread::sleep(Duration::from_secs(args.interval));
        let now = match client.activity() {
            Ok(activity) => (Instant::now(), activity),
            // Keep polling after a connection error, because the node may be restarting.
            Err(error @ (AdminClientError::Connect { .. } | AdminClientError::Exchange { .. })) => {
                tell(format_args!("bucketsctl: {error}"));
                silence = Some(Exit::Error);
                continue;
            }
            Err(error) => return Err(error.into()),
        };
        let rates = rates(&last.1, &now.1, now.0.duration_since(last.0).as_secs_f64());
        (last, silence) = (now, None);
        out.update(&rates, |out| write_text(out, &rates, &last.1.silent_nodes))?;
    }
    Ok(silence.unwrap_or(Exit::Ok))
}

/// Computes the rates of each node that responded in both samples, except nodes whose request counter was
/// reset by a restart. The total of these nodes is appended, unless there is exactly one such node.
fn rates(before: &Activity, now: &Activity, seconds: f64) -> Vec<Rates> {
    let mut sum = NodeActivity::default();
    let mut rates = Vec::new();
    for node in &now.nodes {
        let known = before.nodes.iter().find(|known| known.node == node.node);
        // Skip a node whose request counter has decreased, because counters are reset when a node restarts.
        let Some(known) = known.filter(|known| known.requests <= node.requests) else { continue };
        let since = difference(known, node);
        add(&mut sum, &since);
        rates.push(rates_of(&since, seconds));
    }
    if rates.len() != 1 {
        rates.push(rates_of(&NodeActivity { node: None, ..sum }, seconds));
    }
    rates
}

fn difference(before: &NodeActivity, now: &NodeActivity) -> NodeActivity {
    let latencies = now.latency_micros.iter().zip(&before.latency_micros);
    NodeActivity {
        node: now.node.clone(),
        uptime_seconds: now.uptime_seconds,
        cpu_micros: now.cpu_micros.zip(before.cpu_micros).map(|(now, before)| now.saturating_sub(before)),
        cores: now.cores,
        requests: now.requests.saturating_sub(before.requests),
        client_errors: now.client_errors.saturating_sub(before.client_errors),
        server_errors: now.server_errors.saturating_sub(before.server_errors),
        bytes_received: now.bytes_received.saturating_sub(before.bytes_received),
        bytes_sent: now.bytes_sent.saturating_sub(before.bytes_sent),
        latency_micros: latencies
            .map(|(now, before)| LatencyCount { count: now.count.saturating_sub(before.count), ..*now })
            .collect(),
    }
}

fn add(sum: &mut NodeActivity, node: &NodeActivity) {
    // The total CPU time and number of cores are unknown if they are unknown for any node.
    let is_first = sum.latency_micros.is_empty();
    sum.cpu_micros = if is_first { node.cpu_micros } else { sum_known(sum.cpu_micros, node.cpu_micros) };
    sum.cores = if is_first { node.cores } else { sum_known(sum.cores, node.cores) };
    sum.requests += node.requests;
    sum.client_errors += node.client_errors;
    sum.server_errors += node.server_errors;
    sum.bytes_received += node.bytes_received;
    sum.bytes_sent += node.bytes_sent;
    if sum.latency_micros.is_empty() {
        sum.latency_micros.clone_from(&node.latency_micros);
    } else {
        for (sum, node) in sum.latency_micros.iter_mut().zip(&node.latency_micros) {
            sum.count += node.count;
        }
    }
}

fn sum_known<T: std::ops::Add<Output = T>>(one: Option<T>, other: Option<T>) -> Option<T> {
    Some(one? + other?)
}

fn rates_of(since: &NodeActivity, seconds: f64) -> Rates {
    let per_second = |count: u64| count as f64 / seconds.max(0.001);
    Rates {
        node: since.node.clone(),
        requests_per_second: per_second(since.requests),
        client_errors_per_second: per_second(since.client_errors),
        server_errors_per_second: per_second(since.server_errors),
        bytes_received_per_second: per_second(since.bytes_received),
        bytes_sent_per_second: per_second(since.bytes_sent),
        cpu: since
            .cpu_micros
            .zip(since.cores.filter(|cores| *cores > 0))
            .map(|(micros, cores)| micros as f64 / 1e6 / seconds.max(0.001) / f64::from(cores)),
        median_micros: percentile(&since.latency_micros, 50),
        p99_micros: percentile(&since.latency_micros, 99),
    }
}

/// Returns the upper bound of the histogram bucket that contains the percentile. If the percentile is in the
/// unbounded last bucket, returns the highest finite bound.
fn percentile(latencies: &[LatencyCount], percent: u64) -> Option<u64> {
    let total: u64 = latencies.iter().map(|latency| latency.count).sum();
    let wanted = (total * percent).div_ceil(100).max(1);
    let mut seen = 0;
    let found = latencies.iter().find(|latency| {
        seen += latency.count;
        seen >= wanted
    })?;
    found.up_to.or_else(|| latencies.iter().rev().find_map(|latency| latency.up_to))
}

fn write_text(out: &mut dyn Write, rates: &[Rates], silent_nodes: &[String]) -> io::Result<()> {
    let mut table = Table::new(&[
        "NODE",
        ">REQUESTS/S",
        ">4XX/S",
        ">5XX/S",
        ">RECEIVED/S",
        ">SENT/S",
        ">CPU",
        ">MEDIAN",
        ">P99",
    ]);
    for rate in rates {
        let number = |value: f64| if value < 10.0 { format!("{value:.1}") } else { format!("{value:.0}") };
        let size = |value: f64| ByteSize(value as u64).to_string();
        table.row(vec![
            rate.node.clone().unwrap_or_else(|| "all".to_owned()),
            number(rate.requests_per_second),
            number(rate.client_errors_per_second),
            number(rate.server_errors_per_second),
            size(rate.bytes_received_per_second),
            size(rate.bytes_sent_per_second),
            rate.cpu.map_or("?".to_owned(), |part| format!("{:.0} %", part * 100.0)),
            rate.median_micros.map_or("-".to_owned(), time),
            rate.p99_micros.map_or("-".to_owned(), time),
        ]);
    }
    table.write(out)?;
    for node in silent_nodes {
        writeln!(out, "{} {node} does not answer, so its requests are missing here", alert())?;
    }
    Ok(())
}

/// Formats a latency as an upper bound, such as `< 5 ms`, because latencies are counted in histogram buckets.
fn time(micros: u64) -> String {
    match micros {
        0..1_000 => format!("< {micros} us"),
        1_000..1_000_000 => format!("< {} ms", micros as f64 / 1000.0),
        _ => format!("< {} s", micros as f64 / 1_000_000.0),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use buckets_tools_node::fixture::written;

    fn activity(requests: [u64; 2]) -> Activity {
        let node = |name: &str, requests: u64| NodeActivity {
            node: Some(name.to_owned()),
            requests,
            bytes_sent: requests * 2048,
            cpu_micros: Some(requests * 6000),
            cores: Some(2),
            latency_micros: vec![
                LatencyCount { up_to: Some(500), count: requests - requests / 50 },
                LatencyCount { up_to: Some(2500), count: requests / 50 },
                LatencyCount { up_to: None, count: 0 },
            ],
            ..NodeActivity::default()
        };
        Activity { nodes: vec![node("n1", requests[0]), node("n2", requests[1])], ..Activity::default() }
    }

    #[test]
    fn rates_are_differences_and_leave_out_restarted_nodes() {
        let found = rates(&activity([1000, 500]), &activity([1200, 100]), 2.0);
        let short: Vec<_> =
            found.iter().map(|rate| (rate.node.as_deref(), rate.requests_per_second)).collect();
        assert_eq!(short, [(Some("n1"), 100.0)]);
        assert_eq!((found[0].median_micros, found[0].p99_micros), (Some(500), Some(2500)));
        let found = rates(&activity([0, 0]), &activity([200, 100]), 1.0);
        assert_eq!((found.len(), found[2].requests_per_second), (3, 300.0));
        let expected = "\
NODE  REQUESTS/S  4XX/S  5XX/S  RECEIVED/S   SENT/S   CPU    MEDIAN       P99
n1           200    0.0    0.0         0 B  400 KiB  60 %  < 500 us  < 2.5 ms
! n3 does not answer, so its requests are missing here
";
        assert_eq!(written(|out| write_text(out, &found[..1], &["n3".to_owned()])), expected);
    }
}
