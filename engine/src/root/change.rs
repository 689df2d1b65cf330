//! Decides what an operation on the root group changes, or why it is refused. Does no I/O.

mod features;
mod forks;
mod remote;
mod snapshots;

use crate::api::{
    AccountId, BucketDocument, BucketInfo, BucketLock, BucketSettings, DocumentId, IDENTITIES_MAX,
    IdentityChange, JOB_BYTES_MAX, JOBS_MAX, KEYS_OF_PEOPLE_FORBIDDEN, NewBucket, ObjectError,
    SITE_HISTORY_RECORD, SITE_QUEUE, SettingsChange, Versioning,
};
use crate::limits::Limits;
use crate::net::message::results::{BegunSettings, RemovalAttempt};
use crate::net::message::{EndedPhase, Removal, Reply, RootOp, TypedRequest, root_op};
use crate::records::root_state::records::{self, BucketRecord};
use crate::records::root_state::{IDENTITIES_BYTES_MAX, RootState};
use crate::records::rows;
use buckets_index::{VALUE_BYTES_MAX, WriteBatch};
use buckets_ring::id::BucketId;
use buckets_ring::plan::{Change as TopologyChange, PlanError};
use buckets_ring::topology::TopologyJson;
use bytes::Bytes;
use std::sync::Arc;

/// Maximum number of buckets. Every node keeps the records of all buckets in memory, a few hundred bytes
/// each.
const BUCKETS_MAX: usize = 100_000;
/// Maximum number of buckets per account, so that one account cannot use up the limit for all accounts. The
/// value is the default quota at AWS.
const BUCKETS_OF_ACCOUNT_MAX: usize = 10_000;
const IDENTITY_BYTES_MAX: usize = 64 << 10;
/// Maximum size of one change of the topology, in bytes. The changed rows must fit into one Raft log entry.
const TOPOLOGY_CHANGE_BYTES_MAX: usize = buckets_meta::limits::ENTRY_BYTES_MAX - (64 << 10);
/// Below this format level, people from an identity provider could not create lasting access keys.
const LEVEL_OF_LASTING_KEYS: u16 = 10;

