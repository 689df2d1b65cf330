//! `bucketsctl local torture`: tests whether a cluster loses data under injected faults.
//!
//! A cluster is started in a new directory. Clients write and read through all of its nodes and check every
//! response ([`client`], [`history`]), while faults are injected one after another ([`plan`], [`inject`]).
//! The next fault only begins when the previous one is over, everything is repaired, and every node accepts
//! writes. At the end all nodes are restarted, every object is read through each node, and all records and
//! chunks are verified as by `bucketsctl verify`.
//!
//! Invariants:
//! - Only a newly created directory is used, and only processes that this run started receive signals.
//! - No process is left behind, whether the run succeeds, fails or is interrupted.
//! - "Nothing was lost" is only reported after everything has been read back and verified.

mod client;
mod history;
mod inject;
mod meter;
mod plan;

pub use client::Loss;
pub use inject::InjectError;
pub use meter::{Period, Totals};
pub use plan::FaultKind;

use crate::local::directory::{LocalCluster, Wanted};
use crate::local::{LocalError, lifecycle, process};
use crate::verification::verify;
use buckets_admin_api::Verdict;
use buckets_client::{AdminClient, AdminClientError};
use buckets_tools_node::config::REGION_DEFAULT;
use buckets_tools_node::keys::credentials::{self, CredentialsError};
use buckets_tools_node::topology::node_loss;
use buckets_tools_node::verdict::Exit;
use client::{ReadBack, Workload};
use inject::Injector;
use meter::millis;
use plan::{Fault, Planner, Shape};
use serde::Serialize;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};
use std::{fs, io, thread};

const CLIENTS: usize = 8;
/// A client switches to another node if it gets no response within this time.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
/// The time after a fault within which everything has to be safe again.
const SAFE_MAX: Duration = Duration::from_secs(300);
const SAFE_POLL: Duration = Duration::from_millis(500);
/// Time limit for the final read-back. An object that is still unreadable after this time counts as lost.
const READ_BACK_MAX: Duration = Duration::from_secs(60);
/// Time limit for the final verification to come out clean. It needs retries, because replicas have to catch
/// up after the restart, and overwritten data is still being removed.
const VERIFY_MAX: Duration = Duration::from_secs(120);
const VERIFY_RETRY: Duration = Duration::from_secs(1);
const CREATE_BUCKET_MAX: Duration = Duration::from_secs(60);
/// While disks are full, each node has to read and delete an object within this time.
const FULL_MAX: Duration = Duration::from_secs(20);
/// How often the live progress line is updated.
const LIVE_INTERVAL: Duration = Duration::from_millis(250);
/// How long clients work without a fault before each fault, to measure the normal request latency.
const CALM: Duration = Duration::from_secs(2);
/// The run's requested duration is the cap for each fault and for each calm period between faults. For very
/// short runs, the cap is raised to this value.
const PERIOD_MIN: Duration = Duration::from_secs(1);

#[derive(Clone, Debug)]
pub struct Settings {
    pub directory: PathBuf,
    pub wanted: Wanted,
    /// How long faults are injected. The run takes longer if that is needed to inject each kind of fault
    /// once.
    pub duration: Duration,
    pub seed: u64,
    /// The kinds of faults to inject. Must not be empty.
    pub faults: Vec<FaultKind>,
    /// Keep the directory even if nothing is wrong.
    pub keeps: bool,
}

