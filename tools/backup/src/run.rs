//! Creates a generation from a running deployment.
//!
//! What must hold:
//! - A key that has an object during the whole run is in the generation or is reported as missing, however
//!   often the object is replaced.
//! - An object that exists during the whole run is in the generation under one of its keys, however often it is
//!   renamed, or else the generation is marked as incomplete.
//! - A bucket's objects are stored with the access settings that the bucket had while they were listed.
//!   Otherwise an object that was deleted before its bucket became public would be restored as public. So the
//!   export of the settings is taken last, and the pass over the buckets is repeated if a bucket's access
//!   settings have changed. If they still change in pass number `PASSES_MAX`, the generation is marked as
//!   incomplete.
//! - A bucket's Iceberg catalog is read before its objects are listed, so the catalog refers to no file that
//!   was written too late for the listing.

use crate::archive;
use crate::backend::DeletedData;
use crate::error::{Result, fail};
use crate::generation::{Generation, Manifest, Period, State, Succession};
use crate::pass::Pass;
use crate::prune::{self, Retention};
use crate::renames::Renames;
use crate::repository::Repository;
use crate::server::{Server, buckets};
use crate::source::Bucket;
use buckets_admin_api::backup::{self as api, BucketPage, LastBackup};
use buckets_client::{AdminClient, AdminClientError};

/// The most passes over the buckets if their access settings keep changing, or objects keep being renamed.
const PASSES_MAX: u32 = 3;

pub struct Job<'a> {
    /// The client is `'static` because `rustic_core` requires readers that borrow nothing.
    pub client: &'static AdminClient,
    /// How long all generations of the deployment are kept. If `None`, the new generation gets the period of its
    /// predecessor, and each earlier generation is kept at least for its own period.
    pub keep: Option<Period>,
    /// Fetches the export of the deployment's settings and users, as JSON.
    pub export: &'a dyn Fn() -> Result<Vec<u8>>,
    /// Callback that receives messages for the operator, such as one for each item that is missing from the
    /// generation.
    pub tell: &'a dyn Fn(&str),
}

pub struct Outcome {
    pub generation: Generation,
    /// The bytes of object bodies that were read from the deployment.
    pub bytes_read: u64,
    /// The bytes that were written to the target.
    pub bytes_written: u64,
    pub removed_generations: usize,
    /// What has become of the data of the removed generations. `None` if no generation was removed.
    pub deleted_data: Option<DeletedData>,
    /// The generations of other deployments that are past their periods. No run removes them, because two
    /// deployments that are in use may share a target.
    pub expired_of_others: Vec<Generation>,
    /// Whether the generation was stored, but outdated generations or their bodies could not be removed.
    pub has_failed_to_prune: bool,
}

/// Adds a generation, and removes the outdated generations of the deployment.
pub fn back_up(repository: &Repository, job: &Job<'_>) -> Result<Outcome> {
    let mut before = buckets(job.client)?;
    let deployment = before.deployment_id.clone();
    repository.backend.check_outside(job.client, &before)?;
    // A trial export, so that a failing export stops the run before any objects are read.
    (job.export)()?;
    let snapshots = repository.snapshots()?;
    if snapshots.has_foreign {
        return fail(
            "the repository has snapshots of another program, whose runs could collide with these; choose another place",
        );
    }
    snapshots.unreadable.iter().for_each(|why| (job.tell)(why));
    let last = snapshots.generations.iter().rfind(|one| one.state != State::Unfinished);
    if let Some(last) = last.filter(|last| last.unix_ms > before.unix_ms) {
        (job.tell)(&format!(
            "the server's clock is behind the date of generation {}, so check the clock; the new generation still counts as the last one",
            last.short_id()
        ));
    }
    let retention = Retention::new(job.keep, &snapshots, &deployment);
    let succession = Succession::after(&snapshots.generations, before.unix_ms, retention.period());
    repository.backend.renew_spares(&repository.cipher(), job.tell)?;
    repository.repair_index(job.tell)?;
    let source = Server::new(job.client, repository.progress.clone());
    let mut bytes_read = 0;
    let mut passes = 0;
    let mut trusts_earlier = true;
    let generation = loop {
        passes += 1;
        repository.progress.begin("copying", 0);
        let earlier = if trusts_earlier { parents(repository, &deployment)? } else { Vec::new() };
        let mut pass = Pass::new(repository, &deployment, source.clone(), &earlier, job.tell)?;
        let mut renames = Renames::begin(source.clone());
        pass.copy(&before, &mut |_| renames.keep_up())?;
        let doubt = pass.copy_renamed(&before, &mut renames)?;
        bytes_read += repository.progress.figures().bytes;
        let export = (job.export)()?;
        let after = buckets(job.client)?;
        let (manifest, mut contents) = pass.sum_up(&before, &after);
        contents.problems += u64::from(doubt.is_some());
        let may_settle = !manifest.unsettled.is_empty() || doubt.as_ref().is_some_and(|doubt| doubt.may_pass);
        if may_settle && passes < PASSES_MAX {
            before = after;
            continue;
        }
        repository.progress.begin("finishing", 0);
        pass.add_last_files(export, &manifest)?;
        match pass.tree() {
            Ok(tree) => {
                tell_of_buckets(&after, &manifest, job.tell);
                if let Some(doubt) = doubt {
                    (job.tell)(&format!(
                        "objects that were renamed during the run may be missing: {}",
                        doubt.why
                    ));
                } else if !renames.are_known {
                    (job.tell)(
                        "until the upgrade of the deployment is finished, a run can miss objects that are renamed meanwhile",
                    );
                }
                break archive::finish(
                    repository,
                    &deployment,
                    tree,
                    before.unix_ms,
                    &contents,
                    &succession,
                )?;
            }
            Err(error) if !earlier.is_empty() && repository.backend.check_written().is_ok() => {
                (job.tell)(&format!(
                    "an earlier generation is damaged, so all objects are read again: {error}"
                ));
                trusts_earlier = false;
                before = after;
            }
            Err(error) => return Err(error),
        }
    };
    if generation.state == State::Whole {
        record(job, &generation);
    }
    let tidied = tidy(repository, &generation, retention, job.tell);
    if let Err(error) = &tidied {
        (job.tell)(&format!(
            "the generation is stored, but the space of outdated ones is not freed: {error}"
        ));
    }
    let has_removed = tidied.as_ref().is_ok_and(|count| *count > 0);
    Ok(Outcome {
        deleted_data: has_removed.then(|| repository.backend.deleted_data()),
        expired_of_others: prune::expired_of_others(&snapshots.generations, &generation),
        generation,
        bytes_read,
        bytes_written: repository.backend.bytes_written(),
        has_failed_to_prune: tidied.is_err(),
        removed_generations: tidied.unwrap_or(0),
    })
}

