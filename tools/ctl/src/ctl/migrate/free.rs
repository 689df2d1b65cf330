//! `bucketsctl migrate --free-source`: removes a key from MinIO's drives once the deployment stores it.
//!
//! What must hold:
//! - A key is removed only if each of its versions has its own copy, and this run has read that copy back
//!   with the same bytes, metadata, tags and locks. A copy that can be read back is durable, because the
//!   deployment only serves data that it has flushed.
//! - A key is removed only if the deployment has the same current version as the drives, or if both show the
//!   key as deleted.
//! - In an unversioned bucket, the copy is marked as moved before its original is removed. A later run with
//!   `--delete` therefore never assumes that the key was deleted at the source.
//! - A key is left untouched if any of its data is unreadable, or is on too few drives to count as a version.

use super::Migration;
use super::compare::{self, plan};
use super::copy::{Links, Original};
use super::dry_run::Foreseen;
use super::read_back::check_etag_of_parts;
use super::source::Reader;
use crate::ctl::configuration::SourceBucket;
use buckets_minio_drives::{Drives, Key};
use rustix::fs::{Access, access};
use std::io;
use std::sync::atomic::Ordering;

impl<'a> Migration<'a> {
    /// Removes the key that was just brought up to date from MinIO's drives. An error explains why the key is
    /// kept. A dry run only performs the checks. In a dry run, `foreseen` lists the copies that a real run
    /// would have made.
    pub(super) fn free(
        &self,
        links: &mut Links<'a>,
        bucket: &SourceBucket,
        key: &str,
        path: &str,
        foreseen: &[Foreseen],
    ) -> Result<(), String> {
        let Reader::Drives(reader) = &links.source else { return Ok(()) };
        if !reader.key.is_partly_removed() {
            if reader.key.versions.is_empty() || reader.key.leftovers > 0 {
                return Ok(());
            }
            let mut there = reader.listed();
            for Foreseen { original, etag_of_parts } in foreseen {
                if let Some(etag) = etag_of_parts {
                    check_etag_of_parts(&links.source, original, etag)
                        .map_err(|error| format!("version {}: {error}", original.version_id))?;
                }
                there.leave_out(original);
            }
            let here = self.check_copies(links, (bucket, key), path, &there)?;
            // Marks the copy as moved by copying the object again, because the mark is in a header that can
            // only be written together with the object. A versioned bucket needs no mark, because there
            // `--delete` deletes only keys that have a delete marker at the source.
            if !self.is_dry_run
                && !bucket.has_versions()
                && let Some((version, copy)) = there.current().zip(here.current())
                && copy.follows_source()
            {
                let original = Original { path, version, current: Some(&copy.etag), is_moved: true };
                self.copy(links, &original)
                    .map_err(|error| format!("its copy cannot be marked as the only one: {error}"))?;
                self.check_copies(links, (bucket, key), path, &there)?;
            }
        }
        let Reader::Drives(reader) = &links.source else { return Ok(()) };
        let removed = if self.is_dry_run {
            removable_bytes(reader.drives, &reader.key)
        } else {
            reader.drives.remove(&reader.key)
        };
        let bytes = removed.map_err(|error| error.to_string())?;
        self.tally.freed_keys.fetch_add(1, Ordering::Relaxed);
        self.tally.freed_bytes.fetch_add(bytes, Ordering::Relaxed);
        Ok(())
    }

    /// Reads back and verifies the copy of each version. Returns the key's versions at the destination.
    fn check_copies(
        &self,
        links: &mut Links<'a>,
        (bucket, key): (&SourceBucket, &str),
        path: &str,
        there: &compare::Key,
    ) -> Result<compare::Key, String> {
        let here = self.find_here(bucket, key)?;
        if !self.is_dry_run && plan(there, &here, false)?.is_some() {
            return Err("it was changed here after it was copied".to_owned());
        }
        let copies = there
            .copies_in(&here)
            .map_err(|lacking| format!("version {} has no copy here", lacking.version_id))?;
        for (original, copy) in copies {
            let compared = self.attempt(links, |links| self.read_back(links, path, original, copy));
            compared.map_err(|error| format!("version {}: {error}", original.version_id))?;
        }
        Ok(here)
    }
}

/// Returns the number of bytes that removing a key would free. Fails if the current user may not remove the
/// key's files.
fn removable_bytes(drives: &Drives, key: &Key) -> io::Result<u64> {
    let mut bytes = 0;
    for file in drives.files_to_remove(key)? {
        let folder = file.parent().unwrap_or(&file);
        access(folder, Access::WRITE_OK)
            .map_err(|error| io::Error::other(format!("{}: {error}", folder.display())))?;
        bytes += file.metadata()?.len();
    }
    Ok(bytes)
}
