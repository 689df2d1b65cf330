//! Reads TOML files that may contain secrets.
//!
//! Invariant: an error is one line with position and cause. It quotes no line and no mistyped value, which may be the secret.

use buckets_text::text_file::cause;
use serde::de::value::{MapAccessDeserializer, SeqAccessDeserializer};
use serde::de::{DeserializeOwned, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use std::marker::PhantomData;
use std::path::{Path, PathBuf};
use std::{fmt, io};

/// Maximum size of a TOML file, in bytes.
const FILE_BYTES_MAX: u64 = 1 << 20;
/// Maximum length of a setting name that an error may quote, in bytes. It is longer than any setting's name,
/// but shorter than the cluster's secret in base64.
const NAME_BYTES_MAX: usize = 32;
/// An unknown name is probably a typo if its Jaro similarity (0 to 1) to a known name is above this value.
const LIKENESS_MIN: f64 = 0.8;

#[derive(Debug, thiserror::Error)]
pub enum TomlFileError {
    #[error("{} cannot be read: {error}{}", path.display(), advice(error))]
    Read { path: PathBuf, error: io::Error },
    /// The file is not valid. `what` describes the position and the cause.
    #[error("{} is not valid: {what}", path.display())]
    Syntax { path: PathBuf, what: String },
}

fn advice(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::PermissionDenied => "; use sudo, or for the service: `chown buckets:` this file",
        _ => "",
    }
}

/// Reads the text of a file. Fails if the file is unreadable or larger than 1 MiB.
pub fn read(path: &Path) -> Result<String, TomlFileError> {
    let failed = |error| TomlFileError::Read { path: path.to_owned(), error };
    let size = std::fs::metadata(path).map_err(failed)?.len();
    if size > FILE_BYTES_MAX {
        return Err(TomlFileError::Syntax {
            path: path.to_owned(),
            what: format!("it has {size} bytes, more than {FILE_BYTES_MAX}"),
        });
    }
    buckets_text::text_file::read(path).map_err(failed)
}

/// Parses the text of a file. Fails with `Syntax` if the text is not valid.
pub fn parse<T: DeserializeOwned>(path: &Path, text: &str) -> Result<T, TomlFileError> {
    toml::from_str(text)
        .map_err(|error| TomlFileError::Syntax { path: path.to_owned(), what: one_line(&error, text) })
}

/// Deserializes a section that may appear once (`[name]`) or several times (`[[name]]`).
pub(crate) fn one_or_more<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    deserializer: D,
) -> Result<Vec<T>, D::Error> {
    struct Sections<T>(PhantomData<T>);

    impl<'de, T: Deserialize<'de>> Visitor<'de> for Sections<T> {
        type Value = Vec<T>;

        fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
            out.write_str("a section, or several")
        }

        fn visit_map<A: MapAccess<'de>>(self, section: A) -> Result<Vec<T>, A::Error> {
            Ok(vec![T::deserialize(MapAccessDeserializer::new(section))?])
        }

        fn visit_seq<A: SeqAccess<'de>>(self, sections: A) -> Result<Vec<T>, A::Error> {
            Vec::deserialize(SeqAccessDeserializer::new(sections))
        }
    }

    deserializer.deserialize_any(Sections(PhantomData))
}

fn lines_before(error: &toml::de::Error, text: &str) -> usize {
    let start = error.span().map_or(0, |span| span.start.min(text.len()));
    let before = text.as_bytes().get(..start).unwrap_or_default();
    before.iter().filter(|byte| **byte == b'\n').count()
}

/// Returns the line and cause of the error, if the error is due to a character that came from pasting text
/// out of a web page or word processor.
pub(crate) fn pasted(error: &toml::de::Error, text: &str) -> Option<String> {
    // The parser takes such a character for a part of a key, and may report the end of that key. So the line
    // is searched too, up to its first string or comment.
    let line = text.lines().nth(lines_before(error, text)).unwrap_or_default();
    let bare = line.split(['"', '\'', '#']).next().unwrap_or_default();
    let in_line = || bare.char_indices().find_map(|(at, _)| cause::pasted(&bare[at..]));
    let what = cause::pasted(text.get(error.span()?.start..)?).or_else(in_line)?;
    Some(format!("line {}: it has {what}", lines_before(error, text) + 1))
}