/// Returns the batch and the reply for an operation, or the error with which it is refused. `founded` is the
/// topology to use if `state` has none.
pub(super) fn change(
    state: &RootState,
    founded: &TopologyJson,
    limits: &Limits,
    op: RootOp,
) -> Result<(WriteBatch, Reply), ObjectError> {
    let mut batch = WriteBatch::new();
    let mut reply = Reply::Done;
    let topology = state.topology.as_deref().unwrap_or(founded);
    match op {
        RootOp::GetNewer { .. }
        | RootOp::GetDocument { .. }
        | RootOp::GetUsageHistory { .. }
        | RootOp::GetLastUses { .. } => debug_assert!(false, "a read takes no turn among the changes"),
        RootOp::RecordUsage { unix_ms, sample, outdated } => {
            outdated.into_iter().for_each(|unix_ms| batch.delete(rows::root_usage(unix_ms)));
            batch.put(rows::root_usage(unix_ms), sample);
        }
        RootOp::CreateBucket { id, created_unix_ms, bucket } => {
            create_bucket(&mut batch, state, id, created_unix_ms, bucket, BucketSettings::default())?;
        }
        RootOp::CreateFork { id, created_unix_ms, bucket, settings } => {
            if settings.gateway().is_none() {
                forks::check_source(state, &settings, bucket.owner)?;
            }
            create_bucket(&mut batch, state, id, created_unix_ms, bucket, settings)?;
        }
        RootOp::EndSnapshot { name, id, number } => {
            let record = snapshots::with_complete_snapshot(existing(state, &name, id)?, number)?;
            batch.put(rows::root_bucket(&name), records::encode_bucket(&record));
        }
        RootOp::MarkDeleting { name, id } => {
            let record = existing(state, &name, id)?;
            record.newest_settings().check_has_no_snapshots(ObjectError::has_snapshots())?;
            remote::check_removable(record.newest_settings())?;
            let marked = BucketRecord { deleting: Some(next_attempt(state)), ..BucketRecord::clone(record) };
            reply = root_op::MarkDeleting::reply(RemovalAttempt(next_attempt(state)));
            batch.put(rows::root_bucket(&name), records::encode_bucket(&marked));
        }
        RootOp::CheckRemovalAborted { id, attempt } => {
            match state.buckets.values().find(|record| record.info.id == id) {
                Some(record) if record.deleting != Some(attempt) => {}
                Some(_) => return Err(ObjectError::OperationAborted),
                None => {
                    // The bucket is reported as removed only if all bucket records are readable, because an
                    // unreadable record may have this id.
                    let Some(name) = state.unreadable_buckets.first() else {
                        return Err(ObjectError::NoSuchBucket);
                    };
                    let why = format!(
                        "the record of bucket {name} is damaged; to discard the old bucket, create it again"
                    );
                    return Err(ObjectError::Unavailable(why));
                }
            }
        }
        RootOp::UnmarkDeleting(removal) => {
            let record = under_removal(state, &removal)?;
            let unmarked = BucketRecord { deleting: None, ..BucketRecord::clone(record) };
            batch.put(rows::root_bucket(&removal.name), records::encode_bucket(&unmarked));
        }
        RootOp::RemoveBucket(removal) => {
            under_removal(state, &removal)?;
            batch.delete(rows::root_bucket(&removal.name));
            for document in BucketDocument::ALL {
                batch.delete(rows::bucket_document(removal.id, document.code()));
            }
        }
        RootOp::BeginSettings { name, id, change } => {
            let number = next_attempt(state);
            let record = existing(state, &name, id)?;
            remote::check_change(record.newest_settings(), &change)?;
            let settings = match change {
                SettingsChange::Sharing(change) => features::changed(state, record, change, number)?,
                change => {
                    put_rules(&mut batch, id, &change);
                    changed_settings(record.newest_settings(), change, number)?
                }
            };
            let begun =
                BucketRecord { changing: Some((number, settings.clone())), ..BucketRecord::clone(record) };
            batch.put(rows::root_bucket(&name), records::encode_bucket(&begun));
            reply = root_op::BeginSettings::reply(BegunSettings { number, settings });
        }
        RootOp::EndSettings { name, id, number } => {
            let mut record = BucketRecord::clone(existing(state, &name, id)?);
            match record.changing.take() {
                Some((begun, settings)) if begun == number => {
                    Arc::make_mut(&mut record.info).settings = settings;
                    batch.put(rows::root_bucket(&name), records::encode_bucket(&record));
                }
                Some(_) => return Err(ObjectError::OperationAborted),
                // Nothing to do: another node has finished this change, or a later change that includes it
                // has finished.
                None => {}
            }
        }
        RootOp::SetDocument { name, id, document, text } => {
            set_document(&mut batch, existing(state, &name, id)?, document, text);
        }
        RootOp::ReplaceDocument { name, id, document, replaces, text } => {
            let record = existing(state, &name, id)?;
            if record.info.document(document) != replaces {
                return Err(ObjectError::OperationAborted);
            }
            set_document(&mut batch, record, document, text);
        }
        RootOp::SetKey { present, sealed } => {
            if state.sealed_key != present {
                return Err(ObjectError::Conflict(
                    "the deployment's key has changed in the meantime; try again".to_owned(),
                ));
            }
            batch.put(rows::root_key(), sealed);
        }
        RootOp::ChangeTopology(change) => change_topology(&mut batch, state, topology, limits, &change)?,
        RootOp::EndPhases(ended) => end_phases(&mut batch, state, topology, ended)?,
        RootOp::ChangeJob { id, present, next } => change_job(&mut batch, state, &id, present, next)?,
        RootOp::ChangeIdentities(changes) => change_identities(&mut batch, state, changes)?,
        RootOp::RecordLastUses(uses) => {
            // Skips identity records that were removed meanwhile.
            let present = uses.into_iter().filter(|(name, _)| state.identities.contains_key(name));
            for (name, unix_ms) in present {
                batch.put(rows::root_last_use(&name), Bytes::copy_from_slice(&unix_ms.to_le_bytes()));
            }
        }
    }
    Ok((batch, reply))
}

/// Returns the number for a new removal attempt or change of settings. It is derived from the position in the
/// Raft log, so that the numbers ascend.
fn next_attempt(state: &RootState) -> u64 {
    state.version + 1
}

/// The record of a bucket. Fails if the bucket of this name has another id.
fn existing<'a>(
    state: &'a RootState,
    name: &str,
    id: BucketId,
) -> Result<&'a Arc<BucketRecord>, ObjectError> {
    let record = state.buckets.get(name).filter(|record| record.info.id == id);
    record.ok_or(ObjectError::NoSuchBucket)
}

/// Returns the record of the bucket that `removal` removes. Fails with `OperationAborted` if `removal` is not
/// the bucket's current attempt.
fn under_removal<'a>(state: &'a RootState, removal: &Removal) -> Result<&'a Arc<BucketRecord>, ObjectError> {
    let record = existing(state, &removal.name, removal.id)?;
    if record.deleting == Some(removal.attempt) { Ok(record) } else { Err(ObjectError::OperationAborted) }
}

