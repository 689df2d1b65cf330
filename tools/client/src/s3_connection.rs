//! One connection to an S3 server that is reused for many requests, for example by backups, migrations and
//! tests.
//!
//! What must hold:
//! - Bodies are not part of the signature, so that the client spends little CPU time on them.
//! - A connection is only reused if its last response was read completely.
//! - A request also opens a new connection if the server has closed the old one, if the request is redirected
//!   to another server, or if the last response began more than `IDLE_MAX` ago.

use crate::client::{AdminClient, Payload, S3Request};
use crate::connection::{Connection, Response};
use crate::error::AdminClientError;
use crate::stream::ClientStream;
use buckets_s3_core::transcoding::{Negotiation, decompress_document};
use std::io;
use std::time::{Duration, Instant};

/// A body below this size is sent in one write together with the request head.
const SHORT_BODY_BYTES_MAX: usize = 256 << 10;
const ERROR_BYTES_MAX: usize = 1 << 20;
/// A connection is not reused if its last response began longer ago than this, because firewalls drop idle
/// connections without notifying either end.
const IDLE_MAX: Duration = Duration::from_secs(15);

/// A body that is being read.
pub trait BodyBlocks {
    /// Returns the next bytes of the body, or an empty slice at its end.
    fn next_block(&mut self) -> Result<&[u8], AdminClientError>;

    /// The error for a body that is not as expected.
    fn invalid(&self, what: String) -> AdminClientError;
}

pub struct S3Connection<'a> {
    client: &'a AdminClient,
    open: Option<OpenConnection>,
}

struct OpenConnection {
    /// The server's address, as `host:port`.
    address: String,
    connection: Connection<ClientStream>,
    answered_at: Instant,
}

impl OpenConnection {
    fn can_send_to(&self, address: &str) -> bool {
        self.address == address
            && self.connection.is_ready()
            && self.answered_at.elapsed() < IDLE_MAX
            && self.connection.stream().is_silent()
    }
}

