//! Limits on how much of a catalog's space each user may take.
//!
//! What must hold:
//! - A full catalog still accepts drops, and ordinary commits: those that keep the table's folder, add no
//!   other folder to its paths, and give the metadata file a name of the usual length.
//! - A namespace or an entry is charged to the share of the user who last made it larger. If that user may
//!   write everywhere in the bucket, it is charged to nobody.

use crate::change::{Change, Replacement};
use crate::entry::Entry;
use crate::error::{Result, invalid};
use crate::file::sha256;
use crate::limits::{CATALOG_BYTES_MAX, INHERITED_PATH_BYTES_MAX, SHARE_BYTES_MAX, SHARED_BYTES_MAX};
use crate::location::below;
use std::sync::Arc;

/// The number of hexadecimal digits of a user's hash that identify the user's share of the catalog.
const SHARE_DIGITS: usize = 12;
/// The maximum length of the name that a commit gives a metadata file in the default location:
/// `metadata/NUMBER-UUID.metadata.json`.
const USUAL_FILE_BYTES_MAX: usize = 70;

/// The user who makes a change, which determines how much catalog space the change may use.
#[derive(Clone, Debug)]
pub struct Author {
    writes_everywhere: bool,
    pub(crate) share: Option<Arc<str>>,
}

impl Author {
    /// Returns an author who may write everywhere in the bucket.
    pub fn of_whole_bucket() -> Author {
        Author { writes_everywhere: true, share: None }
    }

    /// Returns an author who may write to only part of the bucket. `user` is `None` if the author is
    /// anonymous.
    pub fn of_part(user: Option<&str>) -> Author {
        let share = user.map(|user| sha256(user.as_bytes())[..SHARE_DIGITS].into());
        Author { writes_everywhere: false, share }
    }

    /// Fails unless the author may grow a catalog to `catalog_bytes`, of which `share_bytes` are charged to
    /// the author.
    pub(crate) fn check_room(&self, catalog_bytes: usize, share_bytes: usize) -> Result<()> {
        let refusal = if catalog_bytes > CATALOG_BYTES_MAX {
            format!("The catalog is full: its names and properties take {} MiB.", CATALOG_BYTES_MAX >> 20)
        } else if self.writes_everywhere {
            return Ok(());
        } else if share_bytes > SHARE_BYTES_MAX {
            format!(
                "Your share of the catalog is full: a user who may write only in a part of the bucket gets {} KiB.",
                SHARE_BYTES_MAX >> 10
            )
        } else if catalog_bytes > SHARED_BYTES_MAX {
            "The last quarter of the catalog is for users who may write everywhere in the bucket.".to_owned()
        } else {
            return Ok(());
        };
        Err(invalid(format!("{refusal} Drop tables, or use another bucket.")))
    }
}

/// Whether a change might make the catalog larger, so that the limits on catalog space have to be checked.
pub(crate) fn may_grow(change: &Change) -> bool {
    match change {
        Change::CreateNamespace(..) | Change::SetProperties { .. } => true,
        Change::DropNamespace(_) | Change::DropNamespaceWithContents(_) | Change::Purge(..) => false,
        Change::Replace(replacements) => replacements.iter().any(may_grow_entry),
    }
}

pub(crate) fn may_grow_entry(Replacement { old, new, .. }: &Replacement) -> bool {
    let Some(new) = new else { return false };
    let Some(old) = old else { return true };
    let path_bytes = |entry: &Entry| entry.other_paths.iter().flatten().map(|path| path.len() + 3).sum();
    let allowed_path_bytes = if old.knows_paths() { path_bytes(old) } else { INHERITED_PATH_BYTES_MAX };
    let file_bytes = |entry: &Entry| below(&entry.folder, &entry.file).unwrap_or(&entry.file).len();
    old.folder != new.folder
        || path_bytes(new) > allowed_path_bytes
        || file_bytes(new) > file_bytes(old).max(USUAL_FILE_BYTES_MAX)
}