/// An error that prevents a torture run from producing a report.
#[derive(Debug, thiserror::Error)]
pub enum TortureError {
    #[error("{} already exists, and the test only uses a new cluster; choose another directory with --dir", .0.display())]
    Exists(PathBuf),
    #[error(
        "{0} does not tolerate writes while a disk is lost; choose another --ec, or --faults kill,pause,kill-all"
    )]
    NoTolerance(buckets_ring::Coding),
    #[error(transparent)]
    Local(#[from] LocalError),
    #[error(transparent)]
    Credentials(#[from] CredentialsError),
    #[error(transparent)]
    Client(#[from] AdminClientError),
    #[error("{}: {error}", path.display())]
    File { path: PathBuf, error: io::Error },
}

/// One injected fault and its effect on clients.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct FaultReport {
    pub kind: FaultKind,
    /// What was done to which nodes or disks.
    pub what: String,
    /// When the fault began, in milliseconds since the clients started.
    pub began_ms: u64,
    pub lasted_ms: u64,
    /// Milliseconds from the start of the fault until the cluster was safe again. `null` if the run did not
    /// see the cluster become safe.
    pub safe_after_ms: Option<u64>,
    /// Errors and delays that clients saw from the start of the fault until the cluster was safe again.
    #[serde(flatten)]
    pub period: Period,
}

/// The overall result of a torture run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum Outcome {
    /// Every object was read back from every node, and the final verification found nothing wrong.
    NothingLost,
    /// Every object was read back from every node, but a fault could not be injected or ended, the cluster
    /// did not become safe again after a fault, a node exited by itself, or the final verification failed.
    NotSafe,
    /// Not everything was read back: the run was interrupted, or a node did not start.
    NotFinished,
    /// Something was lost, or a response was wrong.
    Lost,
}

impl From<Outcome> for Exit {
    fn from(outcome: Outcome) -> Exit {
        match outcome {
            Outcome::NothingLost => Exit::Ok,
            Outcome::NotFinished => Exit::Error,
            Outcome::NotSafe => Exit::Degraded,
            Outcome::Lost => Exit::AtRisk,
        }
    }
}

/// The final report of a torture run.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Report {
    pub outcome: Outcome,
    pub seed: u64,
    pub nodes: usize,
    /// Disks per node.
    pub disks: usize,
    pub erasure: String,
    /// How long clients worked.
    pub lasted_ms: u64,
    pub totals: Totals,
    /// How many keys were read back from every node at the end.
    pub keys_read_back: u64,
    /// How many chunks the final verification checked. `null` if the verification did not run or failed.
    pub verified_chunks: Option<u64>,
    /// Errors and delays that clients saw while no fault was active.
    pub calm: Period,
    pub faults: Vec<FaultReport>,
    pub losses: Vec<Loss>,
    /// What went wrong apart from data loss, if anything. For example, a fault could not be injected, the
    /// cluster did not become safe again after a fault, a node exited by itself or did not restart, or the
    /// final verification failed.
    pub not_safe: Option<String>,
    /// The directory with data and logs, if it still exists.
    pub directory: Option<PathBuf>,
}

/// A progress event of a torture run, to be displayed immediately.
pub enum Progress<'a> {
    /// A step before or after the faults, such as starting the cluster or reading objects back.
    Step(&'a str),
    /// Clients are working.
    Live {
        /// Description of the current fault or repair.
        what: &'a str,
        /// Counts of all requests so far.
        totals: Totals,
        /// Time since the clients started.
        elapsed: Duration,
    },
    /// A fault and the wait for recovery from it are over. Contains the report on that fault.
    Fault(&'a FaultReport),
}

/// Guard that kills all nodes that are still running when it is dropped.
struct Running(LocalCluster);

impl Drop for Running {
    fn drop(&mut self) {
        for number in lifecycle::all(&self.0) {
            // The error is ignored, because the node may not be running.
            let _ = lifecycle::kill(&self.0, &[number]);
        }
    }
}

/// Guard that stops the clients when it is dropped, even if the thread that injects faults panics.
struct EndClients<'a>(&'a Workload);

impl Drop for EndClients<'_> {
    fn drop(&mut self) {
        self.0.end();
    }
}

