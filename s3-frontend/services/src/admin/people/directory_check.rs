//! Periodically queries the LDAP directory about the users who have long-term access keys.
//!
//! What must hold: keys are disabled only if the directory has confirmed that their user no longer exists or
//! no longer matches the user filter. After an error, the keys are left unchanged.

use super::has_directory;
use super::sign_in::profile_of;
use buckets_engine::api::{IdentityChange, ObjectError};
use buckets_engine::core::Next;
use buckets_identity::DirectoryPass;
use buckets_identity::person::{self, Person, Profile};
use buckets_identity::{Edit, RecordChange, SignInError, SignedIn, get};
use buckets_s3_core::server::Shared;
use buckets_s3_core::server::console::sign_in::PROVIDER_TIMEOUT;
use std::rc::Rc;
use std::time::Duration;

/// The pause between two passes over all users.
const PAUSE: Duration = Duration::from_secs(60);

/// Starts the worker that checks the LDAP users. The worker only acts while this core leads the root group.
pub(crate) fn start(shared: &Rc<Shared>) {
    if !has_directory(shared) {
        return;
    }
    shared.start_worker("directory check", Next::After(PAUSE), async |shared| {
        if shared.draining.get() {
            return Next::End;
        }
        if shared.store.leads_root() {
            shared.store.attempted("check the LDAP users who have access keys", check_all(shared).await);
        }
        Next::After(PAUSE)
    });
}

/// Checks every LDAP user who has keys. A failure for one user does not stop the other checks, and the last
/// error is returned.
async fn check_all(shared: &Shared) -> Result<(), ObjectError> {
    let mut result = Ok(());
    let records = shared.access.callers.records();
    let pass = start_pass(shared);
    for person in person::of_directory(&records) {
        shared.env.yield_if_needed().await;
        if shared.draining.get() || !shared.store.leads_root() {
            break;
        }
        if !person.keys.is_empty() {
            result = check(shared, pass.as_deref(), &person.id).await.and(result);
        }
    }
    result
}

async fn check(shared: &Shared, pass: Option<&dyn DirectoryPass>, id: &str) -> Result<(), ObjectError> {
    // The records are read before the directory is queried. The update is conditional on these records, so
    // the directory's answer cannot overwrite a change that was made in the meantime.
    let records = shared.access.callers.records();
    let Some(person) = get::<Person>(&records, id) else { return Ok(()) };
    let Some(dn) = person.profile.claim("ldap:user") else { return Ok(()) };
    // A directory may resolve an alias to a different entry. Such a result is treated as if the user no
    // longer existed.
    let found = describe_again(shared, pass, &person.profile).await?.filter(|profile| profile.id() == id);
    let random = || shared.env.random_u64();
    let sealer = shared.store.sealer().await;
    let seal = |name: &str, secret: &str| sealer.encrypt(name, secret);
    let mut edit = Edit::new(&records, shared.env.unix_millis(), &random, &seal, "");
    let edited = match &found {
        Some(profile) => edit.update_person(profile),
        None => edit.stop_person(id),
    };
    let changes = edited.and_then(|()| edit.into_changes());
    let changes = changes.map_err(|error| ObjectError::Conflict(error.message))?;
    if changes.iter().all(|change| change.present == change.next) {
        return Ok(());
    }
    let changes = changes.into_iter().map(|RecordChange { name, present, next }| IdentityChange {
        name,
        present,
        next,
        needs_no_buckets_of: None,
    });
    let mut changes: Vec<IdentityChange> = changes.collect();
    changes.push(shared.store.identity_turn(true));
    sealer.commit(changes).await?;
    match found {
        Some(_) => {
            tracing::info!(dn, "access keys were updated with their user's current groups from the directory")
        }
        None => {
            tracing::warn!(
                dn,
                "access keys were disabled, because the directory no longer has their user, or the user filter no longer matches"
            )
        }
    }
    Ok(())
}

pub(super) fn start_pass(shared: &Shared) -> Option<Box<dyn DirectoryPass>> {
    shared.options.identity_providers.as_ref()?.start_directory_pass()
}

/// Fetches the current profile of a known user. Returns `None` if the directory reports that the user no
/// longer exists.
pub(super) async fn describe_again(
    shared: &Shared,
    pass: Option<&dyn DirectoryPass>,
    known: &Profile,
) -> Result<Option<Profile>, ObjectError> {
    let dn = known.claim("ldap:user").unwrap_or_default();
    let Some(pass) = pass else { return describe(shared, dn).await };
    let Profile { provider, subject, claims, .. } = known.clone();
    let known = SignedIn { provider, subject, claims, ..SignedIn::default() };
    profile_in(
        shared.env.called_back(PROVIDER_TIMEOUT, |answer| pass.describe_again(known, answer)).await,
        dn,
    )
}

/// Looks up the LDAP user with this DN or name. Returns `None` if the directory reports that there is no such
/// user.
pub(super) async fn describe(shared: &Shared, name: &str) -> Result<Option<Profile>, ObjectError> {
    let answer = match &shared.options.identity_providers {
        None => Some(Err(SignInError::NotConfigured)),
        Some(providers) => {
            let ask = |answer| providers.describe_user(name.to_owned(), answer);
            shared.env.called_back(PROVIDER_TIMEOUT, ask).await
        }
    };
    profile_in(answer, name)
}

/// Converts the result of a directory lookup to a profile. `answer` is `None` if the lookup timed out.
fn profile_in(
    answer: Option<Result<Option<SignedIn>, SignInError>>,
    name: &str,
) -> Result<Option<Profile>, ObjectError> {
    let found = answer.unwrap_or_else(|| Err(SignInError::Unavailable("it does not answer".to_owned())));
    // The failure is reported as a conflict. After a 503, `mc` would retry for minutes and then discard the
    // message.
    let failed = |error| ObjectError::Conflict(format!("the lookup of {name} failed: {error}"));
    Ok(found.map_err(failed)?.map(profile_of))
}
