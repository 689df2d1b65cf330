//! Several simulated nodes, each started as the daemon starts a node.
//!
//! What must hold:
//! - Nodes share only the simulated network.
//! - When a node crashes, its clients stop too. The node starts again with the content of its disks.

use super::cloud::Cloud;
use super::{INLINE_BYTES_MAX, MASTER_KEY, options};
use buckets_disk::FormatMode;
use buckets_engine::encryption::{GivenMasterKeys, MasterKeys, StoredKeys};
use buckets_engine::format;
use buckets_engine::limits::Limits;
use buckets_engine::map::{DiskState, NodeMap};
use buckets_engine::node::{self, NodeOptions, ScrubOptions};
use buckets_engine::object::store::Store;
use buckets_engine::peers::Network;
use buckets_env::Env;
use buckets_env::sim::{SimNode, SimRng, Simulation};
use buckets_peer::{PeerOptions, Secret};
use buckets_ring::assembly::{Assembly, FoundDisk, FoundFile, assemble};
use buckets_ring::coding::Coding;
use buckets_ring::endpoint::{Endpoint, expand, group};
use buckets_ring::format::{BlockChecksum, FormatJson};
use buckets_ring::id::{DeploymentId, DiskUuid};
use buckets_ring::rebuild_progress::{REBUILD_FILE, RebuildProgress};
use buckets_ring::topology::{NewDisk, TOPOLOGY_FILE, TopologyDisk, TopologyJson, TopologySet};
use futures::channel::oneshot;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::time::Duration;

type KeyFiles = BTreeMap<String, Vec<[u8; 32]>>;

pub(crate) const PORT: u16 = 9100;

/// The configuration of a deployment.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Plan {
    pub(crate) nodes: usize,
    pub(crate) cores: usize,
    pub(crate) disks_per_node: usize,
    pub(crate) coding: Coding,
}

/// A deployment.
pub(crate) struct Nodes {
    pub(crate) plan: Plan,
    pub(crate) nodes: Vec<SimNode>,
    endpoints: RefCell<Vec<Endpoint>>,
    /// The topology with which the deployment was founded.
    pub(crate) topology: TopologyJson,
    lives: RefCell<Vec<Option<Life>>>,
    /// The protocol versions that nodes support from their next start on.
    pub(crate) versions: RefCell<RangeInclusive<u16>>,
    /// [`NodeOptions::maintains`] for each node from its next start on.
    pub(crate) maintains: Cell<bool>,
    /// [`NodeOptions::pack_after`] for each node from its next start on.
    pub(crate) pack_after: Cell<Option<Duration>>,
    /// [`NodeOptions::unpacked_bytes_max`] for each node from its next start on.
    pub(crate) unpacked_bytes_max: Cell<usize>,
    /// The master keys of each node from its next start on.
    pub(crate) master_keys: RefCell<Vec<[u8; 32]>>,
    /// The key files by the names of their machines. A machine that is listed at its start reads its master
    /// keys here, also at a reload, and not in `master_keys`. An empty file cannot be read.
    pub(crate) key_files: Arc<Mutex<KeyFiles>>,
    /// [`NodeOptions::stored_keys`] for each node from its next start on.
    pub(crate) stored_keys: RefCell<StoredKeys>,
    /// [`NodeOptions::heal_after`] for each node from its next start on.
    pub(crate) heal_after: Cell<Option<Duration>>,
    /// [`NodeOptions::rebalance_every`] for each node from its next start on.
    pub(crate) rebalance_every: Cell<Option<Duration>>,
    /// [`NodeOptions::lifecycle_day`] for each node from its next start on.
    pub(crate) day: Cell<Duration>,
    /// [`ScrubOptions::every`] for each node from its next start on.
    pub(crate) scrub_every: Cell<Option<Duration>>,
    /// [`NodeOptions::cache_bytes`] for each node from its next start on.
    pub(crate) cache_bytes: Cell<Option<usize>>,
    /// At each start, a node gets a random number of extra cores, up to this many.
    pub(crate) further_cores_max: Cell<usize>,
    /// The fake that serves as every remote store. It answers only after [`Cloud::serve`] was called.
    pub(crate) cloud: Arc<Cloud>,
    limits: Cell<Limits>,
    /// If the disks are hard disks: the folder in which each node keeps the logs and indexes of its disks.
    fast_device: Option<&'static Path>,
    /// Disks that do not exist, but that their nodes report as in service.
    pretended: BTreeSet<u16>,
}

