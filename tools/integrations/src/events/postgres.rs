//! PostgreSQL event target:
//! `postgres://USER:PASSWORD@HOST:PORT/DATABASE?table=TABLE&format=FORMAT&sslmode=MODE`. The table has the
//! same columns as with MinIO.
//!
//! What must hold:
//! - The name of the table is always quoted, and the parts of an event are always passed as parameters.
//! - Each event is written in its own explicit transaction. A statement that was abandoned while it waited
//!   for a lock is therefore never committed, and cannot overwrite a later event.
//! - No session-level setting is changed, because a connection pooler may hand the session to other clients.

use super::broker::Destination;
use super::format::{Change, Format, entry};
use super::notification::Notification;
use super::stream::{self, Stream};
use super::{TIMEOUT, host, parameter, user};
use crate::trust;
use crate::url::{decoded, required_parameter};
use buckets_s3_core::server::Undelivered::{self, ForGood, ForNow};
use buckets_s3_core::server::event_targets::TargetAddress;
use futures::FutureExt;
use futures::future::{RemoteHandle, try_join};
use reqwest::Url;
use std::error::Error as _;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::Mutex;
use tokio::time::timeout;
use tokio_postgres::config::SslMode;
use tokio_postgres::error::SqlState;
use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{Client, Config, Error, NoTls};

const PORT: u16 = 5432;
const PARAMETERS: [&str; 6] =
    ["table", "format", "sslmode", "search_path", "application_name", TargetAddress::LIBPQ_PARAMETER];
/// PostgreSQL's `SSLRequest` message, which consists of its length and a request code.
const TLS_REQUEST: [u8; 8] = [0, 0, 0, 8, 0x04, 0xd2, 0x16, 0x2f];
/// The server-side time limit for a statement. It is shorter than the client's timeout, so that the server
/// cancels a statement first. Otherwise each retry would leave another server process waiting for the same
/// lock.
const STATEMENT_TIMEOUT: Duration = TIMEOUT.saturating_sub(Duration::from_secs(2));

/// How a connection is protected.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Transport {
    Plain,
    UnverifiedTls,
    /// The certificate must come from a trusted CA, but may name another host.
    TlsWithTrustedCa,
    VerifiedTls,
}

/// Returns the transports to try for the URL's `sslmode`. See
/// <https://www.postgresql.org/docs/current/libpq-ssl.html#LIBPQ-SSL-PROTECTION>.
fn transports(url: &Url) -> Result<&'static [Transport], String> {
    let has_libpq_modes = match parameter(url, TargetAddress::LIBPQ_PARAMETER).as_deref() {
        Some("true") => true,
        None | Some("false") => false,
        Some(_) => return Err(format!("{}: expected true or false", TargetAddress::LIBPQ_PARAMETER)),
    };
    Ok(match parameter(url, "sslmode").as_deref() {
        Some("disable") => &[Transport::Plain],
        Some("allow") => &[Transport::Plain, Transport::UnverifiedTls],
        Some("prefer") => &[Transport::UnverifiedTls, Transport::Plain],
        Some("require") if has_libpq_modes => &[Transport::UnverifiedTls],
        Some("verify-ca") if has_libpq_modes => &[Transport::TlsWithTrustedCa],
        None | Some("require" | "verify-ca" | "verify-full") => &[Transport::VerifiedTls],
        Some(_) => {
            return Err(
                "sslmode: expected disable, allow, prefer, require, verify-ca or verify-full".to_owned()
            );
        }
    })
}

pub(super) struct Table {
    /// The table's name as a quoted SQL identifier.
    name: String,
    format: Format,
    server: String,
    /// The transports to try, in order.
    transports: &'static [Transport],
    login: Config,
}

impl std::fmt::Debug for Table {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "PostgreSQL table {}", self.name)
    }
}

impl Table {
    pub(super) fn new(url: &Url) -> Result<Table, String> {
        if url.query_pairs().any(|(name, _)| !PARAMETERS.contains(&&*name)) {
            return Err(format!("expected no other parameters than {}", PARAMETERS.join(", ")));
        }
        Ok(Table {
            name: quoted(&required_parameter(url, "table")?)?,
            format: Format::from_url(url)?,
            server: host(url, PORT)?,
            transports: transports(url)?,
            login: login(url)?,
        })
    }

