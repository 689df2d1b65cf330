//! The node operations that the front end needs besides objects: readiness, metrics, and everything that
//! operators see and change through the admin API.

use crate::flush_mode;
use crate::minio_cli::remove_master_keys;
use crate::status::concern_builder::{concern, count};
use crate::status::last_answer::{Answer, Asker, LastAnswer};
use crate::status::metrics::{
    certificate_expiry, metrics, of_backup, of_flushes, of_future_snapshots, of_links, of_lock_clock,
    of_volume,
};
use crate::status::minio_metrics::MinioMetrics;
use crate::status::replace_command::OwnAccess;
use crate::status::server_info::{awaits_only_leaders, disk_usages, server_info};
use crate::status::{
    broken_links, certificates, changed_nodes, health_summary, master_key, needed_disks, sftp, stop_check,
    workers,
};
use crate::text::age::duration;
use crate::topology::{change, file_systems, kept_chunks, recode, refusal};
use crate::volume::{FormerVolume, Volume};
use arc_swap::{ArcSwap, ArcSwapOption};
use buckets_admin_api::{
    Activity, Concern, DrainState, LatencyCount, NewDiskSettings, NodeActivity, ScrubChange, ScrubChanged,
    ServerInfo, Severity, SftpInfo, StopCheck, TopologyChange, TopologyMoves, Verdict, Workers,
};
use buckets_engine::api::{BucketInfo, ObjectError, Usage};
use buckets_engine::map::{DiskState, NodeMap};
use buckets_engine::message;
use buckets_engine::object::status::{DiskStatus, NodeStatus};
use buckets_engine::object::store::Store;
use buckets_env::DiskSpace;
use buckets_peer::Tls;
use buckets_ring::id::DiskUuid;
use buckets_ring::plan::Change;
use buckets_ring::{BlockChecksum, TopologyJson};
use buckets_s3_core::server::{NodeAdmin, duration_bounds};
use buckets_tls::ServedCertificates;
use futures::FutureExt;
use futures::future::LocalBoxFuture;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// The pauses between repeated status queries while newly elected leaders have not reported their repair
/// state yet. Their sum is longer than the election timeout.
const NEW_LEADER_PAUSES_MS: [u64; 6] = [50, 100, 200, 400, 600, 650];

/// A lag of the object lock clock is reported once it reaches an hour. Tests shorten the day, and thus the
/// hour, so this lower bound keeps a mere restart from being reported as a lag.
const LAG_SHOWN_MIN: Duration = Duration::from_secs(15);

/// The options of `StoreAdmin`, which are the same on all cores.
#[derive(Clone)]
pub(crate) struct StoreAdminOptions {
    pub(crate) last_status: LastAnswer<NodeStatus>,
    /// The TLS configuration for connections to other nodes.
    pub(crate) tls: Option<Tls>,
    /// The certificates for HTTPS connections from clients.
    pub(crate) https: Option<ServedCertificates>,
    /// Whether this node started with disks that the other nodes do not know yet. Such a node reports that it
    /// is not ready.
    pub(crate) is_joining: bool,
    /// Advice for the operator, set if this node started with empty disks.
    pub(crate) empty_start: Option<String>,
    pub(crate) map: Arc<NodeMap>,
    /// How long requests in progress may take to finish at shutdown.
    pub(crate) shutdown: Duration,
    /// Whether steps of [`crate::daemon::set_up`] are still running.
    pub(crate) is_setting_up: Arc<AtomicBool>,
    /// Whether this is the loopback server that the set-up steps use.
    pub(crate) serves_set_up: bool,
    /// The concerns that the set-up steps have reported.
    pub(crate) set_up_concerns: Arc<ArcSwap<Vec<Concern>>>,
    /// The value of [`flush_mode::Decision::is_after_crash`] at this start. If it is set, `bucketsctl info`
    /// warns about possible damage.
    pub(crate) is_after_crash: bool,
    pub(crate) block_checksum: BlockChecksum,
    /// The text of the cluster file, if the node stores that file on its disks.
    pub(crate) cluster_text: Arc<ArcSwapOption<String>>,
    pub(crate) sftp: Option<Arc<buckets_sftp::Status>>,
    pub(crate) volume: Option<Arc<Volume>>,
    pub(crate) former_volume: Option<Arc<FormerVolume>>,
    pub(crate) own_access: OwnAccess,
    pub(crate) is_gateway: bool,
    /// The file in a data folder from which the node has taken root's keys at its start.
    pub(crate) stored_root_keys: Option<std::path::PathBuf>,
}