/// A running node.
#[derive(Clone)]
pub(crate) struct Life {
    pub(crate) map: Arc<NodeMap>,
    stores: Rc<RefCell<Vec<Option<Store>>>>,
}

impl Plan {
    /// Returns a first topology with one partition per disk. The disks are divided into sets of K+M, each
    /// spread over as many nodes as possible. If the number of disks is not a multiple of K+M, all disks form
    /// one set.
    pub(crate) fn topology(&self, random: &mut SimRng) -> TopologyJson {
        self.with_partitions(usize::MAX, random)
    }

    /// Like `topology`, with at most `partitions_max` partitions.
    pub(crate) fn with_partitions(&self, partitions_max: usize, random: &mut SimRng) -> TopologyJson {
        let disks = self.nodes * self.disks_per_node;
        let n = usize::from(self.coding.n());
        let of_set = if disks.is_multiple_of(n) { n } else { disks };
        let partitions = u16::try_from(disks.min(partitions_max)).unwrap();
        self.found(group(&self.endpoints(), of_set).unwrap(), partitions, random)
    }

    /// Returns a first topology with all disks in one set.
    pub(crate) fn with_one_set(&self, partitions: u16, random: &mut SimRng) -> TopologyJson {
        self.found(vec![self.endpoints()], partitions, random)
    }

    /// Returns a first topology in which each set consists of all disks of `nodes` nodes, and has one
    /// partition.
    pub(crate) fn with_separate_sets(&self, nodes: usize, random: &mut SimRng) -> TopologyJson {
        let of_node = |node| {
            expand(&[format!("http://{}:{PORT}/d{{1...{}}}", name(node), self.disks_per_node)]).unwrap()
        };
        let of_set = |set| (set * nodes..(set + 1) * nodes).flat_map(of_node).collect();
        let sets = self.nodes / nodes;
        self.found((0..sets).map(of_set).collect(), sets as u16, random)
    }

    fn endpoints(&self) -> Vec<Endpoint> {
        // Use one pattern per node, because a single pattern could not name all disks of a large deployment.
        let pattern = |node| format!("http://{}:{PORT}/d{{1...{}}}", name(node), self.disks_per_node);
        (0..self.nodes).flat_map(|node| expand(&[pattern(node)]).unwrap()).collect()
    }

    fn found(&self, sets: Vec<Vec<Endpoint>>, partitions: u16, random: &mut SimRng) -> TopologyJson {
        let mut id = || {
            let mut bytes = [0; 16];
            random.fill(&mut bytes);
            bytes
        };
        let deployment = DeploymentId::from_random(id());
        let mut disk = |endpoint| NewDisk { uuid: DiskUuid::from_random(id()), endpoint, capacity_bytes: 0 };
        let mut set = |endpoints: Vec<Endpoint>| {
            TopologySet::new(0, self.coding, endpoints.into_iter().map(&mut disk).collect())
        };
        TopologyJson::found(deployment, sets.into_iter().map(&mut set).collect(), Some(partitions))
    }
}

/// The identity file of a founding disk.
pub(crate) fn format_of(topology: &TopologyJson, disk: DiskUuid) -> FormatJson {
    let uuids = |set: &TopologySet| set.disks.iter().map(|disk| disk.uuid).collect();
    FormatJson {
        deployment: topology.deployment,
        disk,
        sets: topology.sets.iter().map(uuids).collect(),
        coding: topology.founding_coding,
        block_checksum: BlockChecksum::Xxh3,
        replaces: None,
    }
}

/// The disks on which the root group is going to vote.
fn root_disks(topology: &TopologyJson) -> BTreeSet<u16> {
    let partitions = topology.wanted_root_partitions().into_iter();
    let places = partitions.flat_map(|partition| &topology.partitions[usize::from(partition)].places);
    places.map(|place| place.disk).collect()
}

fn name(node: usize) -> String {
    format!("n{}", node + 1)
}

/// The identity file of a disk that is added later.
pub(crate) fn format_of_new(
    topology: &TopologyJson,
    disk: DiskUuid,
    replaces: Option<DiskUuid>,
) -> FormatJson {
    FormatJson { sets: Vec::new(), replaces, ..format_of(topology, disk) }
}

