//! Converts between the date formats of HTTP and S3 and seconds since the Unix epoch. Output is always in UTC
//! and needs no allocation. Nothing here reads the clock.

use jiff::SignedDuration;
use jiff::civil::DateTime;

const DAY_NAMES: [&str; 7] = ["Sun", "Mon", "Tue", "Wed", "Thu", "Fri", "Sat"];
const LONG_DAY_NAMES: [&str; 7] =
    ["Sunday", "Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday"];
const MONTH_NAMES: [&str; 12] =
    ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"];
/// Time zone names accepted in RFC 822 dates, with their offsets from UTC in hours.
const ZONE_HOURS: [(&str, i64); 12] = [
    ("GMT", 0),
    ("UTC", 0),
    ("UT", 0),
    ("Z", 0),
    ("EDT", -4),
    ("EST", -5),
    ("CDT", -5),
    ("CST", -6),
    ("MDT", -6),
    ("MST", -7),
    ("PDT", -7),
    ("PST", -8),
];
/// 9999-12-31T23:59:59Z, the last second with a four-digit year.
const SECONDS_MAX: i64 = 253_402_300_799;
/// Civil times are counted from here, because `jiff::Timestamp` ends one day before [`SECONDS_MAX`].
const EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);

/// Times outside the years 1970 to 9999 are clamped.
pub(crate) fn from_unix(seconds: i64) -> DateTime {
    EPOCH.saturating_add(SignedDuration::from_secs(seconds.clamp(0, SECONDS_MAX)))
}

/// Converts a UTC date and time to Unix seconds. Returns `None` if a field is out of range. A leap second
/// counts as the preceding second.
fn to_unix(year: u16, month: u16, day: u16, [hour, minute, second]: [u16; 3]) -> Option<i64> {
    let small = |field: u16| i8::try_from(field).ok();
    let second = small(if second == 60 { 59 } else { second })?;
    let time = DateTime::new(
        year.try_into().ok()?,
        small(month)?,
        small(day)?,
        small(hour)?,
        small(minute)?,
        second,
        0,
    );
    Some(time.ok()?.duration_since(EPOCH).as_secs())
}

/// A date as text, without an allocation.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct DateText<const N: usize>([u8; N]);

