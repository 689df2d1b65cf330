//! `bucketsctl backup restore`.
//!
//! What must hold:
//! - A bucket's access settings are restored before any of its objects.
//! - Settings that act on objects automatically, such as lifecycle rules, are enabled only after the objects
//!   are restored. If some objects fail to be restored, these settings stay off so that the command can be
//!   repeated, unless `--accept-loss` is given.

use super::choices::Choices;
use super::notes::Notes;
use super::target::{TargetArgs, tell};
use super::{
    Run, check_release, counts, expiry, later_keys, links, other, post_encrypted, refuse_encrypted,
    tell_left_out, without_buckets,
};
use crate::ctl::identity::date;
use crate::ctl::selection::{self, Place, PrefixArg};
use crate::ctl::{CtlError, Output, ServerArgs};
use buckets_admin_api::backup::{BUCKET_PATH, LaterKey, RestoreOptions};
use buckets_admin_api::{KeySelection, Objects, PlannedChange};
use buckets_backup::{Access, Generation, Restore, Restored, Selection};
use buckets_client::{AdminClient, AdminClientError};
use buckets_engine::lifecycle::Lifecycle;
use buckets_s3_services::backup_format::{
    Answer, Backup, Bucket, BucketRequest, PreparedBucket, Source, Stage, Step,
};
use buckets_tools_node::text::size::ByteSize;
use buckets_tools_node::verdict::Exit;
use serde::Serialize;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, clap::Args)]
#[command(mut_arg("prefix", |prefix| prefix.requires("only")))]
pub(super) struct GenerationArgs {
    #[command(flatten)]
    target: TargetArgs,
    /// The start of the generation's id, from `bucketsctl backup list` [default: the last whole
    /// generation]
    #[arg(long, value_name = "ID")]
    generation: Option<String>,
    /// Restore only this bucket, or one key and the folder with that name, into a deployment that is in use; a bucket that exists keeps
    /// its settings; can be repeated
    #[arg(long, value_name = "BUCKET[/PATH]", conflicts_with_all = ["enable_key", "revert"])]
    only: Vec<Place>,
    #[command(flatten)]
    prefix: PrefixArg,
    /// With --only: change nothing, only name and count what would be done
    #[arg(long, requires = "only")]
    dry_run: bool,
    /// With --only: also bring back objects that were overwritten or deleted since the backup. In a bucket
    /// without versioning, their present content is destroyed
    #[arg(long, requires = "only")]
    replace: bool,
    /// With one --only: copy the backup's current objects to this existing bucket, under their own keys or
    /// under this path. The copies get no ACL and no lock from the backup
    #[arg(long, value_name = "BUCKET[/PATH]", requires = "only")]
    to: Option<Place>,
    /// Leave out this bucket; can be repeated
    #[arg(long, value_name = "BUCKET", conflicts_with = "only")]
    skip: Vec<String>,
    /// With --only: restore even if the bucket's access settings differ from the backup. Otherwise: restore
    /// into a deployment that is in use; what exists there stays as it is, and missing access keys come back
    /// disabled
    #[arg(long)]
    force: bool,
    /// Disable all access keys that are not in the backup, such as keys that an intruder has added
    #[arg(long, conflicts_with = "only")]
    disable_later_keys: bool,
    #[command(flatten)]
    choices: Choices,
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
}

/// The name of a bucket in the backup, and the keys to restore.
type Chosen = (String, KeySelection);

impl GenerationArgs {
    /// Returns what `--only` selects, and how these objects are to be restored.
    fn choice(&self) -> Result<(Vec<Chosen>, RestoreOptions), CtlError> {
        let select = |place: &Place| Ok((place.bucket.clone(), self.prefix.select(place)?));
        let only = self.only.iter().map(select).collect::<Result<Vec<Chosen>, CtlError>>()?;
        if let Some(to) = &self.to {
            let [(bucket, keys)] = &only[..] else {
                return other("--to needs exactly one --only; run the command once for each");
            };
            if *bucket == to.bucket && keys.moved(keys.prefix(), &to.prefix) == keys.prefix() {
                return other("--to names the place that the objects come from; leave out --to");
            }
        }
        let to = self.to.clone().map(Objects::from);
        Ok((only, RestoreOptions { dry_run: self.dry_run, replaces: self.replace, to }))
    }
}

