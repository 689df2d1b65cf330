//! The nodes and disks of the deployment: which core owns each disk, which disks are in service, and where
//! keys and chunks are stored.
//!
//! What must hold:
//! - All cores of a node share one map. Nodes, disks and partitions are only ever added, so their numbers
//!   never change while a process runs, and are the same on all nodes.
//! - Only the core that owns a disk writes its log and sets its state. Core 0 sets the states of other nodes'
//!   disks, as those nodes report them. All cores read the states.
//! - Any core may set whether this node is drained.

mod acceptance;
mod chunk_disks;
mod disk;
mod empty_disks;
mod gateways;
mod groups;
mod node;
mod old_level;
mod places;
mod process_start;
pub(crate) mod processes;
mod repair_order;
mod replica_cores;
mod throttle;
mod voters;

use arc_swap::{ArcSwap, ArcSwapOption};
use buckets_env::Instant;
use buckets_peer::NodeId;
use buckets_ring::assembly::Assembly;
use buckets_ring::endpoint::{Endpoint, NodeAddress};
use buckets_ring::format::BlockChecksum;
use buckets_ring::id::{BucketId, DeploymentId, DiskUuid};
use buckets_ring::topology::{MemberState, TopologyJson};
pub(crate) use chunk_disks::{FormerCode, NewPlacement, spares_clients};
pub(crate) use disk::DiskOpening;
pub use disk::{DiskState, MappedDisk};
pub use empty_disks::EMPTY_DISK_REASON;
pub use gateways::{GatewayReport, KeyProof};
pub(crate) use groups::KeyRange;
pub(crate) use node::LinkVerdict;
pub use node::{MappedNode, NodeState};
use places::MappedPartition;
pub(crate) use places::PlaceMove;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU16, AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
pub(crate) use throttle::TokenBucket;
pub use voters::Voters;
pub(crate) use voters::founding_voters;
use xxhash_rust::xxh3::Xxh3;

/// Default maximum size of a body stored inline with its manifest, in bytes. The value is a compromise:
/// inline storage costs less CPU time than chunks, but writes many more bytes (docs/design/performance.md).
pub const INLINE_BYTES_DEFAULT: usize = 8 << 10;
/// The largest inline body size that can be configured, in bytes. An inline body has to fit into one row of
/// the index.
pub const INLINE_BYTES_MAX: usize = 1 << 20;
const _: () = assert!(INLINE_BYTES_MAX < buckets_index::VALUE_BYTES_MAX);

/// The number of a node in the node map.
pub type NodeIndex = u16;

/// The number of a disk in the node map.
pub type DiskIndex = u16;

/// The number of this node if the topology does not contain it.
const GATEWAY: NodeIndex = NodeIndex::MAX;

/// A core of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CoreId {
    /// The node.
    pub node: NodeIndex,
    /// The number of the core on that node.
    pub core: usize,
}

