//! The description, expiry date and policy of a user's own access keys. AWS has none of them, so they are read
//! and written only if the request has `SelfService=true`, as the requests of the console do.
//!
//! What must hold: the details only limit a new key, and are only shown to the key's own user.

use super::Iam;
use crate::admin::aws_query::error::{QueryError, QueryResult};
use buckets_identity::{AccessKey, NewAccessKey};
use buckets_policy::PolicyKind;
use buckets_s3_core::protocol::date::parse_iso8601_millis;
use buckets_s3_core::protocol::s3::xml::writer::XmlWriter;

fn are_wanted(iam: &Iam<'_>) -> bool {
    iam.parameters.text("SelfService") == Some("true") && iam.parameters.text("UserName").is_none()
}

/// Returns the key that a CreateAccessKey request asks for. The key expires no later than the caller's own
/// key.
pub(super) fn new_key(iam: &Iam<'_>) -> QueryResult<NewAccessKey> {
    if !are_wanted(iam) {
        iam.parameters.refuse(&["Description", "Expiration", "PolicyDocument"])?;
    }
    let expiration = iam.parameters.text("Expiration").map(|text| parse_expiration(iam, text)).transpose()?;
    let policy = iam.parameters.text("PolicyDocument");
    let policy = policy.map(|text| iam.call.policy_to_store(text, PolicyKind::Session)).transpose()?;
    Ok(NewAccessKey {
        expires_unix_ms: iam.call.end_of_new_key(expiration),
        policy: policy.map(Into::into),
        description: iam.parameters.text("Description").unwrap_or_default().to_owned(),
        ..NewAccessKey::default()
    })
}

/// Parses the `Expiration` parameter into Unix milliseconds.
fn parse_expiration(iam: &Iam<'_>, text: &str) -> QueryResult<u64> {
    let unix_ms = parse_iso8601_millis(text).ok_or_else(|| {
        QueryError::invalid(format!("Expiration is a date such as 2030-01-31T12:00:00Z (found {text:?})."))
    })?;
    u64::try_from(unix_ms)
        .ok()
        .filter(|unix_ms| *unix_ms > iam.call.context.unix_ms)
        .ok_or_else(|| QueryError::invalid("The expiry date must be in the future."))
}

/// Confirms that the new key has the details of the request. The console of release 0.4.0 removes a new
/// key that lacks this confirmation.
pub(super) fn confirm(iam: &Iam<'_>, xml: &mut XmlWriter) {
    if are_wanted(iam) {
        xml.text("DetailsApplied", "true");
    }
}

/// Adds the details of `key` to its entry in the response to ListAccessKeys.
pub(super) fn write(iam: &Iam<'_>, xml: &mut XmlWriter, key: &AccessKey) {
    if !are_wanted(iam) {
        return;
    }
    xml.lossy_text("Name", &key.name);
    xml.lossy_text("Description", &key.description);
    if let Some(unix_ms) = key.expires_unix_ms {
        xml.date("Expiration", unix_ms);
    }
    if let Some(policy) = &key.policy {
        xml.lossy_text("PolicyDocument", &iam.call.policy_to_show(policy, PolicyKind::Session));
    }
}
