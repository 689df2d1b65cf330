//! Counts in how many runs each operation has had an effect, and each rare path of the engine was reached.
//!
//! What must hold: a long sweep fails if one of them never is. Otherwise a change could keep the model from a feature without anybody noticing.

use super::operations::OPERATIONS;
use buckets_engine::marks::Mark;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;

/// So many runs reach even the rarest mark several times.
const RUNS_FOR_ALL: usize = 1500;

#[derive(Default)]
pub struct Coverage(Mutex<Counts>);

#[derive(Default)]
struct Counts {
    runs: usize,
    /// By the name of an operation or a mark.
    reached: BTreeMap<String, usize>,
}

impl Coverage {
    /// Adds a run in which these operations had an effect, and each mark was reached so often.
    pub fn add_run(&self, effective: &BTreeSet<&str>, marks: &[(Mark, u64)]) {
        let operations = OPERATIONS
            .iter()
            .map(|operation| (operation.name.to_owned(), effective.contains(operation.name)));
        let marks = marks.iter().map(|(mark, count)| (format!("{mark:?}"), *count > 0));
        let mut counts = self.0.lock().unwrap();
        counts.runs += 1;
        for (name, is_reached) in operations.chain(marks) {
            *counts.reached.entry(name).or_default() += usize::from(is_reached);
        }
    }

    /// Prints the counts. Panics if there were enough runs, and something was reached in none.
    pub fn check(self) {
        let Counts { runs, reached } = self.0.into_inner().unwrap();
        eprintln!("of {runs} runs, so many have reached: {reached:?}");
        let missed = Vec::from_iter(reached.iter().filter(|(_, count)| **count == 0).map(|(name, _)| name));
        assert!(runs < RUNS_FOR_ALL || missed.is_empty(), "none of {runs} runs has reached {missed:?}");
    }
}
