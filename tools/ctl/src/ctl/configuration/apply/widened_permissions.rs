//! Determines which changes widen the permissions of an existing policy, bucket policy, user, group or
//! role.
//!
//! What must hold:
//! - In case of doubt, a change counts as widening.
//! - A widened policy is reported once, and not again for each of its holders.

use super::{Action, Change};
use crate::ctl::configuration::Configuration;
use buckets_admin_api::{Definition, GroupDefinition, IdentityRequest};
use buckets_policy::BUILTIN_POLICIES;
use buckets_s3_services::minio_format::widening::Statements;
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// Returns the descriptions of the `changes` that widen permissions.
pub(in crate::ctl::configuration) fn among(
    changes: &[Change],
    wanted: &Configuration,
    present: &Configuration,
) -> BTreeSet<String> {
    let is_wider = |change: &&Change| allows_more(&change.action, wanted, present) == Some(true);
    changes.iter().filter(is_wider).map(|change| change.what.clone()).collect()
}

/// Returns whether an action widens the permissions of an existing policy, bucket policy, user, group or
/// role. Returns `None` if the action creates something new. Also returns `None` for all other actions,
/// including changes to ACLs and public access blocks.
pub(in crate::ctl::configuration) fn allows_more(
    action: &Action,
    wanted: &Configuration,
    present: &Configuration,
) -> Option<bool> {
    let policy_of = |bucket: &str| {
        let settings = present.buckets.get(bucket)?.settings.as_ref();
        Some(settings.and_then(|settings| settings.get("policy")).unwrap_or(&Value::Null))
    };
    let (name, definition) = match action {
        Action::SetBucket { name, setting, value } if setting == "policy" => {
            return Some(is_wider(policy_of(name)?, value));
        }
        Action::RemoveSetting { name, setting } if setting == "policy" => {
            return Some(is_wider(policy_of(name)?, &Value::Null));
        }
        Action::Define(IdentityRequest::Define { name, definition, .. }) => (name, definition),
        _ => return None,
    };
    let [before, after] = match definition {
        Definition::Policy(policy) => {
            return Some(is_wider(&present.policies.get(name)?.document, &policy.document));
        }
        Definition::User(user) => [json!(present.users.get(name)?), json!(user)],
        Definition::Group(group) => {
            let before = present.groups.get(name)?;
            let statements = |group| Statements::of(policies_of_group(group, [present, wanted]));
            let is_enabled = !before.enabled && group.enabled;
            return Some(is_enabled || statements(before).widening(&statements(group)).is_some());
        }
        Definition::Role(role) => [json!(present.roles.get(name)?), json!(role)],
        _ => return None,
    };
    let statements = |holder| Statements::of(policies_of(holder, [present, wanted]));
    Some(
        before["enabled"] == false && after["enabled"] == true
            || !before["boundary"].is_null() && before["boundary"] != after["boundary"]
            || is_wider(&before["trust"], &after["trust"])
            || statements(&before).widening(&statements(&after)).is_some(),
    )
}

/// Returns whether the policy document `after` may allow something that `before` does not.
pub(in crate::ctl::configuration) fn is_wider(before: &Value, after: &Value) -> bool {
    Statements::of([before.to_string()]).widening(&Statements::of([after.to_string()])).is_some()
}

/// Returns the policy documents of a user, group or role, including the policies of a user's groups.
/// A named policy or group is taken from the first of the `sources` that defines it.
fn policies_of(holder: &Value, sources: [&Configuration; 2]) -> Vec<String> {
    let names = |field: &str| holder[field].as_array().into_iter().flatten().filter_map(Value::as_str);
    let inline = holder["inlinePolicies"].as_object().into_iter().flatten();
    let mut texts: Vec<String> = inline.map(|(_, policy)| policy.to_string()).collect();
    for name in names("policies") {
        let defined = sources.iter().find_map(|source| source.policies.get(name));
        let built_in = BUILTIN_POLICIES.iter().find(|(known, _)| *known == name);
        let built_in = built_in.map(|(_, text)| (*text).to_owned());
        texts.extend(defined.map(|policy| policy.document.to_string()).or(built_in));
    }
    for name in names("groups") {
        let group = sources.iter().find_map(|source| source.groups.get(name));
        texts.extend(group.into_iter().flat_map(|group| policies_of_group(group, sources)));
    }
    texts
}

/// Returns the policy documents of a group. Of a disabled group, only the `Deny` statements are in force.
fn policies_of_group(group: &GroupDefinition, sources: [&Configuration; 2]) -> Vec<String> {
    let texts = policies_of(&json!(group), sources);
    if group.enabled {
        return texts;
    }
    let only_denials = |text: &String| {
        let policy: Value = serde_json::from_str(text).unwrap_or_default();
        let all = &policy["Statement"];
        let all = all.as_array().map_or(std::slice::from_ref(all), Vec::as_slice);
        let denials: Vec<_> = all.iter().filter(|statement| statement["Effect"] == "Deny").collect();
        json!({ "Statement": denials }).to_string()
    };
    texts.iter().map(only_denials).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_denials_of_a_disabled_group_count_and_its_grants_do_not() {
        let statement = |effect| json!({ "Effect": effect, "Action": "s3:GetObject", "Resource": "*" });
        let group = |enabled: bool, effects: &[&'static str]| {
            let statements: Vec<Value> = effects.iter().copied().map(statement).collect();
            json!({ "enabled": enabled, "inlinePolicies": { "own": { "Statement": statements } } })
        };
        let widens = |interns: Value, name: &str, definition: Definition| {
            let present =
                json!({ "groups": { "interns": interns }, "users": { "robin": { "groups": ["interns"] } } });
            let present: Configuration = serde_json::from_value(present).unwrap();
            let request = IdentityRequest::Define { account: None, name: name.to_owned(), definition };
            allows_more(&Action::Define(request), &Configuration::default(), &present).unwrap()
        };
        for (before, after, expected) in [
            (group(true, &["Allow", "Deny"]), group(false, &["Allow", "Deny"]), false),
            (group(false, &["Deny"]), group(false, &["Allow", "Deny"]), false),
            (group(false, &["Deny"]), group(false, &[]), true),
            (group(false, &["Allow"]), group(true, &["Allow"]), true),
        ] {
            let definition = Definition::Group(serde_json::from_value(after.clone()).unwrap());
            assert_eq!(widens(before, "interns", definition), expected, "{after}");
        }
        assert!(widens(group(false, &["Deny"]), "robin", Definition::User(Default::default())));
    }
}
