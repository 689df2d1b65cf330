//! A node with its disks and its S3 server, and a client on another node, in the simulator.

use crate::client::Client;
use arc_swap::ArcSwap;
use buckets_admin_api::{
    Activity, DrainState, FlushMode, NodeInfo, PartitionsInfo, ScrubChange, ScrubChanged, ServerInfo,
    StopCheck, TopologyChange, TopologyMoves, Verdict,
};
use buckets_disk::FormatMode;
use buckets_engine::api::ObjectError;
use buckets_engine::encryption::MasterKeys;
use buckets_engine::format;
use buckets_engine::format::DiskSizes;
use buckets_engine::map::{INLINE_BYTES_DEFAULT, NodeMap};
use buckets_engine::node::{self, NodeOptions, ScrubOptions};
use buckets_engine::object::store::Store;
use buckets_env::sim::{DiskFaults, SimDisk, SimNode, Simulation};
use buckets_env::{Env, Stream};
use buckets_ring::assembly::{Assembly, Member};
use buckets_ring::coding::Coding;
use buckets_ring::format::{BlockChecksum, FormatJson};
use buckets_ring::id::{DeploymentId, DiskUuid};
use buckets_ring::topology::{NewDisk, TopologyJson, TopologySet};
use buckets_s3_core::server::{Limits, Metrics, NodeAdmin, Options, RootKey, Serves};
use buckets_s3_services::Server;
use futures::FutureExt;
use futures::future::LocalBoxFuture;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::Future;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

pub const ACCESS_KEY: &str = "root-access";
pub const SECRET_KEY: &str = "root-secret-key";
/// The code is 1+1: each disk has a copy of every chunk.
const DISKS: [&str; 2] = ["/disk0", "/disk1"];
/// The document that enables versioning on a bucket.
pub const VERSIONED: &str = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
/// The length of a day for lifecycle rules in these tests.
pub const DAY: Duration = Duration::from_secs(60);

/// Handles to the simulated server and its store, passed to each test.
#[derive(Clone)]
pub struct Fixture {
    /// The environment of the server's core.
    pub env: Env,
    pub store: Store,
    pub server: Server,
    pub report: Rc<Report>,
    pub root_key: Arc<ArcSwap<RootKey>>,
    metrics: Arc<Metrics>,
    server_node: SimNode,
    client_node: SimNode,
}

/// The state that the fake `NodeAdmin` reports. Tests set its fields.
#[derive(Default)]
pub struct Report {
    pub unready: RefCell<Option<String>>,
    pub draining: Cell<bool>,
    pub generation: Cell<u64>,
    pub nodes: RefCell<Vec<NodeInfo>>,
    /// If set, this list replaces `nodes` when the node is drained.
    pub nodes_once_drained: RefCell<Option<Vec<NodeInfo>>>,
    /// The verdict to report. `None` reports `Verdict::Safe`.
    pub verdict: Cell<Option<Verdict>>,
    /// If true, requests for `/ready` panic.
    pub has_bug: Cell<bool>,
    /// If true, the server treats root's requests as the requests of the node's own set-up.
    pub serves_set_up: bool,
}

pub struct SharedReport(pub Rc<Report>, pub Env);

