//! Serves the admin API ([`buckets_admin_api`]). Requests are signed like any S3 request; errors have the codes of S3 and IAM.

pub(super) mod aws_query;
pub(super) mod backup;
mod batch_jobs;
mod buckets;
mod catalogs;
mod claims;
pub(super) mod control;
mod declared;
mod definitions;
mod deployment;
mod identities;
pub(super) mod identity_change;
mod job_reports;
mod lifecycle_preview;
mod limits;
mod lost_partitions;
mod measurements;
mod migration_records;
mod migrations;
pub(super) mod minio;
pub(super) mod new_disks;
mod notifications;
pub(super) mod people;
mod permissions;
mod presign;
mod remotes;
mod replication_targets;
mod requests;
mod secret_keys;
mod secrets;
pub(super) mod session_key;
mod set_up;
mod sign_out;
mod sites;
mod snapshots;
mod sso_keys;
mod stalls;
mod unique_arns;
mod users;
pub(super) mod verify;

use crate::remotes::{list_in_time, with_remotes};
use crate::site_reports::{other_sites, with_sites};
use buckets_admin_api::REPLICATION_TARGETS_PATH;
use buckets_admin_api::SITE_CONFIRMATION_PATH;
use buckets_admin_api::catalogs::{CATALOGS_PATH, CONTENTS_PATH, DROP_PATH, TABLE_PATH};
use buckets_admin_api::{
    ACCESS_KEY_PARAMETER, ACTIVITY_PATH, AGE_MAX_PARAMETER, AdminError, BATCH_JOBS_PATH, BUCKETS_PATH,
    BYTES_PARAMETER, COMPRESSION_PATH, DEDUPLICATION_PATH, DEFAULT_ENCRYPTION_PATH, DISK_SPEED_PATH,
    DRAIN_PATH, DRY_RUN_PARAMETER, ETAGS_PATH, EVENT_TARGETS_PATH, FORMER_MASTER_KEYS_PATH, IDENTITIES_PATH,
    INFO_PATH, LOST_OBJECTS_PATH, LOST_PARTITIONS_PATH, NETWORK_SPEED_PATH, NODE_PARAMETER, PERMISSIONS_PATH,
    PRESIGN_PATH, PROFILE_PATH, REMOTES_PATH, RENEW_SECRETS_PATH, REPLACE_DEPLOYMENT_KEY_PATH,
    REPLACE_SECRET_PATH, REQUESTS_PATH, SCRUB_PATH, SECONDS_PARAMETER, SET_ASIDE_DEPLOYMENT_KEY_PATH,
    SHARING_PATH, SLOW_REQUESTS_PATH, SNAPSHOTS_PATH, STALLS_PATH, STORED_MASTER_KEYS_PATH,
    TOPOLOGY_FILE_PATH, TOPOLOGY_PATH, USAGE_HISTORY_PATH, USERS_PATH, VERIFY_PATH, VerifyRequest,
    WARNINGS_PATH, WORKERS_PATH,
};
use buckets_admin_api::{
    ADMIT_PATH, CATCH_UP_PATH, DISPENSABLE_PATH, MIGRATED_VERSION_PATH, MIGRATIONS_PATH,
    NEW_DISK_SETTINGS_PATH, SITES_PATH,
};
use buckets_admin_api::{BUCKET_RIGHTS_PATH, SECRET_KEY_PATH, SSO_KEYS_PATH};
use buckets_admin_api::{DEPLOYMENT_ID_PATH, MIGRATION_NOTES_PATH, MIGRATION_RECORDS_PATH};
use buckets_admin_api::{LIFECYCLE_PREVIEW_PATH, REMOVE_OLDER_PARAMETER, SIGN_OUT_PATH};
use buckets_admin_api::{NOTIFICATION_TARGETS_PATH, SET_ASIDE_EVENTS_PATH};
use buckets_engine::api::ObjectError;
use buckets_identity::{IdentityError, Problem};
use buckets_policy::Action;
use buckets_s3_core::protocol::http::head::{Framing, Method};
use buckets_s3_core::protocol::json::to_json;
use buckets_s3_core::protocol::limits::SMALL_XML_BYTES_MAX;
use buckets_s3_core::protocol::s3::error::{Code, S3Error, S3Result};
use buckets_s3_core::protocol::s3::names::RESERVED_BUCKET;
use buckets_s3_core::server::call::Call;
use buckets_s3_core::server::request_body::RequestBody;
use buckets_s3_core::server::response::Response;
use buckets_s3_core::server::unfinished_buckets;
use futures::future::join3;
use identity_change::ChangeError;
use serde::de::DeserializeOwned;
use std::time::Duration;

