//! The part of the admin API for sites.
//!
//! What must hold:
//! - Only administrators of the deployment may see or change sites, because a site receives all objects and
//!   keys.
//! - Keys appear in no response, error, log or audit entry. A URL appears in these only after it was
//!   accepted, because it could contain a password.

use super::identity_change::with_newest_records;
use super::remotes::parse_with_keys;
use super::{AdminResult, Refused, check_deployment};
use crate::sites;
use buckets_admin_api::{SiteRequest, Sites};
use buckets_policy::Action;
use buckets_s3_core::protocol::limits::SMALL_XML_BYTES_MAX;
use buckets_s3_core::server::call::Call;
use buckets_s3_core::server::request_body::RequestBody;
use serde_json::{Value, json};

pub(super) async fn status(call: &Call<'_>) -> AdminResult<Sites> {
    check_deployment(call, Action::SiteReplicationInfo)?;
    Ok(Box::pin(sites::status(call)).await?)
}

/// Tells the node's own set-up whether this site is known to have the settings of the other sites.
pub(super) async fn is_confirmed(call: &Call<'_>) -> AdminResult<bool> {
    Ok(!sites::may_lack_settings(call))
}

pub(super) async fn answer(call: &Call<'_>, body: &mut RequestBody<'_>) -> AdminResult<()> {
    call.check_deployment_admin()?;
    change(call, parse_with_keys(&body.read_document(SMALL_XML_BYTES_MAX).await?)?).await
}

/// Confirms that this site is up to date, which releases the deletions that wait for this confirmation.
/// Removing the other sites would release these deletions too, so the permission to remove sites is required.
pub(super) async fn confirm(call: &Call<'_>) -> AdminResult<()> {
    call.note_details(|| json!({ "confirmSite": {} }));
    check_deployment(call, Action::SiteReplicationRemove)?;
    Box::pin(sites::confirm(call)).await?;
    tracing::info!(by = call.caller_name(), "an administrator confirmed that this site is current");
    Ok(())
}

/// Authorizes and applies a request to add, update, remove or compare sites.
pub(super) async fn change(call: &Call<'_>, request: SiteRequest) -> AdminResult<()> {
    // Reload the caller, who may have lost the permission while the body arrived.
    let call = &with_newest_records::<Refused>(call).await?;
    let refused = described(&request, false);
    let accepted = described(&request, true);
    call.note_details(|| refused);
    let action = match request {
        SiteRequest::Add { .. } | SiteRequest::Update { .. } => Action::SiteReplicationAdd,
        SiteRequest::Remove { .. } => Action::SiteReplicationRemove,
        SiteRequest::Compare { .. } => Action::SiteReplicationResync,
    };
    check_deployment(call, action)?;
    let is_add = matches!(request, SiteRequest::Add { .. });
    Box::pin(sites::change(call, request)).await?;
    tracing::info!(by = call.caller_name(), change = %accepted, "an administrator changed the sites");
    call.note_details(|| accepted);
    if is_add {
        Box::pin(sites::check_ways_back(call)).await?;
    }
    Ok(())
}

fn described(request: &SiteRequest, with_urls: bool) -> Value {
    let site = |name: &str, url: &str| json!({ "name": name, "url": with_urls.then_some(url) });
    match request {
        SiteRequest::Add { own, sites } => {
            let own = own.as_ref().map(|(name, url)| site(name, url));
            let sites: Vec<Value> = sites.iter().map(|new| site(&new.name, &new.url)).collect();
            json!({ "addSites": { "own": own, "sites": sites } })
        }
        SiteRequest::Remove { names } => json!({ "removeSites": { "names": names } }),
        SiteRequest::Update { name, url, bytes_per_second_max } => {
            let url = if with_urls { url.as_ref() } else { None };
            json!({ "updateSite": { "name": name, "url": url, "bytesPerSecondMax": bytes_per_second_max } })
        }
        SiteRequest::Compare { name } => json!({ "compareSites": { "name": name } }),
    }
}
