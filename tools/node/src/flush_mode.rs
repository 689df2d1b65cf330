//! `--flush`: whether a node acknowledges a write before it has flushed the write to disk.
//!
//! Invariants:
//! - Only the command that formats a new deployment records the background mode. Later starts follow the
//!   record.
//! - If any disk records that the background mode has ended, the mode has ended for all disks, because
//!   another disk may have been offline at that time.
//! - This module writes nothing when it refuses a start.

use crate::config::{FLUSH_VARIABLE, NodeConfig};
use crate::format::first_files;
use crate::local_disks::{self, system_dir};
use buckets_admin_api::FlushMode;
use buckets_disk::{BACKGROUND_FLUSH_ENDED_FILE, BACKGROUND_FLUSH_FILE};
use buckets_ring::Endpoint;
use buckets_ring::assembly::Assembly;
use std::fs;

/// The placeholder for a boot id that cannot be read.
const UNKNOWN_BOOT: &str = "unknown";

/// The warning that explains the risk of flushing in the background.
pub const WARNING: &str =
    "writes are answered before they are flushed, so a power failure can lose or damage anything";
/// The warning that is logged when a node starts after a crash. `DAMAGE` describes the possible consequences.
pub(crate) const AFTER_CRASH: &str =
    "the machine has crashed or restarted before this node had stopped, and writes may not have been flushed";
pub(crate) const DAMAGE: &str = "objects, buckets and users may be missing, outdated or unreadable, and deleted ones may be back; damaged data gives \
                      errors, never wrong bytes; to be sure, empty the folders and create the data again";

/// Fails if the background mode is wanted. `other` names the feature of the deployment that is incompatible
/// with this mode.
pub fn refuse_beside(wanted: Option<FlushMode>, other: &str) -> Result<(), String> {
    match wanted {
        Some(FlushMode::Background) => Err(format!(
            "flushing in the background is for one node whose data can be made again, and not possible with {other}; start with `--flush always`"
        )),
        _ => Ok(()),
    }
}

/// Fails if the background mode is wanted together with incompatible settings.
pub(crate) fn check_settings(wanted: Option<FlushMode>, config: &NodeConfig) -> Result<(), String> {
    if config.cluster.is_some() {
        refuse_beside(wanted, "a cluster file")?;
    }
    if !config.replication.targets.is_empty() {
        refuse_beside(wanted, "targets of replication")?;
    }
    Ok(())
}

/// Records the mode on the disks of a deployment that was just formatted.
pub fn record(wanted: Option<FlushMode>, disks: &[Endpoint]) -> Result<(), String> {
    if wanted != Some(FlushMode::Background) {
        return Ok(());
    }
    disks.iter().try_for_each(|disk| {
        first_files::write(disk, BACKGROUND_FLUSH_FILE, b"")
            .map_err(|error| format!("{disk} cannot be written: {error}"))
    })
}

/// The flush mode that was decided at startup, and whether a crash preceded the start.
pub(crate) struct Decision {
    /// The machine's boot id, if this process flushes in the background.
    pub(crate) background_boot: Option<String>,
    /// Whether the machine has rebooted while one of the disks was still marked as open by a process that
    /// flushed in the background. If the boot id cannot be read, any such mark counts as a crash.
    pub(crate) is_after_crash: bool,
}

/// Decides the flush mode by comparing the wanted mode with the record on the disks, and logs the
/// consequences.
pub(crate) fn decide(config: &NodeConfig, assembly: &Assembly) -> Result<Decision, String> {
    let wanted = config.flush;
    let disks: Vec<Endpoint> = assembly.members.iter().map(|member| member.endpoint.clone()).collect();
    let read = |disk: &Endpoint| {
        let system = system_dir(disk);
        (fs::read(system.join(BACKGROUND_FLUSH_FILE)).ok(), system.join(BACKGROUND_FLUSH_ENDED_FILE).exists())
    };
    let (boots, ended): (Vec<_>, Vec<_>) = local_disks::ask_all(&disks, read).into_iter().flatten().unzip();
    let boots: Vec<Vec<u8>> = boots.into_iter().flatten().collect();
    let is_recorded = !boots.is_empty() && !ended.contains(&true);
    if wanted == Some(FlushMode::Background) && !is_recorded {
        return Err(format!(
            "this deployment flushes every write, and flushing in the background can only be chosen when one is created: remove `--flush`, \
             {FLUSH_VARIABLE} and the setting `flush`, or start with empty folders"
        ));
    }
    let mode = wanted.or(is_recorded.then_some(FlushMode::Background));
    check_settings(mode, config)?;
    let boot = buckets_env::real::boot_id().ok().filter(|boot| !boot.is_empty());
    let is_other = |recorded: &Vec<u8>| boot.as_ref().is_none_or(|boot| boot.as_bytes() != recorded);
    let is_after_crash = boots.iter().any(|recorded| !recorded.is_empty() && is_other(recorded));
    if is_after_crash {
        tracing::warn!("{AFTER_CRASH}: {DAMAGE}");
    }
    let is_background = mode == Some(FlushMode::Background);
    if is_background {
        tracing::warn!("{WARNING}");
    } else if is_recorded {
        tracing::info!(
            "flushing in the background ends for good: from now on, every write is flushed before it is answered"
        );
    }
    let background_boot = is_background.then(|| boot.unwrap_or_else(|| UNKNOWN_BOOT.to_owned()));
    Ok(Decision { background_boot, is_after_crash })
}
