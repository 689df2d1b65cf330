//! Repairs a backup. The intact blocks of a damaged pack are copied to a new pack, and its damaged blocks are
//! dropped from the index. The next run stores the dropped blocks again if the deployment still has their
//! data.
//!
//! What must hold:
//! - A damaged pack is set aside only after its intact blocks are durable in another pack.
//! - A block counts as intact only if its content matches its id.

use crate::backend::{Condition, LockKind};
use crate::cipher::{Cipher, name_of};
use crate::error::{BackupError, Result, fail};
use crate::repository::Repository;
use bytes::Bytes;
use rustic_core::repofile::{BlobType, IndexBlob, IndexFile, IndexId, IndexPack};
use rustic_core::{FileType, Id, ReadBackend, WriteBackend};
use serde::Serialize;
use std::collections::BTreeMap;

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Repaired {
    /// One message for each damaged file that was set aside.
    pub repaired: Vec<String>,
    /// One error message for each file that cannot be read and was left in place.
    pub unreadable: Vec<String>,
    /// One message for each generation that has lost files.
    pub losses: Vec<String>,
}

impl Repository {
    /// Reads every file, salvages the intact parts of damaged files, and marks the generations that have lost
    /// data as incomplete.
    pub fn repair(&self, tell: &dyn Fn(&str)) -> Result<Repaired> {
        if self.backend.is_append_only() {
            return fail("a repair removes damaged files, so it needs a key that may delete");
        }
        self.lock_for_restic(LockKind::Exclusive)?;
        self.backend.renew_spares(&self.cipher(), tell)?;
        self.backend.hide_damaged_indexes()?;
        self.repair_index(tell)?;
        let unreadable = self.backend.damaged_config_and_keys(&self.cipher())?;
        let mut report = Repaired { unreadable, ..Repaired::default() };
        let packs = self.explain(self.backend.list_with_size(FileType::Pack))?;
        self.progress.begin("repairing", packs.iter().map(|(_, size)| u64::from(*size)).sum());
        let mut faulty = Vec::new();
        for (id, size) in packs {
            if !matches!(self.backend.condition(FileType::Pack, &id), Condition::Intact) {
                faulty.push(id);
            }
            self.progress.add_bytes(size.into());
        }
        self.salvage_packs(&faulty, &mut report)?;
        self.repair_index(tell)?;
        for kind in [FileType::Index, FileType::Snapshot] {
            for id in self.backend.all_files(kind)? {
                match self.backend.condition(kind, &id) {
                    Condition::Intact => {}
                    Condition::Damaged(bytes) => {
                        let moved = self.backend.set_aside(kind, &id, bytes)?;
                        let effect = if kind == FileType::Snapshot {
                            "its generation is lost"
                        } else {
                            "the index is rebuilt"
                        };
                        report.repaired.push(format!("{moved}; {effect}"));
                    }
                    Condition::Unreadable(why) => report.unreadable.push(why),
                }
            }
        }
        self.progress.begin("looking for lost files", 0);
        let losses = self.losses(&self.snapshots()?.generations)?;
        self.backend.mark_generations(&losses.keys().cloned().collect())?;
        report.losses = losses.into_values().collect();
        Ok(report)
    }

    /// Salvages the packs whose size differs from the size in the index. Otherwise `rustic_core` would drop
    /// all their blocks from the index, and the next pruning would remove these packs.
    pub(crate) fn salvage_truncated_packs(&self, tell: &dyn Fn(&str)) -> Result<()> {
        let sizes: BTreeMap<Id, u32> =
            self.explain(self.backend.list_with_size(FileType::Pack))?.into_iter().collect();
        let truncated =
            self.indexed_packs(|pack| sizes.get(&*pack.id).is_some_and(|size| *size != pack.pack_size()))?;
        let mut report = Repaired::default();
        self.salvage_packs(&truncated.into_keys().collect::<Vec<_>>(), &mut report)?;
        report.repaired.iter().for_each(|sentence| tell(sentence));
        report.unreadable.into_iter().next().map_or(Ok(()), fail)
    }