fn create_bucket(
    batch: &mut WriteBatch,
    state: &RootState,
    id: BucketId,
    created_unix_ms: u64,
    bucket: NewBucket,
    settings: BucketSettings,
) -> Result<(), ObjectError> {
    let NewBucket { name, location, owner, needs_record, has_lock, documents } = bucket;
    if needs_record.is_some_and(|record| state.identities.get(&record).is_none()) {
        return Err(ObjectError::OperationAborted);
    }
    match state.buckets.get(&name) {
        Some(record) if record.deleting.is_some() => return Err(ObjectError::OperationAborted),
        Some(_) => return Err(ObjectError::BucketExists),
        None if has_too_many_buckets(state, owner) => return Err(ObjectError::TooManyBuckets),
        None => {}
    }
    let info = BucketInfo {
        id,
        name: name.clone(),
        created_unix_ms,
        location,
        owner,
        settings: settings.clone(),
        documents: documents.iter().map(|(document, text)| (*document, DocumentId::of(text))).collect(),
    };
    for (document, text) in documents {
        put_document(batch, id, document, Some(text));
    }
    // The change that enables Object Lock is recorded together with the bucket, because the bucket's creator
    // may crash before it sets the lock.
    let locked =
        || BucketSettings { versioning: Versioning::Enabled, lock: Some(BucketLock::default()), ..settings };
    let changing = has_lock.then(|| (next_attempt(state), locked()));
    let record = BucketRecord { info: Arc::new(info), deleting: None, changing };
    batch.put(rows::root_bucket(&name), records::encode_bucket(&record));
    Ok(())
}

/// Returns whether `owner` may not create another bucket. The default account belongs to the operator, and is
/// exempt from the limit per account.
fn has_too_many_buckets(state: &RootState, owner: AccountId) -> bool {
    let all = state.buckets.size();
    let own = || state.buckets.values().filter(|record| record.info.owner == owner).count();
    // The total is checked first, so that the owner's buckets usually need not be counted.
    let is_tenant_full =
        || owner != AccountId::DEFAULT && all >= BUCKETS_OF_ACCOUNT_MAX && own() >= BUCKETS_OF_ACCOUNT_MAX;
    all >= BUCKETS_MAX || is_tenant_full()
}

/// Adds to `batch` the document with the lifecycle, notification or replication rules that `change` contains,
/// if any.
fn put_rules(batch: &mut WriteBatch, id: BucketId, change: &SettingsChange) {
    if let SettingsChange::Lifecycle(rules) = change {
        put_document(batch, id, BucketDocument::Lifecycle, rules.clone());
    }
    if let SettingsChange::Notification { rules, .. } | SettingsChange::Replication { rules, .. } = change {
        put_document(batch, id, BucketDocument::Notification, rules.clone());
    }
}

fn change_topology(
    batch: &mut WriteBatch,
    state: &RootState,
    present: &TopologyJson,
    limits: &Limits,
    change: &TopologyChange,
) -> Result<(), ObjectError> {
    match present.after_with_splits(change, limits.splits_for_new_disks) {
        Ok(next) if (TopologyJson { generation: next.generation, ..present.clone() }) == next => {}
        Ok(next) => {
            put_topology(batch, state, &next)?;
            // The prohibition is committed together with the level, so that raising the level never allows
            // such keys, not even briefly.
            if present.level < LEVEL_OF_LASTING_KEYS && next.level >= LEVEL_OF_LASTING_KEYS {
                batch.put(rows::root_identity(KEYS_OF_PEOPLE_FORBIDDEN), Bytes::from_static(b"1"));
            }
        }
        // The next three cases recognise a retry of a change that was already applied, and let the retry
        // succeed.
        Err(PlanError::KnownDisk(_)) if has_added(present, change) => {}
        Err(PlanError::NothingToCancel) if present.moves().any(|(.., moving)| moving.goes_back) => {}
        Err(_) if present.has_begun(change) => {}
        Err(error) => return Err(ObjectError::Conflict(error.to_string())),
    }
    Ok(())
}

/// Returns whether all disks that `change` adds are already where the change would put them.
fn has_added(topology: &TopologyJson, change: &TopologyChange) -> bool {
    match change {
        TopologyChange::AddDisks { set, disks } => disks
            .iter()
            .all(|disk| topology.place_of(disk.uuid).is_some_and(|(found, _)| found == usize::from(*set))),
        // If the set was already added, these disks are its first disks, in this order.
        TopologyChange::AddSet { disks } | TopologyChange::AddClassSet { disks, .. } => {
            (0..topology.sets.len()).any(|set| {
                disks
                    .iter()
                    .enumerate()
                    .all(|(index, disk)| topology.place_of(disk.uuid) == Some((set, index)))
            })
        }
        _ => false,
    }
}