/// Implements the node's admin operations on one core.
pub(crate) struct StoreAdmin {
    store: Store,
    /// Caches the deployment's status, because each fresh status costs a request to every node.
    statuses: Asker<NodeStatus>,
    options: StoreAdminOptions,
    minio_metrics: Rc<MinioMetrics>,
}

impl StoreAdmin {
    pub(crate) fn new(
        store: Store,
        options: StoreAdminOptions,
        minio_metrics: Rc<MinioMetrics>,
    ) -> StoreAdmin {
        store.check_space_with(change::check_space);
        StoreAdmin { store, statuses: Asker::new(options.last_status.clone()), options, minio_metrics }
    }

    async fn status(&self, age_max: Duration) -> Result<Arc<Answer<NodeStatus>>, ObjectError> {
        let env = self.store.env();
        self.statuses.answer(age_max, || env.now(), self.store.status_of_all()).await
    }

    /// Like [`StoreAdmin::status`], but if the only problem is that newly elected leaders have not reported
    /// their repairs yet, briefly waits for them.
    async fn settled_status(&self, age_max: Duration) -> Result<Arc<Answer<NodeStatus>>, ObjectError> {
        let env = self.store.env();
        let is_early = |answer: &Arc<Answer<NodeStatus>>| awaits_only_leaders(&answer.content);
        ask_until_settled(age_max, |age_max| self.status(age_max), is_early, |pause| env.sleep(pause)).await
    }

    async fn concern_of_future_snapshots(&self) -> Option<Concern> {
        let snapshots = self.store.count_future_snapshots().await;
        let title = format!(
            "a clock was ahead, or is behind now: {} dated in the future",
            count(snapshots, "snapshot")
        );
        let detail = "their contents are correct; schedules continue, and remove their own snapshots in turn; \
         `bucketsctl snapshot list` shows the dates, and `bucketsctl snapshot remove` removes a snapshot";
        (snapshots > 0).then(|| concern(Severity::Note, title, detail))
    }

    async fn concern_of_lock_clock(&self) -> Option<Concern> {
        let lag = self.store.lock_clock_lag().await;
        let title = format!("the clock of locks and lifecycle rules is {} behind", duration(lag.as_secs()));
        let detail = "this clock stops while the deployment is off, and catches up by 3 hours for each day that the \
         deployment runs; explicit dates of retentions and rules are delayed by up to this lag; the \
         days of rules and default retentions are delayed only by downtime after the write";
        let hour = Duration::from_millis(self.store.day_ms() / 24);
        (lag >= hour.max(LAG_SHOWN_MIN)).then(|| concern(Severity::Note, title, detail))
    }

    fn concerns_of_flushes(&self) -> impl Iterator<Item = Concern> {
        let advice = "use this only for data that can be made again; to end it for good, restart the node with `--flush always`";
        let of_crash = || concern(Severity::Warning, flush_mode::AFTER_CRASH, flush_mode::DAMAGE);
        let of_mode = || concern(Severity::Note, "writes are flushed in the background", advice);
        self.options
            .is_after_crash
            .then(of_crash)
            .into_iter()
            .chain(self.store.flushes_in_background().then(of_mode))
    }

    async fn disks(&self) -> Result<Vec<DiskStatus>, ObjectError> {
        let status = self.store.status_of_all().await?;
        Ok(status.sets.into_iter().flat_map(|set| set.disks).collect())
    }
}

/// Calls `ask`, and calls it again after each pause in [`NEW_LEADER_PAUSES_MS`] for as long as `is_early` is
/// true for the answer. `ask` receives the maximum age that its answer may have.
async fn ask_until_settled<T, E, Asked: Future<Output = Result<T, E>>, Slept: Future>(
    age_max: Duration,
    ask: impl Fn(Duration) -> Asked,
    is_early: impl Fn(&T) -> bool,
    sleep: impl Fn(Duration) -> Slept,
) -> Result<T, E> {
    let mut answer = ask(age_max).await?;
    for pause in NEW_LEADER_PAUSES_MS.map(Duration::from_millis) {
        if !is_early(&answer) {
            break;
        }
        sleep(pause).await;
        answer = ask(age_max.min(pause)).await?;
    }
    Ok(answer)
}