impl NodeAdmin for SharedReport {
    fn serves_set_up(&self) -> bool {
        self.0.serves_set_up
    }
    fn ready(&self) -> Result<(), String> {
        assert!(!self.0.has_bug.get(), "a bug for a test");
        self.0.unready.borrow().clone().map_or(Ok(()), Err)
    }
    fn info(&self, _: Duration) -> LocalBoxFuture<'_, Result<ServerInfo, ObjectError>> {
        let info = ServerInfo {
            version: String::new(),
            deployment_id: DeploymentId::from_bytes([1; 16]),
            generation: 1,
            level: Some(1),
            can_finish_upgrade: false,
            deployment_key: None,
            uptime_seconds: 0,
            verdict: self.0.verdict.get().unwrap_or(Verdict::Safe),
            summary: String::new(),
            attention: Vec::new(),
            not_ready: None,
            nodes: self.0.nodes.borrow().clone(),
            sets: Vec::new(),
            partitions: PartitionsInfo::default(),
            moves: 0,
            moves_wait_for: Vec::new(),
            moves_lack_space_on: Vec::new(),
            moves_wait_until: None,
            waiting_disks: 0,
            recoded: Vec::new(),
            recoding_waits_for: Vec::new(),
            throttle: Default::default(),
            keeps_reserve: false,
            repairs: None,
            unreadable: Vec::new(),
            key_service_failures: Vec::new(),
            events_dropped: 0,
            set_aside_events: BTreeMap::new(),
            damage: Default::default(),
            late_targets: Vec::new(),
            failing_work: Vec::new(),
            machines: Vec::new(),
            expirations: None,
            backlogs: Vec::new(),
            cached_bytes: 0,
            remotes: Vec::new(),
            sites: Vec::new(),
            flush: FlushMode::Always,
            lacks_only_flushes: false,
            last_backup: None,
            sftp: None,
            is_as_minio: None,
            judgement: None,
            migrations: BTreeMap::new(),
        };
        async { Ok(info) }.boxed_local()
    }
    fn activity(&self, age_max: Duration) -> LocalBoxFuture<'_, Result<Activity, ObjectError>> {
        let activity = Activity { age_ms: age_max.as_millis() as u64, ..Activity::default() };
        async { Ok(activity) }.boxed_local()
    }
    fn drain<'a>(&'a self, node: &'a str, draining: bool) -> LocalBoxFuture<'a, Result<(), ObjectError>> {
        async move {
            if node != "n1:9100" {
                return Err(ObjectError::Conflict(format!("there is no node `{node}`")));
            }
            self.1.sleep(Duration::from_millis(100)).await;
            self.0.draining.set(draining);
            if let Some(nodes) = self.0.nodes_once_drained.take() {
                self.0.nodes.replace(nodes);
            }
            Ok(())
        }
        .boxed_local()
    }
    fn stop_check<'a>(&'a self, node: &'a str) -> LocalBoxFuture<'a, Result<StopCheck, ObjectError>> {
        let is_draining = self.0.draining.get();
        let check = StopCheck {
            drain: if is_draining { DrainState::Drained } else { DrainState::NotDrained },
            is_needed: false,
            effect: format!("reads and writes continue without {node}"),
            writes_tolerate: Some(1),
            reads_tolerate: Some(1),
        };
        async { Ok(check) }.boxed_local()
    }
    fn change_scrubs(&self, _: ScrubChange) -> LocalBoxFuture<'_, ScrubChanged> {
        async { ScrubChanged { unreached: vec!["n2:9100/d1".to_owned()] } }.boxed_local()
    }
    fn moves(&self) -> LocalBoxFuture<'_, TopologyMoves> {
        let generation = self.0.generation.get();
        async move { TopologyMoves { generation, ..TopologyMoves::default() } }.boxed_local()
    }
    fn change_topology(
        &self,
        change: TopologyChange,
        is_dry_run: bool,
    ) -> LocalBoxFuture<'_, Result<TopologyMoves, ObjectError>> {
        async move {
            if let TopologyChange::RemoveSet { .. } = change {
                return Err(ObjectError::Conflict("set 0 is the only active set".to_owned()));
            }
            let generation = self.0.generation.get() + 1;
            if !is_dry_run {
                self.0.generation.set(generation);
            }
            Ok(TopologyMoves { generation, ..TopologyMoves::default() })
        }
        .boxed_local()
    }
    fn metrics(&self) -> LocalBoxFuture<'_, String> {
        async { "buckets_disks 4\n".to_owned() }.boxed_local()
    }
}

impl Fixture {
    /// A new connection to the server.
    pub async fn connect(&self) -> Stream {
        self.try_connect().await.unwrap()
    }

    /// Starts a server for websites under `web.org`, and returns a connection to it.
    pub async fn connect_to_websites(&self) -> Stream {
        self.connect_to(Serves::Websites).await
    }

    /// Starts another server, and returns a connection to it.
    pub async fn connect_to(&self, serves: Serves) -> Stream {
        self.connect_with(Options { serves, domains: vec!["web.org".to_owned()], ..Options::default() }).await
    }

    /// Starts another server with these options, and returns a connection to it.
    pub async fn connect_with(&self, options: Options) -> Stream {
        let env = self.env.clone();
        let store = self.store.clone();
        let report = Box::new(SharedReport(self.report.clone(), env.clone()));
        let server = Server::new(env, store, report, self.metrics.clone(), 0, options);
        server.spawn(self.env.listen(SocketAddr::from(([0, 0, 0, 0], 9080))).unwrap(), None);
        self.connect_again().await
    }

