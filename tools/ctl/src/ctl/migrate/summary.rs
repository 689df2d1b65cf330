//! Counts the work of a run, and prints its summary.

use super::Migration;
use super::comparison::Compared;
use super::source::Source;
use super::unlisted::Searched;
use crate::ctl::{CtlError, Output};
use buckets_tools_node::text::age::duration;
use buckets_tools_node::text::size::ByteSize;
use buckets_tools_node::verdict::Exit;
use serde::Serialize;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Counters of the work done so far.
#[derive(Default)]
pub(super) struct Tally {
    /// The number of keys compared.
    pub(super) keys: AtomicU64,
    /// The number of versions copied.
    pub(super) versions: AtomicU64,
    pub(super) bytes: AtomicU64,
    pub(super) deleted: AtomicU64,
    /// The number of copies that were destroyed with `--delete-versions`.
    pub(super) deleted_versions: AtomicU64,
    /// The number of copies whose tags or locks were brought up to date.
    pub(super) updated: AtomicU64,
    /// The number of copied bodies that do not have the MD5 that their ETags seem to state.
    pub(super) false_etags: AtomicU64,
    /// The number of keys whose last changes at the source were copied at the end of a live migration.
    pub(super) late_keys: AtomicU64,
    /// The number of keys removed from MinIO's drives. `freed_bytes` is the size of their files.
    pub(super) freed_keys: AtomicU64,
    pub(super) freed_bytes: AtomicU64,
    /// The number of delete markers at the source that are not copied. `left_out_classes` counts the versions
    /// whose storage class is not copied.
    pub(super) left_out_markers: AtomicU64,
    pub(super) left_out_classes: AtomicU64,
    pub(super) problems: AtomicU64,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Summary {
    pub(super) keys: u64,
    pub(super) versions: u64,
    pub(super) bytes: u64,
    pub(super) deleted: u64,
    deleted_versions: u64,
    /// The number of copies whose tags or locks were brought up to date.
    updated: u64,
    /// The number of copied bodies that do not have the MD5 that their ETags seem to state.
    false_etags: u64,
    /// Present only after a search for keys that MinIO does not list.
    #[serde(skip_serializing_if = "Option::is_none")]
    search: Option<Searched>,
    /// Present only after a comparison.
    #[serde(skip_serializing_if = "Option::is_none")]
    compared: Option<Compared>,
    /// The keys and bytes removed from MinIO's drives. Present only with `--free-source`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) freed: Option<Freed>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) left_out: Option<LeftOut>,
    /// The number of problems. Each one is described on standard error.
    pub(super) problems: u64,
    pub(super) is_interrupted: bool,
    pub(super) is_dry_run: bool,
}

/// The number of keys and bytes removed from MinIO's drives.
#[derive(Clone, Copy, Serialize)]
pub(super) struct Freed {
    pub(super) keys: u64,
    pub(super) bytes: u64,
}

/// Counts of the delete markers and storage classes at the source that the copies do not preserve.
#[derive(Clone, Copy, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct LeftOut {
    pub(super) delete_markers: u64,
    pub(super) storage_classes: u64,
}

impl Migration<'_> {
    pub(super) fn summary(&self) -> Summary {
        let Tally { keys, versions, bytes, deleted, freed_keys, freed_bytes, problems, .. } = &self.tally;
        let delete_markers = self.tally.left_out_markers.load(Ordering::Relaxed);
        let storage_classes = self.tally.left_out_classes.load(Ordering::Relaxed);
        let left_out =
            (delete_markers + storage_classes > 0).then_some(LeftOut { delete_markers, storage_classes });
        let [keys, versions, bytes, deleted, freed_keys, freed_bytes, problems] =
            [keys, versions, bytes, deleted, freed_keys, freed_bytes, problems]
                .map(|count| count.load(Ordering::Relaxed));
        let freed = self.frees_source.then_some(Freed { keys: freed_keys, bytes: freed_bytes });
        let is_interrupted = self.is_stopped();
        let is_dry_run = self.is_dry_run;
        let deleted_versions = self.tally.deleted_versions.load(Ordering::Relaxed);
        let updated = self.tally.updated.load(Ordering::Relaxed);
        let compared = self.comparison.result();
        Summary {
            keys,
            versions,
            bytes,
            deleted,
            deleted_versions,
            updated,
            false_etags: self.tally.false_etags.load(Ordering::Relaxed),
            search: self.search.result(),
            compared,
            freed,
            left_out,
            problems,
            is_interrupted,
            is_dry_run,
        }
    }

    /// Prints a summary of the run and the operator's next step, and returns the exit code.
    pub(super) fn summarize(
        &self,
        is_finish: bool,
        ignores_problems: bool,
        elapsed: Duration,
        out: &mut Output<'_>,
    ) -> Result<Exit, CtlError> {
        let summary = self.summary();
        let Summary { keys, versions, deleted, problems, is_interrupted, is_dry_run, .. } = summary;
        let bytes = ByteSize(summary.bytes);
        let time = duration(elapsed.as_secs());
        let next = match problems {
            _ if is_interrupted => "interrupted; run the same command again to copy the rest".to_owned(),
            // Does not suggest another run, because the final settings have been applied and would act on
            // that run's copies.
            1.. if ignores_problems && !is_dry_run => format!(
                "finished despite {problems} problems, see the messages; if you do not need what they name, let the applications use this deployment"
            ),
            1.. => format!(
                "{problems} problems, see the messages; solve them, then run the same command again"
            ),
            0 if is_dry_run => "nothing was changed".to_owned(),
            0 if is_finish => "done; now let the applications use this deployment".to_owned(),
            0 if matches!(self.source, Source::Drives(_)) => "next: run the same command with --finish".to_owned(),
            0 => "next: run the same command again, until it has little left to copy; then stop the applications that write, and add --finish"
                .to_owned(),
        };
        out.show(&summary, |out| {
            let would = if is_dry_run { "would have " } else { "" };
            writeln!(
                out,
                "{would}copied {versions} versions ({bytes}) and deleted {deleted} objects, of {keys} keys, in {time}"
            )?;
            if summary.deleted_versions > 0 {
                writeln!(out, "{would}destroyed {} old versions that the source no longer has", summary.deleted_versions)?;
            }
            if summary.updated > 0 {
                writeln!(out, "{would}updated the tags or locks of {} versions", summary.updated)?;
            }
            if summary.false_etags > 0 {
                writeln!(out, "{would}read {} versions twice, because their ETags are not the MD5 of their bytes; the copies get new ETags", summary.false_etags)?;
            }
            if let Some(Freed { keys, bytes }) = summary.freed {
                writeln!(out, "{would}removed {keys} keys ({}) from MinIO's drives", ByteSize(bytes))?;
            }
            if let Some(LeftOut { delete_markers, storage_classes }) = summary.left_out {
                writeln!(out, "copies do not keep {delete_markers} old delete markers, and the storage classes of {storage_classes} versions")?;
            }
            if let Some(search) = summary.search {
                search.write(out)?;
            }
            if let Some(compared) = summary.compared {
                compared.write(out)?;
            }
            writeln!(out, "{next}")
        })?;
        Ok(if is_interrupted || problems > 0 { Exit::Error } else { Exit::Ok })
    }
}
