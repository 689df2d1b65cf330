//! The part of the admin API that changes nodes, disks and deployment-wide settings.

use super::{AdminResult, CHANGE_BYTES_MAX, check_deployment, people, read_json};
use buckets_admin_api::{
    DISKS_PARAMETER, DRY_RUN_PARAMETER, NODE_PARAMETER, ScrubChange, ScrubChanged, StopCheck, TopologyChange,
    TopologyMoves,
};
use buckets_engine::api::ObjectError;
use buckets_policy::Action;
use buckets_s3_core::protocol::limits::SMALL_XML_BYTES_MAX;
use buckets_s3_core::protocol::s3::error::{Code, S3Result};
use buckets_s3_core::server::call::Call;
use buckets_s3_core::server::request_body::RequestBody;
use serde_json::json;

/// The node that the request names.
fn named_node<'a>(call: &Call<'a>) -> S3Result<&'a str> {
    let node = call.query(NODE_PARAMETER).filter(|node| !node.is_empty());
    node.ok_or_else(|| Code::InvalidRequest.with_message("The node is missing: add ?node=host:port."))
}

pub(super) async fn stop_check(call: &Call<'_>) -> AdminResult<StopCheck> {
    check_deployment(call, Action::ServerInfo)?;
    Ok(call.node_admin.stop_check(named_node(call)?).await?)
}

/// Starts draining a node if `is_draining` is true, and otherwise ends the drain.
pub(super) async fn drain(call: &Call<'_>, is_draining: bool) -> AdminResult<()> {
    check_deployment(call, Action::ServiceCordon)?;
    let node = named_node(call)?;
    call.note_details(|| json!({ "drain": node, "isDrained": is_draining }));
    Ok(call.node_admin.drain(node, is_draining).await?)
}

/// Lets a node format its empty disks as replacements.
pub(super) async fn admit(call: &Call<'_>) -> AdminResult<()> {
    check_deployment(call, Action::Decommission)?;
    let node = named_node(call)?;
    call.note_details(|| json!({ "admit": node }));
    Ok(call.store.admit_empty_disks(node).await?)
}

/// Fails unless every object can be read without the disks that the request names.
pub(super) async fn check_dispensable(call: &Call<'_>) -> AdminResult<()> {
    check_deployment(call, Action::PoolInfo)?;
    let topology = call.store.topology();
    let known = |number: &str| number.parse().ok().filter(|number| topology.disk(*number).is_some());
    let disks: Option<Vec<u16>> =
        call.query(DISKS_PARAMETER).unwrap_or_default().split(',').map(known).collect();
    let disks = disks.ok_or_else(|| {
        Code::InvalidRequest.with_message("Name existing disks by their numbers: add ?disks=1,2.")
    })?;
    Ok(call.store.check_dispensable(&disks).await?)
}

pub(super) async fn moves(call: &Call<'_>) -> AdminResult<TopologyMoves> {
    check_deployment(call, Action::PoolInfo)?;
    Ok(call.node_admin.moves().await)
}

pub(super) async fn topology_file(call: &Call<'_>) -> AdminResult<Vec<u8>> {
    check_deployment(call, Action::PoolInfo)?;
    Ok(call.store.topology().to_bytes())
}

/// Changes sets and disks, or in a dry run only reports which data the change would move.
pub(super) async fn change_topology(
    call: &Call<'_>,
    body: &mut RequestBody<'_>,
) -> AdminResult<TopologyMoves> {
    check_deployment(call, Action::Decommission)?;
    let change: TopologyChange = read_json(body, CHANGE_BYTES_MAX).await?;
    // Authorize again, because the caller may have lost the permission while the body arrived.
    check_deployment(&call.with_newest_caller()?, Action::Decommission)?;
    let is_dry_run = call.query(DRY_RUN_PARAMETER) == Some("true");
    call.notes.only_reads.set(is_dry_run.then_some(true));
    call.note_details(|| json!({ "changeTopology": change }));
    if let TopologyChange::AddClassSet { class, .. } = &change
        && call.store.is_tier(class)
    {
        return Err(ObjectError::Conflict(format!("a tier has the storage class {class} already")).into());
    }
    let finishes_upgrade = matches!(change, TopologyChange::FinishUpgrade {}) && !is_dry_run;
    if finishes_upgrade {
        people::prepare_upgrade(call).await?;
    }
    let moves = call.node_admin.change_topology(change, is_dry_run).await?;
    if finishes_upgrade {
        // The worker for links repeats this step, so a failure does not fail the upgrade.
        let hardened = async {
            call.store.refresh().await?;
            crate::root_proofs::harden_stored(call).await
        };
        if let Err(error) = Box::pin(hardened).await {
            tracing::warn!(%error, "the quick hashes of root's secret key will be replaced later");
        }
    }
    if !is_dry_run {
        tracing::info!(by = call.caller_name(), "sets and disks were changed");
    }
    Ok(moves)
}

/// Starts, pauses or resumes the scrubs of all disks.
pub(super) async fn change_scrubs(call: &Call<'_>, body: &mut RequestBody<'_>) -> AdminResult<ScrubChanged> {
    check_deployment(call, Action::Heal)?;
    let change: ScrubChange = read_json(body, SMALL_XML_BYTES_MAX).await?;
    check_deployment(&call.with_newest_caller()?, Action::Heal)?;
    call.note_details(|| json!({ "scrub": change }));
    let changed = call.node_admin.change_scrubs(change).await;
    tracing::info!(
        by = call.caller_name(),
        change = json!(change).as_str(),
        "the scrubs of the disks were changed"
    );
    Ok(changed)
}

pub(super) async fn encrypts_by_default(call: &Call<'_>) -> AdminResult<bool> {
    check_deployment(call, Action::ServerInfo)?;
    Ok(call.store.encrypts_by_default())
}

/// Sets whether objects are encrypted in buckets without a default encryption.
pub(super) async fn encrypt_by_default(call: &Call<'_>, is_on: bool) -> AdminResult<()> {
    check_deployment(call, Action::ConfigUpdate)?;
    call.note_details(|| json!({ "encryptsByDefault": is_on }));
    call.store.encrypt_by_default(is_on).await?;
    tracing::info!(by = call.caller_name(), is_on, "the default encryption of all buckets was changed");
    Ok(())
}
