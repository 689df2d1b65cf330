//! Gives free space of the space files back to the file system when the log and the indexes need it.
//!
//! What must hold: whole free pages of the free map become *holes* of the files. Nothing is allocated in a hole before it has its space again:
//! a write there might find the disk full, which would fence it. So the file `holes` names a page before it becomes a hole. It may name pages
//! that are none any more; those of them that are free become holes again when the disk is opened. An empty file names all pages, and can be
//! written when no block is free.

use super::{Growing, Space, flush_new_space};
use crate::chunk_entry::Extent;
use crate::limits::{FREE_PAGE_UNITS, UNIT_BYTES};
use std::io;
use xxhash_rust::xxh3::xxh3_128;

const HOLES_FILE: &str = "holes";
const PAGE_BYTES: u64 = FREE_PAGE_UNITS as u64 * UNIT_BYTES;
/// Most pages that become holes at once: chunks wait for new space meanwhile.
const PAGES_AT_ONCE: u64 = 64;
const CHECKSUM_BYTES: usize = 16;

impl Space {
    /// Gives back `bytes`, or less where not so much is free in whole pages, or for one step.
    pub(crate) async fn give_back(&self, bytes: u64) {
        if self.punch_failed.get() || self.growing.replace(true) {
            return;
        }
        let _ended = Growing { space: self };
        self.last_step.set(0);
        let pages = bytes.div_ceil(PAGE_BYTES).min(PAGES_AT_ONCE) as usize;
        let holes = self.free.borrow_mut().make_holes(pages, |_| true);
        if holes.is_empty() {
            return;
        }
        if let Err(error) = self.write_holes().await {
            tracing::debug!(dir = %self.dir.display(), %error, "cannot return the space of deleted chunks to the file system yet");
            self.free.borrow_mut().fill_holes(&holes);
            return;
        }
        self.punch(&holes).await;
        if self.punch_failed.get() {
            return;
        }
        let bytes = holes.len() as u64 * PAGE_BYTES;
        tracing::info!(dir = %self.dir.display(), bytes, "returned the space of deleted chunks to the file system, because rows need it");
    }

    /// Finds the holes of a disk that was just opened.
    pub(crate) async fn open_holes(&self) {
        let stored = match self.env.read_file(&self.dir.join(HOLES_FILE)).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return,
            stored => stored.ok().and_then(decode),
        };
        // If they are unknown, every free page may be one.
        let may_be = |page: u32| match &stored {
            Some(bits) => bits.get(page as usize / 8).is_some_and(|byte| byte >> (page % 8) & 1 == 1),
            None => true,
        };
        let holes = self.free.borrow_mut().make_holes(usize::MAX, may_be);
        if holes.is_empty() {
            return;
        }
        // The stored list names them already.
        if let Err(error) = self.write_holes().await {
            tracing::warn!(dir = %self.dir.display(), %error, "cannot write the list of holes");
        }
        // Some may have got their space again before a crash.
        self.punch(&holes).await;
    }

    async fn write_holes(&self) -> io::Result<()> {
        let bits = self.free.borrow().hole_bits();
        let file = [&xxh3_128(&bits).to_le_bytes()[..], &bits].concat();
        let path = self.dir.join(HOLES_FILE);
        match self.env.write_file_durably(&path, &file).await {
            // Files of root may take more than other users can. Then only the holes themselves make room for their list.
            Err(error)
                if matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded) =>
            {
                self.env.write_file_durably(&path, &[]).await
            }
            written => written,
        }
    }

    /// Gives back the space of holes. If that fails, it is not tried again before the disk is opened the next time: each attempt would take free
    /// pages from the chunks.
    async fn punch(&self, holes: &[Extent]) {
        let punch = async || {
            for part in self.parts(holes).unwrap_or_default() {
                self.file(part.file)?.punch_hole(part.offset, part.bytes as u64).await?;
            }
            Ok::<(), io::Error>(())
        };
        if let Err(error) = punch().await {
            tracing::warn!(dir = %self.dir.display(), %error, "cannot return the space of deleted chunks to the file system");
            self.punch_failed.set(true);
            if error.kind() == io::ErrorKind::Unsupported {
                // They still have their space. As holes they would wait until the file system has as much again.
                self.free.borrow_mut().fill_holes(holes);
            }
        }
    }

    /// Allocates about `units` units in holes, of `available` ones on the file system. False where there are no holes.
    pub(super) async fn fill_holes(&self, units: u64, available: u64) -> io::Result<bool> {
        let page_units = u64::from(FREE_PAGE_UNITS);
        let pages = (units / page_units).max(1).min(available / page_units);
        let holes = self.free.borrow().first_holes(pages as usize);
        for part in self.parts(&holes).unwrap_or_default() {
            let file = self.file(part.file)?;
            file.allocate(part.offset, part.bytes as u64).await?;
            // Chunks are written there only after this.
            flush_new_space(&file).await?;
        }
        self.free.borrow_mut().fill_holes(&holes);
        Ok(!holes.is_empty())
    }
}

/// One bit for each page, if the file is intact.
fn decode(file: Vec<u8>) -> Option<Vec<u8>> {
    let (checksum, bits) = file.split_first_chunk::<CHECKSUM_BYTES>()?;
    (*checksum == xxh3_128(bits).to_le_bytes()).then(|| bits.to_vec())
}