/// The information about the deployment that all cores of a node share.
pub struct NodeMap {
    /// The deployment.
    pub deployment: DeploymentId,
    /// The block checksum algorithm of the disks that this node was started with.
    pub(crate) block_checksum: BlockChecksum,
    /// A hash of the deployment's first topology. Nodes with the same value number their nodes, disks and
    /// partitions identically.
    pub founding: u64,
    /// This node.
    pub own: NodeIndex,
    /// Maximum size of a body stored inline with its manifest, in bytes.
    pub inline_bytes_max: usize,
    /// The number of PUTs in progress whose bodies exceed the inline limit but not `lone_inline_bytes_max`.
    /// In a deployment with a single disk, such a body stays inline if no other such PUT is running.
    pub(crate) medium_puts: AtomicU32,
    nodes: boxcar::Vec<MappedNode>,
    /// The indexes of the nodes that have disks, keyed by node id.
    by_id: ArcSwap<BTreeMap<NodeId, NodeIndex>>,
    /// Whether `note_use` has begun or extended the use of a node since the last call of
    /// [`NodeMap::take_new_uses`].
    has_new_uses: AtomicBool,
    /// This node, if it has no disks.
    gateway: MappedNode,
    pub(crate) gateways: gateways::Gateways,
    disks: boxcar::Vec<MappedDisk>,
    by_uuid: ArcSwap<BTreeMap<DiskUuid, DiskIndex>>,
    partitions: boxcar::Vec<MappedPartition>,
    /// The numbers of the [`NodeMap::root_partitions`], each increased by one and packed into 16 bits.
    root_partitions: AtomicU64,
    /// The partitions of each disk, indexed by disk number: see [`NodeMap::partitions_of`].
    partitions_by_disk: ArcSwap<Vec<Vec<u16>>>,
    replica_cores: ArcSwap<replica_cores::ReplicaCores>,
    topology: ArcSwap<TopologyJson>,
    /// The format level of the topology, which handshakes check.
    pub(crate) level: Arc<AtomicU16>,
    /// False for a node that only verifies disks, which reads them at any format level and never raises it.
    requires_raised_level: AtomicBool,
    admissions: empty_disks::Admissions,
    /// The throttle for moves, repairs and rewrites, which determines when the next part may begin.
    pub(crate) write_limit: TokenBucket,
    /// The throttle that determines when the next block of a moved or repaired part may be written.
    pub(crate) block_limit: TokenBucket,
    /// The throttle for the rows that new voters copy. These rows also count against `write_limit`.
    rows_limit: TokenBucket,
    pub(crate) start: process_start::ProcessStart,
    acceptance: acceptance::Acceptance,
    /// The id of the machine's current boot while background flushing is on, and `None` while it is off.
    pub(crate) background_flush: ArcSwapOption<String>,
    /// Held while a newer topology is applied, or while replicas are assigned to cores.
    update_lock: Mutex<()>,
}

impl NodeMap {
    /// Creates the map of an assembled deployment, for its node `own` with `cores` cores. `own` is `None` if
    /// this process has the disks of all nodes, or if the topology names no nodes. A node that the topology
    /// does not contain is a gateway, which has no disks. Returns `None` if all erasure sets have been
    /// removed, or if `cores` does not fit into a `u16`.
    pub fn new(
        assembly: &Assembly,
        own: Option<&NodeAddress>,
        cores: usize,
        inline_bytes_max: usize,
    ) -> Option<NodeMap> {
        let topology = &assembly.topology;
        if topology.sets.iter().all(|set| set.state == MemberState::Removed) {
            return None;
        }
        let own_name = own.map(NodeAddress::name).unwrap_or_default();
        let mut map = NodeMap {
            deployment: assembly.deployment,
            block_checksum: assembly.block_checksum,
            founding: topology.founding,
            own: GATEWAY,
            inline_bytes_max,
            medium_puts: AtomicU32::new(0),
            nodes: boxcar::Vec::new(),
            by_id: ArcSwap::default(),
            has_new_uses: AtomicBool::new(false),
            gateway: MappedNode::new(node_id(assembly.deployment, &own_name), own_name.clone()),
            gateways: Default::default(),
            disks: boxcar::Vec::new(),
            by_uuid: ArcSwap::default(),
            partitions: topology.partitions.iter().map(MappedPartition::new).collect(),
            root_partitions: AtomicU64::new(voters::pack_root_partitions(topology)),
            partitions_by_disk: ArcSwap::from_pointee(partitions_by_disk(topology)),
            replica_cores: ArcSwap::default(),
            topology: ArcSwap::from_pointee(topology.clone()),
            level: Arc::new(topology.level.into()),
            requires_raised_level: AtomicBool::new(false),
            admissions: Default::default(),
            write_limit: TokenBucket::default(),
            block_limit: TokenBucket::default(),
            rows_limit: TokenBucket::default(),
            start: Default::default(),
            acceptance: Default::default(),
            background_flush: ArcSwapOption::empty(),
            update_lock: Mutex::default(),
        };
        if own.is_none() {
            // Without `own`, all disks are added to one unnamed node, regardless of the nodes in the
            // topology.
            map.own =
                map.nodes.push(MappedNode::new(node_id(assembly.deployment, ""), String::new())) as NodeIndex;
        }
        map.add_disks(topology, false, |uuid, endpoint| {
            let member = assembly.members.iter().find(|member| member.disk == uuid);
            let is_own =
                own.is_none() || endpoint.node().map(NodeAddress::name).unwrap_or_default() == own_name;
            let absent = (member.is_none() && is_own).then(|| why_absent(assembly, uuid));
            (member.map(|member| member.endpoint.clone()), absent)
        });
        if let Some(own) = map.nodes.iter().position(|(_, node)| node.name == own_name) {
            map.own = own as NodeIndex;
        }
        map.own_node().set_cores(u16::try_from(cores).ok()?);
        map.own_node().set_state(NodeState::Up);
        Some(map)
    }

