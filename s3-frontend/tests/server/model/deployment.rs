//! The nodes of one site, each with its disks, its engine and its S3 server.
//!
//! What must hold: nodes share only the simulated network and the remote stores. A restarted node keeps only
//! what is on its disks.

use super::secret::ClusterFile;
use super::setup::Setup;
use super::stores::{Mood, Stores};
use crate::fixture::{ACCESS_KEY, Report, SECRET_KEY, SharedReport, node_options};
use crate::sites::world::options_of_site;
use arc_swap::ArcSwap;
use buckets_disk::FormatMode;
use buckets_engine::encryption::GivenMasterKeys;
use buckets_engine::format::{DiskSizes, format_disk};
use buckets_engine::map::{DiskState, INLINE_BYTES_DEFAULT, NodeMap};
use buckets_engine::node::{self, NodeOptions};
use buckets_engine::object::store::Store;
use buckets_engine::peers::Network;
use buckets_env::sim::{SimNode, Simulation};
use buckets_peer::PeerOptions;
use buckets_ring::assembly::{Assembly, FoundDisk, FoundFile, assemble};
use buckets_ring::coding::Coding;
use buckets_ring::endpoint::Endpoint;
use buckets_ring::format::{BlockChecksum, FormatJson};
use buckets_ring::id::{DeploymentId, DiskUuid};
use buckets_ring::topology::{MemberState, NewDisk, TopologyJson, TopologySet};
use buckets_s3_core::server::{Metrics, Options, RootKey};
use buckets_s3_services::Server;
use futures::future::join_all;
use std::cell::OnceCell;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

pub const S3_PORT: u16 = 9000;
const PEER_PORT: u16 = 9100;
const SPREAD_BYTES_MIN: u64 = 120_000;

pub struct Deployment {
    pub nodes: Vec<Node>,
    pub stores: Arc<Stores>,
    /// The node that is stopped, paused or cut off. Clients use the others.
    pub avoided: Option<usize>,
    /// Whether the nodes that start from now on treat root's requests as the requests of their own set-up.
    pub serves_set_up: bool,
    founded: TopologyJson,
    options: NodeOptions,
    further_cores: usize,
    metrics: Arc<Metrics>,
}

pub struct Node {
    pub machine: SimNode,
    pub disks: Vec<Endpoint>,
    pub file: Arc<ClusterFile>,
    process: Option<Process>,
}

struct Process {
    /// The machine's crash count when this process started. A higher count means that the process is dead.
    crashes: u32,
    map: Arc<NodeMap>,
    /// The store of each core, set once that core has started.
    stores: Rc<[OnceCell<Store>]>,
}

impl Node {
    fn process(&self) -> Option<&Process> {
        self.process.as_ref().filter(|process| process.crashes == self.machine.crashes())
    }

    pub fn is_running(&self) -> bool {
        self.process().is_some()
    }

    /// Returns the store of core 0, or `None` unless the node is running and all its cores have started.
    pub fn store(&self) -> Option<Store> {
        let stores = &self.process()?.stores;
        if stores.iter().all(|store| store.get().is_some()) { stores[0].get().cloned() } else { None }
    }

    fn is_ready(&self) -> bool {
        self.store().is_some_and(|store| store.ready().is_ok())
    }

    fn new_disk(&mut self) -> NewDisk {
        let path = format!("/disk{}", self.disks.len());
        self.machine.disk(&path);
        let endpoint: Endpoint = format!("http://{}:{PEER_PORT}{path}", self.machine.name()).parse().unwrap();
        self.disks.push(endpoint.clone());
        NewDisk { uuid: DiskUuid::from_random(self.machine.env(0).random_id()), endpoint, capacity_bytes: 0 }
    }

    fn format(&self, disk: &Endpoint, format: &FormatJson, topology: Option<&TopologyJson>) {
        self.machine.cancel_crash();
        self.machine.run(0, |env| async move {
            let path = disk.path().as_ref();
            format_disk(&env, path, None, format, topology, FormatMode::Overwrite, DiskSizes::Tiny)
                .await
                .unwrap();
        });
    }

    fn found_disk(&self, endpoint: &Endpoint) -> FoundDisk {
        let path = endpoint.path();
        let file = |name: &str| match self.machine.peek_file(format!("{path}/.buckets.sys/{name}")) {
            Ok(bytes) if !self.machine.disk(path).is_removed() => FoundFile::Bytes(bytes),
            _ => FoundFile::Absent,
        };
        FoundDisk { endpoint: endpoint.clone(), format: file("format.json"), topology: file("topology.json") }
    }
}

