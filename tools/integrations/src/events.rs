//! `[events]`: the targets of bucket events, which are webhooks, message brokers and databases.
//!
//! What must hold: an event counts as delivered only when the target has acknowledged it. A delivery fails
//! permanently, which sets the event aside, only if the target cannot store that particular message.

mod amqp;
mod broker;
mod format;
mod kafka;
mod mqtt;
mod nats;
mod notification;
mod postgres;
mod redis;
mod stream;

use crate::IntegrationsError;
use crate::start_pool;
use crate::url::{check_parameters, check_user, last_part, parameter, user};
use crate::webhook::{Endpoint, PostError};
use amqp::Exchange;
use broker::Broker;
use buckets_s3_core::server::event_targets::TargetAddress;
use buckets_s3_core::server::{Delivered, EventTarget, EventTargets, Undelivered};
use kafka::Topic;
use nats::Subject;
use reqwest::Url;
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};

/// Time limit for connecting to a broker, and for publishing one message. For publishing, the destination's
/// `TURN_TIMEOUT` is added to it.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The connections to a stored target (one added at run time) are closed once they have been idle for at
/// least this long, because the target may have been removed. The check runs at the same interval.
const IDLE_MAX: Duration = Duration::from_secs(600);
const SCHEMES: &str =
    "https, http, kafka, kafkas, nats, tls, amqp, amqps, redis, rediss, mqtt, mqtts, postgres or discard";

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct EventsSection {
    /// If 100,000 events of a partition wait for a target: `refuse` writes, or `drop` new events.
    /// The variable `BUCKETS_EVENTS_WHEN_FULL` takes precedence. Default: `"refuse"`.
    pub when_full: WhenFull,
    /// URLs of webhooks, message brokers and databases by the names that notification rules use.
    /// Example: `{ orders = "https://orders.example.com/hook" }`.
    pub targets: BTreeMap<String, String>,
    /// Tokens for the `Authorization` header of webhooks, by target name. Example: `{ orders = "..." }`.
    pub tokens: BTreeMap<String, String>,
    /// The targets that buckets of other accounts than the default one may use, too. Example: `["orders"]`.
    pub shared: BTreeSet<String>,
}

/// What happens if too many events wait for a target.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum WhenFull {
    /// Writes to the bucket are refused, so that no event is lost.
    #[default]
    Refuse,
    /// New events are dropped and counted.
    Drop,
}

#[derive(Clone, Debug)]
enum Target {
    Webhook(Arc<Endpoint>),
    Kafka(Arc<Broker<Topic>>),
    Nats(Arc<Broker<Subject>>),
    Amqp(Arc<Broker<Exchange>>),
    Redis(Arc<Broker<redis::Key>>),
    Mqtt(Arc<Broker<mqtt::Topic>>),
    Postgres(Arc<Broker<postgres::Table>>),
    /// Acknowledges every event without sending it. Used to clear the events that are queued for a target
    /// that is gone.
    Discard,
}

impl Target {
    fn new(setting: &str, text: &str, token: Option<&str>) -> Result<Target, IntegrationsError> {
        let url = Url::parse(text).ok();
        let wrong = |what: &str| IntegrationsError(format!("{setting}: {what}"));
        let url = url.ok_or_else(|| wrong("expected a URL"))?;
        // Only the URLs of brokers and databases are checked for a misplaced user name or password. A
        // webhook's path may have any form, and no error message shows a webhook's URL.
        if !matches!(url.scheme(), "http" | "https") {
            check_user(&url).map_err(|what| wrong(&what))?;
        }
        let target = match url.scheme() {
            "http" | "https" => Endpoint::new(url)
                .and_then(|endpoint| endpoint.with_token(token))
                .map(|endpoint| Target::Webhook(Arc::new(endpoint))),
            _ if token.is_some() => Err("a token is only for webhooks".to_owned()),
            "kafka" | "kafkas" => Topic::new(&url).map(|topic| Target::Kafka(Broker::new(topic))),
            "nats" | "tls" => Subject::new(&url).map(|subject| Target::Nats(Broker::new(subject))),
            "amqp" | "amqps" => Exchange::new(&url).map(|exchange| Target::Amqp(Broker::new(exchange))),
            "redis" | "rediss" => redis::Key::new(&url).map(|key| Target::Redis(Broker::new(key))),
            "mqtt" | "mqtts" => mqtt::Topic::new(&url).map(|topic| Target::Mqtt(Broker::new(topic))),
            "postgres" | "postgresql" => {
                postgres::Table::new(&url).map(|table| Target::Postgres(Broker::new(table)))
            }
            "discard" => Ok(Target::Discard),
            _ => Err(format!("expected {SCHEMES}")),
        };
        target.map_err(|what| wrong(&what))
    }