impl Nodes {
    /// Formats the disks of all nodes, and starts none.
    pub(crate) fn format(simulation: &Simulation, plan: Plan) -> Nodes {
        Nodes::format_beside(simulation, plan, 0)
    }

    /// As [`Nodes::format`], with additional nodes that do not belong to the deployment yet.
    pub(crate) fn format_beside(simulation: &Simulation, plan: Plan, spares: usize) -> Nodes {
        let topology = plan.topology(&mut simulation.rng());
        Nodes::format_as(simulation, plan, topology, spares)
    }

    /// As [`Nodes::format_beside`], with partitions that do not split for new disks.
    pub(crate) fn format_fixed(simulation: &Simulation, plan: Plan, spares: usize) -> Nodes {
        let nodes = Nodes::format_beside(simulation, plan, spares);
        nodes.set_splits_for_new_disks(false);
        nodes
    }

    /// As [`Nodes::format_beside`], with this first topology.
    pub(crate) fn format_as(
        simulation: &Simulation,
        plan: Plan,
        topology: TopologyJson,
        spares: usize,
    ) -> Nodes {
        Nodes::format_without(simulation, plan, topology, spares, BTreeSet::new(), None)
    }

    /// As [`Nodes::format_as`], with hard disks and a fast device in each node.
    pub(crate) fn format_hard_disks(simulation: &Simulation, plan: Plan, topology: TopologyJson) -> Nodes {
        Nodes::format_without(simulation, plan, topology, 0, BTreeSet::new(), Some(Path::new("/fast")))
    }

    /// As [`Nodes::format_as`], but only the disks with voters of the root group exist. The other disks are
    /// reported as in service, and have no replicas. Each disk has files that list all disks, so thousands of
    /// real disks would not fit into memory.
    pub(crate) fn format_root_disks(simulation: &Simulation, plan: Plan, topology: TopologyJson) -> Nodes {
        let all: BTreeSet<u16> = topology.disks().map(|(.., disk)| disk.number).collect();
        let pretended = &all - &root_disks(&topology);
        Nodes::format_without(simulation, plan, topology, 0, pretended, None)
    }

    fn format_without(
        simulation: &Simulation,
        plan: Plan,
        topology: TopologyJson,
        spares: usize,
        pretended: BTreeSet<u16>,
        fast_device: Option<&'static Path>,
    ) -> Nodes {
        let endpoints = topology.disks().map(|(_, _, disk)| disk.endpoint.clone()).collect();
        let nodes: Vec<SimNode> = (0..plan.nodes + spares).map(|node| simulation.node(&name(node))).collect();
        let root_disks = root_disks(&topology);
        for (_, _, disk) in topology.disks().filter(|(.., disk)| !pretended.contains(&disk.number)) {
            let host = &disk.endpoint.node().unwrap().host;
            let node = nodes.iter().find(|node| node.name() == *host).unwrap();
            node.disk(disk.endpoint.path());
            if let Some(path) = fast_device {
                node.disk(path);
            }
            // A topology with more than 300 disks does not fit into a record of a tiny log.
            let is_large = root_disks.contains(&disk.number) && plan.nodes * plan.disks_per_node > 300;
            let sizes = if is_large { format::DiskSizes::Dev } else { disk_sizes() };
            let topology = topology.clone();
            let disk = disk.clone();
            let format = format_of(&topology, disk.uuid);
            node.run(0, |env| async move {
                let path = disk.endpoint.path().as_ref();
                format::format_disk(
                    &env,
                    path,
                    fast_device,
                    &format,
                    Some(&topology),
                    FormatMode::New,
                    sizes,
                )
                .await
                .unwrap();
            });
        }
        let lives = RefCell::new(vec![None; nodes.len()]);
        let versions = RefCell::new(node::VERSIONS);
        let endpoints = RefCell::new(endpoints);
        let pack_after = Cell::default();
        let rebalance_every = Cell::default();
        let day = Cell::new(node::DAY);
        let heal_after = Cell::new(options().heal_after);
        let unpacked_bytes_max = Cell::new(options().unpacked_bytes_max);
        let master_keys = RefCell::new(vec![MASTER_KEY]);
        Nodes {
            plan,
            nodes,
            endpoints,
            topology,
            lives,
            versions,
            maintains: Cell::new(true),
            pack_after,
            unpacked_bytes_max,
            master_keys,
            key_files: Arc::default(),
            stored_keys: RefCell::default(),
            heal_after,
            rebalance_every,
            day,
            further_cores_max: Cell::new(0),
            scrub_every: Cell::new(options().scrub.every),
            cache_bytes: Cell::new(options().cache_bytes),
            cloud: Arc::default(),
            limits: Cell::new(options().limits),
            fast_device,
            pretended,
        }
    }

