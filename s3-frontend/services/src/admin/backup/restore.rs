//! The stages of a restore.
//!
//! What must hold: each step can be repeated, and repeating a completed run without `--force` changes
//! nothing. So such a run does not bring back an access key that was deleted in the meantime. With `--force`,
//! the rules of [`in_use`] apply.

use super::buckets;
use super::format::{Answer, Request, Source, Stage, Step};
use super::in_use::{self, InUse};
use super::records::{self, RESTORE_RECORD};
use crate::sites::is_site;
use buckets_admin_api::{Concern, Severity};
use buckets_engine::api::{ListRequest, ObjectError};
use buckets_identity::RecordChange;
use buckets_s3_core::protocol::json::to_json;
use buckets_s3_core::server::call::Call;
use serde::{Deserialize, Serialize};
use serde_json::json;

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Progress {
    source: Source,
    stage: Stage,
    /// Whether the deployment was in use when the restore began.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_in_use: bool,
}

fn progress(call: &Call<'_>) -> Option<Progress> {
    serde_json::from_slice(call.access.callers.records().get(RESTORE_RECORD)?).ok()
}

/// Whether this value of the record [`RESTORE_RECORD`] shows a restore that has begun but not finished.
pub(super) fn is_unfinished(record: &[u8]) -> bool {
    serde_json::from_slice::<Progress>(record).is_ok_and(|progress| progress.stage != Stage::Finished)
}

/// Whether the unfinished restore of a whole deployment leaves the settings of this bucket as they are.
pub(super) fn keeps_settings_of(call: &Call<'_>, bucket: &str) -> bool {
    progress(call).is_some_and(|progress| progress.is_in_use) && !in_use::is_marked(call, bucket)
}

/// Whether a restore into this deployment, which is in use, has begun and not finished.
pub(super) fn is_running_in_use(call: &Call<'_>) -> bool {
    progress(call).is_some_and(|progress| progress.is_in_use && progress.stage != Stage::Finished)
}

/// Performs one step of a restore.
pub(super) async fn perform(
    call: &Call<'_>,
    Request { source, goal, step, accepted }: Request,
) -> Result<Answer, ObjectError> {
    call.note_details(|| {
        let names: Vec<&String> = match &step {
            Step::Records(records) => records.iter().map(|record| &record.name).collect(),
            Step::Bucket(bucket) => vec![&bucket.name],
            Step::Begin { .. } | Step::End => Vec::new(),
        };
        json!({ "restore": { "source": source, "goal": goal, "names": names, "accepted": accepted } })
    });
    let progress = progress(call).filter(|progress| progress.source == source);
    let is_in_use = progress.as_ref().is_some_and(|progress| progress.is_in_use);
    let stage = progress.map(|progress| progress.stage);
    // `--force` does not restart the unfinished restore of a new deployment, which would then count as being
    // in use because of the restored objects.
    let may_restart =
        is_in_use || stage == Some(Stage::Finished) || source.deployment == call.store.deployment_id();
    let stage = match (stage, goal, &step) {
        (_, Stage::Prepared, Step::Begin { force }) if stage.is_none() || *force && may_restart => {
            let is_in_use = check_may_begin(call, &source, *force).await?;
            return record(call, Progress { source, stage: Stage::Begun, is_in_use }).await;
        }
        // No object is restored at this stage, so objects show that clients have begun to use the deployment
        // since an earlier run has failed. The deployment's buckets still have to get their settings.
        (Some(stage @ Stage::Begun), Stage::Prepared, Step::Begin { .. })
            if !is_in_use && sign_of_use(call, &source).await?.is_some() =>
        {
            in_use::check_level(call)?;
            let buckets = call.store.buckets().await?;
            in_use::mark(call, buckets.iter().map(|bucket| bucket.name.as_str())).await?;
            return record(call, Progress { source, stage, is_in_use: true }).await;
        }
        (Some(stage), ..) if stage >= goal => return Ok(Answer { stage, is_in_use, notes: Vec::new() }),
        (Some(stage @ Stage::Begun), Stage::Prepared, _) | (Some(stage @ Stage::Prepared), ..) => stage,
        _ => {
            let why = "first run `bucketsctl restore` with this backup and without --finish until it succeeds, and copy the objects";
            return Err(ObjectError::Conflict(why.to_owned()));
        }
    };
    let mut in_use = is_in_use.then(|| InUse::new(accepted));
    match (step, &mut in_use) {
        (Step::Begin { .. }, _) => {}
        (Step::Records(some), Some(in_use)) => Box::pin(in_use.records(call, some, goal)).await?,
        (Step::Records(some), None) => records::restore(call, &some, goal).await?,
        (Step::Bucket(bucket), _) if goal == Stage::Finished => {
            if !keeps_settings_of(call, &bucket.name) {
                Box::pin(buckets::finish(call, &bucket)).await?;
            }
        }
        (Step::Bucket(bucket), Some(in_use)) => Box::pin(in_use.bucket(call, &bucket)).await?,
        (Step::Bucket(bucket), None) => Box::pin(buckets::prepare(call, &bucket)).await?,
        (Step::End, _) => {
            records::recount(call).await?;
            if goal == Stage::Finished {
                in_use::remove_marks(call).await?;
            }
            return record(call, Progress { source, stage: goal, is_in_use }).await;
        }
    }
    Ok(Answer { stage, is_in_use, notes: in_use.map(|in_use| in_use.notes).unwrap_or_default() })
}

