//! One disk: a directory on its own file system, owned by one core.

use crate::chunk::Chunks;
use crate::core::DiskCore;
use crate::counters::CounterValues;
use crate::damage::{Condition, Damage};
use crate::directories::DiskDirectories;
use crate::error::{DiskError, DiskFormatError, DiskOpenError, ReplicaError};
use crate::identity::{self, FormatMode};
use crate::limits::{DiskOptions, FLUSHES_AT_ONCE};
use crate::log_scrub::LogScrub;
use crate::replica::messages::Closing;
use crate::replica::on_disk::{IndexPlace, Replica, ReplicaPlace};
use crate::replica::state::ReplicaState;
use crate::replica::store::ReplicaStore;
use crate::replica::{group_key, index_identity};
use crate::superblock::SUPERBLOCK_FILE;
use crate::wal::Wal;
use crate::{background_flush, second_copies, use_count};
use buckets_env::stalls::Durations;
use buckets_env::{Env, is_out_of_space};
use buckets_index::{Index, IndexCounters, IndexError};
use buckets_ring::format::FormatJson;
use buckets_ring::id::{DeploymentId, DiskUuid, GroupId};
use buckets_ring::rebuild_progress::RebuildProgress;
use buckets_ring::scrub::{ScrubJson, ScrubOrder};
use buckets_ring::topology::{LEVEL_OF_SECOND_COPIES, MemberState, TopologyJson};
use futures::stream::{self, StreamExt};
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

/// An open disk, owned by one core. Clones are handles of the same disk.
#[derive(Clone)]
pub struct Disk {
    pub(crate) core: Rc<DiskCore>,
}

impl Disk {
    /// Formats the directory `path` as a disk with the identity `format`. Creates the directory if necessary.
    pub async fn format(
        env: &Env,
        path: &Path,
        format: &FormatJson,
        mode: FormatMode,
        options: &DiskOptions,
    ) -> Result<(), DiskFormatError> {
        identity::format(env, path, format, mode, options).await
    }

    /// Reads the identity of the disk in `path` without opening the disk.
    pub async fn identify(env: &Env, path: &Path) -> Result<FormatJson, DiskOpenError> {
        identity::read(env, path, None).await.map(|found| Rc::unwrap_or_clone(found.format))
    }

    /// Returns the identity found at the disk's path, which may now belong to another disk. Fails if a copy
    /// of this disk is at that path. If one of this disk's `format.json` and superblock is damaged and the
    /// other is intact, rewrites the damaged file.
    pub async fn check_identity(&self) -> Result<Rc<FormatJson>, DiskOpenError> {
        let core = &self.core;
        let own = identity::check(&core.env, &core.path, &core.identity, || core.copies.suspect()).await;
        let mut directories = self.directories();
        let in_place = directories.check_in_place(&core.unpinned_env).await;
        directories.is_displaced = own.is_ok() && in_place.is_err();
        core.directories.replace(directories);
        let Err(displaced) = in_place else { return own };
        let found = identity::read(&core.unpinned_env, &core.path, Some(&core.identity)).await?;
        if found.format.disk == core.uuid { Err(displaced) } else { Ok(found.format) }
    }

    /// Returns whether the disk's paths still resolve to its directories, and its superblock can be opened.
    /// The kernel answers this without accessing the device, so a sleeping disk is not woken.
    pub async fn is_in_place(&self) -> bool {
        let core = &self.core;
        let superblock = identity::system_dir(&core.path).join(SUPERBLOCK_FILE);
        self.directories().check_in_place(&core.unpinned_env).await.is_ok()
            && core.env.can_open(&superblock).await
    }

    /// Returns the identities of the disk's directories, for [`Disk::inspect`].
    pub fn directories(&self) -> DiskDirectories {
        self.core.directories.borrow().clone()
    }

    /// Returns the environment in which [`Disk::path`] resolves to this disk, even if another directory has
    /// since taken that path.
    pub fn env(&self) -> &Env {
        &self.core.env
    }

    /// Rewrites the disk's identity files, because damage to them would otherwise go unnoticed until the next
    /// start.
    pub async fn rewrite_identity(&self) -> std::io::Result<()> {
        second_copies::write_missing(&self.core).await;
        let _one_at_a_time = self.core.topology_lock.lock().await;
        identity::rewrite(&self.core.env, &self.core.path, &self.core.identity).await
    }

