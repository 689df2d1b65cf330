//! The values of a request's condition keys, and their conversion to the types that policies compare.

use buckets_text::date::{parse_rfc3339, rfc3339};
use std::borrow::Cow;
use std::net::IpAddr;

/// One value of a condition key. Each operator converts the value to the type that it compares:
/// `NumericLessThan` parses text as a number, and `StringLike` formats a number as text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Value<'a> {
    /// Any value that was received as text.
    Text(&'a str),
    /// A whole number.
    Number(i64),
    /// A point in time, in Unix milliseconds.
    Date(i64),
    /// An IP address.
    Address(IpAddr),
    /// True or false.
    Flag(bool),
}

impl<'a> Value<'a> {
    pub(crate) fn text(self) -> Cow<'a, str> {
        match self {
            Value::Text(text) => Cow::Borrowed(text),
            Value::Flag(flag) => Cow::Borrowed(if flag { "true" } else { "false" }),
            Value::Number(number) => Cow::Owned(number.to_string()),
            // A dual-stack socket reports IPv4 addresses as IPv4-mapped IPv6 addresses, so convert them back.
            Value::Address(address) => Cow::Owned(address.to_canonical().to_string()),
            Value::Date(millis) => {
                Cow::Owned(rfc3339(millis.div_euclid(1000).saturating_mul(1000)).unwrap_or_default())
            }
        }
    }

    pub(crate) fn number(self) -> Option<f64> {
        match self {
            Value::Number(number) => Some(number as f64),
            Value::Date(millis) => Some(millis as f64 / 1000.0),
            Value::Text(text) => parse_number(text),
            Value::Address(_) | Value::Flag(_) => None,
        }
    }

    /// Converts the value to a date in Unix milliseconds.
    pub(crate) fn date(self) -> Option<i64> {
        match self {
            Value::Date(millis) => Some(millis),
            Value::Number(seconds) => seconds.checked_mul(1000),
            Value::Text(text) => parse_date(text),
            Value::Address(_) | Value::Flag(_) => None,
        }
    }

    pub(crate) fn address(self) -> Option<IpAddr> {
        match self {
            Value::Address(address) => Some(address),
            Value::Text(text) => text.parse().ok(),
            _ => None,
        }
    }

    pub(crate) fn flag(self) -> Option<bool> {
        match self {
            Value::Flag(flag) => Some(flag),
            Value::Text(text) => parse_flag(text),
            _ => None,
        }
    }
}

pub(crate) fn parse_number(text: &str) -> Option<f64> {
    text.parse().ok().filter(|number: &f64| number.is_finite())
}

pub(crate) fn parse_flag(text: &str) -> Option<bool> {
    match text {
        _ if text.eq_ignore_ascii_case("true") => Some(true),
        _ if text.eq_ignore_ascii_case("false") => Some(false),
        _ => None,
    }
}

/// Parses a date and returns it in Unix milliseconds. Accepts Unix seconds and the formats of
/// <https://www.w3.org/TR/NOTE-datetime>, from `2024` to `2024-07-01T10:20:30.5+02:00`. A date without a time
/// zone is in UTC.
pub(crate) fn parse_date(text: &str) -> Option<i64> {
    if text.len() != 4 && text.bytes().all(|byte| byte.is_ascii_digit()) {
        return text.parse::<i64>().ok()?.checked_mul(1000);
    }
    let (date, clock) = text.split_once('T').unwrap_or((text, "00:00:00Z"));
    let date = match date.len() {
        4 => format!("{date}-01-01"),
        7 => format!("{date}-01"),
        _ => date.to_owned(),
    };
    let (clock, zone) = clock.split_at(clock.find(['Z', '+', '-']).unwrap_or(clock.len()));
    let seconds = if clock.len() == 5 { ":00" } else { "" };
    let zone = if zone.is_empty() { "Z" } else { zone };
    let (clock, fraction) = clock.split_once('.').unwrap_or((clock, "0"));
    // jiff reads more forms of ISO 8601, with which more values would satisfy a condition.
    let shape = format!("{date}T{clock}{seconds}{zone}").replace(|sign: char| sign.is_ascii_digit(), "0");
    let is_valid = matches!(shape.strip_prefix("0000-00-00T00:00:00"), Some("Z" | "+00:00" | "-00:00"))
        && fraction.bytes().all(|byte| byte.is_ascii_digit())
        && zone.get(1..3).is_none_or(|hours| hours < "24");
    is_valid.then(|| parse_rfc3339(&format!("{date}T{clock}{seconds}.{fraction:.3}{zone}")))?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_are_read_in_all_documented_forms() {
        for (text, expected) in [
            ("2024", Some(1_704_067_200_000)),
            ("2024-07", Some(1_719_792_000_000)),
            ("2024-07-01", Some(1_719_792_000_000)),
            ("2024-07-01T10:20Z", Some(1_719_829_200_000)),
            ("2024-07-01T10:20:30Z", Some(1_719_829_230_000)),
            ("2024-07-01T10:20:30", Some(1_719_829_230_000)),
            ("2024-07-01T12:20:30.5+02:00", Some(1_719_829_230_500)),
            ("2024-07-01T10:20:30.0019999999999Z", Some(1_719_829_230_001)),
            ("9999-12-31T23:59:59Z", Some(253_402_300_799_000)),
            ("1719829230", Some(1_719_829_230_000)),
            ("0", Some(0)),
            ("", None),
            ("yesterday", None),
            ("2024-13-01", None),
            ("2024-07-01T", None),
            ("2024-07-01T10Z", None),
            ("20240701T102030Z", None),
            ("2024-07-01T10:20:30.Z", None),
            ("2024-07-01T10:20:30.123xZ", None),
            ("2024-07-01T10:20:30+02", None),
            ("2024-07-01T10:20:30+24:00", None),
            ("2024-07-01T10:20:30Z[UTC]", None),
            ("99999999999999999999", None),
        ] {
            assert_eq!(parse_date(text), expected, "{text}");
        }
    }

    #[test]
    fn values_convert_between_types() {
        assert_eq!(Value::Date(1_719_829_230_500).text(), "2024-07-01T10:20:30Z");
        assert_eq!(Value::Date(1_719_829_230_500).number(), Some(1_719_829_230.5));
        assert_eq!(Value::Number(7).text(), "7");
        assert_eq!(Value::Text("7.5").number(), Some(7.5));
        assert_eq!(Value::Text("NaN").number(), None);
        assert_eq!(Value::Text("True").flag(), Some(true));
        assert_eq!(Value::Text("::1").address(), Some(IpAddr::from([0, 0, 0, 0, 0, 0, 0, 1])));
    }
}