fn end_phases(
    batch: &mut WriteBatch,
    state: &RootState,
    present: &TopologyJson,
    ended: Vec<EndedPhase>,
) -> Result<(), ObjectError> {
    let mut next = present.clone();
    for ended in ended {
        let after = match ended {
            EndedPhase::Move { partition, place, since, phase } => {
                next.after_phase(partition, place, since, phase)
            }
            EndedPhase::Recode { partition, since, phase } => {
                next.after_recode_phase(partition, since, phase)
            }
        };
        // If the request is a retry, the phase has already ended, and the topology stays unchanged.
        next = after.unwrap_or(next);
    }
    if next != *present {
        next.generation = present.generation + 1;
        put_topology(batch, state, &next)?;
    }
    Ok(())
}

fn change_job(
    batch: &mut WriteBatch,
    state: &RootState,
    id: &str,
    present: Option<Bytes>,
    next: Option<Bytes>,
) -> Result<(), ObjectError> {
    if state.jobs.get(id) != present.as_ref() {
        return Err(ObjectError::OperationAborted);
    }
    let is_batch = |id: &str| !id.starts_with(SITE_QUEUE);
    match next {
        // The records that track the work with other sites are also stored as job records, but do not count
        // towards the limit on batch jobs.
        Some(_)
            if present.is_none()
                && is_batch(id)
                && state.jobs.keys().filter(|id| is_batch(id)).count() >= JOBS_MAX =>
        {
            return Err(ObjectError::Conflict(format!(
                "there are {JOBS_MAX} batch jobs that have not ended: wait for one, or cancel one"
            )));
        }
        Some(record) if record.len() > JOB_BYTES_MAX => {
            return Err(ObjectError::Conflict("the description of the job is too long".to_owned()));
        }
        Some(record) => batch.put(rows::root_job(id), record),
        None => batch.delete(rows::root_job(id)),
    }
    Ok(())
}

fn change_identities(
    batch: &mut WriteBatch,
    state: &RootState,
    changes: Vec<IdentityChange>,
) -> Result<(), ObjectError> {
    // The site history record is exempt from the limits, because a site cannot communicate with other sites
    // without it.
    let is_limited = changes.iter().any(|change| change.name != SITE_HISTORY_RECORD);
    let count = |records: &mut dyn Iterator<Item = &Option<Bytes>>| records.flatten().count();
    let added = count(&mut changes.iter().map(|change| &change.next));
    let removed = count(&mut changes.iter().map(|change| &change.present));
    if is_limited && added > removed && state.identities.size() + added - removed > IDENTITIES_MAX {
        let message = format!("the maximum of {IDENTITIES_MAX} users, keys and policies is reached");
        return Err(ObjectError::Conflict(message));
    }
    let bytes =
        |records: &mut dyn Iterator<Item = &Option<Bytes>>| records.flatten().map(Bytes::len).sum::<usize>();
    let added = bytes(&mut changes.iter().map(|change| &change.next));
    let removed = bytes(&mut changes.iter().map(|change| &change.present));
    if is_limited && added > removed && state.identity_bytes + added - removed > IDENTITIES_BYTES_MAX {
        let message = "all users, keys and policies would take too many bytes in total";
        return Err(ObjectError::Conflict(message.to_owned()));
    }
    for IdentityChange { name, present, next, needs_no_buckets_of } in changes {
        let has_bucket = needs_no_buckets_of
            .is_some_and(|account| state.buckets.values().any(|record| record.info.owner == account));
        if has_bucket || state.identities.get(&name) != present.as_ref() {
            return Err(ObjectError::OperationAborted);
        }
        match next {
            _ if next == present => {}
            Some(record) if record.len() > IDENTITY_BYTES_MAX => {
                let message = format!("{name} would have more than {IDENTITY_BYTES_MAX} bytes");
                return Err(ObjectError::Conflict(message));
            }
            Some(record) => batch.put(rows::root_identity(&name), record),
            None => {
                batch.delete(rows::root_identity(&name));
                batch.delete(rows::root_last_use(&name));
            }
        }
    }
    Ok(())
}

