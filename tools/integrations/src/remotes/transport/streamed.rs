//! Sends a request whose body is streamed while it is still being read. Such a request cannot be retried.
//!
//! What must hold: if the body ends early, the connection closes before the announced length has been sent,
//! so the store discards the body.

use super::{Response, Transport, broken};
use crate::remotes::failure::Failure;
use buckets_client_protocol::Element;
use buckets_engine::api::StreamedBody;
use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use object_store::client::{HttpError, HttpErrorKind, HttpRequest};
use reqwest::header::CONTENT_LENGTH;
use std::pin::{Pin, pin};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

/// How long a store may go without accepting more of the body or responding. The limit is generous because
/// socket buffers hold several megabytes, and no progress is visible while a slow store drains them.
const STALL_TIMEOUT: Duration = Duration::from_secs(90);
const STALL_CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The overall timeout of a streamed request. It is very long because the uploading client sets the pace, and
/// the front end aborts a body that arrives too slowly.
const TIMEOUT: Duration = Duration::from_secs(6 * 24 * 3600);
/// Reading of a response stops after this many bytes. The response to a streamed PUT is either empty or an
/// error document.
const ANSWER_BYTES_MAX: usize = 64 << 10;

struct Pieces {
    body: Arc<StreamedBody>,
    left: u64,
    /// The time at which the request began to wait for the store, or `None` while the request is waiting for
    /// the next piece of the body.
    waits_since: Arc<Mutex<Option<Instant>>>,
}

impl Transport {
    /// Sends `request` with a streamed body. `request` must not have a body yet, and its signature must not
    /// cover the content length.
    pub(in crate::remotes) async fn stream(
        &self,
        request: HttpRequest,
        body: Arc<StreamedBody>,
    ) -> Result<Response, Failure> {
        let (mut head, _) = request.into_parts();
        head.headers.insert(CONTENT_LENGTH, body.length.into());
        let waits_since = Arc::new(Mutex::new(Some(Instant::now())));
        let pieces = Pieces { left: body.length, body, waits_since: waits_since.clone() };
        let request = self.1.request(head.method, head.uri.to_string()).headers(head.headers);
        let mut answer = pin!(exchange(request.timeout(TIMEOUT).body(reqwest::Body::wrap(pieces))));
        loop {
            if let Ok(answer) = tokio::time::timeout(STALL_CHECK_INTERVAL, &mut answer).await {
                return answer;
            }
            let since = *waits_since.lock().unwrap_or_else(PoisonError::into_inner);
            if since.is_some_and(|since| since.elapsed() > STALL_TIMEOUT) {
                return Err(Failure::unavailable("it does not answer in time"));
            }
        }
    }
}

async fn exchange(request: reqwest::RequestBuilder) -> Result<Response, Failure> {
    let failed = |error: reqwest::Error| {
        let kind = if error.is_connect() { HttpErrorKind::Connect } else { HttpErrorKind::Unknown };
        broken(HttpError::new(kind, error.without_url()))
    };
    let mut response = request.send().await.map_err(failed)?;
    let mut body = Vec::new();
    while body.len() < ANSWER_BYTES_MAX
        && let Some(block) = response.chunk().await.map_err(failed)?
    {
        body.extend_from_slice(&block);
    }
    if response.status().is_success() {
        return Ok(Response { headers: response.headers().clone(), body: body.into() });
    }
    let error = Element::parse(&body).unwrap_or_default();
    Err(Failure::refused(response.status().as_u16(), error.text_of("Code").unwrap_or_default()))
}

impl Body for Pieces {
    type Data = Bytes;
    type Error = &'static str;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        if self.left == 0 {
            return Poll::Ready(None);
        }
        let polled = self.body.poll_piece(context);
        *self.waits_since.lock().unwrap_or_else(PoisonError::into_inner) =
            polled.is_ready().then(Instant::now);
        polled.map(|piece| {
            self.left -= piece.as_ref().map_or(0, Bytes::len) as u64;
            Some(piece.map(Frame::data).ok_or("the body has ended early"))
        })
    }

    fn is_end_stream(&self) -> bool {
        self.left == 0
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.left)
    }
}
