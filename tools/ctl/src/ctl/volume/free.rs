//! `bucketsctl volume free`: removes MinIO's files of converted keys. It works in rounds, because on a full
//! volume each round frees the space that the conversion of further keys needs.
//!
//! What must hold:
//! - Without `--remove-unrecorded`, a version that is missing from the deployment counts as deleted only if
//!   it has [`Receipts`], which record that it was converted.
//! - Buckets that were not imported, or were abandoned, are left untouched.
//! - Nothing is removed unless the copies of the keys that are not converted yet will fit.
//! - The command says that `.minio.sys` may be removed only after it has compared the settings and users there,
//!   and only if the conversion of every bucket has ended.
//! - The command keeps no state. It can be interrupted at any time, and clients may keep working while it
//!   runs.

use super::read_back::{Evidence, ReadBack, retried, stays};
use super::space_estimate::Fit;
use super::walk::for_each_key;
use super::{Folders, failure};
use crate::ctl::migrate::compare_settings_and_users;
use crate::ctl::progress::show_progress;
use crate::ctl::{Consent, CtlError, Output};
use buckets_admin_api::{BatchState, LiveMigration};
use buckets_client::{AdminClient, AdminClientError, S3Connection};
use buckets_minio_drives::Drives;
use buckets_tools_node::text::escape::tell;
use buckets_tools_node::text::size::ByteSize;
use buckets_tools_node::verdict::Exit;
use buckets_tools_node::volume::{History, Import, MINIO_DIR, Receipts};
use serde::Serialize;
use std::collections::HashSet;
use std::fmt::Display;
use std::hash::BuildHasher;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use std::{io, thread};

const ROUND_PAUSE: Duration = Duration::from_secs(1);
/// How long to wait for another key to be converted before giving up.
const PATIENCE: Duration = Duration::from_secs(120);
/// If at most this many keys are unconverted and no key was freed for `SUSPECT_AFTER`, their files are read
/// once to detect damage. A damaged body would never be converted.
const SUSPECT_KEYS_MAX: u64 = 1000;
const SUSPECT_AFTER: Duration = Duration::from_secs(15);

#[derive(Clone, Copy, Default, Serialize)]
#[serde(rename_all = "camelCase")]
struct Summary {
    /// The number of keys removed. `bytes` is the size of their files.
    keys: u64,
    bytes: u64,
    /// Keys that are not converted yet.
    waiting: u64,
    /// Buckets whose conversion has not ended, so that the node still needs their folders.
    converting: u64,
    /// The number of problems. Each one is described on standard error.
    problems: u64,
    /// The number of MinIO's settings and users that the deployment lacks. They are compared once no key waits.
    differences: u64,
}

struct Freeing<'a> {
    folders: &'a Folders,
    import: &'a Import,
    history: History,
    drives: Drives,
    client: &'a AdminClient,
    removes_unrecorded: bool,
    /// Whether conversion receipts prove that a missing version was deleted. See [`Receipts::count_in`].
    trusts_receipts: bool,
    /// Whether this round reads the bodies of unconverted keys to detect damage.
    looks_for_damage: bool,
    summary: Mutex<Summary>,
    /// Hashes of the bucket names and paths that have been reported as not freed, so that each is reported
    /// only once.
    reported: Mutex<HashSet<u64>>,
}