/// The maximum size of a request body that changes sets and disks, abandons partitions, or requests a
/// verification. It is enough for several thousand new disks.
const CHANGE_BYTES_MAX: usize = 1 << 20;

pub(crate) async fn admin(call: &Call<'_>, body: &mut RequestBody<'_>) -> S3Result<Response> {
    let path = format!("/{RESERVED_BUCKET}/{}", call.key());
    let answer = if path.starts_with(buckets_admin_api::backup::PATH_START) {
        match Box::pin(backup::objects::answer(call, &path, body)).await {
            Ok(response) => return Ok(response),
            Err(refused) => Err(refused),
        }
    } else {
        perform(call, path, body).await
    };
    let (status, json) = match answer {
        Ok(Some(answer)) => (200, answer),
        Ok(None) => return Ok(call.empty(204)),
        Err(Refused { status, error }) => (status, to_json(&error)),
    };
    Ok(Response::document(call.start_response(status), "application/json", json))
}

pub(crate) use buckets::set_quota_bytes;

/// Why a request was refused.
pub(crate) struct Refused {
    status: u16,
    error: AdminError,
}

type AdminResult<T> = Result<T, Refused>;

impl Refused {
    pub(crate) fn message(self) -> String {
        self.error.message
    }
}

impl From<S3Error> for Refused {
    fn from(error: S3Error) -> Refused {
        let status = error.code.status();
        let code = error.code.name().to_owned();
        Refused { status, error: AdminError { code, message: error.message.to_string() } }
    }
}

impl From<ObjectError> for Refused {
    fn from(error: ObjectError) -> Refused {
        // Return only the reason. The conversion to `S3Error` would prefix it with AWS's standard message,
        // which is meant for S3 clients.
        if let ObjectError::Unavailable(message) = error {
            let code = Code::ServiceUnavailable;
            let error = AdminError { code: code.name().to_owned(), message };
            return Refused { status: code.status(), error };
        }
        let is_conflict = matches!(error, ObjectError::Conflict(_));
        let refused = Refused::from(S3Error::from(error));
        Refused { status: if is_conflict { 409 } else { refused.status }, ..refused }
    }
}

impl From<ChangeError> for Refused {
    fn from(error: ChangeError) -> Refused {
        let error = match error {
            ChangeError::Store(error) => return error.into(),
            ChangeError::Refused(error) => error,
        };
        let (status, code) = match error.problem {
            Problem::NoSuchEntity => (404, "NoSuchEntity"),
            Problem::EntityAlreadyExists => (409, "EntityAlreadyExists"),
            Problem::DeleteConflict => (409, "DeleteConflict"),
            Problem::LimitExceeded => (409, "LimitExceeded"),
            Problem::MalformedPolicyDocument => (400, "MalformedPolicyDocument"),
            Problem::InvalidInput => (400, "InvalidInput"),
            Problem::Unreadable => (500, "InternalError"),
        };
        Refused { status, error: AdminError { code: code.to_owned(), message: error.message } }
    }
}

fn missing(message: String) -> Refused {
    ChangeError::Refused(IdentityError { problem: Problem::NoSuchEntity, message }).into()
}

/// Request paths that are refused until the node has loaded the identity records, because the node would
/// otherwise report that there are no records.
const PATHS_OF_RECORDS: [&str; 6] = [
    IDENTITIES_PATH,
    USERS_PATH,
    SSO_KEYS_PATH,
    SITES_PATH,
    REPLICATION_TARGETS_PATH,
    NOTIFICATION_TARGETS_PATH,
];

