//! Empties a pack that has lost some of its bytes, regardless of how much of the pack is still needed.
//!
//! What must hold:
//! - Every body that can be read moves to another pack. The other versions keep pointing to the damaged pack,
//!   so that they become readable again if the damaged sector does.
//! - If the directory of the pack is lost, the bodies to move are found by a search of the manifests. A
//!   partition searches for bodies to move in only one pack at a time.

use super::cleaning::{Directory, Emptied};
use super::content::read_directory;
use super::{CLASS, Packer};
use crate::chunk::Remains;
use crate::core::Core;
use crate::core::led_partitions::repair_queue::UNREADABLE_REPORTED_MAX;
use crate::net::message::Refusal;
use crate::partition::references::{Found, Versions, Walked};
use crate::partition::version::KeyView;
use crate::records::manifest::{Body, ChunkOwner, Manifest, PackEntry, PackedAt, Part};
use crate::records::rows::{self, RowKind};
use crate::times;
use buckets_ring::id::{BucketId, GroupId, ObjectId};
use std::ops::{Bound, Range};
use std::rc::Rc;

/// Moves the readable bodies of a pack to new packs, and removes the pack if no version needs it afterwards.
/// Returns some of the versions that cannot be read, each with its bucket and a description.
pub(in crate::partition) async fn empty_damaged_pack(
    core: &Rc<Core>,
    group: GroupId,
    pack: ObjectId,
) -> Result<Vec<(BucketId, String)>, Refusal> {
    let mut packer = Packer::begin(core, group, CLASS)?.ok_or(Refusal::Overloaded)?;
    let mut emptied = Emptied::default();
    // The first round moves the bodies. The second round removes the pack, or finds that other partitions
    // could not move all their bodies.
    for _ in 0..2 {
        emptied = packer.empty(pack, Directory::MayBeLost).await?;
        packer.write().await?;
        if !emptied.has_moved && !emptied.is_needed_elsewhere {
            break;
        }
    }
    if emptied.is_needed_elsewhere {
        emptied.unreadable.push(name_of_pack(pack));
    }
    Ok(emptied.unreadable)
}

/// Returns some of the versions whose bodies in a pack cannot be read now. Changes nothing.
pub(in crate::partition) async fn unreadable_in_pack(
    core: &Rc<Core>,
    group: GroupId,
    owner: &ChunkOwner,
    part: &Part,
    remains: &Remains<'_>,
) -> Result<Vec<(BucketId, String)>, Refusal> {
    let packer = Packer::begin(core, group, CLASS)?.ok_or(Refusal::Overloaded)?;
    let pack = owner.version;
    let (entries, mut may_have_others) = match read_directory(core, part, &Rc::new(owner.clone())).await {
        Ok(entries) => (entries, false),
        Err(_) => {
            let Search { entries, has_damaged_records } = packer.search_alone(pack).await?;
            (entries, has_damaged_records || core.map.has_split())
        }
    };
    let mut unreadable = Vec::new();
    for PackEntry { bucket, key, version, offset, len } in entries {
        if unreadable.len() == UNREADABLE_REPORTED_MAX {
            break;
        }
        if remains.has_range(offset.into()..u64::from(offset) + u64::from(len)).await? {
            continue;
        }
        if core.map.group_for(bucket, &key) != group {
            may_have_others = true;
            continue;
        }
        let here = Body::Packed(PackedAt { pack, offset });
        let versions = KeyView::new(core, group, &packer.lead.view, bucket, &key);
        if let Some(found) = versions.version_with_body(version, |found| found.body == here).await? {
            let name = ChunkOwner::of_version(bucket, &key, version);
            unreadable.push((bucket, Found::of_small_body(found.manifest).describe(&name)));
        }
    }
    unreadable.extend((may_have_others && unreadable.is_empty()).then(|| name_of_pack(pack)));
    Ok(unreadable)
}

/// Stands for the objects of a pack that this partition cannot name.
fn name_of_pack(pack: ObjectId) -> (BucketId, String) {
    (BucketId::PACKS, format!("{pack}, whose objects `bucketsctl verify` names"))
}

impl Packer<'_> {
    /// Like [`Packer::add_needed`], but for a pack whose directory cannot be read. Finds the bodies by
    /// searching all records of the partition.
    pub(super) async fn add_without_directory(
        &mut self,
        owner: &Rc<ChunkOwner>,
        part: &Part,
    ) -> Result<Emptied, Refusal> {
        let Search { entries, has_damaged_records } = self.search_alone(owner.version).await?;
        let emptied = self.add_needed(owner, part, entries).await?;
        Ok(Emptied { is_needed_elsewhere: has_damaged_records, ..emptied })
    }

    /// Like [`Packer::search_bodies`], but only while the partition makes no other such search.
    async fn search_alone(&self, pack: ObjectId) -> Result<Search, Refusal> {
        let latch = self.core.partitions.latches.lock(self.group, rows::all_released().start);
        let _latch = self.core.env.timeout(times::RETRY, latch).await.ok_or(Refusal::Overloaded)?;
        self.pacer.compute(self.search_bodies(pack)).await
    }

    /// Searches all records of the partition for bodies in this pack.
    pub(super) async fn search_bodies(&self, pack: ObjectId) -> Result<Search, Refusal> {
        let core = self.core;
        let group = self.group;
        let failed = |error| core.index_refusal(group, &error);
        let mut versions = Versions::of_partition(&self.lead.view, RowKind::Version.start());
        let Range { start, end } = rows::all_kept();
        let mut kept = self.lead.view.scan(Bound::Included(start), Bound::Excluded(end));
        let mut found = Search::default();
        while let Some((row, record)) = match versions.next().await.map_err(failed)? {
            Some(Walked { row, record, .. }) => Some((row, record)),
            None => kept.next().await.map_err(failed)?,
        } {
            match Manifest::decode(&record) {
                Ok(manifest) => {
                    if let Body::Packed(at) = manifest.body
                        && at.pack == pack
                    {
                        let entry = entry_of(&row, &manifest, at);
                        found.has_damaged_records |= entry.is_none();
                        found.entries.extend(entry);
                    }
                }
                Err(_) => found.has_damaged_records |= rows::parse_bucket(&row) != Some(BucketId::PACKS),
            }
            core.env.yield_if_needed().await;
        }
        Ok(found)
    }
}

/// The result of searching the records of a partition for references to a pack.
#[derive(Default)]
pub(super) struct Search {
    /// The bodies in the pack, as its directory would list them.
    pub(super) entries: Vec<PackEntry>,
    /// Whether a record that cannot be decoded may refer to the pack, too.
    pub(super) has_damaged_records: bool,
}

/// Reconstructs the pack directory entry for the version or the kept body that is stored in `row`.
fn entry_of(row: &[u8], manifest: &Manifest, at: PackedAt) -> Option<PackEntry> {
    let key = match RowKind::from_key(row) {
        Some(RowKind::KeptBody) => rows::parse_kept(row)?,
        _ => rows::parse_version(row)?.0,
    };
    Some(PackEntry {
        bucket: rows::parse_bucket(row)?,
        key: String::from_utf8(key).ok()?,
        version: manifest.object,
        offset: at.offset,
        len: u32::try_from(manifest.small_len()).ok()?,
    })
}
