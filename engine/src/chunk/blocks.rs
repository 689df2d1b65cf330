//! Writes and reads blocks on a disk of this node. The calling core computes and checks the checksums, even
//! if another core owns the disk. Only [`verify`] checks them on the disk's core.
//!
//! What must hold:
//! - An append is sent to the disk's core when it is first polled, so the blocks of a chunk stay in order.
//! - A read grant is dropped in time even if the disk hangs, because the disk cannot be reopened while a
//!   grant exists.

use crate::core::Core;
use crate::in_place::pin_in_place;
use crate::map::DiskIndex;
use crate::net::message::{Block, Refusal, request};
use crate::times;
use buckets_disk::{ChecksummedBlocks, ChunkReadError, ChunkWriteError, ReadGrant};
use buckets_env::panics::never_contain;
use buckets_stripe::checksum::ChunkIdentity;
use std::future::poll_fn;
use std::rc::Rc;

/// A read of more blocks than this, such as the repair of a pack, runs with long time slices, so that it does
/// not wait for its turn on a busy core after each block.
const FEW_BLOCKS: u32 = 4;

/// On whose behalf blocks are read. The disk's core needs to know whether a read is for a client, because
/// that core's background work yields to clients.
#[derive(Clone, Copy)]
pub(super) enum Reader {
    Client,
    Unknown,
}

/// The core that owns a disk. Fails if the disk is not on this node.
pub(super) fn owner_of(core: &Core, disk: DiskIndex) -> Result<usize, Refusal> {
    match core.map.core_of(disk) {
        Some(owner) if owner.node == core.map.own => Ok(owner.core),
        _ => Err(Refusal::DiskFailed),
    }
}

/// Whether new chunks get a checksum for each slice of a block, so that short ranges can be read as slices.
/// This is off for hard disks, which read a whole block in less time than a seek takes.
pub(super) fn has_slices(core: &Core) -> bool {
    !core.options.hard_disks
}

/// Computes the checksums on this core, and passes the blocks to the disk's core for writing.
pub(super) fn append(
    core: &Rc<Core>,
    append: request::ChunkAppend,
) -> impl Future<Output = Result<(), Refusal>> {
    write(core, append, 0, false)
}

/// Appends the last blocks of a chunk on a disk of this node, and leaves the chunk's record to the next write
/// of the log: see [`super::shared_flush`].
pub(super) async fn append_with_lazy_record(
    core: &Rc<Core>,
    append: request::ChunkAppend,
) -> Result<(), Refusal> {
    if !core.map.in_service(append.disk) {
        return Err(Refusal::DiskFailed);
    }
    if core.map.is_fenced() {
        return Err(Refusal::Unreachable);
    }
    core.current.note_work();
    core.note_disk_use();
    let mut written = pin_in_place(|| write(core, append, 0, true));
    let written = poll_fn(move |cx| never_contain(|| written.as_mut().poll(cx)));
    // The timeout is needed because the disk may hang.
    core.env.timeout(times::REQUEST_TIMEOUT, written).await.unwrap_or(Err(Refusal::Unknown))
}

/// Appends a block of which some slices are lost.
pub(super) async fn append_with_gaps(
    core: &Rc<Core>,
    append: request::ChunkAppendWithGaps,
) -> Result<(), Refusal> {
    let request::ChunkAppendWithGaps { disk, chunk, block, len, data, gaps } = append;
    write(core, request::ChunkAppend { disk, chunk, block, data, len, finish: None }, gaps, false).await
}

/// Verifies blocks of which some slices may be lost.
pub(super) async fn verify(core: &Rc<Core>, verify: request::ChunkVerify) -> Result<(), Refusal> {
    let request::ChunkVerify { disk, chunk, block, count } = verify;
    let verified = core.call(owner_of(core, disk)?, async move |core| {
        core.own_disk(disk)?.chunks().verify(chunk, block, count).await.map_err(read_refusal)
    });
    // The timeout is needed because the disk may hang.
    core.env.timeout(times::REQUEST_TIMEOUT, verified).await.ok_or(Refusal::Unknown)??
}