pub(super) fn run(
    folders: &Folders,
    client: &AdminClient,
    removes_unrecorded: bool,
    consent: &Consent,
    out: &mut Output<'_>,
) -> Result<Exit, CtlError> {
    let import =
        folders.record.import.as_ref().ok_or_else(|| failure("the node has not finished its first start"))?;
    let drives = folders.drives_to_free()?;
    let also =
        if removes_unrecorded { " Objects that the conversion has missed are lost for good." } else { "" };
    consent.ask(&format!(
        "MinIO's files of all converted objects are removed, so there is no way back to MinIO.{also}"
    ))?;
    let mut freeing = Freeing {
        folders,
        import,
        history: History::find(&folders.all).unwrap_or_default(),
        drives,
        client,
        removes_unrecorded,
        trusts_receipts: Receipts::count_in(&client.topology()?),
        looks_for_damage: false,
        summary: Mutex::default(),
        reported: Mutex::default(),
    };
    let ended = freeing.free_all();
    show_progress("");
    ended?;
    let mut summary = *freeing.summary();
    if summary.waiting == 0 {
        let has_users = import.users_unreadable.is_none();
        summary.differences = compare_settings_and_users(freeing.drives, &import.buckets, has_users, client)?;
    }
    let Summary { keys, bytes, waiting, converting, problems, differences } = summary;
    out.show(&summary, |out| {
        writeln!(out, "removed {keys} keys ({}) from MinIO's folders", ByteSize(bytes))?;
        if differences > 0 {
            writeln!(out, "{differences} settings or users differ from MinIO's, see the messages; keep .minio.sys as long as you need them")?;
        }
        match (waiting, problems) {
            (0, 0) if converting > 0 => writeln!(out, "the conversion of {converting} buckets has not ended, so keep MinIO's folders; see `bucketsctl info`, then run the same command again"),
            (0, 0) if differences > 0 => Ok(()),
            (0, 0) => writeln!(out, "done; when `bucketsctl info` says that the volume is converted, you can remove .minio.sys and the folders of the buckets"),
            (0, _) => writeln!(out, "{problems} problems, see the messages; these files stay"),
            _ => writeln!(out, "{waiting} keys are not converted yet; see `bucketsctl info`, then run the same command again"),
        }
    })?;
    Ok(if waiting + converting + problems + differences == 0 { Exit::Ok } else { Exit::Error })
}

