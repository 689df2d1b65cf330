//! Parses the file given to `bucketsctl batch --keys`, which contains either one key per line or an AWS Batch
//! Operations manifest.
//!
//! Invariant: a line never selects a different object than its author intended. If a line is ambiguous, the
//! whole file is rejected before the job starts.

use buckets_text::text_file::{Layout, TextError};
use csv_core::{ReadRecordResult, Reader, ReaderBuilder, Terminator};
use percent_encoding::percent_decode_str;
use std::collections::HashSet;

/// The field separators that spreadsheets use.
const SEPARATORS: [char; 3] = [',', ';', '\t'];
const AS_LINES: &str = "if each line is a whole key, add --keys-format lines";

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum KeysFormat {
    /// Each line is a key, exactly as it is
    Lines,
    /// Each line is BUCKET,KEY with a URL-encoded key, in which + is a space, as for AWS's Batch Operations
    Manifest,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct KeyList {
    pub(super) format: KeysFormat,
    /// The keys without duplicates, in the order of the file.
    keys: Vec<String>,
}

/// A non-empty line, preceded by its line number.
type Numbered = (usize, String);
/// A callback that returns whether the bucket contains an object with the given key.
type Exists<'a> = &'a dyn Fn(&str) -> Result<bool, String>;

impl KeyList {
    /// Parses the key list for a job in `bucket`. If `format` is `None`, the format is detected from the
    /// lines.
    pub(super) fn parse(
        file: &[u8],
        bucket: &str,
        format: Option<KeysFormat>,
        exists: Exists<'_>,
    ) -> Result<KeyList, String> {
        let lines = lines_of(file).map_err(|error| error.to_string())?;
        let is_recognized = format.is_none();
        let format = format.map_or_else(|| recognize(&lines, bucket, exists), Ok)?;
        let mut keys = match format {
            KeysFormat::Lines => lines.into_iter().map(|(_, key)| key).collect(),
            KeysFormat::Manifest => manifest_keys(&lines, bucket, is_recognized.then_some(exists))?,
        };
        // Remove duplicate keys, or a dry run would count an object twice.
        let mut seen = HashSet::new();
        keys.retain(|key| seen.insert(key.clone()));
        Ok(KeyList { format, keys })
    }

    /// Serializes the list in the format that a batch job reads.
    pub(super) fn to_text(&self) -> String {
        // The job treats one trailing carriage return as part of the line ending, so a key that ends with one
        // needs a second.
        let line = |key: &String| format!("{key}{}", if key.ends_with('\r') { "\r\n" } else { "\n" });
        // The job strips byte order marks at the start of the file. If the first key begins with one, a
        // leading empty line protects it.
        let first = if self.keys.first().is_some_and(|key| key.starts_with('\u{feff}')) { "\n" } else { "" };
        first.to_owned() + &self.keys.iter().map(line).collect::<String>()
    }
}

fn lines_of(file: &[u8]) -> Result<Vec<Numbered>, TextError> {
    let mut lines = Vec::new();
    for (number, line) in (1..).zip(Layout::of(file)?.lines(file, true)) {
        if !line.is_valid {
            return Err(TextError::Encoding(number));
        }
        if line.text.contains('\0') {
            return Err(TextError::Zero(number));
        }
        if !line.text.is_empty() {
            lines.push((number, line.text));
        }
    }
    Ok(lines)
}

/// Detects whether the lines are plain keys or a manifest. Keys may contain commas, so a line that looks like
/// a manifest row could also be a plain key. To tell these cases apart, one such line is looked up as a key
/// in the bucket.
fn recognize(lines: &[Numbered], bucket: &str, exists: Exists<'_>) -> Result<KeysFormat, String> {
    let names: Vec<Option<String>> = rows(lines).map(|(_, line)| bucket_of(line)).collect();
    let are_alike = names.iter().all(|name| name.is_some() && *name == names[0]);
    let own = rows(lines).zip(&names).find(|(_, name)| name.as_deref() == Some(bucket));
    match (own, rows(lines).next()) {
        (Some(((_, line), _)), _) if !exists(line)? => Ok(KeysFormat::Manifest),
        (Some(((number, line), _)), _) if are_alike => Err(format!(
            "line {number} can be BUCKET,KEY of a manifest, but there is also an object with the key `{line}`; add --keys-format manifest or \
             --keys-format lines"
        )),
        // The file looks like a manifest for another bucket. Treating it as a manifest makes `manifest_keys`
        // reject it.
        (None, Some((_, line))) if are_alike && !exists(line)? => Ok(KeysFormat::Manifest),
        _ => Ok(KeysFormat::Lines),
    }
}

/// Returns the lines, skipping a header row such as `Bucket,Key` and the empty rows of a spreadsheet.
fn rows(lines: &[Numbered]) -> impl Iterator<Item = &Numbered> {
    let is_head = |line: &str| {
        let names = line.split(SEPARATORS).map(|name| name.trim().trim_matches('"').to_ascii_lowercase());
        names.take(2).eq(["bucket", "key"])
    };
    let heads = usize::from(lines.first().is_some_and(|(_, line)| is_head(line)));
    lines.iter().skip(heads).filter(|(_, line)| !line.trim_matches(SEPARATORS).trim().is_empty())
}

/// Returns the first field of a line, if the line has several fields and the first could be a bucket name.
fn bucket_of(line: &str) -> Option<String> {
    let name = line.split_once(SEPARATORS)?.0.trim().trim_matches('"');
    let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || b".-".contains(&byte);
    ((3..=63).contains(&name.len()) && name.bytes().all(is_allowed)).then(|| name.to_owned())
}

/// Returns the decoded keys of a manifest. `exists` is given only if the format was detected rather than
/// specified by the user. In that case the keys might not be URL-encoded, and an ambiguous key is an error.
fn manifest_keys(
    lines: &[Numbered],
    bucket: &str,
    exists: Option<Exists<'_>>,
) -> Result<Vec<String>, String> {
    let mut keys = Vec::new();
    let mut is_encoded = false;
    let separator = rows(lines).flat_map(|(_, line)| line.chars()).find(|sign| SEPARATORS.contains(sign));
    let separator = separator.unwrap_or(',');
    // A carriage return that is still in a line belongs to the key.
    let mut reader =
        ReaderBuilder::new().delimiter(separator as u8).terminator(Terminator::Any(b'\n')).build();
    for (number, line) in rows(lines) {
        let fields = fields(&mut reader, line, separator);
        let fields =
            fields.ok_or_else(|| format!("line {number} has quotes that do not match; {AS_LINES}"))?;
        let (written, key) = key_of(&fields, bucket).map_err(|why| format!("line {number} {why}"))?;
        if let Some(exists) = exists
            && key != written
        {
            if written.contains('+') || !is_encoded && exists(&written)? {
                return Err(format!(
                    "line {number} can mean the key `{key}` or `{written}`; if the keys are URL-encoded, as for AWS, add --keys-format manifest, \
                     otherwise remove the first column"
                ));
            }
            is_encoded = true;
        }
        keys.push(key);
    }
    Ok(keys)
}

/// Splits a CSV line into fields. Returns `None` if the quotes do not match.
fn fields(reader: &mut Reader, line: &str, separator: char) -> Option<Vec<String>> {
    let input = format!("{line}\n");
    let mut text = vec![0; input.len()];
    let mut ends = vec![0; input.len() + 1];
    let (ReadRecordResult::Record, _, _, count) =
        reader.read_record(input.as_bytes(), &mut text, &mut ends[1..])
    else {
        return None;
    };
    // The reader repairs wrong quotes, and would read `"a"b` as the key `ab`.
    let is_as_written = |field: &String| {
        line.split(separator).any(|part| part == field)
            || line.contains(&format!("\"{}\"", field.replace('"', "\"\"")))
    };
    let field =
        |range: &[usize]| String::from_utf8(text[range[0]..range[1]].to_vec()).ok().filter(is_as_written);
    ends[..=count].windows(2).map(field).collect()
}

/// Returns the key in the fields of a manifest line, both as written and decoded. Error messages are worded to follow a
/// prefix such as "line 7".
fn key_of(fields: &[String], bucket: &str) -> Result<(String, String), String> {
    let [name, written, further @ ..] = fields else {
        return Err(format!("is not BUCKET,KEY like the lines of a manifest; {AS_LINES}"));
    };
    if name.trim() != bucket {
        return Err(format!("names the bucket `{name}`, but the job is for {bucket}; {AS_LINES}"));
    }
    if further.iter().any(|field| !field.trim().is_empty()) {
        return Err("has a version ID or another third column, but a job cannot work on single versions; keep only the first two columns to mean \
                    the current objects, and write a comma in a key as %2C"
            .to_owned());
    }
    let is_escape =
        |after: &str| after.as_bytes().get(..2).is_some_and(|two| two.iter().all(u8::is_ascii_hexdigit));
    let spaced = written.replace('+', " ");
    match percent_decode_str(&spaced).decode_utf8() {
        Ok(key) if key.is_empty() => Err("has no key".to_owned()),
        Ok(key) if key.contains('\n') => Err("has a key with a line feed, which the key list of a job cannot contain".to_owned()),
        Ok(key) if written.split('%').skip(1).all(is_escape) => Ok((written.clone(), key.into_owned())),
        _ => Err("has a key that is not URL-encoded, as the keys of a manifest must be; write % as %25, or remove the first column".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(file: &[u8], format: Option<KeysFormat>) -> Result<KeyList, String> {
        KeyList::parse(
            file,
            "photos",
            format,
            &|key| Ok(["photos,odd", "smith,john", "50%25"].contains(&key)),
        )
    }

    fn keys(file: &str, format: Option<KeysFormat>) -> Vec<String> {
        parse(file.as_bytes(), format).unwrap().keys
    }

    #[test]
    fn manifests_give_the_keys_of_the_plain_list() {
        for file in [
            "a b\nü,\"c\na b",
            "\u{feff}a b\rü,\"c\r\r",
            "photos,a%20b\r\nphotos,%C3%BC%2C%22c\r\n",
            "\"photos\",\"a%20b\",\"\"\n\"photos\",\"ü,\"\"c\",\"\"\n",
            "Bucket;Key\nphotos;a b\n;\nphotos;\"ü,\"\"c\"\n",
            "\"Bucket\",\"Key\"\r\n,\r\nphotos,a b,\r\nphotos,\"ü,\"\"c\",",
            "photos\ta b\nphotos\tü,\"c\n",
        ] {
            assert_eq!(keys(file, None), ["a b", "ü,\"c"], "{file:?}");
        }
        assert_eq!(keys("photos,a\rb\nphotos, c ", None), ["a\rb", " c "]);
        assert_eq!(keys("photos,a+b%2B\nphotos,odd", Some(KeysFormat::Manifest)), ["a b+", "odd"]);
    }

    #[test]
    fn keys_with_commas_stay_keys() {
        for file in ["smith,john\nsmith,jane", "a%20b+\nphotos,odd", "one,1\ntwo,2", "Bucket,Key\n,\na"] {
            assert_eq!(keys(file, None), file.lines().collect::<Vec<_>>());
        }
        assert_eq!(keys("photos,a", Some(KeysFormat::Lines)), ["photos,a"]);
    }

    #[test]
    fn a_line_that_could_mean_another_object_is_refused() {
        for (file, cause) in [
            (&b"photos,odd"[..], "line 1 can be BUCKET,KEY of a manifest, but"),
            (b"photos,a\n\nphotos,a+b", "line 3 can mean the key `a b` or `a+b`"),
            (b"photos,50%25", "line 1 can mean the key `50%` or `50%25`"),
            (b"photos,100%", "line 1 has a key that is not URL-encoded"),
            (b"photos,%FC", "line 1 has a key that is not URL-encoded"),
            (b"photos,a,3HL4kqtJ", "line 1 has a version ID"),
            (b"videos,a\nvideos,b", "line 1 names the bucket `videos`"),
            (b"photos,a\nvideos,b", "line 2 names the bucket `videos`"),
            (b"a\nphotos,b", "line 1 is not BUCKET,KEY"),
            (b"photos,\"a\nb\"", "line 1 has quotes"),
            (b"photos,a\nphotos,\"b", "line 2 has quotes"),
            (b"photos,\"a\"b", "line 1 has quotes"),
            (b"photos,\"\"a", "line 1 has quotes"),
            (b"photos,a\nphotos;b", "line 2 is not BUCKET,KEY"),
            (b"photos,a%0Ab", "line 1 has a key with a line feed"),
            (b"photos,", "line 1 has no key"),
            (b"a\ngr\xfcn", "line 2 is neither UTF-8 nor UTF-16"),
        ] {
            let error = parse(file, None).unwrap_err();
            assert!(error.starts_with(cause), "{error}");
        }
    }

    #[test]
    fn the_job_reads_the_same_keys() {
        let list = parse(b"photos,%EF%BB%BFa\nphotos,Icon%0D\nphotos,b%0Dc", None).unwrap();
        assert_eq!(keys(&list.to_text(), Some(KeysFormat::Lines)), ["\u{feff}a", "Icon\r", "b\rc"]);
    }
}
