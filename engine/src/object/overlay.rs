//! Lists an overlay: own objects over a lower layer, in which *whiteouts* hide some keys.
//!
//! What must hold:
//! - A key of the lower layer is shown unless it has a whiteout. A common prefix is shown if any key below it is.
//! - In each round, the whiteouts are read before the own objects. A key gets its whiteout in the batch that gives it an own object, so it is
//!   never missing from both.
//! - It asks for nothing but pages, so the lower layer may be anything that can be listed.

use crate::api::{ListEntry, ListPage, ListRequest, ObjectError};
use futures::future::{LocalBoxFuture, try_join};
use std::collections::BTreeSet;

/// A round asks for no more entries, unless the page has more.
const ROUND_ENTRIES_MAX: usize = 1000;

/// What an overlay is made of.
#[derive(Clone, Copy)]
pub(super) enum Side {
    Own,
    Whiteouts,
    Lower,
}

/// Returns a page of one side.
pub(super) type ListSide<'a> =
    dyn Fn(Side, ListRequest) -> LocalBoxFuture<'a, Result<ListPage, ObjectError>> + 'a;

/// A page of the overlay. It ends early if the headers of its entries are longer than `header_bytes_max`.
pub(super) async fn list(
    side: &ListSide<'_>,
    request: &ListRequest,
    header_bytes_max: usize,
) -> Result<ListPage, ObjectError> {
    let (mut entries, mut header_bytes) = (Vec::<ListEntry>::new(), 0);
    // One more shows that the page is not the last one.
    let mut round = ListRequest { max_keys: request.max_keys.saturating_add(1), ..request.clone() };
    loop {
        let (lower, whiteouts) =
            try_join(side(Side::Lower, round.clone()), side(Side::Whiteouts, round.clone())).await?;
        let own = side(Side::Own, round.clone()).await?;
        // Only the own side has several versions of a key, so it comes first among equal ones.
        let ends = [(&own.next, own.next_version), (&lower.next, None), (&whiteouts.next, None)];
        let end = ends
            .into_iter()
            .filter_map(|(key, version)| Some((key.clone()?, version)))
            .min_by(|a, b| a.0.cmp(&b.0));
        let is_known = |entry: &ListEntry| end.as_ref().is_none_or(|(end, _)| entry.text() <= end.as_str());
        let hidden: BTreeSet<&str> = whiteouts.entries.iter().map(ListEntry::text).collect();
        let mut own = own.entries.into_iter().take_while(is_known).peekable();
        let mut lower = lower.entries.into_iter().take_while(is_known).peekable();
        loop {
            let next_own = own.next_if(|own| lower.peek().is_none_or(|lower| own.text() <= lower.text()));
            let entry = match next_own {
                Some(entry) => {
                    lower.next_if(|lower| lower.text() == entry.text());
                    entry
                }
                None => match lower.next() {
                    None => break,
                    Some(entry) if !hidden.contains(entry.text()) => entry,
                    Some(ListEntry::Prefix(prefix)) if has_keys(side, &prefix, request.versions).await? => {
                        ListEntry::Prefix(prefix)
                    }
                    Some(_) => continue,
                },
            };
            if entries.len() == request.max_keys || header_bytes > header_bytes_max {
                let (next, next_version) =
                    entries.last().map(|last| (last.text().to_owned(), last.marker())).unzip();
                return Ok(ListPage { entries, next, next_version: next_version.flatten() });
            }
            header_bytes += entry.header_bytes();
            entries.push(entry);
        }
        let Some((after, after_version)) = end.clone() else {
            return Ok(ListPage { entries, next: None, next_version: None });
        };
        let max_keys = round.max_keys.max(round.max_keys.saturating_mul(4).min(ROUND_ENTRIES_MAX));
        round = ListRequest { after: Some(after), after_version, max_keys, ..round };
    }
}

/// Whether the overlay has any key with this prefix.
async fn has_keys(side: &ListSide<'_>, prefix: &str, versions: bool) -> Result<bool, ObjectError> {
    let first = ListRequest { prefix: prefix.to_owned(), versions, max_keys: 1, ..ListRequest::default() };
    Ok(!Box::pin(list(side, &first, usize::MAX)).await?.entries.is_empty())
}
