//! The hybrid logical clock by which sites resolve conflicts: the later timestamp wins.
//!
//! What must hold: the timestamp of a version is also its [`super::Order`]. Timestamps must therefore be
//! higher than the orders that are assigned without sites, and lower than 2^63, where the orders of bodies
//! that are kept for loans begin.
//!
//! ```text
//! 2^62 + 2^32 + (Unix ms (42 bits), counter (11 bits), site (8 bits))
//! ```

use crate::times;
use serde::{Deserialize, Serialize};

/// The time of a change, which all sites order in the same way. It is stored and sent as a plain number.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Timestamp(u64);

/// The number of low bits that the counter and the site number occupy.
const TIME_SHIFT: u32 = 11 + 8;
/// The latest time that a timestamp can represent, which is in the year 2109.
const UNIX_MS_MAX: u64 = (1 << 42) - 1;

const _: () = assert!(Timestamp::FIRST.0 + ((UNIX_MS_MAX + 2) << TIME_SHIFT) < 1 << 63);

impl Timestamp {
    /// The timestamp of a value that has never changed. It is earlier than all other timestamps.
    pub const NEVER: Timestamp = Timestamp(0);
    /// The timestamp of a value that all sites have from the start, without any change. It wins only against
    /// [`Timestamp::NEVER`].
    pub const EARLIEST: Timestamp = Timestamp(1);
    /// The lowest timestamp that a clock issues.
    pub(super) const FIRST: Timestamp = Timestamp((1 << 62) + (1 << 32));

    /// Returns the timestamp for a change at a site whose wall clock shows `unix_ms`. The result is later
    /// than `self`, regardless of the wall clock.
    #[must_use]
    pub fn next(self, unix_ms: u64, site: u8) -> Timestamp {
        let by_clock = Timestamp::FIRST.0 + (unix_ms.min(UNIX_MS_MAX) << TIME_SHIFT);
        let by_counter = (self.0 | u64::from(u8::MAX)).saturating_add(1);
        Timestamp(by_clock.max(by_counter) | u64::from(site))
    }

    /// Returns the timestamp's wall-clock time, in Unix milliseconds.
    pub fn unix_ms(self) -> u64 {
        self.0.saturating_sub(Timestamp::FIRST.0) >> TIME_SHIFT
    }

    /// Whether a site could have issued this timestamp. A valid timestamp leaves room for later ones below
    /// 2^63, where the orders of versions end.
    pub fn is_valid(self) -> bool {
        self.unix_ms() <= UNIX_MS_MAX + 1
    }

    /// Returns the plain number, as used in records and messages.
    pub const fn get(self) -> u64 {
        self.0
    }
}

impl From<u64> for Timestamp {
    fn from(number: u64) -> Timestamp {
        Timestamp(number)
    }
}

/// Whether the stored time of a past event lies further in the future than clock skew between nodes can
/// explain. In that case a clock was or is wrong. Such a time must neither postpone protective work nor allow
/// a deletion.
pub fn is_in_future(stored_unix_ms: u64, now_unix_ms: u64) -> bool {
    u128::from(stored_unix_ms.saturating_sub(now_unix_ms)) > times::NODE_CLOCK_SKEW_MAX.as_millis()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamps_are_ordered_by_time_then_by_site_and_never_go_back() {
        let now = 1_800_000_000_000;
        let never = Timestamp::NEVER;
        let first = Timestamp(7).next(now, 2);
        assert_eq!(first.get(), (1 << 62) + (1 << 32) + (now << 19) + 2);
        assert!(never.next(now, 1) < first && first < never.next(now + 1, 1));
        let with_slow_clock = first.next(now - 600_000, 1);
        assert!(with_slow_clock > first && with_slow_clock.unix_ms() == now);
        assert!(never.next(u64::MAX, 255).is_valid() && !Timestamp(1 << 63).is_valid());
    }

    #[test]
    fn json_has_a_timestamp_as_its_number() {
        assert_eq!(serde_json::to_string(&Timestamp::FIRST).unwrap(), "4611686022722355200");
    }
}
