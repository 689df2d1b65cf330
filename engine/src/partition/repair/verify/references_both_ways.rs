//! Verifies that each borrowed body has its loans and its chunks, and that each loan has its borrower.

use super::readable::ReadCheck;
use super::unreadable::Unreadable;
use super::{Verify, damaged_record};
use crate::api::Epoch;
use crate::net::message::Refusal;
use crate::partition::cleanup::old_loans::{ASKED_AT_ONCE, end_if_unused};
use crate::partition::references::Found;
use crate::partition::scan::{read_page, read_row};
use crate::partition::version::KeyView;
use crate::records::manifest::{Body, BodyPart, ChunkOwner, ExpectedLender, Loan, Manifest};
use crate::records::rows::{self, RowKind};
use crate::stats::verified::{DamagedRecord, VerifyFrom};
use crate::times;
use buckets_ring::id::ObjectId;
use bytes::Bytes;
use futures::{StreamExt, stream};
use std::collections::BTreeSet;

/// The number of rows in one page. It is small because each row may need a request to another partition.
const PAGE_ROWS: usize = 128;

impl Verify<'_> {
    /// Verifies that the data keys of these versions can be decrypted, and that the bytes that they borrow
    /// from other records still exist and can be read.
    pub(super) async fn are_readable(
        &mut self,
        versions: Vec<(Manifest, ChunkOwner)>,
    ) -> Result<(), Refusal> {
        let core = self.core;
        let group = self.group;
        let check = &ReadCheck::new(self.core);
        let found = stream::iter(versions)
            .map(async |(seen, owner)| (check.object(&owner, &seen).await, seen, owner));
        // All checks end before the loop reads the index, because a suspended check could hold up that read.
        let found: Vec<_> = found.buffer_unordered(ASKED_AT_ONCE).collect().await;
        for (checked, seen, owner) in found {
            core.env.yield_if_needed().await;
            let Err(unreadable) = checked else { continue };
            let key = KeyView::of_owner(core, group, &self.lead.view, &owner);
            // The failure is reported only if the version still has the same parts, which shows that it
            // needed them throughout the check.
            let is_same = |now: &Manifest| {
                let ids: BTreeSet<ObjectId> = now.parts().iter().map(BodyPart::id).collect();
                seen.parts().iter().all(|part| ids.contains(&part.id()))
            };
            if let Some(version) =
                key.version_of_write(owner.version).await?.filter(|now| is_same(&now.manifest))
            {
                let name = Found::OfVersion(Box::new(version), 0).describe(&owner);
                self.page.bad_parts.push(unreadable.of_object(owner.bucket, name));
            }
        }
        Ok(())
    }

    /// Checks for one page of loans whether their borrowers still use them, and ends the loans that are
    /// unused.
    pub(super) async fn loans(&mut self, from: Bytes) -> Result<(), Refusal> {
        let core = self.core;
        let group = self.group;
        let lead = &self.lead;
        let (page, next) = read_page(core, lead, group, from..RowKind::Loan.end(), PAGE_ROWS).await?;
        let is_pending =
            |id: ObjectId, new: &[(Bytes, Bytes)]| new.iter().any(|(row, _)| row.ends_with(id.as_bytes()));
        let (new, more) =
            read_page(core, lead, group, RowKind::NewLoan.all(), core.limits.long_page_rows_max).await?;
        let is_writing = more.is_some();
        let asked = stream::iter(page).map(async |(row, record)| {
            let (lender, id) = rows::parse_loan(&row)?;
            if Loan::decode(&record).is_err() {
                return Some((
                    lender.bucket,
                    format!("{}, of which a reference is damaged", lender.key.escape_debug()),
                ));
            }
            // New loans are skipped, because the borrower's record may be about to be written. Errors are
            // ignored, because a partition that does not answer is reported when its own rows are verified.
            if !is_writing && !is_pending(id, &new) {
                let _ = end_if_unused(core, lead, group, &lender, id).await;
            }
            None
        });
        let damaged: Vec<_> = asked.buffer_unordered(ASKED_AT_ONCE).collect().await;
        let named = damaged.into_iter().flatten().map(|(bucket, what)| DamagedRecord { bucket, what });
        self.page.damaged_records.extend(named);
        self.page.next = Some(VerifyFrom::row(next.unwrap_or(RowKind::Preserved.start())));
        Ok(())
    }

    /// Verifies that the objects in one page of `Preserved` rows, which only snapshots see, can be read.
    pub(super) async fn preserved(&mut self, from: Bytes) -> Result<(), Refusal> {
        let core = self.core;
        let group = self.group;
        let view = self.lead.view.clone();
        let check = ReadCheck::new(core);
        let began = core.env.now();
        let (page, mut next) =
            read_page(core, &self.lead, group, from..RowKind::Preserved.end(), PAGE_ROWS).await?;
        for (at, (row, record)) in page.into_iter().enumerate() {
            // Remote stores may be slow, and the page must end before its request times out.
            if at > 0 && core.env.now().since(began) >= times::VERIFY_SERVICE_TIMEOUT {
                next = Some(row);
                break;
            }
            let (Some(bucket), Some((key, until))) = (rows::parse_bucket(&row), rows::parse_preserved(&row))
            else {
                continue;
            };
            let Ok(seen) = Manifest::decode(&record) else {
                self.page.damaged_records.extend(damaged_record(&row));
                continue;
            };
            let name = String::from_utf8_lossy(&key);
            let key = KeyView::new(core, group, &view, bucket, &name);
            // A failed check is repeated once, because the object's parts may have been rewritten during the
            // first check.
            if seen.size > 0
                && check_preserved(&check, key, &seen, until).await?.is_err()
                && let Err(unreadable) = check_preserved(&check, key, &seen, until).await?
                && read_row(core, &view, group, &row).await?.is_some()
            {
                let what = format!("{}, in a snapshot", name.escape_debug());
                self.page.bad_parts.push(unreadable.of_object(bucket, what));
            }
        }
        self.page.next = Some(VerifyFrom::row(next.unwrap_or(RowKind::Garbage.start())));
        Ok(())
    }
}

/// Checks that the preserved version `seen`, which snapshots see up to the snapshot epoch `until`, can be
/// read.
async fn check_preserved(
    check: &ReadCheck<'_>,
    key: KeyView<'_>,
    seen: &Manifest,
    until: Epoch,
) -> Result<Result<(), Unreadable>, Refusal> {
    let loan = rows::loan(key.bucket, key.key.as_bytes(), seen.object, Loan::id_of_snapshots(until));
    let Some(lender) = key.lender(seen.object, Some(seen)).await? else {
        return Ok(Err(Unreadable::missing(false)));
    };
    let lender = lender.into_manifest();
    if read_row(key.core, key.view, key.group, &loan).await?.is_none()
        || !lender.has_range(&(0..seen.size))
        || lender.body == Body::Inline && !key.has_body(lender.object, lender.order()).await?
    {
        return Ok(Err(Unreadable::missing(false)));
    }
    let owner = ChunkOwner::of_version(key.bucket, key.key, seen.object);
    let checked = async {
        let has_other_key = seen.encryption != lender.encryption
            && check.data_key(&owner, seen).await? != check.data_key(&owner, &lender).await?;
        if has_other_key || !ExpectedLender::of_whole(seen).matches(&lender) {
            return Err(Unreadable::replaced());
        }
        check.object(&owner, &lender).await
    };
    Ok(checked.await)
}