    fn at(address: &TargetAddress) -> Result<Target, String> {
        Target::new("the target is not valid", &address.url, address.token.as_deref())
            .map_err(|error| error.0)
    }

    /// Fails unless the target acknowledges the document.
    async fn deliver(self, document: String) -> Result<(), Undelivered> {
        match self {
            Target::Webhook(endpoint) => {
                endpoint.post("application/json", document.into_bytes()).await.map_err(|error| match error {
                    PostError::Failed(why) => Undelivered::ForNow(why),
                    // Web frameworks answer 422 to every request while the receiver has a bug.
                    PostError::Unprocessable => Undelivered::ForNow(error.to_string()),
                    PostError::TooLong(_) => Undelivered::ForGood(error.to_string()),
                })
            }
            Target::Kafka(topic) => topic.publish(document).await,
            Target::Nats(subject) => subject.publish(document).await,
            Target::Amqp(exchange) => exchange.publish(document).await,
            Target::Redis(key) => key.publish(document).await,
            Target::Mqtt(topic) => topic.publish(document).await,
            Target::Postgres(table) => table.publish(document).await,
            Target::Discard => Ok(()),
        }
    }
}

/// Validates the address of an event target without contacting the target. An error describes what is wrong.
pub fn check_event_target(address: &TargetAddress) -> Result<(), String> {
    Target::at(address).map(drop)
}

#[derive(Debug)]
struct OpenTarget {
    address: TargetAddress,
    target: Target,
    last_use: Instant,
}

/// Cache of recently used stored targets (those added at run time), keyed by name.
#[derive(Debug, Default)]
struct OpenTargets(Mutex<BTreeMap<String, OpenTarget>>);

impl OpenTargets {
    async fn get(&self, name: String, address: TargetAddress) -> Result<Target, String> {
        let mut all = self.0.lock().await;
        let target = match all.get(&name) {
            Some(open) if open.address == address => open.target.clone(),
            _ => Target::at(&address)?,
        };
        all.insert(name, OpenTarget { address, target: target.clone(), last_use: Instant::now() });
        Ok(target)
    }

    async fn close_idle(self: Arc<Self>) {
        loop {
            sleep(IDLE_MAX).await;
            self.0.lock().await.retain(|_, open| open.last_use.elapsed() < IDLE_MAX);
        }
    }
}

#[derive(Debug)]
struct Targets {
    runtime: Handle,
    /// The targets from the configuration, keyed by name.
    all: BTreeMap<String, (Target, TargetAddress)>,
    shared: BTreeSet<String>,
    stored: Arc<OpenTargets>,
}

