//! The part of the admin API that reports the state of the deployment and of its nodes.

use super::{AdminResult, backup, check_deployment, job_reports, migration_records, people, secrets};
use crate::remotes::{list_in_time, with_remotes};
use crate::site_reports::{other_sites, with_sites};
use buckets_admin_api::{
    AGE_MAX_PARAMETER, Activity, EventTarget, NODE_PARAMETER, REACHED_AT_PARAMETER, ServerInfo, Workers,
};
use buckets_policy::Action;
use buckets_s3_core::protocol::s3::error::{Code, S3Error};
use buckets_s3_core::server::call::Call;
use futures::future::join3;
use std::time::Duration;

/// Completes the node's report with what only the services know.
pub(super) async fn info(call: &Call<'_>) -> AdminResult<ServerInfo> {
    check_deployment(call, Action::ServerInfo)?;
    let info = call.node_admin.info(age_max(call));
    let (info, remotes, sites) = join3(info, list_in_time(&call.store), other_sites(call)).await;
    let mut info = info?;
    info.attention.extend(secrets::concern_of_access_keys(call));
    info.attention.extend(secrets::concern_of_secret(call));
    info.attention.extend(secrets::concern_of_seal(call));
    info.attention.extend(backup::concern(call));
    info.attention.extend(people::concerns(call).await);
    let mut info = job_reports::with_jobs(call, with_sites(call, with_remotes(info, remotes), sites)).await;
    if call.store.flushes_in_background() {
        info.mark_background_flush();
    }
    info.last_backup = backup::last_backup(call);
    info.sftp = call.node_admin.sftp();
    info.is_as_minio = Some(call.options.is_as_minio());
    info.migrations = Box::pin(migration_records::list_known(call)).await;
    if let Some(url) = call.query(REACHED_AT_PARAMETER) {
        call.node_admin.complete_commands(&mut info, url);
    }
    info.judgement = Some(Box::new(info.judge()));
    Ok(info)
}

pub(super) async fn activity(call: &Call<'_>) -> AdminResult<Activity> {
    check_deployment(call, Action::ServerInfo)?;
    Ok(call.node_admin.activity(age_max(call)).await?)
}

pub(super) async fn workers(call: &Call<'_>) -> AdminResult<Workers> {
    check_deployment(call, Action::ServerInfo)?;
    Ok(call.node_admin.workers(call.query(NODE_PARAMETER), age_max(call)).await?)
}

pub(super) async fn event_targets(call: &Call<'_>) -> AdminResult<Vec<EventTarget>> {
    check_deployment(call, Action::ServerInfo)?;
    Ok(crate::notification_targets::summaries(call))
}

/// Every caller who signs the request may ask for the id.
pub(super) async fn deployment_id(call: &Call<'_>) -> AdminResult<String> {
    call.caller.as_ref().ok_or_else(|| S3Error::from(Code::AccessDenied))?;
    Ok(call.store.deployment_id())
}

/// Returns the maximum age of cached data that the client accepts in the response. The default is zero.
fn age_max(call: &Call<'_>) -> Duration {
    let age_ms = call.query(AGE_MAX_PARAMETER).and_then(|text| text.parse().ok());
    age_ms.map_or(Duration::ZERO, Duration::from_millis)
}
