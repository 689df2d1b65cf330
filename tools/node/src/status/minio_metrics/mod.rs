//! The series that MinIO serves at its metrics paths, so that its dashboards and alerts keep working.
//!
//! Invariants:
//! - An unknown value has no sample. A node that does not answer contributes no series of its own.
//! - The routes `Cluster`, `Node` and `Resource`, which by default need no token, never expose a bucket name.
//!   For `Cluster` and `Resource`, the answers of the other nodes are cached for a second and shared by all
//!   cores.
//! - The text is rendered on another thread, because it grows with the number of nodes, buckets and
//!   operations.

mod disks;
mod inodes;
mod page;
mod requests;
mod route;
mod system;
mod usage;

use crate::status::last_answer::{Asker, LastAnswer};
use crate::status::server_info::server_info;
use buckets_admin_api::SetInfo;
use buckets_engine::api::{BucketInfo, Usage};
use buckets_engine::figures::Totals;
use buckets_engine::map::NodeMap;
use buckets_engine::object::status::NodeStatus;
use buckets_engine::object::store::Store;
use buckets_env::{FairLock, SenderId};
use buckets_s3_core::server::Metrics;
use buckets_s3_core::server::telemetry::tally::RequestFigures;
use futures::FutureExt;
use futures::future::{OptionFuture, join3};
use inodes::{InodeReader, Inodes};
use page::{Page, Samples};
use route::Route;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use usage::BucketUsage;

const SURVEY_AGE_MAX: Duration = Duration::from_secs(1);

/// The metrics that only a node itself can collect. They are sent to other nodes as JSON, so a new field
/// needs a default.
#[derive(Deserialize, Serialize)]
struct NodeFigures {
    node: String,
    /// The value of the `server` label: the node's host and its S3 port.
    server: String,
    version: String,
    unix_ms: u64,
    requests: RequestFigures,
    totals: Option<Totals>,
    readings: system::Readings,
    inodes: BTreeMap<String, Inodes>,
}

/// The deployment-wide data that a scrape needs.
struct DeploymentState {
    status: NodeStatus,
    /// The [`NodeFigures`] of the other nodes, still encoded.
    others: Vec<Vec<u8>>,
    usage: Option<Vec<BucketUsage>>,
}

/// The metrics state that all cores of a node share.
#[derive(Clone, Default)]
pub(crate) struct SharedFigures {
    /// The node's start time. All cores must report the same value, because alerts interpret a change as a
    /// restart.
    started_unix_ms: Arc<OnceLock<u64>>,
    cluster_survey: LastAnswer<DeploymentState>,
    resource_survey: LastAnswer<DeploymentState>,
    inodes: Arc<InodeReader>,
}

/// Answers the scrapes on one core.
pub(crate) struct MinioMetrics {
    store: Store,
    map: Arc<NodeMap>,
    metrics: Arc<Metrics>,
    address: SocketAddr,
    started_unix_ms: u64,
    cluster_surveys: Asker<DeploymentState>,
    resource_surveys: Asker<DeploymentState>,
    inodes: Arc<InodeReader>,
    sender: SenderId,
    turn: FairLock,
}

impl MinioMetrics {
    /// Creates this core's handler, and starts answering other nodes' requests for this node's figures.
    /// `address` is where this node listens for S3.
    pub(crate) fn start(
        store: &Store,
        map: Arc<NodeMap>,
        metrics: Arc<Metrics>,
        address: SocketAddr,
        shared: SharedFigures,
    ) -> Rc<Self> {
        let started = Rc::new(MinioMetrics {
            store: store.clone(),
            map,
            metrics,
            address,
            started_unix_ms: *shared.started_unix_ms.get_or_init(|| store.env().unix_millis()),
            cluster_surveys: Asker::new(shared.cluster_survey),
            resource_surveys: Asker::new(shared.resource_survey),
            inodes: shared.inodes,
            sender: SenderId { user: store.env().random_u64(), ..SenderId::NODE },
            turn: FairLock::default(),
        });
        let weak = Rc::downgrade(&started);
        store.collect_figures_with(Rc::new(move |path: String| {
            let metrics = weak.upgrade();
            let collect = async move {
                let figures = metrics?.own_figures(Route::from_path(&path)?).await?;
                serde_json::to_vec(&figures).ok().map(Into::into)
            };
            collect.boxed_local()
        }));
        started
    }

    /// Renders the metrics for `path`. Returns `None` if the path is not a MinIO metrics path, or if the
    /// node is too busy to report its state. `buckets` has all buckets, or is `None` if their usage is not known.
    pub(crate) async fn scrape(
        &self,
        path: &str,
        buckets: Option<&[(Arc<BucketInfo>, Usage)]>,
    ) -> Option<String> {
        let route = Route::from_path(path)?;
        let env = self.store.env();
        let unshared = Asker::new(LastAnswer::default());
        let surveys = match route {
            Route::Cluster => &self.cluster_surveys,
            Route::Resource => &self.resource_surveys,
            _ => &unshared,
        };
        let ask = self.survey(&route, path, buckets).map(|survey| survey.ok_or(())).boxed_local();
        let survey = surveys.answer(SURVEY_AGE_MAX, || env.now(), ask).await.ok()?;
        let own = self.own_figures(route.clone()).await?;
        let age = env.now().since(survey.at);
        self.compute(move || write(route, &survey.content, own, age)).await
    }

