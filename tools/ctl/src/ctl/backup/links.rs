//! Names the links that a restore has brought back.
//!
//! What must hold: the report describes what the deployment has now, so a run that continues an
//! interrupted run names the links of that run too.

use super::target::tell;
use crate::ctl::CtlError;
use crate::ctl::link::{state_text, title};
use buckets_admin_api::{LinkInfo, LinkState};
use buckets_client::AdminClient;
use buckets_identity::link::{self, Link};
use buckets_s3_services::backup_format::Backup;
use serde::Serialize;
use std::collections::BTreeMap;
use std::time::{SystemTime, UNIX_EPOCH};

/// The links of a backup that do not work after its restore.
#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct RestoredLinks {
    /// The links that work once they are resumed.
    pub(super) suspended: Vec<LinkInfo>,
    /// The restored links that resuming would not help, such as those of other root keys.
    pub(super) ended: Vec<LinkInfo>,
    /// The names of the links that are not restored.
    pub(super) missing: Vec<String>,
}

/// Prints and returns the links of `backup` that are suspended or missing in the deployment.
pub(super) fn review(client: &AdminClient, backup: &Backup) -> Result<RestoredLinks, CtlError> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let now_unix_ms = u64::try_from(now.as_millis()).unwrap_or(u64::MAX);
    let wanted = backup.records.iter().filter_map(|record| {
        let name = record.name.strip_prefix(link::PREFIX)?;
        let link: Link = serde_json::from_str(&record.text).ok()?;
        let has_bucket = backup.buckets.iter().any(|bucket| bucket.name == link.bucket);
        (has_bucket && !link.is_expired(now_unix_ms)).then_some((name, link))
    });
    let wanted: Vec<(&str, Link)> = wanted.collect();
    let mut links = RestoredLinks::default();
    if wanted.is_empty() {
        return Ok(links);
    }
    let listed = client.links(None, None, true)?.into_iter();
    let mut present: BTreeMap<String, LinkInfo> = listed.map(|link| (link.name.clone(), link)).collect();
    for (name, Link { bucket, key, .. }) in wanted {
        // The report may end up in a log, so it has no URLs.
        match present.remove(name).map(|link| LinkInfo { path: None, ..link }) {
            None => {
                tell(&format!("not restored: the link {name} to {bucket}/{key}"));
                links.missing.push(name.to_owned());
            }
            Some(link) if !link.is_suspended => {}
            Some(link) if link.state == LinkState::Ended => {
                tell(&format!("{}, has {}", title(&link), state_text(&link)));
                links.ended.push(link);
            }
            Some(link) => {
                tell(&format!("{}, is suspended", title(&link)));
                links.suspended.push(link);
            }
        }
    }
    if !links.suspended.is_empty() {
        tell(
            "a suspended link may have been revoked after the backup; `bucketsctl link resume NAME` lets one work again, and \
             `bucketsctl link resume --all` all of them",
        );
    }
    Ok(links)
}
