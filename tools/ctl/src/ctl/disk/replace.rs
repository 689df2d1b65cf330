//! `bucketsctl disk replace`: formats an empty disk as the replacement of a lost one.

use super::super::change::{write_course, write_moves};
use super::super::{AccessArgs, CtlError, FastDeviceArgs, Output, OwnDisksArgs, or_unknown};
use buckets_admin_api::{DiskCondition, DiskInfo, ServerInfo, TopologyMoves};
use buckets_client::AdminClient;
use buckets_disk::fast_folder;
use buckets_ring::id::{DeploymentId, DiskUuid};
use buckets_ring::topology::NewDisk;
use buckets_ring::{Endpoint, TopologyJson};
use buckets_tools_node::format::replace::{self, ReplaceError};
use buckets_tools_node::format::{self, FormatPlan, PlannedDisk};
use buckets_tools_node::text::escape::tell;
use buckets_tools_node::text::size::ByteSize;
use buckets_tools_node::topology::change::{check_readable, moves_to_replacements};
use buckets_tools_node::topology::recode::FULL_PERCENT_MAX;
use buckets_tools_node::verdict::Exit;
use buckets_tools_node::{config, local_disks};
use serde::Serialize;
use std::collections::BTreeSet;
use std::io::{self, Write};

#[derive(Debug, clap::Args)]
pub(in crate::ctl) struct ReplaceArgs {
    /// Directory of the lost disk, where an empty disk is mounted now
    #[arg(value_name = "DIRECTORY")]
    directory: String,
    #[command(flatten)]
    disks: OwnDisksArgs,
    #[command(flatten)]
    fast: FastDeviceArgs,
    /// UUID of the lost disk, as shown by `bucketsctl disk list --json`; required if all disks of the node are lost, this one was a
    /// replacement itself, and no running node is named with --endpoint
    #[arg(long, value_name = "UUID", conflicts_with = "disks")]
    lost: Option<uuid::Uuid>,
    #[command(flatten)]
    access: AccessArgs,
    /// Replace it even if some objects can then no longer be read. Needs a running node to check that
    #[arg(long)]
    accept_loss: bool,
    /// Destroy the data of another deployment there; disks of this deployment and other files are never destroyed
    #[arg(long)]
    force: bool,
    /// Change nothing, only check the directory, and show which disk it would replace and what would be rebuilt
    #[arg(long)]
    dry_run: bool,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Replaced {
    path: String,
    /// The new disk; `null` with --dry-run.
    uuid: Option<String>,
    /// The lost disk.
    replaces: Option<String>,
    destroyed: Option<String>,
    /// Size of its file system; `null` if not known.
    capacity_bytes: Option<u64>,
    /// Estimate of the chunks that are rebuilt there; `null` if not known.
    bytes_to_rebuild: Option<u64>,
}

impl Replaced {
    /// Whether some chunks will not fit.
    fn is_too_small(&self) -> bool {
        let sizes = self.bytes_to_rebuild.zip(self.capacity_bytes.filter(|capacity| *capacity > 0));
        sizes.is_some_and(|(bytes, capacity)| {
            u128::from(bytes) * 100 > u128::from(capacity) * FULL_PERCENT_MAX
        })
    }
}

pub(super) fn run(args: ReplaceArgs, out: &mut Output<'_>) -> Result<Exit, CtlError> {
    let directories = config::directories(std::slice::from_ref(&args.directory))?;
    if args.lost.is_some() && directories.len() > 1 {
        return Err(ReplaceError::SeveralDisks(directories.len()).into());
    }
    let config = args.disks.config_path();
    let fast_device = args.fast.resolve(&args.disks)?;
    let (disks, cluster) = args.disks.resolve()?;
    if args.lost.is_some() && cluster.is_none() {
        return Err(CtlError::Other(
            "--lost is only for a node of a cluster file; local disks know which one was lost: omit it"
                .to_owned(),
        ));
    }
    let client = args.access.connect(config.as_deref(), cluster.as_ref().map(|(file, _)| file));
    let plans = directories.iter().map(|directory| match &cluster {
        None => replace::plan_local(&disks, directory, args.force),
        Some((file, node)) => {
            let lost = args.lost.map(DiskUuid);
            let present = || match &client {
                Ok(client) => present_topology(client, file.deployment).map_err(|error| error.to_string()),
                Err(error) => Err(error.to_string()),
            };
            replace::plan_in_cluster(file, node, &disks, directory, lost, args.force, present)
        }
    });
    let plans = plans.map(|plan| Ok(plan?.with_fast_device(fast_device.as_deref(), args.force)?));
    let plans = plans.collect::<Result<Vec<_>, ReplaceError>>()?;
    let present = present_state(&client, &plans);
    plans[0].check_level(present.as_ref().map_or(plans[0].topology.level, |(topology, _)| topology.level))?;
    let mut moves = None;
    if let Ok((topology, info)) = &present {
        if let Some(lost) = args.lost {
            check_lost(topology, &plans[0].disks[0].endpoint, DiskUuid(lost))?;
        }
        if !args.accept_loss {
            check_given_up(topology, info, &plans)?;
        }
        moves = rebuilt(topology, info, &plans);
    }
    let (mut replaced, mut notes) = (Vec::new(), BTreeSet::new());
    for plan in plans {
        notes.extend(plan.fast_device_warnings());
        notes.extend(unused_folders(&plan).filter(|_| !args.dry_run));
        replaced.extend(plan.disks.iter().map(|disk| Replaced {
            path: disk.endpoint.path().to_owned(),
            uuid: (!args.dry_run).then(|| disk.format.disk.to_string()),
            replaces: disk.format.replaces.as_ref().map(ToString::to_string),
            destroyed: disk.destroys.as_ref().map(ToString::to_string),
            capacity_bytes: local_disks::capacity_bytes(&disk.endpoint).ok(),
            bytes_to_rebuild: moves.as_ref().and_then(|moves| bytes_to(moves, &disk.endpoint.to_string())),
        }));
        if !args.dry_run {
            format::execute(plan)?;
        }
    }
    notes.into_iter().for_each(tell);
    let warning = present.as_ref().err().filter(|_| !args.accept_loss).map(|why| {
        format!("no node was asked whether objects still need what the lost disk had ({why}); name a running one with --endpoint")
    });
    if out.is_json
        && let Some(warning) = &warning
    {
        tell(warning);
    }
    out.show(&replaced, |out| {
        for disk in &replaced {
            write_text(out, disk)?;
        }
        if args.dry_run && let (Ok((_, info)), Some(moves)) = (&present, &moves) {
            write_moves(out, moves)?;
            write_course(out, moves, info)?;
        }
        if let Some(warning) = &warning {
            writeln!(out, "{warning}")?;
        }
        match args.dry_run {
            true => {
                writeln!(out, "nothing was changed; to replace it, repeat the command without --dry-run")
            }
            false => writeln!(
                out,
                "next: a running bucketsd uses it within seconds; to watch the rebuild: bucketsctl disk list --watch"
            ),
        }
    })
}

/// Names the folders that the lost disks have left on the fast device.
fn unused_folders(plan: &FormatPlan) -> impl Iterator<Item = String> {
    let folder = |disk: &PlannedDisk| Some(fast_folder(plan.fast_device.as_ref()?, disk.format.replaces?));
    let folders = plan.disks.iter().filter_map(folder).filter(|folder| folder.exists());
    folders
        .map(|folder| format!("{} belongs to the lost disk: remove it after the rebuild", folder.display()))
}

fn write_text(out: &mut dyn Write, disk: &Replaced) -> io::Result<()> {
    let Replaced { path, uuid, replaces, destroyed, .. } = disk;
    let lost = replaces.as_deref().unwrap_or_default();
    let verb = if uuid.is_some() { "destroyed" } else { "would destroy" };
    let destroyed = destroyed.as_ref().map_or(String::new(), |what| format!(" ({verb}: {what})"));
    match uuid {
        Some(uuid) => writeln!(out, "{path} is the new disk {uuid}, which replaces disk {lost}{destroyed}")?,
        None => writeln!(out, "{path} can replace disk {lost}, whose chunks are then rebuilt{destroyed}")?,
    }
    if !disk.is_too_small() {
        return Ok(());
    }
    writeln!(
        out,
        "{path} is too small: it has {}, and the chunks that belong there take {}; those that do not fit stay lost until you replace it again, \
         with a larger disk",
        or_unknown(disk.capacity_bytes.map(ByteSize)),
        or_unknown(disk.bytes_to_rebuild.map(ByteSize))
    )
}

/// What a running node knows of the deployment, or why none could be asked.
fn present_state(
    client: &Result<AdminClient, CtlError>,
    plans: &[FormatPlan],
) -> Result<(TopologyJson, ServerInfo), String> {
    let client = client.as_ref().map_err(ToString::to_string)?;
    let ask = || -> Result<(TopologyJson, ServerInfo), CtlError> {
        Ok((present_topology(client, plans[0].topology.deployment)?, client.info()?))
    };
    ask().map_err(|error| error.to_string())
}

/// Fails unless the deployment has the lost disk at this endpoint: a node never uses the replacement of another one there.
fn check_lost(topology: &TopologyJson, endpoint: &Endpoint, lost: DiskUuid) -> Result<(), CtlError> {
    if topology.disks().any(|(.., disk)| disk.uuid == lost && disk.endpoint == *endpoint) {
        return Ok(());
    }
    Err(CtlError::Other(format!(
        "nothing was replaced: --lost names {lost}, which is not the disk at {endpoint}; `bucketsctl disk list --json` shows its UUID"
    )))
}

/// Fails if some objects may not be readable without the disks that are to be replaced.
fn check_given_up(topology: &TopologyJson, info: &ServerInfo, plans: &[FormatPlan]) -> Result<(), CtlError> {
    let planned = plans.iter().flat_map(|plan| &plan.disks);
    let lost: BTreeSet<DiskUuid> = planned.filter_map(|disk| disk.format.replaces).collect();
    let lost = topology.disks().filter(|(.., disk)| lost.contains(&disk.uuid)).map(|(.., disk)| disk.number);
    check_readable(topology, &lost.collect::<Vec<_>>(), &silent_disks(topology, info))
        .map_err(|why| CtlError::Other(format!("nothing was replaced: {why}")))
}

/// The disks that cannot be read, or may lack any of their chunks. Others that are being rebuilt lack only what the topology says.
/// Those that `info` does not list count too: the topology is from another request, and they may have been replaced in between.
fn silent_disks(topology: &TopologyJson, info: &ServerInfo) -> BTreeSet<u16> {
    let is_silent = |disk: &DiskInfo| {
        disk.table_damaged || matches!(disk.condition, DiskCondition::Missing | DiskCondition::Fenced)
    };
    let readable: BTreeSet<u16> =
        info.disks().filter(|disk| !is_silent(disk)).map(|disk| disk.number).collect();
    topology.disks().map(|(.., disk)| disk.number).filter(|number| !readable.contains(number)).collect()
}

/// What is rebuilt on the new disks. `None` if the lost ones have left the deployment.
fn rebuilt(topology: &TopologyJson, info: &ServerInfo, plans: &[FormatPlan]) -> Option<TopologyMoves> {
    let stored = info.disks().filter_map(|disk| Some((disk.uuid, disk.stored_bytes?))).collect();
    let is_missing = |disk: &&DiskInfo| !disk.condition.is_in_service();
    let missing = info.disks().filter(is_missing).map(|disk| disk.number).collect();
    let replacements = plans.iter().flat_map(|plan| &plan.disks).filter_map(|disk| {
        let new = NewDisk { uuid: disk.format.disk, endpoint: disk.endpoint.clone(), capacity_bytes: 0 };
        Some((disk.format.replaces?, new))
    });
    moves_to_replacements(topology, replacements, &stored, &missing)
}

/// What moves to a disk.
fn bytes_to(moves: &TopologyMoves, endpoint: &str) -> Option<u64> {
    moves.moves.iter().filter(|moved| moved.to == endpoint).map(|moved| moved.bytes_at_most).sum()
}

/// The topology that a running node of the deployment has.
fn present_topology(client: &AdminClient, expected: DeploymentId) -> Result<TopologyJson, CtlError> {
    let topology = client.topology()?;
    let found = topology.deployment;
    if found == expected { Ok(topology) } else { Err(CtlError::OtherServer { found, expected }) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use buckets_tools_node::fixture::{info, new_disk, topology};

    /// The disks of [`info`].
    fn four_disks() -> TopologyJson {
        topology("2+2", (0..4).map(|number| new_disk(number, &format!("/mnt/disk{number}"))).collect(), 4)
    }

    #[test]
    fn the_lost_disk_must_be_the_one_at_the_endpoint() {
        let uuid = |number: u8| DiskUuid::from_bytes([number; 16]);
        let endpoint = |number: u8| format!("http://n{number}:9100/mnt/disk1").parse::<Endpoint>().unwrap();
        let disk = |number| NewDisk { uuid: uuid(number), endpoint: endpoint(number), capacity_bytes: 0 };
        let topology = topology("1+1", vec![disk(1), disk(2)], 2);
        check_lost(&topology, &endpoint(1), uuid(1)).unwrap();
        // The same directory of another node, and an unknown disk.
        for other in [2, 3] {
            assert!(check_lost(&topology, &endpoint(1), uuid(other)).is_err(), "{other}");
        }
    }

    #[test]
    fn disks_that_may_lack_any_chunk_count_as_missing() {
        use DiskCondition::{Damaged, Fenced, Ok, Rebuilding};
        let mut info = info([Ok, Damaged, Fenced, Rebuilding]);
        assert_eq!(silent_disks(&four_disks(), &info), BTreeSet::from([2]));
        info.sets[0].disks[3].table_damaged = true;
        assert_eq!(silent_disks(&four_disks(), &info), BTreeSet::from([2, 3]));
    }

    #[test]
    fn a_disk_that_was_replaced_between_two_requests_counts_as_missing() {
        let mut info = info([DiskCondition::Ok; 4]);
        info.sets[0].disks[1].number = 4;
        assert_eq!(silent_disks(&four_disks(), &info), BTreeSet::from([1]));
    }

    #[test]
    fn a_dry_run_does_not_say_that_data_was_destroyed() {
        for (uuid, expected) in
            [(None, "(would destroy: data)"), (Some("new".to_owned()), "(destroyed: data)")]
        {
            let (path, destroyed) = ("/mnt/disk3".to_owned(), Some("data".to_owned()));
            let disk = Replaced {
                path,
                uuid,
                replaces: None,
                destroyed,
                capacity_bytes: None,
                bytes_to_rebuild: None,
            };
            let mut text = Vec::new();
            write_text(&mut text, &disk).unwrap();
            assert!(String::from_utf8(text).unwrap().contains(expected), "{expected}");
        }
    }

    #[test]
    fn a_disk_is_too_small_if_it_would_be_nearly_full() {
        let is_too_small = |capacity_bytes, bytes_to_rebuild| {
            let path = "/mnt/disk3".to_owned();
            let (uuid, replaces, destroyed) = (None, None, None);
            Replaced { path, uuid, replaces, destroyed, capacity_bytes, bytes_to_rebuild }.is_too_small()
        };
        assert!(is_too_small(Some(100), Some(91)));
        assert!(!is_too_small(Some(100), Some(90)));
        for (capacity, bytes) in [(Some(0), Some(91)), (None, Some(91)), (Some(100), None)] {
            assert!(!is_too_small(capacity, bytes), "unknown");
        }
    }
}
