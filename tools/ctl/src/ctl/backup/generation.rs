//! `bucketsctl backup restore`.
//!
//! What must hold:
//! - A bucket's access settings are restored before any of its objects.
//! - Settings that act on objects automatically, such as lifecycle rules, are enabled only after the objects
//!   are restored. If some objects fail to be restored, these settings stay off so that the command can be
//!   repeated, unless `--accept-loss` is given.

use super::target::{TargetArgs, tell};
use super::{Run, later_keys, other, post_encrypted, refuse_encrypted, tell_left_out, without_buckets};
use crate::ctl::identity::date;
use crate::ctl::{CtlError, Output, ServerArgs};
use buckets_admin_api::backup::{BUCKET_PATH, LaterKey};
use buckets_backup::{Access, Generation, Restore, Restored, Selection};
use buckets_client::AdminClient;
use buckets_s3::backup_format::{Backup, Bucket, BucketRequest, PreparedBucket, Source, Stage, Step};
use buckets_tools_node::text::size::ByteSize;
use buckets_tools_node::verdict::Exit;
use serde::Serialize;
use std::collections::BTreeSet;

#[derive(Debug, clap::Args)]
pub(super) struct GenerationArgs {
    #[command(flatten)]
    target: TargetArgs,
    /// The start of the generation's id, from `bucketsctl backup list` [default: the last complete
    /// generation]
    #[arg(long, value_name = "ID")]
    generation: Option<String>,
    /// Restore only this bucket or prefix, into a deployment that is in use; a bucket that exists keeps its settings; can be repeated
    #[arg(long, value_name = "BUCKET[/PREFIX]")]
    only: Vec<String>,
    /// Leave out this bucket; can be repeated
    #[arg(long, value_name = "BUCKET", conflicts_with = "only")]
    skip: Vec<String>,
    /// With --only: restore even if the bucket's access settings differ from the backup. Otherwise: overwrite
    /// the users and settings of a deployment that is not new; users and settings that are not in the backup
    /// are kept
    #[arg(long)]
    force: bool,
    /// Disable all access keys that are not in the backup, such as keys that an intruder has added
    #[arg(long, conflicts_with = "only")]
    disable_later_keys: bool,
    /// Restore into a new deployment that does not affect any external system: the deployment gets no tiers,
    /// targets, gateway buckets, or rules for lifecycle, replication and events
    #[arg(long, conflicts_with_all = ["force", "only"])]
    trial: bool,
    /// Finish although some objects cannot be read or stored
    #[arg(long)]
    accept_loss: bool,
    #[command(flatten)]
    server: ServerArgs,
}

#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
struct Report {
    #[serde(flatten)]
    objects: Restored,
    /// Whether this run performed the restore of a whole deployment or of the buckets named with `--only`.
    /// False if the deployment had already been restored from this generation.
    changed: bool,
    /// The settings of already existing buckets that differ from the backup. If `--only` is given several
    /// times, each setting is followed by its bucket's name in parentheses.
    differing_settings: Vec<String>,
    /// If the deployment had already been restored from this generation: the generation's buckets that are
    /// nevertheless missing from the deployment.
    absent_buckets: Vec<String>,
    /// The access keys that were enabled in the deployment but are not in the backup.
    later_keys: Vec<LaterKey>,
    /// Whether versions were restored into an existing bucket, where delete markers or later versions may
    /// hide them.
    #[serde(skip)]
    is_merged: bool,
}

/// State shared by the restore of a whole deployment and the restore of single buckets or prefixes.
struct Restoring<'a> {
    open: &'a Restore<'a>,
    client: AdminClient,
    force: bool,
    accept_loss: bool,
    disable_later_keys: bool,
}

