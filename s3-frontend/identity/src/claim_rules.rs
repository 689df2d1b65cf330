//! How the configuration turns the claims of an OpenID Connect token into policies and groups.
//!
//! What must hold:
//! - A sign-in, its session and a long-lived key all use the same [`ClaimRules`], namely the node's current
//!   ones.
//! - A claim whose value is unknown, for example because the token omitted it or it was too large to keep,
//!   never counts as empty. If a person's groups are unknown, they grant no access, and every `Deny`
//!   statement for a group applies.

use buckets_policy::{KNOWN_GROUPS_SUFFIX, UNKNOWN_MEMBERSHIPS, UNTRUSTED_GROUPS};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use std::collections::BTreeSet;

/// The name under which [`TokenFacts`] are stored among the condition keys. It has no colon, so no policy can
/// refer to it.
pub const FACTS: &str = "token-facts";
/// The maximum size of the claims kept in [`TokenFacts`]. It is small because a session token carries them
/// with every request.
pub(crate) const CLAIMS_BYTES_MAX: usize = 768;

pub(crate) const GROUPS_CLAIM: &str = "groups";
pub(crate) const GROUPS_KEY: &str = "jwt:groups";
/// The claims that describe the token itself rather than its holder.
const PROTOCOL_CLAIMS: [&str; 8] =
    ["at_hash", "aud", "azp", "c_hash", "iss", "jti", "nonce", "session_state"];

/// The identity providers in the configuration of a node.
#[derive(Clone, Debug, Default)]
pub struct ConfiguredProviders {
    pub has_directory: bool,
    pub openid: Vec<OpenIdClient>,
    /// Whether sessions from providers that are not configured on this node stay valid. A gateway may serve
    /// people who sign in only at other nodes.
    pub accepts_other_sessions: bool,
}

/// The settings of one `[[openid]]` section of the configuration.
#[derive(Clone, Debug)]
pub struct OpenIdClient {
    /// The values of [`crate::person::Profile::provider`] that identify this provider.
    pub names: Vec<String>,
    pub audience: String,
    pub rules: ClaimRules,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClaimRules {
    pub sources: ClaimSources,
    /// The policies of everybody who signs in.
    pub role_policies: Vec<String>,
}

/// The token claims that grant rights. An empty claim name disables that source.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ClaimSources {
    pub policy_claim: String,
    pub group_claim: String,
    /// Whether the token's claim `groups` is trusted, so that it can satisfy the conditions of an `Allow`
    /// statement.
    pub trusts_groups: bool,
}

/// The contents of an OpenID Connect token that are kept after the sign-in, so that the person's rights can
/// be derived again if the [`ClaimRules`] change.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct TokenFacts {
    /// The claim `iat`, or else `nbf`; 0 if the token has neither.
    pub issued_unix_seconds: u64,
    /// The names of the claims from which the policies and groups of the person's `Profile` were derived.
    #[serde(flatten)]
    pub(crate) sources: ClaimSources,
    /// The token's claims whose values are strings or arrays, except for `PROTOCOL_CLAIMS` and claims that
    /// did not fit.
    #[serde(skip_serializing_if = "Map::is_empty")]
    pub(crate) claims: Map<String, Value>,
    /// Whether some claims were dropped for lack of space.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_partial: bool,
    /// The names of the distributed claims, whose values are not in the token and would have to be fetched
    /// from elsewhere.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub elsewhere: BTreeSet<String>,
}

impl ClaimRules {
    pub fn policies(&self, claims: &Map<String, Value>) -> Vec<String> {
        [names_in(claims, &self.sources.policy_claim), self.role_policies.clone()].concat()
    }

    /// Returns the group names in the configured group claim. The token's holder becomes a member of the
    /// local groups with these names.
    pub fn groups(&self, claims: &Map<String, Value>) -> Vec<String> {
        names_in(claims, &self.sources.group_claim)
    }
}

