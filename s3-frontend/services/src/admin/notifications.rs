//! The part of the admin API for notification targets.
//!
//! What must hold:
//! - Only administrators of the deployment may set or see an address, because the nodes send requests to it.
//! - An address is taken literally. Nothing in it refers to a file or an environment variable of a node.
//! - Secrets appear in no response, error, log or audit entry.
//! - Removing a target removes no event. The removal is refused while events are known to be pending for the
//!   target. Any event that this check misses stays queued until a target with the same name is added again.

use super::remotes::parse_with_keys;
use super::{AdminResult, check_deployment, missing, name_taken, needs_free_name};
use crate::notification_targets::minio_keys::TargetKind;
use crate::notification_targets::stored::{Settings, StoredTarget};
use crate::notification_targets::url::{REDACTED, UrlParts, without_secrets};
use crate::notification_targets::{TIMEOUT, arn, exists, is_configured, settings_of, summaries, usable};
use buckets_admin_api::{NotificationTargetChange, NotificationTargetInfo, ReleaseEvents};
use buckets_engine::api::{ObjectError, Release};
use buckets_engine::report::WaitingEvents;
use buckets_policy::Action;
use buckets_s3_core::protocol::json::to_json;
use buckets_s3_core::protocol::limits::SMALL_XML_BYTES_MAX;
use buckets_s3_core::protocol::s3::error::{Code, S3Result};
use buckets_s3_core::protocol::s3::notification::target_of;
use buckets_s3_core::server::call::Call;
use buckets_s3_core::server::event_targets::TargetAddress;
use buckets_s3_core::server::op::bucket_notification::rules_in;
use buckets_s3_core::server::request_body::RequestBody;
use serde_json::json;
use std::collections::BTreeMap;
use std::time::Duration;

/// The maximum number of stored targets. Every node keeps all targets in memory and may have connections to
/// each.
const TARGETS_MAX: usize = 1000;
/// The maximum length of a target's name, which is stored in the row of each pending event.
const NAME_BYTES_MAX: usize = 80;
/// The maximum size of a target's settings as JSON, including the URL, the token and the comment.
const SETTINGS_BYTES_MAX: usize = 8 << 10;
/// How long the removal of a target waits for its pending events to be delivered.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(3);
const DRAIN_PAUSE: Duration = Duration::from_millis(250);

/// Checks that the caller may manage notification targets. Call this again after reading a request body,
/// because the caller may have lost the permission in the meantime.
pub(super) fn authorize(call: &Call<'_>) -> S3Result<()> {
    check_deployment(&call.with_newest_caller()?, Action::ConfigUpdate)
}

pub(super) async fn list(call: &Call<'_>) -> AdminResult<Vec<NotificationTargetInfo>> {
    authorize(call)?;
    let mut queues = waiting_events(call).await?;
    let mut listed = Vec::new();
    for target in summaries(call) {
        let settings = settings_of(call, &target.name);
        let waiting = queues.remove(&target.name).unwrap_or_default();
        let mut info = NotificationTargetInfo::default();
        info.arn = arn(call, &target);
        info.url = settings.as_ref().map(|settings| without_secrets(&settings.address.url));
        info.is_shared = settings.is_some_and(|settings| settings.is_shared);
        info.is_configured = is_configured(call, &target.name);
        info.waiting = waiting.count;
        info.set_aside = waiting.set_aside;
        info.failure = match usable(call, &target.name) {
            Err(why) if !info.is_configured => Some(why.to_owned()),
            _ => (waiting.count > 0 && !waiting.why.is_empty()).then_some(waiting.why),
        };
        info.name = target.name;
        listed.push(info);
        call.env.yield_if_needed().await;
    }
    Ok(listed)
}

/// Returns the pending events of each target, summed over the nodes that respond.
async fn waiting_events(call: &Call<'_>) -> AdminResult<BTreeMap<String, WaitingEvents>> {
    let mut queues = BTreeMap::<String, WaitingEvents>::new();
    let reports = call.store.status_of_all().await?.nodes.into_iter().filter_map(|node| node.report);
    for (target, waiting) in reports.flat_map(|report| report.events) {
        queues.entry(target).or_default().add(waiting);
    }
    Ok(queues)
}

