//! `bucketsbench`: measures S3 servers, or the engine in this process.
//!
//! Invariants: rates and latencies only count requests with correct responses. Client and server are measured
//! over the same interval. The JSON output contains the command line that reproduces it.

mod engine_host;
mod event_loop;
mod exchange;
mod job;
mod measure;
mod null_server;
mod payload;
mod phase;
mod process_usage;
mod report;
#[cfg(test)]
mod tests;
mod upload;
mod workload;

use buckets_tools_node::content::Content;
use buckets_tools_node::text::escape::{Escaped, tell};
use clap::Parser;
use engine_host::{EngineError, EngineHost, Order};
use event_loop::Assignment;
use job::{Cli, Job, JobError, Target, Until};
use measure::{Live, Tally};
use phase::{Outcome, PhaseError, Schedule};
use report::{JobReport, Machine};
use serde::Serialize;
use std::ffi::OsString;
use std::io::{self, Write};
use std::net::TcpListener;
use std::process::ExitCode;
use std::sync::{Arc, mpsc};
use std::time::{Instant, SystemTime, UNIX_EPOCH};
use workload::{Flow, Window, Workload};

/// The most connections that are used to prepare the objects of a job, or to delete them.
const SETUP_CONNECTIONS: usize = 32;
/// Exit code if requests failed or responses were wrong.
const EXIT_FAILED_REQUESTS: u8 = 3;