impl ClaimSources {
    /// The condition key for the values of the claim `groups`.
    pub(crate) fn key_of_groups(&self) -> &'static str {
        if self.trusts_groups { GROUPS_KEY } else { UNTRUSTED_GROUPS }
    }

    /// Returns the marker condition keys that indicate to the policy evaluation whether the values of
    /// `jwt:groups`, or the memberships in local groups, are unknown. `is_unknown` returns whether the value
    /// of a claim is unknown.
    pub(crate) fn doubts(&self, is_unknown: impl Fn(&str) -> bool) -> Vec<(String, String)> {
        let lacks_memberships = !self.group_claim.is_empty() && is_unknown(&self.group_claim);
        let mut doubts = Vec::new();
        if lacks_memberships || is_unknown(GROUPS_CLAIM) {
            doubts.push((format!("{GROUPS_KEY}{KNOWN_GROUPS_SUFFIX}"), String::new()));
        }
        if lacks_memberships {
            doubts.push((UNKNOWN_MEMBERSHIPS.to_owned(), String::new()));
        }
        doubts
    }
}

impl TokenFacts {
    pub fn new(claims: &Map<String, Value>, sources: &ClaimSources) -> TokenFacts {
        // Find the distributed claims (OpenID Connect Core 5.6.2). In the implicit flow, Microsoft Entra ID
        // sends `hasgroups` instead.
        let distributed = claims.get("_claim_names").and_then(Value::as_object);
        let mut elsewhere: BTreeSet<String> = distributed.into_iter().flat_map(Map::keys).cloned().collect();
        if claims.get("hasgroups").is_some_and(|value| scalars(value).any(|text| text == "true")) {
            elsewhere.insert(GROUPS_CLAIM.to_owned());
        }
        let issued = claims.get("iat").or_else(|| claims.get("nbf")).and_then(Value::as_f64);
        let has_names = |(name, value): &(&String, &Value)| {
            (value.is_string() || value.is_array()) && !PROTOCOL_CLAIMS.contains(&name.as_str())
        };
        let kept = claims.iter().filter(has_names).map(|(name, value)| (name.clone(), value.clone()));
        let facts = TokenFacts {
            issued_unix_seconds: issued.unwrap_or_default() as u64,
            sources: sources.clone(),
            claims: kept.collect(),
            is_partial: false,
            elsewhere,
        };
        facts.within(CLAIMS_BYTES_MAX)
    }

    /// Finds and decodes the token facts in a list of condition keys or claims.
    pub fn find(pairs: &[(String, String)]) -> Option<TokenFacts> {
        serde_json::from_str(&pairs.iter().find(|(key, _)| key == FACTS)?.1).ok()
    }

    pub fn to_pair(&self) -> (String, String) {
        let Ok(text) = serde_json::to_string(self) else { unreachable!("all keys of the maps are texts") };
        (FACTS.to_owned(), text)
    }

    /// Drops the longest claims until the remaining claims take at most `room` bytes.
    pub fn within(mut self, mut room: usize) -> TokenFacts {
        // The facts are stored as a JSON string inside JSON, so the size must include the escaping of quotes.
        let bytes =
            |name: &str, value: &Value| name.len() + 6 + Value::from(value.to_string()).to_string().len();
        let mut claims: Vec<(String, Value)> = std::mem::take(&mut self.claims).into_iter().collect();
        claims.sort_by_cached_key(|(name, value)| bytes(name, value));
        for (name, value) in claims {
            let Some(left) = room.checked_sub(bytes(&name, &value)) else {
                self.is_partial = true;
                break;
            };
            room = left;
            self.claims.insert(name, value);
        }
        self
    }

    /// Returns the marker condition keys which indicate that the token has omitted the person's groups, so
    /// that they are unknown. Empty if the token has omitted no group claim.
    pub fn doubts(&self) -> Vec<(String, String)> {
        self.sources.doubts(|claim| self.elsewhere.contains(claim))
    }
}

/// Returns the strings, numbers and booleans in a claim, each converted to a string.
pub fn scalars(claim: &Value) -> impl Iterator<Item = String> {
    let values = claim.as_array().map_or(std::slice::from_ref(claim), Vec::as_slice);
    values.iter().filter_map(|value| match value {
        Value::String(text) => Some(text.clone()),
        Value::Bool(_) | Value::Number(_) => Some(value.to_string()),
        _ => None,
    })
}

