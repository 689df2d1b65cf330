//! Frees the request slots of transfers that wait for their clients.
//!
//! What must hold:
//! - An admitted request holds either a slot or a place among the slow transfers, until it ends.
//! - Slots and slow transfers together leave connections free, because a connection with an admitted request
//!   is never evicted.

use super::{Admission, Pool, SenderId, Taken};
use crate::server::{Limits, Shared};
use std::cell::Cell;

/// What the admitted request of a connection holds.
#[derive(Default)]
pub(crate) struct RequestSlot(Cell<Held>);

#[derive(Default)]
enum Held {
    #[default]
    Nothing,
    /// `has_waited` is set once a sweep has found the request waiting for its client.
    Slot {
        sender: SenderId,
        has_waited: bool,
    },
    SlowTransfer {
        sender: SenderId,
        _place: Taken,
    },
}

impl RequestSlot {
    /// Notes that a request of `sender` has taken a slot. If the connection's request acts through a further
    /// request, only the first of them can become a slow transfer.
    pub(super) fn begin(&self, sender: SenderId) {
        self.0.set(match self.0.take() {
            Held::Nothing => Held::Slot { sender, has_waited: false },
            held => held,
        });
    }

    /// Frees what a request of `sender` holds.
    pub(super) fn end(&self, admission: &Admission, sender: SenderId) {
        match self.0.take() {
            Held::SlowTransfer { sender: holder, .. } if holder == sender => {}
            Held::Slot { sender: holder, .. } if holder == sender => admission.leave(sender),
            of_other_request => {
                self.0.set(of_other_request);
                admission.leave(sender);
            }
        }
    }

    fn note_waiting(&self, admission: &Admission) {
        self.0.set(match self.0.take() {
            Held::Slot { sender, has_waited: true }
                if let Some(_place) = admission.slow_transfers.take(sender, 1) =>
            {
                admission.leave(sender);
                Held::SlowTransfer { sender, _place }
            }
            Held::Slot { sender, .. } => Held::Slot { sender, has_waited: true },
            held => held,
        });
    }
}

/// Returns the places for slow transfers. They leave a quarter of the connections without a slot free.
pub(super) fn slow_transfers(limits: &Limits) -> Pool {
    let without_slot = limits.connections_max.saturating_sub(limits.in_flight_max);
    Pool::new(limits.slow_transfers_max.min(without_slot / 4 * 3))
}

/// Frees the slot of each request that waits for its client now, and that an earlier call has found waiting,
/// too. Looking at intervals costs the reads and writes of a request nothing.
pub(in crate::server) fn free_slots_of_slow_transfers(shared: &Shared) {
    let admission = &shared.admission;
    if admission.in_progress.get() > 0 {
        shared.connection_table.for_each_waiting(|connection| connection.slot.note_waiting(admission));
    }
}