pub(super) async fn answer(call: &Call<'_>, body: &mut RequestBody<'_>) -> AdminResult<()> {
    authorize(call)?;
    match parse_with_keys(&body.read_document(SMALL_XML_BYTES_MAX).await?)? {
        NotificationTargetChange::Add { name, url, token, is_shared } => {
            let present = newest(call, &name).await?;
            if present.is_some() && needs_free_name(call) {
                return Err(name_taken("Target", &name));
            }
            let mut settings = Settings::new(TargetAddress::new(url, token), is_shared);
            // If a PostgreSQL URL specifies `sslmode`, the mode has the same meaning as in libpq. For a URL
            // without `sslmode`, the server's certificate is verified.
            settings.has_libpq_modes = settings.ssl_modes().is_some_and(|modes| !modes.is_empty());
            if let Some(former) = present.as_ref().and_then(|present| present.settings(call)) {
                settings.inherit_from(&former);
            }
            put(call, &name, present.as_ref(), &settings).await
        }
        NotificationTargetChange::Remove { name } => remove(call, &name).await,
    }
}

/// Sends again or discards the events of a target that are set aside, and returns their number. The target
/// need not exist any more.
pub(super) async fn release(call: &Call<'_>, body: &mut RequestBody<'_>) -> AdminResult<u64> {
    authorize(call)?;
    let request: ReleaseEvents = parse_with_keys(&body.read_document(SMALL_XML_BYTES_MAX).await?)?;
    authorize(call)?;
    let (name, how) = match &request {
        ReleaseEvents::Resend { target } => (target.as_str(), Release::Resend),
        ReleaseEvents::Discard { target } => (target.as_str(), Release::Discard),
    };
    if !exists(call, name) && !waiting_events(call).await?.contains_key(name) {
        return Err(missing(format!("There is no target {name:?}.")));
    }
    call.note_details(|| json!({ "releaseEvents": request }));
    let count = call.store.release_events(name, how).await?;
    tracing::info!(
        by = call.caller_name(),
        name,
        count,
        is_discarded = how == Release::Discard,
        "events that were set aside have been released"
    );
    Ok(count)
}

/// Returns the stored target with this name, after fetching the newest records from the root group.
pub(super) async fn newest(call: &Call<'_>, name: &str) -> AdminResult<Option<StoredTarget>> {
    call.store.refresh().await?;
    Ok(StoredTarget::find(call, name))
}

/// Adds a target, or replaces the `present` one.
pub(super) async fn put(
    call: &Call<'_>,
    name: &str,
    present: Option<&StoredTarget>,
    settings: &Settings,
) -> AdminResult<()> {
    authorize(call)?;
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    if !(1..=NAME_BYTES_MAX).contains(&name.len()) || !name.bytes().all(is_allowed) {
        return invalid(format!(
            "The name of a target must consist of up to {NAME_BYTES_MAX} letters, digits, `-`, `_` and `.`."
        ));
    }
    refuse_configured(call, name)?;
    check(call, settings).await?;
    let UrlParts { scheme, host, .. } = UrlParts::parse(&settings.address.url);
    call.note_details(|| {
        let Settings { is_shared, is_off, .. } = settings;
        json!({ "addNotificationTarget": { "name": name, "scheme": scheme, "host": host, "isShared": is_shared, "isOff": is_off } })
    });
    if present.is_none() && StoredTarget::all(call).len() >= TARGETS_MAX {
        return conflict(format!("there are {TARGETS_MAX} targets, which is the maximum"));
    }
    match StoredTarget::put(call, name, present, settings).await {
        // A conflict is ignored if the same settings were stored, because several copies of a setup job may
        // run at once.
        Err(ObjectError::OperationAborted) if settings_of(call, name).as_ref() == Some(settings) => {}
        stored => stored?,
    }
    tracing::info!(by = call.caller_name(), name, scheme, host, "a target of notifications was stored");
    Ok(())
}

