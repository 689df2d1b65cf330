//! The report of a node for status pages and metrics: counters, sizes of disks, links to other nodes.

use crate::map::{DiskIndex, GatewayReport, KeyProof, NodeIndex};
use crate::stats::activity::Activity;
use crate::stats::counters::{CoreCounters, RefusedConnections};
use crate::stats::replication::ReplicationReport;
use buckets_env::stalls::Durations;
use buckets_env::{DiskHealth, DiskSpace};
use buckets_peer::Peer;
use buckets_ring::id::DiskUuid;
use buckets_ring::plan::Change;
use buckets_ring::topology::TopologyJson;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A disk counts as full if fewer than this many bytes are free for objects.
pub(crate) const FULL_BYTES: u64 = 64 << 20;

/// The reason why the disks of an unreachable node are declared lost only after six times the normal delay.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HealDelay {
    /// The node was drained, so it is probably under maintenance.
    Drained,
    /// Many nodes are unreachable at once, so the cause is probably a network failure.
    ManyNodesGone,
}

/// The report of one core, or the sum over the cores of a node. It is sent to other nodes as JSON, so that
/// each release can ignore fields that it does not know.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default)]
pub struct NodeReport {
    /// The counters since the node started, and the gauges.
    pub counters: CoreCounters,
    /// Incoming connections that were refused since the start.
    pub refused: RefusedConnections,
    /// The size and free space of each of the node's disks, where known.
    pub spaces: BTreeMap<DiskIndex, DiskSpace>,
    /// The file system of each of the node's disks, where known.
    pub file_systems: BTreeMap<DiskIndex, FileSystem>,
    /// The bytes that chunks occupy on each of the node's disks.
    pub stored: BTreeMap<DiskIndex, u64>,
    /// The health data that each of the node's disks reports about itself.
    pub health: BTreeMap<DiskIndex, DiskHealth>,
    /// Disks that this node has found to be slower than the other disks. Includes the disks of other nodes,
    /// unless `only_of` has removed them.
    pub slow: BTreeSet<DiskIndex>,
    /// The latencies that this node has observed for each disk. Includes the disks of other nodes, unless
    /// `only_of` has removed them.
    pub latencies: BTreeMap<DiskIndex, DiskLatency>,
    /// The durations of the event loop iterations (turns) of the node's cores.
    #[serde(skip_serializing_if = "Durations::has_no_stalls")]
    pub turns: Durations,
    /// The durations of log flushes, over all of the node's disks.
    #[serde(skip_serializing_if = "Durations::has_no_stalls")]
    pub flushes: Durations,
    /// The durations of log flushes for each disk. Only used for the node's own metrics.
    #[serde(skip)]
    pub flushes_by_disk: BTreeMap<DiskUuid, Durations>,
    /// The number of Raft log entries by which the voters on each disk lag behind, as seen by the leaders on
    /// this node. Includes the disks of other nodes.
    pub behind: BTreeMap<DiskIndex, u64>,
    /// Descriptions of some of the objects that cannot be repaired, because too few of their chunks remain or
    /// their record is damaged. Each names the bucket, the key, the version and the problem.
    pub unreadable: Vec<String>,
    /// Undelivered events, keyed by target name. The empty name is used for events whose targets are not
    /// known yet.
    pub events: BTreeMap<String, WaitingEvents>,
    /// The state of the node's background workers, keyed by worker name.
    pub workers: BTreeMap<String, WorkerReport>,
    /// The backlog of each kind of background work, taken from the core with the largest backlog.
    pub paces: BTreeMap<String, PaceReport>,
    /// Background work that keeps failing, keyed by a description of the operation that fails.
    pub failing: BTreeMap<String, FailingWork>,
    /// The scrub progress of each of the node's disks.
    pub scrubs: BTreeMap<DiskIndex, ScrubProgress>,
    /// Connections to other nodes.
    pub links: BTreeMap<NodeIndex, LinkStats>,
    /// The number of Raft groups that the node leads. `None` in the report of a single core.
    pub leads: Option<u64>,
    /// Whether the node is drained.
    pub is_draining: bool,
    /// The number of uploads that would fail without the node: uploads through other nodes and gateways that
    /// need its chunks, and, if the node is drained, its own uploads that began before the drain.
    pub needed_by_uploads: u64,
    /// Whether the node is slow or far from the other nodes, and therefore avoids leading Raft groups.
    pub is_node_slow: bool,
    /// How far the node's wall clock is ahead of the clocks of most nodes, in milliseconds. Negative if the
    /// clock is behind. 0 if the clocks agree, or if no majority of nodes agrees on the time.
    pub clock_error_ms: i64,
    /// The CPU time of the node's process since its start, in microseconds. `None` in the report of a single
    /// core.
    pub cpu_us: Option<u64>,
    /// Fingerprints of the master keys that the node encrypts with. Empty if the node has no master key yet.
    pub master_keys: BTreeSet<u64>,
    /// The fingerprint of the deployment secret that the node uses. `None` if the node has no secret.
    pub secret: Option<u64>,
    /// What the node knows about the key for stored secrets. `None` for a node of an older version.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub seal: Option<SealReport>,
    /// Why the node's key service fails to provide keys. `None` if the service works or the node has no key
    /// service.
    pub key_service_failure: Option<String>,
    /// When the node's certificates expire.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub certificates: Option<CertificateExpiry>,
    /// Statistics of the client requests that the node has served.
    pub activity: Activity,
    /// The version of the node's program. Empty in the report of a single core.
    pub version: String,
    /// How the node uses its machine. `None` in the report of a single core.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub machine: Option<Machine>,
    /// The node's replication statistics. `None` in the report of a single core.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replication: Option<ReplicationReport>,
}

