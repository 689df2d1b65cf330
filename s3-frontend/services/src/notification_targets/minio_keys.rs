//! Translates between the address of a target and MinIO's configuration keys, which are the same in
//! environment variables and in `mc admin config`.

use super::connection_string;
use super::url::{UrlParts, decoded};
use buckets_s3_core::outgoing::escape;
use buckets_s3_core::server::event_targets::TargetAddress;

/// SASL mechanisms, as pairs of MinIO's name and the name in a target URL.
const MECHANISMS: [(&str, &str); 3] =
    [("plain", "plain"), ("sha256", "scram-sha-256"), ("sha512", "scram-sha-512")];

const DEFAULT_FORMAT: &str = "namespace";

/// The MinIO settings of one target, looked up by lowercase key.
pub trait MinioKeys {
    /// An error that describes what is wrong with a key.
    type Error;
    /// Returns the value of `key`, or `None` if the value is empty or not set.
    fn text(&self, key: &str) -> Option<String>;
    /// Returns the value of `key` verbatim, because quotes may be part of a secret.
    fn secret(&self, key: &str) -> Option<String>;
    /// Returns the value of `key`, split at commas.
    fn list(&self, key: &str) -> Vec<String>;
    /// Whether the boolean setting `key` is set and enabled.
    fn is_on(&self, key: &str) -> Result<bool, Self::Error>;
    /// Builds an error for `key` with the message `what`.
    fn error(&self, key: &str, what: &str) -> Self::Error;
}

/// The type of service that receives a target's events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TargetKind {
    /// An HTTP endpoint that receives events as POST requests.
    Webhook,
    /// A Kafka topic.
    Kafka,
    /// A NATS subject that is stored by JetStream.
    Nats,
    /// An AMQP exchange.
    Amqp,
    /// A Redis hash or list.
    Redis,
    /// An MQTT topic.
    Mqtt,
    /// A PostgreSQL table.
    Postgres,
}

impl TargetKind {
    /// All kinds.
    pub const ALL: &[TargetKind] = &[
        TargetKind::Webhook,
        TargetKind::Kafka,
        TargetKind::Nats,
        TargetKind::Amqp,
        TargetKind::Redis,
        TargetKind::Mqtt,
        TargetKind::Postgres,
    ];