/// Adds to `batch` the rows of `topology` that differ from the rows in `state`.
fn put_topology(
    batch: &mut WriteBatch,
    state: &RootState,
    topology: &TopologyJson,
) -> Result<(), ObjectError> {
    let too_much = || {
        ObjectError::Conflict(
            "too much would move at the same time for one change of this large deployment: add or remove fewer disks at a time".into(),
        )
    };
    for (index, record) in topology.to_rows().into_iter().enumerate() {
        let row = rows::root_topology_row(index);
        if record.len() > VALUE_BYTES_MAX {
            return Err(too_much());
        }
        if state.topology_rows.get(&row).is_none_or(|present| *present != record) {
            batch.put(row, Bytes::from(record));
        }
    }
    if batch.bytes() > TOPOLOGY_CHANGE_BYTES_MAX { Err(too_much()) } else { Ok(()) }
}

fn set_document(
    batch: &mut WriteBatch,
    record: &BucketRecord,
    document: BucketDocument,
    text: Option<Bytes>,
) {
    let mut record = record.clone();
    let info = Arc::make_mut(&mut record.info);
    info.documents.retain(|(kind, _)| *kind != document);
    info.documents.extend(text.as_deref().map(|text| (document, DocumentId::of(text))));
    batch.put(rows::root_bucket(&record.info.name), records::encode_bucket(&record));
    put_document(batch, record.info.id, document, text);
}

fn put_document(batch: &mut WriteBatch, bucket: BucketId, document: BucketDocument, text: Option<Bytes>) {
    let row = rows::bucket_document(bucket, document.code());
    match text {
        Some(text) => batch.put(row, text),
        None => batch.delete(row),
    }
}

