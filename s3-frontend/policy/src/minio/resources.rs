//! Translates the resources of a statement so that they match what they match at MinIO.

use super::actions;
use super::conditions::with_our_variables;
use super::fields::{Fields, is_allow, texts};
use crate::action::{ActionSet, ResourceType};
use crate::request::S3_ARN_START;
use std::collections::BTreeSet;

const FIELDS: [&str; 2] = ["Resource", "NotResource"];

/// Replaces each entry of `Resource` and `NotResource` with the list that `by` returns for the entry.
fn replace(statement: &mut Fields, by: impl Fn(&str) -> Vec<String>) {
    for field in FIELDS {
        let replaced: Vec<String> = texts(statement, field).into_iter().flat_map(&by).collect();
        if !replaced.is_empty() {
            statement.insert(field.to_owned(), replaced.into());
        }
    }
}

pub(super) fn translate_variables(statement: &mut Fields) {
    replace(statement, |resource| vec![with_our_variables(resource)]);
}

/// Whether a statement allows administration for some buckets only. MinIO ignores that limit.
pub(super) fn limits_administration(statement: &Fields) -> bool {
    let is_everything = |resource: &&str| matches!(resource.strip_prefix(S3_ARN_START), Some("*" | "*/*"));
    let names_buckets = |field| {
        let list = texts(statement, field);
        !list.is_empty() && list.iter().all(|resource| resource.starts_with(S3_ARN_START))
    };
    is_allow(statement)
        && actions::are_of_admin(statement)
        && FIELDS.into_iter().any(names_buckets)
        && !texts(statement, "Resource").iter().any(is_everything)
}

/// Removes a `Resource` or `NotResource` that lists only S3 ARNs, because MinIO applies an admin statement
/// regardless of which buckets it names.
pub(super) fn remove_ignored(statement: &mut Fields) {
    for field in FIELDS {
        if texts(statement, field).iter().all(|resource| resource.starts_with(S3_ARN_START)) {
            statement.remove(field);
        }
    }
}

/// Whether `resource` is a bucket pattern, such as `*-logs`, that has a wildcard but does not end with `*`.
/// Here such a pattern matches buckets, and objects with the same suffix. At MinIO it matches only the
/// objects.
pub(super) fn has_inner_wildcard(resource: &str) -> bool {
    let name = resource.strip_prefix(S3_ARN_START).unwrap_or_default();
    name.contains(['*', '?']) && !name.contains('/') && !name.ends_with('*')
}

/// Returns the bucket pattern `BUCKET` if `resource` is `BUCKET/*` or `BUCKET/`. At MinIO these two forms
/// also match the bucket itself, because MinIO compares a bucket as `BUCKET/` against user policies.
pub(super) fn matched_bucket(resource: &str) -> Option<&str> {
    let bucket = resource.trim_end_matches('*').strip_suffix('/')?;
    bucket
        .strip_prefix(S3_ARN_START)
        .is_some_and(|name| !name.is_empty() && !name.contains('/'))
        .then_some(bucket)
}

/// Adds to the statement's resources the buckets that they implicitly match at MinIO (see `matched_bucket`).
/// Bucket patterns that would grant access to additional objects go into a second statement, which has only
/// the bucket actions and is returned.
pub(super) fn add_buckets(statement: &mut Fields) -> Option<Fields> {
    let is_not = statement.contains_key("NotResource");
    let field = FIELDS[usize::from(is_not)];
    let meant = actions::from_statement(statement);
    let of_s3 = actions::meant_by("s3:*");
    let on_objects = ActionSet::of_type(ResourceType::Object);
    if meant.intersection(&of_s3).without(&on_objects).is_empty() {
        return None;
    }
    let present: BTreeSet<&str> = texts(statement, field).into_iter().collect();
    let buckets = present.iter().filter_map(|resource| matched_bucket(resource));
    let missing: BTreeSet<&str> = buckets.filter(|bucket| !present.contains(bucket)).collect();
    let gives_objects = is_allow(statement) != is_not && !meant.intersection(&on_objects).is_empty();
    let (apart, added): (Vec<&str>, Vec<&str>) =
        missing.into_iter().partition(|bucket| gives_objects && has_inner_wildcard(bucket));
    let on_buckets = meant.intersection(&ActionSet::of_type(ResourceType::Bucket));
    let second = (!apart.is_empty() && !is_not && !on_buckets.is_empty()).then(|| {
        let mut second = statement.clone();
        second.remove("NotAction");
        second.insert("Action".to_owned(), on_buckets.iter().map(|action| action.to_string()).collect());
        second.insert(field.to_owned(), apart.into());
        second
    });
    if !added.is_empty() {
        let all = [texts(statement, field), added].concat().into();
        statement.insert(field.to_owned(), all);
    }
    second
}

/// Replaces each resource pattern with the patterns that it matches within `bucket`. MinIO allows wildcards
/// in the bucket name in a bucket policy.
pub(super) fn limit_to_bucket(statement: &mut Fields, bucket: &str) {
    replace(statement, |resource| {
        let pattern = if resource == "*" { Some(resource) } else { resource.strip_prefix(S3_ARN_START) };
        let after_name = bucket.chars().fold(pattern.into_iter().collect(), after);
        let is_bucket = after_name.iter().any(|rest| rest.trim_start_matches('*').is_empty());
        let mut keys = after(after_name, '/');
        if keys.contains("*") {
            keys.retain(|key| *key == "*");
        }
        let objects = keys.iter().map(|key| format!("{S3_ARN_START}{bucket}/{key}"));
        let matched: Vec<_> =
            is_bucket.then(|| format!("{S3_ARN_START}{bucket}")).into_iter().chain(objects).collect();
        let name = pattern.and_then(|pattern| pattern.split('/').next()).unwrap_or_default();
        let is_of_snapshots = name.contains("--snapshot-") && !bucket.contains("--snapshot-");
        // A resource that matches nothing, or is meant for snapshots, is left unchanged and rejected later.
        if matched.is_empty() || is_of_snapshots { vec![resource.to_owned()] } else { matched }
    });
}

/// Returns the possible remainders of `patterns` after they have matched the character `char`.
fn after(patterns: BTreeSet<&str>, char: char) -> BTreeSet<&str> {
    let mut left = BTreeSet::new();
    for pattern in patterns {
        let rest = pattern.trim_start_matches('*');
        if rest.len() < pattern.len() {
            left.insert(&pattern[pattern.len() - rest.len() - 1..]);
        }
        left.extend(rest.strip_prefix([char, '?']));
    }
    left
}