    /// Returns the blocks that the index lists for each pack for which `is_chosen` is true.
    fn indexed_packs(&self, is_chosen: impl Fn(&IndexPack) -> bool) -> Result<BTreeMap<Id, Vec<IndexBlob>>> {
        let open = self.reopen()?;
        let mut chosen = BTreeMap::new();
        for id in self.explain(self.backend.list(FileType::Index))? {
            let index = self.explain(open.get_file::<IndexFile>(&IndexId::from(id)))?;
            chosen.extend(index.packs.into_iter().filter(&is_chosen).map(|pack| (*pack.id, pack.blobs)));
        }
        Ok(chosen)
    }

    /// Copies the intact blocks of the damaged packs among `ids` into new packs. The caller must then repair
    /// the index, which adds the new packs to it.
    fn salvage_packs(&self, ids: &[Id], report: &mut Repaired) -> Result<()> {
        if ids.is_empty() {
            return Ok(());
        }
        let mut indexed = self.indexed_packs(|pack| ids.contains(&*pack.id))?;
        for id in ids {
            let blocks = indexed.remove(id).unwrap_or_default();
            match self.backend.condition(FileType::Pack, id) {
                Condition::Intact => {}
                Condition::Damaged(bytes) => {
                    let kept = self.store_intact_blocks(&blocks, |offset, length| {
                        let range = offset as usize..offset as usize + length as usize;
                        (range.end <= bytes.len()).then(|| bytes.slice(range))
                    })?;
                    let moved = if self.backend.is_append_only() {
                        format!("the pack {} is damaged", id.to_hex().as_str())
                    } else {
                        self.backend.set_aside(FileType::Pack, id, bytes)?
                    };
                    report.repaired.push(format!(
                        "{moved}; {kept} of its {} blocks were intact and are kept",
                        blocks.len()
                    ));
                }
                // The blocks are read one by one, because a bad sector leaves the rest of the pack readable.
                Condition::Unreadable(why) => {
                    let kept = self.store_intact_blocks(&blocks, |offset, length| {
                        self.backend.read_partial(FileType::Pack, id, false, offset, length).ok()
                    })?;
                    report
                        .unreadable
                        .push(format!("{why}; {kept} of its {} blocks were copied", blocks.len()));
                }
            }
        }
        Ok(())
    }

    /// Writes those `blocks` that are intact to a new pack, and returns their number. `read` is called with
    /// the offset and length of each block.
    fn store_intact_blocks(
        &self,
        blocks: &[IndexBlob],
        read: impl Fn(u32, u32) -> Option<Bytes>,
    ) -> Result<usize> {
        let cipher = self.cipher();
        let mut pack = Vec::new();
        let mut header = Vec::new();
        let mut kept = 0;
        for block in blocks {
            let stored = read(block.location.offset, block.location.length);
            if let Some(stored) = stored.filter(|stored| is_intact(block, stored, &cipher)) {
                pack.extend_from_slice(&stored);
                header.extend(header_entry(block)?);
                kept += 1;
            }
        }
        if kept > 0 {
            let header = cipher.encrypt(&header).map_err(BackupError::Other)?;
            pack.extend_from_slice(&header);
            pack.extend((header.len() as u32).to_le_bytes());
            let id: Id = self.explain(name_of(&pack).parse())?;
            self.explain(self.backend.write_bytes(FileType::Pack, &id, false, Bytes::from(pack).into()))?;
        }
        Ok(kept)
    }
}

fn is_intact(block: &IndexBlob, stored: &[u8], cipher: &Cipher) -> bool {
    let content = cipher.decrypt(stored).and_then(|plain| match block.location.uncompressed_length {
        Some(length) => zstd::bulk::decompress(&plain, length.get() as usize).ok(),
        None => Some(plain),
    });
    content.is_some_and(|content| name_of(&content) == block.id.to_hex().as_str())
}

/// The entry of a block in the header of a pack: its type, its length, its length before compression if it is compressed, and its id.
fn header_entry(block: &IndexBlob) -> Result<Vec<u8>> {
    let uncompressed_length = block.location.uncompressed_length;
    let mut entry = vec![u8::from(block.tpe == BlobType::Tree) + 2 * u8::from(uncompressed_length.is_some())];
    entry.extend(block.location.length.to_le_bytes());
    entry.extend(uncompressed_length.iter().flat_map(|length| length.get().to_le_bytes()));
    entry.extend(hex::decode(block.id.to_hex().as_str()).or_else(|error| fail(error.to_string()))?);
    Ok(entry)
}
