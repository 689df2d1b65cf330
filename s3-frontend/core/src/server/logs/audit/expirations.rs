//! The lines for the objects and versions that lifecycle rules delete.

use super::Line;
use crate::protocol::date;
use crate::protocol::s3::error::Code;
use crate::protocol::s3::route::Operation;
use crate::server::Shared;
use buckets_engine::api::Expiration;
use buckets_ring::id::BucketId;
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

/// Makes the engine report the expirations in the partitions that this core leads, if there is an audit log.
pub(in crate::server) fn log_expirations(shared: &Rc<Shared>) {
    let Some(log) = shared.options.audit.clone() else { return };
    let weak = Rc::downgrade(shared);
    // Finding the name of a bucket scans all buckets, and consecutive expirations are mostly in the same bucket.
    let last_bucket: RefCell<Option<(BucketId, String)>> = RefCell::default();
    shared.store.report_expirations_to(Rc::new(move |expirations: &[Expiration], is_confirmed| {
        let Some(shared) = weak.upgrade() else { return };
        let time = date::iso8601_millis(shared.env.unix_millis());
        let error = (!is_confirmed).then_some(Code::ServiceUnavailable);
        let mut last_bucket = last_bucket.borrow_mut();
        for Expiration { bucket, key, version } in expirations {
            last_bucket.take_if(|(known, _)| known != bucket);
            let (_, name) = last_bucket.get_or_insert_with(|| {
                let name = shared.store.bucket_names(&BTreeSet::from([*bucket])).remove(bucket);
                (*bucket, name.unwrap_or_else(|| bucket.to_string()))
            });
            let version = version.map(|version| version.to_string());
            let line = Line {
                time: time.as_str(),
                node: &log.node,
                auth: "lifecycle",
                operation: Operation::DeleteObject.name(),
                bucket: name,
                key,
                version: version.as_deref(),
                status: error.map_or(200, Code::status),
                error: error.map(Code::name),
                decided_by: Some("a lifecycle rule of the bucket".into()),
                ..Line::default()
            };
            line.add_to(&log);
        }
    }));
}