/// Returns the generations that probably contain the current objects, so that unchanged bodies need not be
/// read again. A restored deployment starts from the last whole generation of the former deployment.
fn parents(repository: &Repository, deployment: &str) -> Result<Vec<Generation>> {
    let all = repository.snapshots()?.generations;
    let (mut own, others): (Vec<_>, Vec<_>) = all.into_iter().partition(|one| one.deployment == deployment);
    let last = |of: &[Generation], state| of.iter().rfind(|one| one.state == state).cloned();
    let whole = last(&own, State::Whole).or_else(|| last(&others, State::Whole));
    let incomplete = last(&own, State::Incomplete)
        .filter(|one| whole.as_ref().is_none_or(|whole| whole.order() < one.order()));
    // Unfinished snapshots are not reused on an append-only target: they would be merged into a new snapshot,
    // which such a target would keep forever.
    let can_continue = !repository.backend.is_append_only();
    own.retain(|one| can_continue && one.state == State::Unfinished);
    Ok(own.into_iter().chain(whole).chain(incomplete).collect())
}

fn tell_of_buckets(all: &BucketPage, manifest: &Manifest, tell: &dyn Fn(&str)) {
    for Bucket { name, is_gateway, snapshots, .. } in &all.buckets {
        if *is_gateway {
            tell(&format!(
                "not in the backup: the objects of the gateway bucket {name}, which are in its store"
            ));
        }
        if *snapshots > 0 {
            tell(&format!("not in the backup: the snapshots of the bucket {name} ({snapshots})"));
        }
    }
    for name in &manifest.unsettled {
        tell(&format!(
            "the access to the bucket {name} changed each time that it was copied, so it may not fit its objects"
        ));
    }
}

/// Reports the generation to the deployment, so that `bucketsctl info` can show the age of the backup. If
/// that fails, the operator gets a message but the run does not fail, because the generation is already
/// stored.
fn record(job: &Job<'_>, generation: &Generation) {
    let last = LastBackup {
        generation: generation.short_id().to_owned(),
        unix_ms: generation.unix_ms,
        left_out: generation.contents.left_out,
    };
    let body = serde_json::json!(last).to_string();
    let sent: Result<_, AdminClientError> = crate::retry_policy::RetryPolicy::default()
        .ask(|| job.client.send("POST", api::LAST_PATH, &[], body.as_bytes()));
    if let Err(error) = sent {
        (job.tell)(&format!("the deployment has not recorded this backup: {error}"));
    }
}

/// Removes the unfinished snapshots and, if `new` is whole, the outdated generations. Returns the number of
/// outdated generations that were removed.
fn tidy(
    repository: &Repository,
    new: &Generation,
    retention: Retention,
    tell: &dyn Fn(&str),
) -> Result<usize> {
    let own = repository.snapshots()?.generations.into_iter().filter(|one| one.deployment == new.deployment);
    let earlier = own.filter(|one| one.id != new.id);
    let (unfinished, finished): (Vec<_>, Vec<_>) = earlier.partition(|one| one.state == State::Unfinished);
    repository.remove(&unfinished)?;
    repository.unmark_healed_generations()?;
    if new.state != State::Whole {
        return Ok(0);
    }
    let without_period = finished.iter().filter(|one| one.keep.is_none()).count();
    if without_period > 0 && matches!(retention, Retention::Inherited(_)) {
        tell(&format!(
            "generations that do not record how long they are kept: {without_period}; only a run with --keep removes them"
        ));
    }
    let outdated = retention.outdated(&finished, new.unix_ms);
    if !outdated.is_empty() && repository.backend.is_append_only() {
        tell(&format!(
            "outdated generations that stay, because the key of the target may not delete: {}; a run with a key that may delete removes them",
            outdated.len()
        ));
        return Ok(0);
    }
    if !outdated.is_empty() {
        prune::remove(repository, &outdated)?;
    }
    Ok(outdated.len())
}
