//! `bucketsctl salvage --to-backup`: writes the contents of the node's folders as the first generation of a
//! new backup.
//!
//! Invariant: the text output ends with the command that restores this generation.

use super::super::backup::{StoreArgs, absolute, showing};
use super::super::progress::show_progress;
use super::super::{CtlError, Output};
use super::files::check_outside;
use super::omissions::{Lines, Omissions, Tally};
use super::own_core;
use buckets_admin_api::backup::{BackupBucket, BucketPage};
use buckets_backup::{Access, Generation, Progress, Repository, SalvageJob, Target, store_salvage};
use buckets_engine::salvage::{self, Fate, Opened, Reader, Request, SalvagedRoot};
use buckets_env::real::CoreHandle;
use buckets_s3_services::backup_format::Backup;
use buckets_tools_node::salvage_clients;
use buckets_tools_node::text::escape::{self, shell_word};
use buckets_tools_node::text::size::ByteSize;
use buckets_tools_node::verdict::Exit;
use serde::Serialize;
use std::collections::BTreeMap;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError, mpsc};
use std::time::{SystemTime, UNIX_EPOCH};

/// The name of the file that lists the omissions, if the backup target is a folder.
const LIST_FILE: &str = "buckets.left-out.jsonl";

pub(super) struct Options<'a> {
    pub(super) target: &'a Path,
    pub(super) passphrase_file: &'a Path,
    pub(super) store: &'a StoreArgs,
    pub(super) config: Option<&'a Path>,
    pub(super) includes_outdated: bool,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Summary {
    generation: Generation,
    access_keys: usize,
    /// The damaged files and missing folders.
    faults: Vec<String>,
    left_out: Lines,
    left_out_file: PathBuf,
    restore_command: String,
    #[serde(skip)]
    tallies: BTreeMap<Fate, Tally>,
}

pub(super) fn write(
    request: Request,
    mut faults: Vec<String>,
    options: &Options<'_>,
    out: &mut Output<'_>,
) -> Result<Exit, CtlError> {
    let (target, passphrase) = options.store.read(options.target, options.passphrase_file, Access::Create)?;
    let unix_ms = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |time| time.as_millis() as u64);
    let (shown_target, list_path) = if let Target::Folder(folder) = &target {
        let folder = std::path::absolute(folder)?;
        check_outside(&folder, &request.folders).map_err(|error| not_written(&folder, &error))?;
        (folder.display().to_string(), folder.join(LIST_FILE))
    } else {
        let name = format!("buckets-left-out-{unix_ms}.jsonl");
        (options.target.display().to_string(), std::env::temp_dir().join(name))
    };
    show_progress("reading the logs");
    let opened = open(request, options.config);
    show_progress("");
    let (core, root, reader) = opened?;
    let (export, of_export) = Backup::of_salvage(&root, options.includes_outdated, unix_ms);
    let progress = Progress::default();
    let (generation, tallies) = showing(&progress, || {
        let repository = Repository::create_new(target, &passphrase, &progress)?;
        let list = Omissions::create(&list_path).map_err(|error| not_written(&list_path, &error))?;
        let list = Arc::new(Mutex::new(list));
        let shared_list = list.clone();
        let is_problem = |state: Fate| matches!(state, Fate::Lost | Fate::Outdated | Fate::Restricted);
        let job = SalvageJob {
            reader: reader.clone(),
            buckets: buckets_of(&export),
            export: serde_json::json!(export).to_string().into_bytes(),
            problems_of_export: of_export.iter().filter(|omission| is_problem(omission.state)).count() as u64,
            bytes: root.bytes,
            includes_outdated: options.includes_outdated,
            note: Arc::new(move |omission| {
                shared_list.lock().unwrap_or_else(PoisonError::into_inner).add(&omission)
            }),
        };
        of_export.into_iter().chain(reader.not_copied()).for_each(&*job.note);
        let generation = store_salvage(&repository, job).map_err(|error| {
            CtlError::Other(format!("{error}; repeat the salvage with a new or empty target"))
        })?;
        let tallies = list.lock().unwrap_or_else(PoisonError::into_inner).finish();
        Ok::<_, CtlError>((generation, tallies.map_err(|error| not_written(&list_path, &error))?))
    })?;
    faults.extend(reader.close());
    core.join();
    let summary = Summary {
        restore_command: restore_command(&shown_target, options, &generation),
        generation,
        access_keys: export.records.iter().filter(|record| record.name.starts_with("key/")).count(),
        faults,
        left_out: Lines(list_path.clone()),
        left_out_file: list_path,
        tallies,
    };
    out.show(&summary, |out| write_text(out, &summary, &shown_target))?;
    let has = |fate| summary.tallies.contains_key(&fate);
    Ok(if has(Fate::Lost) || has(Fate::Outdated) || has(Fate::OutdatedIncluded) {
        Exit::AtRisk
    } else if has(Fate::Restricted) {
        Exit::Degraded
    } else {
        Exit::Ok
    })
}