/// State shared by the restore of a whole deployment and the restore of single buckets or prefixes.
struct Restoring<'a> {
    open: &'a Restore<'a>,
    /// All generations of the backup, oldest first.
    generations: &'a [Generation],
    client: AdminClient,
    force: bool,
    accept_loss: bool,
    disable_later_keys: bool,
    choices: &'a Choices,
    options: &'a RestoreOptions,
    /// Prints one line of a dry run.
    show: &'a dyn Fn(PlannedChange, &str),
}

pub(super) fn restore(args: GenerationArgs, out: &mut Output<'_>) -> Result<Exit, CtlError> {
    let (only, options) = &args.choice()?;
    let plan = RefCell::new((!out.is_json).then_some(&mut *out));
    let show = &|change: PlannedChange, name: &str| {
        if let Some(out) = plan.borrow_mut().as_mut() {
            // If the output is closed, writing the counts at the end reports that.
            let _ = selection::write_planned(*out, change, name);
        }
    };
    let client = args.target.connect_to_deployment(args.server)?;
    let mut notes = Notes::default();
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
        check_release(&client)?;
        let export = args.choices.apply(&client, without_buckets(export, &args.skip)?)?;
        check_encryption(&client, open, &export, only)?;
        let restoring = Restoring {
            open,
            generations: &all,
            client,
            choices: &args.choices,
            options,
            show,
            force: args.force,
            accept_loss: args.accept_loss,
            disable_later_keys: args.disable_later_keys,
        };
        let report = if only.is_empty() {
            restoring.deployment(export, &mut notes)?
        } else {
            restoring.places(&export, only, &mut notes)?
        };
        Ok((generation.clone(), report))
    })?;
    let Restored { differing, displaced, missing, failed, .. } = report.objects;
    let mut result = serde_json::json!(report);
    result["generation"] = serde_json::json!(generation);
    result["notes"] = serde_json::json!(notes);
    result["isDryRun"] = options.dry_run.into();
    result["changed"] = (report.changed && !options.dry_run).into();
    out.show(&result, |out| {
        if !report.changed {
            let what = if report.later_keys.is_empty() { "nothing" } else { "nothing else" };
            return writeln!(out, "the deployment was restored from this generation before, so {what} has changed; --only BUCKET restores what a bucket lacks");
        }
        let name = format!("generation {} of {}", generation.short_id(), date(generation.unix_ms));
        counts::write(out, &name, &report.objects, options)?;
        if !report.differing_settings.is_empty() {
            writeln!(out, "these settings of the bucket differ from the backup, and are left unchanged: {}", report.differing_settings.join(", "))?;
        }
        notes.write_counts(out)
    })?;
    Ok(match (missing + failed, differing + displaced) {
        (0, 0) if report.absent_buckets.is_empty() && !notes.has_differences() => Exit::Ok,
        (0, _) => Exit::Degraded,
        _ => Exit::AtRisk,
    })
}

