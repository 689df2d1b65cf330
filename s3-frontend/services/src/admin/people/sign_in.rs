//! A sign-in gives the person's keys the groups and claims that the provider names now.

use crate::admin::claims;
use crate::admin::identity_change::{ChangeError, change};
use buckets_identity::person::{Person, Profile};
use buckets_identity::{SignedIn, get};
use buckets_s3_core::server::call::Call;

pub(super) fn profile_of(who: SignedIn) -> Profile {
    let conditions = claims::for_keys(&who);
    let issued = who.token_claims.iter().find(|(claim, _)| claim == "iat");
    let issued_unix_seconds = issued.and_then(|(_, time)| time.split('.').next()?.parse().ok()).unwrap_or(0);
    let SignedIn { provider, subject, audience, policies, groups, claims, .. } = who;
    Profile { provider, subject, audience, policies, groups, claims, conditions, issued_unix_seconds }
}

/// Also for somebody who is refused afterwards: they have lost their permissions. The sign-in goes on if this fails, because refusing it
/// would take nothing from the keys.
pub(in crate::admin) async fn update_keys(call: &Call<'_>, who: &SignedIn) {
    let profile = profile_of(who.clone());
    let Some(person) = get::<Person>(&call.access.callers.records(), &profile.id()) else { return };
    // Only the keys of OpenID Connect depend on the time of the last sign-in.
    if profile.dn().is_some() && person.profile == profile {
        return;
    }
    if let Err(error) = change(call, |edit| edit.update_person(&profile)).await {
        let error = match error {
            ChangeError::Refused(error) => error.to_string(),
            ChangeError::Store(error) => error.to_string(),
        };
        tracing::warn!(
            person = profile.name(),
            error,
            "a sign-in could not update the rights of access keys"
        );
    }
}
