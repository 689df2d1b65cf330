//! Describes what a restore from a generation has done with the objects, or would do.

use buckets_admin_api::backup::RestoreOptions;
use buckets_backup::Restored;
use buckets_tools_node::text::size::ByteSize;
use std::io::{self, Write};

/// Writes one line for each count that is not 0. `generation` names the generation.
pub(super) fn write(
    out: &mut dyn Write,
    generation: &str,
    counts: &Restored,
    options: &RestoreOptions,
) -> io::Result<()> {
    let Restored {
        versions,
        bytes,
        replaced,
        present,
        mended,
        differing,
        displaced,
        left_markers,
        missing,
        failed,
    } = *counts;
    let would = if options.dry_run { "would be " } else { "" };
    writeln!(out, "{would}restored from {generation}: versions: {versions}, size: {}", ByteSize(bytes))?;
    let for_differing = match (options.replaces, &options.to) {
        (true, _) => "",
        (false, Some(_)) => "; --replace overwrites them",
        (false, None) => {
            "; --only with --replace brings the backup's content back, and with --to copies it elsewhere"
        }
    };
    let lines = [
        (replaced, format!("objects that {}replaced", if options.dry_run { would } else { "were " }), ""),
        (
            mended,
            format!("unreadable versions that {}repaired", if options.dry_run { would } else { "were " }),
            "",
        ),
        (present, "already there".to_owned(), ""),
        (differing, "changed or deleted since the backup, and left as they are".to_owned(), for_differing),
        (
            displaced,
            "old versions and catalogs that are left out, because later writes have taken their place"
                .to_owned(),
            "",
        ),
        (
            left_markers,
            "delete markers that are left out".to_owned(),
            "; no content is missing, and their keys stay as they are",
        ),
        (
            missing + failed,
            "not restored, because the generation lacks them or they could not be stored".to_owned(),
            "",
        ),
    ];
    for (count, what, advice) in lines.into_iter().filter(|(count, ..)| *count > 0) {
        writeln!(out, "{what}: {count}{advice}")?;
    }
    if present > 0 && versions + mended + differing == 0 {
        writeln!(
            out,
            "this generation has what the deployment has; for an earlier state, choose another with --generation"
        )?;
    }
    Ok(())
}
