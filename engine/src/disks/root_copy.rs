//! Keeps copies of the root group's state in the erasure sets that have no voter of the root group.
//!
//! What must hold:
//! - A copy is made from the state that every node has in memory. Only bucket documents that have changed are
//!   read from the group's leader, so copies cause no requests and no writes while nothing changes.
//! - A copy is never replaced by an older copy.
//! - A disk that has a copy keeps it current, even if other disks have since been chosen for the copies, so
//!   that replaced secret keys do not remain on the disk.

use crate::api::{DocumentId, ObjectError};
use crate::core::Core;
use crate::core::background::workers::Next;
use crate::map::{DiskIndex, NodeMap};
use crate::net::message::Refusal;
use crate::records::root_copy::{RootCopy, Rows, documents_of};
use crate::records::root_state::RootState;
use crate::records::rows::{self, RowKind};
use crate::times;
use buckets_disk::Disk;
use buckets_ring::id::GroupId;
use buckets_ring::topology::MemberState;
use bytes::Bytes;
use std::collections::BTreeSet;
use std::ops::Bound;
use std::rc::Rc;
use std::time::Duration;

/// The number of disks that keep a copy of the root state, in each erasure set that has no voter of the root
/// group.
const COPIES_PER_SET: usize = 2;
/// The maximum average rate at which copies of the root state are written to a disk, in bytes per second. A
/// large copy is therefore written less often.
const BYTES_PER_SECOND_MAX: usize = 1 << 20;

/// Keeps the copy of the root state on a disk current, if the disk has a copy or should have one.
pub(crate) fn keep_current(core: &Rc<Core>, index: DiskIndex, disk: Disk) {
    // The version of the root state copy on the disk, and when that version was last read from the disk.
    let mut stored = None;
    core.start_worker("root copies", Next::After(times::ROOT_COPY_INTERVAL), async move |core| {
        if !core.is_open(index, &disk) {
            return Next::End;
        }
        let topology = core.map.topology();
        let now = core.env.now();
        let mut pause = times::ROOT_COPY_INTERVAL;
        if topology.sets.len() == 1 && topology.groups.refounded.era == 0 {
            return Next::After(pause);
        }
        let (version, read_at) = match stored {
            Some((version, read_at))
                if now.since(read_at) < times::ROOT_COPY_CHECK_INTERVAL || core.do_disks_rest() =>
            {
                (version, read_at)
            }
            _ => (read(&disk).await.version, now),
        };
        stored = Some((version, read_at));
        if core.root.version() > Some(version) && (version > 0 || should_keep(&core.map, index)) {
            let updated = update(core, &disk).await;
            if let Some((version, bytes)) =
                core.attempted("copy buckets and users", core.map.disk_name(index), updated)
            {
                stored = Some((version, read_at));
                pause += Duration::from_secs((bytes / BYTES_PER_SECOND_MAX) as u64);
            }
        }
        Next::After(pause)
    });
}

fn should_keep(map: &NodeMap, disk: DiskIndex) -> bool {
    let set = map.disk(disk).set;
    let topology = map.topology();
    let disks = topology.sets.get(usize::from(set)).into_iter().flat_map(|set| &set.disks);
    let present = disks.filter(|disk| !disk.is_lost && disk.state != MemberState::Removed);
    // The first disk of each node is preferred over its other disks, so that the copies are on different
    // nodes.
    let mut nodes = BTreeSet::new();
    let (first, others): (Vec<DiskIndex>, Vec<DiskIndex>) =
        present.map(|disk| disk.number).partition(|disk| nodes.insert(map.disk(*disk).node));
    first.into_iter().chain(others).take(COPIES_PER_SET).any(|keeper| keeper == disk)
        && map.voters(GroupId::ROOT).all(|voter| map.disk(voter).set != set)
}

