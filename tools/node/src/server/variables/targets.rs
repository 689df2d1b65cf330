//! The variables for the targets of events and of the audit log.

use super::instance::Instance;
use crate::audit::{AuditSection, AuditedRequests};
use crate::config::NodeConfig;
use crate::server::environment::Environment;
use crate::server::error::ServerError;
use buckets_integrations::{EventsSection, WhenFull};
use buckets_s3::outgoing::escape;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Webhook,
    Kafka,
    Nats,
    Amqp,
}

const KINDS: [(&str, Kind); 4] = [
    ("MINIO_NOTIFY_WEBHOOK", Kind::Webhook),
    ("MINIO_NOTIFY_KAFKA", Kind::Kafka),
    ("MINIO_NOTIFY_NATS", Kind::Nats),
    ("MINIO_NOTIFY_AMQP", Kind::Amqp),
];

pub(super) fn apply(
    environment: &Environment<'_>,
    names: &[String],
    config: &mut NodeConfig,
    warnings: &mut Vec<String>,
) -> Result<(), ServerError> {
    for (prefix, kind) in KINDS {
        for target in Instance::all(environment, names, prefix, "ENABLE") {
            if !target.is_on("ENABLE")? {
                continue;
            }
            if kind == Kind::Nats && !target.is_on("JETSTREAM")? {
                warnings.push(format!(
                    "{} is ignored: it needs {}=on",
                    target.name("ENABLE"),
                    target.name("JETSTREAM")
                ));
                continue;
            }
            add_target(&mut config.events, kind, &target)?;
            if config.path.is_none() {
                // MinIO never refuses a write because a target is down.
                config.events.when_full = WhenFull::Drop;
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

fn add_target(events: &mut EventsSection, kind: Kind, target: &Instance<'_>) -> Result<(), ServerError> {
    // In an ARN, a target without an ID is called `_`.
    let id = target.id().unwrap_or("_");
    let url = match kind {
        Kind::Webhook => {
            events.tokens.extend(target.secret("AUTH_TOKEN").map(|token| (id.to_owned(), token)));
            target.http_url("ENDPOINT")?
        }
        Kind::Kafka => kafka_url(target)?,
        Kind::Nats => nats_url(target)?,
        Kind::Amqp => amqp_url(target)?,
    };
    match events.targets.insert(id.to_owned(), url) {
        None => Ok(()),
        Some(_) => Err(target.error("ENABLE", "another target has the same ID; give each its own")),
    }
}

fn kafka_url(target: &Instance<'_>) -> Result<String, ServerError> {
    let scheme = if target.is_on("TLS")? { "kafkas" } else { "kafka" };
    let brokers = target.list("BROKERS");
    let (first, others) =
        brokers.split_first().ok_or_else(|| target.error("BROKERS", "it is required, but not set"))?;
    let mut parameters: Vec<String> = others.iter().map(|host| format!("hosts={}", escape(host))).collect();
    let mut user = String::new();
    if target.is_on("SASL")? {
        user = user_part(&target.required("SASL_USERNAME")?, target.secret("SASL_PASSWORD").as_deref());
        let mechanism = match target.text("SASL_MECHANISM").map(|name| name.to_ascii_lowercase()).as_deref() {
            None | Some("plain") => "plain",
            Some("sha256") => "scram-sha-256",
            Some("sha512") => "scram-sha-512",
            Some(_) => return Err(target.error("SASL_MECHANISM", "it must be plain, sha256 or sha512")),
        };
        parameters.push(format!("sasl={mechanism}"));
    }
    Ok(format!("{scheme}://{user}{first}/{}?{}", escape(&target.required("TOPIC")?), parameters.join("&")))
}

fn nats_url(target: &Instance<'_>) -> Result<String, ServerError> {
    let scheme = if target.is_on("TLS")? { "tls" } else { "nats" };
    let user = match target.text("USERNAME") {
        Some(name) => user_part(&name, target.secret("PASSWORD").as_deref()),
        None => target.secret("TOKEN").map(|token| user_part(&token, None)).unwrap_or_default(),
    };
    Ok(format!("{scheme}://{user}{}/{}", target.required("ADDRESS")?, escape(&target.required("SUBJECT")?)))
}

fn amqp_url(target: &Instance<'_>) -> Result<String, ServerError> {
    let url = target.required("URL")?;
    if !url.starts_with("amqp://") && !url.starts_with("amqps://") {
        return Err(target.error("URL", "it must begin with amqps:// or amqp://"));
    }
    let separator = if url.contains('?') { '&' } else { '?' };
    let [exchange, key] =
        ["EXCHANGE", "ROUTING_KEY"].map(|key| escape(&target.text(key).unwrap_or_default()));
    // For MinIO, a final slash means the default virtual host.
    Ok(format!("{}{separator}exchange={exchange}&routing_key={key}", url.trim_end_matches('/')))
}

fn user_part(name: &str, password: Option<&str>) -> String {
    format!("{}:{}@", escape(name), escape(password.unwrap_or_default()))
}