/// When the first certificate of each kind expires, in Unix seconds. `None` if the node has no such certificate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default)]
pub struct CertificateExpiry {
    /// The certificates for HTTPS.
    pub for_clients: Option<u64>,
    /// The certificate for connections between nodes.
    pub for_nodes: Option<u64>,
}

/// What a node contributes to the decision whether the deployment key may encrypt the stored secrets.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default)]
pub struct SealReport {
    /// Whether the node is in [`crate::api::SealState::Due`].
    pub is_due: bool,
    /// The keys of the node itself.
    pub proof: KeyProof,
    /// The gateways that are connected to the node.
    pub gateways: Vec<GatewayReport>,
}

/// The I/O back end that a node uses, and the restrictions that its machine imposes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default)]
pub struct Machine {
    /// The I/O back end.
    pub io: String,
    /// Why the I/O back end was chosen.
    pub io_reason: String,
    /// One sentence for each compromise that the node makes because of its resource limits or its file
    /// systems.
    pub concessions: Vec<String>,
}

/// The file system of a disk. In a trial setup, several disks may be directories on the same file system.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default)]
pub struct FileSystem {
    /// Identifies the file system. All disks on one file system have the same id, including disks of other
    /// nodes on the same machine.
    pub id: String,
    /// Free space inside the disk's own files, which no other disk on the file system can use.
    pub own_free_bytes: u64,
    /// The id of the file system that stores the disk's log and indexes, if they are on a separate fast
    /// device.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fast_device: Option<String>,
}

/// The backlog of one target: notifications to deliver, or changes to apply at the target.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default)]
pub struct WaitingEvents {
    /// The number of waiting events.
    pub count: u64,
    /// How long the oldest event has been waiting, in milliseconds. `None` if no event is waiting, or if the
    /// oldest event has no timestamp or could not be read in time.
    pub oldest_ms: Option<u64>,
    /// The reason why the events are waiting, such as a rejection by the target. Empty if no reason was
    /// recorded.
    pub why: String,
    /// The number of events that are set aside, because the target cannot store them. They are not part of
    /// `count`.
    pub set_aside: u64,
}

