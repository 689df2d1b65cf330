//! Serves the requests for this core, which come from other nodes, from other cores or from the core itself.

use crate::api::ObjectError;
use crate::core::Core;
use crate::disks::{admission, kept_chunks, new_root, scrub};
use crate::in_place::pin_in_place;
use crate::net::message::results::{Document, KnownEra};
use crate::net::message::{Answer, PartitionOp, ReadFrom, Refusal, Request, TypedRequest, answer, request};
use crate::node::{addresses, heartbeat};
use crate::placement::recovery;
use crate::stats::slow_commits::{SlowCommit, newest_of_all};
use crate::status::{disk_speed, network_speed};
use crate::{chunk, partition, root};
use buckets_ring::id::GroupId;
use futures::future::{LocalBoxFuture, try_join_all};
use std::rc::Rc;
use std::sync::Arc;

/// Serves a request for this core, and returns a boxed future: see [`crate::core::Serve`].
pub(crate) fn boxed(core: &Rc<Core>, request: Request) -> LocalBoxFuture<'_, Answer> {
    // Only the most frequent kinds of client requests are counted as client work. Other requests, such as the
    // removal of chunks, are not.
    let is_of_client = match &request {
        Request::Partition { op, .. } => op.is_of_client(),
        other => matches!(other, Request::List { .. } | Request::ChunkReadShared { .. }),
    };
    let is_for_chunk = matches!(
        request,
        Request::ChunkAppend { .. } | Request::ChunkRead { .. } | Request::ChunkReadSlices { .. }
    );
    if is_of_client {
        core.current.note_client_work();
    } else if is_for_chunk || matches!(request, Request::Partition { .. }) {
        core.current.note_work();
    }
    if is_of_client || is_for_chunk {
        core.note_disk_use();
    }
    // Partition requests get their own future type, because object reads are frequent and the future for the
    // other requests is larger.
    match request {
        Request::Partition { group, op, from } => pin_in_place(|| serve_partition(core, group, op, from)),
        request => pin_in_place(|| serve(core, request)),
    }
}

