//! Reports the state of the deployment. Each erasure set is shown as a MinIO pool that contains one erasure
//! set.
//!
//! What must hold: unknown values are omitted. Clients then show 0, or an error where the protocol has a
//! field for one.

use super::answer::{Answer, MinioResult};
use super::policies::time_text;
use crate::notification_targets::{arn, summaries};
use crate::usage_reports;
use buckets_admin_api::{DiskCondition, DiskInfo, NodeCondition, NodeInfo, ServerInfo, SetInfo};
use buckets_engine::api::{BucketInfo, Usage};
use buckets_policy::Action;
use buckets_s3_core::server::call::Call;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// MinIO's backend type number for erasure coding.
const BACKEND_ERASURE: u8 = 2;

/// `mc admin info`.
pub(super) async fn info(call: &Call<'_>) -> MinioResult {
    let info = server_info(call, Action::ServerInfo).await?;
    // A failure to get the usage does not fail the request, because the state of nodes and disks matters most
    // when a partition is unavailable.
    let usages = usage_reports::administered_buckets(call, Action::ServerInfo).await;
    let sum = |name: &str, of: fn(&Usage) -> u64| match &usages {
        Ok(usages) => json!({ name: usages.iter().map(|(_, usage)| of(usage)).sum::<u64>() }),
        Err(error) => json!({ "error": error.message }),
    };
    let disks = || info.disks();
    let online = disks().filter(|disk| disk.condition.is_in_service()).count();
    let pools: BTreeMap<usize, Value> =
        info.sets.iter().enumerate().map(|(index, set)| (index, json!({ "0": erasure_set(set) }))).collect();
    let arns: Vec<String> = summaries(call).iter().map(|target| arn(call, target)).collect();
    Ok(Answer::json(&json!({
        "mode": "online",
        "region": call.options.region,
        "domain": call.options.domains,
        "sqsARN": arns,
        "deploymentID": info.deployment_id.to_string(),
        "buckets": sum("count", |_| 1),
        "objects": sum("count", |usage| usage.objects),
        "versions": sum("count", |usage| usage.objects + usage.noncurrent_versions),
        "deletemarkers": { "error": "Buckets counts delete markers as versions" },
        "usage": sum("size", |usage| usage.bytes),
        "services": {},
        "backend": {
            "backendType": "Erasure",
            "onlineDisks": online,
            "offlineDisks": disks().count() - online,
            "standardSCParity": info.sets.first().map(|set| set.erasure.m()),
            "totalSets": vec![1; info.sets.len()],
            "totalDrivesPerSet": info.sets.iter().map(|set| set.disks.len()).collect::<Vec<_>>(),
        },
        "servers": servers(call, &info),
        "pools": pools,
    })))
}

/// Handles `storageinfo`, which lists the disks of all nodes.
pub(super) async fn storage(call: &Call<'_>) -> MinioResult {
    let info = server_info(call, Action::StorageInfo).await?;
    Ok(Answer::json(&json!({ "Disks": drives(&info, |_| true), "Backend": backend(&info) })))
}

/// Handles `datausageinfo`, which reports the capacity and the usage of each bucket.
pub(super) async fn data_usage(call: &Call<'_>) -> MinioResult {
    let info = server_info(call, Action::DataUsageInfo).await?;
    let space = Space::sum(info.sets.iter().map(Space::of_set));
    let usages = usage_reports::administered_buckets(call, Action::DataUsageInfo).await?;
    let sum = |of: fn(&Usage) -> u64| usages.iter().map(|(_, usage)| of(usage)).sum::<u64>();
    let of_bucket = |(bucket, usage): &(Arc<BucketInfo>, Usage)| {
        let info = json!({
            "size": usage.bytes,
            "objectsCount": usage.objects,
            "versionsCount": usage.objects + usage.noncurrent_versions,
        });
        (bucket.name.clone(), info)
    };
    Ok(Answer::json(&json!({
        "lastUpdate": time_text(call.context.unix_ms),
        "objectsCount": sum(|usage| usage.objects),
        "versionsCount": sum(|usage| usage.objects + usage.noncurrent_versions),
        "objectsTotalSize": sum(|usage| usage.bytes),
        "bucketsCount": usages.len(),
        "bucketsUsageInfo": usages.iter().map(of_bucket).collect::<Map<_, _>>(),
        "bucketsSizes": usages.iter().map(|(bucket, usage)| (bucket.name.as_str(), usage.bytes)).collect::<BTreeMap<_, _>>(),
        "objectsReplicationInfo": {},
        "capacity": space.total,
        "freeCapacity": space.total - space.used,
        "usedCapacity": space.used,
    })))
}

/// Authorizes `action` and returns the state of the nodes and disks, which only identities of the default
/// account may see.
pub(super) async fn server_info(call: &Call<'_>, action: Action) -> MinioResult<ServerInfo> {
    call.check_admin(action)?;
    call.check_deployment_admin()?;
    Ok(call.node_admin.info(Duration::ZERO).await?)
}

/// Disk space in bytes, summed over the disks whose node reports their size.
#[derive(Clone, Copy, Default)]
pub(super) struct Space {
    pub(super) total: u64,
    pub(super) used: u64,
    /// The estimated space used by object data without parity: `used` times K/(K+M).
    used_by_objects: u64,
}

impl Space {
    pub(super) fn of_set(set: &SetInfo) -> Space {
        let known = set.disks.iter().filter_map(|disk| Some((disk.total_bytes?, disk.free_bytes?)));
        let (total, used) =
            known.fold((0, 0), |(total, used), (all, free)| (total + all, used + all.saturating_sub(free)));
        let used_by_objects = used / u64::from(set.erasure.n()) * u64::from(set.erasure.k());
        Space { total, used, used_by_objects }
    }

