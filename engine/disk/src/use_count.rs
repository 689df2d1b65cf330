//! Detects that a disk and its folder on the fast device are not from the same time: one of them was restored from a copy.
//!
//! What must hold: both have a count, which grows when the disk goes into service and when it is closed. The folder gets the next count first, so
//! after any crash it has that of the disk, or one more. A count that cannot be read proves nothing, and is written again.
//!
//! ```text
//! .buckets.sys/use-count, little-endian
//!   0  count                     8
//!   8  count, all bits inverted  8
//! ```

use crate::error::DiskOpenError;
use crate::identity::use_count_file;
use buckets_env::Env;
use std::io::{self, ErrorKind};
use std::path::Path;

/// The count of a disk; 0 if it was never in service. Errors: its folder is older or newer.
pub(crate) async fn check(env: &Env, disk: &Path, folder: &Path) -> Result<u64, DiskOpenError> {
    let (of_disk, of_folder) = (read(env, disk).await, read(env, folder).await);
    let what = match (of_disk.filter(|count| *count > 0), of_folder) {
        (Some(of_disk), Some(of_folder)) if of_folder < of_disk => "is an old copy",
        (Some(of_disk), Some(of_folder)) if of_folder - of_disk > 1 => {
            "was used with a newer copy of the disk"
        }
        (of_disk, of_folder) => return Ok(of_disk.or(of_folder).unwrap_or(0)),
    };
    Err(DiskOpenError::FastDevice { path: disk.to_owned(), folder: folder.to_owned(), what: what.to_owned() })
}

/// 0 without a file; `None` if it is damaged.
async fn read(env: &Env, place: &Path) -> Option<u64> {
    let file = match env.read_file(&use_count_file(place)).await {
        Err(error) if error.kind() == ErrorKind::NotFound => return Some(0),
        file => file.ok()?,
    };
    let count = u64::from_le_bytes(*file.first_chunk()?);
    (file == encode(count)).then_some(count)
}

fn encode(count: u64) -> Vec<u8> {
    [count.to_le_bytes(), (!count).to_le_bytes()].concat()
}

/// Writes the count after `count`. Returns the count that the disk has now: the same if one of the two is full, because deletes must go on then.
pub(crate) async fn raise(env: &Env, disk: &Path, folder: &Path, count: u64) -> io::Result<u64> {
    let next = count.saturating_add(1);
    for place in [folder, disk] {
        match env.write_file_durably(&use_count_file(place), &encode(next)).await {
            Err(error) if matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded) => {
                return Ok(count);
            }
            written => written?,
        }
    }
    Ok(next)
}
