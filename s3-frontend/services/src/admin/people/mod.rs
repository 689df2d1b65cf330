//! Long-term access keys that belong to people who sign in with OpenID Connect or LDAP.
//!
//! [`buckets_identity::person`] defines who owns such a key, and what the key may do.

pub(super) mod creation;
pub(crate) mod directory_check;
pub(super) mod from_minio;
pub(super) mod revocation;
pub(super) mod sign_in;

use super::identity_change::{change, with_newest_records};
use super::{AdminResult, Refused};
use buckets_admin_api::{Concern, Severity, TopologyChange};
use buckets_identity::directory::is_dn;
use buckets_identity::person::{self, LEVEL_OF_DEFAULT_LAPSE, Person};
use buckets_identity::{AccessKey, Records, get, list};
use buckets_s3_core::server::Shared;
use buckets_s3_core::server::call::Call;
use buckets_s3_core::server::telemetry::metrics::metric_header;

/// While the default account has a policy with this name, nobody from an identity provider gets a session
/// with policies or groups. A salvage (the recovery of a damaged deployment) adds the policy if groups or
/// policies were lost. Without it, a sign-in would ignore the lost groups and policies, and so bypass their
/// Deny statements.
pub(super) const NO_SIGN_INS_POLICY: &str = "NoSignInsAfterSalvage";

/// Tells the operator how to end the effect of [`NO_SIGN_INS_POLICY`].
pub(super) fn how_to_allow_sign_ins() -> String {
    format!(
        "first recreate the lost groups and policies that had Deny statements for these users, and then \
         run `bucketsctl policy remove {NO_SIGN_INS_POLICY}`"
    )
}

/// Stores the settings for the keys of people that must be in place when the format level is raised. Earlier
/// releases can read these settings, so a failed upgrade can still be rolled back.
pub(super) async fn prepare_upgrade(call: &Call<'_>) -> AdminResult<()> {
    if call.store.topology().level >= LEVEL_OF_DEFAULT_LAPSE {
        return Ok(());
    }
    call.node_admin.change_topology(TopologyChange::FinishUpgrade {}, true).await?;
    let call = &with_newest_records::<Refused>(call).await?;
    Ok(change(call, |edit| edit.start_lapse_of_existing_keys()).await?)
}

/// Returns the sender's person id, if the sender signed in through an identity provider or uses the access
/// key of such a person.
pub(super) fn sender(call: &Call<'_>) -> Option<String> {
    Some(call.caller.as_ref()?.profile()?.id())
}

/// Whether the sender is the person `id` and uses unrestricted credentials, and so needs no permission to
/// manage that person's keys. A restricted key must not be able to change an unrestricted key.
pub(super) fn is_sender_without_limits(call: &Call<'_>, id: &str) -> bool {
    sender(call).as_deref() == Some(id) && call.caller.as_ref().is_some_and(|caller| !caller.is_limited())
}

/// Whether the sender owns `key` and uses unrestricted credentials, as in [`is_sender_without_limits`].
pub(super) fn is_own(call: &Call<'_>, key: &AccessKey) -> bool {
    person::owner_of(key).is_some_and(|id| is_sender_without_limits(call, id))
}

/// Returns the people with this name who have or once had access keys. Unless the name is a known LDAP DN,
/// this scans all people.
pub(super) async fn named(call: &Call<'_>, records: &Records, name: &str) -> Vec<Person> {
    let mut found = Vec::from_iter(is_dn(name).then(|| get(records, &person::id_of_dn(name))).flatten());
    if found.is_empty() {
        for (_, person) in list::<Person>(records) {
            found.extend(Some(person).filter(|person| person.profile.is_called(name)));
            call.env.yield_if_needed().await;
        }
    }
    found
}

/// Returns all people who have access keys, sorted by name.
pub(super) async fn with_keys(shared: &Shared, records: &Records) -> Vec<Person> {
    let mut people = Vec::new();
    for (_, person) in list::<Person>(records) {
        people.extend(Some(person).filter(|person| !person.keys.is_empty()));
        shared.env.yield_if_needed().await;
    }
    people.sort_by_cached_key(|person| person.profile.name());
    people
}

fn has_directory(shared: &Shared) -> bool {
    shared.options.identity_providers.as_ref().is_some_and(|providers| providers.methods().ldap)
}

/// Returns the concerns that `bucketsctl info` shows about the access keys of people. A failed directory
/// check is not included, because it is reported like any other background work.
pub(super) async fn concerns(call: &Call<'_>) -> Vec<Concern> {
    let Some(providers) = call.access.callers.providers() else { return Vec::new() };
    let mut without_provider = 0;
    let mut without_facts = 0;
    let records = call.access.callers.records();
    for (_, person) in list::<Person>(&records) {
        if !providers.has_provider_of(&person.profile) {
            without_provider += person.keys.len();
        } else if person.profile.lacks_facts() {
            without_facts += person.keys.len();
        }
        call.env.yield_if_needed().await;
    }
    let concern = |severity, title: String, detail: &str| Concern {
        severity,
        title,
        detail: detail.to_owned(),
        command: Some("bucketsctl key sso status".to_owned()),
        node: None,
        disk: None,
        is_job: false,
    };
    let mut concerns = Vec::new();
    if without_provider > 0 {
        concerns.push(concern(
            Severity::Warning,
            format!("access keys whose identity provider is not configured: {without_provider}"),
            "this node refuses these keys until their LDAP directory or OpenID Connect client is configured again; configure it on every \
             node, or revoke the keys",
        ));
    }
    if without_facts > 0 {
        concerns.push(concern(
            Severity::Note,
            format!("access keys whose owners have not signed in since version 0.3.0: {without_facts}"),
            "if ROLE_POLICY is not set, the policies stored with these keys count as the policy claim, \
             even if they came from an earlier ROLE_POLICY; ask the owners to sign in with OpenID Connect, \
             or revoke the keys",
        ));
    }
    concerns
}

/// Returns the metric that counts the access keys of people, in the Prometheus text format.
pub(crate) async fn metrics(shared: &Shared) -> String {
    const METRIC: &str = "buckets_sso_access_keys";
    let people = with_keys(shared, &shared.access.callers.records()).await;
    let mut out = String::new();
    metric_header(
        &mut out,
        METRIC,
        "Lasting access keys of people who sign in with OpenID Connect or LDAP.",
        "gauge",
    );
    let keys: usize = people.iter().map(|person| person.keys.len()).sum();
    out + &format!("{METRIC} {keys}\n")
}
