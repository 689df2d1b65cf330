//! Messages for operators about the starts and restores of sites.

use crate::sites::group::{Group, Site};
use crate::sites::history::{Peer, Verdict};
use crate::sites::history_record::{has_answered, is_confirmed, read};
use buckets_s3_core::protocol::date::iso8601_millis;
use buckets_s3_core::server::Shared;

/// Whether a restore may have caused differences between this site and `site`.
pub(in crate::sites) fn may_differ(shared: &Shared, site: u8) -> bool {
    let history = read(shared);
    !is_confirmed(shared)
        || !has_answered(shared, site)
        || history.doubts_tiers
        || history.peer(site).theirs.verdict != Verdict::Current
}

/// Whether background work is waiting for confirmation that this process did not start from a backup. Returns
/// `false` if another site has already found that this site was restored.
pub(crate) fn awaits_confirmation(shared: &Shared) -> bool {
    shared.store.is_unconfirmed_site() && !read(shared).went_back()
}

fn how_to_refill(site: &Site, at: &Site) -> String {
    let name = &site.address.name;
    format!(
        "run `bucketsctl site remove {name}` at {}, start {name} with empty disks, and fill it with `bucketsctl site add`",
        at.address.name
    )
}

pub(in crate::sites) fn problems(shared: &Shared, group: &Group, site: &Site) -> Vec<String> {
    const TOO_OLD: &str =
        "was restored from a backup that is older than the records of deletions, so nothing is copied";
    let history = read(shared);
    let Peer { theirs, ours } = history.peer(site.number);
    let name = &site.address.name;
    let own = &group.own.address.name;
    let objects = history.named_objects.join(", ");
    let of_ours = match ours.verdict {
        Verdict::Current if objects.is_empty() || history.went_back() => None,
        Verdict::Current => Some(format!(
            "since this site was restored from a backup, it cannot read objects in its tier, such as {objects}; `bucketsctl verify` names \
             all. Write them again at {name} and remove their former versions, or {}",
            how_to_refill(&group.own, site)
        )),
        Verdict::CatchingUp if ours.unknown_sites.is_empty() => Some(format!(
            "this site was restored from a backup, and is catching up with {name}; until then it sends nothing, and its lifecycle rules \
             and its deletions in tiers and at targets wait"
        )),
        Verdict::CatchingUp => Some(format!(
            "this site was restored from a backup that does not know the site {}, and sends nothing: repeat `bucketsctl site add {own}` \
             at {name}",
            ours.unknown_sites.join(", ")
        )),
        Verdict::TooOld => Some(format!(
            "this site {TOO_OLD}. Save what clients have written here since {}{}; then {}",
            iso8601_millis(history.restored_unix_ms()).as_str(),
            if objects.is_empty() { String::new() } else { format!(", such as {objects}") },
            how_to_refill(&group.own, site)
        )),
    };
    let of_theirs = match theirs.verdict {
        Verdict::Current => None,
        Verdict::CatchingUp => Some(
            "it was restored from a backup, and its changes wait until it has caught up; if this lasts, run `bucketsctl site status` there"
                .to_owned(),
        ),
        Verdict::TooOld => Some(format!(
            "it {TOO_OLD}. Save what `bucketsctl site status` there names; then {}",
            how_to_refill(site, &group.own)
        )),
    };
    of_ours.into_iter().chain(of_theirs).collect()
}
