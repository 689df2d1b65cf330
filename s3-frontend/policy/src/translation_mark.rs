//! The markers that identify a policy as the translation of a policy that was written for MinIO.

use serde_json::Value;

/// The prefix of the `Id` of a translated policy.
pub(crate) const MARK: &str = "written for MinIO:";
/// The prefix of the `Id` of a policy that release 0.4.0 or an earlier release has translated. Such a
/// translation can allow more than its author wrote, so it is narrowed whenever it is loaded.
pub(crate) const FORMER_MARK: &str = "translated from MinIO:";

pub(crate) fn has_mark(policy: &Value) -> bool {
    policy["Id"].as_str().is_some_and(|id| id.starts_with(MARK) || id.starts_with(FORMER_MARK))
}

pub(crate) fn is_translation(text: &str) -> bool {
    (text.contains(MARK) || text.contains(FORMER_MARK))
        && serde_json::from_str(text).is_ok_and(|policy| has_mark(&policy))
}