/// Runs the torture test on a new cluster.
///
/// `interrupts` counts the user's requests to stop. After the first request, the current fault is ended and
/// everything is still read back. After the second request, failed reads and a failed verification are not
/// retried.
pub fn run(
    settings: &Settings,
    interrupts: &AtomicUsize,
    progress: &mut dyn FnMut(Progress<'_>),
) -> Result<Report, TortureError> {
    match fs::symlink_metadata(&settings.directory) {
        Ok(_) => return Err(TortureError::Exists(settings.directory.clone())),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
        Err(error) => return Err(TortureError::File { path: settings.directory.clone(), error }),
    }
    process::daemon()?;
    let running = Running(LocalCluster::open_or_create(&settings.directory, &settings.wanted)?);
    let cluster = &running.0;
    let shape = shape(cluster, &settings.faults).inspect_err(|_| {
        // The directory was just created and holds no data, so remove it again.
        let _ = fs::remove_dir_all(&settings.directory);
    })?;
    let disk_faults = cluster.disk_faults();
    fs::write(&disk_faults, "{}").map_err(|error| TortureError::File { path: disk_faults, error })?;
    lifecycle::start(cluster, &lifecycle::all(cluster), &mut |line| progress(Progress::Step(line)))?;
    let (root, _) = credentials::find(|_| None, &cluster.cluster.credentials, &cluster.cluster.path)?;
    let nodes = cluster.nodes.iter().map(|node| {
        let client = AdminClient::new(&node.endpoint(), root.clone(), REGION_DEFAULT)?;
        Ok(client.with_answer_timeout(ANSWER_TIMEOUT))
    });
    let nodes: Vec<AdminClient> = nodes.collect::<Result<_, AdminClientError>>()?;
    let workload = Workload::new(nodes.clone(), CLIENTS, settings.seed);
    workload.prepare(Instant::now() + CREATE_BUCKET_MAX)?;

    let mut run = Run {
        workload: &workload,
        interrupts,
        progress,
        began: Instant::now(),
        until: Instant::now() + settings.duration,
        faults_min: settings.faults.len(),
        period_max: settings.duration.max(PERIOD_MIN),
        calm: Period::default(),
        faults: Vec::new(),
    };
    workload.meter.take_period();
    let mut injector = Injector::new(cluster, &nodes);
    let mut stuck = thread::scope(|scope| {
        let _end = EndClients(&workload);
        for client in 0..CLIENTS {
            let workload = &workload;
            scope.spawn(move || workload.run(client));
        }
        run.hurt(&mut injector, &mut Planner::new(settings.seed, &settings.faults, shape))
    });
    let lasted_ms = millis(run.began.elapsed());
    // Restart all nodes before reading back. Otherwise reads could be served from caches and hide damage on
    // the disks.
    let read = match injector.restart(&mut |line| (run.progress)(Progress::Step(line))) {
        Ok(ended) => {
            stuck = stuck.or(ended.map(|number| format!("node {number} ended by itself")));
            run.read_back()
        }
        // The read-back is skipped, because a failed read from a node that is not running would not prove
        // data loss.
        Err(error) => {
            stuck = stuck.or(Some(error.to_string()));
            ReadBack::default()
        }
    };
    let losses = workload.losses();
    let mut verified_chunks = None;
    if losses.is_empty() && read.is_complete && stuck.is_none() {
        // Verification requests can take longer than `ANSWER_TIMEOUT`, so they use a separate client.
        let verifier = AdminClient::new(&cluster.nodes[0].endpoint(), root.clone(), REGION_DEFAULT)?;
        match run.verify(&verifier) {
            Ok(chunks) => verified_chunks = Some(chunks),
            Err(why) => stuck = Some(why),
        }
    }
    let Run { calm, faults, .. } = run;
    let outcome = match (losses.is_empty(), read.is_complete, &stuck) {
        (false, ..) => Outcome::Lost,
        (true, false, _) => Outcome::NotFinished,
        (true, true, Some(_)) => Outcome::NotSafe,
        (true, true, None) => Outcome::NothingLost,
    };
    let nodes = shape.nodes;
    let erasure = cluster.cluster.coding.to_string();
    let is_kept = settings.keeps || outcome != Outcome::NothingLost;
    let directory = cluster.directory.clone();
    // Dropping the injector kills any node that an interrupted fault has added.
    drop(injector);
    if !is_kept {
        lifecycle::remove(cluster.clone())?;
    }
    drop(running);
    Ok(Report {
        outcome,
        seed: settings.seed,
        nodes,
        disks: shape.disks / nodes,
        erasure,
        lasted_ms,
        totals: workload.meter.totals(),
        keys_read_back: read.keys,
        verified_chunks,
        calm,
        faults,
        losses,
        not_safe: stuck,
        directory: is_kept.then_some(directory),
    })
}

/// Returns how many nodes and disks the cluster has, and how many of them may fail at the same time.
fn shape(cluster: &LocalCluster, faults: &[FaultKind]) -> Result<Shape, TortureError> {
    let coding = cluster.cluster.coding;
    let addresses = cluster.cluster.nodes();
    let shape = Shape {
        nodes: addresses.len(),
        nodes_tolerated: node_loss::failures(&cluster.cluster.topology(), &addresses).reads_and_writes,
        disks: addresses.iter().map(|node| cluster.cluster.disks_of(node).len()).sum(),
        disks_tolerated: usize::from(coding.write_failures_tolerated()),
    };
    let needs_disks =
        |fault: &FaultKind| !matches!(fault, FaultKind::Kill | FaultKind::Pause | FaultKind::KillAll);
    match shape.disks_tolerated {
        0 if faults.iter().any(needs_disks) => Err(TortureError::NoTolerance(coding)),
        _ => Ok(shape),
    }
}

/// The state of a torture run, which injects faults while the clients work.
struct Run<'a> {
    workload: &'a Workload,
    interrupts: &'a AtomicUsize,
    progress: &'a mut dyn FnMut(Progress<'_>),
    began: Instant,
    until: Instant,
    /// Minimum number of faults to inject, even if that exceeds the requested duration.
    faults_min: usize,
    /// Maximum duration of a fault or of a calm period. See [`PERIOD_MIN`].
    period_max: Duration,
    calm: Period,
    faults: Vec<FaultReport>,
}

