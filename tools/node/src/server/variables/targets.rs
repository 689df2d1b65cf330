//! The variables for the targets of events and of the audit log.

use super::instance::Instance;
use crate::audit::{AuditSection, AuditedRequests};
use crate::config::NodeConfig;
use crate::server::environment::Environment;
use crate::server::error::ServerError;
use buckets_integrations::{EventsSection, WhenFull, check_event_target};
use buckets_s3::{MinioKeys, TargetKind};

pub(super) fn apply(
    environment: &Environment<'_>,
    names: &[String],
    config: &mut NodeConfig,
    warnings: &mut Vec<String>,
) -> Result<(), ServerError> {
    for &kind in TargetKind::ALL {
        let prefix = format!("MINIO_{}", kind.subsystem().to_ascii_uppercase());
        for target in Instance::all(environment, names, &prefix, "ENABLE") {
            match enable(config, kind, &target, warnings) {
                Err(error) if is_optional(kind) => {
                    warnings.push(format!("{} is ignored: {error}", target.name("ENABLE")));
                }
                enabled => enabled?,
            }
        }
    }
    for target in Instance::all(environment, names, "MINIO_AUDIT_WEBHOOK", "ENABLE") {
        if target.is_on("ENABLE")? {
            if config.audit != AuditSection::default() {
                return Err(
                    target.error("ENABLE", "the audit log has another target already; remove one of them")
                );
            }
            config.audit.log = Some(AuditedRequests::All);
            config.audit.webhook = Some(target.http_url("ENDPOINT")?);
            config.audit.token = target.secret("AUTH_TOKEN");
        }
    }
    Ok(())
}

/// Earlier releases ignored the variables of these kinds, so a node must start whatever they say.
fn is_optional(kind: TargetKind) -> bool {
    matches!(kind, TargetKind::Redis | TargetKind::Mqtt | TargetKind::Postgres)
}

fn enable(
    config: &mut NodeConfig,
    kind: TargetKind,
    target: &Instance<'_>,
    warnings: &mut Vec<String>,
) -> Result<(), ServerError> {
    if !target.is_on("ENABLE")? {
        return Ok(());
    }
    if kind == TargetKind::Nats && !target.is_on("JETSTREAM")? {
        warnings.push(format!(
            "{} is ignored: it needs {}=on",
            target.name("ENABLE"),
            target.name("JETSTREAM")
        ));
        return Ok(());
    }
    add_target(&mut config.events, kind, target)?;
    if config.path.is_none() {
        // MinIO never refuses a write because a target is down.
        config.events.when_full = WhenFull::Drop;
    }
    Ok(())
}

fn add_target(
    events: &mut EventsSection,
    kind: TargetKind,
    target: &Instance<'_>,
) -> Result<(), ServerError> {
    // In an ARN, a target without an ID is called `_`.
    let id = target.id().unwrap_or("_");
    let address = kind.address(&Variables(target))?;
    if is_optional(kind) {
        check_event_target(&address).map_err(|what| target.error("ENABLE", &what))?;
    }
    if events.targets.contains_key(id) {
        return Err(target.error("ENABLE", "another target has the same ID; give each its own"));
    }
    events.tokens.extend(address.token.map(|token| (id.to_owned(), token)));
    events.targets.insert(id.to_owned(), address.url);
    Ok(())
}

/// The variables of a target, by the keys that `mc admin config` has for them.
struct Variables<'a, 'b>(&'a Instance<'b>);

impl MinioKeys for Variables<'_, '_> {
    type Error = ServerError;

    fn text(&self, key: &str) -> Option<String> {
        self.0.text(&key.to_ascii_uppercase())
    }

    fn secret(&self, key: &str) -> Option<String> {
        self.0.secret(&key.to_ascii_uppercase())
    }

    fn list(&self, key: &str) -> Vec<String> {
        self.0.list(&key.to_ascii_uppercase())
    }

    fn is_on(&self, key: &str) -> Result<bool, ServerError> {
        self.0.is_on(&key.to_ascii_uppercase())
    }

    fn error(&self, key: &str, what: &str) -> ServerError {
        self.0.error(&key.to_ascii_uppercase(), what)
    }
}
