//! The scalar SQL functions. If an argument is null or missing, the result is null, except for the second
//! argument of `NULLIF`.

use crate::cast::{Type, are_equal, cast, differ_in_type};
use crate::error::{Code, Error, Result};
use crate::limits::{RECORD_BYTES_MAX, WORK_OF_CASE};
use crate::number::Number;
use crate::request::Dialect;
use crate::timestamp::{self, Unit};
use crate::value::Value;
use std::borrow::Cow;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Function {
    CharLength,
    Concat,
    DateAdd(Unit),
    DateDiff(Unit),
    Extract(Unit),
    /// `LIKE`, whose arguments are the text, the pattern, and optionally the escape character.
    Like,
    Lower,
    NullIf {
        /// Whether text arguments may be CSV fields, which can represent any type.
        is_untyped: bool,
    },
    Substring,
    ToString,
    /// `TRIM`, whose arguments are the text, and optionally the characters to remove.
    Trim {
        start: bool,
        end: bool,
    },
    Upper,
}

fn text<'a>(value: &'a Value<'_>) -> Result<&'a str> {
    match value {
        Value::Text(text) => Ok(text),
        other => Err(Code::IncorrectSqlFunctionArgumentType
            .because(format!("{} is not text: cast it to STRING.", other.quoted()))),
    }
}

fn int(value: &Value<'_>) -> Result<Option<i64>> {
    match value.number()? {
        Some(Number::Int(int)) => Ok(Some(int)),
        None => Ok(None),
        Some(_) => {
            Err(Code::IncorrectSqlFunctionArgumentType.because(format!("{} is no integer.", value.quoted())))
        }
    }
}

fn owned<'a>(text: impl Into<String>) -> Option<Value<'a>> {
    Some(Value::Text(Cow::Owned(text.into())))
}

/// Returns the extra work to charge for functions that take much longer than copying their arguments.
fn work_of(function: Function, first: &Value<'_>, second: &Value<'_>) -> u64 {
    const WORK_OF_CHARACTER: u64 = 4;
    const WORK_OF_PATTERN_LETTER: u64 = 64;
    match (function, first) {
        (Function::Lower | Function::Upper, Value::Text(text)) if !text.is_ascii() => {
            (WORK_OF_CASE * text.len()) as u64
        }
        (Function::Substring | Function::Trim { .. }, _) => WORK_OF_CHARACTER * first.weight(),
        (Function::ToString, _) => WORK_OF_PATTERN_LETTER * second.weight(),
        _ => 0,
    }
}