/// Names of the kinds of background work whose failures come with specific advice for operators. Each name is
/// phrased to follow the word "cannot".
pub mod work {
    /// Transitions, emptying a tier, and fetching the bodies of a live migration.
    pub const RELOCATE: &str = "move objects to their storage class";
    /// A change of the erasure code.
    pub const RECODE: &str = "rewrite objects with a new erasure code";
    /// The first step of a move between disks.
    pub const QUEUE_MOVES: &str = "queue the chunks that move to a disk";
    /// The last step of a move between disks.
    pub const DROP_MOVED: &str = "remove moved chunks";
    /// A disk cannot be removed because objects still need damaged chunks on it. The subject of the failure
    /// is the disk, and the error names some of the objects. The failure is reported immediately.
    pub const REMOVE_DISK: &str = "remove a disk that has the only remains of damaged objects";
    /// A change of the erasure code cannot finish because only unreadable objects remain to be rewritten. The
    /// subject of the failure is a partition, and the error names some of the objects. The failure is
    /// reported immediately.
    pub const RECODE_DAMAGED: &str = "give damaged objects the new erasure code";
    /// Copying changes back to the former server during a live migration.
    pub const MIRROR: &str = "mirror changes to a former server";
    /// A clone of a node keeps trying to connect. The subject of the failure is the node.
    pub const ACCEPT_CLONE: &str = "accept a clone of a node";
    /// None of a node's master keys can decrypt the deployment key. The failure is reported immediately.
    pub const DECRYPT_KEY: &str = "decrypt the deployment's key";
    /// Files are damaged, and no other disk has a copy of their data. The subject of the failure is the path
    /// of one file, and the error text continues a sentence that begins with that path. The failure is
    /// reported immediately.
    pub const READ_ONLY_COPY: &str = "read the only copy of some data";
}

/// The error of [`work::DECRYPT_KEY`] on a node that has decrypted the deployment key earlier, and still has
/// it in memory. Other nodes compare the reported error with this text, so the text must not change.
pub(crate) const KEY_ONLY_IN_MEMORY: &str = "the node has the key only until it is restarted";

/// The failures of one kind of background work.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default)]
pub struct FailingWork {
    /// The number of subjects for which the work fails. A subject is what the work was attempted on, such as
    /// a partition, a disk or a bucket.
    pub subjects: u64,
    /// The subject, such as a partition, a disk or a bucket, for which the work has been failing longest.
    /// Empty if the work has no subject.
    pub subject: String,
    /// How long the work has been failing for `subject`.
    pub seconds: u64,
    /// The most recent error for `subject`.
    pub error: String,
}

impl FailingWork {
    /// Merges in the failures of the same kind of work on another core or node.
    pub fn add(&mut self, other: FailingWork) {
        let subjects = self.subjects + other.subjects;
        if other.seconds > self.seconds {
            *self = other;
        }
        self.subjects = subjects;
    }
}

/// The combined state of all background workers that have the same name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default)]
pub struct WorkerReport {
    /// Whether a worker is currently running a step.
    pub is_busy: bool,
    /// Seconds since the last step finished. `None` if no step has finished yet.
    pub last_run_seconds: Option<u64>,
    /// The number of errors since the start.
    pub errors: u64,
    /// The most recent error of the workers.
    pub last_error: Option<WorkerError>,
}

/// The backlog of one kind of background work, and the share of time that the work gets. Reports are ordered
/// by backlog.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
#[serde(default)]
pub struct PaceReport {
    /// The backlog, from 0 (on time) to 100 (far behind).
    pub backlog_percent: u8,
    /// The share of time that this backlog grants the work while it competes with client requests.
    pub share_percent: u8,
}

impl PaceReport {
    /// `backlog` and `share` are fractions from 0 to 1.
    pub(crate) fn new(backlog: f64, share: f64) -> PaceReport {
        let percent = |part: f64| (part * 100.0).round() as u8;
        PaceReport { backlog_percent: percent(backlog), share_percent: percent(share) }
    }
}

/// An error of a worker.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default)]
pub struct WorkerError {
    /// Seconds since the error occurred.
    pub seconds: u64,
    /// The operation that failed, and the reason.
    pub text: String,
}