    /// Returns why the last attempt to write or restore a file that this disk stores twice failed, if it did.
    /// The disk retries automatically.
    pub fn second_copy_failure(&self) -> Option<String> {
        self.core.copies.failure()
    }

    /// Returns whether the disk has a topology file, even a damaged or unreadable one. The topology file is
    /// written only after the disk has been formatted, so its presence shows that formatting has finished.
    pub async fn is_formatted(env: &Env, path: &Path) -> bool {
        !matches!(identity::read_topology(env, path).await, Ok(None))
    }

    /// Whether the disk has a topology that can be read.
    pub async fn has_topology(env: &Env, path: &Path) -> bool {
        matches!(identity::read_topology(env, path).await, Ok(Some(_)))
    }

    /// The disk's UUID.
    pub fn uuid(&self) -> DiskUuid {
        self.core.uuid
    }

    /// The deployment for which the disk was formatted.
    pub fn deployment(&self) -> DeploymentId {
        self.core.identity.format.deployment
    }

    /// The disk's directory.
    pub fn path(&self) -> &Path {
        &self.core.path
    }

    /// The folder on the fast device under which the disk keeps its log and indexes. `None` if they are on
    /// the disk itself.
    pub fn fast_device(&self) -> Option<&Path> {
        self.core.identity.fast_device.as_deref()
    }

    /// Records that a disk with a fast device goes into service. From then on, formatting does not overwrite
    /// the disk's folder on the fast device, and earlier copies of that folder are refused.
    pub async fn record_use(&self) -> std::io::Result<()> {
        let core = &self.core;
        if self.fast_device().is_none() {
            return Ok(());
        }
        core.is_use_recorded.set(true);
        use_count::record_path(&core.env, &core.path, &core.metadata_path).await;
        // The use count is stored both on the disk and on the fast device, and a crash can leave these two
        // counts one apart. So a difference of one does not reveal a copy, and the count is incremented
        // twice.
        for _ in 0..2 {
            let count = use_count::raise(&core.env, &core.path, &core.metadata_path, core.use_count.get());
            core.use_count.set(count.await?);
        }
        Ok(())
    }

    /// Makes the disk acknowledge writes about one second before they are durable, until the disk is closed.
    /// A power failure can then lose or damage anything on the disk. `boot` identifies the current boot of
    /// the machine and must not be empty. If this call fails, the disk continues to flush immediately.
    pub async fn flush_in_background(&self, boot: &str) -> std::io::Result<()> {
        background_flush::begin(&self.core, boot).await
    }

    /// Returns whether the disk has the marker file that [`Disk::flush_in_background`] writes, whether it was
    /// written since the disk was opened or earlier.
    pub fn has_background_flushes(&self) -> bool {
        self.core.has_background_flush_file.get()
    }

    /// Flushes everything, and then records that flushing in the background has ended.
    pub async fn end_background_flushes(&self) -> std::io::Result<()> {
        background_flush::end(&self.core).await
    }

    /// The damage of a disk that was opened with [`crate::InspectedDisk::open_read_only`].
    pub fn damage(&self) -> Option<&Damage> {
        match &self.core.read_only {
            Some(Condition::Damaged(damage)) => Some(damage),
            _ => None,
        }
    }

    /// Fails if the disk no longer accepts writes.
    pub fn check_writable(&self) -> Result<(), DiskError> {
        self.core.fence.check()
    }

    /// Fences the disk because its directory is gone, so that pending I/O may never complete. Waiting callers
    /// get an error.
    pub fn fence(&self, reason: &str) {
        self.core.fence.fail("the disk is missing", &reason);
    }

    /// Returns whether free space is too low for adding rows. Rows may still be removed.
    pub fn is_short_of_space(&self) -> bool {
        self.core.short_of_space.get()
    }

    /// Returns the bytes that chunks can still use: the free space inside the space files, plus the space
    /// that can still be allocated on the file system. The file system's own free bytes omit the free space
    /// inside the space files. Returns 0 while the disk refuses new objects.
    pub async fn free_for_chunks(&self) -> std::io::Result<u64> {
        let space = self.chunks().space_use().await?;
        let free = space.reserved_bytes - space.used_bytes + space.reservable_bytes;
        Ok(if self.is_short_of_space() { 0 } else { free })
    }

