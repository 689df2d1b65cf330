//! Creates, follows and revokes lasting links of the user `READER`. [`crate::model::permissions`] checks what
//! the links serve.

use super::access::unblock;
use crate::client::Request;
use crate::model::history::current;
use crate::model::permissions::{READER, check_readers, visit};
use crate::model::run::{Caller, Run, admin, describe, json_of};
use crate::model::state::{Link, Target};
use buckets_admin_api::{LINKS_PATH, LinkInfo};
use serde_json::json;
use std::collections::BTreeSet;

/// The first format level with links.
const LEVEL: u16 = 12;

pub fn create(run: &mut Run, target: &Target) -> Option<()> {
    // A site at an earlier level refuses the links of other sites, so the sites would never become equal.
    run.sites.iter().all(|site| site.topology().level >= LEVEL).then_some(())?;
    unblock(run, target)?;
    // A link that follows its key lets later steps check the permissions of later writes.
    let request = admin(LINKS_PATH, json!({ "bucket": target.bucket, "key": target.key, "follows": true }));
    let Some(reply) = run.try_read(target.site, Caller::User(READER), &request) else {
        // The link may exist, but nobody has its URL.
        run.note_unanswered(&request);
        return None;
    };
    assert!(matches!(reply.status, 200 | 400 | 403 | 404 | 409), "{}", describe(&request, Some(&reply)));
    (reply.status == 200).then_some(())?;
    let LinkInfo { name, path, .. } = json_of(reply);
    let link = Link { name, path: path.unwrap(), target: target.clone(), revoked_at: BTreeSet::new() };
    check_new_link_works(run, &link);
    run.state.links.push(link);
    Some(())
}

/// Checks that a new link serves its object, unless a fault or another site may have interfered.
fn check_new_link_works(run: &mut Run, link: &Link) {
    let target = &link.target;
    let is_certain = !run.is_disturbed
        && run.state.knows(target)
        && !run.state.buckets[&target.bucket].was_removed
        && run.state.reader.is_some_and(|(_, known)| known.includes(target.site));
    if is_certain && let Some(reply) = visit(run, link, target.site) {
        let body = reply.expect(200).body;
        let live = current(&run.state.history(target).versions);
        assert!(live.is_some_and(|live| live.body.0 == body), "the link to {target} does not serve {live:?}");
    }
}

/// Follows all links to one key, at the step's site.
pub fn read(run: &mut Run, &Target { site, .. }: &Target) -> Option<()> {
    let links = run.state.links.clone();
    let target = run.pick(&links)?.target.at_site(site);
    run.state.buckets.contains_key(&target.bucket).then_some(())?;
    check_readers(run, &target, None).then_some(())
}

/// Revokes a link as root, at any site.
pub fn revoke(run: &mut Run, &Target { site, .. }: &Target) -> Option<()> {
    let links = &run.state.links;
    let open = Vec::from_iter((0..links.len()).filter(|at| !links[*at].revoked_at.contains(&site)));
    let at = run.pick(&open)?;
    let request = Request::new("DELETE", &format!("{LINKS_PATH}?name={}", run.state.links[at].name));
    let reply = run.insist(site, &request);
    assert!(matches!(reply.status, 204 | 404), "{}", describe(&request, Some(&reply)));
    // Status 404 promises nothing: an earlier attempt may have revoked the link, or the link may yet arrive
    // from another site.
    (reply.status == 204).then_some(())?;
    run.state.links[at].revoked_at.insert(site);
    let link = run.state.links[at].clone();
    visit(run, &link, site);
    Some(())
}
