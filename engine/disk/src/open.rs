//! Opens a disk that was inspected, and recovers from a crash.
//!
//! What must hold:
//! - A damaged disk is opened for writing only with a [`DiscardProof`], and only if all its replicas are
//!   intact. Otherwise it can at most be opened read-only.
//! - Everything that recovery has read is flushed before the disk acknowledges anything. After a failed
//!   flush, data may exist only in the disk's cache, where it remains readable until the power fails.

use crate::background_flush::{self, BACKGROUND_FLUSH_FILE};
use crate::chunk::Chunks;
use crate::chunk::recover::{ChunkBase, recover, recover_for_reading};
use crate::copies_state::SecondCopies;
use crate::core::DiskCore;
use crate::damage::{Condition, Damage, DiscardProof};
use crate::disk::Disk;
use crate::error::DiskOpenError;
use crate::fence::Fence;
use crate::identity;
use crate::inspection::{InspectedDisk, LockedDisk, failed};
use crate::limits::DiskOptions;
use crate::locks::Locks;
use crate::mirrors::Mirrors;
use crate::replica::on_disk::Replica;
use crate::replica::state::ReplicaState;
use crate::reserve::Reserve;
use crate::second_copies;
use crate::wal::Wal;
use crate::wal::batch::BatchSeal;
use crate::wal::replay::LogEnd;
use crate::wal::segment::Segments;
use crate::wal::stored_end::{FoundEnd, StoredEnd};
use crate::{flusher, housekeeping};
use buckets_env::{Env, WaitList};
use buckets_index::{Index, InspectedIndex};
use buckets_ring::id::GroupId;
use buckets_ring::rebuild_progress::RebuildProgress;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::rc::Rc;

impl Disk {
    /// Opens the disk in `path`, and recovers from a crash. A damaged disk is refused and left unchanged: see
    /// [`Disk::inspect`]. A disk must not be open twice at the same time. The caller must check that this is
    /// the expected disk ([`Disk::uuid`]).
    pub async fn open(env: &Env, path: &Path, options: DiskOptions) -> Result<Disk, DiskOpenError> {
        Disk::inspect(env, path, options, None).await?.open().await
    }
}

impl InspectedDisk {
    /// Opens the disk for writing. Fails if the disk is damaged, among other errors.
    pub async fn open(self) -> Result<Disk, DiskOpenError> {
        self.refuse_if(|_| true)?;
        self.open_for_writing().await
    }

    /// Opens the disk for writing, and permanently discards the chunks that it has lost. Fails if a replica
    /// is damaged, among other errors. Panics if the proof is for another disk.
    pub async fn open_discarding(self, proof: &DiscardProof) -> Result<Disk, DiskOpenError> {
        proof.assert_covers(self.uuid());
        self.refuse_if(|damage| !damage.costs_only_chunks())?;
        if let Condition::Damaged(damage) = &self.condition {
            tracing::error!(disk = %self.disk.path.display(), %damage, %proof, "discarding the chunks that a disk has lost");
        }
        self.open_for_writing().await
    }

    /// Opens the disk without changing it. Its chunks and rows can be read, and writes fail as if the disk
    /// were closed. Fails if the chunk table or a whole space file is lost, among other errors.
    pub async fn open_read_only(self) -> Result<Disk, DiskOpenError> {
        self.refuse_if(|damage| damage.costs_all_chunks() || self.space.files.is_any_missing())?;
        let InspectedDisk {
            disk,
            condition,
            names,
            table,
            space,
            chunk_records,
            replicas,
            log_end,
            stored_end,
            ..
        } = self;
        let opening = Opening::new(disk, names, log_end, &stored_end, chunk_records.last_lsn);
        opening.fence.close();
        let chunks =
            recover_for_reading(space, opening.chunk_base(table.reader(), false), chunk_records).await;
        let chunks = chunks.map_err(|error| opening.disk.chunk_error(error))?;
        let replicas = replicas
            .into_iter()
            .map(|(group, (index, state))| (group, opening.replica(group, index.reader(), state)));
        let replicas = replicas.collect();
        let reserve = opening.reserve();
        let core = opening.into_core(chunks, replicas, reserve);
        core.flusher_ended.set(true);
        core.housekeeping_ended.set(true);
        Ok(Disk { core: Rc::new(DiskCore { read_only: Some(condition), ..core }) })
    }

    fn refuse_if(&self, prevents: impl FnOnce(&Damage) -> bool) -> Result<(), DiskOpenError> {
        match &self.condition {
            Condition::Damaged(damage) if prevents(damage) => Err(failed(
                &self.disk.path,
                "open it",
                io::Error::new(io::ErrorKind::InvalidData, damage.clone()),
            )),
            _ => Ok(()),
        }
    }

