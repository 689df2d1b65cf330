//! The mark that tells which of MinIO's variables Buckets 0.4.0 ignores in a deployment.
//!
//! Invariant: only the first start marks a deployment, and no later start changes the mark, so that 0.4.0
//! behaves as before after a rollback. The mark is copied to new disks with the key files, and to new nodes
//! with the cluster file.

use super::key_files::DEFAULTS_FILE;
use crate::cluster::CLUSTER_FILE;
use crate::local_disks::{self, system_dir};
use buckets_ring::Endpoint;
use buckets_text::text_file;

/// The marks are lines in the file `defaults` and in the cluster file. They are written as comments, because
/// earlier releases reject unknown fields in the cluster file.
const SECOND_LINE: &str = "# Keep this line: server defaults 2";
const THIRD_LINE: &str = "# Keep this line: server defaults 3";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DefaultsMark {
    /// Buckets 0.4.0 ignores all variables of features, and allows no origin by default.
    Missing,
    /// Buckets 0.4.0 ignores some variables of identity providers and event targets.
    Second,
    /// Buckets 0.4.0 carries out all variables. A new deployment gets this mark.
    Third,
}

impl DefaultsMark {
    /// Returns the mark in `text`, the contents of a cluster file or of the file `defaults`.
    pub(super) fn in_text(text: &str) -> DefaultsMark {
        if text.contains(THIRD_LINE) {
            DefaultsMark::Third
        } else if text.contains(SECOND_LINE) {
            DefaultsMark::Second
        } else {
            DefaultsMark::Missing
        }
    }

    /// Returns the highest mark that any of the folders has.
    pub fn in_folders(folders: &[Endpoint]) -> DefaultsMark {
        let marks = local_disks::ask_all(folders, DefaultsMark::in_folder);
        marks.into_iter().flatten().max().unwrap_or(DefaultsMark::Missing)
    }

    fn in_folder(folder: &Endpoint) -> DefaultsMark {
        let system = system_dir(folder);
        let in_file =
            |name: &str| DefaultsMark::in_text(&text_file::read(&system.join(name)).unwrap_or_default());
        let at_least =
            if system.join(DEFAULTS_FILE).exists() { DefaultsMark::Second } else { DefaultsMark::Missing };
        at_least.max(in_file(DEFAULTS_FILE)).max(in_file(CLUSTER_FILE))
    }

    /// Returns the lines of this mark. The third mark includes the line of the second mark, because Buckets
    /// 0.3.0 looks only for that line.
    pub fn lines(self) -> String {
        match self {
            DefaultsMark::Missing => String::new(),
            DefaultsMark::Second => format!("{SECOND_LINE}\n"),
            DefaultsMark::Third => format!("{SECOND_LINE}\n{THIRD_LINE}\n"),
        }
    }
}
