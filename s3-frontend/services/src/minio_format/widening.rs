//! Determines whether an imported policy may allow something that the current policy does not.
//!
//! What must hold: when in doubt, the imported policy counts as allowing more. Statements are compared
//! pairwise, by their text and by trailing wildcards in names.

use buckets_policy::{PolicyKind, minio};
use serde_json::{Value, json};

/// Statement fields that are compared as patterns: one statement may match a superset of what another
/// matches.
const PATTERNS: [&str; 2] = ["Action", "Resource"];
/// Statement fields that must be equal for one statement to cover another.
const EXACT: [&str; 4] = ["NotAction", "NotPrincipal", "NotResource", "Principal"];

/// The statements of a set of policies, normalized so that every value that may be a list is a sorted list.
pub struct Statements(Vec<Value>);

impl Statements {
    /// Collects the statements of the policy documents in `texts`. A text that is not a policy contributes no
    /// statement.
    pub fn of(texts: impl IntoIterator<Item = impl AsRef<str>>) -> Statements {
        let mut all = Vec::new();
        for text in texts {
            let policy: Value = serde_json::from_str(&minio::narrowed(text.as_ref(), PolicyKind::Identity))
                .unwrap_or_default();
            all.extend(items(&policy["Statement"]).iter().map(with_lists));
        }
        // The principal "everybody" can be written as `{"AWS": "*"}` or as `"*"`. Normalize it to the second
        // form.
        for statement in all.iter_mut().filter(|statement| statement["Principal"] == json!({ "AWS": ["*"] }))
        {
            statement["Principal"] = json!(["*"]);
        }
        Statements(all)
    }

    /// Describes how replacing these statements with `imported` may widen access. Returns `None` if access is
    /// not widened.
    pub fn widening(&self, imported: &Statements) -> Option<&'static str> {
        if !imported.covers(self, "Deny") {
            Some("lift a denial")
        } else if !self.allows_all_of(imported) {
            Some("allow more")
        } else {
            None
        }
    }

    pub(crate) fn allows_all_of(&self, other: &Statements) -> bool {
        self.covers(other, "Allow")
    }

    fn covers(&self, other: &Statements, effect: &str) -> bool {
        let has_effect = |statement: &&Value| statement["Effect"][0] == effect;
        let is_covered = |inner| self.0.iter().filter(has_effect).any(|outer| applies_whenever(outer, inner));
        other.0.iter().filter(has_effect).all(is_covered)
    }
}

/// Whether the statement `outer` certainly applies to every request that the statement `inner` applies to.
/// Returns false when in doubt.
fn applies_whenever(outer: &Value, inner: &Value) -> bool {
    let names_all = |field: &&str| {
        let is_named = |name| items(&outer[*field]).iter().any(|pattern| matches_all_of(pattern, name));
        items(&inner[*field]).iter().all(is_named)
    };
    EXACT.iter().all(|field| outer[*field] == inner[*field])
        && (outer["Condition"].is_null() || outer["Condition"] == inner["Condition"])
        && PATTERNS.iter().all(names_all)
}

fn matches_all_of(pattern: &Value, name: &Value) -> bool {
    let start = pattern.as_str().and_then(|pattern| pattern.strip_suffix('*'));
    pattern == name || start.is_some_and(|start| name.as_str().unwrap_or_default().starts_with(start))
}

fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice)
}

fn with_lists(value: &Value) -> Value {
    if let Value::Object(fields) = value {
        return fields.iter().map(|(name, value)| (name.clone(), with_lists(value))).collect();
    }
    let mut list = items(value).to_vec();
    list.sort_by_cached_key(Value::to_string);
    Value::Array(list)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_is_surely_narrower_passes() {
        let plain = json!({ "Effect": "Allow", "Action": "s3:Get*", "Resource": ["b/*", "a/*"] });
        let condition = json!({ "Bool": { "aws:SecureTransport": "true" } });
        let policy = |effect: &str, field: &str, value: &Value| {
            let mut statement = plain.clone();
            statement["Effect"] = effect.into();
            statement[field] = value.clone();
            Statements::of([json!({ "Statement": statement }).to_string()])
        };
        // A change of the statement, whether it then applies to no more, and whether to no less.
        for (field, value, is_within, covers) in [
            ("Resource", json!(["a/*", "b/*"]), true, true),
            ("Resource", json!("a/x*"), true, false),
            ("Resource", json!("*"), false, true),
            ("Action", json!(["s3:GetObject"]), true, false),
            ("Action", json!("s3:Put*"), false, false),
            ("Condition", condition, true, false),
            ("Principal", json!("*"), false, false),
        ] {
            let widening =
                |effect| policy(effect, "Sid", &json!("old")).widening(&policy(effect, field, &value));
            assert_eq!(widening("Allow"), (!is_within).then_some("allow more"), "{value}");
            assert_eq!(widening("Deny"), (!covers).then_some("lift a denial"), "{value}");
        }
    }
}
