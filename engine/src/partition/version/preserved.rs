//! What snapshots see of a key, and whether a fork shows the object of its source.
//!
//! What must hold:
//! - A current version that a snapshot sees gets a row `O` in the batch that replaces, removes or changes it. The row has its metadata,
//!   and a loan keeps its body.
//! - The epochs in which the rows `O` of a key and its current version were current do not overlap. So a snapshot sees one of them at most.

use super::{FoundVersion, Key};
use crate::net::message::Refusal;
use crate::partition::bucket::OpenBucket;
use crate::partition::change::Change;
use crate::partition::scan::{decoded, next_row};
use crate::records::manifest::{Body, FormerPart, Lending, Loan, Manifest, decode_number};
use crate::records::rows;
use bytes::Bytes;
use std::ops::Bound;

impl Key<'_> {
    /// Preserves the current version if a snapshot sees it. Then it returns the version as it is from now on.
    pub(super) fn preserve(
        &self,
        change: &mut Change,
        open: &OpenBucket,
        current: &Manifest,
    ) -> Option<Box<Manifest>> {
        let sharing = open.settings.sharing.as_deref()?;
        // A delete marker stands for a damaged record here.
        if current.is_delete_marker() || !sharing.sees(current.sharing.epoch, sharing.epoch) {
            return None;
        }
        let (key, until) = (self.key.as_bytes(), sharing.epoch);
        let mut seen = Manifest {
            is_being_renamed: false,
            part_checksums: Vec::new(),
            body: Body::Inline,
            former_part: FormerPart::default(),
            ..current.clone()
        };
        seen.sharing.lending = Lending::None;
        change.batch.put(rows::preserved(self.bucket, key, until), seen.encode());
        change.add_sums(rows::preserved_sums(self.bucket, until), [1, current.size as i64]);
        let mut next = Box::new(current.clone());
        next.sharing.epoch = until;
        if current.size > 0 {
            let loan = Loan { range: 0..current.size, borrower: None };
            change.batch.put(
                rows::loan(self.bucket, key, current.object, Loan::id_of_snapshots(until)),
                loan.encode(),
            );
            next.sharing.lending = Lending::Lent;
        }
        Some(next)
    }

    /// Call this before the metadata or the length of a version changes.
    pub(in crate::partition) fn before_change(
        &self,
        change: &mut Change,
        open: &OpenBucket,
        version: &mut FoundVersion,
    ) {
        if version.is_current {
            self.note_for_origin(change, open);
        }
        if version.is_current
            && let Some(next) = self.preserve(change, open, &version.manifest)
        {
            version.manifest = *next;
        }
    }

    /// Removes a row `O`, and its loan.
    pub(in crate::partition) async fn forget_preserved(
        &self,
        change: &mut Change,
        until: u64,
    ) -> Result<(), Refusal> {
        let row = rows::preserved(self.bucket, self.key.as_bytes(), until);
        let Some(record) = self.read(&row).await? else { return Ok(()) };
        change.batch.delete(row);
        // If it is damaged, a verification ends its loan.
        let seen = Manifest::decode(&record).ok();
        let bytes = seen.as_ref().map_or(0, |seen| seen.size);
        change.add_sums(rows::preserved_sums(self.bucket, until), [-1, -(bytes as i64)]);
        match seen {
            Some(seen) => self.end_loans(change, seen.object, &[Loan::id_of_snapshots(until)]).await,
            None => Ok(()),
        }
    }

    /// The version that the snapshot with this epoch sees, and whether that is a row `O`, which lacks the body.
    pub(in crate::partition) async fn seen_at(
        &self,
        epoch: u64,
    ) -> Result<Option<(Manifest, bool)>, Refusal> {
        // First, because versions only move from there to rows `O`.
        if let Some(current) = self.current().await?.filter(|current| current.sharing.epoch < epoch) {
            return Ok(Some((current, false)));
        }
        let row = |until| Bound::<Bytes>::Included(rows::preserved(self.bucket, self.key.as_bytes(), until));
        let mut scan = self.view.scan(row(epoch), row(u64::MAX));
        let Some((_, record)) = next_row(self.core, self.group, &mut scan).await? else { return Ok(None) };
        let seen = decoded(Manifest::decode(&record))?;
        Ok((seen.sharing.epoch < epoch).then_some((seen, true)))
    }

    /// Whether this fork has covered the object of its source before an epoch.
    pub(in crate::partition) async fn is_covered(&self, before: u64) -> Result<bool, Refusal> {
        let Some(since) = self.read(&rows::covered(self.bucket, self.key.as_bytes())).await? else {
            return Ok(false);
        };
        Ok(decoded(decode_number("covered key", &since))? < before)
    }
}
