//! Translates one MinIO statement into statements with the same meaning here.

use super::conditions::Conditions;
use super::fields::{Fields, Meaning, is_allow, is_for_everybody, texts};
use super::{actions, resources};
use crate::error::PolicyError;
use crate::json::Json;
use crate::key::KeyName;
use crate::principal::Principals;
use crate::request::S3_ARN_START;
use crate::statement::{PolicyKind, Statement};
use serde::Deserialize;
use serde_json::{Value, json};

/// Translates one statement. A statement that could not occur at MinIO, or that names a principal of this
/// deployment, keeps its AWS meaning.
pub(super) fn translate(
    mut statement: Fields,
    kind: PolicyKind<'_>,
    meaning: Meaning,
) -> Result<Vec<Fields>, PolicyError> {
    let is_valid =
        || Json::deserialize(json!(statement)).is_ok_and(|json| Statement::parse(&json, kind, true).is_ok());
    if meaning == Meaning::Aws && is_valid() {
        return Ok(vec![statement]);
    }
    if !matches!(kind, PolicyKind::Bucket(_)) {
        statement.remove("Principal");
    }
    let conditions =
        if statement.contains_key("NotPrincipal") { None } else { Conditions::from_statement(&statement) };
    let Some(mut conditions) = conditions else { return Ok(vec![statement]) };
    conditions.translate();
    let PolicyKind::Bucket(bucket) = kind else {
        conditions.write(&mut statement)?;
        resources::translate_variables(&mut statement);
        if meaning == Meaning::Aws {
            return Ok(vec![statement]);
        }
        actions::add_implied(&mut statement, meaning);
        let is_imported = matches!(meaning, Meaning::Imported { .. });
        let keeps_limit = !is_imported && resources::limits_administration(&statement);
        if actions::are_of_admin(&statement) && !keeps_limit {
            resources::remove_ignored(&mut statement);
        }
        let for_buckets = resources::add_buckets(&mut statement);
        return Ok([statement].into_iter().chain(for_buckets).collect());
    };
    let Some(Value::Object(types)) = statement.get("Principal") else { return Ok(vec![statement]) };
    let is_as_at_minio = matches!(meaning, Meaning::Imported { .. } | Meaning::Former);
    if !is_for_everybody(&statement) {
        // MinIO accepts any string as a principal, but applies only the statements for the principal `*`.
        // Drop the statement if none of its names is a valid principal here. A new denial is kept, so that it
        // is refused instead of being lost.
        let is_ignored = types.keys().eq(["AWS"]) && !texts(types, "AWS").into_iter().any(is_principal);
        let is_dropped = is_ignored && (is_as_at_minio || is_allow(&statement));
        return Ok(if is_dropped { Vec::new() } else { vec![statement] });
    }
    // AWS refuses `s3:versionid` with an action on current objects. Such a denial is meant for old versions,
    // and would have no effect without their actions.
    let is_about_versions =
        meaning == Meaning::Aws && !is_allow(&statement) && conditions.uses(KeyName::S3VersionId);
    actions::add_implied(&mut statement, if is_about_versions { Meaning::Minio } else { meaning });
    if matches!(meaning, Meaning::Imported { only_unsigned: true } | Meaning::Former) {
        statement.insert("Principal".to_owned(), "*".into());
        conditions.limit_to_anonymous();
    } else {
        statement.insert("Principal".to_owned(), json!({ "AWS": ["*"] }));
    }
    resources::translate_variables(&mut statement);
    resources::limit_to_bucket(&mut statement, bucket);
    if !actions::keep_those_of_buckets(&mut statement) {
        return Ok(Vec::new());
    }
    if conditions.uses(KeyName::Other) && !is_as_at_minio {
        // No bucket policy can test the claims of identity providers. The condition is kept, so that the
        // statement is refused instead of changing its meaning for the people who have such claims.
        conditions.write(&mut statement)?;
        return Ok(vec![statement]);
    }
    split_by_keys(statement, &conditions)
}

fn is_principal(name: &str) -> bool {
    Json::deserialize(json!({ "AWS": name })).is_ok_and(|json| Principals::parse(&json, false).is_ok())
}

/// AWS rejects a bucket policy that combines one of these condition keys with an action whose requests cannot
/// have the key. MinIO accepts such a policy.
const LIMITED_KEYS: [KeyName; 5] = [
    KeyName::Other,
    KeyName::S3LocationConstraint,
    KeyName::S3VersionId,
    KeyName::S3XAmzServerSideEncryption,
    KeyName::S3XAmzServerSideEncryptionAwsKmsKeyId,
];

/// Splits a statement by which of the `LIMITED_KEYS` its actions support. Actions that do not support a key
/// get a statement without the conditions on that key, or are dropped if those conditions cannot hold without
/// the key.
fn split_by_keys(mut statement: Fields, conditions: &Conditions) -> Result<Vec<Fields>, PolicyError> {
    if !statement.contains_key("Action") {
        conditions.write(&mut statement)?;
        return Ok(vec![statement]);
    }
    let used: Vec<KeyName> = LIMITED_KEYS.into_iter().filter(|name| conditions.uses(*name)).collect();
    let mut groups: Vec<(Vec<KeyName>, Vec<&str>)> = Vec::new();
    for entry in texts(&statement, "Action") {
        let meant = actions::meant_by(entry);
        // `KeyName::Other` has no supporting actions here: such keys are claims of identity providers, which
        // unsigned requests never have.
        let can_have = |name: &KeyName| {
            name.supporting_actions().unwrap_or_default().iter().any(|action| meant.contains(*action))
        };
        let missing: Vec<KeyName> = used.iter().copied().filter(|name| !can_have(name)).collect();
        match groups.iter_mut().find(|(keys, _)| *keys == missing) {
            Some((_, entries)) => entries.push(entry),
            None => groups.push((missing, vec![entry])),
        }
    }
    let mut parts = Vec::new();
    for (missing, entries) in groups {
        if let Some(conditions) = conditions.without(&missing) {
            let mut part = statement.clone();
            part.insert("Action".to_owned(), entries.into());
            conditions.write(&mut part)?;
            parts.push(part);
        }
    }
    Ok(parts)
}

/// Returns a placeholder statement list for a policy without statements, which AWS does not accept. The
/// placeholder has no effect, because it names an action or a service that does not exist.
pub(super) fn without_effect(kind: PolicyKind<'_>) -> Value {
    match kind {
        PolicyKind::Bucket(bucket) => json!([{
            "Effect": "Deny", "Principal": { "Service": "nobody.invalid" }, "Action": "s3:*",
            "Resource": format!("{S3_ARN_START}{bucket}"),
        }]),
        _ => json!([{ "Effect": "Allow", "Action": "none:Nothing", "Resource": "*" }]),
    }
}
