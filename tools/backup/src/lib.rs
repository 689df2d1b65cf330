//! Backups of a deployment, as restic repositories. docs/formats/backup.md describes their contents.
//!
//! A [`Target`] is a folder or a bucket, and [`Repository`] opens it with the passphrase. [`back_up`] adds a
//! [`Generation`] from a server, and [`store_salvage`] creates one from the folders of a stopped node.
//! [`Restore`] sends a generation back to a deployment.
//!
//! The module `pass` copies all buckets from a `source`, which is the server or the stopped node. It uses
//! these modules:
//! - `batch` splits the listings into batches.
//! - `layout` assigns a path to each body.
//! - `archive` passes the files to `rustic_core`.
//! - `renames` and `stored_keys` find the objects that the listings have missed because they were renamed.
//!
//! What must hold:
//! - A generation is marked as whole only if this crate has counted each of its files, because `rustic_core`
//!   skips what it cannot read.
//! - Intact packs, indexes and snapshots are never overwritten, and are durable before another file refers to
//!   them.
//! - A run removes finished generations only if it has produced a whole generation. It removes only
//!   generations of its own deployment, based on their age.

#![allow(missing_docs, reason = "names that say everything need no comment")]

mod archive;
mod backend;
mod batch;
mod check;
mod cipher;
mod earlier_generations;
mod error;
#[cfg(feature = "fuzz")]
pub mod fuzz;
mod generation;
mod layout;
mod list;
mod missing_blocks;
mod pass;
mod passphrase;
mod progress;
mod prune;
mod renames;
mod repair;
mod repository;
mod restore;
mod retry_policy;
mod run;
mod salvage;
mod server;
mod source;
mod stored_keys;

pub use backend::{Access, BucketTarget, DeletedData, Target};
pub use check::Findings;
pub use error::BackupError;
pub use generation::{Contents, Generation, Period, State};
pub use passphrase::{composed, unicode_forms};
pub use progress::{Figures, Progress};
pub use repair::Repaired;
pub use repository::Repository;
pub use restore::{Restore, Restored, Selection};
pub use run::{Job, Outcome, back_up};
pub use salvage::{NoteOmission, SalvageJob, store_salvage};
pub use server::buckets;

use std::sync::{Mutex, MutexGuard, PoisonError};

/// Locks `mutex`, ignoring poisoning. A panic in any thread terminates the command, so inconsistent state is
/// not used for long.
fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
