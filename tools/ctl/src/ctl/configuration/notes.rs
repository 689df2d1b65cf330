//! Warnings about what an export or a migration omits or changes. They are written to standard error, and a
//! volume import also records them.

use buckets_tools_node::text::escape::tell;
use std::cell::RefCell;
use std::collections::BTreeSet;

thread_local! {
    static KEPT: RefCell<Option<Vec<String>>> = const { RefCell::new(None) };
    /// The notes that were printed. A migration reads its source again to compare it, and repeats no note.
    static PRINTED: RefCell<BTreeSet<String>> = const { RefCell::new(BTreeSet::new()) };
}

pub(in crate::ctl) fn note(text: &str) {
    if PRINTED.with_borrow_mut(|printed| printed.insert(text.to_owned())) {
        tell(format_args!("bucketsctl: {text}"));
    }
    KEPT.with_borrow_mut(|kept| {
        if let Some(kept) = kept {
            kept.push(text.to_owned());
        }
    });
}

/// Runs `work`, and returns its result together with the notes that it issued on this thread.
pub(in crate::ctl) fn with_notes<T>(work: impl FnOnce() -> T) -> (T, Vec<String>) {
    let outer = KEPT.replace(Some(Vec::new()));
    let result = work();
    (result, KEPT.replace(outer).unwrap_or_default())
}
