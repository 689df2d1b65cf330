//! Parses the flags whose values are whole seconds.

use buckets_text::duration::{parse, whole_seconds};

/// Parses a duration that needs a unit, unless the duration is 0.
pub(super) fn with_unit(text: &str) -> Result<u64, &'static str> {
    let seconds = if text == "0" { Some(0) } else { parse(text).and_then(whole_seconds) };
    seconds.ok_or("write a whole number with s, m, h or d, such as 15m, 1h or 1d")
}

/// Parses a number of seconds, or a duration with a unit.
pub(super) fn any(text: &str) -> Result<u64, &'static str> {
    let seconds = text.parse().ok().or_else(|| parse(text).and_then(whole_seconds));
    seconds.ok_or("write whole seconds, or a time such as 5m or 1h")
}

/// Like [`any`], for a duration from 1 to `MAX` seconds.
pub(super) fn up_to<const MAX: u64>(text: &str) -> Result<u64, String> {
    let seconds = Some(any(text)?).filter(|seconds| (1..=MAX).contains(seconds));
    seconds.ok_or_else(|| format!("the time must be from 1 to {MAX} seconds"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plain_number_is_seconds_only_where_the_flag_says_so() {
        assert_eq!(["0", "0s", "15m", "5min", "2 d"].map(with_unit), [0, 0, 900, 300, 172_800].map(Ok));
        assert_eq!(["0", "90", "5m"].map(any), [0, 90, 300].map(Ok));
        assert_eq!(up_to::<3600>("1h"), Ok(3600));
        assert!(with_unit("15").is_err() && any("1.5").is_err());
        assert!(up_to::<3600>("0").is_err() && up_to::<3600>("61m").is_err());
    }
}