/// Fails if the restore would need encryption, and the deployment refuses to encrypt with its stored key.
/// `only` is what `--only` selects.
fn check_encryption(
    client: &AdminClient,
    open: &Restore<'_>,
    export: &Backup,
    only: &[Chosen],
) -> Result<(), CtlError> {
    let Some(why) = client.refusal_of_stored_key() else { return Ok(()) };
    let places: Vec<Chosen> = match only {
        [] => export.buckets.iter().map(|bucket| (bucket.name.clone(), KeySelection::default())).collect(),
        only => only.to_vec(),
    };
    let is_named = |bucket: &Bucket| places.iter().any(|(name, _)| *name == bucket.name);
    let has_setting = match only {
        [] => export.encrypts(),
        _ => export.buckets.iter().any(|bucket| bucket.encrypts() && is_named(bucket)),
    };
    let is_selected =
        |bucket: &str, key: &str| places.iter().any(|(name, keys)| name == bucket && keys.contains(key));
    if has_setting || open.has_encrypted(is_selected)? {
        return refuse_encrypted(&why);
    }
    Ok(())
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
    fn deployment(self, export: Backup, notes: &mut Notes) -> Result<Report, CtlError> {
        export.buckets.iter().try_for_each(|bucket| self.check_settled(&bucket.name))?;
        if !self.force && buckets_backup::buckets(&self.client)?.deployment_id == export.source.deployment {
            return other(
                "this deployment is not new: it has made this backup; restore one bucket with --only BUCKET, or add --force to restore all \
                 users, keys, buckets and objects that it lacks",
            );
        }
        tell_left_out(&export);
        self.choices.check_outside_stores(&self.client, &export)?;
        let run = |goal| Run::new(&self.client, &export, goal, self.choices);
        let Answer { stage, is_in_use, .. } =
            run(Stage::Prepared)?.step(Step::Begin { force: self.force })?;
        if stage == Stage::Finished {
            let mut report =
                Report { absent_buckets: self.tell_absent_buckets(&export)?, ..Report::default() };
            if self.disable_later_keys {
                report.later_keys = later_keys::review(&self.client, &export, true)?;
            }
            return Ok(report);
        }
        tell(&format!(
            "the restore needs up to {} plus parity, because copies, forks and objects from tiers are each written in full",
            ByteSize(self.open.bytes())
        ));
        if stage < Stage::Prepared {
            run(Stage::Prepared)?.restore(&export, notes)?;
        }
        // Review the access keys that are not in the backup before restoring the objects. With
        // `--disable-later-keys`, a key that an intruder has added is then disabled before it can be used to
        // read or delete the restored objects.
        let later_keys = later_keys::review(&self.client, &export, self.disable_later_keys)?;
        // Have the server check each bucket again and return its id. Since the buckets were prepared, another
        // account may have created a bucket with the same name, which must not receive the restored objects.
        let mut buckets = BTreeMap::new();
        let mut with_rules = BTreeMap::new();
        for bucket in export.buckets.iter().filter(|bucket| bucket.gateway.is_none()) {
            let request = BucketRequest {
                source: export.source.clone(),
                bucket: bucket.clone(),
                force: false,
                finishes: None,
                options: RestoreOptions::default(),
            };
            match self.send(&request) {
                Err(CtlError::Client(AdminClientError::Refused { status: 409, .. })) if is_in_use => {
                    notes.add_withheld_bucket(&bucket.name);
                }
                prepared => {
                    let PreparedBucket { id, has_lifecycle, .. } = prepared?;
                    buckets.insert(bucket.name.clone(), id);
                    with_rules.extend(has_lifecycle.then_some((bucket.name.as_str(), None)));
                }
            }
        }
        self.disable_expiring_rules(&with_rules, &KeySelection::default(), notes)?;
        let objects = self.objects(buckets, &KeySelection::default())?;
        run(Stage::Finished)?.restore(&export, notes)?;
        tell_of_replication(&export);
        notes.links = links::review(&self.client, &export)?;
        Ok(Report { objects, changed: true, later_keys, ..Report::default() })
    }

    /// Restores each selection in `only`, one after the other. All bucket names are checked before
    /// anything is restored.
    fn places(self, export: &Backup, only: &[Chosen], notes: &mut Notes) -> Result<Report, CtlError> {
        let mut places = Vec::new();
        for (name, keys) in only {
            let Some(bucket) = export.buckets.iter().find(|bucket| bucket.name == *name) else {
                let advice = self.advice_of_generation(name, keys).unwrap_or_default();
                return other(format!("the generation has no bucket {name}{advice}"));
            };
            self.check_settled(name)?;
            places.push((bucket, keys));
        }
        if self.options.to.is_none() {
            let present = self.present_buckets()?;
            let created =
                places.iter().map(|(bucket, _)| *bucket).filter(|bucket| !present.contains(&bucket.name));
            let buckets = created.filter(|bucket| bucket.gateway.is_none()).cloned().collect();
            let created = Backup { source: export.source.clone(), buckets, ..Backup::default() };
            self.choices.check_outside_stores(&self.client, &created)?;
        }
        let mut sum = Report { changed: true, ..Report::default() };
        for (bucket, keys) in places {
            let report = self.one_place(&export.source, bucket, keys, notes)?;
            if !keys.prefix().is_empty() && report.objects == Restored::default() {
                let for_more = selection::advice_for_more(keys).map(|advice| format!("; {advice}"));
                let advice = self.advice_of_generation(&bucket.name, keys).or(for_more);
                let selected = selection::describe(&bucket.name, keys);
                let why = format!("the generation has no object in {selected}{}", advice.unwrap_or_default());
                if only.len() == 1 {
                    return other(why);
                }
                tell(&format!("not restored: {why}"));
                sum.objects.missing += 1;
            }
            sum.objects += report.objects;
            for setting in report.differing_settings {
                let setting = if only.len() > 1 { format!("{setting} ({})", bucket.name) } else { setting };
                if !sum.differing_settings.contains(&setting) {
                    sum.differing_settings.push(setting);
                }
            }
        }
        Ok(sum)
    }

    /// Returns the end of a message that names the newest other generation with these keys, if there is one.
    fn advice_of_generation(&self, bucket: &str, keys: &KeySelection) -> Option<String> {
        let is_selected = |name: &str, key: &str| name == bucket && keys.contains(key);
        let found = self.open.other_generation_with(self.generations, is_selected)?;
        let id = found.short_id();
        let made = date(found.unix_ms);
        Some(format!(
            "; the newest generation with such objects is from {made}: repeat with --generation {id}"
        ))
    }

    fn one_place(
        &self,
        source: &Source,
        bucket: &Bucket,
        keys: &KeySelection,
        notes: &mut Notes,
    ) -> Result<Report, CtlError> {
        let name = bucket.name.as_str();
        let export = Backup { source: source.clone(), buckets: vec![bucket.clone()], ..Backup::default() };
        let mut request = BucketRequest {
            source: source.clone(),
            bucket: bucket.clone(),
            force: self.force,
            finishes: None,
            options: self.options.clone(),
        };
        let PreparedBucket { id, is_new, differing, has_lifecycle } = self.send(&request)?;
        let RestoreOptions { dry_run, to, .. } = self.options;
        if is_new && *dry_run {
            tell(&format!("the bucket {name} would be created"));
        }
        if !is_new && has_lifecycle {
            self.disable_expiring_rules(&[(name, None)].into(), keys, notes)?;
        } else if is_new
            && *dry_run
            && let Some(rules) = bucket.expiring_rules()
        {
            self.disable_expiring_rules(&[(name, Some(rules))].into(), keys, notes)?;
        }
        let objects = self.objects([(name.to_owned(), id.clone())].into(), keys)?;
        if is_new && !dry_run {
            if !self.choices.accept_expiry {
                expiry::disable_in_settings(&self.client, &mut request.bucket, false, notes)?;
            }
            request.finishes = Some(id);
            self.send(&request)?;
        }
        if objects.versions > 0 && to.is_none() {
            tell_of_replication(&export);
        }
        Ok(Report { objects, differing_settings: differing, ..Report::default() })
    }

    /// Prints and returns the buckets of the backup that the deployment does not have. They are not restored:
    /// repeating a finished restore would bring back buckets and keys that were removed on purpose.
    fn tell_absent_buckets(&self, export: &Backup) -> Result<Vec<String>, CtlError> {
        let present = self.present_buckets()?;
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

    fn present_buckets(&self) -> Result<BTreeSet<String>, CtlError> {
        Ok(buckets_backup::buckets(&self.client)?.buckets.into_iter().map(|bucket| bucket.name).collect())
    }

    /// Disables the rules that would at once expire versions which are about to be restored, unless the
    /// operator accepts that. The arguments are those of [`expiry::find_in_buckets`].
    fn disable_expiring_rules(
        &self,
        buckets: &BTreeMap<&str, Option<Lifecycle>>,
        keys: &KeySelection,
        notes: &mut Notes,
    ) -> Result<(), CtlError> {
        if self.choices.accept_expiry {
            return Ok(());
        }
        let rules =
            expiry::find_in_buckets(&self.client, self.open, buckets, keys, self.options.to.as_ref())?;
        expiry::disable_in_buckets(&self.client, rules, self.options.dry_run, notes)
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

    /// Restores the selected keys. `buckets` is [`Selection::buckets`].
    fn objects(&self, buckets: BTreeMap<String, String>, keys: &KeySelection) -> Result<Restored, CtlError> {
        let selection = Selection { buckets, keys, options: self.options, allows_wider_access: self.force };
        let objects = self.open.objects(&self.client, &selection, &tell, self.show)?;
        if objects.failed > 0 && !self.accept_loss && !self.options.dry_run {
            return other(format!(
                "versions that could not be restored: {}, of {}; remove the cause and repeat the command, or add --accept-loss",
                objects.failed,
                objects.failed
                    + objects.versions
                    + objects.present
                    + objects.mended
                    + objects.differing
                    + objects.displaced
                    + objects.missing
            ));
        }
        Ok(objects)
    }
}
