//! The part of the admin API for troubleshooting: recent warnings, disk and network speed tests, and CPU
//! profiles.

use super::{AdminResult, check_deployment};
use buckets_admin_api::{
    BYTES_PARAMETER, DiskSpeed, LogWarning, NODE_PARAMETER, NetworkSpeed, PROFILE_SECONDS,
    PROFILE_SECONDS_MAX, SECONDS_PARAMETER,
};
use buckets_policy::Action;
use buckets_s3_core::protocol::s3::error::Code;
use buckets_s3_core::server::call::Call;
use std::time::Duration;

/// The number of bytes that each disk writes in a speed test, unless the request specifies a number.
const MEASURED_BYTES: u64 = 1 << 30;
/// How long the nodes send data to each other in a network speed test.
const NETWORK_MEASURED_FOR: Duration = Duration::from_secs(2);

/// Returns the recent log warnings of all nodes that respond. The warnings of each node are ordered from
/// oldest to newest.
pub(super) async fn warnings(call: &Call<'_>) -> AdminResult<Vec<LogWarning>> {
    check_deployment(call, Action::ConsoleLog)?;
    let of_nodes = call.store.warnings().await.into_iter();
    let line = |node: &str, line: &[u8]| LogWarning {
        node: node.to_owned(),
        text: String::from_utf8_lossy(line).into_owned(),
    };
    let lines =
        of_nodes.flat_map(|(node, found)| found.lines.into_iter().map(move |text| line(&node, &text)));
    Ok(lines.collect())
}

pub(super) async fn measure_disks(call: &Call<'_>) -> AdminResult<Vec<DiskSpeed>> {
    check_deployment(call, Action::OBDInfo)?;
    call.notes.only_reads.set(Some(true));
    let parse = |text: &str| {
        text.parse()
            .map_err(|_| Code::InvalidRequest.with_message(format!("`{text}` is not a number of bytes.")))
    };
    let bytes = call.query(BYTES_PARAMETER).map(parse).transpose()?.unwrap_or(MEASURED_BYTES);
    let speeds = call.store.measure_disks(bytes).await.into_iter().map(|(disk, measured)| {
        let (speed, error) = match measured {
            Ok(speed) => (speed, None),
            Err(error) => (Default::default(), Some(error.to_string())),
        };
        DiskSpeed {
            disk: call.store.disk_name(disk),
            written_per_second: speed.written_per_second,
            read_per_second: speed.read_per_second,
            flush_micros: u64::try_from(speed.flush.as_micros()).unwrap_or(u64::MAX),
            error,
        }
    });
    Ok(speeds.collect())
}

pub(super) async fn measure_network(call: &Call<'_>) -> AdminResult<Vec<NetworkSpeed>> {
    check_deployment(call, Action::OBDInfo)?;
    call.notes.only_reads.set(Some(true));
    let speeds = call.store.measure_network(NETWORK_MEASURED_FOR).await.into_iter();
    let speeds = speeds.map(|(node, measured)| {
        let (speed, error) = match measured {
            Ok(speed) => (speed, None),
            Err(error) => (Default::default(), Some(error.to_string())),
        };
        NetworkSpeed {
            node,
            sent_per_second: speed.sent_per_second,
            received_per_second: speed.received_per_second,
            error,
        }
    });
    Ok(speeds.collect())
}

/// Records a CPU profile and returns it as JSON.
pub(super) async fn profile_cpu(call: &Call<'_>) -> AdminResult<Vec<u8>> {
    check_deployment(call, Action::Profiling)?;
    call.notes.only_reads.set(Some(true));
    let parse = |text: &str| {
        let seconds = text.parse::<u64>().ok().filter(|seconds| (1..=PROFILE_SECONDS_MAX).contains(seconds));
        let message = format!("A profile takes 1 to {PROFILE_SECONDS_MAX} seconds, not `{text}`.");
        seconds.ok_or_else(|| Code::InvalidRequest.with_message(message))
    };
    let seconds = call.query(SECONDS_PARAMETER).map(parse).transpose()?.unwrap_or(PROFILE_SECONDS);
    let node = call.query(NODE_PARAMETER).filter(|node| !node.is_empty());
    Ok(call.store.profile_cpu(node, Duration::from_secs(seconds)).await?.to_vec())
}