impl<const N: usize> DateText<N> {
    pub fn as_str(&self) -> &str {
        // The formatting functions write only ASCII, so this conversion cannot fail.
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

/// Formats a time like `Sun, 06 Nov 1994 08:49:37 GMT`, for `Date` and `Last-Modified`. The argument is
/// generic because the engine uses `u64` for times and request signatures use `i64`.
pub(crate) fn imf_fixdate(unix_seconds: impl TryInto<i64>) -> DateText<29> {
    let time = from_unix(unix_seconds.try_into().unwrap_or(i64::MAX));
    let mut text = *b"Sun, 06 Nov 1994 08:49:37 GMT";
    text[0..3].copy_from_slice(DAY_NAMES[time.weekday().to_sunday_zero_offset() as usize].as_bytes());
    digits(&mut text[5..7], time.day());
    text[8..11].copy_from_slice(MONTH_NAMES[time.month() as usize - 1].as_bytes());
    digits(&mut text[12..16], time.year());
    digits(&mut text[17..19], time.hour());
    digits(&mut text[20..22], time.minute());
    digits(&mut text[23..25], time.second());
    DateText(text)
}

/// Formats a time like `2009-10-12T17:50:30.000Z`, for XML and JSON.
pub fn iso8601_millis(unix_millis: impl TryInto<i64>) -> DateText<24> {
    let unix_millis = unix_millis.try_into().unwrap_or(i64::MAX);
    let time = from_unix(unix_millis.div_euclid(1000));
    let mut text = *b"2009-10-12T17:50:30.000Z";
    digits(&mut text[0..4], time.year());
    digits(&mut text[5..7], time.month());
    digits(&mut text[8..10], time.day());
    digits(&mut text[11..13], time.hour());
    digits(&mut text[14..16], time.minute());
    digits(&mut text[17..19], time.second());
    digits(&mut text[20..23], unix_millis.rem_euclid(1000) as i32);
    DateText(text)
}

/// Formats a time like `20130524T000000Z`, for signatures.
pub(crate) fn amz_date(unix_seconds: i64) -> DateText<16> {
    let time = from_unix(unix_seconds);
    let mut text = *b"20130524T000000Z";
    digits(&mut text[0..4], time.year());
    digits(&mut text[4..6], time.month());
    digits(&mut text[6..8], time.day());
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

/// Parses ISO 8601, such as `2009-10-12T17:50:30.5+02:00`, into Unix milliseconds. A missing zone means UTC.
/// The fraction, the seconds or the whole time of day may be omitted, and default to zero.
pub fn parse_iso8601_millis(text: &str) -> Option<i64> {
    let only_day = (text.len() == "2009-10-12".len()).then_some((text, "00:00"));
    let (day, time) = text.split_once(['T', 't']).or(only_day)?;
    let (clock, zone) = time.split_at(time.find(['Z', 'z', '+', '-']).unwrap_or(time.len()));
    let (clock, fraction) = match clock.split_once(['.', ',']) {
        Some((clock, fraction)) => (clock.replace(':', ""), fraction),
        None if clock.len() == "17:50".len() => (clock.replace(':', "") + "00", "0"),
        None => (clock.replace(':', ""), "0"),
    };
    if fraction.is_empty() || !fraction.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let millis = i64::from(number(&format!("{fraction:0<3}").as_bytes()[..3])?);
    let local = parse_amz_date(&format!("{}T{clock}Z", day.replace('-', "")))?;
    let offset = if zone.is_empty() { 0 } else { zone_seconds(zone)? };
    Some((local - offset) * 1000 + millis)
}

/// Parses a time zone into its offset from UTC, in seconds. Accepts `+02:00`, `+0200`, `+02`, an RFC 822 zone
/// name, and Java's `GMT+02:00`.
fn zone_seconds(zone: &str) -> Option<i64> {
    let (name, offset) = zone.split_at(zone.find(['+', '-']).unwrap_or(zone.len()));
    let named = ZONE_HOURS.iter().find(|(known, _)| known.eq_ignore_ascii_case(name));
    let named = named.map(|(_, hours)| hours * 3600);
    let Some((sign, offset)) = offset.split_at_checked(1) else { return named };
    if !name.is_empty() && named != Some(0) {
        return None;
    }
    let (hours, minutes) = match offset.split_once(':') {
        Some(both) => both,
        None if offset.len() == 2 => (offset, "0"),
        None if offset.len() == 4 => offset.split_at_checked(2)?,
        None => return None,
    };
    let hours = number(hours.as_bytes())?;
    let minutes = number(minutes.as_bytes())?;
    let seconds = i64::from(hours) * 3600 + i64::from(minutes) * 60;
    (hours < 24 && minutes < 60).then_some(if sign == "-" { -seconds } else { seconds })
}

/// Parses the three date formats that RFC 9110 requires (IMF-fixdate, RFC 850 and asctime). Like AWS, it also
/// accepts the zones and short forms of RFC 822.
pub fn parse_http_date(text: &str) -> Option<i64> {
    // Old browsers add `; length=...` to `If-Modified-Since`.
    let text = text.split(';').next()?;
    let mut words = text.split([' ', '\t', ',']).filter(|word| !word.is_empty()).peekable();
    words.next_if(|word| DAY_NAMES.iter().chain(&LONG_DAY_NAMES).any(|name| name.eq_ignore_ascii_case(word)));
    let first = words.next()?;
    let (day, month, year, time, zone) = if month_number(first).is_some() {
        let day = words.next()?;
        let time = words.next()?;
        let year = words.next()?;
        (day, first, year, time, "GMT")
    } else if let Some((day, rest)) = first.split_once('-') {
        let (month, year) = rest.split_once('-')?;
        (day, month, year, words.next()?, words.next()?)
    } else {
        (first, words.next()?, words.next()?, words.next()?, words.next()?)
    };
    // Two-digit years 00 to 69 mean 2000 to 2069, not 1900 to 1969, because no date in S3 is earlier
    // than 2006.
    let year = match (number(year.as_bytes())?, year.len()) {
        (year @ 0..=69, 2) => 2000 + year,
        (year, 2) => 1900 + year,
        (year, _) => year,
    };
    let local = to_unix(year, month_number(month)?, number(day.as_bytes())?, clock(time)?)?;
    if words.next().is_some() { None } else { Some(local - zone_seconds(zone)?) }
}

/// Parses an HTTP date or an ISO 8601 date into Unix seconds. SDKs have sent either format in headers that
/// are defined to use only one.
pub(crate) fn parse_any_date(text: &str) -> Option<i64> {
    parse_http_date(text).or_else(|| Some(parse_iso8601_millis(text)?.div_euclid(1000)))
}

fn month_number(name: &str) -> Option<u16> {
    MONTH_NAMES.iter().position(|month| month.eq_ignore_ascii_case(name)).map(|index| index as u16 + 1)
}

fn clock(text: &str) -> Option<[u16; 3]> {
    let mut parts = text.split(':');
    let mut next = || number(parts.next()?.as_bytes());
    let time = [next()?, next()?, next()?];
    if parts.next().is_some() { None } else { Some(time) }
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
    fn the_spellings_of_older_clients_are_the_same_moment() {
        for text in [
            "Sun, 6 Nov 1994 8:49:37 UTC",
            "06 Nov 94 08:49:37 GMT",
            "sun, 06 nov 1994 08:49:37 gmt",
            "Sun, 06 Nov 1994 09:49:37 +0100",
            "Sun, 06 Nov 1994 00:49:37 PST",
            "Sun, 06 Nov 1994 03:19:37 GMT-05:30",
            "Sun, 06-Nov-1994 08:49:37 GMT",
            "Sun, 06 Nov 1994 08:49:37 GMT; length=5",
            "1994-11-06T08:49:37.900Z",
            "19941106T084937Z",
        ] {
            assert_eq!(parse_any_date(text), Some(784_111_777), "{text}");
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
            ("2009-10-12T17:50:30", Some(0)),
            ("2009-10-12T17:50:30.042", Some(42)),
            ("2009-10-12t17:50:30,5z", Some(500)),
            ("2009-10-12T19:50:30+0200", Some(0)),
            ("2009-10-12T15:50:30-02", Some(0)),
            ("20091012T175030Z", Some(0)),
            ("2009-10-12T17:50Z", Some(-30_000)),
            ("2009-10-12 17:50:30Z", None),
            ("2009-10-12T17:50:30.Z", None),
            ("2009-10-12T17:50:30.1aZ", None),
            ("2009-10-12T17:50:30+2", None),
            ("2009-10-12T17:50:30Zx", None),
            ("2009-10-12", Some(-64_230_000)),
            ("20091012", None),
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
