//! Reads the state of a key as snapshots see it, and whether a fork shows the object of its source. The
//! invariants are listed in `transition/snapshots.rs`.

use super::{KeyTransaction, KeyView};
use crate::api::Epoch;
use crate::net::message::Refusal;
use crate::partition::proposal::Proposal;
use crate::partition::scan::{decoded, next_row};
use crate::records::manifest::{Baseline, Loan, Manifest, Whiteout};
use crate::records::rows;
use bytes::Bytes;
use std::ops::Bound;

impl KeyView<'_> {
    /// Returns the version that the snapshot with this epoch sees. The flag is true if the version comes from
    /// a `Preserved` row, which does not include the body.
    pub(in crate::partition) async fn seen_at(
        &self,
        epoch: Epoch,
    ) -> Result<Option<(Manifest, bool)>, Refusal> {
        // The current version is read first. A concurrent write can move a version from the current row to a
        // `Preserved` row, but never back, so reads in this order cannot miss the version.
        if let Some(current) = self.current().await?.filter(|current| current.epoch() < epoch) {
            return Ok(Some((current, false)));
        }
        let row = |until| Bound::<Bytes>::Included(rows::preserved(self.bucket, self.key.as_bytes(), until));
        let mut scan = self.view.scan(row(epoch), row(Epoch::PRESENT));
        let Some((_, record)) = next_row(self.core, self.group, &mut scan).await? else { return Ok(None) };
        let seen = decoded(Manifest::decode(&record))?;
        Ok((seen.epoch() < epoch).then_some((seen, true)))
    }

    /// Returns whether the key has a whiteout that was written in a snapshot epoch earlier than `before`. A
    /// whiteout hides the object of a fork's source, or of a migration source.
    pub(in crate::partition) async fn is_covered(&self, before: Epoch) -> Result<bool, Refusal> {
        Ok(self.whiteout().await?.is_some_and(|whiteout| whiteout.since < before))
    }

    pub(in crate::partition) async fn whiteout(&self) -> Result<Option<Whiteout>, Refusal> {
        let record = self.read(&rows::whiteout(self.bucket, self.key.as_bytes())).await?;
        record.map(|record| decoded(Whiteout::decode(&record))).transpose()
    }
}

impl KeyTransaction<'_> {
    /// Writes the whiteout of a key that is being migrated.
    pub(in crate::partition) fn put_baseline(&self, proposal: &mut Proposal, baseline: Option<Baseline>) {
        let row = rows::whiteout(self.bucket, self.key.as_bytes());
        proposal.batch.put(row, Whiteout::of_migration(baseline).encode());
    }

    /// Removes a `Preserved` row, and ends its loan.
    pub(in crate::partition) async fn forget_preserved(
        &self,
        proposal: &mut Proposal,
        until: Epoch,
    ) -> Result<(), Refusal> {
        let row = rows::preserved(self.bucket, self.key.as_bytes(), until);
        let Some(record) = self.read(&row).await? else { return Ok(()) };
        proposal.batch.delete(row);
        // If the record is damaged, its loan cannot be ended here. A later verification ends the loan.
        let seen = Manifest::decode(&record).ok();
        let bytes = seen.as_ref().map_or(0, |seen| seen.size);
        proposal.add_sums(rows::preserved_sums(self.bucket, until), [-1, -(bytes as i64)]);
        match seen {
            Some(seen) => self.end_loans(proposal, seen.object, &[Loan::id_of_snapshots(until)]).await,
            None => Ok(()),
        }
    }
}
