//! Reads whatever is left of an index, however damaged it is.
//!
//! What must hold:
//! - No file is changed, and every row of a table comes from a verified block.
//! - A row is *certain* only if no lost data can have replaced or deleted it. A range is *complete* only if
//!   no lost data can have contained a row in that range.
//! - Memory does not grow with the number of rows, apart from the changes that the owner applies.

mod table;

use crate::block::BlockIter;
use crate::cache::BlockCache;
use crate::index::WriteBatch;
use crate::root::{Position, RootCopies, TableEntry};
use crate::table_copies::DamagedCopies;
use crate::table_name;
use buckets_env::Env;
use bytes::Bytes;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use table::{Content, SalvagedTable};

/// A page of results includes at most this many of the changes that the owner has applied in memory.
const PAGE_CHANGES_MAX: usize = 256;

/// The most recent readable change of a key.
#[derive(Clone, Debug, Default)]
pub struct Row {
    /// The value, or `None` if the key was deleted or was not found.
    pub value: Option<Bytes>,
    /// False if a later change of the key may have been lost.
    pub is_certain: bool,
}

/// The rows of a short range of keys.
#[derive(Clone, Debug, Default)]
pub struct Page {
    /// The rows in the range, including deleted rows.
    pub rows: BTreeMap<Bytes, Row>,
    /// The exclusive end of the range, at which the next page begins.
    pub end: Bytes,
    /// False if rows may be missing.
    pub is_complete: bool,
    /// Whether rows of tables may be missing. If a page is incomplete but not damaged, only changes in the owner's log are lost.
    pub is_damaged: bool,
}

/// A read-only view of an index that may be damaged.
pub struct SalvagedIndex {
    dir: PathBuf,
    /// The tables, newest first, each with its age: a rank that is higher for tables with older rows. Tables
    /// of the same age have no key in common.
    tables: Vec<(usize, SalvagedTable)>,
    flushed: Position,
    /// The changes applied from the owner's log, by key. Each value is paired with the value of `losses` when
    /// the change was applied.
    changes: BTreeMap<Bytes, (Option<Bytes>, u32)>,
    /// Number of gaps in the changes that follow the tables. A lost root also counts as one gap.
    losses: u32,
    /// Whether the root is lost or absent. Without the root's list of tables, a missing table cannot be
    /// noticed.
    lacks_root: bool,
    /// Descriptions of the faults that were found when the index was first read.
    faults: Vec<String>,
}

impl SalvagedIndex {
    /// Reads the root and the tails of the tables. `identity` has the same meaning as for
    /// [`crate::Index::open`].
    pub async fn read(env: &Env, dir: &Path, identity: [u8; 16], cache: &BlockCache) -> SalvagedIndex {
        let names = env.list_dir(dir).await.unwrap_or_default();
        let mut is_missing = false;
        let (mut entries, flushed, root_fault) = match RootCopies::read(env, dir, &identity, &names).await {
            Ok(found) => {
                is_missing = found.is_new;
                (found.root.tables, found.root.position, None)
            }
            Err(error) => {
                let fault = format!("{}: {error}", dir.display());
                (entries_without_root(env, dir, &names).await, Position::default(), Some(fault))
            }
        };
        entries.sort_by_key(|entry| entry.level);
        let damaged_copies = DamagedCopies::find(env, dir, &identity, &entries).await;
        let mut tables = Vec::with_capacity(entries.len());
        for (at, &entry) in entries.iter().enumerate() {
            let age = if entry.level == 0 { at } else { entries.len() + usize::from(entry.level) };
            let dir = &damaged_copies.dir_of(dir, &entry);
            tables.push((age, SalvagedTable::open(env, dir, &identity, entry, cache).await));
        }
        // A damaged root counts as a loss, which makes every row of the tables uncertain, because only the
        // root specifies which of two tables is newer.
        let losses = root_fault.is_some().into();
        let lacks_root = is_missing || root_fault.is_some();
        // A missing index is reported as a fault but not counted as a loss, because the owner's log shows
        // whether the index had any rows.
        let missing = is_missing.then(|| format!("{} is missing or empty", dir.display()));
        let copied = damaged_copies.paths(dir).into_iter();
        let copied = copied.map(|table| format!("{} is missing or damaged", table.display()));
        let faults = root_fault.into_iter().chain(missing).chain(copied).collect();
        SalvagedIndex {
            dir: dir.to_owned(),
            tables,
            flushed,
            changes: BTreeMap::new(),
            losses,
            lacks_root,
            faults,
        }
    }

