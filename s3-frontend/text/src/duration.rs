//! Parses the durations of all flags, settings and variables, such as `90s`, `10m`, `5 min` and `1d12h`.

use jiff::{Span, SpanRelativeTo};
use std::time::Duration;

const YEAR: Duration = Duration::from_hours(365 * 24);
/// The limit leaves ample headroom, so that arithmetic on a duration, such as adding it to a time or
/// converting it to milliseconds, does not overflow.
const DURATION_MAX: Duration = YEAR.saturating_mul(1000);

/// Parses a duration. A day has 24 hours, and a year has 365 days. Months are refused, because their lengths
/// differ.
pub fn parse(text: &str) -> Option<Duration> {
    // jiff would read `1,000s` as one second.
    if text.contains(',') {
        return None;
    }
    let span: Span = text.trim().parse().ok()?;
    let rest = span.years(0).to_duration(SpanRelativeTo::days_are_24_hours()).ok()?;
    let duration = YEAR * u32::try_from(span.get_years()).ok()? + Duration::try_from(rest).ok()?;
    (duration <= DURATION_MAX).then_some(duration)
}

/// Returns the number of seconds, or `None` if `duration` has a fraction of a second.
pub fn whole_seconds(duration: Duration) -> Option<u64> {
    (duration.subsec_nanos() == 0).then_some(duration.as_secs())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_read_as_people_and_go_write_them() {
        for (text, micros) in [
            ("0s", 0),
            ("0d", 0),
            ("1.5µs", 1),
            ("20ms", 20_000),
            ("90s", 90_000_000),
            ("10m", 600_000_000),
            (" 10 min ", 600_000_000),
            ("1h1m0.5s", 3_660_500_000),
            ("1.5h", 5_400_000_000),
            ("36h", 129_600_000_000),
            ("7d10h", 640_800_000_000),
            ("1w", 604_800_000_000),
            ("1y1d", 31_622_400_000_000),
        ] {
            assert_eq!(parse(text).map(|duration| duration.as_micros()), Some(micros), "{text}");
        }
    }

    #[test]
    fn an_unclear_duration_is_refused() {
        for text in
            ["", "7", "d", "1M", "1mo", "P1M", "1,000s", "-1d", "-1y", "1d ago", "1001y", "99999999999999d"]
        {
            assert_eq!(parse(text), None, "{text}");
        }
    }
}
