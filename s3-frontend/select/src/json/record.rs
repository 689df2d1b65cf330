//! One record of JSON. All of it is checked, but only the members that the query names become values. Numbers keep their digits.

use crate::error::{Code, Error, Result};
use crate::evaluate::Record;
use crate::limits::DEPTH_MAX;
use crate::number::Number;
use crate::query::Name;
use crate::run::Run;
use crate::value::Value;
use serde::Deserializer;
use serde::de::{DeserializeSeed, IgnoredAny, MapAccess, Visitor};
use serde_json::value::RawValue;
use std::borrow::Cow;
use std::cell::Cell;
use std::fmt::{self, Formatter};
use std::ops::Range;

/// Where the columns of the query are in the last record.
#[derive(Default)]
pub(super) struct Members(Vec<Option<Range<usize>>>);

fn invalid(error: &serde_json::Error) -> Error {
    Code::JSONParsingError.because(format!("It is not valid JSON: {error} of the record."))
}

/// Reads a string, which is copied only if it has escapes.
struct Key;

impl<'a> DeserializeSeed<'a> for Key {
    type Value = Cow<'a, str>;

    fn deserialize<D: Deserializer<'a>>(self, deserializer: D) -> Result<Cow<'a, str>, D::Error> {
        deserializer.deserialize_str(self)
    }
}

impl<'a> Visitor<'a> for Key {
    type Value = Cow<'a, str>;

    fn expecting(&self, out: &mut Formatter<'_>) -> fmt::Result {
        out.write_str("a string")
    }

    fn visit_borrowed_str<E>(self, text: &'a str) -> Result<Cow<'a, str>, E> {
        Ok(Cow::Borrowed(text))
    }

    fn visit_str<E>(self, text: &str) -> Result<Cow<'a, str>, E> {
        Ok(Cow::Owned(text.to_owned()))
    }
}

/// Calls a function with the name and the text of each member of an object.
struct EachMember<F>(F);

impl<'a, F: FnMut(Cow<'a, str>, &'a str)> Visitor<'a> for EachMember<F> {
    type Value = ();

    fn expecting(&self, out: &mut Formatter<'_>) -> fmt::Result {
        out.write_str("an object")
    }

    fn visit_map<A: MapAccess<'a>>(mut self, mut members: A) -> Result<(), A::Error> {
        while let Some(name) = members.next_key_seed(Key)? {
            (self.0)(name, members.next_value::<&RawValue>()?.get());
        }
        Ok(())
    }
}

fn each_member<'a>(json: &'a str, visit: impl FnMut(Cow<'a, str>, &'a str)) -> serde_json::Result<()> {
    let mut deserializer = serde_json::Deserializer::from_str(json);
    deserializer.deserialize_map(EachMember(visit))?;
    deserializer.end()
}

/// The text of a string in JSON.
pub(super) fn text_of(json: &str) -> Result<Cow<'_, str>> {
    Key.deserialize(&mut serde_json::Deserializer::from_str(json)).map_err(|error| invalid(&error))
}

/// `json` is valid, and has no spaces around it.
fn value_of<'a>(json: &'a str, depth: usize, work: &Cell<u64>) -> Result<Value<'a>> {
    const WORK_OF_VALUE: u64 = 16;
    work.set(work.get() + WORK_OF_VALUE + json.len() as u64);
    if depth > DEPTH_MAX {
        return Err(Code::JSONParsingError.because(format!("It is nested more than {DEPTH_MAX} times.")));
    }
    Ok(match json.as_bytes().first() {
        Some(b'"') => Value::Text(text_of(json)?),
        Some(b'n') => Value::Null,
        Some(first @ (b't' | b'f')) => Value::Bool(*first == b't'),
        Some(b'[') => {
            let items: Vec<&RawValue> = serde_json::from_str(json).map_err(|error| invalid(&error))?;
            Value::List(
                items.into_iter().map(|item| value_of(item.get(), depth + 1, work)).collect::<Result<_>>()?,
            )
        }
        Some(b'{') => {
            let mut members = Vec::new();
            each_member(json, |name, text| members.push((name, text))).map_err(|error| invalid(&error))?;
            Value::Object(
                members
                    .into_iter()
                    .map(|(name, text)| Ok((name, value_of(text, depth + 1, work)?)))
                    .collect::<Result<_>>()?,
            )
        }
        _ => Value::Number(
            Number::parse(json)
                .ok_or_else(|| Code::JSONParsingError.because(format!("The number is too large: {json}")))?,
        ),
    })
}

impl Members {
    /// Adds a record; `None` is a missing one. `is_line`: it may be a part of a value with several lines instead.
    pub(super) fn add(&mut self, json: Option<&[u8]>, run: &mut Run, is_line: bool) -> Result<()> {
        let json = json.map(|json| str::from_utf8(json).map_err(|_| Error::not_utf8())).transpose()?;
        let (names, index) = (&run.query.columns, &run.index);
        let (mut twice, mut work) = (None::<&Name>, names.len());
        self.0.clear();
        self.0.resize(names.len(), None);
        let checked = match json {
            Some(json) if json.starts_with('{') => each_member(json, |field, text| {
                if twice.is_none() {
                    work += index.each_fitting(names, &field, |at| {
                        let start = text.as_ptr().addr() - json.as_ptr().addr();
                        twice = self.0[at].replace(start..start + text.len()).map(|_| &names[at]).or(twice);
                    });
                }
            }),
            Some(json) => serde_json::from_str(json).map(|IgnoredAny| ()),
            None => Ok(()),
        };
        checked.map_err(|error| match error.is_eof() && is_line {
            true => Code::JSONParsingError
                .because("Its line ends within a value. If values have several lines, the Type is DOCUMENT."),
            false => invalid(&error),
        })?;
        if let Some(name) = twice {
            return Err(name.is_ambiguous());
        }
        run.spend(work);
        run.add(&Row { json, members: &self.0, work: Cell::new(0) })
    }
}

struct Row<'a> {
    json: Option<&'a str>,
    members: &'a [Option<Range<usize>>],
    work: Cell<u64>,
}

impl Record for Row<'_> {
    fn column(&self, at: usize) -> Result<Value<'_>> {
        self.json
            .zip(self.members[at].clone())
            .map_or(Ok(Value::Missing), |(json, range)| value_of(&json[range], 1, &self.work))
    }

    fn whole(&self) -> Result<Value<'_>> {
        self.json.map_or(Ok(Value::Missing), |json| value_of(json, 0, &self.work))
    }

    fn take_work(&self) -> u64 {
        self.work.take()
    }
}