    /// Sets [`Limits::watched_nodes_max`] for each node from its next start on.
    pub(crate) fn watch_at_most(&self, nodes: usize) {
        let mut limits = self.limits.get();
        limits.watched_nodes_max = nodes;
        self.limits.set(limits);
    }

    /// Sets [`Limits::splits_for_new_disks`] for each node from its next start on.
    pub(crate) fn set_splits_for_new_disks(&self, splits: bool) {
        let mut limits = self.limits.get();
        limits.splits_for_new_disks = splits;
        self.limits.set(limits);
    }

    pub(crate) fn splits_for_new_disks(&self) -> bool {
        self.limits.get().splits_for_new_disks
    }

    /// Sets [`Limits::spread_bytes_min`] for each node from its next start on.
    pub(crate) fn spread_from(&self, bytes: u64) {
        let mut limits = self.limits.get();
        limits.spread_bytes_min = bytes;
        self.limits.set(limits);
    }

    /// Damages every block of a disk. A second call undoes that.
    pub(crate) fn damage_chunks(&self, node: usize, path: &str) {
        let disk = self.nodes[node].disk(path);
        for (file, page) in self.chunk_pages(node, path) {
            disk.flip_byte(&file, page + 77, 0xff);
        }
    }

    /// Makes reads of all blocks of a disk fail, until `make_readable` is called on the disk.
    pub(crate) fn make_chunks_unreadable(&self, node: usize, path: &str) {
        let disk = self.nodes[node].disk(path);
        for (file, page) in self.chunk_pages(node, path) {
            disk.make_unreadable(&file, page);
        }
    }

    /// Damages the first or the last page that contains chunk data on a disk.
    pub(crate) fn damage_end_of_chunks(&self, node: usize, path: &str, is_last: bool) {
        let is_written = |(file, page): &(PathBuf, u64)| {
            let content = self.nodes[node].peek_file(file).unwrap();
            content.iter().skip(*page as usize).take(4096).any(|byte| *byte != 0)
        };
        let mut pages = self.chunk_pages(node, path).filter(is_written);
        let (file, page) = if is_last { pages.last() } else { pages.next() }.unwrap();
        self.nodes[node].disk(path).flip_byte(&file, page + 77, 0xff);
    }

    /// Returns the file and the offset of each page that can contain chunks of a disk.
    fn chunk_pages(&self, node: usize, path: &str) -> impl Iterator<Item = (PathBuf, u64)> {
        let files = self.nodes[node].files(path).into_iter();
        let with_chunks = files.filter(|file| file.to_string_lossy().contains("/space/"));
        with_chunks.flat_map(|file| (0..2048).map(move |page| (file.clone(), page * 4096)))
    }

    /// Formats a new disk as the replacement of the lost disk at `path`, on a node that is not running.
    pub(crate) async fn replace(&self, node: usize, path: &str) {
        let sim = &self.nodes[node];
        let lost = sim.peek_file(format!("{path}/.buckets.sys/format.json")).unwrap();
        let lost = FormatJson::parse(&lost).unwrap();
        // If the lost disk was itself a replacement that was never used, the new disk replaces the original
        // disk.
        let is_known = |disk: DiskUuid| self.newest_topology().place_of(disk).is_some();
        let replaces = if is_known(lost.disk) { Some(lost.disk) } else { lost.replaces };
        let env = sim.env(0);
        let format = format_of_new(&self.topology, DiskUuid::from_random(env.random_id()), replaces);
        self.format_new(node, path, format, FormatMode::Overwrite).await;
    }

    /// Formats a disk that is added later.
    pub(crate) async fn format_new(&self, node: usize, path: &str, format: FormatJson, mode: FormatMode) {
        let env = self.nodes[node].env(0);
        let inside = env.clone();
        let path = PathBuf::from(path);
        let (done, wait) = oneshot::channel();
        let fast_device = self.fast_device;
        env.spawn(async move {
            format::format_disk(&inside, &path, fast_device, &format, None, mode, disk_sizes())
                .await
                .unwrap();
            done.send(()).unwrap();
        });
        wait.await.unwrap();
    }

