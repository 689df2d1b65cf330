//! Tells a misspelled action from an action that is newer than the table of actions.

use crate::action::Action;

/// A name with at least this many letters may have two typing errors, and a shorter name one.
const LONG_NAME_LETTERS: usize = 10;

/// Returns the action of `service` that the unknown `name` is closest to, if they differ only by typing errors.
/// Of a pattern, the part before the first wildcard is compared with the start of each action's name.
pub(crate) fn meant_action(service: &str, name: &str) -> Option<Action> {
    let start = name.split(['*', '?']).next().unwrap_or_default();
    let is_pattern = start.len() < name.len();
    let errors_max = if start.len() >= LONG_NAME_LETTERS { 2 } else { 1 };
    let of_service = || Action::ALL.iter().filter(|action| action.service().eq_ignore_ascii_case(service));
    // The errors of a pattern such as `s3:Get*Frob` lie behind its start, where they are not measured.
    let is_near =
        |action: &Action, errors| is_within(start.as_bytes(), action.name().as_bytes(), errors, is_pattern);
    if is_pattern && of_service().any(|action| is_near(action, 0)) {
        return None;
    }
    (1..=errors_max).find_map(|errors| of_service().find(|action| is_near(action, errors))).copied()
}

/// Whether `written` becomes `known` by at most `errors` letters that are added, left out, replaced or swapped
/// with their neighbour. With `is_start`, it is enough to become the start of `known`.
fn is_within(written: &[u8], known: &[u8], errors: u8, is_start: bool) -> bool {
    let same = written.iter().zip(known).take_while(|(one, other)| one.eq_ignore_ascii_case(other)).count();
    let written = &written[same..];
    let known = &known[same..];
    if written.is_empty() && (is_start || known.is_empty()) {
        return true;
    }
    let Some(left) = errors.checked_sub(1) else { return false };
    let is_swap =
        matches!((written, known), ([a, b, ..], [c, d, ..]) if [*a, *b].eq_ignore_ascii_case(&[*d, *c]));
    let skipped = [(1, 0), (0, 1), (1, 1)].into_iter().chain(is_swap.then_some((2, 2)));
    let mut rests = skipped.filter_map(|(one, other)| written.get(one..).zip(known.get(other..)));
    rests.any(|(written, known)| is_within(written, known, left, is_start))
}
