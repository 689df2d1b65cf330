//! `bucketsctl why`: shows what a slow request waited for, and what caused stalls on the nodes.

use super::describe::{millis, subject};
use super::table::Table;
use super::{CtlError, Output, ServerArgs};
use buckets_admin_api::{DiskTime, PartitionTime, SlowRequest, StallCause, StallKind, Stalls, WaitKind};
use buckets_tools_node::text::size::ByteSize;
use buckets_tools_node::verdict::Exit;
use std::io::{self, Write};

/// Maximum length of the list of slowest requests.
const LISTED_MAX: usize = 20;
/// Maximum number of stall causes shown below the list of slowest requests.
const CAUSES_MAX: usize = 5;
/// Maximum number of disks that the table names for one kind of wait.
const DISKS_MAX: usize = 3;

#[derive(Debug, clap::Args)]
pub(super) struct WhyArgs {
    /// Id of the request: clients get it in the header x-amz-request-id, and `trace` shows it [default: list the slowest requests]
    #[arg(value_name = "REQUEST-ID")]
    request: Option<String>,
    /// List all causes of stalls: iterations of a core's event loop and flushes of a log that took more than
    /// 10 ms
    #[arg(long, conflicts_with = "request")]
    stalls: bool,
    #[command(flatten)]
    server: ServerArgs,
}

pub(super) fn run(
    WhyArgs { request, stalls, server }: WhyArgs,
    out: &mut Output<'_>,
) -> Result<Exit, CtlError> {
    let client = server.connect()?;
    if stalls {
        let stalls = client.stalls()?;
        return out.show(&stalls, |out| list_stalls(out, &stalls, usize::MAX));
    }
    let main_stalls = |out: &mut dyn Write| match client.stalls() {
        Ok(stalls) => {
            writeln!(out)?;
            list_stalls(out, &stalls, CAUSES_MAX)
        }
        // A failure here is not fatal, because the slow requests are known all the same.
        Err(error) => writeln!(out, "the stalls are not known: {error}"),
    };
    let requests = client.slow_requests(request.as_deref())?;
    match (request, requests.first()) {
        (Some(id), None) => Err(CtlError::Other(format!(
            "no node remembers request {id}: they only remember slow ones, which `bucketsctl why` lists; `bucketsctl trace --errors` shows \
             why requests are denied"
        ))),
        (Some(_), Some(found)) => out.show(found, |out| explain(out, found)),
        (None, None) => out.show(&requests, |out| {
            writeln!(out, "no node that responds has had a request of 20 ms or more since it started")?;
            main_stalls(out)
        }),
        (None, Some(_)) => out.show(&requests, |out| {
            list(out, &requests)?;
            main_stalls(out)
        }),
    }
}

fn explain(out: &mut dyn Write, request: &SlowRequest) -> io::Result<()> {
    let SlowRequest { time, node, operation, status, duration_us, .. } = request;
    let node = if node.is_empty() { String::new() } else { format!(" on {node}") };
    let bytes = ByteSize(request.received_bytes + request.sent_bytes);
    writeln!(out, "{time} {operation}{} {status} {bytes}{node}", subject(&request.bucket, &request.key))?;
    writeln!(out)?;
    let mut table = Table::new(&["WAITED FOR", ">TIME", "WHERE"]);
    for wait in &request.waits {
        table.row(vec![wait.kind.label().to_owned(), millis(wait.us), place(request, wait.kind)]);
    }
    table.row(vec!["total".to_owned(), millis(*duration_us), String::new()]);
    table.write(out)?;
    writeln!(out)?;
    writeln!(out, "{}", request.reason)
}

/// Names the disks or the partition that a request waited for.
fn place(request: &SlowRequest, kind: WaitKind) -> String {
    let disks = |writes: bool| {
        let slowest = request.disks.iter().filter(|disk| disk.writes == writes).take(DISKS_MAX);
        let text = slowest.map(|DiskTime { disk, total_us, .. }| format!("{disk} {}", millis(*total_us)));
        text.collect::<Vec<_>>().join(", ")
    };
    let partition = |writes: bool| {
        let slowest = request.slowest_partition.as_ref().filter(|partition| partition.writes == writes);
        slowest.map_or_else(String::new, |PartitionTime { partition, leader, last_flush, .. }| {
            let leader =
                leader.as_ref().map_or("without a leader".to_owned(), |disk| format!("led by {disk}"));
            let last =
                last_flush.as_ref().map(|disk| format!(", flushed last by {disk}")).unwrap_or_default();
            format!("partition {partition}, {leader}{last}")
        })
    };
    match kind {
        WaitKind::ReadChunks => disks(false),
        WaitKind::WriteChunks => disks(true),
        WaitKind::Metadata => partition(false),
        WaitKind::Commit => partition(true),
        _ => String::new(),
    }
}

