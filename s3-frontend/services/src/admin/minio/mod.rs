//! MinIO's admin protocol, versions 3 and 4, so that `mc admin` and MinIO's admin SDKs work.
//!
//! What must hold: requests are signed like S3 requests, including their bodies. Each request is authorized
//! under MinIO's name for the action. The sender's policies must allow that action, except for self-service,
//! such as managing the sender's own access keys. Requests about users, groups, policies and access keys are
//! scoped to the sender's account.

mod access_keys;
mod account;
mod answer;
mod audit;
mod backlog;
pub(crate) mod cluster;
pub(crate) mod config;
pub(crate) mod encrypted_body;
pub(crate) mod encryption;
mod groups;
mod heal;
mod heal_status;
mod heal_walk;
mod identity_providers;
mod info;
mod kms;
mod ldap;
mod ldap_keys;
mod live;
mod logs;
mod owner;
mod policies;
mod pools;
mod quota;
mod replication;
mod replication_status;
mod samples;
mod scanner;
mod service;
mod sites;
mod terminal_escaping;
mod tiers;
mod trace;
mod traced_work;
mod unsupported;
mod users;

use super::identity_change::with_newest_records;
use answer::{Answer, MinioResult, Refusal, VERSION_MISMATCH};
use buckets_s3_core::protocol::http::head::Method::{Delete, Get, Post, Put};
use buckets_s3_core::protocol::s3::error::S3Error;
use buckets_s3_core::server::call::Call;
use buckets_s3_core::server::request_body::RequestBody;
use buckets_s3_core::server::response::{RequestContext, Response, ResponseBody, StreamedBody};
use buckets_s3_core::server::services::MINIO_KMS_PREFIX;

pub(crate) use replication::change_rules as change_replication_rules;
pub(crate) use replication_status::replication_status;

/// The path prefix of requests in version 3 of the admin protocol.
const VERSION_PREFIX: &str = "admin/v3/";

/// The path prefix of requests in version 4 of the admin protocol. Version 4 clients fall back to version 3
/// with the same request, so every supported request has the same format in both versions.
const NEWER_VERSION_PREFIX: &str = "admin/v4/";

/// The first path segments of the requests that a node answers even before it has loaded the identity
/// records.
const ABOUT_NODES: [&str; 10] = [
    "info",
    "storageinfo",
    "trace",
    "log",
    "metrics",
    "service",
    "background-heal",
    "heal",
    "pools",
    "rebalance",
];

/// Returns the path of a request after its version prefix, or `None` if the version is not supported.
fn request_of<'a>(call: &Call<'a>) -> Option<&'a str> {
    call.key().strip_prefix(VERSION_PREFIX).or_else(|| call.key().strip_prefix(NEWER_VERSION_PREFIX))
}

/// Handles an admin request whose signature has already been verified.
pub(crate) async fn admin(call: &Call<'_>, body: &mut RequestBody<'_>) -> Response {
    let answered = match perform(call, body).await {
        Ok(Answer::Done) => return call.empty(200),
        Ok(Answer::Applied) => {
            let mut response = call.empty(200);
            response.head.header("x-minio-config-applied", "true");
            return response;
        }
        Ok(Answer::NoContent) => return call.empty(204),
        Ok(Answer::Requests(stream)) => {
            let mut head = call.start_response(200);
            head.header("Content-Type", "text/event-stream");
            return Response { head, body: ResponseBody::Streamed(StreamedBody::Requests(stream)) };
        }
        Ok(Answer::JsonWithCookie(json, cookie)) => {
            let mut head = call.start_response(200);
            head.header("Set-Cookie", &cookie);
            return Response::document(head, "application/json", json);
        }
        Ok(Answer::Json(json)) => Ok((json, "application/json")),
        Ok(Answer::Zip(archive)) => Ok((archive, "application/zip")),
        Ok(Answer::Encrypted(json, key)) => {
            let encrypted = encrypted_body::encrypt(call, key, &json).await;
            encrypted.map(|document| (document, "application/octet-stream"))
        }
        Err(refusal) => Err(refusal),
    };
    match answered {
        Ok((document, content_type)) => Response::document(call.start_response(200), content_type, document),
        Err(refusal) => refusal.response(call.context, call.target.path()),
    }
}

