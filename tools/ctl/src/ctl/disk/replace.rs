//! `bucketsctl disk replace`: formats empty disks as the replacements of lost ones.
//!
//! Invariant: without --accept-loss, nothing is formatted before a check has shown that all objects can be read without the lost disks.

use super::super::change::{write_course, write_moves};
use super::super::target::OwnDisks;
use super::super::{
    AccessArgs, CtlError, FastDeviceArgs, Output, OwnDisksArgs, first_files, or_unknown, own_disks,
};
use super::needed;
use super::running::Running;
use super::stopped::Stopped;
use buckets_admin_api::{DiskCondition, DiskInfo, NewDiskSettings, ServerInfo, TopologyMoves};
use buckets_disk::fast_folder;
use buckets_ring::id::DiskUuid;
use buckets_ring::topology::NewDisk;
use buckets_ring::{Endpoint, TopologyJson};
use buckets_tools_node::cluster::ClusterFile;
use buckets_tools_node::config::DiskSettings;
use buckets_tools_node::format::first_files::awaits;
use buckets_tools_node::format::replace::{self, ReplaceError};
use buckets_tools_node::format::{
    self, FormatDisksError, FormatPlan, Obstacle, Overrides, PlannedDisk, RefusedFormat,
};
use buckets_tools_node::text::escape::tell;
use buckets_tools_node::text::size::ByteSize;
use buckets_tools_node::topology::change::{check_readable, moves_to_replacements};
use buckets_tools_node::topology::recode::FULL_PERCENT_MAX;
use buckets_tools_node::verdict::Exit;
use buckets_tools_node::{config, local_disks};
use serde::Serialize;
use std::collections::BTreeSet;
use std::io::{self, Write};
use std::path::PathBuf;

#[derive(Debug, clap::Args)]
pub(in crate::ctl) struct ReplaceArgs {
    /// Directories of the lost disks, where empty disks are mounted now, as patterns such as '/mnt/disk{1...4}'; intact disks among them
    /// are left as they are
    #[arg(value_name = "DIRECTORY", required = true)]
    directories: Vec<String>,
    /// Directories of all disks of this node, as patterns; may be repeated. Only needed if no node runs
    #[arg(long, value_name = "PATTERN", value_delimiter = ',')]
    disks: Vec<String>,
    /// Configuration file that names the disks or the cluster file [default: /etc/buckets/node.toml]
    #[arg(long, value_name = "FILE", conflicts_with_all = ["disks", "cluster"])]
    config: Option<PathBuf>,
    /// Cluster file of a deployment of several nodes. Only needed for root's keys in it, or if no node runs
    #[arg(long, value_name = "FILE")]
    cluster: Option<PathBuf>,
    /// This node's name [default: the node whose host is an address of this machine]
    #[arg(long, value_name = "HOST:PORT")]
    node: Option<String>,
    #[command(flatten)]
    fast: FastDeviceArgs,
    /// UUID of the lost disk, as shown by `bucketsctl disk list --json`; required if all disks of the node
    /// are lost, the lost disk was itself a replacement, and no running node is named with --endpoint
    #[arg(long, value_name = "UUID", conflicts_with = "disks")]
    lost: Option<uuid::Uuid>,
    #[command(flatten)]
    access: AccessArgs,
    /// Replace the disks even if some objects can then no longer be read, or if no node is reachable to check
    /// for such objects
    #[arg(long)]
    accept_loss: bool,
    /// Destroy any data of another deployment in these directories; disks of this deployment and other files
    /// are never destroyed
    #[arg(long)]
    force: bool,
    /// Format directories even if their disks seem not to be mounted
    #[arg(long)]
    format_unmounted: bool,
    /// Change nothing, only check the directories, and show which disks they would replace and what would be rebuilt
    #[arg(long)]
    dry_run: bool,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Replaced {
    path: String,
    /// The UUID of the new disk, or `null` with `--dry-run`.
    uuid: Option<String>,
    /// The UUID of the lost disk.
    replaces: Option<String>,
    destroyed: Option<String>,
    /// The size of the new disk's file system, or `null` if not known.
    capacity_bytes: Option<u64>,
    /// Estimated size of the chunks that will be rebuilt on the new disk, or `null` if not known.
    bytes_to_rebuild: Option<u64>,
}

impl Replaced {
    /// Returns whether the new disk is too small for the chunks that will be rebuilt on it.
    fn is_too_small(&self) -> bool {
        let sizes = self.bytes_to_rebuild.zip(self.capacity_bytes.filter(|capacity| *capacity > 0));
        sizes.is_some_and(|(bytes, capacity)| {
            u128::from(bytes) * 100 > u128::from(capacity) * FULL_PERCENT_MAX
        })
    }
}

/// The directories to replace, and the locally available information about their node.
struct Request {
    directories: Vec<Endpoint>,
    lost: Option<DiskUuid>,
    overrides: Overrides,
    node: Option<String>,
    cluster: Option<ClusterFile>,
    /// This node's configured disks, or the error from determining them. The error matters only if no running
    /// node can be queried.
    own: Result<OwnDisks, CtlError>,
}

/// The plan for the given directories: which are formatted, and which are kept.
#[derive(Default)]
struct Replacements {
    plans: Vec<FormatPlan>,
    /// Directories that are already disks of the deployment, and are therefore not formatted.
    kept: Vec<RefusedFormat>,
    /// The settings for new disks, if they were fetched from a running node.
    settings: Option<NewDiskSettings>,
}

impl Request {
    fn plan_with(&self, running: &Running) -> Result<Replacements, CtlError> {
        let node = running.own_node(self.node.as_deref(), &self.directories[0])?;
        let configured = self.own.as_ref().map_or(&[][..], |(disks, _)| disks);
        let new = running.new_disks(node.as_ref(), configured, &self.directories, self.cluster.as_ref())?;
        let planned = Replacements::for_directories(&self.directories, |directory| {
            let endpoint = node.iter().fold(directory.clone(), Endpoint::at);
            if let Some(lost) = self.lost {
                check_lost(&running.topology, &endpoint, lost)?;
            }
            let topology = running.topology.clone();
            let plan = replace::plan(endpoint, self.lost, topology, new.block_checksum, self.overrides);
            Ok(plan.map_err(ReplaceError::from)?)
        })?;
        Ok(Replacements { settings: new.settings, ..planned })
    }

