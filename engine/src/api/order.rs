//! The *order* of a version: its sequence number among the versions of its key.
//!
//! What must hold: only this file defines the ranges of the number. Other code calls [`Order::kind`], or uses
//! the constants of `Order`.
//!
//! ```text
//! 0            counted by the partition's leader
//! 2^62         migrated from another server
//! 2^62 + 2^32  timestamps of sites, and what is counted after a timestamp or a migration
//! 2^63         bodies that are kept for loans
//! 2^64 - 1     unknown
//! ```

use super::Timestamp;
use buckets_ring::id::ObjectId;
use xxhash_rust::xxh3::xxh3_64;

/// The sequence number of a version. Newer versions of a key have higher orders. Records and messages hold
/// the plain number.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Order(u64);

/// Where an [`Order`] comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OrderKind {
    /// The partition's leader assigned the order by counting the versions of the key.
    Counted,
    /// The version was migrated from another server. Clients identify it by a UUID, as they did on that
    /// server.
    Migrated,
    /// The order is a [`Timestamp`], or the leader has continued counting from a timestamp or from the
    /// migrated versions.
    Stamped,
    /// The order belongs to no version. It identifies the row of a small body whose version is gone, but
    /// which is kept because copies or snapshots still use it.
    KeptBody,
    /// The version id was a UUID, which contains no order. It can refer to any migrated version.
    Unknown,
}

impl Order {
    /// The lowest order, at which counted orders begin. It is also the lower bound of scans.
    pub(crate) const FIRST: Order = Order(0);
    pub(crate) const FIRST_MIGRATED: Order = Order(1 << 62);
    pub(crate) const LAST_MIGRATED: Order = Order(Timestamp::FIRST.get() - 1);
    /// The highest order that a version can have.
    pub(crate) const LAST_OF_VERSIONS: Order = Order((1 << 63) - 1);
    /// See [`OrderKind::Unknown`].
    pub(crate) const UNKNOWN: Order = Order(u64::MAX);
    /// The upper bound of scans.
    pub(crate) const MAX: Order = Order(u64::MAX);
    /// Identifies the row that records the removal of the version `null`. A key has at most one such row, and
    /// scans encounter it first.
    pub(crate) const NULL_REMOVAL: Order = Order(u64::MAX);

    pub(crate) fn kind(self) -> OrderKind {
        if self < Order::FIRST_MIGRATED {
            OrderKind::Counted
        } else if self <= Order::LAST_MIGRATED {
            OrderKind::Migrated
        } else if self <= Order::LAST_OF_VERSIONS {
            OrderKind::Stamped
        } else if self == Order::UNKNOWN {
            OrderKind::Unknown
        } else {
            OrderKind::KeptBody
        }
    }

    pub(crate) fn is_migrated(self) -> bool {
        self.kind() == OrderKind::Migrated
    }

    /// Returns the order of a body that is kept because copies or snapshots still use it. This order differs
    /// from the orders of all versions, so later writes of the key do not touch the body's row.
    pub(crate) fn of_kept_body(version: ObjectId) -> Order {
        Order(xxh3_64(version.as_bytes()) | 1 << 63)
    }

    /// Returns the order of the version that a client writes after the version with this order, in a bucket
    /// without other sites. The result is never in the range of migrated versions.
    pub(crate) fn next_written(self) -> Order {
        if self.is_migrated() { Order::LAST_MIGRATED.next() } else { self.next() }
    }

    /// The next higher order.
    pub(crate) fn next(self) -> Order {
        debug_assert!(self < Order::LAST_OF_VERSIONS, "{self:?} is that of no version");
        Order(self.0.saturating_add(1))
    }

    /// The next lower order; `None` for the first one.
    pub(crate) fn previous(self) -> Option<Order> {
        self.0.checked_sub(1).map(Order)
    }

    /// Whether the version with this order is known to be newer than the version with the order `other`.
    pub(crate) fn is_newer_than(self, other: Order) -> bool {
        match (self.kind(), other.kind()) {
            (OrderKind::Unknown, _) => false,
            (_, OrderKind::Unknown) => self > Order::LAST_MIGRATED,
            _ => self > other,
        }
    }

    /// Interprets the order as a timestamp. Counted and migrated orders come before every timestamp that a
    /// site issues.
    pub(crate) fn timestamp(self) -> Timestamp {
        Timestamp::from(self.0)
    }

    /// Returns the plain number, as used in records, messages and version ids.
    pub const fn get(self) -> u64 {
        self.0
    }
}

impl From<u64> for Order {
    fn from(number: u64) -> Order {
        Order(number)
    }
}

impl From<Timestamp> for Order {
    fn from(timestamp: Timestamp) -> Order {
        Order(timestamp.get())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_range_has_its_kind() {
        let migrated_end = (1 << 62) + (1 << 32);
        for (first, last, kind) in [
            (0, (1 << 62) - 1, OrderKind::Counted),
            (1 << 62, migrated_end - 1, OrderKind::Migrated),
            (migrated_end, (1 << 63) - 1, OrderKind::Stamped),
            (1 << 63, u64::MAX - 1, OrderKind::KeptBody),
            (u64::MAX, u64::MAX, OrderKind::Unknown),
        ] {
            assert_eq!([first, last].map(|number| Order(number).kind()), [kind; 2]);
        }
        for (unix_ms, site) in [(0, 0), (u64::MAX, u8::MAX)] {
            assert_eq!(Order::from(Timestamp::NEVER.next(unix_ms, site)).kind(), OrderKind::Stamped);
        }
        assert_eq!(Order::of_kept_body(ObjectId::from_bytes([1; 16])).kind(), OrderKind::KeptBody);
    }

    #[test]
    fn what_is_written_after_a_migration_is_newer_than_every_migrated_version() {
        let written = Order::FIRST_MIGRATED.next_written();
        assert!(!written.is_migrated() && written.is_newer_than(Order::UNKNOWN));
        assert!(
            !Order::LAST_MIGRATED.is_newer_than(Order::UNKNOWN)
                && !Order::UNKNOWN.is_newer_than(Order::FIRST)
        );
        assert_eq!(Order(4).next_written(), Order(5));
    }
}
