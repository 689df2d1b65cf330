//! Builds the condition keys for a user who has signed in through an identity provider.
//!
//! What must hold: a session token either contains all groups that the provider names, or it also contains a
//! list of "known" groups. For a known group, the token shows reliably whether the user is a member. For any
//! other group, its absence from the token proves nothing.

use buckets_identity::claim_rules::{FACTS, TokenFacts};
use buckets_identity::directory::{is_dn, normalized_dn};
use buckets_identity::former_claims::{FORMER_GROUPS, FORMER_POLICIES};
use buckets_identity::{
    Caller, DEFAULT_ACCOUNT, Group, Records, Session, SessionOf, SignedIn, list_of_account,
    openid_provider_arn,
};
use buckets_policy::{
    GROUPS_FILTER, KNOWN_GROUPS_SUFFIX, SESSION_CLAIMS, UNKNOWN_MEMBERSHIPS, UNTRUSTED_GROUPS, groups_filter,
};
use buckets_s3_core::protocol::json::to_json;
use buckets_s3_core::protocol::limits::SESSION_TOKEN_BYTES_MAX;
use std::collections::{BTreeMap, BTreeSet};

/// Pairs of a condition key's name and a value. A multi-valued key appears once per value.
type Claims = Vec<(String, String)>;

/// Maps the name of each group to the condition key under which the group is listed.
type Groups = BTreeMap<String, &'static str>;

/// Groups are added to a session token only while its JSON stays within this many bytes. The size is below
/// the token limit because Base64 adds a third, and sessions derived later need room for their policies.
const JSON_BYTES_MAX: usize = SESSION_TOKEN_BYTES_MAX * 5 / 8;
/// The bytes of JSON syntax (quotes, commas and brackets) around one claim.
const SYNTAX_BYTES: usize = r#"["",""],"#.len();

/// Returns the condition keys that the trust policy of a role in `account` can test.
pub(super) fn for_trust(who: &SignedIn, account: &str) -> Claims {
    let mut claims = who.claims.clone();
    claims.extend(of_provider(who, account, |claim| claim != FACTS));
    claims.extend(groups(who).iter().map(as_claim));
    claims.extend(doubts(who));
    for claim in facts(who).map(|facts| facts.elsewhere).unwrap_or_default() {
        claims.push((format!("{}:{claim}{KNOWN_GROUPS_SUFFIX}", who.provider), String::new()));
    }
    claims
}

/// Returns the condition keys that a session's policies can test, in addition to the data in
/// [`SessionOf::Federated`].
pub(super) fn all(who: &SignedIn, session: &Session) -> Claims {
    with_groups(who, session, &further_groups(groups(who), session))
}

/// Returns the condition keys that the policies of a long-term access key can test. The claims and groups
/// that grant permissions to the key's owner are not included, because they are stored separately.
pub(super) fn for_keys(who: &SignedIn) -> Claims {
    if is_of_directory(who) {
        return Vec::new();
    }
    let mut claims = of_provider(who, DEFAULT_ACCOUNT, |claim| SESSION_CLAIMS.contains(&claim));
    let giving: BTreeSet<&String> = who.groups.iter().collect();
    claims.extend(groups(who).iter().filter(|(group, _)| !giving.contains(group)).map(as_claim));
    claims.extend(doubts(who));
    claims.extend(of_former_claims(who));
    claims.extend(facts(who).as_ref().map(TokenFacts::to_pair));
    claims
}

/// Returns the condition keys to store in a session token, whose size is limited. The user's groups are added
/// first. The `TokenFacts`, needed later to create a long-term access key, are trimmed to the remaining
/// space.
pub(super) fn for_token(who: &SignedIn, session: &Session, holder: &Caller, records: &Records) -> Claims {
    let mut claims = with_fitting_groups(who, session, holder, records);
    let room = match session.of {
        SessionOf::Federated { .. } => JSON_BYTES_MAX.saturating_sub(to_json(session).len() + bytes(&claims)),
        // The session of a role needs only the time at which the token was issued, which a revocation tests.
        _ => 0,
    };
    claims.extend(facts(who).map(|facts| facts.within(room).to_pair()));
    claims
}