async fn check(call: &Call<'_>, settings: &Settings) -> AdminResult<()> {
    let TargetAddress { url, token, .. } = &settings.address;
    if to_json(settings).len() > SETTINGS_BYTES_MAX {
        return invalid(format!("The settings of a target must not exceed {SETTINGS_BYTES_MAX} bytes."));
    }
    if url.contains(REDACTED) || token.as_deref() == Some(REDACTED) {
        return invalid(format!("Replace {REDACTED} with the secret that it stands for."));
    }
    let has_gaps = url.contains(|letter: char| letter.is_whitespace() || letter.is_control());
    if has_gaps || UrlParts::parse(url).host.is_empty() && url != "discard:" {
        return invalid(
            "A target needs a URL with a host and without spaces, such as https://example.com/hook."
                .to_owned(),
        );
    }
    // MinIO's AMQP client opens the files that these URL parameters name. Our client would ignore the
    // parameters, so they are rejected.
    let has = |name: &str| !UrlParts::parse(url).values(name).is_empty();
    if TargetKind::of_url(url) == Some(TargetKind::Amqp)
        && ["cacertfile", "certfile", "keyfile"].into_iter().any(has)
    {
        return invalid(
            "A target cannot name the files of a node. Put a CA into certs/CAs, and sign in with a password."
                .to_owned(),
        );
    }
    let Some(targets) = &call.options.event_targets else {
        return conflict("this node cannot send events".to_owned());
    };
    match call.env.called_back(TIMEOUT, |answer| targets.check(settings.address_for_delivery(), answer)).await
    {
        Some(checked) => checked.or_else(invalid),
        None => Err(ObjectError::Unavailable("the threads for events are busy".to_owned()).into()),
    }
}

/// Removes a stored target. Fails if a rule still names the target or events are still pending for it.
pub(super) async fn remove(call: &Call<'_>, name: &str) -> AdminResult<()> {
    authorize(call)?;
    let Some(target) = newest(call, name).await? else {
        refuse_configured(call, name)?;
        return Err(missing(format!("There is no target {name:?}.")));
    };
    call.note_details(|| json!({ "removeNotificationTarget": { "name": name } }));
    // If the configuration has a target with this name, that target is already used instead of the stored
    // one, so no checks are needed.
    if !is_configured(call, name) {
        refuse_if_named(call, name).await?;
        wait_for_last_events(call, name).await?;
    }
    target.remove(call).await?;
    tracing::info!(by = call.caller_name(), name, "a target of notifications was removed");
    Ok(())
}

async fn refuse_if_named(call: &Call<'_>, name: &str) -> AdminResult<()> {
    for bucket in call.store.buckets().await?.iter().filter(|bucket| bucket.settings.notification.is_some()) {
        let (rules, _) = rules_in(&call.store, &bucket.name).await?;
        if rules.rules.iter().any(|rule| target_of(&rule.arn) == Some(name)) {
            return conflict(format!(
                "a notification rule of the bucket {} names the target {name}; remove the rule first, for example with `mc event rm`",
                bucket.name
            ));
        }
    }
    Ok(())
}

async fn wait_for_last_events(call: &Call<'_>, name: &str) -> AdminResult<()> {
    let deadline = call.env.now().after(DRAIN_TIMEOUT);
    loop {
        let waiting = waiting_events(call).await?.remove(name).unwrap_or_default();
        if waiting.set_aside > 0 {
            return conflict(format!(
                "events for the target {name} are set aside; to discard them, first run `bucketsctl event discard {name}`"
            ));
        }
        if waiting.count == 0 {
            return Ok(());
        }
        if call.env.now() >= deadline {
            return conflict(format!(
                "events still wait for the target {name}; to discard them, first run `bucketsctl event \
                 target add {name} --url discard:`"
            ));
        }
        call.env.sleep(DRAIN_PAUSE).await;
    }
}

fn refuse_configured(call: &Call<'_>, name: &str) -> AdminResult<()> {
    if is_configured(call, name) {
        return conflict(format!(
            "the target {name} comes from the nodes' MINIO_NOTIFY_ variables or [events.targets]; change it there"
        ));
    }
    Ok(())
}

fn invalid(why: String) -> AdminResult<()> {
    Err(Code::InvalidRequest.with_message(why).into())
}

fn conflict(why: String) -> AdminResult<()> {
    Err(ObjectError::Conflict(why).into())
}