    async fn open(&self, transport: Transport) -> io::Result<Box<dyn Stream>> {
        let mut plain = stream::open(&self.server, None).await?;
        let config = match transport {
            Transport::Plain => return Ok(plain),
            Transport::UnverifiedTls => trust::unverified_client_config(),
            Transport::TlsWithTrustedCa => trust::client_config_for_any_host(),
            Transport::VerifiedTls => trust::client_config(None),
        };
        let connector = Arc::new(config.map_err(io::Error::other)?).into();
        plain.write_all(&TLS_REQUEST).await?;
        if plain.read_u8().await? != b'S' {
            return Err(io::Error::other(
                "the server has no TLS; to connect without TLS, set sslmode=disable",
            ));
        }
        stream::begin_tls(plain, &self.server, &connector).await.map_err(|error| {
            io::Error::new(error.kind(), format!("{error}; sslmode decides which certificates are accepted"))
        })
    }

    async fn connect_with(&self, transport: Transport) -> Result<Connection, String> {
        let stream = self.open(transport).await.map_err(|error| error.to_string())?;
        let (client, task) = self.login.connect_raw(stream, NoTls).await.map_err(|error| reason(&error))?;
        let (task, handle) = task.remote_handle();
        tokio::spawn(task);
        Ok(Connection { client: Mutex::new(client), _task: handle })
    }

    /// Tries each transport in order, and returns the first connection on which the server accepts the login.
    async fn sign_in(&self) -> Result<(Connection, Transport), String> {
        let mut failures = Vec::new();
        for &transport in self.transports {
            match self.connect_with(transport).await {
                Ok(connection) => return Ok((connection, transport)),
                Err(why) => failures.push(why),
            }
        }
        failures.dedup();
        Err(failures.join("; then "))
    }

    async fn create_if_missing(&self, client: &Client) -> Result<(), Error> {
        // Check for the table first, because `CREATE TABLE IF NOT EXISTS` requires the right to create tables
        // even if the table exists.
        let query = "SELECT 1 WHERE to_regclass($1) IS NULL";
        if client.query_typed(query, &[(&self.name, Type::TEXT)]).await?.is_empty() {
            return Ok(());
        }
        let columns = match self.format {
            Format::Namespace => "key varchar PRIMARY KEY, value jsonb",
            Format::Access => "event_time timestamptz NOT NULL, event_data jsonb",
        };
        client.batch_execute(&format!("CREATE TABLE IF NOT EXISTS {} ({columns})", self.name)).await
    }

    /// The statement for an event, and its parameters.
    fn statement(&self, event: &Notification) -> (String, Vec<String>) {
        let table = &self.name;
        match self.format.change(event) {
            Change::Set => (
                format!(
                    "INSERT INTO {table} (key, value) VALUES ($1, $2::jsonb) ON CONFLICT (key) DO UPDATE SET value = excluded.value"
                ),
                vec![event.key.clone(), entry(event)],
            ),
            Change::Remove => (format!("DELETE FROM {table} WHERE key = $1"), vec![event.key.clone()]),
            Change::Append => (
                format!("INSERT INTO {table} (event_time, event_data) VALUES ($1::timestamptz, $2::jsonb)"),
                vec![event.time().to_owned(), entry(event)],
            ),
        }
    }

    async fn commit(&self, client: &mut Client, event: &Notification) -> Result<(), Error> {
        let (statement, texts) = self.statement(event);
        let parameters = Vec::from_iter(texts.iter().map(|text| (text as &(dyn ToSql + Sync), Type::TEXT)));
        let limit = format!("SET LOCAL statement_timeout = {}", STATEMENT_TIMEOUT.as_millis());
        let transaction = client.transaction().await?;
        try_join(transaction.batch_execute(&limit), transaction.execute_typed(&statement, &parameters))
            .await?;
        transaction.commit().await
    }
}

