//! Collects the reports of this node's cores and of the other nodes.
//!
//! What must hold:
//! - Reports are produced only on request.
//! - A node that does not reply in time is left out.
//! - A node's report is trusted only for that node's own disks, except for the lag of voters on other disks.

use crate::api::ObjectError;
use crate::core::Core;
use crate::core::led_partitions::repair_queue::UNREADABLE_REPORTED_MAX;
use crate::map::{CoreId, DiskIndex, NodeIndex, NodeState};
use crate::net::message::{Refusal, request};
use crate::net::process_gate::refused_clones;
use crate::partition::{add_waiting_copies, damaged_records, waiting_events};
use crate::stats::counters::RefusedConnections;
use crate::stats::report::{
    DiskLatency, FailingWork, FileSystem, KEY_ONLY_IN_MEMORY, Machine, NodeReport, work,
};
use crate::times;
use buckets_disk::Disk;
use buckets_env::{DiskSpace, Instant};
use buckets_meta::{GroupStatus, Role};
use futures::future::join_all;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::rc::Rc;
use std::time::Duration;

/// A fast device is short of space if less than 1/8 of it is free. That is slightly more than the 1/10 at
/// which a disk counts as nearly full.
const FAST_DEVICE_FREE_DIVISOR: u64 = 8;

impl Core {
    /// The report of this core.
    pub(crate) async fn core_report(&self) -> NodeReport {
        let map = &self.map;
        let now = self.env.now();
        let mut report =
            NodeReport { counters: self.read_counters(), links: self.nodes.links(), ..NodeReport::default() };
        for (node, link) in &mut report.links {
            link.round_trip = self.nodes.round_trips.borrow().recent(*node);
        }
        if let Some(server) = &*self.nodes.server.borrow() {
            report.refused = RefusedConnections(server.counts().refused.into());
        }
        if let Some(count) = &*self.hooks.activity.borrow() {
            report.activity = count();
            report.activity.uptime_ms =
                u64::try_from(now.since(self.started).as_millis()).unwrap_or(u64::MAX);
        }
        for set in &map.topology().sets {
            let disks: Vec<DiskIndex> = set.disks.iter().map(|disk| disk.number).collect();
            report.slow.extend(self.latencies.reads.slow_among(&disks, now));
            report.slow.extend(self.latencies.writes.slow_among(&disks, now));
        }
        let statuses = self.host.statuses();
        report.latencies = self.disk_latencies(&statuses);
        report.version = buckets_env::release::version().to_owned();
        report.machine = Some(self.machine());
        report.leads = Some(statuses.iter().filter(|status| status.role == Role::Leader).count() as u64);
        report.cpu_us = Some(u64::try_from(self.env.cpu_time().as_micros()).unwrap_or(u64::MAX));
        report.is_draining = map.own_node().is_draining();
        report.needed_by_uploads = self.uploads_that_delay_drain();
        report.is_node_slow = map.own_node().is_node_slow();
        report.clock_error_ms = map.own_node().clock_error_ms();
        report.master_keys =
            self.keys.master.get().map_or_else(|_| BTreeSet::new(), |keys| keys.fingerprints());
        report.certificates = self.hooks.certificates.borrow().as_ref().map(|read| read());
        report.secret = self.keys.secrets.fingerprint();
        report.seal = (self.number == 0).then(|| self.seal_report());
        report.key_service_failure = self.keys.service.as_ref().and_then(|service| service.failure());
        for voter in statuses.into_iter().flat_map(|status| status.voters) {
            let Some(disk) = map.disk_of(voter.disk) else { continue };
            if voter.slow_at.is_some_and(|at| now.since(at) < times::SLOW_FLUSH_REPORTED_FOR) {
                report.slow.insert(disk);
            }
            if let Some(lag) = voter.lag.filter(|lag| *lag > 0) {
                *report.behind.entry(disk).or_default() += lag;
            }
        }
        let root = self.root.state.load();
        let led = self.led_groups();
        let mut unreadable = self.partitions.repairs.unreadable(&led);
        unreadable.extend(self.partitions.repairs.unavailable().objects(&led, |disk| map.is_readable(disk)));
        unreadable.truncate(UNREADABLE_REPORTED_MAX);
        for (bucket, what) in unreadable.into_iter().chain(damaged_records(self)) {
            report.unreadable.push(format!("{}/{what}", self.bucket_name(bucket)));
        }
        let buckets = root.buckets.values().map(|record| record.info.id);
        let mut replication = self.partitions.events.replicated.report(buckets, now);
        (report.events, ()) =
            futures::future::join(waiting_events(self), add_waiting_copies(self, &mut replication)).await;
        report.replication = Some(replication);
        report.workers = self.workers.report(now);
        report.paces = self.report_paces();
        report.failing = self.failures.report(now);
        report
            .failing
            .extend(self.report_damaged_files().map(|files| (work::READ_ONLY_COPY.to_owned(), files)));
        if self.number == 0 {
            report
                .failing
                .extend(refused_clones(map, now).map(|clones| (work::ACCEPT_CLONE.to_owned(), clones)));
        }
        if self.number == 0 && self.lacks_master_key() {
            let error = match self.current_key() {
                Some(_) => KEY_ONLY_IN_MEMORY.to_owned(),
                None => "none of the node's master keys can decrypt the key".to_owned(),
            };
            // Master keys are usually missing from the start on, so the process's uptime is reported as the
            // duration of the failure.
            let seconds = now.since(self.started).as_secs().max(1);
            report.failing.insert(
                work::DECRYPT_KEY.to_owned(),
                FailingWork { subjects: 1, subject: String::new(), seconds, error },
            );
        }
        report.scrubs = self.scrub_progress();
        report.turns = self.env.turns();
        let disks = self.disks.borrow().clone();
        for disk in disks.values() {
            report.flushes.add(disk.flushes());
            report.flushes_by_disk.insert(disk.uuid(), disk.flushes());
        }
        let readable = disks.iter().filter(|(index, _)| map.is_readable(**index));
        let spaces = join_all(readable.map(async |(index, disk)| {
            let answers = async {
                let file_system = self.file_system_of(disk).await;
                (self.space_of(*index, disk).await.ok(), file_system.ok())
            };
            (*index, disk, self.env.timeout(times::SPACE_TIMEOUT, answers).await.unwrap_or_default())
        }));
        for (index, disk, (space, file_system)) in spaces.await {
            report.health.insert(index, self.env.disk_health(&map.disk(index).path));
            report.stored.insert(index, disk.chunks().used_bytes());
            report.spaces.extend(space.map(|space| (index, space)));
            report.file_systems.extend(file_system.map(|file_system| (index, file_system)));
        }
        report
    }

