//! The part of the admin API for batch jobs.

use super::{AdminResult, Refused, check_deployment, missing, read_json};
use crate::admin::session_key::seal_session;
use crate::batch::record::{
    JobRecord, NEW_BYTES_MAX, NamedKeys, Position, RewindRecord, add, new_job, update,
};
use crate::batch::rewind;
use buckets_admin_api::{
    BatchAction, BatchJob, BatchRequest, BatchState, BatchTask, ObjectName, Objects, Rewind, RewindChanges,
    RewindRequest,
};
use buckets_identity::{NewSession, Session, SessionPolicies};
use buckets_policy::Action;
use buckets_s3_core::protocol::limits::SMALL_XML_BYTES_MAX;
use buckets_s3_core::protocol::s3::error::{Code, S3Error, S3Result};
use buckets_s3_core::protocol::s3::names::Resource;
use buckets_s3_core::protocol::s3::tags::Tags;
use buckets_s3_core::server::authorize::Subject;
use buckets_s3_core::server::call::{Call, NewValues};
use buckets_s3_core::server::op::bucket_notification::present_rules;
use buckets_s3_core::server::op::encryption;
use buckets_s3_core::server::request_body::RequestBody;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The format level from which the record of a job can say that its prefix names only a key and a folder.
const LEVEL_OF_PATHS: u16 = 12;

/// All jobs, the oldest one first.
pub(super) fn list(call: &Call<'_>) -> Vec<BatchJob> {
    let records = call.store.jobs();
    let mut jobs: Vec<BatchJob> =
        records.values().filter_map(|record| Some(JobRecord::decode(record)?.into_job())).collect();
    jobs.sort_by_key(|job| job.started_unix_ms);
    jobs
}

/// Lists the jobs that the caller may see. The caller needs `ListBatchJobs` on every bucket of a job.
pub(super) async fn list_allowed(call: &Call<'_>) -> S3Result<Vec<BatchJob>> {
    check_deployment(call, Action::ListBatchJobs)?;
    let mut shown = Vec::new();
    for job in list(call) {
        let mut is_allowed = true;
        for name in bucket_names(&job.task) {
            is_allowed &= call.is_admin_on(Action::ListBatchJobs, name).await?;
        }
        if is_allowed {
            shown.push(job);
        }
    }
    Ok(shown)
}

/// Starts or changes a job.
pub(super) async fn answer(call: &Call<'_>, body: &mut RequestBody<'_>) -> AdminResult<BatchJob> {
    let client = call.context.client.map(tracing::field::display);
    let request: Value = read_json(body, SMALL_XML_BYTES_MAX).await?;
    let call = call.with_newest_caller()?;
    call.check_deployment_admin()?;
    let job = if request.get("rewind").is_some() {
        let request: RewindRequest = parse_request(&call, request)?;
        start(&call, request.start, Some(request.rewind)).await?
    } else {
        change(&call, parse_request(&call, request)?).await?
    };
    tracing::info!(by = call.caller_name(), client, id = job.id, state = %job.state, "a batch job was changed");
    Ok(job)
}

/// Converts the JSON of a request to its type, and adds the request to the audit log.
fn parse_request<T: DeserializeOwned + Serialize>(call: &Call<'_>, json: Value) -> S3Result<T> {
    let request: T = serde_json::from_value(json)
        .map_err(|error| Code::InvalidRequest.with_message(format!("The JSON is not valid: {error}")))?;
    call.note_details(|| json!({ "batchJob": request }));
    Ok(request)
}

async fn change(call: &Call<'_>, request: BatchRequest) -> AdminResult<BatchJob> {
    let (job, from, to): (String, &[BatchState], BatchState) = match request {
        BatchRequest::Start(task) => return start(call, task, None).await,
        BatchRequest::Pause { job } => (job, &[BatchState::Running], BatchState::Paused),
        BatchRequest::Resume { job } => (job, &[BatchState::Paused, BatchState::Failed], BatchState::Running),
        BatchRequest::Cancel { job } => {
            (job, &[BatchState::Running, BatchState::Paused, BatchState::Failed], BatchState::Cancelled)
        }
    };
    let action = if to == BatchState::Running { Action::StartBatchJob } else { Action::CancelBatchJob };
    // Another node may have just added the job.
    call.store.refresh().await?;
    let no_such_job = || missing(format!("There is no batch job {job}."));
    let Some(known) = list(call).into_iter().find(|known| known.id == job) else {
        check_deployment(call, action)?;
        return Err(no_such_job());
    };
    authorize(call, action, &known.task).await?;
    let set = |record: &mut JobRecord| {
        let shown = &mut record.shown;
        let may_change = from.contains(&shown.state) || shown.state == to;
        (shown.state, shown.why) = (to, None);
        shown.ended_unix_ms = (to == BatchState::Cancelled).then_some(call.context.unix_ms);
        may_change
    };
    if let Some(changed) = update(&call.store, &job, set).await? {
        return Ok(changed.into_job());
    }
    match list(call).into_iter().find(|known| known.id == job) {
        Some(known) => {
            let why = format!("The job is {}, so it cannot become {to}.", known.state);
            Err(Refused { status: 409, ..Refused::from(Code::InvalidRequest.with_message(why)) })
        }
        None => Err(no_such_job()),
    }
}