    /// Plans the replacements without a running node. `why` is the reason why no node could be queried.
    fn plan_alone(self, why: &str) -> Result<Replacements, CtlError> {
        let (disks, cluster) = self.own.map_err(|error| match error {
            CtlError::WhichDisks => CtlError::Other(format!(
                "nothing was replaced, because no node could be asked ({why}); name a running one with --endpoint, or if the only node is \
                 stopped, name its disks with --disks"
            )),
            error => error,
        })?;
        Replacements::for_directories(&self.directories, |directory| {
            Ok(match &cluster {
                None => replace::plan_local(&disks, directory, self.overrides)?,
                Some((file, node)) => {
                    let present = || Err(why.to_owned());
                    replace::plan_in_cluster(
                        file,
                        node,
                        &disks,
                        directory,
                        self.lost,
                        self.overrides,
                        present,
                    )?
                }
            })
        })
    }
}

impl Replacements {
    fn for_directories(
        directories: &[Endpoint],
        plan: impl Fn(&Endpoint) -> Result<FormatPlan, CtlError>,
    ) -> Result<Replacements, CtlError> {
        let mut all = Replacements::default();
        for directory in directories {
            match plan(directory) {
                Err(CtlError::Replace(ReplaceError::Format(FormatDisksError::Refused(disks))))
                    if disks.iter().all(|disk| matches!(disk.obstacle, Obstacle::InDeployment(_))) =>
                {
                    all.kept.extend(disks);
                }
                plan => all.plans.push(plan?),
            }
        }
        Ok(all)
    }
}

/// Returns this node's disks according to its settings. A node that joined after the deployment was created
/// is not in the cluster file. If the settings name no disks for such a node, it is assumed to have the new
/// disks in `directories`.
fn configured_disks(settings: DiskSettings, directories: &[String]) -> Result<OwnDisks, CtlError> {
    match (&settings.cluster, settings.disks.is_empty()) {
        (None, true) => Err(CtlError::WhichDisks),
        (None, false) => own_disks(DiskSettings { node: None, ..settings }),
        (Some(_), true) => own_disks(settings.clone())
            .or_else(|_| own_disks(DiskSettings { disks: directories.to_vec(), named_in: None, ..settings })),
        (Some(_), false) => own_disks(settings),
    }
}

pub(super) fn run(args: ReplaceArgs, out: &mut Output<'_>) -> Result<Exit, CtlError> {
    let directories = config::directories(&args.directories)?;
    if args.lost.is_some() && directories.len() > 1 {
        return Err(ReplaceError::SeveralDisks(directories.len()).into());
    }
    let own = OwnDisksArgs { disks: args.disks, config: args.config, cluster: args.cluster, node: None };
    let config = own.config_path();
    let fast_device = args.fast.resolve(&own)?;
    let mut settings = match own.settings() {
        Err(CtlError::WhichDisks) => DiskSettings::default(),
        settings => settings?,
    };
    settings.node = args.node.or(settings.node);
    let cluster = settings.cluster.as_deref().map(ClusterFile::load).transpose()?;
    if args.lost.is_some() && cluster.is_none() {
        return Err(CtlError::Other(
            "--lost is only for a node of a cluster file; local disks and running nodes know which disk was lost: omit --lost"
                .to_owned(),
        ));
    }
    let node = settings.node.clone();
    let own = configured_disks(settings, &args.directories);
    let stopped = own.as_ref().ok().and_then(|(disks, _)| Stopped::from_disks(disks));
    let running = match stopped {
        Some(_) => Err("the only node is stopped".to_owned()),
        None => (args.access.connect(config.as_deref(), cluster.as_ref()))
            .and_then(|client| Running::ask(client, cluster.as_ref()))
            .map_err(|error| error.to_string()),
    };
    let overrides = Overrides { force: args.force, unmounted: args.format_unmounted };
    let request = Request { directories, lost: args.lost.map(DiskUuid), overrides, node, cluster, own };
    let Replacements { plans, kept, settings } = match &running {
        Ok(running) => request.plan_with(running)?,
        Err(why) => request.plan_alone(why)?,
    };
    // Find the already formatted replacement disks that still need their topology file. The file is missing
    // if an earlier run was interrupted or could not reach a node.
    let awaiting = |topology| {
        kept.iter().filter(move |disk| disk.endpoint.node().is_some() && awaits(&disk.endpoint, topology))
    };
    let unfinished: Vec<Endpoint> = running
        .iter()
        .flat_map(|running| awaiting(&running.topology))
        .map(|disk| disk.endpoint.clone())
        .collect();
    if plans.is_empty() && unfinished.is_empty() {
        return Err(FormatDisksError::Refused(kept).into());
    }
    let plans = plans.into_iter().map(|plan| plan.with_fast_device(fast_device.as_deref(), overrides));
    let plans = plans.collect::<Result<Vec<_>, _>>()?;
    plans.iter().try_for_each(|plan| plan.check_redundancy(args.fast.fast_device_is_mirrored))?;
    if let Ok(Running { info, .. }) = &running
        && info.partitions.is_root_unavailable
    {
        return Err(CtlError::Other(format!(
            "nothing was replaced, because the deployment cannot use new disks while most disks with its buckets, users and keys are missing: \
             bring them back. If they are permanently lost, first run `{}`",
            recover_command(info)
        )));
    }
    match (&running, &stopped) {
        _ if args.accept_loss => {}
        (Ok(running), _) => {
            let silent = silent_disks(&running.topology, &running.info);
            let lost = given_up(&running.topology, &silent, &plans)?;
            if !lost.is_empty() {
                needed::ask_running(running, &lost)?;
            }
        }
        (_, Some(stopped)) => {
            let lost = given_up(&stopped.topology, &stopped.silent, &plans)?;
            needed::ask_stopped(stopped, &lost, args.dry_run)?;
        }
        (Err(why), None) => {
            return Err(CtlError::Other(format!(
                "nothing was replaced, because no node could be asked whether objects still need the lost disks ({why}); name a running \
                 one with --endpoint, and give root's present keys with --credentials, or in the variables from which the node gets them"
            )));
        }
    }
    let running = running.ok();
    let moves = running.as_ref().and_then(|running| rebuilt(&running.topology, &running.info, &plans));
    let store_first_files = |disk: &Endpoint| match running.as_ref() {
        Some(running) if disk.node().is_some() && !args.dry_run => {
            first_files::store(disk, &running.topology, settings.as_ref())
        }
        _ => Ok(()),
    };
    unfinished.iter().try_for_each(store_first_files)?;
    let mut replaced = Vec::new();
    let mut notes = BTreeSet::new();
    for plan in plans {
        notes.extend(plan.fast_device_warnings());
        if !args.dry_run {
            notes.extend(unused_folders(&plan));
        }
        replaced.extend(plan.disks.iter().map(|disk| Replaced {
            path: disk.endpoint.path().to_owned(),
            uuid: (!args.dry_run).then(|| disk.format.disk.to_string()),
            replaces: disk.format.replaces.as_ref().map(ToString::to_string),
            destroyed: disk.destroys.as_ref().map(ToString::to_string),
            capacity_bytes: local_disks::capacity_bytes(&disk.endpoint).ok(),
            bytes_to_rebuild: moves.as_ref().and_then(|moves| bytes_to(moves, &disk.endpoint.to_string())),
        }));
        if !args.dry_run {
            let disk = plan.disks[0].endpoint.clone();
            format::execute(plan)?;
            store_first_files(&disk)?;
        }
    }
    notes.into_iter().for_each(tell);
    out.show(&replaced, |out| {
        for disk in &replaced {
            write_text(out, disk)?;
        }
        for disk in &kept {
            writeln!(out, "{} is a disk of this deployment already, and is not formatted", disk.endpoint.path())?;
        }
        if args.dry_run && let (Some(Running { info, .. }), Some(moves)) = (&running, &moves) {
            write_moves(out, moves)?;
            write_course(out, moves, info)?;
        }
        if let Some(Running { info, .. }) = &running
            && info.sets.iter().any(|set| !set.writable)
            && info.disks().any(|disk| !disk.lost && !disk.condition.is_in_service())
        {
            writeln!(out, "a set that accepts no writes uses new disks only after `{}`", recover_command(info))?;
        }
        if args.dry_run {
writeln!(out, "nothing was changed; to replace it, repeat the command without --dry-run")
} else {
writeln!(
                out,
                "next: start bucketsd here if it is stopped; a running one uses new disks within seconds; to watch the rebuild: bucketsctl disk list --watch"
            )
}
    })
}

/// Returns the `bucketsctl recover` command that declares all out-of-service disks lost.
fn recover_command(info: &ServerInfo) -> String {
    let missing = info.disks().filter(|disk| !disk.condition.is_in_service());
    let numbers: Vec<String> = missing.map(|disk| disk.number.to_string()).collect();
    format!("bucketsctl recover {}", numbers.join(" "))
}

/// Returns a message for each folder that a lost disk has left behind on the fast device.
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

/// Fails unless the topology has the disk `lost` at `endpoint`. A node would never use a replacement at this
/// endpoint that was formatted for a different disk.
fn check_lost(topology: &TopologyJson, endpoint: &Endpoint, lost: DiskUuid) -> Result<(), CtlError> {
    if topology.disks().any(|(.., disk)| disk.uuid == lost && disk.endpoint == *endpoint) {
        return Ok(());
    }
    Err(CtlError::Other(format!(
        "nothing was replaced: --lost names {lost}, which is not the disk at {endpoint}; `bucketsctl disk list --json` shows its UUID"
    )))
}

/// Returns the numbers of the disks that are to be replaced. Fails if too few other disks are left to read
/// the data.
fn given_up(
    topology: &TopologyJson,
    silent: &BTreeSet<u16>,
    plans: &[FormatPlan],
) -> Result<Vec<u16>, CtlError> {
    let planned = plans.iter().flat_map(|plan| &plan.disks);
    let lost: BTreeSet<DiskUuid> = planned.filter_map(|disk| disk.format.replaces).collect();
    let lost = topology.disks().filter(|(.., disk)| lost.contains(&disk.uuid)).map(|(.., disk)| disk.number);
    let lost: Vec<u16> = lost.collect();
    check_readable(topology, &lost, silent)
        .map_err(|why| CtlError::Other(format!("nothing was replaced: {why}")))?;
    Ok(lost)
}

/// Returns the disks that cannot be read, or on which an unknown set of chunks is missing. A disk that is
/// merely being rebuilt is not included, because the topology records which chunks it is missing. Disks that
/// `info` does not list are included, because `topology` and `info` come from separate requests, and a disk
/// may have been replaced in between.
fn silent_disks(topology: &TopologyJson, info: &ServerInfo) -> BTreeSet<u16> {
    let is_silent = |disk: &DiskInfo| {
        disk.table_damaged || matches!(disk.condition, DiskCondition::Missing | DiskCondition::Fenced)
    };
    let readable: BTreeSet<u16> =
        info.disks().filter(|disk| !is_silent(disk)).map(|disk| disk.number).collect();
    topology.disks().map(|(.., disk)| disk.number).filter(|number| !readable.contains(number)).collect()
}

/// Returns the moves that will rebuild chunks on the new disks. Returns `None` if the topology rejects a
/// replacement, for example because the lost disk has left the deployment.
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

/// Returns an upper bound of the bytes that move to the disk at `endpoint`, or `None` if it is not known.
fn bytes_to(moves: &TopologyMoves, endpoint: &str) -> Option<u64> {
    moves.moves.iter().filter(|moved| moved.to == endpoint).map(|moved| moved.bytes_at_most).sum()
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
            let path = "/mnt/disk3".to_owned();
            let destroyed = Some("data".to_owned());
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
            let uuid = None;
            let replaces = None;
            let destroyed = None;
            Replaced { path, uuid, replaces, destroyed, capacity_bytes, bytes_to_rebuild }.is_too_small()
        };
        assert!(is_too_small(Some(100), Some(91)));
        assert!(!is_too_small(Some(100), Some(90)));
        for (capacity, bytes) in [(Some(0), Some(91)), (None, Some(91)), (Some(100), None)] {
            assert!(!is_too_small(capacity, bytes), "unknown");
        }
    }
}