    /// Opens another connection to the server that [`Fixture::connect_to`] started.
    pub async fn connect_again(&self) -> Stream {
        self.client_node.connect(SocketAddr::new(self.server_node.ip(), 9080)).await.unwrap()
    }

    /// Opens a new connection to the server. Returns the kind of error if the server refuses it.
    pub async fn try_connect(&self) -> Result<Stream, ErrorKind> {
        let address = SocketAddr::new(self.server_node.ip(), 9000);
        self.client_node.connect(address).await.map_err(|error| error.kind())
    }

    /// How many connections have ended with a panic.
    pub fn panics(&self) -> u64 {
        self.metric("s3_panics_total")
    }

    /// The value of a metric without labels.
    pub fn metric(&self, name: &str) -> u64 {
        let text = self.metrics.to_text();
        text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')).unwrap().parse().unwrap()
    }

    pub fn client_address(&self) -> String {
        self.client_node.ip().to_string()
    }

    /// A client with root's keys on a new connection.
    pub async fn client(&self) -> Client {
        self.client_on(self.connect().await)
    }

    /// Returns a client with the given keys on a new connection.
    pub async fn client_of(&self, access_key: &str, secret_key: &str) -> Client {
        Client::new(self.env.clone(), self.connect().await, access_key, secret_key)
    }

    /// A client with root's keys on this connection.
    pub fn client_on(&self, stream: Stream) -> Client {
        Client::new(self.env.clone(), stream, ACCESS_KEY, SECRET_KEY)
    }

    /// Returns the stored body of an object, or `None` if there is no such object.
    pub async fn stored(&self, bucket: &str, key: &str) -> Option<Vec<u8>> {
        let object = match self.store.open(bucket, key, None).await {
            Err(ObjectError::NoSuchKey) => return None,
            opened => opened.unwrap(),
        };
        let size = object.info().size;
        let mut body = Vec::new();
        let mut blocks = object.read(0..size);
        while let Some(block) = blocks.next().await.unwrap() {
            body.extend_from_slice(&block);
        }
        Some(body)
    }

    pub fn disk(&self, number: u8) -> SimDisk {
        self.server_node.disk(path_of(number))
    }

    pub fn disks(&self) -> [SimDisk; 2] {
        DISKS.map(|path| self.server_node.disk(path))
    }

    /// Sends the head of a request whose reads from the disks take `factor` times longer than normal.
    pub async fn send_with_slow_reads(&self, client: &mut Client, head: &[u8], factor: u32) {
        // First waits until all writes have finished, because slow writes would make the partition lose its
        // leader. Bucket usage is recorded 24 times per `DAY`, so the wait ends half-way between two such
        // records.
        let interval_ms = DAY.as_millis() as u64 / 24;
        let rest_ms = interval_ms - self.env.unix_millis() % interval_ms;
        self.env.sleep(Duration::from_millis(interval_ms + rest_ms + interval_ms / 2)).await;
        let faults = DiskFaults { slow_factor: factor, ..DiskFaults::default() };
        self.disks().iter().for_each(|disk| disk.faults(faults));
        client.write(head).await;
        self.env.sleep(Duration::from_millis(100)).await;
        self.disks().iter().for_each(SimDisk::heal);
    }

    /// Flips a bit in each copy of `content` on the disks.
    pub fn damage(&self, content: &[u8]) {
        for (path, disk) in DISKS.into_iter().zip(self.disks()) {
            let is_damaged = self.server_node.files(path).iter().any(|file| {
                let bytes = self.server_node.peek_file(file).unwrap();
                memchr::memmem::find(&bytes, content).is_some_and(|at| disk.flip_byte(file, at as u64, 1))
            });
            assert!(is_damaged, "{path} has no copy");
        }
    }
}

/// Returns limits that are small enough for a test to reach.
pub fn small_limits() -> Limits {
    Limits {
        connections_max: 4,
        in_flight_max: 2,
        slow_transfers_max: 0,
        busy_caller_percent_min: 10,
        document_bytes_max: 200 << 10,
        response_bytes_max: 1 << 20,
        query_bytes_max: 768 << 20,
        head_timeout: Duration::from_secs(5),
        idle_timeout: Duration::from_secs(20),
        body_timeout: Duration::from_secs(10),
        response_timeout: Duration::from_secs(20),
        body_bytes_per_second_min: 1000,
        body_grace: Duration::from_secs(30),
        linger_timeout: Duration::from_secs(1),
        batch_step: Duration::from_millis(20),
        access_log_every: Duration::from_secs(60),
        last_uses_every: Duration::from_secs(60),
    }
}

