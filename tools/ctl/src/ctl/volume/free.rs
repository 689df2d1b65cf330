//! `bucketsctl volume free`: removes MinIO's files of converted keys, in rounds, because on a full volume each round makes room for the next.
//!
//! What must hold:
//! - A key that the deployment lacks only counts as deleted in a bucket that was imported and not abandoned. Other buckets are left alone.
//! - There is no state but the files and their [`Inventory`]. The command can be interrupted at any time, and clients may work meanwhile.

use super::inventory::Inventory;
use super::read_back::{ReadBack, stays};
use super::{Folders, failure};
use crate::ctl::progress::show_progress;
use crate::ctl::{Consent, CtlError, Output};
use buckets_admin_api::BatchState;
use buckets_client::{AdminClient, AdminClientError, S3Connection, retry};
use buckets_minio_drives::Drives;
use buckets_tools_node::text::escape::tell;
use buckets_tools_node::text::size::ByteSize;
use buckets_tools_node::verdict::Exit;
use buckets_tools_node::volume::{Import, MINIO_DIR};
use serde::Serialize;
use std::collections::{HashMap, HashSet};
use std::fmt::Display;
use std::hash::BuildHasher;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use std::{io, thread};

/// Keys that are read back at the same time.
const THREADS: usize = 8;
const ROUND_PAUSE: Duration = Duration::from_secs(1);
/// How long to wait for the conversion of another key.
const PATIENCE: Duration = Duration::from_secs(120);
/// If at most so many keys wait for so long, their files are read once: a damaged body is never converted.
const SUSPECT_KEYS_MAX: u64 = 1000;
const SUSPECT_AFTER: Duration = Duration::from_secs(15);
const RETRY_PAUSES_MS: [u64; 5] = [0, 500, 1000, 2000, 4000];

#[derive(Clone, Copy, Default, Serialize)]
#[serde(rename_all = "camelCase")]
struct Summary {
    /// Removed, and the bytes of their files.
    keys: u64,
    bytes: u64,
    /// Keys that are not converted yet.
    waiting: u64,
    /// Standard error names them.
    problems: u64,
}

struct Freeing<'a> {
    folders: &'a Folders,
    import: &'a Import,
    drives: Drives,
    client: &'a AdminClient,
    /// By bucket.
    inventories: HashMap<String, Inventory>,
    /// Whether this round reads the bodies of the keys that wait.
    looks_for_damage: bool,
    summary: Mutex<Summary>,
    /// The hashes of the names that were reported.
    reported: Mutex<HashSet<u64>>,
}

pub(super) fn run(
    folders: &Folders,
    client: &AdminClient,
    consent: &Consent,
    out: &mut Output<'_>,
) -> Result<Exit, CtlError> {
    let import =
        folders.record.import.as_ref().ok_or_else(|| failure("the node has not finished its first start"))?;
    let drives = folders.drives_to_free()?;
    consent.ask("MinIO's files of all converted objects are removed, so there is no way back to MinIO.")?;
    let mut freeing = Freeing {
        folders,
        import,
        drives,
        client,
        inventories: HashMap::new(),
        looks_for_damage: false,
        summary: Mutex::default(),
        reported: Mutex::default(),
    };
    let ended = freeing.free_all();
    show_progress("");
    ended?;
    let summary @ Summary { keys, bytes, waiting, problems } = *freeing.summary();
    out.show(&summary, |out| {
        writeln!(out, "removed {keys} keys ({}) from MinIO's folders", ByteSize(bytes))?;
        match (waiting, problems) {
            (0, 0) => writeln!(out, "done; when `bucketsctl info` says that the volume is converted, you can remove .minio.sys and the folders of the buckets"),
            (0, _) => writeln!(out, "{problems} problems, see the messages; these files stay"),
            _ => writeln!(out, "{waiting} keys are not converted yet; see `bucketsctl info`, then run the same command again"),
        }
    })?;
    Ok(if waiting + problems == 0 { Exit::Ok } else { Exit::Error })
}

