//! What a read of a gateway bucket has to ask its store for. Other buckets have it in the manifest.

use crate::protocol::s3::error::S3Result;
use crate::server::call::Call;
use crate::server::op::upload_part::part_number;
use buckets_engine::api::{ObjectInfo, ReadNeeds, RemoteParts};
use buckets_engine::object::store::Store;

/// The store for reading the object that the request names.
pub(crate) fn store_for_read(call: &Call<'_>) -> S3Result<Store> {
    let store = call.allowed_store()?;
    if call.allowed_bucket()?.info.settings.gateway().is_none() {
        return Ok(store);
    }
    let wants_attributes = call.query("attributes").is_some();
    Ok(store.needing(ReadNeeds {
        checksum: wants_attributes || call.header("x-amz-checksum-mode").is_some(),
        parts: wants_attributes || call.query("partNumber").is_some(),
        current: false,
        etags: call.header("if-match").or(call.header("if-none-match")).map(str::to_owned),
    }))
}

/// The part that the request names, if the store of a gateway bucket has the object in parts.
pub(super) async fn requested_part(call: &Call<'_>, info: &ObjectInfo) -> S3Result<Option<RemoteParts>> {
    // An invalid number is refused after the conditions.
    let Some(Ok(number)) = call.query("partNumber").map(|_| part_number(call)) else { return Ok(None) };
    Ok(call.allowed_store()?.remote_parts(call.bucket(), call.key(), info, Some(number)).await?)
}