    /// Returns whether the log or an index is waiting for free space. In that state reads continue to work,
    /// and so do deletes as long as there is room in memory and in the log.
    pub fn is_full(&self) -> bool {
        self.core.lacks_space()
    }

    /// Counters since the disk was opened.
    pub fn counters(&self) -> CounterValues {
        self.core.chunks.collect_pins();
        self.core.counters.read()
    }

    /// How long the flushes of the log have taken since the disk was opened.
    pub fn flushes(&self) -> Durations {
        self.core.flushes.borrow().clone()
    }

    /// Counters of the chunk table's index.
    pub fn chunk_table_counters(&self) -> IndexCounters {
        self.core.chunks.inner.table.counters()
    }

    /// The write-ahead log.
    pub fn wal(&self) -> &Wal {
        &self.core.wal
    }

    /// Returns why the chunk table cannot be compacted, if the disk has been failing to read the table for at
    /// least `unreadable_for`. While this lasts, the disk must not receive more chunks if other disks can
    /// take them. Other damage can be repaired: see [`Chunks::find_lost_rows`].
    pub fn chunk_table_failure(&self, unreadable_for: Duration) -> Option<IndexError> {
        self.core.chunks.inner.table.compaction_damage(unreadable_for).filter(IndexError::is_unreadable)
    }

    /// Prevents the disk's indexes from starting or retrying compactions. For use when nothing will be
    /// written to the disk any more.
    pub fn stop_compactions(&self) {
        self.core.options.index.compactions.close();
    }

    /// Returns the slots that pace the compactions of the disk's indexes.
    pub fn compactions(&self) -> &buckets_index::CompactionSlots {
        &self.core.options.index.compactions
    }

    /// Starts a verification of the log. The returned `LogScrub` verifies one segment at a time.
    pub fn scrub_log(&self) -> LogScrub {
        LogScrub::new(&self.core)
    }

    /// Returns whether a restart would read a damaged log segment. The disk frees a damaged segment soon
    /// after finding it.
    pub fn is_log_damaged(&self) -> bool {
        self.core.segments.borrow().is_damaged()
    }

    /// Returns the number of log segments in use, and the total number of segments.
    pub fn wal_segments(&self) -> (usize, usize) {
        let segments = self.core.segments.borrow();
        (segments.live_count(), segments.count())
    }

    /// The disk's chunk store.
    pub fn chunks(&self) -> &Chunks {
        &self.core.chunks
    }

    /// The groups that have a replica on this disk.
    pub fn groups(&self) -> Vec<GroupId> {
        self.core.replicas.borrow().keys().copied().collect()
    }

    /// Returns whether the disk has a replica of the group, and whether that replica runs on this core or
    /// another one.
    pub fn find_replica(&self, group: GroupId) -> ReplicaPlace {
        self.core.replica(group).map_or(ReplicaPlace::Absent, |replica| replica.place())
    }

    /// Returns the replica of a group, if this disk has one. Panics if the replica was handed to another
    /// core: see [`Disk::find_replica`].
    pub fn existing_replica(&self, group: GroupId) -> Option<ReplicaStore> {
        match self.core.replica(group)?.index() {
            IndexPlace::Here(store) => Some(store),
            IndexPlace::Away(_) => panic!("the replica of {group} was given to another core"),
        }
    }

    /// Returns the replica of a group, creating it durably if it does not exist. Fails with
    /// `DiskError::Closed` if the replica was handed to another core.
    pub async fn replica(&self, group: GroupId) -> Result<ReplicaStore, ReplicaError> {
        let core = &self.core;
        let _lock = core.group_locks.lock(group).await;
        match self.find_replica(group) {
            ReplicaPlace::Absent => {}
            ReplicaPlace::Here(store) => return Ok(store),
            ReplicaPlace::OnOtherCore | ReplicaPlace::Stopped => return Err(DiskError::Closed.into()),
        }
        core.fence.check()?;
        let dir = identity::group_dir(&core.metadata_path, group, 0);
        let key = group_key(group);
        let options = core.options.index.clone();
        // Make the index durable before the first log record, so that the index reveals the replica's
        // existence even if its records are lost.
        let index = Index::open(&core.env, dir, index_identity(core.uuid, &key), options).await?;
        let (replica, store) = Replica::new(
            (core.uuid, group),
            index,
            ReplicaState::default(),
            &core.wal,
            &core.counters,
            &core.options,
        );
        let created = replica.log.write_created()?;
        core.replicas.borrow_mut().insert(group, replica);
        core.wal.durable(created).await?;
        Ok(store)
    }

