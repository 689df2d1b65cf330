//! Handles the messages from other sites.

use super::channel::{Channel, MESSAGE_BYTES_MAX, RECEIVER, Seal};
use super::greeting::{self, MARKS_HEADER};
use super::group::{Group, Site};
use super::message::{AboutKey, Differences, Failure, Message, NamedBucket};
use super::send::Sender;
use super::{
    addresses, anti_entropy, bucket_access, buckets, compare, denials, identity_push, join, status, traffic,
};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use buckets_engine::api::{ObjectError, VersionId};
use buckets_engine::object::sites::{Receiver, SiteVersion};
use buckets_policy::Action;
use buckets_s3_core::protocol::json::to_json;
use buckets_s3_core::protocol::s3::error::{Code, S3Result};
use buckets_s3_core::server::call::Call;
use buckets_s3_core::server::request_body::RequestBody;
use buckets_s3_core::server::response::Response;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// Maximum length of a message from a sender that is not a member of the group.
const JOIN_BYTES_MAX: usize = 64 << 10;

pub(crate) async fn serve(call: &Call<'_>, body: &mut RequestBody<'_>) -> S3Result<Response> {
    call.check_deployment_admin()?;
    let Some(caller) = &call.caller else { return Err(Code::AccessDenied.into()) };
    let group = Group::from_shared(call);
    let sender = group.as_ref().and_then(|group| {
        Some((group, group.others.iter().find(|site| site.access_key == caller.access_key)?))
    });
    call.check_admin(if sender.is_some() {
        Action::SiteReplicationOperation
    } else {
        Action::SiteReplicationAdd
    })?;
    let (_, secret_key) =
        call.access.callers.find_again(caller, call.header("x-amz-security-token"), call.context.unix_ms)?;
    let seal = Seal::new(&secret_key);
    let mut length = [0; 4];
    body.read_exact(&mut length).await?;
    let length = u32::from_le_bytes(length) as usize;
    if length > if sender.is_some() { MESSAGE_BYTES_MAX } else { JOIN_BYTES_MAX } {
        return Err(Code::MaxMessageLengthExceeded.into());
    }
    let mut sealed = vec![0; length];
    body.read_exact(&mut sealed).await?;
    let request = Seal::start_of(&sealed);
    let text = seal
        .open(&[], &mut sealed)
        .ok_or_else(|| Code::InvalidRequest.with_message("This route is for other sites."))?;
    let is_misdirected = call.header(RECEIVER).is_some_and(|id| id != call.store.deployment_id());
    let message = serde_json::from_slice::<Message>(text);
    call.notes.only_reads.set(message.as_ref().ok().map(Message::only_reads));
    let answer = match (message, sender) {
        _ if is_misdirected => Err("another deployment answers at its URL".into()),
        (Err(_), _) => Err("it runs a version that cannot read the request".into()),
        (Ok(Message::Describe), _) => {
            join::describe(call).await.map(|found| json!(found)).map_err(Failure::from)
        }
        (Ok(Message::Join(membership)), _) => {
            join::join(call, &membership).await.map(|()| Value::Null).map_err(Failure::from)
        }
        (Ok(Message::Probe { url, deployment_id }), _) => {
            let keys = (caller.access_key.as_str(), secret_key.as_str());
            Ok(json!(Box::pin(addresses::probe(call, &url, &deployment_id, keys)).await))
        }
        (Ok(message), Some(sender)) => Box::pin(answer(call, sender, message, body)).await,
        (Ok(_), None) => Err("it does not know this site".into()),
    };
    let sealed = seal.close(&call.env, &request, to_json(&answer));
    Ok(Response::document(call.start_response(200), "application/octet-stream", sealed))
}