/// Opens the node's folders on a new core, which serves the returned `Reader` until the reader is closed.
fn open(request: Request, config: Option<&Path>) -> Result<(CoreHandle, SalvagedRoot, Reader), CtlError> {
    let outside = salvage_clients::start(config).map_err(|error| CtlError::Other(error.to_string()))?;
    let (report, outcome) = mpsc::sync_channel(1);
    let core = own_core::start(move |env| async move {
        // The send cannot fail, because the calling thread waits on the receiver for this result.
        let opened: Opened = Box::new(move |opened| drop(report.send(opened)));
        salvage::serve(&env, &request, outside, opened).await;
    })?;
    let Ok(opened) = outcome.recv() else { unreachable!("a panic on a core ends the process") };
    let (root, reader) = opened.map_err(|error| CtlError::Other(error.to_string()))?;
    Ok((core, root, reader))
}

fn buckets_of(export: &Backup) -> BucketPage {
    let mut all = BucketPage::default();
    all.deployment_id.clone_from(&export.source.deployment);
    all.unix_ms = export.source.unix_ms;
    for exported in &export.buckets {
        let mut bucket = BackupBucket::default();
        bucket.name.clone_from(&exported.name);
        // The name can serve as a unique id, because no bucket is created or removed during a salvage.
        bucket.id.clone_from(&exported.name);
        bucket.is_gateway = exported.gateway.is_some();
        bucket.may_have_catalog = !bucket.is_gateway;
        all.buckets.push(bucket);
    }
    all
}

fn not_written(path: &Path, error: &io::Error) -> CtlError {
    CtlError::Other(format!("{} cannot be written: {error}; choose another target", path.display()))
}

/// Returns the command that restores `generation`. The command names the generation explicitly, because a
/// salvaged generation may be incomplete, and a restore never picks an incomplete generation by itself.
fn restore_command(target: &str, options: &Options<'_>, generation: &Generation) -> String {
    let passphrase_file = absolute(options.passphrase_file);
    let words = [target, "--passphrase-file", &passphrase_file, "--generation", generation.short_id()];
    let words = words.into_iter().map(str::to_owned).chain(options.store.words());
    let words: Vec<String> = words.map(|word| shell_word(&word)).collect();
    format!("bucketsctl backup restore {}", words.join(" "))
}

fn write_text(out: &mut dyn Write, summary: &Summary, target: &str) -> io::Result<()> {
    for fault in &summary.faults {
        writeln!(out, "! {fault}")?;
    }
    let Summary { generation, access_keys, tallies, .. } = summary;
    writeln!(
        out,
        "Written to {target}: generation {} is {}: buckets: {}, versions: {}, size: {}, access keys: {access_keys}.",
        generation.short_id(),
        generation.state.name(),
        generation.contents.buckets,
        generation.contents.versions,
        ByteSize(generation.contents.bytes)
    )?;
    for (fate, Tally { count, examples }) in tallies {
        let what = match fate {
            Fate::Lost => "Lost",
            Fate::Outdated => "Left out, because a lost change may have replaced or removed them",
            Fate::OutdatedIncluded => "Included, although a lost change may have replaced or removed them",
            Fate::HeldBack => "Old versions that the restore leaves out",
            Fate::Restricted => "Disabled or closed, so that nobody gains access",
            _ => "Of a kind that no backup can hold",
        };
        writeln!(out, "{what}: {count}")?;
        examples.iter().try_for_each(|example| writeln!(out, "  {}", escape::line(example)))?;
    }
    if !tallies.is_empty() {
        writeln!(out, "{} names all of them.", summary.left_out_file.display())?;
    }
    if let Some(Tally { count, .. }) = tallies.get(&Fate::Outdated) {
        writeln!(
            out,
            "To get back what may be outdated ({count}), repeat the salvage with --include-outdated and a new target. Keys that were revoked \
             and objects that were deleted shortly before the damage may then return."
        )?;
    }
    writeln!(
        out,
        "Start a new, empty server with the same configuration, and run this with its endpoint and root keys:"
    )?;
    writeln!(out, "  {}", summary.restore_command)
}
