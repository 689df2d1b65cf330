//! AMQP event target: `amqp://USER:PASSWORD@HOST:PORT/VHOST?exchange=NAME&routing_key=KEY`, or `amqps`.
//! Without an exchange, the routing key is the name of a queue.

use super::broker::Destination;
use super::notification::Notification;
use super::parameter;
use crate::trust;
use buckets_s3_core::server::Undelivered::{self, ForGood, ForNow};
use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use lapin::options::{BasicPublishOptions, ConfirmSelectOptions};
use lapin::tcp::OwnedTLSConfig;
use lapin::types::{AMQPValue, FieldTable};
use lapin::{BasicProperties, Channel, Confirmation, Connection, ConnectionProperties};
use reqwest::Url;
use std::collections::HashMap;
use tokio::sync::Mutex;
use xxhash_rust::xxh3::xxh3_128;

/// AMQP's delivery mode "persistent": the broker stores the message on disk.
const PERSISTENT: u8 = 2;
/// Maximum length of a name. AMQP encodes that length in one byte.
const NAME_BYTES_MAX: usize = 255;

pub(super) struct Exchange {
    url: String,
    name: String,
    routing_key: String,
}

impl std::fmt::Debug for Exchange {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "AMQP exchange {:?}, routing key {:?}", self.name, self.routing_key)
    }
}

impl Exchange {
    pub(super) fn new(url: &Url) -> Result<Exchange, String> {
        let name = parameter(url, "exchange");
        let routing_key = parameter(url, "routing_key");
        if name.is_none() && routing_key.is_none() {
            return Err("expected the parameter routing_key or exchange".to_owned());
        }
        let lengths = name.iter().chain(&routing_key).map(String::len);
        if lengths.chain([url.path().len()]).any(|bytes| bytes > NAME_BYTES_MAX) {
            return Err(format!(
                "expected a virtual host, an exchange and a routing key of up to {NAME_BYTES_MAX} bytes"
            ));
        }
        Ok(Exchange {
            url: url.to_string(),
            name: name.unwrap_or_default(),
            routing_key: routing_key.unwrap_or_default(),
        })
    }
}

/// A shared future that resolves to the broker's confirmation of a sent message.
type Answer = Shared<BoxFuture<'static, Result<(), Undelivered>>>;

pub(super) struct Publisher {
    /// The connection to the broker. It must stay open for `channel` to work.
    connection: Connection,
    channel: Channel,
    /// Messages that the broker has not confirmed yet, keyed by their hash. A broker that is short of memory
    /// or disk space blocks the connection, but still stores these messages later. A retry therefore waits
    /// for the pending confirmation instead of sending the message again. The map stays small, because no new
    /// messages are sent while the broker is blocked.
    unanswered: Mutex<HashMap<u128, Answer>>,
}

impl Exchange {
    fn send(&self, channel: Channel, document: String) -> Answer {
        let exchange = self.name.as_str().into();
        let key = self.routing_key.as_str().into();
        let send = async move {
            // With `mandatory`, the broker returns a message that reaches no queue instead of dropping it.
            let options = BasicPublishOptions { mandatory: true, ..BasicPublishOptions::default() };
            let properties = BasicProperties::default()
                .with_delivery_mode(PERSISTENT)
                .with_headers(headers(&Notification::parse(&document)?))
                .with_content_type("application/json".into());
            let failed = |error: lapin::Error| undelivered(error.to_string(), document.len());
            let sent = channel.basic_publish(exchange, key, options, document.as_bytes(), properties).await;
            match sent.map_err(failed)?.await.map_err(failed)? {
                Confirmation::Ack(None) => Ok(()),
                Confirmation::Ack(Some(_)) => {
                    Err(ForNow("the message is not routed to any queue".to_owned()))
                }
                Confirmation::Nack(_) | Confirmation::NotRequested => {
                    Err(ForNow("the broker refuses the message; is the queue full?".to_owned()))
                }
            }
        };
        send.boxed().shared()
    }
}

/// Builds the message headers, which an exchange of type `headers` uses for routing.
fn headers(event: &Notification) -> FieldTable {
    let mut headers = FieldTable::default();
    headers.insert("minio-bucket".into(), AMQPValue::LongString(event.bucket().into()));
    headers.insert("minio-event".into(), AMQPValue::LongString(event.event_name.as_str().into()));
    headers
}

/// Classifies a publish error as permanent or temporary. RabbitMQ closes the channel when a message is too
/// large, so all other messages in flight get the same error. The error text ends with the size limit, and
/// only a message above that limit fails permanently.
fn undelivered(error: String, message_bytes: usize) -> Undelivered {
    let limit = error.rsplit_once("max size ").and_then(|(_, limit)| limit.trim().parse::<usize>().ok());
    if limit.is_some_and(|limit| message_bytes > limit) { ForGood(error) } else { ForNow(error) }
}

impl Destination for Exchange {
    type Connection = Publisher;

    async fn connect(&self) -> Result<Publisher, String> {
        let tls = OwnedTLSConfig { identity: None, cert_chain: trust::added_as_pem() };
        let runtime = lapin::runtime::default_runtime().map_err(|error| error.to_string())?;
        let connection =
            Connection::connect_with_config(&self.url, ConnectionProperties::default(), tls, runtime).await;
        let connection = connection.map_err(|error| error.to_string())?;
        let channel = connection.create_channel().await.map_err(|error| error.to_string())?;
        let confirmed = channel.confirm_select(ConfirmSelectOptions::default()).await;
        confirmed.map_err(|error| error.to_string())?;
        Ok(Publisher { connection, channel, unanswered: Mutex::default() })
    }

    /// A connection that timed out is kept if the broker is blocked. A blocked broker is expected not to
    /// respond, and a connection that is dropped in that state would leak its thread.
    fn is_usable(&self, Publisher { connection, channel, .. }: &Publisher, is_silent: bool) -> bool {
        let is_connected = connection.status().connected() && channel.status().connected();
        is_connected && (!is_silent || connection.status().blocked())
    }

    async fn publish(&self, publisher: &Publisher, document: String) -> Result<(), Undelivered> {
        let Publisher { connection, channel, unanswered } = publisher;
        if connection.status().blocked() {
            return Err(ForNow(
                "the broker accepts no messages now, for lack of memory or disk space".to_owned(),
            ));
        }
        let hash = xxh3_128(document.as_bytes());
        let send = || self.send(channel.clone(), document);
        let answer = unanswered.lock().await.entry(hash).or_insert_with(send).clone();
        let answer = answer.await;
        unanswered.lock().await.remove(&hash);
        answer
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_message_that_is_too_large_is_set_aside() {
        let error = "PRECONDITION_FAILED - message size 2001 is larger than configured max size 2000";
        assert_eq!(undelivered(error.to_owned(), 2001), ForGood(error.to_owned()));
        assert_eq!(undelivered(error.to_owned(), 2000), ForNow(error.to_owned()));
        assert_eq!(undelivered("closed".to_owned(), 2001), ForNow("closed".to_owned()));
    }
}
