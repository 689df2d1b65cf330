//! The condition keys for the groups of somebody, and which of their values a session lacks.

use crate::key::{ConditionKey, KeyName};
use crate::request::{Principal, Request};
use std::sync::LazyLock;

/// A session that lacks some groups has a key whose name is `jwt:groups` or `ldap:groups` with this end. Its values are the groups for
/// which the session still tells whether its holder is a member.
pub const KNOWN_GROUPS_SUFFIX: &str = "/known";

pub(crate) static LOCAL: LazyLock<ConditionKey> =
    LazyLock::new(|| ConditionKey { name: KeyName::AwsGroups, detail: "".into() });

/// Whether the session lacks some values of this key.
pub(crate) fn are_incomplete(key: &ConditionKey, request: &Request<'_>) -> bool {
    key.is_of_groups() && known_groups(key, request).next().is_some()
}

/// The key whose only value a variable stands for if `key` has several values.
pub(crate) fn substitute(key: &ConditionKey) -> Option<&'static ConditionKey> {
    (key.name == KeyName::Other && key.is_of_groups()).then(|| &*LOCAL)
}

pub(crate) fn known_groups<'a>(key: &ConditionKey, request: &Request<'a>) -> impl Iterator<Item = &'a str> {
    let keys = match request.principal {
        Principal::Identity(identity) => identity.keys.as_slice(),
        _ => &[],
    };
    keys.iter().filter_map(|(known, group)| {
        let name = known.detail.strip_suffix(KNOWN_GROUPS_SUFFIX)?;
        name.eq_ignore_ascii_case(&key.detail).then_some(group.as_str())
    })
}