impl Freeing<'_> {
    fn summary(&self) -> MutexGuard<'_, Summary> {
        self.summary.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn free_all(&mut self) -> Result<(), CtlError> {
        let (buckets, others) = self.drives.buckets().map_err(failure)?;
        // Without a problem, the operator is told to remove what is left.
        for folder in others.iter().filter(|folder| self.drives.keys(folder, "").next().is_some()) {
            self.report(folder, "it has keys, but too few drives have this folder for a bucket");
        }
        if let Some(why) = &self.import.users_unreadable {
            self.report(MINIO_DIR, format_args!("its users were not imported: {why}"));
        }
        for bucket in &buckets {
            self.inventories
                .insert(bucket.clone(), Inventory::of(self.folders, &self.drives, bucket, self.import));
        }
        let mut last_progress = Instant::now();
        let mut has_looked = false;
        loop {
            let is_converting = self.is_converting()?;
            let freed_before = self.summary().keys;
            self.summary().waiting = 0;
            buckets.iter().try_for_each(|bucket| self.free_bucket(bucket))?;
            let Summary { keys, waiting, .. } = *self.summary();
            if keys > freed_before {
                last_progress = Instant::now();
            }
            if waiting == 0 || !is_converting || last_progress.elapsed() > PATIENCE {
                return Ok(());
            }
            self.looks_for_damage =
                !has_looked && waiting <= SUSPECT_KEYS_MAX && last_progress.elapsed() > SUSPECT_AFTER;
            has_looked |= self.looks_for_damage;
            thread::sleep(ROUND_PAUSE);
        }
    }

    /// Whether further keys can be converted without an operator.
    fn is_converting(&self) -> Result<bool, CtlError> {
        let is_running = self.client.migrations()?.iter().any(|live| {
            live.from.as_ref().is_some_and(|from| from.location.is_on_volume())
                && live.job.as_ref().is_none_or(|job| job.state == BatchState::Running)
        });
        Ok(is_running && !self.client.info()?.throttle.paused)
    }

    /// Goes through its keys once. Fails if the node does not answer.
    fn free_bucket(&self, bucket: &str) -> Result<(), CtlError> {
        if !self.import.buckets.iter().any(|imported| imported == bucket) || self.folders.is_abandoned(bucket)
        {
            self.report(bucket, "it was not imported, or its conversion was abandoned");
            return Ok(());
        }
        let has_versioning = self.drives.settings(bucket).map_err(failure)?.contains_key("versioning");
        let keys = Mutex::new(self.drives.keys(bucket, "").fuse());
        let next = || keys.lock().unwrap_or_else(PoisonError::into_inner).next();
        let work = || -> Result<(), CtlError> {
            let mut connection = S3Connection::new(self.client);
            while let Some(found) = next() {
                self.folders.check_unchanged()?;
                let (name, result) = match found {
                    Ok(name) if self.is_reported(&format!("{bucket}/{name}")) => continue,
                    Ok(name) => {
                        let result = self.free_key(&mut connection, bucket, &name, has_versioning);
                        (name, result)
                    }
                    Err((name, error)) => (name, Err(stays(error))),
                };
                match result {
                    Ok(()) => {}
                    Err(error @ AdminClientError::Unsuitable(_)) => {
                        self.report(&format!("{bucket}/{name}"), error)
                    }
                    Err(error) => {
                        // This fails, too, unless it is the fault of the key.
                        self.client.migrations()?;
                        self.report(&format!("{bucket}/{name}"), error);
                    }
                }
                let Summary { keys, bytes, waiting, .. } = *self.summary();
                show_progress(&format!(
                    "{bucket}: {keys} keys ({}) removed, {waiting} wait for their conversion",
                    ByteSize(bytes)
                ));
            }
            Ok(())
        };
        thread::scope(|scope| {
            let threads: Vec<_> = (0..THREADS).map(|_| scope.spawn(work)).collect();
            threads
                .into_iter()
                .try_for_each(|thread| thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
        })
    }

    fn free_key(
        &self,
        connection: &mut S3Connection<'_>,
        bucket: &str,
        name: &str,
        has_versioning: bool,
    ) -> Result<(), AdminClientError> {
        let key = self.drives.key(bucket, name).map_err(stays)?;
        if !has_versioning && key.versions.iter().any(|version| version.id != "null") {
            return Err(stays("it has versions, but its bucket has no versioning"));
        }
        let mut read_back = ReadBack {
            connection,
            bucket,
            name,
            imported_unix_ms: self.import.unix_ms,
            inventory: &self.inventories[bucket],
        };
        let may_pass = |error: &AdminClientError| {
            error.is_temporary() && !matches!(error, AdminClientError::Unsuitable(_))
        };
        let confirm = || read_back.confirm(&key).inspect_err(|_| read_back.connection.close());
        // The bucket may have been abandoned during this round.
        if !retry(RETRY_PAUSES_MS.map(Duration::from_millis), may_pass, confirm)?
            || self.folders.is_abandoned(bucket)
        {
            if self.looks_for_damage {
                for object in key.versions.iter().flat_map(|version| &version.object) {
                    object
                        .read_from(0)
                        .and_then(|mut body| io::copy(&mut body, &mut io::sink()))
                        .map_err(stays)?;
                }
            }
            self.summary().waiting += 1;
            return Ok(());
        }
        let bytes = self.drives.remove(&key).map_err(stays)?;
        let mut summary = self.summary();
        summary.keys += 1;
        summary.bytes += bytes;
        Ok(())
    }

    fn is_reported(&self, name: &str) -> bool {
        let reported = self.reported.lock().unwrap_or_else(PoisonError::into_inner);
        reported.contains(&reported.hasher().hash_one(name))
    }

    /// Names what stays, in the first round that finds it.
    fn report(&self, name: &str, why: impl Display) {
        let mut reported = self.reported.lock().unwrap_or_else(PoisonError::into_inner);
        let hash = reported.hasher().hash_one(name);
        if reported.insert(hash) {
            self.summary().problems += 1;
            show_progress("");
            tell(format_args!("bucketsctl: {name}: not freed: {why}"));
        }
    }
}