impl WorkerReport {
    /// Adds the worker of the same name on another core or node.
    pub fn add(&mut self, other: WorkerReport) {
        self.is_busy |= other.is_busy;
        self.last_run_seconds = self.last_run_seconds.into_iter().chain(other.last_run_seconds).min();
        self.errors += other.errors;
        let errors = self.last_error.take().into_iter().chain(other.last_error);
        self.last_error = errors.min_by_key(|error| error.seconds);
    }
}

/// The average latencies of a disk's recent operations, as seen by the cores that issued them. They include
/// the time in queues and on the network. A field is `None` if there was no such operation in the last few
/// minutes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default)]
pub struct DiskLatency {
    /// The latency of reading blocks.
    pub read: Option<Duration>,
    /// The latency of writing blocks. The last write of a chunk includes the flush of the chunk.
    pub write: Option<Duration>,
    /// The latency of flushing Raft log entries.
    pub flush: Option<Duration>,
}

impl DiskLatency {
    /// Combines the latencies that two observers measured, taking the maximum for each kind of operation.
    pub(crate) fn longest(self, other: DiskLatency) -> DiskLatency {
        DiskLatency {
            read: self.read.max(other.read),
            write: self.write.max(other.write),
            flush: self.flush.max(other.flush),
        }
    }
}

/// The progress and the findings of a disk's scrub.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default)]
pub struct ScrubProgress {
    /// Whether the scrub is off, paused, scheduled or requested.
    pub state: ScrubState,
    /// The fraction of the disk's data that the current scrub pass has verified, in millionths.
    pub verified_ppm: u64,
    /// When the current scrub pass began.
    pub began_unix_ms: u64,
    /// When the last full pass ended; `None` if there was none.
    pub completed_unix_ms: Option<u64>,
    /// The number of damaged chunks that were found and are not repaired yet. The count is capped at a few
    /// thousand. A damaged part of the chunk table counts as one chunk until the partitions know which chunks
    /// were lost with it.
    pub damaged_chunks: u64,
    /// The number of damaged chunks that were repaired since the disk was opened.
    pub repaired_chunks: u64,
    /// The part of `repaired_chunks` that was found before the last full pass, or before the pass that an
    /// operator has started since.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub earlier_repairs: Option<u64>,
    /// On how many of the last 30 days the disk had errors: it returned damaged data, or failed to read or write.
    pub error_days: u64,
}

/// Whether a disk is being scrubbed, and why.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub enum ScrubState {
    /// Nothing is verified, because no schedule is configured.
    #[default]
    Off,
    /// An operator has paused the scrub.
    Paused,
    /// The scrub runs according to the schedule.
    Scheduled,
    /// An operator has requested the scrub.
    Requested,
}

/// The connections from one node to another.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default)]
pub struct LinkStats {
    /// The round-trip time of heartbeats. Only one core of a node sends heartbeats.
    pub round_trip: Option<Duration>,
    /// Connections made.
    pub connected: u64,
    /// Connections lost.
    pub lost: u64,
    /// Connection attempts without a response.
    pub unreachable: u64,
    /// Connections refused by either side.
    pub refused: RefusedConnections,
}

/// How full a disk is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Fullness {
    /// At least a tenth of the disk is free.
    #[default]
    HasSpace,
    /// Less than a tenth of the disk is free.
    NearlyFull,
    /// The disk has less than `FULL_BYTES` free for objects. Uploads are refused if too few other disks have
    /// space.
    Full,
}

impl Fullness {
    /// Classifies a disk by its size and free space.
    pub fn of(space: DiskSpace) -> Fullness {
        match space.free_bytes {
            free if free < FULL_BYTES => Fullness::Full,
            free if free < space.total_bytes / 10 => Fullness::NearlyFull,
            _ => Fullness::HasSpace,
        }
    }

