//! Describes the cases in which a translated policy decides differently from MinIO.

use super::conditions::{Conditions, NEVER_MISSING, Term};
use super::fields::{Fields, is_allow, statements_of, texts};
use super::translation::translate_imported;
use super::{actions, resources, spelling};
use crate::action::{Action, ActionSet, ResourceType};
use crate::key::KeyName;
use crate::operator::Comparison;
use crate::statement::PolicyKind;
use serde_json::Value;
use std::collections::BTreeSet;

const UNLESS_MINIO: &str = r#"unless the nodes have compatibility = "minio""#;

/// Returns one sentence for each kind of request that may be decided differently here than at MinIO. Only
/// this policy is examined, so a user's other policies may compensate for a reported difference.
pub fn differences(text: &str, kind: PolicyKind<'_>) -> Vec<String> {
    let Ok((_, policy)) = spelling::read(text) else { return Vec::new() };
    let is_of_bucket = matches!(kind, PolicyKind::Bucket(_));
    let mut found = BTreeSet::new();
    let mut allowed = ActionSet::default();
    for statement in statements_of(&policy) {
        let meant = actions::from_statement(statement);
        if is_allow(statement) {
            allowed = allowed.union(&meant);
            found.extend(of_grant(statement, &meant));
        } else {
            found.extend(of_denial(&meant, is_of_bucket));
        }
        if !is_of_bucket {
            found.extend(of_resources(statement, &meant));
        }
        match Conditions::from_statement(statement) {
            Some(conditions) => found.extend(conditions.0.iter().filter_map(of_condition)),
            None => {
                found.extend(["a statement with an unknown condition is read as AWS reads it".to_owned()])
            }
        }
        found.extend(of_variables(statement));
    }
    found.extend(of_uploads(&allowed, is_of_bucket));
    if is_of_bucket {
        let lacks =
            |(checked, version): &(Action, Action)| allowed.contains(*checked) && !allowed.contains(*version);
        let lacking: Vec<String> =
            actions::OF_VERSIONS.into_iter().filter(lacks).map(|(_, version)| version.to_string()).collect();
        if !lacking.is_empty() {
            found.insert(format!("unsigned requests for old versions need {} here", lacking.join(", ")));
        }
    }
    found.into_iter().collect()
}

/// Describes how [`translate_imported`] changes the statements of a policy. Returns `None` if the statements
/// stay as they are.
pub fn import_changes(text: &str, kind: PolicyKind<'_>) -> Option<String> {
    let (_, before) = spelling::read(text).ok()?;
    let (_, after) = spelling::read(&translate_imported(text, kind).ok()?).ok()?;
    if statements_of(&before).eq(statements_of(&after)) {
        return None;
    }
    let entries = |policy| -> BTreeSet<&str> {
        let fields = ["Action", "NotAction", "Resource", "NotResource"];
        statements_of(policy).flat_map(|one| fields.map(|field| texts(one, field))).flatten().collect()
    };
    let added: Vec<&str> = entries(&after).difference(&entries(&before)).copied().collect();
    Some(if added.is_empty() {
        "its statements are rewritten".to_owned()
    } else {
        format!("its statements now also name {}", added.join(", "))
    })
}

fn of_uploads(allowed: &ActionSet, is_of_bucket: bool) -> Vec<String> {
    let lacks = |action| allowed.contains(Action::PutObject) && !allowed.contains(action);
    let mut found = Vec::new();
    if lacks(Action::PutObjectTagging) {
        found.push(format!("uploads with tags also need s3:PutObjectTagging here, {UNLESS_MINIO}"));
    }
    if allowed.contains(Action::GetObject) && lacks(Action::GetObjectTagging) {
        found.push(format!("copies of objects with tags also need s3:GetObjectTagging here, {UNLESS_MINIO}"));
    }
    if lacks(Action::GetObject) {
        found.push(format!("uploads with If-Match also need s3:GetObject here, {UNLESS_MINIO}"));
    }
    if is_of_bucket && allowed.contains(Action::PutObject) {
        found.push(format!("copies and uploads in parts need a signature here, {UNLESS_MINIO}"));
    }
    if !is_of_bucket && (lacks(Action::AbortMultipartUpload) || lacks(Action::ListMultipartUploadParts)) {
        found.push(
            "whoever has begun an upload in parts may also list its parts and abort it here".to_owned(),
        );
    }
    found
}

