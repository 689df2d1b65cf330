//! Points in time, as Amazon Ion writes them: from `2007T` to `2007-02-23T12:14:33.079-08:00`.

mod pattern;

pub(crate) use pattern::format;

use jiff::civil::{Date, DateTime, Time};
use jiff::tz::Offset;
use jiff::{SignedDuration, Span};
use std::fmt::{self, Display, Formatter};

/// Civil times are counted from here, because `jiff::Timestamp` lacks the last day of the year 9999.
const EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Unit {
    Year,
    Month,
    Day,
    Hour,
    Minute,
    Second,
    /// The hours of the time zone offset, valid only in `EXTRACT`.
    ZoneHour,
    ZoneMinute,
}

impl Unit {
    pub(crate) fn named(name: &str) -> Option<Unit> {
        let all = [
            ("YEAR", Unit::Year),
            ("MONTH", Unit::Month),
            ("DAY", Unit::Day),
            ("HOUR", Unit::Hour),
            ("MINUTE", Unit::Minute),
            ("SECOND", Unit::Second),
            ("TIMEZONE_HOUR", Unit::ZoneHour),
            ("TIMEZONE_MINUTE", Unit::ZoneMinute),
        ];
        all.into_iter().find(|(known, _)| known.eq_ignore_ascii_case(name)).map(|(_, unit)| unit)
    }

    /// Returns the unit's length in seconds, or `None` for a unit without a fixed length, such as a month.
    fn seconds(self) -> Option<i64> {
        match self {
            Unit::Day => Some(86_400),
            Unit::Hour => Some(3600),
            Unit::Minute => Some(60),
            Unit::Second => Some(1),
            _ => None,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Timestamp {
    /// The date and the time of day at `offset`.
    time: DateTime,
    offset: Offset,
    /// The smallest unit that appears in the timestamp's text form.
    precision: Unit,
    /// Whether the UTC offset is known. A date has no offset, and a time computed from a date is written with
    /// the unknown offset, `-00:00`.
    has_offset: bool,
}

/// The unparsed remainder of a timestamp's text.
struct Rest<'a>(&'a [u8]);

impl Rest<'_> {
    fn skip(&mut self, any: &[u8]) -> bool {
        let is_there = self.0.first().is_some_and(|byte| any.contains(byte));
        self.0 = &self.0[usize::from(is_there)..];
        is_there
    }

    fn number(&mut self, digits: usize) -> Option<u32> {
        let (number, rest) =
            self.0.split_at_checked(digits).filter(|(number, _)| number.iter().all(u8::is_ascii_digit))?;
        self.0 = rest;
        Some(number.iter().fold(0, |sum, digit| sum * 10 + u32::from(digit - b'0')))
    }

    fn two_digits(&mut self) -> Option<i8> {
        self.number(2).map(|number| number as i8)
    }

    fn time(&mut self) -> Option<(Time, Offset, Unit)> {
        let hour = self.two_digits()?;
        let minute = self.skip(b":").then(|| self.two_digits())??;
        let mut second = 0;
        let mut nanos = 0;
        let mut precision = Unit::Minute;
        if self.skip(b":") {
            (second, precision) = (self.two_digits()?, Unit::Second);
            if self.skip(b".") {
                let count = self.0.iter().take_while(|byte| byte.is_ascii_digit()).count();
                nanos = self.number(count.clamp(1, 9))? * 10_u32.pow(9 - count.min(9) as u32);
                self.0 = &self.0[count.saturating_sub(9)..];
            }
        }
        let sign = if self.0.starts_with(b"-") { -1 } else { 1 };
        let mut offset = Offset::UTC;
        if !self.skip(b"Zz") && self.skip(b"+-") {
            let hours = self.two_digits()?;
            let minutes = if self.skip(b":") || !self.0.is_empty() { self.two_digits()? } else { 0 };
            let seconds = (minutes < 60).then_some(i32::from(hours) * 3600 + i32::from(minutes) * 60)?;
            offset = Offset::from_seconds(sign * seconds).ok()?;
        }
        Some((Time::new(hour, minute, second, nanos as i32).ok()?, offset, precision))
    }
}

impl Timestamp {
    /// Parses a timestamp in Amazon Ion's format. Also accepts a space before the time, and a missing offset
    /// (meaning UTC), as databases write them.
    pub(crate) fn parse(text: &str) -> Option<Timestamp> {
        let mut rest = Rest(text.trim_ascii().as_bytes());
        let year = rest.number(4)?;
        let mut month = 1;
        let mut day = 1;
        let mut precision = Unit::Year;
        if rest.skip(b"-") {
            (month, precision) = (rest.two_digits()?, Unit::Month);
            if rest.skip(b"-") {
                (day, precision) = (rest.two_digits()?, Unit::Day);
            }
        }
        let mut time = Time::midnight();
        let mut offset = Offset::UTC;
        let has_mark = rest.skip(b"Tt ");
        if has_mark && precision == Unit::Day && !rest.0.is_empty() {
            (time, offset, precision) = rest.time()?;
        }
        let date = Date::new(year as i16, month, day).ok()?;
        let is_whole = rest.0.is_empty() && (has_mark || precision == Unit::Day);
        is_whole.then_some(Timestamp {
            time: date.to_datetime(time),
            offset,
            precision,
            has_offset: precision > Unit::Day,
        })
    }

