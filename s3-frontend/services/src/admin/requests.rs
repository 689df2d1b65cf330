//! The part of the admin API that shows requests live.

use super::{AdminResult, check_deployment};
use buckets_admin_api::{
    AFTER_PARAMETER, FILTER_PARAMETER, LiveRequests, REQUEST_PARAMETER, SlowRequest, TraceFilter,
};
use buckets_policy::Action;
use buckets_s3_core::protocol::s3::error::{Code, S3Result};
use buckets_s3_core::server::call::Call;
use buckets_s3_core::server::streams::live_requests::{self, Positions};
use buckets_s3_core::server::telemetry::slow_requests;

/// Returns the requests that the nodes have served since the caller's last poll.
pub(super) async fn live_requests(call: &Call<'_>) -> AdminResult<LiveRequests> {
    check_deployment(call, Action::ServerTrace)?;
    let filter = live_requests::encode(read_filter(call.query(FILTER_PARAMETER))?);
    let mut positions = read_positions(call.query(AFTER_PARAMETER).unwrap_or_default());
    let (mut requests, lost) = live_requests::read(&call.store, &filter, &mut positions).await;
    for request in &mut requests {
        // Drop the HTTP headers, which only `mc admin trace` shows.
        request.other.remove("http");
    }
    Ok(LiveRequests { requests, position: write_positions(&positions), lost })
}

fn read_filter(json: Option<&str>) -> S3Result<TraceFilter> {
    let Some(json) = json else { return Ok(TraceFilter::default()) };
    let invalid = |error| Code::InvalidRequest.with_message(format!("The filter is not valid: {error}"));
    serde_json::from_str(json).map_err(invalid)
}

/// Returns the slow requests that the nodes have recorded, or only the request whose id the caller specifies.
pub(super) async fn slow_requests(call: &Call<'_>) -> AdminResult<Vec<SlowRequest>> {
    check_deployment(call, Action::ServerTrace)?;
    let parse = |id: &str| {
        let message =
            format!("`{id}` is not the id of a request: x-amz-request-id has 16 hexadecimal digits.");
        u64::from_str_radix(id, 16).map_err(|_| Code::InvalidRequest.with_message(message))
    };
    let number = call.query(REQUEST_PARAMETER).map(parse).transpose()?;
    Ok(slow_requests::of_all_nodes(&call.store, number).await)
}

/// Formats the position in each node's request log as `NODE=NUMBER,...`.
fn write_positions(positions: &Positions) -> String {
    let positions: Vec<String> = positions.iter().map(|(node, last)| format!("{node}={last}")).collect();
    positions.join(",")
}

/// Parses `NODE=NUMBER,...`. A malformed entry is ignored. The request log of a node without an entry is read
/// from its oldest line.
fn read_positions(text: &str) -> Positions {
    let read = |part: &str| {
        part.rsplit_once('=').and_then(|(node, last)| Some((node.to_owned(), last.parse().ok()?)))
    };
    text.split(',').filter_map(read).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn positions_read_back() {
        let positions = Positions::from([("n1:9100".to_owned(), 7), (String::new(), 0)]);
        assert_eq!(read_positions(&write_positions(&positions)), positions);
        assert_eq!(read_positions("x,y=z"), Positions::new());
    }
}
