//! The initial bucket policy of a fork.
//!
//! A fork exposes the objects of its source bucket, so whatever is denied in the source must also be denied in the
//! fork. Many actions besides reading can expose an object: creating a link, changing the object's tags or ACL, or
//! replicating the bucket. The fork therefore inherits every denial, whichever actions it names, and no grant.

use crate::document::Document;
use crate::error::{PolicyError, Problem};
use crate::request::S3_ARN_START;
use crate::statement::PolicyKind;
use crate::translation_mark::{MARK, has_mark};
use serde_json::Value;

impl Document {
    /// Returns a policy for the bucket `fork` that consists of this policy's denials. Returns `None` if there
    /// are no denials.
    pub fn for_fork(&self, fork: &str) -> Result<Option<Document>, PolicyError> {
        let mut policy: Value = serde_json::from_str(self.text())
            .map_err(|error| Problem::Syntax.expected("a policy", error.to_string()))?;
        let mut denials = Vec::new();
        for (statement, compiled) in items(&mut policy["Statement"]).iter_mut().zip(&self.statements) {
            if !compiled.is_allow {
                rename_bucket(statement, fork);
                denials.push(statement.take());
            }
        }
        if denials.is_empty() {
            return Ok(None);
        }
        policy["Statement"] = denials.into();
        if has_mark(&policy) {
            // In a translated policy, the `Id` consists of `MARK` followed by the original policy.
            // Drop that original, because it refers to the source bucket.
            policy["Id"] = MARK.into();
        }
        Document::parse(&policy.to_string(), PolicyKind::Bucket(fork)).map(Some)
    }
}

/// Rewrites the resources of a statement to refer to `bucket`. This is possible because all resources of a
/// bucket policy are in the same bucket.
fn rename_bucket(statement: &mut Value, bucket: &str) {
    for field in ["Resource", "NotResource"] {
        for resource in statement.get_mut(field).into_iter().flat_map(items) {
            *resource = match resource.as_str().and_then(|arn| arn.split_once('/')) {
                Some((_, key)) => format!("{S3_ARN_START}{bucket}/{key}").into(),
                None => format!("{S3_ARN_START}{bucket}").into(),
            };
        }
    }
}

/// Returns the elements of a JSON array, or any other value as a single element.
pub(crate) fn items(value: &mut Value) -> &mut [Value] {
    match value {
        Value::Array(list) => list,
        single => std::slice::from_mut(single),
    }
}
