//! Size limits for policies. White space between JSON tokens does not count, except towards separate, higher
//! limits on the total bytes.

use crate::error::{PolicyError, Problem};
use crate::statement::PolicyKind;
use crate::translation_mark::is_translation;

/// The maximum size of a bucket policy in bytes, not counting white space.
const BUCKET_POLICY_BYTES_MAX: usize = 20 << 10;
/// The maximum size of a managed policy in bytes, including white space, because the policy is stored as it
/// was received. This is enough for a long, deeply indented policy.
const MANAGED_POLICY_BYTES_MAX: usize = 16 << 10;
/// The maximum number of characters in any policy except a bucket policy, equal to the limit for an inline
/// policy. Parsing does not yield, so this limit bounds how long other requests wait.
const POLICY_CHARS_MAX: usize = 10_240;
/// The maximum size in bytes, including white space, of any policy except a bucket policy.
const POLICY_BYTES_MAX: usize = 32 << 10;
/// The maximum size in bytes, not counting white space, of a managed or bucket policy that is written for MinIO.
const MINIO_POLICY_BYTES_MAX: usize = 20 << 10;
/// The maximum size in bytes of the translation of such a policy, as a quoted string of JSON. The record that
/// holds this string can have 64 KiB.
const TRANSLATION_BYTES_MAX: usize = 56 << 10;

/// Rejects a policy that is too long for every policy of its kind.
pub(crate) fn check_size(json: &str, kind: PolicyKind<'_>) -> Result<(), PolicyError> {
    match check_ordinary_size(json, kind) {
        Err(_) if may_be_long(kind) && is_storable_translation(json) => Ok(()),
        checked => checked,
    }
}

/// Whether MinIO allows policies of this kind to be longer than the ordinary limits do.
pub(crate) fn may_be_long(kind: PolicyKind<'_>) -> bool {
    matches!(kind, PolicyKind::Identity | PolicyKind::Bucket(_))
}

fn is_storable_translation(json: &str) -> bool {
    let escapes = || json.bytes().filter(|byte| matches!(byte, b'"' | b'\\' | b'\n' | b'\r' | b'\t')).count();
    json.len() + escapes() <= TRANSLATION_BYTES_MAX && is_translation(json)
}

/// Whether a policy that is written for MinIO is short enough to be saved.
pub(crate) fn has_size_for_minio(written: &str) -> bool {
    significant_chars(written).map(char::len_utf8).sum::<usize>() <= MINIO_POLICY_BYTES_MAX
}

/// Rejects a policy that MinIO would reject for its length, or whose `translation` cannot be stored.
pub(crate) fn check_long_translation(written: &str, translation: &str) -> Result<(), PolicyError> {
    let too_large = Problem::PolicyTooLarge(MINIO_POLICY_BYTES_MAX);
    let bytes = significant_chars(written).map(char::len_utf8).sum::<usize>();
    if bytes > MINIO_POLICY_BYTES_MAX {
        return Err(too_large.expected("at most 20 KiB", format!("{bytes} bytes")));
    }
    if !is_storable_translation(translation) {
        let expected = "at most 56 KiB after its statements are extended to what they mean at MinIO";
        return Err(too_large.expected(expected, "more"));
    }
    Ok(())
}

pub(crate) fn has_ordinary_size(json: &str, kind: PolicyKind<'_>) -> bool {
    check_ordinary_size(json, kind).is_ok()
}

/// Applies the limits of policies that are not translations.
fn check_ordinary_size(json: &str, kind: PolicyKind<'_>) -> Result<(), PolicyError> {
    match kind {
        PolicyKind::Bucket(_) => check_bucket_policy_size(json),
        PolicyKind::Identity | PolicyKind::Session | PolicyKind::Trust => check_policy_size(json),
    }
}