/// Returns the bytes used by chunks on each disk that has reported this figure.
fn stored_bytes(disks: &[DiskStatus]) -> BTreeMap<DiskUuid, u64> {
    disks.iter().filter_map(|disk| Some((disk.uuid, disk.stored_bytes?))).collect()
}

/// Returns the numbers of the disks whose state satisfies `is_in`.
fn numbers_in(
    topology: &TopologyJson,
    disks: &[DiskStatus],
    is_in: impl Fn(DiskState) -> bool,
) -> BTreeSet<u16> {
    let found: BTreeSet<DiskUuid> =
        disks.iter().filter(|disk| is_in(disk.state)).map(|disk| disk.uuid).collect();
    topology.disks().filter(|(.., disk)| found.contains(&disk.uuid)).map(|(.., disk)| disk.number).collect()
}

/// Returns the space for chunks on each disk. The total is the bytes used by chunks plus the free bytes,
/// which is less than the file system's size if it also holds other files.
pub(crate) fn spaces_for_chunks(disks: &[DiskStatus]) -> BTreeMap<DiskUuid, DiskSpace> {
    let space = |disk: &DiskStatus| {
        let free_bytes = disk.space?.free_bytes;
        let stored_bytes = disk.stored_bytes?;
        Some((disk.uuid, DiskSpace { free_bytes, total_bytes: free_bytes + stored_bytes }))
    };
    disks.iter().filter_map(space).collect()
}

impl NodeAdmin for StoreAdmin {
    fn ready(&self) -> Result<(), String> {
        if let Some(advice) = &self.options.empty_start {
            return Err(advice.clone());
        }
        if self.options.is_joining {
            return Err(
                "this node waits until its disks are known to other nodes: new ones have to be added (`bucketsctl set add` or `disk add`)"
                    .to_owned(),
            );
        }
        if self.options.map.is_own_node_removed() {
            return Err("this node was removed from the deployment, and can be stopped".to_owned());
        }
        self.store.ready()?;
        if self.options.is_gateway && self.store.lacks_key_of_secrets() {
            return Err("this gateway lacks the master key that decrypts the secret keys of users".to_owned());
        }
        if self.options.is_setting_up.load(Ordering::SeqCst) {
            return Err(
                "this node still creates buckets and users for its start: its log says what it waits for"
                    .to_owned(),
            );
        }
        let ahead_ms = self.store.clock_error_ms();
        if ahead_ms != 0 {
            let direction = if ahead_ms > 0 { "ahead of" } else { "behind" };
            let seconds = ahead_ms.unsigned_abs() / 1000;
            return Err(format!(
                "the clock of this node is {seconds} s {direction} the other nodes' clocks: correct it"
            ));
        }
        // Broken links are ignored on the set-up port, because the set-up only needs a quorum.
        if !self.options.serves_set_up {
            self.store.check_links()?;
        }
        if self.store.is_draining() {
            Err("this node is drained: it still serves requests, but is about to be stopped (`bucketsctl node undrain` reverts \
                         this)"
                .to_owned())
        } else {
            Ok(())
        }
    }

    fn serves_set_up(&self) -> bool {
        self.options.serves_set_up
    }

    fn sftp(&self) -> Option<SftpInfo> {
        self.options.sftp.as_deref().map(sftp::info)
    }

    fn complete_commands(&self, info: &mut ServerInfo, reached_at: &str) {
        self.options.own_access.complete(info, reached_at);
    }

