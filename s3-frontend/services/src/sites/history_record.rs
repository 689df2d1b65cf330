//! Reads and updates the record that stores this site's [`History`], and locates this process in that
//! history.
//!
//! The history is stored as an identity record.

use super::group::{ATTEMPTS_MAX, Group, record_change};
use super::history::{History, Mark};
use super::state::SiteState;
use buckets_engine::api::{ObjectError, SITE_HISTORY_RECORD};
use buckets_s3_core::protocol::json::to_json;
use buckets_s3_core::server::Shared;
use std::rc::Rc;

/// Returns the site's history as this node knows it. The history has one peer for each other site in the
/// group, and none for former sites.
pub(super) fn read(shared: &Shared) -> Rc<History> {
    let records = shared.access.callers.records();
    SiteState::from_shared(shared).history.get(&records).unwrap_or_else(|| {
        let group = Group::stored(&records).unwrap_or_default();
        let stored = records
            .get(SITE_HISTORY_RECORD)
            .and_then(|record| serde_json::from_slice::<History>(record).ok());
        let stored = stored.filter(|stored| stored.group == group.id).unwrap_or_default();
        let peers = group.others.iter().map(|site| (site.number, stored.peer(site.number))).collect();
        let history = Rc::new(History { group: group.id, peers, ..stored });
        SiteState::from_shared(shared).history.set(&records, history.clone());
        history
    })
}

/// Applies `change` to the history record. Writes nothing if the history is unchanged, or if this deployment
/// is no longer a site.
pub(super) async fn update(shared: &Shared, change: impl Fn(&mut History)) -> Result<(), ObjectError> {
    let _one_at_a_time = SiteState::from_shared(shared).changing_history.lock().await;
    for _ in 0..ATTEMPTS_MAX {
        // Read the records before the history, so that the conditional write fails if the history is newer
        // than the records.
        let records = shared.access.callers.records();
        let before = read(shared);
        let mut history = History::clone(&before);
        change(&mut history);
        if history == *before || before.peers.is_empty() {
            return Ok(());
        }
        let change = record_change(&records, SITE_HISTORY_RECORD, Some(to_json(&history).into()));
        match shared.store.change_identities(vec![change]).await {
            Err(ObjectError::OperationAborted) => {}
            result => return result,
        }
    }
    Err(ObjectError::SlowDown)
}

/// Returns the number of this process's first history mark, or `None` until that mark is recorded.
pub(super) fn start(shared: &Shared) -> Option<u64> {
    let history = read(shared);
    let oldest = history.marks.first()?.number;
    let remembered = &SiteState::from_shared(shared).first_mark;
    let process = shared.store.process_id();
    let is_pushed_out = |mark: &Mark| mark.number < oldest;
    let find = || history.marks.iter().copied().find(|mark| mark.process == process);
    remembered.set(remembered.get().filter(is_pushed_out).or_else(find));
    remembered.get().map(|mark| mark.number)
}

/// Returns the lowest format level of this deployment and its other sites. A site that has not reported its level
/// counts as 0.
pub(crate) fn lowest_level(shared: &Shared) -> u16 {
    let others = read(shared).peers.values().map(|peer| peer.theirs.level.unwrap_or(0)).min();
    shared.store.topology().level.min(others.unwrap_or(u16::MAX))
}

/// Whether it is confirmed that this process is not working on an outdated state from a backup.
pub(super) fn is_confirmed(shared: &Shared) -> bool {
    let history = read(shared);
    !history.went_back() && start(shared).is_some_and(|start| start <= history.confirmed)
}

/// Whether `site` has given its verdict on this site's history since this process started.
pub(super) fn has_answered(shared: &Shared, site: u8) -> bool {
    start(shared).is_some_and(|start| start <= read(shared).peer(site).ours.answered)
}