    /// Removes a replica with all its data, durably. Existing handles cannot write any more; [`Disk::replica`] creates an empty one.
    pub async fn remove_replica(&self, group: GroupId) -> Result<(), ReplicaError> {
        let core = &self.core;
        let _lock = core.group_locks.lock(group).await;
        let Some(replica) = core.replica(group) else { return Ok(()) };
        if let Some(away) = replica.away() {
            away.close(Closing::LeaveToLog).await;
        }
        let removed = replica.log.write_removed()?;
        core.wal.durable(removed).await?;
        replica.close_index().await;
        let remove = async || identity::remove_group_files(&core.env, &core.metadata_path, group).await;
        let mut removed = remove().await;
        while removed.as_ref().is_err_and(is_out_of_space) {
            core.env.sleep(core.options.housekeeping_interval).await;
            core.fence.check()?;
            removed = remove().await;
        }
        if let Err(error) = removed {
            // The removal record must stay in the log until the removal is complete, so fence the disk. The
            // next open completes the removal.
            core.fence.fail("removal of a replica", &error);
            return Err(ReplicaError::Remove { what: error.to_string().into() });
        }
        core.replicas.borrow_mut().remove(&group);
        Ok(())
    }

    /// Writes the topology durably. From then on, the disk uses the topology's format level.
    pub async fn write_topology(&self, topology: &TopologyJson) -> std::io::Result<()> {
        self.write_encoded_topology(topology, &topology.to_bytes()).await
    }

    /// Like `write_topology`, but `file` is the result of [`TopologyJson::to_bytes`], so that several disks
    /// can share one encoding.
    pub async fn write_encoded_topology(&self, topology: &TopologyJson, file: &[u8]) -> std::io::Result<()> {
        let core = &self.core;
        self.write_topology_file(file).await?;
        // Enable the newer on-disk features only after the topology is written, because only then does an
        // older release refuse to open the disk.
        if topology.level >= LEVEL_OF_SECOND_COPIES {
            core.stored_end.begin_to_keep();
            let disks = topology.disks().filter(|(.., disk)| disk.state != MemberState::Removed);
            if disks.count() == 1 && !core.copies.are_kept.replace(true) {
                second_copies::write_missing(core).await;
            }
        }
        Ok(())
    }

    /// Writes only the topology file, and its second copy if the disk keeps one. Does not apply the
    /// topology's format level.
    pub(crate) async fn write_topology_file(&self, file: &[u8]) -> std::io::Result<()> {
        second_copies::write_topology(&self.core, file).await
    }

    /// The disk's copy of the root group's rows, if it has one.
    pub async fn read_root_copy(&self) -> std::io::Result<Option<Vec<u8>>> {
        let file = identity::system_dir(&self.core.path).join(identity::ROOT_COPY_FILE);
        match self.core.env.read_file(&file).await {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
            read => read.map(Some),
        }
    }

    /// Durably replaces the disk's copy of the root group's rows.
    pub async fn write_root_copy(&self, content: &[u8]) -> std::io::Result<()> {
        let file = identity::system_dir(&self.core.path).join(identity::ROOT_COPY_FILE);
        self.core.env.write_file_durably(&file, content).await
    }

    /// Reads the progress of the disk's rebuild. Returns `None` if no rebuild is in progress.
    pub async fn read_rebuild(&self) -> std::io::Result<Option<RebuildProgress>> {
        identity::read_rebuild(&self.core.env, &self.core.path).await
    }

