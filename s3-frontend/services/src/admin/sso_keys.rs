//! The admin requests for the long-term access keys of users who sign in with OpenID Connect or LDAP:
//! listing, settings, revocation, and copying from MinIO.

use super::identities::key_infos;
use super::identity_change::{change, with_newest_records};
use super::minio::cluster::{KeyHolder, authorize_import, has_secret, import_key};
use super::people::from_minio::person_of;
use super::people::revocation::revoke;
use super::people::{is_sender_without_limits, sender, with_keys};
use super::{AdminResult, Refused, check_deployment, read_json};
use crate::minio_format::service_account::ServiceAccount;
use buckets_admin_api::{OWN_PARAMETER, SsoKeyRequest, SsoKeys, SsoPerson};
use buckets_engine::api::ObjectError;
use buckets_identity::person::{self, Person};
use buckets_identity::{AccessKey, get};
use buckets_policy::Action;
use buckets_s3_core::protocol::json::to_json;
use buckets_s3_core::protocol::s3::error::Code;
use buckets_s3_core::server::call::Call;
use buckets_s3_core::server::request_body::RequestBody;
use serde_json::{Value, json};

/// The maximum size of a request. It is large because an access key copied from MinIO comes with a policy,
/// groups and claims.
const REQUEST_BYTES_MAX: usize = 256 << 10;

pub(super) async fn list_people(call: &Call<'_>) -> AdminResult<SsoKeys> {
    let records = call.access.callers.records();
    let people = if call.query(OWN_PARAMETER).is_some() {
        let id = sender(call);
        if id.as_deref().is_some_and(|id| is_sender_without_limits(call, id)) {
            call.refuse_if_denied(Action::ListServiceAccounts)?
        } else {
            check_deployment(call, Action::ListServiceAccounts)?
        }
        Vec::from_iter(id.and_then(|id| get::<Person>(&records, &id)))
    } else {
        check_deployment(call, Action::ListServiceAccounts)?;
        with_keys(call, &records).await
    };
    let keys: Vec<_> = people.iter().map(|person| person.access_keys(&records)).collect();
    let counts: Vec<usize> = keys.iter().map(Vec::len).collect();
    let mut infos = key_infos(call, &records, keys.concat()).await.into_iter();
    let mut answer = SsoKeys { is_allowed: person::are_keys_allowed(&records), ..SsoKeys::default() };
    let level = call.store.topology().level;
    answer.lapse_seconds = person::lapse_seconds(&records, level);
    for (person, count) in people.iter().zip(counts).filter(|(_, count)| *count > 0) {
        let labels = ["ldap:username", "jwt:preferred_username", "jwt:email", "jwt:upn", "jwt:name"];
        let label = labels.into_iter().find_map(|key| person.profile.claim(key));
        let mut shown = SsoPerson { name: person.profile.name(), ..SsoPerson::default() };
        label.unwrap_or(&person.profile.subject).clone_into(&mut shown.known_as);
        shown.updated_unix_ms = person.seen_unix_ms;
        shown.lapses_unix_ms = person.lapses_unix_ms(&records, level);
        shown.keys = infos.by_ref().take(count).collect();
        answer.people.push(shown);
    }
    Ok(answer)
}

/// Serves a request that changes the access keys of identity provider users, or the settings for these keys.
/// Returns the JSON of the response, or `None` for status 204.
pub(super) async fn answer(call: &Call<'_>, body: &mut RequestBody<'_>) -> AdminResult<Option<Vec<u8>>> {
    let request: SsoKeyRequest = read_json(body, REQUEST_BYTES_MAX).await?;
    let shown = match &request {
        SsoKeyRequest::CopyFromMinio { access_key, .. } => {
            json!({ "copyFromMinio": { "accessKey": access_key } })
        }
        request => json!(request),
    };
    call.note_details(|| json!({ "ssoKeys": shown }));
    let call = &with_newest_records::<Refused>(call).await?;
    let answer = match request {
        SsoKeyRequest::Allow { is_allowed } => {
            check_deployment(call, Action::ConfigUpdate)?;
            change(call, |edit| {
                edit.allow_keys_of_people(is_allowed);
                Ok(None)
            })
            .await?
        }
        SsoKeyRequest::Lapse { seconds } => {
            check_deployment(call, Action::ConfigUpdate)?;
            if seconds == Some(0) {
                return Err(Code::InvalidRequest.with_message("The duration must be greater than 0.").into());
            }
            change(call, |edit| {
                edit.let_keys_of_people_lapse(seconds);
                Ok(None)
            })
            .await?
        }
        SsoKeyRequest::Revoke { person } => Some(to_json(&revoke(call, &person).await?)),
        SsoKeyRequest::CopyFromMinio { access_key, entry } => {
            Some(to_json(&copy(call, &access_key, entry).await?))
        }
    };
    let client = call.context.client.map(tracing::field::display);
    tracing::info!(by = call.caller_name(), client, change = %shown, "identities were changed");
    Ok(answer)
}

/// Copies an access key from MinIO, for `bucketsctl migrate`. Returns whether anything changed.
async fn copy(call: &Call<'_>, access_key: &str, entry: Value) -> AdminResult<bool> {
    authorize_import(call, false)?;
    // The parser's error message is discarded, because it may quote the secret key.
    let unreadable =
        |_| Code::InvalidRequest.with_message("The entry for the access key has an unexpected format.");
    let wanted: ServiceAccount = serde_json::from_value(entry).map_err(unreadable)?;
    let profile = person_of(call, &wanted).await?;
    let call = &with_newest_records::<Refused>(call).await?;
    authorize_import(call, false)?;
    let stored = || get::<AccessKey>(&call.access.callers.records(), access_key);
    let before = stored();
    if before.is_some() && !has_secret(call, access_key, &wanted.secret_key) {
        let why = "it has another secret here than at MinIO; to copy MinIO's key, first remove this key with `bucketsctl key remove`";
        return Err(ObjectError::Conflict(why.to_owned()).into());
    }
    change(call, |edit| {
        edit.keep_ineffective();
        import_key(call, edit, access_key, &wanted, KeyHolder::Person(&profile))
    })
    .await?;
    Ok(stored() != before)
}
