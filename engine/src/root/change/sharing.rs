//! Decides about snapshots and forks.
//!
//! What must hold: a fork's snapshot is complete, and stays as long as the fork does. A snapshot's bucket stays as long as the snapshot does.

use crate::api::{
    AccountId, BucketFeatures, BucketSettings, FeatureChange, ObjectError, SNAPSHOT_NAME_BYTES_MAX,
    SNAPSHOTS_MAX, Snapshot, SnapshotSchedule,
};
use crate::records::root_state::RootState;
use crate::records::root_state::records::BucketRecord;
use std::sync::Arc;

/// The shortest period of a schedule. Each snapshot holds up the bucket's writes for a moment.
const EVERY_SECONDS_MIN: u64 = 60;
/// A schedule leaves room for other snapshots.
const KEEP_MAX: u16 = 400;

/// The settings after a change, or why it is refused. `number`: higher than that of all changes before.
pub(super) fn changed(
    state: &RootState,
    record: &BucketRecord,
    change: FeatureChange,
    number: u64,
) -> Result<BucketSettings, ObjectError> {
    let mut settings = record.newest_settings().clone();
    let sharing = Arc::make_mut(settings.sharing.get_or_insert_default());
    let invalid = |why: String| Err(ObjectError::Conflict(why));
    match change {
        FeatureChange::BeginSnapshot { .. } if record.deleting.is_some() => {
            return Err(ObjectError::OperationAborted);
        }
        FeatureChange::BeginSnapshot { .. } if sharing.snapshots.len() >= SNAPSHOTS_MAX => {
            return invalid(format!(
                "the bucket has {SNAPSHOTS_MAX} snapshots, which is the maximum: remove one first"
            ));
        }
        FeatureChange::BeginSnapshot { name, .. } if !is_name(&name) => {
            return invalid(format!(
                "the name of a snapshot has at most {SNAPSHOT_NAME_BYTES_MAX} bytes, no control characters, and not only digits"
            ));
        }
        FeatureChange::BeginSnapshot { unix_ms, name, kind } => {
            // The last digits differ between snapshots of one millisecond, also if the earlier one is removed.
            let after_last = sharing.snapshots.last().map_or(0, |last| last.version + 1);
            let version =
                (unix_ms.saturating_mul(1_000_000).saturating_add(number % 1_000_000)).max(after_last);
            sharing.snapshots.push(Snapshot { epoch: number, version, name, kind, is_complete: false });
            sharing.epoch = number;
        }
        FeatureChange::RemoveSnapshots(epochs) => {
            let forks = state.forks_of(record.info.id);
            if let Some(forks) = epochs.iter().find_map(|epoch| forks.get(epoch)) {
                let why = format!("The snapshot has the fork {}. Remove that first.", forks[0]);
                return Err(ObjectError::InvalidBucketState(why));
            }
            sharing.snapshots.retain(|snapshot| !epochs.contains(&snapshot.epoch));
        }
        FeatureChange::Schedule(Some(SnapshotSchedule { every_seconds, keep }))
            if every_seconds < EVERY_SECONDS_MIN || !(1..=KEEP_MAX).contains(&keep) =>
        {
            return invalid(format!(
                "a schedule takes a snapshot once a minute at most, and keeps 1 to {KEEP_MAX} of them"
            ));
        }
        FeatureChange::Schedule(schedule) => sharing.schedule = schedule,
        FeatureChange::Deduplication(is_on) => sharing.deduplication = is_on.then_some(record.info.owner),
        FeatureChange::Remote { to, .. } => sharing.remote = to,
        FeatureChange::Sites(Some(_)) if !record.newest_settings().may_have_sites() => {
            return invalid("other sites cannot have a fork, or a bucket with a remote store".into());
        }
        FeatureChange::Sites(sites) => sharing.sites = sites,
    }
    Ok(settings)
}

/// Numbers are versions.
fn is_name(name: &str) -> bool {
    name.len() <= SNAPSHOT_NAME_BYTES_MAX && !name.contains(char::is_control) && name.parse::<u64>().is_err()
}

/// The record after the snapshot that began with this change was found consistent. Fails if that was removed meanwhile.
pub(super) fn with_complete_snapshot(
    record: &BucketRecord,
    number: u64,
) -> Result<BucketRecord, ObjectError> {
    let begun = record.newest_settings().sharing.as_ref().and_then(|sharing| sharing.snapshot(number));
    let complete = Snapshot { is_complete: true, ..begun.ok_or(ObjectError::OperationAborted)?.clone() };
    let mut record = record.clone();
    let shown = &mut Arc::make_mut(&mut record.info).settings;
    if let Some((_, settings)) = record.changing.take_if(|(begun, _)| *begun == number) {
        *shown = settings;
    }
    for settings in record.changing.iter_mut().map(|(_, settings)| settings).chain([shown]) {
        let BucketFeatures { epoch, snapshots, .. } = Arc::make_mut(settings.sharing.get_or_insert_default());
        *epoch = number.max(*epoch);
        snapshots.retain(|snapshot| snapshot.epoch != number);
        snapshots.insert(snapshots.partition_point(|snapshot| snapshot.epoch < number), complete.clone());
    }
    Ok(record)
}

/// Fails unless the snapshot is there that these settings of a new fork name, and belongs to the same account.
pub(super) fn check_source(
    state: &RootState,
    settings: &BucketSettings,
    owner: AccountId,
) -> Result<(), ObjectError> {
    let layer = settings.lower().first().ok_or(ObjectError::NoSuchSnapshot)?;
    let source = state.buckets.values().find(|record| record.info.id == layer.bucket);
    let source = source.ok_or(ObjectError::NoSuchSnapshot)?;
    if source.info.owner != owner {
        return Err(ObjectError::InvalidBucketState(
            "A fork must belong to the account of its source.".into(),
        ));
    }
    let snapshot = source.newest_settings().snapshots().get(layer.epoch.into());
    snapshot.filter(|snapshot| snapshot.is_complete).map(drop).ok_or(ObjectError::NoSuchSnapshot)
}

/// Fails if a bucket that is to be removed has snapshots.
pub(super) fn check_no_snapshots(record: &BucketRecord) -> Result<(), ObjectError> {
    match record.newest_settings().sharing.as_ref().map_or(0, |sharing| sharing.snapshots.len()) {
        0 => Ok(()),
        _ => Err(ObjectError::has_snapshots()),
    }
}
