//! A scan of a partition by a disk: it asks the leader for one page of rows after the other, and pauses in between.
//!
//! What must hold: the position is all the state of a scan, and only a reply advances it. So a scan continues after an error, with any leader.

use crate::core::Core;
use crate::core::pace::Class;
use crate::net::message::{PartitionOp, Refusal, Reply};
use crate::partition::references;
use crate::records::rows;
use crate::times;
use buckets_ring::id::GroupId;
use bytes::Bytes;
use std::rc::Rc;

/// How far a partition is scanned.
pub(crate) struct PagedScan {
    pub(crate) group: GroupId,
    /// The row to continue from; `None` at the end.
    next: Option<Bytes>,
    class: Class,
}

impl PagedScan {
    /// Over the records that refer to parts.
    pub(crate) fn of_records(group: GroupId, class: Class) -> PagedScan {
        PagedScan { group, next: Some(references::first_page()), class }
    }

    /// Over the queued repairs.
    pub(crate) fn of_repairs(group: GroupId) -> PagedScan {
        PagedScan { group, next: Some(rows::all_repairs().start), class: Class::Repair }
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.next.is_none()
    }

    /// The reply for the next page; `None` after the last one. `request` gets the row to start from.
    pub(crate) async fn next_page(
        &mut self,
        core: &Rc<Core>,
        request: impl FnOnce(Bytes) -> PartitionOp,
    ) -> Result<Option<Reply>, Refusal> {
        let Some(from) = self.next.clone() else { return Ok(None) };
        let (request, began) = (request(from), core.env.now());
        let asks_for_repairs = matches!(request, PartitionOp::RepairsPending { .. });
        let reply = core.ask_group(self.group, request).await?;
        self.next = match &reply {
            Reply::NextPage(next) | Reply::Owners { next, .. } | Reply::Needed { next, .. } => next.clone(),
            // One is pending, so the others do not matter.
            Reply::Bool(true) if asks_for_repairs => None,
            _ => return Err(Refusal::Unknown),
        };
        // Also after the last page, because the scan of another partition may follow.
        if !self.has_ended() || !asks_for_repairs {
            let pause = core.pace_of(self.class).map(|pace| pace.pause_after(core.env.now().since(began)));
            core.env.sleep(pause.unwrap_or_default().max(times::PAGE_PAUSE)).await;
        }
        Ok(Some(reply))
    }
}
