//! Removes generations by their age, and the bodies that only they have.
//!
//! What must hold: the state of any moment within the chosen time can be restored as the last whole generation before it had it. So a
//! generation goes only when a later whole one is that old. Neither many runs, nor a long pause, nor a clock that jumps ahead once removes the
//! last good one.

use crate::error::{Result, fail};
use crate::generation::{Generation, State};
use crate::repository::Repository;
use rustic_core::PruneOptions;
use std::time::Duration;

/// `own`: the generations of one deployment.
pub(crate) fn outdated(own: &[Generation], now_unix_ms: u64, keep: Duration) -> Vec<Generation> {
    let limit = now_unix_ms.saturating_sub(u64::try_from(keep.as_millis()).unwrap_or(u64::MAX));
    let old = own.iter().filter(|generation| generation.state == State::Whole && generation.unix_ms <= limit);
    let kept_from = old.map(|generation| generation.unix_ms).max().unwrap_or(0);
    own.iter().filter(|generation| generation.unix_ms < kept_from).cloned().collect()
}

impl Repository {
    /// The generations of a deployment that a whole run at `now_unix_ms` removes, the oldest first.
    pub fn outdated_generations(
        &self,
        deployment: &str,
        now_unix_ms: u64,
        keep: Duration,
    ) -> Result<Vec<Generation>> {
        let mut own = self.snapshots()?.generations;
        own.retain(|generation| generation.deployment == deployment && generation.state != State::Unfinished);
        Ok(outdated(&own, now_unix_ms, keep))
    }
}

/// Fails without removing a body if any snapshot or folder cannot be read.
pub(crate) fn free_space(repository: &Repository) -> Result<()> {
    let (_, faults) = repository.with_readable_folders(&repository.snapshots()?.generations)?;
    if let Some(fault) = faults.into_iter().next() {
        return fail(fault);
    }
    // The lock keeps other runs out, so nothing has to wait for them.
    let mut options = PruneOptions::default();
    options.instant_delete = true;
    let open = repository.reopen()?;
    let plan = repository.explain(open.prune_plan(&options))?;
    repository.explain(open.prune(&options, plan))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::generation::snapshot_of;

    const DAY: u64 = 86_400_000;

    /// The days of the generations that go. Odd days are incomplete.
    fn removed(days: &[u64], today: u64) -> Vec<u64> {
        let generation = |day: &u64| {
            let state = if day.is_multiple_of(2) { State::Whole } else { State::Incomplete };
            let made = Generation::of(Default::default(), &snapshot_of("a", state)).unwrap();
            Generation { unix_ms: day * DAY, ..made }
        };
        let own: Vec<_> = days.iter().map(generation).collect();
        let outdated = outdated(&own, today * DAY, Duration::from_millis(30 * DAY));
        outdated.iter().map(|generation| generation.unix_ms / DAY).collect()
    }

    #[test]
    fn a_generation_goes_when_a_later_whole_one_is_old_enough() {
        assert_eq!(removed(&[2, 3, 4, 6, 36], 36), [2, 3, 4]);
        assert_eq!(removed(&[2, 3, 5, 36], 36), [0; 0]);
        // After a long pause or a jump of the clock, however many runs follow.
        assert_eq!(removed(&[2, 4, 900, 900, 900], 900), [2]);
        // After a clock that was ahead.
        assert_eq!(removed(&[2, 900, 20], 20), [0; 0]);
    }
}
