//! Tells deployments with the first defaults of `bucketsd server` from those with the second, so that an upgrade changes nothing.
//!
//! With the first defaults, a node ignores everything in [`super::variables`]. Such a deployment may have had these variables for long, and
//! following them now could lock out its clients or prevent its start.
//!
//! Invariant: only the first start marks a deployment. The mark reaches new disks with the key files, and new nodes with the cluster file.

use super::environment::Environment;
use super::error::ServerError;
use super::first_start;
use super::key_files::{self, DEFAULTS_FILE, DEFAULTS_MARK};
use super::layout::Layout;
use crate::cluster::CLUSTER_FILE;
use crate::local_disks::{self, system_dir};
use buckets_ring::Endpoint;
use buckets_s3::text_file;
use std::collections::BTreeSet;

/// With the value 2, an older deployment has the second defaults.
pub(super) const VARIABLE: &str = "BUCKETS_SERVER_DEFAULTS";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Defaults {
    First,
    Second,
}

impl Defaults {
    pub(super) fn of(layout: &Layout, environment: &Environment<'_>) -> Result<Defaults, ServerError> {
        match environment.of_process(VARIABLE).as_deref() {
            Some("2") => return Ok(Defaults::Second),
            None | Some("") => {}
            Some(_) => return Err(ServerError::setting(VARIABLE, "its only value is 2")),
        }
        // It is not known yet which node this is, so the paths of all nodes count.
        let mut paths = BTreeSet::new();
        let folders: Vec<Endpoint> = layout
            .pools
            .iter()
            .flatten()
            .filter(|folder| paths.insert(folder.path().to_owned()))
            .cloned()
            .collect();
        let is_marked = || local_disks::ask_all(&folders, has_mark).contains(&Some(true));
        Ok(if first_start::is_due(&folders) || is_marked() { Defaults::Second } else { Defaults::First })
    }
}

fn has_mark(folder: &Endpoint) -> bool {
    let system = system_dir(folder);
    system.join(DEFAULTS_FILE).exists()
        || text_file::read(&system.join(CLUSTER_FILE))
            .is_ok_and(|text| text.contains(DEFAULTS_MARK.trim_end()))
}

/// Marks the folders if this start has formatted them.
pub(super) fn mark_if_new(folders: &[Endpoint]) -> Result<(), ServerError> {
    if first_start::is_due(folders) {
        key_files::store(folders, DEFAULTS_FILE, DEFAULTS_MARK)
    } else {
        Ok(())
    }
}
