//! Lists, revokes and resumes lasting links. [`buckets_identity::link`] defines their records.
//!
//! What must hold:
//! - Only the access key or session that made a link gets its secret, so whoever has stolen a key learns no link
//!   that outlives that key. The user's other keys and administrators can list and revoke the link.
//! - Only an administrator resumes a link, because the link may have been revoked after the backup.

pub(super) mod creation;
pub(super) mod state;
pub(crate) mod upkeep;

use super::identity_change::{change, with_newest_records};
use super::{AdminResult, Refused};
use buckets_admin_api::{LinkInfo, LinkState, Links};
use buckets_identity::link::{self, Link};
use buckets_identity::{AccessKey, Caller, DEFAULT_ACCOUNT, get};
use buckets_policy::{Action, Resource};
use buckets_s3_core::protocol::s3::error::{Code, S3Result};
use buckets_s3_core::server::call::Call;
use buckets_s3_core::server::link::path_of;
use buckets_s3_core::server::link_creator;
use futures::{StreamExt, stream};
use serde_json::json;
use state::{LinkStatus, status_of};
use std::collections::BTreeSet;
use std::rc::Rc;

/// The maximum number of links in one response.
const PAGE_LINKS_MAX: usize = 1000;
/// The number of links whose files are looked up at the same time.
const EXAMINED_AT_ONCE: usize = 16;

fn sender(call: &Call<'_>) -> S3Result<Rc<Caller>> {
    call.caller.clone().ok_or_else(|| Code::AccessDenied.into())
}

pub(super) async fn list(call: &Call<'_>) -> AdminResult<Links> {
    let caller = sender(call)?;
    let action = Action::ListServiceAccounts;
    let parameter = |name| call.query(name).filter(|value| !value.is_empty());
    let bucket = parameter("bucket");
    let access_key = parameter("accessKey");
    let is_examined = parameter("examine") != Some("false");
    let mut wants_all = parameter("all") == Some("true");
    if wants_all {
        call.check_admin(action)?;
    }
    wants_all |= access_key.is_some() && call.decide_by_identity(action, Resource::Account).is_allowed();
    let digits = if wants_all { String::new() } else { link::digits_of(&caller.link_owner()) };
    let records = call.access.callers.records();
    let mut shown = Vec::new();
    let mut next = None;
    for (name, link) in link::list_after(&records, &digits, call.query("after").unwrap_or_default()) {
        call.env.yield_if_needed().await;
        if link.is_expired(call.context.unix_ms) || bucket.is_some_and(|bucket| bucket != link.bucket) {
            continue;
        }
        if !is_examined && has_ended(call, name, &link) {
            continue;
        }
        let is_visible = caller.manages_link(&link) || (wants_all && is_in_reach(call, &link, action));
        if is_visible && (access_key.is_none() || shown_key(call, name, &link).as_deref() == access_key) {
            shown.push((name, link));
        }
        if shown.len() == PAGE_LINKS_MAX {
            next = Some(name.to_owned());
            break;
        }
    }
    if !is_examined {
        let mut links = Vec::new();
        for (name, link) in shown {
            call.env.yield_if_needed().await;
            let status = LinkStatus { state: LinkState::Unknown, reason: None, is_orphaned: false };
            links.push(describe(call, name, link, status));
        }
        return Ok(Links { links, next });
    }
    let described = stream::iter(shown).map(|(name, link)| examine(call, name, link));
    Ok(Links { links: described.buffered(EXAMINED_AT_ONCE).collect().await, next })
}

/// Whether the link has ended with its credentials or its bucket. Reads no object.
fn has_ended(call: &Call<'_>, name: &str, link: &Link) -> bool {
    matches!(link_creator::examine(call, name, link, call.context.unix_ms), Ok(Err(_)))
}

/// Returns the linked folders that contain `folder`, and the linked files and folders inside `folder`. A link
/// that shares one content is left out, because it serves no later upload.
pub(super) async fn linked_paths(call: &Call<'_>, bucket: &str, folder: &str) -> BTreeSet<String> {
    let records = call.access.callers.records();
    let mut paths = BTreeSet::new();
    for (name, link) in link::list_after(&records, "", "") {
        call.env.yield_if_needed().await;
        let contains = link::is_folder(&link.key) && folder.starts_with(&link.key);
        let is_near = link.bucket == bucket && (contains || link.key.starts_with(folder));
        let serves_uploads = link.content.is_none() && !link.is_expired(call.context.unix_ms);
        if is_near && serves_uploads && !has_ended(call, name, &link) {
            paths.insert(link.key);
        }
    }
    paths
}

/// Returns the long-lived access key that made a link, or that started the session that made the link. Returns
/// `None` for the session of a sign-in through an identity provider, and if the session's token cannot be read.
pub(super) fn key_of(call: &Call<'_>, name: &str, link: &Link) -> Option<String> {
    if !link.is_of_session {
        return Some(link.access_key.clone());
    }
    let secrets = link.secrets(name, |name, sealed| call.store.decrypt_secret(name, sealed))?;
    call.access.callers.session_key()?.open(&secrets.proof)?.parent_key
}

