//! Creates lasting links.
//!
//! What must hold:
//! - A link outlives the session that creates it only if that session stands for a long-lived access key, which
//!   the session's holder has, or may create.
//! - No link is created that no visitor could use.

use super::state::{file_of, needs_key_of_client, status_for_visitors};
use super::{describe, sender};
use crate::admin::identity_change::{change, with_newest_records};
use crate::admin::people::creation::{self as person_keys, Recipient};
use crate::admin::{AdminResult, Refused, read_json};
use crate::sites;
use buckets_admin_api::{LinkInfo, NewLink};
use buckets_engine::api::{ETagDigest, ObjectError, ObjectInfo};
use buckets_identity::link::{
    LEVEL, LEVEL_OF_CONTENT, Link, LinkContent, UNGRANTED_MS_MAX, digits_of, has_dot_segment, is_folder,
    links_max_of, record_name,
};
use buckets_identity::person::Person;
use buckets_identity::{AccessKey, Caller, LinkScope, NewAccessKey, Records, get};
use buckets_s3_core::protocol::date::iso8601_millis;
use buckets_s3_core::protocol::s3::error::{Code, S3Error, S3Result};
use buckets_s3_core::protocol::s3::names::check_key;
use buckets_s3_core::server::access::bucket::BucketAccess;
use buckets_s3_core::server::call::{Call, CallState};
use buckets_s3_core::server::link::path_of;
use buckets_s3_core::server::request_body::RequestBody;
use serde_json::json;
use std::rc::Rc;

const REQUEST_BYTES_MAX: usize = 16 << 10;
/// The lifetime of a link if the sender names none and a policy allows long links: 30 days.
const GRANTED_MS_DEFAULT: u64 = 30 * 86_400_000;
/// The longest lifetime that can be named, 100 years. A link without an expiry is requested with 0.
const SECONDS_MAX: u64 = 100 * 365 * 86_400;
/// The sites may remember this many times as many links of one owner as that owner may have.
const REMEMBERED_FACTOR: usize = 5;
/// The name of the access key with which the links of a person from an identity provider are served.
const PERSON_KEY_NAME: &str = "links";

pub(in crate::admin) async fn create(call: &Call<'_>, body: &mut RequestBody<'_>) -> AdminResult<LinkInfo> {
    let new: NewLink = read_json(body, REQUEST_BYTES_MAX).await?;
    call.note_details(|| json!({ "createLink": { "bucket": new.bucket, "key": new.key } }));
    check_request(call, &new)?;
    let call = &with_newest_records::<Refused>(call).await?;
    let caller = sender(call)?;
    check_remembered(&call.access.callers.records(), &caller.link_owner())?;
    let bucket = call.bucket_access(&new.bucket).await?;
    let is_long = |seconds: u64| seconds == 0 || seconds * 1000 > UNGRANTED_MS_MAX;
    let needs_grant = is_folder(&new.key) || new.expires_seconds.is_some_and(is_long);
    let is_granted = call.check_may_link(&bucket, &new.key, needs_grant).await?;
    let object = file_of(call, &bucket, &new.key).await?;
    if object.is_none() && !is_folder(&new.key) {
        return Err(S3Error::from(Code::NoSuchKey).into());
    }
    if object.as_ref().is_some_and(needs_key_of_client) {
        let message = "The object is encrypted with SSE-C, and a link cannot supply its key.";
        return Err(Code::InvalidRequest.with_message(message).into());
    }
    let follows = new.follows || sites::lowest_level(call) < LEVEL_OF_CONTENT;

    let now_unix_ms = call.context.unix_ms;
    let wanted_unix_ms = match new.expires_seconds {
        Some(0) => u64::MAX,
        Some(seconds) => now_unix_ms + seconds * 1000,
        None if is_granted => now_unix_ms + GRANTED_MS_DEFAULT,
        None => now_unix_ms + UNGRANTED_MS_MAX,
    };
    let creator = creator_of(call, &caller, wanted_unix_ms).await?;
    let end_unix_ms = wanted_unix_ms.min(creator.expires_unix_ms.unwrap_or(u64::MAX));
    if end_unix_ms < wanted_unix_ms && new.expires_seconds.is_some() {
        let end = iso8601_millis(end_unix_ms);
        let message = format!("A link cannot outlive your access key or session, which expires at {end}.");
        return Err(Code::AccessDenied.with_message(message).into());
    }
    let is_of_session = creator.issued_unix_ms.is_some();
    let token = call.header("x-amz-security-token").unwrap_or_default();
    let proof = if is_of_session { token.to_owned() } else { creator.root_proof() };
    let proof = crate::root_proofs::hardened_proof(call, &proof).unwrap_or(proof);
    let link = Link {
        account: caller.identity.account.clone(),
        owner: caller.link_owner(),
        creator: caller.identity.arn.clone(),
        access_key: creator.access_key.clone(),
        key_version: creator.key_version(),
        is_of_session,
        issued_unix_ms: caller.issued_unix_ms,
        bucket: new.bucket,
        bucket_id: bucket.info.id.to_string(),
        bucket_birth: sites::birth::wait_for(call, &bucket.info).await.unwrap_or_default(),
        key: new.key,
        created_unix_ms: now_unix_ms,
        expires_unix_ms: Some(end_unix_ms).filter(|end| *end != u64::MAX),
        content: if follows { None } else { object.as_ref().map(|object| content_of(&bucket, object)) },
        ..Link::default()
    };
    let scope = LinkScope::new("", [0; 32], &link, *bucket.info.id.as_bytes());
    let confined = Rc::new(creator.confined_to(&link, scope));
    check_visitors(call, &confined, &link, &bucket, object.as_ref()).await?;
    let status = status_for_visitors(call, confined, &bucket, object.as_ref()).await?;
    let (name, secret) = change(call, |edit| edit.create_link(link.clone(), &proof)).await?;
    call.note_details(|| {
        let Link { bucket, key, expires_unix_ms, .. } = &link;
        json!({ "createLink": { "name": name, "bucket": bucket, "key": key, "expiresUnixMs": expires_unix_ms } })
    });
    tracing::info!(by = call.caller_name(), link = name, "a link was created");
    let path = Some(path_of(&secret, &link.key));
    let stored = get::<Link>(&call.access.callers.records(), &name).unwrap_or(link);
    Ok(LinkInfo { path, ..describe(call, &name, stored, status) })
}