fn of_grant(statement: &Fields, meant: &ActionSet) -> Vec<String> {
    let mut found = Vec::new();
    let names_version = texts(statement, "Action").contains(&"s3:GetObjectVersion");
    for (checked, version) in actions::OF_VERSIONS {
        let has_effect = checked == Action::ListBucket || checked == Action::GetObject && names_version;
        if meant.contains(version) && !meant.contains(checked) && !has_effect {
            found.push(format!("{version} is allowed here, while MinIO also needs {checked}"));
        }
    }
    if meant.contains(Action::HeadBucket) && !meant.contains(Action::ListBucket) {
        found.push("HeadBucket needs s3:ListBucket here, not s3:HeadBucket".to_owned());
    }
    if resources::limits_administration(statement) {
        found.push(
            "it names buckets for administration, but allows it everywhere, as at MinIO; save the original policy here to apply that limit"
                .to_owned(),
        );
    }
    let is_for_all = |resource: &&str| ["arn:aws:s3:::*", "arn:aws:s3:::*/*"].contains(resource);
    let is_unnamed = texts(statement, "Action").contains(&"*") || statement.contains_key("NotAction");
    if is_unnamed && texts(statement, "Resource").iter().any(is_for_all) {
        found.push(
            "MinIO also allows administration through this statement; here that needs an explicit admin:*"
                .to_owned(),
        );
    }
    found
}

fn of_denial(meant: &ActionSet, is_of_bucket: bool) -> Vec<String> {
    let only = |denied, other| meant.contains(denied) && !meant.contains(other);
    let mut found = Vec::new();
    if only(Action::ListBucket, Action::ListBucketVersions)
        || only(Action::ListBucketVersions, Action::ListBucket)
    {
        let both = "s3:ListBucket and s3:ListBucketVersions";
        found
            .push(format!("listings of versions are denied here, while MinIO needs a denial of both {both}"));
    }
    for (checked, version) in actions::OF_VERSIONS {
        let has_effect = matches!(checked, Action::GetObject | Action::ListBucket)
            || checked == Action::DeleteObject && !is_of_bucket;
        if only(version, checked) && !has_effect {
            found.push(format!("{version} is denied here, while MinIO ignores that"));
        }
    }
    if only(Action::PutObjectTagging, Action::PutObject) {
        found.push("the denial of s3:PutObjectTagging also applies to uploads with tags here".to_owned());
    }
    if only(Action::GetObject, Action::PutObject) {
        found.push("the denial of s3:GetObject also applies to uploads with If-Match here".to_owned());
    }
    if only(Action::ListAllMyBuckets, Action::ListBucket) {
        found.push(format!("whoever is denied s3:ListAllMyBuckets sees no buckets here, {UNLESS_MINIO}"));
    }
    found
}

fn of_resources(statement: &Fields, meant: &ActionSet) -> Vec<String> {
    if meant.intersection(&ActionSet::of_type(ResourceType::Bucket)).is_empty() {
        return Vec::new();
    }
    let mut found = Vec::new();
    for field in ["Resource", "NotResource"] {
        let list = texts(statement, field);
        let matched: BTreeSet<&str> = list.iter().filter_map(|one| resources::matched_bucket(one)).collect();
        let unmatched =
            list.iter().filter(|one| resources::has_inner_wildcard(one) && !matched.contains(*one));
        found.extend(unmatched.map(|one| format!("{one} matches buckets here, but none at MinIO")));
        if field == "NotResource" || !is_allow(statement) {
            let inexact = matched.into_iter().filter(|one| resources::has_inner_wildcard(one));
            found.extend(inexact.map(|one| format!("{one}/* may forbid more here than at MinIO")));
        }
    }
    found
}

fn of_condition(term: &Term) -> Option<String> {
    let how = match term.name {
        KeyName::AwsPrincipalType => "is User here for all keys and sessions of a user, not AssumedRole",
        KeyName::AwsSourceIp => "is unknown here behind a proxy that is not in trusted_proxies",
        KeyName::S3MaxKeys => "is 1000 here if a listing does not have the parameter",
        KeyName::Other if term.key.starts_with("sts:") => return None,
        KeyName::Other => "exists here only for people who sign in with that provider",
        name if NEVER_MISSING.contains(&name) && term.operator.comparison == Comparison::Missing => {
            "can be missing here, while MinIO never treats it as Null"
        }
        _ => return None,
    };
    Some(format!("{} {how}", term.key))
}

fn of_variables(statement: &Fields) -> Vec<String> {
    let text = Value::Object(statement.clone()).to_string();
    let known = [
        ("${aws:groups}", "matches nothing here for a user with several groups"),
        ("${ldap:username}", "is not the name of a user here who has not signed in with LDAP"),
    ];
    known.iter().filter(|(name, _)| text.contains(name)).map(|(name, how)| format!("{name} {how}")).collect()
}
