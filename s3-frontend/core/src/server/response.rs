//! The response to one request. An operation creates the response, and the connection sends it.

use crate::protocol::date::DateText;
use crate::protocol::http::head::Head;
use crate::protocol::http::response::ResponseHead;
use crate::protocol::s3::error::{Code, S3Error};
use crate::server::Shared;
use crate::server::streams::event_stream::EventStream;
use crate::server::streams::gzip::GzipStream;
use crate::server::streams::live_requests::RequestStream;
use crate::server::streams::select::SelectStream;
use crate::server::streams::tar::TarFile;
use crate::server::streams::zip::ZipStream;
use buckets_engine::api::{BodyBlock, ObjectError};
use buckets_engine::object::get::BodyStream;
use futures::future::{Either, select};
use std::borrow::Cow;
use std::cell::Cell;
use std::net::{IpAddr, SocketAddr};
use std::pin::pin;

/// When and how a request arrived, and the values needed to start its response.
pub struct RequestContext<'a> {
    pub request_id: &'a str,
    /// Identifies this node in `x-amz-id-2`.
    pub host_id: &'a str,
    /// When the request arrived, in Unix milliseconds. `date` holds the same time as text.
    pub unix_ms: u64,
    pub date: DateText<29>,
    /// The connection's buffer for response heads. Starting a response takes the buffer out of the cell.
    pub buffer: &'a Cell<Vec<u8>>,
    /// Whether the client's connection counts as encrypted. Behind a trusted proxy, this follows
    /// `X-Forwarded-Proto`.
    pub is_encrypted: bool,
    /// The TLS version of the connection, such as `1.3`. Behind a proxy, it describes the connection from the
    /// proxy.
    pub tls_version: Option<&'static str>,
    /// The address of the client, if it is known. Behind a trusted proxy, the address comes from
    /// `X-Forwarded-For`.
    pub client: Option<SocketAddr>,
    /// The sender of the request, if the sender is a proxy that is not trusted. `client` is then that proxy.
    pub untrusted_proxy: Option<IpAddr>,
}

impl RequestContext<'_> {
    /// Returns the address of the client as policies see it, or `None` if that address is unknown.
    pub fn known_client(&self) -> Option<SocketAddr> {
        if self.untrusted_proxy.is_some() { None } else { self.client }
    }

    /// When the request came, in Unix seconds.
    pub fn unix_seconds(&self) -> i64 {
        i64::try_from(self.unix_ms / 1000).unwrap_or(i64::MAX)
    }

    pub fn start_response(&self, status: u16) -> ResponseHead {
        let mut head = ResponseHead::start(self.buffer.take(), status, &self.date);
        head.header("x-amz-request-id", self.request_id);
        head.header("x-amz-id-2", self.host_id);
        head
    }
}

/// A response without the headers that the connection adds.
pub struct Response {
    pub head: ResponseHead,
    pub body: ResponseBody,
}

impl Response {
    /// A response with a document. `head` may already have headers.
    pub fn document(mut head: ResponseHead, content_type: &str, document: impl Into<Vec<u8>>) -> Response {
        head.header("Content-Type", content_type);
        Response { head, body: ResponseBody::Bytes(document.into()) }
    }

    /// Whether the client finds the end of the body only by the end of the connection. HTTP/1.0 has no other way
    /// to send a body of unknown length.
    pub(super) fn ends_with_connection(&self, request: &Head) -> bool {
        request.is_version_1_0() && matches!(self.body, ResponseBody::Streamed(_))
    }

    /// Returns the memory held by the response's document, or by the object's list of parts, which can have
    /// 10,000 entries. The memory for an object's data has a separate limit.
    pub(super) fn held_bytes(&self) -> usize {
        match &self.body {
            ResponseBody::Bytes(document) => document.capacity(),
            ResponseBody::Blocks { rest: Some(rest), .. } => rest.list_bytes(),
            _ => 0,
        }
    }
}

pub enum ResponseBody {
    /// No bytes: `Content-Length: 0`.
    Empty,
    /// No body and no `Content-Length`. Used for the statuses 204 and 304, and for a HEAD of a compressed
    /// page, whose length is unknown.
    NoContent,
    /// The response to a HEAD, with the length that the body of a GET would have.
    HeadOnly(u64),
    /// A document.
    Bytes(Vec<u8>),
    /// A file that is embedded in the program.
    File(Cow<'static, [u8]>),
    /// A body that is generated while it is sent, so its length is not known in advance.
    Streamed(StreamedBody),
    /// The data of an object. The first block has already been read, and a later failure can only close the
    /// connection. `rest` is `None` if `first` is the whole body and no memory is reserved for it.
    Blocks { length: u64, first: BodyBlock, rest: Option<Box<BodyStream>> },
}

/// A body that is generated while it is sent.
pub enum StreamedBody {
    /// Objects as a tar file.
    Tar(Box<TarFile>),
    /// Objects as a zip file.
    Zip(Box<ZipStream>),
    /// A website page or an object, compressed with gzip.
    Gzip(Box<GzipStream>),
    /// The events of a bucket, for as long as the client listens.
    Events(Box<EventStream>),
    /// A live trace of all clients' requests, or other lines of output, for as long as an administrator
    /// watches.
    Requests(Box<RequestStream>),
    /// The result of an S3 Select query.
    Select(Box<SelectStream>),
}

impl StreamedBody {
    /// Returns the next block, which is never empty, or `None` at the end.
    pub(crate) async fn next(&mut self, shared: &Shared) -> Result<Option<BodyBlock>, ObjectError> {
        match self {
            StreamedBody::Tar(archive) => archive.next(shared).await,
            StreamedBody::Zip(archive) => archive.next(shared).await,
            StreamedBody::Gzip(page) => page.next().await,
            StreamedBody::Events(stream) => Ok(stream.next(shared).await),
            StreamedBody::Requests(stream) => Ok(stream.next(shared).await),
            StreamedBody::Select(stream) => Ok(stream.next(shared).await),
        }
    }

    /// Generates the next block while the future `sent` writes the previous block, and returns both results.
    pub(crate) async fn next_beside<T>(
        &mut self,
        shared: &Shared,
        sent: impl Future<Output = T>,
    ) -> (T, Result<Option<BodyBlock>, ObjectError>) {
        let mut sent = pin!(sent);
        let next = match select(&mut sent, pin!(self.next(shared))).await {
            Either::Left((result, next)) => return (result, next.await),
            Either::Right((next, _)) => next,
        };
        match self {
            StreamedBody::Select(stream) => (stream.wait_for_client(shared, sent).await, next),
            _ => (sent.await, next),
        }
    }

    /// Returns whether the stream is open-ended, lasting for as long as the client listens.
    pub(crate) fn is_live(&self) -> bool {
        matches!(self, StreamedBody::Events(_) | StreamedBody::Requests(_))
    }
}

/// The response for an error.
pub(crate) fn error_response(context: &RequestContext<'_>, error: &S3Error, resource: &str) -> Response {
    let document = error.to_xml(resource, context.request_id, context.host_id);
    Response::document(error_head(context, error), "application/xml", document)
}

/// Starts the response for an error.
pub(crate) fn error_head(context: &RequestContext<'_>, error: &S3Error) -> ResponseHead {
    let mut head = context.start_response(error.code.status());
    for (name, value) in &error.headers {
        head.header(name, value);
    }
    if matches!(error.code, Code::SlowDown | Code::ServiceUnavailable) {
        head.header("Retry-After", "1");
    }
    head
}