    /// Returns the name of this kind, as it appears in the last part of an ARN.
    pub fn name(self) -> &'static str {
        match self {
            TargetKind::Webhook => "webhook",
            TargetKind::Kafka => "kafka",
            TargetKind::Nats => "nats",
            TargetKind::Amqp => "amqp",
            TargetKind::Redis => "redis",
            TargetKind::Mqtt => "mqtt",
            TargetKind::Postgres => "postgresql",
        }
    }

    pub(crate) fn named(name: &str) -> Option<TargetKind> {
        TargetKind::ALL.iter().copied().find(|kind| kind.name() == name)
    }

    /// Returns `ID.KIND`, the name for a target of this kind whose ID is also used by a target of another
    /// kind.
    pub fn qualified_name(self, id: &str) -> String {
        format!("{id}.{}", self.name())
    }

    /// Returns the name of this kind's subsystem in `mc admin config`. The environment variables begin with
    /// `MINIO_` and that name in uppercase.
    pub fn subsystem(self) -> String {
        format!("notify_{}", if self == TargetKind::Postgres { "postgres" } else { self.name() })
    }

    pub(crate) fn of_url(url: &str) -> Option<TargetKind> {
        match UrlParts::parse(url).scheme.to_ascii_lowercase().as_str() {
            "http" | "https" => Some(TargetKind::Webhook),
            "kafka" | "kafkas" => Some(TargetKind::Kafka),
            "nats" | "tls" => Some(TargetKind::Nats),
            "amqp" | "amqps" => Some(TargetKind::Amqp),
            "redis" | "rediss" => Some(TargetKind::Redis),
            "mqtt" | "mqtts" => Some(TargetKind::Mqtt),
            "postgres" | "postgresql" => Some(TargetKind::Postgres),
            _ => None,
        }
    }

    /// Builds a target address from MinIO's keys. Only the keys that have an effect are read.
    pub fn address<K: MinioKeys>(self, keys: &K) -> Result<TargetAddress, K::Error> {
        Ok(match self {
            TargetKind::Webhook => {
                TargetAddress::new(url_in(keys, "endpoint", "http")?, keys.secret("auth_token"))
            }
            TargetKind::Kafka => TargetAddress::new(kafka_url(keys)?, None),
            TargetKind::Nats => TargetAddress::new(nats_url(keys)?, None),
            TargetKind::Amqp => TargetAddress::new(amqp_url(keys)?, None),
            TargetKind::Redis => TargetAddress::new(redis_url(keys)?, None),
            TargetKind::Mqtt => TargetAddress::new(mqtt_url(keys)?, None),
            TargetKind::Postgres => TargetAddress::new(postgres_url(keys)?, None),
        })
    }

    /// Converts an address into MinIO's keys and values, including secrets. The first key specifies where the
    /// receiver is.
    pub(crate) fn keys(self, address: &TargetAddress) -> Vec<(&'static str, String)> {
        let url = UrlParts::parse(&address.url);
        let (user, password) = url.user.split_once(':').unwrap_or((url.user, ""));
        let value = |name: &str| url.values(name).into_iter().next().unwrap_or_default();
        let value_or = |name: &str, default: &str| {
            url.values(name).into_iter().next().unwrap_or_else(|| default.to_owned())
        };
        match self {
            TargetKind::Webhook => vec![
                ("endpoint", address.url.clone()),
                ("auth_token", address.token.clone().unwrap_or_default()),
            ],
            TargetKind::Kafka => {
                let mechanism = MECHANISMS.iter().find(|(_, in_url)| *in_url == value("sasl"));
                vec![
                    ("brokers", url.hosts()),
                    ("topic", decoded(url.path.trim_matches('/'))),
                    ("tls", on_or_off(url.scheme.eq_ignore_ascii_case("kafkas"))),
                    ("sasl", on_or_off(!user.is_empty())),
                    ("sasl_username", decoded(user)),
                    ("sasl_password", decoded(password)),
                    ("sasl_mechanism", mechanism.map_or("plain", |(name, _)| *name).to_owned()),
                ]
            }
            TargetKind::Nats => vec![
                ("address", url.hosts()),
                ("subject", decoded(url.path.trim_matches('/'))),
                ("tls", on_or_off(url.scheme.eq_ignore_ascii_case("tls"))),
                ("username", decoded(if password.is_empty() { "" } else { user })),
                ("password", decoded(password)),
                ("token", decoded(if password.is_empty() { user } else { "" })),
                ("jetstream", on_or_off(true)),
            ],
            TargetKind::Amqp => vec![
                ("url", url.without(&["exchange", "routing_key"])),
                ("exchange", value("exchange")),
                ("routing_key", value("routing_key")),
            ],
            TargetKind::Redis => vec![
                ("address", url.host.to_owned()),
                ("key", value("key")),
                ("format", value_or("format", DEFAULT_FORMAT)),
                ("tls", on_or_off(url.scheme.eq_ignore_ascii_case("rediss"))),
                ("user", decoded(user)),
                ("password", decoded(password)),
            ],
            TargetKind::Mqtt => {
                let scheme = if url.scheme.eq_ignore_ascii_case("mqtts") { "ssl" } else { "tcp" };
                vec![
                    (
                        "broker",
                        if url.host.is_empty() { String::new() } else { format!("{scheme}://{}", url.host) },
                    ),
                    ("topic", value("topic")),
                    ("qos", value_or("qos", "0")),
                    ("username", decoded(user)),
                    ("password", decoded(password)),
                ]
            }
            TargetKind::Postgres => vec![
                (
                    "connection_string",
                    if url.host.is_empty() {
                        String::new()
                    } else {
                        url.without(&["table", "format", TargetAddress::LIBPQ_PARAMETER])
                    },
                ),
                ("table", value("table")),
                ("format", value_or("format", DEFAULT_FORMAT)),
            ],
        }
    }
}

pub(crate) fn on_or_off(is_on: bool) -> String {
    if is_on { "on" } else { "off" }.to_owned()
}

const REQUIRED: &str = "it is required, but not set";

fn required<K: MinioKeys>(keys: &K, key: &str) -> Result<String, K::Error> {
    keys.text(key).ok_or_else(|| keys.error(key, REQUIRED))
}

/// Returns the URL in `key`, which must use `scheme` or its TLS variant (`scheme` followed by `s`).
fn url_in<K: MinioKeys>(keys: &K, key: &str, scheme: &str) -> Result<String, K::Error> {
    let url = required(keys, key)?;
    if url.strip_prefix(scheme).is_some_and(|rest| rest.starts_with("://") || rest.starts_with("s://")) {
        Ok(url)
    } else {
        Err(keys.error(key, &format!("it must begin with {scheme}s:// or {scheme}://")))
    }
}

/// Returns the first host listed in `key`, and a `hosts=` URL parameter for each further host.
fn hosts_in<K: MinioKeys>(keys: &K, key: &str) -> Result<(String, Vec<String>), K::Error> {
    let mut hosts = keys.list(key).into_iter();
    let first = hosts.next().ok_or_else(|| keys.error(key, REQUIRED))?;
    Ok((first, hosts.map(|host| format!("hosts={}", escape(&host))).collect()))
}

fn kafka_url<K: MinioKeys>(keys: &K) -> Result<String, K::Error> {
    let scheme = if keys.is_on("tls")? { "kafkas" } else { "kafka" };
    let (host, mut parameters) = hosts_in(keys, "brokers")?;
    let mut user = String::new();
    if keys.is_on("sasl")? {
        user = user_part(&required(keys, "sasl_username")?, keys.secret("sasl_password"));
        let wanted = keys.text("sasl_mechanism").unwrap_or_else(|| "plain".to_owned());
        let mechanism = MECHANISMS.iter().find(|(name, _)| name.eq_ignore_ascii_case(&wanted));
        let (_, mechanism) =
            mechanism.ok_or_else(|| keys.error("sasl_mechanism", "it must be plain, sha256 or sha512"))?;
        parameters.push(format!("sasl={mechanism}"));
    }
    Ok(format!("{scheme}://{user}{host}/{}?{}", escape(&required(keys, "topic")?), parameters.join("&")))
}