    async fn open_for_writing(self) -> Result<Disk, DiskOpenError> {
        let mut indexes = Vec::new();
        let core = match self.recover(&mut indexes).await {
            Ok(core) => Rc::new(core),
            Err(error) => {
                // Close the indexes, or their compactions would change files that the next attempt opens.
                for index in indexes {
                    index.close().await;
                }
                return Err(error);
            }
        };
        core.env.spawn_as("log", flusher::run(core.clone()));
        let housekeeping = core.clone();
        core.env.spawn_as("disk housekeeping", async move {
            housekeeping::run(housekeeping.clone()).await;
            housekeeping.housekeeping_ended.set(true);
            housekeeping.ended_wait.reach_all();
        });
        Ok(Disk { core })
    }

    /// Recovers the disk's state. Adds each index that it opens to `indexes`, so that the caller can close
    /// them after an error.
    async fn recover(self, indexes: &mut Vec<Index>) -> Result<DiskCore, DiskOpenError> {
        let InspectedDisk {
            disk,
            condition,
            names,
            table,
            space,
            chunk_records,
            replicas,
            removed,
            log_end,
            stored_end,
            harmless_faults,
        } = self;
        let is_table_lost = matches!(&condition, Condition::Damaged(damage) if damage.costs_all_chunks());
        let has_gap = log_end.gap.is_some();
        let needs_segment = log_end.needs_segment;
        for fault in &harmless_faults {
            tracing::warn!(disk = %disk.path.display(), fault, "a file is damaged, but all of its content is also stored elsewhere");
        }
        let opening = Opening::new(disk, names, log_end, &stored_end, chunk_records.last_lsn);
        let LockedDisk { env, path, metadata_path, .. } = &opening.disk;
        let reserve = opening.reserve();
        let made_room = reserve.make_room(opening.disk.options.reserved_bytes()).await;
        made_room.map_err(|source| failed(path, "remove the reserve file", source))?;
        opening.flush_what_was_read().await.map_err(|source| failed(path, "flush its files", source))?;
        if is_table_lost {
            // Once the disk is open, the new chunk table looks like an ordinary empty table. So first write
            // the rebuild progress file, which records that chunks are missing.
            let written = identity::write_rebuild(env, path, Some(&RebuildProgress::default())).await;
            written.map_err(|source| failed(path, "record that the chunks are lost", source))?;
        }
        let table = open_index(table, indexes).await?;
        let mut stores = BTreeMap::new();
        for (group, (index, state)) in replicas {
            stores.insert(group, opening.replica(group, open_index(index, indexes).await?, state));
        }
        for group in removed {
            let removed = identity::remove_group_files(env, metadata_path, group).await;
            removed.map_err(|source| failed(path, "remove a group", source))?;
        }
        let chunks = recover(space, opening.chunk_base(table, is_table_lost), chunk_records).await;
        let chunks = chunks.map_err(|error| opening.disk.chunk_error(error))?;
        if is_table_lost {
            let removed = remove_old_chunk_tables(env, metadata_path).await;
            removed.map_err(|source| failed(path, "remove a damaged chunk table", source))?;
        }
        opening.stored_end.mend(&stored_end).await;
        let core = opening.into_core(chunks, stores, reserve);
        core.checkpoint_wanted.set(has_gap || is_table_lost);
        core.segment_wanted.set(needs_segment);
        Ok(core)
    }
}

async fn open_index(inspected: InspectedIndex, indexes: &mut Vec<Index>) -> Result<Index, DiskOpenError> {
    let dir = inspected.dir().to_owned();
    let index =
        inspected.open().await.map_err(|error| failed(&dir, "open an index", io::Error::other(error)))?;
    indexes.push(index.clone());
    Ok(index)
}

async fn remove_old_chunk_tables(env: &Env, metadata_path: &Path) -> io::Result<()> {
    for generation in identity::chunk_table_generations(env, metadata_path).await?.iter().rev().skip(1) {
        identity::clear_index_dir(env, &identity::chunk_table_dir(metadata_path, *generation)).await?;
    }
    Ok(())
}

/// The components of a disk that are set up before its chunks and replicas.
struct Opening {
    disk: LockedDisk,
    /// The names of the entries in the disk's system directory.
    names: Vec<String>,
    log_end: LogEnd,
    fence: Fence,
    wal: Wal,
    stored_end: StoredEnd,
}

impl Opening {
    fn new(
        disk: LockedDisk,
        names: Vec<String>,
        log_end: LogEnd,
        found: &FoundEnd,
        last_lsn: u64,
    ) -> Opening {
        let fence = Fence::new();
        let segment_bytes = disk.identity.superblock.wal_segment_bytes;
        let wal = Wal::new(fence.clone(), disk.counters.clone(), last_lsn + 1, segment_bytes);
        let dir = identity::system_dir(&disk.metadata_path);
        let stored_end = StoredEnd::new(
            &disk.env,
            dir,
            disk.identity.format.disk,
            &wal,
            &fence,
            &disk.flush_switch,
            found,
        );
        Opening { disk, names, log_end, fence, wal, stored_end }
    }

    fn has_file(&self, name: &str) -> bool {
        self.names.iter().any(|found| found == name)
    }

