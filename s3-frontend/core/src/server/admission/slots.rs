//! The request slots of a core, and the places of the transfers that have given up their slots because they
//! wait for their clients.
//!
//! What must hold:
//! - An admitted request holds either a slot or a place among the slow transfers, until it ends.
//! - Slots and slow transfers together leave connections free, because a connection with an admitted request
//!   is never evicted.

use super::Admission;
use crate::server::socket::connection_table::{Held, TrackedConnection};
use crate::server::{Limits, Shared};
use buckets_env::{FairShares, SenderId};
use std::cell::Cell;

/// The requests that hold no slot because they wait for their clients.
pub(super) struct SlowTransfers {
    free: Cell<usize>,
    shares: FairShares,
}

impl SlowTransfers {
    /// Of the connections that the slots leave free, slow transfers may take three quarters.
    pub(super) fn new(limits: &Limits) -> SlowTransfers {
        let without_slot = limits.connections_max.saturating_sub(limits.in_flight_max);
        let free = Cell::new(limits.slow_transfers_max.min(without_slot / 4 * 3));
        SlowTransfers { free, shares: FairShares::default() }
    }
}

impl Admission {
    /// Returns the number of admitted requests of the sender's user, with those that wait for their clients.
    pub(super) fn requests_of(&self, sender: SenderId) -> usize {
        self.shares.taken_by(sender) + self.slow_transfers.shares.taken_by(sender)
    }

    /// Notes that a request of `sender` has taken a slot. If the connection's request acts through a further
    /// request, only the first of the two can become a slow transfer.
    pub(super) fn begin_request(connection: &TrackedConnection, sender: SenderId) {
        if connection.held.get().is_none() {
            connection.held.set(Some((sender, Held::Slot)));
        }
    }

    /// Frees what a request of `sender` holds.
    pub(super) fn end_request(&self, connection: &TrackedConnection, sender: SenderId) {
        let own = connection.held.get().filter(|(holder, _)| *holder == sender);
        if own.is_some() {
            connection.held.set(None);
        }
        if let Some((_, Held::PlaceOfSlowTransfer)) = own {
            self.slow_transfers.shares.leave(sender, 1);
            self.slow_transfers.free.update(|free| free + 1);
        } else {
            self.leave(sender);
        }
    }

    fn note_waiting(&self, connection: &TrackedConnection) {
        let SlowTransfers { free, shares } = &self.slow_transfers;
        match connection.held.get() {
            Some((sender, Held::Slot)) => connection.held.set(Some((sender, Held::SlotAfterWaiting))),
            Some((sender, Held::SlotAfterWaiting)) if shares.enter(sender, 1, free.get()) => {
                free.update(|free| free - 1);
                self.leave(sender);
                connection.held.set(Some((sender, Held::PlaceOfSlowTransfer)));
            }
            _ => {}
        }
    }
}

/// Frees the slot of each request that waits for its client now, and that an earlier call has found waiting,
/// too. Looking at intervals costs the reads and writes of a request nothing.
pub(in crate::server) fn free_slots_of_slow_transfers(shared: &Shared) {
    let admission = &shared.admission;
    if admission.in_progress.get() > 0 {
        shared.connection_table.for_each_waiting(|connection| admission.note_waiting(connection));
    }
}
