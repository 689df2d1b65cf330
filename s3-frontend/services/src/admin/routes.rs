//! The routes of the admin API: which handler serves which method and path.

use super::{
    AdminResult, Refused, access, backup, batch_jobs, buckets, catalogs, declared, deployment, folder_usage,
    identities, lifecycle_preview, links, lost_partitions, measurements, migration_records, migrations,
    new_disks, notifications, permissions, presign, remotes, replication_targets, requests, secret_keys,
    secrets, set_up, sign_out, sites, snapshots, sso_keys, stalls, status, users, verify,
};
use crate::declared_format;
use buckets_admin_api as api;
use buckets_s3_core::protocol::http::head::Framing;
use buckets_s3_core::protocol::http::head::Method::{self, Delete, Get, Post};
use buckets_s3_core::protocol::json::to_json;
use buckets_s3_core::protocol::s3::error::{Code, S3Error, S3Result};
use buckets_s3_core::protocol::s3::names::RESERVED_BUCKET;
use buckets_s3_core::server::call::Call;
use buckets_s3_core::server::request_body::RequestBody;
use buckets_s3_core::server::response::Response;
use buckets_s3_core::server::unfinished_buckets;
use futures::future::LocalBoxFuture;
use serde::Serialize;

/// Serves one request, and returns the JSON of the response, or `None` for status 204.
type Handler<'a> = LocalBoxFuture<'a, AdminResult<Option<Vec<u8>>>>;

/// Request paths that are refused until the node has loaded the identity records, because the node would
/// otherwise report that there are no records.
const PATHS_OF_RECORDS: &[&str] = &[
    api::PUBLIC_ACCESS_PATH,
    api::BUCKET_ACCESS_PATH,
    api::WAYS_PATH,
    api::IDENTITIES_PATH,
    api::LINKS_PATH,
    api::RESUME_LINK_PATH,
    api::USERS_PATH,
    api::SSO_KEYS_PATH,
    api::SITES_PATH,
    api::REPLICATION_TARGETS_PATH,
    api::NOTIFICATION_TARGETS_PATH,
];

pub(crate) async fn admin(call: &Call<'_>, body: &mut RequestBody<'_>) -> S3Result<Response> {
    let path = format!("/{RESERVED_BUCKET}/{}", call.key());
    let answer = if path.starts_with(api::backup::PATH_START) {
        match Box::pin(backup::objects::answer(call, &path, body)).await {
            Ok(response) => return Ok(response),
            Err(refused) => Err(refused),
        }
    } else {
        perform(call, &path, body).await
    };
    let (status, json) = match answer {
        Ok(Some(answer)) => (200, answer),
        Ok(None) => return Ok(call.empty(204)),
        Err(Refused { status, error }) => (status, to_json(&error)),
    };
    Ok(Response::document(call.start_response(status), "application/json", json))
}

async fn perform(call: &Call<'_>, path: &str, body: &mut RequestBody<'_>) -> AdminResult<Option<Vec<u8>>> {
    let method = call.head.method();
    if matches!(method, Post | Delete) {
        refuse_unknown_parameters(call, path)?;
        refuse_unused_body(call, path)?;
    }
    if PATHS_OF_RECORDS.contains(&path) {
        call.access.callers.check_loaded()?;
    }
    if let Some(handler) = route(method, path, call, body) {
        return handler.await;
    }
    if [Get, Post, Delete].into_iter().any(|other| route(other, path, call, body).is_some()) {
        return Err(S3Error::from(Code::MethodNotAllowed).into());
    }
    let unknown = Refused::from(Code::InvalidRequest.with_message("There is no such admin request."));
    Err(Refused { status: 404, ..unknown })
}