    fn reserve(&self) -> Reserve {
        let LockedDisk { env, metadata_path, identity, options, .. } = &self.disk;
        // The reserve has to make room for a segment of the size that the disk was formatted with.
        let wal_segment_bytes = options.wal_segment_bytes.max(identity.superblock.wal_segment_bytes);
        Reserve::new(env, metadata_path, &DiskOptions { wal_segment_bytes, ..options.clone() })
    }

    /// Flushes the log and the directory entries of the disk's files. The indexes and the chunk space flush
    /// their own files.
    async fn flush_what_was_read(&self) -> io::Result<()> {
        let LockedDisk { env, path, metadata_path, identity, flush_switch, .. } = &self.disk;
        if self.has_file(BACKGROUND_FLUSH_FILE) {
            background_flush::flush_left_over(env, flush_switch).await?;
        }
        self.log_end
            .prepare(env, &identity::wal_dir(metadata_path), identity.superblock.wal_segment_bytes)
            .await?;
        if identity.fast_device.is_some() {
            env.sync_dir(&identity::system_dir(metadata_path)).await?;
        }
        env.sync_dir(&identity::system_dir(path)).await
    }

    fn chunk_base(&self, table: Index, table_lost: bool) -> ChunkBase {
        let LockedDisk { env, identity, options, counters, .. } = &self.disk;
        ChunkBase {
            env: env.clone(),
            uuid: identity.format.disk,
            deployment: identity.format.deployment,
            kind: identity.format.block_checksum,
            options: options.clone(),
            fence: self.fence.clone(),
            counters: counters.clone(),
            wal: self.wal.clone(),
            table,
            table_lost,
            skips_unreadable: self.disk.skips_unreadable_rows(),
        }
    }

    fn replica(&self, group: GroupId, index: Index, state: ReplicaState) -> Rc<Replica> {
        let LockedDisk { identity, options, counters, .. } = &self.disk;
        let (replica, store) =
            Replica::new((identity.format.disk, group), index, state, &self.wal, counters, options);
        // Discard any partly received snapshot. The leader will send it again.
        store.abandon_snapshot();
        replica
    }

    fn into_core(
        self,
        chunks: Chunks,
        replicas: BTreeMap<GroupId, Rc<Replica>>,
        reserve: Reserve,
    ) -> DiskCore {
        let is_old_copy = self.has_file(identity::OLD_COPY_FILE);
        let has_background_flush_file = self.has_file(BACKGROUND_FLUSH_FILE);
        let copies = SecondCopies::new(second_copies::has_any(&self.names));
        let Opening { disk, log_end, fence, wal, stored_end, .. } = self;
        let housekeeping_wait = Rc::new(WaitList::default());
        fence.wakes(&housekeeping_wait);
        DiskCore {
            segments: RefCell::new(segments(&disk, log_end)),
            mirrors: Mirrors::new(&disk.env),
            stored_end,
            copies,
            uuid: disk.identity.format.disk,
            seal: BatchSeal::new(disk.identity.format.disk),
            env: disk.env,
            unpinned_env: disk.unpinned_env,
            directories: RefCell::new(disk.directories),
            path: disk.path,
            metadata_path: disk.metadata_path,
            _locks: disk.locks,
            use_count: Cell::new(disk.use_count),
            is_use_recorded: Cell::new(false),
            read_only: None,
            identity: disk.identity,
            options: disk.options,
            fence,
            counters: disk.counters,
            wal,
            replicas: RefCell::new(replicas),
            group_locks: Locks::default(),
            topology_lock: Default::default(),
            log_step: Default::default(),
            log_flush: Default::default(),
            failed_log_writes: Cell::new(0),
            chunks,
            is_old_copy: Cell::new(is_old_copy),
            flushes: RefCell::default(),
            flush_switch: disk.flush_switch,
            has_background_flush_file: Cell::new(has_background_flush_file),
            checkpoint_wanted: Cell::new(false),
            segment_wanted: Cell::new(false),
            retired_unwanted: Cell::new(false),
            is_at_rest: Cell::new(false),
            is_ending: Cell::new(false),
            closing: Cell::new(false),
            flusher_ended: Cell::new(false),
            housekeeping_ended: Cell::new(false),
            ended_wait: WaitList::default(),
            short_of_space: Cell::new(false),
            reserve,
            housekeeping_wanted: Cell::new(false),
            housekeeping_wait,
        }
    }
}

fn segments(disk: &LockedDisk, end: LogEnd) -> Segments {
    let mut segments =
        Segments::new(identity::wal_dir(&disk.metadata_path), disk.identity.superblock.wal_segment_bytes);
    segments.number_used(end.newest_number);
    for live in end.live {
        segments.slot_used(live.segment.slot);
        segments.push_live(live);
    }
    for segment in end.unused {
        segments.slot_used(segment.slot);
        segments.give_reusable(segment);
    }
    segments.page = end.page;
    segments.batch_number = end.next_batch_number;
    if (end.unreadable_slot.is_some() || end.gap.is_some())
        && let Some(newest) = segments.current().map(|current| current.number)
    {
        // Mark the log as damaged so that the affected segments are freed. Otherwise the next start would
        // find the same damage, perhaps at the end of the log.
        segments.note_damage(newest);
    }
    segments
}
