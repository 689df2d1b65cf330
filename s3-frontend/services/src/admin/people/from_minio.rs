//! Imports MinIO's access keys of people from an identity provider.
//!
//! What must hold: a key is imported only if its owner's provider is configured here, so that the provider
//! keeps the key's rights up to date. Until the first update, the key has the groups and policies that it had
//! in MinIO. A key that an administrator has revoked here is never imported again.

use super::creation::check_may_make;
use super::has_directory;
use super::sign_in::profile_of;
use crate::minio_format::service_account::{ServiceAccount, SignOn};
use buckets_engine::api::ObjectError;
use buckets_identity::person::{self, DIRECTORY, Profile};
use buckets_identity::{SignInError, SignedIn};
use buckets_s3_core::server::call::Call;
use buckets_s3_core::server::console::sign_in::PROVIDER_TIMEOUT;

/// Returns the profile of the person who owns `key`. A `Conflict` error explains why the key is skipped.
/// Other errors may be temporary.
pub(in crate::admin) async fn person_of(
    call: &Call<'_>,
    key: &ServiceAccount,
) -> Result<Profile, ObjectError> {
    let left_out = |why: &str| ObjectError::Conflict(why.to_owned());
    let sign_on =
        key.sign_on().ok_or_else(|| left_out("its user is neither in the archive nor the root user here"))?;
    check_may_make(call).map_err(|error| left_out(&error.message))?;
    let profile = profile_of(match sign_on {
        SignOn::Directory { .. } if !has_directory(call) => {
            return Err(left_out("its user comes from LDAP, and no directory is configured here"));
        }
        SignOn::Directory { dn, user_name, groups } => SignedIn {
            provider: DIRECTORY.to_owned(),
            subject: user_name.to_owned(),
            groups: groups.iter().cloned().chain([dn.to_owned()]).collect(),
            claims: [("ldap:user", dn), ("ldap:username", user_name)]
                .map(|(key, value)| (key.into(), value.into()))
                .into(),
            ..SignedIn::default()
        },
        SignOn::OpenId { claims, policies } => {
            let Some(providers) = &call.options.identity_providers else {
                return Err(left_out(
                    "its user comes from OpenID Connect, and no provider is configured here",
                ));
            };
            let ask = |answer| providers.describe_claims(claims.clone(), answer);
            let answer = call.env.called_back(PROVIDER_TIMEOUT, ask).await;
            match answer.unwrap_or_else(|| Err(SignInError::Unavailable("it does not answer".to_owned()))) {
                Ok(who) => SignedIn { policies: policies.map_or(who.policies, <[String]>::to_vec), ..who },
                Err(error @ SignInError::Unavailable(_)) => {
                    return Err(ObjectError::Unavailable(error.to_string()));
                }
                Err(_) => {
                    return Err(left_out(
                        "its user comes from an OpenID Connect provider or client that is not configured here",
                    ));
                }
            }
        }
    });
    let records = call.access.callers.records();
    if !person::are_keys_allowed(&records) {
        return Err(left_out("keys of people from LDAP or OpenID Connect need `bucketsctl key sso allow`"));
    }
    if profile.revoked_unix_ms(&records) > 0 {
        return Err(left_out("the keys of its user were revoked here"));
    }
    Ok(profile)
}