/// Returns the same condition keys as [`all`] if they fit into a session token. Otherwise, the groups are
/// reduced to those that the holder's policies name or that exist in this deployment, as far as there is
/// room.
fn with_fitting_groups(who: &SignedIn, session: &Session, holder: &Caller, records: &Records) -> Claims {
    let mut room = JSON_BYTES_MAX.saturating_sub(to_json(session).len());
    let policies = holder.policies(None);
    let named: BTreeSet<_> = policies.named_groups().collect();
    let mut groups = groups(who);
    if is_of_directory(who) {
        // A policy may spell a group's DN as the directory does rather than in normalized form, so add the
        // policy's spelling too.
        for name in &named {
            if normalized_dn(name).is_some_and(|dn| groups.contains_key(&dn)) {
                groups.insert((*name).to_owned(), groups_key(who));
            }
        }
    }
    let filter = groups_filter(groups.keys().map(String::as_str));
    let groups = further_groups(groups, session);
    let all = with_groups(who, session, &groups);
    if groups.is_empty() || bytes(&all) <= room {
        return all;
    }
    let known_key = format!("{}{KNOWN_GROUPS_SUFFIX}", groups_key(who));
    let mut claims = without_groups(who, session);
    if !doubts(who).is_empty() {
        // The provider itself has omitted groups, so the session cannot prove for any group that its holder
        // is not a member. List no group as known, and keep only the groups that the policies name.
        claims.extend(groups.iter().filter(|(name, _)| named.contains(name.as_str())).map(as_claim));
        return claims;
    }
    // The presence of the key for the known groups marks the session's groups as incomplete. An empty value
    // ensures that the key exists even if no group is added to it.
    claims.push((known_key.clone(), String::new()));
    claims.push((GROUPS_FILTER.to_owned(), filter));
    room = room.saturating_sub(bytes(&claims));
    let local = list_of_account::<Group>(records, &session.account).map(|(name, _)| name);
    let (own, others): (Vec<_>, Vec<_>) =
        local.filter(|name| !named.contains(name)).partition(|name| groups.contains_key(*name));
    for name in named.iter().copied().chain(own).chain(others) {
        let mut added = vec![(known_key.clone(), name.to_owned())];
        added.extend(groups.get_key_value(name).map(as_claim));
        let Some(left) = room.checked_sub(bytes(&added)) else { break };
        room = left;
        claims.extend(added);
    }
    tracing::info!(
        subject = who.subject,
        groups = groups.len(),
        "a session has room only for the groups that its policies name or that exist here; conditions that \
         depend on other groups give the session no access"
    );
    claims
}

fn bytes(claims: &[(String, String)]) -> usize {
    claims.iter().map(|(key, value)| key.len() + value.len() + SYNTAX_BYTES).sum()
}