impl EventsSection {
    /// Validates the target URLs and starts the delivery threads. The threads start even if no target is
    /// configured, because targets may be added later. The targets do not have to be reachable yet.
    pub fn start(&self) -> Result<Option<Arc<dyn EventTargets>>, IntegrationsError> {
        if let Some(name) = self.tokens.keys().find(|name| !self.targets.contains_key(*name)) {
            return Err(IntegrationsError(format!("events.tokens: events.targets has no {name:?}")));
        }
        let parse = |(name, text): (&String, &String)| {
            let target = Target::new(
                &format!("events.targets.{name}"),
                text,
                self.tokens.get(name).map(String::as_str),
            )?;
            let is_name = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
            if name.is_empty() || !name.bytes().all(is_name) {
                let what = "events.targets: a name must consist of letters, digits, `-`, `_` and `.`";
                return Err(IntegrationsError(format!("{what} (found {name:?})")));
            }
            Ok((name.clone(), (target, TargetAddress::new(text.clone(), self.tokens.get(name).cloned()))))
        };
        let all = self.targets.iter().map(parse).collect::<Result<_, _>>()?;
        let shared = self.shared.clone();
        let runtime = start_pool("events")?;
        let stored = Arc::<OpenTargets>::default();
        runtime.spawn(stored.clone().close_idle());
        Ok(Some(Arc::new(Targets { runtime, all, shared, stored })))
    }
}

impl EventTargets for Targets {
    fn has(&self, name: &str) -> bool {
        self.all.contains_key(name)
    }

    fn is_shared(&self, name: &str) -> bool {
        self.shared.contains(name)
    }

    fn list(&self) -> Vec<EventTarget> {
        let listed = |(name, (target, _)): (&String, &(Target, TargetAddress))| {
            let (kind, has_token) = match target {
                Target::Webhook(endpoint) => ("webhook", endpoint.has_token()),
                Target::Kafka(_) => ("kafka", false),
                Target::Nats(_) => ("nats", false),
                Target::Amqp(_) => ("amqp", false),
                Target::Redis(_) => ("redis", false),
                Target::Mqtt(_) => ("mqtt", false),
                Target::Postgres(_) => ("postgresql", false),
                Target::Discard => ("discard", false),
            };
            EventTarget { name: name.clone(), kind: kind.to_owned(), has_token }
        };
        self.all.iter().map(listed).collect()
    }

    /// Calls `answer` with an error unless the target acknowledges the document.
    fn deliver(&self, name: &str, document: String, answer: Box<dyn FnOnce(Delivered) + Send>) {
        let Some(target) = self.all.get(name).map(|(target, _)| target.clone()) else {
            return answer(Err(Undelivered::ForNow("there is no such target".to_owned())));
        };
        self.runtime.spawn(async move { answer(target.deliver(document).await) });
    }

    fn address(&self, name: &str) -> Option<TargetAddress> {
        self.all.get(name).map(|(_, address)| address.clone())
    }

    fn check(&self, address: TargetAddress, answer: Box<dyn FnOnce(Result<(), String>) + Send>) {
        // Creating a webhook's client may read the trusted certificates. A core must not block on that, so
        // the check runs on the event threads.
        self.runtime.spawn(async move { answer(check_event_target(&address)) });
    }

    fn deliver_to(
        &self,
        name: &str,
        address: TargetAddress,
        document: String,
        answer: Box<dyn FnOnce(Delivered) + Send>,
    ) {
        let stored = self.stored.clone();
        let name = name.to_owned();
        self.runtime.spawn(async move {
            answer(match stored.get(name, address).await {
                Ok(target) => target.deliver(document).await,
                Err(why) => Err(Undelivered::ForNow(why)),
            });
        });
    }
}

/// `HOST:PORT` of the URL.
fn host(url: &Url, default_port: u16) -> Result<String, String> {
    let name = url.host_str().filter(|host| !host.is_empty()).ok_or("expected a host")?;
    Ok(format!("{name}:{}", url.port().unwrap_or(default_port)))
}

