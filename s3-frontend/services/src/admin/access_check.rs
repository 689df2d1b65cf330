//! The admin API that answers whether a user may do something: for one request, or for all requests that fit the
//! question.
//!
//! What must hold: the sender administers the bucket in question, because an answer reveals the bucket's policy and
//! the tags of its objects.

use super::identity_change::ChangeError;
use super::links::state::status_of;
use super::permissions::OF_ACCOUNTS;
use super::{AdminResult, missing};
use buckets_admin_api::{AccessAnswer, AccessCheck, AccessQuestion, LinkState, PolicyDraft, Simulation};
use buckets_identity::link::{self, is_folder};
use buckets_identity::{Caller, Holder, IdentityError, User, get_of_account};
use buckets_policy::{Action, ConditionKey, Document, PolicyKind, Resource, ResourceType};
use buckets_s3_core::protocol::s3::error::S3Result;
use buckets_s3_core::server::access::bucket::BucketAccess;
use buckets_s3_core::server::authorize::Subject;
use buckets_s3_core::server::authorize::bucket_admin::ACTIONS_ON_BUCKETS;
use buckets_s3_core::server::authorize::finding::Finding;
use buckets_s3_core::server::call::{Call, Decided, NewValues};
use std::rc::Rc;

/// A question whose names have been looked up.
struct Resolved<'a> {
    /// `None` for unsigned requests.
    caller: Option<Rc<Caller>>,
    action: Action,
    bucket: &'a str,
    key: &'a str,
    /// `None` unless an existing bucket has a say in the action.
    access: Option<Rc<BucketAccess>>,
    values: NewValues,
}

/// Decides one request, which has the condition keys of the admin request unless the question lists them.
pub(super) async fn simulate(
    call: &Call<'_>,
    account: &str,
    question: &AccessQuestion,
) -> AdminResult<Simulation> {
    let Resolved { caller, action, bucket, key, access, mut values } =
        resolve(call, account, question).await?;
    let is_listing = matches!(
        action,
        Action::ListBucket | Action::ListBucketVersions | Action::ListBucketMultipartUploads
    );
    if is_listing && !key.is_empty() {
        // A value of `s3:prefix` in the question takes precedence.
        values.listed_key = Some(key.to_owned());
    }
    let call = call.as_sent_by(caller);
    let call = call.with_values(&values);
    if action == Action::CreateBucket && !bucket.is_empty() {
        let decision = call.decide_by_identity(action, Resource::Bucket(bucket));
        return Ok(simulation_of(&call, decision.into()));
    }
    let key = if access.is_some() { call.meant_key(bucket, key).await? } else { key.into() };
    let subject = Subject { bucket, key: &key, version: None, is_new: false };
    Ok(simulation_of(&call, call.simulate(action, subject, access.as_deref()).await?))
}

fn simulation_of(call: &Call<'_>, decided: Decided) -> Simulation {
    let reason = decided.explain(call.caller.as_deref()).into_owned();
    Simulation { is_allowed: decided.decision.is_allowed(), reason }
}

/// Answers for all requests that fit the question.
pub(super) async fn check(
    call: &Call<'_>,
    account: &str,
    question: &AccessQuestion,
) -> AdminResult<AccessCheck> {
    let user = get_of_account::<User>(&call.access.callers.records(), account, &question.user);
    if question.draft.is_none() && !question.is_sender && user.is_some_and(|user| user.is_disabled) {
        let reason = "the user is disabled".to_owned();
        return Ok(AccessCheck { answer: AccessAnswer::No, is_allowed: false, reason, cases: Vec::new() });
    }
    let Resolved { caller, action, bucket, key, access, values } = resolve(call, account, question).await?;
    let asked = call.as_sent_by(caller);
    let asked = asked.with_values(&values);
    let mut found = match access {
        Some(access) => {
            let found = asked.find_in_bucket(action, &call.survey(access), key).await?;
            if asked.caller.is_none() { with_links(call, found, action, bucket, key).await? } else { found }
        }
        None => asked.find_in_account(action, bucket),
    };
    if action.service() == "admin"
        && asked.check_deployment_admin().is_err()
        && !OF_ACCOUNTS.contains(&action)
    {
        found = found.limited("only as far as the request is not reserved for the default account");
    }
    Ok(found.into())
}