    fn info(&self, age_max: Duration) -> LocalBoxFuture<'_, Result<ServerInfo, ObjectError>> {
        async move {
            let answer = self.settled_status(age_max).await?;
            let status = &answer.content;
            let wait_until = status.topology.moves_wait_until(self.store.env().unix_millis());
            let moves_wait_until = wait_until.map(|minute| minute.to_string());
            let info = server_info(status);
            // The status is complete only if all nodes have answered, because an unresponsive node may know
            // of pending repairs.
            let is_complete = status.nodes.iter().all(|node| node.report.is_some());
            let links = self.store.broken_links();
            let missing_key = master_key::of_missing_key(&self.store, status);
            let stored_key = master_key::of_stored_key(&self.store, status);
            let is_well = is_complete
                && links.is_empty()
                && info.key_service_failures.is_empty()
                && missing_key.is_none()
                && self.store.check_seal().is_ok()
                && stored_key.is_none();
            let verdict = if is_well { info.verdict } else { info.verdict.max(Verdict::Degraded) };
            let not_ready = self.ready().err();
            let mut info =
                health_summary::explained(ServerInfo { verdict, not_ready, moves_wait_until, ..info });
            if let Some(why) = self.options.map.why_level_is_not_raised() {
                // The usual advice is left out, because none of its commands works at an old format level.
                let summary = "the format level is not raised yet".to_owned();
                let attention = vec![concern(Severity::Critical, &summary, why)];
                return Ok(ServerInfo { summary, attention, can_finish_upgrade: false, ..info });
            }
            broken_links::explain(&mut info, &links);
            if let Some(concern) = stored_key {
                info.summary = format!("{}; {}", concern.title, info.summary);
                info.attention.push(concern);
            }
            info.attention.extend(changed_nodes::concerns(&self.options.map));
            let now_unix_s = self.store.env().unix_millis() / 1000;
            info.attention.extend(certificates::concerns(status, now_unix_s));
            needed_disks::correct_advice(&self.store, &self.options.map, &mut info.attention).await;
            info.attention.sort_by_key(|concern| concern.severity);
            if let Some(volume) = &self.options.volume {
                volume.refresh_audit(&self.store).await;
                info.attention.extend(volume.concerns(&self.store));
            }
            info.attention.extend(missing_key);
            info.attention
                .extend(master_key::of_root_keys(&self.store, self.options.stored_root_keys.as_deref()));
            info.attention.extend(master_key::of_keys_set_aside(self.store.count_keys_set_aside()));
            info.attention.extend(self.concerns_of_flushes());
            info.attention.extend(self.options.sftp.iter().flat_map(|status| sftp::concerns(status)));
            info.attention.extend(self.concern_of_future_snapshots().await);
            info.attention.extend(self.concern_of_lock_clock().await);
            info.attention.extend(self.options.set_up_concerns.load().iter().cloned());
            info.attention.extend(self.options.volume.iter().flat_map(|volume| volume.concerns_of_start()));
            info.attention
                .extend(self.options.former_volume.iter().filter_map(|former| former.left_out.clone()));
            Ok(info)
        }
        .boxed_local()
    }

    fn remove_stored_keys(&self) -> LocalBoxFuture<'_, Result<(), ObjectError>> {
        async move {
            let map = self.options.map.clone();
            let retired = self.store.stored_keys().clone();
            let flushes_in_background = self.store.flushes_in_background();
            let remove = move || {
                // The new key record must be durable before the files are deleted. Otherwise, a power failure
                // could bring back a record that only a deleted key decrypts.
                if flushes_in_background {
                    rustix::fs::sync();
                }
                remove_master_keys(&map, &retired)
            };
            let removed = self.store.compute(remove).await;
            removed.map_err(|_| ObjectError::SlowDown)?.map_err(ObjectError::Conflict)
        }
        .boxed_local()
    }

    fn workers<'a>(
        &'a self,
        node: Option<&'a str>,
        age_max: Duration,
    ) -> LocalBoxFuture<'a, Result<Workers, ObjectError>> {
        async move {
            let answer = self.status(age_max).await?;
            let nodes =
                answer.content.nodes.iter().filter(|known| node.is_none_or(|name| name == known.name));
            let nodes: Vec<_> = nodes.map(|node| (node.name.as_str(), node.report.as_ref())).collect();
            match node {
                Some(name) if nodes.is_empty() => Err(ObjectError::Conflict(format!(
                    "there is no node `{name}`; `bucketsctl node list` shows the names"
                ))),
                _ => Ok(workers::of_nodes(nodes)),
            }
        }
        .boxed_local()
    }

    fn activity(&self, age_max: Duration) -> LocalBoxFuture<'_, Result<Activity, ObjectError>> {
        async move {
            let answer = self.status(age_max).await?;
            let age = self.store.env().now().since(answer.at);
            let age_ms = u64::try_from(age.as_millis()).unwrap_or(u64::MAX);
            let mut activity = Activity { age_ms, ..Activity::default() };
            let has_names = answer.content.nodes.len() > 1;
            for node in &answer.content.nodes {
                let name = has_names.then(|| node.name.clone());
                match &node.report {
                    Some(report) => activity.nodes.push(NodeActivity {
                        cpu_micros: report.cpu_us,
                        cores: node.cores,
                        ..node_activity(name, &report.activity)
                    }),
                    None => activity.silent_nodes.extend(name),
                }
            }
            Ok(activity)
        }
        .boxed_local()
    }

    fn drain<'a>(&'a self, node: &'a str, draining: bool) -> LocalBoxFuture<'a, Result<(), ObjectError>> {
        self.store.drain(node, draining).boxed_local()
    }

    fn stop_check<'a>(&'a self, node: &'a str) -> LocalBoxFuture<'a, Result<StopCheck, ObjectError>> {
        async move {
            let mut info = self.info(Duration::ZERO).await?;
            broken_links::discount_ends(&mut info, &self.store.broken_links(), node);
            match info.nodes.iter().find(|known| known.name == node) {
                Some(known) => {
                    let mut check = stop_check::stop_check(&info, known);
                    if let DrainState::Uploading { wait_seconds, .. } = &mut check.drain {
                        *wait_seconds = Some(self.options.shutdown.as_secs());
                    }
                    Ok(check)
                }
                None => Err(ObjectError::Conflict(format!(
                    "there is no node `{node}`; write host:port as the cluster file does"
                ))),
            }
        }
        .boxed_local()
    }

    fn change_scrubs(&self, change: ScrubChange) -> LocalBoxFuture<'_, ScrubChanged> {
        let change = match change {
            ScrubChange::Start => message::ScrubChange::Start,
            ScrubChange::Pause => message::ScrubChange::Pause,
            ScrubChange::Resume => message::ScrubChange::Resume,
        };
        async move { ScrubChanged { unreached: self.store.change_scrubs(change).await } }.boxed_local()
    }

    fn moves(&self) -> LocalBoxFuture<'_, TopologyMoves> {
        async {
            let disks = self.disks().await.unwrap_or_default();
            change::moves_left(&self.store.topology(), &stored_bytes(&disks))
        }
        .boxed_local()
    }

    fn is_abandoned_on_volume(&self, bucket: &str) -> bool {
        self.options.volume.as_ref().is_some_and(|volume| volume.is_abandoned(bucket))
    }

    fn is_from_volume(&self, bucket: &str) -> bool {
        match &self.options.volume {
            Some(volume) => volume.has_brought(bucket),
            None => self
                .options
                .former_volume
                .iter()
                .flat_map(|former| &former.buckets)
                .any(|name| name == bucket),
        }
    }

    fn before_change(&self) -> Result<(), String> {
        match &self.options.volume {
            // The volume has to record the first change by a client, after which its conversion can no longer
            // start over. Changes by the set-up steps do not count, because a new first start would repeat
            // them.
            Some(volume) if !self.options.serves_set_up => volume.before_change(),
            _ => Ok(()),
        }
    }

    fn new_disk_settings(&self) -> Option<NewDiskSettings> {
        let cluster_file = self.options.cluster_text.load().as_deref().cloned();
        Some(NewDiskSettings { block_checksum: self.options.block_checksum, cluster_file })
    }

    fn change_topology(
        &self,
        change: TopologyChange,
        is_dry_run: bool,
    ) -> LocalBoxFuture<'_, Result<TopologyMoves, ObjectError>> {
        async move {
            if let Some(why) = self.options.map.why_level_is_not_raised() {
                return Err(ObjectError::Conflict(why));
            }
            // Fetch the status of the disks first, because that may wait for other nodes. The checks below
            // then see the state immediately before the change.
            let status = self.store.status_of_all().await?;
            let disks: Vec<DiskStatus> = status.sets.iter().flat_map(|set| set.disks.clone()).collect();
            let spaces = spaces_for_chunks(&disks);
            let stored = stored_bytes(&disks);
            let numbers = |is_in: fn(DiskState) -> bool| numbers_in(&self.store.topology(), &disks, is_in);
            // A disk that is rebuilding its damaged chunk table counts as unavailable too, because any of its
            // chunks may be missing.
            let silent = numbers(|state| {
                matches!(state, DiskState::Absent | DiskState::Fenced | DiskState::Rebuilding)
            });
            let missing = numbers(|state| !state.is_in_service());
            // Check the root group before the checks that suggest `--accept-loss`, because that flag cannot
            // help if the root group cannot continue.
            match &change {
                TopologyChange::LoseDisks { disks, accept_loss } => {
                    self.store.check_recovery(disks, *accept_loss).await?;
                }
                _ => self.store.check_root_has_majority().await?,
            }
            change::check_given_up(&change, &self.store.topology(), &silent)
                .map_err(ObjectError::Conflict)?;
            let draining =
                |disk: &u16| kept_chunks::is_being_emptied(&self.store.topology(), *disk, &missing);
            let is_held = |disk: &u16| kept_chunks::has_copied_all(&self.store.topology(), *disk);
            // The operator is repeating the command for disks that are already being removed, typically to
            // accept the loss of damaged objects that block the removal. No new topology change is needed.
            if let TopologyChange::RemoveDisks { disks, accept_loss } = &change
                && !disks.is_empty()
                && disks.iter().all(draining)
                && (*accept_loss || disks.iter().all(is_held))
            {
                if *accept_loss && !is_dry_run {
                    kept_chunks::accept_loss(&self.store, disks).await?;
                }
                return Ok(change::moves_left(&self.store.topology(), &stored));
            }
            let accepts_loss = matches!(change, TopologyChange::RemoveDisks { accept_loss: true, .. });
            let given_up = change::given_up(&change, &self.store.topology(), &missing);
            match self.store.check_dispensable(&given_up).await {
                Ok(()) => {}
                // Allow a reversible change even though `check_dispensable` could not determine whether
                // objects need the disks. A partition without a majority may be unable to answer until this
                // change has been made.
                Err(ObjectError::Unavailable(_))
                    if change::is_reversible(&change, &self.store.topology()) => {}
                Err(error) => {
                    let why = refusal::of_unknown_need(&change, &error, &self.store.topology(), &given_up);
                    let why = why.unwrap_or_else(|| change::with_way_on(&change, error));
                    return Err(ObjectError::Conflict(why));
                }
            }
            if let TopologyChange::LoseDisks { disks, accept_loss: true } = &change {
                if is_dry_run {
                    // A dry run checks here whether the lost partitions could be abandoned. A real run of
                    // `bucketsctl recover` makes the same checks in its later requests.
                    self.store.check_giving_up(disks)?;
                } else {
                    self.store.refound_root(disks).await?;
                }
            }
            let change = match change {
                TopologyChange::Rebalance {} => {
                    let plan = self.store.plan_rebalancing().await;
                    Change::Rebalance(
                        plan.map_err(|error| refusal::of_rebalancing(error, &self.store.topology()))?,
                    )
                }
                TopologyChange::FinishUpgrade {} => {
                    let level = self.store.level_after_upgrade().await?;
                    if level > self.store.topology().level {
                        self.store.check_stored_key_for_upgrade()?;
                    }
                    Change::RaiseLevel { level }
                }
                change => {
                    let throttle = self.store.topology().throttle;
                    change::planned(change, throttle).map_err(ObjectError::Conflict)?
                }
            };
            let before = self.store.topology();
            let after = match before.after(&change) {
                Ok(after) => after,
                Err(error) => {
                    let why = refusal::of_missing_disk(&change, &error, &before, &missing)
                        .unwrap_or_else(|| refusal::of_plan(&error, &before));
                    return Err(kept_chunks::explain_refusal(&self.store, &missing, why).await);
                }
            };
            let leaving = kept_chunks::leaving_disks(&before, &after, &missing);
            if !accepts_loss {
                kept_chunks::check_emptied(&self.store, &after, &leaving).await?;
            }
            recode::check_space(&before, &after, &spaces).map_err(ObjectError::Conflict)?;
            change::check_reserve(&change, &before, &after, &disk_usages(&before, &disks))
                .map_err(ObjectError::Conflict)?;
            let split = change::after_splits_and_share(&change, &after);
            let partitions_after_splits = split.as_ref().map(|split| split.partitions.len() as u64);
            let generation = after.generation;
            let after = split.unwrap_or(after);
            let mut moves = match &change {
                Change::Rebalance(plan) => change::moves_of_plan(&after, plan, &missing),
                _ => change::moves_of_change(&after, &stored, &missing),
            };
            change::check_moves(&change, &moves, &after, &spaces, &missing).map_err(ObjectError::Conflict)?;
            change::check_reported(&change, &moves, &after, &spaces).map_err(ObjectError::Conflict)?;
            let file_systems = file_systems::find(self.store.env(), &status, &after).await;
            moves.outcome = change::outcome(&change, &before, &after, &file_systems);
            if partitions_after_splits.is_some() {
                (moves.generation, moves.partitions_after_splits) = (generation, partitions_after_splits);
            }
            if is_dry_run {
                self.store.check_change(&change)?
            } else {
                // Report the generation that was actually committed, because the root group may have made
                // other changes first, or found nothing to change.
                moves.generation = self.store.change_topology(change).await?.generation;
            }
            if accepts_loss && !is_dry_run {
                // Errors are ignored. If a node misses the acceptance of the loss and objects still need its
                // disk, `bucketsctl info` asks the operator to repeat the command.
                let _ = kept_chunks::accept_loss(&self.store, &leaving).await;
            }
            Ok(moves)
        }
        .boxed_local()
    }

    fn minio_metrics<'a>(
        &'a self,
        path: &'a str,
        buckets: Option<&'a [(Arc<BucketInfo>, Usage)]>,
    ) -> LocalBoxFuture<'a, String> {
        self.minio_metrics.scrape(path, buckets).map(Option::unwrap_or_default).boxed_local()
    }

    fn metrics(&self) -> LocalBoxFuture<'_, String> {
        async {
            match self.store.status().await {
                Ok(status) => {
                    metrics(&status)
                        + &certificate_expiry(self.options.tls.as_ref(), self.options.https.as_ref())
                        + &of_flushes(&self.store)
                        + &of_links(&self.store)
                        + &self.options.sftp.as_ref().map(|status| status.metrics()).unwrap_or_default()
                        + &of_backup(&self.store)
                        + &of_future_snapshots(self.store.count_future_snapshots().await)
                        + &of_lock_clock(self.store.lock_clock_lag().await)
                        + &of_volume(self.options.volume.as_deref(), &self.store)
                }
                Err(_) => String::new(),
            }
        }
        .boxed_local()
    }
}