    /// Classifies a disk like [`Fullness::of`], but with hysteresis, so that the state does not change with
    /// every object. The previous state `before` is kept if it would still apply with 20% less free space.
    pub(crate) fn after(before: Fullness, space: DiskSpace) -> Fullness {
        let with_less = DiskSpace { free_bytes: space.free_bytes / 5 * 4, ..space };
        let now = Fullness::of(space);
        let later = Fullness::of(with_less);
        if before == later { later } else { now }
    }
}

/// The measured throughput and flush latency of a disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskSpeed {
    /// Bytes written per second in large blocks, including the time for the final flush.
    pub written_per_second: u64,
    /// Bytes read per second in large blocks.
    pub read_per_second: u64,
    /// The mean duration of a small flushed write.
    pub flush: Duration,
}

/// The measured network throughput between one node and all other nodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NetworkSpeed {
    /// Bytes per second that the node sent.
    pub sent_per_second: u64,
    /// Bytes per second that the node received.
    pub received_per_second: u64,
}

impl NodeReport {
    /// Adds the report of another core.
    pub(crate) fn add(&mut self, other: NodeReport) {
        let NodeReport {
            counters,
            refused,
            spaces,
            file_systems,
            stored,
            health,
            slow,
            latencies,
            turns,
            flushes,
            flushes_by_disk,
            behind,
            unreadable,
            events,
            workers,
            paces,
            failing,
            scrubs,
            links,
            leads,
            is_draining,
            needed_by_uploads,
            is_node_slow,
            clock_error_ms,
            cpu_us,
            master_keys,
            secret,
            seal,
            key_service_failure,
            certificates,
            activity,
            version,
            machine,
            replication,
        } = other;
        if let Some(replication) = replication {
            self.replication.get_or_insert_default().add(replication);
        }
        self.machine = self.machine.take().or(machine);
        self.secret = self.secret.or(secret);
        self.certificates = self.certificates.or(certificates);
        self.seal = self.seal.take().or(seal);
        self.key_service_failure = self.key_service_failure.take().or(key_service_failure);
        // Each core reports the CPU time of the whole process, so the values must not be summed.
        self.cpu_us = self.cpu_us.max(cpu_us);
        self.master_keys.extend(master_keys);
        self.activity.add(activity);
        if !version.is_empty() {
            self.version = version;
        }
        self.leads = self.leads.into_iter().chain(leads).reduce(|sum, led| sum + led);
        self.is_draining |= is_draining;
        self.needed_by_uploads += needed_by_uploads;
        self.is_node_slow |= is_node_slow;
        if clock_error_ms != 0 {
            self.clock_error_ms = clock_error_ms;
        }
        self.counters.add(counters);
        self.refused.add(&refused);
        self.spaces.extend(spaces);
        self.file_systems.extend(file_systems);
        self.stored.extend(stored);
        self.health.extend(health);
        self.slow.extend(slow);
        for (disk, latency) in latencies {
            let known = self.latencies.entry(disk).or_default();
            *known = known.longest(latency);
        }
        self.turns.add(turns);
        self.flushes.add(flushes);
        self.flushes_by_disk.extend(flushes_by_disk);
        self.unreadable.extend(unreadable);
        for (target, waiting) in events {
            self.events.entry(target).or_default().add(waiting);
        }
        for (name, worker) in workers {
            self.workers.entry(name).or_default().add(worker);
        }
        for (work, pace) in paces {
            let known = self.paces.entry(work).or_default();
            *known = pace.max(*known);
        }
        for (work, failures) in failing {
            self.failing.entry(work).or_default().add(failures);
        }
        self.scrubs.extend(scrubs);
        for (disk, entries) in behind {
            *self.behind.entry(disk).or_default() += entries;
        }
        for (node, link) in links {
            match self.links.get_mut(&node) {
                Some(known) => known.add(link),
                None => drop(self.links.insert(node, link)),
            }
        }
    }

