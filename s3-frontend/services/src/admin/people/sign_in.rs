//! Updates a person's access keys at each sign-in with the groups and claims that the identity provider
//! currently reports.

use crate::admin::claims;
use crate::admin::identity_change::{ChangeError, change};
use buckets_identity::directory::{DIRECTORY_NAMES, TYPED_NAME};
use buckets_identity::person::{Person, Profile};
use buckets_identity::{Records, SignInError, SignInResult, SignedIn, former_claims, get};
use buckets_s3_core::server::call::Call;

pub(super) fn profile_of(who: SignedIn) -> Profile {
    let conditions = claims::for_keys(&who);
    let issued = who.token_claims.iter().find(|(claim, _)| claim == "iat");
    let issued_unix_seconds = issued.and_then(|(_, time)| time.split('.').next()?.parse().ok()).unwrap_or(0);
    let SignedIn { provider, subject, audience, policies, groups, claims, .. } = who;
    Profile { provider, subject, audience, policies, groups, claims, conditions, issued_unix_seconds }
}

/// Returns `profile` with the login name that the LDAP user's existing keys already use, in place of the name
/// that was just typed. Otherwise signing in with a different spelling would change `ldap:username` for the
/// keys, and with it any home folder that a policy derives from that name. The periodic directory check
/// detects if the retained name no longer belongs to the user.
pub(super) fn with_names_of_keys(mut profile: Profile, records: &Records) -> Profile {
    let Some(Person { profile: stored, keys, .. }) = get(records, &profile.id()) else { return profile };
    if keys.is_empty() {
        return profile;
    }
    let is_typed_in_policies = profile.claim(DIRECTORY_NAMES).is_some();
    let kept_name = stored.claim("ldap:username");
    if let Some(typed) = stored.claim(TYPED_NAME) {
        match profile.claims.iter_mut().find(|(key, _)| key == TYPED_NAME) {
            Some((_, name)) => typed.clone_into(name),
            None => profile.claims.push((TYPED_NAME.to_owned(), typed.to_owned())),
        }
    } else {
        // The keys were created without a typed login name, so a typed name that differs from their
        // `ldap:username` is not stored. The periodic directory check searches by the typed name. If that
        // name were an email address, the check would disable the keys when the address changes.
        let is_kept_name =
            |typed: &str| kept_name.is_some_and(|kept| kept.to_lowercase() == typed.to_lowercase());
        profile.claims.retain(|(key, typed)| key != TYPED_NAME || is_kept_name(typed));
    }
    if is_typed_in_policies
        && let Some(kept) = kept_name
        && let Some((_, name)) = profile.claims.iter_mut().find(|(key, _)| key == "ldap:username")
    {
        kept.clone_into(name);
    }
    profile
}

/// Refuses an OpenID Connect token that may have been issued before its owner's access was revoked.
pub(in crate::admin) fn unless_revoked(call: &Call<'_>, who: SignedIn) -> SignInResult {
    if profile_of(who.clone()).has_revoked_token(&call.access.callers.records()) {
        let why = "your access was revoked, and the token does not show (iat) that it was issued afterwards; sign in with a new token";
        return Err(SignInError::Rejected(why.to_owned()));
    }
    Ok(who)
}

/// Records from which claims the groups and policies of this sign-in come, so that their denials outlast a
/// change of the configuration. A failure does not fail the sign-in, and the next sign-in tries again.
pub(in crate::admin) async fn record_claims(call: &Call<'_>, who: &SignedIn) {
    let names = who.unrecorded_claims(&call.access.callers.records());
    if names.is_empty() || call.store.topology().level < former_claims::LEVEL {
        return;
    }
    let recorded = change(call, |edit| {
        edit.record_claims(&names);
        Ok(())
    });
    if let Err(error) = recorded.await {
        let error = describe(error);
        tracing::warn!(error, "a sign-in could not record which claims name groups and policies");
    }
}

/// Updates a person's access keys with the groups and claims that the provider reported at a sign-in. The
/// update happens even if the sign-in is then refused for lack of permissions, so that the keys lose their
/// permissions too. A failed update does not fail the sign-in, because refusing the sign-in would not reduce
/// the rights of the keys.
pub(in crate::admin) async fn update_keys(call: &Call<'_>, who: &SignedIn) {
    let profile = with_names_of_keys(profile_of(who.clone()), &call.access.callers.records());
    let Some(person) = get::<Person>(&call.access.callers.records(), &profile.id()) else { return };
    // An unchanged LDAP profile needs no write, because only OpenID Connect keys depend on the time of the
    // last sign-in.
    if profile.dn().is_some() && person.profile == profile {
        return;
    }
    if let Err(error) = change(call, |edit| edit.update_person(&profile)).await {
        let error = describe(error);
        tracing::warn!(
            person = profile.name(),
            error,
            "a sign-in could not update the rights of access keys"
        );
    }
}

fn describe(error: ChangeError) -> String {
    match error {
        ChangeError::Refused(error) => error.to_string(),
        ChangeError::Store(error) => error.to_string(),
    }
}
