//! Sizes in configuration files, flags and output: `64MiB`, `1.5GB`, `4096`.

use serde::{Deserialize, Deserializer, de};
use std::fmt;
use std::str::FromStr;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ByteSize(pub u64);

/// The error for a text that is not a valid size.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "`{0}` is not a size; write bytes or a number with KiB, MiB, GiB, TiB (or kB, MB, GB, TB), for example 256MiB"
)]
pub struct ByteSizeError(String);

impl FromStr for ByteSize {
    type Err = ByteSizeError;

    fn from_str(text: &str) -> Result<ByteSize, ByteSizeError> {
        // K, M, G and T alone are binary units here, but decimal ones for the crate bytesize.
        let trimmed = text.trim();
        let is_short = trimmed.ends_with(|last: char| "KMGTPE".contains(last.to_ascii_uppercase()));
        match format!("{trimmed}{}", if is_short { "iB" } else { "" }).parse() {
            // The crate returns the largest number for a size that is too large.
            Ok(bytesize::ByteSize(bytes)) if bytes < u64::MAX => Ok(ByteSize(bytes)),
            _ => Err(ByteSizeError(text.to_owned())),
        }
    }
}

impl fmt::Display for ByteSize {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const NAMES: [&str; 7] = ["B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"];
        let power = (self.0.max(1).ilog2() / 10) as usize;
        let unit = 1u64 << (10 * power);
        let value = self.0 as f64 / unit as f64;
        // Show one decimal only for fractional values below 100, because three significant digits are enough.
        let digits = usize::from(value < 99.95 && !self.0.is_multiple_of(unit));
        f.pad(&format!("{value:.digits$} {}", NAMES[power]))
    }
}

impl<'de> Deserialize<'de> for ByteSize {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<ByteSize, D::Error> {
        struct Visitor;
        impl de::Visitor<'_> for Visitor {
            type Value = ByteSize;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a number of bytes or a size such as \"256MiB\"")
            }
            fn visit_u64<E: de::Error>(self, bytes: u64) -> Result<ByteSize, E> {
                Ok(ByteSize(bytes))
            }
            fn visit_i64<E: de::Error>(self, bytes: i64) -> Result<ByteSize, E> {
                u64::try_from(bytes).map(ByteSize).map_err(E::custom)
            }
            fn visit_str<E: de::Error>(self, text: &str) -> Result<ByteSize, E> {
                text.parse().map_err(E::custom)
            }
        }
        deserializer.deserialize_any(Visitor)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_parsed() {
        let table = [
            ("0", 0),
            ("4096", 4096),
            ("64KiB", 65536),
            ("64k", 65536),
            ("1.5GiB", 3 << 29),
            ("256 MiB", 256 << 20),
            ("2GB", 2_000_000_000),
            ("0.5kB", 500),
            ("4.35GB", 4_350_000_000),
            ("1KB", 1000),
            ("1m", 1 << 20),
            ("1M", 1 << 20),
            ("1mb", 1_000_000),
            (" 1.5 G ", 3 << 29),
            ("2T", 2 << 40),
            ("2TB", 2_000_000_000_000),
            ("7b", 7),
        ];
        for (text, bytes) in table {
            assert_eq!(text.parse(), Ok(ByteSize(bytes)), "{text}");
        }
        for text in ["", "MiB", "-1", "1,5G", "1,000", "1x", "1.5.5", "99999999999TiB", "16EiB", "1e3"] {
            assert!(text.parse::<ByteSize>().is_err(), "{text}");
        }
    }

    #[test]
    fn sizes_are_printed_with_a_unit() {
        let table = [
            (0, "0 B"),
            (1023, "1023 B"),
            (1 << 20, "1 MiB"),
            (1_500_000, "1.4 MiB"),
            (150_000_000, "143 MiB"),
        ];
        for (bytes, text) in table {
            assert_eq!(ByteSize(bytes).to_string(), text);
        }
        assert_eq!(ByteSize(u64::MAX).to_string(), "16.0 EiB");
    }
}
