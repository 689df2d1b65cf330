//! Narrows the translations that release 0.4.0 and earlier releases have stored.
//!
//! These releases gave a policy all of MinIO's meaning: a `Deny` for `*` held only for unsigned requests, and
//! an action on objects also covered their old versions, even for strangers and for deletions.
//!
//! What must hold:
//! - A narrowed policy allows nothing that the stored policy does not allow, and denies all that it denies.
//! - The embedded original only decides what is removed. Nothing is added from the original, because an
//!   operator may have narrowed the translation since.

use super::conditions::remove_limit_to_anonymous;
use super::fields::{Fields, Meaning, is_allow, is_for_everybody, statements_of};
use super::translation::marked;
use super::{actions, spelling, statement};
use crate::action::Action;
use crate::error::PolicyError;
use crate::size::significant_chars;
use crate::statement::PolicyKind;
use crate::translation_mark::FORMER_MARK;
use serde_json::{Value, json};
use std::borrow::Cow;
use std::collections::BTreeSet;

/// The policy that takes the place of a translation of release 0.4.0.
#[derive(Debug)]
pub struct Narrowed {
    /// The text of the narrowed policy.
    pub text: String,
    /// A clause for each change of the effect, such as `no longer allows s3:DeleteObjectVersion`.
    pub changes: BTreeSet<String>,
}

/// Returns the text by which the policy `stored` decides.
pub fn narrowed<'a>(stored: &'a str, kind: PolicyKind<'_>) -> Cow<'a, str> {
    narrow(stored, kind).ok().flatten().map_or(stored.into(), |narrowed| narrowed.text.into())
}

/// Narrows a translation of release 0.4.0. Returns `None` for every other policy.
pub fn narrow(stored: &str, kind: PolicyKind<'_>) -> Result<Option<Narrowed>, PolicyError> {
    if !stored.contains(FORMER_MARK) {
        return Ok(None);
    }
    let (_, mut policy) = spelling::read(&significant_chars(stored).collect::<String>())?;
    let id = policy.remove("Id").unwrap_or_default();
    let Some(original) = id.as_str().and_then(|id| id.strip_prefix(FORMER_MARK)) else { return Ok(None) };
    let (_, written) = spelling::read(original).unwrap_or_default();
    let sources: Vec<Source<'_>> = statements_of(&written).map(|one| Source::new(one, kind)).collect();
    let mut changes = BTreeSet::new();
    let mut statements: Vec<Fields> = statements_of(&policy).cloned().collect();
    statements.retain_mut(|one| narrow_statement(one, &sources, &mut changes));
    let statements = if statements.is_empty() { statement::without_effect(kind) } else { json!(statements) };
    policy.insert("Statement".to_owned(), statements);
    Ok(Some(Narrowed { text: marked(policy.into(), original, kind), changes }))
}

/// A statement of the embedded original.
struct Source<'a> {
    written: &'a Fields,
    /// The scopes of the statements into which release 0.4.0 has translated the statement.
    scopes: Vec<Fields>,
}

impl<'a> Source<'a> {
    fn new(written: &'a Fields, kind: PolicyKind<'_>) -> Source<'a> {
        let translated = statement::translate(written.clone(), kind, Meaning::Former).unwrap_or_default();
        Source { written, scopes: translated.iter().map(scope_of).collect() }
    }
}

/// Returns the effect, principals, resources and conditions of a statement.
fn scope_of(statement: &Fields) -> Fields {
    let mut scope = statement.clone();
    scope.retain(|field, _| !["Sid", "Action", "NotAction"].contains(&field.as_str()));
    if let Some(principal) = scope.get_mut("Principal").filter(|principal| *principal == "*") {
        *principal = json!({ "AWS": ["*"] });
    }
    scope
}

/// Narrows one statement, and adds to `changes`. Returns `false` if nothing is left of the statement.
fn narrow_statement(statement: &mut Fields, sources: &[Source<'_>], changes: &mut BTreeSet<String>) -> bool {
    let is_public = is_for_everybody(statement);
    // A bucket policy's statements for named principals were never translated.
    if statement.contains_key("Principal") && !is_public {
        return true;
    }
    let scope = scope_of(statement);
    let is_allow = is_allow(statement);
    let is_as_written = || sources.iter().any(|source| scope_of(source.written) == scope);
    if is_public && !is_allow && !is_as_written() && remove_limit_to_anonymous(statement) {
        changes.insert("applies its Deny for * to signed requests too, even to those of root".to_owned());
    }
    // An entry allows more if it is an action of a grant, or an exception of a denial.
    let field = if is_allow { "Action" } else { "NotAction" };
    let Some(Value::Array(entries)) = statement.get_mut(field) else { return true };
    let is_written = |action| {
        let mut sources = sources.iter().filter(|source| source.scopes.contains(&scope));
        sources.any(|source| actions::named(source.written, field).contains(action))
    };
    let may_be_added = |action: &Action| {
        if is_public {
            actions::is_of_versions(*action)
        } else {
            is_allow && *action == Action::DeleteObjectVersion
        }
    };
    // The translation has added only full names, so an entry with a wildcard is the author's.
    entries.retain(|entry| {
        let action = entry.as_str().and_then(Action::from_name).filter(may_be_added);
        let Some(added) = action.filter(|action| !is_written(*action)) else { return true };
        changes.insert(format!("no longer allows {added}{}", if is_public { " to everybody" } else { "" }));
        false
    });
    if entries.is_empty() {
        statement.remove(field);
        statement.insert("Action".to_owned(), json!(["s3:*"]));
        return !is_allow;
    }
    true
}
