//! Serves the admin API ([`buckets_admin_api`]). Requests are signed like any S3 request; errors have the codes of S3 and IAM.
//!
//! [`routes`] names the handler of each request. Each handler checks the permissions of its caller.

mod access;
mod access_check;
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
mod exports;
mod folder_usage;
mod identities;
pub(super) mod identity_change;
mod job_reports;
mod key_state;
mod lifecycle_preview;
mod limits;
pub(super) mod links;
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
mod refusal;
mod remotes;
mod replication_targets;
mod requests;
mod restore_plan;
mod routes;
mod secret_keys;
mod secrets;
pub(super) mod session_key;
mod set_up;
mod sign_out;
mod sites;
mod snapshots;
mod sso_keys;
mod stalls;
mod status;
mod stored_secrets;
mod unique_arns;
mod users;
pub(super) mod verify;

pub(crate) use buckets::set_quota_bytes;
pub(crate) use refusal::Refused;
pub(crate) use routes::admin;

use buckets_admin_api::IF_ABSENT_PARAMETER;
use buckets_policy::Action;
use buckets_s3_core::protocol::s3::error::{Code, S3Result};
use buckets_s3_core::server::call::Call;
use buckets_s3_core::server::request_body::RequestBody;
use refusal::{AdminResult, missing, name_taken};
use serde::de::DeserializeOwned;

/// The maximum size of a request body that changes sets and disks, abandons partitions, or requests a
/// verification. It is enough for several thousand new disks.
const CHANGE_BYTES_MAX: usize = 1 << 20;

/// Checks the permission for an `action` that affects the whole deployment. Only members of the default
/// account may perform such actions.
fn check_deployment(call: &Call<'_>, action: Action) -> S3Result<()> {
    call.check_admin(action)?;
    call.check_deployment_admin()
}

/// Whether the request must fail if the name that it would create is taken.
fn needs_free_name(call: &Call<'_>) -> bool {
    call.query(IF_ABSENT_PARAMETER) == Some("true")
}

async fn read_json<T: DeserializeOwned>(body: &mut RequestBody<'_>, bytes_max: usize) -> S3Result<T> {
    let document = body.read_document(bytes_max).await?;
    serde_json::from_slice(&document)
        .map_err(|error| Code::InvalidRequest.with_message(format!("The JSON is not valid: {error}")))
}
