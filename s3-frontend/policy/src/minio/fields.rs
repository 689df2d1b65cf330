//! Policies and statements as JSON objects, in the normalized form that `spelling::read` returns.

use serde_json::{Map, Value};

/// The only policy `Version` that MinIO accepts.
pub(super) const VERSION: &str = "2012-10-17";

pub(super) type Fields = Map<String, Value>;

/// The meaning that a translation gives to the text of a policy.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Meaning {
    /// The meaning at AWS. Only statements that AWS would refuse are rewritten.
    Aws,
    /// The meaning that the policies in MinIO's guides rely on: `BUCKET/*` covers the bucket, and reading
    /// covers versions.
    Minio,
    /// The access that the policy gave in a MinIO deployment. `only_unsigned` is whether the statements for
    /// `*` are limited to unsigned requests.
    Imported { only_unsigned: bool },
    /// The meaning that release 0.4.0 gave to a saved policy. It is needed to tell what that release has
    /// added to a stored policy.
    Former,
}

pub(super) fn statements_of(policy: &Fields) -> impl Iterator<Item = &Fields> {
    policy.get("Statement").and_then(Value::as_array).into_iter().flatten().filter_map(Value::as_object)
}

/// Returns the strings in the array `field` of a statement.
pub(super) fn texts<'a>(statement: &'a Fields, field: &str) -> Vec<&'a str> {
    statement.get(field).and_then(Value::as_array).into_iter().flatten().filter_map(Value::as_str).collect()
}

pub(super) fn is_allow(statement: &Fields) -> bool {
    statement.get("Effect").is_some_and(|effect| effect == "Allow")
}

/// Whether the principal of a statement includes `*`.
pub(super) fn is_for_everybody(statement: &Fields) -> bool {
    let types = statement.get("Principal").and_then(Value::as_object);
    types.is_some_and(|types| texts(types, "AWS").contains(&"*"))
}