/// Dispatches an admin request. Returns the JSON of the response, or `None` for status 204.
async fn perform(call: &Call<'_>, path: String, body: &mut RequestBody<'_>) -> AdminResult<Option<Vec<u8>>> {
    if matches!(call.head.method(), Method::Post | Method::Delete) {
        refuse_unknown_parameters(call, &path)?;
        refuse_unused_body(call, &path)?;
    }
    if PATHS_OF_RECORDS.contains(&path.as_str()) {
        call.access.callers.check_loaded()?;
    }
    let check = |action: Action| check_deployment(call, action);
    let json = match (call.head.method(), path.as_str()) {
        (Method::Post, IDENTITIES_PATH) => return identities::answer(call, body).await,
        (_, USERS_PATH) => return users::answer(call, body).await,
        (_, backup::format::PATH) => return Box::pin(backup::answer(call, body)).await.map(Some),
        (Method::Get, PERMISSIONS_PATH) => to_json(&permissions::list(call).await?),
        (Method::Get, BUCKET_RIGHTS_PATH) => to_json(&permissions::in_bucket(call).await?),
        (Method::Post, SECRET_KEY_PATH) => to_json(&secret_keys::replace(call, body).await?),
        (Method::Get, SSO_KEYS_PATH) => to_json(&sso_keys::list_people(call).await?),
        (Method::Post, SSO_KEYS_PATH) => return Box::pin(sso_keys::answer(call, body)).await,
        (Method::Post, SIGN_OUT_PATH) => return sign_out::end_session(call).await.map(|()| None),
        (Method::Get, PRESIGN_PATH) => to_json(&presign::presign(call)?),
        (Method::Get, BUCKETS_PATH) => to_json(&buckets::list(call).await?),
        (Method::Get, unfinished_buckets::PATH) if call.is_of_set_up() => {
            to_json(&set_up::unfinished_buckets(call).await?)
        }
        (Method::Delete, unfinished_buckets::PATH) if call.is_of_set_up() => {
            return set_up::finish_bucket(call).await.map(|()| None);
        }
        (Method::Post, crate::declared_format::PATH) if call.is_of_set_up() => {
            return Box::pin(declared::answer(call, body)).await;
        }
        (Method::Get, USAGE_HISTORY_PATH) => to_json(&buckets::history(call).await?),
        (Method::Post, BUCKETS_PATH) => {
            let quota = read_json(body, SMALL_XML_BYTES_MAX).await?;
            buckets::set_quota(&call.with_newest_caller()?, quota).await?;
            return Ok(None);
        }
        (Method::Post, COMPRESSION_PATH) => {
            let compression = read_json(body, SMALL_XML_BYTES_MAX).await?;
            buckets::set_compression(&call.with_newest_caller()?, &compression).await?;
            return Ok(None);
        }
        (Method::Post, ETAGS_PATH) => {
            let etags = read_json(body, SMALL_XML_BYTES_MAX).await?;
            buckets::set_etags(&call.with_newest_caller()?, etags).await?;
            return Ok(None);
        }
        (Method::Post, DEDUPLICATION_PATH) => {
            let is_on = read_json(body, SMALL_XML_BYTES_MAX).await?;
            snapshots::set_deduplication(&call.with_newest_caller()?, is_on).await?;
            return Ok(None);
        }
        (Method::Get, SNAPSHOTS_PATH) => to_json(&snapshots::list(call).await?),
        (Method::Post, SNAPSHOTS_PATH) => {
            let request = read_json(body, SMALL_XML_BYTES_MAX).await?;
            return snapshots::answer(&call.with_newest_caller()?, request).await;
        }
        (Method::Post, LIFECYCLE_PREVIEW_PATH) => {
            to_json(&Box::pin(lifecycle_preview::answer(call, body)).await?)
        }
        (Method::Get, SHARING_PATH) => to_json(&snapshots::sharing(call).await?),
        (Method::Get, CATALOGS_PATH) => to_json(&catalogs::list(call).await?),
        (Method::Post, CATALOGS_PATH) => to_json(&catalogs::restore(call, body).await?),
        (Method::Post, DROP_PATH) => to_json(&catalogs::drop_names(call, body).await?),
        (Method::Get, CONTENTS_PATH) => to_json(&catalogs::contents(call).await?),
        (Method::Get, TABLE_PATH) => to_json(&catalogs::table(call).await?),
        (Method::Get, REMOTES_PATH) => to_json(&remotes::list(call).await?),
        (Method::Post, REMOTES_PATH) => return remotes::answer(call, body).await.map(|()| None),
        (Method::Get, REPLICATION_TARGETS_PATH) => to_json(&replication_targets::list_allowed(call).await?),
        (Method::Post, REPLICATION_TARGETS_PATH) => {
            return replication_targets::answer(call, body).await.map(|()| None);
        }
        (Method::Get, SITES_PATH) => to_json(&sites::status(call).await?),
        (Method::Get, SITE_CONFIRMATION_PATH) if call.is_of_set_up() => {
            to_json(&!crate::sites::may_lack_settings(call))
        }
        (Method::Post, SITE_CONFIRMATION_PATH) => return sites::confirm(call).await.map(|()| None),
        (Method::Post, SITES_PATH) => return sites::answer(call, body).await.map(|()| None),
        (Method::Get, INFO_PATH) => {
            check(Action::ServerInfo)?;
            let info = call.node_admin.info(age_max(call));
            let (info, remotes, sites) = join3(info, list_in_time(&call.store), other_sites(call)).await;
            let mut info = info?;
            info.attention.extend(secrets::concern_of_access_keys(call));
            info.attention.extend(secrets::concern_of_secret(call));
            info.attention.extend(backup::concern(call));
            info.attention.extend(people::concerns(call).await);
            let mut info =
                job_reports::with_jobs(call, with_sites(call, with_remotes(info, remotes), sites)).await;
            if call.store.flushes_in_background() {
                info.mark_background_flush();
            }
            info.last_backup = backup::last_backup(call);
            info.sftp = call.node_admin.sftp();
            info.is_as_minio = Some(call.options.is_as_minio());
            info.migrations = Box::pin(migration_records::list_known(call)).await;
            to_json(&info)
        }
        (Method::Get, ACTIVITY_PATH) => {
            check(Action::ServerInfo)?;
            to_json(&call.node_admin.activity(age_max(call)).await?)
        }
        (Method::Get, WORKERS_PATH) => {
            check(Action::ServerInfo)?;
            to_json(&call.node_admin.workers(call.query(NODE_PARAMETER), age_max(call)).await?)
        }
        (Method::Get, REQUESTS_PATH) => {
            check(Action::ServerTrace)?;
            to_json(&requests::live_requests(call).await?)
        }
        (Method::Get, SLOW_REQUESTS_PATH) => {
            check(Action::ServerTrace)?;
            to_json(&requests::slow_requests(call).await?)
        }
        (Method::Get, STALLS_PATH) => {
            check(Action::ServerTrace)?;
            to_json(&stalls::of_all_nodes(call).await?)
        }
        (Method::Get, WARNINGS_PATH) => {
            check(Action::ConsoleLog)?;
            to_json(&measurements::warnings(call).await)
        }
        (Method::Get, EVENT_TARGETS_PATH) => {
            check(Action::ServerInfo)?;
            to_json(&crate::notification_targets::summaries(call))
        }
        (Method::Get, NOTIFICATION_TARGETS_PATH) => to_json(&notifications::list(call).await?),
        (Method::Post, SET_ASIDE_EVENTS_PATH) => to_json(&notifications::release(call, body).await?),
        (Method::Post, NOTIFICATION_TARGETS_PATH) => {
            return notifications::answer(call, body).await.map(|()| None);
        }
        (Method::Post, DISK_SPEED_PATH) => {
            check(Action::OBDInfo)?;
            call.notes.only_reads.set(Some(true));
            to_json(&measurements::measure_disks(call).await?)
        }
        (Method::Post, NETWORK_SPEED_PATH) => {
            check(Action::OBDInfo)?;
            call.notes.only_reads.set(Some(true));
            to_json(&measurements::measure_network(call).await)
        }
        (Method::Post, PROFILE_PATH) => {
            check(Action::Profiling)?;
            call.notes.only_reads.set(Some(true));
            measurements::profile_cpu(call).await?
        }
        (Method::Get, DRAIN_PATH) => {
            check(Action::ServerInfo)?;
            to_json(&call.node_admin.stop_check(deployment::named_node(call)?).await?)
        }
        (method @ (Method::Post | Method::Delete), DRAIN_PATH) => {
            deployment::drain(call, method == Method::Post).await?;
            return Ok(None);
        }
        (Method::Post, ADMIT_PATH) => {
            deployment::admit(call).await?;
            return Ok(None);
        }
        (Method::Get, TOPOLOGY_PATH) => {
            check(Action::PoolInfo)?;
            to_json(&call.node_admin.moves().await)
        }
        (Method::Get, TOPOLOGY_FILE_PATH) => {
            check(Action::PoolInfo)?;
            call.store.topology().to_bytes()
        }
        (Method::Get, DISPENSABLE_PATH) => {
            check(Action::PoolInfo)?;
            return deployment::check_dispensable(call).await.map(|()| None);
        }
        (Method::Get, NEW_DISK_SETTINGS_PATH) => new_disks::settings(call)?,
        (Method::Post, TOPOLOGY_PATH) => to_json(&deployment::change_topology(call, body).await?),
        (Method::Get, LOST_PARTITIONS_PATH) => to_json(&lost_partitions::list(call).await?),
        (Method::Get, LOST_OBJECTS_PATH) => to_json(&lost_partitions::objects(call).await?),
        (Method::Post, LOST_PARTITIONS_PATH) => to_json(&lost_partitions::give_up(call, body).await?),
        (Method::Post, SCRUB_PATH) => to_json(&deployment::change_scrubs(call, body).await?),
        (Method::Get, BATCH_JOBS_PATH) => to_json(&batch_jobs::list_allowed(call).await?),
        (Method::Post, BATCH_JOBS_PATH) => to_json(&batch_jobs::answer(call, body).await?),
        (Method::Get, MIGRATIONS_PATH) => to_json(&migrations::list(call).await?),
        (Method::Get, MIGRATED_VERSION_PATH) => to_json(&migrations::version(call).await?),
        (Method::Post, CATCH_UP_PATH) => to_json(&Box::pin(migrations::catch_up(call, body)).await?),
        (Method::Post, MIGRATIONS_PATH) => {
            return Box::pin(migrations::answer(call, body)).await.map(|()| None);
        }
        (Method::Get, MIGRATION_RECORDS_PATH) => to_json(&Box::pin(migration_records::show(call)).await?),
        (Method::Post, MIGRATION_RECORDS_PATH) => {
            return Box::pin(migration_records::answer(call, body)).await.map(|()| None);
        }
        (Method::Get, MIGRATION_NOTES_PATH) => {
            to_json(&Box::pin(migration_records::notes::show(call)).await?)
        }
        (Method::Post, MIGRATION_NOTES_PATH) => {
            return Box::pin(migration_records::notes::answer(call, body)).await.map(|()| None);
        }
        (Method::Get, DEPLOYMENT_ID_PATH) => {
            call.caller.as_ref().ok_or_else(|| S3Error::from(Code::AccessDenied))?;
            to_json(&call.store.deployment_id())
        }
        (Method::Post, VERIFY_PATH) => {
            check(Action::Heal)?;
            call.notes.only_reads.set(Some(true));
            let request: VerifyRequest = read_json(body, CHANGE_BYTES_MAX).await?;
            check_deployment(&call.with_newest_caller()?, Action::Heal)?;
            verify::serve(&call.store, request).await?
        }
        (Method::Post, RENEW_SECRETS_PATH) => to_json(&secrets::renew_secrets(call).await?),
        (Method::Get, REPLACE_SECRET_PATH) => {
            check(Action::ServerInfo)?;
            to_json(&secrets::concern_of_secret(call).is_some())
        }
        (Method::Post, REPLACE_SECRET_PATH) => to_json(&Box::pin(secrets::replace_secret(call)).await?),
        (Method::Post, REPLACE_DEPLOYMENT_KEY_PATH) => to_json(&secrets::replace_deployment_key(call).await?),
        (Method::Post, SET_ASIDE_DEPLOYMENT_KEY_PATH) => {
            to_json(&secrets::set_aside_deployment_key(call).await?)
        }
        (Method::Delete, FORMER_MASTER_KEYS_PATH) => {
            secrets::drop_former_master_keys(call).await?;
            return Ok(None);
        }
        (Method::Get, STORED_MASTER_KEYS_PATH) => {
            check(Action::ServerInfo)?;
            call.store.check_stored_key()?;
            return Ok(None);
        }
        (Method::Delete, STORED_MASTER_KEYS_PATH) => to_json(&secrets::retire_stored_keys(call).await?),
        (Method::Get, DEFAULT_ENCRYPTION_PATH) => {
            check(Action::ServerInfo)?;
            to_json(&call.store.encrypts_by_default())
        }
        (method @ (Method::Post | Method::Delete), DEFAULT_ENCRYPTION_PATH) => {
            deployment::encrypt_by_default(call, method == Method::Post).await?;
            return Ok(None);
        }
        (
            _,
            INFO_PATH
            | ACTIVITY_PATH
            | WORKERS_PATH
            | REQUESTS_PATH
            | SLOW_REQUESTS_PATH
            | STALLS_PATH
            | WARNINGS_PATH
            | EVENT_TARGETS_PATH
            | NOTIFICATION_TARGETS_PATH
            | SET_ASIDE_EVENTS_PATH
            | DISK_SPEED_PATH
            | NETWORK_SPEED_PATH
            | PROFILE_PATH
            | BATCH_JOBS_PATH
            | MIGRATIONS_PATH
            | MIGRATION_RECORDS_PATH
            | MIGRATION_NOTES_PATH
            | DEPLOYMENT_ID_PATH
            | MIGRATED_VERSION_PATH
            | CATCH_UP_PATH
            | BUCKETS_PATH
            | USAGE_HISTORY_PATH
            | COMPRESSION_PATH
            | ETAGS_PATH
            | DEDUPLICATION_PATH
            | SNAPSHOTS_PATH
            | LIFECYCLE_PREVIEW_PATH
            | SHARING_PATH
            | CATALOGS_PATH
            | CONTENTS_PATH
            | DROP_PATH
            | TABLE_PATH
            | REMOTES_PATH
            | SITES_PATH
            | SITE_CONFIRMATION_PATH
            | REPLICATION_TARGETS_PATH
            | DEFAULT_ENCRYPTION_PATH
            | IDENTITIES_PATH
            | PERMISSIONS_PATH
            | BUCKET_RIGHTS_PATH
            | SECRET_KEY_PATH
            | SSO_KEYS_PATH
            | SIGN_OUT_PATH
            | ADMIT_PATH
            | DRAIN_PATH
            | SCRUB_PATH
            | VERIFY_PATH
            | TOPOLOGY_PATH
            | TOPOLOGY_FILE_PATH
            | NEW_DISK_SETTINGS_PATH
            | DISPENSABLE_PATH
            | LOST_PARTITIONS_PATH
            | LOST_OBJECTS_PATH
            | PRESIGN_PATH
            | RENEW_SECRETS_PATH
            | REPLACE_SECRET_PATH
            | REPLACE_DEPLOYMENT_KEY_PATH
            | SET_ASIDE_DEPLOYMENT_KEY_PATH
            | STORED_MASTER_KEYS_PATH
            | FORMER_MASTER_KEYS_PATH,
        ) => return Err(S3Error::from(Code::MethodNotAllowed).into()),
        _ => {
            let unknown = Refused::from(Code::InvalidRequest.with_message("There is no such admin request."));
            return Err(Refused { status: 404, ..unknown });
        }
    };
    Ok(Some(json))
}