/// Rejects a policy that is too long for any user, group, role, access key or session.
fn check_policy_size(json: &str) -> Result<(), PolicyError> {
    if json.len() <= POLICY_BYTES_MAX && policy_chars(json) <= POLICY_CHARS_MAX {
        return Ok(());
    }
    let expected = "at most 10,240 characters, and 32 KiB with white space";
    let found = if json.len() > POLICY_BYTES_MAX {
        format!("{} bytes", json.len())
    } else {
        format!("{} characters", policy_chars(json))
    };
    Err(Problem::PolicyTooLarge(POLICY_CHARS_MAX).expected(expected, found))
}

/// Refuses a bucket policy that is too long.
fn check_bucket_policy_size(json: &str) -> Result<(), PolicyError> {
    let bytes = significant_chars(json).map(char::len_utf8).sum::<usize>();
    if bytes <= BUCKET_POLICY_BYTES_MAX {
        return Ok(());
    }
    Err(Problem::BucketPolicyTooLarge(BUCKET_POLICY_BYTES_MAX)
        .expected("at most 20 KiB", format!("{bytes} bytes")))
}

/// Rejects a managed policy that is too long. The code that stores a managed policy must call this function,
/// because `Document::parse` allows as much white space as in an inline policy.
pub fn check_managed_policy_size(json: &str) -> Result<(), PolicyError> {
    let chars = policy_chars(json);
    let too_large = Problem::ManagedPolicyTooLarge(POLICY_CHARS_MAX);
    if chars > POLICY_CHARS_MAX {
        if is_storable_translation(json) {
            return Ok(());
        }
        return Err(too_large.expected("at most 10,240 characters", format!("{chars} characters")));
    }
    if json.len() > MANAGED_POLICY_BYTES_MAX {
        return Err(too_large.expected("at most 16 KiB with white space", format!("{} bytes", json.len())));
    }
    Ok(())
}

/// Counts the characters of a policy as IAM does, ignoring white space outside of strings.
pub fn policy_chars(json: &str) -> usize {
    significant_chars(json).count()
}

pub(crate) fn significant_chars(json: &str) -> impl Iterator<Item = char> {
    let mut is_text = false;
    let mut is_escaped = false;
    json.chars().filter(move |char| {
        if *char == '"' && !is_escaped {
            is_text = !is_text;
        }
        is_escaped = *char == '\\' && !is_escaped;
        is_text || !char.is_ascii_whitespace()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn white_space_outside_of_texts_is_free() {
        assert_eq!(policy_chars("{ \"a b\" :\n\t[ 1 ] }"), r#"{"a b":[1]}"#.len());
        assert_eq!(policy_chars(r#"{"a\" b\\" : 1}"#), r#"{"a\" b\\":1}"#.len());
    }

    #[test]
    fn limits_are_inclusive() {
        let policy = |chars: usize| format!("{{\"{}\" : 1}}", "x".repeat(chars - 6));
        assert_eq!(check_managed_policy_size(&policy(POLICY_CHARS_MAX)), Ok(()));
        assert!(check_managed_policy_size(&policy(POLICY_CHARS_MAX + 1)).is_err());
        let spaced = |bytes: usize| "{}".to_owned() + &" ".repeat(bytes - 2);
        assert_eq!(check_managed_policy_size(&spaced(MANAGED_POLICY_BYTES_MAX)), Ok(()));
        assert!(check_managed_policy_size(&spaced(MANAGED_POLICY_BYTES_MAX + 1)).is_err());
        assert_eq!(check_policy_size(&policy(POLICY_CHARS_MAX)), Ok(()));
        assert!(check_policy_size(&policy(POLICY_CHARS_MAX + 1)).is_err());
        assert_eq!(check_policy_size(&spaced(POLICY_BYTES_MAX)), Ok(()));
        assert!(check_policy_size(&spaced(POLICY_BYTES_MAX + 1)).is_err());
        assert_eq!(check_bucket_policy_size(&policy(BUCKET_POLICY_BYTES_MAX)), Ok(()));
        assert!(check_bucket_policy_size(&policy(BUCKET_POLICY_BYTES_MAX + 1)).is_err());
    }
}