/// Returns the settings after `change`, or the error with which the change is refused. `number` is the
/// sequence number of the change, and is higher than the numbers of all earlier changes.
fn changed_settings(
    present: &BucketSettings,
    change: SettingsChange,
    number: u64,
) -> Result<BucketSettings, ObjectError> {
    let refused = |why: &str| Err(ObjectError::InvalidBucketState(why.to_owned()));
    match change {
        SettingsChange::Versioning(versioning)
            if present.lock.is_some() && versioning != Versioning::Enabled =>
        {
            refused(
                "An Object Lock configuration is present on this bucket, so the versioning state cannot be changed.",
            )
        }
        SettingsChange::Versioning(versioning) => Ok(BucketSettings { versioning, ..present.clone() }),
        SettingsChange::Lock(_) if present.versioning != Versioning::Enabled => {
            refused("Versioning must be 'Enabled' on the bucket to apply a Object Lock configuration")
        }
        SettingsChange::Encryption(encryption) => Ok(BucketSettings { encryption, ..present.clone() }),
        SettingsChange::Lock(lock) => Ok(BucketSettings { lock: Some(lock), ..present.clone() }),
        SettingsChange::Lifecycle(Some(_)) if !present.lower().is_empty() => {
            refused("A fork cannot have lifecycle rules: they would not apply to the objects of its source.")
        }
        SettingsChange::Sharing(_) => unreachable!("it depends on other buckets"),
        SettingsChange::Lifecycle(rules) => {
            Ok(BucketSettings { lifecycle: rules.as_deref().map(DocumentId::of), ..present.clone() })
        }
        SettingsChange::Notification { replaces, .. } if replaces != present.notification => {
            Err(ObjectError::OperationAborted)
        }
        SettingsChange::Notification { rules, has_feed, .. } => Ok(BucketSettings {
            notification: rules.as_deref().map(DocumentId::of),
            feed: has_feed.then(|| present.feed.unwrap_or(number)),
            ..present.clone()
        }),
        // Replication distinguishes writes by their version ids, so it needs versioning. Otherwise all ids
        // would be `null`.
        SettingsChange::Replication { .. } if present.versioning != Versioning::Enabled => {
            refused("Versioning must be 'Enabled' on the bucket to apply a replication configuration")
        }
        SettingsChange::Replication { rules, has_feed, replaces } => {
            changed_settings(present, SettingsChange::Notification { rules, has_feed, replaces }, number)
        }
        SettingsChange::SuspendVersioning { checked_rules } if checked_rules != present.notification => {
            Err(ObjectError::OperationAborted)
        }
        SettingsChange::SuspendVersioning { .. } => {
            changed_settings(present, SettingsChange::Versioning(Versioning::Suspended), number)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    use buckets_ring::coding::Coding;
    use buckets_ring::id::{DeploymentId, DiskUuid};
    use buckets_ring::topology::{Move, MovePhase, NewDisk, TopologySet, partitions_max};

    #[test]
    fn object_lock_requires_versioning() {
        let state = |versioning, lock| BucketSettings { versioning, lock, ..BucketSettings::default() };
        let lock = || Some(BucketLock::default());
        let keep = SettingsChange::Versioning(Versioning::Enabled);
        let stop = SettingsChange::Versioning(Versioning::Suspended);
        let enabled = state(Versioning::Enabled, None);
        let change = |present: &BucketSettings, change| changed_settings(present, change, 1);
        let new_lock = || SettingsChange::Lock(BucketLock::default());
        assert_eq!(change(&BucketSettings::default(), keep.clone()).as_ref(), Ok(&enabled));
        assert!(change(&BucketSettings::default(), new_lock()).is_err());
        let locked = change(&enabled, new_lock()).unwrap();
        assert_eq!(locked, state(Versioning::Enabled, lock()));
        assert_eq!(change(&locked, keep).as_ref(), Ok(&locked));
        assert!(change(&locked, stop).is_err());
    }

    #[test]
    fn replication_and_suspended_versioning_exclude_each_other() {
        let enabled = BucketSettings { versioning: Versioning::Enabled, ..BucketSettings::default() };
        let rules = Some(Bytes::from_static(b"rules"));
        let replicate = SettingsChange::Replication { rules, has_feed: false, replaces: None };
        let suspend = SettingsChange::SuspendVersioning { checked_rules: None };
        let replicated = changed_settings(&enabled, replicate.clone(), 1).unwrap();
        assert_eq!(replicated.notification, Some(DocumentId::of(b"rules")));
        assert_eq!(changed_settings(&replicated, suspend.clone(), 2), Err(ObjectError::OperationAborted));
        let suspended = changed_settings(&enabled, suspend, 1).unwrap();
        assert_eq!(suspended.versioning, Versioning::Suspended);
        assert!(matches!(
            changed_settings(&suspended, replicate, 2),
            Err(ObjectError::InvalidBucketState(_))
        ));
    }

    #[test]
    fn a_change_feed_keeps_its_number_until_it_is_switched_off() {
        let mut settings = BucketSettings::default();
        for (number, has_feed, expected) in
            [(1, false, None), (2, true, Some(2)), (3, true, Some(2)), (4, false, None), (5, true, Some(5))]
        {
            let change = SettingsChange::Notification { rules: None, has_feed, replaces: None };
            settings = changed_settings(&settings, change, number).unwrap();
            assert_eq!(settings.feed, expected);
        }
    }

    fn disk(number: u8) -> NewDisk {
        NewDisk {
            uuid: DiskUuid::from_random([number; 16]),
            endpoint: format!("/disk{number}").parse().unwrap(),
            capacity_bytes: 0,
        }
    }

    fn founded() -> TopologyJson {
        let set = TopologySet::new(0, Coding::new(1, 1).unwrap(), vec![disk(1), disk(2)]);
        TopologyJson::found(DeploymentId::from_random([1; 16]), vec![set], Some(2))
    }

    #[test]
    fn a_change_with_a_known_disk_succeeds_only_if_it_is_repeated() {
        let add_set = |numbers: [u8; 2]| TopologyChange::AddSet { disks: numbers.map(disk).to_vec() };
        let add_disks =
            |set, numbers: [u8; 2]| TopologyChange::AddDisks { set, disks: numbers.map(disk).to_vec() };
        let set = TopologySet::new(0, Coding::new(1, 1).unwrap(), vec![disk(1), disk(2)]);
        let founded = TopologyJson::found(DeploymentId::from_random([1; 16]), vec![set], Some(16));
        let grown = founded.after(&add_set([3, 4])).unwrap().after(&add_disks(0, [5, 6])).unwrap();
        for (change, is_repeated) in [
            (add_set([3, 4]), true),
            (add_disks(0, [5, 6]), true),
            (add_set([3, 7]), false),
            (add_set([5, 6]), false),
            (add_disks(0, [7, 6]), false),
            (add_disks(0, [7, 7]), false),
            (add_disks(1, [5, 6]), false),
            (TopologyChange::ReplaceDisk { old: disk(1).uuid, new: disk(5) }, false),
        ] {
            assert!(matches!(grown.after(&change), Err(PlanError::KnownDisk(_))), "{change:?}");
            let result = change_topology(
                &mut WriteBatch::new(),
                &RootState::of_rows(1, false, &[]),
                &grown,
                &Limits::USUAL,
                &change,
            );
            assert_eq!(result.is_ok(), is_repeated, "{change:?}");
        }
    }

    #[test]
    fn a_document_is_replaced_only_if_it_is_still_the_same() {
        let id = BucketId::from_random([3; 16]);
        let bucket = NewBucket { name: "bucket".to_owned(), ..NewBucket::default() };
        let replace = |replaces: Option<&[u8]>, text| RootOp::ReplaceDocument {
            name: "bucket".to_owned(),
            id,
            document: BucketDocument::Tagging,
            replaces: replaces.map(DocumentId::of),
            text: Some(Bytes::from_static(text)),
        };
        let mut changes = Vec::new();
        for (op, is_refused) in [
            (RootOp::CreateBucket { id, created_unix_ms: 12, bucket }, false),
            (replace(Some(b"a="), b"b="), true),
            (replace(None, b"a="), false),
            (replace(None, b"b="), true),
            (replace(Some(b"a="), b"b="), false),
        ] {
            let state = RootState::of_rows(1, false, &changes);
            match change(&state, &founded(), &Limits::USUAL, op) {
                Ok((batch, _)) if !is_refused => {
                    changes.extend(batch.iter().map(|(row, record)| (row.clone(), record.cloned())));
                }
                other => assert!(is_refused && matches!(other, Err(ObjectError::OperationAborted))),
            }
        }
    }

    #[test]
    fn the_topology_has_room_for_the_moves_after_the_loss_of_half_of_the_disks() {
        let disk = |number: u8| NewDisk {
            uuid: DiskUuid::from_random([number; 16]),
            endpoint: format!("http://node{}:9100/disk{number}", number % 2).parse().unwrap(),
            capacity_bytes: 1 << 40,
        };
        let set = TopologySet::new(0, Coding::new(16, 16).unwrap(), (0..32).map(disk).collect());
        let partitions = u16::try_from(partitions_max(32)).ok();
        let mut topology = TopologyJson::found(DeploymentId::from_random([1; 16]), vec![set], partitions);
        let from = Some(u16::MAX);
        let since = 1_000_000;
        let phase = MovePhase::Copying;
        for place in topology.partitions.iter_mut().flat_map(|partition| &mut partition.places[..16]) {
            place.moving = Some(Move { from, since, phase, goes_back: false, may_lack_chunks: true });
        }
        assert_eq!(
            put_topology(&mut WriteBatch::new(), &RootState::of_rows(1, false, &[]), &topology),
            Ok(())
        );
    }

    #[test]
    fn the_numbers_of_buckets_and_identities_are_limited() {
        let create = |number: usize| RootOp::CreateBucket {
            id: BucketId::from_random([3; 16]),
            created_unix_ms: 12,
            bucket: NewBucket { name: number.to_string(), ..NewBucket::default() },
        };
        let add = |number: usize| {
            let next = Some(Bytes::from_static(b"record"));
            let name = number.to_string();
            let needs_no_buckets_of = None;
            RootOp::ChangeIdentities(vec![IdentityChange { name, present: None, next, needs_no_buckets_of }])
        };
        let mut changes = Vec::new();
        for op in (1..BUCKETS_MAX).map(create).chain((1..IDENTITIES_MAX).map(add)) {
            let (batch, _) = change(&RootState::default(), &founded(), &Limits::USUAL, op).unwrap();
            changes.extend(batch.iter().map(|(row, record)| (row.clone(), record.cloned())));
        }
        let almost_full = RootState::of_rows(1, false, &changes);
        let (bucket, _) = change(&almost_full, &founded(), &Limits::USUAL, create(BUCKETS_MAX)).unwrap();
        let (user, _) = change(&almost_full, &founded(), &Limits::USUAL, add(IDENTITIES_MAX)).unwrap();
        changes.extend([bucket, user].iter().flat_map(|batch| {
            batch.iter().map(|(row, record)| (row.clone(), record.cloned())).collect::<Vec<_>>()
        }));
        let full = RootState::of_rows(1, false, &changes);
        assert_eq!(
            change(&full, &founded(), &Limits::USUAL, create(BUCKETS_MAX + 1)).err(),
            Some(ObjectError::TooManyBuckets)
        );
        assert!(matches!(
            change(&full, &founded(), &Limits::USUAL, add(IDENTITIES_MAX + 1)),
            Err(ObjectError::Conflict(_))
        ));
        assert!(full.is_nearly_full_of_identities());

        let mut long = RootState::of_rows(1, false, &[]);
        assert!(!long.is_nearly_full_of_identities());
        long.identity_bytes = IDENTITIES_BYTES_MAX - "record".len();
        assert!(
            long.is_nearly_full_of_identities() && change(&long, &founded(), &Limits::USUAL, add(1)).is_ok()
        );
        long.identity_bytes += 1;
        assert!(matches!(change(&long, &founded(), &Limits::USUAL, add(1)), Err(ObjectError::Conflict(_))));
    }

    #[test]
    fn a_tenant_leaves_buckets_for_others() {
        let create = |number: usize, owner| RootOp::CreateBucket {
            id: BucketId::from_random([3; 16]),
            created_unix_ms: 12,
            bucket: NewBucket { name: number.to_string(), owner, ..NewBucket::default() },
        };
        let [tenant, other] = ["123456789012", "210987654321"].map(|id| AccountId::parse(id).unwrap());
        let mut changes = Vec::new();
        for number in 0..BUCKETS_OF_ACCOUNT_MAX {
            let (batch, _) =
                change(&RootState::default(), &founded(), &Limits::USUAL, create(number, tenant)).unwrap();
            changes.extend(batch.iter().map(|(row, record)| (row.clone(), record.cloned())));
        }
        let state = RootState::of_rows(1, false, &changes);
        let create =
            |owner| change(&state, &founded(), &Limits::USUAL, create(BUCKETS_OF_ACCOUNT_MAX, owner)).err();
        let expected = [Some(ObjectError::TooManyBuckets), None, None];
        assert_eq!([tenant, other, AccountId::DEFAULT].map(create), expected);
    }

    #[test]
    fn a_job_changes_only_if_nobody_else_changed_it() {
        let record = |text: &'static str| Some(Bytes::from_static(text.as_bytes()));
        let change_job = |state: &RootState, id: &str, present, next| {
            let op = RootOp::ChangeJob { id: id.to_owned(), present, next };
            let (batch, _) = change(state, &founded(), &Limits::USUAL, op)?;
            Ok::<_, ObjectError>(
                batch.iter().map(|(row, next)| (row.clone(), next.cloned())).collect::<Vec<_>>(),
            )
        };
        let mut rows = Vec::new();
        for number in 0..JOBS_MAX {
            let state = RootState::of_rows(1, false, &rows);
            rows.extend(change_job(&state, &number.to_string(), None, record("a")).unwrap());
        }
        let full = RootState::of_rows(1, false, &rows);
        assert!(matches!(change_job(&full, "new", None, record("a")), Err(ObjectError::Conflict(_))));
        assert_eq!(change_job(&full, "1", record("b"), record("c")), Err(ObjectError::OperationAborted));
        assert_eq!(change_job(&full, "1", record("a"), record("b")).unwrap()[0].1, record("b"));
        assert_eq!(change_job(&full, "1", record("a"), None).unwrap()[0].1, None);
    }

    #[test]
    fn identities_change_only_if_nothing_else_changed_them() {
        let record = |text: &'static str| Some(Bytes::from_static(text.as_bytes()));
        let change_one = |state: &RootState, present, next| {
            let needs_no_buckets_of = Some(AccountId::DEFAULT);
            let op = IdentityChange { name: "alice".to_owned(), present, next, needs_no_buckets_of };
            let (batch, _) = change(state, &founded(), &Limits::USUAL, RootOp::ChangeIdentities(vec![op]))?;
            Ok(batch.iter().map(|(_, record)| record.cloned()).collect::<Vec<_>>())
        };
        let empty = RootState::default();
        assert_eq!(change_one(&empty, None, record("a")), Ok(vec![record("a")]));
        assert_eq!(change_one(&empty, record("a"), record("b")), Err(ObjectError::OperationAborted));
        let held = RootState::of_rows(1, false, &[(rows::root_identity("alice"), record("a"))]);
        assert_eq!(change_one(&held, None, record("b")), Err(ObjectError::OperationAborted));
        // Its last use is removed, too.
        assert_eq!(change_one(&held, record("a"), None), Ok(vec![None, None]));
        assert_eq!(change_one(&held, record("a"), record("a")), Ok(vec![]));

        let id = BucketId::from_random([3; 16]);
        let create = |needs_record: &str| {
            let bucket = NewBucket { needs_record: Some(needs_record.to_owned()), ..NewBucket::default() };
            change(&held, &founded(), &Limits::USUAL, RootOp::CreateBucket { id, created_unix_ms: 1, bucket })
        };
        assert_eq!(create("bob").err(), Some(ObjectError::OperationAborted));
        let (batch, _) = create("alice").unwrap();
        let mut rows: Vec<_> = batch.iter().map(|(row, record)| (row.clone(), record.cloned())).collect();
        rows.push((rows::root_identity("alice"), record("a")));
        let with_bucket = RootState::of_rows(1, false, &rows);
        assert_eq!(change_one(&with_bucket, record("a"), None), Err(ObjectError::OperationAborted));
    }
}
