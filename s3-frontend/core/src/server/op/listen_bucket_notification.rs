//! `GET /BUCKET?events=EVENT&prefix=&suffix=`: the events of a bucket as they happen. An operation of MinIO, for `mc watch` and its SDKs.

use crate::protocol::s3::error::{Code, S3Result};
use crate::protocol::s3::notification::NotificationRule;
use crate::server::call::Call;
use crate::server::op::bucket_notification::{change_rules, is_sdk_of_minio};
use crate::server::response::{Response, ResponseBody, StreamedBody};
use crate::server::streams::event_stream::{EventStream, Listener};
use buckets_engine::api::{BucketInfo, FeedPosition};

pub(crate) async fn listen_bucket_notification(call: &Call<'_>) -> S3Result<Response> {
    if call.head.is_version_1_0() {
        return Err(Code::InvalidRequest.with_message("Listening needs HTTP/1.1."));
    }
    let bucket = call.allowed_bucket()?.info.clone();
    let events = call.target.query_pairs().filter(|(name, _)| *name == "events");
    let events = events.map(|(_, event)| event.to_owned()).collect();
    let (prefix, suffix) = (call.query("prefix"), call.query("suffix"));
    let listener = Listener {
        wanted: NotificationRule::of_listener(events, prefix, suffix, call.options.is_as_minio())?,
        with_requester: call.may_know_people(&bucket),
        wants_pings: call.target.has_query("ping"),
        needs_last_ping: call.options.is_as_minio() || is_sdk_of_minio(call),
    };
    let position = feed_end(call, &bucket).await?;
    let receiver = call.receiver(Some(bucket.clone()));
    let stream = EventStream::new(call.shared, receiver, bucket, listener, position);
    let stream = Box::new(stream.ok_or(Code::SlowDown)?);
    let mut head = call.start_response(200);
    head.header("Content-Type", "text/event-stream");
    Ok(Response { head, body: ResponseBody::Streamed(StreamedBody::Events(stream)) })
}

/// In MinIO, every bucket can be listened to. So the first listener of the owner's account switches the feed on.
async fn feed_end(call: &Call<'_>, bucket: &BucketInfo) -> S3Result<FeedPosition> {
    let store = call.allowed_store()?;
    if let Some(end) = store.feed_end(&bucket.name).await? {
        return Ok(end);
    }
    if !call.options.is_as_minio() || !call.is_of_owner(bucket) {
        return Err(Code::NoSuchConfiguration.with_message(
            "Live events need a change feed: add an EventBridgeConfiguration to the bucket's notifications.",
        ));
    }
    match change_rules(call, |rules| rules.has_feed = true).await {
        Err(error) if error.code != Code::OperationAborted => Err(error),
        // Another listener may have been faster. If it was somebody else, the client repeats its request.
        _ => Ok(store.feed_end(&bucket.name).await?.ok_or(Code::SlowDown)?),
    }
}
