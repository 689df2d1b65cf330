//! DeleteObject.

use crate::protocol::s3::error::S3Result;
use crate::protocol::s3::object_error::error_of_object;
use crate::protocol::s3::object_headers::{bypasses_governance, is_replica};
use crate::server::call::{Call, version_header};
use crate::server::logs::requester::requester;
use crate::server::op::{bucket_replication, force_delete, write_condition};
use crate::server::response::Response;
use buckets_engine::api::{Deletion, ObjectError};

pub(crate) async fn delete_object(call: &Call<'_>) -> S3Result<Response> {
    if force_delete::is_requested(call) {
        Box::pin(force_delete::delete_all(call)).await?;
        return Ok(call.empty(204));
    }
    let version = call.version()?;
    if version.is_none() && call.key().starts_with('/') {
        Box::pin(call.check_repeated_removal(call.key(), |_| false)).await?;
    }
    let condition = write_condition::with_newest(call, write_condition::for_delete(call.head)?);
    let bypasses_governance = bypasses_governance(call.head);
    let deletion = Deletion { key: call.key().to_owned(), version, condition, bypasses_governance };
    let store = call.allowed_store()?;
    let deleted = store.delete_many(call.bucket(), vec![deletion], requester(call)).await.pop();
    let deleted = deleted.unwrap_or_else(|| Err(ObjectError::Internal("nothing was deleted".into())));
    let deleted = deleted.map_err(|error| error_of_object(call.key(), version, error))?;
    if let (None, Some(marker)) = (version, deleted.marker)
        && is_replica(call.head)
    {
        Box::pin(bucket_replication::note_source_of_marker(call, &store, marker)).await;
    }
    let mut response = call.empty(204);
    if deleted.marker.is_some() {
        response.head.header("x-amz-delete-marker", "true");
    }
    version_header(&mut response.head, version.or(deleted.marker));
    Ok(response)
}
