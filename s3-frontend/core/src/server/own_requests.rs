//! Refuses the requests that a migration into this deployment has meant for its source. Such requests arrive when
//! the name or the load balancer of the source is pointed at this deployment. Also refuses the requests with which
//! a bucket would replicate to itself.
//!
//! What must hold: the refusal comes before authentication, because the keys for the source need not exist here.

use crate::protocol::s3::error::{Code, S3Error, S3Result};
use crate::server::Shared;
use crate::server::call::Call;
use buckets_admin_api::SENDER_HEADER;
use serde_json::Value;

pub(super) fn refuse(call: &Call<'_>) -> S3Result<()> {
    match call.header(SENDER_HEADER) {
        Some(sender) if is_own(call, sender) => {
            Err(S3Error::from(Code::MisdirectedRequest).with_header(SENDER_HEADER, sender))
        }
        _ => Ok(()),
    }
}

/// The value of [`SENDER_HEADER`] in the requests that replicate `bucket`. The refusal repeats that header, so that
/// the sender can tell the refusal from a proxy's response with the same status.
pub fn replicating_bucket(shared: &Shared, bucket: &str) -> String {
    format!("{}/{bucket}", shared.store.deployment_id())
}

/// A tier or a gateway bucket may use another bucket of its own deployment. So a request of a remote store is
/// refused only if the request is for the bucket that uses the store, or lists the buckets.
#[cold]
fn is_own(call: &Call<'_>, sender: &str) -> bool {
    let records = call.access.callers.records();
    let store = records.get(&format!("remote/of-bucket/{sender}"));
    let store = store.and_then(|record| serde_json::from_slice::<Value>(record).ok());
    store.is_some_and(|store| call.bucket().is_empty() || store["name"] == call.bucket())
        || sender == call.store.deployment_id()
        || sender == replicating_bucket(call, call.bucket())
}