    /// Runs `work` on a compute thread, one job at a time. Each sender's compute queue is short, so scrapes
    /// wait on a lock here, where they neither overflow the queue nor displace the node's own work.
    async fn compute<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> Option<T> {
        let _turn = self.turn.lock().await;
        self.store.env().compute(self.sender, work).await.ok()
    }

    async fn survey(
        &self,
        route: &Route,
        path: &str,
        buckets: Option<&[(Arc<BucketInfo>, Usage)]>,
    ) -> Option<DeploymentState> {
        let store = &self.store;
        let status =
            async { if route.has_all_disks() { store.status_of_all().await } else { store.status().await } };
        let others = OptionFuture::from(route.has_all_nodes().then(|| store.figures_of_others(path)));
        let usage = OptionFuture::from(match buckets {
            Some(buckets) if route.has_usage() => {
                Some(usage::collect(store, buckets, route.may_name_buckets()))
            }
            _ => None,
        });
        let (status, others, usage) = join3(status, others, usage).await;
        let others = others.into_iter().flatten().map(Vec::from).collect();
        Some(DeploymentState { status: status.ok()?, others, usage })
    }

    async fn own_figures(&self, route: Route) -> Option<NodeFigures> {
        if route.may_name_buckets() {
            self.metrics.forget_deleted_buckets(&|name| self.store.look_at_bucket(name, |_| ()).is_some());
        }
        let totals = self.store.totals().await;
        let unix_ms = self.store.env().unix_millis();
        let started_unix_ms = self.started_unix_ms;
        let server = self.server_label();
        let map = self.map.clone();
        let metrics = self.metrics.clone();
        let inodes = match route {
            Route::Node | Route::Resource | Route::V3(_) => {
                self.inodes.read(self.store.env(), map.clone()).await
            }
            _ => BTreeMap::new(),
        };
        let collect = move || NodeFigures {
            node: map.own_node().name.clone(),
            server,
            version: buckets_env::release::version().to_owned(),
            unix_ms,
            requests: metrics.request_figures(&|bucket| route.has_requests_to(bucket)),
            totals,
            readings: system::read(started_unix_ms, unix_ms),
            inodes,
        };
        self.compute(collect).await
    }

    fn server_label(&self) -> String {
        let port = self.address.port();
        match self.map.own_node().name.rsplit_once(':') {
            Some((host, _)) => format!("{host}:{port}"),
            None if self.address.ip().is_unspecified() => format!("127.0.0.1:{port}"),
            None => self.address.to_string(),
        }
    }
}

fn write(route: Route, survey: &DeploymentState, own: NodeFigures, age: Duration) -> String {
    let sets = server_info(&survey.status).sets;
    let mut page = Page::new(route);
    write_deployment(&mut page.unlabelled().and(["server", ""], &own.server), survey, &sets, age);
    let others = survey.others.iter().filter_map(|json| serde_json::from_slice::<NodeFigures>(json).ok());
    let nodes: Vec<NodeFigures> = std::iter::once(own).chain(others).collect();
    for node in &nodes {
        // Containers on one host may have the same S3 port, so the node name is used instead if the `server`
        // label is not unique.
        let is_unique = nodes.iter().filter(|other| other.server == node.server).count() == 1;
        let server = if is_unique { &node.server } else { &node.node };
        write_node(&mut page.unlabelled().and(["server"; 2], server), &survey.status, &sets, node);
    }
    page.into_text()
}

fn write_deployment(out: &mut Samples<'_>, survey: &DeploymentState, sets: &[SetInfo], age: Duration) {
    let route = out.route().clone();
    if matches!(route, Route::Cluster | Route::Node | Route::V3(_)) {
        disks::write_node_counts(out, &survey.status);
    }
    if matches!(route, Route::Node | Route::V3(_)) {
        disks::write_parity(out, sets);
    }
    if matches!(route, Route::Cluster | Route::V3(_)) {
        disks::write_cluster(out, &survey.status, sets);
    }
    let Some(buckets) = &survey.usage else { return };
    if route != Route::Buckets {
        usage::write_sums(out, buckets, age);
    }
    if route.may_name_buckets() {
        usage::write_buckets(out, buckets, age);
    }
}

fn write_node(out: &mut Samples<'_>, status: &NodeStatus, sets: &[SetInfo], node: &NodeFigures) {
    let route = out.route().clone();
    requests::write_buckets(out, &node.requests);
    if matches!(route, Route::Cluster | Route::Node | Route::V3(_)) {
        requests::write_node(out, &node.requests);
        out.with(["version"; 2], &node.version).gauge(
            ["software_version_info", ""],
            "The release of Buckets.",
            0,
        );
        if let Some(totals) = &node.totals
            && status.nodes.len() > 1
        {
            requests::write_traffic_between_nodes(out, totals);
        }
    }
    if matches!(route, Route::Cluster | Route::V3(_)) {
        system::write_process(out, &node.readings);
        if let Some(totals) = &node.totals {
            requests::write_repairs(out, totals, node.unix_ms);
        }
    }
    if matches!(route, Route::Node | Route::Resource | Route::V3(_)) {
        disks::write_node(out, status, sets, &node.node, &node.inodes);
    }
    if matches!(route, Route::Resource | Route::V3(_)) {
        system::write_machine(out, &node.readings);
    }
}