/// Returns what identifies the content of `object`.
fn content_of(bucket: &BucketAccess, object: &ObjectInfo) -> LinkContent {
    // An ETag that comes from one CRC ends like that of a single part. Parts have the digest that the bucket asks
    // for. A gateway bucket has the ETags of its remote store, and the times of its cache can differ from that store's.
    let has_crc_parts = object.etag.contains('-') && bucket.etags != ETagDigest::Md5;
    let may_be_crc =
        (object.etag.ends_with("-1") || has_crc_parts) && bucket.info.settings.gateway().is_none();
    LinkContent { etag: object.etag.clone(), modified_unix_ms: may_be_crc.then_some(object.modified_unix_ms) }
}

/// Fails if no visitor could use the new `link`, now or because of its age before it expires. `creator` is confined
/// to the link.
async fn check_visitors(
    call: &Call<'_>,
    creator: &Rc<Caller>,
    link: &Link,
    bucket: &BucketAccess,
    object: Option<&ObjectInfo>,
) -> S3Result<()> {
    let last_unix_ms = link.expires_unix_ms.unwrap_or(u64::MAX) - 1;
    for (unix_ms, failure) in [
        (link.created_unix_ms, "The link would not work"),
        (last_unix_ms, "The link would stop working before it expires, so choose a shorter time"),
    ] {
        let state = CallState::default();
        let admission = call.through_link(creator.clone(), unix_ms, &state).admission(bucket, object).await?;
        if !admission.may_open || !admission.may_read {
            let denial = admission.denial.unwrap_or_default();
            return Err(Code::AccessDenied.with_message(format!("{failure}: for its visitors, {denial}.")));
        }
    }
    if is_folder(&link.key) {
        let state = CallState::default();
        call.through_link(creator.clone(), link.created_unix_ms, &state).check_linked_folder(bucket).await?;
    }
    Ok(())
}

