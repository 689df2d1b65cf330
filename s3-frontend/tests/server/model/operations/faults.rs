//! Faults of nodes, disks, links and remote stores, and the passing of time. A fault lasts until a step or a failing read ends it.

use super::objects::put_of;
use crate::model::history::Object;
use crate::model::run::{Run, code_of, describe, is_answer};
use crate::model::state::Target;
use crate::model::stores::Mood;
use crate::model::writing::body_of;
use buckets_env::sim::{Fault, SimDisk, SimNode};
use buckets_ring::topology::MemberState;
use std::time::Duration;

/// Chooses the node that fails next. If a node of the site is already unavailable, the same node is chosen
/// again.
fn victim(run: &mut Run, site: usize) -> (usize, SimNode) {
    let any = run.below(run.setup.nodes);
    let number = run.sites[site].avoided.unwrap_or(any);
    run.begin_fault(site);
    (number, run.sites[site].nodes[number].machine.clone())
}

fn stop(run: &mut Run, site: usize) -> usize {
    let (number, machine) = victim(run, site);
    if run.random.one_in(2) {
        machine.crash()
    } else {
        machine.kill()
    }
    number
}

/// A power failure or a killed process. The node starts again at once.
pub fn restart(run: &mut Run, target: &Target) -> Option<()> {
    let node = stop(run, target.site);
    run.sites[target.site].start(node);
    Some(())
}

/// Restarts the other nodes one after the other, as an operator does, while a slow PUT runs through one node.
pub fn upload_across_restarts(run: &mut Run, target: &Target) -> Option<()> {
    let site = target.site;
    (run.setup.nodes > 1).then_some(())?;
    run.check_verify_is_clean(site);
    // After other changes of the topology, the deployment may be unable to do without a node.
    let must_succeed = run.sites[site].topology().disks().count() == run.setup.nodes;
    let object = Object { body: body_of(1, 2_000_000), ..run.some_object(site) };
    let write = put_of(run, target, object);
    let through = run.below(run.setup.nodes);
    let reply = run.send_slowly(site, through, &write.request, Duration::from_secs(20));
    let ms = run.random.below(12_000);
    run.wait(ms);
    for node in (0..run.setup.nodes).filter(|node| *node != through) {
        run.begin_fault(site);
        run.sites[site].stop(node);
        run.wait(500);
        run.end_faults(site);
    }
    let reply = run.eventually("the slow upload ends", |_| reply.take().ok_or_else(String::new));
    // A full queue of events refuses writes, with or without restarts.
    let is_right = reply.as_ref().is_some_and(|reply| is_answer(reply) || code_of(reply) == "SlowDown");
    assert!(is_right || !must_succeed, "{}", describe(&write.request, reply.as_ref()));
    let reply = reply.filter(is_answer);
    if reply.is_none() {
        run.note_unanswered(&write.request);
    }
    run.conclude(write, reply).map(drop)
}

pub fn stop_node(run: &mut Run, target: &Target) -> Option<()> {
    run.sites[target.site].avoided = Some(stop(run, target.site));
    Some(())
}

/// Schedules a power failure during one of the node's next disk writes, which usually falls within a later
/// step.
pub fn crash_soon(run: &mut Run, target: &Target) -> Option<()> {
    let (_, machine) = victim(run, target.site);
    machine.crash_at_io(1 + run.random.below(12));
    Some(())
}

pub fn crash_site(run: &mut Run, target: &Target) -> Option<()> {
    run.begin_fault(target.site);
    run.sites[target.site].nodes.iter().for_each(|node| node.machine.crash());
    Some(())
}

pub fn isolate_node(run: &mut Run, target: &Target) -> Option<()> {
    (run.setup.nodes > 1).then_some(())?;
    let (number, machine) = victim(run, target.site);
    let site = &mut run.sites[target.site];
    site.avoided = Some(number);
    let others = site.nodes.iter().enumerate().filter(|(other, _)| *other != number);
    run.simulation.partition(&[&machine], &Vec::from_iter(others.map(|(_, node)| &node.machine)));
    Some(())
}

/// Pauses a node's process for longer than the other nodes wait for it.
pub fn pause_node(run: &mut Run, target: &Target) -> Option<()> {
    (run.setup.nodes > 1).then_some(())?;
    let (number, machine) = victim(run, target.site);
    machine.pause(Duration::from_millis(1900));
    run.sites[target.site].avoided = Some(number);
    Some(())
}

fn some_disk(run: &mut Run, site: usize) -> SimDisk {
    let (number, machine) = victim(run, site);
    let disks = run.sites[site].nodes[number].disks.clone();
    machine.disk(run.random.pick(&disks).path())
}

pub fn fail_disk(run: &mut Run, target: &Target) -> Option<()> {
    let fault = *run.random.pick(&[Fault::Write, Fault::Flush]);
    some_disk(run, target.site).inject_fault(fault, run.random.below(8));
    Some(())
}

/// Replaces a disk with an empty disk, once all other disks have all their chunks.
pub fn lose_disk(run: &mut Run, &Target { site, .. }: &Target) -> Option<()> {
    (run.setup.nodes > 1).then_some(())?;
    run.check_verify_is_clean(site);
    let node = stop(run, site);
    let topology = run.sites[site].topology();
    let own = topology
        .disks()
        .map(|(.., disk)| disk)
        .filter(|disk| run.sites[site].nodes[node].disks.contains(&disk.endpoint));
    let disk = run.pick(&Vec::from_iter(own.filter(|disk| disk.state == MemberState::Active)))?;
    run.sites[site].replace_disk(node, &disk.endpoint, disk.uuid);
    run.sites[site].start(node);
    Some(())
}

pub fn fail_stores(run: &mut Run, target: &Target) -> Option<()> {
    let mood = *run.random.pick(&[
        Mood::Unreliable,
        Mood::Unreliable,
        Mood::Unreliable,
        Mood::Away,
        Mood::Full,
        Mood::Hanging,
    ]);
    run.begin_fault(target.site);
    run.sites[target.site].stores.set_mood(mood);
    Some(())
}

pub fn end_faults(run: &mut Run, target: &Target) -> Option<()> {
    run.end_faults(target.site);
    Some(())
}

/// Waits long enough for bodies to move or to be packed, and sometimes for garbage to be freed.
pub fn wait(run: &mut Run, _: &Target) -> Option<()> {
    let ms = *run.random.pick(&[300, 1500, 1500, 4000, 4000, 13_000]);
    run.wait(ms);
    Some(())
}

/// Waits long enough for lifecycle rules to apply, and for the search for unused loans to run.
pub fn wait_days(run: &mut Run, _: &Target) -> Option<()> {
    run.has_short_days().then_some(())?;
    let days = *run.random.pick(&[1.0, 2.2]);
    run.wait_days(days);
    Some(())
}
