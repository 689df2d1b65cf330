//! The variables for the targets of events and of the audit log.

use super::instance::Instance;
use crate::audit::{AuditSection, AuditedRequests};
use crate::config::NodeConfig;
use crate::minio_cli::environment::{Environment, parse_switch};
use crate::minio_cli::error::ServerError;
use buckets_integrations::{EventsSection, check_event_target};
use buckets_s3_services::{MinioKeys, TargetKind};

/// MinIO's subsystems for the kinds of event targets that Buckets does not support.
const MISSING_KINDS: [&str; 3] = ["notify_elasticsearch", "notify_mysql", "notify_nsq"];
const USE_PASSWORD: &str = "sign in with a password or a token";
const USE_CA_FOLDER: &str = "put the CA into certs/CAs";

pub(super) fn apply(
    environment: &Environment<'_>,
    names: &[String],
    config: &mut NodeConfig,
    warnings: &mut Vec<String>,
) -> Result<(), ServerError> {
    for &kind in TargetKind::ALL {
        let prefix = format!("MINIO_{}", kind.subsystem().to_ascii_uppercase());
        for target in Instance::all(environment, names, &prefix, "ENABLE") {
            let is_id_shared = kinds_with_id(environment, target.id()) > 1;
            match enable(config, kind, &target, is_id_shared, warnings) {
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
            for key in ["CLIENT_CERT", "CLIENT_KEY"] {
                target.refuse(key, USE_PASSWORD)?;
            }
            config.audit.log = Some(AuditedRequests::All);
            config.audit.webhook = Some(target.http_url("ENDPOINT")?);
            config.audit.token = target.secret("AUTH_TOKEN");
        }
    }
    Ok(())
}

/// Returns how many kinds of targets are enabled with this ID. Targets that cannot be set up count too, so
/// that their notification rules never reach a target of another kind.
fn kinds_with_id(environment: &Environment<'_>, id: Option<&str>) -> usize {
    let suffix = id.map(|id| format!("_{id}")).unwrap_or_default();
    let is_on = |subsystem: &String| {
        let value = environment.peek(&format!("MINIO_{}_ENABLE{suffix}", subsystem.to_ascii_uppercase()));
        value.is_some_and(|value| parse_switch(&value) == Some(true))
    };
    TargetKind::ALL
        .iter()
        .map(|kind| kind.subsystem())
        .chain(MISSING_KINDS.map(str::to_owned))
        .filter(is_on)
        .count()
}

/// Returns whether invalid variables for this kind of target only cause a warning. Earlier releases ignored
/// the variables of these kinds, so a node must start regardless of their values.
fn is_optional(kind: TargetKind) -> bool {
    matches!(kind, TargetKind::Redis | TargetKind::Mqtt | TargetKind::Postgres)
}

fn enable(
    config: &mut NodeConfig,
    kind: TargetKind,
    target: &Instance<'_>,
    is_id_shared: bool,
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
    refuse_unsupported(kind, target)?;
    add_target(&mut config.events, kind, target, is_id_shared)
}

/// Fails if a target has a setting that Buckets does not support.
fn refuse_unsupported(kind: TargetKind, target: &Instance<'_>) -> Result<(), ServerError> {
    let protections: &[(&str, &str)] = match kind {
        TargetKind::Webhook => &[("CLIENT_CERT", USE_PASSWORD), ("CLIENT_KEY", USE_PASSWORD)],
        TargetKind::Kafka => &[("CLIENT_TLS_CERT", USE_PASSWORD), ("CLIENT_TLS_KEY", USE_PASSWORD)],
        TargetKind::Nats => &[
            ("CERT_AUTHORITY", "put the CA into certs/CAs and switch TLS on"),
            ("CLIENT_CERT", USE_PASSWORD),
            ("CLIENT_KEY", USE_PASSWORD),
            ("NKEY_SEED", USE_PASSWORD),
            ("USER_CREDENTIALS", USE_PASSWORD),
            ("TLS_HANDSHAKE_FIRST", "configure the server to send its greeting before the TLS handshake"),
        ],
        _ => &[],
    };
    for (key, instead) in protections {
        target.refuse(key, instead)?;
    }
    if kind == TargetKind::Amqp
        && let Some(url) = target.text("URL")
        && url
            .split(['?', '&'])
            .any(|part| ["cacertfile=", "certfile=", "keyfile="].iter().any(|name| part.starts_with(name)))
    {
        let what =
            format!("Buckets reads no cacertfile, certfile or keyfile; {USE_CA_FOLDER}, and {USE_PASSWORD}");
        return Err(target.error("URL", &what));
    }
    if matches!(kind, TargetKind::Kafka | TargetKind::Nats)
        && target.is_on("TLS")?
        && target.is_on("TLS_SKIP_VERIFY")?
    {
        let what = format!("certificates are always verified; remove it, and {USE_CA_FOLDER}");
        return Err(target.error("TLS_SKIP_VERIFY", &what));
    }
    if kind == TargetKind::Nats && target.is_on("STREAMING")? {
        return Err(
            target.error("STREAMING", "NATS Streaming is not supported; remove it, and use JetStream alone")
        );
    }
    Ok(())
}

/// Adds `target` to `events`. `is_id_shared` is whether the variables define a target of another kind with
/// the same ID.
fn add_target(
    events: &mut EventsSection,
    kind: TargetKind,
    target: &Instance<'_>,
    is_id_shared: bool,
) -> Result<(), ServerError> {
    // In an ARN, a target without an ID is called `_`.
    let id = target.id().unwrap_or("_");
    let mut address = kind.address(&Variables(target))?;
    if kind == TargetKind::Postgres {
        address = address.with_libpq_modes();
    }
    if is_optional(kind) {
        check_event_target(&address).map_err(|what| target.error("ENABLE", &what))?;
    }
    // The target's name includes its kind whenever several kinds share the ID. Otherwise a target of a kind
    // that is added later could take over the name, and the events, of an existing target.
    let name = if is_id_shared { kind.qualified_name(id) } else { id.to_owned() };
    if events.targets.contains_key(&name) {
        return Err(
            target.error("ENABLE", "a target in [events.targets] has the same name; give each its own")
        );
    }
    events.tokens.extend(address.token.map(|token| (name.clone(), token)));
    events.targets.insert(name, address.url);
    Ok(())
}

/// Gives access to a target's variables by the key names that `mc admin config` uses.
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
