//! Serves requests for this core, from other cores and from itself.

use crate::api::ObjectError;
use crate::core::Core;
use crate::disks::{new_root, scrub};
use crate::net::message::{Answer, PartitionOp, ReadFrom, Refusal, Reply, Request};
use crate::node::heartbeat;
use crate::placement::recovery;
use crate::status::{disk_speed, network_speed};
use crate::{chunk, partition, root};
use buckets_ring::id::GroupId;
use futures::FutureExt;
use futures::future::LocalBoxFuture;
use std::rc::Rc;
use std::sync::Arc;

/// See [`crate::core::Serve`].
pub(crate) fn boxed(core: &Rc<Core>, request: Request) -> LocalBoxFuture<'_, Answer> {
    // Clients need these. Others, such as the removal of chunks, follow from background work.
    match &request {
        Request::Partition { op, .. } if op.is_of_client() => core.current.note_client_work(),
        Request::List { .. } | Request::ChunkReadShared { .. } => core.current.note_client_work(),
        Request::Partition { .. } | Request::ChunkAppend { .. } | Request::ChunkRead { .. } => {
            core.current.note_work();
        }
        _ => {}
    }
    // Separate, because reads of objects are frequent, and the futures of other requests are larger.
    match request {
        Request::Partition { group, op, from } => serve_partition(core, group, op, from).boxed_local(),
        request => serve(core, request).boxed_local(),
    }
}

/// Serves a request for this core.
pub(crate) async fn serve(core: &Rc<Core>, request: Request) -> Answer {
    match request {
        Request::ChunkAbort { .. }
        | Request::ChunkAppend { .. }
        | Request::ChunkConfirm { .. }
        | Request::ChunkDrop { .. }
        | Request::ChunkDropMoved { .. }
        | Request::ChunkFinish { .. }
        | Request::ChunkRead { .. }
        | Request::ChunkReadShared { .. }
        | Request::ChunkSizes { .. }
        | Request::ListChunks { .. }
        | Request::OldestPendingChunk { .. } => chunk::serve::serve(core, request).await,
        Request::KnowsLaterEra { disk, group, era } => {
            let disk = core.own_disk(disk)?;
            match core.host.era(group, Some(disk.uuid())) {
                Some(known) => Ok(Reply::Bool(known > era)),
                None if disk.existing_replica(group).is_some()
                    && !core.host.has_replica(group, disk.uuid()) =>
                {
                    Err(Refusal::DiskFailed)
                }
                None => Ok(Reply::Bool(false)),
            }
        }
        Request::Partition { group, op, from } => serve_partition(core, group, op, from).await,
        Request::List { groups, bucket, request } => {
            Box::pin(partition::list_together(core, &groups, bucket, &request)).await
        }
        Request::ListReplica { disk, group, from } => {
            Box::pin(partition::list_replica(core, disk, group, from)).await
        }
        Request::ListLostBodies { group, from } => {
            let answer = Box::pin(partition::list_lost_bodies(core, group, from)).await;
            core.with_leader(group, answer)
        }
        Request::RefoundRoot { disk, step } => Box::pin(new_root::serve(core, disk, step)).await,
        Request::Root(op) => {
            let answer = Box::pin(root::serve(core, op)).await;
            core.with_leader(GroupId::ROOT, answer)
        }
        Request::RootChanged(update) => {
            let updated = core.root.state.load().updated(&update);
            match updated {
                Some(newer) => core.set_root(Arc::new(newer)),
                None => Box::pin(core.refresh_root()).await?,
            }
            Ok(Reply::Done)
        }
        Request::Heartbeat => Ok(Reply::Heartbeat(Box::new(heartbeat::own_heartbeat(core)))),
        Request::ReportSlowNode { by, took } => {
            // Gateways have numbers, too, but are not in the topology.
            if core.map.is_other_node(by) {
                core.note_round_trips(|round_trips| round_trips.note_reported(by, took));
            }
            Ok(Reply::Done)
        }
        Request::RecoverRoot { lost } => {
            recovery::recover(core, GroupId::ROOT, &lost).await.map(|()| Reply::Done)
        }
        Request::GetRoot(query) => {
            let update = core.root.state.load().newer(&query);
            Ok(update.map_or(Reply::Done, |update| Reply::Root(Box::new(update))))
        }
        Request::NodeReport => Ok(Reply::NodeReport(Box::new(core.core_report().await))),
        Request::GetTrace(query) => {
            let read = core.hooks.trace.borrow().clone();
            Ok(Reply::Trace(read.map(|read| read(query)).unwrap_or_default()))
        }
        Request::ProfileCpu { number, duration } => match &*core.hooks.profile_cpu.borrow() {
            Some(profile) => Ok(Reply::Document(profile(number, duration)?)),
            None => Err(ObjectError::Unavailable("this node takes no CPU profiles".to_owned()).into()),
        },
        Request::ChangeScrub { disk, change } => scrub::change(core, disk, change).await,
        Request::MeasureDisk { disk, bytes } => {
            Box::pin(disk_speed::measure(core, disk, bytes)).await.map(Reply::DiskSpeed)
        }
        Request::MeasureNetwork { duration } => {
            Ok(Reply::ReceivedPerSecond(Box::pin(network_speed::receive(core, duration)).await))
        }
        Request::GetTestData { bytes } => Ok(network_speed::test_data(bytes)),
        Request::DigestRows { disk, group, rows, applied } => {
            partition::digest_rows(core, disk, group, rows, applied).await
        }
        Request::GetSlowCommits => {
            Ok(Reply::SlowCommits(core.partitions.slow_commits.newest(core.env.now())))
        }
        Request::Drain(draining) => {
            drain(core, draining);
            Ok(Reply::Done)
        }
    }
}

async fn serve_partition(core: &Rc<Core>, group: GroupId, op: PartitionOp, from: ReadFrom) -> Answer {
    let answer = partition::serve(core, group, op, &from).await;
    core.with_leader(group, answer)
}

/// Drains this node: the replicas of all its cores hand over their leaderships. `false` ends that.
fn drain(core: &Core, draining: bool) {
    let node = core.map.own_node();
    match (node.is_draining(), draining) {
        (false, true) => tracing::info!("this node is drained: other nodes take over its partitions"),
        (true, false) => tracing::info!("this node is no longer drained: it leads partitions again"),
        _ => {}
    }
    node.set_draining(draining);
}
