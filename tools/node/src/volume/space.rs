//! Prevents the conversion from using up the space that clients need. Until MinIO's files are freed, each
//! converted object is on the disks twice.
//!
//! What must hold: the space of a copy counts as reserved until a measurement of free space includes it. A
//! separate thread measures, because a core must not wait for a disk.

use buckets_engine::format::{DiskSizes, bytes_needed};
use buckets_engine::map::NodeMap;
use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use std::{fs, io, thread};

const MEASURE_INTERVAL: Duration = Duration::from_millis(200);
/// How long a refused space reservation is reported. The engine retries within this time.
const REFUSAL_SHOWN_FOR: Duration = Duration::from_secs(15);
/// The conversion leaves up to 1/20 of each file system free for clients.
const CLIENTS_DIVISOR: u64 = 20;
/// The conversion never uses a file system's reserve of free space. This reserve is at least 1/32 of the used
/// space.
const RESERVE_DIVISOR: u64 = 32;
/// Space counts as plentiful if this many copies of a body fit, because the engine copies a few large bodies
/// at the same time.
const PLENTY_COPIES: u64 = 8;

/// The space available to the conversion. All amounts are bytes of object data, before erasure coding.
#[derive(Default)]
struct Budget {
    /// The bytes that were available to the conversion at the last measurement.
    room: u64,
    /// The bytes reserved for copies that are being written.
    reserved: u64,
    /// The bytes of written copies that the last measurement may not have included.
    written: u64,
    /// The time of refusal and the size of the last copy that would not have fitted even on its own.
    refused: Option<(Instant, u64)>,
}

pub(super) struct Space {
    budget: Mutex<Budget>,
    map: Arc<NodeMap>,
    bytes_for_clients: u64,
}

pub(super) struct Reservation {
    space: Arc<Space>,
    bytes: u64,
}

struct FileSystem {
    total_bytes: u64,
    /// The free bytes beyond the reserve. The reserve is the free space that the engine needs in order to
    /// store objects, or 1/32 of the used space if that is more.
    usable_bytes: u64,
    /// The bytes by which the free space falls short of the reserve.
    lacking_bytes: u64,
    /// The number of the node's folders that are on this file system.
    folders: u64,
}

/// Returns the bytes that the conversion leaves free for clients, in addition to the reserve of each file
/// system. The amount is 1/20 of the file system, but at most half of its usable space, so that the
/// conversion can also proceed on a nearly full one. The smallest amount among the file systems of `folders`
/// is returned.
pub(crate) fn bytes_for_clients(folders: &[PathBuf]) -> u64 {
    let share = |of: FileSystem| {
        let needed = |disks| bytes_needed(DiskSizes::OnDemand, disks, of.total_bytes);
        // The disks' logs grow with use to about 2.5 times their initial size, and freeing MinIO's files does
        // not recover that space. So the space for logs does not count as usable.
        let for_logs = (needed(of.folders) - needed(0)) * 5 / 2;
        (of.total_bytes / CLIENTS_DIVISOR).min(of.usable_bytes.saturating_sub(for_logs) / 2)
    };
    file_systems(folders).into_values().map(share).min().unwrap_or(0)
}

/// Returns the bytes that the conversion may still write to each of `folders`. A negative result is the
/// amount that must be freed first. Returns `None` if no file system reports its size.
pub fn room_in_each(folders: &[PathBuf], bytes_for_clients: u64) -> Option<i64> {
    let room = |of: FileSystem| {
        let usable = i64::try_from(of.usable_bytes).unwrap_or(i64::MAX);
        usable.saturating_sub_unsigned(of.lacking_bytes + bytes_for_clients) / of.folders as i64
    };
    file_systems(folders).into_values().map(room).min()
}