/// Builds the error response to a request whose sender could not be authenticated.
pub(crate) fn refuse(context: &RequestContext<'_>, error: S3Error, path: &str) -> Response {
    Refusal::from(error).response(context, path)
}

/// Returns the call with the newest identity records. A request that changes identities must call this again
/// after its body has arrived.
async fn for_change<'a>(call: &Call<'a>) -> Result<Call<'a>, Refusal> {
    with_newest_records(call).await
}

async fn perform(call: &Call<'_>, body: &mut RequestBody<'_>) -> MinioResult {
    if let Some(request) = call.key().strip_prefix(MINIO_KMS_PREFIX) {
        return kms::answer(call, request).await;
    }
    let Some(request) = request_of(call) else {
        let message = "Buckets supports the versions 3 and 4 of the admin protocol: /minio/admin/v3/ and /minio/admin/v4/.";
        return Err(VERSION_MISMATCH.with_message(message));
    };
    audit::note(call, b"");
    if !request.split('/').next().is_some_and(|first| ABOUT_NODES.contains(&first)) {
        call.access.callers.check_loaded()?;
    }
    // PUT and DELETE requests fetch the newest identity records here. Among POST requests, only those about
    // identity providers, policy attachments and tiers do so, because others, such as a restart, must work
    // even while the root group is unavailable.
    let changes_records = match call.head.method() {
        Post => request.starts_with("idp/") || request.starts_with(tiers::PREFIX),
        method => matches!(method, Put | Delete),
    };
    let call = if changes_records { &for_change(call).await? } else { call };
    let tier = request.strip_prefix(tiers::PREFIX).unwrap_or_default();
    let answer = match (call.head.method(), request) {
        (Get, "info") => info::info(call).await,
        (Get, "storageinfo") => info::storage(call).await,
        (Get, "datausageinfo") => info::data_usage(call).await,
        (Get, "get-bucket-quota") => quota::get(call).await,
        (Put, "set-bucket-quota") => quota::set(call, body).await,
        (Get, "accountinfo") => account::info(call).await,
        (Get, "trace") => trace::trace(call),
        (Get, "log") => logs::follow(call).await,
        (Get, "metrics") => samples::follow(call).await,
        (Get, _) if request.starts_with(scanner::BUCKET_PREFIX) => scanner::of_bucket(call, request).await,
        (Post, "background-heal/status") => heal_status::status(call).await,
        (Post, _) if request.starts_with(heal::PREFIX) => heal::answer(call, body, request).await,
        (Get, "pools/list") => pools::list(call).await,
        (Get, "pools/status") => pools::status(call).await,
        (Get, "rebalance/status") => pools::rebalance_status(call).await,
        (Post, "service") if call.query("action") == Some("restart") => service::restart(call).await,

        (Get, "list-users") => users::list(call).await,
        (Get, "user-info") => users::info(call).await,
        (Put, "add-user") => users::add(call, body).await,
        (Put, "set-user-status") => users::set_status(call).await,
        (Delete, "remove-user") => users::remove(call).await,

        (Get, "groups") => groups::list(call),
        (Get, "group") => groups::info(call).await,
        (Put, "update-group-members") => groups::update_members(call, body).await,
        (Put, "set-group-status") => groups::set_status(call).await,

        (Get, "list-canned-policies") => policies::list(call).await,
        (Get, "info-canned-policy") => policies::info(call),
        (Put, "add-canned-policy") => policies::put(call, body).await,
        (Delete, "remove-canned-policy") => policies::remove(call).await,
        (Put, "set-user-or-group-policy") => policies::replace(call).await,
        (Post, "idp/builtin/policy/attach") => policies::associate(call, body, true).await,
        (Post, "idp/builtin/policy/detach") => policies::associate(call, body, false).await,
        (Get, "idp/builtin/policy-entities") => policies::entities(call).await,

        (Post, "idp/ldap/policy/attach") => ldap::associate(call, body, true).await,
        (Post, "idp/ldap/policy/detach") => ldap::associate(call, body, false).await,
        (Get, "idp/ldap/policy-entities") => ldap::entities(call).await,
        (Get, "idp/ldap/list-access-keys") => ldap_keys::keys_of_one(call).await,
        (Get, "idp/ldap/list-access-keys-bulk") => ldap_keys::keys_of_many(call).await,
        (Put, "idp/ldap/add-service-account") => access_keys::add(call, body, true).await,
        (Get, "temporary-account-info") => Err(ldap::no_stored_sessions()),

        (Get, request) if request.starts_with(identity_providers::PREFIX) => {
            identity_providers::get(call, request)
        }

        (Get, "list-service-accounts") => access_keys::list_of_owner(call).await,
        (Get, "list-access-keys-bulk") => access_keys::list_of_many(call).await,
        (Get, "info-service-account") => access_keys::info(call).await,
        (Get, "info-access-key") => access_keys::info_of_any(call).await,
        (Put, "add-service-account") => access_keys::add(call, body, false).await,
        (Post, "update-service-account") => access_keys::update(call, body).await,
        (Delete, "delete-service-account") => access_keys::remove(call).await,

        (Get, "export-iam") => Box::pin(cluster::export_identities(call)).await,
        (Put, "import-iam" | "import-iam-v2") => Box::pin(cluster::import_identities(call, body)).await,
        (Get, "export-bucket-metadata") => Box::pin(cluster::export_buckets(call)).await,
        (Put, "import-bucket-metadata") => Box::pin(cluster::import_buckets(call, body)).await,

        (Get, "tier") => tiers::list(call).await,
        (Get, "tier-stats") => tiers::usage(call).await,
        (Put, "tier") => tiers::add(call, body).await,
        (Get, _) if !tier.is_empty() => tiers::check(call, tier).await,
        (Post, _) if !tier.is_empty() => tiers::update(call, body, tier).await,
        (Delete, _) if !tier.is_empty() => tiers::remove(call, tier).await,

        (Get, "list-remote-targets") => replication::list_targets(call).await,
        (Put, "set-remote-target") => replication::set_target(call, body).await,
        (Delete, "remove-remote-target") => replication::remove_target(call).await,
        (Get, "replication/mrf") => backlog::short(call).await,
        (Post, "replication/diff") => backlog::full(call).await,

        (Put, "site-replication/add") => sites::add(call, body).await,
        (Get, "site-replication/info") => sites::info(call).await,
        (Get, "site-replication/status") => sites::progress(call).await,
        (Put, "site-replication/edit") => sites::update(call, body).await,
        (Put, "site-replication/remove") => sites::remove(call, body).await,
        (Put, "site-replication/resync/op") => sites::resync(call, body).await,

        (Get, "get-config-kv") if call.query("key") == Some("subnet") => Err(unsupported::of_support()),
        (Get, "get-config-kv") => config::get(call).await,
        (Get, "config") => config::export(call).await,
        (Get, "help-config-kv") => config::help(call),
        (Put, "set-config-kv") => config::set(call, body).await,
        (Delete, "del-config-kv") => config::reset(call, body).await,

        _ if call.key().starts_with(NEWER_VERSION_PREFIX) => Err(VERSION_MISMATCH
            .with_message("Buckets does not have this request in version 4 of the admin protocol.")),
        _ => Err(unsupported::refusal(request)),
    };
    if answer.is_ok() && call.head.method() != Get && call.notes.only_reads.get() != Some(true) {
        let client = call.context.client.map(tracing::field::display);
        // The log line names the changed entity from the query string, which has no secrets. The body may
        // contain secrets and is not logged.
        let of = ["accessKey", "userOrGroup", "group", "name"].iter().find_map(|name| call.query(name));
        tracing::info!(
            by = call.caller_name(),
            client,
            change = request,
            of,
            "an administrator made a change"
        );
    }
    answer
}
