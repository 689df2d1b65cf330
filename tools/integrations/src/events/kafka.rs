//! `kafka://USER:PASSWORD@HOST:PORT/TOPIC`, or `kafkas` with TLS.
//!
//! Events of one object go to one partition, so that they stay in order.

use super::broker::Destination;
use super::{check_parameters, hosts, last_part, parameter, user};
use reqwest::Url;
use rskafka::chrono::{DateTime, Utc};
use rskafka::client::partition::{Compression, PartitionClient, UnknownTopicHandling};
use rskafka::client::{Client, ClientBuilder, Credentials, SaslConfig};
use rskafka::record::Record;
use rustls::ClientConfig;
use rustls_platform_verifier::ConfigVerifierExt;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};
use tokio::sync::OnceCell;
use xxhash_rust::xxh3::xxh3_64;

const PORT: u16 = 9092;

pub(super) struct Topic {
    name: String,
    brokers: Vec<String>,
    has_tls: bool,
    sasl: Option<SaslConfig>,
}

impl std::fmt::Debug for Topic {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "Kafka topic {}", self.name)
    }
}

impl Topic {
    pub(super) fn new(url: &Url) -> Result<Topic, String> {
        check_parameters(url, &["hosts", "sasl"])?;
        let credentials = user(url).map(|(name, password)| Credentials::new(name, password));
        let sasl = match parameter(url, "sasl").as_deref() {
            None | Some("plain") => credentials.map(SaslConfig::Plain),
            Some("scram-sha-256") => credentials.map(SaslConfig::ScramSha256),
            Some("scram-sha-512") => credentials.map(SaslConfig::ScramSha512),
            Some(_) => return Err("sasl: expected plain, scram-sha-256 or scram-sha-512".to_owned()),
        };
        Ok(Topic {
            name: last_part(url, "a topic")?,
            brokers: hosts(url, PORT)?,
            has_tls: url.scheme() == "kafkas",
            sasl,
        })
    }

    async fn client(&self) -> Result<Client, String> {
        let mut builder = ClientBuilder::new(self.brokers.clone()).client_id("buckets");
        if self.has_tls {
            let config = ClientConfig::with_platform_verifier().map_err(|error| error.to_string())?;
            builder = builder.tls_config(Arc::new(config));
        }
        if let Some(sasl) = &self.sasl {
            builder = builder.sasl_config(sasl.clone());
        }
        builder.build().await.map_err(|error| error.to_string())
    }
}

fn now() -> DateTime<Utc> {
    let since_1970 = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    DateTime::from_timestamp_millis(since_1970.as_millis() as i64).unwrap_or_default()
}

/// The field of a notification with the bucket and the key.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Notification {
    key: String,
}

/// The partitions of a topic. Each is connected when its first event comes: all at once could take longer than an event may.
pub(super) struct Partitions {
    client: Client,
    /// Their numbers.
    all: Vec<(i32, OnceCell<PartitionClient>)>,
}

impl Destination for Topic {
    type Connection = Partitions;

    async fn connect(&self) -> Result<Partitions, String> {
        let client = self.client().await?;
        let topics = client.list_topics().await.map_err(|error| error.to_string())?;
        let topic = topics.into_iter().find(|topic| topic.name == self.name);
        let numbers = topic.ok_or("the topic does not exist")?.partitions.into_iter();
        Ok(Partitions { client, all: numbers.map(|number| (number, OnceCell::new())).collect() })
    }

    async fn publish(&self, Partitions { client, all }: &Partitions, document: String) -> Result<(), String> {
        let Notification { key } = serde_json::from_str(&document).map_err(|error| error.to_string())?;
        let partition = xxh3_64(key.as_bytes()) % all.len().max(1) as u64;
        let (number, connection) = all.get(partition as usize).ok_or("the topic has no partitions")?;
        let connect = || client.partition_client(&self.name, *number, UnknownTopicHandling::Error);
        let partition = connection.get_or_try_init(connect).await.map_err(|error| error.to_string())?;
        let record = Record {
            key: Some(key.into_bytes()),
            value: Some(document.into_bytes()),
            headers: BTreeMap::new(),
            timestamp: now(),
        };
        // Acknowledged by all replicas that are in sync.
        let produced = partition.produce(vec![record], Compression::NoCompression).await;
        produced.map(drop).map_err(|error| error.to_string())
    }
}
