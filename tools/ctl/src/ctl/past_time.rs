//! A time in the past, as people type it on the command line.

use jiff::civil::{DateTime, Time};
use jiff::fmt::rfc2822;
use jiff::tz::TimeZone;
use jiff::{Span, Timestamp, ZonedDateTime};

const FORMS: &str = "write an age such as 10m or 2h30m, or a time such as \"2027-03-01 14:30\", 14:30, \
                     \"yesterday 18:00\" or 2027-03-01T13:30:00Z";

/// Parses a time or an age. A time without a zone is in this machine's time zone.
pub(super) fn parse(text: &str) -> Result<Timestamp, String> {
    parse_at(text, &ZonedDateTime::now())
}

/// Formats a time in UTC and in this machine's time zone.
pub(super) fn describe(time: Timestamp) -> String {
    let local = time.to_zoned_datetime(TimeZone::system());
    format!("{} ({} local time)", in_utc(time), local.strftime("%F %T%.f %:z"))
}

/// Formats a time in UTC, in a form that [`parse`] accepts.
pub(super) fn in_utc(time: Timestamp) -> String {
    time.strftime("%F %T%.f UTC").to_string()
}

fn parse_at(text: &str, now: &ZonedDateTime) -> Result<Timestamp, String> {
    let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
    let time = if let Some(age) = parse_age(&text) {
        let time = now.checked_sub(age.abs()).map_err(|_| "the age is too large")?.timestamp();
        // Whole seconds are easier to read, and to type again.
        Timestamp::from_second(time.as_second()).unwrap_or(time)
    } else if let Ok(time) = rfc2822::parse(&text) {
        time.timestamp()
    } else {
        parse_date(&text, now)?
    };
    if time > now.timestamp() {
        return Err(format!("{} is in the future", in_utc(time)));
    }
    if time < Timestamp::UNIX_EPOCH {
        return Err("the time is before 1970".to_owned());
    }
    Ok(time)
}

fn parse_age(text: &str) -> Option<Span> {
    // jiff would read the time of day 14:30:00 as an age.
    if text.contains(':') { None } else { text.parse().ok() }
}

fn parse_date(text: &str, now: &ZonedDateTime) -> Result<Timestamp, String> {
    let text = with_iso_date(text, now).ok_or(FORMS)?;
    let (clock, zone_name) = match text.rsplit_once(' ') {
        Some((clock, last)) if last.starts_with(|first: char| !first.is_ascii_digit()) => (clock, Some(last)),
        _ => (text.as_str(), None),
    };
    // An offset such as +02:00 may be attached to the time, or be a word of its own.
    if let Ok(time) = format!("{clock}{}", zone_name.unwrap_or_default()).parse::<Timestamp>() {
        return Ok(time);
    }
    let clock: DateTime = clock.parse().map_err(|_| FORMS)?;
    let is_utc = zone_name.is_some_and(|name| ["UTC", "GMT"].contains(&name.to_ascii_uppercase().as_str()));
    let zone = if is_utc { &TimeZone::UTC } else { now.time_zone() };
    let time = zone.to_ambiguous_zoned_datetime(clock).unambiguous().map_err(|_| {
        format!("the clocks were changed at {clock} local time, so add the offset, such as +01:00")
    })?;
    match zone_name {
        Some(name) if !is_utc && !name.eq_ignore_ascii_case(&time.strftime("%Z").to_string()) => {
            Err(format!("{name} is not this machine's time zone, so write UTC or an offset such as +01:00"))
        }
        _ => Ok(time.timestamp()),
    }
}

/// Rewrites `text` so that it begins with a date such as 2027-03-01, and has an hour of two digits. Returns
/// `None` unless `text` begins with a year, a time of day, `today` or `yesterday`.
fn with_iso_date(text: &str, now: &ZonedDateTime) -> Option<String> {
    let (first, rest) = text.split_once(' ').unwrap_or((text, ""));
    let (date, rest) = if first.eq_ignore_ascii_case("today") {
        (now.date().to_string(), rest)
    } else if first.eq_ignore_ascii_case("yesterday") {
        (now.date().yesterday().ok()?.to_string(), rest)
    } else if first.find(':').is_some_and(|at| at <= 2) {
        (now.date().to_string(), text)
    } else {
        // `mc` writes dates with dots, and many logs write them with slashes.
        let (date, rest) = text.split_at_checked("2027-03-01".len())?;
        let date = date.replace(['.', '/'], "-");
        (date.parse::<jiff::civil::Date>().ok()?.to_string(), rest.trim_start_matches([' ', 'T', 't']))
    };
    let zero = if rest.find(':') == Some(1) { "0" } else { "" };
    Some(if rest.starts_with(|first: char| first.is_ascii_digit()) {
        format!("{date} {zero}{rest}")
    } else {
        format!("{date} {} {rest}", Time::midnight()).trim_end().to_owned()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(text: &str) -> Result<String, String> {
        let zone = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap();
        let now = "2027-01-05T12:00:00.5Z".parse::<Timestamp>().unwrap().to_zoned_datetime(zone);
        parse_at(text, &now).map(|time| time.to_string())
    }

    #[test]
    fn times_are_read_as_people_and_other_programs_write_them() {
        for (text, expected) in [
            ("10m", "2027-01-05T11:50:00Z"),
            ("1d2h30m", "2027-01-04T09:30:00Z"),
            ("2 hours ago", "2027-01-05T10:00:00Z"),
            ("2027-01-05T10:00:00Z", "2027-01-05T10:00:00Z"),
            ("2027-01-05T10:00:00.250+00:00", "2027-01-05T10:00:00.25Z"),
            ("2027-01-05 10:00:00 +0200", "2027-01-05T08:00:00Z"),
            ("2027-01-05 10:00:00 UTC", "2027-01-05T10:00:00Z"),
            ("2027-01-05 10:00:00 CET", "2027-01-05T09:00:00Z"),
            (" 2027-01-05  9:05 ", "2027-01-05T08:05:00Z"),
            ("2027.01.05T10:00", "2027-01-05T09:00:00Z"),
            ("2026/07/01 10:00", "2026-07-01T08:00:00Z"),
            ("2027-01-05", "2027-01-04T23:00:00Z"),
            ("2027-01-05 UTC", "2027-01-05T00:00:00Z"),
            ("9:30", "2027-01-05T08:30:00Z"),
            ("09:30:15", "2027-01-05T08:30:15Z"),
            ("yesterday 18:00", "2027-01-04T17:00:00Z"),
            ("Tue, 05 Jan 2027 10:00:00 GMT", "2027-01-05T10:00:00Z"),
        ] {
            assert_eq!(parsed(text).as_deref(), Ok(expected), "{text}");
        }
    }

    #[test]
    fn a_time_that_could_mean_two_things_is_refused() {
        for (text, why) in [
            ("01/02/2026", "write an age"),
            ("01.02.2026 10:00", "write an age"),
            ("10", "write an age"),
            ("", "write an age"),
            ("2026-02-30", "write an age"),
            ("2026-10-25 02:30", "the clocks were changed"),
            ("2027-01-05 10:00 EST", "not this machine's time zone"),
            ("2027-01-05 9:00 pm", "not this machine's time zone"),
            ("14:00", "in the future"),
            ("100y", "before 1970"),
        ] {
            assert!(parsed(text).is_err_and(|error| error.contains(why)), "{text}: {:?}", parsed(text));
        }
    }
}