impl Deployment {
    /// Formats the disks of a site, and starts its nodes.
    pub fn found(simulation: &Simulation, setup: &Setup, site: usize) -> Deployment {
        let new_node = |number| {
            let machine = simulation.node(&format!("site{site}-node{number}"));
            machine.jump_wall_clock(1000 * setup.clock_offset(site));
            Node { machine, disks: Vec::new(), file: ClusterFile::first(), process: None }
        };
        let mut nodes = Vec::from_iter((0..setup.nodes).map(new_node));
        let count = setup.nodes * setup.disks;
        let disks = Vec::from_iter((0..count).map(|number| nodes[number % setup.nodes].new_disk()));
        let (data, parity) = [(1, 0), (1, 1), (2, 1)][count.min(3) - 1];
        let set = TopologySet::new(0, Coding::new(data, parity).unwrap(), disks.clone());
        let id = DeploymentId::from_random(nodes[0].machine.env(0).random_id());
        let founded = TopologyJson::found(id, vec![set], Some(setup.partitions as u16));
        let founded = TopologyJson { level: setup.level as u16, ..founded };

        let stores = Stores::start(&simulation.node("client").env(0), simulation.rng());
        let mut options = node_options(true, setup.queue);
        options.heal_after = Some(Duration::from_secs(30));
        options.pack_after = (setup.pack > 0).then(|| Duration::from_secs(setup.pack as u64));
        options.lifecycle_day = Duration::from_secs(setup.day as u64);
        options.limits.spread_bytes_min = SPREAD_BYTES_MIN;
        options.remotes = Some(stores.clone());
        let further_cores = setup.further_cores;
        let metrics = Arc::new(Metrics::new(1 + further_cores));
        let mut deployment = Deployment {
            nodes,
            stores,
            avoided: None,
            serves_set_up: false,
            founded,
            options,
            further_cores,
            metrics,
        };

        let sets = vec![Vec::from_iter(disks.iter().map(|disk| disk.uuid))];
        for (number, disk) in disks.iter().enumerate() {
            let format = FormatJson { sets: sets.clone(), ..deployment.format_of(disk.uuid) };
            deployment.nodes[number % setup.nodes].format(&disk.endpoint, &format, Some(&deployment.founded));
        }
        (0..setup.nodes).for_each(|node| deployment.start(node));
        deployment
    }

    fn format_of(&self, disk: DiskUuid) -> FormatJson {
        FormatJson {
            deployment: self.founded.deployment,
            disk,
            sets: Vec::new(),
            coding: self.founded.founding_coding,
            block_checksum: BlockChecksum::Xxh3,
            replaces: None,
        }
    }

    /// From their next start on, the nodes derive their master key from the secret.
    pub fn derive_master_keys(&mut self) {
        self.options.master_keys = None;
    }

    /// From their next start on, the nodes have these master keys, and keep the secret on their disks.
    pub fn keep_secret_on_disks(&mut self, master_keys: Arc<GivenMasterKeys>) {
        self.options.master_keys = Some(master_keys);
        self.options.stored_keys.has_secret = true;
    }

    /// Formats a disk that can be added.
    pub fn format_new_disk(&mut self, node: usize) -> NewDisk {
        let disk = self.nodes[node].new_disk();
        self.nodes[node].format(&disk.endpoint, &self.format_of(disk.uuid), None);
        disk
    }

    /// Replaces the disk `lost` with an empty disk at the same endpoint. The node must not be running.
    pub fn replace_disk(&self, node: usize, endpoint: &Endpoint, lost: DiskUuid) {
        let node = &self.nodes[node];
        let uuid = DiskUuid::from_random(node.machine.env(0).random_id());
        node.format(endpoint, &FormatJson { replaces: Some(lost), ..self.format_of(uuid) }, None);
    }