/// Formats the position and cause of an error on one line. The parser's own formatting is avoided, because it
/// would quote the line, which may contain a secret.
fn one_line(error: &toml::de::Error, text: &str) -> String {
    if let Some(why) = pasted(error, text) {
        return why;
    }
    let number = lines_before(error, text);
    let name =
        text.lines().nth(number).and_then(|line| line.split_once('=')).map_or("", |(name, _)| name.trim());
    let message = match error.message() {
        message if message.starts_with("duplicate key") || message.starts_with("unknown field") => message,
        _ if name.contains("secret") => "not a quoted string",
        // This happens for an unquoted value such as `1GiB`.
        message if message.starts_with("string values must be quoted") => "not a number; text needs quotes",
        message => message,
    };
    let message = misspelt(message).unwrap_or_else(|| cause::without_values(message).replace('\n', ", "));
    // Quote the text before `=` only if it looks like a setting name. It could be the end of a secret,
    // because base64 pads with `=`.
    let is_name = name.len() <= NAME_BYTES_MAX && name.bytes().all(|b| b.is_ascii_lowercase() || b == b'_');
    if name.is_empty() || !is_name {
        return format!("line {}: {message}", number + 1);
    }
    // Name the section too, because a line appended to the file ends up in the last section, which is easy to
    // overlook.
    let section = text.lines().take(number).filter_map(section_of).last();
    let section = section.map(|section| format!(" in {section}")).unwrap_or_default();
    format!("line {} ({name}{section}): {message}", number + 1)
}

/// If `message` reports an unknown field that resembles a known field, returns a "did you mean" message to
/// replace the list of all fields.
fn misspelt(message: &str) -> Option<String> {
    let (unknown, expected) = message.strip_prefix("unknown field `")?.split_once("`, expected ")?;
    let likeness = |name: &str| strsim::jaro(unknown, name);
    let names = expected.split('`').skip(1).step_by(2);
    let likely = names.max_by(|one, other| likeness(one).total_cmp(&likeness(other)))?;
    // A much longer text is not a typo, but a name joined with its value, so it must not be quoted.
    let is_typo = likeness(likely) > LIKENESS_MIN && unknown.len() < likely.len() + 8;
    is_typo.then(|| format!("unknown field `{unknown}`; did you mean `{likely}`?"))
}

/// Returns the section header, such as `[log]`, if `line` starts a section.
fn section_of(line: &str) -> Option<&str> {
    let header = line.split('#').next()?.trim();
    let is_name = |byte: u8| byte.is_ascii_lowercase() || b"_.[]".contains(&byte);
    (header.starts_with('[') && header.ends_with(']') && header.bytes().all(is_name)).then_some(header)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn error(text: &str) -> String {
        match parse::<toml::Table>(Path::new("node.toml"), text) {
            Err(TomlFileError::Syntax { what, .. }) => what,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn the_name_that_is_probably_meant_is_suggested() {
        let expected = "expected one of `listen`, `https_listen`, `cores`";
        let text = misspelt(&format!("unknown field `lisen`, {expected}"));
        assert_eq!(text.as_deref(), Some("unknown field `lisen`; did you mean `listen`?"));
        assert_eq!(misspelt(&format!("unknown field `port`, {expected}")), None);
        assert_eq!(misspelt("invalid type: integer `9000`, expected a string"), None);
    }

    #[test]
    fn errors_name_line_and_setting_but_not_the_secret() {
        assert!(
            error("a = 1\nlisten = 1.2.3").starts_with("line 2 (listen): "),
            "{}",
            error("a = 1\nlisten = 1.2.3")
        );
        assert!(
            error("cache_bytes = 1GiB").ends_with("; text needs quotes"),
            "{}",
            error("cache_bytes = 1GiB")
        );
        let error_in_section = error("a = 1\n[log] # later\nlevel = 2\ncache = 1.2.3\n[tls]\n");
        assert!(error_in_section.starts_with("line 4 (cache in [log]): "), "{error_in_section}");
        for text in [
            "secret = \"c2VjcmV0c2VjcmV0==",
            "secret = \"\nc2VjcmV0c2VjcmV0==\"",
            "secret =\nc2VjcmV0c2VjcmV0==\n",
            "secret = c2VjcmV0c2VjcmV0==\n",
        ] {
            assert!(!error(text).contains("c2Vj"), "{}", error(text));
        }
    }

    #[test]
    fn what_was_pasted_from_a_page_is_named() {
        for (text, cause) in [
            ("a = 1\nsecret\u{a0}= \"x\"", "line 2: it has a no-break"),
            ("secret = \u{201c}x\u{201d}", "line 1: it has a typographic quote"),
            ("```toml\na = 1\n```", "line 1: it has the ``` of Markdown"),
        ] {
            assert!(error(text).starts_with(cause), "{}", error(text));
        }
    }
}
