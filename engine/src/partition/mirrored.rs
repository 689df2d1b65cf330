//! Records the changes of a bucket that is being migrated: in the baseline of each key, and in the queue of
//! changes that still have to be mirrored to the source server.
//!
//! What must hold:
//! - While a bucket is mirrored, each change of a key's current object adds a `ToMirror` row (`F`) in the
//!   same batch.
//! - A task removes such a row only if it read the row before it read the object that it mirrored. Later
//!   changes have their own rows.

use super::latch;
use super::proposal::Proposal;
use super::scan::read_page;
use super::version::{KeyTransaction, KeyView};
use crate::api::{BucketSettings, ETag, MigrationSource, RemoteId, Versioning};
use crate::core::Core;
use crate::core::raft::groups::Lead;
use crate::net::message::Refusal;
use crate::records::format_level::LEVEL_OF_BASELINES;
use crate::records::manifest::{Baseline, decode_number, encode_number, hash_of_state};
use crate::records::rows::{self, RowKind};
use buckets_ring::id::{BucketId, GroupId, ObjectId};
use bytes::Bytes;
use std::rc::Rc;

/// The number of rows that are read in one page.
const PAGE_ROWS: usize = 256;

/// A key that has changed.
pub(crate) struct ChangedKey {
    bucket: BucketId,
    pub(crate) key: String,
    /// The queue rows of the key, each with the remote store that the change has to be mirrored to.
    rows: Vec<(Bytes, RemoteId)>,
    term: u64,
}

/// Records in the proposal that the current object of a key changes, and therefore differs from the object at
/// the migration's source.
pub(super) async fn note_change(
    key: &KeyTransaction<'_>,
    proposal: &mut Proposal,
    settings: &BucketSettings,
    source: MigrationSource,
) -> Result<(), Refusal> {
    let name = key.key.as_bytes();
    // In an unversioned bucket, a write can happen without the key having been copied from the source first.
    // A whiteout therefore has to hide the source's object.
    let is_blind = !source.has_all_keys && settings.versioning == Versioning::Off;
    let baseline = match key.whiteout().await? {
        Some(whiteout) => whiteout.baseline,
        None if is_blind || source.has_all_keys => {
            let has_level = key.core.map.topology().level >= LEVEL_OF_BASELINES;
            has_level.then(|| Baseline { is_blind, ..Baseline::default() })
        }
        None => None,
    };
    if let Some(mut baseline) = baseline {
        if baseline.changes == 0 {
            baseline.changed_unix_ms = key.core.wall_unix_ms();
        }
        baseline.changes += 1;
        key.put_baseline(proposal, Some(baseline));
    } else if is_blind {
        key.put_baseline(proposal, None);
    }
    if source.mirrors {
        let row = rows::to_mirror(key.bucket, name, ObjectId::from_random(key.core.env.random_id()));
        proposal.batch.put(row, encode_number(source.remote.0));
        proposal.add_sums(rows::mirror_sums(source.remote), [1, 0]);
    }
    Ok(())
}

/// Whether a change of `key` waits to be mirrored.
pub(super) async fn is_waiting(key: KeyView<'_>, lead: &Lead) -> Result<bool, Refusal> {
    let row = |byte| rows::to_mirror(key.bucket, key.key.as_bytes(), ObjectId::from_bytes([byte; 16]));
    Ok(!read_page(key.core, lead, key.group, row(0)..row(0xff), 1).await?.0.is_empty())
}

/// Returns the first bucket after `after` that has changes waiting to be mirrored in this partition.
pub(crate) async fn next_changed_bucket(
    core: &Core,
    group: GroupId,
    after: Option<BucketId>,
) -> Result<Option<BucketId>, Refusal> {
    let mut rest = RowKind::ToMirror.all();
    after.into_iter().for_each(|bucket| rest.start = RowKind::ToMirror.in_bucket(bucket).end);
    let (first, _) = read_page(core, &core.lead(group)?, group, rest, 1).await?;
    Ok(first.first().and_then(|(row, _)| rows::parse_bucket(row)))
}