    /// Creates a timestamp from Unix nanoseconds. Returns `None` unless the time is in the years 1 to 9999.
    pub(crate) fn of_unix_nanos(nanos: i128, precision: Unit) -> Option<Timestamp> {
        let since_epoch =
            SignedDuration::new((nanos / 1_000_000_000).try_into().ok()?, (nanos % 1_000_000_000) as i32);
        let time = EPOCH.checked_add(since_epoch).ok().filter(|time| time.year() > 0)?;
        Some(Timestamp { time, offset: Offset::UTC, precision, has_offset: precision > Unit::Day })
    }

    pub(crate) fn unix_nanos(self) -> i128 {
        (self.time.duration_since(EPOCH) - SignedDuration::from_secs(self.offset.seconds().into())).as_nanos()
    }

    pub(crate) fn part(self, unit: Unit) -> i64 {
        let time = self.time;
        match unit {
            Unit::Year => time.year().into(),
            Unit::Month => time.month().into(),
            Unit::Day => time.day().into(),
            Unit::Hour => time.hour().into(),
            Unit::Minute => time.minute().into(),
            Unit::Second => time.second().into(),
            Unit::ZoneHour => (self.offset.seconds() / 3600).into(),
            Unit::ZoneMinute => (self.offset.seconds() / 60 % 60).into(),
        }
    }

    fn months(self) -> i64 {
        self.part(Unit::Year) * 12 + self.part(Unit::Month) - 1
    }

    /// Adds `count` units to the timestamp. If the day does not exist in the resulting month, the month's
    /// last day is used.
    pub(crate) fn add(self, count: i64, unit: Unit) -> Option<Timestamp> {
        let time = match unit.seconds() {
            Some(seconds) => {
                self.time.checked_add(SignedDuration::from_secs(count.checked_mul(seconds)?)).ok()?
            }
            None => {
                let months = count.checked_mul(if unit == Unit::Year { 12 } else { 1 })?;
                self.time.checked_add(Span::new().try_months(months).ok()?).ok()?
            }
        };
        (time.year() > 0).then_some(Timestamp { time, precision: self.precision.max(unit), ..self })
    }

    /// Returns the number of whole units from `self` to `later`.
    pub(crate) fn until(self, later: Timestamp, unit: Unit) -> Option<i64> {
        if let Some(seconds) = unit.seconds() {
            return ((later.unix_nanos() - self.unix_nanos()) / (i128::from(seconds) * 1_000_000_000))
                .try_into()
                .ok();
        }
        let shift = SignedDuration::from_secs((self.offset.seconds() - later.offset.seconds()).into());
        let later = Timestamp { time: later.time.checked_add(shift).ok()?, offset: self.offset, ..later };
        let months = later.months() - self.months();
        let within = |of: Timestamp| (of.time.day(), of.time.time());
        let is_short = within(later).cmp(&within(self)) as i64 == -months.signum();
        Some((months - if is_short { months.signum() } else { 0 }) / if unit == Unit::Year { 12 } else { 1 })
    }