    async fn file_system_of(&self, disk: &Disk) -> io::Result<FileSystem> {
        let id = self.env.file_system_id(disk.path()).await?;
        let fast_device = match disk.fast_device() {
            Some(folder) => Some(self.env.file_system_id(folder).await?),
            None => None,
        };
        Ok(FileSystem { id, own_free_bytes: disk.chunks().free_bytes(), fast_device })
    }

    fn machine(&self) -> Machine {
        let io = self.env.io_report();
        let concessions = [self.options.sizing.concessions.clone(), io.concessions].concat();
        Machine { io: io.backend, io_reason: io.reason, concessions }
    }

    /// Returns the latencies of the disks that this core has used recently.
    fn disk_latencies(&self, statuses: &[GroupStatus]) -> BTreeMap<DiskIndex, DiskLatency> {
        let now = self.env.now();
        let mut latencies: BTreeMap<DiskIndex, DiskLatency> = BTreeMap::new();
        for (disk, average) in self.latencies.reads.averages(now) {
            latencies.entry(disk).or_default().read = Some(average);
        }
        for (disk, average) in self.latencies.writes.averages(now) {
            latencies.entry(disk).or_default().write = Some(average);
        }
        // Each Raft group keeps its own average flush time for a disk. Use the average that was updated most
        // recently.
        let mut flushes: BTreeMap<DiskIndex, (Instant, Duration)> = BTreeMap::new();
        for voter in statuses.iter().flat_map(|status| &status.voters) {
            if let Some((average, at)) = voter.flush
                && now.since(at) < times::LATENCY_REPORTED_FOR
                && let Some(disk) = self.map.disk_of(voter.disk)
            {
                let latest = flushes.entry(disk).or_default();
                *latest = (*latest).max((at, average));
            }
        }
        for (disk, (_, average)) in flushes {
            latencies.entry(disk).or_default().flush = Some(average);
        }
        latencies
    }