/// Runs `test` against a server with the default options, once for each of several seeds. Each seed splits
/// the network traffic into different pieces.
pub fn with_server<F: Future<Output = ()>>(test: impl Fn(Fixture) -> F) {
    for seed in 0..3 {
        with_options(seed, Options::default(), &test);
    }
}

/// Runs `test` as [`with_server`] does, with a client that has created `/bucket`.
pub fn with_bucket<F: Future<Output = ()>>(test: impl Fn(Fixture, Client) -> F) {
    with_server(async |fixture| {
        let mut client = fixture.client().await;
        client.put("/bucket", "").await.expect(200);
        test(fixture, client).await;
    });
}

/// Runs `test` against a server with these options.
pub fn with_options<F: Future<Output = ()>>(seed: u64, options: Options, test: impl Fn(Fixture) -> F) {
    with_coding(seed, Coding::new(1, 1).unwrap(), options, test);
}

/// Runs `test` against a server with these options and the erasure code `coding`, on as many disks as the
/// code needs.
pub fn with_coding<F: Future<Output = ()>>(
    seed: u64,
    coding: Coding,
    options: Options,
    test: impl Fn(Fixture) -> F,
) {
    let machines = Machines::new(seed, coding);
    let fixture = machines.start(options);
    machines.run(test(fixture.clone()));
    assert!(
        fixture.panics() == 0 || fixture.report.has_bug.get(),
        "a request has panicked: the log says where"
    );
}

fn path_of(disk: u8) -> String {
    format!("/disk{disk}")
}

/// A simulated server node with formatted disks, which can crash and restart, and a second node for its
/// clients.
pub struct Machines {
    pub simulation: Rc<Simulation>,
    pub server_node: SimNode,
    client_node: SimNode,
    assembly: Assembly,
    /// Whether the node has a master key. Without a master key, no body can be encrypted with the deployment
    /// key.
    pub has_master_key: bool,
    /// The maximum number of notifications that may wait for one target in a partition.
    pub events_waiting_max: usize,
    /// The limits of the engine.
    pub limits: buckets_engine::limits::Limits,
}

impl Machines {
    pub fn new(seed: u64, coding: Coding) -> Machines {
        Machines::within(&Rc::new(Simulation::new(seed)), "server", coding)
    }

    /// Creates a deployment in a shared `simulation`. All deployments of one simulation use the same client
    /// node.
    pub fn within(simulation: &Rc<Simulation>, name: &str, coding: Coding) -> Machines {
        Machines::at_level(simulation, name, coding, buckets_ring::topology::LEVEL_NEWEST)
    }

    /// Like `within`, but formats the disks at the format level `level`.
    pub fn at_level(simulation: &Rc<Simulation>, name: &str, coding: Coding, level: u16) -> Machines {
        let server_node = simulation.node(name);
        let client_node = simulation.node("client");
        let assembly = format_disks(simulation, &server_node, coding, level);
        let simulation = simulation.clone();
        let events_waiting_max = node::EVENTS_WAITING_MAX;
        let limits = buckets_engine::limits::Limits::SMALL;
        Machines {
            simulation,
            server_node,
            client_node,
            assembly,
            has_master_key: false,
            events_waiting_max,
            limits,
        }
    }

    /// Starts the engine and a server.
    pub fn start(&self, options: Options) -> Fixture {
        let env = self.server_node.env(0);
        let store = start_engine(self);
        let root_key = RootKey { access_key: ACCESS_KEY.to_owned(), secret_key: SECRET_KEY.to_owned() };
        let root_key = Arc::new(ArcSwap::from_pointee(root_key));
        let options = Options { root_key: root_key.clone(), ..options };
        let report = Rc::new(Report::default());
        let shared = Box::new(SharedReport(report.clone(), env.clone()));
        let metrics = Arc::new(Metrics::new(1));
        let server = Server::new(env.clone(), store.clone(), shared, metrics.clone(), 0, options);
        server.spawn(env.listen(SocketAddr::from(([0, 0, 0, 0], 9000))).unwrap(), None);
        server.work_on_jobs();
        self.simulation.run_for(Duration::from_millis(1));
        let server_node = self.server_node.clone();
        let client_node = self.client_node.clone();
        Fixture { env, store, server, report, root_key, metrics, server_node, client_node }
    }

