//! Describes a rewind, the batch job that goes back to a time, for people.

use super::past_time;
use buckets_admin_api::BatchJob;
use jiff::Timestamp;

/// Describes what a rewind has changed, or would change, with one line for each kind of change. Returns no
/// lines for other jobs.
pub(super) fn describe_changes(job: &BatchJob) -> Vec<String> {
    let (Some(rewind), Some(changes)) = (job.rewind, job.changes) else { return Vec::new() };
    let verb = |past: &str| if job.task.dry_run { format!("to be {past}") } else { past.to_owned() };
    let added = if rewind.hide_added { verb("hidden") } else { "kept".to_owned() };
    let wider = if rewind.allow_wider_access {
        "of the restored objects have an ACL or tags that allow more than before".to_owned()
    } else {
        format!(
            "{}: their ACL or tags allowed more then; --allow-wider-access restores them",
            verb("skipped")
        )
    };
    let lines = [
        (changes.replaced, format!("{}: changed since then", verb("restored"))),
        (changes.undeleted, format!("{}: deleted since then", verb("restored"))),
        (changes.deleted, format!("{}: they were deleted at that time", verb("hidden"))),
        (changes.added, format!("{added}: they have no version of that time")),
        (changes.later, "kept: written or deleted after the end time".to_owned()),
        (changes.wider_access, wider),
        (changes.expiring_now, "old versions are due at once under a lifecycle rule".to_owned()),
        (changes.expiring_later, "old versions become due later under a lifecycle rule".to_owned()),
        (job.failed, "cannot be changed, because of errors".to_owned()),
    ];
    let lines = lines.into_iter().filter(|(count, _)| *count > 0);
    lines.map(|(count, what)| format!("{count:>9} {what}")).collect()
}

/// Returns the number of objects to which a rewind has added, or would add, a version or a delete marker.
pub(super) fn changed_objects(job: &BatchJob) -> Option<u64> {
    let changes = job.changes?;
    let hidden = if job.rewind?.hide_added { changes.added } else { 0 };
    Some(changes.replaced + changes.undeleted + changes.deleted + hidden)
}

/// Returns the number of objects that a rewind has changed or kept although they differ from their former
/// state, or `None` if the job is not a rewind.
pub(super) fn differing_objects(job: &BatchJob) -> Option<u64> {
    let changes = job.changes?;
    let skipped = changes.later + if job.rewind?.allow_wider_access { 0 } else { changes.wider_access };
    Some(changes.replaced + changes.undeleted + changes.deleted + changes.added + skipped)
}

/// Returns the time to which a job goes back, in UTC, or `None` if the job is not a rewind.
pub(super) fn time_of(job: &BatchJob) -> Option<String> {
    let time = Timestamp::from_millisecond(job.rewind?.at_unix_ms.try_into().ok()?).ok()?;
    Some(past_time::in_utc(time))
}