impl<'a> S3Connection<'a> {
    /// Creates the connection lazily: the socket is only opened by the first request.
    pub fn new(client: &'a AdminClient) -> S3Connection<'a> {
        S3Connection { client, open: None }
    }

    /// Makes the next request connect again.
    pub fn close(&mut self) {
        self.open = None;
    }

    /// Sends a signed request, discards the response body, and returns the body's stated length. `path` must
    /// already be URL-escaped.
    pub fn send(&mut self, method: &str, path: &str, body: &[u8]) -> Result<u64, AdminClientError> {
        let answer = self.begin(&S3Request { method, path, body, ..S3Request::default() })?;
        while !self.next_block()?.is_empty() {}
        Ok(answer.length)
    }

    /// Sends a signed request, and returns the response with its body.
    pub fn exchange(&mut self, request: &S3Request<'_>) -> Result<Response, AdminClientError> {
        let client = self.client;
        let answer = self.begin(request)?;
        let body = self.reading().body(usize::MAX).map_err(|error| client.broken(error))?;
        Ok(Response { body, ..answer })
    }

    /// Sends a signed request, and returns the response without reading its body. [`S3Connection::forward`]
    /// can stream that body into another request.
    pub fn begin(&mut self, request: &S3Request<'_>) -> Result<Response, AdminClientError> {
        let S3Request { path, body, .. } = *request;
        self.client.follow(path, |client, path| {
            let head = client.head(&S3Request { path, ..*request }, Payload::Unsigned(body.len() as u64));
            self.with_connection(client, |connection| {
                send_and_begin(connection, head, body).map_err(|error| client.broken(error))
            })
        })
    }

    /// Like `begin`, but for a GET or HEAD of an object that must arrive exactly as it is stored, without
    /// being compressed or decompressed in transit. `expected_bytes` is the length of the body, if known.
    pub fn begin_as_stored(
        &mut self,
        request: &S3Request<'_>,
        expected_bytes: Option<u64>,
    ) -> Result<Response, AdminClientError> {
        let mut negotiation = Negotiation::default();
        loop {
            let mut headers = request.headers.to_vec();
            headers.push(("accept-encoding", negotiation.accept_encoding()));
            let attempt = S3Request { headers: &headers, ..*request };
            let answer =
                if request.method == "HEAD" { self.exchange(&attempt)? } else { self.begin(&attempt)? };
            if negotiation.accepts(|name| answer.header(name), expected_bytes) {
                return Ok(answer);
            }
        }
    }

    /// Sends a signed request whose body is streamed from `source`. The request is only completed if `source`
    /// yields exactly `length` bytes. `pass` is called with the length of each block before the block is
    /// sent, and aborts the request if it returns an error.
    pub fn forward(
        &mut self,
        request: &S3Request<'_>,
        source: &mut impl BodyBlocks,
        length: u64,
        pass: impl Fn(usize) -> io::Result<()>,
    ) -> Result<Response, AdminClientError> {
        let client = self.client;
        self.with_connection(client, |connection| {
            // The last bytes of the request are held back in `end` until `source` has confirmed the end of
            // its body. A short request is held back as a whole, and so takes only one write.
            let is_short = length < SHORT_BODY_BYTES_MAX as u64;
            let mut end = client.head(request, Payload::Unsigned(length));
            let mut sent = if is_short { Ok(()) } else { connection.send(&std::mem::take(&mut end)) };
            let mut left = length;
            while sent.is_ok() {
                let block = source.next_block()?;
                if block.is_empty() && left == 0 {
                    sent = connection.send(&end);
                    break;
                }
                let rest = if block.is_empty() { None } else { left.checked_sub(block.len() as u64) };
                let Some(rest) = rest else {
                    return Err(source.invalid(format!("its body does not have {length} bytes")));
                };
                left = rest;
                pass(block.len()).map_err(|error| client.broken(error))?;
                if is_short || left == 0 {
                    end.extend_from_slice(block);
                } else {
                    sent = connection.send(block);
                }
            }
            // The response is read even if sending failed: a server may refuse a request before it has the
            // whole body, and close the connection.
            match (connection.response(false, ERROR_BYTES_MAX), sent) {
                (Ok(answer), _) if answer.status >= 300 => Err(client.refusal(answer.status, &answer.body)),
                (_, Err(error)) | (Err(error), Ok(())) => Err(client.broken(error)),
                (Ok(answer), Ok(())) => Ok(answer),
            }
        })
    }

    /// Runs `send` on a new or reused connection to the server of `client`. The connection is closed after an
    /// error, because the request may have been sent only in part.
    fn with_connection(
        &mut self,
        client: &AdminClient,
        send: impl FnOnce(&mut Connection<ClientStream>) -> Result<Response, AdminClientError>,
    ) -> Result<Response, AdminClientError> {
        let mut connection = match self.open.take().filter(|open| open.can_send_to(client.address())) {
            Some(open) => open.connection,
            None => client.connect()?,
        };
        let answer = send(&mut connection)?;
        let address = client.address().to_owned();
        self.open = Some(OpenConnection { address, connection, answered_at: Instant::now() });
        Ok(answer)
    }

    /// The connection of the response that [`S3Connection::begin`] has returned.
    fn reading(&mut self) -> &mut Connection<ClientStream> {
        let Some(open) = &mut self.open else { unreachable!("a body is read after its head") };
        &mut open.connection
    }
}

/// The body of the response that [`S3Connection::begin`] has returned.
impl BodyBlocks for S3Connection<'_> {
    fn next_block(&mut self) -> Result<&[u8], AdminClientError> {
        let client = self.client;
        self.reading().block().map_err(|error| client.broken(error))
    }

    fn invalid(&self, what: String) -> AdminClientError {
        self.client.answer(what)
    }
}