    /// Runs `clients` to completion on the client node.
    pub fn run(&self, clients: impl Future<Output = ()>) {
        self.client_node.run(0, |_| clients);
    }
}

/// Formats the disks of a node with one core.
fn format_disks(simulation: &Simulation, node: &SimNode, coding: Coding, level: u16) -> Assembly {
    let mut random = simulation.rng();
    let mut id = || {
        let mut bytes = [0; 16];
        random.fill(&mut bytes);
        bytes
    };
    let deployment = DeploymentId::from_random(id());
    let new_disk = |number| {
        let path = path_of(number);
        node.disk(&path);
        NewDisk { uuid: DiskUuid::from_random(id()), endpoint: path.parse().unwrap(), capacity_bytes: 0 }
    };
    let disks: Vec<NewDisk> = (0..coding.n()).map(new_disk).collect();
    let topology = TopologyJson::found(deployment, vec![TopologySet::new(0, coding, disks.clone())], Some(1));
    let topology = TopologyJson { level, ..topology };
    let block_checksum = BlockChecksum::Xxh3;
    node.run(0, |env| async move {
        let sets = vec![disks.iter().map(|disk| disk.uuid).collect()];
        let mut members = Vec::new();
        for NewDisk { uuid: disk, endpoint, .. } in disks {
            let format =
                FormatJson { deployment, disk, sets: sets.clone(), coding, block_checksum, replaces: None };
            let path = endpoint.path().as_ref();
            format::format_disk(&env, path, None, &format, Some(&topology), FormatMode::New, DiskSizes::Tiny)
                .await
                .unwrap();
            members.push(Member { endpoint, disk, topology_is_current: true });
        }
        Assembly { deployment, block_checksum, topology, members, refused: Vec::new() }
    })
}

/// The options of a small node.
pub fn node_options(has_master_key: bool, events_waiting_max: usize) -> NodeOptions {
    let master_keys = if has_master_key { vec![[9; 32]] } else { Vec::new() };
    NodeOptions {
        cache_bytes: Some(1 << 20),
        disk_sizes: DiskSizes::Tiny,
        hard_disks: false,
        sizing: Default::default(),
        upload_age_max: None,
        heal_after: None,
        pack_after: None,
        unpacked_bytes_max: node::UNPACKED_BYTES_MAX,
        rebalance_every: None,
        scrub: ScrubOptions { every: None, bytes_per_second_max: 1 },
        lifecycle_day: DAY,
        versions: node::VERSIONS,
        limits: buckets_engine::limits::Limits::SMALL,
        master_keys: MasterKeys::new(master_keys).map(|keys| Arc::new(keys.into())),
        stored_keys: Default::default(),
        key_service: None,
        remotes: None,
        events_waiting_max,
        drops_events: false,
        always_encrypts: false,
        maintains: true,
    }
}

/// Starts a node with one core, and waits until it takes requests.
fn start_engine(machines: &Machines) -> Store {
    let Machines { server_node: node, assembly, has_master_key, events_waiting_max, .. } = machines;
    let options =
        NodeOptions { limits: machines.limits, ..node_options(*has_master_key, *events_waiting_max) };
    node.run(0, |env| async move {
        let map = Arc::new(NodeMap::new(assembly, None, 1, INLINE_BYTES_DEFAULT).unwrap());
        let setup = node::connect(map, vec![node.waker(0)], &options, None).remove(0);
        let store = node::start(env.clone(), setup).await.unwrap();
        while store.ready().is_err() {
            env.sleep(Duration::from_millis(1)).await;
        }
        store
    })
}

/// Returns a request for `/metrics` with a token of root.
pub fn metrics_request() -> String {
    let token = buckets_s3_core::protocol::s3::auth::metrics_token::create(ACCESS_KEY, SECRET_KEY, i64::MAX);
    format!("GET /metrics HTTP/1.1\r\nHost: h\r\nAuthorization: Bearer {token}\r\n\r\n")
}