fn list(out: &mut dyn Write, requests: &[SlowRequest]) -> io::Result<()> {
    let mut table = Table::new(&["REQUEST", "TIME", ">TOOK", "OPERATION", "WHY"]);
    for request in requests.iter().take(LISTED_MAX) {
        table.row(vec![
            request.request_id.clone(),
            request.time.clone(),
            millis(request.duration_us),
            format!("{}{}", request.operation, subject(&request.bucket, &request.key)),
            request.reason.clone(),
        ]);
    }
    table.write(out)?;
    writeln!(out)?;
    writeln!(out, "to see everything that one of them waited for: bucketsctl why REQUEST")
}

fn list_stalls(out: &mut dyn Write, stalls: &Stalls, causes_max: usize) -> io::Result<()> {
    for node in &stalls.unreported {
        writeln!(out, "node {node} has not reported its stalls")?;
    }
    if stalls.causes.is_empty() {
        return writeln!(out, "no node reports a turn of a core or a flush of a log of more than 10 ms");
    }
    let mut table =
        Table::new(&["STALLED", "CAUSE", ">COUNT", ">TOTAL", ">LONGEST", "AT", "WHERE", "MEANWHILE"]);
    for StallCause { node, kind, cause, count, total_us, longest } in stalls.causes.iter().take(causes_max) {
        let kind = match kind {
            StallKind::Turn => "core",
            StallKind::Flush => "log",
        };
        table.row(vec![
            kind.to_owned(),
            cause.clone(),
            count.to_string(),
            millis(*total_us),
            millis(longest.us),
            longest.time.clone(),
            format!("{node} {}", longest.location).trim_start().to_owned(),
            longest.details.clone(),
        ]);
    }
    table.write(out)?;
    if stalls.causes.len() > causes_max {
        writeln!(out)?;
        writeln!(out, "to see all causes of stalls: bucketsctl why --stalls")?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use buckets_admin_api::Wait;
    use buckets_tools_node::fixture::written;

    fn request() -> SlowRequest {
        let disk = |disk: &str, total_us| DiskTime {
            disk: disk.to_owned(),
            writes: true,
            count: 1,
            total_us,
            longest_us: total_us,
        };
        SlowRequest {
            reason: "198 ms of 203 ms: disk node2:9100/mnt/disk3 wrote its chunk late".to_owned(),
            time: "2026-12-21T15:00:00.000Z".to_owned(),
            node: "node1:9100".to_owned(),
            request_id: "00000000000000FF".to_owned(),
            operation: "PutObject".to_owned(),
            bucket: "photos".to_owned(),
            key: "cat.jpg".to_owned(),
            status: 200,
            received_bytes: 1 << 20,
            sent_bytes: 0,
            duration_us: 203_000,
            waits: vec![
                Wait { kind: WaitKind::WriteChunks, us: 198_000 },
                Wait { kind: WaitKind::Commit, us: 4_000 },
            ],
            disks: vec![disk("node2:9100/mnt/disk3", 198_000), disk("node1:9100/mnt/disk1", 2_000)],
            slowest_partition: Some(PartitionTime {
                partition: "17".to_owned(),
                leader: Some("node3:9100/mnt/disk1".to_owned()),
                writes: true,
                us: 4_000,
                leaderless_us: 0,
                last_flush: None,
            }),
        }
    }

    #[test]
    fn a_request_is_explained_in_a_short_table_and_a_sentence() {
        let expected = "\
2026-12-21T15:00:00.000Z PutObject photos/cat.jpg 200 1 MiB on node1:9100

WAITED FOR        TIME  WHERE
write chunks  198.0 ms  node2:9100/mnt/disk3 198.0 ms, node1:9100/mnt/disk1 2.0 ms
commit          4.0 ms  partition 17, led by node3:9100/mnt/disk1
total         203.0 ms

198 ms of 203 ms: disk node2:9100/mnt/disk3 wrote its chunk late
";
        assert_eq!(written(|out| explain(out, &request())), expected);
    }

    #[test]
    fn slow_requests_are_listed_with_their_reasons() {
        let expected = "\
REQUEST           TIME                          TOOK  OPERATION                 WHY
00000000000000FF  2026-12-21T15:00:00.000Z  203.0 ms  PutObject photos/cat.jpg  198 ms of 203 ms: disk node2:9100/mnt/disk3 wrote its chunk late

to see everything that one of them waited for: bucketsctl why REQUEST
";
        assert_eq!(written(|out| list(out, &[request()])), expected);
    }
}