/// Rejects query parameters that a POST or DELETE would ignore, because the sender may expect them to cause a
/// dry run or a smaller change.
fn refuse_unknown_parameters(call: &Call<'_>, path: &str) -> S3Result<()> {
    let known: &[&str] = match path {
        BUCKETS_PATH
        | ETAGS_PATH
        | DEDUPLICATION_PATH
        | LIFECYCLE_PREVIEW_PATH
        | CATALOGS_PATH
        | DROP_PATH => &["bucket"],
        SNAPSHOTS_PATH => &["bucket", REMOVE_OLDER_PARAMETER],
        COMPRESSION_PATH => &["bucket", buckets_admin_api::KEEP_PARAMETER],
        unfinished_buckets::PATH => &["bucket"],
        MIGRATION_NOTES_PATH => &["bucket", "source"],
        DISK_SPEED_PATH => &[BYTES_PARAMETER],
        ADMIT_PATH | DRAIN_PATH => &[NODE_PARAMETER],
        PROFILE_PATH => &[NODE_PARAMETER, SECONDS_PARAMETER],
        TOPOLOGY_PATH => &[DRY_RUN_PARAMETER],
        USERS_PATH if call.head.method() == Method::Delete => &[ACCESS_KEY_PARAMETER],
        _ => &[],
    };
    for (name, value) in call.target.query_pairs() {
        // Parameters that begin with `X-Amz-` are allowed, because they carry the signature of a presigned
        // URL.
        if !known.contains(&name) && !name.starts_with("X-Amz-") {
            return Err(Code::InvalidRequest.with_message(format!("{path} has no parameter `{name}`.")));
        }
        if [DRY_RUN_PARAMETER, REMOVE_OLDER_PARAMETER].contains(&name) && !matches!(value, "true" | "false") {
            let message = format!("{name} must be `true` or `false` (found `{value}`).");
            return Err(Code::InvalidRequest.with_message(message));
        }
    }
    Ok(())
}

