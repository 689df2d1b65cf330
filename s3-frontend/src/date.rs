//! Dates as HTTP and S3 write them, from and to seconds since the Unix epoch. UTC only, no allocation, no clock.

use time::{Date, Month, Time, UtcDateTime};

const DAY_NAMES: [&str; 7] = ["Sun", "Mon", "Tue", "Wed", "Thu", "Fri", "Sat"];
const LONG_DAY_NAMES: [&str; 7] =
    ["Sunday", "Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday"];
const MONTH_NAMES: [&str; 12] =
    ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"];
/// 9999-12-31T23:59:59Z: the last second that fits four digits of year.
const SECONDS_MAX: i64 = 253_402_300_799;

/// Times outside the years 1970 to 9999 are clamped.
fn from_unix(seconds: i64) -> UtcDateTime {
    UtcDateTime::from_unix_timestamp(seconds.clamp(0, SECONDS_MAX)).unwrap_or(UtcDateTime::UNIX_EPOCH)
}

/// `None` where a field is out of its range. A leap second counts as the second before it.
fn to_unix(year: u16, month: u16, day: u16, [hour, minute, second]: [u16; 3]) -> Option<i64> {
    let small = |field: u16| u8::try_from(field).ok();
    let date = Date::from_calendar_date(year.into(), Month::try_from(small(month)?).ok()?, small(day)?);
    let second = if second == 60 { 59 } else { second };
    let time = Time::from_hms(small(hour)?, small(minute)?, small(second)?);
    Some(UtcDateTime::new(date.ok()?, time.ok()?).unix_timestamp())
}

/// A date as text, without an allocation.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct DateText<const N: usize>([u8; N]);

impl<const N: usize> DateText<N> {
    pub(crate) fn as_str(&self) -> &str {
        // Only ASCII digits, names and punctuation are ever written below.
        std::str::from_utf8(&self.0).unwrap_or_default()
    }
    pub(crate) fn as_bytes(&self) -> &[u8] {
        &self.0
    }
}

impl<const N: usize> std::fmt::Display for DateText<N> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.as_str())
    }
}

impl<const N: usize> std::fmt::Debug for DateText<N> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.as_str())
    }
}

fn digits(out: &mut [u8], value: impl Into<i32>) {
    let mut value = value.into();
    for digit in out.iter_mut().rev() {
        *digit = b'0' + (value % 10) as u8;
        value /= 10;
    }
}

/// `Sun, 06 Nov 1994 08:49:37 GMT`: `Date`, `Last-Modified`. The engine counts time in `u64`, the signatures of requests in `i64`.
pub(crate) fn imf_fixdate(unix_seconds: impl TryInto<i64>) -> DateText<29> {
    let time = from_unix(unix_seconds.try_into().unwrap_or(i64::MAX));
    let (year, month, day) = time.to_calendar_date();
    let mut text = *b"Sun, 06 Nov 1994 08:49:37 GMT";
    text[0..3].copy_from_slice(DAY_NAMES[time.weekday().number_days_from_sunday() as usize].as_bytes());
    digits(&mut text[5..7], day);
    text[8..11].copy_from_slice(MONTH_NAMES[month as usize - 1].as_bytes());
    digits(&mut text[12..16], year);
    digits(&mut text[17..19], time.hour());
    digits(&mut text[20..22], time.minute());
    digits(&mut text[23..25], time.second());
    DateText(text)
}

/// `2009-10-12T17:50:30.000Z`: dates inside XML and JSON.
pub(crate) fn iso8601_millis(unix_millis: impl TryInto<i64>) -> DateText<24> {
    let unix_millis = unix_millis.try_into().unwrap_or(i64::MAX);
    let time = from_unix(unix_millis.div_euclid(1000));
    let (year, month, day) = time.to_calendar_date();
    let mut text = *b"2009-10-12T17:50:30.000Z";
    digits(&mut text[0..4], year);
    digits(&mut text[5..7], month as u8);
    digits(&mut text[8..10], day);
    digits(&mut text[11..13], time.hour());
    digits(&mut text[14..16], time.minute());
    digits(&mut text[17..19], time.second());
    digits(&mut text[20..23], unix_millis.rem_euclid(1000) as i32);
    DateText(text)
}

