//! Removes generations by their age, along with the bodies that no other generation uses.
//!
//! What must hold:
//! - For any moment within the retention period, the last whole generation before that moment can be
//!   restored. So a generation is only removed when a later whole generation is as old as the period, and
//!   frequent runs cannot push out the last good generation.
//! - A clock jump does not make the history look old. A generation's age is the sum of the pauses between the
//!   runs since then, and a pause that is much longer than the previous pause counts only in part.
//! - A run that is given no period removes nothing that earlier runs were told to keep.

use crate::backend::{DeletedData, LockKind};
use crate::error::{Result, fail};
use crate::generation::{Generation, Period, State};
use crate::repository::{Repository, Snapshots};
use rustic_core::PruneOptions;
use std::collections::BTreeMap;
use std::time::Duration;

/// A pause between two runs adds to a generation's age only up to the longest of these limits: one hour, a
/// quarter of the retention period, and twice the previous pause.
const TRUSTED_PAUSE_MS: u64 = 3_600_000;
const TRUSTED_PARTS_OF_PERIOD: u64 = 4;
const TRUSTED_PAUSE_GROWTH: u64 = 2;

/// The period of a new backup whose first run is given none: 30 days.
const FIRST_PERIOD: Period = Period::Seconds(30 * 86_400);

/// Returns how many generations at the start of `own` are outdated, because a later whole generation is at
/// least `keep` old.
fn count_outdated(own: &[Generation], now_unix_ms: u64, keep: Duration) -> usize {
    let keep_ms = u64::try_from(keep.as_millis()).unwrap_or(u64::MAX);
    let pause_after =
        |at: usize| own.get(at + 1).map_or(now_unix_ms, |next| next.unix_ms).saturating_sub(own[at].unix_ms);
    let mut age_ms = 0_u64;
    for at in (1..own.len()).rev() {
        let usual_ms = pause_after(at - 1).saturating_mul(TRUSTED_PAUSE_GROWTH);
        let trusted_ms = usual_ms.max(TRUSTED_PAUSE_MS).max(keep_ms / TRUSTED_PARTS_OF_PERIOD);
        age_ms = age_ms.saturating_add(pause_after(at).min(trusted_ms));
        // `age_ms` sums the intervals between runs, so it is too large if the clock jumped ahead and later
        // back. The age is therefore capped at the time since the generation's timestamp.
        let age_by_date_ms = now_unix_ms.saturating_sub(own[at].unix_ms);
        if own[at].state == State::Whole && age_ms.min(age_by_date_ms) >= keep_ms {
            return at;
        }
    }
    0
}

/// Decides which generations a run removes, and which period the new generation records.
#[derive(Clone, Copy)]
pub(crate) enum Retention {
    /// The run was given this period, which applies to all generations of the deployment.
    Given(Period),
    /// The run inherits the period of the previous generation. A generation that recorded a longer period is
    /// kept for that period, and a generation that recorded no period is kept forever.
    Inherited(Option<Period>),
}

impl Retention {
    /// Uses the period `keep` if it is given, and otherwise inherits the period of the deployment's last
    /// generation. A deployment without a generation, such as a restored one, inherits from the last generation
    /// of any deployment.
    pub(crate) fn new(keep: Option<Period>, snapshots: &Snapshots, deployment: &str) -> Retention {
        if let Some(period) = keep {
            return Retention::Given(period);
        }
        let mut finished = snapshots.generations.iter().filter(|one| one.state != State::Unfinished);
        let own = finished.clone().rfind(|one| one.deployment == deployment);
        Retention::Inherited(match own.or_else(|| finished.next_back()) {
            Some(predecessor) => predecessor.keep,
            None if snapshots.unreadable.is_empty() => Some(FIRST_PERIOD),
            None => None,
        })
    }

    pub(crate) fn period(self) -> Option<Period> {
        match self {
            Retention::Given(period) => Some(period),
            Retention::Inherited(period) => period,
        }
    }