    /// Does what `bucketsctl disk check --accept-loss` does on a stopped node.
    pub(crate) async fn give_up_lost_chunks(&self, node: usize, path: &str) {
        let env = self.nodes[node].env(0);
        let inside = env.clone();
        let path = PathBuf::from(path);
        let (done, wait) = oneshot::channel();
        env.spawn(async move {
            buckets_engine::disk_check::give_up_lost_chunks(&inside, &path, disk_sizes()).await.unwrap();
            done.send(()).unwrap();
        });
        wait.await.unwrap();
    }

    /// Formats disks that are to be added.
    pub(crate) async fn format_added(&self, node: usize, paths: &[&str]) -> Vec<NewDisk> {
        let mut disks = Vec::new();
        for path in paths {
            let sim = &self.nodes[node];
            sim.disk(path);
            let uuid = DiskUuid::from_random(sim.env(0).random_id());
            let format = format_of_new(&self.topology, uuid, None);
            self.format_new(node, path, format, FormatMode::New).await;
            let endpoint: Endpoint = format!("http://{}:{PORT}{path}", name(node)).parse().unwrap();
            self.endpoints.borrow_mut().push(endpoint.clone());
            disks.push(NewDisk { uuid, endpoint, capacity_bytes: 0 });
        }
        disks
    }

    /// Writes the topology to the disks of a new node.
    pub(crate) async fn write_topology(&self, node: usize, topology: &TopologyJson) {
        for endpoint in self.endpoints_of(node) {
            let file = PathBuf::from(format!("{}/.buckets.sys/{TOPOLOGY_FILE}", endpoint.path()));
            self.nodes[node].env(0).write_file_durably(&file, &topology.to_bytes()).await.unwrap();
        }
    }

    fn endpoints_of(&self, node: usize) -> Vec<Endpoint> {
        let endpoints = self.endpoints.borrow();
        let name = name(node);
        endpoints.iter().filter(|endpoint| endpoint.node().unwrap().host == name).cloned().collect()
    }

    /// Returns the newest topology that any running node knows, or the founding topology if no node is
    /// running.
    pub(crate) fn newest_topology(&self) -> Arc<TopologyJson> {
        let known = (0..self.nodes.len()).filter_map(|node| Some(self.life(node)?.map.topology()));
        known.max_by_key(|topology| topology.generation).unwrap_or_else(|| Arc::new(self.topology.clone()))
    }

    /// Marks a disk as emptied, on a node that is not running.
    pub(crate) async fn mark_emptied(&self, node: usize, path: &str) {
        let env = self.nodes[node].env(0);
        let file = PathBuf::from(format!("{path}/.buckets.sys/{REBUILD_FILE}"));
        let (done, wait) = oneshot::channel();
        env.clone().spawn(async move {
            env.write_file_durably(&file, &RebuildProgress::default().to_bytes()).await.unwrap();
            done.send(()).unwrap();
        });
        wait.await.unwrap();
    }

    /// The node of a disk.
    pub(crate) fn node_of(&self, disk: &TopologyDisk) -> usize {
        let host = &disk.endpoint.node().unwrap().host;
        self.nodes.iter().position(|node| node.name() == *host).unwrap()
    }

    /// Whether the deployment has a disk of this node.
    pub(crate) fn is_member(&self, node: usize) -> bool {
        self.newest_topology().disks().any(|(.., disk)| self.node_of(disk) == node)
    }

    /// Returns whether every disk is in service and complete, as its own node sees it, no place is moving,
    /// and no partition still has to split.
    pub(crate) fn are_complete(&self) -> bool {
        let topology = self.newest_topology();
        let is_splitting = topology.splits.left > 0 || !topology.groups.new.is_empty();
        // New disks that had to wait for splits get their share of the places a few seconds after the splits.
        let have_waited = topology.splits.done > 0 && !topology.waiting_disks().is_empty();
        topology.moves().next().is_none() && !is_splitting && !have_waited && self.are_in_service()
    }

    /// Whether every disk is in service, as its own node sees it.
    pub(crate) fn are_in_service(&self) -> bool {
        (0..self.nodes.len()).filter(|node| self.is_member(*node)).all(|node| {
            self.life(node).is_some_and(|life| {
                life.map.disks_of(life.map.own).all(|(_, disk)| disk.state() == DiskState::InService)
            })
        })
    }