    fn sum(all: impl Iterator<Item = Space>) -> Space {
        all.fold(Space::default(), |sum, one| Space {
            total: sum.total + one.total,
            used: sum.used + one.used,
            used_by_objects: sum.used_by_objects + one.used_by_objects,
        })
    }
}

fn erasure_set(set: &SetInfo) -> Value {
    let space = Space::of_set(set);
    let rebuilding = set.disks.iter().filter(|disk| disk.condition == DiskCondition::Rebuilding).count();
    json!({
        "id": 0,
        "rawUsage": space.used,
        "rawCapacity": space.total,
        "usage": space.used_by_objects,
        "healDisks": rebuilding,
    })
}

/// Describes the erasure codes and disk counts for the `storageinfo` and `accountinfo` responses.
pub(super) fn backend(info: &ServerInfo) -> Value {
    let mut online = BTreeMap::new();
    let mut offline = BTreeMap::new();
    for disk in info.disks() {
        let counts = if disk.condition.is_in_service() { &mut online } else { &mut offline };
        *counts.entry(disk.node.as_deref().unwrap_or("local")).or_insert(0) += 1;
    }
    let of_sets = |value: fn(&SetInfo) -> usize| -> Vec<usize> { info.sets.iter().map(value).collect() };
    json!({
        "Type": BACKEND_ERASURE,
        "OnlineDisks": online,
        "OfflineDisks": offline,
        "StandardSCData": of_sets(|set| set.erasure.k().into()),
        "StandardSCParities": of_sets(|set| set.erasure.m().into()),
        "StandardSCParity": info.sets.first().map(|set| set.erasure.m()),
        "TotalSets": of_sets(|_| 1),
        "DrivesPerSet": of_sets(|set| set.disks.len()),
    })
}

/// Describes all nodes. A standalone deployment lists no nodes, so all its disks are attributed to the
/// answering node.
fn servers(call: &Call<'_>, info: &ServerInfo) -> Vec<Value> {
    if info.nodes.is_empty() {
        let endpoint = call.header("host").unwrap_or_default();
        let mut server = server(endpoint, "online", drives(info, |_| true));
        server["network"] = json!({ endpoint: "online" });
        server["version"] = info.version.as_str().into();
        server["uptime"] = info.uptime_seconds.into();
        return vec![server];
    }
    let broken_links = call.store.broken_links();
    let of_node = |node: &NodeInfo| {
        let state = match node.condition {
            NodeCondition::Up | NodeCondition::Draining => "online",
            NodeCondition::Awaited => "initializing",
            NodeCondition::Unreachable => "offline",
            NodeCondition::Unknown => "unknown",
        };
        let drives = drives(info, |disk| disk.node.as_deref() == Some(&node.name));
        let mut server = server(&node.name, state, drives);
        server["network"] = is_online(node).then(|| network(info, node, &broken_links)).into();
        server["num_cpu"] = node.cores.into();
        server["version"] = node.version.as_deref().into();
        server["uptime"] = node.uptime_seconds.into();
        server
    };
    info.nodes.iter().map(of_node).collect()
}

fn server(endpoint: &str, state: &str, drives: Vec<Value>) -> Value {
    let pools: Vec<i64> =
        drives.iter().filter_map(|drive| drive["pool_index"].as_i64()).map(|pool| pool + 1).collect();
    let pools: std::collections::BTreeSet<i64> = pools.into_iter().collect();
    json!({
        "endpoint": endpoint,
        "state": state,
        "poolNumber": pools.first(),
        "poolNumbers": pools,
        "drives": drives,
    })
}

pub(super) fn is_online(node: &NodeInfo) -> bool {
    matches!(node.condition, NodeCondition::Up | NodeCondition::Draining)
}

/// Returns the state of every node as seen from the running node `node`: "online" if it is reachable,
/// otherwise "offline".
fn network(info: &ServerInfo, node: &NodeInfo, broken_links: &[(String, String)]) -> Map<String, Value> {
    let state_of = |other: &NodeInfo| {
        let is_broken = broken_links.iter().any(|(from, to)| *from == node.name && *to == other.name);
        if is_online(other) && !is_broken { "online" } else { "offline" }
    };
    info.nodes.iter().map(|other| (other.name.clone(), state_of(other).into())).collect()
}

fn drives(info: &ServerInfo, is_shown: impl Fn(&DiskInfo) -> bool) -> Vec<Value> {
    let of_sets = info.sets.iter().enumerate();
    let of_sets = of_sets.flat_map(|(pool, set)| set.disks.iter().enumerate().map(move |disk| (pool, disk)));
    of_sets
        .filter(|(_, (_, disk))| is_shown(disk))
        .map(|(pool, (index, disk))| drive(pool, index, disk))
        .collect()
}

pub(super) fn drive(pool: usize, index: usize, disk: &DiskInfo) -> Value {
    let state = match disk.condition {
        DiskCondition::Ok | DiskCondition::Rebuilding => "ok",
        DiskCondition::Fenced => "faulty",
        DiskCondition::Damaged => "corrupt",
        DiskCondition::Missing => "offline",
        DiskCondition::Unknown => "unknown",
    };
    let mut drive = json!({
        "endpoint": disk.endpoint,
        "path": disk.path,
        "state": state,
        "healing": disk.condition == DiskCondition::Rebuilding,
        "uuid": disk.uuid.to_string(),
        "pool_index": pool,
        "set_index": 0,
        "disk_index": index,
    });
    if let (Some(total), Some(free)) = (disk.total_bytes, disk.free_bytes) {
        drive["totalspace"] = total.into();
        drive["availspace"] = free.into();
        drive["usedspace"] = total.saturating_sub(free).into();
    }
    drive
}
