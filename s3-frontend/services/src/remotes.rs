//! What administrators and metrics see of remote stores.

use buckets_admin_api::{
    Concern, GatewayCache, RemoteInfo, RemoteKind, RemoteLocation, RemoteUsage, ServerInfo, Severity,
};
use buckets_engine::api::{self, BucketRemote, Gateway, RemoteStatus};
use buckets_engine::object::store::Store;
use buckets_s3_core::server::telemetry::metrics::metric_header;
use std::fmt::Write;
use std::time::Duration;

/// Longer than the engine waits for one store. Very many that hang would add up.
const STATUS_TIMEOUT: Duration = Duration::from_secs(3);

/// All stores with their locations. Those that were not used lately are asked.
pub(super) async fn list(store: &Store) -> Vec<RemoteInfo> {
    match store.env().timeout(STATUS_TIMEOUT, Box::pin(store.remote_statuses(true))).await {
        Some(statuses) => statuses.into_iter().map(describe).collect(),
        None => list_known(store).await,
    }
}

/// The same without asking any.
pub(super) async fn list_known(store: &Store) -> Vec<RemoteInfo> {
    Box::pin(store.remote_statuses(false)).await.into_iter().map(describe).collect()
}

fn describe(status: RemoteStatus) -> RemoteInfo {
    let (kind, cache) = match status.of_bucket {
        None => (RemoteKind::Tier, None),
        Some(BucketRemote::Origin(_)) => (RemoteKind::Migration, None),
        Some(BucketRemote::Gateway(Gateway { cache_bytes, cache_seconds, .. })) => {
            (RemoteKind::Gateway, Some(GatewayCache { bytes: cache_bytes, seconds: cache_seconds }))
        }
    };
    RemoteInfo {
        name: status.name,
        kind,
        location: RemoteLocation::from_address(&status.address),
        is_being_emptied: status.is_draining,
        failure: status.failure,
        usage: status.usage.map(|api::RemoteUsage { bodies, bytes, changes }| RemoteUsage {
            bodies,
            bytes,
            changes,
        }),
        cache,
    }
}

/// As [`list`], for reports that must not wait for partitions without a leader.
pub(super) async fn list_in_time(store: &Store) -> Vec<RemoteInfo> {
    store.env().timeout(2 * STATUS_TIMEOUT, list(store)).await.unwrap_or_default()
}

/// Adds the stores to the state of the deployment. Whoever may see that need not be allowed to see their locations.
pub(super) fn with_remotes(mut info: ServerInfo, remotes: Vec<RemoteInfo>) -> ServerInfo {
    info.attention.extend(remotes.iter().filter_map(concern));
    info.attention.sort_by_key(|concern| concern.severity);
    info.remotes = remotes.into_iter().map(|remote| RemoteInfo { location: None, ..remote }).collect();
    info
}

fn concern(RemoteInfo { name, kind, failure, usage, .. }: &RemoteInfo) -> Option<Concern> {
    let cause = failure.as_ref()?;
    let (severity, what, effect) = match kind {
        RemoteKind::Tier if usage.is_some_and(|usage| usage.bodies == 0) => {
            (Severity::Warning, "the tier", "no objects move there")
        }
        RemoteKind::Tier => (Severity::Critical, "the tier", "objects that are there cannot be read"),
        RemoteKind::Migration => (
            Severity::Critical,
            "the former server of the bucket",
            "what has not been copied yet cannot be read",
        ),
        RemoteKind::Gateway | RemoteKind::Unknown => (
            Severity::Critical,
            "the remote store of the bucket",
            "requests that its cache cannot answer fail",
        ),
    };
    let (title, detail) = (format!("{what} {name} cannot be used"), format!("{effect}; the cause: {cause}"));
    Some(Concern { severity, title, detail, command: None, node: None, disk: None, is_job: false })
}

type Gauge = (&'static str, &'static str, fn(&RemoteInfo) -> Option<u64>);

/// In Prometheus' text format.
pub(super) async fn metrics(store: &Store) -> String {
    let gauges: [Gauge; 4] = [
        (
            "buckets_remote_up",
            "1 while this node can use a tier, the store of a gateway bucket, or the source of a live migration.",
            |remote| Some(remote.failure.is_none().into()),
        ),
        (
            "buckets_remote_bodies",
            "Bodies and packs in a tier, entries in the cache of a gateway bucket, or bodies that a migration has yet to fetch.",
            |remote| Some(remote.usage?.bodies),
        ),
        (
            "buckets_remote_bytes",
            "Bytes in a tier, in the cache of a gateway bucket, or that a migration has yet to fetch.",
            |remote| Some(remote.usage?.bytes),
        ),
        (
            "buckets_remote_changes_waiting",
            "Changes that wait to be mirrored to the source of a live migration.",
            |remote| Some(remote.usage.filter(|_| remote.kind == RemoteKind::Migration)?.changes),
        ),
    ];
    let (remotes, mut out) = (list_in_time(store).await, String::new());
    for (metric, help, value_of) in gauges {
        metric_header(&mut out, metric, help, "gauge");
        for (remote, value) in remotes.iter().filter_map(|remote| Some((remote, value_of(remote)?))) {
            let _ =
                writeln!(out, "{metric}{{kind=\"{}\",name=\"{}\"}} {value}", remote.kind.name(), remote.name);
        }
    }
    out
}