async fn write(
    core: &Rc<Core>,
    append: request::ChunkAppend,
    gaps: u32,
    is_lazy: bool,
) -> Result<(), Refusal> {
    let request::ChunkAppend { disk, chunk, block, data, len, finish } = append;
    let owner = owner_of(core, disk)?;
    let identity = ChunkIdentity {
        deployment: core.map.deployment,
        disk: core.map.disk(disk).uuid,
        object: chunk.object,
        chunk: chunk.number,
    };
    // `data` is cloned so that this core keeps the last reference to the buffer, which then returns to the
    // pool that it came from.
    let checksummed = if has_slices(core) { ChecksummedBlocks::with_slices } else { ChecksummedBlocks::new };
    let blocks = checksummed(core.map.block_checksum, identity, block, data.clone(), len).with_gaps(gaps);
    let written = core.call(owner, async move |core| {
        core.current.note_work();
        let disk = core.own_disk(disk)?;
        let written = match (disk.chunks().append_checksummed(blocks).await, finish) {
            (Ok(()), Some(record)) if is_lazy => disk.chunks().finish_lazily(chunk, block + 1, record).await,
            (Ok(()), Some(record)) => disk.chunks().finish(chunk, block + 1, record).await,
            (written, _) => written,
        };
        written.map_err(|error| write_refusal(&error))
    });
    written.await?
}

/// Lets the disk's core look up the blocks, then reads and verifies them on this core.
pub(super) async fn read(
    core: &Rc<Core>,
    read: request::ChunkRead,
    reader: Reader,
) -> Result<Vec<Block>, Refusal> {
    let request::ChunkRead { disk, chunk, block, count } = read;
    let owner = owner_of(core, disk)?;
    let read = async {
        if owner == core.number {
            return core.own_disk(disk)?.chunks().read(chunk, block, count).await.map_err(read_refusal);
        }
        Box::pin(read_with_grant(core, owner, read, reader)).await
    };
    if count > FEW_BLOCKS { Box::pin(core.env.with_long_slices(read)).await } else { read.await }
}

async fn read_with_grant(
    core: &Rc<Core>,
    owner: usize,
    read: request::ChunkRead,
    reader: Reader,
) -> Result<Vec<Block>, Refusal> {
    in_time(core, grant(core, owner, read, reader).await?.read(&core.env)).await
}

/// Reads and verifies some slices of a block on a disk of this node. Returns the whole block if its chunk has
/// no checksums for slices.
pub(super) async fn read_slices(
    core: &Rc<Core>,
    read: request::ChunkReadSlices,
) -> Result<Vec<Block>, Refusal> {
    let request::ChunkReadSlices { disk, chunk, block, first, end } = read;
    let owner = owner_of(core, disk)?;
    let granted = grant(core, owner, request::ChunkRead { disk, chunk, block, count: 1 }, Reader::Client);
    // The look-up also needs a timeout, because it may wait for the disk.
    let grant = core.env.timeout(times::REQUEST_TIMEOUT, granted).await.ok_or(Refusal::Unknown)??;
    in_time(core, grant.read_slices(&core.env, first..end)).await
}

async fn grant(
    core: &Rc<Core>,
    owner: usize,
    read: request::ChunkRead,
    reader: Reader,
) -> Result<ReadGrant, Refusal> {
    let request::ChunkRead { disk, chunk, block, count } = read;
    let granted = core.call(owner, async move |core| {
        match reader {
            Reader::Client => core.current.note_client_work(),
            Reader::Unknown => core.current.note_work(),
        }
        core.own_disk(disk)?.chunks().grant_read(chunk, block, count).await.map_err(read_refusal)
    });
    granted.await?
}

async fn in_time(
    core: &Core,
    read: impl Future<Output = Result<Vec<Block>, ChunkReadError>>,
) -> Result<Vec<Block>, Refusal> {
    core.env.timeout(times::REQUEST_TIMEOUT, read).await.ok_or(Refusal::Unknown)?.map_err(read_refusal)
}

fn read_refusal(error: ChunkReadError) -> Refusal {
    match error {
        ChunkReadError::Missing => Refusal::ChunkMissing,
        ChunkReadError::Damaged { .. } | ChunkReadError::TableDamaged { .. } => Refusal::ChunkDamaged,
        ChunkReadError::Io { .. } => Refusal::DiskFailed,
    }
}

pub(super) fn write_refusal(error: &ChunkWriteError) -> Refusal {
    match error {
        ChunkWriteError::NoSpace => Refusal::NoSpace,
        ChunkWriteError::TooManyWriters => Refusal::Overloaded,
        _ => Refusal::DiskFailed,
    }
}
