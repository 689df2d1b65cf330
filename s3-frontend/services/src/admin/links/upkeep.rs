//! Removes expired links, and hardens the proofs that an interrupted `upgrade finish` has left.
//!
//! What must hold: a link whose creator or bucket seems to be missing is kept, because the creator or the bucket
//! may still arrive from another site.

use buckets_engine::api::{IdentityChange, ObjectError};
use buckets_engine::core::Next;
use buckets_engine::object::sealer::Sealer;
use buckets_identity::link::Link;
use buckets_identity::{Edit, IdentityError, RecordChange, list};
use buckets_s3_core::server::Shared;
use std::rc::Rc;
use std::time::Duration;

/// The pause between two passes over all links.
const PAUSE: Duration = Duration::from_secs(600);
/// How long a link is kept after its expiry, in case this node's clock is wrong: one day.
const KEPT_MS: u64 = 86_400_000;
/// The maximum number of links in one change of identity records.
const LINKS_PER_CHANGE: usize = 100;

/// Starts the worker. The worker only acts while this core leads the root group.
pub(crate) fn start(shared: &Rc<Shared>) {
    shared.start_worker("links", Next::After(PAUSE), async |shared| {
        if shared.draining.get() {
            return Next::End;
        }
        if shared.store.leads_root() {
            shared.store.attempted("remove expired links", pass(shared).await);
            let hardened = crate::root_proofs::harden_stored(shared).await;
            shared.store.attempted("replace the quick hashes of root's secret key", hardened);
        }
        Next::After(PAUSE)
    });
}

async fn pass(shared: &Shared) -> Result<(), ObjectError> {
    let records = shared.access.callers.records();
    let cutoff_unix_ms = shared.env.unix_millis().saturating_sub(KEPT_MS);
    let mut expired = Vec::new();
    for (name, link) in list::<Link>(&records) {
        if link.is_expired(cutoff_unix_ms) {
            expired.push(name);
        }
        shared.env.yield_if_needed().await;
    }
    for some in expired.chunks(LINKS_PER_CHANGE) {
        let sealer = shared.store.sealer().await;
        match sealer.commit(removals_of(shared, &sealer, some)?).await {
            // After a concurrent change, the next pass handles these links.
            Ok(()) | Err(ObjectError::OperationAborted) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

fn removals_of(shared: &Shared, sealer: &Sealer, names: &[&str]) -> Result<Vec<IdentityChange>, ObjectError> {
    let records = shared.access.callers.records();
    let random = || shared.env.random_u64();
    let seal = |name: &str, secret: &str| sealer.encrypt(name, secret);
    let mut edit = Edit::new(&records, shared.env.unix_millis(), &random, &seal, "");
    let refused = |error: IdentityError| ObjectError::Conflict(error.message);
    for name in names {
        edit.remove_link(name);
    }
    let change = |RecordChange { name, present, next }: RecordChange| IdentityChange {
        name,
        present,
        next,
        needs_no_buckets_of: None,
    };
    Ok(edit.into_changes().map_err(refused)?.into_iter().map(change).collect())
}
