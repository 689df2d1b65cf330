//! Streaming responses, which send lines of JSON until the source has no more lines, the client disconnects
//! or loses permission, or the time limit for streams is reached.
//!
//! What must hold: `mc` prints the strings in these lines verbatim, so every line is escaped with [`shown`].

use super::answer::{Answer, MinioResult, Refusal};
use crate::terminal_text::shown;
use buckets_s3_core::protocol::json::to_json;
use buckets_s3_core::protocol::s3::error::{Code, S3Error};
use buckets_s3_core::server::call::Call;
use buckets_s3_core::server::streams::live_requests::{LineSource, RequestStream};
use serde_json::{Value, json};
use std::time::Duration;

/// The maximum age of the cached deployment state that all watching clients share.
pub(super) const STATE_AGE_MAX: Duration = Duration::from_secs(2);
pub(super) const INTERRUPTED: &str =
    "Watching ends after an hour, and when your permissions change. Run the command again.";

pub(super) fn answer(call: &Call<'_>, source: impl LineSource + 'static) -> MinioResult {
    let stream = RequestStream::of(&call.live_streams.of_requests, call.receiver(None), Box::new(source));
    Ok(Answer::Requests(Box::new(stream.ok_or_else(|| S3Error::from(Code::SlowDown))?)))
}

pub(super) fn push(lines: &mut Vec<u8>, line: &Value) {
    lines.extend(to_json(&shown(line)));
    lines.push(b'\n');
}

/// Makes the refusal of a stream visible to `mc`. MinIO's Go library, and therefore `mc`, discards the error
/// body for some streams. Such clients receive the refusal as the only line of the stream, formatted by
/// `line_of` so that they still fail. Other clients receive a normal error response.
pub(super) fn with_visible_refusal(
    call: &Call<'_>,
    answer: MinioResult,
    line_of: fn(&str) -> Value,
) -> MinioResult {
    let drops_errors = call.header("user-agent").is_some_and(|agent| agent.contains("madmin-go/"));
    answer.or_else(|refusal: Refusal| {
        if !drops_errors {
            return Err(refusal);
        }
        call.note_details(|| json!({ "refused": refusal.message() }));
        Ok(Answer::json(&shown(&line_of(refusal.message()))))
    })
}

/// Returns the request's `Host` header, which serves as the name of a node that has no name of its own.
pub(super) fn host(call: &Call<'_>) -> String {
    call.header("host").unwrap_or_default().to_owned()
}
