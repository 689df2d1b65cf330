//! Translates whole policies.
//!
//! Each function returns the text to store, which the caller validates like any other policy. A policy is
//! returned unchanged if the translation would change nothing, if it is already a translation, or if only AWS
//! accepts its `Version`.

use super::fields::{Fields, Meaning, VERSION, is_allow, statements_of};
use super::{spelling, statement};
use crate::document::Document;
use crate::error::PolicyError;
use crate::size::{
    check_long_translation, check_managed_policy_size, has_ordinary_size, may_be_long, significant_chars,
};
use crate::statement::PolicyKind;
use crate::translation_mark::{MARK, has_mark};
use serde_json::{Value, json};
use std::borrow::Cow;
use std::collections::BTreeSet;

/// Accepts MinIO's loose syntax in a policy that has the meaning that AWS gives it.
pub fn normalize<'a>(text: &'a str, kind: PolicyKind<'_>) -> Result<Cow<'a, str>, PolicyError> {
    translate_saved(text, kind, Meaning::Aws)
}

/// Translates a policy that its author has written for MinIO.
pub fn translate<'a>(text: &'a str, kind: PolicyKind<'_>) -> Result<Cow<'a, str>, PolicyError> {
    translate_saved(text, kind, Meaning::Minio)
}

fn translate_saved<'a>(
    text: &'a str,
    kind: PolicyKind<'_>,
    meaning: Meaning,
) -> Result<Cow<'a, str>, PolicyError> {
    let Some((mut translated, original)) = translate_statements(text, kind, meaning)? else {
        return Ok(text.into());
    };
    let ordinary = marked(translated.clone(), &original.to_string(), kind);
    if has_ordinary_size(&ordinary, kind) || !may_be_long(kind) {
        return Ok(ordinary.into());
    }
    check_long_translation(text, &ordinary)?;
    // The limit of long translations may leave room for the original.
    translated["Id"] = format!("{MARK}{original}").into();
    let with_original = translated.to_string();
    Ok(if check_long_translation(text, &with_original).is_ok() { with_original } else { ordinary }.into())
}

/// Like [`translate`], but for a session policy. The original is not embedded, because nobody reads a session
/// policy back.
pub fn translate_for_session(text: &str) -> Result<String, PolicyError> {
    Ok(match translate_statements(text, PolicyKind::Session, Meaning::Minio)? {
        Some((translated, _)) => marked(translated, "", PolicyKind::Session),
        // The policy becomes part of a session token, so strip its white space.
        None => significant_chars(text).collect(),
    })
}

/// Writes out the access that a policy gave in a MinIO deployment, as ordinary statements.
pub fn translate_imported<'a>(text: &'a str, kind: PolicyKind<'_>) -> Result<Cow<'a, str>, PolicyError> {
    let (_, policy) = spelling::read(text)?;
    let meaning = Meaning::Imported { only_unsigned: !statements_of(&policy).all(is_same_when_signed) };
    let Some((mut translated, _)) = translate_statements(text, kind, meaning)? else {
        return Ok(text.into());
    };
    // Only the mark lifts the limit of a bucket policy. An import splits the other long policies instead.
    if matches!(kind, PolicyKind::Bucket(_)) && !has_ordinary_size(&translated.to_string(), kind) {
        translated["Id"] = MARK.into();
    }
    Ok(translated.to_string().into())
}

/// Whether a statement of a bucket policy is a grant that gives a signed request no more than it gives an
/// unsigned request. MinIO applies a bucket policy only to unsigned requests. A policy of such statements
/// needs no condition that says so, and `mc anonymous` would not recognize its own statements with that
/// condition.
fn is_same_when_signed(statement: &Fields) -> bool {
    let operators =
        statement.get("Condition").and_then(Value::as_object).into_iter().flat_map(Fields::values);
    let mut keys = operators.filter_map(Value::as_object).flat_map(Fields::keys);
    is_allow(statement)
        && keys.all(|key| ["s3:prefix", "s3:versionid"].contains(&key.as_str()))
        && !json!(statement).to_string().contains("${")
}

/// Returns the text of a translation whose `Id` is the mark, followed by `original` if there is space.
pub(super) fn marked(mut translated: Value, original: &str, kind: PolicyKind<'_>) -> String {
    translated["Id"] = format!("{MARK}{original}").into();
    if !has_ordinary_size(&translated.to_string(), kind) {
        translated["Id"] = MARK.into();
    }
    translated.to_string()
}

fn fits(text: &str, kind: PolicyKind<'_>) -> bool {
    matches!(kind, PolicyKind::Bucket(_)) || check_managed_policy_size(text).is_ok()
}

/// Returns the translation, without an `Id`, and the original. Returns `None` if the text should be stored
/// unchanged.
pub(super) fn translate_statements(
    text: &str,
    kind: PolicyKind<'_>,
    meaning: Meaning,
) -> Result<Option<(Value, Value)>, PolicyError> {
    let (written, policy) = spelling::read(text)?;
    let version = policy.get("Version");
    if has_mark(&written) || version.is_some_and(|version| version != VERSION) {
        return Ok(None);
    }
    let is_valid = has_ordinary_size(text, kind) && Document::compile(text.trim_start(), kind).is_ok();
    let mut statements = Vec::new();
    for (index, one) in statements_of(&policy).enumerate() {
        let translated = statement::translate(one.clone(), kind, meaning);
        statements.extend(translated.map_err(|error| PolicyError { statement: Some(index + 1), ..error })?);
    }
    let is_same = !statements.is_empty() && statements.iter().eq(statements_of(&policy));
    // Without a `Version`, AWS takes a policy variable literally, and MinIO does not.
    let needs_version = version.is_none() && (meaning != Meaning::Aws || text.contains("${"));
    if is_valid && is_same && fits(text, kind) && !needs_version && text.starts_with('{') {
        return Ok(None);
    }
    // MinIO allows several statements to have the same `Sid`, so duplicate `Sid`s are removed.
    let mut names = BTreeSet::new();
    for one in &mut statements {
        if one.get("Sid").is_some_and(|name| !names.insert(name.to_string())) {
            one.remove("Sid");
        }
    }
    let statements = if statements.is_empty() { statement::without_effect(kind) } else { json!(statements) };
    let translated = json!({ "Version": VERSION, "Statement": statements });
    Ok(Some((translated, if is_valid { written } else { Value::Object(policy) })))
}

/// Whether a policy has neither a `Version` nor statements. For an access key, such a policy means that the
/// key has no policy. An empty policy with a `Version` allows nothing instead.
pub fn is_blank(text: &str) -> bool {
    spelling::read(text)
        .is_ok_and(|(_, policy)| !policy.contains_key("Version") && statements_of(&policy).next().is_none())
}
