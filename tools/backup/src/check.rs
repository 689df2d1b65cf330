//! Verifies a backup.
//!
//! What must hold: `rustic_core` only gets to walk trees whose folders are all readable, because it panics
//! otherwise.

use crate::error::Result;
use crate::generation::{Generation, State};
use crate::repository::{Repository, Snapshots};
use rustic_core::{CheckOptions, TreeId};
use serde::Serialize;
use std::collections::HashSet;

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Findings {
    /// The number of generations, not counting unfinished ones.
    pub generations: usize,
    /// One sentence for each problem that was found.
    pub faults: Vec<String>,
    /// Whether a repair should be run. False if there are no faults, or only losses that an earlier repair
    /// has already found.
    pub needs_repair: bool,
}

impl Repository {
    /// Reads every byte that a generation needs.
    pub fn check(&self) -> Result<Findings> {
        self.progress.begin("checking", 0);
        let Snapshots { generations, unreadable: mut faults, .. } = self.snapshots()?;
        faults.extend(self.backend.damaged_config_and_keys(&self.cipher())?);
        faults.extend(self.backend.hide_damaged_indexes()?);
        let (readable, unreadable) = self.with_readable_folders(&generations)?;
        let mut options = CheckOptions::default();
        options.read_data = true;
        let found = self.explain(self.reopen()?.check_with_trees(options, readable))?.0;
        // Warnings are dropped, because they are about packs left by an interrupted run. The level is
        // compared as text, because `rustic_core` does not export its type.
        let errors: Vec<_> = found.into_iter().filter(|(level, _)| format!("{level:?}") != "Warn").collect();
        let mut needs_repair = !faults.is_empty();
        if !errors.is_empty() || !unreadable.is_empty() {
            // Only the hashes of the packs reveal which file is damaged, so all packs are hashed.
            self.progress.begin("looking for the damaged files", 0);
            let packs = self.backend.damaged_packs(|bytes| self.progress.add_bytes(bytes))?;
            if packs.is_empty() {
                // Errors about blocks that are missing from the index are skipped here, because `losses`
                // reports the affected files with their generations.
                let others = errors
                    .iter()
                    .filter(|(_, error)| !format!("{error:?}").starts_with("FileBlobNotInIndex"));
                faults.extend(others.map(|(_, error)| first_sentence(&error.to_string())));
            }
            faults.extend(packs);
            needs_repair = !faults.is_empty();
            if needs_repair {
                faults.extend(unreadable);
            } else {
                let losses = self.losses(&generations)?;
                let marked = self.backend.marked_generations()?;
                needs_repair = losses.keys().any(|id| !marked.contains(id));
                faults.extend(losses.into_values());
            }
        }
        let finished = generations.iter().filter(|generation| generation.state != State::Unfinished);
        Ok(Findings { generations: finished.count(), faults, needs_repair })
    }

    /// Returns the trees of the generations whose folders are all readable, and an error message for each
    /// other generation.
    pub(crate) fn with_readable_folders(
        &self,
        generations: &[Generation],
    ) -> Result<(Vec<TreeId>, Vec<String>)> {
        let indexed = self.explain(self.reopen()?.to_indexed_ids())?;
        let mut whole = HashSet::new();
        let mut readable = Vec::new();
        let mut faults = Vec::new();
        'generations: for generation in generations {
            let mut seen = HashSet::new();
            let mut unread = vec![generation.tree];
            while let Some(tree) = unread.pop() {
                if whole.contains(&tree) || !seen.insert(tree) {
                    continue;
                }
                match self.explain(indexed.get_tree(&tree)) {
                    Ok(folder) => unread.extend(folder.nodes.iter().filter_map(|node| node.subtree)),
                    Err(error) => {
                        faults.push(format!(
                            "a folder of generation {} cannot be read: {error}",
                            generation.short_id()
                        ));
                        continue 'generations;
                    }
                }
            }
            whole.extend(seen);
            readable.push(generation.tree);
        }
        Ok((readable, faults))
    }
}

/// Returns the first line of a `rustic_core` error, without the repair advice, which refers to rustic's own
/// program.
fn first_sentence(error: &str) -> String {
    let line = error.lines().next().unwrap_or_default();
    line.split(" To repair:").next().unwrap_or_default().to_owned()
}