    /// Returns the log position that the tables cover, like [`crate::Index::flushed`]. The position is zero
    /// if the root is lost.
    pub fn flushed(&self) -> Position {
        self.flushed
    }

    /// Applies the next changes from the owner's log, in memory only.
    pub fn apply(&mut self, batch: &WriteBatch) {
        for (key, value) in batch.iter() {
            self.changes.insert(key.clone(), (value.cloned(), self.losses));
        }
    }

    /// Records a gap in the owner's log at this point. All rows that were written before the gap become
    /// uncertain.
    pub fn note_lost_changes(&mut self) {
        self.losses += 1;
    }

    /// One sentence for each file in which damage was found so far.
    pub fn faults(&self) -> Vec<String> {
        let of_tables = self.tables.iter().filter_map(|(_, table)| table.fault());
        let of_tables = of_tables.map(|error| format!("{}: {error}", self.dir.display()));
        self.faults.iter().cloned().chain(of_tables).collect()
    }

    /// Returns the most recent readable change of `key`, and whether that change is certain to be the latest.
    pub async fn get(&self, key: &[u8]) -> Row {
        if let Some((value, losses)) = self.changes.get(key) {
            return Row { value: value.clone(), is_certain: *losses == self.losses };
        }
        let mut lost_age = None;
        for (age, table) in &self.tables {
            match table.get(key).await {
                Ok(None) => {}
                Ok(Some(value)) => {
                    let is_newest = lost_age.is_none_or(|lost| lost == *age);
                    return Row { value, is_certain: self.losses == 0 && is_newest };
                }
                Err(table::Lost) => lost_age = lost_age.or(Some(*age)),
            }
        }
        Row { value: None, is_certain: self.losses == 0 && lost_age.is_none() }
    }

    /// Returns the first page of the rows in `start..end`. `start` must be before `end`.
    pub async fn page(&self, start: &Bytes, end: &Bytes) -> Page {
        assert!(start < end);
        let mut end = end.clone();
        if let Some((key, _)) = self.changes.range(start.clone()..end.clone()).nth(PAGE_CHANGES_MAX) {
            end = key.clone();
        }
        let mut pieces = Vec::with_capacity(self.tables.len());
        for (age, table) in &self.tables {
            let piece = table.piece_at(start).await;
            end = end.min(piece.end);
            pieces.push((*age, table, piece.content));
        }
        let mut rows = BTreeMap::new();
        for (key, (value, losses)) in self.changes.range(start.clone()..end.clone()) {
            rows.insert(key.clone(), Row { value: value.clone(), is_certain: *losses == self.losses });
        }
        let mut lost: Vec<(usize, &SalvagedTable)> = Vec::new();
        for (age, table, content) in pieces {
            let mut block = match content {
                Content::Nothing => continue,
                Content::Rows(block) => BlockIter::new(block),
                Content::Lost => {
                    lost.push((age, table));
                    continue;
                }
            };
            let mut step = block.seek(start);
            while step == Ok(true) && block.key() < &end[..] {
                if !rows.contains_key(block.key()) {
                    let mut is_certain = self.losses == 0;
                    for (_, newer) in lost.iter().filter(|(lost_age, _)| *lost_age < age) {
                        is_certain = is_certain && !newer.may_have(block.key()).await;
                    }
                    let row = Row { value: block.value_bytes(), is_certain };
                    rows.insert(Bytes::copy_from_slice(block.key()), row);
                }
                step = block.advance();
            }
            if step.is_err() {
                lost.push((age, table));
            }
        }
        let is_damaged = !lost.is_empty() || self.lacks_root && self.losses > 0;
        Page { rows, end, is_complete: self.losses == 0 && lost.is_empty(), is_damaged }
    }
}

impl Page {
    /// Truncates the page's range at `end`, dropping the rows from `end` onwards.
    pub fn end_at(&mut self, end: &Bytes) {
        if *end < self.end {
            self.rows.split_off(end);
            self.end = end.clone();
        }
    }
}

/// Reconstructs the list of tables when the root is lost. Returns the tables whose tails can be found,
/// highest table number first.
async fn entries_without_root(env: &Env, dir: &Path, names: &[String]) -> Vec<TableEntry> {
    let mut entries = Vec::new();
    for number in names.iter().rev().filter_map(|name| table_name::parse(name)) {
        entries.extend(table::entry_in_tail(env, dir, number).await);
    }
    entries
}