/// Calls a scalar function. The second and third arguments are `None` if the call has fewer arguments.
/// `spend` charges work, and fails if the limit is exceeded.
pub(crate) fn call<'a>(
    function: Function,
    (mut first, second, third): (Value<'a>, Option<Value<'a>>, Option<Value<'a>>),
    dialect: Dialect,
    spend: &dyn Fn(u64) -> Result<()>,
) -> Result<Value<'a>> {
    let is_minio = dialect == Dialect::Minio;
    // MinIO represents a JSON object as its text, so functions receive the object as text.
    if is_minio && matches!(first, Value::Object(_)) && !matches!(function, Function::NullIf { .. }) {
        first = Value::Text(first.into_text());
    }
    // MinIO represents Parquet dates as text, so the string functions accept a timestamp.
    if is_minio
        && matches!(first, Value::Timestamp(_))
        && matches!(
            function,
            Function::CharLength
                | Function::Lower
                | Function::Substring
                | Function::Trim { .. }
                | Function::Upper
        )
    {
        first = cast(first, Type::Text, dialect)?;
    }
    let other = second.as_ref().unwrap_or(&Value::Null);
    let out_of_range = || Code::EvaluatorInvalidArguments.because("The time is not in the years 1 to 9999.");
    if is_minio && matches!(function, Function::DateAdd(_)) {
        first = cast(first, Type::Int, dialect)?;
    }
    spend(work_of(function, &first, other))?;
    let result = match function {
        Function::NullIf { is_untyped } => {
            let is_equal =
                (is_untyped || !differ_in_type(&first, other)) && are_equal(&first, other) == Some(true);
            (!is_equal && !first.is_absent()).then_some(first)
        }
        _ if first.is_absent() || second.iter().chain(&third).any(Value::is_absent) => None,
        Function::CharLength => Some(Value::int(text(&first)?.chars().count() as i64)),
        Function::Lower => owned(text(&first)?.to_lowercase()),
        Function::Upper => owned(text(&first)?.to_uppercase()),
        Function::Concat => owned(first.into_text().into_owned() + &other.borrowed().into_text()),
        Function::Like => {
            let escape =
                third.as_ref().map(text).transpose()?.filter(|escape| !(is_minio && escape.is_empty()));
            Some(Value::Bool(is_like(&first.into_text(), text(other)?, escape, spend)?))
        }
        Function::Substring => match (int(other)?, third.as_ref().map(int).transpose()?) {
            (_, Some(Some(..0))) => {
                return Err(Code::EvaluatorInvalidArguments.because("The length of a substring is negative."));
            }
            (None, _) | (_, Some(None)) => None,
            (Some(start), length) => {
                let start = if is_minio { start.max(1) } else { start };
                let before = |position: i64| position.saturating_sub(1).max(0) as usize;
                let end = length.flatten().map_or(usize::MAX, |length| before(start.saturating_add(length)));
                owned(text(&first)?.chars().take(end).skip(before(start)).collect::<String>())
            }
        },
        Function::Trim { start, end } => {
            let mut rest = text(&first)?;
            let trimmed = second.as_ref().map_or(Ok(" "), text)?;
            let trimmed = if is_minio && trimmed.is_empty() { " " } else { trimmed };
            spend(rest.len() as u64 * (trimmed.len() as u64 / 16))?;
            if start {
                rest = rest.trim_start_matches(|letter| trimmed.contains(letter));
            }
            owned(if end { rest.trim_end_matches(|letter| trimmed.contains(letter)) } else { rest })
        }
        Function::Extract(unit) => first.timestamp()?.map(|timestamp| Value::int(timestamp.part(unit))),
        Function::ToString => {
            first.timestamp()?.map(|of| timestamp::format(of, text(other)?)).transpose()?.and_then(owned)
        }
        Function::DateAdd(unit) => match int(&first)?.zip(other.timestamp()?) {
            Some((count, timestamp)) => {
                Some(Value::Timestamp(timestamp.add(count, unit).ok_or_else(out_of_range)?))
            }
            None => None,
        },
        Function::DateDiff(unit) => match first.timestamp()?.zip(other.timestamp()?) {
            Some((from, to)) if is_minio && unit <= Unit::Month => {
                Some(Value::int(from.until_by_date(to, unit)))
            }
            Some((from, to)) => Some(Value::int(from.until(to, unit).ok_or_else(out_of_range)?)),
            None => None,
        },
    };
    match result {
        Some(Value::Text(text)) if text.len() > RECORD_BYTES_MAX => {
            Err(Error::record_too_long(" The result of a function exceeds this limit."))
        }
        result => Ok(result.unwrap_or(Value::Null)),
    }
}

/// Matches `text` against a `LIKE` pattern. Backtracking returns only to the most recent `%`, so the work is
/// at most proportional to the text's length times the pattern's length.
fn is_like(
    text: &str,
    pattern: &str,
    escape: Option<&str>,
    spend: &dyn Fn(u64) -> Result<()>,
) -> Result<bool> {
    const WORK_OF_CHARACTER: u64 = 2;
    let invalid = |why| Code::LikeInvalidInputs.because(why);
    let escape = escape
        .map(|escape| escape.parse::<char>().map_err(|_| invalid("ESCAPE must be one character.")))
        .transpose()?;
    let mut text = text.chars();
    let mut pattern = pattern.chars();
    let mut last_percent = None;
    let mut work = 0;
    loop {
        work += WORK_OF_CHARACTER;
        let fits = match pattern.next() {
            Some(letter) if Some(letter) == escape => {
                Some(pattern.next().ok_or_else(|| invalid("The pattern ends with its escape character."))?)
                    == text.next()
            }
            Some('%') if pattern.as_str().is_empty() => return spend(work).map(|()| true),
            Some('%') => {
                last_percent = Some((text.clone(), pattern.clone()));
                true
            }
            Some('_') => text.next().is_some(),
            Some(letter) => text.next() == Some(letter),
            None if text.as_str().is_empty() => return spend(work).map(|()| true),
            None => false,
        };
        if !fits {
            spend(std::mem::take(&mut work))?;
            let Some((after, rest)) = &mut last_percent else { return Ok(false) };
            if after.next().is_none() {
                return Ok(false);
            }
            (text, pattern) = (after.clone(), rest.clone());
        }
    }
}
