//! Applies the node's current [`ClaimRules`] to the profile of an earlier sign-in.

use crate::claim_rules::{
    ClaimRules, ConfiguredProviders, FACTS, GROUPS_CLAIM, GROUPS_KEY, TokenFacts, scalars,
};
use crate::former_claims::{FORMER_GROUPS, FORMER_POLICIES};
use crate::person::{DIRECTORY, Profile};
use buckets_policy::{KNOWN_GROUPS_SUFFIX, UNKNOWN_MEMBERSHIPS, UNTRUSTED_GROUPS};
use std::collections::BTreeSet;

impl ConfiguredProviders {
    /// Returns the claim rules that are configured for the provider and client of `profile`.
    fn rules_for(&self, profile: &Profile) -> Option<&ClaimRules> {
        let of_audience = || self.openid.iter().filter(|client| client.audience == profile.audience);
        // If several configuration sections match, the last one wins, as it does at sign-in.
        let by_main_name = of_audience().rfind(|client| client.names.first() == Some(&profile.provider));
        let client =
            by_main_name.or_else(|| of_audience().rfind(|client| client.names.contains(&profile.provider)));
        client.map(|client| &client.rules)
    }

    pub fn has_provider_of(&self, profile: &Profile) -> bool {
        if profile.provider == DIRECTORY { self.has_directory } else { self.rules_for(profile).is_some() }
    }

    /// Returns the profile that the same sign-in would produce with the current configuration, or `None` if
    /// its provider is not configured.
    pub fn apply(&self, profile: &Profile) -> Option<Profile> {
        if profile.provider == DIRECTORY {
            return self.has_directory.then(|| profile.clone());
        }
        Some(self.rules_for(profile)?.apply(profile.clone()))
    }
}

impl ClaimRules {
    pub(crate) fn apply(&self, mut profile: Profile) -> Profile {
        if profile.is_emptied() {
            return profile;
        }
        let Some(mut facts) = TokenFacts::find(&profile.conditions) else {
            return self.apply_without_facts(profile);
        };
        let today = &self.sources;
        // Keep the profile's policies if the same claim is still configured as the policy claim. Deriving
        // them again could lose policies, because a large claim may have been dropped from the `TokenFacts`.
        if today.policy_claim != facts.sources.policy_claim || today.policy_claim.is_empty() {
            let former = std::mem::replace(&mut profile.policies, self.policies(&facts.claims));
            // Without a policy claim, the former policies were role policies, which the operator has replaced.
            if !facts.sources.policy_claim.is_empty() {
                profile.conditions.extend(former.into_iter().map(|name| (FORMER_POLICIES.to_owned(), name)));
            }
        }
        let has_other_groups = today.group_claim != facts.sources.group_claim
            || today.trusts_groups != facts.sources.trusts_groups;
        facts.sources = today.clone();
        if has_other_groups {
            self.replace_groups(&mut profile, &facts);
        }
        profile.conditions.retain(|(key, _)| key != FACTS);
        profile.conditions.push(facts.to_pair());
        profile
    }

    /// Gives `profile` the groups of today's group claim. The profile's former groups grant nothing any more,
    /// but the denials for them still apply, and former groups that were unknown stay unknown.
    fn replace_groups(&self, profile: &mut Profile, facts: &TokenFacts) {
        let former = std::mem::replace(&mut profile.groups, self.groups(&facts.claims));
        let mut untrusted: BTreeSet<String> = former.iter().cloned().collect();
        let mut doubts = BTreeSet::new();
        for (key, value) in profile.conditions.extract_if(.., |(key, _)| key.starts_with(GROUPS_KEY)) {
            if key == GROUPS_KEY || key == UNTRUSTED_GROUPS {
                untrusted.insert(value);
            } else if key == UNKNOWN_MEMBERSHIPS || key.ends_with(KNOWN_GROUPS_SUFFIX) {
                doubts.insert((key, String::new()));
            }
        }
        doubts.extend(self.sources.doubts(|claim| {
            facts.elsewhere.contains(claim) || facts.is_partial && !facts.claims.contains_key(claim)
        }));
        let listed: BTreeSet<String> = facts.claims.get(GROUPS_CLAIM).into_iter().flat_map(scalars).collect();
        for (key, groups) in [
            (self.sources.key_of_groups(), Vec::from_iter(&listed)),
            (UNTRUSTED_GROUPS, untrusted.difference(&listed).collect()),
            (FORMER_GROUPS, former.iter().collect()),
        ] {
            let further = groups.into_iter().filter(|group| !profile.groups.contains(group));
            profile.conditions.extend(further.map(|group| (key.to_owned(), group.clone())));
        }
        profile.conditions.extend(doubts);
    }

    /// Applies the rules to a profile stored by version 0.3.0, which does not record which claims its
    /// policies and groups came from.
    fn apply_without_facts(&self, mut profile: Profile) -> Profile {
        if !self.role_policies.is_empty() || self.sources.policy_claim.is_empty() {
            profile.policies.clone_from(&self.role_policies);
        }
        if self.sources.group_claim.is_empty() {
            // No group claim is configured, so the profile's groups confer no membership. They are kept as
            // condition keys, so that denials for these groups still apply.
            let key = self.sources.key_of_groups();
            for (name, _) in profile.conditions.iter_mut().filter(|(name, _)| name == GROUPS_KEY) {
                key.clone_into(name);
            }
            profile.conditions.extend(profile.groups.drain(..).map(|group| (key.to_owned(), group)));
        }
        profile
    }
}
