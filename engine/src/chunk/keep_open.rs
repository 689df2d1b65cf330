//! Tells the disks of a part that its writer is alive, while the part's next stripe arrives.
//!
//! A writer that sends nothing may have crashed. After a minute, moves and changes of the erasure code no longer
//! wait for that writer, and its part is then rejected. After ten minutes, the disks drop its chunks. But a living
//! writer can need much longer for one stripe: a slow client whose body compresses well may send for hours before
//! the compressed bytes fill a stripe.

use super::blocks::owner_of;
use crate::core::Core;
use crate::map::DiskIndex;
use crate::net::message::{ChunkId, request};
use crate::records::format_level::LEVEL_OF_KEPT_CHUNKS;
use crate::times;
use buckets_ring::id::ObjectId;
use std::cell::Cell;
use std::pin::Pin;
use std::rc::Rc;

/// Waits for `fill`, and meanwhile keeps the chunks of the part `object` open. `disks` has the disk of each
/// chunk that is being written.
pub(super) async fn during<T>(
    core: &Rc<Core>,
    object: ObjectId,
    disks: &[Cell<Option<DiskIndex>>],
    mut fill: Pin<&mut impl Future<Output = T>>,
) -> T {
    let interval = core.options.disk_sizes.long_wait(times::KEEP_CHUNKS_OPEN_INTERVAL);
    loop {
        if let Some(filled) = core.env.timeout(interval, fill.as_mut()).await {
            return filled;
        }
        let may_ask_other_nodes = core.map.topology().level >= LEVEL_OF_KEPT_CHUNKS;
        for (number, disk) in disks.iter().enumerate() {
            let Some(disk) = disk.get() else { continue };
            if may_ask_other_nodes || owner_of(core, disk).is_ok() {
                let chunk = ChunkId { object, number: number as u8 };
                let core = core.clone();
                // The reply is ignored, because the next append finds out whether the chunk is lost.
                core.env.clone().spawn(async move {
                    let _ = core.ask_disk(disk, request::ChunkKeepOpen { disk, chunk }).await;
                });
            }
        }
    }
}