    /// Returns the space of the disk's fast device (the separate device for its log and indexes), but only if
    /// that device is short of free space.
    pub(crate) async fn space_of_short_fast_device(&self, disk: &Disk) -> Option<DiskSpace> {
        let space = self.env.disk_space(disk.fast_device()?).await.ok()?;
        (space.free_bytes < space.total_bytes / FAST_DEVICE_FREE_DIVISOR).then_some(space)
    }

    /// Returns the size of a disk and its free space for objects. If the disk's fast device is short of
    /// space, the disk is reported as at least equally full, so that the usual warnings appear before the
    /// fast device refuses writes.
    pub(crate) async fn space_of(&self, index: DiskIndex, disk: &Disk) -> io::Result<DiskSpace> {
        let mapped = self.map.disk(index);
        let total_bytes = self.env.disk_space(&mapped.path).await?.total_bytes;
        let free_bytes = if mapped.state().is_in_service() { disk.free_for_chunks().await? } else { 0 };
        let usable_bytes = self.space_of_short_fast_device(disk).await.map_or(u64::MAX, |fast| {
            (u128::from(total_bytes) * u128::from(fast.free_bytes) / u128::from(fast.total_bytes)) as u64
        });
        Ok(DiskSpace { free_bytes: free_bytes.min(usable_bytes), total_bytes })
    }

    /// The report of this node, over all its cores.
    pub(crate) async fn node_report(self: &Rc<Self>) -> Result<NodeReport, Refusal> {
        let mut sum = NodeReport::default();
        for core in 0..self.cores() {
            sum.add(*self.ask(core, request::NodeReport).await?);
        }
        Ok(sum)
    }

    /// The reports of the other nodes that reply.
    pub(crate) async fn other_node_reports(self: &Rc<Self>) -> BTreeMap<NodeIndex, NodeReport> {
        self.watch_all_nodes().await;
        let map = &self.map;
        let up = map.other_nodes().filter(|node| map.node(*node).state() == NodeState::Up);
        let requests = up.map(|node| async move {
            let report = self
                .nodes
                .ask(CoreId { node, core: 0 }, request::NodeReport, times::QUESTION_TIMEOUT)
                .await
                .ok()?;
            Some((node, report.only_of(|disk| map.is_disk_of(disk, node))))
        });
        join_all(requests.collect::<Vec<_>>()).await.into_iter().flatten().collect()
    }

    /// Returns the reports of all other nodes. Retries for a while, because a node that has just started may
    /// not have been discovered yet. Fails with `Conflict` if a node still does not reply.
    pub(crate) async fn all_other_node_reports(
        self: &Rc<Self>,
    ) -> Result<BTreeMap<NodeIndex, NodeReport>, ObjectError> {
        let end = self.env.now().after(times::NODE_FOUND_AFTER_MAX);
        loop {
            let reports = self.other_node_reports().await;
            let Some(silent) = self.map.other_nodes().find(|node| !reports.contains_key(node)) else {
                return Ok(reports);
            };
            if self.env.now() >= end {
                return Err(ObjectError::Conflict(format!(
                    "node {} does not answer: start it, or remove it from the deployment (bucketsctl node remove)",
                    self.map.node(silent).name
                )));
            }
            self.env.sleep(times::REPORT_RETRY_INTERVAL).await;
        }
    }

    /// The sum of the reports of this node and of the others that reply.
    pub(crate) async fn deployment_report(self: &Rc<Self>) -> Result<NodeReport, Refusal> {
        let mut sum = self.node_report().await?;
        self.other_node_reports().await.into_values().for_each(|other| sum.add(other));
        Ok(sum)
    }
}