fn check_request(call: &Call<'_>, new: &NewLink) -> AdminResult<()> {
    if !new.key.is_empty() {
        check_key(&new.key)?;
    }
    let invalid =
        |message: &'static str| -> AdminResult<()> { Err(Code::InvalidRequest.with_message(message).into()) };
    if has_dot_segment(&new.key) {
        return invalid("A key with `.` or `..` between its slashes cannot be linked.");
    }
    if new.expires_seconds.is_some_and(|seconds| seconds > SECONDS_MAX) {
        return invalid("A link expires within 100 years, or never.");
    }
    if call.store.topology().level < LEVEL {
        return Err(ObjectError::Conflict(format!(
            "links need format level {LEVEL}: when all nodes run this version, run `bucketsctl upgrade finish`"
        ))
        .into());
    }
    // Users need no permission for links, so the remaining space for identity records is kept for the operator.
    if call.store.is_nearly_full_of_identities() {
        let why = "this deployment has almost no space left for users, policies, access keys and links";
        return Err(ObjectError::Conflict(why.to_owned()).into());
    }
    Ok(())
}

/// Fails if `owner` has created too many links recently. Sites remember a removed link for a week or longer, in the
/// space that all users, policies and access keys share.
fn check_remembered(records: &Records, owner: &str) -> Result<(), ObjectError> {
    let max = REMEMBERED_FACTOR * links_max_of(owner);
    if sites::count_items(records, &record_name(&digits_of(owner))) < max {
        return Ok(());
    }
    Err(ObjectError::Conflict(format!(
        "the sites remember each link for a week after its removal, and at most {max} links of one user: use presigned URLs for \
         single downloads"
    )))
}

/// Returns the credentials with which a link of `caller` is served: a long-lived access key if the caller has or
/// stands for one, and otherwise the caller's session.
async fn creator_of(call: &Call<'_>, caller: &Rc<Caller>, wanted_unix_ms: u64) -> AdminResult<Rc<Caller>> {
    if let Some(access_key) = caller.lasting_key() {
        let key = holder_of(call, access_key)?;
        let is_same = key.identity.arn == caller.identity.arn && key.has_same_secret_key(caller);
        return Ok(if is_same { key } else { caller.clone() });
    }
    let outlives_session = caller.expires_unix_ms.is_some_and(|end| end < wanted_unix_ms);
    let key =
        if outlives_session && caller.stands_for_key { key_of_person(call, caller).await? } else { None };
    Ok(key.unwrap_or_else(|| caller.clone()))
}

fn holder_of(call: &Call<'_>, access_key: &str) -> S3Result<Rc<Caller>> {
    Ok(call.access.callers.find(access_key, None, call.context.unix_ms)?.0)
}

/// Whether `access_key`, the key of a person from an identity provider, is one that [`key_of_person`] uses.
pub(super) fn is_key_for_links(records: &Records, access_key: &str) -> bool {
    get::<AccessKey>(records, access_key).is_some_and(|key| {
        key.name == PERSON_KEY_NAME && key.policy.is_none() && key.expires_unix_ms.is_none()
    })
}

/// Returns the key for the links of a person from an identity provider, and creates the key if it is missing. The
/// key follows the person's rights at the provider, as a session cannot. Returns `None` if the caller is no such
/// person, or may not create keys.
async fn key_of_person(call: &Call<'_>, caller: &Caller) -> AdminResult<Option<Rc<Caller>>> {
    let Some(profile) = caller.profile() else { return Ok(None) };
    if person_keys::authorize(call, Recipient::Sender).is_err() {
        return Ok(None);
    }
    let records = call.access.callers.records();
    let is_for_links = |access_key: &&String| is_key_for_links(&records, access_key);
    let keys = get::<Person>(&records, &profile.id()).map(|person| person.keys).unwrap_or_default();
    if let Some(key) =
        keys.iter().filter(is_for_links).find_map(|access_key| holder_of(call, access_key).ok())
    {
        return Ok(Some(key));
    }
    let description = "Your links work as long as this key does.".to_owned();
    let new = NewAccessKey { name: PERSON_KEY_NAME.to_owned(), description, ..NewAccessKey::default() };
    match Box::pin(person_keys::create::<Refused>(call, Recipient::Sender, new, false)).await {
        Ok(created) => Ok(Some(holder_of(call, &created.access_key)?)),
        Err(refused) if refused.status >= 500 => Err(refused),
        Err(_) => Ok(None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_that_the_sites_remember_count_for_their_owner() {
        let mut records = Records::default();
        for number in 0..5000 {
            records.insert_mut(
                format!("site-item/link/{}{number:012x}", digits_of("alice")),
                bytes::Bytes::new(),
            );
        }
        assert!(check_remembered(&records, "alice").is_err());
        assert!(check_remembered(&records, "bob").is_ok());
    }
}