/// Writes this node's root state to a disk. Returns the version of the copy, and the number of bytes written.
async fn update(core: &Rc<Core>, disk: &Disk) -> Result<(u64, usize), Refusal> {
    let state = core.root.state.load_full();
    let RootCopy { rows: mut known, .. } = read(disk).await;
    for record in state.buckets.values() {
        for (document, id) in documents_of(record) {
            let row = rows::bucket_document(record.info.id, document.code());
            if known.get(&row).is_none_or(|text| DocumentId::of(text) != id) {
                // If the document has changed again meanwhile, this copy does not match `state` exactly. But
                // the version of the root state has then changed too, so another copy follows.
                match core.get_document(&record.info.name, record.info.id, document).await {
                    Ok(text) => known.extend(text.map(|text| (row, text))),
                    Err(ObjectError::NoSuchBucket) => {}
                    Err(error) => return Err(error.into()),
                }
            }
        }
        core.env.yield_if_needed().await;
    }
    let (copy, _) = copy_of(core, &state, &known).await;
    Ok((copy.version, write(core, disk, &copy).await?))
}

/// Writes the newest root state that this node or the disk has, without contacting the root group. Returns
/// that state.
pub(crate) async fn save_newest(core: &Rc<Core>, disk: &Disk) -> Result<RootState, Refusal> {
    let mut sources = [read(disk).await, of_replica(core, disk).await?];
    sources.sort_by_key(|copy| copy.version);
    let [older, newer] = sources;
    let held = core.root.state.load_full();
    let state = if held.version > newer.version { RootState::clone(&held) } else { newer.state() };
    let mut known = older.rows;
    known.extend(newer.rows);
    let (copy, undone) = copy_of(core, &state, &known).await;
    for bucket in undone {
        tracing::warn!(
            bucket,
            "the last change of the bucket's policy, rules or other settings is lost: set them again"
        );
    }
    write(core, disk, &copy).await?;
    Ok(state)
}

/// Builds a copy of `state` with the bucket documents that `known` contains. Also returns the names of the
/// buckets for which documents are missing.
async fn copy_of(core: &Core, state: &RootState, known: &Rows) -> (RootCopy, Vec<String>) {
    let mut copy = RootCopy { version: state.version, rows: Rows::new() };
    let mut undone = Vec::new();
    for record in state.buckets.values() {
        if !copy.put_bucket(record, known) {
            undone.push(record.info.name.clone());
        }
        core.env.yield_if_needed().await;
    }
    for (row, record) in state.rows(&RowKind::RootJob.start()) {
        copy.rows.insert(row, record);
        core.env.yield_if_needed().await;
    }
    (copy, undone)
}

/// Returns the rows that the disk's replica of the root group has applied.
async fn of_replica(core: &Core, disk: &Disk) -> Result<RootCopy, Refusal> {
    let Some(view) = core.host.replica_view(GroupId::ROOT, disk.uuid()) else {
        return Ok(RootCopy::default());
    };
    let (mut scan, _) = view.scan_shown(Bytes::new(), Bound::Unbounded);
    let mut copy = RootCopy { version: view.applied().index, rows: Rows::new() };
    while let Some((row, record)) = scan.next().await.map_err(|error| failed(disk, &error))? {
        copy.rows.insert(row, record);
        core.env.yield_if_needed().await;
    }
    Ok(copy)
}

/// Reads the copy of the root state on a disk. Returns an empty copy if it is missing or damaged.
pub(crate) async fn read(disk: &Disk) -> RootCopy {
    let found = match disk.read_root_copy().await {
        Ok(None) => return RootCopy::default(),
        Ok(Some(file)) => RootCopy::decode(&file.into()).map_err(|error| error.to_string()),
        Err(error) => Err(error.to_string()),
    };
    found.unwrap_or_else(|error| {
        tracing::warn!(disk = %disk.path().display(), error, "the copy of buckets and users cannot be read");
        RootCopy::default()
    })
}

/// Writes a copy of the root state, unless the disk has a newer copy. Returns the number of bytes written.
async fn write(core: &Core, disk: &Disk, copy: &RootCopy) -> Result<usize, Refusal> {
    let of_disk = Bytes::from(format!("copy on {}", disk.uuid()));
    let _one_at_a_time = core.partitions.latches.lock(GroupId::ROOT, of_disk).await;
    if read(disk).await.version > copy.version {
        return Ok(0);
    }
    let file = copy.encode();
    disk.write_root_copy(&file).await.map_err(|error| failed(disk, &error))?;
    Ok(file.len())
}

/// Returns the refusal for a failed read or write on a disk.
pub(crate) fn failed(disk: &Disk, error: &dyn std::fmt::Display) -> Refusal {
    ObjectError::Unavailable(format!("{}: {error}", disk.path().display())).into()
}