    /// Returns the generations in `own` that are outdated. `own` contains the generations that one deployment
    /// finished before the run at `now_unix_ms`, oldest first.
    pub(crate) fn outdated(self, own: &[Generation], now_unix_ms: u64) -> Vec<Generation> {
        let mut counts_by_period = BTreeMap::new();
        let mut outdated = Vec::new();
        for (at, generation) in own.iter().enumerate() {
            let period = match (self, generation.keep) {
                (Retention::Given(given), _) => given,
                (Retention::Inherited(Some(inherited)), Some(recorded)) => inherited.max(recorded),
                (Retention::Inherited(_), _) => Period::Forever,
            };
            let Period::Seconds(seconds) = period else { continue };
            let count = || count_outdated(own, now_unix_ms, Duration::from_secs(seconds));
            if at < *counts_by_period.entry(seconds).or_insert_with(count) {
                outdated.push(generation.clone());
            }
        }
        outdated
    }
}

/// Returns the generations in `all` that other deployments than that of `new` have made, and that are past their
/// periods. A generation that records no period is judged by the period of `new`. As in a run of its own deployment,
/// a generation's age counts from its next whole generation, if there is one.
pub(crate) fn expired_of_others(all: &[Generation], new: &Generation) -> Vec<Generation> {
    let is_expired = |(at, one): &(usize, &Generation)| {
        let Some(Period::Seconds(seconds)) = one.keep.or(new.keep) else { return false };
        let next =
            all[at + 1..].iter().find(|next| next.deployment == one.deployment && next.state == State::Whole);
        one.deployment != new.deployment
            && new.unix_ms.saturating_sub(next.unwrap_or(one).unix_ms) / 1000 >= seconds
    };
    all.iter().enumerate().filter(is_expired).map(|(_, one)| one.clone()).collect()
}

impl Repository {
    /// Returns the generations whose ids begin with `ids`. Fails if an id does not name exactly one generation, or
    /// if the backup would have no whole generation without them.
    pub fn choose_for_removal(&self, ids: &[String]) -> Result<Vec<Generation>> {
        if self.backend.is_append_only() {
            return fail("the key of the target may not delete; use a key that may");
        }
        let all = self.snapshots()?.generations;
        let has_id = |one: &Generation, id: &String| !id.is_empty() && one.id.starts_with(id);
        for id in ids {
            match all.iter().filter(|one| has_id(one, id)).count() {
                0 => return fail(format!("the backup has no generation {id}; nothing was removed")),
                1 => {}
                _ => return fail(format!("several generations begin with {id}; nothing was removed")),
            }
        }
        let (chosen, others): (Vec<_>, Vec<_>) =
            all.into_iter().partition(|one| ids.iter().any(|id| has_id(one, id)));
        let is_whole = |one: &Generation| one.state == State::Whole;
        if chosen.iter().any(is_whole) && !others.iter().any(is_whole) {
            return fail("no whole generation would be left; nothing was removed");
        }
        Ok(chosen)
    }

    /// Removes generations, along with the bodies that no other generation uses.
    pub fn remove_generations(&self, generations: &[Generation]) -> Result<DeletedData> {
        remove(self, generations)?;
        Ok(self.backend.deleted_data())
    }

    /// Returns the generations of a deployment that a run at `now_unix_ms` would remove if it produced a
    /// whole generation, oldest first. For `keep`, see [`crate::Job::keep`].
    pub fn outdated_generations(
        &self,
        deployment: &str,
        now_unix_ms: u64,
        keep: Option<Period>,
    ) -> Result<Vec<Generation>> {
        let snapshots = self.snapshots()?;
        let retention = Retention::new(keep, &snapshots, deployment);
        Ok(retention.outdated(&self.removable(snapshots, deployment), now_unix_ms))
    }