fn login(url: &Url) -> Result<Config, String> {
    let (name, password) = user(url).ok_or("expected a user before the host")?;
    let mut login = Config::new();
    // TLS is disabled in the driver, because `open` has already set up TLS on the stream where it is wanted.
    login.ssl_mode(SslMode::Disable).user(name).password(password);
    login.application_name(parameter(url, "application_name").unwrap_or_else(|| "buckets".to_owned()));
    let database = url.path().trim_start_matches('/');
    if !database.is_empty() {
        login.dbname(decoded(database));
    }
    if let Some(schemas) = parameter(url, "search_path") {
        // The server splits the `options` parameter at unescaped white space, so every character of the
        // schema list is escaped with a backslash.
        let escaped = String::from_iter(schemas.chars().flat_map(|letter| ['\\', letter]));
        login.options(format!("-c search_path={escaped}"));
    }
    Ok(login)
}

/// Returns the table name as a quoted SQL identifier. As in SQL, the name is folded to lower case unless it
/// is in double quotes, so that a table created by MinIO is found.
fn quoted(table: &str) -> Result<String, String> {
    let name = match table.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) {
        Some(exact) => exact.replace("\"\"", "\""),
        None if table.contains('.') => {
            return Err("table: expected a name without a dot; search_path chooses the schema".to_owned());
        }
        None => table.to_ascii_lowercase(),
    };
    if name.is_empty() || name.contains('\0') {
        return Err("table: expected a name".to_owned());
    }
    Ok(format!("\"{}\"", name.replace('"', "\"\"")))
}

/// Returns a descriptive message for a driver error. The error's own text only names the kind of error.
fn reason(error: &Error) -> String {
    match (error.as_db_error(), error.source()) {
        (Some(refusal), _) => refusal.message().to_owned(),
        (None, Some(source)) => format!("{error}: {source}"),
        (None, None) => error.to_string(),
    }
}

fn undelivered(error: Error) -> Undelivered {
    // An encoding error is permanent: the key or the metadata contains a character that the database cannot
    // store, such as NUL.
    let of_text = [SqlState::CHARACTER_NOT_IN_REPERTOIRE, SqlState::UNTRANSLATABLE_CHARACTER];
    if error.code().is_some_and(|code| of_text.contains(code)) {
        ForGood(reason(&error))
    } else {
        ForNow(reason(&error))
    }
}

pub(super) struct Connection {
    client: Mutex<Client>,
    /// Handle of the task that drives the connection. Dropping it closes the socket, even if the server does
    /// not respond.
    _task: RemoteHandle<Result<(), Error>>,
}

impl Destination for Table {
    type Connection = Connection;

    const TURN_TIMEOUT: Duration = Duration::from_secs(4);

    async fn connect(&self) -> Result<Connection, String> {
        let (mut connection, transport) = self.sign_in().await?;
        self.create_if_missing(connection.client.get_mut()).await.map_err(|error| reason(&error))?;
        if transport == Transport::UnverifiedTls {
            tracing::warn!(
                server = self.server,
                "the certificate of PostgreSQL is not verified; to verify it, set sslmode=verify-full"
            );
        }
        Ok(connection)
    }

    async fn publish(&self, connection: &Connection, document: String) -> Result<(), Undelivered> {
        let event = Notification::parse(&document)?;
        if self.format.leaves_out(&event) {
            return Ok(());
        }
        let slow = |_| ForNow("the database is slow, or the table is locked".to_owned());
        let mut client = timeout(Self::TURN_TIMEOUT, connection.client.lock()).await.map_err(slow)?;
        self.commit(&mut client, &event).await.map_err(undelivered)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_a_table_is_one_identifier() {
        for (table, expected) in [
            ("MyEvents", r#""myevents""#),
            (r#""My.Events""#, r#""My.Events""#),
            (r#""a""b""#, r#""a""b""#),
            (r#""a"; select "b""#, r#""a""; select ""b""#),
            ("\"", r#""""""#),
        ] {
            assert_eq!(quoted(table).unwrap(), expected);
        }
        for table in ["public.events", "\"\"", "a\0"] {
            assert!(quoted(table).is_err(), "{table}");
        }
    }
}
