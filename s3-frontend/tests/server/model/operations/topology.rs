//! Changes of disks, sets, partitions and the format level. Only the real daemon implements their admin
//! endpoints, so these operations call the engine directly.

use crate::model::run::Run;
use crate::model::state::{SET_CLASS, Target};
use buckets_ring::coding::Coding;
use buckets_ring::plan::Change;
use buckets_ring::topology::{LEVEL_NEWEST, MemberState, NewDisk};

/// Each further partition or disk slows the simulation down.
const PARTITIONS_MAX: u16 = 4;
const DISKS_PER_NODE_MAX: usize = 5;

/// Requests a topology change. The deployment may refuse it because another change is in progress. A refusal
/// is not checked: the model only requires that every accepted change finishes.
fn change(run: &mut Run, site: usize, change: Change) -> Option<()> {
    run.is_disturbed = true;
    run.has_interrupted_write = true;
    let what = format!("{change:?}");
    // Picks a node whether or not it is ready. No node is ready while new partitions open, but operators do
    // not wait for that.
    let nodes = Vec::from_iter((0..run.setup.nodes).filter(|node| run.sites[site].avoided != Some(*node)));
    let node = run.pick(&nodes)?;
    let result = run.call_node(site, node, async |store| store.change_topology(change).await.map(drop));
    run.tell(|| format!("  site {site}: {what} -> {result:?}"));
    result.ok()
}

/// Formats `count` new disks, distributed round-robin over the nodes.
fn new_disks(run: &mut Run, site: usize, count: usize) -> Option<Vec<NewDisk>> {
    run.sites[site].nodes.iter().all(|node| node.disks.len() < DISKS_PER_NODE_MAX).then_some(())?;
    run.end_faults(site);
    let first = run.below(run.setup.nodes);
    let nodes = run.setup.nodes;
    Some((0..count).map(|number| run.sites[site].format_new_disk((first + number) % nodes)).collect())
}

fn disks_of_new_set(run: &mut Run, site: usize) -> Option<Vec<NewDisk>> {
    let count = run.sites[site].topology().sets.iter().map(|set| set.coding.n()).max()?;
    new_disks(run, site, count.into())
}

fn some_active_set(run: &mut Run, site: usize) -> Option<u16> {
    let topology = run.sites[site].topology();
    let active = (0u16..).zip(&topology.sets).filter(|(_, set)| set.state == MemberState::Active);
    run.pick(&Vec::from_iter(active.map(|(number, _)| number)))
}

pub fn split(run: &mut Run, &Target { site, .. }: &Target) -> Option<()> {
    let partitions =
        Some(run.sites[site].topology().key_ranges().count).filter(|count| *count < PARTITIONS_MAX)?;
    change(run, site, Change::SplitPartitions { partitions })
}

pub fn add_disk(run: &mut Run, &Target { site, .. }: &Target) -> Option<()> {
    let set = some_active_set(run, site)?;
    let disks = new_disks(run, site, 1)?;
    change(run, site, Change::AddDisks { set, disks })
}

pub fn remove_disk(run: &mut Run, &Target { site, .. }: &Target) -> Option<()> {
    let topology = run.sites[site].topology();
    // Each node keeps its first disk, so no node leaves the deployment.
    let later = topology
        .disks()
        .filter(|(.., disk)| disk.state == MemberState::Active && disk.endpoint.path() != "/disk0");
    let disk = run.pick(&Vec::from_iter(later.map(|(.., disk)| disk.number)))?;
    change(run, site, Change::RemoveDisks { disks: vec![disk] })
}

pub fn add_set(run: &mut Run, &Target { site, .. }: &Target) -> Option<()> {
    let disks = disks_of_new_set(run, site)?;
    change(run, site, Change::AddSet { disks })
}

fn remove_set_numbered(run: &mut Run, site: usize, set: u16) -> Option<()> {
    let class = run.sites[site].topology().sets[usize::from(set)].class.clone();
    run.state.ended_classes.extend(class);
    change(run, site, Change::RemoveSet { set })
}

pub fn remove_set(run: &mut Run, &Target { site, .. }: &Target) -> Option<()> {
    let set = some_active_set(run, site)?;
    remove_set_numbered(run, site, set)
}

/// Adds a set with a storage class, and sometimes removes it before its partitions have opened.
pub fn add_class_set(run: &mut Run, &Target { site, .. }: &Target) -> Option<()> {
    let has_had_one = run.sites[site].topology().sets.iter().any(|set| set.class.is_some());
    (!has_had_one).then_some(())?;
    let disks = disks_of_new_set(run, site)?;
    let is_removed = run.random.one_in(3);
    // Sometimes unplugs the new disks, so that the nodes find them only after the faults have ended.
    if is_removed && run.random.one_in(2) {
        run.begin_fault(site);
        for node in &run.sites[site].nodes {
            let new = disks.iter().filter(|disk| node.disks.contains(&disk.endpoint));
            new.for_each(|disk| node.machine.disk(disk.endpoint.path()).remove());
        }
    }
    change(run, site, Change::AddClassSet { disks, class: SET_CLASS.to_owned(), coding: None })?;
    if is_removed {
        remove_set_numbered(run, site, run.sites[site].set_of(SET_CLASS)?);
    }
    Some(())
}

/// Changes the erasure code. With three nodes it chooses only codes with three voters, which survive the loss
/// of a disk without an operator.
pub fn recode(run: &mut Run, &Target { site, .. }: &Target) -> Option<()> {
    let codes: &[(u8, u8)] = if run.setup.nodes == 1 { &[(1, 0), (1, 1), (2, 1)] } else { &[(1, 2), (2, 1)] };
    let present = run.sites[site].topology().sets[0].coding;
    let others = codes
        .iter()
        .map(|(data, parity)| Coding::new(*data, *parity).unwrap())
        .filter(|coding| *coding != present);
    let coding = run.pick(&Vec::from_iter(others))?;
    change(run, site, Change::Recode { set: None, coding })
}

pub fn pause_jobs(run: &mut Run, &Target { site, .. }: &Target) -> Option<()> {
    run.pause_jobs(site, !run.state.sites[site].are_jobs_paused);
    Some(())
}

fn raise_level(run: &mut Run, site: usize, level: u16) {
    run.eventually("the format level is raised", |run| {
        // An earlier, unanswered attempt may have raised the level already.
        if run.sites[site].topology().level >= level {
            return Ok(());
        }
        let result = run.call(site, async |store| store.change_topology(Change::RaiseLevel { level }).await);
        result.map(drop).inspect_err(|_| run.become_quiet())
    });
}

/// Finishes an upgrade to the next format level, which needs all nodes.
pub fn upgrade(run: &mut Run, &Target { site, .. }: &Target) -> Option<()> {
    let level = Some(run.sites[site].topology().level + 1).filter(|level| *level <= LEVEL_NEWEST)?;
    run.end_faults(site);
    raise_level(run, site, level);
    Some(())
}

pub fn verify(run: &mut Run, target: &Target) -> Option<()> {
    run.check_verify_is_clean(target.site);
    Some(())
}
