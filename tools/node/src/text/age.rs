//! Time helpers: parses ages in configuration files and flags (`7d`, `36h`, `never`), formats durations for
//! messages (`1 h 30 min`), and returns the current time.

use buckets_text::duration::{parse, whole_seconds};
use serde::{Deserialize, Deserializer, de};
use std::fmt;
use std::str::FromStr;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The age at which an action is taken. `None` means never.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AgeLimit(pub Option<Duration>);

/// The error for a text that is not a valid age.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{0}` is not an age; write a number above 0 with d, h, min or s, for example 7d, or never")]
pub struct AgeLimitError(String);

impl FromStr for AgeLimit {
    type Err = AgeLimitError;

    fn from_str(text: &str) -> Result<AgeLimit, AgeLimitError> {
        if text.trim() == "never" {
            return Ok(AgeLimit(None));
        }
        // Zero is rejected, because it could mean either "at once" or "never".
        let seconds = parse(text).and_then(whole_seconds).filter(|seconds| *seconds > 0);
        let seconds = seconds.ok_or_else(|| AgeLimitError(text.to_owned()))?;
        Ok(AgeLimit(Some(Duration::from_secs(seconds))))
    }
}

impl<'de> Deserialize<'de> for AgeLimit {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<AgeLimit, D::Error> {
        struct Visitor;
        impl de::Visitor<'_> for Visitor {
            type Value = AgeLimit;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("an age such as \"7d\", or \"never\"")
            }
            fn visit_i64<E: de::Error>(self, number: i64) -> Result<AgeLimit, E> {
                number.to_string().parse().map_err(E::custom)
            }
            fn visit_str<E: de::Error>(self, text: &str) -> Result<AgeLimit, E> {
                text.parse().map_err(E::custom)
            }
        }
        deserializer.deserialize_any(Visitor)
    }
}

/// Returns the current time in milliseconds since the Unix epoch.
pub fn unix_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as u64)
}

/// Formats a duration for people, such as `1 h 30 min`.
pub fn duration(seconds: u64) -> String {
    let days = seconds / 86400;
    let hours = seconds / 3600 % 24;
    let minutes = seconds / 60 % 60;
    match (days, hours, minutes) {
        (0, 0, 0) => format!("{seconds} s"),
        (0, 0, _) => format!("{minutes} min {} s", seconds % 60),
        (0, _, _) => format!("{hours} h {minutes} min"),
        _ => format!("{days} d {hours} h"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_short() {
        let table = [(59, "59 s"), (61, "1 min 1 s"), (3700, "1 h 1 min"), (90_000, "1 d 1 h")];
        for (seconds, text) in table {
            assert_eq!(duration(seconds), text);
        }
    }

    #[test]
    fn ages_are_parsed() {
        for (text, seconds) in [("7d", 604_800), ("36h", 129_600), ("5 min", 300), ("10m", 600), ("90s", 90)]
        {
            assert_eq!(text.parse(), Ok(AgeLimit(Some(Duration::from_secs(seconds)))), "{text}");
        }
        assert_eq!("never".parse(), Ok(AgeLimit(None)));
        for zero in ["0", "0s", "0d"] {
            assert!(zero.parse::<AgeLimit>().is_err(), "{zero}");
        }
        for text in ["", "7", "d", "-1d", "1.5s", "7M", "7 months", "99999999999999d", "999999999999999999d"]
        {
            assert!(text.parse::<AgeLimit>().is_err(), "{text}");
        }
    }
}