pub(super) fn restore(args: GenerationArgs, out: &mut Output<'_>) -> Result<Exit, CtlError> {
    let client = args.target.connect_to_deployment(args.server)?;
    let (generation, report) = args.target.with_backup(Access::Read, |repository| {
        let (all, unreadable) = repository.generations()?;
        unreadable.iter().for_each(|why| tell(why));
        if !unreadable.is_empty() && args.generation.is_none() {
            return other(
                "the last generation may be the one that cannot be read; choose one with --generation",
            );
        }
        let generation = Generation::choose(&all, args.generation.as_deref())?;
        let open = &Restore::open(repository, generation, &tell)?;
        let export: Backup = serde_json::from_slice(&open.export()?)
            .or_else(|_| other("the generation was written by a later release"))?;
        let mut export = without_buckets(export, &args.skip)?;
        if args.trial {
            check_fit_for_trial(&client, &export)?;
            export = export.for_trial();
            tell("this is a trial: tiers, targets, gateway buckets, and the rules for lifecycle, replication and events are left out");
        }
        check_encryption(&client, open, &export, &args.only)?;
        let restoring = Restoring { open, client, force: args.force, accept_loss: args.accept_loss, disable_later_keys: args.disable_later_keys };
        let report =
            if args.only.is_empty() { restoring.deployment(export)? } else { restoring.places(&export, &args.only)? };
        Ok((generation.clone(), report))
    })?;
    let Restored { versions, bytes, mended, displaced, missing, failed, .. } = report.objects;
    let mut result = serde_json::json!(report);
    result["generation"] = serde_json::json!(generation);
    out.show(&result, |out| {
        if !report.changed {
            let what = if report.later_keys.is_empty() { "nothing" } else { "nothing else" };
            return writeln!(out, "the deployment was restored from this generation before, so {what} has changed; --only BUCKET restores what a bucket lacks");
        }
        let id = generation.short_id();
let begun = date(generation.unix_ms);
        writeln!(out, "restored from generation {id} of {begun}: versions: {versions}, size: {}", ByteSize(bytes))?;
        if mended > 0 {
            writeln!(out, "versions that were unreadable and have been repaired: {mended}")?;
        }
        if displaced > 0 {
            writeln!(out, "not restored, because their keys have other content now: {displaced}; to get them, move that content away, delete its versions, and restore them with --only")?;
        }
        if missing + failed > 0 {
            writeln!(out, "not restored, because the generation lacks them or they could not be stored: {}", missing + failed)?;
        }
        if !report.differing_settings.is_empty() {
            writeln!(out, "these settings of the bucket differ from the backup, and are left unchanged: {}", report.differing_settings.join(", "))?;
        }
        if report.is_merged {
            writeln!(out, "later versions and delete markers remain newer than the restored versions; `bucketsctl batch restore` undoes deletions")?;
        }
        Ok(())
    })?;
    Ok(match (missing + failed, displaced) {
        (0, 0) if report.absent_buckets.is_empty() => Exit::Ok,
        (0, _) => Exit::Degraded,
        _ => Exit::AtRisk,
    })
}

/// Fails if the deployment is unsuitable for a trial restore, which must not send restored objects to other
/// systems. A deployment is unsuitable if it made the backup itself, or if it uses a remote store.
fn check_fit_for_trial(client: &AdminClient, export: &Backup) -> Result<(), CtlError> {
    const ADVICE: &str = "start an empty server for the trial";
    if buckets_backup::buckets(client)?.deployment_id == export.source.deployment {
        return other(format!("this deployment has made the backup; {ADVICE}"));
    }
    match client.remotes()?.remotes.first() {
        Some(remote) => {
            other(format!("this deployment writes to the outside store {}; {ADVICE}", remote.name))
        }
        None => Ok(()),
    }
}

