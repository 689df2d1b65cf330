//! Creates long-term access keys for people from an identity provider.
//!
//! What must hold: such a key cannot be created with credentials that derive from another such key, from a
//! restricted session or from a role. An LDAP user gets a key only while the directory confirms that the user
//! exists.

use super::directory_check::{describe, describe_again, start_pass};
use super::sender;
use super::sign_in::with_names_of_keys;
use crate::admin::identity_change::{ChangeError, change, with_newest_records};
use crate::admin::key_state;
use buckets_admin_api::CreatedKey;
use buckets_engine::api::ObjectError;
use buckets_identity::person::Profile;
use buckets_identity::{DEFAULT_ACCOUNT, IdentityError, NewAccessKey, Problem};
use buckets_policy::{Action, IdentityKind};
use buckets_s3_core::protocol::s3::error::{Code, S3Error, S3Result};
use buckets_s3_core::server::call::Call;

/// The person for whom a key is created.
#[derive(Clone, Copy)]
pub(in crate::admin) enum Recipient<'a> {
    Sender,
    /// The LDAP user with this DN or name.
    InDirectory(&'a str),
}

/// Fails unless the sender uses a kind of credentials that may create a person's access key, set its secret
/// or widen its rights. The check does not depend on which person owns the key.
pub(in crate::admin) fn check_may_make(call: &Call<'_>) -> S3Result<()> {
    call.check_may_create_key(false)?;
    call.check_deployment_admin()?;
    let Some(caller) = call.caller.as_deref() else { return Err(Code::AccessDenied.into()) };
    if caller.is_revoked(&call.access.callers.records()) {
        return Err(Code::AccessDenied.with_message("Your access was revoked during this request."));
    }
    let why = match (caller.identity.kind, caller.issued_unix_ms) {
        (IdentityKind::Root | IdentityKind::User, _) => return Ok(()),
        (_, None) => {
            "The access key of a person cannot create another one. Sign in with the identity provider."
        }
        (_, Some(_)) if sender(call).is_none() => {
            "Only the session of a sign-in that did not assume a role can create the access keys of a person."
        }
        (_, Some(_)) => return Ok(()),
    };
    Err(Code::AccessDenied.with_message(why))
}

pub(in crate::admin) fn authorize(call: &Call<'_>, recipient: Recipient<'_>) -> S3Result<()> {
    check_may_make(call)?;
    match recipient {
        Recipient::Sender => call.refuse_if_denied(Action::CreateServiceAccount),
        Recipient::InDirectory(_) => call.check_admin(Action::CreateServiceAccount),
    }
}

pub(in crate::admin) async fn create<E>(
    call: &Call<'_>,
    recipient: Recipient<'_>,
    new: NewAccessKey,
    is_disabled: bool,
) -> Result<CreatedKey, E>
where
    E: From<ChangeError> + From<ObjectError> + From<S3Error>,
{
    authorize(call, recipient)?;
    let profile = match recipient {
        Recipient::InDirectory(name) => found(describe(call, name).await, name)?,
        Recipient::Sender => {
            let message = "Name the user of the directory who gets the access key.";
            let own = call.caller.as_ref().and_then(|caller| caller.profile());
            let own = own.ok_or_else(|| refusal(Problem::InvalidInput, message.to_owned()))?;
            match own.claim("ldap:user") {
                Some(dn) => found(describe_again(call, start_pass(call).as_deref(), &own).await, dn)?,
                None => own,
            }
        }
    };
    // The directory lookup may have taken a long time, so the sender is authorized again with the newest
    // records.
    let call = &with_newest_records::<E>(call).await?;
    authorize(call, recipient)?;
    // Anybody from an identity provider can request keys, so the remaining space for identity records is
    // reserved for the operator.
    if call.store.is_nearly_full_of_identities() {
        let message = "This deployment has almost no space left for users, policies and access keys.";
        return Err(refusal(Problem::LimitExceeded, message.to_owned()).into());
    }
    let created = change(call, |edit| {
        // The check is repeated inside the change. If the sender's keys are revoked concurrently, `change`
        // runs this closure again, and the sender's session must then be refused.
        if let Err(denied) = check_may_make(call) {
            return Ok(Err(denied));
        }
        if !profile.has_permissions(edit.records()) {
            let message = format!("No policy is attached to {} or to their groups.", profile.name());
            return Err(IdentityError { problem: Problem::NoSuchEntity, message });
        }
        if profile.dn().is_some() {
            let profile = with_names_of_keys(profile.clone(), edit.records());
            edit.update_person(&profile)?;
        }
        let (access_key, secret_key) = edit.create_key_of_person(&profile, new.clone())?;
        key_state::set_disabled(call, edit, &access_key, is_disabled)?;
        Ok(Ok((access_key, secret_key)))
    });
    let (access_key, secret_key) = created.await??;
    Ok(CreatedKey { account: DEFAULT_ACCOUNT.to_owned(), user: Some(profile.name()), access_key, secret_key })
}

fn found(answer: Result<Option<Profile>, ObjectError>, name: &str) -> Result<Profile, ChangeError> {
    let found = answer.map_err(ChangeError::Store)?;
    found.ok_or_else(|| refusal(Problem::NoSuchEntity, format!("The directory has no user {name}.")))
}

fn refusal(problem: Problem, message: String) -> ChangeError {
    ChangeError::Refused(IdentityError { problem, message })
}
