//! Checks that no caller gets more access than was granted.
//!
//! What must hold:
//! - A revoked permission stops working at once at the site that revoked it. At other sites, it does not work
//!   for objects that the revoking site wrote afterwards.
//! - A caller can read an object in a snapshot only with permission for both that object and the current
//!   object of its key. An anonymous caller can never read a snapshot.

use super::history::{Known, Object, current};
use super::reading::WRITE;
use super::run::{Caller, Run};
use super::state::{Grant, Snapshot, Target};
use crate::client::Request;

/// A user who may read all objects but those with the tag [`SECRET`].
pub const READER: &str = "reader";
pub const SECRET: &str = "secret";

/// Returns whether `site` must deny access to the object of write number `write`, because `grant` was
/// revoked.
fn is_closed(run: &Run, grant: Grant, known: Known, site: usize, write: usize) -> bool {
    let Grant::ClosedSince(since) = grant else { return false };
    known.includes(site) || write >= since && known == Known::At(run.state.writes[write])
}

/// Reads a key anonymously and as [`READER`], and panics if a read succeeds that must be denied. Returns
/// whether either read succeeded.
pub fn check_readers(run: &mut Run, target: &Target, snapshot: Option<&Snapshot>) -> bool {
    let Some((reader, reader_known)) = run.state.reader else { return false };
    let suffix = snapshot.map(|snapshot| format!("--snapshot-{}", snapshot.version)).unwrap_or_default();
    let request = Request::new("GET", &format!("/{}{suffix}/{}", target.bucket, target.key));
    let mut is_any_allowed = false;
    for caller in [Caller::Anonymous, Caller::User(READER)] {
        let Some(reply) = run.try_read(target.site, caller, &request).filter(|reply| reply.status == 200)
        else {
            continue;
        };
        is_any_allowed = true;
        let write: usize = reply.header(WRITE).unwrap().parse().unwrap();
        let is_known = run.state.knows(target);
        let live = if is_known { current(&run.state.history(target).versions).cloned() } else { None };
        let past = snapshot.and_then(|snapshot| snapshot.objects.get(&target.key));
        let mut deciding = live.iter().chain(past);
        let bucket = &run.state.buckets[&target.bucket];
        let is_denied = if caller == Caller::Anonymous {
            let is_private = !run.state.public_writes.contains(&write)
                || is_known && live.is_none()
                || deciding.any(|object| !object.is_public);
            // If the bucket was removed in the meantime, the recorded policy may belong to an earlier bucket
            // of the same name.
            let known = if bucket.was_removed { Known::Nowhere } else { bucket.known };
            snapshot.is_some() || is_private && is_closed(run, bucket.policy, known, target.site, write)
        } else {
            let is_secret = |object: &Object| object.tag.as_deref() == Some(SECRET);
            // A public bucket policy does not override the Deny in the user's own policy. A disabled user is
            // refused regardless of any policy.
            deciding.any(is_secret) || is_closed(run, reader, reader_known, target.site, write)
        };
        assert!(
            !is_denied,
            "{caller:?} has read write {write} of {target}, snapshot {snapshot:?}; it has {live:?}"
        );
    }
    is_any_allowed
}

/// Checks the permissions of a newly written key at the other sites. The read happens either at once, which
/// fetches the key, or after a pause in which the key is pushed.
pub fn check_no_site_allows_more(run: &mut Run, target: &Target) {
    if run.state.reader.is_none() || !run.state.is_shared(&target.bucket) || run.are_sites_cut {
        return;
    }
    let pause_ms = *run.random.pick(&[0, 60, 300]);
    run.wait(pause_ms);
    for site in run.state.used_sites().filter(|site| *site != target.site) {
        check_readers(run, &target.at_site(site), None);
    }
}