    /// Lets the disks acknowledge writes before they flush them: see
    /// [`buckets_disk::Disk::flush_in_background`]. Call this before the cores start, and only on the single
    /// node of a deployment that was created for this mode. Without this call, the node turns the mode off on
    /// each disk that it opens.
    pub fn flush_in_background(&self, boot: String) {
        self.background_flush.store(Some(Arc::new(boot)));
    }

    /// Applies a newer topology while the node serves. Returns false if it is not newer.
    pub(crate) fn apply_topology(&self, topology: &Arc<TopologyJson>) -> bool {
        let _one_at_a_time = self.update_lock.lock();
        let before = self.topology();
        if topology.generation <= before.generation {
            return false;
        }
        // Disks are added before the partitions are updated, because places refer to disks.
        if topology.sets != before.sets {
            self.add_disks(topology, true, |_, _| (None, None));
        }
        if topology.partitions != before.partitions {
            // The partitions of each disk are stored before the places are updated, so that a reader that
            // sees a move also finds that partition in the lists of the move's disks.
            self.partitions_by_disk.store(Arc::new(partitions_by_disk(topology)));
            for (number, partition) in topology.partitions.iter().enumerate() {
                match self.partitions.get(number) {
                    Some(_) if before.partitions.get(number) == Some(partition) => {}
                    Some(mapped) => mapped.set(partition),
                    None => drop(self.partitions.push(MappedPartition::new(partition))),
                }
            }
        }
        self.root_partitions.store(voters::pack_root_partitions(topology), Ordering::Release);
        self.topology.store(topology.clone());
        self.level.store(topology.level, Ordering::Release);
        true
    }

    /// Adds the new disks of `topology` and their nodes, and updates whether known disks are removed or lost.
    /// `find` returns where a disk of this node was found, or why it is absent.
    fn add_disks(
        &self,
        topology: &TopologyJson,
        is_new: bool,
        find: impl Fn(DiskUuid, &Endpoint) -> (Option<Endpoint>, Option<String>),
    ) {
        let mut described: Vec<_> = (0u16..)
            .zip(&topology.sets)
            .flat_map(|(set, of_set)| of_set.disks.iter().map(move |disk| (set, disk)))
            .collect();
        described.sort_by_key(|(_, disk)| disk.number);
        let mut by_uuid = BTreeMap::clone(&self.by_uuid.load());
        let mut by_name: BTreeMap<String, NodeIndex> =
            self.nodes.iter().map(|(index, node)| (node.name.clone(), index as NodeIndex)).collect();
        for (set, disk) in described {
            let is_removed = disk.state == MemberState::Removed;
            if let Some(known) = self.disks.get(usize::from(disk.number)) {
                known.is_removed.store(is_removed, Ordering::Release);
                known.is_lost.store(disk.is_lost, Ordering::Release);
                continue;
            }
            let name = disk.endpoint.node().map(NodeAddress::name).unwrap_or_default();
            let node = self.node_named(name, &mut by_name);
            let (found_at, absent) = find(disk.uuid, &disk.endpoint);
            let state = if absent.is_some() { DiskState::Absent } else { DiskState::Starting };
            let endpoint = found_at.as_ref().unwrap_or(&disk.endpoint);
            let of_node = &self.node(node).disks;
            let index = self.disks.push(MappedDisk {
                uuid: disk.uuid,
                path: PathBuf::from(endpoint.path()),
                node,
                // The count cannot change concurrently, because only one thread at a time adds disks.
                ordinal: of_node.count() as u16,
                set,
                is_member: absent.is_none(),
                is_new,
                state: AtomicU8::new(state.number()),
                reason: Mutex::new(absent.unwrap_or_default()),
                empty_note: Mutex::default(),
                is_removed: AtomicBool::new(is_removed),
                is_lost: AtomicBool::new(disk.is_lost),
                is_nearly_full: AtomicBool::new(false),
                openings: AtomicU64::new(0),
                interruptions: AtomicU64::new(0),
                row_errors: AtomicU64::new(0),
                loss_accepted_in: AtomicU64::new(0),
            });
            assert_eq!(index, usize::from(disk.number), "a topology numbers its disks without gaps");
            // The disk is added to its node last, because other cores look up the disks of a node
            // concurrently.
            of_node.push(disk.number);
            by_uuid.insert(disk.uuid, disk.number);
        }
        self.by_uuid.store(Arc::new(by_uuid));
        self.by_id.store(Arc::new(self.nodes().map(|(index, node)| (node.id, index)).collect()));
    }

