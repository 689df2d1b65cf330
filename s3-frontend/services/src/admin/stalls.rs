//! The part of the admin API that shows the stalls of all nodes.

use super::{AdminResult, check_deployment};
use buckets_admin_api::{Stall, StallCause, StallKind, Stalls};
use buckets_policy::Action;
use buckets_s3_core::protocol::date;
use buckets_s3_core::server::call::Call;
use std::cmp::Reverse;

pub(super) async fn of_all_nodes(call: &Call<'_>) -> AdminResult<Stalls> {
    check_deployment(call, Action::ServerTrace)?;
    let mut all = Stalls::default();
    for node in call.store.status_of_all().await?.nodes {
        let Some(report) = node.report else {
            all.unreported.push(node.name);
            continue;
        };
        for (kind, durations) in [(StallKind::Turn, report.turns), (StallKind::Flush, report.flushes)] {
            all.causes.extend(durations.stalls.into_iter().map(|(cause, stalls)| StallCause {
                node: node.name.clone(),
                kind,
                cause,
                count: stalls.count,
                total_us: stalls.total_us,
                longest: Stall {
                    time: date::iso8601_millis(stalls.longest.unix_ms).as_str().to_owned(),
                    us: stalls.longest.us,
                    location: stalls.longest.location,
                    details: stalls.longest.details,
                },
            }));
        }
    }
    all.causes.sort_by_key(|cause| Reverse(cause.total_us));
    Ok(all)
}