/// Fails unless the caller may perform `action` on all buckets that the job uses.
async fn authorize(call: &Call<'_>, action: Action, task: &BatchTask) -> S3Result<()> {
    for name in bucket_names(task) {
        call.check_deployment_admin_on(action, name).await?;
    }
    Ok(())
}

/// Starts a job, which is a rewind if `rewind` is set.
pub(super) async fn start(
    call: &Call<'_>,
    mut task: BatchTask,
    rewind: Option<Rewind>,
) -> AdminResult<BatchJob> {
    let selection = task.selection();
    if let BatchAction::Restore { is_path } = &mut task.action {
        // A folder is stored as a plain prefix, which needs no format level.
        *is_path = selection.is_path();
    }
    authorize(call, Action::StartBatchJob, &task).await?;
    check(call, &task).await?;
    if let Some(rewind) = &rewind {
        check_rewind(call, &task, rewind).await?;
    }
    let Some(caller) = &call.caller else { return Err(S3Error::from(Code::AccessDenied).into()) };
    let random = || call.env.random_u64();
    let none = SessionPolicies::default();
    let session = caller.start_session(NewSession::OfCaller, none, call.context.unix_ms, u32::MAX, &random);
    let session = session.ok_or_else(|| {
        Code::AccessDenied.with_message(
            "Federated users cannot start batch jobs, because a job needs the permissions of a user.",
        )
    })?;
    // The job continues after its user has signed out of the console. Nobody else gets the job's credentials.
    let session = Session { origin: None, ..session };
    let keys = match &task.keys {
        Some(keys) => Some(open_keys(call, keys).await?),
        None => None,
    };
    let id = format!("{:08x}", random() as u32);
    let record = JobRecord {
        buckets: buckets_of(call, &task).await?,
        shown: new_job(id, task, starter(call), call.store.wall_unix_ms()),
        access_key: session.access_key.clone(),
        token: seal_session(call, &session, caller.claims()).await?,
        client: call.context.known_client(),
        is_encrypted: call.context.is_encrypted,
        tls_version: call.context.tls_version.map(str::to_owned),
        steps: 0,
        position: Position::default(),
        keys,
        planned: Vec::new(),
        rewind: rewind.map(|settings| RewindRecord { settings, changes: RewindChanges::default() }),
    };
    let encoded = record.encode();
    if encoded.len() > NEW_BYTES_MAX {
        let why = format!(
            "The description of the job and the permissions of the user who starts it take {} bytes, more than {NEW_BYTES_MAX}. Choose \
             shorter prefixes or fewer tags.",
            encoded.len()
        );
        return Err(Code::InvalidRequest.with_message(why).into());
    }
    add(&call.store, &record).await?;
    if let Some(Value::Object(details)) = &mut *call.notes.details.borrow_mut() {
        details.insert("startedJob".to_owned(), json!(record.shown.id));
    }
    Ok(record.into_job())
}

/// Returns the caller's ARN, which is the value for [`BatchJob::started_by`].
pub(super) fn starter(call: &Call<'_>) -> String {
    call.caller.as_ref().map(|caller| caller.identity.arn.clone()).unwrap_or_default()
}

