//! `GET /BUCKET?events=EVENT&prefix=&suffix=` streams the events of a bucket as they happen. It is a MinIO
//! operation, used by `mc watch` and MinIO's SDKs. Without a bucket, it covers all buckets of the account
//! that the caller may listen to.

use crate::protocol::s3::error::{Code, S3Result};
use crate::protocol::s3::names::Resource;
use crate::protocol::s3::notification::NotificationRule;
use crate::server::call::Call;
use crate::server::op::bucket_notification::{change_rules, is_sdk_of_minio};
use crate::server::response::{Response, ResponseBody, StreamedBody};
use crate::server::streams::event_stream::{AllBuckets, EventStream, Feed, Listener};
use buckets_engine::api::{BucketInfo, FeedPosition};

/// The maximum number of buckets for a request that listens to all buckets, since it reads the change feed of
/// each.
const BUCKETS_MAX: usize = 100;

pub(crate) async fn listen_bucket_notification(call: &Call<'_>) -> S3Result<Response> {
    let events = call.target.query_pairs().filter(|(name, _)| *name == "events");
    let events = events.map(|(_, event)| event.to_owned()).collect();
    let prefix = call.query("prefix");
    let suffix = call.query("suffix");
    let listener = Listener {
        wanted: NotificationRule::of_listener(events, prefix, suffix, call.options.is_as_minio())?,
        wants_pings: call.target.has_query("ping"),
        needs_last_ping: call.options.is_as_minio() || is_sdk_of_minio(call),
    };
    let stream = if call.bucket().is_empty() {
        Box::pin(listen_to_all(call, listener)).await?
    } else {
        let owner = call.allowed_bucket()?.info.owner;
        EventStream::new(call.shared, owner, listener, vec![open_feed(call).await?], None)
    };
    let stream = Box::new(stream.ok_or(Code::SlowDown)?);
    let mut head = call.start_response(200);
    head.header("Content-Type", "text/event-stream");
    Ok(Response { head, body: ResponseBody::Streamed(StreamedBody::Events(stream)) })
}

async fn listen_to_all(call: &Call<'_>, listener: Listener) -> S3Result<Option<EventStream>> {
    // `mc mirror --watch` requests `s3:Bucket*` events, which do not exist here. Without an error, it would
    // silently miss new buckets and their first objects.
    if call.target.query_pairs().any(|(name, event)| name == "events" && event.starts_with("s3:Bucket")) {
        return Err(Code::NotImplemented.with_message(
            "There are no events for created and removed buckets. Watch or mirror each bucket by its name.",
        ));
    }
    let owner = call.account();
    let mut buckets = call.store.buckets().await?;
    buckets.retain(|bucket| bucket.owner == owner);
    if buckets.len() > BUCKETS_MAX {
        let message = format!("The account has more than {BUCKETS_MAX} buckets. Name the bucket to watch.");
        return Err(Code::InvalidRequest.with_message(message));
    }
    let ids = buckets.iter().map(|bucket| bucket.id).collect();
    // A gateway bucket cannot have a feed.
    buckets.retain(|bucket| bucket.settings.gateway().is_none());
    let mut feeds = Vec::new();
    for bucket in &buckets {
        let call = Call { resource: Resource::Bucket(&bucket.name), caller: call.caller.clone(), ..*call };
        let opened = async {
            call.authorize().await?;
            open_feed(&call).await
        };
        match opened.await {
            Ok(feed) => feeds.push(feed),
            Err(error) if matches!(error.code, Code::AccessDenied | Code::NoSuchBucket) => {}
            Err(error) => return Err(error.code.with_message(format!("{}: {}", bucket.name, error.message))),
        }
    }
    if feeds.is_empty() && !buckets.is_empty() {
        return Err(
            Code::AccessDenied.with_message("Listening needs s3:ListenBucketNotification for a bucket.")
        );
    }
    let all = AllBuckets { receiver: call.receiver(None), ids };
    Ok(EventStream::new(call.shared, owner, listener, feeds, Some(all)))
}

/// Opens the change feed of the authorized bucket at its current end.
async fn open_feed(call: &Call<'_>) -> S3Result<Feed> {
    let bucket = call.allowed_bucket()?.info.clone();
    Ok(Feed {
        position: feed_end(call, &bucket).await?,
        receiver: call.receiver(Some(bucket.clone())),
        with_requester: call.may_know_people(&bucket),
        bucket,
    })
}

/// Returns the current end of the bucket's change feed. In MinIO every bucket can be listened to, so in MinIO
/// compatibility mode the first listener from the owner's account switches the feed on.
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
        // A conflict may mean that another listener has just enabled the feed. If the feed is still off,
        // `SlowDown` makes the client retry.
        _ => Ok(store.feed_end(&bucket.name).await?.ok_or(Code::SlowDown)?),
    }
}