fn nats_url<K: MinioKeys>(keys: &K) -> Result<String, K::Error> {
    if !keys.is_on("jetstream")? {
        let what = "NATS acknowledges events only if a stream stores the subject; create the stream, and add jetstream=on";
        return Err(keys.error("jetstream", what));
    }
    let scheme = if keys.is_on("tls")? { "tls" } else { "nats" };
    let user = match keys.text("username") {
        Some(name) => user_part(&name, keys.secret("password")),
        None => keys.secret("token").map(|token| user_part(&token, None)).unwrap_or_default(),
    };
    let (host, parameters) = hosts_in(keys, "address")?;
    let url =
        format!("{scheme}://{user}{host}/{}?{}", escape(&required(keys, "subject")?), parameters.join("&"));
    Ok(url.trim_end_matches('?').to_owned())
}

fn amqp_url<K: MinioKeys>(keys: &K) -> Result<String, K::Error> {
    let url = url_in(keys, "url", "amqp")?;
    let separator = if url.contains('?') { '&' } else { '?' };
    let [exchange, key] = ["exchange", "routing_key"].map(|key| escape(&keys.text(key).unwrap_or_default()));
    // In MinIO, a trailing slash means the default virtual host, so it is trimmed.
    Ok(format!("{}{separator}exchange={exchange}&routing_key={key}", url.trim_end_matches('/')))
}

fn redis_url<K: MinioKeys>(keys: &K) -> Result<String, K::Error> {
    let scheme = if keys.is_on("tls")? { "rediss" } else { "redis" };
    let host = required(keys, "address")?;
    if !is_host(&host) {
        return Err(keys.error("address", "it must be HOST:PORT"));
    }
    let key = escape(&required(keys, "key")?);
    Ok(format!("{scheme}://{}{host}?key={key}&format={}", optional_user(keys, "user"), format_in(keys)))
}

fn mqtt_url<K: MinioKeys>(keys: &K) -> Result<String, K::Error> {
    let broker = required(keys, "broker")?;
    let (scheme, authority) = broker.trim_end_matches('/').split_once("://").unwrap_or_default();
    let (login, host) = authority.rsplit_once('@').unwrap_or(("", authority));
    let scheme = match scheme {
        "tcp" | "mqtt" if is_host(host) => "mqtt",
        "ssl" | "tls" | "tcps" | "mqtts" if is_host(host) => "mqtts",
        _ => {
            return Err(keys.error(
                "broker",
                "it must be tcp://HOST:PORT or ssl://HOST:PORT; WebSocket is not supported",
            ));
        }
    };
    let topic = escape(&required(keys, "topic")?);
    let quality = keys.text("qos").map(|quality| format!("&qos={}", escape(&quality))).unwrap_or_default();
    let mut user = optional_user(keys, "username");
    // As at MinIO, the user name and the password in the URL take precedence over the keys.
    if !login.is_empty() {
        user = match login.split_once(':') {
            Some((name, password)) => user_part(&decoded(name), Some(decoded(password))),
            None => user_part(&decoded(login), keys.secret("password")),
        };
    }
    Ok(format!("{scheme}://{user}{host}?topic={topic}{quality}"))
}

fn postgres_url<K: MinioKeys>(keys: &K) -> Result<String, K::Error> {
    let text = required(keys, "connection_string")?;
    let url = connection_string::to_url(&text).map_err(|what| keys.error("connection_string", what))?;
    let separator = if url.contains('?') { '&' } else { '?' };
    // The table name is read verbatim, like a secret, because double quotes around the name preserve its
    // case.
    let table = keys.secret("table").ok_or_else(|| keys.error("table", REQUIRED))?;
    Ok(format!("{url}{separator}table={}&format={}", escape(&table), format_in(keys)))
}

/// Whether `text` is free of URL delimiters. Without this check, a password could end up in another part of
/// the URL.
fn is_host(text: &str) -> bool {
    !text.contains(['/', '?', '#', '@', ','])
}

fn format_in<K: MinioKeys>(keys: &K) -> String {
    escape(&keys.text("format").as_deref().unwrap_or(DEFAULT_FORMAT).to_ascii_lowercase())
}

/// Returns the `USER:PASSWORD@` part of a URL, or an empty string if neither the user name in `key` nor a
/// password is set.
fn optional_user<K: MinioKeys>(keys: &K, key: &str) -> String {
    match (keys.text(key), keys.secret("password")) {
        (None, None) => String::new(),
        (name, password) => user_part(&name.unwrap_or_default(), password),
    }
}

fn user_part(name: &str, password: Option<String>) -> String {
    format!("{}:{}@", escape(name), escape(&password.unwrap_or_default()))
}