/// Serves a request for this core.
pub(crate) async fn serve(core: &Rc<Core>, request: Request) -> Answer {
    if let Request::KnowsLaterEra { disk, group, .. }
    | Request::ListReplica { disk, group, .. }
    | Request::DigestRows { disk, group, .. } = request
        && let Some(other) = core.other_core_with(group, disk)
    {
        return Box::pin(core.send(other, request)).await;
    }
    answer! { match request: Request in request {
        KnowsLaterEra { disk, group, era } => {
            let disk = match core.replica_store(group, disk) {
                Err(Refusal::NotLeader) => return request::KnowsLaterEra::answer(Ok(KnownEra::NotLater)),
                store => store?.disk(),
            };
            match core.host.era(group, Some(disk)) {
                Some(known) if known > era => Ok(KnownEra::Later),
                None if !core.host.has_replica(group, disk) => Err(Refusal::DiskFailed),
                _ => Ok(KnownEra::NotLater),
            }
        },
        List { groups, bucket, request } => {
            Box::pin(partition::list_together(core, &groups, bucket, &request)).await
        },
        ListReplica { disk, group, from } => {
            Box::pin(partition::list_replica(core, disk, group, from)).await
        },
        RootChanged(update) => {
            let updated = core.root.state.load().updated(&update);
            match updated {
                Some(newer) => core.set_root(Arc::new(newer)),
                None => Box::pin(core.refresh_root()).await?,
            }
            Ok(())
        },
        Heartbeat => Ok(Box::new(heartbeat::own_heartbeat(core))),
        ReportSlowNode { by, took } => {
            // Ignore reports from proxy nodes, which also have a node index but are not in the topology.
            if core.map.is_other_node(by) {
                core.note_round_trips(|round_trips| round_trips.note_reported(by, took));
            }
            Ok(())
        },
        RecoverRoot { lost } => recovery::recover(core, GroupId::ROOT, &lost).await,
        GetRoot(query) => {
            let update = core.root.state.load().newer(&query);
            Ok(update.map(Box::new))
        },
        NodeReport => Ok(Box::new(core.core_report().await)),
        GetTrace(query) => {
            let read = core.hooks.trace.borrow().clone();
            Ok(read.map(|read| read(query)).unwrap_or_default())
        },
        ProfileCpu { number, duration } => match &*core.hooks.profile_cpu.borrow() {
            Some(profile) => Ok(Document(profile(number, duration)?)),
            None => Err(ObjectError::Unavailable("this node does not support CPU profiling".to_owned()).into()),
        },
        ChangeScrub { disk, change } => scrub::change(core, disk, change).await,
        MeasureDisk { disk, bytes } => Box::pin(disk_speed::measure(core, disk, bytes)).await,
        MeasureNetwork { duration } => Ok(Box::pin(network_speed::receive(core, duration)).await),
        GetTestData { bytes } => Ok(network_speed::test_data(bytes)),
        DigestRows { disk, group, rows, applied } => {
            partition::digest_rows(core, disk, group, rows, applied).await
        },
        GetSlowCommits => Box::pin(slow_commits(core)).await,
        Drain(draining) => {
            drain(core, draining);
            Ok(())
        },
        UploadsNeedNode { sender, uploads, oldest_age } => {
            core.note_needed_by(sender, uploads, oldest_age);
            Ok(())
        },
        AdmitEmptyDisks => Ok(Box::pin(admission::admit(core)).await.map(|()| true)?),
        Announce { name, location, process, is_accepted } => {
            Ok(addresses::learn(core, &name, &location, process, is_accepted))
        },
        AcceptLoss { disk, generation } => Ok(kept_chunks::accept_loss(core, disk, generation)),
        ReloadMasterKeys => Ok(Box::pin(core.reload_master_keys()).await),
        GetTransferKey { is_new } => Ok(Document(Some(core.new_transfer_key(is_new)?))),
        ChangeSecret { step, revision, sealed } => {
            Ok(Box::pin(core.receive_secret(step, revision, &sealed)).await.map(|()| true)?)
        },
        // The server for other nodes has stored the proof, because only that server knows the sender.
        ProveKey { .. } => Ok(()),
        GetFigures { query } => {
            let collect = core.hooks.figures.borrow().clone();
            match collect {
                Some(collect) => Ok(Document(collect(query).await)),
                None => Ok(Document(None)),
            }
        },
    } else {
        Request::CompareLinks { .. } => unreachable!("the server for other nodes answers this request"),
        Request::AwaitRepairRows { group }
        | Request::RepairNext { group, .. }
        | Request::EndRepairOrder { group } => {
            let (_, leader) = core.leading_core(group).ok_or(Refusal::NotLeader)?;
            Box::pin(partition::serve_on_replica(core, group, leader, request)).await
        }
        Request::CheckWithout { group, replica, .. }
        | Request::CheckKeptChunks { group, replica, .. }
        | Request::IsAnyDamaged { group, replica, .. }
        | Request::ListIntact { group, replica, .. }
        | Request::MendPart { group, replica, .. } => {
            Box::pin(partition::serve_on_replica(core, group, replica, request)).await
        }
        Request::ChunkAbort { .. }
        | Request::ChunkAppend { .. }
        | Request::ChunkAppendWithGaps { .. }
        | Request::ChunkConfirm { .. }
        | Request::ChunkDrop { .. }
        | Request::ChunkDropMoved { .. }
        | Request::ChunkFinish { .. }
        | Request::ChunkKeepOpen { .. }
        | Request::ChunkRead { .. }
        | Request::ChunkReadShared { .. }
        | Request::ChunkReadSlices { .. }
        | Request::ChunkSizes { .. }
        | Request::ChunkVerify { .. }
        | Request::ListChunks { .. }
        | Request::OldestPendingChunk { .. } => chunk::serve::serve(core, request).await,
        Request::Partition { group, op, from } => serve_partition(core, group, op, from).await,
        Request::ListLostBodies { group, from } => {
            let keys = Box::pin(partition::list_lost_bodies(core, group, from)).await;
            core.with_leader(group, request::ListLostBodies::answer(keys))
        }
        Request::RefoundRoot { disk, step } => Box::pin(new_root::serve(core, disk, step)).await,
        Request::Root(op) => {
            let answer = Box::pin(root::serve(core, op)).await;
            core.with_leader(GroupId::ROOT, answer)
        }
    } }
}

async fn serve_partition(core: &Rc<Core>, group: GroupId, op: PartitionOp, from: ReadFrom) -> Answer {
    let answer = partition::serve(core, group, op, &from, None).await;
    core.with_leader(group, answer)
}

/// Returns the recent slow commits of all cores of this node.
async fn slow_commits(core: &Rc<Core>) -> Result<Vec<SlowCommit>, Refusal> {
    let of_core =
        |number| core.call(number, async |core| core.partitions.slow_commits.newest(core.env.now()));
    Ok(newest_of_all(&try_join_all((0..core.cores()).map(of_core)).await?))
}

/// Starts or stops draining this node. While `draining` is true, the replicas on all its cores hand over
/// their leaderships.
fn drain(core: &Core, draining: bool) {
    let node = core.map.own_node();
    match (node.is_draining(), draining) {
        (false, true) => tracing::info!("this node is drained: other nodes take over its partitions"),
        (true, false) => tracing::info!("this node is no longer drained: it leads partitions again"),
        _ => {}
    }
    node.set_draining(draining);
}
