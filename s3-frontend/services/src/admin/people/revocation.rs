//! Revokes the access of a person from an identity provider.
//!
//! What must hold: a revocation covers everything that was issued before the request, even for a person who
//! has never had keys. It covers nothing that is issued after the response.

use super::directory_check::describe;
use super::{has_directory, named};
use crate::admin::identity_change::change;
use crate::admin::{AdminResult, check_deployment, missing};
use buckets_engine::api::ObjectError;
use buckets_identity::directory::is_dn;
use buckets_identity::person::{DIRECTORY, Profile};
use buckets_identity::{DEFAULT_ACCOUNT, OpenIdProvider, list_of_account};
use buckets_policy::Action;
use buckets_s3_core::server::call::Call;
use std::collections::BTreeSet;
use std::time::Duration;

/// Revokes the access of the person `name`, and returns the access keys that were removed.
pub(in crate::admin) async fn revoke(call: &Call<'_>, name: &str) -> AdminResult<Vec<String>> {
    check_deployment(call, Action::RemoveServiceAccount)?;
    let profiles = identify(call, name).await?;
    if profiles.is_empty() {
        return Err(missing(format!(
            "Nobody is called {name}. Name a person of OpenID Connect as ISSUER/SUBJECT, without https://, and \
             an LDAP user by their DN. `bucketsctl key sso status` lists the people who have access keys."
        )));
    }
    let marked = change(call, |edit| {
        profiles.iter().for_each(|profile| edit.revoke_sign_ins(profile));
        Ok(())
    });
    marked.await?;
    // The person's sessions have ended, so no further keys or records of the person can appear.
    let mut removed = Vec::new();
    for name in BTreeSet::from_iter(profiles.iter().map(Profile::name)) {
        for person in named(call, &call.access.callers.records(), &name).await {
            removed.extend(change(call, |edit| edit.revoke_person(&person.id)).await?);
        }
    }
    // OpenID tokens state their issue time in whole seconds, so the revocation covers the entire current
    // second. Wait for the next second, so that a token issued after the response is not revoked.
    call.env.sleep(Duration::from_millis(1000 - call.env.unix_millis() % 1000)).await;
    Ok(removed)
}

/// Returns the profiles by which the person `name` is known. Only their identifying fields are reliable.
async fn identify(call: &Call<'_>, name: &str) -> AdminResult<Vec<Profile>> {
    let mut people = named(call, &call.access.callers.records(), name).await;
    // Several users of a directory can have the same user name, so the request is rejected if `name` matches
    // more than one owner of access keys.
    let owners: BTreeSet<String> =
        people.iter().filter(|one| !one.keys.is_empty()).map(|one| one.profile.name()).collect();
    if owners.len() > 1 {
        let owners = Vec::from_iter(owners).join("; ");
        return Err(ObjectError::Conflict(format!(
            "several people are called {name}; name one of them: {owners}"
        ))
        .into());
    }
    people.retain(|one| owners.is_empty() || owners.contains(&one.profile.name()));
    let mut profiles: Vec<Profile> = people.into_iter().map(|person| person.profile).collect();
    profiles.extend(of_openid(call, name));
    if profiles.is_empty() && has_directory(call) {
        if is_dn(name) {
            // The directory is not asked, because the user may have been removed from it.
            let claims = vec![("ldap:user".to_owned(), name.to_owned())];
            profiles.push(Profile { provider: DIRECTORY.to_owned(), claims, ..Profile::default() });
        } else {
            profiles.extend(describe(call, name).await?);
        }
    }
    Ok(profiles)
}

/// If `name` is `ISSUER/SUBJECT` for a configured or registered provider, returns a profile for each name of
/// that provider.
fn of_openid(call: &Call<'_>, name: &str) -> Vec<Profile> {
    let records = call.access.callers.records();
    let configured = call.access.callers.providers().into_iter().flat_map(|providers| &providers.openid);
    let registered = list_of_account::<OpenIdProvider>(&records, DEFAULT_ACCOUNT);
    let providers = configured
        .map(|client| client.names.clone())
        .chain(registered.map(|(provider, _)| vec![provider.to_owned()]));
    let mut profiles = Vec::new();
    for names in providers {
        let subjects =
            names.iter().filter_map(|issuer| name.strip_prefix(issuer.as_str())?.strip_prefix('/'));
        for subject in subjects {
            profiles.extend(names.iter().map(|provider| Profile {
                provider: provider.clone(),
                subject: subject.to_owned(),
                ..Profile::default()
            }));
        }
    }
    profiles
}