    /// Durably writes the progress of the disk's rebuild. Pass `None` when the rebuild is complete.
    pub async fn write_rebuild(&self, rebuild: Option<&RebuildProgress>) -> std::io::Result<()> {
        identity::write_rebuild(&self.core.env, &self.core.path, rebuild).await
    }

    /// Reads the progress of the disk's scrub, for a pass in the given order. Returns `None` if the progress
    /// is unknown.
    pub async fn read_scrub(&self, order: ScrubOrder) -> Option<ScrubJson> {
        identity::read_scrub(&self.core.env, &self.core.path, order).await
    }

    /// Durably writes the progress of the disk's scrub, for a pass in the given order.
    pub async fn write_scrub(&self, scrub: &ScrubJson, order: ScrubOrder) -> std::io::Result<()> {
        identity::write_scrub(&self.core.env, &self.core.path, scrub, order).await
    }

    /// Durably records that the disk is missing acknowledged writes, because it was restored from an old
    /// copy. Only formatting clears this mark.
    pub async fn mark_old_copy(&self) -> std::io::Result<()> {
        self.core.is_old_copy.set(true);
        let file = identity::system_dir(&self.core.path).join(identity::OLD_COPY_FILE);
        self.core.env.write_file_durably(&file, &[]).await
    }

    /// Returns whether the disk was restored from an old copy, in which case its replicas must not vote. See
    /// [`Disk::mark_old_copy`].
    pub fn is_old_copy(&self) -> bool {
        self.core.is_old_copy.get()
    }

    /// Returns whether `self` and `other` are handles of the same open disk.
    pub fn is(&self, other: &Disk) -> bool {
        Rc::ptr_eq(&self.core, &other.core)
    }

    /// Flushes everything and closes the disk, which may be reopened afterwards. Fails if the disk was
    /// fenced, but closes the disk in that case too.
    pub async fn close(&self) -> Result<(), DiskError> {
        let core = &self.core;
        if core.read_only.is_some() {
            return Ok(());
        }
        core.is_ending.set(true);
        let flushed = self.flush_all().await;
        core.closing.set(true);
        core.wal.wake_flusher();
        core.ended_wait.wait(0, || core.flusher_ended.get().then_some(())).await;
        background_flush::close(core).await;
        if !core.fence.is_closed() {
            core.stored_end.store().await;
            core.stored_end.advance().await;
        }
        let outcome = flushed.and(core.fence.check());
        core.fence.close();
        // Wait for the background tasks, because their late writes could overwrite data written after the
        // disk is reopened.
        core.ended_wait.wait(0, || core.housekeeping_ended.get().then_some(())).await;
        core.ended_wait.wait(0, || (!core.segments.borrow().creating).then_some(())).await;
        core.chunks.writes_ended().await;
        for replica in core.all_replicas() {
            replica.close_index().await;
        }
        core.chunks.inner.table.clone().close().await;
        if outcome.is_ok() {
            second_copies::write_missing(core).await;
        }
        // The use count is incremented after a clean close, and also if another directory has taken the
        // disk's path. Otherwise a restart could pair a copy of the disk with the original folder on the fast
        // device, or a copy of that folder with the original disk.
        let is_displaced = core.directories.borrow().is_displaced;
        if (outcome.is_ok() || is_displaced) && core.is_use_recorded.get() {
            // The error is ignored. The only consequence is that the use count cannot detect copies made
            // while the disk was open.
            let _ = self.record_use().await;
        }
        outcome
    }

    async fn flush_all(&self) -> Result<(), DiskError> {
        let core = &self.core;
        core.close_mirrors(Closing::Flush).await;
        core.wal.durable(core.wal.last_lsn()).await?;
        core.chunks.all_applied().await?;
        // The error is ignored: on a full disk, the unflushed changes remain in the log.
        let _ = core.chunks.flush_table().await;
        let flushes =
            stream::iter(core.all_replicas()).for_each_concurrent(FLUSHES_AT_ONCE, async |replica| {
                if let IndexPlace::Here(store) = replica.index()
                && let Err(error) = store.index().flush().await
                // A closed index is not an error: its replica was about to move to another core.
                && !matches!(error, IndexError::Closed)
                && !error.is_full_disk()
                {
                    core.fence.fail("flush of an index", &error);
                }
            });
        flushes.await;
        core.fence.check()
    }
}