fn as_claim((group, key): (&String, &&'static str)) -> (String, String) {
    ((*key).to_owned(), group.clone())
}

fn with_groups(who: &SignedIn, session: &Session, groups: &Groups) -> Claims {
    without_groups(who, session).into_iter().chain(groups.iter().map(as_claim)).collect()
}

fn without_groups(who: &SignedIn, session: &Session) -> Claims {
    let mut claims = of_provider(who, &session.account, |claim| SESSION_CLAIMS.contains(&claim));
    claims.extend(doubts(who));
    if matches!(session.of, SessionOf::Federated { .. }) {
        claims.extend(of_former_claims(who));
    } else {
        claims.extend(who.claims.iter().cloned());
        // A role's session is not a member of any local group, so it has no unknown memberships.
        claims.retain(|(key, _)| key != UNKNOWN_MEMBERSHIPS);
    }
    claims
}

fn facts(who: &SignedIn) -> Option<TokenFacts> {
    TokenFacts::find(&who.token_claims)
}

/// Returns the condition keys which indicate that the provider's token omitted groups.
fn doubts(who: &SignedIn) -> Claims {
    if who.token_claims.iter().any(|(claim, _)| claim == UNKNOWN_MEMBERSHIPS) {
        // The token has omitted a former group claim.
        let keys = [format!("{}{KNOWN_GROUPS_SUFFIX}", groups_key(who)), UNKNOWN_MEMBERSHIPS.to_owned()];
        return keys.map(|key| (key, String::new())).into();
    }
    facts(who).map(|facts| facts.doubts()).unwrap_or_default()
}

/// Returns the condition keys for the groups and policies whose denials apply because a former claim names
/// them.
fn of_former_claims(who: &SignedIn) -> Claims {
    let is_former = |(claim, _): &&(String, String)| claim == FORMER_GROUPS || claim == FORMER_POLICIES;
    who.token_claims.iter().filter(is_former).cloned().collect()
}

/// Returns the condition keys `PROVIDER:CLAIM` for the claims of the provider's token, and
/// `aws:FederatedProvider`.
fn of_provider(who: &SignedIn, account: &str, is_wanted: impl Fn(&str) -> bool) -> Claims {
    if is_of_directory(who) {
        return Vec::new();
    }
    // `aud` is always the audience for which the provider is registered, even if the token lists further
    // audiences.
    let own = [("aud", &who.audience), ("sub", &who.subject)];
    let is_other = |claim: &str| !own.iter().any(|(known, _)| known.eq_ignore_ascii_case(claim));
    let others = who.token_claims.iter().map(|(claim, value)| (claim.as_str(), value));
    let claims = own.into_iter().chain(others.filter(|(claim, _)| is_other(claim) && is_wanted(claim)));
    let keys = claims.map(|(claim, value)| (format!("{}:{claim}", who.provider), value.clone()));
    keys.chain([("aws:FederatedProvider".to_owned(), openid_provider_arn(account, &who.provider))]).collect()
}

fn is_of_directory(who: &SignedIn) -> bool {
    who.provider == "ldap"
}

fn groups_key(who: &SignedIn) -> &'static str {
    if is_of_directory(who) { "ldap:groups" } else { "jwt:groups" }
}

/// Returns all groups that the provider names. A DN is normalized to MinIO's spelling.
fn groups(who: &SignedIn) -> Groups {
    // An LDAP directory lists the user's own DN among the groups, so it has to be filtered out.
    let is_user = |name: &String| who.claims.iter().any(|(key, dn)| key == "ldap:user" && dn == name);
    let spelled = |name: &String| {
        let dn = if is_of_directory(who) && is_dn(name) { normalized_dn(name) } else { None };
        dn.unwrap_or_else(|| name.clone())
    };
    let in_token = |wanted: &'static str| {
        who.token_claims.iter().filter(move |(claim, _)| claim == wanted).map(|(_, group)| group.clone())
    };
    // Keep the values of the `groups` claim and of former group claims as untrusted groups, so that a `Deny`
    // on them holds even if permissions come from another claim.
    let untrusted = in_token("groups").chain(in_token(UNTRUSTED_GROUPS));
    let mut groups: Groups = untrusted.map(|group| (group, UNTRUSTED_GROUPS)).collect();
    let trusted = who.groups.iter().filter(|name| !is_user(name)).map(spelled).chain(in_token("jwt:groups"));
    groups.extend(trusted.map(|group| (group, groups_key(who))));
    groups
}

/// Removes from `further` the local groups of which the session is a member. The session already carries
/// those groups, and they must count only while they are enabled.
fn further_groups(mut further: Groups, session: &Session) -> Groups {
    if let SessionOf::Federated { groups, .. } = &session.of {
        for (name, _) in groups {
            further.remove(name);
        }
    }
    further
}