/// Fails if the restore would need encryption, and the deployment refuses to encrypt with its stored key.
/// `only` contains the values of `--only`.
fn check_encryption(
    client: &AdminClient,
    open: &Restore<'_>,
    export: &Backup,
    only: &[String],
) -> Result<(), CtlError> {
    let Some(why) = client.refusal_of_stored_key() else { return Ok(()) };
    let places: Vec<(&str, &str)> = match only {
        [] => export.buckets.iter().map(|bucket| (bucket.name.as_str(), "")).collect(),
        only => only.iter().map(|place| place.split_once('/').unwrap_or((place, ""))).collect(),
    };
    let is_named = |bucket: &Bucket| places.iter().any(|(name, _)| *name == bucket.name);
    let has_setting = match only {
        [] => export.encrypts(),
        _ => export.buckets.iter().any(|bucket| bucket.encrypts() && is_named(bucket)),
    };
    let is_selected = |bucket: &str, key: &str| {
        places.iter().any(|(name, prefix)| *name == bucket && key.starts_with(prefix))
    };
    if has_setting || open.has_encrypted(is_selected)? {
        return refuse_encrypted(&why);
    }
    Ok(())
}

fn tell_outside_stores(export: &Backup) {
    let stores = export.outside_stores();
    if !stores.is_empty() {
        tell(&format!(
            "the restored deployment will write to {}; if the original one is still in use, restore into an empty server with --trial instead",
            stores.join(", ")
        ));
    }
}

fn tell_of_replication(export: &Backup) {
    for bucket in export.buckets.iter().filter(|bucket| bucket.is_replicated()) {
        tell(&format!(
            "restored versions that the replica does not have are not copied automatically; run `bucketsctl batch replicate {}`",
            bucket.name
        ));
    }
}

