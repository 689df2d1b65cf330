//! Exchanges the marks of two sites' [histories](super::history), and checks the marks that each message
//! carries.

use super::group::{Group, Site};
use super::history::{Greeting, History, Mark, Verdict};
use super::history_record::{read, start, update};
use super::message::{Failure, Flow, GREET_FIRST, HELD_BACK};
use buckets_engine::api::heard_until_unix_ms;
use buckets_s3_core::server::Shared;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The header that carries [`Marks`] as JSON.
pub(super) const MARKS_HEADER: &str = "x-buckets-marks";
/// How long to wait for this process's first history mark to be recorded, which normally takes less than a
/// second.
const START_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The latest history marks of both sites, as known to the sender of a message.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct Marks {
    pub(super) sender: Mark,
    pub(super) receiver: Option<Mark>,
}

/// Waits until this process's first history mark is recorded, and returns the mark's number. Fails after
/// `START_TIMEOUT`.
pub(super) async fn wait_for_start(shared: &Shared) -> Result<u64, Failure> {
    let began = shared.env.now();
    while shared.env.now().since(began) < START_TIMEOUT {
        if let Some(start) = start(shared) {
            return Ok(start);
        }
        shared.env.sleep(POLL_INTERVAL).await;
    }
    Err("a node has not recorded its start yet".into())
}

/// Builds the greeting that this site sends to the site `number`.
pub(super) async fn compose(shared: &Shared, number: u8) -> Result<Greeting, Failure> {
    wait_for_start(shared).await?;
    let group = Group::from_shared(shared).unwrap_or_default();
    let site = group.other(number).ok_or("the site was removed")?;
    let history = read(shared);
    let peer = history.peer(number);
    // The time of joining is a lower bound for `has_all_until`, because anything that was removed before a
    // site joined never existed at that site.
    let has_all_until = heard_until_unix_ms(&shared.store.jobs(), number).max(site.joined_unix_ms);
    Ok(Greeting {
        marks: history.marks.clone(),
        level: shared.store.topology().level,
        lacks_ms: shared.env.unix_millis().saturating_sub(has_all_until),
        has_settings: peer.ours.has_settings,
        verdict: peer.theirs.verdict,
        sites: group.others.iter().map(|site| (site.number, site.address.name.clone())).collect(),
    })
}

fn learn(shared: &Shared, history: &mut History, site: u8, greeting: &Greeting) {
    let forgotten = Group::from_shared(shared).map_or(0, |group| group.forgets_before_unix_ms);
    history.peer_mut(site).theirs.learn(greeting, shared.env.unix_millis(), forgotten);
}

/// Handles [`super::message::Message::Greet`].
pub(super) async fn answer(shared: &Shared, site: &Site, greeting: &Greeting) -> Result<Greeting, Failure> {
    update(shared, |history| learn(shared, history, site.number, greeting)).await?;
    compose(shared, site.number).await
}

/// Records a site's response to a greeting that contained this site's marks up to `sent`.
pub(super) async fn note_answer(
    shared: &Shared,
    site: u8,
    sent: Mark,
    answer: Greeting,
) -> Result<(), Failure> {
    let group = Group::from_shared(shared).unwrap_or_default();
    let mut unknown = answer.sites.clone();
    unknown.retain(|number, _| {
        answer.verdict == Verdict::CatchingUp
            && !group.removed.contains(number)
            && group.all().all(|known| known.number != *number)
    });
    let note = |history: &mut History| {
        learn(shared, history, site, &answer);
        history.note_verdict(site, sent.number, answer.verdict);
        history.peer_mut(site).ours.unknown_sites = unknown.values().cloned().collect();
    };
    Ok(update(shared, note).await?)
}

/// Fails unless a message from `site` may be served. `header` is the value of the message's [`MARKS_HEADER`].
pub(super) async fn admit(
    shared: &Shared,
    site: u8,
    header: Option<&str>,
    flow: Flow,
) -> Result<(), Failure> {
    if flow == Flow::Unmarked {
        return Ok(());
    }
    let start = wait_for_start(shared).await?;
    if check_marks(&read(shared), site, start, header).is_err() {
        // Refresh the root state, because another node may just have handled the sender's greeting.
        shared.store.check_may_be_site().await?;
    }
    let history = read(shared);
    check_marks(&history, site, start, header)?;
    match flow {
        Flow::ToReceiver if !history.may_take(site) => Err(HELD_BACK.into()),
        Flow::ToSender if !history.may_give(site) => Err(HELD_BACK.into()),
        _ => Ok(()),
    }
}

fn check_marks(history: &History, site: u8, start: u64, header: Option<&str>) -> Result<(), &'static str> {
    let theirs = history.peer(site).theirs;
    let header = header.ok_or("the request has no history marks: upgrade the site that has sent it")?;
    let marks: Marks = serde_json::from_str(header).map_err(|_| "it cannot read the marks of the request")?;
    let knows_start =
        marks.receiver.is_some_and(|mark| mark.number >= start && history.marks.contains(&mark));
    if knows_start && theirs.marks.contains(&marks.sender) { Ok(()) } else { Err(GREET_FIRST) }
}
