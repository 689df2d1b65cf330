//! Reports the state of remote stores to administrators and in metrics.

use buckets_admin_api::{
    Concern, GatewayCache, RemoteInfo, RemoteKind, RemoteLocation, RemoteUsage, ServerInfo, Severity,
    wrong_address_in,
};
use buckets_engine::api::{self, BucketRemote, Gateway, RemoteStatus};
use buckets_engine::object::store::Store;
use buckets_s3_core::server::telemetry::metrics::metric_header;
use std::fmt::Write;
use std::time::Duration;

/// The overall timeout for probing all remote stores. The engine has a shorter timeout for each store, but if
/// very many stores hang, those timeouts would add up.
const STATUS_TIMEOUT: Duration = Duration::from_secs(3);

/// Lists all remote stores with their locations. Stores that were not used recently are probed first. If
/// probing exceeds `STATUS_TIMEOUT`, the last known states are returned.
pub(super) async fn list(store: &Store) -> Vec<RemoteInfo> {
    match store.env().timeout(STATUS_TIMEOUT, Box::pin(store.remote_statuses(true))).await {
        Some(statuses) => statuses.into_iter().map(describe).collect(),
        None => list_known(store).await,
    }
}

/// Lists all remote stores with their last known state, without probing any of them.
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
        unfreed_space: status.unfreed_space,
        usage: status.usage.map(|api::RemoteUsage { bodies, bytes, changes }| RemoteUsage {
            bodies,
            bytes,
            changes,
        }),
        cache,
    }
}

/// Returns the result of [`list`], or an empty list if that takes longer than twice `STATUS_TIMEOUT`. Reports
/// use this function because they must not wait for partitions without a leader.
pub(super) async fn list_in_time(store: &Store) -> Vec<RemoteInfo> {
    store.env().timeout(2 * STATUS_TIMEOUT, list(store)).await.unwrap_or_default()
}

/// Adds the remote stores and their concerns to `info`. The stores' locations are removed, because a caller
/// who may see `info` is not necessarily allowed to see the locations.
pub(super) fn with_remotes(mut info: ServerInfo, remotes: Vec<RemoteInfo>) -> ServerInfo {
    let is_paused = info.throttle.paused;
    let concern = |remote| of_failure(remote).or_else(|| of_leaving_bodies(remote, is_paused));
    info.attention.extend(remotes.iter().filter_map(concern));
    info.attention.extend(remotes.iter().filter_map(of_unfreed_space));
    info.attention.sort_by_key(|concern| concern.severity);
    info.remotes = remotes.into_iter().map(|remote| RemoteInfo { location: None, ..remote }).collect();
    info
}

/// Advice for cleaning up after a remote store is lost. The advice is cautious because `bucketsctl verify`
/// also reports objects that are only waiting for a disk, a key or another store, and deleting those objects
/// would lose them.
const DELETE_LOST_OBJECTS: &str = "make sure that all other stores answer, and delete only the objects for which `bucketsctl verify` blames \
                                   a remote store";

/// Returns a concern if the remote store cannot be used.
fn of_failure(RemoteInfo { name, kind, failure, usage, location, .. }: &RemoteInfo) -> Option<Concern> {
    let cause = failure.as_ref()?;
    if *kind == RemoteKind::Migration
        && let Some(wrong) = wrong_address_in(cause)
    {
        return Some(of_wrong_address(name, wrong));
    }
    let remove_tier = format!("bucketsctl tier remove {name} --force");
    let (severity, what, effect, if_gone) = match kind {
        RemoteKind::Tier if usage.is_some_and(|usage| usage.bytes == 0) => {
            (Severity::Warning, "the tier", "no objects move there, and deletions there wait", remove_tier)
        }
        RemoteKind::Tier => (
            Severity::Critical,
            "the tier",
            "objects in the tier cannot be read, and cannot be moved back",
            format!("{DELETE_LOST_OBJECTS}, then run `{remove_tier}`"),
        ),
        RemoteKind::Migration if location.as_ref().is_some_and(RemoteLocation::is_on_volume) => (
            Severity::Critical,
            "MinIO's folder of the bucket",
            "what has not been converted yet cannot be read",
            format!("bucketsctl volume abandon FOLDERS --bucket {name}"),
        ),
        RemoteKind::Migration => (
            Severity::Critical,
            "the former server of the bucket",
            "what has not been copied yet cannot be read",
            format!(
                "repeat `bucketsctl migrate --live` with --finish --ignore-problems, then {DELETE_LOST_OBJECTS}"
            ),
        ),
        RemoteKind::Gateway | RemoteKind::Unknown => (
            Severity::Critical,
            "the remote store of the bucket",
            "requests that its cache cannot answer fail",
            format!("bucketsctl gateway remove {name}"),
        ),
    };
    let title = format!("{what} {name} cannot be used");
    let detail = format!("{effect}; the cause: {cause}; if it is gone for good: {if_gone}");
    Some(Concern { severity, title, detail, command: None, node: None, disk: None, is_job: false })
}