async fn answer(
    call: &Call<'_>,
    (group, site): (&Group, &Site),
    message: Message,
    body: &mut RequestBody<'_>,
) -> Result<Value, Failure> {
    greeting::admit(call, site.number, call.header(MARKS_HEADER), message.flow()).await?;
    Ok(match message {
        Message::Describe | Message::Join(_) | Message::Probe { .. } => {
            unreachable!("answered by the caller")
        }
        Message::Greet(theirs) => json!(greeting::answer(call, site, &theirs).await?),
        Message::Reach => json!(addresses::unreached(call, group).await),
        Message::Moved(url) => join::follow_move(call, site, url).await.map(|()| Value::Null)?,
        Message::Removed(numbers) => join::remove(call, &numbers).await.map(|()| Value::Null)?,
        Message::Survey { digests, since_unix_ms, from } => {
            json!(Differences {
                removed: group.removed.clone(),
                orders_access: true,
                checks_marks: true,
                ..anti_entropy::differences(call, &digests, since_unix_ms, from).await
            })
        }
        Message::Items(names) => {
            // Refresh the root state first. If this node sent an outdated item, the other site would wrongly
            // unblock an identity that it has blocked (denied).
            call.store.check_may_be_site().await?;
            json!(anti_entropy::items(call, &names).await)
        }
        Message::Offer(offered) => json!(identity_push::wanted(call, offered)),
        Message::Identities(items) => {
            identity_push::receive(call, group, site.number, items).await.map(|()| Value::Null)?
        }
        Message::Deny(items) => {
            for item in &items {
                denials::deny(call, site.number, item).await?;
            }
            Value::Null
        }
        Message::BehindByBucket => json!(status::behind(call, site.number).await?),
        Message::Waits { bucket, born } => json!(buckets::waits(call, site.number, &bucket, born).await?),
        Message::Compare { bucket, after, until, digest } => match buckets::meant(call, &bucket)? {
            Some(bucket) => json!(compare::answer(call, &bucket, (&after, until.as_deref()), digest).await?),
            None => Value::Null,
        },
        Message::Key { bucket, key, about, access } => {
            bucket_access::wait_for(call, &bucket, &access).await?;
            about_key(call, site, (&bucket, &key), about, body).await?
        }
    })
}

async fn about_key(
    call: &Call<'_>,
    site: &Site,
    (named, key): (&NamedBucket, &str),
    about: AboutKey,
    body: &mut RequestBody<'_>,
) -> Result<Value, Failure> {
    let Some(bucket) = buckets::meant(call, named)? else { return Ok(Value::Null) };
    let store = &call.store;
    let access = call.access.buckets.get(&bucket.name).await?;
    let receiver = Receiver {
        store,
        bucket: &bucket,
        compression: access.compression.as_deref(),
        key,
        from: site.number,
    };
    let read = |text: &str| {
        STANDARD
            .decode(text)
            .ok()
            .and_then(|bytes| SiteVersion::decode(&bytes))
            .ok_or("it cannot read the description of the object")
    };
    match about {
        AboutKey::Entries(theirs) => {
            let own: BTreeMap<u64, u64> = store.entries(&bucket, key).await?.into_iter().collect();
            let differing = theirs.into_iter().filter(|(place, digest)| own.get(place) != Some(digest));
            return Ok(json!(
                differing.map(|(place, _)| (place, !own.contains_key(&place))).collect::<Vec<_>>()
            ));
        }
        AboutKey::Version(version) => return Ok(json!(receiver.described(&read(&version)?).await?)),
        AboutKey::Whole(version) => {
            let version = read(&version)?;
            receiver.whole(&version, body).await?;
            traffic::count_received(store, 1, version.size());
        }
        AboutKey::Part { number, part } => {
            let part = read(&part)?;
            receiver.part(number, &part, body).await?;
            traffic::count_received(store, number, part.size());
        }
        AboutKey::Abandon(version) => receiver.abandon(&read(&version)?).await?,
        AboutKey::Removed(removed) => receiver.removal(removed).await?,
        AboutKey::Find(version) => match store
            .order_of(&bucket, key, version.as_deref().and_then(VersionId::parse))
            .await
        {
            Err(ObjectError::NoSuchKey | ObjectError::NoSuchVersion | ObjectError::DeleteMarker { .. }) => {}
            found => return Ok(json!(found?)),
        },
        AboutKey::Send(order) => {
            Sender { channel: &Channel::to(call, site)?, site, named, bucket: &bucket, key }
                .all(order, false)
                .await?;
        }
    }
    Ok(Value::Null)
}