fn node_activity(node: Option<String>, activity: &buckets_engine::activity::Activity) -> NodeActivity {
    let counts = duration_bounds().zip(activity.durations.iter().copied());
    NodeActivity {
        node,
        uptime_seconds: activity.uptime_ms / 1000,
        cpu_micros: None,
        cores: None,
        requests: activity.requests,
        client_errors: activity.client_errors,
        server_errors: activity.server_errors,
        bytes_received: activity.received_bytes,
        bytes_sent: activity.sent_bytes,
        latency_micros: counts.map(|(up_to, count)| LatencyCount { up_to, count }).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::future::ready;
    use std::cell::Cell;

    #[test]
    fn info_waits_up_to_two_seconds_for_new_leaders() {
        for (settled_ms, expected_ms) in [(0, 0), (100, 150), (60_000, 2000)] {
            let now = Cell::new(Duration::ZERO);
            let last = Cell::new(Duration::ZERO);
            // An answer is the time at which it was given. The last one is repeated while it is young enough.
            let ask = |age_max: Duration| {
                if now.get() - last.get() >= age_max {
                    last.set(now.get());
                }
                ready(Ok::<Duration, ()>(last.get()))
            };
            let is_early = |at: &Duration| *at < Duration::from_millis(settled_ms);
            let sleep = |pause: Duration| {
                now.set(now.get() + pause);
                ready(())
            };
            let answer = ask_until_settled(Duration::from_secs(5), ask, is_early, sleep).now_or_never();
            let expected = Duration::from_millis(expected_ms);
            assert_eq!((answer, now.get()), (Some(Ok(expected)), expected));
        }
    }
}
