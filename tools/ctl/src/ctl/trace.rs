//! `bucketsctl trace`: a live stream of the client requests on all nodes.

use super::describe::{millis, subject};
use super::terminal::Look;
use super::{CtlError, Output, ServerArgs, watch};
use buckets_admin_api::{LIVE_REQUESTS_MAX, LiveRequest, TraceFilter};
use buckets_client::AdminClientError;
use buckets_tools_node::text::escape::tell;
use buckets_tools_node::text::size::ByteSize;
use buckets_tools_node::verdict::Exit;
use serde_json::Value;
use std::io::{self, IsTerminal, Write};
use std::mem;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_millis(500);
/// Waits shorter than this many microseconds are not shown.
const WAIT_SHOWN_US: u64 = 100;

#[derive(Debug, clap::Args)]
pub(super) struct TraceArgs {
    #[command(flatten)]
    server: ServerArgs,
    #[command(flatten)]
    filter: Filter,
    /// Stop after this many requests [default: continue until Ctrl-C]
    #[arg(long, value_name = "N")]
    count: Option<u64>,
}

#[derive(Debug, clap::Args)]
struct Filter {
    /// Only requests that failed
    #[arg(long)]
    errors: bool,
    /// Only requests that took at least this many milliseconds
    #[arg(long, value_name = "MILLISECONDS", default_value_t = 0)]
    slow: u64,
    /// Only requests to this bucket
    #[arg(long, value_name = "BUCKET")]
    bucket: Option<String>,
    /// Only this operation, such as PutObject
    #[arg(long, value_name = "NAME")]
    operation: Option<String>,
}

pub(super) fn run(
    TraceArgs { server, filter, count }: TraceArgs,
    out: &mut Output<'_>,
) -> Result<Exit, CtlError> {
    let client = server.connect()?;
    let Filter { errors, slow, bucket, operation } = filter;
    let filter = TraceFilter { errors, slow_ms: slow, bucket, operation, text: String::new() };
    // Fetch only the current position, so that requests from before the command started are not shown.
    let mut position = client.live_requests("", &filter)?.position;
    if io::stderr().is_terminal() && !out.is_json {
        tell("showing requests as they end, until Ctrl-C; each line ends with an id for `bucketsctl why`");
    }
    let mut left = count.unwrap_or(u64::MAX);
    let mut pause = INTERVAL;
    while left > 0 {
        std::thread::sleep(mem::replace(&mut pause, INTERVAL));
        let answer = match client.live_requests(&position, &filter) {
            // Keep polling after a connection error, because the node may be restarting.
            Err(AdminClientError::Connect { .. } | AdminClientError::Exchange { .. }) => continue,
            answer => answer?,
        };
        position = answer.position;
        if answer.requests.len() >= LIVE_REQUESTS_MAX {
            // A full batch means that more requests may be waiting, so poll again without a pause.
            pause = Duration::ZERO;
        }
        if answer.lost > 0 {
            // The notice goes to standard error, because standard output has exactly one line per request.
            tell(format_args!(
                "{} requests are missing here, because there were too many for this connection: use filters",
                answer.lost
            ));
        }
        for request in answer.requests.iter().take(left as usize) {
            if out.is_json {
                watch::line(out, request)?
            } else {
                writeln!(out, "{}", line(request))?
            }
            left -= 1;
        }
        out.flush()?;
    }
    Ok(Exit::Ok)
}

/// Formats a request as one line. Fixed-width fields come first, so that they line up. The text in
/// parentheses shows what the request waited for or, if the request was denied, which policy statement denied
/// it.
fn line(request: &LiveRequest) -> String {
    let LiveRequest { time, node, client, caller, operation, bucket, key, status, error, request_id, .. } =
        request;
    let failed_key = request.other.get("failedKeys").and_then(|failed| failed[0]["key"].as_str());
    let what = subject(bucket, failed_key.unwrap_or(key));
    let took = millis(request.duration_us);
    let waits = request.waits.iter().filter(|wait| wait.us >= WAIT_SHOWN_US);
    let waits = waits.map(|wait| format!("{} {}", wait.kind.label(), millis(wait.us)));
    let decided_by = request.other.get("decidedBy").and_then(Value::as_str);
    let why = match decided_by {
        Some(statement) if *status == 403 => format!("decided by: {statement}"),
        _ => waits.collect::<Vec<_>>().join(", "),
    };
    let why = if why.is_empty() { why } else { format!(" ({why})") };
    let bytes = ByteSize(request.received_bytes + request.sent_bytes);
    let field = |name: &str| request.other.get(name).and_then(Value::as_str);
    let who = match caller {
        Some(arn) => arn.rsplit(['/', ':']).next().unwrap_or(arn),
        None if field("auth") == Some("failed") => field("accessKey").unwrap_or("unknown"),
        None => "anonymous",
    };
    let from = client.as_deref().unwrap_or("?");
    let node = if node.is_empty() { String::new() } else { format!(" {node}") };
    let status = match *status {
        500.. => Look::Bad.paint(&status.to_string()),
        code if code >= 400 || failed_key.is_some() => Look::Warning.paint(&status.to_string()),
        _ => status.to_string(),
    };
    let error = error.as_ref().map_or_else(String::new, |error| format!(" {error}"));
    format!(
        "{time} {status} {took:>10} {bytes:>10}{node}{error} {operation}{what}{why} {who} {from} {request_id}"
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use buckets_admin_api::{Wait, WaitKind};

    #[test]
    fn a_request_is_one_line() {
        let mut request = LiveRequest {
            time: "2026-12-21T15:00:00.000Z".to_owned(),
            operation: "GetObject".to_owned(),
            bucket: "photos\u{1b}".to_owned(),
            key: "a\nb".to_owned(),
            status: 404,
            error: Some("NoSuchKey".to_owned()),
            duration_us: 201_250,
            waits: vec![
                Wait { kind: WaitKind::Metadata, us: 200_990 },
                Wait { kind: WaitKind::Other, us: 260 },
                Wait { kind: WaitKind::Send, us: 9 },
            ],
            request_id: "00000000000000FF".to_owned(),
            caller: Some("arn:aws:iam::000000000000:user/alice".to_owned()),
            client: Some("10.0.0.7:5000".to_owned()),
            ..LiveRequest::default()
        };
        let expected = "2026-12-21T15:00:00.000Z 404   201.2 ms        0 B NoSuchKey GetObject photos\\u{1b}/a\\nb \
                        (read metadata 201.0 ms, everything else 0.3 ms) alice 10.0.0.7:5000 00000000000000FF";
        assert_eq!(buckets_tools_node::text::escape::line(&line(&request)), expected);
        request.status = 403;
        let decided = Value::from("no statement of the identity's policies allows it");
        request.other.insert("decidedBy".to_owned(), decided);
        let reason = " (decided by: no statement of the identity's policies allows it) alice ";
        assert!(line(&request).contains(reason), "{}", line(&request));
    }
}
