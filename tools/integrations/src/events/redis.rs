//! Redis event target: `redis://USER:PASSWORD@HOST:PORT?key=KEY&format=FORMAT`, or `rediss` with TLS. The
//! Redis key holds a hash for the format `namespace`, and a list for the format `access`.

use super::broker::Destination;
use super::format::{Change, Format, entry};
use super::notification::Notification;
use super::{check_parameters, host, stream};
use crate::url::{check_no_path, decoded, required_parameter};
use buckets_s3_core::server::Undelivered::{self, ForNow};
use futures::FutureExt;
use futures::future::RemoteHandle;
use redis::aio::MultiplexedConnection;
use redis::{AsyncConnectionConfig, RedisConnectionInfo, cmd};
use reqwest::Url;
use serde_json::json;

const PORT: u16 = 6379;

pub(super) struct Key {
    name: String,
    format: Format,
    server: String,
    has_tls: bool,
    login: RedisConnectionInfo,
}

impl std::fmt::Debug for Key {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "Redis key {:?}", self.name)
    }
}

impl Key {
    pub(super) fn new(url: &Url) -> Result<Key, String> {
        check_parameters(url, &["key", "format"])?;
        check_no_path(url)?;
        let mut login = RedisConnectionInfo::default().set_skip_set_lib_name();
        if !url.username().is_empty() {
            // Set an empty password, because without any password the client would not authenticate and would
            // remain the default user.
            login = login.set_username(decoded(url.username())).set_password("");
        }
        if let Some(password) = url.password() {
            login = login.set_password(decoded(password));
        }
        Ok(Key {
            name: required_parameter(url, "key")?,
            format: Format::from_url(url)?,
            server: host(url, PORT)?,
            has_tls: url.scheme() == "rediss",
            login,
        })
    }
}

pub(super) struct Connection {
    commands: MultiplexedConnection,
    /// Handle of the task that drives the connection. Dropping it closes the socket, even if the server does
    /// not respond.
    _task: RemoteHandle<()>,
}

impl Destination for Key {
    type Connection = Connection;

    async fn connect(&self) -> Result<Connection, String> {
        let tls = self.has_tls.then(stream::connector).transpose()?;
        let stream = stream::open(&self.server, tls.as_ref()).await.map_err(|error| error.to_string())?;
        // Disable the Redis client's own response timeout, which is only half a second. `Broker` applies its
        // own timeout.
        let config = AsyncConnectionConfig::new().set_response_timeout(None);
        let connected = MultiplexedConnection::new_with_config(&self.login, stream, config).await;
        let (commands, task) = connected.map_err(|error| error.to_string())?;
        let (task, handle) = task.remote_handle();
        tokio::spawn(task);
        Ok(Connection { commands, _task: handle })
    }

    async fn publish(&self, connection: &Connection, document: String) -> Result<(), Undelivered> {
        let event = Notification::parse(&document)?;
        if self.format.leaves_out(&event) {
            return Ok(());
        }
        let (name, arguments) = match self.format.change(&event) {
            Change::Set => ("HSET", vec![event.key.clone(), entry(&event)]),
            Change::Remove => ("HDEL", vec![event.key]),
            Change::Append => {
                ("RPUSH", vec![json!([{ "Event": event.records, "EventTime": event.time() }]).to_string()])
            }
        };
        let mut commands = connection.commands.clone();
        let done = cmd(name).arg(&self.name).arg(arguments).exec_async(&mut commands).await;
        done.map_err(|error| ForNow(error.to_string()))
    }
}