impl Restoring<'_> {
    fn deployment(self, export: Backup) -> Result<Report, CtlError> {
        export.buckets.iter().try_for_each(|bucket| self.check_settled(&bucket.name))?;
        if !self.force && buckets_backup::buckets(&self.client)?.deployment_id == export.source.deployment {
            return other(
                "this deployment is not new: it has made this backup; restore one bucket with --only BUCKET, or add --force to also put \
                 the users and settings of the backup in place of the present ones",
            );
        }
        tell_left_out(&export);
        let run = |goal| Run { client: self.client.clone(), source: export.source.clone(), goal };
        let stage = run(Stage::Prepared).step(Step::Begin { force: self.force })?;
        if stage == Stage::Finished {
            let mut report =
                Report { absent_buckets: self.tell_absent_buckets(&export)?, ..Report::default() };
            if self.disable_later_keys {
                report.later_keys = later_keys::review(&self.client, &export, true)?;
            }
            return Ok(report);
        }
        tell_outside_stores(&export);
        tell(&format!(
            "the restore needs up to {} plus parity, because copies, forks and objects from tiers are each written in full",
            ByteSize(self.open.bytes())
        ));
        if stage < Stage::Prepared {
            run(Stage::Prepared).restore(&export)?;
        }
        // Review the access keys that are not in the backup before restoring the objects. With
        // `--disable-later-keys`, a key that an intruder has added is then disabled before it can be used to
        // read or delete the restored objects.
        let later_keys = later_keys::review(&self.client, &export, self.disable_later_keys)?;
        // Have the server check each bucket again and return its id. Since the buckets were prepared, another
        // account may have created a bucket with the same name, which must not receive the restored objects.
        let mut buckets = std::collections::BTreeMap::new();
        for bucket in export.buckets.iter().filter(|bucket| bucket.gateway.is_none()) {
            let request = BucketRequest {
                source: export.source.clone(),
                bucket: bucket.clone(),
                force: false,
                finishes: None,
            };
            buckets.insert(bucket.name.clone(), self.send(&request)?.id);
        }
        let objects = self.objects(&Selection { buckets, prefix: "" })?;
        run(Stage::Finished).restore(&export)?;
        tell_of_replication(&export);
        Ok(Report { objects, changed: true, later_keys, ..Report::default() })
    }

    /// Restores each `BUCKET[/PREFIX]` in `only`, one after the other. All bucket names are checked before
    /// anything is restored.
    fn places(self, export: &Backup, only: &[String]) -> Result<Report, CtlError> {
        let mut places = Vec::new();
        for place in only {
            let (name, prefix) = place.split_once('/').unwrap_or((place, ""));
            let Some(bucket) = export.buckets.iter().find(|bucket| bucket.name == name) else {
                return other(format!("the generation has no bucket {name}"));
            };
            self.check_settled(name)?;
            places.push((bucket, prefix));
        }
        let mut sum = Report { changed: true, ..Report::default() };
        for (bucket, prefix) in places {
            let report = self.one_place(&export.source, bucket, prefix)?;
            if !prefix.is_empty() && report.objects == Restored::default() {
                let why = format!(
                    "the generation has no key that begins with {prefix} in the bucket {}",
                    bucket.name
                );
                if only.len() == 1 {
                    return other(why);
                }
                tell(&format!("not restored: {why}"));
                sum.objects.missing += 1;
            }
            sum.objects += report.objects;
            sum.is_merged |= report.is_merged;
            for setting in report.differing_settings {
                let setting = if only.len() > 1 { format!("{setting} ({})", bucket.name) } else { setting };
                if !sum.differing_settings.contains(&setting) {
                    sum.differing_settings.push(setting);
                }
            }
        }
        Ok(sum)
    }

    fn one_place(&self, source: &Source, bucket: &Bucket, prefix: &str) -> Result<Report, CtlError> {
        let name = bucket.name.as_str();
        let export = Backup { source: source.clone(), buckets: vec![bucket.clone()], ..Backup::default() };
        let mut request = BucketRequest {
            source: source.clone(),
            bucket: bucket.clone(),
            force: self.force,
            finishes: None,
        };
        let PreparedBucket { id, is_new, differing, has_lifecycle } = self.send(&request)?;
        if is_new {
            tell_outside_stores(&export);
        }
        if has_lifecycle {
            tell(&format!(
                "the bucket {name} has lifecycle rules, and restored objects keep their age; change the rules that would remove them again, \
                 and repeat the command"
            ));
        }
        let objects = self.objects(&Selection { buckets: [(name.to_owned(), id.clone())].into(), prefix })?;
        if is_new {
            request.finishes = Some(id);
            self.send(&request)?;
        }
        if objects != Restored::default() {
            tell_of_replication(&export);
        }
        let is_merged = !is_new && request.bucket.has_versions();
        Ok(Report { objects, differing_settings: differing, is_merged, ..Report::default() })
    }

    /// Prints and returns the buckets of the backup that the deployment does not have. They are not restored:
    /// repeating a finished restore would bring back buckets and keys that were removed on purpose.
    fn tell_absent_buckets(&self, export: &Backup) -> Result<Vec<String>, CtlError> {
        let present = buckets_backup::buckets(&self.client)?.buckets;
        let present: BTreeSet<String> = present.into_iter().map(|bucket| bucket.name).collect();
        let mut absent = Vec::new();
        for bucket in export.buckets.iter().filter(|bucket| !present.contains(&bucket.name)) {
            let name = &bucket.name;
            let advice = match bucket.gateway {
                Some(_) => "add it again with `bucketsctl gateway add`".to_owned(),
                None => format!("restore it with --only {name}"),
            };
            tell(&format!(
                "not restored: the bucket {name}, which was skipped or has been removed since; {advice}"
            ));
            absent.push(name.clone());
        }
        Ok(absent)
    }

    fn send(&self, request: &BucketRequest) -> Result<PreparedBucket, CtlError> {
        post_encrypted(&self.client, BUCKET_PATH, request)
    }

    fn check_settled(&self, bucket: &str) -> Result<(), CtlError> {
        if !self.force && self.open.unsettled_buckets().iter().any(|name| name == bucket) {
            return other(format!(
                "the access to the bucket {bucket} changed while this generation was made, so other people might read its objects; choose \
                 another generation, or add --force"
            ));
        }
        Ok(())
    }

    fn objects(&self, selection: &Selection<'_>) -> Result<Restored, CtlError> {
        let objects = self.open.objects(&self.client, selection, &tell)?;
        if objects.failed > 0 && !self.accept_loss {
            return other(format!(
                "versions that could not be restored: {}, of {}; remove the cause and repeat the command, or add --accept-loss",
                objects.failed,
                objects.failed + objects.versions + objects.displaced + objects.missing
            ));
        }
        Ok(objects)
    }
}