    /// Whether all objects have the present erasure code of their set.
    pub(crate) fn is_recoded(&self) -> bool {
        self.newest_topology().partitions.iter().all(|partition| partition.former.is_none())
    }

    /// Starts a node.
    pub(crate) fn start(&self, node: usize) -> Life {
        let life = self.start_on(node, &self.nodes[node]);
        self.lives.borrow_mut()[node] = Some(life.clone());
        life
    }

    /// Copies a snapshot of a node's disks to `machine`, and starts a second process of the node there.
    pub(crate) async fn start_clone(&self, node: usize, machine: &SimNode) -> Life {
        let original = &self.nodes[node];
        let mut copy = Vec::new();
        for endpoint in self.endpoints_of(node) {
            machine.disk(endpoint.path());
            let files = original.files(endpoint.path()).into_iter();
            copy.extend(files.filter_map(|file| Some((original.peek_file(&file).ok()?, file))));
        }
        let env = machine.env(0);
        for (content, file) in copy {
            env.create_dir_all(file.parent().unwrap()).await.unwrap();
            env.write_file_durably(&file, &content).await.unwrap();
        }
        self.start_on(node, machine)
    }

    fn start_on(&self, node: usize, sim: &SimNode) -> Life {
        super::show_log();
        let own = self.endpoints_of(node);
        let found = |endpoint: &Endpoint| {
            let path = endpoint.path();
            let file = |file: &str| match sim.peek_file(format!("{path}/.buckets.sys/{file}")) {
                Ok(bytes) if !sim.disk(path).is_removed() => FoundFile::Bytes(bytes),
                _ => FoundFile::Absent,
            };
            FoundDisk {
                endpoint: endpoint.clone(),
                format: file("format.json"),
                topology: file("topology.json"),
            }
        };
        let found: Vec<FoundDisk> = own.iter().map(found).collect();
        // If all disks are new, the cluster file provides the topology.
        let assembly = assemble(&found).unwrap_or_else(|_| self.without_disks());
        let further = match self.further_cores_max.get() {
            0 => 0,
            max => sim.env(0).random_u64() as usize % (max + 1),
        };
        let map = Arc::new(
            NodeMap::new(&assembly, own[0].node(), self.plan.cores + further, INLINE_BYTES_MAX).unwrap(),
        );
        for (_, disk) in map.disks_of(map.own).filter(|(disk, _)| self.pretended.contains(disk)) {
            disk.set_state(DiskState::InService, "");
        }
        self.resolve(&map);
        self.run(sim, map, Some(SocketAddr::new(sim.ip(), PORT)))
    }

    /// Sets the addresses of the nodes in `map` that have none yet. Addresses never change.
    pub(crate) fn resolve(&self, map: &NodeMap) {
        for (_, mapped) in map.nodes().filter(|(_, node)| node.address().is_none()) {
            let number: usize = mapped.host().strip_prefix('n').unwrap().parse().unwrap();
            mapped.set_address(SocketAddr::new(self.nodes[number - 1].ip(), PORT));
        }
    }

    /// Gives all running nodes the addresses of nodes that were added.
    pub(crate) fn resolve_all(&self) {
        self.lives.borrow().iter().flatten().for_each(|life| self.resolve(&life.map));
    }

    /// Starts a gateway on a machine of its own. The gateway knows the topology, but is not part of it.
    pub(crate) fn start_gateway(&self, gateway: &SimNode) -> Life {
        let name = format!("http://{}:{PORT}/none", gateway.name());
        let own = expand(&[name]).unwrap();
        let known = self.life(0).unwrap().map;
        let assembly = self.without_disks();
        let map =
            Arc::new(NodeMap::new(&assembly, own[0].node(), self.plan.cores, INLINE_BYTES_MAX).unwrap());
        for ((_, mapped), (_, known)) in map.nodes().zip(known.nodes()) {
            if let Some(address) = known.address() {
                mapped.set_address(address);
            }
        }
        self.run(gateway, map, None)
    }

    fn without_disks(&self) -> Assembly {
        Assembly {
            deployment: self.topology.deployment,
            block_checksum: BlockChecksum::Xxh3,
            topology: self.topology.clone(),
            members: Vec::new(),
            refused: Vec::new(),
        }
    }