/// Fails if nothing from the backup may be restored into this deployment, because the deployment's format
/// level is too low or because the deployment is a site.
pub(super) fn check_deployment(call: &Call<'_>, source: &Source) -> Result<(), ObjectError> {
    let needed = source.level;
    if call.store.topology().level < needed {
        return Err(ObjectError::Conflict(format!(
            "this restore needs format level {needed}: when all nodes run a release with that level, run `bucketsctl upgrade finish`"
        )));
    }
    if is_site(call) {
        let why = "this deployment is a site, and would send the old settings to the others; restore into a new one";
        return Err(ObjectError::Conflict(why.to_owned()));
    }
    Ok(())
}

/// Returns whether the deployment is in use. Fails if it is, unless the restore is forced.
async fn check_may_begin(call: &Call<'_>, source: &Source, is_forced: bool) -> Result<bool, ObjectError> {
    check_deployment(call, source)?;
    let Some(why) = sign_of_use(call, source).await? else { return Ok(false) };
    if !is_forced {
        return Err(ObjectError::Conflict(format!(
            "this deployment is not new: {why}; to add the users, keys and buckets that it lacks, add --force"
        )));
    }
    in_use::check_level(call)?;
    Ok(true)
}

/// Says why the deployment counts as being in use, so that it may have revoked rights that the backup has.
/// Returns `None` for a new deployment. A new deployment may have users and empty buckets, for example
/// because its configuration declares them.
async fn sign_of_use(call: &Call<'_>, source: &Source) -> Result<Option<String>, ObjectError> {
    if source.deployment == call.store.deployment_id() {
        return Ok(Some("it has made this backup".to_owned()));
    }
    if progress(call).is_some_and(|progress| progress.is_in_use || progress.stage == Stage::Finished) {
        return Ok(Some("it was restored from another backup".to_owned()));
    }
    for bucket in call.store.buckets().await?.iter().filter(|bucket| bucket.settings.gateway().is_none()) {
        let any = ListRequest { versions: true, max_keys: 1, ..ListRequest::default() };
        if !call.store.list(&bucket.name, any).await?.entries.is_empty() {
            return Ok(Some(format!("the bucket {} has objects", bucket.name)));
        }
    }
    Ok(None)
}

async fn record(call: &Call<'_>, progress: Progress) -> Result<Answer, ObjectError> {
    let Progress { stage, is_in_use, .. } = progress;
    let present = call.access.callers.records().get(RESTORE_RECORD).cloned();
    let next = Some(to_json(&progress).into());
    records::write(call, vec![RecordChange { name: RESTORE_RECORD.to_owned(), present, next }]).await?;
    let name = json!(stage);
    tracing::info!(
        by = call.caller_name(),
        stage = name.as_str(),
        "the restore of a backup has reached a stage"
    );
    Ok(Answer { stage, is_in_use, notes: Vec::new() })
}

/// Abandons an unfinished restore by deleting its progress record. Everything that was already restored is
/// kept.
pub(super) async fn abandon(call: &Call<'_>) -> Result<(), ObjectError> {
    call.note_details(|| json!({ "abandonRestore": {} }));
    let present = call.access.callers.records().get(RESTORE_RECORD).cloned();
    if concern(call).is_none() {
        return Err(ObjectError::Conflict("this deployment has no unfinished restore".to_owned()));
    }
    records::recount(call).await?;
    in_use::remove_marks(call).await?;
    records::write(call, vec![RecordChange { name: RESTORE_RECORD.to_owned(), present, next: None }]).await?;
    tracing::warn!(by = call.caller_name(), "the restore of a backup was abandoned");
    Ok(())
}

/// Returns a warning if a restore has begun but not finished.
pub(in crate::admin) fn concern(call: &Call<'_>) -> Option<Concern> {
    let detail = match progress(call)?.stage {
        Stage::Begun => {
            "users or buckets may be missing; if the command that restores has ended, run it again"
        }
        Stage::Prepared => {
            "lifecycle rules, replication, notifications and quotas are off; if `bucketsctl backup \
             restore` has ended, run it again; after `bucketsctl restore`, copy the objects and run that \
             command again with --finish"
        }
        Stage::Finished => return None,
    };
    Some(Concern {
        severity: Severity::Warning,
        title: "the restore of a backup is not finished".to_owned(),
        detail: detail.to_owned(),
        command: None,
        node: None,
        disk: None,
        is_job: false,
    })
}