    /// Removes the data about disks for which `is_own` is false. Does not filter `behind` or
    /// `flushes_by_disk`.
    pub(crate) fn only_of(mut self, is_own: impl Fn(DiskIndex) -> bool) -> NodeReport {
        self.counters.disks.retain(|disk, _| is_own(*disk));
        self.spaces.retain(|disk, _| is_own(*disk));
        self.file_systems.retain(|disk, _| is_own(*disk));
        self.stored.retain(|disk, _| is_own(*disk));
        self.health.retain(|disk, _| is_own(*disk));
        self.slow.retain(|disk| is_own(*disk));
        self.latencies.retain(|disk, _| is_own(*disk));
        self.scrubs.retain(|disk, _| is_own(*disk));
        self
    }
}

/// Returns each disk's share of the size and free space of its file system. The space of a file system is
/// divided among the disks on it, so that sums over disks are correct. [`NodeReport::spaces`] contains the
/// undivided figures, which show how much a single disk can use.
pub(crate) fn shares(reports: &BTreeMap<NodeIndex, NodeReport>) -> BTreeMap<DiskIndex, DiskSpace> {
    let mut disks_on: BTreeMap<&str, u64> = BTreeMap::new();
    for file_system in reports.values().flat_map(|report| report.file_systems.values()) {
        *disks_on.entry(&file_system.id).or_default() += 1;
    }
    let mut shares = BTreeMap::new();
    for report in reports.values() {
        for (disk, space) in &report.spaces {
            let file_system = report.file_systems.get(disk);
            let share = file_system.map(|own| own.share(*space, disks_on[own.id.as_str()]));
            shares.insert(*disk, share.unwrap_or(*space));
        }
    }
    shares
}

impl FileSystem {
    /// Returns one disk's share of `space`, where `disks` is the number of disks on the file system.
    fn share(&self, space: DiskSpace, disks: u64) -> DiskSpace {
        let total_bytes = space.total_bytes / disks;
        let own_free_bytes = self.own_free_bytes.min(space.free_bytes);
        let free_bytes = own_free_bytes + (space.free_bytes - own_free_bytes) / disks;
        DiskSpace { free_bytes: free_bytes.min(total_bytes), total_bytes }
    }
}

impl WaitingEvents {
    /// Adds the waiting events of other partitions.
    pub fn add(&mut self, other: WaitingEvents) {
        let WaitingEvents { count, oldest_ms, why, set_aside } = other;
        self.set_aside += set_aside;
        self.count += count;
        self.oldest_ms = self.oldest_ms.max(oldest_ms);
        if self.why.is_empty() {
            self.why = why;
        }
    }
}

impl LinkStats {
    pub(crate) fn from_peer(peer: &Peer) -> LinkStats {
        let counts = peer.counts();
        LinkStats {
            round_trip: None,
            connected: counts.connected,
            lost: counts.lost,
            unreachable: counts.unreachable,
            refused: RefusedConnections(counts.refused.into()),
        }
    }

    /// Adds the statistics of another connection to the same node.
    pub(crate) fn add(&mut self, other: LinkStats) {
        let LinkStats { round_trip, connected, lost, unreachable, refused } = other;
        self.round_trip = self.round_trip.or(round_trip);
        self.connected += connected;
        self.lost += lost;
        self.unreachable += unreachable;
        self.refused.add(&refused);
    }
}

/// The space usage that a disk in service has reported.
#[derive(Clone, Copy, Debug)]
pub struct DiskUsage {
    /// The size of the disk's file system, and the free space for objects.
    pub space: DiskSpace,
    /// This disk's share of `space`, which is divided among all disks on the same file system.
    pub share: DiskSpace,
    /// The bytes that chunks occupy on the disk.
    pub stored_bytes: u64,
}

/// Checks that the disks have enough space for a change of the topology, and otherwise returns an
/// explanation. The arguments are the change, the topologies before and after it, and the usage of each disk.
pub type CheckSpace =
    fn(&Change, &TopologyJson, &TopologyJson, &BTreeMap<DiskIndex, DiskUsage>) -> Result<(), String>;

#[cfg(test)]
mod tests {
    use super::*;

    fn link(round_trip_us: Option<u64>, connected: u64) -> LinkStats {
        let round_trip = round_trip_us.map(Duration::from_micros);
        LinkStats { round_trip, connected, lost: 1, unreachable: 0, refused: RefusedConnections::default() }
    }