    /// The node with this name, added if missing.
    fn node_named(&self, name: String, by_name: &mut BTreeMap<String, NodeIndex>) -> NodeIndex {
        // This node started without a name, and the topology has given it a name while it runs. The node uses
        // that name only from its next start, so no new node is added.
        if self.own != GATEWAY && self.own_node().name.is_empty() {
            return self.own;
        }
        *by_name.entry(name).or_insert_with_key(|name| {
            self.nodes.push(MappedNode::new(node_id(self.deployment, name), name.clone())) as NodeIndex
        })
    }

    // ---- the topology, and where keys belong ----

    /// The newest topology that this node knows.
    pub fn topology(&self) -> Arc<TopologyJson> {
        self.topology.load_full()
    }

    /// The generation of the newest topology that this node knows.
    pub fn generation(&self) -> u64 {
        self.topology.load().generation
    }

    /// Returns the partitions with a place that is on this disk or is moving away from it, in ascending
    /// order. Periodic work of a disk looks only at these partitions, so that its cost does not grow with the
    /// deployment.
    pub(crate) fn partitions_of(&self, disk: DiskIndex) -> Vec<u16> {
        self.partitions_by_disk.load().get(usize::from(disk)).cloned().unwrap_or_default()
    }

    /// Returns whether the erasure set of a key refuses uploads, because its remaining space is reserved for
    /// the chunks of a lost node ([`crate::placement::reserve`]).
    pub(crate) fn is_full(&self, bucket: BucketId, key: &str) -> bool {
        let topology = self.topology.load();
        // Usually no space is reserved, so uploads need not look up their set.
        if !topology.keeps_reserve {
            return false;
        }
        let partition = usize::from(topology.partition_of(bucket, key.as_bytes()).unwrap_or_default());
        let set = self.disk(topology.partitions[partition].places[0].disk).set;
        topology.sets[usize::from(set)].is_full
    }

    // ---- disks ----

    /// Returns all disks, including removed disks.
    pub fn disks(&self) -> impl Iterator<Item = (DiskIndex, &MappedDisk)> {
        self.disks.iter().map(|(index, disk)| (index as DiskIndex, disk))
    }

    /// Whether the deployment has one disk, and never had another.
    pub(crate) fn has_single_disk(&self) -> bool {
        self.disks.count() == 1
    }

    /// Returns a value that identifies the most recent time that a disk of this node was opened.
    pub(crate) fn opening_of(&self, disk: DiskIndex) -> DiskOpening {
        DiskOpening { disk, number: self.disk(disk).openings.load(Ordering::SeqCst) }
    }

    /// Returns the index of the disk with this UUID.
    pub fn disk_of(&self, uuid: DiskUuid) -> Option<DiskIndex> {
        self.by_uuid.load().get(&uuid).copied()
    }

    /// The identity of a disk, if the number is known.
    pub(crate) fn uuid_of(&self, index: DiskIndex) -> Option<DiskUuid> {
        self.disks.get(usize::from(index)).map(|disk| disk.uuid)
    }

    /// The core that owns a disk; `None` until its node has reported its number of cores.
    pub fn core_of(&self, index: DiskIndex) -> Option<CoreId> {
        let disk = self.disks.get(usize::from(index))?;
        let cores = self.node(disk.node).cores()?;
        Some(CoreId { node: disk.node, core: usize::from(disk.ordinal % cores) })
    }

    /// The disks of a node, without removed ones.
    pub fn disks_of(&self, node: NodeIndex) -> impl Iterator<Item = (DiskIndex, &MappedDisk)> {
        let disks = self.node(node).disks.iter().map(|(_, index)| (*index, self.disk(*index)));
        disks.filter(|(_, disk)| !disk.is_removed())
    }

