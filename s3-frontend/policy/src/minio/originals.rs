//! Reading a translated policy back as its author wrote it, and saving it again.
//!
//! What must hold:
//! - The original that a translation carries in its `Id` is only shown if it translates to exactly that
//!   translation, so nobody can hide permissions behind a false original.
//! - Saving the shown original again lifts no restriction that the translation had added.

use super::fields::{Fields, Meaning, is_allow, statements_of, texts};
use super::former::narrowed;
use super::translation::translate_statements;
use super::{spelling, statement};
use crate::size::has_size_for_minio;
use crate::statement::PolicyKind;
use crate::translation_mark::{FORMER_MARK, MARK, is_translation};
use serde_json::{Value, json};
use std::borrow::Cow;
use std::collections::BTreeSet;

/// Returns the policy from which `stored` was translated. If the original is unknown, returns the text by
/// which `stored` decides.
pub fn original<'a>(stored: &'a str, kind: PolicyKind<'_>) -> Cow<'a, str> {
    recover(stored, kind).map_or_else(|| narrowed(stored, kind), |(original, _)| original.into())
}

/// Returns the original of a translation, and the meaning with which it was translated.
pub(super) fn recover(stored: &str, kind: PolicyKind<'_>) -> Option<(String, Meaning)> {
    let text = narrowed(stored, kind);
    if !text.contains(MARK) {
        return None;
    }
    let (id, policy) = split_id(&text)?;
    let original = id.as_str()?.strip_prefix(MARK)?;
    let translation = |meaning| match translate_statements(original, kind, meaning).ok()? {
        Some((mut translated, _)) if meaning == Meaning::Former => {
            translated["Id"] = format!("{FORMER_MARK}{original}").into();
            Some(split_id(&narrowed(&translated.to_string(), kind))?.1)
        }
        Some((translated, _)) => Some(translated),
        // If the author's spelling was valid only at MinIO, the embedded original is the policy in normalized
        // spelling, which may need no translation.
        None => {
            let (_, mut same) = spelling::read(original).ok()?;
            same.remove("Id");
            Some(same.into())
        }
    };
    let mut meanings = [Meaning::Aws, Meaning::Minio, Meaning::Former].into_iter();
    let meaning = meanings.find(|meaning| translation(*meaning).as_ref() == Some(&policy))?;
    Some((original.to_owned(), meaning))
}

/// Returns the `Id` of a policy, and the policy without its `Id`.
fn split_id(text: &str) -> Option<(Value, Value)> {
    let mut policy: Value = serde_json::from_str(text).ok()?;
    Some((policy.as_object_mut()?.remove("Id")?, policy))
}

/// Returns [`original`] in the form in which MinIO returns policies: with `ID` instead of `Id`, and with a
/// list wherever a list is allowed. If that form is too long to be saved again, returns the original as it is, or
/// else the translation.
pub fn as_minio_returns(stored: &str, kind: PolicyKind<'_>) -> String {
    let original = original(stored, kind);
    let Ok((_, mut policy)) = spelling::read(&original) else { return original.into_owned() };
    // A translation keeps the spelling `Id`, so that it is recognized as a translation if a client sends it
    // back.
    if !is_translation(&original)
        && let Some(id) = policy.remove("Id")
    {
        policy.insert("ID".to_owned(), id);
    }
    [Value::Object(policy).to_string(), original.into_owned()]
        .into_iter()
        .find(|text| has_size_for_minio(text))
        .unwrap_or_else(|| narrowed(stored, kind).into_owned())
}

/// Returns the text to store for the policy `text`, which replaces the policy `stored`.
///
/// Somebody who edits a policy that was written for MinIO sees the original, and saves it with the meaning
/// of AWS. A `Deny` of `s3:DeleteObject` would then silently stop protecting versions. So the restrictions
/// that the edit has kept are written out with the reach that they had.
pub fn keep_restrictions<'a>(text: &'a str, stored: Option<&str>, kind: PolicyKind<'_>) -> Cow<'a, str> {
    let written_out = || {
        let (original, _) = recover(stored?, kind).filter(|(_, meaning)| *meaning != Meaning::Aws)?;
        // If the new text is a translation itself, its restrictions have their reach already.
        if recover(text, kind).is_some_and(|(_, meaning)| meaning != Meaning::Aws) {
            return None;
        }
        let (_, before) = spelling::read(&original).ok()?;
        let (_, mut policy) = spelling::read(text).ok()?;
        let mut statements = Vec::new();
        for one in statements_of(&policy) {
            if statements_of(&before).any(|earlier| is_same_restriction(earlier, one)) {
                statements.extend(statement::translate(one.clone(), kind, Meaning::Minio).ok()?);
            } else {
                statements.push(one.clone());
            }
        }
        if statements.iter().eq(statements_of(&policy)) {
            return None;
        }
        policy.insert("Statement".to_owned(), json!(statements));
        Some(Value::Object(policy).to_string())
    };
    written_out().map_or(text.into(), Cow::Owned)
}

/// Whether two statements are denials of the same actions, or the same grant with exceptions.
fn is_same_restriction(one: &Fields, other: &Fields) -> bool {
    if is_allow(one) || is_allow(other) {
        return one == other && (one.contains_key("NotAction") || one.contains_key("NotResource"));
    }
    let has_same = |field| BTreeSet::from_iter(texts(one, field)) == BTreeSet::from_iter(texts(other, field));
    has_same("Action") && has_same("NotAction")
}