/// Returns the concern for a live migration whose address has been pointed away from the former server.
fn of_wrong_address(bucket: &str, cause: &str) -> Concern {
    let title =
        format!("the live migration of the bucket {bucket} needs another address of its former server");
    let detail = format!(
        "{cause}, so what has not been copied yet cannot be read; keep the former server running, and repeat \
         `bucketsctl migrate --live` with an address that still leads to that server"
    );
    Concern {
        severity: Severity::Critical,
        title,
        detail,
        command: None,
        node: None,
        disk: None,
        is_job: false,
    }
}

/// Returns a concern if the store of a tier keeps versions of deleted data.
fn of_unfreed_space(remote: &RemoteInfo) -> Option<Concern> {
    let finding = remote.unfreed_space.as_ref()?;
    let title = format!("the tier {} keeps deleted data", remote.name);
    let detail = format!(
        "{finding}; to free what is left, give its bucket a lifecycle rule that expires noncurrent versions"
    );
    Some(Concern {
        severity: Severity::Warning,
        title,
        detail,
        command: None,
        node: None,
        disk: None,
        is_job: false,
    })
}

/// Returns a concern for a reachable tier that is being emptied and still has bodies, or for a migration that
/// has bodies left while data moves are paused (`is_paused`).
fn of_leaving_bodies(remote: &RemoteInfo, is_paused: bool) -> Option<Concern> {
    let name = &remote.name;
    let RemoteUsage { bodies, bytes, .. } = remote.usage.filter(|usage| usage.bodies > 0)?;
    let operation = match remote.kind {
        RemoteKind::Tier if remote.is_being_emptied => format!("emptying the tier {name}"),
        RemoteKind::Migration => format!("the migration of the bucket {name}"),
        _ => return None,
    };
    let (severity, state, detail, command) = match (is_paused, remote.kind, bytes) {
        (true, ..) => {
            let detail = format!("{bodies} bodies wait until moves are resumed");
            (Severity::Warning, "is paused", detail, Some("bucketsctl job resume".to_owned()))
        }
        // A migration needs no concern here, because its job already reports what it is waiting for.
        (_, RemoteKind::Migration, _) => return None,
        (.., 0) => {
            let detail = format!(
                "{bodies} bodies are left to delete there, which can take up to an hour after an \
                 interrupted write; to leave them behind: bucketsctl tier remove {name} --force"
            );
            (Severity::Note, "waits for deletions", detail, None)
        }
        _ => {
            let detail = format!(
                "{bytes} bytes have yet to return to the disks; to end that: bucketsctl tier empty {name} --stop"
            );
            (Severity::Note, "is under way", detail, None)
        }
    };
    let title = format!("{operation} {state}");
    Some(Concern { severity, title, detail, command, node: None, disk: None, is_job: false })
}

type Gauge = (&'static str, &'static str, fn(&RemoteInfo) -> Option<u64>);

/// Returns the metrics of the remote stores in Prometheus' text format.
pub(super) async fn metrics(store: &Store) -> String {
    let gauges: [Gauge; 5] = [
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
            "buckets_remote_keeps_deleted_data",
            "1 while this node knows that the store of a tier keeps versions of deleted data.",
            |remote| (remote.kind == RemoteKind::Tier).then_some(remote.unfreed_space.is_some().into()),
        ),
        (
            "buckets_remote_changes_waiting",
            "Changes that wait to be mirrored to the source of a live migration.",
            |remote| if remote.kind == RemoteKind::Migration { Some(remote.usage?.changes) } else { None },
        ),
    ];
    let remotes = list_in_time(store).await;
    let mut out = String::new();
    for (metric, help, value_of) in gauges {
        metric_header(&mut out, metric, help, "gauge");
        for (remote, value) in remotes.iter().filter_map(|remote| Some((remote, value_of(remote)?))) {
            let _ =
                writeln!(out, "{metric}{{kind=\"{}\",name=\"{}\"}} {value}", remote.kind.name(), remote.name);
        }
    }
    out
}