impl Run<'_> {
    /// Injects faults until the time is up, data is lost or the user interrupts. If a fault or the recovery
    /// from it fails, stops early and returns the reason.
    fn hurt(&mut self, injector: &mut Injector<'_>, planner: &mut Planner) -> Option<String> {
        loop {
            self.pause(CALM.min(self.period_max), "all well");
            let calm = self.workload.meter.take_period();
            self.calm.add(&calm);
            let is_over = Instant::now() >= self.until && self.faults.len() >= self.faults_min;
            if self.is_ending() || is_over {
                return None;
            }
            let fault = planner.next();
            let what = injector.describe(&fault);
            let began = Instant::now();
            let mut report = FaultReport {
                kind: fault.kind,
                what: what.clone(),
                began_ms: millis(self.began.elapsed()),
                lasted_ms: 0,
                safe_after_ms: None,
                period: Period::default(),
            };
            let result = self.inject(injector, &fault, &what, &mut report);
            report.period = self.workload.meter.take_period();
            report.safe_after_ms = matches!(result, Ok(true)).then(|| millis(began.elapsed()));
            (self.progress)(Progress::Fault(&report));
            self.faults.push(report);
            match result {
                Ok(true) => {}
                Ok(false) => return None,
                Err(why) => return Some(why),
            }
        }
    }

    /// Injects one fault, ends it and waits for recovery. Returns `true` once the cluster is safe again, or
    /// `false` if the run is stopped first. An error explains why the fault or the recovery failed.
    fn inject(
        &mut self,
        injector: &mut Injector<'_>,
        fault: &Fault,
        what: &str,
        report: &mut FaultReport,
    ) -> Result<bool, String> {
        let began = Instant::now();
        let injected = injector.begin(fault);
        let mut refused = None;
        if injected.is_ok() {
            self.pause(fault.lasts.min(self.period_max), what);
            // Waits until the data has moved to the added disk, because ending the fault removes that disk
            // again.
            let adds = matches!(fault.kind, FaultKind::Grow | FaultKind::Join);
            if adds && !self.wait_until_safe(injector, what)? {
                return Ok(false);
            }
            // Full disks may cause writes to be refused, but reads and deletions must still work.
            if fault.kind == FaultKind::Full {
                refused = self.workload.read_and_delete_through_all(Instant::now() + FULL_MAX).err();
            }
        }
        // End the fault even if `begin` failed, because it may have been injected in part.
        let ended = injector.end(fault, &mut |line| self.show(&format!("{what}; {line}")));
        report.lasted_ms = millis(began.elapsed());
        injected.and(ended).map_err(|error| format!("{what}: {error}"))?;
        if let Some(error) = refused {
            return Err(format!("{what}: an object cannot be read or deleted: {error}"));
        }
        let is_safe = self.wait_until_safe(injector, what)?;
        if is_safe {
            injector.clean_up().map_err(|error| error.to_string())?;
        }
        Ok(is_safe)
    }

    /// Waits until the cluster is safe. Returns `false` if the run is stopped first. After `SAFE_MAX`, fails
    /// with the reason why the cluster is still not safe.
    fn wait_until_safe(&mut self, injector: &Injector<'_>, what: &str) -> Result<bool, String> {
        let until = Instant::now() + SAFE_MAX;
        // Two consecutive safe results are required, because the nodes may not have noticed the fault at the
        // first check.
        let mut times_safe = 0;
        while times_safe < 2 {
            if self.is_ending() {
                return Ok(false);
            }
            let not_writable = || self.workload.write_through_all().err().map(|error| error.to_string());
            match injector.why_not_safe().or_else(not_writable) {
                None => times_safe += 1,
                Some(why) if Instant::now() >= until => {
                    return Err(format!("{what}: not safe again after {} s: {why}", SAFE_MAX.as_secs()));
                }
                Some(why) => {
                    times_safe = 0;
                    self.show(&format!("{what}; {why}"));
                }
            }
            thread::sleep(SAFE_POLL);
        }
        Ok(true)
    }

    /// Waits for `duration` while showing progress. Returns early if the run is being stopped.
    fn pause(&mut self, duration: Duration, what: &str) {
        let until = Instant::now() + duration;
        while !self.is_ending() && Instant::now() < until {
            self.show(what);
            thread::sleep(LIVE_INTERVAL.min(until.saturating_duration_since(Instant::now())));
        }
    }

    fn show(&mut self, what: &str) {
        let totals = self.workload.meter.totals();
        let elapsed = self.began.elapsed();
        (self.progress)(Progress::Live { what, totals, elapsed });
    }

    /// Returns whether the run must stop, because the user interrupted it or data was lost. Stopping right
    /// after a loss preserves the logs and data that show what happened.
    fn is_ending(&self) -> bool {
        self.interrupts.load(Ordering::Relaxed) > 0 || self.workload.has_losses()
    }

    fn read_back(&mut self) -> ReadBack {
        (self.progress)(Progress::Step("reading everything back from every node"));
        let until = Instant::now() + READ_BACK_MAX;
        let workload = self.workload;
        let interrupts = self.interrupts;
        let all: Vec<ReadBack> = thread::scope(|scope| {
            let read = |client| workload.read_back(client, until, || interrupts.load(Ordering::Relaxed) > 1);
            let threads: Vec<_> = (0..CLIENTS).map(|client| scope.spawn(move || read(client))).collect();
            threads
                .into_iter()
                .map(|thread| thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
                .collect()
        });
        ReadBack {
            keys: all.iter().map(|read| read.keys).sum(),
            is_complete: all.iter().all(|read| read.is_complete),
        }
    }

    /// Verifies all records and chunks, retrying until nothing is wrong, and returns the number of chunks.
    /// Fails if findings remain after `VERIFY_MAX`, or immediately on a finding that must never occur.
    fn verify(&mut self, node: &AdminClient) -> Result<u64, String> {
        (self.progress)(Progress::Step("verifying all records and chunks"));
        let until = Instant::now() + VERIFY_MAX;
        loop {
            let (findings, is_final) = match verify(node, usize::MAX, &mut |_, _, _| ()) {
                Ok((_, report)) if report.verdict() == Verdict::Safe => return Ok(report.chunks),
                // Errors such as missing chunks are not retried. The verification has triggered their repair,
                // so a retry would hide them.
                Ok((_, report)) => (report.findings(), report.has_errors()),
                Err(error) => (error.to_string(), false),
            };
            if is_final || Instant::now() >= until || self.interrupts.load(Ordering::Relaxed) > 1 {
                return Err(format!("`bucketsctl verify` finds: {findings}"));
            }
            thread::sleep(VERIFY_RETRY);
        }
    }
}

/// Returns the directory to use if the user does not specify one.
pub(crate) fn default_directory(seed: u64) -> PathBuf {
    Path::new(&format!("buckets-torture-{seed}")).to_owned()
}