/// Returns one page of the changed keys of a bucket, starting at the row `from`, and the row to continue
/// from.
pub(crate) async fn changed_keys(
    core: &Core,
    group: GroupId,
    bucket: BucketId,
    from: Option<Bytes>,
) -> Result<(Vec<ChangedKey>, Option<Bytes>), Refusal> {
    let lead = core.lead(group)?;
    let all = RowKind::ToMirror.in_bucket(bucket);
    let (page, next) = read_page(core, &lead, group, from.unwrap_or(all.start)..all.end, PAGE_ROWS).await?;
    let mut keys: Vec<ChangedKey> = Vec::new();
    for (row, remote) in page {
        let key = rows::parse_key(&row)
            .map(|(_, key)| String::from_utf8_lossy(&key).into_owned())
            .unwrap_or_default();
        let row = (row, RemoteId(decode_number("mirrored change", &remote).unwrap_or_default()));
        match keys.last_mut().filter(|last| last.key == key) {
            Some(last) => last.rows.push(row),
            None => keys.push(ChangedKey { bucket, key, rows: vec![row], term: lead.term }),
        }
    }
    Ok((keys, next))
}

/// Queues a key to be mirrored to the migration source again. Serves
/// [`crate::net::message::PartitionOp::MirrorAgain`].
pub(super) async fn mirror_again(
    core: &Rc<Core>,
    group: GroupId,
    bucket: BucketId,
    key: &str,
) -> Result<(), Refusal> {
    let latch = [latch(core, group, rows::object(bucket, key.as_bytes())).await?];
    let lead = core.lead(group)?;
    let mut proposal = Proposal::default();
    let key = KeyView::new(core, group, &lead.view, bucket, key).under(&lead, &latch);
    let open = key.open_bucket().await?;
    if let Some(source) = open.settings.migration_source() {
        note_change(&key, &mut proposal, &open.settings, source).await?;
    }
    if proposal.batch.is_empty() { Ok(()) } else { key.commit(&mut proposal).await }
}

impl ChangedKey {
    /// Fails unless this core still leads `group` in the term in which the key's queue rows were read.
    /// Otherwise a new leader may already have copied a newer state of the key to the migration's source.
    pub(crate) async fn confirm(&self, core: &Rc<Core>, group: GroupId) -> Result<(), Refusal> {
        core.confirm_leader(group, self.term).await
    }

    /// Records that the source has received an object with the ETag `token`, or a deletion if `token` is
    /// `None`, and removes the queue rows of this key.
    pub(crate) async fn end_with(
        self,
        core: &Rc<Core>,
        group: GroupId,
        token: Option<&str>,
    ) -> Result<(), Refusal> {
        let lead = core.lead(group)?;
        let key =
            KeyView::new(core, group, &lead.view, self.bucket, &self.key).begin_in_background(&lead).await;
        let mut proposal = Proposal::default();
        if let Some(mut baseline) = key.whiteout().await?.and_then(|whiteout| whiteout.baseline) {
            let state = hash_of_state(token.map(ETag::of_token));
            let [first, _] = baseline.mirrored;
            baseline.mirrored = [if first == 0 { state } else { first }, state];
            key.put_baseline(&mut proposal, Some(baseline));
        }
        self.commit(core, group, proposal).await
    }

    /// Removes the queue rows of this key, which needs no mirroring any more.
    pub(crate) async fn end(self, core: &Rc<Core>, group: GroupId) -> Result<(), Refusal> {
        self.commit(core, group, Proposal::default()).await
    }

    async fn commit(&self, core: &Rc<Core>, group: GroupId, mut proposal: Proposal) -> Result<(), Refusal> {
        for (row, remote) in self.rows.iter().cloned() {
            proposal.batch.delete(row);
            proposal.add_sums(rows::mirror_sums(remote), [-1, 0]);
        }
        proposal.commit(core, group, self.term).await
    }
}
