//! Serves requests for the chunks on this node's disks, on any of its cores.
//!
//! What must hold: requests begin on the disk's core in the order in which they are first polled here.

use super::blocks::{self, Reader, owner_of, write_refusal};
use super::inventory;
use super::shared;
use crate::core::Core;
use crate::map::DiskIndex;
use crate::net::message::{Answer, Refusal, Request, TypedRequest, answer, request};
use crate::times;
use std::rc::Rc;

/// Serves a request for chunks on a disk of this node.
pub(crate) async fn serve(core: &Rc<Core>, request: Request) -> Answer {
    let is_read = matches!(
        request,
        Request::ChunkRead { .. } | Request::ChunkReadShared { .. } | Request::ChunkReadSlices { .. }
    );
    if core.map.is_fenced() && !is_read {
        // A fenced node, which the other nodes have not accepted, may be a clone of the real node. It must
        // not even report which chunks it has, because a repair would rely on that answer.
        return Err(Refusal::Unreachable);
    }
    if let Some(disk) = disk_to_ask(&request)
        && !core.owns(disk)
    {
        let owner = owner_of(core, disk)?;
        return Box::pin(core.call(owner, async move |core| (core.serve)(core, request).await)).await?;
    }
    answer! { match request: Request in request {
        ChunkAppend { disk, chunk, block, data, len, finish } => {
            blocks::append(core, request::ChunkAppend { disk, chunk, block, data, len, finish }).await
        },
        ChunkAppendWithGaps { disk, chunk, block, len, data, gaps } => {
            let append = request::ChunkAppendWithGaps { disk, chunk, block, len, data, gaps };
            Box::pin(blocks::append_with_gaps(core, append)).await
        },
        ChunkFinish { disk, chunk, blocks, owner } => {
            let disk = core.own_disk(disk)?;
            let chunks = disk.chunks();
            let finished = chunks.finish(chunk, blocks, owner).await;
            finished.map_err(|error| write_refusal(&error))
        },
        ChunkRead { disk, chunk, block, count } => {
            blocks::read(core, request::ChunkRead { disk, chunk, block, count }, Reader::Unknown).await
        },
        ChunkReadShared { disk, chunk, block, count, client } => {
            let blocks = block..block.saturating_add(count);
            Box::pin(shared::serve(core, disk, chunk, blocks, client)).await
        },
        ChunkReadSlices { disk, chunk, block, first, end } => {
            Box::pin(blocks::read_slices(core, request::ChunkReadSlices { disk, chunk, block, first, end })).await
        },
        ChunkVerify { disk, chunk, block, count } => {
            Box::pin(blocks::verify(core, request::ChunkVerify { disk, chunk, block, count })).await
        },
        ChunkDropMoved { disk, chunk, partition, place, since } => {
            let is_dropping = || core.map.is_dropping(disk, partition, place, since);
            if !is_dropping() {
                return Err(Refusal::NotLeader);
            }
            let disk = core.own_disk(disk)?;
            let chunks = disk.chunks();
            chunks.abort(chunk);
            // `is_dropping` is checked again because the place may move back to this disk while the chunk
            // table is read, and a repair may then rely on the chunk.
            let deleted = chunks.delete_if(chunk, is_dropping).await;
            deleted.map(drop).map_err(|error| write_refusal(&error))
        },
        ChunkDrop { disk, chunk } => {
            let disk = core.own_disk(disk)?;
            let chunks = disk.chunks();
            chunks.abort(chunk);
            let deleted = chunks.delete(chunk).await;
            deleted.map(drop).map_err(|error| write_refusal(&error))
        },
        ChunkAbort { disk, chunk } => {
            core.own_disk(disk)?.chunks().abort(chunk);
            Ok(())
        },
        ChunkKeepOpen { disk, chunk } => {
            core.own_disk(disk)?.chunks().keep_open(chunk);
            Ok(())
        },
        ChunkSizes { disk, chunks } => inventory::sizes(core, disk, chunks).await,
        ListChunks { disk, after } => inventory::list(core, disk, after).await,
        OldestPendingChunk { disk } => {
            let idle_max = core.options.disk_sizes.long_wait(times::WRITE_IDLE_MAX);
            let oldest = core.own_disk(disk)?.chunks().oldest_write(idle_max);
            Ok(oldest.map(|began| core.env.now().since(began)))
        },
        ChunkConfirm { disk, chunk } => {
            let disk = core.own_disk(disk)?;
            if disk.chunks().confirm(chunk).unwrap_or(false) {
                return request::ChunkConfirm::answer(Ok(()));
            }
            // The chunk was not confirmed, for example because it was not pending. That is harmless: a
            // pending chunk is only checked again later. So just report whether the chunk exists.
            match disk.chunks().shape(chunk).await {
                Ok(Some(_)) => Ok(()),
                Ok(None) => Err(Refusal::ChunkMissing),
                Err(_) => Err(Refusal::ChunkDamaged),
            }
        },
    } else {
        _ => unreachable!("not a request for chunks"),
    } }
}

/// Returns the disk of a request that only the disk's own core can serve, or `None` if any core can serve the
/// request.
fn disk_to_ask(request: &Request) -> Option<DiskIndex> {
    match request {
        Request::ChunkAppend { .. }
        | Request::ChunkAppendWithGaps { .. }
        | Request::ChunkRead { .. }
        | Request::ChunkReadShared { .. }
        | Request::ChunkReadSlices { .. }
        | Request::ChunkVerify { .. } => None,
        _ => request.disk_of_chunks(),
    }
}
