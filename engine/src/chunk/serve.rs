//! Serves reads and writes of chunks on this core's disks.

use super::inventory;
use super::shared;
use crate::core::Core;
use crate::net::message::{Answer, Refusal, Request, TypedRequest, answer, request};
use crate::times;
use buckets_disk::{ChunkReadError, ChunkWriteError};
use std::rc::Rc;

/// A read of more blocks, such as that of a pack that is repaired, does not wait for a turn of a busy core after each of them.
const FEW_BLOCKS: u32 = 4;

/// Serves a request for chunks on a disk of this core.
pub(crate) async fn serve(core: &Rc<Core>, request: Request) -> Answer {
    answer! { match request: Request in request {
        ChunkAppend { disk, chunk, block, data, len, finish } => {
            debug_assert!(len as usize <= data.len());
            let disk = core.own_disk(disk)?;
            let chunks = disk.chunks();
            let written = match (chunks.append(chunk, block, data, len).await, finish) {
                (Ok(()), Some(owner)) => chunks.finish(chunk, block + 1, owner).await,
                (written, _) => written,
            };
            written.map_err(|error| write_refusal(&error))
        },
        ChunkFinish { disk, chunk, blocks, owner } => {
            let disk = core.own_disk(disk)?;
            let chunks = disk.chunks();
            let finished = chunks.finish(chunk, blocks, owner).await;
            finished.map_err(|error| write_refusal(&error))
        },
        ChunkRead { disk, chunk, block, count } => {
            let disk = core.own_disk(disk)?;
            let chunks = disk.chunks();
            let read = chunks.read(chunk, block, count);
            let read = if count > FEW_BLOCKS { Box::pin(core.env.with_long_slices(read)).await } else { read.await };
            let blocks = read.map_err(|error| match error {
                ChunkReadError::Missing => Refusal::ChunkMissing,
                ChunkReadError::Damaged { .. } | ChunkReadError::TableDamaged { .. } => Refusal::ChunkDamaged,
                ChunkReadError::Io { .. } => Refusal::DiskFailed,
            })?;
            Ok(blocks)
        },
        ChunkReadShared { disk, chunk, block, count, client } => {
            let blocks = block..block.saturating_add(count);
            Box::pin(shared::serve(core, disk, chunk, blocks, client)).await
        },
        ChunkDropMoved { disk, chunk, partition, place, since } => {
            let is_dropping = || core.map.is_dropping(disk, partition, place, since);
            if !is_dropping() {
                return Err(Refusal::NotLeader);
            }
            let disk = core.own_disk(disk)?;
            let chunks = disk.chunks();
            chunks.abort(chunk);
            // The place may return while the chunk table is read, and a repair may then rely on the chunk.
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
            // An unconfirmed chunk only means another check after a restart.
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

fn write_refusal(error: &ChunkWriteError) -> Refusal {
    match error {
        ChunkWriteError::NoSpace => Refusal::NoSpace,
        ChunkWriteError::TooManyWriters => Refusal::Overloaded,
        _ => Refusal::DiskFailed,
    }
}