/// `20130524T000000Z`: dates inside signatures.
pub(crate) fn amz_date(unix_seconds: i64) -> DateText<16> {
    let time = from_unix(unix_seconds);
    let (year, month, day) = time.to_calendar_date();
    let mut text = *b"20130524T000000Z";
    digits(&mut text[0..4], year);
    digits(&mut text[4..6], month as u8);
    digits(&mut text[6..8], day);
    digits(&mut text[9..11], time.hour());
    digits(&mut text[11..13], time.minute());
    digits(&mut text[13..15], time.second());
    DateText(text)
}

fn number(text: &[u8]) -> Option<u16> {
    if text.is_empty() || text.len() > 4 || !text.iter().all(u8::is_ascii_digit) {
        return None;
    }
    Some(text.iter().fold(0, |n, digit| n * 10 + u16::from(digit - b'0')))
}

/// Parses `20130524T000000Z`.
pub(crate) fn parse_amz_date(text: &str) -> Option<i64> {
    let text = text.as_bytes();
    if text.len() != 16 || text[8] != b'T' || text[15] != b'Z' {
        return None;
    }
    let clock = [number(&text[9..11])?, number(&text[11..13])?, number(&text[13..15])?];
    to_unix(number(&text[0..4])?, number(&text[4..6])?, number(&text[6..8])?, clock)
}

/// Parses `2009-10-12T17:50:30Z`, with or without a fraction of the second, and with `+02:00` in place of the `Z`. In Unix milliseconds.
pub(crate) fn parse_iso8601_millis(text: &str) -> Option<i64> {
    let (local, zone) = text.split_at_checked(text.rfind(['Z', '+', '-'])?)?;
    let (seconds, fraction) = local.split_once('.').unwrap_or((local, "0"));
    let compact: String = seconds.chars().filter(|char| !"-:".contains(*char)).collect();
    if fraction.is_empty() || !fraction.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let millis = i64::from(number(&format!("{fraction:0<3}").as_bytes()[..3])?);
    Some((parse_amz_date(&format!("{compact}Z"))? - zone_seconds(zone)?) * 1000 + millis)
}

/// The offset of `+02:00` from UTC, in seconds.
fn zone_seconds(zone: &str) -> Option<i64> {
    let (sign, offset) = match zone.split_at_checked(1)? {
        ("Z", "") => return Some(0),
        ("+", offset) => (1, offset),
        (_, offset) => (-1, offset),
    };
    let (hours, minutes) = offset.split_once(':')?;
    let (hours, minutes) = (number(hours.as_bytes())?, number(minutes.as_bytes())?);
    (hours < 24 && minutes < 60).then(|| sign * (i64::from(hours) * 3600 + i64::from(minutes) * 60))
}

/// Parses the three forms that RFC 9110 demands: IMF-fixdate, RFC 850 and asctime.
pub(crate) fn parse_http_date(text: &str) -> Option<i64> {
    let mut words = text.split_ascii_whitespace();
    let first = words.next()?;
    let unix_seconds = match first.strip_suffix(',') {
        Some(name) if DAY_NAMES.contains(&name) => {
            let day = number(words.next()?.as_bytes())?;
            let month = month_number(words.next()?)?;
            let year = number(words.next()?.as_bytes())?;
            let clock = clock(words.next()?)?;
            is_utc(words.next()?)?;
            to_unix(year, month, day, clock)
        }
        Some(name) if LONG_DAY_NAMES.contains(&name) => {
            let mut date = words.next()?.split('-');
            let day = number(date.next()?.as_bytes())?;
            let month = month_number(date.next()?)?;
            // Two digits of year: this century up to 69, as every date that S3 knows is after 2005.
            let year = match number(date.next()?.as_bytes())? {
                year @ 0..=69 => 2000 + year,
                year @ 70..=99 => 1900 + year,
                year => year,
            };
            let clock = clock(words.next()?)?;
            is_utc(words.next()?)?;
            to_unix(year, month, day, clock)
        }
        None if DAY_NAMES.contains(&first) => {
            let month = month_number(words.next()?)?;
            let day = number(words.next()?.as_bytes())?;
            let clock = clock(words.next()?)?;
            to_unix(number(words.next()?.as_bytes())?, month, day, clock)
        }
        _ => return None,
    };
    if words.next().is_some() { None } else { unix_seconds }
}