    /// Returns the number of years or months from `self` to `later` as MinIO counts them: years ignore the
    /// time of day, and months also ignore the day of the month.
    pub(crate) fn until_by_date(self, later: Timestamp, unit: Unit) -> i64 {
        if later.unix_nanos() < self.unix_nanos() {
            return -later.until_by_date(self, unit);
        }
        let months = later.months() - self.months();
        if unit == Unit::Month {
            months
        } else {
            (months - i64::from(later.time.day() < self.time.day())) / 12
        }
    }

    /// Formats the timestamp as MinIO does, omitting trailing components that have their default values.
    pub(crate) fn shortest_text(self) -> String {
        let time = self.time;
        let pattern = if time.subsec_nanosecond() > 0 {
            let digits = format!("{:09}", time.subsec_nanosecond()).trim_end_matches('0').len();
            &format!("yyyy-MM-dd'T'HH:mm:ss.{}XXX", "S".repeat(digits))
        } else if time.second() > 0 {
            "yyyy-MM-dd'T'HH:mm:ssXXX"
        } else if time.time() != Time::midnight() || self.offset != Offset::UTC {
            "yyyy-MM-dd'T'HH:mmXXX"
        } else if time.day() > 1 {
            "yyyy-MM-dd'T'"
        } else if time.month() != 1 {
            "yyyy-MM'T'"
        } else {
            "yyyy'T'"
        };
        format(self, pattern).unwrap_or_else(|_| self.to_string())
    }
}

impl Display for Timestamp {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        let pattern = match (self.precision, self.time.subsec_nanosecond()) {
            (Unit::Year, _) => "yyyy'T'",
            (Unit::Month, _) => "yyyy-MM'T'",
            (Unit::Day, _) => "yyyy-MM-dd",
            (Unit::Hour | Unit::Minute, _) if !self.has_offset => "yyyy-MM-dd'T'HH:mm-00:00",
            _ if !self.has_offset => "yyyy-MM-dd'T'HH:mm:ss-00:00",
            (Unit::Hour | Unit::Minute, _) => "yyyy-MM-dd'T'HH:mmXXX",
            (_, 0) => "yyyy-MM-dd'T'HH:mm:ssXXX",
            (_, nanos) if nanos % 1_000_000 == 0 => "yyyy-MM-dd'T'HH:mm:ss.SSSXXX",
            (_, nanos) if nanos % 1000 == 0 => "yyyy-MM-dd'T'HH:mm:ss.SSSSSSXXX",
            _ => "yyyy-MM-dd'T'HH:mm:ss.SSSSSSSSSXXX",
        };
        out.write_str(&format(*self, pattern).map_err(|_| fmt::Error)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_and_the_last_day_are_timestamps() {
        for text in ["0001-01-01T00:00:00Z", "1969-12-31T23:59:59.500Z", "9999-12-31T23:59:59.999999999Z"] {
            let nanos = Timestamp::parse(text).unwrap().unix_nanos();
            assert_eq!(Timestamp::of_unix_nanos(nanos, Unit::Second).unwrap().to_string(), text);
        }
        let last = Timestamp::parse("9999-12-31T23:59:59-03:30").unwrap();
        assert_eq!(last.unix_nanos(), 253_402_313_399_000_000_000);
        assert_eq!(last.add(-10, Unit::Month).unwrap().to_string(), "9999-02-28T23:59:59-03:30");
        for count in [1, i64::MAX, i64::MIN] {
            assert_eq!(last.add(count, Unit::Second).or(last.add(count, Unit::Month)), None);
        }
    }
}
