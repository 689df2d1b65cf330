//! Runs the engine in this process, to verify the disks of a deployment whose nodes are stopped.
//!
//! Invariants:
//! - All disks belong to one in-process node, regardless of which nodes normally own them. This node opens no
//!   port, and runs no background work.
//! - The engine starts as a node does after a crash, and so writes to the disks: it replays their logs and
//!   elects leaders. Missing chunks are queued for repair.

use crate::verification::Verifier;
use buckets_admin_api::VerifyRequest;
use buckets_engine::api::ObjectError;
use buckets_engine::map::{INLINE_BYTES_DEFAULT, NodeMap};
use buckets_engine::node::{self, CoreSetup, NodeOptions};
use buckets_env::real::{self, StartError};
use buckets_env::{CoreReceiver, Env};
use buckets_ring::Endpoint;
use buckets_ring::assembly::{AssemblyError, assemble};
use buckets_s3_services::answer_verification;
use buckets_tools_node::cores::Cores;
use buckets_tools_node::local_disks::{self, DiskLock, LockError};
use serde::de::DeserializeOwned;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, mpsc};
use std::time::Duration;

/// The longest wait for the root group to become available. Without enough disks it never does, and the
/// verification reports that.
const READY_MAX: Duration = Duration::from_secs(5);
const READY_RETRY: Duration = Duration::from_millis(10);

/// Why the disks cannot be verified.
#[derive(Debug, thiserror::Error)]
pub(crate) enum OfflineError {
    #[error(transparent)]
    Assembly(#[from] AssemblyError),
    #[error("the disks have no active erasure set")]
    NoSets,
    #[error(
        "{} belongs to user {owner}, and root would leave files there that bucketsd cannot open: repeat this as that user (sudo -u)",
        disk.display()
    )]
    ForeignDisk { disk: PathBuf, owner: u32 },
    #[error(transparent)]
    Machine(#[from] StartError),
    #[error(transparent)]
    Lock(#[from] LockError),
    #[error("a core cannot start: {0}")]
    Core(io::Error),
    #[error("{0}")]
    Answer(String),
}

/// Returns the options for an engine that runs no background work.
pub fn idle_node() -> NodeOptions {
    buckets_tools_node::cores::idle_node()
}

/// A running engine.
pub(crate) struct OfflineEngine {
    core: Cores<Option<Question>>,
    map: Arc<NodeMap>,
    /// One message for each disk that is not used, with the reason.
    pub(crate) refused: Vec<String>,
    _locks: Vec<DiskLock>,
}

enum Question {
    Verify { request: VerifyRequest, answer: mpsc::SyncSender<Result<Vec<u8>, String>> },
    Dispensable { disks: Vec<u16>, answer: mpsc::SyncSender<Result<(), ObjectError>> },
}

impl OfflineEngine {
    /// Starts the engine on one core.
    pub(crate) fn start(disks: &[Endpoint]) -> Result<OfflineEngine, OfflineError> {
        let assembly = assemble(&disks.iter().map(local_disks::identify).collect::<Vec<_>>())?;
        let paths: Vec<&Path> =
            assembly.members.iter().map(|member| Path::new(member.endpoint.path())).collect();
        for disk in &paths {
            if let Some(owner) = local_disks::foreign_owner(disk) {
                return Err(OfflineError::ForeignDisk { disk: disk.to_path_buf(), owner });
            }
        }
        let locks = assembly.members.iter().map(|member| DiskLock::acquire(&member.endpoint));
        let locks = locks.collect::<Result<Vec<_>, _>>()?;
        real::preflight(&paths)?;
        let map = NodeMap::new(&assembly, None, 1, INLINE_BYTES_DEFAULT).ok_or(OfflineError::NoSets)?;
        let map = Arc::new(map);
        let core = Cores::start(map.clone(), &idle_node(), None, 1, serve).map_err(OfflineError::Core)?;
        let refused = assembly.refused.iter().map(ToString::to_string).collect();
        Ok(OfflineEngine { core, map, refused, _locks: locks })
    }

    /// Returns the reasons why disks that were found are out of service. The result is only complete after
    /// the engine has answered a request.
    pub(crate) fn faults(&self) -> Vec<String> {
        let faulty = self.map.disks().filter(|(_, disk)| disk.is_member && !disk.state().is_in_service());
        faulty.map(|(_, disk)| disk.reason()).filter(|reason| !reason.is_empty()).collect()
    }

    fn send(&self, question: Option<Question>) {
        let Ok(()) = self.core.queues[0].send(question) else { unreachable!("every question was answered") };
    }

    /// Fails unless every object can be read without these disks.
    pub(crate) fn check_dispensable(&self, disks: &[u16]) -> Result<(), ObjectError> {
        let (answer, answered) = mpsc::sync_channel(1);
        self.send(Some(Question::Dispensable { disks: disks.to_vec(), answer }));
        let Ok(answer) = answered.recv() else { unreachable!("a panic on a core ends the process") };
        answer
    }

    /// Flushes and closes the disks.
    pub(crate) fn end(self) {
        self.send(None);
        self.core.join();
    }
}

impl Verifier for OfflineEngine {
    type Error = OfflineError;

    fn ask<T: DeserializeOwned>(&self, request: &VerifyRequest) -> Result<T, OfflineError> {
        let (answer, answered) = mpsc::sync_channel(1);
        self.send(Some(Question::Verify { request: request.clone(), answer }));
        let Ok(answer) = answered.recv() else { unreachable!("a panic on a core ends the process") };
        let json = answer.map_err(OfflineError::Answer)?;
        serde_json::from_slice(&json).map_err(|error| OfflineError::Answer(error.to_string()))
    }
}

/// Starts the engine on a core, and answers `questions` until `None` arrives.
async fn serve(_index: usize, env: Env, setup: CoreSetup, questions: CoreReceiver<Option<Question>>) {
    let Ok(store) = node::start(env.clone(), setup).await else {
        unreachable!("only a node that listens can fail to start")
    };
    let began = env.now();
    while store.ready().is_err() && env.now().since(began) < READY_MAX {
        env.sleep(READY_RETRY).await;
    }
    while let Some(question) = questions.recv().await {
        // The results of `send` are ignored, because the sender of a question always waits for the answer.
        match question {
            Question::Verify { request, answer } => {
                drop(answer.send(answer_verification(&store, request).await))
            }
            Question::Dispensable { disks, answer } => {
                drop(answer.send(store.check_dispensable(&disks).await))
            }
        }
    }
    store.close().await;
}
