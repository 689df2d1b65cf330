//! Parses hand-written JSON.
//!
//! What must hold: a name that occurs twice in an object is an error, because a parser would keep only one of
//! its values. No error quotes a value.

use super::cause;
use serde::de::{Deserialize, DeserializeOwned, Deserializer, Error, MapAccess, SeqAccess, Visitor};
use std::collections::BTreeSet;
use std::fmt;

/// Parses JSON text. An error message contains the position and the cause.
pub fn parse<T: DeserializeOwned>(text: &str) -> Result<T, String> {
    deserialize::<UniqueNames>(text)?;
    deserialize(text)
}

/// Like [`parse`], but leaves the check for repeated names to the caller.
pub fn deserialize<T: DeserializeOwned>(text: &str) -> Result<T, String> {
    if text.trim().is_empty() {
        return Err("it is empty".to_owned());
    }
    serde_json::from_str(text).map_err(|error| explain(&error, text))
}

/// Fails if `json` is not valid JSON, or if an object contains the same name twice.
pub fn check_names(json: &[u8]) -> serde_json::Result<()> {
    serde_json::from_slice(json).map(|UniqueNames| ())
}

fn explain(error: &serde_json::Error, text: &str) -> String {
    let position = format!(" at line {} column {}", error.line(), error.column());
    let line = text.lines().nth(error.line().saturating_sub(1)).unwrap_or_default();
    let rest = line.get(error.column().saturating_sub(1)..).unwrap_or_default();
    let found = match rest.chars().next() {
        _ if !error.is_syntax() => None,
        Some('/' | '#') => Some("a comment, which JSON does not allow; remove it"),
        Some('\'') => Some("a single quote; type \""),
        _ => cause::pasted(rest),
    };
    if let Some(found) = found {
        return format!("line {} has {found}", error.line());
    }
    let cause = cause::without_values(error.to_string().trim_end_matches(&position));
    format!("{}{cause}{position}", if error.is_data() { "" } else { "it is not JSON: " })
}

/// Deserializes from any JSON value in which no object contains the same name twice.
struct UniqueNames;

impl<'de> Deserialize<'de> for UniqueNames {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<UniqueNames, D::Error> {
        deserializer.deserialize_any(UniqueNames)
    }
}

impl<'de> Visitor<'de> for UniqueNames {
    type Value = UniqueNames;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    fn visit_unit<E>(self) -> Result<UniqueNames, E> {
        Ok(self)
    }

    fn visit_bool<E>(self, _: bool) -> Result<UniqueNames, E> {
        Ok(self)
    }

    fn visit_i64<E>(self, _: i64) -> Result<UniqueNames, E> {
        Ok(self)
    }

    fn visit_u64<E>(self, _: u64) -> Result<UniqueNames, E> {
        Ok(self)
    }

    fn visit_f64<E>(self, _: f64) -> Result<UniqueNames, E> {
        Ok(self)
    }

    fn visit_str<E>(self, _: &str) -> Result<UniqueNames, E> {
        Ok(self)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<UniqueNames, A::Error> {
        while items.next_element::<UniqueNames>()?.is_some() {}
        Ok(self)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<UniqueNames, A::Error> {
        let mut names = BTreeSet::new();
        while let Some(name) = entries.next_key::<String>()? {
            if let Some(name) = names.replace(name) {
                return Err(A::Error::custom(format!("`{name}` occurs twice in one object")));
            }
            entries.next_value::<UniqueNames>()?;
        }
        Ok(self)
    }
}