/// Finds the handler for `method` and `path`. A handler must do nothing until it is awaited, because
/// [`perform`] also looks up handlers only to learn whether a path exists.
fn route<'a>(
    method: Method,
    path: &str,
    call: &'a Call<'_>,
    body: &'a mut RequestBody<'_>,
) -> Option<Handler<'a>> {
    let handler: Handler<'a> = match (method, path) {
        (Post, api::IDENTITIES_PATH) => Box::pin(identities::answer(call, body)),
        (_, api::USERS_PATH) => Box::pin(users::answer(call, body)),
        (Get, api::PERMISSIONS_PATH) => json(permissions::list(call)),
        (Get, api::BUCKET_RIGHTS_PATH) => json(permissions::in_bucket(call)),
        (Get, api::PUBLIC_ACCESS_PATH) => json(access::public(call)),
        (Get, api::BUCKET_ACCESS_PATH) => json(access::of_bucket(call)),
        (Get, api::WAYS_PATH) => json(access::ways::answer(call)),
        (Post, api::SECRET_KEY_PATH) => json(secret_keys::replace(call, body)),
        (Get, api::SSO_KEYS_PATH) => json(sso_keys::list_people(call)),
        (Post, api::SSO_KEYS_PATH) => Box::pin(sso_keys::answer(call, body)),
        (Post, api::SIGN_OUT_PATH) => empty(sign_out::end_session(call)),
        (Get, api::PRESIGN_PATH) => json(async move { presign::presign(call) }),
        (Get, api::LINKS_PATH) => json(links::list(call)),
        (Post, api::LINKS_PATH) => json(links::creation::create(call, body)),
        (Delete, api::LINKS_PATH) => empty(links::revoke(call)),
        (Post, api::RESUME_LINK_PATH) => json(links::resume(call)),

        (Get, api::BUCKETS_PATH) => json(buckets::list(call)),
        (Post, api::BUCKETS_PATH) => empty(buckets::set_quota(call, body)),
        (Get, api::USAGE_HISTORY_PATH) => json(buckets::history(call)),
        (Post, api::FOLDER_USAGE_PATH) => json(folder_usage::answer(call, body)),
        (Post, api::COMPRESSION_PATH) => empty(buckets::set_compression(call, body)),
        (Post, api::ETAGS_PATH) => empty(buckets::set_etags(call, body)),
        (Post, api::DEDUPLICATION_PATH) => empty(snapshots::set_deduplication(call, body)),
        (Get, api::SNAPSHOTS_PATH) => json(snapshots::list(call)),
        (Post, api::SNAPSHOTS_PATH) => Box::pin(snapshots::answer(call, body)),
        (Get, api::SHARING_PATH) => json(snapshots::sharing(call)),
        (Post, api::LIFECYCLE_PREVIEW_PATH) => json(lifecycle_preview::answer(call, body)),
        (Get, api::catalogs::CATALOGS_PATH) => json(catalogs::list(call)),
        (Post, api::catalogs::CATALOGS_PATH) => json(catalogs::restore(call, body)),
        (Post, api::catalogs::DROP_PATH) => json(catalogs::drop_names(call, body)),
        (Get, api::catalogs::CONTENTS_PATH) => json(catalogs::contents(call)),
        (Get, api::catalogs::TABLE_PATH) => json(catalogs::table(call)),
        (Get, api::BATCH_JOBS_PATH) => json(batch_jobs::list_allowed(call)),
        (Post, api::BATCH_JOBS_PATH) => json(batch_jobs::answer(call, body)),
        (_, backup::format::PATH) => bytes(backup::answer(call, body)),

        (Get, api::REMOTES_PATH) => json(remotes::list(call)),
        (Post, api::REMOTES_PATH) => empty(remotes::answer(call, body)),
        (Get, api::REPLICATION_TARGETS_PATH) => json(replication_targets::list_allowed(call)),
        (Post, api::REPLICATION_TARGETS_PATH) => empty(replication_targets::answer(call, body)),
        (Get, api::NOTIFICATION_TARGETS_PATH) => json(notifications::list(call)),
        (Post, api::NOTIFICATION_TARGETS_PATH) => empty(notifications::answer(call, body)),
        (Post, api::SET_ASIDE_EVENTS_PATH) => json(notifications::release(call, body)),
        (Get, api::SITES_PATH) => json(sites::status(call)),
        (Post, api::SITES_PATH) => empty(sites::answer(call, body)),
        (Post, api::SITE_CONFIRMATION_PATH) => empty(sites::confirm(call)),

        (Get, api::MIGRATIONS_PATH) => json(migrations::list(call)),
        (Post, api::MIGRATIONS_PATH) => empty(migrations::answer(call, body)),
        (Get, api::MIGRATED_VERSION_PATH) => json(migrations::version(call)),
        (Post, api::CATCH_UP_PATH) => json(migrations::catch_up(call, body)),
        (Get, api::MIGRATION_RECORDS_PATH) => json(migration_records::show(call)),
        (Post, api::MIGRATION_RECORDS_PATH) => empty(migration_records::answer(call, body)),
        (Get, api::MIGRATION_NOTES_PATH) => json(migration_records::notes::show(call)),
        (Post, api::MIGRATION_NOTES_PATH) => empty(migration_records::notes::answer(call, body)),

        (Get, api::INFO_PATH) => json(status::info(call)),
        (Get, api::ACTIVITY_PATH) => json(status::activity(call)),
        (Get, api::WORKERS_PATH) => json(status::workers(call)),
        (Get, api::EVENT_TARGETS_PATH) => json(status::event_targets(call)),
        (Get, api::DEPLOYMENT_ID_PATH) => json(status::deployment_id(call)),
        (Get, api::REQUESTS_PATH) => json(requests::live_requests(call)),
        (Get, api::SLOW_REQUESTS_PATH) => json(requests::slow_requests(call)),
        (Get, api::STALLS_PATH) => json(stalls::of_all_nodes(call)),
        (Get, api::WARNINGS_PATH) => json(measurements::warnings(call)),
        (Post, api::DISK_SPEED_PATH) => json(measurements::measure_disks(call)),
        (Post, api::NETWORK_SPEED_PATH) => json(measurements::measure_network(call)),
        (Post, api::PROFILE_PATH) => bytes(measurements::profile_cpu(call)),

        (Get, api::DRAIN_PATH) => json(deployment::stop_check(call)),
        (Post | Delete, api::DRAIN_PATH) => empty(deployment::drain(call, method == Post)),
        (Post, api::ADMIT_PATH) => empty(deployment::admit(call)),
        (Get, api::TOPOLOGY_PATH) => json(deployment::moves(call)),
        (Post, api::TOPOLOGY_PATH) => json(deployment::change_topology(call, body)),
        (Get, api::TOPOLOGY_FILE_PATH) => bytes(deployment::topology_file(call)),
        (Get, api::DISPENSABLE_PATH) => empty(deployment::check_dispensable(call)),
        (Get, api::NEW_DISK_SETTINGS_PATH) => bytes(async move { new_disks::settings(call) }),
        (Get, api::LOST_PARTITIONS_PATH) => json(lost_partitions::list(call)),
        (Post, api::LOST_PARTITIONS_PATH) => json(lost_partitions::give_up(call, body)),
        (Get, api::LOST_OBJECTS_PATH) => json(lost_partitions::objects(call)),
        (Post, api::SCRUB_PATH) => json(deployment::change_scrubs(call, body)),
        (Post, api::VERIFY_PATH) => bytes(verify::step(call, body)),

        (Get, api::DEFAULT_ENCRYPTION_PATH) => json(deployment::encrypts_by_default(call)),
        (Post | Delete, api::DEFAULT_ENCRYPTION_PATH) => {
            empty(deployment::encrypt_by_default(call, method == Post))
        }
        (Get, api::STORED_SECRETS_PATH) => json(super::stored_secrets::report(call)),
        (Get, api::RENEW_SECRETS_PATH) => json(secrets::must_renew_secrets(call)),
        (Post, api::RENEW_SECRETS_PATH) => json(secrets::renew_secrets(call)),
        (Get, api::REPLACE_SECRET_PATH) => json(secrets::must_replace_secret(call)),
        (Post, api::REPLACE_SECRET_PATH) => json(secrets::replace_secret(call)),
        (Post, api::REPLACE_DEPLOYMENT_KEY_PATH) => json(secrets::replace_deployment_key(call)),
        (Post, api::SET_ASIDE_DEPLOYMENT_KEY_PATH) => json(secrets::set_aside_deployment_key(call)),
        (Delete, api::FORMER_MASTER_KEYS_PATH) => empty(secrets::drop_former_master_keys(call)),
        (Get, api::STORED_MASTER_KEYS_PATH) => empty(secrets::check_stored_key(call)),
        (Delete, api::STORED_MASTER_KEYS_PATH) => json(secrets::retire_stored_keys(call)),

        (Get, api::SITE_CONFIRMATION_PATH) if call.is_of_set_up() => json(sites::is_confirmed(call)),
        (Get, unfinished_buckets::PATH) if call.is_of_set_up() => json(set_up::unfinished_buckets(call)),
        (Delete, unfinished_buckets::PATH) if call.is_of_set_up() => empty(set_up::finish_bucket(call)),
        (Post, declared_format::PATH) if call.is_of_set_up() => Box::pin(declared::answer(call, body)),
        _ => return None,
    };
    Some(handler)
}