impl Freeing<'_> {
    fn summary(&self) -> MutexGuard<'_, Summary> {
        self.summary.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn free_all(&mut self) -> Result<(), CtlError> {
        let (buckets, others) = self.drives.buckets().map_err(failure)?;
        // Folders that contain keys but do not count as buckets must be reported. Otherwise the command could
        // finish without problems, and would tell the operator to remove all remaining files, including these
        // keys.
        for folder in others.iter().filter(|folder| self.drives.keys(folder, "").next().is_some()) {
            self.report(folder, "it has keys, but too few drives have this folder for a bucket");
        }
        if let Some(why) = &self.import.users_unreadable {
            self.report(MINIO_DIR, format_args!("its users were not imported: {why}"));
        }
        let mut imported = buckets.clone();
        imported.retain(|bucket| self.import.buckets.contains(bucket));
        self.check_fit(&imported)?;
        self.free_in_rounds(&buckets)?;
        for folder in buckets.iter().chain(&others) {
            self.drives.find_strays(folder, &mut |path, why| self.report(&path.to_string_lossy(), why));
        }
        self.wait_for_end()
    }

    /// Waits until the conversions have ended, which is a little later than their last keys, and counts the others.
    fn wait_for_end(&self) -> Result<(), CtlError> {
        let began = Instant::now();
        loop {
            let conversions = self.conversions()?;
            self.summary().converting = conversions.len() as u64;
            let Summary { waiting, problems, .. } = *self.summary();
            let will_end = |live: &LiveMigration| {
                live.job
                    .as_ref()
                    .is_none_or(|job| matches!(job.state, BatchState::Running | BatchState::Done))
            };
            if waiting + problems > 0
                || !conversions.iter().any(will_end)
                || self.client.info()?.throttle.paused
                || began.elapsed() > PATIENCE
            {
                return Ok(());
            }
            show_progress(&format!("waiting for the conversion of {} buckets to end", conversions.len()));
            thread::sleep(ROUND_PAUSE);
        }
    }

    fn check_fit(&self, buckets: &[String]) -> Result<(), CtlError> {
        let conversions = self.conversions()?;
        if conversions.is_empty() {
            return Ok(());
        }
        let codings = self.client.info()?.sets.into_iter().map(|set| set.erasure);
        let coding = codings.min_by_key(|coding| coding.k()).ok_or_else(|| failure("the node has no set"))?;
        // Abandoned buckets are excluded, because they neither need space nor free any.
        let mut buckets = buckets.to_vec();
        buckets.retain(|bucket| {
            conversions.iter().any(|live| live.bucket == *bucket) || !self.folders.may_be_abandoned(bucket)
        });
        let evidence_for = &|bucket: &str| self.evidence_for(bucket, &conversions);
        Fit { folders: self.folders, drives: &self.drives, client: self.client, coding, evidence_for }
            .check(&buckets)
    }

    fn free_in_rounds(&mut self, buckets: &[String]) -> Result<(), CtlError> {
        let mut last_progress = Instant::now();
        let mut has_looked = false;
        loop {
            let conversions = self.conversions()?;
            let is_converting = self.is_converting(&conversions)?;
            let freed_before = self.summary().keys;
            self.summary().waiting = 0;
            buckets.iter().try_for_each(|bucket| self.free_bucket(bucket, &conversions))?;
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

    /// Returns the unfinished conversions, including paused and failed ones. Their buckets still need MinIO's
    /// files.
    fn conversions(&self) -> Result<Vec<LiveMigration>, CtlError> {
        let mut all = self.client.migrations()?;
        all.retain(|live| live.from.as_ref().is_some_and(|from| from.location.is_on_volume()));
        Ok(all)
    }

    fn evidence_for(&self, bucket: &str, conversions: &[LiveMigration]) -> Result<Evidence, CtlError> {
        let conversion = conversions.iter().find(|live| live.bucket == bucket);
        let expects_receipts = conversion.is_some_and(|live| {
            live.from.as_ref().is_some_and(|from| !from.has_all_keys)
                && live.job.as_ref().is_none_or(|job| job.state != BatchState::Failed)
        });
        let receipts = if self.trusts_receipts {
            Receipts::read(&self.folders.all, bucket).map_err(failure)?
        } else {
            Receipts::default()
        };
        Ok(Evidence {
            bucket: bucket.to_owned(),
            receipts,
            is_converting: conversion.is_some(),
            expects_receipts,
            imported_unix_ms: self.import.unix_ms,
            removes_unrecorded: self.removes_unrecorded,
            merged_unix_ms: self.history.merged_unix_ms,
        })
    }

    /// Returns whether more keys can be converted without action by an operator.
    fn is_converting(&self, conversions: &[LiveMigration]) -> Result<bool, CtlError> {
        let is_running = conversions
            .iter()
            .any(|live| live.job.as_ref().is_none_or(|job| job.state == BatchState::Running));
        Ok(is_running && !self.client.info()?.throttle.paused)
    }

    /// Makes one pass over a bucket's keys, and frees the converted ones. Fails if the node does not respond.
    fn free_bucket(&self, bucket: &str, conversions: &[LiveMigration]) -> Result<(), CtlError> {
        if self.history.merged_buckets.contains(bucket) {
            self.report(
                bucket,
                "a merge has copied this bucket, except for later writes and the keys that it has named as not merged",
            );
            return Ok(());
        }
        if !self.import.buckets.iter().any(|imported| imported == bucket)
            || self.folders.may_be_abandoned(bucket)
        {
            self.report(bucket, "it was not imported, or its conversion was abandoned");
            return Ok(());
        }
        let has_versioning = self.drives.settings(bucket).map_err(failure)?.contains_key("versioning");
        let evidence = self.evidence_for(bucket, conversions)?;
        for_each_key(&self.drives, bucket, self.client, |connection, name, listed| {
            self.folders.check_unchanged()?;
            let path = format!("{bucket}/{name}");
            if self.is_reported(&path) {
                return Ok(());
            }
            match listed
                .map_err(stays)
                .and_then(|()| self.free_key(connection, &evidence, name, has_versioning))
            {
                Ok(()) => {}
                Err(error @ AdminClientError::Unsuitable(_)) => self.report(&path, error),
                Err(error) => {
                    // Probes the node. If this request fails too, the error is not specific to the key, and
                    // the command is aborted.
                    self.client.migrations()?;
                    self.report(&path, error);
                }
            }
            let Summary { keys, bytes, waiting, .. } = *self.summary();
            show_progress(&format!(
                "{bucket}: {keys} keys ({}) removed, {waiting} wait for their conversion",
                ByteSize(bytes)
            ));
            Ok(())
        })
    }

    fn free_key(
        &self,
        connection: &mut S3Connection<'_>,
        evidence: &Evidence,
        name: &str,
        has_versioning: bool,
    ) -> Result<(), AdminClientError> {
        let bucket = &evidence.bucket;
        let key = self.drives.key(bucket, name).map_err(stays)?;
        if !has_versioning && key.versions.iter().any(|version| version.id != "null") {
            return Err(stays("it has versions, but its bucket has no versioning"));
        }
        let mut read_back = ReadBack { connection, evidence, name };
        // Keeps the key if its conversion is not confirmed, or if the bucket may have been abandoned during
        // this round.
        if !retried(&mut read_back, |read_back| read_back.confirm(&key))?
            || self.folders.may_be_abandoned(bucket)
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

    /// Reports that the files of `name` are kept, and why. Each name is reported only once, even if later
    /// rounds find it again.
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