    fn master_keys_of(&self, sim: &SimNode) -> Option<Arc<GivenMasterKeys>> {
        let files = self.key_files.clone();
        let name = sim.name();
        if !files.lock().unwrap().contains_key(&name) {
            return MasterKeys::new(self.master_keys.borrow().clone()).map(|keys| Arc::new(keys.into()));
        }
        let read = move || MasterKeys::new(files.lock().unwrap()[&name].clone());
        let given = GivenMasterKeys::from(read()?);
        given.reload_from(move |done| done(read().ok_or_else(|| "the file is empty".to_owned())));
        Some(Arc::new(given))
    }

    fn run(&self, sim: &SimNode, map: Arc<NodeMap>, listen: Option<SocketAddr>) -> Life {
        let secrets = Secret::new(&[7; 32]).unwrap().into();
        let network = Network { listen, secrets, secret_file: None, options: PeerOptions::default() };
        let cores = usize::from(map.own_node().cores().unwrap());
        let wakers = (0..cores).map(|core| sim.waker(core)).collect();
        let stores = Rc::new(RefCell::new(vec![None; cores]));
        let options = NodeOptions {
            versions: self.versions.borrow().clone(),
            maintains: self.maintains.get(),
            pack_after: self.pack_after.get(),
            unpacked_bytes_max: self.unpacked_bytes_max.get(),
            master_keys: self.master_keys_of(sim),
            stored_keys: self.stored_keys.borrow().clone(),
            heal_after: self.heal_after.get(),
            rebalance_every: self.rebalance_every.get(),
            lifecycle_day: self.day.get(),
            remotes: Some(self.cloud.clone()),
            cache_bytes: self.cache_bytes.get(),
            limits: self.limits.get(),
            hard_disks: self.fast_device.is_some(),
            scrub: ScrubOptions { every: self.scrub_every.get(), ..options().scrub },
            ..options()
        };
        let setups = node::connect(map.clone(), wakers, &options, Some(&network));
        for (core, setup) in setups.into_iter().enumerate() {
            let env = sim.env(core);
            let stores = stores.clone();
            env.clone().spawn(async move {
                let store = node::start(env, setup).await.unwrap();
                stores.borrow_mut()[core] = Some(store);
            });
        }
        Life { map, stores }
    }

    pub(crate) fn start_all(&self) {
        (0..self.plan.nodes).for_each(|node| drop(self.start(node)));
    }

    /// Simulates a power failure.
    pub(crate) fn crash(&self, node: usize) {
        self.lives.borrow_mut()[node] = None;
        self.nodes[node].crash();
    }

    /// Kills the process.
    pub(crate) fn kill(&self, node: usize) {
        self.lives.borrow_mut()[node] = None;
        self.nodes[node].kill();
    }

    pub(crate) fn life(&self, node: usize) -> Option<Life> {
        self.lives.borrow()[node].clone()
    }

    /// The store on a core of a node, once it is ready.
    pub(crate) async fn store(&self, env: &Env, node: usize, core: usize) -> Store {
        loop {
            let ready = self.life(node).and_then(|life| life.ready(core));
            match ready {
                Some(store) => return store,
                None => env.sleep(Duration::from_millis(5)).await,
            }
        }
    }
}

impl Life {
    /// Returns why a core is not ready, or `None` if it is ready.
    pub(crate) fn why_not(&self, core: usize) -> Option<String> {
        match &self.stores.borrow()[core] {
            Some(store) => store.ready().err(),
            None => Some("it has not started".into()),
        }
    }

    /// The store of a core, if it has started.
    pub(crate) fn started(&self, core: usize) -> Option<Store> {
        self.stores.borrow()[core].clone()
    }

    /// The store of a core, if it is ready.
    pub(crate) fn ready(&self, core: usize) -> Option<Store> {
        self.stores.borrow()[core].clone().filter(|store| store.ready().is_ok())
    }
}

/// Returns the sizes of logs and tables, which are larger if `BUCKETS_GROWN_DISKS` is set. A deployment that
/// grows to hundreds of disks has changes that do not fit into a record of a tiny log.
fn disk_sizes() -> format::DiskSizes {
    if std::env::var("BUCKETS_GROWN_DISKS").is_ok() {
        format::DiskSizes::Dev
    } else {
        format::DiskSizes::Tiny
    }
}
