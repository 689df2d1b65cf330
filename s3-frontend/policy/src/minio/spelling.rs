//! Normalizes the many ways to write the same policy for MinIO, whose JSON parser ignores the case of field
//! names and skips unknown fields.

use super::fields::Fields;
use crate::error::{PolicyError, Problem};
use crate::json::Json;
use serde_json::{Value, json};
use std::collections::HashSet;

/// The maximum size of a policy in bytes, including white space. Parsing does not yield, so its input must be
/// bounded.
const TEXT_BYTES_MAX: usize = 64 << 10;

const OF_POLICY: &[&str] = &["Id", "Version", "Statement"];
const OF_STATEMENT: &[&str] = &[
    "Sid",
    "Effect",
    "Principal",
    "NotPrincipal",
    "Action",
    "NotAction",
    "Resource",
    "NotResource",
    "Condition",
];
const OF_PRINCIPAL: &[&str] = &["AWS", "CanonicalUser", "Federated", "Service"];

/// Parses a policy, and returns it both as written and normalized. The normalized form has AWS's spelling of
/// field names, no empty fields, and a list wherever a list is allowed.
pub(super) fn read(text: &str) -> Result<(Value, Fields), PolicyError> {
    if text.len() > TEXT_BYTES_MAX {
        let found = format!("{} bytes", text.len());
        return Err(
            Problem::PolicyTooLarge(TEXT_BYTES_MAX).expected("at most 64 KiB with white space", found)
        );
    }
    let invalid = |error| Problem::InvalidJson.expected("JSON", error);
    check_unique(&serde_json::from_str(text).map_err(invalid)?)?;
    let written: Value = serde_json::from_str(text).map_err(invalid)?;
    let mut policy = known_fields(&written, OF_POLICY)?;
    let mut statements = Vec::new();
    for (index, one) in policy.remove("Statement").map(items).unwrap_or_default().iter().enumerate() {
        let one = statement(one).map_err(|error| PolicyError { statement: Some(index + 1), ..error })?;
        statements.push(Value::Object(one));
    }
    policy.insert("Statement".to_owned(), statements.into());
    Ok((written, policy))
}

/// Fails if any JSON object has two fields with the same name, because parsing would silently drop one of the
/// fields.
fn check_unique(json: &Json) -> Result<(), PolicyError> {
    match json {
        Json::List(items) => items.iter().try_for_each(check_unique),
        Json::Object(fields) => {
            let mut names = HashSet::new();
            fields.iter().try_for_each(|(name, value)| {
                if names.insert(name) {
                    check_unique(value)
                } else {
                    Err(Problem::Duplicate(name.clone()).expected("the field once", "another one"))
                }
            })
        }
        _ => Ok(()),
    }
}

fn statement(written: &Value) -> Result<Fields, PolicyError> {
    let mut statement = known_fields(written, OF_STATEMENT)?;
    for (name, value) in &mut statement {
        match name.as_str() {
            "Action" | "NotAction" | "Resource" | "NotResource" => {
                make_list(value);
                if let Some(other) = value.as_array().into_iter().flatten().find(|item| !item.is_string()) {
                    return Err(Problem::Syntax.expected("a text", other));
                }
            }
            "Principal" if *value == "*" => *value = json!({ "AWS": ["*"] }),
            "Principal" if value.is_object() => {
                let mut types = known_fields(value, OF_PRINCIPAL)?;
                types.values_mut().for_each(make_list);
                *value = Value::Object(types);
            }
            "Condition" => {
                let operators = value.as_object_mut().into_iter().flat_map(Fields::values_mut);
                operators.filter_map(Value::as_object_mut).flat_map(Fields::values_mut).for_each(make_list);
            }
            _ => {}
        }
    }
    Ok(statement)
}

/// Returns the non-empty fields of `written` whose names are in `names`, ignoring case. Unknown fields that
/// look like comments (see `is_comment`) are dropped. Other unknown fields are rejected, although MinIO
/// ignores them: if a misspelled `Conditions` were dropped, the statement would allow more than its author
/// expects.
fn known_fields(written: &Value, names: &[&str]) -> Result<Fields, PolicyError> {
    let written = written.as_object().ok_or_else(|| Problem::Syntax.expected("an object", written))?;
    let mut fields = Fields::new();
    for (name, value) in written {
        let is_empty = value.is_null() || *value == "" || value.as_array().is_some_and(Vec::is_empty);
        match names.iter().find(|known| known.eq_ignore_ascii_case(name)) {
            _ if is_empty => {}
            Some(known) => {
                if fields.insert((*known).to_owned(), value.clone()).is_some() {
                    return Err(Problem::Duplicate((*known).to_owned()).expected("the field once", name));
                }
            }
            None if is_comment(name, value) => {}
            None => {
                let expected = "a field of policies, or a comment";
                return Err(Problem::UnknownField(name.clone()).expected(expected, format!("{name:?}")));
            }
        }
    }
    Ok(fields)
}

fn is_comment(name: &str, value: &Value) -> bool {
    let name = name.to_ascii_lowercase();
    let is_misspelled =
        ["action", "condition", "principal", "resource"].iter().any(|part| name.contains(part));
    !is_misspelled && !value.is_array() && !value.is_object()
}

fn make_list(value: &mut Value) {
    *value = items(value.take()).into();
}

fn items(value: Value) -> Vec<Value> {
    match value {
        Value::Array(list) => list,
        single => vec![single],
    }
}