    /// Whether this node had disks, and all of them were removed from the deployment.
    pub fn is_own_node_removed(&self) -> bool {
        self.disks_of(self.own).next().is_none() && self.disks().any(|(_, disk)| disk.node == self.own)
    }

    /// The name of a disk in logs and commands.
    pub fn disk_name(&self, index: DiskIndex) -> String {
        let disk = self.disk(index);
        let topology = self.topology.load();
        match &self.node(disk.node).name[..] {
            "" => match topology.disk(index) {
                // The full endpoint is shown, because the directory of an absent disk is ambiguous without
                // its node.
                Some(absent) if !disk.is_member => absent.endpoint.to_string(),
                _ => disk.path.display().to_string(),
            },
            node => format!("{node}{}", disk.path.display()),
        }
    }

    /// The disk with this number.
    pub fn disk(&self, index: DiskIndex) -> &MappedDisk {
        &self.disks[usize::from(index)]
    }

    /// Whether a disk belongs to a node.
    pub(crate) fn is_disk_of(&self, index: DiskIndex, node: NodeIndex) -> bool {
        self.disks.get(usize::from(index)).is_some_and(|disk| disk.node == node)
    }

    /// Returns whether a disk accepts reads and writes.
    pub fn in_service(&self, index: DiskIndex) -> bool {
        self.disks.get(usize::from(index)).is_some_and(|disk| disk.state().is_in_service())
    }

    /// Whether chunks can be read from a disk.
    pub fn is_readable(&self, index: DiskIndex) -> bool {
        let state = self.disks.get(usize::from(index)).map(MappedDisk::state);
        state.is_some_and(|state| state.is_in_service() || state == DiskState::ReadOnly)
    }

    /// Whether a disk has chunks that are stored without parity.
    pub(crate) fn has_only_copies(&self, index: DiskIndex) -> bool {
        let topology = self.topology.load();
        let mut layouts = topology.partitions.iter().flat_map(|partition| partition.layouts());
        layouts.any(|(coding, places)| {
            coding.m() == 0 && places.iter().any(|place| place.disks().any(|disk| disk == index))
        })
    }

    /// Returns whether a disk that is being removed is out of service, in which case its data may never
    /// finish moving away.
    pub(crate) fn is_draining_unavailable(&self, index: DiskIndex) -> bool {
        let state = self.topology.load().disk(index).map(|disk| disk.state);
        state == Some(MemberState::Draining) && !self.in_service(index)
    }

    /// Returns whether a disk is not expected to return: it was removed, or it is declared lost and is being
    /// removed.
    pub(crate) fn is_given_up(&self, index: DiskIndex) -> bool {
        let disk = self.disk(index);
        let state = || self.topology.load().disk(index).map(|disk| disk.state);
        disk.is_removed() || disk.is_lost() && state() == Some(MemberState::Draining)
    }

    /// Disks that were declared lost, and not replaced or removed yet.
    pub(crate) fn lost_disks(&self) -> Vec<DiskIndex> {
        let lost = self.disks().filter(|(_, disk)| disk.is_lost() && !disk.is_removed());
        lost.map(|(index, _)| index).collect()
    }

    // ---- nodes ----

    /// The nodes that have disks. A node whose disks were all removed is left out, but keeps its number.
    pub fn nodes(&self) -> impl Iterator<Item = (NodeIndex, &MappedNode)> {
        let nodes = self.nodes.iter().map(|(index, node)| (index as NodeIndex, node));
        nodes.filter(|(index, _)| self.disks_of(*index).next().is_some())
    }

    /// The number of nodes that have disks.
    pub fn node_count(&self) -> usize {
        self.by_id.load().len()
    }

    /// Returns the node that authenticates with this id, if it has disks.
    pub(crate) fn node_with_id(&self, id: NodeId) -> Option<&MappedNode> {
        self.index_of_node(id).map(|index| self.node(index))
    }

    /// Returns the index of the node with this id, if it has disks.
    pub(crate) fn index_of_node(&self, id: NodeId) -> Option<NodeIndex> {
        self.by_id.load().get(&id).copied()
    }

    /// Whether there is, or was, another node.
    pub(crate) fn has_others(&self) -> bool {
        self.own == GATEWAY || self.nodes.count() > 1
    }