/// Returns the names in a claim, which is either a list or a comma-separated string.
fn names_in(claims: &Map<String, Value>, claim: &str) -> Vec<String> {
    // An empty name means that the claim is disabled. Do not look it up, because the provider could send a
    // claim whose name is empty.
    if claim.is_empty() {
        return Vec::new();
    }
    let names: Vec<&str> = match claims.get(claim) {
        Some(Value::String(text)) => text.split(',').collect(),
        Some(Value::Array(names)) => names.iter().filter_map(Value::as_str).collect(),
        _ => Vec::new(),
    };
    names.into_iter().filter_map(plain_name).map(str::to_owned).collect()
}

/// Returns a name from a claim without white space around it, or `None` if nothing is left. Leading slashes
/// are removed, because Keycloak writes groups as paths.
pub(crate) fn plain_name(name: &str) -> Option<&str> {
    Some(name.trim().trim_start_matches('/')).filter(|name| !name.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::person::Profile;
    use serde_json::json;

    fn rules(policy_claim: &str, group_claim: &str, role_policies: &[&str]) -> ClaimRules {
        let sources = ClaimSources {
            policy_claim: policy_claim.to_owned(),
            group_claim: group_claim.to_owned(),
            trusts_groups: group_claim == GROUPS_CLAIM,
        };
        ClaimRules { sources, role_policies: role_policies.iter().map(|name| (*name).to_owned()).collect() }
    }

    fn signed_in(rules: &ClaimRules, claims: &Value) -> Profile {
        let claims = claims.as_object().unwrap();
        Profile {
            policies: rules.policies(claims),
            groups: rules.groups(claims),
            conditions: vec![TokenFacts::new(claims, &rules.sources).to_pair()],
            ..Profile::default()
        }
    }

    #[test]
    fn claims_are_lists_or_text() {
        let claims =
            json!({ "text": "readonly, /team", "list": ["/team/a", 7, ""], "number": 7, "": "admin" });
        let names = |claim| names_in(claims.as_object().unwrap(), claim);
        assert_eq!(names("text"), ["readonly", "team"]);
        assert_eq!(names("list"), ["team/a"]);
        assert!(["number", "missing", ""].into_iter().all(|claim| names(claim).is_empty()));
    }

    #[test]
    fn a_stored_profile_gets_the_rights_of_a_new_sign_in() {
        let claims = json!({ "policy": "a,b", "roles": ["c,d"], "groups": ["e"] });
        let all = [
            rules("policy", "groups", &[]),
            rules("roles", "roles", &[]),
            rules("", "", &["f"]),
            rules("", "", &[]),
        ];
        for before in &all {
            for today in &all {
                let stored = today.apply(signed_in(before, &claims));
                let new = signed_in(today, &claims);
                assert_eq!((stored.policies, stored.groups), (new.policies, new.groups));
            }
        }
    }

    #[test]
    fn a_claim_without_room_is_unknown() {
        let claims = json!({ "policy": "a", "roles": vec!["a-long-name-of-a-group"; 100] });
        let lacks_memberships =
            |profile: &Profile| profile.conditions.iter().any(|(key, _)| key == UNKNOWN_MEMBERSHIPS);
        let by_roles = rules("policy", "roles", &[]);
        let changed = by_roles.apply(signed_in(&rules("policy", "", &[]), &claims));
        assert!(changed.groups.is_empty() && lacks_memberships(&changed));
        let unchanged = by_roles.apply(signed_in(&by_roles, &claims));
        assert!(unchanged.groups.len() == 100 && !lacks_memberships(&unchanged));
    }

    #[test]
    fn a_profile_without_facts_gets_the_role_policy_or_else_its_stored_policies() {
        let stored = Profile {
            policies: vec!["stored".to_owned()],
            groups: vec!["staff".to_owned()],
            conditions: vec![("id.example.com:aud".to_owned(), "store".to_owned())],
            ..Profile::default()
        };
        assert_eq!(rules("policy", "groups", &[]).apply(stored.clone()), stored);
        assert_eq!(rules("", "", &["role"]).apply(stored.clone()).policies, ["role"]);
        let without_claims = rules("", "", &[]).apply(stored);
        assert!(without_claims.policies.is_empty() && without_claims.groups.is_empty());
        assert!(without_claims.conditions.contains(&(UNTRUSTED_GROUPS.to_owned(), "staff".to_owned())));
    }

    #[test]
    fn a_profile_that_was_too_large_gets_no_role_policy() {
        let today = rules("", "", &["f"]);
        assert!(today.apply(signed_in(&today, &json!({})).without_rights()).policies.is_empty());
    }
}