/// Why a job could not run.
#[derive(Debug, thiserror::Error)]
enum BenchError {
    #[error(transparent)]
    Job(#[from] JobError),
    #[error(transparent)]
    Phase(#[from] PhaseError),
    #[error("cannot connect to {server}: {error}; is the server running there?")]
    Connect { server: String, error: io::Error },
    #[error("{0}; check the process id of the server")]
    Process(String),
    #[error("the bucket {bucket} could not be created: {reason}")]
    Bucket { bucket: String, reason: String },
    #[error("{name}: {stage} finished only {done} of {wanted} objects: {reason}")]
    Setup { name: String, stage: &'static str, done: u64, wanted: u64, reason: String },
    #[error("standard output: {0}")]
    Output(io::Error),
    #[error(transparent)]
    Engine(#[from] EngineError),
    #[error("the null server cannot serve on its address: {0}")]
    NullServer(io::Error),
}

/// Runs the command line of this process.
pub fn main() -> ExitCode {
    let raw: Vec<OsString> = std::env::args_os().collect();
    match Cli::parse_from(&raw).run(&raw, |name| std::env::var(name).ok(), &mut Escaped(io::stdout())) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::from(EXIT_FAILED_REQUESTS),
        // The reader has closed the pipe, as `head` does, which is not a failure.
        Err(BenchError::Output(error)) if error.kind() == io::ErrorKind::BrokenPipe => ExitCode::SUCCESS,
        Err(error) => {
            tell(format_args!("bucketsbench: {error}"));
            ExitCode::FAILURE
        }
    }
}

#[derive(Serialize)]
struct Report<'a> {
    machine: Machine,
    command: Vec<String>,
    unix_seconds: u64,
    jobs: &'a [JobReport],
}

/// The target of a job's requests: reachable S3 servers, or an engine that was started in this process.
enum Store {
    Servers,
    Engine { host: EngineHost, target: Target },
}

impl Store {
    /// The store for a job. `before` is the store of the previous job, which is reused if the target is the same engine.
    fn for_job(job: &Job, before: Option<Store>) -> Result<Store, BenchError> {
        match (before, &job.target) {
            (Some(Store::Engine { host, target }), wanted) if target == *wanted => {
                Ok(Store::Engine { host, target })
            }
            (before, wanted) => {
                if let Some(before) = before {
                    before.end();
                }
                Ok(match wanted {
                    Target::Servers => {
                        for server in &job.endpoint.servers {
                            event_loop::reach(server.address)
                                .map_err(|error| BenchError::Connect { server: server.to_string(), error })?;
                        }
                        Store::Servers
                    }
                    Target::Engine { dir, cores, cache_bytes } => {
                        let host = EngineHost::start(dir, *cores, *cache_bytes)?;
                        Store::Engine { host, target: wanted.clone() }
                    }
                })
            }
        }
    }

    fn end(self) {
        if let Store::Engine { host, .. } = self {
            host.end();
        }
    }
}

/// Identifies a group of objects that a job has created, so that later jobs can reuse them.
#[derive(PartialEq, Eq)]
struct KeySpace {
    place: String,
    bucket: String,
    stem: String,
    objects: u64,
    seed: u64,
}

impl Cli {
    /// Runs all jobs. Returns false if a job counted a failed request or a wrong response, or had no
    /// successful request.
    fn run(
        &self,
        raw: &[OsString],
        env: impl Fn(&str) -> Option<String> + Copy,
        out: &mut dyn Write,
    ) -> Result<bool, BenchError> {
        if let Some(address) = self.null_server {
            let listener = TcpListener::bind(address).map_err(BenchError::NullServer)?;
            let size = usize::try_from(self.args.size.most).unwrap_or(usize::MAX);
            return null_server::serve(&listener, size, self.args.congestion.as_deref())
                .map(|()| true)
                .map_err(BenchError::NullServer);
        }
        let unix_seconds = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let jobs = self.jobs(raw, env, unix_seconds.as_micros() as u64)?;
        let mut present = Vec::new();
        let mut reports = Vec::new();
        let mut store = None;
        for job in &jobs {
            let before = store.take();
            let report = job.run(store.insert(Store::for_job(job, before)?), &mut present)?;
            if !self.json {
                report.write(out).and_then(|()| out.flush()).map_err(BenchError::Output)?;
            }
            reports.push(report);
        }
        if let Some(store) = store {
            store.end();
        }
        if self.json {
            let command = raw.iter().map(|word| word.to_string_lossy().into_owned());
            let report = Report {
                machine: Machine::this(),
                command: without_secrets(command),
                unix_seconds: unix_seconds.as_secs(),
                jobs: &reports,
            };
            serde_json::to_writer_pretty(&mut *out, &report)
                .map_err(|error| BenchError::Output(error.into()))?;
            writeln!(out).map_err(BenchError::Output)?;
        }
        Ok(reports.iter().all(JobReport::is_clean))
    }
}

/// The command line without secret keys.
fn without_secrets(words: impl Iterator<Item = String>) -> Vec<String> {
    let mut secret_follows = false;
    let hide = |word: String| {
        let hidden = std::mem::replace(&mut secret_follows, word == "--secret-key");
        match () {
            () if hidden => "***".to_owned(),
            () if word.starts_with("--secret-key=") => "--secret-key=***".to_owned(),
            () => word,
        }
    };
    words.map(hide).collect()
}

impl Job {
    /// Creates the bucket, prepares the objects, measures, and deletes the objects if `--cleanup` is set.
    /// `present` lists the objects that earlier jobs have left, and is updated for later jobs.
    fn run(&self, store: &Store, present: &mut Vec<KeySpace>) -> Result<JobReport, BenchError> {
        for pid in &self.server_pids {
            process_usage::ProcessUsage::for_pid(*pid)
                .map_err(|error| BenchError::Process(format!("process {pid}: {error}")))?;
        }
        self.create_bucket(store)?;
        let space = KeySpace {
            place: self.place(),
            bucket: self.endpoint.bucket.clone(),
            stem: self.stem.clone(),
            objects: self.objects,
            seed: self.seed,
        };
        if self.prepare && !present.contains(&space) {
            self.set_up(store, Flow::PutOnce, self.objects, "preparing")?;
        }
        // This job may change objects with the same key prefix (`stem`), so objects that earlier jobs left
        // there cannot be reused.
        present.retain(|other| {
            (&other.place, &other.bucket, &other.stem) != (&space.place, &space.bucket, &space.stem)
        });

        let begin = Instant::now();
        let measure_from = begin + self.warmup;
        let (until, operations_max) = match self.until {
            Until::After(runtime) => (Some(measure_from + runtime), None),
            Until::Operations(count) => (None, Some(count)),
        };
        let window = Window { measure_from, until };
        let connections = (self.numjobs, self.iodepth);
        let (outcome, started) =
            self.phase(store, &self.name, self.flow, self.objects, connections, window, operations_max)?;

        let put = match self.flow {
            Flow::PutNew => started,
            Flow::PutAround => started.min(self.objects),
            Flow::DeleteOnce => 0,
            _ => self.objects,
        };
        let kept = self.prepare && !matches!(self.flow, Flow::DeleteOnce | Flow::Mixed { .. });
        if self.cleanup && put > 0 {
            self.set_up(store, Flow::DeleteOnce, put, "cleaning up")?;
        } else if kept {
            present.push(space);
        }
        Ok(JobReport::new(self, &outcome))
    }

    fn create_bucket(&self, store: &Store) -> Result<(), BenchError> {
        let window = Window { measure_from: Instant::now(), until: None };
        let once =
            |flow| self.phase(store, &self.name, flow, 1, (1, 1), window, None).map(|(outcome, _)| outcome);
        let creation = once(Flow::CreateBucket)?;
        if creation.tally.operations() > 0 {
            return Ok(());
        }
        // After a 4xx error the bucket may still exist: SeaweedFS returns 409 BucketAlreadyExists even to the
        // owner, and access keys that are limited to the bucket get 403.
        let is_refused = creation.tally.errors.keys().any(|error| error.starts_with('4'));
        if is_refused && once(Flow::FindBucket)?.tally.operations() > 0 {
            return Ok(());
        }
        Err(BenchError::Bucket { bucket: self.endpoint.bucket.clone(), reason: reasons(&creation) })
    }

    /// Puts or deletes `objects` keys outside the measurement, depending on `flow`. Fails unless this
    /// succeeds for every key.
    fn set_up(&self, store: &Store, flow: Flow, objects: u64, stage: &'static str) -> Result<(), BenchError> {
        let name = format!("{}, {stage}", self.name);
        let connections = (1, SETUP_CONNECTIONS.min(usize::try_from(objects).unwrap_or(usize::MAX)));
        let window = Window { measure_from: Instant::now(), until: None };
        let (outcome, _) = self.phase(store, &name, flow, objects, connections, window, None)?;
        let done = outcome.tally.operations();
        if done < objects {
            let reason = reasons(&outcome);
            return Err(BenchError::Setup { name: self.name.clone(), stage, done, wanted: objects, reason });
        }
        Ok(())
    }

    /// Runs one phase with `flow`. Returns its outcome, and the result of `Workload::keys_started`.
    #[expect(
        clippy::too_many_arguments,
        reason = "these values differ between preparing, measuring and cleaning up"
    )]
    fn phase(
        &self,
        store: &Store,
        name: &str,
        flow: Flow,
        objects: u64,
        (threads, depth): (usize, usize),
        window: Window,
        operations_max: Option<u64>,
    ) -> Result<(Outcome, u64), BenchError> {
        let content = Content::new(&self.stem, self.seed, self.sizes);
        let space = (self.stem.clone(), objects);
        let connections = (threads * depth) as u64;
        let workload = Workload::new(flow, space, content, window, connections, operations_max);
        let workload = workload.with_keys(self.is_scattered, if flow == self.flow { self.first } else { 0 });
        // The rate limit only applies to the job's own flow. Preparing and cleaning up run at full speed.
        let workload = match self.rate {
            Some(per_second) if flow == self.flow => workload.with_rate(per_second),
            _ => workload,
        };
        let workload = Arc::new(workload);
        let schedule = Schedule { name, threads, cpus: &self.cpus, window, server_pids: &self.server_pids };
        let outcome = schedule.run(|index, live| match store {
            Store::Servers => event_loop::run(Assignment {
                endpoint: &self.endpoint,
                picker: workload.picker(index * depth, depth, self.seed),
                connections: index * depth..(index + 1) * depth,
                window,
                timeout: self.timeout,
                live,
            }),
            Store::Engine { host, .. } => {
                let slots = (index * depth, depth);
                Ok(self.on_core(host, index, slots, &workload, window, live))
            }
        })?;
        Ok((outcome, workload.keys_started()))
    }
}

impl Job {
    /// Runs a thread's share of the workload on one of the engine's cores, and waits for the result.
    fn on_core(
        &self,
        host: &EngineHost,
        core: usize,
        slots: (usize, usize),
        workload: &Arc<Workload>,
        window: Window,
        live: &Arc<Live>,
    ) -> Tally {
        let (tally, done) = mpsc::sync_channel(1);
        host.order(
            core,
            Order {
                workload: workload.clone(),
                slots,
                seed: self.seed,
                window,
                bucket: self.endpoint.bucket.clone(),
                verify: self.endpoint.verify,
                live: live.clone(),
                tally,
            },
        );
        match done.recv() {
            Ok(tally) => tally,
            Err(_) => unreachable!("a core answers every order, or ends the process with a panic"),
        }
    }
}

fn reasons(outcome: &Outcome) -> String {
    let reasons: Vec<String> =
        outcome.tally.errors.iter().map(|(name, count)| format!("{count} x {name}")).collect();
    if reasons.is_empty() { "no response".to_owned() } else { reasons.join(", ") }
}