/// Returns the URL's own `HOST:PORT`, followed by the addresses in its comma-separated `hosts` parameter.
fn hosts(url: &Url, default_port: u16) -> Result<Vec<String>, String> {
    let mut hosts = vec![host(url, default_port)?];
    for (_, more) in url.query_pairs().filter(|(name, _)| name == "hosts") {
        hosts.extend(
            more.split(',').map(|host| {
                if host.contains(':') { host.to_owned() } else { format!("{host}:{default_port}") }
            }),
        );
    }
    Ok(hosts)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_name_targets() {
        for (url, expected) in [
            ("https://orders.example.com/hook", Ok("Webhook")),
            (
                "kafka://user:secret@broker1:9092/photos?hosts=broker2,broker3:9093&sasl=scram-sha-512",
                Ok("Kafka"),
            ),
            ("kafka://broker1:9092", Err("expected a topic after the host")),
            ("kafka://broker1/photos?sasl=none", Err("expected plain, scram-sha-256 or scram-sha-512")),
            ("kafka://user:secret@broker1/photos?tls=true", Err("no other parameters than hosts and sasl")),
            ("nats://nats/photos?token=secret", Err("no other parameters than hosts;")),
            ("nats://nats.example.com/photos.events", Ok("Nats")),
            ("nats://nats.example.com/", Err("expected a subject after the host")),
            ("amqps://user:secret@rabbit/vhost?routing_key=photos", Ok("Amqp")),
            ("amqp://rabbit/vhost", Err("expected the parameter routing_key or exchange")),
            ("discard:", Ok("Discard")),
            ("mysql://localhost/events", Err("expected https, http, kafka")),
            ("rediss://:secret@cache?key=photos&format=access", Ok("Redis")),
            ("redis://cache/1?key=photos", Err("expected only parameters")),
            ("redis://cache?key=", Err("expected the parameter key")),
            ("redis://cache?key=photos&format=secret", Err("expected namespace or access")),
            ("mqtts://user:secret@broker?topic=a/b&qos=2", Ok("Mqtt")),
            ("mqtt://broker?topic=a/%23", Err("without +, #")),
            ("mqtt://broker?topic=a&qos=3", Err("expected 0, 1 or 2")),
            ("mqtt://:secret@broker?topic=a", Err("expected a user")),
            ("postgresql://user:secret@db/shop?table=events&sslmode=verify-full", Ok("Postgres")),
            ("postgres://db/shop?table=events", Err("expected a user")),
            ("postgres://user@db?table=events&password=secret", Err("no other parameters than table,")),
            ("postgres://user@db?table=events&sslmode=prefer", Ok("Postgres")),
            ("postgres://user@db?table=events&sslmode=on", Err("expected disable, allow")),
            ("orders", Err("expected a URL")),
            ("https://orders.example.com/@team/hook", Ok("Webhook")),
            ("amqp://rabbit/vhost?routing_key=a@b", Ok("Amqp")),
            ("kafka:user:secret@broker1/photos", Err("expected SCHEME://")),
            ("nats:/user:secret@nats/photos", Err("expected SCHEME://")),
            ("nats://user:/secret@nats", Err("expected SCHEME://")),
            ("nats://secret/a#b@nats/photos", Err("expected SCHEME://")),
            ("nats://secret/a?b@nats/photos", Err("expected SCHEME://")),
            ("amqp:user:secret@rabbit/vhost?routing_key=photos", Err("expected SCHEME://")),
            ("kafka://broker1/user:secret/photos", Err("expected a topic after the host")),
            ("kafka://broker1/photos?sasl=plain:secret", Err("expected plain")),
            ("secret:4222/photos", Err("expected https, http, kafka")),
        ] {
            match (Target::new("events.targets.a", url, None), expected) {
                (Ok(target), Ok(expected)) => {
                    let text = format!("{target:?}");
                    assert!(text.starts_with(expected) && !text.contains("secret"), "{text}");
                }
                (Err(error), Err(expected)) => {
                    let error = error.to_string();
                    assert!(error.starts_with("events.targets.a: ") && error.contains(expected), "{error}");
                    assert!(!error.contains("secret"), "{error}");
                }
                (found, expected) => panic!("{url}: {found:?}, expected {expected:?}"),
            }
        }
    }

    #[test]
    fn further_hosts_have_the_default_port() {
        let url = Url::parse("kafka://broker1/photos?hosts=broker2,broker3:9093").unwrap();
        assert_eq!(hosts(&url, 9092).unwrap(), ["broker1:9092", "broker2:9092", "broker3:9093"]);
    }
}