    #[test]
    fn a_disk_changes_its_fullness_once_as_it_fills_up() {
        const GIB: u64 = 1 << 30;
        let mut fullness = Fullness::default();
        let mut said = Vec::new();
        for free_mib in [600, 102, 101, 103, 90, 62, 63, 65, 70, 90, 110, 120, 130, 200] {
            let space = DiskSpace { free_bytes: free_mib << 20, total_bytes: GIB };
            let now = Fullness::after(fullness, space);
            if std::mem::replace(&mut fullness, now) != now {
                said.push((free_mib, now));
            }
        }
        let expected = [
            (102, Fullness::NearlyFull),
            (62, Fullness::Full),
            (90, Fullness::NearlyFull),
            (130, Fullness::HasSpace),
        ];
        assert_eq!(said, expected);
    }

    #[test]
    fn reports_of_cores_are_added() {
        let of = |link, space| NodeReport {
            links: [(2, link)].into(),
            spaces: [(space, DiskSpace { free_bytes: 1, total_bytes: 2 })].into(),
            slow: [7].into(),
            behind: [(9, 20)].into(),
            leads: Some(4),
            ..NodeReport::default()
        };
        let mut sum = NodeReport::default();
        sum.add(NodeReport::default());
        assert_eq!(sum.leads, None);
        sum.add(of(link(None, 3), 0));
        sum.add(of(link(Some(40), 4), 1));
        sum.add(of(link(None, 0), 1));
        let expected = LinkStats { lost: 3, ..link(Some(40), 7) };
        assert_eq!(sum.links, [(2, expected)].into());
        assert_eq!((sum.spaces.len(), sum.slow.len(), sum.behind[&9], sum.leads), (2, 1, 60, Some(12)));
        let own = sum.only_of(|disk| disk == 1);
        assert_eq!((own.spaces.into_keys().collect::<Vec<_>>(), own.slow.len()), (vec![1], 0));
    }

    /// Disks 0 and 1 of a node and disk 2 of another one are on the same file system.
    #[test]
    fn disks_on_one_file_system_divide_its_space() {
        let report = |disks: &[(DiskIndex, &str, u64)]| {
            let file_system = |(disk, id, own_free_bytes): &(DiskIndex, &str, u64)| {
                (
                    *disk,
                    FileSystem { id: (*id).to_owned(), own_free_bytes: *own_free_bytes, fast_device: None },
                )
            };
            // 60 bytes are free beside the files of the disks.
            let space = |(disk, _, own): &(DiskIndex, &str, u64)| {
                (*disk, DiskSpace { free_bytes: own + 60, total_bytes: 300 })
            };
            NodeReport {
                spaces: disks.iter().map(space).collect(),
                file_systems: disks.iter().map(file_system).collect(),
                ..NodeReport::default()
            }
        };
        let mut one = report(&[(0, "a", 0), (1, "a", 10), (3, "b", 10)]);
        // Its file system is not known.
        one.spaces.insert(4, DiskSpace { free_bytes: 60, total_bytes: 300 });
        let shares = shares(&[(0, one), (1, report(&[(2, "a", 20)]))].into());
        let shares: Vec<(u64, u64)> =
            shares.into_values().map(|share| (share.free_bytes, share.total_bytes)).collect();
        assert_eq!(shares, [(20, 100), (30, 100), (40, 100), (70, 300), (60, 300)]);
    }

    #[test]
    fn of_several_cores_the_longest_latencies_count() {
        let latency = |read, write| DiskLatency { read, write, flush: None };
        let [short, long] = [90, 800].map(|us| Some(Duration::from_micros(us)));
        let mut sum = NodeReport::default();
        for of_core in [latency(short, None), latency(long, short), latency(None, None)] {
            sum.add(NodeReport { latencies: [(1, of_core), (7, of_core)].into(), ..NodeReport::default() });
        }
        assert_eq!(sum.only_of(|disk| disk == 1).latencies, [(1, latency(long, short))].into());
    }
}