    /// Returns the nodes that have disks, except this node.
    pub fn other_nodes(&self) -> impl Iterator<Item = NodeIndex> + '_ {
        self.nodes().map(|(index, _)| index).filter(|node| *node != self.own)
    }

    /// Returns whether `index` belongs to another node that has disks.
    pub(crate) fn is_other_node(&self, index: NodeIndex) -> bool {
        let is_known = self.nodes.get(usize::from(index)).is_some();
        is_known && index != self.own && self.disks_of(index).next().is_some()
    }

    /// Returns the number of other nodes that have disks.
    pub(crate) fn other_node_count(&self) -> usize {
        let by_id = self.by_id.load();
        by_id.len() - usize::from(by_id.contains_key(&self.own_node().id))
    }

    /// Returns the next node index, wrapping around after the last. The node with that index may have been
    /// removed.
    pub(crate) fn node_after(&self, index: NodeIndex) -> NodeIndex {
        ((usize::from(index) + 1) % self.nodes.count()) as NodeIndex
    }

    /// Marks a node as in use, so that it receives heartbeats continuously for a while. Called for each data
    /// request to the node, and by `Core::watch_all_nodes`.
    pub(crate) fn note_use(&self, index: NodeIndex, now: Instant) {
        if self.node(index).note_use(now) {
            self.has_new_uses.store(true, Ordering::Release);
        }
    }

    /// Returns whether `note_use` has begun or extended the use of any node since the last call, and clears
    /// that flag. A node that is in use has to receive heartbeats continuously.
    pub(crate) fn take_new_uses(&self) -> bool {
        self.has_new_uses.swap(false, Ordering::AcqRel)
    }

    /// Returns whether this node can trust its wall clock, as corrected by the clocks of the other nodes.
    /// That requires that every other node has replied or is known to be unreachable, and that a majority of
    /// the clocks agrees.
    pub(crate) fn is_time_known(&self) -> bool {
        let is_awaited = |node| self.node(node).state() == NodeState::Awaited;
        !self.own_node().clocks_differ() && !self.other_nodes().any(is_awaited)
    }

    /// A node by its index.
    pub fn node(&self, index: NodeIndex) -> &MappedNode {
        if index == GATEWAY { &self.gateway } else { &self.nodes[usize::from(index)] }
    }

    /// This node.
    pub fn own_node(&self) -> &MappedNode {
        self.node(self.own)
    }
}

/// Returns the partitions that have a place on each disk, indexed by disk number.
fn partitions_by_disk(topology: &TopologyJson) -> Vec<Vec<u16>> {
    let mut by_disk = vec![Vec::new(); topology.sets.iter().map(|set| set.disks.len()).sum()];
    for (number, partition) in (0u16..).zip(&topology.partitions) {
        for disk in partition.numbered_places().flat_map(|(_, place)| place.disks()) {
            by_disk[usize::from(disk)].push(number);
        }
    }
    // A partition is listed twice if the disk also has a place of its former erasure code, so duplicates are
    // removed.
    by_disk.iter_mut().for_each(Vec::dedup);
    by_disk
}

/// Why a disk of this node is absent from the start.
fn why_absent(assembly: &Assembly, disk: DiskUuid) -> String {
    let refused = assembly.refused.iter().find(|refused| refused.expected == Some(disk));
    refused.map_or_else(|| "the node was started without this disk".to_owned(), |refused| refused.to_string())
}