/// Rejects a task that is invalid, that is certain to fail, or that would process its own output.
async fn check(call: &Call<'_>, task: &BatchTask) -> S3Result<()> {
    let BatchTask { action, objects, keys, report, parallel, .. } = task;
    let refuse = |why: String| Err(Code::InvalidRequest.with_message(why));
    if !(1..=100).contains(parallel) {
        return refuse(format!("parallel must be from 1 to 100 (found {parallel})."));
    }
    match action {
        BatchAction::Copy { to } | BatchAction::Move { to } if to.are_among(objects) => {
            // Such a job is refused, because its listing would also find the copies that it creates.
            return refuse(format!("The copies would be among the objects of the job: {objects}."));
        }
        BatchAction::Replicate {} => {
            let access = call.bucket_access(&objects.bucket).await?;
            call.refuse_if_denied_on(Action::ResetBucketReplicationState, &access)?;
            let bucket =
                Call { resource: Resource::Bucket(&objects.bucket), caller: call.caller.clone(), ..*call };
            if present_rules(&bucket).await?.0.replication.is_none() {
                return refuse(format!("The bucket {} has no replication rules.", objects.bucket));
            }
        }
        BatchAction::Restore { is_path: true } if call.store.topology().level < LEVEL_OF_PATHS => {
            return refuse(format!(
                "To restore the folder, write {objects}/. Selecting exactly one key needs a later format level: when all nodes run \
                 this version, run `bucketsctl upgrade finish`."
            ));
        }
        BatchAction::Migrate {} => {
            return refuse("Such a job is started by `bucketsctl migrate --live`.".to_owned());
        }
        BatchAction::Tag { tags } => drop(Tags::from_pairs(tags.clone().into_iter().collect())?),
        _ => {}
    }
    if keys.is_none() && report.as_ref().is_some_and(|report| report.are_among(objects)) {
        return refuse(format!("The report would be among the objects of the job: {objects}."));
    }
    let subject = Subject { bucket: &objects.bucket, key: "", version: None, is_new: false };
    let values = NewValues { listed_key: Some(objects.prefix.clone()), ..NewValues::default() };
    call.with_values(&values).check(Action::ListBucket, subject).await?;
    let deletes = matches!(action, BatchAction::Delete { .. } | BatchAction::Move { .. });
    if deletes && call.bucket_access(&objects.bucket).await?.info.settings.gateway().is_some() {
        // A job deletes an object only if it is unchanged, and not every remote store supports such a
        // conditional delete.
        return refuse(format!(
            "A batch job cannot delete or move objects of the gateway bucket {}.",
            objects.bucket
        ));
    }
    Ok(())
}

/// Rejects a rewind that is invalid or certain to fail.
async fn check_rewind(call: &Call<'_>, task: &BatchTask, settings: &Rewind) -> S3Result<()> {
    let refuse = |why: &'static str| Err(Code::InvalidRequest.with_message(why));
    let Objects { bucket, prefix } = &task.objects;
    if !matches!(task.action, BatchAction::Restore { .. }) {
        return refuse("Only the action restore can go back to a time.");
    }
    if settings.at_unix_ms > call.store.wall_unix_ms() {
        return refuse("The time to go back to is in the future, by the clock of the server.");
    }
    let subject = Subject { bucket, key: "", version: None, is_new: false };
    let values = NewValues { listed_key: Some(prefix.clone()), ..NewValues::default() };
    call.with_values(&values).check(Action::ListBucketVersions, subject).await?;
    rewind::check_bucket(&call.bucket_access(bucket).await?.info)
}

/// All buckets that a job uses.
pub(super) fn bucket_names(task: &BatchTask) -> impl Iterator<Item = &String> {
    let to = match &task.action {
        BatchAction::Copy { to } | BatchAction::Move { to } => Some(&to.bucket),
        _ => None,
    };
    let report = task.report.as_ref();
    let keys = task.keys.as_ref();
    let others = [to, report.map(|report| &report.bucket), keys.map(|keys| &keys.bucket)];
    [&task.objects.bucket].into_iter().chain(others.into_iter().flatten())
}

/// The ids of all buckets that a job uses, by name.
async fn buckets_of(call: &Call<'_>, task: &BatchTask) -> S3Result<BTreeMap<String, String>> {
    let mut buckets = BTreeMap::new();
    for name in bucket_names(task) {
        buckets.insert(name.clone(), call.bucket_access(name).await?.info.id.to_string());
    }
    Ok(buckets)
}

/// Checks that the job can read the object that lists the keys to process, and returns a reference to that
/// object.
async fn open_keys(call: &Call<'_>, ObjectName { bucket, key }: &ObjectName) -> S3Result<NamedKeys> {
    call.check(Action::GetObject, Subject { bucket, key, version: None, is_new: false }).await?;
    let object = call.store.head(bucket, key, None).await?;
    encryption::check_key(object.encryption.as_ref(), None)?;
    Ok(NamedKeys::from_object(&object))
}