/// Adds to `found` that unsigned requests may perform `action` on `key` through a link.
async fn with_links(
    call: &Call<'_>,
    found: Finding,
    action: Action,
    name: &str,
    key: &str,
) -> S3Result<Finding> {
    if matches!(found, Finding::All(_)) || !matches!(action, Action::GetObject | Action::ListBucket) {
        return Ok(found);
    }
    let meant =
        if is_folder(key) { key.trim_start_matches('/').into() } else { call.meant_key(name, key).await? };
    // The key of a listing is a prefix, whether or not it ends with a slash.
    let is_prefix = is_folder(key) || action == Action::ListBucket;
    let records = call.access.callers.records();
    for (link_name, link) in link::list_after(&records, "", "") {
        call.env.yield_if_needed().await;
        let meets = |key: &str| {
            link.key == key
                || (is_prefix && link.key.starts_with(key))
                || (is_folder(&link.key) && key.starts_with(&link.key))
        };
        let has_action = action == Action::GetObject || is_folder(&link.key);
        if link.bucket != name || !has_action || !(meets(key) || meets(&meant)) {
            continue;
        }
        if matches!(status_of(call, link_name, &link).await.state, LinkState::Works | LinkState::Unknown) {
            let resource = format!("{name}/{key}{}", if is_prefix { "*" } else { "" });
            let limit = "only what a link leads to, for whoever has its URL";
            return Ok(found.or(Finding::part(&resource, "links", limit)));
        }
    }
    Ok(found)
}

async fn resolve<'a>(
    call: &Call<'_>,
    account: &str,
    question: &'a AccessQuestion,
) -> AdminResult<Resolved<'a>> {
    let caller = if question.is_sender {
        call.caller.clone()
    } else {
        caller_of(call, account, question)?.map(Rc::new)
    };
    let unknown =
        || missing(format!("There is no action {}. Write one such as s3:GetObject.", question.action));
    let action = Action::from_name(&question.action).ok_or_else(unknown)?;
    let (bucket, key) = question.resource.split_once('/').unwrap_or((&question.resource, ""));
    let is_on_bucket = match action.resource_type() {
        ResourceType::Account => {
            ACTIONS_ON_BUCKETS.contains(&action) && call.store.cached_bucket(bucket).is_some()
        }
        _ => !bucket.is_empty() && action != Action::CreateBucket,
    };
    let mut access =
        if is_on_bucket { Some(call.administered_bucket(Action::GetPolicy, bucket).await?) } else { None };
    if let Some(PolicyDraft::Bucket(text)) = &question.draft {
        let text = call.policy_to_store(text, PolicyKind::Bucket(bucket)).map_err(ChangeError::Refused)?;
        let parsed = Document::parse(&text, PolicyKind::Bucket(bucket)).map_err(IdentityError::from);
        let policy = parsed.map_err(ChangeError::Refused)?;
        if let Some(access) = &mut access {
            // `make_mut` clones the bucket's entry if the cache also holds it, so the draft policy never
            // reaches the cache.
            Rc::make_mut(access).policy = Some(policy);
        }
    }
    let mut values = NewValues::default();
    for (name, texts) in &question.conditions {
        let unknown =
            || missing(format!("There is no condition key {name}. Write one such as aws:SourceIp."));
        let key = ConditionKey::parse(name).ok_or_else(unknown)?;
        for text in texts {
            values.add_simulated(&key, text)?;
        }
    }
    Ok(Resolved { caller, action, bucket, key, access, values })
}

/// Returns the sender of the requests in question, or `None` if these requests are unsigned.
fn caller_of(call: &Call<'_>, account: &str, question: &AccessQuestion) -> AdminResult<Option<Caller>> {
    let user = &question.user;
    if let Some(PolicyDraft::Identity(text)) = &question.draft {
        let mut caller = Caller::somebody(account);
        let text = call.policy_to_store(text, PolicyKind::Identity).map_err(ChangeError::Refused)?;
        caller.add_policy(&text, "this policy").map_err(ChangeError::Refused)?;
        return Ok(Some(caller));
    }
    if user.is_empty() {
        return Ok(None);
    }
    let records = call.access.callers.records();
    if get_of_account::<User>(&records, account, user).is_none() {
        return Err(missing(format!("There is no user {user}.")));
    }
    let load = || Caller::of_holder(&records, account, Holder::User(user));
    let found = call.access.callers.within_limit(account, load)?;
    Ok(Some(found.map_err(|error| missing(format!("User {user}: {error}.")))?))
}