/// Returns the file systems of `folders`, keyed by device number. File systems that cannot be queried, or
/// that report no size, are omitted.
fn file_systems(folders: &[PathBuf]) -> BTreeMap<u64, FileSystem> {
    let mut found = BTreeMap::new();
    for folder in folders {
        let (Ok(stats), Ok(file)) = (rustix::fs::statvfs(folder), fs::metadata(folder)) else { continue };
        let total_bytes = stats.f_blocks.saturating_mul(stats.f_frsize);
        let free_bytes = stats.f_bavail.saturating_mul(stats.f_frsize);
        let reserve = bytes_needed(DiskSizes::OnDemand, 0, total_bytes)
            .max(total_bytes.saturating_sub(free_bytes) / RESERVE_DIVISOR);
        let usable_bytes = free_bytes.saturating_sub(reserve);
        if total_bytes > 0 {
            found
                .entry(file.dev())
                .or_insert(FileSystem {
                    total_bytes,
                    usable_bytes,
                    lacking_bytes: reserve.saturating_sub(free_bytes),
                    folders: 0,
                })
                .folders += 1;
        }
    }
    found
}

impl Space {
    pub(super) fn watch(map: Arc<NodeMap>, bytes_for_clients: u64) -> io::Result<Arc<Space>> {
        let space = Arc::new(Space { budget: Mutex::default(), map, bytes_for_clients });
        let watched = Arc::downgrade(&space);
        let watch = move || {
            while let Some(space) = watched.upgrade() {
                space.measure();
                thread::sleep(MEASURE_INTERVAL);
            }
        };
        thread::Builder::new().name("volume-space".to_owned()).spawn(watch)?;
        Ok(space)
    }

    fn measure(&self) {
        let seen = self.budget().written;
        let in_service = self.map.disks_of(self.map.own).filter(|(index, _)| self.map.in_service(*index));
        let folders: Vec<PathBuf> = in_service.map(|(_, disk)| disk.path.to_path_buf()).collect();
        // Each folder gets at most one chunk of a copy, so the room for objects is K times the room in the
        // fullest folder.
        let least = room_in_each(&folders, self.bytes_for_clients).map(|room| room.max(0) as u64);
        let least = least.unwrap_or(if folders.is_empty() { 0 } else { u64::MAX });
        let mut budget = self.budget();
        budget.room = least.saturating_mul(self.data_chunks());
        budget.written -= seen;
    }

    fn data_chunks(&self) -> u64 {
        self.map.topology().sets.iter().map(|set| u64::from(set.coding.k())).min().unwrap_or(1)
    }

    fn budget(&self) -> MutexGuard<'_, Budget> {
        self.budget.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn reserve(self: &Arc<Space>, bytes: u64) -> Option<Reservation> {
        let mut budget = self.budget();
        if bytes > budget.room {
            budget.refused = Some((Instant::now(), bytes));
        }
        if bytes > budget.room.saturating_sub(budget.reserved + budget.written) {
            return None;
        }
        budget.reserved += bytes;
        Some(Reservation { space: self.clone(), bytes })
    }

    /// Whether several copies of this length fit at once.
    pub(super) fn has_plenty_for(&self, bytes: u64) -> bool {
        bytes <= self.budget().room / PLENTY_COPIES
    }

    /// Whether there is space to store a short body inline, with its metadata. Each replica then holds the
    /// whole body instead of 1/K of it, so the body counts as K times its size.
    pub(super) fn admits_inline(self: &Arc<Space>, bytes: u64) -> bool {
        self.reserve(bytes * self.data_chunks()).is_some()
    }

    /// Returns the size of a copy that is waiting for space, if there is one.
    pub(super) fn lacking_for(&self) -> Option<u64> {
        let budget = self.budget();
        let (at, bytes) = budget.refused?;
        (at.elapsed() < REFUSAL_SHOWN_FOR && bytes > budget.room).then_some(bytes)
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        let mut budget = self.space.budget();
        budget.reserved -= self.bytes;
        budget.written += self.bytes;
    }
}
