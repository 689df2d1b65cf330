//! Verifies that each borrowed body has its loans and its chunks, and that each loan has its borrower.

use super::{GARBAGE, Verify, damaged_record};
use crate::chunk::{Shortage, find_chunks};
use crate::core::Core;
use crate::net::message::Refusal;
use crate::partition::borrowing::{Silent, chunks_behind};
use crate::partition::lifecycle::old_loans::{ASKED_AT_ONCE, end_if_unused};
use crate::partition::references::Found;
use crate::partition::scan::{is_damage, read_page, read_row};
use crate::partition::version::Key;
use crate::records::manifest::{Body, ChunkOwner, Loan, Manifest, Part};
use crate::records::rows;
use crate::stats::verified::{BadPart, DamagedRecord, VerifyFrom};
use crate::times;
use buckets_ring::id::ObjectId;
use bytes::Bytes;
use futures::{StreamExt, stream};
use std::collections::BTreeSet;
use std::rc::Rc;

/// Rows that one page has: a request to another partition may be needed for each.
const PAGE_ROWS: usize = 128;

/// What keeps a body from being read that other records have.
async fn shortage_of(core: &Rc<Core>, body: &Body, silent: &Silent) -> Option<Shortage> {
    let missing = |silent| Some(Shortage { needed: 1, present: 0, silent });
    let (first, count) = match body {
        Body::Renamed(kept) => (Some(&**kept), 1),
        Body::Chunked(parts) => {
            (parts.iter().find_map(|part| Some(&part.borrowed.as_ref()?.lender)), parts.len())
        }
        _ => (None, 1),
    };
    let first = first.map(|lender| core.map.group_for(lender.bucket, &lender.key));
    if first.is_some_and(|first| silent.borrow().contains(&first)) {
        return missing(1);
    }
    let timeout = times::QUESTION_TIMEOUT * (1 + count as u32 / 2048);
    match core.env.timeout(timeout, chunks_behind(core, body)).await {
        Some(Ok(Some(parts))) => {
            let found = find_chunks(core, parts.iter()).await;
            parts.iter().zip(found).find_map(|(part, chunks)| chunks.shortage(part))
        }
        Some(Ok(None)) => missing(0),
        // A record cannot be decoded.
        Some(Err(refusal)) if is_damage(&refusal) => missing(0),
        _ => {
            silent.borrow_mut().extend(first);
            missing(1)
        }
    }
}

impl Verify<'_> {
    /// Verifies that other partitions keep these bodies of versions, and that they can be read.
    pub(super) async fn are_lent(&mut self, borrowed: Vec<(Body, ChunkOwner)>) -> Result<(), Refusal> {
        let (core, group, silent) = (self.core, self.group, &Silent::default());
        let found = stream::iter(borrowed)
            .map(async |(body, owner)| (shortage_of(core, &body, silent).await, body, owner));
        let mut found = found.buffer_unordered(ASKED_AT_ONCE);
        while let Some((shortage, body, owner)) = found.next().await {
            let Some(Shortage { needed, present, silent }) = shortage else { continue };
            let key = Key { core, group, view: &self.lead.view, bucket: owner.bucket, key: &owner.key };
            // If it still has the same parts, it has needed them all the time.
            let is_same = |now: &Manifest| match &body {
                Body::Chunked(parts) => {
                    let ids: BTreeSet<ObjectId> = now.parts().iter().map(|part| part.object).collect();
                    parts.iter().all(|part: &Part| ids.contains(&part.object))
                }
                _ => true,
            };
            if let Some(version) =
                key.version_of_write(owner.version).await?.filter(|now| is_same(&now.manifest))
            {
                let what = Found::OfVersion(Box::new(version), 0).describe(&owner);
                self.page.bad_parts.push(BadPart { bucket: owner.bucket, what, needed, present, silent });
            }
        }
        Ok(())
    }

    /// Asks the borrowers of one page of loans, and ends those that have none.
    pub(super) async fn loans(&mut self, from: Bytes) -> Result<(), Refusal> {
        let (core, group, lead) = (self.core, self.group, &self.lead);
        let (page, next) = read_page(core, lead, group, from..rows::of_kind(b'H').end, PAGE_ROWS).await?;
        let is_pending =
            |id: ObjectId, new: &[(Bytes, Bytes)]| new.iter().any(|(row, _)| row.ends_with(id.as_bytes()));
        let (new, more) =
            read_page(core, lead, group, rows::of_kind(b'P'), core.limits.long_page_rows_max).await?;
        let is_writing = more.is_some();
        let asked = stream::iter(page).map(async |(row, record)| {
            let (lender, id) = rows::parse_loan(&row)?;
            if Loan::decode(&record).is_err() {
                return Some((
                    lender.bucket,
                    format!("{}, of which a reference is damaged", lender.key.escape_debug()),
                ));
            }
            // The record of a new one may be written in a moment. What does not answer is named where its rows are verified.
            if !is_writing && !is_pending(id, &new) {
                let _ = end_if_unused(core, lead, group, &lender, id).await;
            }
            None
        });
        let damaged: Vec<_> = asked.buffer_unordered(ASKED_AT_ONCE).collect().await;
        let named = damaged.into_iter().flatten().map(|(bucket, what)| DamagedRecord { bucket, what });
        self.page.damaged_records.extend(named);
        self.page.next = Some(VerifyFrom::row(next.unwrap_or(Bytes::from_static(b"O"))));
        Ok(())
    }

    /// Verifies that one page of the objects that only snapshots see can be read.
    pub(super) async fn preserved(&mut self, from: Bytes) -> Result<(), Refusal> {
        let (core, group, view, silent) = (self.core, self.group, self.lead.view.clone(), &Silent::default());
        let (page, next) =
            read_page(core, &self.lead, group, from..rows::of_kind(b'O').end, PAGE_ROWS).await?;
        for (row, record) in page {
            let (Some(bucket), Some((key, until))) = (rows::parse_bucket(&row), rows::parse_preserved(&row))
            else {
                continue;
            };
            let Ok(seen) = Manifest::decode(&record) else {
                self.page.damaged_records.extend(damaged_record(&row));
                continue;
            };
            let name = String::from_utf8_lossy(&key);
            let shortage = async || {
                let loan = rows::loan(bucket, &key, seen.object, Loan::id_of_snapshots(until));
                let home = Key { core, group, view: &view, bucket, key: &name }.home(seen.object).await?;
                let is_lent = read_row(core, &view, group, &loan).await?.is_some();
                Ok::<_, Refusal>(
                    match home.filter(|home| is_lent && home.manifest().has_range(&(0..seen.size))) {
                        Some(home) => shortage_of(core, &home.manifest().body, silent).await,
                        None => Some(Shortage { needed: 1, present: 0, silent: 0 }),
                    },
                )
            };
            // Twice, because its parts may have been written again in between.
            if seen.size > 0
                && shortage().await?.is_some()
                && let Some(Shortage { needed, present, silent }) = shortage().await?
                && read_row(core, &view, group, &row).await?.is_some()
            {
                let what = format!("{}, in a snapshot", name.escape_debug());
                self.page.bad_parts.push(BadPart { bucket, what, needed, present, silent });
            }
        }
        self.page.next = Some(VerifyFrom::row(next.unwrap_or(Bytes::from_static(GARBAGE))));
        Ok(())
    }
}