/// Sends a request, and reads the head of its response. For an error response, the body is read too.
fn send_and_begin(
    connection: &mut Connection<ClientStream>,
    mut head: Vec<u8>,
    body: &[u8],
) -> io::Result<Response> {
    let sent = if body.len() < SHORT_BODY_BYTES_MAX {
        head.extend_from_slice(body);
        connection.send(&head)
    } else {
        connection.send(&head).and_then(|()| connection.send(body))
    };
    let refusal = match sent {
        Ok(()) => match connection.head(head.starts_with(b"HEAD "))? {
            answer if answer.status < 300 => return Ok(answer),
            refusal => Response { body: connection.body(ERROR_BYTES_MAX)?, ..refusal },
        },
        Err(error) => connection.early_refusal(error, ERROR_BYTES_MAX)?,
    };
    let document =
        decompress_document(refusal.header("content-encoding"), &refusal.body, ERROR_BYTES_MAX as u64);
    Ok(Response { body: document.unwrap_or(refusal.body), ..refusal })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::credentials::Credentials;
    use std::io::{Read, Write};
    use std::net::TcpListener;

    const EMPTY: &str = "HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n";

    fn client_of(listener: &TcpListener) -> AdminClient {
        let credentials = Credentials { access_key: "key".to_owned(), secret_key: "secret".to_owned() };
        AdminClient::new(&listener.local_addr().unwrap().to_string(), credentials, "us-east-1").unwrap()
    }

    /// Reads the head of a request, and sends `response`.
    fn answer(stream: &mut (impl Read + Write), response: &str) {
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") {
            let mut byte = [0];
            stream.read_exact(&mut byte).unwrap();
            head.extend(byte);
        }
        stream.write_all(response.as_bytes()).unwrap();
    }

    #[test]
    fn a_connection_is_used_again_until_the_server_closes_it() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let client = client_of(&listener);
        std::thread::spawn(move || {
            for requests in [2, 1] {
                let mut socket = listener.accept().unwrap().0;
                for _ in 0..requests {
                    answer(&mut socket, EMPTY);
                }
            }
        });
        let mut connection = S3Connection::new(&client);
        for _ in 0..2 {
            connection.send("GET", "/b/k", b"").unwrap();
        }
        // Waits until the server has closed the connection.
        assert_eq!(connection.reading().stream().socket().peek(&mut [0]).unwrap(), 0);
        connection.send("GET", "/b/k", b"").unwrap();
    }

    #[test]
    fn a_connection_that_was_idle_for_long_is_replaced() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let client = client_of(&listener);
        std::thread::spawn(move || {
            // The first connection stays open, but answers no second request.
            let mut dropped = listener.accept().unwrap().0;
            answer(&mut dropped, EMPTY);
            answer(&mut listener.accept().unwrap().0, EMPTY);
        });
        let mut connection = S3Connection::new(&client);
        connection.send("GET", "/b/k", b"").unwrap();
        connection.open.as_mut().unwrap().answered_at -= IDLE_MAX;
        connection.send("GET", "/b/k", b"").unwrap();
    }

    /// The error of a PUT that is too large for the buffers of the sockets. The server answers its head, and closes the connection.
    fn error_of_early_answer(response: &'static str, is_https: bool) -> AdminClientError {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let made = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
        let mut client = client_of(&listener);
        if is_https {
            client = client.pinned_to(made.cert.der()).unwrap();
        }
        let certificate = made.cert.pem();
        let key = made.signing_key.serialize_pem();
        let served = buckets_tls::ServedCertificates::new(&[(certificate.as_bytes(), key.as_bytes())]);
        let tls = rustls::ServerConnection::new(served.unwrap().config()).unwrap();
        std::thread::spawn(move || {
            let mut socket = listener.accept().unwrap().0;
            // Closing discards what the socket has not sent yet.
            socket.set_nodelay(true).unwrap();
            if is_https {
                answer(&mut rustls::StreamOwned::new(tls, socket), response);
            } else {
                answer(&mut socket, response);
            }
        });
        S3Connection::new(&client).send("PUT", "/b/k", &vec![0; 64 << 20]).unwrap_err()
    }

    #[test]
    fn a_refusal_that_arrives_before_the_body_is_sent_is_the_error() {
        let full =
            "HTTP/1.1 403 Forbidden\r\ncontent-length: 41\r\n\r\n<Error><Code>QuotaExceeded</Code></Error>";
        for is_https in [false, true] {
            let error = error_of_early_answer(full, is_https);
            assert!(error.to_string().contains("403 QuotaExceeded"), "{error}");
        }
    }

    #[test]
    fn a_body_that_was_not_sent_to_its_end_is_no_success() {
        for is_https in [false, true] {
            let error = error_of_early_answer(EMPTY, is_https);
            assert!(matches!(error, AdminClientError::Exchange { .. }), "{error}");
        }
    }
}