/// Rejects a request that has a body although its path takes none, because the body would be ignored. For
/// example, a POST with the body `false` would still enable the default encryption.
fn refuse_unused_body(call: &Call<'_>, path: &str) -> S3Result<()> {
    let takes_none = matches!(
        path,
        DEFAULT_ENCRYPTION_PATH
            | ADMIT_PATH
            | DRAIN_PATH
            | FORMER_MASTER_KEYS_PATH
            | RENEW_SECRETS_PATH
            | REPLACE_SECRET_PATH
            | REPLACE_DEPLOYMENT_KEY_PATH
            | SET_ASIDE_DEPLOYMENT_KEY_PATH
            | SIGN_OUT_PATH
            | STORED_MASTER_KEYS_PATH
    );
    if takes_none && matches!(call.head.framing(), Framing::Length(1..)) {
        return Err(Code::InvalidRequest.with_message(format!("{path} takes no body.")));
    }
    Ok(())
}

/// Checks the permission for an `action` that affects the whole deployment. Only members of the default
/// account may perform such actions.
fn check_deployment(call: &Call<'_>, action: Action) -> S3Result<()> {
    call.check_admin(action)?;
    call.check_deployment_admin()
}

async fn read_json<T: DeserializeOwned>(body: &mut RequestBody<'_>, bytes_max: usize) -> S3Result<T> {
    let document = body.read_document(bytes_max).await?;
    serde_json::from_slice(&document)
        .map_err(|error| Code::InvalidRequest.with_message(format!("The JSON is not valid: {error}")))
}

/// Returns the maximum age of cached data that the client accepts in the response. The default is zero.
fn age_max(call: &Call<'_>) -> Duration {
    let age_ms = call.query(AGE_MAX_PARAMETER).and_then(|text| text.parse().ok());
    age_ms.map_or(Duration::ZERO, Duration::from_millis)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn administrators_only_get_the_reason() {
        let refused = Refused::from(ObjectError::Unavailable("start node n1".to_owned()));
        let AdminError { code, message } = refused.error;
        assert_eq!((refused.status, &*code, &*message), (503, "ServiceUnavailable", "start node n1"));
    }
}