    pub fn start(&mut self, number: usize) {
        let node = &self.nodes[number];
        let found = Vec::from_iter(node.disks.iter().map(|disk| node.found_disk(disk)));
        // If no disk has a topology, the cluster file provides one.
        let assembly = assemble(&found).unwrap_or_else(|_| Assembly {
            deployment: self.founded.deployment,
            block_checksum: BlockChecksum::Xxh3,
            topology: self.founded.clone(),
            members: Vec::new(),
            refused: Vec::new(),
        });
        let cores = match self.further_cores {
            0 => 1,
            max => 1 + node.machine.env(0).random_u64() as usize % (max + 1),
        };
        let map =
            Arc::new(NodeMap::new(&assembly, node.disks[0].node(), cores, INLINE_BYTES_DEFAULT).unwrap());
        for (_, mapped) in map.nodes() {
            let other = self.nodes.iter().find(|other| other.machine.name() == mapped.host()).unwrap();
            mapped.set_address(SocketAddr::new(other.machine.ip(), PEER_PORT));
        }
        let machine = &node.machine;
        let listen = Some(SocketAddr::new(machine.ip(), PEER_PORT));
        let secrets = node.file.0.clone();
        let network = Network {
            listen,
            secrets,
            secret_file: Some(node.file.clone()),
            options: PeerOptions::default(),
        };
        let wakers = (0..cores).map(|core| machine.waker(core)).collect();
        let setups = node::connect(map.clone(), wakers, &self.options, Some(&network));
        let root_key = RootKey { access_key: ACCESS_KEY.to_owned(), secret_key: SECRET_KEY.to_owned() };
        let options =
            Options { root_key: Arc::new(ArcSwap::from_pointee(root_key)), ..options_of_site(machine) };
        let stores: Rc<[OnceCell<Store>]> = vec![OnceCell::new(); cores].into();
        for (core, setup) in setups.into_iter().enumerate() {
            let env = machine.env(core);
            let started = stores.clone();
            let metrics = self.metrics.clone();
            let options = options.clone();
            let report = Rc::new(Report { serves_set_up: self.serves_set_up, ..Report::default() });
            machine.env(core).spawn(async move {
                let store = node::start(env.clone(), setup).await.unwrap();
                let report = Box::new(SharedReport(report, env.clone()));
                let server = Server::new(env.clone(), store.clone(), report, metrics, core, options);
                server.spawn(env.listen(SocketAddr::from(([0, 0, 0, 0], S3_PORT))).unwrap(), None);
                server.work_on_jobs();
                started[core].get_or_init(|| store);
            });
        }
        self.nodes[number].process = Some(Process { crashes: machine.crashes(), map, stores });
    }

    /// Stops a running node as the daemon does on SIGTERM.
    pub fn stop(&self, number: usize) {
        let node = &self.nodes[number];
        let stores = Vec::from_iter(node.process().unwrap().stores.iter().filter_map(OnceCell::get));
        node.machine.run(0, async |_| {
            join_all(stores.iter().map(|store| store.wait_for_uploads(Duration::from_secs(300)))).await;
            join_all(stores.iter().map(|store| store.retire())).await;
            join_all(stores.iter().map(|store| store.close())).await;
        });
        node.machine.kill();
    }

    /// Ends the faults of the nodes, of their disks and links, and of the remote stores.
    pub fn end_faults(&mut self, simulation: &Simulation) {
        self.stores.set_mood(Mood::Working);
        self.avoided = None;
        for number in 0..self.nodes.len() {
            let Node { machine, disks, .. } = &self.nodes[number];
            machine.cancel_crash();
            self.nodes.iter().for_each(|other| simulation.heal(machine, &other.machine));
            for disk in disks.iter().map(|disk| machine.disk(disk.path())) {
                disk.heal();
                disk.restore();
            }
            if !self.nodes[number].is_running() {
                self.start(number);
            }
        }
    }

    /// The nodes that clients can use.
    pub fn usable_nodes(&self) -> Vec<usize> {
        let is_usable = |node: &usize| self.avoided != Some(*node) && self.nodes[*node].is_ready();
        (0..self.nodes.len()).filter(is_usable).collect()
    }

    /// Returns the newest topology that any node knows, including nodes that have crashed.
    pub fn topology(&self) -> Arc<TopologyJson> {
        let known = self.nodes.iter().filter_map(|node| Some(node.process.as_ref()?.map.topology()));
        known.max_by_key(|topology| topology.generation).unwrap()
    }

    /// The active set with this storage class.
    pub fn set_of(&self, class: &str) -> Option<u16> {
        let is_it =
            |set: &TopologySet| set.state == MemberState::Active && set.class.as_deref() == Some(class);
        self.topology().sets.iter().position(is_it).map(|set| set as u16)
    }

    /// Returns an error that names the unfinished topology work, if there is any.
    pub fn check_topology_is_at_rest(&self) -> Result<(), String> {
        let topology = self.topology();
        let is_out_of_service = |node: &Node| {
            node.process().is_none_or(|Process { map, .. }| {
                let mut disks = map.disks_of(map.own).filter(|(_, disk)| !disk.is_removed());
                disks.any(|(_, disk)| disk.state() != DiskState::InService)
            })
        };
        let work = [
            (self.nodes.iter().any(is_out_of_service), "a disk is not in service"),
            (topology.splits.left > 0, "partitions have yet to split"),
            (!topology.groups.new.is_empty(), "a new group has not opened"),
            (topology.moves().next().is_some(), "places move"),
            (
                topology.partitions.iter().any(|partition| partition.former.is_some()),
                "objects have a former code",
            ),
            (
                topology.disks().any(|(.., disk)| disk.state == MemberState::Draining),
                "a disk is being removed",
            ),
        ];
        work.iter().find(|(is_left, _)| *is_left).map_or(Ok(()), |(_, what)| Err((*what).to_owned()))
    }

    pub fn has_panicked(&self) -> bool {
        !self.metrics.to_text().lines().any(|line| line == "s3_panics_total 0")
    }
}
