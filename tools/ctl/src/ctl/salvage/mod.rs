//! `bucketsctl salvage`: copies the objects in the folders of a stopped node to plain files.
//!
//! Invariant: no server can use the folders meanwhile, and nothing is written to them.

mod files;
mod keys;
mod list;

use super::progress::show_progress;
use super::{CtlError, Output};
use crate::offline::OfflineError;
use buckets_engine::salvage::{self, Request, SalvageError};
use buckets_env::real::{self, CoreOptions};
use buckets_tools_node::config;
use buckets_tools_node::local_disks::{DiskLock, LockError};
use buckets_tools_node::text::size::ByteSize;
use buckets_tools_node::verdict::Exit;
use files::{Files, LIST_FILE};
use list::{List, Summary};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::mpsc;

#[derive(Debug, clap::Args)]
pub(super) struct SalvageArgs {
    /// All folders of the node that are left, for example /data or '/mnt/disk{1...4}'
    #[arg(value_name = "FOLDER", required = true)]
    folders: Vec<String>,
    /// A new or empty directory outside these folders
    #[arg(long, value_name = "DIR")]
    to: PathBuf,
    /// Also copy old versions, and the objects that only snapshots have
    #[arg(long)]
    versions: bool,
    /// The master keys of encrypted objects. BUCKETS_MASTER_KEYS, MINIO_KMS_SECRET_KEY and the keys in the folders are tried, too
    #[arg(long, value_name = "FILE")]
    master_keys: Option<PathBuf>,
    /// The cluster file, if the master key is derived from its secret
    #[arg(long, value_name = "FILE")]
    cluster: Option<PathBuf>,
}

pub(super) fn run(args: SalvageArgs, out: &mut Output<'_>) -> Result<Exit, CtlError> {
    let (mut request, mut faults, mut locks) = (Request::default(), Vec::new(), Vec::new());
    request.has_versions = args.versions;
    for folder in config::directories(&args.folders)? {
        match DiskLock::acquire(&folder) {
            Ok(lock) => {
                locks.push(lock);
                request.folders.push(folder.path().into());
            }
            Err(error @ LockError::InUse(_)) => return Err(OfflineError::Lock(error).into()),
            Err(error) => faults.push(error.to_string()),
        }
    }
    if request.folders.is_empty() {
        return Err(CtlError::Other(SalvageError::NoDisk(faults).to_string()));
    }
    faults.extend(keys::add_to(&mut request, args.master_keys, args.cluster.as_deref())?);
    let files = Files::create(&args.to, &request.folders).map_err(|error| not_written(&args.to, &error))?;
    show_progress("reading the logs");
    let salvaged = on_own_core(request, files)?;
    show_progress("");
    let mut summary = salvaged.map_err(|error| match error {
        SalvageError::Destination(error) => not_written(&args.to, &error),
        other => CtlError::Other(other.to_string()),
    })?;
    summary.faults.splice(0..0, faults);
    out.show(&summary, |out| write_text(out, &summary, &args.to))?;
    Ok(if summary.lost + summary.maybe_outdated + summary.unlisted_ranges > 0 {
        Exit::AtRisk
    } else if summary.without_bucket_name > 0 {
        Exit::Degraded
    } else {
        Exit::Ok
    })
}

fn on_own_core(request: Request, files: Files) -> Result<Result<Summary, SalvageError>, CtlError> {
    // Chooses between io_uring and epoll. With the path of a folder it would write a file there.
    real::preflight(&[]).map_err(OfflineError::Machine)?;
    // Each table is an open file.
    let limit = rustix::process::getrlimit(rustix::process::Resource::Nofile);
    let raised = rustix::process::Rlimit { current: limit.maximum, ..limit };
    let _ = rustix::process::setrlimit(rustix::process::Resource::Nofile, raised);
    let waker = real::CoreWaker::new().map_err(OfflineError::Core)?;
    let options = CoreOptions { cpu: None, index: 0, name: "salvage".to_owned() };
    let (report, outcome) = mpsc::sync_channel(1);
    let core = real::run_core(options, waker, move |env| async move {
        let mut list = List::new(files);
        let faults = salvage::run(&env, &request, &mut list).await;
        // The receiver is alive: it waits below.
        let _ = report.send(faults.and_then(|faults| list.close(faults).map_err(SalvageError::Destination)));
    });
    core.map_err(OfflineError::Core)?.join();
    let Ok(salvaged) = outcome.recv() else { unreachable!("a panic on a core ends the process") };
    Ok(salvaged)
}

fn not_written(to: &Path, error: &io::Error) -> CtlError {
    let to = to.display();
    CtlError::Other(match error.kind() {
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
            format!(
                "{to} is full, so objects are missing there; repeat this with an empty directory that has more space"
            )
        }
        _ => format!("{to} cannot be written: {error}; choose another directory with --to"),
    })
}

fn write_text(out: &mut dyn Write, summary: &Summary, to: &Path) -> io::Result<()> {
    let Summary { whole, maybe_outdated, lost, unlisted_ranges, without_bucket_name, renamed, .. } = *summary;
    for fault in &summary.faults {
        writeln!(out, "! {fault}")?;
    }
    writeln!(
        out,
        "Copied to {}: {} objects, {}.",
        to.display(),
        whole + maybe_outdated,
        ByteSize(summary.bytes)
    )?;
    for (count, what) in [
        (renamed, "Under a generated name in other/, because the key is no safe path"),
        (without_bucket_name, "Under the id of their bucket, because its name is lost"),
        (maybe_outdated, "Copied, but perhaps replaced or deleted later"),
        (lost, "Not copied"),
        (unlisted_ranges, "Ranges of keys in which further objects may be missing"),
    ] {
        if count > 0 {
            writeln!(out, "{what}: {count}")?;
        }
    }
    for example in &summary.examples {
        writeln!(out, "  {example}")?;
    }
    writeln!(out, "{} lists each object with its state and its metadata.", to.join(LIST_FILE).display())
}
