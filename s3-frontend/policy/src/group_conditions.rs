//! Conditions on a caller's groups. `aws:groups` contains the caller's groups that exist in this deployment.
//! `jwt:groups` and `ldap:groups` contain all groups that an identity provider reports.
//!
//! What must hold:
//! - A denial for a group applies to all of its members, whether or not the group exists in this deployment.
//! - A provider may report one group under several spellings, such as by name and by DN. A second spelling
//!   must not count as another group that grants access.
//! - A session may have room for only some groups. A condition that depends on the remaining groups grants no
//!   access, and neither does a condition on groups that a token has omitted.

use crate::condition::Condition;
use crate::disabled_groups::WithDisabledGroups;
use crate::groups::{LOCAL, are_incomplete, is_ruled_out, known_groups};
use crate::key::{ConditionKey, KeyName};
use crate::request::Request;
use std::sync::LazyLock;

static OF_PROVIDERS: LazyLock<[ConditionKey; 2]> = LazyLock::new(|| {
    ["jwt:groups", "ldap:groups"].map(|name| ConditionKey { name: KeyName::Other, detail: name.into() })
});

/// Whether the request satisfies a condition on groups. This replaces [`Condition::holds`] for such
/// conditions.
pub(crate) fn holds(condition: &Condition, request: &Request<'_>, is_denial: bool) -> bool {
    // Each condition of a denial is tried with the disabled groups on its own. A denial for the members of A
    // who are not in B applies while B is disabled, and must still apply after A is disabled too.
    let holds_with = |groups: WithDisabledGroups<'_>| {
        holds_for_groups(condition, &Request { context: &groups, ..request.clone() }, is_denial)
    };
    holds_for_groups(condition, request, is_denial)
        || is_denial && WithDisabledGroups::new(request).is_some_and(holds_with)
}

fn holds_for_groups(condition: &Condition, request: &Request<'_>, is_denial: bool) -> bool {
    let is_local = condition.key.name == KeyName::AwsGroups;
    let further: &[ConditionKey] = match (is_local, condition.asks_for_membership()) {
        // MinIO uses one list of groups for all three keys, so a denial on `aws:groups` also checks the
        // providers' groups.
        (true, true) if is_denial && !condition.is_not => &*OF_PROVIDERS,
        // A condition such as `ForAnyValue:StringNotEquals` could hold merely because the provider reports
        // the excluded group under a second spelling. So also check the local groups, which have only one
        // spelling each.
        (false, false) if request.value(&condition.key, 0).is_some() => std::slice::from_ref(&*LOCAL),
        _ => &[],
    };
    let is_present = |key: &&ConditionKey| request.value(key, 0).is_some();
    let may_have_values = |key: &&ConditionKey| is_present(key) || is_local && are_incomplete(key, request);
    let mut keys = std::iter::once(&condition.key).chain(further.iter().filter(may_have_values));
    let holds_for = |key: &ConditionKey| {
        let holds = condition.holds_for(key, request, is_denial);
        let is_certain =
            is_present(&key) && condition.is_final(holds) || !is_in_doubt(condition, key, request);
        if is_certain { holds } else { is_denial }
    };
    if is_denial { keys.any(holds_for) } else { keys.all(holds_for) }
}

fn is_in_doubt(condition: &Condition, key: &ConditionKey, request: &Request<'_>) -> bool {
    let is_known =
        |name: &str| known_groups(key, request).any(|known| request.effort.step() && known == name);
    // The session's Bloom filter can rule out a group. Without it, a denial for a local group would apply to
    // everybody who has too many provider groups to fit into a session.
    let is_absent = |name: &str| condition.key.name == KeyName::AwsGroups && is_ruled_out(name, request);
    let is_decided = || {
        condition.asks_for_membership()
            && (condition.is_not || !condition.if_exists)
            && condition.texts().all(|name| name.is_some_and(|name| is_known(name) || is_absent(name)))
    };
    are_incomplete(key, request) && !is_decided()
}