/// Like [`key_of`], but hides the keys of an account that the sender does not administer.
pub(super) fn shown_key(call: &Call<'_>, name: &str, link: &Link) -> Option<String> {
    let is_administered = |account: &str| call.is_admin_in(account, Action::ListServiceAccounts);
    if !is_administered(&link.account) {
        return None;
    }
    let access_key = key_of(call, name, link)?;
    if !link.is_of_session {
        return Some(access_key);
    }
    // A key of another account can start a session of a role or of a root user. The root key in the configuration
    // has no record.
    let key = get::<AccessKey>(&call.access.callers.records(), &access_key);
    let account = key.as_ref().map_or(DEFAULT_ACCOUNT, |key| key.account.as_str());
    is_administered(account).then_some(access_key)
}

/// Whether an administrator who may perform `action` in their own account may also do so for `link`. That is the
/// case if they administer the account of the link's creator, or if their account owns the link's bucket.
pub(super) fn is_in_reach(call: &Call<'_>, link: &Link, action: Action) -> bool {
    call.is_admin_in(&link.account, action)
        || link_creator::bucket_of(call, link).is_some_and(|bucket| bucket.owner == call.account())
}

/// Whether the sender has the credentials that made `link`, or a session that stands for them.
fn may_learn_secret(call: &Call<'_>, link: &Link) -> bool {
    call.caller.as_ref().is_some_and(|caller| {
        let stands_for_key_of_person = || {
            caller.stands_for_key
                && !link.is_of_session
                && caller.profile().is_some()
                && link.owner == caller.link_owner()
                && creation::is_key_for_links(&call.access.callers.records(), &link.access_key)
        };
        caller.has_made_link(link) || stands_for_key_of_person()
    })
}

async fn examine(call: &Call<'_>, name: &str, link: Link) -> LinkInfo {
    call.env.yield_if_needed().await;
    let status = status_of(call, name, &link).await;
    describe(call, name, link, status)
}

fn describe(call: &Call<'_>, name: &str, link: Link, status: LinkStatus) -> LinkInfo {
    let decrypt = |name: &str, sealed: &[u8]| call.store.decrypt_secret(name, sealed);
    let secrets = if may_learn_secret(call, &link) { link.secrets(name, decrypt) } else { None };
    LinkInfo {
        name: name.to_owned(),
        path: secrets.map(|secrets| path_of(&secrets.secret, &link.key)),
        access_key: shown_key(call, name, &link),
        state: status.state,
        reason: status.reason,
        is_orphaned: status.is_orphaned,
        is_suspended: link.is_suspended,
        shares_one_content: link.content.is_some(),
        public_url: call.options.public_url.clone(),
        is_of_session: link.is_of_session,
        created_unix_ms: link.created_unix_ms,
        expires_unix_ms: link.expires_unix_ms,
        bucket: link.bucket,
        key: link.key,
        creator: link.creator,
    }
}

/// Ends the suspension of a link. A link that is not suspended stays as it is.
pub(super) async fn resume(call: &Call<'_>) -> AdminResult<LinkInfo> {
    let call = &with_newest_records::<Refused>(call).await?;
    let action = Action::UpdateServiceAccount;
    call.check_admin(action)?;
    let name = call.query("name").unwrap_or_default();
    // The owner of the bucket does not count, because the creator's account may have revoked the link.
    let is_administered = |link: &Link| call.is_admin_in(&link.account, action);
    let Some(mut link) = get::<Link>(&call.access.callers.records(), name).filter(is_administered) else {
        return Err(super::missing("There is no link with this name that you may resume.".to_owned()));
    };
    if link.is_suspended {
        call.note_details(
            || json!({ "resumeLink": { "name": name, "bucket": link.bucket, "key": link.key } }),
        );
        link = change(call, |edit| edit.resume_link(name)).await?;
        tracing::info!(by = call.caller_name(), link = name, "a link was resumed");
    }
    Ok(examine(call, name, link).await)
}

/// Revokes a link. Its user needs no permission, because everybody may take back what they have shared.
pub(super) async fn revoke(call: &Call<'_>) -> AdminResult<()> {
    let call = &with_newest_records::<Refused>(call).await?;
    let caller = sender(call)?;
    let name = call.query("name").unwrap_or_default();
    let action = Action::RemoveServiceAccount;
    let may_revoke = |link: &Link| {
        caller.manages_link(link)
            || (call.decide_by_identity(action, Resource::Account).is_allowed()
                && is_in_reach(call, link, action))
    };
    // The message does not repeat the name, because the sender may have given a secret instead.
    let Some(link) = get::<Link>(&call.access.callers.records(), name).filter(may_revoke) else {
        return Err(super::missing("There is no link with this name that you may revoke.".to_owned()));
    };
    call.note_details(|| json!({ "revokeLink": { "name": name, "bucket": link.bucket, "key": link.key } }));
    change(call, |edit| {
        edit.remove_link(name);
        Ok(())
    })
    .await?;
    tracing::info!(by = call.caller_name(), link = name, "a link was revoked");
    Ok(())
}