fn month_number(name: &str) -> Option<u16> {
    MONTH_NAMES.iter().position(|month| *month == name).map(|index| index as u16 + 1)
}

fn clock(text: &str) -> Option<[u16; 3]> {
    let mut parts = text.split(':');
    let mut next = || number(parts.next()?.as_bytes());
    let time = [next()?, next()?, next()?];
    if parts.next().is_some() { None } else { Some(time) }
}

fn is_utc(zone: &str) -> Option<()> {
    matches!(zone, "GMT" | "UTC" | "+0000" | "-0000").then_some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_are_written_as_the_standards_show_them() {
        assert_eq!(imf_fixdate(784_111_777).as_str(), "Sun, 06 Nov 1994 08:49:37 GMT");
        assert_eq!(imf_fixdate(0).as_str(), "Thu, 01 Jan 1970 00:00:00 GMT");
        assert_eq!(imf_fixdate(951_782_400).as_str(), "Tue, 29 Feb 2000 00:00:00 GMT");
        assert_eq!(imf_fixdate(-5).as_str(), "Thu, 01 Jan 1970 00:00:00 GMT");
        assert_eq!(imf_fixdate(i64::MAX).as_str(), "Fri, 31 Dec 9999 23:59:59 GMT");
        assert_eq!(iso8601_millis(1_255_369_830_042_u64).as_str(), "2009-10-12T17:50:30.042Z");
        assert_eq!(amz_date(1_369_353_600).as_str(), "20130524T000000Z");
    }

    #[test]
    fn the_three_http_forms_are_one_moment() {
        for text in
            ["Sun, 06 Nov 1994 08:49:37 GMT", "Sunday, 06-Nov-94 08:49:37 GMT", "Sun Nov  6 08:49:37 1994"]
        {
            assert_eq!(parse_http_date(text), Some(784_111_777), "{text}");
        }
    }

    #[test]
    fn dates_of_documents_keep_their_milliseconds() {
        for (text, expected) in [
            ("2009-10-12T17:50:30Z", Some(0)),
            ("2009-10-12T17:50:30.042Z", Some(42)),
            ("2009-10-12T17:50:30.5Z", Some(500)),
            ("2009-10-12T17:50:30.123456789Z", Some(123)),
            ("2009-10-12T19:50:30.1+02:00", Some(100)),
            ("2009-10-12T12:20:30-05:30", Some(0)),
            ("2009-10-12T17:50:30", None),
            ("2009-10-12T17:50:30.Z", None),
            ("2009-10-12T17:50:30.1aZ", None),
            ("2009-10-12T17:50:30+2", None),
            ("2009-10-12T17:50:30Zx", None),
            ("2009-10-12", None),
        ] {
            let expected = expected.map(|millis| 1_255_369_830_000 + millis);
            assert_eq!(parse_iso8601_millis(text), expected, "{text}");
        }
    }

    #[test]
    fn invalid_dates_are_none() {
        for text in [
            "",
            "Sun",
            "Sun, 06 Nov 1994 08:49:37",
            "Sun, 31 Feb 1994 08:49:37 GMT",
            "Sun, 06 Nov 1994 24:49:37 GMT",
            "Sun, 06 Nov 1994 08:49:37 CET",
            "Sun, 06 Nov 1994 08:49:37 GMT x",
            "2009-10-12T17:50:30.000Z",
            "Sun, 06 Nov 99999 08:49:37 GMT",
        ] {
            assert_eq!(parse_http_date(text), None, "{text}");
        }
        for text in ["20130524T000000", "20130524t000000Z", "2013052aT000000Z", "20131324T000000Z"] {
            assert_eq!(parse_amz_date(text), None, "{text}");
        }
    }

    proptest::proptest! {
        #[test]
        fn every_second_survives_the_round_trip(seconds in 0..=SECONDS_MAX) {
            proptest::prop_assert_eq!(parse_http_date(imf_fixdate(seconds).as_str()), Some(seconds));
            proptest::prop_assert_eq!(parse_amz_date(amz_date(seconds).as_str()), Some(seconds));
        }

        #[test]
        fn no_text_breaks_the_parsers(text in ".{0,40}") {
            let _ = parse_http_date(&text);
            let _ = parse_amz_date(&text);
            let _ = parse_iso8601_millis(&text);
        }
    }
}