/// Answers with the result of `handler` as JSON.
fn json<'a>(handler: impl Future<Output = Result<impl Serialize, impl Into<Refused>>> + 'a) -> Handler<'a> {
    Box::pin(async move { handler.await.map(|answer| Some(to_json(&answer))).map_err(Into::into) })
}

/// Answers with the bytes that `handler` returns.
fn bytes<'a>(handler: impl Future<Output = AdminResult<Vec<u8>>> + 'a) -> Handler<'a> {
    Box::pin(async move { handler.await.map(Some) })
}

/// Answers with status 204 if `handler` succeeds.
fn empty<'a>(handler: impl Future<Output = AdminResult<()>> + 'a) -> Handler<'a> {
    Box::pin(async move { handler.await.map(|()| None) })
}

/// Rejects query parameters that a POST or DELETE would ignore, because the sender may expect them to cause a
/// dry run or a smaller change.
fn refuse_unknown_parameters(call: &Call<'_>, path: &str) -> S3Result<()> {
    let known: &[&str] = match path {
        api::BUCKETS_PATH
        | api::ETAGS_PATH
        | api::DEDUPLICATION_PATH
        | api::LIFECYCLE_PREVIEW_PATH
        | api::catalogs::CATALOGS_PATH
        | api::catalogs::DROP_PATH => &["bucket"],
        api::SNAPSHOTS_PATH => &["bucket", api::REMOVE_OLDER_PARAMETER, api::IF_ABSENT_PARAMETER],
        api::IDENTITIES_PATH | api::NOTIFICATION_TARGETS_PATH | api::REPLICATION_TARGETS_PATH => {
            &[api::IF_ABSENT_PARAMETER]
        }
        api::COMPRESSION_PATH => &["bucket", api::KEEP_PARAMETER],
        unfinished_buckets::PATH => &["bucket"],
        api::MIGRATION_NOTES_PATH => &["bucket", "source"],
        api::DISK_SPEED_PATH => &[api::BYTES_PARAMETER],
        api::ADMIT_PATH | api::DRAIN_PATH => &[api::NODE_PARAMETER],
        api::PROFILE_PATH => &[api::NODE_PARAMETER, api::SECONDS_PARAMETER],
        api::TOPOLOGY_PATH => &[api::DRY_RUN_PARAMETER],
        api::LINKS_PATH if call.head.method() == Delete => &["name"],
        api::RESUME_LINK_PATH => &["name"],
        api::USERS_PATH if call.head.method() == Delete => &[api::ACCESS_KEY_PARAMETER],
        _ => &[],
    };
    for (name, value) in call.target.query_pairs() {
        // Parameters that begin with `X-Amz-` are allowed, because they carry the signature of a presigned
        // URL.
        if !known.contains(&name) && !name.starts_with("X-Amz-") {
            return Err(Code::InvalidRequest.with_message(format!("{path} has no parameter `{name}`.")));
        }
        if [api::DRY_RUN_PARAMETER, api::REMOVE_OLDER_PARAMETER, api::IF_ABSENT_PARAMETER].contains(&name)
            && !matches!(value, "true" | "false")
        {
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
        api::DEFAULT_ENCRYPTION_PATH
            | api::ADMIT_PATH
            | api::DRAIN_PATH
            | api::FORMER_MASTER_KEYS_PATH
            | api::RENEW_SECRETS_PATH
            | api::REPLACE_SECRET_PATH
            | api::REPLACE_DEPLOYMENT_KEY_PATH
            | api::SET_ASIDE_DEPLOYMENT_KEY_PATH
            | api::RESUME_LINK_PATH
            | api::SIGN_OUT_PATH
            | api::STORED_MASTER_KEYS_PATH
    );
    if takes_none && matches!(call.head.framing(), Framing::Length(1..)) {
        return Err(Code::InvalidRequest.with_message(format!("{path} takes no body.")));
    }
    Ok(())
}