/// Derives a node's id from the deployment and the node's name, so that every node can compute it from the
/// topology.
fn node_id(deployment: DeploymentId, name: &str) -> NodeId {
    let mut hash = Xxh3::new();
    hash.update(b"buckets node");
    hash.update(deployment.as_bytes());
    hash.update(name.as_bytes());
    NodeId(hash.digest128().to_le_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;
    use buckets_ring::coding::Coding;
    use buckets_ring::endpoint::expand;
    use buckets_ring::id::GroupId;
    use buckets_ring::plan::Change;
    use buckets_ring::topology::{NewDisk, RecodePhase, Throttle, TopologyDisk, TopologySet};
    use std::time::Duration;

    /// A map of a deployment with a disk on each node.
    fn map_of(coding: Coding, nodes: u8, partitions: Option<u16>) -> NodeMap {
        let endpoints = expand(&[format!("http://n{{1...{nodes}}}:9000/d")]).unwrap();
        let disk = |(endpoint, number)| NewDisk {
            uuid: DiskUuid::from_random([number; 16]),
            endpoint,
            capacity_bytes: 0,
        };
        let disks = endpoints.iter().cloned().zip(1..).map(disk).collect();
        let set = TopologySet::new(0, coding, disks);
        let deployment = DeploymentId::from_random([7; 16]);
        let assembly = Assembly {
            deployment,
            block_checksum: BlockChecksum::Xxh3,
            topology: TopologyJson::found(deployment, vec![set], partitions),
            members: Vec::new(),
            refused: Vec::new(),
        };
        NodeMap::new(&assembly, endpoints[0].node(), 1, 0).unwrap()
    }

    #[test]
    fn the_time_is_known_once_every_node_replied_or_is_unreachable() {
        let map = map_of(Coding::new(2, 1).unwrap(), 3, None);
        map.node(1).set_state(NodeState::Up);
        assert!(!map.is_time_known());
        map.node(2).set_state(NodeState::Unreachable);
        assert!(map.is_time_known());
        map.own_node().set_clock_error(0, true);
        assert!(!map.is_time_known());
    }

    #[test]
    fn other_cores_find_every_disk_that_a_new_node_has() {
        const NODES: usize = 200;
        let map = map_of(Coding::new(1, 1).unwrap(), 2, Some(1));
        let endpoints = expand(&[format!("http://n{{1...{NODES}}}:9000/d")]).unwrap();
        let has_disk =
            |node: usize| map.nodes.get(node).is_some() && map.disks_of(node as NodeIndex).next().is_some();
        std::thread::scope(|scope| {
            let adding = scope.spawn(|| {
                for (number, endpoint) in (0u8..).zip(endpoints).skip(2) {
                    let mut next = TopologyJson::clone(&map.topology());
                    next.generation += 1;
                    let known = next.sets[0].disks[0].clone();
                    let uuid = DiskUuid::from_random([number + 1; 16]);
                    next.sets[0].disks.push(TopologyDisk { number: number.into(), uuid, endpoint, ..known });
                    map.apply_topology(&Arc::new(next));
                }
            });
            for node in 0..NODES {
                while !has_disk(node) {
                    assert!(!adding.is_finished() || has_disk(node), "node {node} was not added");
                }
            }
        });
    }

    #[test]
    fn parts_keep_to_a_tiny_throttle_but_their_blocks_do_not_wait_long() {
        let map = map_of(Coding::new(2, 1).unwrap(), 4, Some(1));
        let now = Instant(1 << 40);
        let throttle = Throttle { bytes_per_second: Some(1000), ..Throttle::default() };
        map.apply_topology(&Arc::new(map.topology().after(&Change::SetThrottle(throttle)).unwrap()));
        let pause = || map.pause_before_block(1 << 20, now);
        assert_eq!([pause(), pause()], [Duration::ZERO, Duration::from_secs(1)]);
        assert!(map.may_write(now));
        // Short waits would leave most of the time unused.
        map.write_limit.take(400);
        assert!(map.may_write(now));
        map.write_limit.take(1000);
        assert!(!map.may_write(now) && map.may_write(now.after(Duration::from_secs(1))));
    }

    #[test]
    fn rows_are_copied_slowly_unless_the_group_lacks_a_voter_or_space() {
        let map = map_of(Coding::new(2, 1).unwrap(), 4, Some(1));
        map.disks().for_each(|(_, disk)| disk.set_state(DiskState::InService, ""));
        let leaving = map.voters(GroupId::ROOT).next().unwrap();
        let throttle = Throttle { bytes_per_second: Some(1000), ..Throttle::default() };
        for change in [Change::SetThrottle(throttle), Change::RemoveDisks { disks: vec![leaving] }] {
            map.apply_topology(&Arc::new(map.topology().after(&change).unwrap()));
        }
        let now = Instant(1 << 40);
        let may_write = || map.may_write(now);
        let pause = || map.pause_after_rows(GroupId::ROOT, 2000, now);
        assert!(may_write());
        assert_eq!([pause(), pause()], [Some(Duration::ZERO), Some(Duration::from_secs(4))]);
        assert!(!may_write(), "chunks do not wait for rows");
        map.disk(leaving).set_nearly_full(true);
        assert_eq!(pause(), None);
        map.disk(leaving).set_nearly_full(false);
        assert!(pause().is_some());
        map.disk(leaving).set_state(DiskState::Absent, "");
        assert_eq!(pause(), None);
    }

    #[test]
    fn a_group_may_have_its_former_voters_until_the_new_ones_have_joined() {
        let map = map_of(Coding::new(2, 2).unwrap(), 6, Some(1));
        let recode = Change::Recode { set: None, coding: Coding::new(1, 1).unwrap() };
        let recoded = map.topology().after(&recode).unwrap();
        let joined = recoded.after_recode_phase(0, recoded.generation, RecodePhase::Joining).unwrap();
        map.apply_topology(&Arc::new(recoded));
        let new: Vec<DiskIndex> = map.voters(GroupId::ROOT).collect();
        new.iter().for_each(|disk| map.disk(*disk).set_state(DiskState::InService, ""));
        // Two of at least four disks: others may go on without these.
        let reachable = map.reachable_voters(GroupId::ROOT);
        assert_eq!((new.len(), reachable.all, map.voters_in_service(GroupId::ROOT).all), (2, 4, 2));
        assert!(!map.surely_has_majority(GroupId::ROOT));
        map.apply_topology(&Arc::new(joined));
        assert_eq!(map.reachable_voters(GroupId::ROOT).all, 2);
        assert!(map.surely_has_majority(GroupId::ROOT));
    }

    #[test]
    fn a_disk_has_only_the_partitions_that_are_on_it_or_move_away_from_it() {
        const PARTITIONS: u16 = 12;
        let map = map_of(Coding::new(2, 1).unwrap(), 6, Some(PARTITIONS));
        let check = || {
            for (disk, _) in map.disks() {
                let is_of_disk = |partition: &u16| {
                    map.places(*partition).any(|(_, place)| {
                        place.disk == disk || place.moving.is_some_and(|moving| moving.from == Some(disk))
                    })
                };
                assert_eq!(map.partitions_of(disk), (0..PARTITIONS).filter(is_of_disk).collect::<Vec<u16>>());
            }
        };
        check();
        let leaving = map.voters(GroupId::ROOT).next().unwrap();
        let removed = map.topology().after(&Change::RemoveDisks { disks: vec![leaving] }).unwrap();
        map.apply_topology(&Arc::new(removed));
        check();
        let incoming: usize = map.disks().map(|(disk, _)| map.incoming_moves(disk).len()).sum();
        assert!(incoming > 0);
        assert_eq!(incoming, map.topology().moves().count());
    }

    /// A former disk that is away for ten minutes would be given up, although the other disks may have too many chunks on one node.
    #[test]
    fn no_former_disk_is_given_up_while_its_partition_is_copied() {
        let map = map_of(Coding::new(2, 1).unwrap(), 6, Some(1));
        let disks = map.topology().partitions[0].places[..2].iter().map(|place| place.disk).collect();
        let mut topology = map.topology().after(&Change::RemoveDisks { disks }).unwrap();
        let mut undropped: Vec<usize> = Vec::new();
        for (partition, place, moving) in topology.clone().moves() {
            topology = topology.after_phase(partition, place, moving.since, moving.phase).unwrap();
            map.apply_topology(&Arc::new(topology.clone()));
            undropped.push(map.disks().map(|(disk, _)| map.undropped_moves(disk).len()).sum());
        }
        assert_eq!(undropped, [0, 2]);
    }

    #[test]
    fn a_node_whose_disks_were_removed_is_not_found_and_does_not_count() {
        let map = map_of(Coding::new(1, 1).unwrap(), 4, Some(1));
        let last = map.node(3).id;
        assert_eq!([0, 3, 4, GATEWAY].map(|node| map.is_other_node(node)), [false, true, false, false]);
        assert_eq!((map.node_count(), map.other_node_count()), (4, 3));
        assert!(map.node_with_id(last).is_some_and(|node| node.id == last));
        let mut next = TopologyJson::clone(&map.topology());
        next.generation += 1;
        let removed = next.sets[0].disks.iter_mut().find(|disk| map.is_disk_of(disk.number, 3)).unwrap();
        removed.state = MemberState::Removed;
        map.apply_topology(&Arc::new(next));
        assert_eq!((map.node_count(), map.other_node_count()), (3, 2));
        assert!(!map.is_other_node(3) && map.node_with_id(last).is_none());
    }
}
