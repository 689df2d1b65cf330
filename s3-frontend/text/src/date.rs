//! Converts between Unix milliseconds and dates in UTC.
//!
//! What must hold: the last day of the year 9999 is valid, because people write that day for a retention or a
//! key that never ends. `jiff::Timestamp` ends one day earlier, so this module uses jiff's civil times.

use jiff::SignedDuration;
use jiff::civil::DateTime;
use jiff::fmt::temporal::Pieces;

const EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);

/// Parses a time with a zone, such as `2030-01-31T12:00:00.5+02:00`, into Unix milliseconds.
pub fn parse_rfc3339(text: &str) -> Option<i64> {
    let pieces = Pieces::parse(text).ok()?;
    let local = pieces.date().to_datetime(pieces.time()?).duration_since(EPOCH);
    Some(i64::try_from(local.as_millis()).ok()? - i64::from(pieces.to_numeric_offset()?.seconds()) * 1000)
}

/// Formats a time like `2030-01-31T10:00:00.5Z`. A whole second has no fraction.
pub fn rfc3339(unix_ms: impl TryInto<i64>) -> Option<String> {
    utc(unix_ms).map(|time| format!("{time}Z"))
}

/// Returns the date and the time of day in UTC, or `None` after the year 9999.
pub fn utc(unix_ms: impl TryInto<i64>) -> Option<DateTime> {
    EPOCH.checked_add(SignedDuration::from_millis(unix_ms.try_into().ok()?)).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_read_and_written_up_to_the_end_of_9999() {
        for (text, unix_ms) in [
            ("1970-01-01T00:00:00Z", 0),
            ("2024-07-01T10:20:30.5Z", 1_719_829_230_500),
            ("9999-12-31T23:59:59.999Z", 253_402_300_799_999),
        ] {
            assert_eq!(parse_rfc3339(text), Some(unix_ms), "{text}");
            assert_eq!(rfc3339(unix_ms).as_deref(), Some(text));
        }
        assert_eq!(parse_rfc3339("9999-12-31T23:59:59-05:00"), Some(253_402_318_799_000));
        assert_eq!(rfc3339(253_402_300_800_000_i64), None);
        assert_eq!(rfc3339(u64::MAX), None);
    }

    #[test]
    fn a_time_without_a_zone_is_refused() {
        for text in ["", "2024-07-01", "2024-07-01T10:20:30", "2024-02-30T10:20:30Z"] {
            assert_eq!(parse_rfc3339(text), None, "{text}");
        }
    }
}
