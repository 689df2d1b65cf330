//! Parses a file of environment variables, with one `NAME=VALUE` on each line.
//!
//! People write such a file as they would for a shell, but MinIO takes each value literally.
//!
//! What must hold:
//! - Nothing is expanded or executed.
//! - An ambiguous line that sets one of MinIO's variables is taken literally, and reported as [`Unclear`].
//! - No report quotes the file, because the file contains passwords.

use super::{cause, placeholder};
use std::collections::BTreeMap;

const PREFIX: &str = "MINIO_";
/// A variable whose name contains one of these words is a secret, unless the name ends with `_FILE`. In an
/// unquoted secret, a space followed by `#` is kept as part of the value and reported, instead of starting a
/// comment.
const SECRET_NAMES: [&str; 3] = ["PASSWORD", "SECRET", "TOKEN"];

/// The parsed content of a file of variables. It does not implement `Debug`, because it contains passwords.
#[derive(Clone, Default)]
pub struct Variables {
    /// The values by variable name. If a name occurs twice, the last line wins, as in a shell and in MinIO.
    pub values: BTreeMap<String, String>,
    pub unclear: Vec<Unclear>,
}

/// A line that probably does not have the effect that its author wanted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line} has {what}")]
pub struct Unclear {
    line: usize,
    what: &'static str,
}

/// Parses the text of a file of variables. Fails on a line that is not an assignment.
pub fn parse(text: &str) -> Result<Variables, Unclear> {
    let mut variables = Variables::default();
    for (text, line) in text.lines().map(str::trim).zip(1..) {
        if text.is_empty() || text.starts_with('#') {
            continue;
        }
        let what = cause::pasted(text).unwrap_or("no NAME=VALUE");
        let (name, written) = text.split_once('=').ok_or(Unclear { line, what })?;
        let exported = name.strip_prefix("export").filter(|rest| rest.starts_with(char::is_whitespace));
        let name = exported.unwrap_or(name).trim();
        let (value, doubt) = read_value(name, written);
        // A variable name can end with the name of a target, which may contain hyphens and dots.
        if name.starts_with(PREFIX) && placeholder::is_name(&name.replace(['-', '.'], "_")) {
            variables.unclear.extend(doubt.map(|what| Unclear { line, what }));
        } else if is_meant_for_minio(name) {
            let what = "no valid name before `=`; write MINIO_NAME=VALUE, or begin a comment with #";
            variables.unclear.push(Unclear { line, what });
            continue;
        }
        variables.values.insert(name.to_owned(), value.to_owned());
    }
    Ok(variables)
}

/// Whether an invalid name was probably meant as a MinIO variable, such as `set MINIO_A`, `$env:MINIO_A` or
/// `minio_a`.
fn is_meant_for_minio(name: &str) -> bool {
    name.to_ascii_uppercase().find(PREFIX).is_some_and(|start| start == 0 || !placeholder::is_name(name))
}

/// Parses the text after `=`. Returns the value, and a warning if the value is ambiguous.
fn read_value<'a>(name: &str, written: &'a str) -> (&'a str, Option<&'static str>) {
    let whole = written.trim();
    if let Some(quote) = whole.chars().next().filter(|first| matches!(first, '"' | '\'')) {
        return read_quoted(whole, quote);
    }
    let value = before_comment(written).trim();
    if value != whole && SECRET_NAMES.iter().any(|part| name.contains(part)) && !name.ends_with("_FILE") {
        return (whole, Some("a # that may be part of the secret; put the value in single quotes"));
    }
    let is_assignment = |word: &str| word.starts_with(PREFIX) && word.contains('=');
    let doubt = if value.ends_with([';', '\\']) || value.split([' ', '\t', ';']).any(is_assignment) {
        Some(
            "a `;`, a `\\` or a second variable after its value; remove that, or put the value in single quotes",
        )
    } else {
        cause::pasted(value).or_else(|| shell_syntax(value))
    };
    (value, doubt)
}

fn read_quoted(whole: &str, quote: char) -> (&str, Option<&'static str>) {
    let opened = &whole[quote.len_utf8()..];
    match opened.split_once(quote) {
        Some((value, rest)) if before_comment(rest).trim().is_empty() => {
            (value, if quote == '"' { shell_syntax(value) } else { None })
        }
        _ => (
            opened.strip_suffix(quote).unwrap_or(whole),
            Some("a quote that does not enclose the whole value; put the value in one pair of quotes"),
        ),
    }
}

/// Returns the text before a comment. A comment starts with a `#` that follows white space.
fn before_comment(text: &str) -> &str {
    let mut starts = text.match_indices('#').map(|(at, _)| &text[..at]);
    starts.find(|before| before.ends_with(char::is_whitespace)).unwrap_or(text)
}

fn shell_syntax(value: &str) -> Option<&'static str> {
    let is_command = value.starts_with('`') && value.ends_with('`');
    if is_command
        || placeholder::is_in(value)
        || value.split([' ', '/', ',', ':', '@']).any(placeholder::is_in)
    {
        return Some("a placeholder, which is not replaced; write the value itself, in single quotes");
    }
    let is_escaped = ["\\$", "\\\\", "\\ ", "\\#"].iter().any(|escape| value.contains(escape));
    is_escaped.then_some("a `\\`, which escapes nothing here; write the value itself, in single quotes")
}
