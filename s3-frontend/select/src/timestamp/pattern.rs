//! The patterns of `TO_STRING`.

use super::Timestamp;
use crate::error::{Code, Result};

/// The maximum number of times that a letter may be repeated in a pattern.
const REPEATS_MAX: usize = 9;

pub(crate) fn format(timestamp: Timestamp, pattern: &str) -> Result<String> {
    let invalid = |why: String| Code::EvaluatorInvalidTimestampFormatPattern.because(why);
    let mut out = String::new();
    let mut letters = pattern.chars().peekable();
    let mut is_quoted = false;
    while let Some(letter) = letters.next() {
        match letter {
            '\'' if letters.next_if_eq(&'\'').is_some() => out.push('\''),
            '\'' => is_quoted = !is_quoted,
            _ if is_quoted || !letter.is_ascii_alphabetic() => out.push(letter),
            _ => {
                let count = 1 + std::iter::from_fn(|| letters.next_if_eq(&letter)).count();
                let field = if count <= REPEATS_MAX { field(timestamp, letter, count) } else { None };
                out += &field.ok_or_else(|| {
                    invalid(format!("The pattern cannot have {}.", letter.to_string().repeat(count)))
                })?;
            }
        }
    }
    if is_quoted { Err(invalid("A quote in the pattern is not closed.".to_owned())) } else { Ok(out) }
}

fn field(timestamp: Timestamp, letter: char, count: usize) -> Option<String> {
    let time = timestamp.time;
    let offset_minutes = timestamp.offset.seconds() / 60;
    let number = |number: i8| format!("{number:0count$}");
    let month = || time.strftime("%B").to_string();
    Some(match (letter, count) {
        ('y', 2) => format!("{:02}", time.year() % 100),
        ('y', _) => format!("{:0count$}", time.year()),
        ('M', 1..=2) => number(time.month()),
        ('M', 3) => month()[..3].to_owned(),
        ('M', 4) => month(),
        ('M', 5) => month()[..1].to_owned(),
        ('d', 1..=2) => number(time.day()),
        ('a', 1) => if time.hour() < 12 { "AM" } else { "PM" }.to_owned(),
        ('h', 1..=2) => number((time.hour() + 11) % 12 + 1),
        ('H', 1..=2) => number(time.hour()),
        ('m', 1..=2) => number(time.minute()),
        ('s', 1..=2) => number(time.second()),
        ('S', _) => format!("{:09}", time.subsec_nanosecond()).get(..count)?.to_owned(),
        ('n', 1) => time.subsec_nanosecond().to_string(),
        ('X', 1..=5) if offset_minutes == 0 => "Z".to_owned(),
        ('X' | 'x', 1..=5) => {
            let colon = if count == 3 || count == 5 { ":" } else { "" };
            let hours =
                format!("{}{:02}", if offset_minutes < 0 { '-' } else { '+' }, offset_minutes.abs() / 60);
            match offset_minutes.abs() % 60 {
                0 if count == 1 => hours,
                minutes => format!("{hours}{colon}{minutes:02}"),
            }
        }
        _ => return None,
    })
}