    /// Returns the finished generations of a deployment, or nothing if the target is append-only.
    fn removable(&self, snapshots: Snapshots, deployment: &str) -> Vec<Generation> {
        if self.backend.is_append_only() {
            return Vec::new();
        }
        let mut own = snapshots.generations;
        own.retain(|generation| generation.deployment == deployment && generation.state != State::Unfinished);
        own
    }
}

/// Removes `generations`, and then deletes the data that no snapshot uses any more.
pub(crate) fn remove(repository: &Repository, generations: &[Generation]) -> Result<()> {
    repository.progress.begin("removing outdated generations", 0);
    repository.lock_for_restic(LockKind::Exclusive)?;
    repository.remove(generations)?;
    free_space(repository)
}

/// Deletes the data that no snapshot uses. Fails without deleting anything if any snapshot or folder cannot
/// be read.
fn free_space(repository: &Repository) -> Result<()> {
    let (_, faults) = repository.with_readable_folders(&repository.snapshots()?.generations)?;
    if let Some(fault) = faults.into_iter().next() {
        return fail(fault);
    }
    // Unused packs are deleted immediately. No grace period is needed, because the exclusive lock keeps other
    // programs out.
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
            let made = Generation::from_snapshot(Default::default(), &snapshot_of("a", state)).unwrap();
            Generation { unix_ms: day * DAY, ..made }
        };
        let own: Vec<_> = days.iter().map(generation).collect();
        let outdated = Retention::Given(Period::Seconds(30 * DAY / 1000)).outdated(&own, today * DAY);
        outdated.iter().map(|generation| generation.unix_ms / DAY).collect()
    }

    #[test]
    fn a_generation_goes_when_a_later_whole_one_is_old_enough() {
        assert_eq!(removed(&[2, 3, 4, 6, 10, 18, 30], 36), [2, 3, 4]);
        assert_eq!(removed(&[2, 3, 5, 10, 18, 30], 36), [0; 0]);
        // Runs that are rarer than the period.
        assert_eq!(removed(&[100, 200, 300, 360], 400), [100, 200, 300]);
    }

    #[test]
    fn generations_of_other_deployments_expire_by_their_own_periods() {
        let days = |count: u64| Some(Period::Seconds(count * DAY / 1000));
        let generation = |deployment, day: u64, keep| {
            let made = Generation::from_snapshot(Default::default(), &snapshot_of(deployment, State::Whole));
            Generation { unix_ms: day * DAY, keep, ..made.unwrap() }
        };
        let all = [
            generation("own", 1, days(30)),
            generation("replaced", 2, days(30)),
            generation("replaced", 3, days(30)),
            generation("salvaged", 4, None),
            generation("archive", 5, Some(Period::Forever)),
            // The generation of day 6 is still needed to restore day 70.
            generation("in use", 6, days(30)),
            generation("in use", 80, days(30)),
        ];
        let expired = expired_of_others(&all, &generation("own", 100, days(7)));
        assert_eq!(Vec::from_iter(expired.iter().map(|one| one.unix_ms / DAY)), [2, 3, 4]);
    }

    #[test]
    fn a_clock_that_jumps_removes_no_history() {
        // Ahead, however many runs follow.
        assert_eq!(removed(&[2, 4, 6], 900), [0; 0]);
        assert_eq!(removed(&[2, 4, 6, 900, 900, 902], 904), [0; 0]);
        // Ahead, and right again.
        assert_eq!(removed(&[2, 4, 900, 20], 22), [0; 0]);
        // Back, and right again.
        assert_eq!(removed(&[500, 502, 504, 2], 506), [0; 0]);
        assert_eq!(removed(&[500, 502, 504, 2, 4, 510], 512), [0; 0]);
    }

    #[test]
    fn generations_from_before_a_jump_go_when_the_period_has_passed_since() {
        assert_eq!(removed(&[2, 4, 900, 906, 912, 918], 924), [2]);
        assert_eq!(removed(&[900, 902, 2, 8, 14, 20, 26], 32), [900, 902]);
    }
}
