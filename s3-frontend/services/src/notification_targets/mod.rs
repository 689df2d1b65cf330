//! Notification targets, both from the node's configuration and stored in the deployment.
//!
//! What must hold:
//! - If a configured and a stored target have the same name, the configured one wins, except for rules whose
//!   ARN specifies the kind of the stored target ([`names`]).
//! - Events stay queued while their target is missing, unreadable or disabled. To drop these events, an
//!   administrator must give the target the URL `discard:`.

mod connection_string;
pub(crate) mod minio_keys;
pub(crate) mod names;
pub(crate) mod stored;
pub(crate) mod url;

use buckets_admin_api::EventTarget;
use buckets_s3_core::server::Shared;
use buckets_s3_core::server::event_targets::Undelivered::{self, ForNow};
use minio_keys::TargetKind;
use std::collections::BTreeMap;
use std::time::Duration;
use stored::{Settings, StoredTarget};

/// How long to wait for a target's response. This is longer than a target's own connect and send timeouts
/// combined.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(25);

pub(crate) fn is_configured(shared: &Shared, name: &str) -> bool {
    shared.options.event_targets.as_ref().is_some_and(|targets| targets.has(name))
}

pub(crate) fn exists(shared: &Shared, name: &str) -> bool {
    is_configured(shared, name) || StoredTarget::find(shared, name).is_some()
}

/// Finds the stored target to which rules and queued events refer by `name`.
fn find_stored(shared: &Shared, name: &str) -> Option<StoredTarget> {
    StoredTarget::find(shared, name).or_else(|| names::hidden_stored(shared, name))
}

/// Whether all accounts may use a target; `None` if it does not exist.
pub(crate) fn is_shared(shared: &Shared, name: &str) -> Option<bool> {
    match &shared.options.event_targets {
        Some(targets) if targets.has(name) => Some(targets.is_shared(name)),
        _ => Some(find_stored(shared, name)?.settings(shared).is_some_and(|settings| settings.is_shared)),
    }
}

/// Whether a target is known not to be shared. The result is false for a target that is missing or cannot be
/// decrypted, so that its events stay queued.
pub(crate) fn is_private(shared: &Shared, name: &str) -> bool {
    match &shared.options.event_targets {
        Some(targets) if targets.has(name) => !targets.is_shared(name),
        _ => find_stored(shared, name)
            .and_then(|target| target.settings(shared))
            .is_some_and(|settings| !settings.is_shared),
    }
}

/// Returns the settings of a target, or `None` if the target does not exist or this node cannot decrypt its
/// settings.
pub(crate) fn settings_of(shared: &Shared, name: &str) -> Option<Settings> {
    match &shared.options.event_targets {
        Some(targets) if targets.has(name) => {
            Some(Settings::new(targets.address(name)?, targets.is_shared(name)))
        }
        _ => StoredTarget::find(shared, name)?.settings(shared),
    }
}

/// Lists all configured and stored targets, sorted by name.
pub(crate) fn summaries(shared: &Shared) -> Vec<EventTarget> {
    let stored = StoredTarget::all(shared).into_iter().map(|target| {
        let address = target.settings(shared).map(|settings| settings.address);
        let kind = match &address {
            Some(address) => TargetKind::of_url(&address.url).map_or("discard", TargetKind::name),
            None => "unknown",
        };
        let has_token = address.is_some_and(|address| address.token.is_some());
        EventTarget { name: target.name, kind: kind.to_owned(), has_token }
    });
    let configured = shared.options.event_targets.iter().flat_map(|targets| targets.list());
    let all: BTreeMap<_, _> = stored.chain(configured).map(|target| (target.name.clone(), target)).collect();
    all.into_values().collect()
}

pub(crate) fn arn(shared: &Shared, target: &EventTarget) -> String {
    let region = if shared.options.accepts_any_region { "" } else { &shared.options.region };
    let short = names::minio_id(shared, &target.name);
    // The ARN of a target named `ID.KIND` contains just `ID`, because the ARN already ends with the kind. If
    // the target's URL was changed to `discard:`, its kind differs from the `KIND` in its name, so the ARN
    // needs the full name.
    let id = if target.name == format!("{short}.{}", target.kind) { short } else { &target.name };
    format!("arn:minio:sqs:{region}:{id}:{}", target.kind)
}

/// Returns the settings of a stored target, or the reason why no events can be delivered to it.
pub(crate) fn usable(shared: &Shared, name: &str) -> Result<Settings, &'static str> {
    let target = find_stored(shared, name)
        .ok_or("this node does not know it; `bucketsctl event target add` adds it")?;
    match target.settings(shared) {
        None if shared.store.check_seal().is_err() => {
            Err("this node cannot decrypt it without the master key")
        }
        None => Err("this node cannot decrypt it; add it again"),
        Some(settings) if settings.is_off => {
            Err("it is switched off; set enable=on with `mc admin config set`, or add it again")
        }
        Some(settings) => Ok(settings),
    }
}

/// Sends `document` to the target `name`, and waits up to `TIMEOUT` for the target to acknowledge the
/// document.
pub(crate) async fn deliver(shared: &Shared, name: &str, document: String) -> Result<(), Undelivered> {
    let name = names::current(shared, name);
    let later = |why: &str| ForNow(why.to_owned());
    let targets =
        shared.options.event_targets.as_ref().ok_or_else(|| later("this node cannot send events"))?;
    let stored = if targets.has(name) { None } else { Some(usable(shared, name).map_err(later)?) };
    let delivered = shared.env.called_back(TIMEOUT, |answer| match stored {
        Some(settings) => targets.deliver_to(name, settings.address_for_delivery(), document, answer),
        None => targets.deliver(name, document, answer),
    });
    delivered.await.ok_or_else(|| later("it does not answer"))?
}
