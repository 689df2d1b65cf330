//! Checks the users that earlier runs have copied, when the last run has no `--users`.
//!
//! What must hold: a migration does not end in silence while a key that MinIO has withdrawn still works. The check
//! changes nothing, because an operator may disable MinIO's users only to stop their writes there.

use super::Migration;
use buckets_client::{AdminClientError, NotesOf};

impl Migration<'_> {
    /// Reports each change that `--users` would make, if an earlier run has copied users from this source.
    pub(super) fn compare_former_users(&self) {
        // A source that does not answer is reported by the comparison of its objects.
        let Ok(name) = self.source.store_name() else { return };
        match self.retry(|| self.destination.migration_notes(NotesOf::Users(&name))) {
            Ok(notes) if notes.is_empty() => return,
            Ok(_) => {}
            // A caller who may not manage users migrates only buckets.
            Err(error @ AdminClientError::Refused { .. }) if !error.is_temporary() => return,
            Err(error) => return self.report("--users", error),
        }
        match self.source.copy_users(self.destination, true) {
            Ok(changes) => changes.into_iter().for_each(|(what, foreseen)| match foreseen {
                Ok(()) => self.report(&what, "this change in MinIO is not copied yet; add --users"),
                Err(error) => self.report(&what, error),
            }),
            Err(error) => {
                self.report(
                    "--users",
                    format!("the users that an earlier run copied cannot be compared: {error}"),
                );
            }
        }
    }
}
